//! Replies of an agent.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Deserializer, Serialize};

use crate::{Error, Malformed, Request, wire};

/// The result of a successful request.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum Reply {
    /// The request succeeded and does not have a result.
    Done,
    /// Number of members reached by [`Request::Join`].
    Joined(u32),
    /// Result of [`Request::Members`] and [`Request::MembersFiltered`].
    Members(Vec<Member>),
    /// Result of [`Request::InstallKey`], [`Request::UseKey`], [`Request::RemoveKey`] and [`Request::ListKeys`].
    Keys(KeyReport),
    /// Counters by section and name, from [`Request::Stats`].
    Stats(BTreeMap<String, BTreeMap<String, String>>),
    /// Result of [`Request::GetCoordinate`]; `None` if the agent does not know the member or its coordinate.
    Coordinate(Option<Coordinate>),
    /// Texts by name, from [`Request::Report`].
    Report(BTreeMap<String, String>),
    /// Result of [`Request::Ban`].
    Banned {
        /// Whether the agent already knew this ban, or a later one of the same member.
        was_known: bool,
    },
}

/// A member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
#[non_exhaustive]
pub struct Member {
    /// IP address.
    #[serde(with = "wire::ip")]
    pub addr: IpAddr,
    /// Version of Serf's protocol in use.
    pub delegate_cur: u8,
    /// Newest supported version of Serf's protocol.
    pub delegate_max: u8,
    /// Oldest supported version of Serf's protocol.
    pub delegate_min: u8,
    /// Name, unique in the cluster.
    #[serde(deserialize_with = "wire::text")]
    pub name: String,
    /// Port for gossip, both UDP and TCP.
    pub port: u16,
    /// Version of memberlist's protocol in use.
    pub protocol_cur: u8,
    /// Newest supported version of memberlist's protocol.
    pub protocol_max: u8,
    /// Oldest supported version of memberlist's protocol.
    pub protocol_min: u8,
    /// State, as the agent sees it.
    pub status: Status,
    /// Tags by name.
    #[serde(deserialize_with = "wire::tags")]
    pub tags: BTreeMap<String, String>,
    /// Seconds since the state last changed. Sent by agents of swim only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
    /// Whether the member is suspected: it does not respond, but has not been declared failed. Sent by agents of swim
    /// only.
    #[serde(default, skip_serializing_if = "wire::is_false")]
    pub suspected: bool,
    /// Version of the member's program. Sent by agents of swim only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Whether the member responds over TCP, but not over UDP. Sent by agents of swim only.
    #[serde(default, skip_serializing_if = "wire::is_false")]
    pub datagrams_blocked: bool,
    /// Use of identities: `optional`, `required` if the member rejects peers without one, or `banned` if the operator
    /// has banned the member. Sent by agents of swim only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
    /// Whether the member has failed because its process ended while its host responded. Sent by agents of swim only.
    #[serde(default, skip_serializing_if = "wire::is_false")]
    pub exited: bool,
    /// Whether the member is alive, but the agent knows of no topic that it receives, so no event or query is sent to it.
    /// Either it has only just started, or it runs without messaging. Sent by agents of swim only.
    #[serde(default, skip_serializing_if = "wire::is_false")]
    pub without_topics: bool,
    /// Whether the member is alive, and has another version of messaging than the agent, so no event or query is sent to it. Sent by
    /// agents of swim only.
    #[serde(default, skip_serializing_if = "wire::is_false")]
    pub other_version: bool,
    /// Whether the member is alive, and reports lasting packet loss. Sent by agents of swim only.
    #[serde(default, skip_serializing_if = "wire::is_false")]
    pub lossy: bool,
}

impl Member {
    /// Creates a member with the protocol versions of Serf 0.9.
    #[must_use]
    pub fn new(name: &str, addr: SocketAddr, status: Status, tags: BTreeMap<String, String>) -> Self {
        Self {
            addr: addr.ip(),
            delegate_cur: 5,
            delegate_max: 5,
            delegate_min: 2,
            name: name.into(),
            port: addr.port(),
            protocol_cur: 2,
            protocol_max: 5,
            protocol_min: 1,
            status,
            tags,
            since: None,
            suspected: false,
            version: None,
            datagrams_blocked: false,
            identity: None,
            exited: false,
            without_topics: false,
            other_version: false,
            lossy: false,
        }
    }

    /// Returns IP address and port.
    #[must_use]
    pub fn socket_addr(&self) -> SocketAddr {
        SocketAddr::new(self.addr, self.port)
    }
}

/// The state of a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Status {
    /// In the cluster.
    Alive,
    /// Has announced that it leaves.
    Leaving,
    /// Has left.
    Left,
    /// Stopped responding.
    Failed,
    /// Unknown to the agent, or a state that this version of the crate does not know.
    #[default]
    None,
}

impl Status {
    /// Returns the name of the state in the protocol.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Leaving => "leaving",
            Self::Left => "left",
            Self::Failed => "failed",
            Self::None => "none",
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Status {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let text = wire::text(from)?;
        let known = [Self::Alive, Self::Leaving, Self::Left, Self::Failed];
        Ok(known.into_iter().find(|status| status.as_str() == text).unwrap_or_default())
    }
}

/// The result of a change of keys on all members, or the keys that they have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct KeyReport {
    /// Number of members that have each key.
    #[serde(deserialize_with = "wire::counts")]
    pub keys: BTreeMap<String, u32>,
    /// Messages of members, mostly errors, by member name.
    #[serde(deserialize_with = "wire::tags")]
    pub messages: BTreeMap<String, String>,
    /// Number of members that reported an error.
    #[serde(rename = "NumErr", deserialize_with = "wire::nil")]
    pub failed: u32,
    /// Number of members in the cluster.
    #[serde(rename = "NumNodes", deserialize_with = "wire::nil")]
    pub asked: u32,
    /// Number of members that responded.
    #[serde(rename = "NumResp", deserialize_with = "wire::nil")]
    pub answered: u32,
}

/// Network coordinate (Vivaldi) of a member. The distance between two coordinates estimates the round-trip time, in
/// seconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Coordinate {
    /// Offset added to the distance, in seconds.
    pub adjustment: f64,
    /// Relative error of the estimate.
    pub error: f64,
    /// Delay of the member's access link, in seconds, added to each distance.
    pub height: f64,
    /// Position in Euclidean space, in seconds.
    #[serde(serialize_with = "wire::list", deserialize_with = "wire::nil")]
    pub vec: Vec<f64>,
}

/// The error reply of an agent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
#[non_exhaustive]
pub struct Refusal {
    /// Message of the agent, for humans.
    pub text: String,
    /// Results by member, if the request was about keys.
    pub keys: Option<KeyReport>,
}

/// The header of a reply or record.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Header {
    #[serde(deserialize_with = "wire::text", default)]
    pub(crate) error: String,
    /// `None` if the value is a body, which does not have this field.
    pub(crate) seq: Option<u64>,
}

impl Header {
    pub(crate) fn write(error: &str, seq: u64, out: &mut Vec<u8>) {
        wire::write(&Self { error: error.into(), seq: Some(seq) }, out);
    }
}

/// Type of the body that follows the header of a reply, also if the header contains an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Body {
    Nothing,
    Joined,
    Members,
    Keys,
    Stats,
    Coordinate,
    Report,
    Banned,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Joined {
    #[serde(deserialize_with = "wire::nil")]
    num: u32,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Members {
    #[serde(deserialize_with = "wire::nil")]
    members: Vec<Member>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Banned {
    #[serde(deserialize_with = "wire::nil")]
    was_known: bool,
}

#[derive(Serialize, Deserialize)]
struct Texts(#[serde(deserialize_with = "wire::tags")] BTreeMap<String, String>);

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Located {
    #[serde(deserialize_with = "wire::nil")]
    coord: Coordinate,
    #[serde(deserialize_with = "wire::nil")]
    ok: bool,
}

impl Body {
    pub(crate) fn of_reply_to(request: &Request) -> Self {
        match request {
            Request::Join(_) => Self::Joined,
            Request::Members | Request::MembersFiltered(_) => Self::Members,
            Request::InstallKey(_) | Request::UseKey(_) | Request::RemoveKey(_) | Request::ListKeys => {
                Self::Keys
            }
            Request::Stats => Self::Stats,
            Request::GetCoordinate(_) => Self::Coordinate,
            Request::Report => Self::Report,
            Request::Ban(_) => Self::Banned,
            _ => Self::Nothing,
        }
    }

    /// Returns a body without fields, as it follows an error.
    pub(crate) fn empty(self) -> Reply {
        self.read(&[0x80]).unwrap_or(Reply::Done)
    }

    pub(crate) fn read(self, body: &[u8]) -> Result<Reply, Malformed> {
        Ok(match self {
            Self::Nothing => Reply::Done,
            Self::Joined => Reply::Joined(wire::read::<Joined>(body)?.num),
            Self::Members => Reply::Members(wire::read::<Members>(body)?.members),
            Self::Keys => Reply::Keys(wire::read(body)?),
            Self::Stats => Reply::Stats(wire::read::<wire::Sections>(body)?.0),
            Self::Coordinate => {
                let Located { coord, ok } = wire::read(body)?;
                Reply::Coordinate(ok.then_some(coord))
            }
            Self::Report => Reply::Report(wire::read::<Texts>(body)?.0),
            Self::Banned => Reply::Banned { was_known: wire::read::<Banned>(body)?.was_known },
        })
    }
}

impl Reply {
    pub(crate) fn members(self) -> Result<Vec<Member>, Error> {
        if let Self::Members(members) = self { Ok(members) } else { Err(Malformed.into()) }
    }

    pub(crate) fn keys(self) -> Result<KeyReport, Error> {
        if let Self::Keys(report) = self { Ok(report) } else { Err(Malformed.into()) }
    }

    pub(crate) fn body(&self) -> Body {
        match self {
            Self::Done => Body::Nothing,
            Self::Joined(_) => Body::Joined,
            Self::Members(_) => Body::Members,
            Self::Keys(_) => Body::Keys,
            Self::Stats(_) => Body::Stats,
            Self::Coordinate(_) => Body::Coordinate,
            Self::Report(_) => Body::Report,
            Self::Banned { .. } => Body::Banned,
        }
    }

    /// Returns the text for the error field of the header. A change of keys can fail on some members only; the texts
    /// are those of Serf's agents.
    pub(crate) fn error(&self) -> String {
        match self {
            Self::Keys(KeyReport { failed, asked, .. }) if *failed > 0 => {
                format!("{failed}/{asked} nodes reported failure")
            }
            Self::Keys(KeyReport { answered, asked, .. }) if answered != asked => {
                format!("{answered}/{asked} nodes reported success")
            }
            _ => String::new(),
        }
    }

    pub(crate) fn write_body(self, out: &mut Vec<u8>) {
        match self {
            Self::Done => {}
            Self::Joined(num) => wire::write(&Joined { num }, out),
            Self::Members(members) => wire::write(&Members { members }, out),
            Self::Keys(report) => wire::write(&report, out),
            Self::Stats(sections) => wire::write(&sections, out),
            Self::Coordinate(coordinate) => {
                let ok = coordinate.is_some();
                wire::write(&Located { coord: coordinate.unwrap_or_default(), ok }, out);
            }
            Self::Report(texts) => wire::write(&Texts(texts), out),
            Self::Banned { was_known } => wire::write(&Banned { was_known }, out),
        }
    }
}
