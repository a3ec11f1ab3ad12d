//! One end of a TCP connection, as the kernel of a member keeps it.
//!
//! The ends exchange frames, so that a sender waits for a slow reader. A frame begins with a number of four bytes: with the
//! highest bit set, the number of bytes that the program has read, otherwise the length of the data that follows.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use swim_core::{Instant, StreamInput};
use tokio::io::ReadBuf;

/// Bytes that may wait for the reading program.
const WINDOW: usize = 256 << 10;
/// Bytes that a program may write before the network takes them.
const SEND_BUFFER: usize = 64 << 10;
/// A connect or write that fails after at least this long met a partition; an earlier failure is a refusal or reset.
const PARTITION_TIMEOUT: Duration = Duration::from_secs(10);
/// Linux gives up a connect after 135 s by default: six repetitions, after 1 s, 2 s, 4 s and so on.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(135);
const CONNECT_RETRY: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(64)];
/// Linux repeats what was not acknowledged 15 times by default, each after twice the time.
const SEND_TIMEOUT: Duration = Duration::from_secs(924);
const SEND_RETRY: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(120)];

const CREDIT: u32 = 1 << 31;
const HEAD_LEN: usize = 4;

pub(super) struct Connection {
    state: State,
    receive: Receive,
    send: Send,
    /// The program has dropped its stream.
    is_closed: bool,
    /// The network still has the stream, which nothing uses any more.
    must_abort: bool,
}

enum State {
    /// An attempt is under way, or the next one begins at `retry_at`.
    Connecting {
        since: Instant,
        retry_at: Option<Instant>,
    },
    Open,
    /// The peer's host has lost its power. Only a program that sends notices it.
    Silent(Option<Retries>),
    /// The first call after the failure returns its error, as on Linux.
    Failed(Option<ErrorKind>),
}

#[derive(Clone, Copy)]
struct Retries {
    since: Instant,
    next: Instant,
}

impl Retries {
    fn new(now: Instant) -> Self {
        Self { since: now, next: now + SEND_RETRY[0] }
    }
}

#[derive(Default)]
struct Receive {
    frames: Frames,
    data: VecDeque<u8>,
    /// Bytes read by the program but not yet credited to the peer's window.
    uncredited: usize,
    is_finished: bool,
    waker: Option<Waker>,
}

#[derive(Default)]
struct Send {
    data: VecDeque<u8>,
    /// Start of the write that the network has not confirmed yet.
    since: Option<Instant>,
    /// Bytes sent but not yet read by the peer's program.
    uncredited: usize,
    end: End,
    waker: Option<Waker>,
}

#[derive(Default, PartialEq, Eq)]
enum End {
    #[default]
    Open,
    /// Shutdown was requested; FIN follows once the send buffer is empty.
    ShutdownRequested,
    Finished,
}

/// Action for the caller to perform on the stream.
pub(super) enum Output {
    Write,
    Finish,
    Abort,
}

/// For the network.
impl Connection {
    pub(super) fn connecting(now: Instant) -> Self {
        Self::new(State::Connecting { since: now, retry_at: None })
    }

    pub(super) fn accepted() -> Self {
        Self::new(State::Open)
    }

    fn new(state: State) -> Self {
        Self {
            state,
            receive: Receive::default(),
            send: Send::default(),
            is_closed: false,
            must_abort: false,
        }
    }

    /// Handles an input of the stream; `is_peer_off` if the peer's host has lost its power since the stream was opened.
    pub(super) fn handle_input(&mut self, now: Instant, input: &StreamInput<'_>, is_peer_off: bool) {
        match input {
            StreamInput::Accepted { .. } => {}
            StreamInput::Connected => self.state = State::Open,
            StreamInput::Data(bytes) => {
                let credit = self.receive.frames.decode(bytes, &mut self.receive.data);
                self.send.uncredited = self.send.uncredited.saturating_sub(credit);
            }
            StreamInput::Written => self.send.since = None,
            StreamInput::Finished if is_peer_off => {
                self.lose_peer(now);
                // A stream that both ends have finished is gone already.
                self.must_abort = self.send.end != End::Finished;
            }
            StreamInput::Finished => self.receive.is_finished = true,
            StreamInput::Failed => self.handle_failure(now, is_peer_off),
        }
    }

    /// Streams fail without a reason, so it follows from the time and the state.
    fn handle_failure(&mut self, now: Instant, is_peer_off: bool) {
        let timed_out = |since: Instant| now.since(since) >= PARTITION_TIMEOUT;
        self.state = match &self.state {
            State::Connecting { since, .. } if now.since(*since) >= CONNECT_TIMEOUT => {
                State::Failed(Some(ErrorKind::TimedOut))
            }
            State::Connecting { since, .. } if is_peer_off || timed_out(*since) => {
                let retry_at = retry(*since, now, CONNECT_RETRY).min(*since + CONNECT_TIMEOUT);
                State::Connecting { since: *since, retry_at: Some(retry_at) }
            }
            State::Connecting { .. } => State::Failed(Some(ErrorKind::ConnectionRefused)),
            _ if is_peer_off => return self.lose_peer(now),
            _ if self.send.since.is_some_and(timed_out) => State::Failed(Some(ErrorKind::TimedOut)),
            _ if self.receive.is_finished => State::Failed(Some(ErrorKind::BrokenPipe)),
            _ => State::Failed(Some(ErrorKind::ConnectionReset)),
        };
    }

    fn lose_peer(&mut self, now: Instant) {
        self.state = State::Silent(self.send.since.map(|_| Retries::new(now)));
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        match &self.state {
            State::Connecting { retry_at, .. } => *retry_at,
            State::Silent(retries) => retries.map(|retries| retries.next),
            State::Open | State::Failed(_) => None,
        }
    }

    /// Ends what has lasted too long, and returns whether to connect again. If the host of a silent peer runs again, it answers
    /// the next repetition with a reset.
    pub(super) fn handle_timeout(&mut self, now: Instant, is_peer_on: bool) -> bool {
        match &mut self.state {
            State::Connecting { since, retry_at: Some(_) } if now.since(*since) >= CONNECT_TIMEOUT => {
                self.state = State::Failed(Some(ErrorKind::TimedOut));
            }
            State::Connecting { retry_at, .. } => {
                return retry_at.take_if(|retry_at| *retry_at <= now).is_some();
            }
            State::Silent(Some(retries)) if retries.next <= now => {
                if is_peer_on {
                    self.state = State::Failed(Some(ErrorKind::ConnectionReset));
                } else if now.since(retries.since) >= SEND_TIMEOUT {
                    self.state = State::Failed(Some(ErrorKind::TimedOut));
                } else {
                    retries.next = retry(retries.since, now, SEND_RETRY);
                }
            }
            State::Silent(_) | State::Open | State::Failed(_) => {}
        }
        false
    }

    /// Returns the tasks that wait, since something has changed.
    pub(super) fn wakers(&mut self) -> impl Iterator<Item = Waker> + use<> {
        [self.receive.waker.take(), self.send.waker.take()].into_iter().flatten()
    }

    /// Returns the next action. The bytes of a write are in `buf`.
    pub(super) fn poll_output(&mut self, now: Instant, buf: &mut Vec<u8>) -> Option<Output> {
        buf.clear();
        let Self { state, receive, send, is_closed, must_abort } = self;
        if std::mem::take(must_abort) {
            return Some(Output::Abort);
        }
        match state {
            State::Connecting { retry_at, .. } => {
                let is_attempting = retry_at.is_none();
                if *is_closed {
                    *state = State::Failed(None);
                }
                return (*is_closed && is_attempting).then_some(Output::Abort);
            }
            State::Silent(retries) => {
                if retries.is_none() && !send.data.is_empty() {
                    *retries = Some(Retries::new(now));
                }
                return None;
            }
            State::Failed(_) => return None,
            State::Open if receive.is_finished && send.end == End::Finished => return None,
            // The program has left data unread, which Linux answers with a reset.
            State::Open if *is_closed && !receive.data.is_empty() => {
                *state = State::Failed(None);
                return Some(Output::Abort);
            }
            State::Open if send.since.is_some() || send.end == End::Finished => return None,
            State::Open => {}
        }
        if receive.uncredited >= WINDOW / 4 {
            let read = u32::try_from(std::mem::take(&mut receive.uncredited)).unwrap_or(0);
            buf.extend((read | CREDIT).to_be_bytes());
        }
        // A peer that has finished cannot send credit any more.
        let room = if receive.is_finished { usize::MAX } else { WINDOW - send.uncredited };
        let count = room.min(send.data.len());
        if count > 0 {
            buf.extend(u32::try_from(count).unwrap_or(0).to_be_bytes());
            buf.extend(send.data.drain(..count));
            send.uncredited = (send.uncredited + count).min(WINDOW);
        }
        if !buf.is_empty() {
            send.since = Some(now);
            return Some(Output::Write);
        }
        if send.end == End::ShutdownRequested && send.data.is_empty() {
            send.end = End::Finished;
            return Some(Output::Finish);
        }
        None
    }

    /// Whether neither the program nor the network uses it any more.
    pub(super) fn is_done(&self) -> bool {
        self.is_closed && !self.must_abort && self.is_over()
    }

    fn is_over(&self) -> bool {
        let is_finished = self.receive.is_finished && self.send.end == End::Finished;
        is_finished || matches!(self.state, State::Failed(_) | State::Silent(_))
    }
}

/// Returns when to try again after failing since then: each pause is as long as all before it, within these bounds.
fn retry(since: Instant, now: Instant, [min, max]: [Duration; 2]) -> Instant {
    now + now.since(since).clamp(min, max)
}

/// For the program.
impl Connection {
    pub(super) fn poll_connected(&mut self, cx: &Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.state {
            State::Open | State::Silent(_) => Poll::Ready(Ok(())),
            State::Failed(error) => Poll::Ready(error.take().map_or(Ok(()), |kind| Err(kind.into()))),
            State::Connecting { .. } => wait(&mut self.send.waker, cx),
        }
    }

    /// Reads what has arrived; `keeps` leaves it there, for the next call.
    pub(super) fn poll_read(
        &mut self,
        cx: &Context<'_>,
        buf: &mut ReadBuf<'_>,
        keeps: bool,
    ) -> Poll<io::Result<()>> {
        let Receive { data, uncredited, is_finished, waker, .. } = &mut self.receive;
        if data.is_empty() && buf.remaining() > 0 {
            return match &mut self.state {
                State::Failed(error) => Poll::Ready(error.take().map_or(Ok(()), |kind| Err(kind.into()))),
                _ if *is_finished => Poll::Ready(Ok(())),
                _ => wait(waker, cx),
            };
        }
        let (first, _) = data.as_slices();
        let count = first.len().min(buf.remaining());
        buf.put_slice(&first[..count]);
        if !keeps {
            data.drain(..count);
            *uncredited += count;
        }
        Poll::Ready(Ok(()))
    }

    pub(super) fn poll_write(&mut self, cx: &Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if let State::Failed(error) = &mut self.state {
            return Poll::Ready(Err(error.take().unwrap_or(ErrorKind::BrokenPipe).into()));
        }
        let Send { data, end, waker, .. } = &mut self.send;
        if *end != End::Open {
            return Poll::Ready(Err(ErrorKind::BrokenPipe.into()));
        }
        let count = bytes.len().min(SEND_BUFFER.saturating_sub(data.len()));
        if count == 0 && !bytes.is_empty() {
            return wait(waker, cx);
        }
        data.extend(&bytes[..count]);
        Poll::Ready(Ok(count))
    }

    /// Resets a connection that the program has not accepted.
    pub(super) fn reject(&mut self) {
        self.must_abort = !self.is_over();
        self.state = State::Failed(None);
        self.is_closed = true;
    }

    pub(super) fn shutdown(&mut self) {
        if self.send.end == End::Open {
            self.send.end = End::ShutdownRequested;
        }
    }

    /// Ends the connection after the program has dropped it. Bytes already written are still sent.
    pub(super) fn close(&mut self) {
        self.shutdown();
        self.is_closed = true;
    }
}

fn wait<T>(waker: &mut Option<Waker>, cx: &Context<'_>) -> Poll<T> {
    *waker = Some(cx.waker().clone());
    Poll::Pending
}

/// Decodes frames that arrive in pieces.
#[derive(Debug, Default)]
struct Frames {
    head: Vec<u8>,
    /// Bytes of data that the present frame still lacks.
    missing: usize,
}

impl Frames {
    /// Appends the data to `data`, and returns the credit: how many bytes the peer's program has read.
    fn decode(&mut self, mut bytes: &[u8], data: &mut VecDeque<u8>) -> usize {
        let mut credit = 0;
        while !bytes.is_empty() {
            if self.missing > 0 {
                let (now, later) = bytes.split_at(self.missing.min(bytes.len()));
                data.extend(now);
                self.missing -= now.len();
                bytes = later;
                continue;
            }
            let (now, later) = bytes.split_at((HEAD_LEN - self.head.len()).min(bytes.len()));
            self.head.extend(now);
            bytes = later;
            if let Ok(head) = <[u8; HEAD_LEN]>::try_from(self.head.as_slice()) {
                let number = u32::from_be_bytes(head);
                self.head.clear();
                match number & CREDIT {
                    0 => self.missing = number as usize,
                    _ => credit += (number & !CREDIT) as usize,
                }
            }
        }
        credit
    }
}
