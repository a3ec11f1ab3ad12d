//! Behaviours of members that exchange messages, on every adapter.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use adapter_std::Member;
use adapter_std::error::SendError;
use adapter_std::talk::{CallErrorKind, Dest, SubscribeOptions, TypedCallEvent, TypedDelivery, WhenFull};
use smol::channel;

use super::talker::{AT_ONCE, Deliveries, Talker, TextTopic, eventually};
use crate::adapters::Adapters;
use crate::page::list;
use crate::timeout::with_timeout;

type Behaviour = fn(Adapters);

pub(crate) const BEHAVIOURS: &[(&str, Behaviour)] = list![
    a_member_responds_to_the_call_of_another,
    a_call_takes_each_driver_one_turn,
    a_call_to_all_returns_each_response_as_soon_as_it_arrives,
    a_call_to_one_member_ends_with_its_last_response,
    a_call_finds_the_members_that_serve_it,
    a_member_sends_many_responses_as_fast_as_they_are_read,
    a_handler_with_many_responses_learns_that_its_call_was_cancelled,
    published_messages_reach_all_subscribers_in_order,
    an_event_reaches_all_members_and_those_that_replay_it,
    a_call_to_a_member_that_is_killed_meanwhile_may_have_run,
    a_handler_learns_that_its_call_was_cancelled,
    a_message_identifies_its_sender,
    a_handler_knows_whether_its_caller_is_proven,
    a_handler_that_panics_fails_only_its_own_call,
    a_publisher_and_a_sender_wait_for_a_slow_subscriber,
    a_subscriber_that_drops_learns_how_many_messages_it_missed,
    members_that_all_start_to_send_to_one_at_once_lose_nothing,
    a_member_that_has_ended_returns_errors_for_all_methods,
    a_request_is_cancelled_once_its_member_has_ended,
    a_short_leave_succeeds_if_only_its_confirmation_is_missing,
    a_request_can_be_answered_after_its_thread_has_dropped_the_last_handle,
];

const WORDS: TextTopic = TextTopic::new("test/words");

const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];

fn a_member_responds_to_the_call_of_another(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    alice.serve(&WORDS, |word| async move { Ok(format!("alice heard {word}")) });
    assert_eq!(bob.ask(&WORDS, "hello").as_deref(), Ok("alice heard hello"));
}

fn a_call_takes_each_driver_one_turn(adapters: Adapters) {
    const CALLS: u64 = 1_000;
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    alice.serve(&WORDS, |word| async move { Ok(word) });
    assert!(bob.ask(&WORDS, "the first opens the link").is_ok());
    let turns = || [&alice, &bob].map(Talker::turns);
    let before = turns();
    (0..CALLS).for_each(|_| assert!(bob.ask(&WORDS, "hello").is_ok()));
    for (before, after) in before.into_iter().zip(turns()) {
        // Probes also take some turns.
        assert!(after - before < CALLS * 3 / 2, "{} turns for {CALLS} calls", after - before);
    }
}

fn a_call_to_all_returns_each_response_as_soon_as_it_arrives(adapters: Adapters) {
    let members = adapters.cluster(NAMES);
    let (read, others_were_read) = channel::bounded::<()>(1);
    for (name, member) in NAMES.into_iter().zip(&members) {
        let others_were_read = others_were_read.clone();
        member.serve(&WORDS, move |question: String| {
            let others_were_read = others_were_read.clone();
            async move {
                if name == "erin" && question == "who?" {
                    others_were_read.recv().await.expect("the caller reads");
                }
                Ok(name.into())
            }
        });
    }
    members[0].await_readers(&WORDS, NAMES.len());

    let mut replies = members[0].ask_many(Dest::All, &WORDS, "who?");
    let mut answer = || match replies.next() {
        Some(TypedCallEvent::Answer { value, .. }) => value,
        other => panic!("{other:?} is not a response"),
    };
    let first: BTreeSet<String> = (1..NAMES.len()).map(|_| answer()).collect();
    assert_eq!(first, NAMES[..4].iter().copied().map(String::from).collect());
    read.try_send(()).expect("erin waits");
    assert_eq!(answer(), "erin");
    assert_eq!(replies.next(), Some(TypedCallEvent::Done { unanswered: Vec::new() }));
    assert_eq!(replies.next(), None);
}

fn a_call_to_one_member_ends_with_its_last_response(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    alice.serve(&WORDS, |word| async move { Ok(word) });
    let mut replies = bob.ask_many(Dest::Any, &WORDS, "one");
    assert!(matches!(replies.next(), Some(TypedCallEvent::Answer { value, .. }) if value == "one"));
    assert_eq!(replies.next(), None);
}

fn a_call_finds_the_members_that_serve_it(adapters: Adapters) {
    let [alice, bob, carol, dave] = adapters.cluster(["alice", "bob", "carol", "dave"]);
    let nobody = alice.ask_soon(Dest::All, &WORDS, "anyone?").unwrap_err();
    assert_eq!(nobody.kind(), CallErrorKind::NoHandler);
    let _readers = [&alice, &bob].map(|member| member.subscribe(&WORDS, SubscribeOptions::new()));
    carol.serve(&WORDS, |_| async { Ok("carol".into()) });
    dave.serve(&WORDS, |_| async { Ok("dave".into()) });
    alice.await_readers(&WORDS, 4);
    for name in ["carol", "dave", "carol"] {
        let is_it = |member: &Member<'_>| member.name().as_str() == name;
        assert_eq!(alice.ask_one(Dest::AnyWhere(&is_it), &WORDS, "you?").as_deref(), Ok(name));
        assert!(alice.ask(&WORDS, "anyone?").is_ok());
    }
    let nobody = alice.ask_soon(Dest::AnyWhere(&|_| false), &WORDS, "anyone?").unwrap_err();
    assert_eq!(nobody.kind(), CallErrorKind::NoHandler);
}

fn a_member_sends_many_responses_as_fast_as_they_are_read(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    let sent = Arc::default();
    let words: Vec<String> = (0..400).map(|number| format!("{number} {}", "x".repeat(10_000))).collect();
    alice.serve_many(&WORDS, words.clone(), &sent);
    let mut replies = bob.ask_many(Dest::Any, &WORDS, "all");
    for (read, word) in words.iter().enumerate() {
        assert!(
            matches!(replies.next(), Some(TypedCallEvent::Answer { value, .. }) if value == *word),
            "{read}"
        );
        let sent = sent.load(Ordering::SeqCst);
        // The window is 1 MiB, or 104 parts. A busy machine resembles a long link, on which the window grows to at most half
        // of that plus twice the parts that have been read.
        let window = 104.max(52 + 2 * (read + 1));
        assert!(sent <= read + 1 + window + 6, "{sent} were sent when {read} were read");
    }
    assert!(matches!(replies.next(), Some(TypedCallEvent::End(_))));
    assert_eq!(replies.next(), None);
}

fn a_handler_with_many_responses_learns_that_its_call_was_cancelled(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    let sent = Arc::<AtomicUsize>::default();
    let words = vec!["x".repeat(10_000); 4_000];
    alice.serve_many(&WORDS, words, &sent);
    let mut replies = bob.ask_many(Dest::Any, &WORDS, "all");
    assert!(matches!(replies.next(), Some(TypedCallEvent::Answer { .. })));
    drop(replies);
    // Four calls are served at a time, so the fifth one shows that an earlier one has ended.
    for _ in 0..4 {
        assert!(matches!(bob.ask_many(Dest::Any, &WORDS, "all").next(), Some(TypedCallEvent::Answer { .. })));
    }
    assert!(sent.load(Ordering::SeqCst) < 5 * 120);
}

fn published_messages_reach_all_subscribers_in_order(adapters: Adapters) {
    let members = adapters.cluster(NAMES);
    let readers = members.each_ref().map(|member| member.subscribe(&WORDS, SubscribeOptions::new()));
    members[0].await_readers(&WORDS, NAMES.len());
    let words: Vec<String> = (0..100).map(|number| format!("word {number}")).collect();
    for word in &words {
        assert_eq!(members[0].publish(&WORDS, word), NAMES.len());
    }
    for mut reader in readers {
        let read: Vec<String> = words.iter().map(|_| next_word(&mut reader)).collect();
        assert_eq!(read, words);
    }
}

fn an_event_reaches_all_members_and_those_that_replay_it(adapters: Adapters) {
    let members = adapters.cluster(NAMES);
    let early = members[1..].iter().map(|member| member.subscribe(&WORDS, SubscribeOptions::new()));
    let mut readers: Vec<_> = early.collect();
    let words: Vec<String> = (0..10).map(|number| format!("event {number}")).collect();
    words.iter().for_each(|word| members[0].broadcast(&WORDS, word));
    readers.push(members[0].subscribe(&WORDS, SubscribeOptions::new().replay()));
    for mut reader in readers {
        let read: Vec<String> = words.iter().map(|_| next_word(&mut reader)).collect();
        assert_eq!(read, words);
    }
}

fn a_call_to_a_member_that_is_killed_meanwhile_may_have_run(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    let (start, started) = channel::bounded(1);
    alice.serve(&WORDS, move |_| {
        start.try_send(()).expect("one call");
        std::future::pending()
    });
    let caller = bob.clone();
    let call = thread::spawn(move || caller.ask(&WORDS, "hello"));
    with_timeout(started.recv()).expect("a call");
    alice.kill();
    let fault = call.join().expect("the call ends").expect_err("no member could answer");
    assert!(fault.kind() == CallErrorKind::Lost && fault.kind().may_have_run(), "{fault}");
}

fn a_handler_learns_that_its_call_was_cancelled(adapters: Adapters) {
    struct Handling(channel::Sender<&'static str>);
    impl Drop for Handling {
        fn drop(&mut self) {
            self.0.try_send("dropped").expect("the test waits");
        }
    }
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    let (sender, receiver) = channel::unbounded();
    alice.serve(&WORDS, move |word| {
        let handling = (!word.is_empty()).then(|| Handling(sender.clone()));
        async move {
            if let Some(Handling(sender)) = &handling {
                sender.try_send("started").expect("the test waits");
                std::future::pending::<()>().await;
            }
            Ok(word)
        }
    });
    bob.await_readers(&WORDS, 1);
    let call = bob.ask_many(Dest::All, &WORDS, "hello");
    assert_eq!(with_timeout(receiver.recv()), Ok("started"));
    drop(call);
    assert_eq!(with_timeout(receiver.recv()), Ok("dropped"));
}

fn a_message_identifies_its_sender(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    let mut reader = alice.subscribe(&WORDS, SubscribeOptions::new());
    bob.await_readers(&WORDS, 1);
    let Some(TypedDelivery::Message { from, .. }) = reader.next() else { panic!("no message") };
    assert_eq!(alice.name_of(from).as_deref(), Some("bob"));
}

fn a_handler_knows_whether_its_caller_is_proven(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    alice.serve_certainty(&WORDS);
    assert_eq!(bob.ask(&WORDS, "is it me?"), Ok(adapters.prove_senders().to_string()));
    assert_eq!(alice.ask(&WORDS, "is it me?").as_deref(), Ok("true"), "it told itself");
}

fn a_handler_that_panics_fails_only_its_own_call(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    alice.serve(&WORDS, |word| async move {
        // Unlike `panic!`, this prints nothing.
        if word == "panic" { std::panic::resume_unwind(Box::new("as the caller wants")) } else { Ok(word) }
    });
    for _ in 0..2 * AT_ONCE {
        assert_eq!(bob.ask(&WORDS, "panic").map_err(|fault| fault.kind()), Err(CallErrorKind::Refused));
    }
    assert_eq!(bob.ask(&WORDS, "hello").as_deref(), Ok("hello"));
}

fn a_publisher_and_a_sender_wait_for_a_slow_subscriber(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    let mut reader = alice.subscribe(&WORDS, SubscribeOptions::new());
    bob.await_readers(&WORDS, 1);
    let word = |number: usize| format!("{number:0>60000}");
    let mut sent = 0;
    while bob.tell(&WORDS, &word(sent)) != Err(SendError::Full) {
        sent += 1;
    }
    let publisher = thread::spawn(move || {
        for number in sent..sent + 200 {
            let send = if number < sent + 100 { Talker::publish } else { Talker::send };
            assert_eq!(send(&bob, &WORDS, &word(number)), 1);
        }
        // Dropping it would end the member while the last words are in its queue.
        bob
    });
    for number in 0..sent + 200 {
        assert!(next_word(&mut reader) == word(number), "word {number}");
    }
    publisher.join().expect("all is sent");
}

fn a_subscriber_that_drops_learns_how_many_messages_it_missed(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    let mut reader =
        alice.subscribe(&WORDS, SubscribeOptions::new().max_messages(3).when_full(WhenFull::DropOldest));
    bob.await_readers(&WORDS, 1);
    // Messages keep their order, so none of those that announced the reader arrives after this one.
    assert_eq!(bob.tell(&WORDS, "begin"), Ok(1));
    while !matches!(reader.next().expect("it begins"), TypedDelivery::Message { value, .. } if value == "begin")
    {
    }
    let (before, sent) = (alice.stats().inboxes_full, 10);
    for number in 1..=sent {
        assert_eq!(bob.tell(&WORDS, &format!("word {number}")), Ok(1));
    }
    eventually(|| alice.stats().inboxes_full >= before + sent - 3);
    let TypedDelivery::Missed { count, .. } = reader.next().expect("what is missing") else {
        panic!("a message before those that are missing")
    };
    assert_eq!(count, sent - 3);
    assert_eq!([(); 3].map(|()| next_word(&mut reader)), ["word 8", "word 9", "word 10"]);
}

fn members_that_all_start_to_send_to_one_at_once_lose_nothing(adapters: Adapters) {
    // The members on smol share one thread. Unoptimised and on a busy machine, it falls so far behind with many identities to
    // verify that their dials time out. The smaller cluster still exceeds `streams_per_source`.
    if depth::is_quick() {
        send_to_one_at_once::<16>(adapters);
    } else {
        send_to_one_at_once::<40>(adapters);
    }
}

fn send_to_one_at_once<const MEMBERS: usize>(adapters: Adapters) {
    const SENT: usize = 20;
    // Each has four of its own, and both ends of two watches, a link and a join.
    tests::require::descriptors(12 * MEMBERS);
    let names: [&str; MEMBERS] = std::array::from_fn(|number| &*format!("member-{number}").leak());
    let members = adapters.cluster(names);
    // Each also sends an empty message to find the reader.
    let mut reader = members[0].subscribe(&WORDS, SubscribeOptions::new().max_messages(MEMBERS * (SENT + 1)));
    thread::scope(|scope| {
        for member in &members[1..] {
            let member = member.clone();
            scope.spawn(move || {
                member.await_readers(&WORDS, 1);
                (0..SENT).for_each(|_| assert_eq!(member.publish(&WORDS, "hello"), 1));
            });
        }
    });
    (0..(MEMBERS - 1) * SENT).for_each(|_| assert_eq!(next_word(&mut reader), "hello"));
}

/// The next message that is not empty.
fn next_word(reader: &mut Deliveries) -> String {
    loop {
        match reader.next() {
            Some(TypedDelivery::Message { value, .. }) if value.is_empty() => {}
            Some(TypedDelivery::Message { value, .. }) => return value,
            other => panic!("{other:?} is not a message"),
        }
    }
}

fn a_member_that_has_ended_returns_errors_for_all_methods(adapters: Adapters) {
    let [alice, _bob] = adapters.cluster(["alice", "bob"]);
    alice.kill();
    assert_eq!(alice.refuses(&WORDS), [true; 5]);
}

fn a_request_is_cancelled_once_its_member_has_ended(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    let _call = bob.ask_many(Dest::Any, &WORDS, "hello");
    let incoming = alice.next_request(&WORDS);
    assert!(!alice.is_cancelled(&incoming.request()));
    alice.kill();
    assert!(alice.is_cancelled(&incoming.request()));
}

fn a_short_leave_succeeds_if_only_its_confirmation_is_missing(adapters: Adapters) {
    let (seed, member) = adapters.beside_blocking_seed();
    let ((block, blocked), (release, released)) = (channel::bounded(1), channel::bounded::<()>(1));
    thread::spawn(move || seed.with(|_, _| (block.send_blocking(()), released.recv_blocking())));
    with_timeout(blocked.recv()).expect("the seed is busy");
    assert!(member.leave_within(Duration::from_millis(400)));
    drop(release);
}

fn a_request_can_be_answered_after_its_thread_has_dropped_the_last_handle(adapters: Adapters) {
    let [alice, bob] = adapters.cluster(["alice", "bob"]);
    let mut call = bob.ask_many(Dest::Any, &WORDS, "hello");
    let incoming = alice.next_request(&WORDS);
    drop(alice);
    incoming.answer(Ok("goodbye".into()));
    assert!(matches!(call.next(), Some(TypedCallEvent::Answer { .. })));
}
