//! The headers of messages between programs. `docs/wire.md` describes them under *Application messages*.

use core::time::Duration;

use serde::{Deserialize, Serialize};
use swim_core::MemberId;

use crate::loss_cause::LossCause;
use crate::message::TraceContext;
use crate::parts::PartNumber;
use crate::schema::SchemaHash;
use crate::topic::{TopicId, TopicKey};

/// Maximum length of a header, in bytes.
pub(crate) const HEADER_MAX: usize = 64;
/// Maximum number of times that a message is forwarded.
pub(crate) const HOPS_MAX: u8 = 4;
/// The topic of key-values.
pub(crate) const STORE_TOPIC: TopicId = TopicId::new("talk/store", "1");
pub(crate) const ID_LEN: usize = 8;
/// Upper bound of the counters of broadcasts, so that their header fits, and adding to a received one cannot overflow.
const COUNT_MAX: u64 = 1 << 49;

/// The id of a member on the wire.
pub(crate) type Id = [u8; ID_LEN];

// The order of the variants and fields is the wire format: append only.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Header {
    /// Messages without a response. The body is one value, or a [`Run`](crate::message::Run) of them.
    Tell {
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
        intent: Intent,
        is_batch: bool,
        heirs: Option<Heirs>,
    },
    /// A request.
    Ask(Ask),
    /// A response, or a part of one for a caller that does not use flow control.
    Response {
        call: u32,
        last: bool,
        /// Number of requests that are queued or active at the sender, at most 255.
        load: u8,
    },
    /// The request has failed. The body is a [`CallError`](crate::CallError).
    Error { call: u32 },
    /// The request was received.
    Ack { call: u32 },
    /// The caller no longer waits for a response.
    Cancel { call: u32 },
    /// Messages that belong in this place were lost.
    Gap {
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
        intent: Intent,
        count: u32,
        cause: LossCause,
        /// Of the process that they were meant for.
        epoch: u64,
    },
    /// The body is the value of one of the sender's registers with topics.
    Topics { register: u8 },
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
    /// Precedes a broadcast, an update of key-values or a job that is from a member other than the peer, or for other members.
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
    /// The body is an update of the author's key-values.
    StoreUpdate,
    /// The body is a message of locks.
    Lock,
    /// Like [`Topics`](Self::Topics), and requests a [`TopicsKnown`](Self::TopicsKnown). It can travel by datagram.
    ConfirmTopics { register: u8, epoch: u64 },
    /// The body is the schema with this hash.
    Schema { schema: SchemaHash },
    /// The sender cannot decode what this member sends on the topic. The body is the reason.
    SchemaMismatch {
        #[serde(with = "postcard::fixint::be")]
        topic: TopicKey,
    },
    /// The sender has this version of a register with the topics of the receiver, in this epoch.
    TopicsKnown { register: u8, epoch: u64, version: u64 },
    /// The versions of the sender's copies of departed members' key-values. Travels by datagram.
    Offers {
        /// Set in a response, which gets no response itself.
        is_response: bool,
    },
    /// Starts of departed members that supersede copies of their key-values. Travels by datagram.
    Restarts,
    /// The sender has declared the caller dead, and sends no response. The request may have run.
    GivenUp { call: u32 },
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
    /// The sender cannot dial the receiver, and asks it to dial this lane. Travels by datagram, or on the other lane.
    WantLink { lane: u8 },
    /// The sender could not send these broadcasts to the receiver, and no longer stores them.
    Discarded { origin: Origin, first: u64, last: u64 },
    /// The sender has given up messages to leave. The body has their gaps, each with the number of its packet. Travels by datagram.
    Farewell { id: u64, session: (u64, u64) },
    /// Tests whether the receiver is too busy for a handshake. Travels by datagram.
    Echo { is_response: bool },
}

/// Whom a message without a response is meant for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Intent {
    /// The subscriptions of all members.
    Publish,
    /// The subscriptions and the service of each of many members.
    TellAll,
    /// Those of one member.
    Tell,
}

/// The members that may run a job in place of its receiver.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Heirs {
    /// Any member that serves the topic.
    Any,
    /// The next owner of this key.
    Owner(#[serde(with = "postcard::fixint::be")] u64),
    /// These, which have matched the condition of the sender. An id may repeat.
    Among([Id; 3]),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ask {
    pub(crate) call: u32,
    #[serde(with = "postcard::fixint::be")]
    pub(crate) topic: TopicKey,
    /// Milliseconds until the deadline: a duration, because the clocks of members may differ.
    pub(crate) timeout: u32,
    pub(crate) acks: bool,
    /// The caller uses flow control, and accepts the [first window](crate::parts::INITIAL_WINDOW) of parts.
    pub(crate) in_parts: bool,
    /// The request stays open after its caller is gone.
    pub(crate) runs_to_end: bool,
    /// The caller reads a response in another format.
    pub(crate) accepts_any_format: bool,
    pub(crate) late: Option<LateBinding>,
    pub(crate) trace: Option<TraceContext>,
}

/// Terms of a request that any member may handle, and that is [returned](Header::Returned) if it has to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LateBinding {
    /// Number of slots of the caller, if this request takes the last one; otherwise `u16::MAX`.
    pub(crate) exhausts: u16,
    patience_millis: u16,
}

impl LateBinding {
    pub(crate) fn new(exhausts: u16, patience: Duration) -> Self {
        Self { exhausts, patience_millis: u16::try_from(patience.as_millis()).unwrap_or(u16::MAX) }
    }

    /// Returns the maximum time for which the request waits for a busy handler: at least 1 ms, so that no timer is due at once.
    pub(crate) fn patience(self) -> Duration {
        Duration::from_millis(self.patience_millis.max(1).into())
    }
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
    /// Milliseconds between the first broadcast of its origin and this one. A member that has joined before then expects all of them.
    pub(crate) since_first: u32,
    #[serde(with = "postcard::fixint::be")]
    pub(crate) topic: TopicKey,
    /// Number of the broadcast among those of its origin on this topic.
    pub(crate) count: u64,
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

impl Header {
    /// Returns whether all counters are in the range of a correct sender.
    pub(crate) fn is_plausible(&self) -> bool {
        match self {
            Self::Broadcast(BroadcastHeader { number, count, .. }) => {
                *number < COUNT_MAX && *count < COUNT_MAX
            }
            Self::Discarded { first, last, .. } => first <= last && *last < COUNT_MAX,
            Self::Tell { intent, is_batch, heirs: Some(_), .. } => *intent == Intent::Tell && !is_batch,
            _ => true,
        }
    }

    /// Returns the topic of a header that is followed by a [`Subject`](crate::subject::Subject).
    pub(crate) fn topic(&self) -> Option<TopicKey> {
        match *self {
            Self::Tell { topic, .. }
            | Self::Gap { topic, .. }
            | Self::Ask(Ask { topic, .. })
            | Self::Broadcast(BroadcastHeader { topic, .. }) => Some(topic),
            _ => None,
        }
    }
}
