//! The laws of gossip while members keep rewriting values, in the drawn clusters of `spreading`.
//!
//! | law | demands |
//! |---|---|
//! | `rare` | Rare news is as quick as in a quiet cluster. |
//! | `fed` | Routine values spread at the pace of regular rounds, however much news there is. |
//! | `last` | The last value that a member writes is reported before its leave, and none after it. |
//! | `lone` | The routine value of a lone writer is as quick as news. |

use std::time::Duration;

use sim::{Cluster, Link, NodeId, Nodes, Rng, Seed};
use swim_core::{Fact, Instant, Node, State};

use crate::spreading::{Drawn, LATE_MEMBERS, SAMPLES, demand};

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
enum Value {
    Tag(&'static str),
    Channel(&'static str),
    /// A channel with the name of its writer.
    OwnChannel,
    /// A channel that nobody has written before, so it is never routine.
    NewChannel,
    /// Another tag in each second, so it is not routine within a test.
    NewTag,
}

/// Key-values travel on links. Gossip has only this register, with their version.
const KEY_VALUES: Value = Value::Tag("talk/store");

impl Value {
    /// Writes the time, padded to a length, and returns it.
    fn write(self, node: &mut Node, now: Instant, len: usize) -> Vec<u8> {
        let mut bytes = now.as_nanos().to_be_bytes().to_vec();
        bytes.resize(len, 0);
        let name = node.local().name().clone();
        let written = match self {
            Self::Tag(key) => node.set(now, key, &bytes),
            Self::Channel(channel) => node.set_state(now, channel, &bytes),
            Self::OwnChannel => node.set_state(now, name.as_str(), &bytes),
            Self::NewChannel => node.set_state(now, &format!("{name}/{now}"), &bytes),
            Self::NewTag => node.set(now, &format!("job{}", now.since(Instant::ZERO).as_secs() % 40), &bytes),
        };
        written.unwrap();
        bytes
    }

    fn read<'a>(self, node: &'a Node, writer: &str) -> Option<&'a [u8]> {
        match self {
            Self::Tag(key) => node.member(writer)?.register(key),
            Self::Channel(channel) => Some(node.channel(channel)?.value),
            Self::OwnChannel => Some(node.channel(writer)?.value),
            Self::NewChannel | Self::NewTag => None,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Writes {
    value: Value,
    len: usize,
    period: Duration,
}

impl Writes {
    fn start(self, cluster: &mut Cluster<Node>, node: NodeId, after: Duration) {
        cluster.at(cluster.now() + after, move |cluster| {
            cluster.with(node, |node, now| self.value.write(node, now, self.len));
            self.start(cluster, node, self.period);
        });
    }
}

impl Drawn {
    fn author(&mut self) -> NodeId {
        self.prompt[self.rng.index(self.prompt.len())]
    }

    fn let_all_write(&mut self, writes: Writes) {
        println!("{writes:?}");
        for node in self.nodes.machines().nodes() {
            writes.start(&mut self.nodes, node, self.rng.duration(&(Duration::ZERO..=writes.period)));
        }
    }

    /// Returns the time until all prompt members know something, and lets a second pass.
    fn time_until(&mut self, knows: impl Fn(&Node) -> bool) -> Duration {
        let mut time = Duration::ZERO;
        while time < SECOND * 10
            && !self.prompt.iter().all(|&node| knows(self.nodes.machines().get(node).unwrap()))
        {
            self.nodes.run_for(MS);
            time += MS;
        }
        self.nodes.run_for(self.rng.duration(&(SECOND..=MS * 1_200)));
        assert_eq!(self.nodes.explain(), None);
        time
    }

    /// Returns the time until all prompt members have a new value, or a later one.
    fn time_of_write(&mut self, author: NodeId, value: Value, len: usize) -> Duration {
        let written = self.nodes.with(author, |node, now| value.write(node, now, len)).unwrap();
        let writer = author.to_string();
        self.time_until(|node| value.read(node, &writer) >= Some(&written[..]))
    }
}

#[depth::large_test]
fn rare_news_is_as_quick_among_routine_writes_as_in_a_quiet_cluster() {
    for seed in crate::seeds(5) {
        let mut drawn = Drawn::new(seed);
        let values = [Value::Tag("load"), KEY_VALUES, Value::OwnChannel, Value::Channel("shared")];
        // Over the seeds, each value meets each network.
        let value = values[usize::try_from((seed + seed / 4) % 4).unwrap()];
        let period = drawn.rng.duration(&(MS * 300..=SECOND * 3));
        let len = [8, 100, 400][drawn.rng.index(3)];
        drawn.let_all_write(Writes { value, len, period });
        // The author of the news may also write as fast as it can.
        let author = drawn.author();
        if drawn.rng.chance(0.5) {
            Writes { value, len, period: MS * 2 }.start(&mut drawn.nodes, author, MS);
        }
        drawn.nodes.run_for(period * 4 + SECOND * 10);

        let len = [8, 400][drawn.rng.index(2)];
        for kind in [Value::Tag, Value::Channel] {
            let mut times = Vec::new();
            for value in ["db", "web", "cache"].map(kind) {
                // A service starts, becomes healthy, fails, and recovers.
                drawn.time_of_write(author, value, len);
                times.extend((0..3).map(|_| drawn.time_of_write(author, value, len)));
            }
            demand("rare", &format!("{:?}", kind("")), times, drawn.soon);
        }

        let mut joins = Vec::new();
        let mut leaves = Vec::new();
        for _ in 0..SAMPLES {
            let guest = drawn.begin_join();
            let name = guest.to_string();
            joins.push(drawn.time_until(|node| node.member(&name).is_some()));
            drawn.nodes.with(guest, Node::leave);
            leaves.push(
                drawn.time_until(|node| node.member(&name).is_some_and(|it| it.state() == State::Left)),
            );
        }
        demand("rare", "a join", joins, drawn.soon);
        // Each member confirms a leave, and a lost confirmation waits for a timeout, also in a quiet cluster.
        if drawn.loss == 0.0 {
            demand("rare", "a leave", leaves, drawn.soon * 2);
        }
    }
}

#[depth::large_test]
fn a_flood_of_news_does_not_starve_routine_values() {
    for seed in crate::seeds(2) {
        let mut drawn = Drawn::new(seed);
        let author = drawn.author();
        let value = [Value::Tag("load"), KEY_VALUES, Value::OwnChannel][drawn.rng.index(3)];
        let len = [8, 100, 200][drawn.rng.index(3)];
        for _ in 0..4 {
            drawn.time_of_write(author, value, len);
        }
        drawn.let_all_write(Writes { value: Value::NewChannel, len: 100, period: SECOND * 2 });
        drawn.nodes.run_for(SECOND * 2);
        let times = (0..7).map(|_| drawn.time_of_write(author, value, len)).collect();
        // Five regular rounds. A comparison of tables would begin only after a dozen.
        demand("fed", &format!("{value:?}"), times, SECOND);
    }
}

#[depth::large_test]
fn repetitions_of_short_news_do_not_displace_a_long_routine_value() {
    for seed in crate::seeds(2) {
        let mut drawn = Drawn::new(seed & !LATE_MEMBERS);
        let author = drawn.author();
        let value = Value::Tag("load");
        let len = 400 + drawn.rng.index(100);
        for _ in 0..4 {
            drawn.time_of_write(author, value, len);
        }
        // About as much news as regular rounds have room for.
        let members = u32::try_from(drawn.nodes.machines().nodes().len()).unwrap();
        drawn.let_all_write(Writes { value: Value::NewTag, len: 8, period: SECOND * members / 70 });
        drawn.nodes.run_for(SECOND * 2);
        let writer = author.to_string();
        let mut reached = 0;
        for _ in 0..20 {
            let written = drawn.nodes.with(author, |node, now| value.write(node, now, len)).unwrap();
            drawn.nodes.run_for(drawn.rng.duration(&(MS * 400..=MS * 500)));
            let nodes = drawn.prompt.iter().map(|&node| drawn.nodes.machines().get(node).unwrap());
            reached += nodes.filter(|node| value.read(node, &writer) == Some(&written[..])).count();
        }
        assert_eq!(drawn.nodes.explain(), None);
        let percent = 100 * reached / (20 * drawn.prompt.len());
        assert!(percent >= 50, "broken law: fed: two rounds reach {percent} % of the members");
    }
}

#[test]
fn the_routine_value_of_a_lone_writer_is_as_quick_as_news() {
    for seed in crate::seeds(8) {
        let mut drawn = Drawn::new(seed);
        let author = drawn.author();
        let value = [Value::Tag("load"), KEY_VALUES, Value::OwnChannel][drawn.rng.index(3)];
        let mut times: Vec<_> = (0..13).map(|_| drawn.time_of_write(author, value, 8)).collect();
        demand("lone", &format!("{value:?}"), times.split_off(4), drawn.soon);
    }
}

#[depth::large_test]
fn the_last_value_of_a_routine_tag_arrives_before_the_leave_of_its_writer() {
    // In the fixed seed, the ping that verifies a leave is lost, and the ack of a regular probe confirms the leave instead.
    for seed in crate::seeds(6).chain([62_620_978_681]) {
        println!("seed {seed}");
        let mut rng = Rng::new(Seed::from(seed));
        let mut nodes = Nodes::new(seed).watching().judged().start(24);
        nodes.run_for(SECOND * 5);
        nodes.network.set_links(Link { loss: if seed % 2 == 0 { 0.0 } else { 0.02 }, ..Link::default() });
        let load = Writes { value: Value::Tag("load"), len: 8, period: MS * 500 };
        for node in (0..24).map(NodeId) {
            load.start(&mut nodes, node, rng.duration(&(Duration::ZERO..=load.period)));
        }
        for _ in 0..10 {
            let job = nodes.add();
            for progress in 0..8 {
                nodes.run_for(SECOND);
                nodes.with(job, |node, now| node.set(now, "progress", &[progress]).unwrap());
            }
            nodes.run_for(rng.duration(&(Duration::ZERO..=SECOND)));
            let (name, seen) = (job.to_string(), nodes.events().len());
            nodes.with(job, |node, now| {
                node.set(now, "progress", b"done").unwrap();
                node.leave(now);
            });
            nodes.run_for(SECOND * 5);
            for member in (0..24).map(NodeId) {
                let events =
                    nodes.events()[seen..].iter().filter(|it| it.node == member).map(|it| &it.event.fact);
                let facts: Vec<_> =
                    events.filter(|fact| fact.member().is_some_and(|it| it.as_str() == name)).collect();
                let is_done = |fact: &Fact| matches!(fact, Fact::Updated { value: Some(value), .. } if **value == *b"done");
                let is_complete =
                    matches!(facts[..], [.., Fact::Left { .. }]) && facts.iter().any(|fact| is_done(fact));
                assert!(is_complete, "broken law: last, at {member}: {facts:?}");
            }
        }
        assert_eq!(nodes.explain(), None);
    }
}
