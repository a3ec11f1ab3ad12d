//! Cancellations that are repeated when a member returns after a false verdict.
//!
//! A verdict drops the links to a member, with the `Cancel`s on them. The member may never notice that break: when it hears
//! of its death it replaces its links, and keeps its requests. A single response ends by itself, but a response in parts
//! would wait for credit until its deadline, which is an hour for a fetch of key-values.

use alloc::collections::VecDeque;

use bytes::Bytes;
use swim_core::{Epoch, Instant, MemberId};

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
    /// Set from the verdict on the peer until the cancellation is repeated.
    may_be_lost: bool,
}

impl Cancellations {
    pub(super) fn add(&mut self, cx: &Context, peer: MemberId, number: u32, deadline: Instant) {
        let Some(epoch) = cx.epoch_of(peer) else { return };
        if self.kept.len() == KEPT_MAX {
            // Cancellations for live members must not displace those that wait for a return.
            let oldest = self.kept.iter().position(|kept| !kept.may_be_lost);
            self.kept.remove(oldest.unwrap_or(0));
        }
        self.kept.push_back(Cancellation { peer, epoch, number, deadline, may_be_lost: !cx.is_live(peer) });
    }

    pub(super) fn on_members_changed(&mut self, cx: &mut Context) {
        self.kept.retain(|kept| {
            cx.now < kept.deadline && cx.epoch_of(kept.peer).is_none_or(|epoch| epoch == kept.epoch)
        });
        for kept in &mut self.kept {
            if !cx.is_live(kept.peer) {
                kept.may_be_lost = true;
            } else if kept.may_be_lost {
                let cancel = Payload::new(Header::Cancel { call: kept.number }, Bytes::new());
                kept.may_be_lost = cx.send(kept.peer, Lane::Quick, cancel).is_err();
            }
        }
    }
}
