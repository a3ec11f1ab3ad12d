//! The name of a topic, for subscribers of a parent topic, who only know its hash.
//!
//! It travels among the ids of the message, so it shares its route and its fate: in pieces of 8 bytes, followed by an id
//! with its length.

use alloc::sync::Arc;

use crate::owners::mix;
use crate::topic::{NAME_MAX, TopicId, TopicKey};

const ID_LEN: usize = size_of::<TopicKey>();

/// Returns the ids for the name of a topic: none if it has no parents, or if the name is unknown or too long.
pub(crate) fn ids(topic: TopicKey, name: &str) -> impl Iterator<Item = TopicKey> {
    let has_parent = name.strip_suffix('/').unwrap_or(name).contains('/');
    let name = if has_parent && name.len() <= NAME_MAX { name.as_bytes() } else { &[] };
    let pieces = name.chunks(ID_LEN).map(|piece| {
        let mut id = [0; ID_LEN];
        id[..piece.len()].copy_from_slice(piece);
        TopicKey::from_be_bytes(id)
    });
    pieces.chain((!name.is_empty()).then(|| length_id(topic, name.len() as u64)))
}

/// Returns the ids that follow the header of a message: those of the topic, and of its name.
pub(crate) fn with_parents(topic: &TopicId, name: &str) -> impl Iterator<Item = TopicKey> {
    topic.parents().iter().copied().chain(ids(topic.raw(), name))
}

/// Finds the name among the encoded ids of a message.
pub(crate) fn find(topic: TopicKey, ids: &[u8]) -> Option<Arc<str>> {
    // A parent and a piece come first.
    let mut candidates = ids.as_chunks().0.iter().map(|id| TopicKey::from_be_bytes(*id)).enumerate().skip(2);
    let (at, id) =
        candidates.find(|&(_, id)| id >> 32 <= NAME_MAX as u64 && id == length_id(topic, id >> 32))?;
    let len = (id >> 32) as usize;
    let start = at.checked_sub(len.div_ceil(ID_LEN))? * ID_LEN;
    core::str::from_utf8(ids.get(start..start + len)?).ok().map(Arc::from)
}

fn length_id(topic: TopicKey, len: u64) -> TopicKey {
    len << 32 | mix(topic.rotate_left(32) ^ len) >> 32
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn a_name_of_any_length_is_found_beside_its_topic_only() {
        for len in 3..=NAME_MAX + 1 {
            let name = alloc::format!("a/{}", "b".repeat(len - 2));
            let topic = TopicId::new(&name, "raw");
            let ids: Vec<u8> = with_parents(&topic, &name).chain([7]).flat_map(u64::to_be_bytes).collect();
            assert_eq!(find(topic.raw(), &ids).as_deref(), (len <= NAME_MAX).then_some(&*name));
            assert_eq!(find(topic.raw() + 1, &ids), None);
        }
    }

    #[test]
    fn a_length_without_its_pieces_is_ignored() {
        let ids: Vec<u8> = [1, 2, length_id(7, 200)].into_iter().flat_map(u64::to_be_bytes).collect();
        assert_eq!(find(7, &ids), None);
    }
}
