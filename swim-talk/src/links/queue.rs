//! The queue of one lane: which message is written next.
//!
//! Messages are written in their order until there is a backlog. Then they are divided into *flows*, which take turns, and
//! every second frame starts with the messages that have no flow of their own:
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
use core::time::Duration;

use swim_codec::CHUNK_OVERHEAD;
use swim_core::Instant;

use super::budget::{Budget, Usage};
use super::flow::{Content, Flow, Queued, Starts, Stop, TURN};
use super::in_flight::Ticket;
use super::packet::{Packet, Record};
use super::reassembly::INTERLEAVED_MAX;
use crate::groups::Groups;
use crate::header::{Header, Path, Payload, decode_topics};
use crate::topic::TopicKey;

/// Number of queued bytes up to which all topics keep their common order: about what a socket buffers anyway.
const BACKLOG: usize = 256 * 1024;
/// Maximum number of topics with their own flow, and of backlogs beside which another topic is accepted.
const FLOWS_MAX: usize = 64;
/// Maximum number of topics whose share of a backlog is counted.
const SHARES_MAX: usize = 1_024;
/// Minimum interval between two requests for the groups of the peer: about as long as a new subscription takes to be known.
const GROUPS_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Queue {
    /// The messages without a flow of their own. None of them is a message of the program while any of those has one.
    shared: Flow,
    /// In the order of their turns. None is empty.
    flows: VecDeque<(FlowKey, Flow)>,
    /// Bytes that each topic has added to `shared` during a backlog.
    shares: BTreeMap<TopicKey, usize>,
    /// Empty until the peer has sent them, so that all messages keep one order.
    groups: Groups,
    /// Time of the last request for them.
    groups_requested: Option<Instant>,
    is_shared_first: bool,
    /// Grants, and abandons of partly sent messages. They precede all messages.
    notices: Vec<Record>,
}

/// The messages of a flow.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
enum FlowKey {
    /// Messages of the program to one [group](Groups) of the peer, or to the topics whose group is unknown.
    Group(Option<u16>),
    /// Messages of programs that travel through a forwarder. The groups of their readers are unknown.
    Forwarded,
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

    /// Returns the length of the longest message that has held up those on this topic. That many bytes can pile up behind it
    /// although the link is fast enough for them.
    pub(super) fn held_up_by(&self, topic: TopicKey) -> usize {
        self.flows.iter().map(|(_, flow)| flow.longest_beside(topic)).max().unwrap_or(0)
    }

    fn backlogs(&self, budget: Budget) -> impl Iterator<Item = (TopicKey, usize)> {
        self.flows.iter().flat_map(move |(_, flow)| flow.backlogs(budget))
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
            (None, Some(first)) => first.count_and_len().1 <= TURN || self.starts_left() > 0,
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
    pub(super) fn push(&mut self, queued: Queued) {
        let len = queued.count_and_len().1;
        let fits = self.shared.usage().total() + len <= BACKLOG;
        if self.flows.is_empty() && fits {
            return self.shared.push_back(queued);
        }
        match queued.path() {
            Some(_) if self.is_grouped() => self.flow_of(&queued).push_back(queued),
            Some(_) if fits => self.shared.push_back(queued),
            Some(_) => {
                self.shared.push_back(queued);
                self.regroup();
            }
            None => self.push_by_topic(queued, len),
        }
    }

    /// Queues something other than a message of the program.
    fn push_by_topic(&mut self, queued: Queued, len: usize) {
        let topic = queued.topic();
        if let Some(at) = self.position(FlowKey::Topic(topic)) {
            return self.flows[at].1.push_back(queued);
        }
        self.shared.push_back(queued);
        if self.shares.len() >= SHARES_MAX {
            self.shares.clear();
        }
        let share = self.shares.entry(topic).or_default();
        *share = share.saturating_add(len);
        if *share > TURN && self.count_topic_flows() < FLOWS_MAX {
            self.split_off(topic);
        }
    }

    /// Moves the calls on a topic from `shared` to a new flow.
    fn split_off(&mut self, topic: TopicKey) {
        let matches = |queued: &Queued| queued.topic() == topic && queued.path().is_none();
        let (mut own, mut taken) = (Flow::counting_topics(), Vec::new());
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

    /// Moves all messages of the program to the flows of their groups.
    fn regroup(&mut self) {
        let matches = |queued: &Queued| queued.path().is_some();
        let (mut started, mut unsent) = (Vec::new(), Vec::new());
        self.update_flows(|flow, _| {
            started.extend(flow.take_partial(matches));
            flow.take_unsent(matches, &mut unsent);
        });
        // A flow continues one message.
        started.sort_by_key(|(queued, _)| queued.ticket);
        for (queued, partial) in started {
            let flow = self.flow_of(&queued);
            if flow.partial.is_none() {
                flow.partial = Some(partial);
                flow.push_back(queued);
            } else {
                self.notices.push(Record::Abandon(partial.id));
                unsent.push(queued);
            }
        }
        unsent.sort_by_key(|queued| queued.ticket);
        for queued in unsent {
            self.flow_of(&queued).push_back(queued);
        }
    }

    /// Returns the flow for a message of the program, and adds it if there is none.
    fn flow_of(&mut self, queued: &Queued) -> &mut Flow {
        let topic = queued.topic();
        let has_topic =
            |(key, flow): &&(FlowKey, Flow)| matches!(key, FlowKey::Group(_)) && flow.has_topic(topic);
        let header = queued.payload().map(|payload| payload.header);
        let key = if queued.path() == Some(Path::Forwarded) {
            FlowKey::Forwarded
        } else if let Some((key, _)) = self.flows.iter().find(has_topic) {
            // Also if its parents have changed since: a reader drops a message that a later one of its topic has overtaken.
            *key
        } else if let Some(Header::LastSeqNo { .. } | Header::LastUnicastSeqNo { .. }) = header {
            // It has no parents by which to find its group, and no message to follow.
            return &mut self.shared;
        } else {
            FlowKey::Group(self.groups.find(iter::once(topic).chain(decode_topics(&queued.parents()))))
        };
        let at = self.position(key).unwrap_or_else(|| {
            self.flows.push_back((key, Flow::counting_topics()));
            self.flows.len() - 1
        });
        &mut self.flows[at].1
    }

    /// Returns the flow of something other than a message of the program.
    fn flow_of_topic(&mut self, topic: TopicKey) -> &mut Flow {
        match self.position(FlowKey::Topic(topic)) {
            Some(at) => &mut self.flows[at].1,
            None => &mut self.shared,
        }
    }

    fn position(&self, key: FlowKey) -> Option<usize> {
        self.flows.iter().position(|(other, _)| *other == key)
    }

    fn count_topic_flows(&self) -> usize {
        self.flows.iter().filter(|(key, _)| matches!(key, FlowKey::Topic(_))).count()
    }

    /// Returns whether the messages of the program are in the flows of their groups.
    fn is_grouped(&self) -> bool {
        self.count_topic_flows() < self.flows.len()
    }
}

/// The groups of the peer.
impl Queue {
    /// Forgets the groups between two backlogs, unless they are recent.
    #[inline]
    pub(super) fn expire_groups(&mut self, now: Instant) {
        if self.groups_requested.is_some_and(|at| now.since(at) >= GROUPS_INTERVAL) && !self.is_grouped() {
            self.groups = Groups::default();
            self.groups_requested = None;
        }
    }

    /// Returns whether to request the groups now: they decide whether one queued message may overtake another one.
    #[inline]
    pub(super) fn take_groups_request(&mut self, now: Instant) -> bool {
        if self.flows.is_empty() || self.groups_requested.is_some_and(|at| now.since(at) < GROUPS_INTERVAL) {
            return false;
        }
        let grouped = self.flows.iter().filter(|(key, _)| matches!(key, FlowKey::Group(_)));
        let has_several_topics = grouped.map(|(_, flow)| flow.count_topics()).sum::<usize>() > 1;
        if has_several_topics {
            self.groups_requested = Some(now);
        }
        has_several_topics
    }

    pub(super) fn on_groups(&mut self, groups: Groups) {
        if self.groups_requested.is_some() && groups != self.groups {
            self.groups = groups;
            if self.is_grouped() {
                self.regroup();
            }
        }
    }
}

/// Repeating and removing messages.
impl Queue {
    /// Queues a message before the others of its flow. Does nothing while the first of those is partly sent.
    pub(super) fn push_front(&mut self, payload: Payload) {
        let budget = Budget::of(&payload);
        let queued = Queued { content: Content::One(payload), ticket: Ticket::default(), budget };
        let flow = match queued.path() {
            Some(_) if self.is_grouped() => self.flow_of(&queued),
            Some(_) => &mut self.shared,
            None => self.flow_of_topic(queued.topic()),
        };
        if flow.partial.is_none() {
            flow.push_front(queued);
        }
    }

    pub(super) fn push_ahead(&mut self, payload: Payload) {
        let budget = Budget::of(&payload);
        self.shared.push_ahead(Queued { content: Content::One(payload), ticket: Ticket::default(), budget });
    }

    pub(super) fn remove_request(&mut self, call: u32) -> bool {
        let mut is_removed = false;
        self.update_flows(|flow, notices| {
            if let Some(at) = flow.request_position(call) {
                is_removed = flow.remove(at, notices).is_some();
                // The peer would keep its trace, and wait for the request.
                let before = at.checked_sub(1).and_then(|before| flow.messages().get(before)?.payload());
                if before
                    .is_some_and(|it| matches!(it.header, Header::Trace { call: other, .. } if other == call))
                {
                    flow.remove(at - 1, notices);
                }
            }
        });
        is_removed
    }

    /// Removes and returns the messages that match.
    pub(super) fn take_where(&mut self, matches: impl Fn(&Payload) -> bool) -> Vec<Payload> {
        let is_match = |queued: &Queued| queued.payload().is_some_and(&matches);
        let mut taken = Vec::new();
        self.update_flows(|flow, notices| {
            if flow.messages().front().is_some_and(is_match) {
                taken.extend(flow.remove(0, notices));
            }
            flow.take_unsent(is_match, &mut taken);
        });
        taken.iter().filter_map(Queued::payload).cloned().collect()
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
    pub(super) fn fill(&mut self, last_id: &mut u32, packet: &mut Packet) {
        // First, so that the peer has room for the messages that take their place.
        if !self.notices.is_empty() {
            let fitting = self.notices.len().min(packet.remaining() / CHUNK_OVERHEAD);
            self.notices.drain(..fitting).for_each(|notice| packet.push(notice));
        }
        let left = self.starts_left();
        let Self { shared, flows, is_shared_first, .. } = self;
        let starts = &mut Starts { left, last_id };
        *is_shared_first = !*is_shared_first && !flows.is_empty();
        let mut is_full = *is_shared_first && shared.fill(starts, packet) == Stop::PacketFull;
        let mut blocked = 0;
        while !is_full
            && blocked < flows.len()
            && let Some((key, mut flow)) = flows.pop_front()
        {
            let stop = flow.fill(starts, packet);
            is_full = stop == Stop::PacketFull;
            blocked = if stop == Stop::Blocked { blocked + 1 } else { 0 };
            if !flow.messages().is_empty() {
                flows.push_back((key, flow));
            }
        }
        while !is_full && shared.fill(starts, packet) == Stop::Yielded {}
        if self.shared.messages().is_empty() && !self.shares.is_empty() {
            self.shares.clear();
        }
    }
}
