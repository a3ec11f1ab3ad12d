//! `kill -9` of one of sixteen processes on the loopback interface: the time until the last survivor prints that it has
//! failed. `silence` stops them instead.

use std::process::Child;
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::Effort;
use crate::figures::{Table, digits, median};
use crate::programs::{Cluster, System};

const MEMBERS: u8 = 16;
/// Time between a join and the next kill, in which a cluster becomes idle.
const SETTLE: Duration = Duration::from_secs(4);

pub(crate) fn measure(effort: Effort) -> Table {
    let mut table = Table::new(&["seconds until the last survivor knows", "kills", "median", "maximum"]);
    let systems = [
        ("swim, preset lan, HMAC-SHA256", System::Swim),
        ("Serf, profile lan, AES", System::Serf),
        ("Erlang, a connection between each pair", System::Erlang),
    ];
    for (name, system) in systems {
        match fail_in_turn(system, MEMBERS, effort.pick(3, 20), Child::kill) {
            Ok(times) => {
                let (kills, longest) = (times.len(), times.iter().copied().fold(0.0, f64::max));
                table.push([name.into(), kills.to_string(), digits(median(times)), digits(longest)]);
            }
            Err(error) => table.push_missing(name, &error.to_string()),
        }
    }
    table
}

/// Lets one member after the other fail, and starts each again. Returns the times in seconds.
#[allow(clippy::disallowed_methods, reason = "the cluster runs in real time")]
pub(crate) fn fail_in_turn(
    system: System,
    members: u8,
    failures: u8,
    fail: fn(&mut Child) -> io::Result<()>,
) -> io::Result<Vec<f64>> {
    let mut cluster = Cluster::new(system, members)?;
    for member in 0..members {
        cluster.start(member)?;
    }
    let mut times = Vec::new();
    // All join through the first member, so that one stays.
    for victim in (1..members).cycle().take(failures.into()) {
        thread::sleep(SETTLE);
        let failed = Instant::now();
        let mut process = cluster.remove(victim)?;
        fail(&mut process.0)?;
        let known = cluster.wait_for("EventMemberFailed", victim)?;
        times.push(known.duration_since(failed).as_secs_f64());
        drop(process);
        cluster.start(victim)?;
    }
    Ok(times)
}
