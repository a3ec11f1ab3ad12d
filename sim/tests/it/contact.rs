//! Whether a node knows that it is alone, also across restarts, which the laws of a single run cannot follow.

use std::time::Duration;

use sim::{NodeId, Nodes, Rng, Seed};
use swim_codec::{Claim, Record, Snapshot, SnapshotWriter, Status};
use swim_core::internal::NodeInternals as _;
use swim_core::{Config, Contact, MemberId, Membership as _, MissingMember, Name, Node};

const SECOND: Duration = Duration::from_secs(1);
const OBSERVER: NodeId = NodeId(0);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    Leaves,
    IsKilled,
    LosesPower,
    IsCutOff,
}

fn observer(nodes: &Nodes) -> &Node {
    nodes.machines().get(OBSERVER).unwrap()
}

fn id(node: NodeId) -> MemberId {
    Name::new(&node.to_string()).unwrap().id()
}

fn restart(nodes: &mut Nodes) {
    let saved = observer(nodes).snapshot();
    nodes.recover(OBSERVER, &saved);
    assert_eq!(observer(nodes).contact(), Contact::Joining);
    // The state is that of the last call, and a lone node has one in each heal interval.
    nodes.run_for(SECOND * 20);
}

#[test]
fn a_node_knows_that_it_is_alone_exactly_if_no_member_has_only_fallen_silent() {
    for seed in depth::seeds([8, 100, 300, 5_000]) {
        let mut rng = Rng::new(Seed::from(seed));
        let count = [2, 2, 3, 4][rng.index(4)];
        let config = Config::lan().with(|config| config.tombstone = SECOND * 200);
        let mut nodes = Nodes::new(seed).config(config).watching().judged().start(count);
        let mut silent = Vec::new();
        nodes.run_for(SECOND * 10);
        for node in (1..count).map(NodeId) {
            assert_eq!(observer(&nodes).contact(), Contact::InContact, "seed {seed}");
            let fate = [Fate::Leaves, Fate::IsKilled, Fate::LosesPower, Fate::IsCutOff][rng.index(4)];
            println!("seed {seed}: {node} {fate:?}");
            match fate {
                Fate::Leaves => nodes.with(node, Node::leave).unwrap(),
                Fate::IsKilled => drop(nodes.crash(node)),
                Fate::LosesPower => drop(nodes.vanish(node)),
                Fate::IsCutOff => nodes.network.isolate(node),
            }
            if matches!(fate, Fate::LosesPower | Fate::IsCutOff) {
                silent.push(node);
            }
            nodes.run_for(SECOND * 40);
        }
        if rng.chance(0.3) {
            nodes.run_for(SECOND * 200);
            assert_eq!(observer(&nodes).departed().count(), 0, "seed {seed}");
        }
        let (mut unsure, mut sure) = (Contact::CutOff, Contact::Last);
        loop {
            let expected = if silent.is_empty() { sure } else { unsure };
            assert_eq!(observer(&nodes).contact(), expected, "seed {seed}: {silent:?} are silent");
            if rng.chance(0.5) {
                restart(&mut nodes);
                (unsure, sure) = (Contact::PresumedFirst, Contact::First);
            } else if let Some(member) = silent.pop() {
                nodes.with(OBSERVER, |node, now| node.dismiss(now, id(member)));
            } else {
                break;
            }
        }
        assert_eq!(nodes.explain(), None, "seed {seed}");
    }
}

#[test]
fn a_node_doubts_the_failures_that_it_declares_while_it_is_cut_off_and_no_others() {
    for seed in crate::seeds(30) {
        let mut rng = Rng::new(Seed::from(seed));
        let count = [4, 5, 9][rng.index(3)];
        let pause = rng.chance(0.5).then_some(SECOND * 3);
        let config = Config::lan().with(|config| config.tolerated_pause = pause);
        let mut nodes = Nodes::new(seed).config(config).watching().start(count);
        let doubted = |nodes: &Nodes| -> Vec<u32> {
            (1..count).filter(|&node| observer(nodes).doubts_failure_of(id(NodeId(node)))).collect()
        };
        nodes.run_for(SECOND * 10);
        nodes.vanish(NodeId(1));
        nodes.run_for(SECOND * 30);
        nodes.network.isolate(OBSERVER);
        nodes.vanish(NodeId(2));
        for _ in 0..600 {
            nodes.run_for(SECOND / 10);
            if observer(&nodes).departed().count() > 1 {
                assert_eq!(observer(&nodes).contact(), Contact::CutOff, "seed {seed}");
            }
        }
        assert_eq!(doubted(&nodes), (2..count).collect::<Vec<_>>(), "seed {seed}");
        nodes.network.rejoin(OBSERVER);
        nodes.run_for(SECOND * 40);
        assert_eq!(
            (observer(&nodes).contact(), doubted(&nodes)),
            (Contact::InContact, vec![2]),
            "seed {seed}"
        );
        nodes.run_for(SECOND * 60);
        assert!(doubted(&nodes).is_empty(), "seed {seed}");
    }
}

#[test]
fn a_restored_node_does_not_miss_a_member_that_has_left_its_cluster_meanwhile() {
    let mut nodes = Nodes::new(1).judged().start(3);
    nodes.run_for(SECOND * 5);
    let saved = nodes.crash(OBSERVER).unwrap().snapshot();
    nodes.with(NodeId(1), Node::leave);
    nodes.run_for(SECOND * 20);
    nodes.recover(OBSERVER, &saved);
    nodes.run_for(SECOND * 5);
    nodes.with(NodeId(2), Node::leave);
    nodes.run_for(SECOND * 5);
    assert_eq!((observer(&nodes).contact(), nodes.explain()), (Contact::Last, None));
}

#[test]
fn a_doubt_ends_a_minute_after_the_cut_even_if_the_member_that_responded_has_left() {
    for (leaves, limit) in [(false, 65), (true, 80)] {
        let mut nodes = Nodes::new(1).config(Config::lan()).start(3);
        nodes.run_for(SECOND * 10);
        nodes.network.isolate(OBSERVER);
        nodes.vanish(NodeId(1));
        nodes.run_for(SECOND * 200);
        let before = observer(&nodes).time_in_contact();
        nodes.network.rejoin(OBSERVER);
        assert!((0..100).any(|_| {
            nodes.run_for(SECOND);
            observer(&nodes).time_in_contact() > before
        }));
        if leaves {
            nodes.with(NodeId(2), Node::leave);
        }
        nodes.run_for(SECOND * 55);
        assert!(observer(&nodes).doubts_failure_of(id(NodeId(1))));
        nodes.run_for(SECOND * (limit - 55));
        assert!(!observer(&nodes).doubts_failure_of(id(NodeId(1))), "leaves: {leaves}");
    }
}

#[test]
fn a_missing_member_counts_as_live_only_for_the_time_of_a_tombstone() {
    let were_live =
        |nodes: &Nodes| observer(nodes).missing().map(MissingMember::was_live).collect::<Vec<_>>();
    for restarts_at_the_cut in [true, false] {
        let config = Config::lan().with(|config| config.tombstone = SECOND * 200);
        let mut nodes = Nodes::new(1).config(config).start(2);
        nodes.run_for(SECOND * 10);
        nodes.vanish(NodeId(1));
        if restarts_at_the_cut {
            restart(&mut nodes);
            assert_eq!(were_live(&nodes), [true]);
        }
        nodes.run_for(SECOND * 260);
        assert_eq!(were_live(&nodes), [false]);
        restart(&mut nodes);
        assert_eq!((were_live(&nodes), observer(&nodes).contact()), (vec![false], Contact::PresumedFirst));
    }
}

#[test]
fn a_failed_member_in_the_snapshot_of_an_earlier_release_is_not_missing() {
    let mut nodes = Nodes::new(1).start(2);
    nodes.run_for(SECOND * 10);
    nodes.vanish(NodeId(1));
    nodes.run_for(SECOND * 40);
    let (saved, mut earlier) = (observer(&nodes).snapshot(), Vec::new());
    let snapshot = Snapshot::open(&saved).unwrap();
    let mut writer = SnapshotWriter::new(&snapshot.origin, &mut earlier).unwrap();
    for mut record in snapshot.records() {
        if let Record::Claim(Claim { status: Status::Dead { by }, .. }) = &mut record {
            *by = id(OBSERVER);
        }
        let _is_within_limits = writer.push(&record);
    }
    writer.finish();
    nodes.recover(OBSERVER, &earlier);
    nodes.run_for(SECOND * 20);
    assert_eq!(observer(&nodes).contact(), Contact::First);
}

/// Returns three members of which the second is cut off, after the observer has restarted with its state.
fn restarted_beside_a_silent_member(seed: u64, has_seen_the_failure: bool, has_seeds: bool) -> Nodes {
    let mut nodes = Nodes::new(seed).judged().start(3);
    nodes.run_for(SECOND * 5);
    nodes.network.isolate(NodeId(1));
    if has_seen_the_failure {
        nodes.run_for(SECOND * 40);
    }
    let saved = nodes.crash(OBSERVER).unwrap().snapshot();
    if !has_seen_the_failure {
        nodes.run_for(SECOND * 60);
    }
    nodes.recover(OBSERVER, &saved);
    if has_seeds {
        let seeds = [nodes.machines().addr(NodeId(2)).clone()];
        nodes.with(OBSERVER, |node, now| node.join(now, &seeds));
    }
    nodes.run_for(SECOND * 20);
    assert_eq!((observer(&nodes).contact(), observer(&nodes).missing().count()), (Contact::InContact, 0));
    nodes
}

#[test]
fn a_restored_node_is_cut_off_once_only_a_silent_member_of_its_snapshot_is_left() {
    for (seed, restarts) in crate::seeds(10).flat_map(|seed| [(seed, 1), (seed, 2)]) {
        for (has_seen_the_failure, has_seeds) in [(true, true), (true, false), (false, true), (false, false)]
        {
            println!("seed {seed}, {restarts} restarts, seen: {has_seen_the_failure}, seeds: {has_seeds}");
            let mut nodes = restarted_beside_a_silent_member(seed, has_seen_the_failure, has_seeds);
            if restarts == 2 {
                let saved = observer(&nodes).snapshot();
                nodes.recover(OBSERVER, &saved);
                nodes.run_for(SECOND * 10);
            }
            nodes.with(NodeId(2), Node::leave);
            nodes.run_for(SECOND * 5);
            assert_eq!((nodes.explain(), observer(&nodes).contact()), (None, Contact::CutOff));
            nodes.with(OBSERVER, |node, now| node.set_state(now, "mode", b"new").unwrap());
            nodes.with(OBSERVER, Node::leave);
            assert!(observer(&nodes).leave_warning().is_some());
        }
    }
}

/// Lets a member join the observer for some seconds, and leave.
fn visit(nodes: &mut Nodes, visitor: NodeId) {
    nodes.restart(visitor);
    let seeds = [nodes.machines().addr(OBSERVER).clone()];
    nodes.with(visitor, |node, now| node.join(now, &seeds));
    nodes.run_for(SECOND * 5);
    assert_eq!(observer(nodes).contact(), Contact::InContact);
    nodes.with(visitor, Node::leave);
    nodes.run_for(SECOND * 5);
}

/// Returns three members of which the third has left, and the second was cut off afterwards.
fn alone_beside_a_silent_member(config: Config) -> Nodes {
    let mut nodes = Nodes::new(1).config(config).judged().start(3);
    nodes.run_for(SECOND * 5);
    nodes.with(NodeId(2), Node::leave);
    nodes.run_for(SECOND * 5);
    nodes.network.isolate(NodeId(1));
    nodes.run_for(SECOND * 100);
    nodes
}

#[test]
fn a_node_that_was_alone_at_its_restart_is_cut_off_again_after_a_visit() {
    let mut nodes = alone_beside_a_silent_member(Config::lan());
    restart(&mut nodes);
    visit(&mut nodes, NodeId(2));
    assert_eq!((nodes.explain(), observer(&nodes).contact()), (None, Contact::CutOff));
}

#[test]
fn frequent_restarts_do_not_keep_a_silent_member_for_ever() {
    // The tombstone expires before the first restart, so the member is saved as silent.
    let mut nodes = alone_beside_a_silent_member(Config::lan().with(|config| config.tombstone = SECOND * 60));
    for _ in 0..4 {
        let saved = observer(&nodes).snapshot();
        nodes.recover(OBSERVER, &saved);
        nodes.run_for(SECOND * 20);
        visit(&mut nodes, NodeId(2));
    }
    assert_eq!((nodes.explain(), observer(&nodes).contact()), (None, Contact::Last));
}

#[test]
fn a_restored_node_is_the_last_one_after_the_silent_member_has_left_or_was_dismissed() {
    for is_dismissed in [true, false] {
        let mut nodes = restarted_beside_a_silent_member(1, true, false);
        if is_dismissed {
            nodes.vanish(NodeId(1));
            nodes.with(OBSERVER, |node, now| node.dismiss(now, id(NodeId(1))));
        } else {
            nodes.network.repair();
            nodes.until_agreed(SECOND * 60).unwrap();
            nodes.with(NodeId(1), Node::leave);
        }
        nodes.with(NodeId(2), Node::leave);
        nodes.run_for(SECOND * 5);
        assert_eq!((nodes.explain(), observer(&nodes).contact()), (None, Contact::Last), "{is_dismissed}");
    }
}

#[test]
fn a_dismissal_lasts_only_if_the_member_does_not_respond_afterwards() {
    for (seed, is_running) in crate::seeds(20).flat_map(|seed| [(seed, true), (seed, false)]) {
        let mut nodes = Nodes::new(seed).start(2);
        nodes.run_for(SECOND * 10);
        // This one is still on its way at the dismissal.
        nodes.with(NodeId(1), |node, now| node.set(now, "last", b"value").unwrap());
        nodes.run_for(SECOND / 5_000);
        nodes.with(OBSERVER, |node, now| node.dismiss(now, id(NodeId(1))));
        if is_running {
            nodes.run_for(SECOND * 20);
        }
        nodes.vanish(NodeId(1));
        nodes.run_for(SECOND * 60);
        let expected = if is_running { Contact::CutOff } else { Contact::Last };
        assert_eq!(observer(&nodes).contact(), expected, "seed {seed}");
    }
}
