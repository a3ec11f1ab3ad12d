//! Calls to any member that wait at the caller until a member has room for them.
//!
//! The oldest call is sent first. Under [overload](crate::overload), one with too little time left loses its place, and is sent
//! only if no other one waits. Of those, the one with the most time is first.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::mem;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use super::call::Call;
use super::policy::TimeNeeded;
use crate::topic::TopicKey;

/// Interval at which all calls are tried again: a member can get room without a message, as when it becomes known.
pub(super) const RETRY: Duration = Duration::from_millis(100);

/// Calls that can go to the same members. If the first one finds no room, the others would not, either.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    pub(super) topic: TopicKey,
    pub(super) among: Option<Vec<MemberId>>,
    pub(super) except: Vec<MemberId>,
}

/// The calls of one group.
#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
struct Line {
    /// Their deadlines and options, by their ids.
    in_order: BTreeMap<u64, (Instant, Place)>,
    passed_over: BTreeSet<(Reverse<Instant>, u64)>,
}

impl Line {
    fn calls(&self) -> impl Iterator<Item = u64> {
        self.in_order.keys().chain(self.passed_over.iter().map(|(_, id)| id)).copied()
    }
}

/// The time with which a call keeps its place.
#[derive(Clone, Copy, Debug)]
enum Place {
    AnyTime,
    Usual,
    ForLongest,
}

/// The rank of a call. The lowest is sent first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    InOrder,
    /// With its deadline.
    PassedOver(Reverse<Instant>),
}

#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(super) struct Unbound {
    /// No line is empty.
    groups: BTreeMap<Group, Line>,
    /// Topics for which a member may have got room.
    changed: BTreeSet<TopicKey>,
    next_retry: Instant,
}

budgets!(Unbound { returns: [groups, changed], stays: [next_retry] });

impl Unbound {
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn insert(&mut self, now: Instant, group: Group, id: u64, call: &Call) {
        let place = if call.options.keeps_order {
            Place::AnyTime
        } else if call.options.protects_long_jobs {
            Place::ForLongest
        } else {
            Place::Usual
        };
        if self.is_empty() {
            self.next_retry = now + RETRY;
        }
        self.groups.entry(group).or_default().in_order.insert(id, (call.deadline, place));
    }

    pub(super) fn remove(&mut self, group: &Group, id: u64, deadline: Instant) {
        let Some(line) = self.groups.get_mut(group) else {
            return violated!("a call that waits has a group");
        };
        line.in_order.remove(&id);
        line.passed_over.remove(&(Reverse(deadline), id));
        if line.in_order.is_empty() && line.passed_over.is_empty() {
            self.groups.remove(group);
        }
    }

    pub(super) fn has_topic(&self, topic: TopicKey) -> bool {
        !self.is_empty() && self.groups_of(topic).next().is_some()
    }

    fn groups_of(&self, topic: TopicKey) -> impl Iterator<Item = &Group> {
        let first = Group { topic, among: None, except: Vec::new() };
        self.groups.range(first..).map(|(group, _)| group).take_while(move |group| group.topic == topic)
    }

    /// Returns the oldest call of a group that has kept its place.
    pub(super) fn first_of(&self, group: &Group) -> Option<u64> {
        self.groups.get(group)?.in_order.keys().next().copied()
    }

    /// Returns the call of a group that is sent next, after passing over those with less time than `needed`.
    pub(super) fn next_of(&mut self, now: Instant, group: &Group, needed: TimeNeeded) -> Option<(Rank, u64)> {
        #[cfg(test)]
        tests::VISITS.with(|visits| visits.set(visits.get() + 1));
        let line = self.groups.get_mut(group)?;
        while let Some(first) = line.in_order.first_entry() {
            let &(deadline, place) = first.get();
            let needed = match place {
                Place::AnyTime => Duration::ZERO,
                Place::Usual => needed.usually,
                Place::ForLongest => needed.for_longest,
            };
            if deadline.since(now) >= needed {
                return Some((Rank::InOrder, *first.key()));
            }
            let (id, _) = first.remove_entry();
            line.passed_over.insert((Reverse(deadline), id));
        }
        line.passed_over.first().map(|&(deadline, id)| (Rank::PassedOver(deadline), id))
    }

    /// Returns the calls that avoid a member.
    pub(super) fn with_exceptions(&self) -> Vec<u64> {
        let groups = self.groups.iter().filter(|(group, _)| !group.except.is_empty());
        groups.flat_map(|(_, line)| line.calls()).collect()
    }

    #[cfg(test)]
    pub(super) fn calls(&self) -> impl Iterator<Item = u64> {
        self.groups.values().flat_map(Line::calls)
    }

    pub(super) fn mark_changed(&mut self, topic: TopicKey) {
        if !self.is_empty() {
            self.changed.insert(topic);
        }
    }

    pub(super) fn mark_all_changed(&mut self) {
        self.changed.extend(self.groups.keys().map(|group| group.topic));
    }

    pub(super) fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns the groups whose first call may find room now.
    pub(super) fn take_changed(&mut self) -> Vec<Group> {
        let changed = mem::take(&mut self.changed);
        changed.into_iter().flat_map(|topic| self.groups_of(topic)).cloned().collect()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        if self.is_empty() { None } else { Some(self.next_retry) }
    }

    pub(super) fn handle_timeout(&mut self, now: Instant) {
        if self.next_retry <= now {
            self.next_retry = now + RETRY;
            self.mark_all_changed();
        }
    }
}

#[cfg(test)]
mod tests {
    extern crate std;

    use alloc::format;
    use core::cell::Cell;

    use bytes::Bytes;
    use swim_core::{ClusterId, Config, Epoch, Keyring, Local, Machine as _, Name, Node};

    use super::*;
    use crate::{CallOptions, Dest, SubscribeOptions, Talk, TalkConfig, TopicId};

    std::thread_local! {
        /// Number of searches for the next call of a group.
        pub(super) static VISITS: Cell<usize> = const { Cell::new(0) };
    }

    #[test]
    fn a_retry_of_calls_on_separate_subtopics_takes_linear_work() {
        const CALLS: usize = 200;
        let addr: core::net::SocketAddr = ([10, 0, 0, 1], 7946).into();
        let name = Name::new("m").unwrap();
        let local =
            Local { cluster: ClusterId::from_name("any"), name, addr: addr.into(), epoch: Epoch::default() };
        let start = Instant::ZERO;
        let node = Node::new(Config::lan(), local, Keyring::plain(), [1; 32], start).unwrap();
        let mut talk = Talk::new(node, TalkConfig::default()).unwrap();
        let inbox =
            talk.open(start, &[TopicId::new("job/", "raw")], SubscribeOptions::new().max_active(1)).unwrap();
        for number in 0..=CALLS {
            let topic = TopicId::new(&format!("job/{number}"), "raw");
            talk.ask(start, Dest::Any, topic, Bytes::new(), CallOptions::new()).unwrap();
        }
        // The first job keeps the only slot, so the others are returned.
        assert!(talk.next_delivery(start, inbox).is_some());
        talk.handle_timeout(start + 5 * RETRY);
        assert_eq!(talk.load().calls_waiting, CALLS);
        VISITS.set(0);
        talk.handle_timeout(start + 6 * RETRY);
        assert!((CALLS..=3 * CALLS).contains(&VISITS.get()), "{} visits", VISITS.get());
    }
}
