//! A flow: queued messages that are written first in, first out, whole or in parts.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;
use swim_codec::{CHUNK_OVERHEAD, PAYLOAD_OVERHEAD};
use swim_core::MemberId;

use super::budget::{Budget, Usage};
use super::in_flight::Ticket;
use super::packet::{Packet, Record};
use super::reassembly::UNGRANTED_MAX;
use crate::header::{Cargo, HEADER_MAX, Header, Path, Payload, Received};
use crate::message::Run;
use crate::topic::TopicKey;

/// Length of a message that fits an empty frame, in bytes. A topic with more has a backlog of its own.
pub(super) const TURN: usize = 60 * 1024;
/// Messages shorter than this, in bytes, are not divided: they wait for the next packet.
const CHUNKED_MIN: usize = 4 * 1024;
/// Minimum room for a first chunk, in bytes. A receiver that discards the message needs its header and ids.
const FIRST_CHUNK_MIN: usize = 512;
/// Maximum size of a credit that is kept in one frame with its request, in bytes. With [`TURN`], it fits an empty frame.
const CREDIT_MAX: usize = 2 * 1024;

/// Messages that are written first in, first out.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Flow {
    messages: VecDeque<Queued>,
    usage: Usage,
    /// Set while the first message is partly sent.
    pub(super) partial: Option<Partial>,
    /// `None` in the flow that a lane uses without a backlog, where they would only cost time.
    topics: Option<Topics>,
}

/// The bytes of each topic in a flow, by budget.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
struct Topics {
    bytes: BTreeMap<(Budget, TopicKey), usize>,
    /// Those with more than [`TURN`]. They are few, whereas each message may have another topic.
    large: BTreeSet<(Budget, TopicKey)>,
    /// Topic and length of the longest message so far. It counts after it is written, because those behind it are still queued.
    longest: (TopicKey, usize),
}

#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct Partial {
    pub(super) id: u32,
    pub(super) sent: usize,
    /// Number of bytes that may be sent.
    pub(super) allowed: usize,
}

/// The messages that may still be started in parts, while a frame is filled.
pub(super) struct Starts<'a> {
    pub(super) left: usize,
    pub(super) last_id: &'a mut u32,
}

/// Why a flow has stopped to write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Empty,
    PacketFull,
    /// It has completed a message in parts, so another flow may start one.
    Yielded,
    /// It waits for a grant, or until another flow has completed a message.
    Blocked,
}

#[derive(Clone)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct Queued {
    pub(super) content: Content,
    pub(super) ticket: Ticket,
    pub(super) budget: Budget,
}

#[derive(Clone)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum Content {
    One(Payload),
    Long(Payload),
    /// Encoded messages that are written in one frame.
    Run(TopicKey, Run),
}

impl Queued {
    /// Returns at least the length on the wire, in bytes. A long message has its own limit, and counts only its header.
    pub(super) fn size(&self) -> usize {
        match &self.content {
            Content::One(payload) => payload.size(),
            Content::Long(_) => HEADER_MAX,
            Content::Run(_, run) => run.total_len() + run.len() * PAYLOAD_OVERHEAD,
        }
    }

    /// Returns the number of messages, and of their bytes in memory.
    pub(super) fn count_and_len(&self) -> (u64, usize) {
        match &self.content {
            Content::One(payload) | Content::Long(payload) => (1, payload.size()),
            Content::Run(_, run) => (run.len() as u64, run.total_len()),
        }
    }

    pub(super) fn payload(&self) -> Option<&Payload> {
        if let Content::One(payload) | Content::Long(payload) = &self.content { Some(payload) } else { None }
    }

    pub(super) fn cargo(&self) -> Cargo {
        // Only published messages form a run.
        self.payload().map_or(Cargo::Message, |payload| payload.cargo)
    }

    pub(super) fn topic(&self) -> TopicKey {
        match &self.content {
            Content::One(payload) | Content::Long(payload) => payload.topic,
            Content::Run(topic, _) => *topic,
        }
    }

    /// See [`Payload::path`].
    pub(super) fn path(&self) -> Option<Path> {
        self.payload().map_or(Some(Path::Direct), Payload::path)
    }

    /// Returns the encoded parent topics. All messages of a run have the same.
    pub(super) fn parents(&self) -> Bytes {
        match &self.content {
            Content::One(payload) | Content::Long(payload) => payload.ids.clone(),
            Content::Run(_, run) => {
                run.iter().next().and_then(decode).map(|first| first.ids.clone()).unwrap_or_default()
            }
        }
    }

    /// Returns the number of bytes that it takes in a packet, if it is written whole.
    #[inline]
    pub(super) fn record_len(&self) -> usize {
        match &self.content {
            Content::One(payload) | Content::Long(payload) => payload.encoded_len() + PAYLOAD_OVERHEAD,
            Content::Run(..) => self.size(),
        }
    }
}

fn is_credit(payload: &Payload, call: u32) -> bool {
    matches!(payload.inner_header(), Some(Header::Credit { call: other, .. }) if other == call)
}

/// Decodes a message of a run.
fn decode(bytes: &[u8]) -> Option<Payload> {
    // A payload has no sender, so any will do.
    let sender = MemberId::from_bytes([0; 8]);
    let received = Received::decode(sender, bytes, |from, to| Bytes::copy_from_slice(&bytes[from..to]))?;
    Some(received.to_payload())
}

impl Topics {
    fn add(&mut self, queued: &Queued) {
        let key = (queued.budget, queued.topic());
        let bytes = self.bytes.entry(key).or_default();
        *bytes += queued.size();
        if *bytes > TURN {
            self.large.insert(key);
        }
        let len = queued.count_and_len().1;
        if len > self.longest.1 {
            self.longest = (queued.topic(), len);
        }
    }

    fn subtract(&mut self, queued: &Queued) {
        let key = (queued.budget, queued.topic());
        let Some(bytes) = self.bytes.get_mut(&key) else {
            return violated!("each queued message is counted");
        };
        *bytes -= queued.size();
        if *bytes <= TURN {
            self.large.remove(&key);
        }
        if *bytes == 0 {
            self.bytes.remove(&key);
        }
    }
}

impl Starts<'_> {
    fn next(&mut self) -> Option<Partial> {
        self.left = self.left.checked_sub(1)?;
        *self.last_id = self.last_id.wrapping_add(1);
        Some(Partial { id: *self.last_id, sent: 0, allowed: UNGRANTED_MAX })
    }
}

/// Queries.
impl Flow {
    pub(super) fn messages(&self) -> &VecDeque<Queued> {
        &self.messages
    }

    pub(super) fn usage(&self) -> Usage {
        self.usage
    }

    /// Returns whether it has one of [`Budget::Messages`] on this topic; `false` unless it [counts topics](Self::counting_topics).
    pub(super) fn has_topic(&self, topic: TopicKey) -> bool {
        self.topics.as_ref().is_some_and(|topics| topics.bytes.contains_key(&(Budget::Messages, topic)))
    }

    pub(super) fn count_topics(&self) -> usize {
        self.topics.as_ref().map_or(0, |topics| topics.bytes.len())
    }

    /// Returns the length of the longest message on another topic that this topic has shared the flow with.
    pub(super) fn longest_beside(&self, topic: TopicKey) -> usize {
        match &self.topics {
            Some(Topics { longest: (other, len), .. }) if *other != topic && self.has_topic(topic) => *len,
            _ => 0,
        }
    }

    /// Returns the topics with more than [`TURN`] bytes of a budget, and those bytes.
    pub(super) fn backlogs(&self, budget: Budget) -> impl Iterator<Item = (TopicKey, usize)> {
        self.topics.iter().flat_map(move |topics| {
            let large = topics.large.iter().filter(move |(other, _)| *other == budget);
            large.map(|key| (key.1, topics.bytes[key]))
        })
    }

    pub(super) fn request_position(&self, call: u32) -> Option<usize> {
        let is_request = |queued: &Queued| queued.payload().and_then(Payload::request) == Some(call);
        self.messages.iter().position(is_request)
    }
}

/// Adding, removing and writing messages.
impl Flow {
    /// Returns an empty flow that knows the bytes of each topic.
    pub(super) fn counting_topics() -> Self {
        Self { topics: Some(Topics::default()), ..Self::default() }
    }

    pub(super) fn push_back(&mut self, queued: Queued) {
        self.add(&queued);
        self.messages.push_back(queued);
    }

    pub(super) fn push_front(&mut self, queued: Queued) {
        self.add(&queued);
        self.messages.push_front(queued);
    }

    /// Queues a message before all of which nothing was sent yet.
    pub(super) fn push_ahead(&mut self, queued: Queued) {
        self.add(&queued);
        self.messages.insert(usize::from(self.partial.is_some()), queued);
    }

    fn pop(&mut self) -> Option<Queued> {
        self.partial = None;
        let queued = self.messages.pop_front()?;
        self.subtract(&queued);
        Some(queued)
    }

    pub(super) fn remove(&mut self, at: usize, notices: &mut Vec<Record>) -> Option<Queued> {
        if at == 0 {
            notices.extend(self.partial.take().map(|partial| Record::Abandon(partial.id)));
        }
        let queued = self.messages.remove(at)?;
        self.subtract(&queued);
        Some(queued)
    }

    /// Removes the first message if it is partly sent and matches, so that another flow can continue it.
    pub(super) fn take_partial(&mut self, matches: impl Fn(&Queued) -> bool) -> Option<(Queued, Partial)> {
        let partial = self.partial.filter(|_| self.messages.front().is_some_and(matches))?;
        Some((self.pop()?, partial))
    }

    /// Moves the messages that match to `taken`, except for one that is partly sent.
    pub(super) fn take_unsent(&mut self, matches: impl Fn(&Queued) -> bool, taken: &mut Vec<Queued>) {
        for (at, queued) in mem::take(&mut self.messages).into_iter().enumerate() {
            let is_partial = at == 0 && self.partial.is_some();
            if !is_partial && matches(&queued) {
                self.subtract(&queued);
                taken.push(queued);
            } else {
                self.messages.push_back(queued);
            }
        }
    }

    pub(super) fn into_messages(self) -> VecDeque<Queued> {
        self.messages
    }

    fn add(&mut self, queued: &Queued) {
        self.usage[queued.budget] += queued.size();
        if let Some(topics) = &mut self.topics {
            topics.add(queued);
        }
    }

    fn subtract(&mut self, queued: &Queued) {
        self.usage[queued.budget] -= queued.size();
        if let Some(topics) = &mut self.topics {
            topics.subtract(queued);
        }
    }

    /// Returns the bytes that a frame needs for the first credit of the first message; 0 unless that is a request with one.
    ///
    /// Both end in the same frame. A handler that starts between them would take its caller for one without flow control.
    #[inline]
    fn credit_behind(&self, first: &Queued) -> usize {
        let Some(call) = first.payload().and_then(Payload::request) else { return 0 };
        match self.messages.get(1).and_then(Queued::payload) {
            Some(next) if is_credit(next, call) && next.size() <= CREDIT_MAX => {
                next.size() + PAYLOAD_OVERHEAD
            }
            _ => 0,
        }
    }

    /// Moves as many messages or chunks into a packet as fit.
    pub(super) fn fill(&mut self, starts: &mut Starts<'_>, packet: &mut Packet) -> Stop {
        while let Some(first) = self.messages.front() {
            let (len, credit) = (first.record_len(), self.credit_behind(first));
            if self.partial.is_none() && len + credit <= packet.remaining() {
                self.pop_into(packet);
                continue;
            }
            let total = len - PAYLOAD_OVERHEAD;
            let room = packet.remaining().saturating_sub(CHUNK_OVERHEAD + credit);
            let Partial { id, sent, allowed } = match self.partial {
                Some(partial) if partial.sent == partial.allowed => return Stop::Blocked,
                Some(_) if room == 0 => return Stop::PacketFull,
                Some(partial) => partial,
                None if first.payload().is_none() || total < CHUNKED_MIN || room < FIRST_CHUNK_MIN => {
                    return Stop::PacketFull;
                }
                None => match starts.next() {
                    Some(partial) => partial,
                    None => return Stop::Blocked,
                },
            };
            let to = total.min(allowed).min(sent + room);
            packet.push(Record::Chunk { message: first.clone(), id, from: sent, to });
            self.partial = Some(Partial { id, sent: to, allowed });
            if to == total {
                starts.left += 1;
                self.pop();
                if credit > 0 {
                    self.pop_into(packet);
                }
                return Stop::Yielded;
            }
        }
        Stop::Empty
    }

    #[inline]
    fn pop_into(&mut self, packet: &mut Packet) {
        if let Some(message) = self.pop() {
            packet.push(Record::Whole(message));
        }
    }
}
