//! Derives the list of troubles from the evidence and the node's table.
//!
//! A node that reaches at most half of the cluster cannot tell a partition from the failure of all the others. So it
//! reports itself as cut off, and their failures only as symptoms. A [confirmed](super::history) failure is no evidence
//! of a partition, and never a symptom of one. An outage of a zone is one trouble, not hundreds.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use swim_core::{Addr, DropReason, Instant, Member, Name, Node, State};

use crate::departures::{Departures, Failure, Verdict};
use crate::registers::{failing_services, in_maintenance};
use crate::text::abbreviate;
use crate::trouble::accusations::Conclusion;
use crate::trouble::evidence::{Evidence, Reach};
use crate::trouble::history::{LOOP_LENGTH, LOOP_WINDOW};
use crate::trouble::{EXITED, TROUBLES_MAX, Trouble, TroubleKind, of_lossy_members};

/// Number of members from which a zone is reported as a whole. In smaller zones, the hosts are reported.
const ZONE_MIN: usize = 3;
/// If this node drops the messages of more members than this, it is misconfigured itself.
const SENDERS_MAX: usize = 3;
/// Rounds of probes without a direct ack after which two members are apart. A slow or lossy link causes a few detours
/// in a row, too.
const APART_ROUNDS: usize = 6;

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
    pub(super) fn new(now: Instant, node: &'a Node, bound: &'a Addr, departures: &Departures) -> Self {
        let in_maintenance = in_maintenance(node);
        let mut failures = departures.failures(node, now);
        failures.retain(|failure| {
            !in_maintenance.contains(failure.name.as_str())
                && failure.maintenance.as_ref().is_none_or(|maintenance| maintenance.left().is_zero())
        });
        Self { now, node, bound, failures, in_maintenance }
    }

    /// Returns the failures that a partition could explain, the latest first.
    pub(super) fn unconfirmed(&self) -> impl Iterator<Item = &Failure> {
        self.failures.iter().filter(|failure| failure.verdict == Verdict::Unconfirmed)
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

    /// Whether a member is live, or has failed and was not removed.
    fn expects(&self, member: &Name) -> bool {
        is_alive(self.node, member.as_str()) || self.failures.iter().any(|failure| failure.name == *member)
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
    // Of equal troubles the first one stays. So causes that were tested come before those that are inferred.
    let mut troubles = Vec::new();
    for ((kind, what), cause) in &evidence.reports {
        troubles.push(Trouble::new(*kind, own).of(what).because(cause));
    }
    let recent = evidence.events.iter().filter(|(_, until)| now < **until);
    troubles.extend(recent.map(|(trouble, _)| trouble.clone()));
    // A failed join does not matter once this node has other members.
    let of_joins = [TroubleKind::Alone, TroubleKind::WrongKey, TroubleKind::Identity];
    troubles.retain(|trouble| others == 0 || trouble.member != own || !of_joins.contains(&trouble.kind));
    // Nor does it while the missing members are in maintenance, as when one of two hosts reboots.
    let is_excused = |member: Member<'_>| seen.in_maintenance.contains(member.name().as_str());
    if seen.failures.is_empty() && node.departed().any(is_excused) {
        troubles.retain(|trouble| trouble.kind != TroubleKind::Alone);
    }
    // A node that has never had other members receives messages of another cluster or program.
    if others > 0 || node.departed().next().is_some() {
        add_drops(&mut troubles, evidence, seen);
    }
    troubles.extend(evidence.comparison.iter().cloned());
    troubles
        .extend(evidence.of_voters.iter().filter(|trouble| !is_of_returned_voter(node, trouble)).cloned());
    add_failures(&mut troubles, evidence, seen);
    add_crash_loops(&mut troubles, evidence, seen);
    add_flapping(&mut troubles, evidence, seen);
    add_paths(&mut troubles, evidence, seen);
    let lossy: Vec<_> = node.lossy_members().map(|member| member.name().as_str()).collect();
    let is_network = evidence.lossy_network_until.is_some_and(|until| now < until);
    troubles.extend(of_lossy_members(&lossy, others + 1, is_network));
    let conclusion = evidence.connectivity.accusations.conclude(&evidence.history, seen);
    if node.is_unreachable() || matches!(conclusion, Some(Conclusion::Unreachable)) {
        troubles.push(Trouble::new(TroubleKind::Unreachable, own).because(local.addr().to_string()));
    } else if let Some(Conclusion::Apart(accuser)) = conclusion {
        troubles.push(apart(own, accuser.as_str()));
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
        let failed = Trouble::new(TroubleKind::Failed, failure.name.as_str());
        match failure.verdict {
            Verdict::Exited => troubles.push(failed.because(EXITED)),
            // The trouble of the zone also explains the absence of a voter there.
            _ if outages.explains(*now, failure.zone.as_deref(), &failure.name) => {
                let missing = Trouble::new(TroubleKind::VoterMissing, failure.name.as_str());
                troubles.retain(|trouble| *trouble != missing);
            }
            Verdict::Confirmed => troubles.push(failed),
            Verdict::Unconfirmed => {
                let is_symptom = is_cut_off || !connectivity.indicates(failure, seen);
                troubles.push(Trouble { is_symptom, ..failed });
            }
        }
    }
    let Reach::Few { reached } = connectivity.reach else { return };
    let effects = [TroubleKind::Alone, TroubleKind::TcpBlocked, TroubleKind::Slow];
    troubles.retain(|trouble| !effects.contains(&trouble.kind));
    let local = node.local();
    let is_complete = |zone: &&str| {
        node.members().filter(|member| member.zone() == Some(*zone)).count() >= ZONE_MIN
            && !seen.has_failure_in(zone)
    };
    // If its zone is isolated as a whole, this node reports the same trouble as the members on the other side.
    if let Some(zone) = local.zone().filter(|zone| !zones.is_empty() && is_complete(zone)) {
        return troubles.push(Trouble::new(TroubleKind::Zone, zone));
    }
    let names: BTreeSet<_> = seen.unconfirmed().map(|failure| failure.name.as_str()).collect();
    let others = node.members().len() - 1 + seen.failures.len();
    let mut cause = format!("{reached} of {others} other members respond");
    if !names.is_empty() {
        cause += &format!(" (missing: {})", abbreviate(names.into_iter()));
    }
    troubles.push(Trouble::new(TroubleKind::CutOff, local.name().as_str()).because(cause));
}

/// Adds the members that restart again and again without a leave, unless an operator has removed them.
fn add_crash_loops(troubles: &mut Vec<Trouble>, evidence: &Evidence, seen: &Observation<'_>) {
    for name in evidence.history.crash_loops(seen.now).filter(|name| seen.expects(name)) {
        let minutes = LOOP_WINDOW.as_secs() / 60;
        let cause = format!("at least {LOOP_LENGTH} restarts without a leave within {minutes} minutes");
        troubles.push(Trouble::new(TroubleKind::CrashLoop, name.as_str()).because(cause));
    }
}

/// Adds the members that are declared dead again and again although they run.
fn add_flapping(troubles: &mut Vec<Trouble>, evidence: &Evidence, seen: &Observation<'_>) {
    for name in evidence.history.flapping(seen.now).filter(|name| seen.expects(name)) {
        let cause = format!("at least {LOOP_LENGTH} times within {} minutes", LOOP_WINDOW.as_secs() / 60);
        troubles.push(Trouble::new(TroubleKind::Flapping, name.as_str()).because(cause));
    }
}

/// Adds live members that this node reaches only over TCP, or only through others.
fn add_paths(troubles: &mut Vec<Trouble>, evidence: &Evidence, seen: &Observation<'_>) {
    let local = seen.node.local();
    let is_by_stream = evidence.connectivity.reach == Reach::MostByStream;
    let has_probed_all = evidence.connectivity.has_probed_all(seen.now, seen.node);
    if !is_by_stream && !has_probed_all {
        troubles.retain(|trouble| ![TroubleKind::TcpBlocked, TroubleKind::Slow].contains(&trouble.kind));
    }
    let probes =
        u32::try_from(APART_ROUNDS * seen.node.members().len().saturating_sub(1)).unwrap_or(u32::MAX);
    let apart_after = seen.node.config().probe_interval.saturating_mul(probes);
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
        } else if evidence.history.silence_of(seen.now, member.name()).is_some_and(|time| time < apart_after)
        {
            continue;
        } else {
            apart(local.name().as_str(), member.name().as_str())
        };
        troubles.push(trouble);
    }
}

/// Both members report the same trouble.
fn apart(one: &str, other: &str) -> Trouble {
    Trouble::new(TroubleKind::Apart, one.min(other)).of(one.max(other))
}

/// Adds the members and hosts whose messages this node drops persistently.
fn add_drops(troubles: &mut Vec<Trouble>, evidence: &Evidence, seen: &Observation<'_>) {
    let node = seen.node;
    for (reason, sources) in evidence.drops.persistent() {
        let Some(kind) = TroubleKind::of_drop(reason) else { continue };
        if reason == DropReason::LoopedBack {
            troubles.extend(sources.flat_map(|source| looped_back(evidence, seen, source)));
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
fn looped_back(evidence: &Evidence, seen: &Observation<'_>, addr: &Addr) -> Vec<Trouble> {
    let local = seen.node.local();
    let live = seen.node.members().filter(|member| member.addr() == *addr).map(|member| member.name());
    let is_at_fault = |failure: &&Failure| {
        if failure.addr.map(Addr::from).as_ref() != Some(addr) {
            return false;
        }
        // This node may have taken over the address of a member that has ended, as containers do.
        let member = seen.node.member(failure.name.as_str());
        local.addr() != *addr || member.is_some_and(|member| evidence.history.has_run_at_its_address(&member))
    };
    let failed = seen.failures.iter().filter(is_at_fault);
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

/// Removes the troubles that [another one explains](TroubleKind::causes). A failure stays as a symptom.
fn explain(troubles: &mut Vec<Trouble>) {
    let mut known = BTreeSet::new();
    for trouble in &*troubles {
        known.insert((trouble.kind, trouble.member.clone()));
        if trouble.kind == TroubleKind::Apart {
            known.insert((trouble.kind, trouble.what.clone()));
        }
    }
    troubles.retain_mut(|Trouble { kind, member, is_symptom, .. }| {
        let is_explained = kind.causes().iter().any(|cause| known.contains(&(*cause, member.clone())));
        *is_symptom |= is_explained;
        !is_explained || *kind == TroubleKind::Failed
    });
}

/// The troubles of voters are up to a second old, while the failure that has explained an absence ends at once. A voter that is
/// missing although it is alive has a cause.
fn is_of_returned_voter(node: &Node, trouble: &Trouble) -> bool {
    trouble.kind == TroubleKind::VoterMissing && trouble.cause.is_empty() && is_alive(node, &trouble.member)
}

fn is_alive(node: &Node, name: &str) -> bool {
    node.member(name).is_some_and(|member| matches!(member.state(), State::Alive | State::Suspect))
}
