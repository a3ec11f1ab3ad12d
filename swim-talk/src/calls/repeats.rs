//! Repeats an idempotent call after a broken link, and bounds the number of members that it can crash.
//!
//! A request may crash its member, and would then crash one after the other. A broken link does not tell a crash from a fault of
//! the network, so each counts as a *loss*, unless the member is leaving.
//!
//! ```text
//!            the third loss              all three processes have ended
//!  repeating ──────────────► paused ────────────────────────────────────► Lost, with their names
//!      ▲                       │ dials those that may still run
//!      └───────────────────────┘ a link to one of them: that loss was no crash
//! ```

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Epoch, Instant, MemberId, State};

use super::Calls;
use super::table::{Binding, Call, Callee};
use crate::call_error::{CallError, CallErrorKind};
use crate::context::Context;
use crate::links::Lane;
use crate::subscriptions::is_leaving;

const LOSSES_MAX: usize = 3;
/// Interval at which a paused call looks at its losses. By then, the other link to a crashed process has broken, too.
const PAUSE: Duration = Duration::from_millis(200);

/// A broken link to a member that had the request.
pub(super) struct Loss {
    member: MemberId,
    name: String,
    /// As it was known at the time of the request. At the break, that of the next process may be known already.
    epoch: Option<Epoch>,
}

impl Loss {
    fn may_still_run(&self, cx: &Context) -> bool {
        // A link may show a restart before the node knows it.
        cx.is_live(self.member) && self.epoch == cx.epoch_of(self.member).max(cx.links.epoch_of(self.member))
    }

    fn still_runs(&self, cx: &Context) -> bool {
        self.may_still_run(cx) && cx.links.epoch_of(self.member) == self.epoch
    }
}

impl Call {
    /// Returns the losses that count for the request to a member. A call to many has one request for each.
    fn losses_for(&self, member: Option<MemberId>) -> impl Iterator<Item = &Loss> {
        self.losses.iter().filter(move |loss| self.to != Callee::Many || member == Some(loss.member))
    }

    /// Returns the last member and the error that names them all, once the call has had all its losses.
    pub(super) fn exhaustion(&self, member: Option<MemberId>) -> Option<(MemberId, CallError)> {
        let last = self.losses_for(member).nth(LOSSES_MAX - 1)?;
        let names: Vec<&str> = self.losses_for(member).map(|loss| loss.name.as_str()).collect();
        let why = format!("it is not repeated again, because it may have crashed {}", names.join(", "));
        Some((last.member, CallError::new(CallErrorKind::Lost, &why)))
    }
}

impl Calls {
    /// Repeats a request that may have run, if the call allows that.
    pub(super) fn on_lost(&mut self, cx: &mut Context, id: u64, member: MemberId) {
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
        if !call.lost.contains(&member) {
            call.lost.push(member);
        }
        // The others may accept it by now.
        call.tried.clear();
        if let Some(known) = known.filter(|known| !is_leaving(known)) {
            let epoch = call.epochs.get(&member).copied();
            call.losses.push(Loss { member, name: known.name().to_string(), epoch });
        }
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
            .filter(|loss| loss.may_still_run(cx))
            .map(|loss| loss.member)
            .collect();
        if let Some((last, error)) = call.exhaustion(Some(member)).filter(|_| undecided.is_empty()) {
            self.table.end_request(number, member, member);
            return self.fail(cx, request.call, Some(last), error);
        }
        for member in undecided {
            let (links, cx) = cx.split_links();
            links.try_dial(cx, member, Lane::Quick);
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
            call.losses.retain(|loss| !loss.still_runs(cx));
            if call.exhaustion(Some(request.peer)).is_some() {
                self.pause(cx, number);
            } else {
                self.send_waiting(cx, alloc::vec![number]);
            }
        }
    }
}
