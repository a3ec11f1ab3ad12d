//! Long messages: the limits of other members, and messages that exceed that of this one.

use bytes::Bytes;

use super::Talk;
use crate::call_error::{CallError, CallErrorKind};
use crate::header::{Header, Payload, Received};
use crate::inbox::{Audience, Source};
use crate::links::Lane;

impl Talk {
    /// Reports a message whose body was discarded: to its caller, or to its readers.
    pub(super) fn on_too_long(&mut self, received: &Received) {
        let Self { cx, calls, .. } = self;
        match received.header {
            Header::Ask { call, .. } => {
                let error = CallError::new(CallErrorKind::Busy, "it is longer than this member accepts");
                let _sent = cx.send(received.peer, Lane::Quick, Payload::error(call, &error));
            }
            Header::Response { call, .. } | Header::Part { call, .. } => {
                let error = CallError::refused("the response is longer than the caller accepts");
                let _sent =
                    cx.send(received.peer, Lane::Quick, Payload::new(Header::Cancel { call }, Bytes::new()));
                calls.on_error(cx, &Payload::error(call, &error).into_received(received.peer), call);
            }
            Header::Tell { topic, number, .. } => {
                let (to, number) = match received.unicast_seq_no() {
                    Some(number) => (Audience::One, number),
                    // A message to many members has no series. Its epoch of 0 could pass for a later process.
                    None if number.count == 0 => return,
                    None => (Audience::Subscribers, number),
                };
                let source = Source { from: received.from, topic, to };
                cx.on_first_seq_no(received, source, number);
                cx.on_last_seq_no(source, cx.position_of(received, number));
            }
            // The next message of its series shows the loss of a forwarded one.
            _ => {}
        }
    }
}
