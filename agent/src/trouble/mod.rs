//! Current troubles of the cluster, as this node sees them. The log, the commands, the page and the metrics use the
//! same list.
//!
//! [`Evidence`] collects what the node's table does not have, and [`diagnose`] derives the list from both. Neither reads
//! a clock or a socket, so the simulator can run them.
//!
//! A trouble states what was observed. It names a cause only if the node has tested it.

mod accusations;
mod diagnosis;
mod evidence;
mod history;
mod kind;
mod series;
mod streams;

use std::cmp;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use serde_json::{Value, json};
use swim_core::{Fact, Member, Name};

use crate::adapter::{Handle, is_own, own_name};
use crate::departures::Departures;
use crate::sync::Mutex;

pub(crate) use diagnosis::{Observation, diagnose};
pub(crate) use evidence::Evidence;
pub(crate) use kind::TroubleKind;
pub(crate) use series::Series;
pub(crate) use streams::{Silence, SilentMembers};

/// Name of the event about a trouble.
pub(crate) const TROUBLE: &str = "trouble";
/// Maximum length of the list.
pub(crate) const TROUBLES_MAX: usize = 256;
/// Cause and advice for a failed member that has exited.
pub(crate) const EXITED: &str = "its process has ended, and its host responds; check its log, and start it";
/// Stands in place of the member in a trouble of the whole network. The brackets keep it apart from usual names.
const NETWORK: &str = "(network)";

/// A trouble. Two troubles are equal if they have the same kind, member and subject, even if their causes differ.
#[derive(Clone, Debug)]
pub(crate) struct Trouble {
    pub(crate) kind: TroubleKind,
    /// Name of the member or zone. An address if it is unknown who causes the trouble.
    pub(crate) member: String,
    /// Distinguishes several troubles of one kind at a member, such as its services. Usually empty.
    pub(crate) what: String,
    /// Empty if unknown. May end with specific advice after a semicolon.
    pub(crate) cause: String,
    /// Set if another trouble may explain this one, as a partition explains failed members. People see only the other
    /// trouble. Metrics, and handlers for this kind, get both: they may have no rule for the other one.
    pub(crate) is_symptom: bool,
}

impl Trouble {
    pub(crate) fn new(kind: TroubleKind, member: impl Into<String>) -> Self {
        Self { kind, member: member.into(), what: String::new(), cause: String::new(), is_symptom: false }
    }

    pub(crate) fn of(self, what: impl Into<String>) -> Self {
        Self { what: what.into(), ..self }
    }

    pub(crate) fn because(self, cause: impl Into<String>) -> Self {
        Self { cause: cause.into(), ..self }
    }

    /// Returns the fault as a predicate for the member.
    pub(crate) fn title(&self) -> String {
        let (fault, what) = (self.kind.info().fault, &self.what);
        match self.kind {
            _ if what.is_empty() => fault.into(),
            TroubleKind::Apart => format!("cannot reach {what} directly"),
            TroubleKind::Service => format!("service {what} is unhealthy"),
            _ => format!("{fault} ({what})"),
        }
    }

    /// Returns the fault, its cause and advice.
    pub(crate) fn text(&self) -> String {
        let (title, cause, advice) = (self.title(), &self.cause, self.kind.info().advice);
        match cause {
            cause if cause.is_empty() => format!("{title}: {advice}"),
            cause if cause.contains("; ") => format!("{title}: {cause}"),
            cause => format!("{title}: {cause}; {advice}"),
        }
    }

    pub(crate) fn object(&self) -> Value {
        let Self { kind, member, what, cause, .. } = self;
        let fault = kind.info().fault;
        json!({"kind": kind.as_str(), "member": member, "what": what, "cause": cause, "fault": fault, "text": self.text()})
    }

    fn key(&self) -> (TroubleKind, &str, &str) {
        (self.kind, &self.member, &self.what)
    }
}

fn host_of(member: &Member<'_>) -> Option<IpAddr> {
    member.addr().as_ip().map(|addr| addr.ip())
}

/// Whether most of the live members are lossy, and not just those of one host among several. Each comes with its host, and with
/// whether it is lossy.
pub(crate) fn is_network_lossy<H: Ord>(live: impl Iterator<Item = (H, bool)>) -> bool {
    let (lossy, healthy): (Vec<_>, Vec<_>) = live.partition(|(_, is_lossy)| *is_lossy);
    if lossy.len() <= healthy.len() {
        return false;
    }
    let hosts: BTreeSet<_> = lossy.iter().map(|(host, _)| host).collect();
    hosts.len() > 1 || healthy.iter().all(|(host, _)| hosts.contains(host))
}

/// Returns a trouble for each of the lossy members, or one about the network.
pub(crate) fn of_lossy_members(lossy: &[&str], live: usize, is_network: bool) -> Vec<Trouble> {
    if is_network && !lossy.is_empty() {
        let cause = format!("{} of {live} are lossy", lossy.len());
        vec![Trouble::new(TroubleKind::LossyNetwork, NETWORK).because(cause)]
    } else {
        lossy.iter().map(|name| Trouble::new(TroubleKind::Lossy, *name)).collect()
    }
}

impl PartialEq for Trouble {
    fn eq(&self, other: &Self) -> bool {
        self.key() == other.key()
    }
}

impl Eq for Trouble {}

impl PartialOrd for Trouble {
    fn partial_cmp(&self, other: &Self) -> Option<cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Trouble {
    fn cmp(&self, other: &Self) -> cmp::Ordering {
        self.key().cmp(&other.key())
    }
}

/// The evidence of a running node. Clones share their state.
#[derive(Clone)]
pub(crate) struct Troubles {
    handle: Handle,
    departures: Arc<Departures>,
    /// Never held while the node is being locked.
    evidence: Arc<Mutex<Evidence>>,
}

impl Troubles {
    pub(crate) fn new(handle: Handle) -> Self {
        Self { handle, departures: Arc::default(), evidence: Arc::default() }
    }

    pub(crate) fn handle(&self) -> &Handle {
        &self.handle
    }

    pub(crate) fn departures(&self) -> &Departures {
        &self.departures
    }

    pub(crate) fn handle_fact(&self, fact: &Fact) {
        // Other members may know this node at another of its addresses than the one that it advertises.
        if let Fact::NameClaimed { addr } | Fact::NameConflict { addr } = fact
            && is_own(&self.handle, addr)
        {
            let cause = format!("others know it at {addr}; set `advertise` to that address");
            return self.record(TroubleKind::Unreachable, &cause);
        }
        let now = self.handle.now();
        self.handle.with_node(|node| self.evidence.lock().handle_fact(now, node, fact));
    }

    /// Records an event about this node, such as a failed join. The trouble expires unless the event recurs.
    pub(crate) fn record(&self, kind: TroubleKind, cause: &str) {
        let trouble = Trouble::new(kind, own_name(&self.handle).as_str()).because(cause);
        let now = self.handle.now();
        self.evidence.lock().record(now, trouble, evidence::EVENT_EXPIRY);
    }

    /// Sets or clears a trouble of this node. `what` distinguishes several of one kind.
    pub(crate) fn report(&self, kind: TroubleKind, what: &str, cause: Option<String>) {
        self.evidence.lock().report(kind, what, cause);
    }

    /// Replaces the result of the last comparison with other members.
    pub(crate) fn set_comparison(&self, found: Vec<Trouble>) {
        self.evidence.lock().set_comparison(found);
    }

    /// Replaces the result of the last check of the lock voters.
    pub(crate) fn set_of_voters(&self, found: Vec<Trouble>) {
        self.evidence.lock().of_voters = found;
    }

    /// Whether the failure or return of a member is part of an outage of its zone.
    pub(crate) fn is_in_zone_outage(&self, member: &Name) -> bool {
        let now = self.handle.now();
        self.handle.with_node(|node| {
            let zone = node.member(member.as_str()).and_then(|member| member.zone());
            self.evidence.lock().outages.explains(now, zone, member)
        })
    }

    /// Returns the current troubles without symptoms, the most severe first.
    pub(crate) fn now(&self) -> Vec<Trouble> {
        let mut troubles = self.with_symptoms();
        troubles.retain(|trouble| !trouble.is_symptom);
        troubles
    }

    /// Returns the current troubles, and then their symptoms. Call this about once a second, because it also observes the
    /// counters.
    pub(crate) fn with_symptoms(&self) -> Vec<Trouble> {
        self.observe(diagnose)
    }

    pub(crate) fn series(&self) -> Series {
        self.observe(Series::new)
    }

    fn observe<T>(&self, derive: fn(&Evidence, &Observation<'_>) -> T) -> T {
        let now = self.handle.now();
        self.handle.with_node(|node| {
            let mut evidence = self.evidence.lock();
            let observation = evidence.observe(now, node, self.handle.local_addr(), &self.departures);
            derive(&evidence, &observation)
        })
    }
}
