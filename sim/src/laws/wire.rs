//! Messages of datagrams and streams, decoded into plain values.

use std::collections::BTreeMap;
use std::hash::Hasher as _;

use siphasher::sip::SipHasher13;
use swim_codec::{
    ChannelMessage, ChannelMessages, ClusterId, Cookie, Keyring, LinkMessages, MemberId, Message, Mode,
    Nonce, STREAM_PREFIX_LEN, Status, StreamDecoder, WatchMessages, limits,
};
use swim_core::{Addr, Epoch, Name, StreamId};

use super::Map;
use super::view::Version;
use crate::{Arrival, Call, NodeId};

/// A message of the protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WireMessage {
    Ping(Nonce),
    PingReq(MemberId),
    Ack(Nonce),
    Nack(Nonce),
    Claim {
        member: Name,
        addr: Addr,
        version: Version,
        status: Status,
    },
    Register {
        owner: Name,
        epoch: Epoch,
        key: String,
        stamp: u64,
        /// Hash of the value; `None` if the register was removed.
        value: Option<u64>,
    },
    Sync,
    Digest,
    Want,
    Coordinate,
    Challenge(Cookie),
    Echo(Cookie),
    /// A message between applications.
    Payload,
    /// A hint, or the end of a watch.
    Watch,
    /// The checksum of the state channels.
    ChannelChecksum,
    /// Any other message about state channels.
    Channel,
}

/// Decodes the messages of a frame; `None` if it is not a valid frame of this cluster.
pub(super) fn read(keyring: &mut Keyring, cluster: ClusterId, bytes: &[u8]) -> Option<Vec<WireMessage>> {
    let mut bytes = bytes.to_vec();
    let frame = keyring.open(cluster, &mut bytes).ok()?;
    let mut messages: Vec<_> =
        frame.messages().map(|message| WireMessage::of(&message.ok()?)).collect::<Option<_>>()?;
    for message in ChannelMessages::new(frame.body) {
        messages.push(match message.ok()? {
            ChannelMessage::Checksum(_) => WireMessage::ChannelChecksum,
            _ => WireMessage::Channel,
        });
    }
    if messages.is_empty() {
        let payloads = LinkMessages::new(frame.body).filter_map(Result::ok);
        messages.extend(payloads.map(|_| WireMessage::Payload));
        messages.extend(WatchMessages::new(frame.body).filter_map(Result::ok).map(|_| WireMessage::Watch));
    }
    Some(messages)
}

/// Returns the length of a received frame, with the longer tag of this keyring if the frame is plain. A node that gets its first
/// key seals its response to such a frame.
pub(super) fn len_under(keyring: &Keyring, frame: &[u8]) -> usize {
    // The seal is in the low bits of the third byte.
    let is_plain = frame.get(2).is_some_and(|byte| byte % 16 == 0);
    let accepts_plain = matches!(keyring.mode(), Some(Mode::AcceptPlain { .. }));
    let longer_by =
        if is_plain && accepts_plain { keyring.overhead() - Keyring::plain().overhead() } else { 0 };
    frame.len() + longer_by
}

/// Decodes one write to a stream, which has to be a frame behind its length.
pub(super) fn read_write(
    keyring: &mut Keyring,
    cluster: ClusterId,
    bytes: &[u8],
) -> Option<Vec<WireMessage>> {
    let (length, frame) = bytes.split_first_chunk::<STREAM_PREFIX_LEN>()?;
    let is_whole = u32::from_be_bytes(*length) as usize == frame.len();
    read(keyring, cluster, frame).filter(|_| is_whole)
}

impl WireMessage {
    fn of(message: &Message<'_>) -> Option<Self> {
        Some(match message {
            Message::Ping(ping) => Self::Ping(ping.nonce),
            Message::PingReq(ping_req) => Self::PingReq(ping_req.target),
            Message::Ack(ack) => Self::Ack(ack.nonce),
            Message::Nack(nack) => Self::Nack(nack.nonce),
            Message::Claim(claim) => Self::Claim {
                member: Name::new(claim.name).ok()?,
                addr: claim.addr.to_addr(),
                version: Version { epoch: claim.epoch, incarnation: claim.incarnation },
                status: claim.status,
            },
            Message::Register(register) => Self::Register {
                owner: Name::new(register.owner).ok()?,
                epoch: register.epoch,
                key: register.key.to_owned(),
                stamp: register.stamp,
                value: register.value.map(value_hash),
            },
            Message::Sync(_) => Self::Sync,
            Message::Digest(_) => Self::Digest,
            Message::Want(_) => Self::Want,
            Message::Coordinate(_) => Self::Coordinate,
            Message::Challenge(challenge) => Self::Challenge(challenge.cookie),
            Message::Echo(echo) => Self::Echo(echo.cookie),
        })
    }
}

/// Hash that laws store in place of a register's value, a datagram or a message.
pub(super) fn value_hash(value: &[u8]) -> u64 {
    let mut hasher = SipHasher13::new();
    hasher.write(value);
    hasher.finish()
}

/// The messages of datagrams that were sent lately, so that their arrival needs no second decryption.
#[derive(Default)]
pub(super) struct InFlight(Map<Vec<u8>, (ClusterId, Vec<WireMessage>)>);

impl InFlight {
    /// Lost datagrams would stay for ever.
    const MAX: usize = 2_048;

    pub(super) fn insert(&mut self, cluster: ClusterId, bytes: &[u8], messages: Vec<WireMessage>) {
        if self.0.len() == Self::MAX {
            self.0.clear();
        }
        self.0.insert(bytes.to_vec(), (cluster, messages));
    }

    /// Returns the same as [`read`].
    pub(super) fn read(
        &mut self,
        keyring: &mut Keyring,
        cluster: ClusterId,
        bytes: &[u8],
    ) -> Option<Vec<WireMessage>> {
        match self.0.swap_remove(bytes) {
            Some((sent_in, messages)) if sent_in == cluster => Some(messages),
            _ => read(keyring, cluster, bytes),
        }
    }
}

/// Reassembles the frames that nodes receive on streams.
#[derive(Default)]
pub(super) struct StreamReader(BTreeMap<(NodeId, StreamId), StreamDecoder>);

impl StreamReader {
    /// Returns the messages of the frames that this call completes.
    pub(super) fn receive(
        &mut self,
        node: NodeId,
        call: &Call<'_>,
        keyring: &mut Keyring,
        cluster: ClusterId,
    ) -> Vec<WireMessage> {
        let mut received = Vec::new();
        match call {
            Call::Start => self.0.retain(|(other, _), _| *other != node),
            Call::Stream { stream, arrival: Arrival::Data(bytes) } => {
                let new = || StreamDecoder::new(limits::STREAM_FRAME_MAX);
                let decoder = self.0.entry((node, *stream)).or_insert_with(new);
                decoder.push(bytes);
                while let Ok(Some(frame)) = decoder.next_frame() {
                    received.extend(read(keyring, cluster, frame).into_iter().flatten());
                }
            }
            Call::Stream { stream, arrival: Arrival::Finished | Arrival::Failed } => {
                self.0.remove(&(node, *stream));
            }
            _ => {}
        }
        received
    }
}
