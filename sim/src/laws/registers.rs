//! Laws of registers: only their owner sets them, they are bounded, and a node's own are gossiped soon.

use std::collections::BTreeMap;
use std::time::Duration;

use swim_codec::Header;
use swim_codec::limits::REGISTER_VALUE_MAX;
use swim_core::{Addr, Epoch, Instant, Name, REGISTER_BYTES_MAX, REGISTERS_MAX, State, StreamId, Transmit};

use super::Map;
use super::step::{Attacker, Input, NodeStep};
use super::view::{Change, Row};
use super::wire::{WireMessage, value_hash};
use crate::{Arrival, NodeId};

/// S2 for registers: no node knows a value that its owner never set.
pub(super) fn values_exist(change: &Change, step: &NodeStep<'_>) -> Result<(), String> {
    let mut registers = change.after.iter().flat_map(|row| &row.registers);
    match registers.find(|(key, value)| !step.truth.has_set(&change.subject, key, value_hash(value))) {
        Some((key, value)) => {
            let (owner, len) = (&change.subject, value.len());
            Err(format!("knows {len} bytes in register {key} of {owner}, which never set them"))
        }
        None => Ok(()),
    }
}

/// B2: a member has a bounded number of registers, with a bounded number of bytes.
pub(super) fn registers_are_bounded(change: &Change, _: &NodeStep<'_>) -> Result<(), String> {
    let Some(Row { registers, .. }) = &change.after else { return Ok(()) };
    let bytes: usize = registers.iter().map(|(key, value)| key.len() + value.len()).sum();
    let are_short = registers.values().all(|value| value.len() <= REGISTER_VALUE_MAX);
    if registers.len() > REGISTERS_MAX || bytes > REGISTER_BYTES_MAX || !are_short {
        return Err(format!("knows {} registers of {}", registers.len(), change.subject));
    }
    Ok(())
}

/// S6 for registers: all nodes send the same value for one stamp of a key. Remembers the first value that any node sent for
/// each stamp.
pub(super) fn each_stamp_has_one_value(
    first: &mut Map<(Name, Epoch, String, u64), Option<u64>>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    for message in step.datagrams.iter().flatten().flatten() {
        let WireMessage::Register { owner, epoch, key, stamp, value } = message else { continue };
        let first = first.entry((owner.clone(), *epoch, key.clone(), *stamp)).or_insert(*value);
        if first != value {
            return Err(format!("sends two values of {key} of {owner} for the stamp {stamp}"));
        }
    }
    Ok(())
}

/// S18: a node that first learns of a member as dead or left sends its registers to no other node, as they would circulate
/// for ever. Claims about such a member are sent, because they correct nodes that consider it alive.
///
/// Remembers the peer address of each dialed stream until the node has finished writing. The peer of an accepted stream is
/// unknown.
pub(super) fn only_registers_of_announced_members_are_sent(
    dialed: &mut BTreeMap<StreamId, Addr>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    if step.has_ended {
        dialed.clear();
    }
    if let Some((stream, Arrival::Failed)) = step.arrival {
        dialed.remove(&stream);
    }
    for ((sent, datagram), write) in step.sent.iter().zip(step.datagrams).zip(step.writes) {
        let (to, destination, messages) = match &sent.transmit {
            Transmit::Datagram { to } => (Some(to), Header::claimed_destination(&sent.bytes), datagram),
            Transmit::Write { stream } => (dialed.get(stream), None, write),
            Transmit::Connect { stream, to } => {
                dialed.insert(*stream, to.clone());
                continue;
            }
            Transmit::Finish { stream } | Transmit::Abort { stream } => {
                dialed.remove(stream);
                continue;
            }
        };
        let Some(to) = to else { continue };
        for message in messages.iter().flatten() {
            if let WireMessage::Register { owner, key, .. } = message
                && !step.table.contains_key(owner)
                && step.truth.member_at(to) != Some(owner)
                // Another member may have the owner's address by now. It drops a frame that is not for it.
                && destination != Some(owner.id().destination())
            {
                return Err(format!("sends {key} of {owner}, which it never announced"));
            }
        }
    }
    Ok(())
}

/// Gossip rounds within which an own register is sent for the first time, if its queue has a turn in each.
const ROUNDS: u32 = 5;
/// With a longer name, a frame may have room for one record only.
const SHORT_NAME: usize = 100;
/// Queues that take turns to come first in a frame: own registers, registers of other members, and claims.
const QUEUES: u32 = 3;

/// Own registers of a node that were never sent.
#[derive(Default)]
pub(super) struct Unsent {
    /// By key, with the start of the wait.
    since: BTreeMap<String, Instant>,
    /// Time between two turns of their queue, at the last call.
    turn: Duration,
}

/// L8: a node's own registers are gossiped within a few rounds, whatever else is queued.
pub(super) fn own_registers_are_sent_soon(
    nodes: &mut Map<NodeId, Unsent>,
    step: &NodeStep<'_>,
) -> Result<(), String> {
    let interval = step.config.gossip_interval;
    // A large register has room only if its queue comes first. With the default fanout, that happens in each round.
    let turn = interval * QUEUES.div_ceil(step.config.gossip_fanout.into());
    let Unsent { since: unsent, turn: last_turn } = nodes.entry(step.node).or_default();
    let has_new_turn = std::mem::replace(last_turn, turn) != turn;
    if step.is_late || has_new_turn {
        restart(unsent, step.latest);
    }
    if step.input == Input::Start || !step.is_running() || step.live < 2 {
        unsent.clear();
        return Ok(());
    }
    for key in changed_keys(step) {
        unsent.insert(key, step.latest);
    }
    if unsent.is_empty() {
        return Ok(());
    }

    // Datagrams to suspects carry the suspicion, which may leave no room for a register of an owner with a long name. And a
    // member that has not responded yet is only pinged, since it would not accept updates.
    let has_long_name = step.observer.as_str().len() > SHORT_NAME;
    let only_suspects =
        !step.table.iter().any(|(name, row)| name != step.observer && row.state == State::Alive);
    let is_first_contact = |messages: &Vec<_>| {
        matches!(messages[..], [WireMessage::Ping(_)] | [WireMessage::Ping(_), WireMessage::ChannelChecksum])
    };
    if has_long_name && only_suspects || step.datagrams.iter().flatten().any(is_first_contact) {
        restart(unsent, step.latest);
    }
    for message in step.datagrams.iter().flatten().flatten() {
        if let WireMessage::Register { owner, key, .. } = message
            && owner == step.observer
            && unsent.remove(key).is_some()
        {
            // A large register fills a frame, so each one delays the others by a turn.
            unsent.values_mut().for_each(|since| *since = (*since + turn).min(step.latest));
        }
    }

    let turn = if has_long_name { interval * QUEUES } else { turn };
    // An attacker may have set as many registers in the node's name as a member can have, and each has to be overwritten.
    let forged = if has_long_name && step.attacker != Attacker::None {
        u32::try_from(REGISTERS_MAX).unwrap_or(u32::MAX)
    } else {
        0
    };
    let bound = turn * (ROUNDS + forged);
    match unsent.iter().find(|(_, since)| step.now.since(**since) > bound) {
        Some((key, since)) if step.input == Input::Timeout => {
            Err(format!("has not sent its register {key} since {since}"))
        }
        Some(_) | None => Ok(()),
    }
}

fn restart(unsent: &mut BTreeMap<String, Instant>, now: Instant) {
    unsent.values_mut().for_each(|since| *since = now);
}

/// Returns the node's own registers that were set or removed in this call.
fn changed_keys(step: &NodeStep<'_>) -> Vec<String> {
    let own = step.changes.iter().find(|change| change.subject == *step.observer);
    let Some((Some(before), Some(after))) = own.map(|change| (&change.before, &change.after)) else {
        return Vec::new();
    };
    let (before, after) = (&before.registers, &after.registers);
    before.keys().chain(after.keys()).filter(|key| before.get(*key) != after.get(*key)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use swim_codec::{Fingerprint, Message, Nonce, Ping, Register};
    use swim_core::State::{Alive, Dead, Suspect};

    use super::super::step::{all_nodes, each_change, each_run};
    use super::super::test_step::{TestStep, addr, at, frame, frame_to, name, row, stream_frame, version};
    use super::*;

    fn learns(registers: BTreeMap<String, Vec<u8>>) -> TestStep {
        TestStep::new().change("x", None, Some(Row { registers, ..row(1, 0, Alive) }))
    }

    #[test]
    fn a_value_that_its_owner_never_set_is_reported() {
        let law = &mut each_change(values_exist);
        let mut step = learns([("role".into(), b"db".to_vec())].into());
        step.violates(law, "knows 2 bytes in register role of x");
        step.truth.set_register(&name("x"), "role", value_hash(b"db"));
        step.obeys(law);
    }

    #[test]
    fn too_many_registers_and_too_many_bytes_are_reported() {
        let law = &mut each_change(registers_are_bounded);
        let registers =
            |count: usize, len| learns((0..count).map(|number| (number.to_string(), vec![0; len])).collect());
        registers(REGISTERS_MAX, 1).obeys(law);
        registers(REGISTERS_MAX + 1, 1).violates(law, "registers of x");
        registers(1, REGISTER_VALUE_MAX).obeys(law);
        registers(1, REGISTER_VALUE_MAX + 1).violates(law, "knows 1 registers of x");
        let each = REGISTER_VALUE_MAX;
        registers(REGISTER_BYTES_MAX / each + 1, each).violates(law, "registers of x");
    }

    fn register(stamp: u64, value: Option<&[u8]>) -> Message<'_> {
        Message::Register(Register { owner: "x", key: "role", epoch: version(5, 5).epoch, stamp, value })
    }

    #[test]
    fn two_values_for_one_stamp_are_reported() {
        let sends = |stamp, value| TestStep::new().datagram(addr(2), frame(&[register(stamp, value)]));
        let law = &mut all_nodes(each_stamp_has_one_value);
        sends(1, Some(b"db")).obeys(law);
        sends(2, Some(b"cache")).obeys(law);
        sends(1, Some(b"db")).obeys(law);
        sends(1, Some(b"web")).violates(law, "two values of role of x for the stamp 1");
        sends(2, None).violates(law, "for the stamp 2");
    }

    #[test]
    fn registers_of_a_member_that_was_never_announced_are_reported() {
        let law = &mut each_run(only_registers_of_announced_members_are_sent);
        TestStep::new().datagram(addr(2), frame_to("x", &[register(1, None)])).obeys(law);
        let mut sends = TestStep::new().datagram(addr(2), frame_to("y", &[register(1, None)]));
        sends.violates(law, "sends role of x");
        sends.truth.set_addr(&name("x"), &addr(2));
        sends.obeys(law);
        sends.truth.set_addr(&name("y"), &addr(2));
        sends.violates(law, "sends role of x");
        sends.change("x", None, Some(row(5, 5, Dead))).obeys(law);
    }

    #[test]
    fn registers_on_a_stream_count_as_well() {
        let law = &mut each_run(only_registers_of_announced_members_are_sent);
        let stream = StreamId::Dialed(1);
        TestStep::new().sends(Transmit::Connect { stream, to: addr(3) }, Vec::new()).obeys(law);
        let frame = stream_frame(&[register(1, None)]);
        let mut writes = TestStep::new().sends(Transmit::Write { stream }, frame);
        writes.violates(law, "sends role of x");
        writes.truth.set_addr(&name("x"), &addr(3));
        writes.obeys(law);
    }

    fn sets(keys: &[&str]) -> TestStep {
        let registers = keys.iter().map(|key| ((*key).to_owned(), b"db".to_vec())).collect();
        let (before, after) = (row(1, 0, Alive), Row { registers, ..row(1, 0, Alive) });
        let step = TestStep::new().change("me", Some(before), Some(after));
        TestStep { live: 2, timeout: Some(at(60)), ..step }
    }

    fn woken(seconds: u64) -> TestStep {
        let timeout = Some(at(60));
        TestStep { now: at(seconds), live: 2, timeout, input: Input::Timeout, ..TestStep::new() }
    }

    fn sends_role() -> Vec<u8> {
        let epoch = version(1, 0).epoch;
        frame(&[Message::Register(Register {
            owner: "me",
            key: "role",
            epoch,
            stamp: 1,
            value: Some(b"db"),
        })])
    }

    /// A node with a long name, which knows another member in this state.
    fn long_name(other: State, step: TestStep) -> TestStep {
        let mut step = step.renamed(&"n".repeat(200));
        step.table.insert(name("me"), row(1, 0, other));
        step
    }

    #[test]
    fn an_own_register_that_is_not_sent_is_reported() {
        let law = &mut all_nodes(own_registers_are_sent_soon);
        sets(&["role"]).obeys(law);
        woken(11).obeys(law);
        woken(12).violates(law, "not sent its register role since 10.0");
    }

    #[test]
    fn a_register_that_was_sent_once_is_no_longer_due() {
        let law = &mut all_nodes(own_registers_are_sent_soon);
        sets(&["role"]).obeys(law);
        woken(11).datagram(addr(2), sends_role()).obeys(law);
        woken(12).obeys(law);
    }

    #[test]
    fn each_register_that_is_sent_delays_the_others_by_a_round() {
        let law = &mut all_nodes(own_registers_are_sent_soon);
        let sets = sets(&["role", "zone"]);
        let (start, round) = (sets.now, sets.config.gossip_interval);
        sets.obeys(law);
        let after = |rounds: u32| TestStep { now: start + round * rounds, ..woken(11) };
        after(1).datagram(addr(2), sends_role()).obeys(law);
        after(ROUNDS + 1).obeys(law);
        after(ROUNDS + 2).violates(law, "not sent its register zone");
    }

    #[test]
    fn with_a_fanout_of_one_own_registers_have_every_third_round() {
        let law = &mut all_nodes(own_registers_are_sent_soon);
        let narrow = |mut step: TestStep| {
            step.config.gossip_fanout = 1;
            step
        };
        narrow(sets(&["role"])).obeys(law);
        narrow(woken(13)).obeys(law);
        narrow(woken(14)).violates(law, "not sent its register role since 10.0");
    }

    #[test]
    fn a_register_of_a_long_name_takes_turns_with_other_gossip() {
        let law = &mut all_nodes(own_registers_are_sent_soon);
        long_name(Alive, sets(&["role"])).obeys(law);
        long_name(Alive, woken(13)).obeys(law);
        long_name(Alive, woken(14)).violates(law, "not sent its register role since 10.0");
    }

    #[test]
    fn a_register_of_a_long_name_may_have_to_overwrite_forged_ones_first() {
        let law = &mut all_nodes(own_registers_are_sent_soon);
        let attacked = |step| TestStep { attacker: Attacker::WithFaults, ..long_name(Alive, step) };
        let rounds = QUEUES * (ROUNDS + u32::try_from(REGISTERS_MAX).unwrap());
        let last = (sets(&["role"]).config.gossip_interval * rounds).as_secs();
        attacked(sets(&["role"])).obeys(law);
        attacked(woken(10 + last)).obeys(law);
        attacked(woken(11 + last)).violates(law, "not sent its register role since 10.0");
    }

    #[test]
    fn a_register_of_a_long_name_may_find_no_room_beside_suspicions() {
        let law = &mut all_nodes(own_registers_are_sent_soon);
        long_name(Alive, sets(&["role"])).obeys(law);
        long_name(Suspect, woken(13)).obeys(law);
        long_name(Alive, woken(16)).obeys(law);
        long_name(Alive, woken(17)).violates(law, "not sent its register role since 13.0");
    }

    #[test]
    fn a_member_that_has_not_responded_yet_receives_no_registers() {
        let law = &mut all_nodes(own_registers_are_sent_soon);
        sets(&["role"]).obeys(law);
        let first = Message::Ping(Ping { nonce: Nonce::from_u64(1), fingerprint: Fingerprint::from_u64(1) });
        woken(11).datagram(addr(2), frame(&[first])).obeys(law);
        woken(12).obeys(law);
        woken(13).violates(law, "not sent its register role since 11.0");
    }

    #[test]
    fn the_wait_counts_from_the_highest_time_that_the_node_knew() {
        let law = &mut all_nodes(own_registers_are_sent_soon);
        TestStep { latest: at(20), ..sets(&["role"]) }.obeys(law);
        woken(12).obeys(law);
        woken(21).obeys(law);
        woken(22).violates(law, "not sent its register role since 20.0");
    }

    #[test]
    fn a_shorter_gossip_interval_applies_from_its_change() {
        let law = &mut all_nodes(own_registers_are_sent_soon);
        let mut sets = sets(&["role"]);
        sets.config.gossip_interval *= 10;
        sets.obeys(law);
        TestStep { input: Input::Command, ..woken(13) }.obeys(law);
        woken(14).obeys(law);
        woken(15).violates(law, "not sent its register role since 13.0");
    }

    #[test]
    fn a_node_without_other_members_need_not_send_anything() {
        let law = &mut all_nodes(own_registers_are_sent_soon);
        sets(&["role"]).obeys(law);
        TestStep { live: 1, ..woken(12) }.obeys(law);
        woken(13).obeys(law);
    }
}
