//! One meaning of *done*, for a flush and for a leave: all that the program has sent or written has arrived.
//!
//! | | has arrived when |
//! |---|---|
//! | a message, request or response | its receiver has confirmed it |
//! | a broadcast | each receiver, or the member that forwards it there, has confirmed it |
//! | a subscription or service | each live member has [confirmed](topics) it. A leave does not wait for that |
//! | a change of the key-values | the live members with a store have it: at least one, and at most `max_direct` |
//! | a write to a state channel | another member has it. For a leave, the node waits for that itself |
//!
//! A flush waits for its [`Goal`] until [`Flush::end`] names a reason to stop. Whatever the reason, it succeeds only if
//! nothing of the goal is missing then, and no message was [lost](losses). A member that leaves is owed only what was sent to it alone.
//!
//! A member whose peers have all *failed* waits for none of them. What happens to a write or a [broadcast](stranded) that none is
//! known to have depends on its [`Contact`](swim_core::Contact):
//!
//! | | a flush | a leave |
//! |---|---|---|
//! | cut off | fails, because they may be running behind a partition | fails |
//! | the last one | fails once for what was written while a peer could get it | fails, because it takes the only copy away |
//!
//! For the last member, a later write to any key of the key-values replaces the unconfirmed one.
//!
//!  A message that a flush has named at its timeout is named again by a later flush if it turns out to be lost.

mod goal;
mod losses;
mod stranded;
mod topics;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

pub(super) use self::goal::{Arrival, Goal};
pub(super) use self::losses::{Losses, Lost, owed};
pub(super) use self::stranded::OwnBroadcasts;
use self::topics::TopicConfirmations;
use super::Talk;
use crate::context::Ready;
use crate::flush_error::FlushError;
use crate::message::FlushId;

#[derive(Default)]
pub(super) struct Flushes {
    open: BTreeMap<u64, Flush>,
    /// Results that the program has not read.
    ended: BTreeMap<u64, Result<(), FlushError>>,
    /// Time at which this member became the last one, once a flush has answered for the writes before it.
    reported_until: Option<Instant>,
    pub(super) topics: TopicConfirmations,
}

budgets!(Flushes { returns: [open, ended], stays: [reported_until, topics] });

struct Flush {
    until: Instant,
    goal: Goal,
    /// Losses that another flush has reported meanwhile.
    lost: Lost,
}

/// Why a flush or a leave has stopped to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum End {
    Arrived,
    NoPeer,
    /// Only for a leave. A flush has the time that the program has chosen.
    NoProgress,
    TimeIsUp,
}

impl Flush {
    /// Returns `None` while the flush waits.
    fn end(&self, now: Instant, arrival: Arrival) -> Option<End> {
        match arrival {
            Arrival::Complete => Some(End::Arrived),
            Arrival::NoPeer => Some(End::NoPeer),
            Arrival::Pending if self.until <= now => Some(End::TimeIsUp),
            Arrival::Pending => None,
        }
    }
}

impl Flushes {
    #[inline]
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        if self.is_idle() {
            None
        } else {
            self.open.values().map(|flush| flush.until).chain(self.topics.next_deadline()).min()
        }
    }

    pub(super) fn has_result(&self, id: u64) -> bool {
        self.ended.contains_key(&id)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.open.is_empty()
    }
}

/// # Flushing
impl Talk {
    /// Starts to wait until all that this member has sent or written so far has arrived, for at most `timeout`.
    /// [`poll_flush`](Self::poll_flush) returns the result.
    ///
    /// A message has arrived when it is in its receiver's inbox, whether or not the program there has read it. A broadcast to more than
    /// [`max_direct`](crate::TalkConfig::max_direct) members has arrived when the members that forward it have it. A subscription or a
    /// service has arrived when each live member knows it.
    pub fn flush(&mut self, now: Instant, timeout: Duration) -> FlushId {
        self.begin(now);
        let id = self.cx.next_id();
        let goal = Goal {
            ticket: None,
            write: self.unflushed_write(),
            channels: Some(self.cx.now),
            topics: self.flushes.topics.goal(),
            is_leave: false,
        };
        self.flushes.topics.restart();
        let flush = Flush { until: self.cx.now + timeout, goal, lost: Lost::default() };
        self.flushes.open.insert(id, flush);
        self.cx.links.start_flushing();
        self.process(now);
        FlushId(id)
    }

    /// Returns the result of a flush, once; `None` while it waits. Each loss fails only the flushes that are open when
    /// the first of them ends, so a later one can succeed. While this member is [cut off](swim_core::Contact::CutOff), none
    /// succeeds for a write or a broadcast that the others may lack.
    pub fn poll_flush(&mut self, flush: FlushId) -> Option<Result<(), FlushError>> {
        self.flushes.ended.remove(&flush.0)
    }

    /// Ends a flush without a result.
    pub fn cancel_flush(&mut self, now: Instant, flush: FlushId) {
        self.flushes.open.remove(&flush.0);
        self.flushes.ended.remove(&flush.0);
        self.process(now);
    }

    /// [`Node::dismiss`](swim_core::Node::dismiss). Flushes succeed again once no silent member is left.
    pub fn dismiss(&mut self, now: Instant, member: MemberId) {
        self.cx.node.dismiss(now, member);
        self.process(now);
    }

    /// Lets all flushes and the leave wait for what is queued now, because an earlier message has taken another route.
    pub(super) fn on_rerouted(&mut self) {
        for flush in self.flushes.open.values_mut() {
            flush.goal.ticket = None;
        }
        if let Some(leaving) = &mut self.leaving {
            leaving.goal.ticket = None;
        }
    }

    /// Returns the earliest change of the key-values that a flush still waits for.
    pub(super) fn flushed_write(&self) -> Option<u64> {
        let store = self.store.as_ref()?;
        let writes = || self.flushes.open.values().filter_map(|flush| flush.goal.write);
        let lacking = writes().filter(|&number| store.lacking(number).next().is_some()).min();
        lacking.or_else(|| writes().max())
    }

    /// Ends the flushes that have nothing more to wait for, or whose time is over.
    pub(super) fn review_flushes(&mut self) {
        let topics = self.flushes.open.values().filter_map(|flush| flush.goal.topics).max();
        self.flushes.topics.request(&mut self.cx, topics);
        let mut has_reported_all = false;
        for id in self.flushes.open.keys().copied().collect::<Vec<_>>() {
            let Some(mut flush) = self.flushes.open.remove(&id) else { continue };
            let arrival = self.arrival(&mut flush.goal);
            if flush.end(self.cx.now, arrival).is_none() {
                self.flushes.open.insert(id, flush);
                continue;
            }
            if let Some(leaving) = &mut self.leaving {
                leaving.lost.add(&self.losses.due());
            }
            let lost = self.losses.take();
            for other in self.flushes.open.values_mut() {
                other.lost.add(&lost);
            }
            flush.lost.add(&lost);
            has_reported_all |= self.covers_all_writes(flush.goal);
            let error = self.report_flush(flush.goal, flush.lost);
            if error.is_none() && self.awaited(Goal::default()).next().is_none() {
                self.own_broadcasts.on_all_arrived();
            }
            if let Some(topics) =
                flush.goal.topics.filter(|_| error.is_none() && arrival == Arrival::Complete)
            {
                self.flushes.topics.on_all_known(topics);
            }
            if let Some((store, number)) = self.store.as_mut().zip(flush.goal.write) {
                store.on_flush_ended(number);
            }
            self.flushes.ended.insert(id, error.map_or(Ok(()), Err));
            self.cx.ready.push(Ready::Flush(id));
        }
        if has_reported_all {
            self.flushes.reported_until = self.cx.node.last_member_since();
        }
    }
}
