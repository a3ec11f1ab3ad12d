//! Each stream or iterator of a handle.
//!
//! | case | promise |
//! |---|---|
//! | `end` | a waiting reader ends when its member leaves; that of an incomplete response gets an error first |
//! | `reports-drops` | a late reader gets each item, or a report of the loss |
//! | `two-waiters` | two tasks that wait at once both get an item. They share a lock if the member has only one such stream |

use std::fmt::Debug;
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use adapter_std::talk::{Dest, StoreConfig, SubscribeOptions};
use smol::Timer;
use smol::lock::Mutex;
use smol::stream::StreamExt;

use super::member::{Binding, Items, Member, PAUSE, Text, on};
use super::process::{Cell, PEER, Peer, Process, config, expect, patiently, start_peer};
use super::{Expected, Group};
use crate::messages::eventually;
use crate::timeout::TIMEOUT;

pub(super) const GROUP: Group = Group {
    name: "stream",
    subjects: &[
        "events",
        "watch",
        "changes",
        "watch_states",
        "watch_store",
        "subscribe",
        "requests",
        "ask_many",
    ],
    cases: &["end", "reports-drops", "two-waiters"],
    expected,
    program: |cell| Box::pin(program(cell)),
    observe,
};

static ITEMS: Text = Text::new("items");

/// The smallest limit of events, and more items than that.
const QUEUE: u8 = 16;
const BURST: usize = 24;
/// The register with which the peer lets the readers begin. It follows the peer's other registers.
const READ: &str = "read";

fn expected(cell: Cell) -> Expected {
    if cell.subject == "changes" && cell.binding == Binding::Std {
        Expected::Absent
    } else {
        Expected::Passes
    }
}

async fn program(Cell { subject: stream, case, binding, .. }: Cell) {
    let mut config = config();
    if case == "reports-drops" {
        config.max_events = QUEUE.into();
    }
    let (member, events) = Member::start(binding, config, TIMEOUT);
    member.join().await;
    let first = Arc::new(Mutex::new(if stream == "events" { events } else { open(&member, stream) }));
    let mut readers = vec![Arc::clone(&first)];
    match (case, stream) {
        ("two-waiters", "events" | "requests") => readers.push(first),
        ("two-waiters", _) => readers.push(Arc::new(Mutex::new(open(&member, stream)))),
        _ => {}
    }
    println!("open");
    while on!(&member, handle => handle.get(PEER, READ)).is_none() {
        Timer::after(PAUSE).await;
    }
    for (number, reader) in readers.into_iter().enumerate() {
        member.spawn(async move {
            println!("reading");
            while let Some(item) = reader.lock().await.next().await {
                println!("{number} {item}");
                if case == "two-waiters" && item.contains("item-") {
                    return;
                }
            }
            println!("{number} has ended");
        });
    }
    expect("leave").await;
    member.leave().await;
    pending::<()>().await;
}

fn open(member: &Member, stream: &str) -> Items<String> {
    fn in_words<T: Debug + 'static>(items: Items<T>) -> Items<String> {
        items.map(|item| format!("{item:?}")).boxed()
    }

    let options = SubscribeOptions::new().max_messages(QUEUE.into());
    match (stream, member) {
        ("watch", _) => in_words(on!(member, handle => items handle.watch())),
        ("changes", Member::Async(handle)) => in_words(handle.changes(|_| true).boxed()),
        ("watch_states", _) => in_words(on!(member, handle => items handle.watch_states(""))),
        ("watch_store", _) => {
            on!(member, handle => handle.store(StoreConfig::new())).expect("it opens");
            in_words(on!(member, handle => items handle.watch_store("").expect("it is open")))
        }
        ("subscribe", _) => {
            in_words(on!(member, handle => items handle.subscribe(&[&ITEMS], options).expect("an inbox")))
        }
        ("requests", _) => {
            let requests = on!(member, handle => items handle.requests(&ITEMS, options).expect("an inbox"));
            requests.map(|request| request.value().clone()).boxed()
        }
        _ => in_words(member.ask_many(&ITEMS)),
    }
}

fn observe(cell: Cell, _is_promised: bool) {
    let peer = start_peer();
    let mut produce = producer(&peer, cell.subject);
    let mut process = Process::start(cell, &peer);
    process.expect("open");
    if matches!(cell.subject, "subscribe" | "requests") {
        eventually(|| !peer.with(|talk, now| talk.subscribers(now, ITEMS.id())).is_empty());
    }
    // A publisher would wait for a subscriber that does not read yet.
    let unread = if cell.subject == "subscribe" { QUEUE.into() } else { BURST };
    if cell.case == "reports-drops" {
        (0..unread).for_each(&mut produce);
        peer.flush(TIMEOUT).expect("the items arrive");
    }
    peer.set(READ, "now").expect("room");
    process.expect("reading");
    match cell.case {
        "end" => {
            produce(0);
            let mut last = process.expect(&item(0));
            process.send("leave");
            loop {
                match process.next_line() {
                    line if line == "0 has ended" => break,
                    line => last = line,
                }
            }
            assert!(cell.subject != "ask_many" || last.contains("Lost"), "{last}");
        }
        "reports-drops" => match cell.subject {
            "events" => drop(process.expect("Lagged")),

            // These have backpressure, or yield the current state.
            _ => {
                (unread..BURST).for_each(&mut produce);
                let mut missing: Vec<String> = (0..BURST).map(item).collect();
                while !missing.is_empty() {
                    let line = process.next_line();
                    missing.retain(|item| !line.contains(item));
                }
            }
        },
        _ => {
            process.expect("reading");
            let [first, second] = [0, 1].map(|number| {
                produce(number);
                process.expect("item-")
            });
            assert_ne!(first[..1], second[..1], "each reader has an item");
        }
    }
    peer.shutdown();
}

fn item(number: usize) -> String {
    format!("item-{number:02}")
}

/// Returns a function that causes the item with a number in this stream of the member.
fn producer<'a>(peer: &'a Peer, stream: &str) -> Box<dyn FnMut(usize) + 'a> {
    match stream {
        "events" | "watch" | "changes" => Box::new(|number| peer.set(&item(number), "").expect("room")),
        "watch_states" => Box::new(|number| peer.set_state(&item(number), "set").expect("room")),
        "watch_store" => {
            let store = peer.store(StoreConfig::new()).expect("it opens");
            Box::new(move |number| store.set(&item(number), "set").expect("room"))
        }
        "subscribe" => Box::new(|number| assert_eq!(peer.publish(&ITEMS, &item(number)), Ok(1))),
        "requests" => {
            let mut calls = Vec::new();
            Box::new(move |number| calls.push(peer.ask_many(Dest::Any, &ITEMS, &item(number), patiently())))
        }
        _ => {
            let produced = Arc::new(AtomicUsize::new(0));
            let (count, weak) = (Arc::clone(&produced), peer.downgrade());
            let serving = peer.serve_many(&ITEMS, 2, move |_, mut sender| {
                let mut sent = 0;
                while !weak.is_cancelled(&sender.request()) {
                    while sent < count.load(Ordering::SeqCst) {
                        sender.send(&item(sent))?;
                        sent += 1;
                    }
                    thread::park_timeout(PAUSE);
                }
                Ok(())
            });
            serving.expect("it serves");
            Box::new(move |number| produced.store(number + 1, Ordering::SeqCst))
        }
    }
}
