//! The golden table of `sim table`: detection, recovery and traffic for several cluster sizes and loss rates.
//!
//! A change of the protocol's behavior is a difference in this table. [`measure`] returns one [`Row`], whose text can be
//! parsed again.

use std::fmt;
use std::time::Duration;

use swim_core::{Instant, Name};

use super::quality::NodeTraffic;
use super::test_cluster::{NEVER, Samples, TestCluster, dead, figure, suspect};
use crate::world::Nodes;
use crate::{Link, NodeId};

/// Conditions of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cell {
    /// Number of members, at least 2.
    pub members: u32,
    /// Datagrams lost, in percent.
    pub loss: u8,
}

/// Cluster sizes of the whole table, which takes a minute or two.
pub const MEMBERS: [u32; 3] = [8, 64, 256];
/// Loss rates of the whole table, in percent.
pub const LOSSES: [u8; 6] = [0, 1, 5, 10, 20, 30];

/// Names of the columns.
pub const COLUMNS: [&str; 10] = [
    "members",
    "loss",
    "suspect-p50",
    "suspect-p99",
    "inform-p50",
    "inform-p99",
    "false-deaths",
    "bytes",
    "datagrams",
    "heal",
];
/// Characters of a column.
const WIDTH: usize = 13;

/// Measurements under the conditions of a [`Cell`].
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The conditions.
    pub cell: Cell,
    /// Median and 99th percentile of the time from a crash until the first node suspects the member; `None` if none did.
    pub suspected: [Option<Duration>; 2],
    /// Median and 99th percentile of the time from a crash until all nodes have declared the member dead.
    pub informed: [Option<Duration>; 2],
    /// Number of times that another node declares a running one dead, per node and day.
    pub false_deaths: f64,
    /// Bytes of datagrams that a node sends per second while the cluster is idle.
    pub bytes: f64,
    /// Datagrams that a node sends per second while the cluster is idle.
    pub datagrams: f64,
    /// Longest time from the end of a partition into halves until all nodes know each other again.
    pub heal: Option<Duration>,
}

/// A line that is not a row of the table.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct RowError {
    /// The reason.
    pub text: String,
}

impl Row {
    /// Returns the values as text, in the order of [`COLUMNS`].
    #[must_use]
    pub fn words(&self) -> [String; 10] {
        let Self { cell, suspected, informed, false_deaths, bytes, datagrams, heal } = self;
        [
            cell.members.to_string(),
            cell.loss.to_string(),
            figure(suspected[0]),
            figure(suspected[1]),
            figure(informed[0]),
            figure(informed[1]),
            format!("{false_deaths:.1}"),
            format!("{bytes:.0}"),
            format!("{datagrams:.2}"),
            figure(*heal),
        ]
    }

    /// Parses a line of the table, and returns its values as text.
    ///
    /// # Errors
    ///
    /// If the number of values differs from that of the columns, or one is neither a number nor `never`.
    pub fn parse(line: &str) -> Result<(Cell, [String; 10]), RowError> {
        let words: Vec<String> = line.split_whitespace().map(Into::into).collect();
        let error = |text: String| RowError { text };
        let words: [String; 10] =
            words.try_into().map_err(|words: Vec<_>| error(format!("{} values, not 10", words.len())))?;
        if let Some(word) = words.iter().find(|word| *word != NEVER && word.parse::<f64>().is_err()) {
            return Err(error(format!("{word:?} is not a number")));
        }
        let cell = words[0].parse().ok().zip(words[1].parse().ok());
        let (members, loss) = cell.ok_or_else(|| error("invalid number of members, or loss".into()))?;
        Ok((Cell { members, loss }, words))
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&line(&self.words()))
    }
}

/// Returns the names of the columns, aligned with the rows.
#[must_use]
pub fn heading() -> String {
    line(&COLUMNS)
}

fn line(words: &[impl AsRef<str>; 10]) -> String {
    words.iter().map(|word| format!("{:>WIDTH$}", word.as_ref())).collect::<String>()
}

/// Seed of every row: the table shows one run, not an average.
const SEED: u64 = 1;
/// Longest time to wait for a condition.
const TIMEOUT: Duration = Duration::from_secs(180);
/// Interval between two checks of a condition.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Length of a partition.
const PARTITION: Duration = Duration::from_secs(60);
/// Time for gossip to end after all nodes agree.
const SETTLE: Duration = Duration::from_secs(3);
const DAY: f64 = 86_400.0;

/// Measures one row.
#[must_use]
pub fn measure(cell: Cell) -> Row {
    // Runs in large clusters cost more, and differ less from each other.
    let (idle, crash_rounds, crashes, partitions) = match cell.members {
        ..=16 => (3_600, 60, 1, 6),
        17..=100 => (600, 30, 1, 3),
        101..=500 => (120, 8, 4, 1),
        _ => (30, 2, 16, 1),
    };
    let mut nodes = Nodes::new(SEED);
    nodes.network.set_links(Link { loss: f64::from(cell.loss) / 100.0, ..Link::default() });
    let mut cluster = TestCluster::of(nodes.start(cell.members), SEED);
    wait(&mut cluster, knows_all);
    cluster.run_for(SETTLE);

    let start = cluster.now();
    let traffic = NodeTraffic::measure(&mut cluster, Duration::from_secs(idle));
    let false_deaths = cluster.deaths_since(start).count() as f64 * DAY / traffic.node_seconds;
    let (mut suspected, mut informed) = (Vec::new(), Vec::new());
    for _ in 0..crash_rounds {
        for (first, last) in crash(&mut cluster, crashes) {
            suspected.push(first);
            informed.push(last);
        }
    }
    let heal = (0..partitions).map(|_| heal(&mut cluster)).max().flatten();
    let percentiles = |times: Vec<Option<Duration>>| {
        let times: Samples = times.into_iter().collect();
        [times.p50(), times.p99()]
    };
    Row {
        cell,
        suspected: percentiles(suspected),
        informed: percentiles(informed),
        false_deaths,
        bytes: traffic.bytes,
        datagrams: traffic.datagrams,
        heal,
    }
}

/// Crashes some nodes, and restarts them once all others have declared them dead. Returns for each the times of the first
/// detection and of the last one.
fn crash(cluster: &mut TestCluster, count: u32) -> Vec<(Option<Duration>, Option<Duration>)> {
    let start = cluster.now();
    let crashed: Vec<(NodeId, Name)> = (0..count)
        .map(|_| {
            let node = cluster.any();
            let name = cluster.name(node);
            cluster.crash(node);
            (node, name)
        })
        .collect();
    let survivors = cluster.running().count();
    wait(cluster, |cluster| {
        crashed.iter().all(|(_, name)| deaths(cluster, start, name).count() >= survivors)
    });
    let times = crashed.iter().map(|(_, name)| {
        let mut detections = cluster.times_of(start, |fact| suspect(fact).or(dead(fact)) == Some(name));
        (detections.next(), deaths(cluster, start, name).nth(survivors - 1))
    });
    let times = times.collect();
    for (node, name) in crashed {
        cluster.restart(name, Some(node), None);
    }
    wait(cluster, knows_all);
    cluster.run_for(SETTLE);
    times
}

/// Returns when nodes declared this one dead.
fn deaths(cluster: &TestCluster, since: Instant, name: &Name) -> impl Iterator<Item = Duration> {
    cluster.times_of(since, move |fact| dead(fact) == Some(name))
}

/// Partitions the cluster into halves for a minute. Returns the time from the end of the partition until all nodes know each
/// other.
fn heal(cluster: &mut TestCluster) -> Option<Duration> {
    let nodes: Vec<_> = cluster.machines().nodes().collect();
    let (one, other) = nodes.split_at(nodes.len() / 2);
    cluster.network.partition(&[one, other]);
    cluster.run_for(PARTITION);
    cluster.network.repair();
    let healed = wait(cluster, knows_all);
    cluster.run_for(SETTLE);
    healed
}

fn knows_all(cluster: &TestCluster) -> bool {
    let running = cluster.running().count();
    cluster.machines().iter().all(|(_, node)| node.members().len() == running)
}

/// Runs until the condition holds, and returns how long that took.
fn wait(cluster: &mut TestCluster, condition: impl Fn(&TestCluster) -> bool) -> Option<Duration> {
    let start = cluster.now();
    while cluster.now().since(start) < TIMEOUT {
        if condition(cluster) {
            return Some(cluster.now().since(start));
        }
        cluster.run_for(POLL_INTERVAL);
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> Row {
        let time = |millis| Some(Duration::from_millis(millis));
        Row {
            cell: Cell { members: 64, loss: 5 },
            suspected: [time(1_700), time(5_400)],
            informed: [time(9_000), None],
            false_deaths: 0.25,
            bytes: 123.4,
            datagrams: 2.0,
            heal: time(12_050),
        }
    }

    #[test]
    fn a_row_can_be_parsed_again() {
        let row = row();
        assert_eq!(Row::parse(&row.to_string()), Ok((row.cell, row.words())));
    }

    #[test]
    fn a_line_with_a_missing_or_invalid_value_is_refused() {
        assert!(Row::parse("8 0 1 2 3 4 5 6 7").is_err());
        assert!(Row::parse("8 0 1 2 3 4 5 6 seven 8").is_err());
    }
}
