//! The virtual network: latency, loss, partitions, and rules that decide about single datagrams.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use swim_core::{Addr, Instant};

use crate::engine::proxies::Proxies;
use crate::{Kernel, NodeId, Rng, Seed, StreamFaults};

/// Time until a stream retransmits a lost segment; doubles with each further loss.
const RETRANSMIT: Duration = Duration::from_millis(200);
/// Maximum number of times in a row that a segment of a stream is lost.
const RETRANSMITS_MAX: u32 = 5;

/// The network of a [`Cluster`](crate::Cluster).
///
/// A partition drops datagrams that are sent while it lasts. Those that are in flight still arrive. Streams stall until
/// it ends.
pub struct Network {
    default_link: Link,
    links: BTreeMap<(NodeId, NodeId), Link>,
    datagram_limit: usize,
    cuts: Vec<Cut>,
    rules: Vec<Box<dyn Rule>>,
    routes: BTreeMap<Addr, Route>,
    holds: Vec<Cut>,
    held: Vec<Held>,
    streams: StreamFaults,
    stream_bandwidth: Option<u64>,
    idle_timeout: Option<Duration>,
    pub(crate) proxies: Proxies,
    kernel: Kernel,
    traffic: Traffic,
    rng: Rng,
    changes: u64,
}

/// A datagram that is held, as its node sent it.
pub(crate) struct Held {
    pub(crate) node: NodeId,
    pub(crate) from: Addr,
    pub(crate) to: Addr,
    pub(crate) bytes: Vec<u8>,
}

/// Exception for an address, which leads to the node that listens there otherwise.
#[derive(Debug)]
pub(crate) enum Route {
    /// The address leads each sender to itself.
    Loopback,
    /// These senders cannot reach the address.
    HiddenFrom(BTreeSet<NodeId>),
}

/// Faults.
impl Network {
    pub(crate) fn new(seed: Seed) -> Self {
        Self {
            default_link: Link::default(),
            links: BTreeMap::new(),
            datagram_limit: 65_507,
            cuts: Vec::new(),
            rules: Vec::new(),
            routes: BTreeMap::new(),
            holds: Vec::new(),
            held: Vec::new(),
            streams: StreamFaults::default(),
            stream_bandwidth: None,
            idle_timeout: None,
            proxies: Proxies::default(),
            kernel: Kernel::default(),
            traffic: Traffic::default(),
            rng: Rng::new(seed),
            changes: 1,
        }
    }

    /// Sets the properties of all links without [their own](Self::set_link).
    pub fn set_links(&mut self, link: Link) {
        self.changes += 1;
        self.default_link = link;
    }

    /// Sets the properties of the link from one node to another. The opposite direction is a different link.
    pub fn set_link(&mut self, from: NodeId, to: NodeId, link: Link) {
        self.changes += 1;
        self.links.insert((from, to), link);
    }

    /// Sets the maximum length of a datagram in bytes, 65 507 by default. Longer ones are lost.
    pub fn set_datagram_limit(&mut self, bytes: usize) {
        self.datagram_limit = bytes;
    }

    /// Adds a rule, which applies after the earlier ones.
    pub fn add_rule(&mut self, rule: impl Rule + 'static) {
        self.rules.push(Box::new(rule));
    }

    /// Removes all rules.
    pub fn clear_rules(&mut self) {
        self.rules.clear();
    }

    /// Separates groups of nodes from each other. Nodes in no group reach all others, like a bridge.
    pub fn partition(&mut self, groups: &[&[NodeId]]) {
        self.changes += 1;
        self.cuts.extend(Cut::between(groups));
    }

    /// Ends one partition between these groups; others stay.
    pub fn reunite(&mut self, groups: &[&[NodeId]]) {
        self.changes += 1;
        for ended in Cut::between(groups) {
            if let Some(index) = self.cuts.iter().position(|cut| *cut == ended) {
                self.cuts.remove(index);
            }
        }
    }

    /// Drops everything that `from` sends to `to`; the opposite direction stays open.
    pub fn partition_oneway(&mut self, from: &[NodeId], to: &[NodeId]) {
        self.changes += 1;
        self.cuts.push(Cut { from: Side::of(from), to: Side::of(to) });
    }

    /// Separates a node from all others.
    pub fn isolate(&mut self, node: NodeId) {
        self.changes += 1;
        self.cuts.extend(Cut::around(node));
    }

    /// Ends the isolation of a node; partitions stay.
    pub fn rejoin(&mut self, node: NodeId) {
        self.changes += 1;
        let isolation = Cut::around(node);
        self.cuts.retain(|cut| !isolation.contains(cut));
    }

    /// Lets an address lead each node to itself, like a private address that every host has.
    pub fn loop_back(&mut self, addr: Addr) {
        self.routes.insert(addr, Route::Loopback);
    }

    /// Hides an address from these nodes until [`repair`](Self::repair), like an IPv6 address from hosts without IPv6.
    /// They still reach the other addresses of its node.
    pub fn hide(&mut self, addr: Addr, from: &[NodeId]) {
        self.routes.insert(addr, Route::HiddenFrom(from.iter().copied().collect()));
    }

    /// Connects nodes in a ring, in which each reaches only its two neighbours. Other nodes reach all.
    pub fn ring(&mut self, nodes: &[NodeId]) {
        self.wide_ring(nodes, 1);
    }

    /// Connects nodes in a ring, in which each reaches this number of nodes on either side.
    pub(crate) fn wide_ring(&mut self, nodes: &[NodeId], reach: usize) {
        for (place, &node) in nodes.iter().enumerate() {
            let is_far = |other: usize| {
                let apart = place.abs_diff(other);
                apart.min(nodes.len() - apart) > reach
            };
            let far: Vec<_> =
                (0..nodes.len()).filter(|&other| is_far(other)).map(|other| nodes[other]).collect();
            self.partition_oneway(&[node], &far);
        }
    }

    /// Holds the datagrams that `from` sends to `to`, until [`Cluster::release`](crate::Cluster::release) sends them.
    /// Loss and partitions apply then.
    pub fn hold(&mut self, from: &[NodeId], to: &[NodeId]) {
        self.changes += 1;
        self.holds.push(Cut { from: Side::of(from), to: Side::of(to) });
    }

    /// Sets the faults of all streams, in addition to those of their links.
    pub fn set_streams(&mut self, faults: StreamFaults) {
        self.streams = faults;
    }

    /// Limits the bytes per second that all streams from one node to another share; `None` for no limit, as by default.
    pub fn set_stream_bandwidth(&mut self, bytes_per_second: Option<u64>) {
        self.stream_bandwidth = bytes_per_second.map(|rate| rate.max(1));
    }

    /// Lets firewalls and NATs forget connections that are idle for this long: their segments are dropped from then on,
    /// and neither end is notified. With `None`, as by default, they forget none.
    pub fn set_idle_timeout(&mut self, timeout: Option<Duration>) {
        self.idle_timeout = timeout;
    }

    /// Puts a proxy in front of a node, which forwards the datagrams and connections for its address. The node sees them
    /// come from the proxy. What it sends by itself does not pass the proxy, and has another source.
    pub fn add_proxy(&mut self, node: NodeId) {
        self.proxies.add(node);
    }

    /// Sets how the kernels of all nodes treat streams.
    pub fn set_kernel(&mut self, kernel: Kernel) {
        self.kernel = kernel;
    }

    /// Ends all partitions and isolation, and makes hidden addresses reachable. Links and rules stay.
    pub fn repair(&mut self) {
        self.changes += 1;
        self.cuts.clear();
        self.routes.retain(|_, route| matches!(route, Route::Loopback));
    }
}

/// State.
impl Network {
    /// Whether a partition separates `to` from what `from` sends. A node always reaches itself.
    #[must_use]
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        from != to && self.cuts.iter().any(|cut| cut.separates(from, to))
    }

    /// Returns the properties of links without their own.
    #[must_use]
    pub fn usual_link(&self) -> &Link {
        &self.default_link
    }

    /// Returns the links that differ from the usual one, each with its sender and its receiver.
    #[cfg(feature = "scenarios")]
    pub(crate) fn unusual_links(&self) -> impl Iterator<Item = (NodeId, NodeId, &Link)> {
        let links = self.links.iter().map(|(&(from, to), link)| (from, to, link));
        links.filter(|(from, to, link)| from != to && **link != self.default_link)
    }

    /// Whether there is any partition or isolation.
    #[must_use]
    pub fn has_cuts(&self) -> bool {
        !self.cuts.is_empty()
    }

    /// Returns the counters of datagrams.
    #[must_use]
    pub fn traffic(&self) -> Traffic {
        self.traffic
    }

    /// Number of changes to partitions and links.
    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    pub(crate) fn route(&self, to: &Addr) -> Option<&Route> {
        self.routes.get(to)
    }

    pub(crate) fn stream_faults(&self) -> &StreamFaults {
        &self.streams
    }

    pub(crate) fn stream_bandwidth(&self) -> Option<u64> {
        self.stream_bandwidth
    }

    pub(crate) fn idle_timeout(&self) -> Option<Duration> {
        self.idle_timeout
    }

    pub(crate) fn kernel(&self) -> Kernel {
        self.kernel
    }

    /// Whether a rule, or the host of a proxy that is down, refuses new streams from one node to another.
    pub(crate) fn rejects_streams(&self, from: NodeId, to: NodeId) -> bool {
        self.proxies.is_down(to) || self.rules.iter().any(|rule| rule.rejects_streams(from, to))
    }

    /// Whether a partition or a rule stalls streams from one node to another.
    pub(crate) fn stalls_streams(&self, from: NodeId, to: NodeId) -> bool {
        self.is_cut(from, to) || self.rules.iter().any(|rule| !rule.passes_streams(from, to))
    }
}

/// Traffic.
impl Network {
    pub(crate) fn holds(&self, from: NodeId, to: NodeId) -> bool {
        self.holds.iter().any(|hold| hold.separates(from, to))
    }

    pub(crate) fn keep(&mut self, held: Held) {
        self.held.push(held);
    }

    /// Ends all holding, and returns the datagrams in order.
    pub(crate) fn release(&mut self) -> Vec<Held> {
        self.holds.clear();
        std::mem::take(&mut self.held)
    }

    pub(crate) fn count_sent(&mut self, bytes: &[u8]) {
        self.traffic.sent += 1;
        self.traffic.bytes += bytes.len() as u64;
    }

    pub(crate) fn count_unheard(&mut self) {
        self.traffic.unheard += 1;
    }

    /// Decides how a datagram arrives: once, never, or with a copy.
    pub(crate) fn judge(
        &mut self,
        now: Instant,
        from: NodeId,
        to: NodeId,
        bytes: &[u8],
    ) -> [Option<Passage>; 2] {
        if bytes.len() > self.datagram_limit {
            self.traffic.oversize += 1;
            return [None, None];
        }
        let mut verdicts = self.rules.iter_mut().map(|rule| rule.judge(now, from, to, bytes));
        match verdicts.find(|verdict| *verdict != Verdict::Pass).unwrap_or(Verdict::Pass) {
            Verdict::Pass => [self.carry(from, to), None],
            Verdict::Deliver(after) => [Some(Passage::intact(after)), None],
            Verdict::Delay(more) => {
                let passage = self.carry(from, to);
                [passage.map(|passage| Passage::intact(passage.after.saturating_add(more))), None]
            }
            Verdict::Corrupt(damage) => {
                self.traffic.corrupted += 1;
                [self.carry(from, to).map(|passage| Passage { damage: Some(damage), ..passage }), None]
            }
            Verdict::Drop => {
                self.traffic.ruled_out += 1;
                [None, None]
            }
            Verdict::Duplicate(after) => {
                self.traffic.duplicated += 1;
                [self.carry(from, to), Some(Passage::intact(after))]
            }
        }
    }

    fn carry(&mut self, from: NodeId, to: NodeId) -> Option<Passage> {
        if self.is_cut(from, to) {
            self.traffic.cut += 1;
            return None;
        }
        let Link { latency, loss } = self.link(from, to);
        if self.rng.chance(loss) {
            self.traffic.lost += 1;
            return None;
        }
        Some(Passage::intact(self.rng.duration(&latency)))
    }

    /// Returns the time that a segment of a stream takes, with its retransmissions.
    pub(crate) fn stream_delay(&mut self, from: NodeId, to: NodeId) -> Duration {
        let Link { latency, loss } = self.link(from, to);
        let lost = (0..RETRANSMITS_MAX).take_while(|_| self.rng.chance(loss)).count();
        let retransmits: Duration = (0..lost).map(|time| RETRANSMIT * (1 << time)).sum();
        self.rng.duration(&latency) + retransmits
    }

    pub(crate) fn shortest_round_trip(&self, a: NodeId, b: NodeId) -> Duration {
        self.link(a, b).latency.start().saturating_add(*self.link(b, a).latency.start())
    }

    fn link(&self, from: NodeId, to: NodeId) -> Link {
        self.links.get(&(from, to)).unwrap_or(&self.default_link).clone()
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { default_link, links, cuts, traffic, .. } = self;
        write!(f, "Network {{ default_link: {default_link:?}, links: {links:?}, cuts: {cuts:?}, ")?;
        write!(f, "traffic: {traffic:?} }}")
    }
}

/// One direction between two nodes.
#[derive(Clone, Debug, PartialEq)]
pub struct Link {
    /// One-way latency, drawn uniformly for each datagram, so that datagrams overtake each other.
    pub latency: RangeInclusive<Duration>,
    /// Share of datagrams that is lost, each independently: 0.0 to 1.0. Streams retransmit, which takes time.
    pub loss: f64,
}

impl Default for Link {
    /// A local network without load: 0.5 to 1.5 ms, no loss.
    fn default() -> Self {
        Self { latency: Duration::from_micros(500)..=Duration::from_micros(1500), loss: 0.0 }
    }
}

/// Counters of datagrams.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Datagrams that nodes sent.
    pub sent: u64,
    /// Their bytes.
    pub bytes: u64,
    /// Lost at random.
    pub lost: u64,
    /// Dropped by a partition.
    pub cut: u64,
    /// Dropped by a rule.
    pub ruled_out: u64,
    /// Longer than the limit.
    pub oversize: u64,
    /// Damaged by a rule.
    pub corrupted: u64,
    /// Copies that a rule made.
    pub duplicated: u64,
    /// Sent to an address that no running machine had when they arrived.
    pub unheard: u64,
}

/// One direction of a partition.
#[derive(Debug, PartialEq, Eq)]
struct Cut {
    from: Side,
    to: Side,
}

#[derive(Debug, PartialEq, Eq)]
enum Side {
    /// All nodes, including those added later.
    All,
    Some(BTreeSet<NodeId>),
}

impl Cut {
    /// Separates each of these groups from the others.
    fn between(groups: &[&[NodeId]]) -> impl Iterator<Item = Self> {
        groups.iter().enumerate().map(|(index, group)| {
            let others = groups.iter().enumerate().filter(|(other, _)| *other != index);
            let others: Vec<_> = others.flat_map(|(_, group)| *group).copied().collect();
            Self { from: Side::of(group), to: Side::of(&others) }
        })
    }

    /// Separates a node from all others, in both directions.
    fn around(node: NodeId) -> [Self; 2] {
        let node = || Side::of(&[node]);
        [Self { from: node(), to: Side::All }, Self { from: Side::All, to: node() }]
    }

    fn separates(&self, from: NodeId, to: NodeId) -> bool {
        self.from.has(from) && self.to.has(to)
    }
}

impl Side {
    fn of(nodes: &[NodeId]) -> Self {
        Self::Some(nodes.iter().copied().collect())
    }

    fn has(&self, node: NodeId) -> bool {
        match self {
            Self::All => true,
            Self::Some(nodes) => nodes.contains(&node),
        }
    }
}

/// Decides about every datagram that a node sends to another. The first verdict other than [`Verdict::Pass`] applies.
///
/// Closures are rules:
///
/// ```
/// use sim::{NodeId, Verdict};
/// use swim_core::Instant;
///
/// let no_long_datagrams = |_now: Instant, _from: NodeId, _to: NodeId, bytes: &[u8]| {
///     if bytes.len() > 1000 { Verdict::Drop } else { Verdict::Pass }
/// };
/// # fn is_rule(_: impl sim::Rule) {}
/// # is_rule(no_long_datagrams);
/// ```
pub trait Rule {
    /// Decides about a datagram that is sent now.
    fn judge(&mut self, now: Instant, from: NodeId, to: NodeId, bytes: &[u8]) -> Verdict;

    /// Whether streams pass from one node to the other, as by default. Otherwise they stall until they fail, as in a
    /// partition.
    fn passes_streams(&self, _from: NodeId, _to: NodeId) -> bool {
        true
    }

    /// Whether new streams from one node to the other are refused, as if no process listened there; by default none is.
    fn rejects_streams(&self, _from: NodeId, _to: NodeId) -> bool {
        false
    }
}

impl<F: FnMut(Instant, NodeId, NodeId, &[u8]) -> Verdict> Rule for F {
    fn judge(&mut self, now: Instant, from: NodeId, to: NodeId, bytes: &[u8]) -> Verdict {
        self(now, from, to, bytes)
    }
}

/// Decision of a rule about one datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The next rule decides, and after the last one the links and partitions.
    Pass,
    /// Arrives after this time, regardless of links and partitions.
    Deliver(Duration),
    /// Is lost.
    Drop,
    /// Links and partitions decide. In any case, a copy arrives after this time.
    Duplicate(Duration),
    /// Links and partitions decide, and it takes longer by this time.
    Delay(Duration),
    /// Links and partitions decide, and it arrives damaged.
    Corrupt(Damage),
}

/// Change of a datagram's bytes on the way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// Inverts this bit, counted from the highest one of the first byte, modulo the length.
    Flip(u64),
    /// Truncates the datagram to this number of bytes.
    Cut(usize),
}

impl Damage {
    pub(crate) fn apply(self, bytes: &mut Vec<u8>) {
        match self {
            Self::Cut(len) => bytes.truncate(len),
            Self::Flip(bit) => {
                let bits = (bytes.len() as u64 * 8).max(1);
                let (byte, bit) = (usize::try_from(bit % bits / 8).unwrap_or(0), bit % 8);
                if let Some(byte) = bytes.get_mut(byte) {
                    *byte ^= 0x80 >> bit;
                }
            }
        }
    }
}

/// Arrival of a datagram.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Passage {
    /// Time since it was sent.
    pub after: Duration,
    /// Damage to its bytes.
    pub damage: Option<Damage>,
}

impl Passage {
    fn intact(after: Duration) -> Self {
        Self { after, damage: None }
    }
}
