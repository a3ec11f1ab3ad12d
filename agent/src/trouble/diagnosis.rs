//! Derives the list of troubles from the evidence and the node's table.
//!
//! A node that reaches at most half of the cluster cannot tell a partition from the failure of all the others. So it
//! reports itself as cut off, and their failures only as symptoms. An outage of a zone is one trouble, not hundreds.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swim_core::{Addr, DropReason, Instant, Member, Node, State};

use crate::departures::{Departures, Failure};
use crate::registers::{failing_services, in_maintenance};
use crate::text::abbreviate;
use crate::trouble::evidence::{Evidence, Reach};
use crate::trouble::{TROUBLES_MAX, Trouble, TroubleKind};

/// Number of members from which a zone is reported as a whole. In smaller zones, the hosts are reported.
const ZONE_MIN: usize = 3;
/// If this node drops the messages of more members than this, it is misconfigured itself.
const SENDERS_MAX: usize = 3;

/// The state of a node at one moment.
pub(crate) struct Observation<'a> {
    pub(super) now: Instant,
    pub(super) node: &'a Node,
    bound: &'a Addr,
    /// Failures of members that should be running, the latest first.
    pub(super) failures: Vec<Failure>,
    in_maintenance: BTreeSet<String>,
}

impl<'a> Observation<'a> {
    pub(crate) fn new(now: Instant, node: &'a Node, bound: &'a Addr, departures: &Departures) -> Self {
        let in_maintenance = in_maintenance(node);
        let mut failures = departures.failures(node, now);
        failures.retain(|failure| {
            !in_maintenance.contains(failure.name.as_str())
                && failure.maintenance.as_ref().is_none_or(|maintenance| maintenance.left().is_zero())
        });
        Self { now, node, bound, failures, in_maintenance }
    }

    /// Whether a member of a zone is expected to run. Banned members and those in maintenance are not.
    pub(super) fn expects_zone(&self, zone: &str) -> bool {
        let should_run = |member: &Member<'_>| {
            !self.node.keyring().is_banned(member.name().id())
                && !self.in_maintenance.contains(member.name().as_str())
        };
        self.has_failure_in(zone)
            || self.node.members().any(|member| member.zone() == Some(zone) && should_run(&member))
    }

    fn has_failure_in(&self, zone: &str) -> bool {
        self.failures.iter().any(|failure| failure.zone.as_deref() == Some(zone))
    }
}

/// Returns the troubles, the most severe first, and then their symptoms.
pub(crate) fn diagnose(evidence: &Evidence, seen: &Observation<'_>) -> Vec<Trouble> {
    let Observation { now, node, .. } = *seen;
    if node.has_left() {
        return Vec::new();
    }
    let (local, others) = (node.local(), node.members().len().saturating_sub(1));
    let own = local.name().as_str();
    let recent = evidence.events.iter().filter(|(_, until)| now < **until);
    let mut troubles: Vec<_> = recent.map(|(trouble, _)| trouble.clone()).collect();
    // A failed join does not matter once this node has other members.
    let of_joins = [TroubleKind::Alone, TroubleKind::WrongKey, TroubleKind::Identity];
    troubles.retain(|trouble| others == 0 || trouble.member != own || !of_joins.contains(&trouble.kind));
    // Nor does it while the missing members are in maintenance, as when one of two hosts reboots.
    let is_excused = |member: Member<'_>| seen.in_maintenance.contains(member.name().as_str());
    if seen.failures.is_empty() && node.departed().any(is_excused) {
        troubles.retain(|trouble| trouble.kind != TroubleKind::Alone);
    }
    troubles.extend(evidence.comparison.iter().cloned());
    for ((kind, what), cause) in &evidence.reports {
        troubles.push(Trouble::new(*kind, own).of(what).because(cause));
    }
    // A node that has never had other members receives messages of another cluster or program.
    if others > 0 || node.departed().next().is_some() {
        add_drops(&mut troubles, evidence, seen);
    }
    add_failures(&mut troubles, evidence, seen);
    add_paths(&mut troubles, evidence, seen);
    if node.is_unreachable() || evidence.connectivity.is_reached_one_way() {
        troubles.push(Trouble::new(TroubleKind::Unreachable, own).because(local.addr().to_string()));
    }
    for member in node.members() {
        for (service, cause) in failing_services(&member) {
            troubles
                .push(Trouble::new(TroubleKind::Service, member.name().as_str()).of(service).because(cause));
        }
    }
    attribute_to_this_node(&mut troubles, node, others);
    explain(&mut troubles);
    troubles.retain(|trouble| !seen.in_maintenance.contains(&trouble.member));
    troubles.sort_by(|a, b| (a.is_symptom, a).cmp(&(b.is_symptom, b)));
    troubles.dedup();
    troubles.truncate(TROUBLES_MAX);
    troubles
}

/// Adds the members and zones that do not respond, or this node if that is half of the cluster.
fn add_failures(troubles: &mut Vec<Trouble>, evidence: &Evidence, seen: &Observation<'_>) {
    let (Observation { now, node, .. }, Evidence { connectivity, outages, .. }) = (seen, evidence);
    let zones = outages.unreachable_zones(seen);
    let is_cut_off = matches!(connectivity.reach, Reach::Few { .. });
    for zone in &zones {
        troubles.push(Trouble { is_symptom: is_cut_off, ..Trouble::new(TroubleKind::Zone, *zone) });
    }
    for failure in &seen.failures {
        if !outages.explains(*now, failure.zone.as_deref(), &failure.name) {
            let is_symptom = is_cut_off || !connectivity.confirms(failure, seen);
            troubles.push(Trouble { is_symptom, ..Trouble::new(TroubleKind::Failed, failure.name.as_str()) });
        }
    }
    let Reach::Few { reached } = connectivity.reach else { return };
    troubles.retain(|trouble| ![TroubleKind::Alone, TroubleKind::TcpBlocked].contains(&trouble.kind));
    let local = node.local();
    let is_complete = |zone: &&str| {
        node.members().filter(|member| member.zone() == Some(*zone)).count() >= ZONE_MIN
            && !seen.has_failure_in(zone)
    };
    // If its zone is isolated as a whole, this node reports the same trouble as the members on the other side.
    if let Some(zone) = local.zone().filter(|zone| !zones.is_empty() && is_complete(zone)) {
        return troubles.push(Trouble::new(TroubleKind::Zone, zone));
    }
    let others = node.members().len() - 1 + seen.failures.len();
    let mut cause = format!("{reached} of {others} other members respond");
    if !seen.failures.is_empty() {
        let names: BTreeSet<_> = seen.failures.iter().map(|failure| failure.name.as_str()).collect();
        cause += &format!(" (missing: {})", abbreviate(names.into_iter()));
    }
    troubles.push(Trouble::new(TroubleKind::CutOff, local.name().as_str()).because(cause));
}

/// Adds live members that this node reaches only over TCP, or only through others.
fn add_paths(troubles: &mut Vec<Trouble>, evidence: &Evidence, seen: &Observation<'_>) {
    let local = seen.node.local();
    let is_by_stream = evidence.connectivity.reach == Reach::MostByStream;
    let has_probed_all = evidence.connectivity.has_probed_all(seen.now, seen.node);
    if !is_by_stream && !has_probed_all {
        troubles.retain(|trouble| trouble.kind != TroubleKind::TcpBlocked);
    }
    for member in seen.node.members() {
        let is_blocked = member.datagrams_blocked();
        if !is_blocked && !member.is_reached_by_others_only() {
            continue;
        }
        let trouble = if let Some(ipv4_only) = ipv4_only(seen.bound, &local, &member) {
            ipv4_only
        } else if is_by_stream && is_blocked {
            Trouble::new(TroubleKind::Blocked, local.name().as_str())
        } else if !has_probed_all {
            continue;
        } else if is_blocked {
            Trouble::new(TroubleKind::Blocked, member.name().as_str())
        } else {
            // Both members report the same trouble.
            let mut pair = [local.name().as_str(), member.name().as_str()];
            pair.sort_unstable();
            Trouble::new(TroubleKind::Apart, pair[0]).of(pair[1])
        };
        troubles.push(trouble);
    }
}

/// Adds the members and hosts whose messages this node drops persistently.
fn add_drops(troubles: &mut Vec<Trouble>, evidence: &Evidence, seen: &Observation<'_>) {
    let node = seen.node;
    for (reason, sources) in evidence.drops.persistent() {
        let Some(kind) = TroubleKind::of_drop(reason) else { continue };
        if reason == DropReason::LoopedBack {
            troubles.extend(sources.flat_map(|source| looped_back(seen, source)));
            continue;
        }
        let cause = match TroubleKind::advice_for(reason) {
            Some(advice) => format!("{reason}; {advice}"),
            None => reason.to_string(),
        };
        // Any program on the host of a member may send foreign data.
        let is_foreign = kind == TroubleKind::Foreign;
        let sources: BTreeMap<_, _> =
            sources.map(|source| (name_at(node, source, !is_foreign), source)).collect();
        if sources.is_empty() || sources.keys().filter(|name| is_alive(node, name)).count() > SENDERS_MAX {
            let member = if is_foreign { "unknown" } else { node.local().name().as_str() };
            troubles.push(Trouble::new(kind, member).because(cause));
            continue;
        }
        for (name, source) in sources.into_iter().take(SENDERS_MAX) {
            let former = node.departed().find(|member| member.addr() == *source);
            let cause = match former.filter(|_| !is_alive(node, &name)) {
                Some(member) => format!("{cause}, from the last address of {}", member.name()),
                None => cause.clone(),
            };
            troubles.push(Trouble::new(kind, name).because(cause));
        }
    }
}

/// Returns a trouble for each member that advertises an address at which this node reaches itself.
fn looped_back(seen: &Observation<'_>, addr: &Addr) -> Vec<Trouble> {
    let local = seen.node.local();
    let live = seen.node.members().filter(|member| member.addr() == *addr).map(|member| member.name());
    // This node may have taken over the address of a member that has ended, as containers do.
    let is_taken_over = local.addr() == *addr;
    let failed = seen
        .failures
        .iter()
        .filter(|failure| !is_taken_over && failure.addr.map(Addr::from).as_ref() == Some(addr));
    let cause = format!("a member that sends to {addr} reaches itself; check its setting `advertise`");
    let names = live.chain(failed.map(|failure| &failure.name)).filter(|name| *name != local.name());
    names.map(|name| Trouble::new(TroubleKind::Unreachable, name.as_str()).because(&*cause)).collect()
}

/// Returns the name of the live member at an address, or else the IP address. The name of a dead member would be
/// misleading, because another host may have its address now.
fn name_at(node: &Node, addr: &Addr, is_any_port: bool) -> String {
    let Some(ip) = addr.as_ip() else { return addr.to_string() };
    let exact = node.members().find(|member| member.addr() == *addr);
    let mut on_host =
        node.members().filter(|member| member.addr().as_ip().is_some_and(|addr| addr.ip() == ip.ip()));
    let only = on_host.next().filter(|_| is_any_port && on_host.next().is_none());
    exact.or(only).map_or_else(|| ip.ip().to_canonical().to_string(), |member| member.name().to_string())
}

/// Returns the trouble of the node that is bound to IPv4 only, if that is why datagrams between this node and a member
/// are lost.
fn ipv4_only(bound: &Addr, local: &Member<'_>, member: &Member<'_>) -> Option<Trouble> {
    let (own, other) = (bound.as_ip()?.ip().to_canonical(), member.addr().as_ip()?.ip().to_canonical());
    let at_fault = match (own, other) {
        (IpAddr::V4(_), IpAddr::V6(_)) => local,
        // A socket that is bound to [::] can send to IPv4 addresses, too.
        (IpAddr::V6(own), IpAddr::V4(_)) if !own.is_unspecified() => member,
        _ => return None,
    };
    let port = at_fault.addr().as_ip()?.port();
    let cause =
        format!("it is bound to IPv4 only, and others to IPv6; set `bind = \"[::]:{port}\"` in its settings");
    Some(Trouble::new(TroubleKind::Blocked, at_fault.name().as_str()).because(cause))
}

/// If most other members seem to have the same fault, this node has it.
fn attribute_to_this_node(troubles: &mut Vec<Trouble>, node: &Node, others: usize) {
    let own = node.local().name().as_str();
    let is_cut_off = troubles.iter().any(|trouble| trouble.kind == TroubleKind::CutOff);
    for kind in [TroubleKind::Blocked, TroubleKind::WrongKey] {
        let reported: BTreeSet<_> = troubles
            .iter()
            .filter(|trouble| trouble.kind == kind && is_alive(node, &trouble.member))
            .map(|trouble| &*trouble.member)
            .collect();
        let is_own = match kind {
            // The node reports only a few members with another key at a time. If no member has its key, it is also cut
            // off.
            TroubleKind::WrongKey => {
                reported.len() > 1 || is_cut_off && troubles.iter().any(|trouble| trouble.kind == kind)
            }
            _ => reported.len() > 1 && 2 * reported.len() > others,
        };
        if is_own {
            troubles.retain(|trouble| ![kind, TroubleKind::CutOff].contains(&trouble.kind));
            troubles.push(Trouble::new(kind, own));
        }
    }
}

/// Handles the effects of an unreachable member, and of two members without a connection.
fn explain(troubles: &mut Vec<Trouble>) {
    let names_of = |kind| {
        let of_kind = troubles.iter().filter(move |trouble| trouble.kind == kind);
        of_kind.flat_map(|trouble| [trouble.member.clone(), trouble.what.clone()]).collect::<BTreeSet<_>>()
    };
    let (unreachable, apart) = (names_of(TroubleKind::Unreachable), names_of(TroubleKind::Apart));
    troubles.retain_mut(|Trouble { kind, member, is_symptom, .. }| match kind {
        TroubleKind::Failed => {
            *is_symptom |= unreachable.contains(member);
            true
        }
        TroubleKind::CutOff | TroubleKind::Blocked => !unreachable.contains(member),
        TroubleKind::TcpBlocked => !unreachable.contains(member) && !apart.contains(member),
        _ => true,
    });
}

fn is_alive(node: &Node, name: &str) -> bool {
    node.member(name).is_some_and(|member| matches!(member.state(), State::Alive | State::Suspect))
}
