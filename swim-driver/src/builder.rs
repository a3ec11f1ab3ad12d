//! Configures and starts a member.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, io};

use swim_core::{
    Addr, BanOutcome, ClusterId, Config, Instant, Keyring, Local, Machine, Membership, Name, Node,
    RegisterError, SeedList, ZONE, is_reserved, read_zone,
};
#[cfg(feature = "talk")]
use swim_talk::{Talk, TalkConfig};
use tracing::warn;

use crate::Error;
use crate::address::{address_from_state, guess_address};
use crate::clock::{epoch_now, seed};
use crate::discovery::{Discovery, LookupError, LookupResult, Resolve};
use crate::endpoint::{Endpoint, HostPort, InvalidEndpoint, OwnEndpoint, PORT, parse_member};
use crate::events::{Events, hide_loss_reports};
use crate::exit;
use crate::handle::{Handle, unexpected_end};
use crate::io::Binding;
use crate::key::{Ban, Identity, add_identity};
use crate::limits::{Limits, Options};
use crate::outbox::Outbox;
use crate::routes::{SystemRoutes, follow_selector, ipv4_fallback, is_alias, is_interface, select_address};
use crate::selector::Selector;
use crate::sockets::Sockets;
use crate::state::{Departure, LossWarning, Shared};
use crate::state_file::{StateFile, absolute};
use crate::transport::{self, Transport};
use crate::turn::{Driving, start_on};

/// Interval for saving the state. Important changes are saved at once.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// Function of an adapter that drives the machine, and returns what the program uses.
type Start<S, M = Node> = fn(Handle<M>, Events<M>, Driving<M>) -> io::Result<S>;

/// Connects a machine with the transport of the program, if that has one. The mutex keeps the builder `Sync`.
type Carry<M> = Option<Mutex<Box<dyn FnOnce(&Arc<Shared<M>>) -> io::Result<()> + Send>>>;

enum Kind<S> {
    Node(Start<S>, Carry<Node>),
    #[cfg(feature = "talk")]
    Talk(Start<S, Talk>, Carry<Talk>, LaunchTalk<S>),
}

/// Always [`Launch::start_talk`]. Only [`Builder::talking`] names that function, so a program without messages does not link them.
#[cfg(feature = "talk")]
type LaunchTalk<S> = fn(Launch, Node, TalkConfig, Start<S, Talk>, Carry<Talk>) -> Result<S, Error>;

/// Configures a member of a cluster. The function `member` of an adapter creates it, and [`spawn`](Self::spawn) starts
/// the member.
///
/// Addresses are text or values that print as such: `"10.0.0.1:7946"`, a [`SocketAddr`], `"unix:/run/swim.sock"`.
/// [`spawn`](Self::spawn) returns an error if one is invalid.
#[must_use = "spawn starts the member"]
pub struct Builder<S> {
    cluster: String,
    name: String,
    keyring: Keyring,
    identity: Option<Identity>,
    requires_identities: bool,
    bans: Vec<Ban>,
    config: Config,
    tolerated_pause: Option<Duration>,
    bind: Option<String>,
    advertise: Option<String>,
    /// Address of the transport, if the program has one.
    transport: Option<SocketAddr>,
    join: Vec<String>,
    zone: Option<String>,
    registers: Vec<(String, Vec<u8>)>,
    state: Option<PathBuf>,
    has_own_thread: bool,
    #[cfg(feature = "talk")]
    messages: TalkConfig,
    kind: Kind<S>,
}

#[expect(clippy::needless_pass_by_value, reason = "callers pass literals and temporary values")]
impl<S> Builder<S> {
    /// Sets the address for UDP and TCP: an address of this host, or a port alone for all its IPv4 and IPv6 addresses.
    /// The default is port 7946.
    ///
    /// An interface or a range, such as `"eth1:7946"` or `"10.0.0.0/8"`, stands for the one address that it has at
    /// [`spawn`](Self::spawn). Of an interface with both families, that is the IPv4 address.
    ///
    /// A member that is bound to all addresses finds out which one the others can use, and notifies them when it
    /// changes.
    pub fn bind(mut self, addr: impl ToString) -> Self {
        self.bind = Some(addr.to_string());
        self
    }

    /// Sets the address that the other members use, if it differs from the one to which this member is bound, as behind
    /// a NAT.
    ///
    /// With an interface or a range, as for [`bind`](Self::bind), the member announces the new address after a change. The
    /// default port is that of `bind`.
    pub fn advertise(mut self, addr: impl ToString) -> Self {
        self.advertise = Some(addr.to_string());
        self
    }

    /// Uses a transport of the program, such as QUIC, in place of sockets for UDP and TCP. Then [`bind`](Self::bind) has no
    /// effect. Only for members on tokio and smol.
    pub fn transport<T: Transport>(mut self, transport: T) -> Self {
        self.transport = Some(transport.local_addr());
        match &mut self.kind {
            Kind::Node(_, carry) => {
                *carry = Some(Mutex::new(Box::new(|shared| transport::carry(transport, shared))));
            }
            #[cfg(feature = "talk")]
            Kind::Talk(_, carry, _) => {
                *carry = Some(Mutex::new(Box::new(|shared| transport::carry(transport, shared))));
            }
        }
        self
    }

    /// Adds a member to join, by address or host name. One that responds is enough. The first member of a cluster needs
    /// none.
    ///
    /// The default port is 7946. Host names are resolved in the background, and again at least twice a minute. If that
    /// fails, it logs a warning with `tracing`.
    pub fn join(mut self, member: impl ToString) -> Self {
        self.join.push(member.to_string());
        self
    }

    /// Sets the data centre or availability zone, such as `eu-1`. Calls and most gossip then stay in the zone if
    /// possible. The other members can read it with [`Member::zone`](swim_core::Member::zone).
    pub fn zone(mut self, name: impl ToString) -> Self {
        self.zone = Some(name.to_string());
        self
    }

    /// Sets a register, like [`Handle::set`], before the member joins. Others learn of both from the same datagram.
    ///
    /// A register follows a few gossip intervals later if it does not fit beside the others, as when many members start
    /// at once. [`Handle::changes`] with a condition waits for it.
    #[doc(alias = "tag")]
    pub fn set(mut self, key: &str, value: impl AsRef<[u8]>) -> Self {
        self.registers.push((key.into(), value.as_ref().into()));
        self
    }

    /// Keeps the state of the member in this file: its registers, the addresses of other members, and bans. After a
    /// restart, it finds the cluster again without [`join`](Self::join), even if all members were stopped.
    ///
    /// Registers that the builder sets belong to one run. A damaged file or a full disk causes a warning. A relative path
    /// starts at the directory that is current at [`spawn`](Self::spawn).
    ///
    /// The file is locked until the member ends or its last handle is dropped. That drop blocks until the state is
    /// saved. `spawn` blocks for up to 3 s while the file is locked, and then fails.
    ///
    /// A process that forks without `exec` should drop the handles in the child. Otherwise the child keeps the file
    /// locked if its parent crashes.
    pub fn state_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.state = Some(file.into());
        self
    }

    /// Replaces the default configuration, [`Config::lan`].
    pub fn config(mut self, config: Config) -> Self {
        self.config = config;
        self.config.tolerated_pause = self.tolerated_pause.or(self.config.tolerated_pause);
        self
    }

    /// Sets the longest pause that does not count as a failure, regardless of [`config`](Self::config). A member that is
    /// stopped or cut off for less is not declared dead. If it stays unresponsive, all members know of its failure within
    /// three more probe intervals: see [`Config::tolerated_pause`].
    pub fn tolerated_pause(mut self, pause: Duration) -> Self {
        (self.tolerated_pause, self.config.tolerated_pause) = (Some(pause), Some(pause));
        self
    }

    /// Replaces the default configuration of messaging, [`TalkConfig::default`].
    ///
    /// ```
    /// # use swim_talk::TalkConfig;
    /// let mut messages = TalkConfig::default();
    /// messages.max_message = 64 << 20;
    /// ```
    #[cfg(feature = "talk")]
    pub fn messages(mut self, config: TalkConfig) -> Self {
        self.messages = config;
        self
    }

    /// Runs the member on its own thread, so that it responds to others while tasks of the program compute or block. By
    /// default it is a task of the runtime. With `adapter-std`, it always has its own thread.
    pub fn own_thread(mut self) -> Self {
        self.has_own_thread = true;
        self
    }

    /// Sets the identity of the member. Messages between members with identities are authenticated individually, and a
    /// compromised member can be [banned](Handle::ban).
    pub fn identity(mut self, identity: impl Into<Identity>) -> Self {
        self.identity = Some(identity.into());
        self
    }

    /// Ignores members without an identity. Use this once all members have one. Until then, identities do not protect
    /// the cluster, because an attacker can pose as a member without one.
    pub fn require_identities(mut self) -> Self {
        self.requires_identities = true;
        self
    }

    /// Adds a [ban](Handle::ban), as in `.ban(Ban::from_file("db-3.ban")?)`. The cluster loses its bans when all
    /// members are stopped. A ban signed by another operator is ignored with a warning.
    pub fn ban(mut self, ban: impl Into<Ban>) -> Self {
        self.bans.push(ban.into());
        self
    }

    /// Binds the sockets and starts the member. It leaves the cluster when the last handle is dropped, or the process exits.
    ///
    /// If an earlier member of this process with the same name or port is still leaving in the background, because its
    /// runtime has ended or its blocking handle was dropped, this first waits for it.
    ///
    /// # Errors
    ///
    /// [`Error`] describes what to change.
    pub fn spawn(mut self) -> Result<S, Error> {
        let name = Name::new(&self.name)?;
        add_identity(&mut self.keyring, &name, self.identity.take(), self.requires_identities)?;
        if let Some(zone) = self.zone.as_ref().filter(|zone| read_zone(zone.as_bytes()).is_none()) {
            return Err(Error::Zone(zone.clone()));
        }
        let place = self.bind_sockets(&name)?;
        let (mut node, state) = self.create_node(&name, &place)?;
        let Place { binding, bound, is_fixed, discovery, follows_address, selector, .. } = place;
        node.watch_exits();
        node.report_loss();
        let own = node.local().addr();
        let seeds = discovery.addrs.iter().map(|seed| if is_alias(&bound, seed) { &own } else { seed });
        node.join(Instant::ZERO, &seeds.cloned().collect::<Vec<_>>());
        // Joins may be waiting at the listener, and are answered before the lookups start.
        if !discovery.names.is_empty() && bound.as_ip().is_some() {
            node.describe_seeds(Instant::ZERO, SeedList::Pending);
        } else if self.join.is_empty() && is_fixed {
            node.describe_seeds(Instant::ZERO, SeedList::OnlySelf);
        }

        let launch = Launch {
            binding,
            bound,
            has_own_thread: self.has_own_thread,
            cluster: self.cluster,
            state,
            discovery,
            follows_address,
            selector,
        };
        match self.kind {
            Kind::Node(run, carry) => {
                // Watches stay open, and the node limits the time of all other streams.
                let limits = Limits { stream_time: Duration::MAX, ..Limits::default() };
                let options = Options { limits, farewell: Some(Node::leave) };
                launch.start(node, options, Departure::of_member(Duration::ZERO), run, carry)
            }
            #[cfg(feature = "talk")]
            Kind::Talk(run, carry, start) => start(launch, node, self.messages, run, carry),
        }
    }

    /// Reads all addresses, and binds the sockets.
    fn bind_sockets(&self, name: &Name) -> Result<Place, Error> {
        let bind = match self.transport {
            Some(addr) => OwnEndpoint::Addr(addr.into()),
            None => self.bind.as_deref().map_or(Ok(OwnEndpoint::Port(PORT)), parse_bind)?,
        };
        let selected = self.advertise.as_deref().map(parse_selector).transpose()?.flatten();
        let fixed = self.advertise.as_deref().filter(|_| selected.is_none());
        let mut advertise = match fixed.map(|text| OwnEndpoint::parse(text, 0)).transpose()? {
            Some(OwnEndpoint::Port(port)) => Some(SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).into()),
            Some(OwnEndpoint::Addr(addr)) => Some(addr),
            None => None,
        };
        let (mut seeds, mut hosts) = (Vec::<Addr>::new(), Vec::new());
        for text in &self.join {
            let endpoint = parse_member(text)?;
            match (endpoint.addr(), endpoint) {
                (Some(addr), _) | (None, Endpoint::Unix(addr)) => seeds.push(addr),
                (None, Endpoint::Host(host)) => hosts.push(host),
            }
        }

        let is_fixed = match &bind {
            OwnEndpoint::Addr(addr) => addr.as_ip().is_none_or(|addr| addr.port() != 0),
            OwnEndpoint::Port(port) => *port != 0,
        };
        exit::wait_for_predecessors(&self.cluster, name, |addr| bind.may_conflict_with(addr));
        let (binding, bound) = match bind {
            OwnEndpoint::Addr(addr) if self.transport.is_some() => {
                (Binding::Carried(Outbox::default()), addr)
            }
            OwnEndpoint::Addr(addr) => bound(Sockets::bind(addr)?),
            OwnEndpoint::Port(port) => {
                let all = Addr::from(SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)));
                let fall_back = |error| ipv4_fallback(&all, &error).map_or(Err(error), Sockets::bind);
                bound(Sockets::bind(all.clone()).or_else(fall_back)?)
            }
        };
        warn_of_unusable_addresses(&bound, advertise.as_ref(), &hosts);
        if let Some((selector, port)) = &selected {
            advertise = Some(SocketAddr::new(select(selector, Some(&bound))?, port.unwrap_or(0)).into());
        }
        // The members in a saved state then stand in for seeds.
        let wildcard_without_seeds = bound
            .as_ip()
            .filter(|bound| bound.ip().is_unspecified() && advertise.is_none() && self.join.is_empty());
        let follows_address =
            advertise.is_none() && self.transport.is_none_or(|addr| addr.ip().is_unspecified());
        let addr = match (&bound, advertise) {
            (Addr::Ip(bound), Some(Addr::Ip(addr))) if addr.port() == 0 => {
                SocketAddr::new(addr.ip(), bound.port()).into()
            }
            (Addr::Ip(bound), None | Some(Addr::UnixPath(_) | Addr::UnixAbstract(_))) => {
                own_address(*bound, &seeds).into()
            }
            (bound, advertise) => advertise.unwrap_or_else(|| bound.clone()),
        };
        let discovery = Discovery { addrs: seeds, names: hosts, advertise: None };
        let selector = selected.map(|(selector, _)| selector);
        Ok(Place {
            binding,
            bound,
            is_fixed,
            addr,
            wildcard_without_seeds,
            discovery,
            follows_address,
            selector,
        })
    }

    /// Creates the node with its saved state, its registers and its bans.
    fn create_node(&self, name: &Name, place: &Place) -> Result<(Node, Option<StateFile>), Error> {
        let cluster = ClusterId::from_name(&self.cluster);
        let (local, seed) =
            (Local { cluster, name: name.clone(), addr: place.addr.clone(), epoch: epoch_now() }, seed()?);
        // First without the state, so that a wrong configuration is not blamed on the file.
        let mut node =
            Node::new(self.config.clone(), local.clone(), self.keyring.clone(), seed, Instant::ZERO)?;
        let mut state = self
            .state
            .clone()
            .map(|file| StateFile::new(&absolute(file), |text| warn!("{text}")))
            .transpose()?;
        if let Some(state) = &mut state {
            state.lock(name)?;
            let restored = state.restore(|saved| {
                let mut local = local.clone();
                if let Some(bound) = place.wildcard_without_seeds
                    && let Some(ip) = address_from_state(&SystemRoutes, bound, saved)
                {
                    local.addr = SocketAddr::new(ip, bound.port()).into();
                }
                Node::restore(self.config.clone(), local, self.keyring.clone(), seed, Instant::ZERO, saved)
                    .map_err(|error| error.to_string())
            })?;
            node = restored.unwrap_or(node);
            if let Some(ban) = node.ended_by() {
                return Err(Error::Ended(ban.clone()));
            }
            state.configured.clone_from(&self.registers);
            state.write_initial(&node)?;
        }
        if let Some(zone) = &self.zone {
            node.set(Instant::ZERO, ZONE, zone.as_bytes())?;
        }
        for (key, value) in &self.registers {
            if is_reserved(key) {
                return Err(RegisterError::Reserved.into());
            }
            node.set(Instant::ZERO, key, value)?;
        }
        for ban in &self.bans {
            if node.ban(Instant::ZERO, ban) == BanOutcome::Untrusted {
                warn!("ignored the ban of {}: it was not signed by the operator of this member", ban.name());
            }
        }
        Ok((node, state))
    }
}

/// # For adapters and custom event loops
impl<S> Builder<S> {
    /// Creates a builder whose member is driven by calls of [`Driving::turn`]:
    ///
    /// ```
    /// use swim_driver::{Builder, Error, Key};
    ///
    /// # fn main() -> Result<(), Error> {
    /// let key = Key::from_bytes([7; 32]);
    /// let member = Builder::new("orders", "alice", key, |handle, events, driving| {
    ///     Ok((handle, events, driving))
    /// });
    /// let (cluster, events, driving) = member.bind("127.0.0.1:0").spawn()?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn new(cluster: &str, name: &str, keys: impl Into<Keyring>, start: Start<S>) -> Self {
        Self::with_kind(Kind::Node(start, None), cluster, name, keys.into())
    }

    /// Like [`new`](Self::new), for a member that exchanges messages. The futures of its handle need no runtime, so a custom
    /// event loop can poll them. It serves with [`Handle::requests`], because [`Handle::serve`] starts tasks.
    #[cfg(feature = "talk")]
    pub fn talking(cluster: &str, name: &str, keys: impl Into<Keyring>, start: Start<S, Talk>) -> Self {
        Self::with_kind(Kind::Talk(start, None, Launch::start_talk), cluster, name, keys.into())
    }

    fn with_kind(kind: Kind<S>, cluster: &str, name: &str, keyring: Keyring) -> Self {
        Self {
            cluster: cluster.into(),
            name: name.into(),
            keyring,
            identity: None,
            requires_identities: false,
            bans: Vec::new(),
            config: Config::lan(),
            tolerated_pause: None,
            bind: None,
            advertise: None,
            transport: None,
            join: Vec::new(),
            zone: None,
            registers: Vec::new(),
            state: None,
            has_own_thread: false,
            #[cfg(feature = "talk")]
            messages: TalkConfig::default(),
            kind,
        }
    }
}

/// The sockets of a member, its address, and its seeds.
struct Place {
    binding: Binding,
    bound: Addr,
    /// Set unless the system has chosen the port. Only then can others have this member as their seed from an earlier run.
    is_fixed: bool,
    /// The advertised address.
    addr: Addr,
    /// The bound address, if neither it nor a seed says which one to advertise.
    wildcard_without_seeds: Option<SocketAddr>,
    discovery: Discovery<HostPort>,
    follows_address: bool,
    selector: Option<Selector>,
}

/// Parameters of a start that do not depend on the kind of member.
struct Launch {
    binding: Binding,
    bound: Addr,
    has_own_thread: bool,
    cluster: String,
    state: Option<StateFile>,
    discovery: Discovery<HostPort>,
    follows_address: bool,
    /// Selects the advertised address.
    selector: Option<Selector>,
}

impl Launch {
    #[cfg(feature = "talk")]
    fn start_talk<S>(
        self,
        node: Node,
        mut config: TalkConfig,
        run: Start<S, Talk>,
        carry: Carry<Talk>,
    ) -> Result<S, Error> {
        if config.max_links == TalkConfig::default().max_links {
            // The other half is for the program, and for links that are closing.
            config.max_links = (crate::system::descriptors_max() / 2).clamp(8, 4_096);
        }
        let talk = Talk::new(node, config)?;
        let mut options = crate::talk::options();
        options.limits = options.limits.with_room_for(config.max_links);
        self.start(talk, options, crate::talk::departure(config.leave_time), run, carry)
    }

    fn start<S, M>(
        self,
        machine: M,
        options: Options<M>,
        departure: Departure<M>,
        run: Start<S, M>,
        carry: Carry<M>,
    ) -> Result<S, Error>
    where
        M: Machine<Event: Send> + Membership + Send + 'static,
    {
        let name = machine.node().local().name().clone();
        let (handle, events, mut driving) =
            start_on(machine, self.binding, self.bound, options, Some(departure));
        driving.has_own_thread = self.has_own_thread;
        let shared = Arc::clone(handle.shared());
        if self.follows_address {
            handle.follow_address(&self.discovery.addrs)?;
        }
        if let Some(selector) = self.selector {
            follow_selector(&handle, selector)?;
        }
        if let Some(state) = self.state {
            state.keep(&handle, SAVE_INTERVAL, |_| {})?;
        }
        exit::register(&shared, Some((self.cluster.clone(), name.clone())));
        let _first = shared.cluster.set(self.cluster);
        shared.lock().name = Some(name);
        shared.lock().end_warning = Some(|member| {
            unexpected_end(member.node()).map(ToString::to_string).or_else(|| member.leave_warning())
        });
        shared.lock().loss_warning = Some(LossWarning::new(M::node));
        let started = run(handle.clone(), hide_loss_reports(events), driving)?;
        if let Some(carry) = carry {
            carry.into_inner().unwrap_or_else(PoisonError::into_inner)(&shared)?;
        }
        self.discovery.start(&handle, |round| {
            for failure in round.failures.iter().filter(|failure| failure.is_new && round.expects_others) {
                warn!(host = failure.target, error = failure.why, "cannot resolve a host to join");
            }
        })?;
        Ok(started)
    }
}

/// These are not errors, because such a member can still work.
fn warn_of_unusable_addresses(bound: &Addr, advertise: Option<&Addr>, hosts: &[HostPort]) {
    if bound.as_ip().is_some() {
        if let Some(unix) = advertise.filter(|addr| addr.as_ip().is_none()) {
            warn!("ignored the address to advertise, {unix}: this member is bound to an IP address");
        }
        return;
    }
    for host in hosts {
        warn!("ignored the seed {host}: a member on a Unix socket cannot join a host");
    }
    if matches!(advertise.unwrap_or(bound), Addr::UnixPath(path) if !path.starts_with(b"/")) {
        warn!(
            "members in other directories cannot reach {}: use an absolute path",
            advertise.unwrap_or(bound)
        );
    }
}

fn parse_bind(text: &str) -> Result<OwnEndpoint, Error> {
    match parse_selector(text)? {
        Some((selector, port)) => {
            Ok(OwnEndpoint::Addr(SocketAddr::new(select(&selector, None)?, port.unwrap_or(PORT)).into()))
        }
        None => OwnEndpoint::parse(text, PORT),
    }
}

fn parse_selector(text: &str) -> Result<Option<(Selector, Option<u16>)>, Error> {
    // Host names are not allowed here, so a plain word is an interface even if this host lacks it.
    let is_word = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.chars().all(|c| c.is_ascii_alphanumeric())
            && name != "localhost"
    };
    Selector::parse(text, |name| is_word(name) || is_interface(name))
        .map_err(|why| InvalidEndpoint::Selection(why).in_text(text))
}

fn select(selector: &Selector, bound: Option<&Addr>) -> Result<IpAddr, Error> {
    select_address(selector, bound)
        .map_err(|why| InvalidEndpoint::Selection(why).in_text(&selector.to_string()))
}

fn bound(sockets: Sockets) -> (Binding, Addr) {
    let addr = sockets.local_addr().clone();
    (Binding::Bound(sockets), addr)
}

impl<S> fmt::Debug for Builder<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, bind, advertise, join, zone, .. } = self;
        let mut shown = f.debug_struct("Builder");
        shown.field("name", name).field("bind", bind).field("advertise", advertise).field("join", join);
        shown.field("zone", zone);
        shown.finish_non_exhaustive()
    }
}

impl Resolve for HostPort {
    fn resolve(&self) -> LookupResult {
        Self::resolve(self).map(Iterator::collect).map_err(|error| LookupError::NoAnswer(error.to_string()))
    }
}

/// Returns the first address of a member that has none configured.
fn own_address(bound: SocketAddr, seeds: &[Addr]) -> SocketAddr {
    if !bound.ip().is_unspecified() {
        return bound;
    }
    let seeds: Vec<_> = seeds.iter().filter_map(Addr::as_ip).collect();
    let ip = guess_address(&SystemRoutes, bound, &seeds, &[]).unwrap_or_else(|| {
        warn!(
            "this host has no address that other hosts can reach; the member uses 127.0.0.1 until it has one"
        );
        Ipv4Addr::LOCALHOST.into()
    });
    (ip, bound.port()).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_starts_with_its_registers() {
        let start = |key: &str| {
            let member = Builder::new("docs", "alice", Keyring::plain(), |handle, _, _| Ok(handle));
            member.bind("127.0.0.1:0").set("role", "indexer").set(key, [1, 2]).spawn()
        };
        let alice = start("shards").expect("a valid key");
        assert_eq!(alice.get("alice", "role").expect("it is set"), "indexer");
        assert!(matches!(start("talk/0"), Err(Error::Register(RegisterError::Reserved))));
    }

    #[test]
    fn a_member_publishes_its_zone_unless_the_name_is_invalid() {
        let start = |zone: &str| {
            let member = Builder::new("docs", "alice", Keyring::plain(), |handle, _, _| Ok(handle));
            member.bind("127.0.0.1:0").zone(zone).spawn()
        };
        let alice = start("eu-1").expect("a valid zone");
        assert_eq!(alice.get("alice", ZONE).expect("it is set"), "eu-1");
        for zone in ["", "eu 1", "eu\n", &"z".repeat(65)] {
            let error = start(zone).expect_err("an invalid zone").to_string();
            assert!(error.ends_with("such as \"eu-1\"") && !error.contains('\n'), "{error}");
        }
    }
}
