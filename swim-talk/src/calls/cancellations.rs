//! Cancellations that are repeated when a member returns after a false verdict.
//!
//! A verdict drops the links to a member, with the `Cancel`s on them. The member may never notice that break: when it hears
//! of its death it replaces its links, and keeps its requests. A single response ends by itself, but a response in parts
//! would wait for credit until its deadline, which is an hour for a fetch of key-values.

use alloc::collections::VecDeque;

use bytes::Bytes;
use swim_core::{Epoch, Instant, MemberId};

use super::call::Call;
use super::state::Request;
use crate::context::Context;
use crate::header::{Header, Payload};
use crate::links::Lane;

/// Maximum number of cancellations that are kept. Each change of the members looks at all of them.
const KEPT_MAX: usize = 64;

/// The last requests for a response in parts that this member has cancelled or given up, oldest first.
#[derive(Default)]
pub(super) struct Cancellations {
    kept: VecDeque<Cancellation>,
}

struct Cancellation {
    peer: MemberId,
    /// A later epoch does not have the request.
    epoch: Epoch,
    number: u32,
    /// The peer ends the request itself then.
    deadline: Instant,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Sent,
    /// The peer was declared dead since it was last sent.
    MaybeLost,
    Repeated,
}

impl Cancellations {
    /// Notes that a request is about to be cancelled, if its member would wait for credit without that message.
    pub(super) fn keep(&mut self, cx: &Context, call: &Call, Request { peer, number, .. }: Request) {
        // Only the response shows that a call for another member has parts.
        let has_parts = call.options.in_parts || !call.parts.is_empty();
        if !has_parts || call.options.runs_to_end {
            return;
        }
        let Some(epoch) = cx.epoch_of(peer) else { return };
        if self.kept.len() == KEPT_MAX {
            // Cancellations for live members must not displace those that wait for a return.
            let oldest = self.kept.iter().position(|kept| kept.state != State::MaybeLost);
            self.kept.remove(oldest.unwrap_or(0));
        }
        let state = if cx.is_live(peer) { State::Sent } else { State::MaybeLost };
        self.kept.push_back(Cancellation { peer, epoch, number, deadline: call.deadline, state });
    }

    pub(super) fn on_members_changed(&mut self, cx: &mut Context) {
        self.kept.retain(|kept| {
            cx.now < kept.deadline && cx.epoch_of(kept.peer).is_none_or(|epoch| epoch == kept.epoch)
        });
        for kept in &mut self.kept {
            if !cx.is_live(kept.peer) {
                kept.state = State::MaybeLost;
            } else if kept.state == State::MaybeLost && cx.is_running() {
                // On both lanes: a new link shows the peer that its old one has broken, before it writes a response to that.
                for lane in Lane::ALL {
                    let cancel = Payload::new(Header::Cancel { call: kept.number }, Bytes::new());
                    if cx.push(kept.peer, lane, cancel).is_ok() {
                        kept.state = State::Repeated;
                    }
                }
            }
        }
    }

    /// Withdraws the repetitions that are still queued. A leave would wait for them if the peer has failed again.
    pub(super) fn on_leave(&mut self, cx: &mut Context) {
        for kept in self.kept.drain(..).filter(|kept| kept.state == State::Repeated) {
            cx.links.withdraw(
                kept.peer,
                |payload| matches!(payload.header, Header::Cancel { call } if call == kept.number),
            );
        }
    }
}
