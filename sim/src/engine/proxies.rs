//! Proxies that forward the datagrams and connections for a node's address, as nginx, socat and `docker-proxy` do.
//!
//! ```text
//!  client ──► address of the node │ proxy │ session of the client ──► node       a response returns the same way
//!  client ◄────────────────────────────────────────── inner address │ node       what the node sends by itself
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use swim_core::Addr;

use crate::NodeId;

/// First of the addresses that are not a node's own: 198.18.0.0.
const ALIASES: u32 = 0xC612_0000;
/// Their port, from the range in which a system chooses one. A node recognises a proxy by a port that is not its peer's.
const ALIAS_PORT: u16 = 49_152;

#[derive(Debug, Default)]
pub(crate) struct Proxies {
    proxied: BTreeSet<NodeId>,
    down: BTreeSet<NodeId>,
    addrs: BTreeMap<Alias, Addr>,
    aliases: BTreeMap<Addr, Alias>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Alias {
    /// The socket of the node that has this address at its proxy.
    Inner(Addr),
    /// The socket from which the proxy at `front` forwards the datagrams of a client.
    Session { front: Addr, client: Addr },
}

impl Proxies {
    pub(crate) fn is_empty(&self) -> bool {
        self.proxied.is_empty()
    }

    pub(crate) fn add(&mut self, node: NodeId) {
        self.proxied.insert(node);
    }

    pub(crate) fn contains(&self, node: NodeId) -> bool {
        self.proxied.contains(&node)
    }

    #[cfg(any(test, feature = "scenarios"))]
    pub(crate) fn set_down(&mut self, node: NodeId, is_down: bool) {
        if is_down && self.contains(node) {
            self.down.insert(node);
        } else {
            self.down.remove(&node);
        }
    }

    pub(crate) fn is_down(&self, node: NodeId) -> bool {
        self.down.contains(&node)
    }

    /// Returns the source that the receiver of a datagram sees, and the receiver's own address; `None` if a proxy on the way
    /// is down. `node_at` finds the node with an address.
    pub(crate) fn route(
        &mut self,
        (sender, from): (NodeId, &Addr),
        to: &Addr,
        node_at: impl Fn(&Addr) -> Option<NodeId>,
    ) -> Option<(Addr, Addr)> {
        let (from, to) = match self.aliases.get(to) {
            Some(Alias::Session { .. }) if self.is_down(sender) => return None,
            Some(Alias::Session { front, client }) => (front.clone(), client.clone()),
            _ if self.contains(sender) => (self.addr(Alias::Inner(from.clone())), to.clone()),
            _ => (from.clone(), to.clone()),
        };
        if let Some(Alias::Inner(own)) = self.aliases.get(&to) {
            return Some((from, own.clone()));
        }
        match node_at(&to).filter(|&receiver| self.contains(receiver)) {
            Some(receiver) if self.is_down(receiver) => None,
            Some(_) => Some((self.addr(Alias::Session { front: to.clone(), client: from }), to)),
            None => Some((from, to)),
        }
    }

    /// Returns the source that a node at `to` sees of a datagram from outside the cluster; `None` if its proxy is down.
    pub(crate) fn source_at(&mut self, (receiver, to): (NodeId, &Addr), from: Addr) -> Option<Addr> {
        if self.is_down(receiver) {
            None
        } else if self.contains(receiver) {
            Some(self.addr(Alias::Session { front: to.clone(), client: from }))
        } else {
            Some(from)
        }
    }

    fn addr(&mut self, alias: Alias) -> Addr {
        let number = u32::try_from(self.addrs.len()).unwrap_or(u32::MAX);
        let new = || Addr::from(SocketAddr::from((Ipv4Addr::from(ALIASES.wrapping_add(number)), ALIAS_PORT)));
        let addr = self.addrs.entry(alias.clone()).or_insert_with(new).clone();
        self.aliases.entry(addr.clone()).or_insert(alias);
        addr
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_returns_through_the_proxy_and_a_request_of_the_node_passes_it_by() {
        let nodes = [NodeId(0), NodeId(1)];
        let own = [1, 2].map(|host| Addr::from(SocketAddr::from(([10, 0, 0, host], 1))));
        let node_at = |addr: &Addr| own.iter().position(|own| own == addr).map(|place| nodes[place]);
        let mut proxies = Proxies::default();
        proxies.add(nodes[1]);
        let (session, _) = proxies.route((nodes[0], &own[0]), &own[1], node_at).unwrap();
        assert_ne!(session, own[0]);
        let response = proxies.route((nodes[1], &own[1]), &session, node_at);
        assert_eq!(response, Some((own[1].clone(), own[0].clone())));

        proxies.set_down(nodes[1], true);
        assert_eq!(proxies.route((nodes[0], &own[0]), &own[1], node_at), None);
        assert_eq!(proxies.route((nodes[1], &own[1]), &session, node_at), None);
        let (inner, _) = proxies.route((nodes[1], &own[1]), &own[0], node_at).unwrap();
        assert_ne!(inner, own[1]);
        assert_eq!(
            proxies.route((nodes[0], &own[0]), &inner, node_at),
            Some((own[0].clone(), own[1].clone()))
        );
    }
}
