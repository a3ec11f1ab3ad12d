//! Groups: the topics of a member whose messages keep a common order.
//!
//! What one inbox receives from one sender keeps its order. So the topics of an inbox are in one group, and so are those of
//! two inboxes that one message can reach. Only the member knows its inboxes: its registers list topics. A sender asks for
//! the groups when a message waits behind a backlog of another topic, and keeps one order for all until it has them. So
//! such a message can wait for one more round trip.
//!
//! ```text
//! body = (topic (u64) · number of its group (u16))*
//! ```

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::topic::{TopicId, TopicKey};

/// Maximum number of topics that are read: twice as many as a member has.
const TOPICS_MAX: usize = 1_024;
const ENTRY_LEN: usize = size_of::<TopicKey>() + size_of::<u16>();

/// The group of each topic and parent topic of a member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Groups(BTreeMap<TopicKey, u16>);

impl Groups {
    /// Returns the groups of a member whose inboxes have these topics.
    pub(crate) fn of<'a>(inboxes: impl Iterator<Item = &'a [TopicId]> + Clone) -> Self {
        let mut groups = Self::default();
        for topic in inboxes.clone().flatten() {
            let unused = u16::try_from(groups.0.len()).unwrap_or(u16::MAX);
            groups.0.entry(topic.raw()).or_insert(unused);
        }
        for topics in inboxes {
            for topic in topics {
                groups.unite(topic.raw(), topics[0].raw());
                // A message on the topic also reaches the inboxes of its parents.
                for &parent in topic.parents() {
                    groups.unite(topic.raw(), parent);
                }
            }
        }
        groups
    }

    /// Does nothing unless the member has both topics.
    fn unite(&mut self, one: TopicKey, other: TopicKey) {
        if let (Some(&one), Some(&other)) = (self.0.get(&one), self.0.get(&other))
            && one != other
        {
            for group in self.0.values_mut().filter(|group| **group == one) {
                *group = other;
            }
        }
    }

    /// Returns the group of a message with this topic and these parents; `None` if the member has none of them.
    pub(crate) fn find(&self, mut topics: impl Iterator<Item = TopicKey>) -> Option<u16> {
        topics.find_map(|topic| self.0.get(&topic).copied())
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut body = Vec::with_capacity(self.0.len() * ENTRY_LEN);
        for (topic, group) in &self.0 {
            body.extend_from_slice(&topic.to_be_bytes());
            body.extend_from_slice(&group.to_be_bytes());
        }
        body.into()
    }

    pub(crate) fn decode(body: &[u8]) -> Self {
        let entry = |&[topic @ .., high, low]: &[u8; ENTRY_LEN]| {
            (TopicKey::from_be_bytes(topic), u16::from_be_bytes([high, low]))
        };
        Self(body.as_chunks().0.iter().take(TOPICS_MAX).map(entry).collect())
    }
}

#[cfg(test)]
mod tests {
    use core::iter;

    use super::*;
    use crate::seeded::for_each_seed;

    const NAMES: [&str; 9] = ["a/", "a/x/", "a/x/1", "a/x/2", "a/y", "b/", "b/1", "c", "d"];

    #[test]
    fn two_messages_are_in_one_group_exactly_if_a_chain_of_inboxes_connects_them() {
        let all = NAMES.map(|name| TopicId::new(name, "raw"));
        for_each_seed(200, |rng| {
            let mut inboxes: Vec<Vec<TopicId>> = alloc::vec![Vec::new(); 1 + rng.index(4)];
            for topics in &mut inboxes {
                topics.extend((0..rng.index(3)).map(|_| all[rng.index(all.len())]));
            }
            let groups = Groups::decode(&Groups::of(inboxes.iter().map(Vec::as_slice)).encode());
            let group = |topic: TopicId| groups.find(iter::once(topic.raw()).chain(topic.parents().to_vec()));
            let reaches = |topic: TopicId, inbox: &[TopicId]| inbox.iter().any(|&own| topic.is_under(own));
            for first in all {
                let mut connected = alloc::vec![first];
                for _ in 0..inboxes.len() {
                    for inbox in &inboxes {
                        if connected.iter().any(|&topic| reaches(topic, inbox)) {
                            connected.extend(all.iter().filter(|&&topic| reaches(topic, inbox)));
                        }
                    }
                }
                assert_eq!(group(first).is_some(), connected.len() > 1);
                for second in all.into_iter().filter(|_| group(first).is_some()) {
                    assert_eq!(group(first) == group(second), connected.contains(&second), "{inboxes:?}");
                }
            }
        });
    }
}
