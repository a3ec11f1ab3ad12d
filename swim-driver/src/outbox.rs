//! Output of a machine whose datagrams and streams the program carries, until the tasks for them take it.

use std::collections::{BTreeMap, VecDeque};
use std::mem;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use swim_core::{Addr, StreamId, Transmit};

use crate::limits::Limits;

/// Sends a datagram through any transport.
pub(crate) type Sender = Arc<dyn Fn(SocketAddr, &[u8]) + Send + Sync>;

/// Maximum number of datagrams that wait for the transport. They are few unless its runtime has ended.
const DATAGRAMS_MAX: usize = 4_096;

/// The output, with its own lock, so that tasks can wait for it without delaying the machine.
#[derive(Clone, Default)]
pub(crate) struct Outbox(Arc<Mutex<Outputs>>);

#[derive(Default)]
pub(crate) struct Outputs {
    requests: VecDeque<Request>,
    /// The task that takes the requests.
    carrier: Option<Waker>,
    streams: BTreeMap<StreamId, StreamOutput>,
    /// Number of streams accepted so far.
    accepted: u64,
}

pub(crate) enum Request {
    Send(SocketAddr, Vec<u8>),
    Connect(StreamId, SocketAddr),
}

#[derive(Default)]
struct StreamOutput {
    /// Set for a stream that this member has opened.
    to: Option<SocketAddr>,
    write: Option<Vec<u8>>,
    finish: bool,
    task: Option<Waker>,
}

pub(crate) enum StreamStep {
    Write(Vec<u8>),
    Finish,
}

impl Outbox {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Outputs> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the next request; if there is none, wakes a task for it.
    pub(crate) fn next_request(&self, task: &Waker) -> Option<Request> {
        let mut outputs = self.lock();
        let request = outputs.requests.pop_front();
        if request.is_none() {
            outputs.carrier = Some(task.clone());
        }
        request
    }

    /// Returns the next step of a stream. Its task is woken for the next one, if it [waits](Self::wait).
    pub(crate) fn poll_step(&self, stream: StreamId) -> Poll<StreamStep> {
        let mut outputs = self.lock();
        let Some(output) = outputs.streams.get_mut(&stream) else { return Poll::Pending };
        match output.write.take() {
            Some(bytes) => Poll::Ready(StreamStep::Write(bytes)),
            None if mem::take(&mut output.finish) => Poll::Ready(StreamStep::Finish),
            None => Poll::Pending,
        }
    }

    /// Wakes a task when the machine has output for a stream, or drops it. Returns `false` if that has happened.
    pub(crate) fn wait(&self, stream: StreamId, task: &Waker) -> bool {
        let mut outputs = self.lock();
        let Some(output) = outputs.streams.get_mut(&stream) else { return false };
        output.task = Some(task.clone());
        true
    }
}

impl Outputs {
    /// Adds an output of the machine, whose data is in `buffer`. Returns the task to wake, or the stream if it fails at
    /// once.
    pub(crate) fn push(
        &mut self,
        transmit: &Transmit,
        buffer: &mut Vec<u8>,
        limits: &Limits,
    ) -> Result<Option<Waker>, StreamId> {
        let (&Transmit::Write { stream } | &Transmit::Finish { stream }) = transmit else {
            let request = match *transmit {
                Transmit::Datagram { to: Addr::Ip(to) } if self.requests.len() < DATAGRAMS_MAX => {
                    Request::Send(to, mem::take(buffer))
                }
                Transmit::Connect { stream, to: Addr::Ip(to) } if self.streams.len() < limits.streams => {
                    self.streams.insert(stream, StreamOutput { to: Some(to), ..StreamOutput::default() });
                    Request::Connect(stream, to)
                }
                Transmit::Connect { stream, .. } => return Err(stream),
                Transmit::Abort { stream } => return Ok(self.remove(stream)),
                // One too many, or to a Unix socket, which no transport reaches.
                _ => return Ok(None),
            };
            self.requests.push_back(request);
            return Ok(self.carrier.take());
        };
        let Some(output) = self.streams.get_mut(&stream) else { return Ok(None) };
        if matches!(transmit, Transmit::Finish { .. }) {
            output.finish = true;
        } else if output.write.replace(mem::take(buffer)).is_some() {
            // The contract of a machine is one write at a time.
            return Err(stream);
        }
        Ok(output.task.take())
    }

    /// Adds a stream that a peer has opened, unless there are too many.
    pub(crate) fn accept(&mut self, limits: &Limits) -> Option<StreamId> {
        let accepted = self.streams.keys().filter(|stream| matches!(stream, StreamId::Accepted(_))).count();
        if !limits.can_accept(accepted) || self.streams.len() >= limits.streams {
            return None;
        }
        self.accepted += 1;
        let stream = StreamId::Accepted(self.accepted);
        self.streams.insert(stream, StreamOutput::default());
        Some(stream)
    }

    /// Removes a stream. Returns its task, which then drops the connection.
    pub(crate) fn remove(&mut self, stream: StreamId) -> Option<Waker> {
        self.streams.remove(&stream)?.task
    }

    pub(crate) fn streams(&self) -> Vec<StreamId> {
        self.streams.keys().copied().collect()
    }

    pub(crate) fn dialled_to(&self, addrs: &[Addr]) -> Vec<StreamId> {
        let is_affected = |output: &StreamOutput| output.to.is_some_and(|to| addrs.contains(&to.into()));
        self.streams.iter().filter(|(_, output)| is_affected(output)).map(|(&stream, _)| stream).collect()
    }

    /// Removes all streams, and returns their tasks. The last datagrams are still sent.
    pub(crate) fn close(&mut self) -> Vec<Waker> {
        mem::take(&mut self.streams).into_values().filter_map(|output| output.task).collect()
    }
}
