//! State channels: their limits, removals, bad input, and the leave of a writer. Class c of the simulator searches for
//! violations of their laws.

use std::collections::BTreeMap;
use std::time::Duration;

use proptest::prelude::*;
use swim_codec::{ChannelMessage, ChannelRecord, Origin, Record, Register, SnapshotWriter, Status};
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

/// Restores m2 from a snapshot without [`Record::PlainTags`] that has the tag `state/mode`, and lets it join m1.
fn restore_tag(stamp: u64, channel: Option<ChannelRecord<'_>>) -> World {
    let (mut saved, epoch) = (Vec::new(), to_epoch(1));
    let origin = Origin { cluster: cluster(), name: "m2", epoch, incarnation: Incarnation::default(), stamp };
    let mut writer = SnapshotWriter::new(&origin, &mut saved).expect("a valid name");
    let tag = Register { owner: "m2", epoch, key: "state/mode", stamp, value: Some(b"saved") };
    assert!(writer.push(&Record::Register(tag)));
    assert!(channel.is_none_or(|record| writer.push_channel(&record)));
    writer.finish();
    let mut world = World::joined(1);
    world.restore(2, 2, 10, &saved);
    world.join(2, 1);
    world.pass(15 * SECOND);
    world
}

#[track_caller]
fn assert_all_list(world: &World, member: &str, tags: &[(&str, &str)]) {
    let tags = tags.iter().map(|&(key, value)| (key.into(), value.into())).collect();
    for (port, node) in &world.nodes {
        assert_eq!(listed(&Roster::of(node), member), tags, "at {port}");
    }
}

#[test]
fn a_snapshot_that_has_a_channel_only_as_a_register_keeps_the_tag_and_the_channel() {
    for stamp in 1..5 {
        let world = restore_tag(stamp, None);
        assert_all_list(&world, "m2", &[("state/mode", "saved")]);
        assert_all_read(&world, "mode", Some("saved"));
    }
}

#[test]
fn the_mirror_of_a_channel_in_a_snapshot_does_not_become_a_tag() {
    // The mirror of this record, that of one that another member has replaced, and two tags.
    for (stamp, is_tag) in [(41, false), (37, false), (40, true), (43, true)] {
        let world = restore_tag(stamp, Some(ChannelRecord::new("mode", "m2", 43, 0, Some(b"saved"))));
        assert_all_list(&world, "m2", if is_tag { &[("state/mode", "saved")] } else { &[] });
        assert_all_read(&world, "mode", Some("saved"));
    }
}

#[test]
fn a_restart_keeps_a_tag_that_is_named_like_a_channel_with_any_stamp_and_creates_no_channel() {
    for (earlier_writes, value) in (0..4).flat_map(|count| [(count, None), (count, Some("drain"))]) {
        let mut world = World::new(Config::lan());
        world.enter(1, 1, TODAY, 1);
        // They move the stamp.
        (0..earlier_writes).for_each(|number| world.set(1, "state/mode", &[number]));
        world.set(1, "state/mode", b"tag");
        if value.is_some() {
            write(&mut world, 1, "mode", value);
        }
        let snapshot = world.stop(1).snapshot();
        world.restore(1, 1, TODAY + DAY, &snapshot);
        assert_all_list(&world, "m1", &[("state/mode", "tag")]);
        assert_all_read(&world, "mode", value);
    }
}

/// The writer of the state channel `leader`, and its value.
fn leader(node: &Node) -> Option<(&str, &[u8])> {
    let (writer, value) = node.state("leader")?;
    Some((writer.name().as_str(), value))
}

#[test]
fn the_value_of_a_state_channel_is_the_last_one_that_any_member_wrote() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    assert_eq!(leader(&lab.node), None);
    receive(&mut lab, bob, "leader", 7, Some(b"b"));
    receive(&mut lab, carol, "leader", 3, Some(b"c"));
    assert_eq!(leader(&lab.node), Some(("bob", &b"b"[..])));
    lab.node.set_state(lab.now, "leader", b"n").expect("room");
    assert_eq!(leader(&lab.node), Some(("node", &b"n"[..])));
    lab.node.remove_state(lab.now, "leader").expect("room");
    assert_eq!(leader(&lab.node), None);
}

#[test]
fn writes_with_one_stamp_resolve_equally_everywhere() {
    let (bob, carol) = (Puppet::new("bob", 2), Puppet::new("carol", 3));
    let [first, second] = [[bob, carol], [carol, bob]].map(|order| {
        let mut lab = Lab::knowing(&[bob, carol]);
        for writer in order {
            receive(&mut lab, writer, "leader", 7, Some(writer.name.as_str().as_bytes()));
        }
        lab
    });
    assert!(leader(&first.node).is_some());
    assert_eq!(leader(&first.node), leader(&second.node));
}

#[test]
fn the_value_of_a_state_channel_stays_after_its_writer_is_forgotten() {
    for gone in [Status::Dead { by: the_node().id() }, Status::Left] {
        let (mut lab, [bob]) = Lab::with_settings(|config| config.tombstone = SECOND * 5, ["bob"]);
        receive(&mut lab, bob, "leader", 7, Some(b"b"));
        lab.receive(bob, &[bob.claim(0, gone)]);
        lab.pass(SECOND * 4);
        assert_eq!(leader(&lab.node), Some(("bob", &b"b"[..])));
        lab.pass(SECOND * 6);
        assert!(lab.node.member("bob").is_none());
        assert_eq!(leader(&lab.node), Some(("bob", &b"b"[..])));
        assert_eq!(lab.node.state("leader").map(|(writer, _)| writer.state()), Some(State::Left));
        assert_eq!(lab.node.channel("leader").map(|channel| channel.writer), Some(&bob.name));
    }
}

#[test]
fn a_new_member_gets_the_value_of_a_state_channel_whose_writer_is_dead() {
    let mut world = World::joined(3);
    write(&mut world, 2, "leader", Some("two"));
    world.pass(SECOND * 2);
    world.leave(2);
    world.pass(SECOND * 5);
    world.enter(9, 9, 1, 1);
    world.pass(SECOND * 20);
    assert_all_read(&world, "leader", Some("two"));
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
fn a_removed_value_does_not_return_with_an_old_snapshot_and_its_tombstone_stays() {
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
    assert_eq!([1, 2, 3].map(|port| world.node(port).channel_remover("mode").is_some()), [true; 3]);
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
    fn a_tag_and_a_channel_of_the_same_name_do_not_affect_each_other(
        steps in prop::collection::vec((1..4_u16, 0..8_u8, 0..2_u8, 0..2_u8), 1..30),
    ) {
        let mut world = World::joined(3);
        let mut tags = BTreeMap::<u16, BTreeMap<String, String>>::new();
        let mut channels = BTreeMap::new();
        let mut rosters: BTreeMap<_, _> = world.nodes.iter().map(|(&port, node)| (port, Roster::of(node))).collect();
        world.facts.clear();
        for (epoch, (port, action, channel, value)) in (100..).zip(steps) {
            let (key, channel, value) = (format!("state/{channel}"), channel.to_string(), value.to_string());
            let own = tags.entry(port).or_default();
            match action {
                0 | 1 => {
                    world.set(port, &key, value.as_bytes());
                    own.insert(key, value);
                }
                2 => {
                    let now = world.now;
                    world.node(port).remove(now, &key).expect("a valid key");
                    own.remove(&key);
                }
                3 => {
                    write(&mut world, port, &channel, None);
                    channels.remove(&channel);
                }
                4 => {
                    let snapshot = world.stop(port).snapshot();
                    world.restore(port, port, epoch, &snapshot);
                    rosters.insert(port, Roster::new());
                }
                _ => {
                    write(&mut world, port, &channel, Some(&value));
                    channels.insert(channel, value);
                }
            }
            world.pass(15 * SECOND);
            for (observer, _, fact) in world.facts.drain(..) {
                apply(rosters.get_mut(&observer).expect("a member"), &fact);
            }
            for channel in ["0", "1"] {
                assert_all_read(&world, channel, channels.get(channel).map(String::as_str));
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
}
