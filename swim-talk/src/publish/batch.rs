//! Short messages that directly follow one with the same subject and receivers form a [`Batch`]. It is routed once, encoded once, and
//! queued once for each receiver. A lone message never waits for one.

use swim_core::MemberId;

use super::{Outgoing, Plan, Publisher, Route};
use crate::context::Context;
use crate::links::Room;
use crate::payload::Payload;
use crate::topic::TopicId;

/// Maximum length of a batch, in bytes: a quarter of a frame, which is written early if the batch does not fit. A program that keeps
/// one of its messages keeps the whole buffer.
const BYTES_MAX: usize = 16 * 1024;
/// Maximum number of messages in a batch: fewer than a program takes from its inbox at once.
const COUNT_MAX: usize = 63;
/// Maximum length of a message in a batch, in bytes.
const BODY_MAX: usize = BYTES_MAX / 4;

/// Messages without another command or input between them.
pub(super) struct Batch {
    /// The one receiver; `None` for all.
    to: Option<MemberId>,
    topic: TopicId,
    plan: Plan,
    is_local: bool,
}

impl Publisher {
    /// Lets further messages follow the one that was just [sent](Self::send) with this plan.
    pub(crate) fn start_batch(&mut self, to: Option<MemberId>, topic: &TopicId, plan: Plan) {
        self.batch = Some(Batch { to, topic: *topic, is_local: plan.is_local(), plan });
    }

    /// Adds a message to the batch, and returns the number of its receivers. Returns `None` if it has to be sent alone.
    #[inline]
    pub(crate) fn extend_batch(
        &mut self,
        cx: &mut Context,
        to: Option<MemberId>,
        message: Outgoing<'_>,
    ) -> Option<usize> {
        let Outgoing { topic, intent, body, .. } = message;
        let batch = self
            .batch
            .as_ref()
            .filter(|it| it.to == to && it.plan.intent == intent && it.topic.is_same(topic))?;
        if body.len() > BODY_MAX || batch.is_local && cx.inboxes.pauses(cx.id, topic) {
            return None;
        } else if self.run.len() == COUNT_MAX || self.run.encoded_len() + body.len() > BYTES_MAX {
            self.renew_batch(cx);
        }
        let batch = self.batch.as_ref()?;
        if batch.is_local {
            batch.plan.deliver_locally(cx, body);
        }
        self.run.push(body);
        Some(batch.plan.reached)
    }

    /// Queues a full batch, and keeps its plan while all queues have room.
    #[inline(never)]
    fn renew_batch(&mut self, cx: &mut Context) {
        let Some(batch) = self.batch.take() else { return };
        self.queue_run(cx, &batch.plan);
        let has_room = |&(member, route): &(MemberId, Route)| match route {
            Route::Queue(stream) => {
                cx.links.room(cx.now, member, stream, Some(&batch.topic), BYTES_MAX) == Room::Free
            }
            Route::Local | Route::Gap(_) => true,
        };
        if batch.plan.routes.iter().all(has_room) {
            self.batch = Some(batch);
        }
    }

    /// Returns whether a batch has messages that are not queued yet.
    pub(crate) fn has_output(&self) -> bool {
        self.run.len() > 0
    }

    /// Queues the messages of the batch.
    #[inline]
    pub(crate) fn end_batch(&mut self, cx: &mut Context) {
        // Inlined, because each command and input checks this.
        if self.batch.is_some() {
            self.close_batch(cx);
        }
    }

    #[inline(never)]
    fn close_batch(&mut self, cx: &mut Context) {
        if !self.has_output() {
            self.batch = None;
        } else if let Some(batch) = self.batch.take() {
            self.queue_run(cx, &batch.plan);
        }
    }

    #[inline(never)]
    fn queue_run(&mut self, cx: &mut Context, plan: &Plan) {
        let run = self.run.finish();
        self.queue(cx, plan, || Payload::batch(plan.subject.clone(), plan.intent, run));
    }
}
