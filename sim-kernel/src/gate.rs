//! The boundary to the real kernel. seccomp(2) returns every system call of a simulated thread as a signal, whether libc, a C
//! library or inline assembly made it. Only those that manage the thread's own memory pass, and what [`real`] sends.

use std::arch::global_asm;
use std::hint::black_box;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::calls::{Answer, Args, Errno};
use crate::descriptor::Kind;
use crate::thread::Turn;
use crate::{address, calls, clock, panic, process, random, signal, thread};

// `syscall(2)`, with a label behind the only instruction from which system calls pass the filter.
global_asm!(
    ".hidden sim_kernel_syscall",
    ".globl sim_kernel_syscall",
    "sim_kernel_syscall:",
    ".cfi_startproc",
    "mov rax, rdi",
    "mov rdi, rsi",
    "mov rsi, rdx",
    "mov rdx, rcx",
    "mov r10, r8",
    "mov r8, r9",
    "mov r9, [rsp + 8]",
    "syscall",
    ".hidden sim_kernel_gate",
    ".globl sim_kernel_gate",
    "sim_kernel_gate:",
    "ret",
    ".cfi_endproc",
);

unsafe extern "C" {
    fn sim_kernel_syscall(number: i64, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> isize;
    static sim_kernel_gate: u8;
}

/// Calls the real kernel.
pub(crate) fn real(number: i64, args: [usize; 6]) -> Answer {
    let [a, b, c, d, e, f] = args;
    // SAFETY: either the simulator passes its own arguments, or those of the program, which vouches for them.
    let result = unsafe { sim_kernel_syscall(number, a, b, c, d, e, f) };
    if (-4095..0).contains(&result) { Err(Errno(-result as i32)) } else { Ok(result as usize) }
}

/// Answers a system call of this thread: the simulated kernel for a program, the real one for the simulator itself.
pub(crate) fn call(number: i64, args: Args) -> Answer {
    loop {
        let Some(mut turn) = Turn::take() else {
            return if number == libc::SYS_getrandom {
                random::real_getrandom(args)
            } else {
                real(number, args.0)
            };
        };
        let prints = matches!(number, libc::SYS_write | libc::SYS_writev)
            && turn.open(args.int(0)).is_ok_and(|(_, file)| matches!(file.kind, Kind::Console));
        turn.prints = if prints { turn.prints + 1 } else { 0 };
        // Output takes no time and draws nothing, so an added `println!` changes no run. A loop that only prints still yields.
        if turn.prints.is_multiple_of(1000) {
            turn.tick();
        }
        if let Some(handler) = turn.handlers.get(&number).cloned() {
            drop(turn);
            return handler(args.0).map_err(|error| Errno(error.raw_os_error().unwrap_or(libc::EIO)));
        }
        let answer = calls::answer(&mut turn, number, args);
        let host = turn.host();
        turn.deliver_notices(host);
        if let Some(point) = turn.disk().last_change.take() {
            turn.pass(point);
        }
        drop(turn);
        let restarts = signal::run_handlers();
        if answer != Err(Errno(libc::EINTR)) || !restarts || NEVER_RESTARTED.contains(&number) {
            return answer;
        }
    }
}

/// Calls that a signal ends even if its handler has the flag `SA_RESTART`.
const NEVER_RESTARTED: [i64; 8] = [
    libc::SYS_epoll_wait,
    libc::SYS_epoll_pwait,
    libc::SYS_epoll_pwait2,
    libc::SYS_poll,
    libc::SYS_ppoll,
    libc::SYS_nanosleep,
    libc::SYS_clock_nanosleep,
    libc::SYS_pause,
];

/// Returns a result as functions of libc do: -1 with the error in `errno`.
pub(crate) fn with_errno(answer: Answer) -> isize {
    match answer {
        Ok(value) => value as isize,
        Err(Errno(error)) => {
            // SAFETY: the address of this thread's `errno`.
            unsafe { *libc::__errno_location() = error }
            -1
        }
    }
}

/// Returns the function of a shared library that this crate replaces, given its name and type.
macro_rules! original {
    ($name:literal, $type:ty) => {{
        use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};
        #[unsafe(link_section = "sim_kernel")]
        static FUNCTION: AtomicPtr<libc::c_void> = AtomicPtr::new(std::ptr::null_mut());
        if FUNCTION.load(Relaxed).is_null() {
            FUNCTION.store(libc::dlsym(libc::RTLD_NEXT, $name.as_ptr()), Relaxed);
        }
        std::mem::transmute::<*mut libc::c_void, $type>(FUNCTION.load(Relaxed))
    }};
}
pub(crate) use original;

#[unsafe(link_section = "sim_kernel")]
static IS_CLOSED: AtomicBool = AtomicBool::new(false);

/// Returns whether this process plays a run.
pub(crate) fn is_closed() -> bool {
    IS_CLOSED.load(Ordering::Relaxed)
}

/// Filters the system calls of this thread and of those that it starts. Cannot be undone.
pub(crate) fn close() {
    IS_CLOSED.store(true, Ordering::Relaxed);
    // SAFETY: a zeroed `sigaction` is valid, and `trapped` has the type that SA_SIGINFO asks for.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = trapped as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_NODEFER;
        assert_eq!(libc::sigaction(libc::SIGSYS, &raw const action, std::ptr::null_mut()), 0);
    }
    let filter = filter();
    let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_ptr().cast_mut() };
    // SAFETY: the filter outlives the call, which copies it.
    let result = unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
        libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &raw const program)
    };
    assert_eq!(result, 0, "the host must allow seccomp filters: {}", std::io::Error::last_os_error());
}

/// Calls that concern only the thread and its memory. glibc makes some of them while all signals are blocked, when a trap
/// would end the process.
const PASSING: [i64; 15] = [
    libc::SYS_munmap,
    libc::SYS_mprotect,
    libc::SYS_mremap,
    libc::SYS_madvise,
    libc::SYS_brk,
    libc::SYS_membarrier,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_sigaltstack,
    libc::SYS_restart_syscall,
    libc::SYS_set_robust_list,
    libc::SYS_rseq,
    libc::SYS_arch_prctl,
    libc::SYS_prctl,
    libc::SYS_exit,
];

/// Returns the filter: a program for the machine that `bpf(4)` of BSD describes, which reads a `seccomp_data`.
fn filter() -> Vec<libc::sock_filter> {
    const NUMBER: u32 = 0;
    const ARCHITECTURE: u32 = 4;
    const ADDRESS: u32 = 8;
    const FLAGS_OF_CLONE: u32 = 16;
    const FLAGS_OF_MMAP: u32 = 16 + 3 * 8;
    const X86_64: u32 = 0xc000_003e;

    let step = |code: u32, jt, jf, k| libc::sock_filter { code: code as u16, jt, jf, k };
    let load = |offset| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0, offset);
    let unless_equal = |value, skip| step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 0, skip, value);
    let unless_set = |bits, skip| step(libc::BPF_JMP | libc::BPF_JSET | libc::BPF_K, 0, skip, bits);
    let end = |action| step(libc::BPF_RET | libc::BPF_K, 0, 0, action);

    let gate = &raw const sim_kernel_gate as u64;
    let mut filter = vec![
        load(ARCHITECTURE),
        step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, 1, 0, X86_64),
        end(libc::SECCOMP_RET_KILL_PROCESS),
        load(ADDRESS),
        unless_equal(gate as u32, 3),
        load(ADDRESS + 4),
        unless_equal((gate >> 32) as u32, 1),
        end(libc::SECCOMP_RET_ALLOW),
        load(NUMBER),
    ];
    for number in PASSING {
        filter.extend([unless_equal(number as u32, 1), end(libc::SECCOMP_RET_ALLOW)]);
    }
    filter.extend([
        // Its flags are in memory, which a filter cannot read. glibc then uses `clone`.
        unless_equal(libc::SYS_clone3 as u32, 1),
        end(libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32),
        // A thread, not a process.
        unless_equal(libc::SYS_clone as u32, 4),
        load(FLAGS_OF_CLONE),
        unless_set(libc::CLONE_THREAD as u32, 1),
        end(libc::SECCOMP_RET_ALLOW),
        end(libc::SECCOMP_RET_ERRNO | libc::EPERM as u32),
        // Memory, not a file.
        unless_equal(libc::SYS_mmap as u32, 3),
        load(FLAGS_OF_MMAP),
        unless_set(libc::MAP_ANONYMOUS as u32, 1),
        end(libc::SECCOMP_RET_ALLOW),
        end(libc::SECCOMP_RET_TRAP),
    ]);
    filter
}

/// Handles the signal that a filtered system call becomes. It is raised by the call itself, so no lock of the simulator or of
/// the allocator is held.
extern "C" fn trapped(_signal: i32, _info: *mut libc::siginfo_t, context: *mut libc::c_void) {
    // SAFETY: SA_SIGINFO passes a `ucontext_t`, and this thread's `errno` is to survive the signal.
    unsafe {
        let errno = *libc::__errno_location();
        let registers = &mut (*context.cast::<libc::ucontext_t>()).uc_mcontext.gregs;
        let [a, b, c, d, e, f] =
            [libc::REG_RDI, libc::REG_RSI, libc::REG_RDX, libc::REG_R10, libc::REG_R8, libc::REG_R9]
                .map(|register| registers[register as usize] as usize);
        let number = registers[libc::REG_RAX as usize];
        registers[libc::REG_RAX as usize] = match call(number, Args([a, b, c, d, e, f])) {
            Ok(value) => value as i64,
            Err(Errno(error)) => -i64::from(error),
        };
        *libc::__errno_location() = errno;
    }
}

// The functions of libc that programs call most are answered without the detour through a signal. The linker prefers these
// definitions to those of libc.
macro_rules! system_calls {
    ($($name:ident($($argument:ident),*) = $number:ident;)*) => {
        $(
            #[unsafe(no_mangle)]
            #[allow(suspicious_runtime_symbol_definitions, reason = "on x86-64, each argument is one register")]
            unsafe extern "C" fn $name($($argument: usize),*) -> isize {
                let mut args = [0; 6];
                for (to, from) in args.iter_mut().zip([$($argument),*]) {
                    *to = from;
                }
                with_errno(call(libc::$number, Args(args)))
            }
        )*

        /// Makes the linker find this crate's functions before it looks into libc.
        pub(crate) fn link() {
            clock::link();
            black_box([
                $($name as *const (),)*
                syscall as *const (),
                address::getaddrinfo as *const (),
                address::getifaddrs as *const (),
                address::freeifaddrs as *const (),
                clock::clock_gettime_of_libc as *const (),
                clock::gettimeofday_of_libc as *const (),
                clock::time_of_libc as *const (),
                panic::raise_exception as *const (),
                random::getrandom_of_libc as *const (),
                thread::pthread_create as *const (),
                thread::pthread_join as *const (),
                signal::pthread_kill as *const (),
                signal::pthread_sigmask as *const (),
                signal::sigprocmask as *const (),
                process::atexit_of_libc as *const (),
                process::exit_of_libc as *const (),
                process::fork_of_libc as *const (),
                process::posix_spawn_of_libc as *const (),
                process::posix_spawnp_of_libc as *const (),
            ]);
        }
    };
}

system_calls! {
    read(file, buffer, length) = SYS_read;
    readv(file, buffers, count) = SYS_readv;
    write(file, buffer, length) = SYS_write;
    writev(file, buffers, count) = SYS_writev;
    recv(socket, buffer, length, flags) = SYS_recvfrom;
    recvfrom(socket, buffer, length, flags, address, address_length) = SYS_recvfrom;
    recvmsg(socket, message, flags) = SYS_recvmsg;
    send(socket, buffer, length, flags) = SYS_sendto;
    sendto(socket, buffer, length, flags, address, address_length) = SYS_sendto;
    sendmsg(socket, message, flags) = SYS_sendmsg;
    epoll_wait(epoll, events, count, timeout) = SYS_epoll_wait;
}

/// `syscall(2)`, by which std reaches futexes
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: i64,
    a: usize,
    b: usize,
    c: usize,
    d: usize,
    e: usize,
    f: usize,
) -> isize {
    with_errno(call(number, Args([a, b, c, d, e, f])))
}
