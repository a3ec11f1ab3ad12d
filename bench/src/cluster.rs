//! The interface that both libraries implement to be measured, and a cluster of such peers on the virtual network,
//! which measures the time, allocations and packets of each call.

use std::alloc::System;
use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant as Clock};

use sim::{Cluster, Link, NodeId, Rng, Seed, Verdict};
use stats_alloc::{INSTRUMENTED_SYSTEM, Region, StatsAlloc};
use swim_core::{Addr, Instant, Machine, StreamId, StreamInput, Transmit};

use crate::instructions::counted;

/// A member of a cluster, implemented by one of the libraries. All input and output uses [`Machine`], so both run on
/// the same virtual network and clock.
pub(crate) trait Peer: Machine + Sized {
    /// Creates member `number` of a cluster of `nodes`, with the library's settings for a local network.
    fn start(number: u32, nodes: u32, seed: [u8; 32], now: Instant) -> Self;

    /// Joins the cluster through member `seed`.
    fn join(&mut self, now: Instant, seed: u32);

    /// Creates member 0 of a cluster in which it knows all members, without gossip left to send.
    fn with_members(members: u32) -> Self;

    /// Returns the number of members considered alive, including the node itself.
    fn members(&self) -> usize;

    /// Returns the member that this event reports as dead or left.
    fn declared_dead(event: &Self::Event) -> Option<u32>;

    /// Prepares single calls of a node that knows this number of members.
    fn calls(members: u32) -> Calls;

    /// Prepares a call that adds this number of members to an empty table.
    fn table(members: u32) -> Box<dyn FnOnce()>;
}

/// Single calls that can be repeated.
pub(crate) struct Calls {
    /// Handles a ping without updates, and responds.
    pub(crate) ping: Box<dyn FnMut()>,
    /// Handles a packet with 60 known updates.
    pub(crate) known: Box<dyn FnMut()>,
    /// Responds with as much gossip as fits the packet.
    pub(crate) fill: Box<dyn FnMut()>,
}

/// Updates in the packet of [`Calls::known`].
pub(crate) const KNOWN: u32 = 60;

/// Returns the address of member `number`.
pub(crate) fn addr(number: u32) -> Addr {
    socket(number).into()
}

pub(crate) fn socket(number: u32) -> SocketAddr {
    let [_, a, b, c] = number.to_be_bytes();
    (Ipv4Addr::new(10, a, b, c), 7_000).into()
}

/// Returns the member with this address.
pub(crate) fn number_at(socket: SocketAddr) -> u32 {
    match socket.ip() {
        IpAddr::V4(ip) => u32::from_be_bytes(ip.octets()) & 0xff_ff_ff,
        IpAddr::V6(_) => u32::MAX,
    }
}

/// A cluster of one library on the virtual network.
pub(crate) struct TestCluster<P: Peer> {
    pub(crate) sim: Cluster<Metered<P>>,
    pub(crate) nodes: u32,
}

/// Time within which all nodes start, at regular intervals.
const START: Duration = Duration::from_secs(1);

impl<P: Peer + 'static> TestCluster<P> {
    /// Creates a cluster whose nodes join through the first one. The one-way latency is 0.5 to 1.5 ms.
    pub(crate) fn start(nodes: u32, seed: u64) -> Self {
        let mut cluster: Cluster<Metered<P>> = Cluster::new(seed);
        cluster.keep_events(false);
        for number in 0..nodes {
            let begin = Instant::ZERO + START * number / nodes;
            cluster.at(begin, move |cluster| {
                let node =
                    cluster.add(addr(number), |seed, now| Metered::new(P::start(number, nodes, seed, now)));
                if number > 0 {
                    cluster.with(node, |metered, now| metered.peer.join(now, 0));
                }
            });
        }
        Self { sim: cluster, nodes }
    }

    /// Returns a cluster that has booted, and has had 30 s for the gossip about its boot.
    pub(crate) fn booted(nodes: u32, seed: u64) -> Self {
        let mut cluster = Self::start(nodes, seed);
        cluster.boot(Duration::from_secs(300));
        cluster.run_for(Duration::from_secs(30));
        cluster
    }

    /// Runs until all nodes know each other, and returns the time since the start.
    pub(crate) fn boot(&mut self, timeout: Duration) -> Option<Duration> {
        let (nodes, mut behind) = (self.nodes, NodeId(0));
        let full = self.sim.run_until(Instant::ZERO + timeout, |cluster| {
            let knows_all = |node| {
                cluster.machines().get(node).is_some_and(|metered| metered.peer.members() == nodes as usize)
            };
            // Checked first, because the last incomplete node is usually still incomplete.
            cluster.machines().nodes().len() == nodes as usize
                && knows_all(behind)
                && (0..nodes).map(NodeId).all(|node| {
                    behind = node;
                    knows_all(node)
                })
        })?;
        Some(full.since(Instant::ZERO))
    }

    /// Sets the share of packets to lose.
    pub(crate) fn set_loss(&mut self, share: f64) {
        self.sim.network.set_links(Link { loss: share, ..Link::default() });
    }

    /// Sets the share of datagrams to lose, and blocks all streams.
    pub(crate) fn set_loss_without_streams(&mut self, share: f64) {
        let nodes: Vec<_> = (0..self.nodes).map(NodeId).collect();
        self.sim.network.partition_oneway(&nodes, &nodes);
        let (mut rng, latency) = (Rng::new(Seed::from(1)), Link::default().latency);
        self.sim.network.add_rule(move |_: Instant, _: NodeId, _: NodeId, _: &[u8]| {
            if rng.chance(share) { Verdict::Drop } else { Verdict::Deliver(rng.duration(&latency)) }
        });
    }

    /// Runs until each node has probed all others about twice, so that its memory no longer grows.
    pub(crate) fn settle(&mut self) {
        let seconds = self.nodes.max(32) * 2;
        self.run_for(Duration::from_secs(seconds.into()));
    }

    pub(crate) fn run_for(&mut self, duration: Duration) {
        self.sim.run_for(duration);
    }

    /// Starts to measure all nodes.
    pub(crate) fn start_measuring(&mut self) {
        for node in (0..self.nodes).map(NodeId) {
            self.sim.with(node, |metered, _| metered.start_measuring());
        }
    }

    /// Frees the buffers that only the measurement needs.
    pub(crate) fn free_buffers(&mut self) {
        for node in (0..self.nodes).map(NodeId) {
            self.sim.with(node, |metered, _| metered.free_buffers());
        }
    }

    pub(crate) fn counters(&self) -> impl Iterator<Item = &Counters> {
        self.sim.machines().iter().map(|(_, metered)| &metered.counters)
    }

    /// Returns the datagrams and the bytes that a node has sent per second, in a measurement of this duration.
    pub(crate) fn traffic(&self, duration: Duration) -> [f64; 2] {
        let node_seconds = f64::from(self.nodes) * duration.as_secs_f64();
        let rate = |of: fn(&Counters) -> u64| self.counters().map(of).sum::<u64>() as f64 / node_seconds;
        [rate(|counters| counters.sent), rate(|counters| counters.bytes)]
    }
}

/// Virtual time after which [`time_until_all`] gives up.
pub(crate) const VIRTUAL_TIMEOUT: Duration = Duration::from_secs(600);

/// Runs until a condition holds for all machines, and returns the time that this took.
pub(crate) fn time_until_all<M: Machine + 'static>(
    cluster: &mut Cluster<M>,
    holds: impl Fn(&M) -> bool,
) -> Option<Duration> {
    let start = cluster.now();
    while !cluster.machines().iter().all(|(_, machine)| holds(machine)) {
        let elapsed = cluster.now().since(start);
        if elapsed > VIRTUAL_TIMEOUT || cluster.violation().is_some() {
            return None;
        }
        // A check is expensive, so the steps grow. The result is at most 2 % too long.
        cluster.run_for((elapsed / 50).max(Duration::from_micros(100)));
    }
    Some(cluster.now().since(start))
}

/// A peer whose calls are measured, from the input until its output is taken. The work of the simulator is not
/// included.
pub(crate) struct Metered<P: Peer> {
    pub(crate) peer: P,
    pub(crate) counters: Counters,
    sent: VecDeque<(Transmit, Vec<u8>)>,
    spare: Vec<Vec<u8>>,
}

/// The cost of a peer since [`Metered::start_measuring`].
#[derive(Default)]
pub(crate) struct Counters {
    running: bool,
    /// Time to handle each received packet and to produce the response, in nanoseconds.
    pub(crate) packets: Vec<u32>,
    /// Time of all calls, including timers.
    pub(crate) time: Duration,
    pub(crate) calls: u64,
    pub(crate) allocations: u64,
    /// Datagrams sent, and their length.
    pub(crate) sent: u64,
    pub(crate) bytes: u64,
}

impl<P: Peer> Metered<P> {
    pub(crate) fn new(peer: P) -> Self {
        Self { peer, counters: Counters::default(), sent: VecDeque::new(), spare: Vec::new() }
    }

    pub(crate) fn start_measuring(&mut self) {
        self.counters = Counters { running: true, ..Counters::default() };
    }

    /// Frees the buffers that only the measurement needs.
    pub(crate) fn free_buffers(&mut self) {
        self.spare = Vec::new();
    }

    #[allow(clippy::disallowed_methods, reason = "measures time")]
    fn call(&mut self, is_packet: bool, call: impl FnOnce(&mut P)) {
        if !self.counters.running {
            call(&mut self.peer);
            return self.take_output();
        }
        let mut took = Duration::ZERO;
        let allocated = measure_allocations(|| {
            let start = Clock::now();
            counted(|| {
                call(&mut self.peer);
                self.take_output();
            });
            took = start.elapsed();
        });
        self.counters.time += took;
        self.counters.calls += 1;
        self.counters.allocations += allocated.count;
        if is_packet {
            self.counters.packets.push(u32::try_from(took.as_nanos()).unwrap_or(u32::MAX));
        }
    }

    fn take_output(&mut self) {
        loop {
            let mut buf = self.spare.pop().unwrap_or_else(|| Vec::with_capacity(2_048));
            let Some(transmit) = self.peer.poll_transmit(&mut buf) else { return self.spare.push(buf) };
            if let Transmit::Datagram { .. } = transmit {
                self.counters.sent += 1;
                self.counters.bytes += buf.len() as u64;
            }
            self.sent.push_back((transmit, buf));
        }
    }
}

impl<P: Peer> Machine for Metered<P> {
    type Event = P::Event;

    fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]) {
        self.call(true, |peer| peer.handle_datagram(now, from, datagram));
    }

    fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
        self.call(false, |peer| peer.handle_stream(now, stream, input));
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.call(false, |peer| peer.handle_timeout(now));
    }

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        if self.sent.is_empty() {
            self.take_output();
        }
        let (transmit, bytes) = self.sent.pop_front()?;
        buf.clear();
        buf.extend_from_slice(&bytes);
        self.spare.push(bytes);
        Some(transmit)
    }

    fn poll_event(&mut self) -> Option<P::Event> {
        self.peer.poll_event()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.peer.poll_timeout()
    }
}

#[global_allocator]
static ALLOCATOR: &StatsAlloc<System> = &INSTRUMENTED_SYSTEM;

/// Allocations of all threads during a call.
pub(crate) struct Allocated {
    /// Number of allocations and reallocations.
    pub(crate) count: u64,
    /// Bytes allocated and not freed.
    pub(crate) bytes: i64,
}

pub(crate) fn measure_allocations(call: impl FnOnce()) -> Allocated {
    let region = Region::new(ALLOCATOR);
    call();
    let change = region.change();
    Allocated {
        count: (change.allocations + change.reallocations) as u64,
        bytes: change.bytes_allocated as i64 - change.bytes_deallocated as i64,
    }
}
