//! Traces: all inputs and outputs of a running node in a file, to replay with a new node.
//!
//! A [`Node`](swim_core::Node) is a pure state machine, so the same inputs produce the same outputs. [`record`] creates
//! a node that writes each input to a file before it handles it, and each output after. Any driver can run this node.
//! [`Trace::replay`] passes the same inputs at the same times to a new node, on any machine, and reports the first
//! output that differs. So a failure in production can be studied with a debugger, with more logging, or with another
//! version of the code. [`Trace::compare`] continues after a difference, and counts them.
//!
//! ```
//! use swim_core::{ClusterId, Config, Epoch, Instant, Keyring, Local, Machine, Name};
//! use swim_trace::{Ending, InitialState, Trace, record};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let local = Local {
//!     cluster: ClusterId::from_name("orders"),
//!     name: Name::new("alice")?,
//!     addr: std::net::SocketAddr::from(([127, 0, 0, 1], 7000)).into(),
//!     epoch: Epoch::new(1).unwrap(),
//! };
//! let (config, keyring) = (Config::lan(), Keyring::plain());
//! let initial = InitialState { config, local, keyring, seed: [7; 32], now: Instant::ZERO, snapshot: None };
//! let file = std::env::temp_dir().join(format!("alice-{}.trace", std::process::id()));
//! let (mut node, _recording) = record(&file, 1 << 20, &initial)?;
//!
//! // In a program, an adapter does this: adapter_tokio::machine::spawn(node, sockets).
//! node.set(Instant::from_nanos(5), "role", b"primary")?;
//! node.handle_timeout(Instant::from_nanos(10_000_000_000));
//! while node.poll_transmit(&mut Vec::new()).is_some() {}
//!
//! let bytes = std::fs::read(&file)?;
//! let replayed = Trace::parse(&bytes)?.replay(&[], |now, seen| println!("{now} {seen:?}"))?;
//! assert_eq!(replayed.verdict, Ok(Ending::Whole));
//! assert_eq!(replayed.node.local().register("role"), Some(&b"primary"[..]));
//! # std::fs::remove_file(&file)?;
//! # Ok(())
//! # }
//! ```
//!
//! # Secrets
//!
//! A trace contains the settings, the name and address, the seed of the node's random numbers, the snapshot that it
//! started from, and each datagram, stream, command and time. It does not contain keys, only their fingerprints, and
//! datagrams remain encrypted. So a replay needs the keys, and the [identity](Trace::with_identity) of a node that had
//! one. The file is readable by its owner only: the registers in it are not encrypted, and the seed makes
//! the running node predictable.
//!
//! # The file
//!
//! The first line is `swim trace 8`. Frames follow, each a length and as many bytes in the encoding of [`postcard`].
//! The first frame contains the version that wrote the file, the second one the initial state of the node, and each
//! further one an input or an output. Datagrams that the node sent are reduced to their length and a hash. A node in an
//! idle cluster writes about 300 bytes per second.
//!
//! Settings are encoded by name, as JSON. Missing settings have their defaults, and unknown ones are ignored. Older
//! formats can be read, too: format 7 lacks reports of packet loss, format 6 also state channels, format 5 also watches,
//! format 4 also changes of the address, format 3 also identities and bans, format 2 also links, and format 1
//! encodes the settings by position.
//!
//! Each input is in the file before the node handles it. So after a crash, the last input of the trace is the one that
//! caused it. If the file ends within a frame, it is replayed up to there. When the file has reached its maximum size,
//! recording stops, and the node continues.

#![forbid(unsafe_code)]

mod call;
mod encoding;
mod initial_state;
mod record;
mod replay;

pub use call::{Call, Digest, Output};
pub use initial_state::InitialState;
pub use record::{RecordError, Recording, Stopped, record};
pub use replay::{
    Comparison, Difference, Differences, Ending, ReplayError, Replayed, Seen, Trace, TraceError,
};
