//! The process of a program: its start, its limits, its end.

use std::ffi::CString;

use crate::gate::{real, with_errno};
use crate::host::HostId;
use crate::memory::{Answer, Args, Errno};
use crate::report;
use crate::turn::Turn;

/// Processors of each host. A fixed number gives the same run on every machine.
const PROCESSORS: u32 = 4;

/// Runs the constructors of the program and its libraries, as libc does before `main`. That of std keeps the arguments.
pub(crate) fn construct(arguments: &[String]) {
    type Constructor = unsafe extern "C" fn(i32, *const *const libc::c_char, *const *const libc::c_char);
    unsafe extern "C" {
        // The linker defines both, at the ends of one table.
        static __init_array_start: [Constructor; 0];
        static __init_array_end: [Constructor; 0];
        static environ: *const *const libc::c_char;
    }
    let text = |argument: &String| CString::new(argument.as_str()).expect("an argument without a zero byte");
    let pointers = arguments.iter().map(|argument| text(argument).into_raw().cast_const());
    let pointers = pointers.chain([std::ptr::null()]).collect::<Vec<_>>().leak();
    let (start, end) = (&raw const __init_array_start, &raw const __init_array_end);
    let count = (end.addr() - start.addr()) / size_of::<Constructor>();
    // SAFETY: the table of this program, whose functions get what they get from libc.
    unsafe {
        for constructor in std::slice::from_raw_parts(start.cast::<Constructor>(), count) {
            constructor(arguments.len() as i32, pointers.as_ptr(), environ);
        }
    }
}

/// `sched_getaffinity(2)`
pub(crate) fn sched_getaffinity(args: Args) -> Answer {
    let mask = args.buffer(2, 1)?;
    if mask.len() < 8 {
        return Err(Errno(libc::EINVAL));
    }
    mask[..8].copy_from_slice(&((1_u64 << PROCESSORS) - 1).to_ne_bytes());
    Ok(8)
}

/// `prlimit(2)`: limits can be read, and setting them changes nothing.
pub(crate) fn prlimit(kernel: &Turn, args: Args) -> Answer {
    let limit = match args.int(1) as u32 {
        libc::RLIMIT_STACK => 8 << 20,
        libc::RLIMIT_NOFILE => kernel.hosts[kernel.host().0].descriptor_limit as u64,
        _ => 1 << 20,
    };
    args.write(3, libc::rlimit { rlim_cur: limit, rlim_max: limit });
    Ok(0)
}

/// `uname(2)`
pub(crate) fn uname(kernel: &mut Turn, args: Args) -> Answer {
    real(libc::SYS_uname, args.0)?;
    let mut names: libc::utsname = args.read(0).ok_or(Errno(libc::EFAULT))?;
    let host = &kernel.hosts[kernel.host().0];
    names.nodename = [0; 65];
    for (to, from) in names.nodename[..64].iter_mut().zip(host.name.bytes()) {
        *to = from as libc::c_char;
    }
    args.write(0, names);
    Ok(0)
}

/// Exit codes of programs that have done what they were asked to, the last two after Ctrl-C and SIGTERM.
const SUCCESS: [i32; 3] = [0, 128 + libc::SIGINT, 128 + libc::SIGTERM];

/// `exit_group(2)`: ends the process of a host, or the run if the test itself calls it.
pub(crate) fn exit(kernel: &mut Turn, code: i32) -> ! {
    let host = kernel.host();
    if host == HostId(0) || !SUCCESS.contains(&code) {
        report::fail(kernel, host, &format!("the process has ended with exit code {code}"));
    }
    kernel.end_process(host);
    kernel.wait_for_ever()
}

/// `exit(3)`: without the functions of `atexit(3)`, which would end all hosts.
#[unsafe(export_name = "exit")]
pub(crate) unsafe extern "C" fn exit_of_libc(code: i32) -> ! {
    if let Some(mut kernel) = Turn::take() {
        exit(&mut kernel, code);
    }
    // SAFETY: libc has this function, and it does not return.
    unsafe {
        let real = libc::dlsym(libc::RTLD_NEXT, c"exit".as_ptr());
        std::mem::transmute::<*mut libc::c_void, extern "C" fn(i32) -> !>(real)(code)
    }
}

// libc starts a process with all signals blocked, when its system calls cannot be returned to us.

/// `fork(2)`
#[unsafe(export_name = "fork")]
pub(crate) unsafe extern "C" fn fork_of_libc() -> i32 {
    refuse_process("fork");
    with_errno(real(libc::SYS_fork, [0; 6])) as i32
}

fn refuse_process(name: &str) {
    if let Some(_kernel) = Turn::take() {
        report::refuse(name, "run the other program on a second host");
    }
}

type Spawn = unsafe extern "C" fn(*mut i32, usize, usize, usize, usize, usize) -> i32;

fn real_spawn(name: &std::ffi::CStr) -> Spawn {
    refuse_process(name.to_str().unwrap_or_default());
    // SAFETY: libc has both functions, with this type.
    unsafe { std::mem::transmute::<*mut libc::c_void, Spawn>(libc::dlsym(libc::RTLD_NEXT, name.as_ptr())) }
}

/// `posix_spawn(3)`
#[unsafe(export_name = "posix_spawn")]
pub(crate) unsafe extern "C" fn posix_spawn_of_libc(
    id: *mut i32,
    a: usize,
    b: usize,
    c: usize,
    d: usize,
    e: usize,
) -> i32 {
    // SAFETY: the arguments of the caller.
    unsafe { real_spawn(c"posix_spawn")(id, a, b, c, d, e) }
}

/// `posix_spawnp(3)`
#[unsafe(export_name = "posix_spawnp")]
pub(crate) unsafe extern "C" fn posix_spawnp_of_libc(
    id: *mut i32,
    a: usize,
    b: usize,
    c: usize,
    d: usize,
    e: usize,
) -> i32 {
    // SAFETY: the arguments of the caller.
    unsafe { real_spawn(c"posix_spawnp")(id, a, b, c, d, e) }
}
