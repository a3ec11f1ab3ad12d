//! Panics in any thread of a host, also those that a runtime catches.
//!
//! A program may replace the panic hook, so the hook only supplies the message. A panic is detected when it starts to unwind, or
//! when its process ends before that.

use std::backtrace::Backtrace;
use std::collections::BTreeMap;
use std::io::Write;

use crate::gate::original;
use crate::host::HostId;
use crate::kernel::Kernel;
use crate::thread::{State, TEST, Turn};
use crate::timeline;

/// Begins a line for each failure that does not fail the test, such as a panic of a service.
pub(crate) const WARNING: &str = "sim-kernel warning: ";

/// Begins a line with the location of a panic that may end the run.
pub(crate) const SITE: &str = "sim-kernel site: ";

/// Progress of the panic of a thread.
pub(crate) enum Panicking {
    No,
    InHook(Panic),
    /// The panic has been judged.
    Unwinding,
}

/// Message and source location of a panic.
#[derive(Default)]
pub(crate) struct Panic {
    /// Empty, or a colon and the message.
    pub(crate) text: String,
    pub(crate) location: String,
}

/// Records the messages of panics on the current host, which has its own hook as it has its own statics.
pub(crate) fn install_hook() {
    let previous = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        previous(info);
        if let Some(mut kernel) = Turn::take() {
            if kernel.trace.shows_backtraces {
                // Inside the simulator, where reading the debug information does not change the run.
                timeline::write(&Backtrace::force_capture().to_string());
            }
            let me = kernel.me();
            let location = info.location().map(|location| format!(" at {location}")).unwrap_or_default();
            kernel.threads[me.0].panicking =
                Panicking::InHook(Panic { text: text(info.payload()), location });
        }
    }));
}

/// Returns the text of a panic behind a colon, or nothing if it has none.
pub(crate) fn text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref().copied());
    text.map_or_else(String::new, |text| format!(": {text}"))
}

/// `_Unwind_RaiseException` of the Itanium C++ ABI, with which std starts to unwind
#[unsafe(export_name = "_Unwind_RaiseException")]
pub(crate) unsafe extern "C-unwind" fn raise_exception(exception: *mut [u8; 8]) -> i32 {
    // SAFETY: an exception begins with its class, and libgcc has this function.
    unsafe {
        // Exceptions of C++ are ordinary control flow. Releases of std differ in the byte order of the class.
        if matches!(&*exception, b"MOZ\0RUST" | b"TSUR\0ZOM") {
            handle_panic();
        }
        original!(c"_Unwind_RaiseException", extern "C-unwind" fn(*mut [u8; 8]) -> i32)(exception)
    }
}

fn handle_panic() {
    let Some(mut kernel) = Turn::take() else { return };
    let (me, host) = (kernel.me(), kernel.host());
    let panic = match std::mem::replace(&mut kernel.threads[me.0].panicking, Panicking::Unwinding) {
        Panicking::InHook(panic) => panic,
        Panicking::No | Panicking::Unwinding => Panic::default(),
    };
    // The test's own thread may catch its panics. It fails the run when it ends with one.
    if me == TEST {
        timeline::write(&format!("{SITE}{}\n", panic.location));
    } else {
        kernel.judge_panic(host, panic);
    }
}

impl Turn {
    /// Records whether the current thread is in a panic hook, which may be one that the program has installed.
    pub(crate) fn observe_panic(&mut self) {
        let me = self.me();
        let state = &mut self.threads[me.0].panicking;
        if !std::thread::panicking() {
            *state = Panicking::No;
        } else if let Panicking::No = state {
            *state = Panicking::InHook(Panic::default());
        }
    }
}

impl Kernel {
    /// Returns the panic of a thread of this host that has not begun to unwind.
    pub(crate) fn take_panic_in_hook(&mut self, host: HostId) -> Option<Panic> {
        for thread in &mut self.threads {
            if thread.host == host
                && !matches!(thread.state, State::Ended)
                && let Panicking::InHook(panic) = &mut thread.panicking
            {
                return Some(std::mem::take(panic));
            }
        }
        None
    }
}

/// Warnings of all runs of a test: for each subject the lowest seed, its message, and the number of warnings.
#[derive(Default)]
pub(crate) struct Reported(BTreeMap<String, (u64, String, usize)>);

impl Reported {
    /// Adds a line that a run has written behind [`WARNING`].
    pub(crate) fn add(&mut self, seed: u64, line: &str) {
        let (site, text) = line.split_once('\t').unwrap_or((line, ""));
        let (first, message, count) = self.0.entry(site.to_owned()).or_insert((seed, text.to_owned(), 0));
        if seed < *first {
            *first = seed;
            text.clone_into(message);
        }
        *count += 1;
    }

    pub(crate) fn print(&self) {
        for (site, (seed, text, count)) in &self.0 {
            let line = format!("warning: {site}{text} ({count} in all, first with SIM_SEED={seed})\n");
            // Not `eprint!`, which the test harness discards when the test passes.
            let _ = std::io::stderr().write_all(line.as_bytes());
        }
    }
}
