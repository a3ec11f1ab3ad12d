//! Names, and the identifiers that frames and messages carry.

use core::borrow::Borrow;
use core::fmt;
use core::str::FromStr;

use sha2::block_api::compress256;
use sha2::{Digest, Sha256};
use smol_str::SmolStr;

use crate::limits::NAME_MAX;

/// The name of a member, unique in its cluster: 1 to [`NAME_MAX`] bytes of UTF-8.
///
/// Cloning never allocates, and up to 23 bytes are stored inline. Names are compared byte by byte, without trimming,
/// case folding or Unicode normalisation.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(SmolStr);

impl Name {
    /// Creates a name.
    ///
    /// # Errors
    ///
    /// [`InvalidName`] if it is empty or longer than [`NAME_MAX`] bytes.
    pub fn new(name: &str) -> Result<Self, InvalidName> {
        match name.len() {
            0 => Err(InvalidName::Empty),
            1..=NAME_MAX => Ok(Self(name.into())),
            len => Err(InvalidName::TooLong { len }),
        }
    }

    /// Returns the name as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the id of the member. Hashes the name at every call.
    #[must_use]
    pub fn id(&self) -> MemberId {
        MemberId::from_name(&self.0)
    }
}

impl TryFrom<&str> for Name {
    type Error = InvalidName;

    fn try_from(name: &str) -> Result<Self, InvalidName> {
        Self::new(name)
    }
}

impl FromStr for Name {
    type Err = InvalidName;

    fn from_str(name: &str) -> Result<Self, InvalidName> {
        Self::new(name)
    }
}

impl AsRef<str> for Name {
    fn as_ref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

/// The error when creating a [`Name`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidName {
    /// The name is empty.
    #[error("a name has 1 to {NAME_MAX} bytes, this one is empty")]
    Empty,
    /// The name has more than [`NAME_MAX`] bytes.
    #[error("a name has 1 to {NAME_MAX} bytes, this one has {len}")]
    TooLong {
        /// Length of the name in bytes.
        len: usize,
    },
}

/// Identifies a member: the first eight bytes of the SHA-256 of its name.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MemberId([u8; 8]);

impl MemberId {
    pub(crate) fn from_name(name: &str) -> Self {
        Self(hash(name))
    }

    /// Returns the destination of frames to this member.
    #[must_use]
    pub const fn destination(self) -> Destination {
        let [a, b, c, d, ..] = self.0;
        Destination([a, b, c, d])
    }
}

/// Identifies a cluster: the first eight bytes of the SHA-256 of its name.
///
/// Separates clusters that reach each other by accident, for example after an address was reused. It is not a secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId([u8; 8]);

impl ClusterId {
    /// Returns the id of the cluster with this name, which may be any text.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        Self(hash(name))
    }
}

/// The intended receiver of a frame: the first four bytes of its [`MemberId`].
///
/// Detects frames to an address that another member has taken over. It does not identify a member, because one pair of
/// members in 2³² shares a destination.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Destination([u8; 4]);

impl Destination {
    /// Addresses whichever member receives the frame, for a first contact by address. Zeros on the wire.
    pub const UNKNOWN: Self = Self([0; 4]);

    /// Returns whether the member `id` should accept a frame with this destination.
    #[must_use]
    pub fn accepts(self, id: MemberId) -> bool {
        self == Self::UNKNOWN || self == id.destination()
    }
}

/// Matches a response to its request. Eight bytes on the wire, big endian.
///
/// If it is unpredictable, a response with the same nonce also proves that its sender received the request.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Nonce([u8; 8]);

/// A hash over the table of a member, equal for equal tables. Eight bytes on the wire, big endian; zero by default.
///
/// The codec does not define how it is computed.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Fingerprint([u8; 8]);

macro_rules! identifiers {
    ($($id:ident: $len:literal)+) => {$(
        impl $id {
            /// Creates it from its bytes on the wire.
            #[must_use]
            pub const fn from_bytes(bytes: [u8; $len]) -> Self {
                Self(bytes)
            }

            /// Returns its bytes on the wire.
            #[must_use]
            pub const fn as_bytes(&self) -> &[u8; $len] {
                &self.0
            }
        }

        impl fmt::Display for $id {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", Hex(&self.0))
            }
        }

        impl fmt::Debug for $id {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }
    )+};
}

identifiers!(MemberId: 8 ClusterId: 8 Destination: 4 Nonce: 8 Fingerprint: 8);

macro_rules! numbers {
    ($($id:ident)+) => {$(
        impl $id {
            /// Creates it from a number.
            #[must_use]
            pub const fn from_u64(value: u64) -> Self {
                Self(value.to_be_bytes())
            }

            /// Returns it as a number.
            #[must_use]
            pub const fn get(self) -> u64 {
                u64::from_be_bytes(self.0)
            }
        }
    )+};
}

numbers!(Nonce Fingerprint);

/// Returns the first eight bytes of the SHA-256 of `name`.
fn hash(name: &str) -> [u8; 8] {
    /// The initial state of SHA-256 (FIPS 180-4, section 5.3.3).
    const INITIAL: [u32; 8] = [
        0x6a09_e667,
        0xbb67_ae85,
        0x3c6e_f372,
        0xa54f_f53a,
        0x510e_527f,
        0x9b05_688c,
        0x1f83_d9ab,
        0x5be0_cd19,
    ];

    // A block has 64 bytes; the padding takes at least one, and the length eight.
    if name.len() >= 56 {
        let [a, b, c, d, e, f, g, h, ..] = <[u8; 32]>::from(Sha256::digest(name));
        return [a, b, c, d, e, f, g, h];
    }
    // Nodes hash the names of all members, and almost every name fits one block. Compressing it directly avoids the
    // buffer of `Sha256`.
    let mut block = [0; 64];
    if let Some(text) = block.get_mut(..name.len()) {
        text.copy_from_slice(name.as_bytes());
    }
    if let Some(end) = block.get_mut(name.len()) {
        *end = 0x80;
    }
    if let Some(bits) = block.last_chunk_mut() {
        *bits = (name.len() as u64).saturating_mul(8).to_be_bytes();
    }
    let mut state = INITIAL;
    compress256(&mut state, &[block]);
    let [first, second, ..] = state;
    ((u64::from(first) << 32) | u64::from(second)).to_be_bytes()
}

/// Displays bytes as lower-case hexadecimal digits.
pub(crate) struct Hex<'a>(pub(crate) &'a [u8]);

impl fmt::Display for Hex<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Decodes pairs of hexadecimal digits, of either case, into `bytes`. Returns `None` at the first invalid digit.
pub(crate) fn decode_hex(pairs: &[[u8; 2]], bytes: &mut [u8]) -> Option<()> {
    let digit = |character: u8| char::from(character).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    for (byte, &[high, low]) in bytes.iter_mut().zip(pairs) {
        *byte = digit(high)? << 4 | digit(low)?;
    }
    Some(())
}

#[cfg(feature = "serde")]
mod serde_impls {
    use serde::de::{Error, Unexpected, Visitor};
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use super::{Hex, MemberId, Name, decode_hex, fmt};
    use crate::{Addr, KeyId};

    /// Serialises as 16 hexadecimal digits in human-readable formats, and as eight bytes in others.
    impl Serialize for MemberId {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            if serializer.is_human_readable() {
                serializer.collect_str(&Hex(self.as_bytes()))
            } else {
                self.as_bytes().serialize(serializer)
            }
        }
    }

    impl<'de> Deserialize<'de> for MemberId {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            if !deserializer.is_human_readable() {
                return Deserialize::deserialize(deserializer).map(Self::from_bytes);
            }
            deserializer.deserialize_str(TextVisitor {
                expected: "the 16 hexadecimal digits of a member's id",
                parse: |text| {
                    let (pairs, rest) = text.as_bytes().as_chunks();
                    let mut bytes = [0; 8];
                    (pairs.len() == bytes.len() && rest.is_empty()).then_some(())?;
                    decode_hex(pairs, &mut bytes).map(|()| Self::from_bytes(bytes))
                },
            })
        }
    }

    impl Serialize for Name {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.serialize_str(self.as_str())
        }
    }

    impl<'de> Deserialize<'de> for Name {
        fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
            let visitor =
                TextVisitor { expected: "the name of a member", parse: |text| Self::new(text).ok() };
            deserializer.deserialize_str(visitor)
        }
    }

    /// Serialises as the text that it prints.
    impl Serialize for Addr {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_str(self)
        }
    }

    /// Serialises as two hexadecimal digits.
    impl Serialize for KeyId {
        fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            serializer.collect_str(self)
        }
    }

    struct TextVisitor<T> {
        expected: &'static str,
        parse: fn(&str) -> Option<T>,
    }

    impl<T> Visitor<'_> for TextVisitor<T> {
        type Value = T;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(self.expected)
        }

        fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
            (self.parse)(text).ok_or_else(|| E::invalid_value(Unexpected::Str(text), &self))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_a_truncated_sha_256_for_names_of_any_length() {
        for len in 0..300 {
            let name = "n".repeat(len);
            assert_eq!(hash(&name), Sha256::digest(&name)[..8], "{len} bytes");
        }
    }

    #[cfg(feature = "serde")]
    #[test]
    fn ids_and_names_are_text_in_readable_formats_and_compact_in_others() {
        use serde::Deserialize;
        use serde::de::value::{Error, StrDeserializer};

        let (name, mut buf) = (Name::new("alice").unwrap(), [0; 16]);
        let bytes = postcard::to_slice(&(name.id(), &name), &mut buf).unwrap();
        assert_eq!((bytes.len(), postcard::from_bytes(bytes)), (14, Ok((name.id(), name.clone()))));

        let parse = |text| MemberId::deserialize(StrDeserializer::<Error>::new(text));
        let digits = alloc::format!("{}", name.id());
        assert_eq!(parse(&digits), Ok(name.id()));
        for invalid in ["", "0123456789abcde", "0123456789abcdefa", "0123456789abcdeg", "é123456789abcde"] {
            assert!(parse(invalid).is_err(), "{invalid}");
        }
        assert!(Name::deserialize(StrDeserializer::<Error>::new("")).is_err());
    }
}
