//! The schemas of a session. Each precedes its first value on a lane, so no reader ever has to request one.
//!
//! Both ends add the same schemas in the same order. So they also reach their limit together, and start again.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use bytes::Bytes;

use super::flow::Queued;
use super::packet::{Packet, Record};
use crate::header::Header;
use crate::payload::Payload;
use crate::schema::{SCHEMA_MAX, SchemaHash, SchemaText, SenderSchema};

/// Maximum number of bytes of the schemas of a lane, in one direction.
const BYTES_MAX: usize = 1 << 20;
/// Number of bytes that a schema counts besides its text.
const OVERHEAD: usize = 64;
/// Maximum number of texts that the sessions share.
const SHARED_MAX: usize = 1_024;

#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(super) struct SessionSchemas {
    texts: BTreeMap<SchemaHash, SchemaText>,
    bytes: usize,
}

/// Received texts. Most peers run the same program, so their sessions need only one copy.
#[derive(Default)]
pub(super) struct SharedTexts(BTreeMap<SchemaHash, Arc<str>>);

impl SessionSchemas {
    pub(super) fn get(&self, hash: SchemaHash) -> Option<SchemaText> {
        self.texts.get(&hash).cloned()
    }

    /// Adds the schema of a value to a packet, unless the session has it. Returns `false` if it does not fit.
    #[inline]
    pub(super) fn introduce(&mut self, schema: Option<&SenderSchema>, packet: &mut Packet) -> bool {
        let Some(schema) = schema else { return true };
        // A forwarded broadcast can have brought the hash without a text.
        let is_known =
            self.texts.get(&schema.hash).is_some_and(|it| it.as_str().len() >= schema.text.as_str().len());
        is_known || self.write(schema, packet)
    }

    #[cold]
    fn write(&mut self, SenderSchema { hash, text, .. }: &SenderSchema, packet: &mut Packet) -> bool {
        let body = Bytes::copy_from_slice(text.as_str().as_bytes());
        let record = Queued::control(Payload::new(Header::Schema { schema: *hash }, body));
        let fits = record.record_len() <= packet.remaining();
        if fits {
            packet.push(Record::Whole(record));
            self.add(*hash, text.clone());
        }
        fits
    }

    /// Keeps a received schema. An invalid text becomes an empty one.
    pub(super) fn on_received(&mut self, shared: &mut SharedTexts, hash: SchemaHash, text: &[u8]) {
        let known = shared.0.get(&hash).filter(|known| known.as_bytes() == text).cloned();
        let text = known.or_else(|| {
            let text = core::str::from_utf8(text)
                .ok()
                .filter(|it| it.len() <= SCHEMA_MAX && SchemaHash::of(it) == hash)?;
            if shared.0.len() >= SHARED_MAX {
                shared.0.clear();
            }
            Some(Arc::clone(shared.0.entry(hash).insert_entry(text.into()).get()))
        });
        self.add(hash, SchemaText::Remote(text.unwrap_or_default()));
    }

    fn add(&mut self, hash: SchemaHash, text: SchemaText) {
        let size = OVERHEAD + text.as_str().len();
        if self.bytes + size > BYTES_MAX {
            *self = Self::default();
        }
        self.bytes += size;
        self.texts.insert(hash, text);
    }
}

#[cfg(test)]
impl core::hash::Hash for SessionSchemas {
    fn hash<H: core::hash::Hasher>(&self, state: &mut H) {
        self.bytes.hash(state);
    }
}
