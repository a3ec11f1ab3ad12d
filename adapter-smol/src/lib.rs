//! Cluster membership and messaging for your application, without a server or a broker.
//!
//! Members discover each other, detect failures with SWIM, and gossip small key-value pairs, called *registers* or
//! *tags*. The [`talk`] module adds RPC, job queues, publish-subscribe, locks and leader election. This crate runs a
//! member as a smol task.
//!
//! # Example
//!
//! This application joins the cluster `orders` as the member `alice`, sets a register, and prints each membership
//! event.
//!
//! ```no_run
//! use adapter_smol::{Key, member};
//!
//! fn main() -> Result<(), adapter_smol::Error> {
//!     smol::block_on(run())
//! }
//!
//! async fn run() -> Result<(), adapter_smol::Error> {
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
//! All members share one key. Create it with `swim keygen --suite aes-256-gcm cluster.key`. The first member needs no
//! `join`. A member leaves the cluster when its last [`Handle`] is dropped. The process does not wait for that, so await
//! [`leave`](Handle::leave) before `main` returns.
//!
//! The next example runs two members in one process, and one reads a register of the other:
//!
//! ```
//! use adapter_smol::{Key, member};
//!
//! # fn main() -> Result<(), adapter_smol::Error> {
//! # smol::block_on(async {
//! let key = Key::from_bytes([7; 32]);
//! let (alice, _) = member("docs", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
//! let (bob, mut events) = member("docs", "bob", key)
//!     .bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;
//! alice.set("role", "primary")?;
//! while bob.get("alice", "role").is_none() {
//!     events.next().await;
//! }
//! for member in bob.members() {
//!     let registers = bob.registers(member.name.as_str());
//!     println!("{} at {}: {registers:?}", member.name, member.addr);
//! }
//! # Ok(())
//! # })
//! # }
//! ```
//!
//! # Overview
//!
//! | task | start with |
//! |---|---|
//! | start a member | [`member`], [`Builder`], [`Key`], [`Error`] |
//! | list members, set and read registers, leave | [`Handle`], [`Peer`], [`Value`] |
//! | react to membership changes | [`Events`], [`Event`], [`Fact`], [`Watch`], [`Roster`] |
//! | call, publish, share key-values, elect a leader | [`talk`], and the methods of [`Handle<Talk>`](Handle#publish-and-subscribe) |
//! | check the connection to the cluster | [`Handle::joined`], [`JoinError`], [`Contact`] |
//! | authenticate and ban members | [`Identity`], [`Ban`] |
//! | monitor a member | [`Handle::metrics`], [`Stats`], [`IoStats`] |
//! | share a port with the application | [`Transport`] |
//! | run a custom state machine | [`spawn`], [`Machine`], [`Node`], [`Sockets`], [`Options`] |
//!
//! The manual is in the `docs/` directory of the repository. It has a tutorial, a guide with a complete application for
//! each task, and the reference of all guarantees and limits.
//!
//! # Logging
//!
//! Warnings, such as a seed name that does not resolve, are logged with [`tracing`](https://docs.rs/tracing). **They
//! are not printed unless you install a subscriber.** Add the `tracing-subscriber` crate, and start `main` with this
//! line:
//!
//! ```text
//! tracing_subscriber::fmt().with_writer(std::io::stderr).init();
//! ```
//!
//! # Features
//!
//! | feature | default | adds |
//! |---|---|---|
//! | `talk` | on | the [`talk`] module: messaging between members |
//! | `server` | on | the `server` module: a request server on Unix or UDP datagrams, independent of the cluster |
//! | `ring` | off | faster encryption, with the `ring` crate; needs a C compiler |
//! | `json` | off | topics encoded as JSON, for applications in other languages |
//! | `serde` | off | `Serialize` and `Deserialize` for [`Config`], [`Name`] and [`MemberId`]; `Serialize` for [`Event`], [`Peer`] and [`Entry`] |
//!
//! New releases add fields to `Config`, so serialize it in a self-describing format, such as JSON or TOML.
//!
//! # Runtime
//!
//! The member is one task on smol's global executor. If your tasks block or compute for long, give it a thread with
//! [`own_thread`](swim_driver::Builder::own_thread), so that it still responds to probes.
//!
//! # Custom state machines
//!
//! Most applications do not need this. [`member`] builds and runs a [`Node`], the sans-IO state machine of the protocol.
//! [`spawn`] runs a node that you built yourself, or any other [`Machine`]:
//!
//! ```
//! use std::net::SocketAddr;
//!
//! use adapter_smol::{ClusterId, Config, Fact, Instant, Keyring, Local, Name, Node};
//! use adapter_smol::{Sockets, epoch_now, seed, spawn};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # smol::block_on(async {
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
//!         handle.leave().await; // This also ends the loop.
//!     }
//! }
//! # Ok(())
//! # })
//! # }
//! ```
//!
//! [`Handle::with`] calls the machine and sends its output immediately, on the calling thread. The `swim_driver` crate
//! describes the loop that drives it.
//!
//! This crate also re-exports the items of `swim_core` that are not listed below. `swim_core::Key` is called
//! [`SuiteKey`] here.

#[cfg_attr(not(feature = "server"), allow(unreachable_pub, reason = "only the type of a client needs it"))]
mod runtime;
#[cfg(feature = "server")]
pub mod server;
#[cfg(feature = "talk")]
pub mod talk;

// For `adapter-tokio`: on Windows, tokio watches only its own types of sockets.
#[cfg(windows)]
#[doc(hidden)]
pub use runtime::Watched;
pub use swim_core::{
    Addr, BanOutcome, ClusterId, Config, Contact, DropReason, Entry, Epoch, Event, Fact, Instant, JoinError,
    JoinFailure, JoinStatus, Key as SuiteKey, Keyring, Local, Machine, Member, MemberId, Membership, Name,
    Node, Peer, Roster, SetRegisters, State, Stats,
};
// Hidden, because few applications need them. Releases have exported these names, so they stay; the list does not grow.
#[doc(hidden)]
pub use swim_core::{
    Bound, CHANNEL_NAME_MAX, CHANNELS_MAX, Channel, Checked, ConfigError, Coordinate, Document, Histogram,
    IDENTITY, Incarnation, InvalidDocument, InvalidKey, InvalidName, KeyFingerprint, KeyId, KeyringError,
    Load, Lost, Members, MetricKind, Metrics, MissingMember, Mode, Operator, OperatorKey, Origin, PLAIN_MAX,
    REGISTER_BYTES_MAX, REGISTERS_MAX, Record, RegisterError, RestoreError, SeedList, Snapshot,
    SnapshotError, SnapshotWriter, StreamId, StreamInput, Suite, Transmit, ZONE, ZONE_MAX, is_reserved,
    read_zone,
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

use crate::runtime::Smol;

/// Configures a member. [`member`] creates it, and [`spawn`](swim_driver::Builder::spawn) starts the member.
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
    if driving.has_own_thread() {
        drive_on_thread::<Smol, _>(driving, smol::block_on)?;
    } else {
        drive::<Smol, _>(driving);
    }
    Ok((handle, events))
}

/// Runs `machine` on `sockets` with the default [`Options`].
///
/// Its clock starts now, at [`Instant::ZERO`](swim_core::Instant::ZERO), so create the machine with that time.
#[must_use = "dropping the handle stops the machine"]
pub fn spawn<M>(machine: M, sockets: Sockets) -> (Handle<M>, Events<M>)
where
    M: Machine<Event: Send> + Send + 'static,
{
    spawn_with(machine, sockets, Options::default())
}

/// Like [`spawn`], with other [`Options`].
#[must_use = "dropping the handle stops the machine"]
pub fn spawn_with<M>(machine: M, sockets: Sockets, options: Options<M>) -> (Handle<M>, Events<M>)
where
    M: Machine<Event: Send> + Send + 'static,
{
    let (handle, events, driving) = swim_driver::start(machine, sockets, options);
    drive::<Smol, _>(driving);
    (handle, events)
}
