//! Messages that are known not to arrive. Each loss is kept until a flush has reported it, or it has stopped to matter.

use alloc::collections::BTreeMap;
use core::mem;
use core::time::Duration;

use swim_core::{Epoch, JoinStatus, MemberId};

use crate::context::{Context, Discard, Moment};
use crate::links::Tally;
use crate::subscriptions::is_leaving;

/// Time for which each loss is reported. After it, only messages to a member that still runs, or to none, are: callers have
/// had their errors, and members have fetched their broadcasts. It does not pass while this member reaches nobody.
pub(super) const RECENT: Duration = Duration::from_secs(30);
/// Time for which a leave reports messages that reached no member. It covers a batch that never flushes. For a service, the
/// result of its leave should not depend on how it started days ago.
const RECENT_FOR_LEAVE: Duration = Duration::from_secs(3_600);
/// Number of members with losses at which the outdated ones are removed, also without a change of the members.
const LOSSES_MAX: usize = 4_096;

#[derive(Default)]
pub(in crate::talk) struct Losses {
    by_member: BTreeMap<MemberId, Loss>,
    /// Messages that reached no member, as while no seed responded.
    sent_alone: SentAlone,
    /// Broadcasts of that kind, which members fetch after the join.
    broadcast_alone: SentAlone,
}

#[derive(Default)]
struct SentAlone {
    count: u64,
    last: Moment,
}

struct Loss {
    messages: u64,
    transient: u64,
    at: Moment,
    /// Epoch of the receiver at that time.
    epoch: Option<Epoch>,
}

/// Numbers of lost messages.
#[derive(Clone, Default)]
pub(in crate::talk) struct Lost {
    pub(in crate::talk) by_member: BTreeMap<MemberId, u64>,
    pub(super) sent_alone: u64,
}

impl Loss {
    fn matters(&self, cx: &Context, member: MemberId) -> bool {
        cx.is_within(RECENT, self.at) || self.count(cx, member) > 0
    }

    /// Returns the number of messages that are still to be reported.
    fn count(&self, cx: &Context, member: MemberId) -> u64 {
        if cx.is_within(RECENT, self.at) {
            self.messages + self.transient
        } else if cx.is_live(member) && cx.epoch_of(member) == self.epoch {
            self.messages
        } else {
            0
        }
    }
}

impl SentAlone {
    fn add(&mut self, cx: &Context, count: u64) {
        if count > 0 {
            self.count += count;
            self.last = cx.moment();
        }
    }

    /// Returns the count, or 0 if this member has joined and the last message is older than `time`.
    fn count_within(&self, cx: &Context, time: Duration) -> u64 {
        let is_due = cx.is_within(time, self.last) || !matches!(cx.join, JoinStatus::Joined);
        if is_due { self.count } else { 0 }
    }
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
    pub(in crate::talk) fn on_sent_alone(&mut self, cx: &Context, count: u64) {
        self.sent_alone.add(cx, count);
    }

    pub(in crate::talk) fn on_broadcast_alone(&mut self, cx: &Context, count: u64) {
        self.broadcast_alone.add(cx, count);
    }

    /// Takes over the losses that the links have recorded.
    pub(in crate::talk) fn collect(&mut self, cx: &mut Context) {
        for ((member, cause), lost) in mem::take(&mut cx.links.lost) {
            // Decided now, because the member may have restarted by the next flush.
            if is_excused(cx, member) {
                continue;
            }
            if lost.messages > 0 {
                cx.discard(Discard::Undelivered(cause), member, lost.messages, &cause);
            }
            let (messages, transient) = match self.by_member.get(&member) {
                Some(loss) if cx.is_within(RECENT, loss.at) => (loss.messages, loss.transient),
                Some(loss) => (loss.count(cx, member), 0),
                None => (0, 0),
            };
            let (messages, transient) = (messages + lost.messages, transient + lost.transient);
            self.by_member
                .insert(member, Loss { messages, transient, at: cx.moment(), epoch: cx.epoch_of(member) });
        }
        if self.by_member.len() >= LOSSES_MAX {
            // Unknown members can invent any number of names.
            self.by_member.retain(|&member, _| cx.node.member_by_id(member).is_some());
        }
    }

    /// Takes back the loss of messages that are in flight again, because their receiver has returned.
    pub(in crate::talk) fn on_returned(&mut self, member: MemberId, in_flight: Tally) {
        if let Some(loss) = self.by_member.get_mut(&member) {
            loss.messages = loss.messages.saturating_sub(in_flight.messages);
            loss.transient = loss.transient.saturating_sub(in_flight.transient);
        }
    }

    /// Removes the losses that no longer matter.
    pub(in crate::talk) fn on_members_changed(&mut self, cx: &Context) {
        self.by_member.retain(|&member, loss| loss.matters(cx, member) && !is_excused(cx, member));
    }

    /// Returns the losses that a flush would report now.
    pub(in crate::talk) fn due(&self, cx: &Context) -> Lost {
        self.due_with(cx, self.sent_alone.count)
    }

    /// Returns the losses that a leave would report now.
    pub(in crate::talk) fn due_at_leave(&self, cx: &Context) -> Lost {
        self.due_with(cx, self.sent_alone.count_within(cx, RECENT_FOR_LEAVE))
    }

    fn due_with(&self, cx: &Context, sent_alone: u64) -> Lost {
        Lost {
            by_member: self
                .by_member
                .iter()
                .map(|(&member, loss)| (member, loss.count(cx, member)))
                .filter(|&(_, count)| count > 0)
                .collect(),
            sent_alone: sent_alone + self.broadcast_alone.count_within(cx, RECENT),
        }
    }

    /// Like [`due`](Self::due), for a flush that reports them. No later one does.
    pub(super) fn take(&mut self, cx: &Context) -> Lost {
        let lost = self.due(cx);
        *self = Self::default();
        lost
    }
}

/// Returns whether another member leaves or has left, so that it expects nothing. Its next process may have called already.
pub(super) fn is_excused(cx: &Context, member: MemberId) -> bool {
    member != cx.id
        && cx
            .node
            .member_by_id(member)
            .is_some_and(|it| is_leaving(&it) && cx.latest_epoch_of(member) == Some(it.epoch()))
}
