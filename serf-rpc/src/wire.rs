//! msgpack, encoded like Serf's agents and clients do, and decoded as leniently as Go does.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use rmp::Marker;
use serde::de::{self, Deserialize, Deserializer, Visitor};
use serde::{Serialize, Serializer};

/// Maximum nesting of arrays and maps. Deeper ones could overflow the stack.
pub(crate) const DEPTH_MAX: usize = 64;

/// The error when the peer sent bytes that are not a message of this protocol, or a message over the maximum length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the peer does not speak Serf's RPC protocol")]
#[non_exhaustive]
pub struct Malformed;

/// Appends a value. Structs become maps with their field names as keys.
pub(crate) fn write<T: Serialize>(value: &T, out: &mut Vec<u8>) {
    let result = try_write(value, out);
    debug_assert!(result.is_ok(), "writing to memory cannot fail, and all types are supported: {result:?}");
}

/// Like [`write`], for types of the application, which msgpack may not support.
pub(crate) fn try_write<T: Serialize + ?Sized>(
    value: &T,
    out: &mut Vec<u8>,
) -> Result<(), rmp_serde::encode::Error> {
    value.serialize(&mut rmp_serde::Serializer::new(out).with_struct_map())
}

pub(crate) fn read<'a, T: Deserialize<'a>>(value: &'a [u8]) -> Result<T, Malformed> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(value);
    reader.set_max_depth(DEPTH_MAX);
    T::deserialize(&mut reader).map_err(|_| Malformed)
}

/// Converts a struct that was encoded as an array of its values to a map with these field names. Go accepts both.
/// Surplus values are dropped; other types are returned unchanged.
pub(crate) fn array_to_map<'a>(value: &'a [u8], fields: &[&str]) -> Result<Cow<'a, [u8]>, Malformed> {
    let mut rest = value;
    let Ok(len) = rmp::decode::read_array_len(&mut rest) else { return Ok(value.into()) };
    let mut values = ValueBuffer::new(rest.len());
    values.push(rest);
    let present = fields.iter().take(usize::try_from(len).unwrap_or(usize::MAX));
    let mut map = Vec::with_capacity(value.len() + 16 * fields.len());
    let result = rmp::encode::write_map_len(&mut map, u32::try_from(present.len()).unwrap_or_default());
    debug_assert!(result.is_ok(), "writing to memory cannot fail");
    for field in present {
        write(field, &mut map);
        map.extend(values.next()?.ok_or(Malformed)?);
    }
    Ok(map.into())
}

/// Decodes nil as the default: zero, empty or false.
pub(crate) fn nil<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

/// Skips a flag that is not set, because Serf's agents and clients do not know it.
#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde requires this signature")]
pub(crate) fn is_false(value: &bool) -> bool {
    !value
}

/// Encodes an empty list as nil, like Go.
pub(crate) fn list<S: Serializer, T: Serialize>(list: &[T], to: S) -> Result<S::Ok, S::Error> {
    if list.is_empty() { to.serialize_none() } else { to.collect_seq(list) }
}

/// Bytes, decoded from a string, a byte string, or an array of numbers, as Go does.
#[derive(Default)]
pub(crate) struct Bytes(pub(crate) Vec<u8>);

impl Serialize for Bytes {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        bytes::serialize(&self.0, to)
    }
}

impl<'de> Deserialize<'de> for Bytes {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Any;

        impl<'de> Visitor<'de> for Any {
            type Value = Bytes;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("text or bytes")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Bytes, E> {
                Ok(Bytes(text.into()))
            }

            fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<Bytes, E> {
                Ok(Bytes(bytes.into()))
            }

            fn visit_unit<E: de::Error>(self) -> Result<Bytes, E> {
                Ok(Bytes(Vec::new()))
            }

            fn visit_seq<A: de::SeqAccess<'de>>(self, mut list: A) -> Result<Bytes, A::Error> {
                let mut bytes = Vec::new();
                while let Some(byte) = list.next_element()? {
                    bytes.push(byte);
                }
                Ok(Bytes(bytes))
            }
        }

        from.deserialize_any(Any)
    }
}

/// Text, decoded from the same types as [`Bytes`]. Invalid UTF-8 is replaced by U+FFFD, because one such name must not
/// hide all members.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(crate) struct Text(pub(crate) String);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let Bytes(bytes) = Bytes::deserialize(from)?;
        Ok(Self(
            String::from_utf8(bytes).unwrap_or_else(|error| String::from_utf8_lossy(error.as_bytes()).into()),
        ))
    }
}

pub(crate) fn text<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    Text::deserialize(from).map(|Text(text)| text)
}

pub(crate) fn texts<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
    let texts: Vec<Text> = nil(from)?;
    Ok(texts.into_iter().map(|Text(text)| text).collect())
}

pub(crate) fn tags<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    let tags: BTreeMap<Text, Text> = nil(from)?;
    Ok(tags.into_iter().map(|(Text(key), Text(value))| (key, value)).collect())
}

pub(crate) fn counts<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, u32>, D::Error> {
    let counts: BTreeMap<Text, u32> = nil(from)?;
    Ok(counts.into_iter().map(|(Text(key), count)| (key, count)).collect())
}

/// Maps of texts, by name: the counters of an agent.
pub(crate) struct Sections(pub(crate) BTreeMap<String, BTreeMap<String, String>>);

impl<'de> Deserialize<'de> for Sections {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        #[derive(serde::Deserialize)]
        struct Section(#[serde(deserialize_with = "tags")] BTreeMap<String, String>);

        let sections: BTreeMap<Text, Section> = nil(from)?;
        Ok(Self(sections.into_iter().map(|(Text(name), Section(section))| (name, section)).collect()))
    }
}

/// Encodes no bytes as nil, like Go.
pub(crate) mod bytes {
    use super::{Bytes, Deserialize as _, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(bytes: &[u8], to: S) -> Result<S::Ok, S::Error> {
        if bytes.is_empty() { to.serialize_none() } else { to.serialize_bytes(bytes) }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<u8>, D::Error> {
        Bytes::deserialize(from).map(|Bytes(bytes)| bytes)
    }
}

/// IP addresses as 4 or 16 bytes.
pub(crate) mod ip {
    use super::{Bytes, Deserialize as _, Deserializer, IpAddr, Ipv6Addr, Serializer, de};

    pub(crate) fn serialize<S: Serializer>(ip: &IpAddr, to: S) -> Result<S::Ok, S::Error> {
        match ip {
            IpAddr::V4(v4) => to.serialize_bytes(&v4.octets()),
            IpAddr::V6(v6) => to.serialize_bytes(&v6.octets()),
        }
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<IpAddr, D::Error> {
        let Bytes(bytes) = Bytes::deserialize(from)?;
        if let Ok(v4) = <[u8; 4]>::try_from(&bytes[..]) {
            return Ok(v4.into());
        }
        let v6 = <[u8; 16]>::try_from(&bytes[..])
            .map_err(|_| de::Error::custom("an IP address has 4 or 16 bytes"))?;
        Ok(Ipv6Addr::from(v6).to_canonical())
    }
}

/// Received bytes, split into msgpack values. Messages do not have another delimiter.
#[derive(Debug)]
pub(crate) struct ValueBuffer {
    bytes: Vec<u8>,
    /// Start of the next value.
    start: usize,
    /// Position up to which the value was scanned for its end, so that no byte is scanned twice. Can exceed the length
    /// of `bytes`.
    scanned: usize,
    /// Number of nested values to scan until the value is complete, including itself.
    missing: usize,
    /// Maximum length of a value, in bytes.
    limit: usize,
}

impl ValueBuffer {
    pub(crate) fn new(limit: usize) -> Self {
        Self { bytes: Vec::new(), start: 0, scanned: 0, missing: 1, limit }
    }

    /// Returns the number of bytes received but not taken with [`next`](Self::next).
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() - self.start
    }

    pub(crate) fn push(&mut self, bytes: &[u8]) {
        if self.start > 0 {
            self.bytes.drain(..self.start);
            self.scanned -= self.start;
            self.start = 0;
        }
        self.bytes.extend_from_slice(bytes);
    }

    /// Returns whether the next value is known to exceed the limit.
    pub(crate) fn is_too_long(&self) -> bool {
        // Each missing value has at least one byte. So the prefix of a huge array is rejected at once.
        (self.scanned - self.start).saturating_add(self.missing) > self.limit
    }

    /// Returns the next complete value. The error is also returned for an incomplete one that will exceed the limit.
    pub(crate) fn next(&mut self) -> Result<Option<&[u8]>, Malformed> {
        while self.missing > 0 {
            let Some(item) = Item::decode(self.bytes.get(self.scanned..).unwrap_or_default())? else {
                return Ok(None);
            };
            self.scanned = self.scanned.saturating_add(item.len);
            self.missing = (self.missing - 1).saturating_add(item.children);
            if self.is_too_long() {
                return Err(Malformed);
            }
        }
        if self.scanned > self.bytes.len() {
            return Ok(None);
        }
        let value = self.start..self.scanned;
        self.start = self.scanned;
        self.missing = 1;
        Ok(Some(&self.bytes[value]))
    }
}

/// A scalar, or the prefix of an array or map.
struct Item {
    /// Length in bytes.
    len: usize,
    /// Number of values that follow as elements, keys and values.
    children: usize,
}

impl Item {
    /// Returns `None` if more bytes are needed to determine the length.
    fn decode(bytes: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some(&first) = bytes.first() else { return Ok(None) };
        // Big-endian number of `size` bytes after the marker.
        let number = |size: usize| {
            let digits = bytes.get(1..=size)?;
            Some(digits.iter().fold(0_usize, |sum, &digit| sum << 8 | usize::from(digit)))
        };
        let scalar = |len: usize| Some(Self { len, children: 0 });
        // A string, byte string or extension, whose length has `size` bytes. Extensions have `extra` bytes for their
        // type.
        let sized = |size: usize, extra: usize| scalar(number(size)?.saturating_add(1 + size + extra));
        let container = |size: usize, values_per_element: usize| {
            Some(Self { len: 1 + size, children: number(size)?.saturating_mul(values_per_element) })
        };
        Ok(match Marker::from_u8(first) {
            Marker::FixPos(_) | Marker::FixNeg(_) | Marker::Null | Marker::True | Marker::False => scalar(1),
            Marker::U8 | Marker::I8 => scalar(2),
            Marker::U16 | Marker::I16 | Marker::FixExt1 => scalar(3),
            Marker::FixExt2 => scalar(4),
            Marker::U32 | Marker::I32 | Marker::F32 => scalar(5),
            Marker::FixExt4 => scalar(6),
            Marker::U64 | Marker::I64 | Marker::F64 => scalar(9),
            Marker::FixExt8 => scalar(10),
            Marker::FixExt16 => scalar(18),
            Marker::FixStr(len) => scalar(1 + usize::from(len)),
            Marker::Str8 | Marker::Bin8 => sized(1, 0),
            Marker::Str16 | Marker::Bin16 => sized(2, 0),
            Marker::Str32 | Marker::Bin32 => sized(4, 0),
            Marker::Ext8 => sized(1, 1),
            Marker::Ext16 => sized(2, 1),
            Marker::Ext32 => sized(4, 1),
            Marker::FixArray(len) => Some(Self { len: 1, children: len.into() }),
            Marker::Array16 => container(2, 1),
            Marker::Array32 => container(4, 1),
            Marker::FixMap(len) => Some(Self { len: 1, children: 2 * usize::from(len) }),
            Marker::Map16 => container(2, 2),
            Marker::Map32 => container(4, 2),
            Marker::Reserved => return Err(Malformed),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `{"a": [1, "xyz"], "b": <300 bytes>}`, followed by the number 7.
    fn values() -> Vec<u8> {
        let mut bytes =
            vec![0x82, 0xa1, b'a', 0x92, 0x01, 0xa3, b'x', b'y', b'z', 0xa1, b'b', 0xc5, 0x01, 0x2c];
        bytes.extend([0xff; 300]);
        bytes.push(0x07);
        bytes
    }

    #[test]
    fn values_do_not_depend_on_how_their_bytes_are_split() {
        let bytes = values();
        for size in 1..=bytes.len() {
            let (mut buffer, mut found) = (ValueBuffer::new(1_000), Vec::new());
            for chunk in bytes.chunks(size) {
                buffer.push(chunk);
                while let Some(value) = buffer.next().expect("valid values") {
                    found.push(value.to_vec());
                }
            }
            assert_eq!(found, [&bytes[..bytes.len() - 1], &[7]], "{size} bytes at a time");
        }
    }

    #[test]
    fn a_value_over_the_limit_is_rejected_by_its_first_bytes() {
        let long: [&[u8]; 4] = [
            &[0xc6, 0x01, 0x40, 0x00, 0x00], // a byte string of 20 MiB
            &[0xdd, 0x01, 0x40, 0x00, 0x00], // an array of 20 Mi elements
            &[0xdf, 0xff, 0xff, 0xff, 0xff], // the largest map
            &[0x82, 0xa1, b'a', 0x01, 0xdb, 0xff, 0xff, 0xff, 0xff], // a long string inside a map
        ];
        for bytes in long {
            let mut buffer = ValueBuffer::new(1_000);
            buffer.push(bytes);
            assert_eq!(buffer.next(), Err(Malformed), "{bytes:x?}");
        }
    }
}
