//! Handles in a forked process.

use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::UnixStream;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::task::{Context, Waker};

use fork::{Fork, fork, waitpid};
// `std::process::exit` takes a lock that a starting or ending thread of a member may have held at the fork.
use signal_hook::low_level::exit;
use swim_core::{Addr, ClusterId, Config, Epoch, Instant, Keyring, Local, Name, Node};
use swim_driver::{Builder, Driving, Error, Events, Handle, Options, Sockets, Source, start, talk};
use swim_talk::{Bytes, CallOptions, Dest, Raw, SubscribeOptions, Talk, TalkConfig, Topic};

const TOPIC: Topic<Bytes, Bytes, Raw> = Topic::new("fork");

type Command = fn(&Handle<Talk>);

macro_rules! named {
    ($test:ident) => {
        (stringify!($test), $test)
    };
}

/// The first one starts a thread in a forked process, which takes that lock too. So it runs before any member has had a thread.
pub(crate) const TESTS: &[(&str, fn())] = &[
    named!(a_state_is_free_after_a_crash_while_a_forked_process_lives_that_has_dropped_the_handle),
    named!(a_forked_process_transmits_nothing),
    named!(a_forked_process_that_drops_a_member_locks_and_removes_nothing),
    named!(a_handle_refuses_to_work_in_a_forked_process),
    #[cfg(target_os = "linux")]
    named!(an_aborted_stream_ends_for_the_peer_while_a_copy_of_its_socket_is_open),
    named!(a_state_is_free_after_its_member_has_ended_while_a_forked_process_lives),
    named!(a_forked_process_that_drops_a_member_leaves_its_state_locked),
];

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

fn a_forked_process_transmits_nothing() {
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

fn a_forked_process_that_drops_a_member_locks_and_removes_nothing() {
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

fn a_handle_refuses_to_work_in_a_forked_process() {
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
fn an_aborted_stream_ends_for_the_peer_while_a_copy_of_its_socket_is_open() {
    use std::io::ErrorKind;
    use std::net::TcpListener;
    use std::time::Duration;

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

/// Returns the path of a state file in a folder that does not exist yet.
fn state_file(test: &str) -> PathBuf {
    std::env::temp_dir().join(format!("swim-fork-{test}-{}", std::process::id())).join("state")
}

fn member_with_state(file: &Path) -> Result<(Handle, Driving<Node>), Error> {
    let member = Builder::new("fork", "a", Keyring::plain(), |handle, _, driving| Ok((handle, driving)));
    member.bind("127.0.0.1:0").state_file(file).spawn()
}

/// Waits until all copies of the other end are closed.
fn wait_for_close(mut stream: UnixStream) {
    assert_eq!(stream.read(&mut [0]).unwrap(), 0);
}

/// Starts a member with this state under another name, so that only the lock decides. Removes the folder.
fn start_successor(file: &Path) -> Result<(), Error> {
    let member = Builder::new("fork", "b", Keyring::plain(), |handle, _, _| Ok(handle));
    let started = member.bind("127.0.0.1:0").state_file(file).spawn().map(drop);
    let _ = std::fs::remove_dir_all(file.parent().unwrap());
    started
}

fn a_state_is_free_after_its_member_has_ended_while_a_forked_process_lives() {
    let file = state_file("ended");
    let member = member_with_state(&file).unwrap();
    let (parent_end, child_end) = UnixStream::pair().unwrap();
    let Fork::Parent(child) = fork().unwrap() else {
        drop(parent_end);
        wait_for_close(child_end);
        exit(0);
    };
    drop(member);
    let started = start_successor(&file);
    drop(parent_end);
    assert_eq!(waitpid(child).unwrap(), 0);
    started.unwrap();
}

fn a_forked_process_that_drops_a_member_leaves_its_state_locked() {
    let file = state_file("dropped");
    let member = member_with_state(&file).unwrap();
    let Fork::Parent(child) = fork().unwrap() else {
        drop(member);
        exit(0);
    };
    assert_eq!(waitpid(child).unwrap(), 0);
    let lock = std::fs::File::open(file.with_extension("lock")).unwrap();
    let locked = rustix::fs::flock(&lock, rustix::fs::FlockOperation::NonBlockingLockExclusive);
    drop(member);
    let _ = std::fs::remove_dir_all(file.parent().unwrap());
    assert_eq!(locked, Err(rustix::io::Errno::WOULDBLOCK));
}

fn a_state_is_free_after_a_crash_while_a_forked_process_lives_that_has_dropped_the_handle() {
    let file = state_file("crashed");
    let (test_end, worker_end) = UnixStream::pair().unwrap();
    let (ready, not_ready) = UnixStream::pair().unwrap();
    let Fork::Parent(program) = fork().unwrap() else {
        drop(test_end);
        let member = member_with_state(&file).unwrap();
        if let Fork::Child = fork().unwrap() {
            drop((member, not_ready));
            wait_for_close(worker_end);
        }
        // No destructor runs, as in a crash.
        exit(0);
    };
    drop(not_ready);
    assert_eq!(waitpid(program).unwrap(), 0);
    wait_for_close(ready);
    start_successor(&file).unwrap();
}
