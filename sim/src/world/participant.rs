//! Machines that run on the nodes of a world: nodes alone, or with programs.

use std::collections::BTreeSet;
use std::time::Duration;

use swim_core::{
    Config, ConfigError, Instant, Keyring, KeyringError, Membership, Node, SetRegisters, State, StreamId,
    Transmit,
};
use swim_talk::Talk;
use swim_talk::internal::TalkInternals as _;

use super::World;
use super::attack::Attack;
use super::population::Population;
use super::program::{Program, ProgramCommand, ProgramConfig};
use crate::laws::{HasNode, Judge};
use crate::{Arrival, Broken, Call, Checker, NodeId, Sent, Step};

/// Minimum size of clusters with programs in which only the laws of messages are checked.
pub(crate) const LARGE_CLUSTER: usize = 40;
/// Time of a leaving member to finish its jobs.
pub(crate) const TIME_TO_LEAVE: Duration = Duration::from_secs(5);

/// A node, or a member with a program that exchanges messages.
pub(crate) trait Participant: HasNode + Sized + 'static {
    type Member: Membership + SetRegisters;

    /// Whether a program exchanges messages.
    const HAS_PROGRAM: bool;

    /// Returns the checker for the laws of membership. There is none if the cluster is too large, or if its identities hide
    /// the messages.
    fn judge(judge: Judge, population: &Population) -> Option<Box<dyn Checker<Self>>>;

    /// Returns the machine of a node that has just started.
    fn around(node: Node, programs: &ProgramConfig, now: Instant) -> Self;

    /// Returns the member, for commands.
    fn member(&mut self) -> &mut Self::Member;

    fn leave(&mut self, now: Instant);
    fn reconfigure(&mut self, now: Instant, config: Config) -> Result<(), ConfigError>;
    fn change_keys(
        &mut self,
        change: impl FnOnce(&mut Keyring) -> Result<(), KeyringError>,
    ) -> Result<(), KeyringError>;

    /// Turns these switches on, and all others off.
    fn turn_on(&mut self, seed: [u8; 32], switches: &[String]);

    /// Carries out a command of the program, if there is one.
    fn perform(&mut self, now: Instant, command: &ProgramCommand);

    /// Notes a write to a state channel, if there is a program.
    fn note_channel_write(&mut self, channel: &str, value: Option<&[u8]>);

    /// Starts an attack, if it is supported.
    fn attack(world: &mut World<Self>, attack: &Attack) -> Result<(), String>;
}

impl Participant for Node {
    type Member = Self;

    const HAS_PROGRAM: bool = false;

    fn judge(judge: Judge, _: &Population) -> Option<Box<dyn Checker<Self>>> {
        Some(Box::new(judge))
    }

    fn around(node: Node, _: &ProgramConfig, _: Instant) -> Self {
        node
    }

    fn member(&mut self) -> &mut Self {
        self
    }

    fn leave(&mut self, now: Instant) {
        Self::leave(self, now);
    }

    fn reconfigure(&mut self, now: Instant, config: Config) -> Result<(), ConfigError> {
        Self::reconfigure(self, now, config)
    }

    fn change_keys(
        &mut self,
        change: impl FnOnce(&mut Keyring) -> Result<(), KeyringError>,
    ) -> Result<(), KeyringError> {
        change(self.keyring_mut())
    }

    fn turn_on(&mut self, seed: [u8; 32], switches: &[String]) {
        turn_on(self, seed, switches);
    }

    fn perform(&mut self, _: Instant, _: &ProgramCommand) {}

    fn note_channel_write(&mut self, _: &str, _: Option<&[u8]>) {}

    fn attack(world: &mut World<Self>, attack: &Attack) -> Result<(), String> {
        attack.start(world);
        Ok(())
    }
}

impl Participant for Program {
    type Member = Talk;

    const HAS_PROGRAM: bool = true;

    fn judge(judge: Judge, population: &Population) -> Option<Box<dyn Checker<Self>>> {
        // Other searches check the membership of large clusters faster, without messages.
        let is_readable = population.programs.members.len() < LARGE_CLUSTER && !population.has_identities;
        is_readable.then(|| Box::new(MembershipJudge::new(judge)) as _)
    }

    fn around(node: Node, programs: &ProgramConfig, now: Instant) -> Self {
        Self::of(node, programs, now)
    }

    fn member(&mut self) -> &mut Talk {
        &mut self.talk
    }

    fn leave(&mut self, now: Instant) {
        Self::leave(self, now, Some(TIME_TO_LEAVE));
    }

    fn reconfigure(&mut self, now: Instant, config: Config) -> Result<(), ConfigError> {
        self.talk.reconfigure(now, config)
    }

    fn change_keys(
        &mut self,
        change: impl FnOnce(&mut Keyring) -> Result<(), KeyringError>,
    ) -> Result<(), KeyringError> {
        let mut keyring = self.node().keyring().clone();
        change(&mut keyring)?;
        self.talk.set_keyring(keyring);
        Ok(())
    }

    /// Programs have no switches.
    fn turn_on(&mut self, _: [u8; 32], _: &[String]) {}

    fn perform(&mut self, now: Instant, command: &ProgramCommand) {
        Self::perform(self, now, command);
    }

    fn note_channel_write(&mut self, channel: &str, value: Option<&[u8]>) {
        Self::note_channel_write(self, channel, value);
    }

    fn attack(_: &mut World<Self>, _: &Attack) -> Result<(), String> {
        Err("attackers cannot exchange messages: remove the attack or the messages".into())
    }
}

/// Checks the laws of membership for programs: hides the streams with messages from the judge.
struct MembershipJudge {
    judge: Judge,
    links: BTreeSet<(NodeId, StreamId)>,
    leaving: BTreeSet<NodeId>,
}

impl MembershipJudge {
    fn new(judge: Judge) -> Self {
        Self { judge, links: BTreeSet::new(), leaving: BTreeSet::new() }
    }

    fn is_link(&self, node: NodeId, sent: &Sent) -> bool {
        let stream = match sent.transmit {
            Transmit::Datagram { .. } => return false,
            Transmit::Connect { stream, .. }
            | Transmit::Write { stream }
            | Transmit::Finish { stream }
            | Transmit::Abort { stream } => stream,
        };
        self.links.contains(&(node, stream))
    }

    /// Records a stream that has begun to carry messages. Returns whether it is new.
    fn note_link(&mut self, step: &Step<'_, Program>, stream: StreamId) -> bool {
        step.machine.talk().carries_messages(stream) && self.links.insert((step.node, stream))
    }
}

impl Checker<Program> for MembershipJudge {
    fn check(&mut self, step: &Step<'_, Program>) -> Result<(), Broken> {
        let node = step.node;
        if let Call::Start = step.call {
            self.links.retain(|(other, _)| *other != node);
            self.leaving.remove(&node);
        }
        for sent in step.sent {
            if let Transmit::Connect { stream, .. } = sent.transmit {
                self.note_link(step, stream);
            }
        }
        let own: Vec<Sent> = step.sent.iter().filter(|sent| !self.is_link(node, sent)).cloned().collect();
        // A member leaves some time after the command, once its jobs are done, and any input can end a job.
        let leaves = step.machine.node().local().state() != State::Alive && self.leaving.insert(node);
        if leaves {
            self.judge.allow_leave(step.machine.node());
        }
        let mut call = *step.call;
        if let Call::Stream { stream, .. } = call {
            if self.links.contains(&(node, stream)) {
                if own.is_empty() && step.events.is_empty() && !leaves {
                    return Ok(());
                }
                call = Call::Command;
            } else if self.note_link(step, stream) {
                // For the node, the stream ends here.
                call = Call::Stream { stream, arrival: &Arrival::Failed };
            }
        }
        self.judge.check(&Step { call: &call, sent: &own, ..*step })
    }
}

/// Switches of `swim_core::buggify`, which let nodes make rare choices at random. Only a build with `--cfg buggify` has any.
#[cfg(buggify)]
pub(crate) const SWITCHES: &[&str] = swim_core::SWITCHES;
#[cfg(not(buggify))]
pub(crate) const SWITCHES: &[&str] = &[];

/// Turns these switches on in a node, and all others off.
#[cfg(buggify)]
pub(crate) fn turn_on(node: &mut Node, seed: [u8; 32], switches: &[String]) {
    node.buggify(seed, switches);
}

#[cfg(not(buggify))]
pub(crate) fn turn_on(_: &mut Node, _: [u8; 32], _: &[String]) {}
