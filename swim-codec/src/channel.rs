//! Messages about state channels: values that belong to the cluster, and that any member may write.

use crate::frame::FrameWriter;
use crate::limits::{CHANNEL_NAME_MAX, NAME_MAX, REGISTER_VALUE_MAX};
use crate::message::{Digest, Malformed, messages};
use crate::wire::{Fields, Reader, Writer};

mod kind {
    pub(super) const RECORD: u8 = 18;
    pub(super) const CHECKSUM: u8 = 35;
    pub(super) const DIGEST: u8 = 36;
    pub(super) const MORE: u8 = 37;
}

/// A message about state channels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChannelMessage<'a> {
    /// The last write to a channel that the sender knows.
    Record(ChannelRecord<'a>),
    /// The checksum of all records of the sender.
    Checksum(u64),
    /// Requests the records of the buckets whose checksums differ from these.
    Digest(Digest<'a>),
    /// Ends a response to a digest that lacks some records, because they did not fit.
    More,
}

/// A write to a state channel. At most 854 bytes.
///
/// Of two records of one channel, the one with the larger stamp takes precedence, then that of the writer with the
/// larger id, then the larger value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChannelRecord<'a> {
    /// Name of the channel: 1 to [`CHANNEL_NAME_MAX`] bytes.
    pub channel: &'a str,
    /// Name of the member that wrote it: 1 to [`NAME_MAX`] bytes.
    pub writer: &'a str,
    /// Position in the order of writes.
    pub stamp: u64,
    /// Milliseconds since the write, as far as the sender knows.
    pub age_ms: u64,
    /// Up to [`REGISTER_VALUE_MAX`] bytes; `None` is a tombstone for a channel that was removed.
    pub value: Option<&'a [u8]>,
}

impl<'a> ChannelRecord<'a> {
    /// Creates a record. Its lengths are checked when it is written.
    #[must_use]
    pub const fn new(
        channel: &'a str,
        writer: &'a str,
        stamp: u64,
        age_ms: u64,
        value: Option<&'a [u8]>,
    ) -> Self {
        Self { channel, writer, stamp, age_ms, value }
    }

    pub(crate) fn is_within_limits(&self) -> bool {
        (1..=CHANNEL_NAME_MAX).contains(&self.channel.len())
            && (1..=NAME_MAX).contains(&self.writer.len())
            && self.value.is_none_or(|value| value.len() <= REGISTER_VALUE_MAX)
    }

    pub(crate) fn write(&self, writer: &mut Writer<'_>) {
        writer.message(kind::RECORD, |writer| {
            self.channel.write(writer);
            self.writer.write(writer);
            self.stamp.write(writer);
            self.age_ms.write(writer);
            self.value.write(writer);
        });
    }
}

messages! {
    /// An iterator over the messages about state channels in a frame's body. Skips all other kinds, and ends after the
    /// first malformed message.
    pub ChannelMessages<'a>: ChannelMessage<'a> = #[inline] read
}

#[inline]
fn read(kind: u8, bytes: &[u8]) -> Result<Option<ChannelMessage<'_>>, Malformed> {
    match kind {
        kind::RECORD | kind::CHECKSUM | kind::DIGEST | kind::MORE => read_known(kind, bytes).map(Some),
        _ => Ok(None),
    }
}

// Trailing bytes are accepted, because later versions may add fields.
fn read_known(kind: u8, bytes: &[u8]) -> Result<ChannelMessage<'_>, Malformed> {
    let reader = &mut Reader::new(bytes);
    let message = match kind {
        kind::RECORD => ChannelMessage::Record(ChannelRecord {
            channel: Fields::read(reader)?,
            writer: Fields::read(reader)?,
            stamp: Fields::read(reader)?,
            age_ms: Fields::read(reader)?,
            value: Fields::read(reader)?,
        }),
        kind::CHECKSUM => ChannelMessage::Checksum(u64::from_be_bytes(reader.array()?)),
        kind::DIGEST => ChannelMessage::Digest(Fields::read(reader)?),
        _ => ChannelMessage::More,
    };
    if message.is_within_limits() { Ok(message) } else { Err(Malformed::OverLimit) }
}

impl ChannelMessage<'_> {
    fn is_within_limits(&self) -> bool {
        match self {
            Self::Record(record) => record.is_within_limits(),
            Self::Digest(digest) => digest.is_within_limits(),
            Self::Checksum(_) | Self::More => true,
        }
    }
}

impl FrameWriter<'_> {
    /// Appends a message about state channels. Returns `false`, and appends nothing, if it does not fit or exceeds a
    /// [limit](crate::limits).
    #[must_use]
    pub fn push_channel(&mut self, message: &ChannelMessage<'_>) -> bool {
        message.is_within_limits()
            && self.append(|writer| match message {
                ChannelMessage::Record(record) => record.write(writer),
                ChannelMessage::Checksum(sum) => {
                    writer.message(kind::CHECKSUM, |writer| writer.put(&sum.to_be_bytes()));
                }
                ChannelMessage::Digest(digest) => writer.message(kind::DIGEST, |writer| digest.write(writer)),
                ChannelMessage::More => writer.message(kind::MORE, |_| {}),
            })
    }
}
