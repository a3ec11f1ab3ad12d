//! The process of a program: its start, its limits, its end, and its statics.

use std::collections::BTreeMap;
use std::ffi::CString;
use std::ops::Range;
use std::ptr::{null_mut, with_exposed_provenance_mut};
use std::sync::atomic::{AtomicPtr, Ordering};
use std::sync::{Mutex, PoisonError};

use crate::calls::{Answer, Args, Errno};
use crate::environment::Environment;
use crate::gate::{original, real};
use crate::host::HostId;
use crate::report;
use crate::thread::Turn;
use crate::verdict::End;

/// Processors of each host. A fixed number gives the same run on every machine.
pub(crate) const PROCESSORS: u32 = 4;
/// Bytes of memory that each host reports.
pub(crate) const MEMORY: u64 = 16 << 30;

/// Stack size of the main thread, as on Linux.
pub(crate) const STACK: usize = 8 << 20;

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

/// `sysinfo(2)`: half of the memory is free
pub(crate) fn sysinfo(kernel: &mut Turn, args: Args) -> Answer {
    // SAFETY: zeros are valid.
    let mut information: libc::sysinfo = unsafe { std::mem::zeroed() };
    information.uptime = crate::clock::clock_gettime(kernel, libc::CLOCK_BOOTTIME).tv_sec;
    information.totalram = MEMORY;
    information.freeram = MEMORY / 2;
    information.procs = 1;
    information.mem_unit = 1;
    args.write(0, information);
    Ok(0)
}

/// `getrlimit(2)` and `prlimit(2)`: limits can be read, and setting them changes nothing.
pub(crate) fn getrlimit(kernel: &Turn, resource: i32, to: Args) -> Answer {
    let limit = match resource as u32 {
        libc::RLIMIT_STACK => STACK as u64,
        libc::RLIMIT_NOFILE => kernel.hosts[kernel.host().0].descriptor_limit as u64,
        libc::RLIMIT_AS | libc::RLIMIT_DATA | libc::RLIMIT_FSIZE | libc::RLIMIT_CPU => libc::RLIM_INFINITY,
        _ => 1 << 20,
    };
    to.write(0, libc::rlimit { rlim_cur: limit, rlim_max: limit });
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

/// `exit_group(2)`: ends the process of a host, or the run if the test itself calls it.
pub(crate) fn exit(kernel: &mut Turn, code: i32) -> ! {
    let host = kernel.host();
    kernel.observe_panic();
    kernel.judge_end(host, End::Exit(code));
    kernel.wait_for_ever()
}

/// The functions of `atexit(3)`. Each host has its own, like all statics of programs. The list of libc is that of all hosts.
static AT_EXIT: Mutex<Vec<extern "C" fn()>> = Mutex::new(Vec::new());

/// `atexit(3)`
#[unsafe(export_name = "atexit")]
pub(crate) extern "C" fn atexit_of_libc(function: extern "C" fn()) -> i32 {
    unsafe extern "C" {
        fn __cxa_atexit(function: extern "C" fn(), argument: *mut (), library: *mut ()) -> i32;
    }
    if Turn::take().is_none() {
        // SAFETY: this is what `atexit` of libc does. The function ignores the argument.
        return unsafe { __cxa_atexit(function, null_mut(), null_mut()) };
    }
    AT_EXIT.lock().unwrap_or_else(PoisonError::into_inner).push(function);
    0
}

/// Calls the functions that the current host has passed to `atexit(3)`, the latest first.
pub(crate) fn run_exit_functions() {
    let next = || AT_EXIT.lock().unwrap_or_else(PoisonError::into_inner).pop();
    while let Some(function) = next() {
        function();
    }
}

/// `exit(3)`
#[unsafe(export_name = "exit")]
pub(crate) unsafe extern "C" fn exit_of_libc(code: i32) -> ! {
    run_exit_functions();
    if let Some(mut kernel) = Turn::take() {
        exit(&mut kernel, code);
    }
    // SAFETY: libc has this function, and it does not return.
    unsafe { original!(c"exit", extern "C" fn(i32) -> !)(code) }
}

// libc starts a process with all signals blocked, when its system calls cannot be returned to us.

/// `fork(2)`
#[unsafe(export_name = "fork")]
pub(crate) unsafe extern "C" fn fork_of_libc() -> i32 {
    refuse_process("fork");
    // SAFETY: libc has this function, with this type.
    unsafe { original!(c"fork", extern "C" fn() -> i32)() }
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

/// The memory of the program as it was before any of its code ran.
#[unsafe(link_section = "sim_kernel")]
static INITIAL: AtomicPtr<u8> = AtomicPtr::new(null_mut());

unsafe extern "C" {
    // The linker defines both.
    static __start_sim_kernel: u8;
    static __stop_sim_kernel: u8;
}

/// The statics of programs. Each host has its own, as each process of Linux has.
///
/// The code expects them at one place, the writable memory of the test program. So when a thread of another host gets the turn,
/// their content is exchanged. The simulator's own statics are in the section `sim_kernel`, which is left out.
pub(crate) struct Statics {
    memory: Range<usize>,
    /// The host whose statics are in place. None if its program has ended.
    current: Option<HostId>,
    others: BTreeMap<HostId, Vec<u8>>,
    environments: BTreeMap<HostId, Environment>,
}

impl Statics {
    /// Starts with those that are in place, for the test itself.
    pub(crate) fn new() -> Self {
        Self {
            memory: memory(),
            current: Some(HostId(0)),
            others: BTreeMap::new(),
            environments: BTreeMap::new(),
        }
    }

    /// Keeps the environment of the current host, if libc has replaced its list.
    fn save_environment(&mut self) {
        if let Some(host) = self.current
            && !self.environments.get(&host).is_some_and(Environment::is_installed)
        {
            let environment = Environment::current();
            environment.install();
            self.environments.insert(host, environment);
        }
    }

    /// Gives a program that is about to start the environment of the test, and these variables.
    pub(crate) fn prepare_environment(&mut self, host: HostId, variables: &[(String, String)]) {
        self.save_environment();
        let environment = self.environments[&HostId(0)].with(variables);
        self.environments.insert(host, environment);
    }

    /// Puts the statics of a host in place. A program that has just started finds them as they were compiled.
    pub(crate) fn enter(&mut self, host: HostId) {
        if self.current == Some(host) {
            return;
        }
        self.save_environment();
        let mut next = self.others.remove(&host).unwrap_or_else(|| {
            // SAFETY: `keep_initial` has made it, with this length.
            unsafe { std::slice::from_raw_parts(INITIAL.load(Ordering::Relaxed), self.memory.len()) }.to_vec()
        });
        let start = self.memory.start;
        let own = (&raw const __start_sim_kernel).addr()..(&raw const __stop_sim_kernel).addr();
        for part in [start..own.start, own.end..self.memory.end] {
            let copy = next[part.start - start..part.end - start].as_mut_ptr();
            // SAFETY: no other thread runs code of a program, and the simulator holds no reference to statics outside its section.
            unsafe {
                std::ptr::swap_nonoverlapping(with_exposed_provenance_mut(part.start), copy, part.len());
            }
        }
        self.environments[&host].install();
        if let Some(last) = self.current.replace(host) {
            self.others.insert(last, next);
        }
    }

    /// Forgets those of a program that has ended.
    pub(crate) fn forget(&mut self, host: HostId) {
        self.others.remove(&host);
        self.current.take_if(|current| *current == host);
    }

    /// Returns a number for a place in memory that no other place has, even if two hosts have statics there.
    pub(crate) fn unique_address(&self, host: HostId, address: usize) -> usize {
        // Addresses of programs have 47 bits.
        if self.memory.contains(&address) { address | (host.0 + 1) << 48 } else { address }
    }
}

/// Ends the run unless the global allocator is that of libc. Any other has its state in statics, which hosts do not share.
pub(crate) fn check_allocator() {
    // SAFETY: no pointers.
    let used = || unsafe { libc::mallinfo() }.uordblks;
    let bypasses_libc = || {
        let before = used();
        // Too large for the cache of a thread, and too small for a mapping of its own.
        let _block = std::hint::black_box(Vec::<u8>::with_capacity(16 << 10));
        used() == before
    };
    // The count includes other threads. That of the test harness may still allocate, and so hide another allocator once.
    let is_foreign = (0..16).any(|_| bypasses_libc());
    // A preloaded allocator is a shared library, whose statics all hosts share.
    if is_foreign && std::env::var_os("LD_PRELOAD").is_none() {
        report::end(
            "a global allocator such as mimalloc or jemalloc cannot serve several hosts: leave out `#[global_allocator]` in tests, for \
             example with `#[cfg(not(test))]`",
        );
    }
}

/// Returns the writable memory of the program: its last segment, without the part that is read-only after the start.
fn memory() -> Range<usize> {
    unsafe extern "C" fn visit(
        program: *mut libc::dl_phdr_info,
        _size: usize,
        found: *mut libc::c_void,
    ) -> i32 {
        // SAFETY: libc passes the headers of a program, and `memory` a range.
        let (base, headers, found) = unsafe {
            let program = &*program;
            let headers = std::slice::from_raw_parts(program.dlpi_phdr, program.dlpi_phnum.into());
            (program.dlpi_addr as usize, headers, &mut *found.cast::<Range<usize>>())
        };
        for header in headers {
            let start = base + header.p_vaddr as usize;
            let end = start + header.p_memsz as usize;
            match header.p_type {
                libc::PT_LOAD if header.p_flags & libc::PF_W != 0 => *found = start..end,
                libc::PT_GNU_RELRO if found.contains(&start) => found.start = end,
                _ => {}
            }
        }
        1 // Libraries follow.
    }
    let mut found = 0..0;
    // SAFETY: `visit` gets the range that it expects.
    unsafe { libc::dl_iterate_phdr(Some(visit), (&raw mut found).cast()) };
    found
}

/// Keeps a copy of the program's memory, before the constructors of its libraries run.
extern "C" fn keep_initial() {
    let memory = memory();
    let (access, kind) = (libc::PROT_READ | libc::PROT_WRITE, libc::MAP_PRIVATE | libc::MAP_ANONYMOUS);
    // Not the allocator, which may be one with statics in this memory.
    let copy =
        real(libc::SYS_mmap, [0, memory.len(), access as usize, kind as usize, usize::MAX, 0]).unwrap_or(0);
    if copy != 0 {
        let copy = with_exposed_provenance_mut::<u8>(copy);
        // SAFETY: both have this length.
        unsafe { copy.copy_from_nonoverlapping(with_exposed_provenance_mut(memory.start), memory.len()) };
        INITIAL.store(copy, Ordering::Relaxed);
    }
}

#[used]
#[unsafe(link_section = ".preinit_array")]
static KEEP_INITIAL: extern "C" fn() = keep_initial;
