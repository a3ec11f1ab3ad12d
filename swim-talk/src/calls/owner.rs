//! Calls to the owner of a key.
//!
//! After an outage, members return one by one. For a moment the first one owns all keys, and would get each
//! call that has waited. So such a call gives the owner from before the outage a little time to follow: 250 ms,
//! or 10 % of the time that it may still wait if that is less. Later calls for its key stay behind it.
//!
//! There is no such hold after all members have left or exited: the first one that restarts gets the calls.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use super::Calls;
use super::call::{Callee, Rejection};
use super::state::{Binding, Route};
use crate::call_error::{CallError, CallErrorKind};
use crate::context::Context;
use crate::owners::ShardKey;
use crate::topic::TopicKey;

/// Time after the first return within which about half of the members are back, in a LAN. Twice as much would cover nine in ten,
/// but fails more calls on a flapping network, because they miss the moments in which it works.
const RETURN_TIME: Duration = Duration::from_millis(250);

pub(super) type Shard = (TopicKey, ShardKey);

/// Calls that wait for a silent owner. Those of one key are released together, so that none overtakes another.
#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(super) struct Holds {
    by_shard: BTreeMap<Shard, Hold>,
    ends: BTreeSet<(Instant, Shard)>,
}

budgets!(Holds { returns: [by_shard, ends], stays: [] });

#[cfg_attr(test, derive(Clone))]
struct Hold {
    until: Instant,
    calls: BTreeSet<u64>,
}

impl Holds {
    /// Begins the hold of a key, or shortens it.
    pub(super) fn limit(&mut self, shard: Shard, until: Instant) {
        let hold = self.by_shard.entry(shard).or_insert(Hold { until, calls: BTreeSet::new() });
        self.ends.remove(&(hold.until, shard));
        hold.until = hold.until.min(until);
        self.ends.insert((hold.until, shard));
    }

    pub(super) fn insert(&mut self, shard: Shard, id: u64) {
        let Some(hold) = self.by_shard.get_mut(&shard) else { return violated!("a held call has a hold") };
        hold.calls.insert(id);
    }

    pub(super) fn remove(&mut self, shard: Shard, id: u64) {
        if let Some(hold) = self.by_shard.get_mut(&shard) {
            hold.calls.remove(&id);
        }
    }

    /// Ends the hold of a key, and returns its calls.
    pub(super) fn take(&mut self, shard: Shard) -> BTreeSet<u64> {
        let Some(hold) = self.by_shard.remove(&shard) else { return BTreeSet::new() };
        self.ends.remove(&(hold.until, shard));
        hold.calls
    }

    #[cfg(test)]
    pub(super) fn calls(&self) -> impl Iterator<Item = u64> {
        self.by_shard.values().flat_map(|hold| &hold.calls).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.ends.first().map(|&(until, _)| until)
    }
}

impl Calls {
    /// Sends a request to the current owner of a key. If that has rejected it in this epoch, waits for another owner: a
    /// member that rejects requests may be leaving.
    pub(super) fn route_to_owner(&mut self, cx: &mut Context, id: u64) {
        let Some((topic, Callee::Owner(to))) = self.table.get_mut(id).map(|call| (call.topic, &mut call.to))
        else {
            return violated!("only an open call to an owner is routed to one");
        };
        let serving = cx.subscriptions.serving(&cx.node, cx.now, &topic);
        let owner = to.key.owner(serving.filter(|member| !to.tried.contains(member)));
        if owner.is_none() {
            to.during_outage = Some(Arc::clone(cx.subscriptions.callees(&cx.node, cx.now, &topic)));
            // Those without a handler may have one again when the call wakes. It then starts at the first owner, as new calls do.
            to.tried.clear();
        }
        let is_outdated = |it: &Rejection| match it.error.kind() {
            // It has rejected nothing, and is asked again when it is back.
            CallErrorKind::Unreachable => cx.is_live(it.member),
            // `tried` has it for as long as that counts.
            CallErrorKind::NoHandler => true,
            _ => false,
        };
        let rejected = to.rejection.as_ref().filter(|it| !is_outdated(it)).map(|it| (it.member, it.epoch));
        match owner {
            Some(owner) if rejected != Some((owner, cx.epoch_of(owner))) => {
                if !self.hold(cx, id, owner) {
                    self.request(cx, id, owner, Binding::Early);
                }
            }
            _ if self.await_handler(cx, id) => {}
            _ => self.expire(cx, id, CallErrorKind::NoHandler),
        }
    }

    /// Routes a call to the next owner, after a rejection that waiting for its member does not resolve.
    pub(super) fn on_rejected_by_owner(
        &mut self,
        cx: &mut Context,
        id: u64,
        member: MemberId,
        error: CallError,
    ) {
        if let Some(Callee::Owner(to)) = self.table.get_mut(id).map(|call| &mut call.to) {
            if error.kind() == CallErrorKind::NoHandler {
                // All callers get this response, so they agree on the next owner.
                to.tried.push(member);
            }
            to.rejection = Some(Rejection { member, epoch: cx.epoch_of(member), error });
        }
        self.route_to_owner(cx, id);
    }

    /// Lets a call wait at the end of an outage, if `owner` only stands in for a member that is still silent. Returns whether
    /// it waits.
    fn hold(&mut self, cx: &mut Context, id: u64, owner: MemberId) -> bool {
        let Some(call) = self.table.get_mut(id) else { return false };
        let Callee::Owner(to) = &mut call.to else { return false };
        let (topic, key) = (call.topic, to.key);
        let time_left = call.handler_deadline.since(cx.now);
        let has_returned = to.during_outage.take().is_some_and(|then| then.silent_servers.contains(&owner));
        let shard = (topic.raw(), key);
        if !has_returned && !self.table.index.holds.by_shard.contains_key(&shard) {
            return false;
        }
        let silent = &cx.subscriptions.callees(&cx.node, cx.now, &topic).silent_servers;
        let stands_in = key.owner(silent.iter().copied().chain([owner])) != Some(owner);
        if stands_in && cx.is_running() && !time_left.is_zero() {
            // The other member may never return, so the call keeps most of its time.
            self.table.index.holds.limit(shard, cx.now + RETURN_TIME.min(time_left / 10));
            return self.enter(cx, id, Route::Hold);
        }
        self.release(cx, shard);
        false
    }

    fn release(&mut self, cx: &mut Context, shard: Shard) {
        for id in self.table.index.holds.take(shard) {
            self.wake(cx, id);
        }
    }

    /// Sends the calls whose owners have not returned in time to the next ones. A member that leaves has no time to wait.
    pub(super) fn release_due(&mut self, cx: &mut Context) {
        while let Some(&(until, shard)) = self.table.index.holds.ends.first()
            && (until <= cx.now || !cx.is_running())
        {
            self.release(cx, shard);
        }
    }
}
