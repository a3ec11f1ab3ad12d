//! Shows the members of each system to the other one.
//!
//! A Python member is *imported* as a separate node in this process. A member of our cluster is *exported* as another
//! name of the bridge. That name has to be an address at which the Python members reach it, so each member has its own
//! sockets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use adapter_smol::machine::{Options, Sockets};
use adapter_smol::{Handle as NodeHandle, epoch_now, seed};
use adapter_std::machine::{ClusterId, Instant, Local};
use adapter_std::{Config, Keyring, Member, Name, Node, State};
use interop::swim_protocol::{self, Status, Values};
use smol::channel::Sender;

use super::{BRIDGE, NameSockets, NamedPacket};
use crate::adapter::Handle;
use crate::config::Settings;
use crate::credentials::fingerprints;
use crate::problem::Problem;
use crate::registers::is_tag;
use crate::tasks::within;

/// Register of imported members with the system that they belong to.
pub(super) const ORIGIN: &str = "bridge/from";
const ORIGIN_VALUE: &str = "swim-protocol";
/// Register of imported members with the name of the bridge.
const IMPORTED_BY: &str = "bridge/by";
/// Metadata of exported members with their name in our cluster.
const NAME: &str = "swim/name";
/// Time in which a bridge that has left ends its imported members.
const HANDOVER: Duration = Duration::from_secs(1);
/// Time until a new member is exported. Its registers may arrive later, and may identify it as a bridge.
const SETTLING: Duration = Duration::from_secs(1);
/// Number of ports for exported members.
const PORTS: u64 = 1000;

/// The Python members, as nodes of our cluster.
pub(super) struct ImportedMembers {
    cluster: ClusterId,
    config: Config,
    nodes: BTreeMap<Name, NodeHandle>,
    /// Members and values that could not be imported, each of which was reported once. The key is empty for a member.
    rejected: BTreeSet<(Name, String)>,
    /// Imported version of the other system. `None` if a retry is necessary.
    version: Option<u64>,
}

impl ImportedMembers {
    pub(super) fn new(settings: &Settings, ours: &Handle) -> Result<Self, Problem> {
        if ours.local_addr().as_ip().is_none() {
            return Err(Problem::usage(
                "the members of the other system need IP addresses here: bind to HOST:PORT",
            ));
        }
        let (cluster, config) = (ClusterId::from_name(&settings.cluster), settings.protocol.clone());
        Ok(Self { cluster, config, nodes: BTreeMap::new(), rejected: BTreeSet::new(), version: None })
    }

    pub(super) fn contains(&self, name: &Name) -> bool {
        self.nodes.contains_key(name)
    }

    /// Imports changes of the Python members, if this is the oldest bridge. A member that is offline fails here, too.
    pub(super) fn update(&mut self, ours: &Handle, theirs: &swim_protocol::Node, is_oldest: bool) {
        if !is_oldest {
            self.nodes.values().for_each(NodeHandle::abort);
            self.nodes.clear();
            self.version = None;
            return;
        }
        let count = self.nodes.len();
        self.nodes.retain(|_, node| !node.is_closed());
        if self.nodes.len() < count {
            self.version = None;
        }
        if let Some(first) = self.nodes.values().next() {
            // The keys of this node may have changed.
            let keys = ours.with_node(|node| without_identity(node.keyring()));
            if first.with_node(|node| fingerprints(node.keyring())) != fingerprints(&keys) {
                self.nodes.values().for_each(|node| node.with(|node, _| node.set_keyring(keys.clone())));
            }
        }
        if self.version.replace(theirs.version()) == Some(theirs.version()) {
            return;
        }
        for member in importable(theirs) {
            let Ok(name) = Name::new(member.name) else { continue };
            if member.status == Status::Offline {
                if let Some(node) = self.nodes.remove(&name) {
                    node.abort();
                }
                continue;
            }
            if !self.nodes.contains_key(&name) {
                match self.start(&name, ours) {
                    Ok(Some(node)) => drop(self.nodes.insert(name.clone(), node)),
                    Ok(None) => {}
                    Err(error) if self.rejected.insert((name.clone(), String::new())) => {
                        tracing::warn!(member = name.as_str(), %error, "cannot import a Python member");
                    }
                    Err(_) => {}
                }
            }
            match self.nodes.get(&name) {
                Some(node) => set_registers(node, member.metadata, &mut self.rejected),
                None => self.version = None,
            }
        }
    }

    /// Starts the node for a member. Returns `None` while another member has the name, which may be the one that
    /// another bridge has imported.
    fn start(&self, name: &Name, ours: &Handle) -> Result<Option<NodeHandle>, Box<dyn std::error::Error>> {
        let (advertised, keyring, is_taken, own) = ours.with(|member, now| {
            let node = member.node();
            // A bridge that is gone no longer needs the names that it has imported.
            let is_orphaned = |member: &Member<'_>| {
                let bridge =
                    member.register(IMPORTED_BY).and_then(|name| node.member(str::from_utf8(name).ok()?));
                bridge.is_some_and(|bridge| {
                    matches!(bridge.state(), State::Left | State::Dead)
                        && now.since(bridge.since()) >= HANDOVER
                })
            };
            let is_taken = node.members().any(|member| member.name() == name && !is_orphaned(&member));
            (node.local().addr(), without_identity(node.keyring()), is_taken, node.local().name().clone())
        });
        let (Some(mut bound), Some(mut addr), false) =
            (ours.local_addr().as_ip(), advertised.as_ip(), is_taken)
        else {
            return Ok(None);
        };
        bound.set_port(0);
        let sockets = Sockets::bind(bound)?;
        addr.set_port(sockets.local_addr().as_ip().map_or(0, |addr| addr.port()));
        let local =
            Local { cluster: self.cluster, name: name.clone(), addr: addr.into(), epoch: epoch_now() };
        let mut node = Node::new(self.config.clone(), local, keyring, seed()?, Instant::ZERO)?;
        node.set(Instant::ZERO, ORIGIN, ORIGIN_VALUE.as_bytes())?;
        node.set(Instant::ZERO, IMPORTED_BY, own.as_str().as_bytes())?;
        let options = Options { farewell: Some(Node::leave), ..Options::default() };
        let (handle, _) = adapter_smol::machine::spawn_with(node, sockets, options);
        handle.join(&[advertised]);
        Ok(Some(handle))
    }

    /// Ends all imported members. If there is another bridge, it continues with their names, so they do not leave.
    pub(super) async fn leave(self, ours: &Handle) {
        let has_other_bridge = ours.with_node(|node| {
            let mut others = node.members().filter(|member| member.name() != node.local().name());
            others.any(|member| member.register(BRIDGE).is_some())
        });
        if has_other_bridge {
            return self.nodes.values().for_each(NodeHandle::abort);
        }
        let timeout = self.config.leave_timeout + Duration::from_millis(500);
        self.nodes.values().for_each(|node| node.with(Node::leave));
        let left = async {
            for node in self.nodes.values() {
                node.closed().await;
            }
        };
        let _timed_out = within(Some(timeout), left).await;
    }
}

/// Returns the Python members. One without metadata may have been exported by another bridge.
pub(super) fn importable(theirs: &swim_protocol::Node) -> impl Iterator<Item = swim_protocol::Member<'_>> {
    theirs.members().filter(|member| member.metadata.is_some_and(|values| !values.contains_key(NAME)))
}

/// Returns the shared keys of the cluster. Imported members have no identity.
fn without_identity(keyring: &Keyring) -> Keyring {
    let mut keys = keyring.keys().cloned();
    let (Some(sealing), Some(mode)) = (keys.next(), keyring.mode()) else { return Keyring::plain() };
    let mut shared = Keyring::with_mode(sealing, mode);
    for key in keys {
        // Cannot fail: these keys were in one keyring before.
        let _installed = shared.install(key);
    }
    shared
}

/// Copies the metadata of a Python member to its registers. Values that are too long are left out.
fn set_registers(node: &NodeHandle, metadata: Option<&Values>, rejected: &mut BTreeSet<(Name, String)>) {
    let Some(wanted) = metadata else { return };
    node.with(|node, now| {
        let local = node.local();
        let outdated = local.registers().map(|(key, _)| key.to_owned());
        let outdated: Vec<_> = outdated
            .filter(|key| ![ORIGIN, IMPORTED_BY].contains(&&**key) && !wanted.contains_key(key))
            .collect();
        for key in outdated {
            // Fails only if the node is leaving.
            let _leaving = node.remove(now, &key);
        }
        for (key, value) in wanted {
            if node.local().register(key) != Some(value)
                && let Err(error) = node.set(now, key, value)
                && rejected.insert((node.local().name().clone(), key.clone()))
            {
                tracing::warn!(member = node.local().name().as_str(), key, %error, "cannot import a tag");
            }
        }
    });
}

/// The members of our cluster, as names of the bridge among the Python members.
pub(super) struct ExportedMembers {
    /// Address of the bridge, which is its name.
    local: String,
    host: String,
    port: u16,
    packets: Sender<NamedPacket>,
    sockets: BTreeMap<Name, NameSockets>,
    /// Exported version of our cluster, and whether this was the oldest bridge. `None` if a retry is necessary.
    version: Option<(u64, bool)>,
}

impl ExportedMembers {
    pub(super) fn new(local: &str, packets: Sender<NamedPacket>) -> Self {
        let (host, port) = local.rsplit_once(':').unwrap_or((local, ""));
        let (host, port) = (host.into(), port.parse().unwrap_or_default());
        Self { host, port, packets, sockets: BTreeMap::new(), local: local.into(), version: None }
    }

    /// Exports changes of our cluster. A bridge that is not the oldest one only exports itself.
    pub(super) fn update(
        &mut self,
        now: Duration,
        ours: &Handle,
        theirs: &mut swim_protocol::Node,
        imported: &ImportedMembers,
        is_oldest: bool,
    ) {
        let version = (ours.with_node(swim_core::Node::version), is_oldest);
        if self.version.replace(version) == Some(version) {
            return;
        }
        let (local, mut members) = own_members(ours);
        members.retain(|name, _| is_oldest && !imported.contains(name));
        theirs.present(now, &self.local, local);
        self.sockets.retain(|name, sockets| {
            let is_member = members.contains_key(name);
            if !is_member {
                theirs.withdraw(now, &sockets.name);
            }
            is_member
        });
        for (name, (values, age)) in members {
            let is_settled = age >= SETTLING || self.sockets.contains_key(&name);
            match is_settled.then(|| self.sockets(&name)).flatten() {
                Some(sockets) => theirs.present(now, &sockets.name, values),
                None => self.version = None,
            }
        }
    }

    fn sockets(&mut self, name: &Name) -> Option<&NameSockets> {
        if !self.sockets.contains_key(name) {
            let mut addrs = self.candidate_addrs(name);
            let sockets = addrs.find_map(|addr| NameSockets::open(&addr, self.packets.clone()).ok())?;
            tracing::info!(member = name.as_str(), addr = &*sockets.name, "exported to the Python members");
            self.sockets.insert(name.clone(), sockets);
        }
        self.sockets.get(name)
    }

    /// Returns the possible addresses of a member. The first one is its name, if that is an address of this host. The
    /// others start at a port that depends on the name, so that a member usually keeps its address when the bridge
    /// restarts.
    fn candidate_addrs(&self, name: &Name) -> impl Iterator<Item = String> + use<> {
        let is_local = |(host, port): &(&str, &str)| {
            let is_loopback = host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
            (*host == self.host || is_loopback) && port.parse().is_ok_and(|port: u16| port > 0)
        };
        let own = name.as_str().rsplit_once(':').filter(is_local).map(|_| name.as_str().to_owned());
        let first = u64::from_be_bytes(*name.id().as_bytes()) % PORTS;
        let offsets = (0..PORTS).map(move |step| (first + step) % PORTS);
        let (host, port) = (self.host.clone(), self.port);
        let ports = offsets.filter_map(move |offset| port.checked_add(u16::try_from(offset).ok()? + 1));
        own.into_iter().chain(ports.map(move |port| format!("{host}:{port}")))
    }
}

/// Returns the values of this node, and those of the other members with the time since their last change of state.
/// Bridges and imported members are left out.
fn own_members(ours: &Handle) -> (Values, BTreeMap<Name, (Values, Duration)>) {
    ours.with(|member, now| {
        let node = member.node();
        let values = |member: &Member<'_>| {
            let registers = member.listed_registers().filter(|(key, _)| is_tag(key));
            let name = (NAME, member.name().as_str().as_bytes());
            registers.chain([name]).map(|(key, value)| (key.into(), value.into())).collect::<Values>()
        };
        let others = node.members().filter(|member| {
            member.name() != node.local().name()
                && member.register(ORIGIN).is_none()
                && member.register(BRIDGE).is_none()
        });
        let others =
            others.map(|member| (member.name().clone(), (values(&member), now.since(member.since()))));
        (values(&node.local()), others.collect())
    })
}
