//! The topics of one member, as its registers `talk/50` to `talk/57` list them.
//!
//! ```text
//! register = flag: it leaves (1 bit) · version (63 bits) · entries, ascending
//! entry    = fingerprint of the topic (52 bits) · stream (9 bits) · flags: waits, serves, subscribes
//! ```
//!
//! A *stream* is a set of topics whose messages keep a common order: those of one inbox, and those of two inboxes that one message
//! can reach. Each stream has its own send queue, so a long message delays no other stream.

use crate::owners::mix;
use crate::topic::{TopicId, TopicKey};
use crate::version::FIRST_REGISTER;

pub(crate) const REGISTERS: [&str; 8] =
    [FIRST_REGISTER, "talk/51", "talk/52", "talk/53", "talk/54", "talk/55", "talk/56", "talk/57"];
/// Maximum number of topics in a register.
pub(super) const TOPICS_MAX: usize = 63;
/// Flag of a first register without topics: the member has removed them, because it leaves.
pub(super) const LEAVES: u64 = 1 << 63;

const FLAG_BITS: u32 = 3;
const STREAM_BITS: u32 = 9;

/// Identifies a stream of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Stream(pub(crate) u16);

impl Stream {
    /// That of all topics which the member does not list.
    pub(crate) const UNLISTED: Self = Self(u16::MAX);
}

/// How a member, or an inbox, uses a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    /// It receives published messages.
    pub(crate) subscribes: bool,
    pub(crate) serves: bool,
    /// Its senders wait for room, instead of dropping messages.
    pub(crate) waits: bool,
}

impl Usage {
    pub(super) fn or(self, other: Self) -> Self {
        Self {
            subscribes: self.subscribes || other.subscribes,
            serves: self.serves || other.serves,
            waits: self.waits || other.waits,
        }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Entry {
    pub(crate) stream: Stream,
    pub(crate) usage: Usage,
}

impl Entry {
    pub(super) fn encode(self, topic: TopicKey) -> [u8; 8] {
        let Usage { subscribes, serves, waits } = self.usage;
        let flags = u64::from(waits) << 2 | u64::from(serves) << 1 | u64::from(subscribes);
        ((fingerprint(topic) << STREAM_BITS | u64::from(self.stream.0)) << FLAG_BITS | flags).to_be_bytes()
    }

    fn decode([.., high, low]: [u8; 8]) -> Self {
        let stream = u16::from_be_bytes([high, low]) >> FLAG_BITS & ((1 << STREAM_BITS) - 1);
        let usage = Usage { subscribes: low & 1 != 0, serves: low & 2 != 0, waits: low & 4 != 0 };
        Self { stream: Stream(stream), usage }
    }
}

fn fingerprint(topic: TopicKey) -> u64 {
    // Mixed, because ids from other systems may differ only in their lowest bits.
    mix(topic) >> (STREAM_BITS + FLAG_BITS)
}

/// Returns the version of a register. It rises with each change, over all registers of a process.
pub(crate) fn version_of(register: &[u8]) -> Option<u64> {
    register.first_chunk().map(|&word| u64::from_be_bytes(word) & !LEAVES)
}

/// The registers of a member. They are used in order, so none follows one that is missing.
#[derive(Default)]
pub(crate) struct Table<'a> {
    registers: [&'a [u8]; REGISTERS.len()],
    len: usize,
    /// Differs after each change.
    pub(crate) version: u64,
}

impl<'a> Table<'a> {
    pub(super) fn new(epoch: u64, register: impl Fn(usize) -> Option<&'a [u8]>) -> Self {
        let mut table = Self { version: mix(epoch), ..Self::default() };
        while table.len < REGISTERS.len()
            && let Some(value) = register(table.len)
        {
            table.version = table.version.wrapping_add(version_of(value).unwrap_or(0));
            table.registers[table.len] = value;
            table.len += 1;
        }
        table
    }

    /// Returns whether the member exchanges messages.
    pub(crate) fn exists(&self) -> bool {
        self.len > 0
    }

    /// Returns the entry of this very topic.
    pub(crate) fn get(&self, topic: TopicKey) -> Option<Entry> {
        let key = |entry: &[u8; 8]| u64::from_be_bytes(*entry) >> (STREAM_BITS + FLAG_BITS);
        self.registers[..self.len].iter().find_map(|register| {
            let entries = register.as_chunks().0.get(1..)?;
            Some(Entry::decode(entries[entries.binary_search_by_key(&fingerprint(topic), key).ok()?]))
        })
    }

    /// Returns how the member receives a topic, also through its parents.
    pub(crate) fn find(&self, topic: &TopicId) -> Option<Entry> {
        let entries = topic.keys().filter_map(|key| self.get(key));
        entries.reduce(|one, other| Entry { usage: one.usage.or(other.usage), ..one })
    }

    pub(crate) fn stream_of(&self, topic: &TopicId) -> Stream {
        self.find(topic).map_or(Stream::UNLISTED, |entry| entry.stream)
    }
}
