//! Writes to state channels.

use swim_core::SetRegisters as _;

use super::super::command::Command;
use super::super::draws::{DrawnFault, FaultDraws, harmless};
use super::super::parse::Problem;
use super::super::words::Words;
use super::members::{Value, value};
use super::{Fault, Verb};
use crate::NodeId;
use crate::world::population::FIRST_EPOCH;
use crate::world::{Participant, World};

#[derive(Clone, Debug)]
pub(in super::super) struct ChannelWrite {
    node: NodeId,
    channel: String,
    /// `None` removes the channel.
    value: Option<Value>,
}

pub(super) const VERBS: &[Verb] = &[Verb::new(
    "state NODES CHANNEL = VALUE | state NODES CHANNEL = SIZE [N times] | state NODES CHANNEL = nothing",
    "each of them sets or removes a state channel; in `job-* = 500 B 40 times`, the `*` is the number of each write",
    state,
)];

fn state(words: &mut Words<'_>) -> Result<Command, Problem> {
    let (nodes, channel) = (words.nodes()?, words.text("a channel")?);
    words.need("=")?;
    let value = if words.eat("nothing") { None } else { Some(value(words)?) };
    Ok(Command::all(&nodes, |node| ChannelWrite { node, channel: channel.into(), value: value.clone() }))
}

impl ChannelWrite {
    /// Returns a write of a short value that the channel has not had before.
    pub(in super::super) fn fresh(node: NodeId, channel: String) -> Self {
        Self { node, channel, value: Some(Value::Fresh { bytes: 16, times: 1 }) }
    }

    pub(in super::super) fn apply<M: Participant>(&self, world: &mut World<M>) -> Result<(), String> {
        let (time, log) = (world.cluster.now(), world.channel_writes.clone());
        let values: Vec<Option<Vec<u8>>> = match &self.value {
            Some(value) => value.bytes(time.as_nanos()).into_iter().map(Some).collect(),
            None => vec![None],
        };
        let write = |machine: &mut M, now| {
            let is_old = machine.node().local().epoch().get() < FIRST_EPOCH;
            values.iter().enumerate().try_for_each(|(number, value)| {
                let channel = self.channel.replace('*', &number.to_string());
                let written = match value {
                    Some(value) => machine.member().set_state(now, &channel, value),
                    None => machine.member().remove_state(now, &channel),
                };
                written.inspect(|()| {
                    log.note_writer(&channel, is_old);
                    log.add(time, &channel, value.as_deref());
                    machine.note_channel_write(&channel, value.as_deref());
                })
            })
        };
        world.command(self.node, write)?.map_err(|error| format!("{} refuses: {error}", self.node))
    }
}

impl From<ChannelWrite> for Fault {
    fn from(write: ChannelWrite) -> Self {
        Self::Channel(write)
    }
}

/// Drawn only for the [class of channels](crate::channels). Some are listed several times, so that writes are as frequent as
/// other faults.
pub(super) const DRAWS: &[DrawnFault] = &[
    harmless(1.0, write),
    harmless(1.0, write),
    harmless(1.0, write),
    harmless(0.7, write_at_start),
    harmless(0.7, write_at_start),
    harmless(0.2, |it| {
        // More than the registers of a member hold, and than a response in datagrams.
        let (node, count) = (it.running_node()?, it.up_to(100));
        let bytes = if it.rng.chance(0.5) { 512 } else { 16 };
        it.now(format!("state {node} bulk-* = {bytes} B {count} times"))
    }),
];

fn write(it: &mut FaultDraws<'_>) -> Option<()> {
    let node = it.running_node()?;
    write_by(it, node)
}

/// A member starts and writes in the same instant, and often leaves at once.
fn write_at_start(it: &mut FaultDraws<'_>) -> Option<()> {
    let Some(node) = it.stopped_node() else {
        let node = it.running_node()?;
        return it.stop(0, "leave", node);
    };
    it.start(0, node, "restart", "");
    write_by(it, node);
    if it.rng.chance(0.7) { it.stop(0, "leave", node) } else { Some(()) }
}

fn write_by(it: &mut FaultDraws<'_>, node: NodeId) -> Option<()> {
    let channel = ["mode", "leader", "bulk-0"][it.rng.index(3)];
    let value = ["nothing", "16 B", "16 B", "512 B"][it.rng.index(4)];
    it.now(format!("state {node} {channel} = {value}"))
}
