//! Lanes: the queues of messages to each member, and how messages become frames.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;
use swim_codec::{FrameWriter, PAYLOAD_OVERHEAD};
use swim_core::{Epoch, Instant, MemberId, StreamId};

use super::dial::DialState;
use super::in_flight::Ticket;
use crate::header::{Cargo, HEADER_MAX, Payload, Received};
use crate::message::Run;

/// Maximum number of bytes queued on one lane.
const LANE_BYTES_MAX: usize = 4 << 20;
/// Maximum number of bytes queued on all lanes together.
const TOTAL_BYTES_MAX: usize = 64 << 20;
/// Maximum number of bytes of long messages on one lane, unless there is only one. They do not count for the other
/// limits, so that they neither wait for short messages nor displace them.
const LONG_BYTES_MAX: usize = 128 << 20;
/// Length above which a message is long, with [`long_messages`](crate::TalkConfig::long_messages).
const LONG: usize = 1 << 20;
/// Messages shorter than this, in bytes, are not fragmented: they wait for the next frame.
const FRAGMENTED_MIN: usize = 4 * 1024;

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

/// The error when queueing a message.
#[derive(Debug)]
pub(crate) enum QueueError {
    Full,
    /// All dials to the member have just failed. Returns the message, because another member may relay it.
    Unreachable(Payload),
}

/// The lanes that are in use.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(crate) struct Lanes {
    all: BTreeMap<LaneKey, LaneState>,
    /// Bytes queued on all lanes together.
    pub(super) queued: usize,
    /// Bytes allowed beyond [`TOTAL_BYTES_MAX`], for copies of one message, which share their memory.
    pub(crate) extra_total: usize,
    /// Bytes allowed beyond [`LANE_BYTES_MAX`], for the same reason.
    pub(crate) extra_per_lane: usize,
    /// Copy of [`TalkConfig::long_messages`](crate::TalkConfig::long_messages).
    pub(crate) has_long_messages: bool,
    /// Ticket of the last message that was queued.
    pub(crate) last_ticket: Ticket,
}

#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct LaneState {
    queue: Queue,
    /// The link that carries the queue.
    pub(super) carrier: Option<StreamId>,
    pub(super) dial: DialState,
    /// Epoch of the member for which replies are queued.
    pub(super) epoch: Option<Epoch>,
}

impl LaneState {
    /// Returns whether no message is queued.
    pub(super) fn is_empty(&self) -> bool {
        self.queue.messages.is_empty()
    }

    pub(super) fn messages(&self) -> &VecDeque<Queued> {
        &self.queue.messages
    }

    /// Returns whether the first message is partly sent.
    pub(super) fn has_partial(&self) -> bool {
        self.queue.sent > 0
    }

    /// Returns whether a message fits. An empty queue accepts one of any length.
    fn has_room(&self, size: usize, extra: usize) -> bool {
        self.is_empty() || self.queue.bytes + size <= LANE_BYTES_MAX + extra
    }

    fn has_room_for_long(&self, size: usize) -> bool {
        let long =
            |queued: &Queued| if let Content::Long(payload) = &queued.content { payload.size() } else { 0 };
        let queued: usize = self.queue.messages.iter().map(long).sum();
        queued == 0 || queued.saturating_add(size) <= LONG_BYTES_MAX
    }
}

impl Lanes {
    /// Returns whether a message of this size, in bytes, is queued as a long one. One that could never fit otherwise is.
    pub(crate) fn is_long(&self, size: usize) -> bool {
        size > if self.has_long_messages { LONG } else { TOTAL_BYTES_MAX }
    }

    /// Returns whether a message of this size, in bytes, would be queued without
    /// [`extra_per_lane`](Self::extra_per_lane).
    pub(crate) fn has_room(&self, key: LaneKey, size: usize) -> bool {
        match self.get(key) {
            Some(lane) if self.is_long(size) => lane.has_room_for_long(size),
            Some(lane) => size <= self.room() && lane.has_room(size, 0),
            None => self.is_long(size) || size <= self.room(),
        }
    }

    /// Returns how many more bytes fit a lane, if as many are queued on `lanes` lanes; `None` if it has no link.
    pub(crate) fn room_on_link(&self, key: LaneKey, lanes: usize) -> Option<usize> {
        let lane = self.get(key).filter(|lane| lane.carrier.is_some())?;
        Some(LANE_BYTES_MAX.saturating_sub(lane.queue.bytes).min(self.room() / lanes))
    }

    fn room(&self) -> usize {
        (TOTAL_BYTES_MAX + self.extra_total).saturating_sub(self.queued)
    }

    /// Queues a message, and returns its lane, which may need a link.
    pub(super) fn push(
        &mut self,
        now: Instant,
        key: LaneKey,
        payload: Payload,
    ) -> Result<&LaneState, QueueError> {
        let size = payload.size();
        let room = self.room();
        let is_long = self.is_long(size);
        let lane = self.all.entry(key).or_default();
        let fits = match is_long {
            true => lane.has_room_for_long(size),
            false => size <= room && lane.has_room(size, self.extra_per_lane),
        };
        if !fits {
            return Err(QueueError::Full);
        }
        if matches!(lane.dial, DialState::CoolingDown { until, .. } if now < until) {
            return Err(QueueError::Unreachable(payload));
        }
        let content = if is_long { Content::Long(payload) } else { Content::One(payload) };
        let queued = Queued { content, ticket: self.last_ticket.next() };
        self.queued += queued.size();
        lane.queue.push(queued);
        Ok(lane)
    }

    /// Queues encoded messages, and returns the link of their lane.
    pub(super) fn push_run(&mut self, key: LaneKey, run: Run) -> Option<StreamId> {
        let Some(lane) = self.all.get_mut(&key) else {
            violated!("a burst ends before its lanes change");
            return None;
        };
        let run = Queued { content: Content::Run(run), ticket: self.last_ticket.next() };
        self.queued += run.size();
        lane.queue.push(run);
        lane.carrier
    }

    /// Queues a message before all others. Does nothing if no others are queued.
    pub(crate) fn push_front(&mut self, key: LaneKey, payload: Payload) {
        if self.get(key).is_some_and(|lane| !lane.is_empty()) {
            self.update(key, |queue| queue.push_front(payload));
        }
    }

    /// Moves as many messages into a frame as fit, and passes those that are complete to `written`.
    pub(super) fn fill(&mut self, key: LaneKey, frame: &mut FrameWriter<'_>, written: impl FnMut(Queued)) {
        self.update(key, |queue| queue.fill(frame, written));
    }

    /// Queues messages that were written but have not arrived, before all others.
    pub(super) fn requeue(&mut self, key: LaneKey, messages: VecDeque<Queued>) {
        self.update(key, |queue| {
            for queued in messages.into_iter().rev() {
                queue.bytes += queued.size();
                queue.messages.push_front(queued);
            }
        });
    }

    /// Removes a request that is still queued. Returns whether it was.
    pub(crate) fn remove_request(&mut self, to: MemberId, call: u32) -> bool {
        Lane::ALL
            .into_iter()
            .any(|lane| self.update((to, lane), |queue| queue.remove_request(call)) == Some(true))
    }

    /// Returns whether no byte of a request has been sent yet.
    pub(crate) fn has_request(&self, to: MemberId, call: u32) -> bool {
        let mut lanes = Lane::ALL.into_iter().filter_map(|lane| self.get((to, lane)));
        lanes.any(|lane| lane.queue.request_position(call).is_some())
    }

    pub(super) fn has_partial(&self, key: LaneKey) -> bool {
        self.get(key).is_some_and(LaneState::has_partial)
    }

    /// Removes the first message if a part of it was sent, and returns what it carried.
    pub(super) fn drop_partial(&mut self, key: LaneKey) -> Option<Cargo> {
        let partial = self.update(key, |queue| if queue.sent > 0 { queue.pop() } else { None })?;
        Some(partial?.cargo())
    }

    /// Removes the replies that were queued for a member before it restarted in this epoch.
    pub(super) fn drop_replies_before(&mut self, key: LaneKey, epoch: Epoch) {
        let Some(lane) = self.all.get_mut(&key) else { return };
        if lane.epoch.is_some_and(|before| before < epoch) {
            lane.epoch = Some(epoch);
            self.update(key, |queue| queue.take_where(Payload::is_reply));
        }
    }

    /// Sends the first message from its start again: the next link does not have the part that was sent.
    pub(super) fn restart_partial(&mut self, key: LaneKey) {
        self.update(key, |queue| queue.sent = 0);
    }

    /// Removes and returns the requests that are still queued.
    pub(super) fn take_requests(&mut self, key: LaneKey) -> Vec<Payload> {
        self.update(key, |queue| queue.take_where(|payload| payload.request().is_some())).unwrap_or_default()
    }

    /// Removes and returns all messages of a lane.
    pub(super) fn take_all(&mut self, key: LaneKey) -> Vec<Payload> {
        self.update(key, |queue| core::mem::take(queue).into_payloads(key.0)).unwrap_or_default()
    }

    /// Changes a queue, and updates the total number of queued bytes.
    fn update<T>(&mut self, key: LaneKey, change: impl FnOnce(&mut Queue) -> T) -> Option<T> {
        let queue = &mut self.all.get_mut(&key)?.queue;
        let before = queue.bytes;
        let result = change(queue);
        self.queued = self.queued + queue.bytes - before;
        Some(result)
    }

    pub(super) fn carrier(&self, key: LaneKey) -> Option<StreamId> {
        self.get(key)?.carrier
    }

    /// Returns whether a link is the carrier of its lane, and messages are queued.
    pub(super) fn has_messages_for(&self, key: LaneKey, stream: StreamId) -> bool {
        self.get(key).is_some_and(|lane| lane.carrier == Some(stream) && !lane.is_empty())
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

    /// Removes a lane, and returns the messages that were queued.
    pub(super) fn remove(&mut self, key: LaneKey) -> Option<Vec<Payload>> {
        let queued = self.update(key, |queue| core::mem::take(queue).into_payloads(key.0));
        self.all.remove(&key);
        queued
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LaneKey, &LaneState)> {
        self.all.iter().map(|(&key, lane)| (key, lane))
    }

    pub(super) fn members(&self) -> impl Iterator<Item = MemberId> {
        self.all.keys().map(|&(member, _)| member)
    }
}

/// The messages of one lane, first in, first out.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
struct Queue {
    messages: VecDeque<Queued>,
    bytes: usize,
    /// Number of bytes of the first message that were sent as fragments.
    sent: usize,
}

#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Queued {
    content: Content,
    pub(super) ticket: Ticket,
}

#[cfg_attr(test, derive(Clone, Hash))]
enum Content {
    One(Payload),
    Long(Payload),
    /// Encoded messages that are written in one frame.
    Run(Run),
}

impl Queued {
    /// Returns at least the length on the wire, in bytes. A long message has its own limit, and counts only its header.
    fn size(&self) -> usize {
        match &self.content {
            Content::One(payload) => payload.size(),
            Content::Long(_) => HEADER_MAX,
            Content::Run(run) => run.total_len() + run.len() * PAYLOAD_OVERHEAD,
        }
    }

    /// Returns the number of messages, and of their bytes in memory.
    pub(super) fn count_and_len(&self) -> (u64, usize) {
        match &self.content {
            Content::One(payload) | Content::Long(payload) => (1, payload.size()),
            Content::Run(run) => (run.len() as u64, run.total_len()),
        }
    }

    pub(super) fn payload(&self) -> Option<&Payload> {
        if let Content::One(payload) | Content::Long(payload) = &self.content { Some(payload) } else { None }
    }

    pub(super) fn cargo(&self) -> Cargo {
        // Only published messages form a run.
        self.payload().map_or(Cargo::Message, |payload| payload.cargo)
    }

    fn request(&self) -> Option<u32> {
        self.payload()?.request()
    }
}

impl Queue {
    fn push(&mut self, queued: Queued) {
        self.bytes += queued.size();
        self.messages.push_back(queued);
    }

    /// Returns the messages one by one. `peer` is their receiver.
    fn into_payloads(self, peer: MemberId) -> Vec<Payload> {
        let decode = |bytes: &[u8]| {
            let received = Received::decode(peer, bytes, |from, to| Bytes::copy_from_slice(&bytes[from..to]));
            received.map(|received| received.to_payload())
        };
        let mut payloads = Vec::new();
        for queued in self.messages {
            match queued.content {
                Content::One(payload) | Content::Long(payload) => payloads.push(payload),
                Content::Run(run) => payloads.extend(run.iter().filter_map(decode)),
            }
        }
        payloads
    }

    /// Does nothing while the first message is partly sent: its fragments must not be interrupted.
    fn push_front(&mut self, payload: Payload) {
        if self.sent == 0 {
            self.bytes += payload.size();
            self.messages.push_front(Queued { content: Content::One(payload), ticket: Ticket::default() });
        }
    }

    fn pop(&mut self) -> Option<Queued> {
        self.sent = 0;
        let queued = self.messages.pop_front()?;
        self.bytes -= queued.size();
        Some(queued)
    }

    /// Number of messages at the front that are partly sent: 0 or 1.
    fn partial(&self) -> usize {
        usize::from(self.sent > 0)
    }

    fn request_position(&self, call: u32) -> Option<usize> {
        let mut unsent = self.messages.iter().enumerate().skip(self.partial());
        unsent.find(|(_, queued)| queued.request() == Some(call)).map(|(at, _)| at)
    }

    fn remove_request(&mut self, call: u32) -> bool {
        let request = self.request_position(call).and_then(|at| self.messages.remove(at));
        self.bytes -= request.as_ref().map_or(0, Queued::size);
        request.is_some()
    }

    /// Removes and returns the messages that match, except for one that is partly sent.
    fn take_where(&mut self, matches: impl Fn(&Payload) -> bool) -> Vec<Payload> {
        let mut taken = Vec::new();
        for queued in self.messages.split_off(self.partial().min(self.messages.len())) {
            match queued.payload() {
                Some(payload) if matches(payload) => taken.push(payload.clone()),
                _ => self.messages.push_back(queued),
            }
        }
        self.bytes = self.messages.iter().map(Queued::size).sum();
        taken
    }

    fn fill(&mut self, frame: &mut FrameWriter<'_>, mut written: impl FnMut(Queued)) {
        while let Some(first) = self.messages.front() {
            let parts = match &first.content {
                Content::One(payload) | Content::Long(payload) => payload.encoded_parts(),
                Content::Run(_) if first.size() > frame.remaining() => return,
                Content::Run(run) => {
                    for message in run.iter() {
                        let _fits = frame.push_payload(&[message]);
                    }
                    self.pop().map(&mut written);
                    continue;
                }
            };
            if self.sent == 0 && frame.push_payload(&parts) {
                self.pop().map(&mut written);
                continue;
            }
            let total = parts.iter().map(|part| part.len()).sum::<usize>();
            let room = frame.remaining().saturating_sub(PAYLOAD_OVERHEAD);
            if room == 0 || (self.sent == 0 && total < FRAGMENTED_MIN) {
                return;
            }
            let (from, to) = (self.sent, total.min(self.sent + room));
            let left = u32::try_from(total - to).unwrap_or(u32::MAX);
            if !frame.push_fragment(left, &slice_parts(parts, from, to)) {
                return;
            }
            self.sent = to;
            if left == 0 {
                self.pop().map(&mut written);
            }
        }
    }
}

/// Returns the range `from..to` of the concatenated parts, without copying them.
fn slice_parts(parts: [&[u8]; 3], from: usize, to: usize) -> [&[u8]; 3] {
    let mut start = 0;
    parts.map(|part| {
        let clamp = |at: usize| at.saturating_sub(start).min(part.len());
        let (from, to) = (clamp(from), clamp(to));
        start += part.len();
        &part[from..to]
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_of_parts_equals_that_of_the_concatenated_parts() {
        let parts: [&[u8]; 3] = [b"abc", b"", b"defgh"];
        for from in 0..=8 {
            for to in from..=8 {
                assert_eq!(slice_parts(parts, from, to).concat(), b"abcdefgh"[from..to]);
            }
        }
    }
}
