//! Whether a node is alone, and whether it can know that: have the others gone, or is it cut off from them?
//!
//! ```text
//!            a member responds               each other member has left, exited, or was banned or dismissed
//!  Joining ────────────────────► InContact ────────────────────────────────────────────────────────────────► Last
//!   │   │                          │   ▲                                                                      ▲
//!   │   │ nobody is expected       ▼   │ no member responds, and one of them has only fallen silent           │
//!   │   └──► First                 CutOff ────────────────────────────────────────────────────────────────────┘
//!   │ nobody responds                                    the silent members are banned or dismissed
//!   └──────► PresumedFirst ◄──── InContact, if all peers have gone while a member of the snapshot is still missing
//! ```
//!
//! [`Contact::of`] is the only transition. It derives the state from two pieces of evidence at each query:
//!
//! * [`Join`] is `Pending` while the node waits for its seeds or the members of its snapshot. The wait ends when one of them has
//!   sent its table, or the seeds have failed and other members have found the node. For a node that is a seed or has none, it
//!   ends after 4 s at the latest. The join is then `Complete`, unless a member is missing, or the node has other seeds and has
//!   met nobody: that is `Unanswered`.
//! * [`Peers`] covers the members of this run. One that is missing since its tombstone expired still counts as silent there.
//!
//! So a missing member of the snapshot makes a lone node `PresumedFirst`, and one of this run makes it `CutOff`. A member that
//! responds leads from each state to `InContact`, except that a node with a pending join is `Joining`.
//!
//! * **Silence proves nothing.** A dead host and a partition look the same. So a single silent member keeps a node from being
//!   the last one, however long ago it was declared dead. [`Absence::of`] says which members count as silent.
//! * **Neither time nor a restart is evidence.** A silent member stays [missing](MissingMember) when its tombstone expires, and
//!   so does each member of a snapshot that may still run. The next snapshot has them again.
//! * **A cluster knows better than a memory.** Once a probe is answered, only the table counts. Members do not always tell a
//!   new node who has left, so it would otherwise miss those for ever. But a member of the snapshot that had failed, or that has
//!   failed according to the cluster, stays silent for the time of a tombstone.
//! * **A node that hears nobody cannot judge.** It still declares members dead, so that nothing waits for them. But it doubts
//!   those failures until the members have had the time to refute them, or their tombstones expire.
//!
//! # Limits
//!
//! * Any member that responds counts as contact, even one on the same host or on the same side of a partition. The agent's
//!   trouble `cut-off` is stricter: it requires a majority.
//! * A node is `CutOff` once nothing has arrived for the shortest suspicion, even if some members still count as live. So one
//!   that can receive but not send is `CutOff` only when its peers have stopped sending to it, or it has declared all dead.
//! * A node that restarts alone cannot know whether the members of its snapshot have left meanwhile. It keeps them in memory
//!   until one responds: up to `max_members`, each with about 400 bytes and its registers.
//! * A node without a snapshot does not count members that had failed before its start. Neither does one whose snapshot has such a
//!   member as live, if the peer from which it gets the table has restarted since the failure, too.
//! * If a snapshot does not record which failed members may still run, the node expects none of them.
//! * A node without live peers notices about one `heal_interval` late that a doubt, or a tombstone after a restart, has expired.
//! * A member that was seen to exit may have restarted behind a partition. The last member cannot know that.

use alloc::collections::BTreeMap;
use core::fmt;
use core::ops::RangeInclusive;
use core::time::Duration;

use swim_codec::{Epoch, Keyring, MemberId, State};

use crate::machine::Instant;
use crate::members::Table;
use crate::members::missing::{Cause, MissingMember};
use crate::members::row::{Refusal, RowRef};

/// Time for which failures stay in doubt after a cut has ended. Members return one by one, within some heal intervals.
const DOUBT_TIME: Duration = Duration::from_secs(60);

/// Whether a node reaches other members, and if not, whether any may be running. See [`Node::contact`](crate::Node::contact).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Contact {
    /// The node waits for its seeds, or for the members of its snapshot. Unless it is a seed itself or has none, that lasts
    /// until one of them responds.
    Joining,
    /// The node has met no other member since its start, and expects none.
    First,
    /// The other seeds and the members of the snapshot do not respond. Some node has to begin, so this one does, but the
    /// cluster may be running out of its reach.
    PresumedFirst,
    /// Other members respond.
    InContact,
    /// No member responds, and at least one has only fallen silent. They may have failed, or be running behind a partition.
    CutOff,
    /// Each other member has left, was seen to [exit](crate::Fact::Exited), or was banned or
    /// [dismissed](crate::Node::dismiss).
    Last,
}

/// All that decides the state.
pub(crate) struct Evidence {
    pub(crate) join: Join,
    pub(crate) peers: Peers,
}

pub(crate) enum Join {
    Pending,
    /// The node has stopped waiting for other seeds or for members of its snapshot, which may be running.
    Unanswered,
    /// The node expects no further member.
    Complete,
}

/// The members that a node has met since its start.
pub(crate) enum Peers {
    Responding,
    /// Some still count as live, but none was heard for a whole suspicion. In a large cluster, a node that is cut off needs
    /// minutes to declare all of them dead.
    Unheard,
    /// None is live. This is the least certain of their absences.
    Absent(Absence),
    NeverMet,
}

/// Why a member is not live, from the most certain reason to the least.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Absence {
    /// It has left or was banned, so it is owed nothing.
    Excused,
    /// It has failed, and is known not to run.
    Ended,
    Silent,
}

impl Contact {
    /// Returns whether a value, member or instance that the node does not know really does not exist, as far as gossip goes.
    #[must_use]
    pub const fn knows_cluster(self) -> bool {
        match self {
            Self::InContact | Self::First | Self::Last => true,
            Self::Joining | Self::PresumedFirst | Self::CutOff => false,
        }
    }

    /// Returns the name of the state in snake case, such as `cut_off`.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::First => "first",
            Self::PresumedFirst => "presumed_first",
            Self::InContact => "in_contact",
            Self::CutOff => "cut_off",
            Self::Last => "last",
        }
    }

    pub(crate) fn of(evidence: &Evidence) -> Self {
        match (&evidence.join, &evidence.peers) {
            (_, Peers::Unheard | Peers::Absent(Absence::Silent)) => Self::CutOff,
            // Members that have found this node may be only a few of the cluster.
            (Join::Pending, _) => Self::Joining,
            (_, Peers::Responding) => Self::InContact,
            (Join::Unanswered, Peers::NeverMet | Peers::Absent(_)) => Self::PresumedFirst,
            (Join::Complete, Peers::NeverMet) => Self::First,
            (Join::Complete, Peers::Absent(Absence::Excused | Absence::Ended)) => Self::Last,
        }
    }
}

impl fmt::Display for Contact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Absence {
    /// Returns `None` for a live member, and for one that had departed before this node learned of it.
    pub(crate) fn of(row: &RowRef<'_>, keyring: &Keyring) -> Option<Self> {
        if row.is_live() || !row.announced {
            None
        } else if row.state() == State::Left || keyring.is_banned(row.id) {
            Some(Self::Excused)
        } else if row.refusal() == Some(Refusal::Exit) || row.is_dismissed() {
            Some(Self::Ended)
        } else {
            Some(Self::Silent)
        }
    }
}

/// The part of the evidence that the table does not have.
#[derive(Default)]
pub(crate) struct ContactHistory {
    /// See [`Node::time_in_contact`](crate::Node::time_in_contact).
    pub(crate) time_in_contact: Duration,
    /// Time at which a member last departed, or a silent one was dismissed.
    pub(crate) last_departure: Option<Instant>,
    /// Time at which an operator last dismissed a member.
    pub(crate) last_dismissal: Option<Instant>,
    /// Set if the tombstone of a failed member has expired since a probe was last answered.
    pub(crate) has_forgotten_failure: bool,
    pub(crate) missing: BTreeMap<MemberId, MissingMember>,
    /// Time of the restart, while the members of the snapshot may count as [live](MissingMember::was_live).
    pub(crate) restored_at: Option<Instant>,
    doubt: Option<Doubt>,
}

/// The failures that a node has declared while it heard nobody.
struct Doubt {
    declared: RangeInclusive<Instant>,
    /// Time of the first answered probe since the last of them.
    contact_since: Option<Instant>,
}

impl ContactHistory {
    pub(crate) fn on_probe_answered(&mut self, now: Instant, probe_interval: Duration, table: &Table) {
        self.time_in_contact = self.time_in_contact.saturating_add(probe_interval);
        self.has_forgotten_failure = false;
        if !self.missing.is_empty() {
            self.drop_missing(table);
        }
        if let Some(doubt) = &mut self.doubt {
            doubt.contact_since.get_or_insert(now);
        }
    }

    /// Drops the missing members, except those of the snapshot that are known to have failed.
    #[cold]
    fn drop_missing(&mut self, table: &Table) {
        if self.restored_at.is_none() {
            return self.missing.clear();
        }
        self.missing.retain(|&id, member| {
            if member.cause == Cause::Restored && (member.had_failed() || table.is_dead(id)) {
                member.cause = Cause::Silent;
                member.expire();
            }
            member.cause == Cause::Silent
        });
    }

    /// Handles the leave of a member that had departed before this node learned of it.
    pub(crate) fn on_earlier_leave(&mut self, member: MemberId, epoch: Epoch) {
        if self.missing.get(&member).is_some_and(|missing| missing.claim().epoch <= epoch) {
            self.missing.remove(&member);
        }
    }

    /// Ends the doubts whose time is over. Their members stay silent or missing.
    pub(crate) fn expire(&mut self, now: Instant, tombstone: Duration) {
        self.doubt.take_if(|doubt| doubt.contact_since.is_some_and(|at| now.since(at) >= DOUBT_TIME));
        if self.restored_at.take_if(|at| now.since(*at) >= tombstone).is_some() {
            self.missing.values_mut().for_each(MissingMember::expire);
        }
    }

    pub(crate) fn on_failure_while_cut_off(&mut self, now: Instant) {
        let first = self.doubt.as_ref().map_or(now, |doubt| *doubt.declared.start());
        self.doubt = Some(Doubt { declared: first..=now, contact_since: None });
    }

    /// Remembers a member, unless there are `max` already. Those suffice to keep the node from being the last one.
    pub(crate) fn add_missing(&mut self, member: MissingMember, max: u32) {
        if self.missing.len() < max as usize {
            self.missing.insert(member.name().id(), member);
        }
    }

    pub(crate) fn has_doubts(&self) -> bool {
        self.doubt.is_some()
    }

    /// Returns whether a member is dead only because it was silent while this node heard nobody.
    pub(crate) fn doubts(&self, row: &RowRef<'_>, keyring: &Keyring) -> bool {
        self.doubt.as_ref().is_some_and(|doubt| doubt.declared.contains(&row.since))
            && Absence::of(row, keyring) == Some(Absence::Silent)
    }
}
