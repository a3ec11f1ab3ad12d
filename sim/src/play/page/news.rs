//! Dissemination: when each node learned of an update and of a crash, and how far all nodes agreed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swim_core::{Epoch, Fact, Incarnation, Instant, Name, Peer, State};

use super::beliefs::{Learned, micros};
use super::recorder::{Recording, Turn};
use crate::NodeId;

/// Maximum number of receipts of all updates together.
const TOLD_MAX: usize = 4_000_000;

/// Content of an update.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NewsTopic {
    Joined,
    Suspected,
    Refuted,
    Failed,
    Left,
    /// A register and its value; `None`: removed.
    Register(Arc<str>, Option<Arc<[u8]>>),
}

/// Identifies an update: two are the same if they are about the same version of their subject.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    subject: NodeId,
    word: Option<(Epoch, Incarnation)>,
    topic: NewsTopic,
}

/// An update, and the nodes that received it.
#[derive(Clone, Debug)]
pub(super) struct Item {
    pub(super) subject: NodeId,
    pub(super) topic: NewsTopic,
    /// When the first node received it, in microseconds.
    pub(super) since: u64,
    /// When each node received it, in microseconds.
    pub(super) told: BTreeMap<NodeId, u64>,
}

impl Item {
    /// Returns the name of its kind in the page, and its content in words.
    pub(super) fn describe(&self, recording: &Recording) -> (&'static str, String) {
        let name = recording.name(self.subject);
        match &self.topic {
            NewsTopic::Joined => ("join", format!("{name} joined")),
            NewsTopic::Suspected => ("suspect", format!("{name} is suspected")),
            NewsTopic::Refuted => ("refute", format!("{name} refuted")),
            NewsTopic::Failed => ("dead", format!("{name} is dead")),
            NewsTopic::Left => ("left", format!("{name} left")),
            NewsTopic::Register(key, Some(_)) => ("register", format!("{name} set {key}")),
            NewsTopic::Register(key, None) => ("register", format!("{name} removed {key}")),
        }
    }
}

/// All updates of a run.
#[derive(Debug, Default)]
pub(super) struct News {
    items: Vec<Item>,
    places: BTreeMap<Key, usize>,
    told: usize,
    /// Time of the first missing receipt, in microseconds.
    pub(super) full: Option<u64>,
}

impl News {
    /// Records that a node received an update; `subject` finds the node of a name.
    pub(super) fn note(
        &mut self,
        now: Instant,
        observer: NodeId,
        fact: &Fact,
        subject: impl Fn(&Name) -> Option<NodeId>,
    ) {
        let Some(key) = key(fact, subject) else { return };
        if self.told == TOLD_MAX {
            self.full.get_or_insert(micros(now));
            return;
        }
        self.told += 1;
        let place = *self.places.entry(key.clone()).or_insert_with(|| {
            let since = micros(now);
            self.items.push(Item { subject: key.subject, topic: key.topic, since, told: BTreeMap::new() });
            self.items.len() - 1
        });
        self.items[place].told.entry(observer).or_insert(micros(now));
    }

    /// Returns the updates in the order in which they were first received.
    pub(super) fn items(&self) -> &[Item] {
        &self.items
    }
}

fn key(fact: &Fact, subject: impl Fn(&Name) -> Option<NodeId>) -> Option<Key> {
    let of = |member: &Peer, topic| {
        let word = Some((member.epoch, member.incarnation));
        Some(Key { subject: subject(&member.name)?, word, topic })
    };
    match fact {
        Fact::Joined { member } | Fact::Restarted { member } => of(member, NewsTopic::Joined),
        Fact::Suspected { member, .. } => of(member, NewsTopic::Suspected),
        Fact::Refuted { member } => of(member, NewsTopic::Refuted),
        Fact::Failed { member, .. } => of(member, NewsTopic::Failed),
        Fact::Left { member } => of(member, NewsTopic::Left),
        Fact::Updated { member, key, value } => {
            let topic = NewsTopic::Register(Arc::clone(key), value.clone());
            Some(Key { subject: subject(member)?, word: None, topic })
        }
        _ => None,
    }
}

/// A crash and its detection. Times are microseconds since the crash, unless they say otherwise.
#[derive(Clone, Debug)]
pub(super) struct Death {
    pub(super) node: NodeId,
    /// When it crashed, in microseconds since the start.
    pub(super) at: u64,
    /// When it started again, in microseconds since the start.
    pub(super) until: Option<u64>,
    /// Nodes that suspected it, first ones first.
    pub(super) suspected: Vec<(u64, NodeId)>,
    /// Nodes that knew that it was dead, first ones first.
    pub(super) declared: Vec<(u64, NodeId)>,
    /// Number of nodes that could have detected it: those that ran until then, the next start of the crashed node, or the end.
    pub(super) audience: usize,
}

/// Returns all crashes of nodes that had not left.
pub(super) fn deaths(recording: &Recording) -> Vec<Death> {
    let mut running = BTreeSet::new();
    let mut deaths: Vec<(Death, BTreeSet<NodeId>)> = Vec::new();
    for moment in &recording.moments {
        let node = moment.node;
        match moment.turn {
            Turn::Start | Turn::Restart => {
                running.insert(node);
                let last = deaths.iter_mut().map(|(death, _)| death).rfind(|death| death.node == node);
                if let Some(death) = last.filter(|death| death.until.is_none()) {
                    death.until = Some(moment.at);
                }
            }
            Turn::Crash | Turn::Leave if running.remove(&node) => {
                for (death, witnesses) in &mut deaths {
                    if death.until.is_none() {
                        witnesses.remove(&node);
                    }
                }
                if moment.turn == Turn::Crash {
                    let cluster = |node: NodeId| recording.nodes[node.0 as usize].cluster;
                    let witnesses = running.iter().copied().filter(|other| cluster(*other) == cluster(node));
                    deaths.push((Death::new(node, moment.at), witnesses.collect()));
                }
            }
            Turn::Crash | Turn::Leave | Turn::Exit | Turn::Refute | Turn::Unanswered => {}
        }
    }
    let detected = deaths.into_iter().map(|(mut death, mut witnesses)| {
        death.suspected = received(recording, &death, &NewsTopic::Suspected);
        death.declared = received(recording, &death, &NewsTopic::Failed);
        witnesses.extend(death.declared.iter().chain(&death.suspected).map(|(_, observer)| *observer));
        death.audience = witnesses.len();
        death
    });
    detected.collect()
}

impl Death {
    fn new(node: NodeId, at: u64) -> Self {
        Self { node, at, until: None, suspected: Vec::new(), declared: Vec::new(), audience: 0 }
    }
}

/// Returns the nodes that received such an update between the crash and the next start.
fn received(recording: &Recording, death: &Death, topic: &NewsTopic) -> Vec<(u64, NodeId)> {
    let until = death.until.unwrap_or(u64::MAX);
    let items =
        recording.news.items().iter().filter(|item| item.subject == death.node && item.topic == *topic);
    let mut first: BTreeMap<NodeId, u64> = BTreeMap::new();
    for (observer, at) in items.flat_map(|item| &item.told) {
        if (death.at..until).contains(at) {
            let known = first.entry(*observer).or_insert(*at);
            *known = (*known).min(*at);
        }
    }
    let mut told: Vec<_> = first.into_iter().map(|(observer, at)| (at - death.at, observer)).collect();
    told.sort_unstable();
    told
}

/// Maximum number of points of the curve.
const POINTS_MAX: u64 = 600;
/// Maximum number with the points at which all nodes came to agree.
const CURVE_MAX: usize = 4_000;

/// Agreement over time: pairs of nodes of which one knows the true state of the other.
#[derive(Debug, Default)]
pub(super) struct AgreementCurve {
    /// Time in microseconds, pairs that are right from then on, and all pairs.
    pub(super) curve: Vec<(u64, usize, usize)>,
    /// Times at which all pairs became right, in microseconds.
    pub(super) complete: Vec<u64>,
}

impl AgreementCurve {
    pub(super) fn of(recording: &Recording) -> Self {
        let mut agreement = Self::default();
        let mut table = BeliefTable::new(recording);
        let span = (recording.end / POINTS_MAX).max(1);
        let mut log = recording.beliefs.log().iter().peekable();
        let mut moments = recording.moments.iter().peekable();
        loop {
            let next = [log.peek().map(|change| change.at), moments.peek().map(|moment| moment.at)];
            let Some(now) = next.into_iter().flatten().min() else { return agreement };
            while let Some(moment) = moments.next_if(|moment| moment.at == now) {
                table.turn(moment.node, moment.turn);
            }
            while let Some(change) = log.next_if(|change| change.at == now) {
                table.change(change.observer, change.what);
            }
            agreement.note(now, span, table.right, table.pairs);
        }
    }

    fn note(&mut self, now: u64, span: u64, right: usize, pairs: usize) {
        let was_complete = self.curve.last().is_some_and(|(_, right, pairs)| right == pairs);
        if right == pairs && !was_complete {
            self.complete.push(now);
        }
        let full = self.curve.len() > CURVE_MAX;
        match self.curve.last_mut() {
            Some(last) if last.0 / span == now / span && (full || self.complete.last() != Some(&now)) => {
                *last = (last.0, right, pairs);
            }
            _ => self.curve.push((now, right, pairs)),
        }
    }
}

/// Beliefs of all nodes, and how many are right.
struct BeliefTable<'a> {
    recording: &'a Recording,
    present: Vec<bool>,
    view: Vec<Vec<Option<State>>>,
    right: usize,
    pairs: usize,
    /// Number of other nodes in the cluster of each node.
    peers: Vec<usize>,
}

impl<'a> BeliefTable<'a> {
    fn new(recording: &'a Recording) -> Self {
        let count = recording.nodes.len();
        let view = vec![vec![None; count]; count];
        let peers = recording
            .nodes
            .iter()
            .map(|row| recording.nodes.iter().filter(|other| other.cluster == row.cluster).count() - 1);
        let peers = peers.collect();
        Self { recording, present: vec![false; count], view, right: 0, pairs: 0, peers }
    }

    fn turn(&mut self, node: NodeId, turn: Turn) {
        match turn {
            Turn::Start | Turn::Restart => self.set_present(node.0 as usize, true),
            Turn::Crash | Turn::Leave | Turn::Exit => self.set_present(node.0 as usize, false),
            Turn::Refute | Turn::Unanswered => {}
        }
    }

    fn set_present(&mut self, node: usize, present: bool) {
        if self.present[node] != present {
            self.right -= self.right_around(node);
            self.present[node] = present;
            self.right += self.right_around(node);
            let peers = self.peers[node];
            self.pairs = if present { self.pairs + peers } else { self.pairs - peers };
        }
    }

    fn change(&mut self, observer: NodeId, what: Learned) {
        let observer = observer.0 as usize;
        match what {
            Learned::Of(subject, belief) => {
                let subject = subject.0 as usize;
                self.right -= usize::from(self.is_right(observer, subject));
                self.view[observer][subject] = belief;
                self.right += usize::from(self.is_right(observer, subject));
            }
            Learned::Nothing => {
                self.right -= self.right_of(observer);
                self.view[observer].fill(None);
                self.right += self.right_of(observer);
            }
        }
    }

    /// Returns how many beliefs of this node are right.
    fn right_of(&self, observer: usize) -> usize {
        (0..self.present.len()).filter(|subject| self.is_right(observer, *subject)).count()
    }

    /// Returns how many beliefs of this node and about it are right.
    fn right_around(&self, node: usize) -> usize {
        let others = 0..self.present.len();
        let pairs = others.filter(|other| *other != node).flat_map(|other| [(node, other), (other, node)]);
        pairs.filter(|(observer, subject)| self.is_right(*observer, *subject)).count()
    }

    fn is_right(&self, observer: usize, subject: usize) -> bool {
        let nodes = &self.recording.nodes;
        let counts = self.present[observer]
            && observer != subject
            && nodes[observer].cluster == nodes[subject].cluster;
        let believed = self.view[observer][subject];
        counts
            && if self.present[subject] {
                believed == Some(State::Alive)
            } else {
                !matches!(believed, Some(State::Alive | State::Suspect))
            }
    }
}
