//! Bugs of the kinds that real systems had are found, in programs that know nothing of the simulator.

mod lines;
mod narrow;
mod programs;

use std::net::UdpSocket;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::thread::{scope, sleep};
use std::time::Duration;

use lines::{ask, ask_again};
use programs::MEMBERS;
use sim_kernel::{Sim, run};

const SECOND: Duration = Duration::from_secs(1);

/// Runs a program, with its bug or without, and checks what its clients see.
type Test = fn(&Sim, bool);

const BUGS: [(&str, Test); 10] = [
    ("a lost write", lost_write),
    ("a double effect of a retry", double_effect),
    ("a stale read", stale_read),
    ("a lock without a fencing token", lock_without_token),
    ("a clock that goes back", clock),
    ("a wrong order", wrong_order),
    ("a queue without a bound", queue_without_bound),
    ("a missing timeout", missing_timeout),
    ("a handler that blocks", blocking_handler),
    ("two leaders", two_leaders),
];

#[depth::large_test]
fn each_bug_is_found_and_its_cure_passes() {
    search(&BUGS, 10);
}

/// Finds each bug, and plays its corrected program with so many seeds at the full depth.
fn search(bugs: &[(&str, Test)], seeds: u64) {
    let seeds = depth::seeds([1, seeds, 3 * seeds, 30 * seeds]);
    let mut missed = Vec::new();
    for (name, test) in bugs {
        run(seeds.clone(), |sim| test(sim, true));
        match catch_unwind(AssertUnwindSafe(|| run(0..200, |sim| test(sim, false)))) {
            Ok(()) => missed.push(name),
            Err(failure) => {
                let message = failure.downcast::<String>().expect("a text");
                println!("{name}: {message}\n");
                assert!(!message.contains(" differ"), "these programs are deterministic");
            }
        }
    }
    assert!(missed.is_empty(), "not found: {missed:?}");
}

/// Calls a client, while the seed lets its servers fail for a minute.
fn under_faults(sim: &Sim, client: impl FnOnce()) {
    scope(|scope| {
        scope.spawn(|| sim.sleep_with_faults(60 * SECOND));
        client();
    });
}

fn lost_write(sim: &Sim, right: bool) {
    sim.service("store", move || programs::store(right));
    under_faults(sim, || {
        for key in 0..60 {
            ask_again("store", &format!("put {key}"));
            sleep(SECOND);
        }
    });
    for key in 0..60 {
        assert_eq!(ask_again("store", &format!("get {key}")), "true", "key {key} is stored");
    }
}

fn double_effect(sim: &Sim, right: bool) {
    sim.service("account", move || programs::account(right));
    under_faults(sim, || {
        for payment in 0..60 {
            ask_again("account", &payment.to_string());
            sleep(SECOND);
        }
    });
    assert_eq!(ask_again("account", "count"), "60");
}

fn stale_read(sim: &Sim, right: bool) {
    sim.service("primary", move || programs::primary(right));
    sim.service("replica", programs::replica);
    under_faults(sim, || {
        for number in 1..60 {
            ask_again("primary", &number.to_string());
            assert_eq!(ask_again("replica", "0"), number.to_string());
            sleep(SECOND);
        }
    });
}

fn lock_without_token(sim: &Sim, right: bool) {
    sim.service("locks", programs::locks);
    sim.service("total", move || programs::total(right));
    let added = Arc::new(AtomicU32::new(0));
    for name in ["one", "other"] {
        let added = Arc::clone(&added);
        sim.host(name, move || programs::worker(&added));
    }
    sim.sleep_with_faults(60 * SECOND);
    let added = added.load(Relaxed);
    let total: u32 = ask_again("total", &u32::MAX.to_string()).parse().expect("a number");
    assert!(total >= added, "{total} of {added} additions are left");
}

fn clock(sim: &Sim, right: bool) {
    sim.service("register", move || programs::register(right));
    under_faults(sim, || {
        for number in 0..60 {
            let text = number.to_string();
            ask_again("register", &text);
            assert_eq!(ask_again("register", "get"), text);
            sleep(SECOND);
        }
    });
}

fn wrong_order(sim: &Sim, right: bool) {
    sim.service("log", programs::log);
    under_faults(sim, || programs::events(right));
    let events = ask_again("log", "read");
    assert!(events.split(' ').map(|event| event.parse::<u32>().ok()).is_sorted(), "{events}");
}

fn queue_without_bound(sim: &Sim, right: bool) {
    sim.service("log", programs::log);
    sim.service("forwarder", move || programs::forwarder(right));
    let socket = UdpSocket::bind("[::]:0").expect("a free port");
    scope(|scope| {
        let faults = scope.spawn(|| sim.sleep_with_faults(60 * SECOND));
        let mut last = 0;
        let mut rest = 25;
        while rest > 0 {
            last += 1;
            rest -= u32::from(faults.is_finished());
            let _ = socket.send_to(last.to_string().as_bytes(), ("forwarder", 80));
            sleep(SECOND / 5);
        }
        let log = ask_again("log", "read");
        let newest: u32 = log.split(' ').next_back().and_then(|number| number.parse().ok()).unwrap_or(0);
        assert!(newest + 25 > last, "the newest of {last} measurements in the log is {newest}");
    });
}

fn missing_timeout(sim: &Sim, right: bool) {
    sim.service("server", programs::server);
    let done = Arc::new(AtomicU32::new(0));
    let counter = Arc::clone(&done);
    sim.host("client", move || programs::client(right, &counter));
    sim.sleep_with_faults(60 * SECOND);
    sleep(60 * SECOND);
    let before = done.load(Relaxed);
    sleep(60 * SECOND);
    assert!(done.load(Relaxed) > before, "the client works again after all faults");
}

fn blocking_handler(sim: &Sim, right: bool) {
    sim.service("server", programs::server);
    sim.service("gateway", move || programs::gateway(right));
    under_faults(sim, || {
        for _ in 0..100 {
            let _ = ask("gateway", "work", Some(SECOND));
            sleep(SECOND / 2);
        }
    });
    sleep(60 * SECOND);
    assert!(ask("gateway", "health", Some(SECOND)).is_ok(), "the gateway is healthy after all faults");
}

fn two_leaders(sim: &Sim, right: bool) {
    let numbers = Arc::new(Mutex::new(Vec::new()));
    for name in MEMBERS {
        let numbers = Arc::clone(&numbers);
        sim.service(name, move || programs::member(name, right, &numbers));
    }
    sim.sleep_with_faults(60 * SECOND);
    let mut numbers = numbers.lock().expect("no member panics while it has the lock").clone();
    numbers.sort_unstable();
    assert!(numbers.windows(2).all(|pair| pair[0] != pair[1]), "each number is given out once: {numbers:?}");
}
