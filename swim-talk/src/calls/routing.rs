//! Chooses the next state of a call in `Routing`. `any` and `owner` have the rules of those two destinations.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{JoinStatus, Member, MemberId};

use super::call::{AnyMember, Callee, Filter};
use super::state::{Binding, Input, Outcome, Retry, Route, State};
use super::{Calls, explain};
use crate::call_error::{CallError, CallErrorKind};
use crate::context::Context;
use crate::dest::{Dest, OwnedDest};
use crate::subscriptions::may_restart;
use crate::topic::TopicId;
use crate::version::OTHER_VERSION;

/// Minimum interval at which a waiting call asks a member again that has had no handler, although it announces one. The member
/// may serve again before any change of its topics is seen here.
pub(super) const REVIEW_INTERVAL: Duration = Duration::from_secs(1);

impl Filter {
    pub(super) fn new(cx: &mut Context, to: Dest<'_>, topic: &TopicId) -> Self {
        match to {
            // A borrowed condition selects the members now, and a selection does at each attempt.
            Dest::Where(matches) | Dest::AnyWhere(matches) => {
                let mut among = cx.receivers_where(topic, matches);
                if among.is_empty() {
                    // None of them serves the topic now, but one may be restarting.
                    let all = cx.node.members().chain(cx.node.departed());
                    let restarting =
                        all.filter(|member| may_restart(cx.now, member, topic) && matches(member));
                    among.extend(restarting.map(|member| member.name().id()));
                }
                Self { among: Some(among), selection: None }
            }
            Dest::Owned(_) | Dest::Matching(_) | Dest::Nearest(_) => {
                Self { among: None, selection: to.to_owned() }
            }
            _ => Self::default(),
        }
    }

    /// Returns whether a member could be asked once it serves the topic.
    fn admits(&self, member: &Member<'_>) -> bool {
        match &self.selection {
            Some(OwnedDest::Where(matches) | OwnedDest::AnyWhere(matches)) => matches(member),
            Some(_) => true,
            None => self.among.as_ref().is_none_or(|among| among.contains(&member.name().id())),
        }
    }
}

impl Calls {
    pub(super) fn route(&mut self, cx: &mut Context, id: u64) {
        match self.table.get(id).map(|call| &call.to) {
            Some(&Callee::One { member, .. }) if cx.has_other_version(member) => {
                let error = CallError::new(CallErrorKind::Unreachable, &format!("it {OTHER_VERSION}"));
                self.fail(cx, id, Some(member), error);
            }
            // It has waited for its member to rejoin, or to serve the topic.
            Some(&Callee::One { member, rejection: Some(_) }) if self.is_ready(cx, id, member) => {
                self.request_now(cx, id, member, Binding::Early);
            }
            Some(Callee::One { rejection: Some(_), .. }) => {
                if !self.await_handler(cx, id) {
                    self.expire(cx, id, CallErrorKind::NoHandler);
                }
            }
            Some(&Callee::One { member, rejection: None }) => self.request(cx, id, member, Binding::Early),
            Some(Callee::Any(_)) => _ = self.route_to_any(cx, id),
            Some(Callee::Owner(_)) => self.route_to_owner(cx, id),
            Some(Callee::Many(_)) => self.route_to_many(cx, id),
            None => violated!("only an open call is routed"),
        }
    }

    /// Returns whether the named member of a call may now accept the request that it has rejected.
    fn is_ready(&self, cx: &mut Context, id: u64, member: MemberId) -> bool {
        let Some(call) = self.table.get(id) else { return false };
        match call.to.rejection() {
            Some((_, error)) if error.kind() == CallErrorKind::NoHandler => {
                cx.is_served_by(&call.topic, &[member])
            }
            _ => cx.is_live(member),
        }
    }

    /// Repeats an attempt at its member, unless the destination chooses members itself.
    pub(super) fn repeat(&mut self, cx: &mut Context, id: u64, member: MemberId) {
        match self.table.get(id).map(|call| &call.to) {
            Some(Callee::One { .. } | Callee::Many(_)) => self.request(cx, id, member, Binding::Early),
            _ => self.route(cx, id),
        }
    }

    /// Repeats attempts that have waited in `Backoff` or `Paused`.
    pub(super) fn retry(&mut self, cx: &mut Context, numbers: Vec<u32>) {
        self.is_draining = true;
        for number in numbers {
            if let Some((id, _, State::Backoff(retry) | State::Paused { retry, .. })) =
                self.table.attempt(number)
            {
                let member = retry.member;
                self.table.step(cx.now, id, Input::Retry(number));
                self.repeat(cx, id, member);
            }
        }
        self.is_draining = false;
    }

    /// Sends a request to all members of a call's destination, or waits until there are some.
    fn route_to_many(&mut self, cx: &mut Context, id: u64) {
        // The responses of the few members that are known would pass for those of all.
        if matches!(cx.join, JoinStatus::Failed(_)) {
            return self.fail(cx, id, None, explain(cx, CallErrorKind::Unreachable));
        }
        self.select(cx, id);
        let Some(call) = self.table.get(id) else { return violated!("only an open call is routed") };
        let mut members = cx.receivers_where(&call.topic, &|_| true);
        if let Some(among) = call.to.among() {
            let receivers: BTreeSet<MemberId> = members.into_iter().collect();
            members = among.iter().copied().filter(|member| receivers.contains(member)).collect();
        }
        // Members that only subscribe would reject it at once.
        if !cx.is_served_by(&call.topic, &members) && self.await_handler(cx, id) {
            return;
        }
        if members.is_empty() {
            self.expire(cx, id, CallErrorKind::NoHandler);
        } else {
            self.request_all(cx, id, members);
        }
    }

    /// Applies the selection of a call to the members that are known now.
    #[inline]
    pub(super) fn select(&mut self, cx: &mut Context, id: u64) {
        if let Some(call) = self.table.get_mut(id)
            && let Callee::Any(AnyMember { filter, .. }) | Callee::Many(filter) = &mut call.to
            && let Some(selection) = &filter.selection
        {
            filter.among = match selection {
                OwnedDest::Nearest(count) => nearest_servers(cx, &call.topic, *count),
                _ => cx.receivers_among(selection.borrowed(), &call.topic),
            };
        }
    }

    pub(super) fn clear_tried(&mut self, id: u64) {
        if let Some(call) = self.table.get_mut(id) {
            call.to.clear_tried();
        }
    }

    /// Lets a call wait for a member to ask. Returns `false` if it may not wait any longer.
    pub(super) fn await_handler(&mut self, cx: &Context, id: u64) -> bool {
        let Some(call) = self.table.get(id) else { return false };
        let is_candidate = |candidate: &Member<'_>| match &call.to {
            Callee::One { member, .. } => candidate.name().id() == *member,
            to => to.filter().is_none_or(|filter| filter.admits(candidate)),
        };
        let mut others = cx.others().chain(cx.node.departed());
        // The first two conditions only save the search.
        let expects_restart = call.options.waits_for_restart
            && !call.has_waited_for_slot
            && others.any(|member| may_restart(cx.now, &member, &call.topic) && is_candidate(&member));
        self.enter(cx, id, Route::AwaitHandler { expects_restart })
    }

    /// Handles a request that has not run. The call tries another member, the same member later, or the next owner,
    /// in this order and as far as its destination allows.
    pub(super) fn on_rejected(&mut self, cx: &mut Context, number: u32, from: MemberId, error: CallError) {
        let Some((id, ..)) = self.end_request(cx, number, from, Outcome::Rejected) else {
            return;
        };
        let Some(call) = self.table.get(id) else { return violated!("a rejection does not end a call") };
        let topic = call.topic.raw();
        let kind = error.kind();
        // By default, a wrong topic at a named member fails at once. One that has just restarted may not have opened its inboxes yet.
        let expects_handler = kind == CallErrorKind::NoHandler
            && (!call.options.waits_for_restart || cx.has_just_restarted(from));
        if kind == CallErrorKind::NoHandler {
            self.balance.on_no_handler(cx.now, topic, from);
            if call.handler_deadline > cx.now + REVIEW_INTERVAL && cx.is_served_by(&call.topic, &[from]) {
                // Exponential backoff, because the member's program may have created this error for the request.
                self.reviews.insert(id, cx.now + cx.now.since(call.started()));
                self.next_review.get_or_insert(cx.now + REVIEW_INTERVAL);
            }
        }
        if self.try_other_member(cx, id, from, kind) {
            return;
        }
        let is_transient = matches!(kind, CallErrorKind::Busy | CallErrorKind::Unreachable);
        if is_transient {
            self.clear_tried(id);
            if cx.is_live(from) {
                self.table.index.backlog.on_rejected(cx.now, (from, topic), error.clone());
                return self.back_off(cx, id, from, error);
            }
        }
        match self.table.get_mut(id).map(|call| &mut call.to) {
            Some(Callee::Owner(_)) => self.on_rejected_by_owner(cx, id, from, error),
            Some(Callee::One { rejection, .. }) if is_transient || expects_handler => {
                *rejection = Some(error.clone());
                if !self.await_handler(cx, id) {
                    self.fail(cx, id, Some(from), error);
                }
            }
            // No other member accepts it now. One may join, or rejoin.
            Some(Callee::Any(to)) if is_transient => {
                if to.filter.among.is_some() {
                    if !self.await_handler(cx, id) {
                        return self.fail(cx, id, Some(from), error);
                    }
                    self.table.step(cx.now, id, Input::Wake);
                }
                self.route_to_any(cx, id);
            }
            _ => self.fail(cx, id, Some(from), error),
        }
    }

    /// Lets an attempt wait in the backlog of its member.
    pub(super) fn back_off(&mut self, cx: &Context, id: u64, member: MemberId, error: CallError) {
        let number = self.table.next_number();
        self.enter(cx, id, Route::BackOff(Retry { number, member, error }));
    }
}

/// Returns the nearest other members that serve a topic. Without any, it returns subscribers, which may have just begun to serve.
fn nearest_servers(cx: &mut Context, topic: &TopicId, count: usize) -> Option<Vec<MemberId>> {
    let mut members = cx.receivers_among(Dest::Nearest(usize::MAX), topic)?;
    let servers: BTreeSet<MemberId> = cx.subscriptions.serving(&cx.node, cx.now, topic).collect();
    if members.iter().any(|member| servers.contains(member)) {
        members.retain(|member| servers.contains(member));
    }
    members.truncate(count);
    Some(members)
}
