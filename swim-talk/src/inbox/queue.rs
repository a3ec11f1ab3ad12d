//! The queue of one inbox, and the detection of lost messages.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use super::options::Jobs;
use super::progress::Progress;
use super::{Audience, Incoming, Series, SubscribeOptions, WhenFull};
use crate::config::WINDOW;
use crate::earlier::names;
use crate::header::{SeqNo, decode_topics};
use crate::message::{Delivery, Message, Run};
use crate::overload::RecentJobs;
use crate::requests::{PER_MEMBER_MAX, Requests};
use crate::stats::{TalkStats, count};
use crate::topic::{TopicId, TopicKey};

/// Maximum interval between two `Read` messages to a sender that may wait. They show that the inbox is being read, even
/// if messages of other senders come first.
pub(crate) const READ_INTERVAL: Duration = Duration::from_secs(1);
/// Number of bytes that a message counts besides its body.
const ITEM_OVERHEAD: usize = 64;
/// Maximum number of series that an inbox tracks. The half that it keeps then is as many as a sender has.
const SERIES_MAX: usize = 131_072;

pub(crate) struct InboxQueue {
    pub(super) options: SubscribeOptions,
    /// Maximum number of unread bytes of each sender and subscribed topic, if the inbox has backpressure.
    window: u64,
    pub(super) topics: Vec<TopicId>,
    /// Names of those topics, for the log.
    pub(crate) names: Vec<String>,
    messages: VecDeque<Item>,
    /// Number of messages in `messages`, with those of their runs.
    queued: usize,
    /// Number of those that are delivered as requests.
    jobs: usize,
    /// Order and id of queued requests, including cancelled ones.
    requests: VecDeque<(u64, u64)>,
    /// Number of cancelled requests in `requests`.
    cancelled: usize,
    bytes: usize,
    /// Callers of the active requests.
    active: Vec<MemberId>,
    /// Number of slots that are kept for requests on their way.
    kept: usize,
    /// Time at which the last request became active.
    last_start: Instant,
    /// Of the requests that can be returned.
    pub(crate) recent_jobs: RecentJobs,
    /// Number of items received. Orders messages and requests.
    last_order: u64,
    pub(super) progress: BTreeMap<Series, Progress>,
    /// Series whose last message was lost, so that no later one shows the gap.
    with_trailing_gap: BTreeSet<Series>,
    /// Lost messages of series that are no longer tracked, by sender and subscribed topic.
    untracked_losses: BTreeMap<(MemberId, TopicKey), u64>,
    pub(super) reads: Vec<Read>,
    last_periodic_reads: Instant,
    /// Set at first, and after the program has found the inbox empty: the next item must wake it.
    pub(super) is_awaited: bool,
    /// Set for a typed service until it has skipped a published message.
    pub(crate) warns_of_published: bool,
}

/// Messages of a sender that may wait were read, up to this number.
pub(super) struct Read {
    pub(super) from: MemberId,
    pub(super) topic: TopicKey,
    pub(super) number: u64,
    /// Their size; a whole window if the sender must be told at once.
    pub(super) bytes: u64,
}

struct Item {
    order: u64,
    message: Incoming,
}

/// Returns the number of bytes that a message and its run count.
fn size(message: &Incoming) -> usize {
    (1 + message.run.len()) * ITEM_OVERHEAD + message.body.len() + message.run.total_len()
}

/// Input.
impl InboxQueue {
    pub(super) fn new(topics: &[TopicId], options: SubscribeOptions, window: u64) -> Self {
        Self {
            options,
            window,
            topics: topics.into(),
            names: Vec::new(),
            messages: VecDeque::new(),
            queued: 0,
            jobs: 0,
            requests: VecDeque::new(),
            cancelled: 0,
            bytes: 0,
            active: Vec::new(),
            kept: 0,
            last_start: Instant::ZERO,
            recent_jobs: RecentJobs::default(),
            last_order: 0,
            progress: BTreeMap::new(),
            with_trailing_gap: BTreeSet::new(),
            untracked_losses: BTreeMap::new(),
            reads: Vec::new(),
            last_periodic_reads: Instant::ZERO,
            is_awaited: true,
            warns_of_published: false,
        }
    }

    pub(crate) fn is_of(&self, topic: TopicId) -> bool {
        self.topics.contains(&topic)
    }

    /// Returns its topics in words.
    pub(crate) fn name(&self) -> String {
        let names: Vec<String> = match self.names.as_slice() {
            [] => self.topics.iter().map(|topic| format!("the topic {:016x}", topic.raw())).collect(),
            names => names.iter().map(|name| format!("{name:?}")).collect(),
        };
        names.join(" or ")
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
        if is_numbered && !self.record_seq_nos(series, &message.parents, number, message.run.len() as u64) {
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
            self.jobs += usize::from(self.options.is_job(&item.message));
            self.jobs -= usize::from(self.options.is_job(&older.message));
            *older = Item { order: older.order, ..item };
            return false;
        }
        let has_window = self.options.has_backpressure() && is_numbered;
        if has_window {
            // Two windows: the last message of one may be long, and a sender starts a new one after a link broke.
            if let Some(progress) = self.progress.get_mut(&series)
                && progress.unread_bytes <= 2 * self.window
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
        if self.options.is_job(&item.message) {
            self.jobs += 1 + item.message.run.len();
        }
        self.messages.push_back(item);
        core::mem::take(&mut self.is_awaited)
    }

    /// Returns whether a message and its run are queued without dropping or replacing any message.
    fn accepts_all(&self, message: &Incoming) -> bool {
        let Some(progress) = self.progress.get(&message.series) else { return false };
        let fits = if self.options.has_backpressure() {
            progress.unread_bytes + size(message) as u64 <= 2 * self.window
        } else {
            self.fits(1 + message.run.len(), size(message))
        };
        fits && !self.options.coalesce && message.number.follows(progress.received)
    }

    /// Records that a message was received, and `more` after it. Returns `false` if a later one came before it: then it
    /// counts as missed.
    fn record_seq_nos(&mut self, series: Series, parents: &[u8], number: SeqNo, more: u64) -> bool {
        let (previous, order) = (SeqNo { count: number.count - 1, ..number }, self.last_order);
        let progress = self.progress_of(series, parents, previous);
        progress.order = order;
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
    pub(super) fn progress_of(&mut self, series: Series, parents: &[u8], start: SeqNo) -> &mut Progress {
        if self.progress.len() >= SERIES_MAX && !self.progress.contains_key(&series) {
            self.evict_series();
        }
        self.progress.entry(series).or_insert_with(|| {
            let is_subscribed = |parent: &TopicKey| self.topics.iter().any(|topic| topic.raw() == *parent);
            let subscribed = decode_topics(parents).find(is_subscribed).unwrap_or(series.topic);
            Progress::new(start, subscribed, self.last_order)
        })
    }

    /// Forgets the older half of the series. Their losses are reported under the subscribed topic.
    fn evict_series(&mut self) {
        let mut by_age: Vec<(u64, Series)> =
            self.progress.iter().map(|(&series, it)| (it.order, series)).collect();
        by_age.sort_unstable();
        for (_, series) in by_age.into_iter().take(SERIES_MAX / 2) {
            if let Some(mut progress) = self.progress.remove(&series)
                && self.with_trailing_gap.remove(&series)
                && self.untracked_losses.len() < SERIES_MAX
            {
                let lost = self.untracked_losses.entry((series.from, progress.subscribed)).or_default();
                *lost = lost.saturating_add(progress.take_missed());
            }
        }
    }

    /// Records the last number that a sender has used. Returns whether to wake the program, because messages are
    /// missing.
    pub(crate) fn on_last_seq_no(&mut self, series: Series, last: SeqNo) -> bool {
        if last.count == 0
            || !self.progress.contains_key(&series)
            || !self.record_seq_nos(series, &[], last, 0)
        {
            return false;
        }
        self.with_trailing_gap.insert(series);
        core::mem::take(&mut self.is_awaited)
    }

    /// Queues a request with a body of this length. Returns whether to wake the program, or `None` if the inbox is
    /// full.
    pub(crate) fn push_request(&mut self, id: u64, len: usize, is_first: bool) -> Option<bool> {
        if !self.has_room(len) {
            return None;
        }
        self.last_order += 1;
        self.bytes += ITEM_OVERHEAD + len;
        if is_first {
            self.requests.push_front((0, id));
        } else {
            self.requests.push_back((self.last_order, id));
        }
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
        self.has_work() && core::mem::take(&mut self.is_awaited)
    }
}

/// Slots: each active request takes one.
impl InboxQueue {
    /// Returns the number of requests of one member that can be active at a time.
    pub(crate) fn slots_per_member(&self) -> u16 {
        let slots = if self.options.one_per_member { 1 } else { self.options.max_active };
        u16::try_from(slots).unwrap_or(u16::MAX).min(PER_MEMBER_MAX)
    }

    /// Returns the number of slots that no request has or waits for.
    pub(crate) fn free_slots(&self) -> usize {
        // With one request of each member at a time, those that are queued may not be able to start.
        let queued = if self.options.one_per_member { 0 } else { self.requests.len() - self.cancelled };
        self.options.max_active.saturating_sub(self.active.len() + queued + self.count_jobs())
    }

    /// Returns the number of messages that wait for a slot.
    pub(crate) fn count_jobs(&self) -> usize {
        self.jobs
    }

    /// Returns the number of messages that wait for a slot, for each sender.
    pub(crate) fn jobs_by_sender(&self) -> BTreeMap<MemberId, u64> {
        let mut counts = BTreeMap::new();
        for Item { message, .. } in self.messages.iter().filter(|item| self.options.is_job(&item.message)) {
            *counts.entry(message.series.from).or_default() += 1 + message.run.len() as u64;
        }
        counts
    }

    pub(super) fn count_active(&self) -> usize {
        self.active.len()
    }

    /// Returns whether the inbox is overloaded, and a request that is still open would have too little time.
    pub(crate) fn lacks_time(&self, now: Instant, deadline: Instant) -> bool {
        self.recent_jobs.is_overloaded()
            && now < deadline
            && deadline.since(now) < self.recent_jobs.time_needed()
    }

    pub(crate) fn is_blocking(&self) -> bool {
        self.options.is_blocking
    }

    /// Returns whether another request can become active.
    pub(crate) fn can_start(&self) -> bool {
        self.active.len() + self.kept < self.options.max_active
    }

    /// Returns whether a request of this member need not wait for another one of it.
    pub(crate) fn may_start(&self, member: MemberId) -> bool {
        !self.options.one_per_member || !self.active.contains(&member)
    }

    /// Returns whether a new request is certain to start as soon as the program reads it.
    pub(crate) fn has_slot(&self) -> bool {
        !self.options.one_per_member && self.free_slots() > self.kept
    }

    /// Returns whether all slots have been taken by the same requests since this time.
    pub(crate) fn is_full_since(&self, time: Instant) -> bool {
        self.active.len() >= self.options.max_active && self.last_start < time
    }

    pub(crate) fn last_start(&self) -> Instant {
        self.last_start
    }

    pub(crate) fn runs_messages(&self) -> bool {
        self.options.jobs != Jobs::None
    }

    /// Returns whether the next message is delivered as a request; `None` without a message.
    pub(crate) fn is_job_next(&self) -> Option<bool> {
        self.messages.front().map(|item| self.options.is_job(&item.message))
    }

    /// Sets the number of slots that no queued request may take. Returns whether to wake the program.
    pub(crate) fn keep_slots(&mut self, kept: usize) -> bool {
        let frees = kept < core::mem::replace(&mut self.kept, kept);
        frees && self.has_work() && core::mem::take(&mut self.is_awaited)
    }

    pub(crate) fn on_started(&mut self, now: Instant, from: MemberId) {
        self.active.push(from);
        self.last_start = now;
    }

    /// Returns the id of the first queued request.
    pub(crate) fn first_request(&self, requests: &Requests) -> Option<u64> {
        self.requests.iter().map(|&(_, id)| id).find(|&id| requests.contains(id))
    }

    /// Returns whether an item waits for a slot.
    fn has_work(&self) -> bool {
        !self.requests.is_empty() || self.jobs > 0
    }
}

/// Output.
impl InboxQueue {
    pub(crate) fn next(&mut self, now: Instant, requests: &mut Requests) -> Option<Delivery> {
        // Other messages take no slot, and would fill the inbox while the handlers run.
        if self.runs_messages() && !self.can_start() && self.is_job_next() != Some(false) {
            self.is_awaited = true;
            return None;
        }
        let request = self.next_request(requests);
        let message = self.messages.front().map(|item| item.order);
        match (request, message) {
            (Some((at, order)), message) if message.is_none_or(|message| order < message) => {
                let (_, id) = self.requests.remove(at)?;
                let message = requests.start(id)?;
                self.bytes -= ITEM_OVERHEAD + message.body().len();
                self.on_started(now, message.from());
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
        if !self.can_start() {
            return None;
        }
        while self.requests.front().is_some_and(|&(_, request)| !requests.contains(request)) {
            self.requests.pop_front();
            self.cancelled = self.cancelled.saturating_sub(1);
        }
        let may_start = |&&(_, request): &&(u64, u64)| {
            match requests.get(request) {
                Some(request) => self.may_start(request.from),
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
        let has_same_schema = match (schema, &last.schema) {
            (Some(schema), Some(last)) => schema.is_same(last),
            (schema, last) => schema.is_none() && last.is_none(),
        };
        // Requests may have arrived before it.
        if series.topic != last.topic.raw() || !has_same_schema || run.len() >= max || self.has_work() {
            return None;
        }
        let mut next = self.next_message(true)?;
        if let Delivery::Message(message) = &mut next.0 {
            // With the check that `last` has received at its delivery.
            message.schema.clone_from(&last.schema);
        }
        Some(next)
    }

    /// Returns the next message, or first the number of those missing before it.
    fn next_message(&mut self, with_run: bool) -> Option<(Delivery, Run)> {
        let message = &self.messages.front()?.message;
        let (series, number) = (message.series, message.number);
        let (more, size) = match with_run {
            true => (message.run.len() as u64, size(message) as u64),
            false => (0, (ITEM_OVERHEAD + message.body.len()) as u64),
        };
        // The first message is reported at once: the sender may still wait for messages that an earlier epoch of this
        // member has not read.
        let mut reported = WINDOW;
        if number.count > 0
            && let Some(progress) = self.progress.get_mut(&series)
        {
            let subscribed = progress.subscribed;
            if number.epoch != progress.read.epoch {
                let count = progress.take_missed_at_end(number);
                if count > 0 {
                    return Some((missed(series, subscribed, count), Run::default()));
                }
                progress.start_epoch(number);
            }
            let count = progress.missed_before(number.count);
            if count > 0 {
                progress.read.count = number.count - 1;
                // That also ends the sender's wait for the lost messages.
                self.record_read(series, number.count - 1, WINDOW);
                return Some((missed(series, subscribed, count), Run::default()));
            }
            progress.read = SeqNo { count: number.count + more, ..number };
            progress.unread_bytes = progress.unread_bytes.saturating_sub(size);
            if core::mem::replace(&mut progress.is_reported, true) {
                reported = size;
            }
        }
        if number.count > 0 {
            self.record_read(series, number.count + more, reported);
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
        if self.options.is_job(&message) {
            self.jobs -= 1 + message.run.len();
        }
        Some(message)
    }

    /// Returns the number of messages missing at the end of a series.
    fn next_trailing_gap(&mut self) -> Option<Delivery> {
        while let Some(((from, topic), count)) = self.untracked_losses.pop_first() {
            if count > 0 {
                return Some(Delivery::Missed { from, topic: TopicId::from_raw(topic), count });
            }
        }
        while let Some(series) = self.with_trailing_gap.pop_first() {
            let Some(progress) = self.progress.get_mut(&series) else { continue };
            let (count, subscribed, last) =
                (progress.take_missed(), progress.subscribed, progress.read.count);
            self.record_read(series, last, WINDOW);
            if count > 0 {
                return Some(missed(series, subscribed, count));
            }
        }
        None
    }

    fn record_read(&mut self, Series { from, topic, to }: Series, number: u64, bytes: u64) {
        if !self.options.has_backpressure() || to != Audience::Subscribers {
            return;
        }
        match self.reads.last_mut() {
            Some(last) if (last.from, last.topic) == (from, topic) => {
                last.number = number;
                last.bytes += bytes;
            }
            _ => self.reads.push(Read { from, topic, number, bytes }),
        }
    }

    /// Returns the maximum number of messages that are taken at once.
    pub(crate) fn batch(&self) -> usize {
        self.options.batch()
    }

    pub(crate) fn has_due_reads(&self, now: Instant) -> bool {
        self.options.has_backpressure() && (!self.reads.is_empty() || self.are_periodic_reads_due(now))
    }

    fn are_periodic_reads_due(&self, now: Instant) -> bool {
        now.since(self.last_periodic_reads) >= READ_INTERVAL
    }

    /// Returns the last message read of one series in each window with unread messages, once every [`READ_INTERVAL`].
    pub(super) fn take_periodic_reads(&mut self, now: Instant) -> Vec<(MemberId, TopicKey, u64)> {
        if !self.options.has_backpressure() || !self.are_periodic_reads_due(now) {
            return Vec::new();
        }
        self.last_periodic_reads = now;
        let mut windows = BTreeMap::new();
        for (series, progress) in self.unread() {
            let read = (series.from, series.topic, progress.read.count);
            windows.entry((series.from, progress.subscribed)).or_insert(read);
        }
        windows.into_values().collect()
    }

    /// Returns the sender, the topic and the last number of each series whose sender may wait until it is read.
    pub(crate) fn unread_series(&self) -> Vec<(MemberId, TopicKey, u64)> {
        self.unread().map(|(series, progress)| (series.from, series.topic, progress.received.count)).collect()
    }

    fn unread(&self) -> impl Iterator<Item = (&Series, &Progress)> {
        self.progress.iter().filter(|(series, it)| series.to == Audience::Subscribers && it.unread_bytes > 0)
    }

    /// Returns the series whose last `Read` message may still matter.
    pub(super) fn recent_series(&self) -> impl Iterator<Item = &Series> {
        // A sender waits for at most a window of empty messages.
        let most = self.window / ITEM_OVERHEAD as u64;
        // Only with a topic for each message are there too many to report them all.
        let is_short = self.progress.len() as u64 <= most;
        let recent =
            self.progress.iter().filter(move |(_, it)| is_short || it.order + most >= self.last_order);
        recent.map(|(series, _)| series)
    }
}

/// Reports lost messages. Their topic [is under](TopicId::is_under) the subscribed one.
fn missed(series: Series, subscribed: TopicKey, count: u64) -> Delivery {
    let parent = Some(subscribed).filter(|&parent| parent != series.topic);
    Delivery::Missed { from: series.from, topic: TopicId::received(series.topic, parent.into_iter()), count }
}
