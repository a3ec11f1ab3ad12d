//! Departed members, beyond what the node's table has: those that an operator has removed, and those that failed before
//! this node started.
//!
//! The protocol does not tell a new node about dead members. So a node asks its peers for them, or a rolling restart
//! would end the alert about a failed host.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use serf_rpc::Status;
use swim_core::{Epoch, Fact, Instant, Member, Name, Node, Peer, State};

use crate::registers::Maintenance;
use crate::sync::Mutex;

/// Maximum number of failures that a node passes on or inherits.
pub(crate) const INHERITED_MAX: usize = 256;

/// A member that has failed, and was neither removed nor banned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Failure {
    pub(crate) name: Name,
    /// `None` for a Unix socket.
    pub(crate) addr: Option<SocketAddr>,
    pub(crate) zone: Option<String>,
    pub(crate) maintenance: Option<Maintenance>,
    /// Time since it was declared dead.
    pub(crate) age: Duration,
}

impl Failure {
    fn of(member: &Member<'_>, now: Instant) -> Self {
        Self {
            name: member.name().clone(),
            addr: member.addr().as_ip(),
            zone: member.zone().map(Into::into),
            maintenance: Maintenance::of(member),
            age: now.since(member.since()),
        }
    }

    pub(crate) fn to_json(&self) -> Value {
        json!({
            "name": self.name.as_str(),
            "addr": self.addr.map(|addr| addr.to_string()),
            "zone": self.zone,
            "maintenance": self.maintenance.as_ref().map(Maintenance::to_string),
            "age": self.age.as_secs_f64(),
        })
    }

    pub(crate) fn from_json(fields: &Value) -> Option<Self> {
        Some(Self {
            name: Name::new(fields["name"].as_str()?).ok()?,
            addr: fields["addr"].as_str().and_then(|addr| addr.parse().ok()),
            zone: fields["zone"].as_str().map(Into::into),
            maintenance: fields["maintenance"].as_str().and_then(Maintenance::read),
            age: Duration::try_from_secs_f64(fields["age"].as_f64()?).ok()?,
        })
    }
}

#[derive(Default)]
pub(crate) struct Departures {
    /// Removed members with their epoch. After a restart, a member has a later epoch and is listed again.
    removed: Mutex<BTreeMap<Name, (Epoch, Removal)>>,
    /// Failures that peers have reported, with the time of the report.
    inherited: Mutex<BTreeMap<Name, (Failure, Instant)>>,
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

impl Departures {
    /// Removes a member, and returns the event for subscribers. A member that is still considered alive, such as one
    /// that was killed a moment ago, is removed once it is [declared dead](Self::on_failed).
    pub(crate) fn remove(&self, node: &Node, name: &str, prune: bool) -> Option<Fact> {
        self.retain_inherited(|failure, _| failure.name.as_str() != name);
        let peer = node.member(name)?.to_peer();
        let before = self.status_of(&peer)?;
        let removal = if prune { Removal::Pruned } else { Removal::Left };
        let is_gone = matches!(peer.state, State::Dead | State::Left);
        if is_gone && !prune && before != Status::Failed {
            return None;
        }
        let mut all = self.removed.lock();
        // Bounded by the number of members that the node remembers.
        all.retain(|name, _| node.member(name.as_str()).is_some());
        all.insert(peer.name.clone(), (peer.epoch, removal));
        self.changes.fetch_add(1, Ordering::Relaxed);
        is_gone.then(|| removal.fact(peer))
    }

    /// Returns the event that follows the failure of a member that was removed before it was declared dead.
    pub(crate) fn on_failed(&self, member: &Peer) -> Option<Fact> {
        let all = self.removed.lock();
        let (_, removal) = all.get(&member.name).filter(|(epoch, _)| *epoch == member.epoch)?;
        Some(removal.fact(member.clone()))
    }

    /// Number of changes. Caches use it as a version.
    pub(crate) fn changes(&self) -> u64 {
        self.changes.load(Ordering::Relaxed)
    }

    /// Whether a member has failed and was not removed.
    pub(crate) fn has_failed(&self, member: &Member<'_>) -> bool {
        member.state() == State::Dead && self.status_of(&member.to_peer()) == Some(Status::Failed)
    }

    /// Returns the status to list for a dead or left member, or `None` if it was pruned.
    pub(crate) fn status_of(&self, member: &Peer) -> Option<Status> {
        let all = self.removed.lock();
        match all.get(&member.name) {
            Some((epoch, removal)) if *epoch == member.epoch => {
                (*removal == Removal::Left).then_some(Status::Left)
            }
            _ if member.state == State::Left => Some(Status::Left),
            _ => Some(Status::Failed),
        }
    }

    /// Adds failures that a peer has reported.
    pub(crate) fn inherit(&self, failures: impl Iterator<Item = Failure>, now: Instant) {
        let mut inherited = self.inherited.lock();
        for failure in failures {
            if inherited.len() < INHERITED_MAX {
                inherited.insert(failure.name.clone(), (failure, now));
                self.changes.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Returns the failures that only peers have seen. Each ends when its member returns, or when they forget it.
    pub(crate) fn inherited(&self, node: &Node, now: Instant) -> Vec<Failure> {
        let age = |failure: &Failure, at: Instant| failure.age.saturating_add(now.since(at));
        self.retain_inherited(|failure, at| {
            node.member(failure.name.as_str()).is_none()
                && !node.keyring().is_banned(failure.name.id())
                && age(failure, at) < node.config().tombstone
        });
        let inherited = self.inherited.lock();
        inherited
            .values()
            .map(|(failure, at)| Failure { age: age(failure, *at), ..failure.clone() })
            .collect()
    }

    fn retain_inherited(&self, is_kept: impl Fn(&Failure, Instant) -> bool) {
        let mut inherited = self.inherited.lock();
        let before = inherited.len();
        inherited.retain(|_, (failure, at)| is_kept(failure, *at));
        self.changes.fetch_add(u64::from(inherited.len() < before), Ordering::Relaxed);
    }

    /// Returns all failures, the latest first.
    pub(crate) fn failures(&self, node: &Node, now: Instant) -> Vec<Failure> {
        let mut failures = self.inherited(node, now);
        for member in node.departed() {
            if self.has_failed(&member) && !node.keyring().is_banned(member.name().id()) {
                failures.push(Failure::of(&member, now));
            }
        }
        failures.sort_by_key(|failure| failure.age);
        failures
    }
}
