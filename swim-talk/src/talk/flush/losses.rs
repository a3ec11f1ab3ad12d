//! Messages that are known not to arrive. Each loss is kept until a flush has reported it, however long that takes.

use alloc::collections::BTreeMap;
use core::mem;

use swim_core::internal::NodeInternals as _;
use swim_core::{Epoch, MemberId};

use crate::context::{Context, Discard};
use crate::links::Tally;
use crate::payload::Cargo;
use crate::subscriptions::is_leaving;

/// Number of members with losses at which those of forgotten members are added up.
const LOSSES_MAX: usize = 4_096;

#[derive(Default)]
pub(in crate::talk) struct Losses {
    by_member: BTreeMap<MemberId, Loss>,
    /// Messages that reached no member, as while no seed responded.
    sent_alone: u64,
}

struct Loss {
    tally: Tally,
    /// Epoch of the receiver at the last of them.
    epoch: Option<Epoch>,
}

/// Numbers of lost messages.
#[derive(Clone, Default)]
pub(in crate::talk) struct Lost {
    pub(in crate::talk) by_member: BTreeMap<MemberId, u64>,
    pub(super) sent_alone: u64,
}

impl Lost {
    pub(in crate::talk) fn add(&mut self, other: &Self) {
        for (&member, count) in &other.by_member {
            *self.by_member.entry(member).or_default() += count;
        }
        self.sent_alone += other.sent_alone;
    }
}

impl Losses {
    pub(in crate::talk) fn on_sent_alone(&mut self, count: u64) {
        self.sent_alone += count;
    }

    /// Takes over the losses that the links have recorded.
    pub(in crate::talk) fn collect(&mut self, cx: &mut Context) {
        for ((member, cause), lost) in mem::take(&mut cx.links.lost) {
            // Decided now, because the member may have restarted by the next flush.
            let lost = owed(cx, member, lost);
            let messages = lost.get(Cargo::Publication) + lost.get(Cargo::Message);
            if messages > 0 {
                cx.discard(Discard::Undelivered(cause), member, messages, &cause);
            }
            if lost.total() > 0 {
                let loss =
                    self.by_member.entry(member).or_insert(Loss { tally: Tally::default(), epoch: None });
                loss.tally.merge(lost);
                loss.epoch = cx.epoch_of(member);
            }
        }
        if self.by_member.len() >= LOSSES_MAX {
            // Unknown members can invent any number of names.
            let unknown = self.by_member.extract_if(.., |&member, _| cx.node.member_by_id(member).is_none());
            self.sent_alone += unknown.map(|(_, loss)| loss.tally.total()).sum::<u64>();
        }
    }

    /// Takes back the loss of messages that are in flight again, because their receiver has returned.
    pub(in crate::talk) fn on_returned(&mut self, member: MemberId, in_flight: Tally) {
        if let Some(loss) = self.by_member.get_mut(&member) {
            loss.tally.subtract(in_flight);
        }
    }

    /// Removes what is not owed to members that have begun to leave.
    pub(in crate::talk) fn on_members_changed(&mut self, cx: &Context) {
        self.by_member.retain(|&member, loss| {
            loss.tally = owed(cx, member, loss.tally);
            loss.tally.total() > 0
        });
    }

    /// Removes the responses and broadcasts to processes that have failed before the leave. Their callers have had an error, and
    /// a member that returns fetches its broadcasts from those that stay.
    pub(in crate::talk) fn on_leave(&mut self, cx: &Context) {
        let repaired: &[Cargo] =
            if cx.node.has_lost_peers() { &[Cargo::Response] } else { &[Cargo::Response, Cargo::Broadcast] };
        for (&member, loss) in &mut self.by_member {
            if !cx.is_live(member) || cx.epoch_of(member) != loss.epoch {
                loss.tally = loss.tally.without(repaired);
            }
        }
    }

    /// Returns the losses that no flush has reported.
    pub(in crate::talk) fn due(&self) -> Lost {
        let counts = self.by_member.iter().map(|(&member, loss)| (member, loss.tally.total()));
        Lost { by_member: counts.filter(|&(_, count)| count > 0).collect(), sent_alone: self.sent_alone }
    }

    /// Like [`due`](Self::due), for a flush that reports them. No later one does.
    pub(super) fn take(&mut self) -> Lost {
        mem::take(self).due()
    }
}

/// Returns the messages that a flush answers for. A member that leaves is owed only those that were meant for it alone.
pub(in crate::talk) fn owed(cx: &Context, member: MemberId, tally: Tally) -> Tally {
    if is_excused(cx, member) { Tally::of(Cargo::Message, tally.get(Cargo::Message)) } else { tally }
}

/// Returns whether another member leaves or has left, so that it expects nothing. Its next process may have called already.
pub(super) fn is_excused(cx: &Context, member: MemberId) -> bool {
    member != cx.id
        && cx
            .node
            .member_by_id(member)
            .is_some_and(|it| is_leaving(&it) && cx.latest_epoch_of(member) == Some(it.epoch()))
}
