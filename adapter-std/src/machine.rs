//! Runs a node that you have built yourself, or any other state machine.
//!
//! Most applications do not need this. [`member`](crate::member) builds and runs a [`Node`](crate::Node), the sans-IO state machine of the
//! protocol. [`spawn`] runs any [`Machine`](crate::Machine):
//!
//! ```
//! use std::net::SocketAddr;
//! use std::time::Duration;
//!
//! use adapter_std::machine::{ClusterId, Instant, Local, Sockets, spawn};
//! use adapter_std::{Config, Fact, Keyring, Name, Node, epoch_now, seed};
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
//! [`Handle::with`](crate::Handle::with) calls the machine and sends its output immediately, on the calling thread. The `swim_driver` crate
//! describes the loop that drives it.

pub use swim_driver::exports::machine::*;

pub use crate::driver::{spawn, spawn_for_tasks, spawn_with};
