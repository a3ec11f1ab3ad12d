//! Incoming requests, and the responses of the program.
//!
//! This module returns a request, or rejects it as `Busy` or `NoHandler`, only while the program has not taken it. Callers
//! rely on that when they try another member.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::ops::Bound;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use self::callers::Callers;
use crate::call_error::{CallError, CallErrorKind};
use crate::context::{Context, Discard, Ready};
use crate::deadline::earliest;
use crate::dest::SendError;
use crate::header::{Ask, Header, LateBinding};
use crate::links::{Lane, lane_for};
use crate::loss_cause::LossCause;
use crate::message::{Delivery, InboxId, Loss, Message, RequestId};
use crate::parts::{SentParts, part_size};
use crate::payload::{Cargo, Payload, Received};
use crate::requests::{Attachment, OpenRequest, Requests};
use crate::stats::count;
use crate::subject::Subject;
use crate::topic::TopicKey;

mod callers;

/// Messages of `Busy` errors.
const OVERLOADED: &str = "its queue is full";
const LEAVING: &str = "it is leaving the cluster";
/// The time left for a one-way job, which has no deadline: thirty years.
const JOB_TIME: Duration = Duration::from_secs(30 * 365 * 24 * 3_600);

/// A response to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RawResponse {
    /// A part of the response. More parts follow.
    Part(Bytes),
    /// The whole response, or its last part.
    Last(Bytes),
    /// The end of a response in parts.
    End,
    /// The request has failed.
    Error(CallError),
}

#[derive(Default)]
pub(crate) struct Responder {
    requests: Requests,
    callers: Callers,
    /// Parts that wait for room in a queue.
    waiting: VecDeque<Ready>,
    /// Whole responses that wait for room in a queue, by caller, lane, topic and request. Their requests stay active, so
    /// [`max_active`](crate::SubscribeOptions::max_active) bounds their number.
    unsent: BTreeMap<(MemberId, Lane, TopicKey, u64), Payload>,
    /// Cancelled requests whose [blocking handlers](crate::SubscribeOptions::blocking_handlers) still run. Each has a slot.
    abandoned: BTreeMap<u64, Box<OpenRequest>>,
    /// The told messages up to this id were [counted as dropped](Self::report_unfinished), however their handlers end.
    last_reported: Option<u64>,
}

budgets!(Responder { returns: [requests, callers, waiting, unsent, abandoned], stays: [last_reported] });

/// The program's side.
impl Responder {
    pub(crate) fn next_delivery(&mut self, cx: &mut Context, inbox: InboxId) -> Option<Delivery> {
        let queue = cx.inboxes.get_mut(inbox.0)?;
        let runs_messages = queue.runs_messages();
        let delivery = queue.next(cx.now, &mut self.requests);
        cx.on_read(inbox.0);
        let mut delivery = match delivery? {
            Delivery::Message(message) if runs_messages => self.run_message(cx, inbox.0, message),
            delivery => delivery,
        };
        let Delivery::Message(message) = &mut delivery else { return Some(delivery) };
        let Err(error) = cx.check_schema(inbox.0, message) else { return Some(delivery) };
        if let Some(request) = message.request {
            let error = CallError::unhandled(error.clone());
            let _answered = self.answer(cx, request.id, RawResponse::Error(error));
        } else {
            cx.discard(Discard::Unreadable(inbox.0), message.from, 1, &error);
        }
        Some(Delivery::Lost(Loss::Unreadable {
            from: message.from,
            topic: message.topic,
            topic_name: message.topic_name.take(),
            error,
        }))
    }

    /// Turns a message into a request whose response is dropped. A request stays as it is.
    fn run_message(&mut self, cx: &mut Context, inbox: u64, message: Message) -> Delivery {
        if message.request.is_some() {
            return Delivery::Message(message);
        }
        let Message { from, is_proven, topic, .. } = message;
        let schema = message.schema.clone();
        let id = cx.next_id();
        let open = OpenRequest {
            from,
            is_proven,

            call: None,
            topic,
            schema,
            body: Bytes::new(),
            received: cx.now,
            deadline: cx.now + JOB_TIME,
            trace: None,
            inbox,
            is_active: false,
            has_response: false,
            parts: SentParts::default(),
            patience: None,
            attachment: Attachment::Attached,
        };
        self.requests.add(id, open);
        if let Some(queue) = cx.inboxes.get_mut(inbox) {
            queue.on_started(cx.now, from, true);
        }
        let request = self.requests.start(id).and_then(|started| started.request);
        Delivery::Message(Message { request, ..message })
    }

    pub(crate) fn answer(
        &mut self,
        cx: &mut Context,
        request: RequestId,
        answer: RawResponse,
    ) -> Result<(), ResponseError> {
        let load = self.requests.load().saturating_sub(1);
        let is_last = !matches!(answer, RawResponse::Part(_));
        let Some(&OpenRequest {
            from,
            call,
            inbox,
            ref topic,
            ref parts,
            attachment,
            has_response: false,
            ..
        }) = self.requests.get(request.0)
        else {
            if is_last && let Some(abandoned) = self.abandoned.remove(&request.0) {
                self.free_place(cx, &abandoned);
            }
            return Err(ResponseError::Closed);
        };
        if let RawResponse::Error(error) = &answer
            && (call.is_some() || !self.was_reported(request.0))
        {
            if error.kind() == CallErrorKind::CodecError {
                cx.discard(Discard::Unreadable(inbox), from, 1, &error.message());
                if call.is_none() && error.is_unhandled() {
                    cx.report_dropped(from, 1, LossCause::Unreadable);
                }
            } else if call.is_none() {
                cx.discard(Discard::JobFailed(inbox), from, 1, error);
            }
        }
        let Some(call) = call.filter(|_| attachment != Attachment::Detached) else {
            match answer {
                RawResponse::Part(body) if attachment == Attachment::Detached => {
                    self.drop_part(cx, request.0, &body);
                }
                RawResponse::Part(_) => {}
                RawResponse::Last(_) | RawResponse::End | RawResponse::Error(_) => {
                    self.end_request(cx, request.0);
                }
            }
            return Ok(());
        };
        let topic = topic.raw();
        let number = parts.next_number();
        let is_in_parts = !is_last || !parts.is_empty();
        let payload = match answer {
            RawResponse::Part(body) | RawResponse::Last(body) => {
                let header = match number {
                    Some(part) if is_in_parts => Header::Part { call, part, last: is_last, load },
                    // A whole response, or a part for a caller without flow control.
                    _ => Header::Response { call, last: is_last, load },
                };
                Payload::new(header, body)
            }
            RawResponse::End => match number {
                Some(part) => Payload::new(Header::End { call, part, load }, Bytes::new()),
                None => Payload::error(
                    call,
                    &CallError::refused("the handler streams its response; use `ask_many`"),
                ),
            },
            RawResponse::Error(error) => Payload::error(call, &error),
        };
        let payload = payload.on_topic(topic);
        let payload =
            if Some(inbox) == cx.served_while_leaving { payload.with_cargo(Cargo::Control) } else { payload };
        let size = part_size(&payload.body);
        // Parts stay on one lane, so that none overtakes another.
        let lane = if is_in_parts { Lane::Bulk } else { lane_for(payload.size()) };
        let sent = cx.check_length(&payload.body).and_then(|()| cx.send(from, lane, payload.clone()));
        match sent {
            Ok(()) if !is_last => {
                if let Some(request) = self.requests.get_mut(request.0) {
                    request.parts.add(size);
                }
            }
            Err(SendError::Full) if !is_in_parts => {
                if let Some(open) = self.requests.get_mut(request.0) {
                    open.has_response = true;
                    self.unsent.insert((from, lane, topic, request.0), payload);
                }
                return Ok(());
            }
            Err(SendError::Full) if number.is_some() => return Err(ResponseError::Full),
            _ => self.complete(cx, request.0, sent.clone()),
        }
        sent.map_err(ResponseError::Send)
    }

    /// Counts a part of a detached request. No more credit will arrive, so an endless handler is cancelled when it has none.
    fn drop_part(&mut self, cx: &mut Context, id: u64, body: &Bytes) {
        let Some(OpenRequest { parts, .. }) = self.requests.get_mut(id) else { return };
        parts.add(part_size(body));
        let has_flow_control = parts.next_number().is_some();
        if !has_flow_control || !parts.has_credit() {
            self.cancel_request(cx, id);
        }
    }

    /// Queues the responses that have waited for room, the oldest request of each lane and topic first.
    #[inline]
    pub(crate) fn send_unsent(&mut self, cx: &mut Context) {
        // Each input and command comes here, and usually finds none.
        if !self.unsent.is_empty() {
            self.send_what_fits(cx);
        }
    }

    fn send_what_fits(&mut self, cx: &mut Context) {
        let mut after = Bound::Unbounded;
        while let Some((&(peer, lane, topic, id), payload)) =
            self.unsent.range((after, Bound::Unbounded)).next()
        {
            if cx.links.lanes.has_room((peer, lane), topic, payload.size()) {
                let sent = cx.send(peer, lane, payload.clone());
                self.complete(cx, id, sent);
                after = Bound::Excluded((peer, lane, topic, id));
            } else {
                after = Bound::Excluded((peer, lane, topic, u64::MAX));
            }
        }
    }

    /// Ends a request after its last response. If that was not sent, the caller receives an error.
    fn complete(&mut self, cx: &mut Context, id: u64, sent: Result<(), SendError>) {
        if let (Some(request), Err(error)) = (self.end_request(cx, id), sent)
            && let Some(call) = request.call
        {
            let _sent = cx.send(request.from, Lane::Quick, Payload::error(call, &CallError::unsent(&error)));
        }
    }

    pub(crate) fn has_room(&self, request: RequestId) -> bool {
        self.requests.get(request.0).is_none_or(|request| request.parts.has_credit())
    }

    /// Returns the number that `poll_ready` returns when the next part may fit, or the request has ended.
    pub(crate) fn wait_to_answer(&mut self, cx: &mut Context, request: RequestId) -> u64 {
        let number = cx.next_id();
        let RequestId(id) = request;
        let Some(request) = self.requests.get_mut(id) else {
            cx.ready.push(Ready::RoomToAnswer(number, id));
            return number;
        };
        let number = *request.parts.waiting.get_or_insert(number);
        // The caller accepts more, so the part waits for the queue instead.
        if request.parts.has_credit() && !self.waiting.contains(&Ready::RoomToAnswer(number, id)) {
            self.waiting.push_back(Ready::RoomToAnswer(number, id));
        }
        number
    }

    /// Lets one waiting program try again, after a frame was written.
    pub(crate) fn on_written(&mut self, cx: &mut Context) {
        cx.ready.extend(self.waiting.pop_front());
    }

    /// Rejects the requests of a closed inbox that were not delivered.
    pub(crate) fn on_inbox_closed(&mut self, cx: &mut Context, inbox: InboxId) {
        for (peer, call) in self.end_queued(cx, |other| other == inbox.0) {
            reject(cx, peer, call, &CallErrorKind::NoHandler.into());
        }
        self.abandoned.retain(|_, request| request.inbox != inbox.0);
        self.close_line(cx, inbox.0);
    }

    /// Rejects the requests that were not delivered, because this member leaves. The leave waits for these errors: without
    /// them, callers could not know that their requests have not run.
    pub(crate) fn reject_queued(&mut self, cx: &mut Context) {
        let store = cx.served_while_leaving;
        let error = CallError::new(CallErrorKind::Busy, LEAVING);
        for (peer, call) in self.end_queued(cx, |inbox| Some(inbox) != store) {
            count(&mut cx.stats.requests_refused);
            let _sent = cx.send(peer, Lane::Quick, Payload::error(call, &error));
        }
    }

    /// Reports the told messages whose handlers still run when the leave is announced. No caller would notice their loss. It
    /// cannot wait for the end of the member, after which nothing is logged.
    pub(crate) fn report_unfinished(&mut self, cx: &mut Context) {
        self.last_reported = self.requests.ids().next_back();
        for &OpenRequest { inbox, from, .. } in self.requests.running_messages() {
            let cause =
                "this member has left before their handlers ended; give them time with `leave_within`";
            cx.discard(Discard::JobDropped(inbox), from, 1, &cause);
        }
    }

    fn was_reported(&self, id: u64) -> bool {
        self.last_reported.is_some_and(|last| id <= last)
    }

    /// Ends the requests that were not delivered, in the inboxes that match. Returns the peers and numbers of those whose
    /// callers wait.
    fn end_queued(&mut self, cx: &mut Context, matches: impl Fn(u64) -> bool) -> Vec<(MemberId, u32)> {
        let queued = self.requests.queued().filter(|(_, request)| matches(request.inbox));
        let ids: Vec<u64> = queued.map(|(id, _)| id).collect();
        let ended = ids.into_iter().filter_map(|id| self.end_request(cx, id));
        let awaited = ended.filter(|request| request.attachment != Attachment::Detached);
        awaited.filter_map(|request| Some((request.from, request.call?))).collect()
    }

    pub(crate) fn is_open(&self, request: RequestId) -> bool {
        self.requests.get(request.0).is_some_and(|request| !request.has_response)
    }

    /// Returns whether no request is open.
    pub(crate) fn is_idle(&self) -> bool {
        self.requests.is_empty()
    }

    pub(crate) fn oldest_request(&self) -> Option<RequestId> {
        self.requests.ids().next().map(RequestId)
    }

    /// Returns the requests whose handlers run in the program, and are not cancelled.
    pub(crate) fn running(&self, cx: &Context) -> impl Iterator<Item = RequestId> {
        let is_running =
            |it: &OpenRequest| it.is_active && !it.has_response && Some(it.inbox) != cx.served_while_leaving;
        self.requests.ids().filter(move |&id| self.requests.get(id).is_some_and(is_running)).map(RequestId)
    }

    /// Returns the number of requests that wait for a handler.
    pub(crate) fn count_queued(&self) -> usize {
        self.requests.queued().count()
    }

    pub(crate) fn has_backlog(&self, cx: &mut Context, InboxId(inbox): InboxId) -> bool {
        let Some(queue) = cx.inboxes.get_mut(inbox) else { return false };
        queue.count_jobs() > 0 || queue.first_request(&self.requests).is_some()
    }

    /// Returns the caller of each response that waits for room in a queue.
    pub(crate) fn unsent(&self) -> impl Iterator<Item = MemberId> {
        self.unsent.iter().filter(|(_, payload)| payload.cargo != Cargo::Control).map(|(&(peer, ..), _)| peer)
    }

    /// Returns whether a member waits for a response.
    pub(crate) fn owes(&self, member: MemberId) -> bool {
        self.requests.owes(member)
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        earliest(self.requests.next_deadline(), self.callers.next_deadline())
    }
}

/// The callers' side.
impl Responder {
    pub(crate) fn on_request(&mut self, cx: &mut Context, received: Received, ask: Ask) {
        let Received {
            from,
            is_proven,
            age,
            subject: Some(Subject { topic: subject, schema, .. }),
            body,
            ..
        } = received
        else {
            return violated!("a request has a subject");
        };
        let Ask { call, topic, late: terms, trace, .. } = ask;
        // Its caller has given up while it waited for a link.
        let Some(timeout) = Duration::from_millis(ask.timeout.into()).checked_sub(age) else { return };
        let busy = |why| CallError::new(CallErrorKind::Busy, why);
        let inbox = cx.inboxes.serving(&subject);
        if !cx.is_running() && (inbox.is_none() || inbox != cx.served_while_leaving) {
            return reject(cx, from, call, &busy(LEAVING));
        }
        let Some(inbox) = inbox else { return reject(cx, from, call, &CallErrorKind::NoHandler.into()) };
        if !self.requests.has_room(from, inbox, call) {
            return reject(cx, from, call, &busy(OVERLOADED));
        }

        let caller = (from, topic);
        let was_offered = terms.is_some() && self.callers.end_offers(cx, inbox, |to, _| to == caller);
        let (now, id) = (cx.now, cx.next_id());
        let deadline = now + timeout;
        if let Some(terms) = terms
            && self.returns_at_once(cx, inbox, caller, terms.patience(), deadline)
            && self.send_back(cx, inbox, caller, call, terms.patience(), deadline)
        {
            return self.offer_free_slots(cx, inbox);
        }
        let Some(queue) = cx.inboxes.get_mut(inbox) else { return violated!("a serving inbox is open") };
        let has_slot = queue.has_slot();
        // A caller that has waited in the line keeps its place.
        let Some(is_awaited) = queue.push_request(id, body.len(), was_offered) else {
            return reject(cx, from, call, &busy(OVERLOADED));
        };
        if let Some(terms) = terms {
            self.on_late_request(cx, inbox, caller, terms);
            if !has_slot {
                self.callers.check_by(now + terms.patience());
            }
        }

        let request = OpenRequest {
            from,
            is_proven,
            call: Some(call),
            topic: if ask.accepts_any_format { subject.with_any_format() } else { subject },
            schema,
            body,
            received: now,
            deadline,
            trace,
            inbox,
            is_active: false,
            has_response: false,
            parts: SentParts::new(ask.in_parts),
            patience: terms.map(LateBinding::patience),
            attachment: if ask.runs_to_end { Attachment::Detachable } else { Attachment::Attached },
        };
        self.requests.add(id, request);
        self.offer_free_slots(cx, inbox);
        if is_awaited {
            cx.ready.push(Ready::Inbox(inbox));
        }
        if ask.acks {
            let ack = Payload::new(Header::Ack { call }, Bytes::new()).on_topic(topic);
            let _sent = cx.send(from, Lane::Quick, ack);
        }
    }

    /// Updates the number of bytes that a caller accepts in all.
    pub(crate) fn on_credit(&mut self, cx: &mut Context, peer: MemberId, call: u32, credit: u64) {
        if let Some(id) = self.requests.find(peer, call)
            && let Some(request) = self.requests.get_mut(id)
        {
            cx.ready.extend(request.parts.on_credit(credit).map(|number| Ready::RoomToAnswer(number, id)));
        }
    }

    /// Cancels a request of a member, and its replies that are not sent yet.
    pub(crate) fn on_cancel(&mut self, cx: &mut Context, peer: MemberId, call: u32) {
        if cx.links.withdraw_replies(peer, call) {
            // That makes room without a frame, which would wake them.
            cx.ready.extend(self.waiting.drain(..));
        }
        if let Some(id) = self.requests.find(peer, call) {
            self.cancel_request(cx, id);
        }
    }

    /// Cancels or detaches the requests of a member that is gone, or whose session has ended. Returns its numbers of them.
    pub(crate) fn give_up(&mut self, cx: &mut Context, member: MemberId) -> Vec<u32> {
        self.remove_caller(cx, member);
        let mut calls = Vec::new();
        for id in self.requests.of_member(member) {
            let Some(request) = self.requests.get_mut(id) else { continue };
            if request.attachment == Attachment::Detached {
                continue;
            }
            calls.extend(request.call);
            let can_continue = !request.has_response && request.parts.has_credit();
            if request.attachment != Attachment::Attached && can_continue {
                request.attachment = Attachment::Detached;
                // A part that waits for room in the queue needs none now.
                cx.ready.extend(request.parts.waiting.take().map(|number| Ready::RoomToAnswer(number, id)));
            } else {
                self.cancel_request(cx, id);
            }
        }
        calls
    }

    pub(crate) fn handle_timeout(&mut self, cx: &mut Context) {
        while let Some(id) = self.requests.next_expired(cx.now) {
            self.cancel_request(cx, id);
        }
        self.check_callers(cx);
    }

    /// Ends a request without a response, and wakes its handler, if it has one.
    fn cancel_request(&mut self, cx: &mut Context, id: u64) {
        let Some(request) = self.remove_request(cx, id) else { return };
        if request.is_active {
            cx.ready.push(Ready::Cancelled(id));
        }
        let is_running = request.is_active && !request.has_response;
        if is_running && cx.inboxes.get_mut(request.inbox).is_some_and(|queue| queue.is_blocking()) {
            self.abandoned.insert(id, request);
        } else {
            self.free_place(cx, &request);
        }
    }

    fn end_request(&mut self, cx: &mut Context, id: u64) -> Option<Box<OpenRequest>> {
        let request = self.remove_request(cx, id)?;
        self.free_place(cx, &request);
        Some(request)
    }

    fn remove_request(&mut self, cx: &mut Context, id: u64) -> Option<Box<OpenRequest>> {
        let mut request = self.requests.remove(id)?;
        if let Some(number) = request.parts.waiting.take() {
            let ready = Ready::RoomToAnswer(number, id);
            // It would take the turn of a handler that still waits.
            self.waiting.retain(|&other| other != ready);
            cx.ready.push(ready);
        }
        if request.has_response {
            for lane in Lane::ALL {
                self.unsent.remove(&(request.from, lane, request.topic.raw(), id));
            }
        }
        Some(request)
    }

    /// Frees the slot of a request that has ended, or its place in the queue.
    fn free_place(&mut self, cx: &mut Context, request: &OpenRequest) {
        let Some(inbox) = cx.inboxes.get_mut(request.inbox) else { return };
        if !request.is_active {
            inbox.on_cancelled(request.body.len(), &self.requests);
        } else {
            inbox.latency.add(cx.now.since(request.received));
            self.callers.record_job(cx.now, inbox, request);
            if inbox.on_answered(cx.now, request.from, request.call.is_none()) {
                cx.ready.push(Ready::Inbox(request.inbox));
            }
            self.pass_slot_on(cx, request);
        }
        self.offer_free_slots(cx, request.inbox);
    }
}

fn reject(cx: &mut Context, to: MemberId, call: u32, why: &CallError) {
    count(&mut cx.stats.requests_refused);
    let _sent = cx.send(to, Lane::Quick, Payload::error(call, why).with_cargo(Cargo::Control));
}

/// The error when answering a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ResponseError {
    /// The caller no longer waits, or the request was already answered.
    #[error("the caller no longer waits, or the request was already answered")]
    Closed,
    /// The queue for the caller is full: [wait](crate::Talk::wait_to_answer), and send the part again. Only for callers
    /// that use flow control; see [`CallOptions::in_parts`](crate::CallOptions::in_parts).
    #[error("{}", SendError::Full)]
    Full,
    /// The response cannot be sent. The request has ended, and the caller receives an error.
    #[error("{0}")]
    Send(SendError),
}
