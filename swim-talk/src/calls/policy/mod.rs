//! The heuristics of a job queue. Each one advises the routing of calls, and an option of the call turns it off.
//!
//! | policy | protects against | option |
//! |---|---|---|
//! | [`load_shedding`] | an overload in which each job starts too late to finish | `keep_order` |
//! | [`circuit_breaker`] | a broken member that is always free, and so gets most jobs | `ignore_failures` |
//! | [`crash_limit`] | a request that crashes one member after the other | `max_crashes` |
//!
//! The first two learn from the calls to any member on one topic. The third belongs to a single call.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use self::circuit_breaker::CircuitBreaker;
use self::load_shedding::LoadShedding;
use super::any;
use super::balance::{Balance, Candidate};
use super::call::{Call, Callee};
use super::state::{Request, State};
use crate::call_error::{CallError, CallErrorKind};
use crate::context::Context;
use crate::topic::TopicKey;

mod circuit_breaker;
pub(super) mod crash_limit;
mod load_shedding;

pub(super) use self::crash_limit::{Break, CrashLimit};
pub(super) use self::load_shedding::TimeNeeded;

/// Maximum number of topics with policies.
const TOPICS_MAX: usize = 4_096;
/// Maximum number of warnings that the program has not taken.
const WARNINGS_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Policies {
    topics: BTreeMap<TopicKey, TopicPolicies>,
    /// By the call whose failure has caused each.
    warnings: BTreeMap<u64, String>,
}

struct TopicPolicies {
    shedding: LoadShedding,
    breaker: CircuitBreaker,
}

/// Advice.
impl Policies {
    pub(super) fn time_needed(&self, topic: TopicKey) -> TimeNeeded {
        self.topics.get(&topic).map(|topic| topic.shedding.time_needed()).unwrap_or_default()
    }

    /// Returns the time below which a call is shed; zero without overload.
    pub(super) fn least_time(&self, topic: TopicKey) -> Duration {
        self.topics.get(&topic).map_or(Duration::ZERO, |topic| topic.shedding.least_time())
    }

    /// Removes the candidates whose circuits are open, unless there are no others.
    pub(super) fn spare_failing(
        &self,
        now: Instant,
        balance: &Balance,
        call: &Call,
        candidates: &mut Vec<Candidate>,
    ) {
        if let Some(topic) = self.topics.get(&call.topic.raw())
            && let Callee::Any(to) = &call.to
        {
            topic.breaker.filter(now, balance, call, to.position, candidates);
        }
    }

    pub(super) fn take_warning(&mut self, call: u64) -> Option<String> {
        self.warnings.remove(&call)
    }
}

/// Observations.
impl Policies {
    /// Returns the position of a new call to any member among those on its topic.
    pub(super) fn on_call(&mut self, now: Instant, topic: TopicKey, timeout: Duration) -> u64 {
        if self.topics.len() >= TOPICS_MAX && !self.topics.contains_key(&topic) {
            self.topics.clear();
        }
        let new = || TopicPolicies {
            shedding: LoadShedding::new(now, timeout),
            breaker: CircuitBreaker::default(),
        };
        self.topics.entry(topic).or_insert_with(new).breaker.on_call()
    }

    pub(super) fn on_response(&mut self, now: Instant, call: &Call, request: Request, member: MemberId) {
        if let Some(topic) = self.topics.get_mut(&call.topic.raw()) {
            topic.shedding.on_response(now, call, request);
            topic.breaker.on_response(now, member);
        }
    }

    /// Records that a call expires in its current state.
    pub(super) fn on_timeout(&mut self, cx: &mut Context, id: u64, call: &Call) {
        let Some(topic) = self.topics.get_mut(&call.topic.raw()) else { return };
        match (&call.to, &call.state) {
            (Callee::Any(_), State::AllBusy(_)) => topic.shedding.on_unsent(cx.now),
            (Callee::Any(_), State::Sent(request)) => {
                if topic.shedding.on_timeout(cx.now, call, *request) {
                    return;
                }
                self.on_failure(cx, id, call, *request, request.peer, &CallErrorKind::TimedOut.into());
            }
            _ => {}
        }
    }

    /// Records that a member has failed a request that may have run.
    pub(super) fn on_failure(
        &mut self,
        cx: &mut Context,
        id: u64,
        call: &Call,
        request: Request,
        member: MemberId,
        error: &CallError,
    ) {
        let Callee::Any(to) = &call.to else { return };
        if call.options.ignores_failures {
            return;
        }
        let Some(TopicPolicies { breaker, .. }) = self.topics.get_mut(&call.topic.raw()) else { return };
        let receivers = Arc::clone(cx.subscriptions.callees(&cx.node, cx.now, &call.topic));
        let candidates = any::candidates(cx, &receivers, call.to.among(), &[]);
        let serving: Vec<MemberId> = candidates.iter().filter(|it| it.serves).map(|it| it.id).collect();
        let run = breaker.on_failure(cx.now, member, request.sent, to.position, &serving);
        breaker.retain(|member| cx.is_live(member));
        if let Some((run, member)) = run.zip(cx.node.member_by_id(member)) {
            if self.warnings.len() == WARNINGS_MAX {
                self.warnings.pop_first();
            }
            let warning = format!(
                "the member {:?} has failed {run} calls in a row while others respond, so it gets few calls until it \
                 responds again; check its handler. The last error was {:?}",
                member.name().as_str(),
                format!("{error}"),
            );
            self.warnings.insert(id, warning);
        }
    }
}
