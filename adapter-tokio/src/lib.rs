//! Makes your program a member of a cluster, without a server or a broker.
//!
//! Each member learns which others are alive, and reads the small values that they publish. With the module `talk`, members
//! also call each other, share a job queue, publish to subscribers, and elect a leader. This crate runs the member
//! as a Tokio task.
//!
//! ```no_run
//! use adapter_tokio::{Key, member};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), adapter_tokio::Error> {
//!     let (cluster, mut events) = member("orders", "alice", Key::from_file("cluster.key")?)
//!         .bind("10.0.0.1:7946").join("10.0.0.2:7946").spawn()?;
//!     cluster.set("role", "primary")?;
//!     while let Some(event) = events.next().await {
//!         println!("{event}; {} members", cluster.members().len());
//!     }
//!     Ok(())
//! }
//! ```
//!
//! `swim keygen --suite aes-256-gcm cluster.key` creates the key, which all members share. This example runs two
//! members in one program, and one reads the registers of the other:
//!
//! ```
//! use adapter_tokio::{Key, member};
//!
//! # fn main() -> Result<(), adapter_tokio::Error> {
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let key = Key::from_bytes([7; 32]);
//! let (alice, _) = member("docs", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
//! let (bob, mut events) = member("docs", "bob", key).bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;
//! alice.set("role", "primary")?;
//! while bob.get("alice", "role").is_none() {
//!     events.next().await;
//! }
//! for member in bob.members() {
//!     println!("{} at {}: {:?}", member.name, member.addr, bob.registers(member.name.as_str()));
//! }
//! # Ok(())
//! # })
//! # }
//! ```
//!
//! # Overview
//!
//! | task | items |
//! |---|---|
//! | starting a member | [`member`], [`Builder`], [`Key`], [`Error`] |
//! | identities and bans | [`Identity`], [`Ban`], [`BanOutcome`] |
//! | commands and queries | [`Handle`], [`Member`], [`MemberId`], [`Peer`], [`Name`], [`Addr`], [`State`], [`Value`] |
//! | calls, messages and key-values | [`talk`] |
//! | events and changes | [`Events`], [`Event`], [`Fact`], [`JoinFailure`], [`JoinStatus`], [`JoinError`], [`Contact`], [`Watch`], [`Roster`], [`Entry`] |
//! | tasks and timers | [`Task`], [`Elapsed`] |
//! | a port that the cluster shares with the program | [`Transport`], [`Builder::transport`](swim_driver::Builder::transport) |
//! | counters | [`Stats`], [`DropReason`], [`IoStats`] |
//! | running your own machine | [`spawn`], [`spawn_with`], [`Sockets`], [`Options`], [`Limits`], [`Node`], [`Config`], [`Local`], [`ClusterId`], [`Keyring`], [`SuiteKey`], [`Epoch`], [`epoch_now`], [`seed`], [`Instant`] |
//! | implementing a machine | [`Machine`], [`Membership`], [`SetRegisters`] |
//!
//! The manual is in `docs/` of the repository. It has a tutorial, a guide with a whole program for each task, such as a job
//! queue or a leader, and the reference of all guarantees and limits.
//!
//! All other items of the crate `swim_core` are available, too. Its `Key` is called [`SuiteKey`] here.
//!
//! # Your own machine
//!
//! [`member`] builds a [`Node`]. [`spawn`] runs one that you built, or any other [`Machine`]:
//!
//! ```
//! use std::net::SocketAddr;
//!
//! use adapter_tokio::{ClusterId, Config, Fact, Instant, Keyring, Local, Name, Node, Sockets, epoch_now, seed, spawn};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let sockets = Sockets::bind("127.0.0.1:0".parse::<SocketAddr>()?)?;
//! let local = Local {
//!     cluster: ClusterId::from_name("docs"),
//!     name: Name::new("alice")?,
//!     addr: sockets.local_addr().clone(),
//!     epoch: epoch_now(),
//! };
//! let node = Node::new(Config::lan(), local, Keyring::plain(), seed()?, Instant::ZERO)?;
//!
//! let (handle, mut events) = spawn(node, sockets);
//! handle.join(&["127.0.0.1:7946".parse::<SocketAddr>()?]);
//! while let Some(event) = events.next().await {
//!     if let Fact::HasJoined { .. } | Fact::JoinFailed { .. } = event.fact {
//!         handle.leave().await; // which also ends the events
//!     }
//! }
//! # Ok(())
//! # })
//! # }
//! ```
//!
//! # How it runs
//!
//! Each machine has one task, or a thread with [`own_thread`](swim_driver::Builder::own_thread), which repeats the five
//! steps described in `swim_driver`. [`Handle::with`] sends immediately, without passing anything to that task.
//!
//! # Features
//!
//! * `server` (default): the module `server` serves requests over Unix or UDP datagrams, with a handler for each
//!   client, typed bodies, bounded queues, file descriptors and credentials. It depends on serde, `serde_json` and
//!   postcard.
//! * `talk` (default): the module `talk` exchanges messages between members.
//! * `json`: topics whose values are encoded as JSON, for programs in other languages.
//! * `serde`: implements serde's traits for [`Config`], [`Name`] and [`MemberId`]. `Config` gains fields with releases,
//!   so it needs a format with names, such as JSON or TOML, and not postcard.
//!
//! # Time
//!
//! Deadlines use the clock of the operating system. In a runtime with paused time (`tokio::time::pause`,
//! `start_paused`), a member does not wait, and keeps a processor busy. Use the simulator for virtual time.
//!
//! # Scope
//!
//! Besides a member, this crate runs any other [`Machine`]. It does not start a runtime: [`tokio::spawn`]
//! decides on which thread a machine runs.

#[cfg(feature = "talk")]
mod deprecated;
#[cfg_attr(not(feature = "server"), allow(unreachable_pub, reason = "only the type of a client needs it"))]
mod runtime;
#[cfg(feature = "server")]
pub mod server;
#[cfg(feature = "talk")]
pub mod talk;

pub use swim_core::{
    Addr, BanOutcome, ClusterId, Config, Contact, DropReason, Entry, Epoch, Event, Fact, Instant, JoinError,
    JoinFailure, JoinStatus, Key as SuiteKey, Keyring, Local, Machine, Member, MemberId, Membership, Name,
    Node, Peer, Roster, SetRegisters, State, Stats,
};
// Hidden, because few applications need them. Releases have exported these names, so they stay; the list does not grow.
#[doc(hidden)]
#[allow(deprecated, reason = "former names stay available")]
pub use swim_core::{
    AcceptedLink, Bound, BrokenLink, CHANNEL_NAME_MAX, CHANNELS_MAX, Channel, Checked, ConfigError,
    Coordinate, Document, ENDED_PEERS, Histogram, IDENTITY, Incarnation, InvalidDocument, InvalidKey,
    InvalidName, Journal, JournalInput, KeyFingerprint, KeyId, KeyringError, LOST_PEERS, Link, Load, Lost,
    Members, MetricKind, Metrics, MissingMember, Mode, Operator, OperatorKey, Origin, PLAIN_MAX,
    REGISTER_BYTES_MAX, REGISTERS_MAX, Record, RegisterError, RestoreError, SeedList, Snapshot,
    SnapshotError, SnapshotWriter, StreamId, StreamInput, Suite, Told, Transmit, ZONE, ZONE_MAX, is_listed,
    is_reserved, read_zone,
};
#[cfg(buggify)]
#[doc(hidden)]
pub use swim_core::{SWITCHES, fired};
pub use swim_driver::{
    Ban, BindError, Change, Changes, ChannelState, DocumentFileError, Elapsed, Error, Events, Handle,
    Identity, IdentityError, InvalidEndpoint, IoStats, Key, KeyFileError, Limits, Options, Sockets,
    StateChanges, Task, Transport, UNIX_NAME_MAX, Value, Watch, WeakHandle, epoch_now, seed,
};

use std::io;

use swim_driver::{Driving, drive, drive_on_thread};

use crate::runtime::Tokio;

/// Configures a member; see [`member`].
pub type Builder = swim_driver::Builder<(Handle, Events)>;

/// Configures a member of `cluster`. Its `name` must be unique. All members share the key of the cluster.
///
/// `keys` is a [`Key`] or a [`Keyring`]. With [`Keyring::plain`], anyone who can send to a member can forge messages.
pub fn member(cluster: &str, name: &str, keys: impl Into<Keyring>) -> Builder {
    Builder::new(cluster, name, keys, run)
}

/// Drives the machine of a builder.
fn run<M>(handle: Handle<M>, events: Events<M>, driving: Driving<M>) -> io::Result<(Handle<M>, Events<M>)>
where
    M: Machine<Event: Send> + Send + 'static,
{
    // Without this check, `drive` would panic.
    if tokio::runtime::Handle::try_current().is_err() {
        return Err(io::Error::other("call spawn within a runtime of tokio, as in an async fn"));
    }
    if driving.has_own_thread() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        drive_on_thread::<Tokio, _>(driving, move |driver| runtime.block_on(driver))?;
    } else {
        drive::<Tokio, _>(driving);
    }
    Ok((handle, events))
}

/// Runs `machine` on `sockets` with the default [`Options`]. Call it within a runtime that has IO and time enabled.
///
/// Its clock starts now, at [`Instant::ZERO`](swim_core::Instant::ZERO), so create the machine with that time.
pub fn spawn<M>(machine: M, sockets: Sockets) -> (Handle<M>, Events<M>)
where
    M: Machine<Event: Send> + Send + 'static,
{
    spawn_with(machine, sockets, Options::default())
}

/// Like [`spawn`], with other [`Options`].
pub fn spawn_with<M>(machine: M, sockets: Sockets, options: Options<M>) -> (Handle<M>, Events<M>)
where
    M: Machine<Event: Send> + Send + 'static,
{
    let (handle, events, driving) = swim_driver::start(machine, sockets, options);
    drive::<Tokio, _>(driving);
    (handle, events)
}

/// Compiles the programs in the documents, and runs those that need no other host.
#[cfg(all(doctest, feature = "server", feature = "talk"))]
mod documents {
    #[doc = include_str!("../../README.md")]
    struct Readme;
    #[doc = include_str!("../../docs/members.md")]
    struct Guide;
    #[doc = include_str!("../../docs/migrating.md")]
    struct Migrating;
    #[doc = include_str!("../../docs/simulator.md")]
    struct Simulator;
}
