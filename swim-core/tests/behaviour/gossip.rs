//! Gossip.

use std::collections::BTreeMap;

use swim_codec::Message;
use swim_core::{Addr, Config, DropReason, State};

use crate::lab::{Lab, MS, Puppet, SECOND, Sent, claims, ping};

fn group(count: u16) -> Vec<Puppet> {
    (0..count).map(|i| Puppet::new(&format!("member-with-a-long-name-{i:04}"), 100 + i)).collect()
}

/// Number of claims that were sent about each member.
fn claims_sent(lab: &Lab) -> BTreeMap<&'static str, usize> {
    let mut counts = BTreeMap::new();
    for message in lab.datagrams().flat_map(|(.., messages)| messages) {
        if let Message::Claim(claim) = message {
            *counts.entry(claim.name).or_default() += 1;
        }
    }
    counts
}

/// True if a register with this key was sent to any member.
fn is_sent(lab: &Lab, key: &str) -> bool {
    let mut sent = lab.datagrams().flat_map(|(.., messages)| messages);
    sent.any(|message| matches!(message, Message::Register(register) if register.key == key))
}

#[test]
fn a_node_without_updates_sends_no_gossip() {
    let (mut lab, all) = Lab::in_group(5);
    lab.pass_with(SECOND * 60, &all);
    let before = lab.node.stats().gossip_sent;
    lab.clear();
    lab.pass_with(SECOND * 600, &all);
    assert_eq!(lab.node.stats().gossip_sent, before);
    assert_eq!(claims_sent(&lab), BTreeMap::new());
    assert_eq!(lab.datagrams().count(), 600, "one ping per interval and nothing else");
}

/// SWIM §4.1.
#[test]
fn each_update_is_sent_exactly_as_often_as_the_retransmit_limit() {
    let (mut lab, all) = Lab::in_group(5);
    lab.pass_with(SECOND * 60, &all);
    lab.clear();
    // It has refuted a suspicion, which is no news for early rounds.
    let new_member = Puppet::new("new_member", 2);
    lab.receive(all[0], &[new_member.alive(1)]);
    lab.pass_with(SECOND * 60, &[&all[..], &[new_member]].concat());
    // ⌈4 · ln(7 + 1)⌉: the node, five puppets and the new member.
    assert_eq!(claims_sent(&lab), BTreeMap::from([("new_member", 9)]));
}

/// SWIM §4.1.
#[test]
fn updates_that_were_sent_less_often_go_first() {
    let (mut lab, all) = Lab::settled_with(|config| config.datagram_limit = 1_024, 5);
    let old = Puppet::new("old", 50);
    lab.receive(old, &[old.alive(0)]);
    lab.pass_with(MS * 200, &all);
    group(60).into_iter().for_each(|new_member| lab.receive(new_member, &[new_member.alive(1)]));
    lab.clear();
    lab.pass_with(MS * 200, &[&all[..], &[old]].concat());
    let full = lab.datagrams().find(|(.., messages)| messages.len() > 5).expect("a full datagram");
    assert_eq!(claims(full.3, "old").count(), 0);
}

#[test]
fn a_known_update_is_not_gossiped_again() {
    let (mut lab, all) = Lab::in_group(3);
    lab.pass_with(SECOND * 60, &all);
    lab.clear();
    for _ in 0..20 {
        lab.receive(all[0], &[all[1].alive(0)]);
    }
    lab.pass_with(SECOND * 10, &all);
    assert_eq!(claims_sent(&lab), BTreeMap::new());
}

#[test]
fn a_gossip_round_goes_to_as_many_different_members_as_the_fanout() {
    let (mut lab, all) = Lab::settled(10);
    lab.receive(all[0], &[all[1].alive(1)]);
    lab.pass(MS * 200);
    let mut rounds = BTreeMap::<_, Vec<_>>::new();
    for (to, at, _, messages) in lab.datagrams() {
        if matches!(messages.first(), Some(Message::Claim(_))) {
            rounds.entry(at).or_default().push(to.clone());
        }
    }
    assert_eq!(rounds.len(), 1);
    for (_, mut members) in rounds {
        members.sort();
        members.dedup();
        assert_eq!(members.len(), 3);
    }
}

/// SWIM §4.1.
#[test]
fn updates_are_piggybacked_on_pings_and_acks() {
    let all = group(2);
    let config = Config::lan().with(|config| config.gossip_interval = SECOND * 60);
    let mut lab = Lab::with_members(config, &all);
    lab.pass(MS * 10);
    let early_rounds = lab.node.stats().gossip_sent;
    lab.clear();
    lab.until_pinged(all[0], &[all[1]]);
    assert!(lab.messages_to(all[0]).iter().any(|message| matches!(message, Message::Claim(_))));
    assert_eq!(lab.node.stats().gossip_sent, early_rounds);
    lab.clear();
    lab.receive(all[1], &[ping(1)]);
    assert!(matches!(
        lab.messages_to(all[1])[..],
        [Message::Ack(_), Message::Coordinate(_), Message::Claim(_), ..]
    ));
}

#[test]
fn no_datagram_is_larger_than_the_limit_or_empty_whatever_is_queued() {
    for limit in [1_024, 1_400, 65_507] {
        let all = group(300);
        let config = Config::lan().with(|config| config.datagram_limit = limit);
        let mut lab = Lab::with_members(config, &all);
        for i in 0..60 {
            lab.node.set(lab.now, &format!("key-{i}"), &[7; 100]).expect("a valid register");
        }
        lab.pass_with(SECOND * 20, &all);
        assert!(
            lab.datagrams().all(|(_, _, len, messages)| len <= usize::from(limit) && !messages.is_empty())
        );
        let largest = lab.datagrams().map(|(_, _, len, _)| len).max().expect("some");
        assert!(largest > usize::from(limit) * 9 / 10 || limit > 10_000, "{largest} of {limit} bytes used");
    }
}

#[test]
fn queued_registers_get_a_share_of_each_datagram_during_a_flood_of_claims() {
    let (mut lab, _) = Lab::in_group(300);
    for i in 0..20 {
        lab.node.set(lab.now, &format!("key-{i}"), &[7; 50]).expect("a valid register");
    }
    lab.clear();
    lab.pass(MS * 200);
    let first_round: Vec<_> = lab.datagrams().filter(|(.., messages)| messages.len() > 2).collect();
    assert!(!first_round.is_empty());
    for (_, _, _, messages) in first_round {
        assert!(messages.iter().filter(|message| matches!(message, Message::Register(_))).count() >= 3);
        assert!(messages.iter().filter(|message| matches!(message, Message::Claim(_))).count() >= 3);
    }
}

#[test]
fn the_largest_register_is_sent_during_a_flood_of_claims() {
    let all = group(300);
    for limit in [1_024, 1_400] {
        let config = Config::lan().with(|config| config.datagram_limit = limit);
        let mut lab = Lab::with_members(config, &all);
        let (key, value) = ("k".repeat(64), [1; 512]);
        lab.set(&key, &value);
        lab.clear();
        lab.pass(MS * 200);
        let is_sent = |message: &Message<'_>| matches!(message, Message::Register(_));
        assert!(lab.datagrams().any(|(.., messages)| messages.iter().any(is_sent)), "{limit} bytes");
        let claims = lab.datagrams().flat_map(|(.., messages)| messages).filter(|it| !is_sent(it)).count();
        assert!(claims > 20, "{claims} claims beside it");
    }
}

#[test]
fn the_nodes_own_register_does_not_wait_for_those_of_other_members() {
    let (mut lab, all) = Lab::in_group(100);
    lab.pass_with(SECOND * 60, &all);
    for (puppet, stamp) in all.iter().zip(1 << 40..) {
        lab.receive(all[0], &[puppet.register("flood", stamp, Some(&[7; 500]))]);
    }
    lab.set("own", b"!");
    lab.clear();
    lab.pass_with(MS * 200, &all);
    assert!(is_sent(&lab, "own"));
}

#[test]
fn no_register_waits_for_the_large_ones_before_it() {
    let (mut lab, _) = Lab::in_group(300);
    for i in 0..12 {
        lab.node.set(lab.now, &format!("large-{i}"), &[7; 500]).expect("a valid register");
    }
    lab.set("small", b"!");
    lab.clear();
    // Twelve large ones take every other datagram of eight rounds.
    lab.pass(MS * 200 * 9);
    assert!(is_sent(&lab, "small"));
}

#[test]
fn early_rounds_do_not_use_up_the_turns_of_a_queue() {
    let (all, interval) = (group(300), MS * 20);
    let config = Config::lan().with(|config| (config.gossip_fanout, config.gossip_interval) = (1, interval));
    // Early and regular rounds alternate, and so do the two queues. The start decides which queue meets which round.
    for start in 0..8 {
        let mut lab = Lab::with_members(config.clone(), &all);
        for round in 0..start + 2 * 8 + 2 {
            if round == start {
                (0..8).for_each(|i| lab.set(&format!("large-{i}"), &[7; 500]));
            }
            if round != 1 || start % 2 == 0 {
                lab.set("news", &[round]);
            }
            lab.pass(interval);
        }
        assert!(is_sent(&lab, "large-7"), "start {start}");
    }
}

#[test]
fn the_largest_claim_and_the_largest_register_fit_the_smallest_datagram() {
    let name = "n".repeat(255);
    let path = Addr::unix_path(&[b'p'; 107]).expect("a valid path");
    let (mut lab, [bob]) = Lab::with_settings(|config| config.datagram_limit = 1_024, ["bob"]);
    let giant = Puppet::new(&name, 3).at_addr(path);
    lab.pass_with(SECOND * 30, &[bob]);
    lab.clear();
    let (key, value) = ("k".repeat(64), [1; 512]);
    lab.receive(giant, &[giant.alive(u64::MAX), giant.register(&key, 1 << 40, Some(&value))]);
    lab.pass_with(SECOND * 10, &[bob]);
    assert!(!lab.claims(bob, &name).is_empty());
    assert!(lab.registers(bob).iter().any(|register| register.value == Some(&value)));
    lab.clear();
    lab.receive(bob, &[giant.dead(u64::MAX, bob)]);
    lab.receive(giant, &[ping(1)]);
    let sent = lab.claims(giant, &name);
    assert!(
        sent.iter().any(|claim| claim.status.state() == State::Dead),
        "it receives the claim of its death"
    );
}

#[test]
fn a_burst_of_pings_queues_a_bounded_number_of_acks() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    send_5_000_pings(&mut lab, bob);
    lab.clear();
    lab.drain();
    assert_eq!(lab.sent.iter().filter(|sent| matches!(sent, Sent::Datagram { .. })).count(), 960);
    assert_eq!(lab.dropped(DropReason::OutboxFull), 5_000 - 960);
}

#[test]
fn a_burst_of_pings_leaves_room_for_the_nodes_own_pings() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    send_5_000_pings(&mut lab, bob);
    lab.clear();
    lab.stall(Config::lan().probe_interval);
    assert!(!lab.pings(bob).is_empty());
}

/// The driver polls no output meanwhile.
fn send_5_000_pings(lab: &mut Lab, from: Puppet) {
    (0..5_000).for_each(|_| lab.receive_unpolled(from, &[ping(1)]));
}

#[test]
fn large_registers_are_sent_although_only_suspects_are_left() {
    let (mut lab, puppets) = Lab::in_group(40);
    lab.receive_suspicions(puppets[0], &puppets[1..]);
    lab.receive_suspicions(puppets[1], &puppets[..1]);
    lab.clear();
    let keys = ["a", "b", "c", "d"];
    keys.iter().for_each(|key| lab.set(key, &[7; 512]));
    lab.pass(SECOND * 2);
    assert!(keys.iter().all(|key| is_sent(&lab, key)));
}
