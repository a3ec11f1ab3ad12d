//! Laws of queues: work goes to a member that is free, and nothing waits behind another subscription.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::Instant;

use super::calls::parties;
use super::order::share_subscription;
use super::{Asked, DISCONNECTS, Ended, Exemption, LINGERING, MemberRun, MessageStep, Note, Parties, Topic};

/// Time after its start from which all members know a worker.
const KNOWN_AFTER: Duration = Duration::from_secs(3);
/// Time for which a call may wait beside a free member: for a connection, and for a busy member to return it.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// Time without a connection after which a request that was sent counts as lost. Lost packets can delay a handshake for so long.
const UNREACHABLE_MAX: Duration = Duration::from_secs(3);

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

/// No call to any member waits while a member stays free.
pub(super) fn free(queue: &mut Queue, step: &MessageStep<'_>) -> Result<(), String> {
    let (by, now) = (step.by, step.now);
    // Waits and free times end only with these notes, so they are longest just before.
    if matches!(step.note, Note::Started { .. } | Note::Ended { .. } | Note::Leaves { .. }) {
        queue.waiting.retain(|(caller, _), _| step.running.contains(caller));
        queue.workers.retain(|worker, _| step.running.contains(worker));
        let oldest = queue.waiting.iter().min_by_key(|(_, since)| **since);
        let idlest = queue.workers.iter().filter_map(|(run, it)| Some((*it.0.iter().min()?, run))).min();
        if let (Some(((caller, number), &asked)), Some((free, worker))) = (oldest, idlest) {
            let time = now.since(asked.max(free));
            // The call may have gone to any worker first.
            let exemption = step.fault(Parties::Around(caller.member), now - WAIT_MAX);
            step.demand(time <= WAIT_MAX, exemption, || {
                format!(
                    "finds that call {number} of {caller} has waited for {time:?} while {worker} was free"
                )
            })?;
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

/// Without faults, so also if members leave, only a request whose handler has begun is lost. Remembers each call to one
/// member until then, with its start.
pub(super) fn begun(
    calls: &mut BTreeMap<(MemberRun, u64), (Instant, Asked)>,
    step: &MessageStep<'_>,
) -> Result<(), String> {
    match *step.note {
        Note::Asked(ref asked) if !asked.is_many => {
            calls.insert((step.by, asked.number), (step.now, asked.clone()));
        }
        Note::Started { caller, number, .. } => {
            if let Some((start, asked)) = calls.remove(&(caller, number)) {
                step.demand(true, lost_request(step, parties(caller, &asked), start), String::new)?;
            }
        }
        Note::Ended { number, end: Ended::Failed { ref text, may_have_run } } => {
            let Some((start, asked)) = calls.remove(&(step.by, number)) else { return Ok(()) };
            let exemption = if asked.deadline <= step.now.max(step.clock) {
                Some(Exemption::ShortTimeout)
            } else if step.leavers.contains(&step.by) {
                // Its own calls end with it.
                Some(Exemption::SenderGone)
            } else if step.now.since(start) >= UNREACHABLE_MAX
                && let Some(cut) =
                    step.fault_among(&[Exemption::Cut, Exemption::Loss], parties(step.by, &asked), start)
            {
                Some(cut)
            } else {
                lost_request(step, parties(step.by, &asked), start)
            };
            step.demand(!may_have_run, exemption, || {
                format!("loses call {number}, whose handler has not begun: {text}")
            })?;
        }
        _ => {}
    }
    Ok(())
}

/// Returns why a request that was sent at `start` may be lost before its handler begins.
fn lost_request(step: &MessageStep<'_>, parties: Parties, start: Instant) -> Option<Exemption> {
    use Exemption::{BlackHole, BrokenStreams, DeadLink, Leave, Loss, SlowHost, SlowLink};
    let fault = step.fault(parties, start);
    // A request on a connection that stalls is lost only if its receiver leaves before it arrives.
    let stall =
        step.fault_among(&[BlackHole, BrokenStreams, SlowHost, SlowLink, Loss, DeadLink], parties, start);
    if fault == Some(Leave) && stall.is_none() {
        step.fault_among(DISCONNECTS, parties, start)
    } else {
        fault
    }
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
}

/// A short message waits for a long one to another subscription only as long as the link needs for 1.5 MB. That includes the
/// time for which its publisher waits for room.
pub(super) fn share(shares: &mut Shares, step: &MessageStep<'_>) -> Result<(), String> {
    let (by, now) = (step.by, step.now);
    match *step.note {
        Note::Large { bytes } => drop(shares.next.insert(by, bytes)),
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
                path.under_way.insert((topic, number), Sent { at, bytes, is_alone });
            }
        }
        Note::Read { from, topic, number, .. } => {
            let Some(path) = shares.paths.get_mut(&(from, by)) else { return Ok(()) };
            // Earlier ones of the topic were missed.
            while let Some((&earlier, _)) = path.under_way.range((topic, 0)..(topic, number)).next() {
                path.under_way.remove(&earlier);
            }
            let Some(sent) = path.under_way.remove(&(topic, number)) else { return Ok(()) };
            if sent.is_alone && now.since(sent.at) > LATENCY_MAX {
                path.short.push((sent.at, now));
            }
            if sent.bytes >= LONG {
                let allowed =
                    LATENCY_MAX + now.since(sent.at).mul_f64(f64::from(AHEAD_MAX) / sent.bytes as f64);
                let open = path.under_way.values().filter(|it| it.is_alone);
                let beside = path.short.iter().copied().chain(open.map(|it| (it.at, now)));
                let waits = beside.filter(|&(at, _)| at >= sent.at).map(|(at, read)| read.since(at));
                let time = waits.max().unwrap_or_default();
                let path = Parties::Path { from: from.member, to: by.member };
                let exemption = if step.faults.has_speed_changed(sent.at, now) {
                    // The long message shows only the mean speed.
                    Some(Exemption::SpeedChange)
                } else {
                    step.fault(path, sent.at).or_else(|| step.fault_among(LINGERING, path, sent.at))
                };
                step.demand(time <= allowed, exemption, || {
                    format!("has waited {time:?} for a short message behind message {number} of {from}")
                })?;
            }
        }
        _ => {}
    }
    Ok(())
}
