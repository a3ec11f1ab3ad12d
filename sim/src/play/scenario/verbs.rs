//! Every command: its name, its form, and what it does. The file of each subject has its faults with their commands, their
//! effects, and how seeds draw them.

mod attacks;
mod channels;
mod hosts;
mod members;
mod messages;
mod network;
mod story;

use std::time::Duration;

use super::command::{Act, Command};
use super::draws::DrawnFault;
use super::format::NodeSet;
use super::parse::Problem;
use super::words::Words;
use crate::NodeId;
use crate::world::{Participant, World};
pub(super) use attacks::AttackFault;
pub(crate) use attacks::draw_insider;
pub(super) use channels::ChannelWrite;
pub(super) use hosts::HostFault;
pub(super) use members::{MemberFault, ORPHAN_TIME, Value};
pub(super) use network::{MIDDLEBOX_DRAWS, NetworkFault};

/// A command of the language.
#[derive(Debug)]
pub struct Verb {
    /// Its first word.
    pub name: &'static str,
    /// Its form, with placeholders in capitals and optional parts in brackets.
    pub usage: &'static str,
    /// Its effect.
    pub about: &'static str,
    pub(super) read: fn(&mut Words<'_>) -> Result<Command, Problem>,
}

impl Verb {
    const fn new(
        usage: &'static str,
        about: &'static str,
        read: fn(&mut Words<'_>) -> Result<Command, Problem>,
    ) -> Self {
        let mut end = 0;
        while end < usage.len() && usage.as_bytes()[end] != b' ' {
            end += 1;
        }
        Self { name: usage.split_at(end).0, usage, about, read }
    }
}

/// Returns all commands, in the order in which a new user needs them.
pub fn verbs() -> impl Iterator<Item = &'static Verb> {
    [
        story::VERBS,
        members::VERBS,
        channels::VERBS,
        messages::VERBS,
        network::VERBS,
        hosts::VERBS,
        attacks::VERBS,
    ]
    .into_iter()
    .flatten()
}

/// Returns all faults that seeds draw. With a new one, seeds mean other runs.
pub(super) fn draws() -> impl Iterator<Item = &'static DrawnFault> {
    [members::DRAWS, network::DRAWS, hosts::DRAWS, attacks::DRAWS].into_iter().flatten()
}

/// Returns the writes to state channels, which only one class draws.
pub(super) fn channel_draws() -> &'static [DrawnFault] {
    channels::DRAWS
}

/// Longer than any run.
pub(super) const FOR_EVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// Something that happens to a cluster. Lasting effects end with another fault.
#[derive(Clone, Debug)]
pub(super) enum Fault {
    Member(MemberFault),
    Host(HostFault),
    Network(NetworkFault),
    Attack(AttackFault),
    Channel(ChannelWrite),
}

impl Fault {
    /// Causes the fault, or returns why it is impossible.
    pub(super) fn apply<M: Participant>(&self, world: &mut World<M>) -> Result<(), String> {
        match self {
            // A member that lies announces that by itself, and switches are harmless.
            Self::Attack(AttackFault::Attack { by, .. }) if by.is_insider() => {}
            Self::Member(MemberFault::Switches(_)) => {}
            _ => {
                world.faults += 1;
                if world.has_only_lies() {
                    world.announce_lies(false);
                }
            }
        }
        match self {
            Self::Member(fault) => fault.apply(world)?,
            Self::Host(fault) => fault.apply(world),
            Self::Network(fault) => fault.apply(world),
            Self::Attack(fault) => fault.apply(world)?,
            Self::Channel(write) => write.apply(world)?,
        }
        Ok(())
    }

    /// Returns how long it disturbs the cluster, unless another fault ends it.
    pub(super) fn lasts(&self) -> Duration {
        match self {
            Self::Member(fault) => fault.lasts(),
            Self::Network(fault) => fault.lasts(),
            Self::Host(_) | Self::Attack(_) => FOR_EVER,
            Self::Channel(_) => Duration::ZERO,
        }
    }
}

impl From<MemberFault> for Fault {
    fn from(fault: MemberFault) -> Self {
        Self::Member(fault)
    }
}

impl From<HostFault> for Fault {
    fn from(fault: HostFault) -> Self {
        Self::Host(fault)
    }
}

impl From<NetworkFault> for Fault {
    fn from(fault: NetworkFault) -> Self {
        Self::Network(fault)
    }
}

impl From<AttackFault> for Fault {
    fn from(fault: AttackFault) -> Self {
        Self::Attack(fault)
    }
}

/// Returns the faults that seeds must draw. Only scenarios of the library test those in the lists `UNDRAWN`.
#[cfg(test)]
pub(crate) fn drawn_faults() -> impl Iterator<Item = &'static str> {
    let files = [
        (members::VERBS, members::UNDRAWN),
        (network::VERBS, network::UNDRAWN),
        (hosts::VERBS, &[]),
        (attacks::VERBS, attacks::UNDRAWN),
    ];
    files.into_iter().flat_map(|(verbs, undrawn)| {
        verbs.iter().map(|verb| verb.name).filter(move |name| !undrawn.contains(name))
    })
}

/// Reads `[for TIME]`, after which the faults end.
fn passing(words: &mut Words<'_>, faults: Vec<NetworkFault>) -> Result<Command, Problem> {
    let faults = faults.into_iter().map(Fault::from).collect();
    Ok(Command::Act(match words.after("for", Words::duration)? {
        Some(time) => Act::Passing { faults, time },
        None => Act::Faults(faults),
    }))
}

/// Reads `NODES [every TIME]`: one fault for each node.
fn each<F: Into<Fault>>(words: &mut Words<'_>, fault: impl Fn(NodeId) -> F) -> Result<Command, Problem> {
    let nodes = words.nodes()?;
    one_by_one(words, &nodes, fault)
}

/// Reads `[every TIME]`.
fn one_by_one<F: Into<Fault>>(
    words: &mut Words<'_>,
    nodes: &NodeSet,
    fault: impl Fn(NodeId) -> F,
) -> Result<Command, Problem> {
    let every = words.after("every", Words::duration)?.unwrap_or_default();
    Ok(Command::Act(Act::OneByOne { faults: nodes.iter().map(|node| fault(node).into()).collect(), every }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_commands_have_one_name_and_each_form_begins_with_it() {
        let mut names: Vec<_> = verbs().map(|verb| verb.name).collect();
        names.sort_unstable();
        assert!(names.windows(2).all(|pair| pair[0] != pair[1]), "{names:?}");
        assert!(verbs().all(|verb| verb.usage.split(' ').next() == Some(verb.name)));
    }
}
