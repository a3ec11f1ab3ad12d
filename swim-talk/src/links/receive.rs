//! Received frames: their messages, and the reassembly of fragmented ones.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::iter::Peekable;

use bytes::{Bytes, BytesMut};
use swim_codec::{LinkMessage, LinkMessages, LinkOpen};
use swim_core::MemberId;

use super::replacement::Resume;
use crate::config::TalkConfig;
use crate::header::{Prefix, Received};
use crate::message::RunBuilder;
use crate::stats::{TalkStats, count};

/// Maximum number of bytes of incomplete messages, over all links, unless four messages may be longer.
const INCOMPLETE_MAX: usize = 64 << 20;
/// Maximum number of bytes of a message besides its body: the header, and the ids of receivers.
const OVERHEAD_MAX: usize = 64 * 1024;

/// Length of the buffers that short messages share, in bytes. A program that keeps one of them keeps the whole buffer.
const SHARED_LEN: usize = 1024;
/// Maximum length of the messages of a run together, in bytes. They share one buffer, too.
const RUN_BYTES_MAX: usize = 4 * SHARED_LEN;
/// Maximum number of messages in a run: less than a program takes from its inbox at once.
const RUN_MAX: usize = 31;

/// Memory that all links reuse.
#[derive(Default)]
pub(super) struct Buffers {
    /// For the next short messages; see [`SHARED_LEN`].
    shared: BytesMut,
    prefix: Prefix,
    run: RunBuilder,
}

impl Buffers {
    fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > SHARED_LEN / 4 {
            return Bytes::copy_from_slice(bytes);
        }
        if self.shared.capacity() < bytes.len() {
            self.shared = BytesMut::with_capacity(SHARED_LEN);
        }
        self.shared.extend_from_slice(bytes);
        self.shared.split().freeze()
    }
}

/// Reads the messages in the frames of one link.
pub(super) struct FrameReader<'a> {
    pub(super) from: MemberId,
    /// Whether the frames are sealed for this pair of members.
    pub(super) is_proven: bool,
    pub(super) reassembly: &'a mut Reassembly,
    pub(super) buffers: &'a mut Buffers,
    pub(super) received: &'a mut VecDeque<Received>,
    /// Number of bytes of incomplete messages, over all links.
    pub(super) incomplete: &'a mut usize,
    pub(super) config: &'a TalkConfig,
    pub(super) stats: &'a mut TalkStats,
    pub(super) arrived: Arrived,
}

/// Summary of the frames in one input of a link.
#[derive(Default)]
pub(super) struct Arrived {
    pub(super) frames: usize,
    /// Number of complete messages.
    pub(super) messages: u64,
    pub(super) has_fragments: bool,
    pub(super) open: Option<LinkOpen>,
    /// Number of messages that the peer has received.
    pub(super) receipt: Option<u64>,
    pub(super) is_probe: bool,
    pub(super) resume: Option<Resume>,
}

impl Arrived {
    /// Returns whether messages or fragments have arrived.
    pub(super) fn has_data(&self) -> bool {
        self.messages > 0 || self.has_fragments
    }
}

impl FrameReader<'_> {
    /// Returns `false` for a malformed message. The link must then be aborted.
    pub(super) fn read(&mut self, messages: LinkMessages<'_>) -> bool {
        self.arrived.frames += 1;
        let mut messages = messages.peekable();
        while let Some(message) = messages.next() {
            match message {
                Ok(LinkMessage::Payload(bytes)) => {
                    let mut received =
                        Received::decode(self.from, bytes, |from, to| self.buffers.copy(&bytes[from..to]));
                    if let Some(first) = &mut received {
                        self.read_run(first, bytes, &mut messages);
                    }
                    self.arrived.messages += 1 + received.as_ref().map_or(0, |first| first.run.len() as u64);
                    self.push(received);
                }
                Ok(LinkMessage::Fragment { left, bytes }) => {
                    self.arrived.has_fragments = true;
                    self.arrived.messages += u64::from(left == 0);
                    let before = self.reassembly.len();
                    let max = INCOMPLETE_MAX.max(self.config.max_message.saturating_mul(4));
                    let room = max.saturating_add(before).saturating_sub(*self.incomplete);
                    let limit = room.min(self.config.max_message + OVERHEAD_MAX);
                    let reassembled = self.reassembly.add(bytes, left, limit);
                    *self.incomplete = *self.incomplete + self.reassembly.len() - before;
                    match reassembled {
                        Reassembled::Incomplete => {}
                        Reassembled::Complete(message) => {
                            self.push(Received::decode(self.from, &message, |from, to| {
                                message.slice(from..to)
                            }));
                        }
                        Reassembled::TooLong => {
                            count(&mut self.stats.messages_too_long);
                            // The first fragment contains the header, which is enough to report the loss in its place.
                            let start = Received::decode(self.from, bytes, |from, to| {
                                Bytes::copy_from_slice(&bytes[from..to])
                            });
                            self.received.extend(start.map(|start| Received { is_too_long: true, ..start }));
                        }
                        Reassembled::Invalid => return false,
                    }
                }
                // It may have a later version. That member also supports this one.
                Ok(LinkMessage::Open(open)) => self.arrived.open = Some(open),
                Ok(LinkMessage::Receipt { received, is_probe }) => {
                    self.arrived.receipt = Some(received);
                    self.arrived.is_probe |= is_probe;
                }
                Ok(LinkMessage::Resume { link, received }) => {
                    self.arrived.resume = Some(Resume { link, received });
                }
                Ok(_) => {}
                Err(_) => return false,
            }
        }
        true
    }

    /// Adds the messages that directly follow a published one to its run. `encoded` is that message.
    fn read_run(&mut self, first: &mut Received, encoded: &[u8], messages: &mut Peekable<LinkMessages<'_>>) {
        let Buffers { prefix, run, .. } = self.buffers;
        prefix.reset(&first.header, &[&encoded[..encoded.len() - first.body.len()]]);
        let mut room = RUN_BYTES_MAX;
        while run.len() < RUN_MAX
            && let Some(prefix) = prefix.advance()
            && let Some(Ok(LinkMessage::Payload(next))) = messages.peek()
            && let Some(body) = next.strip_prefix(prefix).filter(|body| body.len() <= room)
        {
            room -= body.len();
            run.push(&[], body);
            messages.next();
            count(&mut self.stats.messages_received);
        }
        if run.len() > 0 {
            first.run = run.finish();
        }
    }

    fn push(&mut self, received: Option<Received>) {
        count(&mut self.stats.messages_received);
        match received {
            Some(received) => self.received.push_back(Received { is_proven: self.is_proven, ..received }),
            None => count(&mut self.stats.headers_unknown),
        }
    }
}

/// The fragmented message that is being received on a link.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) enum Reassembly {
    #[default]
    None,
    Joining {
        bytes: Vec<u8>,
        left: u32,
    },
    /// The message exceeds the limit, and its remaining fragments are discarded.
    Skipping {
        left: u32,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reassembled {
    Incomplete,
    Complete(Bytes),
    /// The message exceeds the limit. Returned once, for its first fragment.
    TooLong,
    /// The fragment does not continue the previous one.
    Invalid,
}

impl Reassembly {
    /// Returns the number of bytes in memory.
    pub(super) fn len(&self) -> usize {
        if let Self::Joining { bytes, .. } = self { bytes.len() } else { 0 }
    }

    /// Adds a fragment that is followed by `left` more bytes, to a message of at most `limit` bytes.
    fn add(&mut self, fragment: &[u8], left: u32, limit: usize) -> Reassembled {
        let continues =
            |before: u32| before.checked_sub(left).is_some_and(|len| len as usize == fragment.len());
        let skip = if left > 0 { Self::Skipping { left } } else { Self::None };
        let mut bytes = match core::mem::take(self) {
            Self::None if fragment.len().saturating_add(left as usize) > limit => {
                *self = skip;
                return Reassembled::TooLong;
            }
            // No capacity for `left` bytes: memory grows with the data received, not with the length announced.
            Self::None => Vec::new(),
            Self::Joining { bytes, left: before } if continues(before) => bytes,
            Self::Skipping { left: before } if continues(before) => {
                *self = skip;
                return Reassembled::Incomplete;
            }
            Self::Joining { .. } | Self::Skipping { .. } => return Reassembled::Invalid,
        };
        bytes.extend_from_slice(fragment);
        if left == 0 {
            return Reassembled::Complete(bytes.into());
        }
        *self = Self::Joining { bytes, left };
        Reassembled::Incomplete
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fragments_are_joined_or_rejected() {
        let mut reassembly = Reassembly::default();
        assert_eq!(reassembly.add(b"ab", 3, 5), Reassembled::Incomplete);
        assert_eq!(reassembly.add(b"c", 2, 5), Reassembled::Incomplete);
        assert_eq!(reassembly.add(b"de", 0, 5), Reassembled::Complete(Bytes::from_static(b"abcde")));
        assert_eq!(reassembly.add(b"ab", 3, 5), Reassembled::Incomplete);
        assert_eq!(reassembly.add(b"c", 3, 5), Reassembled::Invalid);
    }

    #[test]
    fn a_message_over_the_limit_is_skipped_to_its_end() {
        let mut reassembly = Reassembly::default();
        assert_eq!(reassembly.add(b"ab", 4, 5), Reassembled::TooLong);
        assert_eq!((reassembly.len(), reassembly.add(b"cdef", 0, 5)), (0, Reassembled::Incomplete));
        assert_eq!(reassembly.add(b"a", 0, 5), Reassembled::Complete(Bytes::from_static(b"a")));
        assert_eq!(reassembly.add(b"abcdefg", 0, 5), Reassembled::TooLong);
        assert_eq!(reassembly.add(b"a", 0, 5), Reassembled::Complete(Bytes::from_static(b"a")));
    }
}
