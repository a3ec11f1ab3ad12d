//! Direct and indirect probes.

use std::collections::BTreeSet;
use std::time::Duration;

use swim_codec::{Ack, Coordinate, Message, Nonce, Ping, PingReq};
use swim_core::{Addr, DropReason, Fact, Machine as _, State};

use crate::lab::{Lab, MS, Puppet, SECOND, ack, addr, count, nack, name, ping, ping_req, the_node};

/// Returns the targets of the pings so far, and the most frequent one, which is the successor.
fn order_of_probes(lab: &Lab) -> (Vec<Addr>, Addr) {
    let pings = lab.datagrams().filter(|(.., messages)| matches!(messages.first(), Some(Message::Ping(_))));
    let order: Vec<_> = pings.map(|(to, ..)| to.clone()).collect();
    let successor = order.iter().max_by_key(|&addr| order.iter().filter(|&it| it == addr).count());
    let successor = successor.expect("there are pings").clone();
    (order, successor)
}

/// SWIM §3.1.
#[test]
fn one_member_is_probed_per_interval_and_the_successor_in_every_other_one() {
    for members in 2..10 {
        let (mut lab, all) = Lab::settled(members);
        lab.pass_with(SECOND * 100, &all);
        let (order, successor) = order_of_probes(&lab);
        assert_eq!((order.len(), lab.node.stats().probes_failed), (100, 0));
        assert!(order.windows(2).all(|pair| pair.contains(&successor)), "{order:?}");
    }
}

/// SWIM §4.3.
#[test]
fn the_other_members_are_probed_once_per_round_and_each_round_has_a_new_order() {
    let (mut lab, all) = Lab::settled(8);
    lab.pass_with(SECOND * 160, &all);
    let (mut order, successor) = order_of_probes(&lab);
    order.retain(|addr| *addr != successor);
    // A round may be in progress at first.
    let is_round = |round: &[Addr; 7]| round.iter().collect::<BTreeSet<_>>().len() == 7;
    let start = (0..7).find(|&start| order[start..].as_chunks::<7>().0.iter().all(is_round)).expect("rounds");
    let rounds: BTreeSet<_> = order[start..].as_chunks::<7>().0.iter().collect();
    assert!(rounds.len() > 7, "{} different orders", rounds.len());
}

/// SWIM §4.3.
#[test]
fn a_new_member_is_inserted_at_a_random_position_of_the_probe_order() {
    let mut waits = BTreeSet::new();
    for seconds in 0..12 {
        let (mut lab, all) = Lab::settled(8);
        lab.pass_with(SECOND * seconds, &all);
        let new_member = Puppet::new("new_member", 50);
        let known = [&all[..], &[new_member]].concat();
        lab.receive(new_member, &[new_member.alive(0)]);
        let begun = lab.now;
        lab.until_pinged(new_member, &known);
        let wait = lab.now.since(begun).as_secs();
        // Two rounds, in which every other probe goes to the successor.
        assert!(wait < 2 * 2 * 9, "{wait} periods");
        waits.insert(wait);
    }
    assert!(waits.len() > 3, "{waits:?}");
}

#[test]
fn a_member_that_responds_is_never_suspected() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.receive(bob, &[ping(1)]);
    lab.clear();
    lab.pass_with(SECOND * 1_000, &[bob]);
    assert_eq!(lab.facts, []);
    assert_eq!(lab.state(bob), Some(State::Alive));
}

#[test]
fn a_silent_member_is_suspected_at_the_end_of_the_interval_and_not_before() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.until_pinged(bob, &[]);
    let begun = lab.datagrams().last().expect("the ping").1;
    lab.pass((begun + SECOND - MS).since(lab.now));
    assert_eq!(lab.state(bob), Some(State::Alive));
    lab.pass(MS * 2);
    assert_eq!(lab.state(bob), Some(State::Suspect));
    assert_eq!(count!(lab, Fact::Suspected { by: Some(by), .. } if *by == name("node")), 1);
}

#[test]
fn an_ack_with_another_nonce_changes_nothing() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    let nonce = lab.until_pinged(bob, &[]);
    lab.receive(bob, &[ack(Nonce::from_u64(nonce.get() ^ 1))]);
    assert_eq!(lab.dropped(DropReason::UnexpectedAnswer), 1);
    lab.pass(SECOND);
    assert_eq!(lab.state(bob), Some(State::Suspect));
}

#[test]
fn an_ack_from_another_member_changes_nothing() {
    let (mut lab, [bob, eve]) = Lab::among(["bob", "eve"]);
    let nonce = lab.until_pinged(bob, &[eve]);
    lab.receive(eve, &[ack(nonce)]);
    assert_eq!(lab.dropped(DropReason::UnexpectedAnswer), 1);
}

#[test]
fn an_ack_counts_once() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    let nonce = lab.until_pinged(bob, &[]);
    lab.receive(bob, &[ack(nonce)]);
    lab.receive(bob, &[ack(nonce)]);
    assert_eq!(lab.dropped(DropReason::UnexpectedAnswer), 1);
}

/// SWIM §3.1.
#[test]
fn different_helpers_are_asked_once_the_direct_ping_has_timed_out() {
    for k in [1, 3, 8] {
        let (mut lab, all) = Lab::settled_with(|config| config.indirect_probes = k, 12);
        let (bob, others) = (all[0], &all[1..]);
        let nonce = lab.until_pinged(bob, others);
        lab.clear();
        // All have responded at once so far, so an ack is late after a quarter of the timeout.
        lab.pass_with(MS * 115, others);
        assert!(all.iter().all(|helper| lab.ping_reqs(*helper).is_empty()));
        lab.pass_with(MS * 20, others);
        let asked: Vec<_> = others.iter().flat_map(|helper| lab.ping_reqs(*helper)).collect();
        assert_eq!(asked, vec![PingReq { nonce, target: bob.id() }; k.into()]);
        assert!(lab.ping_reqs(bob).is_empty());
    }
}

#[test]
fn a_member_that_only_helpers_reach_is_marked_until_it_responds_directly() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    let is_apart = |lab: &Lab| lab.known(bob).is_reached_by_others_only();
    for detours in 0..3 {
        assert!(!is_apart(&lab), "{detours}");
        lab.clear();
        let nonce = lab.until_pinged(bob, &[carol]);
        lab.pass_with(MS * 510, &[carol]);
        lab.receive(carol, &[ack(nonce)]);
    }
    assert!(is_apart(&lab));
    lab.clear();
    let nonce = lab.until_pinged(bob, &[carol]);
    lab.receive(bob, &[ack(nonce)]);
    assert!(!is_apart(&lab));
}

#[test]
fn a_member_whose_ack_arrives_after_that_of_a_helper_is_not_marked() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    for _ in 0..5 {
        lab.clear();
        let nonce = lab.until_pinged(bob, &[carol]);
        lab.pass_with(MS * 510, &[carol]);
        lab.receive(carol, &[ack(nonce)]);
        lab.receive(bob, &[ack(nonce)]);
        assert!(!lab.known(bob).is_reached_by_others_only());
    }
}

/// Lets bob respond to `times` probes, each after `rtt`.
fn answered(lab: &mut Lab, bob: Puppet, rtt: Duration, times: u32, others: &[Puppet]) {
    for _ in 0..times {
        lab.clear();
        let nonce = lab.until_pinged(bob, others);
        lab.pass_with(rtt, others);
        lab.receive(bob, &[ack(nonce), Message::Coordinate(Coordinate::from_bits([0; 11]))]);
    }
}

/// Time from the next ping to bob until helpers receive a request.
fn wait(lab: &mut Lab, bob: Puppet, others: &[Puppet]) -> Duration {
    lab.clear();
    lab.until_pinged(bob, others);
    let begun = lab.now;
    let asked = |lab: &Lab| others.iter().any(|helper| !lab.ping_reqs(*helper).is_empty());
    while !asked(lab) {
        lab.pass_with(MS, others);
        assert!(lab.now.since(begun) < SECOND * 20, "no member is asked");
    }
    lab.now.since(begun)
}

#[test]
fn the_wait_for_an_ack_follows_the_round_trip_but_is_at_least_a_quarter_of_the_timeout() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    assert_eq!(wait(&mut lab, bob, &[carol]), MS * 500, "nothing is known of it");
    let mut lab = Lab::knowing(&[bob, carol]);
    answered(&mut lab, bob, MS * 2, 20, &[carol]);
    assert_eq!(wait(&mut lab, bob, &[carol]), MS * 125);
    let mut lab = Lab::knowing(&[bob, carol]);
    answered(&mut lab, bob, MS * 200, 40, &[carol]);
    let usual = wait(&mut lab, bob, &[carol]);
    assert!((MS * 200..MS * 220).contains(&usual), "{usual:?}");
}

#[test]
fn the_wait_for_the_first_ack_of_a_member_follows_the_first_acks_of_others() {
    let (bob, carol) = (Puppet::new("bob", 2), Puppet::new("carol", 3));
    for (first, usual) in [(MS, 125), (MS * 80, 200), (MS * 100, 250), (MS * 300, 500)] {
        let mut lab = Lab::knowing(&[bob, carol]);
        // Only the successor is certain to be probed first.
        lab.pass(SECOND);
        let (early, late) = if lab.pings(carol).is_empty() { (bob, carol) } else { (carol, bob) };
        let mut lab = Lab::knowing(&[bob, carol]);
        answered(&mut lab, early, first, 1, &[]);
        let waited = wait(&mut lab, late, &[early]);
        assert!((MS * usual..MS * (usual + 5)).contains(&waited), "{waited:?} after {first:?}");
    }
}

#[test]
fn the_wait_for_an_ack_never_exceeds_the_timeout() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    for rtt in [10, 480, 10, 900, 700] {
        answered(&mut lab, bob, MS * rtt, 1, &[carol]);
    }
    assert_eq!(wait(&mut lab, bob, &[carol]), MS * 500);
}

#[test]
fn a_relayed_ack_does_not_change_the_wait() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    answered(&mut lab, bob, MS * 2, 5, &[carol]);
    for _ in 0..10 {
        lab.clear();
        let nonce = lab.until_pinged(bob, &[carol]);
        lab.pass_with(MS * 510, &[carol]);
        lab.receive(carol, &[ack(nonce), Message::Coordinate(Coordinate::from_bits([0; 11]))]);
    }
    assert_eq!(wait(&mut lab, bob, &[carol]), MS * 125);
}

#[test]
fn a_silent_member_is_pinged_again_with_the_helpers_and_with_the_stream() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    answered(&mut lab, bob, MS * 10, 10, &[carol]);
    lab.clear();
    let first = lab.until_pinged(bob, &[carol]);
    lab.pass_with(MS * 400, &[carol]);
    assert_eq!((lab.pings(bob).len(), lab.ping_reqs(carol).len()), (2, 1));
    lab.pass_with(MS * 200, &[carol]);
    assert_eq!(lab.ping_reqs(carol).len(), 2);
    let pings = lab.pings(bob);
    assert!(pings.len() == 3 && pings[1].nonce == pings[2].nonce && pings[1].nonce != first);
    lab.receive(bob, &[ack(pings[2].nonce)]);
    lab.pass_with(MS * 500, &[carol]);
    assert_eq!(lab.state(bob), Some(State::Alive));
}

/// SWIM §3.1.
#[test]
fn a_direct_or_relayed_ack_counts_until_the_end_of_the_interval() {
    for way in ["direct", "helper", "none"] {
        let (mut lab, all) = Lab::settled(4);
        let nonce = lab.until_pinged(all[0], &all[1..]);
        lab.pass_with(MS * 990, &all[1..]);
        assert_eq!(lab.state(all[0]), Some(State::Alive));
        let helper = all[1..].iter().find(|helper| !lab.ping_reqs(**helper).is_empty()).expect("a helper");
        match way {
            "direct" => lab.receive(all[0], &[ack(nonce)]),
            "helper" => lab.receive(*helper, &[ack(nonce)]),
            _ => {}
        }
        lab.pass_with(MS * 20, &all[1..]);
        assert_eq!(lab.state(all[0]) == Some(State::Suspect), way == "none", "{way}");
    }
}

#[test]
fn a_nack_alone_does_not_prevent_a_suspicion() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    let nonce = lab.until_pinged(bob, &[carol]);
    lab.pass(MS * 550);
    lab.receive(carol, &[nack(nonce)]);
    assert_eq!(lab.dropped(DropReason::UnexpectedAnswer), 0);
    lab.pass_with(MS * 500, &[carol]);
    assert_eq!(lab.state(bob), Some(State::Suspect));
}

fn nonces<T>(of: &[T], nonce: fn(&T) -> Nonce) -> Vec<u64> {
    of.iter().map(|it| nonce(it).get()).collect()
}

/// SWIM §3.1.
#[test]
fn a_helper_pings_with_its_own_nonce_and_relays_the_ack() {
    let (mut lab, [asker, target]) = Lab::among(["asker", "target"]);
    lab.receive(asker, &[ping_req(77, target)]);
    let [Ping { nonce, .. }] = lab.pings(target)[..] else { panic!("one ping") };
    assert_ne!(nonce.get(), 77);
    assert_eq!(lab.acks(asker), []);
    lab.receive(asker, &[ack(nonce)]);
    assert_eq!(lab.acks(asker), [], "the asker cannot answer for the target");
    lab.receive(target, &[ack(nonce)]);
    assert_eq!(nonces(&lab.acks(asker), |ack| ack.nonce), [77]);
}

/// Lifeguard §IV-A: after 80 % of the timeout.
#[test]
fn a_helper_without_an_ack_sends_a_nack_and_still_relays_a_late_ack() {
    let (mut lab, [asker, target]) = Lab::among(["asker", "target"]);
    lab.receive(asker, &[ping_req(77, target)]);
    let nonce = lab.last_ping(target).nonce;
    lab.pass(MS * 399);
    assert_eq!(lab.nacks(asker), []);
    lab.pass(MS);
    assert_eq!(nonces(&lab.nacks(asker), |nack| nack.nonce), [77]);
    lab.receive(target, &[ack(nonce)]);
    assert_eq!(nonces(&lab.acks(asker), |ack| ack.nonce), [77]);
}

#[test]
fn a_helper_whose_ping_was_not_sent_sends_no_nack() {
    for waiting in [0, 2_000] {
        let (mut lab, [asker, target]) = Lab::among(["asker", "target"]);
        lab.pass_unpolled(waiting, SECOND);
        lab.receive_unpolled(asker, &[ping_req(77, target)]);
        lab.pass_unpolled(10, MS * 100);
        lab.drain();
        assert_eq!(lab.nacks(asker), [], "behind {waiting} s");
    }
}

#[test]
fn a_helper_forgets_a_ping_without_an_ack() {
    let (mut lab, [asker, target]) = Lab::among(["asker", "target"]);
    lab.receive(asker, &[ping_req(77, target)]);
    let nonce = lab.last_ping(target).nonce;
    lab.pass(MS * 1_401);
    lab.receive(target, &[ack(nonce)]);
    assert_eq!(lab.acks(asker), []);
    assert_eq!(lab.dropped(DropReason::UnexpectedAnswer), 1);
}

#[test]
fn a_helper_pings_only_live_members() {
    let (mut lab, [asker, left]) = Lab::among(["asker", "left"]);
    lab.receive_leave(left, 0);
    for target in [Puppet::new("unknown", 4), left, the_node()] {
        lab.clear();
        lab.receive(asker, &[ping_req(1, target)]);
        assert_eq!(lab.sent.len(), 0, "{:?}", lab.sent);
    }
    assert_eq!(lab.dropped(DropReason::UnknownTarget), 3);
}

#[test]
fn a_helper_serves_64_pings_at_a_time() {
    let (mut lab, [asker, target]) = Lab::among(["asker", "target"]);
    (0..70).for_each(|nonce| lab.receive(asker, &[ping_req(nonce, target)]));
    assert_eq!(lab.dropped(DropReason::TooManyRelays), 6);
    lab.pass(SECOND * 2);
    lab.receive(asker, &[ping_req(99, target)]);
    assert_eq!(lab.dropped(DropReason::TooManyRelays), 6);
}

#[test]
fn a_helper_sends_the_target_no_more_bytes_than_it_was_sent() {
    let (mut lab, [asker, target]) = Lab::among(["asker", "target"]);
    let request = ping_req(1, target);
    lab.receive(asker, &[request]);
    let (to, _, len, _) = lab.datagrams().next().expect("the ping");
    assert_eq!(*to, target.addr);
    assert!(len <= asker.datagram(lab.id().destination(), &[request]).len());
}

#[test]
fn an_ack_goes_to_the_source_of_the_ping_and_has_its_nonce() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.receive_at(&addr(999), bob, &[ping(5)]);
    let (to, _, _, messages) = lab.datagrams().next().expect("an ack");
    assert_eq!(*to, addr(999));
    assert!(matches!(messages[..], [Message::Ack(Ack { nonce, .. })] if nonce.get() == 5));
}

#[test]
fn an_unknown_address_gets_no_more_bytes_than_it_sent() {
    let (mut lab, all) = Lab::in_group(38);
    for from in [Puppet::new("unknown", 99), all[2].at(99)] {
        let mut datagram = from.datagram(lab.id().destination(), &[ping(5)]);
        let len = datagram.len();
        lab.receive_bytes(&from.addr, &mut datagram);
        let answered: usize = lab.datagrams().map(|(_, _, len, _)| len).sum();
        assert!(answered <= len, "{answered} bytes for {len}");
        lab.clear();
    }
}

#[test]
fn a_dead_member_that_pings_receives_the_claim_of_its_death() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.declare_dead(&[bob], &[carol]);
    lab.clear();
    lab.receive(bob, &[ping(1)]);
    assert!(lab.messages_to(bob).contains(&bob.dead(0, carol)));
}

#[test]
fn a_node_without_members_sends_nothing_but_has_a_deadline() {
    let mut lab = Lab::new();
    lab.pass(SECOND * 100);
    assert_eq!(lab.sent.len(), 0);
    assert!(lab.node.poll_timeout().is_some());
}
