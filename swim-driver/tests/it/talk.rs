//! The futures of a member that exchanges messages, polled by the test.

use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use swim_core::{ClusterId, Config, Instant, Keyring, Local, Name, Node};
use swim_driver::talk::options;
use swim_driver::{Driving, Handle, Options, Progress, Sockets, epoch_now, seed, start};
use swim_talk::{
    Bytes, CallError, CallErrorKind, CallOptions, Dest, Raw, SubscribeOptions, Talk, TalkConfig, Topic,
};

/// Number of concurrent calls.
const AT_ONCE: usize = 16;
/// Far longer than any step of a test takes.
const TIMEOUT: Duration = Duration::from_secs(60);
const ECHO: Topic<Bytes, Bytes, Raw> = Topic::new("echo");

fn member(name: &str, config: TalkConfig) -> (Handle<Talk>, Driving<Talk>) {
    let sockets = Sockets::bind(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).unwrap();
    let (cluster, name, addr) =
        (ClusterId::from_name("talk"), Name::new(name).unwrap(), sockets.local_addr().clone());
    let local = Local { cluster, name, addr, epoch: epoch_now() };
    let node = Node::new(Config::local(), local, Keyring::plain(), seed().unwrap(), Instant::ZERO).unwrap();
    // No peer is driven at the end of a test, so none would confirm a leave.
    let options = Options { farewell: None, ..options() };
    let (handle, _, driving) = start(Talk::new(node, config).unwrap(), sockets, options);
    (handle, driving)
}

fn poll<F: Future>(future: F) -> Poll<F::Output> {
    pin!(future).poll(&mut Context::from_waker(Waker::noop()))
}

#[test]
fn a_request_that_is_too_long_fails_before_it_is_sent() {
    let mut config = TalkConfig::default();
    config.max_message = 1 << 10;
    let (member, _driving) = member("a", config);
    let answer: Poll<Result<Bytes, CallError>> = poll(member.ask(Dest::Any, &ECHO, &vec![0; 1_025].into()));
    let Poll::Ready(Err(fault)) = answer else { panic!("{answer:?}") };
    assert_eq!(fault.kind(), CallErrorKind::TooLong);
    assert!(!fault.kind().may_have_run());
    assert!(fault.to_string().contains("1025 bytes; the maximum is 1024"), "{fault}");
}

/// Drives a member for one turn, like a task of a runtime. Returns `Pending` if it yields to other tasks.
fn drive(driving: &Driving<Talk>) -> Poll<()> {
    let Poll::Ready(turn) = driving.poll_turn(&mut Context::from_waker(Waker::noop())) else {
        return Poll::Pending;
    };
    let mut turn = turn.expect("a running machine");
    let sources: Vec<_> = turn.sources().map(|(source, _)| source).collect();
    for source in sources {
        while turn.interest(source).read && turn.read(source) == Progress::More {}
        while turn.interest(source).write && turn.write(source) == Progress::More {}
    }
    turn.settle().expect("a running machine");
    Poll::Ready(())
}

/// Drives both members until `what` returns `Some`.
#[allow(clippy::disallowed_methods, reason = "the members wait for each other's sockets")]
#[track_caller]
fn drive_until<T>(members: [&Driving<Talk>; 2], mut what: impl FnMut() -> Option<T>) -> T {
    let pause = Duration::from_micros(500);
    for _ in 0..TIMEOUT.as_micros() / (2 * pause).as_micros() {
        if let Some(found) = what() {
            return found;
        }
        members.map(drive).iter().for_each(|_| std::thread::sleep(pause));
    }
    panic!("timed out");
}

#[test]
fn messages_of_several_tasks_are_sent_with_two_writes_and_a_single_call_immediately() {
    let ((caller, calling), (server, serving)) =
        (member("c", TalkConfig::default()), member("s", TalkConfig::default()));
    let both = [&calling, &serving];
    let mut requests = server.requests(&ECHO, SubscribeOptions::new().max_active(AT_ONCE)).unwrap();
    caller.join(&[server.local_addr().clone()]);
    let mut next = || match poll(requests.next()) {
        Poll::Ready(request) => request,
        Poll::Pending => None,
    };
    let writes = |member: &Handle<Talk>| member.stats().stream_writes;
    let patiently = CallOptions::new().timeout(TIMEOUT);
    let ask = || Box::pin(caller.ask_with(Dest::Any, &ECHO, &Bytes::from_static(b"hi"), patiently));

    // The first call opens the link. After that, a single call is written immediately, without a turn of the driver.
    let mut first = ask();
    drive_until(both, &mut next).answer(Ok(Bytes::new()));
    drive_until(both, || poll(first.as_mut()).is_ready().then_some(()));
    drive_until(both, || drive(&calling).is_ready().then_some(()));
    let before = writes(&caller);
    let mut calls = vec![ask()];
    assert_eq!(writes(&caller), before + 1);

    calls.resize_with(AT_ONCE, ask);
    for _ in 0..3 {
        calls.iter_mut().for_each(|call| assert!(poll(call.as_mut()).is_pending()));
        let mut asked = Vec::new();
        drive_until(both, || {
            asked.extend(std::iter::from_fn(&mut next));
            (asked.len() == AT_ONCE).then_some(())
        });
        let before = writes(&server);
        asked.into_iter().for_each(|request| request.answer(Ok(Bytes::new())));
        // The first few are written at once, so that the peer works on them meanwhile.
        assert_eq!((writes(&server), drive(&serving)), (before + 1, Poll::Pending), "other tasks run first");
        assert_eq!((drive(&serving), writes(&server)), (Poll::Ready(()), before + 2));

        drive_until(both, || {
            // The two writes may arrive in different turns.
            calls.retain_mut(|call| poll(call.as_mut()).is_pending());
            calls.is_empty().then_some(())
        });
        let before = writes(&caller);
        calls = std::iter::repeat_with(ask).take(AT_ONCE).collect();
        assert_eq!((writes(&caller), drive(&calling)), (before + 1, Poll::Pending), "other tasks run first");
        assert_eq!((drive(&calling), writes(&caller)), (Poll::Ready(()), before + 2));
    }
}

#[test]
fn the_waker_of_a_dropped_future_is_dropped() {
    struct Task;
    #[allow(clippy::manual_noop_waker, reason = "the test observes when it is dropped")]
    impl Wake for Task {
        fn wake(self: Arc<Self>) {}
    }
    let (member, _driving) = member("a", TalkConfig::default());
    let task = Arc::new(Task);
    let waker = Waker::from(Arc::clone(&task));
    let mut reading = Box::pin(member.read(7, |_, _| None::<()>));
    let mut call =
        Box::pin(member.ask_with(Dest::Any, &ECHO, &Bytes::new(), CallOptions::keep_trying(TIMEOUT)));
    assert!(reading.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    assert!(call.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
    drop(waker);
    assert_eq!(Arc::strong_count(&task), 3);
    drop(reading);
    drop(call);
    assert_eq!(Arc::strong_count(&task), 1);
}

#[test]
fn a_call_to_several_that_returns_its_first_response_cancels_no_handler_and_is_freed() {
    let ((caller, calling), (server, serving)) =
        (member("c", TalkConfig::default()), member("s", TalkConfig::default()));
    let both = [&calling, &serving];
    let mut services = [&caller, &server].map(|it| it.requests(&ECHO, SubscribeOptions::new()).unwrap());
    caller.join(&[server.local_addr().clone()]);
    drive_until(both, || caller.with(|talk, now| talk.serving(now, ECHO.id()).len() == 2).then_some(()));
    // A call owns its condition, so the count shows whether it is kept.
    let witness = Arc::new(true);
    let matches = Arc::clone(&witness);
    let options = CallOptions::new().timeout(TIMEOUT);
    let call = caller.ask_with(Dest::matching(&move |_| *matches), &ECHO, &Bytes::new(), options);
    let mut answer = |at: usize| {
        let request = drive_until(both, || match poll(services[at].next()) {
            Poll::Ready(request) => request,
            Poll::Pending => None,
        });
        request.answer(Ok(Bytes::new()));
    };
    answer(0);
    assert_eq!(poll(call), Poll::Ready(Ok(Bytes::new())));
    assert_eq!(Arc::strong_count(&witness), 2);
    answer(1);
    drive_until(both, || (Arc::strong_count(&witness) == 1).then_some(()));
}
