//! Lets the process of a run reach its call of `run` as the test did: with the same random numbers, and after the same failures.
//!
//! So an input that the test generates outside of the run, as `proptest!` does, is the same inside, also while it is shrunk.

use std::cell::{Cell, RefCell};
use std::ffi::CStr;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::gate::real;

/// Has `m` if the test runs in the main thread and `t` otherwise, and then the random bytes in hexadecimal.
const RANDOM: &CStr = c"SIM_KERNEL_RANDOM";
/// Followed by the number of a call that has failed. Has the message of its panic.
const FAILURE: &str = "SIM_KERNEL_FAILURE_";
/// Number of random bytes that are repeated. A generator takes 32 for its seed.
const LENGTH: usize = 512;
/// Bytes of a message that are repeated. Linux limits the size of the environment.
const MESSAGE_MAX: usize = 2000;

thread_local! {
    /// The first random bytes of this thread, and their number. Not a `Vec`, because an allocator may draw random bytes.
    static DRAWN: RefCell<([u8; LENGTH], usize)> = const { RefCell::new(([0; LENGTH], 0)) };
    static IS_REPLAYING: Cell<bool> = const { Cell::new(false) };
    static FAILURES: RefCell<Vec<(u32, String)>> = const { RefCell::new(Vec::new()) };
}

fn thread_kind() -> u8 {
    if real(libc::SYS_gettid, [0; 6]) == real(libc::SYS_getpid, [0; 6]) { b'm' } else { b't' }
}

/// Records random bytes that the real kernel has returned. In the process of a run, replaces them with those of the test.
pub(crate) fn handle_random(buffer: &mut [u8]) {
    #[unsafe(link_section = "sim_kernel")]
    static HAS_TEST_THREAD: AtomicBool = AtomicBool::new(false);
    let _ = DRAWN.with(|drawn| {
        let (bytes, count) = &mut *drawn.try_borrow_mut().ok()?;
        if *count == 0
            && let Some((kind, digits)) = variable().and_then(<[u8]>::split_first)
            && *kind == thread_kind()
            && !HAS_TEST_THREAD.swap(true, Ordering::Relaxed)
        {
            for (byte, digits) in bytes.iter_mut().zip(digits.chunks(2)) {
                *byte = u8::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()?;
            }
            IS_REPLAYING.set(true);
        }
        let length = buffer.len().min(LENGTH - *count);
        let recorded = &mut bytes[*count..*count + length];
        if IS_REPLAYING.get() {
            buffer[..length].copy_from_slice(recorded);
        } else {
            recorded.copy_from_slice(&buffer[..length]);
        }
        *count += length;
        Some(())
    });
}

/// Returns the value of [`RANDOM`]. `std::env` would allocate, and take a lock that the caller may hold.
fn variable() -> Option<&'static [u8]> {
    // SAFETY: the name ends with a zero byte, and so does a value. Nothing sets this variable while the process runs.
    unsafe {
        let value = libc::getenv(RANDOM.as_ptr());
        (!value.is_null()).then(|| CStr::from_ptr(value).to_bytes())
    }
}

/// Records that a call of this thread panics.
pub(crate) fn record_failure(call: u32, message: &str) {
    let kept = message.char_indices().take_while(|(index, _)| *index < MESSAGE_MAX);
    let kept = kept.map(|(_, letter)| letter).filter(|letter| *letter != '\0').collect();
    FAILURES.with_borrow_mut(|failures| failures.push((call, kept)));
}

/// Panics if this call has panicked in the test.
pub(crate) fn repeat_failure(call: u32) {
    if let Ok(message) = std::env::var(format!("{FAILURE}{call}")) {
        // Without the panic hook, whose output would become part of the timeline.
        std::panic::resume_unwind(Box::new(message));
    }
}

/// Returns the environment variables with which the process of a run repeats the history of this thread.
pub(crate) fn variables() -> Vec<(String, String)> {
    let (bytes, _) = DRAWN.with_borrow(|drawn| *drawn);
    let digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let mut variables =
        vec![(RANDOM.to_string_lossy().into_owned(), format!("{}{digits}", char::from(thread_kind())))];
    FAILURES.with_borrow(|failures| {
        variables
            .extend(failures.iter().map(|(call, message)| (format!("{FAILURE}{call}"), message.clone())));
    });
    variables
}
