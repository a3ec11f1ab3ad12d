//! The table of members with their registers, and the precedence of claims. This part has no output and no timers.

use alloc::boxed::Box;
use alloc::string::ToString as _;
use alloc::vec::Vec;
use core::hash::Hasher as _;
use core::num::NonZeroU32;

use siphasher::sip::SipHasher13;
use swim_codec::{Addr, Bucket, ClusterId, Epoch, Fingerprint, MemberId, Name, State, Status};

use crate::machine::Instant;
use crate::members::buckets::BucketRows;
use crate::members::containers::{IndexSet, Pages, Slab, push_tightly};
use crate::members::coordinate::Neighbour;
use crate::members::departed::RecentlyDeparted;
use crate::members::registers::{Owned, Register, Registers};
use crate::members::row::{Belief, Extra, Refusal, Row, RowRef, is_live, row_sum};
use crate::members::zones::{Moved, ZoneIndex, Zones};
use crate::rng::Rng;

pub(crate) mod buckets;
pub(crate) mod channels;
pub(crate) mod containers;
pub(crate) mod coordinate;
pub(crate) mod departed;
pub(crate) mod missing;
pub(crate) mod registers;
pub(crate) mod restarts;
pub(crate) mod row;
pub(crate) mod view;
pub(crate) mod zones;

/// A member's index in the [`Table`]. It is reused after the member is forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MemberIndex(NonZeroU32);

impl MemberIndex {
    /// This node itself.
    pub(crate) const LOCAL: Self = Self::new(0);

    pub(crate) const fn new(index: u32) -> Self {
        Self(NonZeroU32::MIN.saturating_add(index))
    }

    /// The number that identifies the member in gossip, lookups and timers.
    pub(crate) const fn subject(self) -> u32 {
        self.0.get() - 1
    }
}

/// Hash of a name, valid only for the table that computed it.
#[derive(Clone, Copy)]
pub(crate) struct NameHash(u64);

/// All known members. Lookups by name or id and random picks are O(1), and one fingerprint covers all live members.
pub(crate) struct Table {
    rows: Slab<Row>,
    extras: Slab<Extra>,
    /// Coordinates and round trips of members that have acked a ping of this node.
    neighbours: Pages<Option<Neighbour>>,
    by_name: IndexSet,
    /// Random key of the hashes of names, so that an attacker cannot choose names that collide.
    lookup_key: SipHasher13,
    others: Zones,
    departed: Vec<MemberIndex>,
    recently_failed: RecentlyDeparted,
    recently_left: RecentlyDeparted,
    fingerprint: u64,
    buckets: BucketRows,
    /// Number of members when the table was last [shrunk](Self::shrink).
    len_when_shrunk: usize,
    /// Key of the fingerprint. It depends only on the cluster, so that equal tables have equal fingerprints at all
    /// members.
    sum_key: SipHasher13,
}

impl Table {
    /// Creates a table that contains only this node.
    pub(crate) fn new(cluster: ClusterId, name: Name, belief: Belief, now: Instant, rng: &mut Rng) -> Self {
        let cluster = u64::from_le_bytes(*cluster.as_bytes());
        let lookup_key = SipHasher13::new_with_keys(rng.u64(), rng.u64());
        let mut table = Self {
            rows: Slab::default(),
            extras: Slab::default(),
            neighbours: Pages::default(),
            by_name: IndexSet::default(),
            lookup_key,
            others: Zones::new(lookup_key.hash(b"zones")),
            departed: Vec::new(),
            recently_failed: RecentlyDeparted::default(),
            recently_left: RecentlyDeparted::default(),
            fingerprint: 0,
            buckets: BucketRows::new(lookup_key.hash(b"id")),
            len_when_shrunk: 0,
            sum_key: SipHasher13::new_with_keys(cluster, 0),
        };
        let hash = table.hash_of(name.as_str());
        table.add((name.id(), name, hash), belief, now);
        table
    }

    pub(crate) fn get(&self, index: MemberIndex) -> Option<RowRef<'_>> {
        self.rows.get(index.subject()).map(|row| RowRef::new(row, &self.extras))
    }

    /// Like [`get`](Self::get), for an index that cannot have outlived its member. Asserts that in debug builds.
    #[track_caller]
    pub(crate) fn row(&self, index: MemberIndex) -> Option<RowRef<'_>> {
        let row = self.get(index);
        if row.is_none() {
            violated!("an index is not used after its member was forgotten");
        }
        row
    }

    pub(crate) fn local(&self) -> RowRef<'_> {
        self.get(MemberIndex::LOCAL).expect("the local row is never removed")
    }

    pub(crate) fn find(&self, name: &str) -> Option<MemberIndex> {
        self.find_hashed(self.hash_of(name), name)
    }

    /// Hashes a name once for a lookup and a later insertion.
    pub(crate) fn hash_of(&self, name: &str) -> NameHash {
        NameHash(self.lookup_key.hash(name.as_bytes()))
    }

    pub(crate) fn find_hashed(&self, NameHash(hash): NameHash, name: &str) -> Option<MemberIndex> {
        self.by_name.find(hash, |index| row_at(&self.rows, index).name.as_str() == name)
    }

    pub(crate) fn find_id(&self, id: MemberId) -> Option<MemberIndex> {
        self.buckets.find(id, id_in(&self.rows))
    }

    /// Returns whether this is the known address of the member with this id.
    pub(crate) fn is_at(&self, id: MemberId, addr: &Addr) -> bool {
        let known = self.find_id(id).and_then(|index| self.get(index));
        known.is_some_and(|row| row.addr_ref() == addr.as_ref())
    }

    /// Returns whether a member has failed, even if it was never announced.
    pub(crate) fn is_dead(&self, id: MemberId) -> bool {
        self.find_id(id).and_then(|index| self.get(index)).is_some_and(|row| row.state() == State::Dead)
    }

    /// Live members other than this node, in the order in which they are probed.
    pub(crate) fn others(&self) -> &Zones {
        &self.others
    }

    /// Returns the live members by zone, to [retain](Zones::retain) and [release](Zones::release) a zone.
    pub(crate) fn others_mut(&mut self) -> &mut Zones {
        &mut self.others
    }

    /// Members that failed or left and are still remembered.
    pub(crate) fn departed(&self) -> &[MemberIndex] {
        &self.departed
    }

    pub(crate) fn recently_failed(&self) -> &RecentlyDeparted {
        &self.recently_failed
    }

    pub(crate) fn recently_left(&self) -> &RecentlyDeparted {
        &self.recently_left
    }

    /// Number of members, including this node and those that failed or left.
    pub(crate) fn len(&self) -> usize {
        1 + self.others.len() + self.departed.len()
    }

    /// All members, including those that failed or left, this node first.
    pub(crate) fn rows(&self) -> impl Iterator<Item = RowRef<'_>> {
        self.rows.iter().map(|row| RowRef::new(row, &self.extras))
    }

    /// Number of live members, including this node: the n of the protocol's formulas.
    pub(crate) fn live(&self) -> usize {
        1 + self.others.len()
    }

    /// Fingerprint of all claims about live members and their registers. It does not include suspicions and deaths:
    /// they end at different times, so equal tables would differ all the time.
    pub(crate) fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    /// Hash of this node's address, which tells its frames from those of another node with its name. It is the same
    /// after a restart.
    pub(crate) fn addr_fingerprint(&self) -> Fingerprint {
        Fingerprint::from_u64(self.sum_key.hash(self.local().addr().to_string().as_bytes()))
    }

    pub(crate) fn buckets(&self) -> &BucketRows {
        &self.buckets
    }

    /// Frees the room that was reserved for more members. Called when few new ones are expected.
    pub(crate) fn shrink(&mut self) {
        self.len_when_shrunk = self.len();
        self.rows.shrink();
    }

    /// Returns the next member to probe. Members of a zone that `is_unreachable` are probed as often as those of this
    /// node's zone.
    pub(crate) fn next_to_probe(
        &mut self,
        is_unreachable: impl Fn(ZoneIndex) -> bool,
        rng: &mut Rng,
    ) -> Option<MemberIndex> {
        let rows = &mut self.rows;
        self.others.next(is_unreachable, rng, |moved| set_place(rows, moved))
    }

    pub(crate) fn zone_of(&self, index: MemberIndex) -> ZoneIndex {
        self.get(index).map_or(ZoneIndex::NONE, |row| row.zone())
    }

    /// Moves a member to the zone with this name.
    pub(crate) fn set_zone(&mut self, index: MemberIndex, name: Option<&str>, rng: &mut Rng) {
        let before = self.zone_of(index);
        let zone = name.map_or(ZoneIndex::NONE, |name| self.others.retain_named(name));
        if zone != before {
            let is_listed = index != MemberIndex::LOCAL && self.get(index).is_some_and(|row| row.is_live());
            if is_listed {
                self.delist(index);
            }
            self.extra_mut(index).into_iter().for_each(|extra| extra.zone = zone);
            if is_listed {
                self.enlist(index, rng);
            }
            if index == MemberIndex::LOCAL {
                self.others.set_own(zone);
            }
        }
        self.others.release(before);
    }

    /// Adds a new member. Returns `None` if another name has its id.
    pub(crate) fn insert(
        &mut self,
        (id, name, hash): (MemberId, Name, NameHash),
        belief: Belief,
        now: Instant,
        rng: &mut Rng,
    ) -> Option<MemberIndex> {
        let index = self.add((id, name, hash), belief, now)?;
        self.enlist(index, rng);
        Some(index)
    }

    /// Replaces the claim about a member.
    pub(crate) fn update(&mut self, index: MemberIndex, belief: Belief, now: Instant, rng: &mut Rng) {
        let Some(before) = self.row(index) else { return };
        let (was_live, is_live) = (before.is_live(), is_live(belief.status.state()));
        let changed = was_live != is_live && index != MemberIndex::LOCAL;
        if changed {
            self.delist(index);
        }
        self.change(index, |row, extras| {
            if row.state() != belief.status.state() {
                row.since = now;
            }
            row.set_belief(belief, extras);
        });
        if changed {
            self.enlist(index, rng);
        }
    }

    /// Changes the status of a live member, which must stay alive or suspect.
    pub(crate) fn set_status(&mut self, index: MemberIndex, status: Status) {
        self.change(index, |row, extras| row.set_status(status, extras));
    }

    /// Records whether the application knows of a member.
    pub(crate) fn set_announced(&mut self, index: MemberIndex, announced: bool) {
        if let Some(row) = self.rows.get_mut(index.subject()) {
            row.announced = announced;
        }
    }

    pub(crate) fn set_datagrams_blocked(&mut self, index: MemberIndex, blocked: bool) {
        if let Some(extra) = self.extra_mut(index) {
            extra.datagrams_blocked = blocked;
        }
    }

    pub(crate) fn set_refusal(&mut self, index: MemberIndex, refusal: Refusal) {
        if let Some(extra) = self.extra_mut(index) {
            extra.refusal = Some(refusal);
        }
    }

    pub(crate) fn set_dismissed(&mut self, index: MemberIndex, is_dismissed: bool) {
        if let Some(extra) = self.extra_mut(index) {
            extra.is_dismissed = is_dismissed;
        }
    }

    pub(crate) fn set_detours(&mut self, index: MemberIndex, detours: u8) {
        if let Some(extra) = self.extra_mut(index) {
            extra.detours = detours;
        }
    }

    /// Coordinate and round trips of a member that has acked a ping of this node.
    pub(crate) fn neighbour(&self, index: MemberIndex) -> Option<&Neighbour> {
        self.neighbours.get(index.subject())?.as_ref()
    }

    pub(crate) fn neighbour_mut(&mut self, index: MemberIndex) -> Option<&mut Option<Neighbour>> {
        self.rows.get(index.subject())?;
        Some(self.neighbours.get_or_insert(index.subject(), None))
    }

    pub(crate) fn forget_neighbour(&mut self, index: MemberIndex) {
        self.neighbours.remove(index.subject());
    }

    /// Changes the registers of a member, and updates the fingerprint.
    pub(crate) fn with_registers<R>(
        &mut self,
        index: MemberIndex,
        change: impl FnOnce(&mut Owned) -> R,
    ) -> Option<R> {
        self.change(index, |row, extras| {
            let registers = &mut row.extra_mut(extras)?.registers;
            Some(change(registers.get_or_insert_with(|| Box::new(Owned::NONE))))
        })
        .flatten()
    }

    pub(crate) fn clear_registers(&mut self, index: MemberIndex, registers: &mut Registers) {
        let owned = self.change(index, |row, extras| extras.get_mut(row.extra)?.registers.take());
        if let Some(Some(owned)) = owned {
            registers.clear(&owned);
        }
    }

    fn extra_mut(&mut self, index: MemberIndex) -> Option<&mut Extra> {
        self.rows.get_mut(index.subject())?.extra_mut(&mut self.extras)
    }

    /// Changes a row and updates the fingerprint. While the member is in a list, it must stay live or stay departed.
    fn change<R>(
        &mut self,
        index: MemberIndex,
        change: impl FnOnce(&mut Row, &mut Slab<Extra>) -> R,
    ) -> Option<R> {
        let row = self.rows.get_mut(index.subject())?;
        let before = row_sum(&self.sum_key, row, &self.extras);
        let result = change(row, &mut self.extras);
        let added = row_sum(&self.sum_key, row, &self.extras).wrapping_sub(before);
        let bucket = Bucket::of(row.id);
        self.add_to_sum(bucket, added);
        Some(result)
    }

    fn add_to_sum(&mut self, bucket: Bucket, added: u64) {
        self.fingerprint = self.fingerprint.wrapping_add(added);
        self.buckets.add_to_sum(bucket, added);
    }

    /// Returns a register's part of its owner's fingerprint.
    pub(crate) fn register_hash(&self, owner: MemberId, epoch: Epoch, register: &Register) -> u64 {
        let mut hasher = self.sum_key;
        hasher.write(owner.as_bytes());
        hasher.write(&epoch.get().to_le_bytes());
        hasher.write(&register.stamp.to_le_bytes());
        hasher.write(register.key.as_bytes());
        // These bytes do not occur in UTF-8, so they separate the key from the value.
        hasher.write(&[if register.value.is_some() { 0xff } else { 0xfe }]);
        hasher.write(register.value.as_deref().unwrap_or_default());
        hasher.finish()
    }

    /// Removes a member and its registers.
    pub(crate) fn remove(&mut self, index: MemberIndex, registers: &mut Registers) {
        let Some(row) = self.get(index).filter(|_| index != MemberIndex::LOCAL) else {
            return violated!("only other known members are removed");
        };
        let id = row.id;
        self.delist(index);
        self.recently_failed.remove(index);
        self.recently_left.remove(index);
        self.clear_registers(index, registers);
        self.buckets.remove(index, id_in(&self.rows));
        let sum = row_sum(&self.sum_key, row_at(&self.rows, index), &self.extras);
        self.add_to_sum(Bucket::of(id), sum.wrapping_neg());
        self.erase(index);
    }

    fn add(
        &mut self,
        (id, name, NameHash(hash)): (MemberId, Name, NameHash),
        belief: Belief,
        now: Instant,
    ) -> Option<MemberIndex> {
        let row = Row::new((id, name), belief, now, &mut self.extras);
        // After many new members, as many again may follow.
        self.rows.reserve(self.len().saturating_sub(self.len_when_shrunk));
        let index = MemberIndex::new(self.rows.insert(row));
        self.by_name.insert(index, hash, |_| false, name_hash(&self.rows, &self.lookup_key));
        // The id comes last, because it is a hash that the processor may still be computing.
        if !self.buckets.insert(index, id, id_in(&self.rows)) {
            self.erase(index);
            return None;
        }
        self.add_to_sum(Bucket::of(id), row_sum(&self.sum_key, row_at(&self.rows, index), &self.extras));
        Some(index)
    }

    /// Removes a row that is not in a list, bucket or sum.
    fn erase(&mut self, index: MemberIndex) {
        self.by_name.remove(index, name_hash(&self.rows, &self.lookup_key));
        if let Some(row) = self.rows.remove(index.subject()) {
            let extra = self.extras.remove(row.extra);
            self.others.release(extra.map_or(ZoneIndex::NONE, |extra| extra.zone));
        }
        self.neighbours.remove(index.subject());
    }

    /// Adds a member to the live or to the departed ones.
    fn enlist(&mut self, index: MemberIndex, rng: &mut Rng) {
        let zone = self.zone_of(index);
        let Some(row) = self.rows.get_mut(index.subject()) else {
            return violated!("a listed member has a row");
        };
        if row.is_live() {
            let rows = &mut self.rows;
            self.others.insert(index, zone, rng, |moved| set_place(rows, moved));
        } else {
            row.place = u32::try_from(self.departed.len()).unwrap_or(u32::MAX);
            let recent =
                if row.state() == State::Left { &mut self.recently_left } else { &mut self.recently_failed };
            recent.push(index);
            push_tightly(&mut self.departed, index);
        }
    }

    /// Removes a member from its list.
    fn delist(&mut self, index: MemberIndex) {
        let Some(row) = self.rows.get(index.subject()) else { return violated!("a listed member has a row") };
        let place = row.place as usize;
        if row.is_live() {
            let (zone, rows) = (self.zone_of(index), &mut self.rows);
            self.others.remove(place, zone, |moved| set_place(rows, moved));
        } else {
            self.departed.swap_remove(place);
            if let Some(&moved) = self.departed.get(place) {
                set_place(
                    &mut self.rows,
                    Moved { member: moved, to: u32::try_from(place).unwrap_or(u32::MAX) },
                );
            }
        }
    }
}

fn row_at(rows: &Slab<Row>, index: MemberIndex) -> &Row {
    rows.get(index.subject()).expect("a member in an index has a row")
}

fn id_in(rows: &Slab<Row>) -> impl Fn(MemberIndex) -> MemberId {
    |index| row_at(rows, index).id
}

fn name_hash(rows: &Slab<Row>, lookup_key: &SipHasher13) -> impl Fn(MemberIndex) -> u64 {
    |index| lookup_key.hash(row_at(rows, index).name.as_str().as_bytes())
}

fn set_place(rows: &mut Slab<Row>, moved: Moved) {
    if let Some(row) = rows.get_mut(moved.member.subject()) {
        row.place = moved.to;
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use core::net::SocketAddr;

    use proptest::prelude::*;
    use swim_codec::{Buckets, Incarnation};

    use super::*;
    use crate::rng::Rng;

    fn belief(incarnation: u64, state: u8, addr: u8) -> Belief {
        let by = MemberId::from_bytes([7; 8]);
        let addrs = [
            SocketAddr::from(([10, 0, 0, 1], 1)).into(),
            SocketAddr::from(([10, 0, 0, 2], 1)).into(),
            SocketAddr::from(([1; 16], 1)).into(),
            Addr::unix_path(b"path").expect("a valid address"),
        ];
        Belief {
            addr: addrs[usize::from(addr)].clone(),
            epoch: Epoch::default(),
            incarnation: Incarnation::new(incarnation),
            status: [Status::Alive, Status::Suspect { by }, Status::Dead { by }, Status::Left]
                [usize::from(state)],
        }
    }

    fn table() -> (Table, Rng) {
        let mut rng = Rng::new([1; 32]);
        let name = Name::new("local").expect("a valid name");
        (Table::new(ClusterId::from_name("c"), name, belief(0, 0, 0), Instant::ZERO, &mut rng), rng)
    }

    /// Returns a new table with the same content.
    fn rebuilt(known: &Table) -> Table {
        let (mut table, mut rng) = table();
        for row in known.rows().filter(|row| row.id != known.local().id) {
            let (name, registers) = (row.name().clone(), row.registers().fingerprint);
            let belief = Belief {
                addr: row.addr(),
                epoch: row.epoch,
                incarnation: row.incarnation,
                status: row.status(),
            };
            let hash = table.hash_of(name.as_str());
            let index = table.insert((name.id(), name, hash), belief, Instant::ZERO, &mut rng);
            table.with_registers(index.expect("it is new"), |owned| owned.fingerprint = registers);
        }
        table
    }

    /// The sums of all buckets, recomputed from the rows. Checks that every row is in its bucket once.
    fn recomputed(table: &Table) -> BucketRows {
        let mut buckets = BucketRows::new(0);
        for row in table.rows.iter() {
            let (index, bucket) = (table.find(row.name.as_str()).expect("it has a row"), Bucket::of(row.id));
            assert_eq!(table.find_id(row.id), Some(index));
            assert_eq!(table.buckets.members(bucket).iter().filter(|&other| other == index).count(), 1);
            buckets.add_to_sum(bucket, row_sum(&table.sum_key, row, &table.extras));
            buckets.insert(index, row.id, id_in(&table.rows));
        }
        buckets
    }

    #[test]
    fn a_member_with_the_id_of_another_name_leaves_nothing_behind() {
        let (mut table, mut rng) = table();
        let (sum, id) = (table.fingerprint(), table.local().id);
        let name = Name::new("other").expect("a valid name");
        let new_member = (id, name, table.hash_of("other"));
        assert_eq!(table.insert(new_member, belief(0, 0, 2), Instant::ZERO, &mut rng), None);
        assert_eq!((table.find("other"), table.find_id(id)), (None, Some(MemberIndex::LOCAL)));
        assert_eq!((table.rows().count(), table.extras.iter().count(), table.fingerprint()), (1, 0, sum));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn the_sums_of_the_buckets_depend_only_on_the_rows(
            operations in prop::collection::vec((0..400u32, 0..3u8, 0..5u64, 0..4u8, 0..4u8), 0..300),
        ) {
            let ((mut table, mut rng), mut registers) = (table(), Registers::default());
            for (member, operation, incarnation, state, addr) in operations {
                let name = Name::new(&format!("member-{member}")).expect("a valid name");
                let belief = belief(incarnation, state, addr);
                match (table.find(name.as_str()), operation) {
                    (None, _) => {
                        let hash = table.hash_of(name.as_str());
                        table.insert((name.id(), name, hash), belief, Instant::ZERO, &mut rng);
                    }
                    (Some(index), 0) => table.remove(index, &mut registers),
                    (Some(index), 1) => table.update(index, belief, Instant::ZERO, &mut rng),
                    (Some(index), _) => { table.with_registers(index, |owned| owned.fingerprint = incarnation); }
                }
            }
            let expected = recomputed(&table);
            let (sums, theirs) = (table.buckets.sums(Buckets::ALL), expected.sums(Buckets::ALL));
            prop_assert_eq!(sums.bytes(), theirs.bytes());
            prop_assert_eq!(table.fingerprint(), rebuilt(&table).fingerprint());
            prop_assert_eq!(table.buckets.count(Buckets::ALL), expected.count(Buckets::ALL));
        }
    }
}
