//! Subscriptions: messages of one type, from any member.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use futures_core::Stream;
use swim_core::{Instant, MemberId};
use swim_talk::internal::Deliveries;
use swim_talk::internal::TalkInternals as _;
use swim_talk::{
    Bytes, CodecError, Delivery, Format, InboxId, Loss, Postcard, Stamp, Talk, TopicId, TypedInbox,
};

use crate::handle::Handle;
use crate::state::Shared;

/// Interval at which a program that reads slowly confirms that it still does.
const CONFIRM_INTERVAL: Duration = Duration::from_secs(1);

/// An inbox of the machine. Dropping it closes the inbox.
pub(super) struct OpenInbox {
    pub(super) shared: Arc<Shared<Talk>>,
    pub(super) inbox: InboxId,
    pub(super) is_service: bool,
}

impl OpenInbox {
    /// Returns `None` after the end of this member, and after the backlog of a service that was replaced.
    pub(super) fn poll_next(
        &self,
        cx: &mut Context<'_>,
        is_replaced: Option<&AtomicBool>,
    ) -> Poll<Option<Delivery>> {
        let is_replaced = || is_replaced.is_some_and(|flag| flag.load(Ordering::Relaxed));
        let next = |talk: &mut Talk, now| match talk.next_delivery(now, self.inbox) {
            None if is_replaced() && !talk.has_backlog(self.inbox) => Some(None),
            delivery => delivery.map(Some),
        };
        self.shared.poll_next(self.inbox.number(), cx, next).map(Option::flatten)
    }
}

impl Drop for OpenInbox {
    fn drop(&mut self) {
        if self.is_service {
            self.shared.remove_service(self.inbox);
        }
        self.shared.while_lent(|talk, now| talk.close(now, self.inbox));
        self.shared.stop_waiting(self.inbox.number());
    }
}

/// A stream of messages of one type, in the order of their arrival. Dropping it ends the subscription.
#[must_use = "dropping it ends the subscription"]
pub struct Subscription<Q, F = Postcard> {
    open: OpenInbox,
    /// Messages that were taken from the machine together, so that it is locked once for all of them.
    taken: Deliveries,
    taken_at: Instant,
    typed: TypedInbox<Q, F>,
}

/// An item of a [`Subscription`]: a message, or a report of lost messages.
///
/// With an adapter, match on this enum to detect lost messages.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TypedDelivery<Q> {
    /// A message.
    Message {
        /// The sender.
        from: MemberId,
        /// A subscribed topic, or one [below](TopicId::is_under) it.
        topic: TopicId,
        /// Its name; see [`Message::topic_name`](swim_talk::Message::topic_name).
        topic_name: Option<Arc<str>>,
        /// The message.
        value: Q,
    },
    /// Messages of a sender were lost at this position.
    Missed {
        /// The sender.
        from: MemberId,
        /// The topic.
        topic: TopicId,
        /// Its name; see [`Message::topic_name`](swim_talk::Message::topic_name).
        topic_name: Option<Arc<str>>,
        /// Number of lost messages.
        count: u64,
    },
    /// A message could not be decoded.
    Unreadable {
        /// The sender.
        from: MemberId,
        /// The name of its topic; see [`Message::topic_name`](swim_talk::Message::topic_name).
        topic_name: Option<Arc<str>>,
        /// The reason.
        error: CodecError,
    },
}

/// A message with its metadata, as returned by [`Subscription::receive`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Received<Q> {
    /// The sender.
    pub from: MemberId,
    /// Whether the sender was authenticated: see [`Message::is_proven`](swim_talk::Message::is_proven).
    pub is_proven: bool,
    /// A subscribed topic, or one [below](TopicId::is_under) it.
    pub topic: TopicId,
    /// Its name; see [`Message::topic_name`](swim_talk::Message::topic_name).
    pub topic_name: Option<Arc<str>>,
    /// The time of a broadcast. All members that sort broadcasts by stamp and sender get the same order.
    pub stamp: Option<Stamp>,
    /// The message, or why it was lost. [`TypedDelivery`] reports the same losses, without the metadata.
    pub value: Result<Q, Loss>,
}

impl<Q> Received<Q> {
    fn into_delivery(self) -> TypedDelivery<Q> {
        let Self { from, topic, topic_name, value, .. } = self;
        match value {
            Ok(value) => TypedDelivery::Message { from, topic, topic_name, value },
            Err(Loss::Missed { count, .. }) => TypedDelivery::Missed { from, topic, topic_name, count },
            Err(Loss::Unreadable { error, .. }) => TypedDelivery::Unreadable { from, topic_name, error },
            Err(other) => TypedDelivery::Unreadable { from, topic_name, error: CodecError::new(&other) },
        }
    }
}

impl<Q, F> Subscription<Q, F> {
    pub(super) fn new(handle: &Handle<Talk>, typed: TypedInbox<Q, F>) -> Self {
        Self {
            open: OpenInbox { shared: Arc::clone(handle.shared()), inbox: typed.id(), is_service: false },
            taken: Deliveries::default(),
            taken_at: Instant::ZERO,
            typed,
        }
    }
}

impl<Q, F: Format<Q>> Subscription<Q, F> {
    /// Returns the next message, or `None` after the end of this member. Cancel safe.
    pub async fn next(&mut self) -> Option<TypedDelivery<Q>> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Like [`next`](Self::next), but also returns the [`Stamp`] of a broadcast.
    pub async fn receive(&mut self) -> Option<Received<Q>> {
        poll_fn(|cx| self.poll_with(cx, |received| received)).await
    }

    /// Like [`poll_item`](Self::poll_item), but yields once the task has spent its budget.
    #[inline]
    fn poll_with<T>(
        &mut self,
        cx: &mut Context<'_>,
        convert: impl FnOnce(Received<Q>) -> T,
    ) -> Poll<Option<T>> {
        ready!(self.open.shared.budget.poll_available(cx, self.open.inbox.number()));
        let item = ready!(self.poll_item(cx, convert));
        self.open.shared.budget.spend();
        Poll::Ready(item)
    }

    /// Polls for the next item, and converts it while the machine is not locked.
    #[inline]
    fn poll_item<T>(&mut self, cx: &Context<'_>, convert: impl FnOnce(Received<Q>) -> T) -> Poll<Option<T>> {
        let Self { open: OpenInbox { shared, inbox, .. }, taken, taken_at, typed } = self;
        if taken.is_empty() {
            // After the end of this member nothing is taken, so the result below is `None`.
            ready!(shared.poll_machine(inbox.number(), cx, |talk, now| {
                *taken_at = now;
                talk.take_deliveries(now, *inbox, taken);
                (!taken.is_empty()).then_some(())
            }));
        } else {
            let now = shared.clock.now();
            if now.since(*taken_at) > CONFIRM_INTERVAL {
                *taken_at = now;
                shared.while_running(|talk, now| talk.confirm_reading(now, *inbox));
            }
        }
        Poll::Ready(taken.next_with(|delivery, body| convert(Self::decode(shared, typed, delivery, body))))
    }

    #[inline]
    fn decode(
        shared: &Shared<Talk>,
        inbox: &TypedInbox<Q, F>,
        delivery: &Delivery,
        body: Bytes,
    ) -> Received<Q> {
        let lost = |from, topic, topic_name, loss| Received {
            from,
            is_proven: false,
            topic,
            topic_name,
            stamp: None,
            value: Err(loss),
        };
        match delivery {
            Delivery::Message(message) => Received {
                value: inbox.decode(message, body).map_err(|error| {
                    shared
                        .while_running(|talk, _| talk.report_unreadable(inbox.id(), message.from(), &error));
                    Loss::Unreadable {
                        from: message.from(),
                        topic: message.topic(),
                        topic_name: message.topic_name().cloned(),
                        error,
                    }
                }),
                from: message.from(),
                is_proven: message.is_proven(),
                topic: message.topic(),
                topic_name: message.topic_name().cloned(),
                stamp: message.stamp(),
            },
            Delivery::Lost(
                loss @ (Loss::Missed { from, topic, topic_name, .. }
                | Loss::Unreadable { from, topic, topic_name, .. }),
            ) => lost(*from, *topic, topic_name.clone(), loss.clone()),
            other => {
                let error = CodecError::new(&format_args!("this version does not support {other:?}"));
                let (from, topic) = (MemberId::from_bytes([0; 8]), TopicId::from_raw(0));
                lost(from, topic, None, Loss::Unreadable { from, topic, topic_name: None, error })
            }
        }
    }

    /// Returns the next message without waiting. Returns `None` also after the end of this member.
    pub fn try_next(&mut self) -> Option<TypedDelivery<Q>> {
        match self.poll_item(&Context::from_waker(Waker::noop()), Received::into_delivery) {
            Poll::Ready(delivery) => delivery,
            Poll::Pending => None,
        }
    }
}

impl<Q, F: Format<Q>> Stream for Subscription<Q, F> {
    type Item = TypedDelivery<Q>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_with(cx, Received::into_delivery)
    }
}

impl<Q, F> fmt::Debug for Subscription<Q, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Subscription").field(&self.open.inbox).finish()
    }
}
