//! Anti-entropy of channels. A node pulls what it lacks from a member whose checksum differs:
//!
//! ```text
//!  │ ◄────────────────────────── ping, checksum │
//!  │ digest ──────────────────────────────────► │
//!  │ ◄─────── records of the buckets that differ │  and "more" if they did not fit, which leads to a stream
//! ```
//!
//! What only this node has, the others pull in turn. At rest, few pings have the checksum, and fewer acks have a
//! coordinate, so channels cost an idle cluster nothing.

use swim_codec::{Digest, MemberId};

use super::{Channels, Standing, gossip_time};
use crate::context::Context;
use crate::limits::RateLimit;
use crate::machine::Instant;
use crate::stats::DropReason;
use crate::transport::Outgoing;
use crate::transport::exchange::Purpose;

/// One of this many pings has the checksum, at rest. They are drawn: in turns, one member could get all of them.
const PINGS_PER_CHECKSUM: usize = 4;
/// One of this many acks has no coordinate, which takes 46 bytes. A checksum takes 10.
const ACKS_PER_OMISSION: usize = 8;
/// One of this many requests in a row without a result uses a stream: a path may drop long datagrams.
const REQUESTS_PER_STREAM: u32 = 3;
/// Maximum number of datagrams in response to a digest.
const DATAGRAMS_MAX: u8 = 8;

#[derive(Default)]
pub(super) struct Repair {
    /// Time of the last request, and the version of the records then.
    last_request: Option<(Instant, u64)>,
    /// Number of requests in a row after which nothing has changed: this node is ahead, refuses records, or has lost the
    /// responses.
    fruitless: u32,
    /// Limits the digests that are answered per gossip interval.
    answers: RateLimit<8>,
}

impl Channels {
    /// Returns the checksum for a ping, if it is to have one. Not all acks could carry it: those to a member that sends from
    /// another address than the advertised one are no longer than its ping.
    pub(crate) fn checksum_for_ping(&self, cx: &mut Context) -> Option<u64> {
        let is_recent = cx.now.since(self.changed_at?) < gossip_time(cx);
        if is_recent || !cx.channels.is_empty() && cx.rng.below(PINGS_PER_CHECKSUM) == 0 {
            Some(cx.channels.checksum())
        } else {
            None
        }
    }

    /// Returns whether an ack goes without the network coordinate, to make up for the checksums.
    pub(crate) fn omits_coordinate(cx: &mut Context) -> bool {
        !cx.channels.is_empty() && cx.rng.below(ACKS_PER_OMISSION) == 0
    }

    /// Handles the checksum of a member. If it `came_by_stream`, datagrams may not reach that member.
    pub(crate) fn on_checksum(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        sender: Standing,
        theirs: u64,
        came_by_stream: bool,
    ) {
        if theirs == cx.channels.checksum() {
            self.repair.last_request = None;
            if sender == Standing::Stays {
                self.on_agreement(cx);
            }
            return;
        }
        if cx.is_leaving() && sender == Standing::Stays {
            return self.hand_on(cx, Some(from));
        }
        let fruitless = match self.repair.last_request {
            Some((at, version)) if version == cx.channels.version() => {
                let pause = cx.config.gossip_interval.saturating_mul(1 << self.repair.fruitless.min(16));
                if cx.now.since(at) < pause.min(cx.config.heal_interval) {
                    return;
                }
                self.repair.fruitless.wrapping_add(1)
            }
            Some(_) | None => 0,
        };
        self.repair.fruitless = fruitless;
        let is_turn_of_stream = fruitless % REQUESTS_PER_STREAM == REQUESTS_PER_STREAM - 1;
        self.request(cx, from, came_by_stream || is_turn_of_stream);
    }

    /// Handles the end of an incomplete response. If that had nothing new, the rest probably has neither.
    pub(crate) fn on_more(&mut self, cx: &mut Context, from: MemberId) {
        if self.repair.last_request.is_some_and(|(_, version)| version != cx.channels.version()) {
            self.repair.fruitless = 0;
            // A stream is faster, but may hang behind a firewall.
            self.request(cx, from, true);
            self.request(cx, from, false);
        }
    }

    fn request(&mut self, cx: &mut Context, from: MemberId, by_stream: bool) {
        let Some(to) = cx.table.find_id(from).filter(|_| !cx.is_leaving()) else { return };
        self.repair.last_request = Some((cx.now, cx.channels.version()));
        if !by_stream {
            cx.send(Outgoing::ChannelDigest { to });
        } else if !cx.exchanges.purposes().any(|purpose| matches!(purpose, Purpose::Channels { .. }))
            && let Some(to) = cx.recipient(to)
        {
            self.dial(cx, to.addr);
        }
    }

    pub(crate) fn on_digest(&mut self, cx: &mut Context, from: MemberId, digest: &Digest<'_>) {
        // Like gossip, the response goes to the known address of a member, and never to the source of a datagram.
        let Some(to) = cx.table.find_id(from).filter(|_| cx.is_live(from)) else {
            return cx.stats.drop(DropReason::UnknownAddress);
        };
        if !self.repair.answers.allows(cx.now, cx.config.gossip_interval) {
            return cx.stats.drop(DropReason::TooManyDigests);
        }
        let mut records = cx.channels.in_buckets(cx.channels.differing(digest));
        if !records.is_empty() {
            // If not all fit, other ones come first next time.
            let first = cx.rng.below(records.len());
            records.rotate_left(first);
            cx.send(Outgoing::ChannelRecords { to, records, datagrams_left: DATAGRAMS_MAX });
        }
    }
}
