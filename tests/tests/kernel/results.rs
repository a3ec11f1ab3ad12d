//! Bounds for the measured times, and the table of results.
//!
//! Each time has two bounds, which are 1.5 times what the protocol promises for `Config::lan()`, because real machines
//! are busy. The worst case limits every wait. What the protocol promises for 99 of 100 runs limits medians only,
//! because a single run may be the hundredth. Medians over the adapters reveal a slow protocol, medians over the
//! scenarios a slow adapter. No time includes what a node has waited for a processor.

use std::fmt::Write as _;
use std::fs;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::adapter::Adapter;
use crate::rig::HOSTS;
use crate::scenarios::{SCENARIOS, Scenario, Times};

/// Worst case of a crash: the member is probed last, the suspicion has no confirmations, and the update is lost until
/// tables are compared. (2(n − 1) − 1) + 1 probe intervals, 24 s of suspicion, 30 s.
pub(crate) const DETECTED: Duration = promised(2 * (HOSTS as u64 - 1) * 1_000 + 54_000);
/// Worst case until all nodes know each other after they start at once.
pub(crate) const FORMED: Duration = promised(30_000);
/// Worst case until a restarted node is known, equal to that of a new cluster.
pub(crate) const RETURNED: Duration = promised(30_000);
/// Worst case until all members are alive again after a partition of any length.
pub(crate) const HEALED: Duration = promised(60_000);
/// Worst case until a register has reached all members: log2 of the members, plus one, comparisons of tables every 30
/// s.
pub(crate) const GOSSIPED: Duration = promised(30_000 * 4);

/// Bounds for the medians of a scenario.
#[derive(Clone, Copy)]
pub(crate) struct Usual {
    pub(crate) formed: Duration,
    pub(crate) gossiped: Duration,
    pub(crate) detected: Duration,
    pub(crate) healed: Duration,
}

impl Usual {
    /// A reliable network, and a process that restarts. The longest detection is a first suspicion after six intervals,
    /// its five seconds, and the gossip.
    pub(crate) const CLEAR: Self = Self {
        formed: promised(2_000),
        gossiped: promised(1_400),
        detected: promised(6_000 + 5_000 + 2_500),
        healed: promised(5_000),
    };
    /// With 10 % loss, or longer round trips than in a data centre.
    pub(crate) const POOR: Self = Self { formed: promised(5_000), ..Self::CLEAR };
    /// A reliable network with a partition.
    pub(crate) const CUT: Self = Self { healed: promised(20_000), ..Self::CLEAR };
    /// The cluster is split, so each node suspects many members with few confirmations.
    pub(crate) const SPLIT: Self = Self { detected: DETECTED, ..Self::CUT };
    /// Only the worst case is promised.
    pub(crate) const BAD: Self =
        Self { formed: FORMED, gossiped: GOSSIPED, detected: DETECTED, healed: RETURNED };

    /// In the order of [`Times::NAMES`](crate::scenarios::Times::NAMES).
    pub(crate) fn figures(&self) -> [Duration; 4] {
        [self.formed, self.gossiped, self.detected, self.healed]
    }
}

const fn promised(millis: u64) -> Duration {
    Duration::from_millis(millis * 3 / 2)
}

/// Results of one scenario on one adapter.
#[derive(Clone, Copy)]
pub(crate) struct Run {
    pub(crate) scenario: &'static Scenario,
    pub(crate) adapter: Adapter,
    pub(crate) times: Times,
}

static RUNS: Mutex<Vec<Run>> = Mutex::new(Vec::new());

pub(crate) fn record(run: Run) {
    RUNS.lock().unwrap_or_else(PoisonError::into_inner).push(run);
}

/// All recorded runs, in the order of their ends.
pub(crate) fn runs() -> Vec<Run> {
    RUNS.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// A median needs at least this number of runs. A filter may leave fewer.
const MIN_RUNS: usize = 3;

/// Describes each median that exceeds its bound.
pub(crate) fn beyond(runs: &[Run]) -> Vec<String> {
    let scenarios = SCENARIOS.iter().map(|scenario| (scenario.name, of_scenario(runs, scenario)));
    let adapters = Adapter::ALL.into_iter().map(|adapter| (adapter.as_str(), of_adapter(runs, adapter)));
    scenarios.chain(adapters).flat_map(|(whose, runs)| slow(whose, &runs)).collect()
}

fn of_scenario(runs: &[Run], scenario: &Scenario) -> Vec<Run> {
    runs.iter().filter(|run| run.scenario.name == scenario.name).copied().collect()
}

fn of_adapter(runs: &[Run], adapter: Adapter) -> Vec<Run> {
    runs.iter().filter(|run| run.adapter == adapter).copied().collect()
}

fn slow(whose: &str, runs: &[Run]) -> Vec<String> {
    let slow = (0..Times::NAMES.len()).filter_map(|figure| {
        let shares = runs.iter().filter_map(|run| share_of_bound(run, figure)).collect();
        let median = median(shares).filter(|&median| median > 1.0)?;
        Some(format!("{whose}: {} took {median:.2} times as long as it may", Times::NAMES[figure]))
    });
    slow.collect()
}

/// Ratio of a measured time to its bound, if the run has measured it.
fn share_of_bound(run: &Run, figure: usize) -> Option<f64> {
    let took: Duration = run.times.figures()[figure]?;
    Some(took.div_duration_f64(run.scenario.usual.figures()[figure]))
}

fn median(mut shares: Vec<f64>) -> Option<f64> {
    shares.sort_by(f64::total_cmp);
    (shares.len() >= MIN_RUNS).then(|| shares[shares.len() / 2])
}

/// One slow run is accepted, but not two of one scenario, nor an adapter that is slow in most scenarios.
pub(crate) fn medians_reveal_a_slow_scenario_or_adapter() {
    let took = |scenario, adapter, seconds| {
        let gossiped = Some(Duration::from_secs(seconds));
        Run { scenario, adapter, times: Times { gossiped, ..Times::default() } }
    };
    let [a, b, c] = Adapter::ALL;
    let [first, second, third] = [&SCENARIOS[0], &SCENARIOS[1], &SCENARIOS[3]];
    assert!(beyond(&[took(first, a, 1), took(first, b, 1), took(first, c, 100)]).is_empty());
    assert_eq!(beyond(&[took(first, a, 1), took(first, b, 100), took(first, c, 100)]).len(), 1);
    assert!(beyond(&[took(first, a, 100), took(second, a, 100)]).is_empty());
    let of_one = beyond(&[took(first, a, 1), took(second, a, 100), took(third, a, 100)]);
    assert!(of_one.len() == 1 && of_one[0].starts_with("std: gossiped"), "{of_one:?}");
}

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/kernel.txt");
/// The table follows this line.
const MARK: &str = "The table below is written by a test";

/// Formats the results by scenario, each below the bounds for its medians.
pub(crate) fn table(runs: &[Run]) -> String {
    let mut table = String::new();
    row(&mut table, "scenario", "adapter", &Times::NAMES.map(Into::into), "wrong");
    row(&mut table, "---", "---", &["---"; 4].map(Into::into), "---");
    let worst = [FORMED, GOSSIPED, DETECTED, HEALED].map(|bound| bound.as_secs_f64().to_string());
    row(&mut table, "*every run at most*", "", &worst, "");
    for scenario in SCENARIOS.iter().rev() {
        let mut runs: Vec<_> = runs.iter().filter(|run| run.scenario.name == scenario.name).collect();
        runs.sort_by_key(|run| run.adapter);
        let Some(first) = runs.first() else { continue };
        let bounds: [_; 4] = std::array::from_fn(|figure| {
            let measured = first.times.figures()[figure];
            measured
                .map_or_else(|| "-".into(), |_| scenario.usual.figures()[figure].as_secs_f64().to_string())
        });
        row(&mut table, scenario.name, "*median at most*", &bounds, "");
        for run in runs {
            let wrong = run.times.wrong.map_or_else(|| "-".into(), |wrong| wrong.to_string());
            row(&mut table, scenario.name, run.adapter.as_str(), &run.times.figures().map(seconds), &wrong);
        }
    }
    table
}

fn row(table: &mut String, scenario: &str, adapter: &str, figures: &[String; 4], wrong: &str) {
    let _ = writeln!(table, "| {scenario} | {adapter} | {} | {wrong} |", figures.join(" | "));
}

/// Replaces the table in the page.
pub(crate) fn write(runs: &[Run]) {
    let page = fs::read_to_string(PAGE).expect("the page");
    let end = page.find(MARK).expect("the mark");
    let mark = page[end..].lines().next().expect("the line of the mark");
    fs::write(PAGE, format!("{}{mark}\n\n{}", &page[..end], table(runs))).expect("the page can be written");
}

fn seconds(time: Option<Duration>) -> String {
    time.map_or_else(|| "-".into(), |time| format!("{:.2}", time.as_secs_f64()))
}
