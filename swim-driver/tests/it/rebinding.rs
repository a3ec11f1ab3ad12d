//! Broken sockets are bound again.

#![cfg(target_os = "linux")]

use std::net::{Ipv4Addr, Shutdown, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Wake, Waker};
use std::thread;

use crate::ports::free_addr;
use crate::quiet::{Quiet, turn};
use swim_driver::{Driving, Handle, Options, Sockets, Source, start};

#[test]
fn a_broken_listener_is_bound_again_to_the_same_address() {
    let (handle, driving) = quiet();
    let addr = handle.local_addr().as_ip().unwrap();
    turn(&driving);
    let first = driving.turn(Waker::noop()).unwrap();
    first.socket(Source::Listener).unwrap().shutdown(Shutdown::Both).unwrap();
    drop(first);
    await_rebind(&handle, &driving);

    assert_eq!((handle.stats().accept_errors, handle.stats().rebinds), (1, 1));
    let sender = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    sender.send_to(b"still there?", addr).unwrap();
    turn(&driving);
    assert_eq!(handle.stats().datagrams_received, 1);
}

#[test]
fn a_failed_bind_is_repeated() {
    let (handle, driving) = quiet();
    let addr = handle.local_addr().as_ip().unwrap();
    driving.turn(Waker::noop()).unwrap().fail(Source::Datagrams);
    let other = UdpSocket::bind(addr).expect("the old socket is closed");
    let tried = wait(&driving, turn(&driving));
    assert!(wait(&driving, tried) > tried, "there is a pause between attempts");
    assert_eq!(handle.stats().rebinds, 0);
    drop(other);
    await_rebind(&handle, &driving);
}

/// An adapter notices that only after `settle`.
#[test]
fn the_driver_is_woken_to_bind_a_socket_that_it_cannot_watch() {
    let (_handle, driving) = quiet();
    turn(&driving);
    let flag = Arc::new(WakeFlag::default());
    let mut turn = driving.turn(&Arc::clone(&flag).into()).unwrap();
    turn.settle().unwrap();
    turn.fail(Source::Datagrams);
    drop(turn);
    assert!(flag.0.load(Relaxed));
}

#[derive(Default)]
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

fn quiet() -> (Handle<Quiet>, Driving<Quiet>) {
    let sockets = Sockets::bind(free_addr()).unwrap();
    let (handle, _, driving) = start(Quiet::default(), sockets, Options::default());
    (handle, driving)
}

/// Takes turns when they are due, until the sockets were bound again.
fn await_rebind(handle: &Handle<Quiet>, driving: &Driving<Quiet>) {
    let mut due = turn(driving);
    for _ in 0..10 {
        if handle.stats().rebinds > 0 {
            return;
        }
        due = wait(driving, due);
    }
    panic!("not bound again: {:?}", handle.stats());
}

/// Waits until a turn is due, and takes it.
#[allow(clippy::disallowed_methods, reason = "the test waits like a driver")]
fn wait(driving: &Driving<Quiet>, due: swim_core::Instant) -> swim_core::Instant {
    thread::sleep(due.since(driving.clock().now()));
    turn(driving)
}
