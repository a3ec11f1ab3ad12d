//! The time stamp counter of the processor, which programs read without a system call. In the threads of hosts `rdtsc` raises
//! `SIGSEGV` (`PR_SET_TSC` of `prctl(2)`), and the handler answers with virtual time, at 1 GHz.

use std::sync::{Mutex, PoisonError};

use crate::gate::real;
use crate::signal::Action;
use crate::thread::Turn;

const RDTSC: &[u8] = &[0x0f, 0x31];
const RDTSCP: &[u8] = &[0x0f, 0x01, 0xf9];
/// More than the size of the vDSO.
const VDSO_MAX: usize = 4 * 4096;

/// The action that std or a program has set for `SIGSEGV`.
#[unsafe(link_section = "sim_kernel")]
static ACTION: Mutex<Action> = Mutex::new(Action::DEFAULT);

/// Returns the action for real faults, and sets a new one if there is one.
pub(crate) fn replace_action(new: Option<Action>) -> Action {
    let mut action = ACTION.lock().unwrap_or_else(PoisonError::into_inner);
    let old = *action;
    *action = new.unwrap_or(old);
    old
}

pub(crate) fn install_handler() {
    let mut old = Action::DEFAULT;
    let _ = real(libc::SYS_rt_sigaction, [libc::SIGSEGV as usize, 0, &raw mut old as usize, 8, 0, 0]);
    replace_action(Some(old));
    // SAFETY: a zeroed `sigaction` is valid, and `trapped` has the type that SA_SIGINFO asks for.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = trapped as *const () as usize;
        // std reports a stack overflow on its alternate stack.
        action.sa_flags = libc::SA_SIGINFO | libc::SA_NODEFER | libc::SA_ONSTACK;
        libc::sigaction(libc::SIGSEGV, &raw const action, std::ptr::null_mut());
    }
}

/// Sets whether the counter is virtual in this thread, and in those that it starts.
pub(crate) fn set_virtual(is_virtual: bool) {
    let mode = if is_virtual { libc::PR_TSC_SIGSEGV } else { libc::PR_TSC_ENABLE };
    let _ = real(libc::SYS_prctl, [libc::PR_SET_TSC as usize, mode as usize, 0, 0, 0, 0]);
}

fn read(address: usize) -> u64 {
    // SAFETY: no pointers.
    let vdso = unsafe { libc::getauxval(libc::AT_SYSINFO_EHDR) } as usize;
    // The vDSO converts the counter with the parameters of the real kernel.
    if !(vdso..vdso + VDSO_MAX).contains(&address)
        && let Some(mut kernel) = Turn::take()
    {
        // Jitter entropy sources refuse a counter that advances in equal steps.
        let host = kernel.host();
        let jitter = kernel.hosts[host.0].entropy.below(256);
        kernel.advance(jitter);
        let time = crate::clock::clock_gettime(&mut kernel, libc::CLOCK_MONOTONIC);
        return crate::clock::from_timespec(time).unwrap_or_default();
    }
    set_virtual(false);
    // SAFETY: each processor has this instruction.
    let count = unsafe { std::arch::x86_64::_rdtsc() };
    set_virtual(true);
    count
}

extern "C" fn trapped(signal: i32, info: *mut libc::siginfo_t, context: *mut libc::ucontext_t) {
    // SAFETY: SA_SIGINFO passes both structures. SI_KERNEL is a protection fault of an instruction that the processor has fetched,
    // whose bytes are read no further than they match. The action is one that `sigaction` accepted.
    unsafe {
        let registers = &mut (*context).uc_mcontext.gregs;
        let address = registers[libc::REG_RIP as usize] as usize;
        let is_next = |code: &&[u8]| (address..).zip(*code).all(|(at, byte)| *(at as *const u8) == *byte);
        if (*info).si_code == libc::SI_KERNEL
            && let Some(instruction) = [RDTSC, RDTSCP].into_iter().find(is_next)
        {
            let count = read(address);
            registers[libc::REG_RAX as usize] = i64::from(count as u32);
            registers[libc::REG_RDX as usize] = (count >> 32) as i64;
            if instruction == RDTSCP {
                registers[libc::REG_RCX as usize] = 0; // the number of the processor
            }
            registers[libc::REG_RIP as usize] += instruction.len() as i64;
            return;
        }
        let action = replace_action(None);
        if matches!(action.handler, libc::SIG_DFL | libc::SIG_IGN) {
            // The instruction faults again, and ends the process.
            let _ = real(libc::SYS_rt_sigaction, [signal as usize, &raw const action as usize, 0, 8, 0, 0]);
        } else {
            std::mem::transmute::<usize, crate::signal::Handler>(action.handler)(signal, info, context);
        }
    }
}
