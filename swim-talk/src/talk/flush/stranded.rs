//! Own broadcasts that no other member may have, because all of them have failed.
//!
//! The loss of a broadcast on a link is reported once, because its receiver fetches it from any member. That does not work if
//! this member has the only copy. So these broadcasts fail the leave, and each flush of a member that is cut off. They are sent
//! again to the first member that is back, and the others fetch them from there. A flush then succeeds. If that member's process
//! is younger than a broadcast, only a subscription with `replay` delivers it.

use super::losses::RECENT;
use crate::context::{Context, Moment};
use swim_core::internal::NodeInternals as _;

/// The last broadcasts of this member.
#[derive(Default)]
pub(in crate::talk) struct OwnBroadcasts {
    count: u64,
    last: Moment,
    state: State,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    /// They have arrived, or are in flight.
    #[default]
    Sent,
    /// A link has lost something since, which may be one of them.
    Doubtful,
    /// And no live member is left.
    Stranded,
}

impl OwnBroadcasts {
    pub(in crate::talk) fn add(&mut self, cx: &Context) {
        self.expire(cx);
        (self.count, self.last) = (self.count + 1, cx.moment());
        if cx.node.has_lost_peers() {
            self.state = State::Stranded;
        }
    }

    /// Handles the loss of a response or a broadcast on a link.
    pub(in crate::talk) fn on_loss(&mut self, cx: &Context) {
        self.expire(cx);
        if self.count > 0 && self.state == State::Sent {
            self.state = if cx.node.has_lost_peers() { State::Stranded } else { State::Doubtful };
        }
    }

    /// Handles a flush that has found nothing in flight, and nothing lost.
    pub(super) fn on_all_arrived(&mut self) {
        if self.state == State::Sent {
            self.count = 0;
        }
    }

    /// Returns the number of broadcasts to send again, because a member is back.
    pub(in crate::talk) fn on_members_changed(&mut self, cx: &Context) -> u64 {
        match self.state {
            State::Doubtful if cx.node.has_lost_peers() && cx.is_within(RECENT, self.last) => {
                self.state = State::Stranded;
                0
            }
            State::Stranded if cx.node.members().len() > 1 => {
                self.state = State::Sent;
                self.count
            }
            State::Sent | State::Doubtful | State::Stranded => 0,
        }
    }

    pub(super) fn count_stranded(&self) -> u64 {
        if self.state == State::Stranded { self.count } else { 0 }
    }

    fn expire(&mut self, cx: &Context) {
        if !cx.is_within(RECENT, self.last) {
            *self = Self::default();
        }
    }
}
