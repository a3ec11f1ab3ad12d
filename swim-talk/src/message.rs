//! Received messages and requests, as an inbox delivers them.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use bytes::{Buf as _, Bytes};
use serde::{Deserialize, Serialize};
use swim_core::{Instant, MemberId};

use crate::codec_error::CodecError;
use crate::schema::SenderSchema;
use crate::topic::TopicId;

/// An item of an inbox, returned by [`Talk::next_delivery`](crate::Talk::next_delivery).
///
/// This enum is for inboxes of bytes. Prefer the typed [`Talk::next_message`](crate::Talk::next_message).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Delivery {
    /// A message, or a request that must be answered.
    Message(Message),
    /// Messages were lost at this position. Those after this item were sent later.
    Lost(Loss),
}

/// Messages of a subscription that cannot be delivered. The subscription continues.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Loss {
    /// They have not arrived, or the inbox was full.
    #[error("{count} {} lost", if *count == 1 { "message was" } else { "messages were" })]
    Missed {
        /// The sender.
        from: MemberId,
        /// A subscribed topic, or one [below](TopicId::is_under) it.
        topic: TopicId,
        /// Its name; see [`Message::topic_name`].
        topic_name: Option<Arc<str>>,
        /// Number of lost messages.
        count: u64,
    },
    /// A message is not a value of the subscribed type, as when the [schemas](crate::Schema) differ. If it was a request, its
    /// caller has received a [`CodecError`](crate::CallErrorKind::CodecError).
    #[error("the message cannot be read: {error}")]
    Unreadable {
        /// The sender.
        from: MemberId,
        /// A subscribed topic, or one [below](TopicId::is_under) it.
        topic: TopicId,
        /// Its name; see [`Message::topic_name`].
        topic_name: Option<Arc<str>>,
        /// The reason.
        error: CodecError,
    },
}

impl Delivery {
    /// Replaces the body of a message, and returns the old one. Other items have an empty one.
    #[inline]
    fn replace_body(&mut self, body: Bytes) -> Bytes {
        match self {
            Self::Message(message) => core::mem::replace(&mut message.body, body),
            Self::Lost(_) => Bytes::new(),
        }
    }
}

/// A received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub(crate) from: MemberId,
    pub(crate) is_proven: bool,
    pub(crate) topic: TopicId,
    pub(crate) topic_name: Option<Arc<str>>,
    pub(crate) body: Bytes,
    /// Sent along with the message if its topic has a schema.
    pub(crate) schema: Option<SenderSchema>,
    pub(crate) stamp: Option<Stamp>,
    pub(crate) request: Option<Request>,
}

impl Message {
    /// Returns the sender.
    #[must_use]
    pub fn from(&self) -> MemberId {
        self.from
    }

    /// Returns whether only [`from`](Self::from) can have written this message.
    ///
    /// That requires an [identity](swim_core::Identity) on both sides, unless it is this member itself. It is `false`
    /// for broadcasts, whose author any member can forge.
    #[must_use]
    pub fn is_proven(&self) -> bool {
        self.is_proven
    }

    /// Returns the topic of the message, which may be [below](TopicId::is_under) the one of the inbox.
    #[must_use]
    pub fn topic(&self) -> TopicId {
        self.topic
    }

    /// Returns the name of the topic. Below a subscribed prefix, it is the name that the sender states.
    ///
    /// It is `None` for requests, and if neither the subscriber nor the sender has more than the [id](TopicId) of the topic.
    #[must_use]
    pub fn topic_name(&self) -> Option<&Arc<str>> {
        self.topic_name.as_ref()
    }

    /// Returns the encoded value.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        &self.body
    }

    /// Converts the message to its encoded value.
    #[must_use]
    pub fn into_body(self) -> Bytes {
        self.body
    }

    /// Returns the type of the value as its sender states it, for [`Format::decode_message`](crate::Format::decode_message).
    /// `None` if the topic of the sender has no [schema](TopicId::with_schema).
    #[must_use]
    pub fn sender_schema(&self) -> Option<&SenderSchema> {
        self.schema.as_ref()
    }

    /// Returns the time of a broadcast; `None` for other messages.
    #[must_use]
    pub fn stamp(&self) -> Option<Stamp> {
        self.stamp
    }

    /// Returns the request that must be answered; `None` for other messages.
    #[must_use]
    pub fn request(&self) -> Option<Request> {
        self.request
    }
}

/// Items that were taken from an inbox together, oldest first.
#[derive(Debug, Default)]
pub struct Deliveries {
    /// Each message with the bodies of those that follow it, and are equal otherwise.
    pub(crate) items: VecDeque<(Delivery, Run)>,
}

impl Deliveries {
    /// Returns whether no item is left.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Removes the next item, and lends it to `read`. For a burst of short messages that is faster than
    /// [`next`](Iterator::next), which copies what they have in common.
    ///
    /// The second argument is the body of a message, and empty for other items. The body in the lent item is unspecified.
    #[inline]
    pub fn next_with<T>(&mut self, read: impl FnOnce(&Delivery, Bytes) -> T) -> Option<T> {
        let (delivery, run) = self.items.front_mut()?;
        // Advances before `read` runs, so that a panic there does not repeat the item.
        if let Some(next) = run.pop_front() {
            let body = delivery.replace_body(next);
            return Some(read(delivery, body));
        }
        let (mut delivery, _) = self.items.pop_front()?;
        let body = delivery.replace_body(Bytes::new());
        Some(read(&delivery, body))
    }
}

impl Iterator for Deliveries {
    type Item = Delivery;

    #[inline]
    fn next(&mut self) -> Option<Delivery> {
        if let (Delivery::Message(message), run) = self.items.front_mut()?
            && let Some(next) = run.pop_front()
        {
            let body = core::mem::replace(&mut message.body, next);
            return Some(Delivery::Message(Message {
                body,
                topic_name: message.topic_name.clone(),
                schema: message.schema.clone(),
                ..*message
            }));
        }
        self.items.pop_front().map(|(delivery, _)| delivery)
    }
}

/// Short messages that follow each other, in one buffer. Queues and inboxes handle them in one step, so a batch needs
/// their lookups and allocations once, and not for each message.
#[derive(Clone, Debug, Default)]
pub(crate) struct Run {
    /// Each message after its length, a big-endian `u16`.
    bytes: Bytes,
    count: usize,
}

impl Run {
    /// Returns `None` if the last message is incomplete.
    pub(crate) fn decode(bytes: Bytes) -> Option<Self> {
        let (mut rest, mut count) = (&*bytes, 0);
        while !rest.is_empty() {
            let (len, tail) = rest.split_first_chunk()?;
            rest = tail.get(u16::from_be_bytes(*len).into()..)?;
            count += 1;
        }
        Some(Self { bytes, count })
    }

    pub(crate) fn into_bytes(self) -> Bytes {
        self.bytes
    }

    pub(crate) fn len(&self) -> usize {
        self.count
    }

    /// Returns the length of all messages together.
    pub(crate) fn total_len(&self) -> usize {
        self.bytes.len() - self.count * size_of::<u16>()
    }

    #[inline]
    pub(crate) fn pop_front(&mut self) -> Option<Bytes> {
        let len = self.bytes.try_get_u16().ok()?;
        self.count -= 1;
        Some(self.bytes.split_to(len.into()))
    }
}

/// Collects a [`Run`], in memory that is reused for the next one.
#[derive(Default)]
pub(crate) struct RunBuilder {
    bytes: Vec<u8>,
    count: usize,
}

impl RunBuilder {
    pub(crate) fn len(&self) -> usize {
        self.count
    }

    /// Returns the length of the encoded messages, in bytes.
    pub(crate) fn encoded_len(&self) -> usize {
        self.bytes.len()
    }

    /// Appends a message of less than 64 KiB.
    #[inline]
    pub(crate) fn push(&mut self, body: &[u8]) {
        self.bytes.extend_from_slice(&u16::try_from(body.len()).unwrap_or(u16::MAX).to_be_bytes());
        self.bytes.extend_from_slice(body);
        self.count += 1;
    }

    pub(crate) fn finish(&mut self) -> Run {
        let bytes = Bytes::copy_from_slice(&self.bytes);
        self.bytes.clear();
        Run { bytes, count: core::mem::take(&mut self.count) }
    }
}

/// Time of a broadcast on the logical clock of the cluster (Lamport), later than all broadcasts that its sender had
/// received. The clock of a process starts at 1 000 times its [epoch](swim_core::Epoch), so stamps also rise across restarts, unless
/// the date of another sender's host is ahead.
///
/// Sorted by stamp and sender, broadcasts have the same order on all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stamp(pub(crate) u64);

impl Stamp {
    /// Returns the time as a number.
    #[must_use]
    pub fn get(self) -> u64 {
        self.0
    }
}

/// A request from another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    pub(crate) id: RequestId,
    pub(crate) from: MemberId,
    pub(crate) is_proven: bool,
    pub(crate) deadline: Instant,
    pub(crate) trace: Option<TraceContext>,
    pub(crate) accepts_any_format: bool,
}

impl Request {
    /// Returns the id for [`Talk::answer`](crate::Talk::answer).
    #[must_use]
    pub fn id(&self) -> RequestId {
        self.id
    }

    /// Returns the caller.
    #[must_use]
    pub fn from(&self) -> MemberId {
        self.from
    }

    /// Returns whether only [`from`](Self::from) can have sent this request; see [`Message::is_proven`].
    #[must_use]
    pub fn is_proven(&self) -> bool {
        self.is_proven
    }

    /// Returns the time at which the caller stops waiting, on the clock of this member.
    #[must_use]
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Returns the trace of the caller, if it has [set](crate::CallOptions::trace) one.
    #[must_use]
    pub fn trace(&self) -> Option<TraceContext> {
        self.trace
    }

    /// Returns whether the caller has [said](TopicId::with_any_format) that it reads a response in another format.
    #[must_use]
    pub fn accepts_any_format(&self) -> bool {
        self.accepts_any_format
    }

    /// Returns the time until the [`deadline`](Self::deadline), or zero after it.
    #[must_use]
    pub fn time_left(&self, now: Instant) -> Duration {
        self.deadline.since(now)
    }
}

/// Identifies a request from another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub(crate) u64);

/// Identifies an inbox of this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct InboxId(pub(crate) u64);

/// Identifies a call that this member has made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub(crate) u64);

/// Identifies a reader of the changes of all stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatchId(pub(crate) u64);

/// Identifies a wait until the messages of this member have arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FlushId(pub(crate) u64);

macro_rules! ids {
    ($($id:ident)+) => {$(
        impl $id {
            /// Returns the number that [`poll_ready`](swim_core::Machine::poll_ready) returns for it.
            #[must_use]
            pub fn number(self) -> u64 {
                self.0
            }
        }
    )+};
}

ids!(RequestId InboxId CallId WatchId FlushId);

/// The trace of a request: the `traceparent` of [W3C Trace Context][w3c].
///
/// ```
/// use swim_talk::TraceContext;
///
/// let text = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
/// let trace: TraceContext = text.parse().unwrap();
/// assert_eq!(trace.to_string(), text);
/// ```
///
/// [w3c]: https://www.w3.org/TR/trace-context/
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TraceContext {
    trace: [u8; 16],
    parent: [u8; 8],
    flags: u8,
}

impl TraceContext {
    /// Creates a context from a trace id, the id of the caller's span, and the trace flags.
    #[must_use]
    pub const fn new(trace: [u8; 16], parent: [u8; 8], flags: u8) -> Self {
        Self { trace, parent, flags }
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (trace, parent) = (u128::from_be_bytes(self.trace), u64::from_be_bytes(self.parent));
        write!(f, "00-{trace:032x}-{parent:016x}-{:02x}", self.flags)
    }
}

impl FromStr for TraceContext {
    type Err = InvalidTrace;

    /// Parses a `traceparent` of any version. Fields that later versions add after the flags are ignored.
    ///
    /// Zero ids are accepted, although the standard defines them as invalid: a tracer reports them outside any span, and a call
    /// must not fail for that.
    fn from_str(text: &str) -> Result<Self, InvalidTrace> {
        let mut fields = text.split('-');
        let mut next = |len: usize| {
            let field = fields.next().filter(|field| field.len() == len).ok_or(InvalidTrace(()))?;
            // `from_str_radix` also accepts a sign and upper case.
            let is_hex = field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            let number = u128::from_str_radix(field, 16).ok().filter(|_| is_hex);
            number.map(u128::to_be_bytes).ok_or(InvalidTrace(()))
        };
        let (version, trace, parent, flags) = (next(2)?, next(32)?, next(16)?, next(2)?);
        // The standard defines this version as invalid.
        if version[15] == 0xff {
            return Err(InvalidTrace(()));
        }
        let [.., a, b, c, d, e, f, g, h] = parent;
        let [.., flags] = flags;
        Ok(Self { trace, parent: [a, b, c, d, e, f, g, h], flags })
    }
}

/// The error when parsing a [`TraceContext`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid traceparent: expected one like 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")]
pub struct InvalidTrace(());

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_traceparent_may_have_zero_ids_but_not_the_version_ff() {
        let is_valid = |version: u8, trace: u128, parent: u64| {
            alloc::format!("{version:02x}-{trace:032x}-{parent:016x}-00").parse::<TraceContext>().is_ok()
        };
        assert!(is_valid(0, 1, 1) && is_valid(0xfe, 1 << 127, 1 << 63));
        assert!(is_valid(0, 0, 0));
        assert!(!is_valid(0xff, 1, 1));
    }

    /// Returns a burst for each count, with a loss in place of a zero. Each body is unique.
    fn deliveries(counts: [u8; 3]) -> Deliveries {
        let item = |(index, count): (u8, u8)| {
            let (from, topic) = (MemberId::from_bytes([index; 8]), TopicId::from_raw(index.into()));
            if count == 0 {
                return (
                    Delivery::Lost(Loss::Missed { from, topic, topic_name: None, count: 1 }),
                    Run::default(),
                );
            }
            let mut run = RunBuilder::default();
            (1..count).for_each(|number| run.push(&[index, number]));
            let first = Message {
                from,
                is_proven: false,
                topic,
                topic_name: None,
                body: Bytes::copy_from_slice(&[index, 0]),
                schema: None,
                stamp: None,
                request: None,
            };
            (Delivery::Message(first), run.finish())
        };
        Deliveries { items: (0..).zip(counts).map(item).collect() }
    }

    #[test]
    fn lent_items_are_those_that_the_iterator_returns() {
        for counts in (0..64).map(|digits| [digits % 4, digits / 4 % 4, digits / 16]) {
            let mut lender = deliveries(counts);
            for expected in deliveries(counts) {
                assert!(!lender.is_empty());
                let lent = lender.next_with(|delivery, body| match delivery.clone() {
                    Delivery::Message(message) => Delivery::Message(Message { body, ..message }),
                    other => other,
                });
                assert_eq!(lent, Some(expected), "{counts:?}");
            }
            assert!(lender.is_empty() && lender.next_with(|_, _| ()).is_none(), "{counts:?}");
        }
    }

    #[test]
    fn a_malformed_traceparent_is_rejected() {
        let valid = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        assert!(valid.parse::<TraceContext>().is_ok());
        let upper = valid.to_uppercase();
        let signed = valid.replace("-00f0", "-+0f0");
        for text in ["", "00", &valid[..54], &valid[1..], &valid.replace('-', "_"), &upper, &signed] {
            assert_eq!(text.parse::<TraceContext>(), Err(InvalidTrace(())), "{text}");
        }
    }
}
