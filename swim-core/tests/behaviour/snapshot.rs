//! Restarting from a snapshot.

use std::time::Duration;

use proptest::prelude::{any, prop, prop_assert, proptest};
use swim_codec::{ClusterId, Message};
use swim_core::{Config, Epoch, Fact, Instant, Local, Node, RestoreError, SnapshotError, State, StreamInput};

use crate::lab::{Lab, MS, Puppet, SECOND, addr, count, keyring, local, to_epoch};
use crate::world::World;

/// A node that was restored with this epoch, in a new lab.
fn restored(epoch: u64, snapshot: &[u8]) -> Lab {
    Lab::of(restore(epoch, snapshot).expect("its own"))
}

fn restore(epoch: u64, snapshot: &[u8]) -> Result<Node, RestoreError> {
    restore_as(Config::lan(), local("node", 1, epoch), snapshot)
}

fn restore_as(config: Config, local: Local, snapshot: &[u8]) -> Result<Node, RestoreError> {
    Node::restore(config, local, keyring(), [4; 32], Instant::ZERO, snapshot)
}

fn error(epoch: u64, snapshot: &[u8]) -> RestoreError {
    restore(epoch, snapshot).expect_err("refused")
}

fn sample() -> Vec<u8> {
    let (mut lab, [bob, _]) = Lab::among(["bob", "carol"]);
    lab.set("role", b"db");
    lab.node.join(lab.now, &[addr(9)]);
    lab.receive(bob, &[bob.register("zone", 4, Some(b"a"))]);
    lab.node.snapshot()
}

#[test]
fn a_restored_node_has_a_larger_epoch_whatever_the_clock_shows() {
    let snapshot = sample();
    for (given, taken) in [(0, 11), (10, 11), (11, 11), (12, 12)] {
        assert_eq!(restored(given, &snapshot).node.local().epoch(), to_epoch(taken));
    }
}

#[test]
fn own_registers_are_restored_under_the_new_epoch_with_increasing_stamps() {
    let mut lab = Lab::new();
    for (key, value) in [("role", b"db"), ("zone", b"eu"), ("gone", b"xx")] {
        lab.set(key, value);
    }
    lab.node.remove(lab.now, "gone").expect("a valid key");
    let mut lab = restored(0, &lab.node.snapshot());
    let registers: Vec<_> =
        lab.node.local().registers().map(|(key, value)| (key.to_owned(), value.to_vec())).collect();
    assert_eq!(registers, [("role".into(), b"db".to_vec()), ("zone".into(), b"eu".to_vec())]);
    assert_eq!(count!(lab, Fact::Updated { .. }), 2);

    lab.set("role", b"web");
    let bob = Puppet::new("bob", 2);
    lab.receive(bob, &[bob.alive(0)]);
    lab.pass(SECOND);
    let sent = lab.registers(bob);
    let role = sent.iter().find(|it| it.key == "role").expect("it is gossiped");
    assert_eq!((role.epoch, role.stamp, role.value), (to_epoch(11), 5, Some(&b"web"[..])));
}

#[test]
fn only_the_nodes_own_records_are_restored_and_gossiped() {
    let mut lab = restored(20, &sample());
    assert_eq!(lab.node.members().len(), 1);
    assert_eq!(lab.node.departed().count(), 0);
    let dave = Puppet::new("dave", 7);
    lab.receive(dave, &[dave.alive(0)]);
    lab.pass_with(SECOND * 600, &[dave]);
    for message in lab.datagrams().flat_map(|(.., messages)| messages) {
        match message {
            Message::Claim(claim) => assert!(["node", "dave"].contains(&claim.name), "{claim:?}"),
            Message::Register(register) => assert_eq!(register.owner, "node"),
            _ => {}
        }
    }
    assert_eq!(count!(lab, Fact::Suspected { .. } | Fact::Failed { .. }), 0);
}

#[test]
fn remembered_seeds_and_members_are_pinged_at_once() {
    let mut lab = restored(20, &sample());
    lab.pass(Duration::ZERO);
    let mut called: Vec<_> = lab.datagrams().map(|(to, ..)| to.clone()).collect();
    called.sort();
    assert_eq!(called, [addr(2), addr(3), addr(9)]);
    assert!(lab.datagrams().all(|(_, _, _, messages)| matches!(messages, [Message::Ping(_)])));
}

#[test]
fn the_member_at_a_remembered_address_is_asked_for_its_whole_table() {
    let mut lab = restored(20, &sample());
    let unknown = Puppet::new("unknown", 3);
    lab.until_pinged(unknown, &[]);
    lab.reply(unknown);
    assert_eq!(lab.connects(), [addr(3)]);
    lab.reply(unknown);
    assert_eq!(lab.connects(), [addr(3)], "an answer counts once");
}

#[test]
fn members_that_left_are_pinged_after_all_others() {
    for (others, called) in [(0, 10), (250, 6), (300, 0)] {
        let (mut lab, all) = Lab::in_group(10 + others);
        all[..10].iter().for_each(|puppet| lab.receive_leave(*puppet, 0));
        let mut lab = restored(20, &lab.node.snapshot());
        lab.pass(SECOND * 17);
        assert_eq!(all[..10].iter().filter(|puppet| !lab.messages_to(**puppet).is_empty()).count(), called);
    }
}

#[test]
fn live_members_are_pinged_before_hundreds_that_have_departed() {
    let (mut lab, all) = Lab::in_group(303);
    let (departed, live) = all.split_at(300);
    for puppet in departed {
        lab.receive_leave(*puppet, 0);
    }
    // The second snapshot also has the addresses that the first restart has remembered.
    for epoch in [20, 30] {
        lab = restored(epoch, &lab.node.snapshot());
        lab.pass(Duration::ZERO);
        assert!(live.iter().all(|puppet| !lab.messages_to(*puppet).is_empty()));
    }
}

#[test]
fn seeds_are_tried_at_once_also_with_remembered_addresses() {
    let many: Vec<_> = (100..400).map(addr).collect();
    let mut lab = Lab::new();
    lab.node.join(lab.now, &many);
    let mut lab = restored(20, &lab.node.snapshot());
    lab.join(&[addr(7)]);
    assert_eq!((lab.sent.len(), lab.connects()), (1, vec![addr(7)]));
    lab.stream(lab.last_dialed(&addr(7)), StreamInput::Failed);
    lab.pass(SECOND);
    assert_eq!(lab.connects(), [addr(7), addr(7)], "the next round is as soon as ever");
}

#[test]
fn at_most_256_addresses_are_remembered_and_3_pinged_at_a_time() {
    let (lab, _) = Lab::in_group(400);
    let mut lab = restored(20, &lab.node.snapshot());
    lab.pass(SECOND * 17);
    let mut called: Vec<_> = lab.datagrams().map(|(to, at, ..)| (at, to.clone())).collect();
    assert_eq!(called.len(), 256);
    let busiest = called.chunk_by(|a, b| a.0 == b.0).map(<[_]>::len).max();
    assert_eq!(busiest, Some(3));
    called.sort_by(|a, b| a.1.cmp(&b.1));
    called.dedup_by(|a, b| a.1 == b.1);
    assert_eq!(called.len(), 256, "every address once");
}

#[test]
fn remembered_addresses_are_pinged_at_the_rate_of_healing_and_survive_another_restart() {
    let mut lab = restored(20, &sample());
    lab.pass(SECOND * 60);
    lab.clear();
    lab.pass(SECOND * 100);
    assert_eq!(lab.datagrams().count(), 8 * 10);
    let mut lab = restored(30, &lab.node.snapshot());
    lab.pass(Duration::ZERO);
    assert_eq!(lab.datagrams().count(), 3);
}

#[test]
fn a_leaving_node_pings_no_remembered_address() {
    let mut lab = restored(20, &sample());
    let bob = Puppet::new("bob", 2);
    lab.receive(bob, &[bob.alive(0)]);
    lab.leave();
    lab.clear();
    lab.pass(SECOND * 60);
    assert!(lab.datagrams().all(|(to, ..)| *to == addr(2)));
}

#[test]
fn a_restored_node_finds_its_cluster_without_a_seed() {
    let mut world = World::joined(5);
    let snapshot = world.stop(3).snapshot();
    world.pass(SECOND * 60);
    world.restore(3, 3, 0, &snapshot);
    let begun = world.now;
    world.pass(SECOND * 2);
    world.all_know(5);
    assert_eq!(world.suspicions(begun), 0);
}

/// Restarts before and long after the failure is detected, with a clock that advanced and one that did not.
#[test]
fn a_restored_node_is_alive_everywhere_at_the_same_address_and_at_another() {
    for (port, pause, epoch) in [(3, 0, 30), (3, 60, 30), (33, 0, 30), (33, 60, 30), (3, 0, 0), (33, 60, 0)] {
        let mut world = World::joined(5);
        let snapshot = world.stop(3).snapshot();
        world.pass(SECOND * pause);
        world.restore(3, port, epoch, &snapshot);
        world.pass(SECOND * 3);
        for node in world.nodes.values() {
            let member = node.member("m3").expect("known everywhere");
            assert_eq!((member.addr(), member.state()), (addr(port), State::Alive), "{port} {pause} {epoch}");
            assert!(member.epoch() >= to_epoch(11));
        }
    }
}

#[test]
fn a_silent_member_is_remembered_across_restarts_for_the_time_of_a_tombstone() {
    for (restarts, is_forgotten) in [(3, false), (12, true)] {
        let mut world =
            World::new(Config::lan().with(|config| config.tombstone = 200 * SECOND)).with_members(3);
        restart_all(&mut world, 1_800_000_000_000 - 40_000);
        world.pass(10 * SECOND);
        world.stop(3);
        world.pass(30 * SECOND);
        for restart in 0..restarts {
            restart_all(&mut world, 1_800_000_000_000 + 20_000 * restart);
            world.pass(20 * SECOND);
        }
        world.leave(2);
        world.pass(5 * SECOND);
        assert_eq!(world.node(1).contact().knows_cluster(), is_forgotten, "{restarts} restarts");
    }
}

fn restart_all(world: &mut World, epoch: u64) {
    for (port, node) in std::mem::take(&mut world.nodes) {
        world.restore(port, port, epoch, &node.snapshot());
    }
}

#[test]
fn a_cluster_reunites_after_all_members_restart_at_once() {
    let mut world = World::joined(40);
    restart_all(&mut world, 20);
    let begun = world.now;
    world.pass(SECOND * 10);
    world.all_know(40);
    assert_eq!(world.suspicions(begun), 0);
}

/// All members leave at once when a service is stopped on all machines.
#[test]
fn a_cluster_reunites_each_time_after_all_members_left_at_once() {
    let mut world = World::joined(5);
    for epoch in [20, 30, 40] {
        (1..=5).for_each(|port| world.leave(port));
        world.pass(SECOND * 10);
        assert!(world.nodes.values().all(Node::has_left));
        restart_all(&mut world, epoch);
        world.pass(SECOND * 10);
        world.all_know(5);
    }
}

type History = fn(&mut World);

/// Changes in the cluster since the snapshot was taken.
const HISTORIES: [(&str, History); 7] = [
    ("nothing happened", |_| {}),
    ("they died and were forgotten", |world| {
        world.stop(2);
        world.stop(4);
    }),
    ("they left", |world| {
        world.leave(2);
        world.leave(4);
    }),
    ("they moved", |world| {
        for port in [2, 4] {
            world.stop(port);
            world.enter(port, port + 100, 20, 1);
        }
    }),
    ("others took their places", |world| {
        for port in [2, 4] {
            world.stop(port);
            world.enter(port + 50, port, 20, 1);
        }
    }),
    ("their places became silent", |world| {
        for port in [2, 4, 5] {
            world.stop(port);
            world.silent.insert(port);
        }
    }),
    ("it had other runs itself", |world| {
        for epoch in [15, 17] {
            world.enter(3, 3, epoch, 1);
            world.pass(SECOND * 10);
        }
    }),
];

/// Node 3 restarts in a cluster with a history. Returns the views of all nodes in the end, the number of suspicions and
/// deaths meanwhile, and the time until all nodes knew each other.
fn comes_back(snapshot: Option<&[u8]>, history: History) -> (World, usize, Duration) {
    let config = Config::lan().with(|config| config.tombstone = SECOND * 5);
    let mut world = World::new(config).with_members(5);
    history(&mut world);
    world.stop(3);
    world.pass(SECOND * 60);
    match snapshot {
        Some(snapshot) => world.restore(3, 3, 30, snapshot),
        None => world.start(3, 3, 30),
    }
    world.join(3, 1);
    let begun = world.now;
    let complete = |world: &World| {
        let living = world.nodes.values().filter(|node| !node.has_left()).count();
        let mut running = world.nodes.values().filter(|node| !node.has_left());
        running.all(|node| node.members().len() == living)
    };
    while !complete(&world) && world.now < begun + SECOND * 60 {
        world.pass(MS * 10);
    }
    let took = world.now.since(begun);
    world.pass(SECOND * 60);
    let suspicions = world.suspicions(begun);
    (world, suspicions, took)
}

#[depth::large_test]
fn an_old_snapshot_is_never_worse_than_starting_empty() {
    let mut before = World::joined(5);
    before.set(3, "role", b"db");
    let snapshot = before.stop(3).snapshot();
    for (what, history) in HISTORIES {
        let (empty, empty_suspicions, empty_took) = comes_back(None, history);
        let (with, suspicions, took) = comes_back(Some(&snapshot), history);
        assert_eq!(with.views(), empty.views(), "{what}");
        assert_eq!(suspicions, empty_suspicions, "{what}");
        // Which member is notified last is random, so a difference of two gossip rounds is ignored.
        let chance = Config::lan().gossip_interval * 2;
        assert!(took <= empty_took + chance, "{what}: {took:?} instead of {empty_took:?}");
    }
}

#[test]
fn a_removed_register_does_not_return_through_the_snapshot_of_another_member() {
    let mut world = World::joined(3);
    world.set(1, "role", b"db");
    world.pass(SECOND * 5);
    let snapshot = world.stop(3).snapshot();
    let now = world.now;
    world.node(1).remove(now, "role").expect("a valid key");
    world.pass(SECOND * 5);
    world.restore(3, 3, 20, &snapshot);
    world.pass(SECOND * 60);
    for node in world.nodes.values() {
        assert_eq!(node.member("m1").expect("there").register("role"), None);
    }
}

#[test]
fn a_snapshot_of_another_member_is_refused() {
    let snapshot = sample();
    let other = restore_as(Config::lan(), local("other", 1, 20), &snapshot);
    assert_eq!(other.err(), Some(RestoreError::ForeignName));
    let foreign = Local { cluster: ClusterId::from_name("other"), ..local("node", 1, 20) };
    assert_eq!(restore_as(Config::lan(), foreign, &snapshot).err(), Some(RestoreError::ForeignCluster));
}

#[test]
fn a_snapshot_of_the_last_epoch_is_refused() {
    let local = local("node", 1, Epoch::MAX.get());
    let last = Node::new(Config::lan(), local, keyring(), [4; 32], Instant::ZERO).expect("a valid config");
    assert_eq!(error(0, &last.snapshot()), RestoreError::NoEpochLeft);
}

#[test]
fn invalid_settings_are_reported_as_without_a_snapshot() {
    let config = Config::lan().with(|config| config.gossip_fanout = 0);
    let expected = config.validate().expect_err("out of range");
    let node = restore_as(config, local("node", 1, 1), &sample());
    assert_eq!(node.err(), Some(RestoreError::Config(expected)));
}

#[test]
fn the_error_for_an_unreadable_snapshot_advises_to_start_empty() {
    for useless in [&b""[..], b"something else"] {
        assert!(error(0, useless).to_string().ends_with("start empty"));
    }
}

#[test]
fn a_snapshot_contains_no_key() {
    let snapshot = sample();
    assert!(!snapshot.windows(8).any(|window| window == [1; 8]));
}

#[test]
fn a_snapshot_takes_at_most_30_bytes_per_member() {
    let member = |i: u16| Puppet::new(&format!("node-{i:04}"), 7_000).in_epoch(1_700_000_000_000);
    let puppets: Vec<_> = (0..1_000).map(member).collect();
    let lab = Lab::knowing(&puppets);
    let per_member = (lab.node.snapshot().len() - Lab::new().node.snapshot().len()) as f64 / 1_000.0;
    println!("{per_member} bytes per member");
    assert!(per_member <= 30.0);
}

#[test]
fn equal_nodes_have_equal_snapshots() {
    assert_eq!(sample(), sample());
}

#[test]
fn a_snapshot_cut_anywhere_or_with_any_bit_flipped_is_refused() {
    let whole = sample();
    for end in 0..whole.len() {
        assert_eq!(
            error(0, &whole[..end]),
            RestoreError::Unreadable(SnapshotError::Damaged),
            "after {end} bytes"
        );
    }
    for bit in 0..whole.len() * 8 {
        let mut flipped = whole.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        assert!(matches!(error(0, &flipped), RestoreError::Unreadable(_)), "bit {bit}");
    }
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(depth::property_cases(256)))]

    #[test]
    fn no_bytes_make_a_restore_panic(bytes in prop::collection::vec(any::<u8>(), 0..500)) {
        prop_assert!(restore(0, &bytes).is_err());
    }

    #[test]
    fn no_records_with_a_valid_checksum_make_a_restore_panic(
        edits in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..10),
    ) {
        let mut bytes = sample();
        bytes.truncate(bytes.len() - 4);
        for (at, byte) in edits {
            let at = at.index(bytes.len());
            bytes[at] = byte;
        }
        let sum = crc::Crc::<u32>::new(&crc::CRC_32_ISCSI).checksum(&bytes);
        bytes.extend(sum.to_be_bytes());
        if let Ok(node) = restore(0, &bytes) {
            prop_assert!(node.local().epoch().get() > 0);
        }
    }
}
