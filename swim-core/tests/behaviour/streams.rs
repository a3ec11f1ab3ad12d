//! Exchanges over streams: their order, limits and failures.

use std::net::SocketAddr;

use swim_codec::Message;
use swim_core::internal::NodeInternals as _;
use swim_core::{Config, DropReason, JoinFailure, Machine as _, StreamId, StreamInput};

use crate::lab::{Lab, Puppet, SECOND, Sent, ping, sync};

const STREAM: StreamId = StreamId::Accepted(7);

/// A node that has accepted a stream from Bob, whom it does not know.
fn accepted() -> (Lab, Puppet) {
    let (mut lab, bob) = (Lab::new(), Puppet::new("bob", 2));
    lab.accept(STREAM, bob);
    (lab, bob)
}

/// Length of each write, in bytes.
fn writes(lab: &Lab) -> Vec<usize> {
    let writes = lab.sent.iter();
    writes
        .filter_map(|it| if let Sent::Write { bytes, .. } = it { Some(bytes.len()) } else { None })
        .collect()
}

#[test]
fn a_request_may_arrive_byte_by_byte() {
    let (mut lab, bob) = accepted();
    let messages = [sync(), bob.alive(0)];
    for byte in lab.first_frame(STREAM, bob, &messages) {
        lab.stream(STREAM, StreamInput::Data(&mut [byte]));
    }
    lab.stream(STREAM, StreamInput::Finished);
    assert!(!lab.finish(STREAM).is_empty());
    assert!(lab.node.member("bob").is_some());
    assert_eq!(lab.node.stats().syncs, 1);
}

#[depth::large_test]
fn a_large_table_goes_in_writes_of_bounded_size_one_at_a_time() {
    let puppets: Vec<_> = (0..5_000).map(|i| Puppet::new(&format!("member-{i:05}"), 100)).collect();
    let asker = Puppet::new("asker", 2);
    let mut lab = Lab::with_members(Config::lan(), &puppets);
    let answered = lab.request(STREAM, asker, &[asker.alive(0)]);
    assert_eq!(answered.iter().filter(|message| matches!(message, Message::Claim(_))).count(), 5_002);
    let writes = writes(&lab);
    assert!(writes.len() > 1 && writes.iter().all(|&len| len <= 64 * 1024 + 4), "{writes:?}");
}

#[test]
fn a_node_does_not_write_before_its_last_write_is_complete() {
    let (mut lab, bob) = accepted();
    lab.answer(STREAM, bob, &[]);
    lab.pass(SECOND);
    assert_eq!(writes(&lab).len(), 1);
}

#[test]
fn no_output_remains_for_a_stream_that_failed_before_the_node_was_polled() {
    for fails in [false, true] {
        let (mut lab, bob) = accepted();
        lab.answer(STREAM, bob, &[]);
        lab.stream(STREAM, StreamInput::Written);
        lab.clear();
        lab.node.handle_stream(lab.now, STREAM, StreamInput::Written);
        if fails {
            lab.node.handle_stream(lab.now, STREAM, StreamInput::Failed);
        }
        lab.drain();
        let mentioned = lab.sent.iter().any(|sent| matches!(sent, Sent::Finish { stream: STREAM }));
        assert_eq!(mentioned, !fails, "{:?}", lab.sent);
    }
}

#[test]
fn a_stream_that_both_ends_finished_before_the_node_was_polled_is_not_aborted() {
    let seed = Puppet::new("seed", 2);
    for finishes in [false, true] {
        let mut lab = Lab::new();
        let stream = lab.dial(seed);
        lab.finish(stream);
        lab.now = lab.now + Config::lan().stream_timeout;
        lab.node.handle_timeout(lab.now);
        if finishes {
            lab.node.handle_stream(lab.now, stream, StreamInput::Finished);
        }
        lab.drain();
        assert_eq!(lab.is_aborted(stream), !finishes, "{:?}", lab.sent);
    }
}

#[test]
fn a_truncated_response_fails_the_join_without_aborting_the_stream() {
    let seed = Puppet::new("seed", 2);
    for cut in 0.. {
        let mut lab = Lab::new();
        let stream = lab.dial(seed);
        lab.finish(stream);
        let whole = lab.first_frame(stream, seed, &[sync()]);
        if cut == whole.len() {
            break;
        }
        lab.stream(stream, StreamInput::Data(&mut whole[..cut].to_vec()));
        lab.stream(stream, StreamInput::Finished);
        assert_eq!(lab.failures(), [(seed.addr.clone(), JoinFailure::Refused, true)], "cut at {cut}");
        assert!(!lab.is_aborted(stream), "cut at {cut}");
    }
}

#[test]
fn a_frame_that_does_not_open_ends_the_stream_without_a_response() {
    for broken in 0..3 {
        let (mut lab, bob) = accepted();
        let mut bytes = lab.first_frame(STREAM, bob, &[sync()]);
        lab.clear();
        let len = bytes.len();
        bytes[[5, 40, len - 1][broken]] ^= 1;
        lab.stream(STREAM, StreamInput::Data(&mut bytes));
        assert!(lab.is_aborted(STREAM));
        assert_eq!(writes(&lab), []);
    }
}

#[test]
fn a_frame_length_out_of_bounds_ends_the_stream_before_the_frame_is_read() {
    for length in [0, 39, (4 << 20) + 1, u32::MAX] {
        let (mut lab, _) = accepted();
        lab.stream(STREAM, StreamInput::Data(&mut length.to_be_bytes()));
        assert!(lab.is_aborted(STREAM), "{length}");
        assert_eq!(lab.dropped(DropReason::FrameTooLong), 1);
    }
}

/// The agent sends this probe to an address that has not responded.
#[test]
fn a_probe_for_an_agent_of_serf_ends_the_stream_and_is_not_counted() {
    let (mut lab, _) = accepted();
    lab.stream(STREAM, StreamInput::Data(&mut b"\x00\x82\xa4Node\xa0\xa5SeqNo\x01".to_vec()));
    assert!(lab.is_aborted(STREAM));
    assert_eq!(lab.node.stats().drops().map(|(_, count)| count).sum::<u64>(), 0);
}

#[test]
fn a_truncated_request_gets_no_response() {
    let bob = Puppet::new("bob", 2);
    let mut lab = Lab::new();
    for cut in 0.. {
        lab.clear();
        lab.accept(STREAM, bob);
        let whole = lab.first_frame(STREAM, bob, &[sync()]);
        if cut == whole.len() {
            break;
        }
        lab.stream(STREAM, StreamInput::Data(&mut whole[..cut].to_vec()));
        lab.stream(STREAM, StreamInput::Finished);
        assert!(lab.is_aborted(STREAM), "cut at {cut}");
    }
}

#[test]
fn an_unexpected_message_on_a_stream_ends_it() {
    let (mut lab, bob) = accepted();
    lab.receive_on(STREAM, bob, &[sync(), ping(1)]);
    assert!(lab.is_aborted(STREAM));
    assert_eq!(lab.dropped(DropReason::OutOfPlace), 1);
}

#[test]
fn an_idle_stream_is_aborted_after_the_timeout() {
    let (mut lab, _) = accepted();
    lab.pass(Config::lan().stream_timeout);
    assert!(lab.is_aborted(STREAM));
}

/// A connection from another port of this host.
fn accept_from(lab: &mut Lab, number: u64, host: u8) {
    let from = SocketAddr::from(([10, 0, 0, host], 2)).into();
    lab.stream(StreamId::Accepted(number), StreamInput::Accepted { from });
}

#[test]
fn a_stream_above_the_limit_is_refused_until_another_ends_or_is_idle() {
    let mut lab = Lab::new();
    let mut hosts = 1..;
    (0..=48).zip(&mut hosts).for_each(|(number, host)| accept_from(&mut lab, number, host));
    assert!(lab.is_aborted(StreamId::Accepted(48)));
    assert_eq!(lab.dropped(DropReason::TooManyStreams), 1);
    lab.stream(StreamId::Accepted(3), StreamInput::Failed);
    accept_from(&mut lab, 49, 100);
    assert!(!lab.is_aborted(StreamId::Accepted(49)));
    lab.pass(Config::lan().probe_timeout / 2);
    accept_from(&mut lab, 50, 101);
    assert!(!lab.is_aborted(StreamId::Accepted(50)) && lab.is_aborted(StreamId::Accepted(0)));
}

#[test]
fn a_host_that_opens_a_thousand_streams_displaces_no_other_host() {
    for has_links in [false, true] {
        let mut lab = Lab::new();
        if has_links {
            lab.node.open_links();
        }
        (0..10).for_each(|number| accept_from(&mut lab, number, 1));
        (10..1_000).for_each(|number| accept_from(&mut lab, number, 66));
        (1_000..1_010).for_each(|number| accept_from(&mut lab, number, 2));
        let others = (0..10).chain(1_000..1_010);
        assert!(others.into_iter().all(|number| !lab.is_aborted(StreamId::Accepted(number))));
        assert!(lab.node.load().streams <= if has_links { 240 } else { 48 });
        // A member on the same host can still connect.
        lab.pass(Config::lan().probe_timeout / 2);
        accept_from(&mut lab, 1_010, 66);
        assert!(!lab.is_aborted(StreamId::Accepted(1_010)));
    }
}

#[test]
fn two_hundred_members_on_one_host_may_dial_a_member_with_links_at_once() {
    let mut lab = Lab::new();
    lab.node.open_links();
    (0..200).for_each(|number| accept_from(&mut lab, number, 1));
    assert!((0..200).all(|number| !lab.is_aborted(StreamId::Accepted(number))));
}

#[test]
fn a_stream_that_carries_a_byte_per_second_is_aborted_after_five_seconds() {
    let (mut lab, bob) = accepted();
    let whole = lab.first_frame(STREAM, bob, &[sync()]);
    for byte in &whole[..5] {
        assert!(!lab.is_aborted(STREAM));
        lab.pass(SECOND * 101 / 100);
        lab.stream(STREAM, StreamInput::Data(&mut [*byte]));
    }
    assert!(lab.is_aborted(STREAM));
    assert_eq!(lab.dropped(DropReason::SlowStream), 1);
}

#[test]
fn input_for_a_closed_stream_is_ignored() {
    let bob = Puppet::new("bob", 2);
    let mut lab = Lab::new();
    lab.request(STREAM, bob, &[]);
    lab.clear();
    for input in
        [StreamInput::Written, StreamInput::Data(&mut [1, 2, 3]), StreamInput::Finished, StreamInput::Failed]
    {
        lab.stream(STREAM, input);
    }
    assert_eq!((lab.sent.len(), lab.facts.len()), (0, 0));
}

#[test]
fn a_response_before_the_request_is_complete_ends_the_stream() {
    let bob = Puppet::new("bob", 2);
    let mut lab = Lab::new();
    let stream = lab.dial(bob);
    lab.receive_on(stream, bob, &[sync()]);
    assert!(lab.is_aborted(stream));
}
