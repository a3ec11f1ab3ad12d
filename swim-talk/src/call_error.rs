//! Failures of calls.

use alloc::string::{String, ToString as _};
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swim_core::{InvalidName, MemberId, RegisterError};

use crate::codec_error::CodecError;
use crate::dest::SendError;

/// The failure of a call: its kind, a message, and context as pairs of text.
///
/// Two errors are equal if these are, also if they are from different [members](Self::member).
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename = "Fault")] // Some formats contain the name of the type.
pub struct CallError {
    kind: CallErrorKind,
    message: String,
    context: Vec<(String, String)>,
    /// Set by the caller. Not sent.
    #[serde(skip)]
    member: Option<MemberId>,
    #[serde(skip)]
    topic: Option<&'static str>,
    /// Set if a call or a message of this member has failed with it, in contrast to an error that the program has created.
    #[serde(skip)]
    is_result: bool,
    /// Set if it is the error of one member, and its call still waits for others.
    #[serde(skip)]
    is_partial: bool,
    /// Set if the request that it answers could not be decoded, so that no handler has run.
    #[serde(skip)]
    is_unhandled: bool,
}

/// The kind of a [`CallError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
#[serde(rename = "FaultKind")]
pub enum CallErrorKind {
    /// The handler has returned an error, or panicked.
    Refused,
    /// The request or its response is not a value of the expected type.
    CodecError,
    /// No member serves the topic.
    NoHandler,
    /// The member did not accept the request, because it is overloaded or leaving the cluster.
    Busy,
    /// The member could not be reached.
    Unreachable,
    /// The request was cancelled.
    Cancelled,
    /// The response did not arrive before the timeout.
    TimedOut,
    /// The connection broke, or the member failed, before the response arrived.
    Lost,
    /// The request was not sent, because it is longer than [`TalkConfig::max_message`](crate::TalkConfig::max_message).
    TooLong,
}

/// Maximum number of context pairs.
const CONTEXT_MAX: usize = 16;
/// Maximum length of the message and the context together, in bytes.
const TEXT_MAX: usize = 1_024;

impl CallError {
    /// Creates an error with a message, which is truncated to 1 KiB.
    #[must_use]
    pub fn new(kind: CallErrorKind, message: &str) -> Self {
        Self { message: truncate(message, TEXT_MAX).into(), ..kind.into() }
    }

    /// Creates the error of a handler that rejects a request.
    #[must_use]
    pub fn refused(message: &str) -> Self {
        Self::new(CallErrorKind::Refused, message)
    }

    /// Creates the error of a handler that fails for this reason: `read(path).map_err(CallError::because)?`.
    #[must_use]
    pub fn because(reason: impl fmt::Display) -> Self {
        Self::refused(&reason.to_string())
    }

    /// Creates the error that replaces a response which cannot be sent.
    pub(crate) fn unsent(error: &SendError) -> Self {
        Self::refused("the response cannot be sent").with("reason", &error.to_string())
    }

    /// Creates the response to a request that cannot be decoded.
    #[doc(hidden)]
    #[must_use]
    pub fn unhandled(error: CodecError) -> Self {
        Self { is_unhandled: true, ..error.into() }
    }

    pub(crate) fn is_unhandled(&self) -> bool {
        self.is_unhandled
    }

    /// Adds context, such as the name of a file. Pairs beyond the 16th, or beyond 1 KiB of text in all, are ignored.
    #[must_use]
    pub fn with(mut self, key: &str, value: &str) -> Self {
        let room = TEXT_MAX.saturating_sub(self.text_len());
        if self.context.len() < CONTEXT_MAX && key.len() + value.len() <= room {
            self.context.push((key.into(), value.into()));
        }
        self
    }

    /// Returns the kind.
    #[must_use]
    pub fn kind(&self) -> CallErrorKind {
        self.kind
    }

    /// Returns whether the handler may have run. If not, a retry is safe. See [`CallErrorKind::may_have_run`].
    #[must_use]
    pub fn may_have_run(&self) -> bool {
        self.kind.may_have_run()
    }

    /// Returns the member that has failed or rejected the request. `None` if no member was asked, and in the handler
    /// that creates the error.
    #[must_use]
    pub fn member(&self) -> Option<MemberId> {
        self.member
    }

    /// Sets the [`member`](Self::member).
    #[must_use]
    pub fn of(self, member: impl Into<Option<MemberId>>) -> Self {
        Self { member: member.into(), ..self }
    }

    /// Sets the [`topic`](Self::topic). An empty name is ignored.
    #[must_use]
    pub fn on(self, topic: &'static str) -> Self {
        Self { topic: if topic.is_empty() { None } else { Some(topic) }, ..self }
    }

    /// Returns the topic of the call, if it is known.
    #[must_use]
    pub fn topic(&self) -> Option<&'static str> {
        self.topic
    }

    /// Returns the message; empty if the kind says everything.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.message
    }

    /// Returns the context.
    pub fn context(&self) -> impl Iterator<Item = (&str, &str)> {
        self.context.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Marks it as the result of this member's own call or message.
    pub(crate) fn into_result(self) -> Self {
        Self { is_result: true, ..self }
    }

    pub(crate) fn is_result(&self) -> bool {
        self.is_result
    }

    /// Marks it as the error of one member, in a call that still waits for others.
    pub(crate) fn mark_partial(&mut self) {
        self.is_partial = true;
    }

    /// Returns whether one member has rejected a request that others may still run.
    pub(crate) fn is_partial_rejection(&self) -> bool {
        self.is_partial && !self.kind.may_have_run()
    }

    fn text_len(&self) -> usize {
        self.context.iter().fold(self.message.len(), |len, (key, value)| len + key.len() + value.len())
    }

    /// Encodes the error of a handler for its caller.
    pub(crate) fn encode(&self) -> Bytes {
        // `TooLong` concerns a call of the handler itself, not the one that it responds to. Earlier releases do not
        // know it.
        let kind = if self.kind == CallErrorKind::TooLong { CallErrorKind::Refused } else { self.kind };
        let error = Self { kind, ..self.clone() };
        postcard::to_vec(&error).map(Bytes::from).unwrap_or_default()
    }

    /// Decodes an error from untrusted bytes. If they are malformed, or the kind is unknown, the result is `Refused`.
    pub(crate) fn decode(bytes: &[u8]) -> Self {
        // No correct sender exceeds the text by more than its lengths and the kind.
        if bytes.len() <= TEXT_MAX + 128
            && let Ok(error) = postcard::from_bytes(bytes)
        {
            return error;
        }
        Self::refused("unknown error of a later release")
    }
}

impl CallErrorKind {
    /// Returns whether the handler may have run. `false` for `NoHandler`, `Busy`, `Unreachable` and `TooLong`; `true`
    /// for all others, even if the caller cannot know, as after `TimedOut` and `Lost`.
    #[must_use]
    pub fn may_have_run(self) -> bool {
        !matches!(self, Self::NoHandler | Self::Busy | Self::Unreachable | Self::TooLong)
    }

    /// Returns a description.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Refused => "the request was refused",
            Self::CodecError => "the value has another type than expected",
            Self::NoHandler => "no member serves this topic",
            Self::Busy => "the member did not accept the request",
            Self::Unreachable => "the member cannot be reached",
            Self::Cancelled => "the request was cancelled",
            Self::TimedOut => "no response arrived in time",
            Self::Lost => "the connection to the member broke before the response arrived",
            Self::TooLong => "the request is too long",
        }
    }
}

impl From<CallErrorKind> for CallError {
    fn from(kind: CallErrorKind) -> Self {
        Self {
            kind,
            message: String::new(),
            context: Vec::new(),
            member: None,
            topic: None,
            is_result: false,
            is_partial: false,
            is_unhandled: false,
        }
    }
}

impl PartialEq for CallError {
    fn eq(&self, other: &Self) -> bool {
        (self.kind, &self.message, &self.context) == (other.kind, &other.message, &other.context)
    }
}

impl Eq for CallError {}

impl From<CodecError> for CallError {
    fn from(error: CodecError) -> Self {
        Self::new(CallErrorKind::CodecError, &error.0)
    }
}

/// For a call that failed to start.
impl From<SendError> for CallError {
    fn from(error: SendError) -> Self {
        let kind = match error {
            SendError::Codec(error) => return error.into(),
            SendError::Ended(reason) => return Self::new(CallErrorKind::Unreachable, &reason.to_string()),
            SendError::TooLong { .. } => CallErrorKind::TooLong,
            SendError::InvalidTopic(_) => CallErrorKind::NoHandler,
            SendError::Full
            | SendError::Unreachable
            | SendError::UnknownMember
            | SendError::OtherVersion
            | SendError::TooManyCalls
            | SendError::NotJoined
            | SendError::Leaving => CallErrorKind::Unreachable,
        };
        Self::new(kind, &error.to_string()).into_result()
    }
}

// With these conversions, `?` in a handler rejects the request with the error as the message.
macro_rules! errors {
    ($($error:ty)*) => {$(
        impl From<$error> for CallError {
            fn from(error: $error) -> Self {
                Self::because(error)
            }
        }
    )*};
}

errors! {
    &str
    String
    RegisterError
    InvalidName
    core::char::ParseCharError
    core::net::AddrParseError
    core::num::ParseFloatError
    core::num::ParseIntError
    core::num::TryFromIntError
    core::str::ParseBoolError
    core::str::Utf8Error
    alloc::string::FromUtf8Error
}

/// Truncates a text to at most `max` bytes, at the boundary of a character.
fn truncate(text: &str, max: usize) -> &str {
    let mut end = max.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

impl fmt::Display for CallErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Display for CallError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.kind, self.topic) {
            (CallErrorKind::NoHandler, Some(topic)) => write!(f, "no member serves the topic {topic:?}")?,
            (kind, _) => kind.fmt(f)?,
        }
        if !self.message.is_empty() {
            write!(f, ": {}", self.message)?;
        }
        self.context.iter().try_for_each(|(key, value)| write!(f, ", {key} {value:?}"))
    }
}

impl core::error::Error for CallError {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_has_a_maximum_length() {
        let long = "é".repeat(1_000);
        let error =
            (0..100).fold(CallError::refused(&long), |error, _| error.with(&long, &long).with("", ""));
        assert_eq!((error.text_len(), error.context().count()), (TEXT_MAX, CONTEXT_MAX));
        assert_eq!(CallError::decode(&error.encode()), error);
    }

    #[test]
    fn a_handler_that_cannot_send_its_own_request_refuses_that_of_its_caller() {
        let error = CallError::from(SendError::TooLong { len: 9, max: 8 });
        assert_eq!(error.kind(), CallErrorKind::TooLong);
        assert_eq!(CallError::decode(&error.encode()), CallError::refused(error.message()));
    }

    #[test]
    fn malformed_bytes_decode_to_a_refusal() {
        for len in 0..40 {
            assert_eq!(CallError::decode(&alloc::vec![0xff; len]).kind(), CallErrorKind::Refused);
        }
    }
}
