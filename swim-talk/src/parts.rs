//! Responses in parts, and their flow control: a handler sends at most a window ahead of what the caller has read.
//!
//! ```text
//!  caller                                   handler
//!  │ Ask, which accepts 64 KiB ───────────► │
//!  │ ◄─────────────────── Part, Part, Part  │  until 64 KiB are used
//!  │ Credit 1 MiB more ───────────────────► │  as the program reads
//!  │ ◄─────────────────────── Part … End    │
//! ```
//!
//! `Credit` has the total since the start of the response, so a lost or reordered one does no harm.
//!
//! A fixed window would limit a response to one window per round trip. So on a long link the caller tunes it as Linux tunes
//! the receive buffer of TCP, to twice what the program reads in a round trip. See [`Tuning`].

use core::time::Duration;

use serde::{Deserialize, Serialize};
use swim_core::Instant;

/// Window at the start of a response, in bytes.
pub(crate) const INITIAL_WINDOW: u64 = 64 << 10;
/// Window of a caller that reads, in bytes, unless it has grown.
const WINDOW: u64 = 1 << 20;
/// Sum of the windows of all members that respond to one call, unless they are smaller than [`INITIAL_WINDOW`] each.
const TOTAL_WINDOW: u64 = 16 << 20;
/// Number of bytes by which the windows of all calls of a member together may exceed [`WINDOW`].
pub(crate) const GROWTH_MAX: u64 = 64 << 20;
/// Shortest round trip at which a window grows. Below it, [`WINDOW`] carries over 100 MB/s, and the measured round trip is
/// mostly the delay of schedulers.
const LONG_ROUND_TRIP: Duration = Duration::from_millis(5);

/// Returns the number of bytes that a part uses of the window. Not only its length, so that empty parts are limited,
/// too.
pub(crate) fn part_size(body: &[u8]) -> u64 {
    body.len() as u64 + 64
}

/// Number of a part, from 0. A gap shows that parts were lost with a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PartNumber(u32);

impl PartNumber {
    fn next(self) -> Self {
        Self(self.0.wrapping_add(1))
    }
}

/// The parts received from one member.
#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(crate) struct ReceivedParts {
    /// `None` before the first part, and for a member that does not number them.
    next: Option<PartNumber>,
    received: u64,
    read: u64,
    /// Total number of bytes that the member may send.
    credit: u64,
    tuning: Tuning,
}

/// Sizes the window of one response from the rate at which the program reads it.
#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
struct Tuning {
    /// Number of bytes by which the window exceeds [`WINDOW`].
    growth: u64,
    /// The largest growth so far. It counts against [`GROWTH_MAX`] until the call is removed, because credit cannot be revoked.
    reserved: u64,
    /// Shortest time from a credit until a part that needed it. Pings alone would not do: most members of a large cluster have
    /// never been pinged.
    round_trip: Option<Duration>,
    /// Time of the credit that is being timed, and the total that the member could send without it.
    timed_credit: Option<(Instant, u64)>,
    /// Start of the current measurement, and the bytes that had been read by then.
    period: Option<(Instant, u64)>,
    /// Whether the program has run out of parts during that measurement.
    has_kept_up: bool,
}

/// The circumstances in which the program reads a part.
#[derive(Clone, Copy)]
pub(crate) struct ReadContext {
    pub(crate) now: Instant,
    /// Number of members that respond to the call.
    pub(crate) members: usize,
    /// The round trip of pings to the member, if it is known.
    pub(crate) pinged: Option<Duration>,
    /// Number of bytes by which the window may grow beyond its [reservation](ReceivedParts::reserved).
    pub(crate) spare: u64,
}

/// A reason to end a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PartsError {
    /// A part was lost.
    Gap,
    /// The member has sent more than the caller accepts unread.
    Unread,
}

impl ReceivedParts {
    /// Checks the number of a part, or of the end.
    pub(crate) fn check_number(&mut self, part: PartNumber) -> Result<(), PartsError> {
        let is_next = self.next.unwrap_or_default() == part;
        self.next = Some(part.next());
        if is_next { Ok(()) } else { Err(PartsError::Gap) }
    }

    /// Records a part that the program has not read yet.
    pub(crate) fn add(&mut self, now: Instant, size: u64, max_message: u64) -> Result<(), PartsError> {
        if self.received - self.read > max_message.max(WINDOW + self.tuning.reserved) {
            return Err(PartsError::Unread);
        }
        self.tuning.on_part(now, self.received);
        self.received += size;
        Ok(())
    }

    /// Returns the number of bytes that this response takes of [`GROWTH_MAX`].
    pub(crate) fn reserved(&self) -> u64 {
        self.tuning.reserved
    }

    /// Records that the program has read a part. Returns the new credit for the member, if one is due.
    pub(crate) fn on_read(&mut self, size: u64, context: ReadContext) -> Option<u64> {
        self.read = self.received.min(self.read + size);
        self.tuning.has_kept_up |= self.read == self.received;
        let share = TOTAL_WINDOW / context.members.max(1) as u64;
        let growth_max = share.saturating_sub(WINDOW);
        self.tuning.resize(self.read, growth_max, context);
        // A grown window is renewed as often as the usual one, so that nearly all of it is in flight.
        let usual = share.clamp(INITIAL_WINDOW, WINDOW);
        let window = usual + self.tuning.growth.min(growth_max);
        if self.credit.saturating_sub(self.read) > window - usual / 2 {
            return None;
        }
        self.tuning.timed_credit.get_or_insert((context.now, self.credit.max(INITIAL_WINDOW)));
        self.credit = self.read + window;
        Some(self.credit)
    }
}

impl Tuning {
    /// Takes a sample of the round trip if a part that starts at this offset has needed the timed credit.
    fn on_part(&mut self, now: Instant, offset: u64) {
        if let Some((sent, _)) = self.timed_credit.take_if(|&mut (_, before)| offset >= before) {
            let sample = now.since(sent);
            self.round_trip = Some(self.round_trip.map_or(sample, |shortest| shortest.min(sample)));
        }
    }

    /// Adjusts the growth once per round trip. `read` is the total number of bytes that the program has read.
    fn resize(&mut self, read: u64, growth_max: u64, context: ReadContext) {
        let Some(sampled) = self.round_trip else { return };
        // A sample includes the time that the handler takes for a part.
        let round_trip = context.pinged.map_or(sampled, |pinged| pinged.min(sampled));
        if round_trip < LONG_ROUND_TRIP {
            return;
        }
        let Some((start, read_before)) = self.period else { return self.start_period(context.now, read) };
        let elapsed = context.now.since(start);
        if elapsed < round_trip {
            return;
        }
        let per_round_trip = u128::from(read - read_before) * round_trip.as_nanos() / elapsed.as_nanos();
        // Twice the rate lets TCP speed up, too. Up to half a usual window has been read and not yet credited.
        let wanted = u64::try_from(2 * per_round_trip).unwrap_or(u64::MAX).saturating_sub(WINDOW / 2);
        if self.has_kept_up {
            self.growth = self.growth.max(wanted.min(growth_max).min(self.reserved + context.spare));
            self.reserved = self.reserved.max(self.growth);
        } else {
            // The program is the bottleneck, so more credit would only queue parts here.
            self.growth = self.growth.min(wanted);
        }
        self.start_period(context.now, read);
    }

    fn start_period(&mut self, now: Instant, read: u64) {
        self.period = Some((now, read));
        self.has_kept_up = false;
    }
}

/// The parts sent in response to a request.
#[derive(Default)]
pub(crate) struct SentParts {
    next: PartNumber,
    bytes: u64,
    /// Total number of bytes that the caller accepts; `None` if it does not use flow control.
    credit: Option<u64>,
    /// Returned by `poll_ready` when the next part fits.
    pub(crate) waiting: Option<u64>,
}

impl SentParts {
    pub(crate) fn new(has_flow_control: bool) -> Self {
        Self { credit: has_flow_control.then_some(INITIAL_WINDOW), ..Self::default() }
    }

    /// Returns the number of the next part; `None` if the caller does not use flow control.
    pub(crate) fn next_number(&self) -> Option<PartNumber> {
        self.credit.map(|_| self.next)
    }

    pub(crate) fn add(&mut self, size: u64) {
        self.bytes += size;
        if self.credit.is_some() {
            self.next = self.next.next();
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    pub(crate) fn has_credit(&self) -> bool {
        match self.credit {
            Some(credit) => self.bytes < credit,
            // The caller does not use flow control.
            None => true,
        }
    }

    /// Returns the number that [`waiting`](Self::waiting) was set to, if the next part fits now.
    pub(crate) fn on_credit(&mut self, credit: u64) -> Option<u64> {
        self.credit = self.credit.max(Some(credit));
        if self.has_credit() { self.waiting.take() } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the largest window of an eager reader on a link that carries all credit in one round trip.
    fn largest_window() -> u64 {
        let (mut parts, mut now) = (ReceivedParts::default(), Instant::ZERO);
        let (mut credit, mut largest) = (INITIAL_WINDOW, 0);
        for _ in 0..20 {
            now = now + Duration::from_millis(240);
            let arriving = credit;
            while parts.received < arriving {
                assert_eq!(parts.add(now, INITIAL_WINDOW, 0), Ok(()));
                let spare = GROWTH_MAX - parts.reserved();
                let context = ReadContext { now, members: 1, pinged: None, spare };
                credit = parts.on_read(INITIAL_WINDOW, context).unwrap_or(credit);
                largest = largest.max(credit - parts.read);
            }
        }
        largest
    }

    #[test]
    fn the_window_on_a_long_link_grows_to_the_total_and_no_further() {
        assert_eq!(largest_window(), TOTAL_WINDOW);
    }
}
