//! Translates the five carriers of key-values into the terms of a copy. No other module looks at the carrier.
//!
//! | carrier | content | becomes |
//! |---|---|---|
//! | register `talk/store` | the owner's version | the [`Owner`] of each step |
//! | publication | an update from the owner | [`Received::Update`] |
//! | call | a request; updates in the response | [`Received::Query`]; [`Received::Update`] |
//! | datagram | offers of departed owners' values; their restarts | [`Received::Offers`]; [`Received::Restarts`] |
//! | broadcast | the id of a pruned owner | [`Received::Prune`] |

use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Instant, Member, MemberId, Name, RegisterError, State};

use crate::context::Context;
use crate::header::Header;
use crate::message::{Message, RequestId};
use crate::store::REGISTER;
use crate::store::copies::Membership;
use crate::store::copy::{Input, Owner, Record, RunEpoch};
use crate::store::replica::Version;
use crate::store::wire::{Offer, Part, Query, Restart};
use crate::subscriptions::can_talk;

/// A message about key-values from another member.
pub(super) enum Received {
    /// A complete update, and the input that it is for the copy.
    Update(Part, Input),
    /// `None` if it is malformed.
    Query(RequestId, MemberId, Option<Query>),
    Offers {
        from: MemberId,
        offers: Vec<Offer>,
        is_response: bool,
    },
    Restarts(Vec<Restart>),
    Prune(MemberId),
    /// A publication of this member, which subscribes to the topic, too.
    Loopback,
    Malformed,
}

impl Received {
    /// Translates a message of the topic: a request, a broadcast or a publication.
    pub(super) fn from_message(cx: &Context, message: &Message) -> Self {
        if let Some(request) = message.request {
            return Self::Query(request.id, message.from, Query::decode(&message.body));
        }
        // Only broadcasts have a stamp, and no update is as short as an id.
        if message.stamp.is_some()
            && let Ok(owner) = <[u8; 8]>::try_from(&*message.body)
        {
            return Self::Prune(MemberId::from_bytes(owner));
        }
        if message.from == cx.id {
            return Self::Loopback;
        }
        match Part::decode(cx.now, &message.body) {
            // Only the owner publishes its changes, and in one part.
            Some(part) if part.is_last && part.owner == message.from => Self::update(part),
            Some(_) | None => Self::Malformed,
        }
    }

    /// Translates a complete update in a response of `from`. At the time of the request, the copy of that
    /// member's own values was at `last_version`.
    pub(super) fn from_response(part: Part, from: MemberId, last_version: Option<Version>) -> Self {
        let to = part.update.to;
        let is_all_values_of_sender = part.owner == from && part.update.from == 0;
        match last_version {
            // An honest copy is never ahead of what its owner has made by the time of a later request.
            Some(last) if is_all_values_of_sender && last.run == to.run && to.number < last.number => {
                let input = Input::Correction { to, provenance: part.provenance };
                Self::Update(part, input)
            }
            Some(_) | None => Self::update(part),
        }
    }

    /// Translates the payload of a datagram; `None` if it is not about key-values.
    pub(super) fn from_datagram(from: MemberId, payload: &[u8]) -> Option<Self> {
        match postcard::take_from_bytes(payload).ok()? {
            (Header::Offers { is_response }, body) => {
                Some(Self::Offers { from, offers: Offer::decode_all(body), is_response })
            }
            (Header::Restarts, body) => Some(Self::Restarts(Restart::decode_all(body))),
            _ => None,
        }
    }

    pub(super) fn update(part: Part) -> Self {
        let input = Input::Update { from: part.update.from, to: part.update.to, provenance: part.provenance };
        Self::Update(part, input)
    }
}

/// Sets this member's register: `run (u64) · number (u64)`, and a further byte while its store may lack departed members' values.
pub(super) fn announce(cx: &mut Context, version: Version, is_partial: bool) -> Result<(), RegisterError> {
    let flag: &[u8] = if is_partial { &[1] } else { &[] };
    cx.node.set(cx.now, REGISTER, &[&version.run.to_be_bytes(), &version.number.to_be_bytes(), flag].concat())
}

/// Returns whether a member has a store with the values of departed members.
pub(super) fn is_complete(member: &Member<'_>) -> bool {
    member.register(REGISTER).is_some_and(|value| value.len() == 2 * size_of::<u64>())
}

/// Returns the other live members whose stores this one can reach.
pub(super) fn holders(cx: &Context) -> impl Iterator<Item = Member<'_>> + Clone {
    cx.others().filter(|member| member.register(REGISTER).is_some() && can_talk(member))
}

/// Returns the version in a member's register.
pub(super) fn announced(member: &Member<'_>) -> Option<Version> {
    let (run, number) = member.register(REGISTER)?.split_first_chunk()?;
    Some(Version { run: u64::from_be_bytes(*run), number: u64::from_be_bytes(*number.first_chunk()?) })
}

impl Membership for Context {
    fn now(&self) -> Instant {
        self.now
    }

    fn owner(&self, owner: MemberId) -> Owner {
        let Some(member) = self.node.member_by_id(owner) else { return Owner::Unknown };
        let epoch = RunEpoch::new(member.epoch().get());
        let record = Record { epoch, since: member.since(), announced: announced(&member) };
        if owner == self.id {
            Owner::Local(record)
        } else if member.state() <= State::Suspect {
            Owner::Live(record)
        } else {
            Owner::Departed(record)
        }
    }

    fn name(&self, owner: MemberId) -> Option<&Name> {
        Some(self.node.member_by_id(owner)?.name())
    }

    fn is_banned(&self, owner: MemberId) -> bool {
        self.node.is_banned(owner)
    }

    fn tombstone(&self) -> Duration {
        self.node.config().tombstone
    }
}
