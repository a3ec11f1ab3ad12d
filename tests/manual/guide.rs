//! Runs the program of a guide, and compares its output with the page.

use std::process::Termination;

/// Each seed gives the threads and the packets another order.
pub(crate) const SEEDS: std::ops::Range<u64> = 0..5;

pub(crate) fn prints<T: Termination + 'static>(program: fn() -> T, expected: &'static str) {
    sim_kernel::run(SEEDS, move |sim| {
        let host = sim.host("guide", program);
        host.join();
        assert_eq!(without_tokens(&without_log(&host.output())), without_tokens(expected));
    });
}

/// Removes the lines of the log, which the pages do not show. A warning stays, unless its page announces it.
fn without_log(text: &str) -> String {
    let expected = [" INFO ", "give each voter a file", "to \"shop/order\" cannot be read"];
    let is_expected = |line: &str| expected.iter().any(|part| line.contains(part));
    text.split_inclusive('\n').filter(|line| !is_expected(line)).collect()
}

/// Fencing tokens begin with the date.
fn without_tokens(text: &str) -> String {
    let is_token = |word: &str| word.trim_end().parse::<u64>().is_ok_and(|number| number > 1 << 40);
    text.split_inclusive([' ', '\n']).map(|word| if is_token(word) { "TOKEN " } else { word }).collect()
}
