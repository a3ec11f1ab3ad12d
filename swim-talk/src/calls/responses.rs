//! Handles the outcomes of requests: responses, errors and losses.

use alloc::vec::Vec;

use swim_core::{Epoch, MemberId};

use super::Calls;
use super::balance::Response;
use super::options::CallEvent;
use super::policy::Break;
use super::state::{Binding, Input, Outcome, Request, Verdict};
use super::table::OpenRequest;
use crate::call_error::{CallError, CallErrorKind};
use crate::context::Context;
use crate::header::{Header, Received};
use crate::links::Lane;
use crate::parts::{PartNumber, PartsError, part_size};
use crate::stats::count;
use crate::topic::TopicKey;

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
        let Some(OpenRequest { id, request, .. }) = self.expected(cx, number, peer, from) else { return };
        let Some(call) = self.table.get_mut(id) else {
            return violated!("an open request belongs to an open call");
        };
        let mut accepted = match part {
            Some(part) => call.parts.entry(from).or_default().check_number(part),
            None => Ok(()),
        };
        if load.is_none() && accepted.is_ok() {
            // Parts for another member are forwarded at once, and not stored until they are read.
            let is_stored = call.forwarded().is_none();
            let parts = call.parts.entry(from).or_default();
            if is_stored {
                accepted = parts.add(cx.now, part_size(body), cx.config.max_message as u64);
            }
        }
        if let Err(error) = accepted {
            return self.on_parts_error(cx, request, error);
        }
        let reply = match received.header {
            Header::End { .. } => CallEvent::End(from),
            _ => CallEvent::Answer { from, body: body.clone(), last: load.is_some() },
        };
        let Some(load) = load else { return self.deliver(cx, id, Verdict::Reply(reply)) };

        let topic = call.topic.raw();
        self.policies.on_response(cx.now, call, request, from);
        let response = Response {
            received: cx.now,
            taken: cx.now.since(request.sent),
            round_trip: cx.round_trip(from),
            load,
            has_backlog: self.table.index.unbound.has_topic(topic),
        };
        self.free_slot(topic, from, request.binding, Some(response));
        let input = Input::Outcome { number, member: from, outcome: Outcome::Finished(reply) };
        let verdict = self.table.step(cx.now, id, input).verdict;
        if !self.table.index.backlog.is_empty() {
            let next = self.table.index.backlog.on_response((from, topic));
            self.retry(cx, next);
        }
        self.deliver(cx, id, verdict);
    }

    fn on_parts_error(&mut self, cx: &mut Context, request: Request, error: PartsError) {
        let Some(OpenRequest { id, call, to, .. }) = self.table.request_to(request.number, request.peer)
        else {
            return violated!("only an open request accepts parts");
        };
        let why = match error {
            PartsError::Gap => "a part of the response is missing",
            PartsError::Unread => {
                count(&mut cx.stats.replies_unread);
                "more parts arrived than the caller has read"
            }
        };
        let to = to.to_vec();
        self.cancel_request(cx, call.topic.raw(), request, &to);
        for member in to {
            let lost = CallEvent::error(Some(member), CallError::new(CallErrorKind::Lost, why));
            let input = Input::Outcome { number: request.number, member, outcome: Outcome::Finished(lost) };
            let verdict = self.table.step(cx.now, id, input).verdict;
            self.deliver(cx, id, verdict);
        }
    }

    pub(crate) fn on_ack(&mut self, cx: &mut Context, received: &Received, number: u32) {
        if let Some(OpenRequest { id, .. }) = self.expected(cx, number, received.peer, received.from) {
            self.deliver(cx, id, Verdict::Reply(CallEvent::Ack(received.from)));
        }
    }

    /// Returns a request if a response of `from` is expected over the link to `peer`. Otherwise it counts that response.
    fn expected(
        &self,
        cx: &mut Context,
        number: u32,
        peer: MemberId,
        from: MemberId,
    ) -> Option<OpenRequest<'_>> {
        let open = self.table.request_to(number, peer).filter(|open| open.to.contains(&from));
        if open.is_none() {
            count(&mut cx.stats.answers_unexpected);
        }
        open
    }

    /// Ends a request at one member, without a response. Returns the id of its call, or `None` if no response was expected.
    pub(super) fn end_request(
        &mut self,
        cx: &mut Context,
        number: u32,
        peer: MemberId,
        member: MemberId,
        outcome: Outcome,
    ) -> Option<(u64, Request, Verdict)> {
        let OpenRequest { id, call, request, .. } = self.expected(cx, number, peer, member)?;
        self.free_slot(call.topic.raw(), member, request.binding, None);
        let transition = self.table.step(cx.now, id, Input::Outcome { number, member, outcome });
        Some((id, request, transition.verdict))
    }

    /// Records that a member no longer has a request, so that a waiting call can take its slot.
    pub(super) fn free_slot(
        &mut self,
        topic: TopicKey,
        member: MemberId,
        binding: Binding,
        response: Option<Response>,
    ) {
        self.balance.on_end(topic, member, binding, response);
        self.table.index.unbound.mark_changed(topic);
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
        let Some(OpenRequest { id, request, .. }) = self.expected(cx, number, peer, from) else { return };
        let Some(call) = self.table.get(id) else {
            return violated!("an open request belongs to an open call");
        };
        // A forwarder has lost the member. A call to many passes that on as the error of this member.
        if peer != from
            && error == CallErrorKind::Lost.into()
            && call.options.is_idempotent
            && !call.to.is_many()
        {
            return self.on_lost(cx, request, from, Break::BehindForwarder);
        }
        self.policies.on_failure(cx, id, call, request, from, &error);
        let outcome = Outcome::Finished(CallEvent::error(Some(from), error));
        if let Some((.., verdict)) = self.end_request(cx, number, peer, from, outcome) {
            self.deliver(cx, id, verdict);
        }
    }

    /// Handles a request that could not be sent to `peer`, which may have been a callee or a forwarder.
    pub(crate) fn on_unsent(&mut self, cx: &mut Context, number: u32, peer: MemberId, error: &CallError) {
        let Some(OpenRequest { id, to, .. }) = self.table.request_to(number, peer) else { return };
        let (to_peer, others): (Vec<_>, Vec<_>) = to.iter().partition(|&&member| member == peer);
        if to_peer.is_empty() {
            for member in others {
                self.on_rejected(cx, number, peer, member, error.clone());
            }
            return;
        }
        if !others.is_empty() {
            for &member in &others {
                self.end_request(cx, number, peer, member, Outcome::Rejected);
            }
            // One of the others becomes the forwarder.
            self.request_all(cx, id, others);
        }
        self.on_rejected(cx, number, peer, peer, error.clone());
    }

    /// Gives up the requests that were sent to a member on one lane or on both, while its session lasts.
    pub(crate) fn give_up(&mut self, cx: &mut Context, peer: MemberId, lane: Option<Lane>) {
        self.balance.reopen(peer);
        for number in self.sent_requests(cx, peer) {
            if let Some(open) = self.table.request_to(number, peer)
                && lane.is_none_or(|lane| lane == open.request.lane)
            {
                open.cancel_given_up(cx);
                self.lose_request(cx, number, peer, Break::ToCallee(None));
            }
        }
    }

    /// Handles the end of the session with a process in this epoch: no response follows to the requests that were sent in it.
    pub(crate) fn on_session_ended(&mut self, cx: &mut Context, peer: MemberId, epoch: Option<Epoch>) {
        self.balance.reopen(peer);
        for number in self.sent_requests(cx, peer) {
            self.lose_request(cx, number, peer, Break::ToCallee(epoch));
        }
    }

    /// Handles a request whose callee has declared this member dead.
    pub(crate) fn on_given_up(&mut self, cx: &mut Context, peer: MemberId, number: u32) {
        self.balance.reopen(peer);
        self.lose_request(cx, number, peer, Break::ByCallee);
    }

    /// Returns the open requests to a member, except for those that are still queued.
    fn sent_requests(&self, cx: &Context, peer: MemberId) -> Vec<u32> {
        self.table.requests_to(peer).filter(|&number| !cx.links.lanes.has_request(peer, number)).collect()
    }

    fn lose_request(&mut self, cx: &mut Context, number: u32, peer: MemberId, at: Break) {
        let Some(OpenRequest { request, to, .. }) = self.table.request_to(number, peer) else { return };
        let members = to.to_vec();
        for member in members {
            // The request may have crashed its forwarder, and the others, too.
            let at =
                if member != peer && matches!(at, Break::ToCallee(_)) { Break::ToCallee(None) } else { at };
            self.on_lost(cx, request, member, at);
        }
    }

    /// Handles a request that may have run, and whose response will not arrive.
    fn on_lost(&mut self, cx: &mut Context, request: Request, member: MemberId, at: Break) {
        let outcome = Outcome::Lost { is_live: cx.is_live(member) };
        match self.end_request(cx, request.number, request.peer, member, outcome) {
            Some((id, _, Verdict::Route)) => self.repeat_within_limit(cx, id, member, at),
            Some((id, _, verdict)) => self.deliver(cx, id, verdict),
            None => violated!("only an open request is lost"),
        }
    }
}
