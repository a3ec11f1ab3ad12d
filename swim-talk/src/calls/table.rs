//! All calls, and the indexes that find them by their [state](super::state).
//!
//! [`CallTable::step`] is the only way to change a state, and keeps the indexes in step with it.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::{Epoch, Instant, MemberId};

use super::backlog::Backlog;
use super::call::{Call, Callee, Origin};
use super::options::CallEvent;
use super::owner::Holds;
use super::state::{Input, Request, State, Transition};
use super::unbound::Unbound;
use crate::call_error::CallErrorKind;
use crate::deadline::earliest;
use crate::owners::mix;
use crate::parts::{GROWTH_MAX, ReceivedParts};

/// Maximum number of calls that are open, or have replies that were not read.
const CALLS_MAX: usize = 65_536;

#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(super) struct CallTable {
    /// Boxed, because the map moves its values at each removal.
    all: BTreeMap<u64, Box<Call>>,
    /// Number of the last attempt.
    last_number: u32,
    /// Sum of [`ReceivedParts::reserved`] over all calls.
    reserved_growth: u64,
    pub(super) index: Index,
}

budgets!(CallTable { returns: [all, reserved_growth, index], stays: [last_number] });

/// The open calls, by what can end their wait.
#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(super) struct Index {
    /// Each deadline, and the handler deadline of each call that has waited for a handler.
    deadlines: BTreeSet<(Instant, u64)>,
    /// The call of each attempt in `Sent`, `Backoff` or `Paused`, and the peer if it is `Sent`.
    attempts: BTreeMap<u32, (u64, Option<MemberId>)>,
    before_join: BTreeSet<u64>,
    /// Calls in `NoHandler` or `Held`.
    awaiting_handler: BTreeSet<u64>,
    pub(super) holds: Holds,
    pub(super) unbound: Unbound,
    pub(super) backlog: Backlog,
    /// Attempts in `Paused`, by the ends of their pauses.
    paused: BTreeSet<(Instant, u32)>,
}

budgets!(Index {
    returns: [deadlines, attempts, before_join, awaiting_handler, holds, unbound, backlog, paused],
    stays: []
});

/// Changes.
impl CallTable {
    /// Each run starts at another number, so that it does not take a late response to an earlier run for its own.
    pub(super) fn new(epoch: Epoch) -> Self {
        // 27 bits, so that a number takes four bytes on the wire.
        Self { last_number: u32::try_from(mix(epoch.get()) >> 37).unwrap_or(0), ..Self::default() }
    }

    /// Adds a call in the state `Routing`.
    pub(super) fn insert(&mut self, id: u64, call: Box<Call>) {
        self.index.deadlines.insert((call.deadline, id));
        self.all.insert(id, call);
    }

    /// Returns the number for a new attempt.
    pub(super) fn next_number(&mut self) -> u32 {
        loop {
            self.last_number = self.last_number.wrapping_add(1);
            if !self.index.attempts.contains_key(&self.last_number) {
                return self.last_number;
            }
        }
    }

    /// Passes an input to the state machine of a call, and updates the indexes.
    pub(super) fn step(&mut self, now: Instant, id: u64, input: Input<'_>) -> Transition {
        let Some(call) = self.all.get_mut(&id) else { return Transition::impossible() };
        let handler_deadline = call.handler_deadline;
        let transition = call.step(now, input);
        let index = &mut self.index;
        if handler_deadline != call.handler_deadline && handler_deadline != call.deadline {
            index.deadlines.remove(&(handler_deadline, id));
        }
        for state in transition.left.iter().flat_map(State::parts) {
            index.remove(id, call, state);
        }
        if let Some(at) = transition.entered {
            index.insert(now, id, call, &call.state.parts()[at]);
        }
        if call.state.has_ended() {
            index.deadlines.remove(&(call.deadline, id));
            index.deadlines.remove(&(call.handler_deadline, id));

            call.body = Bytes::new();
        }
        transition
    }

    /// Removes a call that has ended, and returns its reservation. Nothing else may remove one.
    pub(super) fn remove(&mut self, id: u64) {
        let Some(call) = self.all.remove(&id) else { return };
        debug_assert!(call.state.has_ended(), "an open call is still in the indexes");
        if self.reserved_growth > 0 {
            self.reserved_growth -= call.parts.values().map(ReceivedParts::reserved).sum::<u64>();
        }
    }

    /// Returns the number of bytes by which the windows of responses in parts may still grow.
    pub(super) fn spare_growth(&self) -> u64 {
        GROWTH_MAX - self.reserved_growth
    }

    pub(super) fn reserve_growth(&mut self, bytes: u64) {
        self.reserved_growth += bytes;
    }
}

impl Index {
    fn insert(&mut self, now: Instant, id: u64, call: &Call, state: &State) {
        match state {
            State::BeforeJoin => _ = self.before_join.insert(id),
            State::NoHandler | State::Held => {
                self.awaiting_handler.insert(id);
                self.deadlines.insert((call.handler_deadline, id));
                if let (State::Held, Callee::Owner(owner)) = (state, &call.to) {
                    self.holds.insert((call.topic.raw(), owner.key), id);
                }
            }
            State::AllBusy(group) => self.unbound.insert(now, group.clone(), id, call),
            State::Backoff(retry) => {
                self.attempts.insert(retry.number, (id, None));
                self.backlog.insert((retry.member, call.topic.raw()), retry.number);
            }
            State::Paused { retry, until } => {
                self.attempts.insert(retry.number, (id, None));
                self.paused.insert((*until, retry.number));
            }
            State::Sent(request) => {
                self.attempts.insert(request.number, (id, Some(request.peer)));
            }
            State::Routing | State::FanOut(_) | State::Ended => {}
        }
    }

    fn remove(&mut self, id: u64, call: &Call, state: &State) {
        match state {
            State::BeforeJoin => _ = self.before_join.remove(&id),
            State::NoHandler | State::Held => {
                self.awaiting_handler.remove(&id);
                if let (State::Held, Callee::Owner(owner)) = (state, &call.to) {
                    self.holds.remove((call.topic.raw(), owner.key), id);
                }
            }
            State::AllBusy(group) => self.unbound.remove(group, id, call.deadline),
            State::Backoff(retry) => {
                self.attempts.remove(&retry.number);
                self.backlog.remove((retry.member, call.topic.raw()), retry.number);
            }
            State::Paused { retry, until } => {
                self.attempts.remove(&retry.number);
                self.paused.remove(&(*until, retry.number));
            }
            State::Sent(request) => {
                self.attempts.remove(&request.number);
            }
            State::Routing | State::FanOut(_) | State::Ended => {}
        }
    }
}

/// Queries.
impl CallTable {
    pub(super) fn has_room(&self) -> bool {
        self.all.len() < CALLS_MAX
    }

    /// Returns whether a cancelled call may stay. Behind a slow member, such calls would otherwise leave no room for any other.
    pub(super) fn has_room_for_cancelled(&self) -> bool {
        self.all.len() <= CALLS_MAX / 2
    }

    /// Returns a call that has not ended.
    pub(super) fn get(&self, id: u64) -> Option<&Call> {
        self.get_any(id).filter(|call| !call.state.has_ended())
    }

    pub(super) fn get_mut(&mut self, id: u64) -> Option<&mut Call> {
        self.all.get_mut(&id).map(Box::as_mut).filter(|call| !call.state.has_ended())
    }

    /// Returns a call, also if it has ended.
    pub(super) fn get_any(&self, id: u64) -> Option<&Call> {
        self.all.get(&id).map(Box::as_ref)
    }

    /// Returns an attempt with the id of its call.
    pub(super) fn attempt(&self, number: u32) -> Option<(u64, &Call, &State)> {
        let &(id, _) = self.index.attempts.get(&number)?;
        let call = self.all.get(&id)?;
        Some((id, call, call.state.attempt(number)?))
    }

    /// Returns a request if it was sent to `peer`. Other members must not respond to it.
    #[inline]
    pub(super) fn request_to(&self, number: u32, peer: MemberId) -> Option<OpenRequest<'_>> {
        match self.attempt(number)? {
            (id, call, State::Sent(request)) if request.peer == peer => {
                Some(OpenRequest { id, call, request: *request })
            }
            _ => None,
        }
    }

    /// Returns the numbers of the requests whose responses are expected from a member.
    pub(super) fn requests_to(&self, peer: MemberId) -> impl Iterator<Item = u32> {
        self.index.attempts.iter().filter(move |(_, (_, to))| *to == Some(peer)).map(|(&number, _)| number)
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = MemberId> {
        self.index.attempts.values().filter_map(|&(_, peer)| peer)
    }

    pub(super) fn before_join(&self) -> &BTreeSet<u64> {
        &self.index.before_join
    }

    pub(super) fn awaiting_handler(&self) -> &BTreeSet<u64> {
        &self.index.awaiting_handler
    }

    /// Returns the number of the program's calls that have no request at a member, or on its way there.
    pub(super) fn count_waiting(&self) -> usize {
        let open = self.all.values().filter(|call| !call.state.has_ended());
        open.filter(|call| call.state.requests().next().is_none()).count()
    }
}

/// A request in the state `Sent`, with its call.
pub(super) struct OpenRequest<'a> {
    pub(super) id: u64,
    pub(super) call: &'a Call,
    pub(super) request: Request,
}

/// Replies.
impl CallTable {
    /// Adds a reply for the program, and then `Done` if `is_done` is set. Returns whether to wake the program.
    pub(super) fn add_reply(&mut self, id: u64, reply: CallEvent, is_done: bool) -> bool {
        let Some(call) = self.all.get_mut(&id) else { return false };
        let Origin::Program(queue) = &mut call.origin else {
            if call.state.has_ended() {
                self.remove(id);
            }
            return false;
        };
        // A member can repeat an ack without limit, and must not use up memory.
        if matches!(reply, CallEvent::Ack(_)) && queue.unread.contains(&reply) {
            return false;
        }
        queue.unread.push_back(reply);
        if is_done {
            queue.unread.push_back(CallEvent::Done { unanswered: Vec::new() });
        }
        !core::mem::replace(&mut queue.is_woken, true)
    }

    pub(super) fn next_reply(&mut self, id: u64) -> Option<CallEvent> {
        let call = self.all.get_mut(&id)?;
        let Origin::Program(queue) = &mut call.origin else { return None };
        let reply = queue.unread.pop_front();
        queue.is_woken = reply.is_some();
        if call.state.has_ended() && queue.unread.is_empty() {
            self.remove(id);
        }
        reply
    }

    /// Drops the replies of a call, now and later. Its requests stay open.
    pub(super) fn detach(&mut self, id: u64) {
        match self.get_mut(id) {
            Some(call) => call.origin = Origin::Detached,
            None => self.remove(id),
        }
    }
}

/// Timers.
impl CallTable {
    #[inline]
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let Index { deadlines, holds, unbound, backlog, paused, .. } = &self.index;
        let deadline = deadlines.first().map(|&(at, _)| at);
        // A driver asks after each input, and usually no call waits.
        if holds.is_empty() && unbound.is_empty() && backlog.is_empty() && paused.is_empty() {
            return deadline;
        }
        let deadline = earliest(deadline, holds.next_deadline());
        let retry = earliest(unbound.next_deadline(), paused.first().map(|&(at, _)| at));
        earliest(deadline, earliest(retry, backlog.next_deadline()))
    }

    /// Returns the number of the next attempt whose pause is over.
    pub(super) fn next_resumed(&mut self, now: Instant) -> Option<u32> {
        self.index.paused.first().filter(|(until, _)| *until <= now)?;
        self.index.paused.pop_first().map(|(_, number)| number)
    }

    /// Returns the next call whose deadline or handler deadline has passed, and the kind of its error.
    pub(super) fn next_expired(&mut self, now: Instant) -> Option<(u64, CallErrorKind)> {
        while let Some(&(at, id)) = self.index.deadlines.first().filter(|(at, _)| *at <= now) {
            self.index.deadlines.remove(&(at, id));
            let Some(call) = self.get(id) else {
                violated!("the deadlines of a call end with it");
                continue;
            };
            if matches!(call.state, State::NoHandler | State::Held) {
                return Some((id, CallErrorKind::NoHandler));
            }
            if call.deadline <= now {
                return Some((id, CallErrorKind::TimedOut));
            }
        }
        None
    }
}

#[cfg(test)]
impl CallTable {
    /// Returns an error unless the indexes have exactly the entries that follow from the states.
    pub(super) fn check_indexes(&self) -> Result<(), alloc::string::String> {
        let Index {
            deadlines, attempts, before_join, awaiting_handler, holds, unbound, backlog, paused, ..
        } = &self.index;
        let mut actual: BTreeSet<(&str, u64)> = deadlines.iter().map(|&(_, id)| ("deadline", id)).collect();
        actual.extend(before_join.iter().map(|&id| ("join", id)));
        actual.extend(awaiting_handler.iter().map(|&id| ("handler", id)));
        actual.extend(holds.calls().map(|id| ("hold", id)));
        actual.extend(unbound.calls().map(|id| ("slot", id)));
        actual.extend(attempts.keys().map(|&number| ("attempt", number.into())));
        actual.extend(backlog.attempts().map(|number| ("backlog", number.into())));
        actual.extend(paused.iter().map(|&(_, number)| ("pause", number.into())));

        let mut expected = BTreeSet::new();
        for (&id, call) in self.all.iter().filter(|(_, call)| !call.state.has_ended()) {
            expected.insert(("deadline", id));
            for state in call.state.parts() {
                let names: &[&str] = match state {
                    State::BeforeJoin => &["join"],
                    State::NoHandler => &["handler"],
                    State::Held => &["handler", "hold"],
                    State::AllBusy(_) => &["slot"],
                    State::Backoff(_) => &["attempt", "backlog"],
                    State::Paused { .. } => &["attempt", "pause"],
                    State::Sent(..) => &["attempt"],
                    State::Routing | State::FanOut(_) | State::Ended => &[],
                };
                expected.extend(names.iter().map(|&name| (name, state.number().map_or(id, u64::from))));
            }
        }
        if actual == expected {
            Ok(())
        } else {
            Err(alloc::format!("they have {actual:?}, and not {expected:?}"))
        }
    }
}
