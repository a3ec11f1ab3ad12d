//! Inboxes, and the delivery of messages to those of a topic.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use crate::header::{Heirs, Intent};
use crate::message::{Run, Stamp};
use crate::schema::Schema;
use crate::subject::Subject;
use crate::subscriptions::Usage;
use crate::topic::{TopicId, TopicKey};

mod backpressure;
mod losses;
mod messages;
mod metrics;
mod options;
mod queue;
mod turns;

pub use self::options::{SubscribeOptions, WhenFull};
pub(crate) use self::queue::InboxQueue;

/// Number of bytes that a message or request counts besides its body.
const ITEM_OVERHEAD: usize = 64;

/// All inboxes of this member.
#[derive(Default)]
pub(crate) struct Inboxes {
    all: BTreeMap<u64, InboxQueue>,
    by_topic: BTreeMap<TopicKey, Vec<u64>>,
    /// Reused by [`Inboxes::receiving`], so that a received message needs no allocation.
    buffer: Vec<u64>,
    /// No inbox is stalled before this time.
    pub(crate) next_stall: Option<Instant>,
}

budgets!(Inboxes { returns: [by_topic, next_stall], each: [all], stays: [buffer] });

/// The messages of one sender on one topic. They replace each other in a coalescing inbox, and their losses are added up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Source {
    from: MemberId,
    topic: TopicKey,
    kind: Kind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Message,
    Broadcast,
    /// Lost ones whose topics are unknown. No message has this kind, so none supersedes their report.
    Unknown,
}

/// A received message, for any number of inboxes.
#[derive(Clone)]
pub(crate) struct Incoming {
    pub(crate) from: MemberId,
    pub(crate) subject: Subject,
    pub(crate) is_proven: bool,
    /// Set for a broadcast.
    pub(crate) stamp: Option<Stamp>,
    /// Set for a job that another worker may run.
    pub(crate) heirs: Option<Box<Heirs>>,
    pub(crate) body: Bytes,
    /// Bodies of the messages that follow it, and are equal otherwise.
    pub(crate) run: Run,
}

impl Incoming {
    /// Creates a single message that is not proven.
    pub(crate) fn new(from: MemberId, subject: Subject, body: Bytes) -> Self {
        Self { from, subject, is_proven: false, stamp: None, heirs: None, body, run: Run::default() }
    }

    /// Returns the topic and the heirs of a job that another member may run.
    pub(crate) fn job(&self) -> Option<(&TopicId, Heirs)> {
        Some((&self.subject.topic, **self.heirs.as_ref()?))
    }

    fn source(&self) -> Source {
        let kind = if self.stamp.is_some() { Kind::Broadcast } else { Kind::Message };
        Source { from: self.from, topic: self.subject.topic.raw(), kind }
    }

    /// Returns the number of messages, with those of the run.
    pub(crate) fn count(&self) -> usize {
        1 + self.run.len()
    }

    /// Returns the number of bytes that the message and its run count.
    pub(crate) fn size(&self) -> usize {
        self.count() * ITEM_OVERHEAD + self.body.len() + self.run.total_len()
    }

    /// Removes and returns the first message, unless it is the only one.
    fn split_first(&mut self) -> Option<Self> {
        let body = core::mem::replace(&mut self.body, self.run.pop_front()?);
        Some(Self {
            body,
            subject: self.subject.clone(),
            run: Run::default(),
            heirs: self.heirs.clone(),
            ..*self
        })
    }
}

impl Inboxes {
    pub(crate) fn open(&mut self, id: u64, inbox: InboxQueue) {
        for topic in &inbox.topics {
            self.by_topic.entry(topic.raw()).or_default().push(id);
        }
        self.all.insert(id, inbox);
    }

    pub(crate) fn close(&mut self, id: u64) -> Option<InboxQueue> {
        let inbox = self.all.remove(&id)?;
        for topic in &inbox.topics {
            let Some(inboxes) = self.by_topic.get_mut(&topic.raw()) else { continue };
            inboxes.retain(|&other| other != id);
            if inboxes.is_empty() {
                self.by_topic.remove(&topic.raw());
            }
        }
        Some(inbox)
    }

    /// Returns what the other members need to know of each inbox.
    pub(crate) fn usages(&self) -> impl Iterator<Item = (&[TopicId], Usage)> + Clone {
        self.all.values().map(|inbox| (inbox.topics.as_slice(), inbox.options.usage()))
    }

    pub(crate) fn get_mut(&mut self, id: u64) -> Option<&mut InboxQueue> {
        self.all.get_mut(&id)
    }

    /// Returns whether an inbox is open, and was not found empty since it has become ready.
    pub(crate) fn is_unread(&self, id: u64) -> bool {
        self.all.get(&id).is_some_and(|inbox| !inbox.is_awaited)
    }

    /// Returns the number of messages that wait for a handler.
    pub(crate) fn count_jobs(&self) -> usize {
        self.all.values().map(InboxQueue::count_jobs).sum()
    }

    pub(crate) fn count_active(&self) -> usize {
        self.all.values().map(InboxQueue::count_active).sum()
    }

    pub(crate) fn ids(&self) -> Vec<u64> {
        self.all.keys().copied().collect()
    }

    /// Returns the schema that an inbox decodes for a topic, which may be below one that it has subscribed to.
    pub(crate) fn schema(&self, id: u64, topic: TopicKey) -> Option<&'static Schema> {
        let topics = &self.all.get(&id)?.topics;
        topics.iter().find(|own| own.raw() == topic).or(topics.first())?.schema()
    }

    pub(crate) fn replays(&self, id: u64) -> bool {
        self.all.get(&id).is_some_and(|inbox| inbox.options.replay)
    }

    /// Returns the inbox for a request, which is for the first of `topics` that has one. The latest inbox takes over
    /// from earlier ones.
    pub(crate) fn serving(&self, topic: &TopicId) -> Option<u64> {
        self.latest(topic, |inbox| inbox.options.serves)
    }

    /// Returns the inbox for a job: the service that runs it, or else one that serves the topic and reads it as a message.
    pub(crate) fn taking_jobs(&self, topic: &TopicId) -> Option<u64> {
        self.latest(topic, InboxQueue::runs_messages).or_else(|| self.serving(topic))
    }

    pub(crate) fn runs_messages(&self, id: u64) -> bool {
        self.all.get(&id).is_some_and(InboxQueue::runs_messages)
    }

    fn latest(&self, topic: &TopicId, matches: impl Fn(&InboxQueue) -> bool) -> Option<u64> {
        let matches = |id: &&u64| self.all.get(id).is_some_and(&matches);
        topic.keys().find_map(|key| self.by_topic.get(&key)?.iter().rev().find(matches).copied())
    }

    /// Returns the inboxes for a message: each subscription, and one service. A broadcast has no intent. Return the list with
    /// [`recycle`](Self::recycle).
    pub(crate) fn receiving(&mut self, topic: &TopicId, intent: Option<Intent>) -> Vec<u64> {
        let mut inboxes = core::mem::take(&mut self.buffer);
        for key in topic.keys() {
            inboxes.extend(self.by_topic.get(&key).into_iter().flatten());
        }
        let count = inboxes.len();
        inboxes.retain(|id| self.all.get(id).is_some_and(|inbox| !inbox.runs_messages()));
        if inboxes.len() < count {
            inboxes.extend(self.latest(topic, |inbox| inbox.runs_messages() && inbox.options.takes(intent)));
        }
        inboxes.sort_unstable();
        inboxes.dedup();
        inboxes
    }

    pub(crate) fn recycle(&mut self, mut inboxes: Vec<u64>) {
        inboxes.clear();
        self.buffer = inboxes;
    }

    /// Returns the topics on which a member is to send no new message.
    pub(crate) fn paused_for(&self, sender: MemberId) -> impl Iterator<Item = TopicKey> {
        self.all
            .values()
            .filter(move |inbox| inbox.pauses(sender))
            .flat_map(|inbox| &inbox.topics)
            .map(|topic| topic.raw())
    }

    /// Returns whether a member is to send no new message on a topic.
    pub(crate) fn pauses(&self, sender: MemberId, topic: &TopicId) -> bool {
        let mut inboxes = topic.keys().filter_map(|key| self.by_topic.get(&key)).flatten();
        inboxes.any(|id| self.all.get(id).is_some_and(|inbox| inbox.pauses(sender)))
    }
}
