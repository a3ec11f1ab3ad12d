//! Stalls of the node's process must not count against other members.

use std::time::Duration;

use swim_core::{Config, Fact, Machine as _, State, StreamInput};

use crate::lab::{
    Lab, MS, Puppet, SECOND, ack, addr, agreeing, count, group, nack, ping, the_node, to_epoch,
};

#[test]
fn a_stalled_node_suspects_no_member() {
    for pause in [MS * 500, MS * 1_500, SECOND * 3, SECOND * 10, SECOND * 3_600] {
        let (mut lab, all) = Lab::in_group(5);
        lab.pass_with(SECOND * 20, &all);
        lab.until_pinged(all[0], &all[1..]);
        lab.receive(all[1], &[all[2].suspected(0, all[1])]);
        lab.clear();
        // The node is not called for a while, and then receives everything at once.
        lab.now = lab.now + pause;
        lab.pass_with(MS, &all);
        assert_eq!(lab.facts, [], "after {pause:?}");
        lab.receive(all[2], &[all[2].alive(1)]);
        lab.pass_with(SECOND * 60, &all);
        assert!(all.iter().all(|puppet| lab.state(*puppet) == Some(State::Alive)), "after {pause:?}");
    }
}

#[test]
fn a_node_that_is_always_late_sends_indirect_probes_before_it_suspects_a_member() {
    for late in [MS * 100, MS * 400, MS * 600] {
        let (mut lab, all) = Lab::in_group(4);
        let end = lab.now + SECOND * 300;
        while lab.facts.is_empty() && lab.now < end {
            lab.now = lab.now + late;
            lab.pass_with(MS, &all[1..]);
        }
        assert!(matches!(lab.facts[..], [Fact::Suspected { .. }, ..]), "late by {late:?}: {:?}", lab.facts);
        assert!(lab.node.stats().probes_indirect > 0, "late by {late:?}");
    }
}

#[test]
fn a_node_whose_pings_are_not_sent_suspects_no_member() {
    let (mut lab, all) = Lab::in_group(4);
    lab.pass_with(SECOND * 20, &all);
    lab.clear();
    // The driver calls in time but polls no output, until far more is pending than the queue holds.
    for _ in 0..10_000 {
        lab.now = lab.now + MS * 100;
        lab.node.handle_timeout(lab.now);
        assert_eq!(lab.node.poll_event().map(|event| event.fact), None, "at {}", lab.now);
    }
    assert!(lab.node.stats().probes > 100, "it continues to probe");
    lab.pass_with(SECOND * 60, &all[1..]);
    assert!(matches!(&lab.facts[..], [Fact::Suspected { member, .. }, ..] if member.name == all[0].name));
}

#[test]
fn a_node_whose_final_probes_are_not_sent_declares_no_death() {
    for waiting in [0, 2_000] {
        let (mut lab, all) = Lab::in_group(4);
        lab.pass_unpolled(waiting, SECOND);
        lab.receive_unpolled(all[1], &[all[0].suspected(0, all[1])]);
        lab.pass_unpolled(1_000, MS * 100);
        assert_eq!(lab.state(all[0]), Some(State::Suspect), "behind {waiting} s");
        lab.pass_with(SECOND * 60, &all[1..]);
        assert_eq!(lab.state(all[0]), Some(State::Dead), "behind {waiting} s");
    }
}

#[test]
fn a_node_whose_pings_are_not_sent_accepts_no_new_address() {
    for (leaves, waiting) in [(true, 0), (true, 2_000), (false, 0), (false, 2_000)] {
        let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
        let moved = bob.at(66).in_epoch(500);
        let believed = |lab: &Lab| {
            let bob = lab.known(bob);
            (bob.state() == State::Left, bob.addr().clone(), lab.node.local().epoch())
        };
        lab.pass_unpolled(waiting, SECOND);
        let claim = if leaves { bob.left(0) } else { moved.alive(0) };
        lab.receive_unpolled(carol, &[claim, the_node().at(66).in_epoch(500).alive(0)]);
        lab.pass_unpolled(1_000, MS * 100);
        assert_eq!(believed(&lab), (false, addr(2), to_epoch(10)), "{claim:?} behind {waiting} s");
        lab.pass_with(SECOND * 60, &[carol]);
        let after = (leaves, addr(if leaves { 2 } else { 66 }), to_epoch(501));
        assert_eq!(believed(&lab), after, "{claim:?} behind {waiting} s");
    }
}

#[test]
fn a_stall_extends_a_suspicion_by_its_length() {
    for pause in [MS * 1_500, SECOND * 2, SECOND * 3_600] {
        let (mut lab, all) = Lab::in_group(2);
        lab.receive(all[1], &[all[0].suspected(0, all[1])]);
        lab.pass_with(SECOND, &all);
        let due = lab.node.poll_timeout().expect("it is awake");
        let waited = due.since(lab.now);
        lab.now = due + pause;
        lab.pass_with(MS * 2_400 - waited, &all[1..]);
        assert_eq!(lab.state(all[0]), Some(State::Suspect), "after {pause:?}");
        lab.pass_with(SECOND * 4, &all[1..]);
        assert_eq!(lab.state(all[0]), Some(State::Dead), "after {pause:?}");
    }
}

#[test]
fn a_suspicion_that_expired_during_a_stall_can_still_be_refuted() {
    let all = group(2);
    // Without a health score the suspicion expires exactly on time.
    let config = Config::lan().with(|config| config.health_max = 0);
    let mut lab = Lab::with_members(config, &all);
    lab.receive(all[1], &[all[0].suspected(0, all[1])]);
    lab.pass_with(MS * 3_900, &all[1..]);
    assert_eq!(lab.state(all[0]), Some(State::Suspect));
    lab.now = lab.now + SECOND;
    // The deadlines are handled before the socket is read.
    lab.pass_with(MS, &[]);
    assert_eq!(lab.state(all[0]), Some(State::Suspect));
    lab.receive(all[0], &[all[0].alive(1)]);
    assert_eq!(lab.state(all[0]), Some(State::Alive));
    lab.pass_with(SECOND * 5, &all);
    assert!(count!(lab, Fact::Failed { .. }) == 0, "{:?}", lab.facts);
}

#[test]
fn a_probe_survives_a_stall_and_accepts_an_ack_that_arrived_meanwhile() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    let nonce = lab.until_pinged(bob, &[]);
    lab.now = lab.now + SECOND * 60;
    lab.pass(MS);
    lab.receive(bob, &[ack(nonce)]);
    lab.pass_with(SECOND * 3, &[bob]);
    assert_eq!((lab.state(bob), lab.node.stats().probes_failed), (Some(State::Alive), 0));
}

#[test]
fn a_suspicion_received_after_a_stall_is_not_extended_by_it() {
    let (mut lab, all) = Lab::in_group(2);
    lab.pass_with(SECOND * 10, &all);
    lab.now = lab.now + SECOND * 3_600;
    lab.receive(all[1], &[all[0].suspected(0, all[1])]);
    lab.receive(all[1], &[]);
    lab.pass_with(SECOND * 7, &all[1..]);
    assert_eq!(lab.state(all[0]), Some(State::Dead));
}

#[test]
fn a_node_whose_deadlines_are_always_missed_still_ends_its_probes() {
    let (mut lab, all) = Lab::in_group(2);
    lab.until_pinged(all[0], &all[1..]);
    // Each datagram takes so long that the next one arrives after the deadlines.
    for _ in 0..40 {
        lab.now = lab.now + MS * 600;
        lab.receive(all[1], &[]);
    }
    let failed = lab.node.stats().probes_failed;
    lab.pass_with(SECOND * 3, &all[1..]);
    assert!(lab.node.stats().probes_failed > failed);
}

#[test]
fn a_long_stall_raises_the_health_score_once_and_a_short_one_does_not() {
    for (pause, score) in [(MS * 900, 0), (SECOND * 10, 1)] {
        let (mut lab, all) = Lab::in_group(5);
        lab.pass_with(SECOND * 10, &all);
        lab.now = lab.now + pause;
        for _ in 0..10 {
            lab.receive(all[0], &[]);
        }
        assert_eq!(lab.node.health(), score);
    }
}

/// Delays of each call, and whether the socket is read before the deadlines are handled.
fn latenesses() -> impl Iterator<Item = (Duration, bool)> {
    let times = [MS * 100, MS * 499, MS * 500, MS * 600, SECOND * 2, SECOND * 10];
    times.into_iter().flat_map(|late| [(late, false), (late, true)])
}

#[test]
fn a_node_whose_every_call_is_late_still_detects_a_death() {
    for (late, socket_first) in latenesses() {
        let (mut lab, all) = Lab::in_group(4);
        // A few dozen calls.
        lab.pass_late(SECOND * 60 + late * 60, late, socket_first, &all[1..]);
        assert_eq!(lab.state(all[0]), Some(State::Dead), "late by {late:?}");
        assert!(all[1..].iter().all(|puppet| lab.state(*puppet) == Some(State::Alive)), "late by {late:?}");
    }
}

#[depth::large_test]
fn a_node_whose_every_call_is_late_suspects_no_member_that_responds() {
    for (late, socket_first) in latenesses() {
        let (mut lab, all) = Lab::in_group(4);
        lab.receive(all[0], &[ping(1)]);
        lab.clear();
        lab.pass_late(SECOND * 600 + late * 600, late, socket_first, &all);
        assert_eq!(lab.facts, [], "late by {late:?}");
        assert!(lab.node.stats().probes > 100, "late by {late:?}");
    }
}

/// A puppet responds to its last ping at once, but the process stalls before it reads the ack.
fn reply_unread(lab: &mut Lab, by: Puppet) {
    let asked = lab.last_ping(by);
    lab.stall(SECOND * 20);
    lab.receive(by, &[agreeing(asked)]);
}

#[test]
fn a_stall_extends_the_check_of_an_address() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    let twin = bob.at(66).in_epoch(500);
    lab.pass_with(SECOND * 10, &[bob, carol]);
    lab.clear();
    lab.receive(twin, &[twin.alive(0)]);
    // Two of the three pings are lost.
    lab.pass_with(Config::lan().probe_timeout + 2 * MS, &[carol]);
    reply_unread(&mut lab, bob);
    lab.pass_with(SECOND, &[bob, carol]);
    assert_eq!(lab.known(bob).addr(), bob.addr, "{:?}", lab.facts);
}

#[test]
fn a_stall_extends_the_check_of_a_leave_claim() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.pass_with(SECOND * 10, &[bob, carol]);
    lab.clear();
    lab.receive(carol, &[bob.left(0)]);
    lab.pass_with(Config::lan().probe_timeout + 2 * MS, &[carol]);
    reply_unread(&mut lab, bob);
    assert_eq!(lab.state(bob), Some(State::Alive), "{:?}", lab.facts);
}

#[test]
fn a_stall_extends_the_check_for_a_duplicate() {
    let (mut lab, [carol]) = Lab::among(["carol"]);
    let twin = the_node().at(66).in_epoch(500);
    lab.pass_with(SECOND * 10, &[carol]);
    lab.clear();
    lab.receive(carol, &[twin.alive(0)]);
    lab.pass_with(Config::lan().probe_timeout + 2 * MS, &[carol]);
    reply_unread(&mut lab, twin);
    assert_eq!(lab.node.local().epoch(), to_epoch(10), "{:?}", lab.facts);
}

#[test]
fn a_stall_extends_a_probe_over_a_stream() {
    let (mut lab, all) = Lab::in_group(4);
    let (bob, others) = (all[0], &all[1..]);
    lab.pass_with(SECOND * 20, &all);
    lab.clear();
    let nonce = lab.until_pinged(bob, others);
    lab.pass_with(MS * 510, others);
    let stream = lab.last_dialed(&bob.addr);
    others.iter().for_each(|helper| lab.receive(*helper, &[nack(nonce)]));
    lab.connected(stream, bob);
    lab.stream(stream, StreamInput::Written);
    // The ack has arrived at the socket when the process stalls.
    lab.stall(SECOND * 20);
    assert_eq!(count!(lab, Fact::Suspected { .. }), 0);
}

#[test]
fn one_stream_is_opened_for_a_probe_also_after_a_stall() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.pass_with(SECOND * 20, &[bob]);
    lab.clear();
    lab.until_pinged(bob, &[]);
    let before = lab.node.stats().probes;
    // The process stalls beyond the deadline of the ping.
    let due = lab.node.poll_timeout().expect("it waits for the ack");
    lab.stall(due.since(lab.now) + SECOND * 5);
    lab.pass(MS * 700);
    let (probes, streams) = (lab.node.stats().probes - before, lab.node.stats().probes_by_stream);
    assert_eq!((probes, streams), (0, 1), "{:?}", lab.connects());
}
