//! Bugs that need a fault at one moment or of one shape. Each program has its bug unless `right`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufWriter, Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::unix::fs::FileExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering::Relaxed};
use std::thread::{scope, sleep, spawn};
use std::time::{Duration, Instant};

use sim_kernel::Sim;
use tokio::io::AsyncWriteExt;

use super::lines::save;
use super::{SECOND, search};

/// Shorter than a typical test, to save processor time.
const PERIOD: Duration = Duration::from_secs(20);

#[depth::large_test]
fn each_bug_of_storage_is_found_and_its_cure_passes() {
    search(
        &[
            ("a file written in place", written_in_place),
            ("a commit record without a flush before it", early_commit),
            ("a store that cannot open after a crash during its creation", torn_creation),
            ("a buffer that is dropped on a full disk", dropped_buffer),
            ("replicas that respond before they flush", early_response),
        ],
        5,
    );
}

#[test]
fn each_bug_of_messaging_is_found_and_its_cure_passes() {
    search(
        &[
            ("an assertion in a task", assertion_in_task),
            ("one read taken for one message", one_read),
            ("one write taken for one message", one_write),
            ("a datagram counted twice", counted_twice),
            ("a link that fails one way", one_way),
            ("a lease without a margin for drift", drift),
        ],
        5,
    );
}

/// Runs a service under faults, and fails if it has printed that its data is corrupt.
fn check_storage(sim: &Sim, program: impl Fn() -> io::Result<()> + Send + Sync + 'static) {
    let host = sim.service("store", program);
    sim.sleep_with_faults(PERIOD);
    sleep(SECOND);
    assert!(!host.output().contains("corrupt"));
}

fn written_in_place(sim: &Sim, right: bool) {
    check_storage(sim, move || {
        if fs::read("/var/lib/number").is_ok_and(|bytes| bytes.is_empty()) {
            println!("corrupt");
        }
        save("number", "0")?;
        for number in 1.. {
            sleep(SECOND / 2);
            if right {
                save("number", &number.to_string())?;
            } else {
                let mut file = File::create("/var/lib/number")?;
                // A full disk would show the bug without any crash.
                while file.write_all(number.to_string().as_bytes()).is_err() {
                    sleep(SECOND);
                }
                file.sync_all()?;
            }
        }
        Ok(())
    });
}

fn early_commit(sim: &Sim, right: bool) {
    check_storage(sim, move || {
        // The first sector has the number of the last record, and each record has a sector.
        let file =
            File::options().read(true).write(true).create(true).truncate(false).open("/var/lib/log")?;
        let byte_of = |sector: u8| {
            let mut byte = [0];
            file.read_at(&mut byte, u64::from(sector) * 512).map(|_| byte[0])
        };
        let last = byte_of(0)?;
        if byte_of(last)? != last {
            println!("corrupt");
        }
        for record in last + 1.. {
            file.write_all_at(&[record], u64::from(record) * 512)?;
            if right {
                file.sync_data()?;
            }
            file.write_all_at(&[record], 0)?;
            // Only a crash is to show the bug.
            while file.sync_data().is_err() {
                file.write_all_at(&[record], u64::from(record) * 512)?;
            }
            sleep(SECOND / 2);
        }
        Ok(())
    });
}

fn torn_creation(sim: &Sim, right: bool) {
    check_storage(sim, move || {
        match fs::read("/var/lib/store") {
            Ok(header) if header != b"header" => println!("corrupt"),
            Ok(_) => {}
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Err(_) if right => save("store", "header")?,
            Err(_) => {
                let mut file = File::create("/var/lib/store")?;
                file.write_all(b"header")?;
                file.sync_all()?;
            }
        }
        sleep(2 * PERIOD);
        Ok(())
    });
}

fn dropped_buffer(sim: &Sim, right: bool) {
    sim.build_host("store").file("/var/state", "valid").restart_on_error().start(
        move || -> io::Result<()> {
            loop {
                assert_eq!(fs::read("/var/state")?, b"valid");
                let file = File::create("/var/state.new")?;
                let mut buffer = BufWriter::new(&file);
                buffer.write_all(b"valid")?;
                if right {
                    buffer.flush()?;
                }
                drop(buffer);
                file.sync_all()?;
                fs::rename("/var/state.new", "/var/state")?;
                sleep(SECOND);
            }
        },
    );
    sim.sleep_with_faults(PERIOD);
}

/// Takes a command and a key, and responds whether it has the key. The bug: it flushes a key only after its response.
fn replica(right: bool) -> io::Result<()> {
    let file = File::options().read(true).write(true).open("/var/keys")?;
    let socket = UdpSocket::bind("0.0.0.0:80")?;
    loop {
        let mut request = [0; 2];
        let (_, client) = socket.recv_from(&mut request)?;
        let [command, key] = request;
        if command == b'w' {
            file.write_all_at(&[1], key.into())?;
        }
        if right {
            file.sync_data()?;
        }
        let mut value = [0];
        file.read_exact_at(&mut value, key.into())?;
        socket.send_to(&[command, key, value[0]], client)?;
        sleep(SECOND / 5);
        // Only a loss of power is to show the bug.
        while file.sync_data().is_err() {
            file.write_all_at(&value, key.into())?;
        }
    }
}

/// A key that all replicas have acknowledged must survive on one of them.
fn early_response(sim: &Sim, right: bool) {
    let replicas = ["a", "b", "c"].map(|name| {
        sim.build_host(name).file("/var/keys", [0; 256]).restart_on_error().start(move || replica(right))
    });
    // Returns the number of replicas that respond with the key.
    let ask = |command: u8, key: u8| {
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        for replica in replicas {
            socket.send_to(&[command, key], (replica.address(), 80)).unwrap();
        }
        sleep(SECOND / 4);
        socket.set_nonblocking(true).unwrap();
        let mut holders = BTreeSet::new();
        let mut response = [0; 3];
        while let Ok((_, from)) = socket.recv_from(&mut response) {
            if response == [command, key, 1] {
                holders.insert(from);
            }
        }
        holders.len()
    };
    let acknowledged: Vec<_> = scope(|scope| {
        scope.spawn(|| sim.sleep_with_faults(PERIOD));
        (0..80).filter(|key| ask(b'w', *key) == replicas.len()).collect()
    });
    // A replica that was paused has requests left.
    sleep(PERIOD);
    for key in acknowledged {
        assert!(ask(b'r', key) > 0, "key {key} is lost");
    }
}

fn assertion_in_task(sim: &Sim, right: bool) {
    #[tokio::main(flavor = "current_thread")]
    async fn timer(right: bool) {
        let task = tokio::spawn(async move {
            loop {
                let start = Instant::now();
                tokio::time::sleep(SECOND).await;
                assert!(right || start.elapsed() < 2 * SECOND, "a timer is punctual");
            }
        });
        let _ = task.await;
    }
    sim.host("timer", move || timer(right));
    sim.sleep_with_faults(PERIOD);
}

const MESSAGE: [u8; 100] = [7; 100];

/// Sends a message on a new connection every second.
#[tokio::main(flavor = "current_thread")]
async fn sender(writes_all: bool) {
    loop {
        tokio::time::sleep(SECOND).await;
        let Ok(mut stream) = tokio::net::TcpStream::connect("10.0.0.1:80").await else { continue };
        if writes_all {
            let _ = stream.write_all(&MESSAGE).await;
        } else if let Ok(length) = stream.write(&MESSAGE).await {
            assert_eq!(length, MESSAGE.len());
        }
    }
}

fn receiver(reads_all: bool) -> io::Result<()> {
    for stream in TcpListener::bind("0.0.0.0:80")?.incoming() {
        let mut stream: TcpStream = stream?;
        spawn(move || {
            let mut message = MESSAGE.map(|_| 0);
            let is_read = if reads_all {
                stream.read_exact(&mut message).is_ok()
            } else {
                stream.read(&mut message).is_ok_and(|length| length > 0)
            };
            assert!(!is_read || message == MESSAGE);
        });
    }
    Ok(())
}

fn one_read(sim: &Sim, right: bool) {
    sim.host("receiver", move || receiver(right));
    sim.host("sender", || sender(true));
    sim.sleep_with_faults(PERIOD);
}

fn one_write(sim: &Sim, right: bool) {
    sim.host("receiver", || receiver(true));
    sim.host("sender", move || sender(right));
    sim.sleep_with_faults(PERIOD);
}

fn counted_twice(sim: &Sim, right: bool) {
    let counter = sim.host("counter", move || -> io::Result<()> {
        let socket = UdpSocket::bind("0.0.0.0:80")?;
        let (mut seen, mut count, mut id) = (BTreeSet::new(), 0, [0]);
        loop {
            socket.recv(&mut id)?;
            count += usize::from(seen.insert(id) || !right);
            assert_eq!(count, seen.len());
        }
    });
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    super::under_faults(sim, || {
        for id in 0..60 {
            socket.send_to(&[id], (counter.address(), 80)).unwrap();
            sleep(SECOND);
        }
    });
}

/// A leader works while it hears its standby, which takes over when it does not hear the leader. The bug: a heartbeat of the standby
/// does not show that the standby hears the leader. The cure: it says so.
fn one_way(sim: &Sim, right: bool) {
    // Number of heartbeats that the leader has taken as a permission to work, although the standby had taken over.
    let conflicts = Arc::new(AtomicU32::new(0));
    let has_taken_over = Arc::new(AtomicBool::new(false));
    let (counter, standby) = (Arc::clone(&conflicts), Arc::clone(&has_taken_over));
    let leader = sim.host("leader", move || -> io::Result<()> {
        let socket = UdpSocket::bind("0.0.0.0:80")?;
        let mut hears_leader = [0];
        loop {
            let (_, from) = socket.recv_from(&mut hears_leader)?;
            socket.send_to(b"alive", from)?;
            if (hears_leader == [1] || !right) && standby.load(Relaxed) {
                counter.fetch_add(1, Relaxed);
            }
        }
    });
    let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
    socket.set_nonblocking(true).unwrap();
    super::under_faults(sim, || {
        let (mut silence, mut overlap) = (0, 0);
        for _ in 0..60 {
            socket.send_to(&[u8::from(silence < 2)], (leader.address(), 80)).unwrap();
            sleep(SECOND);
            silence += 1;
            while socket.recv(&mut [0; 5]).is_ok() {
                silence = 0;
            }
            has_taken_over.store(silence >= 4, Relaxed);
            overlap = if conflicts.swap(0, Relaxed) > 0 { overlap + 1 } else { 0 };
            assert!(overlap < 4, "both have worked for four seconds");
        }
    });
}

/// A server lets a lease expire by its own clock. The bug: it leaves no margin for the clock of the holder, here the test.
fn drift(sim: &Sim, right: bool) {
    const LEASE: u32 = 50;
    // Tenths of a second on the clock of the holder.
    let ticks = Arc::new(AtomicU32::new(0));
    let holder = Arc::clone(&ticks);
    sim.host("server", move || {
        loop {
            let (granted, start) = (holder.load(Relaxed), Instant::now());
            let margin = if right { SECOND } else { Duration::ZERO };
            while start.elapsed() < LEASE * SECOND / 10 + margin {
                sleep(SECOND / 10);
            }
            assert!(holder.load(Relaxed) + 1 >= granted + LEASE, "the holder knows that its lease is over");
        }
    });
    spawn(move || {
        loop {
            sleep(SECOND / 10);
            ticks.fetch_add(1, Relaxed);
        }
    });
    sim.sleep_with_faults(2 * PERIOD);
}
