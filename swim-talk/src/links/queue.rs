//! The queue of one lane: which message is written next, and how messages become frames.
//!
//! Messages are written in their order until there is a backlog. A topic with a large share of it then gets its own *flow*.
//! The flows take turns with each other, and every second frame starts with the messages of all other topics:
//!
//! ```text
//!  shared   tick · tick · call ──────────────┐
//!  video    ████████████████████████████ ────┼─► │ tick tick call ▓▓ │ ██████ │ ▓▓▓▓▓▓ │ ██████ │
//!  backup   ▓▓▓▓▓▓▓▓▓▓▓▓ ────────────────────┘
//! ```
//!
//! All queued messages of a topic are in one flow, so they keep their order.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::{iter, mem};

use bytes::Bytes;
use swim_codec::{CHUNK_OVERHEAD, FrameWriter, PAYLOAD_OVERHEAD};
use swim_core::MemberId;

use super::in_flight::Ticket;
use super::reassembly::{INTERLEAVED_MAX, UNGRANTED_MAX};
use crate::header::{Cargo, HEADER_MAX, Payload, Received};
use crate::message::Run;
use crate::topic::TopicKey;

/// Number of queued bytes up to which all topics keep their common order: about what a socket buffers anyway.
const BACKLOG: usize = 256 * 1024;
/// Length of a message that fits an empty frame, in bytes. A topic that adds more to a backlog gets its own flow.
const TURN: usize = 60 * 1024;
/// Maximum number of topics with their own flow.
const FLOWS_MAX: usize = 64;
/// Maximum number of topics whose share of a backlog is counted.
const SHARES_MAX: usize = 1_024;
/// Messages shorter than this, in bytes, are not fragmented: they wait for the next frame.
const FRAGMENTED_MIN: usize = 4 * 1024;
/// Minimum room for a first fragment, in bytes. A receiver that discards the message needs its header and ids.
const FIRST_FRAGMENT_MIN: usize = 512;

/// How the peer of a link accepts messages that exceed a frame.
#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum Framing {
    /// One at a time, to its end. Whole messages may pass between its fragments.
    Fragments,
    /// Several at a time. Each can be abandoned, and a long one needs a grant.
    Chunks,
}

#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Queue {
    /// The messages of all topics without their own flow.
    shared: Flow,
    /// In the order of their turns. None is empty.
    flows: VecDeque<(TopicKey, Flow)>,
    /// Bytes that each topic has added to `shared` during a backlog.
    shares: BTreeMap<TopicKey, usize>,
    is_shared_first: bool,
    last_id: u32,
    /// Ids of partly sent messages that were removed, until the peer is told.
    abandoned: Vec<u32>,
}

/// Messages that are written first in, first out.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
struct Flow {
    messages: VecDeque<Queued>,
    bytes: usize,
    /// Set while the first message is partly sent.
    partial: Option<Partial>,
}

#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Hash))]
struct Partial {
    /// `None` with [`Framing::Fragments`].
    id: Option<u32>,
    sent: usize,
    /// Number of bytes that may be sent.
    allowed: usize,
}

/// The messages that may still be started in parts, while a frame is filled.
struct Starts<'a> {
    framing: Framing,
    left: usize,
    last_id: &'a mut u32,
}

/// Why a flow has stopped to write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stop {
    Empty,
    FrameFull,
    /// It has completed a message in parts, so another flow may start one.
    Yielded,
    /// It waits for a grant, or until another flow has completed a message.
    Blocked,
}

#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Queued {
    pub(super) content: Content,
    pub(super) ticket: Ticket,
}

#[cfg_attr(test, derive(Clone, Hash))]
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

    fn topic(&self) -> TopicKey {
        match &self.content {
            Content::One(payload) | Content::Long(payload) => payload.topic,
            Content::Run(topic, _) => *topic,
        }
    }
}

/// Queries.
impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.shared.messages.is_empty() && self.flows.is_empty()
    }

    #[inline]
    pub(super) fn bytes(&self) -> usize {
        // Here and below, the usual case without a backlog comes first: it runs for each message.
        if self.flows.is_empty() {
            return self.shared.bytes;
        }
        self.shared.bytes + self.flows.iter().map(|(_, flow)| flow.bytes).sum::<usize>()
    }

    /// Returns the bytes that count against a message on this topic: all but the largest flow of another topic.
    #[inline]
    pub(super) fn bytes_for(&self, topic: TopicKey) -> usize {
        if self.flows.is_empty() {
            return self.shared.bytes;
        }
        let others = self.flows.iter().filter(|(other, _)| *other != topic);
        self.bytes() - others.map(|(_, flow)| flow.bytes).max().unwrap_or(0)
    }

    /// Returns whether a message is accepted whatever the flows of other topics hold.
    pub(super) fn has_reserve(&self, topic: TopicKey, size: usize) -> bool {
        self.shared.bytes + size <= BACKLOG && self.flows.iter().all(|(other, _)| *other != topic)
    }

    /// Returns the messages, those of each topic in their order.
    pub(super) fn messages(&self) -> impl Iterator<Item = &Queued> {
        self.all().flat_map(|flow| &flow.messages)
    }

    pub(super) fn has_partial(&self) -> bool {
        self.all().any(|flow| flow.partial.is_some())
    }

    pub(super) fn awaits_grant(&self) -> bool {
        self.all().any(|flow| flow.partial.is_some_and(|partial| partial.sent == partial.allowed))
    }

    pub(super) fn has_request(&self, call: u32) -> bool {
        self.all().any(|flow| flow.request_position(call).is_some())
    }

    /// Returns whether [`fill`](Self::fill) would write anything to an empty frame.
    pub(super) fn can_write(&self, framing: Framing) -> bool {
        if self.flows.is_empty() && self.shared.partial.is_none() {
            return !self.shared.messages.is_empty() || !self.abandoned.is_empty();
        }
        let can_write = |flow: &Flow| match (flow.partial, flow.messages.front()) {
            (Some(partial), _) => partial.sent < partial.allowed,
            (None, Some(first)) => first.count_and_len().1 <= TURN || self.starts_left(framing) > 0,
            (None, None) => false,
        };
        self.all().any(can_write) || !self.abandoned.is_empty()
    }

    fn starts_left(&self, framing: Framing) -> usize {
        let max = if framing == Framing::Chunks { INTERLEAVED_MAX } else { 1 };
        let others = self.flows.iter().filter(|(_, flow)| flow.partial.is_some()).count();
        max.saturating_sub(others + usize::from(self.shared.partial.is_some()))
    }

    fn all(&self) -> impl Iterator<Item = &Flow> {
        iter::once(&self.shared).chain(self.flows.iter().map(|(_, flow)| flow))
    }
}

/// Adding and removing messages.
impl Queue {
    pub(super) fn push(&mut self, queued: Queued) {
        let len = queued.count_and_len().1;
        if self.flows.is_empty() && self.shared.bytes + len <= BACKLOG {
            return self.shared.push_back(queued);
        }
        let topic = queued.topic();
        if let Some((_, flow)) = self.flows.iter_mut().find(|(other, _)| *other == topic) {
            return flow.push_back(queued);
        }
        self.shared.push_back(queued);
        if self.shares.len() >= SHARES_MAX {
            self.shares.clear();
        }
        let share = self.shares.entry(topic).or_default();
        *share = share.saturating_add(len);
        if *share > TURN && self.flows.len() < FLOWS_MAX {
            self.flows.push_back((topic, self.shared.split_off(topic)));
        }
    }

    /// Does nothing while the first message of its flow is partly sent.
    pub(super) fn push_front(&mut self, payload: Payload) {
        let flow = self.flow_of(payload.topic);
        if flow.partial.is_none() {
            flow.push_front(Queued { content: Content::One(payload), ticket: Ticket::default() });
        }
    }

    pub(super) fn requeue(&mut self, messages: VecDeque<Queued>) {
        for queued in messages.into_iter().rev() {
            self.flow_of(queued.topic()).push_front(queued);
        }
    }

    fn flow_of(&mut self, topic: TopicKey) -> &mut Flow {
        match self.flows.iter_mut().find(|(other, _)| *other == topic) {
            Some((_, flow)) => flow,
            None => &mut self.shared,
        }
    }

    pub(super) fn remove_request(&mut self, call: u32) -> bool {
        let mut is_removed = false;
        self.update_flows(|flow, abandoned| {
            if let Some(at) = flow.request_position(call) {
                is_removed = flow.remove(at, abandoned).is_some();
            }
        });
        is_removed
    }

    /// Removes and returns the messages that match, unless the rest of one must be sent.
    pub(super) fn take_where(&mut self, matches: impl Fn(&Payload) -> bool) -> Vec<Payload> {
        let is_match = |queued: &Queued| queued.payload().is_some_and(&matches);
        let mut taken = Vec::new();
        self.update_flows(|flow, abandoned| {
            if !flow.is_committed() && flow.messages.front().is_some_and(is_match) {
                taken.extend(flow.remove(0, abandoned));
            }
            let unsent = flow.messages.split_off(usize::from(flow.partial.is_some()));
            for queued in unsent {
                if is_match(&queued) {
                    flow.bytes -= queued.size();
                    taken.push(queued);
                } else {
                    flow.messages.push_back(queued);
                }
            }
        });
        taken.iter().filter_map(Queued::payload).cloned().collect()
    }

    pub(super) fn drop_partials(&mut self) -> Vec<Cargo> {
        let mut dropped = Vec::new();
        self.update_flows(|flow, abandoned| {
            if flow.partial.is_some() {
                dropped.extend(flow.remove(0, abandoned).map(|queued| queued.cargo()));
            }
        });
        dropped
    }

    pub(super) fn restart_partials(&mut self) {
        self.update_flows(|flow, _| flow.partial = None);
        self.abandoned.clear();
    }

    /// Allows the rest of a long message.
    pub(super) fn on_grant(&mut self, id: u32) {
        self.update_flows(|flow, _| {
            if let Some(partial) = flow.partial.as_mut().filter(|partial| partial.id == Some(id)) {
                partial.allowed = usize::MAX;
            }
        });
    }

    fn update_flows(&mut self, mut update: impl FnMut(&mut Flow, &mut Vec<u32>)) {
        update(&mut self.shared, &mut self.abandoned);
        self.flows.retain_mut(|(_, flow)| {
            update(flow, &mut self.abandoned);
            !flow.messages.is_empty()
        });
    }

    /// Returns the messages one by one, in the order in which they were queued. `peer` is their receiver.
    pub(super) fn into_payloads(self, peer: MemberId) -> Vec<Payload> {
        let decode = |bytes: &[u8]| {
            let received = Received::decode(peer, bytes, |from, to| Bytes::copy_from_slice(&bytes[from..to]));
            received.map(|received| received.to_payload())
        };
        let mut all = Vec::from(self.shared.messages);
        all.extend(self.flows.into_iter().flat_map(|(_, flow)| flow.messages));
        all.sort_by_key(|queued| queued.ticket);
        let mut payloads = Vec::new();
        for queued in all {
            match queued.content {
                Content::One(payload) | Content::Long(payload) => payloads.push(payload),
                Content::Run(_, run) => payloads.extend(run.iter().filter_map(decode)),
            }
        }
        payloads
    }
}

/// Frames.
impl Queue {
    /// Moves as many messages into a frame as fit, and passes those that are complete to `written`.
    pub(super) fn fill(
        &mut self,
        framing: Framing,
        frame: &mut FrameWriter<'_>,
        written: &mut impl FnMut(Queued),
    ) {
        // First, so that the peer has room for the messages that take their place.
        while let Some(id) = self.abandoned.pop() {
            let _fits = frame.push_abandon(id);
        }
        let left = self.starts_left(framing);
        let Self { shared, flows, last_id, is_shared_first, .. } = self;
        let starts = &mut Starts { framing, left, last_id };
        *is_shared_first = !*is_shared_first && !flows.is_empty();
        let mut is_full = *is_shared_first && shared.fill(starts, frame, written) == Stop::FrameFull;
        let mut blocked = 0;
        while !is_full
            && blocked < flows.len()
            && let Some((topic, mut flow)) = flows.pop_front()
        {
            let stop = flow.fill(starts, frame, written);
            is_full = stop == Stop::FrameFull;
            blocked = if stop == Stop::Blocked { blocked + 1 } else { 0 };
            if !flow.messages.is_empty() {
                flows.push_back((topic, flow));
            }
        }
        while !is_full && shared.fill(starts, frame, written) == Stop::Yielded {}
        if self.shared.messages.is_empty() && !self.shares.is_empty() {
            self.shares.clear();
        }
    }
}

impl Starts<'_> {
    fn next(&mut self) -> Option<Partial> {
        self.left = self.left.checked_sub(1)?;
        if self.framing == Framing::Fragments {
            return Some(Partial { id: None, sent: 0, allowed: usize::MAX });
        }
        *self.last_id = self.last_id.wrapping_add(1);
        Some(Partial { id: Some(*self.last_id), sent: 0, allowed: UNGRANTED_MAX })
    }
}

impl Flow {
    fn push_back(&mut self, queued: Queued) {
        self.bytes += queued.size();
        self.messages.push_back(queued);
    }

    fn push_front(&mut self, queued: Queued) {
        self.bytes += queued.size();
        self.messages.push_front(queued);
    }

    fn pop(&mut self) -> Option<Queued> {
        self.partial = None;
        let queued = self.messages.pop_front()?;
        self.bytes -= queued.size();
        Some(queued)
    }

    fn remove(&mut self, at: usize, abandoned: &mut Vec<u32>) -> Option<Queued> {
        if at == 0 {
            abandoned.extend(self.partial.take().and_then(|partial| partial.id));
        }
        let queued = self.messages.remove(at)?;
        self.bytes -= queued.size();
        Some(queued)
    }

    /// Moves the messages of a topic to a new flow.
    fn split_off(&mut self, topic: TopicKey) -> Self {
        let mut own = Self::default();
        if self.messages.front().is_some_and(|first| first.topic() == topic) {
            own.partial = self.partial.take();
        }
        for queued in mem::take(&mut self.messages) {
            if queued.topic() == topic { own.push_back(queued) } else { self.messages.push_back(queued) }
        }
        self.bytes -= own.bytes;
        own
    }

    /// Returns whether the rest of the first message must be sent.
    fn is_committed(&self) -> bool {
        self.partial.is_some_and(|partial| partial.id.is_none())
    }

    fn request_position(&self, call: u32) -> Option<usize> {
        let mut removable = self.messages.iter().enumerate().skip(self.is_committed().into());
        let is_request = |queued: &Queued| queued.payload().and_then(Payload::request) == Some(call);
        removable.find(|(_, queued)| is_request(queued)).map(|(at, _)| at)
    }

    fn fill(
        &mut self,
        starts: &mut Starts<'_>,
        frame: &mut FrameWriter<'_>,
        written: &mut impl FnMut(Queued),
    ) -> Stop {
        while let Some(first) = self.messages.front() {
            let parts = match &first.content {
                Content::One(payload) | Content::Long(payload) => payload.encoded_parts(),
                Content::Run(..) if first.size() > frame.remaining() => return Stop::FrameFull,
                Content::Run(_, run) => {
                    for message in run.iter() {
                        let _fits = frame.push_payload(&[message]);
                    }
                    self.pop().map(&mut *written);
                    continue;
                }
            };
            if self.partial.is_none() && frame.push_payload(&parts) {
                self.pop().map(&mut *written);
                continue;
            }
            let total = parts.iter().map(|part| part.len()).sum::<usize>();
            let room = frame.remaining().saturating_sub(CHUNK_OVERHEAD);
            let partial = match self.partial {
                Some(partial) if partial.sent == partial.allowed => return Stop::Blocked,
                Some(_) if room == 0 => return Stop::FrameFull,
                Some(partial) => partial,
                None if total < FRAGMENTED_MIN || room < FIRST_FRAGMENT_MIN => return Stop::FrameFull,
                None => match starts.next() {
                    Some(partial) => partial,
                    None => return Stop::Blocked,
                },
            };
            let to = total.min(partial.allowed).min(partial.sent + room);
            let left = u32::try_from(total - to).unwrap_or(u32::MAX);
            let bytes = slice_parts(parts, partial.sent, to);
            let _fits = match partial.id {
                Some(id) => frame.push_chunk(id, left, &bytes),
                None => frame.push_fragment(left, &bytes),
            };
            self.partial = Some(Partial { sent: to, ..partial });
            if left == 0 {
                starts.left += 1;
                self.pop().map(&mut *written);
                return Stop::Yielded;
            }
        }
        Stop::Empty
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
