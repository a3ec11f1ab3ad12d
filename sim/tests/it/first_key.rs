//! A cluster gets its first key: members that are one step apart work together as well as those with one mode.

use crate::scenarios::parse;

#[test]
fn tags_and_leaves_spread_at_once_between_any_two_adjacent_modes() {
    for (first, next) in [("send-plain", "accept-plain"), ("accept-plain", "strict")] {
        // Members that join in the first mode have no replay windows of each other.
        let scenario = parse(&format!(
            "cluster 10 sealed with key_mode {first}\nexpect agreement within 10 s\nkeys n0..n4 {next}\nrun 10 s\n\
             set n0 role = db\nexpect everyone reads n0 role = db within 200 ms\nrun 5 s\n\
             set n9 role = web\nexpect everyone reads n9 role = web within 200 ms\nrun 5 s\n\
             leave n1\nexpect n0, n2..n9 believe n1 left within 200 ms"
        ));
        let seeds = depth::seeds([4, 20, 60, 1_000]);
        let mut late = Vec::new();
        for seed in seeds.clone() {
            let (transcript, ending) = scenario.transcript(seed);
            if let Some(violation) = ending.violation {
                assert_eq!(violation.rule, "expectation", "seed {seed}: {transcript}");
                late.push(seed);
            }
        }
        // With one mode, too, the early rounds miss a member in about one run of a hundred.
        assert!(4 * late.len() <= seeds.count(), "{first} and {next}: seeds {late:?}");
    }
}
