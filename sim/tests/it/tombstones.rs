//! Members that have failed or left: how they are remembered, and what that costs the live ones.

use std::time::Duration;

use sim::{NodeId, Nodes};
use swim_core::{Config, Fact};

use crate::scenarios::parse;

const SECOND: Duration = Duration::from_secs(1);

fn holds(seed: u64, text: &str) {
    let (transcript, ending) = parse(text).transcript(seed);
    assert_eq!(ending.failure, None, "seed {seed}: {transcript}");
}

#[test]
fn a_leave_during_a_partition_is_known_on_both_sides_after_the_heal() {
    for seed in crate::seeds(20) {
        for (others, seconds) in [("n2..n5", 12), ("n2..n5", 20), ("n2..n5", 120), ("n5", 120)] {
            let text = format!(
                "cluster 6\nexpect agreement within 10 s\npartition {others} | rest\nleave n1\nrun {seconds} s\nrepair\n\
                 expect n0, n2..n5 believe n1 left within 40 s"
            );
            holds(seed, &text);
        }
    }
}

#[test]
fn a_restarted_seed_admits_its_peer_although_that_has_many_tombstones() {
    for seed in crate::seeds(10) {
        holds(
            seed,
            "cluster 2 with newcomers_per_minute 4\nexpect agreement within 10 s\njobs 12 every 15 s\nrun 4 min\n\
             crash n0\nrun 30 s\nrestart n0 through n0\njoin n1 through n0\nexpect n0 believes n1 alive within 200 ms",
        );
    }
}

#[test]
fn a_tombstone_that_is_shorter_than_a_suspicion_brings_no_dead_member_back() {
    for seed in crate::seeds(10) {
        let config = Config::lan().with(|config| {
            config.tombstone = SECOND * 60;
            config.tolerated_pause = Some(SECOND * 120);
        });
        let mut nodes = Nodes::new(seed).config(config).judged().start(4);
        nodes.run_for(SECOND * 10);
        nodes.vanish(NodeId(3));
        nodes.run_for(SECOND * 80);
        nodes.restart(NodeId(1));
        nodes.run_for(SECOND * 110);
        // The application sees the tombstone end as configured.
        assert!(nodes.machines().get(NodeId(0)).unwrap().member("n3").is_none(), "seed {seed}");
        nodes.run_for(SECOND * 400);
        let is_join = |fact: &Fact| matches!(fact, Fact::Joined { member } if member.name.as_str() == "n3");
        let joins = nodes.events().iter().filter(|it| it.node == NodeId(0) && is_join(&it.event.fact));
        assert_eq!((joins.count(), nodes.explain()), (1, None), "seed {seed}");
    }
}

#[test]
fn a_member_rejoins_after_a_partition_that_was_longer_than_a_short_tombstone() {
    for seed in crate::seeds(10) {
        holds(
            seed,
            "cluster 4 with tombstone 2 s\nexpect agreement within 10 s\nset n3 role = db\npartition n3 | rest\n\
             run 25 s\nrepair\nexpect agreement within 1 min",
        );
    }
}
