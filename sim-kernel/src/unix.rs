//! Sockets between programs of one host: `unix(7)`.

use std::collections::VecDeque;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use crate::address::write_unix;
use crate::calls::{Answer, Args, Errno};
use crate::descriptor::{FileId, Kind};
use crate::disk::{Content, NodeId};
use crate::host::HostId;
use crate::kernel::Kernel;
use crate::pipe::{PipeEnd, PipeId};
use crate::thread::Turn;

/// Datagrams that wait for the program (`net.unix.max_dgram_qlen`). More have to wait.
const QUEUE: usize = 10;

/// Name under which other sockets find one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    /// A name that begins with a zero byte, and is not on the disk.
    Abstract(Vec<u8>),
    Path(NodeId),
}

#[derive(Default)]
pub(crate) struct Unix {
    pub(crate) name: Vec<u8>,
    state: State,
}

#[derive(Default)]
enum State {
    #[default]
    New,
    Listening {
        backlog: VecDeque<FileId>,
        limit: usize,
    },
    Connected {
        incoming: PipeId,
        outgoing: PipeId,
        peer_name: Vec<u8>,
    },
    Datagram {
        queue: VecDeque<(Vec<u8>, Vec<u8>)>,
        peer: Option<FileId>,
    },
}

impl Unix {
    pub(crate) fn new(is_stream: bool) -> Self {
        let state =
            if is_stream { State::New } else { State::Datagram { queue: VecDeque::new(), peer: None } };
        Self { name: Vec::new(), state }
    }

    pub(crate) fn is_listening(&self) -> bool {
        matches!(self.state, State::Listening { .. })
    }

    pub(crate) fn socket_type(&self) -> i32 {
        if matches!(self.state, State::Datagram { .. }) { libc::SOCK_DGRAM } else { libc::SOCK_STREAM }
    }

    pub(crate) fn peer_name(&self) -> Result<Vec<u8>, Errno> {
        match &self.state {
            State::Connected { peer_name, .. } => Ok(peer_name.clone()),
            State::Datagram { peer: Some(_), .. } => Ok(Vec::new()),
            _ => Err(Errno(libc::ENOTCONN)),
        }
    }
}

/// `socketpair(2)`
pub(crate) fn socketpair(kernel: &mut Turn, args: Args) -> Answer {
    let (host, kind) = (kernel.host(), args.int(1));
    if args.int(0) != libc::AF_UNIX {
        return Err(Errno(libc::EOPNOTSUPP));
    }
    let is_stream = kind & 15 != libc::SOCK_DGRAM;
    let nonblocking = kind & libc::SOCK_NONBLOCK != 0;
    let pair = [(); 2].map(|()| kernel.open_file(host, Kind::Unix(Unix::new(is_stream)), nonblocking));
    if is_stream {
        kernel.connect_pair(pair[0], pair[1]);
    } else {
        for (file, other) in [(pair[0], pair[1]), (pair[1], pair[0])] {
            if let State::Datagram { peer, .. } = &mut kernel.unix(file)?.state {
                *peer = Some(other);
            }
        }
    }
    let mut descriptors = [0; 2];
    for (descriptor, file) in descriptors.iter_mut().zip(pair) {
        *descriptor = kernel.add_descriptor(file, 0, kind & libc::SOCK_CLOEXEC != 0)? as i32;
    }
    args.write(3, descriptors);
    Ok(0)
}

impl Turn {
    pub(crate) fn bind_unix(&mut self, file: FileId, name: Vec<u8>) -> Answer {
        if !self.unix(file)?.name.is_empty() {
            return Err(Errno(libc::EINVAL));
        }
        let (host, now) = (self.host(), self.now);
        let key = if name.first().is_none_or(|first| *first == 0) {
            Key::Abstract(name.clone())
        } else {
            let place = self.find(libc::AT_FDCWD, Path::new(OsStr::from_bytes(&name)), false)?;
            let node = self.disk().create(place, Content::Socket, 0o755, now);
            Key::Path(node.map_err(|_| Errno(libc::EADDRINUSE))?)
        };
        if self.hosts[host.0].unix_names.contains_key(&key) {
            return Err(Errno(libc::EADDRINUSE));
        }
        self.hosts[host.0].unix_names.insert(key, file);
        self.unix(file)?.name = name;
        Ok(0)
    }

    /// Returns the socket that is bound to a name.
    fn unix_named(&mut self, name: &[u8]) -> Result<FileId, Errno> {
        let key = if name.first().is_none_or(|first| *first == 0) {
            Key::Abstract(name.to_vec())
        } else {
            let place = self.find(libc::AT_FDCWD, Path::new(OsStr::from_bytes(name)), true)?;
            Key::Path(place.node.ok_or(Errno(libc::ENOENT))?)
        };
        self.hosts[self.host().0].unix_names.get(&key).copied().ok_or(Errno(libc::ECONNREFUSED))
    }

    pub(crate) fn connect_unix(&mut self, file: FileId, name: &[u8]) -> Answer {
        let target = self.unix_named(name)?;
        match &mut self.unix(file)?.state {
            State::New => {}
            State::Datagram { peer, .. } => {
                *peer = Some(target);
                return Ok(0);
            }
            _ => return Err(Errno(libc::EISCONN)),
        }
        let Ok(Unix { state: State::Listening { backlog, limit }, name }) = self.unix(target) else {
            return Err(Errno(libc::ECONNREFUSED));
        };
        if backlog.len() > *limit {
            return Err(Errno(libc::EAGAIN));
        }
        let mut accepted = Unix::new(true);
        accepted.name = name.clone();
        let host = self.host();
        let accepted = self.open_file(host, Kind::Unix(accepted), false);
        self.connect_pair(file, accepted);
        if let State::Listening { backlog, .. } = &mut self.unix(target)?.state {
            backlog.push_back(accepted);
        }
        self.notify(target, libc::EPOLLIN);
        self.notify(file, libc::EPOLLOUT);
        Ok(0)
    }

    pub(crate) fn write_unix(&mut self, file: FileId, bytes: &[u8], to: Option<&[u8]>) -> Answer {
        let unix = self.unix(file)?;
        let from = unix.name.clone();
        let target = match (&unix.state, to) {
            (State::Connected { outgoing, .. }, _) => {
                let pipe = *outgoing;
                return self.write_pipe(pipe, bytes);
            }
            (State::Datagram { .. }, Some(name)) => self.unix_named(name)?,
            (State::Datagram { peer, .. }, None) => peer.ok_or(Errno(libc::ENOTCONN))?,
            (State::New | State::Listening { .. }, _) => return Err(Errno(libc::ENOTCONN)),
        };
        let Ok(Unix { state: State::Datagram { queue, .. }, .. }) = self.unix(target) else {
            return Err(Errno(libc::ECONNREFUSED));
        };
        if queue.len() > QUEUE {
            return Err(Errno(libc::EAGAIN));
        }
        queue.push_back((from, bytes.to_vec()));
        self.notify(target, libc::EPOLLIN);
        Ok(bytes.len())
    }
}

impl Kernel {
    pub(crate) fn unix(&mut self, file: FileId) -> Result<&mut Unix, Errno> {
        match self.file(file).map(|file| &mut file.kind) {
            Some(Kind::Unix(unix)) => Ok(unix),
            _ => Err(Errno(libc::ENOTSOCK)),
        }
    }

    fn connect_pair(&mut self, a: FileId, b: FileId) {
        let (a_to_b, b_to_a) = (self.new_pipe(), self.new_pipe());
        self.connect_pipe(a_to_b, b, a);
        self.connect_pipe(b_to_a, a, b);
        let name =
            |kernel: &mut Self, file| kernel.unix(file).map(|unix| unix.name.clone()).unwrap_or_default();
        let (name_of_a, name_of_b) = (name(self, a), name(self, b));
        for (file, incoming, outgoing, peer_name) in
            [(a, b_to_a, a_to_b, name_of_b), (b, a_to_b, b_to_a, name_of_a)]
        {
            if let Ok(unix) = self.unix(file) {
                unix.state = State::Connected { incoming, outgoing, peer_name };
            }
        }
    }

    pub(crate) fn listen_unix(&mut self, file: FileId, limit: usize) -> Answer {
        let unix = self.unix(file)?;
        match &mut unix.state {
            State::New if unix.name.is_empty() => Err(Errno(libc::EINVAL)),
            State::New => {
                unix.state = State::Listening { backlog: VecDeque::new(), limit };
                Ok(0)
            }
            State::Listening { limit: old, .. } => {
                *old = limit;
                Ok(0)
            }
            _ => Err(Errno(libc::EOPNOTSUPP)),
        }
    }

    /// Returns the next connection of a listener, and writes the peer's name as `accept(2)` does.
    pub(crate) fn accept_unix(&mut self, file: FileId, args: Args) -> Result<FileId, Errno> {
        let State::Listening { backlog, .. } = &mut self.unix(file)?.state else {
            return Err(Errno(libc::EINVAL));
        };
        let accepted = backlog.pop_front().ok_or(Errno(libc::EAGAIN))?;
        write_unix(&self.unix(accepted)?.peer_name()?, args.0[1], args.0[2]);
        Ok(accepted)
    }

    /// Reads from a socket, and returns the sender's name for a datagram.
    pub(crate) fn read_unix(
        &mut self,
        file: FileId,
        buffers: &mut [&mut [u8]],
        peek: bool,
    ) -> Result<(usize, Vec<u8>), Errno> {
        match &mut self.unix(file)?.state {
            State::Connected { incoming, .. } => {
                let pipe = *incoming;
                self.read_pipe(pipe, buffers, peek).map(|length| (length, Vec::new()))
            }
            State::Datagram { queue, .. } => {
                let next = if peek { queue.front().cloned() } else { queue.pop_front() };
                let (from, bytes) = next.ok_or(Errno(libc::EAGAIN))?;
                Ok((crate::calls::scatter(&bytes, buffers), from))
            }
            State::New | State::Listening { .. } => Err(Errno(libc::EINVAL)),
        }
    }

    /// `shutdown(2)`
    pub(crate) fn shut_unix(&mut self, file: FileId, read: bool, write: bool) -> Answer {
        let State::Connected { incoming, outgoing, .. } = self.unix(file)?.state else {
            return Err(Errno(libc::ENOTCONN));
        };
        if read {
            self.close_pipe(PipeEnd::Read(incoming));
        }
        if write {
            self.close_pipe(PipeEnd::Write(outgoing));
        }
        Ok(0)
    }

    pub(crate) fn close_unix(&mut self, host: HostId, file: FileId, unix: Unix) {
        self.hosts[host.0].unix_names.retain(|_, owner| *owner != file);
        match unix.state {
            State::Connected { incoming, outgoing, .. } => {
                self.close_pipe(PipeEnd::Read(incoming));
                self.close_pipe(PipeEnd::Write(outgoing));
            }
            State::Listening { backlog, .. } => {
                for waiting in backlog {
                    self.close_file(waiting);
                }
            }
            State::New | State::Datagram { .. } => {}
        }
    }

    pub(crate) fn unix_readiness(&self, unix: &Unix) -> i32 {
        match &unix.state {
            State::New => libc::EPOLLOUT | libc::EPOLLHUP,
            State::Listening { backlog, .. } => {
                if backlog.is_empty() {
                    0
                } else {
                    libc::EPOLLIN
                }
            }
            State::Datagram { queue, .. } => {
                libc::EPOLLOUT | if queue.is_empty() { 0 } else { libc::EPOLLIN }
            }
            State::Connected { incoming, outgoing, .. } => {
                let input = self.pipe_readiness(&PipeEnd::Read(*incoming));
                let output = self.pipe_readiness(&PipeEnd::Write(*outgoing));
                let (ended, broken) = (input & libc::EPOLLHUP != 0, output & libc::EPOLLERR != 0);
                (input | output) & (libc::EPOLLIN | libc::EPOLLOUT)
                    | if ended { libc::EPOLLIN | libc::EPOLLRDHUP } else { 0 }
                    | if ended && broken { libc::EPOLLHUP | libc::EPOLLOUT } else { 0 }
            }
        }
    }
}
