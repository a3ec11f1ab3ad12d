//! What a message or a response says about the type of its value, on the wire. `docs/wire.md` has the layouts.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

use super::parse::Parts;
use super::shape::{HASH_BITS, ShapeHash};
use super::{Schema, SchemaHash};
use crate::owners::mix;

const HASH_MASK: u32 = (1 << HASH_BITS) - 1;

/// The type that the sender of a [message](crate::Message::sender_schema) uses, for
/// [`Format::decode_message`](crate::Format::decode_message).
#[derive(Clone, PartialEq, Eq)]
pub struct SenderSchema {
    pub(crate) hash: SchemaHash,
    pub(crate) text: SchemaText,
    /// `None` from a sender that checks no shapes, such as a program that encodes its values itself.
    pub(crate) shape: Option<ShapeId>,
    /// Set at the delivery, unless the comparison of the schemas has covered all values.
    pub(super) check: Option<Check>,
}

/// The text of a schema. It stays with each value, so no reader depends on the sender to get it.
#[derive(Clone)]
pub(crate) enum SchemaText {
    Own(&'static Schema),
    /// Empty if it was not sent correctly. That is compatible with no type.
    Remote(Arc<str>),
}

impl SchemaText {
    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::Own(schema) => schema.text(),
            Self::Remote(text) => text,
        }
    }
}

impl PartialEq for SchemaText {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for SchemaText {}

/// The schemas with which a value is checked.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Check {
    pub(super) own: &'static Schema,
    /// The schema of the sender, unless it is the same.
    pub(super) remote: Option<Arc<Parts>>,
}

impl SenderSchema {
    pub(crate) fn new(hash: SchemaHash, text: SchemaText, shape: Option<ShapeId>) -> Self {
        Self { hash, text, shape, check: None }
    }

    /// Returns whether two messages have the same schema and shape.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        self.hash == other.hash && self.shape == other.shape
    }

    /// Returns whether the value or its response must be checked, although the schemas are compatible.
    pub(crate) fn needs_check(&self, own: &Schema, is_request: bool) -> bool {
        // The handler may respond with a value that leaves its own schema, such as a variant that it cannot read.
        if is_request && own.response.is_exact {
            return true;
        }
        let is_exact = own.request.is_exact && own.response.is_exact;
        match self.shape {
            Some(shape) => !(is_exact && shape.is_exact() && shape.has_exact_response()),
            // Nothing else is known of the value.
            None => !is_exact && self.hash != own.hash(),
        }
    }

    pub(crate) fn set_check(&mut self, own: &'static Schema, remote: Option<Arc<Parts>>) {
        self.check = Some(Check { own, remote });
    }
}

impl fmt::Debug for SenderSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SenderSchema").field("hash", &self.hash).finish_non_exhaustive()
    }
}

/// The shape of a value: a byte with flags, and two hashes.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ShapeId(#[serde(with = "postcard::fixint::be")] u64);

impl ShapeId {
    /// The schema describes the value exactly, so there are no hashes.
    const EXACT: u8 = 1;
    /// The schema describes each response exactly, so none has a trailer.
    const EXACT_RESPONSE: u8 = 2;
    /// A tuple in the schema may be a struct, or an enum may have more variants. It excludes the other flags.
    const HIDES_NAMES: u8 = 4;

    /// Creates the id for a value of a schema. `hash` is `None` if that describes the value exactly.
    pub(super) fn new(schema: &Schema, hash: Option<ShapeHash>) -> Self {
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let flags = flag(hash.is_none(), Self::EXACT)
            | flag(schema.response.is_exact && !schema.hides_names, Self::EXACT_RESPONSE)
            | flag(schema.hides_names, Self::HIDES_NAMES);
        let hashes = hash.map_or(0, |hash| u64::from(hash.current) << HASH_BITS | u64::from(hash.former));
        Self(u64::from(flags) << (2 * HASH_BITS) | hashes)
    }

    fn flags(self) -> u8 {
        self.0.to_be_bytes()[0]
    }

    fn is_exact(self) -> bool {
        self.flags() & Self::EXACT != 0
    }

    pub(super) fn has_exact_response(self) -> bool {
        self.flags() & Self::EXACT_RESPONSE != 0
    }

    pub(super) fn hides_names(self) -> bool {
        self.flags() & Self::HIDES_NAMES != 0
    }

    /// Returns `None` if the schema describes the value exactly.
    pub(super) fn hash(self) -> Option<ShapeHash> {
        let low_bits = |id: u64| (id & 0xffff_ffff) as u32 & HASH_MASK;
        let hash = ShapeHash { current: low_bits(self.0 >> HASH_BITS), former: low_bits(self.0) };
        (!self.is_exact()).then_some(hash)
    }
}

/// Flag in the word of a trailer: the former hash precedes it.
const HAS_FORMER: u32 = 1 << 31;

/// Appends the hashes to a response, whose header has no shape.
pub(super) fn append_trailer(bytes: &mut Vec<u8>, hash: ShapeHash) {
    let mut word = hash.current;
    if hash.former != hash.current {
        bytes.extend(hash.former.to_be_bytes());
        word |= HAS_FORMER;
    }
    bytes.extend(trailer(word, bytes.len()).to_be_bytes());
}

/// Returns the value of a response, and its hashes. Returns `None` if its server has appended none.
pub(super) fn split_trailer(bytes: &[u8]) -> Option<(&[u8], ShapeHash)> {
    let (value, last) = bytes.split_last_chunk()?;
    let last = u64::from_be_bytes(*last);
    let word = (last >> 32) as u32;
    if last != trailer(word, value.len()) {
        return None;
    }
    let current = word & HASH_MASK;
    if word & HAS_FORMER == 0 {
        return Some((value, ShapeHash { current, former: current }));
    }
    let (value, former) = value.split_last_chunk()?;
    Some((value, ShapeHash { current, former: u32::from_be_bytes(*former) }))
}

/// Returns a word with the check by which a caller tells it from the end of a value. The check depends on the number of
/// bytes before it, so a value may contain another response.
fn trailer(word: u32, offset: usize) -> u64 {
    let word = u64::from(word) << 32;
    word | mix(!word ^ offset as u64) >> 32
}
