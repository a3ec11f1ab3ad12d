//! Records: the messages that follow the reply to a stream, a monitor or a query. Also their payloads.

use std::io::Cursor;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::filter::InvalidFilter;
use crate::reply::Member;
use crate::wire::{self, Malformed};

/// An event, a log line, or part of the result of a query.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Record {
    /// The state of members changed.
    Members {
        /// The change, which is the same for all of them.
        change: Change,
        /// The members after the change.
        members: Vec<Member>,
    },
    /// A user event.
    User {
        /// Whether receivers may drop earlier events with the same name.
        coalesce: bool,
        /// Lamport time at which it was sent.
        time: u64,
        /// Name of the event.
        name: String,
        /// Payload, in a format that the applications agree on.
        payload: Vec<u8>,
    },
    /// A query, to which a client may [`Respond`](crate::Respond).
    Query {
        /// Number for the response, valid on this connection only.
        id: u64,
        /// Lamport time at which it was sent.
        time: u64,
        /// Name of the query.
        name: String,
        /// Payload, in a format that the applications agree on.
        payload: Vec<u8>,
    },
    /// A log line.
    Log(String),
    /// A member has received this client's query.
    Ack {
        /// Name of the member.
        from: String,
    },
    /// A member responded to this client's query.
    Response {
        /// Name of the member.
        from: String,
        /// Payload of the response.
        payload: Vec<u8>,
    },
    /// A member cannot respond to this client's query. Sent only if the query sets
    /// [`until_answered`](crate::Query::until_answered), and never by Serf's agents.
    Failed {
        /// Name of the member.
        from: String,
        /// The reason, for humans.
        why: String,
    },
    /// The query has ended. Later responses are ignored.
    Done,
    /// Number of events dropped before the next one, because the client reads too slowly. Sent only if the
    /// [filter](crate::EventFilter) contains `missed`.
    Missed(u64),
}

/// A change of a member's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// Joined the cluster.
    Join,
    /// Left the cluster.
    Leave,
    /// Stopped responding.
    Failed,
    /// Changed tags or address.
    Update,
    /// Removed from the member list, some time after it left or failed.
    Reap,
    /// Banned by the operator. Sent only if the [filter](crate::EventFilter) contains `member-banned`, and never by
    /// Serf's agents.
    Banned,
}

impl Change {
    const ALL: [Self; 6] = [Self::Join, Self::Leave, Self::Failed, Self::Update, Self::Reap, Self::Banned];

    /// Returns the name of the change in the protocol.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Join => "member-join",
            Self::Leave => "member-leave",
            Self::Failed => "member-failed",
            Self::Update => "member-update",
            Self::Reap => "member-reap",
            Self::Banned => "member-banned",
        }
    }

    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|change| change.as_str() == name)
    }
}

impl std::str::FromStr for Change {
    type Err = InvalidFilter;

    fn from_str(name: &str) -> Result<Self, InvalidFilter> {
        Self::named(name).ok_or(InvalidFilter)
    }
}

/// The fields of all records, in alphabetical order, as Serf's agents encode them.
#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Body {
    #[serde(skip_serializing_if = "Option::is_none")]
    coalesce: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    from: Option<wire::Text>,
    #[serde(rename = "ID", skip_serializing_if = "Option::is_none")]
    id: Option<u64>,
    #[serde(rename = "LTime", skip_serializing_if = "Option::is_none")]
    time: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    log: Option<wire::Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    members: Option<Vec<Member>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    missed: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<wire::Text>,
    #[serde(skip_serializing_if = "Option::is_none")]
    payload: Option<wire::Bytes>,
    #[serde(rename = "Type", skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
}

impl Record {
    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        let event = |name: &str| Some(name.to_owned());
        let text = |text: &String| Some(wire::Text(text.clone()));
        let bytes = |bytes: &Vec<u8>| Some(wire::Bytes(bytes.clone()));
        let none = Body::default;
        let body = match self {
            Self::Members { change, members } => {
                Body { event: event(change.as_str()), members: Some(members.clone()), ..none() }
            }
            Self::User { coalesce, time, name, payload } => Body {
                coalesce: Some(*coalesce),
                event: event("user"),
                time: Some(*time),
                name: text(name),
                payload: bytes(payload),
                ..none()
            },
            Self::Query { id, time, name, payload } => Body {
                event: event("query"),
                id: Some(*id),
                time: Some(*time),
                name: text(name),
                payload: bytes(payload),
                ..none()
            },
            Self::Log(line) => Body { log: text(line), ..none() },
            Self::Ack { from } => {
                Body { from: text(from), payload: bytes(&Vec::new()), kind: event("ack"), ..none() }
            }
            Self::Response { from, payload } => {
                Body { from: text(from), payload: bytes(payload), kind: event("response"), ..none() }
            }
            Self::Failed { from, why } => Body {
                from: text(from),
                payload: bytes(&why.clone().into_bytes()),
                kind: event("failed"),
                ..none()
            },
            Self::Missed(count) => Body { event: event("missed"), missed: Some(*count), ..none() },
            Self::Done => Body {
                from: text(&String::new()),
                payload: bytes(&Vec::new()),
                kind: event("done"),
                ..none()
            },
        };
        wire::write(&body, out);
    }

    /// Returns `None` for a record of an unknown type.
    pub(crate) fn read(body: &[u8]) -> Result<Option<Self>, Malformed> {
        let Body { coalesce, event, from, id, time, log, members, missed, name, payload, kind } =
            wire::read(body)?;
        let text = |text: Option<wire::Text>| text.unwrap_or_default().0;
        let (from, name, payload) = (text(from), text(name), payload.unwrap_or_default().0);
        let time = time.unwrap_or_default();
        if let Some(line) = log {
            return Ok(Some(Self::Log(line.0)));
        }
        Ok(match (event.as_deref(), kind.as_deref()) {
            (Some("user"), _) => {
                Some(Self::User { coalesce: coalesce.unwrap_or_default(), time, name, payload })
            }
            (Some("query"), _) => Some(Self::Query { id: id.unwrap_or_default(), time, name, payload }),
            (Some("missed"), _) => Some(Self::Missed(missed.unwrap_or_default())),
            (Some(event), _) => Change::named(event)
                .map(|change| Self::Members { change, members: members.unwrap_or_default() }),
            (None, Some("ack")) => Some(Self::Ack { from }),
            (None, Some("response")) => Some(Self::Response { from, payload }),
            (None, Some("failed")) => {
                Some(Self::Failed { from, why: String::from_utf8_lossy(&payload).into_owned() })
            }
            (None, Some("done")) => Some(Self::Done),
            (None, _) => None,
        })
    }
}

impl Record {
    /// Returns the payload of an event, a query or a response. Other records do not have one.
    #[must_use]
    pub fn payload(&self) -> Option<&[u8]> {
        match self {
            Self::User { payload, .. } | Self::Query { payload, .. } | Self::Response { payload, .. } => {
                Some(payload)
            }
            _ => None,
        }
    }

    /// Returns the payload as text.
    ///
    /// # Errors
    ///
    /// [`InvalidPayload`], if the payload is not UTF-8, or the record does not have one.
    pub fn text(&self) -> Result<&str, InvalidPayload> {
        str::from_utf8(self.require_payload()?)
            .map_err(|error| InvalidPayload(format!("the payload is not text: {error}")))
    }

    /// Decodes the payload as a msgpack value, such as one of [`to_msgpack`].
    ///
    /// # Errors
    ///
    /// [`InvalidPayload`], if the payload is not exactly one msgpack value of this type, or the record does not have
    /// one.
    pub fn msgpack<T: DeserializeOwned>(&self) -> Result<T, InvalidPayload> {
        let payload = self.require_payload()?;
        let mut reader = rmp_serde::Deserializer::new(Cursor::new(payload));
        reader.set_max_depth(wire::DEPTH_MAX);
        let value = T::deserialize(&mut reader).map_err(|error| {
            InvalidPayload(format!("the payload is not a MessagePack value of this type: {error}"))
        })?;
        match usize::try_from(reader.position()) {
            Ok(end) if end == payload.len() => Ok(value),
            _ => Err(InvalidPayload("the payload continues after the MessagePack value".into())),
        }
    }

    fn require_payload(&self) -> Result<&[u8], InvalidPayload> {
        self.payload().ok_or_else(|| InvalidPayload("this record does not have a payload".into()))
    }
}

/// The error when decoding or encoding a payload. It concerns one record only: the next one can be read as usual.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidPayload(String);

/// Encodes a value as msgpack, for the payload of an event, a query or a response. [`Record::msgpack`] decodes it.
/// Structs become maps with their field names as keys, for programs in other languages.
///
/// # Errors
///
/// [`InvalidPayload`], if msgpack does not support the type, such as a sequence of unknown length.
pub fn to_msgpack<T: Serialize + ?Sized>(value: &T) -> Result<Vec<u8>, InvalidPayload> {
    let mut payload = Vec::new();
    wire::try_write(value, &mut payload)
        .map_err(|error| InvalidPayload(format!("the value cannot be encoded as MessagePack: {error}")))?;
    Ok(payload)
}
