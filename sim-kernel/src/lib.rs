//! Runs ordinary programs in a test on a simulated Linux: virtual time, a network of hosts, disks, and faults.
//!
//! A program is what you ship: a `main` with std, tokio or a C library. It needs no feature, no flag and no other types. An
//! hour passes in milliseconds, and a seed repeats a run exactly.
//!
//! This crate is frozen: it gets fixes, and no new features.
//!
//! ```
//! use std::io::{Read, Write};
//! use std::net::{TcpListener, TcpStream};
//! use std::thread::sleep;
//! use std::time::Duration;
//!
//! fn server() -> std::io::Result<()> {
//!     let listener = TcpListener::bind("0.0.0.0:80")?;
//!     loop {
//!         listener.accept()?.0.write_all(b"hello")?;
//!     }
//! }
//!
//! // In a `#[test]`. Twenty seeds are twenty orders of what happens at once.
//! sim_kernel::run(0..20, |sim| {
//!     let server = sim.host("server", server);
//!     sleep(Duration::from_secs(1));
//!
//!     let mut greeting = String::new();
//!     TcpStream::connect("server:80").unwrap().read_to_string(&mut greeting).unwrap();
//!     assert_eq!(greeting, "hello");
//!
//!     server.power_off();
//!     assert!(TcpStream::connect("server:80").is_err()); // after the two minutes that Linux tries
//! });
//! ```
//!
//! The README has an example with a disk. In the repository, `tests/it/bugs` shows the kinds of bugs that seeds find, and `programs`
//! tests axum, reqwest, mini-redis, tonic and `SQLite`.
//!
//! # Hosts
//!
//! Each [`Host`] has a name, which the others resolve, an address, a `machine-id` and a disk. It finds the files of your machine and changes
//! copies of them; `/tmp` and `/run` are empty at first. Four processors, a fixed date and the seed's randomness give the same
//! run on every machine. Of the machine's devices it can open only `null`, `zero`, `full` and `(u)random`. The test itself is a
//! host, too.
//!
//! A [`HostBuilder`] gives a host arguments, environment variables, files and further names. Resolvers that bypass libc find a
//! name server in `/etc/resolv.conf`, which answers over UDP and is not subject to faults.
//!
//! Each start of a program has its own statics and environment, as a process has. Programs and test share what the closures capture.
//!
//! # Faults
//!
//! They are those of Linux, which tells programs late or never:
//!
//! | | what a program notices |
//! |---|---|
//! | [`Host::power_off`] | peers get no reset: reads block, and writes time out after 15 minutes; unflushed data is lost, wholly or in part |
//! | [`Host::stop`] | the signal `SIGTERM`, as from `systemctl stop`; without a handler the program ends |
//! | [`Sim::cut`] | silence until [`Sim::mend`]; then connections continue |
//! | [`Sim::set_latency`], [`Sim::set_loss`] | streams are slower; datagrams are lost or overtake each other |
//! | [`Host::kill`] | its connections are closed or reset; files are as it wrote them |
//! | [`Host::pause`] | it misses time, without knowing; others get no answer until [`Host::resume`] |
//! | [`Host::fail_next_flush`] | `fsync` fails once, and its data never reaches the disk |
//! | [`Host::set_free_space`] | a write is cut short, the next one fails |
//! | [`Host::set_disk_latency`] | `fsync` is slow |
//! | [`Host::set_descriptor_limit`] | `open` and `accept` fail with `EMFILE` |
//! | [`Host::shift_clock`] | the date jumps, an `Instant` does not |
//!
//! [`Sim::sleep_with_faults`] lets the seed choose among these, aims crashes at disk operations, and adds duplicates, partial reads
//! and writes, one-way failures and drift. [`Sim::sleep_with`] takes a selection.
//! [`HostBuilder::restart_on_error`] restarts a program that fails.
//!
//! # When a run fails
//!
//! A panic in any thread or task of a host fails the run, whatever its hook does, unless the test calls [`Sim::allow_panics`]. So
//! does an abort, and an error of `main`. With [`HostBuilder::restart_on_error`], errors fail it only if they do not stop after the
//! faults, and `allow_panics` turns a panic or an abort that terminates the program into such an error. Other crashes, such as
//! `SIGSEGV`, still fail the run. A program that hangs does not, so check after the faults that it still works.
//!
//! A *crash loop* is at least five errors, each less than a minute after the previous one. It fails the run if it lasts for two minutes
//! after the faults. If a program has failed within 10 s of its last start, the simulator waits to see whether it recovers: up to one
//! minute before [`Sim::sleep_with_faults`] returns, and another at the end of the run. In between, the test can add a host that the
//! failing one needs. A slower loop is found only if the test itself runs long enough. Once the test has injected a fault itself, as
//! with [`Sim::cut`] or [`Host::power_off`], a crash loop may be intended. The simulator then does not wait, and only prints a warning.
//!
//! The test leaves out each fault of the seed that the failure does not need. It prints what remains as one timeline: the output of
//! all hosts, their requests and the faults. A page in the folder for temporary files has a column for each host.
//!
//! `SIM_SEED=6 cargo test NAME` plays that seed alone, and prints its timeline also if it passes. An added `println!` does not
//! change a run. [`failing_seeds`] shows how rare a failure is. If another run of a seed differs, the failure names no faults, but the first
//! line of code that sends something else. A deadlock, a thread that never yields, and a system call that is
//! refused end the run with the line of code, and so does a packet to an address outside. No call reaches a real network: a
//! filter of the kernel (`seccomp`) returns all of them, also those of C libraries. [`run_twice`] shows whether a program is
//! deterministic.
//!
//! A run is a child process whose system calls raise `SIGSYS`. To debug one, with the test program that `cargo test` names:
//!
//! ```sh
//! SIM_SEED=6 gdb -ex 'set follow-fork-mode child' -ex 'handle SIGSYS SIGSEGV nostop noprint pass' --args PROGRAM NAME
//! ```
//!
//! # System calls
//!
//! Each system call and socket option has a class, which `src/class.rs` lists:
//!
//! | class | examples | effect |
//! |---|---|---|
//! | simulated | files, locks, sockets, `epoll`, `inotify`, futexes, signals | as on Linux |
//! | harmless | `mlock`, `setpriority`, `TCP_NODELAY` | succeeds, and changes nothing |
//! | absent | `io_uring`, `signalfd`, `pidfd_open`, segmentation offload | fails as on an old kernel, so libraries fall back |
//! | refused | `fork`, `mount`, `setitimer` | ends the run with a reason |
//!
//! [`Sim::answer_call`] answers a call of the last three classes.
//!
//! # Limits
//!
//! * Hosts share the statics of shared libraries (`.so`). What a closure shares between them needs
//!   std's locks and channels: `parking_lot`, on which tokio may wait, cannot wake a thread of another host.
//! * A host starts in the test's current directory, but with an empty `/tmp`, `/var/tmp` and `/run`. If your project is below one of
//!   them, that directory is missing and relative paths fail, so use absolute paths.
//! * Seeds exhaust the descriptors only of a process that has run for a second. To test a start without descriptors, use
//!   [`Host::set_descriptor_limit`].
//! * The global allocator must be that of libc, or wrap it. mimalloc and jemalloc are refused.
//! * Threads switch only at system calls and when they read the clock, so a race between two uncontended locks or atomics is not found.
//!   A spin loop also yields, after some milliseconds of real time, unless it counts or a debugger is attached. An optimised loop
//!   that counts in memory may yield, too, and then has another count in each run of a seed: let it sleep or yield.
//! * Reading the clock draws from the seed, so an added log line with a timestamp can change which seeds fail.
//! * Directories are flushed as on ext4, which promises more than `fsync(2)`. Changes of names reach the disk in order, flushing any
//!   directory saves them all, and flushing a new file saves its name. So a flush of the wrong directory is not detected.
//! * Hosts share the locks of libc. If a host is killed inside a function such as `getpwuid`, the next caller can deadlock. Name
//!   resolution and time zones are safe.
//! * `/dev/stdout` and `/dev/stderr` always lead to the output of the host. `/dev/fd` and `/proc/self/fd` do not show its descriptors.
//! * A program cannot start another one.
//! * Random numbers of the processor (`rdrand`) do not follow the seed. aws-lc-rs uses them, ring does not.
//! * The clock of the processor (`rdtsc`) is virtual in programs, and real in the test itself.
//! * Code that reads the clock from the vDSO without libc, as `rustix::time` does, gets the real time. Use `std::time` in tests.
//! * The figures in `/proc` about processors, memory and load are constant. `inotify` does not report opening and reading.
//! * It needs Linux with glibc on x86-64. Elsewhere the crate is empty.
#![cfg(all(target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]

mod address;
mod builder;
mod calls;
mod class;
mod clock;
mod counter;
mod crash;
mod data;
mod descriptor;
mod disk;
mod environment;
mod epoll;
mod faults;
mod file;
mod gate;
mod host;
mod inotify;
mod kernel;
mod lock;
mod names;
mod network;
mod options;
mod panic;
mod pipe;
mod process;
mod procfs;
mod random;
mod replay;
mod report;
mod run;
mod signal;
mod sim;
mod socket;
mod spin;
mod tcp;
mod thread;
mod timeline;
mod tsc;
mod udp;
mod unix;
mod verdict;

pub use builder::HostBuilder;
pub use faults::{FaultKind, Faults};
pub use run::{Seeds, failing_seeds, run, run_twice};
pub use sim::{Host, Sim};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
