//! State channels: their limits, removals, bad input, and the leave of a writer. Class c of the simulator searches for
//! violations of their laws.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use swim_codec::{ChannelMessage, ChannelRecord, Origin, Record, Register, SnapshotWriter};
use swim_core::{
    CHANNELS_MAX, Config, DropReason, Event, Fact, Incarnation, Membership as _, Name, Node, RegisterError,
    Roster, State,
};

use crate::lab::{Lab, MS, Puppet, SECOND, cluster, the_node, to_epoch};
use crate::world::World;

/// An epoch in 2026, and a day in its unit.
const TODAY: u64 = 1_780_000_000_000;
const DAY: u64 = 86_400_000;

fn read(node: &Node, channel: &str) -> Option<String> {
    node.channel(channel).map(|channel| String::from_utf8_lossy(channel.value).into())
}

fn write(world: &mut World, port: u16, channel: &str, value: Option<&str>) {
    let (now, node) = (world.now, world.node(port));
    match value {
        Some(value) => node.set_state(now, channel, value.as_bytes()).expect("room"),
        None => node.remove_state(now, channel).expect("room"),
    }
}

#[track_caller]
fn assert_all_read(world: &World, channel: &str, value: Option<&str>) {
    for (port, node) in world.nodes.iter().filter(|(_, node)| !node.has_left()) {
        assert_eq!(read(node, channel).as_deref(), value, "at {port}");
    }
}

fn receive(lab: &mut Lab, from: Puppet, channel: &str, stamp: u64, value: Option<&[u8]>) {
    let record = ChannelRecord::new(channel, from.name.as_str(), stamp, 0, value);
    let (mut keyring, mut datagram) = (from.keyring.clone(), Vec::new());
    let mut frame = keyring.frame(&from.header(lab.id().destination()), 1_200, &mut datagram);
    assert!(frame.push_channel(&ChannelMessage::Record(record)));
    frame.seal();
    lab.receive_bytes(&from.addr, &mut datagram);
}

/// Returns the registers that a roster lists for a member.
fn listed(roster: &Roster, member: &str) -> BTreeMap<String, String> {
    let registers = roster.get(member).into_iter().flat_map(|entry| &entry.registers);
    registers.map(|(key, value)| (key.to_string(), String::from_utf8_lossy(value).into())).collect()
}

fn apply(roster: &mut Roster, fact: &Fact) {
    roster.fold(&Event { version: roster.version() + 1, fact: fact.clone() }).expect("the next event");
}

#[test]
fn a_tag_of_an_earlier_release_is_listed_with_any_stamp_also_after_a_write_to_its_channel() {
    for stamp in 1..5 {
        let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
        lab.receive(bob, &[bob.register("state/health", stamp, Some(b"ok"))]);
        receive(&mut lab, carol, "health", 7, Some(b"ok"));
        assert_eq!(listed(&Roster::of(&lab.node), "bob")["state/health"], "ok", "stamp {stamp}");
    }
}

#[test]
fn a_tag_in_a_snapshot_of_an_earlier_release_is_listed_with_any_stamp() {
    for stamp in 1..5 {
        let (mut saved, epoch) = (Vec::new(), to_epoch(1));
        let origin =
            Origin { cluster: cluster(), name: "m2", epoch, incarnation: Incarnation::default(), stamp };
        let mut writer = SnapshotWriter::new(&origin, &mut saved).expect("a valid name");
        let tag = Register { owner: "m2", epoch, key: "state/health", stamp, value: Some(b"ok") };
        assert!(writer.push(&Record::Register(tag)));
        writer.finish();
        let mut world = World::joined(1);
        world.restore(2, 2, 10, &saved);
        world.join(2, 1);
        write(&mut world, 2, "mode", Some("drain"));
        world.pass(5 * SECOND);
        for node in world.nodes.values() {
            assert_eq!(listed(&Roster::of(node), "m2"), [("state/health".into(), "ok".into())].into());
        }
    }
}

#[test]
fn the_register_that_repeats_a_channel_leaves_the_list_with_its_record_or_the_clock_of_its_writer() {
    for has_record in [true, false] {
        let (mut lab, bob) = (Lab::new(), Puppet::new("bob", 2));
        lab.join_through(bob, &[bob.alive(0)]);
        lab.receive(bob, &[bob.register("state/mode", 41, Some(b"drain"))]);
        match has_record {
            true => receive(&mut lab, bob, "mode", 43, Some(b"drain")),
            false => lab.receive(bob, &[bob.register("talk/99", 43, None)]),
        }
        let mut roster = Roster::new();
        lab.facts.iter().for_each(|fact| apply(&mut roster, fact));
        for roster in [roster, Roster::of(&lab.node)] {
            assert!(roster.get("bob").expect("it has joined").registers.is_empty());
        }
    }
}

#[test]
fn the_removal_of_a_tag_removes_its_channel_only_if_no_other_member_has_written_that_since() {
    for (earlier_writes, uses_register) in (0..4).flat_map(|count| [(count, true), (count, false)]) {
        let mut world = World::joined(3);
        // They move the stamps.
        (0..earlier_writes).for_each(|number| world.set(1, "load", &[number]));
        world.set(1, "state/mode", b"first");
        world.pass(2 * SECOND);
        match uses_register {
            true => world.set(2, "state/mode", b"second"),
            false => write(&mut world, 2, "mode", Some("second")),
        }
        for (port, remaining) in [(1, Some("second")), (2, None)] {
            world.pass(2 * SECOND);
            let now = world.now;
            world.node(port).remove(now, "state/mode").expect("a valid key");
            world.pass(5 * SECOND);
            assert_all_read(&world, "mode", remaining);
            assert_eq!(world.node(3).member("m1").expect("it runs").register("state/mode"), None);
        }
    }
}

#[test]
fn a_name_or_a_value_beyond_its_limit_is_an_error_and_changes_nothing() {
    let mut lab = Lab::new();
    let mut set = |name: &str, len| lab.node.set_state(lab.now, name, &vec![0; len]);
    assert_eq!(set("", 1), Err(RegisterError::InvalidChannel { len: 0 }));
    assert_eq!(set(&"n".repeat(59), 1), Err(RegisterError::InvalidChannel { len: 59 }));
    assert_eq!(set("mode", 513), Err(RegisterError::ValueTooLong { len: 513 }));
    assert_eq!(lab.node.channels_version(), 0);
    assert_eq!(lab.node.set_state(lab.now, &"n".repeat(58), &[0; 512]), Ok(()));
}

#[test]
fn at_the_limit_of_channels_existing_ones_can_be_written_and_a_removal_makes_room() {
    let mut lab = Lab::new();
    for number in 0..CHANNELS_MAX {
        lab.node.set_state(lab.now, &number.to_string(), b"first").expect("room");
    }
    assert_eq!(lab.node.set_state(lab.now, "more", b""), Err(RegisterError::TooManyChannels));
    assert_eq!(lab.node.set_state(lab.now, "7", b"second"), Ok(()));
    assert_eq!(lab.node.remove_state(lab.now, "8"), Ok(()));
    assert_eq!(lab.node.set_state(lab.now, "more", b""), Ok(()));
    assert_eq!(lab.node.set_state(lab.now, "8", b""), Err(RegisterError::TooManyChannels));
}

#[test]
fn a_peer_that_fills_the_table_is_counted_and_existing_channels_can_be_written() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.node.set_state(lab.now, "mode", b"first").expect("room");
    for number in 0..8_200 {
        receive(&mut lab, bob, &number.to_string(), 3, Some(b"filler"));
    }
    assert_eq!((lab.node.channels("").count(), lab.dropped(DropReason::TooManyChannels)), (8_192, 9));
    assert_eq!(lab.node.set_state(lab.now, "mode", b"second"), Ok(()));
    receive(&mut lab, bob, "mode", 1 << 50, Some(b"third"));
    assert_eq!(read(&lab.node, "mode").as_deref(), Some("third"));
}

#[test]
fn after_the_largest_stamp_of_a_peer_other_members_still_accept_a_write() {
    let [(mut lab, [bob]), (mut other, _)] = [(); 2].map(|()| Lab::among(["bob"]));
    // Finds the largest stamp that is accepted, bit by bit.
    let mut largest = 0;
    for bit in (0..64).rev() {
        let refused = lab.dropped(DropReason::ImplausibleStamp);
        receive(&mut lab, bob, "mode", largest | 1 << bit, Some(b"forged"));
        if lab.dropped(DropReason::ImplausibleStamp) == refused {
            largest |= 1 << bit;
        }
    }
    assert!(lab.dropped(DropReason::ImplausibleStamp) > 0 && largest > 1 << 62, "{largest}");
    receive(&mut other, bob, "mode", largest, Some(b"forged"));

    assert_eq!(lab.node.set_state(lab.now, "mode", b"honest"), Ok(()));
    let saved = lab.node.snapshot();
    let written = swim_core::Snapshot::open(&saved).expect("a snapshot").channels().next().expect("a record");
    other.pass_with(MS, &[bob]);
    receive(&mut other, bob, "mode", written.stamp, written.value);
    assert_eq!([&lab, &other].map(|lab| read(&lab.node, "mode")), [(); 2].map(|()| Some("honest".into())));
}

#[test]
fn a_removed_value_does_not_return_with_an_old_snapshot_and_its_tombstone_expires() {
    let mut config = Config::lan();
    config.tombstone = 100 * SECOND;
    let mut world = World::new(config).with_members(4);
    write(&mut world, 4, "mode", Some("old"));
    world.pass(2 * SECOND);
    let snapshot = world.stop(3).snapshot();
    world.leave(4);
    write(&mut world, 1, "mode", None);
    world.pass(80 * SECOND);
    world.restore(3, 3, 11, &snapshot);
    assert_eq!(read(world.node(3), "mode").as_deref(), Some("old"));
    world.pass(15 * SECOND);
    assert_all_read(&world, "mode", None);
    assert_eq!(world.node(3).channel_remover("mode").map(Name::as_str), Some("m1"));
    world.pass(150 * SECOND);
    assert_all_read(&world, "mode", None);
    assert_eq!([1, 2, 3].map(|port| world.node(port).channel_remover("mode").is_some()), [false; 3]);
}

#[test]
fn the_register_of_a_running_writer_does_not_bring_back_a_value_that_was_removed_long_ago() {
    let mut config = Config::lan();
    config.tombstone = 20 * SECOND;
    let mut world = World::new(config).with_members(2);
    world.set(2, "state/mode", b"old");
    world.pass(2 * SECOND);
    write(&mut world, 1, "mode", None);
    world.pass(2 * SECOND);
    world.stop(1);
    world.pass(90 * SECOND);
    world.enter(3, 3, 10, 2);
    world.pass(30 * SECOND);
    assert_all_read(&world, "mode", None);
}

#[test]
fn a_member_of_an_earlier_release_removes_a_channel_with_any_stamp() {
    for stamp in 6..10 {
        let (mut lab, [bob]) = Lab::among(["bob"]);
        lab.receive(bob, &[bob.register("state/mode", 5, Some(b"old"))]);
        lab.clear();
        lab.receive(bob, &[bob.register("state/mode", stamp, None)]);
        lab.pass(MS);
        if lab.connects().contains(&bob.addr) {
            lab.serve(bob, &[]);
        }
        assert_eq!(read(&lab.node, "mode"), None, "stamp {stamp}");
    }
}

#[test]
fn a_tombstone_that_makes_room_removes_no_channel_although_its_record_is_late() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    receive(&mut lab, carol, "mode", 7, Some(b"first"));
    lab.receive(bob, &[bob.register("state/mode", 42, None)]);
    assert_eq!(read(&lab.node, "mode").as_deref(), Some("first"));
    receive(&mut lab, bob, "mode", 43, Some(b"second"));
    assert_eq!(read(&lab.node, "mode").as_deref(), Some("second"));
}

#[test]
fn a_register_that_has_made_room_and_comes_back_removes_no_channel() {
    for (below, value) in [(2, Some(&b"kept"[..])), (1, None)] {
        let (mut lab, [bob]) = Lab::among(["bob"]);
        receive(&mut lab, bob, "mode", 43, Some(b"kept"));
        lab.receive(bob, &[the_node().register("state/mode", 43 - below, value)]);
        assert_eq!(read(&lab.node, "mode").as_deref(), Some("kept"), "{value:?}");
    }
}

#[test]
fn a_leave_waits_for_the_join_and_warns_if_no_seed_responds() {
    let mut world = World::new(Config::lan());
    world.enter(2, 2, 10, 1);
    write(&mut world, 2, "mode", Some("lost"));
    world.leave(2);
    world.pass(3 * SECOND);
    let now = world.now;
    assert_eq!(world.node(2).set_state(now, "mode", b"late"), Err(RegisterError::Leaving));
    assert_eq!(world.node(2).local().state(), State::Alive);
    world.pass(SECOND + 10 * MS);
    assert!(world.node(2).has_left());
    let warning = world.node(2).leave_warning().expect("a warning");
    assert!(warning.contains("1 state channel: cannot join through"), "{warning}");
}

#[test]
fn the_only_member_leaves_at_once_after_a_write() {
    let mut lab = Lab::new();
    lab.node.set_state(lab.now, "mode", b"alone").expect("room");
    lab.leave();
    assert_eq!((lab.node.has_left(), lab.node.leave_warning()), (true, None));
}

#[test]
fn leave_within_bounds_the_wait_for_a_confirmation() {
    let mut world = World::joined(3);
    world.silent.extend([1, 2]);
    write(&mut world, 3, "mode", Some("cut off"));
    let now = world.now;
    world.node(3).leave_within(now, SECOND);
    world.pass(SECOND - MS);
    assert_eq!(world.node(3).local().state(), State::Alive);
    world.pass(2 * MS);
    assert_eq!(world.node(3).local().state(), State::Left);
    assert!(world.node(3).leave_warning().is_some_and(|warning| warning.contains("1 state channel")));
}

#[test]
fn a_thousand_channels_reach_a_new_member_without_streams() {
    let mut world = World::joined(2);
    for number in 0..1_000 {
        write(&mut world, 1, &number.to_string(), Some(&"v".repeat(512)));
    }
    world.pass(20 * SECOND);
    world.drops_streams = true;
    world.enter(3, 3, 10, 1);
    // Half a megabyte, in responses of eight datagrams at a limited rate.
    world.pass(600 * SECOND);
    assert_eq!([1, 2, 3].map(|port| world.node(port).channels("").count()), [1_000; 3]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(12)))]

    #[test]
    fn a_write_before_the_join_wins_whatever_the_clocks_say_and_arrives_before_the_leave(
        days in prop::collection::vec(0..3_u64, 2..6),
        pause_ms in 0..2_000_u64,
    ) {
        let mut world = World::joined(3);
        for (port, day) in (10..).zip(days) {
            let value = format!("of {port}");
            world.enter(port, port, TODAY + day * DAY, 1);
            write(&mut world, port, "mode", Some(&value));
            world.leave(port);
            world.pass(2 * SECOND + Duration::from_millis(pause_ms));
            assert_all_read(&world, "mode", Some(&value));
            let tool = world.stop(port);
            prop_assert_eq!((tool.has_left(), tool.leave_warning()), (true, None));
        }
    }

    #[test]
    fn channels_take_no_room_from_tags_and_are_not_listed_with_them(
        channels in 1..100_usize,
        channel_len in prop_oneof![Just(1_usize), Just(512)],
        tags in prop_oneof![1..64_usize, Just(64)],
        pause_ms in prop_oneof![Just(0_u64), 1..3_000_u64],
    ) {
        let mut world = World::joined(3);
        let epoch = world.node(1).local().epoch();
        for number in 0..channels {
            write(&mut world, 1, &number.to_string(), Some(&"v".repeat(channel_len)));
        }
        world.pass(Duration::from_millis(pause_ms));
        for number in 0..tags {
            world.set(1, &format!("tag{number}"), &[7; 100]);
        }
        world.pass(60 * SECOND);
        for node in world.nodes.values() {
            let roster = Roster::of(node);
            let writer = roster.members().find(|member| member.peer.name.as_str() == "m1").expect("it runs");
            prop_assert_eq!((node.channels("").count(), writer.registers.len()), (channels, tags));
            // To the others, a new epoch is a restart.
            prop_assert!(node.member("m1").is_some_and(|writer| writer.epoch() == epoch));
        }
    }

    /// The program `swim` gives the room of its version to the last tag.
    #[test]
    fn tags_up_to_the_limit_beside_channels_reach_all_members_without_a_restart(
        members in 2..8_u16,
        first_tags in 40..64_usize,
        steps in prop::collection::vec((0..4_u8, prop_oneof![Just(0_u64), 1..1_500_u64]), 1..60),
    ) {
        let mut world = World::joined(members);
        let epoch = world.node(1).local().epoch();
        let mut tags: Vec<String> = (0..first_tags).map(|number| format!("first{number}")).collect();
        for tag in &tags {
            world.set(1, tag, b"v");
        }
        world.pass(10 * SECOND);
        for (number, (action, pause_ms)) in steps.into_iter().enumerate() {
            if action < 2 {
                write(&mut world, 1, &format!("channel{}", number % 16), Some("v"));
            } else {
                if action == 2 || tags.len() == swim_core::REGISTERS_MAX {
                    let now = world.now;
                    world.node(1).remove(now, &tags.remove(0)).expect("it runs");
                }
                tags.push(format!("later{number}"));
                world.set(1, &format!("later{number}"), b"v");
            }
            world.pass(Duration::from_millis(pause_ms));
        }
        world.pass(60 * SECOND);
        tags.sort();
        for node in world.nodes.values() {
            let writer = node.member("m1").expect("it runs");
            prop_assert_eq!(writer.epoch(), epoch);
            prop_assert_eq!(&writer.listed_registers().map(|(key, _)| key).collect::<Vec<_>>(), &tags);
            prop_assert_eq!(node.channels("").count(), world.nodes[&1].channels("").count());
        }
        let digests = |world: &World| world.nodes.values().map(|node| node.stats().digests_sent).sum::<u64>();
        let settled = digests(&world);
        world.pass(60 * SECOND);
        prop_assert_eq!(digests(&world), settled, "the tables are equal, with their tombstones");
    }

    #[test]
    fn a_register_of_a_channel_is_listed_and_reported_exactly_if_it_was_set_as_a_register(
        steps in prop::collection::vec((1..4_u16, 0..8_u8, 0..2_u8, 0..2_u8), 1..30),
    ) {
        let mut world = World::joined(3);
        let (mut tags, mut ever) = (BTreeMap::<u16, BTreeMap<String, String>>::new(), BTreeSet::new());
        let mut rosters: BTreeMap<_, _> = world.nodes.iter().map(|(&port, node)| (port, Roster::of(node))).collect();
        world.facts.clear();
        for (epoch, (port, action, channel, value)) in (100..).zip(steps) {
            let (key, channel, value) = (format!("state/{channel}"), channel.to_string(), value.to_string());
            let own = tags.entry(port).or_default();
            match action {
                0 | 1 => {
                    world.set(port, &key, value.as_bytes());
                    own.insert(key.clone(), value);
                    ever.insert((port, key));
                }
                2 => {
                    let now = world.now;
                    world.node(port).remove(now, &key).expect("a valid key");
                    own.remove(&key);
                }
                3 => {
                    write(&mut world, port, &channel, None);
                    own.remove(&key);
                }
                4 => {
                    let snapshot = world.stop(port).snapshot();
                    world.restore(port, port, epoch, &snapshot);
                    rosters.insert(port, Roster::new());
                }
                _ => {
                    write(&mut world, port, &channel, Some(&value));
                    own.entry(key).and_modify(|tag| *tag = value);
                }
            }
            world.pass(15 * SECOND);
            for (observer, _, fact) in world.facts.drain(..) {
                let roster = rosters.get_mut(&observer).expect("a member");
                apply(roster, &fact);
                for &owner in tags.keys() {
                    for key in listed(roster, &format!("m{owner}")).into_keys() {
                        prop_assert!(ever.contains(&(owner, key)), "{observer} lists a channel: {fact:?}");
                    }
                }
            }
            for (observer, node) in &world.nodes {
                for (owner, tags) in &tags {
                    let owner = format!("m{owner}");
                    prop_assert_eq!(&listed(&Roster::of(node), &owner), tags);
                    prop_assert_eq!(&listed(&rosters[observer], &owner), tags);
                }
            }
        }
    }

    /// Earlier releases read the register with the largest stamp, and write with a stamp above all that they know.
    #[test]
    fn members_that_use_registers_exchange_values_with_the_others(
        writes in prop::collection::vec((1..4_u16, any::<bool>()), 1..8),
    ) {
        let mut world = World::new(Config::lan());
        (1..4).for_each(|port| world.enter(port, port, TODAY, 1));
        world.pass(5 * SECOND);
        for (number, (port, uses_register)) in writes.into_iter().enumerate() {
            let value = number.to_string();
            match uses_register {
                true => world.set(port, "state/mode", value.as_bytes()),
                false => write(&mut world, port, "mode", Some(&value)),
            }
            world.pass(2 * SECOND);
            assert_all_read(&world, "mode", Some(&value));
            let saved = world.node(1).snapshot();
            let snapshot = swim_core::Snapshot::open(&saved).expect("a snapshot");
            let registers = snapshot.records().filter_map(|record| match record {
                Record::Register(register) if register.key == "state/mode" => Some(register),
                _ => None,
            });
            let latest = registers.max_by_key(|register| register.stamp).and_then(|register| register.value);
            prop_assert_eq!(latest, Some(value.as_bytes()));
        }
    }
}
