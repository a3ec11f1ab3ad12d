//! The state file of a program that ends and starts again, and the lock that keeps others from using it.

use std::fs::{self, File};
use std::io::Write;
use std::os::fd::AsRawFd;
use std::process::{self, ExitCode};
use std::thread::{self, sleep};
use std::time::Instant;

use adapter_tokio::talk::{Talk, member};
use adapter_tokio::{Error, Handle, Key};
use sim_kernel::Sim;

use super::{SECOND, STATE_FILE, member_host};

const LOCK_FILE: &str = "/var/tmp/swim/state.lock";
const KEY: [u8; 32] = [7; 32];

fn start(file: &str) -> Result<Handle<Talk>, Error> {
    Ok(member("test", "alice", Key::from_bytes(KEY)).bind("0").join("seed:7946").state_file(file).spawn()?.0)
}

fn role(alice: &Handle<Talk>) -> Option<String> {
    alice.get("alice", "role").map(|role| role.to_string())
}

/// Runs a program on one thread, with a slow disk, beside a member that it can join.
fn run<F: Future<Output = ()> + 'static>(sim: &Sim, program: fn() -> F) -> sim_kernel::Host {
    sim.host("seed", || -> Result<(), Error> {
        adapter_std::talk::member("test", "seed", Key::from_bytes(KEY)).spawn()?.0.closed();
        Ok(())
    });
    let host = sim.host("alice", move || {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(program());
    });
    host.set_disk_latency(SECOND / 10);
    host.join();
    host
}

/// Locks the state with `flock`, as another program can. Returns `None` if it is in use.
fn lock_with_flock(name: &str) -> Option<File> {
    fs::create_dir_all("/var/tmp/swim").unwrap();
    let mut file = File::options().write(true).create(true).truncate(false).open(LOCK_FILE).unwrap();
    // SAFETY: the descriptor is open.
    if unsafe { libc::flock(file.as_raw_fd(), libc::LOCK_EX | libc::LOCK_NB) } != 0 {
        return None;
    }
    file.set_len(0).unwrap();
    writeln!(file, "{} {name}", process::id()).unwrap();
    Some(file)
}

/// Sets a register, ends the member, and starts it again at once, several times.
async fn restart_at_once(end: fn(Handle<Talk>) -> Option<Handle<Talk>>) {
    let mut ended = Vec::new();
    let mut expected = None;
    for run in 0..4 {
        let alice = start(STATE_FILE).unwrap();
        assert_eq!(role(&alice), expected);
        assert!(lock_with_flock("bob").is_none(), "run {run} has no lock");
        // A member that knows another one needs its runtime to leave.
        alice.timeout(60 * SECOND, alice.wait_for(|members| members.len() == 2)).await.unwrap();
        alice.set("role", run.to_string()).unwrap();
        expected = role(&alice);
        ended.push(end(alice));
    }
}

#[test]
fn a_start_right_after_a_drop_has_the_last_change_and_the_lock() {
    sim_kernel::run(0..3, |sim| {
        run(sim, || restart_at_once(|_dropped| None));
    });
}

#[test]
fn a_start_right_after_an_abort_has_the_last_change_and_the_lock() {
    sim_kernel::run(0..3, |sim| {
        run(sim, || {
            restart_at_once(|alice| {
                alice.abort();
                Some(alice)
            })
        });
    });
}

#[test]
fn a_change_right_before_the_end_of_main_is_saved() {
    sim_kernel::run(0..3, |sim| {
        let host = run(sim, || async {
            let alice = start(STATE_FILE).unwrap();
            println!("{:?}", role(&alice));
            alice.set("role", "web").unwrap();
        });
        host.power_on();
        host.join();
        assert_eq!(host.output(), "None\nSome(\"web\")\n");
    });
}

/// The first process of each container has the id 1, and both may have the same settings.
#[test]
fn a_state_is_refused_while_it_is_locked_under_the_same_name_and_process_id() {
    sim_kernel::run(0, |sim| {
        run(sim, || async {
            let _other = lock_with_flock("alice").unwrap();
            let started = Instant::now();
            let error = start(STATE_FILE).expect_err("the state is in use").to_string();
            assert!(error.contains(&format!("in use by alice (process {})", process::id())), "{error}");
            assert!(started.elapsed() < 4 * SECOND);
            assert!(!fs::exists(STATE_FILE).unwrap());
        });
    });
}

/// Locks the state like a process that needs another second to exit.
fn lock_for_a_second() {
    let lock = lock_with_flock("bob").unwrap();
    thread::spawn(move || {
        sleep(SECOND);
        drop(lock);
    });
}

#[test]
fn a_program_waits_a_moment_for_the_lock() {
    sim_kernel::run(0, |sim| {
        run(sim, || async {
            lock_for_a_second();
            let _alice = start(STATE_FILE).unwrap();
            assert!(lock_with_flock("bob").is_none());
        });
    });
}

#[test]
fn a_node_waits_a_moment_for_the_lock() {
    sim_kernel::run(0, |sim| {
        let arguments =
            ["run", "--plain", "--name", "alice", "--bind", "0.0.0.0:7946", "--state", STATE_FILE];
        let host = member_host(sim, "alice").args(arguments).start(|| -> ExitCode {
            lock_for_a_second();
            agent::main()
        });
        sleep(5 * SECOND);
        assert!(host.output().contains("listening"), "{}", host.output());
    });
}

#[test]
fn a_member_that_started_on_a_full_disk_takes_the_lock_before_it_writes() {
    sim_kernel::run(0, |sim| {
        let host = sim.host("alice", || {
            let builder = adapter_std::member("test", "alice", Key::from_bytes(KEY));
            let _alice = builder.state_file(STATE_FILE).spawn().unwrap();
            assert!(!fs::exists(STATE_FILE).unwrap());
            sleep(5 * SECOND);
            assert!(fs::exists(STATE_FILE).unwrap() && lock_with_flock("bob").is_none());
        });
        host.set_free_space(0);
        sleep(2 * SECOND);
        host.set_free_space(1 << 20);
        host.join();
    });
}

#[test]
fn a_relative_path_stays_where_it_was_when_the_current_directory_changes() {
    sim_kernel::run(0, |sim| {
        run(sim, || async {
            std::env::set_current_dir("/var/tmp").unwrap();
            let alice = start("state").unwrap();
            std::env::set_current_dir("/tmp").unwrap();
            alice.set("role", "web").unwrap();
            alice.leave().await;
            assert!(!fs::exists("/tmp/state").unwrap());
            assert_eq!(role(&start("/var/tmp/state").unwrap()).as_deref(), Some("web"));
        });
    });
}
