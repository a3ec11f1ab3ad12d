//! The toy machine on any adapter, which must keep the contract. Only this file distinguishes them.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use smol::Timer;
use smol::future::{FutureExt, block_on};
use swim_core::{Addr, Checked, Instant};
use swim_driver::{IoStats, Limits, Options, Sockets};

use super::toy::{Seen, Toy};
use crate::adapter::Adapter;
use crate::runtime::runtime;

/// Longer than any step takes.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// A behaviour that is tested on each adapter.
pub(crate) type Behaviour = fn(Adapter);

pub(crate) enum Handle {
    Blocking(adapter_std::Handle<Checked<Toy>>),
    Async(swim_driver::Handle<Checked<Toy>>),
}

pub(crate) enum Events {
    Blocking(adapter_std::Events<Checked<Toy>>),
    Async(swim_driver::Events<Checked<Toy>>),
}

pub(crate) fn start(on: Adapter, sockets: Sockets, limits: Limits) -> (Handle, Events) {
    let (toy, options) = (Checked::new(Toy::default()), Options { limits, farewell: None });
    let (handle, events) = match on {
        Adapter::Std => {
            let (handle, events) = adapter_std::machine::spawn_with(toy, sockets, options).expect("a thread");
            return (Handle::Blocking(handle), Events::Blocking(events));
        }
        Adapter::Tokio => {
            let _within = runtime().enter();
            adapter_tokio::machine::spawn_with(toy, sockets, options)
        }
        Adapter::Smol => adapter_smol::machine::spawn_with(toy, sockets, options),
    };
    (Handle::Async(handle), Events::Async(events))
}

pub(crate) fn toy(on: Adapter) -> (Handle, Events) {
    toy_with(on, Limits::default())
}

pub(crate) fn toy_with(on: Adapter, limits: Limits) -> (Handle, Events) {
    start(on, Sockets::bind(localhost()).expect("the test needs a free port"), limits)
}

impl Handle {
    pub(crate) fn with<R>(&self, f: impl FnOnce(&mut Toy, Instant) -> R) -> R {
        match self {
            Self::Blocking(handle) => handle.with(|toy, now| f(toy, now)),
            Self::Async(handle) => handle.with(|toy, now| f(toy, now)),
        }
    }

    pub(crate) fn stats(&self) -> IoStats {
        match self {
            Self::Blocking(handle) => handle.stats(),
            Self::Async(handle) => handle.stats(),
        }
    }

    pub(crate) fn shutdown(&self) {
        match self {
            Self::Blocking(handle) => handle.shutdown(),
            Self::Async(handle) => block_on(handle.shutdown()),
        }
    }

    fn local_addr(&self) -> &Addr {
        match self {
            Self::Blocking(handle) => handle.local_addr(),
            Self::Async(handle) => handle.local_addr(),
        }
    }
}

impl Events {
    pub(crate) fn try_next(&mut self) -> Option<Seen> {
        match self {
            Self::Blocking(events) => events.try_next(),
            Self::Async(events) => events.try_next(),
        }
    }

    /// The next event, or `None` after this time.
    pub(crate) fn next_timeout(&mut self, timeout: Duration) -> Option<Seen> {
        match self {
            Self::Blocking(events) => events.next_timeout(timeout),
            Self::Async(events) => block_on(events.next().or(async {
                Timer::after(timeout).await;
                None
            })),
        }
    }
}

impl Iterator for Events {
    type Item = Seen;

    fn next(&mut self) -> Option<Seen> {
        match self {
            Self::Blocking(events) => events.next(),
            Self::Async(events) => block_on(events.next()),
        }
    }
}

/// Returns an address to bind, and another one each time.
pub(crate) fn localhost() -> SocketAddr {
    tests::bind_addr(Ipv4Addr::LOCALHOST)
}

pub(crate) fn addr(handle: &Handle) -> Addr {
    handle.local_addr().clone()
}

/// Its address, for the test's own sockets.
pub(crate) fn ip(handle: &Handle) -> SocketAddr {
    handle.local_addr().as_ip().expect("an IP address")
}

/// Returns the next event. Panics after the timeout.
pub(crate) fn next(events: &mut Events) -> Seen {
    events.next_timeout(TIMEOUT).expect("an event before the timeout")
}

/// Polls `done` until it returns true, because no event announces it.
pub(crate) fn eventually(what: &str, mut done: impl FnMut() -> bool) {
    let moment = Duration::from_millis(2);
    for _ in 0..TIMEOUT.as_millis() / moment.as_millis() {
        if done() {
            return;
        }
        pause(moment);
    }
    panic!("never: {what}");
}

pub(crate) fn pause(time: Duration) {
    block_on(Timer::after(time));
}
