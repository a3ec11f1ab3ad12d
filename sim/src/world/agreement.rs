//! Agreement: all nodes know each other, with the current states, addresses and registers, and read the same state
//! channels.

use std::collections::BTreeSet;
use std::error::Error;
use std::fmt;
use std::time::Duration;

use swim_core::{Name, Node, State};

use crate::laws::HasNode;
use crate::{Cluster, NodeId};

/// A node with a wrong view of a member, displayed like `n3 believes that n4 is dead`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Disagreement {
    /// The node with the wrong view.
    pub observer: NodeId,
    /// The member.
    pub subject: Name,
    /// The difference.
    pub mistake: Mistake,
}

/// Difference between a member and the view of a node, the worst first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Mistake {
    /// The node does not know the member.
    Unknown,
    /// The node considers a member alive that does not run.
    Gone,
    /// The node considers the member to be in this state.
    State(State),
    /// The node does not know that the member has restarted.
    Epoch,
    /// The node knows a different address.
    Addr,
    /// The node does not know the current incarnation.
    Incarnation,
    /// The node has a different value of this register, has no value, or has one that was removed.
    Register(String),
    /// The node and the member read different values in this state channel.
    Channel(String),
}

impl Mistake {
    /// Returns the worst difference that matters.
    fn of(observer: &Node, subject: &Node, matters: impl Fn(&Self) -> bool) -> Option<Self> {
        let actual = subject.local();
        let Some(known) = observer.member(actual.name().as_str()) else {
            return Some(Self::Unknown).filter(matters);
        };
        let wrong = |is_wrong: bool, mistake| Some(mistake).filter(|mistake| is_wrong && matters(mistake));
        wrong(known.state() != actual.state(), Self::State(known.state()))
            .or_else(|| wrong(known.epoch() != actual.epoch(), Self::Epoch))
            .or_else(|| wrong(known.addr() != actual.addr(), Self::Addr))
            .or_else(|| wrong(known.incarnation() != actual.incarnation(), Self::Incarnation))
            .or_else(|| {
                // The fast path: they are mostly equal, and there are many pairs of nodes.
                if known.registers().eq(actual.registers()) {
                    return None;
                }
                let keys = actual.registers().chain(known.registers()).map(|(key, _)| key);
                let wrong = keys.filter(|key| known.register(key) != actual.register(key));
                wrong.map(|key| Self::Register(key.to_owned())).find(&matters)
            })
            .or_else(|| {
                if observer.channels("").eq(subject.channels("")) {
                    return None;
                }
                let names = observer.channels("").chain(subject.channels("")).map(|channel| channel.name);
                let wrong = names.filter(|name| observer.channel(name) != subject.channel(name));
                wrong.map(|name| Self::Channel(name.to_owned())).find(&matters)
            })
    }
}

impl fmt::Display for Disagreement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { observer, subject, mistake } = self;
        match mistake {
            Mistake::Unknown => write!(f, "{observer} does not know {subject}"),
            Mistake::Gone => write!(f, "{observer} believes in {subject}, which does not run"),
            Mistake::State(state) => {
                write!(f, "{observer} believes that {subject} is {}", state_name(*state))
            }
            Mistake::Epoch => write!(f, "{observer} does not know that {subject} was restarted"),
            Mistake::Addr => write!(f, "{observer} has another address of {subject}"),
            Mistake::Incarnation => write!(f, "{observer} has an old record of {subject}"),
            Mistake::Register(key) => write!(f, "{observer} has another value of {key} of {subject}"),
            Mistake::Channel(name) => write!(f, "{observer} and {subject} read different values in {name}"),
        }
    }
}

impl Error for Disagreement {}

/// Returns the name in scenarios.
pub(crate) fn state_name(state: State) -> &'static str {
    match state {
        State::Alive => "alive",
        State::Suspect => "suspect",
        State::Dead => "dead",
        State::Left => "left",
    }
}

/// Checks again and again whether some nodes agree, and know no other members.
///
/// This happens after every call of a node, so each check begins with the pair that disagreed at the last one.
pub(crate) struct Agreement {
    nodes: Vec<NodeId>,
    /// Whether a difference counts.
    matters: fn(&Mistake) -> bool,
    /// Number of that pair: the index of the observer times the number of nodes, plus the index of the subject.
    pair: usize,
    /// Index of the node that knew another number of members at the last check.
    behind: usize,
}

impl Agreement {
    pub(crate) fn new(nodes: impl Iterator<Item = NodeId>, matters: fn(&Mistake) -> bool) -> Self {
        Self { nodes: nodes.collect(), matters, pair: 0, behind: 0 }
    }

    /// Whether all nodes run and agree.
    pub(crate) fn is_reached<M: HasNode>(&mut self, cluster: &Cluster<M>) -> bool {
        let (count, node) = (self.nodes.len(), |index: usize| cluster.machines().get(self.nodes[index]));
        // This comes first, because a pass over all pairs takes seconds in a cluster of thousands.
        let knows_all = |index: usize| node(index).is_some_and(|it| it.node().members().len() == count);
        if let Some(behind) = (0..count).map(|step| (self.behind + step) % count).find(|&it| !knows_all(it)) {
            self.behind = behind;
            return false;
        }
        let agree = |pair: usize| match (node(pair / count), node(pair % count)) {
            (Some(observer), Some(subject)) => {
                Mistake::of(observer.node(), subject.node(), self.matters).is_none()
            }
            _ => false,
        };
        let pairs = count * count;
        let wrong = (0..pairs).map(|step| (self.pair + step) % pairs).find(|&pair| !agree(pair));
        self.pair = wrong.unwrap_or(self.pair);
        wrong.is_none()
    }
}

/// Nodes that should agree now.
pub(crate) struct Group<'a> {
    nodes: Vec<(NodeId, &'a Node)>,
    names: BTreeSet<&'a Name>,
}

impl<'a> Group<'a> {
    pub(crate) fn new(nodes: impl Iterator<Item = (NodeId, &'a Node)>) -> Self {
        let nodes: Vec<_> = nodes.collect();
        let names = nodes.iter().map(|(_, node)| node.local().name()).collect();
        Self { nodes, names }
    }

    /// Returns the first disagreement that matters. The search begins with the node at index `first`, and stores there the one
    /// that disagrees, which often still does at the next search.
    pub(crate) fn disagreement(
        &self,
        matters: impl Fn(&Mistake) -> bool,
        first: &mut usize,
    ) -> Result<(), Disagreement> {
        let begin = (*first).min(self.nodes.len());
        for place in (begin..self.nodes.len()).chain(0..begin) {
            let (observer, node) = self.nodes[place];
            let known = self.nodes.iter().find_map(|(_, subject)| {
                Some((subject.local().name().clone(), Mistake::of(node, subject, &matters)?))
            });
            let wrong = known.or_else(|| {
                let gone = node.members().find(|member| !self.names.contains(member.name()))?;
                Some((gone.name().clone(), Mistake::Gone)).filter(|(_, mistake)| matters(mistake))
            });
            if let Some((subject, mistake)) = wrong {
                *first = place;
                return Err(Disagreement { observer, subject, mistake });
            }
        }
        Ok(())
    }
}

/// Agreement of a whole cluster.
impl<M: HasNode> Cluster<M> {
    /// Checks that all running nodes that have not left agree, and know no other members.
    ///
    /// # Errors
    ///
    /// The first disagreement.
    pub fn agreement(&self) -> Result<(), Disagreement> {
        Group::new(self.members()).disagreement(|_| true, &mut 0)
    }

    /// Runs until all nodes agree, and returns the time that it took.
    ///
    /// # Errors
    ///
    /// A disagreement that remains after `within`.
    pub fn until_agreed(&mut self, within: Duration) -> Result<Duration, Disagreement> {
        let begun = self.now();
        let mut agreement = Agreement::new(self.members().map(|(node, _)| node), |_| true);
        self.run_until(begun + within, |cluster| agreement.is_reached(cluster));
        self.agreement().map(|()| self.now().since(begun))
    }

    fn members(&self) -> impl Iterator<Item = (NodeId, &Node)> {
        let nodes = self.machines().iter().map(|(id, machine)| (id, machine.node()));
        nodes.filter(|(_, node)| node.local().state() == State::Alive && !node.has_left())
    }
}
