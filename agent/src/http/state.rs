//! `/state`: data for the page, including recent events.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use serde_json::{Map, Value, json};
use swim_core::{Coordinate, Fact, Instant, Member, Name, Node, Peer, State, ZONE};

use crate::adapter::read_members;
use crate::clock::{Clock, today};
use crate::departures::Inherited;
use crate::http::Site;
use crate::json::{self, Object, seconds};
use crate::registers::{SERVICE_PREFIX, ServiceStatus, VERSION, in_maintenance, is_tag};
use crate::reports::Report;
use crate::sync::{Latest, Mutex, Queue, Received};
use crate::tasks;
use crate::trouble::Trouble;

/// Maximum number of dead and left members in the response. The latest are included.
const DEPARTED_MAX: usize = 100;

/// Returns the state of the node with the events after a number. The members are left out if `known` is their current
/// version.
pub(crate) fn state(site: &Site, known: Option<u64>, after: u64) -> Value {
    let (events, last) = site.journal.read().after(after);
    let removals = site.troubles.departures().changes();
    let mut state = site.handle.with_node(|node| {
        let stats = node.stats();
        json!({
            "name": node.local().name().as_str(),
            // A restarted node counts from zero again, so the page compares counters only within one epoch.
            "epoch": u64::from(node.local().epoch()),
            // Both counters only grow, so the sum is different after each change.
            "version": node.version().saturating_add(removals),
            "channels_version": node.channels_version(),
            "health": node.health(),
            "health_max": node.config().health_max,
            "sent": stats.datagrams_sent,
            "received": stats.datagrams_received,
            "bytes": stats.datagram_bytes_sent.saturating_add(stats.datagram_bytes_received),
            "round_trips": stats.round_trips.count(),
            "round_trip_seconds": seconds(stats.round_trips.sum()),
        })
    });
    let is_known = known.is_some() && state["version"].as_u64() == known;
    state["members"] = if is_known { Value::Null } else { members(site) };
    state["has_locks"] = site.awaited.locks.is_some().into();
    state["cluster"] = json!(site.cluster);
    state["troubles"] = site.troubles.now().iter().map(Trouble::object).collect();
    state["up"] = json!(seconds(site.clock.now()));
    state["events"] = json!(events);
    state["last"] = json!(last);
    state
}

/// Copy of a member, to be formatted without locking the node.
struct MemberSnapshot {
    peer: Peer,
    /// Status as shown to operators.
    state: &'static str,
    is_banned: bool,
    since: Duration,
    rtt: Option<Duration>,
    coordinate: Option<Coordinate>,
    zone: Option<String>,
    has_identity: bool,
    version: Option<String>,
    registers: Vec<(String, Vec<u8>)>,
}

fn members(site: &Site) -> Value {
    let suspected_by = site.journal.read().suspected_by.clone();
    let names = site.handle.with_node(listed_names);
    let now = site.handle.now();
    let members = read_members(&site.handle, &names, |node, member| snapshot(site, node, member, now));
    let (inherited, in_maintenance) =
        site.handle.with_node(|node| (site.troubles.departures().inherited(node, now), in_maintenance(node)));
    let known = members.iter().map(|member| to_json(member, &suspected_by));
    let mut all: Vec<_> = known.chain(inherited.iter().map(inherited_to_json)).collect();
    for member in &mut all {
        if member["name"].as_str().is_some_and(|name| in_maintenance.contains(name)) {
            member["maintenance"] = true.into();
        }
    }
    all.into()
}

/// Describes a member that failed before this node started, with the fields of [`to_json`].
fn inherited_to_json(Inherited { failure, registers }: &Inherited) -> Value {
    let tags = || registers.iter().filter(|(key, _)| is_tag(key) && *key != ZONE);
    json!({
        "name": failure.name.as_str(),
        "addr": failure.addr.map_or_else(String::new, |addr| addr.to_string()),
        "state": "failed",
        "by": null,
        "since": failure.age.as_secs(),
        "rtt": null,
        "at": null,
        "zone": failure.zone,
        "identity": false,
        "banned": false,
        "version": registers.get(VERSION),
        "maintenance": failure.maintenance.as_ref().is_some_and(|maintenance| !maintenance.left().is_zero()),
        "services": tags().filter_map(|(key, value)| service(key, value.as_bytes())).collect::<Value>(),
        "registers": tags().map(|(key, value)| (key.clone(), Value::from(&**value))).collect::<Map<_, _>>(),
    })
}

/// Returns `None` unless the register is that of a service.
fn service(key: &str, value: &[u8]) -> Option<Value> {
    Some(json!({"name": key.strip_prefix(SERVICE_PREFIX)?, "failing": ServiceStatus::parse(value)?.failing}))
}

fn listed_names(node: &Node) -> Vec<Name> {
    let mut departed: Vec<_> = node.departed().collect();
    departed.sort_by_key(|member| Reverse(member.since()));
    node.members()
        .chain(departed.into_iter().take(DEPARTED_MAX))
        .map(|member| member.name().clone())
        .collect()
}

/// Returns `None` if an operator has pruned the member.
fn snapshot(site: &Site, node: &Node, member: &Member<'_>, now: Instant) -> Option<MemberSnapshot> {
    let (local, name, peer) = (node.local(), member.name(), member.to_peer());
    let state = match peer.state {
        State::Alive => "alive",
        State::Suspect => "suspect",
        State::Dead | State::Left => site.troubles.departures().status_of(&peer)?.as_str(),
    };
    let zone = member.zone();
    let registers =
        member.listed_registers().filter(|(key, _)| is_tag(key) && (*key != ZONE || zone.is_none()));
    Some(MemberSnapshot {
        peer,
        state,
        is_banned: node.keyring().is_banned(name.id()),
        since: now.since(member.since()),
        rtt: node.estimate_rtt(local.name().as_str(), name.as_str()),
        coordinate: if local.name() == name {
            Some(node.coordinate())
        } else {
            node.coordinate_of(name.as_str())
        },
        zone: zone.map(Into::into),
        has_identity: member.has_identity(),
        version: member.register(VERSION).map(text),
        registers: registers.map(|(key, value)| (key.into(), value.into())).collect(),
    })
}

fn to_json(member: &MemberSnapshot, suspected_by: &BTreeMap<String, String>) -> Value {
    let MemberSnapshot {
        peer,
        state,
        is_banned,
        since,
        rtt,
        coordinate,
        zone,
        has_identity,
        version,
        registers,
    } = member;
    let by = suspected_by.get(peer.name.as_str()).filter(|_| peer.state == State::Suspect);
    let services = registers.iter().filter_map(|(key, value)| service(key, value));
    let registers = registers.iter().map(|(key, value)| (key.clone(), Value::from(text(value))));
    json!({
        "name": peer.name.as_str(),
        "addr": peer.addr.to_string(),
        "state": state,
        "by": by,
        "since": since.as_secs(),
        "rtt": rtt.map(milliseconds),
        "at": coordinate.map(|at| at.vector.map(|part| (f64::from(part) * 1e6).round() / 1e3)),
        "zone": zone,
        "identity": has_identity,
        "banned": is_banned,
        "version": version,
        "maintenance": false,
        "services": services.collect::<Value>(),
        "registers": registers.collect::<Map<_, _>>(),
    })
}

fn milliseconds(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e6).round() / 1e3
}

fn text(value: &[u8]) -> String {
    str::from_utf8(value).map_or_else(|_| value.escape_ascii().to_string(), Into::into)
}

/// Maximum number of recorded events.
const EVENTS_MAX: usize = 200;

/// Maximum number of characters of a payload.
const TEXT_MAX: usize = 200;

/// Records recent events, and counts all of them.
#[derive(Clone)]
pub(crate) struct Journal(Arc<Mutex<Events>>);

pub(crate) struct Events {
    /// Recent events with their sequence numbers.
    recent: Latest<(u64, Value)>,
    last: u64,
    pub(crate) counts: BTreeMap<&'static str, u64>,
    /// Suspected members, each with the member that suspects it.
    pub(crate) suspected_by: BTreeMap<String, String>,
    pub(crate) has_joined: bool,
}

impl Default for Events {
    fn default() -> Self {
        // Prometheus needs each counter before its first event, to calculate rates.
        let reported = Fact::KINDS.iter().filter(|kind| **kind != "loss_report");
        let counts = reported.chain(&["user", "query"]).map(|kind| (*kind, 0)).collect();
        Self {
            recent: Latest::new(EVENTS_MAX),
            last: 0,
            counts,
            suspected_by: BTreeMap::new(),
            has_joined: false,
        }
    }
}

impl Journal {
    /// Starts recording the reports of a feed.
    pub(crate) fn start(reports: Arc<Queue<Report>>, clock: Clock) -> Self {
        let journal = Self(Arc::default());
        let writer = journal.clone();
        tasks::spawn(async move {
            while let Some(received) = reports.next().await {
                if let Received::Item(report) = received {
                    writer.read().add(&report, clock);
                }
            }
        })
        .detach();
        journal
    }

    pub(crate) fn read(&self) -> MutexGuard<'_, Events> {
        self.0.lock()
    }
}

impl Events {
    fn add(&mut self, report: &Report, clock: Clock) {
        let (kind, fields) = match report {
            Report::Membership(membership) => {
                self.handle_fact(&membership.fact);
                (membership.fact.kind(), json::fact(&membership.fact))
            }
            Report::Event(event) => ("user", message("user", &event.name, &event.payload)),
            Report::Query(query) => ("query", message("query", &query.name, &query.payload)),
            Report::Log(_) => return,
        };
        let count = self.counts.entry(kind).or_default();
        *count = count.saturating_add(1);
        if kind == "join_failed" {
            // Keeps only the last failure for each seed, because repeated failures would displace all other events.
            let is_same = |event: &Value| event["event"] == "join_failed" && event["seed"] == fields["seed"];
            self.recent.all.retain(|(_, event)| !is_same(event));
        }
        self.last += 1;
        let mut event = json::stamp(today(), clock.now());
        event.extend(fields);
        self.recent.push((self.last, Value::Object(event)));
    }

    fn handle_fact(&mut self, fact: &Fact) {
        match fact {
            Fact::Suspected { member, by: Some(by) } => {
                self.suspected_by.insert(member.name.to_string(), by.to_string());
            }
            Fact::Suspected { member, by: None }
            | Fact::Refuted { member }
            | Fact::Restarted { member }
            | Fact::Failed { member, .. }
            | Fact::Left { member } => drop(self.suspected_by.remove(member.name.as_str())),
            Fact::Lagged { .. } => self.suspected_by.clear(),
            Fact::HasJoined { .. } => self.has_joined = true,
            _ => {}
        }
    }

    /// Returns the events after a sequence number, and the number of the last event.
    pub(crate) fn after(&self, number: u64) -> (Vec<Value>, u64) {
        let later = self.recent.all.iter().filter(|(at, _)| *at > number);
        (later.map(|(_, event)| event.clone()).collect(), self.last)
    }
}

/// Describes an event or query, with the start of its payload if that is text.
fn message(kind: &str, name: &str, payload: &[u8]) -> Object {
    let text = str::from_utf8(payload).ok().map(|text| match text.char_indices().nth(TEXT_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    });
    json::object(json!({"event": kind, "name": name, "bytes": payload.len(), "payload": text}))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;
    use std::time::Duration;

    use swim_core::JoinFailure;

    use super::*;
    use crate::reports::Membership;

    #[test]
    fn repeated_failures_to_join_do_not_displace_other_events() {
        let (mut events, clock) = (Events::default(), Clock::start());
        let mut add = |fact| events.add(&Report::Membership(Membership { fact, member: None }), clock);
        add(Fact::HasLeft);
        for port in [1, 2].into_iter().cycle().take(3 * EVENTS_MAX) {
            let seed = SocketAddr::from(([127, 0, 0, 1], port)).into();
            let retry_in = Some(Duration::from_secs(5));
            add(Fact::JoinFailed { seed, reason: JoinFailure::Unreachable, retry_in });
        }
        let (recent, last) = events.after(0);
        assert_eq!((recent.len(), last), (3, 1 + 3 * EVENTS_MAX as u64), "{recent:?}");
        assert_eq!(events.counts["join_failed"], 3 * EVENTS_MAX as u64);
    }
}
