//! The figures that pages quote are equal to their source. `tests/figures.txt` says where each one comes from.

use std::fs;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn read(path: &str) -> String {
    fs::read_to_string(format!("{ROOT}/{path}")).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns the numbers of a text as they are written, without the spaces between thousands. `p99` is not a number.
fn numbers(text: &str) -> Vec<String> {
    let mut numbers: Vec<String> = Vec::new();
    let mut may_continue = false;
    for word in text.split(' ') {
        let digits = word.trim_end_matches([',', '.', ';']);
        let is_number = !digits.is_empty() && digits.chars().all(|c| c.is_ascii_digit() || c == '.');
        let is_integer = is_number && !digits.contains('.');
        match numbers.last_mut() {
            Some(last) if may_continue && is_integer && digits.len() == 3 => last.push_str(digits),
            _ if is_number => numbers.push(digits.to_owned()),
            _ => {}
        }
        may_continue = is_integer && digits == word;
    }
    numbers
}

/// Returns whether a quoted number is the measured one, rounded, and possibly in the next larger unit.
fn is_rounded(quoted: &str, measured: f64) -> bool {
    let decimals = quoted.split_once('.').map_or(0, |(_, decimals)| decimals.len());
    // Slightly more than half of the last digit, because the source is rounded, too.
    let tolerance = 0.501 / 10_f64.powi(decimals.try_into().unwrap());
    let quoted: f64 = quoted.parse().unwrap();
    (quoted - measured).abs() <= tolerance || quoted > 0.0 && (quoted - measured / 1e3).abs() <= tolerance
}

/// Returns the number to which a reference such as `"== busy" "swim" 3` leads.
fn look_up(sources: &str, reference: &str) -> Option<f64> {
    let (starts, position) = reference.rsplit_once(' ')?;
    let mut lines = sources.lines();
    let mut rest = "";
    for start in starts.split('"').skip(1).step_by(2) {
        rest = lines.find_map(|line| line.strip_prefix(start))?;
    }
    numbers(rest).get(position.parse::<usize>().ok()?.checked_sub(1)?)?.parse().ok()
}

#[test]
fn each_quoted_figure_is_equal_to_its_source() {
    let sources = read("docs/performance.txt") + &read("docs/quality.txt");
    let (mut path, mut page, mut start) = ("", String::new(), "");
    let mut quoted = Vec::new().into_iter();
    let mut wrong = Vec::new();
    for line in include_str!("../../figures.txt").lines() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        if let Some(name) = line.strip_prefix('[') {
            path = name.trim_end_matches(']');
            page = read(path);
        } else if line.starts_with(' ') {
            let measured = look_up(&sources, line.trim()).unwrap_or_else(|| panic!("missing source: {line}"));
            // The line may have further numbers, such as the size of a cluster.
            if !quoted.any(|number: String| is_rounded(&number, measured)) {
                wrong.push(format!("{path}: {start} should have {measured}"));
            }
        } else {
            start = line;
            let rest = page.lines().find_map(|line| line.strip_prefix(start));
            quoted = numbers(rest.unwrap_or_else(|| panic!("{path} lacks the line {start}"))).into_iter();
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_figure_may_be_rounded_but_not_changed() {
    assert_eq!(
        numbers("p50 6.14 s  22 620  5.52, 8.90  7  100"),
        ["6.14", "22620", "5.52", "8.90", "7", "100"]
    );
    assert!(is_rounded("6.1", 6.14) && is_rounded("5.8", 5_763.0) && is_rounded("0", 0.0));
    assert!(!is_rounded("6.2", 6.14) && !is_rounded("18", 25.9) && !is_rounded("0", 37.0));
}
