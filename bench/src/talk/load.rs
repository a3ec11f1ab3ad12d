//! A job queue on a bad day: jobs arrive steadily, faster than the workers finish them, or one worker refuses all.

use std::io;
use std::time::Duration;

use sim::{Rng, Seed};

use super::jobs::WORKERS;
use super::swim;
use crate::Effort;
use crate::figures::{Table, median};
use crate::programs::output_of;

pub(super) const TIMEOUT: Duration = Duration::from_millis(400);
/// Time for the queue to reach the deadlines at the lowest overload. Earlier jobs do not count.
const WARM_UP: Duration = Duration::from_millis(2_500);

pub(super) struct Load {
    /// Number of workers that refuse each job at once.
    pub(super) broken: usize,
    /// Time between two arrivals.
    pub(super) interval: Duration,
    pub(super) jobs: Vec<Duration>,
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum JobEnd {
    InTime,
    Refused,
    Late,
}

type Run = fn(&Load) -> io::Result<Vec<JobEnd>>;

const QUEUES: [(&str, Run); 3] = [
    ("NATS queue group", |load| run_peer("nats", load)),
    ("ZeroMQ, load balancing", |load| run_peer("zeromq", load)),
    ("swim, AES-256-GCM", swim::run_load),
];

/// The offered work in capacities, the number of broken workers, and the heading.
const DAYS: [(f64, usize, &str); 3] = [
    (1.2, 0, "1.2 times the capacity: share of it that ends in time"),
    (3.0, 0, "3 times the capacity: share of it that ends in time"),
    (0.5, 1, "one broken worker of eight: share of the jobs that it gets"),
];

pub(super) fn add_rows(table: &mut Table, effort: Effort) {
    let time = WARM_UP + Duration::from_millis(effort.pick(1_000, 4_000));
    for (offered, broken, heading) in DAYS {
        let mut runs = [const { Vec::new() }; QUEUES.len()];
        for seed in 1..=effort.seeds {
            let load = Load::draw(seed, time, offered, broken);
            for (runs, (_, run)) in runs.iter_mut().zip(QUEUES) {
                runs.push(run(&load).map(|ends| load.share(&ends)));
            }
        }
        table.push([heading.into(), String::new(), String::new()]);
        for (runs, (name, _)) in runs.iter().zip(QUEUES) {
            table.push_runs(&format!("  {name}"), runs, |shares| {
                let percents: Vec<f64> = shares.iter().map(|share| *share * 100.0).collect();
                let worse = if broken == 0 { f64::min } else { f64::max };
                let worst = percents.iter().copied().reduce(worse).unwrap_or_default();
                [median(percents), worst].map(|percent| format!("{percent:.1} %"))
            });
        }
    }
}

impl Load {
    fn draw(seed: u64, time: Duration, offered: f64, broken: usize) -> Self {
        let (mut rng, mut jobs) = (Rng::new(Seed::from(seed)), Vec::new());
        let mut work = time.mul_f64(offered * WORKERS as f64);
        while !work.is_zero() {
            let job = Duration::from_micros(rng.scaled(10_000..=100_000));
            work = work.saturating_sub(job);
            jobs.push(job);
        }
        Self { broken, interval: time.div_f64(jobs.len() as f64), jobs }
    }

    /// Returns the share of the jobs that were refused, or without a broken worker that of the capacity which was useful.
    fn share(&self, ends: &[JobEnd]) -> f64 {
        if self.broken > 0 {
            return ends.iter().filter(|&&end| end == JobEnd::Refused).count() as f64 / ends.len() as f64;
        }
        // The last jobs have no later ones to compete with.
        let steady = WARM_UP..self.arrival(ends.len()) - TIMEOUT;
        let counts = |job: &usize| steady.contains(&self.arrival(*job)) && ends[*job] == JobEnd::InTime;
        let useful: Duration = (0..ends.len()).filter(counts).map(|job| self.jobs[job]).sum();
        useful.div_duration_f64(steady.end - steady.start) / WORKERS as f64
    }

    /// Returns the time from the start until a job arrives.
    pub(super) fn arrival(&self, job: usize) -> Duration {
        self.interval.mul_f64(job as f64)
    }
}

/// Measures another system with its program in `bench/peers/talk`.
fn run_peer(name: &str, load: &Load) -> io::Result<Vec<JobEnd>> {
    let times = [TIMEOUT, load.interval].into_iter().chain(load.jobs.iter().copied());
    let counts = [WORKERS, load.broken].map(|count| count.to_string());
    let letters =
        output_of(name, "load", counts.into_iter().chain(times.map(|time| time.as_micros().to_string())))?;
    if letters.trim().len() != load.jobs.len() {
        return Err(io::Error::other(format!("{name}: the program did not print a letter for each job")));
    }
    let end = |letter| match letter {
        'd' => JobEnd::InTime,
        'r' => JobEnd::Refused,
        _ => JobEnd::Late,
    };
    Ok(letters.trim().chars().map(end).collect())
}
