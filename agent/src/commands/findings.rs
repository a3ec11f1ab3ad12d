//! Detects cluster problems by comparing the views of its members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};
use serf_rpc::{Member, Status};
use swim_talk::VoterState;

use super::maintenance::in_maintenance;
use crate::clock::skew;
use crate::control::{RemoteTrouble, View, members};
use crate::registers::MAINTENANCE;
use crate::text::{abbreviate, printable};
use crate::trouble::{EXITED, Trouble, TroubleKind};

/// Number of digits that identify a key.
const KEY_DIGITS: usize = 4;

/// The member is alive but did not respond.
const SILENT: &str = "silent";
/// No member considers it alive.
const FAILED: &str = "failed";
/// Only some members consider it alive.
const MISSING: &str = "missing";
/// The program of the member does not support the query.
const TOO_OLD: &str = "too-old";
/// An operator has banned the member.
const BANNED: &str = "banned";
/// Holders of locks cannot count on its voter, so no other voter may stop.
const VOTER: &str = "voter";

/// The views of the members.
#[derive(Default)]
pub(crate) struct ClusterView {
    /// All members by name, from the view of the connected node.
    pub(crate) members: BTreeMap<String, Member>,
    /// Responses of the members; `None` if a member does not support the query.
    pub(crate) views: BTreeMap<String, Option<View>>,
    /// Alive members by the hash of the list in [`View::alive`]; empty if all members agree.
    pub(crate) lists: BTreeMap<u64, BTreeSet<String>>,
}

/// A problem, or other information about a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) member: String,
    kind: String,
    is_fault: bool,
    /// Without control characters.
    pub(crate) text: String,
}

impl Finding {
    fn new(member: &str, kind: &str, text: String) -> Self {
        Self { member: member.into(), kind: kind.into(), is_fault: ![TOO_OLD, BANNED].contains(&kind), text }
    }

    /// Whether this finding persists, unlike an update that is still being gossiped. `previous` are the findings of a
    /// check some seconds earlier; a member that was silent then may have failed since.
    pub(super) fn persists_since(&self, previous: &[Self]) -> bool {
        [FAILED, BANNED].contains(&&*self.kind) || previous.iter().any(|other| other.member == self.member)
    }

    pub(super) fn is_fault(&self) -> bool {
        self.is_fault
    }

    pub(super) fn is_failed_member(&self) -> bool {
        self.is_fault && self.kind == FAILED
    }

    pub(super) fn object(&self) -> Value {
        json!({"member": self.member, "kind": self.kind, "fault": self.is_fault(), "text": self.text})
    }
}

impl ClusterView {
    /// Returns the members that have not left.
    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| matches!(member.status, Status::Alive | Status::Failed))
    }

    pub(super) fn alive(&self) -> impl Iterator<Item = &Member> {
        self.members().filter(|member| member.status == Status::Alive)
    }

    /// Returns the members to which the query was not sent. After a restart at another address, a member is alive for some
    /// seconds before its topics arrive, and cannot be told from an application without messaging.
    pub(super) fn unasked(&self) -> impl Iterator<Item = &Member> {
        self.alive().filter(|member| self.is_unasked(member))
    }

    /// Returns whether a voter in maintenance is alive, but grants nothing yet or does not respond. That is no fault, but no
    /// other voter may stop either.
    pub(super) fn has_excused_voter(&self) -> bool {
        let members: Vec<_> = self.members().collect();
        let is_unready = |name: &str| self.known_views().any(|(of, view)| of == name && view.voter.is_some());
        let is_silent = |name: &str| {
            self.voters().iter().any(|voter| *voter == name)
                && self
                    .presence(name)
                    .is_some_and(|finding| [SILENT, MISSING, VOTER].contains(&&*finding.kind))
        };
        in_maintenance(&members).into_keys().any(|name| is_unready(name) || is_silent(name))
    }

    fn is_unasked(&self, member: &Member) -> bool {
        member.without_topics && !self.views.contains_key(&member.name)
    }

    /// Returns the names that any member lists as lock voters.
    fn voters(&self) -> BTreeSet<&String> {
        self.known_views().flat_map(|(_, view)| &view.voters).collect()
    }

    fn known_views(&self) -> impl Iterator<Item = (&str, &View)> {
        self.views.iter().filter_map(|(name, view)| Some((&**name, view.as_ref()?)))
    }

    /// Returns all findings, sorted by member.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let names: BTreeSet<&String> = self.members.keys().chain(self.lists.values().flatten()).collect();
        let mut findings: Vec<_> = names.into_iter().filter_map(|name| self.presence(name)).collect();
        findings.extend(self.unlisted());
        findings.extend(self.other_keys());
        findings.extend(self.other_operators());
        findings.extend(self.clocks());
        findings.extend(self.unready_voters());
        findings.extend(self.absent_voters());
        findings.extend(self.other_lock_settings());
        findings.extend(self.troubles());
        self.excuse_first_voters(&mut findings);
        self.remove_symptoms(&mut findings);
        self.attribute_to_connected_node(&mut findings);
        for (member, maintenance) in in_maintenance(&self.members().collect::<Vec<_>>()) {
            let of_member = findings.iter_mut().filter(|finding| finding.member == member);
            of_member.for_each(|finding| finding.is_fault = false);
            let colon = if maintenance.reason.is_empty() { "" } else { ": " };
            let (end, reason) = (maintenance.end(), printable(&maintenance.reason));
            let text = format!("in maintenance until {end}{colon}{reason}");
            findings.push(Finding { is_fault: false, ..Finding::new(member, MAINTENANCE, text) });
        }
        findings.sort_by(|a, b| a.member.cmp(&b.member));
        findings
    }

    /// Removes the findings that a trouble explains, by the rules of the nodes. A failure that a member reports stays: that
    /// member has found that no partition explains it.
    fn remove_symptoms(&self, findings: &mut Vec<Finding>) {
        let zone_of = |name: &str| self.members.get(name).and_then(members::zone);
        let is_cut_off = |by: &str, trouble: &RemoteTrouble| match TroubleKind::find(&trouble.kind) {
            Some(TroubleKind::CutOff) => trouble.member == by,
            Some(TroubleKind::Zone) => zone_of(by) == Some(&*trouble.member),
            _ => false,
        };
        let cut_off = self
            .known_views()
            .filter(|(by, view)| view.troubles.iter().any(|trouble| is_cut_off(by, trouble)));
        let is_own_side = 2 * cut_off.count() > self.known_views().count();
        let mut reported = BTreeSet::new();
        for trouble in self.known_views().flat_map(|(_, view)| &view.troubles) {
            reported.insert((&*trouble.kind, &*trouble.member));
            if trouble.kind == TroubleKind::Apart.as_str() {
                reported.insert((&*trouble.kind, &*trouble.what));
            }
        }
        let has = |kind: TroubleKind, name: &str| reported.contains(&(kind.as_str(), name));
        let has_cause = |kind: TroubleKind, name: &str| kind.causes().iter().any(|cause| has(*cause, name));
        // A slow link of the connected node delays all responses.
        let is_own_link_slow =
            self.views.len() == 1 && self.views.keys().any(|name| has(TroubleKind::Slow, name));
        findings.retain(|finding| {
            let member = &*finding.member;
            let is_explained = match &*finding.kind {
                FAILED if has_cause(TroubleKind::Failed, member) => true,
                FAILED if self.has_exited(member) => false,
                FAILED if zone_of(member).is_some_and(|zone| has(TroubleKind::Zone, zone)) => true,
                FAILED => is_own_side && !self.is_failed_despite_cut(member),
                SILENT if is_own_side || is_own_link_slow => true,
                SILENT => has(TroubleKind::Slow, member) || has_cause(TroubleKind::TcpBlocked, member),
                MISSING => has(TroubleKind::Unreachable, member) || has(TroubleKind::CrashLoop, member),
                // It stands for all members of its side.
                kind if kind == TroubleKind::CutOff.as_str() => false,
                kind => TroubleKind::find(kind).is_some_and(|kind| has_cause(kind, member)),
            };
            !is_explained
        });
    }

    /// Whether any member has seen the process of this one end.
    fn has_exited(&self, name: &str) -> bool {
        let mut troubles = self.known_views().flat_map(|(_, view)| &view.troubles);
        self.members.get(name).is_some_and(|member| member.exited)
            || troubles
                .any(|trouble| trouble.kind == FAILED && trouble.member == name && trouble.cause == EXITED)
    }

    /// Whether a member that is cut off still reports this one as failed.
    fn is_failed_despite_cut(&self, name: &str) -> bool {
        self.known_views().any(|(_, view)| {
            view.troubles.iter().any(|trouble| trouble.kind == TroubleKind::CutOff.as_str())
                && view.troubles.iter().any(|trouble| trouble.kind == FAILED && trouble.member == name)
        })
    }

    /// Replaces several silent members with one finding about the connected node, if it is the only one that has
    /// responded. The others respond over TCP. A firewall is named only if the node has tested that.
    fn attribute_to_connected_node(&self, findings: &mut Vec<Finding>) {
        let mut responded = self.views.keys();
        let (Some(connected), None) = (responded.next(), responded.next()) else { return };
        if findings.iter().filter(|finding| finding.kind == SILENT).count() > 1 {
            let trouble = Trouble::new(TroubleKind::TcpBlocked, &**connected);
            let kind = trouble.kind.as_str();
            let text =
                match findings.iter().any(|finding| finding.kind == kind && finding.member == *connected) {
                    true => trouble.text(),
                    false => {
                        "no other member's response has reached it in time: check the load of its link, and \
                          TCP to its port"
                            .into()
                    }
                };
            findings.retain(|finding| finding.kind != SILENT && finding.kind != kind);
            findings.push(Finding::new(connected, kind, text));
        }
    }

    /// Checks whether all members consider this one alive, and whether it responds.
    fn presence(&self, name: &str) -> Option<Finding> {
        let (with, without): (Vec<_>, Vec<_>) =
            self.lists.iter().partition(|(_, names)| names.contains(name));
        let member = self.members.get(name);
        let alive = member.filter(|member| member.status == Status::Alive);
        let view = self.views.get(name);
        // Members that publish their version support the query.
        if alive.is_some_and(|member| member.version.is_some()) && view.is_none() {
            let why = match without.is_empty() {
                true => "check its process, and TCP from this node to it",
                false => "only some members reach it",
            };
            return Some(Finding::new(name, SILENT, format!("no response: {why}")));
        }
        if !with.is_empty() && !without.is_empty() {
            let (with, without) = (self.with_lists(&with), self.with_lists(&without));
            return Some(Finding::new(name, MISSING, format!("missing at {without}, alive at {with}")));
        }
        // The lists were read after the members. Nothing else is known about a member that has appeared in between.
        if alive.is_none() && !with.is_empty() {
            return Some(Finding::new(name, MISSING, "has joined during the check".into()));
        }
        // Each voter has a topic, so this one is not merely unable to respond.
        if alive.is_some_and(|member| self.is_unasked(member) && self.voters().contains(&member.name)) {
            let text =
                "this lock voter has just started, or runs without locks: do not stop another voter yet";
            return Some(Finding::new(name, VOTER, text.into()));
        }
        if alive.is_some() && !matches!(view, Some(Some(_))) {
            let why = "cannot respond: it runs a release before 0.2.0, or is an application that embeds the library";
            return Some(Finding::new(name, TOO_OLD, why.into()));
        }
        let failed = member.filter(|member| member.status == Status::Failed)?;
        if failed.identity.as_deref() == Some(BANNED) {
            let text = "banned by the operator; it needs a new identity to return";
            return Some(Finding::new(name, BANNED, text.into()));
        }
        let since = failed.since.map_or_else(String::new, |since| {
            format!(" {} ago", humantime::format_duration(Duration::from_secs(since)))
        });
        let agreed = if self.known_views().count() > 1 { ", confirmed by all members" } else { "" };
        let cause = if self.has_exited(name) { format!("; {EXITED}") } else { String::new() };
        let text = format!("failed{since}{agreed}; last seen at {}{cause}", failed.socket_addr());
        Some(Finding::new(name, FAILED, text))
    }

    /// Names the members that have one of these lists.
    fn with_lists(&self, lists: &[(&u64, &BTreeSet<String>)]) -> String {
        let has_one = |view: &View| lists.iter().any(|(hash, _)| **hash == view.alive);
        abbreviate(self.known_views().filter(|(_, view)| has_one(view)).map(|(name, _)| name))
    }

    /// Finds members whose list of alive members differs, and who did not return the list.
    fn unlisted(&self) -> Vec<Finding> {
        let hashes: BTreeSet<_> = self.known_views().map(|(_, view)| view.alive).collect();
        let unlisted =
            self.known_views().filter(|(_, view)| hashes.len() > 1 && !self.lists.contains_key(&view.alive));
        let text = "its list of alive members differs from that of the others";
        unlisted.map(|(name, _)| Finding::new(name, "differs", text.into())).collect()
    }

    /// Finds members whose active key differs from that of the majority.
    fn other_keys(&self) -> Vec<Finding> {
        let keys = self.known_views().map(|(_, view)| view.key.as_deref());
        let Some(usual) = most_frequent(keys) else { return Vec::new() };
        let others = self.known_views().filter(|(_, view)| view.key.as_deref() != usual);
        let text = |view: &View| {
            format!("seals with {}, most members with {}", key(view.key.as_deref()), key(usual))
        };
        others.map(|(name, view)| Finding::new(name, "key", text(view))).collect()
    }

    /// Finds members that the others will ignore once identities are required.
    fn other_operators(&self) -> Vec<Finding> {
        let operators =
            || self.known_views().filter_map(|(name, view)| Some((name, view.operator.as_deref()?)));
        let usual = most_frequent(operators().map(|(_, operator)| operator));
        let text = "its identity was signed with another operator key than those of most members; sign a new one with their key";
        let others = operators().filter(|(_, operator)| usual != Some(*operator));
        others.map(|(name, _)| Finding::new(name, "operator", text.into())).collect()
    }

    /// Finds members whose clock differs from the median.
    fn clocks(&self) -> Vec<Finding> {
        let times = || self.known_views().filter_map(|(name, view)| Some((name, view.time?)));
        let mut sorted: Vec<_> = times().map(|(_, time)| time).collect();
        sorted.sort_unstable();
        let Some(&median) = sorted.get(sorted.len() / 2) else { return Vec::new() };
        let off = times().filter_map(|(name, time)| {
            let trouble = Trouble::new(TroubleKind::Clock, name).because(skew(time, median)?.in_words());
            Some(Finding::new(name, trouble.kind.as_str(), trouble.text()))
        });
        off.collect()
    }

    /// Finds lock voters that grant nothing, or have only just begun to.
    fn unready_voters(&self) -> Vec<Finding> {
        let text = |state| format!("its lock voter {}: do not stop another voter yet", printable(state));
        let unready = self.known_views().filter_map(|(name, view)| Some((name, view.voter.as_deref()?)));
        unready.map(|(name, state)| Finding::new(name, VOTER, text(state))).collect()
    }

    /// Finds lock voters that have left, or have not joined. Those that have failed have a finding already.
    fn absent_voters(&self) -> Vec<Finding> {
        let mut absent = self.voters();
        for member in self.members() {
            absent.remove(&member.name);
        }
        let text = "this lock voter is not a member: start it, and do not stop another voter yet";
        absent.into_iter().map(|name| Finding::new(name, VOTER, text.into())).collect()
    }

    /// Finds members whose voters or lease differ from those of most members that use locks.
    fn other_lock_settings(&self) -> Vec<Finding> {
        let with_locks = || self.known_views().filter(|(_, view)| !view.voters.is_empty());
        let usual_voters = most_frequent(with_locks().map(|(_, view)| &view.voters));
        let usual_lease = most_frequent(with_locks().filter_map(|(_, view)| view.lease));
        let finding = |(name, view): (&str, &View)| {
            let time = |millis| humantime::format_duration(Duration::from_millis(millis));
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
            Some(Finding::new(name, trouble.kind.as_str(), printable(&trouble.text())))
        };
        with_locks().filter_map(finding).collect()
    }

    /// While a cluster gets its first voters host by host, no lock exists that the next restart could end.
    fn excuse_first_voters(&self, findings: &mut Vec<Finding>) {
        let mut pending = Vec::new();
        for name in self.voters() {
            match self.views.get(name).and_then(Option::as_ref) {
                Some(view) if view.voters.is_empty() => pending.push(name),
                Some(view) if view.voter == Some(VoterState::Recovering.to_string()) => {}
                Some(_) | None => return,
            }
        }
        if pending.is_empty() {
            return;
        }
        let expected = [VOTER, TroubleKind::LockVoters.as_str(), TroubleKind::VoterMissing.as_str()];
        findings.retain(|finding| !expected.contains(&&*finding.kind));
        let text = "no lock is granted until this voter is restarted with lock_voters";
        let note = |name: &String| Finding { is_fault: false, ..Finding::new(name, VOTER, text.into()) };
        findings.extend(pending.into_iter().map(note));
    }

    /// Returns the troubles that members report, each once.
    fn troubles(&self) -> Vec<Finding> {
        let mut reported = BTreeMap::<_, (&RemoteTrouble, Vec<_>)>::new();
        for (by, view) in self.known_views() {
            for trouble in &view.troubles {
                let id = (&trouble.kind, &trouble.member, &trouble.what);
                reported.entry(id).or_insert((trouble, Vec::new())).1.push(by);
            }
        }
        // Other functions have found these in all views, which is more than a member knows.
        reported.retain(|(kind, member, _), _| match TroubleKind::find(kind) {
            Some(TroubleKind::Clock) => false,
            Some(TroubleKind::Failed) => !self.members.contains_key(*member),
            Some(TroubleKind::LockSettings) => !matches!(self.views.get(*member), Some(Some(_))),
            Some(TroubleKind::VoterMissing) => self.alive().any(|alive| alive.name == **member),
            _ => true,
        });
        // The members that respond are on one side of a split, and each of them reports itself.
        let mut cut_off = reported.keys().filter(|(kind, ..)| *kind == TroubleKind::CutOff.as_str()).copied();
        if let Some(first) = cut_off.next() {
            for other in cut_off.collect::<Vec<_>>() {
                let by = reported.remove(&other).map(|(_, by)| by).unwrap_or_default();
                reported.entry(first).and_modify(|(_, all)| all.extend(by));
            }
        }
        let finding = |(trouble, by): (&RemoteTrouble, Vec<&str>)| {
            let RemoteTrouble { kind, member, what, cause } = trouble;
            // A member with a later release may report an unknown kind.
            let known =
                TroubleKind::find(kind).map(|kind| Trouble::new(kind, member).of(what).because(cause).text());
            let text = printable(&known.unwrap_or_else(|| kind.clone()));
            Finding::new(member, kind, format!("{text} (reported by {})", abbreviate(by.into_iter())))
        };
        reported.into_values().map(finding).collect()
    }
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

#[cfg(test)]
pub(super) mod tests {
    use std::net::SocketAddr;

    use proptest::prelude::*;

    use super::*;

    /// Returns the view of a healthy cluster.
    pub(in crate::commands) fn healthy(names: &[&str]) -> ClusterView {
        let mut cluster = ClusterView::default();
        for name in names {
            let addr = SocketAddr::from(([10, 0, 0, 1], 7946));
            let mut member = Member::new(name, addr, Status::Alive, BTreeMap::new());
            member.version = Some("0.2.0".into());
            cluster.members.insert((*name).into(), member);
            let view = View { key: Some("4f01aa".into()), alive: 1, ..View::default() };
            cluster.views.insert((*name).into(), Some(view));
        }
        cluster
    }

    impl ClusterView {
        pub(in crate::commands) fn fail(&mut self, name: &str) {
            self.views.remove(name);
            let member = self.members.get_mut(name).expect("a member");
            (member.status, member.since) = (Status::Failed, Some(240));
        }

        /// The member is alive, but its registers have not arrived, so it was not queried.
        pub(in crate::commands) fn restart(&mut self, name: &str) {
            self.views.remove(name);
            let member = self.members.get_mut(name).expect("a member");
            (member.version, member.without_topics) = (None, true);
        }

        pub(in crate::commands) fn begin_maintenance(&mut self, name: &str) {
            let tags = [(MAINTENANCE.into(), "9999-01-31T12:00:00Z".into())].into();
            self.members.get_mut(name).expect("a member").tags = tags;
        }

        pub(in crate::commands) fn view(&mut self, name: &str) -> &mut View {
            self.views.get_mut(name).and_then(Option::as_mut).expect("it has responded")
        }

        /// Gives some members a list of alive members.
        fn list(&mut self, hash: u64, names: &[&str], of: &[&str]) {
            self.lists.insert(hash, names.iter().map(|&name| name.into()).collect());
            of.iter().for_each(|name| self.view(name).alive = hash);
        }

        fn texts(&self) -> Vec<String> {
            self.findings().iter().map(|finding| format!("{}: {}", finding.member, finding.text)).collect()
        }

        fn kinds(&self) -> Vec<(String, String)> {
            self.findings().into_iter().map(|finding| (finding.member, finding.kind)).collect()
        }
    }

    fn kind(member: &str, kind: &str) -> (String, String) {
        (member.into(), kind.into())
    }

    #[test]
    fn a_healthy_cluster_has_no_findings() {
        assert_eq!(healthy(&["db-1", "db-2", "db-3"]).findings(), []);
    }

    #[test]
    fn an_identity_of_another_operator_is_found() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3", "db-4"]);
        for (name, operator) in [("db-1", "aa"), ("db-2", "bb"), ("db-3", "aa")] {
            cluster.view(name).operator = Some(operator.into());
        }
        assert_eq!(cluster.kinds(), [kind("db-2", "operator")]);
    }

    #[test]
    fn a_failed_member_is_a_fault_unless_it_is_banned() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
        cluster.fail("db-3");
        let text = "db-3: failed 4m ago, confirmed by all members; last seen at 10.0.0.1:7946";
        assert_eq!(cluster.texts(), [text]);
        cluster.members.get_mut("db-3").expect("a member").identity = Some(BANNED.into());
        let findings = cluster.findings();
        assert_eq!((findings.len(), findings[0].is_fault()), (1, false));
    }

    #[test]
    fn a_member_that_only_some_members_reach_is_found() {
        let names = ["db-1", "db-2", "db-3", "db-4"];
        let mut cluster = healthy(&names);
        cluster.list(1, &names, &[]);
        cluster.list(2, &names[..3], &["db-2"]);
        assert_eq!(cluster.texts(), ["db-4: missing at db-2, alive at db-1, db-3, db-4"]);
        cluster.views.remove("db-4");
        assert_eq!(cluster.texts(), ["db-4: no response: only some members reach it"]);
        cluster.fail("db-4");
        assert_eq!(cluster.texts(), ["db-4: missing at db-2, alive at db-1, db-3"]);
    }

    #[test]
    fn a_node_without_any_response_is_the_cause_itself() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
        cluster.views.retain(|name, _| name == "db-2");
        assert_eq!(cluster.kinds(), [kind("db-2", TroubleKind::TcpBlocked.as_str())]);
    }

    #[test]
    fn a_slow_link_is_not_taken_for_a_firewall() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
        cluster.views.retain(|name, _| name == "db-2");
        assert!(!cluster.texts()[0].contains("firewall"), "{:?}", cluster.texts());
        cluster.view("db-2").troubles = vec![Trouble::new(TroubleKind::Slow, "db-2").into()];
        assert_eq!(cluster.kinds(), [kind("db-2", "slow")]);
    }

    #[test]
    fn a_member_with_another_list_is_found_even_if_it_does_not_return_it() {
        let mut cluster = healthy(&["db-1", "db-2"]);
        cluster.list(1, &["db-1", "db-2"], &[]);
        cluster.view("db-2").alive = 2;
        assert_eq!(cluster.kinds(), [kind("db-2", "differs")]);
    }

    #[test]
    fn a_member_with_another_key_is_found() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
        cluster.view("db-1").key = Some("b9eb77".into());
        assert_eq!(cluster.texts(), ["db-1: seals with key b9eb, most members with key 4f01"]);
        cluster.view("db-1").key = None;
        assert_eq!(cluster.texts(), ["db-1: seals with no key, most members with key 4f01"]);
    }

    #[test]
    fn a_member_with_an_earlier_release_is_not_a_fault() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
        for (name, view) in [("db-2", None), ("db-3", Some(None))] {
            cluster.members.get_mut(name).expect("a member").version = None;
            cluster.views.remove(name);
            cluster.views.extend(view.map(|view| (name.into(), view)));
        }
        assert_eq!(cluster.kinds(), [kind("db-2", TOO_OLD), kind("db-3", TOO_OLD)]);
        assert!(!cluster.findings().iter().any(Finding::is_fault));
    }

    #[test]
    fn no_finding_about_a_member_in_maintenance_is_a_fault() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
        cluster.fail("db-3");
        cluster.view("db-1").troubles = vec![Trouble::new(TroubleKind::Blocked, "db-3").into()];
        assert!(cluster.findings().iter().all(Finding::is_fault));
        let mut maintain = |until: &str| {
            let tags = [(MAINTENANCE.into(), format!("{until}T12:00:00Z new disk"))].into();
            cluster.members.get_mut("db-3").expect("a member").tags = tags;
            cluster.findings()
        };
        let findings = maintain("9999-01-31");
        assert!(!findings.iter().any(Finding::is_fault), "{findings:?}");
        let text = findings.last().map(|finding| &*finding.text);
        assert_eq!(text, Some("in maintenance until 9999-01-31T12:00:00Z: new disk"));
        assert!(maintain("2020-01-31").iter().all(Finding::is_fault), "it has ended");
    }

    #[test]
    fn a_trouble_that_several_members_report_is_listed_once_and_escaped() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
        for name in ["db-1", "db-2"] {
            let unknown =
                RemoteTrouble { kind: "\x1b[2J".into(), member: "db-3".into(), ..RemoteTrouble::default() };
            cluster.view(name).troubles = vec![Trouble::new(TroubleKind::Blocked, "db-3").into(), unknown];
        }
        let blocked = Trouble::new(TroubleKind::Blocked, "db-3").text();
        let texts = [
            "db-3: \\u{1b}[2J (reported by db-1, db-2)".into(),
            format!("db-3: {blocked} (reported by db-1, db-2)"),
        ];
        assert_eq!(cluster.texts(), texts);
    }

    #[test]
    fn a_wrong_clock_is_found_with_its_difference() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
        for (name, hours) in [("db-1", 100), ("db-2", 130), ("db-3", 100)] {
            cluster.view(name).time = Some(hours * 3_600_000);
        }
        assert_eq!(cluster.kinds(), [kind("db-2", TroubleKind::Clock.as_str())]);
        assert!(cluster.texts()[0].contains("1day 6h ahead"));
    }

    #[test]
    fn the_smaller_side_of_a_split_finds_itself_and_not_the_other_members() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3", "db-4"]);
        ["db-2", "db-3", "db-4"].into_iter().for_each(|name| cluster.fail(name));
        cluster.view("db-1").troubles = vec![Trouble::new(TroubleKind::CutOff, "db-1").into()];
        assert_eq!(cluster.kinds(), [kind("db-1", TroubleKind::CutOff.as_str())]);
    }

    #[test]
    fn one_side_of_a_split_is_one_finding() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3", "db-4"]);
        ["db-3", "db-4"].into_iter().for_each(|name| cluster.fail(name));
        for name in ["db-1", "db-2"] {
            cluster.view(name).troubles = vec![Trouble::new(TroubleKind::CutOff, name).into()];
        }
        assert_eq!(cluster.kinds(), [kind("db-1", TroubleKind::CutOff.as_str())]);
        assert!(cluster.texts()[0].ends_with("(reported by db-1, db-2)"));
    }

    #[test]
    fn two_members_that_do_not_reach_each_other_are_one_finding() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
        for name in ["db-2", "db-3"] {
            cluster.view(name).troubles = vec![Trouble::new(TroubleKind::Apart, "db-2").of("db-3").into()];
        }
        assert_eq!(cluster.kinds(), [kind("db-2", TroubleKind::Apart.as_str())]);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        /// The members, the views and the lists are read one after the other, so they can disagree in any way.
        #[test]
        fn a_member_that_changes_during_a_check_passes_only_on_evidence(
            status in prop::option::of(prop::sample::select(&[Status::Alive, Status::Failed, Status::Left][..])),
            (is_voter, has_version, has_topics, has_responded) in any::<(bool, bool, bool, bool)>(),
            is_in_lists in prop::option::of(any::<[bool; 2]>()),
        ) {
            let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
            if is_voter {
                for name in ["db-1", "db-2", "db-3"] {
                    cluster.view(name).voters = ["db-1", "db-2", "db-3"].map(String::from).into();
                }
            }
            for (index, is_listed) in is_in_lists.into_iter().flatten().enumerate() {
                let names = &["db-1", "db-2", "db-3"][..2 + usize::from(is_listed)];
                cluster.list(index as u64 + 1, names, &[names[index]]);
            }
            if !has_responded {
                cluster.views.remove("db-3");
            }
            let mut member = cluster.members.remove("db-3").expect("a member");
            (member.version, member.without_topics) = (member.version.filter(|_| has_version), !has_topics);
            if let Some(status) = status {
                member.status = status;
                cluster.members.insert("db-3".into(), member);
            }
            let findings = cluster.findings();
            if !findings.iter().any(Finding::is_fault) {
                prop_assert_ne!(status, Some(Status::Failed));
                let is_embedded = has_topics && !has_version;
                let can_vote = status == Some(Status::Alive) && (has_responded || is_embedded);
                prop_assert!(!is_voter || can_vote, "{:?}", findings);
            }
        }

        #[test]
        fn a_cluster_is_healthy_only_while_all_its_voters_are_ready(states in [0..7_u8, 0..7_u8, 0..7_u8]) {
            let voters = ["db-1", "db-2", "db-3"];
            let mut cluster = healthy(&["db-1", "db-2", "db-3", "web"]);
            for name in voters.into_iter().chain(["web"]) {
                cluster.view(name).voters = voters.map(String::from).into();
            }
            for (name, state) in voters.into_iter().zip(states) {
                match state {
                    0 => {}
                    1 => cluster.view(name).voter = Some("is starting".into()),
                    2 => cluster.fail(name),
                    3 => drop(cluster.views.remove(name)),
                    4 => {
                        cluster.views.remove(name);
                        cluster.members.get_mut(name).expect("a member").status = Status::Left;
                    }
                    5 => cluster.restart(name),
                    _ => drop((cluster.views.remove(name), cluster.members.remove(name))),
                }
            }
            let findings = cluster.findings();
            prop_assert_eq!(findings.iter().any(Finding::is_fault), states != [0; 3], "{:?}", findings);
        }
    }

    #[test]
    fn a_voter_that_has_just_restarted_is_a_fault_and_an_embedded_one_is_not() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3"]);
        cluster.view("db-1").voters = ["db-1", "db-2", "db-3"].map(String::from).into();
        cluster.restart("db-3");
        assert_eq!(cluster.kinds(), [kind("db-3", VOTER)]);
        cluster.members.get_mut("db-3").expect("a member").without_topics = false;
        assert_eq!(cluster.kinds(), [kind("db-3", TOO_OLD)]);
    }

    #[test]
    fn a_member_with_other_voters_or_another_lease_is_found() {
        let mut cluster = healthy(&["db-1", "db-2", "db-3", "old", "web"]);
        for name in ["db-1", "db-2", "db-3", "old"] {
            cluster.view(name).voters = vec!["db-1".into()];
            cluster.view(name).lease = (name != "old").then_some(10_000);
        }
        assert_eq!(cluster.kinds(), []);
        cluster.view("db-2").lease = Some(1_500);
        cluster.view("db-3").voters = vec!["db-3".into()];
        assert_eq!(cluster.kinds(), [kind("db-2", "lock-settings"), kind("db-3", "lock-settings")]);
        assert!(cluster.texts()[0].contains("1s 500ms in place of 10s"), "{:?}", cluster.texts());
    }

    #[test]
    fn a_new_finding_does_not_persist_unless_the_member_has_failed() {
        let finding = |kind| Finding::new("db-1", kind, String::new());
        assert!(!finding(MISSING).persists_since(&[]));
        assert!(finding(MISSING).persists_since(&[finding(SILENT)]));
        assert!(finding(FAILED).persists_since(&[]));
    }
}
