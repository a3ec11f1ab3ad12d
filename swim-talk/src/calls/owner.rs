//! Calls to the owner of a key.
//!
//! After an outage, members return some milliseconds apart. For that moment the first one owns all keys, and would get each
//! call that has waited. So such a call gives the owner from before the outage a little time to follow.

use alloc::sync::Arc;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use super::Calls;
use super::table::{Binding, Rejection};
use crate::call_error::CallErrorKind;
use crate::context::Context;
use crate::owners::ShardKey;
use crate::subscriptions::Receivers;

/// Time within which the others usually follow the first member that returns: over two regular rounds of gossip in a LAN.
const RETURN_TIME: Duration = Duration::from_millis(500);

/// A time in which a call has found no member that serves its topic.
pub(super) enum Outage {
    /// With the receivers at its last attempt.
    Lasting(Arc<Receivers>),
    /// A silent member has returned.
    Ending { until: Instant },
}

impl Calls {
    /// Sends a request to the current owner of a key. If that has rejected it in this epoch, waits for another owner: a
    /// member that rejects requests may be leaving.
    pub(super) fn request_owner(&mut self, cx: &mut Context, id: u64, key: ShardKey) {
        let Some(call) = self.table.get_mut(id) else { return violated!("only an open call sends requests") };
        let serving = cx.subscriptions.serving(&cx.node, cx.now, &call.topic);
        let owner = key.owner(serving.filter(|member| !call.tried.contains(member)));
        if owner.is_none() {
            let receivers = cx.subscriptions.callees(&cx.node, cx.now, &call.topic);
            call.outage = Some(Outage::Lasting(Arc::clone(receivers)));
        }
        // One that could not be reached has rejected nothing, and is asked again when it is back.
        let is_back = |it: &Rejection| it.error.kind() == CallErrorKind::Unreachable && cx.is_live(it.member);
        let rejected = call
            .rejection
            .as_ref()
            .filter(|it| !is_back(it))
            .map(|rejection| (rejection.member, rejection.epoch));
        match owner {
            Some(owner) if rejected != Some((owner, cx.epoch_of(owner))) => {
                if !self.wait_for_return(cx, id, key, owner) {
                    self.request(cx, id, owner, Binding::Early);
                }
            }
            _ if self.wait(cx, id) => {}
            _ => self.time_out(cx, id, CallErrorKind::NoHandler),
        }
    }

    /// Lets a call wait at the end of an outage, if `owner` only stands in for a member that is still silent. Returns whether
    /// it waits.
    fn wait_for_return(&mut self, cx: &mut Context, id: u64, key: ShardKey, owner: MemberId) -> bool {
        let Some(call) = self.table.get_mut(id) else { return false };
        let until = match call.outage.take() {
            // The other member may never return, so the call keeps most of its time.
            Some(Outage::Lasting(before)) if before.silent_servers.contains(&owner) => {
                cx.now + RETURN_TIME.min(call.handler_deadline.since(cx.now) / 10)
            }
            Some(Outage::Ending { until }) => until,
            _ => return false,
        };
        let silent = &cx.subscriptions.callees(&cx.node, cx.now, &call.topic).silent_servers;
        if until <= cx.now || key.owner(silent.iter().copied().chain([owner])) == Some(owner) {
            return false;
        }
        call.outage = Some(Outage::Ending { until });
        self.awaiting_return.insert((until, id), key);
        self.table.wait(cx.now, id)
    }

    pub(super) fn next_return_deadline(&self) -> Option<Instant> {
        self.awaiting_return.first_key_value().map(|(&(until, _), _)| until)
    }

    /// Sends the calls whose owners have not returned in time to the next ones.
    pub(super) fn give_up_returns(&mut self, cx: &mut Context) {
        while let Some(first) = self.awaiting_return.first_entry().filter(|first| first.key().0 <= cx.now) {
            let ((_, id), key) = first.remove_entry();
            if self.table.stop_waiting(id) {
                self.request_owner(cx, id, key);
            }
        }
    }
}
