//! Laws of streams: each ends in time, and peers prove that they are there before they receive anything.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use swim_codec::Cookie;
use swim_core::{Instant, StreamId, Transmit};

use super::step::{Input, NodeStep};
use super::wire::WireMessage;
use crate::Arrival;

/// Highest value of [`stream_timeout`](swim_core::Config::stream_timeout).
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct OpenStreams {
    open: BTreeMap<StreamId, OpenStream>,
    /// The node's last deadline.
    due: Option<Instant>,
}

struct OpenStream {
    since: Instant,
    /// Longest stream timeout that applied when the stream was opened or carried data.
    limit: Duration,
    node_has_finished: bool,
    peer_has_finished: bool,
}

/// B5: a stream ends within [`stream_timeout`](swim_core::Config::stream_timeout), unless it is a watch.
pub(super) fn streams_end(
    OpenStreams { open, due }: &mut OpenStreams,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    if step.has_ended {
        open.clear();
    }
    if let Some(due) = mem::replace(due, step.timeout).filter(|&due| step.now > due) {
        // After a pause of its process, a node extends the stream of its probe by as much, and by the time to read its
        // socket.
        let extension = step.now.since(due) + step.config.probe_timeout;
        let dialed = open.iter_mut().filter(|(id, _)| matches!(id, StreamId::Dialed(_)));
        dialed.for_each(|(_, stream)| stream.limit += extension);
    }

    // Outputs of a batch may have been queued under earlier settings.
    let limit = if step.is_batched { TIMEOUT_MAX } else { step.config.stream_timeout };
    let new = || OpenStream { since: step.latest, limit, node_has_finished: false, peer_has_finished: false };
    if let Some((id, arrival)) = step.arrival {
        if let Some(stream) = open.get_mut(&id) {
            stream.limit = stream.limit.max(step.config.stream_timeout);
            stream.peer_has_finished |= *arrival == Arrival::Finished;
        }
        match arrival {
            Arrival::Accepted { .. } => drop(open.insert(id, new())),
            Arrival::Failed => drop(open.remove(&id)),
            Arrival::Connected | Arrival::Data(_) | Arrival::Written | Arrival::Finished => {}
        }
    }
    for sent in step.sent {
        match &sent.transmit {
            Transmit::Connect { stream, .. } => drop(open.insert(*stream, new())),
            Transmit::Abort { stream } => drop(open.remove(stream)),
            Transmit::Finish { stream } => {
                if let Some(stream) = open.get_mut(stream) {
                    stream.node_has_finished = true;
                }
            }
            Transmit::Datagram { .. } | Transmit::Write { .. } => {}
        }
    }

    // A paused node may be called for another reason before its deadlines, and a batch may still hold back an abort.
    if step.input != Input::Timeout || !step.is_flushed {
        return Ok(());
    }
    open.retain(|_, stream| !(stream.node_has_finished && stream.peer_has_finished));
    match open
        .iter()
        .find(|(id, stream)| step.now.since(stream.since) > stream.limit && !(step.is_watch)(**id))
    {
        Some((id, stream)) => Err(format!("keeps {id:?} since {}", stream.since)),
        None => Ok(()),
    }
}

/// S17: on an accepted stream a node writes only its challenge until the peer has echoed it. So a replayed stream, or a peer
/// without the cluster key, learns nothing.
///
/// Remembers accepted streams without an echo, and the expected cookie once the challenge is sent.
pub(super) fn peers_echo_the_challenge_first(
    unverified: &mut BTreeMap<StreamId, Option<Cookie>>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    if step.has_ended {
        unverified.clear();
    }
    match step.arrival {
        Some((stream, Arrival::Accepted { .. })) => drop(unverified.insert(stream, None)),
        Some((stream, Arrival::Failed)) => drop(unverified.remove(&stream)),
        Some((stream, Arrival::Data(_))) => {
            let expected = unverified.get(&stream).copied().flatten();
            if expected.is_some_and(|cookie| step.received_on_stream.contains(&WireMessage::Echo(cookie))) {
                unverified.remove(&stream);
            }
        }
        _ => {}
    }
    for (sent, messages) in step.sent.iter().zip(step.writes) {
        match (&sent.transmit, messages.as_deref()) {
            (Transmit::Abort { stream } | Transmit::Finish { stream }, _) => drop(unverified.remove(stream)),
            (Transmit::Write { .. }, None) => {
                return Err(format!("writes {} bytes that are not a frame", sent.bytes.len()));
            }
            (Transmit::Write { stream }, Some(messages)) => match (unverified.get_mut(stream), messages) {
                (None, _) => {}
                (Some(expected @ None), [WireMessage::Challenge(cookie)]) => *expected = Some(*cookie),
                _ => {
                    return Err(format!(
                        "writes {messages:?} to {stream:?}, where its challenge was not echoed"
                    ));
                }
            },
            (Transmit::Datagram { .. } | Transmit::Connect { .. }, _) => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use swim_codec::{Challenge, Echo, Fingerprint, Message, Nonce, Sync};

    use super::super::step::each_run;
    use super::super::test_step::{TestStep, addr, at, stream_frame};
    use super::*;

    const DIALED: StreamId = StreamId::Dialed(0);
    const ACCEPTED: StreamId = StreamId::Accepted(0);

    /// A node whose deadline is far away.
    fn idle() -> TestStep {
        TestStep { timeout: Some(at(1_000)), ..TestStep::new() }
    }

    fn dials() -> TestStep {
        idle().sends(Transmit::Connect { stream: DIALED, to: addr(2) }, Vec::new())
    }

    fn receives(stream: StreamId, arrival: Arrival) -> TestStep {
        TestStep { arrival: Some((stream, arrival)), ..idle() }
    }

    fn accepts() -> TestStep {
        receives(ACCEPTED, Arrival::Accepted { from: addr(2) })
    }

    fn woken(seconds: u64) -> TestStep {
        TestStep { now: at(seconds), input: Input::Timeout, ..idle() }
    }

    #[test]
    fn a_stream_that_outlives_its_timeout_is_reported() {
        let law = &mut each_run(streams_end);
        dials().obeys(law);
        woken(20).obeys(law);
        woken(21).violates(law, "keeps Dialed(0) since 10.000000s");
    }

    #[test]
    fn a_paused_node_extends_the_streams_that_it_dialed() {
        let law = &mut each_run(streams_end);
        TestStep { timeout: Some(at(12)), ..dials() }.obeys(law);
        TestStep { timeout: Some(at(12)), ..accepts() }.obeys(law);
        woken(18).obeys(law);
        woken(21).violates(law, "keeps Accepted(0) since 10.000000s");
        receives(ACCEPTED, Arrival::Failed).obeys(law);
        // A pause of six seconds, and a probe timeout.
        woken(26).obeys(law);
        woken(27).violates(law, "keeps Dialed(0) since 10.000000s");
    }

    #[test]
    fn a_stream_of_a_batch_may_have_any_earlier_timeout() {
        let law = &mut each_run(streams_end);
        TestStep { is_batched: true, is_flushed: false, ..dials() }.obeys(law);
        woken(610).obeys(law);
        TestStep { is_flushed: false, ..woken(611) }.obeys(law);
        woken(611).violates(law, "keeps Dialed(0) since 10.000000s");
    }

    #[test]
    fn a_longer_timeout_applies_to_a_stream_that_carries_data() {
        let law = &mut each_run(streams_end);
        let with_timeout = |mut step: TestStep, seconds| {
            step.config.stream_timeout = Duration::from_secs(seconds);
            step
        };
        with_timeout(accepts(), 1).obeys(law);
        with_timeout(receives(ACCEPTED, Arrival::Data(vec![0])), 5).obeys(law);
        woken(15).obeys(law);
        woken(16).violates(law, "keeps Accepted(0) since 10.000000s");
    }

    #[test]
    fn a_stream_ends_once_both_sides_have_finished_or_it_has_failed() {
        let law = &mut each_run(streams_end);
        dials().obeys(law);
        let finishes = receives(DIALED, Arrival::Finished);
        finishes.sends(Transmit::Finish { stream: DIALED }, Vec::new()).obeys(law);
        woken(30).obeys(law);
        dials().obeys(law);
        receives(DIALED, Arrival::Failed).obeys(law);
        woken(30).obeys(law);
    }

    fn cookie(byte: u8) -> Cookie {
        Cookie::from_bytes([byte; 8])
    }

    fn writes(step: TestStep, messages: &[Message<'_>]) -> TestStep {
        step.sends(Transmit::Write { stream: ACCEPTED }, stream_frame(messages))
    }

    fn challenges() -> TestStep {
        let challenge = Challenge { nonce: Nonce::from_u64(0), cookie: cookie(1) };
        writes(accepts(), &[Message::Challenge(challenge)])
    }

    #[test]
    fn a_response_without_the_right_echo_is_reported() {
        let sync = Message::Sync(Sync { fingerprint: Fingerprint::default() });
        let responds = writes(TestStep::new(), &[Message::Echo(Echo { cookie: cookie(9) }), sync]);
        for (message, is_right) in [
            (WireMessage::Echo(cookie(1)), true),
            (WireMessage::Sync, false),
            (WireMessage::Echo(cookie(2)), false),
        ] {
            let law = &mut each_run(peers_echo_the_challenge_first);
            challenges().obeys(law);
            let data = receives(ACCEPTED, Arrival::Data(vec![0]));
            TestStep { received_on_stream: vec![message], ..data }.obeys(law);
            if is_right {
                responds.obeys(law);
            } else {
                responds.violates(law, "where its challenge was not echoed");
            }
        }
    }

    #[test]
    fn the_number_of_a_failed_stream_may_be_used_again() {
        let law = &mut each_run(peers_echo_the_challenge_first);
        challenges().obeys(law);
        receives(ACCEPTED, Arrival::Failed).obeys(law);
        challenges().obeys(law);
    }

    #[test]
    fn a_write_that_is_not_a_frame_is_reported() {
        let step = TestStep::new().sends(Transmit::Write { stream: DIALED }, vec![7; 100]);
        step.violates(&mut each_run(peers_echo_the_challenge_first), "writes 100 bytes that are not a frame");
    }
}
