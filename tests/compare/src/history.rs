//! Measures what the applications of `tests/applications` have seen.

use std::collections::{BTreeMap, BTreeSet};

use applications::history::{Claim, Flush, History, Inbox, Item, Job, Place, Reply};
use applications::oracle::Facts;
use applications::plan::{Fault, To};
use applications::{Outcome, Plan};

use crate::seen::{Figure, Measure, Run, Seen};

pub fn measure(plan: &Plan, history: &History) -> Run {
    let mut seen = Seen::default();
    measure_messages(plan, history, &mut seen);
    measure_calls(history, &mut seen);
    measure_state(history, &mut seen);
    for claim in &history.claims {
        // A try has to fail once another member has its turn, which a release that starves waiters puts off.
        let is_turn_of = |other: &Claim| {
            let ended = claim.result.as_ref().map_or(claim.began, |(at, _)| *at);
            other.process != claim.process && other.began <= ended && claim.began < other.held_until
        };
        if matches!(&claim.result, Some((_, Err(kind))) if kind == "Held")
            && history.claims.iter().any(is_turn_of)
        {
            continue;
        }
        seen.expect("lock", 1);
        if let Some((at, result)) = &claim.result {
            seen.end("lock", result.clone().map(|_| at - claim.began));
            seen.check("work under a lease", !claim.is_lost);
        }
    }
    for flush in &history.flushes {
        // It has to fail if such a message has reached no member, which only the sender can see.
        if history
            .messages
            .iter()
            .any(|it| it.process == flush.process && it.is_joining && it.began + 30.0 < flush.began)
        {
            continue;
        }
        let what = if flush.is_leave { "leave" } else { "flush" };
        seen.expect(what, 1);
        if let Some((at, Ok(()))) = flush.result {
            let is_timed = !has_restarted_holder(history, flush) && !has_relayed_backpressure(plan, history);
            seen.end(what, Ok(if is_timed { at - flush.began } else { 0.0 }));
        }
    }
    let mut run = seen.into_run(history.trace_hash);
    // These applications are short, so most of their times include the first use of a connection.
    run.handshake = 3.0 * Facts::new(plan, history).round_trip;
    run.outcomes = history.to_string().lines().map(String::from).collect();
    for (violation, _) in Outcome::judge(plan, history).violations {
        run.figures.insert(Measure::Broken(violation.law), Figure { value: 1.0, of: 1 });
    }
    run
}

/// Returns whether a member with a store has restarted before a flush of key-values. Before 0.10, the flush succeeded without
/// waiting for the new store, so the only copy could end with its writer.
fn has_restarted_holder(history: &History, flush: &Flush) -> bool {
    let holders = history.processes.iter().filter(|it| it.store_opened.is_some());
    let mut ended = holders.filter(|it| it.ended.is_some_and(|ended| ended <= flush.began));
    history.writes[..flush.writes]
        .iter()
        .any(|it| it.process == flush.process && matches!(it.place, Place::Key { .. }))
        && ended
            .any(|old| history.processes.iter().any(|new| new.name == old.name && new.started > old.started))
}

/// Returns whether a subscriber applies backpressure beside a firewall. Before 0.10, each failed dial opened its window, so its
/// publisher did not wait as promised.
fn has_relayed_backpressure(plan: &Plan, history: &History) -> bool {
    plan.faults.iter().any(Fault::is_firewall) && history.inboxes.iter().any(|it| it.options().waits())
}

/// Each message is an attempt for each member that ever has an inbox for its topic. One that coalesces reads fewer messages of a
/// quicker sender, so only its laws count.
fn measure_messages(plan: &Plan, history: &History, seen: &mut Seen) {
    let name = |inbox: usize| history.processes[history.inboxes[inbox].process].name.as_str();
    let mut arrivals = BTreeMap::new();
    let counts = |inbox: &Inbox| !inbox.subscription().is_some_and(|step| step.coalesce);
    for (number, inbox) in history.inboxes.iter().enumerate().filter(|(_, inbox)| counts(inbox)) {
        for (at, item) in &inbox.items {
            if let Item::Message(message, _) = item {
                arrivals.entry((*message, name(number))).or_insert(*at);
            }
        }
    }
    for handler in &history.handlers {
        if let Job::Message(message) = handler.job {
            arrivals.entry((message, name(handler.inbox))).or_insert(handler.began);
        }
    }
    let what =
        |message: usize| if history.messages[message].is_broadcast() { "broadcast" } else { "message" };
    for (number, message) in history.messages.iter().enumerate() {
        let inboxes = (0..history.inboxes.len()).filter(|&it| {
            counts(&history.inboxes[it]) && history.inboxes[it].options().covers(&message.topic)
        });
        seen.expect(what(number), inboxes.map(name).collect::<BTreeSet<_>>().len());
        seen.expect("send", 1);
        if let Some((_, result)) = &message.result {
            // A wait for backpressure counts in the time of the delivery.
            seen.end("send", result.clone().map(|()| 0.0));
        }
    }
    let is_timed = !has_relayed_backpressure(plan, history);
    for ((message, _), at) in arrivals {
        seen.end(what(message), Ok(if is_timed { at - history.messages[message].began } else { 0.0 }));
    }
}

fn measure_calls(history: &History, seen: &mut Seen) {
    // The error of a failing handler is what its caller should get.
    let refuses = |member: Option<&str>| {
        let is_named =
            |inbox: &&Inbox| member.is_none_or(|name| history.processes[inbox.process].name == name);
        history
            .inboxes
            .iter()
            .filter(is_named)
            .any(|it| it.service().is_some_and(|step| step.failure.is_some()))
    };
    for call in history.calls.iter().filter(|call| call.step.drop_ms == 0) {
        let what = if call.step.ask_many { "stream" } else { "call" };
        let error = call.replies.iter().find_map(|reply| match reply {
            // Before 0.10, a handler that the end of `main` had dropped seemed to refuse its request.
            Reply::Error { kind, from, .. } if kind == "Refused" && !refuses(from.as_deref()) => {
                Some("Lost".into())
            }
            // Before 0.10, the nearest subscriber rejected a call whose nearest server had crashed.
            Reply::Error { kind, .. }
                if kind == "NoHandler" && matches!(call.step.to, Some(To::Nearest | To::NearestFew(_))) =>
            {
                Some("Unreachable".into())
            }
            Reply::Error { kind, .. } => Some(kind.clone()),
            _ => None,
        });
        if error.as_deref() == Some("Refused") {
            continue;
        }
        seen.expect(what, 1);
        match (call.end, error) {
            (_, Some(kind)) => seen.end(what, Err(kind)),
            (Some((at, _)), None) if call.has_succeeded() => seen.end(what, Ok(at - call.began)),
            _ => {}
        }
    }
}

/// Each process that runs at the end should have the last write to each key and channel.
fn measure_state(history: &History, seen: &mut Seen) {
    let last: BTreeMap<&Place, usize> =
        history.writes.iter().enumerate().map(|(number, write)| (&write.place, number)).collect();
    for (place, number) in last {
        let write = &history.writes[number];
        for (reader, process) in history.processes.iter().enumerate() {
            let Some(view) = &process.last_view else { continue };
            let is_current = view.values.get(place) == (!write.is_removal).then_some(&number);
            match (place, write.seen.get(&reader)) {
                (Place::Channel(_), _) => seen.check("read of a channel", is_current),
                (Place::Key { .. }, Some(at)) if is_current => {
                    seen.expect("read of a key", 1);
                    seen.end("read of a key", Ok(at - write.at));
                }
                (Place::Key { .. }, _) => seen.check("read of a key", is_current),
            }
        }
    }
}
