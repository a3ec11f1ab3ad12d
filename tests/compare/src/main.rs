//! Runs the same random applications with today's sources and with the last release, and fails if a user would see a
//! regression. An invariant checks what its author has thought of; this checks what has worked before.
//!
//! There is no list of accepted differences. If a change alters a behaviour, `program.rs` sets the option that restores the old
//! one. If it corrects a wrong result, `program.rs` counts that result as a failure.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use applications::history::History;
use rayon::prelude::*;

use crate::judge::{Runs, differences, regressions};
use crate::plan::{Draw, Plan};
use crate::seen::Run;

mod history;
mod judge;
mod plan;
mod seen;
mod values;

#[allow(dead_code, reason = "the tests of swim-talk use more of it")]
#[path = "../../../swim-talk/tests/it/values/drawn.rs"]
mod drawn;
#[allow(dead_code, reason = "the tests of swim-talk use more of it")]
#[path = "../../../swim-talk/tests/it/values/types.rs"]
mod types;

const USAGE: &str = "\
usage: tests/compare/run [--strict] [--tolerate=N] COMMAND SEEDS...    for example: days 0..1000, or --strict queues 7 12

  applications  the plans of tests/applications: messages, calls, streams, state and locks, with all options
  days          job queues under load and random faults
  queues        job queues below their capacity
  values        random values, in postcard and JSON
  itself        days with the last release beside itself, which checks the tolerance

  --strict      requires the same outcomes, at the same times, and the same bytes on the network
  --tolerate=N  succeeds with up to N worse seeds, which it still prints; a panic always fails

A single seed also prints the figures of its first run, and writes its histories to target/compare. The exit code is 1 if more
seeds than tolerated are worse than with the last release, or with --strict if they differ.";

struct Release {
    version: &'static str,
    play: fn(&Arc<Plan>, u64) -> Run,
    play_application: fn(&applications::Plan) -> History,
}

macro_rules! release {
    ($name:ident, $module:ident, $adapter:ident, $simulator:ident, $version:expr) => {
        #[allow(deprecated, clippy::duplicate_mod, reason = "the same program for each release")]
        #[path = "."]
        mod $module {
            use $adapter as adapter;
            use $simulator as simulator;
            #[path = "../../applications/src/play/mod.rs"]
            pub mod application;
            pub mod formats;
            pub mod program;
        }
        static $name: Release = Release {
            version: $version,
            play: $module::program::play,
            play_application: $module::application::play,
        };
    };
}

release!(TODAY, with_today, today, sim, "today");
release!(LAST, with_last, last, sim_last, env!("LAST_RELEASE"));
static LAST_AGAIN: Release =
    Release { version: "other schedules", play: |plan, schedule| (LAST.play)(plan, !schedule), ..LAST };

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    /// Accepts improvements, and differences like those between two schedules.
    Tolerant,
    Strict,
}

fn main() -> ExitCode {
    let mut args: Vec<String> = std::env::args().skip(1).collect();
    let mode = if args.iter().any(|arg| arg == "--strict") { Mode::Strict } else { Mode::Tolerant };
    args.retain(|arg| arg != "--strict");
    let limit = |arg: &String| arg.strip_prefix("--tolerate=")?.parse::<usize>().ok();
    let tolerated = args.iter().find_map(limit).unwrap_or(0);
    args.retain(|arg| limit(arg).is_none());
    let ranges: Option<Vec<Range<u64>>> = args.iter().skip(1).map(|text| parse_seeds(text)).collect();
    let seeds: Vec<u64> = ranges.into_iter().flatten().flatten().collect();
    let count = seeds.len() as u64;
    let compare: &(dyn Fn(u64) -> Vec<String> + Sync) =
        match args.first().filter(|_| count > 0).map(String::as_str) {
            Some("applications") => &|seed| compare_applications(seed, mode, count == 1),
            Some("days") => &|seed| compare_days([&TODAY, &LAST], Plan::day, seed, mode, count == 1),
            Some("queues") => &|seed| compare_days([&TODAY, &LAST], Plan::queue, seed, mode, count == 1),
            Some("itself") => &|seed| compare_days([&LAST, &LAST_AGAIN], Plan::day, seed, mode, count == 1),
            Some("values") => &|seed| values::compare(seed, mode),
            _ => {
                eprintln!("{USAGE}");
                return ExitCode::from(2);
            }
        };
    let (verdict, flag) = if mode == Mode::Strict { ("different", "--strict ") } else { ("worse", "") };
    let command = &args[0];
    let done = AtomicU64::new(0);
    let has_panicked = AtomicBool::new(false);
    let fails = |&seed: &u64| {
        let lines = catch_unwind(AssertUnwindSafe(|| compare(seed)));
        let lines = lines.unwrap_or_else(|_| {
            has_panicked.store(true, Relaxed);
            vec!["a run has panicked".into()]
        });
        if !lines.is_empty() {
            println!("{verdict}: tests/compare/run {flag}{command} {seed}\n  {}", lines.join("\n  "));
        }
        let done = done.fetch_add(1, Relaxed) + 1;
        if done.is_multiple_of((count / 10).max(100)) {
            eprintln!("{done} of {count}");
        }
        !lines.is_empty()
    };
    let failed = seeds.into_iter().par_bridge().filter(fails).count();
    println!("{command}: {failed} of {count} seeds are {verdict}");
    if failed <= tolerated && !has_panicked.into_inner() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse_seeds(text: &str) -> Option<Range<u64>> {
    match text.split_once("..") {
        Some((first, end)) => Some(first.parse().ok()?..end.parse().ok()?),
        None => text.parse().ok().and_then(|seed: u64| Some(seed..seed.checked_add(1)?)),
    }
}

fn compare_applications(seed: u64, mode: Mode, prints_figures: bool) -> Vec<String> {
    let runs = [&TODAY, &LAST].map(|release| {
        Runs::new(release.version, move |run| {
            let plan =
                applications::Plan { schedule: seed.wrapping_add(run), ..applications::Plan::draw(seed) };
            let history = (release.play_application)(&plan);
            assert!(history.panic.is_none() || release.version != TODAY.version, "{:?}", history.panic);
            history::measure(&plan, &history)
        })
    });
    compare_runs(runs, applications::Plan::draw(seed).to_string(), mode, prints_figures)
}

fn compare_days(
    releases: [&'static Release; 2],
    draw: Draw,
    seed: u64,
    mode: Mode,
    prints_figures: bool,
) -> Vec<String> {
    let runs = releases.map(|release| {
        Runs::new(release.version, move |run| {
            (release.play)(&Arc::new(draw(seed, run)), seed.wrapping_add(run))
        })
    });
    let Plan { app, faults, .. } = draw(seed, 0);
    compare_runs(runs, format!("{app:?}\n  {faults:.1?}"), mode, prints_figures)
}

/// Returns a line for each finding, and then the plan.
fn compare_runs(
    [mut new, mut old]: [Runs; 2],
    plan: String,
    mode: Mode,
    prints_figures: bool,
) -> Vec<String> {
    let mut lines = match mode {
        Mode::Tolerant => regressions(&mut new, &mut old),
        Mode::Strict => differences(&mut new, &mut old),
    };
    if prints_figures {
        for runs in [&new, &old] {
            let file = format!("target/compare/{}.txt", runs.version);
            std::fs::write(&file, runs.first_outcomes().join("\n")).expect("the folder of the build exists");
        }
        println!("{plan}\n{:>9} {:>9}", new.version, old.version);
        for measure in &new.measures() | &old.measures() {
            println!("{:9.3} {:9.3}  {measure:?}", new.first(measure).value, old.first(measure).value);
        }
    } else if !lines.is_empty() {
        lines.push(plan);
    }
    lines
}
