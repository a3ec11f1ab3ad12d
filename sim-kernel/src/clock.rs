//! Virtual time, as programs see it.

use crate::calls::{Answer, Args, Errno};
use crate::gate::original;
use crate::host::HostId;
use crate::kernel::{Kernel, SECOND};
use crate::thread::{Turn, Wait, without_preemption};

/// The monotonic clock at the start of a run: hosts have been up for a while, so programs can subtract from an `Instant`.
pub(crate) const UPTIME: u64 = 1_000_000 * SECOND;
/// The date at the start of a run: 1 January 2026.
pub(crate) const DATE: u64 = 1_767_225_600 * SECOND;

/// Gain of the clocks of a host over the time of the run.
///
/// Drift is relative, so clocks only ever run fast. That way no timeout ends before the host's clock says that it is due.
#[derive(Default)]
pub(crate) struct Drift {
    /// Nanoseconds gained until `since`.
    gained: u64,
    since: u64,
    /// Parts per million.
    rate: u64,
}

impl Drift {
    fn lead(&self, now: u64) -> u64 {
        self.gained + (u128::from(now - self.since) * u128::from(self.rate) / 1_000_000) as u64
    }

    /// Changes the rate by so many parts per million.
    pub(crate) fn adjust(&mut self, now: u64, change: i64) {
        *self = Self { gained: self.lead(now), since: now, rate: self.rate.saturating_add_signed(change) };
    }
}

impl Turn {
    /// Returns what a clock of this host showed at the start of the run, or would have shown if it was set since.
    fn origin(&self, clock: i32) -> u64 {
        let origin = match clock {
            libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE | libc::CLOCK_TAI => {
                let shift = self.clock_shifts.get(&self.host()).copied().unwrap_or_default();
                DATE.saturating_add_signed(shift)
            }
            _ => UPTIME,
        };
        origin + self.hosts[self.host().0].drift.lead(self.now)
    }

    /// Returns when, in the run's time, a clock shows a time.
    pub(crate) fn deadline(&self, clock: i32, time: libc::timespec) -> Result<u64, Errno> {
        Ok(from_timespec(time)?.saturating_sub(self.origin(clock)))
    }
}

impl Kernel {
    /// Sets the date of a host forward by so many nanoseconds, or back.
    pub(crate) fn shift_clock(&mut self, host: HostId, shift: i64) {
        *self.clock_shifts.entry(host).or_default() += shift;
        // Those that wait for a date calculate their deadline again.
        self.wake(|wait| matches!(wait, Wait::Time | Wait::Futex { .. }), usize::MAX);
    }
}

pub(crate) fn to_timespec(nanoseconds: u64) -> libc::timespec {
    libc::timespec { tv_sec: (nanoseconds / SECOND) as i64, tv_nsec: (nanoseconds % SECOND) as i64 }
}

/// Returns a span in nanoseconds, or `EINVAL` as all calls do that take one.
pub(crate) fn from_timespec(time: libc::timespec) -> Result<u64, Errno> {
    if time.tv_sec < 0 || !(0..SECOND as i64).contains(&time.tv_nsec) {
        return Err(Errno(libc::EINVAL));
    }
    Ok((time.tv_sec as u64).saturating_mul(SECOND).saturating_add(time.tv_nsec as u64))
}

/// `clock_gettime(2)`
pub(crate) fn clock_gettime(kernel: &mut Turn, clock: i32) -> libc::timespec {
    // A loop that waits for a time makes progress, and one that waits for another thread while it looks at the clock lets it run.
    kernel.advance(100);
    kernel.preempt(1024);
    to_timespec(kernel.now + kernel.origin(clock))
}

/// `gettimeofday(2)`
pub(crate) fn gettimeofday(kernel: &mut Turn, args: Args) -> usize {
    let time = clock_gettime(kernel, libc::CLOCK_REALTIME);
    args.write(0, libc::timeval { tv_sec: time.tv_sec, tv_usec: time.tv_nsec / 1000 });
    0
}

/// `time(2)`
pub(crate) fn time(kernel: &mut Turn, args: Args) -> usize {
    let seconds = clock_gettime(kernel, libc::CLOCK_REALTIME).tv_sec;
    args.write(0, seconds);
    seconds as usize
}

/// `nanosleep(2)`, and `clock_nanosleep(2)` with the arguments that it has before the others
pub(crate) fn sleep(kernel: &mut Turn, clock: i32, flags: i32, args: Args) -> Answer {
    let time = args.read(0).ok_or(Errno(libc::EFAULT))?;
    if flags & libc::TIMER_ABSTIME != 0 {
        while kernel.wait_unless_signalled(Wait::Time, Some(kernel.deadline(clock, time)?))? {}
        return Ok(0);
    }
    let until = kernel.now.saturating_add(from_timespec(time)?);
    loop {
        match kernel.wait_unless_signalled(Wait::Time, Some(until)) {
            Ok(true) => {}
            Ok(false) => return Ok(0),
            Err(error) => {
                args.write(1, to_timespec(until.saturating_sub(kernel.now)));
                return Err(error);
            }
        }
    }
}

// libc reads the clock without a system call, from memory that it shares with the kernel (vdso(7)).

/// `clock_gettime(2)`
#[unsafe(export_name = "clock_gettime")]
pub(crate) unsafe extern "C" fn clock_gettime_of_libc(clock: i32, to: *mut libc::timespec) -> i32 {
    let Some(mut kernel) = Turn::take() else {
        // SAFETY: libc has this function, and its caller vouches for the arguments.
        return unsafe {
            original!(c"clock_gettime", extern "C" fn(i32, *mut libc::timespec) -> i32)(clock, to)
        };
    };
    let time = clock_gettime(&mut kernel, clock);
    Args([to as usize; 6]).write(0, time);
    0
}

/// `gettimeofday(2)`
#[unsafe(export_name = "gettimeofday")]
pub(crate) unsafe extern "C" fn gettimeofday_of_libc(to: *mut libc::timeval, zone: usize) -> i32 {
    let Some(mut kernel) = Turn::take() else {
        // SAFETY: libc has this function, and its caller vouches for the arguments.
        return unsafe {
            original!(c"gettimeofday", extern "C" fn(*mut libc::timeval, usize) -> i32)(to, zone)
        };
    };
    gettimeofday(&mut kernel, Args([to as usize; 6])) as i32
}

/// `time(2)`
#[unsafe(export_name = "time")]
pub(crate) unsafe extern "C" fn time_of_libc(to: *mut i64) -> i64 {
    let Some(mut kernel) = Turn::take() else {
        // SAFETY: libc has this function, and its caller vouches for the arguments.
        return unsafe { original!(c"time", extern "C" fn(*mut i64) -> i64)(to) };
    };
    time(&mut kernel, Args([to as usize; 6])) as i64
}

// These functions hold a lock of libc while they read the time zone from its file.
macro_rules! time_zone_functions {
    ($($name:ident($($argument:ident: $type:ty),*) $(-> $result:ty)? = $symbol:literal;)*) => {
        $(
            #[unsafe(no_mangle)]
            unsafe extern "C" fn $name($($argument: $type),*) $(-> $result)? {
                // SAFETY: libc has this function, and its caller vouches for the arguments.
                let function = unsafe { original!($symbol, extern "C" fn($($type),*) $(-> $result)?) };
                without_preemption(|| function($($argument),*))
            }
        )*

        /// Makes the linker find these functions before it looks into libc.
        pub(crate) fn link() {
            std::hint::black_box([$($name as *const ()),*]);
        }
    };
}

time_zone_functions! {
    tzset() = c"tzset";
    localtime(time: *const i64) -> *mut libc::tm = c"localtime";
    localtime_r(time: *const i64, to: *mut libc::tm) -> *mut libc::tm = c"localtime_r";
    gmtime(time: *const i64) -> *mut libc::tm = c"gmtime";
    gmtime_r(time: *const i64, to: *mut libc::tm) -> *mut libc::tm = c"gmtime_r";
    ctime(time: *const i64) -> *mut i8 = c"ctime";
    ctime_r(time: *const i64, to: *mut i8) -> *mut i8 = c"ctime_r";
    mktime(time: *mut libc::tm) -> i64 = c"mktime";
    timegm(time: *mut libc::tm) -> i64 = c"timegm";
    strftime(to: *mut i8, length: usize, format: *const i8, time: *const libc::tm) -> usize = c"strftime";
}
