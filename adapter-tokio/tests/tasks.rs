//! Messages between members in a program that uses tokio.

#[path = "../../tests/support/own_thread.rs"]
mod own_thread;

use std::future::pending;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use adapter_tokio::talk::{CallError, CallOptions, Dest, OwnedDest, SubscribeOptions, Talk, Topic, member};
use adapter_tokio::{Fact, Handle, Key, State};
use tokio::runtime::Runtime;

const WORK: Topic<(), bool> = Topic::new("work");
const DOUBLE: Topic<String, u32> = Topic::new("double");
/// Far longer than any step of a test takes.
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_member_with_its_own_thread_responds_while_a_handler_blocks() {
    own_thread::responds_while_a_handler_blocks(member).await;
}

async fn double(cluster: Handle<Talk>, text: String) -> Result<u32, CallError> {
    let number: u32 = text.parse()?;
    cluster.set("last", &text)?;
    cluster.tell(Dest::All, &WORK, &())?;
    number.checked_mul(2).ok_or("it is too large".into())
}

#[tokio::test]
async fn tasks_can_store_destinations_and_handlers_can_return_any_error() {
    let (cluster, _) =
        member("tasks", "alice", Key::from_bytes([7; 32])).bind("127.0.0.1:0").spawn().expect("it starts");
    let handle = cluster.clone();
    cluster.serve(&DOUBLE, 1, move |text, _| double(handle.clone(), text)).expect("it serves");
    let ask = |to: OwnedDest, text: &str| {
        let (cluster, text) = (cluster.clone(), text.to_owned());
        tokio::spawn(async move {
            let ask = CallOptions::keep_trying(TIMEOUT);
            let first = cluster.ask_with(to.dest(), &DOUBLE, &text, ask).await;
            // The destination lives as long as the task.
            assert_eq!(cluster.ask_with(to.dest(), &DOUBLE, &text, ask).await, first);
            first
        })
    };
    assert_eq!(ask(OwnedDest::owner("key"), "21").await.expect("no panic"), Ok(42));
    assert_eq!(ask(OwnedDest::owner(7_u64), "21").await.expect("no panic"), Ok(42));
    for (text, why) in [("x", "invalid digit found in string"), ("4294967295", "it is too large")] {
        let fault = ask(OwnedDest::Any, text).await.expect("no panic").expect_err("no number");
        assert_eq!(fault, CallError::refused(why));
    }
    let unknown = Topic::<(), ()>::new("shop/unknown");
    let options = CallOptions::new().timeout(TIMEOUT);
    let fault = cluster.ask_with(Dest::Any, &unknown, &(), options).await.expect_err("there is none");
    assert_eq!(fault.to_string(), "no member serves the topic \"shop/unknown\"");
}

/// Its tasks have handles, so it does not leave before the runtime ends.
#[test]
fn a_member_whose_runtime_ends_leaves_the_cluster() {
    let [stays, ends] = [(); 2].map(|()| tokio::runtime::Runtime::new().expect("a runtime"));
    let start = |name: &str| member("runtimes", name, Key::from_bytes([7; 32])).bind("127.0.0.1:0");
    let within = stays.enter();
    let (alice, mut events) = start("alice").spawn().expect("it starts");
    drop(within);
    ends.block_on(async {
        let (bob, _) = start("bob").join(alice.local_addr()).spawn().expect("it starts");
        // Otherwise it would know no member to notify.
        bob.timeout(TIMEOUT, bob.wait_for(|members| members.len() == 2)).await.expect("they meet");
        tokio::spawn(async move { bob.wait_for(|_| false).await });
    });
    stays.block_on(async {
        alice.timeout(TIMEOUT, alice.wait_for(|members| members.len() == 2)).await.expect("they meet");
    });
    drop(ends);
    let fact = stays.block_on(alice.timeout(TIMEOUT, async {
        loop {
            let fact = events.next().await.expect("it stays").fact;
            if matches!(fact, Fact::Left { .. } | Fact::Failed { .. }) {
                return fact;
            }
        }
    }));
    assert!(matches!(fact, Ok(Fact::Left { .. })), "{fact:?}");
}

#[test]
fn a_member_can_start_at_the_address_of_one_whose_runtime_has_just_ended() {
    let [(ours, alice), (theirs, _bob)] = tell_a_paused_member();
    let closed = alice.clone();
    let peer = thread::spawn(move || theirs.block_on(closed.closed()));
    drop(ours);
    let runtime = Runtime::new().expect("a runtime");
    let _within = runtime.enter();
    member("runtimes", "carol", Key::from_bytes([7; 32]))
        .bind(alice.local_addr())
        .spawn()
        .expect("it starts");
    assert_eq!(alice.with(|talk, _| talk.undelivered()), None);
    peer.join().expect("no panic");
}

#[test]
fn members_that_end_with_one_runtime_confirm_the_messages_of_each_other() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let start = |name: &str| member("runtimes", name, Key::from_bytes([7; 32])).bind("127.0.0.1:0");
    let (members, _inboxes) = runtime.block_on(async {
        let (alice, _) = start("alice").spawn().expect("it starts");
        let (bob, _) = start("bob").join(alice.local_addr()).spawn().expect("it starts");
        let inboxes = [&alice, &bob].map(|member| member.subscribe(&[&WORK], SubscribeOptions::new()));
        for member in [&alice, &bob] {
            member.timeout(TIMEOUT, member.wait_for(|all| all.len() == 2)).await.expect("they meet");
        }
        alice.tell(Dest::named("bob"), &WORK, &()).expect("it is queued");
        bob.tell(Dest::named("alice"), &WORK, &()).expect("it is queued");
        ([alice, bob], inboxes)
    });
    drop(runtime);
    let later = Runtime::new().expect("a runtime");
    for member in members {
        later.block_on(async { tokio::time::timeout(TIMEOUT, member.closed()).await }).expect("it ends");
        assert_eq!(member.with(|talk, _| talk.undelivered()), None);
        assert!(member.with_node(|node| node.local().state() == State::Left));
    }
}

/// Starts alice and bob, each in a runtime that runs only in `block_on`. Bob has not confirmed a message of alice.
fn tell_a_paused_member() -> [(Runtime, Handle<Talk>); 2] {
    let [ours, theirs] = [(); 2]
        .map(|()| tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime"));
    let start = |name: &str| {
        member("runtimes", name, Key::from_bytes([7; 32])).bind("127.0.0.1:0").tolerated_pause(TIMEOUT)
    };
    let (bob, _) = theirs.block_on(async { start("bob").spawn() }).expect("it starts");
    // The message needs an inbox for as long as bob runs.
    std::mem::forget(bob.subscribe(&[&WORK], SubscribeOptions::new()).expect("an inbox"));
    let (alice, _) =
        ours.block_on(async { start("alice").join(bob.local_addr()).spawn() }).expect("it starts");
    let meet = || alice.timeout(TIMEOUT, alice.wait_for(|members| members.len() == 2));
    thread::scope(|scope| {
        scope.spawn(|| theirs.block_on(bob.timeout(TIMEOUT, alice.wait_for(|members| members.len() == 2))));
        ours.block_on(meet()).expect("they meet");
    });
    alice.tell(Dest::named("bob"), &WORK, &()).expect("it is queued");
    [(ours, alice), (theirs, bob)]
}

#[tokio::test]
async fn a_replaced_handler_ends_when_its_last_queued_request_is_cancelled() {
    let (cluster, _) =
        member("tasks", "alice", Key::from_bytes([7; 32])).bind("127.0.0.1:0").spawn().expect("it starts");
    let (start, started) = mpsc::channel();
    let replaced = cluster.serve(&WORK, 1, move |(), _| {
        start.send(()).expect("the test waits");
        pending()
    });
    let call = || cluster.ask_with(Dest::named("alice"), &WORK, &(), CallOptions::new().timeout(2 * TIMEOUT));
    let (_running, queued) = (call(), call());
    while started.try_recv().is_err() {
        tokio::task::yield_now().await;
    }
    cluster.serve(&WORK, 1, |(), _| async { Ok(true) }).expect("it serves");
    let mut replaced = replaced.expect("it serves");
    cluster.timeout(Duration::from_millis(10), &mut replaced).await.expect_err("a request is queued");
    drop(queued);
    cluster.timeout(TIMEOUT / 12, replaced).await.expect("its task ends");
}
