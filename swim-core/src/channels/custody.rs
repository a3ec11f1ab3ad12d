//! Custody: a node that leaves hands on the recent writes that it holds, whoever made them.
//!
//! A writer leaves once *one* member has its write. If that member leaves, too, before gossip has spread the write, no copy
//! remains. So while a node announces its leave, it also waits for a member that does not:
//!
//! ```text
//!  leaving node                                 member that stays
//!  │ gossip: status = left ─────────────────────────► │
//!  │ ◄─────────────────── ping, "it left", checksum   │  an equal checksum ends the custody
//!  │ ═ stream: recent records ══════════════════════► │  otherwise; if this member leaves, too, the next one is tried
//!  │ ◄═══════════════ claims that differ, its own too │
//! ```
//!
//! * **A member that announces its leave confirms nothing.** Custody therefore only passes to a member that still runs, and that
//!   has it in turn if it leaves a moment later.
//! * **The announcement does not wait.** So if a whole cluster leaves, each node soon knows that no member stays.
//! * **Bounded.** The node ends after [`leave_timeout`](crate::Config::leave_timeout) in any case. If it still has custody then,
//!   and any member may be running, its leave reports that.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{Bucket, MemberId};

use super::{Channels, gossip_time};
use crate::context::Context;
use crate::machine::Instant;
use crate::members::MemberIndex;
use crate::members::channels::RecordIndex;
use crate::transport::exchange::Purpose;

/// Probe intervals after the end of its gossip in which anti-entropy brings a record to the members that lack it.
const REPAIR_INTERVALS: u32 = 8;
/// Maximum number of members that a node tries. Each response shows others that have left, so few attempts find one that stays.
const ATTEMPTS_MAX: usize = 32;
/// Maximum number of these at a time. A second one follows only a stream that hangs.
const STREAMS_MAX: usize = 3;

#[derive(Default)]
pub(super) struct Custody {
    /// The channels whose records some members may lack, each with the
    /// [time in contact](crate::contact::ContactHistory::time_in_contact) until which that holds.
    held: BTreeMap<Arc<str>, Duration>,
    /// Members that this node has tried during its leave.
    tried: BTreeSet<MemberId>,
    last_attempt: Option<Instant>,
}

impl Custody {
    /// Records an adopted record. `age` is zero unless a seed has sent it, which has then had that time to spread it.
    pub(super) fn hold(&mut self, cx: &Context, channel: Arc<str>, age: Duration) {
        let time = (gossip_time(cx) + cx.config.probe_interval * REPAIR_INTERVALS).saturating_sub(age);
        // A leaving node confirms nothing, and could never end beside a member that keeps writing.
        if !time.is_zero() && !cx.is_leaving() {
            self.held.insert(channel, cx.contact.time_in_contact.saturating_add(time));
        }
    }

    /// Drops the records that have had their time to spread.
    pub(super) fn expire(&mut self, cx: &Context) {
        self.held.retain(|channel, until| {
            cx.contact.time_in_contact < *until && cx.channels.index_of(channel).is_some()
        });
    }
}

impl Channels {
    /// Returns whether this node holds recent writes that it would have to hand on.
    pub(crate) fn has_custody(&self, cx: &Context) -> bool {
        self.custody.held.values().any(|&until| cx.contact.time_in_contact < until)
    }

    /// Records that other members have all records of this node.
    pub(crate) fn end_custody(&mut self) {
        self.custody.held.clear();
    }

    pub(crate) fn records_in_custody(&self, cx: &Context) -> Vec<RecordIndex> {
        let recent = self.custody.held.iter().filter(|&(_, &until)| cx.contact.time_in_contact < until);
        recent.filter_map(|(channel, _)| cx.channels.index_of(channel)).collect()
    }

    /// Returns whether this leaving node waits for a member to take its records, or has another one to try.
    pub(crate) fn is_handing_on(&self, cx: &Context) -> bool {
        if !self.has_custody(cx) {
            return false;
        }
        let is_awaited = open_attempts(cx).any(|member| cx.is_live(member));
        is_awaited || self.custody.tried.len() < ATTEMPTS_MAX && self.untried_from(cx, 0).is_some()
    }

    /// Sends the records in custody to another member, unless the last attempt still has time. `running` is one that has just
    /// shown that it does not leave.
    pub(crate) fn hand_on(&mut self, cx: &mut Context, running: Option<MemberId>) {
        let Custody { tried, last_attempt, .. } = &self.custody;
        let is_recent = last_attempt.is_some_and(|at| cx.now.since(at) < cx.config.probe_timeout);
        let open = open_attempts(cx).count();
        if !cx.is_leaving()
            || !self.has_custody(cx)
            || open > 0 && is_recent
            || open >= STREAMS_MAX
            || tried.len() >= ATTEMPTS_MAX
        {
            return;
        }
        let running = running.filter(|&member| cx.is_live(member) && !tried.contains(&member));
        let first = cx.rng.below(cx.table.others().len());
        let member =
            running.and_then(|member| cx.table.find_id(member)).or_else(|| self.untried_from(cx, first));
        let Some(to) = member.and_then(|member| cx.recipient(member)) else { return };
        let local = [Bucket::of(cx.id())].into_iter().collect();
        if cx.dial(Purpose::HandOn { member: to.id, local }, to.addr).is_some() {
            self.custody.tried.insert(to.id);
            self.custody.last_attempt = Some(cx.now);
        }
    }

    /// Returns the next live member that was not tried, from this position on.
    fn untried_from(&self, cx: &Context, first: usize) -> Option<MemberIndex> {
        let others = cx.table.others();
        let mut members = (first..others.len()).chain(0..first).filter_map(|place| others.get(place));
        members.find(|&member| cx.table.get(member).is_some_and(|row| !self.custody.tried.contains(&row.id)))
    }
}

/// Returns the members to which a stream with the records is open.
fn open_attempts(cx: &Context) -> impl Iterator<Item = MemberId> {
    cx.exchanges.purposes().filter_map(|purpose| match purpose {
        Purpose::HandOn { member, .. } => Some(*member),
        _ => None,
    })
}
