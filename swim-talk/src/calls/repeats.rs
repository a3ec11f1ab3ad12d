//! Repeats an idempotent call after a broken link, and bounds the number of members that it can crash.
//!
//! A request may crash its member, and would then crash one after the other. A broken link does not tell a crash from a fault of
//! the network, so each process whose link broke counts as one *loss*, until it turns out to run.
//!
//! ```text
//!            the third loss              all three processes have ended
//!  repeating ──────────────► paused ────────────────────────────────────► Lost, with their names
//!      ▲                       │ dials those that may still run
//!      └───────────────────────┘ a link to one of them: that loss was no crash
//! ```
//!
//! A process has ended if it has exited or restarted, or stays silent while the caller reaches others.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Epoch, Instant, MemberId, State};

use super::table::{Binding, Call, Callee, SentRequest};
use super::{CallEvent, Calls};
use crate::call_error::{CallError, CallErrorKind};
use crate::context::Context;
use crate::links::Lane;
use crate::subscriptions::is_leaving;

/// Bounds the memory of a call that sets no bound on its crashes.
const LOSSES_MAX: usize = 65_536;
/// Interval at which a paused call looks at its losses. By then, the other link to a crashed process has broken, too.
const PAUSE: Duration = Duration::from_millis(200);

/// What an idempotent call remembers of its requests.
#[derive(Default)]
pub(super) struct Repeats {
    /// What was known of each member at its last request. At a break, its next process may be known already.
    asked: BTreeMap<MemberId, (Epoch, State)>,
    /// Members to which a connection broke after they had the request. It may have run there, whatever others respond.
    lost: Vec<MemberId>,
    /// Those of their processes that the request may have crashed.
    losses: Vec<Loss>,
}

impl Repeats {
    pub(super) fn on_request(&mut self, cx: &Context, sent: &SentRequest) {
        for &id in &sent.to {
            self.asked.extend(cx.node.member_by_id(id).map(|member| (id, (member.epoch(), member.state()))));
        }
    }

    fn on_lost(&mut self, cx: &Context, member: MemberId, at: Break) {
        if !self.lost.contains(&member) {
            self.lost.push(member);
        }
        let Some(known) = cx.node.member_by_id(member).filter(|known| !is_leaving(known)) else { return };
        let (mut epoch, state) = self.asked.get(&member).copied().unzip();
        let was_silent_before = state == Some(State::Suspect) && !known.has_exited();
        match at {
            Break::ToRelay => return,
            Break::ToCallee(_) if was_silent_before && known.state() == State::Dead => return,
            Break::ToCallee(linked) => {
                // A link may have reached a process that the node does not know yet.
                epoch = epoch.max(linked);
                self.losses.retain(|loss| (loss.member, loss.epoch) != (member, epoch));
            }
            // The relay may have declared it dead first.
            Break::BehindRelay if was_silent_before && known.state() != State::Alive => return,
            // The relay does not say which process it had reached, so each report counts.
            Break::BehindRelay => {}
        }
        if self.losses.len() < LOSSES_MAX {
            self.losses.push(Loss { member, name: known.name().to_string(), epoch });
        }
    }
}

/// The link that has broken on the way of a request.
#[derive(Clone, Copy)]
pub(super) enum Break {
    /// With the epoch at its other end, if that is known.
    ToCallee(Option<Epoch>),
    ToRelay,
    BehindRelay,
}

/// A process whose link broke while it had the request.
struct Loss {
    member: MemberId,
    name: String,
    epoch: Option<Epoch>,
}

/// What is known of the process of a loss.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Runs,
    Unknown,
    Ended,
}

impl Loss {
    fn fate(&self, cx: &Context) -> Fate {
        let linked = cx.links.epoch_of(self.member);
        let has_restarted = cx.epoch_of(self.member).max(linked) > self.epoch;
        if has_restarted {
            Fate::Ended
        } else if cx.is_live(self.member) {
            if linked == self.epoch { Fate::Runs } else { Fate::Unknown }
        } else if cx.node.doubts_failure_of(self.member) {
            Fate::Unknown
        } else {
            Fate::Ended
        }
    }
}

impl Call {
    /// Returns the losses that count for the request to a member. A call to many has one request for each.
    fn losses_for(&self, member: Option<MemberId>) -> impl Iterator<Item = &Loss> {
        self.repeats.losses.iter().filter(move |loss| self.to != Callee::Many || member == Some(loss.member))
    }

    /// Returns the last member and the error that names them all, once the call has had all its losses.
    fn exhaustion(&self, member: Option<MemberId>) -> Option<(MemberId, CallError)> {
        let last = self.losses_for(member).nth(self.options.max_crashes as usize - 1)?;
        let names: Vec<&str> = self.losses_for(member).map(|loss| loss.name.as_str()).collect();
        let why = format!("it is not repeated again, because it may have crashed {}", names.join(", "));
        Some((last.member, CallError::new(CallErrorKind::Lost, &why)))
    }

    /// Replaces an error that says the request did not run, if an earlier attempt may have run.
    pub(super) fn correct_if_lost(&self, reply: CallEvent) -> CallEvent {
        let CallEvent::Fault(member, error) = &reply else { return reply };
        let mut lost =
            self.repeats.lost.iter().filter(|&&lost| self.to != Callee::Many || *member == Some(lost));
        match lost.next() {
            Some(&lost) if !error.kind().may_have_run() => {
                let (member, error) = self.exhaustion(*member).unwrap_or((lost, CallErrorKind::Lost.into()));
                CallEvent::error(Some(member), error)
            }
            _ => reply,
        }
    }
}

impl Calls {
    /// Returns whether a call is repeated after a relay has reported a broken link. A call to many reports it for that member.
    pub(super) fn may_repeat_relayed(&self, id: u64) -> bool {
        self.table.get(id).is_some_and(|call| call.options.is_idempotent && call.to != Callee::Many)
    }

    /// Repeats a request that may have run, if the call allows that.
    pub(super) fn on_lost(&mut self, cx: &mut Context, id: u64, member: MemberId, at: Break) {
        let known = cx.node.member_by_id(member);
        let is_known = known.is_some_and(|member| member.state() < State::Dead);
        let Some(call) = self.table.get_mut(id) else {
            return violated!("an open request belongs to an open call");
        };
        let has_callee = is_known || matches!(call.to, Callee::Any | Callee::Owner(_));
        // Not after the first part of the response: the caller would read that part again.
        if !call.options.is_idempotent || call.parts.contains_key(&member) || !has_callee {
            return self.fail(cx, id, Some(member), CallErrorKind::Lost.into());
        }
        call.repeats.on_lost(cx, member, at);
        // The others may accept it by now.
        call.tried.clear();
        if call.exhaustion(Some(member)).is_some() {
            let number = self.table.add_waiting(cx.now, id, member, CallErrorKind::Unreachable.into());
            return self.pause(cx, number);
        }
        match call.to {
            Callee::Any => _ = self.request_any(cx, id),
            Callee::Owner(key) => self.request_owner(cx, id, key),
            Callee::One(_) | Callee::Many => self.request(cx, id, member, Binding::Early),
        }
    }

    /// Lets a request wait while a process that has lost it may still run, and ends it otherwise.
    fn pause(&mut self, cx: &mut Context, number: u32) {
        let Some(request) = self.table.request(number) else { return violated!("a paused request is open") };
        let Some(call) = self.table.get(request.call) else {
            return violated!("an open request belongs to an open call");
        };
        let member = request.peer;
        let undecided: Vec<MemberId> = call
            .losses_for(Some(member))
            .filter(|loss| loss.fate(cx) != Fate::Ended)
            .map(|loss| loss.member)
            .collect();
        if let Some((last, error)) = call.exhaustion(Some(member)).filter(|_| undecided.is_empty()) {
            self.table.end_request(number, member, member);
            return self.fail(cx, request.call, Some(last), error);
        }
        for member in undecided {
            if cx.is_live(member) {
                let (links, cx) = cx.split_links();
                links.try_dial(cx, member, Lane::Quick);
            }
        }
        self.paused.push_back((cx.now + PAUSE, number));
    }

    pub(super) fn next_resumption(&self) -> Option<Instant> {
        self.paused.front().map(|&(at, _)| at)
    }

    /// Continues the paused requests for which a loss has turned out to be no crash.
    pub(super) fn resume(&mut self, cx: &mut Context) {
        while let Some(&(_, number)) = self.paused.front().filter(|(at, _)| *at <= cx.now) {
            self.paused.pop_front();
            let Some(request) = self.table.request(number) else { continue };
            let Some(call) = self.table.get_mut(request.call) else { continue };
            call.repeats.losses.retain(|loss| loss.fate(cx) != Fate::Runs);
            if call.exhaustion(Some(request.peer)).is_some() {
                self.pause(cx, number);
            } else {
                self.send_waiting(cx, alloc::vec![number]);
            }
        }
    }
}
