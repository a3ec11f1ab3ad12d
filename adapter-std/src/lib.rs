//! Makes your program a member of a cluster, without a server or a broker.
//!
//! Each member learns which others are alive, and reads the small values that they publish. With the module `talk`, members
//! also call each other, share a job queue, publish to subscribers, and elect a leader. This crate runs the member
//! on a plain thread, with blocking functions and no async runtime.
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
//! `swim keygen --suite aes-256-gcm cluster.key` creates the key, which all members share. This example runs two
//! members in one program, and one reads the registers of the other:
//!
//! ```
//! use adapter_std::{Key, member};
//!
//! # fn main() -> Result<(), adapter_std::Error> {
//! let key = Key::from_bytes([7; 32]);
//! let (alice, _) = member("docs", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
//! let (bob, mut events) = member("docs", "bob", key).bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;
//! alice.set("role", "primary")?;
//! while bob.get("alice", "role").is_none() {
//!     events.next();
//! }
//! for member in bob.members() {
//!     println!("{} at {}: {:?}", member.name, member.addr, bob.registers(member.name.as_str()));
//! }
//! # Ok(())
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
//! | counters | [`Stats`], [`DropReason`], [`IoStats`] |
//! | running your own machine | [`spawn`], [`spawn_with`], [`spawn_for_tasks`], [`Sockets`], [`Options`], [`Limits`], [`Node`], [`Config`], [`Local`], [`ClusterId`], [`Keyring`], [`SuiteKey`], [`Epoch`], [`epoch_now`], [`seed`], [`Instant`] |
//! | implementing a machine | [`Machine`], [`Membership`], [`SetRegisters`] |
//!
//! The manual is in `docs/` of the repository. It has a tutorial, a guide with a whole program for each task, such as a job
//! queue or a leader, and the reference of all guarantees and limits.
//!
//! All other items of the crate `swim_core` are available, too. Its `Key` is called [`SuiteKey`] here.
//!
//! # Identities
//!
//! Members with identities authenticate each other, and a compromised one can be banned. `swim keygen` creates the
//! files for [`Identity::from_file`], and `swim ban` those for [`Ban::from_file`]. A program can also sign them itself:
//!
//! ```
//! use adapter_std::{BanOutcome, Key, Name, OperatorKey, member};
//!
//! # fn main() -> Result<(), adapter_std::Error> {
//! // Use a random secret, and the current time in milliseconds since 1970. Keep this key off the hosts of the cluster.
//! let operator = OperatorKey::new([1; 32], 1_800_000_000_000);
//! let alice = operator.identity(Name::new("alice")?, [2; 32], 1_800_000_001_000);
//!
//! let key = Key::from_bytes([7; 32]);
//! let (cluster, _) =
//!     member("docs", "alice", key).identity(alice).require_identities().bind("127.0.0.1:0").spawn()?;
//! let ban = operator.ban(Name::new("bob")?, 1_800_000_002_000);
//! assert_eq!(cluster.ban(&ban), BanOutcome::ShutOut);
//! # Ok(())
//! # }
//! ```
//!
//! # Your own machine
//!
//! [`member`] builds a [`Node`]. [`spawn`] runs one that you built, or any other [`Machine`]:
//!
//! ```
//! use std::net::SocketAddr;
//! use std::time::Duration;
//!
//! use adapter_std::{ClusterId, Config, Fact, Instant, Keyring, Local, Name, Node, Sockets, epoch_now, seed, spawn};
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
//!         handle.leave(Duration::from_secs(5)); // which also ends the events
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # How it runs
//!
//! Each machine has one thread, which waits in `poll(2)` and repeats the five steps described in `swim_driver`.
//! [`Handle::with`] sends immediately, without passing anything to that thread.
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
//! # Scope
//!
//! Besides a member, this crate runs any other [`Machine`]. For async programs, see the other adapters.

mod deprecated;
mod driver;
mod handle;
#[cfg(feature = "talk")]
mod locks;
#[cfg(feature = "server")]
pub mod server;
#[cfg(feature = "talk")]
pub mod talk;
mod wait;

pub use driver::{Builder, member, spawn, spawn_for_tasks, spawn_with};
pub use handle::{Events, Handle, StateChanges, Watch};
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
    Ban, BindError, ChannelState, DocumentFileError, Endpoint, Error, HostPort, Identity, IdentityError,
    InvalidEndpoint, IoStats, Key, KeyFileError, Limits, Options, Sockets, UNIX_NAME_MAX, Value, epoch_now,
    seed,
};
