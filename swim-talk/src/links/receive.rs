//! Received frames, and the messages in them.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::iter::Peekable;

use bytes::{Bytes, BytesMut};
use swim_codec::{LinkMessage, LinkMessages, LinkOpen};
use swim_core::{Epoch, Instant, MemberId};

use super::reassembly::{Incomplete, Reassembled};
use super::replacement::Resume;
use crate::config::TalkConfig;
use crate::header::{LinkId, Prefix, Received};
use crate::message::RunBuilder;
use crate::stats::{TalkStats, count};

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
    pub(super) epoch: Epoch,
    pub(super) link: LinkId,
    /// Whether the frames are sealed for this pair of members.
    pub(super) is_proven: bool,
    pub(super) now: Instant,
    pub(super) incomplete: &'a mut Incomplete,
    pub(super) buffers: &'a mut Buffers,
    pub(super) received: &'a mut VecDeque<Received>,
    /// Number of bytes of incomplete messages, over all links.
    pub(super) in_memory: &'a mut usize,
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
    /// Ids of the messages whose rest may be sent.
    pub(super) grants: Vec<u32>,
    /// Set if a message that needs a grant has begun or ended.
    pub(super) changes_grants: bool,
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
                    let (config, in_memory) = (self.config, *self.in_memory);
                    let added = self.update(|it| it.add_fragment(config, in_memory, bytes, left));
                    if !self.on_part(added, bytes, left) {
                        return false;
                    }
                }
                Ok(LinkMessage::Chunk { id, left, bytes }) => {
                    let (config, now) = (self.config, self.now);
                    let added = self.update(|it| it.add_chunk(config, now, id, bytes, left));
                    if !self.on_part(added, bytes, left) {
                        return false;
                    }
                }
                Ok(LinkMessage::Abandon { id }) => self.update(|it| it.abandon(id)),
                Ok(LinkMessage::Grant { id }) => self.arrived.grants.push(id),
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

    /// Changes the incomplete messages of the link, and updates what depends on them.
    fn update<T>(&mut self, change: impl FnOnce(&mut Incomplete) -> T) -> T {
        let (len, long) = (self.incomplete.len(), self.incomplete.count_long());
        let result = change(self.incomplete);
        *self.in_memory = *self.in_memory + self.incomplete.len() - len;
        self.arrived.has_fragments = true;
        self.arrived.changes_grants |= self.incomplete.count_long() != long;
        result
    }

    /// Handles the result of a fragment or a chunk. Returns `false` if it is invalid.
    fn on_part(&mut self, added: Reassembled, bytes: &[u8], left: u32) -> bool {
        self.arrived.messages += u64::from(left == 0);
        match added {
            Reassembled::Incomplete => {}
            Reassembled::Complete(message) => {
                self.push(Received::decode(self.from, &message, |from, to| message.slice(from..to)));
            }
            Reassembled::TooLong => {
                count(&mut self.stats.messages_too_long);
                // The first part contains the header, which is enough to report the loss in its place.
                let start =
                    Received::decode(self.from, bytes, |from, to| Bytes::copy_from_slice(&bytes[from..to]));
                let epoch = Some(self.epoch);
                self.received.extend(start.map(|start| Received { is_too_long: true, epoch, ..start }));
            }
            Reassembled::Invalid => return false,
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
            Some(received) => {
                let Self { is_proven, link, epoch, .. } = *self;
                self.received.push_back(Received { is_proven, link, epoch: Some(epoch), ..received });
            }
            None => count(&mut self.stats.headers_unknown),
        }
    }
}
