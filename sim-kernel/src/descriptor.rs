//! Descriptors, and the open files that they refer to. All hosts share one table, so that a test can open a file for a program.

use std::collections::BTreeMap;

use crate::address::INTERFACES;
use crate::calls::{Answer, Args, Errno};
use crate::counter::{Counter, Timer};
use crate::disk::NodeId;
use crate::epoll::Epoll;
use crate::file::OpenFile;
use crate::gate::real;
use crate::host::HostId;
use crate::inotify::Inotify;
use crate::kernel::{Kernel, MILLISECOND};
use crate::network::{Owner, Protocol};
use crate::pipe::PipeEnd;
use crate::tcp::SocketId;
use crate::thread::{Turn, Wait};
use crate::udp::Udp;
use crate::unix::Unix;
use crate::{lock, socket};

/// The number of an open file, which several descriptors may share. None is used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FileId(u64);

pub(crate) struct File {
    pub(crate) host: HostId,
    pub(crate) kind: Kind,
    pub(crate) nonblocking: bool,
    /// `SO_RCVTIMEO` and `SO_SNDTIMEO`, in nanoseconds.
    pub(crate) receive_timeout: Option<u64>,
    pub(crate) send_timeout: Option<u64>,
    /// Socket options that the program has set, by level and name.
    pub(crate) options: BTreeMap<(i32, i32), i32>,
    descriptors: usize,
    /// The epoll instances that watch it, each with the descriptor under which it does.
    pub(crate) watchers: Vec<(FileId, i32)>,
}

pub(crate) enum Kind {
    /// A descriptor of the real kernel: a file of the machine that is only read, or a device without state.
    Real(i32, NodeId),
    Console,
    Disk(OpenFile),
    /// `/dev/urandom`
    Random,
    Counter(Counter),
    Timer(Timer),
    Epoll(Epoll),
    Inotify(Inotify),
    Pipe(PipeEnd),
    Tcp(SocketId),
    Udp(Udp),
    Unix(Unix),
}

impl Kind {
    /// Returns the node of a file that was opened by its path.
    pub(crate) fn node(&self) -> Option<NodeId> {
        match self {
            Self::Real(_, node) => Some(*node),
            Self::Disk(open) => Some(open.node),
            _ => None,
        }
    }
}

#[derive(Default)]
pub(crate) struct Files {
    open: BTreeMap<FileId, File>,
    count: u64,
}

#[derive(Clone, Copy)]
pub(crate) struct Descriptor {
    pub(crate) file: FileId,
    pub(crate) close_on_exec: bool,
}

impl Kernel {
    /// Opens a file without a descriptor.
    pub(crate) fn open_file(&mut self, host: HostId, kind: Kind, nonblocking: bool) -> FileId {
        self.files.count += 1;
        let file = File {
            host,
            kind,
            nonblocking,
            receive_timeout: None,
            send_timeout: None,
            options: BTreeMap::new(),
            descriptors: 0,
            watchers: Vec::new(),
        };
        self.files.open.insert(FileId(self.files.count), file);
        FileId(self.files.count)
    }

    /// Gives a file the lowest free descriptor that is not below `least`.
    pub(crate) fn add_descriptor(&mut self, file: FileId, least: i32, close_on_exec: bool) -> Answer {
        let Some(open) = self.files.open.get_mut(&file) else { return Err(Errno(libc::EBADF)) };
        open.descriptors += 1;
        let table = &mut self.descriptors;
        let number =
            (least..).find(|number| !table.contains_key(number)).expect("fewer than 2^31 descriptors");
        table.insert(number, Descriptor { file, close_on_exec });
        Ok(number as usize)
    }

    /// Returns a file that is open, or none if its last descriptor was closed.
    pub(crate) fn file(&mut self, file: FileId) -> Option<&mut File> {
        self.files.open.get_mut(&file)
    }

    /// Closes the files of a host whose program has ended. Without `notice`, other hosts do not learn of it.
    pub(crate) fn close_files(&mut self, host: HostId, notice: bool) {
        let files = self.files.open.iter().filter(|(_, file)| file.host == host);
        let files: Vec<_> =
            files.map(|(id, file)| (*id, matches!(file.kind, Kind::Tcp(_) | Kind::Udp(_)))).collect();
        for (file, is_remote) in files {
            if is_remote && !notice {
                self.drop_file(file);
            } else {
                self.close_file(file);
            }
        }
    }

    /// Forgets a file without any consequence for its peers, as when its host loses power.
    fn drop_file(&mut self, file: FileId) -> Option<File> {
        let open = self.files.open.remove(&file)?;
        self.release_locks(file);
        if open.descriptors > 0 {
            self.descriptors.retain(|_, descriptor| descriptor.file != file);
        }
        for (epoll, descriptor) in &open.watchers {
            self.stop_watching(*epoll, *descriptor, file);
        }
        Some(open)
    }

    /// Closes a file for good.
    pub(crate) fn close_file(&mut self, file: FileId) {
        let Some(open) = self.drop_file(file) else { return };
        match open.kind {
            Kind::Real(descriptor, _) => {
                let _ = real(libc::SYS_close, [descriptor as usize, 0, 0, 0, 0, 0]);
            }
            Kind::Pipe(end) => self.close_pipe(end),
            Kind::Tcp(socket) => self.close_tcp(socket),
            Kind::Udp(udp) => {
                if let Some(local) = udp.local {
                    self.unbind_port(open.host, Protocol::Udp, local.port(), Owner::Udp(file));
                }
            }
            Kind::Unix(unix) => self.close_unix(open.host, file, unix),
            Kind::Inotify(_) => self.hosts[open.host.0].disk.watchers.retain(|watcher| *watcher != file),
            Kind::Disk(disk) if disk.flags() & libc::O_ACCMODE != libc::O_RDONLY => {
                self.hosts[open.host.0].disk.report(disk.node, libc::IN_CLOSE_WRITE);
            }
            Kind::Console
            | Kind::Disk(_)
            | Kind::Random
            | Kind::Counter(_)
            | Kind::Timer(_)
            | Kind::Epoll(_) => {}
        }
    }

    /// Returns what `poll(2)` says of a file.
    pub(crate) fn readiness(&self, file: FileId) -> u32 {
        const ALWAYS: i32 = libc::EPOLLIN | libc::EPOLLOUT;
        let Some(open) = self.files.open.get(&file) else { return libc::EPOLLERR as u32 };
        (match &open.kind {
            Kind::Real(..) | Kind::Disk(_) | Kind::Console | Kind::Random => ALWAYS,
            Kind::Counter(counter) => counter.readiness(),
            Kind::Timer(timer) => timer.readiness(),
            Kind::Epoll(epoll) => self.epoll_readiness(epoll),
            Kind::Inotify(inotify) => inotify.readiness(),
            Kind::Pipe(end) => self.pipe_readiness(end),
            Kind::Tcp(socket) => self.tcp_readiness(*socket),
            Kind::Udp(udp) => udp.readiness(),
            Kind::Unix(unix) => self.unix_readiness(unix),
        }) as u32
    }

    /// Wakes those who wait for a file in which something has changed: `events` as in `epoll_ctl(2)`.
    pub(crate) fn notify(&mut self, file: FileId, events: i32) {
        self.wake(|wait| matches!(wait, Wait::Files(files) if files.contains(&file)), usize::MAX);
        let watchers = self.files.open.get(&file).map(|open| open.watchers.clone()).unwrap_or_default();
        for (epoll, descriptor) in watchers {
            self.notify_epoll(epoll, descriptor, file, events as u32);
        }
    }
}

impl Turn {
    /// Returns the file behind a descriptor.
    pub(crate) fn descriptor(&self, number: i32) -> Result<FileId, Errno> {
        self.descriptors.get(&number).map(|found| found.file).ok_or(Errno(libc::EBADF))
    }

    pub(crate) fn open(&mut self, number: i32) -> Result<(FileId, &mut File), Errno> {
        let id = self.descriptor(number)?;
        self.follow_copy(id);
        self.file(id).map(|file| (id, file)).ok_or(Errno(libc::EBADF))
    }

    /// Opens a file and returns its descriptor. `flags` has `O_NONBLOCK` and `O_CLOEXEC`, whose values
    /// other calls share.
    pub(crate) fn install(&mut self, kind: Kind, flags: i32) -> Answer {
        let host = self.host();
        let file = self.open_file(host, kind, flags & libc::O_NONBLOCK != 0);
        self.add_descriptor(file, 0, flags & libc::O_CLOEXEC != 0)
    }

    /// Repeats an operation on a file until it does not fail with `EAGAIN`, or once if it is not to block.
    pub(crate) fn until_ready<T>(
        &mut self,
        file: FileId,
        timeout: Option<u64>,
        nonblocking: bool,
        mut operation: impl FnMut(&mut Self) -> Result<T, Errno>,
    ) -> Result<T, Errno> {
        let until = timeout.map(|timeout| self.now.saturating_add(timeout));
        loop {
            match operation(self) {
                Err(Errno(libc::EAGAIN)) if !nonblocking => {
                    if !self.wait_unless_signalled(Wait::Files(vec![file]), until)? {
                        return Err(Errno(libc::EAGAIN));
                    }
                }
                result => return result,
            }
        }
    }
}

/// Fails with `EMFILE` if a call would exceed `RLIMIT_NOFILE` of `getrlimit(2)`. Linux checks this first, so the call has no
/// effect: a connection stays in the backlog, and no file is created.
pub(crate) fn check_limit(kernel: &mut Turn, call: i64, args: Args) -> Result<(), Errno> {
    const STANDARD_STREAMS: usize = 3;
    let new = match call {
        libc::SYS_pipe | libc::SYS_pipe2 | libc::SYS_socketpair => 2,
        libc::SYS_open | libc::SYS_openat | libc::SYS_creat | libc::SYS_dup => 1,
        libc::SYS_socket | libc::SYS_accept | libc::SYS_accept4 => 1,
        libc::SYS_epoll_create
        | libc::SYS_epoll_create1
        | libc::SYS_inotify_init
        | libc::SYS_inotify_init1 => 1,
        libc::SYS_eventfd | libc::SYS_eventfd2 | libc::SYS_timerfd_create => 1,
        libc::SYS_fcntl if matches!(args.int(1), libc::F_DUPFD | libc::F_DUPFD_CLOEXEC) => 1,
        _ => return Ok(()),
    };
    let host = kernel.host();
    let limit = kernel.hosts[host.0].descriptor_limit;
    let own = kernel.files.open.values().filter(|file| file.host == host).map(|file| file.descriptors);
    // The first comparison saves the count for all hosts but those near their limit.
    let fits =
        kernel.descriptors.len() + new <= limit || STANDARD_STREAMS + own.sum::<usize>() + new <= limit;
    let accepts = matches!(call, libc::SYS_accept | libc::SYS_accept4);
    let opens = matches!(call, libc::SYS_open | libc::SYS_openat | libc::SYS_creat | libc::SYS_socket);
    // The fault of a seed spares the other calls. Runtimes make them on first use and panic if they fail, which a program cannot avoid.
    let is_exhausted = (accepts || opens) && kernel.now < kernel.hosts[host.0].exhausted_until;
    if fits && !is_exhausted {
        return Ok(());
    }
    if accepts {
        // Many servers retry at once. At a microsecond each, that would use up the calls of the run.
        let until = kernel.now + MILLISECOND;
        kernel.wait(Wait::Time, Some(until));
    }
    Err(Errno(libc::EMFILE))
}

/// `close(2)`
pub(crate) fn close(kernel: &mut Turn, number: i32) -> Answer {
    let closed = kernel.descriptors.remove(&number).ok_or(Errno(libc::EBADF))?;
    if let Some(open) = kernel.file(closed.file) {
        open.descriptors -= 1;
        if open.descriptors == 0 {
            kernel.close_file(closed.file);
        }
    }
    Ok(0)
}

/// `dup2(2)` and `dup3(2)`
pub(crate) fn duplicate_to(kernel: &mut Turn, old: i32, new: i32, flags: i32) -> Answer {
    let file = kernel.descriptor(old)?;
    if old != new {
        let _ = close(kernel, new);
        kernel.add_descriptor(file, new, flags & libc::O_CLOEXEC != 0)?;
    }
    Ok(new as usize)
}

/// `fcntl(2)`
pub(crate) fn fcntl(kernel: &mut Turn, args: Args) -> Answer {
    let (number, command, value) = (args.int(0), args.int(1), args.int(2));
    let (id, file) = kernel.open(number)?;
    match command {
        libc::F_DUPFD | libc::F_DUPFD_CLOEXEC => {
            kernel.add_descriptor(id, value, command == libc::F_DUPFD_CLOEXEC)
        }
        libc::F_GETFL => {
            let access = match &file.kind {
                Kind::Real(..) => libc::O_RDONLY,
                Kind::Disk(open) => open.flags(),
                Kind::Pipe(end) => end.flags(),
                _ => libc::O_RDWR,
            };
            Ok((access | if file.nonblocking { libc::O_NONBLOCK } else { 0 }) as usize)
        }
        libc::F_SETFL => {
            file.nonblocking = value & libc::O_NONBLOCK != 0;
            Ok(0)
        }
        libc::F_SETLK | libc::F_SETLKW | libc::F_GETLK => lock::fcntl(kernel, id, args),
        libc::F_OFD_SETLK | libc::F_OFD_SETLKW | libc::F_OFD_GETLK => lock::fcntl(kernel, id, args),
        libc::F_GETFD | libc::F_SETFD => {
            let descriptor = kernel.descriptors.get_mut(&number).ok_or(Errno(libc::EBADF))?;
            if command == libc::F_SETFD {
                descriptor.close_on_exec = value & libc::FD_CLOEXEC != 0;
                return Ok(0);
            }
            Ok(usize::from(descriptor.close_on_exec))
        }
        // Leases, seals, the size of pipes and others are absent, as on an old kernel.
        _ => Err(Errno(libc::EINVAL)),
    }
}

/// `ioctl(2)`
pub(crate) fn ioctl(kernel: &mut Turn, args: Args) -> Answer {
    let readiness = kernel.readiness(kernel.descriptor(args.int(0))?);
    let (_, file) = kernel.open(args.int(0))?;
    match args.0[1] as u64 {
        libc::FIONBIO => {
            file.nonblocking = args.read::<i32>(2).ok_or(Errno(libc::EFAULT))? != 0;
            Ok(0)
        }
        libc::SIOCGIFINDEX => {
            let mut request: libc::ifreq = args.read(2).ok_or(Errno(libc::EFAULT))?;
            let name: Vec<_> =
                request.ifr_name.iter().map(|byte| *byte as u8).take_while(|byte| *byte != 0).collect();
            let index =
                INTERFACES.iter().position(|other| other.to_bytes() == name).ok_or(Errno(libc::ENODEV))?;
            request.ifr_ifru.ifru_ifindex = index as i32 + 1;
            args.write(2, request);
            Ok(0)
        }
        libc::FIOCLEX | libc::FIONCLEX => {
            let flag = usize::from(args.0[1] as u64 == libc::FIOCLEX);
            fcntl(kernel, Args([args.0[0], libc::F_SETFD as usize, flag, 0, 0, 0]))
        }
        libc::FIONREAD => {
            // Larger than any buffer of the simulation.
            let mut buffer = vec![0; 1 << 20];
            let length = match file.kind {
                Kind::Pipe(PipeEnd::Read(pipe)) => kernel.read_pipe(pipe, &mut [&mut buffer], true),
                Kind::Inotify(ref inotify) => Ok(inotify.len()),
                // Peeking would consume the error.
                Kind::Tcp(_) | Kind::Udp(_) | Kind::Unix(_) if readiness & libc::EPOLLERR as u32 != 0 => {
                    Ok(0)
                }
                Kind::Tcp(_) | Kind::Udp(_) | Kind::Unix(_) => {
                    let flags = libc::MSG_PEEK | libc::MSG_DONTWAIT;
                    socket::receive(kernel, args.int(0), &mut [&mut buffer], flags, (0, 0))
                        .map(|(length, _)| length)
                }
                _ => return Err(Errno(libc::ENOTTY)),
            };
            args.write(2, length.unwrap_or(0) as i32);
            Ok(0)
        }
        // The others belong to terminals, drivers and particular file systems, which no host has.
        _ => Err(Errno(libc::ENOTTY)),
    }
}
