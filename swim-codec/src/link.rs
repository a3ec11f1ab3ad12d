//! Messages on links: streams on which programs exchange payloads.
//!
//! Their kinds start at 64, and members that do not support links skip them.

use crate::MemberId;
use crate::frame::FrameWriter;
use crate::message::{Malformed, messages};
use crate::wire::Reader;

mod kind {
    pub(super) const PAYLOAD: u8 = 64;
    pub(super) const PACKET: u8 = 65;
    pub(super) const LINK: u8 = 66;
    pub(super) const ACK: u8 = 67;
    pub(super) const PROBE: u8 = 68;
    pub(super) const CHUNK: u8 = 69;
    pub(super) const GRANT: u8 = 70;
    pub(super) const ABANDON: u8 = 71;
    pub(super) const GREETING: u8 = 72;
    pub(super) const TUNNEL: u8 = 73;
    pub(super) const FLOW_CONTROL: u8 = 74;
}

/// A message on a link, borrowed from its frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LinkMessage<'a> {
    /// Turns a stream into a link. Each side sends it first after the handshake.
    Open(LinkOpen),
    /// Names the session that the link carries. Follows [`Open`](Self::Open).
    Greeting(Greeting),
    /// Asks the acceptor to connect the stream to this member, in place of a greeting.
    Tunnel(MemberId),
    /// Starts a packet of the session. Its records are the payloads, chunks, grants and abandons in the rest of the frame.
    Packet {
        /// Number of the packet on its lane, from 0.
        number: u64,
        /// Milliseconds since the packet was first written.
        age: u32,
    },
    /// Confirms all packets before this one.
    Ack {
        /// Number of the packet that the sender expects next.
        next: u64,
    },
    /// Requests an [`Ack`](Self::Ack) at once.
    Probe,
    /// What the sender accepts. It precedes the first [`Ack`](Self::Ack) after each change.
    FlowControl(FlowControl<'a>),
    /// A complete payload of the program.
    Payload(&'a [u8]),
    /// A part of a payload that exceeds one frame. The last part has `left == 0`.
    Chunk {
        /// Id of the payload, chosen by its sender, so that several payloads can be interleaved.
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
    /// Version of the sender's messaging protocol.
    pub version: u16,
    /// Number of the link among those between the two members.
    pub lane: u8,
}

impl LinkOpen {
    /// Creates the parameters of the link `lane`.
    #[must_use]
    pub const fn new(version: u16, lane: u8) -> Self {
        Self { version, lane }
    }
}

/// Identifies one end of a session. The two ends together identify the session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SessionEnd {
    /// Random for each process.
    pub run: u64,
    /// Higher for each end that the process creates, from 1.
    pub counter: u64,
}

/// What a member knows of its session with the peer when a link opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Greeting {
    /// The sender's end.
    pub own: SessionEnd,
    /// The receiver's end that the sender knows. An [`Ack`](LinkMessage::Ack) in the same frame is meant for that one.
    pub known: Option<SessionEnd>,
    /// The receiver's end in the last session that the sender has given up.
    pub forgotten: Option<SessionEnd>,
    /// Milliseconds for which the sender's process has run.
    pub uptime: u32,
    /// Set by a dialler whose link leads through a relay.
    pub is_tunnel: bool,
}

/// The state of a receiver of messages. Each one replaces those with lower numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlowControl<'a> {
    /// Higher for each one that the process writes.
    pub number: u64,
    /// Number of bytes that may be sent without an ack.
    pub window: u32,
    /// Number of messages that have arrived in this session, and were dropped.
    pub dropped: u64,
    /// Why the last of them was dropped.
    pub cause: u8,
    /// The topics on which no new message is to be sent.
    pub paused: &'a [[u8; 8]],
}

/// Maximum number of bytes that a payload takes in a frame besides its content: its kind and its length.
pub const PAYLOAD_OVERHEAD: usize = 1 + 3;
/// The same for a chunk, a grant or an abandon.
pub const CHUNK_OVERHEAD: usize = PAYLOAD_OVERHEAD + 8;

messages! {
    /// An iterator over the messages of a link in a frame's body. Skips all other kinds, and ends after the first
    /// malformed message.
    // Inlined into other crates, because it runs for every payload.
    pub LinkMessages<'a>: LinkMessage<'a> = #[inline] read
}

#[inline]
fn read(kind: u8, bytes: &[u8]) -> Result<Option<LinkMessage<'_>>, Malformed> {
    if kind == kind::PAYLOAD { Ok(Some(LinkMessage::Payload(bytes))) } else { read_fields(kind, bytes) }
}

/// Accepts trailing bytes, because later releases may add fields.
fn read_fields(kind: u8, bytes: &[u8]) -> Result<Option<LinkMessage<'_>>, Malformed> {
    let short = |reader: &mut Reader<'_>| reader.array().map(u32::from_be_bytes);
    let long = |reader: &mut Reader<'_>| reader.array().map(u64::from_be_bytes);
    let end = |reader: &mut Reader<'_>| Ok(SessionEnd { run: long(reader)?, counter: long(reader)? });
    let reader = &mut Reader::new(bytes);
    Ok(Some(match kind {
        kind::LINK => LinkMessage::Open(LinkOpen::new(u16::from_be_bytes(reader.array()?), reader.byte()?)),
        kind::GREETING => LinkMessage::Greeting(Greeting {
            own: end(reader)?,
            known: Some(end(reader)?).filter(|known| known.counter > 0),
            forgotten: Some(end(reader)?).filter(|forgotten| forgotten.counter > 0),
            uptime: short(reader)?,
            is_tunnel: reader.byte()? == 1,
        }),
        kind::TUNNEL => LinkMessage::Tunnel(MemberId::from_bytes(reader.array()?)),
        kind::PACKET => LinkMessage::Packet { number: long(reader)?, age: short(reader)? },
        kind::ACK => LinkMessage::Ack { next: long(reader)? },
        kind::PROBE => LinkMessage::Probe,
        kind::FLOW_CONTROL => LinkMessage::FlowControl(FlowControl {
            number: long(reader)?,
            window: short(reader)?,
            dropped: long(reader)?,
            cause: reader.byte()?,
            paused: reader.rest().as_chunks().0,
        }),
        kind::CHUNK => LinkMessage::Chunk { id: short(reader)?, left: short(reader)?, bytes: reader.rest() },
        kind::GRANT => LinkMessage::Grant { id: short(reader)? },
        kind::ABANDON => LinkMessage::Abandon { id: short(reader)? },
        _ => return Ok(None),
    }))
}

impl FrameWriter<'_> {
    /// Appends a payload, the concatenation of `parts`. Returns `false`, and appends nothing, if it does not fit.
    #[must_use]
    pub fn push_payload(&mut self, parts: &[&[u8]]) -> bool {
        self.push_parts(kind::PAYLOAD, &[], parts)
    }

    /// Appends a [`LinkMessage::Chunk`], the concatenation of `parts`. Returns `false`, and appends nothing, if it does
    /// not fit.
    #[must_use]
    pub fn push_chunk(&mut self, id: u32, left: u32, parts: &[&[u8]]) -> bool {
        self.push_parts(kind::CHUNK, [id.to_be_bytes(), left.to_be_bytes()].as_flattened(), parts)
    }

    /// Appends a message of a link. Returns `false`, and appends nothing, if it does not fit.
    #[must_use]
    pub fn push_link(&mut self, message: LinkMessage<'_>) -> bool {
        match message {
            LinkMessage::Open(LinkOpen { version, lane }) => {
                self.push_parts(kind::LINK, &version.to_be_bytes(), &[&[lane]])
            }
            LinkMessage::Greeting(Greeting { own, known, forgotten, uptime, is_tunnel }) => {
                let ends = [Some(own), known, forgotten]
                    .map(|end| end.map_or([0; 2], |end| [end.run, end.counter]).map(u64::to_be_bytes));
                self.push_parts(
                    kind::GREETING,
                    ends.as_flattened().as_flattened(),
                    &[&uptime.to_be_bytes(), &[is_tunnel.into()]],
                )
            }
            LinkMessage::Tunnel(member) => self.push_parts(kind::TUNNEL, member.as_bytes(), &[]),
            LinkMessage::Packet { number, age } => {
                self.push_parts(kind::PACKET, &number.to_be_bytes(), &[&age.to_be_bytes()])
            }
            LinkMessage::Ack { next } => self.push_parts(kind::ACK, &next.to_be_bytes(), &[]),
            LinkMessage::Probe => self.push_parts(kind::PROBE, &[], &[]),
            LinkMessage::FlowControl(FlowControl { number, window, dropped, cause, paused }) => {
                let parts =
                    [&window.to_be_bytes()[..], &dropped.to_be_bytes(), &[cause], paused.as_flattened()];
                self.push_parts(kind::FLOW_CONTROL, &number.to_be_bytes(), &parts)
            }
            LinkMessage::Payload(bytes) => self.push_payload(&[bytes]),
            LinkMessage::Chunk { id, left, bytes } => self.push_chunk(id, left, &[bytes]),
            LinkMessage::Grant { id } => self.push_parts(kind::GRANT, &id.to_be_bytes(), &[]),
            LinkMessage::Abandon { id } => self.push_parts(kind::ABANDON, &id.to_be_bytes(), &[]),
        }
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
