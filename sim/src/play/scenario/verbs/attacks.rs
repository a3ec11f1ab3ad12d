//! Attacks on the cluster.

use std::time::Duration;

use super::super::command::{Act, Command};
use super::super::draws::{DrawnFault, RECORDED_MAX, separates};
use super::super::format::Time;
use super::super::parse::Problem;
use super::super::words::Words;
use super::Verb;
use crate::world::attack::{Attack, AttackerKind, Lie, Trick, steal};
use crate::world::population::addr;
use crate::world::{Participant, World};
use crate::{NodeId, Rng};

#[derive(Clone, Debug)]
pub(in super::super) enum AttackFault {
    /// Records all datagrams from now on.
    Eavesdrop,
    /// Recorded datagrams arrive again; `astray`: some at other nodes, or from an unknown sender.
    Replay { count: u32, astray: bool },
    /// A node receives datagrams of random bytes.
    Garbage { node: NodeId, count: u32 },
    /// An attacker acts at this interval.
    Attack { by: AttackerKind, every: Duration, time: Duration },
    /// An attacker with the files of a member acts at this interval.
    Steal { node: NodeId, every: Duration, time: Duration },
}

/// Number of an address without a node.
const NOWHERE: usize = 1 << 16;
/// Maximum length of garbage in bytes.
const GARBAGE_MAX: u64 = 1_400;
/// Shares of replayed datagrams that arrive at another node, and from an unknown sender.
const TO_ANOTHER: f64 = 0.2;
const FROM_NOWHERE: f64 = 0.1;
/// Maximum number of datagrams that one command sends to a node.
const DATAGRAMS_MAX: u32 = 100_000;
/// Maximum number that it sends to all nodes together.
const DATAGRAMS_AT_ONCE: usize = 1_000_000;

pub(super) const VERBS: &[Verb] = &[
    Verb::new("eavesdrop", "an attacker on the path records every datagram, until `repair`", |_| {
        Ok(Command::fault(AttackFault::Eavesdrop))
    }),
    Verb::new(
        "replay N [astray]",
        "so many of the recorded datagrams, drawn at random, arrive once more; astray: some of them at another node, or \
         from an unknown sender",
        |words| {
            let count = words.some(DATAGRAMS_MAX)?;
            Ok(Command::fault(AttackFault::Replay { count, astray: words.eat("astray") }))
        },
    ),
    Verb::new(
        "lie LIE [and LIE …] [on streams [with TRICK [and TRICK …]]] for TIME",
        "a hostile member, which is not a node and does not answer, sends such updates fifty times a second; on streams \
         it dials nodes, is dialled, and breaks the rules with each trick",
        lie,
    ),
    Verb::new(
        "attack KIND|LIE [and LIE …] [on streams [with TRICK [and TRICK …]]] every TIME for TIME",
        "an attacker acts once in each pause while the scenario continues: a stranger, an ex-member, a neighbour or an \
         impostor, one `on-path SHARE %` that changes datagrams, or a member that lies",
        |words| {
            let by = attacker(words)?;
            let (every, time) = words.every_for()?;
            Ok(Command::fault(AttackFault::Attack { by, every, time }))
        },
    ),
    Verb::new(
        "steal NODE every TIME for TIME",
        "an attacker with the files of this node acts once in each pause while the scenario continues, in a cluster \
         `with identities`: as the node, in the names of others, and with all that was sent before",
        |words| {
            let node = words.nodes()?.to_vec()[0];
            let (every, time) = words.every_for()?;
            Ok(Command::fault(AttackFault::Steal { node, every, time }))
        },
    ),
    Verb::new(
        "foreigners N",
        "so many nodes of another cluster start, and try to join through ours",
        |words| Ok(Command::Act(Act::Foreigners(words.some(u32::MAX)?))),
    ),
    Verb::new(
        "strangers NODES",
        "a node of another cluster starts at the address of each of them, which crash if they run",
        |words| Ok(Command::Act(Act::TakeOver(words.nodes()?))),
    ),
    Verb::new(
        "garbage N to NODES",
        "so many datagrams of random bytes arrive at each of them from nowhere",
        |words| {
            let count = words.some(DATAGRAMS_MAX)?;
            words.need("to")?;
            let nodes = words.nodes()?;
            if nodes.len() * count as usize > DATAGRAMS_AT_ONCE {
                return Err(Problem::Setting {
                    text: format!("at most {DATAGRAMS_AT_ONCE} datagrams at once"),
                });
            }
            Ok(Command::all(&nodes, |node| AttackFault::Garbage { node, count }))
        },
    ),
];

fn lie(words: &mut Words<'_>) -> Result<Command, Problem> {
    let by = liar(words)?;
    Ok(Command::Act(Act::Lie { by, during: words.duration_after("for")? }))
}

fn attacker(words: &mut Words<'_>) -> Result<AttackerKind, Problem> {
    let simple = [
        ("stranger", AttackerKind::Stranger),
        ("ex-member", AttackerKind::ExMember),
        ("neighbour", AttackerKind::Neighbour),
        ("impostor", AttackerKind::Impostor),
    ];
    if let Some((_, kind)) = simple.into_iter().find(|(word, _)| words.eat(word)) {
        return Ok(kind);
    }
    if words.eat("on-path") {
        let percent = words.some(100)?;
        return words.need("%").map(|()| AttackerKind::OnPath { percent });
    }
    liar(words)
}

/// Reads `LIE [and LIE …] [on streams [with TRICK [and TRICK …]]]`.
fn liar(words: &mut Words<'_>) -> Result<AttackerKind, Problem> {
    let lies = some_of(words, Lie::NAMED)?;
    if !words.eat("on") {
        return Ok(AttackerKind::Liar { lies });
    }
    words.need("streams")?;
    let tricks = if words.eat("with") { some_of(words, Trick::NAMED)? } else { vec![Trick::None] };
    Ok(AttackerKind::Caller { lies, tricks })
}

/// Reads one or more of these words, with `and` between them, or `nothing`.
fn some_of<T: Clone>(words: &mut Words<'_>, choices: &[(&str, T)]) -> Result<Vec<T>, Problem> {
    if words.eat("nothing") {
        return Ok(Vec::new());
    }
    let mut some = vec![words.one_of(choices)?];
    while words.eat("and") {
        some.push(words.one_of(choices)?);
    }
    Ok(some)
}

impl AttackFault {
    pub(in super::super) fn apply<M: Participant>(&self, world: &mut World<M>) -> Result<(), String> {
        match self {
            Self::Eavesdrop => world.cluster.network.add_rule(world.eavesdropper.clone()),
            Self::Replay { count, astray: false } => {
                (0..*count).for_each(|_| world.eavesdropper.replay(&mut world.cluster, &mut world.rng));
            }
            Self::Replay { count, astray: true } => {
                let nodes: Vec<_> = world.cluster.machines().nodes().collect();
                for _ in 0..*count {
                    let World { cluster, rng, eavesdropper, population, .. } = world;
                    let Some(capture) = eavesdropper.pick(rng) else { break };
                    let to = if rng.chance(TO_ANOTHER) { nodes[rng.index(nodes.len())] } else { capture.to };
                    let from = if rng.chance(FROM_NOWHERE) {
                        population.addresses.of(NOWHERE)
                    } else {
                        cluster.machines().addr(capture.from).clone()
                    };
                    cluster.inject(from, to, &capture.bytes);
                }
            }
            Self::Garbage { node, count } => {
                for _ in 0..*count {
                    let len = world.rng.number(0..=GARBAGE_MAX);
                    let bytes: Vec<u8> = (0..len).map(|_| world.rng.any().to_le_bytes()[0]).collect();
                    world.cluster.inject(addr(NOWHERE), *node, &bytes);
                }
            }
            Self::Steal { node, every, time } => {
                let until = world.cluster.now() + *time;
                steal(world, *node, *every, until)?;
            }
            Self::Attack { by, every, time } => {
                if by.is_insider() {
                    let network = &world.cluster.network;
                    let is_first =
                        world.faults == 0 && !network.has_cuts() && network.usual_link().loss <= 0.0;
                    world.announce_lies(is_first || world.has_only_lies());
                }
                world.attackers += 1;
                let (number, seed) = (world.attackers, world.new_seed());
                let until = world.cluster.now() + *time;
                M::attack(world, &Attack { by: by.clone(), number, seed, every: *every, until })?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
pub(super) const UNDRAWN: &[&str] = &["lie", "steal", "strangers", "garbage"];

pub(super) const DRAWS: &[DrawnFault] = &[
    separates(0.5, |it| {
        if it.nodes > RECORDED_MAX {
            return None;
        }
        let count = it.up_to(100);
        it.now(format!("replay {count} astray"))
    }),
    separates(0.3, |it| {
        let is_sealed = it.suites.is_some();
        let by = match it.rng.below(5) {
            0 if is_sealed => "stranger".into(),
            1 if is_sealed => "ex-member".into(),
            2 if is_sealed => "neighbour".into(),
            // Only a member that answers keeps its name, so where some cannot answer no attacker may claim to be them.
            3 if is_sealed => draw_insider(it.rng, |lie| !matches!(lie, Lie::Theft | Lie::LaterLife)),
            4 if it.nodes <= RECORDED_MAX => format!("on-path {} %", it.up_to(20)),
            _ => return None,
        };
        let (every, time) = (Time(it.rng.number(5..=200)), Time(it.rng.number(1_000..=30_000)));
        it.now(format!("attack {by} every {every} for {time}"))
    }),
];

/// Draws an attacker with the cluster key, as a scenario names it.
pub(crate) fn draw_insider(rng: &mut Rng, may_say: fn(Lie) -> bool) -> String {
    fn some<T: Copy>(rng: &mut Rng, all: &[(&'static str, T)], may_be: impl Fn(T) -> bool) -> String {
        let mut names: Vec<_> = all.iter().filter(|(_, it)| may_be(*it)).map(|(name, _)| *name).collect();
        rng.shuffle(&mut names);
        names.truncate(rng.index(names.len()) + 1);
        names.join(" and ")
    }
    if rng.chance(0.2) {
        return "impostor".into();
    }
    let lies = some(rng, Lie::NAMED, may_say);
    if rng.chance(0.4) {
        format!("{lies} on streams with {}", some(rng, Trick::NAMED, |_| true))
    } else {
        lies
    }
}
