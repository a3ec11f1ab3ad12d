//! Each member's view of its cluster. `swim check` compares those of all members, and each node compares its own with a
//! few others.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use smol::Timer;
use swim_core::{Member, Name, Node};

use super::Agent;
use super::keys::response_text;
use crate::adapter::own_name;
use crate::clock::{self, Skew, skew};
use crate::departures::{Failure, INHERITED_MAX};
use crate::registers::VERSION;
use crate::reports::messages::QueryReply;
use crate::trouble::{Trouble, TroubleKind};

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
/// Consecutive queries without a response after which TCP to a live member is considered blocked.
const MISSED_RESPONSES: u32 = 2;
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
    /// Its date in milliseconds since 1970. Early releases do not send it.
    pub(crate) time: Option<u64>,
    pub(crate) troubles: Vec<RemoteTrouble>,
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

impl From<Trouble> for RemoteTrouble {
    fn from(Trouble { kind, member, what, cause, .. }: Trouble) -> Self {
        Self { kind: kind.as_str().into(), member, what, cause }
    }
}

impl View {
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
        })
    }

    fn to_json(&self) -> String {
        let mut bytes_left = TROUBLES_MAX;
        let mut troubles = Vec::new();
        for RemoteTrouble { kind, member, what, cause } in &self.troubles {
            let fields = json!([kind, member, what, cause]);
            if let Some(left) = bytes_left.checked_sub(fields.to_string().len()) {
                bytes_left = left;
                troubles.push(fields);
            }
        }
        let Self { key, operator, alive, time, .. } = self;
        json!({"key": key, "operator": operator, "alive": alive, "time": time, "troubles": troubles})
            .to_string()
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
            let failures = self.handle.with_node(|node| self.troubles.departures().failures(node, now));
            return failures.iter().take(INHERITED_MAX).map(Failure::to_json).collect::<Value>().to_string();
        }
        let mut troubles = self.troubles.now();
        // The space is limited, and the member that asks usually knows the failed members.
        troubles.sort_by_key(|trouble| trouble.kind == TroubleKind::Failed);
        let operator = |node: &Node| {
            let key = node.keyring().identity()?.operator().to_string();
            Some(key.chars().take(OPERATOR_DIGITS).collect())
        };
        let view = View {
            key: self.fingerprints().into_iter().next(),
            operator: self.handle.with_node(operator),
            alive: self.handle.with_node(hash_of_members),
            time: Some(clock::now()),
            troubles: troubles.into_iter().map(RemoteTrouble::from).collect(),
        };
        view.to_json()
    }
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
            // Releases up to 0.4.0 respond with their view, which is not a list.
            if let Some(Ok(Value::Array(failures))) = response_text(&response).map(serde_json::from_str) {
                let failures = failures.iter().filter_map(Failure::from_json);
                agent.troubles.departures().inherit(failures, agent.handle.now());
            }
        }
    }
}

/// Finds out whether TCP reaches a few other members, whether they consider this node alive, and whether their clocks
/// agree, until the process ends.
pub(super) async fn compare_with_others(agent: Arc<Agent>) {
    let mut missed = BTreeMap::<Name, u32>::new();
    let mut hashes = BTreeMap::<Name, u64>::new();
    loop {
        Timer::after(COMPARE_INTERVAL).await;
        let queried = agent.handle.with_node(members_to_compare);
        let answers = agent.messages.ask(VIEW, b"", COMPARE_TIMEOUT, is_one_of(&queried));
        let Some(answers) = answers.ok().filter(|_| !queried.is_empty()) else {
            missed.clear();
            agent.troubles.set_comparison(Vec::new());
            continue;
        };
        let mut clocks = Vec::new();
        let earlier_hashes = std::mem::take(&mut hashes);
        let mut silent: BTreeMap<_, _> = queried
            .iter()
            .map(|name| (name.clone(), missed.get(name).map_or(1, |missed| missed + 1)))
            .collect();
        while let Some((from, said)) = answers.next().await {
            silent.remove(&from);
            if let QueryReply::Answer(response) = said
                && let Some(view) = View::read(&response)
            {
                hashes.insert(from.clone(), view.alive);
                clocks.extend(view.time.map(|time| (from, time)));
            }
        }
        let is_alive =
            |name: &Name| agent.handle.with_node(|node| node.members().any(|member| member.name() == name));
        let blocked: Vec<_> = silent
            .iter()
            .filter(|(name, missed)| **missed >= MISSED_RESPONSES && is_alive(name))
            .map(|(name, _)| Trouble::new(TroubleKind::TcpBlocked, name.as_str()))
            .collect();
        let own = own_name(&agent.handle).to_string();
        // If several members are queried and none can be reached, this node is at fault.
        let mut found = match blocked.len() > 1 && blocked.len() == queried.len() {
            true => vec![Trouble::new(TroubleKind::TcpBlocked, own)],
            false => blocked.into_iter().chain(wrong_clocks(&clocks, &own)).collect(),
        };
        // A list that still changes is being gossiped, and lists of large clusters are expensive to fetch.
        let own_hash = agent.handle.with_node(hash_of_members);
        let differing = hashes
            .iter()
            .filter(|(name, hash)| **hash != own_hash && earlier_hashes.get(*name) == Some(*hash));
        let differing: Vec<_> = differing.map(|(name, _)| name.clone()).collect();
        found.extend(check_own_presence(&agent, &differing).await);
        agent.troubles.set_comparison(found);
        missed = silent;
    }
}

/// Returns a trouble if these members respond to this node, but do not consider it alive. Behind a NAT the node has no
/// other evidence: its probes succeed, and suspicions are sent to its advertised address.
async fn check_own_presence(agent: &Agent, members: &[Name]) -> Option<Trouble> {
    if members.len() < WITNESSES_MIN {
        return None;
    }
    let answers = agent.messages.ask(VIEW, NAMES.as_bytes(), COMPARE_TIMEOUT, is_one_of(members)).ok()?;
    let own = own_name(&agent.handle);
    let mut witnesses = 0;
    while let Some((_, reply)) = answers.next().await {
        if let QueryReply::Answer(response) = reply
            && read_names(&response).is_some_and(|names| !names.contains(own.as_str()))
        {
            witnesses += 1;
        }
    }
    let addr = agent.handle.with_node(|node| node.local().addr().to_string());
    (witnesses >= WITNESSES_MIN).then(|| Trouble::new(TroubleKind::Unreachable, own.as_str()).because(addr))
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

/// Returns the next members in the order of names, of those whose release supports the query.
fn members_to_compare(node: &Node) -> Vec<Name> {
    let own = node.local().name();
    let others = node.members().filter(|member| member.name() != own && member.register(VERSION).is_some());
    let mut names: Vec<_> = others.map(|member| member.name().clone()).collect();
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
        let read = |view: &View| View::read(&[&[1], view.to_json().as_bytes()].concat());
        assert_eq!(read(&view).as_ref(), Some(&view));
        view.troubles = troubles(1_000);
        assert!(view.to_json().len() < 1_000);
        assert!(read(&view).is_some_and(|read| view.troubles.starts_with(&read.troubles)));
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
