//! One run of the agent: its parts, connected as `swim run` connects them, and scripts in place of its handlers.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use serf_rpc::Change;
use smol::future::{block_on, poll_once};
use swim_core::{Addr, ClusterId, Event, Instant, Local, Node};
use swim_driver::internal::StateFile;
use swim_talk::Talk;
use swim_trace::InitialState;

use super::Pace;
use crate::adapter::NodeAccess;
use crate::clock::Clock;
use crate::config::{Rule, Settings, keyring};
use crate::departures::Departures;
use crate::handlers::{member_line, merge_updates};
use crate::overrides::Overrides;
use crate::problem::Problem;
use crate::registers::ServiceStatus;
use crate::reports::members::MemberReports;
use crate::reports::messages::UserEvent;
use crate::reports::output::Output;
use crate::reports::{Feed, Membership, Report};
use crate::run::reload;
use crate::run::start::{RestoredNode, validate};
use crate::run::status::TroubleEvents;
use crate::serf_events::{Coalescer, SerfEvent};
use crate::simulation::epoch_at;
use crate::sync::{Hub, Queue, Received};
use crate::trouble::{Evidence, Trouble, diagnose};

/// Run time of a slow script. Several events arrive meanwhile.
const SLOW: Duration = Duration::from_secs(4);

/// A node that the simulator has lent.
pub(super) struct Lent<'a> {
    pub(super) talk: RefCell<&'a mut Talk>,
    pub(super) now: Instant,
}

impl NodeAccess for Lent<'_> {
    fn now(&self) -> Instant {
        self.now
    }

    fn with<R>(&self, call: impl FnOnce(&mut Talk, Instant) -> R) -> R {
        call(&mut self.talk.borrow_mut(), self.now)
    }

    fn with_node<R>(&self, call: impl FnOnce(&Node) -> R) -> R {
        call(self.talk.borrow().node())
    }

    /// Each stop saves the state, as a second has passed since the last step.
    fn save_state(&self) {}
}

pub(super) struct Process {
    /// Those of the start, or of the last reload.
    pub(super) settings: Settings,
    pub(super) state: StateFile,
    pub(super) overrides: Overrides,
    pub(super) departures: Departures,
    /// The current troubles, with symptoms.
    pub(super) troubles: Vec<Trouble>,
    pub(super) script: Script,
    /// Runs at once, whatever the pace of the other scripts.
    pub(super) quick_script: Script,
    pub(super) alert_script: Script,
    /// Number of reports that were lost on their way to the coalescer.
    pub(super) lost_reports: u64,
    feed: Feed,
    reports: Arc<Queue<Report>>,
    members: MemberReports,
    evidence: Evidence,
    trouble_events: TroubleEvents,
    coalescer: Coalescer,
    events: Hub<SerfEvent>,
}

impl Process {
    pub(super) fn start(
        settings: Settings,
        addr: &Addr,
        seed: [u8; 32],
        now: Instant,
    ) -> Result<(Self, Talk), Problem> {
        static OUTPUT: LazyLock<Output> =
            LazyLock::new(|| Output::new(false, Clock::start()).expect("a thread"));
        let (name, _, keyring) = validate(&settings)?;
        let cluster = ClusterId::from_name(&settings.cluster);
        let local = Local { cluster, name, addr: addr.clone(), epoch: epoch_at(now) };
        let config = settings.protocol.clone();
        let initial = InitialState { config, local, keyring, seed, now, snapshot: None };
        let RestoredNode { node, state, overrides, .. } =
            RestoredNode::open(&settings, initial, addr, &OUTPUT)?;
        let (feed, events) = (Feed::default(), Hub::default());
        let process = Self {
            settings,
            state: state.expect("each host has a state file"),
            overrides,
            departures: Departures::default(),
            troubles: Vec::new(),
            script: Script::new(&events, "*,member-banned"),
            quick_script: Script::new(&events, "*,member-banned"),
            alert_script: Script::new(&events, "trouble:failed"),
            lost_reports: 0,
            reports: feed.subscribe(),
            feed,
            members: MemberReports::default(),
            evidence: Evidence::default(),
            trouble_events: TroubleEvents::default(),
            coalescer: Coalescer::default(),
            events,
        };
        Ok((process, node))
    }

    pub(super) fn reload(&mut self, node: &Lent<'_>, settings: Settings) -> Result<(), Problem> {
        reload::check(&self.settings, &settings)?;
        reload::apply(node, &self.overrides, &settings, keyring(&settings, node.now)?)?;
        self.settings = settings;
        Ok(())
    }

    /// Publishes the result of each check, as their threads do in each interval.
    pub(super) fn run_checks(&self, node: &Lent<'_>, is_healthy: bool) {
        for service in &self.settings.services {
            let status = ServiceStatus { port: service.port, failing: (!is_healthy).then(|| "down".into()) };
            self.overrides.tags.set_result(node, &service.tag(), &status.to_string()).expect("room");
        }
    }

    pub(super) fn handle_event(&mut self, node: &Lent<'_>, event: &Event) {
        let reports = self.members.handle_event(node, &self.departures, event);
        node.with_node(|known| self.evidence.handle_fact(node.now, known, &event.fact));
        for report in reports {
            self.report(report);
        }
    }

    pub(super) fn report(&self, report: Membership) {
        self.feed.publish(Report::Membership(report));
    }

    pub(super) fn receive(&self, event: UserEvent) {
        self.feed.publish(Report::Event(event));
    }

    /// Passes the waiting reports to the coalescer. Its task may run only after a whole burst.
    fn coalesce(&mut self, now: Instant, node: &Node) {
        while let Some(Some(received)) = block_on(poll_once(self.reports.next())) {
            match received {
                Received::Item(report) => {
                    let events = self.coalescer.add(&report, now.since(Instant::ZERO));
                    self.publish(now, node, events);
                }
                Received::Missed(count) => self.lost_reports += count,
            }
        }
        let due = self.coalescer.take_due(now.since(Instant::ZERO));
        self.publish(now, node, due);
    }

    fn publish(&mut self, now: Instant, node: &Node, events: Vec<SerfEvent>) {
        for event in events {
            self.events.publish(&Arc::new(event));
            self.quick_script.run(now, node, Pace::Quick);
        }
    }

    pub(super) fn watch_troubles(&mut self, now: Instant, node: &Node, bound: &Addr) {
        let observation = self.evidence.observe(now, node, bound, &self.departures);
        self.troubles = diagnose(&self.evidence, &observation);
        for event in self.trouble_events.update(now, self.troubles.clone(), |_, _| {}) {
            self.events.publish(&Arc::new(event));
        }
    }

    pub(super) fn run_scripts(&mut self, now: Instant, node: &Node, pace: Pace) {
        self.coalesce(now, node);
        self.script.run(now, node, pace);
        self.alert_script.run(now, node, pace);
    }

    /// Whether events wait for the end of their burst.
    pub(super) fn has_burst(&self) -> bool {
        self.coalescer.due().is_some()
    }
}

/// A handler that keeps tables from its input alone.
pub(super) struct Script {
    queue: Arc<Queue<SerfEvent>>,
    busy_until: Instant,
    /// The tags of each member.
    pub(super) members: BTreeMap<String, String>,
    /// The members with a trouble.
    pub(super) alerts: BTreeSet<String>,
    /// The events in their order, on which a failover depends. Updates that follow each other count as one.
    pub(super) history: Vec<(Change, BTreeSet<String>)>,
    pub(super) user_events: Vec<UserEvent>,
}

impl Script {
    fn new(events: &Hub<SerfEvent>, wanted: &str) -> Self {
        let rule: Rule = format!("{wanted}=script").parse().expect("a rule");
        let queue = events.subscribe(usize::MAX, None, move |event| rule.matches(event));
        Self {
            queue,
            busy_until: Instant::ZERO,
            members: BTreeMap::new(),
            alerts: BTreeSet::new(),
            history: Vec::new(),
            user_events: Vec::new(),
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.with_waiting(|waiting| waiting.is_empty())
    }

    fn run(&mut self, now: Instant, node: &Node, pace: Pace) {
        while !self.is_idle() && (pace == Pace::Quick || pace == Pace::Slow && self.busy_until <= now) {
            let Some(Some(Received::Item(event))) = block_on(poll_once(self.queue.next())) else {
                panic!("the queue has an event");
            };
            let event = self.queue.with_waiting(|waiting| merge_updates(event, waiting));
            self.read(&event, node);
            self.busy_until = now + SLOW;
        }
    }

    fn read(&mut self, event: &SerfEvent, node: &Node) {
        match event {
            SerfEvent::Trouble { trouble, begins, .. } => {
                self.alerts.remove(&trouble.member);
                self.alerts.extend(begins.then(|| trouble.member.clone()));
            }
            SerfEvent::Members { change, members } => {
                for member in members {
                    let (name, line) = (member.peer.name.to_string(), member_line(*change, member, node));
                    let tags = line.trim_end_matches('\n').split('\t').nth(3).expect("four columns");
                    match change {
                        Change::Join | Change::Update => self.members.insert(name, tags.into()),
                        // Few scripts handle it, so a failure or a leave has to come first.
                        Change::Reap => None,
                        _ => self.members.remove(&name),
                    };
                }
                let names = members.iter().map(|member| member.peer.name.to_string());
                match self.history.last_mut() {
                    Some((Change::Update, known)) if *change == Change::Update => known.extend(names),
                    _ => self.history.push((*change, names.collect())),
                }
            }
            SerfEvent::User(event) => self.user_events.push(event.clone()),
            _ => {}
        }
    }
}
