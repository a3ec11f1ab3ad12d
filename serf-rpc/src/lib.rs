//! The RPC protocol of [Serf](https://github.com/hashicorp/serf) agents, for clients and servers.
//!
//! A client sends requests, and the agent sends one reply to each. After some requests, records follow: cluster events,
//! log lines, or responses of members. A client can send more requests before the first reply arrives; a sequence
//! number in each message identifies the request.
//!
//! [`ClientSession`] and [`ServerSession`] do no IO: pass them the bytes received, and take messages and the bytes to
//! send. Their memory is bounded, whatever the peer sends. [`Client`] is a blocking client for agents of Serf and swim.
//! The features `tokio` and `smol` add modules of these names with an asynchronous `Client`: it has the same commands,
//! can be shared by many tasks, and returns the records of each request as a `Stream`.
//!
//! Read records without delay. The blocking client queues 4 096 while it waits for replies, and the asynchronous one
//! 4 096 for each request. Further ones are dropped, except for [`Record::Done`]. With `missed` in its
//! [filter](EventFilter), a stream gets their number as [`Record::Missed`].
//!
//! ```no_run
//! use serf_rpc::{Client, Record};
//!
//! # fn main() -> Result<(), serf_rpc::Error> {
//! let mut agent = Client::connect("127.0.0.1:7373", None)?;
//! for member in agent.members()? {
//!     println!("{} at {} is {}", member.name, member.socket_addr(), member.status);
//! }
//! agent.stream("user:deploy,query:version")?;
//! loop {
//!     match agent.next_record()?.1 {
//!         Record::User { payload, .. } => println!("deploy {}", payload.escape_ascii()),
//!         Record::Query { id, .. } => agent.respond(id, b"1.2.3")?,
//!         _ => {}
//!     }
//! }
//! # }
//! ```
//!
//! # Payloads
//!
//! The payload of an event, a query or a response is bytes. [`Record::text`] and [`Record::msgpack`] decode it as text
//! or as a msgpack value. If that fails, the client can continue with the next record:
//!
//! ```no_run
//! use serf_rpc::{Client, to_msgpack};
//!
//! # fn main() -> Result<(), serf_rpc::Error> {
//! let mut agent = Client::connect("127.0.0.1:7373", None)?;
//! agent.stream("user:scale")?;
//! agent.event("scale", &to_msgpack(&("web", 3))?, false)?;
//! loop {
//!     match agent.next_record()?.1.msgpack::<(String, u32)>() {
//!         Ok((role, count)) => println!("{count} of {role}"),
//!         Err(error) => eprintln!("skipped an event: {error}"),
//!     }
//! }
//! # }
//! ```
//!
//! # The protocol
//!
//! Every message is a header and, for most kinds, a body: two [MessagePack](https://msgpack.org) maps without a
//! delimiter. Strings and byte strings are accepted in place of each other, because clients confuse them.

#![forbid(unsafe_code)]

mod client;
#[cfg(any(feature = "smol", feature = "tokio"))]
mod client_async;
mod filter;
mod queue;
mod record;
mod reply;
mod request;
mod server;
mod wire;

#[cfg(feature = "smol")]
pub use client_async::smol;
#[cfg(feature = "tokio")]
pub use client_async::tokio;

pub use client::{Client, ClientSession, Error, Message};
pub use filter::{EventFilter, InvalidFilter, LogLevel, UnknownLevel};
pub use record::{Change, InvalidPayload, Record, to_msgpack};
pub use reply::{Coordinate, KeyReport, Member, Refusal, Reply, Status};
pub use request::{
    Auth, Ban, Event, ForceLeave, GetCoordinate, Handshake, Join, Key, MembersFiltered, Monitor, Query,
    Request, Respond, Stop, Stream, Tags,
};
pub use server::{Call, Right, ServerSession, Token};
pub use wire::Malformed;

/// Version of the protocol in the [`Handshake`]. There is only one.
pub const VERSION: i32 = 1;
