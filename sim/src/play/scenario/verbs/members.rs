//! Faults of members: they stop, start, move, write registers, and change keys and settings.

use std::time::Duration;

use swim_codec::limits::REGISTER_VALUE_MAX;
use swim_core::{Config, Key, Membership as _, Mode, SetRegisters as _};

use super::super::command::{Act, Command};
use super::super::draws::{DrawnFault, FaultDraws, harmless, separates};
use super::super::format::{NodeSet, nodes};
use super::super::parse::Problem;
use super::super::settings::{self, Setup};
use super::super::words::Words;
use super::story::suite;
use super::{FOR_EVER, Verb, each, one_by_one};
use crate::world::{
    EXIT, JOB_TIME, KeyStep, NOTICE, NewAddress, Participant, SWITCHES, Startup, World, exit,
};
use crate::{Cluster, NodeId};

#[derive(Clone, Debug)]
pub(in super::super) enum MemberFault {
    /// Kills the process.
    Crash(NodeId),
    /// Kills the process, whose listener closes a little later than its streams.
    Linger(NodeId),
    /// Kills the process, while a forked child keeps its sockets.
    Orphan(NodeId),
    /// Unplugs the host: its peers see no end of their streams.
    Vanish(NodeId),
    /// Starts the node again, which crashes first if it runs. By default it joins through the seeds of the cluster.
    Start {
        node: NodeId,
        how: Startup,
        through: Option<Vec<NodeId>>,
    },
    /// Starts the node if it is down, on a host that is plugged in. It joins through `seed` and nodes that run.
    StartIfDown {
        node: NodeId,
        how: Startup,
        seed: NodeId,
    },
    /// Stops the node in this way, if it runs beside another one.
    StopUnlessLast {
        node: NodeId,
        stop: fn(NodeId) -> Self,
    },
    /// Changes the address of the host while the node runs.
    Readdress {
        node: NodeId,
        to: NewAddress,
    },
    /// A node of another cluster gets the last address that a node of this one gave up.
    Reassign,
    /// The last address of the node does not lead these to it.
    Hide {
        node: NodeId,
        from: Vec<NodeId>,
    },
    /// The node crashes, and starts again after `down`.
    Bounce {
        node: NodeId,
        down: Duration,
    },
    /// The node leaves, and its process ends.
    Leave(NodeId),
    /// Starts the node again with a new identity.
    Renew(NodeId),
    /// Bans the node, and gives the ban to one member.
    Ban {
        node: NodeId,
        at: NodeId,
    },
    /// Saves a snapshot.
    Save(NodeId),
    /// Starts a copy of the disk on another host.
    Copy(NodeId),
    /// Starts members with new names, one after the other, which join and leave.
    Jobs {
        count: u32,
        every: Duration,
    },
    Set {
        node: NodeId,
        key: String,
        value: Value,
    },
    Remove {
        node: NodeId,
        key: String,
    },
    Join {
        node: NodeId,
        through: Vec<NodeId>,
    },
    /// Changes the settings until the node starts again.
    Reconfigure {
        node: NodeId,
        config: Box<Config>,
    },
    /// Changes the keyring, also for later starts.
    Key {
        node: NodeId,
        step: KeyStep,
        key: Key,
    },
    /// Changes how the keyring handles plain frames, also for later starts.
    KeyMode {
        node: NodeId,
        mode: Mode,
    },
    /// The next `count` of these nodes take their step of a rotation between two keys.
    Rotate {
        count: u32,
        nodes: Vec<NodeId>,
        keys: Box<[Key; 2]>,
    },
    /// The application receives no events.
    Deafen(NodeId),
    /// The application receives events again.
    Listen(NodeId),
    /// Turns these switches on in all nodes, and all others off.
    Switches(Vec<String>),
}

#[derive(Clone, Debug)]
pub(in super::super) enum Value {
    Text(String),
    /// New values of this length, one after the other.
    Fresh {
        bytes: usize,
        times: u32,
    },
}

/// Maximum time by which the listener of a killed process outlasts its streams.
const LINGER_MAX: Duration = Duration::from_millis(50);
/// Time for which a child outlasts its killed parent.
pub(in super::super) const ORPHAN_TIME: Duration = Duration::from_secs(60);

pub(super) const VERBS: &[Verb] = &[
    Verb::new(
        "crash NODES [unless last] [every TIME]",
        "kills their processes, one after the other, and their hosts refuse connections; `unless last` spares the last node that runs",
        |words| {
            let nodes = words.nodes()?;
            stop(words, &nodes, MemberFault::Crash)
        },
    ),
    Verb::new(
        "restart NODES [through NODES] [every TIME]",
        "starts them again without any saved state, crashing those that run",
        |words| {
            let nodes = words.nodes()?;
            start(words, &nodes, Startup::New)
        },
    ),
    Verb::new(
        "start NODES [saved|torn|moved] through NODE",
        "plugs in and starts those that are down: with their snapshots if they have any, with torn ones, or at other \
         addresses. They join through this node and the next four that run",
        |words| {
            let nodes = words.nodes()?;
            let ways = [
                ("saved", Startup::Saved),
                ("torn", Startup::Torn),
                ("moved", Startup::Moved(NewAddress::Replaced)),
            ];
            let how = ways.into_iter().find(|(word, _)| words.eat(word)).map_or(Startup::New, |(_, how)| how);
            words.need("through")?;
            let seed = words.nodes()?.to_vec()[0];
            Ok(Command::all(&nodes, |node| MemberFault::StartIfDown { node, how, seed }))
        },
    ),
    Verb::new(
        "leave NODES [unless last] [every TIME] | leave NODES with a job of TIME [down TIME]",
        "lets them leave; their processes end four seconds later. With a job: another member sends each of them a \
         request that takes this long, and it leaves meanwhile; `down` after the job it starts again",
        leave,
    ),
    Verb::new(
        "set NODES KEY = VALUE | set NODES KEY = SIZE [N times]",
        "sets a register of each of them; with a size, as in `= 500 B`, to a new value of this length, once or N times",
        |words| {
            let (nodes, key) = (words.nodes()?, words.text("a key")?);
            words.need("=")?;
            let value = value(words)?;
            Ok(Command::all(&nodes, |node| MemberFault::Set { node, key: key.into(), value: value.clone() }))
        },
    ),
    Verb::new("remove NODES KEY", "removes a register of each of them", |words| {
        let (nodes, key) = (words.nodes()?, words.text("a key")?);
        Ok(Command::all(&nodes, |node| MemberFault::Remove { node, key: key.into() }))
    }),
    Verb::new("deafen NODES", "their applications receive no events", |words| {
        each(words, MemberFault::Deafen)
    }),
    Verb::new("listen NODES", "their applications receive events again", |words| {
        each(words, MemberFault::Listen)
    }),
    Verb::new(
        "bounce NODES down TIME [every TIME]",
        "kills their processes, and starts them again after this time without any saved state",
        |words| {
            let nodes = words.nodes()?;
            let down = words.duration_after("down")?;
            one_by_one(words, &nodes, |node| MemberFault::Bounce { node, down })
        },
    ),
    Verb::new(
        "linger NODES [unless last] [every TIME]",
        "like `crash`, but their listeners accept connections for up to 50 ms more",
        |words| {
            let nodes = words.nodes()?;
            stop(words, &nodes, MemberFault::Linger)
        },
    ),
    Verb::new(
        "orphan NODES [unless last] [every TIME]",
        "like `crash`, but forked children keep their sockets open for a minute, or until they restart",
        |words| {
            let nodes = words.nodes()?;
            stop(words, &nodes, MemberFault::Orphan)
        },
    ),
    Verb::new(
        "vanish NODES [unless last] [every TIME]",
        "cuts their power: their processes end, streams to them hang, and they are isolated until `repair`",
        |words| {
            let nodes = words.nodes()?;
            stop(words, &nodes, MemberFault::Vanish)
        },
    ),
    Verb::new(
        "move NODES [beside|reusing|unreachable|loopback] [through NODES] [every TIME]",
        "starts them again at other addresses, without any saved state. The old ones lead nowhere, or with `beside` \
         still to them; `reusing` takes addresses that other nodes gave up before; the last two advertise an address that \
         leads nowhere, or every member to itself",
        |words| {
            let nodes = words.nodes()?;
            let to = new_addr(words);
            start(words, &nodes, Startup::Moved(to))
        },
    ),
    Verb::new(
        "readdress NODES [beside|reusing|unreachable|loopback] [every TIME]",
        "gives their hosts other addresses, as `move` does, but they continue, and advertise them within 5 s",
        |words| {
            let nodes = words.nodes()?;
            let to = new_addr(words);
            one_by_one(words, &nodes, |node| MemberFault::Readdress { node, to })
        },
    ),
    Verb::new("reassign", "a node of another cluster gets the last address that one of ours gave up", |_| {
        Ok(Command::fault(MemberFault::Reassign))
    }),
    Verb::new(
        "hide NODES from NODES",
        "the last addresses of these do not lead those to them until `repair`, as IPv6 where a host has only IPv4",
        |words| {
            let nodes = words.nodes()?;
            words.need("from")?;
            let from = words.nodes()?.to_vec();
            Ok(Command::all(&nodes, |node| MemberFault::Hide { node, from: from.clone() }))
        },
    ),
    Verb::new(
        "loopback NODES [every TIME]",
        "starts them again; each advertises an address that leads every member to itself, until `restart`",
        |words| each(words, |node| misled(node, NewAddress::LoopsBack)),
    ),
    Verb::new(
        "unreachable NODES [every TIME]",
        "starts them again; each advertises an address that does not lead to it, until `restart`",
        |words| each(words, |node| misled(node, NewAddress::Unreachable)),
    ),
    Verb::new("save NODES [every TIME]", "writes a snapshot of each of them, over an older one", |words| {
        each(words, MemberFault::Save)
    }),
    Verb::new(
        "recover NODES [torn] [through NODES] [every TIME]",
        "starts them again with the saved snapshot, crashing those that run; torn: its end did not reach the disk",
        |words| {
            let nodes = words.nodes()?;
            let how = if words.eat("torn") { Startup::Torn } else { Startup::Saved };
            start(words, &nodes, how)
        },
    ),
    Verb::new(
        "renew NODES [every TIME]",
        "gives them new identities, and starts them again without any saved state; in a cluster `with identities`",
        |words| each(words, MemberFault::Renew),
    ),
    Verb::new(
        "ban NODES at NODE",
        "bans them, and gives the bans to the last node, from which all others learn them",
        |words| {
            let nodes = words.nodes()?;
            words.need("at")?;
            let at = words.nodes()?.to_vec()[0];
            Ok(Command::all(&nodes, |node| MemberFault::Ban { node, at }))
        },
    ),
    Verb::new(
        "clone NODES",
        "copies of their disks run on other hosts under the same names, until `expect recovery`",
        |words| each(words, MemberFault::Copy),
    ),
    Verb::new(
        "jobs N every TIME",
        "starts members whose names are used once; each joins through nodes that run now, and leaves after a second",
        |words| {
            let count = words.some(TIMES_MAX)?;
            Ok(Command::fault(MemberFault::Jobs { count, every: words.duration_after("every")? }))
        },
    ),
    Verb::new("join NODES through NODES", "they join again, through these", |words| {
        let nodes = words.nodes()?;
        words.need("through")?;
        let through = words.nodes()?.to_vec();
        Ok(Command::all(&nodes, |node| MemberFault::Join { node, through: through.clone() }))
    }),
    Verb::new(
        "keys NODES install N [hmac|chacha|aes] | keys NODES use N | keys NODES remove N | \
         keys NODES send-plain|accept-plain|strict",
        "changes their keyrings, where a sealed cluster starts with key 1; a node that restarts keeps its keys",
        keys,
    ),
    Verb::new(
        "rotate N",
        "the next N nodes take their step of a rotation between keys 1 and 2: all install the new key, then all use it, \
         then all remove the old one. A node that starts has the keys of the present step",
        |words| {
            let count = words.some(TIMES_MAX)?;
            let keys = Box::new(words.known().settings.rotating_keys()?);
            Ok(Command::fault(MemberFault::Rotate { count, nodes: words.everyone(), keys }))
        },
    ),
    Verb::new(
        "reconfigure NODES with SETTING VALUE, …",
        "gives them other settings while they run, until they start again",
        |words| {
            let nodes = words.nodes()?;
            words.need("with")?;
            let mut settings = words.known().settings.clone();
            settings.setup = Setup::default();
            settings.read(words)?;
            if settings.setup != Setup::default() {
                let text = "this setting cannot change: set it after `cluster N with`".into();
                return Err(Problem::Setting { text });
            }
            let config = Box::new(settings.config);
            Ok(Command::all(&nodes, |node| MemberFault::Reconfigure { node, config: config.clone() }))
        },
    ),
    Verb::new(
        "switches [NAME …]",
        "turns on these switches in all nodes, and all others off; only a build with `--cfg buggify` has any",
        |words| {
            let mut names = Vec::new();
            while !words.is_over() {
                names.push(words.text("a switch")?.to_owned());
            }
            // An unknown switch is ignored, so that a saved scenario still runs after its switch is deleted.
            if let Some(name) = names.first().filter(|_| SWITCHES.is_empty()) {
                let text = format!("no switch {name}: build with RUSTFLAGS='--cfg buggify' to have any");
                return Err(Problem::Setting { text });
            }
            Ok(Command::fault(MemberFault::Switches(names)))
        },
    ),
];

/// Maximum number of keys in a keyring.
const NUMBERS: u32 = 8;
/// Maximum number of values that one command sets.
const TIMES_MAX: u32 = 100_000;
/// Number of nodes through which `start` joins.
const SEEDS: usize = 5;

/// Reads `[unless last] [every TIME]`.
fn stop(words: &mut Words<'_>, nodes: &NodeSet, stop: fn(NodeId) -> MemberFault) -> Result<Command, Problem> {
    if words.after("unless", |words| words.need("last"))?.is_some() {
        return one_by_one(words, nodes, |node| MemberFault::StopUnlessLast { node, stop });
    }
    one_by_one(words, nodes, stop)
}

fn keys(words: &mut Words<'_>) -> Result<Command, Problem> {
    let nodes = words.nodes()?;
    if let Some(&(_, mode)) = settings::KEY_MODES.iter().find(|(word, _)| words.eat(word)) {
        if words.known().settings.setup.key_mode.is_none() {
            // The laws could not read plain frames.
            let text = "only a cluster that starts with a mode can change it: `cluster N sealed with key_mode send-plain`";
            return Err(Problem::Setting { text: text.into() });
        }
        return Ok(Command::all(&nodes, |node| MemberFault::KeyMode { node, mode }));
    }
    let step =
        words.one_of(&[("install", KeyStep::Install), ("use", KeyStep::Use), ("remove", KeyStep::Remove)])?;
    let number = u8::try_from(words.some(NUMBERS)?).unwrap_or(u8::MAX);
    let suite = if step == KeyStep::Install { suite(words)? } else { None };
    let key = words.known().settings.key(step, suite, number)?;
    Ok(Command::all(&nodes, |node| MemberFault::Key { node, step, key: key.clone() }))
}

fn leave(words: &mut Words<'_>) -> Result<Command, Problem> {
    let nodes = words.nodes()?;
    if !words.eat("with") {
        return stop(words, &nodes, MemberFault::Leave);
    }
    words.need("a")?;
    words.need("job")?;
    let job = words.duration_after("of")?;
    let down = words.after("down", Words::duration)?;
    Ok(Command::Act(Act::LeaveWithJob { nodes, job, down }))
}

/// Reads `VALUE`, or `SIZE [N times]`.
pub(super) fn value(words: &mut Words<'_>) -> Result<Value, Problem> {
    let text = words.text("a value")?;
    let Some(bytes) = text.parse().ok().filter(|_| words.eat("B")) else {
        return Ok(Value::Text(text.into()));
    };
    if words.is_over() {
        return Ok(Value::Fresh { bytes, times: 1 });
    }
    let times = words.some(TIMES_MAX)?;
    words.need("times").map(|()| Value::Fresh { bytes, times })
}

fn misled(node: NodeId, to: NewAddress) -> MemberFault {
    MemberFault::Start { node, how: Startup::Moved(to), through: None }
}

/// Reads `[beside|reusing|unreachable|loopback]`.
fn new_addr(words: &mut Words<'_>) -> NewAddress {
    let kinds = [
        ("beside", NewAddress::Added),
        ("reusing", NewAddress::Inherited),
        ("unreachable", NewAddress::Unreachable),
        ("loopback", NewAddress::LoopsBack),
    ];
    kinds.into_iter().find(|(word, _)| words.eat(word)).map_or(NewAddress::Replaced, |(_, kind)| kind)
}

/// Reads `[through NODES] [every TIME]`.
fn start(words: &mut Words<'_>, nodes: &NodeSet, how: Startup) -> Result<Command, Problem> {
    let through = words.after("through", Words::nodes)?.map(|nodes| nodes.to_vec());
    one_by_one(words, nodes, |node| MemberFault::Start { node, how, through: through.clone() })
}

impl MemberFault {
    pub(in super::super) fn apply<M: Participant>(&self, world: &mut World<M>) -> Result<(), String> {
        match self {
            Self::Crash(node) => world.stop(*node, Cluster::crash)?,
            Self::Linger(node) => {
                let time = world.rng.duration(&(Duration::ZERO..=LINGER_MAX));
                world.stop(*node, |cluster, node| cluster.linger(node, time, false))?;
            }
            Self::Orphan(node) => {
                world.stop(*node, |cluster, node| cluster.linger(node, ORPHAN_TIME, true))?;
            }
            Self::Vanish(node) => {
                world.unplugged.insert(*node);
                world.stop(*node, Cluster::vanish)?;
            }
            Self::StopUnlessLast { node, stop } => {
                let running = world.running();
                if running.len() > 1 && running.contains(node) {
                    stop(*node).apply(world)?;
                }
            }
            Self::StartIfDown { node, .. } if world.is_up(*node) => {}
            Self::StartIfDown { node, how, seed } => {
                if world.unplugged.remove(node) {
                    world.cluster.network.rejoin(*node);
                }
                let lacks_snapshot =
                    matches!(how, Startup::Saved | Startup::Torn) && !world.saved.contains_key(node);
                // Two nodes without saved state could never meet through unused addresses.
                let (before, after): (Vec<_>, Vec<_>) =
                    world.running().into_iter().partition(|other| other < node);
                let seeds: Vec<_> = [*seed].into_iter().chain(after).chain(before).take(SEEDS).collect();
                world.start(*node, if lacks_snapshot { Startup::New } else { *how }, Some(&seeds))?;
            }
            Self::Start { node, how, through } => world.start(*node, *how, through.as_deref())?,
            Self::Readdress { node, to } => world.readdress(*node, *to)?,
            Self::Reassign => {
                let ours = world.population.cluster;
                let is_other =
                    |(node, machine): (NodeId, &M)| (machine.node().cluster() != ours).then_some(node);
                let other = world.cluster.machines().iter().find_map(is_other);
                world.readdress(other.ok_or("no node of another cluster runs")?, NewAddress::Inherited)?;
            }
            Self::Hide { node, from } => {
                let addr = world.cluster.machines().addr(*node).clone();
                let others: Vec<_> = from.iter().copied().filter(|other| other != node).collect();
                world.cluster.network.hide(addr, &others);
            }
            Self::Bounce { node, down } => {
                let back = world.cluster.now() + *down;
                world.cluster.crash(*node);
                world.population_of(*node).restart_at(&mut world.cluster, *node, back);
            }
            Self::Leave(node) => {
                world.cluster.resume(*node);
                world.command(*node, M::leave)?;
                exit(&mut world.cluster, *node);
            }
            Self::Renew(node) => {
                world.issue_identity(*node);
                world.start(*node, Startup::New, None)?;
            }
            Self::Ban { node, at } => world.ban(*node, *at)?,
            Self::Save(node) => {
                let machine = world.cluster.machines().get(*node).ok_or_else(|| format!("{node} is down"))?;
                world.saved.insert(*node, machine.node().snapshot());
            }
            Self::Copy(node) => world.copy(*node)?,
            Self::Jobs { count, every } => world.start_jobs(*count, *every)?,
            Self::Set { node, key, value } => {
                let values = value.bytes(world.cluster.now().as_nanos());
                let set = |machine: &mut M, now| {
                    values.iter().try_for_each(|value| machine.member().set(now, key, value))
                };
                world.command(*node, set)?.map_err(|error| format!("{node} refuses: {error}"))?;
            }
            Self::Remove { node, key } => {
                let removed = world.command(*node, |machine, now| machine.member().remove(now, key))?;
                removed.map_err(|error| format!("{node} refuses: {error}"))?;
            }
            Self::Join { node, through } => {
                let seeds = world.cluster.machines().addrs(through.iter().copied());
                world.command(*node, |machine, now| machine.member().join(now, &seeds))?;
            }
            Self::Reconfigure { node, config } => {
                let taken =
                    world.command(*node, |machine, now| machine.reconfigure(now, (**config).clone()))?;
                taken.map_err(|error| format!("{node} refuses: {error}"))?;
            }
            Self::Key { node, step, key } => world.change_keys(*node, |keyring| step.take(keyring, key))?,
            Self::KeyMode { node, mode } => world.change_keys(*node, |keyring| keyring.set_mode(*mode))?,
            Self::Rotate { count, nodes, keys } => {
                for _ in 0..*count {
                    world.rotate(nodes, keys);
                }
            }
            Self::Deafen(node) => world.set_listening(*node, false),
            Self::Listen(node) => world.set_listening(*node, true),
            Self::Switches(names) => world.turn_on(names),
        }
        Ok(())
    }

    /// Returns how long it disturbs the cluster, unless another fault ends it.
    pub(in super::super) fn lasts(&self) -> Duration {
        match self {
            Self::Bounce { down, .. } => *down,
            Self::Jobs { count, every } => every.saturating_mul(*count) + JOB_TIME + EXIT,
            Self::StopUnlessLast { node, stop } => stop(*node).lasts(),
            // Connections to the old address break during this time.
            Self::Readdress { to: NewAddress::Replaced | NewAddress::Added, .. } => {
                NOTICE + Duration::from_secs(1)
            }
            Self::Crash(_)
            | Self::Start { .. }
            | Self::StartIfDown { .. }
            | Self::Leave(_)
            | Self::Renew(_)
            | Self::Save(_)
            | Self::Join { .. }
            | Self::Set { .. }
            | Self::Remove { .. } => Duration::ZERO,
            _ => FOR_EVER,
        }
    }
}

impl Value {
    /// Returns the values in order. `now` makes them unique.
    pub(super) fn bytes(&self, now: u64) -> Vec<Vec<u8>> {
        match self {
            Self::Text(text) => vec![text.clone().into_bytes()],
            Self::Fresh { bytes, times } => {
                let value = |time: u64| (now + time).to_le_bytes().into_iter().cycle().take(*bytes).collect();
                (0..u64::from(*times)).map(value).collect()
            }
        }
    }
}

#[cfg(test)]
pub(super) const UNDRAWN: &[&str] =
    &["start", "rotate", "bounce", "loopback", "unreachable", "renew", "ban", "switches"];

/// Minimum time between the stop and the next start of a node, in milliseconds, so that its next epoch is later.
const DOWN_MIN_MS: u64 = 100;
/// Time between the leave of a node and the end of its process, in milliseconds.
const EXIT_MS: u64 = EXIT.as_secs() * 1_000;

#[allow(
    clippy::redundant_closure_for_method_calls,
    reason = "a method is for one lifetime, and a row for all"
)]
pub(super) const DRAWS: &[DrawnFault] = &[
    harmless(0.5, |it| {
        let node = it.running_node()?;
        it.stop(0, "crash", node)
    }),
    harmless(0.25, |it| {
        let node = it.running_node()?;
        it.stop(0, "vanish", node)
    }),
    harmless(0.25, |it| {
        let (node, verb) = (it.running_node()?, ["linger", "orphan"][it.rng.index(2)]);
        it.stop(0, verb, node)
    }),
    harmless(0.5, |it| {
        let node = it.running_node()?;
        it.stop(0, "leave", node)
    }),
    harmless(0.5, |it| {
        let node = it.stopped_node()?;
        it.start(0, node, "restart", "")
    }),
    harmless(0.5, |it| {
        let (node, down) = (it.running_node()?, it.rng.scaled(DOWN_MIN_MS..=10_000));
        it.stop(0, "crash", node);
        it.start(down, node, "restart", "")
    }),
    harmless(0.5, |it| {
        if it.rng.chance(0.5) {
            let node = it.running_node()?;
            return it.now(format!("save {node}"));
        }
        let node = it.stopped_node()?;
        it.start(0, node, "recover", "")
    }),
    harmless(0.25, |it| {
        let node = it.stopped_node()?;
        it.start(0, node, "recover", " torn")
    }),
    harmless(0.25, mass_restart),
    harmless(0.25, rolling_restart),
    harmless(0.5, |it| {
        let (node, key) = (it.running_node()?, ["role", "zone", "load", "service"][it.rng.index(4)]);
        if it.rng.chance(0.2) {
            return it.now(format!("remove {node} {key}"));
        }
        // Some are long, so that datagrams are full.
        let bytes = if it.rng.chance(0.3) { REGISTER_VALUE_MAX as u64 } else { it.up_to(64) };
        it.now(format!("set {node} {key} = {bytes} B"))
    }),
    harmless(0.5, |it| {
        let (node, times) = (it.running_node()?, it.up_to(1_000));
        it.now(format!("set {node} chatter = 12 B {times} times"))
    }),
    harmless(0.5, |it| {
        let node = it.running_node()?;
        let verb = if it.rng.chance(0.5) { "deafen" } else { "listen" };
        it.now(format!("{verb} {node}"))
    }),
    harmless(0.25, |it| {
        let node = it.stopped_node()?;
        let to = it.new_addr();
        it.start(0, node, "move", to)
    }),
    harmless(0.25, readdress),
    harmless(0.25, |it| {
        let (node, through) = (it.running_node()?, it.some());
        it.now(format!("join {node} through {}", nodes(&through)))
    }),
    separates(0.5, |it| {
        let node = it.running_node()?;
        let setting = if it.rng.chance(0.5) {
            settings::draw(it.rng, it.nodes)
        } else {
            let (name, unit, _, ends) = settings::DRAWN[it.rng.index(settings::DRAWN.len())];
            format!("{name} {}{unit}", ends[it.rng.index(2)])
        };
        it.now(format!("reconfigure {node} with {setting}"))
    }),
    harmless(0.5, |it| it.rotate_keys()),
    separates(0.1, |it| {
        let node = it.running_node()?;
        it.now(format!("clone {node}"))
    }),
];

/// Draws how nodes stop, with the time in milliseconds until their processes end.
fn way_out(it: &mut FaultDraws<'_>) -> (&'static str, u64) {
    if it.rng.chance(0.5) { ("leave", EXIT_MS) } else { ("crash", 0) }
}

/// Half of the nodes stop at the same time, and start again at the same time.
fn mass_restart(it: &mut FaultDraws<'_>) -> Option<()> {
    let (mut some, (verb, takes)) = (it.shuffled(), way_out(it));
    some.truncate(some.len().div_ceil(2));
    let away = takes + it.rng.scaled(DOWN_MIN_MS..=60_000);
    for node in some {
        it.stop(0, verb, node);
        it.start(away, node, "restart", "");
    }
    Some(())
}

/// All nodes restart, one after the other.
fn rolling_restart(it: &mut FaultDraws<'_>) -> Option<()> {
    let (verb, takes) = way_out(it);
    let step = it.rng.scaled(DOWN_MIN_MS..=10_000);
    let down = takes + it.rng.scaled(DOWN_MIN_MS..=10_000);
    for (turn, node) in (0..).zip(it.shuffled()) {
        it.stop(turn * step, verb, node);
        it.start(turn * step + down, node, "restart", "");
    }
    Some(())
}

fn readdress(it: &mut FaultDraws<'_>) -> Option<()> {
    let (node, to) = (it.running_node()?, it.new_addr());
    if Some(&node) == it.core.first() {
        // All nodes join through this address.
        return None;
    }
    it.now(format!("readdress {node}{to}"));
    if to == " beside" && !it.forgets_soon && it.rng.chance(0.3) {
        let from = it.some();
        it.now(format!("hide {node} from {}", nodes(&from)));
    }
    if to.is_empty() && it.rng.chance(0.5) {
        it.now("reassign");
    }
    Some(())
}
