//! The instances of services, for DNS and HTTP, and which of them get requests.
//!
//! A firewall that drops only the port of this node makes all members look dead, while their services are fine. So a member that
//! fell silent while this node was [cut off](Contact::CutOff) keeps its requests, unless an instance that is certain can take them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use swim_core::internal::NodeInternals as _;
use swim_core::{Contact, Instant, JoinStatus, Member, MissingMember, Name, Node, State, ZONE, is_reserved};

use crate::adapter::{Handle, read_members};
use crate::departures::{Departures, Inherited};
use crate::discovery::ExpectedPeers;
use crate::registers::{
    MAINTENANCE, Maintenance, SERVICE_PREFIX, ServiceStatus, in_maintenance, is_maintenance, is_tag,
};

/// A service on one member.
pub(crate) struct Instance {
    pub(crate) service: String,
    pub(crate) member: Name,
    pub(crate) addr: SocketAddr,
    pub(crate) presence: Presence,
    /// Result of the last check that this node knows of.
    pub(crate) is_healthy: bool,
    pub(crate) is_in_maintenance: bool,
    /// Set if clients are sent to it.
    pub(crate) is_routed: bool,
    pub(crate) zone: Option<String>,
    pub(crate) tags: Vec<(String, String)>,
}

/// What this node knows about the member of an instance.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Presence {
    /// It is this node, or it is live while this node hears others.
    Live,
    /// This node is cut off, and has not declared it dead yet.
    Unheard,
    /// It was live until this node was cut off or stopped.
    Doubted,
    Failed,
}

/// A member with an IP address, from any source.
struct Host {
    name: Name,
    addr: SocketAddr,
    presence: Presence,
    registers: BTreeMap<String, String>,
}

impl Presence {
    pub(crate) fn is_live(self) -> bool {
        matches!(self, Self::Live | Self::Unheard)
    }
}

impl Instance {
    fn is_available(&self) -> bool {
        self.is_healthy && !self.is_in_maintenance
    }
}

impl Host {
    fn new<'a>(
        name: &Name,
        addr: SocketAddr,
        presence: Presence,
        registers: impl Iterator<Item = (&'a str, &'a [u8])>,
    ) -> Self {
        Self {
            name: name.clone(),
            addr: SocketAddr::new(addr.ip().to_canonical(), addr.port()),
            presence,
            registers: registers
                .map(|(key, value)| (key.into(), String::from_utf8_lossy(value).into()))
                .collect(),
        }
    }

    /// Returns `None` for a member that has left, and for a banned one, whose address may be an attacker's.
    fn of_member(node: &Node, member: &Member<'_>, departures: &Departures, is_recent: bool) -> Option<Self> {
        let id = member.name().id();
        let presence = match member.state() {
            State::Alive | State::Suspect if member.name() == node.local().name() => Presence::Live,
            State::Alive | State::Suspect if node.contact() == Contact::CutOff => Presence::Unheard,
            State::Alive | State::Suspect => Presence::Live,
            _ if !departures.has_failed(member) || node.is_banned(id) => return None,
            _ if is_recent && node.doubts_failure_of(id) => Presence::Doubted,
            _ => Presence::Failed,
        };
        Some(Self::new(member.name(), member.addr().as_ip()?, presence, member.listed_registers()))
    }

    fn of_missing(member: &MissingMember, is_recent: bool) -> Option<Self> {
        let presence = if is_recent { Presence::Doubted } else { Presence::Failed };
        let registers = member.registers().filter(|(key, _)| !is_reserved(key));
        Some(Self::new(member.name(), member.addr().as_ip()?, presence, registers))
    }

    fn of_inherited(Inherited { failure, registers }: &Inherited) -> Option<Self> {
        let registers = registers.iter().map(|(key, value)| (key.as_str(), value.as_bytes()));
        Some(Self::new(&failure.name, failure.addr?, Presence::Failed, registers))
    }

    fn instances(&self, maintained: &BTreeSet<String>) -> impl Iterator<Item = Instance> {
        let maintenance = self.registers.get(MAINTENANCE).and_then(|value| Maintenance::read(value));
        let presence = match self.presence {
            // It has announced its silence, and the end of that time does not show that it is back.
            Presence::Doubted if maintenance.is_some() => Presence::Failed,
            presence => presence,
        };
        let is_in_maintenance =
            maintained.contains(self.name.as_str()) || maintenance.is_some_and(|it| !it.left().is_zero());
        self.registers.iter().filter_map(move |(key, value)| {
            let (service, status) =
                (key.strip_prefix(SERVICE_PREFIX)?, ServiceStatus::parse(value.as_bytes())?);
            let tags = self.registers.iter().filter(|(key, _)| is_plain_tag(key));
            Some(Instance {
                service: service.into(),
                member: self.name.clone(),
                addr: SocketAddr::new(self.addr.ip(), status.port),
                presence,
                is_healthy: status.failing.is_none(),
                is_in_maintenance,
                is_routed: false,
                zone: self
                    .registers
                    .get(ZONE)
                    .and_then(|zone| swim_core::read_zone(zone.as_bytes()))
                    .map(Into::into),
                tags: tags.map(|(key, value)| (key.clone(), value.clone())).collect(),
            })
        })
    }
}

/// Returns whether the node expects members whose services it may not know. It then responds with an error, after which a proxy
/// keeps the instances that it has.
pub(crate) fn are_unknown(node: &Node, peers: &ExpectedPeers) -> bool {
    if !matches!(node.contact(), Contact::Joining | Contact::PresumedFirst) || node.members().len() > 1 {
        false
    } else if matches!(node.join_status(), JoinStatus::Joining { .. }) {
        // The node also tries members that have left, and addresses from `swim join`.
        peers.exist() && !peers.was_last_member || node.missing().any(MissingMember::was_live)
    } else {
        // A survivor has to offer its own instances, although its seeds are gone.
        peers.exist() && !peers.was_last_member
    }
}

/// Returns all instances, sorted by service and member. A failure is in doubt for at most `keep_silent`.
pub(crate) fn list(handle: &Handle, departures: &Departures, keep_silent: Option<Duration>) -> Vec<Instance> {
    let now = handle.now();
    let is_recent = |since| keep_silent.is_none_or(|time| now.since(since) < time);
    let (names, mut hosts, maintained) = handle.with_node(|node| {
        let names: Vec<Name> = node.members().chain(node.departed()).map(|it| it.name().clone()).collect();
        let mut hosts: Vec<Host> =
            departures.inherited(node, now).iter().filter_map(Host::of_inherited).collect();
        if !node.contact().knows_cluster() {
            // They have been silent since the start of this node.
            hosts.extend(
                node.missing().filter_map(|member| Host::of_missing(member, is_recent(Instant::ZERO))),
            );
        }
        (names, hosts, in_maintenance(node))
    });
    hosts.extend(read_members(handle, &names, |node, member| {
        Host::of_member(node, member, departures, is_recent(member.since()))
    }));
    instances_of(hosts, &maintained)
}

fn instances_of(mut hosts: Vec<Host>, maintained: &BTreeSet<String>) -> Vec<Instance> {
    // A successor at the address of a failed member would respond in its name, and be counted twice.
    let taken: BTreeSet<_> = hosts.iter().filter(|it| it.presence.is_live()).map(|it| it.addr).collect();
    hosts.retain(|host| host.presence.is_live() || !taken.contains(&host.addr));
    let mut all: Vec<Instance> = hosts.iter().flat_map(|host| host.instances(maintained)).collect();
    // The node of a successor may have another port.
    let taken: BTreeSet<_> = all.iter().filter(|it| it.presence.is_live()).map(|it| it.addr).collect();
    all.retain(|instance| instance.presence.is_live() || !taken.contains(&instance.addr));

    let certain = all.iter().filter(|it| it.presence == Presence::Live && it.is_available());
    let served: BTreeSet<_> = certain.map(|it| it.service.to_ascii_lowercase()).collect();
    for instance in &mut all {
        instance.is_routed = match instance.presence {
            _ if !instance.is_available() => false,
            Presence::Live | Presence::Unheard => true,
            Presence::Doubted => !served.contains(&instance.service.to_ascii_lowercase()),
            Presence::Failed => false,
        };
    }
    all.sort_by(|a, b| (&a.service, &a.member).cmp(&(&b.service, &b.member)));
    all
}

/// Returns `false` for the tags that an instance has as fields.
fn is_plain_tag(key: &str) -> bool {
    is_tag(key) && key != ZONE && !key.starts_with(SERVICE_PREFIX) && !is_maintenance(key)
}

#[cfg(test)]
mod tests {
    use super::Presence::{Doubted, Failed, Live, Unheard};
    use super::*;

    fn host(name: &str, addr: &str, presence: Presence, web: &str) -> Host {
        let (name, addr) = (Name::new(name).expect("a name"), addr.parse().expect("an address"));
        Host::new(&name, addr, presence, [("service/web", web.as_bytes())].into_iter())
    }

    #[test]
    fn a_doubted_instance_gets_requests_unless_a_certain_one_can_take_them() {
        for (first, second, routed) in [
            ((Doubted, "80"), (Doubted, "80"), [true, true]),
            ((Unheard, "80"), (Doubted, "80"), [true, true]),
            ((Live, "80 failing"), (Doubted, "80"), [false, true]),
            ((Live, "80"), (Doubted, "80"), [true, false]),
            ((Failed, "80"), (Doubted, "80 failing"), [false, false]),
        ] {
            let hosts =
                vec![host("a", "10.0.0.1:1", first.0, first.1), host("b", "10.0.0.2:1", second.0, second.1)];
            let all = instances_of(hosts, &BTreeSet::new());
            assert_eq!([all[0].is_routed, all[1].is_routed], routed);
        }
    }

    #[test]
    fn after_the_end_of_its_maintenance_only_a_live_member_gets_requests() {
        for presence in [Live, Doubted] {
            let mut host = host("a", "10.0.0.1:1", presence, "80");
            host.registers.insert(MAINTENANCE.into(), "2020-01-31T12:00:00Z".into());
            let all = instances_of(vec![host], &BTreeSet::new());
            assert_eq!((all[0].is_routed, all[0].is_in_maintenance), (presence == Live, false));
        }
    }

    #[test]
    fn a_failed_instance_is_listed_unless_a_live_member_has_its_address() {
        for (addr, web, is_listed) in [
            ("10.0.0.1:1", "81", false),
            ("10.0.0.1:2", "80", false),
            ("10.0.0.1:2", "81", true),
            ("10.0.0.2:1", "80", true),
        ] {
            let hosts = vec![host("old", "10.0.0.1:1", Failed, "80"), host("new", addr, Live, web)];
            assert_eq!(instances_of(hosts, &BTreeSet::new()).len() == 2, is_listed, "{addr}, {web}");
        }
    }
}
