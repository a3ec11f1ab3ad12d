//! The encoding of numbers, byte strings and messages.
//!
//! It is that of [postcard](https://postcard.jamesmunns.com/wire-format), and a test compares the two. The decoder is
//! our own, because postcard accepts several encodings of one number, and rejecting all but the shortest would require
//! encoding every received message again.

use alloc::vec::Vec;

use crate::addr::AddrRef;
use crate::id::{ClusterId, Fingerprint, MemberId, Nonce};
use crate::message::{
    Ack, Buckets, Challenge, Claim, Coordinate, DIMENSIONS, Digest, Echo, Malformed, Nack, Ping, PingReq,
    Register, Status, Sync, Want,
};
use crate::replay::Cookie;
use crate::sequence::{Epoch, Incarnation};
use crate::snapshot::Origin;

/// Decodes values from the front of a byte slice.
// Its methods are inlined, so that decoding a message compiles to one function without calls.
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(crate) const fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub(crate) const fn rest(&self) -> &'a [u8] {
        self.rest
    }

    #[inline]
    pub(crate) fn byte(&mut self) -> Result<u8, Malformed> {
        let (&byte, rest) = self.rest.split_first().ok_or(Malformed::Truncated)?;
        self.rest = rest;
        Ok(byte)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], Malformed> {
        let (array, rest) = self.rest.split_first_chunk().ok_or(Malformed::Truncated)?;
        self.rest = rest;
        Ok(*array)
    }

    /// Decodes a varint: seven bits per byte, the least significant first, in as few bytes as possible.
    #[inline]
    pub(crate) fn varint(&mut self) -> Result<u64, Malformed> {
        let (number, rest) = match self.rest.split_first() {
            Some((&byte @ ..CONTINUES, rest)) => (byte.into(), rest),
            // Out of line, because most numbers fit one byte.
            _ => long_varint(self.rest)?,
        };
        self.rest = rest;
        Ok(number)
    }

    /// Decodes a byte string: its length as a varint of at most 32 bits, and the bytes.
    #[inline]
    pub(crate) fn bytes(&mut self) -> Result<&'a [u8], Malformed> {
        let len = u32::try_from(self.varint()?).map_err(|_| Malformed::Meaningless)?;
        let len = usize::try_from(len).map_err(|_| Malformed::Truncated)?;
        let (bytes, rest) = self.rest.split_at_checked(len).ok_or(Malformed::Truncated)?;
        self.rest = rest;
        Ok(bytes)
    }
}

/// Set in every byte of a varint except the last.
const CONTINUES: u8 = 0x80;

/// Decodes a varint of any length, and returns it with the bytes after it.
fn long_varint(mut rest: &[u8]) -> Result<(u64, &[u8]), Malformed> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let (&byte, tail) = rest.split_first().ok_or(Malformed::Truncated)?;
        rest = tail;
        let bits = u64::from(byte & !CONTINUES);
        number |= bits << shift;
        // The tenth byte has room for one bit.
        if number >> shift != bits {
            return Err(Malformed::Meaningless);
        }
        match byte {
            // A shorter encoding exists without this byte.
            0 => return Err(Malformed::Overlong),
            1..CONTINUES => return Ok((number, rest)),
            _ => {}
        }
    }
    Err(Malformed::Meaningless)
}

/// Encodes values at the end of a buffer, up to a maximum length.
pub(crate) struct Writer<'b> {
    buf: &'b mut Vec<u8>,
    /// Number of bytes that may still be appended.
    room: usize,
    fits: bool,
}

impl<'b> Writer<'b> {
    pub(crate) const fn new(room: usize, buf: &'b mut Vec<u8>) -> Self {
        Self { buf, room, fits: true }
    }

    /// Appends `bytes` if they fit. After a value that did not fit, nothing is appended any more.
    #[inline]
    pub(crate) fn put(&mut self, bytes: &[u8]) {
        let room = self.room.checked_sub(bytes.len());
        self.fits &= room.is_some();
        self.room = room.unwrap_or(0);
        if self.fits {
            self.buf.extend_from_slice(bytes);
        }
    }

    #[inline]
    pub(crate) fn varint(&mut self, mut number: u64) {
        while number >= CONTINUES.into() {
            self.put(&[low_byte(number) | CONTINUES]);
            number >>= 7;
        }
        self.put(&[low_byte(number)]);
    }

    /// Encodes a byte string: its length as a varint, and the bytes.
    #[inline]
    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.varint(bytes.len() as u64);
        self.put(bytes);
    }

    /// Encodes a message: its kind, the length of its fields as a varint, and the fields that `write` appends.
    #[inline]
    pub(crate) fn message(&mut self, kind: u8, write: impl FnOnce(&mut Self)) {
        let len_at = self.buf.len().saturating_add(1);
        // Reserve one byte for the length, which is enough for most messages.
        self.put(&[kind, 0]);
        let start = self.buf.len();
        write(self);
        let len = self.buf.len().saturating_sub(start) as u64;
        match self.buf.get_mut(len_at) {
            Some(byte) if len < CONTINUES.into() => *byte = low_byte(len),
            _ => self.insert_long_len(len_at, len),
        }
    }

    /// Stores a length of several bytes at `at`, where one byte is reserved.
    fn insert_long_len(&mut self, at: usize, len: u64) {
        let end = self.buf.len();
        // Append the other bytes, then rotate them to the front of the fields.
        self.varint(len >> 7);
        let added = self.buf.len().saturating_sub(end);
        if let Some([first, rest @ ..]) = self.buf.get_mut(at..) {
            *first = low_byte(len) | CONTINUES;
            rest.rotate_right(added);
        }
    }

    /// Returns whether everything was appended. Otherwise the buffer may end with a part of a value.
    pub(crate) const fn fits(&self) -> bool {
        self.fits
    }
}

fn low_byte(number: u64) -> u8 {
    let [low, ..] = number.to_le_bytes();
    low
}

/// A value with exactly one encoding.
pub(crate) trait Fields<'a>: Sized {
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed>;
    fn write(&self, to: &mut Writer<'_>);
}

/// Encodes structs as their fields, in the order given here.
macro_rules! structs {
    ($($struct:ty { $($field:ident),+ })+) => {$(
        impl<'a> Fields<'a> for $struct {
            #[inline]
            fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
                Ok(Self { $($field: Fields::read(from)?),+ })
            }

            fn write(&self, to: &mut Writer<'_>) {
                $(self.$field.write(to);)+
            }
        }
    )+};
}

structs! {
    Ping { nonce, fingerprint }
    PingReq { nonce, target }
    Ack { nonce, fingerprint }
    Nack { nonce }
    Claim<'a> { name, addr, epoch, incarnation, status }
    Register<'a> { owner, epoch, key, stamp, value }
    Sync { fingerprint }
    Digest<'a> { sums }
    Want<'a> { buckets, sums }
    Coordinate { vector, height, adjustment, error }
    Challenge { nonce, cookie }
    Echo { cookie }
    Origin<'a> { cluster, name, epoch, incarnation, stamp }
}

/// Encodes identifiers as their bytes, without a length.
macro_rules! identifiers {
    ($($id:ident)+) => {$(
        impl<'a> Fields<'a> for $id {
            #[inline]
            fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
                Ok(Self::from_bytes(from.array()?))
            }

            fn write(&self, to: &mut Writer<'_>) {
                to.put(self.as_bytes());
            }
        }
    )+};
}

identifiers!(ClusterId MemberId Nonce Fingerprint Cookie Buckets);

impl<'a> Fields<'a> for AddrRef<'a> {
    #[inline(always)]
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(match from.varint()? {
            0 => Self::V4(from.array()?, Fields::read(from)?),
            1 => Self::V6(from.array()?, Fields::read(from)?),
            2 => Self::UnixPath(from.bytes()?),
            3 => Self::UnixAbstract(from.bytes()?),
            _ => return Err(Malformed::Meaningless),
        })
    }

    fn write(&self, to: &mut Writer<'_>) {
        match self {
            Self::V4(octets, port) => {
                to.varint(0);
                to.put(octets);
                port.write(to);
            }
            Self::V6(octets, port) => {
                to.varint(1);
                to.put(octets);
                port.write(to);
            }
            Self::UnixPath(path) => {
                to.varint(2);
                to.bytes(path);
            }
            Self::UnixAbstract(name) => {
                to.varint(3);
                to.bytes(name);
            }
        }
    }
}

impl<'a> Fields<'a> for Status {
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(match from.varint()? {
            0 => Self::Alive,
            1 => Self::Suspect { by: Fields::read(from)? },
            2 => Self::Dead { by: Fields::read(from)? },
            3 => Self::Left,
            _ => return Err(Malformed::Meaningless),
        })
    }

    fn write(&self, to: &mut Writer<'_>) {
        match self {
            Self::Alive => to.varint(0),
            Self::Suspect { by } => {
                to.varint(1);
                by.write(to);
            }
            Self::Dead { by } => {
                to.varint(2);
                by.write(to);
            }
            Self::Left => to.varint(3),
        }
    }
}

impl<'a> Fields<'a> for Epoch {
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Self::new(from.varint()?).ok_or(Malformed::Meaningless)
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.varint(self.get());
    }
}

impl<'a> Fields<'a> for Incarnation {
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        from.varint().map(Self::new)
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.varint(self.get());
    }
}

impl<'a> Fields<'a> for &'a str {
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        core::str::from_utf8(from.bytes()?).map_err(|_| Malformed::Meaningless)
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.bytes(self.as_bytes());
    }
}

impl<'a> Fields<'a> for &'a [u8] {
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        from.bytes()
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.bytes(self);
    }
}

impl<'a> Fields<'a> for Option<&'a [u8]> {
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        match from.byte()? {
            0 => Ok(None),
            1 => from.bytes().map(Some),
            _ => Err(Malformed::Meaningless),
        }
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.put(&[u8::from(self.is_some())]);
        if let Some(bytes) = self {
            to.bytes(bytes);
        }
    }
}

impl<'a> Fields<'a> for u64 {
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        from.varint()
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.varint(*self);
    }
}

impl<'a> Fields<'a> for u16 {
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        Self::try_from(from.varint()?).map_err(|_| Malformed::Meaningless)
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.varint((*self).into());
    }
}

impl<'a> Fields<'a> for f32 {
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        from.array().map(Self::from_le_bytes)
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.put(&self.to_le_bytes());
    }
}

impl<'a> Fields<'a> for [f32; DIMENSIONS] {
    #[inline]
    fn read(from: &mut Reader<'a>) -> Result<Self, Malformed> {
        let mut floats = [0.0; DIMENSIONS];
        for float in &mut floats {
            *float = Fields::read(from)?;
        }
        Ok(floats)
    }

    fn write(&self, to: &mut Writer<'_>) {
        to.put(self.map(f32::to_le_bytes).as_flattened());
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use proptest::prelude::*;

    use super::*;

    fn encode(room: usize, write: impl FnOnce(&mut Writer<'_>)) -> Option<Vec<u8>> {
        let mut buf = vec![];
        let mut writer = Writer::new(room, &mut buf);
        write(&mut writer);
        writer.fits().then_some(buf)
    }

    #[test]
    fn a_varint_takes_as_few_bytes_as_possible() {
        for (number, len) in [(0, 1), (127, 1), (128, 2), (16_383, 2), (16_384, 3), (u64::MAX, 10)] {
            let bytes = encode(10, |writer| writer.varint(number)).unwrap();
            assert_eq!(bytes.len(), len);
            assert_eq!(encode(len - 1, |writer| writer.varint(number)), None);
            let mut reader = Reader::new(&bytes);
            assert_eq!((reader.varint(), reader.rest()), (Ok(number), &[][..]));
        }
    }

    #[test]
    fn a_varint_beyond_64_bits_is_rejected() {
        for last in [0x02, 0x7f, 0xff] {
            let bytes = [&[0xff; 9][..], &[last, 0x00]].concat();
            assert_eq!(Reader::new(&bytes).varint(), Err(Malformed::Meaningless));
        }
    }

    #[test]
    fn a_message_with_a_long_length_fits_exactly_or_not_at_all() {
        for len in [0, 1, 127, 128, 300, 16_383, 16_384] {
            let content = vec![7; len];
            let whole = encode(usize::MAX, |writer| writer.bytes(&content)).unwrap();
            let whole = [&[5], &whole[..]].concat();
            let put = |room| encode(room, |writer| writer.message(5, |writer| writer.put(&content)));
            assert_eq!(put(whole.len()).as_ref(), Some(&whole));
            assert_eq!(put(whole.len() - 1), None);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn a_decoded_varint_has_one_encoding(bytes in prop::collection::vec(any::<u8>(), 0..12)) {
            let mut reader = Reader::new(&bytes);
            if let Ok(number) = reader.varint() {
                let read = bytes.len() - reader.rest().len();
                prop_assert_eq!(encode(10, |writer| writer.varint(number)).unwrap(), &bytes[..read]);
            }
        }
    }
}
