//! Request, state and sync channels.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use interop::yoton::{Object, Objects, Package};
use smol::Timer;
use smol::channel::{self, Receiver, Sender};
use swim_core::Node;
use swim_talk::{CallError, CallErrorKind, Request, TopicId};

use super::YotonBridge;
use super::network::Network;
use crate::adapter::Handle;
use crate::bridge;
use crate::clock::Clock;
use crate::sync::Mutex;
use crate::tasks::within;

/// Bit in the number of a request that marks the negotiation about it. A request is offered to all repliers, and sent
/// to the first one that is free.
const OFFER: u64 = 1 << 63;
/// Interval for repeating an offer until a replier is free.
const OFFER_INTERVAL: Duration = Duration::from_millis(500);
/// Time for members to respond to a context.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of pending requests of members.
const CALLS_MAX: usize = 1024;
/// First element of the reply if the method of a replier has failed. The reason follows.
const ERROR: &str = "yoton_ERROR_HANDLING_REQUEST";

/// Pending requests of members, by number.
#[derive(Default)]
pub(super) struct PendingCalls {
    last: AtomicU64,
    calls: Mutex<BTreeMap<u64, Sender<Reply>>>,
}

/// Message of a replier, with its context.
enum Reply {
    /// The replier is free.
    Free(u64),
    Result(u64, Vec<u8>),
}

impl PendingCalls {
    pub(super) fn handle_reply(&self, package: &Package, body: Vec<u8>) {
        let reply = match body == b"req!" && package.regarding >= OFFER {
            true => Reply::Free(package.source),
            false => Reply::Result(package.source, body),
        };
        if let Some(call) = self.calls.lock().get(&(package.regarding & !OFFER)) {
            // Fails if more repliers are free than fit into the queue.
            let _superfluous = call.try_send(reply);
        }
    }
}

impl YotonBridge {
    /// Forwards a request of a member to a context.
    pub(super) async fn ask_contexts(self: Arc<Self>, slot: u64, request: Request, body: Vec<u8>) {
        let number = self.calls.last.fetch_add(1, Ordering::Relaxed) + 1;
        let (sender, replies) = channel::bounded(64);
        let is_full = {
            let mut calls = self.calls.calls.lock();
            calls.insert(number, sender);
            calls.len() > CALLS_MAX
        };
        let result = match is_full {
            true => Err(CallErrorKind::Busy.into()),
            false => {
                let time_left = request.time_left(self.ours.now());
                let result = within(Some(time_left), self.call(slot, number, &body, &replies)).await;
                result.unwrap_or_else(|| Err(CallErrorKind::TimedOut.into()))
            }
        };
        self.calls.calls.lock().remove(&number);
        self.network.send(slot, 0, number | OFFER, b"req-");
        bridge::respond(&self.ours, request.id(), result);
    }

    async fn call(
        &self,
        slot: u64,
        number: u64,
        body: &[u8],
        replies: &Receiver<Reply>,
    ) -> Result<Vec<u8>, CallError> {
        let replier = loop {
            self.network.send(slot, 0, number | OFFER, b"req?");
            if let Some(Ok(Reply::Free(replier))) = within(Some(OFFER_INTERVAL), replies.recv()).await {
                break replier;
            }
        };
        self.network.send(slot, replier, number, body);
        // Withdraws the offer, so that the other repliers are free for other requests.
        self.network.send(slot, 0, number | OFFER, b"req-");
        while let Ok(reply) = replies.recv().await {
            match reply {
                Reply::Result(from, body) if from == replier => return decode_result(body),
                _ => {}
            }
        }
        Err(CallErrorKind::Lost.into())
    }

    /// Forwards a request of a context to a member.
    pub(super) async fn answer_context(
        self: Arc<Self>,
        package: Package,
        topic: TopicId,
        reply_slot: u64,
        body: Vec<u8>,
    ) {
        let Package { source, regarding, .. } = package;
        if regarding >= OFFER {
            if body == b"req?" {
                self.network.send(reply_slot, source, regarding, b"req!");
            }
            return;
        }
        let result = bridge::request(&self.ours, topic, &body, TIMEOUT).await;
        let reply = result.unwrap_or_else(|fault| encode_error(&fault.to_string()));
        self.network.send(reply_slot, source, regarding, &reply);
    }
}

fn encode_error(why: &str) -> Vec<u8> {
    let reason = Objects::encode(&[Object::Text(ERROR), Object::Text(why)]);
    Objects::encode(&[Object::Tuple(Objects::read(&reason).unwrap_or_default())])
}

fn decode_result(body: Vec<u8>) -> Result<Vec<u8>, CallError> {
    if let Some(Object::Tuple(mut parts)) = Object::read(&body)
        && let (Some(Object::Text(ERROR)), Some(Object::Text(why)), None) =
            (parts.next(), parts.next(), parts.next())
    {
        return Err(CallError::refused(why));
    }
    Ok(body)
}

/// Interval for checking whether members have set a state.
const STATE_INTERVAL: Duration = Duration::from_millis(100);

/// State channels, by slot.
pub(super) struct StateChannels {
    names: BTreeMap<u64, String>,
    values: Mutex<BTreeMap<u64, ChannelValues>>,
}

#[derive(Default)]
struct ChannelValues {
    /// Value that either system has set last.
    last: Vec<u8>,
    /// Value of our cluster, as this bridge has last read or written it.
    ours: Vec<u8>,
}

impl StateChannels {
    pub(super) fn new(names: BTreeMap<u64, String>) -> Self {
        Self { names, values: Mutex::default() }
    }

    /// Records the state that a context has set, and copies it to our cluster. `ours` is `None` if another bridge does
    /// that.
    pub(super) fn receive(&self, ours: Option<&Handle>, slot: u64, body: &[u8]) {
        let Some(name) = self.names.get(&slot) else { return };
        let mut values = self.values.lock();
        let values = values.entry(slot).or_default();
        if values.set(body)
            && let Some(ours) = ours
        {
            values.copy_to(ours, name);
        }
    }

    /// Sends all states to the contexts, because there is a new one.
    pub(super) fn send_all(&self, network: &Network) {
        for (&slot, values) in self.values.lock().iter().filter(|(_, values)| !values.last.is_empty()) {
            network.send(slot, 0, 0, &values.last);
        }
    }

    /// Replaces the previous oldest bridge, which may have ended before it had copied all states.
    fn take_over(&self, ours: &Handle, network: &Network) {
        for (slot, values) in &mut *self.values.lock() {
            if let Some(name) = self.names.get(slot)
                && values.last != values.ours
            {
                values.copy_to(ours, name);
            }
        }
        self.send_all(network);
    }

    /// Records states that our cluster has set, and sends them to the contexts. `network` is `None` if another bridge
    /// does that.
    fn check_ours(&self, ours: &Handle, network: Option<&Network>) {
        for (&slot, name) in &self.names {
            // Locked before the read, or a context's write in between would look older than this value.
            let mut values = self.values.lock();
            let value = ours.with_node(|node| node.channel(name).map(|channel| channel.value.to_vec()));
            let values = values.entry(slot).or_default();
            if let Some(value) = value.filter(|value| values.ours != *value) {
                values.ours.clone_from(&value);
                if values.set(&value)
                    && let Some(network) = network
                {
                    network.send(slot, 0, 0, &value);
                }
            }
        }
    }
}

impl ChannelValues {
    /// Returns whether the value has changed.
    fn set(&mut self, value: &[u8]) -> bool {
        let is_new = self.last != value;
        if is_new {
            self.last = value.into();
        }
        is_new
    }

    /// Writes the last value to our cluster.
    fn copy_to(&mut self, ours: &Handle, name: &str) {
        match ours.set_state(name, &self.last) {
            // A member may restore the previous value before the next check, and that is a change, too.
            Ok(()) => self.ours.clone_from(&self.last),
            Err(error) => tracing::warn!(name, %error, "cannot copy a state to this cluster"),
        }
    }
}

impl YotonBridge {
    /// Copies states from our cluster to the contexts.
    pub(super) async fn watch_states(self: Arc<Self>) {
        let (mut last_version, mut was_oldest) = (None, true);
        loop {
            self.bridges.announce(&self.ours, &self.network);
            let is_oldest = self.bridges.is_oldest(&self.ours);
            let version = self.ours.with_node(Node::channels_version);
            if last_version.replace(version) != Some(version) {
                self.states.check_ours(&self.ours, is_oldest.then_some(&*self.network));
            }
            if is_oldest && !was_oldest {
                self.states.take_over(&self.ours, &self.network);
            }
            was_oldest = is_oldest;
            Timer::after(STATE_INTERVAL).await;
        }
    }
}

const FULL: &[u8] = b"full";
const OK: &[u8] = b"ok";
/// Time after which a silent subscriber no longer delays publishers.
const FULL_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of subscribers with full queues.
const FULL_MAX: usize = 4096;

/// Backpressure in sync mode. Subscribers repeatedly send `full` or `ok`, and publishers wait while any queue is full.
/// The bridge presents the subscribers of each system to the other as a single one, whose queue is full while any of
/// theirs is.
pub(super) struct FullQueues<S> {
    clock: Clock,
    /// Time of the last `full`, by slot and subscriber.
    full: Mutex<BTreeMap<(u64, S), Duration>>,
}

impl<S: Ord> FullQueues<S> {
    pub(super) fn new() -> Self {
        Self { clock: Clock::start(), full: Mutex::default() }
    }

    /// Updates the status of one subscriber, and returns that of all.
    pub(super) fn update(&self, slot: u64, subscriber: S, status: &[u8]) -> &'static [u8] {
        let now = self.clock.now();
        let mut full = self.full.lock();
        full.retain(|_, last| now < *last + FULL_TIMEOUT);
        if status != FULL {
            full.remove(&(slot, subscriber));
        } else if full.len() < FULL_MAX {
            full.insert((slot, subscriber), now);
        }
        if full.keys().any(|(other, _)| *other == slot) { FULL } else { OK }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_a_tuple_with_its_reason() {
        assert_eq!(
            decode_result(encode_error("division by zero")),
            Err(CallError::refused("division by zero"))
        );
        assert_eq!(decode_result(b"n".to_vec()), Ok(b"n".to_vec()));
    }

    #[test]
    fn a_state_that_a_member_restores_between_two_checks_replaces_that_of_a_context() {
        let ours = bridge::tests::member();
        let states = StateChannels::new([(8, "mode.txt".into())].into());
        ours.set_state("mode.txt", "idle").expect("a channel");
        states.check_ours(&ours, None);
        states.receive(Some(&ours), 8, b"busy");
        states.check_ours(&ours, None);
        assert_eq!(states.values.lock()[&8].last, b"busy");
        states.receive(Some(&ours), 8, b"failed");
        ours.set_state("mode.txt", "busy").expect("a channel");
        states.check_ours(&ours, None);
        assert_eq!(states.values.lock()[&8].last, b"busy");
    }

    #[test]
    fn a_system_is_full_as_long_as_one_of_its_subscribers_is() {
        let queues = FullQueues::new();
        let statuses = [("a", FULL), ("b", FULL), ("a", OK), ("c", OK), ("b", OK)];
        let combined = statuses.map(|(subscriber, status)| queues.update(8, subscriber, status));
        assert_eq!(combined, [FULL, FULL, FULL, FULL, OK]);
        assert_eq!(
            (queues.update(8, "a", FULL), queues.update(9, "a", OK)),
            (FULL, OK),
            "channels are independent"
        );
    }
}
