//! Laws of links: members that are alive reach each other, and only a link without progress is replaced.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::Instant;

use super::{Exemption, MemberRun, MessageStep, Note, Parties};

/// Longest time that a message, a broadcast or a write takes.
pub(super) const REACH: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Arrivals {
    /// Start of each message, broadcast and write by its sender and number, and whether other members may forward it.
    starts: BTreeMap<(MemberRun, u64), (Instant, bool)>,
    /// Number of the last write that has arrived, by its reader and its writer.
    writes: BTreeMap<(MemberRun, MemberRun), u64>,
    began: BTreeMap<MemberRun, Instant>,
}

/// A message for all is sent to each member that runs. Messages, broadcasts and key-values arrive within 10 s, whatever has
/// happened to the connections before. Other laws find what never arrives, and calls that are late.
pub(super) fn reach(arrivals: &mut Arrivals, step: &MessageStep<'_>) -> Result<(), String> {
    let Arrivals { starts, writes, began } = arrivals;
    let by = step.by;
    let (what, from, number) = match *step.note {
        Note::Began => {
            began.insert(by, step.now);
            return Ok(());
        }
        Note::Sent { number, ref to, is_for_all, .. } => {
            starts.insert((by, number), (step.now, false));
            if is_for_all && to.len() < step.running.len() {
                for reader in step.running.iter().filter(|reader| !to.contains(reader)) {
                    let exemption =
                        step.fault(Parties::Path { from: by.member, to: reader.member }, step.now);
                    step.demand(false, exemption, || format!("sends message {number} to all but {reader}"))?;
                }
            }
            return Ok(());
        }
        Note::Broadcast { number } | Note::Stored { number } => {
            starts.insert((by, number), (step.now, step.running.len() > step.max_direct));
            return Ok(());
        }
        Note::Read { from, number, .. } => ("message", from, number),
        Note::Heard { from, number } => ("broadcast", from, number),
        Note::Copied { of, version: Some((run, number)), .. } => {
            let writer = MemberRun { member: of, run };
            // A copy also changes when one of its values expires.
            if writes.insert((by, writer), number) == Some(number) {
                return Ok(());
            }
            ("write", writer, number)
        }
        _ => return Ok(()),
    };
    let Some(&(start, is_forwarded)) = starts.get(&(from, number)) else { return Ok(()) };
    let exemption = if step.ended.get(&from).is_some_and(|end| end.since(start) <= REACH) {
        Some(Exemption::SenderGone)
    } else if matches!(step.note, Note::Copied { .. }) && step.was_refused(by, from.member, start) {
        Some(Exemption::StoreLimit)
    } else if is_forwarded {
        step.fault(Parties::Around(by.member), start)
    } else {
        step.fault(Parties::Path { from: from.member, to: by.member }, start)
    };
    // "A departed member's key-values stay readable, also for new members", so a new process fetches earlier writes.
    let time = step.now.since(began.get(&by).map_or(start, |&began| began.max(start)));
    step.demand(time <= REACH, exemption, || {
        format!("receives {what} {number} of {from} after {time:?} without any fault")
    })
}

/// A link that is only slow is never replaced.
pub(super) fn slow(step: &MessageStep<'_>) -> Result<(), String> {
    // The note does not name the other end of the link.
    let around = Parties::Around(step.by.member);
    let is_replaced = match *step.note {
        Note::Replaced => true,
        // A slow link has carried a message to its end.
        Note::Read { from, .. } if from != step.by && step.has_slow_links() => false,
        _ => return Ok(()),
    };
    let exemption =
        step.fault(around, step.now).or_else(|| step.fault_among(&[Exemption::DeadLink], around, step.now));
    step.demand(!is_replaced, exemption, || "replaces a link that makes progress".into())
}
