//! The table of all members' values: it performs the verdicts of each [`Copy`], and keeps the limits of memory.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId, Name};

use crate::deadline::earliest;
use crate::store::copy::{
    Copy, Departure, Facts, Input, Owner, Provenance, Record, Removal, State, Step, Verdict,
};
use crate::store::is_due;
use crate::store::replica::{Changed, Key, Replica, Update, Version};
use crate::store::types::{StoreConfig, StoreUsage};
use crate::store::wire::{Offer, Part, Request, Restart};

/// Number of bytes that a departed copy counts besides its values, which bounds the number of such copies.
const COPY_OVERHEAD: usize = 1_024;
/// Maximum number of ended or superseded copies that are remembered.
const ENDED_MAX: usize = 16_384;

/// The local view of the cluster, as far as copies depend on it.
pub(super) trait Membership {
    fn now(&self) -> Instant;
    fn owner(&self, owner: MemberId) -> Owner;
    fn name(&self, owner: MemberId) -> Option<&Name>;
    fn is_banned(&self, owner: MemberId) -> bool;
    /// Returns the time after which a departed member is forgotten.
    fn tombstone(&self) -> Duration;
}

/// The values of this member, and copies of those of others.
pub(super) struct Copies {
    pub(super) config: StoreConfig,
    local: MemberId,
    entries: BTreeMap<MemberId, Entry>,
    /// Size of the values of other members.
    bytes: usize,
    /// Changes for the watches.
    pub(super) changes: Vec<(MemberId, Changed)>,
    /// No value expires before this time.
    next_expiry: Option<Instant>,
    /// No copy needs a review before this time, unless the members change.
    pub(super) next_review: Option<Instant>,
}

#[derive(Default)]
struct Entry {
    copy: Copy,
    /// Empty unless the copy has values.
    replica: Replica,
    name: Option<Name>,
    /// Set if later values exceeded a limit, until an update is applied.
    is_refused: bool,
}

/// A departed copy with values. The oldest sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct DepartedCopy {
    departure: Departure,
    owner: MemberId,
    bytes: usize,
}

/// The result of an update.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Applied {
    Yes,
    /// The copy has rejected it.
    Ignored,
    /// The changes before it are missing.
    Gap,
    /// The values would exceed the limit of one member.
    TooLarge,
    /// The values would have this size, in bytes, and not fit beside those of the other live members.
    NoRoom(usize),
}

/// The result of another holder's offers.
pub(super) struct Comparison {
    /// Versions to fetch from that holder.
    pub(super) wanted: Vec<(MemberId, Version)>,
    /// Owners of which that holder may know less than this member.
    pub(super) ahead: Vec<MemberId>,
    /// Starts that supersede what that holder has offered.
    pub(super) restarts: Vec<Restart>,
}

/// The result of a review of all copies.
#[derive(Default)]
pub(super) struct Review {
    /// Live owners that should confirm their copies.
    pub(super) unconfirmed: Vec<MemberId>,
    /// Whether a later start of a departed owner has superseded a copy.
    pub(super) has_restart: bool,
}

/// Queries.
impl Copies {
    pub(super) fn new(config: StoreConfig, name: Name, own: Replica) -> Self {
        let local = name.id();
        let entry =
            Entry { copy: Copy::local(own.version), replica: own, name: Some(name), is_refused: false };
        Self {
            config,
            local,
            entries: BTreeMap::from([(local, entry)]),
            bytes: 0,
            changes: Vec::new(),
            next_expiry: None,
            next_review: None,
        }
    }

    pub(super) fn get(&self, owner: MemberId) -> Option<&Replica> {
        let entry = self.entries.get(&owner)?;
        if entry.copy.has_values() { Some(&entry.replica) } else { None }
    }

    pub(super) fn version(&self, owner: MemberId) -> Option<Version> {
        Some(self.get(owner)?.version)
    }

    /// Returns the version that bounds the next update, also of a copy without values.
    pub(super) fn last_version(&self, owner: MemberId) -> Option<Version> {
        Some(self.entries.get(&owner)?.copy.version)
    }

    pub(super) fn name(&self, owner: MemberId) -> Option<&Name> {
        self.entries.get(&owner)?.name.as_ref()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (MemberId, &Replica)> {
        let held = self.entries.iter().filter(|(_, entry)| entry.copy.has_values());
        held.map(|(&owner, entry)| (owner, &entry.replica))
    }

    /// Returns the owners whose copies have ended, with their runs.
    pub(super) fn ended(&self) -> impl Iterator<Item = (MemberId, u64)> {
        let ended = self.entries.iter().filter(|(_, entry)| matches!(entry.copy.state, State::Ended(_)));
        ended.map(|(&owner, entry)| (owner, entry.copy.version.run))
    }

    /// Returns the departed owners with values, the latest first.
    pub(super) fn departed(&self) -> Vec<MemberId> {
        let mut departed: Vec<_> = self.departed_copies().collect();
        departed.sort_unstable();
        departed.iter().rev().map(|copy| copy.owner).collect()
    }

    /// Returns the starts that have superseded copies here, the latest departure first.
    pub(super) fn restarts(&self) -> Vec<Restart> {
        let mut restarts = Vec::new();
        for (&owner, entry) in &self.entries {
            if let State::Superseded(departure, start) = entry.copy.state {
                restarts.push((departure, Restart { owner, start }));
            }
        }
        restarts.sort_by_key(|&(departure, _)| departure);
        restarts.iter().rev().map(|&(_, restart)| restart).collect()
    }

    pub(super) fn provenance(&self, now: Instant, owner: MemberId) -> Provenance {
        self.copy(owner).provenance(now)
    }

    /// Returns the offer of a copy, also of one that has ended.
    pub(super) fn offer(&self, now: Instant, owner: MemberId) -> Option<Offer> {
        let Entry { copy, replica, .. } = self.entries.get(&owner)?;
        Some(Offer { owner, version: copy.version, provenance: copy.provenance(now), bytes: replica.bytes() })
    }

    /// Returns the offers of all copies that are not empty.
    pub(super) fn offer_all(&self, now: Instant) -> Vec<Offer> {
        self.iter()
            .filter(|(_, replica)| replica.len() > 0)
            .filter_map(|(owner, _)| self.offer(now, owner))
            .collect()
    }

    /// Returns whether an offer has changes of a live owner that are missing here.
    pub(super) fn lacks_live(&self, members: &impl Membership, offer: &Offer) -> bool {
        let owner = members.owner(offer.owner);
        matches!(owner, Owner::Live(_))
            && !owner.has_restarted_since(offer.version.run, offer.provenance.epoch)
            && !self.copy(offer.owner).has_reached(offer.version)
    }

    /// Returns the updates that the sender of a request lacks.
    pub(super) fn updates_for(
        &self,
        members: &impl Membership,
        request: &Request,
    ) -> Vec<(MemberId, Update)> {
        let named: BTreeMap<MemberId, Option<Version>> =
            request.known.iter().map(|&(owner, version)| (MemberId::from_bytes(owner), version)).collect();
        let mut updates = Vec::new();
        for (owner, replica) in self.iter() {
            let version = replica.version;
            let known = match named.get(&owner) {
                Some(&known) => known,
                None if request.wants_others => None,
                None => continue,
            };
            // The caller would reject the values of a live owner's earlier run.
            if let Owner::Live(Record { announced: Some(announced), .. }) = members.owner(owner)
                && announced.run != version.run
            {
                continue;
            }
            let update = match known {
                // A correction: this member never made that version. A joining caller names such versions on purpose.
                Some(known)
                    if owner == self.local && known.number > version.number && !request.wants_others =>
                {
                    replica.update_since(None)
                }
                Some(known) if known.run == version.run && known.number >= version.number => continue,
                known => replica.update_since(known),
            };
            updates.push((owner, update));
        }
        updates
    }

    pub(super) fn usage(&self) -> StoreUsage {
        let departed_bytes = self.departed_copies().map(|copy| copy.bytes).sum();
        let own_bytes = self.get(self.local).map_or(0, Replica::bytes);
        StoreUsage { own_bytes, live_bytes: self.bytes - departed_bytes, departed_bytes, refused: 0 }
    }

    /// Returns whether a live member has announced changes that are missing here.
    pub(super) fn is_behind(&self, members: &impl Membership, owner: MemberId) -> bool {
        self.copy(owner).is_behind(members.owner(owner))
    }

    pub(super) fn is_refused(&self, owner: MemberId) -> bool {
        self.entries.get(&owner).is_some_and(|entry| entry.is_refused)
    }

    pub(super) fn next_expiry(&self) -> Option<Instant> {
        self.next_expiry
    }

    fn copy(&self, owner: MemberId) -> Copy {
        match self.entries.get(&owner) {
            Some(entry) => entry.copy,
            None => Copy::default(),
        }
    }

    fn departed_copies(&self) -> impl Iterator<Item = DepartedCopy> {
        self.entries.iter().filter_map(|(&owner, entry)| match entry.copy.state {
            State::Departed(departure, _) if entry.copy.has_values() => {
                Some(DepartedCopy { departure, owner, bytes: entry.replica.bytes() })
            }
            _ => None,
        })
    }
}

/// Inputs.
impl Copies {
    /// Applies an update of this member's values, which the caller has checked.
    pub(super) fn apply_own(&mut self, update: Update) {
        let Some(entry) = self.entries.get_mut(&self.local) else {
            return violated!("an open store has the values of this member");
        };
        entry.copy.version = update.to;
        self.changes.push((self.local, entry.replica.apply(update)));
        self.next_expiry = earliest(self.next_expiry, entry.replica.next_expiry());
    }

    /// Applies a complete update of another member's values, which `input` describes.
    pub(super) fn apply(&mut self, members: &impl Membership, part: Part, input: Input) -> Applied {
        let Part { owner, name, update, .. } = part;
        let step = self.step(members, owner, input);
        match step.verdict {
            Verdict::Apply => {}
            Verdict::Gap => return Applied::Gap,
            _ => {
                self.commit(owner, step);
                return Applied::Ignored;
            }
        }
        let (before, after) = match self.get(owner) {
            Some(replica) => (replica.bytes(), replica.bytes_after(&update)),
            None => (0, Replica::default().bytes_after(&update)),
        };
        let is_live = matches!(step.next.state, State::Live(_));
        if after > self.config.max_bytes {
            return Applied::TooLarge;
        }
        // A departed copy is applied in any case, and evicted if it does not fit: its older version must not stay.
        if is_live && !self.fits_live(owner, self.bytes - before + after) {
            return Applied::NoRoom(after);
        }
        self.commit(owner, step);
        let entry = self.entries.entry(owner).or_default();
        if entry.name.is_none() {
            entry.name = name.or_else(|| members.name(owner).cloned());
        }
        entry.is_refused = false;
        self.changes.push((owner, entry.replica.apply(update)));
        self.bytes = self.bytes - before + entry.replica.bytes();
        self.next_expiry = earliest(self.next_expiry, entry.replica.next_expiry());
        if !is_live || self.bytes > self.config.max_total_bytes {
            self.next_review = Some(members.now());
            self.evict(members);
        }
        Applied::Yes
    }

    /// Compares the offers of another holder with the copies.
    pub(super) fn compare(&mut self, members: &impl Membership, offers: &[Offer]) -> Comparison {
        let mut wanted = Vec::new();
        let mut ahead = self.departed();
        let mut restarts = Vec::new();
        for &Offer { owner, version, provenance, bytes } in offers {
            let copy = self.copy(owner);
            if copy.has_values() && copy.version.run == version.run && copy.version.number <= version.number {
                ahead.retain(|&other| other != owner);
            }
            // A sender that was paused or cut off has noticed the departure late, and learns its time.
            if matches!(copy.state, State::Ended(_)) && copy.version == version {
                ahead.insert(0, owner);
            }
            if let Some(start) = copy.start_without_values(members.owner(owner))
                && provenance.epoch.is_some()
                && start.supersedes(version.run, provenance.epoch)
            {
                restarts.push(Restart { owner, start });
            }
            let step = self.step(members, owner, Input::Offer { version, provenance });
            self.commit(owner, step);
            // An older copy must not stay: the newer one replaces it, and then ends or is refused if it does not fit.
            if let Verdict::Fetch(departure) = step.verdict
                && (copy.has_values() || self.fits_departed(DepartedCopy { departure, owner, bytes }))
            {
                wanted.push((owner, version));
            }
        }
        Comparison { wanted, ahead, restarts }
    }

    /// Removes the values that a restart has superseded. Returns whether it was news.
    pub(super) fn supersede(&mut self, members: &impl Membership, restart: Restart) -> bool {
        let step = self.step(members, restart.owner, Input::Restart(restart.start));
        self.commit(restart.owner, step);
        matches!(step.verdict, Verdict::Remove(_))
    }

    /// Ends the values of a departed owner, or of one whose failure is detected soon.
    pub(super) fn prune(&mut self, members: &impl Membership, owner: MemberId) {
        let step = self.step(members, owner, Input::Prune);
        self.commit(owner, step);
    }

    /// Compares each copy with the record of its owner.
    pub(super) fn review(&mut self, members: &impl Membership) -> Review {
        for (&owner, entry) in &mut self.entries {
            if entry.name.is_none()
                && let Some(name) = members.name(owner)
            {
                entry.name = Some(name.clone());
                // Readers that need the name have skipped the values.
                if entry.copy.has_values() {
                    self.changes.push((owner, Changed { replaces: true, keys: Vec::new() }));
                }
            }
        }
        self.next_review = None;
        let mut steps = Vec::new();
        for (&owner, entry) in &self.entries {
            let step = entry.copy.step(Input::Review, &self.facts(members, owner));
            self.next_review = earliest(self.next_review, step.review_at);
            // Most copies stay as they are.
            if step.next != entry.copy || step.verdict != Verdict::Keep {
                steps.push((owner, step));
            }
        }
        let mut review = Review::default();
        for (owner, step) in steps {
            self.commit(owner, step);
            match step.verdict {
                Verdict::Confirm => review.unconfirmed.push(owner),
                Verdict::Remove(Removal::Superseded) => review.has_restart = true,
                _ => {}
            }
        }
        self.evict(members);
        self.forget_ended(members);
        review
    }

    pub(super) fn mark_refused(&mut self, owner: MemberId) {
        if let Some(entry) = self.entries.get_mut(&owner) {
            entry.is_refused = true;
        }
    }

    /// Removes the expired values of others, and returns the expired keys of this member.
    pub(super) fn expire(&mut self, now: Instant) -> Vec<Key> {
        let mut own = Vec::new();
        if !is_due(self.next_expiry, now) {
            return own;
        }
        self.next_expiry = None;
        for (&owner, Entry { replica, .. }) in &mut self.entries {
            let keys = replica.take_expired(now);
            self.next_expiry = earliest(self.next_expiry, replica.next_expiry());
            if owner == self.local {
                own = keys;
            } else if !keys.is_empty() {
                let before = replica.bytes();
                self.changes.push((owner, replica.remove(keys)));
                self.bytes -= before - replica.bytes();
            }
        }
        own
    }

    fn step(&self, members: &impl Membership, owner: MemberId, input: Input) -> Step {
        self.copy(owner).step(input, &self.facts(members, owner))
    }

    fn facts(&self, members: &impl Membership, owner: MemberId) -> Facts {
        Facts {
            now: members.now(),
            owner: members.owner(owner),
            is_banned: members.is_banned(owner),
            keep: self.config.keep_departed.min(members.tombstone()),
        }
    }

    /// Stores the next state of a copy, and removes its values if the verdict says so.
    fn commit(&mut self, owner: MemberId, step: Step) {
        if step.next.state == State::Absent {
            return;
        }
        let entry = self.entries.entry(owner).or_default();
        if matches!(step.verdict, Verdict::Remove(_)) && entry.copy.has_values() {
            self.bytes -= entry.replica.bytes();
            self.changes.push((owner, entry.replica.clear()));
        }
        entry.copy = step.next;
        self.next_review = earliest(self.next_review, step.review_at);
    }
}

/// Limits, which keep rule 5 of [`Copy`]: live owners come first.
impl Copies {
    /// Returns whether the copy of a live owner may have this size, in bytes.
    pub(super) fn has_room_for(&self, owner: MemberId, bytes: usize) -> bool {
        self.fits_live(owner, self.bytes - self.get(owner).map_or(0, Replica::bytes) + bytes)
    }

    /// Returns whether the copies may grow to `total` bytes for a live owner. Departed copies do not count.
    fn fits_live(&self, owner: MemberId, total: usize) -> bool {
        // Avoids a pass over all copies for each update.
        if total <= self.config.max_total_bytes {
            return true;
        }
        let evictable = self.departed_copies().filter(|copy| copy.owner != owner);
        let evictable: usize = evictable.map(|copy| copy.bytes).sum();
        total - evictable <= self.config.max_total_bytes
    }

    /// Returns whether a departed copy would fit beside the live ones and those that departed later.
    fn fits_departed(&self, new: DepartedCopy) -> bool {
        let mut needed = new.bytes.saturating_add(COPY_OVERHEAD);
        for copy in self.departed_copies() {
            if copy.departure > new.departure && copy.owner != new.owner {
                needed = needed.saturating_add(copy.bytes + COPY_OVERHEAD);
            }
        }
        let free = self.config.max_total_bytes.saturating_sub(self.usage().live_bytes);
        new.bytes <= self.config.max_bytes && needed <= free.min(self.config.max_departed_bytes)
    }

    /// Ends the oldest departed copies until the limits are met.
    fn evict(&mut self, members: &impl Membership) {
        let mut departed: Vec<_> = self.departed_copies().collect();
        departed.sort_unstable();
        let mut counted: usize = departed.iter().map(|copy| copy.bytes + COPY_OVERHEAD).sum();
        for copy in departed {
            if counted <= self.config.max_departed_bytes && self.bytes <= self.config.max_total_bytes {
                break;
            }
            counted -= copy.bytes + COPY_OVERHEAD;
            let step = self.step(members, copy.owner, Input::Evict);
            self.commit(copy.owner, step);
        }
    }

    /// Forgets ended or superseded copies that no member offers any more, and the oldest beyond their limit.
    fn forget_ended(&mut self, members: &impl Membership) {
        let mut ended = Vec::new();
        for (&owner, entry) in &self.entries {
            if let State::Ended(departure) | State::Superseded(departure, _) = entry.copy.state {
                ended.push((departure, owner));
            }
        }
        let excess = ended.len().saturating_sub(ENDED_MAX);
        if excess > 0 {
            ended.sort_unstable();
        }
        for (position, (departure, owner)) in ended.into_iter().enumerate() {
            // A holder that has learned of the departure later can still offer its copy.
            if position < excess || departure.age(members.now()) > 2 * members.tombstone() {
                self.entries.remove(&owner);
            }
        }
    }
}

#[cfg(test)]
mod model;
