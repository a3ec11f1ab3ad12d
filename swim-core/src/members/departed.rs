//! Members to find again: those that failed or left last, and addresses of forgotten ones.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use swim_codec::Addr;

use crate::members::MemberIndex;
use crate::rng::Rng;

/// Maximum number of recently departed members, in a kilobyte.
const RECENT_MAX: usize = 256;
/// Maximum number of addresses of lost members.
pub(crate) const ADDRESSES_MAX: usize = 256;

/// Members that failed or left, the latest first. Some may be back. If thousands of dead members are
/// remembered, those behind a new partition are among the latest.
#[derive(Default)]
pub(crate) struct RecentlyDeparted(VecDeque<MemberIndex>);

impl RecentlyDeparted {
    pub(crate) fn push(&mut self, member: MemberIndex) {
        self.0.truncate(RECENT_MAX - 1);
        self.0.push_front(member);
    }

    pub(crate) fn remove(&mut self, member: MemberIndex) {
        self.0.retain(|&recent| recent != member);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = MemberIndex> {
        self.0.iter().copied()
    }

    /// Returns one of the latest 1, 2, 4 … 256 members, with equal probability for each of these ranges. So the latest
    /// are drawn most often, and of many that departed together, each is drawn soon.
    pub(crate) fn draw(&self, rng: &mut Rng) -> Option<MemberIndex> {
        if self.0.is_empty() {
            return None;
        }
        let last = 1 << rng.below(RECENT_MAX.ilog2() as usize + 1);
        self.0.get(rng.below(self.0.len().min(last))).copied()
    }
}

/// Addresses of lost members, from a snapshot or from expired tombstones, the oldest first. They are out of date: the
/// member may be gone, renamed or moved. So they are only pinged, and not gossiped.
#[derive(Default)]
pub(crate) struct LostAddresses {
    addrs: VecDeque<Addr>,
    /// Index of the next address to ping in this pass.
    next: usize,
}

impl LostAddresses {
    pub(crate) fn addrs(&self) -> impl Iterator<Item = &Addr> {
        self.addrs.iter()
    }

    /// Adds an address. Returns `false` if the list is full.
    pub(crate) fn add(&mut self, addr: Addr) -> bool {
        let has_room = self.addrs.len() < ADDRESSES_MAX;
        if has_room && !self.addrs.contains(&addr) {
            self.addrs.push_back(addr);
        }
        has_room
    }

    /// Adds an address, and removes the oldest one if the list is full.
    pub(crate) fn replace_oldest(&mut self, addr: Addr) {
        self.remove(&addr);
        if self.addrs.len() == ADDRESSES_MAX {
            self.remove_at(0);
        }
        self.addrs.push_back(addr);
    }

    /// Shuffles the list, so that nodes with similar snapshots do not all ping the same few addresses first. Those that are
    /// `likely` to respond precede the others.
    pub(crate) fn shuffle(&mut self, rng: &mut Rng, likely: &BTreeSet<Addr>) {
        for last in (1..self.addrs.len()).rev() {
            self.addrs.swap(last, rng.below(last + 1));
        }
        self.addrs.make_contiguous().sort_by_key(|addr| !likely.contains(addr));
    }

    pub(crate) fn remove(&mut self, addr: &Addr) {
        if let Some(place) = self.addrs.iter().position(|known| known == addr) {
            self.remove_at(place);
        }
    }

    fn remove_at(&mut self, place: usize) {
        self.addrs.remove(place);
        self.next -= usize::from(place < self.next);
    }

    /// Returns the next addresses of this pass, and whether they are its last ones. The next call then starts another.
    pub(crate) fn take_next(&mut self, count: usize) -> (Vec<Addr>, bool) {
        let addrs: Vec<_> = self.addrs.iter().skip(self.next).take(count).cloned().collect();
        let is_last = self.next + addrs.len() >= self.addrs.len();
        self.next = if is_last { 0 } else { self.next + addrs.len() };
        (addrs, is_last)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn departed(count: u32) -> RecentlyDeparted {
        let mut recent = RecentlyDeparted::default();
        (0..count).for_each(|member| recent.push(MemberIndex::new(member)));
        recent
    }

    fn drawn(recent: &RecentlyDeparted, times: usize) -> Vec<u32> {
        let mut rng = Rng::new([1; 32]);
        (0..times).filter_map(|_| recent.draw(&mut rng)).map(MemberIndex::subject).collect()
    }

    #[test]
    fn only_the_latest_are_kept() {
        let recent = departed(100_000);
        assert_eq!(recent.0.len(), RECENT_MAX);
        assert!(drawn(&recent, 20_000).iter().all(|&member| member >= 100_000 - 256));
    }

    #[test]
    fn the_latest_are_drawn_most_often_and_every_one_sometimes() {
        let drawn = drawn(&departed(256), 20_000);
        let share = |last: u32| {
            let among = drawn.iter().filter(|&&member| member >= 256 - last).count();
            among as f64 / drawn.len() as f64
        };
        assert!(share(32) > 0.6, "{}", share(32));
        assert!((0..256).all(|member| drawn.contains(&member)));
    }

    #[test]
    fn an_empty_list_draws_no_member() {
        assert_eq!(drawn(&departed(0), 10), []);
        assert_eq!(drawn(&departed(1), 3), [0, 0, 0]);
    }
}
