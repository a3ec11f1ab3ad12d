//! Ends a run that cannot continue, with one sentence: what happened, where, and what to do.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use crate::gate::real;
use crate::kernel::{Kernel, MILLISECOND, SECOND};
use crate::spin;
use crate::thread::{State, Thread, ThreadId, Turn};
use crate::timeline::write;

const UNKNOWN: &str = "at an unknown place";

/// Ends the run because the simulated kernel has no answer for a call of the program.
pub(crate) fn refuse(what: &str, cure: &str) -> ! {
    end(&format!("{what} is not simulated, but was called {}: {cure}", place()))
}

/// Ends the run because a program leaves the simulated network: what answers there is not for a test to depend on.
pub(crate) fn refuse_outside(to: SocketAddr) -> ! {
    end(&format!(
        "a program sends to {to}, outside of the simulated network, {}: start a host for it, and use the host's name",
        place()
    ))
}

/// Ends the run because no thread can ever run again.
pub(crate) fn deadlock(kernel: &Kernel) -> ! {
    let place = |thread: &Thread| place_of(thread.real_id).unwrap_or_else(|| UNKNOWN.to_owned());
    let is_waiting = |thread: &&Thread| matches!(thread.state, State::Waiting(_));
    let waiting = kernel.threads.iter().filter(is_waiting);
    let others: Vec<_> = waiting
        .skip(1)
        .map(|thread| format!("\n  host {} waits {}", kernel.hosts[thread.host.0].name, place(thread)))
        .collect();
    // The first thread only waits for the second, which runs the test.
    let test = kernel.threads.get(1).filter(is_waiting).map_or_else(String::new, place);
    let others = others.get(1..).unwrap_or_default().concat();
    let hint = hint_for_shared_channel(kernel, &format!("{test}{others}"));
    let cause = if hint.is_empty() { "deadlock" } else { "a wake-up was lost between hosts, or a deadlock" };
    end(&format!(
        "{cause}: the test waits {test}, and no thread, timer or packet can wake it: give the wait a timeout, or end it{hint}{others}",
    ))
}

/// Follows the place of a thread that waits in a queue which only its own host can see.
const IN_STATIC_QUEUE: &str = " (in parking_lot)";

/// Returns a line of advice if one of the places may wait for another host in vain.
fn hint_for_shared_channel(kernel: &Kernel, places: &str) -> &'static str {
    if kernel.hosts.len() == 1 || !places.contains(IN_STATIC_QUEUE) {
        return "";
    }
    "\nparking_lot, on which tokio waits, cannot wake a thread of another host: between hosts and the test, use the channels and \
     locks of std, or a socket"
}

/// Ends the run because it would never end: some thread always has a timer, and the test waits for something else.
pub(crate) fn endless(kernel: &Kernel) -> ! {
    let seconds = kernel.now / SECOND;
    // The first thread only waits for the second, which runs the test.
    let test = kernel.threads.get(1).and_then(|thread| place_of(thread.real_id));
    let test = test.unwrap_or_else(|| UNKNOWN.to_owned());
    end(&format!(
        "no end after {} system calls in {seconds} simulated seconds, while the test is {test}: give its wait a timeout, or allow \
         more with Sim::set_call_limit{}",
        kernel.calls,
        hint_for_shared_channel(kernel, &test),
    ))
}

/// Ends the process with a failure.
pub(crate) fn end(text: &str) -> ! {
    write(&format!("{}{text}\n", crate::run::REASON));
    loop {
        let _ = real(libc::SYS_exit_group, [crate::run::FAILED as usize, 0, 0, 0, 0, 0]);
    }
}

/// Returns where the program is: the place in the code of the test, and in the crate that it called.
pub(crate) fn place() -> String {
    let (mut own, mut library) = (None, None);
    // For programs without line numbers.
    let mut function = None;
    let mut suffix = "";
    backtrace::trace(|frame| {
        backtrace::resolve_frame(frame, |symbol| {
            let name = symbol.name().map(|name| format!("{name:#}")).unwrap_or_default();
            // An inlined function may have no path, but generic arguments that have one.
            if let Some((package, _)) = name.trim_start_matches('<').split_once("::")
                && !package.contains('<')
                && !["std", "core", "alloc", "backtrace", "sim_kernel"].contains(&package)
            {
                if package == "parking_lot_core" {
                    suffix = IN_STATIC_QUEUE;
                }
                function.get_or_insert(name);
            }
            // A frame has a symbol for each inlined function, also for the callers of the test's code.
            if own.is_none()
                && let (Some(file), Some(line)) = (symbol.filename(), symbol.lineno())
            {
                match Origin::of(file) {
                    Origin::Simulator | Origin::System => {}
                    Origin::Library(file) => {
                        library.get_or_insert_with(|| format!("{file}:{line}"));
                    }
                    Origin::Own(file) => {
                        own.get_or_insert_with(|| format!("{file}:{line}"));
                    }
                }
            }
        });
        own.is_none()
    });
    match (own, library) {
        (Some(own), Some(library)) => format!("at {own} through {library}{suffix}"),
        (Some(place), None) | (None, Some(place)) => format!("at {place}{suffix}"),
        (None, None) => function.map_or(UNKNOWN.to_owned(), |name| format!("in {name}{suffix}")),
    }
}

/// Whose code a file has.
enum Origin {
    Own(String),
    Library(String),
    Simulator,
    /// The standard library and libc.
    System,
}

impl Origin {
    fn of(file: &Path) -> Self {
        let text = file.to_string_lossy();
        if let Some((_, rest)) = text.split_once("/registry/src/") {
            let (_index, rest) = rest.split_once('/').unwrap_or_default();
            return if rest.starts_with("backtrace-") {
                Self::Simulator
            } else {
                Self::Library(rest.to_owned())
            };
        }
        // Paths are absolute or relative to the workspace, as the compiler was started.
        let here = Path::new(file!()).parent().unwrap_or(file);
        if file.starts_with(here) || file.starts_with(concat!(env!("CARGO_MANIFEST_DIR"), "/src")) {
            Self::Simulator
        } else if text.starts_with("/rustc/")
            || text.contains("/rustlib/")
            || file.extension() != Some("rs".as_ref())
        {
            Self::System
        } else {
            let folder = std::env::current_dir().unwrap_or_default();
            Self::Own(file.strip_prefix(folder).unwrap_or(file).display().to_string())
        }
    }
}

// Asks a thread where it is, with a signal that no program uses for anything else.

const ASK: i32 = libc::SIGSTKFLT;
#[unsafe(link_section = "sim_kernel")]
static PLACE: Mutex<String> = Mutex::new(String::new());
#[unsafe(link_section = "sim_kernel")]
static IS_KNOWN: AtomicBool = AtomicBool::new(false);

extern "C" fn answer(_signal: i32) {
    let _inside = Turn::take();
    if let Ok(mut place_of_thread) = PLACE.try_lock() {
        *place_of_thread = place();
    }
    IS_KNOWN.store(true, Ordering::Release);
}

/// Returns where a thread is. None if it does not answer, because it holds a lock that this needs.
fn place_of(thread: i32) -> Option<String> {
    IS_KNOWN.store(false, Ordering::Release);
    let process = real(libc::SYS_getpid, [0; 6]).ok()?;
    real(libc::SYS_tgkill, [process, thread as usize, ASK as usize, 0, 0, 0]).ok()?;
    for _ in 0..1000 {
        if IS_KNOWN.load(Ordering::Acquire) {
            return Some(std::mem::take(&mut *PLACE.lock().ok()?));
        }
        pause(Duration::from_millis(10));
    }
    None
}

/// Returns where a thread is that computes. Some instructions have no line, so it is asked until it is at one that has.
fn place_of_running(thread: i32) -> Option<String> {
    const SAMPLES_MAX: usize = 50;
    let mut place = place_of(thread)?;
    for _ in 1..SAMPLES_MAX {
        if place.starts_with("at ") && place != UNKNOWN {
            break;
        }
        place = place_of(thread)?;
    }
    Some(place)
}

fn pause(time: Duration) {
    let time = libc::timespec { tv_sec: time.as_secs() as i64, tv_nsec: time.subsec_nanos().into() };
    let _ = real(libc::SYS_nanosleep, [&raw const time as usize, 0, 0, 0, 0, 0]);
}

/// Number of system calls so far.
#[unsafe(link_section = "sim_kernel")]
pub(crate) static CALLS: AtomicU64 = AtomicU64::new(0);
/// The real number of the thread whose turn it is.
#[unsafe(link_section = "sim_kernel")]
pub(crate) static RUNNING: AtomicU64 = AtomicU64::new(0);
/// Nanoseconds of processor time without a system call after which a thread counts as stuck.
#[unsafe(link_section = "sim_kernel")]
static STUCK_AFTER: AtomicU64 = AtomicU64::new(3 * SECOND);

pub(crate) fn set_compute_limit(limit: Duration) {
    STUCK_AFTER.store(limit.as_nanos().try_into().unwrap_or(u64::MAX), Ordering::Relaxed);
}

/// Starts to watch for a thread that never yields. Processor time counts, so a busy machine changes nothing.
pub(crate) fn watch() {
    // SAFETY: `answer` has the type that a handler needs without SA_SIGINFO.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = answer as *const () as usize;
        action.sa_flags = libc::SA_RESTART;
        libc::sigaction(ASK, &raw const action, std::ptr::null_mut());
    }
    spin::install_handler();
    // Not a thread of std: that allocates memory while this one does, and so each run would have other addresses.
    // SAFETY: `guard` has the type of a thread's function, and takes no argument.
    let result = unsafe {
        let mut thread = std::mem::zeroed();
        libc::pthread_create(&raw mut thread, std::ptr::null(), guard, std::ptr::null_mut())
    };
    assert_eq!(result, 0, "a thread that watches the run");
}

extern "C" fn guard(_argument: *mut libc::c_void) -> *mut libc::c_void {
    // Longer than most programs compute, because a probe takes some milliseconds. It doubles with each probe that finds nothing.
    const PROBE_AFTER: u64 = 10 * MILLISECOND;
    let (mut calls, mut since, mut probes) = (0, processor_time(), 0);
    loop {
        pause(Duration::from_millis(20));
        let now = processor_time();
        let new_calls = CALLS.load(Ordering::Relaxed);
        if new_calls != calls {
            (calls, since, probes) = (new_calls, now, 0);
        } else if now - since > STUCK_AFTER.load(Ordering::Relaxed) {
            let place = place_of_running(RUNNING.load(Ordering::Relaxed) as i32);
            end(&format!(
                "a thread computes {} and makes no system call, so no other can run: let it sleep or yield in its loop, or \
                 allow more with Sim::set_compute_limit",
                place.unwrap_or_else(|| UNKNOWN.to_owned()),
            ));
        } else if (now - since) >> probes > PROBE_AFTER {
            spin::probe(RUNNING.load(Ordering::Relaxed) as i32, probes);
            probes += 1;
        }
    }
}

/// Returns the processor time that this process has used, in nanoseconds.
fn processor_time() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    let _ = real(
        libc::SYS_clock_gettime,
        [libc::CLOCK_PROCESS_CPUTIME_ID as usize, &raw mut time as usize, 0, 0, 0, 0],
    );
    time.tv_sec as u64 * SECOND + time.tv_nsec as u64
}

/// Says which thread has the turn.
pub(crate) fn set_running(kernel: &Kernel, thread: ThreadId) {
    RUNNING.store(kernel.threads[thread.0].real_id as u64, Ordering::Relaxed);
}
