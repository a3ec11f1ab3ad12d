//! Progress after the faults: members call, publish, broadcast, write, take a lock and flush, all in the same instant.
//!
//! That begins only when no exemption of a fault applies any more, so the laws of messages demand all of it.

use std::time::Duration;

use super::command::Repetition;
use super::format::NodeSet;
use super::play::Stage;
use super::verbs::ChannelWrite;
use super::{expect, messages, report};
use crate::NodeId;
use crate::laws::messages::{Exemption, Scope};
use crate::world::program::{CallSpec, SendKind, To, Voters};
use crate::world::{LARGE_CLUSTER, Participant, ProgramCommand};

/// Time in which all members must know each other again.
const AGREEMENT_MAX: Duration = Duration::from_secs(180);
/// Time in which views count as right, new stores and voters become known, and the voters' first lease ends.
const PREPARATION: Duration = Duration::from_secs(4);
/// Timeout of the calls and the flushes, which is longer than the laws allow them.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Number of members of a large cluster that send to all. If each did, this would take most of the time of a sweep.
const SENDERS_IF_LARGE: usize = 2;
/// Length of all messages and values, in bytes.
const BYTES: u64 = 16;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Checks `expect progress`: a thief that the scenario has banned is no longer an exemption.
pub(super) fn expect<M: Participant>(stage: &mut Stage<M>) -> Result<String, String> {
    let begin = stage.now();
    if std::mem::take(&mut stage.has_thief) {
        stage.announcer.log.end(Exemption::Theft, Scope::All, begin);
    }
    if !demand(stage) {
        return Err("a fault of this scenario has no end, so the laws cannot demand progress".into());
    }
    Ok(format!("true after {}", report::time(stage.now().since(begin))))
}

/// Ends all faults, and lets the members act once the exemptions have ended, too. Returns false if a fault has no end.
pub(super) fn demand<M: Participant>(stage: &mut Stage<M>) -> bool {
    stage.heal_hosts();
    stage.repair();
    let Some(clear_at) = stage.announcer.log.clear_at() else { return false };
    stage.world.cluster.run_for(clear_at.since(stage.now()));
    await_agreement(stage);

    let members = stage.running();
    let is_large = members.len() >= LARGE_CLUSTER;
    let senders: NodeSet =
        members.iter().take(if is_large { SENDERS_IF_LARGE } else { usize::MAX }).collect();
    if !is_large {
        // Members that start later open a store, too.
        stage.world.population.programs.have_stores.set(true);
        perform(stage, &members, ProgramCommand::OpenStore(stage.world.population.programs.store_limits));
    }
    // All members of a cluster need the same voters, also in a later recovery.
    let voters = *stage.voters.get_or_insert_with(|| Voters::among(senders.iter().map(|node| node.0)));
    let has_locks = voters.iter().all(|voter| members.has(NodeId(voter)));
    if has_locks {
        perform(stage, &senders, ProgramCommand::OpenLocks(voters));
    }
    stage.world.cluster.run_for(PREPARATION);
    // This flush reports the losses of the faults, so that the next one has to succeed.
    perform(stage, &members, ProgramCommand::Flush(TIMEOUT));
    await_results(stage);

    let next = members.iter().skip(1).chain(members.iter().take(1));
    for (member, next) in members.iter().zip(next) {
        let to = if is_large { To::One(next.0) } else { To::All };
        let call =
            CallSpec { to, bytes: BYTES, job: Duration::ZERO, parts: 0, within: TIMEOUT, may_repeat: false };
        perform(stage, &[member].into_iter().collect(), ProgramCommand::Ask(call));
    }
    for what in [SendKind::Publish(0), SendKind::Broadcast] {
        perform(
            stage,
            &senders,
            ProgramCommand::Send { what, count: 1, bytes: BYTES, every: Duration::ZERO },
        );
    }
    perform(stage, &senders, ProgramCommand::Store { bytes: BYTES, lease: None });
    for sender in senders.iter() {
        // A member whose registers are full refuses the write.
        let _refused = ChannelWrite::fresh(sender, format!("progress/{sender}")).apply(&mut stage.world);
    }
    if has_locks {
        perform(stage, &senders, ProgramCommand::Lock);
    }
    perform(stage, &members, ProgramCommand::Flush(TIMEOUT));
    await_results(stage);
    true
}

/// Waits until all members know each other, which ends the exemptions for wrong views.
fn await_agreement<M: Participant>(stage: &mut Stage<M>) {
    let deadline = stage.now() + AGREEMENT_MAX;
    while stage.world.cluster.violation().is_none()
        && let Err(reason) = expect::agreement(stage)
    {
        if stage.now() >= deadline {
            return stage.world.cluster.fail("L4", NodeId(0), reason);
        }
        stage.world.cluster.run_for(CHECK_INTERVAL);
    }
}

/// Waits until all calls, claims and flushes have ended.
fn await_results<M: Participant>(stage: &mut Stage<M>) {
    // Each has a timeout, so this ends only a wait that a bug has made endless.
    let deadline = stage.now() + 6 * TIMEOUT;
    while stage.world.cluster.violation().is_none() {
        let Some((node, _)) = stage.programs().find(|(_, program)| program.awaits_results()) else { return };
        if stage.now() >= deadline {
            return stage.world.cluster.fail(
                "end",
                node,
                "never gets the result of a call, claim or flush".into(),
            );
        }
        stage.world.cluster.run_for(CHECK_INTERVAL);
    }
}

fn perform<M: Participant>(stage: &mut Stage<M>, nodes: &NodeSet, command: ProgramCommand) {
    messages::perform(stage, nodes, &[command], Repetition::ONCE);
}
