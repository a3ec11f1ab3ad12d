//! Laws of failure detection (SWIM §3.1, §4.2 and §4.3, Lifeguard §IV): each member is probed in time, through other members
//! too, and a suspect has time to refute.

use std::time::Duration;

use swim_codec::{MemberId, Status};
use swim_core::{Addr, Fact, Instant, Name, State};

use super::step::{Input, NodeStep};
use super::view::{Row, Version};
use super::wire::WireMessage;
use super::{Map, Set};
use crate::NodeId;

/// S10: a running node always has a deadline, and one that has ended has none. The engine checks that a deadline moves once
/// it has expired.
pub(super) fn running_nodes_have_a_deadline(step: &NodeStep<'_>) -> Result<(), String> {
    match step.timeout {
        None if !step.has_ended => Err("runs without a deadline".into()),
        Some(due) if step.has_ended => Err(format!("has ended and wants to be woken at {due}")),
        Some(_) | None => Ok(()),
    }
}

/// Start of a node's last probe, or the last time when it had no reason to probe.
#[derive(Clone, Copy)]
pub(super) struct LastProbe {
    at: Instant,
    /// Number of probes so far.
    count: u64,
    /// Longest time until the next probe.
    limit: Duration,
    /// The node had no member to probe.
    is_idle: bool,
    /// The node's deadline at that time.
    due: Option<Instant>,
}

/// S10: a node that knows other members starts a probe in each [`probe_interval`](swim_core::Config::probe_interval)
/// (SWIM §3.1), which its local health score may lengthen (Lifeguard §IV-A).
pub(super) fn each_interval_has_a_probe(
    last: &mut Option<LastProbe>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    let (now, count, config) = (step.now, step.stats.probes, step.config);
    // One interval more, because a node may learn of its first member just after an interval began. One timeout more, for
    // a response over a stream.
    let stretch = u32::from(config.health_max) + 1;
    let limit = config.probe_interval * (stretch + 1) + config.probe_timeout * stretch;
    let is_idle = !step.is_running() || step.live < 2;
    let current = LastProbe { at: step.latest, count, limit, is_idle, due: step.timeout };
    let last = last.get_or_insert(current);
    let pause = last.due.filter(|&due| now > due).map(|due| now.since(due));
    last.due = step.timeout;
    if is_idle || last.is_idle || count != last.count || step.input == Input::Start {
        *last = current;
    } else if limit != last.limit {
        // New settings apply after the current probe.
        *last = LastProbe { at: step.latest + config.probe_interval, ..current };
    } else if let Some(pause) = pause {
        // After a pause of its process, a node extends the current probe by as much, and by the time to read its socket.
        *last = LastProbe { at: now.max(last.at) + pause + config.probe_timeout, ..current };
    }
    let waited = now.since(last.at);
    if step.input == Input::Timeout && waited > limit {
        return Err(format!("has probed no member for {waited:?}"));
    }
    Ok(())
}

/// Probes for each live member within which all of them must have had a turn. A probe to another zone may be one of ten, in
/// every second round, and each member may take three probes in a row.
const PROBES_PER_TURN: u64 = 64;
/// Probes of a node between two checks, as each check visits all members.
const CHECK_INTERVAL: u64 = 32;

#[derive(Default)]
pub(super) struct Turns {
    /// Number of probes at the last check.
    checked_at: u64,
    /// Highest number of live members.
    most_live: u64,
    /// Number of probes at the last ping to each live member, or when the node learned of it.
    last_pings: Map<Addr, u64>,
}

/// B12: a node probes each member that it knows within a bounded number of probes (SWIM §4.3), whatever its zone.
pub(super) fn all_members_are_probed(turns: &mut Turns, step: &NodeStep<'_>) -> Result<(), String> {
    let probes = step.stats.probes;
    turns.most_live = turns.most_live.max(step.live as u64);
    for change in step.changes.iter().filter(|change| change.subject != *step.observer) {
        let live = |row: &Option<Row>| row.as_ref().filter(|row| row.is_live()).map(|row| row.addr.clone());
        let (before, after) = (live(&change.before), live(&change.after));
        if before != after {
            before.map(|addr| turns.last_pings.swap_remove(&addr));
            turns.last_pings.extend(after.map(|addr| (addr, probes)));
        }
    }
    for (sent, messages) in step.sent.iter().zip(step.datagrams) {
        if messages.iter().flatten().any(|message| matches!(message, WireMessage::Ping(_)))
            && let Some(last) = sent.to().and_then(|to| turns.last_pings.get_mut(to))
        {
            *last = probes;
        }
    }
    if probes < turns.checked_at + CHECK_INTERVAL {
        return Ok(());
    }
    turns.checked_at = probes;
    let limit = PROBES_PER_TURN * turns.most_live;
    match turns.last_pings.iter().find(|(_, last)| probes > *last + limit) {
        Some((addr, last)) => Err(format!("has not pinged {addr} in its last {} probes", probes - last)),
        None => Ok(()),
    }
}

/// Alive members for an indirect probe: the node, its target, and a helper.
const INDIRECT_PROBE_MEMBERS: usize = 3;

#[derive(Default)]
pub(super) struct IndirectProbes {
    /// The current probe of each node.
    current: Map<NodeId, CurrentProbe>,
    /// Versions of members that each node was said to suspect, by updates that it received or verified with the member.
    /// They stem from an earlier epoch of the node. It adopts them if the member does not refute.
    attributed: Set<(NodeId, Name, Version)>,
    /// When each node last asked helpers about a member. The check of an exit does so beside the probes.
    asked_about: Map<(NodeId, MemberId), Instant>,
}

#[derive(Clone, Copy)]
struct CurrentProbe {
    /// Number of the probe.
    count: u64,
    /// There was a helper at every call so far.
    has_helper: bool,
    has_asked: bool,
}

/// S10: a node suspects a member only after indirect probes through other members (SWIM §3.1).
pub(super) fn suspicions_follow_indirect_probes(
    probes: &mut IndirectProbes,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    let alive = step.table.values().filter(|row| row.state == State::Alive);
    let has_helper = alive.take(INDIRECT_PROBE_MEMBERS).count() == INDIRECT_PROBE_MEMBERS
        && step.config.indirect_probes > 0;
    let count = step.stats.probes;
    let next = CurrentProbe { count, has_helper, has_asked: false };
    let current = probes.current.entry(step.node).or_insert(next);
    let sent = step.datagrams.iter().flatten().flatten();
    current.has_asked |= sent.clone().any(|message| matches!(message, WireMessage::PingReq(_)));
    for message in sent.clone() {
        if let WireMessage::PingReq(target) = message {
            probes.asked_about.insert((step.node, *target), step.now);
        }
    }
    let longest_round = step.config.probe_timeout * (u32::from(step.config.health_max) + 1);
    let was_checked = |member: &Name| {
        probes
            .asked_about
            .get(&(step.node, member.id()))
            .is_some_and(|&at| step.now.since(at) <= longest_round)
    };

    let suspect = step.events.iter().find_map(|event| match &event.fact {
        Fact::Suspected { member, by: Some(by) } if by == step.observer => {
            let version = Version { epoch: member.epoch, incarnation: member.incarnation };
            let is_attributed = probes.attributed.contains(&(step.node, member.name.clone(), version));
            Some(&member.name).filter(|name| !is_attributed && !has_new_address_or_epoch(name, step))
        }
        _ => None,
    });
    let received = step.received.into_iter().flatten().chain(step.received_on_stream);
    probes.attributed.extend(received.chain(sent).filter_map(|message| match message {
        WireMessage::Claim {
            member, version, status: Status::Suspect { by } | Status::Dead { by }, ..
        } if *by == step.observer_id => Some((step.node, member.clone(), *version)),
        _ => None,
    }));

    let asked_nobody = current.has_helper && !current.has_asked;
    current.has_helper &= has_helper;
    if count != current.count || step.input == Input::Start {
        *current = next;
    }
    match suspect {
        Some(suspect) if asked_nobody && !was_checked(suspect) && step.input == Input::Timeout => {
            Err(format!("suspects {suspect} without an indirect probe"))
        }
        _ => Ok(()),
    }
}

/// Whether this call brought an epoch or an address of the member, which the node's own suspicion does not.
fn has_new_address_or_epoch(name: &Name, step: &NodeStep<'_>) -> bool {
    step.events.iter().any(|event| match &event.fact {
        Fact::Joined { member } | Fact::Restarted { member } | Fact::AddressChanged { member, .. } => {
            member.name == *name
        }
        _ => false,
    })
}

#[derive(Clone, Copy)]
pub(super) struct Suspicion {
    since: Instant,
    /// Shortest time that any settings since then have given the suspect.
    time: Duration,
}

/// S10: a node declares a member dead only after it has suspected it long enough for a refutation (SWIM §4.2, Lifeguard
/// §IV-B), whatever other members claim. Remembers the node's suspicions.
pub(super) fn suspects_have_time_to_refute(
    suspicions: &mut Map<Name, Suspicion>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    let fewest_live = step.live.saturating_sub(step.changes.len());
    // A node accepts the claim of another one that a member is dead after half of the shortest suspicion time, or three probe
    // intervals before the end of a tolerated pause.
    let interval = step.config.probe_interval;
    let time = match step.config.tolerated_pause {
        Some(pause) => pause.saturating_sub(interval * 3).max(interval / 2),
        None => step.config.suspicion_time(fewest_live, u8::MAX) / 2,
    };
    suspicions.values_mut().for_each(|suspicion| suspicion.time = suspicion.time.min(time));
    for change in step.changes {
        let was_live = change.before.as_ref().is_some_and(Row::is_live);
        let suspicion = suspicions.swap_remove(&change.subject);
        match change.after.as_ref().map(|row| row.state) {
            Some(State::Suspect) => {
                let suspicion = suspicion.unwrap_or(Suspicion { since: step.now, time });
                suspicions.insert(change.subject.clone(), suspicion);
            }
            Some(State::Dead) if was_live => {
                let had_time = suspicion.is_some_and(|it| step.latest.since(it.since) >= it.time);
                // The member may have left in this call, before it was declared dead. Without events that is unknown.
                let leaves =
                    |fact: &Fact| matches!(fact, Fact::Left { member } if member.name == change.subject);
                // S21 judges those.
                let has_exited = step.exits.iter().any(|exit| exit.member == change.subject);
                if !had_time
                    && !has_exited
                    && step.takes_events
                    && !step.events.iter().any(|event| leaves(&event.fact))
                {
                    return Err(format!("declares {} dead, which had no time to refute", change.subject));
                }
            }
            Some(State::Dead | State::Left | State::Alive) | None => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use swim_codec::{Claim, Message, Nonce, PingReq};
    use swim_core::State::{Alive, Dead, Left, Suspect};

    use super::super::step::{all_nodes, each_run};
    use super::super::test_step::{TestStep, addr, at, frame, name, peer, ping, row};
    use super::*;

    #[test]
    fn a_running_node_without_a_deadline_and_an_ended_one_with_it_are_reported() {
        let law = &mut running_nodes_have_a_deadline;
        TestStep::new().obeys(law);
        TestStep { timeout: None, ..TestStep::new() }.violates(law, "runs without a deadline");
        TestStep { timeout: None, has_ended: true, ..TestStep::new() }.obeys(law);
        TestStep { has_ended: true, ..TestStep::new() }.violates(law, "has ended");
    }

    /// A node that knows this number of live members, itself included.
    fn woken(seconds: u64, live: usize) -> TestStep {
        let timeout = Some(at(60));
        TestStep { now: at(seconds), live, input: Input::Timeout, timeout, ..TestStep::new() }
    }

    #[test]
    fn a_node_that_stops_probing_is_reported() {
        let law = &mut each_run(each_interval_has_a_probe);
        woken(10, 2).obeys(law);
        woken(24, 2).obeys(law);
        woken(25, 2).violates(law, "has probed no member for 15s");
        let mut probes = woken(26, 2);
        probes.stats.probes = 1;
        probes.obeys(law);
    }

    #[test]
    fn a_paused_node_need_not_have_probed_in_between() {
        let law = &mut each_run(each_interval_has_a_probe);
        woken(10, 2).obeys(law);
        woken(70, 2).obeys(law);
    }

    #[test]
    fn the_interval_counts_from_the_highest_time_that_the_node_knew() {
        let law = &mut each_run(each_interval_has_a_probe);
        TestStep { latest: at(30), ..woken(10, 2) }.obeys(law);
        woken(21, 2).obeys(law);
        woken(44, 2).obeys(law);
        woken(45, 2).violates(law, "has probed no member for 15s");
    }

    #[test]
    fn new_settings_also_count_from_the_highest_time_that_the_node_knew() {
        let law = &mut each_run(each_interval_has_a_probe);
        woken(30, 2).obeys(law);
        let shorter = |seconds: u64| {
            let mut step = TestStep { latest: at(seconds.max(30)), ..woken(seconds, 2) };
            step.config.health_max = 0;
            step
        };
        shorter(10).obeys(law);
        shorter(29).obeys(law);
        shorter(34).violates(law, "has probed no member for 3s");
    }

    #[test]
    fn a_shorter_interval_applies_after_the_current_probe() {
        let law = &mut each_run(each_interval_has_a_probe);
        woken(10, 2).obeys(law);
        let shorter = |seconds| {
            let mut step = woken(seconds, 2);
            step.config.health_max = 0;
            step
        };
        shorter(11).obeys(law);
        shorter(14).obeys(law);
        shorter(15).violates(law, "has probed no member for 3s");
    }

    #[test]
    fn a_node_without_other_members_need_not_probe() {
        let law = &mut each_run(each_interval_has_a_probe);
        woken(10, 1).obeys(law);
        woken(99, 1).obeys(law);
        woken(100, 2).obeys(law);
    }

    fn after(probes: u64) -> TestStep {
        let mut step = TestStep::new();
        (step.live, step.stats.probes) = (2, probes);
        step
    }

    #[test]
    fn a_member_that_is_never_probed_is_reported() {
        let law = &mut each_run(all_members_are_probed);
        after(0).change("x", None, Some(row(5, 5, Alive))).obeys(law);
        after(128).obeys(law);
        after(200).violates(law, "has not pinged 127.0.0.1:1 in its last 200 probes");
    }

    #[test]
    fn a_ping_is_a_turn_and_a_dead_member_needs_none() {
        let law = &mut each_run(all_members_are_probed);
        after(0).change("x", None, Some(row(5, 5, Alive))).obeys(law);
        after(100).datagram(addr(1), frame(&[ping()])).obeys(law);
        after(200).obeys(law);
        after(210).change("x", Some(row(5, 5, Alive)), Some(row(5, 5, Dead))).obeys(law);
        after(1_000).obeys(law);
    }

    /// `me` in a cluster with `x` and `y`, during this probe.
    fn probing(probe: u64) -> TestStep {
        let mut step = TestStep { input: Input::Timeout, ..TestStep::new() };
        step.stats.probes = probe;
        step.table.extend(["x", "y"].map(|other| (name(other), row(5, 5, Alive))));
        step
    }

    fn suspects(member: &str, row: &Row) -> TestStep {
        probing(2).event(Fact::Suspected { member: peer(member, row), by: Some(name("me")) })
    }

    fn suspects_x() -> TestStep {
        suspects("x", &row(5, 5, Suspect))
    }

    #[test]
    fn a_suspicion_without_an_indirect_probe_is_reported() {
        let law = &mut all_nodes(suspicions_follow_indirect_probes);
        probing(1).obeys(law);
        suspects_x().violates(law, "suspects x without an indirect probe");
    }

    #[test]
    fn a_suspicion_after_an_indirect_probe_or_without_a_helper_is_allowed() {
        let law = &mut all_nodes(suspicions_follow_indirect_probes);
        let ping_req = Message::PingReq(PingReq { nonce: Nonce::from_u64(1), target: name("x").id() });
        probing(1).obeys(law);
        probing(1).datagram(addr(2), frame(&[ping_req])).obeys(law);
        suspects_x().obeys(law);
        let mut without_helper = probing(1);
        without_helper.table.swap_remove(&name("y"));
        without_helper.obeys(law);
        suspects_x().obeys(law);
    }

    #[test]
    fn a_suspicion_that_came_with_a_new_epoch_or_address_is_allowed() {
        let law = &mut all_nodes(suspicions_follow_indirect_probes);
        let member = || peer("x", &row(5, 5, Suspect));
        for fact in [
            Fact::Joined { member: member() },
            Fact::Restarted { member: member() },
            Fact::AddressChanged { member: member(), from: addr(9) },
        ] {
            probing(1).obeys(law);
            suspects_x().event(fact).obeys(law);
        }
    }

    #[test]
    fn a_suspicion_that_others_attribute_to_the_node_is_allowed() {
        let law = &mut all_nodes(suspicions_follow_indirect_probes);
        let (known, by) = (row(5, 5, Suspect), name("me").id());
        let claim = Claim {
            name: "x",
            addr: known.addr.as_ref(),
            epoch: known.version.epoch,
            incarnation: known.version.incarnation,
            status: Status::Dead { by },
        };
        probing(1).datagram(addr(2), frame(&[ping(), Message::Claim(claim)])).obeys(law);
        suspects_x().obeys(law);
        let (known, status) = (row(5, 6, Suspect), Status::Suspect { by });
        let claim =
            |member| vec![WireMessage::Claim { member, addr: addr(2), version: known.version, status }];
        TestStep { received: Some(claim(name("x"))), ..probing(1) }.obeys(law);
        TestStep { received_on_stream: claim(name("y")), ..probing(1) }.obeys(law);
        suspects("x", &known).obeys(law);
        suspects("y", &known).obeys(law);
        suspects("x", &row(5, 7, Suspect)).violates(law, "suspects x without an indirect probe");
    }

    fn changes(seconds: u64, from: State, to: State) -> TestStep {
        let step = TestStep::new().change("x", Some(row(1, 1, from)), Some(row(1, 1, to)));
        TestStep { now: at(seconds), live: 3, ..step }
    }

    #[test]
    fn a_death_without_a_suspicion_is_reported() {
        let law = &mut each_run(suspects_have_time_to_refute);
        changes(10, Alive, Left).obeys(law);
        changes(10, Left, Dead).obeys(law);
        changes(10, Alive, Dead).violates(law, "declares x dead, which had no time to refute");
    }

    #[test]
    fn a_member_that_left_may_be_declared_dead_in_the_same_call() {
        let law = &mut each_run(suspects_have_time_to_refute);
        let left = Fact::Left { member: peer("x", &row(1, 1, Left)) };
        changes(10, Alive, Dead).event(left).obeys(law);
        TestStep { takes_events: false, ..changes(10, Alive, Dead) }.obeys(law);
    }

    #[test]
    fn a_repeated_suspicion_does_not_extend_the_time() {
        for (declared, is_in_time) in [(11, false), (12, true)] {
            let law = &mut each_run(suspects_have_time_to_refute);
            changes(10, Alive, Suspect).obeys(law);
            changes(11, Suspect, Suspect).obeys(law);
            let step = changes(declared, Suspect, Dead);
            assert_eq!(step.check(law).is_ok(), is_in_time, "{declared}");
        }
    }

    #[test]
    fn the_shortest_suspicion_time_of_all_settings_applies() {
        let law = &mut each_run(suspects_have_time_to_refute);
        changes(10, Alive, Suspect).obeys(law);
        let mut slower = changes(13, Suspect, Dead);
        slower.config.probe_interval *= 4;
        slower.obeys(law);
    }

    #[test]
    fn a_member_that_refuted_has_the_whole_time_again() {
        let law = &mut each_run(suspects_have_time_to_refute);
        changes(10, Alive, Suspect).obeys(law);
        changes(11, Suspect, Alive).obeys(law);
        changes(12, Alive, Suspect).obeys(law);
        changes(13, Suspect, Dead).violates(law, "declares x dead, which had no time to refute");
    }
}
