//! The laws of being alone: a node believes that only if it is true, and knows it once it has the evidence.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swim_core::internal::NodeInternals as _;
use swim_core::{Contact, Epoch, Instant, JoinStatus, Member, Name, Node, Record, Snapshot, State};

use super::HasNode;
use super::step::{Input, NodeStep};
use super::view::Change;
use crate::Machines;

/// What a node believes about its contact, beside the truth.
pub(super) struct ContactFacts {
    pub(super) believed: Contact,
    /// A member that the node has known, and that still runs. It is searched only if the node believes that there is none.
    pub(super) running: Option<Name>,
    /// The node has joined, and has seen each member go.
    pub(super) has_seen_all_go: bool,
}

/// The members that one run of a node has known, beyond its table.
#[derive(Default)]
pub(super) struct KnownMembers {
    /// Dead members of the table that the node has not seen go.
    unaccounted: BTreeSet<Name>,
    /// Those that it has forgotten since a member last answered a probe.
    forgotten: BTreeMap<Name, Epoch>,
    time_in_contact: Duration,
    /// Those that were silent before the node restarted with its snapshot, and that it has not met since.
    restored: BTreeMap<Name, Epoch>,
    /// End of the `tombstone` period of these.
    restored_until: Instant,
}

impl KnownMembers {
    pub(super) fn update(&mut self, node: &Node, input: Input, changes: &[Change]) {
        if input == Input::Start {
            let restored_until = node.now() + node.config().tombstone;
            *self = Self { restored: silent_in_snapshot(node), restored_until, ..Self::default() };
        }
        if node.now() >= self.restored_until {
            self.restored.clear();
        }
        for Change { subject, before, .. } in changes {
            self.restored.remove(subject);
            let was_unaccounted = self.unaccounted.remove(subject);
            if let Some(member) = node.member(subject.as_str()) {
                self.forgotten.remove(subject);
                if member.state() == State::Dead && !is_seen_gone(node, &member) {
                    self.unaccounted.insert(subject.clone());
                }
            } else if let Some(row) =
                before.as_ref().filter(|_| was_unaccounted && !node.is_banned(subject.id()))
            {
                self.forgotten.insert(subject.clone(), row.version.epoch);
            }
        }
        if input == Input::Command {
            // An operator may have dismissed a member, which changes no row.
            self.unaccounted.retain(|name| node.member(name.as_str()).is_some_and(|it| !it.is_dismissed()));
            let is_missing = |name: &Name| node.missing().any(|member| member.name() == name);
            self.forgotten.retain(|name, _| is_missing(name));
            // Only a node without live members lists these.
            if node.members().len() == 1 {
                self.restored.retain(|name, _| is_missing(name));
            }
        }
        if self.time_in_contact != node.time_in_contact() {
            self.time_in_contact = node.time_in_contact();
            self.forgotten.clear();
        }
    }

    pub(super) fn facts<M: HasNode>(&self, node: &Node, machines: &Machines<M>) -> ContactFacts {
        let believed = node.contact();
        let own = node.local().name();
        let mut running = None;
        if matches!(believed, Contact::First | Contact::Last) {
            let processes = machines.iter().map(|(_, machine)| machine.node()).filter(|it| !it.has_left());
            let mut others = processes.map(Node::local).filter(|it| it.name() != own);
            running = others.find(|it| self.has_known(node, it)).map(|it| it.name().clone());
        }
        let has_seen_all_go = node.members().all(|member| member.name() == own)
            && node.join_status() == JoinStatus::Joined
            && node.missing().next().is_none()
            && node.departed().next().is_some()
            && node.departed().all(|member| is_seen_gone(node, &member));
        ContactFacts { believed, running, has_seen_all_go }
    }

    /// Returns whether the node has known this run of a member. It cannot know of a later one.
    fn has_known(&self, node: &Node, run: &Member<'_>) -> bool {
        match node.member(run.name().as_str()) {
            Some(known) => known.epoch() == run.epoch() && !is_seen_gone(node, &known),
            None if node.is_banned(run.name().id()) => false,
            // The node may have heard of its leave, which adds no member.
            None if self.restored.get(run.name()) == Some(&run.epoch()) => run.state() != State::Left,
            None => self.forgotten.get(run.name()) == Some(&run.epoch()),
        }
    }
}

/// Returns the members that had failed and may still run, of a node that has just started.
fn silent_in_snapshot(node: &Node) -> BTreeMap<Name, Epoch> {
    let missing: Vec<_> = node.missing().collect();
    if missing.is_empty() {
        return BTreeMap::new();
    }
    let snapshot = node.snapshot();
    let mut epochs = BTreeMap::new();
    for record in Snapshot::open(&snapshot).expect("just taken").records() {
        if let Record::Claim(claim) = record
            && claim.status.state() == State::Dead
            && let Some(member) = missing.iter().find(|member| member.name().as_str() == claim.name)
        {
            epochs.insert(member.name().clone(), claim.epoch);
        }
    }
    epochs
}

/// S5 and S21 compare each leave and each exit with the truth, and know the faults that can imitate one.
fn is_seen_gone(node: &Node, member: &Member<'_>) -> bool {
    member.state() == State::Left
        || member.has_exited()
        || member.is_dismissed()
        || node.is_banned(member.name().id())
}

/// S23: a node does not believe that it is the only member while one that it has known still runs, unless an operator has said
/// so.
pub(super) fn the_last_member_is_alone(step: &NodeStep<'_>) -> Result<(), String> {
    match &step.contact.running {
        Some(member) => {
            Err(format!("believes that it is the {} member, but {member} runs", step.contact.believed))
        }
        None => Ok(()),
    }
}

/// L15: once all other members have left or were seen to exit, a node knows that it is the last one.
pub(super) fn the_last_member_knows_it(step: &NodeStep<'_>) -> Result<(), String> {
    let ContactFacts { believed, has_seen_all_go, .. } = *step.contact;
    if has_seen_all_go && believed != Contact::Last {
        return Err(format!("has seen all other members go, but its state is {believed}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::test_step::{TestStep, name};
    use super::*;

    fn step(believed: Contact, running: Option<Name>, has_seen_all_go: bool) -> TestStep {
        TestStep { contact: ContactFacts { believed, running, has_seen_all_go }, ..TestStep::new() }
    }

    #[test]
    fn a_node_is_not_the_last_member_while_another_one_runs() {
        step(Contact::Last, None, false).obeys(&mut the_last_member_is_alone);
        step(Contact::Last, Some(name("x")), false).violates(&mut the_last_member_is_alone, "but x runs");
    }

    #[test]
    fn a_node_that_has_seen_all_others_go_is_the_last_member() {
        step(Contact::Last, None, true).obeys(&mut the_last_member_knows_it);
        step(Contact::CutOff, None, false).obeys(&mut the_last_member_knows_it);
        step(Contact::CutOff, None, true).violates(&mut the_last_member_knows_it, "its state is cut_off");
    }
}
