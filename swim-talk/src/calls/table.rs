//! Open calls, and the requests that belong to them.

use alloc::boxed::Box;
use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::{Epoch, Instant, MemberId};

use super::options::{CallEvent, CallOptions};
use super::repeats::Repeats;
use super::unbound::{Group, Unbound};
use crate::call_error::{CallError, CallErrorKind};
use crate::dest::OwnedDest;
use crate::earlier::barrier;
use crate::owners::{ShardKey, mix};
use crate::parts::{ReceivedParts, part_size};
use crate::subscriptions::Receivers;
use crate::topic::{TopicId, TopicKey};

/// Maximum number of calls that are open, or have replies that were not read.
const CALLS_MAX: usize = 65_536;

/// A call of the program, or one that this member makes for another member.
pub(crate) struct Call {
    pub(crate) to: Callee,
    pub(crate) topic: TopicId,
    pub(crate) body: Bytes,
    pub(crate) options: CallOptions,
    pub(crate) deadline: Instant,
    /// Time until which the call waits for a member that serves the topic.
    pub(super) handler_deadline: Instant,
    /// Members that have not accepted the request, and are not asked again.
    pub(crate) tried: Vec<MemberId>,
    /// Number of members that were busy or could not be reached.
    pub(crate) tries: usize,
    /// The members that may be asked; `None` for all.
    pub(crate) among: Option<Vec<MemberId>>,
    /// The destination that selects them, unless its condition was borrowed.
    pub(crate) selection: Option<OwnedDest>,
    /// Empty unless the call is idempotent.
    pub(super) repeats: Repeats,
    /// Of a call to any member, among those on its topic.
    pub(crate) number: u64,
    /// Set once the call has waited for a busy member. It then waits until its deadline, whatever happens to that member.
    pub(crate) has_waited_for_room: bool,
    /// The last rejection by the owner of the key.
    pub(crate) rejection: Option<Rejection>,
    /// The receivers at the last attempt, if that has found no owner.
    pub(super) during_outage: Option<Arc<Receivers>>,
    /// The member for which this one calls; `None` for a call of the program.
    pub(crate) caller: Option<Caller>,
    /// Numbers of the requests without a response.
    pub(crate) open: Vec<u32>,
    replies: VecDeque<CallEvent>,
    /// Members that have responded in parts.
    pub(crate) parts: BTreeMap<MemberId, ReceivedParts>,
    reader: Reader,
    /// Set while the call is in [`Unbound`]. Its [group](Self::group) must not change meanwhile.
    is_unbound: bool,
    has_ended: bool,
}

/// What the program does with the replies of a call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reader {
    /// At first, and after it has found no reply: the next one must wake it.
    Waiting,
    Woken,
    /// It reads no more, so the call is removed at its end.
    Detached,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Callee {
    One(MemberId),
    Any,
    Owner(ShardKey),
    Many,
}

/// Whether a request stays with its member.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Binding {
    Early,
    /// The member returns it if it has to wait.
    Late,
}

pub(crate) struct Rejection {
    pub(crate) member: MemberId,
    /// After a restart, the member may accept the request.
    pub(crate) epoch: Option<Epoch>,
    pub(crate) error: CallError,
}

/// A member for which this one calls others.
#[derive(Clone, Copy)]
pub(crate) struct Caller {
    /// Member that receives the responses, and its number of the call.
    pub(crate) peer: MemberId,
    pub(crate) number: u32,
    /// Member whose program has made the call.
    pub(crate) author: MemberId,
    pub(crate) hops: u8,
}

impl Call {
    pub(crate) fn new(now: Instant, to: Callee, topic: TopicId, body: Bytes, options: CallOptions) -> Self {
        Self {
            to,
            topic,
            body,
            options,
            deadline: now + options.timeout,
            handler_deadline: now + options.wait_for_handler.min(options.timeout),
            tried: Vec::new(),
            tries: 0,
            among: None,
            selection: None,
            repeats: Repeats::default(),
            number: 0,
            has_waited_for_room: false,
            rejection: None,
            during_outage: None,
            caller: None,
            open: Vec::new(),
            replies: VecDeque::new(),
            parts: BTreeMap::new(),
            reader: Reader::Waiting,
            is_unbound: false,
            has_ended: false,
        }
    }

    /// Returns whether the call waits for a member until its deadline, because one was restarting.
    pub(crate) fn waits_until_deadline(&self) -> bool {
        self.options.waits_for_restart
            && self.handler_deadline == self.deadline
            && self.options.timeout > self.options.wait_for_handler
    }

    fn group(&self) -> Group {
        Group { topic: self.topic.raw(), among: self.among.clone(), except: self.tried.clone() }
    }

    /// Adds a reply. Returns whether it ends the call.
    fn add_reply(&mut self, reply: CallEvent) -> bool {
        let is_last = match reply {
            CallEvent::Answer { last, .. } => last,
            CallEvent::End(_) | CallEvent::Fault(..) => true,
            CallEvent::Ack(_) | CallEvent::Done { .. } => false,
        };
        self.replies.push_back(self.correct_if_lost(reply));
        if self.to != Callee::Many {
            return is_last;
        }
        if self.open.is_empty() {
            self.replies.push_back(CallEvent::Done { unanswered: Vec::new() });
        }
        self.open.is_empty()
    }

    /// Adds the reply for the requests that are still open at a deadline.
    fn time_out(&mut self, error: CallError, open: &[(u32, SentRequest)]) {
        let mut unanswered = open.iter().flat_map(|(_, sent)| &sent.to).copied();
        let reply = match (self.to, self.rejection.take()) {
            (Callee::Many, _) => {
                if !error.kind().may_have_run() {
                    self.replies.push_back(CallEvent::error(None, error));
                }
                CallEvent::Done { unanswered: unanswered.collect() }
            }
            (_, Some(Rejection { member, error, .. })) if open.is_empty() => {
                CallEvent::error(Some(member), error)
            }
            _ => {
                // The member has not accepted the request, so it has not run.
                let rejection = open.iter().find_map(|(_, sent)| sent.waits_for.clone());
                CallEvent::error(unanswered.next(), rejection.unwrap_or(error))
            }
        };
        self.replies.push_back(self.correct_if_lost(reply));
    }
}

#[derive(Default)]
pub(crate) struct CallTable {
    /// Boxed, because the map moves its values at each removal.
    all: BTreeMap<u64, Box<Call>>,
    /// Open requests by their number on the wire.
    requests: BTreeMap<u32, SentRequest>,
    /// Calls for other members, by [`Caller::peer`] and [`Caller::number`].
    forwarded: BTreeMap<(MemberId, u32), u64>,
    last_number: u32,
    deadlines: BTreeSet<(Instant, u64)>,
    /// Calls that wait for a member to ask.
    waiting: BTreeSet<u64>,
    /// Calls that wait for the join.
    before_join: BTreeSet<u64>,
    pub(super) unbound: Unbound,
}

#[derive(Clone)]
pub(crate) struct SentRequest {
    pub(crate) call: u64,
    pub(crate) topic: TopicKey,
    /// Member at the other end of the link: the callee, or a member that forwards the request.
    pub(crate) peer: MemberId,
    /// Callees that have not responded.
    pub(crate) to: Vec<MemberId>,
    pub(crate) sent: Instant,
    /// Number of relays tried before.
    pub(crate) relays: u8,
    pub(crate) binding: Binding,
    /// Reason why it waits in the [`Backlog`](super::backlog::Backlog), and no response is expected; `None` if it was sent.
    pub(crate) waits_for: Option<CallError>,
}

/// Calls.
impl CallTable {
    /// Each run starts at another number, so that it does not take a late response to an earlier run for its own.
    pub(crate) fn new(epoch: Epoch) -> Self {
        // 27 bits, so that a number takes four bytes on the wire.
        Self { last_number: u32::try_from(mix(epoch.get()) >> 37).unwrap_or(0), ..Self::default() }
    }

    pub(crate) fn has_room(&self) -> bool {
        self.all.len() < CALLS_MAX
    }

    pub(crate) fn insert(&mut self, id: u64, call: Box<Call>) {
        if let Some(Caller { peer, number, .. }) = call.caller {
            self.forwarded.insert((peer, number), id);
        }
        self.deadlines.insert((call.deadline, id));
        self.all.insert(id, call);
    }

    /// Returns a call that has not ended.
    pub(crate) fn get(&self, id: u64) -> Option<&Call> {
        self.all.get(&id).map(Box::as_ref).filter(|call| !call.has_ended)
    }

    pub(crate) fn get_mut(&mut self, id: u64) -> Option<&mut Call> {
        self.all.get_mut(&id).map(Box::as_mut).filter(|call| !call.has_ended)
    }

    pub(crate) fn forwarded_for(&self, peer: MemberId) -> Vec<u64> {
        self.forwarded.range((peer, 0)..=(peer, u32::MAX)).map(|(_, &id)| id).collect()
    }

    pub(crate) fn has_forwarded(&self) -> bool {
        !self.forwarded.is_empty()
    }

    pub(crate) fn find_forwarded(&self, peer: MemberId, number: u32) -> Option<u64> {
        self.forwarded.get(&(peer, number)).copied()
    }

    /// Lets a call wait for a member to ask. Returns `false` after its deadline for that.
    pub(crate) fn wait(&mut self, now: Instant, id: u64) -> bool {
        let Some(call) = self.all.get(&id).filter(|call| call.handler_deadline > now) else { return false };
        self.deadlines.insert((call.handler_deadline, id));
        self.waiting.insert(id);
        true
    }

    /// Returns whether the call has waited for a member to ask.
    pub(crate) fn stop_waiting(&mut self, id: u64) -> bool {
        self.waiting.remove(&id)
    }

    /// Extends the time for which a call waits for a member to its deadline.
    pub(crate) fn wait_until_deadline(&mut self, id: u64) {
        if let Some(call) = self.all.get_mut(&id).filter(|call| call.handler_deadline < call.deadline) {
            self.deadlines.remove(&(call.handler_deadline, id));
            call.handler_deadline = call.deadline;
        }
    }

    pub(crate) fn wait_for_join(&mut self, id: u64) {
        self.before_join.insert(id);
    }

    /// Returns the calls that have waited for the join. Their time to wait for a handler starts now.
    pub(crate) fn take_before_join(&mut self, now: Instant) -> BTreeSet<u64> {
        for id in &self.before_join {
            if let Some(call) = self.all.get_mut(id) {
                call.handler_deadline = call.deadline.min(now + call.options.wait_for_handler);
            }
        }
        core::mem::take(&mut self.before_join)
    }

    pub(crate) fn count_before_join(&self) -> usize {
        self.before_join.len()
    }

    pub(crate) fn waits_for_join(&self, id: u64) -> bool {
        self.before_join.contains(&id)
    }

    /// Lets a call wait until a member has room.
    pub(crate) fn unbind(&mut self, now: Instant, id: u64) {
        let Some(call) = self.all.get_mut(&id) else { return violated!("only an open call waits") };
        call.is_unbound = true;
        call.has_waited_for_room = true;
        self.unbound.insert(now, call.group(), id, (!call.options.keeps_order).then_some(call.deadline));
    }

    /// Ends the wait of a call for room, if it waits.
    pub(crate) fn take_unbound(&mut self, id: u64) {
        if let Some(call) = self.all.get_mut(&id).filter(|call| call.is_unbound) {
            call.is_unbound = false;
            self.unbound.remove(&call.group(), id, call.deadline);
        }
    }

    pub(crate) fn is_unbound(&self, id: u64) -> bool {
        self.get(id).is_some_and(|call| call.is_unbound)
    }

    /// Returns whether an older call waits for room at the same members.
    pub(crate) fn has_unbound_before(&self, id: u64) -> bool {
        if self.unbound.is_empty() {
            return false;
        }
        let call = self.get(id).filter(|call| !call.options.runs_to_end);
        call.and_then(|call| self.unbound.first_of(&call.group())).is_some_and(|first| first < id)
    }

    /// Returns the number of the program's calls that have no request at a member, or on its way there.
    pub(crate) fn count_waiting(&self) -> usize {
        let is_sent = |number: &u32| self.requests.get(number).is_some_and(|sent| sent.waits_for.is_none());
        let open = self.all.values().filter(|call| !call.has_ended && call.caller.is_none());
        open.filter(|call| !call.open.iter().any(is_sent)).count()
    }

    pub(crate) fn take_waiting(&mut self) -> BTreeSet<u64> {
        core::mem::take(&mut self.waiting)
    }

    /// Adds a reply. Returns whether to wake the program.
    pub(crate) fn add_reply(&mut self, id: u64, reply: CallEvent) -> bool {
        let Some(call) = self.get_mut(id) else {
            violated!("only an open call has replies");
            return false;
        };
        // A member can repeat an ack without limit, and must not use up memory.
        if matches!(reply, CallEvent::Ack(_)) && call.replies.contains(&reply) {
            return false;
        }
        let is_last = call.add_reply(reply);
        if call.reader == Reader::Detached {
            call.replies.clear();
            if is_last {
                self.remove(id);
            }
            return false;
        }
        let is_awaited = core::mem::replace(&mut call.reader, Reader::Woken) == Reader::Waiting;
        if is_last {
            self.end(id);
        }
        is_awaited
    }

    /// Drops the replies of a call, now and later. Its requests stay open.
    pub(crate) fn detach(&mut self, id: u64) {
        if let Some(call) = self.get_mut(id) {
            call.reader = Reader::Detached;
            call.replies.clear();
        } else {
            self.all.remove(&id);
        }
    }

    /// Returns a call that has an unread reply, also if it has ended.
    pub(crate) fn unread(&self, id: u64) -> Option<&Call> {
        let call = self.all.get(&id)?;
        if call.replies.is_empty() { None } else { Some(call) }
    }

    pub(crate) fn next_reply(&mut self, id: u64) -> Option<CallEvent> {
        let Entry::Occupied(mut entry) = self.all.entry(id) else { return None };
        let call = entry.get_mut();
        if call.reader == Reader::Detached {
            return None;
        }
        let reply = call.replies.pop_front();
        call.reader = if reply.is_none() { Reader::Waiting } else { Reader::Woken };
        if call.has_ended && call.replies.is_empty() {
            entry.remove();
        }
        reply
    }

    /// Adds the last reply of a call that [`end`](Self::end) has ended with these requests. Returns whether to wake the
    /// program.
    pub(crate) fn time_out(&mut self, id: u64, error: CallError, open: &[(u32, SentRequest)]) -> bool {
        let Some(call) = self.all.get_mut(&id) else { return false };
        if call.reader == Reader::Detached {
            self.all.remove(&id);
            return false;
        }
        call.time_out(error, open);
        core::mem::replace(&mut call.reader, Reader::Woken) == Reader::Waiting
    }

    /// Ends a call, whose replies can still be read. Returns the requests without a response.
    pub(crate) fn end(&mut self, id: u64) -> Vec<(u32, SentRequest)> {
        let Some(call) = self.all.get_mut(&id) else { return Vec::new() };
        if core::mem::take(&mut call.is_unbound) {
            self.unbound.remove(&call.group(), id, call.deadline);
        }
        call.has_ended = true;
        call.body = Bytes::new();
        self.deadlines.remove(&(call.deadline, id));
        self.deadlines.remove(&(call.handler_deadline, id));
        self.waiting.remove(&id);
        self.before_join.remove(&id);
        let open = core::mem::take(&mut call.open).into_iter();
        open.filter_map(|number| Some((number, self.requests.remove(&number)?))).collect()
    }

    /// Removes a call with its replies. Returns the requests without a response.
    pub(crate) fn remove(&mut self, id: u64) -> Vec<(u32, SentRequest)> {
        let open = self.end(id);
        if let Some(Caller { peer, number, .. }) = self.all.remove(&id).and_then(|call| call.caller) {
            self.forwarded.remove(&(peer, number));
        }
        open
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(at, _)| at)
    }

    /// Returns the next call whose deadline has passed, and the reason for which it ends.
    pub(crate) fn next_expired(&mut self, now: Instant) -> Option<(u64, CallErrorKind)> {
        while let Some(&(at, id)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            self.deadlines.remove(&(at, id));
            let Some(call) = self.get(id) else {
                violated!("the deadlines of a call end with it");
                continue;
            };
            if self.waiting.contains(&id) {
                return Some((id, CallErrorKind::NoHandler));
            }
            if call.deadline <= now {
                return Some((id, CallErrorKind::TimedOut));
            }
        }
        None
    }
}

/// Requests.
impl CallTable {
    /// Adds a request of a call to the members `to`, over the link to `peer`. Returns its number.
    pub(crate) fn add_request(
        &mut self,
        now: Instant,
        id: u64,
        peer: MemberId,
        to: Vec<MemberId>,
        relays: u8,
        binding: Binding,
    ) -> u32 {
        loop {
            self.last_number = self.last_number.wrapping_add(1);
            if barrier::lane_of(self.last_number).is_none() && !self.requests.contains_key(&self.last_number)
            {
                break;
            }
        }
        if let Some(call) = self.all.get_mut(&id).filter(|call| !call.has_ended) {
            let topic = call.topic.raw();
            let request =
                SentRequest { call: id, topic, peer, to, sent: now, relays, binding, waits_for: None };
            self.requests.insert(self.last_number, request);
            call.open.push(self.last_number);
        } else {
            violated!("only an open call sends requests");
        }
        self.last_number
    }

    pub(crate) fn request(&self, number: u32) -> Option<SentRequest> {
        self.requests.get(&number).cloned()
    }

    /// Adds a request to the backlog of a member. Returns its number.
    pub(crate) fn add_waiting(&mut self, now: Instant, id: u64, member: MemberId, error: CallError) -> u32 {
        let number = self.add_request(now, id, member, alloc::vec![member], 0, Binding::Early);
        if let Some(request) = self.requests.get_mut(&number) {
            // A program that has set `wait_for_handler` expects that limit once a member has left, which is busy before.
            if error.kind() == CallErrorKind::Busy
                && let Some(call) = self.all.get_mut(&id).filter(|call| call.options.waits_for_restart)
            {
                call.has_waited_for_room = true;
            }
            request.waits_for = Some(error);
        }
        number
    }

    /// Returns a request if it was sent over the link to `peer`. Other members must not respond to it.
    pub(crate) fn request_to(&self, number: u32, peer: MemberId) -> Option<&SentRequest> {
        self.requests.get(&number).filter(|sent| sent.peer == peer && sent.waits_for.is_none())
    }

    pub(crate) fn requests_to(&self, peer: MemberId) -> Vec<(u32, SentRequest)> {
        let sent = self.requests.iter().filter(|(_, sent)| sent.peer == peer && sent.waits_for.is_none());
        sent.map(|(&number, sent)| (number, sent.clone())).collect()
    }

    pub(crate) fn requests_of(&self, id: u64) -> Vec<(u32, SentRequest)> {
        let open = self.get(id).map(|call| call.open.as_slice()).unwrap_or_default();
        open.iter().filter_map(|&number| Some((number, self.requests.get(&number)?.clone()))).collect()
    }

    /// Removes a member from a request. Returns the request, or `None` if no response of the member was expected.
    pub(crate) fn end_request(&mut self, number: u32, peer: MemberId, from: MemberId) -> Option<SentRequest> {
        let Entry::Occupied(mut entry) = self.requests.entry(number) else { return None };
        let sent = entry.get_mut();
        let at = sent.to.iter().position(|&member| member == from).filter(|_| sent.peer == peer)?;
        sent.to.swap_remove(at);
        if !sent.to.is_empty() {
            return Some(sent.clone());
        }
        let ended = entry.remove();
        if let Some(call) = self.all.get_mut(&ended.call)
            && let Some(at) = call.open.iter().position(|&open| open == number)
        {
            call.open.swap_remove(at);
        }
        Some(ended)
    }

    /// Records that the program has read a part. Returns the request and its new credit, if the member must know it.
    pub(crate) fn on_part_read(&mut self, id: u64, from: MemberId, body: &Bytes) -> Option<(u32, u64)> {
        let call = self.all.get_mut(&id)?;
        let members = call.parts.len();
        let credit = call.parts.get_mut(&from)?.on_read(part_size(body), members);
        let is_open = |number: &&u32| self.requests.get(number).is_some_and(|sent| sent.to.contains(&from));
        let number = call.open.iter().find(is_open)?;
        // Without flow control, the member expects no credit.
        if call.options.in_parts { Some((*number, credit?)) } else { None }
    }
}
