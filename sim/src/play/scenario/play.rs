//! Runs a scenario, line by line.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::rc::Rc;
use std::time::Duration;

use swim_core::{Config, Event, Instant, Name, Node, State};

use super::announce::Announcer;
use super::command::{Act, Command, Repetition, START, Wait};
use super::format::NodeSet;
use super::parse::{Line, Scenario};
use super::settings::{Settings, Setup};
use super::verbs::{AttackFault, FOR_EVER, Fault, NetworkFault};
use super::{expect, messages, report};
use crate::laws::messages::{Exemption, Judgements, MessageJudge, Scope, Tallies};
use crate::laws::theft::{Guard, Theft};
use crate::world::attack::Attack;
use crate::world::population::Population;
use crate::world::program::{Program, ProgramConfig, Voters};
use crate::world::{NewAddress, Participant, ProgramCommand, Startup, World, exit};
use crate::{Checker, Happened, Kernel, Link, NodeId, Rng, Seed, TraceHash, Traffic, Violation};

/// Events of larger clusters need too much memory.
const EVENTS_MAX: u32 = 64;
/// How often a member lies.
const LIE_INTERVAL: Duration = Duration::from_millis(20);

/// A line of the transcript.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Told<'a> {
    /// A comment, or an empty line.
    Prose(&'a str),
    /// A command that begins.
    Command {
        /// Time of the cluster.
        at: Instant,
        /// Number of the line in the scenario, from 1.
        line: usize,
        /// The command.
        text: &'a str,
    },
    /// The output of the command, without indentation.
    Output(&'a str),
    /// The reason of a failure, which ends the run.
    Failure(&'a str),
}

/// The outcome of [`Scenario::play`].
#[derive(Clone, Debug)]
pub struct Ending {
    /// The failure, for people: an expectation that was not met, or a violated law.
    pub failure: Option<String>,
    /// The violated law, with the node and the time. An expectation that was not met violates the rule `expectation`.
    pub violation: Option<Violation>,
    /// Simulated time.
    pub simulated: Duration,
    /// Number of calls of machines.
    pub calls: u64,
    /// Number of datagrams.
    pub datagrams: u64,
    /// Hash of the whole run.
    pub hash: TraceHash,
}

impl Scenario {
    /// Runs the scenario, and checks all laws at every call. `seed` decides what the scenario leaves open. `nodes` see every
    /// call of a plain node, or `programs` if members [exchange messages](Self::has_messages).
    #[must_use]
    pub fn run(
        &self,
        seed: u64,
        nodes: Vec<Box<dyn Checker<Node>>>,
        programs: Vec<Box<dyn Checker<Program>>>,
        print: &mut dyn FnMut(Told<'_>),
    ) -> Outcome {
        if self.has_messages() {
            return self.run_programs(seed, programs, print);
        }
        self.run_on(
            Stage::new(seed, &self.settings, &Rc::default(), Announcer::default(), nodes),
            None,
            print,
        )
    }

    fn run_programs(
        &self,
        seed: u64,
        mut watchers: Vec<Box<dyn Checker<Program>>>,
        print: &mut dyn FnMut(Told<'_>),
    ) -> Outcome {
        let announcer = Announcer::default();
        let Setup { inboxes, max_direct, store_limits, name_bytes, identities, .. } =
            self.settings.setup.clone();
        let names =
            Population { name_bytes: name_bytes.into(), ..Population::plain("n", Config::lan(), Vec::new()) };
        let mut programs =
            ProgramConfig::new((0..self.nodes()).map(|node| names.name_of(node)), inboxes, max_direct);
        programs.store_limits = store_limits;
        programs.handlers = self.settings.setup.handlers;
        programs.have_stores.set(self.parsed().any(|command| {
            let Some(Act::Perform { commands, .. }) = command.act() else { return false };
            commands.iter().any(|command| matches!(command, ProgramCommand::Store { .. }))
        }));
        let theft = Theft::default();
        if identities {
            watchers.push(Box::new(Guard::new(theft.clone())));
        }
        let judge = MessageJudge::new(announcer.log.clone(), programs.max_direct(), store_limits);
        let tallies = judge.tallies();
        watchers.push(Box::new(judge));
        let mut stage = Stage::new(seed, &self.settings, &Rc::new(programs), announcer, watchers);
        // From the start, because the laws could not account for a message that is under way when the thief appears.
        let is_theft = |fault: &Fault| matches!(fault, Fault::Attack(AttackFault::Steal { .. }));
        stage.has_thief = self.parsed().filter_map(Command::act).any(|act| act.faults().iter().any(is_theft));
        if stage.has_thief {
            stage.announcer.log.begin(Exemption::Theft, Scope::All);
        }
        stage.world.theft = theft;
        stage.world.cluster.network.set_kernel(Kernel::Linux);
        self.run_on(stage, Some(&tallies), print)
    }

    fn run_on(
        &self,
        mut stage: Stage<impl Participant>,
        tallies: Option<&Tallies>,
        print: &mut dyn FnMut(Told<'_>),
    ) -> Outcome {
        let reads_events = self.parsed().any(Command::reads_events);
        stage.world.cluster.keep_events(self.nodes() <= EVENTS_MAX || reads_events);
        let explanation = self.lines.iter().find_map(|line| line.play(&mut stage, print).err());
        let World { cluster, marks, faults, .. } = &stage.world;
        Outcome {
            violation: cluster.violation().cloned(),
            explanation,
            calls: cluster.calls(),
            datagrams: cluster.network.traffic().sent,
            faults: *faults,
            simulated: cluster.now().since(Instant::ZERO),
            hash: cluster.trace_hash(),
            marks: marks.hit(),
            judgements: tallies.map(Tallies::judgements).unwrap_or_default(),
            remaining_fault: stage.timed_faults_end.since(cluster.now()),
        }
    }

    /// Runs the scenario with watchers of plain nodes.
    pub fn play(
        &self,
        seed: u64,
        watchers: Vec<Box<dyn Checker<Node>>>,
        print: &mut dyn FnMut(Told<'_>),
    ) -> Ending {
        self.run(seed, watchers, Vec::new(), print).into()
    }

    /// Runs the scenario with programs that exchange messages, whether it needs them or not.
    pub fn play_messages(
        &self,
        seed: u64,
        watchers: Vec<Box<dyn Checker<Program>>>,
        print: &mut dyn FnMut(Told<'_>),
    ) -> Ending {
        self.run_programs(seed, watchers, print).into()
    }

    /// Returns the transcript, with the output of each command below it, and the outcome.
    #[must_use]
    pub fn transcript(&self, seed: u64) -> (String, Ending) {
        let mut text = String::new();
        let ending = self.play(seed, Vec::new(), &mut |told| {
            text.push_str(&told.to_string());
            text.push('\n');
        });
        (text, ending)
    }
}

impl From<Outcome> for Ending {
    fn from(outcome: Outcome) -> Self {
        let Outcome { violation, explanation: failure, calls, datagrams, simulated, hash, .. } = outcome;
        Self { failure, violation, simulated, calls, datagrams, hash }
    }
}

impl Line {
    fn play(
        &self,
        stage: &mut Stage<impl Participant>,
        print: &mut dyn FnMut(Told<'_>),
    ) -> Result<(), String> {
        let (number, text, command) = match self {
            Self::Prose(text) => {
                print(Told::Prose(text));
                return Ok(());
            }
            Self::Command { number, text, command } => (*number, text, command),
        };
        print(Told::Command { at: stage.now(), line: number, text });
        let executed = catch_unwind(AssertUnwindSafe(|| execute(stage, command)));
        if !matches!(command, Command::At { .. }) {
            stage.begin = stage.now();
        }
        let output = executed.unwrap_or_else(|panic| {
            stage.world.cluster.fail_by_panic(&*panic);
            Err("a panic".into())
        });
        // A violated law explains more than the command that failed.
        let explanation = stage.world.cluster.explain();
        if let Err(failure) = &output {
            stage.world.cluster.fail("expectation", NodeId(0), failure.clone());
        }
        let output = explanation.map_or(output, Err).inspect_err(|failure| print(Told::Failure(failure)))?;
        output.iter().for_each(|line| print(Told::Output(line)));
        Ok(())
    }
}

fn execute(stage: &mut Stage<impl Participant>, command: &Command) -> Result<Vec<String>, String> {
    match command {
        Command::Cluster(nodes) => stage.start_cluster(*nodes),
        Command::Wait(Wait::For(time)) => stage.world.cluster.run_for(*time),
        Command::Wait(Wait::Until(time)) => {
            let now = stage.now();
            let left = time.checked_sub(now.since(Instant::ZERO));
            stage.world.cluster.run_for(left.ok_or_else(|| format!("that is past: it is {now}"))?);
        }
        Command::Act(act) => {
            stage.world.steady.set(None);
            let changed = change(stage, act);
            stage.world.steady.set(Some(stage.now()));
            changed?;
        }
        Command::At { after, act } => {
            // The laws must not mistake the pauses between these commands for a steady cluster.
            stage.world.steady.set(None);
            let at = stage.begin + *after;
            stage.world.cluster.run_for(at.since(stage.now()));
            if stage.world.cluster.violation().is_none() {
                try_change(stage, act);
            }
        }
        Command::Expect { condition, timing } => {
            return expect::expect(stage, condition, *timing).map(|output| vec![output]);
        }
        Command::Ask(query) => return Ok(report::report(stage, query)),
    }
    Ok(Vec::new())
}

/// Does as much of the act as is possible.
fn try_change(stage: &mut Stage<impl Participant>, act: &Act) {
    if let Act::Faults(faults) | Act::OneByOne { faults, every: Duration::ZERO } = act {
        stage.announce(act);
        for fault in faults {
            let _impossible = fault.apply(&mut stage.world);
        }
    } else {
        let _impossible = change(stage, act);
    }
}

fn change<M: Participant>(stage: &mut Stage<M>, act: &Act) -> Result<(), String> {
    stage.announce(act);
    match act {
        Act::Faults(faults) => faults.iter().try_for_each(|fault| fault.apply(&mut stage.world))?,
        Act::OneByOne { faults, every } => {
            for fault in faults {
                fault.apply(&mut stage.world)?;
                stage.world.cluster.run_for(*every);
            }
        }
        Act::Passing { faults, time } => {
            for fault in faults {
                fault.apply(&mut stage.world)?;
                if let Fault::Network(fault) = fault.clone() {
                    stage.world.cluster.at(stage.now() + *time, move |cluster| fault.end(cluster));
                }
            }
        }
        Act::Add { count, unreachable } => stage.add(*count, *unreachable),
        Act::Foreigners(count) => stage.add_foreigners(*count),
        Act::TakeOver(nodes) => {
            let addrs: Vec<_> = nodes.iter().map(|node| stage.foreigners.addr(node.0 as usize)).collect();
            stage.foreigners.seeds.extend(addrs);
            for node in nodes.iter() {
                stage.foreigners.restart(&mut stage.world.cluster, node, &stage.foreigners.seeds);
            }
            stage.ours = stage.ours.without(nodes);
        }
        Act::Flap { groups, every, during } => {
            let end = stage.now() + *during;
            let faults = [NetworkFault::Partition(groups.clone()), NetworkFault::Reconnect].map(Fault::from);
            for fault in faults.iter().cycle() {
                if stage.now() >= end || stage.world.cluster.violation().is_some() {
                    break;
                }
                fault.apply(&mut stage.world)?;
                stage.world.cluster.run_for((*every).min(end.since(stage.now())));
            }
            Fault::from(NetworkFault::Reconnect).apply(&mut stage.world)?;
        }
        Act::Perform { nodes, commands, repetition } => {
            messages::perform(stage, nodes, commands, *repetition);
        }
        Act::LeaveWithJob { nodes, job, down } => messages::leave_with_a_job(stage, nodes, *job, *down)?,
        Act::Launch { nodes, cut_off } => messages::launch(stage, nodes, *cut_off)?,
        Act::Finish { nodes, within } => {
            messages::perform(stage, nodes, &[ProgramCommand::Finish(*within)], Repetition::ONCE);
            nodes.iter().for_each(|node| exit(&mut stage.world.cluster, node));
        }
        Act::Lie { by, during } => {
            // If nothing else is wrong and all nodes know each other's address, no lie may do lasting harm.
            let network = &stage.world.cluster.network;
            let is_whole = !network.has_cuts() && *network.usual_link() == Link::default();
            stage.world.lies.begin(is_whole && expect::agreement(stage).is_ok());
            let (seed, until) = (stage.world.new_seed(), stage.now() + *during);
            let attack = Attack { by: by.clone(), number: 0, seed, every: LIE_INTERVAL, until };
            M::attack(&mut stage.world, &attack)?;
            stage.world.cluster.run_for(*during);
        }
    }
    Ok(())
}

impl std::fmt::Display for Told<'_> {
    /// As in the file of a scenario.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Prose(text) | Self::Command { text, .. } => f.write_str(text),
            Self::Output(line) => write!(f, "    {line}"),
            Self::Failure(text) => {
                f.write_str("    FAILED: ")?;
                f.write_str(&text.trim_end().replace('\n', "\n    "))
            }
        }
    }
}

/// The outcome of a run.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Outcome {
    /// The violated law, with the node and the time. An expectation that was not met violates the rule `expectation`.
    pub violation: Option<Violation>,
    /// The violation for people, with the events before it, in several lines.
    pub explanation: Option<String>,
    /// Number of calls of machines.
    pub calls: u64,
    /// Number of datagrams.
    pub datagrams: u64,
    /// Number of faults.
    pub faults: u64,
    /// Simulated time.
    pub simulated: Duration,
    /// Hash of the whole run.
    pub hash: TraceHash,
    /// Marks that the run reached, of [`Marks::ALL`](crate::laws::Marks::ALL).
    pub marks: BTreeSet<&'static str>,
    /// How often each law of messages has demanded something, and how often it was excused.
    pub judgements: Judgements,
    /// Time for which a fault with a duration would have continued after the last command.
    pub remaining_fault: Duration,
}

/// Children of a run's seed: when nodes start, and what faults leave open.
const STARTS: u64 = 16;
const CHANCE: u64 = 17;
/// Number of the first nodes, through which all others join.
const SEEDS: usize = 3;

/// The cluster of a scenario during the run.
pub(super) struct Stage<M: Participant> {
    pub(super) world: World<M>,
    latecomers: u32,
    named_latecomers: NodeSet,
    /// Nodes of another cluster.
    foreigners: Population,
    /// Nodes of the cluster, up or down.
    pub(super) ours: NodeSet,
    starts: Rng,
    change: LastChange,
    /// When the last command without `at` ended.
    begin: Instant,
    /// When the last act ends that continues beside the commands.
    pub(super) busy_until: Instant,
    /// Time of the first fault of the network without an end.
    pub(super) faulty_since: Option<Instant>,
    /// Duration of the longest fault of the network with an end.
    pub(super) longest_fault: Duration,
    /// When the last of those ends.
    timed_faults_end: Instant,
    /// Announces faults to the laws of messages.
    pub(super) announcer: Announcer,
    /// Whether the scenario has a thief, and has not reached `expect progress`.
    pub(super) has_thief: bool,
    /// The voters of the lock, once members have taken it.
    pub(super) voters: Option<Voters>,
    /// Number of calls of each member that an expectation has covered.
    pub(super) judged: BTreeMap<NodeId, usize>,
}

/// The last time that the scenario changed something.
#[derive(Clone, Copy)]
struct LastChange {
    at: Instant,
    events: usize,
    traffic: Traffic,
}

impl<M: Participant> Stage<M> {
    /// Returns a cluster without nodes. `watchers` see every call, and so does the judge.
    fn new(
        seed: u64,
        settings: &Settings,
        programs: &Rc<ProgramConfig>,
        mut announcer: Announcer,
        watchers: Vec<Box<dyn Checker<M>>>,
    ) -> Self {
        let Setup {
            addresses,
            on_one_host,
            per_host,
            name_bytes,
            zones,
            latecomers,
            named_latecomers,
            links,
            identities,
            watches,
            loss_reports,
            idle_timeout,
            proxied,
            wrong_dates,
            uptime,
            ..
        } = settings.setup.clone();
        let population = |name| Population {
            keyring: settings.keyring(),
            programs: Rc::clone(programs),
            addresses,
            on_one_host,
            per_host,
            name_bytes: name_bytes.into(),
            ..Population::plain(name, settings.config.clone(), Vec::new())
        };
        let ours = Population {
            zones,
            has_identities: identities,
            has_watches: watches,
            has_loss_reports: loss_reports,
            has_wrong_dates: wrong_dates,
            uptime,
            ..population("n")
        };
        let mut world = World::new(seed, CHANCE, ours, settings.reader(), watchers);
        if watches {
            // The other kernel resets the streams of a killed process.
            world.cluster.network.set_kernel(Kernel::Linux);
        }
        world.cluster.network.set_idle_timeout(idle_timeout);
        proxied.iter().for_each(|node| world.cluster.network.add_proxy(node));
        let links = links.unwrap_or_default();
        announcer.fault(Instant::ZERO, &NetworkFault::Links(links.clone()).into());
        world.cluster.network.set_links(links);
        Self {
            world,
            latecomers,
            named_latecomers,
            foreigners: population("foreign-"),
            ours: NodeSet::default(),
            starts: Rng::new(Seed::from(seed).child(STARTS)),
            change: LastChange { at: Instant::ZERO, events: 0, traffic: Traffic::default() },
            begin: Instant::ZERO,
            busy_until: Instant::ZERO,
            faulty_since: None,
            longest_fault: Duration::ZERO,
            timed_faults_end: Instant::ZERO,
            announcer,
            has_thief: false,
            voters: None,
            judged: BTreeMap::new(),
        }
    }

    /// Starts the first nodes.
    fn start_cluster(&mut self, nodes: u32) {
        let late = self.latecomers.min(nodes - 1);
        let first = (0..SEEDS.min((nodes - late) as usize)).map(|number| self.world.population.addr(number));
        let seeds: Vec<_> = first.collect();
        self.world.population.seeds.clone_from(&seeds);
        // Nodes of the other cluster join one of ours by mistake.
        self.foreigners.seeds = seeds[..1].to_vec();
        self.add(nodes - late, false);
        // All later processes are new.
        self.world.population.uptime = Duration::ZERO;
        for _ in 0..late {
            let node = self.world.population.reserve(&mut self.world.cluster);
            self.ours.0.insert(node);
        }
    }

    /// Starts more nodes within a second. Unreachable ones advertise an address that does not lead to them.
    fn add(&mut self, count: u32, unreachable: bool) {
        let population = self.world.population.clone();
        self.start(count, |stage| {
            let node = population.reserve(&mut stage.world.cluster);
            let how = if unreachable { Startup::Moved(NewAddress::Unreachable) } else { Startup::New };
            if !stage.named_latecomers.has(node) {
                stage.world.start(node, how, None).expect("it needs no saved state");
            }
            stage.ours.0.insert(node);
        });
    }

    /// Starts nodes of another cluster, which join through ours and the first of them.
    fn add_foreigners(&mut self, count: u32) {
        let first = self.foreigners.addr(self.world.cluster.machines().nodes().len());
        self.foreigners.seeds.push(first);
        let population = self.foreigners.clone();
        self.start(count, |stage| {
            population.add(&mut stage.world.cluster);
        });
    }

    fn start(&mut self, count: u32, one: impl Fn(&mut Self)) {
        let end = self.now() + START;
        let slot = START / count.max(1);
        for _ in 0..count {
            one(self);
            self.world.cluster.run_for(self.starts.duration(&(Duration::ZERO..=slot)));
        }
        self.world.cluster.run_for(end.since(self.now()));
    }

    /// Times and events count from now on.
    pub(super) fn note_change(&mut self) {
        self.change = LastChange {
            at: self.world.cluster.now(),
            events: self.world.cluster.events().len(),
            traffic: self.world.cluster.network.traffic(),
        };
    }

    /// Announces an act that begins now. During faults, the laws of messages demand less.
    fn announce(&mut self, act: &Act) {
        self.note_change();
        self.busy_until = self.busy_until.max(self.now() + act.continues_for());
        match act {
            Act::Passing { time, .. } => {
                self.longest_fault = self.longest_fault.max(*time);
                self.timed_faults_end = self.timed_faults_end.max(self.now() + *time);
            }
            Act::Faults(faults) | Act::OneByOne { faults, .. } => {
                let is_lasting =
                    |fault: &Fault| matches!(fault, Fault::Network(_)) && fault.lasts() == FOR_EVER;
                if faults.iter().any(is_lasting) {
                    self.faulty_since.get_or_insert(self.world.cluster.now());
                }
            }
            _ => {}
        }
        self.announcer.act(self.world.cluster.now(), act);
    }

    /// Ends the faults of all hosts.
    pub(super) fn heal_hosts(&mut self) {
        self.world.heal_nodes();
        self.announcer.heal_hosts(self.world.cluster.now());
    }

    /// Ends the faults of the network.
    pub(super) fn repair(&mut self) {
        self.world.repair();
        self.world.cluster.release();
        self.announcer.repair(self.world.cluster.now());
    }
}

/// Views of the cluster.
impl<M: Participant> Stage<M> {
    pub(super) fn now(&self) -> Instant {
        self.world.cluster.now()
    }

    /// Returns the time of the last change.
    pub(super) fn changed(&self) -> Instant {
        self.change.at
    }

    /// Returns the datagrams and the bytes of a node in a second since the last change.
    pub(super) fn traffic_rates(&self) -> (f64, f64) {
        let (now, before) = (self.world.cluster.network.traffic(), self.change.traffic);
        let node_seconds = self.now().since(self.changed()).as_secs_f64() * self.running().len() as f64;
        let rate = |count: u64| count as f64 / node_seconds.max(f64::MIN_POSITIVE);
        (rate(now.sent - before.sent), rate(now.bytes - before.bytes))
    }

    /// Returns the events of all nodes since the last change.
    pub(super) fn news(&self) -> &[Happened<Event>] {
        &self.world.cluster.events()[self.change.events..]
    }

    /// Returns a node of the cluster that runs and has not left.
    pub(super) fn member(&self, node: NodeId) -> Option<&Node> {
        let machine = self.world.cluster.machines().get(node)?.node();
        (self.ours.has(node) && machine.local().state() == State::Alive).then_some(machine)
    }

    pub(super) fn programs(&self) -> impl Iterator<Item = (NodeId, &Program)> {
        self.world.cluster.machines().iter().filter_map(|(node, machine)| Some((node, machine.program()?)))
    }

    pub(super) fn name_of(&self, node: NodeId) -> Name {
        self.world.population.name_of(node.0)
    }

    pub(super) fn running(&self) -> NodeSet {
        self.ours.iter().filter(|&node| self.member(node).is_some()).collect()
    }
}

/// Returns the node of the cluster with this name.
pub(super) fn node_of(name: &str) -> Option<NodeId> {
    name.strip_prefix('n')?.parse().ok().map(NodeId)
}
