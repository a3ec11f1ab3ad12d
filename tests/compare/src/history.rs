//! Measures what the applications of `tests/applications` have seen.

use std::collections::{BTreeMap, BTreeSet};

use applications::history::{Call, Claim, Flush, Handler, History, Inbox, Item, Job, Place, Reply};
use applications::oracle::Facts;
use applications::plan::{Fault, To};
use applications::{Outcome, Plan};

use crate::seen::{Figure, Measure, Run, Seen};

pub fn measure(plan: &Plan, history: &History) -> Run {
    let facts = Facts::new(plan, history);
    let arrivals = arrivals(history);
    let mut seen = Seen::default();
    measure_messages(plan, history, &arrivals, &mut seen);
    measure_calls(&facts, &mut seen);
    measure_state(history, &mut seen);
    measure_locks(history, &mut seen);
    measure_flushes(plan, history, &arrivals, &mut seen);
    let mut run = seen.into_run(history.trace_hash);
    // These applications are short, so most of their times include the first use of a connection.
    run.handshake = 3.0 * facts.round_trip;
    run.delivered_bytes = arrivals.keys().map(|&(it, _)| f64::from(history.messages[it].bytes)).sum();
    run.last_send = history.messages.last().map_or(0.0, |it| it.began);
    if plan.seeds.len() > 1 {
        let waits = history.processes.iter().filter_map(|it| Some(it.joined? - it.started));
        run.longest_join = waits.fold(0.0, f64::max);
    }
    run.jobs = history.handlers.iter().filter(|it| matches!(it.job, Job::Message(_))).count();
    run.outcomes = history.to_string().lines().map(String::from).collect();
    let broken = Outcome::judge(plan, history).violations.into_iter().map(|(it, _)| Measure::Broken(it.law));
    for measure in broken.chain(wrong_results(history).map(Measure::Wrong)) {
        run.figures.insert(measure, Figure { value: 1.0, of: 1 });
    }
    run
}

/// Returns the faults of 0.9.0 that change the rest of a run.
fn wrong_results(history: &History) -> impl Iterator<Item = &'static str> {
    let is_replaced = |handler: &Handler| {
        let inbox = &history.inboxes[handler.inbox];
        inbox.closed.is_some_and(|closed| closed < handler.began)
    };
    let is_displaced = |reply: &Reply| matches!(reply, Reply::Error { kind, text, .. } if kind == "Refused" && text.contains("send queue to this member is full"));
    let mut replies = history.calls.iter().flat_map(|call| &call.replies);
    let results = [
        history.handlers.iter().any(is_replaced).then_some("a replaced handler has returned"),
        replies.any(is_displaced).then_some("a response has not waited for room"),
    ];
    results.into_iter().flatten()
}

fn measure_locks(history: &History, seen: &mut Seen) {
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
            // Only the wait for a free lock: the rest depends on the order of the grants, which has its own law.
            let releases = history.claims.iter().map(|it| it.held_until).filter(|until| until < at);
            seen.end("lock", result.clone().map(|_| at - releases.fold(claim.began, f64::max)));
            seen.check("work under a lease", !claim.is_lost);
        }
    }
}

fn measure_flushes(plan: &Plan, history: &History, arrivals: &Arrivals<'_>, seen: &mut Seen) {
    let has_firewall = plan.faults.iter().any(Fault::is_firewall);
    let arrived: BTreeSet<usize> = arrivals.keys().map(|&(message, _)| message).collect();
    for flush in &history.flushes {
        let sent = history.messages[..flush.messages].iter().enumerate();
        let mut sent = sent.filter(|(_, it)| it.process == flush.process);
        // It has to fail if such a message has reached no member, which only the sender can see.
        if sent.clone().any(|(_, it)| it.is_joining && it.began + 30.0 < flush.began) {
            continue;
        }
        // A slow link may need longer than the timeout for what the flush used to skip.
        let has_more_to_confirm = has_restarted_holder(history, flush) || has_removal(history, flush);
        if has_more_to_confirm && plan.kb_per_second > 0 {
            continue;
        }
        // Before 0.10, it concealed the loss of messages from the time of the join, and of those that found no relay.
        let has_lost = sent.any(|(number, it)| {
            let is_early = it.began < history.processes[it.process].started + 4.0;
            let mut inboxes = history.inboxes.iter().filter(|inbox| counts(inbox));
            let is_wanted = it.is_selected() || inboxes.any(|inbox| inbox.options().covers(&it.topic));
            it.accepted().is_some() && is_wanted && !arrived.contains(&number) && (is_early || has_firewall)
        });
        let what = if flush.is_leave { "leave" } else { "flush" };
        seen.expect(what, 1);
        if let Some((at, Ok(()))) = flush.result
            && !has_lost
        {
            let is_timed = !has_more_to_confirm && !has_relayed_backpressure(plan, history);
            seen.end(what, Ok(if is_timed { at - flush.began } else { 0.0 }));
        }
    }
}

/// Returns whether a member has removed a key before a flush. Before 0.10, a flush did not always wait for that.
fn has_removal(history: &History, flush: &Flush) -> bool {
    let mut writes = history.writes[..flush.writes].iter().filter(|it| it.process == flush.process);
    writes.any(|it| it.is_removal && matches!(it.place, Place::Key { .. }))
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

/// The time at which each message has first reached each member.
type Arrivals<'a> = BTreeMap<(usize, &'a str), f64>;

/// An inbox that coalesces reads fewer messages of a quicker sender, so only its laws count.
fn counts(inbox: &Inbox) -> bool {
    !inbox.subscription().is_some_and(|step| step.coalesce)
}

fn arrivals(history: &History) -> Arrivals<'_> {
    let name = |inbox: usize| history.processes[history.inboxes[inbox].process].name.as_str();
    let mut arrivals = BTreeMap::new();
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
    arrivals
}

/// Each message is an attempt for each member that has an inbox for its topic, then or later.
fn measure_messages(plan: &Plan, history: &History, arrivals: &Arrivals<'_>, seen: &mut Seen) {
    let what =
        |message: usize| if history.messages[message].is_broadcast() { "broadcast" } else { "message" };
    for (number, message) in history.messages.iter().enumerate() {
        let inboxes = history.inboxes.iter().filter(|it| counts(it) && it.options().covers(&message.topic));
        let readers = inboxes.map(|inbox| &history.processes[inbox.process]);
        let readers = readers.filter(|it| it.ended.is_none_or(|ended| message.began <= ended));
        seen.expect(what(number), readers.map(|it| &it.name).collect::<BTreeSet<_>>().len());
        seen.expect("send", 1);
        if let Some((_, result)) = &message.result {
            // A wait for backpressure counts in the time of the delivery.
            seen.end("send", result.clone().map(|()| 0.0));
        }
    }
    let is_timed = !has_relayed_backpressure(plan, history);
    for (&(message, _), at) in arrivals {
        seen.end(what(message), Ok(if is_timed { at - history.messages[message].began } else { 0.0 }));
    }
}

/// Returns whether a call needs a relay. If that is not found in time, the error depends on whether the request has left.
fn needs_relay(facts: &Facts<'_>, call: &Call) -> bool {
    let Some(To::Named(name)) = &call.step.to else { return false };
    let callee = facts.history.processes.iter().position(|it| it.name == *name);
    callee.is_some_and(|callee| facts.is_blocked(call.process, callee))
}

/// Returns whether a member has begun to end during a call. Its caller may time out before it learns of that.
fn ends_during(history: &History, member: &str, call: &Call) -> bool {
    let mut endings = history.processes.iter().filter(|it| it.name == member).filter_map(|it| it.ending);
    call.end.is_some_and(|(end, _)| endings.any(|at| (call.began..end).contains(&at)))
}

/// Returns the time of a call, without the share of one-way jobs. Before 0.10, waiting calls starved those.
fn own_time(history: &History, number: usize, end: f64) -> f64 {
    let call = &history.calls[number];
    let used = history.handlers.iter().find(|it| it.job == Job::Call(number)).map_or(0.0, |own| {
        let jobs =
            history.handlers.iter().filter(|it| it.inbox == own.inbox && matches!(it.job, Job::Message(_)));
        let jobs = jobs.filter(|it| (call.began..own.began).contains(&it.began));
        let used: f64 = jobs.map(|it| it.finished.unwrap_or(end).min(own.began) - it.began).sum();
        let handlers = history.inboxes[own.inbox].service().map_or(0, |step| step.handlers);
        used / if handlers == 0 { 16.0 } else { f64::from(handlers) }
    });
    let time = end - call.began;
    time - used.min(time / 3.0)
}

fn measure_calls(facts: &Facts<'_>, seen: &mut Seen) {
    let history = facts.history;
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
    for (number, call) in history.calls.iter().enumerate().filter(|(_, call)| call.step.drop_ms == 0) {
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
            // A member is `Busy` during its leave, which since 0.10 also waits for the handlers of `run_to_end`.
            Reply::Error { kind, text, .. } if kind == "Busy" && text.contains("it is leaving") => {
                Some("Unreachable".into())
            }
            Reply::Error { kind, .. } if kind == "TimedOut" && needs_relay(facts, call) => {
                Some("Unreachable".into())
            }
            Reply::Error { kind, from: Some(from), .. }
                if kind == "TimedOut" && ends_during(history, from, call) =>
            {
                Some("Lost".into())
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
            (Some((at, _)), None) if call.has_succeeded() => {
                seen.end(what, Ok(own_time(history, number, at)))
            }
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
