//! One end of the model: the real [`Links`] on a node that is reduced to its view of the peer.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};
use core::mem;
use core::net::SocketAddr;
use core::time::Duration;

use swim_codec::{FrameWriter, Header, LinkMessages, STREAM_PREFIX_LEN, Sequence};
use swim_core::internal::BrokenLink;
use swim_core::{Addr, ClusterId, Epoch, Instant, Keyring, MemberId, State, StreamId};

use crate::config::TalkConfig;
use crate::links::in_flight::Ticket;
use crate::links::transport::{Listed, Transport, Wire};
use crate::links::{LinkContext, Links};
use crate::payload::Payload;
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
    /// Time at which the peer was declared dead.
    pub(super) peer_since: Instant,
    pub(super) dials: u64,
}

impl End {
    pub(super) fn new(now: Instant, side: usize, epoch: u8, peer_epoch: u8) -> Self {
        let view = View {
            side,
            epoch,
            port: 1,
            peer_epoch,
            peer_state: State::Alive,
            peer_since: Instant::ZERO,
            dials: 0,
        };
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
        assert_eq!(
            stats.links_malformed, 0,
            "broken law: whole messages: a correct peer has sent a malformed frame"
        );
        self.view = node.view;
        result
    }

    pub(super) fn on_members_changed(&mut self, now: Instant) {
        self.with(now, &TalkConfig::default(), |links, mut cx| links.on_members_changed(&mut cx, |_| false));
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

impl Transport for ModelNode {
    type Wire = ModelWire;
    const PACKET_MAX: usize = FRAME_MAX - 200;

    fn dial_link(&mut self, peer: MemberId) -> Option<(ModelWire, Addr)> {
        let view = &mut self.view;
        if view.peer_state == State::Dead {
            return None;
        }
        view.dials += 1;
        // In decimal digits: the dialler from 1, its epoch, and the number of the dial.
        let id = 1_000 * (view.side as u64 + 1) + 100 * u64::from(view.epoch) + view.dials;
        let stream = StreamId::Dialed(id);
        let wire = ModelWire { stream, peer, epoch: epoch(view.peer_epoch), is_ready: false };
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
            &[CHALLENGE, peer_epoch] => {
                wire.is_ready = true;
                wire.epoch = epoch(peer_epoch);
                Ok(Some(LinkMessages::new(&[])))
            }
            [FRAME, body @ ..] => Ok(Some(LinkMessages::new(body))),
            _ => Err(BrokenLink),
        }
    }

    fn random(&mut self) -> u64 {
        512
    }

    fn uptime(&self, _: Instant) -> Duration {
        // Each restart has a later epoch.
        Duration::MAX
    }

    fn round_trip(&self, _: MemberId) -> Option<Duration> {
        None
    }

    fn draw_run(&mut self) -> u64 {
        self.view.epoch.into()
    }

    fn listed(&self, _: MemberId) -> Option<Listed> {
        let View { peer_state: state, peer_since: since, peer_epoch, .. } = self.view;
        Some(Listed {
            state,
            since,
            epoch: epoch(peer_epoch),
            is_banned: false,
            is_leaving: false,
            talks: true,
        })
    }

    fn relays(&self) -> Vec<MemberId> {
        Vec::new()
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
}

impl Links<ModelNode> {
    /// Returns the fields that make up a state of the model.
    fn state(&self) -> impl Hash {
        // The pattern names each field, so that a new one is not left out. Received messages and events are taken after
        // each step, and buffers only hold memory. The world has the pause, and there are no registers.
        let Self {
            links,
            lanes,
            peers,
            tunnels: _,
            pauses: _,
            line,
            topics: _,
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
        (links, lanes, peers, line, writable, commands, deadlines, addr)
    }
}

impl Clone for Links<ModelNode> {
    fn clone(&self) -> Self {
        Self {
            links: self.links.clone(),
            lanes: self.lanes.clone(),
            peers: self.peers.clone(),
            pauses: self.pauses.clone(),
            line: self.line.clone(),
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

// No step of a link depends on it.
impl Hash for Ticket {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}
