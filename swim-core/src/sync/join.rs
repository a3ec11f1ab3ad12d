//! Joining the cluster through seeds.
//!
//! A joining node receives a seed's whole table over a stream. If no stream reaches any seed, it pings the seeds, too,
//! and compares tables and state channels with one that responds, like members do. If the seed has not joined either, a
//! [search](super::search) follows.

use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{Addr, MemberId};

use crate::context::Context;
use crate::event::{Fact, JoinFailure};
use crate::sync::Sync;
use crate::sync::join_status::SeedList;
use crate::timers::Timer;
use crate::transport::exchange::{Attempt, Purpose, Referrals};
use crate::transport::{Outgoing, Recipient};

/// Maximum number of seeds.
const SEEDS_MAX: usize = 4_096;
/// Number of further seeds that are pinged while those that are tried do not respond. In a long list of addresses, this
/// finds the few that are still in use.
const PINGED: usize = 32;
/// Maximum number of seeds that are tried at the same time.
const PARALLEL_MAX: usize = 3;
/// Maximum number of overdue seeds that are still awaited besides those, because they may respond late.
const OVERDUE_MAX: usize = 13;
/// Maximum number of pings to a seed whose member is claimed to be elsewhere. Most such claims are true, and then each
/// node of the cluster sends these pings to an address that may belong to another host by now.
const CHECKS_MAX: u32 = 8;

/// Progress of joining. A node never gives up: it tries several seeds at a time, in rounds with increasing pauses.
#[derive(Default)]
pub(super) struct Join {
    /// The latest first, without this node itself.
    pub(super) seeds: Vec<Seed>,
    /// Set until the first response after a call to [`Node::join`](crate::Node::join).
    pub(super) is_requested: bool,
    is_in_round: bool,
    /// Number of seeds that are being tried.
    pending: usize,
    /// Number of these that did not respond in time, so that others are tried at the same time.
    overdue: usize,
    /// Number of seeds that were pinged in this round.
    pinged: usize,
    /// Number of rounds without a response.
    failed_rounds: u32,
    /// A seed that has responded by datagrams, with the checksum of its state channels, until this node has those.
    awaited_channels: Option<(Recipient, u64)>,
}

pub(super) struct Seed {
    pub(super) addr: Addr,
    /// The member that last responded at this address, and the address that it advertised then.
    member: Option<(MemberId, Addr)>,
    /// Number of pings to it since that member was claimed to be elsewhere.
    checks: u32,
    /// Set if the seed was tried in this round.
    is_tried: bool,

    /// Result of the last attempt since the seed was last passed to [`Node::join`](crate::Node::join).
    pub(super) result: Option<Result<(), JoinFailure>>,
}

impl Seed {
    fn is_untried(&self) -> bool {
        !self.is_tried && self.result.is_none()
    }

    /// Returns whether the member that responded there is alive, at any address.
    pub(super) fn is_live(&self, cx: &Context) -> bool {
        self.member.as_ref().is_some_and(|(member, _)| cx.is_live(*member))
    }

    /// Returns whether the member that responded there is alive, and still advertises the same address. A wrong claim
    /// about that address may have separated this node from the cluster, and then the seed leads back.
    pub(super) fn is_connected(&self, cx: &Context) -> bool {
        let is_there = |(member, addr): &(_, _)| cx.is_live(*member) && cx.table.is_at(*member, addr);
        self.member.as_ref().is_some_and(is_there)
    }
}

impl Join {
    /// Adds seeds before all others. If there are too many, the oldest are removed.
    fn add_seeds(&mut self, addrs: impl DoubleEndedIterator<Item = Addr>) {
        for addr in addrs.rev().take(SEEDS_MAX) {
            let known =
                self.seeds.iter().position(|seed| seed.addr == addr).map(|place| self.seeds.remove(place));
            let seed = known.unwrap_or(Seed { addr, member: None, checks: 0, is_tried: false, result: None });
            self.seeds.insert(0, Seed { result: None, ..seed });
        }
        self.seeds.truncate(SEEDS_MAX);
    }

    /// Returns whether all seeds were tried without a response.
    pub(super) fn has_failed_round(&self) -> bool {
        self.failed_rounds > 0
    }

    /// Returns the seeds to which no stream was opened yet.
    pub(super) fn untried_seeds(&self) -> impl Iterator<Item = &Addr> {
        self.seeds.iter().filter(|seed| seed.is_untried()).map(|seed| &seed.addr)
    }

    pub(super) fn tried_seeds(&self) -> impl Iterator<Item = &Addr> {
        self.seeds.iter().filter(|seed| !seed.is_untried()).map(|seed| &seed.addr)
    }

    /// Returns whether this is a seed whose last attempt has failed.
    pub(super) fn has_failed(&self, addr: &Addr) -> bool {
        self.seeds.iter().any(|seed| seed.addr == *addr && matches!(seed.result, Some(Err(_))))
    }

    /// Returns the next seed to try in this round.
    fn next_seed(&mut self) -> Option<&mut Seed> {
        self.seeds.iter_mut().find(|seed| self.is_in_round && !seed.is_tried)
    }

    fn seed_mut(&mut self, addr: &Addr) -> Option<&mut Seed> {
        self.seeds.iter_mut().find(|seed| seed.addr == *addr)
    }

    /// Records that a member responded at an address, which may be that of a seed.
    pub(super) fn record_member(&mut self, cx: &Context, addr: &Addr, member: MemberId) {
        if let Some(seed) = self.seed_mut(addr) {
            let row = cx.table.find_id(member).and_then(|index| cx.table.get(index));
            (seed.member, seed.checks) = (row.map(|row| (member, row.addr())), 0);
            seed.result = Some(Ok(()));
        }
    }

    /// Returns a seed whose member is claimed to be elsewhere, a few times.
    pub(super) fn next_to_check(&mut self, cx: &Context) -> Option<Addr> {
        let needs_check =
            |seed: &&mut Seed| seed.checks < CHECKS_MAX && seed.is_live(cx) && !seed.is_connected(cx);
        let seed = self.seeds.iter_mut().filter(needs_check).min_by_key(|seed| seed.checks)?;
        seed.checks += 1;
        Some(seed.addr.clone())
    }
}

impl Sync {
    pub(crate) fn start_joining(&mut self, cx: &mut Context, seeds: &[Addr]) {
        if seeds.is_empty() && self.first_join.is_resolving {
            self.first_join.is_resolving = false;
            return;
        }
        let local = cx.table.local().addr();
        let (own, others): (Vec<_>, Vec<_>) =
            seeds.iter().cloned().map(Addr::canonical).partition(|seed| *seed == local);
        if !own.is_empty() {
            let is_only = others.is_empty() && self.join.seeds.is_empty() && !self.first_join.is_resolving;
            self.describe_seeds(cx, cx.now, if is_only { SeedList::OnlySelf } else { SeedList::WithSelf });
        }
        if !others.is_empty() {
            self.describe_seeds(cx, cx.now, SeedList::Pending);
        }
        self.first_join.is_resolving = false;
        self.join.add_seeds(others.into_iter());
        self.join.is_requested = true;
        self.join.failed_rounds = 0;
        if self.join.is_in_round {
            // A new round with each call would never get beyond the first seeds.
            self.try_seeds(cx);
        } else {
            self.start_join_round(cx);
        }
    }

    /// Starts joining again after all members were lost, unless a round is in progress or scheduled.
    pub(super) fn rejoin(&mut self, cx: &mut Context) {
        if !self.join.is_in_round && !cx.timers.is_set(Timer::Join) {
            self.join.failed_rounds = 0;
            self.start_join_round(cx);
        }
    }

    pub(crate) fn start_join_round(&mut self, cx: &mut Context) {
        cx.timers.clear(Timer::Join);
        self.end_join_round(cx);
        if !self.join.seeds.is_empty() && self.needs_seeds(cx) {
            (self.join.is_in_round, self.join.pinged) = (true, 0);
            self.join.seeds.iter_mut().for_each(|seed| seed.is_tried = false);
            self.try_seeds(cx);
        }
    }

    /// Returns `false` for a node that had joined, lost all members, and was found again.
    fn needs_seeds(&self, cx: &Context) -> bool {
        self.join.is_requested || cx.table.others().is_empty()
    }

    fn try_seeds(&mut self, cx: &mut Context) {
        while self.join.pending < self.join.overdue + PARALLEL_MAX
            && let Some(seed) = self.join.next_seed()
        {
            seed.is_tried = true;
            let seed = seed.addr.clone();
            self.join.pending += 1;
            if self.join.failed_rounds > 0 {
                self.ping_seed(cx, seed.clone());
            }
            let attempt = Attempt::Round { since: cx.now };
            if cx.dial(Purpose::Join { seed: seed.clone(), attempt }, seed.clone()).is_none() {
                self.end_attempt(cx);
                self.on_join_failed(cx, seed, JoinFailure::TooManyStreams);
            }
        }
        if self.join.next_seed().is_none() {
            cx.timers.clear(Timer::Seed);
        } else if !cx.timers.is_set(Timer::Seed) {
            cx.timers.set(Timer::Seed, cx.now + seed_timeout(cx));
        }
    }

    /// Tries other seeds while those that did not respond in time are still pending.
    pub(crate) fn on_seed_timeout(&mut self, cx: &mut Context) {
        self.join.overdue = self.join.pending.min(OVERDUE_MAX);
        let untried =
            self.join.seeds.iter().filter(|seed| !seed.is_tried).skip(self.join.pinged).take(PINGED);
        let untried: Vec<Addr> = untried.map(|seed| seed.addr.clone()).collect();
        self.join.pinged += untried.len();
        untried.into_iter().for_each(|seed| self.ping_seed(cx, seed));
        self.try_seeds(cx);
    }

    /// Stops joining: no further address is tried, and later responses are not reported.
    pub(crate) fn stop_joining(&mut self, cx: &mut Context) {
        self.take_search(cx);
        self.stop_rounds(cx);
    }

    fn stop_rounds(&mut self, cx: &mut Context) {
        self.join.is_requested = false;
        self.end_join_round(cx);
        cx.timers.clear(Timer::Join);
    }

    fn end_join_round(&mut self, cx: &mut Context) {
        self.join.is_in_round = false;
        cx.timers.clear(Timer::Seed);
    }

    pub(crate) fn is_in_join_round(&self) -> bool {
        self.join.is_in_round
    }

    /// Records that an attempt has succeeded or failed.
    pub(crate) fn end_attempt(&mut self, cx: &mut Context) {
        self.join.pending = self.join.pending.saturating_sub(1);
        self.join.overdue = self.join.overdue.min(self.join.pending);
        // A seed sends all members that it knows at once, and hardly any others follow.
        cx.table.shrink();
    }

    /// Handles the ack of a seed, which may not be reachable over streams. `channels` is the checksum that came with it.
    pub(super) fn join_by_datagram(&mut self, cx: &mut Context, seed: Recipient, channels: Option<u64>) {
        if !self.needs_seeds(cx) && !self.awaits_table() || cx.is_leaving() {
            return;
        }
        if !cx.is_live(seed.id) {
            self.comparison.await_want(seed.id);
            cx.send(Outgoing::FirstDigest { to: seed });
        } else if let Some(sum) = channels.filter(|&sum| self.awaits_table() && sum != cx.channels.checksum())
        {
            // The checksum also makes this node request the records.
            self.join.awaited_channels = Some((seed, sum));
            cx.timers.set(Timer::SeedChannels, cx.now + cx.config.gossip_interval);
        } else {
            self.on_seed_responded_by_datagram(cx, seed.addr, seed.id);
        }
    }

    /// Handles the records that a seed has sent in datagrams. It knows this node now, so its next ack has the checksum of its channels.
    pub(super) fn on_seed_compared(&mut self, cx: &mut Context, seed: &Recipient) {
        if self.awaits_table() && cx.is_live(seed.id) {
            self.ping_seed(cx, seed.addr.clone());
        } else {
            self.on_seed_responded_by_datagram(cx, seed.addr.clone(), seed.id);
        }
    }

    /// Completes a join by datagrams if the state channels have arrived.
    pub(super) fn review_channels(&mut self, cx: &mut Context) {
        if let Some((seed, _)) = self.join.awaited_channels.take_if(|(_, sum)| *sum == cx.channels.checksum())
        {
            self.on_seed_responded_by_datagram(cx, seed.addr, seed.id);
        }
    }

    /// Asks the seed for its checksum again, because either of the two may have got another write.
    pub(crate) fn on_seed_channels_timeout(&mut self, cx: &mut Context) {
        if let Some((seed, _)) = self.join.awaited_channels.take().filter(|_| !cx.is_leaving()) {
            self.ping_seed(cx, seed.addr);
        }
    }

    fn on_seed_responded_by_datagram(&mut self, cx: &mut Context, seed: Addr, member: MemberId) {
        self.on_table_received_by_datagram(cx, &seed);
        self.record_response(cx, seed, member);
    }

    pub(crate) fn on_seed_responded(
        &mut self,
        cx: &mut Context,
        seed: Addr,
        member: MemberId,
        referrals: Referrals,
    ) {
        self.on_table_received(cx, Some(seed.clone()), referrals);
        self.record_response(cx, seed, member);
    }

    fn record_response(&mut self, cx: &mut Context, seed: Addr, member: MemberId) {
        self.join.record_member(cx, &seed, member);
        self.join.awaited_channels = None;
        self.join.is_requested = false;
        if self.join.is_in_round || cx.timers.is_set(Timer::Join) {
            self.stop_rounds(cx);
            self.join.failed_rounds = 0;
            self.comparison.expect_differences();
            self.report_join(cx, seed);
        }
    }

    /// Tries the next seed. After the last one, the next round is scheduled.
    pub(crate) fn on_join_failed(&mut self, cx: &mut Context, addr: Addr, reason: JoinFailure) {
        if let Some(seed) = self.join.seed_mut(&addr) {
            seed.result = Some(Err(reason));
        }
        if !self.join.is_in_round {
            return;
        }
        if !self.needs_seeds(cx) {
            self.end_join_round(cx);
            return cx.events.push(Fact::JoinFailed { seed: addr, reason, retry_in: None });
        }
        let has_more = self.join.next_seed().is_some() || self.join.pending > 0;
        let retry_in = (!has_more).then(|| self.schedule_join_round(cx));
        cx.events.push(Fact::JoinFailed { seed: addr, reason, retry_in });
        if reason != JoinFailure::TooManyStreams {
            self.try_seeds(cx);
        }
    }

    /// Schedules the next round, and returns the pause. Each pause is twice as long as the previous one, up to the heal
    /// interval. Up to half of it is random, so that the nodes of a cluster that starts at once do not connect to their
    /// seed in step.
    fn schedule_join_round(&mut self, cx: &mut Context) -> Duration {
        let doubled = cx.config.probe_interval.saturating_mul(1 << self.join.failed_rounds.min(16));
        let longest = cx.config.heal_interval;
        let pause = doubled.min(longest);
        let pause = pause / 2 + cx.rng.duration_up_to(pause / 2);
        let (pause, failed_rounds) = match self.first_join.time_to_last_attempt(cx) {
            // A seed that starts in time must not be reported as down. This extra round does not double the pause.
            Some(time) if time < pause => (time, self.join.failed_rounds.max(1)),
            _ => (pause, self.join.failed_rounds.saturating_add(1)),
        };
        self.join.failed_rounds = failed_rounds;
        self.end_join_round(cx);
        cx.timers.set(Timer::Join, cx.now + pause);
        pause
    }
}

/// Time after which other seeds are tried. A join takes a few round trips, and a probe timeout is longer than one.
pub(crate) fn seed_timeout(cx: &Context) -> Duration {
    cx.config.probe_timeout.saturating_mul(2)
}
