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
//! All members share one key. Create it with `swim keygen cluster.key`. The first member needs no
//! `join`. A member leaves the cluster when its last [`Handle`] is dropped, or the process exits.
//!
//! # Overview
//!
//! | task | start with |
//! |---|---|
//! | start a member | [`member`], [`Builder`], [`Key`], [`Error`] |
//! | list members, set and read registers, leave | [`Handle`], [`Peer`], [`Value`] |
//! | react to membership changes | [`Events`], [`Event`], [`Fact`], [`Handle::watch`], [`Roster`] |
//! | call, publish, share key-values, elect a leader | [`talk`], and the methods of [`Handle<Talk>`](Handle#publish-and-subscribe) |
//! | check the connection to the cluster | [`Handle::joined`], [`Contact`] |
//! | authenticate and ban members | [`Identity`], [`Ban`] |
//! | monitor a member | [`Handle::metrics`], [`status`] |
//! | match an error, or keep a subscription in a field | [`error`](mod@error), [`stream`] |
//! | run a custom state machine | [`machine`] |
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
//! | `serde` | off | `Serialize` and `Deserialize` for [`Config`], [`Name`] and [`MemberId`]; `Serialize` for [`Event`], [`Peer`] and [`Entry`](status::Entry) |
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
//! also sign them, with the crate `swim-core`:
//!
//! ```
//! use adapter_std::status::BanOutcome;
//! use adapter_std::{Key, Name, member};
//! use swim_core::OperatorKey;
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

mod driver;
mod handle;
pub mod machine;
#[cfg(feature = "talk")]
mod messaging;
#[cfg(feature = "server")]
pub mod server;
#[cfg(feature = "talk")]
pub mod talk;
mod wait;

// Last, because rustdoc lists the methods of `Handle` in the order of the modules.
#[cfg(feature = "talk")]
mod locks;

pub use driver::{Builder, member};
pub use handle::{Events, Handle, WeakHandle};
pub use swim_driver::exports::root::*;
#[doc(inline)]
pub use swim_driver::exports::{error, status};

/// Iterators that methods of a handle return.
pub mod stream {
    pub use crate::handle::{StateChanges, Watch};
    #[cfg(feature = "talk")]
    pub use crate::messaging::{Requests, StoreChanges, Subscription};
}
