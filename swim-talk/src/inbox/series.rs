//! A series at its receiver: the numbered messages of one process on one topic. Pure, and without any message in it.
//!
//! ```text
//!               a message, or a first                   a later process of
//!               sequence number                         its sender is heard           four later ones have ended
//!  (no series) ───────────────────────────► Current ─────────────────────────► Ended ─────────────────────────► (forgotten)
//!       │                                    │   ▲                             ▲ │ ▲
//!       │                                    └───┘                             │ └─┘
//!       │                    delivers each higher number, and                  │ delivers nothing, and counts
//!       │                    counts those that it skips as lost                │ each higher number as lost
//!       └────────────── the same, after a later process was heard ─────────────┘
//! ```
//!
//! | event | effect |
//! |---|---|
//! | the sender restarts | Its new process opens a new series, which counts from 1. Queued messages of the old one are still read, before the new ones. |
//! | the receiver restarts | It has no series. Each opens at the first message that was sent to the new process. The sender's [windows](crate::publish) for the old one end. |
//! | an inbox closes | Its series go with it, and count as read. Those of a new inbox open after the messages that this member has received. |
//!
//! # Rules
//!
//! The `model` of `publish` checks them in all orders of sending, loss, reading and restarts.
//!
//! * **Counted once.** Each number after the start of a series is passed once, when it or a higher one arrives. It is then either
//!   handed to the queue or counted as lost. So a series owes no report when it ends or is forgotten, and nothing that the queue does
//!   can change a count.
//! * **Order.** Only the current series delivers, and only rising numbers. So no message follows a later one of its sender's name.
//! * **Whole epochs.** Processes are ordered by their whole epochs; see [`process`](super::process).
//! * **The running process is heard.** An epoch that was estimated wrongly, or one from before a clock was set back, keeps the
//!   process in the list of members from being current for at most [`GOSSIP_TIME`].
//! * **Reads stay with their process.** A `Read` message has no epoch, so only the current series reports reads. Otherwise they would
//!   open the window of a process that has the same numbers in flight.

use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use swim_core::Instant;

use super::process::{Position, Process};
use crate::config::WINDOW;

/// Time within which the list of members has a process whose messages arrive. Gossip takes seconds.
const GOSSIP_TIME: Duration = Duration::from_secs(60);
/// Maximum number of ended series of one source. A message would have to be late by more restarts to be counted wrongly.
const ENDED_MAX: usize = 4;

#[cfg_attr(test, derive(Clone, Debug))]
pub(super) struct Series {
    process: Process,
    /// The highest number that was passed.
    received: u64,
    /// The number up to which the program has read. Valid while there are unread bytes.
    read: u64,
    /// Size of its queued messages. Only an inbox with backpressure counts this and the next field.
    unread: u64,
    /// Size of the messages that have left the queue since the last report.
    unreported: u64,
}

/// The series of one [`Source`](super::Source): one for each recent process of the sender.
#[cfg_attr(test, derive(Clone, Debug))]
pub(super) struct Succession {
    current: Series,
    /// Time at which it has become current.
    since: Instant,
    ended: Vec<Series>,
}

/// What a series makes of messages with consecutive numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Arrival {
    /// Number of messages that count as lost from now on.
    pub(super) lost: u64,
    /// Number of messages, from the first one on, that must not be delivered.
    pub(super) late: u64,
}

impl Series {
    fn open(Position { process, number }: Position) -> Self {
        // The first read is reported at once: the sender may still wait for messages that were sent to an earlier inbox.
        Self { process, received: number, read: number, unread: 0, unreported: WINDOW }
    }

    /// Passes all numbers up to this one. Returns how many of them are new.
    fn pass(&mut self, number: u64) -> u64 {
        let new = number.saturating_sub(self.received);
        self.received += new;
        new
    }

    /// Returns the last message that was received, or counted as lost.
    pub(super) fn received(&self) -> Position {
        Position { process: self.process, number: self.received }
    }

    /// Returns the last message for which the sender need not wait. Lost ones will never be read, so they are included.
    pub(super) fn read(&self) -> Position {
        Position { process: self.process, number: if self.unread == 0 { self.received } else { self.read } }
    }

    pub(super) fn unread_bytes(&self) -> u64 {
        self.unread
    }

    pub(super) fn on_queued(&mut self, first: u64, size: u64) {
        if self.unread == 0 {
            self.read = first - 1;
        }
        self.unread += size;
    }

    /// Records that the messages up to `last` have left the queue.
    pub(super) fn on_dequeued(&mut self, last: u64, size: u64) {
        self.read = self.read.max(last);
        // They may have been queued for a series that was forgotten and has opened again.
        self.unread = self.unread.saturating_sub(size);
        self.unreported = self.unreported.saturating_add(size);
    }

    /// Lets the next read be reported at once. The sender also waits for lost messages, whose size is unknown here.
    pub(super) fn hasten_report(&mut self) {
        self.unreported = self.unreported.max(WINDOW);
    }

    pub(super) fn take_unreported(&mut self) -> u64 {
        mem::take(&mut self.unreported)
    }
}

impl Succession {
    /// Opens the first series, after this position.
    pub(super) fn new(now: Instant, start: Position) -> Self {
        Self { current: Series::open(start), since: now, ended: Vec::new() }
    }

    pub(super) fn current(&self) -> &Series {
        &self.current
    }

    pub(super) fn current_mut(&mut self) -> &mut Series {
        &mut self.current
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Series> {
        core::iter::once(&self.current).chain(&self.ended)
    }

    pub(super) fn of(&self, process: Process) -> Option<&Series> {
        self.all().find(|series| series.process.is(process))
    }

    pub(super) fn of_mut(&mut self, process: Process) -> Option<&mut Series> {
        core::iter::once(&mut self.current).chain(&mut self.ended).find(|series| series.process.is(process))
    }

    /// Opens a series after this position, unless its process has one.
    pub(super) fn open(&mut self, now: Instant, start: Position) {
        self.select(now, start);
    }

    /// Handles `count` messages, from `first` on. Without a known start, a series opens with them.
    pub(super) fn receive(&mut self, now: Instant, first: Position, count: u64) -> Arrival {
        let last = first.number + count - 1;
        match self.select(now, first.back(1)) {
            Selected::Current(series) => {
                let lost = series.pass(first.number - 1);
                // Those that a later one has overtaken were counted then.
                Arrival { lost, late: count - series.pass(last) }
            }
            // Rule "order".
            Selected::Ended(series) => Arrival { lost: series.pass(last), late: count },
        }
    }

    /// Handles the last number that a process has used. Returns the number of messages that count as lost from now on.
    pub(super) fn on_last(&mut self, now: Instant, last: Position) -> u64 {
        // Without its start, nothing shows that an earlier process has sent anything to this inbox.
        if self.of(last.process).is_none() && !self.yields_to(now, last.process) {
            return 0;
        }
        match self.select(now, last.back(1)) {
            Selected::Current(series) | Selected::Ended(series) => series.pass(last.number),
        }
    }

    /// Continues after `base`, where the sender has started the series again. It has not used the numbers in between.
    pub(super) fn skip_to(&mut self, base: Position) {
        if let Some(series) = self.of_mut(base.process) {
            series.pass(base.number);
        }
    }

    /// Returns the series of a process, which opens after `start` if there is none. The only transition between the states.
    #[inline]
    fn select(&mut self, now: Instant, start: Position) -> Selected<'_> {
        let process = start.process;
        if self.current.process.is(process) {
            self.current.process = more_certain(self.current.process, process);
            return Selected::Current(&mut self.current);
        }
        let mut series = match self.ended.iter().position(|series| series.process.is(process)) {
            Some(at) => self.ended.remove(at),
            None => Series::open(start),
        };
        series.process = more_certain(series.process, process);
        if self.ended.len() == ENDED_MAX {
            self.ended.remove(0);
        }
        if self.yields_to(now, series.process) {
            self.ended.push(mem::replace(&mut self.current, series));
            self.since = now;
            Selected::Current(&mut self.current)
        } else {
            let at = self.ended.len();
            self.ended.push(series);
            Selected::Ended(&mut self.ended[at])
        }
    }

    /// Returns whether the current series ends when another process is heard.
    fn yields_to(&self, now: Instant, process: Process) -> bool {
        // Rule "the running process is heard".
        let is_running = matches!(process, Process::Listed(_)) && now.since(self.since) >= GOSSIP_TIME;
        self.current.process.is_before(process) || is_running
    }
}

enum Selected<'a> {
    Current(&'a mut Series),
    Ended(&'a mut Series),
}

/// Returns the latest knowledge about one process, except that an estimate replaces no whole epoch.
fn more_certain(before: Process, now: Process) -> Process {
    match (before, now) {
        // The list has moved on, or no estimate would have been needed.
        (Process::Listed(epoch), Process::Estimated(_)) => Process::Stated(epoch),
        (_, Process::Estimated(_)) => before,
        (_, Process::Listed(_) | Process::Stated(_)) => now,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Instant = Instant::ZERO;
    const DELIVERED: Arrival = Arrival { lost: 0, late: 0 };
    const LATE_AND_LOST: Arrival = Arrival { lost: 1, late: 1 };

    fn at(process: Process, number: u64) -> Position {
        Position { process, number }
    }

    #[test]
    fn a_late_message_of_an_earlier_process_is_counted_once_and_not_delivered() {
        let (old, new) = (Process::Stated(5), Process::Listed(9));
        let mut all = Succession::new(START, at(old, 0));
        assert_eq!(all.receive(START, at(old, 1), 1), DELIVERED);
        assert_eq!(all.receive(START, at(new, 1), 1), DELIVERED);
        assert_eq!(all.receive(START, at(old, 3), 1), Arrival { lost: 2, late: 1 });
        assert_eq!(all.receive(START, at(old, 2), 1), Arrival { lost: 0, late: 1 });
        assert_eq!(all.on_last(START, at(old, 4)), 1);
    }

    #[test]
    fn a_wrong_estimate_keeps_the_listed_process_out_for_a_minute_at_most() {
        let (wrong, running) = (Process::Estimated(100), Process::Listed(9));
        let mut all = Succession::new(START, at(wrong, 0));
        assert_eq!(all.receive(START, at(running, 1), 1), LATE_AND_LOST);
        assert_eq!(all.receive(START + GOSSIP_TIME, at(running, 2), 1), DELIVERED);
    }

    #[test]
    fn a_process_that_was_listed_once_does_not_return() {
        let mut all = Succession::new(START, at(Process::Listed(5), 0));
        all.open(START, at(Process::Listed(9), 0));
        assert_eq!(all.receive(START + GOSSIP_TIME, at(Process::Estimated(5), 1), 1), LATE_AND_LOST);
    }

    #[test]
    fn a_process_that_was_estimated_too_early_continues_its_series_once_it_is_listed() {
        let mut all = Succession::new(START, at(Process::Listed(9), 0));
        assert_eq!(all.receive(START, at(Process::Estimated(5), 1), 1), LATE_AND_LOST);
        assert_eq!(all.receive(START, at(Process::Listed(5 + (1 << 32)), 2), 1), DELIVERED);
    }

    #[test]
    fn a_crash_loop_leaves_a_bounded_number_of_series() {
        let mut all = Succession::new(START, at(Process::Listed(0), 0));
        for epoch in 1..100 {
            assert_eq!(all.receive(START, at(Process::Listed(epoch), 1), 1), DELIVERED);
        }
        assert_eq!(all.ended.len(), ENDED_MAX);
    }
}
