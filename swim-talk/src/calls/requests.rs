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
use crate::header::ids::RUNS_TO_END;
use crate::header::{Header, LateBinding, Payload, encode_topics};
use crate::links::{Lane, lane_for};
use crate::parts::{INITIAL_WINDOW, ReadContext, part_size};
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
        let number = self.add_request(cx, id, member, alloc::vec![member], binding);
        self.send_request(cx, number, member);
    }

    /// Sends a request to each group of members. The first member of a group forwards it to the others.
    pub(super) fn request_all(&mut self, cx: &mut Context, id: u64, members: Vec<MemberId>) {
        // First all attempts, then all requests: an immediate error must not end the call before the last member is asked.
        let mut requests = Vec::new();
        for group in cx.groups(0, members) {
            let Some(&first) = group.first() else {
                violated!("no group is empty");
                continue;
            };
            requests.push((self.add_request(cx, id, first, group, Binding::Early), first));
        }
        for (number, peer) in requests {
            self.send_request(cx, number, peer);
        }
    }

    /// Begins an attempt at the members `to`, over the link to `peer`. Returns its number.
    pub(super) fn add_request(
        &mut self,
        cx: &Context,
        id: u64,
        peer: MemberId,
        to: Vec<MemberId>,
        binding: Binding,
    ) -> u32 {
        let mut lane = Lane::Quick;
        if let Some(call) = self.table.get_mut(id) {
            lane = lane_for(call.body.len());
            if call.options.is_idempotent {
                call.crash_limit.on_request(cx, &to);
            }
        }
        let number = self.table.next_number();
        let request = Request { number, peer, is_forwarded: to != [peer], sent: cx.now, binding, lane };
        self.enter(cx, id, Route::Send(request, to));
        number
    }

    pub(super) fn send_request(&mut self, cx: &mut Context, number: u32, peer: MemberId) {
        let Some(open) = self.table.request_to(number, peer) else {
            return violated!("a request is open until it is sent");
        };
        let OpenRequest { call, request, to, .. } = open;
        let is_direct = !request.is_forwarded;
        let topic = call.topic.raw();
        let mut terms = None;
        for &member in to {
            let round_trip = cx.node.round_trip(member);
            terms = self.balance.on_request(
                cx.now,
                topic,
                member,
                request.binding,
                round_trip,
                call.options.timeout,
            );
        }
        if terms.is_some() {
            self.offers.retain(|&offer| offer != (peer, topic));
        }
        let mark = if call.options.runs_to_end { Some(RUNS_TO_END) } else { terms.map(LateBinding::to_id) };
        let (ids, parents) = encode_topics(call.topic.parents(), mark);
        // At least 1 ms, because a timeout of 0 would end a request to this member before it starts.
        let timeout = call.deadline.since(cx.now).as_millis().max(1);
        let timeout = u32::try_from(timeout).unwrap_or(u32::MAX);
        let header = Header::Ask { call: number, topic, timeout, acks: call.options.acks, ids: parents };
        let mut payload = Payload::with_ids(header, ids, call.body.clone());
        if !is_direct || call.forwarded().is_some() {
            payload = open.forward(cx, if is_direct { &[] } else { to }, &payload);
        }
        // A forwarder would not pass the trace on.
        let trace = if is_direct { call.options.trace } else { None };
        let len = call.body.len();
        let lane = request.lane;
        // The member would discard it, and reply that it is busy.
        let max = if is_direct && lane == Lane::Bulk { cx.max_message_of(peer) } else { None };
        if let Some(max) = max
            && len > max
        {
            let why = alloc::format!("it has {len} bytes, and the member accepts {max}");
            return self.on_unsent(cx, number, peer, &CallError::new(CallErrorKind::TooLong, &why));
        }
        let queued = if cx.node.member_by_id(peer).is_some() {
            // A trace fits the protocol's reserve also if its request is refused, and the member would keep it.
            if let Some(trace) = trace
                && (peer == cx.id || cx.links.lanes.has_room((peer, lane), topic, payload.size()))
            {
                let trace = Payload::new(Header::Trace { call: number, trace }, Bytes::new()).on_topic(topic);
                let _sent = cx.send(peer, lane, trace);
            }
            cx.send(peer, lane, payload)
        } else {
            Err(SendError::UnknownMember)
        };
        match queued {
            Ok(()) if call.options.in_parts => open.send_credit(cx, lane, to, INITIAL_WINDOW),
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
        let open = call.state.requests().find(|(_, to)| call.options.in_parts && to.contains(&from));
        // A member that forwards parts cannot wait for room in its queue, so a larger window could fail the call.
        let is_direct = open.is_some_and(|(request, _)| !request.is_forwarded);
        let context = ReadContext {
            now: cx.now,
            members: call.parts.len(),
            pinged: cx.node.round_trip(from),
            spare: if is_direct { spare } else { 0 },
        };
        let Some(parts) = call.parts.get_mut(&from) else { return };
        let reserved = parts.reserved();
        let credit = parts.on_read(part_size(body), context);
        let growth = parts.reserved() - reserved;
        if let (Some(credit), Some((request, to))) = (credit, open) {
            OpenRequest { id, call, request, to }.send_credit(cx, Lane::Quick, &[from], credit);
        }
        self.table.reserve_growth(growth);
    }
}

/// Cancellations.
impl Calls {
    /// Cancels a request at the members that have not responded.
    pub(super) fn cancel_request(
        &mut self,
        cx: &mut Context,
        topic: TopicKey,
        request: Request,
        to: &[MemberId],
    ) {
        for &member in to {
            self.free_slot(topic, member, request.binding, None);
        }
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
    /// Sends credit to some callees: the total number of bytes that the caller accepts from each.
    pub(super) fn send_credit(&self, cx: &mut Context, lane: Lane, to: &[MemberId], bytes: u64) {
        let Request { number, peer, is_forwarded, .. } = self.request;
        let mut credit = Payload::new(Header::Credit { call: number, bytes }, Bytes::new());
        if is_forwarded {
            credit = self.forward(cx, to, &credit);
        }
        // If it is lost, the call ends at its deadline.
        let _sent = cx.send(peer, lane, credit.on_topic(self.call.topic.raw()));
    }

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

    /// Wraps a message of the call's author for the members `to`, or for the peer itself if there are none.
    fn forward(&self, cx: &Context, to: &[MemberId], payload: &Payload) -> Payload {
        let (author, hops) = self.call.forwarded().map_or((cx.id, 0), |it| (it.author, it.hops));
        Payload::forward(author, hops + 1, to, payload.encode())
    }
}
