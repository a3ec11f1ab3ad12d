//! Turns the events of the node into reports about members, as handlers and clients see them.

use swim_core::{Entry, Event, Fact, Node, Roster};

use crate::adapter::NodeAccess;
use crate::departures::Departures;
use crate::registers::{end_maintenance_of, is_visible};
use crate::reports::Membership;

#[derive(Default)]
pub(crate) struct MemberReports {
    /// The live members as of the last event.
    pub(crate) roster: Roster,
}

impl MemberReports {
    /// Returns the report about an event, and then those that follow from it. Returns none if users do not see it.
    ///
    /// Also ends the maintenance that this node has begun for a member that rejoins.
    pub(crate) fn handle_event(
        &mut self,
        handle: &impl NodeAccess,
        departures: &Departures,
        event: &Event,
    ) -> Vec<Membership> {
        let of_roster = |roster: &Roster| roster.get(event.fact.member()?.as_str()).cloned();
        let before = of_roster(&self.roster);
        if self.roster.fold(event).is_err() {
            // Events were lost.
            self.roster = handle.with_node(Roster::of);
            for member in self.roster.members() {
                handle.with(|node, now| end_maintenance_of(node, now, &member.peer.name));
            }
        }
        if let Fact::Joined { member } = &event.fact {
            handle.with(|node, now| end_maintenance_of(node, now, &member.name));
        }
        if !is_visible(&event.fact) {
            return Vec::new();
        }
        let fact = event.fact.clone();
        // A member that has just been removed is reported with its last registers.
        let mut member = of_roster(&self.roster).or(before);
        // An unknown member gets no handler: each new node learns of all earlier bans.
        if let (Fact::Banned { member: name }, None) = (&fact, &member) {
            member = handle
                .with_node(|node| entry(node, name.as_str()))
                .or_else(|| departures.inherited_entry(name.as_str()));
        }
        let mut reports = vec![Membership { fact, member: member.clone() }];
        // An operator may have removed the member before it was declared dead.
        let now = handle.now();
        match &event.fact {
            Fact::Suspected { member, .. } => departures.on_suspected(&member.name, now),
            Fact::Failed { member: failed, .. } => {
                let removal = handle.with_node(|node| departures.on_failed(node, failed, now));
                reports.extend(removal.map(|fact| Membership { fact, member }));
            }
            _ => {}
        }
        reports
    }
}

/// Returns a member of the node's table, which may have departed.
pub(crate) fn entry(node: &Node, name: &str) -> Option<Entry> {
    let member = node.member(name)?;
    let registers = member.listed_registers().map(|(key, value)| (key.into(), value.into())).collect();
    Some(Entry { peer: member.to_peer(), registers })
}
