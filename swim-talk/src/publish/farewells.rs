//! The datagrams of a [farewell](crate::links). They share a full link with the messages, and a member drops the first one from a sender
//! that it has not challenged yet. So each is sent several times, and has an id by which its receiver skips the copies.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::MemberId;
use swim_core::internal::NodeInternals as _;

use super::Publisher;
use crate::context::Context;
use crate::header::Header;
use crate::payload::Payload;

const COPIES: u8 = 3;
/// Number of received ids that are remembered.
const SEEN_MAX: usize = 1_024;

#[derive(Default)]
pub(super) struct Farewells {
    /// With the number of copies that were sent.
    unsent: Vec<(MemberId, Bytes, u8)>,
    seen: VecDeque<u64>,
}

impl Farewells {
    /// Packs encoded entries into as few datagrams as they fit.
    pub(super) fn add(&mut self, cx: &mut Context, to: MemberId, entries: Vec<Vec<u8>>) {
        let (room, mut entries) = (cx.datagram_room(), entries.into_iter().peekable());
        while let Some(mut body) = entries.next() {
            while let Some(entry) = entries.next_if(|entry| body.len() + entry.len() <= room) {
                body.extend(entry);
            }
            let header = Header::Farewell { id: cx.node.random(), session: cx.links.name_of_session(to) };
            self.unsent.push((to, Payload::new(header, body.into()).encode(), 0));
        }
    }
}

impl Publisher {
    /// Sends the next copy of each.
    pub(super) fn send_farewells(&mut self, cx: &mut Context) {
        self.farewells.unsent.retain_mut(|(to, datagram, sent)| {
            cx.node.send_payload(*to, datagram);
            *sent += 1;
            *sent < COPIES
        });
        if !self.farewells.unsent.is_empty() {
            self.schedule_retry(cx.now);
        }
    }

    pub(crate) fn on_farewell(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        id: u64,
        session: (u64, u64),
        body: &[u8],
    ) {
        let seen = &mut self.farewells.seen;
        if !seen.contains(&id) {
            seen.truncate(SEEN_MAX - 1);
            seen.push_front(id);
            cx.links.on_farewell(from, session, body);
        }
    }
}
