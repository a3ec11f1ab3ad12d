//! Faults as Linux has them: programs learn of them late, or never.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{ErrorKind, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::OpenOptionsExt;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use sim_kernel::{FaultKind, Faults, Sim, run};

const SECOND: Duration = Duration::from_secs(1);

fn echo_server() {
    for stream in TcpListener::bind("0.0.0.0:7").unwrap().incoming() {
        let mut stream = stream.unwrap();
        std::thread::spawn(move || std::io::copy(&mut stream.try_clone().unwrap(), &mut stream));
    }
}

fn sleep_for_ever() {
    loop {
        sleep(1000 * SECOND);
    }
}

/// Returns how long an operation takes, in seconds.
fn seconds(operation: impl FnOnce()) -> u64 {
    let start = Instant::now();
    operation();
    start.elapsed().as_secs()
}

#[test]
fn a_loss_of_power_is_silent() {
    run(0..5, |sim| {
        let server = sim.host("server", echo_server);
        sleep(SECOND);
        let mut waiting = TcpStream::connect("server:7").unwrap();
        let mut sending = TcpStream::connect("server:7").unwrap();
        server.power_off();

        waiting.set_read_timeout(Some(3600 * SECOND)).unwrap();
        assert_eq!(waiting.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
        sending.write_all(b"x").unwrap();
        let time = seconds(|| assert_eq!(sending.read(&mut [0]).unwrap_err().kind(), ErrorKind::TimedOut));
        assert!((900..1000).contains(&time), "15 minutes, and not {time} s");
        let time = seconds(|| {
            let refused = TcpStream::connect((server.address(), 7)).unwrap_err();
            assert_eq!(refused.kind(), ErrorKind::TimedOut);
        });
        assert_eq!(time, 131);
    });
}

#[test]
fn a_restarted_host_resets_old_connections() {
    run(0..5, |sim| {
        let server = sim.host("server", echo_server);
        sleep(SECOND);
        let mut old = TcpStream::connect("server:7").unwrap();
        server.power_off();
        server.power_on();
        sleep(SECOND);
        old.write_all(b"x").unwrap();
        assert_eq!(old.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
        let mut new = TcpStream::connect("server:7").unwrap();
        new.write_all(b"x").unwrap();
        assert_eq!(new.read(&mut [0]).unwrap(), 1);
    });
}

#[test]
fn a_new_connection_from_the_same_port_does_not_continue_the_old_one() {
    run(1, |sim| {
        let server = sim.host("server", echo_server);
        sleep(SECOND);
        let address = std::net::SocketAddr::new(server.address(), 7);
        let client = sim.host("client", move || {
            let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
            socket.bind(&std::net::SocketAddr::from(([0, 0, 0, 0], 5000)).into()).unwrap();
            socket.connect(&address.into()).unwrap();
            let mut stream = TcpStream::from(socket);
            stream.write_all(b"hello\n").unwrap();
            std::io::copy(&mut stream, &mut std::io::stdout()).unwrap();
        });
        sleep(SECOND);
        client.power_off();
        client.power_on();
        sleep(SECOND);
        assert_eq!(client.output(), "hello\nhello\n");
    });
}

#[test]
fn keepalive_notices_a_dead_peer() {
    run(0..5, |sim| {
        let server = sim.host("server", echo_server);
        sleep(SECOND);
        let mut stream = TcpStream::connect("server:7").unwrap();
        let keepalive =
            socket2::TcpKeepalive::new().with_time(60 * SECOND).with_interval(10 * SECOND).with_retries(3);
        socket2::SockRef::from(&stream).set_tcp_keepalive(&keepalive).unwrap();
        sleep(3600 * SECOND);
        server.power_off();
        let time = seconds(|| assert_eq!(stream.read(&mut [0]).unwrap_err().kind(), ErrorKind::TimedOut));
        assert!((30..=90).contains(&time), "{time} s");
    });
}

#[test]
fn a_connection_survives_a_short_partition() {
    run(0..5, |sim| {
        let server = sim.host("server", echo_server);
        let client = sim.host("client", || {
            sleep(SECOND);
            let mut stream = TcpStream::connect("server:7").unwrap();
            for byte in 0..100 {
                stream.write_all(&[byte]).unwrap();
                let mut answer = [0];
                stream.read_exact(&mut answer).unwrap();
                assert_eq!(answer, [byte]);
                sleep(SECOND);
            }
        });
        sleep(10 * SECOND);
        sim.cut(&server, &client);
        sleep(20 * SECOND);
        sim.mend(&server, &client);
        client.join();
    });
}

#[depth::large_test]
fn streams_are_whole_on_a_lossy_network() {
    run(0..10, |sim| {
        sim.set_loss(0.05);
        sim.host("server", echo_server);
        sleep(SECOND);
        let mut stream = TcpStream::connect("server:7").unwrap();
        let sent: Vec<u8> = (0..3_000_000_u32).map(|i| (i % 251) as u8).collect();
        let mut writer = stream.try_clone().unwrap();
        std::thread::scope(|scope| {
            scope.spawn(|| {
                writer.write_all(&sent).unwrap();
                writer.shutdown(std::net::Shutdown::Write).unwrap();
            });
            let mut received = Vec::new();
            stream.read_to_end(&mut received).unwrap();
            assert!(received == sent, "{} of {} bytes", received.len(), sent.len());
        });
    });
}

#[test]
fn the_disk_keeps_what_was_flushed() {
    run(0..30, |sim| {
        let host = sim.host("host", || {
            if let Ok(log) = fs::read("/var/log/test") {
                assert!(log.starts_with(b"flushed"));
                // Whole, in part or not at all.
                println!("{} bytes survived", log.len());
                let config = fs::read("/var/config").unwrap();
                assert!(config == b"old" || config == b"new", "a rename happens or not");
                return;
            }
            let mut log = File::create("/var/log/test").unwrap();
            log.write_all(b"flushed").unwrap();
            log.sync_all().unwrap();
            fs::write("/var/config", "old").unwrap();
            File::open("/var/config").unwrap().sync_all().unwrap();
            fs::write("/var/config.tmp", "new").unwrap();
            File::open("/var/config.tmp").unwrap().sync_all().unwrap();
            fs::rename("/var/config.tmp", "/var/config").unwrap();
            log.write_all(&[7; 10_000]).unwrap();
            sleep_for_ever();
        });
        sleep(SECOND);
        host.power_off();
        host.power_on();
        host.join();
    });
}

#[test]
fn a_failed_flush_loses_data_and_the_next_one_succeeds() {
    run(0..5, |sim| {
        let host = sim.host("host", || {
            if let Ok(text) = fs::read("/var/file") {
                assert_ne!(text, b"important");
                return;
            }
            let mut file = File::create("/var/file").unwrap();
            file.sync_all().unwrap();
            file.write_all(b"important").unwrap();
            sleep(2 * SECOND);
            assert!(file.sync_all().is_err());
            assert!(file.sync_all().is_ok());
            assert_eq!(fs::read("/var/file").unwrap(), b"important");
            sleep_for_ever();
        });
        sleep(SECOND);
        host.fail_next_flush();
        sleep(5 * SECOND);
        host.power_off();
        host.power_on();
        host.join();
    });
}

#[test]
fn a_full_disk_takes_a_part() {
    run(0..5, |sim| {
        let host = sim.host("host", || {
            sleep(SECOND);
            let mut file = File::create("/var/file").unwrap();
            assert_eq!(file.write(&[1; 100]).unwrap(), 60);
            assert_eq!(file.write(&[1; 100]).unwrap_err().kind(), ErrorKind::StorageFull);
            fs::remove_file("/var/file").unwrap();
            assert_eq!(fs::write("/var/other", [1; 60]).map_err(|error| error.kind()), Ok(()));
        });
        host.set_free_space(60);
        host.join();
    });
}

#[test]
fn the_seed_chooses_faults() {
    sim_kernel::run_twice(0..10, |sim| {
        let hosts = ["a", "b", "c"].map(|name| sim.host(name, echo_server));
        sim.sleep_with_faults(600 * SECOND);
        sleep(SECOND);
        for host in hosts {
            let mut stream = TcpStream::connect((host.address(), 7)).unwrap();
            stream.write_all(b"x").unwrap();
            assert_eq!(stream.read(&mut [0]).unwrap(), 1);
        }
    });
}

#[test]
fn a_clock_that_jumps_changes_the_date_of_its_host() {
    run(0..5, |sim| {
        let host = sim.host("host", || {
            let (start, date) = (Instant::now(), SystemTime::now());
            sleep(10 * SECOND);
            assert_eq!(start.elapsed().as_secs(), 10);
            assert!(date.elapsed().is_err(), "an hour back");
            sleep(10 * SECOND);
            assert_eq!(date.elapsed().unwrap().as_secs(), 20 + 3600);
        });
        let date = SystemTime::now();
        sleep(5 * SECOND);
        host.shift_clock(-3600);
        sleep(10 * SECOND);
        host.shift_clock(2 * 3600);
        host.join();
        assert_eq!(date.elapsed().unwrap().as_secs(), 20);
    });
}

/// Runs a program a second at a time with 40 losses of power, and returns the different lines that it has printed.
fn lines_after_losses_of_power(sim: &Sim, program: fn()) -> BTreeSet<String> {
    let host = sim.host("host", program);
    for _ in 0..40 {
        sleep(SECOND);
        host.power_off();
        host.power_on();
    }
    host.output().lines().map(Into::into).collect()
}

#[test]
fn a_write_is_torn_between_sectors() {
    run(0..3, |sim| {
        let lines = lines_after_losses_of_power(sim, || {
            if let Ok(bytes) = fs::read("/var/file") {
                let sectors: Vec<_> = bytes.chunks(512).map(BTreeSet::from_iter).collect();
                println!("{sectors:?}");
            }
            fs::write("/var/file", [0; 1024]).unwrap();
            let mut file = File::options().write(true).open("/var/file").unwrap();
            file.sync_all().unwrap();
            file.write_all(&[1; 1024]).unwrap();
        });
        assert_eq!(Vec::from_iter(lines), ["[{0}, {0}]", "[{0}, {1}]", "[{1}, {0}]", "[{1}, {1}]"]);
    });
}

#[test]
fn a_new_name_may_be_lost_until_its_directory_is_flushed() {
    run(0..3, |sim| {
        let lines = lines_after_losses_of_power(sim, || {
            if fs::exists("/var/first").unwrap() {
                println!("{}", fs::exists("/var/second").unwrap());
            }
            let _ = fs::remove_file("/var/second");
            File::create("/var/first").unwrap();
            File::create("/var/new").unwrap().sync_all().unwrap();
            File::open("/var").unwrap().sync_all().unwrap();
            fs::rename("/var/new", "/var/second").unwrap();
        });
        assert_eq!(Vec::from_iter(lines), ["false", "true"]);
    });
}

#[test]
fn a_write_to_a_synchronous_file_needs_no_flush() {
    run(0..3, |sim| {
        let lines = lines_after_losses_of_power(sim, || {
            let mut options = File::options();
            let mut file =
                options.create(true).append(true).custom_flags(libc::O_SYNC).open("/var/f").unwrap();
            file.write_all(b"x").unwrap();
            println!("{}", file.metadata().unwrap().len());
        });
        assert_eq!(lines.len(), 40, "{lines:?}");
    });
}

#[test]
fn a_slow_disk_delays_flushes_and_not_writes() {
    run(0..3, |sim| {
        let host = sim.host("host", || {
            sleep(SECOND);
            let mut file = File::create("/var/file").unwrap();
            assert_eq!(seconds(|| file.write_all(b"x").unwrap()), 0);
            assert_eq!(seconds(|| file.sync_all().unwrap()), 3);
        });
        host.set_disk_latency(3 * SECOND);
        host.join();
    });
}

#[test]
fn a_connection_waits_in_the_backlog_while_its_server_has_no_descriptor() {
    run(0..3, |sim| {
        let server = sim.host("server", || {
            sleep(SECOND);
            // The first three are the standard streams.
            let listener = TcpListener::bind("0.0.0.0:80").unwrap();
            let last = File::create("/var/file").unwrap();
            sleep(2 * SECOND);
            assert_eq!(File::open("/var/file").unwrap_err().raw_os_error(), Some(libc::EMFILE));
            assert_eq!(listener.accept().unwrap_err().raw_os_error(), Some(libc::EMFILE));
            drop(last);
            assert_eq!(std::io::pipe().unwrap_err().raw_os_error(), Some(libc::EMFILE), "it needs two");
            listener.accept().unwrap().0.write_all(b"x").unwrap();
        });
        server.set_descriptor_limit(5);
        sleep(2 * SECOND);
        assert_eq!(TcpStream::connect("server:80").unwrap().read(&mut [0]).unwrap(), 1);
    });
}

#[test]
fn a_long_message_arrives_in_parts_without_any_fault() {
    run(0..3, |sim| {
        sim.host("server", echo_server);
        sleep(SECOND);
        let mut stream = TcpStream::connect("server:7").unwrap();
        let mut message = [0; 4000];
        let is_split = (0..40).any(|_| {
            stream.write_all(&message).unwrap();
            stream.read(&mut message).unwrap() < message.len()
        });
        assert!(is_split);
    });
}

#[test]
fn a_truncation_may_reach_the_disk_alone() {
    run(0..3, |sim| {
        let lines = lines_after_losses_of_power(sim, || {
            if let Ok(text) = fs::read_to_string("/var/file") {
                println!("{text:?}");
            }
            fs::write("/var/file", "old").unwrap();
            File::open("/var/file").unwrap().sync_all().unwrap();
            fs::write("/var/file", "new").unwrap();
        });
        assert_eq!(Vec::from_iter(lines), [r#""""#, r#""\0\0\0""#, r#""new""#, r#""old""#]);
    });
}

#[test]
fn a_host_that_is_paused_while_it_resolves_a_name_blocks_no_other() {
    use std::net::ToSocketAddrs;
    run(0..3, |sim| {
        let host = sim.host("host", || {
            loop {
                "host:80".to_socket_addrs().unwrap();
                std::thread::yield_now();
            }
        });
        for _ in 0..50 {
            sleep(SECOND / 10_000);
            host.pause();
            "host:80".to_socket_addrs().unwrap();
            host.resume();
        }
    });
}

#[test]
fn a_host_that_is_killed_while_it_reads_the_time_zone_blocks_no_other() {
    unsafe extern "C" {
        fn tzset();
    }
    fn read_time_zone() {
        // SAFETY: a zeroed `tm` is valid, and only one thread of a simulation runs at a time.
        unsafe {
            let mut time = std::mem::zeroed();
            tzset();
            libc::localtime_r(&0, &raw mut time);
            libc::mktime(&raw mut time);
        }
    }
    run(0..3, |sim| {
        // With this variable, libc reads the file only once.
        // SAFETY: as above.
        unsafe { std::env::remove_var("TZ") };
        let host = sim.host("host", || {
            loop {
                read_time_zone();
                std::thread::yield_now();
            }
        });
        for _ in 0..50 {
            sleep(SECOND / 2_000);
            host.kill();
            read_time_zone();
            host.power_on();
        }
    });
}

#[test]
fn no_flush_fails_after_the_faults() {
    run(0..3, |sim| {
        let host = sim.host("host", || File::open("/var")?.sync_all());
        host.join();
        sim.sleep_with(&Faults::default().only([FaultKind::Disk]), 1000 * SECOND);
        host.power_on();
        host.join();
    });
}

#[test]
fn a_full_disk_has_room_for_an_empty_file_but_not_for_a_directory() {
    run(1, |sim| {
        let host = sim.host("host", || {
            let mut file = File::create("/var/file").unwrap();
            assert_eq!(file.write(b"x").unwrap_err().kind(), ErrorKind::StorageFull);
            assert_eq!(fs::create_dir("/var/directory").unwrap_err().kind(), ErrorKind::StorageFull);
        });
        host.set_free_space(0);
        host.join();
    });
}

#[test]
fn a_seed_also_takes_the_inodes_of_a_disk() {
    run(0..3, |sim| {
        let host = sim.host("host", || {
            for number in 0..u64::MAX {
                if let Err(error) = File::create(format!("/var/{number}")) {
                    println!("{error}");
                }
                sleep(5 * SECOND);
            }
        });
        sim.sleep_with(&Faults::default().only([FaultKind::Disk]), 10_000 * SECOND);
        assert!(host.output().contains("No space left"));
    });
}
