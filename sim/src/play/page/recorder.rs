//! Records what happens to a cluster.

use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use swim_core::{ClusterId, Config, Fact, Instant, Name, State, Transmit};

use super::beliefs::{Beliefs, Learned, micros};
use super::news::News;
use super::packets::{Fate, Flight, Flights, Load, Mail, PacketKind};
use crate::laws::HasNode;
use crate::laws::messages::{Ended, Note, NoteReader};
use crate::world::program::Program;
use crate::{Broken, Call, Checker, Link, Network, NodeId, Notice, Step};

/// Maximum number of recorded nodes. Beliefs and calls of others are left out.
pub const NODES_MAX: usize = 1_000;
/// Maximum number of moments, and of changes of the network.
const MOMENTS_MAX: usize = 20_000;

/// Records a run. Add a clone of it with [`Cluster::watch`](crate::Cluster::watch) before the first node.
///
/// It does not affect the run, which has the same trace hash without it.
#[derive(Clone, Debug, Default)]
pub struct Recorder(Rc<RefCell<Recording>>);

impl Recorder {
    /// Returns an empty recorder.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the recorder as a checker of members with programs that exchange messages.
    #[must_use]
    pub fn of_programs(&self) -> Box<dyn Checker<Program>> {
        Box::new(self.clone())
    }

    /// Returns the recording so far.
    ///
    /// # Panics
    ///
    /// If the cluster runs on while the result is borrowed.
    #[must_use]
    pub fn recording(&self) -> Ref<'_, Recording> {
        self.0.borrow()
    }
}

impl<M: HasNode> Checker<M> for Recorder {
    fn check(&mut self, step: &Step<'_, M>) -> Result<(), Broken> {
        self.0.borrow_mut().step(step);
        Ok(())
    }

    fn notice(&mut self, now: Instant, notice: &Notice<'_>) {
        self.0.borrow_mut().notice(now, notice);
    }
}

/// Recording of a cluster.
#[derive(Debug, Default)]
pub struct Recording {
    pub(super) nodes: Vec<NodeRow>,
    pub(super) config: Option<Config>,
    /// Behavior of the links, each from a time in microseconds on.
    pub(super) links: Vec<(u64, Link)>,
    /// Links that differ from the others, each list from a time in microseconds on.
    pub(super) unusual_links: Vec<(u64, Vec<LinkGroup>)>,
    /// Partitions, each from a time in microseconds on.
    pub(super) shapes: Vec<(u64, Shape)>,
    pub(super) moments: Vec<NodeMoment>,
    /// Time of the first missing moment or change of the network, in microseconds.
    pub(super) full: Option<u64>,
    pub(super) beliefs: Beliefs,
    pub(super) news: News,
    pub(super) flights: Flights,
    pub(super) mail: Mail,
    pub(super) load: Load,
    /// Time of the last call or notice, in microseconds.
    pub(super) end: u64,
    names: BTreeMap<Name, NodeId>,
    notes: NoteReader,
}

#[derive(Debug)]
pub(super) struct NodeRow {
    pub(super) name: Name,
    pub(super) cluster: ClusterId,
    view: Vec<Option<State>>,
    /// Version of the node's table that `view` shows.
    version: u64,
}

impl Recording {
    fn step(&mut self, step: &Step<'_, impl HasNode>) {
        self.end = micros(step.now);
        if matches!(step.call, Call::Start) {
            self.start(step);
        }
        self.streams(step);
        let node = step.node;
        if let Some(program) = step.machine.program() {
            for note in self.notes.unread(program) {
                self.mail.read_note(self.end, program.run(), note);
                if matches!(note, Note::Ended { end, .. } if *end != Ended::Answered) {
                    self.note(step.now, node, Turn::Unanswered);
                }
            }
        }
        if self.nodes.len() <= node.0 as usize {
            return;
        }
        for event in step.events {
            self.news.note(step.now, node, &event.fact, |name| self.names.get(name).copied());
            self.record_event(step, &event.fact);
        }
        if !step.listening && self.nodes[node.0 as usize].version != step.machine.node().version() {
            self.read_all(step);
        }
        self.nodes[node.0 as usize].version = step.machine.node().version();
        self.believe(step.now, node, node, Some(step.machine.node().local().state()));
    }

    fn notice(&mut self, now: Instant, notice: &Notice<'_>) {
        self.end = micros(now);
        match *notice {
            Notice::Crashed(node) => {
                self.note(now, node, if self.has_left(node) { Turn::Exit } else { Turn::Crash });
                if let Some(row) = self.nodes.get_mut(node.0 as usize) {
                    row.view.clear();
                    row.version = 0;
                    self.beliefs.note(now, node, Learned::Nothing);
                }
            }
            Notice::Network(network) => self.network(network),
            Notice::Datagram { from, to, bytes, delays } => self.datagram(from, to, bytes, delays),
        }
    }

    fn start(&mut self, step: &Step<'_, impl HasNode>) {
        let (now, node, machine) = (step.now, step.node, step.machine.node());
        let place = node.0 as usize;
        self.config.get_or_insert_with(|| machine.config().clone());
        if place < self.nodes.len() {
            return self.note(now, node, Turn::Restart);
        }
        if place == self.nodes.len() && place < NODES_MAX {
            let name = machine.local().name().clone();
            self.names.insert(name.clone(), node);
            self.nodes.push(NodeRow { name, cluster: machine.cluster(), view: Vec::new(), version: 0 });
            self.note(now, node, Turn::Start);
        }
    }

    fn record_event(&mut self, step: &Step<'_, impl HasNode>, fact: &Fact) {
        match fact {
            Fact::Joined { member }
            | Fact::Suspected { member, .. }
            | Fact::Refuted { member }
            | Fact::Restarted { member }
            | Fact::Failed { member, .. }
            | Fact::Left { member } => self.read(step, &member.name),
            Fact::Forgotten { member } => self.read(step, member),
            Fact::SelfRefuted { .. } => self.note(step.now, step.node, Turn::Refute),
            Fact::Lagged { .. } => self.read_all(step),
            _ => {}
        }
    }

    /// Reads the state from the machine: the event may be older.
    fn read(&mut self, step: &Step<'_, impl HasNode>, name: &Name) {
        if let Some(&subject) = self.names.get(name) {
            let state = step.machine.node().member(name.as_str()).map(|member| member.state());
            self.believe(step.now, step.node, subject, state);
        }
    }

    fn read_all(&mut self, step: &Step<'_, impl HasNode>) {
        let names: Vec<Name> = self.nodes.iter().map(|row| row.name.clone()).collect();
        names.iter().for_each(|name| self.read(step, name));
    }

    fn believe(&mut self, now: Instant, observer: NodeId, subject: NodeId, belief: Option<State>) {
        let (view, place) = (&mut self.nodes[observer.0 as usize].view, subject.0 as usize);
        if view.len() <= place {
            view.resize(place + 1, None);
        }
        if view[place] != belief {
            view[place] = belief;
            self.beliefs.note(now, observer, Learned::Of(subject, belief));
            if observer == subject && belief == Some(State::Left) {
                self.note(now, observer, Turn::Leave);
            }
        }
    }

    fn has_left(&self, node: NodeId) -> bool {
        let row = self.nodes.get(node.0 as usize);
        row.and_then(|row| row.view.get(node.0 as usize)) == Some(&Some(State::Left))
    }

    fn note(&mut self, now: Instant, node: NodeId, turn: Turn) {
        if (node.0 as usize) < self.nodes.len() && self.has_room(self.moments.len()) {
            self.moments.push(NodeMoment { at: micros(now), node, turn });
        }
    }

    /// Whether a list of this length can take another entry. Otherwise, records that one is missing.
    fn has_room(&mut self, length: usize) -> bool {
        if length >= MOMENTS_MAX {
            self.full.get_or_insert(self.end);
        }
        length < MOMENTS_MAX
    }

    fn network(&mut self, network: &Network) {
        let link = network.usual_link();
        if self.links.last().is_none_or(|(_, last)| last != link) && self.has_room(self.links.len()) {
            self.links.push((self.end, link.clone()));
        }
        let groups = LinkGroup::all_of(network);
        let last = self.unusual_links.last().map_or(&[][..], |(_, last)| last);
        if last != groups && self.has_room(self.unusual_links.len()) {
            self.unusual_links.push((self.end, groups));
        }
        let shape = Shape::of(network, u32::try_from(self.nodes.len()).unwrap_or(u32::MAX));
        let whole = Shape::default();
        if self.shapes.last().map_or(&whole, |(_, last)| last) != &shape && self.has_room(self.shapes.len()) {
            self.shapes.push((self.end, shape));
        }
    }

    fn datagram(&mut self, from: NodeId, to: NodeId, bytes: &[u8], delays: [Option<Duration>; 2]) {
        let (at, kind) = (self.end, PacketKind::of(bytes));
        self.load.note(at, kind, bytes.len());
        let fate = match delays.into_iter().flatten().min() {
            Some(delay) => Fate::Arrives(u64::try_from(delay.as_micros()).unwrap_or(u64::MAX)),
            None if self.shapes.last().is_some_and(|(_, shape)| shape.is_cut(from, to)) => Fate::Cut,
            None => Fate::Lost,
        };
        self.load.lost += u64::from(fate == Fate::Lost);
        self.load.cut += u64::from(fate == Fate::Cut);
        self.fly(Flight { at, from, to, kind, fate });
    }

    fn streams(&mut self, step: &Step<'_, impl HasNode>) {
        let (at, from, kind) = (self.end, step.node, PacketKind::Stream);
        for sent in step.sent {
            match &sent.transmit {
                Transmit::Write { .. } => self.load.note(at, kind, sent.bytes.len()),
                Transmit::Connect { to, .. } => {
                    if let Some(to) = step.machines.at(to) {
                        self.fly(Flight { at, from, to, kind, fate: Fate::Arrives(0) });
                    }
                }
                Transmit::Datagram { .. } | Transmit::Finish { .. } | Transmit::Abort { .. } => {}
            }
        }
    }

    fn fly(&mut self, flight: Flight) {
        if flight.from.0.max(flight.to.0) < u32::try_from(NODES_MAX).unwrap_or(u32::MAX) {
            self.flights.note(flight);
        }
    }

    pub(super) fn name(&self, node: NodeId) -> &str {
        self.nodes.get(node.0 as usize).map_or("?", |row| row.name.as_str())
    }
}

/// Change in the life of a node.
#[derive(Clone, Copy, Debug)]
pub(super) struct NodeMoment {
    /// In microseconds.
    pub(super) at: u64,
    pub(super) node: NodeId,
    pub(super) turn: Turn,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Turn {
    Start,
    Restart,
    Crash,
    /// It begins to leave.
    Leave,
    /// Its process ends after the leave.
    Exit,
    /// It refuted a suspicion.
    Refute,
    /// A call of its program ended without a response.
    Unanswered,
}

impl Turn {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::Restart => "restart",
            Self::Crash => "crash",
            Self::Leave => "leave",
            Self::Exit => "exit",
            Self::Refute => "refute",
            Self::Unanswered => "unanswered",
        }
    }
}

/// Equal links from each of some nodes to each of others, such as those between two zones.
#[derive(Debug, PartialEq)]
pub(super) struct LinkGroup {
    pub(super) from: Vec<NodeId>,
    pub(super) to: Vec<NodeId>,
    pub(super) link: Link,
}

impl LinkGroup {
    /// Returns the links that differ from the usual one.
    fn all_of(network: &Network) -> Vec<Self> {
        let mut receivers = BTreeMap::new();
        for (from, to, link) in network.unusual_links() {
            let kind = (*link.latency.start(), *link.latency.end(), link.loss.to_bits());
            receivers.entry((kind, from)).or_insert_with(|| (link, Vec::new())).1.push(to);
        }
        let mut groups = BTreeMap::new();
        for ((kind, from), (link, to)) in receivers {
            let group = groups.entry((kind, to.clone()));
            group.or_insert_with(|| Self { from: Vec::new(), to, link: link.clone() }).from.push(from);
        }
        let mut groups: Vec<Self> = groups.into_values().collect();
        groups.sort_by_key(|group| group.from[0]);
        groups
    }
}

/// The partitions of the network at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Shape {
    /// The group of each node, numbered by their first members; empty while nothing is cut.
    pub(super) group: Vec<u32>,
    /// Pairs of groups, from and to, between which nothing passes.
    pub(super) cut: BTreeSet<(u32, u32)>,
}

impl Shape {
    pub(super) fn of(network: &Network, nodes: u32) -> Self {
        if !network.has_cuts() {
            return Self::default();
        }
        let mut groups: BTreeMap<Vec<bool>, u32> = BTreeMap::new();
        let (mut group, mut first) = (Vec::new(), Vec::new());
        for node in (0..nodes).map(NodeId) {
            let next = u32::try_from(groups.len()).unwrap_or(u32::MAX);
            let number = *groups.entry(fate(network, node, nodes)).or_insert(next);
            if number == next {
                first.push((number, node));
            }
            group.push(number);
        }
        let pairs = first.iter().flat_map(|from| first.iter().map(move |to| (from, to)));
        let cut = pairs.filter(|((_, from), (_, to))| network.is_cut(*from, *to));
        Self { cut: cut.map(|((a, _), (b, _))| (*a, *b)).collect(), group }
    }

    pub(super) fn is_whole(&self) -> bool {
        self.cut.is_empty()
    }

    /// Whether no group reaches any other.
    pub(super) fn is_split(&self) -> bool {
        let groups = self.group.iter().max().map_or(0, |last| last + 1);
        let reaches = |a: u32| (0..groups).any(|b| a != b && !self.cut.contains(&(a, b)));
        groups > 1 && !(0..groups).any(reaches)
    }

    pub(super) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        let group = |node: NodeId| self.group.get(node.0 as usize).copied();
        group(from).zip(group(to)).is_some_and(|pair| self.cut.contains(&pair))
    }

    /// The members of every group.
    pub(super) fn groups(&self) -> Vec<Vec<NodeId>> {
        let mut groups: Vec<Vec<NodeId>> = Vec::new();
        for (node, &group) in (0..).map(NodeId).zip(&self.group) {
            groups.resize_with(groups.len().max(group as usize + 1), Vec::new);
            groups[group as usize].push(node);
        }
        groups
    }
}

/// Returns from and to which nodes a node is cut. Two nodes with equal results reach each other, since each reaches itself.
fn fate(network: &Network, node: NodeId, nodes: u32) -> Vec<bool> {
    let others = (0..nodes).map(NodeId);
    others.flat_map(|other| [network.is_cut(node, other), network.is_cut(other, node)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Seed;

    fn nodes(numbers: &[u32]) -> Vec<NodeId> {
        numbers.iter().copied().map(NodeId).collect()
    }

    fn network() -> Network {
        Network::new(Seed::from(1))
    }

    #[test]
    fn nodes_on_one_side_are_one_group() {
        let mut network = network();
        assert!(Shape::of(&network, 5).is_whole());
        network.partition(&[&nodes(&[0, 3]), &nodes(&[1, 2])]);
        let shape = Shape::of(&network, 5);
        assert_eq!(shape.groups(), [nodes(&[0, 3]), nodes(&[1, 2]), nodes(&[4])]);
        assert_eq!(shape.cut, BTreeSet::from([(0, 1), (1, 0)]));
        assert!(shape.is_cut(NodeId(3), NodeId(1)) && !shape.is_cut(NodeId(3), NodeId(4)));
        network.repair();
        assert!(Shape::of(&network, 5).is_whole());
    }

    #[test]
    fn a_cut_in_one_direction_is_in_one_direction() {
        let mut network = network();
        network.partition_oneway(&nodes(&[0]), &nodes(&[1, 2]));
        assert_eq!(Shape::of(&network, 3).cut, BTreeSet::from([(0, 1)]));
    }

    #[test]
    fn every_pair_is_cut_in_the_shape_if_it_is_cut_in_the_network() {
        let mut network = network();
        network.isolate(NodeId(2));
        network.partition(&[&nodes(&[0, 1, 2]), &nodes(&[3]), &nodes(&[4, 5])]);
        let shape = Shape::of(&network, 8);
        for (from, to) in (0..8).flat_map(|a| (0..8).map(move |b| (NodeId(a), NodeId(b)))) {
            assert_eq!(shape.is_cut(from, to), network.is_cut(from, to), "{from} to {to}");
        }
    }
}
