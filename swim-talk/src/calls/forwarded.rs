//! Calls for other members: this one sends a request to a list of members, and forwards their responses.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::MemberId;

use super::Calls;
use super::call::{Call, Callee, Filter, Forwarded, Origin};
use super::options::{CallEvent, CallOptions};
use super::table::OpenRequest;
use crate::call_error::CallError;
use crate::context::Context;
use crate::header::ids::RUNS_TO_END;
use crate::header::{Header, Payload, Received};
use crate::links::{Lane, lane_for};
use crate::parts::ReceivedParts;
use crate::stats::count;
use crate::topic::TopicId;

/// Maximum number of calls made for one member at a time.
const FORWARDED_MAX: usize = 1_024;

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
        let open = self.table.forwarded_for(request.peer).count();
        let is_duplicate = self.table.find_forwarded(request.peer, number).is_some();
        if open >= FORWARDED_MAX || is_duplicate || !self.table.has_room() {
            return count(&mut cx.stats.requests_refused);
        }
        let Some(timeout) = Duration::from_millis(timeout.into()).checked_sub(request.age) else { return };
        let options = CallOptions::new().timeout(timeout);
        let options = if acks { options.acks() } else { options };
        let topic = TopicId::with_parents(topic, request.parents());
        let id = cx.next_id();
        let mut call =
            Call::new(cx.now, Callee::Many(Filter::default()), topic, request.body.clone(), options);
        call.origin = Origin::Forwarded(Forwarded { peer: request.peer, number, author: request.from, hops });
        self.table.insert(id, call.into());
        self.request_all(cx, id, receivers);
    }

    pub(crate) fn forward_credit(
        &self,
        cx: &mut Context,
        peer: MemberId,
        number: u32,
        bytes: u64,
        to: &[MemberId],
    ) {
        let receivers: BTreeSet<MemberId> = to.iter().copied().collect();
        let Some(id) = self.table.find_forwarded(peer, number) else { return };
        let Some(call) = self.table.get(id) else { return violated!("the index has only open calls") };
        // On the lane of the request, which it must not overtake.
        let lane = lane_for(call.body.len());
        for (request, to) in call.state.requests() {
            let asked: Vec<MemberId> =
                to.iter().copied().filter(|member| receivers.contains(member)).collect();
            if !asked.is_empty() {
                OpenRequest { id, call, request, to }.send_credit(cx, lane, &asked, bytes);
            }
        }
    }

    /// Cancels the calls for a member that is gone, or whose session has ended. Returns its numbers of them.
    pub(crate) fn cancel_forwarded(&mut self, cx: &mut Context, peer: MemberId) -> Vec<u32> {
        let mut numbers = Vec::new();
        for id in self.table.forwarded_for(peer).collect::<Vec<_>>() {
            if let Some(call) = self.table.get_mut(id) {
                numbers.extend(call.forwarded().map(|forwarded| forwarded.number));
                // Only now, because a `Cancel` of the caller is always passed on. A response in parts would wait for credit.
                call.options.runs_to_end =
                    call.topic.parents().last() == Some(&RUNS_TO_END) && call.parts.is_empty();
                self.cancel(cx, id);
            }
        }
        numbers
    }

    /// Cancels a call for another member. Does nothing if it is unknown.
    pub(crate) fn on_cancel(&mut self, cx: &mut Context, peer: MemberId, number: u32) {
        if let Some(id) = self.table.find_forwarded(peer, number) {
            self.cancel(cx, id);
        }
    }
}

impl Forwarded {
    pub(super) fn send_reply(self, cx: &mut Context, open: &Call, reply: CallEvent) {
        let call = self.number;
        let last_part = |from| open.parts.get(&from).and_then(ReceivedParts::last);
        let (from, response) = match reply {
            CallEvent::Answer { from, body, last } => {
                let header = match last_part(from) {
                    Some(part) => Header::Part { call, part, last, load: 0 },
                    None => Header::Response { call, last, load: 0 },
                };
                (from, Payload::new(header, body))
            }
            CallEvent::Error(Some(from), error) => (from, Payload::error(call, &error)),
            CallEvent::End(from) => {
                let part = last_part(from).unwrap_or_default();
                (from, Payload::new(Header::End { call, part, load: 0 }, Bytes::new()))
            }
            CallEvent::Ack(from) => (from, Payload::new(Header::Ack { call }, Bytes::new())),
            CallEvent::Error(None, _) | CallEvent::Done { .. } => return,
        };
        let response = cx.wrap(from, 1, &[], response.encode()).on_topic(open.topic.raw());
        // Parts stay on one lane, so that none overtakes another.
        let lane = if open.parts.contains_key(&from) { Lane::Bulk } else { lane_for(response.size()) };
        if let Err(error) = cx.send(self.peer, lane, response) {
            let error = cx.wrap(from, 1, &[], Payload::error(call, &CallError::unsent(&error)).encode());
            // If this fails, too, the call ends at its deadline.
            let _sent = cx.send(self.peer, Lane::Quick, error);
        }
    }
}
