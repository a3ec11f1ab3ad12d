//! Departed members, beyond what the node's table has: those that an operator has removed, and those that failed before
//! this node started.
//!
//! The protocol does not tell a new node about dead members. So a node asks its peers for them, or a rolling restart
//! would end the alert about a failed host.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value, json};
use serf_rpc::Status;
use swim_core::{Entry, Epoch, Fact, Incarnation, Instant, Member, Name, Node, Peer, State, ZONE};

use crate::registers::{MAINTENANCE, Maintenance, VERSION, is_tag};
use crate::sync::Mutex;

/// Maximum number of failures that a node passes on or inherits.
const INHERITED_MAX: usize = 256;
/// Maximum size of the registers of all those members together, in bytes. The latest failures keep theirs.
const REGISTER_BYTES_MAX: usize = 128 << 10;

/// Number of probe intervals within which a cluster of any size suspects a member that has stopped.
const DETECTION_INTERVALS: u32 = 10;

/// Address of members on a Unix socket, which Serf does not support.
pub(crate) const UNIX_SOCKET: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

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
    pub(crate) verdict: Verdict,
}

/// Knowledge about the cause of a failure, from least to most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Verdict {
    /// The member is silent. It may be on the other side of a partition.
    Unconfirmed,
    /// A majority has responded since, so the fault is with the member or its network.
    Confirmed,
    /// Its process has ended, and its host responded.
    Exited,
}

/// A failure that a peer has reported, with the registers that people see in lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Inherited {
    pub(crate) failure: Failure,
    pub(crate) registers: BTreeMap<String, String>,
}

impl Inherited {
    fn to_json(&self) -> Value {
        let Self { failure, registers } = self;
        json!({
            "name": failure.name.as_str(),
            "addr": failure.addr.map(|addr| addr.to_string()),
            "zone": failure.zone,
            "maintenance": failure.maintenance.as_ref().map(Maintenance::to_string),
            "age": failure.age.as_secs_f64(),
            "exited": failure.verdict == Verdict::Exited,
            "confirmed": failure.verdict != Verdict::Unconfirmed,
            "registers": registers,
        })
    }

    fn from_json(fields: &Value) -> Option<Self> {
        let verdict = match (fields["exited"] == true, fields["confirmed"] == true) {
            (true, _) => Verdict::Exited,
            (false, true) => Verdict::Confirmed,
            (false, false) => Verdict::Unconfirmed,
        };
        let failure = Failure {
            name: Name::new(fields["name"].as_str()?).ok()?,
            addr: fields["addr"].as_str().and_then(|addr| addr.parse().ok()),
            zone: fields["zone"].as_str().map(Into::into),
            maintenance: fields["maintenance"].as_str().and_then(Maintenance::read),
            age: Duration::try_from_secs_f64(fields["age"].as_f64()?).ok()?,
            verdict,
        };
        let registers = fields["registers"].as_object()?.iter();
        let registers =
            registers.filter_map(|(key, value)| Some((key.clone(), value.as_str()?.to_owned()))).collect();
        Some(Self { failure, registers })
    }
}

#[derive(Default)]
pub(crate) struct Departures {
    removed: Mutex<BTreeMap<Name, Removed>>,
    /// Failures that peers have reported, with the time of the report.
    inherited: Mutex<BTreeMap<Name, (Inherited, Instant)>>,
    /// Members of the node's table whose failure is [confirmed](Verdict::Confirmed), with the time of that failure.
    confirmed: Mutex<BTreeMap<Name, Instant>>,
    changes: AtomicU64,
}

/// An operator's removal of a member.
struct Removed {
    epoch: Epoch,
    incarnation: Incarnation,
    removal: Removal,
    /// Set while the member counts as alive. Unless it is suspected by then, the operator has named a running member.
    lapses_at: Option<Instant>,
}

impl Removed {
    /// Returns the removal, unless the member has restarted or refuted its failure since.
    fn of(&self, member: &Peer) -> Option<Removal> {
        (member.epoch == self.epoch && member.incarnation <= self.incarnation).then_some(self.removal)
    }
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
    pub(crate) fn remove(&self, node: &Node, name: &str, prune: bool, now: Instant) -> Option<Fact> {
        let removal = if prune { Removal::Pruned } else { Removal::Left };
        let inherited = self.inherited_entry(name);
        self.retain_inherited(|failure, _| failure.name.as_str() != name);
        let Some(member) = node.member(name) else { return Some(removal.fact(inherited?.peer)) };
        let peer = member.to_peer();
        let before = self.status_of(&peer)?;
        let is_gone = matches!(peer.state, State::Dead | State::Left);
        if is_gone && !prune && before != Status::Failed {
            return None;
        }
        let mut all = self.removed.lock();
        // Bounded by the number of members that the node remembers.
        all.retain(|name, _| node.member(name.as_str()).is_some());
        let lapses_at =
            (peer.state == State::Alive).then(|| now + node.config().probe_interval * DETECTION_INTERVALS);
        all.insert(
            peer.name.clone(),
            Removed { epoch: peer.epoch, incarnation: peer.incarnation, removal, lapses_at },
        );
        self.changes.fetch_add(1, Ordering::Relaxed);
        is_gone.then(|| removal.fact(peer))
    }

    /// Drops the removal of a member that has been running for long after it.
    pub(crate) fn on_suspected(&self, member: &Name, now: Instant) {
        let mut all = self.removed.lock();
        if all.get_mut(member).and_then(|removed| removed.lapses_at.take()).is_some_and(|at| at < now) {
            all.remove(member);
        }
    }

    /// Returns the event that follows the failure of a member that was removed before it was declared dead.
    pub(crate) fn on_failed(&self, node: &Node, member: &Peer, now: Instant) -> Option<Fact> {
        // An exit is detected without a suspicion.
        self.on_suspected(&member.name, now);
        // The node revokes the dismissal of a member from which it has heard since.
        if node.member(member.name.as_str()).is_some_and(|it| it.state() == State::Dead && !it.is_dismissed())
        {
            self.removed.lock().remove(&member.name);
        }
        let removal = self.removed.lock().get(&member.name)?.of(member)?;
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
        match self.removed.lock().get(&member.name).and_then(|removed| removed.of(member)) {
            Some(Removal::Pruned) => None,
            Some(Removal::Left) => Some(Status::Left),
            None if member.state == State::Left => Some(Status::Left),
            None => Some(Status::Failed),
        }
    }

    /// Records that a partition cannot explain the failure of a member.
    pub(crate) fn confirm(&self, node: &Node, name: &Name) {
        if let Some((inherited, _)) = self.inherited.lock().get_mut(name) {
            inherited.failure.verdict = Verdict::Confirmed;
        }
        let mut confirmed = self.confirmed.lock();
        // Bounded by the number of members that the node remembers.
        confirmed.retain(|name, _| node.member(name.as_str()).is_some());
        confirmed.extend(node.member(name.as_str()).map(|member| (name.clone(), member.since())));
    }

    /// Returns the latest failures for a peer that has just started.
    pub(crate) fn export(&self, node: &Node, now: Instant) -> Value {
        let mut bytes_left = REGISTER_BYTES_MAX;
        let mut exported = Vec::new();
        for failure in self.failures(node, now).into_iter().take(INHERITED_MAX) {
            let mut registers = match node.member(failure.name.as_str()) {
                Some(member) => listed_registers(&member),
                None => self
                    .inherited
                    .lock()
                    .get(&failure.name)
                    .map(|(it, _)| it.registers.clone())
                    .unwrap_or_default(),
            };
            limit_registers(&mut registers, &mut bytes_left);
            exported.push(Inherited { failure, registers }.to_json());
        }
        exported.into()
    }

    /// Adds the failures that a peer has [exported](Self::export).
    pub(crate) fn inherit(&self, exported: &Value, now: Instant) {
        let mut bytes_left = REGISTER_BYTES_MAX;
        let mut all = self.inherited.lock();
        for mut inherited in exported.as_array().into_iter().flatten().filter_map(Inherited::from_json) {
            // Several peers respond, and one of them may know more than another.
            if let Some((known, _)) = all.remove(&inherited.failure.name) {
                inherited.failure.verdict = inherited.failure.verdict.max(known.failure.verdict);
                inherited.registers.extend(known.registers);
            }
            if all.len() < INHERITED_MAX {
                limit_registers(&mut inherited.registers, &mut bytes_left);
                all.insert(inherited.failure.name.clone(), (inherited, now));
                self.changes.fetch_add(1, Ordering::Relaxed);
            }
        }
    }

    /// Returns the failures that only peers have seen. Each ends when its member returns, or when they forget it.
    pub(crate) fn inherited(&self, node: &Node, now: Instant) -> Vec<Inherited> {
        self.read_inherited(node, now, |failure, registers| Inherited {
            failure,
            registers: registers.clone(),
        })
    }

    /// Returns a member whose failure only peers have seen. Its epoch and incarnation are unknown.
    pub(crate) fn inherited_entry(&self, name: &str) -> Option<Entry> {
        let all = self.inherited.lock();
        let (Inherited { failure, registers }, _) = all.get(name)?;
        let peer = Peer {
            name: failure.name.clone(),
            addr: failure.addr.unwrap_or(UNIX_SOCKET).into(),
            epoch: Epoch::default(),
            incarnation: Incarnation::default(),
            state: State::Dead,
        };
        let registers = registers.iter().map(|(key, value)| (key.as_str().into(), value.as_bytes().into()));
        Some(Entry { peer, registers: registers.collect() })
    }

    fn read_inherited<T>(
        &self,
        node: &Node,
        now: Instant,
        read: impl Fn(Failure, &BTreeMap<String, String>) -> T,
    ) -> Vec<T> {
        let age = |failure: &Failure, at: Instant| failure.age.saturating_add(now.since(at));
        self.retain_inherited(|failure, at| {
            node.member(failure.name.as_str()).is_none()
                && !node.keyring().is_banned(failure.name.id())
                && age(failure, at) < node.config().tombstone
        });
        let mut all = Vec::new();
        for (Inherited { failure, registers }, at) in self.inherited.lock().values() {
            all.push(read(Failure { age: age(failure, *at), ..failure.clone() }, registers));
        }
        all
    }

    fn retain_inherited(&self, is_kept: impl Fn(&Failure, Instant) -> bool) {
        let mut inherited = self.inherited.lock();
        let before = inherited.len();
        inherited.retain(|_, (inherited, at)| is_kept(&inherited.failure, *at));
        self.changes.fetch_add(u64::from(inherited.len() < before), Ordering::Relaxed);
    }

    /// Returns all failures, the latest first.
    pub(crate) fn failures(&self, node: &Node, now: Instant) -> Vec<Failure> {
        let mut failures = self.read_inherited(node, now, |failure, _| failure);
        for member in node.departed() {
            if self.has_failed(&member) && !node.keyring().is_banned(member.name().id()) {
                failures.push(Failure {
                    name: member.name().clone(),
                    addr: member.addr().as_ip(),
                    zone: member.zone().map(Into::into),
                    maintenance: Maintenance::of(&member),
                    age: now.since(member.since()),
                    verdict: self.verdict_of(&member),
                });
            }
        }
        failures.sort_by_key(|failure| failure.age);
        failures
    }

    fn verdict_of(&self, member: &Member<'_>) -> Verdict {
        if member.has_exited() {
            Verdict::Exited
        } else if self.confirmed.lock().get(member.name()) == Some(&member.since()) {
            Verdict::Confirmed
        } else {
            Verdict::Unconfirmed
        }
    }
}

/// Returns the tags and the version of a member.
fn listed_registers(member: &Member<'_>) -> BTreeMap<String, String> {
    let listed = member.listed_registers().filter(|(key, _)| is_tag(key) || *key == VERSION);
    listed.map(|(key, value)| (key.into(), String::from_utf8_lossy(value).into())).collect()
}

/// Subtracts the size of the registers from `bytes_left`. If they do not fit, only zone and maintenance stay.
fn limit_registers(registers: &mut BTreeMap<String, String>, bytes_left: &mut usize) {
    match bytes_left.checked_sub(registers.iter().map(|(key, value)| key.len() + value.len()).sum()) {
        Some(left) => *bytes_left = left,
        None => registers.retain(|key, _| [ZONE, MAINTENANCE].contains(&&**key)),
    }
}
