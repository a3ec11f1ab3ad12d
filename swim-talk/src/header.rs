//! The encoding of messages between programs: a header, ids, and a body.
//!
//! ```text
//! payload = header (postcard) · ids of 8 bytes each, as many as the header says · body
//! ```
//!
//! The variants of [`Header`] are described in `docs/wire.md`, under *Application messages*.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Deref;
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swim_core::{Epoch, MemberId};

use crate::call_error::CallError;
use crate::message::{Run, TraceContext};
use crate::parts::PartNumber;
use crate::schema::SchemaHash;
use crate::topic::{TopicId, TopicKey};

pub(crate) mod ids;
pub(crate) mod names;

/// Maximum length of a header, in bytes.
pub(crate) const HEADER_MAX: usize = 64;
/// Maximum number of times that a message is forwarded.
pub(crate) const HOPS_MAX: u8 = 4;

/// The topic of key-values.
pub(crate) const STORE_TOPIC: TopicId = TopicId::new("talk/store", "1");
/// The topic of locks.
pub(crate) const LOCK_TOPIC: TopicId = TopicId::new("talk/locks", "1");

pub(crate) const ID_LEN: usize = 8;
/// Upper bound of all counters in headers, so that adding to a received one cannot overflow.
pub(crate) const COUNT_MAX: u64 = 1 << 62;

/// The id of a member on the wire.
pub(crate) type Id = [u8; ID_LEN];

// The order of the variants and fields is the wire format: append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Header {
    /// A message without a response.
    Tell {
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
        number: SeqNo,
        ids: Ids,
    },
    /// A request.
    Ask {
        call: u32,
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
        /// Milliseconds until the deadline: a duration, because the clocks of members may differ.
        timeout: u32,
        acks: bool,
        ids: Ids,
    },
    /// A response, or a part of one for a caller that does not use flow control.
    Response {
        call: u32,
        last: bool,
        /// Number of requests that are queued or active at the sender, at most 255.
        load: u8,
    },
    /// The request has failed. The body is a [`CallError`].
    Error { call: u32 },
    /// The request was received.
    Ack { call: u32 },
    /// The caller no longer waits for a response.
    Cancel { call: u32 },
    /// Flow control: the last message of a topic that a subscriber has read.
    Read {
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
        number: u64,
    },
    /// The last message published to a topic, for subscribers that may have missed it.
    LastSeqNo {
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
        number: SeqNo,
    },
    /// A message to all members.
    Broadcast(BroadcastHeader),
    /// Requests broadcasts that the sender has missed.
    Fetch { origin: Origin, first: u64, last: u64 },
    /// The last broadcast of each origin that the sender has. Travels by datagram, and before the response to a fetch.
    Frontier {
        /// Set in a response, which gets no response itself.
        is_response: bool,
        /// Set if all origins of the sender are listed.
        is_whole: bool,
    },
    /// Another message, which is the body, from a member other than the peer, or for other members.
    Forward {
        author: Id,
        /// Number of times that the message was forwarded.
        hops: u8,
        /// Number of receivers, whose ids follow. With none, the message is for the member that receives it.
        to: u16,
    },
    /// Flow control of a response in parts: the total number of bytes that the caller accepts.
    Credit { call: u32, bytes: u64 },
    /// A part of a response, for a caller that uses flow control.
    Part { call: u32, part: PartNumber, last: bool, load: u8 },
    /// The end of a response in parts. `part` is the number of parts.
    End { call: u32, part: PartNumber, load: u8 },
    /// The last message sent to this member alone, in case it has missed it.
    LastUnicastSeqNo {
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
        number: SeqNo,
    },
    /// The trace of the request that follows.
    Trace { call: u32, trace: TraceContext },
    /// Requests the schema with this hash.
    WantSchema { schema: SchemaHash },
    /// The body is the schema with this hash.
    Schema { schema: SchemaHash },
    /// The sender cannot decode what this member sends on the topic. The body is the reason.
    SchemaMismatch {
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
    },
    /// The first message of a series that was sent to this reader, in case it has missed it.
    FirstSeqNo {
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
        number: SeqNo,
        /// Lower bits of the reader's epoch. After a restart, another message is the first.
        reader_epoch: u32,
        /// Set if the series is for this member alone.
        is_unicast: bool,
        ids: Ids,
    },
    /// The versions of the sender's copies of departed members' key-values. Travels by datagram.
    Offers {
        /// Set in a response, which gets no response itself.
        is_response: bool,
    },
    /// Starts of departed members that supersede copies of their key-values. Travels by datagram.
    Restarts,
    /// The first and last sequence numbers of a member that leaves before its messages have arrived. Travels by
    /// datagram.
    Farewell,
    /// A request with [`LateBinding`] has not started, and never will: the sender has no free slot.
    Returned { call: u32 },
    /// The caller may open `free` more requests with [`LateBinding`]. With 0, it must not replace those that have ended.
    Slots {
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
        free: u16,
        /// Number of requests that the sender handles at a time.
        total: u16,
    },
    /// The caller has no request for the slots that it was offered.
    Decline {
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
    },
    /// Requests the [`Groups`](crate::groups::Groups) of the receiver, for which the sender has a backlog.
    WantGroups,
    /// The body has the groups of the sender.
    Groups,
    /// The sender has declared the caller dead, and sends no response. The request may have run.
    GivenUp { call: u32 },
    /// The sender cannot dial the receiver, and asks it to dial this lane. Travels by datagram, or on the other lane.
    WantLink { lane: u8 },
}

/// Terms of a request that any member may handle, and that is [returned](Header::Returned) if it has to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LateBinding {
    /// Number of slots of the caller, if this request takes the last one; otherwise `u16::MAX`.
    pub(crate) exhausts: u16,
    /// Maximum time for which the request waits for a busy handler.
    pub(crate) patience: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BroadcastHeader {
    pub(crate) origin: Origin,
    /// Number of the broadcast, counted from 1 by its origin.
    pub(crate) number: u64,
    /// How many earlier broadcasts of this origin the sender still stores, or lacks although they are recent.
    pub(crate) before: u16,
    /// Time on the logical clock; see [`Stamp`](crate::Stamp).
    pub(crate) stamp: u64,
    /// Milliseconds since it was broadcast: a duration, because the clocks of members may differ.
    pub(crate) age: u32,
    #[serde(with = "postcard::fixint::be")]
    pub(crate) topic: TopicKey,
    /// Number of the broadcast among those of its origin on this topic.
    pub(crate) count: u64,
    pub(crate) ids: Ids,
}

/// The member that sent a broadcast first, in one of its epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Origin {
    member: Id,
    pub(crate) epoch: u64,
}

impl Origin {
    pub(crate) fn new(member: MemberId, epoch: u64) -> Self {
        Self { member: *member.as_bytes(), epoch }
    }

    pub(crate) fn member(self) -> MemberId {
        MemberId::from_bytes(self.member)
    }
}

/// Sequence number of a message in its series: the messages of one sender on one topic, to all subscribers or to one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SeqNo {
    /// Lower bits of the sender's epoch, which identify it but do not order it. Each epoch counts from 1.
    pub(crate) epoch: u32,
    /// 0 for a message that is not counted.
    pub(crate) count: u64,
}

impl SeqNo {
    pub(crate) fn new(epoch: Epoch, count: u64) -> Self {
        let [_, _, _, _, a, b, c, d] = epoch.get().to_be_bytes();
        Self { epoch: u32::from_be_bytes([a, b, c, d]), count }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ids {
    /// Number of parent topics that follow the header, with the [extensions](crate::header::ids) among them.
    pub(crate) parents: u8,
}

impl Header {
    /// Returns whether all counters are in the range of a correct sender.
    fn is_plausible(&self) -> bool {
        match self {
            Self::Tell { number, .. }
            | Self::LastSeqNo { number, .. }
            | Self::LastUnicastSeqNo { number, .. }
            | Self::FirstSeqNo { number, .. } => number.count < COUNT_MAX,
            Self::Broadcast(BroadcastHeader { number, count, .. }) => {
                *number < COUNT_MAX && *count < COUNT_MAX
            }
            _ => true,
        }
    }

    /// Returns the number of ids that follow the header.
    fn ids(&self) -> usize {
        match self {
            Self::Tell { ids, .. }
            | Self::Ask { ids, .. }
            | Self::Broadcast(BroadcastHeader { ids, .. })
            | Self::FirstSeqNo { ids, .. } => ids.parents.into(),
            Self::Forward { to, .. } => usize::from(*to),
            Self::Response { .. }
            | Self::Error { .. }
            | Self::Ack { .. }
            | Self::Cancel { .. }
            | Self::Read { .. }
            | Self::LastSeqNo { .. }
            | Self::Fetch { .. }
            | Self::Frontier { .. }
            | Self::Credit { .. }
            | Self::Part { .. }
            | Self::End { .. }
            | Self::LastUnicastSeqNo { .. }
            | Self::Trace { .. }
            | Self::WantSchema { .. }
            | Self::Schema { .. }
            | Self::Offers { .. }
            | Self::Restarts
            | Self::Farewell
            | Self::Returned { .. }
            | Self::Slots { .. }
            | Self::Decline { .. }
            | Self::WantGroups
            | Self::Groups
            | Self::GivenUp { .. }
            | Self::WantLink { .. }
            | Self::SchemaMismatch { .. } => 0,
        }
    }
}

/// A message to send. Copies for several members share one encoding.
#[derive(Clone, Debug)]
pub(crate) struct Payload(Arc<Content>);

#[derive(Clone, Debug)]
pub(crate) struct Content {
    pub(crate) header: Header,
    pub(crate) ids: Bytes,
    pub(crate) body: Bytes,
    encoded_header: [u8; HEADER_MAX],
    encoded_len: usize,
    pub(crate) cargo: Cargo,
    /// Messages with the same topic keep their order on a lane.
    pub(crate) topic: TopicKey,
}

/// Returns the topic under which a message is queued. That of a reply is [set by its sender](Payload::on_topic).
fn topic_of(header: &Header, body: &[u8]) -> TopicKey {
    /// Broadcasts keep their order across topics.
    const BROADCASTS: TopicKey = 1;
    const OTHERS: TopicKey = 0;
    match *header {
        Header::Tell { topic, .. }
        | Header::Ask { topic, .. }
        | Header::FirstSeqNo { topic, .. }
        | Header::LastSeqNo { topic, .. }
        | Header::LastUnicastSeqNo { topic, .. } => topic,
        Header::Broadcast(_) => BROADCASTS,
        Header::Forward { .. } => match postcard::take_from_bytes(body) {
            Ok((Header::Forward { .. }, _)) | Err(_) => OTHERS,
            Ok((inner, rest)) => topic_of(&inner, rest),
        },
        _ => OTHERS,
    }
}

/// Whom a message without a response is meant for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Intent {
    /// Subscribers.
    Publish,
    /// Subscribers, or else the handler of a member that serves the topic.
    Tell,
}

/// How a message of the program, or a sequence number of such messages, reaches its reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Path {
    /// On a link between its sender and its reader.
    Direct,
    /// Through a forwarder.
    Forwarded,
}

impl Path {
    fn of(header: &Header, body: &[u8]) -> Option<Self> {
        match *header {
            Header::Tell { topic, .. }
            | Header::FirstSeqNo { topic, .. }
            | Header::LastSeqNo { topic, .. }
            | Header::LastUnicastSeqNo { topic, .. } => {
                let is_internal = topic == STORE_TOPIC.raw() || topic == LOCK_TOPIC.raw();
                if is_internal { None } else { Some(Self::Direct) }
            }
            Header::Forward { .. } => match postcard::take_from_bytes(body) {
                Ok((Header::Forward { .. }, _)) | Err(_) => None,
                Ok((inner, rest)) => Self::of(&inner, rest).map(|_| Self::Forwarded),
            },
            _ => None,
        }
    }
}

/// What a message carries for the program, which decides how a flush treats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cargo {
    /// Nothing. No flush waits for it.
    Control,
    /// A request, an update of key-values, or a response or broadcast of another member. A flush waits for it, and the call, the
    /// store or a fetch deals with its loss.
    Tracked,
    /// A response or a broadcast, whose loss soon stops to matter: the caller gets an error, and members fetch it.
    Transient,
    /// A message without a response.
    Message,
    /// Such a message of another member. A flush waits for it, and its loss is only logged.
    Foreign,
}

impl Cargo {
    fn of(header: &Header, body: &[u8]) -> Self {
        match *header {
            Header::Tell { topic, .. } if topic == STORE_TOPIC.raw() => Self::Tracked,
            Header::Tell { topic, .. } if topic == LOCK_TOPIC.raw() => Self::Control,
            Header::Tell { .. } => Self::Message,
            Header::Ask { topic, .. } if topic == STORE_TOPIC.raw() => Self::Control,
            Header::Ask { .. } => Self::Tracked,
            Header::Response { .. }
            | Header::Part { .. }
            | Header::End { .. }
            | Header::Error { .. }
            | Header::Broadcast(_) => Self::Transient,
            Header::Forward { .. } => match postcard::take_from_bytes(body) {
                // A message is wrapped at most once.
                Ok((Header::Forward { .. }, _)) | Err(_) => Self::Control,
                Ok((inner, rest)) => Self::of(&inner, rest),
            },
            _ => Self::Control,
        }
    }
}

impl Deref for Payload {
    type Target = Content;

    fn deref(&self) -> &Content {
        &self.0
    }
}

impl Payload {
    pub(crate) fn new(header: Header, body: Bytes) -> Self {
        Self::with_ids(header, Bytes::new(), body)
    }

    /// Creates a message with the ids that its header counts.
    pub(crate) fn with_ids(header: Header, ids: Bytes, body: Bytes) -> Self {
        let mut encoded_header = [0; HEADER_MAX];
        let encoded_len = postcard::to_slice(&header, &mut encoded_header).map_or(0, |header| header.len());
        let cargo = Cargo::of(&header, &body);
        let topic = topic_of(&header, &body);
        Self(Arc::new(Content { header, ids, body, encoded_header, encoded_len, cargo, topic }))
    }

    /// Sets the topic of a message that belongs to a call, so that it keeps its order with the others of that call.
    pub(crate) fn on_topic(mut self, topic: TopicKey) -> Self {
        Arc::make_mut(&mut self.0).topic = topic;
        self
    }

    /// Marks a response that is not from the program.
    pub(crate) fn into_control(mut self) -> Self {
        Arc::make_mut(&mut self.0).cargo = Cargo::Control;
        self
    }

    /// Marks a message, response or broadcast of another member, whose loss fails no flush of this one.
    pub(crate) fn into_foreign(mut self) -> Self {
        let content = Arc::make_mut(&mut self.0);
        content.cargo = match content.cargo {
            Cargo::Message => Cargo::Foreign,
            Cargo::Transient => Cargo::Tracked,
            other => other,
        };
        self
    }

    /// Creates a message to the subscribers of a topic.
    pub(crate) fn to_subscribers(topic: TopicKey, parents: &[TopicKey], number: SeqNo, body: Bytes) -> Self {
        let (bytes, ids) = encode_topics(parents, None);
        Self::with_ids(Header::Tell { topic, number, ids }, bytes, body)
    }

    /// Creates a [`Header::FirstSeqNo`] with the parent topics of the message with this number, as they were encoded for it.
    pub(crate) fn first_seq_no(
        topic: TopicKey,
        number: SeqNo,
        reader: Epoch,
        is_unicast: bool,
        parents: Bytes,
    ) -> Self {
        let ids = Ids { parents: u8::try_from(parents.len() / ID_LEN).unwrap_or(u8::MAX) };
        let reader_epoch = SeqNo::new(reader, 0).epoch;
        let header = Header::FirstSeqNo { topic, number, reader_epoch, is_unicast, ids };
        Self::with_ids(header, parents, Bytes::new())
    }

    pub(crate) fn error(call: u32, error: &CallError) -> Self {
        Self::new(Header::Error { call }, error.encode())
    }

    /// Wraps an encoded message of `author`, to be forwarded to these members, or for the next receiver if there are
    /// none.
    pub(crate) fn forward(author: MemberId, hops: u8, to: &[MemberId], message: Bytes) -> Self {
        let ids: Vec<u8> = to.iter().flat_map(|member| *member.as_bytes()).collect();
        let to = u16::try_from(to.len()).unwrap_or(u16::MAX);
        let header = Header::Forward { author: *author.as_bytes(), hops, to };
        Self::with_ids(header, ids.into(), message)
    }

    pub(crate) fn encode(&self) -> Bytes {
        self.encoded_parts().concat().into()
    }

    /// Returns the parts of the encoded message: header, ids and body.
    pub(crate) fn encoded_parts(&self) -> [&[u8]; 3] {
        [&self.encoded_header[..self.encoded_len], &self.ids, &self.body]
    }

    pub(crate) fn encoded_len(&self) -> usize {
        self.encoded_len + self.ids.len() + self.body.len()
    }

    /// Converts a message from this member to itself.
    pub(crate) fn into_received(self, local: MemberId) -> Received {
        let Content { header, ids, body, .. } = Arc::unwrap_or_clone(self.0);
        Received {
            peer: local,
            age: Duration::ZERO,
            from: local,
            epoch: None,
            is_proven: true,
            header,
            ids,
            body,
            run: Run::default(),
            is_too_long: false,
        }
    }

    /// Returns the header, or that of the forwarded message; `None` if that is malformed.
    pub(crate) fn inner_header(&self) -> Option<Header> {
        match self.header {
            Header::Forward { .. } => postcard::take_from_bytes(&self.body).ok().map(|(inner, _)| inner),
            header => Some(header),
        }
    }

    /// Returns the number of the call if this is a request, also if it is a forwarded one.
    pub(crate) fn request(&self) -> Option<u32> {
        match self.header {
            Header::Ask { call, .. } => Some(call),
            Header::Forward { .. } => match postcard::take_from_bytes(&self.body) {
                Ok((Header::Ask { call, .. }, _)) => Some(call),
                _ => None,
            },
            _ => None,
        }
    }

    /// Returns the number of the call if this is a reply, also a forwarded one. The number means nothing to another run of
    /// the caller.
    pub(crate) fn reply(&self) -> Option<u32> {
        let header = match self.header {
            Header::Forward { .. } => postcard::take_from_bytes(&self.body).ok()?.0,
            header => header,
        };
        match header {
            Header::Response { call, .. }
            | Header::Part { call, .. }
            | Header::End { call, .. }
            | Header::Error { call }
            | Header::Ack { call }
            | Header::GivenUp { call }
            | Header::Returned { call } => Some(call),
            _ => None,
        }
    }

    /// Returns the schema of the value in a message, request or broadcast, also a forwarded one.
    #[inline]
    pub(crate) fn schema(&self) -> Option<SchemaHash> {
        let (header, ids) = match self.header {
            Header::Forward { .. } => {
                let (header, rest) = postcard::take_from_bytes::<Header>(&self.body).ok()?;
                (header, rest.get(..header.ids() * ID_LEN)?)
            }
            _ if self.ids.is_empty() => return None,
            header => (header, &self.ids[..]),
        };
        match header {
            Header::Tell { topic, .. }
            | Header::Ask { topic, .. }
            | Header::Broadcast(BroadcastHeader { topic, .. }) => SchemaHash::find(topic, decode_topics(ids)),
            _ => None,
        }
    }

    /// Returns `None` unless this belongs to a series of the program's messages, which keep their order across topics.
    pub(crate) fn path(&self) -> Option<Path> {
        Path::of(&self.header, &self.body)
    }

    /// Returns the approximate length in bytes: at least the one on the wire.
    pub(crate) fn size(&self) -> usize {
        HEADER_MAX + self.ids.len() + self.body.len()
    }
}

/// The encoded header and ids of a published message. Those of the next messages of its series differ only in the lowest
/// byte of the number, so they are written and recognised without postcard.
#[derive(Default)]
pub(crate) struct Prefix {
    bytes: Vec<u8>,
    /// Position of that byte; `None` for other kinds of messages.
    count_at: Option<usize>,
}

impl Prefix {
    /// Starts with a message that has this header, and whose encoding before the body consists of these parts.
    pub(crate) fn reset(&mut self, header: &Header, parts: &[&[u8]]) {
        /// Length of the variant and the topic, which precede the epoch.
        const EPOCH_AT: usize = 1 + ID_LEN;
        self.count_at = None;
        if let Header::Tell { number: SeqNo { count: 1.., .. }, .. } = header {
            self.bytes.clear();
            for part in parts {
                self.bytes.extend_from_slice(part);
            }
            let epoch_end = self.bytes.iter().skip(EPOCH_AT).position(|&byte| byte < 0x80);
            self.count_at = epoch_end.map(|end| EPOCH_AT + end + 1);
        }
    }

    /// Returns the prefix of the next message; `None` at each 128th, whose number carries into another byte.
    pub(crate) fn advance(&mut self) -> Option<&[u8]> {
        let byte = self.bytes.get_mut(self.count_at?)?;
        if *byte & 0x7f == 0x7f {
            return None;
        }
        *byte += 1;
        Some(&self.bytes)
    }
}

/// Encodes the ids that follow a header, and counts them.
pub(crate) fn encode_topics(topics: &[TopicKey], last: Option<TopicKey>) -> (Bytes, Ids) {
    let count = topics.len() + usize::from(last.is_some());
    if count == 0 {
        return (Bytes::new(), Ids::default());
    }
    let mut bytes = Vec::with_capacity(count * ID_LEN);
    for id in topics.iter().chain(&last) {
        bytes.extend_from_slice(&id.to_be_bytes());
    }
    (bytes.into(), Ids { parents: u8::try_from(count).unwrap_or(u8::MAX) })
}

pub(crate) fn decode_topics(ids: &[u8]) -> impl Iterator<Item = TopicKey> + Clone {
    ids.as_chunks().0.iter().map(|id| TopicKey::from_be_bytes(*id))
}

/// A received message.
#[derive(Debug)]
pub(crate) struct Received {
    /// Member at the other end of the link.
    pub(crate) peer: MemberId,
    /// Time since its sender has first written it. It is 0 unless a link has broken since.
    pub(crate) age: Duration,
    /// Author of the message: the peer, unless it was forwarded.
    pub(crate) from: MemberId,
    /// Epoch of `from` in the handshake of the link; `None` unless it came on a link of its author.
    pub(crate) epoch: Option<Epoch>,
    /// Whether only `from` can have written the message; see [`Message::is_proven`](crate::Message::is_proven).
    pub(crate) is_proven: bool,
    pub(crate) header: Header,
    pub(crate) ids: Bytes,
    pub(crate) body: Bytes,
    /// Bodies of the messages with the next numbers, which followed in the same frame.
    pub(crate) run: Run,
    /// Set if the body was discarded, because it exceeds [`max_message`](crate::TalkConfig::max_message).
    pub(crate) is_too_long: bool,
}

impl Received {
    /// Decodes a message. Returns `None` if it is malformed, or has an unknown header.
    ///
    /// `slice` returns a range of `bytes` as [`Bytes`], without a copy where the caller can avoid it.
    pub(crate) fn decode(
        peer: MemberId,
        bytes: &[u8],
        mut slice: impl FnMut(usize, usize) -> Bytes,
    ) -> Option<Self> {
        let (header, rest) = postcard::take_from_bytes::<Header>(bytes).ok()?;
        if !header.is_plausible() {
            return None;
        }
        let ids = bytes.len() - rest.len();
        let body = ids + header.ids() * ID_LEN;
        if body > bytes.len() {
            return None;
        }
        Some(Self {
            peer,
            age: Duration::ZERO,
            from: peer,
            epoch: None,
            is_proven: false,
            header,
            ids: if body == ids { Bytes::new() } else { slice(ids, body) },
            body: if body == bytes.len() { Bytes::new() } else { slice(body, bytes.len()) },
            run: Run::default(),
            is_too_long: false,
        })
    }

    /// Decodes the message inside a [`Header::Forward`]. Returns `None` if that is malformed, or forwarded itself.
    pub(crate) fn unwrap_forwarded(&self, author: Id) -> Option<Self> {
        let message = Self::decode(self.peer, &self.body, |from, to| self.body.slice(from..to))?;
        match message.header {
            Header::Forward { .. } => None,
            _ => Some(Self { from: MemberId::from_bytes(author), age: self.age, ..message }),
        }
    }

    /// Returns the receivers of a [`Header::Forward`].
    pub(crate) fn receivers(&self) -> impl Iterator<Item = MemberId> {
        self.ids.as_chunks().0.iter().map(|id| MemberId::from_bytes(*id))
    }

    pub(crate) fn to_payload(&self) -> Payload {
        Payload::with_ids(self.header, self.ids.clone(), self.body.clone())
    }

    pub(crate) fn parents(&self) -> impl Iterator<Item = TopicKey> + Clone {
        decode_topics(&self.ids)
    }
}

#[cfg(test)]
mod properties;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_header_fits() {
        let origin = Origin::new(MemberId::from_bytes([255; 8]), Epoch::MAX.get());
        let broadcast = BroadcastHeader {
            origin,
            number: u64::MAX >> 1,
            before: u16::MAX,
            stamp: u64::MAX,
            age: u32::MAX,
            topic: u64::MAX,
            count: u64::MAX >> 1,
            ids: Ids { parents: u8::MAX },
        };
        let payload = Payload::new(Header::Broadcast(broadcast), Bytes::new());
        assert!(!payload.encode().is_empty());
    }

    #[test]
    fn a_prefix_advances_to_that_of_the_next_message() {
        for (epoch, first) in [(0, 1), (300, 120), (u32::MAX, 16_380), (7, COUNT_MAX - 200)] {
            let message =
                |count| Payload::to_subscribers(u64::MAX, &[9], SeqNo { epoch, count }, Bytes::new());
            let mut prefix = Prefix::default();
            prefix.reset(&message(first).header, &message(first).encoded_parts());
            for count in first + 1..=first | 0x7f {
                assert_eq!(prefix.advance(), Some(&*message(count).encode()), "{epoch}, {count}");
            }
            assert_eq!(prefix.advance(), None);
        }
    }

    /// Members of all releases decode these bytes.
    #[test]
    fn headers_keep_their_encoding() {
        let (topic, ids, load) = (0x0102_0304_0506_0708, Ids { parents: 1 }, 3);
        let (number, part) = (SeqNo { epoch: 5, count: 300 }, PartNumber::default());
        let origin = Origin::new(MemberId::from_bytes([9; 8]), 2);
        let broadcast =
            BroadcastHeader { origin, number: 1, before: 0, stamp: 7, age: 8, topic, count: 1, ids };
        let headers: [(Header, &[u8]); 22] = [
            (Header::Tell { topic, number, ids }, &[0, 1, 2, 3, 4, 5, 6, 7, 8, 5, 172, 2, 1]),
            (
                Header::Ask { call: 200, topic, timeout: 5_000, acks: true, ids },
                &[1, 200, 1, 1, 2, 3, 4, 5, 6, 7, 8, 136, 39, 1, 1],
            ),
            (Header::Response { call: 4, last: true, load }, &[2, 4, 1, 3]),
            (Header::Error { call: 4 }, &[3, 4]),
            (Header::Farewell, &[23]),
            (Header::Returned { call: 4 }, &[24, 4]),
            (Header::Slots { topic, free: 2, total: 16 }, &[25, 1, 2, 3, 4, 5, 6, 7, 8, 2, 16]),
            (Header::Decline { topic }, &[26, 1, 2, 3, 4, 5, 6, 7, 8]),
            (Header::Ack { call: 4 }, &[4, 4]),
            (Header::Cancel { call: 4 }, &[5, 4]),
            (Header::Read { topic, number: 6 }, &[6, 1, 2, 3, 4, 5, 6, 7, 8, 6]),
            (Header::LastSeqNo { topic, number }, &[7, 1, 2, 3, 4, 5, 6, 7, 8, 5, 172, 2]),
            (
                Header::Broadcast(broadcast),
                &[8, 9, 9, 9, 9, 9, 9, 9, 9, 2, 1, 0, 7, 8, 1, 2, 3, 4, 5, 6, 7, 8, 1, 1],
            ),
            (Header::Fetch { origin, first: 1, last: 2 }, &[9, 9, 9, 9, 9, 9, 9, 9, 9, 2, 1, 2]),
            (Header::Frontier { is_response: false, is_whole: true }, &[10, 0, 1]),
            (Header::Forward { author: [9; 8], hops: 1, to: 2 }, &[11, 9, 9, 9, 9, 9, 9, 9, 9, 1, 2]),
            (Header::Credit { call: 4, bytes: 65_536 }, &[12, 4, 128, 128, 4]),
            (Header::Part { call: 4, part, last: false, load }, &[13, 4, 0, 0, 3]),
            (Header::End { call: 4, part, load }, &[14, 4, 0, 3]),
            (Header::LastUnicastSeqNo { topic, number }, &[15, 1, 2, 3, 4, 5, 6, 7, 8, 5, 172, 2]),
            (
                Header::Trace { call: 4, trace: TraceContext::new([7; 16], [8; 8], 1) },
                &[16, 4, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 8, 8, 8, 8, 8, 8, 8, 1],
            ),
            (
                Header::FirstSeqNo { topic, number, reader_epoch: 6, is_unicast: true, ids },
                &[20, 1, 2, 3, 4, 5, 6, 7, 8, 5, 172, 2, 6, 1, 1],
            ),
        ];
        for (header, bytes) in headers {
            assert_eq!(Payload::new(header, Bytes::new()).encode(), bytes, "{header:?}");
        }
    }
}
