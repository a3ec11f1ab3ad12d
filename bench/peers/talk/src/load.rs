//! A job queue with steady arrivals: `PROGRAM load WORKERS BROKEN TIMEOUT INTERVAL MICROS…`, with times in µs.
//!
//! The first `BROKEN` workers refuse each job at once. The others skip a job whose deadline has passed, and stop one at its
//! deadline. The output has a letter for each job: `d` if it was done in time, `r` if it was refused, and otherwise `-`.

use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

pub struct Load {
    pub workers: u64,
    broken: u64,
    timeout: Duration,
    interval: Duration,
    jobs: Vec<(Duration, AtomicU8)>,
    start: OnceLock<Instant>,
}

impl Load {
    /// Returns `None` if the command asks for other work.
    ///
    /// # Panics
    ///
    /// If an argument is missing or no number.
    #[must_use]
    pub fn from_args() -> Option<Arc<Self>> {
        std::env::args().nth(1).filter(|work| work == "load")?;
        let numbers: Vec<u64> = std::env::args().skip(2).map(|text| text.parse().expect("a number")).collect();
        Some(Arc::new(Self {
            workers: numbers[0],
            broken: numbers[1],
            timeout: Duration::from_micros(numbers[2]),
            interval: Duration::from_micros(numbers[3]),
            jobs: numbers[4..].iter().map(|&micros| (Duration::from_micros(micros), AtomicU8::new(b'-'))).collect(),
            start: OnceLock::new(),
        }))
    }

    #[must_use]
    pub fn count(&self) -> usize {
        self.jobs.len()
    }

    /// Returns the time at which a job arrives. The first call starts the clock.
    pub fn arrival(&self, job: usize) -> Instant {
        *self.start.get_or_init(Instant::now) + self.interval.mul_f64(job as f64)
    }

    /// Runs a job, and records its outcome. The way back to the submitter does not count, which favours this program.
    pub fn work(&self, worker: u64, job: usize) {
        let (length, outcome) = &self.jobs[job];
        let deadline = self.arrival(job) + self.timeout;
        if worker < self.broken {
            return outcome.store(b'r', Ordering::Relaxed);
        }
        thread::sleep(deadline.saturating_duration_since(Instant::now()).min(*length));
        if Instant::now() < deadline {
            outcome.store(b'd', Ordering::Relaxed);
        }
    }

    /// Returns the time by which all jobs have ended.
    pub fn end(&self) -> Instant {
        self.arrival(self.count()) + self.timeout
    }

    pub fn print(&self) {
        let letters = self.jobs.iter().map(|(_, outcome)| char::from(outcome.load(Ordering::Relaxed)));
        println!("{}", letters.collect::<String>());
    }
}
