//! The names that the node resolves, and their records.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use swim_core::internal::NodeInternals as _;
use swim_core::{Contact, Instant, Member, MemberId, Name, Node, State};

use crate::adapter::{Handle, own_name, read_members};
use crate::config::Settings;
use crate::departures::Inherited;
use crate::discovery::ExpectedPeers;
use crate::endpoint::to_ascii;
use crate::instances::{self, Presence};
use crate::registers::SERVICE_PREFIX;
use crate::sync::Mutex;
use crate::trouble::Troubles;

/// Top-level domain of all names.
pub(crate) const DOMAIN: &str = "swim";
/// Subdomain of the names of members.
const NODE: &str = "node";

/// Index of a running node, which is rebuilt after changes of the cluster.
pub(crate) struct MemberIndex {
    handle: Handle,
    troubles: Troubles,
    cluster: String,
    peers: ExpectedPeers,
    keep_silent_instances: Option<Duration>,
    cached: Mutex<Option<Cached>>,
}

struct Cached {
    index: Arc<Index>,
    version: IndexVersion,
    /// A routed member whose failure is in doubt. All such doubts end together, and without an event.
    doubted: Option<MemberId>,
    /// Set if a doubt can run out, which causes no event either.
    expires: Option<Instant>,
}

#[derive(PartialEq, Eq)]
struct IndexVersion {
    node: u64,
    departures: u64,
    contact: Contact,
    /// Numbers of missing members, and of those that were live.
    missing: (usize, usize),
    is_partial: bool,
}

impl MemberIndex {
    pub(crate) fn new(settings: &Settings, troubles: Troubles, peers: ExpectedPeers) -> Self {
        Self {
            handle: troubles.handle().clone(),
            troubles,
            cluster: settings.cluster.clone(),
            peers,
            keep_silent_instances: settings.keep_silent_instances,
            cached: Mutex::default(),
        }
    }

    pub(crate) fn current(&self) -> Arc<Index> {
        let mut cached = self.cached.lock();
        let now = self.handle.now();
        let version = self.handle.with_node(|node| IndexVersion {
            node: node.version(),
            departures: self.troubles.departures().changes(),
            contact: node.contact(),
            missing: (node.missing().count(), node.missing().filter(|member| member.was_live()).count()),
            is_partial: instances::are_unknown(node, &self.peers),
        });
        if let Some(known) = &*cached
            && known.version == version
            && known.expires.is_none_or(|expires| now < expires)
            && known.doubted.is_none_or(|id| self.handle.with_node(|node| node.doubts_failure_of(id)))
        {
            return Arc::clone(&known.index);
        }
        let mut routed =
            instances::list(&self.handle, self.troubles.departures(), self.keep_silent_instances);
        routed.retain(|instance| instance.is_routed);
        let has_doubts = routed.iter().any(|instance| instance.presence == Presence::Doubted);
        let expires =
            (has_doubts && self.keep_silent_instances.is_some()).then(|| now + Duration::from_secs(1));
        let doubted = self.handle.with_node(|node| {
            let mut names = routed.iter().filter(|it| it.presence == Presence::Doubted).map(|it| &it.member);
            names.find(|name| node.member(name.as_str()).is_some()).map(Name::id)
        });
        let mut members = self.members();
        members.extend(routed.into_iter().map(|instance| DnsMember {
            name: instance.member.to_string(),
            ip: Some(instance.addr.ip()),
            services: vec![(instance.service, Some(instance.addr.port()))],
        }));
        let mut index = Index::new(&self.cluster, &members, own_name(&self.handle).as_str());
        index.is_partial = version.is_partial;
        Arc::clone(&cached.insert(Cached { index: Arc::new(index), version, doubted, expires }).index)
    }

    /// Returns the members with the names of their services, which exist also without a healthy instance.
    fn members(&self) -> Vec<DnsMember> {
        let names: Vec<Name> = self.handle.with_node(|node| {
            node.members().chain(node.departed()).map(|member| member.name().clone()).collect()
        });
        let mut members =
            read_members(&self.handle, &names, |node, member| Some(self.to_dns_member(node, member)));
        // Members that failed before this node started are not in its table.
        let now = self.handle.now();
        self.handle.with_node(|node| {
            for Inherited { failure, registers } in self.troubles.departures().inherited(node, now) {
                members.push(DnsMember::new(
                    &failure.name,
                    failure.addr,
                    registers.keys().map(String::as_str),
                ));
            }
            for member in node.missing() {
                let keys = member.registers().map(|(key, _)| key);
                members.push(DnsMember::new(member.name(), member.addr().as_ip(), keys));
            }
        });
        members
    }

    fn to_dns_member(&self, node: &Node, member: &Member<'_>) -> DnsMember {
        let is_alive = matches!(member.state(), State::Alive | State::Suspect);
        let is_banned = node.keyring().is_banned(member.name().id());
        // A failed member keeps its address, so that operators can find its host. The address of a banned one may be an
        // attacker's.
        let has_address = is_alive || self.troubles.departures().has_failed(member) && !is_banned;
        let addr = member.addr().as_ip().filter(|_| has_address);
        DnsMember::new(member.name(), addr, member.registers().map(|(key, _)| key))
    }
}

pub(crate) struct DnsMember {
    pub(crate) name: String,
    /// `None` if the member has left or uses a Unix socket.
    pub(crate) ip: Option<IpAddr>,
    /// Names of services. Only healthy ones have a port.
    pub(crate) services: Vec<(String, Option<u16>)>,
}

impl DnsMember {
    /// Returns a member with the services among these keys of its registers, but without their ports.
    fn new<'a>(name: &Name, addr: Option<SocketAddr>, keys: impl Iterator<Item = &'a str>) -> Self {
        let services = keys.filter_map(|key| Some((key.strip_prefix(SERVICE_PREFIX)?.to_owned(), None)));
        Self {
            name: name.to_string(),
            ip: addr.map(|addr| addr.ip().to_canonical()),
            services: services.collect(),
        }
    }
}

pub(crate) struct Index {
    /// Records by relative name.
    names: BTreeMap<String, Records>,
    /// [`DOMAIN`], and the subdomain of this cluster.
    pub(crate) domains: [String; 2],
    /// The node that serves this index.
    pub(crate) server: Option<DnsServer>,
    /// Set while the node cannot know whether other names exist.
    pub(crate) is_partial: bool,
}

pub(crate) struct DnsServer {
    /// Relative name.
    pub(crate) host: String,
    pub(crate) ip: IpAddr,
}

#[derive(Default)]
pub(crate) struct Records {
    pub(crate) ips: BTreeSet<IpAddr>,
    pub(crate) ports: Vec<ServicePort>,
}

/// A member that provides a service.
#[derive(Clone)]
pub(crate) struct ServicePort {
    /// Relative name.
    pub(crate) host: String,
    pub(crate) ip: IpAddr,
    pub(crate) number: u16,
}

impl Index {
    /// `own` is the name of this node.
    pub(crate) fn new(cluster: &str, members: &[DnsMember], own: &str) -> Self {
        let cluster = normalize(cluster);
        let mut index = Self {
            names: BTreeMap::new(),
            domains: [DOMAIN.into(), format!("{cluster}.{DOMAIN}")],
            server: None,
            is_partial: false,
        };
        index.records("");
        index.records(&cluster);
        // Names of addresses have priority: a member may have a name like the address of another one.
        for ip in members.iter().filter_map(|member| member.ip) {
            index.records(&name_of_ip(ip)).ips.insert(ip);
        }
        for member in members {
            let records = index.records(&name_of_member(&member.name));
            if records.ips.is_empty() {
                records.ips.extend(member.ip);
            }
        }
        for member in members {
            index.add_services(member);
        }
        let server = members.iter().find(|member| member.name == own).and_then(|member| member.ip);
        index.server = server.map(|ip| DnsServer { host: index.host_name(own, ip), ip });
        index
    }

    /// Returns the records of a lowercase name, and the domain that contains it.
    pub(crate) fn find(&self, name: &str) -> Option<(&Records, &str)> {
        self.domains.iter().find_map(|domain| {
            let relative = relative_name(name, domain)?;
            Some((self.names.get(relative)?, &**domain))
        })
    }

    fn add_services(&mut self, DnsMember { name, ip, services }: &DnsMember) {
        // A service with a dot in its name could replace the name of a member.
        for (service, port) in services.iter().filter(|(service, _)| !service.contains('.')) {
            let service = normalize(service);
            let srv = format!("_{service}._tcp");
            self.records(&service);
            self.records(&srv);
            if let (Some(ip), Some(number)) = (*ip, *port) {
                let host = self.host_name(name, ip);
                self.records(&service).ips.insert(ip);
                self.records(&srv).ports.push(ServicePort { host, ip, number });
            }
        }
    }

    /// Returns the name of a member, or of its address if programs might reject the name or it belongs to another
    /// member.
    fn host_name(&self, name: &str, ip: IpAddr) -> String {
        let name = name_of_member(name);
        let resolves_to_ip = self.names.get(&name).is_some_and(|records| records.ips.iter().eq([&ip]));
        let is_short = simple_dns::Name::new(&format!("{name}.{}", self.domains[1])).is_ok();
        let is_host_name = simple_dns::Name::new(&name).is_ok_and(|name| name.is_valid_hostname());
        if resolves_to_ip && is_short && is_host_name { name } else { name_of_ip(ip) }
    }

    /// Returns the records of a name. Creates its parents, too: resolvers query them, and must not learn that they do
    /// not exist.
    fn records(&mut self, name: &str) -> &mut Records {
        let mut child = name;
        while let Some((_, parent)) = child.split_once('.')
            && !self.names.contains_key(parent)
        {
            self.names.entry(parent.into()).or_default();
            child = parent;
        }
        self.names.entry(name.into()).or_default()
    }
}

/// Removes a domain from a name. The result for the domain itself is empty.
pub(crate) fn relative_name<'a>(name: &'a str, domain: &str) -> Option<&'a str> {
    let rest = name.strip_suffix(domain)?;
    if rest.is_empty() { Some(rest) } else { rest.strip_suffix('.') }
}

fn normalize(name: &str) -> String {
    to_ascii(name).to_ascii_lowercase()
}

fn name_of_member(name: &str) -> String {
    format!("{}.{NODE}", normalize(name))
}

fn name_of_ip(ip: IpAddr) -> String {
    let label = match ip {
        IpAddr::V4(ip) => ip.to_string().replace('.', "-"),
        // Without `::`, because a label must not begin or end with a hyphen.
        IpAddr::V6(ip) => ip.segments().map(|part| format!("{part:x}")).join("-"),
    };
    format!("{label}.{NODE}")
}
