//! What a flush or a leave waits for, and how much of it has arrived.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::internal::NodeInternals as _;
use swim_core::{Contact, Instant, JoinError, JoinStatus, MemberId, State};

use super::losses::{Lost, is_excused, owed};
use crate::flush_error::{FlushError, Unconfirmed};
use crate::links::Ticket;
use crate::store::HolderStatus;
use crate::talk::Talk;

#[derive(Clone, Copy, Default)]
pub(in crate::talk) struct Goal {
    /// The last message; `None` while some are not on a link yet.
    pub(in crate::talk) ticket: Option<Ticket>,
    /// Number of the last change of the key-values, unless a flush has confirmed it.
    pub(in crate::talk) write: Option<u64>,
    /// Time up to which writes to state channels count.
    pub(in crate::talk) channels: Option<Instant>,
    /// Version of this member's topics, unless all members are known to have it.
    pub(in crate::talk) topics: Option<u64>,
    /// Set if it also waits until a member that stays has the copies of key-values, and no more jobs are on their way here.
    pub(in crate::talk) is_leave: bool,
}

impl Goal {
    /// It has no state channels, because the node waits for them itself.
    pub(in crate::talk) fn of_leave(write: Option<u64>) -> Self {
        Self { write, is_leave: true, ..Self::default() }
    }
}

/// How far a goal is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::talk) enum Arrival {
    /// A live member or the join is waited for.
    Pending,
    /// Each part has arrived, or is known to be lost.
    Complete,
    /// Nothing is left to wait for, but no member could take what is missing: no seed has responded, all others have failed, or
    /// none has a store.
    NoPeer,
}

impl Talk {
    /// Returns how far a goal is reached. Fixes its last message as soon as all are on a link.
    pub(in crate::talk) fn arrival(&self, goal: &mut Goal) -> Arrival {
        if goal.ticket.is_none() && !self.has_unqueued() {
            goal.ticket = Some(self.cx.links.lanes.last_ticket);
        }
        let awaits_join = (goal.write.is_some() || goal.topics.is_some()) && self.cx.is_joining();
        let holder = self.holder_status(*goal);
        if goal.ticket.is_none()
            || awaits_join
            || holder == HolderStatus::Awaited
            || self.awaited(*goal).next().is_some()
        {
            Arrival::Pending
        } else if holder == HolderStatus::Missing || self.cx.reaches_nobody() {
            Arrival::NoPeer
        } else if self.count_unconfirmed_channels(*goal) > 0 {
            Arrival::Pending
        } else {
            Arrival::Complete
        }
    }

    pub(in crate::talk) fn unflushed_write(&self) -> Option<u64> {
        self.store.as_ref()?.unflushed_write(&self.cx)
    }

    fn holder_status(&self, goal: Goal) -> HolderStatus {
        self.store
            .as_ref()
            .map_or(HolderStatus::Fine, |store| store.holder_status(&self.cx, goal.write, goal.is_leave))
    }

    /// Returns the members that lack key-values which a goal waits for.
    fn lacking_store(&self, goal: Goal) -> impl Iterator<Item = MemberId> {
        let own = self.store.iter().zip(goal.write).flat_map(|(store, number)| store.lacking(number));
        own.chain(self.store.iter().filter(move |_| goal.is_leave).flat_map(|store| store.awaited_heirs()))
    }

    /// Returns `false` if a write that may be unconfirmed has followed the start of a flush.
    pub(super) fn covers_all_writes(&self, goal: Goal) -> bool {
        goal.write >= self.unflushed_write()
            && self.count_unconfirmed_channels(goal) == self.cx.node.unconfirmed_channels_until(self.cx.now)
    }

    fn count_unconfirmed_channels(&self, goal: Goal) -> usize {
        goal.channels.map_or(0, |time| self.cx.node.unconfirmed_channels_until(time))
    }

    /// Returns whether messages are not on a link yet.
    fn has_unqueued(&self) -> bool {
        self.count_early() > 0 || self.responder.unsent().next().is_some()
    }

    /// Returns the members that a goal waits for, some of them more than once.
    pub(in crate::talk) fn awaited(&self, goal: Goal) -> impl Iterator<Item = MemberId> {
        // Not those that only begin to leave: they may wait for a response.
        let has_left = |member| {
            self.cx.node.member_by_id(member).is_some_and(|it| it.state() == State::Left)
                && is_excused(&self.cx, member)
        };
        let senders = self.jobs.unaware().filter(move |_| goal.is_leave);
        let others = self.lacking_store(goal).chain(self.lacking_topics(goal)).chain(senders);
        self.cx
            .links
            .awaited(goal.ticket.unwrap_or(Ticket::MAX), has_left)
            .chain(others.filter(move |&it| !has_left(it)))
    }

    fn lacking_topics(&self, goal: Goal) -> impl Iterator<Item = MemberId> {
        goal.topics.into_iter().flat_map(|version| self.flushes.topics.lacking(&self.cx, version))
    }

    /// Returns the error of a flush. That of the last member answers only for what a member could still have received.
    pub(in crate::talk) fn report_flush(&self, mut goal: Goal, lost: Lost) -> Option<FlushError> {
        let Some(since) = self.cx.node.last_member_since() else { return self.report(goal, lost) };
        let is_reported = self.flushes.reported_until == Some(since);
        // The key-values have one version, so the last change stands for all.
        if is_reported || self.store.as_ref().is_some_and(|store| store.written_at() >= since) {
            goal.write = None;
        }
        // A write that reacts to the departure has the same time.
        let before = since - Duration::from_nanos(1);
        goal.channels = if is_reported { None } else { goal.channels.map(|time| time.min(before)) };
        // The losses include the broadcasts that were in flight.
        self.report_with(goal, lost, 0)
    }

    /// Returns the losses together with what is missing for a goal; `None` if there is nothing.
    pub(in crate::talk) fn report(&self, goal: Goal, lost: Lost) -> Option<FlushError> {
        self.report_with(goal, lost, self.own_broadcasts.count_stranded())
    }

    fn report_with(&self, goal: Goal, lost: Lost, stranded_broadcasts: u64) -> Option<FlushError> {
        let Lost { by_member: given_up, sent_alone: mut unsent } = lost;
        let mut counts = given_up.clone();
        for (member, tally) in self.cx.links.count_in_flight(goal.ticket.unwrap_or(Ticket::MAX)) {
            *counts.entry(member).or_default() += owed(&self.cx, member, tally).total();
        }
        if goal.ticket.is_none() {
            unsent += self.count_early();
            for member in self.responder.unsent().filter(|&member| !is_excused(&self.cx, member)) {
                *counts.entry(member).or_default() += 1;
            }
        }
        let lacking: Vec<MemberId> = self.lacking_store(goal).collect();
        let unaware: BTreeSet<MemberId> = self.lacking_topics(goal).collect();
        for &member in lacking.iter().chain(&unaware) {
            counts.entry(member).or_default();
        }
        let mut members = Vec::new();
        for (member, messages) in counts {
            let (lacks_store, lacks_topics) = (lacking.contains(&member), unaware.contains(&member));
            if messages > 0 || (lacks_store || lacks_topics) && !is_excused(&self.cx, member) {
                let known = self.cx.node.member_by_id(member);
                let has_failed = known.as_ref().is_some_and(|known| known.state() == State::Dead);
                let name = known.map(|known| known.name().clone());
                let lost = given_up.get(&member).copied().unwrap_or(0);
                members.push(Unconfirmed {
                    member,
                    name,
                    messages,
                    lost,
                    lacks_store,
                    lacks_topics,
                    has_failed,
                });
            }
        }
        let join = self.join_problem();
        let has_lost_peers = join.is_none() && self.cx.reaches_nobody() || self.cx.node.has_lost_peers();
        if members.is_empty() {
            unsent += stranded_broadcasts;
        }
        let has_not_joined = matches!(self.cx.join, JoinStatus::Failed(_) | JoinStatus::Joining { .. });
        let is_only_store = self.holder_status(goal) != HolderStatus::Fine;
        let has_unsent = unsent > 0 || is_only_store || has_not_joined && goal.write.is_some();
        let channels = self.count_unconfirmed_channels(goal);
        if members.is_empty() && !has_unsent && channels == 0 {
            None
        } else {
            let is_last_member = self.cx.node.contact() == Contact::Last;
            Some(FlushError {
                members,
                unsent,
                channels,
                join,
                has_lost_peers,
                is_last_member,
                is_only_store,
            })
        }
    }

    fn join_problem(&self) -> Option<JoinError> {
        match &self.cx.join {
            JoinStatus::Failed(error) => Some(error.clone()),
            JoinStatus::Joining { .. } => Some(self.cx.node.join_error()),
            _ if self.cx.node.is_presumed_first() => {
                Some(self.cx.node.join_error()).filter(|it| it.seed.is_some())
            }
            _ => None,
        }
    }
}
