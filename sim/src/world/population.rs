//! Settings, names and addresses of the nodes of a run, and their start. [`Nodes`] offers them to tests and measurements.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::{Deref, DerefMut};
use std::rc::Rc;
use std::time::Duration;

use swim_codec::limits::UNIX_ADDR_MAX;
use swim_core::{Addr, ClusterId, Config, Epoch, Instant, Key, Keyring, Local, Name, Node, Suite, ZONE};

use super::Participant;
use super::participant::turn_on;
use super::program::ProgramConfig;
use crate::laws::Judge;
use crate::{Cluster, Kernel, NodeId};

/// Time in which [`Nodes::start`] starts all nodes.
const START: Duration = Duration::from_secs(1);
/// Number of the first nodes, through which all join.
const SEEDS: usize = 3;

/// A cluster of nodes with the names `n0`, `n1` and so on, which join by themselves.
///
/// ```
/// use std::time::Duration;
///
/// use sim::{NodeId, Nodes};
/// use swim_core::Suite;
///
/// const MINUTE: Duration = Duration::from_secs(60);
///
/// let mut nodes = Nodes::new(7).sealed(Suite::HmacSha256).start(5);
/// nodes.until_agreed(MINUTE)?;
///
/// nodes.crash(NodeId(2));
/// assert_eq!(nodes.agreement().unwrap_err().to_string(), "n0 believes in n2, which does not run");
/// nodes.until_agreed(MINUTE)?;
/// nodes.restart(NodeId(2));
///
/// nodes.network.isolate(NodeId(4));
/// nodes.run_for(MINUTE);
/// assert_eq!(nodes.agreement().unwrap_err().to_string(), "n0 believes that n4 is dead");
/// nodes.network.repair();
/// let healed = nodes.until_agreed(MINUTE)?;
/// println!("all knew each other again after {healed:?}");
/// # Ok::<(), sim::Disagreement>(())
/// ```
///
/// It dereferences to its [`Cluster`], which has the network with its faults, pauses, wrong clocks, checkers and commands.
#[derive(Debug)]
pub struct Nodes {
    pub(crate) cluster: Cluster<Node>,
    pub(crate) population: Population,
}

impl Nodes {
    /// Returns a cluster without nodes, on a local network without faults. Nodes will have the settings [`Config::lan`], and no
    /// keys.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let population = Population::plain("n", Config::lan(), (0..SEEDS).map(addr).collect());
        Self { cluster: Cluster::new(seed), population }
    }

    /// Sets the settings of nodes that start from now on.
    #[must_use]
    pub fn config(mut self, config: Config) -> Self {
        self.population.config = config;
        self
    }

    /// Seals the messages of nodes that start from now on, with a common key of this suite.
    #[must_use]
    pub fn sealed(mut self, suite: Suite) -> Self {
        self.population.keyring = Keyring::sealed(Key::new(suite, [7; 32]));
        self
    }

    /// Lets nodes that start from now on [watch for exits](Node::watch_exits), as on all adapters. The kernel becomes
    /// [`Kernel::Linux`], which closes the streams of a killed process without a reset.
    #[must_use]
    pub fn watching(mut self) -> Self {
        self.population.has_watches = true;
        self.cluster.network.set_kernel(Kernel::Linux);
        self
    }

    /// Lets nodes that start from now on [report their packet loss](Node::report_loss), as on all adapters.
    #[must_use]
    pub fn reporting_loss(mut self) -> Self {
        self.population.has_loss_reports = true;
        self
    }

    /// Checks the [laws](crate::laws) after every call of a node. The first one that is broken becomes the
    /// [`violation`](Cluster::violation) of the run. To be called after [`sealed`](Self::sealed), and before the start.
    #[must_use]
    pub fn judged(mut self) -> Self {
        let (judge, _quiet) = Judge::new(cluster_of);
        self.cluster.watch(judge.with_keyring(self.population.keyring.clone()));
        self
    }

    /// Starts this number of nodes within a second, one after the other. They join through the first three nodes.
    ///
    /// # Panics
    ///
    /// If the settings are out of their range. This holds for all functions that start nodes.
    #[must_use]
    pub fn start(mut self, count: u32) -> Self {
        for _ in 0..count {
            self.add();
            self.cluster.run_for(START / count);
        }
        self
    }

    /// Starts another node.
    pub fn add(&mut self) -> NodeId {
        self.population.add(&mut self.cluster)
    }

    /// Restarts a node without a saved state, after a crash if it runs.
    pub fn restart(&mut self, node: NodeId) {
        self.population.restart(&mut self.cluster, node, &self.population.seeds);
    }

    /// Restarts a node with a [saved state](Node::snapshot), after a crash if it runs. It knows only the members in that state.
    pub fn recover(&mut self, node: NodeId, saved: &[u8]) {
        self.population.start(&mut self.cluster, node, HostAddress::Same, &[], Some(saved));
    }
}

impl Deref for Nodes {
    type Target = Cluster<Node>;

    fn deref(&self) -> &Self::Target {
        &self.cluster
    }
}

impl DerefMut for Nodes {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.cluster
    }
}

/// The epoch of a node that starts at time zero: 1 January 2026 in milliseconds since 1970, as an adapter would choose it.
pub(crate) const FIRST_EPOCH: u64 = 1_767_225_600_000;
const DAY_MS: u64 = 86_400_000;

/// IP address of the nodes that share one, and their first port.
const HOST: Ipv4Addr = Ipv4Addr::new(10, 1, 0, 1);
const FIRST_PORT: u16 = 10_000;

/// Difference between the number of an unreachable address and that of its node.
const UNREACHABLE: usize = 1 << 18;

/// Common settings of the nodes of a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Population {
    pub(crate) cluster: ClusterId,
    /// Names of nodes without their numbers.
    pub(crate) name: &'static str,
    /// Minimum length of names in bytes, which have leading zeros in their numbers.
    pub(crate) name_bytes: usize,
    pub(crate) addresses: Addresses,
    /// Number of the first nodes that share an IP address.
    pub(crate) on_one_host: u32,
    /// Number of consecutive nodes that share an IP address, among the others. 0 is like 1.
    pub(crate) per_host: u8,
    pub(crate) config: Config,
    /// Addresses through which nodes join at first.
    pub(crate) seeds: Vec<Addr>,
    pub(crate) keyring: Keyring,
    /// Whether each member needs an identity.
    pub(crate) has_identities: bool,
    /// Whether nodes watch for exits.
    pub(crate) has_watches: bool,
    /// Whether nodes report their packet loss.
    pub(crate) has_loss_reports: bool,
    /// Whether the date of each third node is a day ahead, and that of another third a day behind.
    pub(crate) has_wrong_dates: bool,
    /// Time for which a process has already run when it starts. Only its epoch shows that, so its date is behind by as much.
    pub(crate) uptime: Duration,
    /// Switches that are on in the nodes.
    pub(crate) switches: Vec<String>,
    /// Number of zones; 0 if nodes have none.
    pub(crate) zones: u8,
    pub(crate) programs: Rc<ProgramConfig>,
}

/// Address with which a node starts.
pub(crate) enum HostAddress {
    /// The old one.
    Same,
    At(Addr),
    /// This one, while the old one still leads to the node.
    Also(Addr),
    /// The old one, but the node advertises this one.
    Advertising(Addr),
}

impl Population {
    /// Returns the settings of nodes without keys. Their cluster has the same name.
    pub(crate) fn plain(name: &'static str, config: Config, seeds: Vec<Addr>) -> Self {
        Self {
            cluster: ClusterId::from_name(name),
            name,
            name_bytes: 0,
            addresses: Addresses::default(),
            on_one_host: 0,
            per_host: 0,
            config,
            seeds,
            keyring: Keyring::plain(),
            has_identities: false,
            has_watches: false,
            has_loss_reports: false,
            has_wrong_dates: false,
            uptime: Duration::ZERO,
            switches: Vec::new(),
            zones: 0,
            programs: Rc::default(),
        }
    }

    /// Returns the first address of the node with this number.
    pub(crate) fn addr(&self, number: usize) -> Addr {
        match u16::try_from(number) {
            Ok(port) if number < self.on_one_host as usize => {
                SocketAddr::from((HOST, FIRST_PORT + port)).into()
            }
            _ if self.per_host > 1 => {
                let place = number % usize::from(self.per_host.max(1));
                match (self.addresses.of(number - place).as_ip(), u16::try_from(place)) {
                    (Some(host), Ok(place)) => SocketAddr::new(host.ip(), host.port() + place).into(),
                    _ => self.addresses.of(number),
                }
            }
            _ => self.addresses.of(number),
        }
    }

    /// Returns the name of the node with this number.
    pub(crate) fn name_of(&self, number: u32) -> Name {
        let (name, digits) = (self.name, self.name_bytes.saturating_sub(self.name.len()));
        Name::new(&format!("{name}{number:0digits$}")).expect("within bounds")
    }

    /// Adds and starts the next node.
    pub(crate) fn add<M: Participant>(&self, cluster: &mut Cluster<M>) -> NodeId {
        let node = self.reserve(cluster);
        self.restart(cluster, node, &self.seeds);
        node
    }

    /// Adds the next node without starting it.
    pub(crate) fn reserve<M: Participant>(&self, cluster: &mut Cluster<M>) -> NodeId {
        let number = cluster.machines().nodes().len();
        cluster.reserve(self.addr(number))
    }

    /// Restarts a node without a saved state. It joins through `seeds`.
    pub(crate) fn restart<M: Participant>(&self, cluster: &mut Cluster<M>, node: NodeId, seeds: &[Addr]) {
        self.start(cluster, node, HostAddress::Same, seeds, None);
    }

    /// Restarts a node with this saved state, if it is readable. It joins through `seeds`.
    pub(crate) fn start<M: Participant>(
        &self,
        cluster: &mut Cluster<M>,
        node: NodeId,
        to: HostAddress,
        seeds: &[Addr],
        saved: Option<&[u8]>,
    ) {
        let next = self.next_epoch(cluster, node);
        cluster.crash(node);
        let mut advertised = None;
        match to {
            HostAddress::Same => {}
            HostAddress::At(addr) => cluster.change_addr(node, addr),
            HostAddress::Also(addr) => cluster.add_addr(node, addr),
            HostAddress::Advertising(addr) => advertised = Some(addr),
        }
        let addr = advertised.unwrap_or_else(|| cluster.machines().addr(node).clone());
        let local = Local { addr, ..next };
        cluster.restart(node, |seed, now| self.make(&local, seeds, saved, seed, now));
    }

    /// Returns an address that does not lead to this node.
    pub(crate) fn unreachable(&self, node: NodeId) -> Addr {
        self.addresses.of(UNREACHABLE + node.0 as usize)
    }

    /// Restarts a node at this time without a saved state.
    pub(crate) fn restart_at<M: Participant>(self, cluster: &mut Cluster<M>, node: NodeId, time: Instant) {
        cluster.at(time, move |cluster| self.restart(cluster, node, &self.seeds));
    }

    /// Starts a second node from the saved state of a node that still runs.
    pub(crate) fn copy<M: Participant>(
        &self,
        cluster: &mut Cluster<M>,
        node: NodeId,
        at: Addr,
        saved: &[u8],
    ) -> NodeId {
        let local = Local { addr: at.clone(), ..self.local(node.0 as usize, cluster.now()) };
        cluster.add(at, |seed, now| self.make(&local, &self.seeds, Some(saved), seed, now))
    }

    /// Returns the next start of a node, whose epoch is higher than the present one, even if that began just now.
    fn next_epoch<M: Participant>(&self, cluster: &Cluster<M>, node: NodeId) -> Local {
        let mut local = self.local(node.0 as usize, cluster.now());
        let present = cluster.machines().get(node).map(|machine| machine.node().local().epoch());
        if let Some(last) = present.max(self.programs.runs.last_epoch(local.name.id())) {
            let next = Epoch::new(last.get() + 1).expect("before the year 10889");
            local.epoch = local.epoch.max(next);
        }
        local
    }

    /// Returns the name, address and epoch of a node that starts at this time. The clock of its host does not matter.
    pub(crate) fn local(&self, number: usize, time: Instant) -> Local {
        let millis = time.as_nanos() / 1_000_000;
        let first = match number % 3 {
            1 if self.has_wrong_dates => FIRST_EPOCH + DAY_MS,
            2 if self.has_wrong_dates => FIRST_EPOCH - DAY_MS,
            _ => FIRST_EPOCH,
        };
        let uptime = u64::try_from(self.uptime.as_millis()).expect("at most ten years");
        Local {
            cluster: self.cluster,
            name: self.name_of(u32::try_from(number).expect("fewer than 2^32 nodes")),
            addr: self.addr(number),
            epoch: Epoch::new(first + millis - uptime).expect("before the year 10889"),
        }
    }

    /// Creates a node from this saved state, if it is readable. The node joins through `seeds`.
    pub(crate) fn make<M: Participant>(
        &self,
        local: &Local,
        seeds: &[Addr],
        saved: Option<&[u8]>,
        seed: [u8; 32],
        now: Instant,
    ) -> M {
        let (config, keyring) = (|| self.config.clone(), || self.keyring.clone());
        let restore = |saved| Node::restore(config(), local.clone(), keyring(), seed, now, saved).ok();
        let mut node = saved.and_then(restore).unwrap_or_else(|| {
            Node::new(config(), local.clone(), keyring(), seed, now).expect("settings in their ranges")
        });
        turn_on(&mut node, seed, &self.switches);
        if let Some(zone) = node.local().name().id().as_bytes()[0].checked_rem(self.zones) {
            node.set(now, ZONE, format!("z{zone}").as_bytes()).expect("it has room");
        }
        if self.has_watches {
            node.watch_exits();
        }
        if self.has_loss_reports {
            node.report_loss();
        }
        node.join(now, seeds);
        M::around(node, &self.programs, now)
    }
}

/// Returns the cluster of a node, which its name contains.
pub(crate) fn cluster_of(name: &Name) -> ClusterId {
    ClusterId::from_name(name.as_str().trim_end_matches(|char: char| char.is_ascii_digit()))
}

/// Returns the default address of the node with this number.
pub(crate) fn addr(number: usize) -> Addr {
    Addresses::default().of(number)
}

const PORT: u16 = 7946;

named_enum! {
    /// Families of the addresses of nodes.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub(crate) enum Addresses {
        /// IPv4.
        #[default]
        V4 = "v4",
        /// IPv6.
        V6 = "v6",
        /// Unix sockets, alternately in the file system and with an abstract name of the maximum length.
        Unix = "unix",
        /// All of these, so that the address of a node may change to another family.
        Mixed = "mixed",
    }
}

impl Addresses {
    /// Returns the address of the node with this number.
    pub(crate) fn of(self, number: usize) -> Addr {
        let short = u32::try_from(number).expect("fewer than 2^32 nodes");
        match self {
            Self::V4 => SocketAddr::from((Ipv4Addr::from(0x0a00_0001 + short), PORT)).into(),
            Self::V6 => SocketAddr::from((Ipv6Addr::from((0xfd << 120) + u128::from(short)), PORT)).into(),
            Self::Unix if number.is_multiple_of(2) => {
                Addr::unix_path(format!("/run/swim/{number}").as_bytes()).expect("short")
            }
            Self::Unix => {
                Addr::unix_abstract(format!("{number:0UNIX_ADDR_MAX$}").as_bytes()).expect("within bounds")
            }
            Self::Mixed => [Self::V4, Self::V6, Self::Unix][number % 3].of(number),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_number_has_a_different_address() {
        for addresses in Addresses::ALL {
            let numbers = (0..1_000).chain((1 << 16)..(1 << 16) + 1_000);
            let all: BTreeSet<_> = numbers.map(|number| addresses.of(number)).collect();
            assert_eq!(all.len(), 2_000, "{addresses:?}");
        }
    }
}
