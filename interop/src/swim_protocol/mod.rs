//! Python's `swim-protocol` 0.6.3: its packets, and a member that speaks the protocol.
//!
//! A packet is a signed pickle. Unpickling in Python executes code, so anyone with the secret controls the Python
//! members. This decoder never executes anything: it checks the signature first, supports only the opcodes and the
//! seven classes that packets use, and rejects everything else.
//!
//! ```
//! use interop::swim_protocol::{Content, Packet, Secret, Source};
//!
//! let secret = Secret::new(b"secret");
//! let ping = Packet { source: Source { name: "10.0.0.1:2001", validity: [7; 8] }, content: Content::Ping };
//! let datagram = secret.seal(&ping, [0; 16]); // use a different salt for each packet
//! assert_eq!(secret.open(&datagram), Ok(ping));
//! ```
//!
//! [`Node`] is a member of such a cluster.

mod node;
mod pickle;

use alloc::vec::Vec;
use core::fmt;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

pub use node::{Member, Node, Stats, Transmit, Values};

/// Maximum number of metadata entries in a packet.
pub const METADATA_MAX: usize = 512;

/// A message between members, as `swimprotocol.packet` defines it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Packet<'a> {
    /// Member that sends the packet.
    pub source: Source<'a>,
    /// Type and fields of the message.
    pub content: Content<'a>,
}

/// A member and its current run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source<'a> {
    /// Name of the member, which is its address as `host:port`.
    pub name: &'a str,
    /// Random number, different in each run of the member.
    pub validity: [u8; 8],
}

/// Type and fields of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content<'a> {
    /// Requests an [`Ack`](Self::Ack). Any other packet counts as a response, too.
    Ping,
    /// Requests an indirect probe: the receiver pings the target.
    PingReq {
        /// Name of the member to ping.
        target: &'a str,
    },
    /// Response to a ping.
    Ack,
    /// An update about a member.
    Gossip {
        /// Name of the member.
        name: &'a str,
        /// Lamport clock of the update.
        clock: u64,
        /// Status of the member.
        status: Status,
        /// Metadata of the member, if the sender knows it.
        metadata: Option<Metadata<'a>>,
    },
    /// Acknowledges an update.
    GossipAck {
        /// Name of the member that the update is about.
        name: &'a str,
        /// Lamport clock of the update.
        clock: u64,
    },
}

/// Whether a member responds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// Responds to pings.
    Online = 1,
    /// Has not responded since it was suspected.
    Offline = 2,
    /// Did not respond to the last probe.
    Suspect = 4,
}

/// The metadata of a member: values by key, sorted by key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Metadata<'a>(Vec<(&'a str, &'a [u8])>);

impl<'a> Metadata<'a> {
    /// Returns the entries, sorted by key.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&'a str, &'a [u8])> {
        self.0.iter().copied()
    }
}

/// If a key occurs more than once, its last value is kept.
impl<'a> FromIterator<(&'a str, &'a [u8])> for Metadata<'a> {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a [u8])>>(entries: I) -> Self {
        let mut entries: Vec<_> = entries.into_iter().collect();
        entries.reverse();
        entries.sort_by_key(|&(key, _)| key);
        entries.dedup_by_key(|&mut (key, _)| key);
        Self(entries)
    }
}

/// Length of the salt of a signature, in bytes.
pub const SALT: usize = LENGTHS[0] as usize;
const DIGEST: usize = LENGTHS[1] as usize;
/// Lengths of salt and digest.
const LENGTHS: [u8; 2] = [16, 32];

/// Length of the prefix, which contains the lengths of salt, digest and pickle.
const PREFIX: usize = 6;
const PREFIX_XOR: &[u8; PREFIX] = b"SWIM?!";
/// Release of the Python implementation. It is part of the signature, so that members of other releases reject the
/// packets.
const VERSION: &[u8] = b"0.6.3";

/// The shared secret of a cluster, which signs packets.
#[derive(Clone)]
pub struct Secret(Hmac<Sha256>);

/// The error when opening a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The bytes are truncated or belong to another protocol.
    Damaged,
    /// The signature is invalid: the packet was sealed with another secret or by another release, or corrupted.
    Signature,
    /// The signature is valid, but the content is not a message of release 0.6.3.
    Content,
}

impl Secret {
    /// Creates a secret from the `SWIM_SECRET` of the other members.
    #[must_use]
    pub fn new(secret: &[u8]) -> Self {
        let Ok(mut keyed) = Hmac::new_from_slice(secret) else {
            unreachable!("HMAC takes keys of any length")
        };
        keyed.update(VERSION);
        Self(keyed)
    }

    /// Verifies and decodes a datagram, or all bytes of a connection. Bytes after the packet are ignored, as by the
    /// Python implementation.
    ///
    /// # Errors
    ///
    /// [`Refusal`]. The Python implementation drops such packets silently.
    pub fn open<'a>(&self, bytes: &'a [u8]) -> Result<Packet<'a>, Refusal> {
        let (salt, digest, pickle) = split(bytes).ok_or(Refusal::Damaged)?;
        self.signature(salt, pickle).verify_slice(digest).map_err(|_| Refusal::Signature)?;
        pickle::read(pickle).ok_or(Refusal::Content)
    }

    /// Encodes and signs a packet. Use a different salt for each.
    #[must_use]
    pub fn seal(&self, packet: &Packet<'_>, salt: [u8; SALT]) -> Vec<u8> {
        let mut bytes = alloc::vec![0; PREFIX + SALT + DIGEST];
        pickle::write(packet, &mut bytes);
        let (head, pickle) = bytes.split_at_mut(PREFIX + SALT + DIGEST);
        let len = u32::try_from(pickle.len()).unwrap_or(u32::MAX).to_be_bytes();
        let prefix = [LENGTHS[0], LENGTHS[1], len[0], len[1], len[2], len[3]];
        head[..PREFIX].copy_from_slice(&xor(prefix));
        head[PREFIX..PREFIX + SALT].copy_from_slice(&salt);
        head[PREFIX + SALT..].copy_from_slice(&self.signature(&salt, pickle).finalize().into_bytes());
        bytes
    }

    fn signature(&self, salt: &[u8], pickle: &[u8]) -> Hmac<Sha256> {
        let mut keyed = self.0.clone();
        keyed.update(salt);
        keyed.update(pickle);
        keyed
    }
}

/// Splits a packet into salt, digest and pickle, without verifying them.
fn split(bytes: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let (prefix, rest) = bytes.split_first_chunk::<PREFIX>()?;
    let [salt, digest, len @ ..] = xor(*prefix);
    let (salt, rest) = rest.split_at_checked(salt.into())?;
    let (digest, rest) = rest.split_at_checked(digest.into())?;
    let pickle = rest.get(..usize::try_from(u32::from_be_bytes(len)).ok()?)?;
    (digest.len() == DIGEST).then_some((salt, digest, pickle))
}

fn xor(prefix: [u8; PREFIX]) -> [u8; PREFIX] {
    core::array::from_fn(|at| prefix[at] ^ PREFIX_XOR[at])
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}
