//! Farewells: a member that leaves before its messages have arrived tells their readers how many there were.
//!
//! A farewell is a datagram, because the links are what has failed. So it can [overtake](super::overtaking) messages.

use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::MemberId;
use swim_core::internal::NodeInternals as _;

use super::Talk;
use super::overtaking::Route;
use crate::header::{Header, Payload, Received};

/// Number of bytes of a datagram that the node needs for itself.
const RESERVED: usize = 200;

impl Talk {
    /// Sends the first and last sequence numbers of as many series to a reader as fit so many datagrams.
    pub(super) fn send_farewell(&mut self, reader: MemberId, mut datagrams: usize) {
        let max = usize::from(self.cx.node.config().datagram_limit).saturating_sub(RESERVED);
        let mut datagram = Vec::from(Payload::new(Header::Farewell, Bytes::new()).encode());
        let header_len = datagram.len();
        for [first, last] in self.publisher.seq_nos(&self.cx, reader) {
            let both = postcard::to_vec(&(&*first.encode(), &*last.encode())).unwrap_or_default();
            if datagram.len() + both.len() > max && datagram.len() > header_len && datagrams > 1 {
                self.cx.node.send_payload(reader, &datagram);
                datagram.truncate(header_len);
                datagrams -= 1;
            }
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
        let Ok((Header::Farewell, mut messages)) = postcard::take_from_bytes(payload) else { return false };
        while let Ok((message, rest)) = postcard::take_from_bytes::<&[u8]>(messages) {
            messages = rest;
            let slice = |from, to| Bytes::copy_from_slice(&message[from..to]);
            let Some(received) = Received::decode(from, message, slice) else { continue };
            match received.header {
                Header::FirstSeqNo { .. } => self.on_received(received),
                Header::Forward { .. } => {
                    if let Some(last) = received.unwrap_forwarded(*from.as_bytes()) {
                        self.hold_last_seq_no(&last, Route::Forwarded { not_by: None });
                    }
                }
                _ => self.hold_last_seq_no(&received, Route::Direct),
            }
        }
        true
    }
}
