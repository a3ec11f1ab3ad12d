//! Endpoints without a node, from which attackers send and receive.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;

use swim_core::{Addr, Machine, StreamId, Transmit};

use super::{Cluster, Task};
use crate::{Arrival, NodeId};

/// Opens and accepts streams at an address without a node; see [`Cluster::invite`].
///
/// Clones are the same peer. Once only the cluster holds it, new streams to it are refused, and open ones stay silent.
#[derive(Clone, Debug)]
pub struct ExternalPeer(Rc<Endpoint>);

#[derive(Debug)]
struct Endpoint {
    /// Identifies the peer in the network. Counted from the end, where no cluster has nodes.
    id: NodeId,
    addr: Addr,
    dialed: Cell<u64>,
    received: RefCell<VecDeque<(StreamId, Arrival)>>,
}

impl ExternalPeer {
    /// Returns the next input for one of its streams.
    #[must_use]
    pub fn take(&self) -> Option<(StreamId, Arrival)> {
        self.0.received.borrow_mut().pop_front()
    }

    /// Returns its address.
    #[must_use]
    pub fn addr(&self) -> &Addr {
        &self.0.addr
    }

    pub(super) fn receive(&self, stream: StreamId, arrival: Arrival) {
        self.0.received.borrow_mut().push_back((stream, arrival));
    }
}

/// Maximum number of datagrams in a mailbox. The oldest ones are dropped.
const LETTERS_MAX: usize = 1_024;

/// Datagrams that nodes sent to an address without a node; see [`Cluster::listen`]. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Mailbox(Rc<RefCell<VecDeque<Letter>>>);

/// A datagram in a [`Mailbox`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Letter {
    /// The sender.
    pub from: NodeId,
    /// Content of the datagram.
    pub bytes: Vec<u8>,
}

impl Mailbox {
    /// Removes the oldest datagram.
    #[must_use]
    pub fn take(&self) -> Option<Letter> {
        self.0.borrow_mut().pop_front()
    }

    pub(super) fn put(&self, from: NodeId, bytes: &[u8]) {
        let mut letters = self.0.borrow_mut();
        if letters.len() == LETTERS_MAX {
            letters.pop_front();
        }
        letters.push_back(Letter { from, bytes: bytes.to_vec() });
    }
}

/// Datagrams of attackers. They arrive at once, regardless of the network's faults.
impl<M: Machine> Cluster<M> {
    /// Delivers a datagram to a node now, from any address.
    pub fn inject(&mut self, from: Addr, to: NodeId, bytes: &[u8]) {
        let Some(from) = self.network.proxies.source_at((to, self.machines.addr(to)), from) else { return };
        let Some(to) = self.machines.index_of(self.machines.addr(to)) else { return };
        let bytes = self.pool.copy_of(bytes);
        self.calendar.schedule(self.now(), Task::Datagram { from, to, bytes });
    }

    /// Returns the mailbox for datagrams to this address, while no node has it.
    pub fn listen(&mut self, addr: Addr) -> Mailbox {
        self.mailboxes.entry(addr).or_default().clone()
    }
}

/// Streams of attackers. Outputs that violate the contract of [`Machine`] have no effect.
impl<M: Machine> Cluster<M> {
    /// Adds a peer at this address, which accepts streams while no node has the address.
    pub fn invite(&mut self, addr: Addr) -> ExternalPeer {
        let number = u32::try_from(self.external_peers.len()).unwrap_or(u32::MAX);
        let id = NodeId(u32::MAX - number);
        let endpoint = Endpoint { id, addr, dialed: Cell::default(), received: RefCell::default() };
        let peer = ExternalPeer(Rc::new(endpoint));
        self.external_peers.push(peer.clone());
        peer
    }

    /// Opens a stream to a node.
    pub fn dial(&mut self, peer: &ExternalPeer, to: NodeId) -> StreamId {
        let stream = StreamId::Dialed(peer.0.dialed.replace(peer.0.dialed.get() + 1));
        let to = self.machines.addr(to).clone();
        self.transmit(peer, &Transmit::Connect { stream, to }, &[]);
        stream
    }

    /// Writes to a stream.
    pub fn write(&mut self, peer: &ExternalPeer, stream: StreamId, bytes: &[u8]) {
        self.transmit(peer, &Transmit::Write { stream }, bytes);
    }

    /// Ends the outgoing direction of a stream.
    pub fn finish(&mut self, peer: &ExternalPeer, stream: StreamId) {
        self.transmit(peer, &Transmit::Finish { stream }, &[]);
    }

    /// Aborts a stream.
    pub fn hang_up(&mut self, peer: &ExternalPeer, stream: StreamId) {
        self.transmit(peer, &Transmit::Abort { stream }, &[]);
    }

    /// Carries out an output of a machine that runs at the address of the peer.
    pub(crate) fn transmit(&mut self, peer: &ExternalPeer, transmit: &Transmit, bytes: &[u8]) {
        match transmit {
            Transmit::Datagram { to } => {
                if let Some(node) = self.machines.at(to) {
                    self.inject(peer.addr().clone(), node, bytes);
                }
            }
            Transmit::Connect { stream, to } => {
                let (now, end) = (self.now(), (peer.0.id, *stream));
                let to = self.machines.at(to).map(|node| (node, to));
                let _invalid = self.streams.connect(now, end, peer.addr(), to, &mut self.network);
            }
            Transmit::Write { .. } | Transmit::Finish { .. } | Transmit::Abort { .. } => {
                let _invalid = self.perform(peer.0.id, transmit, bytes);
            }
        }
        self.schedule_streams();
    }

    /// Returns the node or the external peer that `from` reaches at this address.
    pub(super) fn endpoint(&self, from: NodeId, addr: &Addr) -> Option<NodeId> {
        if let Some((_, node)) = self.listener(from, addr) {
            return Some(node);
        }
        let is_at_addr = |peer: &&ExternalPeer| Rc::strong_count(&peer.0) > 1 && peer.addr() == addr;
        let peer = self.external_peers.iter().rev().find(is_at_addr).map(|peer| peer.0.id);
        peer.or_else(|| self.machines.host(addr).map(|(node, _)| node))
    }

    /// Returns the port at which this endpoint accepts streams to an address: 0 if the address is its own, `None` if it
    /// refuses them.
    pub(super) fn accepting_port(&self, end: NodeId, addr: &Addr) -> Option<u16> {
        if self.external_peer(end).is_some() {
            return Some(0);
        }
        if !self.machines.is_running(end) && !self.machines.slot(end).host.lingers {
            return None;
        }
        if self.listener(end, addr).is_some_and(|(_, node)| node == end) {
            return Some(0);
        }
        self.machines.host(addr).filter(|(node, _)| *node == end).map(|(_, port)| port)
    }

    pub(super) fn external_peer(&self, id: NodeId) -> Option<&ExternalPeer> {
        self.external_peers.iter().find(|peer| peer.0.id == id)
    }
}
