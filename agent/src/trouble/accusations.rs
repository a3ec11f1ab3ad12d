//! Finds out from the suspicions of this node whether other members cannot reach its advertised address.
//!
//! Members respond to the source of a datagram, but send their own probes to the advertised address. So a node with a wrong one
//! is suspected again and again, although all its probes succeed. But so is a healthy node beside a host that misses its acks,
//! because that host is overloaded or loses packets. The difference is whether the accuser's probes arrive. A node counts as
//! unreachable after three suspicions in a row if one of these holds:
//!
//! | condition | example |
//! |---|---|
//! | no probe of any member has arrived since the first one | a wrong `advertise`; a firewall on this host |
//! | no probe of the accusers has ever arrived | a NAT, behind which other members still reach this node |
//! | their probes no longer arrive, and they are on several hosts or few others probe | a new firewall in front of several members |

use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;

use swim_core::internal::NodeInternals as _;
use swim_core::{Instant, Name, Node};

use crate::trouble::history::History;
use crate::trouble::{Observation, host_of};

/// Number of suspicions after which this node counts as unreachable.
const SUSPICIONS_MIN: usize = 3;
/// Number of suspicions that are kept. One member sends half of the probes that reach this node, so it recurs among them.
const KEPT: usize = 16;
/// Probe intervals for each member whose probes arrive, from which those are too few. Usually another one probes in every other
/// interval.
const INTERVALS_PER_PROBER: u32 = 8;

/// The suspicions that this node has refuted while all its own probes succeeded at once, the oldest first.
#[derive(Default)]
pub(super) struct Accusations(VecDeque<Accusation>);

struct Accusation {
    at: Instant,
    /// `None` if the accuser is unknown, or if a later accusation has come before the next observation.
    by: Option<(Name, Option<IpAddr>)>,
}

pub(super) enum Conclusion<'a> {
    Unreachable,
    /// Only this member no longer reaches this node, so the fault may be its own.
    Apart(&'a Name),
}

impl Accusations {
    /// Records the refutations since the last observation.
    pub(super) fn add(&mut self, now: Instant, node: &Node, refutations: u64) {
        let accuser = node.last_accuser();
        let at = accuser.as_ref().map_or(now, |(_, at)| *at);
        for _ in 1..refutations.min(KEPT as u64) {
            self.0.push_back(Accusation { at, by: None });
        }
        // A node also refutes claims about its earlier processes, which leave the last accuser as it was.
        let is_new = self.0.iter().all(|known| known.by.is_none() || known.at < at);
        let by = accuser.filter(|_| is_new).map(|(member, _)| (member.name().clone(), host_of(&member)));
        self.0.push_back(Accusation { at, by });
        self.0.drain(..self.0.len().saturating_sub(KEPT));
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }

    pub(super) fn conclude(&self, history: &History, seen: &Observation<'_>) -> Option<Conclusion<'_>> {
        let first = self.0.iter().nth_back(SUSPICIONS_MIN - 1)?;
        if history.probers_since(first.at) == 0 {
            return Some(Conclusion::Unreachable);
        }
        // The accusations after which no probe of the accuser has arrived.
        let mut open = Vec::new();
        for Accusation { at, by } in &self.0 {
            if let Some((name, host)) = by
                && history.last_probe_by(name).is_none_or(|probed| probed < *at)
            {
                open.push((*at, name, *host));
            }
        }
        let &(since, accuser, host) = open.iter().nth_back(SUSPICIONS_MIN - 1)?;
        if is_probed_by_few(history, seen, since) {
            return Some(Conclusion::Unreachable);
        }
        let never_probed = open.iter().filter(|(_, name, _)| history.last_probe_by(name).is_none()).count();
        // An accuser that has only missed an ack has reached this node just before, so only its second accusation counts.
        let accusers: BTreeSet<_> = open.iter().map(|(_, name, _)| name).collect();
        if never_probed == 0 && accusers.len() == open.len() {
            return None;
        }
        let is_one_host = open.iter().all(|(.., other)| *other == host);
        if never_probed >= SUSPICIONS_MIN || !is_one_host {
            Some(Conclusion::Unreachable)
        } else if open.iter().filter(|(_, name, _)| *name == accuser).count() >= SUSPICIONS_MIN {
            Some(Conclusion::Apart(accuser))
        } else {
            None
        }
    }
}

/// Whether less than half of the other members have probed this node since a time, and far fewer than usual in that time.
fn is_probed_by_few(history: &History, seen: &Observation<'_>, since: Instant) -> bool {
    let probers = history.probers_since(since);
    let intervals = u32::try_from(probers).unwrap_or(u32::MAX).saturating_mul(INTERVALS_PER_PROBER);
    2 * probers < seen.node.members().len().saturating_sub(1)
        && seen.now.since(since) > seen.node.config().probe_interval.saturating_mul(intervals)
}
