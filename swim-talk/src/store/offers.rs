//! Anti-entropy for the values of members that have left or failed, whose registers no longer say what is missing.
//!
//! After a change of the members or of such a copy, a holder sends its versions to one random member in each of the
//! next gossip rounds, by datagram. The receiver fetches what is newer. Without changes, nothing is sent.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swim_core::{Instant, MemberId};

use crate::context::Context;
use crate::header::{Header, Payload};
use crate::store::copies::{Copies, Provenance};
use crate::store::replica::Version;
use crate::store::sync::{Fetcher, random_holder};

/// Number of rounds after a change. A member is then missed with a probability of about e⁻¹⁶.
const ROUNDS: usize = 16;
/// Number of bytes of a datagram that the node needs for itself.
const RESERVED: usize = 200;
/// Maximum length of an encoded offer, in bytes.
const OFFER_MAX: usize = 8 + 5 * 10;

#[derive(Default)]
pub(super) struct Offers {
    /// Number of rounds left.
    rounds: usize,
    pub(super) next_round: Option<Instant>,
    /// Position of the next copy to offer, if they do not fit one datagram.
    next_copy: usize,
}

#[derive(Serialize, Deserialize)]
struct Offer {
    owner: [u8; 8],
    version: Version,
    epoch: u64,
    /// Milliseconds since the departure.
    age: u64,
    bytes: u64,
}

impl Offers {
    pub(super) fn start(&mut self, cx: &Context) {
        self.rounds = ROUNDS;
        self.next_round.get_or_insert(cx.now + cx.node.config().gossip_interval);
    }

    pub(super) fn send(&mut self, cx: &mut Context, copies: &Copies) {
        if self.next_round.take_if(|at| *at <= cx.now).is_none() || !cx.is_running() || cx.node.has_left() {
            return;
        }
        let mut owners = copies.departed();
        let Some(to) = random_holder(cx).filter(|_| !owners.is_empty()) else { return };
        self.rounds -= 1;
        self.next_round = (self.rounds > 0).then(|| cx.now + cx.node.config().gossip_interval);
        // Every second round has the latest departures, which differ most often.
        let is_latest = self.rounds % 2 == 1;
        let first = if is_latest { 0 } else { self.next_copy % owners.len() };
        owners.rotate_left(first);
        let room = usize::from(cx.node.config().datagram_limit).saturating_sub(RESERVED + OFFER_MAX);
        let mut payload = Vec::from(Payload::new(Header::Offers, Bytes::new()).encode());
        for (owner, replica) in owners.into_iter().filter_map(|owner| Some((owner, copies.get(owner)?))) {
            let Provenance { epoch, age } = copies.provenance(cx.now, owner);
            let age = age.map_or(0, |age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
            let (version, bytes) = (replica.version, replica.bytes() as u64);
            let offer = Offer { owner: *owner.as_bytes(), version, epoch, age, bytes };
            payload.extend(postcard::to_allocvec(&offer).unwrap_or_default());
            self.next_copy = self.next_copy.wrapping_add(usize::from(!is_latest));
            if payload.len() > room {
                break;
            }
        }
        cx.node.send_payload(to, &payload);
    }
}

/// Handles the offers of a member.
pub(super) fn receive(
    cx: &Context,
    copies: &mut Copies,
    fetcher: &mut Fetcher,
    from: MemberId,
    mut offers: &[u8],
) {
    while let Ok((Offer { owner, version, epoch, age, bytes }, rest)) = postcard::take_from_bytes(offers) {
        offers = rest;
        let (owner, of) =
            (MemberId::from_bytes(owner), Provenance { epoch, age: Some(Duration::from_millis(age)) });
        if cx.is_live(owner) {
            continue;
        }
        copies.on_age(cx, owner, version, of);
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        if copies.wants(cx, owner, version, of) && copies.has_room(cx, owner, version.run, of, bytes) {
            fetcher.request(cx.now, owner, version, Some(from));
        }
    }
}
