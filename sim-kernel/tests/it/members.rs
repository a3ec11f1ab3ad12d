//! Services whose hosts fail, and the report of a test that they fail.

use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use sim_kernel::{Seeds, Sim, run};

const SECOND: Duration = Duration::from_secs(1);

/// Returns the message with which a test fails.
fn failure(seeds: impl Into<Seeds>, test: impl FnOnce(&Sim) + Send) -> String {
    let result = catch_unwind(AssertUnwindSafe(|| run(seeds, test)));
    // Not an error: the process of a run passes the calls before its own.
    let message = result.err().map(|message| *message.downcast::<String>().unwrap()).unwrap_or_default();
    println!("{message}");
    message
}

#[test]
fn a_service_starts_again_after_a_failure() {
    run(0..5, |sim| {
        let start = SystemTime::now();
        sim.service("server", move || {
            if start.elapsed().unwrap() < 5 * SECOND {
                sleep(SECOND);
                return Err("not yet");
            }
            TcpListener::bind("0.0.0.0:80").unwrap().accept().unwrap().0.write_all(b"x").unwrap();
            Ok(())
        });
        sleep(10 * SECOND);
        assert_eq!(TcpStream::connect("server:80").unwrap().read(&mut [0]).unwrap(), 1);
    });
}

#[test]
fn a_paused_program_continues_and_a_killed_one_is_noticed() {
    run(0..5, |sim| {
        let server = sim.host("server", || {
            let listener = TcpListener::bind("0.0.0.0:80").unwrap();
            loop {
                let mut stream = listener.accept().unwrap().0;
                std::thread::spawn(move || std::io::copy(&mut stream.try_clone().unwrap(), &mut stream));
            }
        });
        sleep(SECOND);
        server.pause();
        let mut stream = TcpStream::connect("server:80").unwrap();
        stream.write_all(b"x").unwrap();
        stream.set_read_timeout(Some(60 * SECOND)).unwrap();
        assert_eq!(stream.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
        server.resume();
        assert_eq!(stream.read(&mut [0]).unwrap(), 1);
        server.kill();
        assert_eq!(stream.read(&mut [0]).unwrap(), 0);
    });
}

#[test]
fn a_failure_names_the_faults_that_it_needs() {
    let message = failure(0..100, |sim| {
        let starts = Arc::new(AtomicU32::new(0));
        let counter = Arc::clone(&starts);
        sim.host("server", move || {
            counter.fetch_add(1, Relaxed);
            sleep(1000 * SECOND);
        });
        sim.host("other", || sleep(1000 * SECOND));
        sim.sleep_with_faults(60 * SECOND);
        assert_eq!(starts.load(Relaxed), 1, "it has started once");
    });
    let (_, faults) =
        message.split_once("with these faults, and not without one of them:\n").expect("faults");
    let (faults, _) = faults.split_once("\nits page is ").expect("a page");
    assert!(faults.lines().count() == 1 && faults.contains(" s: server "), "{faults}");
}

/// Returns the faults that a service needs to report a failure, when it runs a step every 100 ms.
fn faults_that_fail(step: fn() -> bool) -> String {
    let message = failure(0..100, |sim| {
        let service = sim.service("server", move || {
            loop {
                if !step() {
                    println!("failed");
                }
                sleep(SECOND / 10);
            }
        });
        sim.sleep_with_faults(60 * SECOND);
        assert_eq!(service.output(), "");
    });
    let faults = message.split_once("with these faults, and not without one of them:\n");
    faults.and_then(|(_, rest)| rest.split_once("\nits page is ")).unwrap_or_default().0.to_owned()
}

#[test]
fn a_seed_takes_the_descriptors_of_a_service() {
    let faults = faults_that_fail(|| UdpSocket::bind("0.0.0.0:0").is_ok());
    assert!(faults.lines().count() == 1 && faults.contains("server has no free descriptor"), "{faults}");
}

#[test]
fn a_seed_slows_a_disk() {
    let faults = faults_that_fail(|| {
        let (directory, start) = (std::fs::File::open("/var"), std::time::Instant::now());
        let _ = directory.map(|directory| directory.sync_all());
        start.elapsed() < SECOND / 10
    });
    assert!(
        faults.lines().count() == 1 && faults.contains("a flush of the disk of server takes"),
        "{faults}"
    );
}

/// Returns a number that the seed does not decide.
fn chance() -> u64 {
    // SAFETY: each processor has this instruction.
    unsafe { core::arch::x86_64::_rdtsc() >> 4 }
}

#[test]
fn a_failure_by_chance_blames_no_fault() {
    let test = |sends: bool| {
        failure(0..1000, move |sim| {
            sim.host("idle", || sleep(1000 * SECOND));
            sim.sleep_with_faults(60 * SECOND);
            let chance = chance();
            if sends {
                let socket = UdpSocket::bind("127.0.0.1:80").unwrap();
                socket.send_to(&chance.to_ne_bytes(), "127.0.0.1:80").unwrap();
            }
            assert!(chance & 15 != 0);
        })
    };
    let (sent, silent) = (test(true), test(false));
    assert!(sent.contains("two runs differ, first here:"), "{sent}");
    assert!(sent.contains("sends 8 bytes at tests/it/members.rs:"), "{sent}");
    // Where two more runs differ, it quotes them, and says otherwise that others end differently.
    assert!(silent.contains(" differ"), "{silent}");
    assert!(!(sent + &silent).contains("with these faults"));
}

#[test]
fn a_connection_that_was_reset_is_accepted_with_its_address() {
    run(0..5, |_sim| {
        let listener = TcpListener::bind("127.0.0.1:80").unwrap();
        let client = TcpStream::connect("127.0.0.1:80").unwrap();
        let address = client.local_addr().unwrap();
        socket2::SockRef::from(&client).set_linger(Some(Duration::ZERO)).unwrap();
        drop(client);
        sleep(SECOND);
        assert_eq!(listener.accept().unwrap().1, address);
    });
}
