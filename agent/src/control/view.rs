//! Each member's view of its cluster. `swim check` compares those of all members, and each node compares its own with a
//! few others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use serde_json::{Value, json};
use smol::Timer;
use smol::io::AsyncReadExt;
use smol::net::TcpStream;
use swim_core::{Member, Name, Node};
use swim_talk::{LockSettings, VoterState};

use super::Agent;
use super::keys::response_text;
use super::voters::{NodeLocks, strays};
use crate::adapter::own_name;
use crate::clock::{self, Skew, skew};
use crate::registers::VERSION;
use crate::reports::messages::QueryReply;
use crate::tasks::{self, timeout};
use crate::trouble::{EXITED, Silence, SilentMembers, Trouble, TroubleKind};

/// Internal query for the [`View`] of a member, or with the payload [`NAMES`] for the names of the members that it
/// considers alive.
pub(crate) const VIEW: &str = "_serf_view";
pub(crate) const NAMES: &str = "names";
/// Payload of [`VIEW`] that asks for the failed members.
const FAILURES: &str = "failures";
/// Interval for checking whether a new node has a peer that it can ask for failed members.
const INHERIT_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum size of the troubles in a response in bytes, so that it fits a datagram.
const TROUBLES_MAX: usize = 800;
/// Digits of the operator's public key in a response.
const OPERATOR_DIGITS: usize = 16;

/// Interval for comparing this node with others.
const COMPARE_INTERVAL: Duration = Duration::from_secs(10);
const COMPARE_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of members that each node queries. They follow it in the order of names, so the load is equal on all members.
const COMPARED_MEMBERS: usize = 3;
/// Number of members that must miss this node before it counts as unreachable. A single one may be at fault itself.
const WITNESSES_MIN: usize = 2;

/// The cluster as one member sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct View {
    /// Fingerprint of the key that seals its frames.
    pub(crate) key: Option<String>,
    /// Start of the public key that signed its identity.
    pub(crate) operator: Option<String>,
    /// Hash of the members that it considers alive, independent of their order.
    pub(crate) alive: u64,
    /// Its date in milliseconds since 1970.
    pub(crate) time: Option<u64>,
    pub(crate) troubles: Vec<RemoteTrouble>,
    /// State of its lock voter, while holders cannot count on it.
    pub(crate) voter: Option<RemoteVoter>,
    /// Names of all lock voters in its settings.
    pub(crate) voters: Vec<String>,
    /// The lease in its settings, in milliseconds, if it has voters.
    pub(crate) lease: Option<u64>,
}

/// The state that a lock voter reports. It travels in words.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RemoteVoter {
    Known(VoterState),
    /// The words of another release.
    Unknown(String),
}

impl RemoteVoter {
    fn read(words: String) -> Self {
        use VoterState::{Mismatch, Recovering, Silent, Starting, Unwritable, WithoutLocks};
        let states = [Starting, Recovering, Unwritable, Mismatch, WithoutLocks, Silent];
        states.into_iter().find(|state| state.to_string() == words).map_or(Self::Unknown(words), Self::Known)
    }
}

impl fmt::Display for RemoteVoter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Known(state) => state.fmt(f),
            Self::Unknown(words) => f.write_str(words),
        }
    }
}

/// A trouble that another member reports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RemoteTrouble {
    /// A member of a later release may send an unknown kind.
    pub(crate) kind: String,
    pub(crate) member: String,
    pub(crate) what: String,
    pub(crate) cause: String,
}

impl RemoteTrouble {
    pub(crate) fn known_kind(&self) -> Option<TroubleKind> {
        TroubleKind::find(&self.kind)
    }

    pub(crate) fn is_advisory(&self) -> bool {
        self.known_kind().is_some_and(TroubleKind::is_advisory)
    }

    /// Whether the process of its member was seen to end. That travels in words.
    pub(crate) fn is_exit(&self) -> bool {
        self.cause == EXITED && self.known_kind() == Some(TroubleKind::Failed)
    }
}

impl From<Trouble> for RemoteTrouble {
    fn from(Trouble { kind, member, what, cause, .. }: Trouble) -> Self {
        Self { kind: kind.as_str().into(), member, what, cause }
    }
}

impl View {
    /// Returns the view of a node, without its key and its date.
    pub(crate) fn new(
        node: &Node,
        mut troubles: Vec<Trouble>,
        locks: Option<&LockSettings>,
        unready_voter: Option<VoterState>,
    ) -> Self {
        // The space is limited, and the member that asks usually knows the failed members.
        troubles.sort_by_key(|trouble| (trouble.kind.is_advisory(), trouble.kind == TroubleKind::Failed));
        // Each member knows the lossy ones itself.
        troubles.retain(|trouble| trouble.kind != TroubleKind::Lossy);
        let operator = node.keyring().identity().map(|identity| identity.operator().to_string());
        Self {
            key: None,
            operator: operator.map(|key| key.chars().take(OPERATOR_DIGITS).collect()),
            alive: hash_of_members(node),
            time: None,
            troubles: troubles.into_iter().map(RemoteTrouble::from).collect(),
            voter: unready_voter.map(RemoteVoter::Known),
            voters: locks.map(voter_names).unwrap_or_default(),
            lease: locks.map(lease_in_millis),
        }
    }

    /// Returns `None` if the member does not support the query.
    pub(crate) fn read(response: &[u8]) -> Option<Self> {
        let view: Value = serde_json::from_str(response_text(response)?).ok()?;
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let trouble = |fields: &Value| {
            let optional = |index: usize| text(&fields[index]).unwrap_or_default();
            Some(RemoteTrouble {
                kind: text(&fields[0])?,
                member: text(&fields[1])?,
                what: optional(2),
                cause: optional(3),
            })
        };
        Some(Self {
            key: text(&view["key"]),
            operator: text(&view["operator"]),
            alive: view["alive"].as_u64()?,
            time: view["time"].as_u64(),
            troubles: view["troubles"].as_array()?.iter().filter_map(trouble).collect(),
            voter: text(&view["voter"]).map(RemoteVoter::read),
            voters: view["voters"].as_array().into_iter().flatten().filter_map(text).collect(),
            lease: view["lease"].as_u64(),
        })
    }

    pub(crate) fn to_json(&self) -> String {
        let mut bytes_left = TROUBLES_MAX;
        let mut troubles = Vec::new();
        for trouble in &self.troubles {
            let RemoteTrouble { kind, member, what, cause } = trouble;
            let fields = json!([kind, member, what, cause]);
            if let Some(left) = bytes_left.checked_sub(fields.to_string().len()) {
                bytes_left = left;
                troubles.push(fields);
            }
        }
        let Self { key, operator, alive, time, voter, voters, lease, .. } = self;
        let view = json!({
            "key": key,
            "operator": operator,
            "alive": alive,
            "time": time,
            "troubles": troubles,
            "voter": voter.as_ref().map(RemoteVoter::to_string),
            "voters": voters,
            "lease": lease,
        });
        view.to_string()
    }
}

/// Reads the names of the members that another one considers alive.
pub(crate) fn read_names(response: &[u8]) -> Option<BTreeSet<String>> {
    let names: Value = serde_json::from_str(response_text(response)?).ok()?;
    Some(names.as_array()?.iter().filter_map(|name| name.as_str().map(str::to_owned)).collect())
}

impl Agent {
    /// Returns the response to [`VIEW`].
    pub(super) fn view(&self, payload: &str) -> String {
        if payload == NAMES {
            let names = |node: &Node| node.members().map(|member| member.name().as_str()).collect::<Value>();
            return self.handle.with_node(names).to_string();
        }
        if payload == FAILURES {
            let now = self.handle.now();
            return self.handle.with_node(|node| self.troubles.departures().export(node, now)).to_string();
        }
        let troubles = self.troubles.now();
        let settings = self.locks.as_ref().map(|node| node.locks.settings());
        let voter = self.locks.as_ref().and_then(NodeLocks::unready_voter);
        let view = self.handle.with_node(|node| View::new(node, troubles, settings, voter));
        View { key: self.fingerprints().into_iter().next(), time: Some(clock::now()), ..view }.to_json()
    }

    /// Returns the members among these whose settings of locks differ from this node's, or this node if most of them do.
    async fn lock_strays(&self, mut views: BTreeMap<Name, View>) -> Vec<Trouble> {
        let Some(locks) = self.locks.as_ref().map(|node| node.locks.settings()) else { return Vec::new() };
        let (own, voters) = (own_name(&self.handle), voter_names(locks));
        views.retain(|_, view| !view.voters.is_empty());
        // One other member does not tell who strays. The voters are not always asked, because all nodes would load them.
        let mut others = locks.voters().to_vec();
        others.retain(|voter| views.len() < 2 && *voter != own && !views.contains_key(voter));
        if !others.is_empty()
            && let Ok(answers) = self.messages.ask(VIEW, b"", COMPARE_TIMEOUT, is_one_of(&others))
        {
            while let Some((from, reply)) = answers.next().await {
                let QueryReply::Answer(response) = reply else { continue };
                views.extend(
                    View::read(&response).filter(|view| !view.voters.is_empty()).map(|view| (from, view)),
                );
            }
        }
        let differs = |view: &View| {
            view.voters != voters || view.lease.is_some_and(|lease| lease != lease_in_millis(locks))
        };
        let differing: Vec<_> =
            views.iter().filter(|(_, view)| differs(view)).map(|(name, _)| name.to_string()).collect();
        let agreeing = 1 + views.len() - differing.len();
        strays(own.as_str(), differing, agreeing)
    }
}

fn voter_names(locks: &LockSettings) -> Vec<String> {
    locks.voters().iter().map(Name::to_string).collect()
}

fn lease_in_millis(locks: &LockSettings) -> u64 {
    u64::try_from(locks.lease().as_millis()).unwrap_or(u64::MAX)
}

/// Returns the value for [`View::alive`].
fn hash_of_members(node: &Node) -> u64 {
    let ids = node.members().map(|member| u64::from_be_bytes(*member.name().id().as_bytes()));
    ids.fold(0, |hash, id| hash ^ id)
}

fn is_one_of(names: &[Name]) -> impl Fn(&Member<'_>) -> bool + use<> {
    let names = names.to_vec();
    move |member| names.contains(member.name())
}

/// Asks a few members which others have failed before this node started, until one of them responds.
pub(super) async fn inherit_failures(agent: Arc<Agent>) {
    let (mut has_response, mut pause) = (false, INHERIT_INTERVAL);
    while !has_response {
        Timer::after(pause).await;
        let queried = agent.handle.with_node(members_to_compare);
        if queried.is_empty() {
            continue;
        }
        pause = COMPARE_INTERVAL.min(pause * 2);
        let answers = agent.messages.ask(VIEW, FAILURES.as_bytes(), COMPARE_TIMEOUT, is_one_of(&queried));
        let Ok(answers) = answers else { continue };
        while let Some((_, reply)) = answers.next().await {
            let QueryReply::Answer(response) = reply else { continue };
            has_response = true;
            if let Some(Ok(failures)) = response_text(&response).map(serde_json::from_str) {
                agent.troubles.departures().inherit(&failures, agent.handle.now());
            }
        }
    }
}

/// Finds out whether TCP reaches a few other members, whether they consider this node alive, and whether their clocks
/// and their settings of locks agree, until the process ends.
pub(super) async fn compare_with_others(agent: Arc<Agent>) {
    let mut silent_members = SilentMembers::default();
    let mut hashes = BTreeMap::<Name, u64>::new();
    let mut witnesses = Witnesses::default();
    loop {
        Timer::after(COMPARE_INTERVAL).await;
        let queried = agent.handle.with_node(members_to_compare);
        let answers = agent.messages.ask(VIEW, b"", COMPARE_TIMEOUT, is_one_of(&queried));
        let Some(answers) = answers.ok().filter(|_| !queried.is_empty()) else {
            silent_members = SilentMembers::default();
            agent.troubles.set_comparison(Vec::new());
            continue;
        };
        let (mut clocks, mut views) = (Vec::new(), BTreeMap::new());
        let mut is_beside_unreachable = false;
        let earlier_hashes = std::mem::take(&mut hashes);
        let mut silent: BTreeSet<_> = queried.iter().cloned().collect();
        let (asked_at, mut quickest) = (agent.handle.now(), None);
        while let Some((from, said)) = answers.next().await {
            quickest.get_or_insert(agent.handle.now().since(asked_at));
            silent.remove(&from);
            if let QueryReply::Answer(response) = said
                && let Some(view) = View::read(&response)
            {
                hashes.insert(from.clone(), view.alive);
                is_beside_unreachable |= view.troubles.iter().any(|trouble| {
                    trouble.kind == TroubleKind::Unreachable.as_str() && trouble.member == from.as_str()
                });
                clocks.extend(view.time.map(|time| (from.clone(), time)));
                views.insert(from, view);
            }
        }
        let own = own_name(&agent.handle).to_string();
        let mut found = wrong_clocks(&clocks, &own);
        found.extend(agent.lock_strays(views).await);
        let silent = test_connections(&agent, silent).await;
        found.extend(silent_members.update(&own, queried.len(), quickest, silent));
        // A list that still changes is being gossiped, and lists of large clusters are expensive to fetch.
        let own_hash = agent.handle.with_node(hash_of_members);
        let differing = hashes
            .iter()
            .filter(|(name, hash)| **hash != own_hash && earlier_hashes.get(*name) == Some(*hash));
        let differing: Vec<_> = differing.map(|(name, _)| name.clone()).collect();
        found.extend(witnesses.check(&agent, differing, is_beside_unreachable).await);
        agent.troubles.set_comparison(found);
    }
}

/// Connects to each of these members that is still alive. A node greets each new connection at once, so this also
/// succeeds where responses wait behind other traffic.
async fn test_connections(agent: &Agent, members: BTreeSet<Name>) -> Vec<(Name, Silence)> {
    let mut tests = Vec::new();
    for name in members {
        let addr_if_live = |node: &Node| Some(node.members().find(|member| *member.name() == name)?.addr());
        let Some(addr) = agent.handle.with_node(addr_if_live) else { continue };
        let greeting = async move {
            let addr = addr.as_ip().ok_or(io::ErrorKind::Unsupported)?;
            TcpStream::connect(addr).await?.read_exact(&mut [0]).await
        };
        tests.push((name, tasks::spawn(timeout(COMPARE_TIMEOUT, greeting))));
    }
    let mut results = Vec::new();
    for (name, test) in tests {
        results.push((name, if test.await.is_ok() { Silence::Connects } else { Silence::NoConnection }));
    }
    results
}

/// Members that responded to this node in the last round, but did not consider it alive. Behind a NAT the node has no
/// other evidence: its probes succeed, and suspicions are sent to its advertised address.
#[derive(Default)]
struct Witnesses(Vec<Name>);

impl Witnesses {
    /// Returns a trouble if several members miss this node for two rounds. The lists of those in `differing` have
    /// differed that long already.
    ///
    /// The compared members may be behind the same NAT. So a few random members are asked, too, if a list differs or
    /// `is_beside_unreachable`.
    async fn check(
        &mut self,
        agent: &Agent,
        differing: Vec<Name>,
        is_beside_unreachable: bool,
    ) -> Option<Trouble> {
        let mut known = std::mem::take(&mut self.0);
        known.truncate(COMPARED_MEMBERS);
        known.extend(differing);
        if known.is_empty() && !is_beside_unreachable {
            return None;
        }
        let mut asked = agent.handle.with_node(comparable_members);
        fastrand::shuffle(&mut asked);
        asked.truncate(2 * COMPARED_MEMBERS);
        asked.extend(known.iter().cloned());
        let answers = agent.messages.ask(VIEW, NAMES.as_bytes(), COMPARE_TIMEOUT, is_one_of(&asked)).ok()?;
        let own = own_name(&agent.handle);
        while let Some((from, reply)) = answers.next().await {
            if let QueryReply::Answer(response) = reply
                && read_names(&response).is_some_and(|names| !names.contains(own.as_str()))
            {
                self.0.push(from);
            }
        }
        let witnesses = self.0.iter().filter(|name| known.contains(name)).count();
        let addr = agent.handle.with_node(|node| node.local().addr().to_string());
        (witnesses >= WITNESSES_MIN)
            .then(|| Trouble::new(TroubleKind::Unreachable, own.as_str()).because(addr))
    }
}

/// Returns the members whose clocks differ from this node's, or this node if there are several and all differ.
fn wrong_clocks(clocks: &[(Name, u64)], own: &str) -> Vec<Trouble> {
    let now = clock::now();
    let trouble = |name: &str, skew: Skew| Trouble::new(TroubleKind::Clock, name).because(skew.in_words());
    let others = clocks.iter().filter_map(|(name, time)| Some(trouble(name.as_str(), skew(*time, now)?)));
    let others: Vec<_> = others.collect();
    match clocks {
        [(_, time), _, ..] if others.len() == clocks.len() => {
            skew(now, *time).map(|skew| trouble(own, skew)).into_iter().collect()
        }
        _ => others,
    }
}

/// Returns the other members whose release supports the query.
fn comparable_members(node: &Node) -> Vec<Name> {
    let own = node.local().name();
    let others = node.members().filter(|member| member.name() != own && member.register(VERSION).is_some());
    others.map(|member| member.name().clone()).collect()
}

/// Returns the next members in the order of names.
fn members_to_compare(node: &Node) -> Vec<Name> {
    let (own, mut names) = (node.local().name(), comparable_members(node));
    names.sort_unstable_by(|a, b| (a < own, a).cmp(&(b < own, b)));
    names.truncate(COMPARED_MEMBERS);
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_survives_a_round_trip_and_stays_small() {
        let trouble =
            |n| Trouble::new(TroubleKind::Failed, format!("db-{n}\n")).because("its host is down").into();
        let troubles = |count: usize| (0..count).map(trouble).collect();
        let mut view =
            View { key: Some("b9eb".into()), alive: u64::MAX, troubles: troubles(3), ..View::default() };
        (view.voters, view.lease) = (vec!["db-1".into()], Some(10_000));
        let read = |view: &View| View::read(&[&[1], view.to_json().as_bytes()].concat());
        assert_eq!(read(&view).as_ref(), Some(&view));
        view.troubles = troubles(1_000);
        assert!(view.to_json().len() < 1_000);
        assert!(read(&view).is_some_and(|read| view.troubles.starts_with(&read.troubles)));
    }

    #[test]
    fn the_state_of_a_voter_is_read_from_its_words() {
        let read = RemoteVoter::read("has no saved counter and waits for the other voters".into());
        assert_eq!(read, RemoteVoter::Known(VoterState::Recovering));
        assert_eq!(RemoteVoter::read("is resting".into()).to_string(), "is resting");
    }

    #[test]
    fn an_invalid_response_is_rejected() {
        for response in
            [&b""[..], b"\0this member does not support view", b"\x01", b"\x01{}", b"\x01\xff", b"\x01[[]]"]
        {
            assert_eq!(View::read(response), None, "{response:?}");
        }
        assert_eq!(read_names(b"\x01{}"), None);
        assert_eq!(read_names(b"\x01[\"a\",1,\"b\"]"), Some(["a".into(), "b".into()].into()));
    }
}
