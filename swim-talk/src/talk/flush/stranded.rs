//! Own broadcasts that no other member may have, because none has responded.
//!
//! The loss of a broadcast on a link is reported once, because its receiver fetches it from any member. That does not work if
//! this member has the only copy. So these broadcasts fail the leave, and each flush of a member that is cut off. They are sent
//! again to the first member that is back, and the others fetch them from there. A flush then succeeds. If that member's process
//! is younger than a broadcast, only a subscription with `replay` delivers it.

use core::mem;

use crate::context::Context;

#[derive(Default)]
pub(in crate::talk) struct OwnBroadcasts {
    /// Number of those that no flush has confirmed.
    unconfirmed: u64,
    /// How many of the last ones have reached nobody.
    stranded: u64,
}

impl OwnBroadcasts {
    pub(in crate::talk) fn add(&mut self, cx: &Context) {
        self.unconfirmed += 1;
        self.stranded += u64::from(cx.reaches_nobody());
    }

    /// Handles the last broadcasts to a member, which are given up, or have waited for a join in vain.
    pub(in crate::talk) fn on_loss(&mut self, cx: &Context, count: u64) {
        if count > 0 && cx.reaches_nobody() {
            self.stranded = self.stranded.max(count.min(self.unconfirmed));
        }
    }

    /// Handles a flush that has found nothing in flight, and nothing lost.
    pub(super) fn on_all_arrived(&mut self) {
        self.unconfirmed = self.stranded;
    }

    /// Returns the number of broadcasts to send again, because a member is there.
    pub(in crate::talk) fn take_resent(&mut self, cx: &Context) -> u64 {
        if self.stranded > 0 && cx.node.members().len() > 1 && !cx.reaches_nobody() && !cx.is_joining() {
            mem::take(&mut self.stranded)
        } else {
            0
        }
    }

    pub(super) fn count_stranded(&self) -> u64 {
        self.stranded
    }
}
