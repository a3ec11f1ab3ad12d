//! A circuit breaker for each member that keeps failing calls to any member, while others do not. Such a member is always
//! free, so it would get most jobs.
//!
//! ```text
//!  closed ── a run of failures that is unlikely at the best other member's rate ──► open
//!     ▲                                                                               │ half-open: one probe at a time, with
//!     └─────────────── a response, or a run of failures at all members ───────────────┘ pauses, and half of its share
//! ```
//!
//! A failure is an error of the handler, or a timeout. The requests may be the cause, too, and then all members fail them at
//! the same rate. That is why a member is only compared with the others.
//!
//! A circuit opens after at least three failures in a row. The pause between probes then doubles from 20 ms to 1 s, and the
//! member gets at most half of an even share of the calls. A waiting call also becomes a probe once the caller has expected a
//! response in vain for 25 % of the call's timeout. That pause doubles with each failed probe, too.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use crate::calls::balance::{Balance, Candidate};
use crate::calls::call::Call;

/// Minimum number of failures in a row that opens a circuit.
const RUN_MIN: u32 = 3;
/// Maximum probability of that run for a member that is as good as the best one.
const UNLIKELY: f32 = 0.001;
/// Weight of one call in a member's rate of failures.
const WEIGHT: f32 = 1.0 / 16.0;
/// Pause before the first probe. It doubles, and is short at first, so that a false positive costs little.
const PAUSE: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Number of probes that a member can get ahead of its turn, while calls wait. Otherwise a member that has recovered could
/// idle beside a queue of long jobs.
const PROBES_AHEAD: u64 = 3;
/// Number of failed probes after which the member is reported.
const PROBES_REPORTED: u32 = 2;

/// The circuits of the members that serve one topic.
#[derive(Default)]
pub(super) struct CircuitBreaker {
    /// Number of calls so far.
    calls: u64,
    /// Only members that have failed lately.
    members: BTreeMap<MemberId, Record>,
    last_response: Instant,
}

#[derive(Clone, Copy, Default)]
struct Record {
    rate: f32,
    /// Number of failures since the last response.
    run: u32,
    open: Option<Open>,
}

/// An open circuit.
#[derive(Clone, Copy)]
struct Open {
    since: Instant,
    /// Number of calls that have failed since then, and were sent after it.
    failed: u32,
    last_failure: Instant,
    /// Time at which the newest of the failed requests was sent.
    last_sent: Instant,
    /// Position of the call on the topic with which the member has its next turn.
    turn: u64,
    /// Number of calls between two turns.
    interval: u64,
    is_reported: bool,
}

impl CircuitBreaker {
    /// Removes the candidates that may not get the call at this position, unless there are no others.
    pub(super) fn filter(
        &self,
        now: Instant,
        balance: &Balance,
        call: &Call,
        position: u64,
        candidates: &mut Vec<Candidate>,
    ) {
        if self.members.is_empty() || !candidates.iter().any(|it| it.serves && self.open(it.id).is_none()) {
            return;
        }
        // Time without a response shows that the queue stands still only if this caller has expected one.
        let topic = call.topic.raw();
        let timeout = call.options.timeout;
        let owed = candidates.iter().filter_map(|it| balance.owes_since(topic, it.id));
        let expected_since = owed.fold(call.started(), Instant::min);
        let is_stuck = call.has_waited_for_slot && now.since(expected_since) >= timeout / 4;
        candidates.retain(|candidate| {
            let Some(open) = self.open(candidate.id) else { return true };
            let has_turn = self.has_turn(now, open, position);
            let is_last_resort = is_stuck && self.is_last_resort(now, open, timeout);
            match balance.last_request(topic, candidate.id) {
                None => has_turn || is_last_resort,
                // Only requests from before a failure are open. They may be long jobs, beside which a false positive would
                // idle the other slots. After so few failed probes, bad requests may still be the cause.
                Some(sent) if open.last_sent >= sent => {
                    has_turn && u64::from(open.failed) <= PROBES_AHEAD || is_last_resort
                }
                // One probe at a time.
                Some(_) => false,
            }
        });
    }

    fn open(&self, member: MemberId) -> Option<Open> {
        self.members.get(&member)?.open
    }

    /// Returns whether the call at this position may be a probe.
    fn has_turn(&self, now: Instant, open: Open, position: u64) -> bool {
        let pause = PAUSE.saturating_mul(2_u32.saturating_pow(open.failed)).min(PAUSE_MAX);
        now.since(open.last_failure) >= pause
            && open.turn <= self.calls.min(position + PROBES_AHEAD * open.interval)
    }

    /// Returns whether a waiting call may be a probe out of turn, because the queue has stood still for a good part of the
    /// call's timeout. Few calls bring no turn, and would expire beside a member that has only refused bad requests. While
    /// others respond, the call is safer with them.
    fn is_last_resort(&self, now: Instant, open: Open, timeout: Duration) -> bool {
        let pause = (timeout / 4).saturating_mul(2_u32.saturating_pow(open.failed));
        now.since(open.last_failure.max(self.last_response)) >= pause
    }

    /// Returns the position of a new call.
    pub(super) fn on_call(&mut self) -> u64 {
        self.calls += 1;
        self.calls
    }

    pub(super) fn on_response(&mut self, now: Instant, member: MemberId) {
        self.last_response = now;
        let Some(record) = self.members.get_mut(&member) else { return };
        *record = Record { rate: record.rate * (1.0 - WEIGHT), run: 0, open: None };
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
        position: u64,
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
            self.close_all(serving);
            return None;
        };
        // A bound on the work. Longer runs at a rate of over 90 % prove nothing, anyway.
        let probability: f32 = (0..record.run.min(64)).map(|_| best_rate).product();
        if record.open.is_none() && probability >= UNLIKELY {
            return None;
        }
        let open = record.open.get_or_insert(Open {
            since: now,
            failed: 0,
            last_failure: now,
            last_sent: sent,
            turn: 0,
            interval: 0,
            is_reported: false,
        });
        open.failed = open.failed.saturating_add(u32::from(sent > open.since));
        open.last_failure = now;
        open.last_sent = open.last_sent.max(sent);
        open.interval = 2 * serving.len() as u64;
        open.turn = open.turn.max(position).min(self.calls) + open.interval;
        let is_proven = open.failed >= PROBES_REPORTED && self.last_response > open.since;
        (is_proven && !core::mem::replace(&mut open.is_reported, true)).then_some(record.run)
    }

    /// Closes the circuits of members that all fail. Their rates stay, so each needs a longer run to open again.
    fn close_all(&mut self, members: &[MemberId]) {
        for member in members {
            if let Some(record) = self.members.get_mut(member) {
                *record = Record { run: 0, open: None, ..*record };
            }
        }
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(MemberId) -> bool) {
        self.members.retain(|&member, _| keeps(member));
    }
}
