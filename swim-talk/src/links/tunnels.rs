//! The relay's side of tunnels: it dials a member for another one, and copies the bytes between the two streams.
//!
//! ```text
//!  dialler                      relay                       acceptor
//!  │ ◄────────────── challenge ─│
//!  │ open, tunnel to acceptor ► │ ───────── dials ────────► │
//!  │ ◄══════════════════════════╪═══════════════ challenge ═│  the usual handshake, which proves the path and both identities
//! ```
//!
//! A relay reads no frame of a tunnel, and never drops a part of it: a tunnel works, or it closes.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Addr, Instant, StreamId, StreamInput, Transmit};

use super::dial::DIAL_TIMEOUT;
use super::link::WriteState;

/// Maximum number of bytes that wait in one direction. A correct end has half as many in flight.
const BUFFER_MAX: usize = 2 << 20;
/// The same for all tunnels together. Beyond it, the fullest one closes.
const TOTAL_MAX: usize = 64 << 20;
/// Maximum length of one write, in bytes: that of a frame.
const WRITE_MAX: usize = 62_000;

#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Tunnels {
    /// Two for each tunnel, until one has ended.
    ends: BTreeMap<StreamId, End>,
    /// Number of bytes that wait.
    len: usize,
    /// Streams to dial, and streams that may have something to write or to end.
    dials: VecDeque<(StreamId, Addr)>,
    due: VecDeque<StreamId>,
    /// No end is given up before this time.
    next_check: Option<Instant>,
}

budgets!(Tunnels { returns: [ends, len, dials, due, next_check], stays: [] });

#[cfg_attr(test, derive(Clone, Hash))]
struct End {
    other: StreamId,
    state: State,
    /// The bytes from the other end.
    output: VecDeque<u8>,
    write: WriteState,
    /// Set once its peer has sent FIN.
    has_finished: bool,
    has_sent_fin: bool,
    /// Time of the dial, and then of the last input of either end.
    used: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
enum State {
    Dialing,
    Open,
    /// FIN follows the output.
    Finishing,
    Finished,
    /// It is aborted at the next poll.
    Aborted,
}

impl Tunnels {
    pub(super) fn owns(&self, stream: StreamId) -> bool {
        self.ends.contains_key(&stream)
    }

    pub(super) fn count_streams(&self) -> usize {
        self.ends.len()
    }

    /// Connects an accepted stream with a new one to this address.
    pub(super) fn open(&mut self, now: Instant, accepted: StreamId, dialled: StreamId, to: Addr) {
        for (stream, other, state) in [(accepted, dialled, State::Open), (dialled, accepted, State::Dialing)]
        {
            let (output, write) = (VecDeque::new(), WriteState::Idle);
            self.ends.insert(
                stream,
                End { other, state, output, write, has_finished: false, has_sent_fin: false, used: now },
            );
        }
        self.dials.push_back((dialled, to));
        self.check_by(now + DIAL_TIMEOUT);
    }

    pub(super) fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
        let Some(end) = self.ends.get_mut(&stream) else { return };
        let other = end.other;
        match input {
            StreamInput::Accepted { .. } => {}
            StreamInput::Connected if end.state == State::Dialing => end.state = State::Open,
            StreamInput::Connected => {}
            StreamInput::Written => end.write = WriteState::Idle,
            StreamInput::Data(bytes) => {
                end.used = now;
                self.pass(now, other, bytes);
            }
            StreamInput::Finished => {
                end.has_finished = true;
                if end.has_sent_fin {
                    self.remove(stream);
                }
                match self.ends.get_mut(&other) {
                    Some(end) if end.state == State::Open => end.state = State::Finishing,
                    _ => self.abort(other),
                }
            }
            StreamInput::Failed => {
                self.remove(stream);
                self.abort(other);
            }
        }
        self.schedule(stream);
        self.schedule(other);
    }

    /// Queues bytes for an end.
    fn pass(&mut self, now: Instant, to: StreamId, bytes: &[u8]) {
        let Some(end) = self.ends.get_mut(&to).filter(|end| end.state == State::Open) else {
            // A correct dialler waits for the acceptor's challenge.
            return self.abort(to);
        };
        end.used = now;
        end.output.extend(bytes);
        self.len += bytes.len();
        if end.output.len() > BUFFER_MAX {
            self.abort(to);
        } else if self.len > TOTAL_MAX
            && let Some((&fullest, _)) = self.ends.iter().max_by_key(|(_, end)| end.output.len())
        {
            self.abort(fullest);
        }
    }

    /// Aborts both ends of a tunnel.
    fn abort(&mut self, stream: StreamId) {
        let Some(other) = self.ends.get(&stream).map(|end| end.other) else { return };
        for stream in [stream, other] {
            if let Some(end) = self.ends.get_mut(&stream).filter(|end| end.state != State::Aborted) {
                self.len -= core::mem::take(&mut end.output).len();
                end.state = State::Aborted;
                self.due.push_back(stream);
            }
        }
    }

    fn remove(&mut self, stream: StreamId) {
        self.len -= self.ends.remove(&stream).map_or(0, |end| end.output.len());
        if self.ends.is_empty() {
            self.next_check = None;
        }
    }

    fn schedule(&mut self, stream: StreamId) {
        if let Some(end) = self.ends.get_mut(&stream)
            && end.write == WriteState::Idle
            && (end.state == State::Finishing || !end.output.is_empty())
        {
            end.write = WriteState::Queued;
            self.due.push_back(stream);
        }
    }

    pub(super) fn has_output(&self) -> bool {
        !self.dials.is_empty() || !self.due.is_empty()
    }

    pub(super) fn next_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        buf.clear();
        if let Some((stream, to)) = self.dials.pop_front() {
            return Some(Transmit::Connect { stream, to });
        }
        while let Some(stream) = self.due.pop_front() {
            let Some(end) = self.ends.get_mut(&stream) else { continue };
            if end.state == State::Aborted {
                self.remove(stream);
                return Some(Transmit::Abort { stream });
            } else if end.output.is_empty() {
                (end.state, end.write, end.has_sent_fin) = (State::Finished, WriteState::Idle, true);
                if end.has_finished {
                    self.remove(stream);
                }
                return Some(Transmit::Finish { stream });
            }
            let (first, _) = end.output.as_slices();
            buf.extend_from_slice(&first[..first.len().min(WRITE_MAX)]);
            end.output.drain(..buf.len());
            end.write = WriteState::Writing;
            self.len -= buf.len();
            return Some(Transmit::Write { stream });
        }
        None
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.next_check
    }

    /// Gives up dials, and tunnels whose ends have vanished. Ends that run close an idle link themselves, after `link_idle`.
    pub(super) fn handle_timeout(&mut self, now: Instant, link_idle: Duration) {
        if self.next_check.take_if(|at| *at <= now).is_none() {
            return;
        }
        let limit = |end: &End| if end.state == State::Dialing { DIAL_TIMEOUT } else { 2 * link_idle };
        let ends: Vec<_> = self.ends.iter().map(|(&stream, end)| (stream, end.used + limit(end))).collect();
        for (stream, until) in ends {
            if until <= now { self.abort(stream) } else { self.check_by(until) }
        }
    }

    fn check_by(&mut self, at: Instant) {
        self.next_check = Some(self.next_check.map_or(at, |next| next.min(at)));
    }
}
