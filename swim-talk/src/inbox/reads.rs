//! Flow control at the subscriber: when senders learn how far their messages were read.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use super::ledger::Read;
use super::{Audience, ITEM_OVERHEAD, InboxQueue, Inboxes, Position, Source};
use crate::config::WINDOW;
use crate::topic::TopicKey;

/// Maximum interval between two `Read` messages to a sender that may wait. They show that the inbox is being read, even
/// if messages of other senders, or of an earlier process, come first.
pub(crate) const READ_INTERVAL: Duration = Duration::from_secs(1);
/// Number of senders with unreported reads at which all are reported, so that departed ones are forgotten.
const UNREPORTED_MAX: usize = 4_096;

/// Messages that were read since the last `Read` messages to their sender.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Debug))]
pub(super) struct Unreported {
    bytes: u64,
    topics: BTreeSet<TopicKey>,
}

impl Inboxes {
    pub(crate) fn with_backpressure(&self) -> impl Iterator<Item = &InboxQueue> {
        self.all.values().filter(|inbox| inbox.options.has_backpressure())
    }

    /// Returns the last message that all inboxes with backpressure have read, of the latest process of its sender; `None` if they
    /// have received none.
    pub(crate) fn read_up_to(&self, from: MemberId, topic: TopicKey) -> Option<Position> {
        let source = Source { from, topic, to: Audience::Subscribers };
        let all = self.with_backpressure().filter_map(|inbox| inbox.messages.ledger.series(source));
        all.map(|series| series.current().read()).reduce(|one, other| {
            let is_other =
                if one.process.is(other.process) { one.follows(other) } else { other.follows(one) };
            if is_other { other } else { one }
        })
    }

    /// Returns the topics on which a sender may wait for this member.
    pub(crate) fn topics_read_from(&self, from: MemberId) -> BTreeSet<TopicKey> {
        let mut topics = BTreeSet::new();
        for InboxQueue { messages, .. } in self.with_backpressure() {
            // A sender waits for at most a window of empty messages. Only with a topic for each are there too many to report.
            for source in messages.ledger.recent_sources(messages.window / ITEM_OVERHEAD as u64) {
                if source.from == from && source.to == Audience::Subscribers {
                    topics.insert(source.topic);
                }
            }
        }
        topics
    }

    /// Returns the senders and topics whose `Read` message is due, because of the amount that an inbox has read.
    pub(crate) fn take_due_reads(&mut self, id: u64) -> Vec<(MemberId, TopicKey)> {
        let mut due = Vec::new();
        let Some(inbox) = self.all.get_mut(&id) else { return due };
        let mut report = |from, unreported: Unreported| {
            due.extend(unreported.topics.into_iter().map(|topic| (from, topic)));
        };
        for Read { from, topic, bytes } in inbox.messages.ledger.reads.drain(..) {
            let unreported = self.unreported.entry(from).or_default();
            unreported.bytes = unreported.bytes.saturating_add(bytes);
            unreported.topics.insert(topic);
            if unreported.bytes >= WINDOW / 2 {
                report(from, self.unreported.remove(&from).unwrap_or_default());
            }
        }
        if self.unreported.len() >= UNREPORTED_MAX {
            for (from, unreported) in mem::take(&mut self.unreported) {
                report(from, unreported);
            }
        }
        due
    }

    /// Returns a sender and a topic for each window with unread messages in an inbox, once every [`READ_INTERVAL`].
    pub(crate) fn take_periodic_reads(&mut self, id: u64, now: Instant) -> Vec<(MemberId, TopicKey)> {
        let Some(inbox) = self.all.get_mut(&id).filter(|inbox| inbox.are_periodic_reads_due(now)) else {
            return Vec::new();
        };
        inbox.last_periodic_reads = now;
        let mut windows = BTreeMap::new();
        for (Source { from, topic, .. }, subscribed, series) in inbox.messages.ledger.unread() {
            let read = series.read();
            windows.entry((from, read.process.epoch(), subscribed)).or_insert((topic, read));
        }
        let mut due = Vec::new();
        for ((from, ..), (topic, read)) in windows {
            // Not if another inbox is behind this one: the sender waits for that one, which may not be read at all.
            if self.read_up_to(from, topic).is_some_and(|by_all| !read.follows(by_all)) {
                due.push((from, topic));
            }
        }
        due
    }
}

impl InboxQueue {
    pub(crate) fn has_due_reads(&self, now: Instant) -> bool {
        !self.messages.ledger.reads.is_empty() || self.are_periodic_reads_due(now)
    }

    fn are_periodic_reads_due(&self, now: Instant) -> bool {
        self.options.has_backpressure() && now.since(self.last_periodic_reads) >= READ_INTERVAL
    }

    /// Returns the sender, the topic and the last message of each series whose sender may wait until it is read.
    pub(crate) fn unread_series(&self) -> Vec<(MemberId, TopicKey, Position)> {
        let unread = self.messages.ledger.unread();
        unread.map(|(source, _, series)| (source.from, source.topic, series.received())).collect()
    }
}
