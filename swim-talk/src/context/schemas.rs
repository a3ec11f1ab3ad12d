//! Compares the schemas of types with those of other members, so that no value is decoded as one of another type.
//!
//! Each received value has the schema of its sender, which its [session](crate::links) has brought ahead of it. With the same hash as
//! the reader's, the value is delivered. With another one, both schemas are compared, once. If the schemas leave parts out, a message
//! is delivered with both, so that its value is checked when it is decoded.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;

use bytes::Bytes;
use swim_core::MemberId;

use crate::codec_error::CodecError;
use crate::context::Context;
use crate::header::Header;
use crate::links::Lane;
use crate::message::Message;
use crate::payload::Payload;
use crate::schema::{Parts, Schema, SchemaHash, SenderSchema, compare};
use crate::topic::TopicKey;

/// Maximum number of results of comparisons.
const COMPARED_MAX: usize = 4_096;
/// Maximum number of parsed schemas of other members. One can take 30 times the memory of its text.
const PARSED_MAX: usize = 64;
/// Maximum length of the text of a `SchemaMismatch` that is logged, in bytes.
const MISMATCH_LEN_MAX: usize = 1_024;

/// Two bounded caches.
#[derive(Default)]
pub(crate) struct Schemas {
    /// Schemas of other members with which values were checked.
    parsed: BTreeMap<SchemaHash, Arc<Parts>>,
    /// Results of comparisons between a remote and a local schema.
    compared: BTreeMap<(SchemaHash, SchemaHash), Result<(), CodecError>>,
}

impl Schemas {
    fn parts(&mut self, remote: &SenderSchema) -> Option<Arc<Parts>> {
        if let Some(parts) = self.parsed.get(&remote.hash) {
            return Some(Arc::clone(parts));
        }
        let parts = Arc::new(Parts::parse(remote.text.as_str())?);
        if self.parsed.len() >= PARSED_MAX {
            self.parsed.clear();
        }
        self.parsed.insert(remote.hash, Arc::clone(&parts));
        Some(parts)
    }
}

impl Context {
    /// Compares the type of a message with the one that the inbox decodes, and prepares the check of its value.
    pub(crate) fn check_schema(&mut self, inbox: u64, message: &mut Message) -> Result<(), CodecError> {
        let Some(remote) = &message.schema else { return Ok(()) };
        let Some(own) = self.inboxes.schema(inbox, message.topic.raw()) else { return Ok(()) };
        let is_same = remote.hash == own.hash();
        match self.schemas.compared.get(&(remote.hash, own.hash())) {
            _ if is_same => {}
            Some(compared) => compared.clone()?,
            None => self.compare_schemas(message, remote, own)?,
        }
        if let Some(remote) =
            message.schema.as_mut().filter(|it| it.needs_check(own, message.request.is_some()))
        {
            let parts = if is_same { None } else { self.schemas.parts(remote) };
            remote.set_check(own, parts);
        }
        Ok(())
    }

    fn compare_schemas(
        &mut self,
        message: &Message,
        remote: &SenderSchema,
        own: &Schema,
    ) -> Result<(), CodecError> {
        let compared = compare(remote.text.as_str(), own.text()).map_err(|why| {
            // The caller of a request receives an error instead.
            if message.request.is_none() {
                let header = Header::SchemaMismatch { topic: message.topic.raw() };
                let text = Bytes::from(own.mismatch(&why));
                let _sent = self.send(message.from, Lane::Quick, Payload::new(header, text));
            }
            CodecError::new(&own.mismatch(&why))
        });
        if self.schemas.compared.len() >= COMPARED_MAX {
            self.schemas.compared.clear();
        }
        // Not for a text that was sent incorrectly, which says nothing about its hash.
        if !remote.text.as_str().is_empty() {
            self.schemas.compared.insert((remote.hash, own.hash()), compared.clone());
        }
        compared
    }

    pub(crate) fn on_schema_mismatch(&mut self, from: MemberId, topic: TopicKey, why: &[u8]) {
        let why = String::from_utf8_lossy(&why[..why.len().min(MISMATCH_LEN_MAX)]);
        self.warn_of_mismatch(from, topic, &why);
    }
}
