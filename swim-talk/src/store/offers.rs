//! Anti-entropy for the values of members that have left or failed, whose registers no longer say what is missing.
//!
//! After a change of the members or of such a copy, a holder sends its versions to one random member in each of the
//! next gossip rounds, by datagram. The receiver fetches what is newer, and responds with its own versions where those
//! are ahead: the sender may have ignored them while it took their owner for alive. Without changes, nothing is sent.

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
        let Some(to) = random_holder(cx) else { return };
        self.rounds -= 1;
        self.next_round = (self.rounds > 0).then(|| cx.now + cx.node.config().gossip_interval);
        let mut owners = copies.departed();
        // Every second round has the latest departures, which differ most often.
        if self.rounds % 2 == 1 {
            send(cx, copies, to, &owners, false);
        } else {
            let first = self.next_copy.checked_rem(owners.len()).unwrap_or(0);
            owners.rotate_left(first);
            self.next_copy = first + send(cx, copies, to, &owners, false);
        }
    }
}

/// Offers the copies of as many of these owners as fit a datagram, and returns their number.
fn send(cx: &mut Context, copies: &Copies, to: MemberId, owners: &[MemberId], is_answer: bool) -> usize {
    let room = usize::from(cx.node.config().datagram_limit).saturating_sub(RESERVED + OFFER_MAX);
    let mut payload = Vec::from(Payload::new(Header::Offers { is_answer }, Bytes::new()).encode());
    let mut count = 0;
    for (owner, replica) in owners.iter().filter_map(|&owner| Some((owner, copies.last_known(owner)?))) {
        let Provenance { epoch, age } = copies.provenance(cx.now, owner);
        let age = age.map_or(0, |age| u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
        let (version, bytes) = (replica.version, replica.bytes() as u64);
        let offer = Offer { owner: *owner.as_bytes(), version, epoch, age, bytes };
        payload.extend(postcard::to_allocvec(&offer).unwrap_or_default());
        count += 1;
        if payload.len() > room {
            break;
        }
    }
    cx.node.send_payload(to, &payload);
    count
}

/// Handles the offers of a member.
pub(super) fn receive(
    cx: &mut Context,
    copies: &mut Copies,
    fetcher: &mut Fetcher,
    from: MemberId,
    mut offers: &[u8],
    is_answer: bool,
) {
    let mut ahead = copies.departed();
    while let Ok((Offer { owner, version, epoch, age, bytes }, rest)) = postcard::take_from_bytes(offers) {
        offers = rest;
        let (owner, of) =
            (MemberId::from_bytes(owner), Provenance { epoch, age: Some(Duration::from_millis(age)) });
        if copies.version(owner).is_some_and(|own| own.run == version.run && own.number <= version.number) {
            ahead.retain(|&other| other != owner);
        }
        // A sender that was paused or cut off has noticed the departure late, and learns its time.
        if copies.has_ended(owner, version) {
            ahead.insert(0, owner);
        }
        if cx.is_live(owner) {
            continue;
        }
        copies.on_age(cx, owner, version, of);
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        // An older copy must not stay: the newer one replaces it, and then ends or is refused if it does not fit.
        let is_held = copies.get(owner).is_some();
        if copies.wants(cx, owner, version, of)
            && (is_held || copies.has_room(cx, owner, version.run, of, bytes))
        {
            fetcher.request(cx.now, owner, version, Some(from));
        }
    }
    if !is_answer && !ahead.is_empty() && cx.is_live(from) && !cx.node.has_left() {
        send(cx, copies, from, &ahead, true);
    }
}
