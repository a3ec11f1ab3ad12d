//! S12: traffic without a cause. A quiet cluster only probes, and nodes do not amplify each other's messages.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swim_codec::Status;
use swim_core::{Addr, Event, Fact, Instant, State, Transmit};

use super::step::{Attacker, Input, NodeStep};
use super::wire::WireMessage;
use crate::{NodeId, Sent};

/// Up to this number of live nodes share the reconnects of a heal interval, so that each contacts a departed member once
/// in as many turns.
const HEAL_TURNS: u32 = 8;
/// Reconnects in one turn: to a failed member, to an address of a forgotten one, to a seed without a known member, and to
/// one whose member is claimed to be elsewhere.
const RECONNECTS: u64 = 4;

#[derive(Default)]
pub(super) struct Quiescence {
    /// What each node has sent since the cluster is quiet.
    sent: BTreeMap<NodeId, Initiatives>,
    /// Nodes that still look for a seed, because all of theirs had failed. Until they have joined, other nodes have streams
    /// with them, and the cluster is not quiet.
    joining: BTreeSet<NodeId>,
    /// For each node, the end of a probe whose target has challenged it from a second address. The echo to that address
    /// has no room for the ping, so helpers are asked.
    indirect_until: BTreeMap<NodeId, Instant>,
}

/// Outputs that respond to nothing.
#[derive(Default)]
struct Initiatives {
    pings: u128,
    /// Pings without gossip to addresses without a live member, which may be those of absent seeds.
    seed_pings: u128,
    /// Watches that were opened again after a backoff, because faults had broken them.
    watches: u128,
}

/// S12: where nothing changes, nodes probe each other, try to reconnect to dead or left members and absent seeds, and challenge a peer of
/// which they hear for the first time. They send nothing else.
pub(super) fn quiet_nodes_only_probe(
    Quiescence { sent, joining, indirect_until }: &mut Quiescence,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    // A stream that hangs may report this long after the cluster became quiet.
    let failed_to_join = |event: &Event| matches!(event.fact, Fact::JoinFailed { retry_in: Some(_), .. });
    let has_joined = |event: &Event| matches!(event.fact, Fact::HasJoined { .. });
    if step.events.iter().any(failed_to_join) {
        joining.insert(step.node);
    }
    let Some(since) = step.quiet_since else {
        sent.clear();
        let last = step.events.iter().rfind(|event| has_joined(event) || failed_to_join(event));
        if step.input == Input::Start || step.has_ended || last.is_some_and(has_joined) {
            joining.remove(&step.node);
        }
        return Ok(());
    };
    if !joining.is_empty() {
        return Ok(());
    }
    indirect_until.retain(|_, until| step.time < *until);
    let initiatives = sent.entry(step.node).or_default();
    for (sent, messages) in step.sent.iter().zip(step.datagrams) {
        let messages = messages.as_deref().unwrap_or_default();
        if matches!(messages, [WireMessage::Echo(_)]) && sent.to().is_some_and(|to| !is_live(step, to)) {
            indirect_until.insert(step.node, step.time + step.config.probe_interval);
        }
        if !indirect_until.is_empty() && is_of_indirect_probe(step, sent, messages, indirect_until) {
            continue;
        }
        if opens_watch(step, sent) {
            initiatives.watches += 1;
        } else if is_ping(step, sent, messages)? {
            let may_be_for_seed = messages.len() == 1 && sent.to().is_some_and(|to| !is_live(step, to));
            *if may_be_for_seed { &mut initiatives.seed_pings } else { &mut initiatives.pings } += 1;
        }
    }
    // The backoffs of all watches may end at once. Further attempts count like reconnects.
    let watches = initiatives.watches.saturating_sub(step.config.watched_members.into());
    let quiet = step.time.since(since).as_nanos();
    let rounds = |interval: Duration| quiet / interval.as_nanos() + 1;
    let pings = initiatives.pings
        + watches
        + initiatives.seed_pings.saturating_sub(rounds(step.config.gossip_interval));
    let live = u32::try_from(step.live).unwrap_or(HEAL_TURNS);
    let heal_turn = step.config.heal_interval * live.clamp(1, HEAL_TURNS) / HEAL_TURNS;
    let bound = rounds(step.config.probe_interval) + rounds(heal_turn) * u128::from(RECONNECTS);
    if pings > bound {
        return Err(format!("sent {pings} pings since {since}, {bound} were due"));
    }
    Ok(())
}

/// Whether an output belongs to an indirect probe of one of these nodes: its requests and its stream, or the part of a
/// helper.
fn is_of_indirect_probe(
    step: &NodeStep<'_>,
    sent: &Sent,
    messages: &[WireMessage],
    probers: &BTreeMap<NodeId, Instant>,
) -> bool {
    match (&sent.transmit, messages) {
        (Transmit::Datagram { .. }, [WireMessage::Ping(_)]) => step.input == Input::Datagram,
        (Transmit::Datagram { .. }, [WireMessage::Nack(_)]) => true,
        (Transmit::Datagram { .. }, [WireMessage::PingReq(_)]) => probers.contains_key(&step.node),
        (Transmit::Datagram { .. }, _) => false,
        _ => probers.contains_key(&step.node),
    }
}

fn opens_watch(step: &NodeStep<'_>, sent: &Sent) -> bool {
    matches!(&sent.transmit, Transmit::Connect { stream, to } if is_live(step, to) && (step.is_watch)(*stream))
}

/// Whether an output is a ping, rather than a response to one. Returns an error for outputs without a cause in a quiet
/// cluster.
fn is_ping(step: &NodeStep<'_>, sent: &Sent, messages: &[WireMessage]) -> Result<bool, String> {
    let to = match &sent.transmit {
        Transmit::Datagram { to } => to,
        Transmit::Connect { to, .. } if !is_live(step, to) => return Ok(false),
        // A keepalive, or the end of a watch that is renewed.
        Transmit::Write { stream } if (step.is_watch)(*stream) => return Ok(false),
        // Whether an exchange has a cause is decided when its stream is opened.
        _ if step.input == Input::Stream => return Ok(false),
        // The timeout of a stream that has hung since before the quiet phase.
        Transmit::Abort { .. } if step.input == Input::Timeout => return Ok(false),
        transmit => return Err(format!("does {transmit:?} without a cause")),
    };
    let is_response = step.input == Input::Datagram;
    match messages {
        [WireMessage::Ping(_)] | [WireMessage::Ping(_), WireMessage::ChannelChecksum] => Ok(true),
        // Reconnects carry gossip.
        [WireMessage::Ping(_), ..] if !is_live(step, to) => Ok(true),
        [WireMessage::Ack(_)] | [WireMessage::Ack(_), WireMessage::Coordinate] if is_response => Ok(false),
        // In a large cluster some members have never exchanged a message before.
        [WireMessage::Challenge(_)] if is_response => Ok(false),
        [WireMessage::Echo(_), rest @ ..] if is_response && introduces_sender(step, rest) => Ok(false),
        messages => Err(format!("sends {messages:?} to {to} without a cause")),
    }
}

/// Whether messages may follow an echo: the challenged ping again, and the node's own claim.
fn introduces_sender(step: &NodeStep<'_>, messages: &[WireMessage]) -> bool {
    match messages {
        [] | [WireMessage::Ping(_)] => true,
        [WireMessage::Claim { member, .. }] | [WireMessage::Ping(_), WireMessage::Claim { member, .. }] => {
            member == step.observer
        }
        _ => false,
    }
}

/// Whether a member that the node considers live has this address now.
fn is_live(step: &NodeStep<'_>, addr: &Addr) -> bool {
    let row = step.truth.member_at(addr).and_then(|name| step.table.get(name));
    row.is_some_and(|row| row.is_live() && row.addr == *addr)
}

/// Outputs of a node in a second: a base, and a share for each member that it knows.
const OUTPUTS_MAX: u64 = 1_600;
const OUTPUTS_PER_MEMBER_MAX: u64 = 160;
/// Weight of an output that a deadline causes. A response weighs 1. A loop in which a node wakes itself is thus found
/// sooner, while peers cannot cause such outputs.
const TIMEOUT_WEIGHT: u64 = 4;
/// Receivers of a gossip round beyond `gossip_fanout`: a dead or left member, and a suspect.
const EXTRA_FANOUT: u64 = 2;
/// Highest speed of a simulated clock.
const CLOCK_SPEED_MAX: u64 = 2;
/// Copies of a datagram that a link delivers at most.
const COPIES_MAX: u64 = 2;
/// Factor for responses to an attacker, which a paused node sends all at once.
const ATTACK_FACTOR: u64 = 3;
/// A backlog is looked for once in as many received datagrams, as that compares all nodes.
const BACKLOG_CHECK_INTERVAL: u64 = 256;

#[derive(Default)]
pub(super) struct Storms {
    /// The current second of each node.
    seconds: BTreeMap<NodeId, Second>,
    /// Highest number of reconnects in a second that any node's settings allow; other nodes respond to them.
    reconnects: u64,
    /// Last second in which a node received a backlog. Its responses cause further ones.
    last_backlog: Option<u64>,
    /// Datagrams from the gossip rounds of leaving nodes that may still arrive.
    announcements: u64,
}

/// Traffic of one node in one second.
#[derive(Default)]
struct Second {
    number: u64,
    /// Weighted outputs.
    weight: u64,
    /// Outputs that probes and gossip rounds may cause, by the highest settings in this second.
    scheduled: u64,
    received: u64,
    last_received: Instant,
    outputs: u64,
    /// Outputs of the second before.
    previous_outputs: u64,
}

/// S12: the outputs of a node in a second are bounded, whatever it receives, so that nodes do not answer each other in an
/// endless loop.
pub(super) fn outputs_per_second_are_bounded(storms: &mut Storms, step: &NodeStep<'_>) -> Result<(), String> {
    let config = step.config;
    let number = step.time.as_nanos() / 1_000_000_000;
    let reconnects = TIMEOUT_WEIGHT * RECONNECTS * times_per_second(config.heal_interval / HEAL_TURNS);
    storms.reconnects = storms.reconnects.max(reconnects);
    let confirmations = storms.count_confirmations(step);

    let second = storms.seconds.entry(step.node).or_default();
    if second.number != number {
        let previous_outputs = if second.number + 1 == number { second.outputs } else { 0 };
        *second = Second { number, previous_outputs, ..Second::default() };
    }
    if step.input == Input::Start {
        (second.weight, second.scheduled) = (0, 0);
    }
    let outputs = step.sent.len() as u64;
    second.weight += (outputs - confirmations) * second.weight_of_output(step);
    second.outputs += outputs;
    let probes = times_per_second(config.probe_interval) * (1 + u64::from(config.indirect_probes));
    let gossip = times_per_second(config.gossip_interval) * (u64::from(config.gossip_fanout) + EXTRA_FANOUT);
    second.scheduled = second.scheduled.max(TIMEOUT_WEIGHT * (probes + gossip));

    let members = OUTPUTS_PER_MEMBER_MAX * step.table.len() as u64;
    let usual = OUTPUTS_MAX + members + second.scheduled + storms.reconnects;
    let bound = if step.attacker == Attacker::None { usual } else { usual * ATTACK_FACTOR };
    let (weight, received) = (second.weight, second.received);
    if step.input == Input::Datagram
        && received.is_multiple_of(BACKLOG_CHECK_INTERVAL)
        && storms.receives_backlog(step.node, number)
    {
        storms.last_backlog = Some(number);
    }
    let is_after_backlog = storms.last_backlog.is_some_and(|last| number - last <= 1);
    if weight > bound && !is_after_backlog && !storms.receives_backlog(step.node, number) {
        Err(format!("sends {weight} times in a second, the bound is {bound}"))
    } else {
        Ok(())
    }
}

/// Returns how often an interval ends in a second on the fastest clock.
fn times_per_second(interval: Duration) -> u64 {
    let times = 1_000_000_000_u128.div_ceil(interval.as_nanos().max(1));
    CLOCK_SPEED_MAX * u64::try_from(times).unwrap_or(u64::MAX)
}

impl Storms {
    /// Returns how many outputs of a call confirm a leave. A leaving node announces itself in each gossip round, and members
    /// respond each time, so its settings determine that rate and theirs do not. A loop would use up the announcements.
    fn count_confirmations(&mut self, step: &NodeStep<'_>) -> u64 {
        if step.input == Input::Timeout && step.own.is_some_and(|own| own.state == State::Left) {
            self.announcements += COPIES_MAX * step.datagrams.iter().flatten().count() as u64;
        }
        let is_leave = |message: &_| matches!(message, WireMessage::Claim { status: Status::Left, .. });
        if self.announcements > 0 && step.received.unwrap_or_default().iter().any(is_leave) {
            self.announcements -= 1;
            u64::from(!step.sent.is_empty())
        } else {
            0
        }
    }

    /// Whether a node has received more than the other nodes sent in the last two seconds: a link had held those datagrams
    /// back, and the node responds to all of them at once.
    fn receives_backlog(&self, node: NodeId, number: u64) -> bool {
        let received = self.seconds.get(&node).map_or(0, |second| second.received);
        let others = self.seconds.iter().filter(|&(&other, _)| other != node);
        let sent: u64 = others
            .map(|(_, second)| match number - second.number {
                0 => second.outputs + second.previous_outputs,
                1 => second.outputs,
                _ => 0,
            })
            .sum();
        received > sent * COPIES_MAX
    }
}

impl Second {
    /// Returns the weight of each output of this call. Datagrams that waited for a paused node arrive at the same time, and
    /// count once; so do the outputs of a node whose driver batches them.
    fn weight_of_output(&mut self, step: &NodeStep<'_>) -> u64 {
        match step.input {
            Input::Timeout if step.is_batched => 0,
            Input::Timeout => TIMEOUT_WEIGHT,
            Input::Datagram => {
                self.received += 1;
                u64::from(std::mem::replace(&mut self.last_received, step.time) != step.time)
            }
            _ => 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use swim_codec::{
        Ack, AddrRef, Challenge, Claim, Cookie, Echo, Fingerprint, Incarnation, Message, Nack, Nonce, Status,
    };
    use swim_core::State::{self, Alive, Dead};
    use swim_core::{JoinFailure, StreamId};

    use super::super::step::all_nodes;
    use super::super::test_step::{TestStep, addr, at, frame, name, ping, row, version};
    use super::super::view::Row;
    use super::*;

    fn ack() -> Message<'static> {
        Message::Ack(Ack { nonce: Nonce::from_u64(1), fingerprint: Fingerprint::default() })
    }

    fn claim(name: &str) -> Message<'_> {
        Message::Claim(Claim {
            name,
            addr: AddrRef::V4([127, 0, 0, 1], 2),
            epoch: version(1, 0).epoch,
            incarnation: Incarnation::new(0),
            status: Status::Alive,
        })
    }

    /// `me`, which knows `x` in this state, in a cluster that has been quiet for a second.
    fn quiet(state: State) -> TestStep {
        let mut step = TestStep::new().change("x", None, Some(Row { addr: addr(2), ..row(1, 0, state) }));
        step.truth.set_addr(&name("x"), &addr(2));
        step.quiet_since = Some(at(9));
        step
    }

    fn sends(messages: &[Message<'_>]) -> TestStep {
        quiet(Alive).datagram(addr(2), frame(messages))
    }

    #[test]
    fn a_quiet_node_may_ping_and_acknowledge() {
        let law = &mut all_nodes(quiet_nodes_only_probe);
        sends(&[ping()]).obeys(law);
        sends(&[ack()]).obeys(law);
        sends(&[ack(), Message::Coordinate(swim_codec::Coordinate::from_bits([0; 11]))]).obeys(law);
    }

    #[test]
    fn a_quiet_node_may_challenge_only_in_response() {
        let law = &mut all_nodes(quiet_nodes_only_probe);
        let challenge = Challenge { nonce: Nonce::from_u64(1), cookie: Cookie::from_bytes([1; 8]) };
        let mut step = sends(&[Message::Challenge(challenge)]);
        step.obeys(law);
        step.input = Input::Timeout;
        step.violates(law, "Challenge");
    }

    #[test]
    fn gossip_in_a_quiet_cluster_is_reported() {
        let law = &mut all_nodes(quiet_nodes_only_probe);
        sends(&[ping(), claim("x")]).violates(law, "without a cause");
        sends(&[claim("x")]).violates(law, "without a cause");
        sends(&[Message::Nack(Nack { nonce: Nonce::from_u64(1) })]).violates(law, "Nack");
        TestStep { quiet_since: None, ..sends(&[claim("x")]) }.obeys(law);
    }

    #[test]
    fn a_challenged_node_may_repeat_its_ping_and_introduce_itself() {
        let echo = || Message::Echo(Echo { cookie: Cookie::from_bytes([1; 8]) });
        let law = &mut all_nodes(quiet_nodes_only_probe);
        sends(&[echo()]).obeys(law);
        sends(&[echo(), ping(), claim("me")]).obeys(law);
        sends(&[echo(), ping(), claim("x")]).violates(law, "without a cause");
        sends(&[echo(), ping(), ping()]).violates(law, "without a cause");
        TestStep { input: Input::Timeout, ..sends(&[echo(), ping()]) }.violates(law, "without a cause");
    }

    #[test]
    fn a_challenge_from_a_second_address_excuses_the_rest_of_a_probe() {
        let law = &mut all_nodes(quiet_nodes_only_probe);
        let echo = Message::Echo(Echo { cookie: Cookie::from_bytes([1; 8]) });
        let nacks = || sends(&[Message::Nack(Nack { nonce: Nonce::from_u64(1) })]);
        quiet(Alive).datagram(addr(9), frame(&[echo])).obeys(law);
        nacks().obeys(law);
        sends(&[claim("x")]).violates(law, "without a cause");
        TestStep { now: at(11), ..nacks() }.violates(law, "Nack");
    }

    #[test]
    fn a_ping_to_a_dead_member_may_carry_gossip() {
        let step = quiet(Dead).datagram(addr(2), frame(&[ping(), claim("x")]));
        step.obeys(&mut all_nodes(quiet_nodes_only_probe));
    }

    #[test]
    fn an_ack_without_a_ping_is_reported() {
        let step = TestStep { input: Input::Timeout, ..sends(&[ack()]) };
        step.violates(&mut all_nodes(quiet_nodes_only_probe), "without a cause");
    }

    #[test]
    fn a_quiet_node_may_connect_only_to_departed_members() {
        let law = &mut all_nodes(quiet_nodes_only_probe);
        let connects = |state| {
            quiet(state).sends(Transmit::Connect { stream: StreamId::Dialed(0), to: addr(2) }, Vec::new())
        };
        connects(Alive).violates(law, "does Connect");
        connects(Dead).obeys(law);
    }

    #[test]
    fn a_quiet_node_may_respond_on_a_stream() {
        let law = &mut all_nodes(quiet_nodes_only_probe);
        let mut step = quiet(Alive).sends(Transmit::Write { stream: StreamId::Accepted(0) }, Vec::new());
        step.violates(law, "does Write");
        step.input = Input::Stream;
        step.obeys(law);
    }

    #[test]
    fn a_stream_that_hangs_may_be_aborted_at_its_timeout() {
        let law = &mut all_nodes(quiet_nodes_only_probe);
        let mut step = quiet(Alive).sends(Transmit::Abort { stream: StreamId::Dialed(0) }, Vec::new());
        step.violates(law, "does Abort");
        step.input = Input::Timeout;
        step.obeys(law);
    }

    #[test]
    fn a_cluster_is_not_quiet_until_every_node_has_joined() {
        let law = &mut all_nodes(quiet_nodes_only_probe);
        let retry_in = Some(Duration::from_secs(1));
        let fails = || {
            TestStep::new().event(Fact::JoinFailed { seed: addr(2), reason: JoinFailure::TimedOut, retry_in })
        };
        fails().obeys(law);
        sends(&[claim("x")]).obeys(law);
        TestStep::new().event(Fact::HasJoined { seed: addr(2) }).obeys(law);
        sends(&[claim("x")]).violates(law, "without a cause");
        TestStep { quiet_since: Some(at(9)), ..fails() }.obeys(law);
        sends(&[claim("x")]).obeys(law);
    }

    #[test]
    fn more_pings_than_are_due_are_reported() {
        let law = &mut all_nodes(quiet_nodes_only_probe);
        (0..6).for_each(|_| sends(&[ping()]).obeys(law));
        sends(&[ping()]).violates(law, "sent 7 pings since 9.000000s, 6 were due");
    }

    #[test]
    fn each_watch_may_be_opened_once_beside_the_pings_that_are_due() {
        let law = &mut all_nodes(quiet_nodes_only_probe);
        let connect = Transmit::Connect { stream: StreamId::Dialed(0), to: addr(2) };
        let opens = TestStep { streams_are_watches: true, ..quiet(Alive).sends(connect, Vec::new()) };
        (0..6).for_each(|_| sends(&[ping()]).obeys(law));
        (0..opens.config.watched_members).for_each(|_| opens.obeys(law));
        opens.violates(law, "sent 7 pings");
    }

    #[test]
    fn a_node_that_never_stops_sending_is_reported() {
        let sends = |seconds| {
            let step = (0..220).fold(TestStep::new(), |step, _| step.datagram(addr(2), vec![0]));
            TestStep { now: at(seconds), input: Input::Timeout, ..step }
        };
        let law = &mut all_nodes(outputs_per_second_are_bounded);
        sends(10).obeys(law);
        sends(10).obeys(law);
        sends(11).obeys(law);
        sends(11).obeys(law);
        sends(11).violates(law, "sends 2640 times in a second, the bound is 2024");
    }

    #[test]
    fn batched_outputs_may_exceed_the_bound() {
        let step = (0..3_000).fold(TestStep::new(), |step, _| step.datagram(addr(2), vec![0]));
        let step = TestStep { input: Input::Timeout, is_batched: true, ..step };
        step.obeys(&mut all_nodes(outputs_per_second_are_bounded));
    }

    /// A node that responds to a datagram.
    fn responds(node: u32, seconds: u64, nanos: u64) -> TestStep {
        let now = at(seconds) + Duration::from_nanos(nanos);
        TestStep { node: NodeId(node), now, ..TestStep::new() }.datagram(addr(2), vec![0])
    }

    #[test]
    fn a_node_may_respond_to_a_backlog_at_once() {
        let paused = &mut all_nodes(outputs_per_second_are_bounded);
        (0..1_900).for_each(|nanos| responds(1, 10, nanos).obeys(paused));
        (0..3_000).for_each(|_| responds(0, 10, 0).obeys(paused));
        let behind_slow_link = &mut all_nodes(outputs_per_second_are_bounded);
        (0..100).for_each(|nanos| responds(1, 10, nanos).obeys(behind_slow_link));
        (0..3_000).for_each(|nanos| responds(0, 10, nanos).obeys(behind_slow_link));
        let in_a_loop = &mut all_nodes(outputs_per_second_are_bounded);
        (0..2_024)
            .for_each(|nanos| [1, 0].iter().for_each(|&node| responds(node, 10, nanos).obeys(in_a_loop)));
        responds(0, 10, 2_024).violates(in_a_loop, "sends 2025 times in a second, the bound is 2024");
    }

    #[test]
    fn a_node_may_confirm_each_announcement_of_a_leave_but_not_in_a_loop() {
        let law = &mut all_nodes(outputs_per_second_are_bounded);
        let leaving = TestStep { node: NodeId(2), now: at(10), input: Input::Timeout, ..TestStep::new() };
        let announces =
            leaving.change("me", None, Some(row(1, 0, State::Left))).datagram(addr(2), frame(&[ping()]));
        (0..100).for_each(|_| announces.obeys(law));
        let confirms = |node, nanos| {
            let left = WireMessage::Claim {
                member: name("x"),
                addr: addr(2),
                version: version(1, 0),
                status: Status::Left,
            };
            TestStep { received: Some(vec![left]), ..responds(node, 10, nanos) }
        };
        (0..2_124).for_each(|nanos| [1, 0].iter().for_each(|&node| confirms(node, nanos).obeys(law)));
        confirms(0, 2_124).violates(law, "sends 2025 times in a second, the bound is 2024");
    }

    #[test]
    fn responses_to_a_backlog_may_cause_further_ones() {
        let law = &mut all_nodes(outputs_per_second_are_bounded);
        (0..256).for_each(|nanos| responds(2, 10, nanos).obeys(law));
        for (seconds, times) in [(10, 3_000), (11, 3_000), (12, 2_024)] {
            for nanos in 0..times {
                [1, 0].iter().for_each(|&node| responds(node, seconds, nanos).obeys(law));
            }
        }
        responds(0, 12, 2_024).violates(law, "sends 2025 times in a second, the bound is 2024");
    }
}
