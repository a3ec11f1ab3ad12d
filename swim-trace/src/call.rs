//! Inputs and outputs of a node, as a trace encodes them: method calls, commands to the driver, and hashes of what was
//! sent.

use std::fmt::{self, Write as _};
use std::hash::Hasher as _;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;
use swim_core::internal::JournalInput;
use swim_core::internal::NodeInternals as _;
use swim_core::{
    Addr, Ban, Event, Instant, KeyId, Machine as _, MemberId, Node, SeedList, StreamId, StreamInput, Transmit,
};

use crate::encoding::{self, Listed, Named, StreamEncoding};
use crate::initial_state::{Keys, Secrets};
use crate::replay::ReplayError;

/// An input of a node. `Display` describes it, without its content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call<'a>(#[serde(borrow)] pub(crate) Kind<'a>);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
// The order of the variants is part of the format.
pub(crate) enum Kind<'a> {
    Datagram {
        #[serde(with = "encoding::addr")]
        from: Addr,
        #[serde(serialize_with = "encoding::bytes")]
        bytes: &'a [u8],
    },
    Stream {
        #[serde(with = "StreamEncoding")]
        stream: StreamId,
        #[serde(borrow)]
        input: Input<'a>,
    },
    Timeout,
    Join(Vec<Listed>),
    Leave,
    Set {
        key: &'a str,
        #[serde(serialize_with = "encoding::bytes")]
        value: &'a [u8],
    },
    Remove {
        key: &'a str,
    },
    /// `Reconfigure` in format 1.
    #[serde(skip_serializing, deserialize_with = "encoding::positional")]
    ReconfigurePositional(Box<Named>),
    SetKeyring(Keys),
    Reconfigure(Box<Named>),
    // Since format 3.
    OpenLinks,
    DialLink([u8; 8]),
    SendPayload {
        to: [u8; 8],
        #[serde(serialize_with = "encoding::bytes")]
        payload: &'a [u8],
    },
    Random,
    KeyMismatch {
        sender: [u8; 8],
        key: Option<u8>,
    },
    // Since format 4.
    Ban(#[serde(with = "encoding::ban")] Ban),
    // Since format 5.
    Advertise(#[serde(with = "encoding::addr")] Addr),
    // Since format 6.
    WatchExits,
    Refusal(#[serde(with = "StreamEncoding")] StreamId),
    // Since format 7.
    SeedsPending,
    SeedsWithSelf,
    SeedsOnlySelf,
    SetState {
        channel: &'a str,
        #[serde(serialize_with = "encoding::bytes")]
        value: &'a [u8],
    },
    RemoveState {
        channel: &'a str,
    },
    LeaveWithin(Duration),
    // Since format 8.
    ReportLoss,
}

impl<'a> Kind<'a> {
    /// Returns `None` for an input that this version does not know.
    pub(crate) fn of(told: &JournalInput<'a>) -> Option<Self> {
        Some(match *told {
            JournalInput::Datagram { from, bytes } => Self::Datagram { from: from.clone(), bytes },
            JournalInput::Stream { stream, input } => Self::Stream { stream, input: Input::of(input) },
            JournalInput::Timeout => Self::Timeout,
            JournalInput::Join(seeds) => Self::Join(seeds.iter().cloned().map(Listed).collect()),
            JournalInput::Leave => Self::Leave,
            JournalInput::Set { key, value } => Self::Set { key, value },
            JournalInput::Remove { key } => Self::Remove { key },
            JournalInput::Reconfigure(config) => Self::Reconfigure(Box::new(Named(config.clone()))),
            JournalInput::SetKeyring(keyring) => Self::SetKeyring(Keys::of(keyring)),
            JournalInput::OpenLinks => Self::OpenLinks,
            JournalInput::DialLink(peer) => Self::DialLink(*peer.as_bytes()),
            JournalInput::SendPayload { to, payload } => Self::SendPayload { to: *to.as_bytes(), payload },
            JournalInput::Random => Self::Random,
            JournalInput::KeyMismatch { sender, key } => {
                Self::KeyMismatch { sender: *sender.as_bytes(), key: key.map(KeyId::get) }
            }
            JournalInput::Ban(ban) => Self::Ban(ban.clone()),
            JournalInput::Advertise(addr) => Self::Advertise(addr.clone()),
            JournalInput::WatchExits => Self::WatchExits,
            JournalInput::Refusal(stream) => Self::Refusal(stream),
            JournalInput::DescribeSeeds(SeedList::Pending) => Self::SeedsPending,
            JournalInput::DescribeSeeds(SeedList::WithSelf) => Self::SeedsWithSelf,
            JournalInput::DescribeSeeds(SeedList::OnlySelf) => Self::SeedsOnlySelf,
            JournalInput::WriteState { channel, value: Some(value) } => Self::SetState { channel, value },
            JournalInput::WriteState { channel, value: None } => Self::RemoveState { channel },
            JournalInput::LeaveWithin(time) => Self::LeaveWithin(time),
            JournalInput::ReportLoss => Self::ReportLoss,
            _ => return None,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Input<'a> {
    Accepted(#[serde(with = "encoding::addr")] Addr),
    Connected,
    Data(#[serde(serialize_with = "encoding::bytes")] &'a [u8]),
    Written,
    Finished,
    Failed,
}

impl<'a> Input<'a> {
    pub(crate) fn of(input: &'a StreamInput<'_>) -> Self {
        match input {
            StreamInput::Accepted { from } => Self::Accepted(from.clone()),
            StreamInput::Connected => Self::Connected,
            StreamInput::Data(bytes) => Self::Data(bytes),
            StreamInput::Written => Self::Written,
            StreamInput::Finished => Self::Finished,
            StreamInput::Failed => Self::Failed,
        }
    }

    fn to_stream_input<'b>(&self, scratch: &'b mut Vec<u8>) -> StreamInput<'b> {
        match self {
            Self::Accepted(from) => StreamInput::Accepted { from: from.clone() },
            Self::Connected => StreamInput::Connected,
            Self::Data(bytes) => {
                scratch.extend_from_slice(bytes);
                StreamInput::Data(scratch)
            }
            Self::Written => StreamInput::Written,
            Self::Finished => StreamInput::Finished,
            Self::Failed => StreamInput::Failed,
        }
    }
}

impl Call<'_> {
    /// Calls the node. Fails only if a secret is missing.
    pub(crate) fn apply(
        &self,
        node: &mut Node,
        now: Instant,
        secrets: &Secrets<'_>,
    ) -> Result<(), ReplayError> {
        match &self.0 {
            Kind::Datagram { from, bytes } => node.handle_datagram(now, from, &mut bytes.to_vec()),
            Kind::Stream { stream, input } => {
                let mut scratch = Vec::new();
                node.handle_stream(now, *stream, input.to_stream_input(&mut scratch));
                // Accepts new links, as the recorded driver did. The calls that follow from them are recorded.
                while node.accept_link().is_some() {}
            }
            Kind::Timeout => node.handle_timeout(now),
            Kind::Join(seeds) => {
                let seeds: Vec<Addr> = seeds.iter().map(|Listed(addr)| addr.clone()).collect();
                node.join(now, &seeds);
            }
            Kind::Leave => node.leave(now),
            // Errors are not recorded, since the same state and input produce them again.
            Kind::Set { key, value } => drop(node.set(now, key, value)),
            Kind::Remove { key } => drop(node.remove(now, key)),
            Kind::SetKeyring(keys) => node.set_keyring(keys.to_keyring(secrets)?),
            Kind::ReconfigurePositional(config) | Kind::Reconfigure(config) => {
                drop(node.reconfigure(now, config.0.clone()));
            }
            Kind::OpenLinks => node.open_links(),
            Kind::DialLink(peer) => drop(node.dial_link(MemberId::from_bytes(*peer))),
            Kind::SendPayload { to, payload } => node.send_payload(MemberId::from_bytes(*to), payload),
            Kind::Random => {
                let _number = node.random();
            }
            Kind::KeyMismatch { sender, key } => {
                node.on_key_mismatch(MemberId::from_bytes(*sender), key.map(KeyId::new));
            }
            Kind::Ban(ban) => drop(node.ban(now, ban)),
            Kind::Advertise(addr) => drop(node.advertise(now, addr)),
            Kind::WatchExits => node.watch_exits(),
            Kind::ReportLoss => node.report_loss(),
            Kind::Refusal(stream) => node.handle_refusal(now, *stream),
            Kind::SeedsPending => node.describe_seeds(now, SeedList::Pending),
            Kind::SeedsWithSelf => node.describe_seeds(now, SeedList::WithSelf),
            Kind::SeedsOnlySelf => node.describe_seeds(now, SeedList::OnlySelf),
            Kind::SetState { channel, value } => drop(node.set_state(now, channel, value)),
            Kind::RemoveState { channel } => drop(node.remove_state(now, channel)),
            Kind::LeaveWithin(time) => node.leave_within(now, *time),
        }
        Ok(())
    }
}

impl fmt::Display for Call<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Datagram { from, bytes } => write!(f, "a datagram of {} bytes from {from}", bytes.len()),
            Kind::Stream { stream, input } => write!(f, "{}: {input}", Stream(*stream)),
            Kind::Timeout => f.write_str("time passed"),
            Kind::Join(seeds) => {
                f.write_str("the command to join through")?;
                seeds.iter().try_for_each(|Listed(addr)| write!(f, " {addr}"))
            }
            Kind::Leave => f.write_str("the command to leave"),
            Kind::Set { key, value } => write!(f, "the command to set {key} to {} bytes", value.len()),
            Kind::Remove { key } => write!(f, "the command to remove {key}"),
            Kind::SetKeyring(Keys::None) => f.write_str("the command to use no keys"),
            Kind::SetKeyring(Keys::Some { fingerprints, .. } | Keys::Identified { fingerprints, .. }) => {
                write!(f, "the command to use the keys {}", fingerprints.join(" "))
            }
            Kind::ReconfigurePositional(_) | Kind::Reconfigure(_) => {
                f.write_str("the command to use other settings")
            }
            Kind::OpenLinks => f.write_str("the command to accept links"),
            Kind::DialLink(peer) => {
                write!(f, "the command to open a link to {:?}", MemberId::from_bytes(*peer))
            }
            Kind::SendPayload { to, payload } => {
                write!(f, "the command to send {} bytes to {:?}", payload.len(), MemberId::from_bytes(*to))
            }
            Kind::Random => f.write_str("the command to draw a random number"),
            Kind::KeyMismatch { sender, .. } => {
                write!(f, "a frame of {:?} with an unknown key", MemberId::from_bytes(*sender))
            }
            Kind::Ban(ban) => write!(f, "the command to ban {}", ban.name()),
            Kind::Advertise(addr) => write!(f, "the command to advertise {addr}"),
            Kind::WatchExits => f.write_str("the command to watch for exits"),
            Kind::ReportLoss => f.write_str("the command to report packet loss"),
            Kind::Refusal(stream) => write!(f, "{}: refused", Stream(*stream)),
            Kind::SeedsPending => f.write_str("the names of the seeds are being resolved"),
            Kind::SeedsWithSelf => f.write_str("the node is one of its seeds"),
            Kind::SeedsOnlySelf => f.write_str("the node is its only seed"),
            Kind::SetState { channel, value } => {
                write!(f, "the command to set the state channel {channel} to {} bytes", value.len())
            }
            Kind::RemoveState { channel } => write!(f, "the command to remove the state channel {channel}"),
            Kind::LeaveWithin(time) => write!(f, "the command to leave within {time:?}"),
        }
    }
}

impl fmt::Display for Input<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted(from) => write!(f, "accepted from {from}"),
            Self::Connected => f.write_str("connected"),
            Self::Data(bytes) => write!(f, "received {} bytes", bytes.len()),
            Self::Written => f.write_str("written"),
            Self::Finished => f.write_str("finished by the peer"),
            Self::Failed => f.write_str("failed"),
        }
    }
}

/// Displays a stream.
pub(crate) struct Stream(pub(crate) StreamId);

impl fmt::Display for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            StreamId::Dialed(number) => write!(f, "dialled stream {number}"),
            StreamId::Accepted(number) => write!(f, "accepted stream {number}"),
        }
    }
}

/// An output of a node. Bytes and events are reduced to a hash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Output {
    /// Send a datagram.
    Datagram {
        /// Address of the receiver.
        #[serde(with = "encoding::addr")]
        to: Addr,
        /// Digest of the datagram.
        said: Digest,
    },
    /// Open a stream.
    Connect {
        /// Id of the stream.
        #[serde(with = "StreamEncoding")]
        stream: StreamId,
        /// Address of the peer.
        #[serde(with = "encoding::addr")]
        to: Addr,
    },
    /// Write to a stream.
    Write {
        /// Id of the stream.
        #[serde(with = "StreamEncoding")]
        stream: StreamId,
        /// Digest of the bytes.
        said: Digest,
    },
    /// Close the sending side of a stream.
    Finish {
        /// Id of the stream.
        #[serde(with = "StreamEncoding")]
        stream: StreamId,
    },
    /// Abort a stream.
    Abort {
        /// Id of the stream.
        #[serde(with = "StreamEncoding")]
        stream: StreamId,
    },
    /// Nothing to send until the next input.
    Rest {
        /// Time of the next timeout, in nanoseconds; `None` once the node has ended.
        deadline: Option<u64>,
    },
    /// An event for the application.
    Event {
        /// Version of the node after the event.
        version: u64,
        /// Hash of the event.
        hash: u32,
    },
    /// No further event.
    NoEvent,
}

/// Length and hash of bytes that were sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Digest {
    /// Number of bytes.
    pub len: u32,
    /// Half of their `SipHash`.
    pub hash: u32,
}

impl Digest {
    fn of(bytes: &[u8]) -> Self {
        let mut hasher = SipHasher13::new();
        hasher.write(bytes);
        Self { len: u32::try_from(bytes.len()).unwrap_or(u32::MAX), hash: half_of(&hasher) }
    }
}

impl Output {
    pub(crate) fn of_transmit(transmit: Option<&Transmit>, bytes: &[u8], deadline: Option<Instant>) -> Self {
        match transmit {
            Some(Transmit::Datagram { to }) => Self::Datagram { to: to.clone(), said: Digest::of(bytes) },
            Some(&Transmit::Connect { stream, ref to }) => Self::Connect { stream, to: to.clone() },
            Some(&Transmit::Write { stream }) => Self::Write { stream, said: Digest::of(bytes) },
            Some(&Transmit::Finish { stream }) => Self::Finish { stream },
            Some(&Transmit::Abort { stream }) => Self::Abort { stream },
            None => Self::Rest { deadline: deadline.map(Instant::as_nanos) },
        }
    }

    /// Returns whether the node has nothing more to send, or no more events, after this.
    pub(crate) fn is_last(&self) -> bool {
        matches!(self, Self::Rest { .. } | Self::NoEvent)
    }

    pub(crate) fn of_event(event: Option<&Event>) -> Self {
        let Some(Event { version, fact }) = event else { return Self::NoEvent };
        let mut text = HashWriter(SipHasher13::new());
        // Writing to a hasher cannot fail.
        let _ = write!(text, "{fact:?}");
        Self::Event { version: *version, hash: half_of(&text.0) }
    }
}

/// Hashes a text while it is formatted, without storing it.
struct HashWriter(SipHasher13);

impl fmt::Write for HashWriter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.write(text.as_bytes());
        Ok(())
    }
}

#[allow(clippy::cast_possible_truncation, reason = "half of a hash is a hash")]
fn half_of(hasher: &SipHasher13) -> u32 {
    hasher.finish() as u32
}

impl fmt::Display for Output {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Datagram { to, said } => write!(f, "a datagram of {said} to {to}"),
            Self::Connect { stream, to } => write!(f, "{}: connect to {to}", Stream(*stream)),
            Self::Write { stream, said } => write!(f, "{}: write {said}", Stream(*stream)),
            Self::Finish { stream } => write!(f, "{}: finish", Stream(*stream)),
            Self::Abort { stream } => write!(f, "{}: abort", Stream(*stream)),
            Self::Rest { deadline: Some(nanos) } => {
                write!(f, "nothing to send before {}", Instant::from_nanos(*nanos))
            }
            Self::Rest { deadline: None } => f.write_str("the end"),
            Self::Event { version, hash } => write!(f, "event {version} ({hash:08x})"),
            Self::NoEvent => f.write_str("no event"),
        }
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes ({:08x})", self.len, self.hash)
    }
}
