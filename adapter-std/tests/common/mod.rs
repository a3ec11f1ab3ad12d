//! The toy machine on plain threads.

#![allow(dead_code, unreachable_pub, reason = "every test binary uses its part")]

mod toy;

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use adapter_std::machine::{Limits, Options, Sockets, spawn_with};
use adapter_std::{Events, Handle};
use swim_core::Addr;
pub use toy::{Seen, Toy};

/// Far longer than any step of a test takes.
pub const TIMEOUT: Duration = Duration::from_secs(60);
pub type Running = (Handle<Toy>, Events<Toy>);

pub fn localhost() -> SocketAddr {
    (Ipv4Addr::LOCALHOST, 0).into()
}

pub fn toy() -> Running {
    toy_with(Limits::default())
}

pub fn toy_with(limits: Limits) -> Running {
    let sockets = Sockets::bind(localhost()).expect("the test needs a free port");
    spawn_with(Toy::default(), sockets, Options { limits, farewell: None }).expect("the test needs a thread")
}

pub fn addr(handle: &Handle<Toy>) -> Addr {
    handle.local_addr().clone()
}

/// Returns the address, for the test's own sockets.
pub fn ip(handle: &Handle<Toy>) -> SocketAddr {
    handle.local_addr().as_ip().expect("an IP address")
}

/// Returns the next event.
pub fn next(events: &mut Events<Toy>) -> Seen {
    events.next_timeout(TIMEOUT).expect("an event before the timeout")
}

/// Polls `done` until it returns `true`.
#[allow(clippy::disallowed_methods, reason = "nothing announces this state")]
pub fn eventually(what: &str, mut done: impl FnMut() -> bool) {
    let pause = Duration::from_millis(2);
    for _ in 0..TIMEOUT.as_millis() / pause.as_millis() {
        if done() {
            return;
        }
        std::thread::sleep(pause);
    }
    panic!("never: {what}");
}
