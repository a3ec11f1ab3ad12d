//! The members that were declared dead while this one broadcast. If one returns after those broadcasts have expired, no gap in the
//! numbers would show them, so their sender tells it.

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

impl Broadcasts {
    pub(crate) fn on_members_changed(&mut self, cx: &mut Context) {
        self.absent.0.retain(|&(id, origin), &mut (epoch, first)| {
            let state =
                cx.node.member_by_id(id).filter(|member| member.epoch() == epoch).map(|it| it.state());
            let last = self.store.last_discarded(origin);
            if state.is_some_and(|state| state <= State::Suspect) && first <= last {
                let _sent = cx.send(
                    id,
                    Lane::Bulk,
                    Payload::new(Header::Discarded { origin, first, last }, Bytes::new()),
                );
            }
            state == Some(State::Dead)
        });
        self.note_absent(cx);
        self.start_sync(cx);
    }

    /// Records the dead members, if this one has ever broadcast.
    pub(super) fn note_absent(&mut self, cx: &Context) {
        let (epoch, 1..) = self.numbering.last() else { return };
        let origin = Origin::new(cx.id, epoch);
        let first = self.store.last_discarded(origin) + 1;
        for member in cx.node.departed().filter(|member| member.state() == State::Dead) {
            self.absent.0.entry((member.name().id(), origin)).or_insert((member.epoch(), first));
        }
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
