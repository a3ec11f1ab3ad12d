//! Estimates the packet loss of this node from its own probes, to find a member that is neither healthy nor dead.
//!
//! Suspicions cannot find such a member, because it accuses healthy ones as often as they accuse it. But a lossy member loses
//! pings to *all* targets, and a healthy one only to a few. So each node keeps the outcomes of its last pings, and is lossy
//! if all of these hold:
//!
//! | condition | what it rules out |
//! |---|---|
//! | a ping is lost only if its target answers the same probe in another way | crashes, pauses and partitions |
//! | two targets ack between losses, and 10 % of the probes only at a repeated ping | firewalls, and partitions that indirect probes bridge |
//! | 10 % are lost without the three worst twelfths of the window | short bursts of loss |
//! | 10 % are lost without the worst targets; each other host or zone is one target | lossy hosts, and lossy links between zones |
//! | neither a frequent target nor the own zone is nearly free of loss | the same, in small clusters |
//! | the own zone loses at least a third as much as the other zones | lossy links between zones, beside chance losses |
//!
//! Members at one IP address are one host. Pings within the own host never cross its link, so they do not count. If the whole
//! cluster has one address, each member counts as a host.
//!
//! A late ack counts until the next probe starts, so a long round trip is not a loss.

use alloc::vec::Vec;
use core::cmp::Reverse;
use core::net::IpAddr;
use core::time::Duration;

use swim_codec::{MemberId, Nonce};

use crate::machine::Instant;
use crate::members::MemberIndex;
use crate::members::zones::ZoneIndex;

/// Length of the window, in probe intervals. It is also the number of probes that are kept.
const WINDOW: u32 = 120;
/// Minimum number of probes in the window. It is longer while a bad health score slows the probes down.
const PROBES_MIN: usize = 40;
/// Number of spans into which the window is divided.
const SPANS: usize = 12;
/// Number of spans that a burst of 20 probe intervals can touch.
const BURST_SPANS: usize = 3;
/// Share of lost pings from which a node is lossy, in percent. A ping and its ack lose this much at 5 % in each direction.
const START_PERCENT: usize = 10;
/// Share below which a node is no longer lossy. It is lower, so that the report does not flap.
const END_PERCENT: usize = 4;
/// Minimum number of lost pings in each of the shares, with repeated ones. Fewer are lost by chance.
const LOSSES_MIN: usize = 6;
/// If other zones lose more than this multiple of what the own zone loses, the links to them are at fault.
const ZONE_RATIO: usize = 3;
/// Number of the worst targets that are left out, besides those that report their own loss.
const WORST_TARGETS: usize = 3;
/// Number of pings from which a target with hardly any loss shows that this node works.
const WITNESS_PINGS: usize = 10;
/// Share of lost pings below which a target has hardly any loss, in percent.
const WITNESS_PERCENT: usize = 7;
/// Minimum number of probes in which only a repeated ping was answered. The end of each partition can cause one.
const REPEATED_MIN: usize = 4;

/// The destination of a ping. All members of another zone share the link to it, so they are one target.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Member(MemberIndex),
    Zone(ZoneIndex),
}

/// Where a member runs, as seen from this node.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Host {
    Own,
    At(IpAddr),
    /// Its address says nothing, so it shares its host with no other member.
    Unknown,
}

/// Result of the first ping of a probe. A later variant replaces an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// The target may be down, so the ping does not count.
    Unanswered,
    /// Lost, and a helper or a stream has reached the target.
    Indirect,
    /// Lost, and the target has acked a repeated ping.
    Repeated,
    Acked,
}

/// The first ping of a probe.
#[derive(Clone, Copy)]
struct Ping {
    sent: Instant,
    target: Target,
    outcome: Outcome,
    /// Number of times that it was repeated.
    repeats: u8,
}

/// The latest probe, whose outcome can still change.
struct Pending {
    ping: Ping,
    member: MemberId,
    nonce: Nonce,
    repeat_nonce: Option<Nonce>,
}

/// The outcomes of the last pings of this node.
pub(crate) struct LossMeter {
    /// A ring buffer.
    pings: [Option<Ping>; WINDOW as usize],
    next: usize,
    pending: Option<Pending>,
    /// Set until the latest loss has been evaluated. Only a loss can start a report, so an idle node computes nothing.
    has_new_loss: bool,
    /// Set while the node publishes that it is lossy.
    pub(crate) is_reported: bool,
}

/// Inputs.
impl LossMeter {
    pub(crate) fn new() -> Self {
        Self {
            pings: [None; WINDOW as usize],
            next: 0,
            pending: None,
            has_new_loss: false,
            is_reported: false,
        }
    }

    /// Records the first ping of a probe, and completes the previous one.
    pub(crate) fn on_ping(&mut self, now: Instant, target: Target, member: MemberId, nonce: Nonce) {
        if let Some(Pending { ping, .. }) = self.pending {
            self.has_new_loss |= matches!(ping.outcome, Outcome::Indirect | Outcome::Repeated);
            self.pings[self.next] = Some(ping);
            self.next = (self.next + 1) % self.pings.len();
        }
        let ping = Ping { sent: now, target, outcome: Outcome::Unanswered, repeats: 0 };
        self.pending = Some(Pending { ping, member, nonce, repeat_nonce: None });
    }

    /// Records that the ping with the nonce `first` is repeated with another nonce.
    pub(crate) fn on_repeat(&mut self, first: Nonce, repeat_nonce: Nonce) {
        if let Some(pending) = self.pending.as_mut().filter(|pending| pending.nonce == first) {
            pending.repeat_nonce = Some(repeat_nonce);
            pending.ping.repeats = pending.ping.repeats.saturating_add(1);
        }
    }

    /// Records an ack from the target or from a helper.
    pub(crate) fn on_ack(&mut self, sender: MemberId, nonce: Nonce) {
        let Some(pending) = &mut self.pending else { return };
        let outcome = if nonce == pending.nonce {
            if sender == pending.member { Outcome::Acked } else { Outcome::Indirect }
        } else if Some(nonce) == pending.repeat_nonce && sender == pending.member {
            Outcome::Repeated
        } else {
            return;
        };
        pending.ping.outcome = pending.ping.outcome.max(outcome);
    }

    /// Records a challenge. One from the target has made the same round trip as an ack.
    pub(crate) fn on_challenge(&mut self, sender: MemberId, nonce: Nonce) {
        if self.pending.as_ref().is_some_and(|pending| pending.member == sender) {
            self.on_ack(sender, nonce);
        }
    }

    /// Records that the target has answered over a stream.
    pub(crate) fn on_stream_ack(&mut self, nonce: Nonce) {
        if let Some(pending) = self.pending.as_mut().filter(|pending| pending.nonce == nonce) {
            pending.ping.outcome = pending.ping.outcome.max(Outcome::Indirect);
        }
    }
}

/// Results.
impl LossMeter {
    /// Returns whether [`is_lossy`](Self::is_lossy) may have changed since the last call.
    pub(crate) fn take_change(&mut self) -> bool {
        core::mem::take(&mut self.has_new_loss) || self.is_reported
    }

    /// Returns whether this node is lossy. `has_neighbours` is set if its zone has members on other hosts, and `reports_loss` says
    /// whether another member reports that it is lossy.
    pub(crate) fn is_lossy(
        &self,
        now: Instant,
        interval: Duration,
        has_neighbours: bool,
        host_of: impl Fn(MemberIndex) -> Host,
        reports_loss: impl Fn(MemberIndex) -> bool,
    ) -> bool {
        let (members, mut spans) = self.tally(now, interval, &host_of);
        let targets = merge_hosts(&members, &host_of, &reports_loss);
        let widespread = without_worst_targets(&targets, reports_loss);
        if self.is_reported {
            return widespread.reaches(END_PERCENT);
        }
        let all = Tally::sum(&spans);
        let is_random = all.repeated >= REPEATED_MIN
            && 100 * all.repeated >= START_PERCENT * all.pings
            && targets.iter().filter(|(_, tally)| tally.is_intermittent).count() >= 2;
        spans.sort_unstable_by_key(|span| Reverse(span.lost));
        let lasting = Tally::sum(&spans[BURST_SPANS..]);
        let is_high = |tally: Tally| tally.lost_with_repeats >= LOSSES_MIN && tally.reaches(START_PERCENT);
        is_random && is_high(lasting) && is_high(widespread) && !has_witness(&members, has_neighbours)
    }

    /// Returns the share of lost pings, without the target that has lost most. `None` without pings to a second target.
    pub(crate) fn estimate(
        &self,
        now: Instant,
        interval: Duration,
        host_of: impl Fn(MemberIndex) -> Host,
    ) -> Option<f64> {
        let (members, _) = self.tally(now, interval, &host_of);
        let mut targets = merge_hosts(&members, &host_of, |_| false);
        targets.sort_by_key(|(_, tally)| Reverse(tally.lost));
        let Tally { pings, lost, .. } = Tally::sum(targets.iter().skip(1).map(|(_, tally)| tally));
        let [pings, lost] = [pings, lost].map(|count| u8::try_from(count).map_or(0.0, f64::from));
        (pings > 0.0).then(|| lost / pings)
    }

    /// Counts the answered probes of the window, by target and by span, without those within the own host.
    fn tally(
        &self,
        now: Instant,
        interval: Duration,
        host_of: impl Fn(MemberIndex) -> Host,
    ) -> (Vec<(Target, Tally)>, [Tally; SPANS]) {
        let latest_first = || self.pings[self.next..].iter().chain(&self.pings[..self.next]).rev().flatten();
        let slow = latest_first().take(PROBES_MIN).last().map_or(Duration::ZERO, |ping| now.since(ping.sent));
        let span_nanos = slow.max(interval.saturating_mul(WINDOW)).as_nanos() / SPANS as u128 + 1;
        let mut targets: Vec<(Target, Tally)> = Vec::new();
        let mut spans = [Tally::default(); SPANS];
        for ping in latest_first().filter(|ping| ping.outcome != Outcome::Unanswered) {
            let age = usize::try_from(now.since(ping.sent).as_nanos() / span_nanos);
            let Some(span) = age.ok().and_then(|age| spans.get_mut(age)) else { break };
            if matches!(ping.target, Target::Member(member) if host_of(member) == Host::Own) {
                continue;
            }
            span.add(ping);
            if let Some((_, tally)) = targets.iter_mut().find(|(target, _)| *target == ping.target) {
                tally.add(ping);
            } else {
                let mut tally = Tally::default();
                tally.add(ping);
                targets.push((ping.target, tally));
            }
        }
        (targets, spans)
    }
}

/// Merges the members of each host into one target. One that reports its loss stands for them, if there is any.
fn merge_hosts(
    members: &[(Target, Tally)],
    host_of: impl Fn(MemberIndex) -> Host,
    reports_loss: impl Fn(MemberIndex) -> bool,
) -> Vec<(Target, Tally)> {
    let mut merged: Vec<(Host, Target, Tally)> = Vec::new();
    for &(target, tally) in members {
        let (host, is_lossy) = match target {
            Target::Member(member) => (host_of(member), reports_loss(member)),
            Target::Zone(_) => (Host::Unknown, false),
        };
        if host != Host::Unknown
            && let Some((_, representative, sum)) = merged.iter_mut().find(|(known, ..)| *known == host)
        {
            let is_intermittent = sum.is_intermittent || tally.is_intermittent;
            *sum = Tally { is_intermittent, ..Tally::sum([&*sum, &tally]) };
            if is_lossy {
                *representative = target;
            }
        } else {
            merged.push((host, target, tally));
        }
    }
    merged.into_iter().map(|(_, target, tally)| (target, tally)).collect()
}

/// Returns whether some targets show that this node works: a frequent one, or those in its own zone. Hosts are not merged
/// here, because one member shows that the path works even if the others on its host lose packets.
fn has_witness(targets: &[(Target, Tally)], has_neighbours: bool) -> bool {
    has_neighbours && is_own_zone_better(targets)
        || targets.iter().any(|(_, tally)| tally.pings >= WITNESS_PINGS && !tally.reaches(WITNESS_PERCENT))
}

/// Returns whether the own zone loses hardly any pings, or far fewer than the others. A lossy node loses alike to all.
fn is_own_zone_better(targets: &[(Target, Tally)]) -> bool {
    let sum = |is_own: bool| {
        let selected = targets.iter().filter(|(target, _)| matches!(target, Target::Member(_)) == is_own);
        Tally::sum(selected.map(|(_, tally)| tally))
    };
    let (own, others) = (sum(true), sum(false));
    // Without repeated pings: on a long round trip the second one is sent before the first one can be acked.
    own.lost < LOSSES_MIN
        || ZONE_RATIO * own.lost * others.pings < others.lost * own.pings
        // A firewall may have dropped the other pings in the own zone.
        || ZONE_RATIO * own.repeated * others.pings < others.repeated * own.pings
}

/// Sums the targets without those that may be at fault themselves. That is at most half of them, because the fault is more
/// likely with this node than with a majority.
fn without_worst_targets(targets: &[(Target, Tally)], reports_loss: impl Fn(MemberIndex) -> bool) -> Tally {
    let is_lossy = |target| matches!(target, Target::Member(member) if reports_loss(member));
    let mut ranked: Vec<_> = targets.iter().map(|&(target, tally)| (is_lossy(target), tally)).collect();
    let mut lossy = ranked.iter().filter(|(is_lossy, _)| *is_lossy).count();
    if 2 * lossy > ranked.len() {
        // The whole network is lossy, so the reports say nothing about single targets.
        lossy = 0;
    }
    ranked.sort_by_key(|&(is_lossy, tally)| Reverse((is_lossy && lossy > 0, tally.lost_with_repeats)));
    // With a single target, neither end can tell which of the two is at fault.
    let left_out = (lossy + WORST_TARGETS).min(ranked.len() / 2).max(1);
    Tally::sum(ranked.iter().skip(left_out).map(|(_, tally)| tally))
}

/// Counts of first pings.
#[derive(Clone, Copy, Default)]
struct Tally {
    pings: usize,
    lost: usize,
    /// Losses with the outcome [`Outcome::Repeated`].
    repeated: usize,
    /// Also counts the repetitions that were lost. Under heavy loss a node probes seldom, and these are most of its evidence.
    lost_with_repeats: usize,
    /// Set if a loss has followed a direct ack. Not set in a sum.
    has_loss_after_ack: bool,
    /// Set if a direct ack lies between two losses, or has answered a repeated ping. A partition causes neither. Not set in a sum.
    is_intermittent: bool,
}

impl Tally {
    /// Adds a ping that is older than those so far.
    fn add(&mut self, ping: &Ping) {
        self.pings += 1;
        if ping.outcome == Outcome::Acked {
            self.has_loss_after_ack |= self.lost > 0;
        } else {
            self.is_intermittent |= self.has_loss_after_ack || ping.outcome == Outcome::Repeated;
            let is_repeated = usize::from(ping.outcome == Outcome::Repeated);
            self.lost += 1;
            self.repeated += is_repeated;
            self.lost_with_repeats += 1 + usize::from(ping.repeats) - is_repeated;
        }
    }

    fn sum<'a>(tallies: impl IntoIterator<Item = &'a Self>) -> Self {
        let mut sum = Self::default();
        for tally in tallies {
            sum.pings += tally.pings;
            sum.lost += tally.lost;
            sum.repeated += tally.repeated;
            sum.lost_with_repeats += tally.lost_with_repeats;
        }
        sum
    }

    fn reaches(self, percent: usize) -> bool {
        self.lost > 0 && 100 * self.lost >= percent * self.pings
    }
}
