//! The harness of the test programs in this crate.
//!
//! It differs from the built-in harness in two ways. A test can find at run time that this machine lacks something, and is
//! then reported as ignored, with the reason. And many tests run at once, because they mostly wait for processes and sockets.

mod ports;
pub mod require;
pub mod udp;

use std::fmt::Display;
use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::LazyLock;

#[doc(hidden)]
pub use inventory::submit;
use libtest_mimic::{Arguments, Completion, Conclusion, Trial};

pub use crate::ports::{bind_addr, free_addr};

/// More would let nodes with short timeouts starve each other on two cores.
const TESTS_AT_ONCE: usize = 16;
/// Enough for five members with both ends of their streams.
const DESCRIPTORS_PER_TEST: usize = 64;

/// Maximum number of file descriptors of this process. The first use raises it.
pub static DESCRIPTOR_LIMIT: LazyLock<usize> = LazyLock::new(raise_descriptor_limit);

/// A function with the `#[test]` of the crate `test-attribute`.
#[doc(hidden)]
pub struct Test {
    pub path: &'static str,
    pub body: fn(),
}

inventory::collect!(Test);

/// The payload with which [`cannot_run`] unwinds.
struct Missing(String);

/// Runs the trials that the command line selects.
pub fn run(trials: Vec<Trial>) -> Conclusion {
    let mut arguments = Arguments::from_args();
    arguments.test_threads.get_or_insert((*DESCRIPTOR_LIMIT / DESCRIPTORS_PER_TEST).clamp(1, TESTS_AT_ONCE));
    if cfg!(unix) && !arguments.list {
        // Reserves ports now. Later, a child process could inherit a socket that checks a port, and hold it until `exec`.
        let _first = free_addr();
    }
    libtest_mimic::run(&arguments, trials)
}

/// Returns a trial for each `#[test]` of the program.
#[must_use]
pub fn registered() -> Vec<Trial> {
    let tests = inventory::iter::<Test>.into_iter();
    let mut trials: Vec<_> = tests
        .map(|test| trial(test.path.split_once("::").map_or(test.path, |(_program, name)| name), test.body))
        .collect();
    trials.sort_by(|one, other| one.name().cmp(other.name()));
    trials
}

/// Returns a trial whose body may call [`cannot_run`].
pub fn trial(name: impl Into<String>, body: impl FnOnce() + Send + 'static) -> Trial {
    let is_required = std::env::var_os("REQUIRED_TESTS").is_some_and(|tests| tests == "all");
    Trial::ignorable_test(name, move || Ok(complete(body, is_required)?))
}

/// Returns a trial that needs root or outside programs, or takes long. At the quick depth it is reported as ignored.
pub fn full_trial(name: impl Into<String>, body: impl FnOnce() + Send + 'static) -> Trial {
    if depth::is_quick() {
        return Trial::ignorable_test(name, || Ok(Completion::ignored_with(depth::NEEDS_FULL)));
    }
    trial(name, body)
}

/// Ends the calling test, which is reported as ignored. With `REQUIRED_TESTS=all`, as in `.ci/run`, it fails instead.
pub fn cannot_run(reason: impl Display) -> ! {
    // Unlike `panic!`, this prints nothing.
    panic::resume_unwind(Box::new(Missing(reason.to_string())))
}

/// Resumes a read that a signal has interrupted. Needed for each socket with a timeout: the end of another test's child
/// process can interrupt it, although `SIGCHLD` is ignored.
///
/// # Errors
///
/// All others of `read`.
pub fn uninterrupted<T>(mut read: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match read() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// Creates an empty temporary folder, whose path is short enough for Unix sockets. The caller removes it.
///
/// # Panics
///
/// If the folder cannot be created.
#[must_use]
pub fn temp_folder(name: &str) -> PathBuf {
    // A member's socket path has at most 96 bytes on macOS, where `TMPDIR` alone has about 50.
    const PARENT_MAX: usize = 24;
    let mut parent = std::env::temp_dir();
    if cfg!(unix) && parent.as_os_str().len() > PARENT_MAX {
        parent = "/tmp".into();
    }
    let folder = parent.join(format!("swim-{}-{name}", std::process::id()));
    // A killed run may have had the same process ID.
    let _missing = std::fs::remove_dir_all(&folder);
    std::fs::create_dir_all(&folder).expect("a temporary folder");
    folder
}

/// Returns the new limit. Some tests open a thousand connections, and the usual soft limit is 1 024, or 256 on macOS.
#[cfg(unix)]
fn raise_descriptor_limit() -> usize {
    use rustix::process::{Resource, getrlimit, setrlimit};

    // The most that macOS allows.
    const WANTED: u64 = 10_240;
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current.is_some_and(|current| current < WANTED) {
        limit.current = Some(limit.maximum.map_or(WANTED, |maximum| maximum.min(WANTED)));
        setrlimit(Resource::Nofile, limit).expect("it is within the hard limit");
    }
    limit.current.and_then(|current| current.try_into().ok()).unwrap_or(usize::MAX)
}

#[cfg(not(unix))]
fn raise_descriptor_limit() -> usize {
    usize::MAX
}

fn complete(body: impl FnOnce(), is_required: bool) -> Result<Completion, String> {
    let Err(payload) = panic::catch_unwind(AssertUnwindSafe(body)) else { return Ok(Completion::Completed) };
    match payload.downcast::<Missing>() {
        Ok(missing) if is_required => Err(format!("cannot run: {}", missing.0)),
        Ok(missing) => Ok(Completion::ignored_with(missing.0)),
        Err(failure) => panic::resume_unwind(failure),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_test_that_cannot_run_is_ignored_with_its_reason() {
        let completion = complete(|| cannot_run("no IPv6"), false);
        assert!(
            matches!(completion, Ok(Completion::Ignored { reason: Some(reason) }) if reason == "no IPv6")
        );
    }

    #[test]
    fn no_port_is_returned_twice_also_beyond_one_block() {
        let ports: std::collections::BTreeSet<_> = (0..1_200).map(|_| free_addr().port()).collect();
        assert_eq!(ports.len(), 1_200);
    }

    #[test]
    fn a_required_test_that_cannot_run_fails() {
        assert_eq!(complete(|| cannot_run("no IPv6"), true).err().as_deref(), Some("cannot run: no IPv6"));
    }

    #[test]
    #[should_panic = "the assertion"]
    fn a_panic_is_not_taken_for_a_missing_requirement() {
        let _completion = complete(|| panic!("the assertion"), false);
    }
}
