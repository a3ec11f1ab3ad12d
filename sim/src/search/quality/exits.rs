//! Exits: the time until all nodes know that a process has ended, and false deaths under faults that resemble one.

use std::time::Duration;

use swim_core::Suite;

use super::{Row, Trial};
use crate::Nodes;
use crate::engine::fault::{Firewall, Paths};
use crate::search::test_cluster::{Samples, TestCluster, at_most, dead, last_of};

const SECOND: Duration = Duration::from_secs(1);
/// More than the longest suspicion in a cluster of a thousand members.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(super) fn run(trial: Trial) -> Vec<Row> {
    let (large, runs) = trial.pick((64, 20), (1_000, 100));
    let mut rows = Vec::new();
    for (nodes, series) in [(16, &[(1, 0)][..]), (large, &[(1, 0), (10, 0), (1, 10)])] {
        let mut cluster = boot(nodes, trial);
        for &(at_once, loss) in series {
            let times: Samples = (0..runs).map(|_| exit(&mut cluster, at_once, loss)).collect();
            let bound = Duration::from_millis(if loss == 0 { 300 } else { 1_500 });
            let row = Row::times(format!("n = {nodes}, {at_once} at once, {loss} % loss"), &times);
            rows.push(
                row.demand(format!("p99 <= {:.1} s", bound.as_secs_f64()), at_most(times.p99(), bound)),
            );
        }
    }
    // Most of them end with all their watchers, and take a suspicion.
    let mut cluster = boot(20, trial);
    let times: Samples = (0..runs).map(|_| exit(&mut cluster, 17, 0)).collect();
    let row = Row::times("n = 20, 17 at once, 0 % loss", &times);
    rows.push(row.demand("p50 <= 7 s", at_most(times.p50(), SECOND * 7)));
    rows.push(after_a_long_quiet(trial));
    let deaths = false_deaths(runs, trial);
    let what = "false deaths, n = 16: resets, a firewall that rejects, a 1 s pause";
    rows.push(Row::new(what, runs, deaths.to_string()).demand("0", deaths == 0));
    rows
}

/// Kills a process behind firewalls that forget idle connections.
fn after_a_long_quiet(trial: Trial) -> Row {
    let (hours, what) = trial.pick((3, "3 hours"), (14 * 24, "2 weeks"));
    let quiet = SECOND * 3_600 * hours;
    let mut cluster = boot(3, trial);
    cluster.network.set_idle_timeout(Some(SECOND * 60));
    cluster.run_for(quiet);
    let time: Samples = [exit(&mut cluster, 1, 0)].into_iter().collect();
    let row = Row::times(format!("n = 3, after {what} behind firewalls that forget after 1 min"), &time);
    row.demand("<= 0.1 s", at_most(time.max(), SECOND / 10))
}

/// Returns a quiet cluster with a key, whose nodes watch each other.
fn boot(count: usize, trial: Trial) -> TestCluster {
    let mut nodes = Nodes::new(3).config(trial.config()).sealed(Suite::HmacSha256).watching();
    nodes.population.seeds.truncate(1);
    nodes.keep_events(false);
    let mut cluster = TestCluster::of(nodes, 3);
    cluster.start_all(count);
    cluster.whole(TIMEOUT).expect("a cluster boots");
    cluster.run_for(SECOND * 20);
    cluster.keep_events(true);
    cluster
}

/// Kills some processes, and restarts them later. Returns the time until the last survivor knew of the last one.
fn exit(cluster: &mut TestCluster, count: usize, loss_percent: u32) -> Option<Duration> {
    let phase = cluster.rng.duration(&(Duration::ZERO..=SECOND));
    cluster.lose(f64::from(loss_percent) / 100.0);
    cluster.run_for(phase);
    let (start, nodes) = (cluster.now(), cluster.some(count));
    let names: Vec<_> = nodes.iter().map(|&node| cluster.name(node)).collect();
    for &node in &nodes {
        cluster.crash(node);
    }
    cluster.whole(TIMEOUT);
    let deaths = cluster.times_of(start, |fact| dead(fact).is_some_and(|name| names.contains(name)));
    let time = last_of(cluster.running().count() * count, deaths);
    cluster.lose(0.0);
    for (&node, name) in nodes.iter().zip(names) {
        cluster.restart(name, Some(node), None);
    }
    cluster.whole(TIMEOUT);
    cluster.run_for(SECOND * 5);
    time
}

/// Lets a member show what a firewall can cause of an exit: its streams end, it refuses new ones, and it is silent.
fn false_deaths(runs: usize, trial: Trial) -> usize {
    let mut cluster = boot(16, trial);
    let start = cluster.now();
    for _ in 0..runs {
        let node = cluster.any();
        cluster.network.add_rule(Firewall::rejecting(Paths::all()));
        cluster.reset_streams(node);
        cluster.pause(node);
        cluster.run_for(SECOND);
        cluster.resume(node);
        cluster.repair();
        cluster.run_for(SECOND * 20);
    }
    cluster.deaths_since(start).count()
}
