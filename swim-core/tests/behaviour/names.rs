//! Name conflicts: a node that responds at the known address keeps its name.

use std::time::Duration;

use swim_codec::{Challenge, Cookie, Message, Nonce, Status};
use swim_core::{Config, DropReason, Fact, Machine as _, Node, State, StreamId, Transmit};

use crate::lab::{
    Lab, MS, Puppet, SECOND, ack, addr, agreeing, claims, count, keyring, local, ping, the_node, to_epoch,
};
use crate::world::World;

/// A node that knows Bob, and a second member with his name, a later epoch and another address.
fn twins() -> (Lab, Puppet, Puppet) {
    let (lab, [bob]) = Lab::among(["bob"]);
    (lab, bob, bob.at(66).in_epoch(500))
}

/// A node that knows Carol, and a second member with the node's name.
fn duplicate(epoch: u64) -> (Lab, Puppet, Puppet) {
    let (lab, [carol]) = Lab::among(["carol"]);
    (lab, carol, the_node().at(66).in_epoch(epoch))
}

fn is_at(lab: &Lab, bob: Puppet, port: u16) -> bool {
    lab.known(bob).addr() == addr(port)
}

/// Time for three unanswered pings, half a probe timeout apart.
fn timeout() -> Duration {
    Config::lan().probe_timeout * 3 / 2 + 3 * MS
}

#[test]
fn a_member_that_returns_at_another_address_and_leaves_before_that_is_accepted_has_left() {
    for left_before in [true, false] {
        let (mut lab, bob, later) = twins();
        if left_before {
            lab.receive(bob, &[bob.left(0)]);
        }
        lab.receive(later, &[later.alive(0)]);
        lab.receive(later, &[later.left(0)]);
        lab.receive(later, &[later.alive(0)]);
        lab.pass(timeout());
        let known = (lab.known(bob).state(), lab.known(bob).epoch());
        assert_eq!(known, (State::Left, later.epoch), "left before: {left_before}");
        assert!(is_at(&lab, bob, 66));
    }
}

#[test]
fn a_member_that_responds_at_its_known_address_keeps_its_name() {
    for status in [Status::Alive, Status::Suspect { by: Puppet::new("carol", 3).id() }, Status::Left] {
        let (mut lab, bob, twin) = twins();
        lab.receive(twin, &[twin.claim(0, status)]);
        lab.reply(bob);
        lab.pass_with(timeout(), &[bob]);
        assert!(is_at(&lab, bob, 2), "{status:?}");
        assert_eq!((lab.facts.len(), lab.dropped(DropReason::NameTaken)), (0, 1));
        lab.reply(twin); // it is corrected only once it has responded
        let sent: Vec<_> = lab.claims(twin, "bob").into_iter().map(Message::Claim).collect();
        assert_eq!(sent, [bob.alive(0)], "the new member receives the claim of the one that has the name");
    }
}

#[test]
fn a_member_keeps_its_name_although_two_pings_are_lost() {
    let (mut lab, bob, twin) = twins();
    lab.receive(twin, &[twin.alive(0)]);
    lab.clear();
    lab.pass(Config::lan().probe_timeout + 2 * MS);
    lab.reply(bob);
    lab.pass_with(timeout(), &[bob]);
    assert!(is_at(&lab, bob, 2));
    assert_eq!(lab.dropped(DropReason::NameTaken), 1);
}

/// Lets Bob challenge the pings of a check for some time, as if each echo were lost or outdated. Returns their nonce.
fn challenge_check(lab: &mut Lab, bob: Puppet, pings: u32) -> Nonce {
    let nonce = lab.last_ping(bob).nonce;
    for _ in 0..pings {
        lab.receive(bob, &[Message::Challenge(Challenge { nonce, cookie: Cookie::from_bytes([9; 8]) })]);
        lab.pass(Config::lan().probe_timeout / 2 + MS);
    }
    nonce
}

#[test]
fn a_member_that_challenges_the_pings_of_a_check_is_not_silent() {
    for pings in 1..=8 {
        let (mut lab, bob, twin) = twins();
        lab.receive(twin, &[twin.alive(0)]);
        let nonce = challenge_check(&mut lab, bob, pings);
        assert!(is_at(&lab, bob, 2), "{pings} pings");
        lab.receive(bob, &[ack(nonce)]);
        lab.pass_with(timeout(), &[bob]);
        assert!(is_at(&lab, bob, 2), "{pings} pings");
        assert_eq!(lab.dropped(DropReason::NameTaken), 1, "{pings} pings");
    }
}

#[test]
fn a_member_that_only_challenges_cannot_keep_a_check_open() {
    let (mut lab, bob, twin) = twins();
    lab.receive(twin, &[twin.alive(0)]);
    challenge_check(&mut lab, bob, 200);
    assert!(is_at(&lab, bob, 66));
}

#[test]
fn a_dead_or_departed_member_keeps_its_name_if_it_responds() {
    for status in [Status::Dead { by: Puppet::new("carol", 3).id() }, Status::Left] {
        let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
        let twin = bob.at(66).in_epoch(500);
        lab.receive(carol, &[bob.claim(0, status)]);
        lab.clear();
        lab.receive(twin, &[twin.alive(0)]);
        lab.reply(bob);
        lab.pass(timeout());
        assert_eq!(lab.dropped(DropReason::NameTaken), 1, "{status:?}");
        assert_ne!(lab.state(bob), Some(State::Alive), "its own claim is still missing");
    }
}

#[test]
fn the_new_address_of_a_member_that_no_longer_responds_is_accepted_within_two_probe_timeouts() {
    let (mut lab, bob, twin) = twins();
    lab.receive(twin, &[twin.alive(0)]);
    assert!(is_at(&lab, bob, 2));
    lab.pass(timeout());
    assert!(is_at(&lab, bob, 66));
    assert!(matches!(&lab.facts[..], [Fact::Restarted { member }] if member.epoch == twin.epoch));
}

#[test]
fn a_member_that_responds_at_its_old_address_can_announce_a_new_one() {
    for gone in [None, Some(Status::Left), Some(Status::Dead { by: the_node().id() })] {
        // It has restarted there, or the address of its host has changed.
        for (epoch, incarnation) in [(500, 0), (10, 1)] {
            let (mut lab, bob, _) = twins();
            lab.receive(bob, &gone.map(|status| bob.claim(0, status)).into_iter().collect::<Vec<_>>());
            let (now, moved) = (bob.in_epoch(epoch), bob.at(66).in_epoch(epoch));
            lab.receive(moved, &[moved.alive(incarnation)]);
            lab.receive(now, &[agreeing(lab.last_ping(bob)), moved.alive(incarnation)]);
            assert!(is_at(&lab, bob, 66), "{gone:?}, epoch {epoch}");
            assert_eq!(lab.dropped(DropReason::NameTaken), 0);
        }
    }
}

#[test]
fn a_claim_about_a_restarted_member_is_rejected_if_its_own_claim_differs() {
    let (mut lab, bob, liar) = twins();
    lab.receive(Puppet::new("carol", 3), &[liar.alive(0)]);
    let restarted = bob.in_epoch(500);
    lab.receive(restarted, &[agreeing(lab.last_ping(bob)), restarted.alive(0)]);
    assert!(is_at(&lab, bob, 2));
    assert_eq!(lab.known(bob).epoch(), to_epoch(500));
}

#[test]
fn a_member_receives_the_later_claim_of_others_that_it_has_moved() {
    let (mut lab, [bob, liar]) = Lab::among(["bob", "liar"]);
    let moved = bob.at(66).alive(5);
    lab.receive(liar, &[moved]);
    lab.pass(timeout());
    assert!(is_at(&lab, bob, 66), "it did not respond");
    lab.clear();
    lab.receive(bob, &[bob.alive(0)]);
    lab.pass(timeout());
    lab.reply(bob);
    let sent: Vec<_> = lab.claims(bob, "bob").into_iter().map(Message::Claim).collect();
    assert_eq!(sent, [moved]);
}

#[test]
fn a_node_sends_its_own_claim_when_one_about_it_is_checked() {
    let (mut lab, [carol]) = Lab::among(["carol"]);
    // The lowest bits of a nonce encode the purpose of a ping.
    let check = 3;
    lab.receive(carol, &[ping(check)]);
    let sent: Vec<_> = lab.claims(carol, "node").into_iter().map(Message::Claim).collect();
    assert_eq!(sent, [the_node().in_epoch(10).alive(0)]);
}

#[test]
fn a_new_address_that_arrives_over_a_stream_is_checked_too() {
    let (mut lab, bob, twin) = twins();
    let sent = lab.request(StreamId::Accepted(0), twin, &[twin.alive(0)]);
    assert!(claims(&sent, "bob").any(|claim| claim.addr == bob.addr.as_ref()));
    lab.reply(bob);
    lab.pass_with(timeout(), &[bob]);
    assert!(is_at(&lab, bob, 2));
}

#[test]
fn a_dead_member_that_does_not_respond_may_return_at_another_address() {
    for gone in [Status::Dead { by: the_node().id() }, Status::Left] {
        let (mut lab, bob, twin) = twins();
        lab.receive(bob, &[bob.claim(0, gone)]);
        lab.receive(twin, &[twin.alive(0)]);
        assert!(!is_at(&lab, bob, 66));
        lab.pass(timeout());
        assert!(is_at(&lab, bob, 66));
    }
}

#[test]
fn a_restart_at_the_known_address_is_accepted_without_a_check() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    let again = bob.in_epoch(500);
    lab.receive(again, &[again.alive(0)]);
    assert_eq!(lab.known(bob).epoch(), to_epoch(500));
}

#[test]
fn a_flood_of_claims_to_one_name_causes_one_check_and_one_response_per_heal_interval() {
    let (mut lab, bob, twin) = twins();
    for incarnation in 0..100 {
        lab.receive(twin, &[twin.alive(incarnation)]);
        if incarnation == 50 {
            lab.reply(bob);
        }
    }
    assert_eq!((lab.pings(bob).len(), lab.messages_to(twin).len()), (1, 1));
    lab.pass_with(Config::lan().heal_interval, &[bob]);
    lab.clear();
    lab.receive(twin, &[twin.alive(200)]);
    assert_eq!(lab.pings(bob).len(), 1, "asked again");
}

#[test]
fn at_most_64_names_are_checked_at_a_time() {
    let (mut lab, all) = Lab::in_group(200);
    for (puppet, port) in all.iter().zip(1_000..) {
        lab.receive(Puppet::new("liar", 2), &[puppet.at(port).in_epoch(500).alive(0)]);
    }
    assert_eq!(all.iter().filter(|puppet| !lab.pings(**puppet).is_empty()).count(), 64);
    assert_eq!(lab.dropped(DropReason::NameTaken), 200 - 64);
}

#[test]
fn a_new_node_gives_up_its_name_to_a_duplicate_that_responds() {
    for epoch in [3, 10, 500] {
        let (mut lab, carol, twin) = duplicate(epoch);
        lab.receive(carol, &[twin.alive(0)]);
        let asked = lab.last_ping(twin);
        lab.reply(twin);
        if epoch >= 10 {
            assert!(lab.facts.is_empty(), "the later one has an interval to give up");
            lab.pass_with(SECOND, &[carol]);
            let again = lab.last_ping(twin);
            lab.receive(twin, &[Message::Ping(again), Message::Ping(asked), agreeing(again)]);
            let answers = (lab.acks(twin).len(), lab.claims(twin, "node").len());
            assert_eq!(answers, (0, 0), "the duplicate would give up for the answer");
        }
        assert_eq!(lab.facts.last(), Some(&Fact::NameConflict { addr: addr(66) }), "epoch {epoch}");
        assert_eq!(lab.node.ended_by(), lab.facts.last());
        assert!(lab.node.has_left());
        assert_eq!(lab.node.poll_timeout(), None);
        lab.clear();
        lab.receive(carol, &[Message::Ping(asked)]);
        lab.pass(SECOND * 60);
        assert_eq!((lab.sent.len(), lab.facts.len()), (0, 0));
    }
}

/// The ack to the node's request that a member ping the node's own name.
fn found_by_name(lab: &Lab, member: Puppet) -> Message<'static> {
    let asked = lab.ping_reqs(member).into_iter().rfind(|request| request.target == lab.id());
    ack(asked.expect("members are asked to ping the name").nonce)
}

#[test]
fn a_node_keeps_its_name_unless_as_many_members_know_the_duplicate() {
    for (knowing_us, keeps) in [(2, true), (1, false), (0, false)] {
        let (mut lab, [carol, dave]) = Lab::among(["carol", "dave"]);
        let twin = the_node().at(66).in_epoch(3);
        lab.receive(carol, &[ping(1)]);
        lab.receive(carol, &[twin.alive(0)]);
        lab.reply(twin);
        lab.pass(MS);
        for (place, member) in [carol, dave].into_iter().enumerate() {
            let found = found_by_name(&lab, member);
            if place < knowing_us {
                lab.receive(member, &[ping(2)]);
            }
            lab.receive(member, &[found]);
        }
        lab.pass(timeout());
        assert_eq!(lab.node.has_left(), !keeps, "{knowing_us} of 2 know it");
    }
}

#[test]
fn a_helper_can_confirm_the_duplicate_only_for_itself() {
    let (mut lab, [carol, dave]) = Lab::among(["carol", "dave"]);
    let twin = the_node().at(66).in_epoch(3);
    lab.receive(carol, &[ping(1)]);
    lab.receive(carol, &[twin.alive(0)]);
    lab.reply(twin);
    lab.pass(MS);
    let found = found_by_name(&lab, dave);
    lab.receive(carol, &[found]);
    lab.receive(twin, &[found]);
    lab.pass(timeout());
    assert!(!lab.node.has_left());
}

#[test]
fn a_node_that_others_ping_by_its_name_keeps_it_and_reports_the_duplicate_once() {
    let (mut lab, carol, twin) = duplicate(3);
    lab.receive(carol, &[ping(1)]);
    for _ in 0..3 {
        lab.receive(carol, &[twin.alive(0)]);
        lab.reply(twin);
        lab.receive(twin, &[ping(1)]);
    }
    assert_eq!(lab.facts, [Fact::NameClaimed { addr: addr(66) }]);
    assert!(!lab.node.has_left());
    assert!(lab.acks(twin).iter().any(|ack| ack.nonce.get() == 1), "it is answered");
}

#[test]
fn a_node_gives_up_its_name_only_if_the_duplicate_itself_responds() {
    let (mut lab, carol, twin) = duplicate(3);
    lab.receive(carol, &[twin.alive(0)]);
    lab.receive(carol, &[agreeing(lab.last_ping(twin))]);
    lab.receive(twin, &[ack(Nonce::from_u64(9))]);
    lab.pass_with(timeout(), &[carol]);
    assert!(!lab.node.has_left() && lab.facts.is_empty(), "{:?}", lab.facts);
}

#[test]
fn a_looped_back_ping_gets_no_ack() {
    let (mut lab, carol, twin) = duplicate(10);
    lab.receive(carol, &[twin.suspected(0, carol)]);
    let asked = lab.last_ping(twin);
    lab.clear();
    lab.receive(twin, &[Message::Ping(asked)]);
    assert_eq!((lab.sent.len(), lab.facts.len()), (0, 0));
    assert_eq!(lab.dropped(DropReason::OwnFrame), 1);
}

#[test]
fn a_recorded_ping_of_an_earlier_start_is_not_reported_as_a_name_conflict() {
    let (mut lab, carol, twin) = duplicate(3);
    lab.receive_unpolled(carol, &[twin.alive(0)]);
    let mut recorded = vec![];
    while lab.node.poll_transmit(&mut recorded).expect("a ping") != (Transmit::Datagram { to: addr(66) }) {}
    let restarted = Node::new(Config::lan(), local("node", 1, 20), keyring(), [4; 32], lab.now);
    let mut lab = Lab::of(restarted.expect("a valid config"));
    lab.clear();
    lab.receive_bytes(&addr(77), &mut recorded);
    assert_eq!(lab.facts, []);
}

#[test]
fn a_node_that_gives_up_its_name_sends_and_reports_nothing_afterwards() {
    let (mut lab, carol, twin) = duplicate(3);
    lab.receive(carol, &[twin.alive(0)]);
    lab.receive_unpolled(twin, &[agreeing(lab.last_ping(twin)), ping(9)]);
    assert!(lab.node.has_left());
    let timeout = lab.node.poll_timeout();
    let events: Vec<_> = std::iter::from_fn(|| lab.node.poll_event()).collect();
    assert!(matches!(events.last().map(|event| &event.fact), Some(Fact::NameConflict { .. })));
    assert_eq!(events.last().map(|event| event.version), Some(lab.node.version()));
    assert_eq!((timeout, lab.node.poll_transmit(&mut vec![])), (None, None), "{events:?}");
}

#[test]
fn a_later_epoch_at_an_address_that_does_not_respond_is_exceeded() {
    let (mut lab, carol, former) = duplicate(500);
    lab.receive(carol, &[former.dead(3, carol)]);
    assert_eq!(lab.node.local().epoch(), to_epoch(10));
    lab.pass_with(timeout(), &[carol]);
    assert_eq!(lab.node.local().epoch(), to_epoch(501));
    assert!(count!(lab, Fact::SelfRefuted { member } if member.epoch == to_epoch(501)) > 0);
}

#[test]
fn a_later_epoch_at_another_address_is_exceeded_while_an_earlier_one_is_still_being_checked() {
    let (mut lab, carol, former) = duplicate(5);
    lab.receive(carol, &[former.alive(3)]);
    lab.pass_with(timeout(), &[carol]);
    lab.receive(carol, &[former.at(67).in_epoch(500).dead(3, carol)]);
    lab.pass_with(timeout(), &[carol]);
    assert_eq!(lab.node.local().epoch(), to_epoch(501));
}

#[test]
fn a_second_node_with_a_name_gives_up_soon_and_changes_nothing_for_the_others() {
    // Joins through a member, and through the node with the same name, with a later, an earlier and the same epoch.
    for (through, epoch) in [(1, 20), (1, 5), (1, 10), (3, 20), (3, 5), (3, 10)] {
        let mut world = World::joined(5);
        world.pass(SECOND * 20);
        world.facts.clear();
        // A second m3.
        world.enter(3, 33, epoch, through);
        world.pass(SECOND * 3);
        assert!(world.nodes[&33].has_left(), "through {through}, epoch {epoch}: {:?}", world.facts);
        let conflict = Fact::NameConflict { addr: addr(3) };
        assert_eq!(world.facts_at(33, |fact| *fact == conflict).len(), 1, "{:?}", world.facts);
        assert!(!world.facts_at(3, |fact| *fact == Fact::NameClaimed { addr: addr(33) }).is_empty());
        world.pass(SECOND * 120);
        world.stop(33);
        for (port, view) in world.views() {
            assert_eq!(view["m3"], (addr(3), State::Alive), "at {port}, through {through}, epoch {epoch}");
        }
        let is_change = |fact: &Fact| !matches!(fact, Fact::NameClaimed { .. });
        let changes = (1..=5).flat_map(|port| world.facts_at(port, is_change)).count();
        assert_eq!(changes, 0, "through {through}, epoch {epoch}: {:?}", world.facts);
    }
}

#[test]
fn a_restart_at_another_address_is_known_everywhere_soon_whatever_its_clock_shows() {
    for epoch in [20, 5] {
        let mut world = World::joined(5);
        world.stop(3);
        world.enter(3, 33, epoch, 1);
        world.pass(SECOND * 5);
        for (port, view) in world.views() {
            assert_eq!(view["m3"], (addr(33), State::Alive), "at {port}, epoch {epoch}");
        }
    }
}

#[test]
fn of_two_nodes_that_start_together_with_one_name_one_stays() {
    let mut world = World::joined(5);
    for (port, through) in [(33, 1), (34, 2)] {
        world.enter(9, port, u64::from(port), through);
    }
    world.pass(SECOND * 120);
    let staying: Vec<_> = [33, 34].into_iter().filter(|port| !world.nodes[port].has_left()).collect();
    assert_eq!(staying.len(), 1);
    world.nodes.retain(|_, node| !node.has_left());
    for view in world.views().values() {
        assert_eq!(view["m9"], (addr(staying[0]), State::Alive));
    }
}

#[test]
fn a_node_that_challenges_a_ping_learns_the_epoch_with_the_echo() {
    let (mut lab, all) = Lab::in_group(2);
    lab.pass_with(SECOND * 30, &all);
    lab.clear();
    let nonce = lab.until_pinged(all[0], &all[1..]);
    lab.clear();
    lab.receive(all[0], &[Message::Challenge(Challenge { nonce, cookie: Cookie::from_bytes([9; 8]) })]);
    let sent = lab.messages_to(all[0]);
    let [Message::Echo(_), Message::Ping(_), Message::Claim(claim)] = sent[..] else { panic!("{sent:?}") };
    assert_eq!((claim.name, claim.epoch), ("node", to_epoch(10)));
}

#[test]
fn a_ping_that_is_challenged_from_a_second_address_is_repeated_at_the_first() {
    let (mut lab, all) = Lab::in_group(2);
    let second = all[0].at(9_999);
    let nonce = lab.until_pinged(all[0], &all[1..]);
    let challenge = [Message::Challenge(Challenge { nonce, cookie: Cookie::from_bytes([9; 8]) })];
    lab.clear();
    lab.receive_at(&second.addr, all[0], &challenge);
    let sent = lab.messages_to(all[0]);
    let [Message::Echo(_), Message::Ping(ping), ..] = sent[..] else { panic!("{sent:?}") };
    assert_eq!((ping.nonce, lab.sent.len()), (nonce, 1));

    lab.clear();
    lab.receive_at(&second.addr, all[1], &challenge);
    assert_eq!(lab.pings(all[0]), [], "the challenger is not the member that was pinged");
}

#[test]
fn a_member_that_challenges_gossip_learns_the_address_with_the_echo() {
    let (mut lab, [carol]) = Lab::among(["carol"]);
    // Gossip has no nonce that the challenge could repeat.
    let nonce = Nonce::from_u64(0);
    lab.receive(carol, &[Message::Challenge(Challenge { nonce, cookie: Cookie::from_bytes([9; 8]) })]);
    let sent = lab.messages_to(carol);
    let [Message::Echo(_), Message::Claim(claim)] = sent[..] else { panic!("{sent:?}") };
    assert_eq!((claim.name, claim.addr), ("node", addr(1).as_ref()));
}
