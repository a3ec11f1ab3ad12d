//! Calls to the owner of a key.
//!
//! After an outage, members return one by one. For a moment the first one owns all keys, and would get each
//! call that has waited. So such a call gives the owner from before the outage a little time to follow.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use core::time::Duration;

use swim_core::{Instant, MemberId};

use super::Calls;
use super::table::{Binding, Rejection};
use crate::call_error::CallErrorKind;
use crate::context::Context;
use crate::owners::ShardKey;
use crate::topic::TopicKey;

/// Time after the first return within which about half of the members are back, in a LAN. Twice as much would cover nine in ten,
/// but fails more calls on a flapping network, because they miss the moments in which it works.
const RETURN_TIME: Duration = Duration::from_millis(250);

type Shard = (TopicKey, ShardKey);

/// Calls that wait for a silent owner. Those of one key are released together, so that none overtakes another.
#[derive(Default)]
pub(super) struct Holds {
    by_shard: BTreeMap<Shard, Hold>,
    ends: BTreeSet<(Instant, Shard)>,
}

struct Hold {
    until: Instant,
    /// Some may have ended.
    calls: BTreeSet<u64>,
}

impl Holds {
    /// Adds a call, which can only shorten the hold of its key.
    fn add(&mut self, shard: Shard, id: u64, until: Instant) {
        let hold = self.by_shard.entry(shard).or_insert(Hold { until, calls: BTreeSet::new() });
        self.ends.remove(&(hold.until, shard));
        hold.until = hold.until.min(until);
        hold.calls.insert(id);
        self.ends.insert((hold.until, shard));
    }

    fn take(&mut self, shard: Shard) -> BTreeSet<u64> {
        let Some(hold) = self.by_shard.remove(&shard) else { return BTreeSet::new() };
        self.ends.remove(&(hold.until, shard));
        hold.calls
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.ends.first().map(|&(until, _)| until)
    }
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
            call.during_outage = Some(Arc::clone(receivers));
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
                if !self.hold(cx, id, key, owner) {
                    self.request(cx, id, owner, Binding::Early);
                }
            }
            _ if self.wait(cx, id) => {}
            _ => self.time_out(cx, id, CallErrorKind::NoHandler),
        }
    }

    /// Lets a call wait at the end of an outage, if `owner` only stands in for a member that is still silent. Returns whether
    /// it waits.
    fn hold(&mut self, cx: &mut Context, id: u64, key: ShardKey, owner: MemberId) -> bool {
        let Some(call) = self.table.get_mut(id) else { return false };
        let shard = (call.topic.raw(), key);
        let has_returned = call.during_outage.take().is_some_and(|then| then.silent_servers.contains(&owner));
        if !has_returned && !self.holds.by_shard.contains_key(&shard) {
            return false;
        }
        let silent = &cx.subscriptions.callees(&cx.node, cx.now, &call.topic).silent_servers;
        let stands_in = key.owner(silent.iter().copied().chain([owner])) != Some(owner);
        // The other member may never return, so the call keeps most of its time.
        let until = cx.now + RETURN_TIME.min(call.handler_deadline.since(cx.now) / 10);
        if stands_in && cx.is_running() && self.table.wait(cx.now, id) {
            self.holds.add(shard, id, until);
            return true;
        }
        self.release(cx, shard);
        false
    }

    fn release(&mut self, cx: &mut Context, (topic, key): Shard) {
        for id in self.holds.take((topic, key)) {
            if self.table.stop_waiting(id) {
                self.request_owner(cx, id, key);
            }
        }
    }

    /// Sends the calls whose owners have not returned in time to the next ones. A member that leaves has no time to wait.
    pub(super) fn release_due(&mut self, cx: &mut Context) {
        while let Some(&(until, shard)) = self.holds.ends.first()
            && (until <= cx.now || !cx.is_running())
        {
            self.release(cx, shard);
        }
    }
}
