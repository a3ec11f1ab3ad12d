//! Lets a thread that spins give up its turn, so that the thread for which it waits can run.
//!
//! A thread that has made no system call for a while is single-stepped. It spins if its registers repeat. Such a loop changes
//! nothing, and it always yields at the same instruction, so the run does not depend on when it was noticed.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Mutex, PoisonError};

use crate::gate::real;
use crate::kernel::MILLISECOND;
use crate::signal::{Action, Handler, run_handlers};
use crate::thread::{Turn, Wait, can_yield};

/// Starts a probe. Signals of programs are simulated, so any number is free.
const PROBE: i32 = libc::SIGPWR;
const TRAP_FLAG: i64 = 1 << 8;
const RESUME_FLAG: i64 = 1 << 16;
/// Twice the longest loop that is recognised, in instructions.
const STEPS_MAX: usize = 8192;
/// A thread sleeps twice as long each time it still spins. After so many sleeps, which last an hour in all, it is stuck.
const SLEEPS_MAX: u32 = 22;

/// For each step the address of the instruction, and in the low 17 bits a hash of the registers.
#[unsafe(link_section = "sim_kernel")]
static STATES: [AtomicU64; STEPS_MAX] = [const { AtomicU64::new(0) }; STEPS_MAX];
/// Number of steps that the next probe takes.
#[unsafe(link_section = "sim_kernel")]
static WANTED: AtomicUsize = AtomicUsize::new(0);
#[unsafe(link_section = "sim_kernel")]
static CURRENT: Mutex<Option<Probe>> = Mutex::new(None);

struct Probe {
    length: usize,
    steps: usize,
    /// The state in which the thread yields, once it is known to spin.
    target: Option<u64>,
    /// The program's action for `SIGTRAP`.
    previous: Action,
}

fn handle(signal: i32, handler: Handler) {
    // SAFETY: a zeroed `sigaction` is valid, and the handler has the type that SA_SIGINFO asks for.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = handler as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_NODEFER | libc::SA_RESTART;
        libc::sigaction(signal, &raw const action, std::ptr::null_mut());
    }
}

pub(crate) fn install_handler() {
    handle(PROBE, begin);
}

/// Probes a real thread. Each further attempt takes more steps.
pub(crate) fn probe(thread: i32, attempt: u32) {
    if is_debugged() {
        return;
    }
    WANTED.store(STEPS_MAX >> 3_u32.saturating_sub(attempt), Relaxed);
    let process = real(libc::SYS_getpid, [0; 6]).unwrap_or_default();
    let _ = real(libc::SYS_tgkill, [process, thread as usize, PROBE as usize, 0, 0, 0]);
}

/// A debugger would stop at each step.
fn is_debugged() -> bool {
    // No allocation, which would shift the addresses of the run.
    let mut status = [0; 1024];
    let _ = std::fs::File::open("/proc/self/status")
        .and_then(|mut file| std::io::Read::read(&mut file, &mut status));
    status.split(|byte| *byte == b'\n').any(|line| line.starts_with(b"TracerPid:") && !line.ends_with(b"\t0"))
}

/// Returns whether the thread may execute its next instruction with the trap flag set.
fn can_step(context: &libc::ucontext_t) -> bool {
    let code = context.uc_mcontext.gregs[libc::REG_RIP as usize] as *const u8;
    // SAFETY: the next instruction, of which the second byte is read only if it has one.
    let leaves = unsafe {
        // `pushf` would keep the flag. `syscall`, `rdtsc` and `rdtscp` enter a kernel, so the thread does not spin.
        *code == 0x9c || *code == 0x0f && matches!(*code.add(1), 0x05 | 0x31 | 0x01)
    };
    can_yield() && !leaves
}

extern "C" fn begin(_signal: i32, _info: *mut libc::siginfo_t, context: *mut libc::ucontext_t) {
    // SAFETY: SA_SIGINFO passes a context, which has a valid mask.
    let (context, blocks) =
        unsafe { (&mut *context, libc::sigismember(&raw const (*context).uc_sigmask, libc::SIGTRAP)) };
    if blocks != 0 || !can_step(context) {
        return;
    }
    if let Ok(mut probe) = CURRENT.try_lock()
        && probe.is_none()
        // The calls of the simulator are real.
        && let Some(_kernel) = Turn::take()
    {
        let mut previous = Action::DEFAULT;
        let _ =
            real(libc::SYS_rt_sigaction, [libc::SIGTRAP as usize, 0, &raw mut previous as usize, 8, 0, 0]);
        handle(libc::SIGTRAP, step);
        *probe = Some(Probe { length: WANTED.load(Relaxed), steps: 0, target: None, previous });
        context.uc_mcontext.gregs[libc::REG_EFL as usize] |= TRAP_FLAG;
    }
}

fn state(context: &libc::ucontext_t) -> u64 {
    let registers = &context.uc_mcontext.gregs;
    // SAFETY: Linux saves the vector registers with each signal.
    let vectors = unsafe { &(*context.uc_mcontext.fpregs)._xmm };
    let mut hash = (registers[libc::REG_EFL as usize] & !RESUME_FLAG) as u64;
    let mut add = |value: u64| hash = (hash.rotate_left(23) ^ value).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    for register in &registers[..libc::REG_RIP as usize] {
        add(*register as u64);
    }
    for word in vectors.iter().flat_map(|vector| vector.element) {
        add(word.into());
    }
    (registers[libc::REG_RIP as usize] as u64) << 17 | hash >> 47
}

/// Returns the lowest of the states if they repeat. It is in the program and not in libc, whose addresses are higher.
fn lowest_of_cycle(states: &[AtomicU64]) -> Option<u64> {
    let values = || states.iter().map(|state| state.load(Relaxed));
    let repeats = |period| values().zip(values().skip(period)).all(|(one, other)| one == other);
    if (1..=states.len() / 2).any(repeats) { values().min() } else { None }
}

extern "C" fn step(_signal: i32, _info: *mut libc::siginfo_t, context: *mut libc::ucontext_t) {
    // SAFETY: SA_SIGINFO passes a context.
    let context = unsafe { &mut *context };
    let mut current = CURRENT.lock().unwrap_or_else(PoisonError::into_inner);
    let Some(probe) = &mut *current else { return };
    let state = state(context);
    if probe.steps < probe.length {
        STATES[probe.steps].store(state, Relaxed);
    } else if probe.steps == probe.length {
        probe.target = lowest_of_cycle(&STATES[..probe.length]);
    }
    probe.steps += 1;
    let yields = probe.target == Some(state);
    let limit = if probe.target.is_some() { 2 * probe.length } else { probe.length };
    if !yields && probe.steps <= limit && can_step(context) {
        return;
    }
    context.uc_mcontext.gregs[libc::REG_EFL as usize] &= !TRAP_FLAG;
    let _ = real(
        libc::SYS_rt_sigaction,
        [libc::SIGTRAP as usize, &raw const probe.previous as usize, 0, 8, 0, 0],
    );
    *current = None;
    drop(current);
    if yields {
        sleep();
    }
}

fn sleep() {
    let Some(mut kernel) = Turn::take() else { return };
    let me = kernel.me();
    let sleeps = kernel.threads[me.0].spin_sleeps;
    if sleeps < SLEEPS_MAX {
        kernel.tick();
        kernel.threads[me.0].spin_sleeps = sleeps + 1;
        let until = kernel.now + (MILLISECOND << sleeps);
        kernel.wait(Wait::Time, Some(until));
        drop(kernel);
        run_handlers();
    }
}
