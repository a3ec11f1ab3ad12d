//! How many requests to any member a caller may have open at one member.
//!
//! The member says how many of its *slots* the caller may use. For a quick handler the caller adds a *pipeline*, which grows
//! while responses are prompt, as in TCP Vegas. Further calls wait at the caller, and go to the first member with room.

use core::time::Duration;

use swim_core::Instant;

use crate::header::LateBinding;
use crate::requests::PER_MEMBER_MAX;

/// Time for which a request waits at a busy member, besides [`PATIENCE_ROUND_TRIPS`]: longer than the jitter of schedulers.
const PATIENCE: Duration = Duration::from_millis(10);
/// Handlers of up to half as many round trips are pipelined, so a slot is idle for at most a fifth of the time.
const PATIENCE_ROUND_TRIPS: u32 = 8;
const PATIENCE_MAX: Duration = Duration::from_secs(1);
/// Time after which a member without a slot for this caller is asked again, in case its offer was lost.
const REOPEN_AFTER: Duration = Duration::from_secs(3);

#[derive(Clone, Copy)]
pub(super) struct Slots {
    /// Number of open requests with [`LateBinding`].
    open: u16,
    share: Share,
    pipeline: u16,
    /// Number of requests that the member handles at a time; `None` until it has said so.
    total: Option<u16>,
}

budgets!(Slots { returns: [open], stays: [share, pipeline, total] });

/// The slots of a member that this caller may use.
#[derive(Clone, Copy)]
enum Share {
    Some(u16),
    NoneUntil(Instant),
}

impl Default for Slots {
    /// One slot. A member with more offers them when it gets the first request.
    fn default() -> Self {
        Self { open: 0, share: Share::Some(1), pipeline: 0, total: None }
    }
}

pub(super) fn patience(round_trip: Duration) -> Duration {
    PATIENCE_MAX.min(PATIENCE + round_trip.saturating_mul(PATIENCE_ROUND_TRIPS))
}

impl Slots {
    fn share(&self, now: Instant) -> u16 {
        match self.share {
            Share::Some(slots) => slots,
            Share::NoneUntil(until) => u16::from(until <= now),
        }
    }

    fn limit(&self, now: Instant) -> u16 {
        self.share(now).saturating_add(self.pipeline).min(PER_MEMBER_MAX)
    }

    pub(super) fn has_room(&self, now: Instant) -> bool {
        self.open < self.limit(now)
    }

    /// Returns whether the member has no slot for this caller, so that no response will make room.
    pub(super) fn is_closed(&self, now: Instant) -> bool {
        self.limit(now) == 0
    }

    pub(super) fn is_total_known(&self) -> bool {
        self.total.is_some()
    }

    /// Records a request, and returns its terms.
    pub(super) fn on_request(&mut self, now: Instant, patience: Duration) -> LateBinding {
        self.open = self.open.saturating_add(1);
        let share = self.share(now);
        LateBinding::new(if self.open >= share { share } else { u16::MAX }, patience)
    }

    /// Records a response that has taken `handling` at the member, with its wait there.
    /// `has_backlog` is set if calls wait for room.
    pub(super) fn on_response(
        &mut self,
        now: Instant,
        handling: Duration,
        patience: Duration,
        has_backlog: bool,
    ) {
        if handling > patience {
            self.pipeline /= 2;
        } else if handling <= patience / 2 && has_backlog && !self.is_closed(now) {
            // It doubles in each round trip, and grows twice as fast while there is hardly any wait.
            let step = if handling <= patience / 8 && self.pipeline > 0 { 3 } else { 1 };
            self.pipeline = PER_MEMBER_MAX.min(self.pipeline + step);
        }
    }

    pub(super) fn on_end(&mut self) {
        self.open = self.open.saturating_sub(1);
    }

    /// Keeps only the slots of the open requests, because the member has no other one for this caller.
    pub(super) fn on_full(&mut self, now: Instant) {
        self.pipeline = 0;
        self.share = match self.open.min(self.share(now)) {
            0 => Share::NoneUntil(now + REOPEN_AFTER),
            open => Share::Some(open),
        };
    }

    pub(super) fn on_offer(&mut self, now: Instant, free: u16, total: u16) {
        let total = total.max(1);
        self.total = Some(total);
        self.share = Share::Some(self.open.saturating_add(free).max(self.share(now)).min(total));
    }

    /// Allows a request again after a loss: the member may have forgotten that this caller waits.
    pub(super) fn reopen(&mut self) {
        if let Share::NoneUntil(_) = self.share {
            self.share = Share::Some(1);
        }
    }
}
