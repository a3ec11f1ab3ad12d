//! The simulated system calls, each with the function that answers it, and their arguments. That function names the manual page it follows.
//!
//! As on Linux, the program vouches for its pointers: null is answered with `EFAULT`, a wild pointer ends the process.

use std::ffi::CStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use crate::clock::from_timespec;
use crate::counter::{Counter, Timer};
use crate::descriptor::Kind;
use crate::epoll::Epoll;
use crate::kernel::MILLISECOND;
use crate::thread::Turn;
use crate::{
    class, clock, counter, descriptor, epoll, file, inotify, lock, options, pipe, process, random, signal,
    socket, thread, unix,
};

/// The current directory, for calls that take a path only.
const HERE: i32 = libc::AT_FDCWD;

/// Returns a timeout in nanoseconds. A negative one is none.
fn milliseconds(timeout: i32) -> Option<u64> {
    u64::try_from(timeout).ok().map(|timeout| timeout * MILLISECOND)
}

fn from_timeval(time: libc::timeval) -> libc::timespec {
    libc::timespec { tv_sec: time.tv_sec, tv_nsec: time.tv_usec.saturating_mul(1000) }
}

pub(crate) fn answer(kernel: &mut Turn, number: i64, args: Args) -> Answer {
    descriptor::check_limit(kernel, number, args)?;
    match number {
        libc::SYS_read => file::read(kernel, args.int(0), &mut [args.buffer(1, 2)?]),
        libc::SYS_readv => file::read(kernel, args.int(0), &mut args.buffers(1, 2)?),
        libc::SYS_write => file::write(kernel, args.int(0), args.buffer(1, 2)?),
        libc::SYS_writev => file::write(kernel, args.int(0), &args.buffers(1, 2)?.concat()),
        libc::SYS_close => descriptor::close(kernel, args.int(0)),
        libc::SYS_dup => {
            let file = kernel.descriptor(args.int(0))?;
            kernel.add_descriptor(file, 0, false)
        }
        libc::SYS_dup2 => descriptor::duplicate_to(kernel, args.int(0), args.int(1), 0),
        libc::SYS_dup3 => descriptor::duplicate_to(kernel, args.int(0), args.int(1), args.int(2)),
        libc::SYS_fcntl => descriptor::fcntl(kernel, args),
        libc::SYS_ioctl => descriptor::ioctl(kernel, args),
        libc::SYS_pipe => pipe::pipe2(kernel, args, 0),
        libc::SYS_pipe2 => pipe::pipe2(kernel, args, args.int(1)),
        libc::SYS_mmap if args.int(3) & libc::MAP_ANONYMOUS != 0 => crate::gate::real(number, args.0),
        libc::SYS_mmap => file::mmap(kernel, args),
        libc::SYS_msync => kernel.wait_for_disk().flush_mapped(),

        libc::SYS_pread64 => file::read_at(kernel, args.int(0), &mut [args.buffer(1, 2)?], args.0[3]),
        libc::SYS_preadv => file::read_at(kernel, args.int(0), &mut args.buffers(1, 2)?, args.0[3]),
        libc::SYS_pwrite64 => file::write_at(kernel, args.int(0), args.buffer(1, 2)?, args.0[3]),
        libc::SYS_pwritev => file::write_at(kernel, args.int(0), &args.buffers(1, 2)?.concat(), args.0[3]),
        libc::SYS_lseek => file::lseek(kernel, args),
        libc::SYS_ftruncate => file::ftruncate(kernel, args),
        libc::SYS_fallocate => file::fallocate(kernel, args),
        libc::SYS_fsync | libc::SYS_fdatasync => file::fsync(kernel, args.int(0)),
        libc::SYS_fchmod => file::fchmod(kernel, args),
        libc::SYS_getdents64 => file::getdents(kernel, args),
        libc::SYS_flock => lock::flock(kernel, args),
        libc::SYS_sync => kernel.wait_for_disk().flush_all().or(Ok(0)),
        libc::SYS_syncfs => kernel.descriptor(args.int(0)).and_then(|_| kernel.wait_for_disk().flush_all()),
        libc::SYS_fstatfs => kernel.descriptor(args.int(0)).and_then(|_| file::statfs(kernel, args)),
        libc::SYS_statfs => {
            file::access(kernel, HERE, &args.path(0)?).and_then(|_| file::statfs(kernel, args))
        }

        libc::SYS_open => file::open(kernel, HERE, &args.path(0)?, args.int(1), args.0[2]),
        libc::SYS_creat => file::open(
            kernel,
            HERE,
            &args.path(0)?,
            libc::O_CREAT | libc::O_WRONLY | libc::O_TRUNC,
            args.0[1],
        ),
        libc::SYS_openat => file::open(kernel, args.int(0), &args.path(1)?, args.int(2), args.0[3]),
        libc::SYS_stat => file::stat(kernel, HERE, &args.path(0)?, args.from(1), 0),
        libc::SYS_lstat => file::stat(kernel, HERE, &args.path(0)?, args.from(1), libc::AT_SYMLINK_NOFOLLOW),
        libc::SYS_fstat => file::stat(kernel, args.int(0), Path::new(""), args.from(1), libc::AT_EMPTY_PATH),
        libc::SYS_newfstatat => file::stat(kernel, args.int(0), &args.path(1)?, args.from(2), args.int(3)),
        libc::SYS_mkdir => file::mkdir(kernel, HERE, &args.path(0)?, args.0[1]),
        libc::SYS_mkdirat => file::mkdir(kernel, args.int(0), &args.path(1)?, args.0[2]),
        libc::SYS_rmdir => file::remove(kernel, HERE, &args.path(0)?, libc::AT_REMOVEDIR),
        libc::SYS_unlink => file::remove(kernel, HERE, &args.path(0)?, 0),
        libc::SYS_unlinkat => file::remove(kernel, args.int(0), &args.path(1)?, args.int(2)),
        libc::SYS_rename => file::rename(kernel, (HERE, &args.path(0)?), (HERE, &args.path(1)?), 0),
        libc::SYS_renameat | libc::SYS_renameat2 => {
            let flags = if number == libc::SYS_renameat2 { args.0[4] as u32 } else { 0 };
            file::rename(kernel, (args.int(0), &args.path(1)?), (args.int(2), &args.path(3)?), flags)
        }
        libc::SYS_link => file::link(kernel, (HERE, &args.path(0)?), (HERE, &args.path(1)?), 0),
        libc::SYS_linkat => {
            file::link(kernel, (args.int(0), &args.path(1)?), (args.int(2), &args.path(3)?), args.int(4))
        }
        libc::SYS_symlink => file::symlink(kernel, args.path(0)?, HERE, &args.path(1)?),
        libc::SYS_symlinkat => file::symlink(kernel, args.path(0)?, args.int(1), &args.path(2)?),
        libc::SYS_readlink => file::readlink(kernel, HERE, &args.path(0)?, args.buffer(1, 2)?),
        libc::SYS_readlinkat => file::readlink(kernel, args.int(0), &args.path(1)?, args.buffer(2, 3)?),
        libc::SYS_access => file::access(kernel, HERE, &args.path(0)?),
        libc::SYS_faccessat | libc::SYS_faccessat2 => file::access(kernel, args.int(0), &args.path(1)?),
        libc::SYS_chmod => file::chmod(kernel, HERE, &args.path(0)?, args.0[1]),
        libc::SYS_fchmodat => file::chmod(kernel, args.int(0), &args.path(1)?, args.0[2]),
        libc::SYS_utime => {
            let time = args
                .read::<libc::utimbuf>(1)
                .map(|times| libc::timespec { tv_sec: times.modtime, tv_nsec: 0 });
            file::set_modified(kernel, HERE, args, time, 0)
        }
        libc::SYS_utimes => file::set_modified(
            kernel,
            HERE,
            args,
            args.read(1).map(|[_, time]: [_; 2]| from_timeval(time)),
            0,
        ),
        libc::SYS_futimesat => {
            let time = args.read(2).map(|[_, time]: [_; 2]| from_timeval(time));
            file::set_modified(kernel, args.int(0), args.from(1), time, 0)
        }
        libc::SYS_utimensat => {
            let time = args.read(2).map(|[_, time]: [libc::timespec; 2]| time);
            file::set_modified(kernel, args.int(0), args.from(1), time, args.int(3))
        }
        // All files belong to root.
        libc::SYS_chown | libc::SYS_lchown => file::access(kernel, HERE, &args.path(0)?),
        libc::SYS_fchownat => file::access(kernel, args.int(0), &args.path(1)?),
        libc::SYS_fchown => kernel.descriptor(args.int(0)).map(|_| 0),
        libc::SYS_truncate => file::truncate(kernel, &args.path(0)?, args.0[1]),
        libc::SYS_getcwd => file::getcwd(kernel, args.buffer(0, 1)?),
        libc::SYS_chdir => file::chdir(kernel, &args.path(0)?),

        libc::SYS_eventfd => kernel.install(Kind::Counter(Counter::new(args.0[0] as u32, 0)), 0),
        libc::SYS_eventfd2 => {
            kernel.install(Kind::Counter(Counter::new(args.0[0] as u32, args.int(1))), args.int(1))
        }
        libc::SYS_timerfd_create => kernel.install(Kind::Timer(Timer::new(args.int(0))), args.int(1)),
        libc::SYS_timerfd_settime => counter::set_timer(kernel, args),
        libc::SYS_timerfd_gettime => counter::get_timer(kernel, args),
        libc::SYS_inotify_init => inotify::init(kernel, 0),
        libc::SYS_inotify_init1 => inotify::init(kernel, args.int(0)),
        libc::SYS_inotify_add_watch => inotify::add_watch(kernel, args),
        libc::SYS_inotify_rm_watch => inotify::remove_watch(kernel, args),
        libc::SYS_epoll_create => kernel.install(Kind::Epoll(Epoll::default()), 0),
        libc::SYS_epoll_create1 => kernel.install(Kind::Epoll(Epoll::default()), args.int(0)),
        libc::SYS_epoll_ctl => epoll::epoll_ctl(kernel, args),
        libc::SYS_epoll_wait | libc::SYS_epoll_pwait => {
            epoll::epoll_wait(kernel, args, milliseconds(args.int(3)))
        }
        libc::SYS_epoll_pwait2 => {
            epoll::epoll_wait(kernel, args, args.read(3).map(from_timespec).transpose()?)
        }
        libc::SYS_poll => epoll::poll(kernel, args, milliseconds(args.int(2))),
        libc::SYS_ppoll => epoll::poll(kernel, args, args.read(2).map(from_timespec).transpose()?),
        libc::SYS_select => {
            epoll::select(kernel, args, args.read(4).map(from_timeval).map(from_timespec).transpose()?)
        }
        libc::SYS_pselect6 => epoll::select(kernel, args, args.read(4).map(from_timespec).transpose()?),

        libc::SYS_socket => socket::socket(kernel, args),
        libc::SYS_socketpair => unix::socketpair(kernel, args),
        libc::SYS_bind => socket::bind(kernel, args),
        libc::SYS_listen => socket::listen(kernel, args),
        libc::SYS_accept => socket::accept(kernel, args, 0),
        libc::SYS_accept4 => socket::accept(kernel, args, args.int(3)),
        libc::SYS_connect => socket::connect(kernel, args),
        libc::SYS_shutdown => socket::shutdown(kernel, args),
        libc::SYS_getsockname => socket::name(kernel, args, false),
        libc::SYS_getpeername => socket::name(kernel, args, true),
        libc::SYS_getsockopt => options::getsockopt(kernel, args),
        libc::SYS_setsockopt => options::setsockopt(kernel, args),
        libc::SYS_recvfrom => socket::recvfrom(kernel, args),
        libc::SYS_recvmsg => socket::recvmsg(kernel, args),
        libc::SYS_sendto => socket::sendto(kernel, args),
        libc::SYS_sendmsg => socket::sendmsg(kernel, args),
        libc::SYS_recvmmsg => socket::each_message(kernel, args, socket::recvmsg),
        libc::SYS_sendmmsg => socket::each_message(kernel, args, socket::sendmsg),

        libc::SYS_futex => thread::futex(kernel, args),
        libc::SYS_sched_yield => {
            kernel.yield_turn();
            Ok(0)
        }
        libc::SYS_nanosleep => clock::sleep(kernel, libc::CLOCK_MONOTONIC, 0, args),
        libc::SYS_clock_nanosleep => clock::sleep(kernel, args.int(0), args.int(1), args.from(2)),
        libc::SYS_clock_gettime => {
            args.write(1, clock::clock_gettime(kernel, args.int(0)));
            Ok(0)
        }
        libc::SYS_gettimeofday => Ok(clock::gettimeofday(kernel, args)),
        libc::SYS_time => Ok(clock::time(kernel, args)),
        libc::SYS_clock_getres => {
            args.write(1, clock::to_timespec(1));
            Ok(0)
        }
        libc::SYS_getrandom => random::getrandom(kernel, args.buffer(0, 1)?),

        libc::SYS_getpid | libc::SYS_getpgid | libc::SYS_getpgrp | libc::SYS_getsid | libc::SYS_setsid => {
            Ok(kernel.host().process_id() as usize)
        }
        libc::SYS_gettid => Ok(kernel.me().number() as usize),
        libc::SYS_sched_getaffinity => process::sched_getaffinity(args),
        libc::SYS_prlimit64 => process::getrlimit(kernel, args.int(1), args.from(3)),
        libc::SYS_getrlimit => process::getrlimit(kernel, args.int(0), args.from(1)),
        libc::SYS_sysinfo => process::sysinfo(kernel, args),
        libc::SYS_uname => process::uname(kernel, args),
        libc::SYS_rt_sigaction => signal::sigaction(kernel, args),
        libc::SYS_kill | libc::SYS_tkill | libc::SYS_tgkill => signal::kill(kernel, number, args),
        libc::SYS_pause => signal::pause(kernel),
        libc::SYS_rt_sigtimedwait => signal::sigtimedwait(kernel, args),
        libc::SYS_exit_group => process::exit(kernel, args.int(0)),

        _ => class::answer(number, args),
    }
}

/// An error number, as `errno(3)` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Errno(pub(crate) i32);

/// The result of a system call that succeeds, or its error.
pub(crate) type Answer = Result<usize, Errno>;

/// The six registers that carry the arguments of a system call.
#[derive(Clone, Copy)]
pub(crate) struct Args(pub(crate) [usize; 6]);

impl Args {
    /// Returns an argument of type `int`, such as a descriptor.
    pub(crate) fn int(&self, index: usize) -> i32 {
        self.0[index] as i32
    }

    /// Returns the arguments from one on, for functions that several calls share.
    pub(crate) fn from(&self, index: usize) -> Self {
        let mut rest = [0; 6];
        rest[..6 - index].copy_from_slice(&self.0[index..]);
        Self(rest)
    }

    /// Returns the value that a pointer leads to, or none for null.
    pub(crate) fn read<T: Copy>(&self, index: usize) -> Option<T> {
        let pointer = self.0[index] as *const T;
        // SAFETY: the program passed the address of a `T`, as the manual page of its call asks.
        (!pointer.is_null()).then(|| unsafe { pointer.read_unaligned() })
    }

    /// Stores a value where a pointer leads, unless it is null.
    pub(crate) fn write<T>(&self, index: usize, value: T) {
        let pointer = self.0[index] as *mut T;
        if !pointer.is_null() {
            // SAFETY: as in `read`.
            unsafe { pointer.write_unaligned(value) }
        }
    }

    /// Returns the program's buffer at one argument, with the length in another.
    pub(crate) fn buffer(&self, pointer: usize, length: usize) -> Result<&'static mut [u8], Errno> {
        slice(self.0[pointer], self.0[length])
    }

    /// Returns the buffers of an array of `iovec`.
    pub(crate) fn buffers(&self, pointer: usize, count: usize) -> Result<Vec<&'static mut [u8]>, Errno> {
        buffers(self.0[pointer] as *const libc::iovec, self.0[count])
    }

    /// Returns a path or another text that ends with a zero byte.
    pub(crate) fn path(&self, index: usize) -> Result<PathBuf, Errno> {
        let pointer = self.0[index] as *const libc::c_char;
        if pointer.is_null() {
            return Err(Errno(libc::EFAULT));
        }
        // SAFETY: as in `read`.
        let text = unsafe { CStr::from_ptr(pointer) };
        Ok(std::ffi::OsStr::from_bytes(text.to_bytes()).into())
    }
}

/// Returns the buffers that a `msghdr` or the arguments of `readv` describe.
pub(crate) fn buffers(list: *const libc::iovec, count: usize) -> Result<Vec<&'static mut [u8]>, Errno> {
    if count == 0 {
        return Ok(Vec::new());
    }
    if list.is_null() {
        return Err(Errno(libc::EFAULT));
    }
    // SAFETY: as in `Args::read`.
    let list = unsafe { std::slice::from_raw_parts(list, count) };
    list.iter().map(|part| slice(part.iov_base as usize, part.iov_len)).collect()
}

/// Copies bytes into buffers, one after another, and returns how many fitted.
pub(crate) fn scatter(bytes: &[u8], buffers: &mut [&mut [u8]]) -> usize {
    let mut rest = bytes;
    for buffer in buffers {
        let length = rest.len().min(buffer.len());
        buffer[..length].copy_from_slice(&rest[..length]);
        rest = &rest[length..];
    }
    bytes.len() - rest.len()
}

fn slice(address: usize, length: usize) -> Result<&'static mut [u8], Errno> {
    if length == 0 {
        return Ok(&mut []);
    }
    if address == 0 {
        return Err(Errno(libc::EFAULT));
    }
    // SAFETY: as in `Args::read`. The slice is dropped before the call returns.
    Ok(unsafe { std::slice::from_raw_parts_mut(address as *mut u8, length) })
}
