//! The decoding of a received message.

use alloc::boxed::Box;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Epoch, MemberId};

use super::{Forwarding, Payload};
use crate::header::{Header, ID_LEN};
use crate::message::Run;
use crate::schema::{SchemaHash, SchemaText};
use crate::subject::Subject;

pub(crate) struct Received {
    /// Member at the other end of the link. It is the author, unless the message has a `forwarding`.
    pub(crate) from: MemberId,
    /// Epoch of `from` in the handshake of the link; `None` without a link.
    pub(crate) epoch: Option<Epoch>,
    /// Whether only `from` can have sent the message; see [`Message::is_proven`](crate::Message::is_proven).
    pub(crate) is_proven: bool,
    /// Time since its sender has first written it. It is 0 unless a link has broken since.
    pub(crate) age: Duration,
    pub(crate) forwarding: Option<Box<Forwarding>>,
    pub(crate) header: Header,
    /// Set if the header has a topic.
    pub(crate) subject: Option<Subject>,
    /// Of a batch, the first value.
    pub(crate) body: Bytes,
    /// The other values of a batch.
    pub(crate) run: Run,
    /// Set if the body was discarded, because it exceeds [`max_message`](crate::TalkConfig::max_message).
    pub(crate) is_too_long: bool,
}

impl Received {
    #[inline]
    pub(super) fn new(from: MemberId, header: Header) -> Self {
        Self {
            from,
            epoch: None,
            is_proven: false,
            age: Duration::ZERO,
            forwarding: None,
            header,
            subject: None,
            body: Bytes::new(),
            run: Run::default(),
            is_too_long: false,
        }
    }

    /// Decodes a message. Returns `None` if it is malformed, or has an unknown header.
    ///
    /// `text_of` returns a schema of the session. `keep` converts the end of `bytes`, without a copy where the caller can avoid it.
    pub(crate) fn decode(
        from: MemberId,
        bytes: &[u8],
        text_of: impl FnOnce(SchemaHash) -> Option<SchemaText>,
        keep: impl FnOnce(&[u8]) -> Bytes,
    ) -> Option<Self> {
        let (mut header, mut rest) = postcard::take_from_bytes::<Header>(bytes).ok()?;
        let mut forwarding = None;
        if let Header::Forward { author, hops, to } = header {
            let (ids, message) = rest.split_at_checked(usize::from(to) * ID_LEN)?;
            let receivers = ids.as_chunks().0.iter().map(|id| MemberId::from_bytes(*id)).collect();
            forwarding = Some(Box::new(Forwarding { author: MemberId::from_bytes(author), hops, receivers }));
            (header, rest) = postcard::take_from_bytes(message).ok()?;
            if !matches!(
                header,
                Header::Broadcast(_) | Header::StoreUpdate | Header::Tell { heirs: Some(_), .. }
            ) {
                return None;
            }
        }
        let mut received = Self { forwarding, ..Self::new(from, Some(header).filter(Header::is_plausible)?) };
        if let Some(topic) = header.topic() {
            let (subject, body) = Subject::decode(topic, rest, text_of)?;
            (received.subject, rest) = (Some(subject), body);
        }
        if !rest.is_empty() {
            received.body = keep(rest);
        }
        if let Header::Tell { is_batch: true, .. } = header {
            received.run = Run::decode(core::mem::take(&mut received.body))?;
            received.body = received.run.pop_front()?;
        }
        Some(received)
    }

    /// Decodes the payload of a datagram.
    pub(crate) fn of_datagram(from: MemberId, payload: &[u8]) -> Option<Self> {
        Self::decode(from, payload, |_| None, Bytes::copy_from_slice)
    }

    /// Returns the message without its route. It must not be a batch.
    pub(crate) fn to_payload(&self) -> Payload {
        Payload::with_count(self.header, self.subject.clone(), self.body.clone(), 1)
    }
}
