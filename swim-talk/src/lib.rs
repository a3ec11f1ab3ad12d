//! Messages between the members of a `swim` cluster, without a broker, as a pure state machine.
//!
//! Use this crate directly in your own event loop. Other programs get the same functions, with types and futures, from the
//! module `talk` of an adapter.
//!
//! # A whole loop
//!
//! A [`Talk`] wraps a [`Node`](swim_core::Node), and is a [`Machine`](swim_core::Machine), too. A loop feeds it input, and polls
//! three functions: for the deadline, the output, and the [`Notice`]s. In tests, [`Checked`](swim_core::Checked) names the rules
//! that it breaks.
//!
//! ```
//! use swim_core::{Addr, Instant, Machine, StreamId, StreamInput, Transmit};
//! use swim_talk::{CallOptions, Dest, Notice, SubscribeOptions, Talk, Topic};
//!
//! const PRICE: Topic<String, u32> = Topic::new("shop/price");
//!
//! /// Your clock and your sockets.
//! trait Io {
//!     fn now(&self) -> Instant;
//!     fn wait<'a>(&mut self, deadline: Instant, buffer: &'a mut [u8]) -> Option<Input<'a>>;
//!     fn send(&mut self, transmit: Transmit, bytes: &[u8]);
//! }
//!
//! enum Input<'a> {
//!     Datagram(Addr, &'a mut [u8]),
//!     Stream(StreamId, StreamInput<'a>),
//! }
//!
//! fn run(mut talk: Talk, io: &mut dyn Io, seeds: &[Addr]) -> Result<(), Box<dyn std::error::Error>> {
//!     talk.join(io.now(), seeds);
//!     let prices = talk.serve(io.now(), &[&PRICE], SubscribeOptions::new())?;
//!     let call = talk.call(io.now(), Dest::Any, &PRICE, &"tea".into(), CallOptions::new())?;
//!
//!     let mut buffer = vec![0; 65_535];
//!     let mut bytes = Vec::new();
//!     while let Some(deadline) = talk.poll_timeout() {
//!         match io.wait(deadline, &mut buffer) {
//!             Some(Input::Datagram(from, data)) => talk.handle_datagram(io.now(), &from, data),
//!             Some(Input::Stream(stream, input)) => talk.handle_stream(io.now(), stream, input),
//!             None => {}
//!         }
//!         talk.handle_timeout(io.now());
//!         while let Some(transmit) = talk.poll_transmit(&mut bytes) {
//!             io.send(transmit, &bytes);
//!         }
//!         while let Some(notice) = talk.poll_notice(io.now()) {
//!             match notice {
//!                 Notice::Readable(id) if id == prices.id() => {
//!                     while let Some((_item, request)) = talk.next_request(io.now(), &prices) {
//!                         talk.respond(io.now(), request, Ok(3));
//!                     }
//!                 }
//!                 Notice::Reply(id) if id == call.id() => {
//!                     if let Some(result) = talk.next_response(io.now(), &call) {
//!                         let (price, _member) = result?;
//!                         println!("tea costs {price}");
//!                         talk.leave(io.now());
//!                     }
//!                 }
//!                 Notice::Warning(warning) => eprintln!("{warning}"),
//!                 _ => {}
//!             }
//!         }
//!     }
//!     Ok(())
//! }
//! # struct Alone(Instant);
//! # impl Io for Alone {
//! #     fn now(&self) -> Instant { self.0 }
//! #     fn wait<'a>(&mut self, deadline: Instant, _: &'a mut [u8]) -> Option<Input<'a>> {
//! #         assert!(deadline.since(Instant::ZERO).as_secs() < 60);
//! #         self.0 = deadline.max(self.0);
//! #         None
//! #     }
//! #     fn send(&mut self, _: Transmit, _: &[u8]) {}
//! # }
//! # use swim_core::{ClusterId, Config, Keyring, Local, Name, Node};
//! # let addr = std::net::SocketAddr::from(([127, 0, 0, 1], 7946));
//! # let local = Local::new(ClusterId::from_name("shop"), Name::new("alice")?, addr, Default::default());
//! # let node = Node::new(Config::lan(), local, Keyring::plain(), [0; 32], Instant::ZERO)?;
//! # run(Talk::new(node, Default::default())?, &mut Alone(Instant::ZERO), &[])?;
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # The functions by subject
//!
//! | subject | start | notices | then |
//! |---|---|---|---|
//! | membership | [`join`](Talk::join), [`set`](Talk::set), [`leave`](Talk::leave) | [`Event`](Notice::Event) | [`node`](Talk::node) |
//! | sending | [`publish_value`](Talk::publish_value), [`tell_value`](Talk::tell_value), [`broadcast_value`](Talk::broadcast_value), [`flush`](Talk::flush) | [`RoomToSend`](Notice::RoomToSend), [`Flushed`](Notice::Flushed) | |
//! | subscriptions | [`subscribe`](Talk::subscribe) | [`Readable`](Notice::Readable) | [`next_message`](Talk::next_message), [`close`](Talk::close) |
//! | services | [`serve`](Talk::serve) | [`Readable`](Notice::Readable), [`Cancelled`](Notice::Cancelled) | [`next_request`](Talk::next_request), [`respond`](Talk::respond), [`close`](Talk::close) |
//! | calls | [`call`](Talk::call) | [`Reply`](Notice::Reply) | [`next_response`](Talk::next_response), [`next_call_event`](Talk::next_call_event), [`cancel`](Talk::cancel), [`detach`](Talk::detach) |
//! | key-values | [`open_store`](Talk::open_store), [`write_store`](Talk::write_store), [`watch_store`](Talk::watch_store) | [`StoreChanged`](Notice::StoreChanged) | [`store_of`](Talk::store_of) |
//! | state channels | [`set_state`](Talk::set_state) | [`ChannelsChanged`](Notice::ChannelsChanged) | [`node`](Talk::node) |
//! | locks | [`open_locks`](Talk::open_locks), [`claim_lock`](Talk::claim_lock) | [`Granted`](Notice::Granted), [`ClaimEnded`](Notice::ClaimEnded), [`SaveVoterRecord`](Notice::SaveVoterRecord) | [`claim_state`](Talk::claim_state), [`release_claim`](Talk::release_claim) |
//! | bytes, without a check of types | [`open`](Talk::open), [`publish`](Talk::publish), [`tell`](Talk::tell), [`broadcast`](Talk::broadcast), [`ask`](Talk::ask) | as above | [`next_delivery`](Talk::next_delivery), [`answer`](Talk::answer), [`next_reply`](Talk::next_reply) |
//! | monitoring | | [`Warning`](Notice::Warning) | [`stats`](Talk::stats), [`load`](Talk::load) |
//!
//! `poll_ready`, its numbers, and `next_warning` are for drivers that wake tasks. An event loop needs none of them.
//!
//! # Routing
//!
//! Every member knows all members and their topics, so each sender selects the receivers. Two members use at most two
//! streams, which are opened for the first message and closed after a minute without messages.
//!
//! # Guarantees
//!
//! * A message arrives at most once. What one inbox receives from one sender keeps its order, and a long message delays
//!   no other inbox and no call. Receivers learn where messages are missing, and how many.
//! * A call ends exactly once, with a response or with a [`CallError`] that says whether the request may have run.
//! * A request starts at most once, unless the call is [idempotent](CallOptions::idempotent). `calls/mod.rs` has the argument.
//! * Between two processes that run, no message is lost. Senders wait for a slow reader, unless it has chosen to drop messages.
//! * What a program does before the join waits for it. A [flush](Talk::flush) and a [leave](Talk::leave) wait until all has
//!   arrived, or say what has not.
//!
//! # Features
//!
//! * `postcard` (default) and `json`: typed [`Topic`]s with values in that format.
//! * `ring`: encrypts faster, with the `ring` crate. It needs a C compiler.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

/// Marks a branch that neither a peer nor a caller can reach, only a mistake in this crate. It panics with debug
/// assertions, so that tests, the simulator and the fuzzers find that mistake. Otherwise the member continues.
macro_rules! violated {
    ($invariant:literal) => {
        debug_assert!(false, concat!("violated invariant: ", $invariant))
    };
}

/// Sorts all fields of a struct, so that a new one cannot be left out of the tests in `talk/repetitions.rs`.
///
/// * `returns`: reservations, queues and indexes, which are as before once all work has ended;
/// * `each`: collections whose elements have such fields, and whose length may change;
/// * `stays`: settings, counters and bounded histories.
macro_rules! budgets {
    ($type:ident {
        returns: [$($returns:ident),* $(,)?],
        $(each: [$($each:ident),*],)?
        stays: [$($stays:ident),* $(,)?] $(,)?
    }) => {
        #[cfg(test)]
        impl $crate::audit::Audit for $type {
            fn audit(&self, path: &str, sizes: &mut $crate::audit::Sizes) {
                let Self { $($returns,)* $($($each,)*)? $($stays: _,)* } = self;
                $($crate::audit::Audit::audit($returns, &alloc::format!("{path}.{}", stringify!($returns)), sizes);)*
                $($($crate::audit::Elements::audit_each($each, &alloc::format!("{path}.{}", stringify!($each)), sizes);)*)?
            }
        }
    };
}

#[cfg(test)]
mod audit;
mod broadcast;
mod call_error;
mod calls;
mod codec_error;
mod config;
mod context;
mod deadline;
mod dest;
mod flush_error;

mod header;
mod inbox;
#[doc(hidden)]
pub mod internal;
#[cfg(feature = "json")]
mod json;
mod links;
mod locks;
mod loss_cause;
mod message;
mod overload;
mod owners;
mod parts;
mod payload;
mod publish;
mod requests;
mod responder;
mod schema;
#[cfg(test)]
mod seeded;
mod sha256;
mod stats;
mod store;
mod subject;
mod subscriptions;
mod talk;
mod topic;
mod typed;
mod version;

pub use bytes::Bytes;
pub use call_error::{CallError, CallErrorKind};
pub use calls::{CallEvent, CallOptions};
pub use codec_error::CodecError;
pub use config::{TalkConfig, TalkConfigError};
pub use dest::{Dest, Matching, OwnedDest, SendError};
pub use flush_error::{FlushError, Unconfirmed};
pub use inbox::{SubscribeOptions, WhenFull};
#[cfg(feature = "json")]
pub use json::{Json, LossyJson};
pub use locks::{
    ClaimId, ClaimState, InvalidVoterFile, LockError, LockInfo, LockSettings, LockStatus, VoterRecord,
    VoterState,
};
pub use message::{
    CallId, Delivery, FlushId, InboxId, InvalidTrace, Loss, Message, Request, RequestId, Stamp, TraceContext,
    WatchId,
};
pub use owners::ShardKey;
pub use responder::{RawResponse, ResponseError};
pub use schema::{Schema, SenderSchema};
pub use stats::{Load, TalkStats};
pub use store::{
    StoreChange, StoreConfig, StoreError, StoreStatus, StoreUsage, StoreView, StoreWrite, StoresWait,
};
pub use swim_core::is_reserved;
pub use talk::{Notice, Talk};
#[cfg(feature = "postcard")]
pub use topic::Postcard;
pub use topic::{Format, FormatName, Raw, Topic, TopicId};
pub use typed::{TypedCall, TypedInbox, TypedRequest, TypedService};
