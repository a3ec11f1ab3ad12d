//! Processes on the loopback interface are killed or stopped: the time until the last survivor prints that one has failed.

use std::process::Child;
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::Effort;
use crate::figures::{Table, digits, median};
use crate::programs::{Cluster, System};

/// Time between a join and the next failure, in which a cluster becomes idle.
const SETTLE: Duration = Duration::from_secs(4);

pub(crate) fn measure_exits(effort: Effort) -> Table {
    let mut table = Table::new(&["seconds until the last survivor knows", "kills", "median", "maximum"]);
    let systems = [
        ("swim, preset lan, HMAC-SHA256", System::Swim),
        ("Serf, profile lan, AES", System::Serf),
        ("Erlang, a connection between each pair", System::Erlang),
    ];
    for (name, system) in systems {
        push_times(&mut table, name, fail_in_turn(system, 16, effort.pick(3, 20), Child::kill));
    }
    table
}

pub(crate) fn measure_silence(effort: Effort) -> Table {
    let mut table = Table::new(&["seconds until the last survivor knows", "failures", "median", "maximum"]);
    let systems = [
        ("swim, tolerated_pause 5 s", System::TolerantSwim(5)),
        ("swim", System::Swim),
        ("Serf", System::Serf),
    ];
    for (name, system) in systems {
        for &size in effort.pick(&[8][..], &[8, 64]) {
            let times = fail_in_turn(system, size, effort.pick(1, 9), stop);
            push_times(&mut table, &format!("{size} processes: {name}"), times);
        }
    }
    table
}

fn push_times(table: &mut Table, name: &str, times: io::Result<Vec<f64>>) {
    match times {
        Ok(times) => {
            let longest = times.iter().copied().fold(0.0, f64::max);
            table.push([name.into(), times.len().to_string(), digits(median(times)), digits(longest)]);
        }
        Err(error) => table.push_missing(name, &error.to_string()),
    }
}

/// Lets one member after the other fail, and starts each again. Returns the times in seconds.
#[allow(clippy::disallowed_methods, reason = "the cluster runs in real time")]
fn fail_in_turn(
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

#[cfg(unix)]
fn stop(child: &mut Child) -> io::Result<()> {
    use rustix::process::{Pid, Signal, kill_process};

    Ok(kill_process(Pid::from_child(child), Signal::STOP)?)
}

#[cfg(not(unix))]
fn stop(_: &mut Child) -> io::Result<()> {
    Err(io::Error::other("this system cannot stop a process"))
}
