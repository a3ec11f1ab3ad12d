//! What the ends of earlier calls to any member say about a topic: whether it is overloaded, and which members keep failing.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use super::balance::Candidate;
use super::failures::{Failures, Place};
use super::table::{Call, Callee, SentRequest};
use super::{Calls, any};
use crate::call_error::{CallError, CallErrorKind};
use crate::context::Context;
use crate::overload::RecentJobs;
use crate::topic::TopicKey;

/// Maximum number of topics with a history.
const TOPICS_MAX: usize = 4_096;
/// Maximum number of warnings that the program has not taken.
const WARNINGS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct History {
    topics: BTreeMap<TopicKey, TopicHistory>,
    /// By the call whose failure has caused each.
    warnings: BTreeMap<u64, String>,
}

#[derive(Default)]
struct TopicHistory {
    /// Number of calls so far.
    calls: u64,
    jobs: RecentJobs,
    failures: Failures,
}

impl History {
    /// Returns the number of a new call among those on its topic.
    pub(super) fn on_call(&mut self, now: Instant, topic: TopicKey, timeout: Duration) -> u64 {
        if self.topics.len() >= TOPICS_MAX && !self.topics.contains_key(&topic) {
            self.topics.clear();
        }
        let history = self.topics.entry(topic).or_default();
        if history.calls == 0 {
            history.jobs.on_idle(now, timeout);
        }
        history.calls += 1;
        history.calls
    }

    fn overloaded(&self, topic: TopicKey) -> Option<&RecentJobs> {
        self.topics.get(&topic).map(|history| &history.jobs).filter(|jobs| jobs.is_overloaded())
    }

    /// Returns the time that a call needs to keep its place in the order; zero without overload.
    pub(super) fn time_needed(&self, topic: TopicKey) -> Duration {
        match self.overloaded(topic) {
            // A caller may have seen only a few jobs, and more time than needed does no harm then.
            Some(jobs) if jobs.is_lasting() => jobs.time_needed().saturating_mul(2),
            Some(jobs) => jobs.time_needed(),
            None => Duration::ZERO,
        }
    }

    /// Returns the time below which a call is not worth beginning; zero without overload.
    pub(super) fn least_time(&self, topic: TopicKey) -> Duration {
        self.overloaded(topic).and_then(RecentJobs::shortest).unwrap_or_default()
    }
}

impl Calls {
    pub(super) fn record_response(&mut self, cx: &Context, sent: &SentRequest, member: MemberId) {
        let Some(history) = self.history.topics.get_mut(&sent.topic) else { return };
        history.jobs.on_finished(cx.now.since(sent.sent));
        history.failures.on_response(cx.now, member);
        // Only now is it certain that the member has not returned the request.
        if let Some(call) = self.table.get(sent.call)
            && call.to == Callee::Any
            && !call.has_waited_for_room
        {
            history.jobs.on_idle(sent.sent, call.options.timeout);
        }
    }

    /// Removes the candidates that are on trial and have no turn, unless there are no others.
    pub(super) fn spare_failing(&self, cx: &Context, call: &Call, candidates: &mut Vec<Candidate>) {
        let topic = call.topic.raw();
        let Some(TopicHistory { calls, failures, .. }) = self.history.topics.get(&topic) else { return };
        if failures.is_empty() || !candidates.iter().any(|it| it.serves && !failures.is_on_trial(it.id)) {
            return;
        }
        let place = Place { number: call.number, last: *calls };
        // Time without a response shows that the queue stands still only if this caller has expected one.
        let timeout = call.options.timeout;
        let owed = candidates.iter().filter_map(|it| self.balance.owes_since(topic, it.id));
        let expected_since = owed.fold(call.deadline - timeout, Instant::min);
        let is_stuck = call.has_waited_for_room && cx.now.since(expected_since) >= timeout / 4;
        let may_try = |member| {
            let has_turn = failures.has_turn(cx.now, member, place);
            let is_last_resort = is_stuck && failures.is_last_resort(cx.now, member, timeout);
            match self.balance.last_request(topic, member) {
                None => has_turn || is_last_resort,
                // Only older requests are open. They may be long jobs, beside which a wrong verdict would idle the other slots.
                Some(sent) if failures.has_failed_since(member, sent) => {
                    has_turn && failures.is_in_doubt(member) || is_last_resort
                }
                // One trial at a time.
                Some(_) => false,
            }
        };
        candidates.retain(|it| !failures.is_on_trial(it.id) || may_try(it.id));
    }

    /// Records that a member has not answered a request that may have run.
    pub(super) fn record_failure(
        &mut self,
        cx: &mut Context,
        sent: &SentRequest,
        member: MemberId,
        error: &CallError,
    ) {
        let Some(call) = self.table.get(sent.call).filter(|call| call.to == Callee::Any) else { return };
        if call.options.ignores_failures {
            return;
        }
        let Some(history) = self.history.topics.get_mut(&sent.topic) else { return };
        let receivers = Arc::clone(cx.subscriptions.callees(&cx.node, cx.now, &call.topic));
        let candidates = any::candidates(cx, &receivers, call.among.as_deref(), &[]);
        let serving: Vec<MemberId> = candidates.iter().filter(|it| it.serves).map(|it| it.id).collect();
        let place = Place { number: call.number, last: history.calls };
        let run = history.failures.on_failure(cx.now, member, sent.sent, place, &serving);
        history.failures.retain(|member| cx.is_live(member));
        if let Some((run, member)) = run.zip(cx.node.member_by_id(member)) {
            if self.history.warnings.len() == WARNINGS_MAX {
                self.history.warnings.pop_first();
            }
            let warning = format!(
                "the member {:?} has failed {run} calls in a row while others respond, so it gets few calls until it \
                 responds again; check its handler. The last error was {:?}",
                member.name().as_str(),
                format!("{error}"),
            );
            self.history.warnings.insert(sent.call, warning);
        }
    }

    /// Records that a call ends at its deadline.
    pub(super) fn record_timeout(&mut self, cx: &mut Context, id: u64) {
        let Some(call) = self.table.get(id).filter(|call| call.to == Callee::Any) else { return };
        let Some(history) = self.history.topics.get_mut(&call.topic.raw()) else { return };
        if self.table.is_unbound(id) {
            return history.jobs.on_missed(cx.now);
        }
        let requests = self.table.requests_of(id);
        let Some((_, sent)) = requests.into_iter().find(|(_, sent)| sent.waits_for.is_none()) else { return };
        let taken = cx.now.since(sent.sent);
        // It may have hung. Jobs are expected to take at most a quarter of their timeout.
        history.jobs.on_cut_off(taken.min(call.options.timeout / 4));
        // A job that has had almost all of its time, or more than any other has needed, is too long. That is no overload.
        if taken < history.jobs.longest().min(call.options.timeout * 3 / 4) {
            let was_risked = history.jobs.is_overloaded() && !history.jobs.is_lasting();
            history.jobs.on_missed(cx.now);
            // A burst begins jobs that may lack time, which is not the fault of their member.
            if was_risked {
                return;
            }
        }
        for &member in &sent.to {
            self.record_failure(cx, &sent, member, &CallErrorKind::TimedOut.into());
        }
    }

    pub(crate) fn take_warning(&mut self, call: u64) -> Option<String> {
        self.history.warnings.remove(&call)
    }
}
