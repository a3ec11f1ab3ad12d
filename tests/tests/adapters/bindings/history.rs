//! The return from `main` with unconfirmed messages, after each earlier use of the library in the process.
//!
//! | history | before the return |
//! |---|---|
//! | `fresh` | nothing else has happened |
//! | `restart` | the member has left, and was started again |
//! | `abort` | the member was aborted, and started again before its driver had stopped |
//! | `helper` | a second member was started beside it, and shut down |
//! | `second-runtime` | an earlier runtime of the thread has ended, while its member had a message for a silent peer |
//! | `abandoned-leave` | the program has begun a long `leave_within`, and dropped its future |
//!
//! | case | promise |
//! |---|---|
//! | `busy-peer` | a peer that responds late gets all messages, and sees the leave |
//! | `silent-peer` | the process exits although the peer never responds |

use std::sync::mpsc;
use std::time::Duration;

use adapter_std::talk::{Dest, SubscribeOptions};
use smol::future::poll_once;

use super::endings::{MESSAGES, NEWS, expect_leave, expect_messages, publish};
use super::member::{Binding, Member, on};
use super::process::{
    CLUSTER, Cell, MEMBER, PEER, Pause, Peer, Process, Program, config, expect, key, start_peer,
};
use super::{Expected, Group};
use crate::messages::eventually;
use crate::timeout::TIMEOUT;

pub(super) const GROUP: Group = Group {
    name: "history",
    subjects: &["fresh", "restart", "abort", "helper", "second-runtime", "abandoned-leave"],
    cases: &["busy-peer", "silent-peer"],
    expected,
    program,
    observe,
};

/// The default. A longer one would also extend the wait for a silent peer.
const LEAVE_TIME: Duration = Duration::from_secs(1);

fn expected(Cell { subject: history, case, binding, .. }: Cell) -> Expected {
    match (history, case, binding) {
        // Its `leave` blocks.
        ("abandoned-leave", _, Binding::Std) => Expected::Absent,
        (_, "silent-peer", _) => Expected::PassesSlowly,
        _ => Expected::Passes,
    }
}

fn program(cell: Cell) -> Program {
    if cell.subject == "second-runtime" {
        end_a_runtime(cell.binding);
    }
    Box::pin(main(cell))
}

/// Runs a runtime whose member has a message for a silent peer at its end.
fn end_a_runtime(binding: Binding) {
    let peer = start_local_peer();
    let seed = peer.local_addr().to_string();
    let (keep, pause) = mpsc::channel();
    binding.block_on(Box::pin(async move {
        let (member, _) = Member::start_with_seed(binding, config(), LEAVE_TIME, &seed);
        member.join().await;
        keep.send(Pause::begin(&peer)).expect("the program waits");
        on!(&member, handle => handle.tell(Dest::named(PEER), &NEWS, &String::new())).expect("it is queued");
    }));
    drop(pause);
}

/// Starts a seed that the test's peer does not know.
fn start_local_peer() -> Peer {
    let peer = adapter_std::talk::member(CLUSTER, PEER, key()).config(config());
    peer.bind("127.0.0.1:0").spawn().expect("it starts").0
}

async fn main(Cell { subject: history, case, binding, .. }: Cell) {
    if matches!(history, "restart" | "abort") {
        let (earlier, _) = Member::start(binding, config(), TIMEOUT);
        earlier.join().await;
        if history == "restart" {
            earlier.leave().await;
        } else {
            on!(&earlier, handle => handle.abort());
        }
    }
    let mut patient = config();
    if case == "silent-peer" {
        // Declaring the peer dead would end the wait, too. This delays that beyond the timeout of the test.
        patient.probe_interval = Duration::from_secs(5);
    }
    let (member, _) = Member::start(binding, patient, LEAVE_TIME);
    member.join().await;
    if history == "helper" {
        let seed = start_local_peer();
        let (helper, _) = Member::start_with_seed(binding, config(), TIMEOUT, &seed.local_addr().to_string());
        on!(&helper, handle => await handle.shutdown());
        seed.shutdown();
    }
    println!("joined at {}", on!(&member, handle => handle.local_addr()));
    expect("end").await;
    publish(&member).await;
    if let ("abandoned-leave", Member::Async(handle)) = (history, &member) {
        assert_eq!(poll_once(handle.leave_within(10 * TIMEOUT)).await, None);
    }
    println!("ending");
}

fn observe(cell: Cell, _is_promised: bool) {
    let peer = start_peer();
    let mut news = peer.subscribe(&[&NEWS], SubscribeOptions::new()).expect("an inbox");
    let mut process = Process::start(cell, &peer);
    let line = process.expect("joined");
    // After a crash, the peer lists the new process only some time after its join. It can miss a leave before
    // then, which docs/known-issues.md lists.
    let is_listed = |addr| line == format!("joined at {addr}");
    eventually(|| peer.with_node(|node| node.member(MEMBER).is_some_and(|it| is_listed(it.addr()))));
    let pause = Pause::begin(&peer);
    process.send("end");
    process.expect("ending");
    if cell.case == "busy-peer" {
        pause.end_late();
    }
    assert_eq!(process.wait().code(), Some(0));
    drop(pause);
    if cell.case == "busy-peer" {
        expect_messages(&mut news, MESSAGES);
        expect_leave(&peer);
    }
    peer.shutdown();
}
