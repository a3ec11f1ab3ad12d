//! The fallback probe over a stream, and the end of a probe.

use std::slice::from_ref;

use swim_codec::{Message, Nonce};
use swim_core::{DropReason, Fact, State, StreamId, StreamInput};

use crate::lab::{Lab, MS, Puppet, SECOND, Sent, ack, count, nack, ping, sync, the_node};

const ACCEPTED: StreamId = StreamId::Accepted(3);

/// Accepts the stream, and responds to the ping on it as `who`.
fn answer(lab: &mut Lab, stream: StreamId, who: Puppet, nonce: Nonce) {
    lab.connected(stream, who);
    lab.stream(stream, StreamInput::Written);
    lab.receive_on(stream, who, &[ack(nonce)]);
    lab.stream(stream, StreamInput::Finished);
}

/// Waits until bob, who is silent, is probed over a stream. Returns the nonce and the stream.
fn asked(lab: &mut Lab, bob: Puppet, others: &[Puppet]) -> (Nonce, StreamId) {
    let nonce = lab.until_pinged(bob, others);
    lab.pass_with(MS * 510, others);
    (nonce, lab.last_dialed(&bob.addr))
}

fn suspicions(lab: &Lab) -> usize {
    count!(lab, Fact::Suspected { .. })
}

fn reports(lab: &Lab) -> usize {
    count!(lab, Fact::DatagramsBlocked { .. })
}

#[test]
fn one_stream_is_opened_to_a_member_that_is_silent_for_the_timeout() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.until_pinged(bob, &[]);
    lab.pass(MS * 490);
    assert_eq!(lab.connects(), []);
    lab.pass(MS * 500);
    assert_eq!(lab.connects(), from_ref(&bob.addr));
    assert_eq!(lab.node.stats().probes_by_stream, 1);
}

#[test]
fn no_stream_is_opened_to_a_member_that_responds() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.pass_with(SECOND * 100, &[bob, carol]);
    assert_eq!(lab.connects(), []);
}

#[test]
fn an_ack_over_the_stream_prevents_a_suspicion() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    let (nonce, stream) = asked(&mut lab, bob, &[]);
    answer(&mut lab, stream, bob, nonce);
    let request = lab.written(stream);
    assert!(matches!(request[..], [Message::Ping(ping)] if ping.nonce == nonce), "{request:?}");
    lab.pass(MS * 495);
    assert_eq!((lab.state(bob), suspicions(&lab)), (Some(State::Alive), 0));
    assert_eq!(lab.node.stats().probes_failed, 0);
    assert!(!lab.is_aborted(stream));
}

#[test]
fn a_probe_is_extended_once_for_a_member_that_has_begun_the_handshake_on_the_stream() {
    for answers in [true, false] {
        let (mut lab, [bob]) = Lab::among(["bob"]);
        let (nonce, stream) = asked(&mut lab, bob, &[]);
        lab.connected(stream, bob);
        lab.pass(MS * 960);
        assert_eq!((suspicions(&lab), lab.is_aborted(stream)), (0, false));
        if answers {
            lab.stream(stream, StreamInput::Written);
            lab.receive_on(stream, bob, &[ack(nonce)]);
        }
        lab.pass(MS * 60);
        assert_eq!(suspicions(&lab), usize::from(!answers));
    }
}

#[test]
fn a_probe_is_not_extended_for_a_mere_connection_or_another_member() {
    let (bob, eve) = (Puppet::new("bob", 2), Puppet::new("eve", 3));
    for greets in [true, false] {
        let mut lab = Lab::knowing(&[bob]);
        let (_, stream) = asked(&mut lab, bob, &[]);
        if greets {
            lab.connected(stream, eve);
        } else {
            lab.stream(stream, StreamInput::Connected);
        }
        lab.pass(MS * 495);
        assert_eq!(suspicions(&lab), 1);
    }
}

#[test]
fn a_probe_by_an_unhealthy_node_is_not_extended_further() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.receive_suspicions(bob, &[the_node()]);
    assert_eq!(lab.node.health(), 1);
    lab.until_pinged(bob, &[]);
    lab.pass(MS * 1_010);
    lab.connected(lab.last_dialed(&bob.addr), bob);
    lab.pass(MS * 980);
    assert_eq!(suspicions(&lab), 0);
    lab.pass(MS * 20);
    assert_eq!(suspicions(&lab), 1);
}

#[test]
fn an_ack_over_the_stream_counts_only_from_that_member_and_with_that_nonce() {
    let (bob, eve) = (Puppet::new("bob", 2), Puppet::new("eve", 3));
    for (who, flip, saved) in [(bob, 0, true), (bob, 1, false), (eve, 0, false)] {
        let mut lab = Lab::knowing(&[bob]);
        let (nonce, stream) = asked(&mut lab, bob, &[]);
        answer(&mut lab, stream, who, Nonce::from_u64(nonce.get() ^ flip));
        lab.pass(MS * 495);
        assert_eq!(lab.state(bob) == Some(State::Alive), saved, "{} {flip}", who.name);
    }
}

#[test]
fn a_table_in_response_to_a_ping_ends_the_stream() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    let (_, stream) = asked(&mut lab, bob, &[]);
    lab.connected(stream, bob);
    lab.stream(stream, StreamInput::Written);
    lab.receive_on(stream, bob, &[sync()]);
    assert_eq!(lab.dropped(DropReason::OutOfPlace), 1);
    assert!(lab.is_aborted(stream));
}

#[test]
fn a_ping_on_a_stream_is_answered_with_its_ack_and_nothing_else() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.accept(ACCEPTED, bob);
    lab.stream(ACCEPTED, StreamInput::Written);
    lab.receive_on(ACCEPTED, bob, &[ping(5)]);
    lab.stream(ACCEPTED, StreamInput::Finished);
    let sent = lab.written(ACCEPTED);
    assert!(matches!(sent[..], [Message::Ack(ack)] if ack.nonce.get() == 5), "{sent:?}");
    lab.stream(ACCEPTED, StreamInput::Written);
    assert!(matches!(lab.sent.last(), Some(Sent::Finish { stream: ACCEPTED })));
    assert_eq!(lab.node.stats().syncs, 0);
}

#[test]
fn a_second_ping_on_a_stream_ends_it() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.accept(ACCEPTED, bob);
    lab.stream(ACCEPTED, StreamInput::Written);
    lab.receive_on(ACCEPTED, bob, &[ping(5)]);
    let mut second = bob.stream_frame(lab.id().destination(), &[ping(6)]);
    lab.stream(ACCEPTED, StreamInput::Data(&mut second));
    assert!(lab.is_aborted(ACCEPTED));
}

#[test]
fn a_stream_ends_with_its_probe() {
    let bob = Puppet::new("bob", 2);
    for answered in [true, false] {
        let mut lab = Lab::knowing(&[bob]);
        let (nonce, stream) = asked(&mut lab, bob, &[]);
        lab.connected(stream, bob);
        if answered {
            lab.receive(bob, &[ack(nonce)]);
        } else {
            lab.pass(SECOND);
        }
        assert!(lab.is_aborted(stream), "answered: {answered}");
    }
}

#[test]
fn a_member_that_only_streams_reach_is_reported_once_until_a_datagram_reaches_it() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    for episode in 1..=2 {
        for _ in 0..6 {
            lab.sent.clear();
            let (nonce, stream) = asked(&mut lab, bob, &[carol]);
            answer(&mut lab, stream, bob, nonce);
            lab.receive(carol, &[nack(nonce)]);
            lab.pass_with(MS * 400, &[carol]);
        }
        assert_eq!((reports(&lab), suspicions(&lab)), (episode, 0));
        lab.sent.clear();
        lab.pass_with(SECOND * 10, &[bob, carol]);
    }
}

#[test]
fn one_probe_that_only_a_stream_answered_is_repeated_and_not_reported() {
    let (mut lab, all) = Lab::in_group(28);
    let (bob, others) = (all[0], &all[1..]);
    let (nonce, stream) = asked(&mut lab, bob, others);
    answer(&mut lab, stream, bob, nonce);
    lab.sent.clear();
    // It is probed again in the next interval, out of turn. After that the turns continue.
    lab.pass_with(MS * 500, &all);
    assert_eq!(lab.pings(bob).len(), 1);
    lab.sent.clear();
    lab.pass_with(SECOND * 2, &all);
    assert_eq!((lab.pings(bob).len(), reports(&lab)), (0, 0));
}

#[test]
fn a_probe_ends_once_no_response_can_arrive_any_more() {
    let (bob, carol, dave) = (Puppet::new("bob", 2), Puppet::new("carol", 3), Puppet::new("dave", 4));
    for failed_first in [true, false] {
        let mut lab = Lab::knowing(&[bob, carol, dave]);
        let (nonce, stream) = asked(&mut lab, bob, &[carol, dave]);
        if failed_first {
            lab.stream(stream, StreamInput::Failed);
        }
        lab.receive(carol, &[nack(nonce)]);
        assert_eq!(lab.state(bob), Some(State::Alive), "a helper may still answer");
        lab.receive(dave, &[nack(nonce)]);
        if !failed_first {
            assert_eq!(lab.state(bob), Some(State::Alive), "the stream may still be answered");
            lab.stream(stream, StreamInput::Failed);
        }
        assert_eq!(lab.state(bob), Some(State::Suspect));
        assert_eq!((lab.node.stats().probes_failed, lab.node.health()), (1, 0));
    }
}

#[test]
fn a_failed_stream_alone_does_not_end_a_probe() {
    let (bob, carol) = (Puppet::new("bob", 2), Puppet::new("carol", 3));
    for others in [&[][..], &[carol][..]] {
        let mut lab = Lab::knowing(&[others, &[bob]].concat());
        let (_, stream) = asked(&mut lab, bob, others);
        lab.stream(stream, StreamInput::Failed);
        lab.pass_with(MS * 480, others);
        assert_eq!(lab.state(bob), Some(State::Alive));
        lab.pass_with(MS * 20, others);
        assert_eq!(lab.state(bob), Some(State::Suspect));
    }
}

#[test]
fn streams_of_others_leave_room_for_the_one_of_a_probe() {
    let (mut lab, [bob, carol]) =
        Lab::with_settings(|config| config.streams_per_source = 64, ["bob", "carol"]);
    lab.until_pinged(bob, &[carol]);
    lab.pass_with(MS * 490, &[carol]);
    (100..164).for_each(|number| lab.accept(StreamId::Accepted(number), carol));
    lab.pass_with(MS * 20, &[carol]);
    assert_eq!((lab.connects(), lab.node.stats().probes_by_stream), (vec![bob.addr.clone()], 1));
}

#[test]
fn a_suspect_that_responds_over_a_stream_is_not_suspected_again() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.receive(carol, &[bob.suspected(0, carol)]);
    let (nonce, stream) = asked(&mut lab, bob, &[carol]);
    answer(&mut lab, stream, bob, nonce);
    lab.pass_with(MS * 500, &[carol]);
    assert_eq!((lab.node.stats().probes_failed, suspicions(&lab)), (0, 1));
}

#[test]
fn suspects_that_a_datagram_names_are_dialed_in_the_next_gossip_round() {
    let (mut lab, all) = Lab::settled(12);
    let (nonce, stream) = asked(&mut lab, all[0], &all[1..]);
    answer(&mut lab, stream, all[0], nonce);
    lab.pass(MS * 500);
    lab.clear();
    lab.receive_suspicions(all[1], &all[2..]);
    assert_eq!(lab.connects(), []);
    lab.receive(all[1], &[all[2].alive(1)]);
    lab.pass(MS * 200);
    assert_eq!(lab.connects().len(), 8);
    assert!(!lab.connects().contains(&all[2].addr));
}

#[test]
fn a_nack_that_ends_a_probe_dials_only_its_target_and_replaces_one_stream() {
    let (mut lab, all) = Lab::settled(18);
    let (target, accuser, refuted, waiting) = (all[0], all[1], &all[2..10], &all[10..]);
    let (nonce, stream) = asked(&mut lab, target, &all[1..]);
    answer(&mut lab, stream, target, nonce);
    lab.clear();
    lab.pass(MS * 500);
    let nonce = lab.pings(target)[0].nonce;
    lab.receive_suspicions(accuser, refuted);
    lab.pass(MS * 500 * (u32::from(lab.node.health()) + 1));
    lab.stream(lab.last_dialed(&target.addr), StreamInput::Failed);
    let obsolete: Vec<_> = refuted.iter().map(|it| lab.last_dialed(&it.addr)).collect();
    lab.receive(accuser, &refuted.iter().map(|it| it.alive(1)).collect::<Vec<_>>());
    lab.receive_suspicions(accuser, waiting);

    lab.clear();
    all[1..].iter().for_each(|&helper| lab.receive(helper, &[nack(nonce)]));
    assert_eq!(lab.connects(), from_ref(&target.addr));
    assert_eq!(obsolete.iter().filter(|&&stream| lab.is_aborted(stream)).count(), 1);
    lab.pass(MS * 200);
    assert_eq!(lab.connects().len(), 8, "the gossip round replaces the other streams");
}
