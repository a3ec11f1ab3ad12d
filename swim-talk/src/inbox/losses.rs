//! The lost messages of an inbox, until the program has read their reports.
//!
//! A loss has a place in the queue, and is due once the program has read everything before it. Losses of one source that no
//! message of that source separates are reported together.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;

use super::{Kind, Source};
use crate::topic::{TopicId, TopicKey};

/// Maximum number of losses that wait, and of due ones with their own topic.
const LOSSES_MAX: usize = 131_072;
/// Maximum number of reports before a message gets a turn. An overloaded inbox with many topics loses messages faster than its
/// program reads reports.
const IN_A_ROW_MAX: u32 = 16;

#[derive(Default)]

pub(super) struct Losses {
    /// By the order of the item that they follow.
    waiting: BTreeMap<(u64, Source), Loss>,
    /// Place of each waiting loss that no message of its source follows yet.
    trailing: BTreeMap<Source, u64>,
    due: BTreeMap<Source, Loss>,
    /// Source of the last report. The sources take turns.
    last_reported: Option<Source>,
    /// Number of reports since the last message.
    in_a_row: u32,
}

budgets!(Losses { returns: [waiting, trailing, due], stays: [last_reported, in_a_row] });

pub(super) struct Loss {
    pub(super) count: u64,
    pub(super) topic: TopicId,
    pub(super) name: Option<Arc<str>>,
    /// The topic of the inbox by which it receives the source.
    pub(super) subscribed: TopicKey,
}

/// The place of a loss in the queue.
#[derive(Clone, Copy)]
pub(super) enum Place {
    /// Before all queued messages.
    Front,

    /// Behind the last item, which has this order.
    Back(u64),
}

impl Loss {
    fn merge_into<K: Ord>(self, losses: &mut BTreeMap<K, Self>, key: K) {
        let count = self.count;
        losses
            .entry(key)
            .and_modify(|merged| merged.count = merged.count.saturating_add(count))
            .or_insert(self);
    }
}

impl Losses {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.due.is_empty()
    }

    pub(super) fn has_any_before(&self, order: u64) -> bool {
        !self.due.is_empty() || self.waiting.first_key_value().is_some_and(|(&(place, _), _)| place < order)
    }

    pub(super) fn add(&mut self, source: Source, loss: Loss, place: Place) {
        match place {
            Place::Back(order) if self.waiting.len() < LOSSES_MAX => {
                let order = *self.trailing.entry(source).or_insert(order);
                loss.merge_into(&mut self.waiting, (order, source));
            }
            // Beyond the limit, a report comes too early rather than never.
            Place::Front | Place::Back(_) => self.add_due(source, loss),
        }
    }

    fn add_due(&mut self, mut source: Source, mut loss: Loss) {
        if self.due.len() >= LOSSES_MAX && !self.due.contains_key(&source) {
            source = Source { from: source.from, topic: loss.subscribed, kind: Kind::Unknown };
            loss = Loss { topic: TopicId::from_raw(loss.subscribed), name: None, ..loss };
        }
        // Only invented senders reach this limit. The count stays right, although the sender does not.
        if self.due.len() >= 2 * LOSSES_MAX && !self.due.contains_key(&source) {
            source = self.due.first_key_value().map_or(source, |(&first, _)| first);
        }
        loss.merge_into(&mut self.due, source);
    }

    /// Records that a message was queued. Later losses of its source are reported behind it.
    #[inline]
    pub(super) fn on_queued(&mut self, source: Source) {
        if !self.trailing.is_empty() {
            self.trailing.remove(&source);
        }
    }

    /// Forgets the losses behind the last queued message of a source, because a coalescing inbox has a later value for them.
    pub(super) fn supersede(&mut self, source: Source) {
        if let Some(order) = self.trailing.remove(&source) {
            self.waiting.remove(&(order, source));
        }
    }

    /// Makes the losses due that precede the item with this order.
    pub(super) fn advance_to(&mut self, order: u64) {
        while let Some(entry) = self.waiting.first_entry()
            && entry.key().0 < order
        {
            let ((place, source), loss) = entry.remove_entry();
            if self.trailing.get(&source) == Some(&place) {
                self.trailing.remove(&source);
            }
            self.add_due(source, loss);
        }
    }

    /// Returns the next loss to report before the first queued message, which has this order and source.
    pub(super) fn next(&mut self, first: Option<(u64, Source)>) -> Option<(Source, Loss)> {
        self.advance_to(first.map_or(u64::MAX, |(order, _)| order));
        let source = match first {
            // A message never passes a loss of its own source.
            Some((_, source)) if self.in_a_row >= IN_A_ROW_MAX => source,
            _ => {
                let next =
                    self.last_reported.and_then(|last| self.due.range(last..).find(|(key, _)| **key != last));
                let source = *next.or(self.due.first_key_value())?.0;
                self.last_reported = Some(source);
                source
            }
        };
        self.in_a_row = self.in_a_row.saturating_add(1);
        self.due.remove_entry(&source)
    }

    pub(super) fn on_delivered(&mut self) {
        self.in_a_row = 0;
    }
}
