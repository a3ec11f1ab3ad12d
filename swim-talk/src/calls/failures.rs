//! Members that keep failing calls to any member, while others do not. Such a member is always free, so it would get most jobs.
//!
//! ```text
//!  Trusted ── a run of failures that is unlikely at the best other member's rate ──► OnTrial
//!     ▲                                                                                 │ one call at a time, with pauses,
//!     └──────────────── a response, or a run of failures at all members ────────────────┘ and half of its share
//! ```
//!
//! A failure is an error of the handler, or a timeout. The requests may be the cause, too, and then all members fail them at
//! the same rate. That is why a member is only compared with the others.

use alloc::collections::BTreeMap;
use core::time::Duration;

use swim_core::{Instant, MemberId};

/// Minimum number of failures in a row that puts a member on trial.
const RUN_MIN: u32 = 3;
/// Maximum probability of that run for a member that is as good as the best one.
const UNLIKELY: f32 = 0.001;
/// Weight of one call in a member's rate of failures.
const WEIGHT: f32 = 1.0 / 16.0;
/// Pause before the first trial. It doubles, and is short at first, so that a wrong verdict costs little.
const PAUSE: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Number of trials that a member can get ahead of its turn, while calls wait. Otherwise a member that has recovered could
/// idle beside a queue of long jobs.
const TRIALS_AHEAD: u64 = 3;
/// Number of failed trials after which the member is reported.
const TRIALS_REPORTED: u32 = 2;

/// The failures on one topic.
#[derive(Default)]
pub(super) struct Failures {
    /// Only members that have failed lately.
    members: BTreeMap<MemberId, Record>,
    last_response: Instant,
}

#[derive(Clone, Copy, Default)]
struct Record {
    rate: f32,
    /// Number of failures since the last response.
    run: u32,
    trial: Option<Trial>,
}

#[derive(Clone, Copy)]
struct Trial {
    since: Instant,
    /// Number of calls that have failed since then, and were sent after it.
    failed: u32,
    last_failure: Instant,
    /// Time at which the newest of the failed requests was sent.
    last_sent: Instant,
    /// Number of the call on the topic with which the member has its next turn.
    turn: u64,
    /// Number of calls between two turns.
    interval: u64,
    is_reported: bool,
}

/// The place of a call among those on its topic.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) number: u64,
    /// Number of the latest call.
    pub(super) last: u64,
}

impl Failures {
    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    fn trial(&self, member: MemberId) -> Option<Trial> {
        self.members.get(&member)?.trial
    }

    pub(super) fn is_on_trial(&self, member: MemberId) -> bool {
        self.trial(member).is_some()
    }

    /// Returns whether a member has failed so few trials that bad requests may still be the cause.
    pub(super) fn is_in_doubt(&self, member: MemberId) -> bool {
        self.trial(member).is_some_and(|trial| u64::from(trial.failed) <= TRIALS_AHEAD)
    }

    /// Returns whether a member on trial has failed a request from this time or a later one.
    pub(super) fn has_failed_since(&self, member: MemberId, sent: Instant) -> bool {
        self.trial(member).is_some_and(|trial| trial.last_sent >= sent)
    }

    /// Returns whether a member on trial may get this call.
    pub(super) fn has_turn(&self, now: Instant, member: MemberId, place: Place) -> bool {
        let Some(trial) = self.trial(member) else { return false };
        let pause = PAUSE.saturating_mul(2_u32.saturating_pow(trial.failed)).min(PAUSE_MAX);
        now.since(trial.last_failure) >= pause
            && trial.turn <= place.last.min(place.number + TRIALS_AHEAD * trial.interval)
    }

    /// Returns whether a member on trial may get a waiting call out of turn, because the queue has stood still for a good part
    /// of the call's timeout. Few calls bring no turn, and would expire beside a member that has only refused bad requests.
    /// While others respond, the call is safer with them.
    pub(super) fn is_last_resort(&self, now: Instant, member: MemberId, timeout: Duration) -> bool {
        let Some(trial) = self.trial(member) else { return false };
        let pause = (timeout / 4).saturating_mul(2_u32.saturating_pow(trial.failed));
        now.since(trial.last_failure.max(self.last_response)) >= pause
    }

    pub(super) fn on_response(&mut self, now: Instant, member: MemberId) {
        self.last_response = now;
        let Some(record) = self.members.get_mut(&member) else { return };
        *record = Record { rate: record.rate * (1.0 - WEIGHT), run: 0, trial: None };
        if record.rate < UNLIKELY {
            self.members.remove(&member);
        }
    }

    /// Records the failure of a request from the time `sent`. `serving` are the members that could have got it. Returns the
    /// length of the member's run if that is to be reported, which happens once.
    pub(super) fn on_failure(
        &mut self,
        now: Instant,
        member: MemberId,
        sent: Instant,
        place: Place,
        serving: &[MemberId],
    ) -> Option<u32> {
        let others = serving.iter().filter(|&&other| other != member);
        let others = others.map(|other| self.members.get(other).copied().unwrap_or_default());
        let best_rate = others.filter(|other| other.run < RUN_MIN).map(|other| other.rate).reduce(f32::min);
        let record = self.members.entry(member).or_default();
        record.rate += (1.0 - record.rate) * WEIGHT;
        record.run = record.run.saturating_add(1);
        if record.run < RUN_MIN {
            return None;
        }
        let Some(best_rate) = best_rate else {
            self.acquit(serving);
            return None;
        };
        // A bound on the work. Longer runs at a rate of over 90 % prove nothing, anyway.
        let probability: f32 = (0..record.run.min(64)).map(|_| best_rate).product();
        if record.trial.is_none() && probability >= UNLIKELY {
            return None;
        }
        let trial = record.trial.get_or_insert(Trial {
            since: now,
            failed: 0,
            last_failure: now,
            last_sent: sent,
            turn: 0,
            interval: 0,
            is_reported: false,
        });
        trial.failed = trial.failed.saturating_add(u32::from(sent > trial.since));
        trial.last_failure = now;
        trial.last_sent = trial.last_sent.max(sent);
        trial.interval = 2 * serving.len() as u64;
        trial.turn = trial.turn.max(place.number).min(place.last) + trial.interval;
        let is_proven = trial.failed >= TRIALS_REPORTED && self.last_response > trial.since;
        (is_proven && !core::mem::replace(&mut trial.is_reported, true)).then_some(record.run)
    }

    /// Ends the runs of members that all fail. Their rates stay, so each needs a longer run for the next trial.
    fn acquit(&mut self, members: &[MemberId]) {
        for member in members {
            if let Some(record) = self.members.get_mut(member) {
                *record = Record { run: 0, trial: None, ..*record };
            }
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(MemberId) -> bool) {
        self.members.retain(|&member, _| keeps(member));
    }
}
