//! The member table of each node as its application sees it, the changes from call to call, and the true state of every
//! member to compare them with.

use std::collections::BTreeMap;
use std::fmt;

use swim_core::{
    Addr, ClusterId, Epoch, Event, Fact, Incarnation, Instant, Member, MemberId, Name, Node, Peer, State,
};

use super::step::Input;
use super::wire::value_hash;
use super::{Map, Set};

/// Member table of one node, with the dead and left members that it remembers.
pub(super) type Table = Map<Name, Row>;

/// One member in the table of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) version: Version,
    pub(super) state: State,
    pub(super) addr: Addr,
    pub(super) registers: BTreeMap<String, Vec<u8>>,
}

/// Version of an update about a member, which only that member raises. The epoch counts before the incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Version {
    pub(super) epoch: Epoch,
    pub(super) incarnation: Incarnation,
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.incarnation)
    }
}

impl Row {
    /// The member is alive or suspect.
    pub(super) fn is_live(&self) -> bool {
        self.state <= State::Suspect
    }

    /// A row without registers, which events do not carry.
    pub(super) fn of_peer(peer: &Peer) -> Self {
        Self {
            version: Version { epoch: peer.epoch, incarnation: peer.incarnation },
            state: peer.state,
            addr: peer.addr.clone(),
            registers: BTreeMap::new(),
        }
    }

    fn of(member: &Member<'_>) -> Self {
        Self {
            version: Version { epoch: member.epoch(), incarnation: member.incarnation() },
            state: member.state(),
            addr: member.addr().clone(),
            registers: with_events(member).map(|(key, value)| (key.to_owned(), value.to_owned())).collect(),
        }
    }

    /// Compares without an allocation, because most rows are equal at most calls.
    fn equals(&self, member: &Member<'_>) -> bool {
        let registers = self.registers.iter().map(|(key, value)| (key.as_str(), value.as_slice()));
        self.version == (Version { epoch: member.epoch(), incarnation: member.incarnation() })
            && self.state == member.state()
            && self.addr == member.addr()
            && registers.eq(with_events(member))
    }
}

/// Returns the registers whose changes are events.
fn with_events<'a>(member: &Member<'a>) -> impl Iterator<Item = (&'a str, &'a [u8])> {
    member.registers().filter(|(key, _)| *key != "talk/store")
}

/// A row that was added, changed or removed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) subject: Name,
    pub(super) before: Option<Row>,
    pub(super) after: Option<Row>,
}

/// Copy of a node's member table, updated after each call.
#[derive(Debug)]
pub(super) struct View {
    name: Name,
    id: MemberId,
    cluster: ClusterId,
    table: Table,
    changes: Vec<Change>,
    /// The node's counters of changes at the last update.
    counters: [u64; 3],
    /// Number of updates since the whole table was compared.
    partial_updates: u32,
    /// Time of the first of these updates that may have missed a change.
    stale_since: Option<Instant>,
    /// Highest reading of the host's clock, without commands.
    clock: Instant,
    /// Highest reading of the host's clock.
    latest: Instant,
    /// The node's last deadline.
    due: Option<Instant>,
}

/// After so many updates by events alone the whole table is compared, which finds a change without an event.
const PARTIAL_UPDATES_MAX: u32 = 32;
/// Tables up to this size are compared as a whole after every change: it costs little and finds missing events at once.
const SMALL_TABLE: usize = 128;

impl View {
    pub(super) fn new(node: &Node, cluster_of: impl Fn(&Name) -> ClusterId) -> Self {
        let name = node.local().name().clone();
        Self {
            cluster: cluster_of(&name),
            id: name.id(),
            name,
            table: Table::default(),
            changes: Vec::new(),
            counters: [0; 3],
            partial_updates: 0,
            stale_since: None,
            clock: Instant::ZERO,
            latest: Instant::ZERO,
            due: None,
        }
    }

    /// Records a call at this reading of the clock, and the deadline after it. Returns the time as the node knows it, and
    /// whether the call was later than the previous deadline.
    pub(super) fn update_clock(
        &mut self,
        clock: Instant,
        input: Input,
        due: Option<Instant>,
    ) -> (Instant, bool) {
        let now = clock.max(self.clock);
        self.latest = self.latest.max(now);
        if input != Input::Command {
            self.clock = now;
        }
        let is_late = std::mem::replace(&mut self.due, due).is_some_and(|due| now > due);
        (now, is_late)
    }

    pub(super) fn latest(&self) -> Instant {
        self.latest
    }

    pub(super) fn name(&self) -> &Name {
        &self.name
    }

    pub(super) fn id(&self) -> MemberId {
        self.id
    }

    pub(super) fn cluster(&self) -> ClusterId {
        self.cluster
    }

    pub(super) fn table(&self) -> &Table {
        &self.table
    }

    /// Changes of the last update.
    pub(super) fn changes(&self) -> &[Change] {
        &self.changes
    }

    /// Earliest time of a change without an event among them, if that may be before the last call.
    pub(super) fn stale_since(&self) -> Option<Instant> {
        self.stale_since
    }

    /// Updates the table after a call that caused these events.
    pub(super) fn update(&mut self, node: &Node, events: &[Event]) {
        self.changes.clear();
        if self.partial_updates == 0 {
            self.stale_since = None;
        }
        let stats = node.stats();
        let counters = [node.version(), stats.claims_adopted, stats.registers_adopted];
        let has_lagged = events.iter().any(|event| matches!(event.fact, Fact::Lagged { .. }));
        let has_all_events = node.version() == self.counters[0] + events.len() as u64 && !has_lagged;
        let has_changed = counters != self.counters;
        let events_suffice = !has_changed || self.table.len() > SMALL_TABLE && has_all_events;
        self.counters = counters;
        if events_suffice && self.partial_updates < PARTIAL_UPDATES_MAX && !self.table.is_empty() {
            self.partial_updates += 1;
            if has_changed {
                self.stale_since.get_or_insert(self.clock);
            }
            for name in events.iter().filter_map(|event| event.fact.member()) {
                match node.member(name.as_str()) {
                    Some(member) => self.update_row(&member),
                    None => self.remove_missing(node),
                }
            }
        } else {
            self.partial_updates = 0;
            self.update_all(node);
        }
    }

    fn update_all(&mut self, node: &Node) {
        let mut count = 0;
        for member in node.members().chain(node.departed()) {
            count += 1;
            self.update_row(&member);
        }
        // A node that has left lists itself neither as a live member nor as a departed one.
        if node.member(self.name.as_str()).is_some_and(|member| member.state() > State::Suspect) {
            count += 1;
            self.update_row(&node.local());
        }
        if count < self.table.len() {
            self.remove_missing(node);
        }
    }

    fn update_row(&mut self, member: &Member<'_>) {
        if self.table.get(member.name()).is_some_and(|row| row.equals(member)) {
            return;
        }
        let after = Row::of(member);
        let before = self.table.insert(member.name().clone(), after.clone());
        self.changes.push(Change { subject: member.name().clone(), before, after: Some(after) });
    }

    fn remove_missing(&mut self, node: &Node) {
        let is_missing = |name: &&Name| node.member(name.as_str()).is_none();
        let missing: Vec<Name> = self.table.keys().filter(is_missing).cloned().collect();
        for subject in missing {
            let before = self.table.swap_remove(&subject);
            self.changes.push(Change { subject, before, after: None });
        }
    }
}

/// The true state of every member, recorded from its own node.
#[derive(Debug, Default)]
pub(super) struct GroundTruth {
    versions: Map<Name, Version>,
    left: Set<(Name, Epoch)>,
    addrs: Map<Addr, Name>,
    /// Each value that a register ever had, by owner: key and hash.
    registers: Map<Name, Set<(String, u64)>>,
}

impl GroundTruth {
    /// Returns the latest version of a member; `None` if there never was such a member.
    pub(super) fn version(&self, name: &Name) -> Option<Version> {
        self.versions.get(name).copied()
    }

    /// Whether the member was told to leave in this epoch.
    pub(super) fn has_left(&self, name: &Name, epoch: Epoch) -> bool {
        self.left.contains(&(name.clone(), epoch))
    }

    /// Whether a register of the member ever had the value with this hash.
    pub(super) fn has_set(&self, name: &Name, key: &str, value: u64) -> bool {
        self.registers.get(name).is_some_and(|set| set.contains(&(key.to_owned(), value)))
    }

    /// Returns the member that last used this address.
    pub(super) fn member_at(&self, addr: &Addr) -> Option<&Name> {
        self.addrs.get(addr)
    }

    /// Number of addresses that members ever had, an attacker's included.
    pub(super) fn addr_count(&self) -> usize {
        self.addrs.len()
    }

    /// Records what a call changed in the node's row about itself.
    pub(super) fn update(&mut self, view: &View, input: Input) {
        let name = view.name();
        for change in view.changes().iter().filter(|change| change.subject == *name) {
            let Some(row) = &change.after else { continue };
            self.set_version(name, row.version);
            self.set_addr(name, &row.addr);
            // A leaving node that refutes a false update gets a new version, and is still leaving.
            let was_leaving = input != Input::Start
                && change.before.as_ref().is_some_and(|before| self.has_left(name, before.version.epoch));
            if row.state == State::Left && (input == Input::Command || was_leaving) {
                self.set_left(name, row.version.epoch);
            }
            for (key, value) in &row.registers {
                self.set_register(name, key, value_hash(value));
            }
        }
    }

    pub(super) fn set_version(&mut self, name: &Name, version: Version) {
        let latest = self.versions.entry(name.clone()).or_insert(version);
        *latest = version.max(*latest);
    }

    pub(super) fn set_addr(&mut self, name: &Name, addr: &Addr) {
        self.addrs.insert(addr.clone(), name.clone());
    }

    pub(super) fn set_register(&mut self, name: &Name, key: &str, value: u64) {
        self.registers.entry(name.clone()).or_default().insert((key.to_owned(), value));
    }

    pub(super) fn set_left(&mut self, name: &Name, epoch: Epoch) {
        self.left.insert((name.clone(), epoch));
    }
}
