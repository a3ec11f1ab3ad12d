//! Messages that may be lost without a later one that shows it. Their readers receive the last sequence numbers.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use super::{Publisher, RETRY, SentSeries, SeriesKey};
use crate::context::Context;
use crate::dest::SendError;
use crate::header::{Header, Payload, SeqNo};
use crate::links::Lane;
use crate::topic::TopicKey;

/// Maximum number of times that the last sequence numbers are sent.
const REPEATS_MAX: u32 = 4;
/// Delay before the last sequence numbers are sent to readers behind a forwarder, doubled before each repetition.
/// Long enough that in a continuing series, the next message comes first.
pub(super) const REPEAT_DELAY: Duration = Duration::from_secs(1);
/// Maximum time for which the last sequence numbers wait until the forwarders have the messages.
const FORWARDERS_WAIT: Duration = Duration::from_secs(30);
/// Maximum age of messages that may be lost with a session. Minutes, because a connection can seem open for that long in a
/// partition.
const RECENT: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Readers {
    One(MemberId),
    /// All subscribers of a topic whose messages are forwarded.
    Forwarded(TopicKey),
}

/// Messages that may not have arrived.
#[derive(Clone, Copy)]
pub(super) struct Unconfirmed {
    /// Time of the first of these messages.
    since: Instant,
    /// Time at which the last sequence numbers are sent.
    due: Instant,
    repeats: u32,
}

impl Publisher {
    /// Schedules sending the last sequence numbers to readers.
    pub(super) fn mark_unconfirmed(&mut self, now: Instant, readers: Readers, delay: Duration) {
        let since = self.unconfirmed.get(&readers).map_or(now - RECENT, |unconfirmed| unconfirmed.since);
        self.unconfirmed.insert(readers, Unconfirmed { since, due: now + delay, repeats: 0 });
        self.schedule_retry(now + delay);
    }

    /// Lets a reader learn the first and last sequence numbers of its recent series, after messages to it may have been lost.
    pub(crate) fn on_maybe_lost(&mut self, cx: &mut Context, reader: MemberId) {
        self.windows.on_lost(reader);
        let series = self.series_since(reader, cx.now - RECENT);
        // Ahead of queued messages, which the reader would otherwise take for the first ones.
        for &series in &series {
            if let Some(first) = self.first_seq_no(cx, reader, series) {
                cx.links.lanes.push_front((reader, Lane::Bulk), first);
            }
        }
        // Not again if it is scheduled, because repeated failures would restart the repetitions forever.
        if !series.is_empty() && !self.unconfirmed.contains_key(&Readers::One(reader)) {
            self.mark_unconfirmed(cx.now, Readers::One(reader), RETRY);
        }
    }

    /// Members that are dead now may have missed messages, and receive the last sequence numbers if they return.
    pub(crate) fn on_members_changed(&mut self, cx: &Context) {
        if self.series.is_empty() {
            return;
        }
        self.windows.on_members_changed(cx);
        for member in cx.node.departed() {
            self.mark_unconfirmed(cx.now, Readers::One(member.name().id()), RETRY);
        }
        if !self.unconfirmed.is_empty() {
            self.schedule_retry(cx.now + RETRY);
        }
    }

    /// Sends the last sequence numbers to all readers for which that is due.
    pub(super) fn send_last_seq_nos(&mut self, cx: &mut Context) {
        for (readers, mut unconfirmed) in core::mem::take(&mut self.unconfirmed) {
            if let Readers::One(member) = readers
                && !cx.is_live(member)
            {
                // A dead member may return, until the node removes it.
                if cx.node.member_by_id(member).is_some() {
                    self.unconfirmed.insert(readers, unconfirmed);
                }
                continue;
            }
            if unconfirmed.due <= cx.now && self.is_sending_to_forwarders(cx, readers) {
                unconfirmed.due = cx.now + REPEAT_DELAY;
            }
            if unconfirmed.due <= cx.now {
                let sent = match readers {
                    Readers::One(member) => self.send_last_seq_nos_to(cx, member, unconfirmed),
                    Readers::Forwarded(topic) => Ok(self.forward_last_seq_no(cx, topic, unconfirmed)),
                };
                if sent == Err(SendError::Full) {
                    unconfirmed.due = cx.now + RETRY;
                } else {
                    unconfirmed.repeats += 1;
                    unconfirmed.due = cx.now + REPEAT_DELAY * 2_u32.pow(unconfirmed.repeats);
                }
                if sent == Err(SendError::Unreachable) && unconfirmed.repeats == REPEATS_MAX {
                    // No dial follows, whose failure would start the repetitions again. `RECENT` ends them.
                    self.mark_unconfirmed(cx.now, readers, REPEAT_DELAY);
                }
                if sent == Ok(0) || unconfirmed.repeats == REPEATS_MAX {
                    continue;
                }
            }
            self.unconfirmed.insert(readers, unconfirmed);
            self.schedule_retry(unconfirmed.due);
        }
    }

    fn is_sending_to_forwarders(&self, cx: &Context, readers: Readers) -> bool {
        let Readers::Forwarded(topic) = readers else { return false };
        self.series.get(&SeriesKey { topic, to: None }).is_some_and(|series| {
            cx.now.since(series.last_sent) < FORWARDERS_WAIT && cx.links.is_sending(series.forwarded)
        })
    }

    /// Resends the first and last sequence number of each recent series, so that the member detects lost messages.
    /// Returns the number of those series.
    fn send_last_seq_nos_to(
        &mut self,
        cx: &mut Context,
        member: MemberId,
        unconfirmed: Unconfirmed,
    ) -> Result<usize, SendError> {
        let series = self.series_since(member, unconfirmed.since);
        for &series in &series {
            if let Some(first) = self.first_seq_no(cx, member, series) {
                // If it does not fit the queue, the message after it does not, either.
                let _sent = cx.send(member, Lane::Bulk, first);
            }
            cx.send(member, Lane::Bulk, self.last_seq_no(cx, series))?;
        }
        Ok(series.len())
    }

    /// Resends the last sequence number of a topic through other forwarders. Returns the number of subscribers.
    fn forward_last_seq_no(&self, cx: &mut Context, topic: TopicKey, unconfirmed: Unconfirmed) -> usize {
        let key = SeriesKey { topic, to: None };
        let to: Vec<MemberId> = self.behind_forwarders(topic).collect();
        let count = to.len();
        // Another salt selects other forwarders.
        let salt = u64::from(unconfirmed.repeats) + 1;
        let _unsent = cx.fan_out((cx.id, 0), salt, to, &self.last_seq_no(cx, key));
        count
    }

    /// Returns the last subscribers of a topic, without those that get all messages directly.
    fn behind_forwarders(&self, topic: TopicKey) -> impl Iterator<Item = MemberId> {
        let series = self.series.get(&SeriesKey { topic, to: None });
        let receivers = series.into_iter().flat_map(|series| &series.receivers).flat_map(|to| &to.members);
        receivers.filter(|receiver| !receiver.backpressure).map(|receiver| receiver.id)
    }

    /// Returns the readers that get recent messages through forwarders.
    pub(crate) fn readers_behind_forwarders(&self) -> BTreeSet<MemberId> {
        let mut all = BTreeSet::new();
        for readers in self.unconfirmed.keys() {
            if let Readers::Forwarded(topic) = *readers {
                all.extend(self.behind_forwarders(topic));
            }
        }
        all
    }

    /// Returns the first and last sequence number of each recent series to a member, those of the latest series first.
    /// A last number has a [`Header::Forward`] if its messages had one.
    pub(crate) fn seq_nos(&self, cx: &Context, member: MemberId) -> Vec<[Payload; 2]> {
        let mut series = self.series_since(member, cx.now - RECENT);
        series.sort_by_key(|key| core::cmp::Reverse(self.series.get(key).map(|series| series.last_sent)));
        let both = |key: SeriesKey| {
            let mut last = self.last_seq_no(cx, key);
            if key.to.is_none() && self.unconfirmed.contains_key(&Readers::Forwarded(key.topic)) {
                last = Payload::forward(cx.id, 1, &[], last.encode());
            }
            Some([self.first_seq_no(cx, member, key)?, last])
        };
        series.into_iter().filter_map(both).collect()
    }

    /// Returns the series of a member with a message since that time.
    fn series_since(&self, member: MemberId, since: Instant) -> Vec<SeriesKey> {
        let is_recent =
            |series: &SentSeries| series.last_sent >= since && series.firsts.contains_key(&member);
        self.series.iter().filter(|(_, series)| is_recent(series)).map(|(&key, _)| key).collect()
    }

    fn last_seq_no(&self, cx: &Context, key: SeriesKey) -> Payload {
        let last = self.series.get(&key).map_or(0, |series| series.last);
        let (topic, number) = (key.topic, SeqNo::new(cx.node.local().epoch(), last));
        let header = match key.to {
            None => Header::LastSeqNo { topic, number },
            Some(_) => Header::LastUnicastSeqNo { topic, number },
        };
        Payload::new(header, Bytes::new())
    }
}
