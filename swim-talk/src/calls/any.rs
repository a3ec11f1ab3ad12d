//! Calls to any member, which are bound to one as late as possible.
//!
//! ```text
//!  caller                                     member with one slot
//!  │ Ask a ─────────────────────────────────► │ a starts
//!  │ b and c wait here                        │
//!  │ ◄──────────────────────────── Response a │ within 5 ms, so the caller adds a pipeline
//!  │ Ask b, Ask c ──────────────────────────► │ b starts, and takes long
//!  │ ◄──────────────────────────── Returned c │ after 10 ms; c goes to the first member with room
//!  │ ◄─────────────────── Response b, Slots 1 │ to the caller that has waited longest
//!  │ Ask c, or Decline ─────────────────────► │
//! ```
//!
//! `slots` has the room at each member, `unbound` the calls that wait, and `responder::callers` the member's side.
//! `history` changes the order of calls under overload, and spares members that keep failing.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::MemberId;

use super::balance::{Candidate, Choice};
use super::table::{Binding, Call, Callee};
use super::{Calls, explain, unbound};
use crate::call_error::{CallError, CallErrorKind};
use crate::context::Context;
use crate::header::{Header, Payload, Received};
use crate::links::Lane;
use crate::subscriptions::Receivers;
use crate::topic::TopicKey;

/// Time that a call needs to be worth sending, after it has waited.
const TIME_LEFT_MIN: Duration = Duration::from_millis(10);

/// Returns the receivers that are among `among` and not in `except`.
pub(super) fn candidates(
    cx: &Context,
    receivers: &Receivers,
    among: Option<&[MemberId]>,
    except: &[MemberId],
) -> Vec<Candidate> {
    let mut candidates = Vec::with_capacity(receivers.members.len());
    for receiver in &receivers.members {
        let id = receiver.id;
        // The list can still have a member that has just died. It would fail at once, and be chosen again without end.
        if among.is_none_or(|among| among.contains(&id)) && !except.contains(&id) && cx.is_live(id) {
            candidates.push(Candidate {
                id,
                in_other_zone: receiver.in_other_zone,
                round_trip: cx.round_trip(id),
                serves: receiver.serves,
                // A relay passes no slots on.
                binds_late: receiver.binds_late && cx.relay_to(id, Lane::Quick).is_none(),
            });
        }
    }
    candidates
}

impl Calls {
    /// Sends a request to a member with room, or lets the call wait for one. Returns `false` if it waits for room.
    pub(super) fn request_any(&mut self, cx: &mut Context, id: u64) -> bool {
        // Otherwise the next change of the members would send a second request.
        self.table.stop_waiting(id);
        self.select(cx, id);
        let Some(call) = self.table.get(id).filter(|call| call.open.is_empty()) else {
            violated!("only an open call without a request sends one to any member");
            return true;
        };
        // Waiting brings no other member after a rejection.
        let may_wait = call.tried.is_empty() || call.has_waited_for_room;
        let choice = if self.table.has_unbound_before(id) { Choice::AllBusy } else { self.choose(cx, call) };
        match choice {
            Choice::Member(member, binding) => self.request(cx, id, member, binding),
            Choice::AllBusy => self.table.unbind(cx.now, id),
            // The others have gone since some have rejected it, and those may accept it by now.
            Choice::None if !may_wait && call.options.is_idempotent => {
                if let Some(call) = self.table.get_mut(id) {
                    call.tried.clear();
                }
                return self.request_any(cx, id);
            }
            Choice::None if may_wait && self.wait(cx, id) => {
                if let Some(call) = self.table.get_mut(id) {
                    call.tried.clear();
                }
            }
            Choice::None => self.fail(cx, id, None, explain(cx, CallErrorKind::NoHandler)),
        }
        choice != Choice::AllBusy
    }

    pub(super) fn choose(&self, cx: &mut Context, call: &Call) -> Choice {
        let (topic, random) = (call.topic.raw(), cx.node.random());
        let receivers = Arc::clone(cx.subscriptions.callees(&cx.node, cx.now, &call.topic));
        let mut candidates = candidates(cx, &receivers, call.among.as_deref(), &call.tried);
        let mut capacity = None;
        if candidates.len() > 1 && !call.options.ignores_failures {
            // While its own probes fail, the caller may be cut off. A member behind a relay would then get the whole queue once
            // all others are on trial. At other times it must not be limited to the slots of a broken member.
            if cx.node.health() > 0 {
                capacity = self.balance.capacity(topic, &candidates);
            }
            self.spare_failing(cx, call, &mut candidates);
        }
        // A member with a backlog is chosen only if there is no other.
        let is_open = |candidate: &Candidate| !self.backlog.contains((candidate.id, topic));
        if candidates.len() > 1 && candidates.iter().any(is_open) {
            candidates.retain(is_open);
        }
        // Its request must not depend on the call, which the program may drop at once.
        if call.options.runs_to_end {
            let member = self.balance.choose(cx.now, topic, &candidates, random);
            return member.map_or(Choice::None, |member| Choice::Member(member, Binding::Early));
        }
        let has_waited = cx.now.since(call.deadline - call.options.timeout) >= unbound::RETRY;
        self.balance.choose_with_room(cx.now, topic, candidates, capacity, has_waited, random)
    }

    /// Sends the calls for which a member has got room, and declines the offers that none has used. Returns whether there
    /// was anything to do.
    ///
    /// It follows all messages of an input, so that a response and the withdrawal of its slot count together.
    #[inline]
    pub(crate) fn bind_waiting(&mut self, cx: &mut Context) -> bool {
        let has_work = self.table.unbound.has_changed() || !self.offers.is_empty();
        if has_work {
            self.bind_changed(cx);
        }
        has_work
    }

    fn bind_changed(&mut self, cx: &mut Context) {
        let mut groups = self.table.unbound.take_changed();
        loop {
            let firsts = groups.iter().map(|group| {
                self.table.unbound.next_of(cx.now, group, self.history.time_needed(group.topic))
            });
            let firsts = firsts.zip(0..).filter_map(|(first, at)| Some((first?, at)));
            let Some(((_, id), at)) = firsts.min() else { break };
            if self.table.get(id).is_some_and(|call| self.is_too_late(cx, call)) {
                self.time_out(cx, id, CallErrorKind::TimedOut);
                continue;
            }
            self.table.take_unbound(id);
            if !self.request_any(cx, id) {
                groups.swap_remove(at);
            }
        }
        while let Some((member, topic)) = self.offers.pop() {
            // If it is lost, the offer expires.
            let _sent = cx.send(member, Lane::Quick, Payload::new(Header::Decline { topic }, Bytes::new()));
        }
    }

    /// Returns whether a call has waited for so long that it would probably time out if it were sent. It then ends as `Busy`,
    /// which is safe to repeat.
    fn is_too_late(&self, cx: &mut Context, call: &Call) -> bool {
        let left = call.deadline.since(cx.now);
        let is_over = left < TIME_LEFT_MIN.min(call.options.timeout / 10);
        // It keeps its deadline until it would take a slot.
        let is_hopeless = !call.options.keeps_order
            && left < self.history.least_time(call.topic.raw())
            && matches!(self.choose(cx, call), Choice::Member(..));
        call.caller.is_none() && (is_over || is_hopeless)
    }

    /// Tries all calls again after the members have changed, also at those that had rejected them.
    pub(super) fn retry_unbound(&mut self, cx: &Context) {
        for id in self.table.unbound.with_exceptions() {
            self.table.take_unbound(id);
            if let Some(call) = self.table.get_mut(id) {
                call.tried.clear();
            }
            self.table.unbind(cx.now, id);
        }
        self.table.unbound.mark_all_changed();
    }

    /// Handles a request that a member has not started, because it has no free slot.
    pub(crate) fn on_returned(&mut self, cx: &mut Context, received: &Received, number: u32) {
        let Received { peer, from, .. } = *received;
        let is_late = self.table.request_to(number, peer).is_some_and(|sent| sent.binding == Binding::Late);
        if !is_late {
            return self.on_rejected(cx, number, peer, from, CallErrorKind::Busy.into());
        }
        let Some(sent) = self.end_request(cx, number, peer, from, None) else { return };
        if let Some(slots) = self.balance.slots_mut(sent.topic, from) {
            slots.on_full(cx.now);
        }
        if self.table.get(sent.call).is_some_and(|call| call.to == Callee::Any) {
            self.table.unbind(cx.now, sent.call);
            self.table.unbound.mark_changed(sent.topic);
        }
    }

    pub(crate) fn on_slots(&mut self, cx: &Context, from: MemberId, topic: TopicKey, free: u16, total: u16) {
        let Some(slots) = self.balance.slots_mut(topic, from) else { return };
        if free == 0 {
            return slots.on_full(cx.now);
        }
        slots.on_offer(cx.now, free, total);
        self.offers.push((from, topic));
        self.table.unbound.mark_changed(topic);
    }
}

/// Returns the error of a call that has waited for room until its deadline.
pub(super) fn all_busy() -> CallError {
    CallError::new(CallErrorKind::Busy, "all members that serve the topic are busy")
}
