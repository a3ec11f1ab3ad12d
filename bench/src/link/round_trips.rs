//! Counts the round trips of each scenario, on a real network and in the simulator.
//!
//! A scenario runs on a short and on a long link. The difference of its times, divided by that of the round trips, is the
//! count. So processor time and fixed timers cancel out.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use adapter_sim::{Cluster, Kernel, Link};
use adapter_tokio::Config;
use adapter_tokio::talk::TalkConfig;

use super::program::{self, FAR, NEAR, SCENARIOS, SETTLING_TIME};
use super::{FarHost, FarMembers, Outcome, TIMEOUT};
use crate::figures::{Table, median};

const RUNS: u64 = 5;
/// The counts must differ by less than this.
const TOLERANCE: f64 = 0.5;

/// Shortest times on one link, in seconds. An exit takes a further probe timeout in one run of five, also in the simulator, so
/// medians would differ by chance.
struct Times {
    round_trip: f64,
    scenarios: Vec<f64>,
}

impl Times {
    fn of_runs(round_trip: f64, runs: &[Vec<f64>]) -> Self {
        let shortest = |scenario: usize| runs.iter().map(|run| run[scenario]).fold(f64::INFINITY, f64::min);
        Self { round_trip, scenarios: (0..SCENARIOS.len()).map(shortest).collect() }
    }

    fn round_trips_beyond(&self, short: &Self, scenario: usize) -> f64 {
        (self.scenarios[scenario] - short.scenarios[scenario]) / (self.round_trip - short.round_trip)
    }
}

/// Prints the counts, and fails if the simulator differs from the real network.
pub(crate) fn compare(short: &FarHost, long: &FarHost) -> Outcome<()> {
    let real = [measure(short)?, measure(long)?];
    let simulated = [simulate(real[0].round_trip)?, simulate(real[1].round_trip)?];
    let [short, long] = real.each_ref().map(|times| format!("ms at {:.0} ms", times.round_trip * 1e3));
    let mut table = Table::new(&["real / simulated", &short, &long, "round trips"]);
    let mut differing = Vec::new();
    for (at, name) in SCENARIOS.into_iter().enumerate() {
        let millis = |link: usize| {
            format!("{:.1} / {:.1}", real[link].scenarios[at] * 1e3, simulated[link].scenarios[at] * 1e3)
        };
        let counts = [&real, &simulated].map(|[short, long]| long.round_trips_beyond(short, at));
        table.push([name.into(), millis(0), millis(1), format!("{:.2} / {:.2}", counts[0], counts[1])]);
        if (counts[0] - counts[1]).abs() >= TOLERANCE {
            differing.push(name);
        }
    }
    println!("{table}");
    if differing.is_empty() {
        Ok(())
    } else {
        Err(format!("the simulator is off by half a round trip or more for: {}", differing.join("; ")).into())
    }
}

/// The wait that confirms an exit follows the deviation of round trips, which takes some pings to settle.
fn near_config() -> Config {
    let mut config = Config::lan();
    config.probe_interval = Duration::from_millis(300);
    config.probe_timeout = Duration::from_millis(250);
    config
}

fn measure(host: &FarHost) -> Outcome<Times> {
    let (mut round_trips, mut runs) = (Vec::new(), Vec::new());
    for run in 1..=RUNS {
        eprintln!("{}: run {run} of {RUNS}", host.namespace);
        let far = FarMembers::start(host, &FAR)?;
        round_trips.push(far.round_trip()?);
        runs.push(far.run_near((near_config(), TalkConfig::default()), program::play)?);
    }
    Ok(Times::of_runs(median(round_trips), &runs))
}

fn simulate(round_trip: f64) -> Outcome<Times> {
    let runs = (1..=RUNS).map(|seed| simulate_run(seed, Duration::from_secs_f64(round_trip)));
    Ok(Times::of_runs(round_trip, &runs.collect::<Outcome<Vec<_>>>()?))
}

fn simulate_run(seed: u64, round_trip: Duration) -> Outcome<Vec<f64>> {
    let link = |latency| Link { latency: latency..=latency, loss: 0.0 };
    let mut cluster = Cluster::new(seed);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_links(link(Duration::from_micros(50)));
    let wants_exit = Arc::new(AtomicBool::new(false));
    let far = FAR.map(|name| {
        let wants_exit = Arc::clone(&wants_exit);
        cluster.spawn(name, move |member| {
            let wants_exit = Arc::clone(&wants_exit);
            async move {
                let _locks = program::serve(&member, move || wants_exit.store(true, Ordering::Relaxed))?;
                std::future::pending().await
            }
        })
    });
    cluster.run_for(SETTLING_TIME);

    let (sender, times) = mpsc::channel();
    // The member dials its seeds as soon as it is spawned.
    cluster.network.set_links(link(round_trip / 2));
    for (from, to) in far.into_iter().flat_map(|from| far.map(|to| (from, to))) {
        cluster.network.set_link(from, to, link(Duration::from_micros(50)));
    }
    cluster.config = near_config();
    cluster.spawn(NEAR, move |member| {
        let sender = sender.clone();
        async move { Ok(sender.send(program::play(member).await?)?) }
    });
    let deadline = cluster.now() + TIMEOUT;
    cluster.run_until(deadline, |_| wants_exit.load(Ordering::Relaxed));
    cluster.crash(far[3]);
    cluster.run_for(TIMEOUT);
    Ok(times.try_recv().map_err(|_| format!("seed {seed}: the scenarios have not finished"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_simulated_call_takes_three_round_trips_at_first_and_then_one() {
        let times = |millis| {
            let round_trip = Duration::from_millis(millis);
            Times::of_runs(round_trip.as_secs_f64(), &[simulate_run(1, round_trip).unwrap()])
        };
        let (short, long) = (times(2), times(200));
        let counts = [1, 2].map(|scenario| format!("{:.1}", long.round_trips_beyond(&short, scenario)));
        assert_eq!(counts, ["3.0", "1.0"]);
    }
}
