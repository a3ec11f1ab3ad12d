//! Which ends of a program fail the test, and which do not.

use std::net::{TcpListener, TcpStream};
use std::process::{Command, abort, exit};
use std::thread::{self, sleep};
use std::time::{Duration, Instant};
use std::{fs, io, panic};

use sim_kernel::{FaultKind, Faults, Sim, failing_seeds, run};

use crate::failures::failure;

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

#[depth::large_test]
fn a_runtime_starts_under_any_faults_at_any_time() {
    #[tokio::main]
    async fn with_tokio() {
        tokio::time::sleep(1000 * MINUTE).await;
    }
    fn with_smol() {
        smol::block_on(smol::Timer::after(1000 * MINUTE));
    }
    run(0..3, |sim| {
        for (name, main) in [("tokio", with_tokio as fn()), ("smol", with_smol)] {
            sim.build_host(name).restart_on_error().start(main);
            sim.build_host(&format!("late-{name}")).restart_on_error().start(move || {
                sleep(5 * SECOND);
                main();
            });
        }
        sim.sleep_with_faults(60 * MINUTE);
    });
}

#[test]
fn a_new_process_has_free_descriptors() {
    run(0..3, |sim| {
        let server = sim.build_host("server").restart_on_error().start(|| -> io::Result<()> {
            let _listener = TcpListener::bind("0.0.0.0:80").expect("a free descriptor");
            loop {
                sleep(SECOND);
                fs::File::open("/etc/hosts")?;
            }
        });
        sim.sleep_with_faults(10 * MINUTE);
        assert!(server.output().contains("Too many open files"));
    });
}

/// Returns the message with which a program fails the test, although its host restarts it after errors.
fn failure_despite_restarts(program: fn()) -> String {
    failure(|sim| {
        sim.build_host("server").restart_on_error().start(program);
        sleep(SECOND / 2);
    })
}

#[test]
fn a_panic_fails_the_test_however_its_hook_ends_the_process() {
    fn panic_with(end: fn()) {
        let print = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            print(info);
            end();
        }));
        panic!("no");
    }
    let programs: [fn(); 4] = [
        || panic_with(|| exit(1)),
        || panic_with(|| exit(0)),
        || panic_with(|| abort()),
        // SAFETY: no pointers.
        || panic_with(|| _ = unsafe { libc::raise(libc::SIGKILL) }),
    ];
    for program in programs {
        let message = failure_despite_restarts(program);
        assert!(message.contains("the program panicked on host server: no"), "{message}");
    }
}

#[test]
fn a_panic_fails_the_test_if_its_hook_lets_another_thread_exit() {
    let message = failure_despite_restarts(|| {
        panic::set_hook(Box::new(|_| _ = thread::spawn(|| exit(1)).join()));
        panic!("no");
    });
    assert!(message.contains("the program panicked on host server"), "{message}");
}

#[test]
fn a_failed_assertion_of_c_fails_the_test() {
    unsafe extern "C" {
        /// `assert(3)` calls it.
        fn __assert_fail(text: *const i8, file: *const i8, line: u32, function: *const i8) -> !;
    }
    // SAFETY: the texts end with a zero byte.
    let message = failure_despite_restarts(|| unsafe {
        __assert_fail(c"0".as_ptr(), c"a.c".as_ptr(), 1, c"f".as_ptr())
    });
    assert!(message.contains("the process was aborted on host server"), "{message}");
}

#[test]
fn an_exit_after_an_allowed_panic_restarts_the_program() {
    run(1, |sim| {
        sim.allow_panics();
        let server = sim.build_host("server").restart_on_error().start(|| {
            println!("started");
            panic::set_hook(Box::new(|_| abort()));
            panic!("no");
        });
        sleep(5 * SECOND / 2);
        assert_eq!(server.output(), "started\n".repeat(3));
    });
}

#[test]
fn an_abort_restarts_the_program_with_a_warning_if_panics_are_allowed() {
    let text = warnings(|sim| {
        sim.allow_panics();
        let server = sim.build_host("server").restart_on_error().start(|| -> () {
            println!("started");
            abort()
        });
        sleep(5 * SECOND / 2);
        assert_eq!(server.output(), "started\n".repeat(3));
    });
    assert!(text.contains("warning: host server aborted (3 in all"), "{text}");
}

#[test]
fn allowed_panics_excuse_neither_another_crash_nor_the_abort_of_a_program_that_is_not_restarted() {
    let message = failure(|sim| {
        sim.allow_panics();
        sim.host("server", || -> () { abort() });
        sleep(SECOND / 2);
    });
    assert!(message.contains("the process was aborted on host server"), "{message}");
    let message = failure(|sim| {
        sim.allow_panics();
        // SAFETY: no pointers.
        sim.build_host("server").restart_on_error().start(|| _ = unsafe { libc::raise(libc::SIGILL) });
        sleep(SECOND / 2);
    });
    assert!(message.contains("the process was ended by signal 4 on host server"), "{message}");
}

/// Fails at each start after a kill.
fn with_lock_file() -> io::Result<()> {
    fs::File::create_new("/tmp/lock")?;
    sleep(1000 * MINUTE);
    fs::remove_file("/tmp/lock")
}

#[depth::large_test]
fn a_host_that_keeps_failing_after_the_faults_fails_the_test() {
    let message = failure(|sim| {
        sim.build_host("server").restart_on_error().start(with_lock_file);
        sim.sleep_with(&Faults::default().only([FaultKind::Kill]), 10 * MINUTE);
    });
    assert!(message.contains("host server still fails at each start 120 s after the faults"), "{message}");
    assert!(message.contains("server is killed") || message.contains("server is stopped"), "{message}");
}

fn server() -> io::Result<()> {
    TcpListener::bind("0.0.0.0:80").map(|_open| sleep(1000 * MINUTE))
}

fn client() -> io::Result<()> {
    TcpStream::connect("server:80")?;
    println!("connected");
    sleep(1000 * MINUTE);
    Ok(())
}

#[test]
fn a_host_may_fail_until_the_test_adds_its_server_soon_after_the_faults() {
    run(0..6, |sim| {
        let client = sim.build_host("client").restart_on_error().start(client);
        sim.sleep_with_faults(30 * SECOND);
        sleep(sim.seed() as u32 * 10 * SECOND);
        sim.host("server", server);
        sleep(2 * MINUTE);
        assert!(client.output().contains("connected"));
    });
}

#[test]
fn a_host_may_recover_after_the_test_has_returned() {
    run(0..5, |sim| {
        sim.build_host("client").restart_on_error().start(client);
        sim.sleep_with_faults(30 * SECOND);
        sim.host("server", server);
    });
}

#[depth::large_test]
fn a_host_that_keeps_failing_is_named_whatever_the_test_does_after_the_faults() {
    let sequels: [fn(&Sim); 6] = [
        |_| sleep(MINUTE),
        |_| panic!("the client is not connected"),
        |sim| sim.sleep_with_faults(SECOND),
        |sim| _ = sim.host("other", || ()),
        |sim| {
            sim.host("other", || ());
            panic!("the client is not connected");
        },
        |sim| {
            sim.host("other", || ());
            sleep(2 * MINUTE);
        },
    ];
    for sequel in sequels {
        let message = failure(|sim| {
            sim.build_host("client").restart_on_error().start(client);
            sim.sleep_with_faults(30 * SECOND);
            sequel(sim);
        });
        assert!(message.contains("host client still fails at each start"), "{message}");
    }
}

#[test]
fn a_host_that_fails_soon_after_each_start_is_found_although_faults_keep_it_down() {
    let failing = failing_seeds(0..20, |sim| {
        sim.build_host("server").restart_on_error().start(|| {
            sleep(2 * SECOND);
            exit(3)
        });
        sleep(3 * SECOND);
        sim.sleep_with(&Faults::default().only([FaultKind::Kill]), MINUTE);
    });
    assert_eq!(failing, Vec::from_iter(0..20));
}

#[test]
fn a_host_that_keeps_failing_slowly_fails_a_test_that_waits() {
    let message = failure(|sim| {
        sim.build_host("server").restart_on_error().start(|| {
            sleep(30 * SECOND);
            exit(3)
        });
        sim.sleep_with_faults(MINUTE);
        sleep(5 * MINUTE);
    });
    assert!(message.contains("after the faults: the process has ended with exit code 3"), "{message}");
}

#[test]
fn a_host_may_fail_for_a_while_after_the_faults_and_now_and_then() {
    run(0..3, |sim| {
        let start = Instant::now();
        sim.build_host("server").restart_on_error().start(move || {
            if start.elapsed() > 100 * SECOND {
                sleep(2 * MINUTE);
            }
            exit(1)
        });
        sim.sleep_with(&Faults::default().only([FaultKind::Kill]), MINUTE);
        assert_eq!(start.elapsed().as_secs() / 5, 20, "the faults last until the host has recovered");
        sleep(60 * MINUTE);
    });
}

/// Runs the current test in another process, and returns what it prints there although it passes.
fn warnings(test: fn(&Sim)) -> String {
    const INNER: &str = "PRINTS_WARNINGS";
    if std::env::var_os(INNER).is_some() {
        run(1, test);
        exit(0);
    }
    let mut command = Command::new(std::env::current_exe().unwrap());
    // With two threads the harness names them after their tests on any machine.
    command.args(["--exact", thread::current().name().unwrap(), "--test-threads=2"]);
    let output = command.env(INNER, "1").env_remove("SIM_SEED").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn a_host_that_keeps_failing_is_only_a_warning_if_the_test_has_caused_a_fault() {
    let text = warnings(|sim| {
        let server = sim.host("server", server);
        sim.build_host("client").restart_on_error().start(|| -> io::Result<()> {
            loop {
                TcpStream::connect("server:80")?;
                sleep(SECOND);
            }
        });
        sim.sleep_with_faults(MINUTE);
        server.kill();
        sleep(5 * MINUTE);
    });
    assert!(text.contains("warning: host client fails at each start: the program returned an"), "{text}");
}

#[test]
fn a_host_that_keeps_failing_is_a_warning_if_the_test_ends_its_loop_by_a_fault() {
    let text = warnings(|sim| {
        let client = sim.build_host("client").restart_on_error().start(client);
        sim.sleep_with_faults(30 * SECOND);
        client.kill();
    });
    assert!(text.contains("warning: host client fails at each start"), "{text}");
}

#[test]
fn a_host_that_keeps_failing_is_a_warning_if_it_recovers_after_further_faults() {
    let text = warnings(|sim| {
        sim.build_host("client").restart_on_error().start(client);
        sim.sleep_with_faults(30 * SECOND);
        sim.sleep_with_faults(30 * SECOND);
        sim.host("server", server);
    });
    assert!(text.contains("warning: host client fails at each start"), "{text}");
}

#[test]
fn the_crashes_of_a_service_are_only_warnings() {
    let text = warnings(|sim| {
        sim.service("aborting", || -> () { abort() });
        sim.service("exiting", || {
            panic::set_hook(Box::new(|_| exit(1)));
            panic!("no");
        });
        sim.sleep_with_faults(SECOND);
        sleep(2 * MINUTE);
    });
    for warning in
        ["service aborting crashed", "service exiting panicked", "host exiting fails at each start"]
    {
        assert!(text.contains(warning), "{text}");
    }
}
