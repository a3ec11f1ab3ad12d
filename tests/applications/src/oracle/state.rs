//! The laws of key-values and state channels.

use std::collections::BTreeMap;

use super::{Facts, Law, Subject, Verdict};
use crate::history::{Flush, Place, Write};
use crate::plan::FaultKind;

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
    judge_mirrors(facts, verdict);
    for (place, writes) in places {
        judge_readings(facts, &writes, verdict);
        judge_first_views(facts, &writes, verdict);
        judge_earlier_runs(facts, writes[writes.len() - 1], verdict);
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

fn judge_mirrors(facts: &Facts<'_>, verdict: &mut Verdict) {
    for (number, process) in facts.history.processes.iter().enumerate() {
        let Some(view) = process.last_view.as_ref().filter(|_| !facts.history.writes.is_empty()) else {
            continue;
        };
        verdict.demand(Law::Mirror, view.mirror == view.values, || {
            let (mirror, values) = (view.mirror.len(), view.values.len());
            (Subject::Run, format!("{} has {mirror} values in its map, of {values}", facts.describe(number)))
        });
    }
}

/// Demands that a process has a channel at its join if a member has had it all the while, whoever is a seed.
fn judge_first_views(facts: &Facts<'_>, writes: &[usize], verdict: &mut Verdict) {
    let history = facts.history;
    let (number, write) = (writes[0], &history.writes[writes[0]]);
    // Manual: "Members that start together while all their seeds are down"
    let has_own_seeds = facts.plan.members.iter().any(|it| it.seed.is_some());
    let has_removal = writes.iter().any(|&it| history.writes[it].is_removal);
    let only_kills = facts.plan.faults.iter().all(|it| it.kind == Some(FaultKind::Kill));
    if !matches!(write.place, Place::Channel(_)) || has_removal || has_own_seeds || !only_kills {
        return;
    }
    for (reader, process) in history.processes.iter().enumerate() {
        let (Some(joined), Some(view)) = (process.joined, &process.first_view) else { continue };
        let keeps = |(&holder, &seen): (&usize, &f64)| {
            let has_joined = facts.process(holder).first_view.is_some();
            has_joined && seen + facts.settle < process.started && joined < facts.ending(holder)
        };
        if write.seen.iter().any(keeps) {
            verdict.demand(Law::Knows, view.contains_key(&write.place), || {
                let text = format!("{} lacks {:?} at {joined:.3} s", facts.describe(reader), write.place);
                (Subject::Write { write: number, reader }, text)
            });
        }
    }
}

/// Demands that the last write to a key is gone if a later process of its owner has opened a store, and has stayed or left cleanly.
fn judge_earlier_runs(facts: &Facts<'_>, number: usize, verdict: &mut Verdict) {
    let (history, write) = (facts.history, &facts.history.writes[number]);
    let Place::Key { owner, .. } = &write.place else { return };
    // Manual: "A restart of the owner discards its earlier values."
    let has_replaced = |run: usize| {
        run > write.process
            && facts.process(run).store_opened.is_some()
            && facts.joins_at_once(run)
            && (facts.stays(run) || facts.leave_of(run).is_some_and(Flush::has_succeeded))
    };
    let Some(run) = facts.runs_of(owner).find(|&run| has_replaced(run)).filter(|_| facts.is_calm()) else {
        return;
    };
    let replaced = facts.process(run).ended.unwrap_or(f64::INFINITY);
    for (reader, process) in history.processes.iter().enumerate() {
        let read_early =
            history.readings.iter().filter(|it| it.process == reader && it.began > replaced + facts.settle);
        let views = read_early
            .filter_map(|it| it.values.as_ref().ok())
            .chain(process.last_view.iter().map(|it| &it.values));
        for values in views {
            verdict.demand(Law::Removed, !values.contains_key(&write.place), || {
                let text = format!("{} still reads {:?}", facts.describe(reader), write.place);
                (Subject::Write { write: number, reader }, text)
            });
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
    // Manual: "`flush` of a write or broadcast from this state | fails | succeeds | fails"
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
            // Manual: "all live members with a store have them, and at least one"
            let keeps = |(holder, process): (usize, &crate::history::Process)| {
                let opened = process.store_opened.unwrap_or(f64::INFINITY);
                let known = (opened + facts.settle).max(facts.since(holder));
                facts.stays(holder)
                    && known <= flush.began
                    && facts.is_calm_until(known)
                    && !facts.has_death(writer, holder)
            };
            let has_holder = history.processes.iter().enumerate().any(keeps);
            // Manual: "departed members' copies exceed `max_departed_bytes` (64 MiB), oldest first"
            // Manual: "The last member of a cluster that shuts down waits for nobody."
            let is_present = |other: usize| {
                other != writer && facts.process(other).started < flushed && facts.ending(other) > flushed
            };
            let has_peer = (0..history.processes.len()).any(is_present);
            is_last_run
                && (has_holder || has_peer && facts.is_calm() && do_holders_hand_on(facts, writer))
                && history.bytes_sent() < DEPARTED_BYTES
        }
    }
}

/// Returns whether each process with a store stays, or has reported a clean leave or has ended before the writer's first flush.
fn do_holders_hand_on(facts: &Facts<'_>, writer: usize) -> bool {
    let flushes = facts.history.flushes.iter();
    let first_flush =
        flushes.filter(|it| it.process == writer).map(|it| it.began).fold(f64::INFINITY, f64::min);
    let mut processes = facts.history.processes.iter().enumerate();
    let ended = facts.process(writer).ended.unwrap_or(f64::INFINITY);
    let is_heir = processes
        .clone()
        .any(|(other, it)| other != writer && it.store_opened.is_some() && facts.ending(other) < ended);
    processes.all(|(other, process)| {
        other == writer && (!is_heir || facts.leave_of(writer).is_none_or(Flush::has_succeeded))
            || process.store_opened.is_none()
            || facts.stays(other)
            || process.ended.is_some_and(|ended| ended < first_flush)
            || facts.leave_of(other).is_some_and(Flush::has_succeeded)
    })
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
        if let Some(&number) = writes.iter().rfind(is_handed_over) {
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
