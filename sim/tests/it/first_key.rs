//! A cluster gets its first key: members that are one step apart work together as well as those with one mode.

use crate::scenarios::parse;

#[test]
fn tags_and_leaves_spread_at_once_between_any_two_adjacent_modes() {
    for seed in crate::seeds(20) {
        for (first, next) in [("send-plain", "accept-plain"), ("accept-plain", "strict")] {
            // Members that join in the earlier mode have no replay window of each other.
            let text = format!(
                "cluster 10 sealed with key_mode {first}\nexpect agreement within 10 s\nkeys n0..n4 {next}\nrun 10 s\n\
                 set n0 role = db\nexpect everyone reads n0 role = db within 200 ms\nrun 5 s\n\
                 set n9 role = web\nexpect everyone reads n9 role = web within 200 ms\n\
                 leave n1..n4 every 5 s\nleave n0\nexpect n5..n9 believe n0..n4 left within 200 ms"
            );
            let (transcript, ending) = parse(&text).transcript(seed);
            assert_eq!(ending.failure, None, "seed {seed}: {transcript}");
        }
    }
}
