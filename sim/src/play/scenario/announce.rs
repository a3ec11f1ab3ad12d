//! Announces the faults of a scenario to the laws of messages: the exemption that each one causes, the members that it
//! affects, and the command that ends it.

use std::time::Duration;

use swim_core::Instant;

use super::command::Act;
use super::verbs::{AttackFault, FOR_EVER, Fault, HostFault, MemberFault, NetworkFault, ORPHAN_TIME};
use crate::NodeId;
use crate::laws::messages::{Exemption, FaultLog, Scope};
use crate::world::{NewAddress, Startup};

/// Writes faults to the log that the laws read.
#[derive(Default)]
pub(super) struct Announcer {
    pub(super) log: FaultLog,
    /// Faults that last until a command ends them.
    lasting: Vec<(Fault, Effect)>,
}

/// The exemption that a fault causes.
struct Effect {
    exemption: Exemption,
    scopes: Vec<Scope>,
    /// `None` if it lasts until a command ends it.
    time: Option<Duration>,
    /// Time for which streams stall after its end.
    stall: Duration,
}

impl Announcer {
    /// Announces an act that begins now. The judge sees starts, crashes and leaves by itself.
    pub(super) fn act(&mut self, now: Instant, act: &Act) {
        match act {
            Act::Faults(faults) => faults.iter().for_each(|fault| self.fault(now, fault)),
            Act::OneByOne { faults, every } => {
                // Each one counts from now until its own end.
                for (place, fault) in (0..).zip(faults) {
                    self.fault(now + *every * place, fault);
                }
            }
            Act::Passing { faults, time } => {
                for effect in faults.iter().filter_map(effect) {
                    self.begin(now, &effect);
                    self.end(now + *time, &effect);
                }
            }
            Act::Flap { groups, during, .. } => {
                self.pass(now, &Effect::on(Exemption::Cut, groups.iter().flatten()).lasting(*during));
                // It ends with a `reconnect`.
                self.fault(now + *during, &NetworkFault::Reconnect.into());
            }
            Act::Launch { nodes, cut_off: Some(time) } => {
                self.pass(now, &Effect::on(Exemption::Cut, &nodes.to_vec()).lasting(*time));
            }
            Act::Add { unreachable: true, .. } | Act::Foreigners(_) | Act::TakeOver(_) | Act::Lie { .. } => {
                self.log.begin(Exemption::Interference, Scope::All);
            }
            Act::Add { .. }
            | Act::Launch { .. }
            | Act::Perform { .. }
            | Act::LeaveWithJob { .. }
            | Act::Finish { .. } => {}
        }
    }

    /// Announces a fault, and the end of those that it replaces or repairs.
    pub(super) fn fault(&mut self, at: Instant, fault: &Fault) {
        self.end_where(at, |earlier| ends(fault, earlier));
        match effect(fault) {
            Some(effect) if effect.time.is_some() => self.pass(at, &effect),
            Some(effect) => {
                self.begin(at, &effect);
                self.lasting.push((fault.clone(), effect));
            }
            None => {}
        }
    }

    /// Announces that all hosts work again, and advertise their own addresses.
    pub(super) fn heal_hosts(&mut self, now: Instant) {
        self.end_where(now, |fault| {
            matches!(
                fault,
                Fault::Host(_)
                    | Fault::Member(
                        MemberFault::Deafen(_) | MemberFault::Readdress { .. } | MemberFault::Start { .. }
                    )
            )
        });
    }

    /// Announces that the network is repaired, and that no datagram is held.
    pub(super) fn repair(&mut self, now: Instant) {
        self.fault(now, &NetworkFault::Repair.into());
        self.fault(now, &NetworkFault::Release.into());
    }

    fn end_where(&mut self, at: Instant, has_ended: impl Fn(&Fault) -> bool) {
        for (fault, effect) in std::mem::take(&mut self.lasting) {
            if has_ended(&fault) {
                self.end(at, &effect);
            } else {
                self.lasting.push((fault, effect));
            }
        }
    }

    fn pass(&self, at: Instant, effect: &Effect) {
        self.begin(at, effect);
        self.end(at + effect.time.unwrap_or_default(), effect);
    }

    fn begin(&self, at: Instant, effect: &Effect) {
        for (exemption, scope) in effect.entries() {
            self.log.begin(exemption, scope);
        }
        if effect.exemption == Exemption::SlowLink {
            self.log.add_speed_change(at);
        }
    }

    fn end(&self, at: Instant, effect: &Effect) {
        for (exemption, scope) in effect.entries() {
            self.log.end(exemption, scope, at + effect.stall);
        }
        if effect.exemption == Exemption::SlowLink {
            self.log.add_speed_change(at);
        }
    }
}

impl Effect {
    fn everywhere(exemption: Exemption) -> Self {
        Self { exemption, scopes: vec![Scope::All], time: None, stall: Duration::ZERO }
    }

    fn on<'a>(exemption: Exemption, nodes: impl IntoIterator<Item = &'a NodeId>) -> Self {
        Self {
            scopes: nodes.into_iter().map(|node| Scope::Member(node.0)).collect(),
            ..Self::everywhere(exemption)
        }
    }

    fn lasting(self, time: Duration) -> Self {
        Self { time: Some(time), ..self }
    }

    /// Returns its exemption and those of its late effects, with each scope.
    fn entries(&self) -> Vec<(Exemption, Scope)> {
        let late: &[Exemption] = match self.exemption {
            Exemption::Cut | Exemption::Move | Exemption::BlackHole => &[Exemption::DeadLink],
            _ => &[],
        };
        let mut entries = Vec::new();
        for &exemption in [self.exemption].iter().chain(late) {
            entries.extend(self.scopes.iter().map(|&scope| (exemption, scope)));
        }
        entries
    }
}

/// Returns the effect of a fault on messages; `None` if it excuses nothing.
fn effect(fault: &Fault) -> Option<Effect> {
    match fault {
        Fault::Network(fault) => network_effect(fault),
        Fault::Member(fault) => member_effect(fault),
        Fault::Host(HostFault::Resume(_) | HostFault::Wake(_)) => None,
        Fault::Host(HostFault::Slow { by: time, .. } | HostFault::Late { within: time, .. })
            if time.is_zero() =>
        {
            None
        }
        Fault::Host(
            HostFault::Pause(node)
            | HostFault::Clock { node, .. }
            | HostFault::Late { node, .. }
            | HostFault::Batch { node, .. }
            | HostFault::Slow { node, .. },
        ) => Some(Effect::on(Exemption::SlowHost, [node])),
        // A theft is announced before the run.
        Fault::Attack(AttackFault::Eavesdrop | AttackFault::Steal { .. }) | Fault::Channel(_) => None,
        Fault::Attack(_) => Some(Effect::everywhere(Exemption::Interference)),
    }
}

fn network_effect(fault: &NetworkFault) -> Option<Effect> {
    use Exemption::{BlackHole, BrokenStreams, Cut, Loss, SlowLink};
    Some(match fault {
        // Latency alone is no fault.
        NetworkFault::Links(link) | NetworkFault::Link { link, .. } | NetworkFault::ZoneLink { link, .. }
            if link.loss == 0.0 =>
        {
            return None;
        }
        NetworkFault::Rejoin(_) | NetworkFault::Reconnect | NetworkFault::Repair | NetworkFault::Release => {
            return None;
        }
        NetworkFault::Nat { nodes, .. } => Effect::on(Cut, nodes),
        NetworkFault::Link { from, to, .. }
        | NetworkFault::ZoneLink { from, to, .. }
        | NetworkFault::Hold { from, to } => Effect::on(Loss, from.iter().chain(to)),
        NetworkFault::Links(_)
        | NetworkFault::StreamsOnly(_)
        | NetworkFault::Mtu { .. }
        | NetworkFault::Mute { .. }
        | NetworkFault::Duplicate { .. }
        | NetworkFault::Delay { .. }
        | NetworkFault::Corrupt { .. }
        | NetworkFault::Bursts { .. } => Effect::everywhere(Loss),
        NetworkFault::Partition(groups) => Effect::on(Cut, groups.iter().flatten()),
        NetworkFault::Oneway { from, to } => Effect::on(Cut, from.iter().chain(to)),
        NetworkFault::Isolate(node) | NetworkFault::StopProxy(node) => Effect::on(Cut, [node]),
        NetworkFault::Ring { nodes, .. } => Effect::on(Cut, nodes),
        NetworkFault::Clog { nodes, within } => Effect::on(Cut, nodes).lasting(*within),
        NetworkFault::DatagramsOnly(_) | NetworkFault::Reject(_) => Effect::everywhere(Cut),
        NetworkFault::Streams(faults) => Effect { stall: faults.stall, ..Effect::everywhere(BrokenStreams) },
        NetworkFault::Reset(node) | NetworkFault::HangUp(node) => {
            Effect::on(BrokenStreams, [node]).lasting(Duration::ZERO)
        }
        NetworkFault::BlackHole(node) => Effect::on(BlackHole, [node]).lasting(Duration::ZERO),
        NetworkFault::Throttle(_) => Effect::everywhere(SlowLink),
    })
}

fn member_effect(fault: &MemberFault) -> Option<Effect> {
    use Exemption::{Cut, Interference, Move, SlowHost};
    Some(match fault {
        MemberFault::StopUnlessLast { node, stop } => return member_effect(&stop(*node)),
        MemberFault::Vanish(node) => Effect::on(Cut, [node]),
        // Its sockets accept bytes that no process reads.
        MemberFault::Orphan(node) => Effect::on(Cut, [node]).lasting(ORPHAN_TIME),
        MemberFault::Hide { node, .. } => Effect::on(Cut, [node]),
        MemberFault::Readdress { node, .. } if fault.lasts() < FOR_EVER => {
            Effect::on(Move, [node]).lasting(fault.lasts())
        }
        MemberFault::Readdress { node, to } | MemberFault::Start { node, how: Startup::Moved(to), .. } => {
            match to {
                NewAddress::LoopsBack | NewAddress::Unreachable => Effect::on(Move, [node]),
                NewAddress::Replaced | NewAddress::Added | NewAddress::Inherited => {
                    Effect::on(Move, [node]).lasting(crate::world::NOTICE)
                }
            }
        }
        MemberFault::StartIfDown { node, how: Startup::Moved(_), .. } => {
            Effect::on(Move, [node]).lasting(Duration::ZERO)
        }
        MemberFault::Deafen(node) => Effect::on(SlowHost, [node]),
        MemberFault::Ban { node, .. } => Effect::on(Interference, [node]),
        MemberFault::Reassign
        | MemberFault::Copy(_)
        | MemberFault::Reconfigure { .. }
        | MemberFault::Key { .. }
        | MemberFault::KeyMode { .. }
        | MemberFault::Rotate { .. } => Effect::everywhere(Interference),
        MemberFault::Crash(_)
        | MemberFault::Linger(_)
        | MemberFault::Start { .. }
        | MemberFault::StartIfDown { .. }
        | MemberFault::Bounce { .. }
        | MemberFault::Leave(_)
        | MemberFault::Renew(_)
        | MemberFault::Save(_)
        | MemberFault::Set { .. }
        | MemberFault::Remove { .. }
        | MemberFault::Join { .. }
        | MemberFault::Jobs { .. }
        | MemberFault::Listen(_)
        | MemberFault::Switches(_) => return None,
    })
}

/// Whether a fault ends an earlier one that has no end of its own.
fn ends(later: &Fault, earlier: &Fault) -> bool {
    use Fault::{Host, Member, Network};
    use NetworkFault::{
        Hold, Isolate, Links, Nat, Oneway, Partition, Reconnect, Rejoin, Release, Repair, Ring,
    };
    match (later, earlier) {
        (Network(later), Network(Hold { .. })) => matches!(later, Release),
        (Network(Repair), Network(_) | Member(MemberFault::Vanish(_) | MemberFault::Hide { .. }))
        | (
            Network(Reconnect),
            Network(Partition(_) | Oneway { .. } | Isolate(_) | Ring { .. }) | Member(MemberFault::Vanish(_)),
        )
        | (Network(Links(_)), Network(Links(_)))
        | (Network(Nat { .. }), Network(Nat { .. })) => true,
        (Network(Repair), Member(MemberFault::StopUnlessLast { node, stop })) => {
            ends(later, &stop(*node).into())
        }
        (Network(Rejoin(a)), Network(Isolate(b)) | Member(MemberFault::Vanish(b)))
        | (Member(MemberFault::StartIfDown { node: a, .. }), Member(MemberFault::Vanish(b)))
        | (Member(MemberFault::Listen(a)), Member(MemberFault::Deafen(b)))
        | (Member(MemberFault::Renew(a)), Member(MemberFault::Ban { node: b, .. }))
        | (Host(HostFault::Resume(a)), Host(HostFault::Pause(b)))
        | (Host(HostFault::Slow { node: a, .. }), Host(HostFault::Slow { node: b, .. }))
        | (Host(HostFault::Late { node: a, .. }), Host(HostFault::Late { node: b, .. })) => a == b,
        _ => false,
    }
}
