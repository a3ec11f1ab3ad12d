//! Destinations of messages and calls, and the error when sending.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::fmt;

use swim_core::{Fact, Member, MemberId, Name};

use crate::codec_error::CodecError;
use crate::owners::ShardKey;
use crate::version::OTHER_VERSION;

/// The members that receive a message or a request.
#[derive(Clone, Copy)]
#[non_exhaustive]
pub enum Dest<'a> {
    /// The member with this id.
    One(MemberId),
    /// The member with the topic that is expected to respond first.
    Any,
    /// All members with the topic, including this one.
    All,
    /// All members with the topic that match now. Before the join there are none: [`Dest::matching`] waits for it.
    Where(&'a dyn Fn(&Member<'_>) -> bool),
    /// Like `Any`, among the members that match when the call starts, such as those of a zone.
    AnyWhere(&'a dyn Fn(&Member<'_>) -> bool),
    /// The member that owns this key, among those that serve the topic. The key is text, bytes, or a number's
    /// `to_be_bytes`.
    ///
    /// All members choose the same owner, in every release. When a member joins or leaves, only the keys that it owns
    /// change their owner. [`Talk::owners`](crate::Talk::owners) also returns the next owners, for copies.
    Owner(&'a dyn AsRef<[u8]>),
    /// Like `Owner`, for a key from [`Dest::owner`].
    OwnerOf(ShardKey),
    /// At most this number of other members with the topic: those with the shortest round trips. A call skips subscribers.
    Nearest(usize),
    /// A condition from [`OwnedDest::dest`]. Unlike a borrowed one, it is evaluated again while a message or a call waits, so it
    /// can select members that join later.
    Owned(&'a OwnedDest),
    /// The same for a condition from [`Dest::matching`] or [`Dest::any_matching`].
    Matching(Matching<'a>),
}

/// A condition that a member copies if a message or a call has to wait.
#[derive(Clone, Copy)]
pub struct Matching<'a> {
    condition: &'a dyn Keep,
    is_many: bool,
}

/// A condition that can outlast its borrow.
trait Keep: Fn(&Member<'_>) -> bool {
    fn keep(&self) -> Condition;
}

impl<F: Fn(&Member<'_>) -> bool + Clone + Send + Sync + 'static> Keep for F {
    fn keep(&self) -> Condition {
        Arc::new(self.clone())
    }
}

impl fmt::Debug for Matching<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Dest::Matching(*self).fmt(f)
    }
}

impl<'a> Dest<'a> {
    /// Returns all members with the topic that match, like [`Dest::Where`]. The member keeps a copy of the condition, so
    /// a message or a call can wait for the join, or for a member in place of one that has left.
    ///
    /// ```
    /// # use swim_talk::Dest;
    /// let databases = Dest::matching(&|member| member.register("role") == Some(b"db"));
    /// ```
    #[must_use]
    pub fn matching(condition: &'a (impl Fn(&Member<'_>) -> bool + Clone + Send + Sync + 'static)) -> Self {
        Self::Matching(Matching { condition, is_many: true })
    }

    /// Like [`matching`](Self::matching), for one of those members, as with [`Dest::AnyWhere`].
    #[must_use]
    pub fn any_matching(
        condition: &'a (impl Fn(&Member<'_>) -> bool + Clone + Send + Sync + 'static),
    ) -> Self {
        Self::Matching(Matching { condition, is_many: false })
    }

    /// Returns the destination without [`Dest::Owned`] and [`Dest::Matching`].
    pub(crate) fn borrowed(self) -> Self {
        match self {
            Self::Owned(owned) => owned.borrowed(),
            Self::Matching(Matching { condition, is_many: true }) => Self::Where(condition),
            Self::Matching(Matching { condition, is_many: false }) => Self::AnyWhere(condition),
            _ => self,
        }
    }

    /// Returns `None` for a borrowed condition.
    pub(crate) fn to_owned(self) -> Option<OwnedDest> {
        match self {
            Self::One(member) => Some(OwnedDest::One(member)),
            Self::Any => Some(OwnedDest::Any),
            Self::All => Some(OwnedDest::All),
            Self::Where(_) | Self::AnyWhere(_) => None,
            Self::Owner(key) => Some(OwnedDest::Owner(ShardKey::new(key.as_ref()))),
            Self::OwnerOf(key) => Some(OwnedDest::Owner(key)),
            Self::Nearest(count) => Some(OwnedDest::Nearest(count)),
            Self::Owned(owned) => Some(owned.clone()),
            Self::Matching(Matching { condition, is_many: true }) => Some(OwnedDest::Where(condition.keep())),
            Self::Matching(Matching { condition, is_many: false }) => {
                Some(OwnedDest::AnyWhere(condition.keep()))
            }
        }
    }

    /// Returns whether it can be more than one member.
    #[must_use]
    pub fn is_many(self) -> bool {
        matches!(self.borrowed(), Dest::All | Dest::Where(_) | Dest::Nearest(_))
    }

    /// Returns the member with this name, like [`Dest::One`]. Text that is not a valid name is an unknown member.
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self::One(id_of(name))
    }

    /// Returns the destination of a key: `Dest::owner("alice")`, `Dest::owner(42_u64)`. See [`Dest::Owner`].
    #[must_use]
    pub fn owner(key: impl Into<ShardKey>) -> Self {
        Self::OwnerOf(key.into())
    }
}

fn id_of(name: &str) -> MemberId {
    Name::new(name).map_or(MemberId::from_bytes([0; 8]), |name| name.id())
}

type Condition = Arc<dyn Fn(&Member<'_>) -> bool + Send + Sync>;

/// An owned [`Dest`], which a task can keep and send to other threads. Calls take [`dest`](Self::dest).
#[derive(Clone)]
#[non_exhaustive]
pub enum OwnedDest {
    /// See [`Dest::One`].
    One(MemberId),
    /// See [`Dest::Any`].
    Any,
    /// See [`Dest::All`].
    All,
    /// See [`Dest::Where`].
    Where(Condition),
    /// See [`Dest::AnyWhere`].
    AnyWhere(Condition),
    /// See [`Dest::Owner`].
    Owner(ShardKey),
    /// See [`Dest::Nearest`].
    Nearest(usize),
}

impl OwnedDest {
    /// Returns the member with this name, like [`Dest::named`].
    #[must_use]
    pub fn named(name: &str) -> Self {
        Self::One(id_of(name))
    }

    /// Returns the destination of a key, like [`Dest::owner`].
    #[must_use]
    pub fn owner(key: impl Into<ShardKey>) -> Self {
        Self::Owner(key.into())
    }

    /// Returns the destination for a call.
    #[must_use]
    pub fn dest(&self) -> Dest<'_> {
        match self {
            Self::Where(_) | Self::AnyWhere(_) => Dest::Owned(self),
            _ => self.borrowed(),
        }
    }

    pub(crate) fn borrowed(&self) -> Dest<'_> {
        match self {
            Self::One(member) => Dest::One(*member),
            Self::Any => Dest::Any,
            Self::All => Dest::All,
            Self::Where(matches) => Dest::Where(&**matches),
            Self::AnyWhere(matches) => Dest::AnyWhere(&**matches),
            Self::Owner(key) => Dest::OwnerOf(*key),
            Self::Nearest(count) => Dest::Nearest(*count),
        }
    }
}

impl fmt::Debug for OwnedDest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.borrowed().fmt(f)
    }
}

impl fmt::Debug for Dest<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One(member) => f.debug_tuple("One").field(member).finish(),
            Self::Any => f.write_str("Any"),
            Self::All => f.write_str("All"),
            Self::Where(_) => f.write_str("Where(..)"),
            Self::AnyWhere(_) => f.write_str("AnyWhere(..)"),
            Self::Owner(key) => write!(f, "Owner(\"{}\")", key.as_ref().escape_ascii()),
            Self::OwnerOf(key) => f.debug_tuple("OwnerOf").field(key).finish(),
            Self::Nearest(count) => f.debug_tuple("Nearest").field(count).finish(),
            Self::Owned(_) | Self::Matching(_) => self.borrowed().fmt(f),
        }
    }
}

/// The error when sending a message. No member has received it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// The message is longer than [`TalkConfig::max_message`](crate::TalkConfig::max_message).
    #[error("the message has {len} bytes; the maximum is {max}")]
    TooLong {
        /// Length of the message, in bytes.
        len: usize,
        /// Maximum length, in bytes.
        max: usize,
    },
    /// A receiver has a full inbox, or the send queue to it is full. An adapter's `send` and `publish` wait instead. In your own event
    /// loop, a [`Notice::RoomToSend`](crate::Notice::RoomToSend) follows if the message was a typed value.
    #[error(
        "a receiver's inbox or the send queue to it is full: try again later, or wait for room with `send`"
    )]
    Full,
    /// The member has failed, or its send queue is full and no connection to it has worked for 30 s.
    #[error("there is no connection to this member")]
    Unreachable,
    /// The member is not alive, or does not exchange messages.
    #[error("no live member with this id exchanges messages")]
    UnknownMember,
    /// The member runs a release with another version of messaging, such as 0.10.
    #[error("the member {OTHER_VERSION}")]
    OtherVersion,
    /// 65 536 calls are open, or have replies that were not read.
    #[error("too many calls are open: read or cancel some first")]
    TooManyCalls,
    /// This member is leaving the cluster.
    #[error("this member is leaving the cluster")]
    Leaving,
    /// This member has not joined.
    #[error("this member has not joined yet: wait for `joined`")]
    NotJoined,
    /// The format cannot encode the value.
    #[error("the message cannot be encoded: {0}")]
    Codec(CodecError),
    /// The name of the topic is too long.
    #[error("the topic is invalid: {0}")]
    InvalidTopic(&'static str),
    /// This member has ended because of a name conflict or a ban. Only the adapters return it.
    #[error("{0}")]
    Ended(Box<Fact>),
}
