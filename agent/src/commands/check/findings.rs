//! What is wrong? [`findings`] compares the views of the members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::cluster::{ClusterView, Presence, Voter};
use crate::clock::skew;
use crate::control::{RemoteTrouble, View, members};
use crate::text::{abbreviate, printable};
use crate::time::format_duration;
use crate::trouble::{EXITED, Trouble, TroubleKind, is_network_lossy, of_lossy_members};

/// Number of digits that identify a key.
const KEY_DIGITS: usize = 4;

/// A fault of a member, or a note about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) member: String,
    pub(crate) kind: Kind,
    pub(crate) is_fault: bool,
    /// Without control characters.
    pub(crate) text: String,
}

impl Finding {
    fn fault(member: &str, kind: Kind, text: String) -> Self {
        Self { member: member.into(), kind, is_fault: true, text }
    }

    fn note(member: &str, kind: Kind, text: String) -> Self {
        Self { member: member.into(), kind, is_fault: false, text }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Silent,
    /// Only some members consider it alive.
    Missing,
    /// Its program does not support the query.
    TooOld,
    /// It has another version of messaging.
    Version,
    Banned,
    /// It has another list of alive members.
    Differs,
    Key,
    Operator,
    /// Holders of locks cannot count on its voter.
    Voter,
    Maintenance,
    Trouble(TroubleKind),
    /// A trouble that only a later release knows.
    UnknownTrouble(String),
}

impl Kind {
    /// Returns the identifier in JSON.
    pub(crate) fn as_str(&self) -> &str {
        match self {
            Self::Silent => "silent",
            Self::Missing => "missing",
            Self::TooOld => "too-old",
            Self::Version => "version",
            Self::Banned => "banned",
            Self::Differs => "differs",
            Self::Key => "key",
            Self::Operator => "operator",
            Self::Voter => "voter",
            Self::Maintenance => "maintenance",
            Self::Trouble(kind) => kind.as_str(),
            Self::UnknownTrouble(name) => name,
        }
    }
}

/// Returns all findings, sorted by member.
pub(crate) fn findings(cluster: &ClusterView) -> Vec<Finding> {
    let detectors = [
        presences,
        unlisted,
        other_keys,
        other_operators,
        clocks,
        voters,
        other_lock_settings,
        troubles,
        lossy_members,
        first_voters,
    ];
    let mut findings: Vec<_> = detectors.iter().flat_map(|detect| detect(cluster)).collect();

    // An operator needs the cause, and not its symptoms.
    let causes = Causes::new(cluster);
    findings.retain(|finding| !causes.explain(finding));
    attribute_to_connected_node(cluster, &mut findings);

    // Nothing about a member in maintenance is a fault, unless it has left.
    for (member, maintenance) in
        cluster.in_maintenance().into_iter().filter(|(name, _)| cluster.is_member(name))
    {
        for finding in findings.iter_mut().filter(|finding| finding.member == member) {
            finding.is_fault = false;
        }
        let colon = if maintenance.reason.is_empty() { "" } else { ": " };
        let text =
            format!("in maintenance until {}{colon}{}", maintenance.end(), printable(&maintenance.reason));
        findings.push(Finding::note(member, Kind::Maintenance, text));
    }
    findings.sort_by(|a, b| a.member.cmp(&b.member));
    findings
}

/// Finds members that do not respond, or that not all consider alive.
fn presences(cluster: &ClusterView) -> Vec<Finding> {
    let names: BTreeSet<&String> = cluster.members.keys().chain(cluster.lists.values().flatten()).collect();
    let voters = cluster.voters();
    let mut findings = Vec::new();
    for name in names {
        findings.push(match cluster.presence(name) {
            Presence::Responds | Presence::Absent => continue,
            Presence::Silent => {
                let why = match cluster.is_missing_in_a_list(name) {
                    true => "only some members reach it",
                    false => "check its process, and TCP from this node to it",
                };
                Finding::fault(name, Kind::Silent, format!("no response: {why}"))
            }
            Presence::Disputed => {
                let [with, without] = [true, false].map(|is_listed| {
                    let agrees = |view: &View| {
                        cluster.lists.get(&view.alive).is_some_and(|names| names.contains(name) == is_listed)
                    };
                    abbreviate(cluster.known_views().filter(|(_, view)| agrees(view)).map(|(by, _)| by))
                });
                Finding::fault(name, Kind::Missing, format!("missing at {without}, alive at {with}"))
            }
            Presence::JustJoined => Finding::fault(name, Kind::Missing, "has joined during the check".into()),
            Presence::Unasked if voters.contains(name.as_str()) => {
                let text =
                    "this lock voter has just started, or runs without locks: do not stop another voter yet";
                Finding::fault(name, Kind::Voter, text.into())
            }
            Presence::Unasked | Presence::CannotRespond => {
                let text = "cannot respond: it is an application that embeds the library";
                Finding::note(name, Kind::TooOld, text.into())
            }
            Presence::OtherVersion => {
                let text = "has another version of messaging, so it shares no events, queries, key-values or locks with \
                            this node: upgrade all members to the same release";
                Finding::fault(name, Kind::Version, text.into())
            }
            Presence::Banned => {
                let text = "banned by the operator; it needs a new identity to return";
                Finding::note(name, Kind::Banned, text.into())
            }
            Presence::Failed(member) => {
                let since = member.since.map_or_else(String::new, |since| {
                    format!(" {} ago", format_duration(Duration::from_secs(since)))
                });
                let agreed =
                    if cluster.known_views().count() > 1 { ", confirmed by all members" } else { "" };
                let cause = if cluster.has_exited(name) { format!("; {EXITED}") } else { String::new() };
                let text = format!("failed{since}{agreed}; last seen at {}{cause}", member.socket_addr());
                Finding::fault(name, Kind::Trouble(TroubleKind::Failed), text)
            }
        });
    }
    findings
}

/// Finds members whose list of alive members differs, and who did not return the list.
fn unlisted(cluster: &ClusterView) -> Vec<Finding> {
    let hashes: BTreeSet<_> = cluster.known_views().map(|(_, view)| view.alive).collect();
    let unlisted = cluster
        .known_views()
        .filter(|(_, view)| hashes.len() > 1 && !cluster.lists.contains_key(&view.alive));
    let text = "its list of alive members differs from that of the others";
    unlisted.map(|(name, _)| Finding::fault(name, Kind::Differs, text.into())).collect()
}

/// Finds members whose active key differs from that of the majority.
fn other_keys(cluster: &ClusterView) -> Vec<Finding> {
    let keys = cluster.known_views().map(|(_, view)| view.key.as_deref());
    let Some(usual) = most_frequent(keys) else { return Vec::new() };
    let others = cluster.known_views().filter(|(_, view)| view.key.as_deref() != usual);
    let text =
        |view: &View| format!("seals with {}, most members with {}", key(view.key.as_deref()), key(usual));
    others.map(|(name, view)| Finding::fault(name, Kind::Key, text(view))).collect()
}

/// Finds members that the others will ignore once identities are required.
fn other_operators(cluster: &ClusterView) -> Vec<Finding> {
    let operators =
        || cluster.known_views().filter_map(|(name, view)| Some((name, view.operator.as_deref()?)));
    let usual = most_frequent(operators().map(|(_, operator)| operator));
    let text = "its identity was signed with another operator key than those of most members; sign a new one with their key";
    let others = operators().filter(|(_, operator)| usual != Some(*operator));
    others.map(|(name, _)| Finding::fault(name, Kind::Operator, text.into())).collect()
}

/// Finds members whose clock differs from the median.
fn clocks(cluster: &ClusterView) -> Vec<Finding> {
    let times = || cluster.known_views().filter_map(|(name, view)| Some((name, view.time?)));
    let mut sorted: Vec<_> = times().map(|(_, time)| time).collect();
    sorted.sort_unstable();
    let Some(&median) = sorted.get(sorted.len() / 2) else { return Vec::new() };
    let off = times().filter_map(|(name, time)| {
        let trouble = Trouble::new(TroubleKind::Clock, name).because(skew(time, median)?.in_words());
        Some(Finding::fault(name, Kind::Trouble(trouble.kind), trouble.text()))
    });
    off.collect()
}

/// Finds lock voters that report that they are not ready, have left, or have not joined.
fn voters(cluster: &ClusterView) -> Vec<Finding> {
    let mut findings = Vec::new();
    if cluster.is_getting_first_voters() {
        return findings;
    }
    for (name, view) in cluster.known_views() {
        if let Some(state) = &view.voter {
            let text =
                format!("its lock voter {}: do not stop another voter yet", printable(&state.to_string()));
            findings.push(Finding::fault(name, Kind::Voter, text));
        }
    }
    for name in cluster.voters().into_iter().filter(|name| !cluster.is_member(name)) {
        let text = "this lock voter is not a member: start it, and do not stop another voter yet";
        findings.push(Finding::fault(name, Kind::Voter, text.into()));
    }
    findings
}

/// Notes the hosts that are still to be restarted while a cluster gets its first voters.
fn first_voters(cluster: &ClusterView) -> Vec<Finding> {
    if !cluster.is_getting_first_voters() {
        return Vec::new();
    }
    let pending =
        cluster.voters().into_iter().filter(|name| matches!(cluster.voter(name), Voter::WithoutLocks));
    let text = "no lock is granted until this voter is restarted with lock_voters";
    pending.map(|name| Finding::note(name, Kind::Voter, text.into())).collect()
}

/// Finds members whose voters or lease differ from those of most members that use locks.
fn other_lock_settings(cluster: &ClusterView) -> Vec<Finding> {
    let with_locks = || cluster.known_views().filter(|(_, view)| !view.voters.is_empty());
    let usual_voters = most_frequent(with_locks().map(|(_, view)| &view.voters));
    let usual_lease = most_frequent(with_locks().filter_map(|(_, view)| view.lease));
    let finding = |(name, view): (&str, &View)| {
        let time = |millis| format_duration(Duration::from_millis(millis));
        let cause = match (usual_voters?, view.lease.zip(usual_lease)) {
            (usual, _) if view.voters != *usual => {
                format!("{} in place of {}", view.voters.join(","), usual.join(","))
            }
            (_, Some((lease, usual))) if lease != usual => {
                format!("{} in place of {}", time(lease), time(usual))
            }
            _ => return None,
        };
        let trouble = Trouble::new(TroubleKind::LockSettings, name).because(cause);
        Some(Finding::fault(name, Kind::Trouble(trouble.kind), printable(&trouble.text())))
    };
    with_locks().filter_map(finding).collect()
}

/// Returns the troubles that members report, each once.
fn troubles(cluster: &ClusterView) -> Vec<Finding> {
    let is_getting_first_voters = cluster.is_getting_first_voters();
    let mut reported = BTreeMap::<_, (&RemoteTrouble, Vec<_>)>::new();
    for (by, trouble) in cluster.troubles() {
        let member = &*trouble.member;
        let subject = match trouble.known_kind() {
            Some(TroubleKind::LockVoters | TroubleKind::VoterMissing) if is_getting_first_voters => continue,
            // Other detectors find these four in all views, which is more than a member knows.
            Some(TroubleKind::Clock) => continue,
            Some(TroubleKind::Failed) if cluster.members.contains_key(member) => continue,
            Some(TroubleKind::LockSettings) if matches!(cluster.views.get(member), Some(Some(_))) => continue,
            Some(TroubleKind::VoterMissing) if !cluster.alive().any(|alive| alive.name == member) => continue,
            // The members that respond are on one side of a split, and each of them reports itself.
            Some(TroubleKind::CutOff) => None,
            _ => Some((member, &trouble.what)),
        };
        reported.entry((&trouble.kind, subject)).or_insert((trouble, Vec::new())).1.push(by);
    }
    let finding = |(trouble, by): (&RemoteTrouble, Vec<&str>)| {
        let RemoteTrouble { kind, member, what, cause } = trouble;
        let (kind, text) = match trouble.known_kind() {
            Some(kind) => (Kind::Trouble(kind), Trouble::new(kind, member).of(what).because(cause).text()),
            None => (Kind::UnknownTrouble(kind.clone()), kind.clone()),
        };
        let text = format!("{} (reported by {})", printable(&text), abbreviate(by.into_iter()));
        if trouble.is_advisory() {
            Finding::note(member, kind, text)
        } else {
            Finding::fault(member, kind, text)
        }
    };
    reported.into_values().map(finding).collect()
}

/// Notes the members that report packet loss. The connected node knows them all, even those whose responses are lost. A
/// reported trouble of the network stands for all of them.
fn lossy_members(cluster: &ClusterView) -> Vec<Finding> {
    let lossy: Vec<_> = cluster.alive().filter(|member| member.lossy).map(|member| &*member.name).collect();
    if cluster.troubles().any(|(_, trouble)| trouble.known_kind() == Some(TroubleKind::LossyNetwork)) {
        return Vec::new();
    }
    let is_network = is_network_lossy(cluster.alive().map(|member| (member.addr, member.lossy)));
    let troubles = of_lossy_members(&lossy, cluster.alive().count(), is_network);
    troubles
        .iter()
        .map(|trouble| Finding::note(&trouble.member, Kind::Trouble(trouble.kind), trouble.text()))
        .collect()
}

/// The reported troubles, which explain findings by the same rules as in a node.
struct Causes<'a> {
    cluster: &'a ClusterView,
    /// Each with its member or zone.
    reported: BTreeSet<(TroubleKind, &'a str)>,
    /// Whether most members that respond are cut off, so that the others may be healthy.
    is_own_side_cut_off: bool,
}

impl<'a> Causes<'a> {
    fn new(cluster: &'a ClusterView) -> Self {
        let mut reported = BTreeSet::new();
        let mut cut_off = BTreeSet::new();
        for (by, trouble) in cluster.troubles() {
            let Some(kind) = trouble.known_kind() else { continue };
            reported.insert((kind, &*trouble.member));
            if kind == TroubleKind::Apart {
                reported.insert((kind, &*trouble.what));
            }
            if kind == TroubleKind::CutOff && trouble.member == by
                || kind == TroubleKind::Zone && zone_of(cluster, by) == Some(&*trouble.member)
            {
                cut_off.insert(by);
            }
        }
        Self { cluster, reported, is_own_side_cut_off: 2 * cut_off.len() > cluster.known_views().count() }
    }

    fn explain(&self, finding: &Finding) -> bool {
        let member = &*finding.member;
        match finding.kind {
            Kind::Trouble(TroubleKind::Failed) => self.explain_failure(member),
            // It stands for all members of its side.
            Kind::Trouble(TroubleKind::CutOff) => false,
            Kind::Trouble(kind) => self.has_cause(kind, member),
            Kind::Silent => {
                self.is_own_side_cut_off
                    // A slow link of the connected node delays all responses.
                    || self.cluster.only_responder().is_some_and(|own| self.has(TroubleKind::Slow, own))
                    || self.has(TroubleKind::Slow, member)
                    || self.has_cause(TroubleKind::TcpBlocked, member)
            }
            Kind::Missing => {
                self.has(TroubleKind::Unreachable, member) || self.has(TroubleKind::CrashLoop, member)
            }
            _ => false,
        }
    }

    fn explain_failure(&self, member: &str) -> bool {
        if self.has_cause(TroubleKind::Failed, member) {
            return true;
        }
        // No partition ends a process.
        if self.cluster.has_exited(member) {
            return false;
        }
        if zone_of(self.cluster, member).is_some_and(|zone| self.has(TroubleKind::Zone, zone)) {
            return true;
        }
        // A member that is cut off reports a failure only if it has found that the partition does not explain it.
        let reports_both = |View { troubles, .. }: &View| {
            let of_kind = |kind| troubles.iter().filter(move |trouble| trouble.known_kind() == Some(kind));
            of_kind(TroubleKind::CutOff).next().is_some()
                && of_kind(TroubleKind::Failed).any(|trouble| trouble.member == member)
        };
        self.is_own_side_cut_off && !self.cluster.known_views().any(|(_, view)| reports_both(view))
    }

    fn has(&self, kind: TroubleKind, name: &str) -> bool {
        self.reported.contains(&(kind, name))
    }

    fn has_cause(&self, kind: TroubleKind, name: &str) -> bool {
        kind.causes().iter().any(|cause| self.has(*cause, name))
    }
}

/// Replaces several silent members with one finding about the connected node, if it is the only one that has
/// responded. The others respond over TCP. A firewall is named only if the node has tested that.
fn attribute_to_connected_node(cluster: &ClusterView, findings: &mut Vec<Finding>) {
    let silent = findings.iter().filter(|finding| finding.kind == Kind::Silent).count();
    let Some(connected) = cluster.only_responder().filter(|_| silent > 1) else { return };
    let blocked = Kind::Trouble(TroubleKind::TcpBlocked);
    let text = if findings.iter().any(|finding| finding.kind == blocked && finding.member == connected) {
        Trouble::new(TroubleKind::TcpBlocked, connected).text()
    } else {
        "no other member's response has reached it in time: check the load of its link, and TCP to its port"
            .into()
    };
    findings.retain(|finding| finding.kind != Kind::Silent && finding.kind != blocked);
    findings.push(Finding::fault(connected, blocked, text));
}

fn zone_of<'a>(cluster: &'a ClusterView, name: &str) -> Option<&'a str> {
    cluster.members.get(name).and_then(members::zone)
}

/// Returns the most frequent value; of several, the largest.
fn most_frequent<T: Copy + Ord>(values: impl Iterator<Item = T>) -> Option<T> {
    let mut counts = BTreeMap::<T, usize>::new();
    values.for_each(|value| *counts.entry(value).or_default() += 1);
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(value, _)| value)
}

fn key(fingerprint: Option<&str>) -> String {
    let digits = |text: &str| printable(&text.chars().take(KEY_DIGITS).collect::<String>());
    fingerprint.map_or_else(|| "no key".into(), |text| format!("key {}", digits(text)))
}
