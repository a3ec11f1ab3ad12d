//! The wire format of swim: frames, seals, keyrings and messages.
//!
//! Use this crate to read, write or fuzz the packets of a swim cluster. A program that only wants to be a member depends on an
//! adapter instead, such as `adapter_tokio`.
//!
//! A **frame** has a header, a body and a tag. The header identifies the sender, its epoch, the cluster, and the
//! sequence of the frame. The body is a series of **messages**. The tag authenticates all of it, unless the cluster has
//! no key. A datagram contains one frame; on a stream, each frame has a length prefix.
//!
//! ```text
//! 0     2         3     4         12       20      26         32            36       36+n
//! ┌─────┬─────────┬─────┬─────────┬────────┬───────┬──────────┬─────────────┬────────┬─────┐
//! │ SW  │ version │ key │ cluster │ sender │ epoch │ sequence │ destination │ body   │ tag │
//! │     │ + seal  │ id  │         │        │       │          │             │ n      │     │
//! └─────┴─────────┴─────┴─────────┴────────┴───────┴──────────┴─────────────┴────────┴─────┘
//! ```
//!
//! # Example
//!
//! ```
//! use swim_codec::{
//!     ClusterId, Epoch, Fingerprint, Header, Key, Keyring, Message, Name, Nonce, Ping, Sequence,
//! };
//!
//! let cluster = ClusterId::from_name("orders");
//! let (alice, bob) = (Name::new("alice")?, Name::new("bob")?);
//! let mut keyring = Keyring::sealed(Key::from_bytes([7; 32]));
//!
//! let header = Header {
//!     cluster,
//!     sender: alice.id(),
//!     epoch: Epoch::new(1_700_000_000_000).unwrap(),
//!     sequence: Sequence::FIRST,
//!     destination: bob.id().destination(),
//! };
//! let ping = Message::Ping(Ping { nonce: Nonce::from_u64(42), fingerprint: Fingerprint::default() });
//!
//! let mut datagram = Vec::new();
//! let mut writer = keyring.frame(&header, 1400, &mut datagram);
//! assert!(writer.push(&ping));
//! writer.seal();
//!
//! let frame = keyring.open(cluster, &mut datagram)?;
//! assert!(frame.header.destination.accepts(bob.id()));
//! assert_eq!(frame.messages().next(), Some(Ok(ping)));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! # Guarantees of decoding
//!
//! * It never panics and never allocates. Messages borrow from the frame.
//! * Every accepted message has exactly one encoding, except that kinds which can grow may have trailing bytes.
//! * Receivers of this version accept every message that [`FrameWriter::push`] accepts.
//! * Messages of unknown kinds are skipped, so later versions can add kinds.
//!
//! # Receiving a frame
//!
//! 1. If the keyring has a [`Mode`] other than `Strict`, call [`Keyring::advance`].
//! 2. Open the frame with [`Keyring::open`]. On an error, count and drop it. If [`KeyMismatch::of`] returns a mismatch,
//!    the sender is a known member, and [`KeyMismatches::should_report`] returns `true`, report it to the operator.
//! 3. Drop the frame if this member sent it, or if [`Destination::accepts`] returns `false`.
//! 4. Without a [`Frame::key`], no further check is possible: process the messages.
//! 5. Check for a replay: with [`Windows::admit`] if the frame proves that it is not a recording, otherwise with
//!    [`Windows::record`].
//!    * The first message is the proof. It is an [`Echo`] that [`Challenger::verify`] accepts; or an [`Ack`], [`Nack`]
//!      or [`Challenge`] with the nonce of a pending request to the same address.
//!    * If a member is alive at another address, do not admit a later epoch of it before it has failed to respond
//!      there.
//!    * Admit a [`Freshness::TooOld`] frame only for an echo.
//! 6. If the frame is [`Freshness::Fresh`], process the messages. If it is [`Freshness::Replayed`], drop it. Otherwise
//!    ignore the messages, but respond:
//!    * to a challenge, with an [`Echo`] and the original request, as far as both fit;
//!    * to anything else, with a [`Challenge`] that contains the nonce of the ping and [`Challenger::cookie`]. Use the
//!      length of the received frame as the budget, and send nothing if the challenge does not fit.
//!
//! Echoes and challenges are never challenged, so two members that do not know each other cannot cause a loop.
//!
//! On a stream, a frame may wait while its sender sends a thousand others, and then be [`Freshness::TooOld`]. So a
//! request over a stream should have a nonce, which proves that the response is fresh.
//!
//! # Sending a frame
//!
//! Create every [`Header`] with the same [`Headers`]. Start them with a new epoch from [`Epoch::after`] and a random
//! sequence from [`Sequence::drawn`]. Keep a request to an unknown member pending long enough for a challenge and its
//! echo.
//!
//! # Scope
//!
//! This crate has no clock, sockets, randomness or table of members. It verifies that a frame was sealed with a key of
//! the cluster ([`Keyring`]) and is not a replay ([`Windows`], [`Challenger`]), but not that its claims are true. Every
//! member has the shared key and can send frames in any name, unless sender and receiver have an [`Identity`]; see
//! [`Header::is_of_pair`].
//!
//! # Features
//!
//! * `std`: computes the checksum of plain frames with the processor's CRC instruction, which only std can detect. The
//!   crate itself stays `no_std`.
//! * `serde`: implements `Serialize` and `Deserialize` for [`MemberId`] and [`Name`], and `Serialize` for [`Addr`],
//!   [`State`], [`Epoch`], [`Incarnation`] and [`KeyId`].

#![no_std]
#![forbid(unsafe_code)]
#![cfg_attr(
    not(test),
    deny(
        clippy::unwrap_used,
        clippy::expect_used,
        clippy::panic,
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects
    )
)]

extern crate alloc;

mod addr;
mod aead;
mod channel;
mod frame;
mod id;
mod identity;
mod join;
mod key;
mod keyring;
pub mod limits;
mod link;
mod message;
#[cfg(feature = "postcard")]
pub mod postcard_error;
mod rekey;
mod replay;
mod seal;
mod sequence;
mod snapshot;
mod trust;
mod watch;
mod wire;

pub use addr::{Addr, AddrRef, InvalidUnixAddr};
pub use channel::{ChannelMessage, ChannelMessages, ChannelRecord};
pub use frame::{
    BadFrameLength, Frame, FrameWriter, HEADER_LEN, Header, Mark, OpenError, STREAM_PREFIX_LEN, StreamDecoder,
};
pub use id::{ClusterId, Destination, Fingerprint, InvalidName, MemberId, Name, Nonce};
pub use identity::{
    Ban, Certificate, DOCUMENT_MAX, Document, Identity, InvalidDocument, Operator, OperatorKey, Proof, Proofs,
};
pub use join::{JoinMessage, JoinMessages};
pub use key::{InvalidKey, Key, KeyFingerprint, KeyId, Suite};
pub use keyring::{KeyMismatch, KeyMismatches, Keyring, KeyringError, Mode};
pub use link::{
    CHUNK_OVERHEAD, FlowControl, Greeting, LinkMessage, LinkMessages, LinkOpen, PAYLOAD_OVERHEAD, SessionEnd,
};
pub use message::{
    Ack, Bucket, Buckets, Challenge, Claim, Coordinate, DIMENSIONS, Digest, Echo, Malformed, Message,
    Messages, Nack, Ping, PingReq, Register, State, Status, Sync, Want,
};
pub use replay::{Challenger, Cookie, Freshness, Windows};
pub use sequence::{Epoch, EpochTooLarge, Headers, Incarnation, Sequence};
pub use snapshot::{Origin, Record, Snapshot, SnapshotError, SnapshotWriter};
pub use trust::{BanOutcome, CertificateOutcome};
pub use watch::{WatchMessage, WatchMessages};
