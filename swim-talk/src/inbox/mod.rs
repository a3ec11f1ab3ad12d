//! Inboxes, and the delivery of messages to those of a topic. Begin with [`series`], which has the rules.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use crate::groups::Groups;
use crate::header::{Header, Intent, Received, SeqNo};
use crate::message::{Run, Stamp};
use crate::schema::{Schema, SenderSchema};
use crate::subscriptions::Usage;
use crate::topic::{TopicId, TopicKey};

mod ledger;
mod losses;
mod messages;
mod metrics;
mod options;
mod process;
mod queue;
mod reads;
mod series;

pub use self::options::{SubscribeOptions, WhenFull};
pub(crate) use self::process::{Position, Process};
pub(crate) use self::queue::InboxQueue;
pub(crate) use self::reads::READ_INTERVAL;
use self::reads::Unreported;

/// Number of bytes that a message or request counts besides its body.
const ITEM_OVERHEAD: usize = 64;
/// Maximum number of series whose last number is kept without an inbox.
const UNSUBSCRIBED_MAX: usize = 16_384;

/// All inboxes of this member.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Debug))]
pub(crate) struct Inboxes {
    all: BTreeMap<u64, InboxQueue>,
    by_topic: BTreeMap<TopicKey, Vec<u64>>,
    /// Reused by [`Inboxes::subscribed_to`], so that a received message needs no allocation.
    buffer: Vec<u64>,
    /// For each sender, over all inboxes and topics: it may have one window for many of them.
    unreported: BTreeMap<MemberId, Unreported>,
    /// The last number of each source and epoch that has had no inbox since. A sender may not notice that a subscription
    /// was replaced.
    unsubscribed: BTreeMap<(Source, u64), u64>,
    /// Cached until an inbox opens or closes, because any member can request them at any rate.
    encoded_groups: Option<Bytes>,
}

// `unreported` and `unsubscribed` are bounded histories.
budgets!(Inboxes {
    returns: [by_topic],
    each: [all],
    stays: [buffer, unreported, unsubscribed, encoded_groups]
});

/// The messages of one sender's name on one topic to the same receivers. Each of its processes numbers them in a [`series`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    pub(crate) from: MemberId,
    pub(crate) topic: TopicKey,
    pub(crate) to: Audience,
}

impl Source {
    /// Returns the source and the number of a message without a response.
    pub(crate) fn of(received: &Received) -> Option<(Self, SeqNo)> {
        let Header::Tell { topic, number, .. } = received.header else { return None };
        let (to, number) = match received.unicast_seq_no() {
            Some(number) => (Audience::One, number),
            None => (Audience::Subscribers, number),
        };
        Some((Self { from: received.from, topic, to }, number))
    }
}

/// The receivers of a [`Source`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Audience {
    Subscribers,
    /// This member alone.
    One,
    /// All members, for broadcasts of the sender in this epoch. Those of an earlier epoch may arrive later.
    All(u64),
    /// All members, for lost broadcasts whose topics are unknown. No message has this audience, so none supersedes their report.
    Unknown,
}

/// A received message, for any number of inboxes.
#[derive(Clone)]
pub(crate) struct Incoming {
    pub(crate) source: Source,
    /// With the number 0 if the message is not numbered.
    pub(crate) position: Position,
    pub(crate) intent: Intent,
    pub(crate) is_proven: bool,
    /// Encoded parent topics.
    pub(crate) parents: Bytes,
    pub(crate) schema: Option<SenderSchema>,
    pub(crate) stamp: Option<Stamp>,
    pub(crate) body: Bytes,
    /// Bodies of the messages with the next numbers.
    pub(crate) run: Run,
}

impl Incoming {
    fn is_numbered(&self) -> bool {
        self.position.number > 0
    }

    /// Returns the number of messages, with those of the run.
    fn count(&self) -> u64 {
        1 + self.run.len() as u64
    }

    /// Returns the number of bytes that the message and its run count.
    fn size(&self) -> usize {
        (1 + self.run.len()) * ITEM_OVERHEAD + self.body.len() + self.run.total_len()
    }

    /// Removes and returns the first message, unless it is the only one.
    fn split_first(&mut self) -> Option<Self> {
        let body = core::mem::replace(&mut self.body, self.run.pop_front()?);
        let first = Self {
            body,
            parents: self.parents.clone(),
            schema: self.schema.clone(),
            run: Run::default(),
            ..*self
        };
        self.position.number += 1;
        Some(first)
    }
}

/// Omits most of the body, because the model hashes this text.
#[cfg(test)]
impl core::fmt::Debug for Incoming {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "{:?} {:?}", self.position, self.body.first())
    }
}

impl Inboxes {
    pub(crate) fn open(&mut self, id: u64, topics: &[TopicId], options: SubscribeOptions, window: u64) {
        for topic in topics {
            self.by_topic.entry(topic.raw()).or_default().push(id);
        }
        self.all.insert(id, InboxQueue::new(topics, options, window));
        self.encoded_groups = None;
    }

    /// Removes an inbox, and returns its topics.
    pub(crate) fn close(&mut self, id: u64) -> (Vec<TopicId>, Usage) {
        let Some(inbox) = self.all.remove(&id) else { return (Vec::new(), Usage::default()) };
        self.encoded_groups = None;
        for (source, last) in inbox.messages.ledger.received() {
            self.on_unsubscribed(source, last);
        }
        for topic in &inbox.topics {
            let Some(inboxes) = self.by_topic.get_mut(&topic.raw()) else { continue };
            inboxes.retain(|&other| other != id);
            if inboxes.is_empty() {
                self.by_topic.remove(&topic.raw());
            }
        }
        (inbox.topics, inbox.options.usage())
    }

    /// Records the last message of a source that no inbox waits for, so that a later inbox does not count it as lost.
    pub(crate) fn on_unsubscribed(&mut self, source: Source, last: Position) {
        if self.unsubscribed.len() >= UNSUBSCRIBED_MAX {
            self.unsubscribed.clear();
        }
        let known = self.unsubscribed.entry((source, last.process.epoch())).or_default();
        *known = last.number.max(*known);
    }

    pub(crate) fn encoded_groups(&mut self) -> Bytes {
        let topics = self.all.values().map(|inbox| inbox.topics.as_slice());
        self.encoded_groups.get_or_insert_with(|| Groups::of(topics).encode()).clone()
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

    /// Returns the schema that an inbox decodes for a topic, which may be below the one that it has subscribed to.
    pub(crate) fn schema(&self, id: u64, topic: TopicKey) -> Option<&'static Schema> {
        let topics = &self.all.get(&id)?.topics;
        topics.iter().find(|own| own.raw() == topic).or(topics.first())?.schema()
    }

    pub(crate) fn replays(&self, id: u64) -> bool {
        self.all.get(&id).is_some_and(|inbox| inbox.options.replay)
    }

    /// Returns the inbox for a request, which is for the first of `topics` that has one. The latest inbox takes over
    /// from earlier ones.
    pub(crate) fn serving(&self, mut topics: impl Iterator<Item = TopicKey>) -> Option<u64> {
        let serves = |id: &&u64| self.all.get(id).is_some_and(|inbox| inbox.options.serves);
        topics.find_map(|topic| self.by_topic.get(&topic)?.iter().rev().find(serves).copied())
    }

    /// Returns the inboxes of these topics, without duplicates. Return the list with [`recycle`](Self::recycle).
    pub(crate) fn subscribed_to(&mut self, topics: impl Iterator<Item = TopicKey>) -> Vec<u64> {
        let mut inboxes = core::mem::take(&mut self.buffer);
        for topic in topics {
            if let Some(ids) = self.by_topic.get(&topic) {
                inboxes.extend_from_slice(ids);
            }
        }
        inboxes.sort_unstable();
        inboxes.dedup();
        inboxes
    }

    /// Like [`subscribed_to`](Self::subscribed_to), for a message that is not a broadcast. It runs as a request at most
    /// once, and only if no other inbox receives it. Also returns the services with backpressure that it bypasses.
    pub(crate) fn receiving(
        &mut self,
        topics: impl Iterator<Item = TopicKey> + Clone,
    ) -> (Vec<u64>, Vec<u64>) {
        let mut inboxes = self.subscribed_to(topics.clone());
        let mut bypassed = Vec::new();
        if inboxes.len() > 1 {
            let waits = |id: &u64| {
                self.all.get(id).is_some_and(|it| it.runs_messages() && it.options.has_backpressure())
            };
            bypassed.extend(inboxes.iter().copied().filter(waits));
            inboxes.retain(|id| self.all.get(id).is_some_and(|inbox| !inbox.runs_messages()));
            if inboxes.is_empty() {
                inboxes.extend(self.serving(topics));
                bypassed.retain(|id| !inboxes.contains(id));
            }
        }
        (inboxes, bypassed)
    }

    /// Counts a message as read by a service that does not get it. Its sender would otherwise wait for that service.
    pub(crate) fn bypass(&mut self, now: Instant, id: u64, message: &Incoming) {
        if let Some(inbox) = self.all.get_mut(&id) {
            inbox.messages.bypass(now, message);
        }
    }

    pub(crate) fn recycle(&mut self, mut inboxes: Vec<u64>) {
        inboxes.clear();
        self.buffer = inboxes;
    }

    /// Opens a series at the first message that was sent to this member. An inbox without the series starts at the
    /// position of the others, including closed ones.
    pub(crate) fn start_series(
        &mut self,
        now: Instant,
        inboxes: &[u64],
        source: Source,
        parents: &[u8],
        first: Position,
    ) {
        let mut start = first.back(1);
        if let Some(&last) = self.unsubscribed.get(&(source, first.process.epoch())) {
            start.number = start.number.max(last);
        }
        for inbox in inboxes.iter().filter_map(|inbox| self.all.get(inbox)) {
            if let Some(series) = inbox.messages.ledger.series(source).and_then(|all| all.of(first.process)) {
                start.number = start.number.max(series.received().number);
            }
        }
        for inbox in inboxes {
            if let Some(inbox) = self.all.get_mut(inbox) {
                inbox.messages.ledger.open(now, source, parents, start);
            }
        }
    }

    /// Records that a sender has not used the numbers of a series between the last one that was received and `base`.
    pub(crate) fn skip_to(&mut self, inboxes: &[u64], source: Source, base: Position) {
        for inbox in inboxes {
            if let Some(inbox) = self.all.get_mut(inbox) {
                inbox.messages.ledger.skip_to(source, base);
            }
        }
    }

    /// Returns whether an inbox that counts a source would still deliver the message at this position.
    pub(crate) fn lacks(&self, source: Source, position: Position) -> bool {
        let mut all = self.all.values().filter_map(|inbox| inbox.messages.ledger.series(source));
        all.any(|series| position.follows(series.current().received()))
    }

    /// Counts messages before this one as lost if it is the first one of its series in an inbox.
    pub(crate) fn start_after_loss(&mut self, now: Instant, inboxes: &[u64], message: &Incoming, lost: u64) {
        let start = message.position.back(1).back(lost);
        for inbox in inboxes {
            if let Some(inbox) = self.all.get_mut(inbox) {
                inbox.messages.ledger.open(now, message.source, &message.parents, start);
            }
        }
    }
}
