//! Laws of events: they report every change once, name conflicts are real, and no member flaps for ever.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use swim_core::{Epoch, Event, Fact, Instant, Name};

use super::step::NodeStep;
use super::view::{Row, Table};
use crate::NodeId;

/// An application that knows the cluster from events alone.
#[derive(Default)]
pub(super) struct Application {
    version: u64,
    /// Live members.
    members: Table,
    /// Members that failed or left and were not forgotten yet.
    departed: BTreeSet<Name>,
    /// Members to compare with the node's table once the application has taken all events.
    touched: BTreeSet<Name>,
}

/// S8: events report every change once and in order, so that an application that applies them has the node's member table.
pub(super) fn events_give_the_table(
    application: &mut Application,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    for event in step.events {
        application.count(event)?;
        application.apply(event, step.table)?;
        application.touched.extend(event.fact.member().cloned());
    }
    application.touched.extend(step.changes.iter().map(|change| change.subject.clone()));
    if !step.takes_events || application.touched.is_empty() && step.events.is_empty() {
        return Ok(());
    }
    if application.version != step.version {
        return Err(format!("has version {} after event {}", step.version, application.version));
    }
    for name in mem::take(&mut application.touched) {
        let member = step.table.get(&name).filter(|row| row.is_live());
        let reported = application.members.get(&name);
        if member != reported {
            return Err(format!("has {member:?} of {name}, its events report {reported:?}"));
        }
    }
    Ok(())
}

impl Application {
    /// Checks that events are numbered without a gap. [`Fact::Lagged`] replaces as many events as it reports.
    fn count(&mut self, event: &Event) -> Result<(), String> {
        let increment = if let Fact::Lagged { missed } = event.fact { missed } else { 1 };
        let expected = self.version + increment;
        self.version = event.version;
        if event.version == expected { Ok(()) } else { Err(format!("event {expected} is {event:?}")) }
    }

    fn apply(&mut self, event: &Event, table: &Table) -> Result<(), String> {
        match &event.fact {
            Fact::Joined { member } => {
                self.departed.remove(&member.name);
                if self.members.insert(member.name.clone(), Row::of_peer(member)).is_some() {
                    return Err(format!("{} joined twice", member.name));
                }
            }
            Fact::Suspected { member, .. }
            | Fact::Refuted { member }
            | Fact::AddressChanged { member, .. }
            | Fact::SelfRefuted { member } => {
                let row = self.member(&member.name)?;
                *row = Row { registers: mem::take(&mut row.registers), ..Row::of_peer(member) };
            }
            Fact::Restarted { member } => *self.member(&member.name)? = Row::of_peer(member),
            Fact::Failed { member, .. } | Fact::Left { member } => {
                self.member(&member.name)?;
                self.members.swap_remove(&member.name);
                self.departed.insert(member.name.clone());
            }
            Fact::Updated { member, key, value } => {
                let registers = &mut self.member(member)?.registers;
                match value {
                    Some(value) => registers.insert(key.to_string(), value.to_vec()),
                    None => registers.remove(&**key),
                };
            }
            Fact::Forgotten { member } => {
                let was_departed = self.departed.remove(member);
                if !was_departed {
                    return Err(format!("forgets {member}, which was neither dead nor left"));
                }
            }
            // An application that was too slow reads the whole table again.
            Fact::Lagged { .. } => {
                let (live, departed): (Table, Table) =
                    table.clone().into_iter().partition(|(_, row)| row.is_live());
                self.members = live;
                self.departed = departed.into_keys().collect();
            }
            _ => {}
        }
        Ok(())
    }

    fn member(&mut self, name: &Name) -> Result<&mut Row, String> {
        self.members.get_mut(name).ok_or_else(|| format!("reports {name}, which is not a member"))
    }
}

/// S19: a node reports a name conflict only with a node that has the same name. Delayed frames of an earlier run may come from a
/// former address of the node itself.
pub(super) fn name_conflicts_are_real(step: &NodeStep<'_>) -> Result<(), String> {
    for event in step.events {
        if let Fact::NameClaimed { addr } | Fact::NameConflict { addr } = &event.fact
            && let Some(member) = step.truth.member_at(addr).filter(|member| *member != step.observer)
        {
            return Err(format!("reports another {} at {addr}, the address of {member}", step.observer));
        }
    }
    Ok(())
}

/// Joins that each node has reported of each member since conditions are constant. A later epoch counts apart, because a
/// restart is a real change.
#[derive(Default)]
pub(super) struct Joins {
    since: Option<Instant>,
    counts: BTreeMap<(NodeId, Name, Epoch), u32>,
}

/// Joins that are allowed at any pace, as the updates of a join and of a failure may cross.
const FREE_JOINS: u32 = 3;

/// L11: no member flaps for ever. Under constant conditions, a member that fails again and again rejoins after ever longer
/// intervals.
pub(super) fn flapping_slows_down(joins: &mut Joins, step: &NodeStep<'_>) -> Result<(), String> {
    if joins.since != step.steady_since {
        *joins = Joins { since: step.steady_since, counts: BTreeMap::new() };
    }
    let Some(since) = joins.since else { return Ok(()) };
    for event in step.events {
        let Fact::Joined { member } = &event.fact else { continue };
        let count = joins.counts.entry((step.node, member.name.clone(), member.epoch)).or_default();
        *count += 1;
        let bound = joins_max(step.time.since(since), step.config.heal_interval / 2);
        if *count > bound {
            return Err(format!("sees {} join {count} times, the bound is {bound}", member.name));
        }
    }
    Ok(())
}

/// Returns how many joins fit into `time` if each interval between them is twice as long as the one before.
fn joins_max(time: Duration, first_interval: Duration) -> u32 {
    let intervals = time.as_nanos() / first_interval.as_nanos().max(1);
    FREE_JOINS + (intervals + 1).ilog2()
}

#[cfg(test)]
mod tests {
    use swim_core::State::{Alive, Dead, Suspect};

    use super::super::step::{all_nodes, each_run};
    use super::super::test_step::{TestStep, addr, at, name, peer, row};
    use super::*;

    fn joined(text: &str, row: &Row) -> Fact {
        Fact::Joined { member: peer(text, row) }
    }

    /// `me` has started and reported itself.
    fn started() -> TestStep {
        TestStep::new().event(joined("me", &row(1, 0, Alive)))
    }

    #[track_caller]
    fn violates(step: &TestStep, part: &str) {
        step.violates(&mut each_run(events_give_the_table), part);
    }

    #[test]
    fn a_change_without_an_event_is_reported() {
        let x = row(1, 0, Alive);
        let changed = started().change("x", None, Some(x.clone()));
        violates(&changed, "its events report None");
        changed.event(joined("x", &x)).obeys(&mut each_run(events_give_the_table));
        let suspect = Row { state: Suspect, ..x.clone() };
        violates(&started().event(joined("x", &x)).change("x", Some(x), Some(suspect)), "Suspect");
    }

    #[test]
    fn an_event_without_a_change_is_reported() {
        violates(&started().event(joined("x", &row(1, 0, Alive))), "its events report Some");
    }

    #[test]
    fn a_register_without_an_event_is_reported() {
        let x = row(1, 0, Alive);
        let with_role = Row { registers: [("role".into(), b"db".into())].into(), ..x.clone() };
        let step = started().event(joined("x", &x)).change("x", None, Some(with_role));
        violates(&step, "role");
        let updated = Fact::Updated { member: name("x"), key: "role".into(), value: Some(b"db"[..].into()) };
        step.event(updated).obeys(&mut each_run(events_give_the_table));
    }

    #[test]
    fn events_in_an_impossible_order_are_reported() {
        let x = row(1, 0, Alive);
        let member = peer("x", &x);
        violates(&started().event(joined("x", &x)).event(joined("x", &x)), "x joined twice");
        violates(
            &started().event(Fact::Refuted { member: member.clone() }),
            "reports x, which is not a member",
        );
        violates(&started().event(Fact::Left { member }), "reports x, which is not a member");
        let forgotten = Fact::Forgotten { member: name("x") };
        violates(&started().event(forgotten), "forgets x, which was neither dead nor left");
        let failed = Fact::Failed { member: peer("x", &Row { state: Dead, ..x.clone() }), by: None };
        let fails_twice = started().event(joined("x", &x)).event(failed.clone()).event(failed);
        violates(&fails_twice, "which is not a member");
    }

    #[test]
    fn a_gap_in_the_numbers_is_reported() {
        let mut step = started();
        step.events[0].version = 2;
        violates(&step, "event 1 is Event { version: 2");
        violates(&TestStep { version: 2, ..started() }, "has version 2 after event 1");
    }

    #[test]
    fn a_slow_application_reads_the_table_again() {
        let x = row(1, 0, Alive);
        let mut step = started().event(Fact::Lagged { missed: 3 }).change("x", None, Some(x));
        violates(&step, "event 4 is");
        (step.events[1].version, step.version) = (4, 4);
        step.obeys(&mut each_run(events_give_the_table));
    }

    #[test]
    fn a_name_conflict_with_a_member_of_another_name_is_reported() {
        let law = &mut name_conflicts_are_real;
        let mut step = TestStep::new().event(Fact::NameClaimed { addr: addr(9) });
        step.obeys(law);
        step.truth.set_addr(&name("me"), &addr(9));
        step.obeys(law);
        step.truth.set_addr(&name("x"), &addr(9));
        step.violates(law, "the address of x");
    }

    #[test]
    fn twice_the_time_allows_one_join_more() {
        let bound = |seconds| joins_max(Duration::from_secs(seconds), Duration::from_secs(5));
        assert_eq!([0, 5, 15, 35, 75, 600, 1_200].map(bound), [3, 4, 5, 6, 7, 9, 10]);
    }

    /// Returns the first join of `x` that is reported, if it joins every ten seconds, in one epoch or in later ones.
    fn reported_join(steady_since: Option<Instant>, restarts: bool) -> Option<u64> {
        let law = &mut all_nodes(flapping_slows_down);
        (0..20).find(|&time| {
            let epoch = if restarts { time } else { 1 };
            let step = TestStep { now: at(10 * time), steady_since, ..TestStep::new() };
            step.event(joined("x", &row(epoch, 0, Alive))).check(law).is_err()
        })
    }

    #[test]
    fn a_member_that_flaps_at_a_constant_pace_is_reported_under_constant_conditions() {
        assert_eq!(reported_join(Some(Instant::ZERO), false), Some(6));
        assert_eq!(reported_join(Some(Instant::ZERO), true), None);
        assert_eq!(reported_join(None, false), None);
    }
}
