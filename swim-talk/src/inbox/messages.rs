//! The queue of an inbox's messages, and the policies for a full one.
//!
//! ```text
//!  arrival ──► series ── in order ──► policy ── room ──► queue ──► program
//!                │                      │                  │          ▲
//!           gap, or late             no room            evicted       │
//!                └──────────────────────┴────► discard ◄───┘          │
//!                                                 └──► losses ── Missed
//! ```
//!
//! The [series](super::series) has counted a message before any policy sees it. A policy can then queue it, or pass it to
//! [`MessageQueue::discard`], which reports it. The only other outcomes are those that the program has asked for: a coalescing inbox
//! replaces a message by a later one, and a typed service ignores one that runs no handler.

use alloc::collections::{BTreeMap, VecDeque};

use swim_core::{Instant, MemberId};

use super::ledger::Ledger;
use super::losses::{Loss, Losses, Place};
use super::metrics::Total;
use super::process::Position;
use super::series::Arrival;
use super::{Incoming, Source, SubscribeOptions, WhenFull};
use crate::message::Delivery;
use crate::stats::{TalkStats, count};
use crate::topic::TopicId;

/// Number of bytes that the earlier processes of a sender can leave unread in an inbox with backpressure, unless two windows are
/// more. Each process sends its first window without waiting, so nothing else bounds a crash loop.
const EARLIER_BACKLOG_MAX: u64 = 32 << 20;

#[cfg_attr(test, derive(Clone, Debug))]
pub(super) struct MessageQueue {
    pub(super) options: SubscribeOptions,
    /// Number of unread bytes at which a publisher waits, if the inbox has backpressure.
    pub(super) window: u64,
    items: VecDeque<Item>,
    /// Of the items, with the messages of their runs.
    used: Room,
    /// Size of the one message that may be longer than the whole inbox, or 0.
    oversized: usize,
    /// Number of the messages that are delivered as requests.
    jobs: usize,
    /// Number of messages and requests that were queued. Orders both.
    last_order: u64,
    pub(super) ledger: Ledger,
    losses: Losses,
    pub(super) missed: Total,
}

budgets!(MessageQueue {
    returns: [items, used, oversized, jobs, ledger, losses],
    stays: [options, window, last_order, missed]
});

#[cfg_attr(test, derive(Clone, Debug))]
struct Item {
    order: u64,
    message: Incoming,
}

/// A part of the limits of an inbox, which messages and requests share.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Room {
    pub(super) items: usize,
    pub(super) bytes: usize,
}

budgets!(Room { returns: [items, bytes], stays: [] });

/// Input.
impl MessageQueue {
    pub(super) fn new(topics: &[TopicId], options: SubscribeOptions, window: u64) -> Self {
        Self {
            options,
            window,
            items: VecDeque::new(),
            used: Room::default(),
            oversized: 0,
            jobs: 0,
            last_order: 0,
            ledger: Ledger::new(topics),
            losses: Losses::default(),
            missed: Total::default(),
        }
    }

    /// Handles a message and its run. `requests` is the room that queued requests take.
    pub(super) fn push(
        &mut self,
        now: Instant,
        mut message: Incoming,
        requests: Room,
        stats: &mut TalkStats,
    ) {
        if message.is_numbered() {
            let Arrival { lost, late } = self.ledger.receive(now, &message);
            if lost > 0 {
                self.discard(message.source, &message.parents, lost, Place::Back(self.last_order));
            }
            for _ in 0..late {
                if message.split_first().is_none() {
                    return;
                }
            }
        }
        if self.options.ignores(&message) && !self.follows_unread(&message) {
            return self.count_as_read(&message);
        }
        if message.count() > 1 && self.accepts_run(&message, requests) {
            return self.enqueue(message);
        }
        while let Some(first) = message.split_first() {
            self.admit(first, requests, stats);
        }
        self.admit(message, requests, stats);
    }

    /// Handles a message that another inbox receives in place of this one. That one also reports the losses before it.
    pub(super) fn bypass(&mut self, now: Instant, message: &Incoming) {
        if message.is_numbered() && self.ledger.receive(now, message).late == 0 {
            self.count_as_read(message);
        }
    }

    /// Returns whether a message that counts as read would also open the sender's window for unread ones before it.
    fn follows_unread(&self, message: &Incoming) -> bool {
        // A coalescing inbox cannot overflow that way, and the message would replace the unread one.
        self.has_window(message) && !self.options.coalesce && self.ledger.unread_bytes(message) > 0
    }

    fn count_as_read(&mut self, message: &Incoming) {
        if self.has_window(message) {
            self.ledger.on_queued(message);
            self.ledger.on_dequeued(message);
            self.ledger.on_read(message.source);
        }
    }

    /// Handles the last number that a sender has used. Returns whether it shows a loss.
    pub(super) fn on_last_seq_no(&mut self, now: Instant, source: Source, last: Position) -> bool {
        let Some((count @ 1.., subscribed)) = self.ledger.on_last(now, source, last) else { return false };
        self.report(source, Loss { count, subscribed }, Place::Back(self.last_order));
        true
    }

    /// Handles lost messages that no series shows.
    pub(super) fn on_lost(&mut self, source: Source, parents: &[u8], count: u64) {
        self.discard(source, parents, count, Place::Back(self.last_order));
    }

    /// Reports messages as lost. `parents` are the encoded parents of their topic.
    #[cold]
    fn discard(&mut self, source: Source, parents: &[u8], count: u64, place: Place) {
        let subscribed = self.ledger.subscribed(source, parents);
        self.report(source, Loss { count, subscribed }, place);
    }

    fn report(&mut self, source: Source, loss: Loss, place: Place) {
        self.missed.0 = self.missed.0.saturating_add(loss.count);
        self.losses.add(source, loss, place);
    }

    fn enqueue(&mut self, message: Incoming) {
        self.occupy(&message);
        self.losses.on_queued(message.source);
        let order = self.next_order();
        self.items.push_back(Item { order, message });
    }

    /// Returns the order of a new message or request.
    pub(super) fn next_order(&mut self) -> u64 {
        self.last_order += 1;
        self.last_order
    }
}

/// Policies.
impl MessageQueue {
    /// Queues one message, or discards one as [`WhenFull`] says.
    fn admit(&mut self, message: Incoming, requests: Room, stats: &mut TalkStats) {
        if self.options.coalesce
            && let Some(at) = self.items.iter().position(|item| item.message.source == message.source)
        {
            return self.replace(at, message);
        }
        while !self.accepts(&message, requests) {
            count(&mut stats.inboxes_full);
            match self.victim_for(&message) {
                Some(at) => self.evict(at),
                None => {
                    return self.discard(message.source, &message.parents, 1, Place::Back(self.last_order));
                }
            }
        }
        self.enqueue(message);
    }

    fn accepts(&self, message: &Incoming, requests: Room) -> bool {
        if self.has_window(message) && self.is_within_window(message, 0) {
            return true;
        }
        // Also beyond its window: messages to one member and broadcasts never wait for that.
        let size = if self.oversized == 0 && self.is_oversized(message) { 0 } else { message.size() };
        // One oversized message takes no room. The next short one would evict it before the program can wake.
        let others = Room { bytes: self.used.bytes - self.oversized, ..self.used };
        self.used.items + requests.items == 0 || self.fits(1, size, others, requests)
    }

    fn is_oversized(&self, message: &Incoming) -> bool {
        message.run.len() == 0 && message.size() > self.options.max_bytes
    }

    /// Returns whether a message and its run are queued without dropping or replacing any message.
    fn accepts_run(&self, message: &Incoming, requests: Room) -> bool {
        if self.options.coalesce {
            false
        } else if self.has_window(message) {
            self.is_within_window(message, message.size() as u64)
        } else {
            self.fits(1 + message.run.len(), message.size(), self.used, requests)
        }
    }

    fn has_window(&self, message: &Incoming) -> bool {
        self.options.has_backpressure() && message.is_numbered()
    }

    /// Returns whether the sender of a message keeps to its window, with `more` unread bytes than now.
    fn is_within_window(&self, message: &Incoming, more: u64) -> bool {
        // Two windows: the last message of one may be long, and a sender starts a new one after a session has ended.
        let limit = 2 * self.window;
        let earlier_limit = limit.max(EARLIER_BACKLOG_MAX);
        // The first comparison avoids a search for each message.
        let is_crash_loop = self.used.bytes as u64 > earlier_limit
            && self.ledger.backlog_beside(message.source.from, message.position.process) > earlier_limit;
        self.ledger.unread_bytes(message) + more <= limit && !is_crash_loop
    }

    /// Returns whether the limits allow one more request of this size.
    pub(super) fn has_room(&self, size: usize, requests: Room) -> bool {
        self.used.items + requests.items == 0 || self.fits(1, size, self.used, requests)
    }

    fn fits(&self, items: usize, size: usize, messages: Room, requests: Room) -> bool {
        messages.items + requests.items + items <= self.options.max_messages
            && messages.bytes + requests.bytes + size <= self.options.max_bytes
    }

    /// Returns the index of the item that makes room for a message; `None` if that is dropped itself.
    fn victim_for(&self, message: &Incoming) -> Option<usize> {
        let is_job = self.options.is_job(message);
        // Messages that run no handler take no room from jobs.
        let oldest_other = || match self.used.items - self.jobs {
            0 => None,
            _ => self.items.iter().position(|item| !self.options.is_job(&item.message)),
        };
        match self.options.when_full {
            WhenFull::DropOldest if is_job && !self.items.is_empty() => oldest_other().or(Some(0)),
            WhenFull::DropOldest => oldest_other(),
            WhenFull::DropNewest if is_job => oldest_other(),
            WhenFull::DropNewest | WhenFull::Wait => None,
        }
    }

    fn evict(&mut self, at: usize) {
        let place = match at.checked_sub(1) {
            Some(before) => Place::After(self.items[before].order),
            None => {
                // Merges the losses before it, which would otherwise pile up while nothing is read.
                self.losses.advance_to(self.items[at].order);
                Place::Front
            }
        };
        if let Some(evicted) = self.dequeue(at, false) {
            self.discard(evicted.source, &evicted.parents, 1, place);
        }
    }

    /// Puts a message in the place of an unread one. That is not reported as missed, and neither are those between the two.
    fn replace(&mut self, at: usize, message: Incoming) {
        if self.losses.supersede(message.source) {
            self.ledger.hasten_report(message.source);
        }
        let replaced = self.items[at].message.clone();
        self.release(&replaced);
        self.occupy(&message);
        self.items[at].message = message;
    }
}

/// The room that messages take.
impl MessageQueue {
    #[inline]
    fn occupy(&mut self, message: &Incoming) {
        self.used.items += 1 + message.run.len();
        self.used.bytes += message.size();
        if self.oversized == 0 && self.is_oversized(message) {
            self.oversized = message.size();
        }
        if self.options.is_job(message) {
            self.jobs += 1 + message.run.len();
        }
        if self.has_window(message) {
            self.ledger.on_queued(message);
        }
    }

    #[inline]
    fn release(&mut self, message: &Incoming) {
        self.used.items -= 1 + message.run.len();
        self.used.bytes -= message.size();
        if self.oversized == message.size() && self.is_oversized(message) {
            self.oversized = 0;
        }
        if self.options.is_job(message) {
            self.jobs -= 1 + message.run.len();
        }
        if self.has_window(message) {
            self.ledger.on_dequeued(message);
        }
    }

    pub(super) fn count(&self) -> usize {
        self.used.items
    }

    /// Returns the number of messages that wait for a slot.
    pub(super) fn count_jobs(&self) -> usize {
        self.jobs
    }

    /// Returns the number of messages that wait for a slot, for each sender.
    pub(super) fn jobs_by_sender(&self) -> BTreeMap<MemberId, u64> {
        let mut counts = BTreeMap::new();
        for Item { message, .. } in self.items.iter().filter(|item| self.options.is_job(&item.message)) {
            *counts.entry(message.source.from).or_default() += message.count();
        }
        counts
    }
}

/// Output.
impl MessageQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty() && self.losses.is_empty()
    }

    /// Returns whether it is empty, and all room was returned.
    #[cfg(test)]
    pub(super) fn is_at_rest(&self) -> bool {
        let used = self.used.items + self.used.bytes + self.oversized + self.jobs;
        self.is_empty() && used == 0 && self.ledger.is_at_rest()
    }

    pub(super) fn first(&self) -> Option<&Incoming> {
        self.items.front().map(|item| &item.message)
    }

    pub(super) fn first_order(&self) -> Option<u64> {
        self.items.front().map(|item| item.order)
    }

    pub(super) fn has_loss_first(&self) -> bool {
        self.losses.has_any_before(self.first_order().unwrap_or(u64::MAX))
    }

    /// Returns the next report that precedes the first message.
    #[inline]
    pub(super) fn next_loss(&mut self) -> Option<Delivery> {
        if self.losses.is_empty() {
            return None;
        }
        let (source, loss) =
            self.losses.next(self.items.front().map(|item| (item.order, item.message.source)))?;
        if self.options.has_backpressure() {
            // At once, because the sender may have skipped this inbox.
            self.ledger.hasten_report(source);
            self.ledger.on_read(source);
            // If a message follows the loss, only its read covers the lost ones.
            self.ledger.hasten_report(source);
        }
        Some(loss.report(source))
    }

    /// Returns the first message, alone or with its run. Ask for [`next_loss`](Self::next_loss) before.
    #[inline]
    pub(super) fn next_message(&mut self, with_run: bool) -> Option<Incoming> {
        let message = self.dequeue(0, with_run)?;
        self.losses.on_delivered();
        if self.has_window(&message) {
            self.ledger.on_read(message.source);
        }
        Some(message)
    }

    #[inline]
    fn dequeue(&mut self, at: usize, with_run: bool) -> Option<Incoming> {
        let first = if with_run { None } else { self.items.get_mut(at)?.message.split_first() };
        let message = first.or_else(|| Some(self.items.remove(at)?.message))?;
        self.release(&message);
        Some(message)
    }
}
