//! A member is not blocked by the tasks of its program.

use std::sync::Mutex;
use std::sync::mpsc::channel;
use std::time::Duration;

use swim_driver::{Builder, Events, Handle, Key};
use swim_talk::{CallOptions, Dest, Talk, Topic};

const WORK: Topic<(), bool> = Topic::new("work");
/// Far longer than any step takes.
const TIMEOUT: Duration = Duration::from_secs(60);

type Member = Builder<(Handle<Talk>, Events<Talk>)>;

/// Must run where all tasks share one thread, which the handler then blocks.
pub(crate) async fn responds_while_a_handler_blocks(member: fn(&str, &str, Key) -> Member) {
    let member = |name| member("threads", name, Key::from_bytes([7; 32])).bind("127.0.0.1:0").own_thread();
    let (alice, _) = member("alice").spawn().expect("it starts");
    let (begin, has_begun) = channel();
    let (meet, have_met) = channel();
    let have_met = Mutex::new(have_met);
    let serve = alice.serve(&WORK, 1, move |(), _| {
        begin.send(()).expect("the test waits");
        let have_met = have_met.lock().expect("no panic").recv_timeout(TIMEOUT);
        std::future::ready(Ok(have_met.is_ok()))
    });
    serve.expect("it serves");
    let work = alice.ask_with(Dest::Any, &WORK, &(), CallOptions::keep_trying(2 * TIMEOUT));
    has_begun.recv_timeout(TIMEOUT).expect("the handler runs");

    // Bob can only learn of the other member from alice.
    let (bob, _) = member("bob").join(alice.local_addr()).spawn().expect("it starts");
    bob.wait_for(|members| members.len() == 2).await.expect("they meet");
    meet.send(()).expect("the handler waits");
    assert_eq!(work.await, Ok(true));
}
