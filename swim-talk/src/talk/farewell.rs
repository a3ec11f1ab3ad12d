//! Farewells: a member that leaves before its messages have arrived tells their readers how many there were.
//!
//! A farewell is a datagram, because the links are what has failed. So it can overtake messages that still arrive, and
//! the reader would drop those as late. It therefore waits until the links of its sender have ended or fallen silent.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use super::Talk;
use crate::header::{Header, Payload, Received};
use crate::links::Lane;

/// Time without a byte from the sender after which no further message is expected.
const SILENCE: Duration = Duration::from_secs(2);
/// Maximum number of farewells that wait.
const WAITING_MAX: usize = 1_024;
/// Number of bytes of a datagram that the node needs for itself.
const RESERVED: usize = 200;

/// Farewells that were received, by their sender: the time at which each is due, and its messages.
#[derive(Default)]
pub(super) struct Farewells(BTreeMap<MemberId, (Instant, Bytes)>);

impl Farewells {
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.0.values().map(|&(due, _)| due).min()
    }
}

impl Talk {
    /// Sends the first and last sequence numbers of as many series to a reader as fit one datagram.
    pub(super) fn send_farewell(&mut self, reader: MemberId) {
        let max = usize::from(self.cx.node.config().datagram_limit).saturating_sub(RESERVED);
        let mut datagram = Vec::from(Payload::new(Header::Farewell, Bytes::new()).encode());
        let header_len = datagram.len();
        for [first, last] in self.publisher.seq_nos(&self.cx, reader) {
            let both = postcard::to_allocvec(&(&*first.encode(), &*last.encode())).unwrap_or_default();
            if datagram.len() + both.len() <= max {
                datagram.extend(both);
            }
        }
        if datagram.len() > header_len {
            self.cx.node.send_payload(reader, &datagram);
        }
    }

    /// Handles the payload of a datagram. Returns `false` if it is not a farewell.
    pub(super) fn on_farewell(&mut self, from: MemberId, payload: &[u8]) -> bool {
        let Ok((Header::Farewell, body)) = postcard::take_from_bytes(payload) else { return false };
        if self.farewells.0.len() >= WAITING_MAX
            && let Some((other, (_, messages))) = self.farewells.0.pop_first()
        {
            self.apply_farewell(other, &messages);
        }
        self.farewells.0.insert(from, (self.cx.now + SILENCE, Bytes::copy_from_slice(body)));
        true
    }

    /// Applies the farewell of a member after one of its links has broken, unless messages can still arrive.
    pub(super) fn on_farewell_link_broken(&mut self, member: MemberId) {
        if !self.cx.links.has_link(member, Lane::Bulk)
            && let Some((_, messages)) = self.farewells.0.remove(&member)
        {
            self.apply_farewell(member, &messages);
        }
    }

    pub(super) fn apply_due_farewells(&mut self) {
        if self.farewells.0.is_empty() {
            return;
        }
        let now = self.cx.now;
        let mut due = Vec::new();
        self.farewells.0.retain(|&member, (at, messages)| {
            if *at <= now {
                *at = self.cx.links.last_received(member).map_or(now, |received| received + SILENCE);
            }
            if *at <= now {
                due.push((member, messages.clone()));
            }
            *at > now
        });
        for (member, messages) in due {
            self.apply_farewell(member, &messages);
        }
    }

    fn apply_farewell(&mut self, from: MemberId, mut messages: &[u8]) {
        while let Ok((message, rest)) = postcard::take_from_bytes::<&[u8]>(messages) {
            messages = rest;
            let received =
                Received::decode(from, message, |from, to| Bytes::copy_from_slice(&message[from..to]));
            if let Some(received) = received
                && let Header::FirstSeqNo { .. } | Header::LastSeqNo { .. } | Header::LastUnicastSeqNo { .. } =
                    received.header
            {
                self.on_received(received);
            }
        }
    }
}
