//! A loop over a stream or future that is always ready lets timers fire, and lets its member respond.

use std::net::Ipv4Addr;
use std::pin::Pin;
use std::thread;
use std::time::Duration;

use adapter_std::talk::{CallOptions, Dest, StoreConfig, SubscribeOptions, Talk, Topic, TypedDelivery};
use adapter_std::{Fact, Key};
use libtest_mimic::Trial;
use smol::future::FutureExt;
use swim_driver::{Events, Handle};
use tokio::runtime::Builder;

use crate::messages::eventually;
use crate::page;
use crate::timeout::TIMEOUT;

const ITEMS: Topic<u32, u32> = Topic::new("items");
const OTHERS: Topic<u32, u32> = Topic::new("others");
const READER: &str = "reader";

/// Time for each item.
const WORK: Duration = Duration::from_millis(1);
/// Timeout around a loop, and the number of its items. They take far longer than any timer is late.
const LOOP_TIMEOUT: Duration = Duration::from_millis(10);
const LOOP_ITEMS: u32 = 1_000;
/// Messages whose work takes longer than a suspicion needs.
const BACKLOG: u32 = 4_000;

const LOOPS: [&str; 16] = [
    "subscribe",
    "two_subscriptions",
    "requests",
    "ask",
    "ask_many",
    "call_that_cannot_start",
    "send_responses",
    "publish",
    "flush",
    "events",
    "watch",
    "changes",
    "watch_states",
    "watch_store",
    "wait_for",
    "joined",
];

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

#[derive(Clone, Copy)]
enum Runtime {
    TokioMultiThread,
    TokioCurrentThread,
    Smol,
}

impl Runtime {
    const ALL: [(Self, &str); 3] = [
        (Self::TokioMultiThread, "tokio-multi-thread"),
        (Self::TokioCurrentThread, "tokio-current-thread"),
        (Self::Smol, "smol"),
    ];

    /// Starts a member, and runs its program as a task beside its driver.
    fn run(self, seed: Option<String>, program: impl FnOnce(Handle<Talk>, Events<Talk>) -> Task) {
        let mut runtime = match self {
            Self::TokioMultiThread => Builder::new_multi_thread(),
            Self::TokioCurrentThread | Self::Smol => Builder::new_current_thread(),
        };
        runtime.worker_threads(2).enable_all().build().expect("a runtime").block_on(async {
            let member = match self {
                Self::Smol => adapter_smol::talk::member("cooperation", READER, key()),
                _ => adapter_tokio::talk::member("cooperation", READER, key()),
            };
            let member = seed.into_iter().fold(member, swim_driver::Builder::join);
            let (member, events) =
                member.bind(tests::bind_addr(Ipv4Addr::LOCALHOST)).spawn().expect("it starts");
            member.spawn(program(member.clone(), events)).await;
            member.shutdown().await;
        });
    }
}

pub(crate) fn trials() -> Vec<Trial> {
    let mut trials = Vec::new();
    for (runtime, name) in Runtime::ALL {
        for kind in LOOPS {
            let title = format!("cooperation::{name}::a_timeout_ends_a_busy_loop_over_{kind}");
            trials.push(tests::trial(title, move || {
                runtime
                    .run(None, |member, events| Box::pin(a_timeout_ends_a_busy_loop(kind, member, events)));
            }));
        }
        #[cfg(unix)]
        trials.push(tests::trial(
            format!("cooperation::{name}::a_timeout_ends_a_busy_loop_over_datagrams"),
            move || {
                runtime.run(None, |member, _| Box::pin(a_timeout_ends_a_loop_of_a_client(runtime, member)));
            },
        ));
        let title = format!("cooperation::{name}::a_reader_with_a_backlog_is_not_suspected");
        trials.push(tests::full_trial(title, move || a_reader_with_a_backlog_is_not_suspected(runtime)));
    }
    trials.push(page::trial("cooperation", page::table(&trials)));
    trials
}

fn key() -> Key {
    Key::from_bytes([7; 32])
}

#[allow(clippy::disallowed_methods, reason = "it stands for a computation, and spares the processor")]
fn work() {
    thread::sleep(WORK);
}

#[cfg(unix)]
async fn a_timeout_ends_a_loop_of_a_client(runtime: Runtime, member: Handle<Talk>) {
    let server = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).expect("a socket");
    macro_rules! read_with {
        ($adapter:ident) => {{
            let mut client =
                $adapter::server::Client::connect(server.local_addr().unwrap()).expect("a client");
            let to = client.local_addr().and_then(|addr| addr.as_ip()).expect("an address");
            let busy = async {
                for _ in 0..LOOP_ITEMS {
                    server.send_to(b"item", to).expect("room");
                    work();
                    client.recv::<Vec<u8>>().await.expect("an item");
                }
            };
            member.timeout(LOOP_TIMEOUT, busy).await.expect_err("the loop yields");
        }};
    }
    match runtime {
        Runtime::Smol => read_with!(adapter_smol),
        _ => read_with!(adapter_tokio),
    }
}

async fn a_timeout_ends_a_busy_loop(kind: &str, member: Handle<Talk>, mut events: Events<Talk>) {
    let itself = || Dest::named(READER);
    let subscribe = |topic| member.subscribe(&[topic], SubscribeOptions::new()).expect("an inbox");
    let serve = || member.requests(&ITEMS, SubscribeOptions::new()).expect("an inbox");
    let at_once = CallOptions::new().wait_for_handler(Duration::ZERO);

    macro_rules! repeat {
        (|$number:ident| $step:block) => {{
            let busy = async {
                for $number in 0..LOOP_ITEMS {
                    $step
                    work();
                }
            };
            member.timeout(LOOP_TIMEOUT, busy).await.expect_err("the loop yields");
        }};
    }

    match kind {
        "subscribe" => {
            let mut items = subscribe(&ITEMS);
            repeat!(|number| {
                member.tell(itself(), &ITEMS, &number).expect("room");
                let item = items.next().await;
                assert!(matches!(item, Some(TypedDelivery::Message { value, .. }) if value == number));
            });
        }
        "two_subscriptions" => {
            let (mut items, mut others) = (subscribe(&ITEMS), subscribe(&OTHERS));
            repeat!(|number| {
                member.tell(itself(), &ITEMS, &number).expect("room");
                member.tell(itself(), &OTHERS, &number).expect("room");
                items.next().or(others.next()).await.expect("an item");
            });
        }
        "requests" => {
            let mut requests = serve();
            repeat!(|number| {
                member.tell(itself(), &ITEMS, &number).expect("room");
                requests.next().await.expect("a request").answer(Ok(0));
            });
        }
        "ask" => repeat!(|number| {
            member.ask_with(Dest::Any, &ITEMS, &number, at_once).await.expect_err("no handler");
        }),
        "ask_many" => repeat!(|number| {
            member.ask_many(Dest::Any, &ITEMS, &number, at_once).next().await.expect("an error");
        }),
        "call_that_cannot_start" => {
            member.abort();
            repeat!(|number| {
                member.ask(Dest::Any, &ITEMS, &number).await.expect_err("it has ended");
            });
        }
        "send_responses" => {
            let mut requests = serve();
            let _call = member.ask_many(itself(), &ITEMS, &0, CallOptions::new().timeout(TIMEOUT));
            let request = requests.next().await.expect("a request");
            let mut sender = request.answers();
            repeat!(|number| {
                sender.send(&number).await.expect("the caller waits");
            });
        }
        "publish" => repeat!(|_number| {
            member.publish(&Topic::<()>::new("none"), &()).await.expect("it runs");
        }),
        "flush" => repeat!(|_number| {
            member.flush(TIMEOUT).await.expect("nothing was sent");
        }),
        "events" => repeat!(|number| {
            member.set("key", number.to_string()).expect("room");
            events.next().await.expect("an event");
        }),
        "watch" => {
            let mut watch = member.watch();
            repeat!(|number| {
                member.set("key", number.to_string()).expect("room");
                watch.next().await.expect("the members");
            });
        }
        "changes" => {
            let mut changes = member.changes(|_| true);
            repeat!(|number| {
                member.set("key", number.to_string()).expect("room");
                changes.next().await.expect("a change");
            });
        }
        "watch_states" => {
            let mut states = member.watch_states("");
            repeat!(|number| {
                member.set_state("key", number.to_string()).expect("room");
                states.next().await.expect("a write");
            });
        }
        "watch_store" => {
            let store = member.store(StoreConfig::new()).expect("it opens");
            let mut changes = member.watch_store("").expect("it is open");
            repeat!(|number| {
                store.set("key", number.to_string()).expect("room");
                changes.next().await.expect("a write");
            });
        }
        "wait_for" => repeat!(|_number| {
            member.wait_for(|_| true).await.expect("it runs");
        }),
        _ => repeat!(|_number| {
            member.joined().await.expect("it is the first");
        }),
    }
}

fn a_reader_with_a_backlog_is_not_suspected(runtime: Runtime) {
    let publisher = adapter_std::talk::member("cooperation", "publisher", key());
    let (publisher, mut events) =
        publisher.bind(tests::bind_addr(Ipv4Addr::LOCALHOST)).spawn().expect("it starts");
    thread::scope(|scope| {
        scope.spawn(|| {
            eventually(|| !publisher.with(|talk, now| talk.subscribers(now, ITEMS.id())).is_empty());
            for number in 0..BACKLOG {
                publisher.publish(&ITEMS, &number).expect("it runs");
            }
        });
        runtime.run(Some(publisher.local_addr().to_string()), |member, _| {
            let publisher = publisher.clone();
            Box::pin(async move {
                let mut items = member.subscribe(&[&ITEMS], SubscribeOptions::new()).expect("an inbox");
                let read = async {
                    for number in 0..BACKLOG {
                        let item = items.next().await;
                        assert!(
                            matches!(item, Some(TypedDelivery::Message { value, .. }) if value == number)
                        );
                        work();
                    }
                };
                member.timeout(TIMEOUT, read).await.expect("all messages arrive");
                // First, so that the end of the reader is no suspicion.
                publisher.abort();
            })
        });
    });
    let suspicion = events.find(|event| matches!(event.fact, Fact::Suspected { .. } | Fact::Failed { .. }));
    assert!(suspicion.is_none(), "{suspicion:?}");
}
