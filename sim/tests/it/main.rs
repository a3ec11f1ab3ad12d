//! The simulator, with a toy machine and with real nodes.

mod attack;
mod channels;
mod cluster;
mod command_line;
mod contact;
mod exemptions;
mod exits;
mod first_key;
mod hosts;
mod interrupts;
mod laws;
mod manual;
mod members;
mod name_conflicts;
mod network;
mod page;
mod paper;
mod pauses;
mod recovery;
mod replays;
mod routine;
mod samples;
mod scenarios;
mod spreading;
mod streams;
mod swarm;
mod threats;
mod tombstones;
mod toy;
mod traces;
mod verbs;

/// Returns the seeds of a search that has so many at the full depth.
fn seeds(full: u64) -> std::ops::Range<u64> {
    depth::seeds([1, full, 3 * full, 50 * full])
}

/// Returns the number of attempts of an attack that has so many at the full depth.
fn times(full: u64) -> u64 {
    depth::pick([full / 10, full, 3 * full, 50 * full])
}
