//! The queue of an inbox's messages, and the policies for a full one.
//!
//! ```text
//!  arrival ──► policy ── room ──► queue ──► program
//!     │          │                  │          ▲
//!    gap      no room            evicted       │
//!     └──────────┴────► losses ◄────┘          │
//!                         └────── Missed ──────┘
//! ```
//!
//! A message is queued, or reported as lost. The only other outcome is one that the program has asked for: a coalescing inbox replaces
//! a message by a later one.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem;

use swim_core::MemberId;

use super::losses::{Loss, Losses, Place};
use super::{Incoming, Source, SubscribeOptions, WhenFull};
use crate::topic::{TopicId, TopicKey};

pub(super) struct MessageQueue {
    options: SubscribeOptions,
    /// The topics of the inbox.
    topics: Vec<TopicKey>,
    items: VecDeque<Item>,
    /// Number and size of the items, with the messages of their runs.
    count: usize,
    bytes: usize,
    /// Size of the one message that may be longer than the whole inbox, or 0.
    oversized: usize,
    /// Number of messages and requests that were queued. Orders both.
    last_order: u64,
    losses: Losses,
    /// Number of lost messages since the inbox was opened.
    pub(super) missed: u64,
}

budgets!(MessageQueue {
    returns: [items, count, bytes, oversized, losses],
    stays: [options, topics, last_order, missed]
});

struct Item {
    order: u64,
    message: Incoming,
}

/// Input.
impl MessageQueue {
    pub(super) fn new(topics: &[TopicId], options: SubscribeOptions) -> Self {
        Self {
            options,
            topics: topics.iter().map(|topic| topic.raw()).collect(),
            items: VecDeque::new(),
            count: 0,
            bytes: 0,
            oversized: 0,
            last_order: 0,
            losses: Losses::default(),
            missed: 0,
        }
    }

    /// Queues a message and its run, also beyond the limits.
    pub(super) fn enqueue(&mut self, message: Incoming) {
        self.occupy(&message);
        self.losses.on_queued(message.source());
        let order = self.next_order();
        self.items.push_back(Item { order, message });
    }

    /// Queues a message and its run within the limits. Tells `on_drop` the sender of each message that is dropped for that.
    pub(super) fn enqueue_or_drop(&mut self, mut message: Incoming, mut on_drop: impl FnMut(MemberId)) {
        if message.run.len() > 0 && !self.options.coalesce && self.fits(message.count(), message.size()) {
            return self.enqueue(message);
        }
        while let Some(first) = message.split_first() {
            self.admit(first, &mut on_drop);
        }
        self.admit(message, &mut on_drop);
    }

    /// Reports so many messages like this one as lost, behind those that are queued.
    #[cold]
    pub(super) fn lose(&mut self, source: Source, message: &Incoming, count: u64) {
        self.report(source, message, count, Place::Back(self.last_order));
    }

    fn report(&mut self, source: Source, Incoming { subject, .. }: &Incoming, count: u64, place: Place) {
        let subscribed = subject.topic.keys().find(|key| self.topics.contains(key)).unwrap_or(source.topic);
        self.missed = self.missed.saturating_add(count);
        self.losses.add(
            source,
            Loss { count, topic: subject.topic, name: subject.name.clone(), subscribed },
            place,
        );
    }

    /// Returns the order of a new message or request.
    pub(super) fn next_order(&mut self) -> u64 {
        self.last_order += 1;
        self.last_order
    }
}

/// Policies that drop.
impl MessageQueue {
    fn admit(&mut self, message: Incoming, on_drop: &mut impl FnMut(MemberId)) {
        if self.options.coalesce
            && let Some(at) = self.items.iter().position(|item| item.message.source() == message.source())
        {
            return self.replace(at, message);
        }
        while !self.accepts(&message) {
            if matches!(self.options.when_full, WhenFull::DropNewest | WhenFull::Wait) {
                on_drop(message.from);
                return self.lose(message.source(), &message, 1);
            }
            // Merges the losses before it, which would otherwise pile up while nothing is read.
            self.losses.advance_to(self.first_order().unwrap_or(u64::MAX));
            let Some(oldest) = self.dequeue(0, false) else { break };
            on_drop(oldest.from);
            self.report(oldest.source(), &oldest, 1, Place::Front);
        }
        self.enqueue(message);
    }

    fn accepts(&self, message: &Incoming) -> bool {
        // One oversized message takes no room. The next short one would evict it before the program can wake.
        let size = if self.oversized == 0 && self.is_oversized(message) { 0 } else { message.size() };
        self.count == 0 || self.fits(1, size)
    }

    fn fits(&self, count: usize, size: usize) -> bool {
        self.count + count <= self.options.max_messages
            && self.bytes - self.oversized + size <= self.options.max_bytes
    }

    /// Puts a message in the place of an unread one. That is not reported as missed, and neither are those between the two.
    fn replace(&mut self, at: usize, message: Incoming) {
        self.losses.supersede(message.source());
        let replaced = self.items[at].message.clone();
        self.release(&replaced);
        self.occupy(&message);
        self.items[at].message = message;
    }
}

/// The room that messages take.
impl MessageQueue {
    fn is_oversized(&self, message: &Incoming) -> bool {
        message.run.len() == 0 && message.size() > self.options.max_bytes
    }

    #[inline]
    fn occupy(&mut self, message: &Incoming) {
        self.count += message.count();
        self.bytes += message.size();
        if self.oversized == 0 && self.is_oversized(message) {
            self.oversized = message.size();
        }
    }

    #[inline]
    fn release(&mut self, message: &Incoming) {
        self.count -= message.count();
        self.bytes -= message.size();
        if self.oversized == message.size() && self.is_oversized(message) {
            self.oversized = 0;
        }
    }

    pub(super) fn is_full(&self) -> bool {
        self.count >= self.options.max_messages || self.bytes - self.oversized > self.options.max_bytes
    }

    pub(super) fn is_half_free(&self) -> bool {
        self.count <= self.options.max_messages / 2
            && self.bytes - self.oversized <= self.options.max_bytes / 2
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Incoming> {
        self.items.iter().map(|item| &item.message)
    }

    /// Removes and returns the messages that match.
    pub(super) fn take(&mut self, matches: impl Fn(&Incoming) -> bool) -> Vec<Incoming> {
        let (taken, kept): (VecDeque<Item>, _) =
            mem::take(&mut self.items).into_iter().partition(|it| matches(&it.message));
        self.items = kept;
        taken.into_iter().map(|item| item.message).inspect(|message| self.release(message)).collect()
    }
}

/// Output.
impl MessageQueue {
    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty() && self.losses.is_empty()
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
    pub(super) fn next_loss(&mut self) -> Option<(Source, Loss)> {
        if self.losses.is_empty() {
            return None;
        }
        self.losses.next(self.items.front().map(|item| (item.order, item.message.source())))
    }

    /// Returns the message at this position, alone or with its run. Ask for [`next_loss`](Self::next_loss) before.
    #[inline]
    pub(super) fn next_message(&mut self, at: usize, with_run: bool) -> Option<Incoming> {
        self.losses.on_delivered();
        self.dequeue(at, with_run)
    }

    #[inline]
    fn dequeue(&mut self, at: usize, with_run: bool) -> Option<Incoming> {
        let item = self.items.get_mut(at)?;
        let Some(first) = (if with_run { None } else { item.message.split_first() }) else {
            let message = if at == 0 { self.items.pop_front() } else { self.items.remove(at) }?.message;
            self.release(&message);
            return Some(message);
        };
        self.count -= 1;
        self.bytes -= first.size();
        Some(first)
    }
}
