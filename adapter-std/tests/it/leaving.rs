//! How long a call to leave blocks, and the leave after the drop of the last handle.

use std::sync::mpsc;
use std::time::Duration;

use adapter_std::talk::{self, CallOptions, Dest, SubscribeOptions, Talk, TalkConfig, Topic, TypedCallEvent};
use adapter_std::{Builder, Events, Handle, Key, member};

const WORK: Topic<u32, u32> = Topic::new("work");
const NEWS: Topic<u32> = Topic::new("news");
/// Far longer than any step of a test takes.
const TIMEOUT: Duration = Duration::from_secs(60);

fn start(member: Builder) -> (Handle, Events) {
    member.bind("127.0.0.1:0").spawn().expect("it starts")
}

#[test]
fn a_member_that_is_alone_leaves_immediately_and_can_leave_again() {
    let (alone, _) = start(member("leaving", "alone", Key::from_bytes([7; 32])));
    assert!(alone.leave(TIMEOUT));
    assert!(alone.leave(TIMEOUT));
}

#[test]
fn leaving_with_a_timeout_of_zero_is_a_shutdown() {
    let key = Key::from_bytes([7; 32]);
    let (stays, _events) = start(member("leaving", "stays", key.clone()));
    let (hasty, events) = start(member("leaving", "hasty", key).join(stays.local_addr()));
    hasty.wait_for(TIMEOUT, |members| members.len() == 2).expect("they meet");
    let _ = hasty.leave(Duration::ZERO);
    assert!(events.last().is_some(), "the events end, after its own leaving at least");
}

/// Starts a member whose requests have no time limit in a leave.
fn start_patient(name: &str, seed: Option<&Handle<Talk>>) -> Handle<Talk> {
    let mut messages = TalkConfig::default();
    messages.leave_time = TIMEOUT;
    let mut member =
        talk::member("leaving", name, Key::from_bytes([7; 32])).messages(messages).bind("127.0.0.1:0");
    if let Some(seed) = seed {
        member = member.join(seed.local_addr());
    }
    member.spawn().expect("it starts").0
}

#[test]
fn a_thread_can_take_its_queued_jobs_after_it_has_dropped_the_last_handle() {
    let alice = start_patient("alice", None);
    let requests = alice.requests(&WORK, SubscribeOptions::new()).expect("it serves");
    for job in 0..3 {
        alice.tell(Dest::named("alice"), &WORK, &job).expect("it is queued");
    }
    drop(alice);
    let mut jobs = Vec::new();
    for request in requests {
        jobs.push(*request.value());
        request.answer(Ok(0));
    }
    assert_eq!(jobs, [0, 1, 2]);
}

#[test]
fn a_handler_can_send_through_a_weak_handle_while_its_member_leaves() {
    let bob = start_patient("bob", None);
    let mut news = bob.subscribe(&[&NEWS], SubscribeOptions::new()).expect("an inbox");
    let alice = start_patient("alice", Some(&bob));
    let (start, started) = mpsc::channel();
    let (weak, caller) = (alice.downgrade(), bob.downgrade());
    let serving = alice.serve(&WORK, 1, move |job, _| {
        start.send(()).expect("the test waits");
        // A member that leaves withdraws its topics.
        let caller = caller.upgrade().ok_or("bob has ended")?;
        caller.wait_for(TIMEOUT, |_| caller.serving(&WORK).is_empty());
        weak.upgrade().ok_or("alice has ended")?.tell(Dest::named("bob"), &NEWS, &job)?;
        Ok(job)
    });
    serving.expect("it serves");
    let mut call = bob.ask_many(Dest::Any, &WORK, &7, CallOptions::keep_trying(TIMEOUT));
    started.recv_timeout(TIMEOUT).expect("a request");
    drop(alice);
    let response = call.next();
    assert!(matches!(response, Some(TypedCallEvent::Answer { value: 7, .. })), "{response:?}");
    assert!(news.next_timeout(TIMEOUT).is_some());
}

#[test]
fn an_upgraded_handle_neither_ends_its_member_nor_keeps_it_running() {
    let (alone, _) = start(member("leaving", "alone", Key::from_bytes([7; 32])));
    let weak = alone.downgrade();
    drop(weak.upgrade());
    alone.set("role", "db").expect("it runs");
    let upgraded = weak.upgrade().expect("it runs");
    drop(alone);
    assert!(upgraded.set("role", "web").is_err());
    upgraded.shutdown();
    assert!(weak.upgrade().is_none());
}
