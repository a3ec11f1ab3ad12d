//! Nodes of every adapter on eight hosts of a real kernel: network namespaces on a link that delays, duplicates and
//! corrupts packets, with nftables for loss and partitions. The results are in `tests/kernel.txt`.
//!
//! This needs root, `ip`, `nft` and the full depth; otherwise the trials are reported as ignored.
//!
//! ```text
//! cargo test --profile search -p tests --test kernel                      # all, in two minutes
//! cargo test --profile search -p tests --test kernel std::link_flapping   # some
//! ```
//!
//! `TEST_SEED` repeats the run of a printed seed. `TEST_DEPTH=weekly` adds half an hour of a changing network.
//!
//! Every wait ends at the protocol's worst case, and medians have tighter bounds (`results`).

#![forbid(unsafe_code)]

#[cfg(target_os = "linux")]
#[path = "."]
mod linux {
    #[path = "../../support/adapter.rs"]
    pub(crate) mod adapter;
    pub(crate) mod addresses;
    pub(crate) mod churn;
    pub(crate) mod cluster;
    pub(crate) mod link;
    pub(crate) mod messages;
    pub(crate) mod moving;
    pub(crate) mod node;
    pub(crate) mod operators;
    pub(crate) mod process;
    pub(crate) mod results;
    pub(crate) mod rig;
    pub(crate) mod rig_checks;
    pub(crate) mod scenarios;
    pub(crate) mod talker;
    pub(crate) mod trials;
}

#[cfg(target_os = "linux")]
#[allow(
    clippy::wildcard_imports,
    reason = "the modules belong to the root, and share only their condition"
)]
use linux::*;

#[cfg(target_os = "linux")]
fn main() -> std::process::ExitCode {
    trials::main()
}

#[cfg(not(target_os = "linux"))]
fn main() {
    let trial = tests::trial("kernel", || tests::cannot_run("only Linux has network namespaces"));
    tests::run(vec![trial]).exit();
}
