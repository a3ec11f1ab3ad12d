//! Each way to end a member, under each load.
//!
//! | ending | the program |
//! |---|---|
//! | `leave` | awaits `leave`, and returns |
//! | `drop` | drops its last handle, and runs on |
//! | `main` | returns |
//! | `cancel` | aborts the task that has the last handle and awaits `leave`, and runs on. On `adapter-std`, a thread with that handle panics |
//! | `sigterm` | gets that signal, for which it has no handler |
//! | `panic` | panics in `main` |
//! | `exit` | calls `process::exit` in `main` |
//!
//! | load | the peer |
//! |---|---|
//! | `messages` | gets all that were just published, and sees the leave |
//! | `store` | the same, although the program drops its store after its handle |
//! | `late-seed` | gets a message, although it responds to the join only after the ending has begun |
//! | `handler` | gets the response of a running handler, and sees the leave |
//! | `weak-handle` | the same, although the handler has upgraded a weak handle |
//! | `polled` | the same, although `main` has read the `requests` of another topic |
//! | `stream` | gets an error on the endless response that it reads, and on the one that it writes |
//! | `lock` | sees the leave, and finds the lock free |

use std::future::pending;
use std::panic::resume_unwind;
use std::process::exit;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use adapter_std::State;
use adapter_std::stream::Subscription;
use adapter_std::talk::{
    CallErrorKind, Dest, LockConfig, StoreConfig, SubscribeOptions, TypedCallEvent, TypedDelivery,
};
use smol::stream::StreamExt;
use smol::{Timer, channel};

use super::member::{Binding, Member, PAUSE, Text, on};
use super::process::{
    Cell, MEMBER, PEER, Pause, Peer, Process, config, patiently, start_peer, start_peer_with,
};
use super::{Expected, Group};
use crate::messages::eventually;
use crate::timeout::TIMEOUT;

pub(super) const GROUP: Group = Group {
    name: "ending",
    subjects: &["leave", "drop", "main", "cancel", "sigterm", "panic", "exit"],
    cases: &["messages", "store", "late-seed", "handler", "weak-handle", "polled", "stream", "lock"],
    expected,
    program: |cell| Box::pin(program(cell)),
    observe,
};

pub(super) static NEWS: Text = Text::new("news");
static WORK: Text = Text::new("work");
static PEER_ROWS: Text = Text::new("rows");

pub(super) const MESSAGES: usize = 20;
const HANDLER_TIME: Duration = Duration::from_millis(250);
pub(super) const LOCK: &str = "leader";

fn expected(Cell { subject: ending, case: load, binding, .. }: Cell) -> Expected {
    match (ending, binding, load) {
        (.., "stream") => Expected::Passes,
        ("sigterm", ..) => Expected::Limit("The process exits without leaving, as in a crash."),
        ("main" | "panic", Binding::TokioMultiThread, "handler" | "weak-handle" | "polled")
        | ("main" | "panic" | "exit", Binding::TokioCurrentThread, "handler" | "weak-handle" | "polled") => {
            Expected::Limit("Its tasks no longer run, so their requests fail with `Lost`.")
        }
        _ => Expected::Passes,
    }
}

/// A voter grants nothing for one lease after its start, so it is short.
pub(super) fn lock_config() -> LockConfig {
    LockConfig::new([PEER]).lease(Duration::from_secs(2))
}

async fn program(Cell { subject: ending, case: load, binding, .. }: Cell) {
    tracing_subscriber::fmt().init();
    // Only a handler that is endless is cancelled, however busy the machine is.
    let leave_time = if load == "stream" { HANDLER_TIME } else { TIMEOUT };
    // Declared first, so that it is dropped after the handle.
    let store;
    let (member, _) = Member::start(binding, config(), leave_time);
    store = (load == "store")
        .then(|| on!(&member, handle => handle.store(StoreConfig::new())).expect("it opens"));
    let held = match load {
        "messages" | "store" => {
            publish(&member).await;
            Box::new(())
        }
        "late-seed" => {
            on!(&member, handle => handle.tell(Dest::All, &NEWS, &String::new())).expect("it waits");
            Box::new(())
        }
        "handler" | "weak-handle" => start_handler(&member, load == "weak-handle").await,
        "polled" => {
            if let Member::Blocking(handle) = &member {
                let mut requests = handle.requests(&NEWS, SubscribeOptions::new()).expect("it serves");
                assert!(requests.next_timeout(Duration::ZERO).is_none());
            }
            start_handler(&member, false).await
        }
        "stream" => open_streams(&member).await,
        _ => hold_lock(&member, !matches!(ending, "drop" | "cancel")).await,
    };
    println!("ending");
    match ending {
        // `adapter-std` would wait for the endless handler until its timeout.
        "leave" if load == "stream" && binding == Binding::Std => {
            let Member::Blocking(handle) = &member else { unreachable!() };
            handle.leave(4 * HANDLER_TIME);
        }
        "leave" => assert!(member.leave().await || load == "stream"),
        "main" => {}
        "exit" => exit(0),
        // Unlike `panic!`, this prints nothing.
        "panic" => resume_unwind(Box::new(())),
        "drop" => {
            drop((held, member, store));
            pending::<()>().await;
        }
        "cancel" => {
            cancel(Box::new((held, store)), member).await;
            pending::<()>().await;
        }
        _ => pending().await,
    }
}

/// Values that the program drops just before its handle.
type Held = Box<dyn Send>;

async fn cancel(held: Held, member: Member) {
    let Member::Async(handle) = member else {
        thread::spawn(move || {
            let _owned = (held, member);
            resume_unwind(Box::new(()));
        });
        return;
    };
    let (begin, begun) = channel::bounded(1);
    let task = handle.clone().spawn(async move {
        let _held = held;
        begin.try_send(()).expect("the program waits");
        handle.leave().await
    });
    begun.recv().await.expect("the task runs");
    task.abort();
}

pub(super) async fn publish(member: &Member) {
    member.join().await;
    for _ in 0..MESSAGES {
        assert_eq!(on!(member, handle => await handle.publish(&NEWS, &"x".repeat(100_000))), Ok(1));
    }
}

async fn start_handler(member: &Member, upgrades: bool) -> Held {
    let (start, started) = channel::unbounded();
    let weak = member.downgrade();
    member.serve("serve", &WORK, move |_| {
        let upgraded = upgrades.then(|| weak.upgrade());
        start.try_send(()).expect("the program waits");
        async {
            let _upgraded = upgraded;
            Timer::after(HANDLER_TIME).await;
            Ok("done".into())
        }
    });
    started.recv().await.expect("a request");
    Box::new(())
}

async fn open_streams(member: &Member) -> Held {
    let (start, started) = channel::unbounded();
    match member {
        Member::Blocking(handle) => {
            let serving = handle.serve_many(&WORK, 1, move |_, mut sender| {
                loop {
                    sender.send(&String::new())?;
                    let _has_ended = start.try_send(());
                    thread::park_timeout(PAUSE);
                }
            });
            serving.expect("it serves");
        }
        Member::Async(handle) => {
            let serving = handle.serve_many(&WORK, 1, move |_, mut sender| {
                let start = start.clone();
                async move {
                    loop {
                        sender.send(&String::new()).await?;
                        let _has_ended = start.try_send(());
                        Timer::after(PAUSE).await;
                    }
                }
            });
            drop(serving.expect("it serves"));
        }
    }
    member.join().await;
    let mut rows = member.ask_many(&PEER_ROWS);
    assert!(matches!(rows.next().await, Some(TypedCallEvent::Answer { .. })));
    started.recv().await.expect("a request");
    Box::new(rows)
}

/// With `in_task`, a task keeps the lease until it is lost, as in the guide to leader election.
async fn hold_lock(member: &Member, in_task: bool) -> Held {
    match member {
        Member::Blocking(handle) => {
            let lease = handle.locks(lock_config()).and_then(|locks| locks.lock(LOCK)).expect("it is free");
            if !in_task {
                return Box::new(lease);
            }
            thread::spawn(move || lease.lost());
        }
        Member::Async(handle) => {
            let lease = handle.locks(lock_config()).expect("it opens").lock(LOCK).await.expect("it is free");
            if !in_task {
                return Box::new(lease);
            }
            handle.spawn(async move { lease.lost().await });
        }
    }
    Box::new(())
}

fn observe(cell: Cell, is_promised: bool) {
    let peer = match (cell.subject, cell.case) {
        // Its handler runs until the member is declared dead.
        ("sigterm", "stream") => start_peer_with(config().with(|config| config.suspicion_multiplier = 12)),
        _ => start_peer(),
    };
    let mut news = peer.subscribe(&[&NEWS], SubscribeOptions::new()).expect("an inbox");
    match cell.case {
        "messages" | "store" => {
            let _process = end(cell, &peer, || {});
            if is_promised {
                expect_messages(&mut news, MESSAGES);
                expect_leave(&peer);
            }
        }
        "late-seed" => {
            let pause = Pause::begin(&peer);
            let _process = end(cell, &peer, || pause.end_late());
            if is_promised {
                expect_messages(&mut news, 1);
            }
        }
        "handler" | "weak-handle" | "polled" => {
            let mut call = peer.ask_many(Dest::Any, &WORK, &String::new(), patiently());
            let _process = end(cell, &peer, || {});
            match call.next() {
                Some(TypedCallEvent::Answer { .. }) if is_promised => expect_leave(&peer),
                Some(TypedCallEvent::Answer { .. }) => {}
                Some(TypedCallEvent::Error(_, error))
                    if !is_promised && error.kind() == CallErrorKind::Lost => {}
                other => panic!("{other:?}"),
            }
        }
        "stream" => observe_streams(cell, &peer),
        _ => {
            let locks = peer.locks(lock_config()).expect("it opens");
            let _process = end(cell, &peer, || {});
            if is_promised {
                expect_leave(&peer);
            }
            let wait = if is_promised { Duration::ZERO } else { TIMEOUT };
            drop(locks.lock_within(LOCK, wait).expect("the lock is free"));
        }
    }
    peer.shutdown();
}

fn observe_streams(cell: Cell, peer: &Peer) {
    let (fail, failed) = mpsc::channel();
    let serving = peer.serve_many(&PEER_ROWS, 1, move |_, mut sender| {
        while sender.send(&String::new()).is_ok() {
            thread::park_timeout(PAUSE);
        }
        fail.send(()).expect("the test waits");
        Ok(())
    });
    serving.expect("it serves");
    let rows = peer.ask_many(Dest::Any, &WORK, &String::new(), patiently());
    let _process = end(cell, peer, || {});
    let last = rows.last();
    assert!(
        matches!(&last, Some(TypedCallEvent::Error(_, it)) if it.kind() == CallErrorKind::Lost),
        "{last:?}"
    );
    failed.recv_timeout(TIMEOUT).expect("the handler gets an error");
}

/// Runs the program until its ending, and waits for its exit unless it runs on.
fn end(cell: Cell, peer: &Peer, on_ending: impl FnOnce()) -> Process {
    let mut process = Process::start(cell, peer);
    process.expect("ending");
    on_ending();
    let code = match cell.subject {
        "drop" | "cancel" => return process,
        "sigterm" => {
            process.terminate();
            None
        }
        "panic" => Some(101),
        _ => Some(0),
    };
    assert_eq!(process.wait().code(), code);
    process
}

pub(super) fn expect_messages(news: &mut Subscription<String>, count: usize) {
    for number in 0..count {
        let is_message = matches!(news.next_timeout(TIMEOUT), Some(TypedDelivery::Message { .. }));
        assert!(is_message, "{number} of {count} messages have arrived");
    }
}

pub(super) fn expect_leave(peer: &Peer) {
    eventually(|| peer.with_node(|node| node.member(MEMBER).is_some_and(|it| it.state() == State::Left)));
}
