//! The queue of one inbox, and the detection of lost messages.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use super::{Audience, Incoming, Series, SubscribeOptions, WhenFull};
use crate::header::{SeqNo, decode_topics};
use crate::message::{Delivery, Message, Run};
use crate::names;
use crate::requests::Requests;
use crate::stats::{TalkStats, count};
use crate::topic::{TopicId, TopicKey};

/// Maximum number of unread bytes of each sender and topic, for an inbox with backpressure.
pub(crate) const WINDOW: u64 = 1 << 20;
/// Maximum interval between two `Read` messages to a sender that may wait. They show that the inbox is being read, even
/// if messages of other senders come first.
pub(crate) const READ_INTERVAL: Duration = Duration::from_secs(1);
/// Number of bytes that a message counts besides its body.
const ITEM_OVERHEAD: usize = 64;
/// Maximum number of series that an inbox tracks.
const SERIES_MAX: usize = 16_384;

pub(crate) struct InboxQueue {
    pub(super) options: SubscribeOptions,
    pub(super) topics: Vec<TopicId>,
    messages: VecDeque<Item>,
    /// Number of messages in `messages`, with those of their runs.
    queued: usize,
    /// Order and id of queued requests, including cancelled ones.
    requests: VecDeque<(u64, u64)>,
    /// Number of cancelled requests in `requests`.
    cancelled: usize,
    bytes: usize,
    /// Callers of the active requests.
    active: Vec<MemberId>,
    /// Number of items received. Orders messages and requests.
    last_order: u64,
    pub(super) progress: BTreeMap<Series, Progress>,
    /// Series whose last message was lost, so that no later one shows the gap.
    with_trailing_gap: BTreeSet<Series>,
    /// Senders and topics for which a `Read` message is due.
    pub(super) due_reads: Vec<(MemberId, TopicKey)>,
    last_periodic_reads: Instant,
    /// Set after the program has found the inbox empty: the next item must wake it.
    is_awaited: bool,
}

/// The progress of one series in an inbox.
pub(super) struct Progress {
    /// The last message that was delivered, or reported as missed.
    pub(super) read: SeqNo,
    /// The last message that was received.
    pub(super) received: SeqNo,
    /// The message before the first one for this member, in the latest epoch of the sender for which that is known.
    pub(super) start: SeqNo,
    /// `start` and `received` of the sender's previous epoch, until the losses at its end are reported.
    ended: Option<(SeqNo, SeqNo)>,
    unread_bytes: u64,
    /// Bytes read since the last `Read` message.
    unreported_bytes: u64,
}

struct Item {
    order: u64,
    message: Incoming,
}

/// Returns the number of bytes that a message and its run count.
fn size(message: &Incoming) -> usize {
    (1 + message.run.len()) * ITEM_OVERHEAD + message.body.len() + message.run.total_len()
}

impl Progress {
    /// Returns the number of messages between the last one that was read and this one.
    fn missed_before(&self, count: u64) -> u64 {
        count.saturating_sub(self.read.count + 1)
    }

    /// Returns the number of messages that were lost at the end of an epoch of the sender before that of `next`, once.
    fn take_missed_at_end(&mut self, next: SeqNo) -> u64 {
        let is_before_next = |last: SeqNo| last.epoch != next.epoch && next.follows(last);
        match self.ended.take_if(|(_, last)| is_before_next(*last)) {
            Some((_, last)) if last.epoch == self.read.epoch => last.count.saturating_sub(self.read.count),
            // No message of that epoch was read.
            Some((start, last)) if last.epoch == start.epoch && last.follows(self.read) => {
                last.count.saturating_sub(start.count)
            }
            _ => 0,
        }
    }

    /// Continues with the first message of another epoch of the sender. Messages before it were only missed if they
    /// were for this member, so without a known start, there are none.
    fn start_epoch(&mut self, first: SeqNo) {
        let count = first.count.saturating_sub(1);
        let has_start = self.start.epoch == first.epoch;
        self.read = SeqNo { count: if has_start { self.start.count.min(count) } else { count }, ..first };
    }
}

/// Input.
impl InboxQueue {
    pub(super) fn new(topics: &[TopicId], options: SubscribeOptions) -> Self {
        Self {
            options,
            topics: topics.into(),
            messages: VecDeque::new(),
            queued: 0,
            requests: VecDeque::new(),
            cancelled: 0,
            bytes: 0,
            active: Vec::new(),
            last_order: 0,
            progress: BTreeMap::new(),
            with_trailing_gap: BTreeSet::new(),
            due_reads: Vec::new(),
            last_periodic_reads: Instant::ZERO,
            is_awaited: false,
        }
    }

    /// Queues a message, or drops one as [`WhenFull`] says. Returns whether to wake the program.
    pub(crate) fn push_message(&mut self, mut message: Incoming, stats: &mut TalkStats) -> bool {
        if message.run.len() > 0 && !self.accepts_all(&message) {
            let mut wakes = false;
            while let Some(first) = message.split_first() {
                wakes |= self.push_message(first, stats);
            }
            return wakes | self.push_message(message, stats);
        }
        let (series, number, size) = (message.series, message.number, size(&message));
        let is_numbered = number.count > 0;
        if is_numbered && !self.record_seq_nos(series, number, message.run.len() as u64) {
            return false;
        }
        self.last_order += 1;
        let item = Item { order: self.last_order, message };
        if self.options.coalesce
            && let Some(older) = self.messages.iter_mut().find(|older| older.message.series == series)
        {
            self.bytes = self.bytes + size - self::size(&older.message);
            // A replaced message is not reported as missed.
            if let Some(progress) = self.progress.get_mut(&series) {
                progress.read = SeqNo { count: number.count.saturating_sub(1), ..number };
            }
            *older = Item { order: older.order, ..item };
            return false;
        }
        let has_window = self.options.has_backpressure() && is_numbered;
        if has_window {
            // Two windows: the last message of one may be long, and a sender starts a new one after a link broke.
            if let Some(progress) = self.progress.get_mut(&series)
                && progress.unread_bytes <= 2 * WINDOW
            {
                progress.unread_bytes += size as u64;
            } else {
                count(&mut stats.inboxes_full);
                self.with_trailing_gap.insert(series);
                return false;
            }
        }
        while !has_window && !self.has_room(item.message.body.len()) {
            count(&mut stats.inboxes_full);
            match self.options.when_full {
                WhenFull::DropOldest if !self.messages.is_empty() => {
                    if let Some(oldest) = self.pop_message(false)
                        && oldest.number.count > 0
                    {
                        // It may have been the last one of its series.
                        self.with_trailing_gap.insert(oldest.series);
                    }
                }
                WhenFull::DropOldest | WhenFull::DropNewest | WhenFull::Wait => {
                    if is_numbered {
                        self.with_trailing_gap.insert(series);
                    }
                    return false;
                }
            }
        }
        self.bytes += size;
        self.queued += 1 + item.message.run.len();
        self.messages.push_back(item);
        core::mem::take(&mut self.is_awaited)
    }

    /// Returns whether a message and its run are queued without dropping or replacing any message.
    fn accepts_all(&self, message: &Incoming) -> bool {
        let Some(progress) = self.progress.get(&message.series) else { return false };
        let fits = if self.options.has_backpressure() {
            progress.unread_bytes + size(message) as u64 <= 2 * WINDOW
        } else {
            self.fits(1 + message.run.len(), size(message))
        };
        fits && !self.options.coalesce && message.number.follows(progress.received)
    }

    /// Records that a message was received, and `more` after it. Returns `false` if a later one came before it: then it
    /// counts as missed.
    fn record_seq_nos(&mut self, series: Series, number: SeqNo, more: u64) -> bool {
        let previous = SeqNo { count: number.count - 1, ..number };
        let progress = self.progress_of(series, previous);
        let follows = number.follows(progress.received);
        if follows {
            if progress.received.epoch != number.epoch {
                progress.ended = Some((progress.start, progress.received));
            }
            if progress.start.epoch != number.epoch {
                // Now, because the message may be dropped before it is read.
                progress.start = previous;
            }
            progress.received = SeqNo { count: number.count + more, ..number };
        }
        follows
    }

    /// Returns the progress of a series. A new one starts after `start`.
    pub(super) fn progress_of(&mut self, series: Series, start: SeqNo) -> &mut Progress {
        if self.progress.len() >= SERIES_MAX && !self.progress.contains_key(&series) {
            self.progress.clear();
            self.with_trailing_gap.clear();
        }
        // Half a window, so that the first message read is reported: the sender may still wait for messages that an
        // earlier epoch of this member has not read.
        let unreported_bytes = WINDOW / 2;
        let new =
            Progress { read: start, received: start, start, ended: None, unread_bytes: 0, unreported_bytes };
        self.progress.entry(series).or_insert(new)
    }

    /// Records the last number that a sender has used. Returns whether to wake the program, because messages are
    /// missing.
    pub(crate) fn on_last_seq_no(&mut self, series: Series, last: SeqNo) -> bool {
        if last.count == 0 || !self.progress.contains_key(&series) || !self.record_seq_nos(series, last, 0) {
            return false;
        }
        self.with_trailing_gap.insert(series);
        core::mem::take(&mut self.is_awaited)
    }

    /// Queues a request with a body of this length. Returns whether to wake the program, or `None` if the inbox is
    /// full.
    pub(crate) fn push_request(&mut self, id: u64, len: usize) -> Option<bool> {
        if !self.has_room(len) {
            return None;
        }
        self.last_order += 1;
        self.bytes += ITEM_OVERHEAD + len;
        self.requests.push_back((self.last_order, id));
        Some(core::mem::take(&mut self.is_awaited))
    }

    fn has_room(&self, len: usize) -> bool {
        let is_empty = self.queued + self.requests.len() == self.cancelled;
        is_empty || self.fits(1, ITEM_OVERHEAD + len)
    }

    fn fits(&self, items: usize, size: usize) -> bool {
        let items = items + self.queued + self.requests.len() - self.cancelled;
        items <= self.options.max_messages && self.bytes + size <= self.options.max_bytes
    }

    /// Handles the end of a request that was not delivered. `len` is the length of its body.
    pub(crate) fn on_cancelled(&mut self, len: usize, requests: &Requests) {
        self.bytes -= ITEM_OVERHEAD + len;
        self.cancelled += 1;
        if self.cancelled > self.requests.len() / 2 {
            self.requests.retain(|&(_, request)| requests.contains(request));
            self.cancelled = 0;
        }
    }

    /// Handles the end of a request that was delivered. Returns whether to wake the program for the next one.
    pub(crate) fn on_answered(&mut self, from: MemberId) -> bool {
        if let Some(at) = self.active.iter().position(|&member| member == from) {
            self.active.swap_remove(at);
        }
        !self.requests.is_empty() && core::mem::take(&mut self.is_awaited)
    }
}

/// Output.
impl InboxQueue {
    pub(crate) fn next(&mut self, requests: &mut Requests) -> Option<Delivery> {
        let request = self.next_request(requests);
        let message = self.messages.front().map(|item| item.order);
        match (request, message) {
            (Some((at, order)), message) if message.is_none_or(|message| order < message) => {
                let (_, id) = self.requests.remove(at)?;
                let message = requests.start(id)?;
                self.bytes -= ITEM_OVERHEAD + message.body().len();
                self.active.push(message.from());
                Some(Delivery::Message(message))
            }
            (_, Some(_)) => self.next_message(false).map(|(delivery, _)| delivery),
            _ => {
                let missed = self.next_trailing_gap();
                self.is_awaited = missed.is_none();
                missed
            }
        }
    }

    /// Returns position and order of the first request that may become active.
    fn next_request(&mut self, requests: &Requests) -> Option<(usize, u64)> {
        if self.active.len() >= self.options.max_active {
            return None;
        }
        while self.requests.front().is_some_and(|&(_, request)| !requests.contains(request)) {
            self.requests.pop_front();
            self.cancelled = self.cancelled.saturating_sub(1);
        }
        let may_start = |&&(_, request): &&(u64, u64)| {
            match requests.get(request) {
                Some(request) if self.options.one_per_member => !self.active.contains(&request.from),
                Some(_) => true,
                // It was cancelled.
                None => false,
            }
        };
        let (at, &(order, _)) = self.requests.iter().enumerate().find(|(_, request)| may_start(request))?;
        Some((at, order))
    }

    /// Returns the next message with its run, if they are at most `max`, and have the topic and schema of `last`, which
    /// the program can decode.
    pub(crate) fn next_run(&mut self, last: &Message, max: usize) -> Option<(Delivery, Run)> {
        let Incoming { series, schema, run, .. } = &self.messages.front()?.message;
        let is_same_kind = series.topic == last.topic.raw() && *schema == last.schema;
        // Requests may have arrived before it.
        if is_same_kind && run.len() < max && self.requests.is_empty() {
            self.next_message(true)
        } else {
            None
        }
    }

    /// Returns the next message, or first the number of those missing before it.
    fn next_message(&mut self, with_run: bool) -> Option<(Delivery, Run)> {
        let message = &self.messages.front()?.message;
        let (series, number) = (message.series, message.number);
        let (more, size) = match with_run {
            true => (message.run.len() as u64, size(message) as u64),
            false => (0, (ITEM_OVERHEAD + message.body.len()) as u64),
        };
        if number.count > 0
            && let Some(progress) = self.progress.get_mut(&series)
        {
            if number.epoch != progress.read.epoch {
                let count = progress.take_missed_at_end(number);
                if count > 0 {
                    return Some((missed(series, count), Run::default()));
                }
                progress.start_epoch(number);
            }
            let count = progress.missed_before(number.count);
            if count > 0 {
                progress.read.count = number.count - 1;
                self.schedule_read(series);
                return Some((missed(series, count), Run::default()));
            }
            progress.read = SeqNo { count: number.count + more, ..number };
            if self.options.has_backpressure() {
                progress.unread_bytes = progress.unread_bytes.saturating_sub(size);
                progress.unreported_bytes += size;
                if progress.unreported_bytes >= WINDOW / 2 {
                    progress.unreported_bytes = 0;
                    self.schedule_read(series);
                }
            }
        }
        let Incoming { is_proven, parents, schema, stamp, body, run, .. } = self.pop_message(with_run)?;
        let topic = TopicId::received(series.topic, decode_topics(&parents));
        let from = series.from;
        let topic_name = names::find(series.topic, &parents);
        let message = Message { from, is_proven, topic, topic_name, body, schema, stamp, request: None };
        Some((Delivery::Message(message), run))
    }

    fn pop_message(&mut self, with_run: bool) -> Option<Incoming> {
        let first = if with_run { None } else { self.messages.front_mut()?.message.split_first() };
        let message = first.or_else(|| Some(self.messages.pop_front()?.message))?;
        self.bytes -= size(&message);
        self.queued -= 1 + message.run.len();
        Some(message)
    }

    /// Returns the number of messages missing at the end of a series.
    fn next_trailing_gap(&mut self) -> Option<Delivery> {
        while let Some(series) = self.with_trailing_gap.pop_first() {
            let Some(progress) = self.progress.get_mut(&series) else { continue };
            let received = progress.received;
            let mut count = 0;
            if received.epoch != progress.read.epoch {
                count = progress.take_missed_at_end(received);
                progress.start_epoch(SeqNo { count: received.count + 1, ..received });
            }
            count += progress.missed_before(received.count + 1);
            progress.read = received;
            self.schedule_read(series);
            if count > 0 {
                return Some(missed(series, count));
            }
        }
        None
    }

    /// Schedules a `Read` message. It also ends the sender's wait for messages that were lost.
    fn schedule_read(&mut self, series: Series) {
        if self.options.has_backpressure() && series.to == Audience::Subscribers {
            self.due_reads.push((series.from, series.topic));
        }
    }

    /// Returns the maximum number of messages that are taken at once.
    pub(crate) fn batch(&self) -> usize {
        self.options.batch()
    }

    pub(crate) fn has_due_reads(&self, now: Instant) -> bool {
        self.options.has_backpressure() && (!self.due_reads.is_empty() || self.are_periodic_reads_due(now))
    }

    fn are_periodic_reads_due(&self, now: Instant) -> bool {
        now.since(self.last_periodic_reads) >= READ_INTERVAL
    }

    /// Returns the last message read of each series whose sender may be waiting, once every [`READ_INTERVAL`].
    pub(super) fn take_periodic_reads(&mut self, now: Instant) -> Vec<(MemberId, TopicKey, u64)> {
        if !self.options.has_backpressure() || !self.are_periodic_reads_due(now) {
            return Vec::new();
        }
        self.last_periodic_reads = now;
        let may_wait = |(series, progress): &(&Series, &Progress)| {
            series.to == Audience::Subscribers
                && progress.unread_bytes + progress.unreported_bytes >= WINDOW / 2
        };
        let waiting = self.progress.iter().filter(may_wait);
        waiting.map(|(series, progress)| (series.from, series.topic, progress.read.count)).collect()
    }
}

fn missed(series: Series, count: u64) -> Delivery {
    Delivery::Missed { from: series.from, topic: TopicId::from_raw(series.topic), count }
}
