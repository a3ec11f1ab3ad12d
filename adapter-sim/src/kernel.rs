//! Clusters on a simulated Linux, in which a plain `main` is a member, too.
//!
//! This module is frozen: it gets fixes, and no new features. New tests use [`sim_kernel::run`].
//!
//! ```
//! use std::time::Duration;
//!
//! use adapter_sim::talk::{Dest, Topic};
//! use adapter_tokio::{Error, Key, talk::member};
//!
//! const ADD: Topic<(i32, i32), i32> = Topic::new("math/add");
//!
//! // The `main` that you ship.
//! #[tokio::main(flavor = "current_thread")]
//! async fn calculator() -> Result<(), Error> {
//!     let (cluster, _) = member("orders", "alice", Key::from_bytes([1; 32])).spawn()?;
//!     cluster.serve(&ADD, 16, |(a, b), _request| async move { Ok(a + b) })?;
//!     std::future::pending().await
//! }
//!
//! adapter_sim::kernel::check(0..3, |cluster| {
//!     (cluster.name, cluster.keys) = ("orders".into(), Key::from_bytes([1; 32]).into());
//!     cluster.spawn_main("alice", calculator);
//!     cluster.spawn("bob", |cluster| async move {
//!         cluster.sleep(Duration::from_secs(5)).await;
//!         assert_eq!(cluster.ask(Dest::Any, &ADD, &(1, 2)).await?, 3);
//!         Ok(())
//!     });
//!     cluster.run_for(Duration::from_secs(10));
//! });
//! ```
//!
//! Hosts, faults, reports and limits are those of [`sim_kernel`]. All programs use the sockets, files and clocks of tokio and
//! `std` here, not [`net`](crate::net), [`fs`](crate::fs) and [`time`](crate::time). The test cannot read the state of a
//! member, so a [`Checker`](crate::Checker) needs a [`crate::Cluster`].

use std::fmt;
use std::net::SocketAddr;
use std::ops::Deref;
use std::process::Termination;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

pub use sim_kernel::{Host, Seeds, Sim};
use swim_core::{Config, Key, Keyring};
use swim_driver::{Events, Handle};
use swim_talk::{Talk, TalkConfig};

use crate::Outcome;
use crate::cluster::{KEY, NAME, PORT};

/// Runs a test with each of these seeds, on all cores, and finds the faults that a failure needs.
///
/// Each run is a process of its own, so `test` cannot change the variables around it.
///
/// # Panics
///
/// If a run fails; see [`sim_kernel::run`].
pub fn check(seeds: impl Into<Seeds>, test: impl FnOnce(&mut Cluster<'_>) + Send) {
    sim_kernel::run(seeds, |sim| {
        test(&mut Cluster {
            name: NAME.into(),
            keys: Keyring::sealed(Key::from_bytes(KEY)),
            config: Config::lan(),
            talk: TalkConfig::default(),
            zone: None,
            sim,
            members: Arc::default(),
        });
    });
}

/// Members on the hosts of a simulated Linux.
///
/// It dereferences to a [`Sim`], which has the network, and starts hosts that are not members. The fields are settings for the
/// next calls of [`spawn`](Self::spawn); a `main` has its own.
pub struct Cluster<'a> {
    /// Name of the cluster.
    pub name: String,
    /// Keys of the cluster.
    pub keys: Keyring,
    /// Settings for membership.
    pub config: Config,
    /// Settings for messages.
    pub talk: TalkConfig,
    /// Zone of the members.
    pub zone: Option<String>,
    sim: &'a Sim,
    /// Names and addresses of all members, which each one joins when it starts.
    members: Arc<Mutex<Vec<(String, SocketAddr)>>>,
}

#[allow(clippy::disallowed_methods, reason = "the kernel simulates the time of a thread that sleeps")]
impl Cluster<'_> {
    /// Starts a `main` on a new host of this name. The test fails if it panics or returns an error.
    ///
    /// The members of [`spawn`](Self::spawn) join it at port 7946.
    pub fn spawn_main<T: Termination>(
        &mut self,
        name: &str,
        main: impl Fn() -> T + Send + Sync + 'static,
    ) -> Host {
        self.add_member(name, self.sim.host(name, main))
    }

    /// Like [`spawn_main`](Self::spawn_main), but starts the program again after a failure, as [`Sim::service`] does.
    pub fn spawn_service<T: Termination>(
        &mut self,
        name: &str,
        main: impl Fn() -> T + Send + Sync + 'static,
    ) -> Host {
        self.add_member(name, self.sim.service(name, main))
    }

    /// Starts a member and its program as [`crate::Cluster::spawn`] does, with a runtime of tokio. Its events go to the log.
    pub fn spawn<F, P>(&mut self, name: &str, program: F) -> Host
    where
        F: Fn(Handle<Talk>) -> P + Send + Sync + 'static,
        P: Future<Output = Outcome>,
    {
        self.spawn_with_events(name, move |handle, mut events| {
            tokio::spawn(async move {
                while let Some(event) = events.next().await {
                    tracing::info!(target: "swim", "{event}");
                }
            });
            program(handle)
        })
    }

    /// Like [`spawn`](Self::spawn), for a program that reads its events.
    pub fn spawn_with_events<F, P>(&mut self, name: &str, program: F) -> Host
    where
        F: Fn(Handle<Talk>, Events<Talk>) -> P + Send + Sync + 'static,
        P: Future<Output = Outcome>,
    {
        let (cluster, keys, zone) = (self.name.clone(), self.keys.clone(), self.zone.clone());
        let (config, talk) = (self.config.clone(), self.talk);
        let (own_name, members) = (name.to_owned(), Arc::clone(&self.members));
        self.spawn_main(name, move || -> Outcome {
            // Each start has its own statics, so the subscriber applies to this member alone.
            tracing_subscriber::fmt().without_time().with_ansi(false).try_init()?;

            let mut member = adapter_tokio::talk::member(&cluster, &own_name, keys.clone());
            member = member.config(config.clone()).messages(talk);
            if let Some(zone) = &zone {
                member = member.zone(zone);
            }
            for (name, addr) in members.lock().unwrap_or_else(PoisonError::into_inner).iter() {
                if *name != own_name {
                    member = member.join(addr);
                }
            }
            tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
                let (handle, events) = member.spawn()?;
                // The clone keeps the member if the program drops its handle.
                program(handle.clone(), events).await?;
                drop(handle);
                // Its tasks continue, and the member needs time to leave.
                std::future::pending().await
            })
        })
    }

    fn add_member(&self, name: &str, host: Host) -> Host {
        let member = (name.to_owned(), SocketAddr::new(host.address(), PORT));
        self.members.lock().unwrap_or_else(PoisonError::into_inner).push(member);
        host
    }

    /// Cuts the power of a member.
    pub fn crash(&mut self, host: Host) {
        host.power_off();
    }

    /// Crashes a member, and starts it and its program again.
    pub fn restart(&mut self, host: Host) {
        host.power_off();
        host.power_on();
    }

    /// Runs for this time.
    pub fn run_for(&mut self, duration: Duration) {
        std::thread::sleep(duration);
    }

    /// Runs for this time with faults that the seed draws; see [`Sim::sleep_with_faults`].
    pub fn run_with_faults(&mut self, duration: Duration) {
        self.sim.sleep_with_faults(duration);
    }
}

impl Deref for Cluster<'_> {
    type Target = Sim;

    fn deref(&self) -> &Sim {
        self.sim
    }
}

impl fmt::Debug for Cluster<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("name", &self.name).finish_non_exhaustive()
    }
}
