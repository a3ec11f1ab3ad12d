//! Laws of key-values, also for those of an owner that has left or failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swim_core::Instant;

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
}

/// Members see each write as a whole, and their copies are never replaced by older ones. In the end, all copies equal the
/// values of their owner, or each other if it is gone.
pub(super) fn store(stores: &mut Stores, step: &MessageStep<'_>) -> Result<(), String> {
    match *step.note {
        Note::Began => drop(stores.written.remove(&step.by.member)),
        Note::Stored { number } => {
            stores.written.insert(step.by.member, (step.by.run, number));
        }
        Note::Copied { of, is_whole: false, .. } => return Err(format!("sees a part of a write of n{of}")),
        Note::Copied { of, version, .. } => {
            let copy = stores.copies.entry((step.by, of)).or_default();
            if version.is_some()
                && (version < copy.latest || version == copy.latest && copy.current.is_none())
            {
                return Err(format!("has old values of n{of} again"));
            }
            *copy = Replica { current: version, latest: version.max(copy.latest) };
        }
        Note::Leaves { .. } => drop(stores.left.insert(step.by)),
        Note::Settled if !stores.left.contains(&step.by) => {
            let members = step.running - &stores.left;
            let copy = |by: MemberRun, of: u32| stores.copies.get(&(by, of)).and_then(|copy| copy.current);
            let owners = stores.copies.keys().map(|&(_, of)| of).chain(stores.written.keys().copied());
            for of in owners.collect::<BTreeSet<_>>() {
                let own = copy(step.by, of);
                if members.iter().any(|run| run.member == of) {
                    if own != stores.written.get(&of).copied() {
                        return Err(format!("does not have the current values of n{of}"));
                    }
                } else if let Some(other) = members.iter().find(|&&other| copy(other, of) != own) {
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
