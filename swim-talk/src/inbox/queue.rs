//! One inbox: its [messages](super::messages) and requests in order of arrival, and the slots of its handlers.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use swim_core::{Histogram, Instant, MemberId};

use super::messages::{MessageQueue, Room};
use super::options::{Jobs, Reader};
use super::{Audience, ITEM_OVERHEAD, Incoming, Position, Source, SubscribeOptions};
use crate::header::names;
use crate::header::{Origin, decode_topics};
use crate::message::{Delivery, Message, Run};
use crate::overload::RecentJobs;
use crate::requests::{PER_MEMBER_MAX, Requests};
use crate::stats::TalkStats;
use crate::topic::{TopicId, TopicKey};

#[cfg_attr(test, derive(Clone))]
pub(crate) struct InboxQueue {
    pub(super) options: SubscribeOptions,
    pub(super) topics: Vec<TopicId>,
    /// Names of those topics, for the log.
    pub(crate) names: Vec<String>,
    pub(super) messages: MessageQueue,
    /// Order and id of queued requests, including cancelled ones.
    requests: VecDeque<(u64, u64)>,
    /// Number of cancelled requests in `requests`.
    cancelled: usize,
    /// Size of the queued requests.
    bytes: usize,
    /// Callers of the active requests.
    active: Vec<MemberId>,
    /// Number of slots that are kept for requests on their way.
    kept: usize,
    /// Time at which the last request became active.
    last_start: Instant,
    /// Of the requests that can be returned.
    pub(crate) recent_jobs: RecentJobs,
    /// Time until which waiting callers go before told jobs. The line of a single caller ends too often to keep it.
    pub(crate) no_jobs_until: Instant,
    /// Time at which the senders with unread messages last heard that the inbox is being read.
    pub(super) last_periodic_reads: Instant,
    /// Set at first, and after the program has found the inbox empty: the next item must wake it.
    pub(super) is_awaited: bool,
    /// Set once a typed service has ignored a published message.
    pub(crate) has_ignored_published: bool,
    /// Number of messages and requests that the program has taken.
    pub(super) handled: u64,
    /// Of the requests whose handlers have ended.
    pub(crate) latency: Histogram,
}

budgets!(InboxQueue {
    returns: [messages, requests, cancelled, bytes, active, kept],
    stays: [
        options,
        topics,
        names,
        last_start,
        recent_jobs,
        no_jobs_until,
        last_periodic_reads,
        is_awaited,
        has_ignored_published,
        handled,
        latency
    ]
});

/// Input.
impl InboxQueue {
    pub(super) fn new(topics: &[TopicId], options: SubscribeOptions, window: u64) -> Self {
        Self {
            options,
            topics: topics.into(),
            names: Vec::new(),
            messages: MessageQueue::new(topics, options, window),
            requests: VecDeque::new(),
            cancelled: 0,
            bytes: 0,
            active: Vec::new(),
            kept: 0,
            last_start: Instant::ZERO,
            recent_jobs: RecentJobs::default(),
            no_jobs_until: Instant::ZERO,
            last_periodic_reads: Instant::ZERO,
            is_awaited: true,
            has_ignored_published: false,
            handled: 0,
            latency: Histogram::default(),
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

    /// Returns its topics as the value of a label.
    pub(super) fn label(&self) -> String {
        if !self.names.is_empty() {
            return self.names.join(",");
        }
        self.topics.iter().map(|topic| format!("{:016x}", topic.raw())).collect::<Vec<_>>().join(",")
    }

    /// Returns the number of queued messages and requests.
    pub(super) fn depth(&self) -> u64 {
        (self.messages.count() + self.room_of_requests().items) as u64
    }

    /// Returns whether it is a typed service, and the message runs no handler.
    pub(crate) fn has_no_handler_for(&self, message: &Incoming) -> bool {
        self.options.reader != Reader::Any && !self.options.is_job(message)
    }

    /// Ignores the messages that run no handler from now on.
    pub(crate) fn read_only_requests(&mut self) {
        self.options.reader = Reader::Requests;
        self.messages.options.reader = Reader::Requests;
    }

    /// Queues a message, or reports a loss. Returns whether to wake the program.
    pub(crate) fn push_message(&mut self, now: Instant, message: Incoming, stats: &mut TalkStats) -> bool {
        self.messages.push(now, message, self.room_of_requests(), stats);
        !self.messages.is_empty() && core::mem::take(&mut self.is_awaited)
    }

    /// Records the last number that a sender has used. Returns whether to wake the program, because messages are
    /// missing.
    pub(crate) fn on_last_seq_no(&mut self, now: Instant, source: Source, last: Position) -> bool {
        last.number > 0
            && self.messages.on_last_seq_no(now, source, last)
            && core::mem::take(&mut self.is_awaited)
    }

    /// Reports lost broadcasts, under the first topic of the inbox if theirs is unknown. Returns whether to wake the program.
    pub(crate) fn on_lost_broadcasts(
        &mut self,
        origin: Origin,
        topic: Option<(TopicKey, &[u8])>,
        count: u64,
    ) -> bool {
        let Some(first) = self.topics.first().filter(|_| self.options.reader != Reader::Requests) else {
            return false;
        };
        let to = if topic.is_some() { Audience::All(origin.epoch) } else { Audience::Unknown };
        let (topic, parents) = topic.unwrap_or((first.raw(), &[]));
        let source = Source { from: origin.member(), topic, to };
        self.messages.on_lost(source, parents, count);
        core::mem::take(&mut self.is_awaited)
    }

    /// Queues a request with a body of this length. Returns whether to wake the program, or `None` if the inbox is
    /// full.
    pub(crate) fn push_request(&mut self, id: u64, len: usize, is_first: bool) -> Option<bool> {
        if !self.messages.has_room(ITEM_OVERHEAD + len, self.room_of_requests()) {
            return None;
        }
        self.bytes += ITEM_OVERHEAD + len;
        if is_first {
            self.requests.push_front((0, id));
        } else {
            self.requests.push_back((self.messages.next_order(), id));
        }
        Some(core::mem::take(&mut self.is_awaited))
    }

    fn room_of_requests(&self) -> Room {
        Room { items: self.requests.len() - self.cancelled, bytes: self.bytes }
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
        self.messages.count_jobs()
    }

    /// Returns the number of messages that wait for a slot, for each sender.
    pub(crate) fn jobs_by_sender(&self) -> BTreeMap<MemberId, u64> {
        self.messages.jobs_by_sender()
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
        self.messages.first().map(|message| self.options.is_job(message))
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
        !self.requests.is_empty() || self.count_jobs() > 0
    }
}

/// Output.
impl InboxQueue {
    pub(crate) fn next(&mut self, now: Instant, requests: &mut Requests) -> Option<Delivery> {
        if let Some(missed) = self.messages.next_loss() {
            return Some(missed);
        }
        // Other messages take no slot, and would fill the inbox while the handlers run.
        if self.runs_messages() && !self.can_start() && self.is_job_next() != Some(false) {
            self.is_awaited = true;
            return None;
        }
        match (self.next_request(requests), self.messages.first_order()) {
            (Some((at, order)), message) if message.is_none_or(|message| order < message) => {
                let (_, id) = self.requests.remove(at)?;
                let message = requests.start(id)?;
                self.bytes -= ITEM_OVERHEAD + message.body().len();
                self.on_started(now, message.from());
                self.handled += 1;
                Some(Delivery::Message(message))
            }
            (_, Some(_)) => self.next_message(false).map(|(delivery, _)| delivery),
            _ => {
                self.is_awaited = true;
                None
            }
        }
    }

    /// Returns position and order of the first request that may become active.
    fn next_request(&mut self, requests: &Requests) -> Option<(usize, u64)> {
        if self.requests.is_empty() || !self.can_start() {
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
        let Incoming { source, schema, run, .. } = self.messages.first()?;
        let has_same_schema = match (schema, &last.schema) {
            (Some(schema), Some(last)) => schema.is_same(last),
            (schema, last) => schema.is_none() && last.is_none(),
        };
        // Requests may have arrived before it.
        if source.topic != last.topic.raw() || !has_same_schema || run.len() >= max || self.has_work() {
            return None;
        }
        if self.messages.has_loss_first() {
            return None;
        }
        let mut next = self.next_message(true)?;
        if let Delivery::Message(message) = &mut next.0 {
            // With the check that `last` has received at its delivery.
            message.schema.clone_from(&last.schema);
        }
        Some(next)
    }

    fn next_message(&mut self, with_run: bool) -> Option<(Delivery, Run)> {
        let Incoming { source, is_proven, parents, schema, stamp, body, run, .. } =
            self.messages.next_message(with_run)?;
        self.handled += 1 + run.len() as u64;
        let topic = TopicId::received(source.topic, decode_topics(&parents));
        let topic_name = names::find(source.topic, &parents);
        let from = source.from;
        let message = Message { from, is_proven, topic, topic_name, body, schema, stamp, request: None };
        Some((Delivery::Message(message), run))
    }

    /// Returns the maximum number of messages that are taken at once.
    pub(crate) fn batch(&self) -> usize {
        self.options.batch()
    }
}

#[cfg(test)]
impl InboxQueue {
    pub(crate) fn is_at_rest(&self) -> bool {
        self.messages.is_at_rest()
    }
}

/// Only the messages, because the model that hashes this text has no requests.
#[cfg(test)]
impl core::fmt::Debug for InboxQueue {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        self.messages.fmt(f)
    }
}
