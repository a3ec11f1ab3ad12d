//! Publishes the messages of a channel in our cluster, and queues them while a subscriber applies backpressure.
//!
//! The connection cannot wait instead, because it also carries other channels, and replies that the subscriber may need.

use std::collections::VecDeque;
use std::sync::Arc;

use smol::future::yield_now;
use swim_talk::{Bytes, Raw, SendError, Topic};

use crate::adapter::Handle;
use crate::losses::Loss;
use crate::sync::Mutex;
use crate::tasks;

/// Maximum size of the queue in bytes: four messages of the maximum size.
const QUEUED_MAX: usize = 64 << 20;
/// Approximate memory of a queued message besides its body, in bytes.
const OVERHEAD: usize = 64;

pub(super) struct Publisher {
    ours: Handle,
    topic: Topic<Bytes, Bytes, Raw>,
    queue: Mutex<Queue>,
}

/// A task publishes these messages for as long as there are any.
#[derive(Default)]
struct Queue {
    bodies: VecDeque<Bytes>,
    bytes: usize,
}

impl Publisher {
    pub(super) fn new(ours: &Handle, topic: &str) -> Arc<Self> {
        Arc::new(Self { ours: ours.clone(), topic: Topic::named(topic), queue: Mutex::default() })
    }

    /// Publishes a message, or queues it. Counts it as lost if the queue is full.
    pub(super) fn publish(self: &Arc<Self>, body: &[u8]) {
        let body = Bytes::copy_from_slice(body);
        let mut queue = self.queue.lock();
        let is_first = queue.bodies.is_empty();
        if is_first {
            // Not in the task, so that the messages of all channels stay in order while nobody waits.
            let topic = &self.topic;
            match self.ours.with(|talk, now| talk.publish(now, topic.id(), topic.as_str(), body.clone())) {
                Ok(_) => return,
                Err(SendError::Full) => {}
                Err(_) => return Loss::Internal.add(1),
            }
        }
        if queue.bytes + body.len() + OVERHEAD > QUEUED_MAX {
            return Loss::Internal.add(1);
        }
        queue.bytes += body.len() + OVERHEAD;
        queue.bodies.push_back(body.clone());
        if is_first {
            tasks::spawn(Arc::clone(self).drain(body)).detach();
        }
    }

    /// Publishes the queued messages, beginning with the first one. Each stays in the queue until it is sent.
    async fn drain(self: Arc<Self>, mut body: Bytes) {
        loop {
            if self.ours.publish(&self.topic, &body).await.is_err() {
                Loss::Internal.add(1);
            }
            // The bridge subscribes to this topic, too, and a task of this thread has to empty that inbox.
            yield_now().await;
            let mut queue = self.queue.lock();
            queue.bodies.pop_front();
            queue.bytes -= body.len() + OVERHEAD;
            let Some(next) = queue.bodies.front() else { return };
            body = next.clone();
        }
    }
}

#[cfg(test)]
mod tests {
    use smol::future::{block_on, zip};
    use swim_core::Keyring;
    use swim_talk::SubscribeOptions;

    use super::*;
    use crate::bridge::tests::{member, soon};

    #[test]
    fn a_slow_subscriber_gets_each_message_in_order_with_its_topic() {
        tasks::start().expect("a thread");
        let ours = member();
        let prefix: Topic<Bytes, Bytes, Raw> = Topic::new("yoton/");
        let mut messages = ours.subscribe(&[&prefix], SubscribeOptions::new()).expect("a subscription");
        let publisher = Publisher::new(&ours, "yoton/chat.bin");
        for number in 0..200 {
            publisher.publish(&vec![number; 100_000]);
        }
        assert!(!publisher.queue.lock().bodies.is_empty(), "the subscriber applies backpressure");
        for number in 0..200 {
            let message = block_on(soon(messages.receive())).expect("a message");
            assert_eq!(message.topic_name.as_deref(), Some("yoton/chat.bin"));
            assert_eq!(message.value.ok().map(|body| body[0]), Some(number));
        }
    }

    #[test]
    fn a_long_queue_does_not_overflow_the_inbox_of_the_bridge() {
        // A node in its own thread, which is the default.
        let node = adapter_std::talk::member_for_tasks("tests", "bridge", Keyring::plain());
        let (ours, _) = node.bind("127.0.0.1:0").spawn().expect("a member");
        let publisher = Publisher::new(&ours, "yoton/chat.bin");
        let mut own = ours.subscribe(&[&publisher.topic], SubscribeOptions::new()).expect("a subscription");
        let body = Bytes::from(vec![0; 100_000]);
        *publisher.queue.lock() =
            Queue { bodies: vec![body.clone(); 400].into(), bytes: 400 * (body.len() + OVERHEAD) };
        let read = async {
            for _ in 0..400 {
                assert_eq!(own.receive().await.expect("a message").value.err(), None);
            }
        };
        block_on(soon(zip(publisher.drain(body), read)));
    }
}
