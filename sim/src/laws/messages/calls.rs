//! Laws of calls: requests and their responses. A call is identified by the run of its caller and its number there.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::Instant;

use super::views::run_of;
use super::{Asked, Ended, Exemption, MemberRun, MessageStep, Note, Parties};

type ByCall<T> = BTreeMap<(MemberRun, u64), T>;

/// Time until a program is woken after its call has ended.
const WAKE_DELAY: Duration = Duration::from_millis(1);

/// Each call ends once, by its deadline. Remembers the deadline of each open call, and `None` for one that has ended.
pub(super) fn end(calls: &mut ByCall<Option<Instant>>, step: &MessageStep<'_>) -> Result<(), String> {
    match step.note {
        Note::Asked(asked) => drop(calls.insert((step.by, asked.number), Some(asked.deadline))),
        Note::Ended { number, end: Ended::Torn(text) } => {
            return Err(format!("receives for call {number} {text}"));
        }
        Note::Ended { number, end } => match calls.insert((step.by, *number), None).flatten() {
            None => return Err(format!("receives the result of call {number} twice: {end:?}")),
            Some(deadline) => step.demand(step.now <= deadline + WAKE_DELAY, None, || {
                format!("receives the result of call {number} after its deadline, {deadline}")
            })?,
        },
        Note::Settled => {
            let own = calls.range((step.by, 0)..=(step.by, u64::MAX));
            let mut open = own.filter_map(|((_, number), deadline)| Some((number, (*deadline)?)));
            if let Some((number, deadline)) = open.find(|(_, deadline)| *deadline + WAKE_DELAY < step.now) {
                return Err(format!(
                    "never receives the result of call {number}, which was due at {deadline}"
                ));
            }
        }
        _ => {}
    }
    Ok(())
}

#[derive(Default)]
pub(super) struct Request {
    may_repeat: bool,
    is_many: bool,
    ran_at: Vec<MemberRun>,
    /// The caller was told that the request has not run.
    is_reported_as_not_run: bool,
}

/// A request runs at most once, unless it may be repeated, and never if its caller was told that it has not run.
pub(super) fn truth(requests: &mut ByCall<Request>, step: &MessageStep<'_>) -> Result<(), String> {
    match step.note {
        Note::Asked(asked) => {
            let request = requests.entry((step.by, asked.number)).or_default();
            (request.may_repeat, request.is_many) = (asked.may_repeat, asked.is_many);
        }
        Note::Started { caller, number, .. } => {
            let request = requests.entry((*caller, *number)).or_default();
            let before = request.ran_at.iter().find(|run| !request.is_many || **run == step.by).copied();
            request.ran_at.push(step.by);
            step.demand(!request.is_reported_as_not_run, None, || {
                format!("runs call {number} of {caller}, which was told that it has not run")
            })?;
            if let Some(before) = before.filter(|_| !request.may_repeat) {
                return Err(format!("runs call {number} of {caller}, which has run at {before}"));
            }
        }
        Note::Ended { number, end: Ended::Failed { text, may_have_run: false } } => {
            let request = requests.entry((step.by, *number)).or_default();
            request.is_reported_as_not_run = true;
            if let Some(ran_at) = request.ran_at.first() {
                return Err(format!(
                    "is told that call {number} has not run, but it ran at {ran_at}: {text}"
                ));
            }
        }
        _ => {}
    }
    Ok(())
}

/// Time that a response may take beyond its handler.
const SLACK: Duration = Duration::from_secs(1);
/// Members that can have connections to one member at a time, two each. With more members, some have to wait until others
/// have been idle for 1 s, and by then their pause between two attempts may be 2.4 s.
const CONNECTED_MAX: usize = 128;
const SLACK_IN_LARGE_CLUSTER: Duration = Duration::from_secs(4);
/// The link of the request, and that of the response, may each have to be replaced first.
const SLACK_WITH_DEAD_LINKS: Duration = Duration::from_secs(10);

/// Returns the members on which a call depends.
pub(super) fn parties(caller: MemberRun, asked: &Asked) -> Parties {
    match asked.to {
        Some(to) => Parties::Path { from: caller.member, to },
        None => Parties::Around(caller.member),
    }
}

#[derive(Default)]
pub(super) struct OpenCalls {
    /// Each call, with its start.
    calls: ByCall<(Instant, Asked)>,
    /// Requests may wait for a handler.
    has_few_handlers: bool,
    /// End of the last request that has occupied one of them.
    busy_until: Option<Instant>,
}

/// A call succeeds within the time of its handler and 1 s: 4 s in a large cluster, and 10 s if connections may be dead.
/// The latency of the links is no exemption.
pub(super) fn answered(open: &mut OpenCalls, step: &MessageStep<'_>) -> Result<(), String> {
    match *step.note {
        Note::Handlers { .. } => open.has_few_handlers = true,
        Note::Started { ready, .. } if open.has_few_handlers && ready > step.now => {
            open.busy_until = open.busy_until.max(Some(ready));
        }
        Note::Asked(ref asked) => drop(open.calls.insert((step.by, asked.number), (step.now, asked.clone()))),
        Note::Ended { number, ref end } => {
            let Some((start, asked)) = open.calls.remove(&(step.by, number)) else { return Ok(()) };
            let slack = if step.running.len() > CONNECTED_MAX { SLACK_IN_LARGE_CLUSTER } else { SLACK };
            let due = asked.ready + slack;
            let parties = parties(step.by, &asked);
            let is_answered = *end == Ended::Answered;
            let exemption = if asked.deadline <= due {
                Some(Exemption::ShortTimeout)
            } else if let Some(fault) = step.fault(parties, start) {
                Some(fault)
            } else if asked.to.is_some_and(|to| run_of(to, step.running).is_none()) {
                Some(Exemption::ReceiverGone)
            } else if open.busy_until >= Some(start) {
                Some(Exemption::BusyHandlers)
            } else if step.now <= asked.ready + SLACK_WITH_DEAD_LINKS
                && (is_answered || asked.deadline <= step.now)
            {
                // A dead link delays a call, and does not fail it.
                step.fault_among(&[Exemption::DeadLink], parties, start)
            } else {
                None
            };
            let time = step.now.since(start);
            step.demand(is_answered && step.now <= due, exemption, || match end {
                Ended::Answered => format!("call {number} takes {time:?} without any fault"),
                Ended::Failed { text, .. } | Ended::Torn(text) => {
                    format!("call {number} fails after {time:?} without any fault: {text}")
                }
            })?;
        }
        _ => {}
    }
    Ok(())
}

/// Time that a response needs to arrive before its member has left.
const TRANSFER: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Jobs {
    /// The member that runs each request, and when the response is ready.
    running: ByCall<(MemberRun, Instant)>,
    /// Requests that a leaving member has time to finish, with the time at which the response is ready.
    due: ByCall<(MemberRun, Instant)>,
    /// Each call, with its start.
    calls: ByCall<(Instant, Asked)>,
}

/// A leaving member responds to the requests that it can finish within its leave timeout.
pub(super) fn leave(jobs: &mut Jobs, step: &MessageStep<'_>) -> Result<(), String> {
    match *step.note {
        Note::Asked(ref asked) => drop(jobs.calls.insert((step.by, asked.number), (step.now, asked.clone()))),
        Note::Started { caller, number, ready } => {
            jobs.running.insert((caller, number), (step.by, ready));
        }
        Note::Leaves { until } => {
            let own =
                jobs.running.iter().filter(|(_, (at, ready))| *at == step.by && *ready + TRANSFER < until);
            jobs.due.extend(own);
        }
        Note::Ended { number, ref end } => {
            let call = (step.by, number);
            jobs.running.remove(&call);
            let (Some((start, asked)), Some((member, ready))) =
                (jobs.calls.remove(&call), jobs.due.remove(&call))
            else {
                return Ok(());
            };
            let parties = if asked.is_many {
                Parties::Around(step.by.member)
            } else {
                Parties::Path { from: step.by.member, to: member.member }
            };
            let exemption = if asked.deadline <= ready + TRANSFER {
                Some(Exemption::ShortTimeout)
            } else if step.leavers.contains(&step.by) {
                // The caller leaves, too, and its calls end with it.
                Some(Exemption::SenderGone)
            } else {
                step.fault(parties, start)
            };
            let error = if let Ended::Failed { text, .. } = end { Some(text.as_str()) } else { None };
            step.demand(error.is_none(), exemption, || {
                let error = error.unwrap_or_default();
                format!("call {number} fails, but {member} had time to finish it before it left: {error}")
            })?;
        }
        _ => {}
    }
    Ok(())
}
