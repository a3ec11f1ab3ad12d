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
use crate::header::Header;
use crate::links::Lane;
use crate::parts::{PartNumber, PartsError, part_size};
use crate::payload::Received;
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
        let Received { from, ref body, .. } = *received;
        let Some(OpenRequest { id, request, .. }) = self.expected(cx, number, from) else { return };
        let Some(call) = self.table.get_mut(id) else {
            return violated!("an open request belongs to an open call");
        };
        let mut accepted = match part {
            Some(part) => call.parts.entry(from).or_default().check_number(part),
            None => Ok(()),
        };
        if load.is_none() && accepted.is_ok() {
            accepted = call.parts.entry(from).or_default().add(
                cx.now,
                part_size(body),
                cx.config.max_message as u64,
            );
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
        let input = Input::Outcome { number, outcome: Outcome::Finished(reply) };
        let verdict = self.table.step(cx.now, id, input).verdict;
        if !self.table.index.backlog.is_empty() {
            let next = self.table.index.backlog.on_response((from, topic));
            self.retry(cx, next);
        }
        self.deliver(cx, id, verdict);
    }

    fn on_parts_error(&mut self, cx: &mut Context, request: Request, error: PartsError) {
        let Some(OpenRequest { id, call, .. }) = self.table.request_to(request.number, request.peer) else {
            return violated!("only an open request accepts parts");
        };
        let why = match error {
            PartsError::Gap => "a part of the response is missing",
            PartsError::Unread => {
                count(&mut cx.stats.replies_unread);
                "more parts arrived than the caller has read"
            }
        };
        self.cancel_request(cx, call.topic.raw(), request);
        let lost = CallEvent::error(Some(request.peer), CallError::new(CallErrorKind::Lost, why));
        let verdict = self
            .table
            .step(cx.now, id, Input::Outcome { number: request.number, outcome: Outcome::Finished(lost) })
            .verdict;
        self.deliver(cx, id, verdict);
    }

    pub(crate) fn on_ack(&mut self, cx: &mut Context, from: MemberId, number: u32) {
        if let Some(OpenRequest { id, .. }) = self.expected(cx, number, from) {
            self.deliver(cx, id, Verdict::Reply(CallEvent::Ack(from)));
        }
    }

    /// Returns a request if a response of `from` is expected. Otherwise it counts that response.
    fn expected(&self, cx: &mut Context, number: u32, from: MemberId) -> Option<OpenRequest<'_>> {
        let open = self.table.request_to(number, from);
        if open.is_none() {
            count(&mut cx.stats.answers_unexpected);
        }
        open
    }

    /// Ends a request without a response. Returns the id of its call, or `None` if no response was expected.
    pub(super) fn end_request(
        &mut self,
        cx: &mut Context,
        number: u32,
        member: MemberId,
        outcome: Outcome,
    ) -> Option<(u64, Request, Verdict)> {
        let OpenRequest { id, call, request, .. } = self.expected(cx, number, member)?;
        self.free_slot(call.topic.raw(), member, request.binding, None);
        let transition = self.table.step(cx.now, id, Input::Outcome { number, outcome });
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
        let from = received.from;
        let error = CallError::decode(&received.body);
        if !error.kind().may_have_run() {
            return self.on_rejected(cx, number, from, error);
        }
        let Some(OpenRequest { id, request, .. }) = self.expected(cx, number, from) else { return };
        let Some(call) = self.table.get(id) else {
            return violated!("an open request belongs to an open call");
        };
        self.policies.on_failure(cx, id, call, request, from, &error);
        let outcome = Outcome::Finished(CallEvent::error(Some(from), error));
        if let Some((.., verdict)) = self.end_request(cx, number, from, outcome) {
            self.deliver(cx, id, verdict);
        }
    }

    /// Handles a request that could not be sent.
    pub(crate) fn on_unsent(&mut self, cx: &mut Context, number: u32, peer: MemberId, error: &CallError) {
        if self.table.request_to(number, peer).is_some() {
            self.on_rejected(cx, number, peer, error.clone());
        }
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

    /// Handles a request that may have run, and whose response will not arrive.
    fn lose_request(&mut self, cx: &mut Context, number: u32, member: MemberId, at: Break) {
        if self.table.request_to(number, member).is_none() {
            return;
        }
        match self.end_request(cx, number, member, Outcome::Lost { is_live: cx.is_live(member) }) {
            Some((id, _, Verdict::Route)) => self.repeat_within_limit(cx, id, member, at),
            Some((id, _, verdict)) => self.deliver(cx, id, verdict),
            None => violated!("only an open request is lost"),
        }
    }
}
