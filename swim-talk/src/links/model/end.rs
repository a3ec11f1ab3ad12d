//! One end of the model: the real [`Links`] on a node that is reduced to its view of the peer.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::mem;
use core::net::SocketAddr;
use core::time::Duration;

use swim_codec::{FrameWriter, Header, LinkMessage, LinkMessages, LinkOpen, STREAM_PREFIX_LEN, Sequence};
use swim_core::internal::BrokenLink;
use swim_core::{Addr, ClusterId, Epoch, Instant, Keyring, MemberId, State, StreamId};

use crate::config::TalkConfig;
use crate::header::Payload;
use crate::links::in_flight::{Tally, Ticket, Unreceipted};
use crate::links::receipts::LastInput;
use crate::links::transport::{Transport, Wire};
use crate::links::{LinkContext, Links};
use crate::message::Run;
use crate::stats::TalkStats;

/// Maximum length of a frame, in bytes: a long message of the model takes two.
const FRAME_MAX: usize = 2_600;
/// First byte of the input of a stream: a challenge, or the body of a frame.
pub(super) const CHALLENGE: u8 = 0;
pub(super) const FRAME: u8 = 1;

pub(in crate::links) fn member(side: usize) -> MemberId {
    MemberId::from_bytes([[1; 8], [2; 8]][side])
}

pub(super) fn epoch(number: u8) -> Epoch {
    Epoch::new(number.into()).expect("a small number")
}

fn addr(port: u16) -> Addr {
    SocketAddr::from(([10, 0, 0, 1], port)).into()
}

#[derive(Clone, Hash)]
pub(super) struct End {
    pub(super) links: Links<ModelNode>,
    pub(super) view: View,
}

/// State of a node, as far as links depend on it.
#[derive(Clone, Copy, Hash)]
pub(super) struct View {
    pub(super) side: usize,
    pub(super) epoch: u8,
    pub(super) port: u16,
    pub(super) peer_epoch: u8,
    pub(super) peer_state: State,
    pub(super) dials: u64,
}

impl End {
    pub(super) fn new(now: Instant, side: usize, epoch: u8, peer_epoch: u8) -> Self {
        let view = View { side, epoch, port: 1, peer_epoch, peer_state: State::Alive, dials: 0 };
        let mut end = Self { links: Links::default(), view };
        end.on_members_changed(now);
        end
    }

    /// Calls the links with their context.
    pub(super) fn with<R>(
        &mut self,
        now: Instant,
        config: &TalkConfig,
        call: impl FnOnce(&mut Links<ModelNode>, LinkContext<'_, ModelNode>) -> R,
    ) -> R {
        let mut node = ModelNode { view: self.view, keyring: Keyring::plain() };
        let mut stats = TalkStats::default();
        let result = call(&mut self.links, LinkContext { node: &mut node, config, stats: &mut stats, now });
        assert_eq!(stats.links_malformed, 0, "whole messages: a correct peer has sent a malformed frame");
        self.view = node.view;
        result
    }

    /// Does what `Talk` does after the node's table has changed.
    pub(super) fn on_members_changed(&mut self, now: Instant) {
        let View { side, peer_epoch, peer_state, .. } = self.view;
        let peer = member(1 - side);
        self.with(now, &TalkConfig::default(), |links, mut cx| {
            if peer_state == State::Dead && links.epoch_of(peer) <= Some(epoch(peer_epoch)) {
                links.remove_member(&mut cx, peer);
            } else {
                links.break_older_epochs(&mut cx, peer, epoch(peer_epoch));
                links.end_cooldown(&mut cx, peer);
            }
            links.check_addresses(&mut cx);
        });
    }
}

pub(super) struct ModelNode {
    view: View,
    keyring: Keyring,
}

#[derive(Clone, Hash)]
pub(super) struct ModelWire {
    /// Its number is the id of the connection.
    pub(super) stream: StreamId,
    pub(super) peer: MemberId,
    pub(super) epoch: Epoch,
    pub(super) is_ready: bool,
    pub(super) confirms: bool,
}

/// Starts a frame that is not sealed with a key.
pub(in crate::links) fn start_frame<'a>(
    keyring: &'a mut Keyring,
    max: usize,
    buf: &'a mut Vec<u8>,
) -> FrameWriter<'a> {
    let header = Header {
        cluster: ClusterId::from_bytes(Default::default()),
        sender: member(0),
        epoch: epoch(1),
        sequence: Sequence::new(1).expect("not 0"),
        destination: member(1).destination(),
    };
    keyring.stream_frame(&header, max, buf)
}

/// Returns the body of a frame from [`start_frame`].
pub(in crate::links) fn body_of(frame: &mut [u8]) -> &[u8] {
    let opened =
        Keyring::plain().open(ClusterId::from_bytes(Default::default()), &mut frame[STREAM_PREFIX_LEN..]);
    opened.expect("a valid frame").body
}

/// Returns the body of a frame as version 1 writes and reads it: without receipts, `resume` and `is_only`.
pub(super) fn as_version_1(body: &[u8]) -> Vec<u8> {
    let mut keyring = Keyring::plain();
    let mut buf = Vec::new();
    let mut frame = start_frame(&mut keyring, FRAME_MAX, &mut buf);
    for message in LinkMessages::new(body) {
        let fits = match message.expect("a valid message") {
            LinkMessage::Open(open) => frame.push_link(LinkOpen::new(1, open.lane)),
            LinkMessage::Payload(bytes) => frame.push_payload(&[bytes]),
            LinkMessage::Fragment { left, bytes } => frame.push_fragment(left, &[bytes]),
            _ => true,
        };
        assert!(fits, "the frame has become shorter");
    }
    frame.seal();
    body_of(&mut buf).to_vec()
}

impl Transport for ModelNode {
    type Wire = ModelWire;

    fn dial_link(&mut self, peer: MemberId) -> Option<(ModelWire, Addr)> {
        let view = &mut self.view;
        if view.peer_state == State::Dead {
            return None;
        }
        view.dials += 1;
        // In decimal digits: the dialler from 1, its epoch, and the number of the dial.
        let id = 1_000 * (view.side as u64 + 1) + 100 * u64::from(view.epoch) + view.dials;
        let stream = StreamId::Dialed(id);
        let wire =
            ModelWire { stream, peer, epoch: epoch(view.peer_epoch), is_ready: false, confirms: false };
        Some((wire, addr(1)))
    }

    fn link_frame<'a>(&'a mut self, wire: &mut ModelWire, buf: &'a mut Vec<u8>) -> Option<FrameWriter<'a>> {
        assert!(wire.is_ready, "a frame is written before the handshake");
        Some(start_frame(&mut self.keyring, FRAME_MAX, buf))
    }

    fn read_link<'a, 'b: 'a>(
        &mut self,
        wire: &'a mut ModelWire,
        input: &mut &'b mut [u8],
    ) -> Result<Option<LinkMessages<'a>>, BrokenLink> {
        let input = &*mem::take(input);
        match input {
            [] => Ok(None),
            &[CHALLENGE, peer_epoch, confirms] => {
                wire.is_ready = true;
                wire.epoch = epoch(peer_epoch);
                wire.confirms = confirms == 1;
                Ok(Some(LinkMessages::new(&[])))
            }
            [FRAME, body @ ..] => Ok(Some(LinkMessages::new(body))),
            _ => Err(BrokenLink),
        }
    }

    fn random(&mut self) -> u64 {
        512
    }

    fn round_trip(&self, _: MemberId) -> Option<Duration> {
        None
    }

    fn state_of(&self, _: MemberId) -> Option<State> {
        Some(self.view.peer_state)
    }

    fn epoch_of(&self, _: MemberId) -> Option<Epoch> {
        Some(epoch(self.view.peer_epoch))
    }

    fn addr_of(&self, _: MemberId) -> Option<Addr> {
        Some(addr(1))
    }

    fn local_addr(&self) -> Addr {
        addr(self.view.port)
    }
}

impl Wire for ModelWire {
    fn stream(&self) -> StreamId {
        self.stream
    }

    fn id(&self) -> u64 {
        let (StreamId::Dialed(id) | StreamId::Accepted(id)) = self.stream;
        id
    }

    fn peer(&self) -> MemberId {
        self.peer
    }

    fn epoch(&self) -> Epoch {
        self.epoch
    }

    fn is_proven(&self) -> bool {
        false
    }

    fn is_ready(&self) -> bool {
        self.is_ready
    }

    fn is_confirmed_by_peer(&self) -> bool {
        self.confirms
    }
}

impl Links<ModelNode> {
    /// Returns the fields that make up a state of the model.
    fn state(&self) -> impl Hash {
        // The pattern names each field, so that a new one is not left out. Received messages and events are taken after
        // each step, and buffers only hold memory.
        let Self {
            links,
            lanes,
            incomplete,
            writable,
            commands,
            deadlines,
            addr,
            received: _,
            buffers: _,
            events: _,
            lost: _,
            is_flushing: _,
        } = self;
        (links, lanes, incomplete, writable, commands, deadlines, addr)
    }
}

impl Clone for Links<ModelNode> {
    fn clone(&self) -> Self {
        Self {
            links: self.links.clone(),
            lanes: self.lanes.clone(),
            incomplete: self.incomplete,
            writable: self.writable.clone(),
            commands: self.commands.clone(),
            deadlines: self.deadlines.clone(),
            addr: self.addr.clone(),
            ..Self::default()
        }
    }
}

impl Hash for Links<ModelNode> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.state().hash(state);
    }
}

impl Hash for Payload {
    fn hash<H: Hasher>(&self, state: &mut H) {
        // Each byte of a message is its number.
        self.body.first().hash(state);
    }
}

// No step of a link depends on these while no flush waits.
macro_rules! not_hashed {
    ($($name:ty),+) => {$(
        impl Hash for $name {
            fn hash<H: Hasher>(&self, _: &mut H) {}
        }
    )+};
}

not_hashed!(LastInput, Tally, Ticket, Unreceipted);

impl Hash for Run {
    fn hash<H: Hasher>(&self, state: &mut H) {
        for message in self.iter() {
            message.hash(state);
        }
    }
}
