//! Pipes: `pipe(7)`. Unix sockets carry their bytes in two of them.

use std::collections::{BTreeMap, VecDeque};

use crate::calls::{Answer, Args, Errno, scatter};
use crate::descriptor::{FileId, Kind};
use crate::kernel::Kernel;
use crate::thread::Turn;

/// Bytes that a pipe holds, as on Linux.
const CAPACITY: usize = 64 << 10;
/// Writes up to this length are never split.
const ATOMIC: usize = libc::PIPE_BUF;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PipeId(u64);

#[derive(Default)]
pub(crate) struct Pipes {
    pipes: BTreeMap<PipeId, Pipe>,
    count: u64,
}

#[derive(Default)]
struct Pipe {
    bytes: VecDeque<u8>,
    /// None once that end is closed.
    reader: Option<FileId>,
    writer: Option<FileId>,
}

#[derive(Clone, Copy)]
pub(crate) enum PipeEnd {
    Read(PipeId),
    Write(PipeId),
}

impl PipeEnd {
    pub(crate) fn flags(self) -> i32 {
        match self {
            Self::Read(_) => libc::O_RDONLY,
            Self::Write(_) => libc::O_WRONLY,
        }
    }
}

/// `pipe2(2)`
pub(crate) fn pipe2(kernel: &mut Turn, args: Args, flags: i32) -> Answer {
    let host = kernel.host();
    let pipe = kernel.new_pipe();
    let nonblocking = flags & libc::O_NONBLOCK != 0;
    let reader = kernel.open_file(host, Kind::Pipe(PipeEnd::Read(pipe)), nonblocking);
    let writer = kernel.open_file(host, Kind::Pipe(PipeEnd::Write(pipe)), nonblocking);
    kernel.connect_pipe(pipe, reader, writer);
    let close_on_exec = flags & libc::O_CLOEXEC != 0;
    let read = kernel.add_descriptor(reader, 0, close_on_exec)?;
    let write = kernel.add_descriptor(writer, 0, close_on_exec)?;
    args.write(0, [read as i32, write as i32]);
    Ok(0)
}

impl Kernel {
    pub(crate) fn new_pipe(&mut self) -> PipeId {
        self.pipes.count += 1;
        let id = PipeId(self.pipes.count);
        self.pipes.pipes.insert(id, Pipe::default());
        id
    }

    pub(crate) fn connect_pipe(&mut self, pipe: PipeId, reader: FileId, writer: FileId) {
        if let Some(pipe) = self.pipes.pipes.get_mut(&pipe) {
            (pipe.reader, pipe.writer) = (Some(reader), Some(writer));
        }
    }

    pub(crate) fn read_pipe(&mut self, pipe: PipeId, buffers: &mut [&mut [u8]], peek: bool) -> Answer {
        let Some(pipe) = self.pipes.pipes.get_mut(&pipe) else { return Ok(0) };
        if pipe.bytes.is_empty() {
            return if pipe.writer.is_some() { Err(Errno(libc::EAGAIN)) } else { Ok(0) };
        }
        let length = scatter(pipe.bytes.make_contiguous(), buffers);
        if !peek {
            pipe.bytes.drain(..length);
            if let Some(writer) = pipe.writer {
                self.notify(writer, libc::EPOLLOUT);
            }
        }
        Ok(length)
    }

    pub(crate) fn write_pipe(&mut self, pipe: PipeId, bytes: &[u8]) -> Answer {
        let Some(pipe) = self.pipes.pipes.get_mut(&pipe) else { return Err(Errno(libc::EPIPE)) };
        let Some(reader) = pipe.reader else { return Err(Errno(libc::EPIPE)) };
        let free = CAPACITY - pipe.bytes.len();
        if free == 0 || free < bytes.len() && bytes.len() <= ATOMIC {
            return Err(Errno(libc::EAGAIN));
        }
        let length = bytes.len().min(free);
        pipe.bytes.extend(&bytes[..length]);
        self.notify(reader, libc::EPOLLIN);
        Ok(length)
    }

    pub(crate) fn close_pipe(&mut self, end: PipeEnd) {
        let (PipeEnd::Read(id) | PipeEnd::Write(id)) = end;
        let Some(pipe) = self.pipes.pipes.get_mut(&id) else { return };
        let (other, events) = match end {
            PipeEnd::Read(_) => {
                pipe.reader = None;
                (pipe.writer, libc::EPOLLOUT | libc::EPOLLERR)
            }
            PipeEnd::Write(_) => {
                pipe.writer = None;
                (pipe.reader, libc::EPOLLIN | libc::EPOLLHUP)
            }
        };
        match other {
            Some(other) => self.notify(other, events),
            None => drop(self.pipes.pipes.remove(&id)),
        }
    }

    pub(crate) fn pipe_readiness(&self, end: &PipeEnd) -> i32 {
        let (PipeEnd::Read(id) | PipeEnd::Write(id)) = end;
        let Some(pipe) = self.pipes.pipes.get(id) else { return libc::EPOLLERR };
        match end {
            PipeEnd::Read(_) => {
                let data = if pipe.bytes.is_empty() { 0 } else { libc::EPOLLIN };
                data | if pipe.writer.is_none() { libc::EPOLLHUP } else { 0 }
            }
            PipeEnd::Write(_) => {
                // A write of PIPE_BUF bytes succeeds.
                let room = if CAPACITY - pipe.bytes.len() >= ATOMIC { libc::EPOLLOUT } else { 0 };
                room | if pipe.reader.is_none() { libc::EPOLLERR } else { 0 }
            }
        }
    }
}
