//! Inboxes: their options, and the delivery of messages to those of a topic.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use crate::config::WINDOW;
use crate::groups::Groups;
use crate::header::{Header, Intent, Received, SeqNo};
use crate::inbox::queue::Read;
use crate::message::{Run, Stamp};
use crate::schema::{Schema, SenderSchema};
use crate::subscriptions::Usage;
use crate::topic::{TopicId, TopicKey};

mod options;
mod progress;
mod queue;

pub use self::options::{SubscribeOptions, WhenFull};
pub(crate) use self::queue::{InboxQueue, READ_INTERVAL};

/// Number of senders with unreported reads at which all are reported, so that departed ones are forgotten.
const UNREPORTED_MAX: usize = 4_096;

/// All inboxes of this member.
#[derive(Default)]
pub(crate) struct Inboxes {
    all: BTreeMap<u64, InboxQueue>,
    by_topic: BTreeMap<TopicKey, Vec<u64>>,
    /// Reused by [`Inboxes::subscribed_to`], so that a received message needs no allocation.
    buffer: Vec<u64>,
    /// For each sender, over all inboxes and topics: it may have one window for many of them.
    unreported: BTreeMap<MemberId, Unreported>,
    /// Cached until an inbox opens or closes, because any member can request them at any rate.
    encoded_groups: Option<Bytes>,
}

/// Messages that were read since the last `Read` messages to their sender.
#[derive(Default)]
struct Unreported {
    bytes: u64,
    /// Number of the last one on each topic.
    topics: BTreeMap<TopicKey, u64>,
}

/// The messages of one sender on one topic to the same receivers. They are numbered, so that gaps show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Series {
    pub(crate) from: MemberId,
    pub(crate) topic: TopicKey,
    pub(crate) to: Audience,
}

impl Series {
    /// Returns the series and the number of a message without a response.
    pub(crate) fn of(received: &Received) -> Option<(Self, SeqNo)> {
        let Header::Tell { topic, number, .. } = received.header else { return None };
        let (to, number) = match received.unicast_seq_no() {
            Some(number) => (Audience::One, number),
            None => (Audience::Subscribers, number),
        };
        Some((Self { from: received.from, topic, to }, number))
    }
}

/// The receivers of a [`Series`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Audience {
    Subscribers,
    /// This member alone.
    One,
    /// All members, for broadcasts of the sender in this epoch. Those of an earlier epoch may arrive later.
    All(u64),
}

/// A received message, for any number of inboxes.
#[derive(Clone, Debug)]
pub(crate) struct Incoming {
    pub(crate) series: Series,
    /// With a count of 0 if the message is not numbered.
    pub(crate) number: SeqNo,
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
        self.number.count += 1;
        Some(first)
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
        for topic in &inbox.topics {
            let Some(inboxes) = self.by_topic.get_mut(&topic.raw()) else { continue };
            inboxes.retain(|&other| other != id);
            if inboxes.is_empty() {
                self.by_topic.remove(&topic.raw());
            }
        }
        (inbox.topics, inbox.options.usage())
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
    /// once, and only if no other inbox receives it.
    pub(crate) fn receiving(&mut self, topics: impl Iterator<Item = TopicKey> + Clone) -> Vec<u64> {
        let mut inboxes = self.subscribed_to(topics.clone());
        if inboxes.len() > 1 {
            inboxes.retain(|id| self.all.get(id).is_some_and(|inbox| !inbox.runs_messages()));
            if inboxes.is_empty() {
                inboxes.extend(self.serving(topics));
            }
        }
        inboxes
    }

    pub(crate) fn recycle(&mut self, mut inboxes: Vec<u64>) {
        inboxes.clear();
        self.buffer = inboxes;
    }

    /// Starts a series at the first message that was sent to this member. An inbox without the series starts at the
    /// position of the others.
    pub(crate) fn start_series(&mut self, inboxes: &[u64], series: Series, parents: &[u8], first: SeqNo) {
        let progress = inboxes.iter().filter_map(|inbox| self.all.get(inbox)?.progress.get(&series));
        let received =
            progress.map(|progress| progress.received).filter(|received| received.epoch == first.epoch);
        let received = received.map(|received| received.count).max().unwrap_or(0);
        let start = SeqNo { count: received.max(first.count.saturating_sub(1)), ..first };
        for inbox in inboxes {
            if let Some(progress) =
                self.all.get_mut(inbox).map(|inbox| inbox.progress_of(series, parents, start))
                && progress.received.epoch != start.epoch
                && start.follows(progress.received)
            {
                progress.start = start;
            }
        }
    }

    /// Records that a sender has not used the numbers of a series between the last one that was received and `base`.
    pub(crate) fn skip_to(&mut self, inboxes: &[u64], series: Series, base: SeqNo) {
        for inbox in inboxes {
            if let Some(progress) = self.all.get_mut(inbox).and_then(|inbox| inbox.progress.get_mut(&series))
            {
                progress.skip_to(base);
            }
        }
    }

    /// Returns whether an inbox that counts a series has not received the message with this number.
    pub(crate) fn lacks(&self, series: Series, number: SeqNo) -> bool {
        let mut progress = self.all.values().filter_map(|inbox| inbox.progress.get(&series));
        progress.any(|progress| number.follows(progress.received))
    }

    /// Counts messages before this one as lost if it is the first one of its series in an inbox.
    pub(crate) fn start_after_loss(&mut self, inboxes: &[u64], message: &Incoming, lost: u64) {
        let Incoming { series, number, ref parents, .. } = *message;
        let count = number.count.saturating_sub(1);
        let start = SeqNo { count: count - lost.min(count), ..number };
        for inbox in inboxes {
            if let Some(inbox) = self.all.get_mut(inbox) {
                inbox.progress_of(series, parents, start);
            }
        }
    }
}

/// Flow control: senders learn how far their messages were read.
impl Inboxes {
    pub(crate) fn with_backpressure(&self) -> impl Iterator<Item = &InboxQueue> {
        self.all.values().filter(|inbox| inbox.options.has_backpressure())
    }

    /// Returns the last message that all inboxes with backpressure have read; `None` if they have received none.
    pub(crate) fn read_up_to(&self, from: MemberId, topic: TopicKey) -> Option<u64> {
        let series = Series { from, topic, to: Audience::Subscribers };
        let progress = self.with_backpressure().filter_map(|inbox| inbox.progress.get(&series));
        progress.map(|progress| progress.read.count).min()
    }

    /// Returns the topics on which a sender may wait for this member.
    pub(crate) fn topics_read_from(&self, from: MemberId) -> BTreeSet<TopicKey> {
        let series = self.with_backpressure().flat_map(InboxQueue::recent_series);
        let published = series.filter(|series| series.from == from && series.to == Audience::Subscribers);
        published.map(|series| series.topic).collect()
    }

    /// Returns the `Read` messages that are due after an inbox was read: sender, topic, and the last number read there.
    pub(crate) fn take_due_reads(&mut self, id: u64, now: Instant) -> Vec<(MemberId, TopicKey, u64)> {
        let Some(inbox) = self.all.get_mut(&id) else {
            violated!("only an open inbox has due reads");
            return Vec::new();
        };
        let mut due = Vec::new();
        let mut report = |from, unreported: Unreported| {
            due.extend(unreported.topics.into_iter().map(|(topic, number)| (from, topic, number)));
        };
        for Read { from, topic, number, bytes } in inbox.reads.drain(..) {
            let unreported = self.unreported.entry(from).or_default();
            unreported.bytes += bytes;
            unreported.topics.insert(topic, number);
            if unreported.bytes >= WINDOW / 2 {
                report(from, self.unreported.remove(&from).unwrap_or_default());
            }
        }
        if self.unreported.len() >= UNREPORTED_MAX {
            for (from, unreported) in core::mem::take(&mut self.unreported) {
                report(from, unreported);
            }
        }
        for (from, topic, number) in inbox.take_periodic_reads(now) {
            // Not if another inbox is behind this one: the sender waits for that one, which may not be read at all.
            if self.read_up_to(from, topic) == Some(number) {
                due.push((from, topic, number));
            }
        }
        due
    }
}
