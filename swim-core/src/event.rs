//! Events for the application, their queue, and their text.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::fmt;
use core::time::Duration;

use swim_codec::{Addr, KeyId, Name};

use crate::members::registers::{LOSSY, count_topics, is_reserved};
use crate::members::view::Peer;

/// Something that happened in the cluster, in the order in which this node learned of it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Event {
    /// Number of this event, see [`Node::version`](crate::Node::version).
    pub version: u64,
    /// The fact itself.
    pub fact: Fact,
}

impl Event {
    /// Returns whether the event is about a [reserved](is_reserved) register, and not about one of an
    /// application, or is a [`LossReport`](Fact::LossReport).
    #[must_use]
    pub fn is_internal(&self) -> bool {
        match &self.fact {
            Fact::Updated { key, .. } => is_reserved(key),
            Fact::LossReport { .. } => true,
            _ => false,
        }
    }

    /// Turns the [`Updated`](Fact::Updated) of a loss report into [`LossReport`](Fact::LossReport), which applications ignore. To
    /// omit the event would leave a gap in the versions, which a [`Roster`](crate::Roster) takes for lost events.
    #[must_use]
    pub(crate) fn hide_loss_report(self) -> Self {
        match self.fact {
            Fact::Updated { member, key, value } if *key == *LOSSY => {
                Self { version: self.version, fact: Fact::LossReport { member, is_lossy: value.is_some() } }
            }
            _ => self,
        }
    }
}

/// A change of a member or of this node.
///
/// Applied to an empty map, the facts result in [`Node::members`](crate::Node::members): `Joined` adds a member without
/// registers, `Suspected`, `Refuted`, `Restarted`, `AddressChanged` and `SelfRefuted` replace its record (`Restarted`
/// also clears its registers), `Updated` sets or removes a register, and `Failed` and `Left` remove the member.
/// [`Roster`](crate::Roster) does this. The register `talk/store`, which changes with each write of key-values, has no
/// events.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(tag = "kind", rename_all = "snake_case"))]
#[non_exhaustive]
pub enum Fact {
    /// A member is new or has come back. The first one is this node.
    Joined {
        /// Its record after the change.
        member: Peer,
    },
    /// A member did not respond. It has some time to refute.
    Suspected {
        /// Its record after the change.
        member: Peer,
        /// The accuser; `None` if it is unknown.
        by: Option<Name>,
    },
    /// A member refuted a suspicion, which this node may not have received.
    Refuted {
        /// Its record after the change.
        member: Peer,
    },
    /// A member restarted before its failure was detected. It has no registers.
    Restarted {
        /// Its record after the change.
        member: Peer,
    },
    /// The address of a member changed.
    AddressChanged {
        /// Its record after the change.
        member: Peer,
        /// The previous address.
        from: Addr,
    },
    /// A member did not refute a suspicion in time, or its process has [ended](Self::Exited). It counts as dead.
    Failed {
        /// Its last record.
        member: Peer,
        /// The member that declared it dead; `None` if it is unknown.
        by: Option<Name>,
    },
    /// A member left the cluster.
    Left {
        /// Its last record.
        member: Peer,
    },
    /// A member set or removed one of its registers.
    Updated {
        /// The register's owner.
        member: Name,
        /// The register's key.
        key: Arc<str>,
        /// The new value; `None` if the register was removed.
        value: Option<Arc<[u8]>>,
    },
    /// A member that had failed or left was forgotten.
    Forgotten {
        /// The member's name.
        member: Name,
    },
    /// This node has joined the cluster.
    HasJoined {
        /// The seed that responded.
        seed: Addr,
    },
    /// An attempt to join through a seed failed. The node keeps trying all seeds.
    JoinFailed {
        /// The seed's address.
        seed: Addr,
        /// The reason of the failure.
        reason: JoinFailure,
        /// Time until the next round of attempts; `None` if other seeds of this round are still being tried.
        retry_in: Option<Duration>,
    },
    /// This node refuted a claim about itself with a larger incarnation or epoch. Its registers are unchanged.
    SelfRefuted {
        /// Its record after the change.
        member: Peer,
    },
    /// Another live node has this node's name and keeps it, because at least as many members know that node. This node
    /// has ended without announcing it. Restart it with another name, or after the other node has ended.
    NameConflict {
        /// The address of the other node.
        addr: Addr,
    },
    /// Another live node has this node's name, and this node keeps it, because members know it. Reported at most once
    /// per [`heal_interval`](crate::Config::heal_interval).
    NameClaimed {
        /// The address of the other node.
        addr: Addr,
    },
    /// This node cannot open the frames of a member: one of the two has missed a change of keys. Reported at most once
    /// a minute for each member, and for a few members at a time, because such frames can be forged without a key.
    KeyMismatch {
        /// The sender named by the frames.
        member: Name,
        /// The key named by the frames; `None` if they are plain, and this node accepts only sealed ones.
        key: Option<KeyId>,
    },
    /// A member responded to several consecutive probes over streams, but not to datagrams: something between the two
    /// nodes blocks datagrams. The member counts as alive. Reported once, until it responds to a datagram again.
    DatagramsBlocked {
        /// Its record after the change.
        member: Peer,
    },
    /// Other members cannot reach this node at its advertised address: they declared it dead, or still do not consider
    /// it alive. Reported once, until a member reaches it.
    SelfUnreachable {
        /// The advertised address.
        addr: Addr,
    },
    /// This node has left the cluster and ended. The last event of a node is this one,
    /// [`NameConflict`](Self::NameConflict) or its own ban. It is never lost.
    HasLeft,
    /// The application read events too slowly, and some were lost after the previous one. Continue with
    /// [`Roster::of`](crate::Roster::of), or read [`Node::members`](crate::Node::members) again.
    Lagged {
        /// The number of lost events.
        missed: u64,
    },
    /// Many members of another zone are suspected, and none of those that this node pinged has responded: the zone is
    /// cut off, or down. Reported once, until a member responds. [`Failed`](Self::Failed) follows for each member that
    /// does not come back in time.
    ZoneUnreachable {
        /// The name of the zone, see [`Member::zone`](crate::Member::zone).
        zone: Arc<str>,
    },
    /// A member of an [unreachable](Self::ZoneUnreachable) zone has responded.
    ZoneReachable {
        /// The name of the zone.
        zone: Arc<str>,
    },
    /// The operator has banned a member, see [`Node::ban`](crate::Node::ban). If it was live, [`Failed`](Self::Failed)
    /// follows. If it is this node, the node has ended and needs a new identity.
    Banned {
        /// The member's name.
        member: Name,
    },
    /// The process of a member has ended while its host still responds: it crashed, was killed, or exited without
    /// leaving. [`Failed`](Self::Failed) follows at once. See [`Node::watch_exits`](crate::Node::watch_exits).
    Exited {
        /// The member's name.
        member: Name,
    },
    /// A member has begun or ended its [report of packet loss](crate::Member::is_lossy). A [`Node`](crate::Node) reports
    /// that as the update of a reserved register. The adapters deliver this event instead, so that applications do not take
    /// it for an update of one of their registers.
    #[non_exhaustive]
    LossReport {
        /// The member's name.
        member: Name,
        /// Set while the member loses packets.
        is_lossy: bool,
    },
}

/// Defines `KINDS` and `kind`.
macro_rules! kinds {
    ($($fact:ident = $kind:literal,)+) => {
        impl Fact {
            /// All values of [`kind`](Self::kind), for example to initialise counters.
            pub const KINDS: &'static [&'static str] = &[$($kind),+];

            /// Returns the kind of the fact as an identifier, such as `joined` or `address_changed`. The identifiers
            /// are stable, because programs read them.
            #[must_use]
            pub const fn kind(&self) -> &'static str {
                match self {
                    $(Self::$fact { .. } => $kind,)+
                }
            }
        }
    };
}

kinds! {
    Joined = "joined",
    Suspected = "suspected",
    Refuted = "refuted",
    Restarted = "restarted",
    AddressChanged = "address_changed",
    Failed = "failed",
    Left = "left",
    Updated = "updated",
    Forgotten = "forgotten",
    HasJoined = "has_joined",
    JoinFailed = "join_failed",
    SelfRefuted = "self_refuted",
    NameConflict = "name_conflict",
    NameClaimed = "name_claimed",
    KeyMismatch = "key_mismatch",
    DatagramsBlocked = "datagrams_blocked",
    SelfUnreachable = "self_unreachable",
    ZoneUnreachable = "zone_unreachable",
    ZoneReachable = "zone_reachable",
    Banned = "banned",
    HasLeft = "has_left",
    Lagged = "lagged",
    Exited = "exited",
    LossReport = "loss_report",
}

impl Fact {
    /// Returns the name of the fact's member, if it has one.
    #[must_use]
    pub fn member(&self) -> Option<&Name> {
        self.subject().0
    }

    /// Returns the record of the fact's member, if it contains one.
    #[must_use]
    pub fn peer(&self) -> Option<&Peer> {
        self.subject().1
    }

    /// Returns whether an operator should see the fact, so that a log has it as a warning.
    #[must_use]
    pub fn needs_operator(&self) -> bool {
        matches!(
            self,
            Self::Failed { .. }
                | Self::JoinFailed { .. }
                | Self::NameConflict { .. }
                | Self::NameClaimed { .. }
                | Self::KeyMismatch { .. }
                | Self::DatagramsBlocked { .. }
                | Self::SelfUnreachable { .. }
                | Self::ZoneUnreachable { .. }
                | Self::Lagged { .. }
        )
    }

    fn subject(&self) -> (Option<&Name>, Option<&Peer>) {
        match self {
            Self::Joined { member }
            | Self::Suspected { member, .. }
            | Self::Refuted { member }
            | Self::Restarted { member }
            | Self::AddressChanged { member, .. }
            | Self::Failed { member, .. }
            | Self::Left { member }
            | Self::SelfRefuted { member }
            | Self::DatagramsBlocked { member } => (Some(&member.name), Some(member)),
            Self::Updated { member, .. }
            | Self::Forgotten { member }
            | Self::KeyMismatch { member, .. }
            | Self::Exited { member }
            | Self::LossReport { member, .. }
            | Self::Banned { member } => (Some(member), None),
            Self::HasJoined { .. }
            | Self::JoinFailed { .. }
            | Self::NameConflict { .. }
            | Self::NameClaimed { .. }
            | Self::SelfUnreachable { .. }
            | Self::ZoneUnreachable { .. }
            | Self::ZoneReachable { .. }
            | Self::HasLeft
            | Self::Lagged { .. } => (None, None),
        }
    }
}

/// Reason for which an attempt to join through a seed failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
#[non_exhaustive]
pub enum JoinFailure {
    /// The connection failed or was lost.
    #[error("it cannot be reached; check that the node there runs and that its port is open")]
    Unreachable,
    /// The seed closed the stream without a response: it has too many streams, has removed the key of this node, does
    /// not trust this node's identity, or is not a swim node.
    #[error(
        "it closed the stream without an answer: it has no room, has given up the key with which this node seals, \
                 does not trust the identity of this node, or is no swim node"
    )]
    Refused,
    /// This node cannot open or read the response: the seed has another key, another cluster name, or this node's name.
    #[error("its answer cannot be read; it has another key, another cluster name, or this node's name")]
    BadAnswer,
    /// The exchange took longer than [`Config::stream_timeout`](crate::Config::stream_timeout).
    #[error("it did not answer in time; it is overloaded, or the network is slow")]
    TimedOut,
    /// This node has too many open streams.
    #[error("it was not tried, because this node has too many streams open")]
    TooManyStreams,
    /// The seed has an identity, and closed the stream without a response, because this node has none.
    #[error("it listens to no member without an identity, and this node has none; give this node one")]
    NoIdentity,
    /// The seed has a key of this node, but uses it with another [`Suite`](crate::Suite).
    #[error(
        "it has this node's key under another suite; a key that names none means aes-256-gcm, but meant hmac-sha256 \
         up to 0.10.0, so write hmac-sha256: before the key on all members, and rotate it afterwards"
    )]
    OtherSuite,
}

/// Bounded queue of events for the application.
pub(crate) struct Events {
    queue: VecDeque<Event>,
    capacity: usize,
    version: u64,
    missed: u64,
    /// Last event of the node. It is kept outside of the queue, so that it is never lost.
    last: Option<Event>,
}

impl Events {
    pub(crate) fn new(capacity: u32) -> Self {
        Self { queue: VecDeque::new(), capacity: capacity as usize, version: 0, missed: 0, last: None }
    }

    pub(crate) fn set_capacity(&mut self, capacity: u32) {
        self.capacity = capacity as usize;
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    /// Queues a fact. After a loss, all facts are lost until the application has read the queue, so that the loss is
    /// reported at the right position.
    pub(crate) fn push(&mut self, fact: Fact) {
        self.push_with(|| fact);
    }

    /// Queues a fact that is only created if there is room.
    #[inline]
    pub(crate) fn push_with(&mut self, fact: impl FnOnce() -> Fact) {
        self.version += 1;
        let full = self.queue.len() >= self.capacity;
        if self.missed > 0 || full {
            self.missed += 1;
        } else {
            self.queue.push_back(Event { version: self.version, fact: fact() });
        }
    }

    pub(crate) fn push_last(&mut self, fact: Fact) {
        self.version += 1;
        self.last = Some(Event { version: self.version, fact });
    }

    pub(crate) fn pop(&mut self) -> Option<Event> {
        let event = self.queue.pop_front();
        if event.is_none() && self.queue.capacity() > 0 {
            // Bursts of events are rare, so their memory is freed.
            self.queue = VecDeque::new();
        }
        if event.is_none() && self.missed > 0 {
            let missed = core::mem::take(&mut self.missed);
            let version = self.version - u64::from(self.last.is_some());
            return Some(Event { version, fact: Fact::Lagged { missed } });
        }
        event.or_else(|| self.last.take())
    }
}

impl fmt::Display for Event {
    /// Formats the fact, without the version.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fact.fmt(f)
    }
}

impl fmt::Display for Fact {
    /// Formats a sentence without a full stop. Control characters in names, keys and values are escaped, so the
    /// sentence fits one line and cannot control a terminal.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Joined { member } => write!(f, "{} joined", At(member)),
            Self::Suspected { member, by } => write!(f, "{} is suspected by {}", At(member), Accuser(by)),
            Self::Refuted { member } => write!(f, "{} refuted a suspicion: it is alive", At(member)),
            Self::Restarted { member } => write!(f, "{} restarted", At(member)),
            Self::AddressChanged { member, from } => {
                write!(f, "{} moved from {from} to {}", Text(member.name.as_str()), member.addr)
            }
            Self::Failed { member, by } => {
                write!(f, "{} failed: declared dead by {}", At(member), Accuser(by))
            }
            Self::Exited { member } => {
                write!(f, "the process of {} has ended; its host responds", Text(member.as_str()))
            }
            Self::Left { member } => write!(f, "{} left the cluster", At(member)),
            Self::Updated { member, key, value } if **key == *LOSSY => {
                Self::LossReport { member: member.clone(), is_lossy: value.is_some() }.fmt(f)
            }
            Self::LossReport { member, is_lossy } => {
                let state = if *is_lossy { "is lossy" } else { "is no longer lossy" };
                write!(f, "{} {state}", Text(member.as_str()))
            }
            Self::Updated { member, key, value } if is_reserved(key) => {
                let member = Text(member.as_str());
                match count_topics(value.as_ref()) {
                    1 => write!(f, "{member} serves 1 topic"),
                    count => write!(f, "{member} serves {count} topics"),
                }
            }
            Self::Updated { member, key, value: Some(value) } => {
                write!(f, "{} set {} = {}", Text(member.as_str()), Text(key), Value(value))
            }
            Self::Updated { member, key, value: None } => {
                write!(f, "{} removed {}", Text(member.as_str()), Text(key))
            }
            Self::Forgotten { member } => {
                write!(f, "{} has been gone for so long that it is forgotten", Text(member.as_str()))
            }
            Self::HasJoined { seed } => write!(f, "this node joined the cluster through {seed}"),
            Self::JoinFailed { seed, reason, retry_in: Some(pause) } => {
                let seconds = pause.as_secs_f64();
                write!(f, "joining through {seed} failed: {reason} (next attempt in {seconds:.1} s)")
            }
            Self::JoinFailed { seed, reason, retry_in: None } => {
                write!(f, "joining through {seed} failed: {reason} (trying the other addresses)")
            }
            Self::SelfRefuted { member } => {
                let incarnation = member.incarnation.get();
                write!(f, "others suspected this node; it refuted with incarnation {incarnation}")
            }
            Self::NameConflict { addr } => {
                write!(f, "another node at {addr} has this node's name; this node ends: give it another name")
            }
            Self::NameClaimed { addr } => {
                write!(f, "another node at {addr} has this node's name: stop that one and rename it")
            }
            Self::KeyMismatch { member, key: Some(key) } => write!(
                f,
                "packets of {} are sealed with the key {key}, which this node does not have",
                Text(member.as_str())
            ),
            Self::KeyMismatch { member, key: None } => write!(
                f,
                "packets of {} are not sealed, and this node accepts sealed ones only",
                Text(member.as_str())
            ),
            Self::Banned { member } => write!(f, "the operator has shut {} out", Text(member.as_str())),
            Self::DatagramsBlocked { member } => write!(
                f,
                "{} answers over streams, but datagrams are lost: does a firewall block UDP?",
                At(member)
            ),
            Self::SelfUnreachable { addr } => write!(
                f,
                "others cannot reach this node at {addr}: does it advertise the right address, and is the port open?"
            ),
            Self::ZoneUnreachable { zone } => {
                write!(f, "the zone {} cannot be reached: many of its members are silent", Text(zone))
            }
            Self::ZoneReachable { zone } => write!(f, "the zone {} can be reached again", Text(zone)),
            Self::HasLeft => f.write_str("this node has left the cluster"),
            Self::Lagged { missed } => {
                write!(f, "{missed} events were lost because the application did not read them in time")
            }
        }
    }
}

/// Formats a member with its address.
struct At<'a>(&'a Peer);

impl fmt::Display for At<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", Text(self.0.name.as_str()), self.0.addr)
    }
}

struct Accuser<'a>(&'a Option<Name>);

impl fmt::Display for Accuser<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(name) => Text(name.as_str()).fmt(f),
            None => f.write_str("a member that is not known here"),
        }
    }
}

/// Formats the value of a register, as text if it is valid UTF-8.
struct Value<'a>(&'a [u8]);

impl fmt::Display for Value<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match core::str::from_utf8(self.0) {
            Ok(text) => Text(text).fmt(f),
            Err(_) => self.0.escape_ascii().fmt(f),
        }
    }
}

/// Formats the text of a member with escaped control characters.
struct Text<'a>(&'a str);

impl fmt::Display for Text<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // `escape_debug` would also escape quotes, which are harmless.
        for part in self.0.split_inclusive(['\'', '"']) {
            let text = part.trim_end_matches(['\'', '"']);
            write!(f, "{}{}", text.escape_debug(), &part[text.len()..])?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use core::net::SocketAddr;
    use core::time::Duration;

    use swim_codec::{Addr, Epoch, Incarnation, State};

    use super::*;

    #[test]
    fn a_loss_is_reported_with_the_number_of_events_and_at_its_position() {
        let mut events = Events::new(16);
        (0..20).for_each(|_| events.push(Fact::HasLeft));
        for version in 1..=16 {
            assert_eq!(events.pop(), Some(Event { version, fact: Fact::HasLeft }));
        }
        assert_eq!(events.pop(), Some(Event { version: 20, fact: Fact::Lagged { missed: 4 } }));
        assert_eq!(events.pop(), None);
        events.push(Fact::HasLeft);
        assert_eq!(events.pop(), Some(Event { version: 21, fact: Fact::HasLeft }));
    }

    #[test]
    fn no_event_is_queued_after_a_loss_until_the_loss_is_reported() {
        let mut events = Events::new(16);
        (0..17).for_each(|_| events.push(Fact::HasLeft));
        events.pop();
        events.push(Fact::HasLeft);
        let seen = core::iter::from_fn(|| events.pop()).last();
        assert_eq!(seen, Some(Event { version: 18, fact: Fact::Lagged { missed: 2 } }));
    }

    fn addr(port: u16) -> Addr {
        SocketAddr::from(([10, 0, 0, 1], port)).into()
    }

    fn member(name: &str) -> Peer {
        Peer {
            name: name.try_into().expect("a valid name"),
            addr: addr(7946),
            epoch: Epoch::default(),
            incarnation: Incarnation::new(3),
            state: State::Alive,
        }
    }

    fn assert_reads(fact: Fact, expected: &str) {
        assert_eq!(Event { version: 1, fact }.to_string(), expected);
    }

    #[test]
    fn every_fact_is_one_sentence() {
        let (bob, by) = (|| member("bob"), Some(member("eve").name));
        assert_reads(Fact::Joined { member: bob() }, "bob (10.0.0.1:7946) joined");
        assert_reads(
            Fact::Suspected { member: bob(), by: by.clone() },
            "bob (10.0.0.1:7946) is suspected by eve",
        );
        assert_reads(
            Fact::Failed { member: bob(), by: None },
            "bob (10.0.0.1:7946) failed: declared dead by a member that is not known here",
        );
        assert_reads(
            Fact::AddressChanged { member: bob(), from: addr(1) },
            "bob moved from 10.0.0.1:1 to 10.0.0.1:7946",
        );
        assert_reads(
            Fact::SelfRefuted { member: bob() },
            "others suspected this node; it refuted with incarnation 3",
        );
        assert_reads(
            Fact::ZoneUnreachable { zone: "eu-1".into() },
            "the zone eu-1 cannot be reached: many of its members are silent",
        );
        assert_reads(Fact::ZoneReachable { zone: "eu-1".into() }, "the zone eu-1 can be reached again");
        assert_reads(Fact::HasLeft, "this node has left the cluster");
    }

    #[test]
    fn a_failed_join_has_its_cause_and_the_next_attempt() {
        let retry_in = Some(Duration::from_millis(1_200));
        assert_reads(
            Fact::JoinFailed { seed: addr(1), reason: JoinFailure::Unreachable, retry_in },
            "joining through 10.0.0.1:1 failed: it cannot be reached; check that the node there runs and that its \
             port is open (next attempt in 1.2 s)",
        );
    }

    #[test]
    fn topics_are_counted_and_internal() {
        let updated = |key: &str, value: Option<&[u8]>| Event {
            version: 1,
            fact: Fact::Updated { member: member("c1").name, key: key.into(), value: value.map(Into::into) },
        };
        for (len, text) in [(8, "c1 serves 0 topics"), (16, "c1 serves 1 topic"), (24, "c1 serves 2 topics")]
        {
            let event = updated("talk/0", Some(&[0xff; 24][..len]));
            assert_eq!((event.to_string().as_str(), event.is_internal()), (text, true));
        }
        assert_eq!(updated("talk/0", None).to_string(), "c1 serves 0 topics");
        assert!(!updated("talk/room", Some(b"x")).is_internal());
    }

    #[test]
    fn text_of_members_cannot_control_a_terminal() {
        let updated = |value: &[u8]| Fact::Updated {
            member: member("Zoë's \"db\"\x1b[2J\r\n").name,
            key: "role\u{202e}".into(),
            value: Some(value.into()),
        };
        assert_reads(updated(b"web\n\"x\""), "Zoë's \"db\"\\u{1b}[2J\\r\\n set role\\u{202e} = web\\n\"x\"");
        assert_reads(
            updated(&[0xff, b'a', 0]),
            "Zoë's \"db\"\\u{1b}[2J\\r\\n set role\\u{202e} = \\xffa\\x00",
        );
    }
}
