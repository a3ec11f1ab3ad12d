//! Messaging between members: RPC, job queues, publish-subscribe, key-values and locks.
//!
//! Start the member with [`talk::member`](member) instead of [`adapter_std::member`](crate::member). Its [`Handle`]
//! then also has the [methods for messaging](Handle#publish-and-subscribe). A [`Topic`] has a name, and the types of
//! its request and response.
//!
//! ```
//! use adapter_std::Key;
//! use adapter_std::talk::{Dest, Topic, member};
//!
//! const ADD: Topic<(i32, i32), i32> = Topic::new("math/add");
//!
//! # fn main() -> Result<(), adapter_std::Error> {
//! let key = Key::from_bytes([7; 32]);
//! let (alice, _) = member("docs", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
//! let (bob, _) = member("docs", "bob", key)
//!     .bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;
//!
//! alice.serve(&ADD, 4, |(a, b), _request| Ok(a + b))?;
//! # bob.wait_for(std::time::Duration::from_secs(120), |_| bob.serving(&ADD).len() == 1);
//! // Calls any member that serves the topic.
//! assert_eq!(bob.ask(Dest::Any, &ADD, &(1, 2))?, 3);
//! # Ok(())
//! # }
//! ```
//!
//! | task | start with |
//! |---|---|
//! | call a service, or queue a job | [`Handle::ask`], [`Dest`], [`CallOptions`], [`CallError`] |
//! | serve requests | [`Handle::serve`] |
//! | publish and subscribe | [`Handle::publish`], [`Handle::subscribe`] |
//! | detect lost messages | [`TypedDelivery`] |
//! | share key-values | [`Handle::store`] |
//! | take a lock, or elect a leader | [`Handle::locks`], [`Locks`], [`Lease`] |
//!
//! With `?`, every error of this module converts into [`Error`](crate::Error).

pub use swim_driver::exports::talk::*;

use crate::driver::{drive, run};
pub use crate::locks::{Lease, Locks};
pub use crate::messaging::ResponseSender;
use crate::{Events, Handle, Keyring};

/// Configures a member. [`member`] creates it, and [`spawn`](swim_driver::Builder::spawn) starts the member.
pub type Builder = swim_driver::Builder<(Handle<Talk>, Events<Talk>)>;

/// Configures a member that exchanges messages, in the same way as [`crate::member`]. Its handle also has the functions
/// for messages. When the last handle is dropped, the member completes the requests in progress, for up to 8 s,
/// delivers its messages, and then leaves. The exit of the process waits for that.
///
/// An [`OwnStore`], [`Locks`] and a [`Lease`] count as handles.
pub fn member(cluster: &str, name: &str, keys: impl Into<Keyring>) -> Builder {
    Builder::talking(cluster, name, keys, |handle, events, driving| run(handle, events, driving, true))
}

/// Like [`member`], but with the asynchronous handle and events of the other adapters. They can be used in any runtime,
/// because the member has its own thread. But the handle does not know the runtime, so its `spawn`, `serve` and `sleep`
/// panic. A program that uses tokio or smol should use the adapter for it, with
/// [`own_thread`](swim_driver::Builder::own_thread).
pub fn member_for_tasks(
    cluster: &str,
    name: &str,
    keys: impl Into<Keyring>,
) -> swim_driver::Builder<(swim_driver::Handle<Talk>, swim_driver::Events<Talk>)> {
    swim_driver::Builder::talking(cluster, name, keys, |handle, events, driving| {
        drive(driving)?;
        Ok((handle, events))
    })
}
