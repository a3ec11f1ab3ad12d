//! Judges a [history](crate::history) by the manual. It knows the plan and what the applications have seen, and nothing of the implementation.
//!
//! Each exemption has a comment that begins with `Manual:` and quotes its sentence. A test looks that sentence up.

mod calls;
mod facts;
mod jobs;
mod locks;
mod messages;
mod state;

use std::collections::BTreeMap;
use std::fmt;

pub use self::facts::Facts;
use crate::history::{Flush, Inbox, Message, Place, Process, Write};
use crate::plan::{How, Step, is_many};

macro_rules! laws {
    ($($law:ident: $promise:literal,)+) => {
        /// A promise of the manual.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Law {
            $(#[doc = $promise] $law,)+
        }

        impl Law {
            pub const ALL: &[Self] = &[$(Self::$law),+];

            #[must_use]
            pub fn promise(self) -> &'static str {
                match self {
                    $(Self::$law => $promise,)+
                }
            }
        }
    };
}

laws! {
    Once: "A message arrives at most once, and only at its receivers.",
    Accepted: "A message is refused only for a cause that the manual names.",
    Accounted: "Each message is delivered, reported as missed, or reported to its sender.",
    TrueMissed: "`Missed` counts only messages that were lost.",
    Lossless: "Between two running processes, nothing is lost under backpressure or within the limits.",
    Confirmed: "An inbox with backpressure delivers each message that a flush or a leave has confirmed.",
    Arrived: "A flush succeeds only after a message to one member has reached it, however long ago that was sent.",
    Job: "A confirmed job runs to its end, unless its worker crashes or reports that it could not leave cleanly.",
    PassedOn: "Without a fault, a job for any worker runs if one of them stays, however the others leave.",
    Counted: "A message reaches nobody if its sender was told of no receiver.",
    Taken: "Without a fault, a message for any one of several members reaches one.",
    InForce: "A subscription is in force after a flush, and for the replies to what its member sends afterwards.",
    Readable: "A value of a compatible type is readable.",
    Order: "The messages of a sender keep their order, across its restarts.",
    AtMostOnce: "A handler starts at most once, unless the call is idempotent.",
    NotRun: "No handler has started if `may_have_run` is false.",
    Response: "A response belongs to its call, and a stream is whole or ends with an error.",
    Answered: "Without a fault, a call that leaves enough time gets its response.",
    Served: "A call fails with `NoHandler` only if no member serves its topic.",
    Awaited: "A call waits for a server that has left, because that server may restart.",
    Drained: "A leave lets running requests finish.",
    Share: "One-way jobs leave most of a worker's time to waiting calls.",
    RunsToEnd: "With `run_to_end`, a handler finishes although its call is cancelled, and each of many members runs one.",
    Cancelled: "Dropping a call drops its handler.",
    Replaced: "A service ends when its topic is served again.",
    Steady: "A repeated call is as quick as the second one.",
    Durable: "After a successful flush or leave, a write outlives its writer.",
    Removed: "The key-values of a process end with the store of the next one.",
    Knows: "A member that claims to know the cluster has the state channels of the members that run.",
    Mirror: "A map that follows a watch ends equal to the source.",
    Current: "A reader catches up with a running writer.",
    Prompt: "Without a fault, a small change of key-values reaches each copy within a few round trips.",
    Ready: "`stores_ready` waits for the values of departed members, and fails only for a cause.",
    OneHolder: "A lock has one holder, and tokens rise.",
    Kept: "No lock is lost needlessly.",
    Fair: "Each of n waiters gets the lock within 2n grants.",
    Granted: "A waiter gets a free lock.",
    Majority: "A try and a listing reach the voters that run, even before the join.",
    Flushed: "Without a fault, a flush and a leave succeed.",
    OwnLoss: "A flush reports only the losses of its own member.",
    Rest: "Each step ends, nothing panics, and afterwards all queues are empty.",
}

/// The record of a history that a violation is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// Messages at an inbox.
    Messages,
    /// A message at its sender.
    Send(usize),
    Call(usize),
    /// A write, and the process that lacks it.
    Write {
        write: usize,
        reader: usize,
    },
    Reading(usize),
    Claim(usize),
    Flush(usize),
    Run,
}

#[derive(Clone, Debug)]
pub struct Violation {
    pub law: Law,
    pub subject: Subject,
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "broken law: {:?}: {} But {}.", self.law, self.law.promise(), self.text)
    }
}

#[derive(Debug, Default)]
pub struct Verdict {
    pub violations: Vec<Violation>,
    /// How often each law has demanded something.
    pub demands: BTreeMap<Law, u64>,
}

impl Verdict {
    fn demand(&mut self, law: Law, holds: bool, violation: impl FnOnce() -> (Subject, String)) {
        *self.demands.entry(law).or_default() += 1;
        if !holds {
            let (subject, text) = violation();
            self.violations.push(Violation { law, subject, text });
        }
    }
}

/// Checks all laws.
#[must_use]
pub fn judge(facts: &Facts<'_>) -> Verdict {
    let mut verdict = Verdict::default();
    let panic = facts.history.panic.clone();
    verdict.demand(Law::Rest, panic.is_none(), || (Subject::Run, panic.unwrap_or_default()));
    if verdict.violations.is_empty() {
        messages::judge(facts, &mut verdict);
        jobs::judge(facts, &mut verdict);
        calls::judge(facts, &mut verdict);
        state::judge(facts, &mut verdict);
        locks::judge(facts, &mut verdict);
        judge_flushes(facts, &mut verdict);
        judge_rest(facts, &mut verdict);
    }
    verdict
}

fn judge_flushes(facts: &Facts<'_>, verdict: &mut Verdict) {
    for (number, flush) in facts.history.flushes.iter().enumerate() {
        let Some((at, result)) = &flush.result else { continue };
        let violation = || {
            let what = if flush.is_leave { "leave" } else { "flush" };
            let (process, error) = (facts.describe(flush.process), result.clone().unwrap_err());
            (Subject::Flush(number), format!("the {what} of {process} has failed at {at:.3} s: {error}"))
        };
        if must_succeed(facts, flush) {
            verdict.demand(Law::Flushed, result.is_ok(), violation);
        } else if has_no_data(facts, flush.process) && !may_hold_write(facts, flush) {
            // Manual: "It also waits for messages that it forwards."
            // Manual: "The member flushes for up to 8 s, but gives up after 4 s without progress."
            let has_timed_out = at - flush.began >= flush.timeout.min(4.0) - 0.001;
            verdict.demand(Law::OwnLoss, result.is_ok() || has_timed_out, violation);
        }
    }
}

/// Returns whether the program of a process neither sends nor writes, so that it can only forward.
fn has_no_data(facts: &Facts<'_>, process: usize) -> bool {
    let mut steps = facts.member(facts.name(process)).steps.iter();
    steps.all(|step| matches!(step, Step::Sleep(_) | Step::Joined | Step::Subscribe(_) | Step::Flush(_)))
}

/// Returns whether a leave may have a write of another member that it cannot hand on.
fn may_hold_write(facts: &Facts<'_>, flush: &Flush) -> bool {
    // Manual: "so a member that is cut off just after any such write gets `false`"
    let is_held = |write: &Write| matches!(write.place, Place::Channel(_)) && write.at <= flush.began;
    flush.is_leave && !facts.is_calm() && facts.history.writes.iter().any(is_held)
}

fn must_succeed(facts: &Facts<'_>, flush: &Flush) -> bool {
    let history = facts.history;
    // Manual: "A flush fails once for messages that were lost since the previous flush, as in a full queue or at a restart of their receiver."
    let end = flush.began + flush.timeout;
    let has_crashed = |process: &Process| process.has_crashed && process.ending < Some(end);
    if !facts.is_calm_until(end) || history.processes.iter().any(has_crashed) {
        return false;
    }
    let backlog = facts.backlogs(flush.process, |_| true).into_values().fold(0.0, f64::max);
    let may_drop = !history.calls.is_empty() || history.inboxes.iter().any(|inbox| !inbox.waits());
    if backlog > facts.queue_limit() && may_drop || history.inboxes.iter().any(|inbox| facts.may_stall(inbox))
    {
        return false;
    }
    // Manual: "A flush also fails if a member rejects key-values because of a [limit]"
    if facts.plan.steps().any(|step| matches!(step, Step::RaiseStoreLimit(_))) {
        return false;
    }
    // Manual: "`flush` and `leave` wait up to 4 s for the join."
    let joined = facts.since(flush.process).max(facts.process(flush.process).started + 4.0);
    if joined > flush.began && !facts.joins_at_once(flush.process) {
        return false;
    }
    // Manual: "or no receiver for a message sent before the join"
    let mut early =
        history.messages.iter().filter(|message| message.process == flush.process && message.is_joining);
    let has_inbox = |message: &Message| {
        history.inboxes.iter().any(|it| it.options().covers(&message.topic) && it.opened <= message.began)
    };
    if early.any(|it| matches!(&it.how, Some(How::Tell(to)) if !is_many(to.as_ref()) || !has_inbox(it))) {
        return false;
    }
    // Manual: "`flush` of a write or broadcast from this state | fails | succeeds | fails"
    let is_absent = |seed: &String| {
        facts.runs_of(seed).all(|run| facts.process(run).started + facts.settle > flush.began)
    };
    let has_absent_seed = facts.plan.seeds.iter().any(is_absent);
    if !facts.joins_at_once(flush.process)
        && (has_absent_seed || !facts.is_in_cluster(flush.process, flush.began))
    {
        return false;
    }
    // Manual: "or if no other member opens a store within 3 s"
    let has_store = |process: usize| facts.process(process).store_opened.is_some_and(|at| at <= flush.began);
    let is_holder = |other: usize| other != flush.process && has_store(other) && facts.ending(other) > end;
    if has_store(flush.process) && history.processes.len() > 1 && !(0..history.processes.len()).any(is_holder)
    {
        return false;
    }
    // Manual: "A flush fails once for messages that were lost since the previous flush"
    let may_lack_receiver = |message: &Message| {
        let inboxes = || history.inboxes.iter().filter(|it| it.options().covers(&message.topic));
        let lasts = |it: &Inbox| it.closed.is_none() && facts.ending(it.process) > end;
        let is_heir =
            |it: &Inbox| lasts(it) && it.service().is_some() && it.opened + facts.settle <= message.began;
        let has_heir = !jobs::is_named(message) && facts.is_calm() && inboxes().any(is_heir);
        !has_heir
            && (inboxes().next().is_none() || !inboxes().all(|it| lasts(it) && it.opened <= message.began))
    };
    if history
        .messages
        .iter()
        .any(|it| it.process == flush.process && it.is_for_one() && may_lack_receiver(it))
    {
        return false;
    }
    // Manual: "Both return `true` if all data has arrived, and each handler and queued job has finished"
    let mut own_inboxes = history.inboxes.iter().filter(|inbox| inbox.process == flush.process);
    if own_inboxes.any(|inbox| inbox.service().is_some_and(|it| flush.is_leave || it.streams())) {
        return false;
    }
    // Manual: "State channel writes get the full 8 s."
    let mut writes = history.writes.iter().filter(|write| write.process == flush.process);
    if flush.timeout < 8.0 && writes.any(|write| matches!(write.place, Place::Channel(_))) {
        return false;
    }
    // Manual: "After a timeout, the error names each member with unacknowledged data."
    0.5 + 15.0 * facts.round_trip + facts.transfer_time(backlog) < flush.timeout.min(4.0)
}

fn judge_rest(facts: &Facts<'_>, verdict: &mut Verdict) {
    for (number, process) in facts.history.processes.iter().enumerate().filter(|(_, it)| it.ended.is_none()) {
        let is_at_rest =
            process.busy == 0 && process.last_view.as_ref().is_some_and(|view| view.gauges.is_empty());
        verdict.demand(Law::Rest, is_at_rest, || {
            let state =
                process.last_view.as_ref().map_or("hangs".into(), |view| format!("has {:?}", view.gauges));
            (Subject::Run, format!("at {:.0} s, {} {state}", facts.history.end, facts.describe(number)))
        });
    }
}
