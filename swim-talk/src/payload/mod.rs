//! Messages between programs, as they are queued and received.
//!
//! ```text
//! payload = if it is forwarded: header · receivers, then header · subject, if the header has a topic · body
//! ```

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Deref;

use bytes::Bytes;
use swim_core::MemberId;

pub(crate) use self::received::Received;
use crate::call_error::CallError;
use crate::header::{Ask, HEADER_MAX, Header, Heirs, Intent, STORE_TOPIC};
use crate::message::Run;
use crate::schema::SenderSchema;
use crate::subject::{SUBJECT_MAX, Subject};
use crate::topic::{TopicId, TopicKey};

#[cfg(test)]
mod properties;
mod received;

/// A message to send. Copies for several members share one encoding.
#[derive(Clone)]
pub(crate) struct Payload(Arc<Content>);

#[derive(Clone)]
pub(crate) struct Content {
    pub(crate) header: Header,
    pub(crate) subject: Option<Subject>,
    pub(crate) body: Bytes,
    /// Number of the messages in the body.
    pub(crate) count: usize,
    /// With its encoding.
    forwarding: Option<Box<(Forwarding, Vec<u8>)>>,
    /// The encoded header and subject, up to the name.
    head: [u8; HEADER_MAX + SUBJECT_MAX],
    head_len: usize,
    /// Approximate number of bytes in memory: at least those on the wire.
    size: usize,
    pub(crate) cargo: Cargo,
    /// Calls, broadcasts and key-values with the same topic keep their order on a lane.
    pub(crate) topic: TopicKey,
}

/// The route of a message that is from a member other than the peer, or for other members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Forwarding {
    pub(crate) author: MemberId,
    /// Number of times that the message was forwarded.
    pub(crate) hops: u8,
    /// With none, the message is for the member that receives it.
    pub(crate) receivers: Vec<MemberId>,
}

/// What a message carries for the program, which decides how a flush treats it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cargo {
    /// Nothing. No flush waits for it.
    Control,
    /// A request, an update of key-values, or a broadcast of another member. A flush waits for it, and the call, the store or a
    /// fetch deals with its loss.
    Tracked,
    /// If it is lost, its caller gets an error.
    Response,
    /// If it is lost, its receiver fetches it from another member.
    Broadcast,
    /// Messages without a response for many members. One that leaves is owed none.
    Publication,
    /// Those for one member.
    Message,
}

impl Cargo {
    fn of(header: &Header) -> Self {
        match *header {
            Header::Tell { intent: Intent::Tell, .. } => Self::Message,
            Header::Tell { .. } => Self::Publication,
            Header::Ask(Ask { topic, .. }) if topic == STORE_TOPIC.raw() => Self::Control,
            Header::Ask(_) | Header::StoreUpdate => Self::Tracked,
            Header::Response { .. } | Header::Part { .. } | Header::End { .. } | Header::Error { .. } => {
                Self::Response
            }
            Header::Broadcast(_) => Self::Broadcast,
            _ => Self::Control,
        }
    }
}

/// The topic under which all broadcasts are queued, so that they keep their order.
pub(crate) const BROADCASTS: TopicKey = 1;

/// Returns the topic under which a message is queued. That of a reply is [set by its sender](Payload::on_topic).
fn topic_of(header: &Header) -> TopicKey {
    const OTHERS: TopicKey = 0;
    match header {
        Header::Broadcast(_) | Header::Discarded { .. } => BROADCASTS,
        Header::StoreUpdate => STORE_TOPIC.raw(),
        _ => header.topic().unwrap_or(OTHERS),
    }
}

impl Deref for Payload {
    type Target = Content;

    fn deref(&self) -> &Content {
        &self.0
    }
}

/// Creation.
impl Payload {
    /// Creates a message whose header has no topic.
    pub(crate) fn new(header: Header, body: Bytes) -> Self {
        Self::with_count(header, None, body, 1)
    }

    pub(crate) fn with_subject(header: Header, subject: Subject, body: Bytes) -> Self {
        Self::with_count(header, Some(subject), body, 1)
    }

    /// Creates one message without a response.
    pub(crate) fn message(subject: Subject, intent: Intent, heirs: Option<Heirs>, body: Bytes) -> Self {
        Self::with_subject(
            Header::Tell { topic: subject.topic.raw(), intent, is_batch: false, heirs },
            subject,
            body,
        )
    }

    /// Creates several of them.
    pub(crate) fn batch(subject: Subject, intent: Intent, run: Run) -> Self {
        let (header, count) =
            (Header::Tell { topic: subject.topic.raw(), intent, is_batch: true, heirs: None }, run.len());
        Self::with_count(header, Some(subject), run.into_bytes(), count)
    }

    pub(crate) fn error(call: u32, error: &CallError) -> Self {
        Self::new(Header::Error { call }, error.encode())
    }

    fn with_count(header: Header, subject: Option<Subject>, body: Bytes, count: usize) -> Self {
        debug_assert_eq!(header.topic(), subject.as_ref().map(|it| it.topic.raw()), "a topic has a subject");
        let mut head = [0; HEADER_MAX + SUBJECT_MAX];
        let mut head_len =
            postcard::to_slice(&header, &mut head[..HEADER_MAX]).map_or(0, |header| header.len());
        let mut size = count * HEADER_MAX + body.len();
        if let Some(subject) = &subject {
            let len = subject.encode(&mut head[head_len..]);
            head_len += len;
            size += len + subject.name().len();
        }
        let (cargo, topic) = (Cargo::of(&header), topic_of(&header));
        Self(Arc::new(Content {
            header,
            subject,
            body,
            count,
            forwarding: None,
            head,
            head_len,
            size,
            cargo,
            topic,
        }))
    }

    /// Sets the topic of a message that belongs to a call, so that it keeps its order with the others of that call.
    pub(crate) fn on_topic(mut self, topic: TopicKey) -> Self {
        Arc::make_mut(&mut self.0).topic = topic;
        self
    }

    /// Changes how a flush treats it.
    pub(crate) fn with_cargo(mut self, cargo: Cargo) -> Self {
        Arc::make_mut(&mut self.0).cargo = cargo;
        self
    }

    /// Returns a copy with this route, in place of any earlier one.
    pub(crate) fn with_forwarding(&self, forwarding: Option<Forwarding>) -> Self {
        let encode = |forwarding: Forwarding| {
            let Forwarding { author, hops, ref receivers } = forwarding;
            let to = u16::try_from(receivers.len()).unwrap_or(u16::MAX);
            let mut bytes = postcard::to_vec(&Header::Forward { author: *author.as_bytes(), hops, to })
                .unwrap_or_default();
            bytes.extend(receivers.iter().take(to.into()).flat_map(MemberId::as_bytes));
            Box::new((forwarding, bytes))
        };
        Self(Arc::new(Content { forwarding: forwarding.map(encode), ..Content::clone(self) }))
    }
}

/// Queries.
impl Payload {
    pub(crate) fn encode(&self) -> Bytes {
        self.encoded_parts().concat().into()
    }

    pub(crate) fn encoded_parts(&self) -> [&[u8]; 4] {
        let name = self.subject.as_ref().map_or("", Subject::name);
        [self.encoded_forwarding(), &self.head[..self.head_len], name.as_bytes(), &self.body]
    }

    pub(crate) fn encoded_len(&self) -> usize {
        self.encoded_parts().iter().map(|part| part.len()).sum()
    }

    /// Returns the approximate number of bytes in memory: at least those on the wire.
    pub(crate) fn size(&self) -> usize {
        self.size + self.encoded_forwarding().len()
    }

    pub(crate) fn forwarding(&self) -> Option<&Forwarding> {
        self.forwarding.as_deref().map(|(forwarding, _)| forwarding)
    }

    fn encoded_forwarding(&self) -> &[u8] {
        self.forwarding.as_deref().map_or(&[], |(_, bytes)| bytes)
    }

    pub(crate) fn schema(&self) -> Option<&SenderSchema> {
        self.subject.as_ref()?.schema.as_ref()
    }

    /// Returns the topic and the heirs of a job that another member may run.
    pub(crate) fn job(&self) -> Option<(&TopicId, Heirs)> {
        let Header::Tell { heirs, .. } = self.header else { return None };
        Some((&self.subject.as_ref()?.topic, heirs?))
    }

    /// Returns the number of the call if this is a request.
    pub(crate) fn request(&self) -> Option<u32> {
        if let Header::Ask(ask) = &self.header { Some(ask.call) } else { None }
    }

    /// Returns the number of the call if this is a reply. The number means nothing to another run of the caller.
    pub(crate) fn reply(&self) -> Option<u32> {
        match self.header {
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

    /// Converts a message from this member to itself.
    pub(crate) fn into_received(self, local: MemberId) -> Received {
        let Content { header, subject, body, .. } = Arc::unwrap_or_clone(self.0);
        Received { is_proven: true, subject, body, ..Received::new(local, header) }
    }
}
