//! Laws of calls: requests and their responses. A call is identified by the run of its caller and its number there.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::Instant;

use super::{Ended, MemberRun, MessageStep, Note, StreamHealth};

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
            Some(deadline) if step.now > deadline + WAKE_DELAY => {
                return Err(format!("receives the result of call {number} after its deadline, {deadline}"));
            }
            Some(_) => {}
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
            if request.is_reported_as_not_run {
                return Err(format!("runs call {number} of {caller}, which was told that it has not run"));
            }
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

/// Time without faults after which calls must succeed.
const RECOVERY: Duration = Duration::from_secs(10);
/// Time that a response may take beyond its handler.
const SLACK: Duration = Duration::from_secs(1);
/// Members that can have connections to one member at a time, two each. With more members, some have to wait until others
/// have been idle for 1 s, and by then their pause between two attempts may be 2.4 s.
const CONNECTED_MAX: usize = 128;
const SLACK_IN_LARGE_CLUSTER: Duration = Duration::from_secs(4);
/// The link of the request, and that of the response, may each have to be replaced first.
const SLACK_AFTER_BLACK_HOLE: Duration = Duration::from_secs(10);

/// Once there were no faults for 10 s, a call succeeds within the time of its handler and 1 s: 4 s in a large cluster, and
/// 10 s if connections have died without a sign.
/// Remembers the start and the due time of such calls.
pub(super) fn answered(calls: &mut ByCall<(Instant, Instant)>, step: &MessageStep<'_>) -> Result<(), String> {
    match step.note {
        Note::Asked(asked) => {
            let slack = match step.streams {
                StreamHealth::BlackHole => SLACK_AFTER_BLACK_HOLE,
                _ if step.running.len() > CONNECTED_MAX => SLACK_IN_LARGE_CLUSTER,
                _ => SLACK,
            };
            let due = asked.ready + slack;
            // Otherwise the law `free` says how long a request may wait.
            if step.healthy_for() >= RECOVERY && due < asked.deadline && !step.has_few_handlers {
                calls.insert((step.by, asked.number), (step.now, due));
            }
        }
        Note::Ended { number, end } => {
            let call = calls.remove(&(step.by, *number));
            let Some((start, due)) = call.filter(|(start, _)| step.healthy_since <= *start) else {
                return Ok(());
            };
            let time = step.now.since(start);
            match end {
                // Other calls may have filled the bounded queue to that member.
                Ended::Failed { text, .. } if text.contains("send queue") => {}
                Ended::Failed { text, .. } => {
                    return Err(format!("call {number} fails after {time:?} without any fault: {text}"));
                }
                Ended::Answered if step.now > due => {
                    return Err(format!("call {number} takes {time:?} without any fault"));
                }
                Ended::Answered | Ended::Torn(_) => {}
            }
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
    /// Requests that a leaving member has time to finish, and the number of faults until then.
    due: ByCall<(MemberRun, u32)>,
}

/// A leaving member responds to the requests that it can finish within its leave timeout.
pub(super) fn leave(jobs: &mut Jobs, step: &MessageStep<'_>) -> Result<(), String> {
    match *step.note {
        Note::Started { caller, number, ready } => {
            jobs.running.insert((caller, number), (step.by, ready));
        }
        Note::Leaves { until } if step.healthy_for() > Duration::ZERO => {
            let own =
                jobs.running.iter().filter(|(_, (at, ready))| *at == step.by && *ready + TRANSFER < until);
            jobs.due.extend(own.map(|(&request, _)| (request, (step.by, step.faults))));
        }
        Note::Ended { number, ref end } => {
            jobs.running.remove(&(step.by, number));
            let due = jobs.due.remove(&(step.by, number));
            if let Some((member, _)) = due.filter(|(_, faults)| *faults == step.faults)
                && let Ended::Failed { text, .. } = end
            {
                return Err(format!(
                    "call {number} fails, but {member} had time to finish it before it left: {text}"
                ));
            }
        }
        _ => {}
    }
    Ok(())
}
