//! A job queue: one member submits all jobs at once, and each worker sleeps for one job at a time.

use std::io;
use std::time::Duration;

use sim::{Rng, Seed};

use super::{load, swim};
use crate::Effort;
use crate::figures::{Table, median_of};
use crate::programs::output_of;

pub(super) const WORKERS: usize = 8;

/// Runs the jobs, and returns the time until the submitter has all results.
type Run = fn(&[Duration]) -> io::Result<Duration>;

const QUEUES: [(&str, Run); 4] = [
    ("first in, first out, computed", in_order),
    ("NATS queue group", |jobs| run_peer("nats", jobs)),
    ("ZeroMQ, load balancing", |jobs| run_peer("zeromq", jobs)),
    ("swim, AES-256-GCM", swim::run_jobs),
];

pub(crate) fn measure(effort: Effort) -> Table {
    let mut runs = [const { Vec::new() }; QUEUES.len()];
    for seed in 1..=effort.seeds {
        let mut rng = Rng::new(Seed::from(seed));
        let mut draw = || Duration::from_micros(rng.scaled(1_000..=effort.pick(100_000, 1_000_000)));
        let jobs: Vec<Duration> = (0..effort.pick(100, 400)).map(|_| draw()).collect();
        let ideal = jobs.iter().sum::<Duration>().as_secs_f64() / WORKERS as f64;
        for (runs, (_, run)) in runs.iter_mut().zip(QUEUES) {
            runs.push(run(&jobs).map(|time| time.as_secs_f64() / ideal));
        }
    }
    let mut table = Table::new(&["time until all are done, beside the ideal", "median", "worst"]);
    for (runs, (name, _)) in runs.iter().zip(QUEUES) {
        table.push_runs(name, runs, |ratios| {
            let worst = ratios.iter().map(|ratio| **ratio).fold(0.0, f64::max);
            [median_of(ratios, |ratio| **ratio), worst].map(|ratio| format!("{ratio:.3} ×"))
        });
    }
    load::add_rows(&mut table, effort);
    table
}

/// Computes the time of a queue without any delay, which cannot know how long its jobs take.
#[allow(clippy::unnecessary_wraps, reason = "it is a `Run`")]
fn in_order(jobs: &[Duration]) -> io::Result<Duration> {
    let mut ends = [Duration::ZERO; WORKERS];
    for &job in jobs {
        ends.sort_unstable();
        ends[0] += job;
    }
    Ok(ends.into_iter().max().unwrap_or_default())
}

/// Measures another system with its program in `bench/peers/talk`.
fn run_peer(name: &str, jobs: &[Duration]) -> io::Result<Duration> {
    let numbers = [WORKERS.to_string()].into_iter().chain(jobs.iter().map(|job| job.as_micros().to_string()));
    let micros = output_of(name, "jobs", numbers)?.trim().parse();
    micros
        .map(Duration::from_micros)
        .map_err(|_| io::Error::other(format!("{name}: the program did not print a number")))
}
