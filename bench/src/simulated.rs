//! Membership on the virtual network: the start of a cluster, its cost and memory while idle, crashes, packet loss, and the
//! replacement of all members.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use sim::{Cluster, NodeId, Step};
use swim_core::{Addr, Instant, Keyring, MemberId, Node};

use crate::cluster::{
    Counters, Metered, Peer, TestCluster, VIRTUAL_TIMEOUT, addr, measure_allocations, time_until_all,
};
use crate::figures::{Axis, Figure, Panel, Plot, Row, Scale, Table, median, median_of};
use crate::foca::FocaPeer;
use crate::swim::node;
use crate::{Effort, Outcome};

/// Time after which the start of a cluster is aborted.
const BOOT_TIMEOUT: Duration = Duration::from_secs(200);

pub(crate) fn measure_boot(effort: Effort) -> Table {
    let sizes: &[u32] = effort.pick(&[64], &[64, 256, 1_000]);
    let large: &[u32] = effort.pick(&[], &[4_000]);
    let both = sizes.iter().map(|&nodes| {
        let (swim, foca) =
            effort.turns(|seed| seconds::<Node>(nodes, seed), |seed| seconds::<FocaPeer>(nodes, seed));
        boot_row(nodes, median_time(swim), median_time(foca))
    });
    let alone = large.iter().map(|&nodes| {
        let swim = (1..=effort.seeds).map(|seed| seconds::<Node>(nodes, seed)).collect();
        boot_row(nodes, median_time(swim), Figure::Skipped)
    });
    both.chain(alone).collect()
}

fn boot_row(nodes: u32, swim: Figure, foca: Figure) -> Row {
    Row { what: format!("boot of {nodes}: all nodes know each other after, s"), swim, foca }
}

fn median_time(times: Vec<Option<f64>>) -> Figure {
    Figure::middle(BOOT_TIMEOUT.as_secs_f64(), times)
}

fn seconds<P: Peer + 'static>(nodes: u32, seed: u64) -> Option<f64> {
    Some(TestCluster::<P>::start(nodes, seed).boot(BOOT_TIMEOUT)?.as_secs_f64())
}

/// Duration of each measurement of an idle cluster.
const IDLE_TIME: Duration = Duration::from_secs(60);
/// Share of packets to lose in the second measurement.
const LOSS: f64 = 0.05;

/// Average cost of a node or call.
struct Cost {
    packet_mean: f64,
    packet_median: f64,
    micros: f64,
    packets: f64,
    bytes: f64,
    allocations: f64,
}

/// The cost in a cluster without loss, and then with loss.
struct Run {
    idle: Cost,
    lossy: Cost,
}

pub(crate) fn measure_idle(effort: Effort) -> Table {
    let sizes: &[u32] = effort.pick(&[64], &[64, 256, 1_000]);
    let mut table = Table::of_both();
    for &nodes in sizes {
        let (swim, foca) = effort.turns(
            |seed| measure_cluster::<Node>(nodes, seed),
            |seed| measure_cluster::<FocaPeer>(nodes, seed),
        );
        let row = |when: &str, what: &str, of: fn(&Run) -> f64| {
            Row::new(format!("{when}, {nodes} nodes: {what}"), median_of(&swim, of), median_of(&foca, of))
        };
        let rows = [
            row("idle", "ns for a packet and its answer, mean", |run| run.idle.packet_mean),
            row("idle", "ns for a packet and its answer, median", |run| run.idle.packet_median),
            row("idle", "µs of CPU per node and second", |run| run.idle.micros),
            row("idle", "packets per node and second", |run| run.idle.packets),
            row("idle", "bytes per node and second", |run| run.idle.bytes),
            row("idle", "allocations per call", |run| run.idle.allocations),
            row("5 % loss", "allocations per call", |run| run.lossy.allocations),
        ];
        for row in rows {
            table.push_row(row);
        }
    }
    table
}

fn measure_cluster<P: Peer + 'static>(nodes: u32, seed: u64) -> Run {
    let mut cluster = TestCluster::<P>::start(nodes, seed);
    cluster.boot(Duration::from_secs(300));
    cluster.settle();
    let idle = cost(&mut cluster);
    cluster.set_loss(LOSS);
    Run { idle, lossy: cost(&mut cluster) }
}

/// Measures the cost from now on.
fn cost<P: Peer + 'static>(cluster: &mut TestCluster<P>) -> Cost {
    cluster.start_measuring();
    cluster.run_for(IDLE_TIME);
    let counters: Vec<&Counters> = cluster.counters().collect();
    let node_seconds = f64::from(cluster.nodes) * IDLE_TIME.as_secs_f64();
    let mut packets: Vec<f64> =
        counters.iter().flat_map(|counters| &counters.packets).map(|&ns| f64::from(ns)).collect();
    let sum = |of: fn(&Counters) -> f64| counters.iter().map(|counters| of(counters)).sum::<f64>();
    let count = packets.len();
    packets.sort_by(f64::total_cmp);
    // The slowest 0.1 % are outliers: other processes interrupted them.
    packets.truncate(count - count / 1_000);
    Cost {
        packet_mean: packets.iter().sum::<f64>() / packets.len() as f64,
        packet_median: median(packets),
        micros: sum(|counters| counters.time.as_secs_f64()) * 1e6 / node_seconds,
        packets: sum(|counters| counters.sent as f64) / node_seconds,
        bytes: sum(|counters| counters.bytes as f64) / node_seconds,
        allocations: sum(|counters| counters.allocations as f64) / sum(|counters| counters.calls as f64),
    }
}

pub(crate) fn measure_memory(effort: Effort) -> Table {
    let sizes: &[u32] = effort.pick(&[1_000], &[64, 1_000, 10_000]);
    let row = |&members: &u32| {
        let what = format!("heap of a node that knows {members}, bytes per member");
        Row::new(what, bytes::<Node>(members), bytes::<FocaPeer>(members))
    };
    let idle_sizes: &[u32] = effort.pick(&[64], &[64, 1_000]);
    let idle_row = |&nodes: &u32| {
        let what = format!("node in a cluster of {nodes} at rest, all included, bytes per member");
        Row::new(what, idle_bytes::<Node>(nodes), idle_bytes::<FocaPeer>(nodes))
    };
    sizes.iter().map(row).chain(idle_sizes.iter().map(idle_row)).collect()
}

/// Measures the memory of all nodes in an idle cluster, by freeing them. The network is not included.
fn idle_bytes<P: Peer + 'static>(nodes: u32) -> f64 {
    let mut cluster = TestCluster::<P>::start(nodes, 1);
    cluster.boot(Duration::from_secs(120));
    cluster.settle();
    cluster.free_buffers();
    let peers: Vec<_> = (0..nodes).filter_map(|node| cluster.sim.crash(NodeId(node))).collect();
    let freed = -measure_allocations(|| drop(peers)).bytes;
    freed as f64 / f64::from(nodes) / f64::from(nodes - 1)
}

/// Measures the memory of a node that has just added all members, without that of an empty table.
fn bytes<P: Peer>(members: u32) -> f64 {
    let mut node = None;
    let alone = measure_allocations(|| node = Some(P::with_members(1))).bytes;
    drop(node.take());
    let full = measure_allocations(|| node = Some(P::with_members(members))).bytes;
    drop(node);
    (full - alone) as f64 / f64::from(members - 1)
}

const TIMEOUT: Duration = Duration::from_secs(120);

/// The result of one run.
struct Crash {
    /// Time from the crash to the first detection, in seconds.
    first: Option<f64>,
    /// For each detection by a further node, the time since the first one of that member, in seconds.
    delays: Vec<f64>,
    /// Number of detections if all nodes detect all crashes.
    expected: usize,
    /// Packets and bytes that a node sends per second until all have detected the crashes.
    packets: f64,
    bytes: f64,
}

/// The results of all runs with this number of nodes.
struct Crashes {
    nodes: u32,
    swim: Vec<Crash>,
    foca: Vec<Crash>,
}

pub(crate) fn measure_crash(effort: Effort) -> Outcome {
    let sizes: &[u32] = effort.pick(&[64], &[64, 256, 1_000]);
    let all: Vec<_> = sizes.iter().map(|&nodes| Crashes::of(nodes, effort)).collect();
    Outcome {
        table: all.iter().flat_map(Crashes::rows).collect(),
        plots: vec![("infection.svg", plot_crash(&all))],
    }
}

impl Crashes {
    fn of(nodes: u32, effort: Effort) -> Self {
        let (swim, foca) =
            effort.turns(|seed| crash::<Node>(nodes, seed), |seed| crash::<FocaPeer>(nodes, seed));
        Self { nodes, swim, foca }
    }

    fn rows(&self) -> [Row; 4] {
        let row = |what: &str, of: fn(&Crash) -> Option<f64>| {
            let middle = |runs: &[Crash]| Figure::middle(TIMEOUT.as_secs_f64(), runs.iter().map(of));
            let what = format!("1 % of {} crash: {what}", self.nodes);
            Row { what, swim: middle(&self.swim), foca: middle(&self.foca) }
        };
        [
            row("first death told after, s", |run| run.first),
            row("last told after the first, s", |run| {
                let is_complete = run.delays.len() >= run.expected;
                run.delays.iter().copied().max_by(f64::total_cmp).filter(|_| is_complete)
            }),
            row("packets per node and second until then", |run| Some(run.packets)),
            row("bytes per node and second until then", |run| Some(run.bytes)),
        ]
    }

    fn panel(&self) -> Panel {
        let title = format!("{} nodes", self.nodes);
        Panel::of_both(title, curve(&self.swim), curve(&self.foca))
    }
}

/// Returns the share of detections in percent, by the time since the first one in seconds.
fn curve(runs: &[Crash]) -> Vec<(f64, f64)> {
    let expected: usize = runs.iter().map(|run| run.expected).sum();
    let mut delays: Vec<f64> = runs.iter().flat_map(|run| &run.delays).copied().collect();
    delays.sort_by(f64::total_cmp);
    let steps = (0..=200).map(|step| f64::from(step) * PLOT_SECONDS / 200.0);
    let detected = |by: f64| delays.partition_point(|&delay| delay <= by) as f64 / expected as f64;
    steps.map(|time| (time, 100.0 * detected(time))).collect()
}

/// Length of the time axis, in seconds.
const PLOT_SECONDS: f64 = 2.0;

fn plot_crash(all: &[Crashes]) -> String {
    let percents = [0.0, 25.0, 50.0, 75.0, 100.0].map(|share| (share, format!("{share:.0} %")));
    let seconds = [0.0, 0.5, 1.0, 1.5, PLOT_SECONDS].map(|time| (time, format!("{time:.1}")));
    Plot {
        title: "How news of a crash spreads",
        x: Axis { title: "seconds since the first knew", scale: Scale::Linear, marks: seconds.into() },
        y: Axis { title: "", scale: Scale::Linear, marks: percents.into() },
        panels: all.iter().map(Crashes::panel).collect(),
    }
    .svg()
}

fn crash<P: Peer + 'static>(nodes: u32, seed: u64) -> Crash {
    let mut cluster = TestCluster::<P>::booted(nodes, seed);
    let count = nodes.div_ceil(100);
    let targets: Vec<u32> = (1..=count).map(|i| i * (nodes / (count + 1))).collect();
    let begin = cluster.sim.now();
    // The crashed member and the time of each detection.
    let detections: Rc<RefCell<Vec<(u32, Instant)>>> = Rc::default();
    let watched = detections.clone();
    cluster.sim.watch(move |step: &Step<'_, Metered<P>>| {
        let declared_dead = step.events.iter().filter_map(P::declared_dead);
        watched.borrow_mut().extend(declared_dead.map(|member| (member, step.now)));
        Ok(())
    });
    cluster.start_measuring();
    for &target in &targets {
        cluster.sim.crash(NodeId(target));
    }
    let expected = targets.len() * (nodes as usize - targets.len());
    cluster.sim.run_until(begin + TIMEOUT, |_| detections.borrow().len() >= expected);
    let [packets, bytes] = cluster.traffic(cluster.sim.now().since(begin));
    let detections = detections.borrow();
    let times = |member: u32| detections.iter().filter(move |(who, _)| *who == member).map(|&(_, at)| at);
    let delays = targets.iter().filter_map(|&target| {
        let first = times(target).min()?;
        Some(times(target).map(move |at| at.since(first).as_secs_f64()))
    });
    Crash {
        first: detections.iter().map(|&(_, at)| at.since(begin).as_secs_f64()).min_by(f64::total_cmp),
        delays: delays.flatten().collect(),
        expected,
        packets,
        bytes,
    }
}

const NODES: u32 = 256;
const MEASURED: Duration = Duration::from_secs(120);

/// Number of events that declare a live member dead, in all runs.
struct Deaths {
    percent: u32,
    swim: f64,
    foca: f64,
}

pub(crate) fn measure_loss(effort: Effort) -> Outcome {
    let losses: &[u32] = effort.pick(&[10], &[1, 5, 10, 20]);
    let all: Vec<_> = losses.iter().map(|&percent| Deaths::at(percent, effort)).collect();
    let row = |deaths: &Deaths| {
        let what =
            format!("{} % loss, {NODES} nodes, {} × 120 s: false deaths told", deaths.percent, effort.seeds);
        Row::new(what, deaths.swim, deaths.foca)
    };
    let without_streams = losses.iter().skip(losses.len() / 2).flat_map(|&percent| sent(percent, effort));
    Outcome {
        table: all.iter().map(row).chain(without_streams).collect(),
        plots: vec![("loss.svg", plot_loss(&all))],
    }
}

/// Measures the traffic of a node while datagrams are lost and streams are blocked.
fn sent(percent: u32, effort: Effort) -> [Row; 2] {
    let share = f64::from(percent) / 100.0;
    let (swim, foca) =
        effort.turns(|seed| sent_by::<Node>(share, seed), |seed| sent_by::<FocaPeer>(share, seed));
    let row = |what: &str, of: fn(&[f64; 2]) -> f64| {
        let what = format!("{percent} % loss, no TCP, {NODES} nodes: {what} per node and second");
        Row::new(what, median_of(&swim, of), median_of(&foca, of))
    };
    [row("packets", |&[packets, _]| packets), row("bytes", |&[_, bytes]| bytes)]
}

fn sent_by<P: Peer + 'static>(share: f64, seed: u64) -> [f64; 2] {
    let mut cluster = TestCluster::<P>::booted(NODES, seed);
    cluster.set_loss_without_streams(share);
    cluster.start_measuring();
    cluster.run_for(MEASURED);
    cluster.traffic(MEASURED)
}

impl Deaths {
    fn at(percent: u32, effort: Effort) -> Self {
        let share = f64::from(percent) / 100.0;
        let (swim, foca) =
            effort.turns(|seed| deaths::<Node>(share, seed), |seed| deaths::<FocaPeer>(share, seed));
        let sum = |deaths: Vec<u64>| deaths.into_iter().sum::<u64>() as f64;
        Self { percent, swim: sum(swim), foca: sum(foca) }
    }
}

/// Position of 0 on the logarithmic axis.
const ZERO: f64 = 0.1;

fn plot_loss(all: &[Deaths]) -> String {
    let line = |of: fn(&Deaths) -> f64| {
        all.iter().map(|deaths| (f64::from(deaths.percent), of(deaths).max(ZERO))).collect()
    };
    let losses = [0, 5, 10, 15, 20].map(|percent| (f64::from(percent), format!("{percent} %")));
    let counts = [
        (ZERO, "0"),
        (1.0, "1"),
        (10.0, "10"),
        (100.0, "100"),
        (1e3, "1 000"),
        (1e4, "10 000"),
        (1e5, "100 000"),
    ];
    let title = format!("{NODES} nodes for 120 s, all seeds together");
    Plot {
        title: "Live members declared dead",
        x: Axis { title: "packets lost", scale: Scale::Linear, marks: losses.into() },
        y: Axis { title: "", scale: Scale::Log, marks: counts.map(|(n, text)| (n, text.into())).into() },
        panels: vec![Panel::of_both(title, line(|d| d.swim), line(|d| d.foca))],
    }
    .svg()
}

fn deaths<P: Peer + 'static>(share: f64, seed: u64) -> u64 {
    let mut cluster = TestCluster::<P>::booted(NODES, seed);
    cluster.set_loss(share);
    let deaths: Rc<Cell<u64>> = Rc::default();
    let counter = deaths.clone();
    cluster.sim.watch(move |step: &Step<'_, Metered<P>>| {
        counter.set(counter.get() + step.events.iter().filter_map(P::declared_dead).count() as u64);
        Ok(())
    });
    cluster.run_for(MEASURED);
    deaths.get()
}

/// Time between the replacements of two batches.
const BATCH_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) fn measure_replacement(effort: Effort) -> Table {
    let (members, batch) = effort.pick((100, 10), (1_000, 100));
    let title = format!("{members} members, {batch} at a time: one cluster after, s");
    let mut table = Table::new(&[&title, "oldest address first", "newest address first"]);
    for (name, hosts_stay) in [("old hosts refuse connections", true), ("old hosts are gone", false)] {
        let figures = [false, true].map(|is_newest_first| {
            let time = replacement(members, batch, hosts_stay, is_newest_first);
            Figure::within(VIRTUAL_TIMEOUT.as_secs_f64(), time.map(|time| time.as_secs_f64())).to_string()
        });
        table.push([name.to_owned()].into_iter().chain(figures));
    }
    table
}

/// Replaces all members by others with new names and addresses. Returns the time from the last batch until each member
/// lists exactly those that run.
fn replacement(members: u32, batch: u32, hosts_stay: bool, is_newest_first: bool) -> Option<Duration> {
    let mut cluster: Cluster<Node> = Cluster::new(1);
    cluster.keep_events(false);
    let start = |cluster: &mut Cluster<Node>, number: u32, seeds: &[Addr]| {
        cluster.add(addr(number), |seed, now| {
            let mut node = node(number, addr(number), Keyring::plain(), seed, now);
            node.join(now, seeds);
            node
        });
    };
    for number in 0..members {
        start(&mut cluster, number, &[addr(0)]);
        cluster.run_for(BATCH_INTERVAL / members);
    }
    time_until_all(&mut cluster, |node| node.members().len() == members as usize)?;
    for first in (0..members).step_by(batch as usize) {
        cluster.run_for(BATCH_INTERVAL);
        // All addresses that were ever used, including those of this batch, which can form a cluster by itself.
        let mut seeds: Vec<Addr> = (0..members + first + batch).map(addr).collect();
        if is_newest_first {
            seeds.reverse();
        }
        for old in first..first + batch {
            if hosts_stay {
                cluster.crash(NodeId(old));
            } else {
                cluster.vanish(NodeId(old));
            }
            start(&mut cluster, members + old, &seeds);
        }
    }
    let new: BTreeSet<MemberId> =
        cluster.machines().iter().map(|(_, node)| node.local().name().id()).collect();
    time_until_all(&mut cluster, |node| {
        node.members().len() == new.len() && node.members().all(|member| new.contains(&member.name().id()))
    })
}
