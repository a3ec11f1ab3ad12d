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
//! `policy` sheds calls under overload, and spares members that keep failing.

use alloc::collections::BinaryHeap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use bytes::Bytes;
use swim_core::internal::NodeInternals as _;
use swim_core::{Instant, MemberId};

use super::balance::{Candidate, Choice};
use super::call::{Call, Callee};
use super::state::{Binding, Input, Outcome, Route};
use super::unbound::{self, Group, Rank};
use super::{Calls, explain};
use crate::call_error::CallErrorKind;
use crate::context::Context;
use crate::header::Header;
use crate::links::Lane;
use crate::payload::Payload;
use crate::subscriptions::Receivers;
use crate::topic::TopicKey;

/// Maximum number of members that are asked one after the other, while each is busy or cannot be reached.
const TRIES_MAX: usize = 3;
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
            });
        }
    }
    candidates
}

/// Removes the members that only subscribe, unless there are no others. One of them may have just begun to serve.
pub(super) fn prefer_servers(candidates: &mut Vec<Candidate>) {
    if candidates.iter().any(|it| it.serves) {
        candidates.retain(|it| it.serves);
    }
}

/// Returns whether a member serves the topic of a call, and no other server is left to ask.
fn is_last_server(cx: &mut Context, call: &Call, member: MemberId) -> bool {
    let receivers = Arc::clone(cx.subscriptions.callees(&cx.node, cx.now, &call.topic));
    let others = candidates(cx, &receivers, call.to.among(), call.to.tried());
    !others.iter().any(|it| it.serves) && receivers.members.iter().any(|it| it.id == member && it.serves)
}

impl Calls {
    /// Sends a request to a member with room, or lets the call wait for one. Returns `false` if it waits for room.
    pub(super) fn route_to_any(&mut self, cx: &mut Context, id: u64) -> bool {
        self.select(cx, id);
        let Some(call) = self.table.get(id) else {
            violated!("only an open call is routed");
            return true;
        };
        // Waiting brings no other member after a rejection.
        let may_wait = call.to.tried().is_empty() || call.has_waited_for_slot;
        let choice = if self.has_older_unbound(id, call) { Choice::AllBusy } else { self.choose(cx, call) };
        match choice {
            Choice::Member(member, binding) => self.request(cx, id, member, binding),
            Choice::AllBusy => _ = self.enter(cx, id, Route::AwaitSlot),
            // The others have gone since some have rejected it, and those may accept it by now.
            Choice::None if !may_wait && call.options.is_idempotent => {
                self.clear_tried(id);
                return self.route_to_any(cx, id);
            }
            Choice::None if may_wait && self.await_handler(cx, id) => self.clear_tried(id),
            Choice::None => self.fail(cx, id, None, explain(cx, CallErrorKind::NoHandler)),
        }
        choice != Choice::AllBusy
    }

    /// Returns whether an older call waits for room at the same members.
    fn has_older_unbound(&self, id: u64, call: &Call) -> bool {
        let unbound = &self.table.index.unbound;
        if unbound.is_empty() || call.options.runs_to_end {
            return false;
        }
        unbound.first_of(&call.group()).is_some_and(|first| first < id)
    }

    /// Routes a call to any member to another one after a rejection, or lets it wait for one. Returns `false` if it does
    /// neither, or has another destination.
    pub(super) fn try_other_member(
        &mut self,
        cx: &mut Context,
        id: u64,
        member: MemberId,
        kind: CallErrorKind,
    ) -> bool {
        let Some(Callee::Any(to)) = self.table.get_mut(id).map(|call| &mut call.to) else { return false };
        let has_no_handler = kind == CallErrorKind::NoHandler;
        to.tried.push(member);
        // A missing handler does not count as a try: the member has replied at once.
        to.tries += usize::from(!has_no_handler);
        let may_retry = has_no_handler || to.tries < TRIES_MAX;
        if may_retry
            && let Some(call) = self.table.get(id)
            // After a subscriber's rejection, the call would wait for a new server, and not for this busy or unreachable one.
            && (has_no_handler || !is_last_server(cx, call, member))
            && self.choose(cx, call) != Choice::None
        {
            self.route_to_any(cx, id);
            return true;
        }
        // No member serves the topic yet. All may be asked again when their topics have changed.
        if has_no_handler && self.await_handler(cx, id) {
            self.clear_tried(id);
            return true;
        }
        false
    }

    fn choose(&self, cx: &mut Context, call: &Call) -> Choice {
        let (topic, random) = (call.topic.raw(), cx.node.random());
        let receivers = Arc::clone(cx.subscriptions.callees(&cx.node, cx.now, &call.topic));
        let mut candidates = candidates(cx, &receivers, call.to.among(), call.to.tried());
        if candidates.len() > 1 && !call.options.ignores_failures {
            self.policies.spare_failing(cx.now, &self.balance, call, &mut candidates);
        }
        // A member with a backlog is chosen only if there is no other.
        let backlog = &self.table.index.backlog;
        if candidates.len() > 1 && !backlog.is_empty() {
            prefer_servers(&mut candidates);
            let is_open = |candidate: &Candidate| !backlog.contains((candidate.id, topic));
            if candidates.iter().any(is_open) {
                candidates.retain(is_open);
            }
        }
        // Its request must not depend on the call, which the program may drop at once.
        if call.options.runs_to_end {
            prefer_servers(&mut candidates);
            let member = self.balance.choose(cx.now, topic, &candidates, random);
            return member.map_or(Choice::None, |member| Choice::Member(member, Binding::Early));
        }
        let has_waited = cx.now.since(call.started()) >= unbound::RETRY;
        self.balance.choose_with_room(cx.now, topic, candidates, has_waited, random)
    }

    /// Sends the calls for which a member has got room, and declines the offers that none has used. Returns whether there
    /// was anything to do.
    ///
    /// It follows all messages of an input, so that a response and the withdrawal of its slot count together.
    #[inline]
    pub(crate) fn bind_waiting(&mut self, cx: &mut Context) -> bool {
        let has_work = self.table.index.unbound.has_changed() || !self.offers.is_empty();
        if has_work {
            self.bind_changed(cx);
        }
        has_work
    }

    fn bind_changed(&mut self, cx: &mut Context) {
        let groups = self.table.index.unbound.take_changed();
        // The next call of each group. There can be thousands of groups, as with a subtopic for each call.
        let mut firsts = BinaryHeap::new();
        for group in &groups {
            firsts.extend(self.next_unbound(cx.now, group).map(|first| Reverse((first, group))));
        }
        while let Some(Reverse((first @ (_, id), group))) = firsts.pop() {
            if self.next_unbound(cx.now, group) != Some(first) {
                // A call of another group has moved here, or has changed the time that calls on the topic need.
            } else if self.table.get(id).is_some_and(|call| self.is_too_late(cx, call)) {
                self.expire(cx, id, CallErrorKind::TimedOut);
            } else {
                self.table.step(cx.now, id, Input::Wake);
                if !self.route_to_any(cx, id) {
                    continue;
                }
            }
            firsts.extend(self.next_unbound(cx.now, group).map(|first| Reverse((first, group))));
        }
        while let Some((member, topic)) = self.offers.pop() {
            // An offer can overtake the long response that has freed its slot. A call that waits uses it a moment later.
            let is_early = self.balance.slots_mut(topic, member).is_some_and(|slots| !slots.has_room(cx.now));
            if is_early && !self.table.index.unbound.is_empty() {
                continue;
            }
            // If it is lost, the offer expires.
            let _sent = cx.send(member, Lane::Quick, Payload::new(Header::Decline { topic }, Bytes::new()));
        }
    }

    fn next_unbound(&mut self, now: Instant, group: &Group) -> Option<(Rank, u64)> {
        self.table.index.unbound.next_of(now, group, self.policies.time_needed(group.topic))
    }

    /// Returns whether a call has waited for so long that it would probably time out if it were sent. It then ends as `Busy`,
    /// which is safe to repeat.
    fn is_too_late(&self, cx: &mut Context, call: &Call) -> bool {
        let left = call.deadline.since(cx.now);
        let is_over = left < TIME_LEFT_MIN.min(call.options.timeout / 10);
        // It keeps its deadline until it would take a slot.
        let is_hopeless = !call.options.keeps_order
            && left < self.policies.least_time(call.topic.raw())
            && matches!(self.choose(cx, call), Choice::Member(..));
        is_over || is_hopeless
    }

    /// Tries all calls again after the members have changed, also at those that had rejected them.
    pub(super) fn retry_unbound(&mut self, cx: &Context) {
        for id in self.table.index.unbound.with_exceptions() {
            self.table.step(cx.now, id, Input::Wake);
            self.clear_tried(id);
            self.enter(cx, id, Route::AwaitSlot);
        }
        self.table.index.unbound.mark_all_changed();
    }

    /// Handles a request that a member has not started, because it has no free slot.
    pub(crate) fn on_returned(&mut self, cx: &mut Context, from: MemberId, number: u32) {
        let open = self.table.request_to(number, from).filter(|it| it.request.binding == Binding::Late);
        let Some(topic) = open.map(|it| it.call.topic.raw()) else {
            return self.on_rejected(cx, number, from, CallErrorKind::Busy.into());
        };
        let Some((id, ..)) = self.end_request(cx, number, from, Outcome::Rejected) else { return };
        if let Some(slots) = self.balance.slots_mut(topic, from) {
            slots.on_full(cx.now);
        }
        self.enter(cx, id, Route::AwaitSlot);
        self.table.index.unbound.mark_changed(topic);
    }

    pub(crate) fn on_slots(&mut self, cx: &Context, from: MemberId, topic: TopicKey, free: u16, total: u16) {
        let Some(slots) = self.balance.slots_mut(topic, from) else { return };
        if free == 0 {
            return slots.on_full(cx.now);
        }
        slots.on_offer(cx.now, free, total);
        self.offers.push((from, topic));
        self.table.index.unbound.mark_changed(topic);
    }
}
