//! Observes what the faults of a run do. This file is compiled with each release and with the present code, so it uses only
//! what all of them offer.
//!
//! An observation has a line for each change that does not depend on the protocol, such as `1500 n2: down`, with its time in
//! milliseconds. Faults that act by chance have totals, such as `total copies 17`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::rc::Rc;
use std::time::Duration;

use sim::swarm::{self, Fault, Strike};
use sim::{Arrival, Broken, Call, Checker, NodeId, Notice, Step};
use swim_core::{Instant, Machine, Node, State};

/// Rule with which the observer ends a run.
pub(crate) const OBSERVED: &str = "observed";
/// Subject of the line from which on all changes depend on the protocol.
pub(crate) const UNCERTAIN: &str = "uncertain";
/// Maximum time that is observed. Few runs are longer, and those would take most of the time.
pub(crate) const LONGEST: Duration = Duration::from_secs(120);
/// Time between the leave of a node and the end of its process, unless its host is too slow.
const EXIT: Duration = Duration::from_secs(4);
/// Maximum time for which a leave waits until another member has the recent writes.
const HANDOFF: Duration = Duration::from_secs(5);

/// Records a run from the first command that a node receives. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Observer(pub(crate) Rc<RefCell<Observation>>);

#[derive(Default)]
pub(crate) struct Observation {
    nodes: u32,
    pub(crate) begin: Option<Instant>,
    pub(crate) duration: Duration,
    /// From this time on partitions depend on the protocol: `clog` shares its random numbers with late timers.
    pub(crate) random_cuts: Option<Duration>,
    /// States of each subject by time.
    changes: BTreeMap<String, BTreeMap<Duration, String>>,
    starts: BTreeMap<NodeId, u32>,
    leaves: Vec<(NodeId, Duration)>,
    last_commands: BTreeMap<NodeId, Instant>,
    pub(crate) totals: BTreeMap<&'static str, u64>,
}

/// Runs a plan until its faults are over. Returns the observation, and a violation of a law.
pub(crate) fn plan(plan: &swarm::Plan) -> (String, Option<String>) {
    let observer = Observer::new(plan.nodes, Duration::from_millis(plan.chaos_ms));
    let is_late = |strike: &&Strike| matches!(strike.fault, Fault::Late { .. } | Fault::Batch { .. });
    let mut late = plan.strikes.iter().skip_while(|strike| !is_late(strike));
    let clog = late.find(|strike| matches!(strike.fault, Fault::Clog { .. }));
    observer.0.borrow_mut().random_cuts = clog.map(|strike| Duration::from_millis(strike.at_ms));

    // The time that nodes need to meet depends on the protocol, so a command marks the beginning of the faults.
    let mut plan = plan.clone();
    plan.strikes.insert(0, Strike { at_ms: 0, fault: Fault::Set { node: 0, key: "begin".into(), bytes: 1 } });
    let failure = swarm::run(&plan, vec![Box::new(observer.clone())]).failure;
    let failure = failure.filter(|failure| failure.violation.rule != OBSERVED);
    (observer.text(), failure.map(|failure| failure.explanation))
}

/// Whether a node crashes before a partition, which stands for a bug while plans are shrunk.
pub(crate) fn has_bug(plan: &swarm::Plan) -> bool {
    let mut faults = plan.strikes.iter().map(|strike| &strike.fault);
    faults.any(|fault| matches!(fault, Fault::Crash { node: 1.. }))
        && faults.any(|fault| matches!(fault, Fault::Partition { .. } | Fault::Oneway { .. }))
}

impl Observer {
    pub(crate) fn new(nodes: u32, duration: Duration) -> Self {
        let observation = Observation { nodes, duration: duration.min(LONGEST), ..Observation::default() };
        Self(Rc::new(RefCell::new(observation)))
    }

    /// Returns the lines of the observation, sorted by subject and time.
    pub(crate) fn text(&self) -> String {
        let observation = &mut *self.0.borrow_mut();
        for (node, at) in std::mem::take(&mut observation.leaves) {
            let states = &observation.changes[&node.to_string()];
            if states.range(at..=at + EXIT).all(|(_, state)| state == "leaves") {
                observation.changes.entry(UNCERTAIN.into()).or_default().insert(at + EXIT, "exit".into());
            }
        }
        let mut text = String::new();
        for (subject, states) in &observation.changes {
            let random = observation.random_cuts.filter(|_| subject == "cuts");
            let end = random.map_or(observation.duration, |random| random.min(observation.duration));
            let mut last = None;
            for (at, state) in states.range(..end) {
                if last.replace(state) != Some(state) {
                    let _ = writeln!(text, "{} {subject}: {state}", at.as_millis());
                }
            }
        }
        for (name, total) in &observation.totals {
            let _ = writeln!(text, "total {name} {total}");
        }
        text
    }
}

impl Observation {
    /// Returns the time since the beginning, which is zero before it.
    fn time(&self, now: Instant) -> Duration {
        self.begin.map_or(Duration::ZERO, |begin| now.since(begin))
    }

    fn set(&mut self, now: Instant, subject: &str, state: String) {
        let at = self.time(now);
        self.changes.entry(subject.into()).or_default().insert(at, state);
    }

    /// Records that the run shows a symptom. How often it does depends on the protocol.
    fn symptom(&mut self, name: &'static str, occurs: bool) {
        if occurs && self.begin.is_some() {
            self.totals.insert(name, 1);
        }
    }

    /// Records a call of any machine, and ends the run after the duration.
    pub(crate) fn call<M: Machine>(&mut self, step: &Step<'_, M>) -> Result<(), Broken> {
        if self.begin.is_some() && self.time(step.now) >= self.duration {
            return Err(Broken { rule: OBSERVED, text: String::new() });
        }
        match step.call {
            Call::Command => _ = self.begin.get_or_insert(step.now),
            Call::Start if step.node.0 < self.nodes => {
                let starts = self.starts.entry(step.node).or_default();
                *starts += 1;
                let state = format!("start {starts}");
                self.set(step.now, &step.node.to_string(), state);
            }
            Call::Datagram { from, .. } => self.symptom("strangers", step.machines.at(from).is_none()),
            Call::Stream { arrival, .. } => {
                self.symptom("broken-streams", matches!(arrival, Arrival::Failed));
            }
            _ => {}
        }
        Ok(())
    }

    pub(crate) fn network(&mut self, now: Instant, notice: &Notice<'_>) {
        match notice {
            Notice::Network(network) => {
                let mut cuts = Vec::new();
                for from in 0..self.nodes {
                    for to in (0..self.nodes).filter(|to| network.is_cut(NodeId(from), NodeId(*to))) {
                        cuts.push(format!("{from}>{to}"));
                    }
                }
                self.set(now, "cuts", cuts.join(" "));
            }
            Notice::Datagram { delays: [first, copy], .. } => {
                self.symptom("losses", first.is_none());
                self.symptom("delays", first.is_some_and(|delay| delay > Duration::from_millis(1_200)));
                self.symptom("copies", copy.is_some());
            }
            Notice::Crashed(_) => {}
        }
    }

    /// Records what commands and starts can change in a node.
    fn node(&mut self, now: Instant, id: NodeId, node: &Node) {
        let local = node.local();
        let address = local.addr().to_string();
        self.set(
            now,
            &format!("{id} address"),
            format!("{address:.24}, name of {}", local.name().as_str().len()),
        );

        let mut keys: Vec<_> = node.keyring().keys().map(|key| format!("{:?}", key.suite())).collect();
        keys.dedup();
        self.set(now, &format!("{id} keys"), keys.join(" "));

        let registers: Vec<_> =
            local.registers().map(|(key, value)| format!("{key}={}", value.len())).collect();
        self.set(now, &format!("{id} registers"), registers.join(" "));

        let it = node.config();
        let small = [
            it.indirect_probes,
            it.suspicion_multiplier,
            it.suspicion_max_multiplier,
            it.health_max,
            it.gossip_fanout,
            it.retransmit_multiplier,
            it.streams_per_source,
        ];
        let large = [it.datagram_limit.into(), it.newcomers_per_minute, it.max_events, it.max_members];
        let times = [
            it.probe_interval,
            it.probe_timeout,
            it.gossip_interval,
            it.gossip_to_dead,
            it.heal_interval,
            it.stream_timeout,
            it.tombstone,
            it.leave_timeout,
        ];
        self.set(now, &format!("{id} settings"), format!("{small:?} {large:?} {times:?}"));
    }
}

impl Checker<Node> for Observer {
    fn check(&mut self, step: &Step<'_, Node>) -> Result<(), Broken> {
        let observation = &mut *self.0.borrow_mut();
        observation.call(step)?;
        let (now, id, local) = (step.now, step.node, step.machine.local());
        if local.name().as_str().starts_with("foreign") {
            observation.symptom("foreigners", true);
            return Ok(());
        }
        if local.name().as_str()[1..].parse() != Ok(id.0) {
            // The protocol decides which of two nodes keeps their name.
            observation.set(now, UNCERTAIN, "copy".into());
            return Ok(());
        }
        if matches!(step.call, Call::Start | Call::Command) {
            observation.node(now, id, step.machine);
        }
        if matches!(step.call, Call::Command) {
            observation.last_commands.insert(id, now);
        }
        let states = observation.changes.get(&id.to_string()).and_then(|states| states.values().last());
        if local.state() != State::Alive && states.is_none_or(|state| state != "leaves") {
            if matches!(step.call, Call::Command) {
                observation.set(now, &id.to_string(), "leaves".into());
                observation.leaves.push((id, observation.time(now)));
            } else {
                // Or a leave that has waited for its handoff, which shows nothing at the time of its command.
                let command = observation.last_commands.get(&id).filter(|&&at| now.since(at) <= HANDOFF);
                observation.set(command.copied().unwrap_or(now), UNCERTAIN, "eviction".into());
            }
        }
        observation.symptom("deaf-applications", !step.listening);
        let minute = Duration::from_secs(60);
        observation.symptom("fast-clocks", step.timeout.is_some_and(|timeout| timeout > now + minute));
        observation.symptom("slow-hosts", step.timeout.is_some_and(|timeout| timeout < now));
        observation.symptom("attackers", step.machine.members().len() > observation.nodes as usize);
        Ok(())
    }

    fn notice(&mut self, now: Instant, notice: &Notice<'_>) {
        let observation = &mut *self.0.borrow_mut();
        observation.network(now, notice);
        if let Notice::Crashed(node) = notice
            && observation.starts.contains_key(node)
        {
            observation.set(now, &node.to_string(), "down".into());
        }
    }
}
