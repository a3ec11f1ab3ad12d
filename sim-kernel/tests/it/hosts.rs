//! One `main` on several hosts, each with its own configuration.

use std::fs::{File, Permissions, TryLockError};
use std::io::{Read, Seek, SeekFrom, Write};
use std::net::{SocketAddr, ToSocketAddrs, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;
use std::{env, fs};

use sim_kernel::run;

use crate::failures::failure;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn each_host_has_its_own_arguments_environment_files_and_name() {
    fn node() -> std::io::Result<()> {
        assert!(env::var("COPY").is_err(), "neither another host nor an earlier start has set it here");
        // SAFETY: the program has one thread.
        unsafe { env::set_var("COPY", env::var("NODE_ID").unwrap()) };
        sleep(SECOND);
        let config = fs::read_to_string(env::args().nth(1).unwrap())?;
        print!("{} {config} {}", env::var("COPY").unwrap(), fs::read_to_string("/etc/hostname")?);
        Ok(())
    }
    run(0..3, |sim| {
        let hosts = [("a", "1"), ("b", "2")].map(|(name, id)| {
            let path = format!("/etc/shop/{id}/config");
            sim.build_host(name).args([&path]).env("NODE_ID", id).file(path, name.repeat(2)).start(node)
        });
        sleep(2 * SECOND);
        hosts[1].power_off();
        hosts[1].power_on();
        hosts[1].join();
        assert_eq!(hosts.map(|host| host.output()), ["1 aa a\n", "2 bb b\n2 bb b\n"]);
        assert!(env::var("NODE_ID").is_err());
    });
}

#[test]
fn a_shared_alias_resolves_to_all_its_hosts_through_libc_and_dns() {
    run(0..3, |sim| {
        for name in ["a", "b"] {
            sim.build_host(name).alias("db.internal").start(|| ());
        }
        assert_eq!("db.internal:80".to_socket_addrs().unwrap().filter(SocketAddr::is_ipv4).count(), 2);

        let config = fs::read_to_string("/etc/resolv.conf").unwrap();
        let socket = UdpSocket::bind("0.0.0.0:0").unwrap();
        socket.connect((config.trim().strip_prefix("nameserver ").unwrap(), 53)).unwrap();
        let ask = |name: &[u8]| {
            socket.send(&[b"id\x01\0\0\x01\0\0\0\0\0\0", name, b"\0\0\x01\0\x01"].concat()).unwrap();
            let mut response = [0; 512];
            let length = socket.recv(&mut response).unwrap();
            response[..length].to_vec()
        };
        socket.send(b"malformed").unwrap();
        let response = ask(b"\x02DB\x08internal");
        assert!(response.starts_with(b"id\x85\x80\0\x01\0\x02") && response.ends_with(&[4, 10, 0, 0, 2]));
        assert!(ask(b"\x07missing").starts_with(b"id\x85\x83\0\x01\0\0"));
    });
}

#[test]
fn a_host_that_restarts_on_errors_still_fails_the_test_with_a_panic() {
    let message = failure(|sim| {
        sim.build_host("server").restart_on_error().start(|| {
            assert!(!fs::exists("/var/started").unwrap(), "second start");
            fs::write("/var/started", "").unwrap();
            Err::<(), _>("first start")
        });
        sleep(2 * SECOND);
    });
    assert!(message.contains("the program panicked on host server: second start"), "{message}");
}

#[test]
fn a_file_in_place_of_a_directory_is_refused() {
    let message = failure(|sim| sim.build_host("server").file("/etc", "").start(|| ()).join());
    assert!(message.contains("cannot create /etc: Is a directory"), "{message}");
}

#[test]
fn proc_describes_the_host_and_not_the_machine() {
    sim_kernel::run(1, |sim| {
        let program = || {
            let read = |path| std::fs::read_to_string(path).unwrap();
            let names = std::fs::read_dir("/proc").unwrap().map(|entry| entry.unwrap().file_name());
            let processes: Vec<u32> = names.filter_map(|name| name.to_str()?.parse().ok()).collect();
            assert_eq!(processes, [std::process::id()]);
            assert!(read("/proc/self/stat").starts_with(&format!("{} ", std::process::id())));
            assert_eq!(read("/proc/self/stat").split(' ').count(), 52);
            assert!(read("/proc/meminfo").starts_with("MemTotal: 16777216 kB\n"));
            assert_eq!(read("/proc/cpuinfo").matches("processor").count(), 4);
            // SAFETY: no pointers.
            assert_eq!(unsafe { libc::sysconf(libc::_SC_NPROCESSORS_ONLN) }, 4);
            // A host does not find this file if the tests were built below /tmp.
            assert!(std::env::current_exe().unwrap().is_absolute());
        };
        sim.host("a", program).join();
    });
}

#[test]
fn the_time_stamp_counter_of_a_program_follows_virtual_time() {
    sim_kernel::run_twice(1, |sim| {
        let program = || {
            // SAFETY: each processor has this instruction.
            let read = || unsafe { core::arch::x86_64::_rdtsc() };
            let start = read();
            std::thread::sleep(std::time::Duration::from_secs(100));
            let cycles = std::thread::spawn(read).join().unwrap() - start;
            println!("{cycles}");
            assert_eq!(cycles / 1_000_000_000, 100);
        };
        sim.host("a", program).join();
    });
}

#[test]
fn each_start_begins_in_the_directory_of_the_test() {
    run(1, |sim| {
        let first = env::current_dir().unwrap();
        let host = sim.host("a", move || {
            assert_eq!(env::current_dir().unwrap(), first);
            env::set_current_dir("/var")
        });
        host.join();
        host.power_on();
        host.join();
    });
}

#[test]
fn a_file_of_the_machine_behaves_like_any_other() {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR"));
    let [written, private] = ["written", "private"].map(|name| folder.join(format!("fixture-{name}")));
    let create = || {
        fs::create_dir_all(folder).unwrap();
        for path in [&written, &private] {
            fs::write(path, "fixture").unwrap();
        }
    };
    create();
    run(1, |_| {
        // A run does not see a build directory below `/tmp`.
        if !written.exists() {
            create();
        }
        let mut reader = File::open(&written).unwrap();
        reader.read_exact(&mut [0; 3]).unwrap();
        reader.lock_shared().unwrap();
        let mut writer = File::options().write(true).open(&written).unwrap();
        assert_eq!(writer.seek(SeekFrom::End(0)).unwrap(), 7);
        assert!(matches!(writer.try_lock(), Err(TryLockError::WouldBlock)));
        writer.write_all(b"s").unwrap();
        assert_eq!(std::io::read_to_string(reader).unwrap(), "tures");

        File::open(&private).unwrap().set_permissions(Permissions::from_mode(0o400)).unwrap();
        assert_eq!(fs::metadata(&private).unwrap().permissions().mode() & 0o777, 0o400);
    });
    assert_eq!(fs::read(&written).unwrap(), b"fixture");
    assert!(!fs::metadata(&private).unwrap().permissions().readonly());
}

#[test]
fn the_standard_streams_have_their_names() {
    run(1, |sim| {
        let host = sim.host("a", || {
            assert_eq!(fs::read("/dev/stdin")?, b"");
            fs::write("/dev/stdout", "out\n")?;
            File::options().append(true).open("/dev/stderr")?.write_all(b"error\n")
        });
        host.join();
        assert_eq!(host.output(), "out\nerror\n");
    });
}

#[test]
fn each_host_has_its_own_machine_id() {
    run(1, |sim| {
        let program = || fs::read_to_string("/etc/machine-id").map(|id| print!("{id}"));
        let [a, b] = ["a", "b"].map(|name| sim.host(name, program));
        sleep(SECOND);
        let id = a.output();
        assert!(id.len() == 33 && u128::from_str_radix(id.trim(), 16).is_ok(), "{id}");
        assert_ne!(id, b.output());
        a.power_off();
        a.power_on();
        a.join();
        assert_eq!(a.output(), id.repeat(2));
    });
}
