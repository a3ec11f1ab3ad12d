//! The functions of [`Talk`] for locks.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MetricKind, Metrics};

use super::Talk;
use crate::context::Context;
use crate::locks::{
    ClaimId, ClaimState, LockError, LockInfo, LockSettings, LockStatus, Locks, VoterRecord, VoterState,
};

/// # Locks
///
/// Each lease has a fencing token. An adapter writes the voter's file and detects a suspended host. A custom event loop
/// [must do both itself](Self::open_locks).
impl Talk {
    /// Starts to use locks, and to vote if this member is in the list.
    ///
    /// `date` is the time since 1970. Tokens continue from it if too few voters have a counter.
    ///
    /// # The clock
    ///
    /// A lock has one holder only if `now` runs within 10 % of the true rate, **also while the host is suspended**. On Linux
    /// `CLOCK_BOOTTIME` does, and on macOS `CLOCK_MONOTONIC`. `std::time::Instant` stands still on both, so a loop that uses it
    /// must call [`on_host_suspended`](Self::on_host_suspended) after a suspend, before it continues its work. Pass a fresh
    /// time to [`claim_state`](Self::claim_state) before each step of that work.
    ///
    /// # The disk
    ///
    /// Tokens rise whatever the dates are only if each voter has its own file. Such a voter passes the
    /// [`record`](VoterRecord::load) that it has just written, and from then on writes that of each
    /// [`Notice::SaveVoterRecord`](crate::Notice::SaveVoterRecord). A write must outlast a power failure before it is reported:
    /// write a temporary file, `fsync` it, rename it, and `fsync` the folder. Other members pass `None`.
    ///
    /// # Errors
    ///
    /// [`LockError::AlreadyOpen`], [`LockError::Leaving`], and [`LockError::Register`] if the node has no room for a topic.
    #[doc(alias = "leader")]
    pub fn open_locks(
        &mut self,
        now: Instant,
        settings: LockSettings,
        record: Option<VoterRecord>,
        date: Duration,
    ) -> Result<(), LockError> {
        if self.locks.is_some() {
            return Err(LockError::AlreadyOpen);
        }
        if !self.cx.is_running() {
            return Err(LockError::Leaving);
        }
        self.begin(now);
        self.locks = Some(Box::new(Locks::open(&mut self.cx, settings, record, date)?));
        self.process(now);
        Ok(())
    }

    /// Returns the settings of [`open_locks`](Self::open_locks).
    #[must_use]
    pub fn lock_settings(&self) -> Option<&LockSettings> {
        self.locks.as_ref().map(|locks| &locks.settings)
    }

    /// Lets later claims without a timeout keep waiting while a voter's settings differ, as during a reconfiguration.
    /// They then cause a [warning](crate::Notice::Warning) instead of [`LockError::Mismatch`]. Call it after
    /// [`open_locks`](Self::open_locks).
    pub fn keep_waiting_for_locks(&mut self) {
        if let Some(locks) = &mut self.locks {
            locks.keeps_waiting = true;
        }
    }

    /// Queues a claim for a lock. Each claim must be [released](Self::release_claim), whatever its state.
    ///
    /// With a timeout, the claim fails when that has passed. The voters get at least 1 s to respond. A timeout of zero is a
    /// *try*: while most voters respond, it waits until it has the lock or knows its holder, for at most two leases more.
    ///
    /// A member that [leaves](Self::leave) accepts claims as long as it waits for open requests, whose handlers may need locks.
    ///
    /// # Errors
    ///
    /// [`LockError::NotOpen`], [`LockError::InvalidName`], [`LockError::TooManyClaims`] and [`LockError::Leaving`].
    pub fn claim_lock(
        &mut self,
        now: Instant,
        name: &str,
        timeout: Option<Duration>,
    ) -> Result<ClaimId, LockError> {
        if self.locks.is_none() && !self.cx.is_running() {
            return Err(LockError::Leaving);
        }
        let claim =
            self.with_locks(now, |locks, cx| locks.claim(cx, name, timeout)).ok_or(LockError::NotOpen)??;
        self.notices.claims.insert(claim);
        Ok(claim)
    }

    /// Returns the state of a claim at this time.
    pub fn claim_state(&mut self, now: Instant, claim: ClaimId) -> ClaimState {
        if self.cx.node.has_left() || self.cx.node.ended_by().is_some() {
            return ClaimState::Ended(LockError::Leaving);
        }
        // Programs ask before each step of their work, so nothing is processed unless it is due.
        if self.next_lock_deadline().is_some_and(|at| at <= now.max(self.cx.now)) {
            self.process(now);
        }
        self.locks
            .as_ref()
            .map_or(ClaimState::Ended(LockError::NotOpen), |locks| locks.state(&self.cx, claim))
    }

    /// Ends a claim, after all work under it has ended. The next waiter gets the lock at once.
    pub fn release_claim(&mut self, now: Instant, claim: ClaimId) {
        self.with_locks(now, |locks, cx| locks.release(cx, claim));
        self.notices.claims.remove(&claim);
    }

    /// Ends a claim under which work may go on. The next waiter gets the lock after the end of the lease, even if a
    /// release follows.
    pub fn abandon_claim(&mut self, now: Instant, claim: ClaimId) {
        self.with_locks(now, |locks, cx| locks.abandon(cx, claim));
        self.notices.claims.remove(&claim);
    }

    /// Returns whether this member has a claim.
    #[must_use]
    pub(crate) fn has_claims(&self) -> bool {
        self.locks.as_ref().is_some_and(|locks| locks.has_claims())
    }

    /// Ends all leases, because `now` has not counted a time in which the host was suspended.
    pub fn on_host_suspended(&mut self, now: Instant) {
        self.with_locks(now, Locks::on_suspended);
    }

    /// Returns the states of the voters and the numbers of claims; `None` before [`open_locks`](Self::open_locks).
    #[must_use]
    pub fn lock_status(&self) -> Option<LockStatus> {
        self.locks.as_ref().map(|locks| locks.status(&self.cx))
    }

    /// Returns the content that the voter's file needs, if it has another one.
    #[must_use]
    pub fn unsaved_voter_record(&self) -> Option<VoterRecord> {
        self.locks.as_ref()?.unsaved_record()
    }

    /// Returns the number that [`poll_ready`](swim_core::Machine::poll_ready) returns when a record becomes unsaved.
    #[must_use]
    pub fn voter_record_number(&self) -> Option<u64> {
        self.locks.as_ref().map(|locks| locks.record_number)
    }

    /// Reports that a record is written and flushed, or with `None` that this has failed. The voter then grants nothing
    /// until a write succeeds.
    pub fn on_voter_record_written(&mut self, now: Instant, record: Option<&VoterRecord>) {
        self.with_locks(now, |locks, cx| locks.on_record_written(cx, record));
        self.notices.on_record_written(now, record.is_some());
    }

    /// Asks the voters for all locks. Returns the number of the listing, which [`poll_ready`](swim_core::Machine::poll_ready)
    /// returns when it may be complete. Each listing must be [ended](Self::end_lock_listing).
    ///
    /// # Errors
    ///
    /// [`LockError::NotOpen`].
    pub fn list_locks(&mut self, now: Instant) -> Result<u64, LockError> {
        self.with_locks(now, Locks::start_listing).ok_or(LockError::NotOpen)
    }

    /// Returns the locks once most voters have responded, or [`LockError::NoMajority`] after 2 s.
    #[must_use]
    pub fn poll_lock_listing(&self, listing: u64) -> Option<Result<Vec<LockInfo>, LockError>> {
        self.locks.as_ref()?.poll_listing(&self.cx, listing)
    }

    /// Ends [`list_locks`](Self::list_locks).
    pub fn end_lock_listing(&mut self, listing: u64) {
        if let Some(locks) = &mut self.locks {
            locks.end_listing(listing);
        }
    }

    fn with_locks<T>(
        &mut self,
        now: Instant,
        command: impl FnOnce(&mut Locks, &mut Context) -> T,
    ) -> Option<T> {
        self.begin(now);
        let result = command(self.locks.as_mut()?, &mut self.cx);
        self.process(now);
        Some(result)
    }

    pub(super) fn next_lock_deadline(&self) -> Option<Instant> {
        self.locks.as_ref()?.next_deadline()
    }

    pub(super) fn add_lock_metrics(&self, metrics: &mut Metrics) {
        let Some(status) = self.lock_status() else { return };
        let claims = [("held", status.held), ("waiting", status.waiting)];
        metrics.each(
            "swim_lock_claims",
            MetricKind::Gauge,
            "Claims of this member for locks",
            "state",
            claims,
        );
        let help = "Leases that ended before their release";
        metrics.one("swim_lock_losses_total", MetricKind::Counter, help, status.lost);
        let is_ready = |state| u8::from(matches!(state, VoterState::Ready | VoterState::Unasked));
        let voters = status.voters.iter().map(|(name, state)| (name.as_str(), is_ready(*state)));
        let help = "Whether a voter grants locks, as far as this member knows";
        metrics.each("swim_lock_voter_ready", MetricKind::Gauge, help, "voter", voters);
    }
}
