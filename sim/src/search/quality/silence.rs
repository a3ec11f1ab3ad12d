//! Hosts that fall silent: the time until all nodes know, and what a tolerated pause promises.

use std::time::Duration;

use swim_core::Config;

use super::{Effort, Row};
use crate::search::test_cluster::{Samples, TestCluster, at_most, dead, last_of};

const SECOND: Duration = Duration::from_secs(1);
pub(super) const PAUSE: Duration = Duration::from_secs(5);
/// A pause that it must tolerate.
const SHORTER: Duration = Duration::from_millis(4_900);
/// More than the longest suspicion in a cluster of a thousand members.
const TIMEOUT: Duration = Duration::from_secs(120);
/// At most one of this many hosts fails at a time, so that they hardly affect each other.
const AT_ONCE_ONE_IN: usize = 250;

pub(super) fn run(effort: Effort) -> Vec<Row> {
    let count = effort.pick(20, 200);
    let tolerant = Config::lan().with(|config| config.tolerated_pause = Some(PAUSE));
    let mut rows = Vec::new();
    for &nodes in effort.pick(&[8, 64][..], &[8, 64, 1_000]) {
        rows.push(Row::times(format!("n = {nodes}"), &silences(nodes, count, &Config::lan())));
    }
    for &nodes in effort.pick(&[8, 64][..], &[8, 64, 1_000, 4_000]) {
        let times = silences(nodes, count, &tolerant);
        let is_met = at_most(times.p50(), SECOND * 7) && at_most(times.p99(), SECOND * 8);
        rows.push(
            Row::times(format!("n = {nodes}, tolerated_pause 5 s"), &times).demand("p50 7 p99 8 s", is_met),
        );
    }
    let quick = Config::lan().with(|config| {
        config.tolerated_pause = Some(SECOND);
        config.probe_interval /= 5;
        config.probe_timeout /= 5;
        config.gossip_interval /= 5;
    });
    let nodes = effort.pick(64, 1_000);
    let times = silences(nodes, count, &quick);
    let what = format!("n = {nodes}, tolerated_pause 1 s, probes and gossip 5 times as often");
    rows.push(Row::times(what, &times).demand("p99 2 s", at_most(times.p99(), SECOND * 2)));
    for &nodes in effort.pick(&[8][..], &[8, 64, 1_000]) {
        let deaths = deaths_after_pauses(nodes, count, &tolerant);
        let what = format!("n = {nodes}, tolerated_pause 5 s: deaths, stopped or cut off for 4.9 s");
        rows.push(Row::new(what, count, deaths.to_string()).demand("0", deaths == 0));
    }
    rows
}

/// Unplugs hosts, and restarts them later. Returns the times until the last survivor knew.
fn silences(nodes: usize, count: usize, config: &Config) -> Samples {
    let mut cluster = TestCluster::quiet(5, nodes, config.clone());
    let mut times = Vec::new();
    while times.len() < count {
        let phase = cluster.rng.duration(&(Duration::ZERO..=config.probe_interval * 2));
        cluster.run_for(phase);
        let (start, victims) = (cluster.now(), cluster.some(nodes.div_ceil(AT_ONCE_ONE_IN)));
        let names: Vec<_> = victims.iter().map(|&node| cluster.name(node)).collect();
        victims.iter().for_each(|&node| drop(cluster.vanish(node)));
        cluster.whole(TIMEOUT);
        let survivors = cluster.running().count();
        times.extend(
            names
                .iter()
                .map(|name| last_of(survivors, cluster.times_of(start, |fact| dead(fact) == Some(name)))),
        );
        cluster.repair();
        for (&node, name) in victims.iter().zip(names) {
            cluster.restart(name, Some(node), None);
        }
        cluster.whole(TIMEOUT);
        cluster.run_for(config.probe_interval * 5);
    }
    times.into_iter().take(count).collect()
}

/// Stops members and cuts them off in turns. Returns the number of deaths that any node reports.
fn deaths_after_pauses(nodes: usize, count: usize, config: &Config) -> usize {
    let mut cluster = TestCluster::quiet(6, nodes, config.clone());
    let (start, at_once) = (cluster.now(), nodes.div_ceil(100));
    for round in 0..count / at_once {
        let victims = cluster.some(at_once);
        for &node in &victims {
            if round % 2 == 0 {
                cluster.pause(node);
            } else {
                cluster.network.isolate(node);
            }
        }
        cluster.run_for(SHORTER);
        victims.iter().for_each(|&node| cluster.resume(node));
        cluster.repair();
        // In a small cluster the next turn of a member comes soon, and nodes doubt its suspicion for ten pauses.
        let rest = if nodes <= 8 { PAUSE * 11 } else { PAUSE * 2 };
        let rest = cluster.rng.duration(&(rest..=rest + SECOND * 2));
        cluster.run_for(rest);
    }
    cluster.deaths_since(start).count()
}
