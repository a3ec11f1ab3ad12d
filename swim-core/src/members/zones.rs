//! The live members by zone: the order in which they are probed, and which ones receive gossip.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::iter;

use crate::members::MemberIndex;
use crate::members::containers::push_tightly;
use crate::rng::Rng;

/// The live members other than this node, in a separate order for each zone.
///
/// Traffic between zones costs money, so most of it stays in this node's zone. A member in another zone is *far*.
/// Members without a zone are not far, and neither are those of a small zone, because they are too few to probe each
/// other. A cluster without zones has one order.
pub(crate) struct Zones {
    /// Members without a zone.
    unzoned: Ring,
    zones: Vec<Zone>,
    /// This node's zone.
    own: ZoneIndex,
    /// Number of members in all zones.
    len: usize,
    /// Number of other members to probe before the next far one.
    near_turns: usize,
}

struct Zone {
    name: Arc<str>,
    members: Ring,
    /// Number of references, by members (including departed ones and this node) and by checks of the zone. Without any,
    /// the index can be reused.
    references: u32,
}

/// Index of a zone, starting at 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ZoneIndex(u8);

/// One of this many gossip datagrams goes to a far member, or fewer if few members are far.
const FAR_ONE_IN: usize = 10;
/// The same for the probes in this order. They are every other probe, and the rest stays in the zone.
const FAR_TURN_ONE_IN: usize = FAR_ONE_IN / 2;
/// Minimum number of live members in a large zone.
const LARGE_MIN: usize = 8;

impl ZoneIndex {
    /// No zone, or one beyond the limit of 255.
    pub(crate) const NONE: Self = Self(0);

    pub(crate) const fn new(number: u8) -> Self {
        Self(number)
    }

    pub(crate) const fn get(self) -> u8 {
        self.0
    }
}

impl Zones {
    /// The `random` number prevents that nodes which start together probe far members in step.
    pub(crate) fn new(random: u64) -> Self {
        let near_turns = usize::try_from(random % FAR_TURN_ONE_IN as u64).unwrap_or(0);
        Self { unzoned: Ring::default(), zones: Vec::new(), own: ZoneIndex::NONE, len: 0, near_turns }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the live members of a zone without this node, or `None` after the last zone.
    pub(crate) fn members(&self, zone: ZoneIndex) -> Option<&Ring> {
        match zone.0.checked_sub(1) {
            None => Some(&self.unzoned),
            Some(place) => self.zones.get(usize::from(place)).map(|zone| &zone.members),
        }
    }

    fn members_mut(&mut self, zone: ZoneIndex) -> &mut Ring {
        match zone.0.checked_sub(1) {
            None => &mut self.unzoned,
            Some(place) => &mut self.zones[usize::from(place)].members,
        }
    }

    /// Returns the members of all zones, those without a zone first.
    pub(crate) fn orders(&self) -> impl Iterator<Item = (ZoneIndex, &Ring)> {
        let rings = iter::once(&self.unzoned).chain(self.zones.iter().map(|zone| &zone.members));
        (0..=u8::MAX).map(ZoneIndex).zip(rings)
    }

    /// Returns a member by its position among all.
    pub(crate) fn get(&self, place: usize) -> Option<MemberIndex> {
        self.get_among(place, |_| true)
    }

    /// Returns a random member.
    pub(crate) fn random(&self, rng: &mut Rng) -> Option<MemberIndex> {
        self.get(rng.below(self.len))
    }

    /// Returns a random member for gossip, usually not a far one.
    pub(crate) fn random_for_gossip(&self, rng: &mut Rng) -> Option<MemberIndex> {
        let far = self.count(|zone| self.is_far(zone), Ring::len);
        let goes_far = far > 0 && rng.below(self.len.max(far * FAR_ONE_IN)) < far;
        let count = if goes_far { far } else { self.len - far };
        self.get_among(rng.below(count), |zone| self.is_far(zone) == goes_far)
    }

    /// Returns the next member to probe. Members of a zone that `is_unreachable` do not count as far: they are probed
    /// more often, until one responds.
    pub(super) fn next(
        &mut self,
        is_unreachable: impl Fn(ZoneIndex) -> bool,
        rng: &mut Rng,
        moved: impl FnMut(Moved),
    ) -> Option<MemberIndex> {
        // Most clusters have no zones. This draws the same member as the general case, at a fraction of the cost.
        if self.zones.is_empty() {
            return self.unzoned.next(rng, moved);
        }
        let is_far = |zones: &Self, zone| zones.is_far(zone) && !is_unreachable(zone);
        let far = self.count(|zone| is_far(self, zone), Ring::len);
        let mut goes_far = false;
        if let Some(members_per_far) = self.len.checked_div(far) {
            let between = FAR_TURN_ONE_IN.max(members_per_far) - 1;
            let left = self.near_turns.min(between);
            self.near_turns = left.checked_sub(1).unwrap_or(between);
            goes_far = left == 0;
        }
        let has_turn = |zones: &Self, zone| is_far(zones, zone) == goes_far;
        if self.count(|zone| has_turn(self, zone), Ring::waiting) == 0 {
            // Each of them has had its turn, so a new round starts.
            for zone in (0..=u8::MAX).map(ZoneIndex).take(self.zones.len() + 1) {
                if has_turn(self, zone) {
                    self.members_mut(zone).done = 0;
                }
            }
        }
        // All members that had no turn in this round are equally likely, whatever their zone.
        let chosen = rng.below(self.count(|zone| has_turn(self, zone), Ring::waiting));
        let (zone, chosen) = self.locate(chosen, |zone| has_turn(self, zone), Ring::waiting)?;
        self.members_mut(zone).take(chosen, moved)
    }

    fn get_among(&self, place: usize, counts: impl Fn(ZoneIndex) -> bool) -> Option<MemberIndex> {
        let (zone, place) = self.locate(place, counts, Ring::len)?;
        self.members(zone)?.get(place)
    }

    /// Converts a position among the zones that `counts` selects into a zone and a position there.
    fn locate(
        &self,
        mut place: usize,
        counts: impl Fn(ZoneIndex) -> bool,
        size: fn(&Ring) -> usize,
    ) -> Option<(ZoneIndex, usize)> {
        for (zone, members) in self.orders().filter(|&(zone, _)| counts(zone)) {
            match place.checked_sub(size(members)) {
                Some(behind) => place = behind,
                None => return Some((zone, place)),
            }
        }
        None
    }

    fn count(&self, counts: impl Fn(ZoneIndex) -> bool, size: fn(&Ring) -> usize) -> usize {
        self.orders().filter(|&(zone, _)| counts(zone)).map(|(_, members)| size(members)).sum()
    }

    fn is_far(&self, zone: ZoneIndex) -> bool {
        let is_large = |zone, more| self.members(zone).is_some_and(|it| it.len() + more >= LARGE_MIN);
        self.has_own() && self.is_other(zone) && is_large(zone, 0) && is_large(self.own, 1)
    }

    /// Returns whether this node is in a zone.
    #[inline]
    pub(crate) fn has_own(&self) -> bool {
        self.own != ZoneIndex::NONE
    }

    /// Returns whether this is a zone other than this node's.
    pub(crate) fn is_other(&self, zone: ZoneIndex) -> bool {
        zone != ZoneIndex::NONE && zone != self.own
    }

    pub(super) fn insert(
        &mut self,
        member: MemberIndex,
        zone: ZoneIndex,
        rng: &mut Rng,
        moved: impl FnMut(Moved),
    ) {
        // A round covers several zones, so a member that keeps changing its zone cannot prolong it forever.
        let is_far = self.is_far(zone);
        let sum = |size: fn(&Ring) -> usize| self.count(|other| self.is_far(other) == is_far, size);
        let had_turn = had_turn(sum(Ring::len), sum(Ring::waiting), rng);
        self.len += 1;
        self.members_mut(zone).insert(member, had_turn, moved);
    }

    pub(super) fn remove(&mut self, place: usize, zone: ZoneIndex, moved: impl FnMut(Moved)) {
        self.len -= 1;
        self.members_mut(zone).remove(place, moved);
    }
}

/// Names.
impl Zones {
    /// Sets this node's zone.
    pub(super) fn set_own(&mut self, own: ZoneIndex) {
        self.own = own;
    }

    pub(crate) fn name(&self, zone: ZoneIndex) -> Option<&Arc<str>> {
        let place = usize::from(zone.0.checked_sub(1)?);
        self.zones.get(place).map(|zone| &zone.name)
    }

    /// Returns the zone with this name, and adds a reference to it. Returns [`ZoneIndex::NONE`] if it is new and all
    /// indexes are in use.
    pub(super) fn retain_named(&mut self, name: &str) -> ZoneIndex {
        let known = self.zones.iter().position(|zone| zone.references > 0 && *zone.name == *name);
        let free = || self.zones.iter().position(|zone| zone.references == 0);
        let place = known.or_else(free).unwrap_or(self.zones.len());
        let Ok(number) = u8::try_from(place + 1) else { return ZoneIndex::NONE };
        let new = || Zone { name: name.into(), members: Ring::default(), references: 1 };
        match self.zones.get_mut(place) {
            Some(zone) if known.is_some() => zone.references += 1,
            Some(free) => *free = new(),
            None => self.zones.push(new()),
        }
        ZoneIndex(number)
    }

    /// Adds a reference to a zone, so that its index is not reused until it is [released](Self::release).
    pub(crate) fn retain(&mut self, zone: ZoneIndex) {
        self.references_mut(zone).into_iter().for_each(|references| *references += 1);
    }

    /// Removes a reference to a zone.
    pub(crate) fn release(&mut self, zone: ZoneIndex) {
        self.references_mut(zone).into_iter().for_each(|references| *references -= 1);
    }

    fn references_mut(&mut self, zone: ZoneIndex) -> Option<&mut u32> {
        let place = usize::from(zone.0.checked_sub(1)?);
        self.zones.get_mut(place).map(|zone| &mut zone.references)
    }
}

/// Members in rounds: each is probed once in a round, and each round has a new random order (SWIM §4.3). Between two
/// probes of a member there are at most 2n − 1 others.
///
/// The order is a Fisher–Yates shuffle with one step for each probe, which needs no memory besides the list of members.
/// `order[..done]` were probed in this round, and `order[done..]` are waiting. The table stores each member's position,
/// so adding and removing are O(1).
#[derive(Default)]
pub(crate) struct Ring {
    order: Vec<MemberIndex>,
    done: usize,
}

/// Returns whether a new member counts as probed in this round. It joins at a random position of the round. If it
/// always came last, a stream of new members could prolong the round forever.
pub(crate) fn had_turn(members: usize, waiting: usize, rng: &mut Rng) -> bool {
    rng.below(members + 1) < members - waiting
}

/// New position of a member.
#[derive(Clone, Copy)]
pub(crate) struct Moved {
    pub(crate) member: MemberIndex,
    pub(crate) to: u32,
}

impl Ring {
    pub(crate) fn len(&self) -> usize {
        self.order.len()
    }

    pub(crate) fn get(&self, place: usize) -> Option<MemberIndex> {
        self.order.get(place).copied()
    }

    /// Number of members that were not probed in this round.
    pub(crate) fn waiting(&self) -> usize {
        self.order.len() - self.done
    }

    pub(crate) fn insert(&mut self, member: MemberIndex, had_turn: bool, mut moved: impl FnMut(Moved)) {
        let last = self.order.len();
        push_tightly(&mut self.order, member);
        moved(self.place(last));
        if had_turn {
            self.swap(last, self.done, &mut moved);
            self.done += 1;
        }
    }

    pub(crate) fn remove(&mut self, place: usize, mut moved: impl FnMut(Moved)) {
        let mut hole = place;
        if hole < self.done {
            self.done -= 1;
            self.swap(hole, self.done, &mut moved);
            hole = self.done;
        }
        self.swap(hole, self.order.len() - 1, &mut moved);
        self.order.pop();
    }

    /// Returns a random member that has not had its turn in this round.
    fn next(&mut self, rng: &mut Rng, moved: impl FnMut(Moved)) -> Option<MemberIndex> {
        if self.waiting() == 0 {
            self.done = 0;
        }
        self.take(rng.below(self.waiting()), moved)
    }

    /// Returns one of the waiting members, by its position among them. The caller chooses it at random.
    pub(crate) fn take(&mut self, chosen: usize, mut moved: impl FnMut(Moved)) -> Option<MemberIndex> {
        let member = self.get(self.done + chosen)?;
        self.swap(self.done, self.done + chosen, &mut moved);
        self.done += 1;
        Some(member)
    }

    fn swap(&mut self, a: usize, b: usize, moved: &mut impl FnMut(Moved)) {
        if a != b {
            self.order.swap(a, b);
            moved(self.place(a));
            moved(self.place(b));
        }
    }

    fn place(&self, place: usize) -> Moved {
        Moved { member: self.order[place], to: u32::try_from(place).unwrap_or(u32::MAX) }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::{BTreeMap, BTreeSet};
    use alloc::format;

    use proptest::prelude::{prop, prop_assert, proptest};

    use super::*;

    /// Returns zones `z1`, `z2` and so on, with `sizes` members. This node is in the first.
    fn zones(sizes: &[u32]) -> (Zones, Rng) {
        let (mut zones, mut rng) = (Zones::new(0), Rng::new([5; 32]));
        let mut members = (1..).map(MemberIndex::new);
        for (&size, number) in sizes.iter().zip(1..) {
            for member in members.by_ref().take(size as usize) {
                let zone = zones.retain_named(&format!("z{number}"));
                zones.insert(member, zone, &mut rng, |_| {});
            }
        }
        let own = zones.retain_named("z1");
        zones.set_own(own);
        (zones, rng)
    }

    fn zone_of(zones: &Zones, member: MemberIndex) -> u8 {
        let is_there = |members: &Ring| (0..members.len()).any(|place| members.get(place) == Some(member));
        zones.orders().find(|(_, members)| is_there(members)).expect("it is in a zone").0.get()
    }

    /// Returns how often each zone was drawn.
    fn drawn(
        zones: &mut Zones,
        times: u32,
        mut draw: impl FnMut(&mut Zones) -> Option<MemberIndex>,
    ) -> BTreeMap<u8, u32> {
        let mut counts = BTreeMap::new();
        for _ in 0..times {
            let member = draw(zones).expect("there are members");
            *counts.entry(zone_of(zones, member)).or_default() += 1;
        }
        counts
    }

    fn next(zones: &mut Zones, rng: &mut Rng) -> Option<MemberIndex> {
        zones.next(|_| false, rng, |_| {})
    }

    #[test]
    fn one_of_five_random_probes_goes_to_another_zone() {
        let (mut zones, mut rng) = zones(&[20, 30, 10]);
        let counts = drawn(&mut zones, 4_000, |zones| next(zones, &mut rng));
        assert_eq!(counts, BTreeMap::from([(1, 3_200), (2, 600), (3, 200)]));
    }

    #[test]
    fn each_member_has_one_turn_in_each_round_of_its_order() {
        let (mut zones, mut rng) = zones(&[20, 30, 10]);
        let mut last = BTreeMap::new();
        for turn in 0..20_000_u32 {
            let member = next(&mut zones, &mut rng).expect("there are members");
            let longest = if zone_of(&zones, member) == 1 { 2 * 20 * 5 / 4 + 1 } else { 2 * 40 * 5 };
            let waited = turn - last.insert(member, turn).unwrap_or(0);
            assert!(waited <= longest, "{member:?} waited {waited} turns");
        }
        assert_eq!(last.len(), 60);
    }

    #[test]
    fn few_far_members_are_not_probed_more_often_than_others() {
        let (mut zones, mut rng) = zones(&[191, 8]);
        let counts = drawn(&mut zones, 4_800, |zones| next(zones, &mut rng));
        assert_eq!(counts[&2], 200, "one of 24");
    }

    #[test]
    fn members_of_small_zones_and_without_a_zone_do_not_count_as_far() {
        let (mut zones, mut rng) = zones(&[20, 7]);
        (100..110).map(MemberIndex::new).for_each(|member| {
            zones.insert(member, ZoneIndex::NONE, &mut rng, |_| {});
        });
        let counts = drawn(&mut zones, 37 * 10, |zones| next(zones, &mut rng));
        assert_eq!(counts, BTreeMap::from([(0, 100), (1, 200), (2, 70)]));
    }

    #[test]
    fn a_node_in_a_small_zone_probes_all_members_equally_often() {
        let (mut zones, mut rng) = zones(&[6, 24]);
        let counts = drawn(&mut zones, 300, |zones| next(zones, &mut rng));
        assert_eq!(counts, BTreeMap::from([(1, 60), (2, 240)]));
    }

    #[test]
    fn an_unreachable_zone_is_probed_as_often_as_the_own() {
        let (mut zones, mut rng) = zones(&[20, 20]);
        let next = |zones: &mut Zones| zones.next(|zone| zone.get() == 2, &mut rng, |_| {});
        assert_eq!(drawn(&mut zones, 400, next), BTreeMap::from([(1, 200), (2, 200)]));
    }

    #[test]
    fn one_of_ten_datagrams_of_gossip_goes_to_another_zone() {
        let (mut zones, mut rng) = zones(&[20, 30, 10]);
        let counts = drawn(&mut zones, 40_000, |zones| zones.random_for_gossip(&mut rng));
        assert!((35_600..36_400).contains(&counts[&1]), "{counts:?}");
        assert!((2_800..3_200).contains(&counts[&2]), "{counts:?}");
    }

    #[test]
    fn names_beyond_the_255th_count_as_no_zone_until_an_index_is_free() {
        let mut zones = Zones::new(0);
        let all = (0..300).map(|number| zones.retain_named(&format!("z{number}")));
        assert_eq!(all.filter(|&zone| zone != ZoneIndex::NONE).count(), 255);
        let seventh = zones.retain_named("z7");
        assert_eq!(zones.retain_named("new"), ZoneIndex::NONE);
        zones.release(seventh);
        assert_eq!(zones.retain_named("new"), ZoneIndex::NONE, "z7 has a member left");
        zones.release(seventh);
        assert_eq!(zones.retain_named("new"), seventh);
        assert_eq!(zones.name(seventh).map(|name| &**name), Some("new"));
    }

    /// A ring with the positions that the table would store.
    struct Placed {
        ring: Ring,
        places: BTreeMap<MemberIndex, u32>,
        rng: Rng,
    }

    impl Placed {
        fn new(members: u32) -> Self {
            let mut placed = Self { ring: Ring::default(), places: BTreeMap::new(), rng: Rng::new([9; 32]) };
            (0..members).for_each(|member| placed.insert(member));
            placed
        }

        fn insert(&mut self, member: u32) {
            let had_turn = had_turn(self.ring.len(), self.ring.waiting(), &mut self.rng);
            let places = &mut self.places;
            self.ring.insert(MemberIndex::new(member), had_turn, |moved| {
                places.insert(moved.member, moved.to);
            });
        }

        fn remove(&mut self, member: u32) {
            let Some(place) = self.places.remove(&MemberIndex::new(member)) else { return };
            let places = &mut self.places;
            self.ring.remove(place as usize, |moved| {
                places.insert(moved.member, moved.to);
            });
            self.places.remove(&MemberIndex::new(member));
        }

        fn next(&mut self) -> Option<MemberIndex> {
            self.ring.next(&mut self.rng, |moved| {
                self.places.insert(moved.member, moved.to);
            })
        }

        fn places_are_right(&self) -> bool {
            self.places.len() == self.ring.len()
                && self.places.iter().all(|(&member, &place)| self.ring.get(place as usize) == Some(member))
        }
    }

    #[test]
    fn every_member_is_probed_once_in_a_round() {
        let mut placed = Placed::new(20);
        for _ in 0..20 {
            placed.next();
        }
        for _ in 0..50 {
            let round: BTreeSet<_> = (0..20).filter_map(|_| placed.next()).collect();
            assert_eq!(round.len(), 20);
        }
    }

    #[test]
    fn between_two_probes_of_a_member_there_are_at_most_2n_minus_2_others() {
        let mut placed = Placed::new(7);
        let mut last = BTreeMap::new();
        for turn in 0..7_000u32 {
            let member = placed.next().expect("the ring is not empty");
            if let Some(before) = last.insert(member, turn) {
                assert!(turn - before < 2 * 7, "{member:?} waited {} turns", turn - before);
            }
        }
    }

    #[test]
    fn every_order_is_as_likely_as_any_other() {
        let mut placed = Placed::new(3);
        let mut seen = BTreeMap::<Vec<_>, u32>::new();
        for _ in 0..3 {
            placed.next();
        }
        for _ in 0..6_000 {
            let round = (0..3).filter_map(|_| placed.next()).collect();
            *seen.entry(round).or_default() += 1;
        }
        assert_eq!(seen.len(), 6);
        assert!(seen.values().all(|&count| (850..1_150).contains(&count)), "{seen:?}");
    }

    #[test]
    fn a_stream_of_new_members_does_not_starve_the_others() {
        let mut placed = Placed::new(10);
        let old: BTreeSet<_> = (0..10).map(MemberIndex::new).collect();
        let mut waiting = old.clone();
        let mut introductions = 10..;
        for _ in 0..400 {
            placed.insert(introductions.next().expect("endless"));
            placed.next().map(|member| waiting.remove(&member));
        }
        assert!(waiting.is_empty(), "{waiting:?} waited for 400 turns");
    }

    #[test]
    fn an_empty_ring_has_no_next_member() {
        assert_eq!(Placed::new(0).next(), None);
    }

    proptest! {
        #![proptest_config(proptest::test_runner::Config::with_cases(depth::property_cases(256)))]

        #[test]
        fn positions_are_correct_after_any_sequence_of_operations(
            operations in prop::collection::vec((0u32..12, 0u8..3), 0..200),
        ) {
            let mut placed = Placed::new(0);
            for (member, operation) in operations {
                match operation {
                    0 if !placed.places.contains_key(&MemberIndex::new(member)) => placed.insert(member),
                    1 => placed.remove(member),
                    _ => { placed.next(); }
                }
                prop_assert!(placed.places_are_right());
            }
        }
    }
}
