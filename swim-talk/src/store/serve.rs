//! Responses to the requests of `fetch`, in parts, as fast as the callers read them.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use crate::context::Context;
use crate::message::RequestId;
use crate::responder::{RawResponse, ResponseError};
use crate::store::Services;
use crate::store::copies::Copies;
use crate::store::replica::Update;
use crate::store::wire::{Part, Request};

/// Approximate size of a part of a response, in bytes.
const PART_SIZE: usize = 256 << 10;
/// Delay before a part that did not fit the send queue is tried again.
const SEND_RETRY: Duration = Duration::from_millis(10);

#[derive(Default)]
pub(super) struct Server {
    open: Vec<Response>,
    retry: Option<Instant>,
}

budgets!(Server { returns: [open, retry], stays: [] });

struct Response {
    request: RequestId,
    /// The state at the time of the request, so that all parts belong together. The values are shared, not copied.
    updates: VecDeque<(MemberId, Update)>,

    /// Number of changes of the first update that were sent.
    sent: usize,
    /// A part that did not fit the queue.
    unsent: Option<Bytes>,
}

enum Progress {
    /// The caller has no credit. Its next message continues the response.
    NoCredit,
    /// The send queue is full, which no message reports.
    QueueFull,
    /// The response is complete, or the caller is gone.
    Ended,
}

impl Server {
    pub(super) fn accept(&mut self, cx: &Context, id: RequestId, request: &Request, copies: &Copies) {
        let mut updates = copies.updates_for(cx, request);
        // Live members first.
        updates.sort_by_key(|(owner, _)| !cx.is_live(*owner));
        self.open.push(Response { request: id, updates: updates.into(), sent: 0, unsent: None });
    }

    /// Sends as much as the callers accept.
    pub(super) fn send(&mut self, services: &mut Services<'_>, copies: &Copies) {
        self.retry = None;
        self.open.retain_mut(|response| match response.send(services, copies) {
            Progress::NoCredit => true,
            Progress::QueueFull => {
                self.retry = Some(services.cx.now + SEND_RETRY);
                true
            }
            Progress::Ended => false,
        });
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.retry
    }
}

impl Response {
    fn send(&mut self, services: &mut Services<'_>, copies: &Copies) -> Progress {
        let Services { cx, responder, .. } = services;
        while responder.has_room(self.request) {
            let body = self.unsent.take().or_else(|| self.next_part(cx, copies));
            let response = match &body {
                Some(body) => RawResponse::Part(body.clone()),
                None => RawResponse::End,
            };
            match responder.answer(cx, self.request, response) {
                Ok(()) if body.is_some() => {}
                Err(ResponseError::Full) => {
                    self.unsent = body;
                    return Progress::QueueFull;
                }
                Ok(()) | Err(_) => return Progress::Ended,
            }
        }
        Progress::NoCredit
    }

    fn next_part(&mut self, cx: &Context, copies: &Copies) -> Option<Bytes> {
        let (owner, update) = self.updates.front()?;
        let unsent = update.changes.get(self.sent..)?;
        let max = PART_SIZE.min(cx.config.max_message / 2);
        let mut count = 0;
        let mut size = 0;
        for change in unsent {
            size += change.encoded_len();
            // A part has at least one change, however long.
            if size > max && count > 0 {
                break;
            }
            count += 1;
        }
        let (changes, rest) = unsent.split_at(count);
        let mut provenance = copies.provenance(cx.now, *owner);
        match copies.version(*owner) {
            Some(version) if version.run == update.to.run => {}
            // The owner has restarted since the request, so the epoch is not that of these values.
            Some(_) | None => provenance.epoch = None,
        }
        let part = Part::encode(
            cx.now,
            (*owner, copies.name(*owner).filter(|_| *owner != cx.id), provenance),
            (update.from, update.to),
            rest.is_empty(),
            changes,
        );
        self.sent += count;
        if rest.is_empty() {
            self.updates.pop_front();
            self.sent = 0;
        }
        Some(part)
    }
}
