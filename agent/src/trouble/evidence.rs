//! Evidence from the counters and events of a node: its connectivity, outages of zones, and messages that it drops
//! persistently. A node that is isolated cannot tell which members have failed, so it reports itself. An outage of a
//! zone is one trouble, not hundreds.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swim_core::{Addr, DropReason, Fact, Instant, Member, Name, Node, State, Stats};

use crate::trouble::{Trouble, TroubleKind, is_alive};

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

/// Contacts of this node with other members, derived from its counters.
#[derive(Default)]
pub(super) struct Connectivity {
    /// Acknowledgements of pings by datagram.
    acks: Contact,
    /// Successful probes, by datagram, relay or stream.
    probes: Contact,
    /// Accepted frames.
    frames: Contact,
    observed: Instant,
    /// Last time at which this node was isolated.
    isolated: Option<Instant>,
    /// Last time at which its datagrams were lost.
    datagrams_lost: Option<Instant>,
}

/// A counter, and the time of its last increase.
#[derive(Clone, Copy, Default)]
struct Contact {
    count: u64,
    last: Instant,
}

/// Share of the other members that this node reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    Most,
    /// Most members respond, but only over streams.
    MostByStream,
    /// Fewer than half respond, so this node may be isolated.
    Few {
        reached: usize,
        others: usize,
    },
}

impl Contact {
    fn observe(&mut self, now: Instant, count: u64) {
        if count > self.count {
            *self = Self { count, last: now };
        }
    }
}

impl Connectivity {
    /// Updates the contacts. Call this about once a second.
    pub(super) fn observe(&mut self, now: Instant, stats: &Stats) {
        let dropped = stats.drops().map(|(_, count)| count).sum();
        // The current probe counts as successful until it fails. `Contact` ignores that decrease.
        let succeeded = stats.probes.saturating_sub(stats.probes_failed);
        self.acks.observe(now, stats.round_trips.count());
        self.probes.observe(now, succeeded);
        self.frames.observe(now, stats.datagrams_received.saturating_sub(dropped));
        if now.since(self.observed) > SUSPENDED {
            for contact in [&mut self.acks, &mut self.probes, &mut self.frames] {
                contact.last = now;
            }
        }
        self.observed = now;
    }

    /// Returns the time of the last contact with any member.
    fn last_contact(&self) -> Instant {
        self.acks.last.max(self.probes.last).max(self.frames.last)
    }

    /// `failed` are the failed members that should be running, and `is_lost` returns true for members of unreachable
    /// zones.
    pub(super) fn reach(
        &mut self,
        now: Instant,
        node: &Node,
        failed: &[Member<'_>],
        is_lost: impl Fn(&Member<'_>) -> bool,
    ) -> Reach {
        let reach = self.reach_at(now, node, failed, is_lost);
        match reach {
            Reach::Most => {}
            Reach::MostByStream => self.datagrams_lost = Some(now),
            Reach::Few { .. } => self.isolated = Some(now),
        }
        reach
    }

    fn reach_at(
        &self,
        now: Instant,
        node: &Node,
        failed: &[Member<'_>],
        is_lost: impl Fn(&Member<'_>) -> bool,
    ) -> Reach {
        let timeout = ISOLATED_AFTER_MIN.max(node.config().probe_interval * ISOLATED_AFTER);
        let others = node.members().len().saturating_sub(1);
        let silent = others + failed.iter().filter(|member| member.since() > self.last_contact()).count();
        if silent > 1 && now.since(self.last_contact()) > timeout {
            return Reach::Few { reached: 0, others: silent };
        }
        let responds = |member: &Member<'_>| member.state() == State::Alive && !is_lost(member);
        let reached = node.members().filter(responds).count().saturating_sub(1);
        let outage = last_outage(failed, &is_lost);
        let is_ongoing = outage.is_some_and(|(_, last)| now.since(last) < SAME_OUTAGE);
        let mut lost = outage.map_or(0, |(count, _)| count);
        // Suspicions count only during an outage, because otherwise most of them are refuted.
        if is_ongoing || node.members().any(|member| is_lost(&member)) {
            lost += others - reached;
        }
        if lost > reached + 1 {
            return Reach::Few { reached, others: reached + lost };
        }
        match others > 1 && now.since(self.acks.last) > timeout {
            true => Reach::MostByStream,
            false => Reach::Most,
        }
    }

    /// Whether a member has failed, rather than the network of this node: other members were reached at that time or
    /// later.
    pub(super) fn confirms_failure(&self, now: Instant, node: &Node, member: &Member<'_>) -> bool {
        let is_connected = now.since(self.last_contact()) <= node.config().probe_interval * CONNECTED_FOR;
        let is_decided = is_connected || node.members().len() == 1 || member.since() <= self.last_contact();
        let may_return = |until: Instant| member.since() <= until && now.since(until) < RETURN_TIME;
        is_decided && !self.isolated.is_some_and(may_return)
    }

    /// Whether the node has probed all members since its own datagrams were lost. Until then, its results from that
    /// time remain.
    pub(super) fn has_probed_all(&self, now: Instant, node: &Node) -> bool {
        let rounds = u32::try_from(2 * node.members().len()).unwrap_or(u32::MAX);
        let time = RETURN_TIME.max(node.config().probe_interval.saturating_mul(rounds));
        self.isolated.max(self.datagrams_lost).is_none_or(|until| now.since(until) >= time)
    }
}

/// Returns the number of members that failed in the last outage, and when the last of them did. Members of unreachable
/// zones always count.
fn last_outage(failed: &[Member<'_>], is_lost: impl Fn(&Member<'_>) -> bool) -> Option<(usize, Instant)> {
    let (of_zones, mut others): (Vec<&Member<'_>>, Vec<&Member<'_>>) =
        failed.iter().partition(|member| is_lost(member));
    others.sort_unstable_by_key(|member| Reverse(member.since()));
    let last = failed.iter().map(Member::since).max()?;
    let pauses = others.windows(2).map(|pair| pair[0].since().since(pair[1].since()));
    let linked = pauses.take_while(|pause| *pause < SAME_OUTAGE).count() + usize::from(!others.is_empty());
    Some((of_zones.len() + linked, last))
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

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn unreachable_zones(&self) -> impl Iterator<Item = &str> {
        self.0.iter().filter(|(_, outage)| matches!(outage, Outage::Ongoing)).map(|(zone, _)| &**zone)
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
/// If this node drops the messages of more members than this, it is misconfigured itself.
const MEMBERS_MAX: usize = 3;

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
    fn persistent(&self) -> impl Iterator<Item = (DropReason, impl Iterator<Item = &Addr>)> {
        let is_persistent =
            |series: &Series| series.times.is_some_and(|(first, last)| last.since(first) >= PERSISTENT);
        let persistent =
            DropReason::ALL.into_iter().zip(&self.0).filter(move |(_, series)| is_persistent(series));
        persistent.map(|(reason, series)| (reason, series.sources.iter().map(|(source, _)| source)))
    }

    /// Returns the troubles of the members and hosts whose messages this node drops persistently.
    pub(super) fn troubles(&self, node: &Node) -> Vec<Trouble> {
        let mut troubles = Vec::new();
        for (reason, sources) in self.persistent() {
            let Some(kind) = TroubleKind::of_drop(reason) else { continue };
            if reason == DropReason::LoopedBack {
                troubles.extend(sources.flat_map(|source| looped_back(node, source)));
                continue;
            }
            let cause = match TroubleKind::advice_for(reason) {
                Some(advice) => format!("{reason}; {advice}"),
                None => reason.to_string(),
            };
            let sources: BTreeMap<_, _> = sources.map(|source| (name_at(node, source), source)).collect();
            let from_members = sources.keys().filter(|name| is_alive(node, name)).count();
            if sources.is_empty() || from_members > MEMBERS_MAX {
                troubles.push(Trouble::new(kind, node.local().name().as_str()).because(cause));
                continue;
            }
            troubles.extend(sources.into_iter().take(MEMBERS_MAX).map(|(name, source)| {
                let former = node.departed().find(|member| member.addr() == *source);
                let cause = match former.filter(|_| !is_alive(node, &name)) {
                    Some(member) => format!("{cause}, from the last address of {}", member.name()),
                    None => cause.clone(),
                };
                Trouble::new(kind, name).because(cause)
            }));
        }
        troubles
    }
}

/// Returns a trouble for each member that advertises an address at which this node reaches itself.
fn looped_back(node: &Node, addr: &Addr) -> Vec<Trouble> {
    let others = node.members().chain(node.departed()).filter(|member| member.name() != node.local().name());
    let cause = format!(
        "each member that sends to {addr} reaches itself; set `advertise` to an address that only this member has"
    );
    others
        .filter(|member| member.addr() == *addr)
        .map(|member| Trouble::new(TroubleKind::Unreachable, member.name().as_str()).because(&*cause))
        .collect()
}

/// Returns the name of the live member at an address, or else the IP address. The name of a dead member would be
/// misleading, because another host may have its address now.
fn name_at(node: &Node, addr: &Addr) -> String {
    let Some(ip) = addr.as_ip() else { return addr.to_string() };
    let exact = node.members().find(|member| member.addr() == *addr);
    let mut on_host =
        node.members().filter(|member| member.addr().as_ip().is_some_and(|addr| addr.ip() == ip.ip()));
    let only = on_host.next().filter(|_| on_host.next().is_none());
    exact.or(only).map_or_else(|| ip.ip().to_canonical().to_string(), |member| member.name().to_string())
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
        assert!(!explain(&outages, now, "us-1", &slow) && outages.unreachable_zones().eq(["eu-1"]));
        outages.handle_fact(now, &Fact::ZoneReachable { zone: "eu-1".into() }, [slow.clone()].into());
        assert!(explain(&outages, now, "eu-1", &slow) && outages.unreachable_zones().next().is_none());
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
