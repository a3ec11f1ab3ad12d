//! Messaging between members: RPC, job queues, publish-subscribe, key-values and locks.
//!
//! Start the member with [`talk::member`](member) instead of [`adapter_tokio::member`](crate::member). Its [`Handle`]
//! then also has the [methods for messaging](Handle#publish-and-subscribe). A [`Topic`] has a name, and the types of
//! its request and response.
//!
//! ```
//! use adapter_tokio::Key;
//! use adapter_tokio::talk::{Dest, Topic, member};
//!
//! const ADD: Topic<(i32, i32), i32> = Topic::new("math/add");
//!
//! # fn main() -> Result<(), adapter_tokio::Error> {
//! # tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
//! let key = Key::from_bytes([7; 32]);
//! let (alice, _) = member("docs", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
//! let (bob, _) = member("docs", "bob", key)
//!     .bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;
//!
//! alice.serve(&ADD, 16, |(a, b), _request| async move { Ok(a + b) })?;
//! # bob.timeout(std::time::Duration::from_secs(120), bob.wait_for(|_| bob.serving(&ADD).len() == 1)).await?;
//! // Calls any member that serves the topic.
//! assert_eq!(bob.ask(Dest::Any, &ADD, &(1, 2)).await?, 3);
//! # Ok(())
//! # })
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

use swim_core::Keyring;
pub use swim_driver::exports::{asynchronous_talk::*, talk::*};

use crate::{Events, Handle, run};

/// Configures a member. [`member`] creates it, and [`spawn`](swim_driver::Builder::spawn) starts the member.
pub type Builder = swim_driver::Builder<(Handle<Talk>, Events<Talk>)>;

/// Configures a member that exchanges messages, in the same way as [`crate::member`]. Its handle also has the functions
/// for messages. When the last handle is dropped, the member completes the requests in progress, for up to 8 s,
/// delivers its messages, and then leaves.
pub fn member(cluster: &str, name: &str, keys: impl Into<Keyring>) -> Builder {
    Builder::talking(cluster, name, keys, run)
}
