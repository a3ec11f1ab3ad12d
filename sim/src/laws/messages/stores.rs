//! Laws of key-values, also for those of an owner that has left or failed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swim_core::Instant;
use swim_talk::StoreConfig;

use super::{Exemption, MemberRun, MessageStep, Note, Parties};

/// The run of an owner, and the number of a write in it.
type Position = (u32, u64);

#[derive(Default)]
pub(super) struct Stores {
    /// The last write of each member in its current run.
    written: BTreeMap<u32, Position>,
    copies: BTreeMap<(MemberRun, u32), Replica>,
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
            if version.is_some() {
                let returns = version == copy.latest && copy.current.is_none();
                let exemption = (returns && may_end).then_some(Exemption::StoreLimit);
                step.demand(version >= copy.latest && !returns, exemption, || {
                    format!("has old values of n{of} again")
                })?;
            }
            copy.current = version;
            copy.latest = version.max(copy.latest);
        }
        Note::Refused { of, is_refused } => {
            stores.copies.entry((step.by, of)).or_default().is_refused = is_refused;
        }
        Note::Settled if step.stays(step.by) => {
            let members = step.running - step.leavers;
            let copy = |by: MemberRun, of: u32| stores.copies.get(&(by, of)).and_then(|copy| copy.current);
            let is_refused = |by, of| stores.copies.get(&(by, of)).is_some_and(|copy| copy.is_refused);
            let is_compared = |by, of| !is_refused(by, of) && (!may_end || copy(by, of).is_some());
            let owners = stores.copies.keys().map(|&(_, of)| of).chain(stores.written.keys().copied());
            for of in owners.collect::<BTreeSet<_>>() {
                let own = copy(step.by, of);
                if members.iter().any(|run| run.member == of) {
                    let exemption = is_refused(step.by, of).then_some(Exemption::StoreLimit);
                    step.demand(own == stores.written.get(&of).copied(), exemption, || {
                        format!("does not have the current values of n{of}")
                    })?;
                    continue;
                }
                // Known issue: "After a partial partition, its copies can differ if some members have discarded theirs."
                let is_not_passed_on = members.iter().any(|&holder| !is_compared(holder, of))
                    && step
                        .fault_among(&[Exemption::Cut], Parties::Around(step.by.member), Instant::ZERO)
                        .is_some();
                for &other in members.iter().filter(|&&other| other != step.by) {
                    let is_limited = !is_compared(step.by, of) || !is_compared(other, of) || is_not_passed_on;
                    step.demand(copy(other, of) == own, is_limited.then_some(Exemption::StoreLimit), || {
                        format!("has other values of n{of}, which is gone, than {other}")
                    })?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Time until a program is woken after a value has expired.
const WAKE_DELAY: Duration = Duration::from_millis(1);

/// A value with a time ends on every copy, at the latest that long after it has arrived. Remembers when each value has
/// arrived and when it is due, by holder and owner.
pub(super) fn lease(
    leases: &mut BTreeMap<(MemberRun, u32), (Instant, Instant)>,
    step: &MessageStep<'_>,
) -> Result<(), String> {
    let MessageStep { now, by, .. } = *step;
    let text = |of: u32| format!("keeps a value of n{of} beyond its time");
    match *step.note {
        Note::Lease { of, time } => {
            let before = match time {
                Some(time) => leases.insert((by, of), (now, now + time + WAKE_DELAY)),
                None => leases.remove(&(by, of)),
            };
            if let Some((arrived, due)) = before {
                let exemption = step.fault(Parties::Path { from: by.member, to: by.member }, arrived);
                step.demand(now <= due, exemption, || text(of))?;
            }
        }
        Note::Settled if step.stays(by) => {
            for (&(_, of), &(_, due)) in leases.range((by, 0)..=(by, u32::MAX)) {
                step.demand(now <= due, None, || text(of))?;
            }
        }
        _ => {}
    }
    Ok(())
}

#[derive(Default)]
pub(super) struct Room {
    /// Largest size that the values of each member have had, in bytes.
    sizes: BTreeMap<u32, usize>,
    /// Refused copies, by holder and owner.
    refused: BTreeSet<(MemberRun, u32)>,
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
        // Sizes are noted only if key-values have limits.
        Note::Settled if step.stays(step.by) && step.store_limits != StoreConfig::new() => {
            let others = step.running.difference(step.leavers).filter(|&&run| run != step.by);
            let needed: usize = others.clone().filter_map(|run| room.sizes.get(&run.member)).sum();
            let limit = step.store_limits.max_total_bytes;
            for owner in others {
                let is_refused = room.refused.contains(&(step.by, owner.member));
                step.demand(!is_refused, (needed > limit).then_some(Exemption::StoreLimit), || {
                    format!(
                        "refuses the values of {owner}, although live members need at most {needed} of {limit} bytes"
                    )
                })?;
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
}

/// The values of an owner that is gone end everywhere in their time, which a new copy does not start again.
pub(super) fn departed(departures: &mut Departures, step: &MessageStep<'_>) -> Result<(), String> {
    let Departures { noticed, held } = departures;
    let owners = match *step.note {
        Note::Copied { of, version: None, .. } if held.remove(&(step.by, of)) => vec![of],
        Note::Settled => held.range((step.by, 0)..=(step.by, u32::MAX)).map(|&(_, of)| of).collect(),
        ref note => {
            match *note {
                Note::Copied { of, version: Some(_), .. } => drop(held.insert((step.by, of))),
                Note::Departed { of } => drop(noticed.insert(of, step.now)),
                _ => {}
            }
            return Ok(());
        }
    };
    let keep = step.store_limits.keep_departed;
    for of in owners {
        let is_gone = step.running.difference(step.leavers).all(|run| run.member != of);
        let Some(&since) = noticed.get(&of).filter(|_| is_gone && step.stays(step.by)) else { continue };
        let time = step.now.since(since);
        let is_in_time = time <= keep.saturating_add(TRANSIT_MAX);
        // A fault may pause the holder, or delay the age on its way. The time then counts from the end of the fault.
        let exemption =
            if is_in_time { None } else { step.fault(Parties::Around(step.by.member), step.now - keep) };
        step.demand(is_in_time, exemption, || {
            format!("keeps the values of n{of} for {time:?} after it is gone")
        })?;
    }
    Ok(())
}

#[derive(Default)]
pub(super) struct Turns(BTreeMap<MemberRun, Reader>);

#[derive(Default)]
struct Reader {
    copies: BTreeMap<u32, Option<Position>>,
    reads: usize,
    /// The owners whose values it has.
    known: BTreeSet<u32>,
    /// Owners with unread changes, and the number of reads before the first of them.
    unread: BTreeMap<u32, usize>,
}

/// A slow reader gets the latest values of each member, within as many reads as there are owners.
pub(super) fn turns(Turns(readers): &mut Turns, step: &MessageStep<'_>) -> Result<(), String> {
    let Reader { copies, reads, known, unread } = readers.entry(step.by).or_default();
    match *step.note {
        Note::Copied { of, version, .. } => {
            copies.insert(of, version);
            // Values that come and go between two reads leave nothing to read.
            if version.is_some() || known.contains(&of) {
                unread.entry(of).or_insert(*reads);
            } else {
                unread.remove(&of);
            }
        }
        Note::Watched { of, version } => {
            step.demand(copies.get(&of) == Some(&version), None, || {
                format!("reads values of n{of} that are not the latest")
            })?;
            *reads += 1;
            unread.remove(&of);
            let _has_changed = if version.is_some() { known.insert(of) } else { known.remove(&of) };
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
