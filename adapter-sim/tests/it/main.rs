//! Clusters whose members run programs.

mod calls;
mod discards;
mod ending;
mod fs;
mod handlers;
mod handles;
mod host;
mod joins;
mod net;
mod programs;
mod schemas;
mod starts;
mod stores;
mod written_for_0_5;
mod written_for_0_6;

use std::time::Duration;

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// Returns a value for programs to write and their test to read. It is leaked, so that all closures can capture it.
fn kept<T: Default>() -> &'static T {
    Box::leak(Box::default())
}
