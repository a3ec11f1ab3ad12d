//! Streams: connections that are read and written when they are ready, and their limits.
//!
//! A stream is in the table exactly as long as the machine may receive input from it.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::mem;
use std::net::Shutdown;
use std::sync::Arc;
use std::time::Duration;

use rustix::fd::AsFd;
use rustix::io::Errno;
use rustix::net::send;
use socket2::Socket;
use swim_core::{Addr, Instant, StreamId};

use crate::limits::Limits;
use crate::system::{NO_SIGNAL, disconnect};

/// Capacity of the largest buffer that is reused, in bytes.
const SPARE_MAX: usize = 128 * 1024;

#[derive(Default)]
pub(crate) struct Streams {
    table: BTreeMap<StreamId, Stream>,
    /// Number of accepted streams in the table.
    incoming: usize,
    /// Number of streams accepted so far.
    accepted: u64,
    /// Number of times that a stream was added or removed.
    changes: u64,
    /// Streams whose write has blocked since the last turn of the driver.
    pub(crate) blocked: Vec<StreamId>,
    /// No stream expires before this time. It is computed again only when it has passed.
    earliest: Option<Instant>,
    /// The buffer of the last write, for the next one.
    pub(crate) spare: Vec<u8>,
}

pub(crate) struct Stream {
    pub(crate) socket: Arc<Socket>,
    /// Address of the member that was dialled; `None` for an accepted stream.
    to: Option<Addr>,
    sending: SendState,
    /// Set until the peer has finished.
    receiving: bool,
    deadline: Instant,
    /// Number of bytes that it may still receive.
    bytes_left: u64,
    /// The last turn of the driver in which a write was started.
    written_in: Option<u64>,
}

enum SendState {
    Connecting,
    Idle,
    Writing {
        bytes: Vec<u8>,
        done: usize,
        /// Send a FIN after the bytes.
        finish: bool,
    },
    Finished,
}

/// Result of reading or writing a stream once.
#[derive(Clone, Copy)]
pub(crate) enum Step {
    NotReady,
    PartlyWritten,
    Connected,
    Written,
    /// Number of bytes that were read into the buffer.
    Data(usize),
    Finished,
    /// The peer has sent more than [`Limits::stream_bytes`].
    TooLong,
    /// The peer's host has refused the connection.
    Refused,
    Failed,
}

impl Streams {
    pub(crate) fn dial(
        &mut self,
        limits: &Limits,
        now: Instant,
        stream: StreamId,
        to: Addr,
        connect: impl FnOnce() -> io::Result<Socket>,
    ) -> io::Result<()> {
        self.check_capacity(limits)?;
        self.insert(limits, now, stream, connect()?, Some(to));
        Ok(())
    }

    pub(crate) fn accept(&mut self, limits: &Limits, now: Instant, socket: Socket) -> io::Result<StreamId> {
        self.check_capacity(limits)?;
        socket.set_nonblocking(true)?;
        disable_delay(&socket);
        self.accepted += 1;
        let stream = StreamId::Accepted(self.accepted);
        self.insert(limits, now, stream, socket, None);
        Ok(stream)
    }

    pub(crate) fn can_accept(&self, limits: &Limits) -> bool {
        limits.can_accept(self.incoming)
    }

    fn check_capacity(&self, limits: &Limits) -> io::Result<()> {
        let has_room = self.table.len() < limits.streams;
        has_room.then_some(()).ok_or_else(|| io::ErrorKind::QuotaExceeded.into())
    }

    fn insert(&mut self, limits: &Limits, now: Instant, stream: StreamId, socket: Socket, to: Option<Addr>) {
        let deadline = now + limits.stream_time;
        self.earliest = Some(self.earliest.map_or(deadline, |earliest| earliest.min(deadline)));
        let state = Stream {
            socket: Arc::new(socket),
            sending: if to.is_some() { SendState::Connecting } else { SendState::Idle },
            to,
            receiving: true,
            deadline,
            bytes_left: limits.stream_bytes,
            written_in: None,
        };
        self.table.insert(stream, state);
        self.incoming += usize::from(is_incoming(stream));
        self.changes += 1;
    }

    fn remove(&mut self, stream: StreamId) -> Option<Stream> {
        let removed = self.table.remove(&stream)?;
        self.incoming -= usize::from(is_incoming(stream));
        self.changes += 1;
        Some(removed)
    }

    /// Removes a stream that both sides have finished.
    fn remove_if_closed(&mut self, stream: StreamId) {
        if self.table.get(&stream).is_some_and(Stream::is_closed) {
            self.remove(stream);
        }
    }

    pub(crate) fn changes(&self) -> u64 {
        self.changes
    }

    /// Starts a write, which [`write`](Self::write) performs. Returns whether it is the first one of the stream in this
    /// turn. Fails if another one is in progress, which violates the contract of a machine.
    pub(crate) fn start_write(
        &mut self,
        stream: StreamId,
        bytes: Vec<u8>,
        turn: u64,
    ) -> Result<bool, StreamId> {
        let Some(state) = self.table.get_mut(&stream) else { return Ok(false) };
        let SendState::Idle = state.sending else { return Err(stream) };
        state.sending = SendState::Writing { bytes, done: 0, finish: false };
        Ok(state.written_in.replace(turn) != Some(turn))
    }

    /// Sends a FIN, after a write in progress.
    pub(crate) fn finish(&mut self, stream: StreamId) -> Result<(), StreamId> {
        let Some(state) = self.table.get_mut(&stream) else { return Ok(()) };
        match &mut state.sending {
            SendState::Idle => state.shut_down().map_err(|_| stream)?,
            SendState::Writing { finish: finish @ false, .. } => *finish = true,
            SendState::Connecting | SendState::Writing { .. } | SendState::Finished => return Err(stream),
        }
        self.remove_if_closed(stream);
        Ok(())
    }

    /// Drops a stream without notifying the machine.
    pub(crate) fn reset(&mut self, stream: StreamId) {
        if let Some(removed) = self.remove(stream) {
            // Sends an RST. After a FIN, the peer would consider the bytes received so far complete.
            let _unsupported = removed.socket.set_linger(Some(Duration::ZERO));
            disconnect(&removed.socket);
        }
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.earliest
    }

    pub(crate) fn next_expired(&mut self, now: Instant) -> Option<StreamId> {
        self.earliest.filter(|&earliest| earliest <= now)?;
        let expired = self.table.iter().find(|(_, stream)| stream.deadline <= now).map(|(&stream, _)| stream);
        if expired.is_none() {
            self.earliest = self.table.values().map(|stream| stream.deadline).min();
        }
        expired
    }

    /// Returns the streams that were dialled to one of these addresses.
    pub(crate) fn dialled_to(&self, addrs: &[Addr]) -> Vec<StreamId> {
        let dialled =
            self.iter().filter(|(_, stream)| stream.to.as_ref().is_some_and(|to| addrs.contains(to)));
        dialled.map(|(id, _)| id).collect()
    }

    pub(crate) fn get(&self, stream: StreamId) -> Option<&Stream> {
        self.table.get(&stream)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (StreamId, &Stream)> {
        self.table.iter().map(|(&id, stream)| (id, stream))
    }

    /// Reads once.
    pub(crate) fn read(&mut self, stream: StreamId, buffer: &mut [u8]) -> Step {
        let Some(state) = self.table.get_mut(&stream) else { return Step::NotReady };
        let step = state.read(buffer);
        if state.is_closed() {
            self.remove(stream);
        }
        step
    }

    /// Completes a dial, or writes once.
    pub(crate) fn write(&mut self, stream: StreamId) -> Step {
        let Some(state) = self.table.get_mut(&stream) else { return Step::NotReady };
        let step = state.write(&mut self.spare);
        if state.is_closed() {
            self.remove(stream);
        }
        step
    }
}

fn is_incoming(stream: StreamId) -> bool {
    matches!(stream, StreamId::Accepted(_))
}

impl Stream {
    fn is_closed(&self) -> bool {
        !self.receiving && matches!(self.sending, SendState::Finished)
    }

    pub(crate) fn wants_to_read(&self) -> bool {
        self.receiving && !matches!(self.sending, SendState::Connecting)
    }

    pub(crate) fn wants_to_write(&self) -> bool {
        matches!(self.sending, SendState::Connecting | SendState::Writing { .. })
    }

    fn read(&mut self, buffer: &mut [u8]) -> Step {
        match (&*self.socket).read(buffer) {
            Ok(0) => {
                self.receiving = false;
                Step::Finished
            }
            Ok(len) => match self.bytes_left.checked_sub(len as u64) {
                Some(left) => {
                    self.bytes_left = left;
                    Step::Data(len)
                }
                None => Step::TooLong,
            },
            Err(error) => step_after(&error),
        }
    }

    fn write(&mut self, spare: &mut Vec<u8>) -> Step {
        match &mut self.sending {
            SendState::Idle | SendState::Finished => Step::NotReady,
            SendState::Connecting => match self.socket.take_error() {
                Ok(None) if self.socket.peer_addr().is_err() => Step::NotReady,
                Ok(None) => {
                    disable_delay(&self.socket);
                    self.sending = SendState::Idle;
                    Step::Connected
                }
                Ok(Some(error)) if error.kind() == io::ErrorKind::ConnectionRefused => Step::Refused,
                Ok(Some(_)) | Err(_) => Step::Failed,
            },
            SendState::Writing { bytes, done, finish } => {
                match send(self.socket.as_fd(), &bytes[*done..], NO_SIGNAL) {
                    Ok(len) => *done += len,
                    Err(error) => return step_after(&error.into()),
                }
                if *done < bytes.len() {
                    return Step::PartlyWritten;
                }
                if bytes.capacity() <= SPARE_MAX {
                    *spare = mem::take(bytes);
                }
                let finish = *finish;
                self.sending = SendState::Idle;
                if finish && self.shut_down().is_err() { Step::Failed } else { Step::Written }
            }
        }
    }

    fn shut_down(&mut self) -> io::Result<()> {
        self.socket.shutdown(Shutdown::Write)?;
        self.sending = SendState::Finished;
        Ok(())
    }
}

/// Sends small frames immediately. Without these options they arrive later, so an error is ignored.
fn disable_delay(socket: &Socket) {
    let _ = socket.set_tcp_nodelay(true);
    // The kernel would queue up to 4 MiB of a long message, ahead of those that the machine lets pass it.
    #[cfg(any(target_os = "linux", target_os = "android"))]
    let _ = socket.set_tcp_notsent_lowat(256 * 1024);
}

fn step_after(error: &io::Error) -> Step {
    match Errno::from_io_error(error) {
        Some(Errno::AGAIN | Errno::INTR) => Step::NotReady,
        _ => Step::Failed,
    }
}

#[cfg(test)]
mod tests {
    use socket2::{Domain, Type};

    use super::*;

    #[test]
    fn at_least_one_stream_is_reserved_for_dialling() {
        for streams in 1..=16 {
            let limits = Limits { streams, ..Limits::default() };
            let (mut accepted, mut count) = (Streams::default(), 0);
            while accepted.can_accept(&limits) {
                let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
                accepted.accept(&limits, Instant::ZERO, socket).expect("room");
                count += 1;
            }
            assert!(accepted.check_capacity(&limits).is_ok(), "{count} of {streams} are accepted");
        }
    }
}
