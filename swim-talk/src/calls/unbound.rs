//! Calls to any member that wait at the caller, oldest first, until a member has room for them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use crate::topic::TopicKey;

/// Interval at which all calls are tried again: a member can get room without a message, as when it becomes known.
pub(super) const RETRY: Duration = Duration::from_millis(100);

/// Calls that can go to the same members. If the first one finds no room, the others would not, either.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    pub(super) topic: TopicKey,
    pub(super) among: Option<Vec<MemberId>>,
    pub(super) except: Vec<MemberId>,
}

#[derive(Default)]
pub(super) struct Unbound {
    /// Ids of calls. No set is empty.
    groups: BTreeMap<Group, BTreeSet<u64>>,
    /// Topics for which a member may have got room.
    changed: BTreeSet<TopicKey>,
    next_retry: Instant,
}

impl Unbound {
    pub(super) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(super) fn insert(&mut self, now: Instant, group: Group, id: u64) {
        if self.is_empty() {
            self.next_retry = now + RETRY;
        }
        self.groups.entry(group).or_default().insert(id);
    }

    pub(super) fn remove(&mut self, group: &Group, id: u64) {
        let Some(ids) = self.groups.get_mut(group) else { return violated!("a call that waits has a group") };
        ids.remove(&id);
        if ids.is_empty() {
            self.groups.remove(group);
        }
    }

    pub(super) fn has_topic(&self, topic: TopicKey) -> bool {
        let first = Group { topic, among: None, except: Vec::new() };
        !self.is_empty() && self.groups.range(first..).next().is_some_and(|(group, _)| group.topic == topic)
    }

    pub(super) fn first_of(&self, group: &Group) -> Option<u64> {
        self.groups.get(group)?.first().copied()
    }

    /// Returns the calls that avoid a member.
    pub(super) fn with_exceptions(&self) -> Vec<u64> {
        let groups = self.groups.iter().filter(|(group, _)| !group.except.is_empty());
        groups.flat_map(|(_, ids)| ids).copied().collect()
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
        self.groups.keys().filter(|group| changed.contains(&group.topic)).cloned().collect()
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
