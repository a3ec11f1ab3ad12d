//! Clusters whose members run programs.

mod calls;
mod discards;
mod ending;
mod fs;
mod handlers;
mod handles;
mod host;
mod joins;
mod long_messages;
mod metrics;
mod net;
mod programs;
mod receivers;
mod schemas;
mod starts;
mod stores;
mod success;

use std::time::Duration;

use adapter_sim::Cluster;

const SECOND: Duration = secs(1);

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// Returns a value for programs to write and their test to read. It is leaked, so that all closures can capture it.
fn kept<T: Default>() -> &'static T {
    Box::leak(Box::default())
}

fn for_each_seed(test: impl Fn(Cluster)) {
    for seed in depth::cases(0..3) {
        println!("seed {seed}");
        test(Cluster::new(seed));
    }
}

fn set_seeds(cluster: &mut Cluster, names: &[&str]) {
    cluster.seeds = Some(names.iter().map(|&name| name.into()).collect());
}
