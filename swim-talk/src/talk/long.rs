//! Messages that exceed the [`max_message`](crate::TalkConfig::max_message) of this member.

use bytes::Bytes;

use super::Talk;
use crate::call_error::{CallError, CallErrorKind};
use crate::header::{Ask, Header};
use crate::links::Lane;
use crate::loss_cause::LossCause;
use crate::payload::{Payload, Received};

impl Talk {
    /// Reports a message whose body was discarded: to its caller, or to its readers and its sender.
    pub(super) fn on_too_long(&mut self, received: Received) {
        let (Self { cx, calls, .. }, from) = (&mut *self, received.from);
        match received.header {
            Header::Ask(Ask { call, .. }) => {
                let error = CallError::new(CallErrorKind::Busy, "it is longer than this member accepts");
                let _sent = cx.send(from, Lane::Quick, Payload::error(call, &error));
            }
            Header::Response { call, .. } | Header::Part { call, .. } => {
                let error = CallError::refused("the response is longer than the caller accepts");
                let _sent = cx.send(from, Lane::Quick, Payload::new(Header::Cancel { call }, Bytes::new()));
                calls.on_error(cx, &Payload::error(call, &error).into_received(from), call);
            }
            Header::Tell { intent, .. } => {
                cx.report_dropped(from, 1, LossCause::TooLong);
                self.on_gap(received, intent, 1, LossCause::TooLong);
            }
            // A fetch repairs broadcasts and key-values.
            _ => {}
        }
    }
}
