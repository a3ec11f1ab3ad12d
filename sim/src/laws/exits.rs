//! The law of exits: a node reports that a process has ended only if it has.

use swim_core::{Member, Name, Node, State};

use super::HasNode;
use super::step::{Announced, NodeStep};
use super::view::{Change, Row};
use crate::Machines;

/// A member that a node has declared dead in this call because its process has ended.
pub(super) struct Exit {
    pub(super) member: Name,
    /// The process still runs at the address that the node knows, and the faults of the run do not excuse the mistake.
    pub(super) is_false: bool,
}

/// Returns the exits among the changes of a node's table.
pub(super) fn find<M: HasNode>(
    node: &Node,
    changes: &[Change],
    machines: &Machines<M>,
    faults: &Announced,
) -> Vec<Exit> {
    let is_death = |change: &&Change| {
        change.before.as_ref().is_some_and(Row::is_live)
            && change.after.as_ref().is_some_and(|row| row.state == State::Dead)
    };
    let mut exits = Vec::new();
    for change in changes.iter().filter(is_death) {
        let Some(member) = node.member(change.subject.as_str()).filter(Member::has_exited) else {
            continue;
        };
        let host = machines.at(&member.addr());
        let was_suspect = change.before.as_ref().is_some_and(|row| row.state == State::Suspect);
        let is_imitated =
            host.is_some_and(|host| faults.can_imitate_exit(host) || was_suspect && faults.can_refuse(host));
        let process = host.and_then(|host| machines.get(host)).map(M::node);
        let runs = process.is_some_and(|process| {
            let local = process.local();
            !process.has_left() && (local.name(), local.epoch()) == (member.name(), member.epoch())
        });
        exits.push(Exit { member: change.subject.clone(), is_false: runs && !is_imitated });
    }
    exits
}

/// S21: a node declares a member dead without a suspicion only if its process has ended, whatever pauses, partitions,
/// resets and losses there are. Only a firewall that rejects, together with a proxy or an attacker that imitates the end
/// of a watch, can deceive it; or a proxy that stops while the watches that its node has dialed are closed, too, or
/// while an attacker with the key forges a hint. After many exits, a whole suspicion stands in for the end of a watch.
/// These exemptions end once the cluster has recovered.
pub(super) fn exits_are_real(step: &NodeStep<'_>) -> Result<(), String> {
    match step.exits.iter().find(|exit| exit.is_false) {
        Some(exit) => Err(format!("reports that the process of {} has ended, which runs", exit.member)),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_step::{TestStep, name};
    use super::*;

    #[test]
    #[cfg(feature = "scenarios")]
    fn firewalls_and_proxies_excuse_false_exits_only_until_the_recovery() {
        let lies = super::super::Lies::default();
        let nodes = [0, 1].map(crate::NodeId);
        lies.note_firewall();
        for node in nodes {
            lies.note_stopped_proxy(node);
            lies.note_hangup(node);
        }
        let is_excused = |node| lies.0.borrow().can_imitate_exit(node) || lies.0.borrow().can_refuse(node);
        assert_eq!(nodes.map(is_excused), [true, true]);
        lies.note_recovery(|node| node == nodes[1]);
        assert_eq!(nodes.map(is_excused), [false, true]);
        assert!(lies.had_firewall());
    }

    #[test]
    fn a_process_that_runs_is_not_reported_as_ended() {
        let step =
            |is_false| TestStep { exits: vec![Exit { member: name("x"), is_false }], ..TestStep::new() };
        step(false).obeys(&mut exits_are_real);
        step(true).violates(&mut exits_are_real, "the process of x has ended, which runs");
    }
}
