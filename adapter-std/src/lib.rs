//! Cluster membership and messaging for your application, without a server or a broker.
//!
//! Members discover each other, detect failures with SWIM, and gossip small key-value pairs, called *registers* or
//! *tags*. The [`talk`] module adds RPC, job queues, publish-subscribe, locks and leader election. This crate runs a
//! member on its own thread, with blocking methods and no async runtime.
//!
//! # Example
//!
//! This application joins the cluster `orders` as the member `alice`, sets a register, and prints each membership
//! event.
//!
//! ```no_run
//! use adapter_std::{Key, member};
//!
//! fn main() -> Result<(), adapter_std::Error> {
//!     let (cluster, events) = member("orders", "alice", Key::from_file("cluster.key")?)
//!         .bind("10.0.0.1:7946").join("10.0.0.2:7946").spawn()?;
//!     cluster.set("role", "primary")?;
//!     for event in events {
//!         println!("{event}; {} members", cluster.members().len());
//!     }
//!     Ok(())
//! }
//! ```
//!
//! All members share one key. Create it with `swim keygen --suite aes-256-gcm cluster.key`. The first member needs no
//! `join`. A member leaves the cluster when its last [`Handle`] is dropped.
//!
//! The next example runs two members in one process, and one reads a register of the other:
//!
//! ```
//! use adapter_std::{Key, member};
//!
//! # fn main() -> Result<(), adapter_std::Error> {
//! let key = Key::from_bytes([7; 32]);
//! let (alice, _) = member("docs", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
//! let (bob, mut events) = member("docs", "bob", key)
//!     .bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;
//! alice.set("role", "primary")?;
//! while bob.get("alice", "role").is_none() {
//!     events.next();
//! }
//! for member in bob.members() {
//!     let registers = bob.registers(member.name.as_str());
//!     println!("{} at {}: {registers:?}", member.name, member.addr);
//! }
//! # Ok(())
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
//! # Threads
//!
//! The member runs on one thread, which waits in `poll(2)`. In an async application, use `adapter_tokio` or
//! `adapter_smol` instead.
//!
//! # Identities
//!
//! Members with identities authenticate each other, and a compromised one can be banned. `swim keygen` creates the
//! files for [`Identity::from_file`], and `swim ban` creates the files for [`Ban::from_file`]. An application can
//! also sign them:
//!
//! ```
//! use adapter_std::{BanOutcome, Key, Name, OperatorKey, member};
//!
//! # fn main() -> Result<(), adapter_std::Error> {
//! // Use a random secret, and the current time in milliseconds since 1970.
//! // Keep this key off the hosts of the cluster.
//! let operator = OperatorKey::new([1; 32], 1_800_000_000_000);
//! let alice = operator.identity(Name::new("alice")?, [2; 32], 1_800_000_001_000);
//!
//! let key = Key::from_bytes([7; 32]);
//! let (cluster, _) = member("docs", "alice", key)
//!     .identity(alice).require_identities().bind("127.0.0.1:0").spawn()?;
//! let ban = operator.ban(Name::new("bob")?, 1_800_000_002_000);
//! assert_eq!(cluster.ban(&ban), BanOutcome::ShutOut);
//! # Ok(())
//! # }
//! ```
//!
//! # Custom state machines
//!
//! Most applications do not need this. [`member`] builds and runs a [`Node`], the sans-IO state machine of the protocol.
//! [`spawn`] runs a node that you built yourself, or any other [`Machine`]:
//!
//! ```
//! use std::net::SocketAddr;
//! use std::time::Duration;
//!
//! use adapter_std::{ClusterId, Config, Fact, Instant, Keyring, Local, Name, Node};
//! use adapter_std::{Sockets, epoch_now, seed, spawn};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let sockets = Sockets::bind("127.0.0.1:0".parse::<SocketAddr>()?)?;
//! let local = Local {
//!     cluster: ClusterId::from_name("docs"),
//!     name: Name::new("alice")?,
//!     addr: sockets.local_addr().clone(),
//!     epoch: epoch_now(),
//! };
//! let node = Node::new(Config::lan(), local, Keyring::plain(), seed()?, Instant::ZERO)?;
//!
//! let (handle, events) = spawn(node, sockets)?;
//! handle.join(&["127.0.0.1:7946".parse::<SocketAddr>()?]);
//! for event in events {
//!     if let Fact::HasJoined { .. } | Fact::JoinFailed { .. } = event.fact {
//!         handle.leave(Duration::from_secs(5)); // This also ends the loop.
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [`Handle::with`] calls the machine and sends its output immediately, on the calling thread. The `swim_driver` crate
//! describes the loop that drives it.
//!
//! This crate also re-exports the items of `swim_core` that are not listed below. `swim_core::Key` is called
//! [`SuiteKey`] here.

mod driver;
mod handle;
#[cfg(feature = "server")]
pub mod server;
#[cfg(feature = "talk")]
pub mod talk;
mod wait;

// Last, because rustdoc lists the methods of `Handle` in the order of the modules.
#[cfg(feature = "talk")]
mod locks;

pub use driver::{Builder, member, spawn, spawn_for_tasks, spawn_with};
pub use handle::{Events, Handle, StateChanges, Watch, WeakHandle};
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
    Ban, BindError, ChannelState, DocumentFileError, Endpoint, Error, HostPort, Identity, IdentityError,
    InvalidEndpoint, IoStats, Key, KeyFileError, Limits, Options, Sockets, UNIX_NAME_MAX, Value, epoch_now,
    seed,
};
