//! Laws of key-values, also for those of an owner that has left or failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swim_core::Instant;
use swim_talk::StoreConfig;

use super::{MemberRun, MessageStep, Note};

/// The run of an owner, and the number of a write in it.
type Position = (u32, u64);

#[derive(Default)]
pub(super) struct Stores {
    /// The last write of each member in its current run.
    written: BTreeMap<u32, Position>,
    copies: BTreeMap<(MemberRun, u32), Replica>,
    left: BTreeSet<MemberRun>,
}

#[derive(Default)]
struct Replica {
    current: Option<Position>,
    latest: Option<Position>,
    is_refused: bool,
}

/// Members see each write as a whole, and their copies are never replaced by older ones. In the end, all copies equal the
/// values of their owner, or each other if it is gone, unless they are reported as refused.
pub(super) fn store(stores: &mut Stores, step: &MessageStep<'_>) -> Result<(), String> {
    // Limits end the copy of an owner that is considered gone, on each member by itself. It returns with its owner.
    let may_end = step.store_limits != StoreConfig::new();
    match *step.note {
        Note::Began => drop(stores.written.remove(&step.by.member)),
        Note::Stored { number } => {
            stores.written.insert(step.by.member, (step.by.run, number));
        }
        Note::Copied { of, is_whole: false, .. } => return Err(format!("sees a part of a write of n{of}")),
        Note::Copied { of, version, .. } => {
            let copy = stores.copies.entry((step.by, of)).or_default();
            if version.is_some()
                && (version < copy.latest || version == copy.latest && copy.current.is_none() && !may_end)
            {
                return Err(format!("has old values of n{of} again"));
            }
            copy.current = version;
            copy.latest = version.max(copy.latest);
        }
        Note::Refused { of, is_refused } => {
            stores.copies.entry((step.by, of)).or_default().is_refused = is_refused;
        }
        Note::Leaves { .. } => drop(stores.left.insert(step.by)),
        Note::Settled if !stores.left.contains(&step.by) => {
            let members = step.running - &stores.left;
            let copy = |by: MemberRun, of: u32| stores.copies.get(&(by, of)).and_then(|copy| copy.current);
            let is_refused = |by, of| stores.copies.get(&(by, of)).is_some_and(|copy| copy.is_refused);
            let is_compared = |by, of| !is_refused(by, of) && (!may_end || copy(by, of).is_some());
            let owners = stores.copies.keys().map(|&(_, of)| of).chain(stores.written.keys().copied());
            for of in owners.collect::<BTreeSet<_>>() {
                let own = copy(step.by, of);
                if members.iter().any(|run| run.member == of) {
                    if own != stores.written.get(&of).copied() && !is_refused(step.by, of) {
                        return Err(format!("does not have the current values of n{of}"));
                    }
                } else if is_compared(step.by, of)
                    && let Some(other) =
                        members.iter().find(|&&other| is_compared(other, of) && copy(other, of) != own)
                {
                    return Err(format!("has other values of n{of}, which is gone, than {other}"));
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Time until a program is woken after a value has expired.
const WAKE_DELAY: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct Leases {
    /// When each value has arrived, and when it is due, by holder and owner.
    held: BTreeMap<(MemberRun, u32), (Instant, Instant)>,
    left: BTreeSet<MemberRun>,
}

/// A value with a time ends on every copy, at the latest that long after it has arrived.
pub(super) fn lease(
    Leases { held: leases, left }: &mut Leases,
    step: &MessageStep<'_>,
) -> Result<(), String> {
    let late = match *step.note {
        Note::Leaves { .. } => {
            left.insert(step.by);
            None
        }
        _ if left.contains(&step.by) => None,
        Note::Lease { of, time } => {
            let before = match time {
                Some(time) => leases.insert((step.by, of), (step.now, step.now + time + WAKE_DELAY)),
                None => leases.remove(&(step.by, of)),
            };
            // A member that was paused meanwhile is late.
            before.filter(|&(arrived, due)| due < step.now && step.healthy_since <= arrived).map(|_| of)
        }
        Note::Settled => {
            let mut own = leases.range((step.by, 0)..=(step.by, u32::MAX));
            own.find(|(_, (_, due))| *due < step.now).map(|(&(_, of), _)| of)
        }
        _ => None,
    };
    late.map_or(Ok(()), |of| Err(format!("keeps a value of n{of} beyond its time")))
}

#[derive(Default)]
pub(super) struct Room {
    /// Largest size that the values of each member have had, in bytes.
    sizes: BTreeMap<u32, usize>,
    /// Refused copies, by holder and owner.
    refused: BTreeSet<(MemberRun, u32)>,
    left: BTreeSet<MemberRun>,
}

/// Live members come before departed ones: in the end, the values of a live member are refused only if those of the live
/// members alone may exceed the limit.
pub(super) fn room(room: &mut Room, step: &MessageStep<'_>) -> Result<(), String> {
    match *step.note {
        Note::StoreSize { bytes } => {
            let size = room.sizes.entry(step.by.member).or_default();
            *size = bytes.max(*size);
        }
        Note::Refused { of, is_refused: true } => drop(room.refused.insert((step.by, of))),
        Note::Refused { of, is_refused: false } => drop(room.refused.remove(&(step.by, of))),
        Note::Leaves { .. } => drop(room.left.insert(step.by)),
        Note::Settled if !room.left.contains(&step.by) => {
            let mut others = step.running.difference(&room.left).filter(|&&run| run != step.by);
            let needed: usize = others.clone().filter_map(|run| room.sizes.get(&run.member)).sum();
            let limit = step.store_limits.max_total_bytes;
            if needed <= limit
                && let Some(owner) = others.find(|run| room.refused.contains(&(step.by, run.member)))
            {
                return Err(format!(
                    "refuses the values of {owner}, although live members need at most {needed} of {limit} bytes"
                ));
            }
        }
        _ => {}
    }
    Ok(())
}

/// Maximum time that the age of a departed copy spends in transit without faults.
const TRANSIT_MAX: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Departures {
    /// Last time at which any member has noticed the departure of each owner.
    noticed: BTreeMap<u32, Instant>,
    /// Copies with values, by holder and owner.
    held: BTreeSet<(MemberRun, u32)>,
    left: BTreeSet<MemberRun>,
}

/// The values of an owner that is gone end everywhere in their time, which a new copy does not start again.
pub(super) fn departed(departures: &mut Departures, step: &MessageStep<'_>) -> Result<(), String> {
    let Departures { noticed, held, left } = departures;
    let owners = match *step.note {
        Note::Copied { of, version: None, .. } if held.remove(&(step.by, of)) => vec![of],
        Note::Settled => held.range((step.by, 0)..=(step.by, u32::MAX)).map(|&(_, of)| of).collect(),
        ref note => {
            match *note {
                Note::Copied { of, version: Some(_), .. } => drop(held.insert((step.by, of))),
                Note::Departed { of } => drop(noticed.insert(of, step.now)),
                Note::Leaves { .. } => drop(left.insert(step.by)),
                _ => {}
            }
            return Ok(());
        }
    };
    let keep = step.store_limits.keep_departed;
    for of in owners {
        let is_gone = step.running.difference(left).all(|run| run.member != of);
        let Some(&since) = noticed.get(&of).filter(|_| is_gone && !left.contains(&step.by)) else { continue };
        // A fault may pause the holder, or delay the age on its way.
        if step.now.since(since.max(step.repaired)) > keep.saturating_add(TRANSIT_MAX) {
            return Err(format!(
                "keeps the values of n{of} for {:?} after it is gone",
                step.now.since(since)
            ));
        }
    }
    Ok(())
}

#[derive(Default)]
pub(super) struct Turns(BTreeMap<MemberRun, Reader>);

#[derive(Default)]
struct Reader {
    copies: BTreeMap<u32, Option<Position>>,
    reads: usize,
    /// Owners with unread changes, and the number of reads before the first of them.
    unread: BTreeMap<u32, usize>,
}

/// A slow reader gets the latest values of each member, within as many reads as there are owners.
pub(super) fn turns(Turns(readers): &mut Turns, step: &MessageStep<'_>) -> Result<(), String> {
    let Reader { copies, reads, unread } = readers.entry(step.by).or_default();
    match *step.note {
        Note::Copied { of, version, .. } => {
            copies.insert(of, version);
            // A watch begins with the owners that have values, and may have begun at any time before its first read.
            if version.is_some() || *reads > 0 {
                unread.entry(of).or_insert(*reads);
            } else {
                unread.remove(&of);
            }
        }
        Note::Watched { of, version } => {
            if copies.get(&of) != Some(&version) {
                return Err(format!("reads values of n{of} that are not the latest"));
            }
            *reads += 1;
            unread.remove(&of);
            if let Some((of, since)) = unread.iter().find(|&(_, since)| *reads - since >= copies.len()) {
                return Err(format!("has read {} changes, and not yet that of n{of}", *reads - since));
            }
        }
        Note::Settled if *reads > 0 => {
            if let Some(of) = unread.keys().next() {
                return Err(format!("never reads the last change of n{of}"));
            }
        }
        _ => {}
    }
    Ok(())
}
