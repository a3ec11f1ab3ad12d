//! Detects a peer's FIN that crosses a member's last write. The peer then receives the message, but cannot confirm it.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::{Instant, StreamId, Transmit};

use crate::{Arrival, Call, Sent};

/// A member closes no link that was used within this time, so a FIN on a younger stream has another cause.
const IDLE_MIN: Duration = Duration::from_secs(1);
/// Maximum time from a write until the FIN that has crossed it, and from that FIN until the link is closed.
const CROSSING_MAX: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Crossings {
    streams: BTreeMap<(u32, StreamId), StreamUse>,
    /// Time of each member's latest crossing.
    latest: BTreeMap<u32, Instant>,
}

struct StreamUse {
    /// Time at which the stream was opened, or the peer's last bytes arrived.
    heard: Instant,
    /// Time of the last write since then.
    written: Option<Instant>,
}

impl Crossings {
    pub(super) fn record(&mut self, now: Instant, member: u32, call: Call<'_>, sent: &[Sent]) {
        if let Call::Stream { stream, arrival } = call {
            match arrival {
                Arrival::Accepted { .. } | Arrival::Connected | Arrival::Data(_) => {
                    self.streams.insert((member, stream), StreamUse { heard: now, written: None });
                }
                Arrival::Finished => {
                    if let Some(StreamUse { heard, written: Some(written) }) =
                        self.streams.remove(&(member, stream))
                        && now.since(heard) >= IDLE_MIN
                        && now.since(written) <= CROSSING_MAX
                    {
                        self.latest.insert(member, now);
                    }
                }
                Arrival::Failed => drop(self.streams.remove(&(member, stream))),
                Arrival::Written => {}
            }
        }
        for output in sent {
            match output.transmit {
                Transmit::Write { stream } => {
                    if let Some(stream) = self.streams.get_mut(&(member, stream)) {
                        stream.written = Some(now);
                    }
                }
                Transmit::Abort { stream } => drop(self.streams.remove(&(member, stream))),
                _ => {}
            }
        }
    }

    /// Returns whether a crossing may have left a message of this member unconfirmed at any time from `since` on.
    pub(super) fn has_affected(&self, member: u32, since: Instant) -> bool {
        self.latest.get(&member).is_some_and(|&at| since <= at + CROSSING_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns whether a FIN counts as a crossing on a stream that was opened at 0. Times are in milliseconds.
    fn crosses(written: u64, answered: Option<u64>, finished: u64) -> bool {
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let stream = StreamId::Dialed(1);
        let call = |arrival| Call::Stream { stream, arrival };
        let data = Arrival::Data(vec![0]);
        let write = Sent { transmit: Transmit::Write { stream }, bytes: vec![0] };
        let mut crossings = Crossings::default();
        crossings.record(at(0), 0, call(&Arrival::Connected), &[]);
        crossings.record(at(written), 0, Call::Command, &[write]);
        if let Some(answered) = answered {
            crossings.record(at(answered), 0, call(&data), &[]);
        }
        crossings.record(at(finished), 0, call(&Arrival::Finished), &[]);
        assert!(!crossings.has_affected(1, at(0)) && !crossings.has_affected(0, at(finished + 1_001)));
        crossings.has_affected(0, at(finished))
    }

    #[test]
    fn only_a_fin_on_an_idle_stream_right_after_an_unanswered_write_is_a_crossing() {
        assert!(crosses(5_000, None, 5_001));
        assert!(!crosses(5_000, Some(5_001), 5_002));
        assert!(!crosses(5_000, None, 60_000));
        assert!(!crosses(1, None, 2));
    }
}
