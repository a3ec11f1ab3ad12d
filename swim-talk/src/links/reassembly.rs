//! Messages that arrive in parts, and the memory that they take until they are complete.
//!
//! A sender stops after the first MiB of a message until it has a *grant*. Grants are given in the order of the
//! requests, as far as the limit of all sessions allows, so long messages wait for each other and none is dropped.

use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::Instant;

use super::lanes::Lane;
use super::transport::Transport;
use super::{LinkContext, Links};
use crate::config::TalkConfig;

/// Number of bytes of a message that are sent without a grant: a value of 1 MiB with its header.
pub(super) const UNGRANTED_MAX: usize = (1 << 20) + 4 * 1024;
/// Maximum number of incomplete messages on one lane.
pub(super) const INTERLEAVED_MAX: usize = 8;
/// Maximum number of bytes of incomplete messages, over all sessions, unless four messages may be longer.
const INCOMPLETE_MAX: usize = 64 << 20;
/// Maximum number of bytes of a message besides its body: the header, and the ids of receivers.
const OVERHEAD_MAX: usize = 64 * 1024;

/// The incomplete messages of one lane.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Incomplete {
    chunked: Vec<Chunked>,
}

#[cfg_attr(test, derive(Clone, Hash))]
struct Chunked {
    id: u32,
    /// Length of the whole message; 0 if it is discarded.
    reserves: usize,
    grant: Grant,
    reassembly: Reassembly,
}

#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
enum Grant {
    NotNeeded,
    WaitingSince(Instant),
    Sent,
}

fn total_limit(config: &TalkConfig) -> usize {
    INCOMPLETE_MAX.max(config.max_message.saturating_mul(4))
}

impl Incomplete {
    /// Returns the number of bytes in memory.
    pub(super) fn len(&self) -> usize {
        self.chunked.iter().map(|message| message.reassembly.len()).sum::<usize>()
    }

    /// Returns the number of messages that wait for a grant, or have one.
    pub(super) fn count_long(&self) -> usize {
        self.chunked.iter().filter(|message| message.grant != Grant::NotNeeded).count()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.chunked.is_empty()
    }

    /// Adds a chunk that is followed by `left` more bytes.
    pub(super) fn add_chunk(
        &mut self,
        config: &TalkConfig,
        now: Instant,
        id: u32,
        bytes: &[u8],
        left: u32,
    ) -> Reassembled {
        let limit = config.max_message + OVERHEAD_MAX;
        let at = match self.chunked.iter().position(|message| message.id == id) {
            Some(at) => at,
            None if self.chunked.len() == INTERLEAVED_MAX => return Reassembled::Invalid,
            None => {
                let len = bytes.len().saturating_add(left as usize);
                let grant = if len > UNGRANTED_MAX { Grant::WaitingSince(now) } else { Grant::NotNeeded };
                let reserves = if len > limit { 0 } else { len };
                self.chunked.push(Chunked { id, reserves, grant, reassembly: Reassembly::None });
                self.chunked.len() - 1
            }
        };
        let message = &mut self.chunked[at];
        if message.grant != Grant::Sent && message.reassembly.len() + bytes.len() > UNGRANTED_MAX {
            return Reassembled::Invalid;
        }
        let reassembled = message.reassembly.add(bytes, left, limit);
        if left == 0 {
            self.chunked.remove(at);
        }
        reassembled
    }

    pub(super) fn abandon(&mut self, id: u32) {
        self.chunked.retain(|message| message.id != id);
    }
}

impl<T: Transport> Links<T> {
    /// Grants the messages that have waited longest, as far as they fit. Processes that may have ended hold up none.
    pub(super) fn grant_waiting(&mut self, cx: &mut LinkContext<'_, T>) {
        let mut reserved: usize = 0;
        let mut waiting = Vec::new();
        for (member, peer) in self.peers.iter().filter(|(_, peer)| !peer.is_doubtful()) {
            for lane in Lane::ALL {
                for (at, message) in peer.session.inbound(lane).incomplete.chunked.iter().enumerate() {
                    match message.grant {
                        Grant::NotNeeded => {}
                        Grant::WaitingSince(since) => waiting.push((since, (member, lane), at)),
                        Grant::Sent => reserved = reserved.saturating_add(message.reserves),
                    }
                }
            }
        }
        waiting.sort_unstable();
        for (_, key, at) in waiting {
            let Some(peer) = self.peers.get_mut(key.0) else { continue };
            let chunked = &mut peer.session.lane(key.1).1.incomplete.chunked;
            let Some(message) = chunked.get_mut(at) else { continue };
            reserved = reserved.saturating_add(message.reserves);
            if reserved > total_limit(cx.config).saturating_add(4 * OVERHEAD_MAX) {
                return;
            }
            message.grant = Grant::Sent;
            let id = message.id;
            self.lanes.get_or_insert(key).queue.grant(id, |id| chunked.iter().any(|it| it.id == id));
            self.schedule_lane(key);
            self.review(cx, key);
        }
    }
}

/// One message that is being received in parts.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
enum Reassembly {
    #[default]
    None,
    Joining {
        bytes: Vec<u8>,
        left: u32,
    },
    /// The message exceeds the limit, and its remaining chunks are discarded.
    Skipping {
        left: u32,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reassembled {
    Incomplete,
    Complete(Bytes),
    /// The message exceeds the limit. Returned once, for its first chunk.
    TooLong,
    /// The chunk does not continue the previous one.
    Invalid,
}

impl Reassembly {
    /// Returns the number of bytes in memory.
    fn len(&self) -> usize {
        if let Self::Joining { bytes, .. } = self { bytes.len() } else { 0 }
    }

    /// Adds a chunk that is followed by `left` more bytes, to a message of at most `limit` bytes.
    fn add(&mut self, chunk: &[u8], left: u32, limit: usize) -> Reassembled {
        let continues = |before: u32| before.checked_sub(left).is_some_and(|len| len as usize == chunk.len());
        let skip = if left > 0 { Self::Skipping { left } } else { Self::None };
        let mut bytes = match core::mem::take(self) {
            Self::None if chunk.len().saturating_add(left as usize) > limit => {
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
        bytes.extend_from_slice(chunk);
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
    fn chunks_are_joined_or_rejected() {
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
