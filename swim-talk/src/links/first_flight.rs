//! The first packet of a new session travels in the dialler's first frame, which saves a round trip.
//!
//! The dialler does not know the other end yet. So the rule "no packet enters a second session" needs more than the two ends:
//!
//! * **One flight.** Only a session that has not met its peer has one, and only once.
//! * **No flight into a forgotten session.** The acceptor remembers the ends that it has forgotten, and skips their flights.
//! * **Repeated only to the same end.** If another link meets the peer first, that must be the process that the flight was sent to,
//!   and must not have forgotten this end. Otherwise the session ends.
//!
//! An acceptor may skip any flight: the packet has no ack, so the dialler repeats it.

use alloc::collections::VecDeque;
use core::time::Duration;

use swim_codec::{Greeting, SessionEnd};
use swim_core::{Epoch, Instant, MemberId, StreamId};

use super::session::Arrived;

/// Maximum number of queued bytes that a lane sends in a flight. More would delay the handshake on a slow path.
pub(super) const QUEUED_MAX: usize = 4 << 10;
/// Number of forgotten ends that are remembered.
const FORGOTTEN_MAX: usize = 4_096;

/// A packet that was sent to a process whose end is unknown.
#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct Flight {
    pub(super) stream: StreamId,
    pub(super) epoch: Epoch,
    pub(super) sent: Instant,
}

impl Flight {
    /// Rule "repeated only to the same end": returns whether the sender of this greeting has the packet, or has never had it.
    pub(super) fn may_repeat(
        self,
        now: Instant,
        own: SessionEnd,
        (stream, epoch): (StreamId, Epoch),
        greeting: Greeting,
    ) -> bool {
        // An epoch can repeat, but not in a process that already ran when the flight was sent.
        let was_running = Duration::from_millis(u64::from(greeting.uptime) + 1) > now.since(self.sent);
        greeting.forgotten != Some(own) && (stream == self.stream || epoch == self.epoch && was_running)
    }
}

/// The last end of each member whose session this process has given up, the oldest first, with what had arrived in the last session that brought anything.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Forgotten(VecDeque<(MemberId, SessionEnd, Option<Arrived>)>);

impl Forgotten {
    pub(super) fn add(&mut self, member: MemberId, end: Option<SessionEnd>, arrived: Option<Arrived>) {
        let Some(end) = end else { return };
        let arrived = arrived.or_else(|| self.arrived(member));
        self.0.retain(|&(other, ..)| other != member);
        if self.0.len() == FORGOTTEN_MAX {
            self.0.pop_front();
        }
        self.0.push_back((member, end, arrived));
    }

    pub(super) fn arrived(&self, member: MemberId) -> Option<Arrived> {
        self.0.iter().find(|&&(other, ..)| other == member)?.2
    }

    pub(super) fn of(&self, member: MemberId) -> Option<SessionEnd> {
        self.0.iter().find(|&&(other, ..)| other == member).map(|&(_, end, _)| end)
    }
}
