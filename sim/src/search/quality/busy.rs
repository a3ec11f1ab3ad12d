//! News in a cluster that is in use: each member keeps rewriting a value.

use std::time::Duration;

use swim_core::{Instant, Member, Name, Node, State};

use super::{Effort, Row};
use crate::search::test_cluster::{NEVER, Samples, at_most};
use crate::{Cluster, NodeId, Nodes, Rng, Seed};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
/// Time from one event to the next, unless it takes longer to spread.
const SPACING: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Workload {
    Tag,
    /// Key-values travel on links. Gossip has only the register with their version.
    KeyValue,
    /// Tags, while a tenth of the members is replaced in each minute.
    Deployment,
}

/// Members, seconds between the writes of each, and the maximum datagrams and bytes of a node-second.
type Case = (u32, u32, Workload, [f64; 2]);

const CASES: &[Case] = &[
    (16, 1, Workload::Tag, [36.7, 18_944.0]),
    (16, 1, Workload::KeyValue, [36.7, 21_423.0]),
    (16, 10, Workload::Tag, [27.6, 3_725.0]),
    (16, 10, Workload::KeyValue, [27.6, 3_995.0]),
    (16, 60, Workload::Tag, [14.9, 1_548.0]),
    (16, 60, Workload::KeyValue, [14.9, 1_594.0]),
    (64, 1, Workload::Tag, [35.5, 37_753.0]),
    (64, 1, Workload::KeyValue, [35.6, 38_109.0]),
    (64, 10, Workload::Tag, [32.7, 10_787.0]),
    (64, 10, Workload::KeyValue, [32.3, 11_891.0]),
    (64, 60, Workload::Tag, [25.2, 3_432.0]),
    (64, 60, Workload::KeyValue, [25.3, 3_668.0]),
    (256, 1, Workload::Tag, [37.9, 40_372.0]),
    (256, 1, Workload::KeyValue, [37.4, 39_975.0]),
    (256, 10, Workload::Tag, [26.0, 29_190.0]),
    (256, 10, Workload::KeyValue, [26.0, 29_239.0]),
    (256, 60, Workload::Tag, [30.4, 9_488.0]),
    (256, 60, Workload::KeyValue, [30.4, 10_504.0]),
    (1_000, 60, Workload::Tag, [24.5, 27_081.0]),
    (1_000, 60, Workload::KeyValue, [24.4, 27_212.0]),
    (64, 10, Workload::Deployment, [33.2, 11_190.0]),
];

pub(super) fn run(effort: Effort) -> Vec<Row> {
    CASES.iter().filter(|case| case.0 <= effort.pick(16, 1_000)).flat_map(measure).collect()
}

fn measure(&(members, seconds, workload, [datagrams_max, bytes_max]): &Case) -> [Row; 3] {
    let mut busy = Busy::new(members, SECOND * seconds, workload);
    let samples = if members > 64 { 5 } else { 15 };
    let start = busy.nodes.now();
    let traffic = |nodes: &Nodes| [nodes.network.traffic().sent, nodes.network.traffic().bytes];
    let before = traffic(&busy.nodes);
    let times: Vec<_> = (0..samples).map(|number| busy.sample(number)).collect();
    let [flag, tag, join, leave, routine] =
        std::array::from_fn(|event| times.iter().map(|sample| sample[event]).collect::<Samples>().p50());
    let node_seconds = f64::from(members) * busy.nodes.now().since(start).as_secs_f64();
    let [datagrams, bytes] = [0, 1].map(|at| (traffic(&busy.nodes)[at] - before[at]) as f64 / node_seconds);

    let ms = |time: Option<Duration>| time.map_or(NEVER.into(), |time| time.as_millis().to_string());
    let what = match workload {
        Workload::Tag => format!("n = {members}, a tag every {seconds} s"),
        Workload::KeyValue => format!("n = {members}, a key-value every {seconds} s"),
        Workload::Deployment => {
            format!("n = {members}, a tag every {seconds} s, a tenth replaced each minute")
        }
    };
    let ours = format!("flag {}, tag {}, join {}, leave {} ms", ms(flag), ms(tag), ms(join), ms(leave));
    let mut news = Row::new(what, samples, ours);
    if workload != Workload::Deployment {
        let targets = [(flag, 25), (tag, 25), (join, 50), (leave, 50)];
        news = news
            .demand("p50 25, 25, 50, 50 ms", targets.iter().all(|&(time, most)| at_most(time, MS * most)));
    }
    let is_met = datagrams <= datagrams_max && bytes <= bytes_max;
    let cost = Row::new("  datagrams and bytes per node-second", 1, format!("{datagrams:.1}, {bytes:.0}"))
        .demand(format!("<= {datagrams_max:.1}, {bytes_max:.0}"), is_met);
    [news, Row::new("  a routine value, or a later one", samples, format!("p50 {} ms", ms(routine))), cost]
}

struct Busy {
    nodes: Nodes,
    /// The members that write, the oldest first.
    writers: Vec<NodeId>,
    key: &'static str,
    period: Duration,
    next_replacement: Option<Instant>,
    rng: Rng,
}

impl Busy {
    fn new(members: u32, period: Duration, workload: Workload) -> Self {
        let mut nodes = Nodes::new(14).watching();
        nodes.keep_events(false);
        let mut busy = Self {
            nodes: nodes.start(members),
            writers: Vec::new(),
            key: if workload == Workload::KeyValue { "talk/store" } else { "load" },
            period,
            next_replacement: None,
            rng: Rng::new(Seed::from(14)),
        };
        busy.pass(SECOND * 10);
        for node in 0..members {
            busy.start_writing(NodeId(node));
        }
        // Nodes need three changes to see that a value is routine, and miss some if gossip is saturated.
        busy.pass(period * 3 + SECOND * 20);
        if workload == Workload::Deployment {
            busy.next_replacement = Some(busy.nodes.now());
            busy.pass(period * 3);
        }
        busy
    }

    fn start_writing(&mut self, node: NodeId) {
        let Self { key, period, .. } = *self;
        self.writers.push(node);
        write(&mut self.nodes, node, key);
        let first = self.nodes.now() + self.rng.duration(&(Duration::ZERO..=period));
        self.nodes.at(first, move |cluster| keep_writing(cluster, node, key, period));
    }

    /// Lets time pass, in which a deployment goes on.
    fn pass(&mut self, time: Duration) {
        let end = self.nodes.now() + time;
        while let Some(due) = self.next_replacement.filter(|&due| due <= end) {
            self.nodes.run_until(due, |_| false);
            self.next_replacement = Some(due + SECOND.mul_f64(600.0 / self.writers.len() as f64));
            // The first three are the seeds.
            let old = self.writers.remove(3);
            self.nodes.with(old, Node::leave);
            let new = self.nodes.add();
            self.start_writing(new);
        }
        let rest = end.since(self.nodes.now());
        self.nodes.run_for(rest);
    }

    /// Returns the times of a flag, a rare tag, a join, a leave and a routine value.
    fn sample(&mut self, number: usize) -> [Option<Duration>; 5] {
        let rare = format!("rare{number}");
        // Not one that a deployment is about to replace.
        let author = *self.rng.pick(&self.writers[self.writers.len() / 4..]).expect("a writer");
        let name = self.name(author);
        self.nodes.with(author, |node, now| node.set_state(now, &rare, b"on").expect("a valid channel"));
        let flag = self.spread(|node| node.channel(&rare).is_some());
        write(&mut self.nodes, author, &rare);
        let tag = self.spread_about(&name, |member| member.register(&rare).is_some());

        let guest = self.nodes.add();
        let guest_name = self.name(guest);
        let join = self.spread_about(&guest_name, |_| true);
        self.nodes.with(guest, Node::leave);
        let leave = self.spread_about(&guest_name, |member| member.state() == State::Left);

        let key = self.key;
        let value = write(&mut self.nodes, author, key);
        let routine = self.spread_about(&name, |member| member.register(key) >= Some(&value[..]));
        [flag, tag, join, leave, routine]
    }

    fn name(&self, node: NodeId) -> Name {
        self.nodes.machines().get(node).expect("it runs").local().name().clone()
    }

    fn spread_about(&mut self, name: &Name, is_new: impl Fn(Member<'_>) -> bool) -> Option<Duration> {
        self.spread(|node| node.member(name.as_str()).is_some_and(&is_new))
    }

    /// Returns the time until all writers know something, in whole milliseconds.
    fn spread(&mut self, knows: impl Fn(&Node) -> bool) -> Option<Duration> {
        let mut waiting = self.writers.clone();
        let mut time = Duration::ZERO;
        while !waiting.is_empty() {
            if time > TIMEOUT {
                return None;
            }
            self.pass(MS);
            time += MS;
            let waits = |node: &Node| node.local().state() == State::Alive && !knows(node);
            waiting.retain(|&node| self.nodes.machines().get(node).is_some_and(waits));
        }
        // At a random phase of the rounds.
        let jitter = self.rng.duration(&(Duration::ZERO..=MS * 200));
        self.pass(SPACING.saturating_sub(time) + jitter);
        Some(time)
    }
}

/// Writes the time, in as many bytes as the version of key-values has, and returns it.
fn write(cluster: &mut Cluster<Node>, node: NodeId, key: &str) -> [u8; 16] {
    let value = u128::from(cluster.now().as_nanos()).to_be_bytes();
    let _has_left = cluster.with(node, |node, now| node.set(now, key, &value));
    value
}

fn keep_writing(cluster: &mut Cluster<Node>, node: NodeId, key: &'static str, period: Duration) {
    write(cluster, node, key);
    cluster.at(cluster.now() + period, move |cluster| keep_writing(cluster, node, key, period));
}
