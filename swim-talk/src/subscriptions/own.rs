//! The topics of this member. Its registers are derived from its open inboxes.

use alloc::collections::{BTreeMap, btree_map};
use alloc::vec::Vec;

use swim_core::{Instant, Node, RegisterError};

use super::table::{Entry, LEAVES, REGISTERS, Stream, TOPICS_MAX, Usage};
use crate::topic::{TopicId, TopicKey};

const SLOTS: usize = REGISTERS.len() * TOPICS_MAX;

#[derive(Default)]
pub(crate) struct OwnTopics {
    /// The slot of a topic determines its register. It never moves: registers are gossiped separately, so others might find it in
    /// neither for a moment.
    slots: BTreeMap<TopicKey, usize>,
    /// Topics without an inbox.
    pub(crate) roles: Vec<TopicId>,
    /// Version of the last register that was written.
    pub(crate) version: u64,
}

budgets!(OwnTopics { returns: [slots], stays: [roles, version] });

impl OwnTopics {
    /// Publishes that this member exchanges messages.
    pub(crate) fn enable(node: &mut Node, now: Instant) -> Result<(), RegisterError> {
        if node.local().register(REGISTERS[0]).is_some() {
            Ok(())
        } else {
            node.set(now, REGISTERS[0], &[0; 8])
        }
    }

    /// Writes the registers that differ for these inboxes. After an error, call it again without the new inbox.
    pub(crate) fn publish<'a>(
        &mut self,
        node: &mut Node,
        now: Instant,
        inboxes: impl Iterator<Item = (&'a [TopicId], Usage)> + Clone,
    ) -> Result<(), RegisterError> {
        let mut usages: BTreeMap<TopicKey, Usage> =
            self.roles.iter().map(|it| (it.raw(), Usage::default())).collect();
        for (topics, usage) in inboxes.clone() {
            for topic in topics {
                usages.entry(topic.raw()).and_modify(|it| *it = it.or(usage)).or_insert(usage);
            }
        }
        self.assign_slots(&usages)?;
        let streams = self.streams(inboxes.map(|(topics, _)| topics));
        let mut registers: [Vec<[u8; 8]>; REGISTERS.len()] = Default::default();
        for ((&topic, &slot), &usage) in self.slots.iter().zip(usages.values()) {
            let stream = Stream(u16::try_from(first_of(&streams, slot)).unwrap_or(0));
            registers[slot / TOPICS_MAX].push(Entry { stream, usage }.encode(topic));
        }
        for (key, mut entries) in REGISTERS.into_iter().zip(registers) {
            entries.sort_unstable();
            self.write(node, now, key, 0, entries.as_flattened())?;
        }
        Ok(())
    }

    /// Removes all topics, because this member leaves.
    pub(crate) fn clear(&mut self, node: &mut Node, now: Instant) {
        self.slots.clear();
        for (at, key) in REGISTERS.into_iter().enumerate() {
            // Fails only if the node has ended.
            let _written = self.write(node, now, key, if at == 0 { LEAVES } else { 0 }, &[]);
        }
    }

    /// Writes a register unless it has these entries.
    fn write(
        &mut self,
        node: &mut Node,
        now: Instant,
        key: &str,
        flags: u64,
        entries: &[u8],
    ) -> Result<(), RegisterError> {
        // The flag is news only to those that have known of topics.
        let is_news = flags != 0 && self.version > 0;
        if !is_news
            && node.local().register(key).and_then(|value| value.get(8..)).unwrap_or_default() == entries
        {
            return Ok(());
        }
        self.version += 1;
        node.set(now, key, &[&(flags | self.version).to_be_bytes(), entries].concat())
    }

    /// Frees the slots of the topics that have ended, and gives each new one the lowest free slot.
    fn assign_slots(&mut self, topics: &BTreeMap<TopicKey, Usage>) -> Result<(), RegisterError> {
        self.slots.retain(|topic, _| topics.contains_key(topic));
        let mut is_taken = [false; SLOTS];
        self.slots.values().for_each(|&slot| is_taken[slot] = true);
        let mut free = (0..SLOTS).filter(|&slot| !is_taken[slot]);
        for &topic in topics.keys() {
            if let btree_map::Entry::Vacant(slot) = self.slots.entry(topic) {
                slot.insert(free.next().ok_or(RegisterError::TooManyTopics)?);
            }
        }
        Ok(())
    }

    /// Returns the streams as a disjoint-set forest: for each slot, a lower one of the same stream, or itself.
    fn streams<'a>(&self, inboxes: impl Iterator<Item = &'a [TopicId]>) -> [usize; SLOTS] {
        let mut forest = core::array::from_fn(|slot| slot);
        for topics in inboxes {
            // A message on a topic also reaches the inboxes of its parents.
            let mut slots = topics.iter().flat_map(TopicId::keys).filter_map(|key| self.slots.get(&key));
            let Some(&first) = slots.next() else { continue };
            for &slot in slots {
                let (one, other) = (first_of(&forest, first), first_of(&forest, slot));
                forest[one.max(other)] = one.min(other);
            }
        }
        forest
    }
}

/// Returns the lowest slot of a stream.
fn first_of(forest: &[usize; SLOTS], mut slot: usize) -> usize {
    while forest[slot] != slot {
        slot = forest[slot];
    }
    slot
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seeded::for_each_seed;

    const NAMES: [&str; 9] = ["a/", "a/x/", "a/x/1", "a/x/2", "a/y", "b/", "b/1", "c", "d"];

    #[test]
    fn two_messages_are_in_one_stream_exactly_if_a_chain_of_inboxes_connects_them() {
        let all = NAMES.map(|name| TopicId::new(name, "raw"));
        for_each_seed(200, |rng| {
            let mut inboxes: Vec<Vec<TopicId>> = alloc::vec![Vec::new(); 1 + rng.index(4)];
            for topics in &mut inboxes {
                topics.extend((0..rng.index(3)).map(|_| all[rng.index(all.len())]));
            }
            let mut own = OwnTopics::default();
            own.assign_slots(&inboxes.iter().flatten().map(|it| (it.raw(), Usage::default())).collect())
                .unwrap();
            let forest = own.streams(inboxes.iter().map(Vec::as_slice));
            let stream =
                |topic: TopicId| topic.keys().find_map(|key| Some(first_of(&forest, *own.slots.get(&key)?)));
            let reaches = |topic: TopicId, inbox: &[TopicId]| inbox.iter().any(|&own| topic.is_under(own));
            for first in all {
                let mut connected = alloc::vec![first];
                for inbox in inboxes.iter().cycle().take(inboxes.len().pow(2)) {
                    if connected.iter().any(|&topic| reaches(topic, inbox)) {
                        connected.extend(all.iter().filter(|&&topic| reaches(topic, inbox)));
                    }
                }
                assert_eq!(stream(first).is_some(), connected.len() > 1);
                for second in all.into_iter().filter(|_| stream(first).is_some()) {
                    assert_eq!(stream(first) == stream(second), connected.contains(&second), "{inboxes:?}");
                }
            }
        });
    }
}
