//! The time until all processes of a cluster know of a tag, a join and a leave, when it is quiet and under routine writes.

use std::time::{Duration, Instant};
use std::{io, thread};

use sim::{Rng, Seed};

use crate::Effort;
use crate::figures::{Table, digits, median};
use crate::programs::{Cluster, System};

const SYSTEMS: [(&str, System); 4] =
    [("swim", System::Swim), ("kinship", System::Kinship), ("foca", System::Foca), ("Serf", System::Serf)];
const BUSY_SYSTEMS: [(&str, System); 4] = [
    ("swim", System::Swim),
    ("kinship", System::Kinship),
    ("Serf", System::Serf),
    ("chitchat", System::Chitchat),
];
const BUSY_MEMBERS: u8 = 16;
/// Time between two routine writes of a member.
const WRITE_INTERVAL: Duration = Duration::from_secs(1);
const HEAD: &str = "ms until all know: median, maximum";
/// Minimum time between two changes of one cluster, in which the gossip about the first one ends.
const SETTLE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, PartialEq)]
enum News {
    Join,
    Tag,
    Leave,
}

/// In the order in which a new member makes them.
const NEWS: [(&str, News); 3] = [("a join", News::Join), ("a tag", News::Tag), ("a leave", News::Leave)];

/// For each kind of news, the times of one system in milliseconds.
type Times = [Vec<f64>; NEWS.len()];
/// A cluster with its times so far, or the error that has ended it.
type Run = io::Result<(Cluster, Times)>;

pub(crate) fn measure(effort: Effort) -> Table {
    let head = [HEAD].into_iter().chain(NEWS.map(|(name, _)| name));
    let mut table = Table::new(&head.collect::<Vec<_>>());
    for &size in effort.pick(&[12][..], &[4, 12, 48]) {
        let runs = start_all(SYSTEMS.map(|(_, system)| system), size);
        let times = in_turns(runs, size, effort.pick(2, 9), |newcomer| newcomer % size);
        for ((name, _), times) in SYSTEMS.into_iter().zip(times) {
            let what = format!("{size} members: {name}");
            match times {
                Ok(times) => table.push([what].into_iter().chain(times.map(cell))),
                Err(error) => table.push_missing(&what, &error.to_string()),
            }
        }
    }
    table
}

/// Measures the same news while each member rewrites a tag.
#[allow(clippy::disallowed_methods, reason = "the clusters run in real time")]
pub(crate) fn measure_busy(effort: Effort) -> Table {
    let mut runs = start_all(BUSY_SYSTEMS.map(|(_, system)| system), BUSY_MEMBERS);
    thread::sleep(SETTLE);
    for run in &mut runs {
        let Ok((cluster, _)) = run else { continue };
        let start = Instant::now();
        let written = (0..BUSY_MEMBERS).try_for_each(|member| {
            let offset = WRITE_INTERVAL * member.into() / BUSY_MEMBERS.into();
            cluster.keep_writing(member, start + offset, WRITE_INTERVAL)
        });
        if let Err(error) = written {
            *run = Err(error);
        }
    }
    thread::sleep(SETTLE * 2);
    let mut loads = Vec::new();
    for run in &runs {
        let load = run.as_ref().ok().and_then(|(cluster, _)| measure_load(cluster).ok());
        loads.push(load.map_or_else(|| ["–".into(), "–".into()], |load| load.map(digits)));
    }
    // The news is of a member without routine writes, because Serf's log does not say which tag has changed.
    let times = in_turns(runs, BUSY_MEMBERS, effort.pick(2, 9), |newcomer| newcomer);

    let head =
        [&[HEAD][..], &NEWS.map(|(name, _)| name), &["values a second", "µs of CPU a second"]].concat();
    let mut table = Table::new(&head);
    for (((name, _), times), load) in BUSY_SYSTEMS.into_iter().zip(times).zip(loads) {
        match times {
            Ok(times) => table.push([name.into()].into_iter().chain(times.map(cell)).chain(load)),
            Err(error) => table.push_missing(name, &error.to_string()),
        }
    }
    table
}

/// Returns the values that a member learns in a second, which shows that the writes happen, and its CPU time in µs.
#[allow(clippy::disallowed_methods, reason = "the cluster runs in real time")]
fn measure_load(cluster: &Cluster) -> io::Result<[f64; 2]> {
    cluster.take_updates();
    let start = Instant::now();
    let cpu_at_start = cluster.cpu_time()?;
    thread::sleep(SETTLE * 2);
    let cpu = cluster.cpu_time()?.saturating_sub(cpu_at_start);
    let member_seconds = start.elapsed().as_secs_f64() * f64::from(BUSY_MEMBERS);
    Ok([cluster.take_updates() as f64, cpu.as_secs_f64() * 1e6].map(|sum| sum / member_seconds))
}

/// Formats the median and the maximum.
fn cell(times: Vec<f64>) -> String {
    let Some(longest) = times.iter().copied().reduce(f64::max) else { return "–".into() };
    format!("{}, {}", digits(median(times)), digits(longest))
}

/// Starts a cluster of processes for each system.
fn start_all(systems: [System; 4], size: u8) -> Vec<Run> {
    let start = |system| {
        let mut cluster = Cluster::new(system, size)?;
        (0..size).try_for_each(|member| cluster.start(member).map(drop))?;
        Ok((cluster, Times::default()))
    };
    thread::scope(|scope| {
        let starting = systems.map(|system| scope.spawn(move || start(system)));
        starting.into_iter().map(|thread| thread.join().expect("no panic")).collect()
    })
}

/// Makes news in the clusters. They take turns, so that all meet the same load of the machine. `writer` chooses the member
/// that sets a tag, given the one that has just joined.
#[allow(clippy::disallowed_methods, reason = "the clusters run in real time")]
fn in_turns(mut runs: Vec<Run>, size: u8, trials: u8, writer: impl Fn(u8) -> u8) -> Vec<io::Result<Times>> {
    let mut rng = Rng::new(Seed::from(1));
    for member in size..size + trials {
        for (kind, (_, news)) in NEWS.into_iter().enumerate() {
            thread::sleep(SETTLE);
            // The writer stands for an established member, which has seen enough writes to know the routine ones.
            if news == News::Tag && writer(member) == member {
                thread::sleep(SETTLE);
            }
            for run in &mut runs {
                let Ok((cluster, times)) = run else { continue };
                // So that a change does not keep its place between the rounds of gossip.
                thread::sleep(rng.duration(&(Duration::ZERO..=Duration::from_millis(200))));
                // An earlier line about the same member must not count.
                cluster.take_updates();
                let begin = Instant::now();
                let known = match news {
                    News::Join => cluster.start(member),
                    News::Tag if cluster.system == System::Foca => continue,
                    News::Tag => cluster.tag(writer(member), member),
                    // chitchat has no leave.
                    News::Leave if cluster.system == System::Chitchat => {
                        drop(cluster.remove(member));
                        continue;
                    }
                    News::Leave => cluster.leave(member),
                };
                match known {
                    Ok(known) => times[kind].push(known.duration_since(begin).as_secs_f64() * 1e3),
                    Err(error) => *run = Err(error),
                }
            }
        }
    }
    runs.into_iter().map(|run| run.map(|(_, times)| times)).collect()
}
