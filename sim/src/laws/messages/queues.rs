//! Laws of queues: work goes to a member that is free, and nothing waits behind another subscription.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::Instant;

use super::order::share_subscription;
use super::{Ended, MemberRun, MessageStep, Note, StreamHealth, Topic};

/// Time after a fault within which connections may still break, or be missing.
const RECOVERY: Duration = Duration::from_secs(10);
/// Time after its start from which all members know a worker.
const KNOWN_AFTER: Duration = Duration::from_secs(3);
/// Time for which a call may wait beside a free member: for a connection, and for a busy member to return it.
const WAIT_MAX: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Queue {
    workers: BTreeMap<MemberRun, Worker>,
    /// Start of each call to any member whose handler has not begun.
    waiting: BTreeMap<(MemberRun, u64), Instant>,
    /// Start of each member, until it leaves.
    started: BTreeMap<MemberRun, Instant>,
}

/// The time from which each handler of a member is free.
struct Worker(Vec<Instant>);

/// No call to any member waits while a member stays free, unless there was a fault in the last 10 s.
pub(super) fn free(queue: &mut Queue, step: &MessageStep<'_>) -> Result<(), String> {
    let (by, now) = (step.by, step.now);
    // Waits and free times end only with these notes, so they are longest just before.
    if matches!(step.note, Note::Started { .. } | Note::Ended { .. } | Note::Leaves { .. }) {
        queue.waiting.retain(|(caller, _), _| step.running.contains(caller));
        queue.workers.retain(|worker, _| step.running.contains(worker));
        let oldest = queue.waiting.iter().min_by_key(|(_, since)| **since);
        let idlest = queue.workers.iter().filter_map(|(run, it)| Some((*it.0.iter().min()?, run))).min();
        if let (Some(((caller, number), &asked)), Some((free, worker))) = (oldest, idlest) {
            let time = now.since(asked.max(free).max(step.recovered_at(RECOVERY)));
            if time > WAIT_MAX {
                return Err(format!(
                    "finds that call {number} of {caller} has waited for {time:?} while {worker} was free"
                ));
            }
        }
    }
    match *step.note {
        Note::Handlers { count } => {
            queue.started.entry(by).or_insert(now);
            queue.workers.insert(by, Worker(vec![now + KNOWN_AFTER; count as usize]));
        }
        Note::Asked(ref asked) if asked.is_any => {
            if let Some(&started) = queue.started.get(&by) {
                // A new caller does not know all workers yet.
                queue.waiting.insert((by, asked.number), now.max(started + KNOWN_AFTER));
            }
        }
        Note::Started { caller, number, ready } => {
            queue.waiting.remove(&(caller, number));
            if let Some(first) = queue.workers.get_mut(&by).and_then(|worker| worker.0.iter_mut().min()) {
                *first = ready.max(*first);
            }
        }
        Note::Ended { number, .. } => drop(queue.waiting.remove(&(by, number))),
        Note::Leaves { .. } => {
            queue.workers.remove(&by);
            queue.started.remove(&by);
            queue.waiting.retain(|&(caller, _), _| caller != by);
        }
        _ => {}
    }
    Ok(())
}

/// Without faults, so also if members leave, only a request whose handler has begun is lost. Remembers the deadline of each
/// other call, and the number of faults at its start.
pub(super) fn begun(
    calls: &mut BTreeMap<(MemberRun, u64), (Instant, u32)>,
    step: &MessageStep<'_>,
) -> Result<(), String> {
    match *step.note {
        Note::Asked(ref asked) if !asked.is_many && step.recovered_at(RECOVERY) <= step.now => {
            calls.insert((step.by, asked.number), (asked.deadline, step.faults));
        }
        Note::Started { caller, number, .. } => drop(calls.remove(&(caller, number))),
        // Its own calls end with it.
        Note::Leaves { .. } => calls.retain(|&(caller, _), _| caller != step.by),
        Note::Ended { number, ref end } => {
            if let Some((deadline, faults)) = calls.remove(&(step.by, number))
                && let Ended::Failed { text, may_have_run: true } = end
                && (step.now < deadline && faults == step.faults && step.streams != StreamHealth::BlackHole)
            {
                return Err(format!("loses call {number}, whose handler has not begun: {text}"));
            }
        }
        _ => {}
    }
    Ok(())
}

/// Length from which a message shows the speed of its link, in bytes.
const LONG: u64 = 4_000_000;
/// Number of bytes that may pass a short message: a socket's buffer, a backlog, and a turn of each other topic.
const AHEAD_MAX: u32 = 1_500_000;
/// Number of short messages that a topic may have under way, without a backlog of its own.
const SHORT_MAX: usize = 32;
/// Time to open a connection, and to cross the network.
const LATENCY_MAX: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Shares {
    /// Length of the next message of each sender, if it is large.
    next: BTreeMap<MemberRun, u64>,
    /// Time since which a short message has waited for room, although its topic has no backlog.
    waits: BTreeMap<(MemberRun, Topic), Instant>,
    paths: BTreeMap<(MemberRun, MemberRun), Path>,
    /// Readers whose notes do not show when a message arrives.
    excused: Vec<MemberRun>,
}

/// Messages from one member to another.
#[derive(Default)]
struct Path {
    under_way: BTreeMap<(Topic, u64), Sent>,
    /// Times at which short messages were sent and read, while a long one is under way.
    short: Vec<(Instant, Instant)>,
}

impl Path {
    /// Returns whether a long message is under way to the subscription of a topic, or many short ones.
    fn has_backlog(&self, topic: Topic) -> bool {
        let mut under_way =
            self.under_way.iter().filter(|((other, _), _)| share_subscription(topic, *other)).enumerate();
        under_way.any(|(count, (_, sent))| count >= SHORT_MAX || sent.bytes > 0)
    }
}

#[derive(Clone, Copy)]
struct Sent {
    /// Time of the first attempt.
    at: Instant,
    /// 0 for a short message.
    bytes: u64,
    /// Set for a short message with few others of its subscription before it.
    is_alone: bool,
    faults: u32,
}

/// A short message waits for a long one to another subscription only as long as the link needs for 1.5 MB. That includes the
/// time for which its publisher waits for room.
pub(super) fn share(shares: &mut Shares, step: &MessageStep<'_>) -> Result<(), String> {
    let (by, now) = (step.by, step.now);
    if step.streams != StreamHealth::Progress || step.has_relays {
        return Ok(());
    }
    match *step.note {
        Note::Large { bytes } => drop(shares.next.insert(by, bytes)),
        Note::Pauses { .. } | Note::Overflows | Note::Leaves { .. } => shares.excused.push(by),
        Note::WaitsForRoom { topic } => {
            let mut paths = shares.paths.iter().filter(|((from, _), _)| *from == by);
            if !paths.any(|(_, path)| path.has_backlog(topic)) {
                shares.waits.entry((by, topic)).or_insert(now);
            }
        }
        Note::Sent { topic, number, ref to, is_certain, .. } => {
            let bytes = shares.next.remove(&by).unwrap_or(0);
            let at = shares.waits.remove(&(by, topic)).filter(|_| bytes == 0).unwrap_or(now);
            for &reader in to.iter().filter(|&&reader| is_certain && reader != by) {
                let path = shares.paths.entry((by, reader)).or_default();
                let is_alone = bytes == 0 && !path.has_backlog(topic);
                path.under_way.insert((topic, number), Sent { at, bytes, is_alone, faults: step.faults });
            }
        }
        Note::Read { from, topic, number, .. } if !shares.excused.contains(&by) => {
            let Some(path) = shares.paths.get_mut(&(from, by)) else { return Ok(()) };
            // Earlier ones of the topic were missed.
            while let Some((&earlier, _)) = path.under_way.range((topic, 0)..(topic, number)).next() {
                path.under_way.remove(&earlier);
            }
            let Some(sent) = path.under_way.remove(&(topic, number)) else { return Ok(()) };
            if sent.is_alone && now.since(sent.at) > LATENCY_MAX {
                path.short.push((sent.at, now));
            }
            // The speed of the link must not have changed meanwhile.
            let is_steady = sent.faults == step.faults && !(sent.at..now).contains(&step.repaired);
            if sent.bytes >= LONG && is_steady && step.faults <= 1 {
                let allowed =
                    LATENCY_MAX + now.since(sent.at).mul_f64(f64::from(AHEAD_MAX) / sent.bytes as f64);
                let open = path.under_way.values().filter(|it| it.is_alone).map(|it| (it.at, now));
                let beside = path.short.iter().copied().chain(open).filter(|&(at, _)| at >= sent.at);
                if let Some(time) =
                    beside.map(|(at, read)| read.since(at)).max().filter(|&time| time > allowed)
                {
                    return Err(format!(
                        "has waited {time:?} for a short message behind message {number} of {from}"
                    ));
                }
            }
        }
        _ => {}
    }
    Ok(())
}
