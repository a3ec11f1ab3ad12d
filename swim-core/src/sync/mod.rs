//! Anti-entropy: joining through seeds, comparing tables, and reconnecting to lost members.
//!
//! Two members that compare tables find the buckets that differ, and send only those records:
//!
//! ```text
//!  the fingerprints differ for longer than gossip takes
//!  │ digest: checksums of all buckets ──────────► peer
//!  │      ◄─── records of the buckets that differ, want
//!  │ records of those that still differ ────────► peer
//! ```
//!
//! Many records are sent over a stream instead (see `transport::exchange`). If something is lost, the tables still
//! differ and are compared again. If the requester then still has what it had, it is answered the other way: a path may
//! drop long datagrams, or a firewall all streams.

use alloc::collections::VecDeque;

use swim_codec::{Addr, Bucket, Buckets, Digest, MemberId, Want};

use crate::buggify::Site;
use crate::context::Context;
use crate::event::JoinFailure;
use crate::limits::RateLimit;
use crate::machine::Instant;
use crate::members::MemberIndex;
use crate::stats::DropReason;
use crate::sync::finder::Finder;
use crate::sync::join::Join;
use crate::sync::join_status::FirstJoin;
use crate::sync::reconnect::Reconnects;
use crate::sync::search::Search;
use crate::transport::exchange::{Purpose, Referrals};
use crate::transport::{Outgoing, Recipient, Transfer, buckets_that_fit, fit_datagrams};

mod finder;
mod join;
pub(crate) mod join_status;
mod reconnect;
mod search;

pub(crate) use self::finder::LONG_SLEEP;
pub(crate) use self::join::seed_timeout;

pub(crate) struct Sync {
    join: Join,
    first_join: FirstJoin,
    finder: Finder,
    search: Option<Search>,
    comparison: Comparison,
    reconnects: Reconnects,
}

impl Sync {
    pub(crate) fn new() -> Self {
        Self {
            join: Join::default(),
            first_join: FirstJoin::default(),
            finder: Finder::default(),
            search: None,
            comparison: Comparison::new(),
            reconnects: Reconnects::default(),
        }
    }

    /// Returns the addresses that were given to [`Node::join`](crate::Node::join), the latest first, each with the result
    /// of its last attempt.
    pub(crate) fn seeds(&self) -> impl Iterator<Item = (&Addr, Option<Result<(), JoinFailure>>)> {
        self.join.seeds.iter().map(|seed| (&seed.addr, seed.result))
    }
}

/// If claims about this fraction of the cluster are queued, and at least [`MANY_MIN`], comparing tables is cheaper than
/// waiting for gossip: the cluster is starting, or a partition has just healed.
const MANY_FRACTION: usize = 4;
const MANY_MIN: usize = 8;
/// Maximum patience with which a node then compares tables without waiting for a difference. The patience starts at one
/// and doubles, so three members receive a digest.
const EAGER_PATIENCE_MAX: u32 = 4;
/// Maximum number of answered differences that are remembered.
const ANSWERED_MAX: usize = 32;

/// Decides when to compare tables, and with which member.
struct Comparison {
    /// Time since which all received fingerprints have differed from this node's.
    differs_since: Option<Instant>,
    /// A member whose fingerprint has differed since this time, even if others agreed.
    differing_peer: Option<(MemberId, Instant)>,
    /// Number of gossip rounds that a difference can last, up to the settle time. It is one after a join and while many
    /// claims are queued, and doubles with each comparison and each agreement.
    patience: u32,
    /// The member that received the last digest, until its want arrives.
    awaited: Option<MemberId>,
    /// Set if the last digest repeated one without a response.
    is_repeated: bool,
    /// Differences that were answered last, as a hash of the requester and its checksums, with the time.
    answered: VecDeque<(u64, Instant)>,
    /// Set if the last stream for records failed. A firewall may drop them all.
    has_stream_failed: bool,
    /// Limits the digests that are answered per gossip interval.
    answers: RateLimit<8>,
    /// Limits comparisons with owners whose registers do not fit.
    full_owners: RateLimit<1>,
    /// An unknown member that pings this node, and the time of its first ping.
    unknown_pinger: Option<(MemberId, Instant)>,
}

impl Comparison {
    fn new() -> Self {
        Self {
            differs_since: None,
            differing_peer: None,
            patience: u32::MAX,
            awaited: None,
            is_repeated: false,
            answered: VecDeque::new(),
            has_stream_failed: false,
            answers: RateLimit::default(),
            full_owners: RateLimit::default(),
            unknown_pinger: None,
        }
    }

    /// Records that a member was sent a digest.
    fn await_want(&mut self, from: MemberId) {
        self.awaited = Some(from);
    }

    /// Returns whether the last digest or its response was lost, and the digest was not repeated.
    fn needs_repeat(&self) -> bool {
        self.awaited.is_some() && !self.is_repeated
    }

    /// Shortens the patience after a join or many changes, when the table is probably incomplete.
    fn expect_differences(&mut self) {
        self.patience = 1;
    }

    /// Extends the patience after tables were compared, or are equal.
    fn relax(&mut self) {
        self.differs_since = None;
        self.patience = self.patience.saturating_mul(2);
    }

    /// Returns whether the requester sent the same checksums for these buckets more than a gossip interval ago. Then the
    /// answer did not arrive.
    fn was_answer_lost(
        &mut self,
        cx: &Context,
        requester: MemberId,
        buckets: Buckets,
        digest: &Digest<'_>,
    ) -> bool {
        let sums = digest.sums().filter(|&(bucket, _)| buckets.contains(bucket));
        let bytes =
            sums.flat_map(|(bucket, sum)| sum.to_be_bytes().into_iter().chain(bucket.number().to_be_bytes()));
        // FNV-1a.
        let mut difference: u64 = 0xcbf2_9ce4_8422_2325;
        for byte in requester.as_bytes().iter().copied().chain(bytes) {
            difference = (difference ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        let deadline = cx.now - cx.config.gossip_interval;
        if let Some(place) = self.answered.iter().position(|(answered, _)| *answered == difference) {
            return self.answered[place].1 < deadline && self.answered.remove(place).is_some();
        }
        if self.answered.len() == ANSWERED_MAX {
            self.answered.pop_front();
        }
        self.answered.push_back((difference, cx.now));
        false
    }
}

/// When to compare tables.
impl Sync {
    /// Handles the fingerprint of a member. The tables are compared if they differ for longer than gossip takes.
    pub(crate) fn on_fingerprint(&mut self, cx: &mut Context, sender: MemberId, theirs: u64) {
        let agrees = theirs == cx.fingerprint_for(sender);
        cx.gossip.record_fingerprint(agrees);
        if agrees {
            self.comparison.differing_peer.take_if(|(member, _)| *member == sender);
            self.comparison.relax();
        } else {
            self.on_difference(cx, sender);
        }
    }

    #[inline(never)]
    fn on_difference(&mut self, cx: &mut Context, sender: MemberId) {
        if has_many_claims(cx) {
            self.comparison.expect_differences();
        }
        // The time starts up to a gossip interval later, at random, so that members that learned of the same change do
        // not all compare tables at once.
        let interval = cx.config.gossip_interval;
        let since = self.comparison.differs_since.unwrap_or_else(|| cx.now + cx.rng.duration_up_to(interval));
        self.comparison.differs_since = Some(since);
        let duration = cx.now.since(since);
        let needs_repeat = self.comparison.needs_repeat();
        // Most differences last less than a gossip interval, which is the shortest patience.
        let is_lasting = duration >= interval && {
            let rounds = if needs_repeat { 1 } else { self.comparison.patience };
            duration >= interval.saturating_mul(rounds).min(cx.config.settle_time(cx.table.live()))
        };
        if self.has_differed_for_long(cx, sender) || is_lasting {
            // Only the member whose answer was lost can tell that from the repetition, and answer the other way.
            let unanswered = self.comparison.awaited.filter(|&member| needs_repeat && cx.is_live(member));
            let patience = self.comparison.patience;
            if self.comparison.is_repeated && self.comparison.awaited == Some(sender) {
                introduce_self(cx, sender);
            }
            self.compare_with(cx, unanswered.unwrap_or(sender));
            self.comparison.is_repeated = needs_repeat;
            // A repetition is part of the same comparison. It also follows each answer over a stream, which has no want.
            if needs_repeat {
                self.comparison.patience = patience;
            }
        }
    }

    /// Returns whether this member's fingerprint has differed for long, although others agree: two groups of members
    /// that agree among themselves receive equal fingerprints all the time.
    fn has_differed_for_long(&mut self, cx: &mut Context, member: MemberId) -> bool {
        let settled = cx.config.settle_time(cx.table.live()).saturating_mul(2);
        let patience = cx.config.heal_interval.max(settled);
        match self.comparison.differing_peer {
            Some((id, since)) if id == member && cx.now.since(since) >= patience => {
                self.comparison.differing_peer = None;
                true
            }
            Some((_, since)) if cx.now.since(since) < patience.saturating_mul(2) => false,
            Some(_) | None => {
                self.comparison.differing_peer = Some((member, cx.now));
                false
            }
        }
    }

    /// Compares tables with a member in each of the next three gossip rounds if many claims are queued. No member has
    /// all of them then, and fingerprints on probes alone would reveal too few differences.
    pub(crate) fn on_gossip_round(&mut self, cx: &mut Context, member: MemberIndex) {
        if self.comparison.patience <= EAGER_PATIENCE_MAX
            && has_many_claims(cx)
            && let Some(id) = cx.table.get(member).map(|row| row.id)
        {
            self.compare_with(cx, id);
        }
    }

    /// Compares tables with a member for whose register there is no room. This node may have one that the member has
    /// removed, and whose tombstone has given up its room. Only the owner can tell which.
    pub(crate) fn on_full_owner(&mut self, cx: &mut Context, owner: MemberId) {
        if cx.is_live(owner) && self.comparison.full_owners.allows(cx.now, cx.config.probe_interval) {
            self.compare_with(cx, owner);
        }
    }

    /// Handles a ping of a member that is not known as alive, although it knows this node. If that is still so after
    /// gossip had its time, the two exchange tables: fingerprints that agree with most members do not reveal that a
    /// member is known on one side only. This also notifies a member of a later epoch under its name that only this
    /// node knows.
    pub(crate) fn on_unknown_pinger(&mut self, cx: &mut Context, from: &Recipient) {
        let known = cx.table.find_id(from.id).and_then(|index| cx.table.get(index));
        if known.is_some_and(|row| row.is_live()) || cx.is_leaving() {
            return;
        }
        let patience = cx.config.settle_time(cx.table.live()).saturating_mul(2);
        match self.comparison.unknown_pinger {
            Some((id, since)) if id == from.id && cx.now.since(since) >= patience => {
                self.comparison.unknown_pinger = None;
                cx.dial_for_repair(Purpose::Repair { buckets: Buckets::ALL }, from.addr.clone());
            }
            Some((_, since)) if cx.now.since(since) < cx.config.heal_interval.max(patience * 2) => {}
            Some(_) | None => self.comparison.unknown_pinger = Some((from.id, cx.now)),
        }
    }
}

/// The comparison.
impl Sync {
    fn compare_with(&mut self, cx: &mut Context, member: MemberId) {
        self.comparison.relax();
        if cx.is_leaving() {
            return;
        }
        if let Some(to) = cx.table.find_id(member) {
            self.comparison.await_want(member);
            cx.send(Outgoing::Digest { to });
        }
    }

    pub(crate) fn on_digest(&mut self, cx: &mut Context, requester: &Recipient, digest: &Digest<'_>) {
        let differing = cx.table.buckets().differing(digest.sums());
        if cx.is_leaving() {
            return;
        }
        if differing.is_empty() {
            return cx.send_bans(requester.clone());
        }
        let has_room = self.comparison.answers.allows(cx.now, cx.config.gossip_interval);
        if !has_room || cx.switches.fires(Site::IgnoresADigest) {
            return cx.stats.drop(DropReason::TooManyDigests);
        }
        // If the requester does not know a ban, the banned member keeps changing its table, and the two differ forever.
        cx.send_bans(requester.clone());
        let want = (!cx.switches.fires(Site::WantsNothing)).then_some(differing);
        let known = cx.table.find_id(requester.id).filter(|&index| {
            cx.table.get(index).is_some_and(|row| row.addr_ref() == requester.addr.as_ref())
        });
        let Some(to) = known else {
            // The member is unknown, has moved, or has the name of another one. A stream is safe: it costs the address
            // fewer bytes than it sent, and is established only if a node there accepts it.
            let known = cx.table.find_id(requester.id).and_then(|index| cx.table.get(index));
            // Or a proxy is between the two, and the source is a port of it that accepts no stream.
            let other =
                known.filter(|row| row.is_live() && self.comparison.has_stream_failed).map(|row| row.addr());
            let to = other.filter(|_| cx.rng.below(2) == 0).unwrap_or_else(|| requester.addr.clone());
            return cx.dial_for_repair(Purpose::Repair { buckets: differing }, to);
        };
        let was_lost = self.comparison.was_answer_lost(cx, requester.id, differing, digest);
        let unknown = digest.sums().find(|&(bucket, sum)| sum == 0 && differing.contains(bucket));
        self.send_records(cx, to, differing, want, was_lost, unknown.map(|(bucket, _)| bucket));
    }

    /// Handles the response to a digest. The peer has sent its records before, so the buckets that still differ contain
    /// newer ones of this node.
    pub(crate) fn on_want(&mut self, cx: &mut Context, peer: &Recipient, want: &Want<'_>) {
        if self.comparison.awaited.take_if(|awaited| *awaited == peer.id).is_none() {
            return cx.stats.drop(DropReason::UnexpectedAnswer);
        }
        let is_seed = self.join.is_requested && self.join.seeds.iter().any(|seed| seed.addr == peer.addr);
        if is_seed || self.finder.addr() == Some(&peer.addr) && self.finder.lacks_streams() {
            self.on_seed_compared(cx, peer);
        }
        let differing = cx.table.buckets().differing(want.sums());
        // The digest went to the member's known address, so the source of its response does not matter.
        match cx.table.find_id(peer.id) {
            Some(_) if differing.is_empty() => {}
            Some(to) => self.send_records(cx, to, differing, None, false, None),
            None => cx.stats.drop(DropReason::UnknownAddress),
        }
    }

    /// Handles the response of a member to a repair. It has no state channels, so it completes no join.
    pub(crate) fn on_repaired(&mut self, cx: &mut Context, member: MemberId) {
        self.comparison.has_stream_failed = false;
        if self.awaits_table() {
            self.on_found(cx, member, None, false);
        }
    }

    /// Handles the response of a member of the snapshot.
    pub(crate) fn on_restored(&mut self, cx: &mut Context, member: MemberId, referrals: Referrals) {
        self.comparison.has_stream_failed = false;
        let from = cx.table.find_id(member).and_then(|index| cx.recipient(index)).map(|from| from.addr);
        self.on_table_received(cx, from, referrals);
    }

    pub(crate) fn on_repair_failed(&mut self) {
        self.comparison.has_stream_failed = true;
    }

    /// Sends the records of some buckets: few in datagrams, and more over a stream, or the other way if the last answer
    /// `was_lost`. If streams fail, as many as fit are sent in datagrams first, and a stream is tried if those do not
    /// arrive. The next comparison finds the rest. If no bucket fits, the start of one that is `unknown` to the member is
    /// sent, so that it learns at least who is there.
    fn send_records(
        &self,
        cx: &mut Context,
        to: MemberIndex,
        buckets: Buckets,
        want: Option<Buckets>,
        was_lost: bool,
        unknown: Option<Bucket>,
    ) {
        let Some(row) = cx.table.row(to) else { return };
        let all_fit =
            fit_datagrams(&cx.table, buckets, &cx.config) && !cx.switches.fires(Site::MendsByStream);
        let by_stream = if all_fit { was_lost } else { was_lost == self.comparison.has_stream_failed };
        let in_datagrams = if by_stream {
            Buckets::default()
        } else if all_fit {
            buckets
        } else {
            let fitting = buckets_that_fit(&cx.table, buckets, &cx.config);
            if fitting.is_empty() { unknown.into_iter().collect() } else { fitting }
        };
        if in_datagrams.is_empty() {
            cx.dial_for_repair(Purpose::Repair { buckets }, row.addr());
        } else {
            let mut transfer = Transfer::new(to, in_datagrams, want.map(|_| in_datagrams));
            // The buckets that fit may have no other live member. A node that joins would then stay alone.
            transfer.introduces_sender = !all_fit && unknown.is_some();
            cx.send(Outgoing::Records(transfer));
        }
    }
}

fn has_many_claims(cx: &Context) -> bool {
    cx.gossip.queued_claims() >= MANY_MIN.max(cx.table.live() / MANY_FRACTION)
}

/// Sends this node's claim to a member that answers no digest. It may know another address, and behind a proxy, the source of a
/// datagram does not show the right one.
fn introduce_self(cx: &mut Context, member: MemberId) {
    if let Some(to) = cx.table.find_id(member).and_then(|index| cx.recipient(index)) {
        cx.send(Outgoing::Correction { to, about: MemberIndex::LOCAL });
    }
}
