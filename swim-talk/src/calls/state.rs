//! The states of a call, and its transitions, as a pure function.
//!
//! ```text
//!              ┌───────────────── the wait is over ────────────────────┐
//!              ▼                                                       │
//!  new ──► Routing ──► BeforeJoin, NoHandler, Held, AllBusy, Backoff, Paused
//!         │ │ │ ▲
//!         │ │ ▼ │ rejected, or lost and retried
//!         │ │ Sent ── response, error, or lost ──► Ended ◄── any state: deadline, or cancellation
//!         │ │                                      ▲   ▲
//!         │ └──────── no member is left to ask ────┘   │
//!         └──► FanOut ── its last attempt finishes ────┘
//! ```
//!
//! | state | the call waits because | until |
//! |---|---|---|
//! | `BeforeJoin` | this member has not joined, so it knows no other one | the join succeeds or fails |
//! | `NoHandler` | no live member serves the topic, or the named member or the owner is unavailable | the members or their topics change. It fails at its handler deadline |
//! | `Held` | after an outage, the owner of its key only stands in for a member that may be about to rejoin | the members change, [the hold](super::owner) expires, or this member leaves. It fails at its handler deadline |
//! | `AllBusy` | no member has a free slot for a call to any member | a slot is free and [it is next](super::unbound). Load shedding can fail it earlier |
//! | `Backoff` | its member has rejected it, or an earlier call, as busy or unreachable | [its turn](super::backlog) comes, or that member is no longer live |
//! | `Paused` | it may have crashed too many members | [one of them](super::policy::crash_limit) turns out to run, which is checked at `until`. It fails once all are known to have stopped |
//! | `Sent` | its request is queued, in flight, or being handled | a response or an error arrives, the session ends, or the member is dead or stays without a link |
//! | `FanOut` | it is a call to many members, and has open attempts | its last attempt finishes. At the deadline, `Done` lists the members of the remaining ones |
//!
//! A call never waits in `Routing`: within the same input, its destination chooses the next state. A call to many members has
//! one attempt for each of them. It is then in `FanOut`, where each attempt is `Sent`, `Backoff` or `Paused`.
//!
//! # The handler deadline
//!
//! The *handler deadline* limits the waits in `NoHandler` and `Held`. It is `wait_for_handler` after the start or the join, and
//! never later than the deadline of the call. [`Route::AwaitHandler`] extends it to the deadline of the call in three cases.
//! [`Route::Hold`] never extends it.
//!
//! | case | applies |
//! |---|---|
//! | the call has been in `AllBusy` | always |
//! | the call has waited after a member rejected it as `Busy` | only with `waits_for_restart` |
//! | a member that the call could ask is leaving, or has just left or exited | only with `waits_for_restart` |
//!
//! `waits_for_restart` is set by default. Setting `wait_for_handler` clears it, and so does `keep_trying`.
//!
//! A call with `among`, which comes from a condition or from `Dest::Nearest`, enters `NoHandler` only with such an extension.
//! Otherwise it fails at once if no member matches, whatever its `wait_for_handler`.
//!
//! # Rules
//!
//! [`Call::step`] is the only transition. Each branch that keeps a rule names it, and `model` checks them in all orders of steps.
//!
//! * **At most once.** Each attempt has its own number, and a session delivers a message at most once. A call is routed again only
//!   on evidence that its request has not started: it was removed from the send queue, or the callee has rejected or
//!   returned it. A loss is no such evidence, so only an idempotent call continues after one. Such a retry also needs an
//!   eligible callee: the member is still live, or the destination is any member or an owner. There is no retry once a part of
//!   that member's response has arrived.
//! * **One end.** A call ends exactly once, and has no reply after that.
//! * **Deadline.** No state lasts beyond the deadline of the call.
//! * **Truthful errors.** An error says that the request has not run only if none of its attempts can have started. In a call
//!   to many members, each error is about one of them, so a rejection is the [result](crate::TypedCall::result_of) only if it is the last.

use alloc::vec::Vec;
use core::{mem, slice};

use swim_core::{Instant, MemberId};

use super::call::{Call, Callee};
use super::options::CallEvent;
use super::unbound::Group;
use crate::call_error::{CallError, CallErrorKind};
use crate::links::Lane;

#[cfg_attr(test, derive(Clone, Debug))]
pub(super) enum State {
    Routing,
    BeforeJoin,
    NoHandler,
    Held,
    AllBusy(Group),
    Backoff(Retry),
    Paused {
        retry: Retry,
        until: Instant,
    },
    Sent(Request),
    /// The attempts of a call to many members. A member is missing here while its attempt is routed again, which must
    /// happen before the last attempt ends.
    FanOut(Vec<State>),
    /// Its replies can still be read.
    Ended,
}

/// A request whose response is expected.
#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Debug))]
pub(super) struct Request {
    /// Identifies the attempt, also on the wire.
    pub(super) number: u32,
    /// The callee.
    pub(super) peer: MemberId,
    pub(super) sent: Instant,
    pub(super) binding: Binding,
    pub(super) lane: Lane,
}

/// Whether a request stays with its member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binding {
    /// The member queues it until a handler is free.
    Early,
    /// The member returns it if it has to wait.
    Late,
}

/// An attempt that waits to be sent again.
#[derive(Clone)]
#[cfg_attr(test, derive(Debug))]
pub(super) struct Retry {
    /// Identifies the attempt. The next request gets another number.
    pub(super) number: u32,
    pub(super) member: MemberId,
    /// The result of the call if it is still waiting at its deadline. A call to many members ignores it then, and lists the
    /// member as unanswered.
    pub(super) error: CallError,
}

pub(super) enum Input<'a> {
    /// The destination has chosen the next state, or the state of a further attempt.
    Route(Route),
    /// The wait in `BeforeJoin`, `NoHandler`, `Held` or `AllBusy` is over.
    Wake,
    /// The wait of the attempt with this number in `Backoff` or `Paused` is over.
    Retry(u32),
    /// A request has ended.
    Outcome {
        number: u32,
        outcome: Outcome,
    },
    /// The call has run out of time or of members. `is_queued` is set if its request is still in the send queue.
    /// `join_problem` is empty after the join.
    Expire {
        kind: CallErrorKind,
        is_queued: bool,
        join_problem: &'a str,
    },
    Cancel,
}

pub(super) enum Route {
    AwaitJoin,
    /// There is no member to ask. `expects_restart` is set if one that could be asked is restarting.
    AwaitHandler {
        expects_restart: bool,
    },
    Hold,
    AwaitSlot,
    BackOff(Retry),
    Pause {
        retry: Retry,
        until: Instant,
    },
    Send(Request),
    /// Gives up at a member, or without one.
    Fail(Option<MemberId>, CallError),
}

pub(super) enum Outcome {
    /// The last response, or an error after which the request may have run.
    Finished(CallEvent),
    /// The request has not started, and never will.
    Rejected,
    /// Its response will not arrive. `is_live` is set unless the member is known to have failed or left.
    Lost { is_live: bool },
}

/// The result of a transition.
pub(super) struct Transition {
    /// The state, or the attempt, that the call has left.
    pub(super) left: Option<State>,
    /// Position, in [`State::parts`], of the state or the attempt that it has entered.
    pub(super) entered: Option<usize>,
    pub(super) verdict: Verdict,
}

/// Action that follows a transition.
pub(super) enum Verdict {
    /// Nothing to do until the next input.
    Wait,
    /// Routes the call, or its attempt at the member, again. After `AwaitHandler` the call may not wait, and must fail.
    Route,
    Reply(CallEvent),
    /// Delivers the last reply to a call to many members, and then [`CallEvent::Done`].
    ReplyAndDone(CallEvent),
}

impl State {
    /// Returns the attempts of a fan-out, or else the state itself.
    pub(super) fn parts(&self) -> &[Self] {
        match self {
            Self::FanOut(attempts) => attempts,
            state => slice::from_ref(state),
        }
    }

    pub(super) fn number(&self) -> Option<u32> {
        match self {
            Self::Sent(Request { number, .. })
            | Self::Backoff(Retry { number, .. })
            | Self::Paused { retry: Retry { number, .. }, .. } => Some(*number),
            _ => None,
        }
    }

    fn position(&self, number: u32) -> Option<usize> {
        self.parts().iter().position(|attempt| attempt.number() == Some(number))
    }

    pub(super) fn attempt(&self, number: u32) -> Option<&Self> {
        self.parts().iter().find(|attempt| attempt.number() == Some(number))
    }

    /// Returns the requests whose responses are expected.
    pub(super) fn requests(&self) -> impl Iterator<Item = Request> {
        self.parts()
            .iter()
            .filter_map(|attempt| if let Self::Sent(request) = attempt { Some(*request) } else { None })
    }

    /// Returns the members at which there is an attempt.
    pub(super) fn members(&self) -> impl Iterator<Item = MemberId> {
        self.parts().iter().filter_map(|attempt| match attempt {
            Self::Sent(request) => Some(request.peer),
            Self::Backoff(retry) | Self::Paused { retry, .. } => Some(retry.member),
            _ => None,
        })
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(self, Self::Ended)
    }

    /// Removes an attempt, whose member is then routed again.
    fn take(&mut self, at: usize) -> Self {
        match self {
            Self::FanOut(attempts) => attempts.swap_remove(at),
            state => mem::replace(state, Self::Routing),
        }
    }
}

impl Transition {
    fn stay(verdict: Verdict) -> Self {
        Self { left: None, entered: None, verdict }
    }

    fn leave(left: State, verdict: Verdict) -> Self {
        Self { left: Some(left), entered: None, verdict }
    }

    pub(super) fn impossible() -> Self {
        violated!("each input is for a state that expects it");
        Self::stay(Verdict::Wait)
    }
}

impl Call {
    #[inline]
    pub(super) fn step(&mut self, now: Instant, input: Input<'_>) -> Transition {
        match (&self.state, input) {
            // Rule "one end".
            (State::Ended, _) => Transition::impossible(),

            // Rule "at most once": no other state leads to a request.
            (State::Routing | State::FanOut(_), Input::Route(route)) => self.route(now, route),

            (State::BeforeJoin, Input::Wake) => {
                // Its time to wait for a handler starts now.
                self.handler_deadline = self.deadline.min(now + self.options.wait_for_handler);
                Transition::leave(self.state.take(0), Verdict::Route)
            }
            (State::NoHandler | State::Held | State::AllBusy(_), Input::Wake) => {
                Transition::leave(self.state.take(0), Verdict::Route)
            }
            (_, Input::Retry(number)) => match self.state.position(number) {
                Some(at) if !matches!(self.state.parts()[at], State::Sent(..)) => {
                    Transition::leave(self.state.take(at), Verdict::Route)
                }
                _ => Transition::impossible(),
            },

            (_, Input::Outcome { number, outcome }) => self.end_request(number, outcome),

            // Rule "deadline".
            (_, Input::Expire { kind, is_queued, join_problem }) => {
                let verdict = self.last_reply(kind, is_queued, join_problem);
                Transition::leave(mem::replace(&mut self.state, State::Ended), verdict)
            }
            (_, Input::Cancel) => {
                Transition::leave(mem::replace(&mut self.state, State::Ended), Verdict::Wait)
            }

            (_, Input::Route(_) | Input::Wake) => Transition::impossible(),
        }
    }

    fn route(&mut self, now: Instant, route: Route) -> Transition {
        let next = match route {
            Route::AwaitJoin => State::BeforeJoin,
            Route::AwaitHandler { expects_restart } => {
                if !self.may_await_handler(now, expects_restart) {
                    return Transition::stay(Verdict::Route);
                }
                if let Callee::One { rejection: Some(error), .. } = &self.to {
                    self.has_waited_for_slot |= self.counts_as_wait_for_slot(error);
                }
                State::NoHandler
            }
            Route::Hold => State::Held,
            Route::AwaitSlot => {
                self.has_waited_for_slot = true;
                State::AllBusy(self.group())
            }
            Route::BackOff(retry) => {
                self.has_waited_for_slot |= self.counts_as_wait_for_slot(&retry.error);
                State::Backoff(retry)
            }
            Route::Pause { retry, until } => State::Paused { retry, until },
            Route::Send(request) => State::Sent(request),
            Route::Fail(member, error) => {
                return Transition::stay(self.finish(CallEvent::error(member, error)));
            }
        };
        match &mut self.state {
            State::FanOut(attempts) => attempts.push(next),
            state if self.to.is_many() && next.number().is_some() => {
                *state = State::FanOut(alloc::vec![next]);
            }
            state => *state = next,
        }
        Transition { left: None, entered: Some(self.state.parts().len() - 1), verdict: Verdict::Wait }
    }

    /// Returns whether the call may wait for a member to ask, and extends its time for that if there is a reason.
    ///
    /// One rule for all destinations: while a member that the call could ask is leaving, or has just left or exited, it waits
    /// until its deadline, as it does after a crash that is not detected yet. So does a call that has waited for a busy member.
    fn may_await_handler(&mut self, now: Instant, expects_restart: bool) -> bool {
        let options = &self.options;
        let was_extended = options.waits_for_restart
            && self.handler_deadline == self.deadline
            && options.timeout > options.wait_for_handler;
        if self.has_waited_for_slot || options.waits_for_restart && expects_restart {
            self.handler_deadline = self.deadline;
        } else if self.to.among().is_some() && !was_extended {
            // No member matches the condition, and none is expected.
            return false;
        }
        now < self.handler_deadline
    }

    /// A program that has set `wait_for_handler` expects that limit once a member has left, which is busy before it does.
    fn counts_as_wait_for_slot(&self, rejection: &CallError) -> bool {
        rejection.kind() == CallErrorKind::Busy && self.options.waits_for_restart
    }

    fn end_request(&mut self, number: u32, outcome: Outcome) -> Transition {
        let Some(at) = self.state.position(number) else { return Transition::impossible() };
        let State::Sent(Request { peer: member, .. }) = self.state.parts()[at] else {
            return Transition::impossible();
        };
        let left = Some(self.state.take(at));
        let verdict = match outcome {
            Outcome::Finished(reply) => self.finish(reply),
            Outcome::Rejected => Verdict::Route,
            Outcome::Lost { is_live } => {
                let has_callee = is_live || matches!(self.to, Callee::Any(_) | Callee::Owner(_));
                // Rule "at most once". Nor after the first part of the response, which the caller would read again.
                if self.options.is_idempotent && has_callee && !self.parts.contains_key(&member) {
                    // Rule "truthful errors".
                    if !self.lost.contains(&member) {
                        self.lost.push(member);
                    }
                    Verdict::Route
                } else {
                    self.finish(CallEvent::error(Some(member), CallErrorKind::Lost.into()))
                }
            }
        };
        Transition { left, entered: None, verdict }
    }

    /// Returns the last reply of a member, and ends the call unless it has attempts at others.
    fn finish(&mut self, reply: CallEvent) -> Verdict {
        let mut reply = self.corrected(reply);
        if matches!(&self.state, State::FanOut(attempts) if !attempts.is_empty()) {
            // Rule "truthful errors".
            if let CallEvent::Error(_, error) = &mut reply {
                error.mark_partial();
            }
            return Verdict::Reply(reply);
        }
        self.state = State::Ended;
        if self.to.is_many() { Verdict::ReplyAndDone(reply) } else { Verdict::Reply(reply) }
    }

    /// Returns the reply with which a call expires in its current state.
    fn last_reply(&self, kind: CallErrorKind, is_queued: bool, join_problem: &str) -> Verdict {
        let error = match self.state {
            State::BeforeJoin => CallError::new(CallErrorKind::Unreachable, join_problem),
            State::AllBusy(_) => {
                CallError::new(CallErrorKind::Busy, "all members that serve the topic are busy")
            }
            _ if kind.may_have_run() => kind.into(),
            _ => CallError::new(kind, join_problem),
        };
        if self.to.is_many() {
            if error.kind().may_have_run() {
                return Verdict::Reply(CallEvent::Done { unanswered: self.state.members().collect() });
            }
            return Verdict::ReplyAndDone(CallEvent::error(None, error));
        }
        let (member, error) = match (&self.state, self.to.rejection()) {
            (State::Sent(request), _) if is_queued => (Some(request.peer), CallErrorKind::Unreachable.into()),
            // Rule "truthful errors": `kind` is `TimedOut` here.
            (State::Sent(request), _) => (Some(request.peer), error),
            (State::Backoff(retry) | State::Paused { retry, .. }, _) => {
                (Some(retry.member), retry.error.clone())
            }
            (_, Some((member, rejection))) => (Some(member), rejection.clone()),
            (_, None) => (None, error),
        };
        Verdict::Reply(self.corrected(CallEvent::error(member, error)))
    }

    /// Rule "truthful errors": replaces an error that says the request has not run, if an earlier attempt may have run.
    fn corrected(&self, reply: CallEvent) -> CallEvent {
        let CallEvent::Error(member, error) = &reply else { return reply };
        let lost = self.lost.iter().find(|&&lost| !self.to.is_many() || *member == Some(lost));
        match lost {
            Some(&lost) if !error.kind().may_have_run() => {
                let (member, error) = self.crash_error(*member).unwrap_or((lost, CallErrorKind::Lost.into()));
                CallEvent::error(Some(member), error)
            }
            _ => reply,
        }
    }
}
