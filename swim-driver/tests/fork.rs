//! Handles in a forked process. A program of its own, so that no other test holds a lock at the fork.
#![cfg(all(unix, feature = "talk"))]

use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::ffi::OsStrExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::process::exit;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Waker};

use fork::{Fork, fork, waitpid};
use swim_core::{Addr, ClusterId, Config, Epoch, Instant, Keyring, Local, Name, Node};
use swim_driver::{Driving, Events, Handle, Options, Sockets, Source, start, talk};
use swim_talk::{Bytes, CallOptions, Dest, Raw, SubscribeOptions, Talk, TalkConfig, Topic};

const TOPIC: Topic<Bytes, Bytes, Raw> = Topic::new("fork");

type Command = fn(&Handle<Talk>);

/// Held by the test that runs.
static ALONE: Mutex<()> = Mutex::new(());

fn node(sockets: &Sockets) -> Node {
    let (cluster, name) = (ClusterId::from_name("fork"), Name::new("a").unwrap());
    let local = Local { cluster, name, addr: sockets.local_addr().clone(), epoch: Epoch::default() };
    Node::new(Config::lan(), local, Keyring::plain(), [1; 32], Instant::ZERO).unwrap()
}

fn member(addr: impl Into<Addr>) -> (Handle<Talk>, Events<Talk>, Driving<Talk>) {
    let sockets = Sockets::bind(addr).unwrap();
    let machine = Talk::new(node(&sockets), TalkConfig::default()).unwrap();
    start(machine, sockets, talk::options())
}

#[test]
fn a_forked_process_transmits_nothing() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let localhost = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let (seed, sockets) = (Sockets::bind(localhost).unwrap(), Sockets::bind(localhost).unwrap());
    let mut node = node(&sockets);
    node.join(Instant::ZERO, &[seed.local_addr().clone()]);
    let (_handle, _events, driving) = start(node, sockets, Options::default());
    let mut turn = driving.turn(Waker::noop()).unwrap();
    let forked = fork().unwrap();
    turn.settle();
    let has_connected = turn.sources().any(|(source, _)| matches!(source, Source::Stream(_)));
    match forked {
        Fork::Child => exit(has_connected.into()),
        Fork::Parent(child) => assert_eq!((has_connected, waitpid(child).unwrap()), (true, 0)),
    }
}

#[test]
fn a_forked_process_that_drops_a_member_locks_and_removes_nothing() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let path = std::env::temp_dir().join(format!("swim-fork-{}", std::process::id()));
    for is_locked in [false, true] {
        let (handle, events, driving) = member(Addr::unix_path(path.as_os_str().as_bytes()).unwrap());
        let subscription = handle.subscribe(&[&TOPIC], SubscribeOptions::new()).unwrap();
        let call = handle.ask_many(Dest::Any, &TOPIC, &Bytes::new(), CallOptions::new());
        let watch = handle.watch();
        let turn = is_locked.then(|| driving.turn(Waker::noop()));
        match fork().unwrap() {
            Fork::Child => {
                // The lock is never released, like that of another thread. Taking it again panics.
                std::mem::forget(turn);
                let all = (subscription, call, watch, events, handle, driving);
                exit(catch_unwind(AssertUnwindSafe(|| drop(all))).is_err().into());
            }
            Fork::Parent(child) => {
                drop(turn);
                assert_eq!((waitpid(child).unwrap(), path.exists()), (0, true), "locked: {is_locked}");
            }
        }
    }
    assert!(!path.exists());
}

#[test]
fn a_handle_refuses_to_work_in_a_forked_process() {
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let (handle, _events, _driving) = member(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    let commands: [(&str, Command); 6] = [
        ("look", |handle| handle.with_node(|_| ())),
        ("set", |handle| handle.set("role", "db").unwrap()),
        ("tell", |handle| assert!(handle.tell(Dest::All, &TOPIC, &Bytes::new()).is_ok())),
        ("broadcast", |handle| assert!(handle.broadcast(&TOPIC, &Bytes::new()).is_ok())),
        ("ask", |handle| drop(handle.ask(Dest::Any, &TOPIC, &Bytes::new()))),
        ("publish", |handle| {
            let publish = pin!(handle.publish(&TOPIC, &Bytes::new()));
            assert!(publish.poll(&mut Context::from_waker(Waker::noop())).is_ready());
        }),
    ];
    for (name, command) in commands {
        match fork().unwrap() {
            Fork::Child => {
                // A backtrace of the intended panic takes seconds.
                std::panic::set_hook(Box::new(|_| ()));
                let panic = catch_unwind(|| command(&handle)).err();
                let text = panic.as_ref().and_then(|panic| panic.downcast_ref::<&str>());
                exit(i32::from(!text.is_some_and(|text| text.contains("start another member"))));
            }
            Fork::Parent(child) => assert_eq!(waitpid(child).unwrap(), 0, "{name}"),
        }
        command(&handle);
    }
}

/// A forked process has copies of the descriptors, so closing one does not end its connection.
#[cfg(target_os = "linux")]
#[test]
fn an_aborted_stream_ends_for_the_peer_while_a_copy_of_its_socket_is_open() {
    use std::io::{ErrorKind, Read};
    use std::net::TcpListener;
    use std::time::Duration;

    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let (handle, _events, driving) = member(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)));
    handle.join(&[listener.local_addr().unwrap()]);
    let mut turn = driving.turn(Waker::noop()).unwrap();
    let (stream, socket) = turn.sources().find(|(source, _)| matches!(source, Source::Stream(_))).unwrap();
    let _copy = socket.try_clone().unwrap();
    let (mut peer, _) = listener.accept().unwrap();
    turn.fail(stream);
    peer.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
    assert_eq!(peer.read(&mut [0]).map_err(|error| error.kind()), Err(ErrorKind::ConnectionReset));
}
