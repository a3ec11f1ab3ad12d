//! Nodes of a cluster, their addresses, and the machines that run on them.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::hash::{Hash as _, Hasher as _};
use std::mem;
use std::net::IpAddr;

use hashbrown::HashTable;
use siphasher::sip::SipHasher13;
use swim_core::{Addr, Instant};

use crate::engine::checker::PastCall;
use crate::engine::cluster::hosts::Host;

/// Number of calls in the history of a node.
const HISTORY_MAX: usize = 24;

/// A node of a cluster, on which one machine at a time can run. Nodes are numbered from 0, in the order in which they were
/// added.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u32);

impl NodeId {
    fn index(self) -> usize {
        self.0 as usize
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0)
    }
}

/// Index of an address that a node has or had. A datagram reaches the node that has the address when it arrives.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AddrIndex(u32);

/// All nodes and machines of a cluster.
#[derive(Debug)]
pub struct Machines<M> {
    slots: Vec<Slot<M>>,
    addrs: HashTable<(Addr, AddrIndex)>,
    /// The node at each address.
    listeners: Vec<Option<NodeId>>,
    /// Nodes that accept streams at all ports of their IP address.
    hosts: BTreeMap<IpAddr, NodeId>,
}

/// A wake-up that is scheduled.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wake {
    /// Deadline of the machine.
    pub(crate) due: Instant,
    /// Time of the wake-up, which is later on a slow host.
    pub(crate) at: Instant,
}

/// One node.
#[derive(Debug)]
pub(crate) struct Slot<M> {
    pub(crate) addr: Addr,
    pub(crate) more_addrs: Vec<Addr>,
    pub(crate) machine: Option<M>,
    /// Number of machines that have run here.
    pub(crate) starts: u64,
    /// Times at which they have ended by themselves, or were stopped.
    pub(crate) stops: Vec<Instant>,
    /// The valid wake-up; others in the calendar are outdated.
    pub(crate) wake: Option<Wake>,
    /// Whether the application takes events.
    pub(crate) listening: bool,
    /// The machine had no deadline, so its driver has ended it.
    pub(crate) has_ended: bool,
    pub(crate) history: VecDeque<PastCall>,
    pub(crate) host: Host,
}

impl<M> Slot<M> {
    pub(crate) fn record(&mut self, call: PastCall) {
        if self.history.len() == HISTORY_MAX {
            self.history.pop_front();
        }
        self.history.push_back(call);
    }
}

impl<M> Machines<M> {
    pub(crate) fn new() -> Self {
        Self { slots: Vec::new(), addrs: HashTable::new(), listeners: Vec::new(), hosts: BTreeMap::new() }
    }

    /// Returns the machine that runs on this node; `None` while it is down.
    #[must_use]
    pub fn get(&self, node: NodeId) -> Option<&M> {
        self.slots.get(node.index())?.machine.as_ref()
    }

    /// Whether a machine runs on this node and has not ended.
    pub(crate) fn is_running(&self, node: NodeId) -> bool {
        self.get(node).is_some() && !self.slot(node).has_ended
    }

    /// Returns all running machines, in the order of their nodes.
    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &M)> {
        self.nodes().filter_map(|node| Some((node, self.get(node)?)))
    }

    /// Returns all nodes, up or down, in order.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = NodeId> + use<M> {
        (0..u32::try_from(self.slots.len()).unwrap_or(u32::MAX)).map(NodeId)
    }

    /// Returns the main address of a node.
    ///
    /// # Panics
    ///
    /// If the node belongs to a different cluster.
    #[must_use]
    pub fn addr(&self, node: NodeId) -> &Addr {
        &self.slot(node).addr
    }

    /// Returns the main addresses of these nodes.
    ///
    /// # Panics
    ///
    /// If one of them belongs to a different cluster.
    #[must_use]
    pub fn addrs(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<Addr> {
        nodes.into_iter().map(|node| self.addr(node).clone()).collect()
    }

    /// Returns all addresses of a node, the main one first.
    pub fn addrs_of(&self, node: NodeId) -> impl Iterator<Item = &Addr> {
        let Slot { addr, more_addrs, .. } = self.slot(node);
        [addr].into_iter().chain(more_addrs)
    }

    /// Returns the node at this address.
    #[must_use]
    pub fn at(&self, addr: &Addr) -> Option<NodeId> {
        self.find(addr).map(|(_, node)| node)
    }

    /// Returns the node at this address, and the index of the address.
    pub(crate) fn find(&self, addr: &Addr) -> Option<(AddrIndex, NodeId)> {
        let index = self.index_of(addr)?;
        self.listener(index).map(|node| (index, node))
    }

    /// Returns the index of an address; `None` if no node has ever had it.
    pub(crate) fn index_of(&self, addr: &Addr) -> Option<AddrIndex> {
        self.addrs.find(hash_of(addr), |(other, _)| other == addr).map(|(_, index)| *index)
    }

    pub(crate) fn listener(&self, addr: AddrIndex) -> Option<NodeId> {
        self.listeners[addr.0 as usize]
    }

    pub(crate) fn open_ports(&mut self, node: NodeId) {
        if let Addr::Ip(addr) = self.addr(node) {
            self.hosts.insert(addr.ip(), node);
        }
    }

    /// Returns the node that accepts streams at all ports of this IP address, and the port.
    pub(crate) fn host(&self, addr: &Addr) -> Option<(NodeId, u16)> {
        let Addr::Ip(addr) = addr else { return None };
        Some((*self.hosts.get(&addr.ip())?, addr.port()))
    }

    pub(crate) fn push(&mut self, addr: Addr) -> NodeId {
        let node = NodeId(u32::try_from(self.slots.len()).unwrap_or(u32::MAX));
        self.listen(node, &addr);
        self.slots.push(Slot {
            addr,
            more_addrs: Vec::new(),
            machine: None,
            starts: 0,
            stops: Vec::new(),
            wake: None,
            listening: true,
            has_ended: false,
            history: VecDeque::with_capacity(HISTORY_MAX),
            host: Host::default(),
        });
        node
    }

    /// Replaces all addresses of a node with this one.
    pub(crate) fn move_to(&mut self, node: NodeId, addr: Addr) {
        let more = mem::take(&mut self.slot_mut(node).more_addrs);
        for old in [self.addr(node).clone()].iter().chain(&more) {
            if let Some(AddrIndex(index)) = self.index_of(old) {
                self.listeners[index as usize] = None;
            }
        }
        self.listen(node, &addr);
        self.slot_mut(node).addr = addr;
    }

    /// Adds an address, which becomes the main one of the node.
    pub(crate) fn add_addr(&mut self, node: NodeId, addr: Addr) {
        self.listen(node, &addr);
        let slot = self.slot_mut(node);
        slot.more_addrs.push(mem::replace(&mut slot.addr, addr));
    }

    /// Returns the address from which a node sends to `to`: the one with the longest common prefix (RFC 6724, rule 8).
    pub(crate) fn source(&self, node: NodeId, to: &Addr) -> &Addr {
        let Slot { addr, more_addrs, .. } = self.slot(node);
        let ip = |addr: &Addr| addr.as_ip().map(|addr| addr.ip());
        let common_prefix = |addr: &&Addr| match (ip(addr), ip(to)) {
            (Some(IpAddr::V4(from)), Some(IpAddr::V4(to))) => (from.to_bits() ^ to.to_bits()).leading_zeros(),
            (Some(IpAddr::V6(from)), Some(IpAddr::V6(to))) => (from.to_bits() ^ to.to_bits()).leading_zeros(),
            _ => 0,
        };
        // The last maximum is returned, so the main address wins a tie.
        more_addrs.iter().chain([addr]).max_by_key(common_prefix).unwrap_or(addr)
    }

    fn listen(&mut self, node: NodeId, addr: &Addr) {
        assert!(self.at(addr).is_none(), "two nodes listen at {addr}");
        if let Some(AddrIndex(index)) = self.index_of(addr) {
            self.listeners[index as usize] = Some(node);
        } else {
            let index = AddrIndex(u32::try_from(self.listeners.len()).unwrap_or(u32::MAX));
            self.listeners.push(Some(node));
            self.addrs.insert_unique(hash_of(addr), (addr.clone(), index), |(addr, _)| hash_of(addr));
        }
    }

    pub(crate) fn slot(&self, node: NodeId) -> &Slot<M> {
        &self.slots[node.index()]
    }

    pub(crate) fn slot_mut(&mut self, node: NodeId) -> &mut Slot<M> {
        &mut self.slots[node.index()]
    }
}

fn hash_of(addr: &Addr) -> u64 {
    let mut hasher = SipHasher13::new();
    addr.hash(&mut hasher);
    hasher.finish()
}
