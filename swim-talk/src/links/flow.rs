//! A flow: queued messages that are written first in, first out, whole or in parts.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem;

use swim_codec::{CHUNK_OVERHEAD, PAYLOAD_OVERHEAD};

use super::budget::{Budget, Usage};
use super::in_flight::Ticket;
use super::packet::{Packet, Record};
use super::reassembly::UNGRANTED_MAX;
use super::schemas::SessionSchemas;
use crate::header::HEADER_MAX;
use crate::payload::Payload;

/// Length of a message that fits an empty frame, in bytes. A topic with more has a backlog of its own.
pub(super) const TURN: usize = 60 * 1024;
/// Messages shorter than this, in bytes, are not divided: they wait for the next packet.
const CHUNKED_MIN: usize = 4 * 1024;
/// Minimum room for a first chunk, in bytes. A receiver that discards the message needs its header and subject.
const FIRST_CHUNK_MIN: usize = 512;

/// Messages that are written first in, first out.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Flow {
    messages: VecDeque<Queued>,
    usage: Usage,
    /// Set while the first message is partly sent.
    pub(super) partial: Option<Partial>,
    /// Size of the longest message so far. It counts after it is written, because those behind it are still queued.
    longest: usize,
}

#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct Partial {
    pub(super) id: u32,
    pub(super) sent: usize,
    /// Number of bytes that may be sent.
    pub(super) allowed: usize,
}

/// What the flows share while they fill a packet.
pub(super) struct Filling<'a> {
    pub(super) packet: &'a mut Packet,
    pub(super) schemas: &'a mut SessionSchemas,
    /// Number of messages that may still be started in parts.
    pub(super) starts: usize,
    /// Id of the last message that was.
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
    pub(super) payload: Payload,
    pub(super) ticket: Ticket,
    pub(super) budget: Budget,
    /// A long message has its own limit, and counts only its header against its budget.
    pub(super) is_long: bool,
}

impl Queued {
    /// Creates a record of the protocol, which no flush waits for.
    pub(super) fn control(payload: Payload) -> Self {
        Self { budget: Budget::of(&payload), payload, ticket: Ticket::default(), is_long: false }
    }

    /// Returns the number of bytes that it counts against its budget.
    pub(super) fn size(&self) -> usize {
        if self.is_long { HEADER_MAX } else { self.payload.size() }
    }

    /// Returns the number of bytes that it takes in a packet, if it is written whole.
    #[inline]
    pub(super) fn record_len(&self) -> usize {
        self.payload.encoded_len() + PAYLOAD_OVERHEAD
    }
}

impl Filling<'_> {
    fn start(&mut self) -> Option<Partial> {
        self.starts = self.starts.checked_sub(1)?;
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

    pub(super) fn longest(&self) -> usize {
        self.longest
    }

    pub(super) fn request_position(&self, call: u32) -> Option<usize> {
        self.messages.iter().position(|queued| queued.payload.request() == Some(call))
    }
}

/// Adding, removing and writing messages.
impl Flow {
    pub(super) fn push_back(&mut self, queued: Queued) {
        self.add(&queued);
        self.messages.push_back(queued);
    }

    /// Queues a message before all of which nothing was sent yet.
    pub(super) fn push_ahead(&mut self, queued: Queued) {
        self.add(&queued);
        self.messages.insert(usize::from(self.partial.is_some()), queued);
    }

    fn add(&mut self, queued: &Queued) {
        self.usage[queued.budget] += queued.size();
        self.longest = self.longest.max(queued.payload.size());
    }

    fn pop(&mut self) -> Option<Queued> {
        self.partial = None;
        let queued = self.messages.pop_front()?;
        self.usage[queued.budget] -= queued.size();
        Some(queued)
    }

    pub(super) fn remove(&mut self, at: usize, notices: &mut Vec<Record>) -> Option<Queued> {
        if at == 0 {
            notices.extend(self.partial.take().map(|partial| Record::Abandon(partial.id)));
        }
        let queued = self.messages.remove(at)?;
        self.usage[queued.budget] -= queued.size();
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
                self.usage[queued.budget] -= queued.size();
                taken.push(queued);
            } else {
                self.messages.push_back(queued);
            }
        }
    }

    pub(super) fn into_messages(self) -> VecDeque<Queued> {
        self.messages
    }

    /// Moves as many messages or chunks into a packet as fit.
    pub(super) fn fill(&mut self, filling: &mut Filling<'_>) -> Stop {
        while let Some(first) = self.messages.front() {
            if self.partial.is_some_and(|partial| partial.sent == partial.allowed) {
                return Stop::Blocked;
            } else if !filling.schemas.introduce(first.payload.schema(), filling.packet) {
                return Stop::PacketFull;
            }
            let len = first.record_len();
            if self.partial.is_none() && len <= filling.packet.remaining() {
                self.pop().into_iter().for_each(|message| filling.packet.push(Record::Whole(message)));
                continue;
            }
            let total = len - PAYLOAD_OVERHEAD;
            let room = filling.packet.remaining().saturating_sub(CHUNK_OVERHEAD);
            let Partial { id, sent, allowed } = match self.partial {
                Some(_) if room == 0 => return Stop::PacketFull,
                Some(partial) => partial,
                None if first.payload.count > 1 || total < CHUNKED_MIN || room < FIRST_CHUNK_MIN => {
                    return Stop::PacketFull;
                }
                None => match filling.start() {
                    Some(partial) => partial,
                    None => return Stop::Blocked,
                },
            };
            let to = total.min(allowed).min(sent + room);
            filling.packet.push(Record::Chunk { message: first.clone(), id, from: sent, to });
            self.partial = Some(Partial { id, sent: to, allowed });
            if to == total {
                filling.starts += 1;
                self.pop();
                return Stop::Yielded;
            }
        }
        Stop::Empty
    }
}
