//! Frames: the header, reading it, building a frame within a budget, and splitting a stream into frames.

use alloc::vec::Vec;
use core::{fmt, mem};

use crate::id::{ClusterId, Destination, MemberId};
use crate::key::KeyId;
use crate::message::{self, Message, Messages};
use crate::rekey::{REKEYED, Volume};
use crate::seal::{CHECKSUM_LEN, PAIR, Seal, SealKind};
use crate::sequence::{Epoch, Sequence};
use crate::wire::Writer;

/// Length of the header of a frame, in bytes.
pub const HEADER_LEN: usize = 36;
/// Position of epoch and sequence in the header, which form the nonce of a cipher.
pub(crate) const NONCE_AT: usize = 20;

/// Position of the byte with version and seal in the header.
const SEAL_AT: usize = 2;

const MAGIC: [u8; 2] = *b"SW";
const VERSION: u8 = 1;

/// The sender, destination and sequence of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// Cluster of the sender and the receiver.
    pub cluster: ClusterId,
    /// Member that sent the frame.
    pub sender: MemberId,
    /// Current epoch of the sender.
    pub epoch: Epoch,
    /// Number of the frame within the epoch. Receivers detect replays by it.
    pub sequence: Sequence,
    /// Member that should receive the frame.
    pub destination: Destination,
}

impl Header {
    /// Returns the sender in the header of a frame without opening the frame, so without authentication. `None` if the
    /// bytes do not start with a valid header.
    #[must_use]
    pub fn claimed_sender(frame: &[u8]) -> Option<MemberId> {
        Envelope::read(frame).ok().map(|envelope| envelope.header.sender)
    }

    /// Returns the destination that the bytes name, if they start with a valid header. The result is not authenticated.
    #[must_use]
    pub fn claimed_destination(frame: &[u8]) -> Option<Destination> {
        Envelope::read(frame).ok().map(|envelope| envelope.header.destination)
    }

    /// Returns whether a frame is sealed with a key that only its sender and its receiver have, which then proves who
    /// sent it. Other frames can be sealed by any member in any name.
    ///
    /// The bytes must start with a valid header. The result is authenticated once the frame was
    /// [opened](crate::Keyring::open).
    // Inlined, because receivers call it for every frame.
    #[inline]
    #[must_use]
    pub fn is_of_pair(frame: &[u8]) -> bool {
        frame.get(SEAL_AT).is_some_and(|seal| seal & PAIR != 0)
    }
}

/// A frame with a valid tag, returned by [`Keyring::open`](crate::Keyring::open).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// Sender, destination and sequence.
    pub header: Header,
    /// Encoded messages, decrypted.
    pub body: &'a [u8],
    /// Key that sealed the frame; `None` for a plain frame, which is not authenticated.
    pub key: Option<KeyId>,
}

impl<'a> Frame<'a> {
    /// Returns the messages of the body, in the order in which they were written.
    #[must_use]
    pub const fn messages(&self) -> Messages<'a> {
        Messages::new(self.body)
    }
}

/// The first [`HEADER_LEN`] bytes of a frame: the [`Header`], and how the frame is sealed.
pub(crate) struct Envelope {
    pub(crate) seal: SealKind,
    /// Whether the subkey also depends on the sequence; see [`crate::rekey`].
    pub(crate) is_rekeyed: bool,
    pub(crate) key: KeyId,
    pub(crate) header: Header,
}

impl Envelope {
    pub(crate) fn write(&self, buf: &mut Vec<u8>) {
        let Header { cluster, sender, epoch, sequence, destination } = &self.header;
        let mut bytes = [0; HEADER_LEN];
        let rest = &mut &mut bytes[..];
        put(rest, MAGIC);
        let rekeyed = if self.is_rekeyed { REKEYED } else { 0 };
        put(rest, [(VERSION << 4) | rekeyed | self.seal.nibble(), self.key.get()]);
        put(rest, *cluster.as_bytes());
        put(rest, *sender.as_bytes());
        put(rest, epoch.to_be_bytes());
        put(rest, sequence.to_be_bytes());
        put(rest, *destination.as_bytes());
        buf.extend_from_slice(&bytes);
    }

    pub(crate) fn read(frame: &[u8]) -> Result<Self, OpenError> {
        if *frame.first_chunk().ok_or(OpenError::TooShort)? != MAGIC {
            return Err(OpenError::BadMagic);
        }
        // With a fixed length, the compiler removes the length checks below.
        let header: &[u8; HEADER_LEN] = frame.first_chunk().ok_or(OpenError::TooShort)?;
        let bytes = &mut header.as_slice();
        let _magic: [u8; MAGIC.len()] = take(bytes)?;
        let [version_and_seal, key] = take(bytes)?;
        if version_and_seal >> 4 != VERSION {
            return Err(OpenError::UnknownVersion);
        }
        let seal = SealKind::from_nibble(version_and_seal & 0xf & !REKEYED).ok_or(OpenError::UnknownSeal)?;
        let is_rekeyed = version_and_seal & REKEYED != 0;
        let key = KeyId::new(key);
        if seal == SealKind::Plain && key != KeyId::NONE || is_rekeyed && !seal.encrypts() {
            return Err(OpenError::UnknownSeal);
        }
        Ok(Self {
            seal,
            is_rekeyed,
            key,
            header: Header {
                cluster: ClusterId::from_bytes(take(bytes)?),
                sender: MemberId::from_bytes(take(bytes)?),
                epoch: Epoch::from_be_bytes(take(bytes)?),
                sequence: Sequence::from_be_bytes(take(bytes)?).ok_or(OpenError::BadSequence)?,
                destination: Destination::from_bytes(take(bytes)?),
            },
        })
    }
}

fn put<const N: usize>(bytes: &mut &mut [u8], field: [u8; N]) {
    if let Some((head, tail)) = mem::take(bytes).split_first_chunk_mut() {
        *head = field;
        *bytes = tail;
    }
}

// Inlined, so that the compiler sees the length of `bytes`.
#[inline(always)]
fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N], OpenError> {
    let (head, tail) = bytes.split_first_chunk().ok_or(OpenError::TooShort)?;
    *bytes = tail;
    Ok(*head)
}

/// The error when opening a frame. The content of such a frame must not be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The frame is shorter than a header and a tag.
    #[error("too short for a frame")]
    TooShort,
    /// The bytes do not start with "SW": another program sends to this address.
    #[error("not a swim frame")]
    BadMagic,
    /// The frame has another version of this protocol.
    #[error("unknown protocol version")]
    UnknownVersion,
    /// The type of the seal is unknown, a plain frame has a key id, or the certificate of the sender is needed but not
    /// known; see [`Header::is_of_pair`].
    #[error("unknown seal")]
    UnknownSeal,
    /// The sequence is 0, which is not valid.
    #[error("invalid sequence 0")]
    BadSequence,
    /// The frame belongs to another cluster.
    #[error("frame of another cluster")]
    ForeignCluster,
    /// The frame is plain, and the keyring accepts only sealed ones.
    #[error("plain frame, but only sealed frames are accepted")]
    PlainRefused,
    /// The frame is sealed, and the keyring has no keys.
    #[error("sealed frame, but no key is configured")]
    SealedRefused,
    /// The keyring has no key with this id for the suite of the frame.
    #[error("sealed with the unknown key {0}")]
    UnknownKey(KeyId),
    /// The tag is invalid: the frame was corrupted, forged, or sealed with another key that has the same id.
    #[error("invalid tag: the frame was corrupted, forged, or sealed with another key")]
    BadTag,
}

/// The seal for one frame, and the volume to which the frame adds.
pub(crate) struct Sealer<'k> {
    pub(crate) seal: Seal<'k>,
    pub(crate) volume: &'k mut Volume,
}

/// Builds a frame in a buffer of the caller. Created by [`Keyring::frame`](crate::Keyring::frame).
///
/// Dropping the writer without [`seal`](Self::seal) restores the buffer.
#[must_use = "dropping an unsealed frame removes it from the buffer"]
pub struct FrameWriter<'k> {
    seal: Seal<'k>,
    volume: &'k mut Volume,
    buf: &'k mut Vec<u8>,
    /// Length to which the buffer is truncated on drop.
    keep: usize,
    /// Start of the frame: equal to `keep`, or after the length prefix on a stream.
    frame: usize,
    /// Start of the body.
    body: usize,
    /// Maximum length of the buffer before the tag.
    limit: usize,
}

/// A position in a frame; see [`FrameWriter::mark`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mark(usize);

impl<'k> FrameWriter<'k> {
    pub(crate) fn datagram(seal: Sealer<'k>, header: &Header, budget: usize, buf: &'k mut Vec<u8>) -> Self {
        let start = buf.len();
        Self::new(seal, header, budget, start, buf)
    }

    pub(crate) fn stream(seal: Sealer<'k>, header: &Header, budget: usize, buf: &'k mut Vec<u8>) -> Self {
        let start = buf.len();
        buf.extend_from_slice(&[0; STREAM_PREFIX_LEN]);
        Self::new(seal, header, budget, start, buf)
    }

    fn new(sealer: Sealer<'k>, header: &Header, budget: usize, keep: usize, buf: &'k mut Vec<u8>) -> Self {
        let Sealer { seal, volume } = sealer;
        let frame = buf.len();
        let is_rekeyed = volume.is_spent() && seal.kind().encrypts();
        Envelope { seal: seal.kind(), is_rekeyed, key: seal.key_id(), header: *header }.write(buf);
        // The length prefix on a stream has 32 bits. The limits of the ciphers are higher.
        let budget = budget.min(u32::MAX as usize);
        let limit = frame.saturating_add(budget.saturating_sub(seal.kind().tag_len()));
        Self { seal, volume, keep, frame, body: buf.len(), limit, buf }
    }

    /// Appends a message. Returns `false`, and appends nothing, if it does not fit the budget or exceeds the
    /// [`limits`](crate::limits) that every receiver enforces.
    #[must_use]
    pub fn push(&mut self, message: &Message<'_>) -> bool {
        message::write(message, self.remaining(), self.buf)
    }

    /// Appends a message of an unassigned kind, which receivers must skip. For tests of forward compatibility.
    #[cfg(buggify)]
    #[must_use]
    pub fn push_reserved(&mut self, kind: u8, fields: &[u8]) -> bool {
        self.append(|writer| writer.message(kind, |writer| writer.put(fields)))
    }

    /// Appends the output of `write`. Returns `false`, and appends nothing, if it does not fit the budget.
    pub(crate) fn append(&mut self, write: impl FnOnce(&mut Writer<'_>)) -> bool {
        let start = self.buf.len();
        let mut writer = Writer::new(self.remaining(), self.buf);
        write(&mut writer);
        let fits = writer.fits();
        if !fits {
            self.buf.truncate(start);
        }
        fits
    }

    /// Returns the number of bytes left in the budget. A message takes two to six bytes besides its fields.
    #[must_use]
    pub fn remaining(&self) -> usize {
        self.limit.saturating_sub(self.buf.len())
    }

    /// Returns whether the frame has no messages.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.buf.len() == self.body
    }

    /// Returns the current end of the frame, for [`rollback`](Self::rollback).
    #[must_use]
    pub fn mark(&self) -> Mark {
        Mark(self.buf.len())
    }

    /// Removes all messages appended since `mark`, which must be from this frame.
    pub fn rollback(&mut self, mark: Mark) {
        self.buf.truncate(mark.0.max(self.body));
    }

    /// Encrypts the body if the suite does, appends the tag, and leaves the finished frame at the end of the buffer.
    pub fn seal(mut self) {
        self.seal.close(self.frame, self.buf);
        self.volume.add(self.buf.len().saturating_sub(self.frame));
        if self.frame > self.keep {
            let len = self.buf.len().saturating_sub(self.frame);
            let len = u32::try_from(len).unwrap_or(u32::MAX).to_be_bytes();
            let prefix = self.buf.get_mut(self.keep..self.frame).unwrap_or_default();
            prefix.iter_mut().zip(len).for_each(|(to, from)| *to = from);
        }
        self.keep = self.buf.len();
    }
}

impl Drop for FrameWriter<'_> {
    fn drop(&mut self) {
        self.buf.truncate(self.keep);
    }
}

impl fmt::Debug for FrameWriter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FrameWriter").field("remaining", &self.remaining()).finish_non_exhaustive()
    }
}

/// Length of the prefix, in bytes: a big-endian `u32` with the length of the frame, which does not include the prefix.
pub const STREAM_PREFIX_LEN: usize = 4;

/// Length of the shortest frame, which is plain and empty.
const FRAME_MIN: usize = HEADER_LEN + CHECKSUM_LEN;

/// Splits the bytes of a stream into frames.
#[derive(Clone, Debug)]
pub struct StreamDecoder {
    buf: Vec<u8>,
    /// Start of the next frame in `buf`, including its prefix.
    start: usize,
    max_frame: usize,
    failed: Option<BadFrameLength>,
}

impl StreamDecoder {
    /// Creates a decoder for frames of at most `max_frame` bytes; see
    /// [`STREAM_FRAME_MAX`](crate::limits::STREAM_FRAME_MAX).
    #[must_use]
    pub const fn new(max_frame: usize) -> Self {
        Self { buf: Vec::new(), start: 0, max_frame, failed: None }
    }

    /// Appends received bytes.
    ///
    /// Call [`next_frame`](Self::next_frame) until it returns `None` before the next `push`, so that at most one frame
    /// and one push are buffered. Memory grows with the received bytes, and not with the length that a prefix
    /// announces.
    pub fn push(&mut self, bytes: &[u8]) {
        if self.failed.is_some() {
            return;
        }
        // Compact only when the consumed part is at least as long as the rest, so that no more bytes are moved than
        // were consumed.
        if self.start >= self.buffered() {
            self.buf.drain(..self.start);
            self.start = 0;
        }
        self.buf.extend_from_slice(bytes);
    }

    /// Returns the next complete frame without its prefix; `None` until more bytes are received.
    ///
    /// # Errors
    ///
    /// [`BadFrameLength`] if a prefix announces an invalid length. The start of the next frame is then unknown, so all
    /// further calls return the same error: close the stream.
    pub fn next_frame(&mut self) -> Result<Option<&mut [u8]>, BadFrameLength> {
        if let Some(error) = self.failed {
            return Err(error);
        }
        let rest = self.buf.get(self.start..).unwrap_or_default();
        let Some(prefix) = rest.first_chunk() else { return Ok(None) };
        let announced = u32::from_be_bytes(*prefix);
        let len = usize::try_from(announced).unwrap_or(usize::MAX);
        if !(FRAME_MIN..=self.max_frame).contains(&len) {
            let error = BadFrameLength { announced, max: self.max_frame };
            *self = Self { failed: Some(error), ..Self::new(self.max_frame) };
            return Err(error);
        }
        let from = self.start.saturating_add(STREAM_PREFIX_LEN);
        let to = from.saturating_add(len);
        let frame = self.buf.get_mut(from..to);
        if frame.is_some() {
            self.start = to;
        }
        Ok(frame)
    }

    /// Returns the number of bytes received but not yet returned as frames. If it is not 0 at the end of a stream, the
    /// stream was truncated.
    #[must_use]
    pub fn buffered(&self) -> usize {
        self.buf.len().saturating_sub(self.start)
    }

    /// Returns the bytes received but not yet returned as frames, to continue with another protocol on the same stream.
    #[must_use]
    pub fn into_rest(mut self) -> Vec<u8> {
        self.buf.drain(..self.start.min(self.buf.len()));
        self.buf
    }
}

/// The error when a stream announces a frame shorter than any valid one, or longer than the receiver accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid frame length {announced}: expected {FRAME_MIN} to {max} bytes")]
pub struct BadFrameLength {
    /// Announced length in bytes.
    pub announced: u32,
    /// Maximum accepted length in bytes.
    pub max: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_announced_length_allocates_nothing() {
        let mut decoder = StreamDecoder::new(4 << 20);
        decoder.push(&(4u32 << 20).to_be_bytes());
        assert_eq!(decoder.next_frame(), Ok(None));
        assert!(decoder.buf.capacity() < 64);
    }

    #[test]
    fn consumed_frames_do_not_accumulate() {
        let mut decoder = StreamDecoder::new(FRAME_MIN);
        let mut stream = 40u32.to_be_bytes().to_vec();
        stream.extend([0; FRAME_MIN]);
        for _ in 0..1000 {
            decoder.push(&stream);
            assert!(decoder.next_frame().unwrap().is_some());
        }
        assert!(decoder.buf.capacity() <= 4 * stream.len());
    }

    #[test]
    fn after_an_error_no_bytes_are_buffered() {
        let mut decoder = StreamDecoder::new(100);
        decoder.push(&[0xff; 64]);
        assert!(decoder.next_frame().is_err());
        decoder.push(&[0; 64]);
        assert_eq!((decoder.buffered(), decoder.buf.capacity()), (0, 0));
    }
}
