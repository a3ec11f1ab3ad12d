//! The queue of one lane: which message is written next.
//!
//! Messages are divided into *flows*, which take turns. Each stream of the receiver has one, and so has each topic with a backlog of
//! calls. Every second frame starts with the messages that have no flow of their own:
//!
//! ```text
//!  shared     call · call ───────────────────┐
//!  job/       ████████████████████ · done ───┤
//!  ticks      tick · tick ───────────────────┼─► │ call call ██ │ tick tick ▓▓ │ ██████ │ ▓▓▓▓▓▓ │
//!  download   ▓▓▓▓▓▓▓▓▓▓▓▓ ──────────────────┘
//! ```
//!
//! Messages keep their order within a flow, so a [`FlowKey`] says which ones may overtake each other.
//!
//! The turns apply only to this queue. A message still waits behind the bytes that were already written to the socket, which
//! can take several round trips during TCP slow start.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::iter;

use swim_codec::CHUNK_OVERHEAD;

use super::budget::{Budget, Usage};
use super::flow::{Filling, Flow, Queued, Stop, TURN};
use super::packet::{Packet, Record};
use super::reassembly::INTERLEAVED_MAX;
use super::schemas::SessionSchemas;
use crate::payload::Payload;
use crate::subscriptions::Stream;
use crate::topic::{TopicId, TopicKey};

/// Number of queued bytes up to which all calls keep their common order: about what a socket buffers anyway.
const BACKLOG: usize = 256 * 1024;
/// Maximum number of topics with their own flow, and of backlogs beside which another topic is accepted.
const FLOWS_MAX: usize = 64;
/// Maximum number of topics whose share of a backlog is counted.
const SHARES_MAX: usize = 1_024;

#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Queue {
    /// The messages without a flow of their own.
    shared: Flow,
    /// In the order of their turns. None is empty.
    flows: VecDeque<(FlowKey, Flow)>,
    /// Bytes that each topic has added to `shared` during a backlog.
    shares: BTreeMap<TopicKey, usize>,
    /// Version of the peer's topics by which the streams are sorted.
    sorted_for: u64,
    is_shared_first: bool,
    /// Grants, and abandons of partly sent messages. They precede all messages.
    notices: Vec<Record>,
}

/// The messages of a flow.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
enum FlowKey {
    /// Messages without a response.
    Stream(Stream),
    /// The calls on a topic, or all broadcasts or key-values, once they have a large share of a backlog.
    Topic(TopicKey),
}

/// Queries.
impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.shared.messages().is_empty() && self.flows.is_empty()
    }

    #[inline]
    pub(super) fn usage(&self) -> Usage {
        // Here and below, the usual case without a backlog comes first: it runs for each message.
        if self.flows.is_empty() {
            return self.shared.usage();
        }
        self.all().map(Flow::usage).fold(Usage::default(), Usage::plus)
    }

    /// Returns the bytes of a budget that count against a message on this topic: all but the largest backlog of another topic.
    #[inline]
    pub(super) fn bytes_for(&self, budget: Budget, topic: TopicKey) -> usize {
        if self.flows.is_empty() {
            return self.shared.usage()[budget];
        }
        let others = self.backlogs(budget).filter(|&(other, _)| other != topic);
        self.usage()[budget] - others.map(|(_, bytes)| bytes).max().unwrap_or(0)
    }

    /// Returns whether a message is accepted whatever the backlogs of other topics hold.
    pub(super) fn has_reserve(&self, budget: Budget, topic: TopicKey, size: usize) -> bool {
        let rest = self.usage()[budget] - self.backlogs(budget).map(|(_, bytes)| bytes).sum::<usize>();
        rest + size <= BACKLOG
            && self.backlogs(budget).all(|(other, _)| other != topic)
            && self.backlogs(budget).count() <= FLOWS_MAX
    }

    pub(super) fn stream(&self, stream: Stream) -> Option<&Flow> {
        self.position(FlowKey::Stream(stream)).map(|at| &self.flows[at].1)
    }

    fn backlogs(&self, budget: Budget) -> impl Iterator<Item = (TopicKey, usize)> {
        self.flows.iter().filter_map(move |(key, flow)| match *key {
            FlowKey::Topic(topic) if flow.usage()[budget] > TURN => Some((topic, flow.usage()[budget])),
            _ => None,
        })
    }

    /// Returns the messages, those of each flow in their order.
    pub(super) fn messages(&self) -> impl Iterator<Item = &Queued> {
        self.all().flat_map(Flow::messages)
    }

    /// Returns whether it has a message, a grant or an abandon.
    pub(super) fn has_records(&self) -> bool {
        !self.is_empty() || !self.notices.is_empty()
    }

    pub(super) fn has_request(&self, call: u32) -> bool {
        self.all().any(|flow| flow.request_position(call).is_some())
    }

    /// Returns whether [`fill`](Self::fill) would write anything to an empty frame.
    pub(super) fn can_write(&self) -> bool {
        if self.flows.is_empty() && self.shared.partial.is_none() {
            return !self.shared.messages().is_empty() || !self.notices.is_empty();
        }
        let can_write = |flow: &Flow| match (flow.partial, flow.messages().front()) {
            (Some(partial), _) => partial.sent < partial.allowed,
            (None, Some(first)) => first.record_len() <= TURN || self.starts_left() > 0,
            (None, None) => false,
        };
        self.all().any(can_write) || !self.notices.is_empty()
    }

    fn starts_left(&self) -> usize {
        let others = self.flows.iter().filter(|(_, flow)| flow.partial.is_some()).count();
        INTERLEAVED_MAX.saturating_sub(others + usize::from(self.shared.partial.is_some()))
    }

    fn all(&self) -> impl Iterator<Item = &Flow> {
        iter::once(&self.shared).chain(self.flows.iter().map(|(_, flow)| flow))
    }
}

/// The flow of each message.
impl Queue {
    /// Queues something other than a message without a response.
    pub(super) fn push(&mut self, queued: Queued) {
        let (topic, len) = (queued.payload.topic, queued.payload.size());
        if let Some(at) = self.position(FlowKey::Topic(topic)) {
            return self.flows[at].1.push_back(queued);
        }
        self.shared.push_back(queued);
        if self.flows.is_empty() && self.shared.usage().total().max(len) <= BACKLOG {
            return;
        }
        if self.shares.len() >= SHARES_MAX {
            self.shares.clear();
        }
        let share = self.shares.entry(topic).or_default();
        *share = share.saturating_add(len);
        if *share > TURN
            && self.flows.iter().filter(|(key, _)| matches!(key, FlowKey::Topic(_))).count() < FLOWS_MAX
        {
            self.split_off(topic);
        }
    }

    /// Moves the calls on a topic from `shared` to a new flow.
    fn split_off(&mut self, topic: TopicKey) {
        let matches = |queued: &Queued| queued.payload.topic == topic;
        let (mut own, mut taken) = (Flow::default(), Vec::new());
        if let Some((first, partial)) = self.shared.take_partial(matches) {
            own.partial = Some(partial);
            taken.push(first);
        }
        self.shared.take_unsent(matches, &mut taken);
        for queued in taken {
            own.push_back(queued);
        }
        self.flows.push_back((FlowKey::Topic(topic), own));
    }

    /// Returns the flow of a stream, and adds it if there is none. The caller must queue a message there.
    pub(super) fn stream_mut(&mut self, stream: Stream) -> &mut Flow {
        let at = self.position(FlowKey::Stream(stream)).unwrap_or_else(|| {
            self.flows.push_back((FlowKey::Stream(stream), Flow::default()));
            self.flows.len() - 1
        });
        &mut self.flows[at].1
    }

    /// Sorts the unsent messages into the streams of this version of the peer's topics, in their original order.
    #[inline]
    pub(super) fn sort(&mut self, version: u64, stream_of: impl Fn(&TopicId) -> Stream) {
        if core::mem::replace(&mut self.sorted_for, version) != version && !self.flows.is_empty() {
            self.sort_again(&|queued| {
                queued.payload.subject.as_ref().map_or(Stream::UNLISTED, |it| stream_of(&it.topic))
            });
        }
    }

    #[cold]
    fn sort_again(&mut self, stream_of: &dyn Fn(&Queued) -> Stream) {
        let matches = |queued: &Queued| queued.budget == Budget::Streams;
        let mut all = Vec::new();
        self.update_flows(|flow, _| {
            let mut unsent = Vec::new();
            all.extend(flow.take_partial(matches).map(|(queued, partial)| (queued, Some(partial))));
            flow.take_unsent(matches, &mut unsent);
            all.extend(unsent.into_iter().map(|queued| (queued, None)));
        });
        all.sort_by_key(|(queued, _)| queued.ticket);
        for (queued, partial) in all {
            let flow = self.stream_mut(stream_of(&queued));
            let is_first = flow.messages().is_empty();
            flow.push_back(queued);
            if is_first {
                flow.partial = partial;
            } else {
                // It starts again in its place.
                self.notices.extend(partial.map(|partial| Record::Abandon(partial.id)));
            }
        }
    }

    fn position(&self, key: FlowKey) -> Option<usize> {
        self.flows.iter().position(|(other, _)| *other == key)
    }
}

/// Removing messages.
impl Queue {
    pub(super) fn remove_request(&mut self, call: u32) -> bool {
        let mut is_removed = false;
        self.update_flows(|flow, notices| {
            if let Some(at) = flow.request_position(call) {
                is_removed = flow.remove(at, notices).is_some();
            }
        });
        is_removed
    }

    /// Removes and returns the messages that match.
    pub(super) fn take_where(&mut self, matches: impl Fn(&Payload) -> bool) -> Vec<Payload> {
        let is_match = |queued: &Queued| matches(&queued.payload);
        let mut taken = Vec::new();
        self.update_flows(|flow, notices| {
            if flow.messages().front().is_some_and(is_match) {
                taken.extend(flow.remove(0, notices));
            }
            flow.take_unsent(is_match, &mut taken);
        });
        taken.into_iter().map(|queued| queued.payload).collect()
    }

    /// Prepares for a new session, which has no part of any message.
    pub(super) fn restart(&mut self) {
        self.update_flows(|flow, _| flow.partial = None);
        self.notices.clear();
    }

    /// Lets the peer send the rest of its long message. Drops the grants for those that it has abandoned, which bounds their number.
    pub(super) fn grant(&mut self, id: u32, is_incomplete: impl Fn(u32) -> bool) {
        self.notices.retain(
            |notice| !matches!(*notice, Record::Grant(other) if other == id || !is_incomplete(other)),
        );
        self.notices.push(Record::Grant(id));
    }

    /// Allows the rest of a long message.
    pub(super) fn on_grant(&mut self, id: u32) {
        self.update_flows(|flow, _| {
            if let Some(partial) = flow.partial.as_mut().filter(|partial| partial.id == id) {
                partial.allowed = usize::MAX;
            }
        });
    }

    fn update_flows(&mut self, mut update: impl FnMut(&mut Flow, &mut Vec<Record>)) {
        update(&mut self.shared, &mut self.notices);
        self.flows.retain_mut(|(_, flow)| {
            update(flow, &mut self.notices);
            !flow.messages().is_empty()
        });
    }

    pub(super) fn into_messages(self) -> Vec<Queued> {
        let mut all = Vec::from(self.shared.into_messages());
        all.extend(self.flows.into_iter().flat_map(|(_, flow)| flow.into_messages()));
        all
    }
}

/// Packets.
impl Queue {
    /// Moves as many records into a packet as fit. `last_id` is that of the last message that was sent in chunks.
    pub(super) fn fill(&mut self, last_id: &mut u32, schemas: &mut SessionSchemas, packet: &mut Packet) {
        // First, so that the peer has room for the messages that take their place.
        if !self.notices.is_empty() {
            let fitting = self.notices.len().min(packet.remaining() / CHUNK_OVERHEAD);
            self.notices.drain(..fitting).for_each(|notice| packet.push(notice));
        }
        let filling = &mut Filling { packet, schemas, starts: self.starts_left(), last_id };
        let Self { shared, flows, is_shared_first, .. } = self;

        *is_shared_first = !*is_shared_first && !flows.is_empty();
        let mut is_full = *is_shared_first && shared.fill(filling) == Stop::PacketFull;
        let mut blocked = 0;
        while !is_full
            && blocked < flows.len()
            && let Some((key, mut flow)) = flows.pop_front()
        {
            let stop = flow.fill(filling);
            is_full = stop == Stop::PacketFull;
            blocked = if stop == Stop::Blocked { blocked + 1 } else { 0 };
            if !flow.messages().is_empty() {
                flows.push_back((key, flow));
            }
        }
        while !is_full && shared.fill(filling) == Stop::Yielded {}
        if self.shared.messages().is_empty() && !self.shares.is_empty() {
            self.shares.clear();
        }
    }
}
