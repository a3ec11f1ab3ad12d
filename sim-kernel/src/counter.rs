//! Files that count, and wake those who wait for them: `eventfd(2)` and `timerfd_create(2)`.

use crate::calls::{Answer, Args, Errno, scatter};
use crate::clock::{from_timespec, to_timespec};
use crate::descriptor::{FileId, Kind};
use crate::kernel::{Event, Kernel};
use crate::thread::Turn;

pub(crate) struct Counter {
    value: u64,
    semaphore: bool,
}

impl Counter {
    pub(crate) fn new(value: u32, flags: i32) -> Self {
        Self { value: value.into(), semaphore: flags & libc::EFD_SEMAPHORE != 0 }
    }

    pub(crate) fn readiness(&self) -> i32 {
        let writable = if self.value < u64::MAX - 1 { libc::EPOLLOUT } else { 0 };
        writable | if self.value > 0 { libc::EPOLLIN } else { 0 }
    }
}

/// Reads from an `eventfd`.
pub(crate) fn read_counter(kernel: &mut Turn, file: FileId, buffers: &mut [&mut [u8]]) -> Answer {
    if buffers.iter().map(|buffer| buffer.len()).sum::<usize>() < 8 {
        return Err(Errno(libc::EINVAL));
    }
    let Some(Kind::Counter(counter)) = kernel.file(file).map(|file| &mut file.kind) else {
        return Err(Errno(libc::EBADF));
    };
    if counter.value == 0 {
        return Err(Errno(libc::EAGAIN));
    }
    let taken = if counter.semaphore { 1 } else { counter.value };
    counter.value -= taken;
    kernel.notify(file, libc::EPOLLOUT);
    Ok(scatter(&taken.to_ne_bytes(), buffers))
}

/// Writes to an `eventfd`.
pub(crate) fn write_counter(kernel: &mut Turn, file: FileId, bytes: &[u8]) -> Answer {
    let Some(Kind::Counter(counter)) = kernel.file(file).map(|file| &mut file.kind) else {
        return Err(Errno(libc::EBADF));
    };
    let Some(Ok(added)) = bytes.get(..8).map(<[u8; 8]>::try_from) else { return Err(Errno(libc::EINVAL)) };
    let added = u64::from_ne_bytes(added);
    if added == u64::MAX {
        return Err(Errno(libc::EINVAL));
    }
    // The largest value of a counter is 2^64 - 2.
    counter.value =
        counter.value.checked_add(added).filter(|sum| *sum < u64::MAX).ok_or(Errno(libc::EAGAIN))?;
    kernel.notify(file, libc::EPOLLIN);
    Ok(8)
}

pub(crate) struct Timer {
    clock: i32,
    next: Option<u64>,
    /// Nanoseconds between expirations, 0 for one only.
    interval: u64,
    expirations: u64,
}

impl Timer {
    pub(crate) fn new(clock: i32) -> Self {
        Self { clock, next: None, interval: 0, expirations: 0 }
    }

    pub(crate) fn readiness(&self) -> i32 {
        if self.expirations > 0 { libc::EPOLLIN } else { 0 }
    }

    fn remaining(&self, now: u64) -> libc::itimerspec {
        libc::itimerspec {
            it_interval: to_timespec(self.interval),
            it_value: to_timespec(self.next.map_or(0, |next| next.saturating_sub(now))),
        }
    }
}

fn timer(kernel: &mut Turn, descriptor: i32) -> Result<(FileId, &mut Timer), Errno> {
    let (id, file) = kernel.open(descriptor)?;
    match &mut file.kind {
        Kind::Timer(timer) => Ok((id, timer)),
        _ => Err(Errno(libc::EINVAL)),
    }
}

/// `timerfd_settime(2)`
pub(crate) fn set_timer(kernel: &mut Turn, args: Args) -> Answer {
    let now = kernel.now;
    let new: libc::itimerspec = args.read(2).ok_or(Errno(libc::EFAULT))?;
    let (id, old) = timer(kernel, args.int(0))?;
    args.write(3, old.remaining(now));
    let clock = old.clock;
    let interval = from_timespec(new.it_interval)?;
    let next = match from_timespec(new.it_value)? {
        0 => None,
        _ if args.int(1) & libc::TFD_TIMER_ABSTIME != 0 => Some(kernel.deadline(clock, new.it_value)?),
        delay => Some(now.saturating_add(delay)),
    };
    let (_, timer) = timer(kernel, args.int(0))?;
    *timer = Timer { clock, next, interval, expirations: 0 };
    if let Some(next) = next {
        kernel.schedule(next, Event::Alarm(id));
    }
    Ok(0)
}

/// `timerfd_gettime(2)`
pub(crate) fn get_timer(kernel: &mut Turn, args: Args) -> Answer {
    let now = kernel.now;
    let (_, timer) = timer(kernel, args.int(0))?;
    args.write(1, timer.remaining(now));
    Ok(0)
}

/// Reads from a `timerfd`.
pub(crate) fn read_timer(kernel: &mut Turn, file: FileId, buffers: &mut [&mut [u8]]) -> Answer {
    let Some(Kind::Timer(timer)) = kernel.file(file).map(|file| &mut file.kind) else {
        return Err(Errno(libc::EBADF));
    };
    match std::mem::take(&mut timer.expirations) {
        0 => Err(Errno(libc::EAGAIN)),
        expirations => Ok(scatter(&expirations.to_ne_bytes(), buffers)),
    }
}

impl Kernel {
    /// Lets a timer expire, unless it was set to another time since.
    pub(crate) fn ring(&mut self, file: FileId) {
        let now = self.now;
        let Some(Kind::Timer(timer)) = self.file(file).map(|file| &mut file.kind) else { return };
        let Some(due) = timer.next.filter(|next| *next <= now) else { return };
        timer.expirations += 1;
        timer.next = (timer.interval > 0).then(|| due + timer.interval);
        if let Some(next) = timer.next {
            self.schedule(next, Event::Alarm(file));
        }
        self.notify(file, libc::EPOLLIN);
    }
}
