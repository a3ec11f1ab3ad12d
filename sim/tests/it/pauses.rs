//! A tolerated pause on each kind of network that members can work on.

use sim::{Rng, Seed};

use crate::scenarios::run;

/// Commands that set up a network. `n1` is the member that pauses.
const NETWORKS: [&str; 8] = [
    "block n1 | rest",
    "block n2 | rest",
    "only streams",
    "only datagrams",
    "reject between n1 | rest",
    "partition n1 | n2",
    "links 60 ms to 75 ms",
    "links 40 ms\nblock n1 | rest",
];

#[test]
fn a_tolerated_pause_is_no_death_on_any_supported_network() {
    for seed in crate::seeds(64) {
        let mut rng = Rng::new(Seed::from(seed));
        let network = NETWORKS[usize::try_from(seed).unwrap() % NETWORKS.len()];
        let count = [4, 5, 8, 24][rng.index(4)];
        // Early on, few nodes know of a firewall.
        let before = 4_000 + rng.index(30_000);
        let (begin, end) = [("pause", "resume"), ("isolate", "rejoin")][rng.index(2)];
        let lasts = [2_500, 4_900, 1_000 + rng.index(3_900)][rng.index(3)];
        let text = format!(
            "cluster {count} with watches, tolerated_pause 5 s\nexpect agreement within 10 s\nrun 5 s\n{network}\n\
             run {before} ms\n{begin} n1\nrun {lasts} ms\n{end} n1\nexpect no false deaths for 20 s"
        );
        run(seed, &text, Vec::new());
    }
}

#[depth::large_test]
fn a_member_that_only_streams_reach_refutes_a_suspicion_without_a_tolerated_pause_too() {
    for seed in crate::seeds(16) {
        let count = 3 + seed % 10;
        let text = format!(
            "cluster {count}\nexpect agreement within 10 s\nblock n1 | rest\nrun {} ms\npause n1\nrun 2500 ms\nresume n1\n\
             expect no false deaths for 60 s",
            60_000 + seed % 100 * 137
        );
        run(seed, &text, Vec::new());
    }
}

/// Without acks, the nodes reach each other only by streams. So they learn of suspicions there, and dial the suspects at once.
#[depth::large_test]
fn a_stream_to_a_suspect_ends_in_time_if_another_stream_has_brought_the_suspicion() {
    let text = "cluster 6 with links loss 1 %, latecomers 1, watches, tolerated_pause 8.141 s\nat 6 s ring 1\n\
                at 0 s readdress n4 loopback\nat 14.773 s hold n2..n4 -> n1\nat 0 s mute ack 100 %\nrun 60 s";
    for seed in crate::seeds(8) {
        run(seed, text, Vec::new());
    }
}

/// With these seeds, a member of another zone is the first accuser: by chance in the small zones, and as the predecessor of `n1`
/// where `n16` has no ring of its own.
#[depth::large_test]
fn a_dead_host_is_detected_in_time_if_another_zone_suspects_it_first() {
    let small_zones = "n0..n2 | n3..n5 | n6..n8 | n9..n11 | n12..n14 | n15..n17";
    let cases =
        [(18, small_zones, [20, 25, 145, 288, 314]), (17, "n0..n7 | n8..n15 | n16", [1, 154, 188, 205, 307])];
    for (count, zones, seeds) in cases {
        for seed in seeds {
            let text = format!(
                "cluster {count} with tolerated_pause 4 s\nzones {zones}\nexpect agreement within 30 s\nrun {} ms\n\
                 vanish n{}\nexpect agreement within 7 s",
                5_000 + seed * 137 % 3_000,
                seed % count
            );
            run(seed, &text, Vec::new());
        }
    }
}
