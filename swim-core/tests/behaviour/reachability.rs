//! Networks that drop some kinds of packets, and members that advertise an address where others cannot reach them.

use swim_core::{Config, Fact, Node};

use crate::lab::{SECOND, addr, local};
use crate::world::World;

/// Five nodes join through the first, a second apart. Either streams or datagrams are dropped.
fn behind_a_firewall(drops_streams: bool) -> World {
    let mut world = World::new(Config::lan());
    world.drops_streams = drops_streams;
    world.drops = Box::new(move |_| !drops_streams);
    for port in 1..=5 {
        world.enter(port, port, 10, 1);
        world.pass(SECOND);
    }
    world
}

#[test]
fn a_cluster_behind_a_firewall_that_drops_datagrams_knows_all_its_members_within_30_seconds() {
    let mut world = behind_a_firewall(false);
    world.pass(SECOND * 25);
    world.all_know(5);
    let before = world.now;
    world.pass(SECOND * 300);
    assert_eq!(world.suspicions(before), 0);
    assert!(!world.facts.iter().any(|(_, _, fact)| matches!(fact, Fact::SelfUnreachable { .. })));
}

#[test]
fn registers_pass_a_firewall_that_drops_datagrams() {
    let mut world = behind_a_firewall(false);
    world.pass(SECOND * 60);
    world.set(3, "role", b"db");
    world.pass(SECOND * 30);
    for node in world.nodes.values() {
        let member = node.member("m3").expect("all know it");
        assert_eq!(member.register("role"), Some(&b"db"[..]), "{}", node.local().name());
    }
}

#[test]
fn a_leave_passes_a_firewall_that_drops_datagrams() {
    let mut world = behind_a_firewall(false);
    world.pass(SECOND * 60);
    world.leave(3);
    world.pass(SECOND * 3);
    let leaver = world.stop(3);
    assert!(leaver.has_left() && leaver.leave_confirmations() > 0);
    world.pass(SECOND * 60);
    for port in [1, 2, 4, 5] {
        let is_about_it = |fact: &Fact| match fact {
            Fact::Left { member } | Fact::Failed { member, .. } => member.name.as_str() == "m3",
            _ => false,
        };
        let sent = world.facts_at(port, is_about_it);
        assert!(matches!(sent[..], [(_, Fact::Left { .. })]), "at {port}: {sent:?}");
    }
}

#[test]
fn a_cluster_behind_a_firewall_that_drops_streams_knows_all_its_members_within_30_seconds() {
    let mut world = behind_a_firewall(true);
    world.pass(SECOND * 25);
    world.all_know(5);
    let has_joined = |fact: &Fact| matches!(fact, Fact::HasJoined { .. });
    assert_eq!(world.facts.iter().filter(|(_, _, fact)| has_joined(fact)).count(), 4);
}

#[depth::large_test]
fn a_node_learns_of_more_members_than_fit_an_answer_where_no_stream_passes() {
    let mut world = World::joined(120);
    world.drops_streams = true;
    world.enter(121, 121, 10, 1);
    world.pass(SECOND * 120);
    assert_eq!(world.nodes[&121].members().len(), 121);
}

/// Each response carries the registers of one member only.
#[test]
fn a_node_learns_many_long_registers_within_a_minute_where_no_stream_passes() {
    let mut world = World::joined(11);
    for port in 1..=11 {
        (0..7).for_each(|key| world.set(port, &format!("key-{key}"), &[7; 300]));
    }
    world.pass(SECOND * 60);
    world.drops_streams = true;
    world.enter(12, 12, 10, 1);
    world.pass(SECOND * 60);
    let members = world.nodes[&12].members();
    assert_eq!(members.map(|member| member.registers().count()).sum::<usize>(), 11 * 7);
}

#[test]
fn a_node_joins_without_streams_whichever_members_have_more_registers_than_fit_a_response() {
    for large in [&[1][..], &[2], &[3], &[1, 2, 3]] {
        let mut world = World::joined(3);
        for &port in large {
            (0..30).for_each(|key| world.set(port, &format!("key-{key}"), &[7; 200]));
        }
        world.pass(SECOND * 60);
        world.drops_streams = true;
        world.enter(4, 4, 10, 1);
        world.pass(SECOND * 60);
        assert_eq!(world.nodes[&4].members().len(), 4, "large members: {large:?}");
    }
}

/// The bucket of the new member then differs, too, and may be the only one that fits.
#[depth::large_test]
fn a_node_with_a_register_joins_without_streams_under_any_name() {
    for port in 4..24 {
        let mut world = World::joined(3);
        for large in 1..=3 {
            (0..30).for_each(|key| world.set(large, &format!("key-{key}"), &[7; 200]));
        }
        world.pass(SECOND * 20);
        world.drops_streams = true;
        world.enter(port, port, 10, 1);
        world.set(port, "role", b"new");
        world.pass(SECOND * 60);
        assert_eq!(world.nodes[&port].members().len(), 4, "member {port}");
    }
}

/// Seconds until five nodes know twelve registers of 300 bytes that were set at once, on a path that drops datagrams of
/// more than `longest` bytes.
fn seconds_to_send_much(longest: usize) -> u64 {
    let mut world = World::joined(5);
    world.drops = Box::new(move |datagram| datagram.len() > longest);
    let now = world.now;
    (0..12).for_each(|key| world.set(1 + key % 3, &format!("key-{key}"), &[7; 300]));
    let registers = |node: &Node| node.members().map(|member| member.registers().count()).sum::<usize>();
    while world.nodes.values().any(|node| registers(node) < 12) {
        world.pass(SECOND);
        assert!(world.now.since(now) < SECOND * 300, "{longest} bytes");
    }
    world.now.since(now).as_secs()
}

#[test]
fn many_updates_at_once_cross_a_tunnel_within_10_seconds() {
    // An MTU of 1 280 bytes, without the headers of IPv6 and UDP.
    assert!(seconds_to_send_much(1_280 - 48) <= 10);
}

#[test]
fn updates_in_datagrams_that_are_too_long_for_a_path_arrive_over_a_stream() {
    for longest in [700, 1_000, 1_200] {
        let seconds = seconds_to_send_much(longest);
        assert!(seconds <= 35, "{seconds} s where {longest} bytes pass");
    }
}

fn is_notification(fact: &Fact) -> bool {
    matches!(fact, Fact::SelfUnreachable { .. })
}

/// Four members, and a fifth at port 5 that advertises port 99, where there is no node.
fn with_wrong_address() -> World {
    let mut world = World::joined(4);
    world.start_as(local("m5", 99, 10), 5);
    world.join(5, 1);
    world
}

#[depth::large_test]
fn an_unreachable_member_rejoins_more_slowly_each_time() {
    let mut world = with_wrong_address();
    world.pass(SECOND * 1_800);
    for at in 1..=4 {
        let joins = |fact: &Fact| matches!(fact, Fact::Joined { member } if member.name.as_str() == "m5");
        let joined: Vec<_> = world.facts_at(at, joins).into_iter().map(|(when, _)| when).collect();
        assert!((3..=9).contains(&joined.len()), "{joined:?} at {at}");
        let pauses: Vec<_> = joined.windows(2).map(|pair| pair[1].since(pair[0])).collect();
        assert!(pauses[2..].windows(2).all(|pair| pair[1] > pair[0] * 3 / 2), "{joined:?} at {at}");
    }
}

/// Members m1 to m5. The last one has crashed or left, and restarts at its old port, but advertises port 99.
fn back_with_wrong_address(has_left: bool) -> World {
    let mut world = World::joined(5);
    if has_left {
        world.leave(5);
        world.pass(SECOND * 5);
    }
    world.stop(5);
    world.pass(SECOND * 60);
    world.start_as(local("m5", 99, 20), 5);
    world.join(5, 1);
    world
}

#[test]
fn a_member_that_restarts_with_an_unreachable_address_is_notified() {
    for has_left in [false, true] {
        let mut world = back_with_wrong_address(has_left);
        world.pass(SECOND * 60);
        assert_eq!(world.facts_at(5, is_notification).len(), 1, "left: {has_left}");
        assert!(world.nodes[&5].is_unreachable());
        // A port forwarding is set up.
        let node = world.stop(5);
        world.nodes.insert(99, node);
        world.pass(SECOND * 60);
        world.all_know(5);
        assert!(!world.nodes[&99].is_unreachable());
    }
}

#[test]
fn an_unreachable_member_is_notified_once_with_its_address() {
    let mut world = with_wrong_address();
    world.pass(SECOND * 600);
    let notifications: Vec<_> = world.facts.iter().filter(|(_, _, fact)| is_notification(fact)).collect();
    assert_eq!(notifications.len(), 1, "{notifications:?}");
    assert!(matches!(notifications[0], (5, at, Fact::SelfUnreachable { addr: reported })
        if *reported == addr(99) && at.as_nanos() < 60 * 1_000_000_000));
}

#[test]
fn an_unreachable_member_rejoins_at_once_when_its_address_works() {
    let mut world = with_wrong_address();
    world.pass(SECOND * 600);
    // A port forwarding, for example, is set up at last.
    let node = world.stop(5);
    world.nodes.insert(99, node);
    world.pass(SECOND * 30);
    world.all_know(5);
}

#[test]
fn a_member_that_was_partitioned_is_not_notified_as_unreachable() {
    let mut world = World::joined(5);
    for _ in 0..3 {
        let cut_off = world.stop(5);
        world.pass(SECOND * 60);
        world.nodes.insert(5, cut_off);
        world.pass(SECOND * 60);
        world.all_know(5);
    }
    assert!(!world.facts.iter().any(|(_, _, fact)| is_notification(fact)));
}
