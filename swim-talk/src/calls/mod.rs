//! Outgoing calls: which members get a request, and which replies the program reads.
//!
//! ```text
//!  caller                          callee
//!  │ Ask n ──────────────────────► │ queued
//!  │ ◄──────── Ack n, if requested │ handler starts
//!  │ ◄ Part n …, Response or Error │
//!  │ Cancel n ───────────────────► │ handler is cancelled
//!  │ ◄───── Returned n, for `Any`  │ never starts
//! ```
//!
//! | module | subject |
//! |---|---|
//! | [`state`] | the states of a call, its rules and its transition. Begin here |
//! | [`call`], [`table`] | the other data of a call; all calls, with an index for each state |
//! | [`routing`], [`any`], [`owner`] | the choice of the next state, by destination |
//! | [`requests`], [`responses`] | the messages that cause transitions, or follow from them |
//! | [`policy`] | load shedding, the circuit breaker, and the limit on retries after crashes |

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::internal::NodeInternals as _;
use swim_core::{Epoch, Instant, JoinStatus, MemberId};

use self::balance::Balance;
use self::call::{Call, Callee, Filter, Origin};
use self::policy::Policies;
use self::routing::REVIEW_INTERVAL;
use self::state::{Input, Route, State, Transition, Verdict};
use self::table::CallTable;
use crate::call_error::{CallError, CallErrorKind};
use crate::context::{Context, Ready};
use crate::dest::{Dest, SendError};
use crate::header::STORE_TOPIC;
use crate::links::Lane;
use crate::message::CallId;
use crate::owners::ShardKey;
use crate::topic::{TopicId, TopicKey};
use crate::version::{OTHER_VERSION, has_other_version};

mod any;
mod backlog;
mod balance;
mod call;

#[cfg(test)]
mod model;
mod options;
mod owner;
mod policy;
mod requests;
mod responses;
mod routing;
mod slots;
mod state;
mod table;
mod unbound;

pub use self::options::{CallEvent, CallOptions};

pub(crate) struct Calls {
    table: CallTable,
    balance: Balance,
    policies: Policies,
    /// Set while attempts from the backlog are sent, which do not wait behind the others again.
    is_draining: bool,
    /// Members that have just offered slots, and have not got a request since.
    offers: Vec<(MemberId, TopicKey)>,
    /// Calls that are routed again without a change of the members, each at the first review after its time.
    reviews: BTreeMap<u64, Instant>,
    /// Set while there are such calls.
    next_review: Option<Instant>,
}

// `policies` is a bounded history.
budgets!(Calls { returns: [table, balance, offers, reviews, next_review], stays: [policies, is_draining] });

/// The program's side.
impl Calls {
    pub(crate) fn new(epoch: Epoch) -> Self {
        Self {
            table: CallTable::new(epoch),
            balance: Balance::default(),
            policies: Policies::default(),
            is_draining: false,
            offers: Vec::new(),
            reviews: BTreeMap::new(),
            next_review: None,
        }
    }

    pub(crate) fn ask(
        &mut self,
        cx: &mut Context,
        to: Dest<'_>,
        topic: TopicId,
        body: Bytes,
        options: CallOptions,
    ) -> Result<CallId, SendError> {
        cx.check_length(&body)?;
        if !self.table.has_room() {
            return Err(SendError::TooManyCalls);
        }
        let waits_for_join = cx.is_joining() && !is_served_locally(cx, to, &topic);
        // A borrowed condition cannot wait, and would select among the few members that are known now.
        if waits_for_join && matches!(to, Dest::Where(_) | Dest::AnyWhere(_)) {
            return Err(SendError::NotJoined);
        }
        let callee = match to.borrowed() {
            Dest::One(member) => Callee::One { member, rejection: None },
            Dest::Any | Dest::AnyWhere(_) => {
                let position = self.policies.on_call(cx.now, topic.raw(), options.timeout);
                Callee::any(Filter::new(cx, to, &topic), position)
            }
            Dest::Owner(key) => Callee::owner(ShardKey::new(key.as_ref())),
            Dest::OwnerOf(key) => Callee::owner(key),
            Dest::All | Dest::Where(_) | Dest::Nearest(_) | Dest::Owned(_) | Dest::Matching(_) => {
                Callee::Many(Filter::new(cx, to, &topic))
            }
        };
        let id = cx.next_id();
        self.table.insert(id, Box::new(Call::new(cx.now, callee, topic, body, options)));
        if waits_for_join {
            self.enter(cx, id, Route::AwaitJoin);
        } else {
            self.route(cx, id);
        }
        Ok(CallId(id))
    }

    pub(crate) fn next_reply(&mut self, cx: &mut Context, call: CallId) -> Option<CallEvent> {
        let reply = self.table.next_reply(call.0)?;
        if let CallEvent::Answer { from, body, last: false } = &reply {
            self.on_part_read(cx, call.0, *from, body);
        }
        Some(reply)
    }

    pub(crate) fn has_reply_for_program(&self, id: u64) -> bool {
        let Some(call) = self.table.get_any(id) else { return false };
        matches!(&call.origin, Origin::Program(replies) if !replies.unread.is_empty())
            && call.topic != STORE_TOPIC
    }

    pub(crate) fn detach(&mut self, id: u64) {
        self.table.detach(id);
    }

    pub(crate) fn cancel(&mut self, cx: &mut Context, id: u64) {
        if let Some(call) = self.table.get(id) {
            if call.outlives_cancellation() && self.table.has_room_for_cancelled() {
                if let Some(call) = self.table.get_mut(id) {
                    // No handler starts twice for a result that nobody reads.
                    call.options.is_idempotent = false;
                    // An unread stream times out, which is no fault of its member.
                    call.options.ignores_failures |= call.options.in_parts;
                }
                return self.table.detach(id);
            }
            let topic = call.topic.raw();
            let runs_to_end = call.options.runs_to_end;
            let left = self.table.step(cx.now, id, Input::Cancel).left;
            for request in left.iter().flat_map(State::requests) {
                if runs_to_end {
                    self.free_slot(topic, request.peer, request.binding, None);
                } else {
                    self.cancel_request(cx, topic, request);
                }
            }
        }
        self.table.remove(id);
    }

    pub(crate) fn take_warning(&mut self, call: u64) -> Option<String> {
        self.policies.take_warning(call)
    }

    /// Chooses the receiver of a message to [`Dest::Any`] or [`Dest::AnyWhere`], other than those in `except`.
    pub(crate) fn choose_receiver(
        &mut self,
        cx: &mut Context,
        to: Dest<'_>,
        topic: &TopicId,
        except: &[MemberId],
    ) -> Option<MemberId> {
        let among = cx.receivers_among(to, topic);
        let receivers = Arc::clone(cx.subscriptions.receivers(&cx.node, cx.now, topic));
        let mut candidates = any::candidates(cx, &receivers, among.as_deref(), &[]);
        any::prefer_servers(&mut candidates);
        candidates.retain(|candidate| !except.contains(&candidate.id));
        self.balance.take_turn(topic.raw(), &candidates, cx.node.random())
    }
}

/// Changes of the cluster, and timers.
impl Calls {
    /// Routes the calls that have waited for the join.
    pub(crate) fn start_after_join(&mut self, cx: &mut Context) {
        for id in self.table.before_join().clone() {
            self.wake(cx, id);
        }
    }

    /// Routes the waiting calls again, after members or their topics have changed.
    pub(crate) fn on_members_changed(&mut self, cx: &mut Context) {
        self.retry_unbound(cx);
        for service in self.table.index.backlog.services() {
            if !cx.is_live(service.0) {
                let waiting = self.table.index.backlog.take_all(service);
                self.retry(cx, waiting);
            }
        }
        self.route_waiting(cx, self.table.awaiting_handler().clone());
    }

    /// Routes the waiting calls again whose review is due.
    fn review(&mut self, cx: &mut Context) {
        let mut due = BTreeSet::new();
        self.reviews.retain(|&id, &mut at| {
            if at <= cx.now && self.table.awaiting_handler().contains(&id) {
                due.insert(id);
            }
            at > cx.now && self.table.get(id).is_some()
        });
        self.next_review = (!self.reviews.is_empty()).then_some(cx.now + REVIEW_INTERVAL);
        self.route_waiting(cx, due);
    }

    /// Routes calls again that wait for a handler.
    fn route_waiting(&mut self, cx: &mut Context, waiting: BTreeSet<u64>) {
        // All stop waiting first. Otherwise the release of a hold would let its calls overtake older ones.
        for &id in &waiting {
            self.table.step(cx.now, id, Input::Wake);
        }
        for id in waiting {
            self.route(cx, id);
        }
    }

    pub(crate) fn on_leave(&mut self, cx: &mut Context) {
        self.release_due(cx);
    }

    pub(crate) fn remove_member(&mut self, member: MemberId) {
        self.balance.remove_member(member);
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        let deadline = self.table.next_deadline();
        match self.next_review {
            Some(review) => Some(deadline.map_or(review, |deadline| deadline.min(review))),
            None => deadline,
        }
    }

    pub(crate) fn handle_timeout(&mut self, cx: &mut Context) {
        self.table.index.unbound.handle_timeout(cx.now);
        if self.table.index.backlog.next_deadline().is_some_and(|at| at <= cx.now) {
            let due = self.table.index.backlog.take_due(cx.now);
            self.retry(cx, due);
        }
        while let Some(number) = self.table.next_resumed(cx.now) {
            self.resume(cx, number);
        }
        self.release_due(cx);
        if self.next_review.is_some_and(|at| at <= cx.now) {
            self.review(cx);
        }
        while let Some((id, kind)) = self.table.next_expired(cx.now) {
            self.expire(cx, id, kind);
        }
    }
}

/// Queries.
impl Calls {
    pub(crate) fn count_before_join(&self) -> usize {
        self.table.before_join().len()
    }

    pub(crate) fn count_waiting(&self) -> usize {
        self.table.count_waiting()
    }

    /// Returns whether a response is expected from a member, to a request on a lane that matches.
    pub(crate) fn is_waiting_for(&self, peer: MemberId, matches: impl Fn(Lane) -> bool) -> bool {
        let mut requests =
            self.table.requests_to(peer).filter_map(|number| self.table.request_to(number, peer));
        requests.any(|open| matches(open.request.lane))
    }

    /// Returns the members from which a response is expected.
    pub(crate) fn peers(&self) -> impl Iterator<Item = MemberId> {
        self.table.peers()
    }
}

/// Transitions.
impl Calls {
    /// Moves a call from `Routing` to its next state. Returns `false` if it may not wait there.
    fn enter(&mut self, cx: &Context, id: u64, route: Route) -> bool {
        self.table.step(cx.now, id, Input::Route(route)).entered.is_some()
    }

    /// Ends the wait of a call that has no attempt, and routes it.
    fn wake(&mut self, cx: &mut Context, id: u64) {
        self.table.step(cx.now, id, Input::Wake);
        self.route(cx, id);
    }

    /// Gives up a call that is being routed, or its attempt at one member.
    fn fail(&mut self, cx: &mut Context, id: u64, member: Option<MemberId>, error: CallError) {
        let verdict = self.table.step(cx.now, id, Input::Route(Route::Fail(member, error))).verdict;
        self.deliver(cx, id, verdict);
    }

    /// Ends a call that has run out of time, or of members to ask.
    fn expire(&mut self, cx: &mut Context, id: u64, kind: CallErrorKind) {
        let Some(call) = self.table.get(id) else { return violated!("only an open call expires") };
        let topic = call.topic.raw();
        self.policies.on_timeout(cx, id, call);
        let is_queued = call.state.requests().any(|it| cx.links.lanes.has_request(it.peer, it.number));
        let mut problem = join_problem(cx, call.started());
        if kind == CallErrorKind::NoHandler
            && problem.is_empty()
            && let Some(other) = cx.node.members().find(has_other_version)
        {
            problem = format!("{:?} may serve it, but {OTHER_VERSION}", other.name().as_str());
        }
        let Transition { left, verdict, .. } =
            self.table.step(cx.now, id, Input::Expire { kind, is_queued, join_problem: &problem });
        for request in left.iter().flat_map(State::requests) {
            self.cancel_request(cx, topic, request);
        }
        self.deliver(cx, id, verdict);
    }

    /// Passes the reply of a verdict to the program.
    fn deliver(&mut self, cx: &mut Context, id: u64, verdict: Verdict) {
        let (reply, is_done) = match verdict {
            Verdict::Reply(reply) => (reply, false),
            Verdict::ReplyAndDone(reply) => (reply, true),
            Verdict::Wait | Verdict::Route => return violated!("only a reply is delivered"),
        };
        if self.table.add_reply(id, reply, is_done) {
            cx.ready.push(Ready::Call(id));
        }
    }
}

/// Returns why this member has not joined, for a call from the time `started`. It is empty after the join.
fn join_problem(cx: &Context, started: Instant) -> String {
    match &cx.join {
        JoinStatus::Failed(error) => error.to_string(),
        // A call that fails at once has given no seed the time to respond.
        JoinStatus::Joining { .. } if started == cx.now => "this member has not joined yet".into(),
        JoinStatus::Joining { .. } => format!("this member has not joined yet: {}", cx.node.join_error()),
        _ => String::new(),
    }
}

/// Returns an error for a call that fails at once, with the cause if this member has not joined.
fn explain(cx: &Context, kind: CallErrorKind) -> CallError {
    CallError::new(kind, &join_problem(cx, cx.now))
}

/// Returns whether this member can take a call itself, whichever other members there are.
fn is_served_locally(cx: &mut Context, to: Dest<'_>, topic: &TopicId) -> bool {
    let local = [cx.id];
    match to.borrowed() {
        Dest::One(member) => member == cx.id,
        Dest::Any => cx.is_served_by(topic, &local),
        Dest::AnyWhere(matches) => matches(&cx.node.local()) && cx.is_served_by(topic, &local),
        _ => false,
    }
}
