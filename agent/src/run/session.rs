//! Reports each event of the node: as a line of output, to subscribers, and to the list of troubles.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::thread;
use std::time::Duration;

use serde_json::json;
use serf_rpc::LogLevel;
use smol::channel;
use smol::future::{FutureExt, block_on};
use swim_core::{Addr, Event, Fact, JoinFailure, Key, Mode, Name, Node, ZONE, read_zone};

use crate::adapter::{Events, Handle, has_route, own_name};
use crate::config::{Settings, describe, word};
use crate::credentials::inform_unless_encrypting;
use crate::json::{self, Object};
use crate::losses::Loss;
use crate::mismatch::{Counters, Mismatch, is_serf_agent};
use crate::problem::Problem;
use crate::reports::members::MemberReports;
use crate::reports::output::{FirstLine, Output};
use crate::reports::{Feed, Report};
use crate::run::hidden::HiddenLines;
use crate::run::lines::{self, LineSender};
use crate::run::start::explain_ban;
use crate::tasks::thread_error;
use crate::text::{self, Label, Line, printable, readable};
use crate::trouble::{TroubleKind, Troubles};

pub(crate) struct Session<'a> {
    settings: &'a Settings,
    name: Name,
    output: Output,
    handle: Handle,
    feed: Feed,
    troubles: Troubles,
    hidden: HiddenLines,
    members: MemberReports,
    eviction: Option<Eviction>,
    join_failures: JoinFailures,
    zones: Spellings,
    names: Spellings,
    counters: Counters,
    /// Last known reason why the response of a seed could not be read.
    mismatch: Option<Mismatch>,
}

/// Reason why the node ended without a request to leave.
enum Eviction {
    /// The node at this address keeps the name.
    NameConflict(Addr),
    /// An operator has banned this node.
    Banned,
}

impl<'a> Session<'a> {
    pub(crate) fn new(
        settings: &'a Settings,
        output: Output,
        handle: Handle,
        feed: Feed,
        troubles: Troubles,
        hidden: HiddenLines,
    ) -> Self {
        let name = own_name(&handle);
        Self {
            settings,
            name,
            output,
            handle,
            feed,
            troubles,
            hidden,
            members: MemberReports::default(),
            eviction: None,
            join_failures: JoinFailures::default(),
            zones: Spellings::default(),
            names: Spellings::default(),
            counters: Counters::default(),
            mismatch: None,
        }
    }

    /// Returns the first line, from which scripts read the port.
    fn describe_listening(&self) -> (Line, Object) {
        let (addr, cluster) = (self.handle.local_addr(), &self.settings.cluster);
        let (seal, mode) = self.handle.with_node(|node| (describe(node.keyring()), node.keyring().mode()));
        let sealed = matches!(mode, Some(Mode::Strict | Mode::AcceptPlain { .. }));
        let preset = word(&self.settings.preset);
        let advertised = self.handle.with_node(|node| node.local().addr());
        let suffix = match (advertised == *addr, &self.settings.advertise) {
            (true, _) => String::new(),
            (false, Some(_)) => format!(", advertised as {advertised}"),
            (false, None) => format!(", advertised as {advertised} (change it with --advertise)"),
        };
        let detail = format!(
            "{:<21}  cluster {}, {seal}, preset {preset}{suffix}",
            addr.to_string(),
            printable(cluster)
        );
        let line = Line::new(Label::plain("listening"), text::show(&self.name), detail);
        let object = json!({
            "event": "listening",
            "name": self.name.as_str(),
            "addr": addr.to_string(),
            "cluster": cluster,
            "sealed": sealed,
            "preset": preset,
            "advertised": advertised.to_string(),
        });
        (line, json::object(object))
    }

    /// Reports events until the node has ended. Fails if nothing reads the output, or if the node did not end by
    /// request.
    pub(crate) fn run(&mut self, mut events: Events, first: FirstLine<'_>) -> Result<(), Problem> {
        let (line, object) = self.describe_listening();
        let (output, handle) = (self.output.clone(), self.handle.clone());
        let (lines, printer) = lines::queue();
        let (is_printing, printing_ended) = channel::bounded::<Infallible>(1);
        thread::scope(|scope| {
            let session = &mut *self;
            // In its own thread, because each write to the output may block.
            let report = move || {
                let output_closed = async || printing_ended.recv().await.ok().map(|never| match never {});
                while let Some(event) = block_on(output_closed().or(events.next())) {
                    session.handle_event(&event, &lines);
                }
            };
            let reporter = thread::Builder::new().name("swim-events".into()).spawn_scoped(scope, report);
            reporter.map_err(|error| thread_error(&error))?;
            let _is_printing = is_printing;
            first.print(&line, || object)?;
            if let Some(suite) = handle.with_node(|node| node.keyring().keys().next().map(Key::suite)) {
                inform_unless_encrypting(suite);
            }
            printer.run(&output, &handle)
        })?;
        self.finish()
    }

    fn handle_event(&mut self, event: &Event, lines: &LineSender) {
        tracing::debug!(version = event.version, fact = ?event.fact, "event");
        let reports = self.members.handle_event(&self.handle, self.troubles.departures(), event);
        self.troubles.handle_fact(&event.fact);
        let Some(fact) = &reports.first().map(|report| report.fact.clone()) else { return };
        for report in reports {
            self.feed.publish(Report::Membership(report));
        }
        match fact {
            Fact::NameConflict { addr } => self.eviction = Some(Eviction::NameConflict(addr.clone())),
            Fact::Banned { member } if *member == self.name => self.eviction = Some(Eviction::Banned),
            Fact::Lagged { missed } => Loss::Internal.add(*missed),
            Fact::HasJoined { .. } => {
                self.join_failures = JoinFailures::default();
                self.mismatch = None;
            }
            Fact::Joined { member } => {
                if let Some(other) = self.names.record(member.name.as_str()) {
                    let (name, other) = (text::show(&member.name), printable(&other));
                    tracing::warn!(
                        "the members {name} and {other} have the same name in DNS, which ignores case: rename one of them"
                    );
                }
            }
            Fact::Updated { member, key, value: Some(value) } if **key == *ZONE => {
                if let Some(zone) = read_zone(value)
                    && let Some(other) = self.zones.record(zone)
                {
                    let (member, zone, other) = (text::show(member), printable(zone), printable(&other));
                    tracing::warn!(
                        "{member} is in zone {zone}, others are in {other}: names of zones are case-sensitive, so these \
                         are two zones"
                    );
                }
            }
            _ => {}
        }
        let mismatch = self.find_mismatch(fact);
        if matches!(mismatch, Some(Mismatch::Key | Mismatch::OtherIsPlain | Mismatch::ThisIsPlain)) {
            self.troubles.record(TroubleKind::WrongKey, "");
        }
        if let Fact::JoinFailed { seed, reason, .. } = fact {
            if *reason == JoinFailure::NoIdentity {
                self.troubles.record(TroubleKind::Identity, "");
            } else if *reason == JoinFailure::OtherSuite {
                self.troubles.record(TroubleKind::WrongKey, "");
            }
            let why =
                mismatch.map_or_else(|| text::join_failure(*reason), |mismatch| mismatch.in_words().into());
            self.troubles.record(TroubleKind::Alone, &format!("{seed}: {why}"));
        }
        let confirmations = self.handle.with_node(Node::leave_confirmations);
        let object = || {
            let fields = json::with(json::fact(fact), "members", json!(self.members.roster.len()));
            match fact {
                Fact::JoinFailed { .. } => {
                    let fields = json::with(fields, "cause", json!(mismatch.map(Mismatch::as_str)));
                    json::with(fields, "text", json!(mismatch.map(Mismatch::in_words)))
                }
                Fact::Lagged { .. } => json::with(fields, "roster", json::roster(&self.members.roster)),
                Fact::HasLeft => json::with(fields, "confirmations", json!(confirmations)),
                _ => fields,
            }
        };
        let line = match fact {
            Fact::JoinFailed { seed, retry_in, .. } => {
                let line = mismatch.map(|mismatch| {
                    let text = text::join_failed(seed, mismatch.in_words(), *retry_in);
                    Line::new(Label::bad("join failed"), "", text)
                });
                self.join_failures.filter(line.unwrap_or_else(|| Line::of(fact)), *retry_in)
            }
            fact if self.hide_behind_trouble(fact) => None,
            fact => Some(self.line(fact, confirmations)),
        };
        if let Some(line) = &line {
            let level = if line.is_alarming() { LogLevel::Warn } else { LogLevel::Info };
            self.feed.log_line(level, line.in_words());
        }
        if let Some(text) = self.output.format(line, object) {
            let is_last = *fact == Fact::HasLeft || self.eviction.is_some();
            lines.send(text, (!is_last).then(|| self.handle.with_node(|node| node.config().max_events)));
        }
    }

    /// Finds out why a join failed, as far as counters or another protocol at that address reveal it.
    fn find_mismatch(&mut self, fact: &Fact) -> Option<Mismatch> {
        let Fact::JoinFailed { seed, reason, .. } = fact else { return None };
        let mut counted = || self.handle.with_node(|node| self.counters.new_cause(node.stats()));
        let serf = || block_on(is_serf_agent(&self.handle, seed)).then_some(Mismatch::Serf);
        match reason {
            // If several seeds respond at once, all responses are counted before the first failure is reported.
            JoinFailure::BadAnswer => {
                self.mismatch = counted().or_else(|| self.mismatch.take());
                self.mismatch
            }
            // A member does not respond to a node whose identity it does not trust.
            JoinFailure::Refused => counted().filter(|found| *found == Mismatch::Operator).or_else(serf),
            JoinFailure::TimedOut => serf(),
            JoinFailure::Unreachable => (!has_route(seed)).then_some(Mismatch::NoRoute),
            _ => None,
        }
    }

    /// Records a fact, and returns whether the line about a zone outage or another trouble replaces its line.
    fn hide_behind_trouble(&self, fact: &Fact) -> bool {
        let is_in_outage = fact.member().is_some_and(|member| self.troubles.is_in_zone_outage(member));
        self.hidden.hides(fact, is_in_outage) || matches!(fact, Fact::DatagramsBlocked { .. })
    }

    fn line(&self, fact: &Fact, leave_confirmations: usize) -> Line {
        let leave_timeout = || readable(self.handle.with_node(|node| node.config().leave_timeout));
        match fact {
            Fact::Left { member } if member.name == self.name => {
                let detail = format!(
                    "announcing it for up to {}; a second Ctrl-C ends the process at once",
                    leave_timeout()
                );
                Line::new(Label::gone("leaving"), text::show(&self.name), detail)
            }
            Fact::HasLeft => {
                let detail = match leave_confirmations {
                    0 if self.members.roster.is_empty() => "there were no other members".into(),
                    0 => format!(
                        "no member confirmed it within {}: others may report a failure instead",
                        leave_timeout()
                    ),
                    count => format!("confirmed by {}", text::count(count, "member")),
                };
                Line::new(Label::gone("left"), text::show(&self.name), detail)
            }
            Fact::Joined { .. } | Fact::Failed { .. } | Fact::Left { .. } | Fact::Lagged { .. } => {
                Line::of(fact).remark(&text::count(self.members.roster.len(), "member"))
            }
            _ => Line::of(fact),
        }
    }

    fn finish(&self) -> Result<(), Problem> {
        let io = self.handle.stats();
        let (stats, has_left) = self.handle.with_node(|node| (node.stats().clone(), node.has_left()));
        let line = Line::new(Label::plain("ended"), "", text::summary(&stats));
        let object = || json::object(json!({"event": "ended", "stats": json::stats(&stats, &io)}));
        self.output.print_last(&line, object)?;
        let name = text::show(&self.name);
        match &self.eviction {
            Some(Eviction::Banned) => Err(self.handle.with_node(explain_ban)),
            Some(Eviction::NameConflict(addr)) => Err(Problem::failed(format!(
                "the node at {addr} already has the name {name}: give this node another name"
            ))),
            None if has_left => Ok(()),
            None => Err(Problem::failed(
                "the node ended before it could announce its leave: other members will report a failure",
            )),
        }
    }
}

/// Limits the lines about failed joins, for many addresses and long outages.
#[derive(Default)]
struct JoinFailures {
    rounds: u32,
    failed_in_round: usize,
}

impl JoinFailures {
    /// Returns the line if it is the first or the last of round 1, 2, 4, 8 and so on. `retry_in` is set for the last
    /// one.
    fn filter(&mut self, line: Line, retry_in: Option<Duration>) -> Option<Line> {
        let is_reported = (self.rounds + 1).is_power_of_two();
        self.failed_in_round += 1;
        if retry_in.is_none() {
            return (is_reported && self.failed_in_round == 1).then_some(line);
        }
        let others = self.failed_in_round - 1;
        *self = Self { rounds: self.rounds.saturating_add(1), failed_in_round: 0 };
        is_reported.then(|| match others {
            0 => line,
            _ => line.remark(&format!("({} failed, too)", text::count(others, "other peer"))),
        })
    }
}

/// Maximum number of names whose spelling is compared.
const SPELLINGS_MAX: usize = 256;

/// Finds names of zones or members that differ only in case and are probably meant to be equal.
#[derive(Default)]
struct Spellings(BTreeMap<String, Spelling>);

enum Spelling {
    First(String),
    /// Two spellings were reported.
    Reported,
}

impl Spellings {
    /// Records a name. Returns the first spelling when a second one appears.
    fn record(&mut self, name: &str) -> Option<String> {
        let (key, is_full) = (name.to_lowercase(), self.0.len() >= SPELLINGS_MAX);
        let Some(known) = self.0.get_mut(&key) else {
            if !is_full {
                self.0.insert(key, Spelling::First(name.into()));
            }
            return None;
        };
        if matches!(known, Spelling::First(first) if first == name) {
            return None;
        }
        match std::mem::replace(known, Spelling::Reported) {
            Spelling::First(first) => Some(first),
            Spelling::Reported => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use super::*;

    #[test]
    fn two_hundred_unreachable_seeds_print_as_few_lines_as_two() {
        let lines = |addrs: u16, rounds: usize| {
            let mut failures = JoinFailures::default();
            let attempts = (0..rounds).flat_map(|_| 1..=addrs);
            let printed = attempts.filter_map(|port| {
                let retry_in = (port == addrs).then_some(Duration::from_secs(5));
                let seed = SocketAddr::from(([127, 0, 0, 1], port)).into();
                let reason = JoinFailure::Unreachable;
                failures.filter(Line::of(&Fact::JoinFailed { seed, reason, retry_in }), retry_in)
            });
            printed.count()
        };
        assert_eq!((lines(1, 1), lines(1, 30), lines(2, 30), lines(200, 30)), (1, 5, 10, 10));
    }

    #[test]
    fn two_spellings_of_a_zone_are_reported_once() {
        let mut spellings = Spellings::default();
        let reported = ["eu-1", "us-1", "eu-1", "EU-1", "Eu-1", "eu-1"].map(|zone| spellings.record(zone));
        assert_eq!(reported, [None, None, None, Some("eu-1".into()), None, None]);
        for number in 0..2 * SPELLINGS_MAX {
            assert_eq!(spellings.record(&format!("zone-{number}")), None);
        }
        assert_eq!(spellings.0.len(), SPELLINGS_MAX);
    }
}
