//! The error of a flush or a leave: what has not arrived, and where.

use alloc::vec::Vec;
use core::fmt;

use swim_core::internal::{ENDED_PEERS, LOST_PEERS};
use swim_core::{JoinError, MemberId, Name};

/// Maximum number of members that the text names.
const NAMED_MAX: usize = 5;

/// Messages or writes of this member are not known to have arrived.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FlushError {
    /// The members that have not confirmed something, sorted by id.
    pub members: Vec<Unconfirmed>,
    /// Number of messages that were sent to no other member: before the join, behind a full queue since then, or while
    /// all others had failed.
    pub unsent: u64,
    /// Number of state channels whose last write no other member has confirmed.
    pub channels: usize,
    /// Set if this member has not joined.
    pub join: Option<JoinError>,
    /// Set if this member has lost all others.
    pub has_lost_peers: bool,
    /// Set if this member knows that it is the [last one](swim_core::Contact::Last).
    pub is_last_member: bool,
    /// Set if key-values would end with this member, because no member that stays has a store.
    pub is_only_store: bool,
}

/// What one member has not confirmed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unconfirmed {
    /// The member.
    pub member: MemberId,
    /// Its name, unless it is unknown.
    pub name: Option<Name>,
    /// Number of messages, requests, responses and broadcasts.
    pub messages: u64,
    /// How many of them are given up, so that no later flush waits for them or reports them.
    pub lost: u64,
    /// Whether it lacks the last change of the key-values.
    pub lacks_store: bool,
    /// Whether it may not know a subscription or service of this member yet.
    pub lacks_topics: bool,
    /// Whether it has been declared dead, so that waiting longer would not help.
    pub has_failed: bool,
}

impl FlushError {
    /// Returns the number of messages that may not have arrived. One to several members counts for each of them.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.unsent + self.members.iter().map(|member| member.messages).sum::<u64>()
    }
}

/// Formats a number of messages.
struct Messages(u64);

impl fmt::Display for Messages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.0, if self.0 == 1 { "message" } else { "messages" })
    }
}

impl fmt::Display for Unconfirmed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "{:?}", name.as_str())?,
            None => write!(f, "the unknown member {:?}", self.member)?,
        }
        if self.has_failed {
            f.write_str(" has failed, and")?;
        }
        match (self.messages, self.lacks_store) {
            (0, false) => f.write_str(" has not confirmed the subscriptions of this member"),
            (0, true) => f.write_str(" has not confirmed the key-values"),
            (count, false) => write!(f, " has not confirmed {}", Messages(count)),
            (count, true) => write!(f, " has not confirmed {} and the key-values", Messages(count)),
        }
    }
}

impl fmt::Display for FlushError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for member in self.members.iter().take(NAMED_MAX) {
            write!(f, "{member}; ")?;
        }
        if self.members.len() > NAMED_MAX {
            write!(
                f,
                "nor have {} more members, {} in all; ",
                self.members.len() - NAMED_MAX,
                Messages(self.count())
            )?;
        }
        if self.channels > 0 {
            write!(f, "no member has confirmed the last write to {} of the state channels; ", self.channels)?;
        }
        if self.unsent > 0 {
            write!(f, "{} reached no other member; ", Messages(self.unsent))?;
        }
        if self.is_only_store || self.unsent == 0 && self.members.is_empty() && self.channels == 0 {
            f.write_str("no other member has confirmed the key-values; ")?;
        }
        match &self.join {
            Some(error) => error.fmt(f),
            None if self.has_lost_peers && self.is_last_member => f.write_str(ENDED_PEERS),
            None if self.has_lost_peers => f.write_str(LOST_PEERS),
            None if self.is_only_store => {
                f.write_str("they end with this member, unless another one opens a store")
            }
            None if self.members.is_empty() && self.channels == 0 => {
                f.write_str("the join was late, or found no receiver")
            }
            None if self.channels == 0 && self.members.iter().all(|member| member.has_failed) => {
                f.write_str("what a member has not received when it fails is lost")
            }
            None if self.members.iter().any(|member| member.lost > 0) => {
                let lost = Messages(self.members.iter().map(|member| member.lost).sum());
                write!(
                    f,
                    "this member has given up {lost}, which no later flush reports; the log names the cause"
                )
            }
            None => f.write_str("check the receivers, allow more time, or send more slowly"),
        }
    }
}

impl core::error::Error for FlushError {}
