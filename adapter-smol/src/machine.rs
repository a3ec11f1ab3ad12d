//! Runs a node that you have built yourself, or any other state machine.
//!
//! Most applications do not need this. [`member`](crate::member) builds and runs a [`Node`](crate::Node), the sans-IO state machine of the
//! protocol. [`spawn`] runs any [`Machine`]:
//!
//! ```
//! use std::net::SocketAddr;
//!
//! use adapter_smol::machine::{ClusterId, Instant, Local, Sockets, spawn};
//! use adapter_smol::{Config, Fact, Keyring, Name, Node, epoch_now, seed};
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

use swim_driver::drive;
pub use swim_driver::exports::machine::*;

use crate::runtime::Smol;
/// A socket that smol watches. `adapter-tokio` uses it on Windows, where Tokio watches only its own types of sockets.
#[cfg(windows)]
pub use crate::runtime::Watched;
use crate::{Events, Handle, Machine};

/// Runs `machine` on `sockets` with the default [`Options`].
///
/// Its clock starts now, at [`Instant::ZERO`], so create the machine with that time.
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
