//! A copy of the members, updated by events.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use swim_codec::Name;

use crate::event::{Event, Fact};
use crate::members::registers::is_reserved;
use crate::members::view::{Member, Peer};
use crate::node::Node;

/// A copy of a node's [`members`](Node::members) for another thread, a cache or a test. Events keep it up to date, so
/// no periodic comparison is necessary.
///
/// ```
/// # use swim_core::{ClusterId, Config, Epoch, Event, Instant, Keyring, Local, Machine, Name, Node, Roster};
/// # fn node() -> Node {
/// #     let local = Local {
/// #         cluster: ClusterId::from_name("docs"),
/// #         name: Name::new("alice").unwrap(),
/// #         addr: std::net::SocketAddr::from(([127, 0, 0, 1], 1)).into(),
/// #         epoch: Epoch::new(1).unwrap(),
/// #     };
/// #     Node::new(Config::local(), local, Keyring::plain(), [1; 32], Instant::ZERO).unwrap()
/// # }
/// let mut node = node();
/// let mut roster = Roster::new();
/// while let Some(event) = node.poll_event() {
///     if roster.fold(&event).is_err() {
///         roster = Roster::of(&node); // Queued events are included already, and change nothing.
///     }
/// }
/// assert_eq!(roster, Roster::of(&node));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roster {
    version: u64,
    members: BTreeMap<Name, Entry>,
}

/// A member with its registers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Entry {
    /// Record of the member.
    pub peer: Peer,
    /// The [listed](Member::listed_registers) registers of the member.
    pub registers: BTreeMap<Arc<str>, Arc<[u8]>>,
}

/// Error for lost events. Continue with [`Roster::of`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the events between {last} and {next} were lost")]
pub struct Lost {
    /// Version of the last event that was applied.
    pub last: u64,
    /// Version of the next event that arrived.
    pub next: u64,
}

impl Roster {
    /// Creates an empty roster, to apply all events of a node from the first one.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Copies the current members of a node, to apply its events from now on. O(n).
    #[must_use]
    pub fn of(node: &Node) -> Self {
        let members = node.members().map(|member| (member.name().clone(), Entry::of(&member)));
        Self { version: node.version(), members: members.collect() }
    }

    /// Applies the next event. An event that is included already changes nothing.
    ///
    /// # Errors
    ///
    /// [`Lost`] if events before this one are missing. The roster is unchanged then.
    pub fn fold(&mut self, event: &Event) -> Result<(), Lost> {
        if event.version <= self.version {
            return Ok(());
        }
        let is_next = event.version == self.version + 1 && !matches!(event.fact, Fact::Lagged { .. });
        if !is_next {
            return Err(Lost { last: self.version, next: event.version });
        }
        self.version = event.version;
        self.apply(&event.fact);
        Ok(())
    }

    fn apply(&mut self, fact: &Fact) {
        match fact {
            Fact::Joined { member } | Fact::Restarted { member } => {
                self.members.insert(member.name.clone(), Entry::new(member.clone()));
            }
            Fact::Suspected { member, .. }
            | Fact::Refuted { member }
            | Fact::AddressChanged { member, .. }
            | Fact::SelfRefuted { member } => {
                if let Some(entry) = self.members.get_mut(&member.name) {
                    entry.peer = member.clone();
                }
            }
            Fact::Updated { member, key, value } => {
                if let Some(entry) = self.members.get_mut(member)
                    && !is_reserved(key)
                {
                    entry.update(key, value.as_ref());
                }
            }
            Fact::Failed { member, .. } | Fact::Left { member } => {
                self.members.remove(&member.name);
            }
            Fact::Forgotten { .. }
            | Fact::LossReport { .. }
            | Fact::HasJoined { .. }
            | Fact::JoinFailed { .. }
            | Fact::NameConflict { .. }
            | Fact::NameClaimed { .. }
            | Fact::KeyMismatch { .. }
            | Fact::Banned { .. }
            | Fact::DatagramsBlocked { .. }
            | Fact::SelfUnreachable { .. }
            | Fact::ZoneUnreachable { .. }
            | Fact::ZoneReachable { .. }
            | Fact::HasLeft
            | Fact::Exited { .. }
            | Fact::Lagged { .. } => {}
        }
    }

    /// Returns the version of the last applied event.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns all live and suspect members, sorted by name.
    pub fn members(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.members.values()
    }

    /// Returns a member by its name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Entry> {
        self.members.get(name)
    }

    /// Returns the number of members.
    #[must_use]
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns whether there is no member, which holds before the first event.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }
}

impl Entry {
    fn new(peer: Peer) -> Self {
        Self { peer, registers: BTreeMap::new() }
    }

    fn of(member: &Member<'_>) -> Self {
        let registers = member.listed_registers().map(|(key, value)| (key.into(), value.into()));
        Self { peer: member.to_peer(), registers: registers.collect() }
    }

    fn update(&mut self, key: &Arc<str>, value: Option<&Arc<[u8]>>) {
        match value {
            Some(value) => self.registers.insert(key.clone(), value.clone()),
            None => self.registers.remove(key),
        };
    }
}
