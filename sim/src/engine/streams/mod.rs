//! Virtual streams: ordered bytes between two machines, as the contract of [`Machine`](swim_core::Machine) describes them.
//!
//! * Each segment takes the latency of its link, and longer if the link loses datagrams. No segment is lost or
//!   overtaken. A write arrives in several pieces of random length.
//! * The dialer is connected after one round trip, and the acceptor when the third segment of the handshake has arrived. At
//!   a [host's other ports](crate::Cluster::open_ports), the first segment is enough.
//! * A partition stalls a direction. If it lasts too long the stream fails, and so does a connection attempt.
//! * A black hole stalls both directions of one connection for good, and so does a firewall that has forgotten it.
//! * Streams from one node to another share the bandwidth of that path, if it is limited.
//! * A connection to a node that is down is refused after one round trip. One to an unused address fails without a refusal.
//! * A crash ends the process, not its host, whose [`Kernel`] closes the streams.

mod pair;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::time::Duration;

use swim_codec::STREAM_PREFIX_LEN;
use swim_core::{Addr, Instant, StreamId};

use crate::engine::Pool;
use crate::{Arrival, Network, NodeId, Rng, Seed};

use pair::{End, Open, Pair, Segment, Side, State};

/// First local port of connections. The last one is the highest port.
const EPHEMERAL_PORTS: u16 = 49_152;

/// Number of bytes that a stream sends at a time on a path with limited bandwidth: a burst of four segments.
const BURST: usize = 4 * 1_460;

/// Position of the port in the id of an accepted stream.
const PORT_SHIFT: u32 = 48;

/// Whether a stream belongs to one of a [host's other ports](crate::Cluster::open_ports), at either end.
pub(crate) fn has_port(stream: StreamId) -> bool {
    let (StreamId::Dialed(number) | StreamId::Accepted(number)) = stream;
    number >> PORT_SHIFT != 0
}

/// Behaviour of the kernels of a [`Network`] towards streams.
///
/// | | `Kind` | `Linux` |
/// |---|---|---|
/// | a process is killed | its streams fail at once at the peers | they *finish*; the next write of a peer succeeds and is lost, the one after it fails |
/// | data meets a closed socket | | a reset, which discards what that socket has not sent on a path with limited bandwidth |
/// | a process drops a stream | the peer fails | the peer fails, during a partition only once it has written |
/// | `Written` | the peer has received the bytes | the send buffer has room: 256 KiB, and up to 4 MiB on a long link |
/// | after a partition | all streams resume within half a second | each resumes at its own time, after at most as long as the partition lasted |
/// | the address of a host is replaced | its streams fail at both ends | they stall for good |
/// | a long partition | both ends fail after 10 seconds | a writer fails after 15 minutes, its peer at its next write |
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kernel {
    /// Easier for programs than any real kernel.
    #[default]
    Kind,
    /// Behaves like Linux.
    Linux,
}

impl Kernel {
    /// Returns the size of a send buffer, whose bytes count as written. Linux tunes it to the bandwidth-delay product of the path,
    /// up to the 4 MiB of `tcp_wmem`. Slow start is not simulated.
    fn buffer(self, round_trip: Duration, bandwidth: Option<u64>) -> usize {
        /// Bytes per second on a path without a limit: about 1 Gbit/s.
        const USUAL_BANDWIDTH: u64 = 100_000_000;
        let in_flight = u128::from(bandwidth.unwrap_or(USUAL_BANDWIDTH)) * round_trip.as_micros() / 1_000_000;
        match self {
            Self::Kind => 0,
            Self::Linux => usize::try_from(in_flight).unwrap_or(usize::MAX).clamp(256 << 10, 4 << 20),
        }
    }

    /// Maximum duration of a partition that a stream survives.
    fn timeout(self) -> Duration {
        Duration::from_secs(match self {
            Self::Kind => 10,
            Self::Linux => 15 * 60,
        })
    }

    /// Returns the time until the next retransmission of a stream that has been stalled for `stalled`.
    fn retransmit_after(self, stalled: Duration, rng: &mut Rng) -> Duration {
        let ms = Duration::from_millis;
        match self {
            Self::Kind => ms(500),
            Self::Linux if stalled.is_zero() => rng.duration(&(ms(200)..=ms(400))),
            Self::Linux => stalled.min(ms(120_000)),
        }
    }
}

/// Faults of all streams of a [`Network`]; by default none.
#[derive(Clone, Debug, PartialEq)]
pub struct StreamFaults {
    /// Share of pieces of data after which the connection breaks: 0.0 to 1.0. Both ends fail after they received a part
    /// of the data.
    pub reset: f64,
    /// Maximum length in bytes of a piece in which data arrives, at least 1.
    pub piece: usize,
    /// Share of segments that are delayed by [`stall`](Self::stall).
    pub stalled: f64,
    /// Additional delay of these segments.
    pub stall: Duration,
    /// Share of writes whose first frame announces a length of four gigabytes.
    pub boastful: f64,
}

impl Default for StreamFaults {
    fn default() -> Self {
        Self { reset: 0.0, piece: usize::MAX, stalled: 0.0, stall: Duration::from_secs(1), boastful: 0.0 }
    }
}

/// All streams of a cluster.
#[derive(Debug)]
pub(crate) struct Streams {
    pairs: BTreeMap<u64, Pair>,
    ends: BTreeMap<(NodeId, StreamId), Flow>,
    opened: u64,
    due: Vec<(Instant, Flow)>,
    /// End of the last scheduled transmission on each path with limited bandwidth.
    busy: BTreeMap<(NodeId, NodeId), Instant>,
    rng: Rng,
}

/// One direction of a stream, named by the end that sends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Flow {
    pair: u64,
    from: Side,
}

impl Flow {
    fn back(self) -> Self {
        Self { pair: self.pair, from: self.from.other() }
    }
}

/// Input for a machine about one of its streams.
pub(crate) type Delivery = (NodeId, StreamId, Arrival);

/// Output of a machine that violates the contract.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Breach {
    Id,
    Unknown,
    Unconnected,
    Overlapping,
    Finished,
}

impl fmt::Display for Breach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Id => "opens a stream with an id that is in use or reserved for accepted streams",
            Self::Unknown => "uses a stream that does not exist or has ended",
            Self::Unconnected => "uses a stream before it is connected",
            Self::Overlapping => "writes before the previous write has completed",
            Self::Finished => "writes or finishes after it has finished",
        })
    }
}

/// Outputs of machines.
impl Streams {
    pub(crate) fn new(seed: Seed) -> Self {
        let rng = Rng::new(seed);
        Self {
            pairs: BTreeMap::new(),
            ends: BTreeMap::new(),
            opened: 0,
            due: Vec::new(),
            busy: BTreeMap::new(),
            rng,
        }
    }

    /// Opens a stream from `node`, which listens at `from`, to a node and its address; `None` if no node has that address.
    pub(crate) fn connect(
        &mut self,
        now: Instant,
        (node, stream): (NodeId, StreamId),
        from: &Addr,
        to: Option<(NodeId, &Addr)>,
        network: &mut Network,
    ) -> Result<(), Breach> {
        if matches!(stream, StreamId::Accepted(_)) || self.ends.contains_key(&(node, stream)) {
            return Err(Breach::Id);
        }
        let flow = Flow { pair: self.opened, from: Side::Dialer };
        self.opened += 1;
        self.ends.insert((node, stream), flow);
        let is_rejected = to.is_some_and(|(acceptor, _)| network.rejects_streams(node, acceptor));
        let to = to.filter(|_| !is_rejected);
        self.pairs.insert(flow.pair, Pair::new(now, node, stream, to.map_or(node, |(acceptor, _)| acceptor)));
        match to {
            Some((_, to)) => {
                let segment = Segment::Connect { from: source(from, flow.pair), to: to.clone() };
                self.send(now, flow, segment, network);
            }
            None if is_rejected => self.send(now, flow.back(), Segment::Refusal, network),
            None => self.send(now, flow.back(), Segment::Reset, network),
        }
        Ok(())
    }

    pub(crate) fn write(
        &mut self,
        now: Instant,
        end: (NodeId, StreamId),
        bytes: &[u8],
        network: &mut Network,
        pool: &mut Pool,
    ) -> Result<(), Breach> {
        let flow = self.flow(end)?;
        let buffer = self.send_buffer(flow, network);
        let end = self.end_mut(flow).ok_or(Breach::Unknown)?;
        let mut is_written = buffer > 0 && end.buffered() + bytes.len() <= buffer;
        let open = end.open()?;
        open.write()?;
        if open.is_broken {
            self.break_own_end(now, flow);
            return Ok(());
        }
        if is_written && let Some(end) = self.end_mut(flow) {
            end.has_buffered_write = true;
            self.due.push((now, flow.back()));
        }
        let mut frames = Cow::Borrowed(bytes);
        if self.happens(network.stream_faults().boastful) {
            frames.to_mut().iter_mut().take(STREAM_PREFIX_LEN).for_each(|byte| *byte = u8::MAX);
        }
        let mut bytes = &*frames;
        loop {
            let longest = bytes.len().min(network.stream_faults().piece.max(1));
            let cut = self.rng.index(longest) + 1;
            let (piece, rest) = bytes.split_at(cut.min(bytes.len()));
            let completes_write = !is_written && rest.len() <= buffer;
            is_written |= completes_write;
            self.send(now, flow, Segment::Data { bytes: pool.copy_of(piece), completes_write }, network);
            if self.happens(network.stream_faults().reset) {
                self.break_connection(now, flow, network);
                return Ok(());
            }
            if rest.is_empty() {
                return Ok(());
            }
            bytes = rest;
        }
    }

    pub(crate) fn finish(
        &mut self,
        now: Instant,
        end: (NodeId, StreamId),
        network: &mut Network,
    ) -> Result<(), Breach> {
        let flow = self.flow(end)?;
        self.end_mut(flow).ok_or(Breach::Unknown)?.open()?.finish()?;
        self.send(now, flow, Segment::Finish, network);
        self.close_if_over(flow);
        Ok(())
    }

    pub(crate) fn abort(
        &mut self,
        now: Instant,
        end: (NodeId, StreamId),
        network: &mut Network,
    ) -> Result<(), Breach> {
        let flow = self.flow(end)?;
        self.clear(flow);
        let segment = if network.kernel() == Kernel::Kind { Segment::Reset } else { Segment::Abort };
        self.send(now, flow, segment, network);
        self.close(flow);
        Ok(())
    }

    fn send_buffer(&self, flow: Flow, network: &Network) -> usize {
        let Some(pair) = self.pairs.get(&flow.pair) else { return 0 };
        let round_trip = network.shortest_round_trip(pair[Side::Dialer].node, pair[Side::Acceptor].node);
        network.kernel().buffer(round_trip, network.stream_bandwidth())
    }

    /// Closes the streams of a process that was killed.
    pub(crate) fn crash(&mut self, now: Instant, node: NodeId, network: &mut Network) {
        let flows: Vec<_> = self.of(node).collect();
        for flow in flows {
            match network.kernel() {
                Kernel::Kind => {
                    self.clear(flow);
                    self.send(now, flow, Segment::Reset, network);
                }
                Kernel::Linux => {
                    // The kernel sends the rest of its buffer, and cannot know that the process had more to write.
                    let buffer = self.send_buffer(flow, network);
                    if self.end_mut(flow).is_some_and(|end| end.truncate(buffer)) {
                        self.send(now, flow, Segment::Finish, network);
                    }
                }
            }
            self.close(flow);
        }
    }

    /// Breaks all streams of a node.
    pub(crate) fn sever(&mut self, now: Instant, node: NodeId, network: &mut Network) {
        let flows: Vec<_> = self.of(node).collect();
        for flow in flows {
            self.break_connection(now, flow, network);
        }
    }

    /// Stalls all streams of a node for good, without a notification at either end.
    pub(crate) fn black_hole(&mut self, node: NodeId) {
        let flows: Vec<_> = self.of(node).collect();
        for flow in flows {
            if let Some(pair) = self.pairs.get_mut(&flow.pair) {
                pair.is_black_hole = true;
            }
        }
    }

    /// Sends a FIN to both ends of an idle stream, like a proxy that closes it.
    #[cfg(feature = "scenarios")]
    pub(crate) fn finish_both(&mut self, now: Instant, end: (NodeId, StreamId), network: &mut Network) {
        let Ok(flow) = self.flow(end) else { return };
        for flow in [flow, flow.back()] {
            self.send(now, flow, Segment::Finish, network);
        }
    }

    /// Returns the outgoing direction of each stream of a node.
    pub(crate) fn of(&self, node: NodeId) -> impl Iterator<Item = Flow> {
        let of_node = (node, StreamId::Dialed(0))..=(node, StreamId::Accepted(u64::MAX));
        self.ends.range(of_node).map(|(_, flow)| *flow)
    }

    /// Returns when to call [`arrive`](Self::arrive) for which flows, as far as that is new since the last call.
    pub(crate) fn due(&mut self) -> impl Iterator<Item = (Instant, Flow)> {
        self.due.drain(..)
    }
}

/// Arrivals.
impl Streams {
    /// Delivers the next segment of a flow, if it is due and no partition stalls it. A new connection is accepted at this
    /// port, and refused without one.
    pub(crate) fn arrive(
        &mut self,
        now: Instant,
        flow: Flow,
        network: &mut Network,
        port: Option<u16>,
    ) -> Option<Delivery> {
        let segment = self.next_segment(now, flow, network)?;
        let here = flow.back();
        let is_closed = network.kernel() != Kernel::Kind
            && self.end_mut(here).is_some_and(|end| matches!(end.state, State::Closed));
        match segment {
            Segment::Connect { from, to } => {
                match port {
                    None => self.send(now, here, Segment::Refusal, network),
                    Some(0) => self.send(now, here, Segment::Accept { pending: Some((from, to)) }, network),
                    // Only the machine knows whether it listens at another port. It refuses by an abort, which must
                    // cancel the SYN-ACK.
                    Some(port) => {
                        self.send(now, here, Segment::Accept { pending: None }, network);
                        return self.accept(here, port, from);
                    }
                }
                None
            }
            Segment::Establish { from, .. } => {
                if let Some(port) = port {
                    return self.accept(here, port, from);
                }
                // The listener was closed during the handshake.
                self.send(now, here, Segment::Reset, network);
                self.close(here);
                None
            }
            Segment::Accept { .. } | Segment::Data { .. } | Segment::Finish if is_closed => {
                // The reset discards what the socket has not sent. Without a limit, all of that is on the wire already.
                if network.stream_bandwidth().is_some()
                    && self.end_mut(here).is_some_and(|end| end.buffered() > 0)
                {
                    self.clear(here);
                }
                self.send(now, here, Segment::Reset, network);
                None
            }
            Segment::Accept { pending } => {
                let end = self.end_mut(here)?;
                let State::Dialing(stream) = end.state else { return None };
                end.state = State::Open(Open::new(stream));
                let node = end.node;
                if let Some((from, to)) = pending {
                    self.send(now, here, Segment::Establish { from, to }, network);
                }
                Some((node, stream, Arrival::Connected))
            }
            Segment::Data { bytes, completes_write } => {
                if completes_write && network.stream_bandwidth().is_some() {
                    // The acknowledgement does not wait for the data in its direction.
                    self.end_mut(flow)?.has_buffered_write = true;
                    self.due.push((now, here));
                } else if completes_write {
                    self.send(now, here, Segment::Acknowledge, network);
                }
                self.deliver(here, Arrival::Data(bytes))
            }
            Segment::Acknowledge => self.deliver(here, Arrival::Written),
            Segment::Finish => self.deliver(here, Arrival::Finished),
            Segment::Reset | Segment::Refusal | Segment::Abort | Segment::Break => {
                let end = self.end_mut(here)?;
                let node = end.node;
                if network.kernel() != Kernel::Kind
                    && let State::Open(open) = &mut end.state
                    && open.is_idle()
                {
                    open.is_broken = true;
                    return None;
                }
                let stream = self.close(here)?;
                Some((node, stream, Arrival::Failed))
            }
        }
    }

    /// Opens the acceptor's end.
    fn accept(&mut self, here: Flow, port: u16, from: Addr) -> Option<Delivery> {
        let stream = StreamId::Accepted(u64::from(port) << PORT_SHIFT | here.pair);
        let end = self.end_mut(here)?;
        end.state = State::Open(Open::new(stream));
        let node = end.node;
        self.ends.insert((node, stream), here);
        Some((node, stream, Arrival::Accepted { from }))
    }

    /// Returns the node that receives the next segment of a flow.
    pub(crate) fn destination(&self, flow: Flow) -> Option<NodeId> {
        self.pairs.get(&flow.pair).map(|pair| pair[flow.from.other()].node)
    }

    /// Returns whether the next segment of a flow refuses a connection.
    pub(crate) fn is_refusal(&self, flow: Flow) -> bool {
        let next = self.pairs.get(&flow.pair).and_then(|pair| pair[flow.from].in_flight.front());
        matches!(next, Some((_, Segment::Refusal)))
    }

    /// Returns the node and the address to which a flow is about to connect.
    pub(crate) fn connecting_to(&self, flow: Flow) -> Option<(NodeId, &Addr)> {
        let pair = self.pairs.get(&flow.pair)?;
        match pair[flow.from].in_flight.front() {
            Some((_, Segment::Connect { to, .. } | Segment::Establish { to, .. })) => {
                Some((pair[flow.from.other()].node, to))
            }
            _ => None,
        }
    }

    fn next_segment(&mut self, now: Instant, flow: Flow, network: &Network) -> Option<Segment> {
        let pair = self.pairs.get_mut(&flow.pair)?;
        let receiver = &mut pair[flow.from.other()];
        if std::mem::take(&mut receiver.has_buffered_write) {
            return Some(Segment::Acknowledge);
        }
        let (to, receiver_retransmits) = (receiver.node, receiver.awaits_acknowledgement());
        pair.is_black_hole |=
            network.idle_timeout().is_some_and(|timeout| now.since(pair.last_active) > timeout);
        let is_black_hole = pair.is_black_hole;
        let end = &mut pair[flow.from];
        let (_, segment) = end.in_flight.front_mut().filter(|(at, _)| *at <= now)?;
        if *segment != Segment::Break && (is_black_hole || network.stalls_streams(end.node, to)) {
            if *segment == Segment::Abort {
                if !receiver_retransmits {
                    end.in_flight.clear();
                    return None;
                }
                *segment = Segment::Reset;
            }
            let since = *end.stalled_since.get_or_insert(now);
            self.stall(now, since, flow, network.kernel());
            return None;
        }
        end.stalled_since = None;
        if let Some(rate) = network.stream_bandwidth()
            && let Segment::Data { bytes, .. } = segment
        {
            if end.transmitted.is_none() {
                let busy = self.busy.entry((end.node, to)).or_default();
                let time = Duration::from_nanos(bytes.len().min(BURST) as u64 * 1_000_000_000 / rate);
                *busy = now.max(*busy) + time;
                end.transmitted = Some(*busy);
                self.due.push((*busy, flow));
            }
            end.transmitted.take_if(|at| *at <= now)?;
            if bytes.len() > BURST {
                self.due.push((now, flow));
                return Some(Segment::Data { bytes: bytes.drain(..BURST).collect(), completes_write: false });
            }
        }
        end.transmitted = None;
        let (_, segment) = end.in_flight.pop_front()?;
        self.due.extend(end.in_flight.front().map(|(at, _)| (*at, flow)));
        pair.last_active = now;
        Some(segment)
    }

    fn stall(&mut self, now: Instant, since: Instant, flow: Flow, kernel: Kernel) {
        let is_breaking = |end: &mut End| end.in_flight.iter().any(|(_, segment)| *segment == Segment::Break);
        if kernel == Kernel::Linux && self.end_mut(flow).is_some_and(is_breaking) {
            // No kernel retransmits what a broken connection had in flight.
            self.clear(flow);
            return self.push(now, flow, Segment::Break);
        }
        let stalled = now.since(since);
        if stalled < kernel.timeout() {
            let pause = kernel.retransmit_after(stalled, &mut self.rng);
            self.due.push((now + pause, flow));
            return;
        }
        match kernel {
            Kernel::Kind => {
                for flow in [flow, flow.back()] {
                    self.clear(flow);
                    self.push(now, flow, Segment::Break);
                }
            }
            // The peer notices only when it writes.
            Kernel::Linux => {
                self.clear(flow);
                self.break_own_end(now, flow);
            }
        }
    }

    fn deliver(&mut self, here: Flow, arrival: Arrival) -> Option<Delivery> {
        let end = self.end_mut(here)?;
        let node = end.node;
        let open = end.open().ok()?;
        open.receive(&arrival);
        let stream = open.stream;
        self.close_if_over(here);
        Some((node, stream, arrival))
    }
}

/// Ends and segments.
impl Streams {
    fn flow(&self, end: (NodeId, StreamId)) -> Result<Flow, Breach> {
        self.ends.get(&end).copied().ok_or(Breach::Unknown)
    }

    /// Returns the end that sends this flow.
    fn end_mut(&mut self, flow: Flow) -> Option<&mut End> {
        self.pairs.get_mut(&flow.pair).map(|pair| &mut pair[flow.from])
    }

    fn send(&mut self, now: Instant, flow: Flow, segment: Segment, network: &mut Network) {
        let Some(pair) = self.pairs.get(&flow.pair) else { return };
        let delay = network.stream_delay(pair[flow.from].node, pair[flow.from.other()].node);
        let StreamFaults { stalled, stall, .. } = *network.stream_faults();
        let delay = if self.happens(stalled) { delay.saturating_add(stall) } else { delay };
        self.push(now + delay, flow, segment);
    }

    fn push(&mut self, at: Instant, flow: Flow, segment: Segment) {
        let Some(end) = self.end_mut(flow) else { return };
        let is_next = end.in_flight.is_empty();
        end.in_flight.push_back((at, segment));
        if is_next {
            self.due.push((at, flow));
        }
    }

    /// Draws only for configured faults, so that runs without faults stay as they are.
    fn happens(&mut self, share: f64) -> bool {
        share > 0.0 && self.rng.chance(share)
    }

    /// Breaks the connection. Each end fails after it has received what was in flight.
    fn break_connection(&mut self, now: Instant, flow: Flow, network: &mut Network) {
        for flow in [flow, flow.back()] {
            self.send(now, flow, Segment::Break, network);
        }
    }

    /// Breaks the connection at the sending end alone, which fails before anything else arrives there.
    fn break_own_end(&mut self, now: Instant, flow: Flow) {
        if let Some(peer) = self.end_mut(flow.back()) {
            peer.in_flight.push_front((now, Segment::Break));
            self.due.push((now, flow.back()));
        }
    }

    fn clear(&mut self, flow: Flow) {
        if let Some(end) = self.end_mut(flow) {
            end.in_flight.clear();
        }
    }

    fn close_if_over(&mut self, flow: Flow) {
        if self.end_mut(flow).is_some_and(|end| end.open().is_ok_and(|open| open.is_over())) {
            self.close(flow);
        }
    }

    /// Closes this end without a notification, and forgets the stream if the other end is closed too.
    fn close(&mut self, flow: Flow) -> Option<StreamId> {
        let pair = self.pairs.get_mut(&flow.pair)?;
        let end = &mut pair[flow.from];
        let stream = end.close();
        if let Some(stream) = stream {
            self.ends.remove(&(end.node, stream));
        }
        if pair.is_over() {
            self.pairs.remove(&flow.pair);
        }
        stream
    }
}

/// Returns the address of a dialer as its peer sees it: its host, with an ephemeral port.
fn source(dialer: &Addr, connection: u64) -> Addr {
    let Addr::Ip(addr) = dialer else { return dialer.clone() };
    let ports = u64::from(u16::MAX - EPHEMERAL_PORTS) + 1;
    let offset = u16::try_from(connection % ports).unwrap_or(0);
    SocketAddr::new(addr.ip(), EPHEMERAL_PORTS + offset).into()
}
