//! The simulator, with a toy machine and with real nodes.

mod attack;
mod channels;
mod cluster;
mod command_line;
mod exemptions;
mod exits;
mod hosts;
mod interrupts;
mod laws;
mod manual;
mod members;
mod network;
mod page;
mod pauses;
mod recovery;
mod releases;
mod replays;
mod scenarios;
mod spreading;
mod streams;
mod swarm;
mod threats;
mod toy;
mod traces;
mod verbs;

/// Multiplies the usual number of attempts by the environment variable `EFFORT`.
fn times(usual: u64) -> u64 {
    usual * std::env::var("EFFORT").map_or(1, |effort| effort.parse().expect("EFFORT is a number"))
}
mod name_conflicts;
mod paper;
