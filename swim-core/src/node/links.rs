//! Links: streams that stay open between two members, for the messages of their applications.
//!
//! ```text
//!  dialer                                           acceptor
//!  │ ◄────────────────────────────────── challenge a │  the handshake of any stream, with its limits
//!  │ echo a, challenge d, open link, payload … ────► │  now the stream is a link and no longer occupies a slot
//!  │ ◄──────────────────── echo d, open link, payload … │
//!  │ echo a + 1, payload … ────────────────────────► │
//! ```
//!
//! Every frame starts with an echo, and the n-th contains the cookie plus n. So no frame can be repeated, omitted,
//! reordered or taken from another link. This costs ten bytes.
//!
//! The machine around a node dials and accepts links, and owns their streams.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::{fmt, mem};

use swim_codec::{
    Addr, Challenge, Cookie, Echo, Epoch, Frame, FrameWriter, Header, LinkMessage, LinkMessages, MemberId,
    Message, Nonce, STREAM_PREFIX_LEN,
};

use crate::machine::StreamId;
use crate::node::Node;
use crate::node::commands::JournalInput;
use crate::node::compose::write_certificate;
use crate::stats::DropReason;
use crate::transport::Outgoing;
use crate::transport::exchange::{Exchange, Phase, Request};

/// Maximum number of received payloads that wait for [`Node::next_payload`].
const PAYLOADS_MAX: usize = 64;

/// Maximum length of a received frame, in bytes. With its prefix, it fits one read of a driver.
const FRAME_MAX: usize = 65_535 - STREAM_PREFIX_LEN;
/// Maximum length of a written frame, in bytes. Linux passes on at most 64 KiB at a time, with the headers of TCP/IP. The
/// tail of a longer frame arrives alone, which costs a read and a copy.
const WRITE_MAX: usize = 62_000;
/// Minimum length of a frame, in bytes.
const FRAME_MIN: usize = 40;

/// One end of a link.
pub struct Link {
    stream: StreamId,
    order: Order,
    partial: Partial,
}

/// Expected echoes, in both directions.
struct Order {
    peer: MemberId,
    /// Epoch of the peer's last frame.
    epoch: Epoch,
    /// Cookie that the peer's next frame must echo. A dialer awaits the challenge first.
    expected: u64,
    /// Cookie for the echo of this side's next frame, once the peer's challenge has arrived.
    echo: Option<u64>,
    /// This side's challenge, until the first frame of a dialer has included it.
    challenge: Option<u64>,
    /// Set once frames are sealed with the key of the pair.
    is_paired: bool,
}

/// A partially received frame.
#[derive(Default)]
struct Partial {
    bytes: Vec<u8>,
    /// Set if the frame was complete and returned. The buffer is cleared before the next one.
    is_complete: bool,
}

/// An inbound link.
#[non_exhaustive]
pub struct AcceptedLink {
    /// The link.
    pub link: Link,
    /// Source address of the connection.
    pub from: Option<Addr>,
    /// Body of the first frame, see [`LinkMessages`].
    pub opening: Vec<u8>,
    /// Bytes after the first frame. Pass them to `read_link` before any other input.
    pub rest: Vec<u8>,
}

/// Error for an invalid frame on a link. The stream must be aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid frame on a link")]
pub struct BrokenLink;

impl Link {
    /// Returns the link's stream.
    #[must_use]
    pub fn stream(&self) -> StreamId {
        self.stream
    }

    /// Returns the member at the other end.
    #[must_use]
    pub fn peer(&self) -> MemberId {
        self.order.peer
    }

    /// Returns whether received data is proved to come from the peer. This requires that both members have an identity.
    #[must_use]
    pub fn is_proven(&self) -> bool {
        self.order.is_paired
    }

    /// Returns the epoch of the peer's last frame. An outbound link starts with the epoch that this node knows.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.order.epoch
    }

    /// Returns whether frames can be written, because the peer's challenge has arrived.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.order.echo.is_some()
    }
}

impl Order {
    /// Checks the challenge or echo at the start of a frame.
    fn check(&mut self, frame: &Frame<'_>) -> Result<(), DropReason> {
        if frame.header.sender != self.peer {
            return Err(DropReason::OutOfPlace);
        }
        match frame.messages().next() {
            Some(Ok(Message::Challenge(challenge))) if self.echo.is_none() => {
                self.echo = Some(u64::from_be_bytes(*challenge.cookie.as_bytes()));
            }
            Some(Ok(Message::Echo(echo))) if *echo.cookie.as_bytes() == self.expected.to_be_bytes() => {
                self.expected = self.expected.wrapping_add(1);
            }
            Some(Ok(Message::Echo(_))) => return Err(DropReason::Replayed),
            _ => return Err(DropReason::OutOfPlace),
        }
        self.epoch = frame.header.epoch;
        Ok(())
    }
}

impl Partial {
    /// Returns the next complete frame. It is copied only if it arrived in several parts.
    fn next<'a, 'b: 'a>(&'a mut self, input: &mut &'b mut [u8]) -> Result<Option<&'a mut [u8]>, BrokenLink> {
        if mem::take(&mut self.is_complete) {
            self.bytes.clear();
        }
        if self.bytes.is_empty()
            && let Some(prefix) = input.first_chunk()
            && let end = frame_end(*prefix)?
            && end <= input.len()
        {
            let (frame, rest) = mem::take(input).split_at_mut(end);
            *input = rest;
            return Ok(frame.get_mut(STREAM_PREFIX_LEN..));
        }
        self.fill(STREAM_PREFIX_LEN, input);
        let Some(prefix) = self.bytes.first_chunk() else { return Ok(None) };
        let end = frame_end(*prefix)?;
        self.fill(end, input);
        self.is_complete = self.bytes.len() == end;
        Ok(if self.is_complete { self.bytes.get_mut(STREAM_PREFIX_LEN..) } else { None })
    }

    /// Moves input to the buffer until it has this length. Memory grows with the received bytes, not with the announced
    /// length.
    fn fill(&mut self, len: usize, input: &mut &mut [u8]) {
        let missing = len.saturating_sub(self.bytes.len()).min(input.len());
        let (bytes, rest) = mem::take(input).split_at_mut(missing);
        self.bytes.extend_from_slice(bytes);
        *input = rest;
    }
}

/// Returns the length of a frame with its prefix.
fn frame_end(prefix: [u8; STREAM_PREFIX_LEN]) -> Result<usize, BrokenLink> {
    let length = usize::try_from(u32::from_be_bytes(prefix)).unwrap_or(usize::MAX);
    if (FRAME_MIN..=FRAME_MAX).contains(&length) { Ok(STREAM_PREFIX_LEN + length) } else { Err(BrokenLink) }
}

impl Node {
    /// Sends a payload to a member in one datagram. Like any datagram, it may be lost; one that does not fit is
    /// dropped.
    pub(crate) fn send_payload(&mut self, to: MemberId, payload: &[u8]) {
        self.record(self.cx.now, &JournalInput::SendPayload { to, payload });
        if let Some(to) = self.cx.table.find_id(to) {
            self.cx.send(Outgoing::Payload { to, payload: payload.into() });
        }
    }

    /// Returns the next payload that a member has sent in a datagram, if [links](Self::open_links) are enabled. Call
    /// this after each [`handle_datagram`](crate::Machine::handle_datagram) until it returns `None`.
    #[must_use]
    pub(crate) fn next_payload(&mut self) -> Option<(MemberId, Box<[u8]>)> {
        self.payloads.pop_front()
    }

    /// Stores the payloads of a datagram for [`next_payload`](Self::next_payload).
    pub(crate) fn keep_payloads(&mut self, frame: &Frame<'_>) {
        for message in LinkMessages::new(frame.body) {
            if let Ok(LinkMessage::Payload(payload)) = message
                && self.payloads.len() < PAYLOADS_MAX
            {
                self.payloads.push_back((frame.header.sender, payload.into()));
            }
        }
    }
}

// Links, for a machine around the node.
impl Node {
    /// Enables links. From now on, [`accept_link`](Self::accept_link) returns inbound ones.
    pub(crate) fn open_links(&mut self) {
        self.record(self.cx.now, &JournalInput::OpenLinks);
        if !mem::replace(&mut self.has_links, true) {
            self.cx.headers.begin_links(self.cx.rng.u64());
        }
    }

    /// Returns a new link to a live member, with the address to [connect](crate::Transmit::Connect) its stream to. The
    /// caller owns the stream. Returns `None` if the member is not live.
    pub(crate) fn dial_link(&mut self, peer: MemberId) -> Option<(Link, Addr)> {
        self.record(self.cx.now, &JournalInput::DialLink(peer));
        let row = self.cx.table.find_id(peer).and_then(|index| self.cx.table.get(index))?;
        let (addr, epoch) = row.is_live().then(|| (row.addr(), row.epoch))?;
        let stream = self.cx.exchanges.next_stream_id();
        let ours = self.cx.rng.u64();
        let order =
            Order { peer, epoch, expected: ours, echo: None, challenge: Some(ours), is_paired: false };
        let link = Link { stream, order, partial: Partial::default() };
        Some((link, addr))
    }

    /// Returns the next inbound link. The caller owns its stream. Call this after each
    /// [`handle_stream`](crate::Machine::handle_stream) until it returns `None`.
    #[must_use]
    pub(crate) fn accept_link(&mut self) -> Option<AcceptedLink> {
        self.accepted_links.pop_front()
    }

    /// Starts the next frame of a link at the end of `buf`. Add as many payloads as fit, and then seal it. Returns
    /// `None` if the link is not [ready](Link::is_ready), or if the node has no sequences left.
    pub(crate) fn link_frame<'a>(
        &'a mut self,
        link: &mut Link,
        buf: &'a mut Vec<u8>,
    ) -> Option<FrameWriter<'a>> {
        let Order { peer, echo, challenge, is_paired, .. } = &mut link.order;
        let echo = echo.as_mut()?;
        if *is_paired && challenge.is_some() {
            let header = self.cx.headers.next_on_link(peer.destination())?;
            write_certificate(&mut self.cx.keyring, &header, buf);
        }
        let header = self.cx.headers.next_on_link(peer.destination())?;
        let mut frame = if *is_paired {
            self.cx.keyring.stream_frame_to(*peer, &header, WRITE_MAX, buf)
        } else {
            self.cx.keyring.stream_frame(&header, WRITE_MAX, buf)
        };
        let cookie = |value: u64| Cookie::from_bytes(value.to_be_bytes());
        let mut fits = frame.push(&Message::Echo(Echo { cookie: cookie(*echo) }));
        *echo = echo.wrapping_add(1);
        if let Some(ours) = challenge.take() {
            let challenge = Challenge { nonce: Nonce::from_u64(0), cookie: cookie(ours) };
            fits &= frame.push(&Message::Challenge(challenge));
        }
        fits.then_some(frame)
    }

    /// Reads the next frame of a link from the input of its stream. Returns `None` once the input contains no other
    /// complete frame.
    ///
    /// # Errors
    ///
    /// [`BrokenLink`] if the input is not the peer's next frame. The reason is counted in [`Node::stats`].
    pub(crate) fn read_link<'a, 'b: 'a>(
        &mut self,
        link: &'a mut Link,
        input: &mut &'b mut [u8],
    ) -> Result<Option<LinkMessages<'a>>, BrokenLink> {
        let Some(frame) =
            link.partial.next(input).inspect_err(|_| self.cx.stats.drop(DropReason::FrameTooLong))?
        else {
            return Ok(None);
        };
        let is_paired = Header::is_of_pair(frame);
        let frame = self.open(frame).map_err(|_| BrokenLink)?;
        let mut admitted = Ok(());
        if self.cx.keyring.identity().is_some() {
            let source = self.cx.table.local().addr();
            let is_shown = self.admit_on_stream(&source, &frame, is_paired, link.order.is_paired);
            admitted = is_shown.map(|is_shown| link.order.is_paired |= is_shown);
        }
        // The frame with the peer's certificate is sealed with the cluster key, so any member may have sent it.
        let body = if is_paired == link.order.is_paired { frame.body } else { &[] };
        match admitted.and_then(|()| link.order.check(&frame)) {
            Ok(()) => {
                self.cx.revoke_dismissal(link.order.peer);
                Ok(Some(LinkMessages::new(body)))
            }
            Err(reason) => {
                self.cx.stats.drop(reason);
                Err(BrokenLink)
            }
        }
    }

    /// Returns a random number for the machine around the node. It depends on the node's seed.
    pub(crate) fn random(&mut self) -> u64 {
        self.record(self.cx.now, &JournalInput::Random);
        self.cx.rng.u64()
    }
}

// Conversion of a stream into a link.
impl Node {
    /// Hands a stream that has requested a link over to the machine around this node.
    pub(super) fn hand_over_link(&mut self, exchange: Exchange) {
        let Exchange { stream, phase, handshake, decoder, inbound, .. } = exchange;
        let Phase::AwaitingRequest(Request::Link { epoch, opening }) = phase else {
            return violated!("only a requested link is handed over");
        };
        let Some((peer, ours, theirs)) = handshake.cookies() else {
            return violated!("a request follows the handshake");
        };
        let order = Order {
            peer,
            epoch,
            expected: ours.wrapping_add(1),
            echo: Some(theirs),
            challenge: None,
            is_paired: handshake.is_paired,
        };
        let link = Link { stream, order, partial: Partial::default() };
        let from = inbound.map(|inbound| inbound.from);
        self.accepted_links.push_back(AcceptedLink { link, from, opening, rest: decoder.into_rest() });
    }
}

impl fmt::Debug for Link {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stream, order, .. } = self;
        f.debug_struct("Link").field("stream", stream).field("peer", &order.peer).finish_non_exhaustive()
    }
}

impl fmt::Debug for AcceptedLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AcceptedLink").field("link", &self.link).finish_non_exhaustive()
    }
}
