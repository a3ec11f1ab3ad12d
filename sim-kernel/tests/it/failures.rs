//! A run that cannot continue says why in one sentence, and only its test fails.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::mpsc;

use sim_kernel::Sim;

/// Returns the message with which a test fails.
pub(crate) fn failure(test: impl FnOnce(&Sim) + Send) -> String {
    let result = catch_unwind(AssertUnwindSafe(|| sim_kernel::run(1, test)));
    let message = *result.expect_err("the run fails").downcast::<String>().unwrap();
    println!("{message}");
    message
}

#[test]
fn a_panic_names_its_seed() {
    let message = failure(|_| panic!("no"));
    assert!(message.starts_with("seed 1: the test panicked"), "{message}");
    assert!(message.ends_with("repeat it with SIM_SEED=1"), "{message}");
}

#[test]
fn a_program_that_panics_fails_the_test() {
    let message = failure(|sim| sim.host("server", || panic!("no")).join());
    assert!(message.contains("the program panicked on host server"), "{message}");
}

#[test]
fn a_panic_in_a_thread_fails_the_test_whatever_hook_the_program_has() {
    let message = failure(|sim| {
        let program = || {
            std::panic::set_hook(Box::new(|_| {}));
            let _ = std::thread::spawn(|| panic!("no")).join();
        };
        sim.host("server", program).join();
    });
    assert!(message.contains("the program panicked on host server"), "{message}");
}

#[test]
fn a_panic_in_another_thread_of_the_test_fails_it() {
    let message = failure(|_| drop(std::thread::spawn(|| panic!("no")).join()));
    assert!(message.contains("the test panicked: no"), "{message}");
}

#[test]
fn the_panics_of_a_service_are_reported_although_the_test_passes() {
    const INNER: &str = "PLAYS_THE_SERVICE";
    if std::env::var_os(INNER).is_some() {
        return sim_kernel::run(3..5, |sim| {
            sim.service("server", || -> () { panic!("no") });
            std::thread::sleep(std::time::Duration::from_millis(1500));
        });
    }
    let mut test = std::process::Command::new(std::env::current_exe().unwrap());
    // With two threads the harness names them after their tests on any machine.
    test.args(["--exact", std::thread::current().name().unwrap(), "--test-threads=2"]);
    let output = test.env(INNER, "1").env_remove("SIM_SEED").output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}");
    assert!(text.contains("warning: service server panicked at "), "{text}");
    assert!(text.contains(": no (4 in all, first with SIM_SEED=3)"), "{text}");
}

#[test]
fn a_deadlock_names_who_waits() {
    let line = line!() + 3;
    let message = failure(|_| {
        let (_sender, receiver) = mpsc::channel::<()>();
        receiver.recv().unwrap();
    });
    assert!(
        message.contains(&format!("deadlock: the test waits at tests/it/failures.rs:{line}")),
        "{message}"
    );
}

#[depth::large_test]
fn a_thread_that_never_yields_is_found() {
    let message = failure(|sim| {
        sim.set_compute_limit(std::time::Duration::from_millis(500));
        for number in 0..u64::MAX {
            std::hint::black_box(number);
        }
    });
    assert!(message.contains("computes at tests/it/failures.rs:"), "{message}");
}

#[depth::large_test]
fn an_unknown_call_is_refused_by_name() {
    let message = failure(|_| {
        // SAFETY: it has no effect on memory.
        unsafe { libc::ptrace(libc::PTRACE_TRACEME, 0, 0, 0) };
    });
    assert!(
        message.contains("ptrace is not simulated, but was called at tests/it/failures.rs:"),
        "{message}"
    );
}

#[test]
fn other_programs_are_not_started() {
    let message = failure(|_| drop(std::process::Command::new("true").status()));
    assert!(message.contains("is not simulated, but was called at tests/it/failures.rs:"), "{message}");
}

#[depth::large_test]
fn a_run_without_an_end_is_ended() {
    let message = failure(|sim| {
        sim.set_call_limit(10_000);
        sim.host("clock", || {
            loop {
                std::thread::sleep(std::time::Duration::from_secs(1));
            }
        })
        .join();
    });
    assert!(message.contains("no end after 10001 system calls"), "{message}");
    assert!(message.contains("while the test is at tests/it/failures.rs:"), "{message}");
}

#[test]
fn a_program_that_differs_is_named() {
    let line = line!() + 5;
    let result = catch_unwind(|| {
        sim_kernel::run_twice(1, |_| {
            let socket = std::net::UdpSocket::bind("127.0.0.1:80").unwrap();
            // SAFETY: each processor has this instruction.
            socket.send_to(&unsafe { core::arch::x86_64::_rdtsc() }.to_ne_bytes(), "127.0.0.1:80").unwrap();
        });
    });
    let message = *result.expect_err("the runs differ").downcast::<String>().unwrap();
    assert!(message.contains("two runs differ, first here:"), "{message}");
    assert!(message.contains(&format!("sends 8 bytes at tests/it/failures.rs:{line}")), "{message}");
}

#[test]
fn a_segmentation_fault_ends_the_run() {
    // SAFETY: nothing is mapped there, so the process ends.
    let message = failure(|sim| sim.host("a", || unsafe { std::arch::asm!("mov byte ptr [8], 0") }).join());
    assert!(message.contains("the process ended by signal 11"), "{message}");
}

#[test]
fn an_exit_with_an_error_fails_the_test() {
    let message = failure(|sim| sim.host("server", || std::process::exit(3)).join());
    assert!(message.contains("the process has ended with exit code 3 on host server"), "{message}");
}

#[depth::large_test]
fn system_calls_without_libc_are_refused_by_name() {
    let message = failure(|_| {
        // SAFETY: a system call without an effect on memory.
        unsafe {
            std::arch::asm!("syscall", inout("rax") libc::SYS_ptrace => _, in("rdi") 0, out("rcx") _, out("r11") _);
        }
    });
    assert!(
        message.contains("ptrace is not simulated, but was called at tests/it/failures.rs:"),
        "{message}"
    );
}

#[depth::large_test]
fn a_connection_to_the_outside_ends_the_test() {
    let message = failure(|_| drop(std::net::TcpStream::connect("192.0.2.1:80")));
    assert!(
        message.contains(
            "a program sends to 192.0.2.1:80, outside of the simulated network, at tests/it/failures.rs:"
        ),
        "{message}"
    );
}

#[test]
fn a_datagram_to_the_outside_ends_the_test() {
    let message = failure(|_| {
        let socket = std::net::UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.connect("192.0.2.1:80").unwrap();
        assert!(!socket.local_addr().unwrap().ip().is_unspecified(), "many programs learn their address so");
        let _ = socket.send(b"x");
    });
    assert!(message.contains("a program sends to 192.0.2.1:80"), "{message}");
}

#[depth::large_test]
fn a_thread_that_never_ends_is_found_by_who_joins_it() {
    let message = failure(|sim| {
        sim.set_call_limit(10_000);
        let clock = std::thread::spawn(|| {
            loop {
                std::thread::sleep(std::time::Duration::from_secs(1));
            }
        });
        clock.join().unwrap();
    });
    assert!(message.contains("while the test is at tests/it/failures.rs:"), "{message}");
}

#[depth::large_test]
fn a_thread_that_waits_for_ever_is_found_by_who_joins_it() {
    let line = line!() + 2;
    let message = failure(|_| {
        std::thread::spawn(std::thread::park).join().unwrap();
    });
    assert!(
        message.contains(&format!("deadlock: the test waits at tests/it/failures.rs:{line}")),
        "{message}"
    );
}

#[depth::large_test]
fn an_unknown_call_names_the_crate_that_made_it_and_the_cure() {
    // rustix makes its system calls without libc.
    let message = failure(|_| assert!(rustix::process::fchdir(std::io::stdin()).is_ok()));
    let line = message.lines().next().unwrap();
    assert!(line.contains("fchdir is not simulated, but was called at tests/it/failures.rs:"), "{message}");
    assert!(line.contains(" through rustix-"), "{message}");
    assert!(line.ends_with(": use chdir, or answer it with Sim::answer_call"), "{message}");
}

#[test]
fn a_runtime_inside_a_runtime_fails_as_on_linux() {
    let message = failure(|sim| {
        let runtime = || tokio::runtime::Runtime::new().unwrap();
        sim.host("server", move || runtime().block_on(async { runtime().block_on(async {}) })).join();
    });
    assert!(message.contains("on host server: Cannot start a runtime from within a runtime"), "{message}");
}

#[test]
fn a_run_inside_a_run_is_refused() {
    let line = line!() + 1;
    let message = failure(|_| sim_kernel::run(1, |_| ()));
    assert!(message.contains(&format!("a second run begins at tests/it/failures.rs:{line}")), "{message}");
}

#[depth::large_test]
fn a_wait_for_a_thread_outside_of_the_run_is_a_deadlock() {
    let (sender, receiver) = mpsc::channel::<()>();
    let (_end, ended) = mpsc::channel::<()>();
    std::thread::spawn(move || (ended.recv(), sender));
    let message = failure(move |_| receiver.recv().unwrap());
    assert!(message.contains("deadlock: the test waits at tests/it/failures.rs:"), "{message}");
}

#[test]
#[should_panic = "a test without seeds would test nothing"]
fn a_test_without_seeds_is_refused() {
    sim_kernel::run(0..0, |_| ());
}
