//! Inboxes, requests and calls with the types of their values.
//!
//! They encode and decode without the [`Talk`](crate::Talk), so a driver does that outside its lock.

use core::any::type_name;
use core::fmt;
use core::marker::PhantomData;

use bytes::Bytes;
use swim_core::MemberId;

use crate::call_error::{CallError, CallErrorKind};
use crate::calls::CallEvent;
use crate::codec_error::CodecError;
use crate::message::{CallId, Delivery, InboxId, Message, Request, RequestId};
use crate::schema::{Schema, SenderSchema};
use crate::topic::{DefaultFormat, Format, Topic, TopicId};

mod schemas;

impl<Q, A, F: Format<Q>> Topic<Q, A, F> {
    /// Returns the id with the schema of the messages, which their receivers compare with their own.
    #[must_use]
    pub fn message_id(&self) -> TopicId {
        schemas::find(F::form, None).map_or(self.id(), |schema| self.id().with_schema(schema))
    }
}

impl<Q, A, F: Format<Q> + Format<A>> Topic<Q, A, F> {
    /// Returns the id with the schemas of the requests and the responses.
    #[must_use]
    pub fn request_id(&self) -> TopicId {
        match schemas::find(<F as Format<Q>>::form, Some(<F as Format<A>>::form)) {
            Some(schema) => self.id().with_schema(schema),
            None => self.id(),
        }
    }
}

/// A subscription, from [`Talk::subscribe`](crate::Talk::subscribe) until [`Talk::close`](crate::Talk::close).
#[must_use = "`Talk::next_message` needs it"]
pub struct TypedInbox<Q, F = DefaultFormat> {
    pub(crate) id: InboxId,
    pub(crate) types: PhantomData<fn(F) -> Q>,
}

impl<Q, F> TypedInbox<Q, F> {
    /// Returns the id in its [`Notice::Readable`](crate::Notice::Readable).
    #[must_use]
    pub fn id(&self) -> InboxId {
        self.id
    }
}

impl<Q, F: Format<Q>> TypedInbox<Q, F> {
    /// Decodes the body of a message, for a driver that takes many messages at once.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if the body is not a value of this type.
    #[inline]
    pub fn decode(&self, message: &Message, body: Bytes) -> Result<Q, CodecError> {
        decode_message::<Q, F>(body, message.sender_schema())
    }
}

/// A service, from [`Talk::serve`](crate::Talk::serve) until [`Talk::close`](crate::Talk::close).
#[must_use = "`Talk::next_request` needs it"]
pub struct TypedService<Q, A, F = DefaultFormat> {
    pub(crate) id: InboxId,
    pub(crate) types: PhantomData<fn(F, Q) -> A>,
}

impl<Q, A, F> TypedService<Q, A, F> {
    /// Returns the id in its [`Notice::Readable`](crate::Notice::Readable).
    #[must_use]
    pub fn id(&self) -> InboxId {
        self.id
    }
}

impl<Q, A, F: Format<Q>> TypedService<Q, A, F> {
    /// Decodes an [item](crate::Talk::next_delivery) of the inbox; `None` unless it is a request. A request that cannot be
    /// decoded needs that error as its response.
    #[must_use]
    #[inline]
    pub fn decode(&self, delivery: Delivery) -> Option<(Result<Q, CodecError>, TypedRequest<A, F>)> {
        // The machine has logged the other items.
        let Delivery::Message(Message { request: Some(request), topic, schema: caller, body, .. }) = delivery
        else {
            return None;
        };
        let value = decode_message::<Q, F>(body, caller.as_ref());
        Some((value, TypedRequest { request, topic, caller, types: PhantomData }))
    }
}

/// A request that waits for [`Talk::respond`](crate::Talk::respond), in this turn of the loop or a later one.
#[must_use = "without `Talk::respond`, its caller waits until the timeout"]
pub struct TypedRequest<A, F = DefaultFormat> {
    request: Request,
    topic: TopicId,
    caller: Option<SenderSchema>,
    types: PhantomData<fn(F) -> A>,
}

impl<A, F> TypedRequest<A, F> {
    /// Returns the id in its [`Notice::Cancelled`](crate::Notice::Cancelled).
    #[must_use]
    pub fn id(&self) -> RequestId {
        self.request.id
    }

    /// Returns the caller, the deadline and the trace.
    #[must_use]
    pub fn request(&self) -> Request {
        self.request
    }

    /// Returns the topic of the request, which may be below the one that is served.
    #[must_use]
    pub fn topic(&self) -> TopicId {
        self.topic
    }
}

impl<A, F: Format<A>> TypedRequest<A, F> {
    /// Encodes a response for [`Talk::answer`](crate::Talk::answer), which also sends responses in parts.
    ///
    /// # Errors
    ///
    /// [`CodecError`] if the format cannot represent the value, or the caller would decode another one.
    pub fn encode(&self, value: &A) -> Result<Bytes, CodecError> {
        match (schemas::find(F::form, None), &self.caller) {
            (Some(schema), Some(caller)) => F::encode_response(value, schema, caller),
            (Some(schema), None) => F::encode_checked(value, schema),
            (None, _) => F::encode(value),
        }
    }
}

impl<A, F> Clone for TypedRequest<A, F> {
    fn clone(&self) -> Self {
        Self { caller: self.caller.clone(), ..*self }
    }
}

/// A call, from [`Talk::call`](crate::Talk::call) until its result is taken or it is [cancelled](crate::Talk::cancel).
///
/// Dropping it frees nothing: the call keeps about 1 KB and its response, and no call starts while 65 536 are kept. If the
/// result is of no interest, [detach](crate::Talk::detach) the call.
#[must_use = "a call stays open until `Talk::next_response` returns its result, or until `Talk::cancel`"]
pub struct TypedCall<A, F = DefaultFormat> {
    id: CallId,
    pub(crate) topic: &'static str,
    /// Schema of the request and the response.
    schema: Option<&'static Schema>,
    types: PhantomData<fn(F) -> A>,
}

impl<A, F> TypedCall<A, F> {
    /// Returns the id in its [`Notice::Reply`](crate::Notice::Reply).
    #[must_use]
    pub fn id(&self) -> CallId {
        self.id
    }
}

impl<A, F: Format<A>> TypedCall<A, F> {
    /// Adds the types to a call that was [started](crate::Talk::ask) with this [`request_id`](Topic::request_id) of `topic`.
    pub fn new<Q>(id: CallId, topic: &Topic<Q, A, F>, request_id: &TopicId) -> Self {
        Self { id, topic: topic.name(), schema: request_id.schema(), types: PhantomData }
    }

    /// Decodes a [`CallEvent::Answer`].
    ///
    /// # Errors
    ///
    /// [`CallErrorKind::CodecError`] if the member has sent a value of another type.
    pub fn decode(&self, from: MemberId, body: Bytes) -> Result<A, CallError> {
        let decoded = match self.schema {
            Some(schema) => F::decode_response(body, schema),
            None => F::decode(body),
        };
        decoded.map_err(|error| CallError::from(with_advice(type_name::<A>(), &error)).of(from))
    }

    /// Returns the result of a call that expects one response, with the member that has sent it; `None` if this event does
    /// not decide it. In a call to several members, an error such as `NoHandler` is the result only if no other member is left.
    #[must_use]
    #[inline]
    pub fn result_of(&self, event: CallEvent) -> Option<Result<(A, MemberId), CallError>> {
        Some(match event {
            CallEvent::Answer { from, body, last: true } => {
                self.decode(from, body).map(|value| (value, from))
            }
            CallEvent::Error(_, error) if error.is_partial_rejection() => return None,
            CallEvent::Error(_, error) => Err(error),
            CallEvent::Done { unanswered } if unanswered.is_empty() => {
                Err(CallError::from(CallErrorKind::NoHandler).into_result())
            }
            CallEvent::Done { .. } => Err(CallErrorKind::TimedOut.into()),
            CallEvent::End(_) => Err(CallError::refused("the handler streams its response; use `ask_many`")),
            CallEvent::Ack(_) | CallEvent::Answer { .. } => return None,
        })
    }
}

macro_rules! debug_by_id {
    ($($name:ident<$($type:ident),+>)+) => {$(
        impl<$($type),+> fmt::Debug for $name<$($type),+> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.debug_tuple(stringify!($name)).field(&self.id()).finish()
            }
        }
    )+};
}

debug_by_id!(TypedInbox<Q, F> TypedService<Q, A, F> TypedRequest<A, F> TypedCall<A, F>);

impl CallError {
    /// Converts an error that says "has not run", such as `Busy` from a nested call, to `Refused`. Other errors are unchanged.
    /// Without it, the caller would run the handler again on another member.
    #[must_use]
    pub fn into_handler_error(self) -> Self {
        if self.kind().may_have_run() {
            return self;
        }
        let cause = Self::new(self.kind(), self.message()).on(self.topic().unwrap_or_default());
        self.context().fold(Self::because(cause), |refused, (key, value)| refused.with(key, value))
    }
}

/// Decodes a message or a request.
#[inline]
fn decode_message<Q, F: Format<Q>>(body: Bytes, sender: Option<&SenderSchema>) -> Result<Q, CodecError> {
    let decoded = match sender {
        Some(sender) => F::decode_message(body, sender),
        None => F::decode(body),
    };
    decoded.map_err(|error| with_advice(type_name::<Q>(), &error))
}

/// Adds the expected type to an error, and what a program can do about it.
fn with_advice(expected: &str, error: &CodecError) -> CodecError {
    CodecError::new(&format_args!(
        "expected {expected}: {error}. All programs must use the same types for a topic; give other types a topic of \
         another name"
    ))
}
