//! Faults of the network.

use std::time::Duration;

use swim_codec::Message;
use swim_core::internal::NodeInternals as _;
use swim_core::{Instant, StreamId, ZONE};

use super::super::command::{Act, Command};
use super::super::draws::{DrawnFault, FaultDraws, harmless, separates};
use super::super::format::{Time, nodes};
use super::super::parse::Problem;
use super::super::words::Words;
use super::members::{MemberFault, Value};
use super::{FOR_EVER, Fault, Verb, passing};
use crate::engine::fault::{Bursts, Copies, Damages, Firewall, LossOfKind, Mtu, Nat, Paths};
use crate::world::{MessageKind, Participant, World};
use crate::{Cluster, Link, NodeId, Rng, StreamFaults, Verdict};

#[derive(Clone, Debug)]
pub(in super::super) enum NetworkFault {
    /// Behavior of all links, except for those with their own.
    Links(Link),
    /// Behavior of the links from some nodes to others.
    Link { from: Vec<NodeId>, to: Vec<NodeId>, link: Link },
    /// Behavior of the links from one zone to another. Their latency is a distance, which a repair keeps.
    ZoneLink { from: Vec<NodeId>, to: Vec<NodeId>, link: Link },
    /// Nodes of different groups do not reach each other; nodes in no group reach all.
    Partition(Vec<Vec<NodeId>>),
    /// Nothing from some nodes reaches others.
    Oneway { from: Vec<NodeId>, to: Vec<NodeId> },
    /// The node is cut off from all others.
    Isolate(NodeId),
    /// Ends the isolation of the node.
    Rejoin(NodeId),
    /// Each node reaches only this number of nodes on either side.
    Ring { nodes: Vec<NodeId>, reach: usize },
    /// Isolates the nodes one after the other, and ends that in another order.
    Clog { nodes: Vec<NodeId>, within: Duration },
    /// Ends all partitions.
    Reconnect,
    /// Ends all faults of the network.
    Repair,
    /// Datagrams wait until [`Release`](Self::Release).
    Hold { from: Vec<NodeId>, to: Vec<NodeId> },
    /// All waiting datagrams arrive.
    Release,
    /// Streams break, or are slow.
    Streams(StreamFaults),
    /// The open streams of the node stall for good.
    BlackHole(NodeId),
    /// Streams from one node to another share this number of bytes per second.
    Throttle(u64),
    /// Drops datagrams on these paths.
    StreamsOnly(Paths),
    /// Breaks streams on these paths.
    DatagramsOnly(Paths),
    /// Refuses new streams on these paths.
    Reject(Paths),
    /// Resets all streams of the node.
    Reset(NodeId),
    /// Sends a FIN to both ends of the node's watches.
    HangUp(NodeId),
    /// The proxy of the node ends, which closes the watches that pass it.
    StopProxy(NodeId),
    /// Drops longer IP packets.
    Mtu { bytes: usize, paths: Paths },
    /// Only responses reach these nodes, for as long as the NAT remembers the request.
    Nat { nodes: Vec<NodeId>, memory: Duration },
    /// Drops a share of the datagrams that begin with such a message.
    Mute { kind: MessageKind, share: f64 },
    /// A share of the datagrams arrives twice.
    Duplicate { share: f64, within: Duration },
    /// A share of the datagrams arrives late.
    Delay { share: f64, within: Duration },
    /// Shares of the datagrams arrive with a flipped bit, or cut off.
    Corrupt { flipped: f64, cut: f64 },
    /// Links are good and bad in turns, with this loss while they are bad.
    Bursts { good: Duration, bad: Duration, loss: f64 },
}

pub(super) const VERBS: &[Verb] = &[
    Verb::new(
        "links [TIME [to TIME]] [loss SHARE %]",
        "how all links behave: one-way latency and lost datagrams",
        |words| Ok(Command::fault(NetworkFault::Links(words.link()?))),
    ),
    Verb::new(
        "link NODES -> NODES [TIME [to TIME]] [loss SHARE %]",
        "how the links from these to those behave",
        |words| {
            let (from, to) = words.direction()?;
            Ok(Command::fault(NetworkFault::Link { from, to, link: words.link()? }))
        },
    ),
    Verb::new(
        "zones NODES | NODES [| NODES …] [TIME [to TIME]] [loss SHARE %]",
        "the members of each group publish a zone, z1 and so on; how the links between zones behave. Their latency \
         outlasts `repair`",
        zones,
    ),
    Verb::new(
        "partition NODES | NODES [| NODES …] [for TIME]",
        "nodes of different groups cannot reach each other; those in no group reach all others",
        |words| {
            let groups = words.groups()?;
            passing(words, vec![NetworkFault::Partition(groups)])
        },
    ),
    Verb::new(
        "oneway NODES -> NODES",
        "nothing that these send reaches those; the other direction works",
        |words| {
            let (from, to) = words.direction()?;
            Ok(Command::fault(NetworkFault::Oneway { from, to }))
        },
    ),
    Verb::new("isolate NODES [for TIME]", "each of them is cut off from all others", |words| {
        let nodes = words.nodes()?;
        passing(words, nodes.iter().map(NetworkFault::Isolate).collect())
    }),
    Verb::new(
        "rejoin NODES",
        "ends the isolation of each of them, also of those that vanished; partitions stay",
        |words| Ok(Command::all(&words.nodes()?, NetworkFault::Rejoin)),
    ),
    Verb::new(
        "ring N|majority [of NODES]",
        "every node reaches only the next N nodes on either side, or as many as make a majority with itself; the last is \
         next to the first. With `of`, only these are in the ring, in this order",
        |words| {
            let reach = words.reach()? as usize;
            let nodes = words.after("of", Words::sequence)?.unwrap_or_else(|| words.everyone());
            Ok(Command::fault(NetworkFault::Ring { reach, nodes }))
        },
    ),
    Verb::new(
        "flap NODES | NODES [| NODES …] every TIME for TIME",
        "a partition that begins and ends at this interval, and is over at the end",
        |words| {
            let groups = words.groups()?;
            let (every, during) = words.every_for()?;
            Ok(Command::Act(Act::Flap { groups, every, during }))
        },
    ),
    Verb::new("reconnect", "ends all partitions and isolation; all other faults continue", |_| {
        Ok(Command::fault(NetworkFault::Reconnect))
    }),
    Verb::new(
        "repair",
        "ends all faults of the network, and resets `links` and `link`; the latency between `zones` stays",
        |_| Ok(Command::fault(NetworkFault::Repair)),
    ),
    Verb::new(
        "block NODES | NODES [| NODES …]",
        "the same as `only streams between NODES | NODES`",
        |words| Ok(Command::fault(NetworkFault::StreamsOnly(Paths::between(&words.groups()?)))),
    ),
    Verb::new(
        "only streams|datagrams [between NODES [| NODES …]]",
        "the network drops the other kind, until `repair`: everywhere, between any two of the nodes, or from group to \
         group",
        |words| {
            let only = words.one_of(&[
                ("streams", NetworkFault::StreamsOnly as fn(Paths) -> NetworkFault),
                ("datagrams", NetworkFault::DatagramsOnly),
            ])?;
            Ok(Command::fault(only(words.paths()?)))
        },
    ),
    Verb::new(
        "reject [between NODES [| NODES …]]",
        "a firewall refuses new streams as if no process listened, until `repair`; datagrams and open streams pass",
        |words| Ok(Command::fault(NetworkFault::Reject(words.paths()?))),
    ),
    Verb::new("reset NODES", "all their streams are reset, also idle ones", |words| {
        Ok(Command::all(&words.nodes()?, NetworkFault::Reset))
    }),
    Verb::new(
        "hangup NODES",
        "a proxy closes their watches at both ends, as the kernel does after an exit",
        |words| Ok(Command::all(&words.nodes()?, NetworkFault::HangUp)),
    ),
    Verb::new(
        "proxy NODES down for TIME",
        "their proxies, of the setting `proxied`, restart: they close the watches that others have dialled, and meanwhile \
         connections are refused and datagrams lost",
        |words| {
            let nodes = words.nodes()?;
            words.need("down")?;
            if words.peek() != "for" {
                return Err(words.unexpected("for"));
            }
            passing(words, nodes.iter().map(NetworkFault::StopProxy).collect())
        },
    ),
    Verb::new(
        "mtu BYTES [between NODES [| NODES …]]",
        "longer IP packets vanish without an error for the sender, until `repair`; streams pass",
        |words| {
            let bytes = words.some(65_535)? as usize;
            Ok(Command::fault(NetworkFault::Mtu { bytes, paths: words.paths()? }))
        },
    ),
    Verb::new(
        "duplicate SHARE % within TIME",
        "this share of the datagrams arrives twice, the second time up to this much later",
        |words| {
            let share = words.share()?;
            Ok(Command::fault(NetworkFault::Duplicate { share, within: words.duration_after("within")? }))
        },
    ),
    Verb::new(
        "delay SHARE % within TIME",
        "this share of the datagrams arrives up to this much later, until `repair`",
        |words| {
            let share = words.share()?;
            Ok(Command::fault(NetworkFault::Delay { share, within: words.duration_after("within")? }))
        },
    ),
    Verb::new(
        "corrupt SHARE % [cut SHARE %]",
        "this share of the datagrams arrives with a flipped bit, and the second share without its end",
        |words| {
            let flipped = words.share()?;
            let cut = words.after("cut", Words::share)?.unwrap_or(0.0);
            Ok(Command::fault(NetworkFault::Corrupt { flipped, cut }))
        },
    ),
    Verb::new(
        "bursts good TIME bad TIME [loss SHARE %]",
        "each link is good and bad in turns, for these times on average; while it is bad, it loses all datagrams, or this \
         share",
        |words| {
            words.need("good")?;
            let good = words.period()?;
            words.need("bad")?;
            let bad = words.period()?;
            let loss = words.after("loss", Words::share)?.unwrap_or(1.0);
            Ok(Command::fault(NetworkFault::Bursts { good, bad, loss }))
        },
    ),
    Verb::new(
        "bridge NODES | NODES [| NODES …] over NODES",
        "a partition in which the nodes after `over`, which are in no group, reach all others",
        |words| {
            let groups = words.groups()?;
            words.need("over")?;
            let over = words.nodes()?;
            let apart = |group: Vec<NodeId>| group.into_iter().filter(|node| !over.has(*node)).collect();
            Ok(Command::fault(NetworkFault::Partition(groups.into_iter().map(apart).collect())))
        },
    ),
    Verb::new(
        "clog NODES within TIME",
        "isolates them one after the other, and ends that in another order, all within this time",
        |words| {
            let nodes = words.sequence()?;
            words.need("within")?;
            Ok(Command::fault(NetworkFault::Clog { nodes, within: words.period()? }))
        },
    ),
    Verb::new("hold NODES -> NODES", "holds the datagrams from these to those until `release`", |words| {
        let (from, to) = words.direction()?;
        Ok(Command::fault(NetworkFault::Hold { from, to }))
    }),
    Verb::new("release", "delivers the held datagrams in order, and holds no more", |_| {
        Ok(Command::fault(NetworkFault::Release))
    }),
    Verb::new(
        "nat NODES for TIME | nat nothing",
        "only responses to what they sent less than this time ago reach these, until `repair` or the next `nat`",
        |words| {
            if words.eat("nothing") {
                return Ok(Command::fault(NetworkFault::Nat { nodes: Vec::new(), memory: Duration::ZERO }));
            }
            let nodes = words.nodes()?.to_vec();
            Ok(Command::fault(NetworkFault::Nat { nodes, memory: words.duration_after("for")? }))
        },
    ),
    Verb::new(
        "mute KIND SHARE %",
        "this share of the datagrams that begin with such a message is lost, until `repair`",
        |words| Ok(Command::fault(NetworkFault::Mute { kind: words.one_of(KINDS)?, share: words.share()? })),
    ),
    Verb::new(
        "streams [reset SHARE %] [pieces N] [stalled SHARE % by TIME] [boastful SHARE %] [for TIME]",
        "how streams fail, until `repair`: the share of pieces after which they break, the length of a piece in bytes, the \
         share that arrives later, and the share of frames that announce 4 GB",
        streams,
    ),
    Verb::new(
        "blackhole NODES",
        "their open streams deliver nothing any more, and report no error; new ones work",
        |words| Ok(Command::all(&words.nodes()?, NetworkFault::BlackHole)),
    ),
    Verb::new(
        "throttle SIZE [for TIME]",
        "the streams from one node to another carry this much in a second, until `repair`; 32 KB is 256 kbit/s",
        |words| {
            let rate = words.size(1 << 30)?;
            passing(words, vec![NetworkFault::Throttle(rate)])
        },
    ),
];

/// The messages with which a datagram can begin.
const KINDS: &[(&str, MessageKind)] = &[
    ("ping", MessageKind::Ping),
    ("ping-req", MessageKind::PingReq),
    ("ack", MessageKind::Ack),
    ("nack", MessageKind::Nack),
    ("claim", MessageKind::Claim),
    ("register", MessageKind::Register),
    ("sync", MessageKind::Sync),
    ("digest", MessageKind::Digest),
    ("want", MessageKind::Want),
    ("coordinate", MessageKind::Coordinate),
    ("challenge", MessageKind::Challenge),
    ("echo", MessageKind::Echo),
];

fn zones(words: &mut Words<'_>) -> Result<Command, Problem> {
    let groups = words.groups()?;
    let link = if words.is_over() { None } else { Some(words.link()?) };
    let mut faults = Vec::new();
    for (number, group) in (1..).zip(&groups) {
        let set =
            |&node| MemberFault::Set { node, key: ZONE.into(), value: Value::Text(format!("z{number}")) };
        faults.extend(group.iter().map(set).map(Fault::from));
    }
    for (from, to) in groups.iter().flat_map(|from| groups.iter().map(move |to| (from, to))) {
        let link = link.clone().filter(|_| from != to);
        faults.extend(
            link.map(|link| NetworkFault::ZoneLink { from: from.clone(), to: to.clone(), link }.into()),
        );
    }
    Ok(Command::Act(Act::Faults(faults)))
}

fn streams(words: &mut Words<'_>) -> Result<Command, Problem> {
    let is_empty = words.is_over();
    let mut faults = StreamFaults::default();
    if words.eat("reset") {
        faults.reset = words.share()?;
    }
    if words.eat("pieces") {
        faults.piece = words.some(u32::MAX)? as usize;
    }
    if words.eat("stalled") {
        faults.stalled = words.share()?;
        faults.stall = words.duration_after("by")?;
    }
    if words.eat("boastful") {
        faults.boastful = words.share()?;
    }
    let has_more = !words.is_over() && words.peek() != "for";
    if is_empty || faults == StreamFaults::default() && has_more {
        return Err(words.unexpected("reset, pieces, stalled or boastful"));
    }
    passing(words, vec![NetworkFault::Streams(faults)])
}

impl NetworkFault {
    pub(in super::super) fn apply<M: Participant>(&self, world: &mut World<M>) {
        let network = &mut world.cluster.network;
        match self.clone() {
            Self::Links(link) => network.set_links(link),
            Self::Link { from, to, link } => {
                for (from, to) in from.iter().flat_map(|&from| to.iter().map(move |&to| (from, to))) {
                    network.set_link(from, to, link.clone());
                    world.special.insert((from, to));
                }
            }
            Self::ZoneLink { from, to, link } => {
                for pair in from.iter().flat_map(|&from| to.iter().map(move |&to| (from, to))) {
                    world.zone_latencies.insert(pair, link.latency.clone());
                }
                Self::Link { from, to, link }.apply(world);
            }
            Self::Partition(groups) => network.partition(&slices(&groups)),
            Self::Oneway { from, to } => network.partition_oneway(&from, &to),
            Self::Isolate(node) => network.isolate(node),
            Self::Rejoin(node) => network.rejoin(node),
            Self::Ring { nodes, reach } => network.wide_ring(&nodes, reach),
            Self::Clog { nodes, within } => world.cluster.clog(&nodes, within),
            Self::Reconnect => network.repair(),
            Self::Repair => world.repair_but_keep_zones(),
            Self::Hold { from, to } => network.hold(&from, &to),
            Self::Release => world.cluster.release(),
            Self::Streams(faults) => network.set_streams(faults),
            Self::BlackHole(node) => {
                world.had_black_hole = true;
                world.cluster.black_hole(node);
            }
            Self::Throttle(rate) => network.set_stream_bandwidth(Some(rate)),
            Self::StreamsOnly(paths) => network.add_rule(Firewall::streams_only(paths)),
            Self::DatagramsOnly(paths) => network.add_rule(Firewall::datagrams_only(paths)),
            Self::Reject(paths) => {
                world.lies.note_firewall();
                network.add_rule(Firewall::rejecting(paths));
            }
            Self::Reset(node) => world.cluster.reset_streams(node),
            Self::HangUp(node) => {
                world.lies.note_hangup(node);
                for dialer in dialers_of(&world.cluster, node) {
                    world.lies.note_hangup(dialer);
                }
                finish_watches(&mut world.cluster, node, |_| true);
            }
            Self::StopProxy(node) if !network.proxies.contains(node) => {}
            Self::StopProxy(node) => {
                network.proxies.set_down(node, true);
                world.lies.note_stopped_proxy(node);
                finish_watches(&mut world.cluster, node, |stream| matches!(stream, StreamId::Accepted(_)));
            }
            Self::Mtu { bytes, paths } => network.add_rule(Mtu::new(bytes, paths)),
            Self::Nat { nodes, memory } => world.set_rule("nat".into(), Nat::new(&nodes, memory)),
            Self::Mute { kind, share } => {
                let (cluster, keyring) = (world.population.cluster, world.keyring.clone());
                let begins = move |message: &Message<'_>| MessageKind::from(message) == kind;
                let loss = LossOfKind::new(world.new_seed(), cluster, keyring, share, begins);
                world.set_rule(format!("mute {kind:?}"), loss);
            }
            Self::Duplicate { share, within } => {
                let copies = Copies::new(world.new_seed(), share, Duration::ZERO..=within);
                world.set_rule("duplicate".into(), copies);
            }
            Self::Delay { share, within } => {
                let mut rng = Rng::new(world.new_seed());
                world.set_rule("delay".into(), move |_: Instant, _: NodeId, _: NodeId, _: &[u8]| {
                    if rng.chance(share) {
                        Verdict::Delay(rng.duration(&(Duration::ZERO..=within)))
                    } else {
                        Verdict::Pass
                    }
                });
            }
            Self::Corrupt { flipped, cut } => {
                let damages = Damages::new(world.new_seed(), flipped, cut);
                world.set_rule("corrupt".into(), damages);
            }
            Self::Bursts { good, bad, loss } => {
                let bursts = Bursts::new(world.new_seed(), good, bad, loss);
                world.set_rule("bursts".into(), bursts);
            }
        }
    }

    /// Ends a fault with `for TIME`.
    pub(in super::super) fn end<M: Participant>(&self, cluster: &mut Cluster<M>) {
        match self {
            Self::Isolate(node) => cluster.network.rejoin(*node),
            Self::Partition(groups) => cluster.network.reunite(&slices(groups)),
            Self::Streams(_) => cluster.network.set_streams(StreamFaults::default()),
            Self::StopProxy(node) => cluster.network.proxies.set_down(*node, false),
            Self::Throttle(_) => cluster.network.set_stream_bandwidth(None),
            _ => {}
        }
    }

    /// Returns how long it disturbs the cluster, unless another fault ends it.
    pub(in super::super) fn lasts(&self) -> Duration {
        if matches!(self, Self::Reconnect | Self::Repair | Self::BlackHole(_)) {
            Duration::ZERO
        } else {
            FOR_EVER
        }
    }
}

/// Returns the nodes that have dialed a watch to a node.
fn dialers_of<M: Participant>(cluster: &Cluster<M>, node: NodeId) -> Vec<NodeId> {
    let Some(acceptor) = cluster.machines().get(node).map(M::node) else { return Vec::new() };
    let accepted = acceptor.watches().filter(|(stream, _)| matches!(stream, StreamId::Accepted(_)));
    accepted.filter_map(|(_, dialer)| cluster.machines().at(&acceptor.member_by_id(dialer)?.addr())).collect()
}

/// Sends a FIN to both ends of some watches of a node.
fn finish_watches<M: Participant>(cluster: &mut Cluster<M>, node: NodeId, is_closed: fn(&StreamId) -> bool) {
    let machine = cluster.machines().get(node);
    let watches = machine.iter().flat_map(|machine| machine.node().watches()).map(|(stream, _)| stream);
    for stream in watches.filter(is_closed).collect::<Vec<_>>() {
        cluster.finish_stream(node, stream);
    }
}

fn slices(groups: &[Vec<NodeId>]) -> Vec<&[NodeId]> {
    groups.iter().map(Vec::as_slice).collect()
}

#[cfg(test)]
pub(super) const UNDRAWN: &[&str] =
    &["link", "zones", "flap", "block", "repair", "only", "mtu", "bridge", "throttle"];

pub(super) const DRAWS: &[DrawnFault] = &[
    separates(0.5, |it| {
        let groups = it.groups()?;
        it.now("reconnect");
        it.now(format!("partition {groups}"))
    }),
    separates(0.5, |it| {
        let (from, to) = it.sides();
        it.now("reconnect");
        it.now(format!("oneway {} -> {}", nodes(&from), nodes(&to)))
    }),
    separates(0.5, |it| {
        it.now("reconnect");
        let node = it.any();
        it.now(format!("isolate {node}"))
    }),
    harmless(0.5, |it| it.now("reconnect")),
    separates(0.25, hold),
    harmless(0.5, |it| {
        let (flipped, cut) = (it.up_to(3), it.up_to(2));
        it.now(format!("corrupt {flipped} % cut {cut} %"))
    }),
    separates(0.5, |it| {
        let (share, within) = (it.up_to(50), it.late());
        it.now(format!("duplicate {share} % within {within}"))
    }),
    separates(0.5, |it| {
        let (share, within) = (it.up_to(20), it.late());
        it.now(format!("delay {share} % within {within}"))
    }),
    separates(0.5, |it| {
        let (share, kind) = (it.all_or_some(), KINDS[it.rng.index(KINDS.len())].0);
        it.now(format!("mute {kind} {share} %"))
    }),
    separates(0.5, |it| {
        let (loss, bad) = (it.all_or_some(), Time(it.rng.scaled(100..=30_000)));
        let good = Time(it.rng.number(1..=30_000));
        it.now(format!("bursts good {good} bad {bad} loss {loss} %"))
    }),
    harmless(0.5, |it| {
        let piece = if it.rng.chance(0.3) { 1 } else { it.up_to(2_000) };
        let (reset, stalled, by) = (it.up_to(20), it.up_to(50), it.late());
        let boastful = if it.rng.chance(0.3) { it.up_to(20) } else { 0 };
        it.now(format!(
            "streams reset {reset} % pieces {piece} stalled {stalled} % by {by} boastful {boastful} %"
        ))
    }),
    separates(0.25, |it| {
        it.now("reconnect");
        it.now("ring 1")
    }),
    separates(0.25, |it| {
        let (groups, period) = (it.groups()?, it.rng.scaled(100..=60_000));
        for turn in 0..it.up_to(20) {
            it.after(2 * turn * period, format!("partition {groups} for {}", Time(period)));
        }
        Some(())
    }),
    separates(0.25, |it| {
        let (some, within) = (it.some(), it.late());
        it.now(format!("clog {} within {within}", nodes(&some)))
    }),
    separates(0.25, |it| {
        let (some, memory) = (it.some(), Time(it.rng.number(1..=60_000)));
        it.now(format!("nat {} for {memory}", nodes(&some)))
    }),
    // Signs of an exit, often while the member is silent.
    separates(0.5, |it| {
        let (node, verb) = (it.running_node()?, ["reset", "hangup"][it.rng.index(2)]);
        if it.rng.chance(0.5) {
            let paused = it.rng.scaled(10..=3_000);
            it.after(paused, format!("resume {node}"));
            it.now(format!("pause {node}"));
        }
        it.now(format!("{verb} {node}"))
    }),
    separates(0.15, |it| {
        let groups = it.groups()?;
        it.now(format!("reject between {groups}"))
    }),
];

/// Faults of firewalls and proxies, for clusters that have some.
pub(in super::super) const MIDDLEBOX_DRAWS: &[DrawnFault] = &[
    harmless(0.5, |it| {
        let node = it.any();
        it.now(format!("blackhole {node}"))
    }),
    separates(1.0, |it| {
        let count = it.rng.index(it.proxied.len().max(1)) + 1;
        let (proxied, down) = (nodes(it.proxied.get(..count)?), Time(it.rng.scaled(10..=3_000)));
        it.now(format!("proxy {proxied} down for {down}"))
    }),
];

/// Datagrams in one or both directions wait for a while, and then arrive together.
fn hold(it: &mut FaultDraws<'_>) -> Option<()> {
    let (from, to) = it.sides();
    if it.rng.chance(0.5) {
        it.now(format!("hold {} -> {}", nodes(&to), nodes(&from)));
    }
    let held = it.rng.scaled(1..=60_000);
    it.after(held, "release");
    it.now(format!("hold {} -> {}", nodes(&from), nodes(&to)))
}
