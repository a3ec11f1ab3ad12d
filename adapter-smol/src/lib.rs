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
//! All members share one key. Create it with `swim keygen cluster.key`. The first member needs no
//! `join`. A member leaves the cluster when its last [`Handle`] is dropped, or the process exits. The process does not wait for that, so await
//! [`leave`](Handle::leave) before `main` returns.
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
//! | share a port with the application | [`Transport`] |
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
//! # Runtime
//!
//! The member is one task on smol's global executor. If your tasks block or compute for long, give it a thread with
//! [`own_thread`](swim_driver::Builder::own_thread), so that it still responds to probes.

pub mod machine;
#[cfg_attr(not(feature = "server"), allow(unreachable_pub, reason = "only the type of a client needs it"))]
mod runtime;
#[cfg(feature = "server")]
pub mod server;
#[cfg(feature = "talk")]
pub mod talk;

pub use swim_driver::exports::{asynchronous::*, root::*};
#[doc(inline)]
pub use swim_driver::exports::{error, status, stream};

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
