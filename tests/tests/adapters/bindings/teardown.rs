//! The end of a process whose member is held in a less usual way.
//!
//! | teardown | the program | the peer |
//! |---|---|---|
//! | `cloned-handle` | returns, while a handler has a clone of the handle | gets all messages, and sees the leave |
//! | `own-thread` | returns, and its member has its own thread | the same |
//! | `background` | calls `Runtime::shutdown_background`, and returns | the same |
//! | `lease-in-main` | calls `process::exit` while it holds a lock | finds the lock free |
//! | `lease-in-worker` | returns, while a thread works under a lock and ignores its loss | gets the lock only after the lease |
//! | `aborted` | aborts its member, and returns | sees no leave |
//! | `request-in-main` | returns while it has a request | repeats its idempotent call at another member |
//! | `exit-in-handler` | calls `process::exit` in a handler | the same |
//! | `request-in-join-set`, `request-in-local-set` | the same, with the request in such a task of Tokio | the same |

use std::future::{pending, ready};
use std::process::exit;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use adapter_std::State;
use adapter_std::talk::{Dest, SubscribeOptions, TypedCallEvent};
use tokio::task::{JoinSet, LocalSet};

use super::endings::{LOCK, MESSAGES, NEWS, expect_leave, expect_messages, lock_config, publish};
use super::member::{Binding, Member, Text, on};
use super::process::{
    CLUSTER, Cell, MEMBER, Process, Program, config, expect, key, patiently, seed, start_peer,
};
use super::{Expected, Group};
use crate::messages::eventually;
use crate::timeout::TIMEOUT;

pub(super) const GROUP: Group = Group {
    name: "teardown",
    subjects: &[
        "cloned-handle",
        "own-thread",
        "background",
        "lease-in-main",
        "lease-in-worker",
        "aborted",
        "request-in-main",
        "exit-in-handler",
        "request-in-join-set",
        "request-in-local-set",
    ],
    cases: &["exit"],
    expected,
    program,
    observe,
};

static WORK: Text = Text::new("work");

/// Longer than a test waits, so an exit must not wait for a request that has no handler any more.
const LEAVE_TIME: Duration = TIMEOUT.saturating_mul(4);

fn expected(Cell { subject, binding, .. }: Cell) -> Expected {
    match (subject, binding) {
        ("background" | "request-in-join-set" | "request-in-local-set", Binding::Smol | Binding::Std)
        | ("own-thread" | "request-in-main", Binding::Std) => Expected::Absent,
        ("lease-in-main" | "lease-in-worker", _) => Expected::PassesSlowly,
        _ => Expected::Passes,
    }
}

fn program(cell: Cell) -> Program {
    if cell.subject != "background" {
        return Box::pin(main(cell));
    }
    let runtime = cell.binding.tokio_runtime().expect("a binding of Tokio");
    runtime.block_on(main(cell));
    runtime.shutdown_background();
    Box::pin(ready(()))
}

async fn main(Cell { subject, binding, .. }: Cell) {
    let member = if subject == "own-thread" {
        let member = match binding {
            Binding::Smol => adapter_smol::talk::member(CLUSTER, MEMBER, key()),
            _ => adapter_tokio::talk::member(CLUSTER, MEMBER, key()),
        };
        let member = member.config(config()).bind("127.0.0.1:0").join(seed()).own_thread();
        Member::Async(member.spawn().expect("it starts").0)
    } else {
        Member::start(binding, config(), LEAVE_TIME).0
    };
    match (subject, &member) {
        ("cloned-handle", _) => {
            let clone = member.clone();
            member.serve("serve", &WORK, move |_| ready(Ok(on!(&clone, it => it.name()).to_string())));
            publish(&member).await;
        }
        ("own-thread" | "background", _) => publish(&member).await,
        ("lease-in-main", Member::Blocking(handle)) => {
            let _lease = handle.locks(lock_config()).and_then(|locks| locks.lock(LOCK)).expect("it is free");
            exit(0);
        }
        ("lease-in-main", Member::Async(handle)) => {
            let _lease = handle.locks(lock_config()).expect("it opens").lock(LOCK).await.expect("it is free");
            exit(0);
        }
        ("lease-in-worker", Member::Blocking(handle)) => {
            let lease = handle.locks(lock_config()).and_then(|locks| locks.lock(LOCK)).expect("it is free");
            work_under(move || lease.token() > 0);
        }
        ("lease-in-worker", Member::Async(handle)) => {
            let lease = handle.locks(lock_config()).expect("it opens").lock(LOCK).await.expect("it is free");
            work_under(move || lease.token() > 0);
        }
        ("exit-in-handler", _) => {
            member.serve("serve", &WORK, |_| async {
                println!("serving");
                expect("return").await;
                exit(0)
            });
            pending::<()>().await;
        }
        ("aborted", _) => {
            member.join().await;
            expect("abort").await;
            on!(&member, handle => handle.abort());
        }
        (_, Member::Async(handle)) => {
            let mut requests = handle.requests(&WORK, SubscribeOptions::new()).expect("it serves");
            let request = requests.next().await.expect("a request");
            println!("serving");
            expect("return").await;
            let (mut set, local) = (JoinSet::new(), LocalSet::new());
            match subject {
                "request-in-join-set" => drop(set.spawn(request.run(|_, _| pending()))),
                "request-in-local-set" => drop(local.spawn_local(request.run(|_, _| pending()))),
                _ => {}
            }
        }
        (_, Member::Blocking(_)) => unreachable!("the table has no such cell"),
    }
}

/// Starts a thread that reads the token of a lease once, and then keeps it for ever.
fn work_under(has_token: impl Fn() -> bool + Send + 'static) {
    let (begin, begun) = mpsc::channel();
    thread::spawn(move || {
        begin.send(has_token()).expect("the program waits");
        loop {
            thread::park();
        }
    });
    assert_eq!(begun.recv(), Ok(true));
    println!("working");
}

fn observe(cell: Cell, _is_promised: bool) {
    let peer = start_peer();
    let mut news = peer.subscribe(&[&NEWS], SubscribeOptions::new()).expect("an inbox");
    let locks = cell.subject.starts_with("lease").then(|| peer.locks(lock_config()).expect("it opens"));
    let mut process = Process::start(cell, &peer);
    let state = || peer.with_node(|node| node.member(MEMBER).map(|member| member.state()));
    match (cell.subject, locks) {
        ("lease-in-main", Some(locks)) => {
            expect_leave(&peer);
            drop(locks.lock_within(LOCK, Duration::ZERO).expect("the lock is free"));
        }
        (_, Some(locks)) => {
            process.expect("working");
            let started = peer.now();
            drop(locks.lock_within(LOCK, TIMEOUT).expect("the lease expires"));
            let waited = peer.now().since(started);
            assert!(waited > locks.settings().lease() / 2, "the lock was free after {waited:?}");
        }
        ("aborted", _) => {
            eventually(|| state().is_some());
            process.send("abort");
            eventually(|| state() != Some(State::Alive));
            assert_ne!(state(), Some(State::Left));
        }
        ("cloned-handle" | "own-thread" | "background", _) => {
            expect_messages(&mut news, MESSAGES);
            expect_leave(&peer);
        }
        _ => {
            let mut call = peer.ask_many(Dest::Any, &WORK, &String::new(), patiently().idempotent());
            process.expect("serving");
            peer.serve(&WORK, 1, |_, _| Ok("again".into())).expect("it serves");
            process.send("return");
            let result = call.next();
            assert!(
                matches!(&result, Some(TypedCallEvent::Answer { value, .. }) if value == "again"),
                "{result:?}"
            );
        }
    }
    assert_eq!(process.wait().code(), Some(0));
    peer.shutdown();
}
