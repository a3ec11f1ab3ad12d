//! Opens and closes inboxes, delivers messages to them, and applies their backpressure.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::{MemberId, RegisterError};

use crate::context::{Context, Discard, Ready};
use crate::deadline::earliest;
use crate::header::{Header, Intent};
use crate::inbox::{InboxQueue, Incoming, SubscribeOptions};
use crate::links::{LinkEvent, Tally};
use crate::loss_cause::LossCause;
use crate::payload::{Cargo, Payload};
use crate::subscriptions::{REGISTERS, version_of};
use crate::topic::TopicId;

/// The topics of this member.
impl Context {
    /// Opens an inbox, and publishes its topics. Their names may be empty.
    pub(crate) fn open_inbox(
        &mut self,
        topics: &[(TopicId, &str)],
        options: SubscribeOptions,
    ) -> Result<u64, RegisterError> {
        if !self.is_running() {
            return Err(RegisterError::Leaving);
        } else if let Some(flaw) = topics.iter().find_map(|(topic, _)| topic.flaw) {
            return Err(RegisterError::InvalidTopic(flaw.as_str()));
        }
        let id = self.next_id();
        self.inboxes.open(id, InboxQueue::new(topics, options));
        self.publish_topics().map(|()| id).inspect_err(|_| self.close_inbox(id))
    }

    pub(crate) fn close_inbox(&mut self, id: u64) {
        let Some(inbox) = self.inboxes.close(id) else { return };
        self.update_pauses(inbox.senders());
        if self.is_running() {
            // Fewer topics always fit.
            let _published = self.publish_topics();
        }
    }

    /// Publishes a topic without an inbox, which shows a role of this member.
    pub(crate) fn announce(&mut self, role: TopicId) -> Result<(), RegisterError> {
        self.subscriptions.own.roles.push(role);
        self.publish_topics().inspect_err(|_| self.subscriptions.own.roles.retain(|it| *it != role))
    }

    /// Removes all topics, because this member leaves.
    pub(crate) fn clear_topics(&mut self) {
        self.subscriptions.own.clear(&mut self.node, self.now);
        self.on_topics_changed();
    }

    fn publish_topics(&mut self) -> Result<(), RegisterError> {
        let published = self.subscriptions.own.publish(&mut self.node, self.now, self.inboxes.usages());
        self.on_topics_changed();
        published
    }

    fn on_topics_changed(&mut self) {
        let record = |(register, key)| {
            let value = self.node.local().register(key)?;
            Some((
                version_of(value)?,
                Payload::new(Header::Topics { register }, Bytes::copy_from_slice(value)),
            ))
        };
        self.links.topics = (0..).zip(REGISTERS).map_while(record).collect();
        self.subscriptions.forget_receivers();
    }
}

/// Messages.
impl Context {
    pub(crate) fn on_message(&mut self, intent: Intent, message: Incoming) {
        let inboxes = self.inboxes.receiving(&message.subject.topic, Some(intent));
        if inboxes.is_empty() && intent == Intent::Tell {
            self.on_unwanted(message.from, &message);
        } else if inboxes.is_empty() {
            // A sender to many may not know yet that an inbox has ended, which is no fault.
            self.stats.topics_unknown = self.stats.topics_unknown.saturating_add(message.count() as u64);
        }
        self.deliver(&inboxes, message);
        self.inboxes.recycle(inboxes);
    }

    /// Reports a message for this member alone, which has no inbox for it. `sender` has sent it or passed it on.
    #[cold]
    pub(crate) fn on_unwanted(&mut self, sender: MemberId, message: &Incoming) {
        let count = message.count() as u64;
        self.stats.topics_unknown = self.stats.topics_unknown.saturating_add(count);
        let cause = "this member neither serves it nor subscribes to it; compare its name and format";
        self.discard(Discard::Unwanted(message.subject.topic.raw()), message.from, count, &cause);
        self.report_dropped(sender, count, LossCause::NoInbox);
    }

    pub(crate) fn deliver(&mut self, inboxes: &[u64], message: Incoming) {
        let Some((&last, others)) = inboxes.split_last() else { return };
        for &inbox in others {
            self.push_message(inbox, message.from, message.clone());
        }
        self.push_message(last, message.from, message);
    }

    /// Queues a message that `sender` has sent or passed on.
    pub(crate) fn push_message(&mut self, id: u64, sender: MemberId, message: Incoming) {
        let Some(inbox) = self.inboxes.get_mut(id) else { return };
        let from = message.from;
        let (was_paused, mut losses) = (inbox.pauses(from), Vec::<(MemberId, u64, LossCause)>::new());
        let is_member = || self.node.member_by_id(from).is_some();
        inbox.push_message(self.now, &self.config, message, is_member, |from, count, cause| {
            match losses.last_mut() {
                Some(last) if last.0 == from => last.1 += count,
                _ => losses.push((from, count, cause)),
            }
        });
        self.ready.extend(inbox.take_wake().then_some(Ready::Inbox(id)));
        let (is_paused, stalls_at) = (inbox.pauses(from), inbox.stalls_at());
        self.inboxes.next_stall = earliest(self.inboxes.next_stall, stalls_at);
        if is_paused && !was_paused {
            self.update_pauses([from]);
        }
        for (from, count, cause) in losses {
            self.stats.inboxes_full = self.stats.inboxes_full.saturating_add(count);
            self.discard(Discard::Missed(id, cause), from, count, &cause);
            // Unless the program has chosen it.
            if cause != LossCause::InboxFull {
                self.report_dropped(sender, count, cause);
            }
        }
    }

    /// Reports so many messages like this one as lost.
    pub(crate) fn report_missed(&mut self, inboxes: &[u64], like: &Incoming, count: u64, cause: LossCause) {
        for &id in inboxes.iter().filter(|_| count > 0) {
            let Some(inbox) = self.inboxes.get_mut(id) else { continue };
            inbox.lose(like, count);
            self.ready.extend(inbox.take_wake().then_some(Ready::Inbox(id)));
            self.discard(Discard::Missed(id, cause), like.from, count, &cause);
        }
    }

    /// Reports lost broadcasts whose topics are unknown.
    pub(crate) fn report_unknown(&mut self, id: u64, from: MemberId, count: u64) {
        if let Some(inbox) =
            self.inboxes.get_mut(id).filter(|_| count > 0 && self.served_while_leaving != Some(id))
            && inbox.lose_unknown(from, count)
        {
            self.ready.extend(inbox.take_wake().then_some(Ready::Inbox(id)));
            self.discard(Discard::Missed(id, LossCause::Expired), from, count, &LossCause::Expired);
        }
    }

    /// Lets the next flush of a sender fail, because its messages have arrived in vain.
    pub(crate) fn report_dropped(&mut self, sender: MemberId, count: u64, cause: LossCause) {
        if sender == self.id {
            self.links.lose(sender, Tally::of(Cargo::Message, count), cause);
        } else {
            self.links.report_dropped(sender, count, cause);
        }
    }
}

/// Backpressure.
impl Context {
    /// Records that the program reads an inbox.
    #[inline]
    pub(crate) fn on_read(&mut self, id: u64) {
        let Some(inbox) = self.inboxes.get_mut(id) else { return };
        let (senders, stalls_at) = (inbox.on_read(self.now), inbox.stalls_at());
        self.inboxes.next_stall = earliest(self.inboxes.next_stall, stalls_at);
        self.update_pauses(senders);
    }

    /// Releases the senders of the inboxes that are not read.
    pub(crate) fn check_stalls(&mut self) {
        if self.inboxes.next_stall.take_if(|at| *at <= self.now).is_none() {
            return;
        }
        for id in self.inboxes.ids() {
            let Some(inbox) = self.inboxes.get_mut(id) else { continue };
            let (stalled, stalls_at) =
                (inbox.check_stall(self.now).then(|| (inbox.name(), inbox.senders())), inbox.stalls_at());
            self.inboxes.next_stall = earliest(self.inboxes.next_stall, stalls_at);
            let Some((name, senders)) = stalled else { continue };
            let advice = if senders.contains(&self.id) {
                "This member sends to it, too: a task that does so in its reading loop waits for itself, so send from another task"
            } else {
                "Read it, or close it"
            };
            self.warn(format!("the inbox of {name} is full, and has not been read for 10 s, so it drops new messages until its next read. {advice}"));
            self.update_pauses(senders);
        }
    }

    #[inline]
    fn update_pauses(&mut self, senders: impl IntoIterator<Item = MemberId>) {
        for sender in senders {
            if sender != self.id {
                self.links.pause(sender, self.inboxes.paused_for(sender));
            } else {
                self.links.events.push_back(LinkEvent::Resumed);
            }
        }
    }

    /// Returns whether an inbox of this member has paused it.
    pub(crate) fn is_paused_locally(&self) -> bool {
        self.inboxes.paused_for(self.id).next().is_some()
    }
}
