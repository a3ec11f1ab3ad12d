//! The steps that send and read messages.

use adapter_sim::Contact;
use adapter_sim::error::{Loss, SendError};
use adapter_sim::talk::{Dest, Stamp, SubscribeOptions, WhenFull};

use super::millis;
use super::process::{Number, Order, Process, Topic, kind, text};
use crate::history::{self, Item, Message, Reader};
use crate::plan::{self, How, REPLIES, Step, To};

pub(super) fn dest(to: Option<&To>, key: usize) -> Dest<'static> {
    match to {
        None => Dest::Any,
        Some(To::Named(name)) => Dest::named(name),
        Some(To::Owner) => Dest::owner(key as u64),
        Some(To::All) => Dest::All,
        Some(To::Matching) => Dest::matching(&|_| true),
        Some(To::AnyMatching) => Dest::any_matching(&|_| true),
        Some(To::Nearest) => Dest::Nearest(1_000),
        Some(To::NearestFew(count)) => Dest::Nearest(*count as usize),
    }
}

pub(super) fn options(inbox: &plan::Inbox) -> SubscribeOptions {
    let mut options = match inbox.when_full {
        None => SubscribeOptions::new(),
        Some(plan::WhenFull::DropOldest) => SubscribeOptions::new().when_full(WhenFull::DropOldest),
        Some(plan::WhenFull::DropNewest) => SubscribeOptions::new().when_full(WhenFull::DropNewest),
        Some(plan::WhenFull::Wait) => SubscribeOptions::new().when_full(WhenFull::Wait),
    };
    if inbox.max_messages > 0 {
        options = options.max_messages(inbox.max_messages as usize);
    }
    if inbox.max_bytes > 0 {
        options = options.max_bytes(inbox.max_bytes as usize);
    }
    options
}

impl<N: Number> Process<N> {
    pub(super) async fn send(&self, step: plan::Send) {
        for position in 0..step.count as usize {
            let mut name = step.topics[position % step.topics.len()].clone();
            let bytes = step.bytes.get(position % step.bytes.len().max(1)).copied().unwrap_or(0);
            let (process, how, began) = (self.id, step.how.clone(), self.now());
            let number = {
                let messages = &mut self.history().messages;
                if name.ends_with('/') {
                    name += &messages.len().to_string();
                }
                messages.push(Message {
                    process,
                    how,
                    waits: step.how.is_none() || step.waits && step.how != Some(How::Broadcast),
                    topic: name.clone(),
                    bytes,
                    began,
                    result: None,
                    receivers: 0,
                    is_joining: false,
                    known: vec![],
                });
                messages.len() - 1
            };
            let topic = Topic::<N>::named(name);
            let order = Order { is_call: false, number: N::of(number), text: text(bytes) };
            let result = match &step.how {
                None => self.handle.publish(&topic, &order).await,
                Some(How::Broadcast) => self.handle.broadcast(&topic, &order).map(|_| 1),
                Some(How::Tell(to)) if step.waits => {
                    let sent = self.handle.send(dest(to.as_ref(), number), &topic, &order);
                    sent.await
                }
                Some(How::Tell(to)) => self.handle.tell(dest(to.as_ref(), number), &topic, &order),
            };
            let result = result.map_err(|error| match error {
                SendError::Codec(_) | SendError::Ended(_) => panic!("{error}"),
                error => kind(error),
            });
            let (now, known) = (self.now(), self.known_subscribers(&topic));
            {
                let message = &mut self.history().messages[number];
                message.receivers = *result.as_ref().unwrap_or(&0);
                message.result = Some((now, result.map(drop)));
                message.is_joining = self.handle.contact() == Contact::Joining;
                message.known = known;
            }
            self.sleep(step.gap_ms).await;
        }
    }

    fn known_subscribers(&self, topic: &Topic<N>) -> Vec<String> {
        // Without a fault, the oracle knows whom the sender has to know.
        if self.world.plan.faults.is_empty() {
            return Vec::new();
        }
        let subscribers = self.handle.with(|talk, now| talk.subscribers(now, topic.id()));
        subscribers.into_iter().map(|member| self.name_of(member)).collect()
    }

    pub(super) fn subscribe(&self, step: plan::Subscribe) {
        let mut options = options(&step.inbox);
        if step.coalesce {
            options = options.coalesce();
        }
        if step.replay {
            options = options.replay();
        }
        let topic = Topic::<N>::named(&step.inbox.topic);
        let Some(mut subscription) = self.unless_leaving(self.handle.subscribe(&[&topic], options)) else {
            return;
        };
        let plan::Subscribe { busy_ms, read_ms, replies, .. } = step;
        // The run lasts until the reader has begun.
        self.handle.spawn(self.clone().take(Step::Sleep(busy_ms)));
        let this = self.clone();
        self.open_inbox(Reader::Subscriber(step), move |inbox| async move {
            this.sleep(busy_ms).await;
            while let Some(received) = subscription.receive().await {
                let from = this.name_of(received.from);
                let item = match received.value {
                    Ok(order) => Item::Message(order.number.position(), received.stamp.map(Stamp::get)),
                    Err(Loss::Missed { count, .. }) => Item::Missed { from, count },
                    Err(loss) => Item::Unreadable { from, why: loss.to_string() },
                };
                let (now, is_message) = (this.now(), matches!(item, Item::Message(..)));
                this.history().inboxes[inbox].items.push((now, item));
                this.sleep(if is_message { read_ms } else { 0 }).await;
                if replies && is_message {
                    this.send(plan::Send { topics: vec![REPLIES.into()], count: 1, ..Default::default() })
                        .await;
                }
            }
        });
    }

    /// Records an inbox, and runs its reader in a task until the time to close it.
    pub(super) fn open_inbox<R>(&self, reader: Reader, read: impl FnOnce(usize) -> R)
    where
        R: Future<Output = ()> + Send + 'static,
    {
        let (messages, flushes) = {
            let history = self.history();
            (history.messages.len(), history.flushes.len())
        };
        let (process, opened) = (self.id, self.now());
        let record =
            history::Inbox { process, reader, opened, messages, flushes, closed: None, items: vec![] };
        let close_ms = record.options().close_ms;
        let inbox = self.history().inboxes.len();
        self.history().inboxes.push(record);
        let (this, read) = (self.clone(), read(inbox));
        self.handle.spawn(async move {
            if close_ms == 0 {
                return read.await;
            }
            let _closed = this.handle.timeout(millis(close_ms), read).await;
            let now = this.now();
            let mut history = this.history();
            let (earlier, [own, ..]) = history.inboxes.split_at_mut(inbox) else {
                unreachable!("it was recorded")
            };
            own.closed = Some(now);
            // The handlers that a service has replaced do not return after it.
            for other in
                earlier.iter_mut().filter(|other| other.process == own.process && own.service().is_some())
            {
                let is_handler =
                    other.service().is_some_and(|serve| matches!(serve.way, None | Some(plan::Way::Stream)));
                if is_handler && other.options().topic == own.options().topic {
                    other.closed.get_or_insert(now);
                }
            }
        });
    }
}
