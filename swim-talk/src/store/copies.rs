//! The copies of all members' values: which update a copy accepts, and how long it lives without its owner.
//!
//! ```text
//!            owner leaves or fails              time is over, no room, ban, prune
//!  Live ───────────────────────────► Departed ───────────────────────────────────► Ended
//!   ▲                                   │                                            │
//!   └───────────────────────────────────┴──────────────── owner is alive again ──────┘
//! ```
//!
//! * **Within one run of its owner a copy never gets older.** An ended copy keeps its version for that. The only
//!   exception is a version that the owner itself denies having made.
//! * **While the owner is alive, its register says which run counts.** Nothing that others say about epochs or ages
//!   can end or replace its values.
//! * **Without the owner, the later epoch counts, and then the higher number.** Holders offer their versions to each
//!   other, so all end up with the newest one.
//! * **The time of the departure travels with the copy, and only moves back.** So a new member does not start it
//!   again, and the copies end together.
//! * **Live owners come first.** Departed copies have their own bound, and give way, the oldest first.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, Member, MemberId, Name, State};

use crate::context::Context;
use crate::store::REGISTER;
use crate::store::replica::{Changed, Replica, Update, Version};
use crate::store::types::{StoreConfig, StoreUsage};

/// Time after which a register that does not fit a copy is believed. It is missing for a moment after a restart, and may
/// arrive later than the changes.
const REGISTER_DELAY_MAX: Duration = Duration::from_secs(10);
/// Time within which the failure of a member is detected, with any preset.
const DETECTION_MAX: Duration = Duration::from_secs(120);
/// Number of bytes that a departed copy counts besides its values, which bounds the number of such copies.
const COPY_OVERHEAD: usize = 1_024;
/// Maximum number of ended copies that are remembered.
const ENDED_MAX: usize = 16_384;

/// The values of this member, and copies of those of others.
pub(super) struct Copies {
    pub(super) config: StoreConfig,
    all: BTreeMap<MemberId, Copy>,
    /// Size of the values of other members.
    bytes: usize,
    /// Changes for the watches.
    pub(super) changes: Vec<(MemberId, Changed)>,
    /// No value expires before this time.
    next_expiry: Option<Instant>,
    /// No copy ends or is doubted before this time, unless the members change.
    pub(super) next_review: Option<Instant>,
}

#[derive(Default)]
struct Copy {
    replica: Replica,
    /// Whether the replica has the values of its version. Otherwise that only bounds the next one.
    has_values: bool,
    name: Option<Name>,
    /// An epoch of the owner in the run of the replica; 0 if none is known.
    epoch: u64,
    life: Life,
    /// Set if later values were refused, until an update is applied.
    is_refused: bool,
    /// If the owner departs before this time, the copy ends at once.
    pruned_until: Option<Instant>,
    /// Time since which the owner's register contradicts the copy, and that register.
    doubted: Option<(Instant, Option<Version>)>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Life {
    #[default]
    Live,
    Departed(Departure),
    /// No update is accepted until the owner is back.
    Ended(Departure),
}

/// Time of a departure, in milliseconds on the local clock, which may have started later.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Departure(i64);

impl Departure {
    fn before(now: Instant, age: Duration) -> Self {
        let millis = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        Self(millis(now.since(Instant::ZERO)).saturating_sub(millis(age)))
    }

    fn age(self, now: Instant) -> Duration {
        let millis = Self::before(now, Duration::ZERO).0.saturating_sub(self.0);
        Duration::from_millis(millis.try_into().unwrap_or(0))
    }
}

/// What the sender of an update or an offer knows about its owner. Releases before 0.5 send none of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Provenance {
    /// An epoch of the owner in the run of the values; 0 if none is known.
    pub(super) epoch: u64,
    /// Time since the owner has left or failed.
    pub(super) age: Option<Duration>,
}

/// The result of an update.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Applied {
    Yes,
    /// It is not newer, or its owner's values have ended.
    Ignored,
    /// The changes before it are missing.
    Gap,
    /// It exceeds a limit, in bytes, with this name.
    TooLarge(&'static str, usize),
}

/// Returns the last change that a member has announced in its register.
pub(super) fn announced(member: &Member<'_>) -> Option<Version> {
    let (run, number) = member.register(REGISTER)?.split_first_chunk()?;
    Some(Version { run: u64::from_be_bytes(*run), number: u64::from_be_bytes(*number.first_chunk()?) })
}

fn is_live(member: &Member<'_>) -> bool {
    member.state() <= State::Suspect
}

/// Returns whether a member has started again since the run with this epoch.
fn has_restarted(member: &Member<'_>, run: u64, epoch: u64) -> bool {
    let announced = announced(member);
    let is_earlier = if epoch == 0 { announced.is_some() } else { epoch < member.epoch().get() };
    is_earlier && announced.is_none_or(|announced| announced.run != run)
}

/// Queries.
impl Copies {
    pub(super) fn new(cx: &Context, config: StoreConfig, own: Replica) -> Self {
        let name = Some(cx.node.local().name().clone());
        let all = BTreeMap::from([(cx.id, Copy { replica: own, has_values: true, name, ..Copy::default() })]);
        Self { config, all, bytes: 0, changes: Vec::new(), next_expiry: None, next_review: None }
    }

    pub(super) fn get(&self, owner: MemberId) -> Option<&Replica> {
        self.all.get(&owner).filter(|copy| copy.has_values).map(|copy| &copy.replica)
    }

    pub(super) fn version(&self, owner: MemberId) -> Option<Version> {
        self.get(owner).map(|replica| replica.version)
    }

    /// Returns whether this version of an owner's values has ended here.
    pub(super) fn has_ended(&self, owner: MemberId, version: Version) -> bool {
        self.all
            .get(&owner)
            .is_some_and(|copy| matches!(copy.life, Life::Ended(_)) && copy.replica.version == version)
    }

    /// Returns the replica of an owner, which has no values if it has ended.
    pub(super) fn last_known(&self, owner: MemberId) -> Option<&Replica> {
        self.all.get(&owner).map(|copy| &copy.replica)
    }

    pub(super) fn name(&self, owner: MemberId) -> Option<&Name> {
        self.all.get(&owner)?.name.as_ref()
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (MemberId, &Replica)> {
        self.all.iter().filter(|(_, copy)| copy.has_values).map(|(&owner, copy)| (owner, &copy.replica))
    }

    /// Returns the owners whose values are not wanted any more, with their runs.
    pub(super) fn ended(&self) -> impl Iterator<Item = (MemberId, u64)> {
        let ended = self.all.iter().filter(|(_, copy)| matches!(copy.life, Life::Ended(_)));
        ended.map(|(&owner, copy)| (owner, copy.replica.version.run))
    }

    /// Returns the departed owners with a copy, the latest first.
    pub(super) fn departed(&self) -> Vec<MemberId> {
        let mut departed: Vec<_> = self.departed_copies().map(|(at, owner, _)| (at, owner)).collect();
        departed.sort_unstable_by(|a, b| b.cmp(a));
        departed.into_iter().map(|(_, owner)| owner).collect()
    }

    /// Returns the departure, the owner and the counted size of each departed copy.
    fn departed_copies(&self) -> impl Iterator<Item = (Departure, MemberId, usize)> {
        self.all.iter().filter_map(|(&owner, copy)| match copy.life {
            Life::Departed(at) if copy.has_values => Some((at, owner, copy.replica.bytes() + COPY_OVERHEAD)),
            _ => None,
        })
    }

    pub(super) fn provenance(&self, now: Instant, owner: MemberId) -> Provenance {
        let Some(copy) = self.all.get(&owner) else { return Provenance::default() };
        let age = match copy.life {
            Life::Live => None,
            Life::Departed(at) | Life::Ended(at) => Some(at.age(now)),
        };
        Provenance { epoch: copy.epoch, age }
    }

    pub(super) fn usage(&self, own: MemberId) -> StoreUsage {
        let departed_bytes = self.departed_copies().map(|(.., bytes)| bytes - COPY_OVERHEAD).sum();
        let own_bytes = self.get(own).map_or(0, Replica::bytes);
        StoreUsage { own_bytes, live_bytes: self.bytes - departed_bytes, departed_bytes, refused: 0 }
    }

    /// Returns whether a live member has announced changes that are missing here.
    pub(super) fn is_behind(&self, member: &Member<'_>) -> bool {
        let known = self.version(member.name().id());
        is_live(member)
            && announced(member).is_some_and(|announced| {
                known.is_none_or(|known| known.run != announced.run || known.number < announced.number)
            })
    }

    /// Returns whether this version of an owner's values would be accepted.
    pub(super) fn wants(&self, cx: &Context, owner: MemberId, version: Version, of: Provenance) -> bool {
        let (member, copy) = (cx.node.member_by_id(owner), self.all.get(&owner));
        let same_run = copy.filter(|copy| copy.replica.version.run == version.run);
        let is_newer = |copy: &Copy| {
            let known = copy.replica.version.number;
            version.number > known || version.number == known && !copy.has_values
        };
        if owner == cx.id || !same_run.is_none_or(is_newer) || cx.node.is_banned(owner) {
            return false;
        }
        if let Some(member) = member.filter(is_live) {
            // Without a register, the new run is not announced yet.
            return announced(&member)
                .map_or(copy.is_none() || same_run.is_some(), |it| it.run == version.run);
        }
        let is_over = |run, epoch| member.as_ref().is_some_and(|member| has_restarted(member, run, epoch));
        let is_wanted = |copy: &Copy| match copy.life {
            Life::Ended(_) => copy.replica.version.run != version.run && (1..of.epoch).contains(&copy.epoch),
            _ => same_run.is_some() || copy.epoch < of.epoch || is_over(copy.replica.version.run, copy.epoch),
        };
        let epoch = same_run.map_or(0, |copy| copy.epoch).max(of.epoch);
        copy.is_none_or(is_wanted)
            && !is_over(version.run, epoch)
            && self.departure(cx, owner, version.run, of).age(cx.now) < self.keep(cx)
    }

    /// Returns whether the values of a departed owner would fit beside those of later ones.
    pub(super) fn has_room(
        &self,
        cx: &Context,
        owner: MemberId,
        run: u64,
        of: Provenance,
        bytes: usize,
    ) -> bool {
        let departure = self.departure(cx, owner, run, of);
        let later = self.departed_copies().filter(|&(at, other, _)| at > departure && other != owner);
        let later: usize = later.map(|(.., bytes)| bytes).sum();
        let room = self.config.max_total_bytes.saturating_sub(self.usage(cx.id).live_bytes);
        bytes <= self.config.max_bytes
            && later.saturating_add(bytes).saturating_add(COPY_OVERHEAD)
                <= room.min(self.config.max_departed_bytes)
    }

    /// Returns the earliest known time at which an owner that is not alive has departed.
    fn departure(&self, cx: &Context, owner: MemberId, run: u64, of: Provenance) -> Departure {
        // The record of an earlier epoch says nothing about a later one.
        let member = cx.node.member_by_id(owner).filter(|member| member.epoch().get() >= of.epoch);
        let seen = member.map(|member| cx.now.since(member.since()));
        let departure = Departure::before(cx.now, seen.max(of.age).unwrap_or_default());
        match self.all.get(&owner).filter(|copy| copy.replica.version.run == run).map(|copy| copy.life) {
            Some(Life::Departed(at) | Life::Ended(at)) => at.min(departure),
            _ => departure,
        }
    }

    fn keep(&self, cx: &Context) -> Duration {
        self.config.keep_departed.min(cx.node.config().tombstone)
    }

    pub(super) fn next_expiry(&self) -> Option<Instant> {
        self.next_expiry
    }
}

/// Changes.
impl Copies {
    /// Applies an update of this member's values, which the caller has checked.
    pub(super) fn apply_own(&mut self, own: MemberId, update: Update) {
        let Some(copy) = self.all.get_mut(&own) else {
            return violated!("an open store has the values of this member");
        };
        self.changes.push((own, copy.replica.apply(update)));
        self.next_expiry = earliest(self.next_expiry, copy.replica.next_expiry());
    }

    /// Applies an update of another member's values. With `is_correction`, the owner has denied the version of the copy.
    pub(super) fn apply(
        &mut self,
        cx: &Context,
        (owner, name): (MemberId, Option<Name>),
        update: Update,
        of: Provenance,
        is_correction: bool,
    ) -> Applied {
        if !is_correction && !self.wants(cx, owner, update.to, of) {
            self.on_age(cx, owner, update.to, of);
            return Applied::Ignored;
        }
        let known = self.version(owner).filter(|known| known.run == update.to.run);
        if update.from > 0 && known.is_none_or(|known| known.number < update.from) {
            return Applied::Gap;
        }
        let (before, after) = match self.get(owner) {
            Some(replica) => (replica.bytes(), replica.bytes_after(&update)),
            None => (0, Replica::default().bytes_after(&update)),
        };
        if after > self.config.max_bytes {
            return Applied::TooLarge("max_bytes", self.config.max_bytes);
        }
        let member = cx.node.member_by_id(owner);
        let life = if member.as_ref().is_some_and(is_live) {
            // The first check avoids a pass over all copies for each update.
            let max = self.config.max_total_bytes;
            if self.bytes - before + after > max {
                let others = self.departed_copies().filter(|&(_, other, _)| other != owner);
                let departed: usize = others.map(|(.., bytes)| bytes - COPY_OVERHEAD).sum();
                if self.bytes - departed - before + after > max {
                    return Applied::TooLarge("max_total_bytes", max);
                }
            }
            Life::Live
        } else {
            Life::Departed(self.departure(cx, owner, update.to.run, of))
        };
        let copy = self.all.entry(owner).or_default();
        let is_same_run = copy.replica.version.run == update.to.run;
        copy.epoch = if is_same_run { copy.epoch.max(of.epoch) } else { of.epoch };
        copy.name = copy.name.take().or(name).or_else(|| member.map(|member| member.name().clone()));
        (copy.has_values, copy.is_refused, copy.life) = (true, false, life);
        self.changes.push((owner, copy.replica.apply(update)));
        self.bytes = self.bytes - before + copy.replica.bytes();
        self.next_expiry = earliest(self.next_expiry, copy.replica.next_expiry());
        if life != Life::Live || self.bytes > self.config.max_total_bytes {
            self.next_review = Some(cx.now);
            self.evict();
        }
        Applied::Yes
    }

    /// Moves the departure of a copy back, if another holder of this run knows an earlier one.
    pub(super) fn on_age(&mut self, cx: &Context, owner: MemberId, version: Version, of: Provenance) {
        let departure = self.departure(cx, owner, version.run, of);
        if let Some(copy) = self.all.get_mut(&owner).filter(|copy| copy.replica.version == version)
            && matches!(copy.life, Life::Departed(at) if departure < at)
        {
            copy.life = Life::Departed(departure);
            self.next_review = Some(cx.now);
        }
    }

    pub(super) fn mark_refused(&mut self, owner: MemberId) {
        if let Some(copy) = self.all.get_mut(&owner) {
            copy.is_refused = true;
        }
    }

    pub(super) fn is_refused(&self, owner: MemberId) -> bool {
        self.all.get(&owner).is_some_and(|copy| copy.is_refused)
    }

    /// Ends the values of a departed owner, also if they have not arrived yet, or of one whose failure is detected soon.
    pub(super) fn prune(&mut self, cx: &Context, owner: MemberId) {
        let member = cx.node.member_by_id(owner);
        if member.as_ref().is_some_and(is_live) {
            if let Some(copy) = self.all.get_mut(&owner) {
                copy.pruned_until = Some(cx.now + DETECTION_MAX);
            }
            return;
        }
        if member.is_none() && !self.all.contains_key(&owner) {
            return;
        }
        self.all.entry(owner).or_default().life = Life::Ended(Departure::before(cx.now, Duration::ZERO));
        self.drop_values(owner);
    }

    fn drop_values(&mut self, owner: MemberId) {
        if let Some(copy) = self.all.get_mut(&owner).filter(|copy| copy.has_values) {
            copy.has_values = false;
            self.bytes -= copy.replica.bytes();
            self.changes.push((owner, copy.replica.clear()));
        }
    }

    /// Ends the oldest departed copies until the limits are met.
    fn evict(&mut self) {
        let mut departed: Vec<_> = self.departed_copies().collect();
        departed.sort_unstable();
        let mut counted: usize = departed.iter().map(|&(.., bytes)| bytes).sum();
        for (at, owner, bytes) in departed {
            if counted <= self.config.max_departed_bytes && self.bytes <= self.config.max_total_bytes {
                break;
            }
            counted -= bytes;
            self.all.entry(owner).or_default().life = Life::Ended(at);
            self.drop_values(owner);
        }
    }

    /// Removes the expired values of others, and returns the expired keys of this member.
    pub(super) fn expire(&mut self, cx: &Context) -> Vec<super::replica::Key> {
        let mut own = Vec::new();
        if self.next_expiry.take_if(|at| *at <= cx.now).is_none() {
            return own;
        }
        for (&owner, copy) in &mut self.all {
            let keys = copy.replica.take_expired(cx.now);
            self.next_expiry = earliest(self.next_expiry, copy.replica.next_expiry());
            if owner == cx.id {
                own = keys;
            } else if !keys.is_empty() {
                let before = copy.replica.bytes();
                self.changes.push((owner, copy.replica.remove(keys)));
                self.bytes -= before - copy.replica.bytes();
            }
        }
        own
    }

    /// Compares each copy with the record of its owner. Returns the live owners that should confirm their copies.
    pub(super) fn review(&mut self, cx: &Context) -> Vec<MemberId> {
        let (keep, tombstone) = (self.keep(cx), cx.node.config().tombstone);
        let (mut unconfirmed, mut ended, mut next) = (Vec::new(), Vec::new(), None);
        for (&owner, copy) in &mut self.all {
            let member = cx.node.member_by_id(owner);
            let (version, last) = (copy.replica.version, member.as_ref().and_then(announced));
            if let Some(member) = &member {
                if copy.name.is_none() {
                    copy.name = Some(member.name().clone());
                    // Readers that need the name have skipped the values.
                    self.changes.extend(
                        copy.has_values.then(|| (owner, Changed { replaces: true, keys: Vec::new() })),
                    );
                }
                if last.is_some_and(|last| last.run == version.run) {
                    copy.epoch = member.epoch().get();
                }
            }
            if owner == cx.id {
                continue;
            }
            let is_alive = member.as_ref().is_some_and(is_live);
            let record = member.filter(|member| member.epoch().get() >= copy.epoch);
            let seen =
                Departure::before(cx.now, record.map(|it| cx.now.since(it.since())).unwrap_or_default());
            copy.life = match copy.life {
                _ if is_alive => Life::Live,
                Life::Live if copy.pruned_until.take().is_some_and(|until| cx.now < until) => {
                    ended.push(owner);
                    Life::Ended(seen)
                }
                Life::Live => Life::Departed(seen),
                Life::Departed(at) => Life::Departed(at.min(seen)),
                Life::Ended(at) => Life::Ended(at),
            };
            let is_doubted = match &member {
                _ if !copy.has_values => false,
                Some(_) if is_alive => {
                    last.is_none_or(|last| last.run == version.run && last.number < version.number)
                }
                Some(member) => has_restarted(member, version.run, copy.epoch),
                None => false,
            };
            let doubted = copy.doubted.filter(|&(_, before)| before == last).unwrap_or((cx.now, last));
            copy.doubted = is_doubted.then_some(doubted);
            if let Some((since, _)) = &mut copy.doubted {
                if cx.now.since(*since) >= REGISTER_DELAY_MAX {
                    *since = cx.now;
                    // Only the owner can tell a late register from a forged copy.
                    if is_alive && last.is_some() { unconfirmed.push(owner) } else { ended.push(owner) }
                }
                next = earliest(next, Some(*since + REGISTER_DELAY_MAX));
            }
            if let Life::Departed(at) = copy.life {
                let left = keep.saturating_sub(at.age(cx.now));
                if left.is_zero() || cx.node.is_banned(owner) {
                    copy.life = Life::Ended(at);
                    ended.push(owner);
                } else {
                    next = earliest(next, Some(cx.now + left));
                }
            }
        }
        self.next_review = next;
        for owner in ended {
            self.drop_values(owner);
        }
        self.evict();
        self.forget_ended(cx.now, tombstone);
        unconfirmed
    }

    /// Forgets ended copies that no member offers any more, and the oldest beyond their limit.
    fn forget_ended(&mut self, now: Instant, tombstone: Duration) {
        let ended = self.all.iter().filter_map(|(&owner, copy)| match copy.life {
            Life::Ended(at) => Some((at, owner)),
            _ => None,
        });
        let mut ended: Vec<_> = ended.collect();
        let excess = ended.len().saturating_sub(ENDED_MAX);
        if excess > 0 {
            ended.sort_unstable();
        }
        for (place, (at, owner)) in ended.into_iter().enumerate() {
            // Releases before 0.5 keep a copy twice as long as the member.
            if place < excess || at.age(now) > 2 * tombstone {
                self.all.remove(&owner);
            }
        }
    }
}

fn earliest(a: Option<Instant>, b: Option<Instant>) -> Option<Instant> {
    a.into_iter().chain(b).min()
}
