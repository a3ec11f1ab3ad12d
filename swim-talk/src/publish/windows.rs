//! Flow control for subscribers with backpressure: senders wait while more than a window of messages is unread.
//!
//! Subscribers report the last message that they have read, not a number of bytes. So a message that is lost with a
//! link needs no correction: the next report covers it. A message is always allowed if nothing is unread, whatever its
//! length.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use crate::inbox::{READ_INTERVAL, WINDOW};
use crate::subscriptions::Receiver;
use crate::topic::TopicKey;

/// Time after which a subscriber that does not read is skipped. Includes the interval of its reports, because the last
/// one may be that much older than the last message read.
const SKIP_AFTER: Duration = Duration::from_secs(10).saturating_add(READ_INTERVAL);
/// Number of bytes that a message counts besides its body.
const MESSAGE_OVERHEAD: u64 = 64;

/// The windows of all topics with backpressure.
#[derive(Default)]
pub(crate) struct Windows {
    topics: BTreeMap<TopicKey, TopicWindows>,
}

#[derive(Default)]
struct TopicWindows {
    /// Numbers of the messages that some subscriber has not read, each with the total number of bytes sent up to it.
    sent: VecDeque<(u64, u64)>,
    total: u64,
    readers: BTreeMap<MemberId, ReaderWindow>,
}

#[derive(Clone, Copy)]
struct ReaderWindow {
    /// Part of [`TopicWindows::total`] that was read.
    read: u64,
    /// Time since which the window is full without a report.
    full_since: Option<Instant>,
}

impl ReaderWindow {
    fn is_full(self, total: u64, size: u64) -> bool {
        // Reports follow after half a window, so a subscriber that has read everything can seem to be that far behind.
        let unread = total - self.read;
        // A long message does not count itself, so that it is sent while the subscriber reads the one before it.
        let size = if size > WINDOW / 2 { 0 } else { size };
        unread >= WINDOW / 2 && unread + size > WINDOW
    }

    fn is_skipped(self, now: Instant) -> bool {
        self.full_since.is_some_and(|since| now.since(since) >= SKIP_AFTER)
    }
}

impl Windows {
    /// Records a message, and returns the receivers that must be skipped. Returns `None`, and records nothing, if the
    /// sender must wait.
    ///
    /// `has_room` returns whether the message can be queued for a receiver.
    pub(crate) fn admit(
        &mut self,
        now: Instant,
        topic: TopicKey,
        number: u64,
        len: usize,
        receivers: &[Receiver],
        has_room: impl Fn(MemberId) -> bool,
    ) -> Option<Vec<MemberId>> {
        let members =
            || receivers.iter().filter(|receiver| receiver.backpressure).map(|receiver| receiver.id);
        if members().next().is_none() {
            self.topics.remove(&topic);
            return Some(Vec::new());
        }
        let size = len as u64 + MESSAGE_OVERHEAD;
        let windows = self.topics.entry(topic).or_default();
        let total = windows.total;
        let (mut is_full, mut skipped, mut count) = (false, Vec::new(), 0);
        for member in members() {
            count += 1;
            let new = ReaderWindow { read: total, full_since: None };
            let reader = windows.readers.entry(member).or_insert(new);
            if !reader.is_full(total, size) && has_room(member) {
                reader.full_since = None;
                continue;
            }
            reader.full_since.get_or_insert(now);
            if reader.is_skipped(now) { skipped.push(member) } else { is_full = true }
        }
        if windows.readers.len() > count {
            windows.readers.retain(|reader, _| members().any(|member| member == *reader));
        }
        if is_full {
            return None;
        }
        windows.total += size;
        windows.sent.push_back((number, windows.total));
        // Messages that all others have read are not needed to evaluate reports.
        let active = windows.readers.values().filter(|reader| !reader.is_skipped(now));
        let read = active.map(|reader| reader.read).min().unwrap_or(windows.total);
        while windows.sent.len() > 1 && windows.sent.get(1).is_some_and(|&(_, total)| total <= read) {
            windows.sent.pop_front();
        }
        Some(skipped)
    }

    /// Returns how many more bytes all subscribers accept, in messages with their overhead.
    pub(crate) fn room(&self, topic: TopicKey) -> usize {
        let Some(windows) = self.topics.get(&topic) else { return usize::MAX };
        let room = |reader: &ReaderWindow| match reader.full_since {
            None => WINDOW.saturating_sub(windows.total - reader.read),
            Some(_) => 0,
        };
        windows.readers.values().map(room).min().and_then(|room| room.try_into().ok()).unwrap_or(usize::MAX)
    }

    /// Records a message for which all subscribers have [room](Self::room).
    pub(crate) fn record(&mut self, topic: TopicKey, number: u64, len: usize) {
        if let Some(windows) = self.topics.get_mut(&topic) {
            windows.total += len as u64 + MESSAGE_OVERHEAD;
            windows.sent.push_back((number, windows.total));
        }
    }

    /// Handles a report of the last message that a subscriber has read. Returns whether senders may try again.
    pub(crate) fn on_read(&mut self, now: Instant, from: MemberId, topic: TopicKey, number: u64) -> bool {
        let Some(windows) = self.topics.get_mut(&topic) else { return false };
        let Some(reader) = windows.readers.get_mut(&from) else { return false };
        let after = windows.sent.partition_point(|&(sent, _)| sent <= number);
        let last = after.checked_sub(1).and_then(|last| windows.sent.get(last));
        let read = if reader.is_skipped(now) {
            // It gets the next message again. Those that it was skipped for were never sent.
            windows.total
        } else {
            last.map_or(0, |&(_, total)| total)
        };
        let has_read_more = reader.read < read;
        *reader = ReaderWindow { read: reader.read.max(read), full_since: None };
        has_read_more
    }

    /// Opens the windows of a subscriber after a link broke: messages in flight are lost, and will not be read.
    pub(crate) fn on_lost(&mut self, to: MemberId) {
        for windows in self.topics.values_mut() {
            if let Some(reader) = windows.readers.get_mut(&to) {
                *reader = ReaderWindow { read: windows.total, full_since: None };
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_message_is_sent_while_the_one_before_it_is_read() {
        let is_full = |read: u64, size: u64| ReaderWindow { read, full_since: None }.is_full(WINDOW, size);
        let long = WINDOW - 1;
        assert!(!is_full(0, long));
        assert!(!is_full(WINDOW / 2, 100));
        assert!(is_full(0, 100));
        // Two of them are unread.
        assert!(ReaderWindow { read: 0, full_since: None }.is_full(2 * long, long));
    }
}
