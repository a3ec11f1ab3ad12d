//! Current troubles of the cluster, as this node sees them. The log, the commands, the page and the metrics use the
//! same list.
//!
//! Troubles that the node's own table and counters show end with their cause. Those known only from an event expire
//! after a while. Other parts of the program report their own failures.

mod evidence;
mod kind;

use std::cmp;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use serf_rpc::Status;
use swim_core::{Addr, Epoch, Fact, Instant, Member, Name, Node, Peer, State};

use crate::adapter::{Handle, is_own, own_name};
use crate::registers::in_maintenance;
use crate::sync::Mutex;
use crate::trouble::evidence::{Connectivity, Drops, Outages, Reach};

pub(crate) use kind::TroubleKind;

/// Name of the event about a trouble.
pub(crate) const TROUBLE: &str = "trouble";
/// Maximum length of the list.
pub(crate) const TROUBLES_MAX: usize = 256;
/// Time after the last event until a trouble is over. The node repeats such events once a minute.
const EVENT_EXPIRY: Duration = Duration::from_secs(180);
/// Number of members from which a zone is reported as a whole. In smaller zones, the hosts are reported.
const ZONE_MIN: usize = 3;

/// A trouble. Two troubles are equal if they have the same kind, member and subject, even if their causes differ.
#[derive(Clone, Debug)]
pub(crate) struct Trouble {
    pub(crate) kind: TroubleKind,
    /// Name of the member or zone. An address if it is unknown who causes the trouble.
    pub(crate) member: String,
    /// Distinguishes several troubles of one kind at a member, such as its services. Usually empty.
    pub(crate) what: String,
    /// Empty if unknown. May end with specific advice after a semicolon.
    pub(crate) cause: String,
}

impl Trouble {
    pub(crate) fn new(kind: TroubleKind, member: impl Into<String>) -> Self {
        Self { kind, member: member.into(), what: String::new(), cause: String::new() }
    }

    pub(crate) fn of(self, what: impl Into<String>) -> Self {
        Self { what: what.into(), ..self }
    }

    pub(crate) fn because(self, cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), ..self }
    }

    /// Returns the fault as a predicate for the member.
    pub(crate) fn title(&self) -> String {
        let what = if self.what.is_empty() { String::new() } else { format!(" ({})", self.what) };
        format!("{}{what}", self.kind.info().fault)
    }

    /// Returns the fault, its cause and advice.
    pub(crate) fn text(&self) -> String {
        let (title, cause, advice) = (self.title(), &self.cause, self.kind.info().advice);
        match cause {
            cause if cause.is_empty() => format!("{title}: {advice}"),
            cause if cause.contains("; ") => format!("{title}: {cause}"),
            cause => format!("{title}: {cause}; {advice}"),
        }
    }

    pub(crate) fn object(&self) -> Value {
        let Self { kind, member, what, cause } = self;
        let fault = kind.info().fault;
        json!({"kind": kind.as_str(), "member": member, "what": what, "cause": cause, "fault": fault, "text": self.text()})
    }

    fn key(&self) -> (TroubleKind, &str, &str) {
        (self.kind, &self.member, &self.what)
    }
}

impl PartialEq for Trouble {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Trouble {}

impl PartialOrd for Trouble {
    fn partial_cmp(&self, other: &Self) -> Option<cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Trouble {
    fn cmp(&self, other: &Self) -> cmp::Ordering {
        self.key().cmp(&other.key())
    }
}

/// Returns the unhealthy services of a member with their causes.
pub(crate) type FailingServices = fn(&Member<'_>) -> Vec<(String, String)>;

/// Collects evidence, and derives the list of troubles from it.
#[derive(Clone)]
pub(crate) struct Troubles(Arc<TroubleState>);

struct TroubleState {
    handle: Handle,
    removed: RemovedMembers,
    failing_services: FailingServices,
    outages: Mutex<Outages>,
    evidence: Mutex<Evidence>,
}

/// Evidence that the node's own table does not have.
#[derive(Default)]
struct Evidence {
    /// Troubles known from events, with the time of the last one.
    events: BTreeMap<Trouble, Instant>,
    /// Tasks that parts of the program cannot perform, with their causes.
    reports: BTreeMap<(TroubleKind, String), String>,
    /// Result of the last comparison with other members.
    comparison: Vec<Trouble>,
    drops: Drops,
    connectivity: Connectivity,
}

/// Evidence.
impl Troubles {
    pub(crate) fn new(handle: Handle, failing_services: FailingServices) -> Self {
        let (removed, outages, evidence) = Default::default();
        Self(Arc::new(TroubleState { handle, removed, failing_services, outages, evidence }))
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.0.handle
    }

    pub(crate) fn removed(&self) -> &RemovedMembers {
        &self.0.removed
    }

    pub(crate) fn handle_fact(&self, fact: &Fact) {
        let now = self.0.handle.now();
        let missing = match fact {
            Fact::ZoneReachable { zone } => self.0.handle.look(|node| {
                let suspected = node.members().filter(|member| member.state() != State::Alive);
                let missing = suspected.chain(node.departed()).filter(|member| member.zone() == Some(zone));
                missing.map(|member| member.name().clone()).collect()
            }),
            _ => BTreeSet::new(),
        };
        self.0.outages.lock().handle_fact(now, fact, missing);
        match fact {
            Fact::KeyMismatch { member, .. } => {
                self.record(Trouble::new(TroubleKind::WrongKey, member.as_str()));
            }
            Fact::NameClaimed { addr } | Fact::NameConflict { addr } => {
                // Other members may know this node at another of its addresses than the one that it advertises.
                self.record(match is_own(&self.0.handle, addr) {
                    true => Trouble::new(TroubleKind::Unreachable, self.own_name())
                        .because(format!("others know it at {addr}; set `advertise` to that address")),
                    false => Trouble::new(TroubleKind::Conflict, self.own_name())
                        .because(format!("the other node is at {addr}")),
                });
            }
            _ => {}
        }
    }

    /// Records that this node could not join its cluster.
    pub(crate) fn join_failed(&self, why: &str) {
        self.record(Trouble::new(TroubleKind::Alone, self.own_name()).because(why));
    }

    /// Records that a member has refused this node because of its key or identity.
    pub(crate) fn join_refused(&self, kind: TroubleKind) {
        self.record(Trouble::new(kind, self.own_name()));
    }

    fn record(&self, trouble: Trouble) {
        let (now, mut evidence) = (self.0.handle.now(), self.0.evidence.lock());
        // Removed first, because inserting an equal trouble would keep its old cause.
        evidence.events.retain(|known, last| now.since(*last) < EVENT_EXPIRY && *known != trouble);
        if evidence.events.len() < TROUBLES_MAX {
            evidence.events.insert(trouble, now);
        }
    }

    /// Sets or clears a trouble of this node. `what` distinguishes several of one kind.
    pub(crate) fn report(&self, kind: TroubleKind, what: &str, cause: Option<String>) {
        let mut evidence = self.0.evidence.lock();
        match cause {
            Some(cause) => drop(evidence.reports.insert((kind, what.into()), cause)),
            None => drop(evidence.reports.remove(&(kind, what.into()))),
        }
    }

    /// Replaces the result of the last comparison with other members.
    pub(crate) fn set_comparison(&self, found: Vec<Trouble>) {
        self.0.evidence.lock().comparison = found;
    }

    /// Whether the failure or return of a member is part of an outage of its zone.
    pub(crate) fn is_in_zone_outage(&self, member: &Name) -> bool {
        if self.0.outages.lock().is_empty() {
            return false;
        }
        let now = self.0.handle.now();
        self.0.handle.look(|node| {
            let zone = node.member(member.as_str()).and_then(|member| member.zone());
            self.0.outages.lock().explains(now, zone, member)
        })
    }

    fn own_name(&self) -> String {
        own_name(&self.0.handle).to_string()
    }
}

/// Conclusions.
impl Troubles {
    /// Returns the current troubles, the most severe first. Call this about once a second, because it also observes the
    /// counters.
    pub(crate) fn now(&self) -> Vec<Trouble> {
        let (now, own) = (self.0.handle.now(), self.own_name());
        let mut troubles = self.recorded(now, &own);
        self.0.handle.look(|node| {
            if node.has_left() {
                return troubles.clear();
            }
            let others = node.members().len().saturating_sub(1);
            // A failed join does not matter once other members have found this node.
            troubles.retain(|trouble| trouble.kind != TroubleKind::Alone || others == 0);
            {
                let mut evidence = self.0.evidence.lock();
                evidence.drops.observe(now, node.stats());
                // A node that has never had other members receives messages of another cluster or program.
                if others > 0 || node.departed().next().is_some() {
                    troubles.extend(evidence.drops.troubles(node));
                }
            }
            let in_maintenance = in_maintenance(node);
            self.add_observed(&mut troubles, node, now, &in_maintenance);
            attribute_to_this_node(&mut troubles, node, others);
            drop_symptoms(&mut troubles);
            troubles.retain(|trouble| !in_maintenance.contains(&trouble.member));
        });
        troubles.sort();
        troubles.dedup();
        troubles.truncate(TROUBLES_MAX);
        troubles
    }

    fn recorded(&self, now: Instant, own: &str) -> Vec<Trouble> {
        let evidence = self.0.evidence.lock();
        let recent = evidence.events.iter().filter(|(_, last)| now.since(**last) < EVENT_EXPIRY);
        let reports = evidence.reports.iter();
        let reports = reports
            .map(|((kind, what), cause)| Trouble::new(*kind, own).of(what.as_str()).because(cause.as_str()));
        recent.map(|(trouble, _)| trouble).chain(&evidence.comparison).cloned().chain(reports).collect()
    }

    /// Adds the troubles that the node's own table shows. Banned members and those in maintenance are expected to fail.
    fn add_observed(
        &self,
        troubles: &mut Vec<Trouble>,
        node: &Node,
        now: Instant,
        in_maintenance: &BTreeSet<String>,
    ) {
        let (outages, mut evidence) = (self.0.outages.lock(), self.0.evidence.lock());
        let connectivity = &mut evidence.connectivity;
        connectivity.observe(now, node.stats());
        let should_run = |member: &Member<'_>| {
            !node.keyring().is_banned(member.name().id()) && !in_maintenance.contains(member.name().as_str())
        };
        let failed = node.departed().filter(|member| self.0.removed.has_failed(member) && should_run(member));
        let failed: Vec<_> = failed.collect();
        // An unreachable zone is a trouble only if one of its members is expected to run.
        let expected = || node.members().filter(should_run).chain(failed.iter().copied());
        let zones: Vec<_> = outages
            .unreachable_zones()
            .filter(|zone| expected().any(|member| member.zone() == Some(*zone)))
            .collect();
        let is_lost = |member: &Member<'_>| member.zone().is_some_and(|zone| zones.contains(&zone));

        let local = node.local();
        let reach = connectivity.reach(now, node, &failed, is_lost);
        if let Reach::Few { reached, others } = reach {
            let symptoms = [TroubleKind::Alone, TroubleKind::TcpBlocked];
            troubles.retain(|trouble| !symptoms.contains(&trouble.kind));
            let is_complete = |zone: &&str| {
                let members = node.members().filter(|member| member.zone() == Some(*zone)).count();
                members >= ZONE_MIN && !failed.iter().any(|member| member.zone() == Some(*zone))
            };
            // If its zone is isolated as a whole, this node reports the same trouble as the members on the other side.
            troubles.push(match local.zone().filter(|zone| !zones.is_empty() && is_complete(zone)) {
                Some(zone) => Trouble::new(TroubleKind::Zone, zone),
                None => Trouble::new(TroubleKind::CutOff, local.name().as_str())
                    .because(format!("{reached} of {others} respond")),
            });
        } else {
            let failed = failed.iter().filter(|member| {
                connectivity.confirms_failure(now, node, member)
                    && !outages.explains(now, member.zone(), member.name())
            });
            troubles.extend(zones.iter().map(|zone| Trouble::new(TroubleKind::Zone, *zone)));
            troubles.extend(failed.map(|member| Trouble::new(TroubleKind::Failed, member.name().as_str())));
        }
        let has_probed_all = connectivity.has_probed_all(now, node);
        if reach != Reach::MostByStream && !has_probed_all {
            troubles.retain(|trouble| trouble.kind != TroubleKind::TcpBlocked);
        }
        for member in node.members() {
            let (is_blocked, is_apart) = (member.datagrams_blocked(), member.is_reached_by_others_only());
            if !is_blocked && !is_apart {
                continue;
            }
            let trouble = if let Some(ipv4_only) = ipv4_only(self.0.handle.local_addr(), &local, &member) {
                ipv4_only
            } else if reach == Reach::MostByStream && is_blocked {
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
        if node.is_unreachable() {
            let unreachable = Trouble::new(TroubleKind::Unreachable, local.name().as_str());
            troubles.push(unreachable.because(local.addr().to_string()));
        }
        for member in node.members() {
            let failing = (self.0.failing_services)(&member).into_iter();
            troubles.extend(failing.map(|(service, cause)| {
                Trouble::new(TroubleKind::Service, member.name().as_str()).of(service).because(cause)
            }));
        }
    }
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

/// Removes symptoms of other troubles: of an unreachable member, and of two members without a connection.
fn drop_symptoms(troubles: &mut Vec<Trouble>) {
    let names_of = |kind| {
        let of_kind = troubles.iter().filter(move |trouble| trouble.kind == kind);
        of_kind.flat_map(|trouble| [trouble.member.clone(), trouble.what.clone()]).collect::<BTreeSet<_>>()
    };
    let (unreachable, apart) = (names_of(TroubleKind::Unreachable), names_of(TroubleKind::Apart));
    troubles.retain(|Trouble { kind, member, .. }| match kind {
        TroubleKind::Failed | TroubleKind::CutOff | TroubleKind::Blocked => !unreachable.contains(member),
        TroubleKind::TcpBlocked => !unreachable.contains(member) && !apart.contains(member),
        _ => true,
    });
}

fn is_alive(node: &Node, name: &str) -> bool {
    node.member(name).is_some_and(|member| matches!(member.state(), State::Alive | State::Suspect))
}

/// Removed members with their epoch. After a restart, a member has a later epoch and is listed again.
#[derive(Default)]
pub(crate) struct RemovedMembers {
    all: Mutex<BTreeMap<Name, (Epoch, Removal)>>,
    changes: AtomicU64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Removal {
    /// Listed as left.
    Left,
    /// Not listed.
    Pruned,
}

impl Removal {
    fn fact(self, member: Peer) -> Fact {
        match self {
            Self::Left => Fact::Left { member },
            Self::Pruned => Fact::Forgotten { member: member.name },
        }
    }
}

impl RemovedMembers {
    /// Removes a member, and returns the event for subscribers. A member that is still considered alive, such as one
    /// that was killed a moment ago, is removed once it is [declared dead](Self::on_failed).
    pub(crate) fn remove(&self, node: &Node, name: &str, prune: bool) -> Option<Fact> {
        let peer = node.member(name)?.to_peer();
        let before = self.status_of(&peer)?;
        let removal = if prune { Removal::Pruned } else { Removal::Left };
        let is_gone = matches!(peer.state, State::Dead | State::Left);
        if is_gone && !prune && before != Status::Failed {
            return None;
        }
        let mut all = self.all.lock();
        // Bounded by the number of members that the node remembers.
        all.retain(|name, _| node.member(name.as_str()).is_some());
        all.insert(peer.name.clone(), (peer.epoch, removal));
        self.changes.fetch_add(1, Ordering::Relaxed);
        is_gone.then(|| removal.fact(peer))
    }

    /// Returns the event that follows the failure of a member that was removed before it was declared dead.
    pub(crate) fn on_failed(&self, member: &Peer) -> Option<Fact> {
        let all = self.all.lock();
        let (_, removal) = all.get(&member.name).filter(|(epoch, _)| *epoch == member.epoch)?;
        Some(removal.fact(member.clone()))
    }

    /// Number of removals. Caches use it as a version.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }

    /// Whether a member has failed and was not removed.
    pub(crate) fn has_failed(&self, member: &Member<'_>) -> bool {
        member.state() == State::Dead && self.status_of(&member.to_peer()) == Some(Status::Failed)
    }

    /// Returns the status to list for a dead or left member, or `None` if it was pruned.
    pub(crate) fn status_of(&self, member: &Peer) -> Option<Status> {
        let all = self.all.lock();
        match all.get(&member.name) {
            Some((epoch, removal)) if *epoch == member.epoch => {
                (*removal == Removal::Left).then_some(Status::Left)
            }
            _ if member.state == State::Left => Some(Status::Left),
            _ => Some(Status::Failed),
        }
    }
}
