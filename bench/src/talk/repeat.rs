//! Messages between two members on one thread of tokio, so that a profiler counts both sides of each.

use std::future::Future;
use std::time::Duration;

use adapter_tokio::talk::{
    Bytes, CallError, Dest, Raw, SubscribeOptions, Talk, Topic, TypedDelivery, member,
};
use adapter_tokio::{Handle, Keyring};
use serde::{Deserialize, Serialize};
use tokio::runtime::{Builder, Runtime};

use crate::instructions::counted;

const BYTES: Topic<Bytes, Bytes, Raw> = Topic::new("bench/bytes");
const ORDER: Topic<Order, u64> = Topic::new("bench/order");
const NEWS: Topic<Bytes, (), Raw> = Topic::new("bench/news");
const BODY: Bytes = Bytes::from_static(&[7; 100]);
/// Messages before the counted ones, which open the links and fill the caches.
const WARM_UP: u32 = 50;
/// Time in which the members meet, and their gossip ends, also under valgrind.
const SETTLE: Duration = Duration::from_secs(3);

#[derive(Serialize, Deserialize)]
struct Order {
    customer: String,
    lines: Vec<(u32, u16)>,
}

pub(crate) fn call(rounds: u32) {
    let Pair { runtime, sender, receiver } = Pair::start();
    drop(receiver.serve(&BYTES, 16, |body, _| async move { Ok::<_, CallError>(body) }).expect("a topic"));
    repeat(&runtime, rounds, sender, |sender| async move {
        sender.ask(Dest::Any, &BYTES, &BODY).await.expect("a response");
        sender
    });
}

pub(crate) fn typed_call(rounds: u32) {
    let Pair { runtime, sender, receiver } = Pair::start();
    let total = |order: Order, _| async move { Ok::<_, CallError>(order.lines.len() as u64) };
    drop(receiver.serve(&ORDER, 16, total).expect("a topic"));
    let order = Order { customer: "alice".into(), lines: vec![(17, 2), (4_711, 1), (90_210, 12)] };
    repeat(&runtime, rounds, (sender, order), |(sender, order)| async move {
        sender.ask(Dest::Any, &ORDER, &order).await.expect("a response");
        (sender, order)
    });
}

pub(crate) fn publication(rounds: u32) {
    deliver(rounds, |sender| assert_eq!(sender.tell(Dest::All, &NEWS, &BODY).expect("room"), 1));
}

pub(crate) fn broadcast(rounds: u32) {
    deliver(rounds, |sender| assert!(sender.broadcast(&NEWS, &BODY).is_ok()));
}

/// Sends each message when the one before has been read.
fn deliver(rounds: u32, send: fn(&Handle<Talk>)) {
    let Pair { runtime, sender, receiver } = Pair::start();
    let inbox = receiver.subscribe(&[&NEWS], SubscribeOptions::new()).expect("a topic");
    repeat(&runtime, rounds, (sender, inbox), move |(sender, mut inbox)| async move {
        send(&sender);
        assert!(matches!(inbox.next().await, Some(TypedDelivery::Message { .. })));
        (sender, inbox)
    });
}

/// Repeats a step in a task, which passes its state on to the next one.
fn repeat<S: Send + 'static, F: Future<Output = S> + Send + 'static>(
    runtime: &Runtime,
    rounds: u32,
    state: S,
    step: impl Fn(S) -> F + Copy + Send + 'static,
) {
    let run = |mut state: S, rounds| {
        let task = runtime.spawn(async move {
            for _ in 0..rounds {
                state = step(state).await;
            }
            state
        });
        runtime.block_on(task).expect("no panic")
    };
    runtime.block_on(async { tokio::time::sleep(SETTLE).await });
    let state = run(state, WARM_UP);
    counted(|| run(state, rounds));
}

struct Pair {
    runtime: Runtime,
    sender: Handle<Talk>,
    receiver: Handle<Talk>,
}

impl Pair {
    fn start() -> Self {
        let runtime = Builder::new_current_thread().enable_all().build().expect("a runtime");
        let entered = runtime.enter();
        let builder = |name| member("bench", name, Keyring::plain()).bind("127.0.0.1:0");
        let (sender, _events) = builder("sender").spawn().expect("a free port");
        let (receiver, _events) = builder("receiver").join(sender.local_addr()).spawn().expect("a free port");
        drop(entered);
        Self { runtime, sender, receiver }
    }
}
