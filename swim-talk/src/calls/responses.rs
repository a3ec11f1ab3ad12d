//! Responses to requests, retries after failures, and calls that this member makes for others.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Epoch, MemberId};

use super::Calls;
use super::balance::Choice;
use super::options::{CallEvent, CallOptions};
use super::repeats::Break;
use super::table::{Binding, Call, Callee, Caller, Rejection, SentRequest};
use crate::call_error::{CallError, CallErrorKind};
use crate::context::Context;
use crate::header::{Header, Payload, Received};
use crate::links::{Lane, lane_for};
use crate::parts::{PartNumber, PartsError, ReceivedParts, part_size};
use crate::stats::count;
use crate::topic::TopicId;

/// Maximum number of members that are asked one after the other, while each is busy or cannot be reached.
const TRIES_MAX: usize = 3;
/// Maximum number of relays tried for one request.
const RELAYS_MAX: u8 = 2;
/// Maximum number of calls made for one member at a time.
const FORWARDED_MAX: usize = 1_024;

/// Responses.
impl Calls {
    /// Handles a response, or a part of one. `load` is set in the last part.
    pub(crate) fn on_response(
        &mut self,
        cx: &mut Context,
        received: &Received,
        number: u32,
        part: Option<PartNumber>,
        load: Option<u8>,
    ) {
        let Received { peer, from, ref body, .. } = *received;
        let Some(id) = self.find_call(cx, received, number) else { return };
        let Some(call) = self.table.get_mut(id) else {
            return violated!("an open request belongs to an open call");
        };
        let mut accepted = match part {
            Some(part) => call.parts.entry(from).or_default().check_number(part),
            None => Ok(()),
        };
        if load.is_none() && accepted.is_ok() {
            let parts = call.parts.entry(from).or_default();
            // Parts for another member are forwarded at once, and not stored until they are read.
            if call.caller.is_none() {
                accepted = parts.add(part_size(body), cx.config.max_message as u64);
            }
        }
        if let Err(error) = accepted {
            return self.on_parts_error(cx, number, error);
        }
        if load.is_some() {
            self.end_request(cx, number, peer, from, load);
        }
        let reply = match received.header {
            Header::End { .. } => CallEvent::End(from),
            _ => CallEvent::Answer { from, body: body.clone(), last: load.is_some() },
        };
        self.reply(cx, id, reply);
    }

    fn on_parts_error(&mut self, cx: &mut Context, number: u32, error: PartsError) {
        let Some(sent) = self.table.request(number) else {
            return violated!("only an open request accepts parts");
        };
        let why = match error {
            PartsError::Gap => "a part of the response is missing",
            PartsError::Unread => {
                count(&mut cx.stats.replies_unread);
                "more parts arrived than the caller has read"
            }
        };
        self.keep_cancellation(cx, number, &sent);
        self.cancel_request(cx, number, &sent);
        for &member in &sent.to {
            self.table.end_request(number, sent.peer, member);
            self.fail(cx, sent.call, Some(member), CallError::new(CallErrorKind::Lost, why));
        }
    }

    pub(crate) fn on_ack(&mut self, cx: &mut Context, received: &Received, number: u32) {
        if let Some(id) = self.find_call(cx, received, number) {
            self.reply(cx, id, CallEvent::Ack(received.from));
        }
    }

    /// Returns the call that a response belongs to, if one of its sender is expected.
    fn find_call(&mut self, cx: &mut Context, received: &Received, number: u32) -> Option<u64> {
        match self.table.request_to(number, received.peer) {
            Some(sent) if sent.to.contains(&received.from) => Some(sent.call),
            _ => {
                count(&mut cx.stats.answers_unexpected);
                None
            }
        }
    }

    /// Ends a request to one member. Returns the request, or `None` if no response of the member was expected.
    pub(super) fn end_request(
        &mut self,
        cx: &mut Context,
        number: u32,
        peer: MemberId,
        from: MemberId,
        load: Option<u8>,
    ) -> Option<SentRequest> {
        let sent = self.table.end_request(number, peer, from);
        match &sent {
            Some(sent) => {
                self.record_end(cx, sent, from, load);
                if load.is_some() {
                    let next = self.backlog.on_response((from, sent.topic));
                    self.send_waiting(cx, next);
                }
            }
            None => count(&mut cx.stats.answers_unexpected),
        }
        sent
    }
}

/// Failures.
impl Calls {
    pub(crate) fn on_error(&mut self, cx: &mut Context, received: &Received, number: u32) {
        let Received { peer, from, .. } = *received;
        let error = CallError::decode(&received.body);
        if !error.kind().may_have_run() {
            return self.on_rejected(cx, number, peer, from, error);
        }
        if let Some(sent) = self.end_request(cx, number, peer, from, None) {
            if peer != from && error == CallErrorKind::Lost.into() && self.may_repeat_relayed(sent.call) {
                return self.on_lost(cx, sent.call, from, Break::BehindRelay);
            }
            self.record_failure(cx, &sent, from, &error);
            self.fail(cx, sent.call, Some(from), error);
        }
    }

    /// Handles a request that could not be sent to `peer`, which may have been one callee, a forwarder or a relay.
    pub(crate) fn on_unsent(&mut self, cx: &mut Context, number: u32, peer: MemberId, error: &CallError) {
        let Some(sent) = self.table.request_to(number, peer).cloned() else { return };
        let (to_peer, others): (Vec<_>, Vec<_>) = sent.to.iter().partition(|&&member| member == peer);
        if to_peer.is_empty() {
            for member in others {
                self.on_rejected(cx, number, peer, member, error.clone());
            }
            return;
        }
        if !others.is_empty() {
            for &member in &others {
                self.end_request(cx, number, peer, member, None);
            }
            // One of the others becomes the forwarder.
            self.request_all(cx, sent.call, others);
        }
        self.on_rejected(cx, number, peer, peer, error.clone());
    }

    /// Handles a request that has not run: tries another member, a relay, or the next owner, as the call allows.
    pub(super) fn on_rejected(
        &mut self,
        cx: &mut Context,
        number: u32,
        peer: MemberId,
        from: MemberId,
        error: CallError,
    ) {
        let Some(sent) = self.end_request(cx, number, peer, from, None) else { return };
        let Some(call) = self.table.get_mut(sent.call) else {
            return violated!("an open request belongs to an open call");
        };
        let has_no_handler = error.kind() == CallErrorKind::NoHandler;
        if has_no_handler {
            self.balance.on_no_handler(cx.now, sent.topic, from);
        }
        if call.to == Callee::Any {
            call.tried.push(from);
            // A missing handler does not count as a try: the member has replied at once.
            call.tries += usize::from(!has_no_handler);
            let may_retry = has_no_handler || call.tries < TRIES_MAX;
            if may_retry
                && self.table.get(sent.call).is_some_and(|call| self.choose(cx, call) != Choice::None)
            {
                self.request_any(cx, sent.call);
                return;
            }
            // No member serves the topic yet. All may be asked again when their topics have changed.
            if has_no_handler
                && self.wait(cx, sent.call)
                && let Some(call) = self.table.get_mut(sent.call)
            {
                return call.tried.clear();
            }
        }
        let Some(call) = self.table.get_mut(sent.call) else {
            return violated!("an open request belongs to an open call");
        };
        if call.caller.is_none()
            && error.kind() == CallErrorKind::Unreachable
            && sent.relays < RELAYS_MAX
            && let Some(relay) = cx.choose_relay(from)
        {
            let to = alloc::vec![from];
            let number =
                self.table.add_request(cx.now, sent.call, relay, to, sent.relays + 1, Binding::Early);
            return self.send_request(cx, number);
        }
        // The program's own member waits, and not one that only forwards.
        if call.caller.is_none() && matches!(error.kind(), CallErrorKind::Busy | CallErrorKind::Unreachable) {
            call.tried.clear();
            if cx.is_live(from) {
                let number = self.table.add_waiting(cx.now, sent.call, from, error.clone());
                return self.backlog.add(cx.now, (from, sent.topic), number, error);
            }
            let to = call.to;
            let is_limited = call.among.is_some();
            match to {
                Callee::One(_) if self.wait(cx, sent.call) => {
                    self.table.add_waiting(cx.now, sent.call, from, error);
                    return;
                }
                // No other member accepts it now. One may join, or return.
                Callee::Any if !is_limited || self.wait(cx, sent.call) => {
                    self.request_any(cx, sent.call);
                    return;
                }
                _ => {}
            }
        }
        let Some(call) = self.table.get_mut(sent.call) else {
            return violated!("an open request belongs to an open call");
        };
        if let Callee::Owner(key) = call.to {
            if has_no_handler {
                // All callers get this response, so they agree on the next owner.
                call.tried.push(from);
            }
            call.rejection = Some(Rejection { member: from, epoch: cx.epoch_of(from), error });
            return self.request_owner(cx, sent.call, key);
        }
        self.fail(cx, sent.call, Some(from), error);
    }

    /// Handles the failure of a link: no response follows to the requests that were sent over it.
    pub(crate) fn on_broken(&mut self, cx: &mut Context, peer: MemberId, epoch: Option<Epoch>) {
        for id in self.table.forwarded_for(peer) {
            self.cancel(cx, id);
        }
        self.balance.reopen(peer);
        for (number, sent) in self.table.requests_to(peer) {
            // Still queued: the next link carries it.
            if cx.links.lanes.has_request(peer, number) {
                continue;
            }
            self.keep_cancellation(cx, number, &sent);
            self.cancel_lost(cx, number, &sent);
            for &member in &sent.to {
                self.end_request(cx, number, peer, member, None);
                let at = if member == peer {
                    Break::ToCallee(epoch)
                } else if sent.to.contains(&peer) {
                    // The request may have crashed its forwarder, and this member, too.
                    Break::ToCallee(None)
                } else {
                    Break::ToRelay
                };
                self.on_lost(cx, sent.call, member, at);
            }
        }
    }

    /// Cancels a request that is given up after a break. The peer ends the requests that it has when it notices the break,
    /// but this one may arrive later, over the other link. A response in parts would wait for credit until its deadline.
    fn cancel_lost(&self, cx: &mut Context, number: u32, sent: &SentRequest) {
        let Some(call) = self.table.get(sent.call).filter(|call| !call.options.runs_to_end) else { return };
        // Behind the request, if possible. Without any link, the peer has yet to notice the end of the request's link.
        let lanes = [lane_for(call.body.len()), Lane::Quick, Lane::Bulk];
        if let Some(lane) = lanes.into_iter().find(|&lane| cx.links.has_link(sent.peer, lane)) {
            let cancel = Payload::new(Header::Cancel { call: number }, Bytes::new());
            let _sent = cx.push(sent.peer, lane, cancel.on_topic(sent.topic));
        }
    }
}

/// Calls for other members: this one sends a request to a list of members, and forwards their responses.
impl Calls {
    pub(crate) fn forward_request(
        &mut self,
        cx: &mut Context,
        request: &Received,
        hops: u8,
        receivers: Vec<MemberId>,
    ) {
        let Header::Ask { call: number, topic, timeout, acks, .. } = request.header else {
            return violated!("only a request starts a call");
        };
        let open = self.table.forwarded_for(request.peer).len();
        let is_duplicate = self.table.find_forwarded(request.peer, number).is_some();
        if open >= FORWARDED_MAX || is_duplicate || !self.table.has_room() {
            return count(&mut cx.stats.requests_refused);
        }
        let caller = Caller { peer: request.peer, number, author: request.from, hops };
        let options = CallOptions::new().timeout(Duration::from_millis(timeout.into()));
        let options = if acks { options.acks() } else { options };
        let topic = TopicId::with_parents(topic, request.parents());
        let id = cx.next_id();
        let mut call = Call::new(cx.now, Callee::Many, topic, request.body.clone(), options);
        call.caller = Some(caller);
        self.table.insert(id, call.into());
        self.request_all(cx, id, receivers);
    }

    pub(crate) fn forward_credit(
        &mut self,
        cx: &mut Context,
        peer: MemberId,
        call: u32,
        bytes: u64,
        to: &[MemberId],
    ) {
        let to: BTreeSet<MemberId> = to.iter().copied().collect();
        let Some(id) = self.table.find_forwarded(peer, call) else { return };
        // On the lane of the request, which it must not overtake.
        let lane = self.table.get(id).map_or(Lane::Quick, |call| lane_for(call.body.len()));
        for (number, sent) in self.table.requests_of(id) {
            let asked: Vec<MemberId> = sent.to.into_iter().filter(|member| to.contains(member)).collect();
            if !asked.is_empty() {
                self.send_credit(cx, number, lane, &asked, bytes);
            }
        }
    }

    /// Cancels a call for another member. Does nothing if it is unknown.
    pub(crate) fn on_cancel(&mut self, cx: &mut Context, peer: MemberId, call: u32) {
        if let Some(id) = self.table.find_forwarded(peer, call) {
            self.cancel(cx, id);
        }
    }

    pub(super) fn forward_reply(&mut self, cx: &mut Context, id: u64, caller: Caller, reply: CallEvent) {
        let Some(open) = self.table.get(id) else { return violated!("only an open call has replies") };
        let call = caller.number;
        let is_complete = open.open.is_empty();
        let last_part = |from| open.parts.get(&from).and_then(ReceivedParts::last);
        let (from, response) = match reply {
            CallEvent::Answer { from, body, last } => {
                let header = match last_part(from) {
                    Some(part) => Header::Part { call, part, last, load: 0 },
                    None => Header::Response { call, last, load: 0 },
                };
                (from, Payload::new(header, body))
            }
            CallEvent::Fault(Some(from), error) => (from, Payload::error(call, &error)),
            CallEvent::End(from) => {
                let part = last_part(from).unwrap_or_default();
                (from, Payload::new(Header::End { call, part, load: 0 }, Bytes::new()))
            }
            CallEvent::Ack(from) => (from, Payload::new(Header::Ack { call }, Bytes::new())),
            CallEvent::Fault(None, _) | CallEvent::Done { .. } => return,
        };
        let response = Payload::forward(from, 1, &[], response.encode()).on_topic(open.topic.raw());
        // Parts stay on one lane, so that none overtakes another.
        let lane = if open.parts.contains_key(&from) { Lane::Bulk } else { lane_for(response.size()) };
        if let Err(error) = cx.send(caller.peer, lane, response) {
            let error = Payload::error(call, &CallError::unsent(error)).encode();
            // If this fails, too, the call ends at its deadline.
            let _sent = cx.send(caller.peer, Lane::Quick, Payload::forward(from, 1, &[], error));
        }
        if is_complete {
            self.cancel(cx, id);
        }
    }
}
