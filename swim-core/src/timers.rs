//! Timers. Each has at most one deadline, so no outdated one ever expires.

use alloc::vec::Vec;

use crate::machine::Instant;
use crate::members::MemberIndex;
use crate::members::zones::ZoneIndex;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Timer {
    /// Evaluates a probe and starts the next one.
    Probe,
    /// Repeats a ping whose ack is late, and asks helpers.
    ProbeTimeout,
    /// Starts a regular gossip round.
    Gossip,
    /// Starts an early gossip round.
    EarlyGossip,
    /// Starts a round of attempts to join.
    Join,
    /// Tries the next seeds, because the previous ones did not respond in time.
    Seed,
    /// Takes the next step of a search for the cluster.
    Search,
    /// Pings a seed that is not a live member.
    AbsentSeed,
    /// Asks a seed that has responded by datagrams for the checksum of its state channels again.
    SeedChannels,
    /// Ends a leaving node.
    Leave,
    /// Reconnects to lost members.
    Heal,
    /// Sends a refutation that was delayed because the previous one was too recent.
    Refute,
    /// Pings addresses of lost members.
    LostAddresses,
    /// Sends unconfirmed writes to state channels over a stream.
    Handoff,
    /// Timeout of a ping for another member, by its slot.
    Relay(u8),
    /// Timeout of a stream, by its slot.
    Stream(u8),
    /// Timeout of a check of a claim, by its slot.
    Conflict(u8),
    /// Next step of a check whether a process has ended, by its slot.
    Exit(u8),
    /// Starts or ends the check of a zone that may be unreachable.
    Zone(ZoneIndex),
    /// Deadline of a member's suspicion or, after it has failed or left, of its tombstone.
    Member(MemberIndex),
}

/// Number of timers that exist once.
const SINGLES: usize = FIRST_RELAY as usize;
const FIRST_RELAY: u32 = 14;
const FIRST_STREAM: u32 = FIRST_RELAY + 256;
const FIRST_CONFLICT: u32 = FIRST_STREAM + 256;
const FIRST_EXIT: u32 = FIRST_CONFLICT + 256;
const FIRST_ZONE: u32 = FIRST_EXIT + 256;
const FIRST_MEMBER: u32 = FIRST_ZONE + 256;

impl Timer {
    /// Numbers the timers. Those of members come last, because their number is not limited by a constant.
    fn number(self) -> u32 {
        match self {
            Self::Probe => 0,
            Self::ProbeTimeout => 1,
            Self::Gossip => 2,
            Self::Join => 3,
            Self::Seed => 4,
            Self::Leave => 5,
            Self::Heal => 6,
            Self::Refute => 7,
            Self::LostAddresses => 8,
            Self::Handoff => 9,
            Self::EarlyGossip => 10,
            Self::Search => 11,
            Self::AbsentSeed => 12,
            Self::SeedChannels => 13,
            Self::Relay(slot) => FIRST_RELAY + u32::from(slot),
            Self::Stream(slot) => FIRST_STREAM + u32::from(slot),
            Self::Conflict(slot) => FIRST_CONFLICT + u32::from(slot),
            Self::Exit(slot) => FIRST_EXIT + u32::from(slot),
            Self::Zone(zone) => FIRST_ZONE + u32::from(zone.get()),
            Self::Member(index) => FIRST_MEMBER + index.subject(),
        }
    }

    #[allow(clippy::cast_possible_truncation, reason = "each range has 256 numbers")]
    fn of(number: u32) -> Self {
        match number {
            0 => Self::Probe,
            1 => Self::ProbeTimeout,
            2 => Self::Gossip,
            3 => Self::Join,
            4 => Self::Seed,
            5 => Self::Leave,
            6 => Self::Heal,
            7 => Self::Refute,
            8 => Self::LostAddresses,
            9 => Self::Handoff,
            10 => Self::EarlyGossip,
            11 => Self::Search,
            12 => Self::AbsentSeed,
            13 => Self::SeedChannels,
            FIRST_RELAY..FIRST_STREAM => Self::Relay((number - FIRST_RELAY) as u8),
            FIRST_STREAM..FIRST_CONFLICT => Self::Stream((number - FIRST_STREAM) as u8),
            FIRST_CONFLICT..FIRST_EXIT => Self::Conflict((number - FIRST_CONFLICT) as u8),
            FIRST_EXIT..FIRST_ZONE => Self::Exit((number - FIRST_EXIT) as u8),
            FIRST_ZONE..FIRST_MEMBER => Self::Zone(ZoneIndex::new((number - FIRST_ZONE) as u8)),
            FIRST_MEMBER.. => Self::Member(MemberIndex::new(number - FIRST_MEMBER)),
        }
    }
}

/// Timers that exist once are in an array, because they are often set and cleared. All others are in a heap.
pub(crate) struct Timers {
    /// By number; [`NEVER`] for one that is not set.
    singles: [Instant; SINGLES],
    others: Heap,
    /// The earliest of all deadlines, or [`NEVER`].
    next: Instant,
}

/// Marks timers that are not set.
const NEVER: Instant = Instant::from_nanos(u64::MAX);

impl Default for Timers {
    fn default() -> Self {
        Self { singles: [NEVER; SINGLES], others: Heap::default(), next: NEVER }
    }
}

impl Timers {
    pub(crate) fn set(&mut self, timer: Timer, deadline: Instant) {
        let number = timer.number();
        match self.singles.get_mut(number as usize) {
            Some(single) => *single = deadline,
            None => self.others.set(number, deadline),
        }
        self.find_next();
    }

    pub(crate) fn clear(&mut self, timer: Timer) {
        let number = timer.number();
        match self.singles.get_mut(number as usize) {
            Some(single) => *single = NEVER,
            None => self.others.clear(number),
        }
        self.find_next();
    }

    pub(crate) fn is_set(&self, timer: Timer) -> bool {
        self.deadline(timer).is_some()
    }

    pub(crate) fn deadline(&self, timer: Timer) -> Option<Instant> {
        let number = timer.number();
        let single = self.singles.get(number as usize).copied();
        single.or_else(|| self.others.deadline(number)).filter(|&deadline| deadline != NEVER)
    }

    /// Number of timers that are set.
    pub(crate) fn len(&self) -> usize {
        self.singles.iter().filter(|&&single| single != NEVER).count() + self.others.heap.len()
    }

    /// Returns the earliest deadline.
    #[inline]
    pub(crate) fn next(&self) -> Option<Instant> {
        (self.next != NEVER).then_some(self.next)
    }

    /// Removes the earliest expired timer, and returns it with its deadline. Of equal ones, the one with the lowest
    /// number is first.
    pub(crate) fn pop_due(&mut self, now: Instant) -> Option<(Instant, Timer)> {
        let deadline = self.next().filter(|&deadline| deadline <= now)?;
        let number = match self.singles.iter_mut().zip(0..).find(|(single, _)| **single == deadline) {
            Some((single, number)) => {
                *single = NEVER;
                number
            }
            None => self.others.pop()?,
        };
        self.find_next();
        Some((deadline, Timer::of(number)))
    }

    fn find_next(&mut self) {
        let other = self.others.heap.first().map_or(NEVER, |&(deadline, _)| deadline);
        self.next = self.singles.into_iter().fold(other, Instant::min);
    }
}

/// A binary heap that stores the position of each timer, so that deadlines are replaced without a search.
#[derive(Default)]
struct Heap {
    heap: Vec<Due>,
    /// Heap position plus 1 of each timer, and 0 if it is not set, in separate lists for relays, streams, conflicts,
    /// exits, zones and members.
    slots: [Vec<u32>; 6],
}

/// Returns the list and index for the heap position of a timer.
fn place(number: u32) -> (usize, usize) {
    let (kind, first) = match number {
        ..FIRST_STREAM => (0, FIRST_RELAY),
        FIRST_STREAM..FIRST_CONFLICT => (1, FIRST_STREAM),
        FIRST_CONFLICT..FIRST_EXIT => (2, FIRST_CONFLICT),
        FIRST_EXIT..FIRST_ZONE => (3, FIRST_EXIT),
        FIRST_ZONE..FIRST_MEMBER => (4, FIRST_ZONE),
        FIRST_MEMBER.. => (5, FIRST_MEMBER),
    };
    (kind, (number - first) as usize)
}

/// A deadline and the number of its timer.
type Due = (Instant, u32);

impl Heap {
    fn set(&mut self, number: u32, deadline: Instant) {
        let (kind, place) = place(number);
        if place >= self.slots[kind].len() {
            self.slots[kind].resize(place + 1, 0);
        }
        let entry = (deadline, number);
        let slot = self.slot(number).unwrap_or_else(|| {
            self.heap.push(entry);
            self.heap.len() - 1
        });
        self.settle(slot, entry);
    }

    fn clear(&mut self, number: u32) {
        if let Some(slot) = self.slot(number) {
            self.remove(slot);
        }
    }

    fn deadline(&self, number: u32) -> Option<Instant> {
        self.slot(number).map(|slot| self.heap[slot].0)
    }

    /// Removes the earliest timer.
    fn pop(&mut self) -> Option<u32> {
        let &(_, number) = self.heap.first()?;
        self.remove(0);
        Some(number)
    }

    fn slot(&self, number: u32) -> Option<usize> {
        let (kind, place) = place(number);
        self.slots[kind].get(place)?.checked_sub(1).map(|slot| slot as usize)
    }

    fn remove(&mut self, slot: usize) {
        self.note(self.heap[slot].1, 0);
        if let Some(last) = self.heap.pop()
            && slot < self.heap.len()
        {
            self.settle(slot, last);
        }
    }

    /// Inserts an entry at `slot`, and restores the order of the heap.
    fn settle(&mut self, mut slot: usize, entry: Due) {
        while slot > 0 && entry < self.heap[(slot - 1) / 2] {
            slot = self.pull((slot - 1) / 2, slot);
        }
        while let Some(child) = self.smaller_child(slot).filter(|&child| self.heap[child] < entry) {
            slot = self.pull(child, slot);
        }
        self.put(slot, entry);
    }

    fn smaller_child(&self, slot: usize) -> Option<usize> {
        let (left, right) = (2 * slot + 1, 2 * slot + 2);
        match (self.heap.get(left), self.heap.get(right)) {
            (Some(l), Some(r)) if r < l => Some(right),
            (Some(_), _) => Some(left),
            (None, _) => None,
        }
    }

    /// Moves an entry, and returns its previous slot.
    fn pull(&mut self, from: usize, to: usize) -> usize {
        self.put(to, self.heap[from]);
        from
    }

    fn put(&mut self, slot: usize, entry: Due) {
        self.heap[slot] = entry;
        self.note(entry.1, u32::try_from(slot + 1).unwrap_or(u32::MAX));
    }

    fn note(&mut self, number: u32, position: u32) {
        let (kind, place) = place(number);
        self.slots[kind][place] = position;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn at(nanos: u64) -> Instant {
        Instant::from_nanos(nanos)
    }

    fn fire(timers: &mut Timers, now: u64) -> Vec<Timer> {
        core::iter::from_fn(|| timers.pop_due(at(now))).map(|(_, timer)| timer).collect()
    }

    #[test]
    fn a_timer_fires_once_at_its_deadline_and_not_before() {
        let mut timers = Timers::default();
        timers.set(Timer::Probe, at(10));
        assert_eq!(timers.next(), Some(at(10)));
        assert_eq!(fire(&mut timers, 9), []);
        assert_eq!(fire(&mut timers, 10), [Timer::Probe]);
        assert_eq!(fire(&mut timers, 99), []);
        assert_eq!(timers.next(), None);
    }

    #[test]
    fn setting_a_timer_again_replaces_its_deadline() {
        let mut timers = Timers::default();
        timers.set(Timer::Gossip, at(10));
        timers.set(Timer::Gossip, at(30));
        assert_eq!(fire(&mut timers, 20), []);
        timers.set(Timer::Gossip, at(5));
        assert_eq!(fire(&mut timers, 20), [Timer::Gossip]);
    }

    #[test]
    fn a_cleared_timer_never_fires() {
        let mut timers = Timers::default();
        timers.set(Timer::Member(MemberIndex::new(3)), at(1));
        timers.set(Timer::Relay(255), at(2));
        timers.clear(Timer::Member(MemberIndex::new(3)));
        timers.clear(Timer::Member(MemberIndex::new(9)));
        assert!(!timers.is_set(Timer::Member(MemberIndex::new(3))));
        assert_eq!(fire(&mut timers, 99), [Timer::Relay(255)]);
    }

    #[test]
    fn every_timer_has_a_number_of_its_own() {
        let mut timers = Timers::default();
        let keys = [
            Timer::Probe,
            Timer::ProbeTimeout,
            Timer::Gossip,
            Timer::Join,
            Timer::Seed,
            Timer::Leave,
            Timer::Heal,
            Timer::Refute,
            Timer::LostAddresses,
            Timer::EarlyGossip,
            Timer::Search,
            Timer::AbsentSeed,
            Timer::SeedChannels,
            Timer::Relay(0),
            Timer::Relay(255),
            Timer::Stream(0),
            Timer::Stream(255),
            Timer::Conflict(0),
            Timer::Conflict(255),
            Timer::Exit(0),
            Timer::Exit(255),
            Timer::Zone(ZoneIndex::new(1)),
            Timer::Zone(ZoneIndex::new(255)),
            Timer::Member(MemberIndex::LOCAL),
            Timer::Member(MemberIndex::new(1 << 16)),
        ];
        for key in keys {
            timers.set(key, at(1));
        }
        assert_eq!(fire(&mut timers, 1), keys);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn timers_behave_like_a_sorted_list(
            operations in prop::collection::vec((0u32..20, prop::option::of(0u64..50)), 0..200),
        ) {
            let mut timers = Timers::default();
            let mut model = alloc::collections::BTreeMap::new();
            for (member, deadline) in operations {
                let timer = Timer::Member(MemberIndex::new(member));
                match deadline {
                    Some(nanos) => {
                        timers.set(timer, at(nanos));
                        model.insert(timer, at(nanos));
                    }
                    None => {
                        timers.clear(timer);
                        model.remove(&timer);
                    }
                }
                prop_assert_eq!(timers.next(), model.values().min().copied());
            }
            let mut expected: Vec<_> = model.into_iter().map(|(timer, deadline)| (deadline, timer)).collect();
            expected.sort();
            let fired: Vec<_> = core::iter::from_fn(|| timers.pop_due(at(50))).collect();
            prop_assert_eq!(fired, expected);
        }
    }
}
