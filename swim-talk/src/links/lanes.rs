//! Lanes: the queues of messages to each member, and their limits.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use swim_core::{Instant, MemberId, StreamId};

use super::budget::{Budget, Usage};
use super::dial::Search;
use super::flow::{Content, Queued};
use super::in_flight::Ticket;
use super::packet::Packet;
use super::queue::Queue;
use crate::groups::Groups;
use crate::header::Payload;
use crate::message::Run;
use crate::topic::TopicKey;

/// Number of bytes of each budget that a lane accepts whatever all lanes together hold, so that slow members do not cut off
/// the others. The longest broadcast fits.
const LANE_BYTES_MIN: usize = 128 << 10;
/// Maximum number of bytes of long messages of a budget on one lane, unless there is only one. They do not count for the other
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
    /// Bytes allowed beyond [`Budget::total_max`], for copies of one message, which share their memory.
    pub(crate) extra_total: usize,
    /// Copy of [`TalkConfig::long_messages`](crate::TalkConfig::long_messages).
    pub(crate) has_long_messages: bool,
    /// Ticket of the last message that was queued.
    pub(crate) last_ticket: Ticket,
    /// Id of the last message that was sent in chunks. A lane would reuse ids for which a grant can still arrive.
    last_id: u32,
}

budgets!(Lanes { returns: [all, queued, extra_total], stays: [has_long_messages, last_ticket, last_id] });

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
}

impl LaneState {
    /// Returns whether no message is queued.
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    fn has_room_for_long(&self, budget: Budget, size: usize) -> bool {
        let long = |queued: &Queued| match &queued.content {
            Content::Long(payload) if queued.budget == budget => payload.size(),
            _ => 0,
        };
        let queued: usize = self.queue.messages().map(long).sum();
        queued == 0 || queued.saturating_add(size) <= LONG_BYTES_MAX
    }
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

    /// Returns how many more bytes of [`Budget::Messages`] fit a lane, if as many are queued on `lanes` lanes; `None` if it has
    /// no link.
    pub(crate) fn room_on_link(&self, key: LaneKey, topic: TopicKey, lanes: usize) -> Option<usize> {
        let budget = Budget::Messages;
        let lane = self.get(key).filter(|lane| lane.carrier.is_some())?;
        let room = budget.lane_max().saturating_sub(lane.queue.bytes_for(budget, topic));
        Some(room.min(self.room(budget) / lanes))
    }

    /// Returns the number of bytes of a budget that all lanes together have left.
    fn room(&self, budget: Budget) -> usize {
        (budget.total_max() + self.extra_total).saturating_sub(self.queued[budget])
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
            return lane.is_none_or(|lane| lane.has_room_for_long(budget, size));
        }
        let room = self.room(budget);
        if size > room {
            return lane.map_or(0, |lane| lane.queue.usage()[budget]) + size <= LANE_BYTES_MIN;
        }
        let Some(LaneState { queue, .. }) = lane else { return true };
        let queued = queue.bytes_for(budget, topic);
        // An empty queue accepts a message of any length.
        if queued == 0 || queued + size <= budget.lane_max() {
            return true;
        }
        if queue.has_reserve(budget, topic, size) {
            return true;
        }
        // Only from the first half of the total, so that a slow reader leaves room for the others.
        budget == Budget::Messages
            && room >= budget.total_max() / 2 + size
            && queued + size <= budget.lane_max() + queue.held_up_by(topic)
    }
}

/// Queues.
impl Lanes {
    /// Queues a message, and returns its lane, which may need a link. Returns `None` if the queue is full.
    pub(super) fn push(&mut self, now: Instant, key: LaneKey, payload: Payload) -> Option<&mut LaneState> {
        // Before the lane is added: nothing would remove one without a message or a dial.
        let budget = self.budget_for(key, &payload)?;
        let is_long = self.is_long(payload.size());
        let lane = self.all.entry(key).or_default();
        let content = if is_long { Content::Long(payload) } else { Content::One(payload) };
        let queued = Queued { content, ticket: self.last_ticket.next(), budget };
        self.queued[budget] += queued.size();
        lane.queue.expire_groups(now);
        lane.queue.push(queued);
        Some(lane)
    }

    /// Queues encoded messages, and returns the link of their lane.
    pub(super) fn push_run(&mut self, key: LaneKey, topic: TopicKey, run: Run) -> Option<StreamId> {
        let Some(lane) = self.all.get_mut(&key) else {
            violated!("a burst ends before its lanes change");
            return None;
        };
        let budget = Budget::Messages;
        let run = Queued { content: Content::Run(topic, run), ticket: self.last_ticket.next(), budget };
        self.queued[budget] += run.size();
        lane.queue.push(run);
        lane.carrier
    }

    pub(super) fn on_groups(&mut self, key: LaneKey, groups: Groups) {
        self.update(key, |queue| queue.on_groups(groups));
    }

    /// Queues a message before the others of its topic. Does nothing if no others are queued.
    pub(crate) fn push_front(&mut self, key: LaneKey, payload: Payload) {
        if self.get(key).is_some_and(|lane| !lane.is_empty()) {
            self.update(key, |queue| queue.push_front(payload));
        }
    }

    /// Queues a short message that those in a lane depend on, before them and whether or not it has room.
    pub(crate) fn push_ahead(&mut self, key: LaneKey, payload: Payload) {
        self.update(key, |queue| queue.push_ahead(payload));
    }

    /// Moves as many records into a packet as fit.
    pub(super) fn fill(&mut self, key: LaneKey, packet: &mut Packet) {
        let mut last_id = self.last_id;
        self.update(key, |queue| queue.fill(&mut last_id, packet));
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

#[cfg(test)]
mod tests {
    use alloc::vec;

    use swim_core::Epoch;

    use super::*;
    use crate::TopicId;
    use crate::header::{Header, Ids, SeqNo};

    const TOPIC: TopicId = TopicId::new("test/lanes", "raw");

    #[test]
    fn a_forwarder_queues_no_more_long_messages_than_their_limit() {
        let member = MemberId::from_bytes([1; 8]);
        let number = SeqNo::new(Epoch::new(1).unwrap(), 1);
        let header = Header::Tell { topic: TOPIC.raw(), number, ids: Ids::default() };
        let message = Payload::new(header, vec![0; 16_000_000].into());
        let payload = Payload::forward(member, 1, &[member], message.encode()).into_foreign();
        let mut lanes = Lanes { has_long_messages: true, ..Lanes::default() };
        let queued =
            (0..20).filter(|_| lanes.push(Instant::ZERO, (member, Lane::Bulk), payload.clone()).is_some());
        assert_eq!(queued.count(), LONG_BYTES_MAX / 16_000_000);
    }
}
