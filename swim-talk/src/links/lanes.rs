//! Lanes: the queues of messages to each member, and their limits.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use swim_core::{Instant, MemberId, StreamId};

use super::budget::{Budget, Usage};
use super::dial::Search;
use super::flow::{Flow, Queued};
use super::in_flight::Ticket;
use super::packet::Packet;
use super::queue::Queue;
use super::schemas::SessionSchemas;
use crate::payload::Payload;
use crate::subscriptions::Stream;
use crate::topic::{TopicId, TopicKey};

/// Number of bytes of each budget that a lane accepts whatever all lanes together hold, so that slow members do not cut off
/// the others. The longest broadcast fits.
const LANE_BYTES_MIN: usize = 128 << 10;
/// Maximum number of bytes of long messages of a budget on one lane, or in one stream, unless there is only one. They do not count for the other
/// limits, so that they neither wait for short messages nor displace them.
const LONG_BYTES_MAX: usize = 128 << 20;
/// Length above which a message is long, with [`long_messages`](crate::TalkConfig::long_messages).
const LONG: usize = 1 << 20;

/// One of the two links between two members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(Hash))]
pub(crate) enum Lane {
    /// For calls and control messages.
    Quick,
    /// For published messages, and for calls that are long.
    Bulk,
}

impl Lane {
    pub(crate) const ALL: [Self; 2] = [Self::Quick, Self::Bulk];
}

pub(crate) type LaneKey = (MemberId, Lane);

/// Why a lane needs a link. Each variant includes the one before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(Hash))]
pub(crate) enum Need {
    #[default]
    Nothing,
    /// The peer has asked for one, and tries the relays itself.
    DirectLink,
    /// Any link shows whether the peer runs.
    Link,
    /// It has something to send, so it also asks the peer to dial.
    Delivery,
}

/// The lanes that are in use.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(crate) struct Lanes {
    all: BTreeMap<LaneKey, LaneState>,
    /// Bytes queued on all lanes together.
    pub(super) queued: Usage,
    /// Copy of [`TalkConfig::long_messages`](crate::TalkConfig::long_messages).
    pub(crate) has_long_messages: bool,
    /// Ticket of the last message that was queued.
    pub(crate) last_ticket: Ticket,
    /// Id of the last message that was sent in chunks. A lane would reuse ids for which a grant can still arrive.
    last_id: u32,
}

budgets!(Lanes { returns: [all, queued], stays: [has_long_messages, last_ticket, last_id] });

#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct LaneState {
    pub(super) queue: Queue,
    /// The links that are open, or being opened.
    pub(super) links: Vec<StreamId>,
    /// The one that writes the packets; `None` only if none is open.
    pub(super) carrier: Option<StreamId>,
    pub(super) search: Option<Search>,
    /// Applies while it has nothing to send.
    pub(super) need: Need,
    /// Time since which it waits for its [turn](super::turns).
    pub(super) in_line_since: Option<Instant>,
    /// Time since which senders have waited for room, without a byte from the member.
    pub(super) silent_since: Option<Instant>,
}

impl LaneState {
    /// Returns whether no message is queued.
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}

/// Returns whether another long message of this size, in bytes, fits beside these.
fn has_room_for_long<'a>(messages: impl Iterator<Item = &'a Queued>, size: usize) -> bool {
    let queued: usize = messages.filter(|it| it.is_long).map(|it| it.payload.size()).sum();
    queued == 0 || queued.saturating_add(size) <= LONG_BYTES_MAX
}

/// Limits.
impl Lanes {
    /// Returns whether a message of this size, in bytes, is queued as a long one. One that could never fit otherwise is.
    pub(crate) fn is_long(&self, size: usize) -> bool {
        size > if self.has_long_messages { LONG } else { Budget::Messages.total_max() }
    }

    /// Returns whether one of [`Budget::Messages`] of this size, in bytes, would be queued.
    pub(crate) fn has_room(&self, key: LaneKey, topic: TopicKey, size: usize) -> bool {
        self.fits(self.get(key), Budget::Messages, topic, size)
    }

    /// Returns whether a stream takes a message of this size, in bytes. `window` is that of its receiver.
    pub(super) fn has_room_in_stream(
        &self,
        to: MemberId,
        stream: Stream,
        size: usize,
        window: usize,
    ) -> bool {
        let budget = Budget::Streams;
        let flow = self.get((to, Lane::Bulk)).and_then(|lane| lane.queue.stream(stream));
        if self.is_long(size) {
            return has_room_for_long(flow.into_iter().flat_map(Flow::messages), size);
        }
        // Whatever the queues to other members hold: those may be dead.
        let Some(flow) = flow.filter(|flow| !flow.messages().is_empty()) else { return true };
        // As many bytes as one message has can pile up behind it, although the link is fast enough for them.
        let backlog = flow.usage()[budget].saturating_sub(flow.longest());
        backlog + size <= LANE_BYTES_MIN || self.room(budget) > 0 && backlog < budget.lane_max().min(window)
    }

    /// Returns the number of bytes of a budget that all lanes together have left.
    fn room(&self, budget: Budget) -> usize {
        budget.total_max().saturating_sub(self.queued[budget])
    }

    /// Returns the budget that has room for a message on a lane.
    fn budget_for(&self, key: LaneKey, payload: &Payload) -> Option<Budget> {
        let (lane, size) = (self.get(key), payload.size());
        let own = Budget::of(payload);
        if self.fits(lane, own, payload.topic, size) {
            Some(own)
        } else if own == Budget::Protocol && self.fits(lane, Budget::Messages, payload.topic, size) {
            Some(Budget::Messages)
        } else {
            None
        }
    }

    /// Returns whether a message fits a budget. `lane` is `None` if that is not in use yet.
    #[inline]
    fn fits(&self, lane: Option<&LaneState>, budget: Budget, topic: TopicKey, size: usize) -> bool {
        if self.is_long(size) {
            let messages = lane.into_iter().flat_map(|lane| lane.queue.messages());
            return has_room_for_long(messages.filter(|it| it.budget == budget), size);
        }
        let room = self.room(budget);
        if size > room {
            return lane.map_or(0, |lane| lane.queue.usage()[budget]) + size <= LANE_BYTES_MIN;
        }
        let Some(LaneState { queue, .. }) = lane else { return true };
        let queued = queue.bytes_for(budget, topic);
        // An empty queue accepts a message of any length.
        queued == 0 || queued + size <= budget.lane_max() || queue.has_reserve(budget, topic, size)
    }
}

/// Queues.
impl Lanes {
    /// Queues something other than a message without a response. Returns `false` if the queue is full.
    pub(super) fn push(&mut self, key: LaneKey, payload: Payload) -> bool {
        // Before the lane is added: nothing would remove one without a message or a dial.
        let Some(budget) = self.budget_for(key, &payload) else { return false };
        let queued = self.count(payload, budget);
        self.get_or_insert(key).queue.push(queued);
        true
    }

    /// Queues messages without a response, or their gap, whether or not the stream has room.
    pub(super) fn push_to_stream(&mut self, to: MemberId, stream: Stream, payload: Payload) {
        let queued = self.count(payload, Budget::Streams);
        self.get_or_insert((to, Lane::Bulk)).queue.stream_mut(stream).push_back(queued);
    }

    /// Queues the gap of messages that were sent before all queued ones.
    pub(super) fn push_ahead(&mut self, to: MemberId, stream: Stream, gap: Payload) {
        let queued = Queued { ticket: Ticket::default(), ..self.count(gap, Budget::Streams) };
        self.get_or_insert((to, Lane::Bulk)).queue.stream_mut(stream).push_ahead(queued);
    }

    /// Counts a message that is about to be queued, and gives it its ticket.
    fn count(&mut self, payload: Payload, budget: Budget) -> Queued {
        let queued = Queued {
            is_long: self.is_long(payload.size()),
            payload,
            ticket: self.last_ticket.next(),
            budget,
        };
        self.queued[budget] += queued.size();
        queued
    }

    /// See [`Queue::sort`]. It must precede each message to a stream.
    pub(super) fn sort(&mut self, to: MemberId, version: u64, stream_of: impl Fn(&TopicId) -> Stream) {
        self.get_or_insert((to, Lane::Bulk)).queue.sort(version, stream_of);
    }

    /// Moves as many records into a packet as fit.
    pub(super) fn fill(&mut self, key: LaneKey, schemas: &mut SessionSchemas, packet: &mut Packet) {
        let mut last_id = self.last_id;
        self.update(key, |queue| queue.fill(&mut last_id, schemas, packet));
        self.last_id = last_id;
    }

    /// Removes a request of which the member will never have all. Returns whether there was one.
    pub(super) fn remove_request(&mut self, key: LaneKey, call: u32) -> bool {
        self.update(key, |queue| queue.remove_request(call)) == Some(true)
    }

    /// Returns whether a request can still be [removed](Self::remove_request).
    pub(crate) fn has_request(&self, to: MemberId, call: u32) -> bool {
        let mut lanes = Lane::ALL.into_iter().filter_map(|lane| self.get((to, lane)));
        lanes.any(|lane| lane.queue.has_request(call))
    }

    /// Sends the partly sent messages from their start again: the next session does not have their parts.
    pub(super) fn restart(&mut self, key: LaneKey) {
        self.update(key, Queue::restart);
    }

    /// Removes and returns the messages that match.
    pub(super) fn take_where(&mut self, key: LaneKey, matches: impl Fn(&Payload) -> bool) -> Vec<Payload> {
        self.update(key, |queue| queue.take_where(matches)).unwrap_or_default()
    }

    /// Removes and returns the messages of a stream that match, except for one that is partly sent.
    pub(crate) fn take_unsent(
        &mut self,
        to: MemberId,
        stream: Stream,
        matches: impl Fn(&Payload) -> bool,
    ) -> Vec<Payload> {
        let mut taken = Vec::new();
        self.update((to, Lane::Bulk), |queue| {
            queue.stream_mut(stream).take_unsent(|it| matches(&it.payload), &mut taken);
        });
        taken.into_iter().map(|queued| queued.payload).collect()
    }

    /// Removes and returns all messages of a lane.
    pub(super) fn take_all(&mut self, key: LaneKey) -> Vec<Queued> {
        self.update(key, |queue| core::mem::take(queue).into_messages()).unwrap_or_default()
    }

    /// Changes a queue, and updates the total number of queued bytes.
    fn update<T>(&mut self, key: LaneKey, change: impl FnOnce(&mut Queue) -> T) -> Option<T> {
        let queue = &mut self.all.get_mut(&key)?.queue;
        let before = queue.usage();
        let result = change(queue);
        self.queued = self.queued.plus(queue.usage()).minus(before);
        Some(result)
    }

    pub(super) fn carrier(&self, key: LaneKey) -> Option<StreamId> {
        self.get(key)?.carrier
    }

    pub(super) fn get(&self, key: LaneKey) -> Option<&LaneState> {
        self.all.get(&key)
    }

    pub(super) fn get_mut(&mut self, key: LaneKey) -> Option<&mut LaneState> {
        self.all.get_mut(&key)
    }

    pub(super) fn get_or_insert(&mut self, key: LaneKey) -> &mut LaneState {
        self.all.entry(key).or_default()
    }

    /// Removes a lane that has no message.
    pub(super) fn remove(&mut self, key: LaneKey) {
        let removed = self.all.remove(&key);
        debug_assert!(removed.is_none_or(|lane| lane.is_empty()), "its messages are still counted");
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LaneKey, &LaneState)> {
        self.all.iter().map(|(&key, lane)| (key, lane))
    }
}
