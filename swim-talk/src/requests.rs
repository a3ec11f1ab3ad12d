//! Requests from other members that have no response yet.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use crate::message::{Message, Request, RequestId, TraceContext};
use crate::parts::SentParts;
use crate::schema::SenderSchema;
use crate::topic::TopicId;

/// Maximum number of open requests from one member in one inbox, so that a busy topic blocks no other.
pub(crate) const PER_MEMBER_MAX: u16 = 1_024;

#[derive(Default)]
pub(crate) struct Requests {
    /// Boxed, because the map moves its values at each removal.
    all: BTreeMap<u64, Box<OpenRequest>>,
    by_call: BTreeMap<(MemberId, u32), u64>,
    per_member: BTreeMap<(MemberId, u64), u16>,
    deadlines: BTreeSet<(Instant, u64)>,
}

budgets!(Requests { returns: [all, by_call, per_member, deadlines], stays: [] });

pub(crate) struct OpenRequest {
    /// The caller.
    pub(crate) from: MemberId,
    pub(crate) is_proven: bool,
    /// Number chosen by the caller; `None` for a message that is handled like a request, and gets no response.
    pub(crate) call: Option<u32>,
    pub(crate) topic: TopicId,
    pub(crate) schema: Option<SenderSchema>,
    pub(crate) body: Bytes,
    /// For a message, the start of its handler.
    pub(crate) received: Instant,
    pub(crate) deadline: Instant,
    pub(crate) trace: Option<TraceContext>,
    pub(crate) inbox: u64,
    /// Whether the request was delivered to the program.
    pub(crate) is_active: bool,
    /// Set while the response waits for room in a queue.
    pub(crate) has_response: bool,
    pub(crate) parts: SentParts,
    /// Set if the caller accepts that the request is returned, after this time in the queue.
    pub(crate) patience: Option<Duration>,
    pub(crate) attachment: Attachment,
}

/// How a request depends on its caller.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Attachment {
    /// It is cancelled if its caller is gone.
    Attached,
    /// It is detached then, because its caller has set [`run_to_end`](crate::CallOptions::run_to_end).
    Detachable,
    /// Its caller is gone. The request runs until its deadline, and its replies are dropped.
    Detached,
}

impl Requests {
    /// Returns whether another request of a member is accepted, and its number is not in use.
    pub(crate) fn has_room(&self, peer: MemberId, inbox: u64, call: u32) -> bool {
        self.per_member.get(&(peer, inbox)).is_none_or(|&count| count < PER_MEMBER_MAX)
            && !self.by_call.contains_key(&(peer, call))
    }

    pub(crate) fn add(&mut self, id: u64, request: OpenRequest) {
        if let Some(call) = request.call {
            *self.per_member.entry((request.from, request.inbox)).or_default() += 1;
            self.by_call.insert((request.from, call), id);
        }
        self.deadlines.insert((request.deadline, id));
        self.all.insert(id, Box::new(request));
    }

    pub(crate) fn remove(&mut self, id: u64) -> Option<Box<OpenRequest>> {
        let request = self.all.remove(&id)?;
        self.deadlines.remove(&(request.deadline, id));
        let Some(call) = request.call else { return Some(request) };
        self.by_call.remove(&(request.from, call));
        if let Some(count) = self.per_member.get_mut(&(request.from, request.inbox)) {
            *count -= 1;
            if *count == 0 {
                self.per_member.remove(&(request.from, request.inbox));
            }
        }
        Some(request)
    }

    /// Marks a request as active, and returns it for delivery.
    pub(crate) fn start(&mut self, id: u64) -> Option<Message> {
        let open = self.get_mut(id)?;
        open.is_active = true;
        let &mut OpenRequest { from, is_proven, topic, deadline, trace, .. } = open;
        let schema = open.schema.take();
        let accepts_any_format = topic.has_any_format;
        let request = Request { id: RequestId(id), from, is_proven, deadline, trace, accepts_any_format };
        let body = core::mem::take(&mut open.body);
        Some(Message {
            from,
            is_proven,
            topic,
            topic_name: None,
            body,
            schema,
            stamp: None,
            request: Some(request),
        })
    }

    pub(crate) fn contains(&self, id: u64) -> bool {
        self.all.contains_key(&id)
    }

    pub(crate) fn get(&self, id: u64) -> Option<&OpenRequest> {
        self.all.get(&id).map(Box::as_ref)
    }

    pub(crate) fn get_mut(&mut self, id: u64) -> Option<&mut OpenRequest> {
        self.all.get_mut(&id).map(Box::as_mut)
    }

    pub(crate) fn find(&self, peer: MemberId, call: u32) -> Option<u64> {
        self.by_call.get(&(peer, call)).copied()
    }

    pub(crate) fn of_member(&self, peer: MemberId) -> Vec<u64> {
        self.by_call.range((peer, 0)..=(peer, u32::MAX)).map(|(_, &id)| id).collect()
    }

    /// Returns the requests that were not delivered yet, oldest first.
    pub(crate) fn queued(&self) -> impl Iterator<Item = (u64, &OpenRequest)> {
        self.all.iter().filter(|(_, request)| !request.is_active).map(|(&id, request)| (id, request.as_ref()))
    }

    /// Returns the told messages whose handlers run.
    pub(crate) fn running_messages(&self) -> impl Iterator<Item = &OpenRequest> {
        self.all.values().map(AsRef::as_ref).filter(|request| request.call.is_none())
    }

    /// Returns the ids of all requests, the oldest first.
    pub(crate) fn ids(&self) -> impl DoubleEndedIterator<Item = u64> {
        self.all.keys().copied()
    }

    /// Returns the number of open requests, as reported to callers: at most 255.
    pub(crate) fn load(&self) -> u8 {
        u8::try_from(self.all.len()).unwrap_or(u8::MAX)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Returns whether a member waits for a response.
    pub(crate) fn owes(&self, member: MemberId) -> bool {
        self.per_member.range((member, 0)..=(member, u64::MAX)).next().is_some()
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(at, _)| at)
    }

    /// Returns a request whose deadline has passed.
    pub(crate) fn next_expired(&self, now: Instant) -> Option<u64> {
        self.deadlines.first().filter(|(at, _)| *at <= now).map(|&(_, id)| id)
    }
}
