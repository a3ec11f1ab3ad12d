//! Signals: `signal(7)`. A handler runs when a thread returns from a system call, as on Linux.

use std::collections::BTreeMap;

use crate::calls::{Answer, Args, Errno};
use crate::clock::from_timespec;
use crate::gate::{self, original, real, with_errno};
use crate::host::{HostId, Power};
use crate::kernel::Kernel;
use crate::report;
use crate::thread::{State, Thread, ThreadId, Turn, Wait};
use crate::verdict::End;

/// The signals of a process.
#[derive(Default)]
pub(crate) struct Signals {
    actions: BTreeMap<i32, Action>,
    /// Signals without a thread are for any that does not block them.
    pending: Vec<(i32, Option<ThreadId>)>,
}

/// `struct sigaction` of the system call, whose fields have another order than those of libc.
#[derive(Clone, Copy, Default)]
#[repr(C)]
pub(crate) struct Action {
    pub(crate) handler: usize,
    flags: u64,
    restorer: usize,
    mask: u64,
}

impl Action {
    pub(crate) const DEFAULT: Self = Self { handler: libc::SIG_DFL, flags: 0, restorer: 0, mask: 0 };
}

pub(crate) type Handler = extern "C" fn(i32, *mut libc::siginfo_t, *mut libc::ucontext_t);

/// Signals that the program raises by a mistake. Their handlers are real.
const OF_FAULTS: [i32; 4] = [libc::SIGBUS, libc::SIGFPE, libc::SIGILL, libc::SIGTRAP];
/// Signals that a process ignores until it asks for them.
const IGNORED: [i32; 4] = [libc::SIGCHLD, libc::SIGCONT, libc::SIGURG, libc::SIGWINCH];

/// The signals that bring system calls and `rdtsc` to the simulator.
const OF_SIMULATOR: u64 = bit(libc::SIGSYS) | bit(libc::SIGSEGV);

const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

/// `sigaction(2)`
pub(crate) fn sigaction(kernel: &mut Turn, args: Args) -> Answer {
    let signal = args.int(0);
    if signal == libc::SIGSYS {
        report::refuse("a handler for SIGSYS", "leave this signal to sim-kernel");
    }
    if signal == libc::SIGSEGV {
        args.write(2, crate::tsc::replace_action(args.read(1)));
        return Ok(0);
    }
    if OF_FAULTS.contains(&signal) {
        return real(libc::SYS_rt_sigaction, args.0);
    }
    let new = args.read::<Action>(1);
    if !(1..=64).contains(&signal) || new.is_some() && matches!(signal, libc::SIGKILL | libc::SIGSTOP) {
        return Err(Errno(libc::EINVAL));
    }
    let host = kernel.host();
    let actions = &mut kernel.signals.entry(host).or_default().actions;
    args.write(2, actions.get(&signal).copied().unwrap_or_default());
    if let Some(new) = new {
        actions.insert(signal, new);
    }
    Ok(0)
}

/// `kill(2)`, `tkill(2)` and `tgkill(2)`: a process sees only itself and its threads.
pub(crate) fn kill(kernel: &mut Turn, number: i64, args: Args) -> Answer {
    let host = kernel.host();
    let (process, thread, signal) = match number {
        libc::SYS_kill => (args.int(0), None, args.int(1)),
        libc::SYS_tkill => (host.process_id(), Some(args.int(0)), args.int(1)),
        _ => (args.int(0), Some(args.int(1)), args.int(2)),
    };
    let thread = match thread {
        None => None,
        Some(id) => {
            let is_it =
                |(index, thread): &(usize, &Thread)| thread.host == host && ThreadId(*index).number() == id;
            let (index, _) = kernel.threads.iter().enumerate().find(is_it).ok_or(Errno(libc::ESRCH))?;
            Some(ThreadId(index))
        }
    };
    // 0 and -1 address groups of processes, which include this one.
    if ![host.process_id(), 0, -1].contains(&process) {
        return Err(Errno(libc::ESRCH));
    }
    send(kernel, signal, thread)
}

fn send(kernel: &mut Turn, signal: i32, thread: Option<ThreadId>) -> Answer {
    match signal {
        0 => return Ok(0),
        1..=64 => {}
        _ => return Err(Errno(libc::EINVAL)),
    }
    let host = kernel.host();
    kernel.signal(host, signal, thread);
    if matches!(kernel.threads[kernel.me().0].state, State::Ended) {
        kernel.wait_for_ever();
    }
    Ok(0)
}

/// `pthread_kill(3)`: libc's own blocks all signals around its system call, which then cannot be returned to the simulator.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn pthread_kill(handle: libc::pthread_t, signal: i32) -> i32 {
    let Some(mut kernel) = Turn::take() else {
        // SAFETY: libc has this function, and its caller vouches for the arguments.
        return unsafe {
            original!(c"pthread_kill", extern "C" fn(libc::pthread_t, i32) -> i32)(handle, signal)
        };
    };
    kernel.tick();
    let answer = match kernel.thread_of(handle) {
        Some(thread) => send(&mut kernel, signal, Some(thread)),
        None => Err(Errno(libc::ESRCH)),
    };
    drop(kernel);
    run_handlers();
    answer.map_or_else(|error| error.0, |_| 0)
}

/// `pthread_sigmask(3)`: in a run the signals of the simulator stay unblocked, and so do those of libc.
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn pthread_sigmask(how: i32, set: *const u64, old: *mut u64) -> i32 {
    const OF_LIBC: u64 = 0b11 << 31;
    let unblocked = if gate::is_closed() { OF_LIBC | OF_SIMULATOR } else { OF_LIBC };
    // SAFETY: the caller passed null or a set.
    let mask =
        unsafe { set.as_ref() }.map(|set| if how == libc::SIG_UNBLOCK { *set } else { *set & !unblocked });
    let mask = mask.as_ref().map_or(std::ptr::null(), std::ptr::from_ref);
    let args = [how as usize, mask as usize, old as usize, size_of::<u64>(), 0, 0];
    real(libc::SYS_rt_sigprocmask, args).map_or_else(|error| error.0, |_| 0)
}

/// `sigprocmask(2)`
#[unsafe(no_mangle)]
pub(crate) unsafe extern "C" fn sigprocmask(how: i32, set: *const u64, old: *mut u64) -> i32 {
    // SAFETY: the arguments of the caller.
    match unsafe { pthread_sigmask(how, set, old) } {
        0 => 0,
        error => with_errno(Err(Errno(error))) as i32,
    }
}

/// `pause(2)`
pub(crate) fn pause(kernel: &mut Turn) -> Answer {
    loop {
        kernel.wait_unless_signalled(Wait::Time, None)?;
    }
}

/// `sigtimedwait(2)`, and `sigwait(3)` of libc
pub(crate) fn sigtimedwait(kernel: &mut Turn, args: Args) -> Answer {
    let wanted: u64 = args.read(0).ok_or(Errno(libc::EFAULT))?;
    let timeout = args.read(2).map(from_timespec).transpose()?;
    let until = timeout.map(|timeout| kernel.now.saturating_add(timeout));
    let (me, host) = (kernel.me(), kernel.host());
    loop {
        let pending = &mut kernel.signals.entry(host).or_default().pending;
        let found = pending.iter().position(|(signal, thread)| {
            wanted & bit(*signal) != 0 && thread.is_none_or(|thread| thread == me)
        });
        if let Some(index) = found {
            let (signal, _) = pending.remove(index);
            args.write(1, information(signal));
            return Ok(signal as usize);
        }
        if !kernel.wait_unless_signalled(Wait::Time, until)? {
            return Err(Errno(libc::EAGAIN));
        }
    }
}

impl Kernel {
    /// Sends a signal to a process, or to one of its threads.
    pub(crate) fn signal(&mut self, host: HostId, signal: i32, thread: Option<ThreadId>) {
        if host != HostId(0) && self.hosts[host.0].power != Power::On {
            return;
        }
        let target = self.thread_for(host, signal, thread);
        let signals = self.signals.entry(host).or_default();
        match signals.actions.get(&signal).map_or(libc::SIG_DFL, |action| action.handler) {
            _ if target.is_none() => {}
            libc::SIG_IGN => return,
            libc::SIG_DFL if IGNORED.contains(&signal) => return,
            libc::SIG_DFL => return self.judge_end(host, End::Signal(signal)),
            _ => {}
        }
        // Linux does not count them either.
        if !signals.pending.contains(&(signal, thread)) {
            signals.pending.push((signal, thread));
        }
        match target {
            Some(target) => {
                let wait = self.waiting.iter().find(|(_, waiting)| **waiting == target);
                if let Some(number) = wait.map(|(number, _)| *number) {
                    self.waiting.remove(&number);
                    self.make_ready(target, true);
                }
            }
            // One that blocks it may wait for it in `sigwait`. Those that sleep look at the time again.
            None => drop(self.wake(|wait| *wait == Wait::Time, usize::MAX)),
        }
    }

    /// Returns the thread that handles a signal. None if all block it.
    fn thread_for(&self, host: HostId, signal: i32, thread: Option<ThreadId>) -> Option<ThreadId> {
        let candidates = match thread {
            Some(thread) => thread.0..thread.0 + 1,
            // The first thread of the simulation only waits for the test.
            None => 1..self.threads.len(),
        };
        let handles = |thread: &usize| {
            let thread = &self.threads[*thread];
            if thread.host != host || matches!(thread.state, State::Ended) {
                return false;
            }
            // Only the real kernel knows which signals a thread blocks, because the filter lets `sigprocmask(2)` pass.
            let status = std::fs::read_to_string(format!("/proc/self/task/{}/status", thread.real_id))
                .unwrap_or_default();
            let mask = status.lines().find_map(|line| line.strip_prefix("SigBlk:"));
            let blocked = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or_default();
            signal == libc::SIGKILL || blocked & bit(signal) == 0
        };
        candidates.into_iter().find(handles).map(ThreadId)
    }
}

/// Changes the signals that this thread blocks, and returns those that it has blocked before.
fn block(how: i32, mask: u64) -> u64 {
    let mut old = 0_u64;
    let mask = mask & !OF_SIMULATOR;
    let arguments = [how as usize, &raw const mask as usize, &raw mut old as usize, size_of::<u64>(), 0, 0];
    let _ = real(libc::SYS_rt_sigprocmask, arguments);
    old
}

impl Turn {
    /// Waits as [`Turn::wait`] does, but fails with `EINTR` when a signal comes.
    pub(crate) fn wait_unless_signalled(&mut self, wait: Wait, until: Option<u64>) -> Result<bool, Errno> {
        let in_time = !self.has_signal() && self.wait(wait, until);
        if self.has_signal() { Err(Errno(libc::EINTR)) } else { Ok(in_time) }
    }

    /// Returns whether a handler is to run in this thread.
    fn has_signal(&self) -> bool {
        self.pending_signal().is_some()
    }

    fn pending_signal(&self) -> Option<usize> {
        let pending = &self.signals.get(&self.host())?.pending;
        if pending.is_empty() {
            return None;
        }
        let (me, blocked) = (self.me(), block(libc::SIG_BLOCK, 0));
        pending.iter().position(|(signal, thread)| {
            thread.is_none_or(|thread| thread == me) && blocked & bit(*signal) == 0
        })
    }

    /// Takes the next signal that this thread is to handle.
    fn take_signal(&mut self) -> Option<(i32, Action)> {
        let host = self.host();
        while let Some(index) = self.pending_signal() {
            let signals = self.signals.entry(host).or_default();
            let (signal, _) = signals.pending.remove(index);
            let action = signals.actions.entry(signal).or_default();
            let found = *action;
            if !matches!(found.handler, libc::SIG_DFL | libc::SIG_IGN) {
                if found.flags & libc::SA_RESETHAND as u64 != 0 {
                    action.handler = libc::SIG_DFL;
                }
                return Some((signal, found));
            }
            // It was blocked until now, and has no handler.
            let me = self.me();
            let _ = send(self, signal, Some(me));
        }
        None
    }
}

/// Returns what a program learns of a signal.
fn information(signal: i32) -> libc::siginfo_t {
    // SAFETY: zeros are valid.
    let mut information: libc::siginfo_t = unsafe { std::mem::zeroed() };
    (information.si_signo, information.si_code) = (signal, libc::SI_USER);
    information
}

/// Runs the handlers of the signals that have come. Returns whether the system call that they interrupted is to start again.
pub(crate) fn run_handlers() -> bool {
    let mut restarts = true;
    while let Some((signal, action)) = Turn::take().and_then(|mut kernel| kernel.take_signal()) {
        let flags = action.flags as i32;
        restarts &= flags & libc::SA_RESTART != 0;
        let itself = if flags & libc::SA_NODEFER == 0 { bit(signal) } else { 0 };
        let blocked = block(libc::SIG_BLOCK, action.mask | itself);
        let mut information = information(signal);
        // SAFETY: zeros are valid for the context, and the program gave a handler of this type. One with a single argument ignores the
        // others.
        unsafe {
            let mut context: libc::ucontext_t = std::mem::zeroed();
            let handler = std::mem::transmute::<usize, Handler>(action.handler);
            handler(signal, &raw mut information, &raw mut context);
        }
        block(libc::SIG_SETMASK, blocked);
    }
    restarts
}
