//! Registers: small values that members publish. Only the owner writes them. A few keys have a special meaning.

use alloc::sync::Arc;
use alloc::vec::Vec;

use swim_codec::limits::{CHANNEL_NAME_MAX, REGISTER_KEY_MAX, REGISTER_VALUE_MAX};

use crate::machine::Instant;
use crate::members::channels::CHANNELS_MAX;
use crate::members::containers::{Pages, Slab};
use crate::members::{MemberIndex, Table};
use crate::pace::{Changes, Class};

/// Maximum number of registers of a member, including tombstones.
pub const REGISTERS_MAX: usize = 64;
/// Maximum total size of a member's keys and values, in bytes.
pub const REGISTER_BYTES_MAX: usize = 8 * 1024;

/// Register for the member's location: a data centre, or a zone of a cloud.
pub const ZONE: &str = "swim/zone";
/// Maximum length of the name of a zone, in bytes.
pub const ZONE_MAX: usize = 64;

/// Register of a member that has an identity. Its value is `optional`, or `required` if the member rejects others
/// without one.
pub const IDENTITY: &str = "swim/identity";

/// Prefix of the registers for messaging. A number follows.
const TOPICS: &str = "talk/";
/// Length of the header of such a register, and of each topic, in bytes.
const WORD: usize = 8;

/// Index of a register in [`Registers`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RegisterIndex(u32);

impl RegisterIndex {
    pub(crate) const fn new(index: u32) -> Self {
        Self(index)
    }

    pub(crate) const fn get(self) -> u32 {
        self.0
    }
}

/// A register. Of two with one key, the larger [`rank`](Self::rank) wins.
#[derive(Clone)]
pub(crate) struct Register {
    pub(crate) owner: MemberIndex,
    pub(crate) key: Arc<str>,
    pub(crate) stamp: u64,
    /// `None` is a tombstone: the owner has removed the register.
    pub(crate) value: Option<Arc<[u8]>>,
}

impl Register {
    /// An owner never uses a stamp twice. The value decides between forged registers, so that all nodes keep the same
    /// one.
    pub(crate) fn rank(&self) -> (u64, Option<&[u8]>) {
        (self.stamp, self.value.as_deref())
    }

    /// Orders tombstones for their removal. Forged ones can have equal stamps, and all members must keep the same.
    fn age_order(&self) -> (u64, &str) {
        (self.stamp, &self.key)
    }

    /// Size of key and value, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, |value| value.len())
    }
}

/// Registers of one member in one epoch, sorted by key.
pub(crate) struct Owned {
    pub(crate) fingerprint: u64,
    places: Vec<RegisterIndex>,
    bytes: usize,
}

impl Owned {
    pub(crate) const NONE: Self = Self { fingerprint: 0, places: Vec::new(), bytes: 0 };

    pub(crate) fn places(&self) -> &[RegisterIndex] {
        &self.places
    }

    /// Total size of keys and values, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }
}

/// Registers of all members.
#[derive(Default)]
pub(crate) struct Registers {
    stored: Slab<Register>,
    /// Only of those that were overwritten, which most never are.
    changes: Pages<Changes>,
}

/// Returns the message for a register, or `None` if its owner is forgotten.
pub(crate) fn message_of<'a>(register: &'a Register, table: &'a Table) -> Option<swim_codec::Register<'a>> {
    let owner = table.get(register.owner)?;
    Some(swim_codec::Register {
        owner: owner.name().as_str(),
        epoch: owner.epoch,
        key: &register.key,
        stamp: register.stamp,
        value: register.value.as_deref(),
    })
}

/// Result of merging a register.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Merge {
    /// The register was added, or replaced an older one.
    Adopted(RegisterIndex),
    /// An equal register, or one with a larger rank, is known.
    Known,
    /// The member has reached a limit.
    Full,
}

impl Registers {
    pub(crate) fn get(&self, place: RegisterIndex) -> Option<&Register> {
        self.stored.get(place.0)
    }

    pub(crate) fn find(&self, owned: &Owned, key: &str) -> Option<&Register> {
        let found = self.search(owned, key).ok()?;
        self.get(owned.places[found])
    }

    pub(crate) fn merge(&mut self, owned: &mut Owned, offered: Register) -> Merge {
        match self.search(owned, &offered.key) {
            Ok(found) => self.replace(owned, owned.places[found], offered),
            Err(gap) => self.insert(owned, gap, offered),
        }
    }

    /// Records that a register was overwritten.
    pub(crate) fn record_change(&mut self, place: RegisterIndex, now: Instant) {
        self.changes.get_or_insert(place.0, Changes::default()).record(now);
    }

    pub(crate) fn class(&self, place: RegisterIndex, now: Instant) -> Class {
        self.changes.get(place.0).map_or(Class::Rare, |changes| changes.class(now))
    }

    /// Returns whether a register fits without the removal of tombstones.
    pub(crate) fn has_room_for(&self, owned: &Owned, offered: &Register) -> bool {
        Sizes::with(owned, self.find(owned, &offered.key), offered).fit()
    }

    /// Returns the tombstones to remove for a new register, the oldest first. There are none if the register fits, or
    /// if removing all of them is not enough. A tombstone makes room for any value, but only for a later tombstone.
    pub(crate) fn tombstones_to_remove(&self, owned: &Owned, offered: &Register) -> Vec<RegisterIndex> {
        let known = self.find(owned, &offered.key);
        let mut sizes = Sizes::with(owned, known, offered);
        if sizes.fit() || known.is_some_and(|known| known.rank() >= offered.rank()) {
            return Vec::new();
        }
        let mut removable: Vec<_> = (owned.places.iter())
            .filter_map(|&place| Some((self.get(place)?, place)))
            .filter(|(old, _)| old.value.is_none() && old.key != offered.key)
            .filter(|(old, _)| offered.value.is_some() || old.age_order() < offered.age_order())
            .collect();
        removable.sort_unstable_by_key(|(old, _)| old.age_order());
        let enough = removable.iter().position(|(old, _)| {
            sizes.count -= 1;
            sizes.bytes -= old.bytes();
            sizes.fit()
        });
        removable[..enough.map_or(0, |last| last + 1)].iter().map(|&(_, place)| place).collect()
    }

    pub(crate) fn remove(&mut self, owned: &mut Owned, place: RegisterIndex) {
        self.changes.remove(place.0);
        if let Some(register) = self.stored.remove(place.0) {
            owned.places.retain(|&kept| kept != place);
            owned.bytes -= register.bytes();
        }
    }

    pub(crate) fn clear(&mut self, owned: &Owned) {
        for place in &owned.places {
            self.stored.remove(place.0);
            self.changes.remove(place.0);
        }
    }

    fn search(&self, owned: &Owned, key: &str) -> Result<usize, usize> {
        owned.places.binary_search_by(|&place| self.get(place).map_or("", |register| &register.key).cmp(key))
    }

    fn replace(&mut self, owned: &mut Owned, place: RegisterIndex, offered: Register) -> Merge {
        let Some(known) = self.stored.get_mut(place.0) else {
            violated!("an owner lists only stored registers");
            return Merge::Known;
        };
        if known.rank() >= offered.rank() {
            return Merge::Known;
        }
        let sizes = Sizes::with(owned, Some(known), &offered);
        if !sizes.fit() {
            return Merge::Full;
        }
        owned.bytes = sizes.bytes;
        *known = offered;
        Merge::Adopted(place)
    }

    fn insert(&mut self, owned: &mut Owned, gap: usize, offered: Register) -> Merge {
        let sizes = Sizes::with(owned, None, &offered);
        if !sizes.fit() {
            return Merge::Full;
        }
        owned.bytes = sizes.bytes;
        let place = RegisterIndex(self.stored.insert(offered));
        owned.places.insert(gap, place);
        Merge::Adopted(place)
    }
}

/// Total size of a member's registers.
struct Sizes {
    count: usize,
    bytes: usize,
}

impl Sizes {
    /// Returns the size after `offered` has replaced `known`.
    fn with(owned: &Owned, known: Option<&Register>, offered: &Register) -> Self {
        let count = owned.places.len() + usize::from(known.is_none());
        Self { count, bytes: owned.bytes - known.map_or(0, Register::bytes) + offered.bytes() }
    }

    fn fit(&self) -> bool {
        self.count <= REGISTERS_MAX && self.bytes <= REGISTER_BYTES_MAX
    }
}

/// Error of a write to a register or a state channel. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RegisterError {
    /// The key is empty.
    #[error("key must have at least 1 byte")]
    EmptyKey,
    /// The key is longer than [`REGISTER_KEY_MAX`] bytes.
    #[error("key must have at most {REGISTER_KEY_MAX} bytes, this one has {len}")]
    KeyTooLong {
        /// Length in bytes.
        len: usize,
    },
    /// The value is longer than [`REGISTER_VALUE_MAX`] bytes.
    #[error("value must have at most {REGISTER_VALUE_MAX} bytes, this one has {len}")]
    ValueTooLong {
        /// Length in bytes.
        len: usize,
    },
    /// The node would have more than [`REGISTERS_MAX`] registers, or more than [`REGISTER_BYTES_MAX`] bytes of keys and
    /// values.
    #[error(
        "a member has at most {REGISTERS_MAX} registers of {REGISTER_BYTES_MAX} bytes in sum, keys included"
    )]
    Full,
    /// The node is leaving or has left.
    #[error("the node is leaving")]
    Leaving,
    /// The key is reserved for messaging.
    #[error("this key is for the protocol itself: choose another one")]
    Reserved,
    /// The member has reached the limit of 504 topics.
    #[error(
        "a member reads and serves at most 504 topics: a name that ends in / stands for all topics below it"
    )]
    TooManyTopics,
    /// No message could reach the topic under its name.
    #[error("the topic is invalid: {0}")]
    InvalidTopic(&'static str),
    /// The name of a state channel is empty, or longer than [`CHANNEL_NAME_MAX`] bytes.
    #[error("the name of a state channel must have 1 to {CHANNEL_NAME_MAX} bytes, this one has {len}")]
    InvalidChannel {
        /// Length in bytes.
        len: usize,
    },
    /// The cluster has [`CHANNELS_MAX`] state channels, or four times as many with those that were removed within
    /// [`tombstone`](crate::Config::tombstone). Channels that have a value can still be written.
    #[error("a cluster has at most {CHANNELS_MAX} state channels, and {} with the recently removed ones: reuse a \
                 name, or use key-values",
                4 * CHANNELS_MAX)]
    TooManyChannels,
}

/// Checks the lengths of a key and a value.
pub(crate) fn validate(key: &str, value: Option<&[u8]>) -> Result<(), RegisterError> {
    match (key.len(), value.map_or(0, <[u8]>::len)) {
        (0, _) => Err(RegisterError::EmptyKey),
        (len, _) if len > REGISTER_KEY_MAX => Err(RegisterError::KeyTooLong { len }),
        (_, len) if len > REGISTER_VALUE_MAX => Err(RegisterError::ValueTooLong { len }),
        _ => Ok(()),
    }
}

/// The register with the version of a member's key-values. Its changes are no events, so that they wake no program.
pub(crate) const STORE: &str = "talk/store";

/// Returns whether a key is reserved for messaging: `talk/` and a number, or `talk/store`. Applications cannot write
/// such registers.
#[must_use]
pub fn is_reserved(key: &str) -> bool {
    let number = key.strip_prefix(TOPICS).unwrap_or_default();
    key == STORE || !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())
}

/// The register that a member has while it is lossy. Its value is empty. The key is a reserved one, so lists omit it.
pub(crate) const LOSSY: &str = "talk/101";

/// Returns the number of topics in a register for messaging.
pub(crate) fn count_topics(value: Option<&Arc<[u8]>>) -> usize {
    value.map_or(0, |value| (value.len() / WORD).saturating_sub(1))
}

/// Reads the name of a zone from the value of its register. Returns `None` if it is invalid.
#[must_use]
pub fn read_zone(value: &[u8]) -> Option<&str> {
    let name = core::str::from_utf8(value).ok()?;
    let printable = name.chars().all(|char| !char.is_control() && !char.is_whitespace());
    ((1..=ZONE_MAX).contains(&name.len()) && printable).then_some(name)
}

#[cfg(test)]
mod tests {
    use alloc::{format, vec};

    use super::*;

    fn register(key: &str, stamp: u64, value: Option<&[u8]>) -> Register {
        Register { owner: MemberIndex::LOCAL, key: key.into(), stamp, value: value.map(Into::into) }
    }

    fn value<'a>(registers: &'a Registers, owned: &Owned, key: &str) -> Option<&'a [u8]> {
        registers.find(owned, key)?.value.as_deref()
    }

    #[test]
    fn the_larger_stamp_wins_in_any_order() {
        for stamps in [[1, 2, 3], [3, 2, 1], [2, 3, 1]] {
            let (mut registers, mut owned) = (Registers::default(), Owned::NONE);
            for stamp in stamps {
                registers.merge(&mut owned, register("k", stamp, Some(&[u8::try_from(stamp).unwrap()])));
            }
            assert_eq!(value(&registers, &owned, "k"), Some(&[3][..]));
        }
    }

    #[test]
    fn a_tombstone_wins_over_an_older_value() {
        let (mut registers, mut owned) = (Registers::default(), Owned::NONE);
        registers.merge(&mut owned, register("k", 2, None));
        assert_eq!(registers.merge(&mut owned, register("k", 1, Some(b"old"))), Merge::Known);
        assert_eq!(value(&registers, &owned, "k"), None);
    }

    #[test]
    fn the_number_of_registers_of_a_member_is_limited() {
        let (mut registers, mut owned) = (Registers::default(), Owned::NONE);
        for i in 0..REGISTERS_MAX {
            assert!(matches!(
                registers.merge(&mut owned, register(&format!("k{i}"), 1, Some(b"v"))),
                Merge::Adopted(_)
            ));
        }
        assert_eq!(registers.merge(&mut owned, register("more", 1, Some(b"v"))), Merge::Full);
        assert!(matches!(registers.merge(&mut owned, register("k0", 2, None)), Merge::Adopted(_)));
        let more = |stamp, value| register("more", stamp, value);
        assert!(registers.tombstones_to_remove(&owned, &more(1, None)).is_empty());
        assert!(registers.tombstones_to_remove(&owned, &register("before k0", 2, None)).is_empty());
        let removed = registers.tombstones_to_remove(&owned, &more(1, Some(b"v")));
        assert_eq!(removed, registers.tombstones_to_remove(&owned, &more(3, None)));
        assert_eq!(removed.len(), 1);
        registers.remove(&mut owned, removed[0]);
        assert!(matches!(registers.merge(&mut owned, register("more", 3, Some(b"v"))), Merge::Adopted(_)));
    }

    #[test]
    fn the_same_tombstones_are_kept_in_any_order_also_with_equal_stamps() {
        let kept = |order: &mut dyn Iterator<Item = usize>| {
            let (mut registers, mut owned) = (Registers::default(), Owned::NONE);
            for i in order {
                let tombstone = register(&format!("k{i}"), 1 + u64::from(i % 7 == 0), None);
                for place in registers.tombstones_to_remove(&owned, &tombstone) {
                    registers.remove(&mut owned, place);
                }
                registers.merge(&mut owned, tombstone);
            }
            owned.places().iter().map(|&place| registers.get(place).unwrap().key.clone()).collect::<Vec<_>>()
        };
        let ascending = kept(&mut (0..101));
        for step in 2..101 {
            assert_eq!(kept(&mut (0..101).map(|i| i * step % 101)), ascending, "in steps of {step}");
        }
    }

    #[test]
    fn the_size_of_the_registers_of_a_member_is_limited() {
        let (mut registers, mut owned) = (Registers::default(), Owned::NONE);
        let large = vec![0; REGISTER_VALUE_MAX];
        let adopted = (0..REGISTERS_MAX)
            .map(|i| registers.merge(&mut owned, register(&format!("{i:02}"), 1, Some(&large))))
            .filter(|merge| *merge != Merge::Full)
            .count();
        assert_eq!(adopted, REGISTER_BYTES_MAX / (REGISTER_VALUE_MAX + 2));
    }

    #[test]
    fn slots_are_reused_after_the_registers_of_a_member_are_cleared() {
        let (mut registers, mut owned) = (Registers::default(), Owned::NONE);
        for _ in 0..100 {
            registers.merge(&mut owned, register("a", 1, Some(b"1")));
            registers.merge(&mut owned, register("b", 1, Some(b"2")));
            registers.clear(&owned);
            owned = Owned::NONE;
        }
        assert_eq!(registers.stored.iter().count(), 0);
        registers.merge(&mut owned, register("c", 1, None));
        assert!(owned.places()[0].get() < 2);
    }

    #[test]
    fn keys_and_values_have_a_maximum_length() {
        let long = "k".repeat(REGISTER_KEY_MAX + 1);
        let large = vec![0; REGISTER_VALUE_MAX + 1];
        assert_eq!(validate("", None), Err(RegisterError::EmptyKey));
        assert_eq!(validate(&long, None), Err(RegisterError::KeyTooLong { len: 65 }));
        assert_eq!(validate("k", Some(&large)), Err(RegisterError::ValueTooLong { len: 513 }));
        assert_eq!(validate(&long[1..], Some(&large[1..])), Ok(()));
        assert_eq!(validate("k", Some(b"")), Ok(()));
    }
}
