//! The encoding of requests, updates, offers and restarts; see *Key-values* in `docs/wire.md`.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};
use swim_core::{Instant, MemberId, Name};

use crate::store::copy::{Provenance, RunEpoch, Start};
use crate::store::replica::{Change, Key, Update, Version};
use crate::store::{KEY_MAX, VALUE_MAX};

/// A request for newer versions than those of the caller.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Request {
    /// Owners, with the versions that the caller has.
    pub(super) known: Vec<([u8; 8], Option<Version>)>,
    /// Whether to respond also with the stores of other owners.
    pub(super) wants_others: bool,
}

/// What a member asks another one with a store.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Query {
    /// The response has [`Part`]s.
    Updates(Request),
    /// The response is a [`Confirmation`]. A caller that leaves lists the copies that should outlast it.
    Confirmation(Vec<Offer>),
}

#[derive(Serialize, Deserialize)]
enum EncodedQuery<R> {
    Updates(R),
    Confirmation(Vec<EncodedOffer>),
}

/// What a member has of the values of a caller that flushes or leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Confirmation {
    /// Of its copy of the caller's store.
    pub(super) version: Option<Version>,
    /// Whether it needs none of the listed copies.
    pub(super) has_offered: bool,
    /// Its copies are about to end, and gossip may tell the caller too late.
    pub(super) is_leaving: bool,
}

impl Query {
    pub(super) fn encode(&self) -> Bytes {
        let encoded = match self {
            Self::Updates(request) => EncodedQuery::Updates(request),
            Self::Confirmation(offers) => {
                EncodedQuery::Confirmation(offers.iter().map(EncodedOffer::from).collect())
            }
        };
        postcard::to_vec(&encoded).unwrap_or_default().into()
    }

    pub(super) fn decode(body: &[u8]) -> Option<Self> {
        Some(match postcard::from_bytes(body).ok()? {
            EncodedQuery::Updates(request) => Self::Updates(request),
            EncodedQuery::Confirmation(offers) => {
                Self::Confirmation(offers.into_iter().map(Offer::from).collect())
            }
        })
    }
}

impl Confirmation {
    pub(super) fn encode(&self) -> Bytes {
        postcard::to_vec(self).unwrap_or_default().into()
    }

    pub(super) fn decode(body: &[u8]) -> Option<Self> {
        postcard::from_bytes(body).ok()
    }
}

/// An update of a store, or a part of one.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) owner: MemberId,
    pub(super) name: Option<Name>,
    pub(super) provenance: Provenance,
    pub(super) update: Update,
    /// Whether it completes the update. Until then, nothing of it is applied.
    pub(super) is_last: bool,
}

/// The version of a departed owner's values that a holder has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(test, derive(PartialOrd, Ord))]
pub(super) struct Offer {
    pub(super) owner: MemberId,
    pub(super) version: Version,
    pub(super) provenance: Provenance,
    /// Size of the values in memory.
    pub(super) bytes: usize,
}

/// A start of a departed owner, of which the sender has no values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Restart {
    pub(super) owner: MemberId,
    pub(super) start: Start,
}

#[derive(Serialize, Deserialize)]
struct EncodedRestart {
    owner: [u8; 8],
    epoch: u64,
    run: Option<u64>,
}

#[derive(Serialize, Deserialize)]
struct EncodedOffer {
    owner: [u8; 8],
    version: Version,
    epoch: u64,
    /// Milliseconds since the departure.
    age: u64,
    bytes: u64,
}

#[derive(Serialize, Deserialize)]
struct EncodedPart<'a> {
    owner: [u8; 8],
    run: u64,
    from: u64,
    to: u64,
    is_last: bool,
    #[serde(borrow)]
    changes: Vec<EncodedChange<'a>>,
}

#[derive(Serialize, Deserialize)]
struct EncodedChange<'a> {
    number: u64,
    key: &'a str,
    #[serde(borrow)]
    value: Option<Blob<'a>>,
}

/// Encoded as a whole; serde encodes `&[u8]` byte by byte.
#[derive(Deserialize)]
struct Blob<'a>(&'a [u8]);

/// Follows a part. Times are durations, because clocks may differ.
#[derive(Default, Serialize, Deserialize)]
struct Trailer<'a> {
    /// Name of an owner other than the sender, which a new member may never learn; otherwise empty.
    name: &'a str,
    epoch: u64,
    /// Milliseconds since the owner has departed.
    age: Option<u64>,
    /// Positions of changes, with the milliseconds until their values expire.
    lifetimes: Vec<(usize, u64)>,
}

impl Part {
    pub(super) fn encode(
        now: Instant,
        (owner, name, provenance): (MemberId, Option<&Name>, Provenance),
        (from, to): (u64, Version),
        is_last: bool,
        changes: &[Change],
    ) -> Bytes {
        let (name, epoch) = (name.map_or("", Name::as_str), RunEpoch::encode(provenance.epoch));
        let mut trailer = Trailer { name, epoch, age: provenance.age.map(millis), lifetimes: Vec::new() };
        for (position, change) in changes.iter().enumerate() {
            if let Some(expires) = change.expires {
                trailer.lifetimes.push((position, millis(expires.since(now))));
            }
        }
        let changes = changes.iter().map(|change| EncodedChange {
            number: change.number,
            key: &change.key,
            value: change.value.as_deref().map(Blob),
        });
        let changes = changes.collect();
        let part =
            EncodedPart { owner: *owner.as_bytes(), run: to.run, from, to: to.number, is_last, changes };
        postcard::to_vec(&(part, trailer)).unwrap_or_default().into()
    }

    /// Returns `None` if the part is malformed or contradicts itself.
    pub(super) fn decode(now: Instant, body: &[u8]) -> Option<Self> {
        let ((EncodedPart { owner, run, from, to, is_last, changes }, trailer), _) =
            postcard::take_from_bytes::<(_, Trailer<'_>)>(body).ok()?;
        if from > to || !changes.is_sorted_by(|a, b| a.key < b.key) {
            return None;
        }
        for change in &changes {
            let is_in_range = from < change.number && change.number <= to;
            let len = change.value.as_ref().map_or(0, |Blob(value)| value.len());
            if !is_in_range || change.key.len() > KEY_MAX || len > VALUE_MAX {
                return None;
            }
        }
        // Keys and values are copied, so that a small value does not keep a large message in memory.
        let changes = changes.into_iter().map(|EncodedChange { number, key, value }| Change {
            number,
            key: Key::from(key),
            value: value.map(|Blob(value)| Bytes::copy_from_slice(value)),
            expires: None,
        });
        let mut changes: Vec<Change> = changes.collect();
        for (at, millis) in trailer.lifetimes {
            changes.get_mut(at)?.expires = Some(now + Duration::from_millis(millis));
        }
        let provenance =
            Provenance { epoch: RunEpoch::new(trailer.epoch), age: trailer.age.map(Duration::from_millis) };
        let update = Update { from, to: Version { run, number: to }, changes };
        let owner = MemberId::from_bytes(owner);
        let name = Name::new(trailer.name).ok().filter(|name| name.id() == owner);
        Some(Self { owner, name, provenance, update, is_last })
    }

    /// Appends this part to the earlier ones of its update. Returns `None` if they do not belong together.
    pub(super) fn after(mut self, earlier: Option<Self>) -> Option<Self> {
        let Some(mut earlier) = earlier else { return Some(self) };
        if (earlier.owner, earlier.update.from, earlier.update.to)
            != (self.owner, self.update.from, self.update.to)
        {
            return None;
        }
        if let (Some(last), Some(next)) = (earlier.update.changes.last(), self.update.changes.first())
            && last.key >= next.key
        {
            return None;
        }
        earlier.update.changes.append(&mut self.update.changes);
        Some(Self { update: earlier.update, ..self })
    }
}

impl Offer {
    /// Maximum length of an encoded offer, in bytes. A restart is shorter.
    pub(super) const LEN_MAX: usize = 8 + 5 * 10;

    pub(super) fn encode(&self) -> Vec<u8> {
        postcard::to_vec(&EncodedOffer::from(self)).unwrap_or_default()
    }

    /// Decodes consecutive offers, up to the first malformed one.
    pub(super) fn decode_all(mut body: &[u8]) -> Vec<Self> {
        let mut offers = Vec::new();
        while let Ok((offer, rest)) = postcard::take_from_bytes::<EncodedOffer>(body) {
            offers.push(offer.into());
            body = rest;
        }
        offers
    }
}

impl From<&Offer> for EncodedOffer {
    fn from(offer: &Offer) -> Self {
        Self {
            owner: *offer.owner.as_bytes(),
            version: offer.version,
            epoch: RunEpoch::encode(offer.provenance.epoch),
            age: millis(offer.provenance.age.unwrap_or_default()),
            bytes: offer.bytes as u64,
        }
    }
}

impl From<EncodedOffer> for Offer {
    fn from(EncodedOffer { owner, version, epoch, age, bytes }: EncodedOffer) -> Self {
        Self {
            owner: MemberId::from_bytes(owner),
            version,
            provenance: Provenance { epoch: RunEpoch::new(epoch), age: Some(Duration::from_millis(age)) },
            bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
        }
    }
}

impl Restart {
    pub(super) fn encode(&self) -> Vec<u8> {
        let Start { epoch, run } = self.start;
        let restart = EncodedRestart { owner: *self.owner.as_bytes(), epoch: RunEpoch::encode(epoch), run };
        postcard::to_vec(&restart).unwrap_or_default()
    }

    /// Decodes consecutive restarts, up to the first malformed one.
    pub(super) fn decode_all(mut body: &[u8]) -> Vec<Self> {
        let mut restarts = Vec::new();
        while let Ok((EncodedRestart { owner, epoch, run }, rest)) = postcard::take_from_bytes(body) {
            let start = Start { epoch: RunEpoch::new(epoch), run };
            restarts.push(Self { owner: MemberId::from_bytes(owner), start });
            body = rest;
        }
        restarts
    }
}

impl Serialize for Blob<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
