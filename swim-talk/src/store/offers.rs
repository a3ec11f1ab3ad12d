//! Anti-entropy for the values of members that have left or failed, whose registers no longer say what is missing.
//!
//! After a change of the members or of such a copy, a holder sends its versions to one random member in each of the
//! next gossip rounds, by datagram. The receiver fetches what is newer, and responds with its own versions where those
//! are ahead: the sender may have ignored them while it took their owner for alive. Without changes, nothing is sent.
//!
//! An owner may restart and depart before its new values reach anybody. A holder that knows of that start has no version
//! to offer, so it sends the start instead: in each round, and in response to an offer of the earlier run.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::internal::NodeInternals as _;
use swim_core::{Instant, MemberId};

use crate::context::Context;
use crate::header::Header;
use crate::payload::Payload;
use crate::store::copies::Copies;
use crate::store::fetch::random_holder;
use crate::store::is_due;
use crate::store::wire::{Offer, Restart};

/// Number of rounds after a change. A member is then missed with a probability of about e⁻¹⁶.
const ROUNDS: usize = 16;

#[derive(Default)]
pub(super) struct Offers {
    /// Number of rounds left.
    rounds: usize,
    pub(super) next_round: Option<Instant>,
    /// Position of the next copy to offer, if they do not fit one datagram.
    next_copy: usize,
    /// Owners whose values were offered while this member considered them alive. The member table bounds their number.
    ignored: BTreeSet<MemberId>,
}

impl Offers {
    pub(super) fn start(&mut self, cx: &Context) {
        self.rounds = ROUNDS;
        self.next_round.get_or_insert(cx.now + cx.node.config().gossip_interval);
    }

    pub(super) fn record_ignored(&mut self, cx: &Context, offers: &[Offer]) {
        self.ignored.extend(offers.iter().map(|offer| offer.owner).filter(|&owner| cx.is_live(owner)));
    }

    /// Starts rounds once the owner of an ignored offer has departed here, too. Its holders' rounds may be over, and
    /// if its register never arrived, nothing else shows that it had key-values.
    pub(super) fn on_members_changed(&mut self, cx: &Context) {
        let before = self.ignored.len();
        self.ignored.retain(|&owner| cx.is_live(owner));
        if self.ignored.len() < before {
            self.start(cx);
        }
    }

    pub(super) fn send(&mut self, cx: &mut Context, copies: &Copies) {
        if !is_due(self.next_round, cx.now) {
            return;
        }
        self.next_round = None;
        if !cx.is_running() || cx.node.has_left() {
            return;
        }
        let Some(to) = random_holder(cx) else { return };
        self.rounds -= 1;
        if self.rounds > 0 {
            self.next_round = Some(cx.now + cx.node.config().gossip_interval);
        }
        send_restarts(cx, to, &copies.restarts());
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
pub(super) fn send(
    cx: &mut Context,
    copies: &Copies,
    to: MemberId,
    owners: &[MemberId],
    is_response: bool,
) -> usize {
    let offers = owners.iter().filter_map(|&owner| copies.offer(cx.now, owner)).map(|offer| offer.encode());
    let (payload, count) = fill(cx, Header::Offers { is_response }, offers);
    cx.node.send_payload(to, &payload);
    count
}

/// Sends as many of these restarts as fit a datagram. A holder that needs the others gets them in response to its offers.
pub(super) fn send_restarts(cx: &mut Context, to: MemberId, restarts: &[Restart]) {
    if !restarts.is_empty() {
        let (payload, _) = fill(cx, Header::Restarts, restarts.iter().map(Restart::encode));
        cx.node.send_payload(to, &payload);
    }
}

/// Returns the payload of a datagram with the first items, and their number.
fn fill(cx: &Context, header: Header, items: impl Iterator<Item = Vec<u8>>) -> (Vec<u8>, usize) {
    let max_len = cx.datagram_room().saturating_sub(Offer::LEN_MAX);
    let mut payload = Vec::from(Payload::new(header, Bytes::new()).encode());
    let mut count = 0;
    for item in items {
        payload.extend(item);
        count += 1;
        if payload.len() > max_len {
            break;
        }
    }
    (payload, count)
}
