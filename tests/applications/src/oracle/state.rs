//! The laws of key-values and state channels.

use std::collections::BTreeMap;

use super::{Facts, Law, Subject, Verdict};
use crate::history::{Flush, Place, Process, Write};
use crate::plan::Step;

/// Less than the bytes of departed members' key-values that a member keeps.
const DEPARTED_BYTES: f64 = 60e6;
/// Less than the default limit of one member's key-values.
const STORE_BYTES: f64 = 15e6;
/// Less than the bytes of changes that an owner sends at once. The members fetch larger ones.
const SENT_BYTES: f64 = 500e3;

pub(super) fn judge(facts: &Facts<'_>, verdict: &mut Verdict) {
    let history = facts.history;
    for (number, reading) in history.readings.iter().enumerate() {
        // Manual: "[`StoreError::Refused`] if the values of a member exceed a limit"
        if history.bytes_sent() < STORE_BYTES {
            verdict.demand(Law::Ready, !matches!(&reading.values, Err(kind) if kind == "Refused"), || {
                let reader = facts.describe(reading.process);
                (
                    Subject::Reading(number),
                    format!("{reader} has refused values within its limit at {:.3} s", reading.at),
                )
            });
        }
    }
    let mut places: BTreeMap<&Place, Vec<usize>> = BTreeMap::new();
    for (number, write) in history.writes.iter().enumerate() {
        places.entry(&write.place).or_default().push(number);
    }
    for (place, writes) in places {
        judge_readings(facts, &writes, verdict);
        let Some(&lasting) = writes.iter().rfind(|&&number| must_last(facts, number)) else { continue };
        // Manual: "Of two concurrent writes, the later timestamp wins."
        // Manual: "A write overrides every value that the cluster already had, regardless of clocks, even before the join."
        let may_win = |&number: &usize| {
            let (write, lasting_write) = (&history.writes[number], &history.writes[lasting]);
            let is_concurrent = !facts.is_calm()
                || write.at.max(facts.since(write.process)) + facts.settle > lasting_write.at;
            number >= lasting
                || facts.name(write.process) != facts.name(lasting_write.process) && is_concurrent
        };
        let later: Vec<usize> = writes.iter().copied().filter(may_win).collect();
        for (reader, process) in history.processes.iter().enumerate() {
            let Some(view) = &process.last_view else { continue };
            let opened = if matches!(place, Place::Key { .. }) { process.store_opened } else { Some(0.0) };
            let Some(since) = opened.map(|opened| opened.max(facts.since(reader))) else { continue };
            if since + facts.settle > history.end {
                continue;
            }
            let read = view.values.get(place);
            let is_right = match read {
                Some(write) => later.contains(write) && !history.writes[*write].is_removal,
                None => later.iter().any(|&write| history.writes[write].is_removal),
            };
            let law = if facts.stays(history.writes[lasting].process) { Law::Current } else { Law::Durable };
            verdict.demand(law, is_right, || {
                let (writer, name) =
                    (facts.describe(history.writes[lasting].process), facts.describe(reader));
                let text =
                    format!("{name} reads {read:?} for {place:?}, instead of write {lasting} of {writer}");
                (Subject::Write { write: lasting, reader }, text)
            });
            if matches!(place, Place::Key { .. }) {
                judge_lag(facts, &writes, reader, since, verdict);
            }
        }
    }
}

/// Returns whether all readers must end with this write or a later one.
fn must_last(facts: &Facts<'_>, number: usize) -> bool {
    let history = facts.history;
    let writer = history.writes[number].process;
    if facts.stays(writer) {
        return facts.since(writer) + facts.settle < history.end;
    }
    let mut flushes = history.flushes.iter().filter(|flush| flush.process == writer && flush.writes > number);
    flushes.any(|flush| flush.has_succeeded() && hands_over(facts, &history.writes[number], flush))
}

/// Returns whether a successful flush has brought a write to a member that keeps it.
fn hands_over(facts: &Facts<'_>, write: &Write, flush: &Flush) -> bool {
    let history = facts.history;
    let Write { process: writer, ref place, at, .. } = *write;
    let flushed = flush.result.as_ref().map_or(flush.began, |(at, _)| *at);
    // Manual: "`flush` of a write or broadcast from this state | fails | succeeds | succeeds"
    if !facts.is_in_cluster(writer, at) || !facts.is_calm_until(facts.since(writer)) {
        return false;
    }
    let is_calm = facts.is_calm_until(flushed + facts.settle);
    match place {
        // Manual: "A value lasts while any member that has it runs."
        // Manual: "a state channel write | one other member has it"
        Place::Channel(_) => {
            let mut others = history.processes.iter().enumerate().filter(|(other, _)| *other != writer);
            others.all(|(other, process)| facts.stays(other) || is_calm && !process.has_crashed)
        }
        Place::Key { owner, .. } => {
            // Manual: "A restart of the owner discards its earlier values."
            let is_last_run = facts.runs_of(owner).last() == Some(writer);
            // Manual: "key-values written in the last minute | all live members with a store have them"
            let has_holder = history.processes.iter().enumerate().any(|(holder, process)| {
                let opened = process.store_opened.unwrap_or(f64::INFINITY);
                let known = (opened + facts.settle).max(facts.since(holder));
                facts.stays(holder)
                    && known <= flush.began
                    && facts.is_calm_until(known)
                    && !facts.has_death(writer, holder)
            });
            // Manual: "Key-values that are over a minute old count if all members with a store lack them."
            let counts =
                flush.began - at < 55.0 || flush.is_leave && is_calm && do_holders_stay(facts, flush);
            // Manual: "departed members' copies exceed `max_departed_bytes` (64 MiB), oldest first"
            is_last_run
                && (has_holder || is_calm && has_restarted_holder(facts, flush))
                && counts
                && history.bytes_sent() < DEPARTED_BYTES
        }
    }
}

/// Returns whether each other process with a store has ended before a flush, or runs until the end.
fn do_holders_stay(facts: &Facts<'_>, flush: &Flush) -> bool {
    let mut processes = facts.history.processes.iter().enumerate();
    processes.all(|(other, process)| {
        other == flush.process
            || process.store_opened.is_none()
            || facts.stays(other)
            || process.ended.is_some_and(|ended| ended < flush.began)
    })
}

/// Returns whether the only other member with a store has restarted before a flush, and opens its new store in time.
fn has_restarted_holder(facts: &Facts<'_>, flush: &Flush) -> bool {
    let processes = facts.history.processes.iter().enumerate();
    let holders: Vec<_> =
        processes.filter(|(number, it)| *number != flush.process && it.store_opened.is_some()).collect();
    let [(earlier, old), (holder, new)] = holders[..] else { return false };
    let opened = |process: &Process| process.store_opened.unwrap_or(f64::INFINITY);
    let own = opened(facts.process(flush.process));
    let was_known =
        opened(old).max(own).max(facts.since(flush.process)) + facts.settle < facts.ending(earlier);
    // Manual: "If the only member with a store restarts, a flush or leave waits 2 s for its new store."
    old.name == new.name
        && was_known
        && facts.stays(holder)
        && facts.joins_at_once(holder)
        && new.started + 0.5 + 5.0 * facts.round_trip < flush.began
        && opened(new) + 0.5 + 5.0 * facts.round_trip < new.started + 2.0
}

/// Demands that `stores_ready` has waited for the writes to one key that its owner had announced or handed over.
fn judge_readings(facts: &Facts<'_>, writes: &[usize], verdict: &mut Verdict) {
    let history = facts.history;
    let place = &history.writes[writes[0]].place;
    if !matches!(place, Place::Key { .. }) || writes.iter().any(|&write| history.writes[write].is_removal) {
        return;
    }
    for (position, reading) in history.readings.iter().enumerate() {
        let Ok(values) = &reading.values else { continue };
        if !facts.is_calm_until(reading.at) || !facts.is_in_cluster(reading.process, reading.began) {
            continue;
        }
        let lacks = |number: usize| {
            format!("{} lacks write {number} after `stores_ready`", facts.describe(reading.process))
        };
        // Manual: "the copies have all changes that the live members had announced"
        let is_announced = |&&number: &&usize| {
            let write = &history.writes[number];
            write.at.max(facts.since(write.process)) + facts.settle < reading.began
                && reading.at < facts.ending(write.process)
        };
        if let Some(&number) = writes.iter().rfind(is_announced) {
            verdict.demand(Law::Current, values.get(place) >= Some(&number), || {
                (Subject::Write { write: number, reader: reading.process }, lacks(number))
            });
        }
        let opened = facts.process(reading.process).store_opened.unwrap_or(reading.began);
        let is_handed_over = |&&number: &&usize| {
            let ended = facts.process(history.writes[number].process).ended;
            ended.is_some_and(|ended| ended + facts.settle < opened) && must_last(facts, number)
        };
        // Manual: "`stores_ready` waits at most a second for the values of departed members."
        // Manual: "It is requested again each minute, or when there is room."
        let mut steps = facts.member(facts.name(reading.process)).steps.iter();
        if reading.at < opened + 1.0
            && !steps.any(|step| matches!(step, Step::RaiseStoreLimit(_)))
            && let Some(&number) = writes.iter().rfind(is_handed_over)
        {
            verdict.demand(Law::Ready, values.get(place) >= Some(&number), || {
                (Subject::Reading(position), lacks(number))
            });
        }
    }
}

/// Demands that a watch reports each write to a key soon, or a later one.
fn judge_lag(facts: &Facts<'_>, writes: &[usize], reader: usize, since: f64, verdict: &mut Verdict) {
    let history = facts.history;
    let is_alone = history.messages.is_empty() && history.calls.is_empty();
    if !facts.is_calm() || !is_alone || writes.iter().any(|&write| history.writes[write].is_removal) {
        return;
    }
    let allowed = 2.0 * facts.settle + facts.transfer_time(history.bytes_sent());
    // Manual: "A change is sent once to each member."
    // So it waits for no gossip, but only for a batch of changes, a new connection and its bytes.
    let allowed_if_sent = 0.05 + 6.0 * facts.round_trip + facts.transfer_time(history.bytes_sent());
    let is_sent_directly = history.bytes_sent() < SENT_BYTES && !facts.has_forwarders();
    // Manual: "A slow reader of `watch_store` gets each member's latest values, and skips intermediate ones."
    let mut seen = f64::INFINITY;
    for &number in writes.iter().rev() {
        let write = &history.writes[number];
        seen = seen.min(write.seen.get(&reader).copied().unwrap_or(f64::INFINITY));
        let lag = seen.min(history.end) - write.at.max(since).max(facts.since(write.process));
        if !facts.stays(write.process) {
            continue;
        }
        let violation = || {
            let text = format!("{} has seen write {number} after {lag:.3} s", facts.describe(reader));
            (Subject::Write { write: number, reader }, text)
        };
        verdict.demand(Law::Current, lag <= allowed, violation);
        // A reader that has missed earlier changes has to fetch them first.
        // So has one that does not know the writer's store yet.
        let opened = facts.process(write.process).store_opened.unwrap_or_default();
        let knows_reader = since.max(facts.since(write.process)).max(opened) + allowed < write.at;
        if is_sent_directly && knows_reader && reader != write.process {
            verdict.demand(Law::Prompt, lag <= allowed_if_sent, violation);
        }
    }
}
