//! A packet: the records of one frame. It refers to the queued messages, so keeping it for a resend copies none of them.

use alloc::vec::Vec;

use swim_codec::{CHUNK_OVERHEAD, FrameWriter, LinkMessage, PAYLOAD_OVERHEAD};

use super::flow::Queued;

/// Maximum length of the records of a packet, in bytes. The rest of a frame has room for its header, an ack and a probe.
pub(super) const PACKET_MAX: usize = 61_800;

#[cfg_attr(test, derive(Clone, Hash))]
pub(super) enum Record {
    Whole(Queued),
    /// The bytes `from..to` of a message.
    Chunk {
        message: Queued,
        id: u32,
        from: usize,
        to: usize,
    },
    /// Allows the peer to send the rest of its message with this id.
    Grant(u32),
    /// Ends the message with this id, of which chunks were sent.
    Abandon(u32),
}

#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Packet {
    records: Vec<Record>,
    /// At least the length of the records on the wire, in bytes.
    len: usize,
    max: usize,
    /// Approximate number of bytes that its messages take in memory, also at the receiver.
    size: usize,
}

impl Packet {
    pub(super) fn new(max: usize) -> Self {
        Self { records: Vec::new(), len: 0, max, size: 0 }
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    pub(super) fn remaining(&self) -> usize {
        self.max.saturating_sub(self.len)
    }

    /// Adds a record for which there is room.
    #[inline]
    pub(super) fn push(&mut self, record: Record) {
        let (len, size) = match &record {
            Record::Whole(message) => (message.record_len(), message.payload.size()),
            Record::Chunk { from, to, .. } => (CHUNK_OVERHEAD + to - from, 0),
            Record::Grant(_) | Record::Abandon(_) => (CHUNK_OVERHEAD, 0),
        };
        self.len += len;
        self.size += size.max(len);
        self.records.push(record);
    }

    /// Returns the messages that are complete with this packet.
    pub(super) fn messages(&self) -> impl Iterator<Item = &Queued> {
        self.records.iter().filter_map(|record| match record {
            Record::Whole(message) => Some(message),
            Record::Chunk { message, to, .. } if PAYLOAD_OVERHEAD + to == message.record_len() => {
                Some(message)
            }
            Record::Chunk { .. } | Record::Grant(_) | Record::Abandon(_) => None,
        })
    }

    pub(super) fn write(&self, frame: &mut FrameWriter<'_>) {
        let mut fits = true;
        for record in &self.records {
            fits &= match *record {
                Record::Whole(ref message) => frame.push_payload(&message.payload.encoded_parts()),
                Record::Chunk { message: Queued { ref payload, .. }, id, from, to } => {
                    let left = u32::try_from(payload.encoded_len() - to).unwrap_or(u32::MAX);
                    frame.push_chunk(id, left, &slice_parts(payload.encoded_parts(), from, to))
                }
                Record::Grant(id) => frame.push_link(LinkMessage::Grant { id }),
                Record::Abandon(id) => frame.push_link(LinkMessage::Abandon { id }),
            };
        }
        if !fits {
            violated!("a packet fits a frame");
        }
    }
}

/// Returns the range `from..to` of the concatenated parts, without copying them.
fn slice_parts(parts: [&[u8]; 4], from: usize, to: usize) -> [&[u8]; 4] {
    let mut start = 0;
    parts.map(|part| {
        let clamp = |at: usize| at.saturating_sub(start).min(part.len());
        let (from, to) = (clamp(from), clamp(to));
        start += part.len();
        &part[from..to]
    })
}
