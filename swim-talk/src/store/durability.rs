//! What a flush and a leave have to wait for. [`handoff`](super::handoff) asks the other members.

use core::mem;

use swim_core::internal::NodeInternals as _;
use swim_core::{Instant, Member, MemberId, State};

use crate::context::Context;
use crate::store::handoff::{Wanted, last_departure};
use crate::store::{Store, StoreView};

/// Whether values that have to outlast this member have anywhere to go.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HolderStatus {
    /// Another member has a store, or nobody needs them.
    Fine,
    /// No other member has one, but one may be about to open it.
    Awaited,
    Missing,
}

impl Store {
    /// Returns the number of the last change, unless a flush has confirmed it, and a process that has done so still runs.
    /// The opening is the change 0, because it replaces
    /// the values of an earlier process.
    pub(crate) fn unflushed_write(&self, cx: &Context) -> Option<u64> {
        Some(self.own_version(cx).number)
            .filter(|&number| Some(number) > self.flushed || !self.handoff.was_confirmed(cx, number))
    }

    pub(crate) fn on_flush_ended(&mut self, number: u64) {
        // Without a holder, the next flush has to look for one again.
        if self.lacking(number).next().is_none() && self.handoff.has_holders() {
            self.flushed = self.flushed.max(Some(number));
        }
    }

    pub(crate) fn on_leave(&mut self, cx: &Context) {
        self.handoff.on_leave(self.copies.offer_all(cx.now));
    }

    /// Sets the change that the other members are asked for, until they have confirmed it. Returns whether it is another.
    pub(crate) fn await_copies(&mut self, cx: &Context, number: Option<u64>) -> bool {
        // As many as get a message directly.
        let wanted = (number.is_some() || self.handoff.has_estate())
            .then_some(Wanted { number, holders: cx.config.max_direct });
        mem::replace(&mut self.wanted, wanted) != wanted
    }

    /// Returns the members that have not confirmed a change that is [awaited](Self::await_copies).
    pub(crate) fn lacking(&self, number: u64) -> impl Iterator<Item = MemberId> {
        self.handoff.lacking(number)
    }

    /// Returns the members of which one has yet to confirm the copies that this member has had at the start of its leave.
    pub(crate) fn awaited_heirs(&self) -> impl Iterator<Item = MemberId> {
        self.handoff.awaited_heirs()
    }

    pub(crate) fn holder_status(&self, cx: &Context, write: Option<u64>, is_leave: bool) -> HolderStatus {
        if self.handoff.has_holders() {
            return HolderStatus::Fine;
        }
        let has_values = write.is_some() && self.copies.get(cx.id).is_some_and(|own| own.len() > 0);
        let is_needed = if self.handoff.does_any_stay(cx) {
            has_values || is_leave && self.handoff.has_estate()
        } else if cx.node.has_lost_peers() {
            return if write.is_some_and(|number| self.is_stranded(cx, number)) {
                HolderStatus::Missing
            } else {
                HolderStatus::Fine
            };
        } else if cx.node.is_presumed_first() {
            return if has_values { HolderStatus::Missing } else { HolderStatus::Fine };
        } else {
            let has_failed =
                |member: Member<'_>| member.state() == State::Dead && StoreView::is_published_by(&member);
            let is_owed = cx.node.departed().any(has_failed)
                && write.is_some_and(|number| self.is_stranded(cx, number));
            // The cluster ends with this member, unless a store is only restarting. It cannot have had a later write.
            let may_return = is_leave
                && self.handoff.awaits_holder()
                && last_departure(cx).is_some_and(|at| at <= self.written_at());
            has_values && (is_owed || may_return)
        };
        match is_needed {
            false => HolderStatus::Fine,
            true if self.handoff.awaits_holder() => HolderStatus::Awaited,
            true => HolderStatus::Missing,
        }
    }

    /// Returns whether no member is known to have a change, and one that has failed could have had it.
    fn is_stranded(&self, cx: &Context, number: u64) -> bool {
        // Members that are forgotten may have had a store.
        let mut failed = cx.node.departed().filter(|member| member.state() == State::Dead).peekable();
        self.unpublished.written.is_some()
            && !self.handoff.was_confirmed(cx, number)
            && (failed.peek().is_none() || failed.any(|member| StoreView::is_published_by(&member)))
    }

    pub(crate) fn written_at(&self) -> Instant {
        self.unpublished.written.unwrap_or_default()
    }
}
