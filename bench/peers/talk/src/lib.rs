//! Shared code of the programs.
//!
//! `PROGRAM send BYTES RECEIVERS COUNT` sends messages, and `PROGRAM call BYTES AT_ONCE COUNT` calls. Each prints the
//! messages or calls per second, or the median time in µs of calls that were made one at a time, and the µs of CPU for
//! each. With `tls` as a further argument, `nats` and `tarpc` encrypt.

pub mod load;
#[cfg(feature = "tls")]
pub mod tls;

use std::time::Instant;

/// The workload that the command asks for.
pub struct Task {
    pub is_call: bool,
    pub bytes: usize,
    /// Number of receivers, or of calls at once.
    pub parallel: usize,
    pub count: usize,
    pub uses_tls: bool,
}

impl Task {
    /// # Panics
    ///
    /// If an argument is missing.
    #[must_use]
    pub fn from_args() -> Self {
        let arguments: Vec<String> = std::env::args().skip(1).collect();
        let number = |at: usize| arguments.get(at).and_then(|number| number.parse().ok());
        let is_call = arguments.first().is_some_and(|work| work == "call");
        let numbers = (number(1), number(2), number(3));
        let (Some(bytes), Some(parallel), Some(count)) = numbers else {
            panic!("send|call BYTES PARALLEL COUNT [tls]")
        };
        Self { is_call, bytes, parallel, count, uses_tls: arguments.get(4).is_some_and(|word| word == "tls") }
    }
}

/// Measures the time and CPU time of a run.
pub struct Meter {
    start: Instant,
    used: f64,
    /// The processes whose CPU time counts, by their names in `/proc`.
    processes: Vec<String>,
}

impl Meter {
    #[must_use]
    pub fn start() -> Self {
        Self::of(vec!["self".into()])
    }

    /// Also counts the CPU time of a server.
    #[must_use]
    pub fn start_with(server: &std::process::Child) -> Self {
        Self::of(vec!["self".into(), server.id().to_string()])
    }

    fn of(processes: Vec<String>) -> Self {
        Self { used: micros_of_cpu(&processes), start: Instant::now(), processes }
    }

    /// Prints the figures. `times` are those of each call in µs.
    pub fn print(self, task: &Task, mut times: Vec<f64>) {
        let speed = if task.is_call && task.parallel == 1 {
            times.sort_by(f64::total_cmp);
            times[times.len() / 2]
        } else {
            task.count as f64 / self.start.elapsed().as_secs_f64()
        };
        println!("{speed} {}", (micros_of_cpu(&self.processes) - self.used) / task.count as f64);
    }
}

/// Returns the CPU time of the threads of processes in µs. That of a process as a whole is in hundredths of a second,
/// which is more than many calls take.
fn micros_of_cpu(processes: &[String]) -> f64 {
    let threads =
        processes.iter().flat_map(|it| std::fs::read_dir(format!("/proc/{it}/task"))).flatten().flatten();
    let ran = threads.filter_map(|thread| std::fs::read_to_string(thread.path().join("schedstat")).ok());
    ran.filter_map(|ran| ran.split_whitespace().next()?.parse::<f64>().ok()).sum::<f64>() / 1e3
}
