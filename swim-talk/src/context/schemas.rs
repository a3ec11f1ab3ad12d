//! Compares the schemas of types with those of other members, so that no value is decoded as one of another type.
//!
//! ```text
//!  sender                                   reader
//!  │ Schema, before its first value ──────► │  kept
//!  │ message, with the hash of its schema ► │  same hash: delivered. Other hash: both schemas are compared, once
//!  │ ◄──────────────────────── WantSchema ─ │  only if the schema is missing: the message is held back
//!  │ Schema ──────────────────────────────► │
//! ```
//!
//! A forwarder and a member that hands out retained broadcasts send the schema ahead, too. So a reader needs neither a
//! connection to the author of a message, nor that the author still runs.
//!
//! If the schemas leave parts out, a message is delivered with both, so that its value is checked when it is decoded.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Epoch, Instant, MemberId};

use crate::codec_error::CodecError;
use crate::context::{Context, Ready};
use crate::header::{Header, Payload};
use crate::links::Lane;
use crate::message::Message;
use crate::schema::{Difference, Parts, SCHEMA_MAX, Schema, SchemaHash, SenderSchema, compare};
use crate::topic::{TopicId, TopicKey};

/// Maximum number of schemas of other members, and of requests for them.
const KNOWN_MAX: usize = 1_024;
/// Maximum number of parsed schemas of other members. One can take 30 times the memory of its text.
const PARSED_MAX: usize = 64;
/// Maximum number of members for which the schemas that they were sent are remembered.
const PEERS_MAX: usize = 16_384;
/// Delay before a schema is requested again, doubled each time.
const RETRY: Duration = Duration::from_secs(1);
const REQUESTS_MAX: u32 = 3;
/// Maximum length of the text of a `SchemaMismatch` that is logged, in bytes.
const MISMATCH_LEN_MAX: usize = 1_024;

#[derive(Default)]
pub(crate) struct Schemas {
    /// Schemas of this program.
    own: BTreeMap<SchemaHash, &'static Schema>,
    /// Schemas of other members. Empty for a schema that was not sent correctly.
    remote: BTreeMap<SchemaHash, Arc<str>>,
    /// Schemas of other members with which values were checked.
    parsed: BTreeMap<SchemaHash, Arc<Parts>>,
    requested: BTreeMap<SchemaHash, SchemaRequest>,
    sent: BTreeMap<MemberId, SentSchemas>,
    /// Results of comparisons between a remote and a local schema.
    compared: BTreeMap<(SchemaHash, SchemaHash), Result<(), CodecError>>,
    /// The next message of an inbox, while its schema is requested.
    pub(crate) held: BTreeMap<u64, Message>,
}

// The others are bounded caches.
budgets!(Schemas { returns: [requested, held], stays: [own, remote, parsed, compared, sent] });

/// The schemas that one process was sent.
#[derive(Default)]
struct SentSchemas {
    epoch: Option<Epoch>,
    /// For each lane, because a message on one can overtake a schema on the other.
    hashes: BTreeSet<(Lane, SchemaHash)>,
}

struct SchemaRequest {
    from: MemberId,
    due: Instant,
    count: u32,
}

/// The result of comparing the type of a message with that of its reader.
pub(crate) enum Compatibility {
    Compatible,
    /// The schema was requested from the sender.
    Unknown,
    Incompatible(CodecError),
}

impl Schemas {
    /// Adds the schema of a local topic, which other members may request.
    pub(crate) fn add_local(&mut self, topic: &TopicId) {
        if let Some(schema) = topic.schema() {
            self.own.entry(schema.hash()).or_insert(schema);
        }
    }

    fn text(&self, hash: SchemaHash) -> Option<&str> {
        self.own.get(&hash).map(|schema| schema.text()).or_else(|| self.remote.get(&hash).map(|text| &**text))
    }

    fn payload(&self, schema: SchemaHash) -> Option<Payload> {
        let text = Bytes::copy_from_slice(self.text(schema)?.as_bytes());
        Some(Payload::new(Header::Schema { schema }, text))
    }

    fn parts(&mut self, hash: SchemaHash) -> Option<Arc<Parts>> {
        if let Some(parts) = self.parsed.get(&hash) {
            return Some(Arc::clone(parts));
        }
        let parts = Arc::new(Parts::parse(self.text(hash)?)?);
        if self.parsed.len() >= PARSED_MAX {
            self.parsed.clear();
        }
        self.parsed.insert(hash, Arc::clone(&parts));
        Some(parts)
    }

    /// Sends the schemas again with the next messages to a member, after its session has ended.
    pub(crate) fn on_maybe_lost(&mut self, member: MemberId) {
        self.sent.remove(&member);
    }

    pub(crate) fn take_held(&mut self, inbox: u64) -> Option<Message> {
        // The check avoids a search for each message.
        if self.held.is_empty() { None } else { self.held.remove(&inbox) }
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        if self.requested.is_empty() {
            None
        } else {
            self.requested.values().map(|request| request.due).min()
        }
    }
}

impl Context {
    /// Queues a schema before the message that was just queued for a member, unless that process has it.
    #[inline]
    pub(super) fn send_schema_ahead(&mut self, to: MemberId, lane: Lane, schema: SchemaHash) {
        let epoch = self.epoch_of(to);
        let sent = self.schemas.sent.get(&to);
        if !sent.is_some_and(|sent| sent.epoch == epoch && sent.hashes.contains(&(lane, schema))) {
            self.queue_schema(to, epoch, lane, schema);
        }
    }

    #[cold]
    fn queue_schema(&mut self, to: MemberId, epoch: Option<Epoch>, lane: Lane, schema: SchemaHash) {
        // A forwarder lacks it if it has evicted it.
        let Some(payload) = self.schemas.payload(schema) else { return };
        self.links.lanes.push_ahead((to, lane), payload);
        if self.schemas.sent.len() >= PEERS_MAX {
            self.schemas.sent.clear();
        }
        let sent = self.schemas.sent.entry(to).or_default();
        if sent.epoch != epoch || sent.hashes.len() >= KNOWN_MAX {
            *sent = SentSchemas { epoch, hashes: BTreeSet::new() };
        }
        sent.hashes.insert((lane, schema));
    }

    /// Requests the schema of a received message from its sender, unless it is known or another live member was asked.
    pub(crate) fn request_schema(&mut self, from: MemberId, schema: Option<&SenderSchema>) {
        let Some(&SenderSchema { hash, .. }) = schema else { return };
        if self.schemas.text(hash).is_some() {
            return;
        }
        let should_ask = match self.schemas.requested.get(&hash) {
            // Broadcasts outlive their senders, so the first one may be from a member that cannot respond.
            Some(request) => !self.is_live(request.from) && self.is_live(from),
            None => self.schemas.requested.len() < KNOWN_MAX,
        };
        if should_ask {
            self.schemas.requested.insert(hash, SchemaRequest { from, due: self.now + RETRY, count: 1 });
            self.send_schema_request(from, hash);
        }
    }

    fn send_schema_request(&mut self, from: MemberId, schema: SchemaHash) {
        let _sent = self.send(from, Lane::Quick, Payload::new(Header::WantSchema { schema }, Bytes::new()));
    }

    pub(crate) fn on_want_schema(&mut self, from: MemberId, schema: SchemaHash) {
        if let Some(payload) = self.schemas.payload(schema) {
            let _sent = self.send(from, Lane::Quick, payload);
        }
    }

    pub(crate) fn on_schema(&mut self, schema: SchemaHash, text: &[u8]) {
        let was_requested = self.schemas.requested.remove(&schema).is_some();
        if !was_requested && self.schemas.text(schema).is_some() {
            return;
        }
        let text = core::str::from_utf8(text)
            .ok()
            .filter(|text| text.len() <= SCHEMA_MAX && SchemaHash::of(text) == schema);
        if !was_requested && text.is_none() {
            return;
        }
        if self.schemas.remote.len() >= KNOWN_MAX {
            self.schemas.remote.clear();
            self.schemas.compared.clear();
        }
        // An invalid text becomes an empty one, which is compatible with no type.
        self.schemas.remote.insert(schema, text.unwrap_or_default().into());
        self.ready.extend(self.schemas.held.keys().copied().map(Ready::Inbox));
    }

    /// Repeats requests for schemas. After the last one, the messages held back are delivered as incompatible.
    pub(crate) fn repeat_schema_requests(&mut self) {
        if self.schemas.requested.is_empty() {
            return;
        }
        let now = self.now;
        let before = self.schemas.requested.len();
        self.schemas.requested.retain(|_, request| request.due > now || request.count < REQUESTS_MAX);
        if self.schemas.requested.len() < before {
            self.ready.extend(self.schemas.held.keys().copied().map(Ready::Inbox));
        }
        let mut due = Vec::new();
        for (&hash, request) in &mut self.schemas.requested {
            if request.due <= now {
                request.due = now + RETRY * 2_u32.pow(request.count);
                request.count += 1;
                due.push((request.from, hash));
            }
        }
        for (from, hash) in due {
            self.send_schema_request(from, hash);
        }
    }

    /// Compares the type of a message with the one that the inbox decodes, and prepares the check of its value.
    pub(crate) fn check_schema(&mut self, inbox: u64, message: &mut Message) -> Compatibility {
        let Some(SenderSchema { hash: remote, .. }) = message.schema else {
            return Compatibility::Compatible;
        };
        let Some(own) = self.inboxes.schema(inbox, message.topic.raw()) else {
            return Compatibility::Compatible;
        };
        let compared = match self.schemas.compared.get(&(remote, own.hash())) {
            _ if remote == own.hash() => Ok(()),
            Some(compared) => compared.clone(),
            None if self.schemas.requested.contains_key(&remote) => return Compatibility::Unknown,
            None => self.compare_schemas(message, remote, own),
        };
        if let Err(why) = compared {
            return Compatibility::Incompatible(why);
        }
        if let Some(sender) = &mut message.schema
            && sender.needs_check(own, message.request.is_some())
        {
            // A text is forgotten together with the results of its comparisons, so this finds it.
            let parts = if remote == own.hash() { None } else { self.schemas.parts(remote) };
            sender.set_check(own, parts);
        }
        Compatibility::Compatible
    }

    fn compare_schemas(
        &mut self,
        message: &Message,
        remote: SchemaHash,
        own: &Schema,
    ) -> Result<(), CodecError> {
        let error = |why: &Difference| CodecError::new(&own.mismatch(why));
        let Some(text) = self.schemas.text(remote) else {
            let text = "its type has another schema, and its sender left before sending it".into();
            return Err(error(&Difference { is_in_response: false, text }));
        };
        let compared = compare(text, own.text()).map_err(|why| error(&why));
        // The caller of a request receives an error instead.
        if let Err(why) = &compared
            && message.request.is_none()
        {
            let (topic, why) = (message.topic.raw(), Bytes::from(alloc::format!("{why}")));
            let _sent =
                self.send(message.from, Lane::Quick, Payload::new(Header::SchemaMismatch { topic }, why));
        }
        self.schemas.compared.insert((remote, own.hash()), compared.clone());
        compared
    }

    pub(crate) fn on_schema_mismatch(&mut self, from: MemberId, topic: TopicKey, why: &[u8]) {
        let why = String::from_utf8_lossy(&why[..why.len().min(MISMATCH_LEN_MAX)]);
        self.warn_of_mismatch(from, topic, &why);
    }
}
