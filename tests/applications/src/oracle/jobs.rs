//! The laws of one-way jobs for one worker, across the leaves and restarts of workers.

use std::collections::BTreeMap;

use super::messages::has_left_in_time;
use super::{Facts, Law, Subject, Verdict};
use crate::history::{Inbox, Job, Message};
use crate::plan::{End, How, To};

pub(super) fn judge(facts: &Facts<'_>, verdict: &mut Verdict) {
    let history = facts.history;
    let mut finished = BTreeMap::new();
    for handler in &history.handlers {
        if let Job::Message(number) = handler.job {
            finished.insert(number, handler.finished.is_some());
        }
    }
    for (number, message) in history.messages.iter().enumerate() {
        let inboxes: Vec<&Inbox> =
            history.inboxes.iter().filter(|it| it.options().covers(&message.topic)).collect();
        let (workers, others): (Vec<&Inbox>, Vec<&Inbox>) =
            inboxes.iter().partition(|it| it.service().is_some());
        let is_known = |worker: &&Inbox| {
            (worker.opened + facts.settle).max(facts.since(worker.process)) <= message.began
                && facts.is_in_cluster(message.process, message.began)
        };
        let lasts = |worker: &&Inbox| worker.closed.is_none() && facts.stays(worker.process);
        // Manual: "drops a message, and reports `Missed`"
        if !message.is_for_one() || message.receivers == 0 || !workers.iter().all(|it| it.waits()) {
            continue;
        }
        let has_heir =
            facts.is_calm() && !is_named(message) && workers.iter().any(|it| is_known(it) && lasts(it));
        // A subscriber takes the message if no worker is known.
        if workers.is_empty() || !others.is_empty() && !has_heir {
            continue;
        }
        let violation = |what: &str| {
            (Subject::Send(number), format!("job {number} of {} {what}", facts.describe(message.process)))
        };
        if facts.confirmation_of(number).is_some() && workers.iter().all(|it| answers_for_its_jobs(facts, it))
        {
            let has_finished = finished.get(&number) == Some(&true);
            verdict.demand(Law::Job, has_finished, || violation("has not run to its end"));
        }
        let is_delivered = facts.stays(message.process)
            || facts.confirmation_of(number).is_some()
            || !facts.process(message.process).has_crashed && has_left_in_time(facts, number);
        if has_heir && is_delivered && workers.iter().all(|it| has_time_to_pass_on(facts, it)) {
            verdict.demand(Law::PassedOn, finished.contains_key(&number), || violation("has never started"));
        }
    }
}

pub(super) fn is_named(message: &Message) -> bool {
    matches!(message.how, Some(How::Tell(Some(To::Named(_)))))
}

/// Returns whether a worker keeps serving, or has reported that it has lost nothing.
fn answers_for_its_jobs(facts: &Facts<'_>, worker: &Inbox) -> bool {
    let mut flushes = facts.history.flushes.iter().filter(|it| it.process == worker.process);
    match facts.leave_of(worker.process) {
        // Manual: "A flush fails once for messages that were lost since the previous flush"
        Some(_) => flushes.all(crate::history::Flush::has_succeeded),
        None => facts.stays(worker.process) && worker.closed.is_none(),
    }
}

fn has_time_to_pass_on(facts: &Facts<'_>, worker: &Inbox) -> bool {
    let needed = 10.0 * facts.round_trip + facts.transfer_time(facts.history.bytes_sent());
    let time = match facts.member(facts.name(worker.process)).end {
        _ if facts.stays(worker.process) => f64::INFINITY,
        Some(End::Leave | End::LeaveWithin(_)) => facts.leave_of(worker.process).map_or(0.0, |it| it.timeout),
        Some(End::Return) => 4.0,
        Some(End::Exit) | None => 0.0,
    };
    needed < time
}
