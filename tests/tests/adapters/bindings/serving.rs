//! Each way to serve a topic, and to answer one of its `requests`.
//!
//! | case | promise |
//! |---|---|
//! | `nested-error` | the error of a nested call that has not run says that this handler may have run |
//! | `panic` | a panic refuses its own request, and the service continues |
//! | `cancellation` | the handler learns that its caller no longer waits |
//! | `second-serve` | a second service replaces the first one, which does not return after it |
//! | `cancelled-queue` | a replaced service ends once its running and its queued requests are cancelled |

use std::future::pending;
use std::panic::resume_unwind;
use std::time::Duration;

use adapter_std::talk::{CallError, CallErrorKind, CallOptions, Dest, TypedCallEvent};

use super::member::{CONCURRENCY, Member, Text, WeakMember};
use super::process::{Cell, MEMBER, Peer, Process, config, expect, patiently, start_peer};
use super::{Expected, Group};
use crate::messages::eventually;
use crate::timeout::TIMEOUT;

pub(super) const GROUP: Group = Group {
    name: "serving",
    subjects: &["serve", "serve_many", "answer", "handle", "run", "run_many"],
    cases: &["nested-error", "panic", "cancellation", "second-serve", "cancelled-queue"],
    expected,
    program: |cell| Box::pin(program(cell)),
    observe,
};

static WORK: Text = Text::new("work");

fn expected(Cell { subject: way, case, .. }: Cell) -> Expected {
    match case {
        _ if way.starts_with("serve") => Expected::Passes,
        "second-serve" => Expected::Limit("A replaced `requests` stream resumes after its successor."),
        // Only its reader ends a `requests` stream.
        "cancelled-queue" => Expected::Absent,
        _ => Expected::Passes,
    }
}

/// Prints its line when it is dropped.
struct PrintOnDrop(String);

impl Drop for PrintOnDrop {
    fn drop(&mut self) {
        println!("{}", self.0);
    }
}

async fn program(Cell { subject: way, binding, .. }: Cell) {
    let (member, _) = Member::start(binding, config(), TIMEOUT);
    let serve = |name| {
        let weak = member.downgrade();
        let service = PrintOnDrop(format!("{name} has ended"));
        member.serve(way, &WORK, move |case| {
            let _captured = &service;
            handle(weak.clone(), name, case)
        })
    };
    let _first = serve("first");
    expect("replace").await;
    let second = serve("second");
    println!("replaced");
    expect("stop").await;
    second.stop();
    pending::<()>().await;
}

async fn handle(member: WeakMember, name: &'static str, case: String) -> Result<String, CallError> {
    match case.as_str() {
        "nested-error" => member.upgrade().call_nobody().await,
        // Unlike `panic!`, this prints nothing.
        "panic" => resume_unwind(Box::new(())),
        "cancellation" => {
            let _running = PrintOnDrop("cancelled".into());
            println!("started");
            pending().await
        }
        _ => Ok(name.into()),
    }
}

fn observe(cell: Cell, is_promised: bool) {
    let peer = start_peer();
    let mut process = Process::start(cell, &peer);
    match cell.case {
        "cancellation" => {
            let responses = peer.ask_many(Dest::Any, &WORK, &cell.case.into(), patiently());
            process.expect("started");
            drop(responses);
            process.expect("cancelled");
        }
        "second-serve" => {}
        "cancelled-queue" => {
            cancel_queue(&peer, &mut process);
            return peer.shutdown();
        }
        case => assert_eq!(call(&peer, case, patiently()), Err(CallErrorKind::Refused)),
    }
    assert_eq!(call(&peer, "name", patiently()).as_deref(), Ok("first"));
    if cell.case == "second-serve" {
        process.send("replace");
        process.expect("replaced");
        assert_eq!(call(&peer, "name", patiently()).as_deref(), Ok("second"));
        process.send("stop");
        let at_once = patiently().wait_for_handler(Duration::ZERO);
        if is_promised {
            eventually(|| peer.serving(&WORK).is_empty());
            assert_eq!(call(&peer, "name", at_once), Err(CallErrorKind::NoHandler));
        } else {
            eventually(|| call(&peer, "name", at_once).as_deref() == Ok("first"));
        }
    }
    peer.shutdown();
}

fn cancel_queue(peer: &Peer, process: &mut Process) {
    let ask = || {
        peer.ask_many(Dest::named(MEMBER), &WORK, &"cancellation".into(), patiently().timeout(2 * TIMEOUT))
    };
    eventually(|| !peer.serving(&WORK).is_empty());
    let running = [(); CONCURRENCY].map(|()| ask());
    for _ in &running {
        process.expect("started");
    }
    let queued = ask();
    peer.flush(TIMEOUT).expect("the request arrives");
    process.send("replace");
    process.expect("replaced");
    // First, so that the queue is emptied without a delivery.
    drop(queued);
    peer.flush(TIMEOUT).expect("the cancellation arrives");
    drop(running);
    process.expect("first has ended");
    assert_eq!(call(peer, "name", patiently()).as_deref(), Ok("second"));
}

/// Returns the first response, whether or not the handler streams.
fn call(peer: &Peer, case: &str, options: CallOptions) -> Result<String, CallErrorKind> {
    match peer.ask_many(Dest::Any, &WORK, &case.into(), options).next() {
        Some(TypedCallEvent::Answer { value, .. }) => Ok(value),
        Some(TypedCallEvent::Error(_, error)) => Err(error.kind()),
        other => panic!("{other:?} is not a result"),
    }
}
