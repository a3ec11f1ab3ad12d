//! Laws of the first moments of a member: it loses nothing, or is told so.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_core::Instant;

use super::{Done, Exemption, MemberRun, MessageStep, Note, Parties};

/// Time after its join from which all members know a member, and after a write from which they know of that.
const KNOWN_AFTER: Duration = Duration::from_secs(5);

/// A member that has not joined is not told that what it has sent or written has arrived. The law `done` demands that all
/// arrives if it joins. Remembers the first such number of each member.
pub(super) fn early(early: &mut BTreeMap<MemberRun, u64>, step: &MessageStep<'_>) -> Result<(), String> {
    match *step.note {
        Note::Early { number } => drop(early.entry(step.by).or_insert(number)),
        Note::Joined => drop(early.remove(&step.by)),
        Note::Flushed(Done { last, ref error, .. }) | Note::Left(Done { last, ref error, .. }) => {
            if let Some(number) = early.get(&step.by).filter(|&&number| number <= last) {
                step.demand(error.is_some(), None, || {
                    format!("finds that number {number} has arrived, although it has not joined")
                })?;
            }
            // A later flush does not report the loss again.
            if error.is_some() {
                early.remove(&step.by);
            }
        }
        _ => {}
    }
    Ok(())
}

#[derive(Default)]
pub(super) struct Ready {
    joined: BTreeMap<MemberRun, Instant>,
    writes: BTreeMap<MemberRun, Vec<(Instant, u64)>>,
    copies: BTreeMap<(MemberRun, u32), (u32, u64)>,
    /// Start of the open wait of each member.
    waits: BTreeMap<MemberRun, Instant>,
}

/// A wait for the copies of key-values ends. If it succeeds, they have what live members had written well before it.
pub(super) fn ready(ready: &mut Ready, step: &MessageStep<'_>) -> Result<(), String> {
    let by = step.by;
    match *step.note {
        Note::Joined => drop(ready.joined.insert(by, step.now)),
        Note::Stored { number } => ready.writes.entry(by).or_default().push((step.now, number)),
        Note::Copied { of, version: Some(version), .. } => drop(ready.copies.insert((by, of), version)),
        Note::AwaitsStores => drop(ready.waits.insert(by, step.now)),
        Note::StoresReady { ref error } => {
            let start = ready.waits.remove(&by).unwrap_or_default();
            if error.is_some() {
                return Ok(());
            }
            let is_known = |at: Instant| at + KNOWN_AFTER <= start;
            for &owner in step.running.difference(step.leavers).filter(|&&owner| owner != by) {
                let writes = ready.writes.get(&owner).into_iter().flatten();
                let last = writes.filter(|(at, _)| is_known(*at)).map(|&(_, number)| number).max();
                let (Some(number), Some(&joined)) = (last, ready.joined.get(&owner)) else { continue };
                if !is_known(joined) {
                    continue;
                }
                let exemption = if step.was_refused(by, owner.member, start) {
                    Some(Exemption::StoreLimit)
                } else if step.views.was_dead(by.member, owner.member, start) {
                    Some(Exemption::DeclaredDead)
                } else {
                    // The member learns of the write from any other one, such as its seed.
                    step.fault(Parties::Around(by.member), start - KNOWN_AFTER)
                };
                let has_write = ready.copies.get(&(by, owner.member)) >= Some(&(owner.run, number));
                step.demand(has_write, exemption, || {
                    format!("finds its copies ready, but lacks write {number} of {owner}")
                })?;
            }
        }
        Note::Settled if ready.waits.contains_key(&by) && step.stays(by) => {
            step.demand(false, None, || "still waits for the copies of key-values".into())?;
        }
        _ => {}
    }
    Ok(())
}
