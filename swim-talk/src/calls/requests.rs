//! Sends requests, credit and cancellations.

use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::MemberId;

use super::call::Origin;
use super::state::{Binding, Request, Route};
use super::table::OpenRequest;
use super::{Calls, explain};
use crate::call_error::{CallError, CallErrorKind};
use crate::context::Context;
use crate::dest::SendError;
use crate::header::{Ask, Header};
use crate::links::{Lane, lane_for};
use crate::parts::{ReadContext, part_size};
use crate::payload::Payload;
use crate::subject::Subject;
use crate::topic::TopicKey;

/// Requests.
impl Calls {
    /// Sends a request to a member, or lets it wait behind those that the member has rejected.
    pub(super) fn request(&mut self, cx: &mut Context, id: u64, member: MemberId, binding: Binding) {
        let backlog = &self.table.index.backlog;
        if !backlog.is_empty()
            && !self.is_draining
            && let Some(call) = self.table.get(id)
            && let Some(error) = backlog.error((member, call.topic.raw()))
        {
            self.back_off(cx, id, member, error.clone());
        } else {
            self.request_now(cx, id, member, binding);
        }
    }

    pub(super) fn request_now(&mut self, cx: &mut Context, id: u64, member: MemberId, binding: Binding) {
        let number = self.add_request(cx, id, member, binding);
        self.send_request(cx, number, member);
    }

    pub(super) fn request_all(&mut self, cx: &mut Context, id: u64, members: Vec<MemberId>) {
        // First all attempts, then all requests: an immediate error must not end the call before the last member is asked.
        let numbers: Vec<u32> =
            members.iter().map(|&member| self.add_request(cx, id, member, Binding::Early)).collect();
        for (number, member) in numbers.into_iter().zip(members) {
            self.send_request(cx, number, member);
        }
    }

    /// Begins an attempt at a member. Returns its number.
    fn add_request(&mut self, cx: &Context, id: u64, peer: MemberId, binding: Binding) -> u32 {
        let mut lane = Lane::Quick;
        if let Some(call) = self.table.get_mut(id) {
            lane = lane_for(call.body.len());
            if call.options.is_idempotent {
                call.crash_limit.on_request(cx, peer);
            }
        }
        let number = self.table.next_number();
        let request = Request { number, peer, sent: cx.now, binding, lane };
        self.enter(cx, id, Route::Send(request));
        number
    }

    pub(super) fn send_request(&mut self, cx: &mut Context, number: u32, peer: MemberId) {
        let Some(open) = self.table.request_to(number, peer) else {
            return violated!("a request is open until it is sent");
        };
        let OpenRequest { call, request: Request { binding, lane, .. }, .. } = open;
        let (topic, options) = (call.topic.raw(), &call.options);
        let late =
            self.balance.on_request(cx.now, topic, peer, binding, cx.node.round_trip(peer), options.timeout);
        if late.is_some() {
            self.offers.retain(|&offer| offer != (peer, topic));
        }
        // The member would discard it, and reply that it is busy.
        if lane == Lane::Bulk
            && let Some(max) = cx.max_message_of(peer).filter(|&max| call.body.len() > max)
        {
            let why = alloc::format!("it has {} bytes, and the member accepts {max}", call.body.len());
            return self.on_unsent(cx, number, peer, &CallError::new(CallErrorKind::TooLong, &why));
        }
        // At least 1 ms, because a timeout of 0 would end a request to this member before it starts.
        let timeout = call.deadline.since(cx.now).as_millis().max(1);
        let header = Header::Ask(Ask {
            call: number,
            topic,
            timeout: u32::try_from(timeout).unwrap_or(u32::MAX),
            acks: options.acks,
            in_parts: options.in_parts,
            // The first response may be all that its caller waits for.
            runs_to_end: options.runs_to_end || call.to.is_many() && !options.in_parts,
            accepts_any_format: call.topic.has_any_format,
            late,
            trace: options.trace,
        });
        let queued = match cx.node.member_by_id(peer) {
            Some(_) => cx.send(
                peer,
                lane,
                Payload::with_subject(header, Subject::new(&call.topic, ""), call.body.clone()),
            ),
            None => Err(SendError::UnknownMember),
        };
        match queued {
            Ok(()) => {}
            Err(SendError::Full) => {
                let busy = CallError::new(CallErrorKind::Busy, "the send queue to this member is full");
                self.on_unsent(cx, number, peer, &busy);
            }
            Err(_) => {
                let error = explain(cx, CallErrorKind::Unreachable);
                self.on_unsent(cx, number, peer, &error);
            }
        }
    }

    /// Records that the program has read a part, and sends new credit if the member needs it.
    pub(super) fn on_part_read(&mut self, cx: &mut Context, id: u64, from: MemberId, body: &Bytes) {
        let spare = self.table.spare_growth();
        let Some(call) = self.table.get_mut(id) else { return };
        // Without flow control, the member expects no credit.
        let open = call.state.requests().find(|request| call.options.in_parts && request.peer == from);
        let spare = if open.is_some() { spare } else { 0 };
        let context =
            ReadContext { now: cx.now, members: call.parts.len(), pinged: cx.node.round_trip(from), spare };
        let Some(parts) = call.parts.get_mut(&from) else { return };
        let reserved = parts.reserved();
        let credit = parts.on_read(part_size(body), context);
        let growth = parts.reserved() - reserved;
        if let (Some(bytes), Some(request)) = (credit, open) {
            let credit = Payload::new(Header::Credit { call: request.number, bytes }, Bytes::new());
            // If its queue is full, the call ends at its deadline.
            let _sent = cx.send(from, Lane::Quick, credit.on_topic(call.topic.raw()));
        }
        self.table.reserve_growth(growth);
    }
}

/// Cancellations.
impl Calls {
    pub(super) fn cancel_request(&mut self, cx: &mut Context, topic: TopicKey, request: Request) {
        self.free_slot(topic, request.peer, request.binding, None);
        // A request that was still queued here needs no message to the member.
        if cx.links.withdraw_request(request.peer, request.number) {
            return;
        }
        let cancel = Payload::new(Header::Cancel { call: request.number }, Bytes::new());
        // The one on the quick lane stops a running handler soon, but it can overtake a long request.
        if request.lane == Lane::Bulk {
            let _sent = cx.send(request.peer, Lane::Bulk, cancel.clone().on_topic(topic));
        }
        let _sent = cx.send(request.peer, Lane::Quick, cancel);
    }
}

impl OpenRequest<'_> {
    /// Cancels a request that is given up while its session lasts. A response in parts would wait for credit until its deadline.
    pub(super) fn cancel_given_up(&self, cx: &mut Context) {
        let Request { number, peer, lane, .. } = self.request;
        // A response in parts could not run to its end without credit. That of a detached call expects none.
        let expects_credit = self.call.options.in_parts && !matches!(self.call.origin, Origin::Detached);
        if !self.call.options.runs_to_end || expects_credit {
            let cancel = Payload::new(Header::Cancel { call: number }, Bytes::new());
            // Behind the request.
            let _sent = cx.send(peer, lane, cancel.on_topic(self.call.topic.raw()));
        }
    }
}
