//! The encoding of requests and updates; see *Key-values* in `docs/wire.md`.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};
use swim_core::{Instant, MemberId, Name};

use crate::store::copies::Provenance;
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

/// An update of a store, or a part of one.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) owner: MemberId,
    pub(super) name: Option<Name>,
    pub(super) of: Provenance,
    pub(super) update: Update,
    /// Whether it completes the update. Until then, nothing of it is applied.
    pub(super) is_last: bool,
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

/// Follows a part. Releases before 0.5 neither read nor write it. Times are durations, because clocks may differ.
#[derive(Default, Serialize, Deserialize)]
struct Trailer<'a> {
    /// Name of a departed owner, which a new member does not know; otherwise empty.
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
        (owner, name, of): (MemberId, Option<&Name>, Provenance),
        (from, to): (u64, Version),
        is_last: bool,
        changes: &[Change],
    ) -> Bytes {
        let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let lifetimes =
            changes.iter().enumerate().filter_map(|(at, it)| Some((at, millis(it.expires?.since(now)))));
        let name = name.filter(|_| of.age.is_some()).map_or("", Name::as_str);
        let trailer =
            Trailer { name, epoch: of.epoch, age: of.age.map(millis), lifetimes: lifetimes.collect() };
        let changes = changes.iter().map(|change| EncodedChange {
            number: change.number,
            key: &change.key,
            value: change.value.as_deref().map(Blob),
        });
        let (owner, changes) = (*owner.as_bytes(), changes.collect());
        let part = EncodedPart { owner, run: to.run, from, to: to.number, is_last, changes };
        postcard::to_allocvec(&(part, trailer)).unwrap_or_default().into()
    }

    /// Returns `None` if the part is malformed or contradicts itself.
    pub(super) fn decode(now: Instant, body: &[u8]) -> Option<Self> {
        let (EncodedPart { owner, run, from, to, is_last, changes }, rest) =
            postcard::take_from_bytes(body).ok()?;
        let trailer: Trailer<'_> =
            if rest.is_empty() { Trailer::default() } else { postcard::from_bytes(rest).ok()? };
        let is_valid = |change: &EncodedChange<'_>| {
            (from < change.number && change.number <= to)
                && change.key.len() <= KEY_MAX
                && change.value.as_ref().is_none_or(|Blob(value)| value.len() <= VALUE_MAX)
        };
        if from > to || !changes.iter().all(is_valid) || !changes.is_sorted_by(|a, b| a.key < b.key) {
            return None;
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
        let of = Provenance { epoch: trailer.epoch, age: trailer.age.map(Duration::from_millis) };
        let update = Update { from, to: Version { run, number: to }, changes };
        let owner = MemberId::from_bytes(owner);
        let name = Name::new(trailer.name).ok().filter(|name| name.id() == owner);
        Some(Self { owner, name, of, update, is_last })
    }

    /// Appends this part to the earlier ones of its update. Returns `None` if they do not belong together.
    pub(super) fn after(mut self, earlier: Option<Self>) -> Option<Self> {
        let Some(mut earlier) = earlier else { return Some(self) };
        let belongs = |part: &Self| (part.owner, part.update.from, part.update.to);
        let ends = earlier.update.changes.last().zip(self.update.changes.first());
        let is_next = belongs(&earlier) == belongs(&self) && ends.is_none_or(|(a, b)| a.key < b.key);
        earlier.update.changes.append(&mut self.update.changes);
        is_next.then_some(Self { update: earlier.update, ..self })
    }
}

impl Serialize for Blob<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}
