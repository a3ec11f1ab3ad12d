//! swim itself under all default faults: nodes of `swim run`, and programs on each adapter.

mod channels;
mod locks;
mod nodes;
mod programs;
mod scripts;
mod state;
mod tokio;

use std::env;
use std::thread::sleep;
use std::time::{Duration, Instant};

use sim_kernel::{Host, HostBuilder, Sim};

const SECOND: Duration = Duration::from_secs(1);
/// Names of the hosts and their members. Each runs on the adapter of that name.
const NAMES: [&str; 3] = ["tokio", "smol", "std"];
const FAULTY_TIME: Duration = Duration::from_secs(60);
/// Time in which a cluster has to recover after the last fault.
const RECOVERY_TIME: Duration = Duration::from_secs(90);

// The files are in a directory that is empty on every machine.
const STATE_FILE: &str = "/var/tmp/swim/state";
const KEY_FILE: &str = "/var/tmp/cluster.key";
const KEY: &str = "chacha20-poly1305:5d0f2a77c1e45d0f2a77c1e45d0f2a77c1e45d0f2a77c1e45d0f2a77c1e45d0f";

/// Runs a test with so many seeds at the full depth. A seed takes a second or two.
fn search(seeds: u64, test: fn(&Sim)) {
    sim_kernel::run(depth::seeds([1, seeds, 10 * seeds, 50 * seeds]), test);
}

/// Prepares the host of a member, which a service manager restarts.
fn member_host(sim: &Sim, name: &str) -> HostBuilder {
    // Hosts inherit the environment of the test, and a node reads settings from it.
    for (variable, _) in env::vars_os() {
        // SAFETY: only one thread of a simulation runs at a time.
        unsafe { env::remove_var(variable) };
    }
    sim.build_host(name).file(KEY_FILE, KEY).restart_on_error()
}

/// Repeats a check until it passes. Panics with its last error after [`RECOVERY_TIME`].
#[track_caller]
fn eventually<T>(mut check: impl FnMut() -> Result<T, String>) -> T {
    let start = Instant::now();
    loop {
        match check() {
            Ok(value) => return value,
            Err(error) => assert!(start.elapsed() < RECOVERY_TIME, "the cluster does not recover: {error}"),
        }
        sleep(SECOND);
    }
}

/// Takes the power from all hosts at once, and starts them again.
fn power_cycle(hosts: &[Host]) {
    for host in hosts {
        host.power_off();
    }
    sleep(SECOND);
    for host in hosts {
        host.power_on();
    }
}

/// Asserts that no member has rejected its own files, and that only a lack of descriptors has made one exit with an error.
fn assert_clean_starts(hosts: &[Host]) {
    for host in hosts {
        for line in host.output().lines() {
            let is_error = line.to_lowercase().starts_with("error");
            let is_loss = line.contains("cannot restore") || line.contains("commands have set");
            assert!(!(is_error || is_loss) || line.contains("Too many open files"), "{line}");
        }
    }
}

/// Returns a random number below `limit`, which follows the seed.
fn random(limit: u32) -> u32 {
    let [a, b, c, d, ..] = adapter_std::seed().expect("random bytes");
    u32::from_le_bytes([a, b, c, d]) % limit
}

fn sleep_up_to(limit: Duration) {
    sleep(limit * random(1000) / 1000);
}
