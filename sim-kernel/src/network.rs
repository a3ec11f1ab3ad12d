//! The network between hosts, and the ports on them.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::Range;

use crate::calls::Errno;
use crate::descriptor::FileId;
use crate::host::HostId;
use crate::kernel::{Event, Kernel, MICROSECOND, MILLISECOND};
use crate::names::NAME_SERVER;
use crate::random::{Random, Stream};
use crate::tcp::{Segment, SocketId};

/// Content of a TCP segment on Ethernet.
const MSS: u64 = 1448;
/// Time between the parts of a split segment, in which the receiver can read the first one.
const GAP: u64 = 50 * MICROSECOND;

pub(crate) struct Network {
    pub(crate) random: Random,
    /// Between all hosts, while `slow` is empty.
    pub(crate) link: Link,
    /// Faults that replace the link. The last one holds.
    pub(crate) slow: Vec<Link>,
    /// Sources and targets between which all packets are lost. A pair may be there several times.
    pub(crate) cut: Vec<(HostId, HostId)>,
    /// Number of active faults that duplicate datagrams.
    pub(crate) duplicating: u32,
    /// Number of active faults that split streams at any byte.
    pub(crate) fragmenting: u32,
    /// Prints connections and requests.
    pub(crate) shows_requests: bool,
    ports: BTreeMap<(HostId, Protocol, u16), Vec<Binding>>,
    /// When the last packet of TCP arrives between two hosts. Its packets seldom overtake each other.
    last_arrival: BTreeMap<(HostId, HostId), u64>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Link {
    /// Nanoseconds that a packet takes from one host to another.
    pub(crate) latency: Range<u64>,
    /// Packets in a million that are lost.
    pub(crate) loss: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Protocol {
    Tcp,
    Udp,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Owner {
    Listener(SocketId),
    Udp(FileId),
}

#[derive(Clone, Copy)]
pub(crate) struct Binding {
    pub(crate) address: IpAddr,
    pub(crate) owner: Owner,
    /// Whether the socket shares its port with others that allow it, too.
    pub(crate) shared: bool,
    /// `IPV6_V6ONLY`
    pub(crate) only_v6: bool,
}

pub(crate) struct Packet {
    /// The host that sends.
    pub(crate) source: HostId,
    pub(crate) from: SocketAddr,
    pub(crate) to: SocketAddr,
    pub(crate) content: Content,
}

pub(crate) enum Content {
    /// With the number of its connection.
    Tcp(u64, Segment),
    Udp(Vec<u8>),
    /// No socket of UDP has the port to which a packet went (ICMP).
    Unreachable,
}

impl Network {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            random: Random::stream(seed, Stream::Network),
            link: Link { latency: MILLISECOND..2 * MILLISECOND, loss: 0 },
            slow: Vec::new(),
            cut: Vec::new(),
            duplicating: 0,
            fragmenting: 0,
            shows_requests: false,
            ports: BTreeMap::new(),
            last_arrival: BTreeMap::new(),
        }
    }
}

impl Binding {
    fn receives(&self, to: IpAddr) -> bool {
        self.address == to
            || match self.address {
                IpAddr::V4(address) => address.is_unspecified() && to.is_ipv4(),
                IpAddr::V6(address) => address.is_unspecified() && (to.is_ipv6() || !self.only_v6),
            }
    }

    fn conflicts(&self, other: &Self) -> bool {
        (self.receives(other.address) || other.receives(self.address)) && !(self.shared && other.shared)
    }
}

impl Kernel {
    /// Returns the host that an address leads to from another one.
    pub(crate) fn host_at(&self, address: IpAddr, from: HostId) -> Option<HostId> {
        if address.is_loopback() || address.is_unspecified() {
            return Some(from);
        }
        self.hosts.iter().position(|host| host.has_address(address)).map(HostId)
    }

    /// Returns the address from which a host sends to another one. Hosts have no route out of the simulated network.
    pub(crate) fn source_address(&self, host: HostId, to: IpAddr) -> Result<IpAddr, Errno> {
        match to {
            IpAddr::V4(to) if to.is_loopback() || to.is_unspecified() => Ok(Ipv4Addr::LOCALHOST.into()),
            IpAddr::V6(to) if to.is_loopback() || to.is_unspecified() => Ok(Ipv6Addr::LOCALHOST.into()),
            IpAddr::V4(to) if to.octets()[0] == 10 => Ok(self.hosts[host.0].v4.into()),
            IpAddr::V6(to) if to.octets()[0] == 0xfd => Ok(self.hosts[host.0].v6.into()),
            _ => Err(Errno(libc::ENETUNREACH)),
        }
    }

    /// Gives a socket a port: the one it asks for, or a free one for 0.
    pub(crate) fn bind_port(
        &mut self,
        host: HostId,
        protocol: Protocol,
        port: u16,
        binding: Binding,
    ) -> Result<u16, Errno> {
        if !binding.address.is_unspecified() && self.host_at(binding.address, host) != Some(host) {
            return Err(Errno(libc::EADDRNOTAVAIL));
        }
        let port = if port > 0 { port } else { self.free_port(host, protocol) };
        let bindings = self.network.ports.entry((host, protocol, port)).or_default();
        if bindings.iter().any(|other| other.conflicts(&binding)) {
            return Err(Errno(libc::EADDRINUSE));
        }
        bindings.push(binding);
        Ok(port)
    }

    /// Returns a port that no socket is bound to, from the range that Linux uses.
    pub(crate) fn free_port(&mut self, host: HostId, protocol: Protocol) -> u16 {
        loop {
            let port = 32768 + self.network.random.below(28232) as u16;
            if !self.network.ports.contains_key(&(host, protocol, port)) {
                return port;
            }
        }
    }

    pub(crate) fn unbind_port(&mut self, host: HostId, protocol: Protocol, port: u16, owner: Owner) {
        let key = (host, protocol, port);
        if let Some(bindings) = self.network.ports.get_mut(&key) {
            bindings.retain(|binding| binding.owner != owner);
            if bindings.is_empty() {
                self.network.ports.remove(&key);
            }
        }
    }

    /// Returns the socket that a packet is for. One bound to its address comes before one for all addresses.
    pub(crate) fn bound(
        &self,
        host: HostId,
        protocol: Protocol,
        to: SocketAddr,
        from: SocketAddr,
    ) -> Option<Owner> {
        let bindings = self.network.ports.get(&(host, protocol, to.port()))?;
        let fitting = |exact: bool| {
            let fits = |binding: &&Binding| {
                if exact { binding.address == to.ip() } else { binding.receives(to.ip()) }
            };
            bindings.iter().filter(fits).collect::<Vec<_>>()
        };
        let found = [fitting(true), fitting(false)].into_iter().find(|found| !found.is_empty())?;
        Some(found[usize::from(from.port()) % found.len()].owner)
    }

    /// Forgets all ports of a host.
    pub(crate) fn unbind_all(&mut self, host: HostId) {
        self.network.ports.retain(|(other, ..), _| *other != host);
    }

    pub(crate) fn send(&mut self, packet: Packet) {
        if packet.to == NAME_SERVER
            && let Content::Udp(query) = &packet.content
            && let Some(response) = self.resolve(query)
        {
            let response =
                Packet { from: packet.to, to: packet.from, content: Content::Udp(response), ..packet };
            return self.schedule(self.now + MILLISECOND, Event::Arrival(Box::new(response)));
        }
        let Some(target) = self.host_at(packet.to.ip(), packet.source) else { return };
        let mut delay = 10 * MICROSECOND;
        if target != packet.source {
            let Link { latency, loss } = self.network.slow.last().unwrap_or(&self.network.link).clone();
            let is_lost = self.network.random.below(1_000_000) < loss;
            if self.network.shows_requests {
                self.show_request(&packet, target, is_lost);
            }
            if is_lost {
                return;
            }
            delay = latency.start + self.network.random.below(latency.end - latency.start);
            if let Content::Udp(bytes) = &packet.content
                && self.network.duplicating > 0
                && self.network.random.below(16) == 0
            {
                let copy = Packet { content: Content::Udp(bytes.clone()), ..packet };
                // Up to half a second late, so that it also arrives after newer datagrams.
                let arrival = self.now + delay + (MILLISECOND << self.network.random.below(10));
                self.schedule(arrival, Event::Arrival(Box::new(copy)));
            }
        }
        let mut arrival = self.now + delay;
        if matches!(packet.content, Content::Tcp(..)) {
            let last = self.network.last_arrival.entry((packet.source, target)).or_default();
            arrival = arrival.max(*last);
            *last = arrival;
        }
        self.schedule(arrival, Event::Arrival(Box::new(packet)));
    }

    /// Returns how many of the next bytes of a stream arrive together.
    pub(crate) fn segment_length(&mut self, source: HostId, to: IpAddr, length: u64) -> u64 {
        let unit = if self.network.fragmenting > 0 { 1 } else { MSS };
        if length <= unit || self.host_at(to, source) == Some(source) || self.network.random.below(2) == 0 {
            return length;
        }
        unit * (1 + self.network.random.below((length - 1) / unit))
    }

    /// Delays the next segment from a host to an address, so that it arrives apart from the last one.
    pub(crate) fn separate_segments(&mut self, source: HostId, to: IpAddr) {
        if let Some(target) = self.host_at(to, source) {
            *self.network.last_arrival.entry((source, target)).or_default() += GAP;
        }
    }

    /// Adds a line to the timeline for a new connection, and for what begins with a line of text, such as a request of HTTP.
    fn show_request(&mut self, packet: &Packet, target: HostId, is_lost: bool) {
        let text = match &packet.content {
            Content::Tcp(_, Segment::Connect) => "connects",
            Content::Tcp(_, Segment::Reset) => "resets the connection",
            Content::Tcp(_, Segment::Data { bytes, .. }) | Content::Udp(bytes) => {
                let line = bytes.split(|byte| b"\r\n".contains(byte)).next().unwrap_or_default();
                match std::str::from_utf8(&line[..line.len().min(100)]) {
                    Ok(text) if text.len() > 2 && !text.contains(char::is_control) => text,
                    _ => return,
                }
            }
            Content::Tcp(_, Segment::Accept) | Content::Unreachable => return,
        };
        let is_lost =
            is_lost || self.network.cut.contains(&(packet.source, target)) || !self.hosts[target.0].is_up();
        let arrow = if is_lost { "-x" } else { "->" };
        let text = format!("{arrow} {}:{}  {text}", self.hosts[target.0].name, packet.to.port());
        self.say(packet.source, &text);
    }

    /// Hands a packet to the socket that it is for, unless it is lost on the way.
    pub(crate) fn deliver(&mut self, packet: Packet) {
        let Some(host) = self.host_at(packet.to.ip(), packet.source) else { return };
        if !self.hosts[host.0].is_up() || self.network.cut.contains(&(packet.source, host)) {
            return;
        }
        self.trace.note(u64::from(packet.to.port()), self.now);
        match packet.content {
            Content::Tcp(connection, segment) => {
                self.receive_segment(host, packet.from, packet.to, connection, segment);
            }
            Content::Udp(bytes) => self.receive_datagram(host, packet.from, packet.to, bytes),
            Content::Unreachable => self.receive_unreachable(host, packet.from, packet.to),
        }
    }
}
