//! Extensions of a message, which travel among its parent topics.
//!
//! A member takes an id that it does not know for a topic without subscribers. So each extension is an id that no hash of a topic is
//! likely to equal:
//!
//! | id | says | recognised by |
//! |---|---|---|
//! | [`TOLD`] | a message to all subscribers may run a handler | its value |
//! | [`TopicId::with_any_format`] | the caller reads a response in another format | its value |
//! | [`RUNS_TO_END`] | a request stays open after its caller is gone | its value, in the last place |
//! | [`LateBinding`] | a request may be returned | a mark, in the last place |
//! | [`Payload::to_member`] | the number of a message to one member | the count 0 in the header; it has the last place |
//! | [`Payload::with_earlier_count`] | how many messages of the series were sent to this reader before | a check with the topic |
//! | [`Payload::with_base`] | the number after which the series has started | a check with the topic |
//! | [`SchemaHash`](crate::schema::SchemaHash), [`ShapeId`] | the type of the value | a check with the topic; a tag behind that |
//! | [`names`] | the name of the topic | a check with the topic, behind its pieces |
//!
//! Other modules use these as methods of [`Payload`] and [`Received`], as if they were fields.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::Epoch;

use super::names;
use crate::header::{
    COUNT_MAX, Header, ID_LEN, Intent, LateBinding, Payload, Received, SeqNo, decode_topics,
};
use crate::owners::mix;
use crate::schema::{SenderSchema, ShapeId};
use crate::topic::{TopicId, TopicKey};

/// The id that marks a message to all subscribers as [told](Intent::Tell). It is no hash, so no member subscribes to it.
pub(crate) const TOLD: TopicKey = u64::from_be_bytes(*b"told all");

/// The id that marks a request with [`run_to_end`](crate::CallOptions::run_to_end), which never has a [`LateBinding`].
pub(crate) const RUNS_TO_END: TopicKey = u64::from_be_bytes(*b"runs end");

impl LateBinding {
    const MARK: [u8; 4] = *b"late";

    pub(crate) fn to_id(self) -> TopicKey {
        let patience = u16::try_from(self.patience.as_millis()).unwrap_or(u16::MAX);
        u64::from(u32::from_be_bytes(Self::MARK)) << 32 | u64::from(self.exhausts) << 16 | u64::from(patience)
    }

    fn decode(ids: &[u8]) -> Option<Self> {
        let &[a, b, c, d] = ids.last_chunk::<ID_LEN>()?.strip_prefix(&Self::MARK)? else { return None };
        // At least 1 ms, so that no timer is due at once.
        let patience = Duration::from_millis(u16::from_be_bytes([c, d]).max(1).into());
        Some(Self { exhausts: u16::from_be_bytes([a, b]), patience })
    }
}

impl Payload {
    /// Creates a message to one member.
    pub(crate) fn to_member(topic: &TopicId, name: &str, SeqNo { epoch, count }: SeqNo, body: Bytes) -> Self {
        // `number` is that of a message to all subscribers. So the count is one more id, and `number` only says that it is there.
        let marker = SeqNo { epoch: epoch.wrapping_add(1), count: 0 };
        let ids: Vec<TopicKey> = names::with_parents(topic, name).chain([!count]).collect();
        Self::to_subscribers(topic.raw(), &ids, marker, body)
    }

    /// Returns a copy for a reader that may not have received the `earlier` messages of the series, so that it counts
    /// them as missed.
    pub(crate) fn with_earlier_count(&self, earlier: u64, reader: Epoch) -> Self {
        let earlier = u32::try_from(earlier).unwrap_or(u32::MAX);
        self.with_id(earlier_id(self.topic, SeqNo::new(reader, 0).epoch, earlier))
    }

    /// Marks a message of a series that was started after this number, because its sender had evicted the earlier one.
    pub(crate) fn with_base(self, base: u64) -> Self {
        let [_, _, _, _, a, b, c, d] = base.to_be_bytes();
        if base == 0 { self } else { self.with_id(base_id(self.topic, u32::from_be_bytes([a, b, c, d]))) }
    }

    fn with_id(&self, id: TopicKey) -> Self {
        let Header::Tell { topic, number, ids } = self.header else { return self.clone() };
        let mut all: Vec<TopicKey> = decode_topics(&self.ids).collect();
        if all.contains(&id) || ids.parents == u8::MAX {
            return self.clone();
        }
        // The number of a message to one member stays the last id.
        all.insert(all.len().saturating_sub(usize::from(number.count == 0)), id);
        Self::to_subscribers(topic, &all, number, self.body.clone())
    }
}

/// Returns the id that says how many earlier messages of a series were sent to a reader in this epoch.
fn earlier_id(topic: TopicKey, reader: u32, earlier: u32) -> TopicKey {
    let earlier = u64::from(earlier);
    earlier << 32 | mix(topic ^ (u64::from(reader) << 32 | earlier)) >> 32
}

/// Returns the id with the lower bits of the number after which a series has started.
fn base_id(topic: TopicKey, base: u32) -> TopicKey {
    let base = u64::from(base);
    base << 32 | mix(topic.rotate_left(16) ^ base) >> 32
}

impl Received {
    /// Returns the schema of the value, if its sender has added one.
    pub(crate) fn schema(&self, topic: TopicKey) -> Option<SenderSchema> {
        // A base can begin like the id of a shape.
        let is_base =
            |id: TopicKey| ShapeId::from_id(id).is_some() && base_id(topic, (id >> 32) as u32) == id;
        SenderSchema::find(topic, self.parents().filter(|&id| !is_base(id)))
    }

    /// Returns how many earlier messages of the series were sent to this member, if the message says so; see
    /// [`Payload::with_earlier_count`].
    pub(crate) fn earlier(&self, topic: TopicKey, local: Epoch) -> Option<u64> {
        let reader = SeqNo::new(local, 0).epoch;
        let earlier = |id: TopicKey| (id >> 32) as u32;
        let id = self.parents().find(|&id| earlier_id(topic, reader, earlier(id)) == id)?;
        Some(earlier(id).into())
    }

    /// Returns the number after which the series of this message has started; see [`Payload::with_base`].
    pub(crate) fn base(&self, topic: TopicKey, number: SeqNo) -> Option<SeqNo> {
        let id = self.parents().find(|&id| base_id(topic, (id >> 32) as u32) == id)?;
        let distance = number.count.wrapping_sub(id >> 32) & u64::from(u32::MAX);
        Some(SeqNo { count: number.count.checked_sub(distance.max(1))?, ..number })
    }

    /// Returns the intent of a [`Header::Tell`].
    pub(crate) fn intent(&self) -> Intent {
        let is_to_all = matches!(self.header, Header::Tell { number: SeqNo { count: 1.., .. }, .. });
        if is_to_all && self.parents().all(|id| id != TOLD) { Intent::Publish } else { Intent::Tell }
    }

    /// Returns the terms of a request that may be returned. Only its caller knows other members to ask.
    pub(crate) fn late_binding(&self) -> Option<LateBinding> {
        if self.from == self.peer { LateBinding::decode(&self.ids) } else { None }
    }

    /// Returns whether a request is marked with [`RUNS_TO_END`].
    pub(crate) fn runs_to_end(&self) -> bool {
        self.ids.last_chunk() == Some(&RUNS_TO_END.to_be_bytes())
    }

    /// Returns the sequence number of a message to this member alone; see [`Payload::to_member`].
    pub(crate) fn unicast_seq_no(&self) -> Option<SeqNo> {
        let Header::Tell { number: SeqNo { epoch: epoch @ 1.., count: 0 }, .. } = self.header else {
            return None;
        };
        let count = !self.parents().last()?;
        if (1..COUNT_MAX).contains(&count) { Some(SeqNo { epoch: epoch - 1, count }) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use swim_core::MemberId;

    use super::*;

    /// Earlier releases take the count for a parent topic.
    #[test]
    fn the_number_of_a_message_to_one_member_follows_the_parent_topics() {
        let topic = TopicId::new("a/b", "raw");
        for epoch in [0, 7, u32::MAX - 1] {
            let payload = Payload::to_member(&topic, "", SeqNo { epoch, count: 3 }, Bytes::from_static(b"x"));
            let Header::Tell { number, ids, .. } = payload.header else { panic!("{payload:?}") };
            assert_eq!((number.count, ids.parents), (0, 2));
            let received = payload.into_received(MemberId::from_bytes([1; 8]));
            assert_eq!(received.unicast_seq_no(), Some(SeqNo { epoch, count: 3 }));
            assert_eq!(received.parents().next(), Some(topic.parents()[0]));
        }
    }

    #[test]
    fn a_message_says_how_many_were_sent_before_it_to_one_epoch_of_the_reader() {
        let (topic, epoch) = (TopicId::new("a/b", "raw"), |epoch| Epoch::new(epoch).unwrap());
        let number = SeqNo { epoch: 5, count: 9 };
        let published = Payload::to_subscribers(topic.raw(), topic.parents(), number, Bytes::new());
        for payload in [published, Payload::to_member(&topic, "", number, Bytes::new())] {
            let after = payload.with_earlier_count(7, epoch(3));
            assert_eq!(after.with_earlier_count(7, epoch(3)).ids, after.ids);
            let [before, after] =
                [payload, after].map(|payload| payload.into_received(MemberId::from_bytes([1; 8])));
            assert_eq!(before.earlier(topic.raw(), epoch(3)), None);
            assert_eq!(after.earlier(topic.raw(), epoch(3)), Some(7));
            assert_eq!(after.earlier(topic.raw(), epoch(4)), None);
            assert_eq!(after.unicast_seq_no(), before.unicast_seq_no());
            assert_eq!(after.parents().next(), Some(topic.parents()[0]));
        }
    }
}
