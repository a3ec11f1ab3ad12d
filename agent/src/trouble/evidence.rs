//! Evidence from the counters and events of a node: its connectivity, outages of zones, and messages that it drops
//! persistently.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swim_core::{Addr, DropReason, Fact, Instant, Member, Name, Node, State, Stats};

use crate::departures::{Departures, Failure};
use crate::trouble::accusations::Accusations;
use crate::trouble::history::History;
use crate::trouble::{Observation, TROUBLES_MAX, Trouble, TroubleKind, host_of, is_network_lossy};

/// Time after the last event until a trouble is over. The node repeats most such events once a minute.
pub(super) const EVENT_EXPIRY: Duration = Duration::from_secs(180);
/// Probe intervals without any contact after which a node counts as isolated. A connected node has about two contacts
/// in each.
const ISOLATED_AFTER: u32 = 6;
/// Minimum of that time, because contacts are counted once a second.
const ISOLATED_AFTER_MIN: Duration = Duration::from_secs(5);
/// Probe intervals since the last contact for which a node counts as connected. A suspicion takes at least as long.
const CONNECTED_FOR: u32 = 3;
/// Longest pause between two failures of the same outage. An isolated node probes up to nine times more slowly.
const SAME_OUTAGE: Duration = Duration::from_secs(60);
/// Time for members to return after this node was isolated, or after their zone is reachable again.
const RETURN_TIME: Duration = Duration::from_secs(60);
/// After a longer pause between two observations the process was suspended, and nothing is known about that time.
const SUSPENDED: Duration = Duration::from_secs(5);
/// If one in this many members is suspected, a failure may be the first of a partition.
const SUSPECTS_ONE_IN: usize = 20;
/// Probe intervals without a refutation that end a series of accusations. A member whose probes fail slows down ninefold.
const ONE_WAY_PAUSE: u32 = 60;
/// A node that was paused for this long between two observations may have been suspected for that reason.
const PAUSED: Duration = Duration::from_secs(2);
/// Probe intervals within which the reports of packet loss clear after a repair, one after the other.
const LOSS_CLEARS_WITHIN: u32 = 120;

/// Evidence that the node's own table does not have.
#[derive(Default)]
pub(crate) struct Evidence {
    /// Troubles known from events, with the time at which they expire.
    pub(super) events: BTreeMap<Trouble, Instant>,
    /// Tasks that parts of the program cannot perform, with their causes.
    pub(super) reports: BTreeMap<(TroubleKind, String), String>,
    /// Result of the last comparison with other members.
    pub(super) comparison: Vec<Trouble>,
    /// Result of the last check of the lock voters.
    pub(crate) of_voters: Vec<Trouble>,
    pub(super) drops: Drops,
    pub(super) connectivity: Connectivity,
    pub(super) outages: Outages,
    pub(super) history: History,
    /// Time until which lossy members are attributed to the network, because most members were lossy.
    pub(super) lossy_network_until: Option<Instant>,
}

impl Evidence {
    pub(crate) fn handle_fact(&mut self, now: Instant, node: &Node, fact: &Fact) {
        let mut missing = BTreeSet::new();
        match fact {
            Fact::ZoneReachable { zone } => {
                let suspected = node.members().filter(|member| member.state() != State::Alive);
                let of_zone = suspected.chain(node.departed()).filter(|member| member.zone() == Some(zone));
                missing.extend(of_zone.map(|member| member.name().clone()));
            }
            Fact::KeyMismatch { member, .. } => {
                self.record(now, Trouble::new(TroubleKind::WrongKey, member.as_str()), EVENT_EXPIRY);
            }
            Fact::NameClaimed { addr } | Fact::NameConflict { addr } => {
                let conflict = Trouble::new(TroubleKind::Conflict, node.local().name().as_str());
                // The node reports it once in each heal interval, and one report may be missed.
                let expiry = node.config().heal_interval * 3;
                self.record(now, conflict.because(format!("the other node is at {addr}")), expiry);
            }
            _ => {}
        }
        // Before the outages handle the fact, because a return removes the member from them.
        let is_after_outage =
            matches!(fact, Fact::Joined { member } if self.is_after_outage(now, node, &member.name));
        self.outages.handle_fact(now, fact, missing);
        self.history.handle_fact(now, fact, is_after_outage);
    }

    /// Whether a member may have been declared dead because of this node's network, or because its zone was unreachable.
    fn is_after_outage(&self, now: Instant, node: &Node, member: &Name) -> bool {
        let zone = node.member(member.as_str()).and_then(|member| member.zone());
        node.is_lossy()
            || self.connectivity.isolated.is_some_and(|until| now.since(until) < RETURN_TIME)
            || self.outages.explains(now, zone, member)
    }

    pub(super) fn record(&mut self, now: Instant, trouble: Trouble, expiry: Duration) {
        // Removed first, because inserting an equal trouble would keep its old cause.
        self.events.retain(|known, until| now < *until && *known != trouble);
        if self.events.len() < TROUBLES_MAX {
            self.events.insert(trouble, now + expiry);
        }
    }

    /// Sets or clears a trouble of this node.
    pub(crate) fn report(&mut self, kind: TroubleKind, what: &str, cause: Option<String>) {
        match cause {
            Some(cause) => self.reports.insert((kind, what.into()), cause),
            None => self.reports.remove(&(kind, what.into())),
        };
    }

    pub(crate) fn set_comparison(&mut self, found: Vec<Trouble>) {
        self.comparison = found;
    }

    /// Reads the counters of the node, and confirms failures. Call this about once a second.
    pub(crate) fn observe<'a>(
        &mut self,
        now: Instant,
        node: &'a Node,
        bound: &'a Addr,
        departures: &Departures,
    ) -> Observation<'a> {
        let mut seen = Observation::new(now, node, bound, departures);
        self.history.observe(&seen);
        let mut has_confirmed = false;
        for (failure, is_of_this_side) in self.history.outvoted(&seen) {
            // When a partition ends, a majority responds before the last members have returned.
            if is_of_this_side || !self.connectivity.awaits_return(now, failure) {
                departures.confirm(node, &failure.name);
                has_confirmed = true;
            }
        }
        if has_confirmed {
            seen = Observation::new(now, node, bound, departures);
        }
        // The first condition spares a healthy cluster the list of its hosts.
        if node.lossy_members().next().is_some()
            && is_network_lossy(node.members().map(|member| (host_of(&member), member.is_lossy())))
        {
            self.lossy_network_until = Some(now + node.config().probe_interval * LOSS_CLEARS_WITHIN);
        }
        self.drops.observe(now, node.stats());
        self.connectivity.observe(&seen, &self.outages.unreachable_zones(&seen));
        seen
    }
}

/// Contacts of this node with other members, derived from its counters.
#[derive(Default)]
pub(super) struct Connectivity {
    pub(super) reach: Reach,
    /// Acknowledgements of pings by datagram.
    acks: Counter,
    /// Successful probes, by datagram, relay or stream.
    probes: Counter,
    /// Accepted frames.
    frames: Counter,
    /// Probes that needed helpers.
    detours: Counter,
    refutations: Counter,
    pub(super) accusations: Accusations,
    observed: Instant,
    /// Last time at which hardly any member was suspected.
    settled: Instant,
    /// Last time at which this node was isolated.
    isolated: Option<Instant>,
    /// Last time at which its datagrams were lost.
    datagrams_lost: Option<Instant>,
}

/// A counter, and the time of its last increase.
#[derive(Clone, Copy, Default)]
struct Counter {
    count: u64,
    last: Instant,
}

/// Share of the other members that this node reaches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Reach {
    #[default]
    Most,
    /// Most members respond, but only over streams.
    MostByStream,
    /// With this node, they are at most half of the cluster.
    Few { reached: usize },
}

impl Counter {
    /// Returns whether it has increased.
    fn observe(&mut self, now: Instant, count: u64) -> bool {
        let has_increased = count > self.count;
        if has_increased {
            *self = Self { count, last: now };
        }
        has_increased
    }
}

impl Connectivity {
    fn observe(&mut self, seen: &Observation<'_>, lost_zones: &[&str]) {
        let (now, stats) = (seen.now, seen.node.stats());
        let dropped = stats.drops().map(|(_, count)| count).sum();
        // The current probe counts as successful until it fails. `Counter` ignores that decrease.
        self.probes.observe(now, stats.probes.saturating_sub(stats.probes_failed));
        self.acks.observe(now, stats.round_trips.count());
        self.frames.observe(now, stats.datagrams_received.saturating_sub(dropped));
        let pause = now.since(std::mem::replace(&mut self.observed, now));
        if pause > SUSPENDED {
            for contact in [&mut self.acks, &mut self.probes, &mut self.frames] {
                contact.last = now;
            }
        }
        let earlier = self.refutations.count;
        if self.refutations.observe(now, stats.refutations) {
            self.accusations.add(now, seen.node, stats.refutations - earlier);
        }
        let is_quiet = now.since(self.refutations.last) > seen.node.config().probe_interval * ONE_WAY_PAUSE;
        if self.detours.observe(now, stats.probes_indirect) || pause > PAUSED || is_quiet {
            self.accusations.clear();
        }
        let suspects = seen.node.members().filter(|member| member.state() == State::Suspect).count();
        if suspects * SUSPECTS_ONE_IN < seen.node.members().len() {
            self.settled = now;
        }
        self.reach = self.measure_reach(seen, lost_zones);
        match self.reach {
            Reach::Most => {}
            Reach::MostByStream => self.datagrams_lost = Some(now),
            Reach::Few { .. } => self.isolated = Some(now),
        }
    }

    /// Returns the time since the last contact with any member.
    fn silence(&self, now: Instant) -> Duration {
        now.since(self.acks.last.max(self.probes.last).max(self.frames.last))
    }

    fn measure_reach(&self, seen: &Observation<'_>, lost_zones: &[&str]) -> Reach {
        let Observation { now, node, .. } = *seen;
        let failures: Vec<_> = seen.unconfirmed().collect();
        let timeout = ISOLATED_AFTER_MIN.max(node.config().probe_interval * ISOLATED_AFTER);
        let (others, silence) = (node.members().len().saturating_sub(1), self.silence(now));
        if silence > timeout && others + failures.iter().filter(|failure| failure.age < silence).count() > 1 {
            return Reach::Few { reached: 0 };
        }
        let is_lost = |zone: Option<&str>| zone.is_some_and(|zone| lost_zones.contains(&zone));
        let responds = |member: &Member<'_>| member.state() == State::Alive && !is_lost(member.zone());
        let reached = node.members().filter(responds).count().saturating_sub(1);
        // Failures that are far apart in time are not a partition, however many they are.
        let (of_zones, single): (Vec<&Failure>, Vec<&Failure>) =
            failures.iter().partition(|failure| is_lost(failure.zone.as_deref()));
        let outages = single.chunk_by(|later, earlier| earlier.age - later.age < SAME_OUTAGE);
        let mut lost = of_zones.len() + outages.map(<[_]>::len).max().unwrap_or(0);
        // Suspicions count only during an outage, because otherwise most of them are refuted.
        if failures.first().is_some_and(|last| last.age < SAME_OUTAGE) || !lost_zones.is_empty() {
            lost += others - reached;
        }
        // One missing member, or an unreachable zone, describes the other half better.
        let is_even_split = lost == reached + 1 && lost > 1 && lost_zones.is_empty();
        if lost > reached + 1 || is_even_split {
            Reach::Few { reached }
        } else if others > 1 && now.since(self.acks.last) > timeout {
            Reach::MostByStream
        } else {
            Reach::Most
        }
    }

    /// Whether an unconfirmed failure is probably that of the member, rather than of the network of this node: at that
    /// time or later, other members were reached, and hardly any was suspected. In a large cluster, a confirmation takes
    /// minutes.
    pub(super) fn indicates(
        &self,
        failure: &Failure,
        &Observation { now, node, .. }: &Observation<'_>,
    ) -> bool {
        let is_connected = self.silence(now) <= failure.age.max(node.config().probe_interval * CONNECTED_FOR);
        let is_settled = now.since(self.settled) <= failure.age || failure.age >= SAME_OUTAGE;
        (is_connected || node.members().len() == 1) && is_settled && !self.awaits_return(now, failure)
    }

    /// Whether this node was isolated after a member had failed, and so recently that the member may still return.
    fn awaits_return(&self, now: Instant, failure: &Failure) -> bool {
        self.isolated.is_some_and(|until| now.since(until) <= failure.age && now.since(until) < RETURN_TIME)
    }

    /// Whether the node has probed all members since its own datagrams were lost. Until then, its results from that
    /// time remain.
    pub(super) fn has_probed_all(&self, now: Instant, node: &Node) -> bool {
        let rounds = u32::try_from(2 * node.members().len()).unwrap_or(u32::MAX);
        let time = RETURN_TIME.max(node.config().probe_interval.saturating_mul(rounds));
        self.isolated.max(self.datagrams_lost).is_none_or(|until| now.since(until) >= time)
    }
}

/// Zones that are unreachable, or were until recently.
#[derive(Default)]
pub(super) struct Outages(BTreeMap<Arc<str>, Outage>);

enum Outage {
    Ongoing,
    /// The zone is reachable again.
    Over {
        since: Instant,
        /// Members that have not returned yet.
        missing: BTreeSet<Name>,
    },
}

impl Outages {
    /// Updates the outages. `missing` are the suspected and failed members of the zone in a [`Fact::ZoneReachable`].
    pub(super) fn handle_fact(&mut self, now: Instant, fact: &Fact, missing: BTreeSet<Name>) {
        match fact {
            Fact::ZoneUnreachable { zone } => {
                self.0.insert(zone.clone(), Outage::Ongoing);
            }
            Fact::ZoneReachable { zone } => {
                if let Some(outage) = self.0.get_mut(zone) {
                    *outage = Outage::Over { since: now, missing };
                }
            }
            Fact::Refuted { member } | Fact::Joined { member } | Fact::Restarted { member } => {
                for outage in self.0.values_mut() {
                    if let Outage::Over { missing, .. } = outage {
                        missing.remove(&member.name);
                    }
                }
            }
            // The lost events may include the end of an outage.
            Fact::Lagged { .. } => self.0.clear(),
            _ => {}
        }
        self.0.retain(|_, outage| outage.is_recent(now));
    }

    /// Returns the unreachable zones that have a member which should be running.
    pub(super) fn unreachable_zones(&self, seen: &Observation<'_>) -> Vec<&str> {
        let ongoing = self.0.iter().filter(|(_, outage)| matches!(outage, Outage::Ongoing));
        ongoing.map(|(zone, _)| &**zone).filter(|zone| seen.expects_zone(zone)).collect()
    }

    /// Whether the failure or return of a member is part of an outage of its zone.
    pub(super) fn explains(&self, now: Instant, zone: Option<&str>, member: &Name) -> bool {
        let outage = zone.and_then(|zone| self.0.get(zone)).filter(|outage| outage.is_recent(now));
        outage.is_some_and(|outage| match outage {
            Outage::Ongoing => true,
            Outage::Over { missing, .. } => missing.contains(member),
        })
    }
}

impl Outage {
    fn is_recent(&self, now: Instant) -> bool {
        match self {
            Self::Ongoing => true,
            Self::Over { since, .. } => now.since(*since) < RETURN_TIME,
        }
    }
}

/// Time after which drops are considered persistent.
const PERSISTENT: Duration = Duration::from_secs(30);
/// Longest pause between two drops of a series. Nodes retry to contact lost members every 30 s at most.
const PAUSE_MAX: Duration = Duration::from_secs(45);
/// Maximum number of sources that are recorded for each reason.
const SOURCES_MAX: usize = 8;

/// Series of drops for each reason.
pub(super) struct Drops([Series; DropReason::ALL.len()]);

#[derive(Default)]
struct Series {
    count: u64,
    /// Times of the first and the last drop without a long pause in between.
    times: Option<(Instant, Instant)>,
    /// Known sources with the time of their last message.
    sources: Vec<(Addr, Instant)>,
}

impl Default for Drops {
    fn default() -> Self {
        Self(std::array::from_fn(|_| Series::default()))
    }
}

impl Drops {
    pub(super) fn observe(&mut self, now: Instant, stats: &Stats) {
        for ((reason, count), series) in stats.drops().zip(&mut self.0) {
            if series.times.is_some_and(|(_, last)| now.since(last) > PAUSE_MAX) {
                series.times = None;
            }
            if std::mem::replace(&mut series.count, count) < count {
                series.times = Some((series.times.map_or(now, |(first, _)| first), now));
                series.sources.retain(|(known, last)| {
                    now.since(*last) <= PAUSE_MAX && stats.dropped_from(reason) != Some(known)
                });
                let source = stats.dropped_from(reason).filter(|_| series.sources.len() < SOURCES_MAX);
                series.sources.extend(source.map(|source| (source.clone(), now)));
            }
        }
    }

    /// Returns the persistent reasons with their sources.
    pub(super) fn persistent(&self) -> impl Iterator<Item = (DropReason, impl Iterator<Item = &Addr>)> {
        let is_persistent =
            |series: &Series| series.times.is_some_and(|(first, last)| last.since(first) >= PERSISTENT);
        let persistent =
            DropReason::ALL.into_iter().zip(&self.0).filter(move |(_, series)| is_persistent(series));
        persistent.map(|(reason, series)| (reason, series.sources.iter().map(|(source, _)| source)))
    }
}

#[cfg(test)]
mod tests {
    use swim_core::{ClusterId, Config, Epoch, Keyring, Local, Machine as _, Name, Node};

    use super::*;

    #[test]
    fn an_outage_explains_failures_until_the_members_had_time_to_return() {
        let (mut outages, now) = (Outages::default(), Instant::ZERO + RETURN_TIME);
        let [slow, quick] = ["db-1", "db-2"].map(|name| Name::new(name).expect("a name"));
        outages.handle_fact(now, &Fact::ZoneUnreachable { zone: "eu-1".into() }, BTreeSet::new());
        let explain = |outages: &Outages, now, zone, name| outages.explains(now, Some(zone), name);
        assert!([&slow, &quick].iter().all(|name| explain(&outages, now + 100 * RETURN_TIME, "eu-1", name)));
        assert!(!explain(&outages, now, "us-1", &slow));
        outages.handle_fact(now, &Fact::ZoneReachable { zone: "eu-1".into() }, [slow.clone()].into());
        assert!(explain(&outages, now, "eu-1", &slow));
        assert!(!explain(&outages, now, "eu-1", &quick), "it had returned, so this is another failure");
        assert!(!explain(&outages, now + RETURN_TIME, "eu-1", &slow));
    }

    /// Sends garbage to a node in each of these seconds, and returns the persistent reasons with their number of
    /// sources.
    fn persistent_after(seconds: impl Iterator<Item = u64>) -> Vec<(DropReason, usize)> {
        let addr = |port: u16| Addr::from(std::net::SocketAddr::from(([10, 0, 0, 1], port)));
        let name = Name::new("alice").expect("a name");
        let epoch = Epoch::new(1).expect("an epoch");
        let local = Local { cluster: ClusterId::from_name(""), name, addr: addr(1), epoch };
        let node = Node::new(Config::local(), local, Keyring::plain(), [0; 32], Instant::ZERO);
        let (mut node, mut drops) = (node.expect("a node"), Drops::default());
        for second in seconds {
            let now = Instant::ZERO + Duration::from_secs(second);
            node.handle_datagram(now, &addr(9), &mut [b'?'; 100]);
            drops.observe(now, node.stats());
        }
        drops.persistent().map(|(reason, sources)| (reason, sources.count())).collect()
    }

    #[test]
    fn drops_are_reported_with_their_source_after_half_a_minute() {
        assert_eq!(persistent_after(0..30), []);
        assert_eq!(persistent_after((0..40).step_by(10)), [(DropReason::BadMagic, 1)]);
        assert_eq!(persistent_after((0..600).step_by(60)), [], "occasional drops are harmless");
    }
}
