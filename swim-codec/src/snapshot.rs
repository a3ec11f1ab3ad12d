//! Snapshots: the table of a member, stored for its next start.
//!
//! ```text
//! ┌──────────┬─────────┬──────────┬──────────────────┬──────────┐
//! │ SWIMSNAP │ version │ origin   │ records          │ CRC-32C  │
//! │ 8 bytes  │ u8, 1   │          │                  │ 4 bytes  │
//! └──────────┴─────────┴──────────┴──────────────────┴──────────┘
//! ```
//!
//! Origin and records are encoded like the [messages](crate::Messages) of a frame. The checksum covers everything
//! before it. It detects corruption, but does not authenticate: store a snapshot where only its owner can write.

use alloc::vec::Vec;
use core::fmt;

use crate::addr::AddrRef;
use crate::channel::{ChannelMessage, ChannelMessages, ChannelRecord};
use crate::id::ClusterId;
use crate::identity::{Proof, Proofs};
use crate::limits::NAME_MAX;
use crate::message::{self, Claim, Malformed, Message, Register};
use crate::seal::{CHECKSUM_LEN, checksum};
use crate::sequence::{Epoch, Incarnation};
use crate::wire::Writer;

const MAGIC: [u8; 8] = *b"SWIMSNAP";
const VERSION: u8 = 1;
/// Length of magic and version, in bytes.
const HEAD_LEN: usize = MAGIC.len() + 1;

/// Kinds of records. Claims and registers have the kinds of their messages.
mod kind {
    pub(super) const ORIGIN: u8 = 1;
    pub(super) const SEED: u8 = 2;
    pub(super) const PLAIN_TAGS: u8 = 19;
}

/// The member that took a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin<'a> {
    /// Cluster of the member.
    pub cluster: ClusterId,
    /// Name of the member: 1 to [`NAME_MAX`] bytes.
    pub name: &'a str,
    /// Epoch of the member.
    pub epoch: Epoch,
    /// Incarnation of the member in that epoch.
    pub incarnation: Incarnation,
    /// Largest stamp among the registers of the member.
    pub stamp: u64,
}

/// A record of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Record<'a> {
    /// Address of a seed.
    Seed(AddrRef<'a>),
    /// Last known address and status of a member, including the origin.
    Claim(Claim<'a>),
    /// A key and value published by a member.
    Register(Register<'a>),
    /// States that registers are only tags. In a snapshot without it, the register `state/<channel>` is also a write to that
    /// state channel.
    PlainTags,
}

/// Builds a snapshot in a buffer of the caller. Dropping the writer without [`finish`](Self::finish) restores the
/// buffer.
#[must_use = "dropping an unfinished snapshot removes it from the buffer"]
pub struct SnapshotWriter<'b> {
    buf: &'b mut Vec<u8>,
    start: usize,
    /// Length to which the buffer is truncated on drop.
    keep: usize,
}

impl<'b> SnapshotWriter<'b> {
    /// Starts a snapshot at the end of `buf`. `None` if the name of the origin exceeds its [limit](crate::limits).
    pub fn new(origin: &Origin<'_>, buf: &'b mut Vec<u8>) -> Option<Self> {
        let start = buf.len();
        let writer = Self { buf, start, keep: start };
        writer.buf.extend_from_slice(&MAGIC);
        writer.buf.push(VERSION);
        let is_written =
            origin.is_within_limits() && message::write_fields(kind::ORIGIN, origin, usize::MAX, writer.buf);
        is_written.then_some(writer)
    }

    /// Appends a record. Returns `false`, and appends nothing, if a length exceeds its [limit](crate::limits).
    #[must_use]
    pub fn push(&mut self, record: &Record<'_>) -> bool {
        match record {
            Record::Seed(addr) => {
                addr.check().is_ok() && message::write_fields(kind::SEED, addr, usize::MAX, self.buf)
            }
            Record::Claim(claim) => message::write(&Message::Claim(*claim), usize::MAX, self.buf),
            Record::Register(register) => message::write(&Message::Register(*register), usize::MAX, self.buf),
            Record::PlainTags => {
                Writer::new(usize::MAX, self.buf).message(kind::PLAIN_TAGS, |_| {});
                true
            }
        }
    }

    /// Appends a certificate or a ban.
    pub fn push_proof(&mut self, proof: &Proof) {
        proof.write(&mut Writer::new(usize::MAX, self.buf));
    }

    /// Appends the record of a state channel. Returns `false`, and appends nothing, if a length
    /// exceeds its [limit](crate::limits).
    #[must_use]
    pub fn push_channel(&mut self, record: &ChannelRecord<'_>) -> bool {
        let is_within_limits = record.is_within_limits();
        if is_within_limits {
            record.write(&mut Writer::new(usize::MAX, self.buf));
        }
        is_within_limits
    }

    /// Appends the checksum, and leaves the finished snapshot at the end of the buffer.
    pub fn finish(mut self) {
        let sum = checksum(self.buf.get(self.start..).unwrap_or_default());
        self.buf.extend_from_slice(&sum.to_be_bytes());
        self.keep = self.buf.len();
    }
}

impl Drop for SnapshotWriter<'_> {
    fn drop(&mut self) {
        self.buf.truncate(self.keep);
    }
}

impl fmt::Debug for SnapshotWriter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotWriter").finish_non_exhaustive()
    }
}

impl Origin<'_> {
    fn is_within_limits(&self) -> bool {
        (1..=NAME_MAX).contains(&self.name.len())
    }
}

/// A valid snapshot, borrowed from its bytes.
#[derive(Clone, Debug)]
pub struct Snapshot<'a> {
    /// The member that took the snapshot.
    pub origin: Origin<'a>,
    records: &'a [u8],
}

impl<'a> Snapshot<'a> {
    /// Verifies a snapshot without allocating.
    ///
    /// # Errors
    ///
    /// [`SnapshotError`] if the checksum or any record is invalid. The content must not be used then.
    pub fn open(bytes: &'a [u8]) -> Result<Self, SnapshotError> {
        let (head, _) = bytes.split_at_checked(HEAD_LEN).ok_or(SnapshotError::Damaged)?;
        let Some([version]) = head.strip_prefix(&MAGIC) else { return Err(SnapshotError::NotASnapshot) };
        // Checked before the checksum, which other versions may compute differently.
        if *version != VERSION {
            return Err(SnapshotError::UnknownVersion { version: *version });
        }
        let (covered, sum) = bytes.split_last_chunk::<CHECKSUM_LEN>().ok_or(SnapshotError::Damaged)?;
        if checksum(covered).to_be_bytes() != *sum {
            return Err(SnapshotError::Damaged);
        }
        let content = covered.get(HEAD_LEN..).ok_or(SnapshotError::Damaged)?;

        let (&kind, rest) = content.split_first().ok_or(Malformed::Truncated)?;
        let (fields, records) = message::split_fields(rest)?;
        let origin: Origin<'_> = message::read_fields(fields)?;
        if kind != kind::ORIGIN {
            return Err(Malformed::Meaningless.into());
        }
        if !origin.is_within_limits() {
            return Err(Malformed::OverLimit.into());
        }
        // Decode all records once, so that `records` cannot fail later.
        Records::new(records).try_for_each(|record| record.map(drop))?;
        ChannelMessages::new(records).try_for_each(|message| message.map(drop))?;
        Ok(Self { origin, records })
    }

    /// Returns whether bytes start like a snapshot of any version. A prefix of a snapshot, even an empty one, also
    /// does.
    #[must_use]
    pub fn recognise(bytes: &[u8]) -> bool {
        bytes.iter().zip(&MAGIC).all(|(byte, expected)| byte == expected)
    }

    /// Returns the records, in the order in which they were written. Skips unknown kinds.
    pub fn records(&self) -> impl Iterator<Item = Record<'a>> {
        Records::new(self.records).map_while(Result::ok)
    }

    /// Returns the records of the state channels.
    pub fn channels(&self) -> impl Iterator<Item = ChannelRecord<'a>> {
        ChannelMessages::new(self.records).filter_map(|message| match message {
            Ok(ChannelMessage::Record(record)) => Some(record),
            _ => None,
        })
    }

    /// Returns the certificates and bans that the member knew. Their signatures are not verified.
    pub fn proofs(&self) -> impl Iterator<Item = Proof> {
        Proofs::new(self.records).map_while(Result::ok)
    }
}

message::messages! {
    /// An iterator over the records of a snapshot.
    Records<'a>: Record<'a> = read
}

fn read(kind: u8, bytes: &[u8]) -> Result<Option<Record<'_>>, Malformed> {
    if kind == kind::SEED {
        let addr: AddrRef<'_> = message::read_fields(bytes)?;
        addr.check().map_err(|_| Malformed::OverLimit)?;
        return Ok(Some(Record::Seed(addr)));
    }
    if kind == kind::PLAIN_TAGS {
        return Ok(Some(Record::PlainTags));
    }
    Ok(match message::read(kind, bytes)? {
        Some(Message::Claim(claim)) => Some(Record::Claim(claim)),
        Some(Message::Register(register)) => Some(Record::Register(register)),
        _ => None,
    })
}

/// The error when opening a snapshot. The member can start without it, as it did the first time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SnapshotError {
    /// The bytes do not start with "SWIMSNAP".
    #[error("not a swim snapshot")]
    NotASnapshot,
    /// The snapshot has another version of the format.
    #[error("a snapshot of version {version}, and only {VERSION} is known")]
    UnknownVersion {
        /// Version of the snapshot.
        version: u8,
    },
    /// The checksum does not match: the snapshot was truncated or changed.
    #[error("the snapshot is cut short or damaged")]
    Damaged,
    /// The checksum matches, but a record is invalid.
    #[error("the snapshot has an invalid record: {0}")]
    Malformed(Malformed),
}

impl From<Malformed> for SnapshotError {
    fn from(malformed: Malformed) -> Self {
        Self::Malformed(malformed)
    }
}
