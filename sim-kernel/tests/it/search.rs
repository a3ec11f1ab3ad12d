//! Directing a search, and working on the failure that it finds.

use std::hash::{BuildHasher, RandomState};
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::panic::catch_unwind;
use std::thread::sleep;
use std::time::{Duration, Instant};

use sim_kernel::{FaultKind, Faults, Sim, failing_seeds, run};

const SECOND: Duration = Duration::from_secs(1);

fn idle() {
    println!("started");
    sleep(10_000 * SECOND);
}

#[test]
fn added_output_does_not_change_which_seeds_fail() {
    let test = |sim: &Sim, prints: bool| {
        let socket = UdpSocket::bind("0.0.0.0:80").unwrap();
        let address = "test:80".to_socket_addrs().unwrap().find(SocketAddr::is_ipv4).unwrap();
        let start = Instant::now();
        for name in ["a", "b"] {
            sim.host(name, move || {
                let socket = UdpSocket::bind("0.0.0.0:0")?;
                if prints {
                    println!("{}", "sending\n".repeat(10));
                }
                socket.send_to(name.as_bytes(), address).map(drop)
            });
        }
        socket.recv(&mut [0]).unwrap();
        assert!(start.elapsed().as_nanos().is_multiple_of(2));
    };
    let silent = failing_seeds(0..12, |sim| test(sim, false));
    let printing = failing_seeds(0..12, |sim| test(sim, true));
    assert_eq!(silent, printing);
    assert!((1..12).contains(&silent.len()), "{silent:?}");
}

#[test]
fn all_failing_seeds_are_counted() {
    assert_eq!(failing_seeds(0..7, |sim| assert_ne!(sim.seed() % 3, 0)), [0, 3, 6]);
}

#[test]
fn only_the_selected_faults_hit_only_the_selected_hosts() {
    run(0..3, |sim| {
        let [a, b] = ["a", "b"].map(|name| sim.host(name, idle));
        sim.sleep_with(&Faults::default().without([FaultKind::Kill, FaultKind::PowerLoss]), 500 * SECOND);
        sim.sleep_with(&Faults::default().only([FaultKind::Pause]), 500 * SECOND);
        assert_eq!(a.output(), "started\n");
        sim.sleep_with(&Faults::default().on([a]), 500 * SECOND);
        assert!(a.output().lines().count() > 1);
        assert_eq!(b.output(), "started\n");
    });
}

#[test]
fn the_minimal_faults_reproduce_the_same_failure() {
    let result = catch_unwind(|| {
        run(1, |sim| {
            let host = sim.host("host", idle);
            sim.sleep_with(&Faults::default().only([FaultKind::Kill]), 500 * SECOND);
            sleep(SECOND);
            assert_eq!(host.output(), "started\n", "restarted");
            panic!("another failure, without any fault");
        });
    });
    let message = *result.unwrap_err().downcast::<String>().unwrap();
    assert!(message.contains("restarted") && message.contains("with these faults"), "{message}");
}

#[test]
fn a_chosen_seed_prints_its_timeline_although_it_passes() {
    if std::env::var_os("SIM_SEED").is_some() {
        return run(0..9, |sim| println!("this is seed {}", sim.seed()));
    }
    let mut test = std::process::Command::new(std::env::current_exe().unwrap());
    test.args(["--exact", std::thread::current().name().unwrap(), "--test-threads=2"]);
    let text = String::from_utf8(test.env("SIM_SEED", "77").output().unwrap().stderr).unwrap();
    assert!(text.contains("0.000 s  test      this is seed 77"), "{text}");
}

/// As `proptest!` does it: a random input, and then a search for the smallest one that fails.
#[test]
fn a_random_input_from_outside_of_the_run_can_be_shrunk() {
    let random = RandomState::new().hash_one(0);
    let fails = |input: u64| catch_unwind(|| run(1, |_| assert!(input < 2, "{input} of {random}"))).err();
    let (mut passing, mut failing) = (0, 4);
    while passing + 1 < failing {
        let input = (passing + failing) / 2;
        if let Some(panic) = fails(input) {
            let message = panic.downcast::<String>().unwrap();
            assert!(message.contains(&format!("{input} of {random}")), "{message}");
            failing = input;
        } else {
            passing = input;
        }
    }
    assert_eq!(failing, 2);
}
