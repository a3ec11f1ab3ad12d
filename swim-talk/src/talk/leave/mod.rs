//! The leave of a member with messages. [`state`] makes all decisions. This module collects their facts, and carries them out.

#[cfg(test)]
mod model;
mod state;

use alloc::format;
use alloc::string::String;
use core::time::Duration;

use swim_core::{Instant, Machine as _, Membership as _};

use self::state::{Action, Command, Facts, Input, Leave};
use super::Talk;
use super::flush::{Arrival, End, Goal, Lost, owed};
use crate::context::Lifecycle;
use crate::flush_error::FlushError;
use crate::links::Ticket;
use crate::payload::Cargo;

pub(super) struct Leaving {
    leave: Leave,
    pub(super) goal: Goal,
    /// Losses that a flush has reported meanwhile. They fail the leave, like any other open flush.
    pub(super) lost: Lost,
    /// Number of handlers that still ran when their time was over.
    unfinished: usize,
}

/// # Leaving
impl Talk {
    /// Leaves the cluster without losing a message or a call.
    ///
    /// Removes all topics, rejects new requests as `Busy`, so that callers ask other members, and passes queued jobs on to other
    /// workers. Requests that have not started after a second are rejected, too. Running handlers get up to
    /// [`leave_time`](crate::TalkConfig::leave_time). Meanwhile it waits like a [flush](Self::flush), as long as bytes make
    /// progress and for up to 8 s, and then leaves like [`Node::leave`](swim_core::Node::leave). In the end,
    /// [`undelivered`](Self::undelivered) returns what has not arrived.
    ///
    /// Claims that wait for a lock fail at once. Leases last until no request is open, or the time for requests is over. The
    /// leave waits for their release for the rest of that time.
    pub fn leave(&mut self, now: Instant) {
        self.on_leave_command(now, Command::Leave { serve: self.cx.config.leave_time });
    }

    /// Leaves like [`leave`](Self::leave), and waits for requests and messages for this time, with or without progress.
    /// Queued requests may start in its first half. It shortens a leave that has begun.
    pub fn leave_within(&mut self, now: Instant, time: Duration) {
        self.on_leave_command(now, Command::LeaveWithin(time));
    }

    /// Leaves like [`leave`](Self::leave), for a program whose handlers no longer run.
    pub fn leave_without_serving(&mut self, now: Instant) {
        self.on_leave_command(now, Command::Leave { serve: Duration::ZERO });
    }

    /// Returns what has not arrived so far, unless a flush has reported it as lost before a leave began. After a
    /// leave, that is final.
    #[must_use]
    pub fn undelivered(&self) -> Option<FlushError> {
        self.undelivered_with(Some(self.cx.now))
    }

    fn on_leave_command(&mut self, now: Instant, command: Command) {
        self.process(now);
        if self.leaving.is_some() {
            self.step_leave(&Input::Command(command));
        } else {
            let leave = Leave::new(self.cx.now, command);
            self.cx.lifecycle = leave.lifecycle();
            let goal = Goal::of_leave(self.unflushed_write());
            self.leaving = Some(Leaving { leave, goal, lost: Lost::default(), unfinished: 0 });
            if self.flushes.is_idle() {
                self.losses.on_leave(&self.cx);
            }
            self.cx.clear_topics();
            self.stop_jobs();
            if let Some(store) = &mut self.store {
                store.on_leave(&self.cx);
            }
            self.calls.on_leave(&mut self.cx);
            self.cx.links.start_flushing();
            if let Some(locks) = &mut self.locks {
                locks.on_leave(&mut self.cx, self.responder.oldest_request());
            }
        }
        self.process(now);
    }

    /// Rejects the requests that have not started, if that is due.
    pub(super) fn reject_for_leave(&mut self) {
        self.step_leave(&Input::Time);
    }

    /// Takes the next step of a leave. Returns whether that has caused anything to process.
    pub(super) fn review_leave(&mut self) -> bool {
        let (Some(leaving), Some(mut goal)) = (&self.leaving, self.leave_goal()) else { return false };
        let lifecycle = self.cx.lifecycle;
        if leaving.leave.review_at().is_none() {
            return false;
        }
        let arrival = self.arrival(&mut goal);
        let last_progress = if leaving.leave.needs_progress() {
            self.awaited(goal).filter_map(|member| self.cx.links.last_progress(member)).max()
        } else {
            None
        };
        let facts = Facts {
            arrival,
            is_serving: !self.responder.is_idle(),
            has_jobs: self.cx.inboxes.count_jobs() > 0,
            has_chores: !self.cx.links.is_idle()
                || self.publisher.has_gaps(&self.cx)
                || self.locks.as_ref().is_some_and(|locks| !locks.is_released(self.cx.now)),
            is_held: self.cx.is_joining() || self.early.len() > 0,
            last_progress,
        };
        if let Some(leaving) = &mut self.leaving {
            leaving.goal = goal;
        }
        self.step_leave(&Input::Review(facts));
        lifecycle != Lifecycle::Announcing && self.cx.lifecycle == Lifecycle::Announcing
    }

    fn step_leave(&mut self, input: &Input) {
        let Some(Leaving { leave, .. }) = &mut self.leaving else { return };
        let actions = leave.step(self.cx.now, input);
        self.cx.lifecycle = leave.lifecycle();
        for action in actions {
            match action {
                Action::Reject => {
                    self.responder.reject_queued(&mut self.cx);
                    self.dispatch();
                }
                Action::EndLeases => {
                    if let Some(locks) = &mut self.locks {
                        locks.end_leases(&mut self.cx);
                        self.dispatch();
                    }
                }

                Action::Announce(time) => {
                    // Rule "readers are told".
                    self.publisher.give_up(&mut self.cx);
                    self.responder.report_unfinished(&mut self.cx);
                    if let Some(leaving) = &mut self.leaving {
                        leaving.unfinished = self.responder.running(&self.cx).count();
                    }
                    self.cx.node.leave_within(self.cx.now, time);
                    // The first gossip round is due now, and the node may already have handled this timeout.
                    self.cx.node.handle_timeout(self.cx.now);
                }
                Action::Hurry(time) => self.cx.node.leave_within(self.cx.now, time),
            }
        }
    }
}

// Queries.
impl Talk {
    /// Returns what the leave waits for. While the program may still send, that is all that it has sent by now.
    pub(super) fn leave_goal(&self) -> Option<Goal> {
        let goal = self.leaving.as_ref()?.goal;
        Some(if self.cx.accepts_messages() {
            Goal::of_leave(self.unflushed_write().or(goal.write))
        } else {
            goal
        })
    }

    /// Returns whether this member leaves, and waits for messages of its program.
    pub(super) fn is_delivering(&self) -> bool {
        let Some(leaving) = self.leaving.as_ref().filter(|it| it.leave.end().is_none()) else { return false };
        self.arrival(&mut { leaving.goal }) == Arrival::Pending
    }

    /// Returns why the result of a leave is `false`, if it is.
    pub(super) fn leave_warning(&self) -> Option<String> {
        let leaving = self.leaving.as_ref()?;
        // The node has its own warning about state channels.
        let messages = self.undelivered_with(None).map(|what| format!("left before all had arrived: {what}"));
        let jobs = (self.cx.inboxes.count_jobs() + self.jobs.len()) as u64 + self.jobs.dropped;
        let jobs = (jobs > 0).then(|| format!("left with messages that no handler has begun: {jobs}"));
        let handlers = leaving.unfinished.max(self.responder.running(&self.cx).count());
        let handlers = (handlers > 0).then(|| {
            format!("left before its handlers had ended: {handlers}; allow more time with `leave_within`")
        });
        let warnings = [messages, jobs, handlers, self.cx.node.leave_warning()];
        warnings.into_iter().flatten().reduce(|first, next| format!("{first}. It also {next}"))
    }

    /// Returns what has not arrived, with the writes to state channels up to this time.
    fn undelivered_with(&self, channels: Option<Instant>) -> Option<FlushError> {
        let (mut lost, is_leave) = (self.losses.due(), self.leaving.is_some());
        let mut goal = Goal { ticket: None, write: self.unflushed_write(), channels, topics: None, is_leave };
        if let Some(leaving) = &self.leaving {
            lost.add(&leaving.lost);
            goal.write = goal.write.or(leaving.goal.write);
            if leaving.leave.end() == Some(End::Arrived) {
                // Only responses of late handlers and late jobs are left. Later calls end with an error.
                for (member, tally) in self.cx.links.count_in_flight(Ticket::MAX) {
                    *lost.by_member.entry(member).or_default() +=
                        owed(&self.cx, member, tally.without(&[Cargo::Tracked])).total();
                }
                goal = Goal { ticket: Some(Ticket::default()), channels, ..Goal::default() };
            }
        }
        if self.leaving.is_some() { self.report(goal, lost) } else { self.report_flush(goal, lost) }
    }

    pub(super) fn next_leave_deadline(&self) -> Option<Instant> {
        self.leaving.as_ref()?.leave.review_at()
    }
}
