//! One meaning of *done*, for a flush and for a leave: all that the program has sent or written has arrived.
//!
//! | | has arrived when |
//! |---|---|
//! | a message, request, response or broadcast | its receiver, or the member that forwards it, has confirmed it |
//! | a change of the key-values | the live members with a store have it; `max_direct` of them if there are more |
//! | a write to a state channel | another member has it. For a leave, the node waits for that itself |
//!
//! A loss is kept until a flush has reported it. Members that leave in order are owed nothing.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use swim_core::{Epoch, Instant, JoinError, JoinStatus, MemberId, State};

use super::Talk;
use crate::context::Context;
use crate::flush_error::{FlushError, Unconfirmed};
use crate::links::Ticket;
use crate::message::FlushId;
use crate::subscriptions::is_leaving;

/// Time for which each loss is reported. After it, only messages to a member that still runs are: callers have had their
/// errors, and members have fetched their broadcasts.
const RECENT: Duration = Duration::from_secs(30);
/// Number of members with losses at which the outdated ones are removed, also without a change of the members.
const LOSSES_MAX: usize = 4_096;
const TIMEOUT_MAX: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub(super) struct Flushes {
    open: BTreeMap<u64, Flush>,
    /// Results that the program has not read.
    ended: BTreeMap<u64, Result<(), FlushError>>,
    losses: BTreeMap<MemberId, Loss>,
    /// Number of messages that were sent while no seed responded, and the time of the last.
    sent_alone: (u64, Instant),
    /// Losses that a flush has reported during a leave. They fail the leave, like any other open flush.
    lost_in_leave: Lost,
}

struct Flush {
    until: Instant,
    goal: Goal,
    /// Losses that another flush has reported meanwhile.
    lost: Lost,
}

/// What a flush or a leave waits for.
#[derive(Clone, Copy, Default)]
pub(super) struct Goal {
    /// The last message; `None` while some are not on a link yet.
    pub(super) ticket: Option<Ticket>,
    /// Number of the last change of the key-values, if it is recent.
    pub(super) write: Option<u64>,
    /// Time up to which writes to state channels count. A leave has none, because the node waits for them itself.
    pub(super) channels: Option<Instant>,
}

struct Loss {
    messages: u64,
    transient: u64,
    at: Instant,
    /// Epoch of the receiver at that time.
    epoch: Option<Epoch>,
}

/// Numbers of lost messages.
#[derive(Clone, Default)]
struct Lost {
    by_member: BTreeMap<MemberId, u64>,
    sent_alone: u64,
}

impl Loss {
    /// Returns the number of messages that are still to be reported.
    fn count(&self, cx: &Context, member: MemberId) -> u64 {
        if cx.now.since(self.at) < RECENT {
            self.messages + self.transient
        } else if cx.is_live(member) && cx.epoch_of(member) == self.epoch {
            self.messages
        } else {
            0
        }
    }
}

impl Lost {
    fn add(&mut self, other: &Self) {
        for (&member, count) in &other.by_member {
            *self.by_member.entry(member).or_default() += count;
        }
        self.sent_alone += other.sent_alone;
    }
}

impl Flushes {
    pub(super) fn on_sent_alone(&mut self, now: Instant, count: u64) {
        if count > 0 {
            self.sent_alone = (self.sent_alone.0 + count, now);
        }
    }

    /// Lets all flushes wait for what is queued now, because an earlier message has taken another route.
    pub(super) fn on_rerouted(&mut self) {
        for flush in self.open.values_mut() {
            flush.goal.ticket = None;
        }
    }

    /// Takes over the losses that the links have recorded.
    pub(super) fn collect_losses(&mut self, cx: &mut Context) {
        for (member, lost) in mem::take(&mut cx.links.lost) {
            let (messages, transient) = match self.losses.get(&member) {
                Some(loss) if cx.now.since(loss.at) < RECENT => (loss.messages, loss.transient),
                Some(loss) => (loss.count(cx, member), 0),
                None => (0, 0),
            };
            let (messages, transient) = (messages + lost.messages, transient + lost.transient);
            self.losses.insert(member, Loss { messages, transient, at: cx.now, epoch: cx.epoch_of(member) });
        }
        if self.losses.len() >= LOSSES_MAX {
            // Unknown members can invent any number of names.
            self.losses.retain(|&member, _| cx.node.member_by_id(member).is_some());
        }
    }

    /// Removes the losses that no flush would report.
    pub(super) fn on_members_changed(&mut self, cx: &Context) {
        self.losses.retain(|&member, loss| loss.count(cx, member) > 0 && !is_excused(cx, member));
    }

    pub(super) fn members_with_losses(&self) -> impl Iterator<Item = MemberId> {
        self.losses.keys().copied()
    }

    fn lost(&self, cx: &Context) -> Lost {
        let (alone, at) = self.sent_alone;
        let is_due = cx.now.since(at) < RECENT || !matches!(cx.join, JoinStatus::Joined);
        Lost {
            by_member: self.losses.iter().map(|(&member, loss)| (member, loss.count(cx, member))).collect(),
            sent_alone: if is_due { alone } else { 0 },
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.open.values().map(|flush| flush.until).min()
    }

    pub(super) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }
}

/// Returns whether a member leaves or has left, so that it expects nothing.
fn is_excused(cx: &Context, member: MemberId) -> bool {
    cx.node.member_by_id(member).is_some_and(|member| is_leaving(&member))
}

/// Flushes.
impl Talk {
    /// Starts to wait until all that this member has sent or written so far has arrived, for at most `timeout`, up to
    /// 1 h. [`poll_flush`](Self::poll_flush) returns the result.
    ///
    /// A message has arrived when its receiver has confirmed it, whether or not the program there has read it. One that
    /// travels through another member has arrived when that member has it.
    pub fn flush(&mut self, now: Instant, timeout: Duration) -> FlushId {
        self.begin(now);
        let id = self.cx.next_id();
        let goal = Goal { ticket: None, write: self.recent_write(), channels: Some(self.cx.now) };
        let flush = Flush { until: self.cx.now + timeout.min(TIMEOUT_MAX), goal, lost: Lost::default() };
        self.flushes.open.insert(id, flush);
        self.cx.links.start_flushing();
        self.process(now);
        FlushId(id)
    }

    /// Returns the result of a flush, once; `None` while it waits. Each loss fails only the flushes that are open when
    /// the first of them ends, so a later one can succeed.
    pub fn poll_flush(&mut self, flush: FlushId) -> Option<Result<(), FlushError>> {
        self.flushes.ended.remove(&flush.0)
    }

    /// Ends a flush without a result.
    pub fn cancel_flush(&mut self, now: Instant, flush: FlushId) {
        self.flushes.open.remove(&flush.0);
        self.flushes.ended.remove(&flush.0);
        self.process(now);
    }

    /// Returns what has not arrived so far, unless a flush has reported it as lost before a leave began. After a
    /// leave, that is final.
    #[must_use]
    pub fn undelivered(&self) -> Option<FlushError> {
        self.undelivered_with(Some(self.cx.now))
    }

    /// Returns what has not arrived, with the writes to state channels up to this time.
    pub(super) fn undelivered_with(&self, channels: Option<Instant>) -> Option<FlushError> {
        // After a complete leave, only responses of late handlers are left. Later calls end with an error.
        let is_complete = self.leave.as_ref().is_some_and(|leave| leave.is_complete);
        let mut lost = self.flushes.lost(&self.cx);
        lost.add(&self.flushes.lost_in_leave);
        if !is_complete || matches!(self.cx.join, JoinStatus::Failed(_)) {
            return self.report(Goal { ticket: None, write: self.recent_write(), channels }, lost);
        }
        for (member, tally) in self.cx.links.count_in_flight(Ticket::MAX) {
            *lost.by_member.entry(member).or_default() += tally.transient + tally.messages;
        }
        self.report(Goal { ticket: Some(Ticket::default()), write: None, channels }, lost)
    }

    pub(super) fn recent_write(&self) -> Option<u64> {
        self.store.as_ref()?.recent_write(&self.cx)
    }

    /// Returns the earliest change of the key-values that a flush still waits for.
    pub(super) fn flushed_write(&self) -> Option<u64> {
        let store = self.store.as_ref()?;
        let writes = || self.flushes.open.values().filter_map(|flush| flush.goal.write);
        let lacking = writes().filter(|&number| store.lacking(number).next().is_some()).min();
        lacking.or_else(|| writes().max())
    }

    fn count_unconfirmed_channels(&self, goal: Goal) -> usize {
        goal.channels.map_or(0, |time| self.cx.node.unconfirmed_channels_until(time))
    }

    /// Returns whether messages are not on a link yet.
    fn has_unqueued(&self) -> bool {
        self.count_early() > 0 || self.responder.unsent().next().is_some()
    }

    /// Returns the members that a goal waits for, some of them more than once.
    pub(super) fn awaited(&self, goal: Goal) -> impl Iterator<Item = MemberId> {
        let lacking = self.store.iter().zip(goal.write).flat_map(|(store, number)| store.lacking(number));
        let members = self.cx.links.awaited(goal.ticket.unwrap_or(Ticket::MAX)).chain(lacking);
        // Not those that only begin to leave: they may wait for a response.
        members.filter(|&member| self.cx.node.member_by_id(member).is_none_or(|it| it.state() != State::Left))
    }

    /// Fixes the last message of a goal as soon as all are on a link. Returns whether nothing is left to wait for.
    pub(super) fn has_reached(&self, goal: &mut Goal) -> bool {
        if goal.ticket.is_none() && !self.has_unqueued() {
            goal.ticket = Some(self.cx.links.lanes.last_ticket);
        }
        let awaits_join = goal.write.is_some() && self.cx.is_joining();
        let awaits_channels =
            self.count_unconfirmed_channels(*goal) > 0 && !matches!(self.cx.join, JoinStatus::Failed(_));
        goal.ticket.is_some() && !awaits_join && !awaits_channels && self.awaited(*goal).next().is_none()
    }

    /// Ends the flushes that are complete, or whose time is over.
    pub(super) fn advance_flushes(&mut self) {
        for id in self.flushes.open.keys().copied().collect::<Vec<_>>() {
            let Some(mut flush) = self.flushes.open.remove(&id) else { continue };
            if !self.has_reached(&mut flush.goal) && self.cx.now < flush.until {
                self.flushes.open.insert(id, flush);
                continue;
            }
            let lost = self.flushes.lost(&self.cx);
            self.flushes.losses.clear();
            self.flushes.sent_alone.0 = 0;
            for other in self.flushes.open.values_mut() {
                other.lost.add(&lost);
            }
            if self.leave.is_some() {
                self.flushes.lost_in_leave.add(&lost);
            }
            flush.lost.add(&lost);
            let error = self.report(flush.goal, flush.lost);
            self.flushes.ended.insert(id, error.map_or(Ok(()), Err));
            self.cx.ready.push_back(id);
        }
    }

    /// Returns the losses together with what is missing for a goal; `None` if there is nothing.
    fn report(&self, goal: Goal, lost: Lost) -> Option<FlushError> {
        let Lost { by_member: mut counts, sent_alone: mut unsent } = lost;
        for (member, tally) in self.cx.links.count_in_flight(goal.ticket.unwrap_or(Ticket::MAX)) {
            *counts.entry(member).or_default() += tally.total();
        }
        if goal.ticket.is_none() {
            unsent += self.count_early();
            for member in self.responder.unsent() {
                *counts.entry(member).or_default() += 1;
            }
        }
        let lacking: Vec<MemberId> =
            self.store.iter().zip(goal.write).flat_map(|(store, number)| store.lacking(number)).collect();
        for &member in &lacking {
            counts.entry(member).or_default();
        }
        let mut members = Vec::new();
        for (member, messages) in counts {
            let lacks_store = lacking.contains(&member);
            if (messages > 0 || lacks_store) && !is_excused(&self.cx, member) {
                let name = self.cx.node.member_by_id(member).map(|member| member.name().clone());
                members.push(Unconfirmed { member, name, messages, lacks_store });
            }
        }
        let join = self.join_problem();
        let has_unsent = unsent > 0 || goal.write.is_some() && join.is_some();
        let channels = self.count_unconfirmed_channels(goal);
        if members.is_empty() && !has_unsent && channels == 0 {
            None
        } else {
            Some(FlushError { members, unsent, channels, join })
        }
    }

    fn join_problem(&self) -> Option<JoinError> {
        match &self.cx.join {
            JoinStatus::Failed(error) => Some(error.clone()),
            JoinStatus::Joining { .. } => Some(self.cx.node.join_error()),
            _ => None,
        }
    }
}
