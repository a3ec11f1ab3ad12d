//! Inputs that show that a process has ended: the end of a watch, and hints. See `detector::watch` and `detector::exit`
//! for the protocol.

use swim_codec::{Frame, MemberId, StreamDecoder, WatchMessage, WatchMessages};

use crate::detector::exit::Sign;
use crate::machine::{StreamId, StreamInput};
use crate::node::Node;
use crate::node::commands::JournalInput;
use crate::stats::DropReason;
use crate::transport::exchange::{Phase, Purpose};

/// # Detecting process exits
impl Node {
    /// Detects within some round trips that the process of a member has ended, instead of seconds later by probes.
    /// [`Fact::Exited`](crate::Fact::Exited) reports it.
    ///
    /// The node then keeps idle streams to [two members](crate::Config::watched_members), and accepts up to six. Call
    /// this if the driver can keep streams open, passes the end of a stream as [`StreamInput::Finished`] and a reset as
    /// [`StreamInput::Failed`], and calls [`handle_refusal`](crate::Machine::handle_refusal).
    pub fn watch_exits(&mut self) {
        self.record(self.cx.now, &JournalInput::WatchExits);
        self.watches.is_enabled = true;
    }

    /// Returns the open [watches](Self::watch_exits), outbound and inbound, each with the member at its other end.
    pub(crate) fn watches(&self) -> impl Iterator<Item = (StreamId, MemberId)> {
        self.watches.iter()
    }

    /// Returns whether a stream that is being connected is for a watch, or checks an exit. For the laws of the simulator.
    #[must_use]
    pub(crate) fn dials_for_watch(&self, stream: StreamId) -> bool {
        let mut exchanges = self.cx.exchanges.iter();
        exchanges
            .any(|it| it.stream == stream && matches!(it.phase, Phase::Connecting(Purpose::Watch { .. })))
            || self.detector.exit_streams().any(|checked| checked == stream)
    }

    /// Handles an input of a stream without an exchange: a watch, the connection of a check, or one that this node has
    /// aborted and that the driver still reports.
    pub(super) fn on_watch_input(&mut self, stream: StreamId, input: &StreamInput<'_>) {
        self.detector.on_exit_stream(&mut self.cx, stream, input);
        if let (StreamId::Dialed(_), StreamInput::Data(bytes)) = (stream, input)
            && let Some(mut decoder) = self.watches.take_decoder(stream)
        {
            decoder.push(bytes);
            if self.read_keepalives(&mut decoder) {
                return self.watches.on_keepalive(&self.cx, stream, decoder);
            }
        }
        if let Some((member, epoch)) = self.watches.on_stream(&mut self.cx, stream, input)
            && self.watches.is_active(&self.cx)
        {
            self.detector.check_exit(&mut self.cx, member, epoch, Sign::Fin);
        }
    }

    /// Reads the complete frames of a watch. Returns whether all are keepalives.
    fn read_keepalives(&mut self, decoder: &mut StreamDecoder) -> bool {
        loop {
            let bytes = match decoder.next_frame() {
                Ok(Some(bytes)) => bytes,
                Ok(None) => return true,
                Err(_) => return false,
            };
            if !self.open(bytes).is_ok_and(|frame| keepalive_ms(&frame).is_some()) {
                return false;
            }
        }
    }

    /// Handles the hint of a datagram. A correct node sends one at a time, so only the first counts.
    pub(super) fn read_hint(&mut self, frame: &Frame<'_>, is_accepted: bool) {
        match WatchMessages::new(frame.body).next() {
            Some(Ok(WatchMessage::Exit { member, epoch })) if self.watches.is_active(&self.cx) => {
                self.detector.check_exit(&mut self.cx, member, epoch, Sign::Hint);
            }
            // Unless the frame is dropped or its whole body is malformed, which is counted already.
            Some(Err(_)) if is_accepted && frame.messages().all(|message| message.is_ok()) => {
                self.cx.stats.drop(DropReason::Malformed);
            }
            _ => {}
        }
    }
}

/// Returns whether a frame on a stream offers or requests a watch.
pub(super) fn has_watch(frame: &Frame<'_>) -> bool {
    WatchMessages::new(frame.body).next() == Some(Ok(WatchMessage::Watch))
}

/// Returns whether a frame withdraws its offer of a watch, for the time being.
pub(super) fn has_unwatch(frame: &Frame<'_>) -> bool {
    WatchMessages::new(frame.body).any(|message| message == Ok(WatchMessage::Unwatch))
}

/// Returns the interval of a keepalive, or of those that a frame requests.
pub(super) fn keepalive_ms(frame: &Frame<'_>) -> Option<u32> {
    WatchMessages::new(frame.body).map_while(Result::ok).find_map(|message| match message {
        WatchMessage::Keepalive { interval_ms } => Some(interval_ms),
        _ => None,
    })
}
