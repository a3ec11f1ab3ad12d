//! The messages that members exchange. The body of a frame is a sequence of them, each encoded as
//! `kind u8 · length varint · fields`.
//!
//! Because of the length, a receiver skips messages of unknown kinds, so kinds can be added later. Every accepted
//! message has exactly one encoding.

use alloc::vec::Vec;
use core::fmt;

use crate::addr::AddrRef;
use crate::id::{Fingerprint, MemberId, Nonce};
use crate::limits::{BUCKETS, NAME_MAX, REGISTER_KEY_MAX, REGISTER_VALUE_MAX, SUM_LEN};
use crate::replay::Cookie;
use crate::sequence::{Epoch, Incarnation};
use crate::wire::{Fields, Reader, Writer};

/// A message, borrowed from its frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message<'a> {
    /// Checks whether the receiver is alive. Answered with [`Ack`].
    Ping(Ping),
    /// Requests that the receiver ping another member. Answered with [`Ack`] or [`Nack`].
    PingReq(PingReq),
    /// Confirms that the sender, or the target of its [`PingReq`], is alive.
    Ack(Ack),
    /// Reports that the target of a [`PingReq`] did not respond in time.
    Nack(Nack),
    /// An update about a member.
    Claim(Claim<'a>),
    /// A key and value published by a member.
    Register(Register<'a>),
    /// Starts anti-entropy on a stream.
    Sync(Sync),
    /// Starts anti-entropy with a checksum of each bucket. Answered with the records of the buckets that differ and a
    /// [`Want`], or over a stream.
    Digest(Digest<'a>),
    /// Requests the records of some buckets.
    Want(Want<'a>),
    /// The network coordinate of the sender.
    Coordinate(Coordinate),
    /// Requests proof that the receiver is sending now, and receives at its address. Answered with [`Echo`].
    Challenge(Challenge),
    /// Answers a [`Challenge`].
    Echo(Echo),
}

/// Checks whether the receiver is alive. 16 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ping {
    /// Repeated in the [`Ack`].
    pub nonce: Nonce,
    /// Fingerprint of the sender's table.
    pub fingerprint: Fingerprint,
}

/// Requests that the receiver ping another member (SWIM §3.1). 16 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PingReq {
    /// Repeated in the [`Ack`] or [`Nack`].
    pub nonce: Nonce,
    /// Member to ping.
    pub target: MemberId,
}

/// Answers a [`Ping`], or a [`PingReq`] whose target responded. 16 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// Nonce of the request.
    pub nonce: Nonce,
    /// Fingerprint of the sender's table.
    pub fingerprint: Fingerprint,
}

/// Answers a [`PingReq`] whose target did not respond. It shows the requester that its own connection works
/// (Lifeguard's local health awareness). 8 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Nack {
    /// Nonce of the request.
    pub nonce: Nonce,
}

/// An update about a member: its address and status. At most 392 bytes.
///
/// Claims about the same name are ordered by epoch, then incarnation, then state; the largest takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim<'a> {
    /// Name of the member: 1 to [`NAME_MAX`] bytes.
    // No id beside it: that would take eight bytes more, and hashing the name takes a few nanoseconds.
    pub name: &'a str,
    /// Address where the member listens.
    pub addr: AddrRef<'a>,
    /// Epoch of the member.
    pub epoch: Epoch,
    /// Incarnation of the member in that epoch.
    pub incarnation: Incarnation,
    /// Status of the member.
    pub status: Status,
}

/// The status of a member, with the member that reported a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Status {
    /// The member responds.
    Alive,
    /// The member did not respond to a probe, and can still refute the suspicion.
    Suspect {
        /// Member that suspects it.
        by: MemberId,
    },
    /// The member did not refute a suspicion in time.
    Dead {
        /// Member that declared it dead.
        by: MemberId,
    },
    /// The member left the cluster.
    Left,
}

impl Status {
    /// Returns the status without the reporting member.
    #[must_use]
    pub const fn state(&self) -> State {
        match self {
            Self::Alive => State::Alive,
            Self::Suspect { .. } => State::Suspect,
            Self::Dead { .. } => State::Dead,
            Self::Left => State::Left,
        }
    }
}

/// The state of a member, in the order of precedence: of two claims with the same epoch and incarnation, the one with
/// the larger state takes precedence.
///
/// In the SWIM paper a Confirm overrides everything. Here a dead member can return with a larger incarnation or epoch,
/// because those are compared first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
pub enum State {
    /// See [`Status::Alive`].
    Alive,
    /// See [`Status::Suspect`].
    Suspect,
    /// See [`Status::Dead`].
    Dead,
    /// See [`Status::Left`].
    Left,
}

/// Prints the name that metrics and JSON have: `alive`, `suspect`, `failed` or `left`.
impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Alive => "alive",
            Self::Suspect => "suspect",
            Self::Dead => "failed",
            Self::Left => "left",
        })
    }
}

/// A key and value that a member publishes to the cluster. At most 854 bytes.
///
/// Of two registers with the same owner, epoch and key, the one with the larger stamp takes precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Register<'a> {
    /// Name of the member that publishes it: 1 to [`NAME_MAX`] bytes.
    pub owner: &'a str,
    /// Epoch in which the owner wrote it.
    pub epoch: Epoch,
    /// 1 to [`REGISTER_KEY_MAX`] bytes.
    pub key: &'a str,
    /// Number of the write, counted by the owner.
    pub stamp: u64,
    /// Up to [`REGISTER_VALUE_MAX`] bytes; `None` is a tombstone for a key that the owner removed.
    pub value: Option<&'a [u8]>,
}

/// Starts anti-entropy on a stream, in which two members compare their tables. 8 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sync {
    /// Fingerprint of the sender's table.
    pub fingerprint: Fingerprint,
}

/// The checksums of all buckets of the sender's table. 514 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest<'a> {
    /// One checksum of [`SUM_LEN`] bytes, big endian, for each bucket in order.
    pub sums: &'a [u8],
}

impl Digest<'_> {
    /// Returns each bucket with its checksum.
    pub fn sums(&self) -> impl Iterator<Item = (Bucket, u32)> {
        Bucket::all().zip(decode_sums(self.sums))
    }
}

/// Requests the records of some buckets, if their checksums differ at the receiver. At most 530 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Want<'a> {
    /// Requested buckets.
    pub buckets: Buckets,
    /// One checksum of [`SUM_LEN`] bytes, big endian, for each requested bucket in order. They are from the sender's
    /// table.
    pub sums: &'a [u8],
}

impl Want<'_> {
    /// Returns each requested bucket with its checksum.
    pub fn sums(&self) -> impl Iterator<Item = (Bucket, u32)> {
        self.buckets.iter().zip(decode_sums(self.sums))
    }
}

fn decode_sums(sums: &[u8]) -> impl Iterator<Item = u32> {
    sums.as_chunks::<SUM_LEN>()
        .0
        .iter()
        .map(|sum| sum.iter().fold(0, |sum, &byte| sum << 8 | u32::from(byte)))
}

/// A part of a member's table, selected by a hash of the name, so that anti-entropy compares tables part by part. There
/// are [`BUCKETS`] of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Bucket(u8);

impl Bucket {
    /// Returns the bucket of a member: the low seven bits of the first byte of its id.
    #[must_use]
    pub const fn of(id: MemberId) -> Self {
        let [first, ..] = *id.as_bytes();
        Self(first & 0x7f)
    }

    /// Returns all buckets in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..BUCKETS).filter_map(|number| u8::try_from(number).ok()).map(Self)
    }

    /// Returns the number of the bucket, below [`BUCKETS`].
    #[must_use]
    pub const fn number(self) -> usize {
        self.0 as usize
    }

    const fn bit(self) -> u128 {
        1 << self.0
    }
}

/// A set of buckets. On the wire 16 bytes, with bucket 0 in the lowest bit of the last byte.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Buckets([u8; 16]);

impl Buckets {
    /// The set of all buckets.
    pub const ALL: Self = Self([0xff; 16]);

    /// Returns the buckets of the set in order.
    pub fn iter(mut self) -> impl Iterator<Item = Bucket> {
        core::iter::from_fn(move || {
            let first = self.first()?;
            self.remove(first);
            Some(first)
        })
    }

    /// Returns the bucket with the smallest number.
    #[must_use]
    pub fn first(self) -> Option<Bucket> {
        let number = u8::try_from(self.bits().trailing_zeros()).ok()?;
        (usize::from(number) < BUCKETS).then_some(Bucket(number))
    }

    /// Returns the number of buckets in the set.
    #[must_use]
    pub const fn len(self) -> usize {
        self.bits().count_ones() as usize
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.bits() == 0
    }

    /// Returns whether the set contains a bucket.
    #[must_use]
    pub const fn contains(self, bucket: Bucket) -> bool {
        self.bits() & bucket.bit() != 0
    }

    /// Adds a bucket.
    pub const fn insert(&mut self, bucket: Bucket) {
        self.0 = (self.bits() | bucket.bit()).to_be_bytes();
    }

    /// Removes a bucket.
    pub const fn remove(&mut self, bucket: Bucket) {
        self.0 = (self.bits() & !bucket.bit()).to_be_bytes();
    }

    pub(crate) const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    pub(crate) const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    const fn bits(self) -> u128 {
        u128::from_be_bytes(self.0)
    }
}

impl FromIterator<Bucket> for Buckets {
    fn from_iter<I: IntoIterator<Item = Bucket>>(buckets: I) -> Self {
        let mut set = Self::default();
        buckets.into_iter().for_each(|bucket| set.insert(bucket));
        set
    }
}

impl fmt::Debug for Buckets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter().map(Bucket::number)).finish()
    }
}

/// Number of dimensions of the vector of a [`Coordinate`].
pub const DIMENSIONS: usize = 8;

/// A Vivaldi network coordinate: the distance between two coordinates estimates the round-trip time. 44 bytes, with
/// times in seconds.
///
/// Follows an [`Ack`], whose round trip the receiver has measured. The codec accepts any floats, including NaN, and
/// compares them by their bits; the receiver must check them.
#[derive(Clone, Copy, Debug)]
pub struct Coordinate {
    /// Position of the member's access to the network core.
    pub vector: [f32; DIMENSIONS],
    /// Latency between the member and the network core.
    pub height: f32,
    /// Half of the average by which recent round trips of the sender exceeded their estimates.
    pub adjustment: f32,
    /// Estimated relative error of the coordinate.
    pub error: f32,
}

impl Coordinate {
    /// Creates a coordinate from the bits of its floats: vector, height, adjustment, error.
    #[must_use]
    pub fn from_bits(bits: [u32; DIMENSIONS + 3]) -> Self {
        let [a, b, c, d, e, f, g, h, height, adjustment, error] = bits.map(f32::from_bits);
        Self { vector: [a, b, c, d, e, f, g, h], height, adjustment, error }
    }

    /// Returns the bits of its floats; see [`from_bits`](Self::from_bits).
    #[must_use]
    pub fn bits(&self) -> [u32; DIMENSIONS + 3] {
        let [a, b, c, d, e, f, g, h] = self.vector;
        [a, b, c, d, e, f, g, h, self.height, self.adjustment, self.error].map(f32::to_bits)
    }
}

impl PartialEq for Coordinate {
    fn eq(&self, other: &Self) -> bool {
        self.bits() == other.bits()
    }
}

impl Eq for Coordinate {}

/// Requests proof that the receiver is sending now, and receives at its address. It is the only response to an unknown
/// sender. 16 bytes, like a ping, so that it cannot be used for amplification.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Challenge {
    /// Nonce of the [`Ping`] or [`PingReq`] that it answers, or 0. It proves that the challenge itself is not a replay.
    pub nonce: Nonce,
    /// Repeated in the [`Echo`].
    pub cookie: Cookie,
}

/// Answers a [`Challenge`]. 8 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Echo {
    /// Cookie of the challenge.
    pub cookie: Cookie,
}

// The fields of messages are public, so lengths are checked when writing as well as when reading. Messages without a
// method here have a fixed length.

impl Claim<'_> {
    pub(crate) fn is_within_limits(&self) -> bool {
        (1..=NAME_MAX).contains(&self.name.len()) && self.addr.check().is_ok()
    }
}

impl Register<'_> {
    pub(crate) fn is_within_limits(&self) -> bool {
        (1..=NAME_MAX).contains(&self.owner.len())
            && (1..=REGISTER_KEY_MAX).contains(&self.key.len())
            && self.value.is_none_or(|value| value.len() <= REGISTER_VALUE_MAX)
    }
}

impl Digest<'_> {
    pub(crate) fn is_within_limits(&self) -> bool {
        self.sums.len() == BUCKETS * SUM_LEN
    }
}

impl Want<'_> {
    pub(crate) fn is_within_limits(&self) -> bool {
        self.sums.len() == self.buckets.len().saturating_mul(SUM_LEN)
    }
}

/// Kinds of messages.
///
/// A new kind takes the next number of its group: probes 1 to 15, knowledge about members 16 to 31, anti-entropy 32 to
/// 47, coordinates 48 to 63, links 64 to 79, and proofs (of addresses and identities) 80 to 95. Other numbers are
/// unassigned.
mod kind {
    pub(super) const PING: u8 = 1;
    pub(super) const PING_REQ: u8 = 2;
    pub(super) const ACK: u8 = 3;
    pub(super) const NACK: u8 = 4;
    pub(super) const CLAIM: u8 = 16;
    pub(super) const REGISTER: u8 = 17;
    pub(super) const SYNC: u8 = 32;
    pub(super) const DIGEST: u8 = 33;
    pub(super) const WANT: u8 = 34;
    pub(super) const COORDINATE: u8 = 48;
    pub(super) const CHALLENGE: u8 = 80;
    pub(super) const ECHO: u8 = 81;
}

/// Defines an iterator over the messages that `$read` decodes. It skips kinds for which `$read` returns `None`, and
/// ends after the first malformed message, because the start of the next one is then unknown.
macro_rules! messages {
    ($(#[$doc:meta])+ $vis:vis $messages:ident<$body:lifetime>: $message:ty = $(#[$inline:meta])? $read:path) => {
        $(#[$doc])+
        #[derive(Clone, Debug)]
        $vis struct $messages<$body> {
            rest: &$body [u8],
        }

        impl<$body> $messages<$body> {
            /// Creates the iterator. `body` may be any bytes; they are decoded during the iteration.
            #[must_use]
            $vis const fn new(body: &$body [u8]) -> Self {
                Self { rest: body }
            }

            // Inlined, because returning a message from each function would copy it, and it is large.
            #[inline(always)]
            fn next_known(&mut self) -> Result<Option<$message>, $crate::message::Malformed> {
                while let Some((&kind, rest)) = self.rest.split_first() {
                    let (fields, rest) = $crate::message::split_fields(rest)?;
                    self.rest = rest;
                    if let Some(message) = $read(kind, fields)? {
                        return Ok(Some(message));
                    }
                }
                Ok(None)
            }
        }

        impl<$body> Iterator for $messages<$body> {
            type Item = Result<$message, $crate::message::Malformed>;

            $(#[$inline])?
            fn next(&mut self) -> Option<Self::Item> {
                let next = self.next_known().transpose();
                if let Some(Err(_)) = next {
                    self.rest = &[];
                }
                next
            }
        }

        impl core::iter::FusedIterator for $messages<'_> {}
    };
}
pub(crate) use messages;

messages! {
    /// An iterator over the messages of a frame's body, in the order in which they were written.
    ///
    /// Skips messages of unknown kinds, and ends after the first malformed message.
    pub Messages<'a>: Message<'a> = read
}

/// The error when decoding a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Malformed {
    /// The body or the message ends within a field.
    #[error("the message is truncated")]
    Truncated,
    /// The message has bytes after its last field.
    #[error("the message has trailing bytes")]
    TrailingBytes,
    /// A number is not encoded in as few bytes as possible.
    #[error("a number is not encoded in the shortest form")]
    Overlong,
    /// A length is outside its [limit](crate::limits), the path of a Unix socket contains a NUL, or an IPv4 address is
    /// mapped into IPv6.
    #[error("a length is outside its limit")]
    OverLimit,
    /// A field has an invalid value: text that is not UTF-8, an unknown variant, or a number that is too large.
    #[error("a field has an invalid value")]
    Meaningless,
}

/// Appends `message` if it is within the [`limits`](crate::limits) and takes at most `room` bytes, with its kind and
/// length. Otherwise returns `false` and leaves `buf` unchanged.
pub(crate) fn write(message: &Message<'_>, room: usize, buf: &mut Vec<u8>) -> bool {
    let start = buf.len();
    let is_written = match message {
        Message::Ping(ping) => write_fields(kind::PING, ping, room, buf),
        Message::PingReq(request) => write_fields(kind::PING_REQ, request, room, buf),
        Message::Ack(ack) => write_fields(kind::ACK, ack, room, buf),
        Message::Nack(nack) => write_fields(kind::NACK, nack, room, buf),
        Message::Claim(claim) => claim.is_within_limits() && write_fields(kind::CLAIM, claim, room, buf),
        Message::Register(register) => {
            register.is_within_limits() && write_fields(kind::REGISTER, register, room, buf)
        }
        Message::Sync(sync) => write_fields(kind::SYNC, sync, room, buf),
        Message::Digest(digest) => digest.is_within_limits() && write_fields(kind::DIGEST, digest, room, buf),
        Message::Want(want) => want.is_within_limits() && write_fields(kind::WANT, want, room, buf),
        Message::Coordinate(coordinate) => write_fields(kind::COORDINATE, coordinate, room, buf),
        Message::Challenge(challenge) => write_fields(kind::CHALLENGE, challenge, room, buf),
        Message::Echo(echo) => write_fields(kind::ECHO, echo, room, buf),
    };
    if !is_written {
        buf.truncate(start);
    }
    is_written
}

/// Appends a message with these fields. Returns `false` if it does not fit; then `buf` may end with a part of it.
pub(crate) fn write_fields<'a>(kind: u8, fields: &impl Fields<'a>, room: usize, buf: &mut Vec<u8>) -> bool {
    let mut writer = Writer::new(room, buf);
    writer.message(kind, |writer| fields.write(writer));
    writer.fits()
}

/// Decodes a message from its fields. Returns `None` for an unknown kind.
// Inlined into `Messages::next`, like the functions below; see `next_known`.
#[inline(always)]
pub(crate) fn read(kind: u8, fields: &[u8]) -> Result<Option<Message<'_>>, Malformed> {
    Ok(Some(match kind {
        kind::PING => Message::Ping(read_fields(fields)?),
        kind::PING_REQ => Message::PingReq(read_fields(fields)?),
        kind::ACK => Message::Ack(read_fields(fields)?),
        kind::NACK => Message::Nack(read_fields(fields)?),
        kind::CLAIM => Message::Claim(read_limited(fields, Claim::is_within_limits)?),
        kind::REGISTER => Message::Register(read_limited(fields, Register::is_within_limits)?),
        kind::SYNC => Message::Sync(read_fields(fields)?),
        kind::DIGEST => Message::Digest(read_limited(fields, Digest::is_within_limits)?),
        kind::WANT => Message::Want(read_limited(fields, Want::is_within_limits)?),
        kind::COORDINATE => Message::Coordinate(read_fields(fields)?),
        kind::CHALLENGE => Message::Challenge(read_fields(fields)?),
        kind::ECHO => Message::Echo(read_fields(fields)?),
        _ => return Ok(None),
    }))
}

#[inline(always)]
fn read_limited<'a, T: Fields<'a>>(
    bytes: &'a [u8],
    is_within_limits: fn(&T) -> bool,
) -> Result<T, Malformed> {
    read_fields(bytes).and_then(|value| is_within_limits(&value).then_some(value).ok_or(Malformed::OverLimit))
}

#[inline(always)]
pub(crate) fn read_fields<'a, T: Fields<'a>>(bytes: &'a [u8]) -> Result<T, Malformed> {
    let mut reader = Reader::new(bytes);
    let value = T::read(&mut reader)?;
    reader.rest().is_empty().then_some(value).ok_or(Malformed::TrailingBytes)
}

/// Splits `length varint · fields` into the fields and the bytes after them.
pub(crate) fn split_fields(body: &[u8]) -> Result<(&[u8], &[u8]), Malformed> {
    let mut reader = Reader::new(body);
    let fields = reader.bytes()?;
    Ok((fields, reader.rest()))
}
