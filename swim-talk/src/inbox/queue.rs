//! One inbox: its [messages](super::messages) and requests, and the slots of its handlers. They are read in the order of their
//! arrival, except that the jobs and the calls of a service take [turns](super::turns).

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use swim_core::{Histogram, Instant, MemberId};

use super::backpressure::Full;
use super::losses::Loss;
use super::messages::MessageQueue;
use super::options::Jobs;
use super::turns::Turns;
use super::{ITEM_OVERHEAD, Incoming, Kind, Source, SubscribeOptions, WhenFull};
use crate::config::TalkConfig;
use crate::header::Heirs;
use crate::loss_cause::LossCause;
use crate::message::{self, Delivery, Message, Run};
use crate::overload::RecentJobs;
use crate::requests::{PER_MEMBER_MAX, Requests};
use crate::subject::Subject;
use crate::topic::{TopicId, TopicKey};

pub(crate) struct InboxQueue {
    pub(super) options: SubscribeOptions,
    pub(super) topics: Vec<TopicId>,
    /// The name of each, if the program has stated it.
    names: Vec<Option<Arc<str>>>,
    pub(super) messages: MessageQueue,
    /// Set while an inbox with backpressure is full.
    full: Option<Full>,
    /// Order and id of queued requests, including cancelled ones.
    requests: VecDeque<(u64, u64)>,
    /// Number of cancelled requests in `requests`.
    cancelled: usize,
    /// Size of the queued requests.
    bytes: usize,
    /// Callers of the active requests.
    active: Vec<MemberId>,
    /// Callers for whose requests slots are kept.
    kept: Vec<MemberId>,
    turns: Turns,
    /// Time at which the last request became active.
    last_start: Instant,
    /// Of the requests that can be returned.
    pub(crate) recent_jobs: RecentJobs,

    /// Set at first, and after the program has found the inbox empty: the next item must wake it.
    pub(super) is_awaited: bool,
    /// Number of messages and requests that the program has taken.
    pub(super) handled: u64,
    /// Of the requests whose handlers have ended.
    pub(crate) latency: Histogram,
}

budgets!(InboxQueue {
    returns: [messages, full, requests, cancelled, bytes, active, kept, turns],
    stays: [options, topics, names, last_start, recent_jobs, is_awaited, handled, latency]
});

/// Input.
impl InboxQueue {
    /// Creates an inbox for topics with their names, which may be empty.
    pub(crate) fn new(named: &[(TopicId, &str)], options: SubscribeOptions) -> Self {
        let topics: Vec<TopicId> = named.iter().map(|&(topic, _)| topic).collect();
        Self {
            options,
            messages: MessageQueue::new(&topics, options),
            topics,
            names: named.iter().map(|&(_, name)| (!name.is_empty()).then(|| name.into())).collect(),
            full: None,
            requests: VecDeque::new(),
            cancelled: 0,
            bytes: 0,
            active: Vec::new(),
            kept: Vec::new(),
            turns: Turns::default(),
            last_start: Instant::ZERO,
            recent_jobs: RecentJobs::default(),

            is_awaited: true,
            handled: 0,
            latency: Histogram::default(),
        }
    }

    /// Returns its topics in words.
    pub(crate) fn name(&self) -> String {
        self.list(" or ", |name| format!("{name:?}"), "the topic ")
    }

    /// Returns its topics as the value of a label.
    pub(super) fn label(&self) -> String {
        self.list(",", |name| name.into(), "")
    }

    /// Lists its topics, each name once. One without a name is its id after `prefix`.
    fn list(&self, separator: &str, quote: fn(&str) -> String, prefix: &str) -> String {
        let text = |(topic, name): (&TopicId, &Option<Arc<str>>)| {
            name.as_deref().map_or_else(|| format!("{prefix}{:016x}", topic.raw()), quote)
        };
        let mut texts: Vec<String> = self.topics.iter().zip(&self.names).map(text).collect();
        texts.dedup();
        texts.join(separator)
    }

    /// Returns the name of one of its own topics.
    fn name_of(&self, topic: TopicKey) -> Option<Arc<str>> {
        self.names[self.topics.iter().position(|own| own.raw() == topic)?].clone()
    }

    /// Returns the number of queued messages and requests.
    pub(super) fn depth(&self) -> u64 {
        (self.messages.count() + self.requests.len() - self.cancelled) as u64
    }

    /// Queues a message with its run. Tells `on_loss` of the messages that are dropped, with their sender.
    pub(crate) fn push_message(
        &mut self,
        now: Instant,
        config: &TalkConfig,
        message: Incoming,
        is_member: impl FnOnce() -> bool,
        mut on_loss: impl FnMut(MemberId, u64, LossCause),
    ) {
        if !self.options.has_backpressure() {
            return self.messages.enqueue_or_drop(message, |from| on_loss(from, 1, LossCause::InboxFull));
        }
        if let Some(Err(cause)) = self.full.as_mut().map(|full| full.admit(config, &message, is_member())) {
            on_loss(message.from, message.count() as u64, cause);
            return self.messages.lose(message.source(), &message, message.count() as u64);
        }
        let (from, is_broadcast) = (message.from, message.stamp.is_some());
        self.messages.enqueue(message);
        if self.full.is_none() && self.messages.is_full() {
            self.full = Some(Full::new(now, from, is_broadcast));
        }
    }

    /// Reports so many messages like this one as lost.
    pub(crate) fn lose(&mut self, like: &Incoming, count: u64) {
        self.messages.lose(like.source(), like, count);
    }

    /// Reports lost broadcasts whose topics are unknown, under the first topic of the inbox. Returns whether it could have had any.
    pub(crate) fn lose_unknown(&mut self, from: MemberId, count: u64) -> bool {
        let Some(first) = self.topics.first().filter(|_| !self.runs_messages()) else { return false };
        let like = Incoming::new(from, Subject::new(first, ""), bytes::Bytes::new());
        self.messages.lose(Source { kind: Kind::Unknown, ..like.source() }, &like, count);
        true
    }

    /// Returns whether to wake the program after a message or a loss.
    pub(crate) fn take_wake(&mut self) -> bool {
        !self.messages.is_empty() && core::mem::take(&mut self.is_awaited)
    }

    /// Queues a request with a body of this length. Returns whether to wake the program, or `None` if the inbox is
    /// full.
    pub(crate) fn push_request(&mut self, id: u64, len: usize, is_first: bool) -> Option<bool> {
        // Messages take no room from requests, or backpressure would keep all callers out.
        let queued = self.requests.len() - self.cancelled;
        if queued > 0
            && (queued >= self.options.max_messages
                || self.bytes + ITEM_OVERHEAD + len > self.options.max_bytes)
        {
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
    pub(crate) fn on_answered(&mut self, now: Instant, from: MemberId, is_job: bool) -> bool {
        self.turns.advance(now, self.taken());
        self.turns.jobs -= usize::from(is_job);
        if let Some(at) = self.active.iter().position(|&member| member == from) {
            self.active.swap_remove(at);
        }
        self.has_work() && core::mem::take(&mut self.is_awaited)
    }
}

/// Backpressure.
impl InboxQueue {
    pub(crate) fn pauses(&self, sender: MemberId) -> bool {
        self.full.as_ref().is_some_and(|full| full.pauses(sender))
    }

    /// Returns the senders that it pauses unless it is stalled.
    pub(crate) fn senders(&self) -> Vec<MemberId> {
        self.full.iter().flat_map(Full::senders).collect()
    }

    /// Records that the program reads. Returns the senders whose pause may have begun or ended.
    #[inline]
    pub(crate) fn on_read(&mut self, now: Instant) -> Vec<MemberId> {
        let Some(full) = &mut self.full else { return Vec::new() };
        let (was_stalled, opens) = (full.on_read(now), self.messages.is_half_free());
        let senders = if was_stalled || opens { self.senders() } else { Vec::new() };
        self.full.take_if(|_| opens);
        senders
    }

    /// Returns the time at which it is stalled unless the program reads.
    pub(crate) fn stalls_at(&self) -> Option<Instant> {
        self.full.as_ref().filter(|_| self.options.when_full != WhenFull::Wait)?.stalls_at()
    }

    /// Returns whether it has become stalled. A service is not while a handler runs: it could not take more.
    pub(crate) fn check_stall(&mut self, now: Instant) -> bool {
        let is_due = self.stalls_at().is_some_and(|at| at <= now);
        let Some(full) = self.full.as_mut().filter(|_| is_due) else { return false };
        full.on_read(now);
        full.is_stalled = self.active.is_empty();
        full.is_stalled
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
        if self.runs_messages() { self.messages.count() } else { 0 }
    }

    /// Returns the topics and heirs of those that another worker may run.
    pub(crate) fn jobs(&self) -> impl Iterator<Item = (&TopicId, Heirs)> {
        self.messages.iter().take_while(|_| self.runs_messages()).filter_map(Incoming::job)
    }

    /// Removes and returns the messages that wait for a slot, and match.
    pub(crate) fn take_jobs(&mut self, matches: impl Fn(&Incoming) -> bool) -> Vec<Incoming> {
        if self.runs_messages() { self.messages.take(matches) } else { Vec::new() }
    }

    /// Returns whether a job takes the next slot, even if calls wait.
    pub(crate) fn is_turn_of_jobs(&self, now: Instant) -> bool {
        self.count_jobs() > 0 && self.turns.is_turn_of_jobs(now, self.taken()) && self.next_job().is_some()
    }

    /// Returns the position of the first job that may start.
    fn next_job(&self) -> Option<usize> {
        let is_busy = |member| self.active.contains(member) || self.kept.contains(member);
        self.messages.iter().position(|job| !self.options.one_per_member || !is_busy(&job.from))
    }

    fn taken(&self) -> usize {
        self.active.len() + self.kept.len()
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
        self.taken() < self.options.max_active
    }

    /// Returns whether a request of this member need not wait for another one of it.
    pub(crate) fn may_start(&self, member: MemberId) -> bool {
        !self.options.one_per_member || !self.active.contains(&member)
    }

    /// Returns whether a new request is certain to start as soon as the program reads it.
    pub(crate) fn has_slot(&self) -> bool {
        !self.options.one_per_member && self.free_slots() > self.kept.len()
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

    /// Sets the callers whose slots nothing that is queued may take. Returns whether to wake the program.
    pub(crate) fn keep_slots(&mut self, now: Instant, callers: impl Iterator<Item = MemberId>) -> bool {
        self.turns.advance(now, self.taken());
        let before = self.kept.len();
        self.kept.clear();
        self.kept.extend(callers);
        self.kept.len() < before && self.has_work() && core::mem::take(&mut self.is_awaited)
    }

    pub(crate) fn on_started(&mut self, now: Instant, from: MemberId, is_job: bool) {
        if is_job {
            self.turns.on_job_started(now);
        } else {
            self.turns.advance(now, self.taken());
        }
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
        if let Some((Source { from, .. }, Loss { count, topic, name, .. })) = self.messages.next_loss() {
            let topic_name = name.or_else(|| self.name_of(topic.raw()));
            return Some(Delivery::Lost(message::Loss::Missed { from, topic, topic_name, count }));
        }
        if self.runs_messages() && !self.can_start() {
            self.is_awaited = true;
            return None;
        }
        let message = if self.runs_messages() { self.next_job() } else { self.messages.first().map(|_| 0) };
        let request = self.next_request(requests).filter(|&(_, order)| match self.runs_messages() {
            true => !self.is_turn_of_jobs(now),
            false => self.messages.first_order().is_none_or(|message| order < message),
        });
        match (request, message) {
            (Some((at, _)), _) => {
                let (_, id) = self.requests.remove(at)?;
                let message = requests.start(id)?;
                self.bytes -= ITEM_OVERHEAD + message.body().len();
                self.on_started(now, message.from(), false);
                self.handled += 1;
                Some(Delivery::Message(message))
            }
            (_, Some(at)) => self.next_message(at, false).map(|(delivery, _)| delivery),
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
        let Incoming { subject: Subject { topic, schema, .. }, run, .. } = self.messages.first()?;
        let has_same_schema = match (schema, &last.schema) {
            (Some(schema), Some(last)) => schema.is_same(last),
            (schema, last) => schema.is_none() && last.is_none(),
        };
        // Requests may have arrived before it.
        if *topic != last.topic || !has_same_schema || run.len() >= max || self.has_work() {
            return None;
        }
        if self.messages.has_loss_first() {
            return None;
        }
        let mut next = self.next_message(0, true)?;
        if let Delivery::Message(message) = &mut next.0 {
            // With the check that `last` has received at its delivery.
            message.schema.clone_from(&last.schema);
        }
        Some(next)
    }

    fn next_message(&mut self, at: usize, with_run: bool) -> Option<(Delivery, Run)> {
        let Incoming { from, subject: Subject { topic, name, schema }, is_proven, stamp, body, run, .. } =
            self.messages.next_message(at, with_run)?;
        self.handled += 1 + run.len() as u64;
        let topic_name = name.or_else(|| self.name_of(topic.raw()));
        let message = Message { from, is_proven, topic, topic_name, body, schema, stamp, request: None };
        Some((Delivery::Message(message), run))
    }

    /// Returns the maximum number of messages that are taken at once.
    pub(crate) fn batch(&self) -> usize {
        self.options.batch()
    }
}
