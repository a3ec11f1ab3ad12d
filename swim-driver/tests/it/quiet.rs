//! A machine that stores the datagrams it receives and sends those of the test, and a driver without an adapter.

#![allow(dead_code, unreachable_pub, reason = "every test binary uses its part")]

use std::task::Waker;
use std::time::Duration;

use swim_core::{Addr, Instant, Machine, StreamId, StreamInput, Transmit};
use swim_driver::{Driving, Progress, Source};

#[derive(Default)]
pub struct Quiet {
    now: Instant,
    pub received: Vec<(Addr, Vec<u8>)>,
    pub to_send: Vec<Addr>,
    pub to_dial: Option<Addr>,
    /// Number of times that a peer has finished a stream.
    pub finished: usize,
    /// Number of streams that have failed.
    pub failed: usize,
}

impl Machine for Quiet {
    type Event = ();

    fn handle_datagram(&mut self, _now: Instant, from: &Addr, datagram: &mut [u8]) {
        self.received.push((from.clone(), datagram.to_vec()));
    }

    fn handle_stream(&mut self, _now: Instant, _stream: StreamId, input: StreamInput<'_>) {
        self.finished += usize::from(matches!(input, StreamInput::Finished));
        self.failed += usize::from(matches!(input, StreamInput::Failed));
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.now = now;
    }

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        if let Some(to) = self.to_dial.take() {
            return Some(Transmit::Connect { stream: StreamId::Dialed(1), to });
        }
        buf.clear();
        buf.extend_from_slice(b"hello");
        self.to_send.pop().map(|to| Transmit::Datagram { to })
    }

    fn poll_event(&mut self) -> Option<()> {
        None
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Some(self.now + Duration::from_secs(100_000))
    }
}

/// Takes one turn, and returns when the next one is due.
pub fn turn(driving: &Driving<Quiet>) -> Instant {
    let mut turn = driving.turn(Waker::noop()).expect("a running machine");
    for source in [Source::Datagrams, Source::Listener] {
        while turn.read(source) == Progress::More {}
    }
    turn.settle().expect("a running machine")
}
