//! Runs the async programs of a cluster on virtual time, under faults.
//!
//! A program is a function that gets the same [`Handle`] as with `adapter-tokio` and `adapter-smol`, and runs unchanged. A
//! simulated minute takes milliseconds, and a seed repeats its run.
//!
//! ```
//! use std::time::Duration;
//!
//! use adapter_sim::talk::{Dest, Topic};
//! use adapter_sim::{Cluster, Error};
//!
//! const ADD: Topic<(i32, i32), i32> = Topic::new("math/add");
//!
//! let mut cluster = Cluster::new(7);
//! let alice = cluster.spawn("alice", |cluster| async move {
//!     cluster.serve(&ADD, 16, |(a, b), _request| async move { Ok(a + b) })?;
//!     std::future::pending().await
//! });
//! cluster.spawn("bob", |cluster| async move {
//!     cluster.sleep(Duration::from_secs(20)).await; // meanwhile alice restarts
//!     assert_eq!(cluster.ask(Dest::Any, &ADD, &(1, 2)).await?, 3);
//!     Ok(())
//! });
//! cluster.run_for(Duration::from_secs(5));
//! cluster.restart(alice);
//! cluster.run_for(Duration::from_secs(60));
//! ```
//!
//! [`check`] runs a test with many seeds, and finds the faults that a failure needs. On Linux, the feature and module `kernel`
//! run a plain `main` as a member, too.
//!
//! # Tasks
//!
//! A woken task runs a microsecond later, and the seed decides the order. Time stands still while a task runs. One that never
//! waits is reported after ten seconds, and ends the test after a minute. An error that a program returns, and a panic of any of
//! its tasks, ends the run.
//!
//! The order of a `HashMap`, `rand`, `std::time::Instant` and threads differ from run to run: [`check`] shows the first call that
//! does. So does the header `Date` of HTTP/2, unless the program sets it. `tokio::time::advance` ends the run: call
//! `tokio::time::sleep`, which takes no real time.
//!
//! # Differences from a real member
//!
//! A simulated member has the settings of one from `member().spawn()`. It also watches other processes, reports packet loss, and has
//! the milliseconds since 1970 as its epoch. The simulation begins on 1 January 2026. Fields of [`Cluster`] remove these differences:
//!
//! | by default | as in production |
//! |---|---|
//! | the seeds are all members that were spawned before a start | [`seeds`](Cluster::seeds), [`start_after`](Cluster::start_after) |
//! | a process is as young as the run | [`uptime`](Cluster::uptime) |
//! | a restart forgets peers and state channels | [`state_file`](Cluster::state_file) |
//! | tasks outlive the program, and keep its member running | [`exits`](Cluster::exits) |
//! | connections have no send buffer, which slows down distant members, and a crash resets them | [`Kernel::Linux`] |
//!
//! These remain:
//!
//! * Tasks take no time, and a panic in a handler ends the run instead of refusing the request.
//! * [`Handle::now`] counts from the start of the run in all members, and not from the start of each process.
//! * The epoch rises at each restart, even if the wall clock was set back. Real members need a state file for that.
//! * All members have one key. They have no identities, and no initial registers except the zone.
//! * A member keeps its address, and resolves no host names.
//! * Voters of locks have no file, faults of the disk spare the state file, and no host is suspended.
//! * There is no driver. So each message is written at once instead of in a batch, the number of connections is limited only by
//!   `max_links`, and the driver's counters are 0.
//! * A member does not log why it has ended or that it is lossy, and its metrics lack the name of the cluster.
//! * At the end of its process, a member releases its locks, and waits for its messages as long as [`Handle::leave`] does. Real
//!   adapters may do less, so await `leave` there.
//!
//! # Sockets, files and clocks
//!
//! [`net`], [`fs`] and [`time`] replace those of tokio and `std`. [`Cluster::tokio`] adds a runtime of tokio. Without it
//! `tokio::time` and `tokio::spawn` panic, and the text names the method of the handle to use. Channels and locks of
//! `tokio::sync`, `join!` and `select!` with `biased` work.
//!
//! These three modules, the tokio runtime and the module `kernel` are frozen: they get fixes, and no new features. New tests on
//! Linux use `sim_kernel::run`.
//!
//! | with a runtime | in the simulator |
//! |---|---|
//! | `tokio::net`, `tokio::process`, `tokio::signal` | use `adapter_sim::net` in place of `tokio::net`, and no processes or signals |
//! | `block_on` | await in place of `block_on`: the member has a runtime |
//! | `Runtime::new` | make no runtime: the member has one |
//! | `block_in_place` | call `spawn_blocking` in place of `block_in_place` |
//! | `std::fs`, `std::net`, `tokio::fs` | use the real computer, which faults do not affect |
//!
//! A task with its own `tracing` subscriber ends the run when its timer expires, and so does a blocking job that waits for a task,
//! as in `blocking_send`. `sim-kernel` runs both.

mod check;
mod cluster;
mod faults;
pub mod fs;
mod host;
#[cfg(all(feature = "kernel", target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]
pub mod kernel;
pub mod net;
mod program;
mod report;
#[cfg_attr(not(all(feature = "tokio", tokio_unstable)), path = "no_runtime.rs")]
mod runtime;
mod tasks;
pub mod time;

pub use check::{Failure, check, search, sweep};
pub use cluster::{Cluster, Outcome};
pub use program::Program;
pub use sim::{
    Broken, Checker, Flush, Kernel, Link, Machines, Network, NodeId, Rng, Seed, Step, TraceHash, Verdict,
    Violation,
};
pub use swim_driver::exports::{asynchronous::*, root::*};
#[doc(inline)]
pub use swim_driver::exports::{error, machine, status, stream};

/// Messages between members, as in the other adapters.
pub mod talk {
    pub use swim_driver::exports::{asynchronous_talk::*, talk::*};
}
