//! Laws of links: members that are alive reach each other, and only a link without progress is replaced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swim_core::Instant;

use super::{MemberRun, MessageStep, Note, StreamHealth};

/// Time after a fault from which members reach each other, and the longest time that anything takes then.
const REACH: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Reach {
    /// Start of each message, broadcast and write without a recent fault, by its sender and number.
    sent: BTreeMap<(MemberRun, u64), Instant>,
    /// Programs that delay their messages themselves.
    slow_readers: BTreeSet<MemberRun>,
    /// Members that have refused the key-values of an owner, with that owner.
    refused: BTreeSet<(MemberRun, u32)>,
}

/// Once there were no faults for 10 s, messages, broadcasts and key-values arrive within 10 s, whatever has happened to the
/// connections. Other laws find what never arrives, and calls that are late.
pub(super) fn reach(reach: &mut Reach, step: &MessageStep<'_>) -> Result<(), String> {
    let (what, from, number) = match *step.note {
        Note::Sent { number, .. } | Note::Broadcast { number } | Note::Stored { number } => {
            if step.healthy_for() >= REACH {
                reach.sent.insert((step.by, number), step.now);
            }
            return Ok(());
        }
        Note::Pauses { .. } => {
            reach.slow_readers.insert(step.by);
            return Ok(());
        }
        Note::Refused { of, .. } => {
            reach.refused.insert((step.by, of));
            return Ok(());
        }
        Note::Copied { of, .. } if reach.refused.contains(&(step.by, of)) => return Ok(()),
        Note::Read { from, number, .. } => ("message", from, number),
        Note::Heard { from, number } => ("broadcast", from, number),
        Note::Copied { of, version: Some((run, number)), .. } => {
            ("write", MemberRun { member: of, run }, number)
        }
        _ => return Ok(()),
    };
    let sent = reach.sent.get(&(from, number)).filter(|sent| step.healthy_since <= **sent);
    match sent.map(|sent| step.now.since(*sent)) {
        Some(time) if time > REACH && !reach.slow_readers.contains(&step.by) => {
            Err(format!("receives {what} {number} of {from} after {time:?} without any fault"))
        }
        _ => Ok(()),
    }
}

/// A link that is only slow is never replaced.
pub(super) fn slow(step: &MessageStep<'_>) -> Result<(), String> {
    match (step.note, step.streams) {
        (Note::Replaced, StreamHealth::Progress) => Err("replaces a link that makes progress".into()),
        _ => Ok(()),
    }
}
