//! Short messages that are published directly after each other form a [`Burst`], which is encoded once and queued once
//! for each subscriber.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::unconfirmed::Readers;
use super::{Publisher, SeriesKey};
use crate::context::Context;
use crate::header::{HEADER_MAX, Header, Intent, Payload, SeqNo, decode_topics};
use crate::links::Lane;
use crate::subscriptions::{Receiver, Receivers};
use crate::topic::{TopicId, TopicKey};

/// Maximum number of bytes that a burst counts: a quarter of a frame, which is written early if the burst does not fit.
const BURST_MAX: usize = 16 * 1024;
/// Number of bytes that a message of a burst counts besides its body and ids: at least as many as in a window or a
/// queue.
const BURST_OVERHEAD: usize = HEADER_MAX;

/// Messages on one topic without another command or input between them.
#[derive(Default)]
pub(super) enum Burst {
    #[default]
    None,
    /// This message was just queued, and others may follow.
    Possible(TopicId, Intent, Payload),
    Open(OpenBurst),
}

/// A burst whose subscribers need no more than a copy on their link: no forwarder or first number.
pub(super) struct OpenBurst {
    topic: TopicId,
    intent: Intent,
    /// Encoded parent topics.
    parents: Bytes,
    receivers: Arc<Receivers>,
    /// Whether this member is one of the receivers. It gets each message at once.
    is_subscriber: bool,
    /// Sequence number of the last message.
    last: SeqNo,
    /// Number of bytes that fit the queue and the window of each receiver.
    room: usize,
}

impl Publisher {
    /// Lets the next messages on a topic follow this one, which was just [published](Self::publish), in a burst.
    pub(crate) fn start_burst(&mut self, topic: TopicId, intent: Intent, first: Payload) {
        self.burst = Burst::Possible(topic, intent, first);
    }

    /// Adds a message to the burst, and returns the number of subscribers. Returns `None` if it has to be
    /// [published](Self::publish) alone.
    pub(crate) fn extend_burst(
        &mut self,
        cx: &mut Context,
        topic: &TopicId,
        intent: Intent,
        body: &Bytes,
    ) -> Option<usize> {
        let is_same = |other: &TopicId, its_intent: Intent| {
            other == topic && its_intent == intent && other.parents() == topic.parents()
        };
        if let Burst::Possible(other, its_intent, first) = &self.burst
            && is_same(other, *its_intent)
            && body.len() < BURST_MAX
        {
            self.burst = Burst::Open(self.open_burst(cx, topic, intent, &first.clone())?);
        }
        let Burst::Open(burst) = &mut self.burst else { return None };
        let size = BURST_OVERHEAD + burst.parents.len() + body.len();
        if size > burst.room || !is_same(&burst.topic, burst.intent) {
            return None;
        }
        self.run.push(self.prefix.advance()?, body);
        burst.last.count += 1;
        burst.room -= size;
        self.windows.record(topic.raw(), burst.last.count, body.len());
        if burst.is_subscriber {
            let parents: Vec<TopicKey> = decode_topics(&burst.parents).collect();
            let payload = Payload::to_subscribers(topic.raw(), &parents, burst.last, body.clone());
            cx.on_tell(payload.into_received(cx.id));
        }
        Some(burst.receivers.members.len())
    }

    fn open_burst(
        &mut self,
        cx: &mut Context,
        topic: &TopicId,
        intent: Intent,
        first: &Payload,
    ) -> Option<OpenBurst> {
        let Header::Tell { number: last, .. } = first.header else { return None };
        let series = self.series.get(&SeriesKey { topic: topic.raw(), to: None })?;
        let receivers = Arc::clone(cx.subscriptions.receivers(&cx.node, cx.now, topic));
        let is_current = series.version == Some(cx.node.version())
            && series.last == last.count
            && Arc::ptr_eq(series.receivers.as_ref()?, &receivers);
        // A member that leaves would take its links for idle.
        if !is_current || !cx.is_running() {
            return None;
        }
        let is_direct = receivers.members.len() <= cx.config.max_direct;
        let mut room = BURST_MAX.min(self.windows.room(topic.raw()));
        let mut is_subscriber = false;
        for &Receiver { id, backpressure, .. } in &receivers.members {
            if !(is_direct || backpressure) || self.unconfirmed.contains_key(&Readers::One(id)) {
                return None;
            } else if id == cx.id {
                is_subscriber = true;
            } else {
                room = room.min(cx.links.lanes.room_on_link(
                    (id, Lane::Bulk),
                    topic.raw(),
                    receivers.members.len(),
                )?);
            }
        }
        let [header, ids, _] = first.encoded_parts();
        self.prefix.reset(&first.header, &[header, ids]);
        Some(OpenBurst {
            topic: *topic,
            intent,
            parents: first.ids.clone(),
            receivers,
            is_subscriber,
            last,
            room,
        })
    }

    /// Returns whether a burst has messages that are not queued yet.
    pub(crate) fn has_output(&self) -> bool {
        self.run.len() > 0
    }

    /// Queues the messages of the burst.
    #[inline]
    pub(crate) fn end_burst(&mut self, cx: &mut Context) {
        // Inlined, because each command and input checks this.
        if !matches!(self.burst, Burst::None) {
            self.queue_burst(cx);
        }
    }

    #[inline(never)]
    fn queue_burst(&mut self, cx: &mut Context) {
        let Burst::Open(OpenBurst { topic, receivers, last, .. }) = core::mem::take(&mut self.burst) else {
            return;
        };
        if let Some(series) = self.series.get_mut(&SeriesKey { topic: topic.raw(), to: None }) {
            series.last = last.count;
            series.last_sent = cx.now;
        }
        if self.has_output() {
            let run = self.run.finish();
            for receiver in receivers.members.iter().filter(|receiver| receiver.id != cx.id) {
                cx.links.push_run(&mut cx.stats, (receiver.id, Lane::Bulk), topic.raw(), run.clone());
            }
        }
    }
}
