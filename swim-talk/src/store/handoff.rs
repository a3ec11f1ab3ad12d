//! Finds out, for a member that leaves, whether another member has its last change.

use core::time::Duration;

use swim_core::Instant;

use crate::calls::CallEvent;
use crate::message::CallId;
use crate::store::Services;
use crate::store::fetch::{random_holder, send};
use crate::store::replica::Version;
use crate::store::wire::{Part, Request};

/// Pause between two requests.
const INTERVAL: Duration = Duration::from_millis(20);
/// Time after which another member is asked, within the second that a leave has by default.
const TIMEOUT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Handoff {
    /// Number of the last change that another member is known to have.
    pub(super) confirmed: u64,
    state: State,
}

#[derive(Clone, Copy, Default)]
enum State {
    #[default]
    Idle,
    Asking(CallId),
    PausedUntil(Instant),
}

impl Handoff {
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match self.state {
            State::PausedUntil(until) => Some(until),
            State::Idle | State::Asking(_) => None,
        }
    }

    /// Requests the last change of this member, as if it were missing. Only a member that has it sends a part.
    pub(super) fn poll(&mut self, services: &mut Services<'_>, own: Version) {
        let Services { cx, calls, .. } = services;
        match self.state {
            State::Asking(call) => {
                let Some(reply) = calls.next_reply(cx, call) else { return };
                if let CallEvent::Answer { body, .. } = reply
                    && let Some(part) = Part::decode(cx.now, &body)
                    && part.update.to.run == own.run
                {
                    self.confirmed = part.update.to.number;
                }
                calls.cancel(cx, call.0);
                self.state = State::PausedUntil(cx.now + INTERVAL);
            }
            State::PausedUntil(until) if cx.now < until => {}
            State::Idle | State::PausedUntil(_) => {
                self.state = State::Idle;
                if self.confirmed == own.number {
                    return;
                }
                let Some(to) = random_holder(cx) else { return };
                let known =
                    (*cx.id.as_bytes(), Some(Version { number: own.number.saturating_sub(1), ..own }));
                let request = Request { known: alloc::vec![known], wants_others: false };
                if let Some(call) = send(services, to, &request, TIMEOUT) {
                    self.state = State::Asking(call);
                }
            }
        }
    }
}
