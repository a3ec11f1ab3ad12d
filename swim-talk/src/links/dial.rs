//! The search for a path to a member, as a pure function of time. It lasts while a lane needs a link, and its member is live.
//!
//! ```text
//!  round   0     1          2          3          4          5          6          7                     8
//!  time    0   0.1 s      0.5 s       1 s       1.5 s       2 s       2.5 s       3 s                  about 4 s
//!          direct dials ── and three relays in each round, then in each fifth ──── requests are returned, and calls fail
//! ```
//!
//! A lane has one direct dial at a time. The first path that completes its handshake carries the lane.
//!
//! A member that takes a connection and closes it is *busy*. Relays would only add to its load, so its diallers back off instead, and
//! try relays only after 10 s: a middlebox can look the same.
//!
//! A handshake that stops can mean a busy member or a path that has just failed. A datagram tells them apart: relays
//! are tried only if the member responds to that, and still not to the handshake.

use core::time::Duration;

use swim_core::Instant;

/// Maximum time until the first dial reaches the member, besides four round trips.
pub(super) const FIRST_DIAL_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of further dials: longer, because a slow member has not responded to the first one.
pub(super) const DIAL_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Minimum time between two dials, also if the first one has succeeded.
pub(super) const REDIAL_DELAY: Duration = Duration::from_millis(100);
/// Time after which relays are tried, besides four round trips. Within it, members learn of a process that has exited.
const RELAYS_AFTER: Duration = Duration::from_millis(500);
/// Time after which calls stop waiting for a path. They last for 5 s, so another member can still respond in time.
pub(super) const UNREACHABLE_AFTER: Duration = Duration::from_secs(3);
/// Time after which relays are tried although the member seems busy.
const BUSY_FOR: Duration = Duration::from_secs(10);
/// Maximum number of times that the pause after a refusal is doubled.
const DOUBLINGS_MAX: u32 = 6;
/// Mean time between two rounds after [`UNREACHABLE_AFTER`].
const LATE_INTERVAL: Duration = Duration::from_secs(1);
/// Number of those rounds after which relays are tried again.
const LATE_RELAY_ROUNDS: u32 = 5;

#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct Search {
    since: Instant,
    /// Time of the next round.
    next: Instant,
    rounds: u32,
    /// Number of direct dials in a row that the member has taken and closed.
    refusals: u32,
    /// Time of the last of them.
    reached: Instant,
    /// No direct dial starts before this time.
    paused_until: Instant,
    /// Position of the next relay among the candidates.
    pub(super) relay: usize,
}

/// What a lane does in one round.
pub(super) struct Round {
    /// `None` while direct dials back off.
    pub(super) dial_timeout: Option<Duration>,
    pub(super) is_first: bool,
    pub(super) tries_relays: bool,
    /// Queued requests should try another member.
    pub(super) is_late: bool,
    /// No dial has reached the member for so long that open calls fail.
    pub(super) is_unreachable: bool,
}

impl Search {
    /// Creates a search whose first round is at this time.
    pub(super) fn new(start: Instant, random: u64) -> Self {
        let relay = usize::try_from(random >> 48).unwrap_or(0);
        Self { since: start, next: start, rounds: 0, refusals: 0, reached: start, paused_until: start, relay }
    }

    pub(super) fn next(&self) -> Instant {
        self.next
    }

    pub(super) fn age(&self, now: Instant) -> Duration {
        now.since(self.since)
    }

    /// Records a direct dial that has found no connection.
    pub(super) fn on_unreached(&mut self) {
        self.refusals = 0;
    }

    /// Records a direct dial that the member has taken and closed.
    pub(super) fn on_refused(&mut self, now: Instant, random: u64) {
        self.paused_until = now + jitter(REDIAL_DELAY * (1 << self.refusals.min(DOUBLINGS_MAX)), random);
        (self.refusals, self.reached) = (self.refusals.saturating_add(1), now);
    }

    /// Returns the round that is due, and schedules the next one. `random` is called only for a late one.
    pub(super) fn round(
        &mut self,
        now: Instant,
        round_trip: Duration,
        random: impl FnOnce() -> u64,
    ) -> Round {
        let (age, is_first) = (self.age(now), self.rounds == 0);
        let is_late = age >= UNREACHABLE_AFTER;
        self.next = now
            + match self.rounds {
                0 => REDIAL_DELAY,
                1 => RELAYS_AFTER - REDIAL_DELAY,
                _ if is_late => jitter(LATE_INTERVAL, random()),
                _ => RELAYS_AFTER,
            };
        self.rounds = self.rounds.wrapping_add(1).max(1);
        let is_busy = self.refusals > 0;
        let timeout = 4 * round_trip + if is_first { FIRST_DIAL_TIMEOUT } else { DIAL_TIMEOUT };
        Round {
            dial_timeout: (self.paused_until <= now).then_some(timeout),
            is_first,
            tries_relays: age >= if is_busy { BUSY_FOR } else { RELAYS_AFTER.max(4 * round_trip) }
                && (!is_late || self.rounds.is_multiple_of(LATE_RELAY_ROUNDS)),
            is_late,
            is_unreachable: !is_busy && now.since(self.reached) >= UNREACHABLE_AFTER,
        }
    }
}

/// Returns a time around the mean, so that members that were refused together do not all return together.
fn jitter(mean: Duration, random: u64) -> Duration {
    mean / 2 + mean * u32::from(random.to_be_bytes()[0]) / 256
}
