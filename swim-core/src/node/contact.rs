//! Collects the evidence for a node's [`Contact`], and answers the questions that follow from it.

use core::time::Duration;

use swim_codec::{MemberId, State};

use crate::contact::{Absence, Contact, Evidence, Join, Peers};
use crate::machine::Instant;
use crate::members::missing::{Cause, MissingMember};
use crate::node::Node;
use crate::sync::join_status::JoinStatus;

/// Cause and cure for a node that is [cut off](Contact::CutOff).
pub const LOST_PEERS: &str =
    "all other members have failed, or this one is cut off from them; check its network";
/// Cause for a node that is the [last one](Contact::Last) after a failure.
pub const ENDED_PEERS: &str = "all other members have failed or left, and this one is the last";

/// # Contact with other members
impl Node {
    /// Returns whether this node reaches other members, and if not, whether any may be running, as of its last call. O(1) while
    /// another member is live.
    #[must_use]
    pub fn contact(&self) -> Contact {
        let peers = self.peers();
        let join = match self.join_status() {
            JoinStatus::Joining { .. } | JoinStatus::Failed(_) => Join::Pending,
            _ if matches!(peers, Peers::NeverMet) && self.sync.has_unanswered_seeds() => Join::Unanswered,
            _ if self.missing().next().is_some() => Join::Unanswered,
            JoinStatus::First | JoinStatus::Joined => Join::Complete,
        };
        Contact::of(&Evidence { join, peers })
    }

    /// Returns whether the state is [`Contact::PresumedFirst`].
    #[must_use]
    pub(crate) fn is_presumed_first(&self) -> bool {
        self.contact() == Contact::PresumedFirst
    }

    /// Returns whether no other member is live, and one of them has failed, so that it may lack what this node has written. The
    /// first member of a cluster has lost none, and neither has one whose peers have all left or were banned.
    /// [`contact`](Self::contact) says whether a failed member may still be running.
    #[must_use]
    pub(crate) fn has_lost_peers(&self) -> bool {
        matches!(self.peers(), Peers::Absent(Absence::Ended | Absence::Silent))
    }

    /// Returns the time at which this node has become the [last member](Contact::Last); `None` in any other state.
    #[must_use]
    pub fn last_member_since(&self) -> Option<Instant> {
        if self.contact() == Contact::Last { self.cx.contact.last_departure } else { None }
    }

    /// Returns whether a member is dead only because it was silent while this node was [cut off](Contact::CutOff). That says
    /// nothing about the member, until a minute after any member has answered a probe again.
    #[must_use]
    pub(crate) fn doubts_failure_of(&self, member: MemberId) -> bool {
        let row = self.cx.table.find_id(member).and_then(|index| self.cx.table.get(index));
        row.is_some_and(|row| self.cx.contact.doubts(&row, &self.cx.keyring))
    }

    /// Returns the members that may be running, and that are neither live nor [departed](Self::departed): those of the snapshot,
    /// and silent ones whose tombstones have expired.
    ///
    /// The list is emptied when any member answers a probe. Failed members of the snapshot return to it whenever this node is
    /// alone again, for the [`tombstone`](crate::Config::tombstone) period after the restart.
    pub fn missing(&self) -> impl Iterator<Item = &MissingMember> {
        self.cx.contact.missing.values().filter(|member| self.is_listed(member))
    }

    fn is_listed(&self, member: &MissingMember) -> bool {
        (member.cause != Cause::Silent || self.cx.table.others().is_empty()) && !self.is_banned(member.id())
    }

    /// Returns a probe interval for each probe that a member has answered. This clock stands still while the node reaches
    /// nobody, so it tells how long others have had to learn something.
    #[must_use]
    pub(crate) fn time_in_contact(&self) -> Duration {
        self.cx.contact.time_in_contact
    }

    /// Records that an operator knows a member to have ended, so that its silence does not keep this node from being the
    /// [last one](Contact::Last). That holds until the member responds again. Other members are not informed.
    pub fn dismiss(&mut self, now: Instant, member: MemberId) {
        // No output depends on it, so a journal need not record it, and the node's time must not advance.
        let cx = &mut self.cx;
        let mut was_silent = cx.contact.missing.remove(&member).is_some_and(|it| it.cause != Cause::Restored);
        if let Some(index) = cx.table.find_id(member)
            && let Some(row) = cx.table.get(index).filter(|row| row.state() != State::Left)
        {
            was_silent |= Absence::of(&row, &cx.keyring) == Some(Absence::Silent);
            cx.table.set_dismissed(index, true);
            cx.contact.last_dismissal = Some(now.max(cx.now));
        }
        if was_silent {
            cx.contact.last_departure = Some(now.max(cx.now));
        }
    }

    fn peers(&self) -> Peers {
        let cx = &self.cx;
        if !cx.table.others().is_empty() {
            // Without a failed probe, the silence may only be a long probe interval.
            let has_failed_probe = self.detector.has_suspects() || cx.contact.has_doubts();
            return if has_failed_probe && cx.hears_nobody() { Peers::Unheard } else { Peers::Responding };
        }
        if cx.contact.last_departure.is_none() {
            return Peers::NeverMet;
        }
        let forgotten = if self.missing().any(|member| member.cause != Cause::Restored) {
            Absence::Silent
        } else if cx.contact.has_forgotten_failure {
            Absence::Ended
        } else {
            Absence::Excused
        };
        let rows = cx.table.departed().iter().filter_map(|&index| cx.table.get(index));
        Peers::Absent(rows.filter_map(|row| Absence::of(&row, &cx.keyring)).fold(forgotten, Absence::max))
    }
}
