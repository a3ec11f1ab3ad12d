//! Leaving the cluster.

use std::slice::from_ref;
use std::time::Duration;

use swim_codec::{Message, Status};
use swim_core::{Config, DropReason, Fact, Machine as _, Membership as _, Node, RegisterError, State};

use crate::lab::{Lab, MS, Puppet, SECOND, Sent, ack, addr, claims, count, group, ping, the_node, to_epoch};
use crate::world::World;

fn leaving(puppets: &[Puppet]) -> Lab {
    let mut lab = Lab::knowing(puppets);
    lab.pass_with(SECOND * 30, puppets);
    lab.clear();
    lab.leave();
    lab
}

#[test]
fn a_leaving_node_announces_its_leave_to_most_members_and_ends_in_time() {
    let all = group(7);
    let mut lab = leaving(&all);
    lab.pass_with(SECOND * 3, &all);
    // One gossip round, and one for each binary digit of the cluster size, each to three members.
    assert!(all.iter().map(|puppet| leave_claims(&lab, *puppet)).sum::<usize>() >= (1 + 3) * 3);
    assert!(all.iter().filter(|puppet| leave_claims(&lab, **puppet) > 0).count() > all.len() / 2);
    assert_eq!(lab.facts.last(), Some(&Fact::HasLeft));
    assert!(lab.node.has_left());
    assert_eq!(lab.node.poll_timeout(), None);
}

fn leave_claims(lab: &Lab, to: Puppet) -> usize {
    lab.claims(to, "node").iter().filter(|claim| claim.status == Status::Left).count()
}

#[test]
fn a_leave_is_announced_however_late_the_node_is_called() {
    for late in [MS * 400, SECOND * 5, SECOND * 3_600] {
        let all = group(5);
        let config = Config::lan().with(|config| config.leave_timeout = MS * 300);
        let mut lab = Lab::with_members(config, &all);
        lab.pass_with(SECOND * 10, &all);
        lab.clear();
        lab.node.leave(lab.now);
        lab.pass_late(late * 4, late, false, &[]);
        assert!(matches!(lab.facts[..], [Fact::Left { .. }, Fact::HasLeft]), "{:?}", lab.facts);
        assert!(all.iter().any(|puppet| leave_claims(&lab, *puppet) > 0), "{late:?} late");
    }
}

#[test]
fn a_leave_waits_for_a_driver_that_polls_no_output_but_not_indefinitely() {
    let bob = Puppet::new("bob", 2);
    for (unpolled, is_sent) in [(MS * 2_900, true), (MS * 5_900, true), (MS * 7_000, false)] {
        let mut lab = Lab::knowing(&[bob]);
        lab.pass_with(SECOND * 10, &[bob]);
        lab.clear();
        lab.node.leave(lab.now);
        lab.pass_unpolled(59, unpolled / 59);
        lab.drain();
        lab.pass_with(SECOND * 3, &[bob]);
        assert_eq!(lab.facts.last(), Some(&Fact::HasLeft));
        assert_eq!(leave_claims(&lab, bob) > 0, is_sent, "{unpolled:?}");
    }
}

#[test]
fn a_node_that_is_alone_leaves_at_once() {
    let mut lab = Lab::new();
    lab.leave();
    assert!(matches!(lab.facts[..], [.., Fact::Left { .. }, Fact::HasLeft]));
    assert_eq!(lab.node.poll_timeout(), None);
}

#[test]
fn a_node_that_leaves_before_its_seed_has_responded_notifies_the_seed() {
    for answers in [true, false] {
        let seed = Puppet::new("seed", 2);
        let mut lab = Lab::new();
        let join = lab.dial(seed);
        lab.finish(join);
        lab.clear();
        lab.leave();
        assert!(!lab.node.has_left(), "the seed knows it by now");
        let stream = lab.last_dialed(&seed.addr);
        lab.connected(stream, seed);
        let sent = lab.finish(stream);
        assert_eq!(claims(&sent, "node").map(|claim| claim.status).collect::<Vec<_>>(), [Status::Left]);
        if answers {
            lab.answer(stream, seed, &[]);
        } else {
            lab.pass(SECOND * 10);
        }
        assert_eq!((lab.node.has_left(), lab.facts.last()), (true, Some(&Fact::HasLeft)));
        assert_eq!(lab.node.leave_confirmations(), usize::from(answers));
    }
}

#[test]
fn a_node_with_queued_updates_can_leave() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.node.leave(lab.now);
    while !lab.node.has_left() {
        lab.pass_with(MS, &[bob]);
    }
    assert_eq!(lab.node.poll_timeout(), None);
}

#[test]
fn a_leaving_node_sends_acks_but_probes_no_member() {
    let bob = Puppet::new("bob", 2);
    let mut lab = leaving(&[bob]);
    lab.pass(MS);
    lab.receive(bob, &[ping(9)]);
    assert!(!lab.acks(bob).is_empty());
    lab.pass(SECOND * 5);
    assert!(lab.pings(bob).is_empty());
}

#[test]
fn a_node_that_has_left_sends_and_reports_nothing() {
    let bob = Puppet::new("bob", 2);
    let mut lab = leaving(&[bob]);
    lab.pass(SECOND * 5);
    lab.clear();
    lab.receive(bob, &[ping(9)]);
    lab.node.join(lab.now, from_ref(&bob.addr));
    lab.node.leave(lab.now);
    lab.node.handle_timeout(lab.now + SECOND * 1_000);
    lab.drain();
    assert_eq!((lab.sent.len(), lab.facts.len()), (0, 0));
}

#[test]
fn a_leaving_node_overrides_claims_about_itself_without_an_event_and_stays_left() {
    let bob = Puppet::new("bob", 2);
    let mut lab = leaving(&[bob]);
    lab.facts.clear();
    lab.receive(bob, &[the_node().dead(7, bob)]);
    lab.pass(SECOND);
    assert_eq!(lab.node.local().incarnation().get(), 8);
    assert_eq!(leave_claims(&lab, bob), lab.claims(bob, "node").len());
    assert!(count!(lab, Fact::SelfRefuted { .. }) == 0, "{:?}", lab.facts);
}

#[test]
fn a_leaving_node_accepts_no_registers_and_does_not_list_itself() {
    let bob = Puppet::new("bob", 2);
    let mut lab = leaving(&[bob]);
    assert_eq!(lab.node.set(lab.now, "key", b"value"), Err(RegisterError::Leaving));
    assert!(lab.node.members().map(|member| member.name().as_str()).eq(["bob"]));
    assert_eq!(lab.node.local().state(), State::Left);
}

#[test]
fn a_member_that_leaves_is_reported_as_left_and_not_as_failed() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.receive(carol, &[ping(1)]);
    lab.clear();
    lab.receive_leave(bob, 0);
    assert!(matches!(&lab.facts[..], [Fact::Left { member }] if member.name == bob.name));
    lab.receive(carol, &[bob.dead(0, carol)]);
    lab.pass_with(SECOND * 60, &[carol]);
    assert_eq!(lab.state(bob), Some(State::Left));
    assert_eq!(lab.facts.len(), 1);
}

/// Time until a node has left, and the number of members that confirmed it.
fn leave(world: &mut World, port: u16) -> (Duration, usize) {
    let begun = world.now;
    world.leave(port);
    while !world.nodes[&port].has_left() {
        world.pass(MS);
    }
    (world.now.since(begun), world.nodes[&port].leave_confirmations())
}

#[test]
fn a_few_members_confirm_a_leave_while_it_is_gossiped() {
    for (count, wanted, rounds) in [(2, 1, 2), (3, 2, 3), (5, 3, 4), (20, 3, 6)] {
        let mut world = World::joined(count);
        let (took, confirmations) = leave(&mut world, 1);
        assert!(confirmations >= wanted, "{confirmations} of {count}");
        assert!(took <= MS * 200 * rounds + MS, "{took:?} in a cluster of {count}");
    }
}

#[test]
fn members_that_all_leave_at_once_wait_for_no_confirmation() {
    let mut world = World::joined(5);
    let now = world.now;
    world.nodes.values_mut().for_each(|node| node.leave(now));
    world.pass(SECOND);
    assert!(world.nodes.values().all(Node::has_left));
}

#[test]
fn a_node_that_reaches_no_member_leaves_after_its_timeout_without_confirmations() {
    let bob = Puppet::new("bob", 2);
    let mut lab = leaving(&[bob]);
    lab.pass(SECOND * 3 - MS);
    assert!(!lab.node.has_left());
    lab.pass(MS);
    assert_eq!((lab.node.has_left(), lab.node.leave_confirmations()), (true, 0));
    assert!(lab.connects().contains(&bob.addr), "it tries a stream, too");
}

#[test]
fn a_member_confirms_a_leave_again_if_it_is_announced_again() {
    let (mut lab, [bob, _]) = Lab::among(["bob", "carol"]);
    lab.receive_leave(bob, 0);
    lab.clear();
    lab.receive(bob, &[bob.left(0)]);
    assert!(lab.claims(bob, "bob").iter().any(|claim| claim.status == Status::Left), "{:?}", lab.sent);
}

#[test]
fn a_node_that_leaves_and_returns_at_once_is_alive_everywhere() {
    // A later epoch, and the same epoch from a clock that has not advanced.
    for epoch in [11, 10] {
        let mut world = World::joined(5);
        leave(&mut world, 3);
        world.enter(3, 3, epoch, 1);
        world.pass(SECOND * 5);
        for (port, view) in world.views() {
            assert_eq!(view.len(), 5, "at {port}, epoch {epoch}");
            assert!(view.values().all(|(_, state)| *state == State::Alive), "at {port}, epoch {epoch}");
        }
    }
}

#[test]
fn two_restarted_nodes_that_do_not_know_each_other_meet_after_all_others_stopped() {
    let mut world = World::joined(5);
    for port in [4, 5] {
        world.enter(port, port, 20, 1);
    }
    world.pass(MS);
    for port in [1, 2, 3] {
        world.stop(port);
    }
    world.pass(SECOND * 120);
    for view in world.views().values() {
        assert_eq!(view.keys().collect::<Vec<_>>(), ["m4", "m5"]);
    }
}

fn all_left(some: &[Puppet]) -> Vec<Message<'static>> {
    some.iter().map(|it| it.left(0)).collect()
}

/// A node that knows bob and carol, and has received carol's claim that bob left.
fn leave_claim() -> (Lab, Puppet, Puppet) {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.receive(carol, &[bob.left(0)]);
    (lab, bob, carol)
}

#[test]
fn a_leave_is_accepted_when_the_leaver_confirms_it_in_its_ack() {
    let (mut lab, bob, carol) = leave_claim();
    assert_eq!(lab.state(bob), Some(State::Alive));
    let [asked] = lab.pings(bob)[..] else { panic!("{:?}", lab.sent) };
    lab.receive(carol, &[ack(asked.nonce), bob.left(0)]);
    lab.receive(bob, &[bob.left(0)]);
    assert_eq!(lab.state(bob), Some(State::Alive), "none of that answers");
    lab.receive(bob, &[ack(asked.nonce), bob.left(0)]);
    assert!(matches!(&lab.facts[..], [Fact::Left { member }] if member.name == bob.name));
    lab.clear();
    lab.pass_with(SECOND * 2, &[carol]);
    assert!(lab.claims(carol, "bob").iter().all(|claim| claim.status == Status::Left));
    assert!(lab.pings(bob).is_empty(), "there is nothing left to check");
}

#[test]
fn a_leave_is_accepted_when_the_leaver_does_not_answer_three_pings() {
    let (mut lab, bob, carol) = leave_claim();
    lab.pass_with(MS * 740, &[carol]);
    assert_eq!((lab.state(bob), lab.pings(bob).len()), (Some(State::Alive), 3));
    lab.pass_with(MS * 20, &[carol]);
    assert!(matches!(&lab.facts[..], [Fact::Left { member }] if member.name == bob.name));
    assert_eq!(lab.dropped(DropReason::FalseLeave), 0);
}

#[test]
fn a_member_that_responds_without_confirming_a_leave_claim_stays_alive_and_receives_the_claim() {
    let (mut lab, bob, carol) = leave_claim();
    let sent = lab.messages_to(bob);
    assert!(matches!(sent[..], [Message::Ping(_), Message::Claim(claim)] if claim.status == Status::Left));
    lab.receive(bob, &[ack(lab.pings(bob)[0].nonce)]);
    lab.clear();
    for _ in 0..90 {
        lab.pass_with(MS * 10, &[bob, carol]);
        lab.receive(carol, &[bob.left(0); 8]);
    }
    assert_eq!((lab.state(bob), lab.facts.len()), (Some(State::Alive), 0));
    assert!(lab.pings(bob).len() <= 1, "it is asked no more often than it is probed");
    lab.pass_with(MS * 110, &[bob, carol]);
    assert_eq!(lab.dropped(DropReason::FalseLeave), 1);
}

#[test]
fn a_member_that_leaves_after_a_false_leave_claim_has_left() {
    let (mut lab, bob, carol) = leave_claim();
    lab.receive(bob, &[ack(lab.pings(bob)[0].nonce)]);
    lab.pass_with(SECOND * 2, &[bob, carol]);
    lab.receive_leave(bob, 0);
    assert_eq!(lab.state(bob), Some(State::Left));
}

#[test]
fn a_leave_claim_about_a_suspect_is_checked_too() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.receive(carol, &[bob.suspected(0, carol)]);
    lab.clear();
    lab.receive(carol, &[bob.left(0)]);
    assert_eq!(lab.state(bob), Some(State::Suspect));
    lab.receive(bob, &[ack(lab.pings(bob)[0].nonce), bob.left(0)]);
    assert_eq!(lab.state(bob), Some(State::Left));
}

#[test]
fn a_leave_claim_about_a_dead_member_is_not_checked() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.declare_dead(&[bob], &[carol]);
    lab.clear();
    lab.receive(carol, &[bob.left(0)]);
    assert_eq!((lab.state(bob), lab.pings(bob).len()), (Some(State::Left), 0));
}

#[test]
fn a_refutation_wins_over_a_leave_claim_that_is_being_checked() {
    let (mut lab, bob, carol) = leave_claim();
    lab.receive(carol, &[bob.alive(1)]);
    lab.pass_with(MS * 800, &[carol]);
    assert_eq!(lab.state(bob), Some(State::Alive));
    assert_eq!(lab.dropped(DropReason::FalseLeave), 0);
}

#[test]
fn each_datagram_with_many_leave_claims_starts_two_checks_and_all_are_made_eventually() {
    let (mut lab, all) = Lab::in_group(200);
    let (witness, leavers) = (all[0], &all[1..]);
    for some in leavers.chunks(100) {
        let before = lab.sent.len();
        lab.receive(witness, &all_left(some));
        assert_eq!(lab.sent.len() - before, 2);
    }
    // Each ack triggers about two more checks.
    let mut answered = 0;
    while let Some(sent) = lab.sent.get(answered) {
        let Sent::Datagram { to, messages, .. } = sent else { panic!("{sent:?}") };
        let leaver = leavers.iter().find(|leaver| leaver.addr == *to).expect("only they are asked");
        let Some(&Message::Ping(ping)) = messages.first() else { panic!("{messages:?}") };
        answered += 1;
        lab.receive(*leaver, &[ack(ping.nonce), leaver.left(0)]);
    }
    assert_eq!(answered, leavers.len());
    assert_eq!(lab.node.departed().count(), leavers.len());
}

#[test]
fn a_call_that_is_not_due_does_nothing() {
    let (mut lab, puppets) = Lab::settled(8);
    lab.receive(puppets[0], &all_left(&puppets[1..7]));
    lab.clear();
    assert!(lab.node.poll_timeout().expect("it runs") > lab.now);
    lab.node.handle_timeout(lab.now);
    assert_eq!(lab.node.poll_transmit(&mut vec![]), None, "further checks have to wait");
}

#[test]
fn many_leave_claims_are_all_checked_without_further_datagrams() {
    let (mut lab, puppets) = Lab::in_group(9);
    let (witness, leavers) = (puppets[0], &puppets[1..]);
    lab.receive(witness, &all_left(leavers));
    lab.pass(SECOND * 3);
    assert_eq!(lab.node.departed().count(), leavers.len(), "{:?}", lab.facts);
    assert_eq!(count!(lab, Fact::Failed { .. }), 0);
}

#[test]
fn more_leave_claims_than_are_checked_at_a_time_are_all_accepted_eventually() {
    let (mut lab, puppets) = Lab::in_group(200);
    let (witness, leavers) = (puppets[0], &puppets[1..]);
    lab.receive(witness, &all_left(leavers));
    let mut most = 0;
    let end = lab.now + SECOND * 60;
    while lab.now < end {
        lab.sent.clear();
        lab.pass_with(MS * 250, &[witness]);
        let pinged = leavers.iter().filter(|leaver| !lab.pings(**leaver).is_empty()).count();
        most = most.max(pinged);
    }
    assert!((32..=64 + 8).contains(&most), "{most} were asked in the time of one question");
    assert_eq!(lab.node.departed().count(), leavers.len());
    assert_eq!(count!(lab, Fact::Failed { .. }), 0);
}

#[test]
fn a_leaving_node_announces_its_leave_with_each_ack() {
    let all = group(30);
    let mut lab = leaving(&all);
    lab.pass(MS);
    for _ in 0..20 {
        for &puppet in &all {
            lab.sent.clear();
            lab.receive(puppet, &[ping(9)]);
            assert!(matches!(lab.messages_to(puppet)[0], Message::Ack(_)));
            assert!(leave_claims(&lab, puppet) > 0, "{:?}", lab.sent);
        }
    }
}

#[test]
fn of_two_leave_claims_the_later_one_is_accepted() {
    let (mut lab, bob, carol) = leave_claim();
    lab.receive(carol, &[bob.in_epoch(20).left(0)]);
    lab.pass_with(SECOND, &[carol]);
    assert_eq!((lab.known(bob).state(), lab.known(bob).epoch()), (State::Left, to_epoch(20)));
}

#[test]
fn a_leaving_node_does_not_check_whether_others_left() {
    let (bob, carol) = (Puppet::new("bob", 2), Puppet::new("carol", 3));
    let mut lab = leaving(&[bob, carol]);
    lab.receive(carol, &[bob.left(0)]);
    assert_eq!((lab.state(bob), lab.pings(bob).len()), (Some(State::Left), 0));
}

#[test]
fn a_leaving_node_with_members_tries_no_more_seeds_either() {
    let bob = Puppet::new("bob", 90);
    let seeds: Vec<_> = (2..9).map(addr).collect();
    let mut lab = Lab::knowing(&[bob]);
    lab.join(&seeds);
    assert_eq!(lab.connects(), seeds[..3]);
    lab.node.leave(lab.now);
    lab.fail(0..=1);
    assert!(!lab.node.has_left());
    assert_eq!(lab.connects(), seeds[..3], "it leaves");
}

#[test]
fn a_node_can_leave_while_a_duplicate_of_its_name_responds() {
    let (carol, twin) = (Puppet::new("carol", 3), Puppet::new("node", 66).in_epoch(3));
    let mut lab = Lab::knowing(&[carol]);
    lab.pass_with(SECOND * 5, &[carol]);
    lab.clear();
    lab.receive(carol, &[twin.alive(0)]);
    lab.node.leave(lab.now);
    lab.reply(twin);
    lab.pass_with(SECOND * 5, &[carol]);
    assert!(leave_claims(&lab, carol) > 0, "{:?}", lab.sent);
    assert_eq!(lab.facts.last(), Some(&Fact::HasLeft));
}

#[test]
fn a_leaving_node_does_not_join() {
    let (bob, seed) = (Puppet::new("bob", 90), Puppet::new("seed", 2));
    let mut lab = Lab::knowing(&[bob]);
    let stream = lab.dial(seed);
    lab.finish(stream);
    lab.leave();
    lab.answer(stream, seed, &[seed.alive(0)]);
    assert_eq!(count!(lab, Fact::HasJoined { .. }), 0);
}

#[test]
fn a_leave_reports_a_recent_write_of_another_member_that_it_could_not_hand_on() {
    for (is_cut_off, warns) in [(Some(0), true), (Some(4), true), (Some(60), true), (None, false)] {
        let mut world = World::joined(3);
        let now = world.now;
        world.node(1).set_state(now, "flag", b"on").unwrap();
        world.pass(SECOND);
        if let Some(time) = is_cut_off {
            world.silent.extend([1, 3]);
            drop([world.stop(1), world.stop(3)]);
            world.pass(SECOND * time);
        }
        world.leave(2);
        world.pass(10 * SECOND);
        let warning = world.node(2).leave_warning();
        assert_eq!(warning.is_some_and(|text| text.contains("recent state channel writes")), warns);
    }
}

#[test]
fn a_short_run_at_another_address_is_reported_with_its_tags() {
    for has_left in [true, false] {
        let mut world = World::joined(5);
        if has_left {
            world.leave(5);
            world.pass(5 * SECOND);
        }
        world.stop(5);
        world.pass(30 * SECOND);
        world.facts.clear();
        world.enter(5, 6, 11, 1);
        world.pass(10 * MS);
        world.set(6, "result", b"done");
        world.leave(6);
        world.pass(30 * SECOND);
        for port in 1..=4 {
            let kinds =
                world.facts.iter().filter(|(at, ..)| *at == port).filter_map(|(.., fact)| match fact {
                    Fact::Joined { .. } => Some("joined"),
                    Fact::Updated { key, .. } if &**key == "result" => Some("result"),
                    Fact::Left { .. } => Some("left"),
                    Fact::Failed { .. } => Some("failed"),
                    _ => None,
                });
            assert_eq!(kinds.collect::<Vec<_>>(), ["joined", "result", "left"], "at {port}");
        }
    }
}
