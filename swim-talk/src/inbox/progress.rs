//! The progress of one series in an inbox, from which lost messages are counted.

use crate::header::SeqNo;
use crate::topic::TopicKey;

pub(super) struct Progress {
    /// The last message that was delivered, or reported as missed.
    pub(super) read: SeqNo,
    /// The last message that was received.
    pub(super) received: SeqNo,
    /// The message before the first one for this member, in the latest epoch of the sender for which that is known.
    pub(super) start: SeqNo,
    /// `start` and `received` of the sender's previous epoch, until the losses at its end are reported.
    pub(super) ended: Option<(SeqNo, SeqNo)>,
    /// The sender has not used the numbers after the first of these, up to the second.
    skipped: (u64, u64),
    /// The topic of the inbox by which it receives the series.
    pub(super) subscribed: TopicKey,
    /// Position of the last message among all items of the inbox.
    pub(super) order: u64,
    pub(super) unread_bytes: u64,
    /// Set once the sender is told of a read.
    pub(super) is_reported: bool,
}

impl Progress {
    pub(super) fn new(start: SeqNo, subscribed: TopicKey, order: u64) -> Self {
        Self {
            read: start,
            received: start,
            start,
            ended: None,
            skipped: (0, 0),
            subscribed,
            order,
            unread_bytes: 0,
            is_reported: false,
        }
    }

    /// Returns the number of messages between the last one that was read and this one.
    pub(super) fn missed_before(&self, count: u64) -> u64 {
        let (after, last) = (self.read.count, count.saturating_sub(1));
        let unused = last.min(self.skipped.1).saturating_sub(after.max(self.skipped.0));
        last.saturating_sub(after) - unused
    }

    /// Continues after `base`, where the sender has started the series again.
    pub(super) fn skip_to(&mut self, base: SeqNo) {
        if base.epoch == self.received.epoch && base.count > self.received.count {
            self.skipped = (self.received.count, base.count);
            self.received = base;
        }
    }

    /// Returns the number of messages that were lost at the end of an epoch of the sender before that of `next`, once.
    pub(super) fn take_missed_at_end(&mut self, next: SeqNo) -> u64 {
        let is_before_next = |last: SeqNo| last.epoch != next.epoch && next.follows(last);
        match self.ended.take_if(|(_, last)| is_before_next(*last)) {
            Some((_, last)) if last.epoch == self.read.epoch => self.missed_before(last.count + 1),
            // No message of that epoch was read.
            Some((start, last)) if last.epoch == start.epoch && last.follows(self.read) => {
                last.count.saturating_sub(start.count)
            }
            _ => 0,
        }
    }

    /// Continues with the first message of another epoch of the sender. Messages before it were only missed if they
    /// were for this member, so without a known start, there are none.
    pub(super) fn start_epoch(&mut self, first: SeqNo) {
        let count = first.count.saturating_sub(1);
        let has_start = self.start.epoch == first.epoch;
        self.read = SeqNo { count: if has_start { self.start.count.min(count) } else { count }, ..first };
        self.skipped = (0, 0);
    }

    /// Returns the number of messages after the last one that was read, which count as read from now on.
    pub(super) fn take_missed(&mut self) -> u64 {
        let received = self.received;
        let mut count = 0;
        if received.epoch != self.read.epoch {
            count = self.take_missed_at_end(received);
            self.start_epoch(SeqNo { count: received.count + 1, ..received });
        }
        count += self.missed_before(received.count + 1);
        self.read = received;
        count
    }
}
