//! The members to which this one could not send a broadcast, because they counted as dead or their queues were full. They fetch what is
//! still stored. No gap in the numbers need show the rest, so their sender names it.

use alloc::collections::BTreeMap;

use bytes::Bytes;
use swim_core::{Epoch, MemberId, State};

use super::Broadcasts;
use crate::context::Context;
use crate::header::{Header, Origin};
use crate::links::Lane;
use crate::payload::Payload;

/// By member and own origin: its epoch, and the first broadcast that it may lack.
#[derive(Default)]
pub(super) struct Absent(BTreeMap<(MemberId, Origin), (Epoch, u64)>);

impl Absent {
    pub(super) fn add(&mut self, cx: &Context, member: MemberId, origin: Origin, first: u64) {
        if let Some(epoch) = cx.epoch_of(member) {
            self.0.entry((member, origin)).or_insert((epoch, first));
        }
    }
}

impl Broadcasts {
    pub(crate) fn on_members_changed(&mut self, cx: &mut Context) {
        self.start_sync(cx);
        self.report_discarded(cx);
        self.note_dead(cx);
    }

    /// Records the dead members, if this one has ever broadcast.
    pub(super) fn note_dead(&mut self, cx: &Context) {
        let (epoch, 1..) = self.numbering.last() else { return };
        let origin = Origin::new(cx.id, epoch);
        let first = self.store.last_discarded(origin) + 1;
        for member in cx.node.departed().filter(|member| member.state() == State::Dead) {
            self.absent.add(cx, member.name().id(), origin, first);
        }
    }

    /// Tells the live ones what they can no longer fetch, for as long as the rounds of anti-entropy last.
    pub(super) fn report_discarded(&mut self, cx: &mut Context) {
        self.absent.0.retain(|&(id, origin), (epoch, first)| {
            match cx.node.member_by_id(id).filter(|member| member.epoch() == *epoch).map(|it| it.state()) {
                Some(State::Dead) => return true,
                Some(State::Alive | State::Suspect) => {}
                _ => return false,
            }
            let last = self.store.last_discarded(origin);
            // It follows the broadcasts that are queued.
            let notice = Header::Discarded { origin, first: *first, last };
            if *first <= last && cx.send(id, Lane::Bulk, Payload::new(notice, Bytes::new())).is_ok() {
                *first = last + 1;
            }
            self.sync.next_round.is_some()
        });
    }

    /// Gives up the broadcasts `first..=last` of the member that reports them as discarded.
    pub(crate) fn on_discarded(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        origin: Origin,
        first: u64,
        last: u64,
    ) {
        if origin.member() == from {
            self.deliver_through(cx, origin, last);
            self.store.give_up(cx.now, origin, first, last);
            self.deliver(cx, origin);
        }
    }
}
