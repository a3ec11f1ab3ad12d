//! Cluster membership as a pure state machine: SWIM without IO.
//!
//! A [`Node`] is one member of a cluster. It detects which members are alive, have failed or have left, and distributes
//! small values ([registers](Node::set)) that every member can read. It has no socket, clock, thread or source of
//! randomness: a driver passes time, data and a seed to it, and carries out its output. There are adapters for real
//! sockets, and a simulator. You can also write your own event loop.
//!
//! Most programs start with `adapter_tokio`, `adapter_smol` or `adapter_std`, which add sockets, and messages between members.
//! The manual is in `docs/` of the repository.
//!
//! # Example
//!
//! Two nodes in one program, connected by function calls:
//!
//! ```
//! use swim_core::{Addr, ClusterId, Config, Epoch, Instant, Keyring, Local, Machine, Name, Node};
//! use swim_core::{StreamId, StreamInput, Transmit};
//! use std::net::SocketAddr;
//!
//! fn node(name: &str, port: u16) -> Node {
//!     let local = Local {
//!         cluster: ClusterId::from_name("front page"),
//!         name: Name::new(name).unwrap(),
//!         addr: SocketAddr::from(([127, 0, 0, 1], port)).into(),
//!         epoch: Epoch::new(1).unwrap(),
//!     };
//!     Node::new(Config::local(), local, Keyring::plain(), [port as u8; 32], Instant::ZERO).unwrap()
//! }
//!
//! let mut nodes = [node("alice", 1), node("bob", 2)];
//! let mut now = Instant::ZERO;
//! let bob = nodes[1].local().addr().clone();
//! nodes[0].join(now, &[bob]);
//!
//! let mut buf = Vec::new();
//! while nodes.iter().any(|node| node.members().len() < 2) {
//!     // Wait: the virtual clock jumps to the next deadline.
//!     now = nodes.iter().filter_map(|node| node.poll_timeout()).min().unwrap().max(now);
//!     for at in 0..2 {
//!         nodes[at].handle_timeout(now);
//!         // Flush: each node is the other's only peer.
//!         while let Some(transmit) = nodes[at].poll_transmit(&mut buf) {
//!             let from = nodes[at].local().addr().clone();
//!             let other = &mut nodes[1 - at];
//!             // Dialer and acceptor number the two ends of a stream separately.
//!             let far = |stream| match stream {
//!                 StreamId::Dialed(n) => StreamId::Accepted(n),
//!                 StreamId::Accepted(n) => StreamId::Dialed(n),
//!             };
//!             match transmit {
//!                 Transmit::Datagram { .. } => other.handle_datagram(now, &from, &mut buf),
//!                 Transmit::Connect { stream, .. } => {
//!                     other.handle_stream(now, far(stream), StreamInput::Accepted { from });
//!                     nodes[at].handle_stream(now, stream, StreamInput::Connected);
//!                 }
//!                 Transmit::Write { stream } => {
//!                     other.handle_stream(now, far(stream), StreamInput::Data(&mut buf));
//!                     nodes[at].handle_stream(now, stream, StreamInput::Written);
//!                 }
//!                 Transmit::Finish { stream } => other.handle_stream(now, far(stream), StreamInput::Finished),
//!                 Transmit::Abort { stream } => other.handle_stream(now, far(stream), StreamInput::Failed),
//!             }
//!         }
//!         // Forward.
//!         while let Some(event) = nodes[at].poll_event() {
//!             println!("{} saw {:?}", nodes[at].local().name(), event.fact);
//!         }
//!     }
//! }
//! ```
//!
//! [`Machine`] is the contract between a node and its driver. It defines the order of these steps.
//!
//! # How the protocol works
//!
//! **Joining.** A node exchanges its table with a seed over a stream. The seed gossips the new member to all others.
//!
//! **Failure detection.** In each interval, a node pings one member, and all members once in each round. If no ack
//! arrives, it asks a few others to ping that member. If they receive no ack either, the member is *suspected*, and the
//! suspicion is gossiped. A live member refutes it with a larger incarnation. A member that does not refute in time,
//! and does not respond to a final probe, is declared *dead*. The more members suspect it, the sooner. A node whose own
//! network may be bad gives others more time (Lifeguard). A claim that a member is dead only starts a suspicion if
//! there was none before, so that the member can refute. This also holds when a partition heals whose sides have
//! declared each other dead.
//!
//! **Exits.** With [`Node::watch_exits`], a node keeps idle streams to two members. If the kernel closes one, the
//! member's address refuses connections, and pings get no response, its process has ended, and it is declared dead at
//! once. A hint makes all other nodes check the same.
//!
//! **Packet loss.** With [`Node::report_loss`], a node measures how many of its pings are lost, and publishes when it is
//! [lossy](Member::is_lossy). That only informs the application.
//!
//! **Gossip.** Updates travel on the datagrams of failure detection, and on a few others while there are updates to
//! send. Each node sends an update a number of times that grows with the logarithm of the cluster.
//!
//! **Anti-entropy.** The state of a member is a claim `(epoch, incarnation, state)`, and the larger claim wins, so
//! loss, repetition and order of messages do not matter. Pings and acks contain a fingerprint of the sender's table.
//! Two nodes whose fingerprints keep differing find the parts that differ, and exchange only those.
//!
//! **Recovery.** A member that was declared dead by mistake receives this claim with the next datagram, and refutes it.
//! Live members ping dead ones from time to time, so a partition of any length heals by itself.
//!
//! **Distance.** Each ack contains the sender's network coordinate. From these and from round trips, a node computes
//! its own coordinate, and estimates the round-trip time between any two members.
//!
//! **Zones.** A member can publish its data centre or zone in the register [`ZONE`]. Nine of ten probes and gossip
//! datagrams then stay in the zone, where traffic is cheap. An unreachable zone is reported as one event, before those
//! about its members.
//!
//! **Leaving.** A node announces its leave until every member has most likely received it. If another member claims
//! that it has left, the node itself is pinged. The claim is accepted if it confirms the leave or does not respond.
//!
//! **Security.** With a key, each frame is accepted once, and only from a sender that has proved that it sends now and
//! receives at its address. Replayed frames change nothing, and an unknown address never receives more bytes than it
//! sent.
//!
//! **Identities.** All members share the key, so a frame does not prove its author. A node can have an [`Identity`]:
//! the operator has signed its name together with a public key. Two such nodes exchange their certificates at first
//! contact, and seal all further frames with a key that only the two have. [`Node::ban`] excludes a member from the
//! whole cluster.
//!
//! # Scope
//!
//! Membership is eventually consistent and does not provide consensus: two nodes may differ for some seconds, and agree
//! once the network allows it. Registers do not replace a database: they are small, few, and written only by their
//! owner. The application decides how to react to a failure.
//!
//! # Features
//!
//! * `std`: computes the checksum of plain frames with the processor's CRC instruction, which only std can detect. The
//!   crate itself stays `no_std`. All adapters enable it.
//! * `serde`: implements `Serialize` and `Deserialize` for [`Config`]. It gains fields with releases, so it needs a format
//!   with names, such as JSON or TOML, and not postcard. [`Event`], [`Peer`] and [`Entry`] get `Serialize`.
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

mod buggify;
mod channels;
mod checked;
mod config;
mod contact;
mod context;
mod detector;
mod event;
mod gossip;
#[doc(hidden)]
pub mod internal;
mod limits;
mod machine;
mod members;
mod node;
mod pace;
mod refutation;
mod replay;
mod rng;
mod roster;
mod stats;
mod sync;
mod timers;
mod transport;
mod verify;

#[cfg(buggify)]
pub use buggify::{SWITCHES, fired};
pub use checked::Checked;
pub use config::{Bound, Config, ConfigError, Local};
pub use contact::Contact;
pub use event::{Event, Fact, JoinFailure};
pub use machine::{Instant, Machine, StreamId, StreamInput, Transmit};
pub use members::channels::{CHANNELS_MAX, Channel};
pub use members::missing::MissingMember;
pub use members::registers::{
    IDENTITY, REGISTER_BYTES_MAX, REGISTERS_MAX, RegisterError, ZONE, ZONE_MAX, is_reserved, read_zone,
};
pub use members::view::{Member, Members, Peer};
pub use node::Node;
pub use node::commands::{Membership, SetRegisters};
pub use node::metrics::{MetricKind, Metrics};
pub use node::snapshot::RestoreError;
pub use roster::{Entry, Lost, Roster};
pub use stats::{DropReason, Histogram, Load, Stats};
pub use swim_codec::limits::{CHANNEL_NAME_MAX, PLAIN_MAX};
pub use swim_codec::{
    Addr, Ban, BanOutcome, ClusterId, Coordinate, Document, Epoch, Identity, Incarnation, InvalidDocument,
    InvalidKey, InvalidName, Key, KeyFingerprint, KeyId, Keyring, KeyringError, MemberId, Mode, Name,
    Operator, OperatorKey, Origin, Record, Snapshot, SnapshotError, SnapshotWriter, State, Suite,
};
pub use sync::join_status::{JoinError, JoinStatus, SeedList};
