//! Faults of the network, as [`Rule`]s for [`Network::add_rule`](crate::Network::add_rule).
//!
//! Rules that draw random numbers have different seeds, so that adding one does not change the others. Some faults need no
//! rule: independent loss is a property of a [`Link`](crate::Link), and for a node with an unreachable address, let its machine
//! advertise another address than that of [`Cluster::add`].

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

use swim_codec::Message;
use swim_core::{ClusterId, Instant, Keyring, Machine};

use crate::{Cluster, Damage, NodeId, Rng, Rule, Seed, Verdict};

/// Limits the bandwidth of each node. Datagrams wait in a queue, and are lost if it is full.
#[derive(Debug)]
pub struct Bandwidth {
    bytes_per_second: u64,
    queue: Duration,
    /// End of the transmissions in the queue of each node.
    busy: BTreeMap<NodeId, Instant>,
}

impl Bandwidth {
    /// Returns a limit in bytes per second. `queue` is the time in which a full queue drains.
    #[must_use]
    pub fn new(bytes_per_second: u64, queue: Duration) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1), queue, busy: BTreeMap::new() }
    }
}

impl Rule for Bandwidth {
    fn judge(&mut self, now: Instant, from: NodeId, _: NodeId, bytes: &[u8]) -> Verdict {
        let busy = self.busy.entry(from).or_insert(now);
        let wait = busy.since(now);
        if wait > self.queue {
            return Verdict::Drop;
        }
        let transmission = Duration::from_nanos(bytes.len() as u64 * 1_000_000_000 / self.bytes_per_second);
        *busy = now + wait + transmission;
        Verdict::Delay(wait + transmission)
    }
}

/// Loses datagrams in bursts (Gilbert 1960, Elliott 1963): each link alternates between a good and a bad state.
#[derive(Debug)]
pub struct Bursts {
    /// Mean duration of the good state, without loss.
    pub good: Duration,
    /// Mean duration of the bad state.
    pub bad: Duration,
    /// Share of datagrams that is lost in the bad state: 0.0 to 1.0.
    pub loss: f64,
    links: BTreeMap<(NodeId, NodeId), LinkState>,
    rng: Rng,
}

#[derive(Clone, Copy, Debug)]
struct LinkState {
    bad: bool,
    until: Instant,
}

impl Bursts {
    /// Returns the rule with these fields.
    #[must_use]
    pub fn new(seed: Seed, good: Duration, bad: Duration, loss: f64) -> Self {
        Self { good, bad, loss, links: BTreeMap::new(), rng: Rng::new(seed) }
    }

    fn is_bad(&mut self, now: Instant, link: (NodeId, NodeId)) -> bool {
        let first = LinkState { bad: true, until: Instant::ZERO };
        let mut state = self.links.get(&link).copied().unwrap_or(first);
        while state.until <= now {
            let mean = if state.bad { self.good } else { self.bad };
            let lasting = self.rng.exponential(mean).max(Duration::from_millis(1));
            state = LinkState { bad: !state.bad, until: state.until + lasting };
        }
        self.links.insert(link, state);
        state.bad
    }
}

impl Rule for Bursts {
    fn judge(&mut self, now: Instant, from: NodeId, to: NodeId, _: &[u8]) -> Verdict {
        if self.is_bad(now, (from, to)) && self.rng.chance(self.loss) { Verdict::Drop } else { Verdict::Pass }
    }
}

/// Duplicates datagrams. The copy may arrive much later.
#[derive(Debug)]
pub struct Copies {
    share: f64,
    after: RangeInclusive<Duration>,
    rng: Rng,
}

impl Copies {
    /// Returns a rule that copies this share of datagrams, 0.0 to 1.0. Copies arrive after a time in the range.
    #[must_use]
    pub fn new(seed: Seed, share: f64, after: RangeInclusive<Duration>) -> Self {
        Self { share, after, rng: Rng::new(seed) }
    }
}

impl Rule for Copies {
    fn judge(&mut self, _: Instant, _: NodeId, _: NodeId, _: &[u8]) -> Verdict {
        if self.rng.chance(self.share) {
            Verdict::Duplicate(self.rng.duration(&self.after))
        } else {
            Verdict::Pass
        }
    }
}

/// Inverts a bit of datagrams, or truncates them.
#[derive(Debug)]
pub struct Damages {
    flipped: f64,
    shortened: f64,
    rng: Rng,
}

impl Damages {
    /// Returns a rule that damages these shares of datagrams, 0.0 to 1.0 each.
    #[must_use]
    pub fn new(seed: Seed, flipped: f64, shortened: f64) -> Self {
        Self { flipped, shortened, rng: Rng::new(seed) }
    }
}

impl Rule for Damages {
    fn judge(&mut self, _: Instant, _: NodeId, _: NodeId, bytes: &[u8]) -> Verdict {
        if self.rng.chance(self.flipped) {
            Verdict::Corrupt(Damage::Flip(self.rng.any()))
        } else if self.rng.chance(self.shortened) {
            Verdict::Corrupt(Damage::Cut(self.rng.index(bytes.len())))
        } else {
            Verdict::Pass
        }
    }
}

/// Distribution of one-way latencies.
#[derive(Clone, Debug, PartialEq)]
pub enum Latency {
    /// A constant latency.
    Constant(Duration),
    /// A normal distribution, cut off at zero.
    Normal {
        /// Mean latency.
        mean: Duration,
        /// Standard deviation.
        deviation: Duration,
    },
    /// An exponential distribution above a minimum.
    Exponential {
        /// Minimum latency.
        least: Duration,
        /// Mean of the time above the minimum.
        mean: Duration,
    },
    /// A Pareto distribution: mostly close to the minimum, sometimes very long.
    Pareto {
        /// Minimum latency.
        least: Duration,
        /// Shape of the distribution. Smaller values give a heavier tail; at 1 or less the mean is infinite.
        shape: f64,
        /// Maximum latency.
        most: Duration,
    },
    /// Proportional to the distance between sites on a line.
    Geographic {
        /// Number of sites, at least 1. The site of a node is its number modulo this.
        places: u32,
        /// Latency between neighbouring sites.
        apart: Duration,
    },
}

impl Latency {
    fn draw(&self, rng: &mut Rng, from: NodeId, to: NodeId) -> Duration {
        match *self {
            Self::Constant(time) => time,
            Self::Normal { mean, deviation } => {
                // The sum of twelve uniform draws is nearly normal, with a deviation of 1.
                let sum: f64 = (0..12).map(|_| rng.unit()).sum();
                Duration::try_from_secs_f64(mean.as_secs_f64() + deviation.as_secs_f64() * (sum - 6.0))
                    .unwrap_or_default()
            }
            Self::Exponential { least, mean } => least.saturating_add(rng.exponential(mean)),
            Self::Pareto { least, shape, most } => {
                let long = least.as_secs_f64() * libm::pow(1.0 - rng.unit(), -1.0 / shape);
                Duration::try_from_secs_f64(long).unwrap_or(most).min(most)
            }
            Self::Geographic { places, apart } => {
                apart.saturating_mul((from.0 % places.max(1)).abs_diff(to.0 % places.max(1)))
            }
        }
    }
}

/// Delays datagrams in addition to the latency of their link.
#[derive(Debug)]
pub struct Delays {
    latency: Latency,
    rng: Rng,
}

impl Delays {
    /// Returns a rule that delays each datagram by a draw from this distribution.
    #[must_use]
    pub fn new(seed: Seed, latency: Latency) -> Self {
        Self { latency, rng: Rng::new(seed) }
    }
}

impl Rule for Delays {
    fn judge(&mut self, _: Instant, from: NodeId, to: NodeId, _: &[u8]) -> Verdict {
        Verdict::Delay(self.latency.draw(&mut self.rng, from, to))
    }
}

/// A recorded datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Capture {
    /// Time when it was sent.
    pub at: Instant,
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// Content of the datagram.
    pub bytes: Vec<u8>,
}

/// An attacker on the path that records every datagram, and can send any of them again (O2). Clones share the recording: add
/// one of them as a rule.
#[derive(Clone, Debug, Default)]
pub struct Eavesdropper(Rc<RefCell<Vec<Capture>>>);

/// Maximum number of recorded datagrams.
const CAPTURES_MAX: usize = 1 << 20;

impl Eavesdropper {
    /// Returns an attacker without any recorded datagrams.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of recorded datagrams.
    #[must_use]
    pub fn count(&self) -> usize {
        self.0.borrow().len()
    }

    /// Draws a recorded datagram.
    pub fn pick(&self, rng: &mut Rng) -> Option<Capture> {
        rng.pick(&self.0.borrow()).cloned()
    }

    /// Sends a recorded datagram again, from the same sender to the same receiver.
    pub fn replay<M: Machine>(&self, cluster: &mut Cluster<M>, rng: &mut Rng) {
        if let Some(capture) = self.pick(rng) {
            let from = cluster.machines().addr(capture.from).clone();
            cluster.inject(from, capture.to, &capture.bytes);
        }
    }

    /// Sends the beginning of a recorded datagram with the end of another.
    pub fn splice<M: Machine>(&self, cluster: &mut Cluster<M>, rng: &mut Rng) {
        let (Some(head), Some(tail)) = (self.pick(rng), self.pick(rng)) else { return };
        let (cut, skip) = (rng.index(head.bytes.len() + 1), rng.index(tail.bytes.len() + 1));
        let bytes = [&head.bytes[..cut], &tail.bytes[skip..]].concat();
        let from = cluster.machines().addr(head.from).clone();
        cluster.inject(from, head.to, &bytes);
    }

    /// Sends a recorded datagram to a different receiver.
    pub fn misdirect<M: Machine>(&self, cluster: &mut Cluster<M>, rng: &mut Rng) {
        let Some(capture) = self.pick(rng) else { return };
        let nodes: Vec<_> = cluster.machines().nodes().filter(|&node| node != capture.to).collect();
        let from = cluster.machines().addr(capture.from).clone();
        if let Some(&to) = rng.pick(&nodes) {
            cluster.inject(from, to, &capture.bytes);
        }
    }
}

impl Rule for Eavesdropper {
    fn judge(&mut self, at: Instant, from: NodeId, to: NodeId, bytes: &[u8]) -> Verdict {
        let mut captures = self.0.borrow_mut();
        if captures.len() < CAPTURES_MAX {
            captures.push(Capture { at, from, to, bytes: bytes.to_vec() });
        }
        Verdict::Pass
    }
}

/// Drops datagrams, drops streams, or rejects new streams, and passes the rest.
#[derive(Debug)]
pub struct Firewall {
    paths: Paths,
    drops: Transport,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Transport {
    Datagrams,
    Streams,
    /// New streams, with a refusal.
    Connections,
}

impl Firewall {
    /// Passes streams only between these groups.
    #[must_use]
    pub fn between(sides: &[Vec<NodeId>]) -> Self {
        Self::streams_only(Paths::between(sides))
    }

    /// Passes streams and drops datagrams, like a firewall that blocks UDP.
    #[must_use]
    pub fn streams_only(paths: Paths) -> Self {
        Self { paths, drops: Transport::Datagrams }
    }

    /// Passes datagrams and drops streams. Open streams stall until they fail, new ones are never accepted.
    #[must_use]
    pub fn datagrams_only(paths: Paths) -> Self {
        Self { paths, drops: Transport::Streams }
    }

    /// Refuses new streams, like `iptables -j REJECT`. Datagrams and open streams pass.
    #[must_use]
    pub fn rejecting(paths: Paths) -> Self {
        Self { paths, drops: Transport::Connections }
    }
}

impl Rule for Firewall {
    fn judge(&mut self, _: Instant, from: NodeId, to: NodeId, _: &[u8]) -> Verdict {
        let drops = self.drops == Transport::Datagrams && self.paths.contain(from, to);
        if drops { Verdict::Drop } else { Verdict::Pass }
    }

    fn passes_streams(&self, from: NodeId, to: NodeId) -> bool {
        self.drops != Transport::Streams || !self.paths.contain(from, to)
    }

    fn rejects_streams(&self, from: NodeId, to: NodeId) -> bool {
        self.drops == Transport::Connections && self.paths.contain(from, to)
    }
}

/// Loses datagrams by the kind of their first message. No real network does that; it produces worst cases on purpose.
pub struct LossOfKind<F> {
    cluster: ClusterId,
    keyring: Keyring,
    concerns: F,
    share: f64,
    rng: Rng,
}

impl<F: FnMut(&Message<'_>) -> bool> LossOfKind<F> {
    /// Returns a rule that loses this share, 0.0 to 1.0, of the datagrams of `cluster` for whose first message `concerns`
    /// returns true. `keyring` opens them.
    pub fn new(seed: Seed, cluster: ClusterId, keyring: Keyring, share: f64, concerns: F) -> Self {
        Self { cluster, keyring, concerns, share, rng: Rng::new(seed) }
    }
}

impl<F: FnMut(&Message<'_>) -> bool> Rule for LossOfKind<F> {
    fn judge(&mut self, _: Instant, _: NodeId, _: NodeId, bytes: &[u8]) -> Verdict {
        let mut bytes = bytes.to_vec();
        let first =
            self.keyring.open(self.cluster, &mut bytes).ok().and_then(|frame| frame.messages().next());
        let concerned = matches!(first, Some(Ok(message)) if (self.concerns)(&message));
        if concerned && self.rng.chance(self.share) { Verdict::Drop } else { Verdict::Pass }
    }
}

/// Length of the headers of IPv6 and UDP, in bytes.
const HEADERS: usize = 48;

/// Drops datagrams whose IP packets exceed the MTU of the path, without a notification. This happens behind tunnels if a
/// firewall drops ICMP. Streams adapt to the path, and pass.
#[derive(Debug)]
pub struct Mtu {
    bytes: usize,
    paths: Paths,
}

impl Mtu {
    /// Returns a rule with this maximum length of IP packets, headers included: 1 280 bytes in most tunnels.
    #[must_use]
    pub fn new(bytes: usize, paths: Paths) -> Self {
        Self { bytes, paths }
    }
}

impl Rule for Mtu {
    fn judge(&mut self, _: Instant, from: NodeId, to: NodeId, bytes: &[u8]) -> Verdict {
        let is_too_long = bytes.len() + HEADERS > self.bytes && self.paths.contain(from, to);
        if is_too_long { Verdict::Drop } else { Verdict::Pass }
    }
}

/// Drops datagrams to the nodes behind a NAT, unless the receiver has recently sent one to the sender.
#[derive(Debug)]
pub struct Nat {
    inside: BTreeSet<NodeId>,
    timeout: Duration,
    /// Last datagram from each node inside to each other node.
    last_sent: BTreeMap<(NodeId, NodeId), Instant>,
}

impl Nat {
    /// Returns a NAT in front of these nodes, which forgets a mapping after `memory`.
    #[must_use]
    pub fn new(inside: &[NodeId], memory: Duration) -> Self {
        Self { inside: inside.iter().copied().collect(), timeout: memory, last_sent: BTreeMap::new() }
    }
}

impl Rule for Nat {
    fn judge(&mut self, now: Instant, from: NodeId, to: NodeId, _: &[u8]) -> Verdict {
        if self.inside.contains(&from) {
            self.last_sent.insert((from, to), now);
        }
        let is_mapped = self.last_sent.get(&(to, from)).is_some_and(|last| now.since(*last) <= self.timeout);
        if self.inside.contains(&to) && !is_mapped { Verdict::Drop } else { Verdict::Pass }
    }
}

/// Paths between nodes to which a fault applies. A node always reaches itself without faults.
#[derive(Clone, Debug)]
pub struct Paths(Option<Vec<BTreeSet<NodeId>>>);

impl Paths {
    /// Returns the paths between all nodes, including those added later.
    #[must_use]
    pub fn all() -> Self {
        Self(None)
    }

    /// Returns the paths between any two of these nodes.
    #[must_use]
    pub fn among(nodes: &[NodeId]) -> Self {
        Self(Some(nodes.iter().map(|&node| BTreeSet::from([node])).collect()))
    }

    /// Returns the paths between these groups, without those inside a group or to nodes in no group.
    #[must_use]
    pub fn between(groups: &[Vec<NodeId>]) -> Self {
        Self(Some(groups.iter().map(|group| group.iter().copied().collect()).collect()))
    }

    fn contain(&self, from: NodeId, to: NodeId) -> bool {
        let Some(groups) = &self.0 else { return from != to };
        let group_of = |node| groups.iter().position(|group| group.contains(&node));
        matches!((group_of(from), group_of(to)), (Some(from), Some(to)) if from != to)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_connect_groups_and_never_a_node_with_itself() {
        let [a, b, c, d] = [0, 1, 2, 3].map(NodeId);
        for (paths, wanted) in [
            (Paths::all(), [false, true, true, true]),
            (Paths::among(&[a, b, c]), [false, true, true, false]),
            (Paths::between(&[vec![a, b], vec![c]]), [false, false, true, false]),
        ] {
            assert_eq!([a, b, c, d].map(|to| paths.contain(a, to)), wanted, "{paths:?}");
        }
    }
}
