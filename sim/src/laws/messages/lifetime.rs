//! Laws of the first and the last moments of a member: it loses nothing, or is told so.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swim_core::Instant;

use super::{Done, MemberRun, MessageStep, Note, Rules, StreamHealth};

/// Time after its join from which all members know a member, and after a write from which they know of that.
const KNOWN_AFTER: Duration = Duration::from_secs(5);
/// Time for which a flush or a leave answers for a broadcast or a write. Other laws cover older ones.
const RECENT: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Message,
    Broadcast,
    Write,
}

#[derive(Default)]
pub(super) struct Owed {
    /// What has not arrived, by sender, reader and number, with the time at which it was sent.
    all: BTreeMap<(MemberRun, MemberRun), BTreeMap<u64, (Kind, Instant)>>,
    joined: BTreeMap<MemberRun, Instant>,
    /// Readers that leave, or whose notes do not show what arrives: they read late, or their inboxes drop messages.
    excused: BTreeSet<MemberRun>,
    /// The last number of each sender that has arrived at a forwarder, according to that sender.
    forwarded: BTreeMap<MemberRun, u64>,
}

impl Owed {
    /// Records something for all members that the sender must know, or learn at its join.
    fn add_for_all(&mut self, step: &MessageStep<'_>, number: u64, kind: Kind) {
        // After other faults than slow links, a member may be considered dead.
        if step.streams != StreamHealth::Progress {
            return;
        }
        for (&reader, _) in self.joined.iter().filter(|(_, joined)| **joined + KNOWN_AFTER <= step.now) {
            self.all.entry((step.by, reader)).or_default().insert(number, (kind, step.now));
        }
    }

    fn remove(&mut self, from: MemberRun, reader: MemberRun, number: u64) {
        if let Some(owed) = self.all.get_mut(&(from, reader)) {
            owed.remove(&number);
        }
    }

    /// Checks that a reader has all of a sender up to a number, if it was sent after `since` or is a message.
    fn check(
        &self,
        step: &MessageStep<'_>,
        (from, reader): (MemberRun, MemberRun),
        last: u64,
        since: Instant,
    ) -> Result<(), String> {
        if from == reader || self.excused.contains(&reader) || !step.running.contains(&reader) {
            return Ok(());
        }
        let is_due = |(kind, at): (Kind, Instant)| {
            kind == Kind::Message || at >= since && step.streams == StreamHealth::Progress
        };
        let owed = self.all.get(&(from, reader)).into_iter().flat_map(|owed| owed.range(..=last));
        match owed.map(|(number, owed)| (number, *owed)).find(|&(_, owed)| is_due(owed)) {
            Some((number, (kind, _))) => {
                let what = match kind {
                    Kind::Message => "message",
                    Kind::Broadcast => "broadcast",
                    Kind::Write => "write",
                };
                Err(format!("finds that all of {from} has arrived, but {reader} lacks {what} {number}"))
            }
            None => Ok(()),
        }
    }
}

/// If a flush or a leave succeeds, all that the member has sent or written has arrived at each receiver that lives. What
/// travels through others arrives later, unless there is a fault.
pub(super) fn done(owed: &mut Owed, step: &MessageStep<'_>) -> Result<(), String> {
    let by = step.by;
    match *step.note {
        Note::Joined => drop(owed.joined.insert(by, step.now)),
        Note::Sent { number, ref to, is_certain: true, .. } => {
            for &reader in to {
                owed.all.entry((by, reader)).or_default().insert(number, (Kind::Message, step.now));
            }
        }
        Note::Broadcast { number } => owed.add_for_all(step, number, Kind::Broadcast),
        Note::Stored { number } => owed.add_for_all(step, number, Kind::Write),
        Note::Read { rules: Rules::Coalesces, .. }
        | Note::Pauses { .. }
        | Note::Overflows
        | Note::Leaves { .. } => {
            owed.excused.insert(by);
        }
        Note::Read { from, number, .. } | Note::Heard { from, number } => owed.remove(from, by, number),
        Note::Copied { of, version: Some((run, last)), .. } => {
            if let Some(owed) = owed.all.get_mut(&(MemberRun { member: of, run }, by)) {
                owed.retain(|&number, (kind, _)| *kind != Kind::Write || number > last);
            }
        }
        // The sender was told. A later flush does not report a loss again.
        Note::Flushed(Done { error: Some(_), .. }) => owed.all.retain(|&(from, _), _| from != by),
        Note::Flushed(Done { last, error: None, .. }) | Note::Left(Done { last, error: None, .. }) => {
            if step.has_relays {
                owed.forwarded.insert(by, last);
                return Ok(());
            }
            for &reader in step.running {
                owed.check(step, (by, reader), last, step.now - RECENT)?;
            }
        }
        Note::Settled if step.streams == StreamHealth::Progress => {
            for (&from, &last) in &owed.forwarded {
                // Only messages: a later run of the sender replaces its values.
                owed.check(step, (from, by), last, step.now)?;
            }
        }
        _ => {}
    }
    Ok(())
}

/// A member that has not joined is not told that what it has sent or written has arrived. [`done`] demands that all
/// arrives if it joins. Remembers the first such number of each member.
pub(super) fn early(early: &mut BTreeMap<MemberRun, u64>, step: &MessageStep<'_>) -> Result<(), String> {
    match *step.note {
        Note::Early { number } => drop(early.entry(step.by).or_insert(number)),
        Note::Joined | Note::Flushed(Done { error: Some(_), .. }) => drop(early.remove(&step.by)),
        Note::Flushed(Done { last, error: None, .. }) | Note::Left(Done { last, error: None, .. }) => {
            if let Some(number) = early.get(&step.by).filter(|&&number| number <= last) {
                return Err(format!("finds that number {number} has arrived, although it has not joined"));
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
    left: BTreeSet<MemberRun>,
}

/// A wait for the copies of key-values ends. If it succeeds, they have what live members had written well before it.
pub(super) fn ready(ready: &mut Ready, step: &MessageStep<'_>) -> Result<(), String> {
    let by = step.by;
    match *step.note {
        Note::Joined => drop(ready.joined.insert(by, step.now)),
        Note::Leaves { .. } => drop(ready.left.insert(by)),
        Note::Stored { number } => ready.writes.entry(by).or_default().push((step.now, number)),
        Note::Copied { of, version: Some(version), .. } => drop(ready.copies.insert((by, of), version)),
        Note::AwaitsStores => drop(ready.waits.insert(by, step.now)),
        Note::StoresReady { ref error } => {
            let start = ready.waits.remove(&by).unwrap_or_default();
            if error.is_some() || step.streams != StreamHealth::Progress {
                return Ok(());
            }
            let is_known = |at: Instant| at + KNOWN_AFTER <= start;
            for &owner in step.running.difference(&ready.left).filter(|&&owner| owner != by) {
                let writes = ready.writes.get(&owner).into_iter().flatten();
                if ready.joined.get(&owner).is_some_and(|&at| is_known(at))
                    && let Some(number) =
                        writes.filter(|(at, _)| is_known(*at)).map(|&(_, number)| number).max()
                    && ready.copies.get(&(by, owner.member)).is_none_or(|&copy| copy < (owner.run, number))
                {
                    return Err(format!("finds its copies ready, but lacks write {number} of {owner}"));
                }
            }
        }
        Note::Settled if ready.waits.contains_key(&by) && !ready.left.contains(&by) => {
            return Err("still waits for the copies of key-values".into());
        }
        _ => {}
    }
    Ok(())
}
