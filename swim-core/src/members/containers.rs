//! Containers for the table of members: a vector with reusable slots, a sparse map, and a hash set of members.

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;

use crate::config::MEMBERS_MAX;
use crate::members::MemberIndex;

/// A vector with reusable slots. The slot that was freed last is reused first.
pub(crate) struct Slab<T> {
    slots: Vec<Option<T>>,
    free: Vec<u32>,
}

impl<T> Default for Slab<T> {
    fn default() -> Self {
        Self { slots: Vec::new(), free: Vec::new() }
    }
}

impl<T> Slab<T> {
    /// Adds a value and returns its slot.
    pub(crate) fn insert(&mut self, value: T) -> u32 {
        if let Some(slot) = self.free.pop() {
            self.slots[slot as usize] = Some(value);
            return slot;
        }
        push_tightly(&mut self.slots, Some(value));
        u32::try_from(self.slots.len() - 1).unwrap_or(u32::MAX)
    }

    /// Reserves room for this many more values if there is none for the next one.
    pub(crate) fn reserve(&mut self, more: usize) {
        if self.free.is_empty() && self.slots.len() == self.slots.capacity() {
            self.slots.reserve_exact(more.max(spare(self.slots.len())));
        }
    }

    /// Frees unused room beyond the usual spare.
    pub(crate) fn shrink(&mut self) {
        if self.slots.capacity() > self.slots.len() + spare(self.slots.len()) {
            self.slots.shrink_to_fit();
        }
    }

    pub(crate) fn get(&self, slot: u32) -> Option<&T> {
        self.slots.get(slot as usize)?.as_ref()
    }

    pub(crate) fn get_mut(&mut self, slot: u32) -> Option<&mut T> {
        self.slots.get_mut(slot as usize)?.as_mut()
    }

    pub(crate) fn remove(&mut self, slot: u32) -> Option<T> {
        let value = self.slots.get_mut(slot as usize)?.take()?;
        self.free.push(slot);
        Some(value)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &T> {
        self.slots.iter().flatten()
    }
}

/// Appends to a vector that grows by a thirty-second. With an entry for every member, 2 % of the room is unused on
/// average, instead of a third.
pub(crate) fn push_tightly<T>(values: &mut Vec<T>, value: T) {
    if values.len() == values.capacity() {
        values.reserve_exact(spare(values.len()));
    }
    values.push(value);
}

fn spare(len: usize) -> usize {
    len / 32 + 4
}

/// A sparse map from small numbers to values, in pages that are allocated when they are first needed.
pub(crate) struct Pages<T> {
    pages: Vec<Option<Box<Page<T>>>>,
    len: usize,
}

type Page<T> = [Option<T>; PAGE];

const PAGE: usize = 16;

impl<T> Default for Pages<T> {
    fn default() -> Self {
        Self { pages: Vec::new(), len: 0 }
    }
}

impl<T> Pages<T> {
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, number: u32) -> Option<&T> {
        let (page, line) = split(number);
        self.pages.get(page)?.as_ref()?[line].as_ref()
    }

    pub(crate) fn get_mut(&mut self, number: u32) -> Option<&mut T> {
        let (page, line) = split(number);
        self.pages.get_mut(page)?.as_mut()?[line].as_mut()
    }

    pub(crate) fn insert(&mut self, number: u32, value: T) {
        let line = self.line_mut(number);
        let is_new = line.replace(value).is_none();
        self.len += usize::from(is_new);
    }

    /// Returns the value of a number, and inserts this one if there is none.
    pub(crate) fn get_or_insert(&mut self, number: u32, value: T) -> &mut T {
        let is_new = self.get(number).is_none();
        self.len += usize::from(is_new);
        self.line_mut(number).get_or_insert(value)
    }

    fn line_mut(&mut self, number: u32) -> &mut Option<T> {
        let (page, line) = split(number);
        if self.pages.len() <= page {
            self.pages.resize_with(page + 1, || None);
        }
        &mut self.pages[page].get_or_insert_with(|| Box::new([const { None }; PAGE]))[line]
    }

    /// Removes the value of a number. With the last value, all pages are freed except the first, which is enough for a
    /// small cluster.
    #[inline]
    pub(crate) fn remove(&mut self, number: u32) -> Option<T> {
        let (page, line) = split(number);
        let value = self.pages.get_mut(page)?.as_mut()?[line].take()?;
        self.len -= 1;
        if self.len == 0 && self.pages.len() > 1 {
            self.pages.truncate(1);
            self.pages.shrink_to_fit();
        }
        Some(value)
    }
}

fn split(number: u32) -> (usize, usize) {
    (number as usize / PAGE, number as usize % PAGE)
}

/// A hash table with open addressing and linear probing, between half and four fifths full. It takes six bytes for each
/// member.
///
/// The set does not store keys, so callers pass a function that computes the hash of a member. Each slot holds eleven
/// bits of the hash, so this function is rarely called for other members than the one searched for. The upper half of a
/// hash determines the slot, so members are sorted by hash, even after the set has grown.
// Measured and rejected (`bench instructions`): Robin Hood hashing inserts 8 000 members in four fifths of the time,
// but costs 4 to 6 % more for a datagram with 60 known updates, which is much more frequent. A load of at most two
// thirds takes 2 to 3 bytes more for each member and saves no time.
#[derive(Default)]
pub(crate) struct IndexSet {
    slots: Box<[Slot]>,
    len: u32,
}

/// A member and a part of its hash. Zero is an empty slot.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Slot(u32);

const NONE: Slot = Slot(0);
/// Number of bits for the member's index plus one.
const MEMBER_BITS: u32 = MEMBERS_MAX.ilog2() + 1;

impl Slot {
    fn new(member: MemberIndex, hash: u64) -> Self {
        debug_assert!(member.subject() < MEMBERS_MAX, "no more are kept");
        Self(Self::tag(hash) | (member.subject() + 1))
    }

    fn member(self) -> Option<MemberIndex> {
        let number = self.0 & ((1 << MEMBER_BITS) - 1);
        number.checked_sub(1).map(MemberIndex::new)
    }

    /// Returns the part of a hash that the slot does not determine.
    #[allow(clippy::cast_possible_truncation, reason = "the lower half")]
    fn tag(hash: u64) -> u32 {
        hash as u32 >> MEMBER_BITS << MEMBER_BITS
    }
}

impl IndexSet {
    pub(crate) fn len(&self) -> usize {
        self.len as usize
    }

    /// Number of slots, including empty ones.
    pub(crate) fn slots(&self) -> usize {
        self.slots.len()
    }

    pub(crate) fn at(&self, slot: usize) -> Option<MemberIndex> {
        self.slots.get(slot)?.member()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = MemberIndex> {
        self.slots.iter().filter_map(|slot| slot.member())
    }

    /// Finds the member with this hash that `is_it` accepts.
    pub(crate) fn find(&self, hash: u64, is_it: impl Fn(MemberIndex) -> bool) -> Option<MemberIndex> {
        self.search(hash, is_it).ok().map(|(_, member)| member)
    }

    /// Adds a member with its hash. `hash_of` returns the hashes of other members. Returns `false` if there is already
    /// a member that `is_it` accepts.
    pub(crate) fn insert(
        &mut self,
        member: MemberIndex,
        hash: u64,
        is_it: impl Fn(MemberIndex) -> bool,
        hash_of: impl Fn(MemberIndex) -> u64,
    ) -> bool {
        if (self.len() + 1) * 5 > self.slots.len() * 4 {
            self.widen(hash_of);
        }
        let Err(free) = self.search(hash, is_it) else { return false };
        self.slots[free] = Slot::new(member, hash);
        self.len += 1;
        true
    }

    pub(crate) fn remove(&mut self, member: MemberIndex, hash: impl Fn(MemberIndex) -> u64) {
        if let Ok((slot, _)) = self.search(hash(member), |other| other == member) {
            self.empty(slot, hash);
            self.len -= 1;
        }
    }

    /// Returns the slot and index of the member, or the first free slot for it.
    #[inline(always)]
    fn search(&self, hash: u64, is_it: impl Fn(MemberIndex) -> bool) -> Result<(usize, MemberIndex), usize> {
        let mut at = self.home(hash);
        while let Some(member) = self.at(at) {
            let has_tag = self.slots[at].0 >> MEMBER_BITS == Slot::tag(hash) >> MEMBER_BITS;
            if has_tag && is_it(member) {
                return Ok((at, member));
            }
            at = self.behind(at);
        }
        Err(at)
    }

    fn widen(&mut self, hash: impl Fn(MemberIndex) -> u64) {
        let wider = vec![NONE; self.slots.len() + self.slots.len() / 2 + 2].into_boxed_slice();
        for slot in core::mem::replace(&mut self.slots, wider) {
            if let Some(member) = slot.member() {
                let hash = hash(member);
                if let Err(free) = self.search(hash, |_| false) {
                    self.slots[free] = slot;
                }
            }
        }
    }

    /// Empties a slot, and moves displaced members from the following slots into it.
    fn empty(&mut self, slot: usize, hash: impl Fn(MemberIndex) -> u64) {
        let (mut hole, mut at) = (slot, self.behind(slot));
        while let Some(member) = self.at(at) {
            if self.distance(self.home(hash(member)), at) >= self.distance(hole, at) {
                self.slots[hole] = self.slots[at];
                hole = at;
            }
            at = self.behind(at);
        }
        self.slots[hole] = NONE;
    }

    /// Returns the slot where the search for a hash starts.
    fn home(&self, hash: u64) -> usize {
        usize::try_from(((hash >> 32) * self.slots.len() as u64) >> 32).unwrap_or(0)
    }

    fn behind(&self, at: usize) -> usize {
        if at + 1 == self.slots.len() { 0 } else { at + 1 }
    }

    fn distance(&self, from: usize, to: usize) -> usize {
        if from <= to { to - from } else { to + self.slots.len() - from }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::{BTreeMap, BTreeSet};

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_slot_is_reused_after_its_value_is_removed() {
        let mut slab = Slab::default();
        assert_eq!([slab.insert('a'), slab.insert('b'), slab.insert('c')], [0, 1, 2]);
        assert_eq!((slab.remove(1), slab.remove(1), slab.get(1)), (Some('b'), None, None));
        assert_eq!(slab.insert('d'), 1);
        assert_eq!(slab.iter().collect::<Vec<_>>(), [&'a', &'d', &'c']);
    }

    #[test]
    fn unused_room_is_freed() {
        let mut slab = Slab::default();
        for n in 0..1_000 {
            slab.reserve(n);
            slab.insert(n);
        }
        assert_eq!(slab.slots.capacity(), 1_024);
        slab.shrink();
        assert!(slab.slots.capacity() <= 1_000 + spare(1_000));
    }

    #[test]
    fn at_most_a_thirty_second_of_a_vector_is_spare() {
        let mut values = Vec::new();
        for n in 0..10_000 {
            push_tightly(&mut values, n);
            assert!(values.capacity() <= values.len() + values.len() / 32 + 4);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn pages_behave_like_a_map(operations in prop::collection::vec((0u32..300, any::<bool>()), 0..200)) {
            let (mut pages, mut model) = (Pages::default(), BTreeMap::new());
            for (value, (number, inserts)) in operations.into_iter().enumerate() {
                if inserts {
                    pages.insert(number, value);
                    model.insert(number, value);
                } else {
                    prop_assert_eq!(pages.remove(number), model.remove(&number));
                }
                prop_assert_eq!(pages.len(), model.len());
                prop_assert!((0..300).all(|number| pages.get(number) == model.get(&number)));
            }
        }
    }

    /// Returns few different hashes, some of them at the end, so that many members collide and wrap around.
    fn hash(member: MemberIndex) -> u64 {
        u64::MAX - ((u64::from(member.subject()) % 5) << 60)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn an_index_set_behaves_like_a_set(operations in prop::collection::vec((0u32..40, any::<bool>()), 0..300)) {
            let (mut set, mut model) = (IndexSet::default(), BTreeSet::new());
            for (number, inserts) in operations {
                let member = MemberIndex::new(number);
                match (inserts, model.contains(&member)) {
                    (true, false) => {
                        prop_assert!(set.insert(member, hash(member), |other| other == member, hash));
                        model.insert(member);
                    }
                    (false, _) => {
                        set.remove(member, hash);
                        model.remove(&member);
                    }
                    (true, true) => {
                        prop_assert!(!set.insert(member, hash(member), |other| other == member, hash));
                    }
                }
                for number in 0..40 {
                    let member = MemberIndex::new(number);
                    let found = set.find(hash(member), |other| other == member);
                    prop_assert_eq!(found.is_some(), model.contains(&member));
                }
                prop_assert_eq!(set.len(), model.len());
                prop_assert_eq!(set.iter().collect::<BTreeSet<_>>(), model.clone());
                prop_assert!(set.slots() <= model.len().max(3) * 100);
            }
        }
    }

    #[test]
    fn a_set_takes_at_most_eight_bytes_per_member() {
        let mut set = IndexSet::default();
        let spread = |member: MemberIndex| (u64::from(member.subject())).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        for number in 0..20_000 {
            let member = MemberIndex::new(number);
            set.insert(member, spread(member), |_| false, spread);
            let bytes = set.slots() * size_of::<Slot>();
            assert!(number < 100 || bytes <= set.len() * 8, "{bytes} bytes for {number}");
        }
    }
}
