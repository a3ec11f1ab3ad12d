//! What this node has observed of each member over time: its last direct response and probe, its crashes and flaps, and whether its
//! failure is confirmed.
//!
//! A failure is *confirmed* if a partition cannot explain it: the process has exited, or a majority has responded since.
//! It then no longer counts as a missing vote, so a cluster whose hosts are replaced keeps its majority.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use swim_core::internal::NodeInternals as _;
use swim_core::{Epoch, Fact, Instant, Member, Name, Peer};

use crate::departures::Failure;
use crate::trouble::Observation;

/// Number of crashes or flaps within [`LOOP_WINDOW`] that make a loop. Two can be an operator who tries something.
pub(super) const LOOP_LENGTH: usize = 3;
pub(super) const LOOP_WINDOW: Duration = Duration::from_secs(600);
/// Minimum time without a crash or flap that ends a loop.
const LOOP_END_MIN: Duration = Duration::from_secs(60);

/// Has an entry only for members that the node remembers.
#[derive(Default)]
pub(super) struct History(BTreeMap<Name, Record>);

#[derive(Default)]
struct Record {
    /// Time of its last direct ack.
    acked: Option<Instant>,
    /// Time at which its last probe of this node arrived.
    probed: Option<Instant>,
    /// Epoch in which it was declared dead, until it returns.
    failed_in: Option<Epoch>,
    /// Its restarts that followed no leave.
    crashes: Recurrences,
    /// Its returns from the dead without a restart.
    flaps: Recurrences,
    /// Its address when it last refuted or came back, which shows that it was running.
    refuted_at: Option<swim_core::Addr>,
}

impl History {
    /// `is_after_outage` is set if an outage of this node or of a zone may explain the return of a member.
    pub(super) fn handle_fact(&mut self, now: Instant, fact: &Fact, is_after_outage: bool) {
        match fact {
            Fact::Failed { member, .. } => self.record(&member.name).failed_in = Some(member.epoch),
            Fact::Refuted { member } => self.record(&member.name).refuted_at = Some(member.addr.clone()),
            Fact::Restarted { member } => self.record(&member.name).crashes.add(now),
            Fact::Joined { member } => self.on_return(now, member, is_after_outage),
            Fact::Left { member } => drop(self.0.remove(&member.name)),
            _ => {}
        }
    }

    fn record(&mut self, member: &Name) -> &mut Record {
        self.0.entry(member.clone()).or_default()
    }

    fn on_return(&mut self, now: Instant, member: &Peer, is_after_outage: bool) {
        let Some(record) = self.0.get_mut(&member.name) else { return };
        match record.failed_in.take() {
            Some(epoch) if epoch < member.epoch => record.crashes.add(now),
            Some(_) => {
                record.refuted_at = Some(member.addr.clone());
                if !is_after_outage {
                    record.flaps.add(now);
                }
            }
            None => {}
        }
    }

    /// Samples the last probes and the last ack. It may miss some acks, which only delays a confirmation.
    pub(super) fn observe(&mut self, seen: &Observation<'_>) {
        if let Some((member, time)) = seen.node.last_ack() {
            self.record(member.name()).acked = Some(time);
        }
        for (member, time) in seen.node.last_probers() {
            let record = self.record(member.name());
            record.probed = record.probed.max(Some(time));
        }
        self.0.retain(|name, _| seen.node.member(name.as_str()).is_some());
    }

    /// Returns the time since the last direct ack of a member.
    pub(super) fn silence_of(&self, now: Instant, member: &Name) -> Option<Duration> {
        Some(now.since(self.0.get(member)?.acked?))
    }

    /// Returns the number of members whose probes have reached this node since a time.
    pub(super) fn probers_since(&self, time: Instant) -> usize {
        self.0.values().filter(|record| record.probed >= Some(time)).count()
    }

    pub(super) fn last_probe_by(&self, member: &Name) -> Option<Instant> {
        self.0.get(member)?.probed
    }

    /// Whether a member was seen to run while it advertised its current address.
    pub(super) fn has_run_at_its_address(&self, member: &Member<'_>) -> bool {
        self.0.get(member.name()).is_some_and(|record| record.refuted_at == Some(member.addr()))
    }

    /// Returns the unconfirmed failures after which a majority has responded. Each comes with whether the member had
    /// outlived an earlier unconfirmed failure, so that it was on this side of that outage.
    pub(super) fn outvoted<'a>(&self, seen: &'a Observation<'_>) -> Vec<(&'a Failure, bool)> {
        let open: Vec<_> = seen.unconfirmed().collect();
        if open.is_empty() {
            return Vec::new();
        }
        let live = seen.node.members();
        let live_count = live.len();
        let names = live.map(|member| member.name()).chain(open.iter().map(|failure| &failure.name));
        let mut silences: Vec<_> = names.filter_map(|name| self.silence_of(seen.now, name)).collect();
        silences.sort_unstable();
        let mut outvoted = Vec::new();
        for failure in &open {
            // Members that had failed before this one last responded belong to an earlier outage.
            let same_outage = match self.silence_of(seen.now, &failure.name) {
                Some(silence) => open.partition_point(|other| other.age <= silence.max(failure.age)),
                None => open.len(),
            };
            // This node has a vote, too.
            let votes = 1 + silences.partition_point(|silence| *silence < failure.age);
            if votes > 1 && 2 * votes > live_count + same_outage {
                outvoted.push((*failure, same_outage < open.len()));
            }
        }
        outvoted
    }

    /// Returns the members that are in a crash loop.
    pub(super) fn crash_loops(&self, now: Instant) -> impl Iterator<Item = &Name> {
        self.0.iter().filter(move |(_, record)| record.crashes.is_loop(now)).map(|(name, _)| name)
    }

    /// Returns the members that keep rejoining without a restart.
    pub(super) fn flapping(&self, now: Instant) -> impl Iterator<Item = &Name> {
        self.0.iter().filter(move |(_, record)| record.flaps.is_loop(now)).map(|(name, _)| name)
    }
}

/// The times of the last events of one kind, the oldest first.
#[derive(Default)]
struct Recurrences(VecDeque<Instant>);

impl Recurrences {
    fn add(&mut self, now: Instant) {
        if self.0.len() == LOOP_LENGTH {
            self.0.pop_front();
        }
        self.0.push_back(now);
    }

    fn is_loop(&self, now: Instant) -> bool {
        let (Some(first), Some(last)) = (self.0.front(), self.0.back()) else { return false };
        let span = last.since(*first);
        // The span is two periods of the loop, so a slow loop does not end between two events.
        self.0.len() == LOOP_LENGTH && span <= LOOP_WINDOW && now.since(*last) <= span.max(LOOP_END_MIN)
    }
}
