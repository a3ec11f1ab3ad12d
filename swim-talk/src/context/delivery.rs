//! Delivery to the inboxes, and reports to the senders that wait until their messages were read.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId, RegisterError};

use crate::context::{Context, Discard, Ready};
use crate::header::{Header, Origin, Payload, Received, STORE_TOPIC, SeqNo};
use crate::inbox::{Audience, Incoming, Position, Process, Source, SubscribeOptions};
use crate::links::Lane;
use crate::stats::count;
use crate::subscriptions::Usage;
use crate::topic::{TopicId, TopicKey};

/// Delay before a `Read` message that may be lost is repeated, doubled each time.
const RETRY: Duration = Duration::from_millis(100);
/// Maximum number of repetitions, which take 12.7 s. By then the sender skips this member.
const RETRIES_MAX: u32 = 7;
/// Maximum number of `Read` messages that are repeated.
const LATE_MAX: usize = 4_096;
/// Time after the end of a subscription within which senders learn of it.
const CLOSING_TIME: Duration = Duration::from_secs(10);

impl Context {
    /// Opens an inbox, and publishes its topics.
    pub(crate) fn open_inbox(
        &mut self,
        topics: &[TopicId],
        options: SubscribeOptions,
    ) -> Result<u64, RegisterError> {
        if !self.is_running() {
            return Err(RegisterError::Leaving);
        }
        let Self { node, now, subscriptions, .. } = self;
        for (at, topic) in topics.iter().enumerate() {
            if let Err(error) = subscriptions.add(node, *now, topic.raw(), options.usage()) {
                for added in &topics[..at] {
                    subscriptions.remove(node, *now, added.raw(), options.usage());
                }
                return Err(error);
            }
        }
        let id = self.next_id();
        self.inboxes.open(id, topics, options, self.config.backpressure_window as u64);
        Ok(id)
    }

    /// Removes an inbox, and returns its topics. Its messages count as read: their senders may share a window with the
    /// next subscription.
    pub(crate) fn close_inbox(&mut self, id: u64) -> (Vec<TopicId>, Usage) {
        let unread = self.inboxes.get_mut(id).map(|inbox| inbox.unread_series()).unwrap_or_default();
        for (from, count) in self.inboxes.get_mut(id).map(|inbox| inbox.jobs_by_sender()).unwrap_or_default()
        {
            self.discard(Discard::JobDropped(id), from, count, &"its service has ended before it began them");
        }
        let (topics, usage) = self.inboxes.close(id);
        if usage.backpressure {
            self.late_reads.closing_until = self.now + CLOSING_TIME;
        }
        for (from, topic, last) in unread {
            self.send_read(from, topic, self.inboxes.read_up_to(from, topic).unwrap_or(last));
        }
        (topics, usage)
    }

    /// Returns the process and the number of a received message, or of a sequence number in it.
    #[inline]
    pub(crate) fn position_of(&self, received: &Received, SeqNo { epoch, count }: SeqNo) -> Position {
        let today = || {
            let (epoch, at) = self.started;
            epoch.get().saturating_add(u64::try_from(self.now.since(at).as_millis()).unwrap_or(u64::MAX))
        };
        let process = Process::identify(epoch, received.epoch, self.epoch_of(received.from), today);
        Position { process, number: count }
    }

    pub(crate) fn on_tell(&mut self, received: Received) {
        let Some((source, number)) = Source::of(&received) else { return violated!("it is a `Tell`") };
        let topic = source.topic;
        let (inboxes, bypassed) = self.inboxes.receiving(core::iter::once(topic).chain(received.parents()));
        let position = self.position_of(&received, number);
        let last = Position { number: number.count + received.run.len() as u64, ..position };
        if inboxes.is_empty() {
            self.inboxes.on_unsubscribed(source, last);
            for _ in 0..=received.run.len() {
                count(&mut self.stats.topics_unknown);
            }
            // A publisher may not know yet that a subscription has ended, which is no fault.
            if source.to == Audience::One && topic != STORE_TOPIC.raw() {
                let cause = "this member neither serves it nor subscribes to it; compare its name and format";
                self.discard(Discard::Unwanted(topic), source.from, 1 + received.run.len() as u64, &cause);
            }
        }
        if let Some(earlier) = received.earlier(topic, self.node.local().epoch()) {
            self.inboxes.start_series(self.now, &inboxes, source, &received.ids, position.back(earlier));
        }
        if let Some(base) = received.base(topic, number) {
            self.inboxes.skip_to(&inboxes, source, Position { number: base.count, ..position });
        }
        let schema = received.schema(topic);
        let intent = received.intent();
        let Received { is_proven, ids, body, run, .. } = received;
        let message =
            Incoming { source, position, intent, is_proven, parents: ids, schema, stamp: None, body, run };
        for id in bypassed {
            self.inboxes.bypass(self.now, id, &message);
            self.report_skipped(id);
        }
        self.deliver(&inboxes, message);
        self.inboxes.recycle(inboxes);
        // The sender may not know yet that its reader has unsubscribed.
        if self.now < self.late_reads.closing_until
            && source.to == Audience::Subscribers
            && self.inboxes.read_up_to(source.from, topic).is_none()
        {
            self.send_read(source.from, topic, last);
        }
    }

    /// Counts a series from the first message for this member.
    pub(crate) fn on_first_seq_no(&mut self, received: &Received, source: Source, first: SeqNo) {
        let (inboxes, _) = self.inboxes.receiving(core::iter::once(source.topic).chain(received.parents()));
        let position = self.position_of(received, first);
        self.inboxes.start_series(self.now, &inboxes, source, &received.ids, position);
        if let Some(base) = received.base(source.topic, first) {
            self.inboxes.skip_to(&inboxes, source, Position { number: base.count, ..position });
        }
        self.inboxes.recycle(inboxes);
    }

    /// Compares a series with the last number that its sender has used, to detect lost messages.
    pub(crate) fn on_last_seq_no(&mut self, source: Source, last: Position) {
        // All inboxes, because the parent topics by which some have received the series are not known here.
        for id in self.inboxes.ids() {
            if let Some(inbox) = self.inboxes.get_mut(id)
                && inbox.on_last_seq_no(self.now, source, last)
            {
                self.ready.push(Ready::Inbox(id));
            }
        }
        // If the whole series was lost, there is nothing to read, and the sender must not wait for that.
        let Source { from, topic, to } = source;
        if to == Audience::Subscribers
            && self.inboxes.with_backpressure().next().is_some()
            && self.inboxes.read_up_to(from, topic).is_none()
        {
            self.send_read(from, topic, last);
        }
    }

    pub(crate) fn deliver(&mut self, inboxes: &[u64], message: Incoming) {
        let Some((&last, others)) = inboxes.split_last() else { return };
        self.request_schema(message.source.from, message.schema.as_ref());
        for &inbox in others {
            self.push_message(inbox, message.clone());
        }
        self.push_message(last, message);
    }

    /// Reports broadcasts to an inbox as lost. `topic` is theirs with its encoded parents, if that is known.
    pub(crate) fn report_lost_broadcasts(
        &mut self,
        id: u64,
        origin: Origin,
        topic: Option<(TopicKey, &[u8])>,
        count: u64,
    ) {
        if count > 0
            && self.inboxes.get_mut(id).is_some_and(|inbox| inbox.on_lost_broadcasts(origin, topic, count))
        {
            self.ready.push(Ready::Inbox(id));
        }
    }

    fn push_message(&mut self, id: u64, message: Incoming) {
        let Some(inbox) = self.inboxes.get_mut(id) else { return };
        let (from, is_skipped) =
            (message.source.from, inbox.has_no_handler_for(&message) && message.stamp.is_none());
        if inbox.push_message(self.now, message, &mut self.stats) {
            self.ready.push(Ready::Inbox(id));
        }
        if is_skipped {
            self.warn_of_published(id, from);
            self.report_skipped(id);
        }
    }

    /// Sends the `Read` messages that are due for messages which the program will not read.
    fn report_skipped(&mut self, inbox: u64) {
        for (from, topic) in self.inboxes.take_due_reads(inbox) {
            self.report_read(from, topic);
        }
    }

    /// Logs the first published message that a service ignores, because its program may expect the handler to run.
    fn warn_of_published(&mut self, inbox: u64, from: MemberId) {
        if let Some(inbox) = self.inboxes.get_mut(inbox)
            && !core::mem::replace(&mut inbox.has_ignored_published, true)
        {
            let topic = inbox.name();
            let name = self.quoted_name(from);
            self.warn(alloc::format!(
                "{name} publishes on {topic}, and published messages do not run the handler; if they should, send them with \
                 `tell`, or serve with `messages_as_requests`, in Python with `published=True`"
            ));
        }
    }
}

/// `Read` messages that may be lost. Their senders could wait forever.
#[derive(Default)]
pub(super) struct LateReads {
    all: BTreeMap<(MemberId, TopicKey), LateRead>,
    next: Option<Instant>,
    /// Time until which messages without a reader are reported as read, after an inbox with backpressure was closed.
    closing_until: Instant,
}

budgets!(LateReads { returns: [all, next], stays: [closing_until] });

#[derive(Clone, Copy)]
struct LateRead {
    read: Position,
    due: Instant,
    retries: u32,
}

impl Context {
    /// Sends the `Read` messages that are due after an inbox was read.
    pub(crate) fn report_due_reads(&mut self, inbox: u64) {
        if self.inboxes.get_mut(inbox).is_some_and(|inbox| inbox.has_due_reads(self.now)) {
            let due = self.inboxes.take_due_reads(inbox);
            for (from, topic) in due.into_iter().chain(self.inboxes.take_periodic_reads(inbox, self.now)) {
                self.report_read(from, topic);
            }
        }
    }

    /// Reports to a sender how far its messages on a topic were read.
    pub(crate) fn report_read(&mut self, to: MemberId, topic: TopicKey) {
        if let Some(read) = self.inboxes.read_up_to(to, topic) {
            self.send_read(to, topic, read);
        }
    }

    fn send_read(&mut self, to: MemberId, topic: TopicKey, read: Position) {
        // Rule "reads stay with their process" of a series, before the new process has sent anything on this topic.
        if self.epoch_of(to).is_some_and(|listed| read.process.is_before(Process::Listed(listed.get()))) {
            return;
        }
        let payload = Payload::new(Header::Read { topic, number: read.number }, Bytes::new());
        let sent = self.send(to, Lane::Quick, payload);
        let is_certain = sent.is_ok();
        let LateReads { all, next, .. } = &mut self.late_reads;
        if is_certain {
            // The check avoids a search for each message.
            if !all.is_empty() {
                all.remove(&(to, topic));
            }
        } else if all.len() < LATE_MAX {
            let due = self.now + RETRY;
            let late = all.entry((to, topic)).or_insert(LateRead { read, due, retries: 0 });
            if read.follows(late.read) {
                late.read = read;
            }
            *next = Some(next.map_or(late.due, |next| next.min(late.due)));
        }
    }

    pub(crate) fn next_late_read(&self) -> Option<Instant> {
        self.late_reads.next
    }

    pub(crate) fn repeat_late_reads(&mut self) {
        match self.late_reads.next {
            Some(at) if at <= self.now => self.late_reads.next = None,
            _ => return,
        }
        let now = self.now;
        self.late_reads.all.retain(|_, late| late.retries < RETRIES_MAX);
        let mut due = Vec::new();
        for (&(to, topic), late) in &mut self.late_reads.all {
            if late.due <= now {
                late.retries += 1;
                late.due = now + RETRY * 2_u32.pow(late.retries);
                due.push((to, topic, late.read));
            }
        }
        for (to, topic, read) in due {
            self.send_read(to, topic, read);
        }
        self.late_reads.next = self.late_reads.all.values().map(|late| late.due).min();
    }
}
