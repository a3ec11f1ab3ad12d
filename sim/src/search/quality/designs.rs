//! Alternative values of settings: their benefit and their cost.

use std::time::Duration;

use swim_core::Config;

use super::false_positives::Counts;
use super::gossip::{missed_percent, set_registers};
use super::papers::{Slowness, slow_members};
use super::{Effort, Row, detection};
use crate::search::test_cluster::{Samples, Streams, TestCluster, figure};

pub(super) fn run(effort: Effort) -> Vec<Row> {
    let fanout = |config: &mut Config, value| config.gossip_fanout = value;
    let retransmit = |config: &mut Config, value| config.retransmit_multiplier = value;
    let suspicion = |config: &mut Config, value| config.suspicion_multiplier = value;
    let suspicion_max = |config: &mut Config, value| config.suspicion_max_multiplier = value;
    let heal = |config: &mut Config, value: u8| config.heal_interval = Duration::from_secs(value.into());
    let rows = [
        compare("gossip_fanout #", &[2, 3, 4], fanout, |name, config| {
            dissemination(name, 0.0, config, effort)
        }),
        compare("retransmit_multiplier #", &[2, 4, 6], retransmit, |name, config| {
            dissemination(name, 0.3, config, effort)
        }),
        compare("retransmit_multiplier #", &[3, 4], retransmit, |name, config| misses(name, config, effort)),
        compare("suspicion_multiplier #", &[2, 3, 4, 5], suspicion, |name, config| {
            suspicion_time(name, config, effort)
        }),
        compare("suspicion_multiplier #", &[2, 4], suspicion, |name, config| {
            single_suspicion(name, config, effort)
        }),
        compare("suspicion_max_multiplier #", &[1, 3, 6], suspicion_max, |name, config| {
            single_suspicion(name, config, effort)
        }),
        compare("heal_interval # s", &[5, 10, 20], heal, |name, config| healing(name, config, effort)),
    ];
    rows.concat()
}

/// Measures with each value of a setting.
fn compare(
    name: &str,
    values: &[u8],
    set: fn(&mut Config, u8),
    measure: impl Fn(&str, &Config) -> Row,
) -> Vec<Row> {
    let row = |value: &u8| {
        let mut config = Config::lan();
        set(&mut config, *value);
        measure(&name.replace('#', &value.to_string()), &config)
    };
    values.iter().map(row).collect()
}

/// Speed and traffic of gossip.
fn dissemination(name: &str, loss: f64, config: &Config, effort: Effort) -> Row {
    let (times, packets) = set_registers(64, loss, effort.pick(10, 200), config.clone());
    let ours = format!("{}, {packets:.0} packets", times.summary_in_ms());
    Row::new(format!("{name}: a register, n = 64, {:.0} % loss", loss * 100.0), times.len(), ours)
}

/// Updates that gossip alone does not deliver.
fn misses(name: &str, config: &Config, effort: Effort) -> Row {
    let changes = effort.pick(100, 2_000);
    let limit = config.retransmit_limit(16);
    let percent = missed_percent(16, 0.3, changes, config.clone());
    let ours = format!("{percent:.2} % miss a member, sent {limit} times");
    Row::new(format!("{name}: gossip alone, n = 16, 30 % loss"), changes, ours)
}

/// False deaths, and the time to detect a real crash.
fn suspicion_time(name: &str, config: &Config, effort: Effort) -> Row {
    let (nodes, seeds) = effort.pick((64, 1), (128, 2));
    let deaths: usize =
        (1..=seeds).map(|seed| Counts::of(seed, nodes, 0.3, Streams::Cut, config.clone()).false_deaths).sum();
    let crashes = detection::crashes(64, 1, effort.pick(10, 100), Streams::Alive, config);
    let died: Samples = crashes.iter().map(|crash| crash.died).collect();
    let ours = format!("{deaths} falsely dead, a crash after {} s", figure(died.p50()));
    Row::new(format!("{name}: 30 % loss, n = {nodes}; crash, n = 64"), died.len(), ours)
}

/// False deaths with slow members, whose suspicions no other member confirms, and the time to detect a real crash.
fn single_suspicion(name: &str, config: &Config, effort: Effort) -> Row {
    let seeds = effort.pick(1, 5);
    let pause = Duration::from_millis(16_384);
    let runs: Vec<_> =
        (1..=seeds).map(|seed| slow_members(seed, Slowness::Held, 16, pause, config.clone())).collect();
    let deaths: usize = runs.iter().map(|run| run.false_deaths).sum();
    let died: Samples = runs.iter().flat_map(|run| run.died.iter().copied()).collect();
    let ours = format!("{deaths} falsely dead, a crash after {} s", figure(died.p50()));
    Row::new(format!("{name}: 16 of 128 held for 16 s"), died.len(), ours)
}

fn healing(name: &str, config: &Config, effort: Effort) -> Row {
    let seeds = effort.pick(2, 20);
    let minute = Duration::from_secs(60);
    let times: Samples = (1..=seeds)
        .map(|seed| TestCluster::quiet(seed, 64, config.clone()).heal_halves(minute).time)
        .collect();
    Row::times(format!("{name}: split for 1 min, n = 64"), &times)
}
