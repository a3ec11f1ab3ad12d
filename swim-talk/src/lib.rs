//! Messages between the members of a `swim` cluster, without a broker, as a pure state machine.
//!
//! Use this crate directly in your own event loop. Other programs get the same functions, with types and futures, from the
//! module `talk` of an adapter.
//!
//! A [`Talk`] wraps a [`Node`](swim_core::Node), and the same drivers run it. With it, a program can
//!
//! * [`tell`](Talk::tell) a message to some members, or [`publish`](Talk::publish) it to all subscribers of a topic;
//! * [`broadcast`](Talk::broadcast) an event to all members, including those that are cut off for a while;
//! * [`ask`](Talk::ask) one member, any member that serves a topic, or all of them;
//! * [`open`](Talk::open) an inbox to subscribe to topics and to serve requests;
//! * [publish key-values](Talk::open_store) of up to 1 MiB, with a copy on every member;
//! * [claim a lock](Talk::claim_lock) with a fencing token, which most of a fixed list of voters grant.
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
//! * A slow receiver loses only its own messages.
//! * What a program does before the join waits for it. A [flush](Talk::flush) and a [leave](Talk::leave) wait until all has
//!   arrived, or say what has not.
//!
//! # Features
//!
//! * `postcard` (default) and `json`: typed [`Topic`]s with values in that format.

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

mod broadcast;
mod call_error;
mod calls;
mod config;
mod context;
mod deprecated;
mod dest;
mod earlier;
mod flush_error;
mod groups;
mod header;
mod inbox;
#[cfg(feature = "json")]
mod json;
mod links;
mod locks;
mod message;
mod overload;
mod owners;
mod parts;
mod publish;
mod requests;
mod responder;
mod schema;
#[cfg(test)]
mod seeded;
mod sha256;
mod stats;
mod store;
mod subscriptions;
mod talk;
mod topic;
mod typed;

pub use bytes::Bytes;
pub use call_error::{CallError, CallErrorKind};
pub use calls::{CallEvent, CallOptions};
pub use config::{TalkConfig, TalkConfigError};
#[allow(deprecated, reason = "former names stay available")]
pub use deprecated::OwnedKey;
pub use dest::{Dest, Matching, OwnedDest, SendError};
pub use flush_error::{FlushError, Unconfirmed};
pub use inbox::{SubscribeOptions, WhenFull};
#[cfg(feature = "json")]
pub use json::{Json, LossyJson};
pub use locks::{
    ClaimId, ClaimState, LockError, LockInfo, LockSettings, LockStatus, VoterRecord, VoterState,
};
pub use message::{
    CallId, Deliveries, Delivery, FlushId, InboxId, InvalidTrace, Message, Request, RequestId, Stamp,
    TraceContext, WatchId,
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
pub use topic::{CodecError, Format, FormatName, Raw, Topic, TopicId};
pub use typed::{MessageLoss, TypedCall, TypedInbox, TypedRequest, TypedSendError, TypedService};

// Names of earlier releases. Unlike type aliases, these let programs import variants.
#[doc(hidden)]
#[deprecated(note = "use `CallError`")]
pub use call_error::CallError as Fault;
#[doc(hidden)]
#[deprecated(note = "use `CallErrorKind`")]
pub use call_error::CallErrorKind as FaultKind;
#[doc(hidden)]
#[deprecated(note = "use `CallEvent`")]
pub use calls::CallEvent as Reply;
#[doc(hidden)]
#[deprecated(note = "use `CallOptions`")]
pub use calls::CallOptions as Ask;
#[doc(hidden)]
#[deprecated(note = "use `OwnedDest`")]
pub use dest::OwnedDest as To;
#[doc(hidden)]
#[deprecated(note = "use `SubscribeOptions`")]
pub use inbox::SubscribeOptions as Inbox;
#[doc(hidden)]
#[deprecated(note = "use `RawResponse`")]
pub use responder::RawResponse as Answer;
#[doc(hidden)]
#[deprecated(note = "use `ResponseError`")]
pub use responder::ResponseError as AnswerError;
#[doc(hidden)]
#[deprecated(note = "use `Schema`")]
pub use schema::Schema as Form;
