//! The faults that are known and not fixed, each with a *switch* that recognises its violations.
//!
//! A switch names its trigger as narrowly as the applications can see it. `known/NAME.json` is a plan that shows the fault.

use std::collections::BTreeSet;

use crate::history::{Call, Inbox, Place, Reading, Write, seconds};
use crate::oracle::{Facts, Law, Subject, Violation};
use crate::plan::Step;

/// A known fault.
pub struct Switch {
    pub name: &'static str,
    pub fault: &'static str,
    /// The laws that it breaks.
    laws: &'static [Law],
    trigger: Trigger,
}

/// Recognises the subject of a violation.
enum Trigger {
    Write(fn(&Facts<'_>, &Write) -> bool),
    Call(fn(&Facts<'_>, &Call) -> bool),
    Reading(fn(&Facts<'_>, &Reading) -> bool),
}

impl Switch {
    /// Returns whether this fault can have caused a violation.
    #[must_use]
    pub fn explains(&self, facts: &Facts<'_>, violation: &Violation) -> bool {
        let history = facts.history;
        if !self.laws.contains(&violation.law) {
            return false;
        }
        match (&self.trigger, &violation.subject) {
            (Trigger::Write(is), Subject::Write { write, .. }) => is(facts, &history.writes[*write]),
            (Trigger::Call(is), Subject::Call(call)) => is(facts, &history.calls[*call]),
            (Trigger::Reading(is), Subject::Reading(reading)) => is(facts, &history.readings[*reading]),
            _ => false,
        }
    }
}

/// The first switch that explains a violation counts, so the narrower ones come first.
pub const SWITCHES: &[Switch] = &[
    Switch {
        name: "N9",
        fault: "A flush succeeds at once if the member writes the same channel again meanwhile.",
        laws: &[Law::Durable],
        trigger: Trigger::Write(|facts, write| {
            let mut flushes =
                facts.history.flushes.iter().filter(|it| it.process == write.process && it.has_succeeded());
            matches!(write.place, Place::Channel(_))
                && flushes.any(|flush| {
                    let is_rewrite =
                        |later: &Write| later.process == write.process && later.place == write.place;
                    let mut later = facts.history.writes[flush.writes..].iter();
                    later.any(|it| {
                        is_rewrite(it) && flush.result.as_ref().is_some_and(|(end, _)| it.at <= *end)
                    })
                })
        }),
    },
    Switch {
        name: "N14",
        fault: "One-way jobs take most of a worker's time unless more established callers than handlers have a backlog of slow calls.",
        laws: &[Law::Share],
        trigger: Trigger::Call(|facts, call| {
            let end = |call: &Call| call.end.map_or(facts.history.end, |(at, _)| at);
            // The other callers may finish first. For a quarter of the wait, that stays within the law's tolerance.
            let late = end(call) - (end(call) - call.began - facts.settle) / 4.0;
            let mut others = facts.history.calls.iter().filter(|other| other.process != call.process);
            let has_other_caller = others.any(|other| (other.began..end(other)).contains(&late));
            let services = || facts.history.inboxes.iter().filter_map(Inbox::service);
            // A request to a fast handler is pipelined, and waits in the inbox behind the jobs.
            let is_fast = services().any(|it| seconds(it.work_ms) < 0.01 + 8.0 * facts.round_trip);
            let is_new = call.began < facts.process(call.process).started + facts.settle;
            let has_option = services().any(|it| it.messages_as_requests || it.one_per_member);
            let callers: BTreeSet<usize> = facts.history.calls.iter().map(|it| it.process).collect();
            let has_spare_handlers =
                services().any(|it| it.handlers == 0 || it.handlers as usize > callers.len());
            !has_other_caller || has_spare_handlers || !call.step.at_once || is_fast || is_new || has_option
        }),
    },
    Switch {
        name: "N20",
        fault: "The refused key-values of a departed member stay missing after the limit is raised.",
        laws: &[Law::Durable],
        trigger: Trigger::Write(|facts, write| {
            matches!(write.place, Place::Key { .. })
                && facts.plan.steps().any(|step| matches!(step, Step::RaiseStoreLimit(_)))
        }),
    },
    Switch {
        name: "N23",
        fault: "`stores_ready` lacks the values of departed members if it fetches from a new member that is still receiving them.",
        laws: &[Law::Ready],
        trigger: Trigger::Reading(|facts, reading| {
            let is_receiving = |write: &Write| {
                let mut others = write.seen.iter().filter(|(other, _)| **other != reading.process);
                !facts.stays(write.process)
                    && write.bytes > 100_000
                    && others.any(|(_, at)| (reading.began..reading.at + 1.0).contains(at))
            };
            reading.values.is_ok() && facts.history.writes.iter().any(is_receiving)
        }),
    },
    Switch {
        name: "N24",
        fault: "A new member gets key-values seconds late if it first asks a member whose crash is not detected yet.",
        laws: &[Law::Current],
        trigger: Trigger::Write(|facts, write| {
            let mut crashed =
                facts.history.processes.iter().filter(|it| it.has_crashed && it.store_opened.is_some());
            let mut later =
                facts.history.writes.iter().filter(|it| it.place == write.place && it.at >= write.at);
            let has_arrived =
                later.any(|it| it.seen.len() > 1 && it.seen.values().all(|at| at - write.at < 10.0));
            has_arrived && crashed.any(|it| it.ended.is_some_and(|end| (end..end + 10.0).contains(&write.at)))
        }),
    },
];
