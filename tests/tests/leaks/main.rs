//! The adapters leave no resources behind. This test is alone in its process, because threads and descriptors belong to
//! the process, and is a single test, because tests run in parallel.

#![forbid(unsafe_code)]
#![cfg(target_os = "linux")]

#[path = "../../support/adapter.rs"]
mod adapter;
#[path = "../../support/adapters.rs"]
#[allow(dead_code, reason = "others name the adapters in their titles")]
mod adapters;
mod nodes;
#[path = "../../support/places.rs"]
#[allow(dead_code, reason = "others name the kinds of sockets in their titles")]
mod places;
#[path = "../../support/runtime.rs"]
mod runtime;
mod servers;
#[path = "../../support/timeout.rs"]
mod timeout;
#[path = "../../support/world.rs"]
#[allow(dead_code, reason = "the list of behaviours needs all of it")]
mod world;

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use crate::runtime::runtime;
use crate::timeout::TIMEOUT;

#[test]
fn shutdown_and_leave_release_all_threads_tasks_sockets_descriptors_and_files() {
    cycle(0); // starts threads that the runtimes keep
    let before = left_behind();
    for round in 0..nodes::ENDINGS {
        cycle(round);
        eventually(
            || runtime().metrics().num_alive_tasks() == 0 && left_behind().is_within(&before),
            || format!("{:?} instead of {before:?}", left_behind()),
        );
    }
}

fn cycle(round: usize) {
    nodes::cycle(round);
    servers::cycle();
}

#[derive(Debug)]
struct LeftBehind {
    threads: usize,
    descriptors: usize,
}

fn left_behind() -> LeftBehind {
    let count = |folder| fs::read_dir(folder).unwrap().count();
    LeftBehind { threads: count("/proc/self/task"), descriptors: count("/proc/self/fd") }
}

impl LeftBehind {
    fn is_within(&self, other: &Self) -> bool {
        self.threads <= other.threads && self.descriptors <= other.descriptors
    }
}

/// Asserts that no socket file is left.
fn assert_empty(folder: &Path) {
    let files = || fs::read_dir(folder).unwrap().map(|file| file.unwrap().file_name()).collect::<Vec<_>>();
    eventually(|| files().is_empty(), || format!("files are left: {:?}", files()));
}

/// Polls a condition, because no event announces it: the system still lists a thread for a moment after it was joined,
/// and tokio a task after its future was dropped.
#[allow(clippy::disallowed_methods, reason = "nothing to wait for but the state itself")]
fn eventually(is_so: impl Fn() -> bool, otherwise: impl Fn() -> String) {
    let pause = Duration::from_millis(5);
    for _ in 0..TIMEOUT.as_millis() / pause.as_millis() {
        if is_so() {
            return;
        }
        thread::sleep(pause);
    }
    panic!("{}", otherwise());
}
