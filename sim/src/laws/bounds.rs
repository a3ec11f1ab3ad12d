//! Bounds of what a node stores, queues and sends at once.

use std::time::Duration;

use swim_core::{DropReason, Event, Fact, Instant, REGISTERS_MAX, Stats, Transmit};

use super::step::{Attacker, Input, NodeStep};
use super::wire::WireMessage;
use crate::Arrival;

/// B1: a member table has at most [`max_members`](swim_core::Config::max_members) rows. Remembers the highest setting, as
/// the node forgets no member when the setting is lowered.
pub(super) fn tables_are_bounded(highest: &mut usize, step: &NodeStep<'_>) -> Result<(), String> {
    *highest = (step.config.max_members as usize).max(*highest);
    let rows = step.table.len();
    if rows > *highest { Err(format!("remembers {rows} members, the bound is {highest}")) } else { Ok(()) }
}

/// Streams open at a time.
const STREAMS_MAX: usize = 255;
/// Watches at a time: two outbound and six inbound ones, and as many that are being closed.
const WATCHES_MAX: usize = 16;
/// Indirect probes for other members in progress at a time.
const RELAYS_MAX: usize = 64;

/// B3: the gossip queue holds at most one claim for each member and one entry for each register, and streams and relayed
/// probes are bounded.
pub(super) fn work_is_bounded(step: &NodeStep<'_>) -> Result<(), String> {
    let (rows, load) = (step.table.len(), step.load);
    let exceeds_table = load.claims > rows || load.registers > rows * REGISTERS_MAX;
    if exceeds_table || load.streams > STREAMS_MAX || load.relays > RELAYS_MAX || step.watches > WATCHES_MAX {
        return Err(format!("has {load:?} in progress and knows {rows} members"));
    }
    Ok(())
}

/// Deadlines of a node that only probes: the probe, its response, the next attempt to reconnect, joining through seeds
/// that never responded, and seeds of an earlier epoch.
const PROBING_DEADLINES: usize = 5;
/// Streams to departed members at a time: one to a failed member, one to an address of a forgotten one, one to a seed.
const RECONNECTS: usize = 3;
/// With a heal interval above this, responses from the time of the faults may still be stored at the end of the run.
const LONG_HEAL_INTERVAL: Duration = Duration::from_secs(120);
/// Responses that a node stores for a heal interval.
const STORED_RESPONSES: usize = 64;

/// B7: in a quiet cluster a node has no gossip, no relayed probes, no streams except to departed members, and no deadlines
/// except for probes and reconnects.
///
/// Remembers when streams were accepted. Each may last until its timeout: a node cannot keep others from connecting, and TCP
/// repeats a SYN minutes after a partition.
pub(super) fn quiet_nodes_have_no_work(
    accepted: &mut Vec<Instant>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    accepted.retain(|&at| step.time.since(at) <= step.config.stream_timeout);
    if let Some((_, Arrival::Accepted { .. })) = step.arrival {
        accepted.push(step.time);
    }
    // Streams of before the quiet phase may last until their timeout.
    let is_settled =
        step.quiet_since.is_some_and(|since| step.time.since(since) > step.config.stream_timeout);
    if !is_settled {
        return Ok(());
    }
    let load = step.load;
    // Includes members that had departed before the node learned of them, which its table does not list.
    let departed = step.truth.addr_count().saturating_sub(step.live);
    let responses = if step.config.heal_interval > LONG_HEAL_INTERVAL { STORED_RESPONSES } else { 0 };
    let deadlines = PROBING_DEADLINES + RECONNECTS + responses + departed + accepted.len();
    // A node that knows no other keeps what it has announced for the first one that joins.
    let has_gossip = step.live > 1 && load.claims + load.registers + load.relays > 0;
    if has_gossip || load.streams > RECONNECTS + accepted.len() || load.deadlines > deadlines {
        return Err(format!(
            "has {load:?} in progress in a quiet cluster, where {departed} members are dead or left"
        ));
    }
    Ok(())
}

/// B8: counters only increase. Remembers them, and the number of events.
pub(super) fn counters_only_increase(
    (last_version, last): &mut (u64, Stats),
    step: &NodeStep<'_>,
) -> Result<(), String> {
    let (version, stats) = (step.version, step.stats);
    if version < *last_version
        || counters(stats).iter().zip(&counters(last)).any(|(now, before)| now < before)
        || DropReason::ALL.iter().any(|&reason| stats.dropped(reason) < last.dropped(reason))
    {
        return Err(format!("has counted {stats:?} after {last:?}, version {version} after {last_version}"));
    }
    last.clone_from(stats);
    *last_version = version;
    Ok(())
}

fn counters(stats: &Stats) -> [u64; 15] {
    [
        stats.datagrams_sent,
        stats.datagram_bytes_sent,
        stats.other_zone_bytes_sent,
        stats.datagrams_received,
        stats.datagram_bytes_received,
        stats.gossip_sent,
        stats.probes,
        stats.probes_indirect,
        stats.probes_failed,
        stats.refutations,
        stats.claims_adopted,
        stats.registers_adopted,
        stats.digests_sent,
        stats.records_sent,
        stats.syncs,
    ]
}

/// B9: at most [`max_events`](swim_core::Config::max_events) events wait for the application, plus one that reports the
/// loss of others, and the last event of the node.
///
/// Remembers the highest setting since the application last took events, as events that wait already are kept when the
/// setting is lowered.
pub(super) fn events_are_bounded(highest: &mut usize, step: &NodeStep<'_>) -> Result<(), String> {
    let is_final = |event: &Event| matches!(event.fact, Fact::HasLeft | Fact::NameConflict { .. });
    let count = step.events.len() - usize::from(step.events.last().is_some_and(is_final));
    let current = step.config.max_events as usize + 1;
    let bound = current.max(*highest);
    *highest = if step.takes_events { current } else { bound };
    if count > bound { Err(format!("{count} events waited, the bound is {bound}")) } else { Ok(()) }
}

/// Responses to one datagram of anti-entropy: eight datagrams of records, one that requests records, and one that refutes
/// or acknowledges what the datagram carried.
const SYNC_RESPONSES_MAX: usize = 8 + 2;
/// Members that a node probes in a probe interval because an update gives them an implausibly late epoch.
const EPOCH_CHECKS_MAX: usize = 8;
/// Checks of exits at a time, and the hints in one round of each.
const EXIT_CHECKS_MAX: usize = 32;
const HINTS_MAX: usize = 16;
/// Streams to other seeds that a node aborts once one seed has responded.
const OTHER_SEEDS: usize = 2;
/// Addresses that a joining node dials at once to find the cluster, if it has only reached members that are joining, too.
const SEARCHED_MAX: usize = 16;

/// B11: a node answers one input with a bounded number of outputs.
pub(super) fn outputs_for_one_input_are_bounded(step: &NodeStep<'_>) -> Result<(), String> {
    // Batched outputs result from many inputs.
    if step.is_batched {
        return Ok(());
    }
    let helpers = usize::from(step.config.indirect_probes);
    let fanout = usize::from(step.config.gossip_fanout);
    let dials = || step.sent.iter().filter(|it| matches!(it.transmit, Transmit::Connect { .. })).count();
    let bound = match step.input {
        Input::Datagram => (2 + helpers).max(SYNC_RESPONSES_MAX),
        // For each member with a new address the node verifies the old one.
        Input::Stream => 2 + helpers + step.table.len() + OTHER_SEEDS + dials().min(SEARCHED_MAX),
        // A probe, its indirect probes, a gossip round and a few seeds may be due together.
        Input::Start | Input::Timeout | Input::Command => 2 + helpers + fanout + 3,
    };
    let bound = if step.attacker == Attacker::None { bound } else { bound + EPOCH_CHECKS_MAX };
    // A node that leaves closes its watches.
    let bound = bound + step.watches;
    // A node responds to each removed register of its own, which a member still has, with a tombstone.
    let is_register =
        |it: &&Option<Vec<WireMessage>>| matches!(it.as_deref(), Some([WireMessage::Register { .. }]));
    let bound = bound + step.datagrams.iter().filter(is_register).count().min(swim_core::REGISTERS_MAX);
    let count = step.sent.len();
    // After a pause of the process, or a datagram that suspects several members, the last attempts to reach all of them
    // are due together, with the nacks for all relayed probes.
    let last_attempts = step.table.len().saturating_sub(1) * (2 + helpers);
    let hints = step.table.len().min(EXIT_CHECKS_MAX) * step.table.len().min(HINTS_MAX);
    let due_together = last_attempts + hints + RELAYS_MAX;
    if count > bound && (step.input != Input::Timeout || count > bound + due_together) {
        return Err(format!("answers one {:?} with {count} outputs, the bound is {bound}", step.input));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use swim_core::Load;
    use swim_core::State::{Alive, Suspect};

    use super::super::step::each_run;
    use super::super::test_step::{TestStep, addr, at, name, row};
    use super::*;

    #[test]
    fn a_table_above_its_bound_is_reported() {
        let law = &mut each_run(tables_are_bounded);
        let alive = || Some(row(1, 0, Alive));
        let mut step = TestStep::new().change("x", None, alive());
        step.config.max_members = 2;
        step.obeys(law);
        step.change("y", None, alive()).violates(law, "remembers 3 members");
    }

    #[test]
    fn a_lower_bound_applies_to_the_table_after_a_restart() {
        let law = &mut each_run(tables_are_bounded);
        let alive = || Some(row(1, 0, Alive));
        let mut step = TestStep::new().change("x", None, alive()).change("y", None, alive());
        step.obeys(law);
        step.config.max_members = 2;
        step.obeys(law);
        step.input = Input::Start;
        step.violates(law, "remembers 3 members, the bound is 2");
    }

    #[test]
    fn work_above_its_bound_is_reported() {
        let most = Load { claims: 1, registers: REGISTERS_MAX, relays: 64, streams: 255, ..Load::default() };
        let has = |load| TestStep { load, ..TestStep::new() };
        has(most).obeys(&mut work_is_bounded);
        for load in [
            Load { claims: 2, ..most },
            Load { registers: REGISTERS_MAX + 1, ..most },
            Load { relays: 65, ..most },
            Load { streams: 256, ..most },
        ] {
            has(load).violates(&mut work_is_bounded, "knows 1 members");
        }
    }

    fn quiet(load: Load) -> TestStep {
        TestStep { now: at(30), quiet_since: Some(at(10)), load, live: 2, ..TestStep::new() }
    }

    #[test]
    fn work_in_a_quiet_cluster_is_reported() {
        quiet(Load { deadlines: 3, ..Load::default() }).obeys(&mut each_run(quiet_nodes_have_no_work));
        for load in [
            Load { claims: 1, ..Load::default() },
            Load { registers: 1, ..Load::default() },
            Load { relays: 1, ..Load::default() },
            Load { streams: 4, ..Load::default() },
            Load { deadlines: 9, ..Load::default() },
        ] {
            quiet(load).violates(&mut each_run(quiet_nodes_have_no_work), "in a quiet cluster");
            TestStep { now: at(20), ..quiet(load) }.obeys(&mut each_run(quiet_nodes_have_no_work));
        }
    }

    #[test]
    fn an_accepted_stream_may_last_until_its_timeout() {
        let law = &mut each_run(quiet_nodes_have_no_work);
        let busy = || quiet(Load { streams: 4, ..Load::default() });
        let arrival = Some((swim_core::StreamId::Accepted(1), Arrival::Accepted { from: addr(2) }));
        TestStep { arrival, ..busy() }.obeys(law);
        TestStep { now: at(40), ..busy() }.obeys(law);
        TestStep { now: at(41), ..busy() }.violates(law, "in a quiet cluster");
    }

    #[test]
    fn a_node_alone_may_keep_its_gossip() {
        let step = quiet(Load { claims: 1, ..Load::default() });
        TestStep { live: 1, ..step }.obeys(&mut each_run(quiet_nodes_have_no_work));
    }

    #[test]
    fn each_dead_or_left_member_may_have_a_deadline() {
        let mut step = quiet(Load { deadlines: 9, ..Load::default() });
        step.live = 1;
        step.truth.set_addr(&name("me"), &addr(1));
        step.truth.set_addr(&name("x"), &addr(2));
        step.obeys(&mut each_run(quiet_nodes_have_no_work));
    }

    #[test]
    fn responses_may_be_stored_for_a_long_heal_interval() {
        let mut step = quiet(Load { deadlines: 9, ..Load::default() });
        step.config.heal_interval = LONG_HEAL_INTERVAL * 2;
        step.obeys(&mut each_run(quiet_nodes_have_no_work));
        step.load.deadlines += STORED_RESPONSES;
        step.violates(&mut each_run(quiet_nodes_have_no_work), "in a quiet cluster");
    }

    #[test]
    fn a_counter_that_decreases_is_reported() {
        let law = &mut each_run(counters_only_increase);
        let mut step = TestStep::new();
        step.stats.probes = u64::MAX;
        step.obeys(law);
        step.stats.probes = 0;
        step.violates(law, "after Stats");
        step.input = Input::Start;
        step.obeys(law);
        step.input = Input::Datagram;
        step.version = 5;
        step.obeys(law);
        step.version = 4;
        step.violates(law, "version 4 after 5");
    }

    fn waited(count: u64) -> TestStep {
        (0..count).fold(TestStep::new(), |step, _| step.event(Fact::Lagged { missed: 1 }))
    }

    #[test]
    fn an_event_queue_above_its_bound_is_reported() {
        waited(4097).obeys(&mut each_run(events_are_bounded));
        waited(4098).violates(&mut each_run(events_are_bounded), "4098 events waited, the bound is 4097");
    }

    #[test]
    fn events_that_wait_already_are_kept_when_the_bound_is_lowered() {
        let law = &mut each_run(events_are_bounded);
        let polls = |takes_events, max_events, count| {
            let mut step = TestStep { takes_events, ..waited(count) };
            step.config.max_events = max_events;
            step
        };
        polls(false, 100, 0).obeys(law);
        polls(true, 20, 50).obeys(law);
        polls(true, 20, 50).violates(law, "50 events waited, the bound is 21");
    }

    fn sends(input: Input, count: usize) -> TestStep {
        (0..count).fold(TestStep { input, ..TestStep::new() }, |step, _| step.datagram(addr(1), vec![0]))
    }

    #[test]
    fn amplification_of_one_input_is_reported() {
        let law = &mut outputs_for_one_input_are_bounded;
        sends(Input::Datagram, 10).obeys(law);
        sends(Input::Datagram, 11).violates(law, "answers one Datagram with 11 outputs, the bound is 10");
        let attacked = |count| TestStep { attacker: Attacker::WithFaults, ..sends(Input::Datagram, count) };
        attacked(18).obeys(law);
        attacked(19).violates(law, "answers one Datagram with 19 outputs, the bound is 18");
    }

    #[test]
    fn each_member_may_cause_last_attempts_at_one_timeout() {
        let law = &mut outputs_for_one_input_are_bounded;
        let woken = || sends(Input::Timeout, 80);
        woken().violates(law, "answers one Timeout with 80 outputs, the bound is 11");
        woken().change("x", None, Some(row(1, 0, Suspect))).obeys(law);
        TestStep { is_batched: true, ..woken() }.obeys(law);
    }
}
