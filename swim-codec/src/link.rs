//! Messages on links: streams on which programs exchange payloads.
//!
//! Their kinds start at 64, and members that do not support links skip them.

use crate::frame::FrameWriter;
use crate::message::{Malformed, messages};
use crate::wire::Reader;

mod kind {
    pub(super) const PAYLOAD: u8 = 64;
    pub(super) const FRAGMENT: u8 = 65;
    pub(super) const LINK: u8 = 66;
    pub(super) const RECEIPT: u8 = 67;
    pub(super) const RESUME: u8 = 68;
    pub(super) const CHUNK: u8 = 69;
    pub(super) const GRANT: u8 = 70;
    pub(super) const ABANDON: u8 = 71;
}

/// A message on a link, borrowed from its frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkMessage<'a> {
    /// Turns a stream into a link. Each side sends it first after the handshake.
    Open(LinkOpen),
    /// A complete payload of the program.
    Payload(&'a [u8]),
    /// A part of a payload that exceeds one frame. The last part has `left == 0`.
    Fragment {
        /// Number of bytes of the payload that follow in later fragments.
        left: u32,
        /// Content of this part.
        bytes: &'a [u8],
    },
    /// Confirms that data has arrived on this link.
    Receipt {
        /// Number of complete payloads that have arrived.
        received: u64,
        /// Whether the sender asks for a receipt in return, to test the link.
        is_probe: bool,
    },
    /// Continues another link on this one. Follows [`Open`](Self::Open).
    Resume {
        /// Id of the other link, which the sender no longer reads.
        link: u64,
        /// Number of complete payloads that have arrived on it.
        received: u64,
    },
    /// A [`Fragment`](Self::Fragment) with the id of its payload, so that several payloads can be interleaved.
    Chunk {
        /// Id of the payload, chosen by its sender.
        id: u32,
        /// Number of bytes of the payload that follow in later chunks.
        left: u32,
        /// Content of this part.
        bytes: &'a [u8],
    },
    /// Allows the peer to send the rest of a long payload.
    Grant {
        /// Id of the payload.
        id: u32,
    },
    /// Ends a payload whose remaining chunks will not be sent.
    Abandon {
        /// Id of the payload.
        id: u32,
    },
}

/// The parameters of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LinkOpen {
    /// Highest version of the messaging protocol that the sender supports.
    pub version: u16,
    /// Number of the link among those between the two members.
    pub lane: u8,
    /// Whether the dialer has no other link with this number, so that the acceptor's are half-open.
    pub is_only: bool,
}

impl LinkOpen {
    /// Creates the parameters of the link `lane`.
    #[must_use]
    pub const fn new(version: u16, lane: u8) -> Self {
        Self { version, lane, is_only: false }
    }
}

/// Maximum number of bytes that a payload or fragment takes besides its content: kind, length, and `left`.
pub const PAYLOAD_OVERHEAD: usize = 1 + 5 + 4;
/// Maximum number of bytes that a chunk takes besides its content.
pub const CHUNK_OVERHEAD: usize = PAYLOAD_OVERHEAD + 4;

messages! {
    /// An iterator over the messages of a link in a frame's body. Skips all other kinds, and ends after the first
    /// malformed message.
    // Inlined into other crates, because it runs for every payload.
    pub LinkMessages<'a>: LinkMessage<'a> = #[inline] read
}

#[inline]
fn read(kind: u8, bytes: &[u8]) -> Result<Option<LinkMessage<'_>>, Malformed> {
    Ok(Some(match kind {
        kind::PAYLOAD => LinkMessage::Payload(bytes),
        kind::FRAGMENT => {
            let (left, bytes) = bytes.split_first_chunk().ok_or(Malformed::Truncated)?;
            LinkMessage::Fragment { left: u32::from_be_bytes(*left), bytes }
        }
        kind::LINK => {
            let mut reader = Reader::new(bytes);
            let version = u16::from_be_bytes(reader.array()?);
            // Trailing bytes are accepted, because later versions may add fields.
            LinkMessage::Open(LinkOpen { version, lane: reader.byte()?, is_only: reader.byte() == Ok(1) })
        }
        kind::RECEIPT => {
            let mut reader = Reader::new(bytes);
            LinkMessage::Receipt {
                received: u64::from_be_bytes(reader.array()?),
                is_probe: reader.byte()? == 1,
            }
        }
        kind::RESUME => {
            let mut reader = Reader::new(bytes);
            let link = u64::from_be_bytes(reader.array()?);
            LinkMessage::Resume { link, received: u64::from_be_bytes(reader.array()?) }
        }
        kind::CHUNK => {
            let (id, bytes) = bytes.split_first_chunk().ok_or(Malformed::Truncated)?;
            let (left, bytes) = bytes.split_first_chunk().ok_or(Malformed::Truncated)?;
            LinkMessage::Chunk { id: u32::from_be_bytes(*id), left: u32::from_be_bytes(*left), bytes }
        }
        kind::GRANT => LinkMessage::Grant { id: u32::from_be_bytes(Reader::new(bytes).array()?) },
        kind::ABANDON => LinkMessage::Abandon { id: u32::from_be_bytes(Reader::new(bytes).array()?) },
        _ => return Ok(None),
    }))
}

impl FrameWriter<'_> {
    /// Appends a payload, the concatenation of `parts`. Returns `false`, and appends nothing, if it does not fit.
    #[must_use]
    pub fn push_payload(&mut self, parts: &[&[u8]]) -> bool {
        self.push_parts(kind::PAYLOAD, &[], parts)
    }

    /// Appends a fragment, the concatenation of `parts`, of a payload of which `left` bytes follow in later fragments.
    /// Returns `false`, and appends nothing, if it does not fit.
    #[must_use]
    pub fn push_fragment(&mut self, left: u32, parts: &[&[u8]]) -> bool {
        self.push_parts(kind::FRAGMENT, &left.to_be_bytes(), parts)
    }

    /// Appends the message that turns a stream into a link. Returns `false`, and appends nothing, if it does not fit.
    #[must_use]
    pub fn push_link(&mut self, open: LinkOpen) -> bool {
        let [high, low] = open.version.to_be_bytes();
        self.push_parts(kind::LINK, &[high, low, open.lane], if open.is_only { &[&[1]] } else { &[] })
    }

    /// Appends a [`LinkMessage::Receipt`]. Returns `false`, and appends nothing, if it does not fit.
    #[must_use]
    pub fn push_receipt(&mut self, received: u64, is_probe: bool) -> bool {
        self.push_parts(kind::RECEIPT, &received.to_be_bytes(), &[&[is_probe.into()]])
    }

    /// Appends a [`LinkMessage::Resume`]. Returns `false`, and appends nothing, if it does not fit.
    #[must_use]
    pub fn push_resume(&mut self, link: u64, received: u64) -> bool {
        self.push_parts(kind::RESUME, &link.to_be_bytes(), &[&received.to_be_bytes()])
    }

    /// Appends a [`LinkMessage::Chunk`], the concatenation of `parts`. Returns `false`, and appends nothing, if it does
    /// not fit.
    #[must_use]
    pub fn push_chunk(&mut self, id: u32, left: u32, parts: &[&[u8]]) -> bool {
        self.push_parts(kind::CHUNK, [id.to_be_bytes(), left.to_be_bytes()].as_flattened(), parts)
    }

    /// Appends a [`LinkMessage::Grant`]. Returns `false`, and appends nothing, if it does not fit.
    #[must_use]
    pub fn push_grant(&mut self, id: u32) -> bool {
        self.push_parts(kind::GRANT, &id.to_be_bytes(), &[])
    }

    /// Appends a [`LinkMessage::Abandon`]. Returns `false`, and appends nothing, if it does not fit.
    #[must_use]
    pub fn push_abandon(&mut self, id: u32) -> bool {
        self.push_parts(kind::ABANDON, &id.to_be_bytes(), &[])
    }

    fn push_parts(&mut self, kind: u8, fields: &[u8], parts: &[&[u8]]) -> bool {
        let len = parts.iter().fold(fields.len(), |len, part| len.saturating_add(part.len()));
        self.append(|writer| {
            // `Writer::message` would move a long payload, because it writes the length last.
            writer.put(&[kind]);
            writer.varint(len as u64);
            writer.put(fields);
            parts.iter().for_each(|part| writer.put(part));
        })
    }
}
