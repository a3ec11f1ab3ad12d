//! Limits the retries of an idempotent call after crashes.
//!
//! A request may crash its member, and would then crash one after the other. Silence does not tell a crash from a fault of
//! the network, so each process at which the request was lost counts as one *loss*, until it turns out to run.
//!
//! ```text
//!            the third loss              all three processes have ended
//!  repeating ──────────────► paused ────────────────────────────────────► Lost, with their names
//!      ▲                       │ dials those that may still run
//!      └───────────────────────┘ a link to one of them: that loss was no crash
//! ```
//!
//! A process has ended if it has exited or restarted, or stays silent while the caller reaches others. While the caller reaches
//! nobody, silence proves nothing, so the call waits.
//!
//! A process counts once. A member that leaves does not count, and neither does the silence of a member that was already suspect when
//! it got the request.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::internal::NodeInternals as _;
use swim_core::{Epoch, MemberId, State};

use crate::call_error::{CallError, CallErrorKind};
use crate::calls::Calls;
use crate::calls::call::Call;
use crate::calls::state::{Input, Retry, Route, State as CallState};
use crate::context::Context;
use crate::links::{Lane, Need};
use crate::subscriptions::is_leaving;

/// Bounds the memory of a call that sets no bound on its crashes.
const LOSSES_MAX: usize = 65_536;
/// Interval at which a paused call looks at its losses. By then, the other link to a crashed process has broken, too.
const PAUSE: Duration = Duration::from_millis(200);

/// The processes that an idempotent call has asked. It is empty for other calls.
#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(in crate::calls) struct CrashLimit {
    /// The epoch and state of each member at its last request. At a break, its next process may be known already.
    asked: BTreeMap<MemberId, (Epoch, State)>,
    /// The processes that the request may have crashed.
    losses: Vec<Loss>,
}

impl CrashLimit {
    pub(in crate::calls) fn on_request(&mut self, cx: &Context, id: MemberId) {
        self.asked.extend(cx.node.member_by_id(id).map(|member| (id, (member.epoch(), member.state()))));
    }

    fn on_lost(&mut self, cx: &Context, member: MemberId, at: Break) {
        let Some(known) = cx.node.member_by_id(member).filter(|known| !is_leaving(known)) else { return };
        let (mut epoch, state) = self.asked.get(&member).copied().unzip();
        let was_silent_before = state == Some(State::Suspect) && !known.has_exited();
        match at {
            Break::ByCallee => return,
            Break::ToCallee(_) if was_silent_before && known.state() == State::Dead => return,
            Break::ToCallee(linked) => {
                // A link may have reached a process that the node does not know yet.
                epoch = epoch.max(linked);
                self.losses.retain(|loss| (loss.member, loss.epoch) != (member, epoch));
            }
        }
        if self.losses.len() < LOSSES_MAX {
            self.losses.push(Loss { member, name: known.name().to_string(), epoch });
        }
    }
}

/// Where a request was lost.
#[derive(Clone, Copy)]
pub(in crate::calls) enum Break {
    /// With the epoch at its other end, if that is known.
    ToCallee(Option<Epoch>),
    /// The callee runs, and has given the caller up.
    ByCallee,
}

/// A process at which the request was lost.
#[cfg_attr(test, derive(Clone))]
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
        self.crash_limit.losses.iter().filter(move |loss| !self.to.is_many() || member == Some(loss.member))
    }

    /// Returns the last member and the error that names them all, once the call has had all its losses.
    pub(in crate::calls) fn crash_error(&self, member: Option<MemberId>) -> Option<(MemberId, CallError)> {
        let last = self.losses_for(member).nth(self.options.max_crashes as usize - 1)?;
        let names: Vec<&str> = self.losses_for(member).map(|loss| loss.name.as_str()).collect();
        let why = format!("it is not repeated again, because it may have crashed {}", names.join(", "));
        Some((last.member, CallError::new(CallErrorKind::Lost, &why)))
    }
}

impl Calls {
    /// Repeats a request that was lost at a member, unless it may have crashed too many.
    pub(in crate::calls) fn repeat_within_limit(
        &mut self,
        cx: &mut Context,
        id: u64,
        member: MemberId,
        at: Break,
    ) {
        let Some(call) = self.table.get_mut(id) else { return violated!("only an open call is repeated") };
        call.crash_limit.on_lost(cx, member, at);
        // The others may accept it by now.
        call.to.clear_tried();
        if call.crash_error(Some(member)).is_none() {
            self.repeat(cx, id, member);
        } else {
            self.pause(cx, id, member);
        }
    }

    /// Continues a paused attempt if a loss has turned out to be no crash.
    pub(in crate::calls) fn resume(&mut self, cx: &mut Context, number: u32) {
        let Some((id, _, &CallState::Paused { retry: Retry { member, .. }, .. })) =
            self.table.attempt(number)
        else {
            return violated!("the index has only paused attempts");
        };
        let Some(call) = self.table.get_mut(id) else {
            return violated!("an attempt belongs to an open call");
        };
        call.crash_limit.losses.retain(|loss| loss.fate(cx) != Fate::Runs);
        if call.crash_error(Some(member)).is_none() {
            self.retry(cx, alloc::vec![number]);
        } else {
            self.table.step(cx.now, id, Input::Retry(number));
            self.pause(cx, id, member);
        }
    }

    /// Lets an attempt wait while a process that has lost it may still run, and fails it otherwise.
    fn pause(&mut self, cx: &mut Context, id: u64, member: MemberId) {
        let Some(call) = self.table.get(id) else { return violated!("only an open call is paused") };
        let losses = call.losses_for(Some(member));
        let undecided: Vec<MemberId> =
            losses.filter(|it| it.fate(cx) != Fate::Ended).map(|it| it.member).collect();
        if undecided.is_empty()
            && let Some((last, error)) = call.crash_error(Some(member))
        {
            return self.fail(cx, id, Some(last), error);
        }
        for member in undecided {
            if cx.is_live(member) {
                cx.connect(member, Lane::Quick, Need::Link);
            }
        }
        let retry =
            Retry { number: self.table.next_number(), member, error: CallErrorKind::Unreachable.into() };
        self.enter(cx, id, Route::Pause { retry, until: cx.now + PAUSE });
    }
}
