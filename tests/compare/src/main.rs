//! Runs the same drawn programs with today's sources and with the last two releases, and fails if a user would see anything
//! worse today. A law judges what its author has thought of; this judges what has worked before.

use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use rayon::prelude::*;

use crate::intended::is_intended;
use crate::judge::{Runs, worse};
use crate::plan::{Draw, Plan};
use crate::seen::{Figures, Measure};

mod intended;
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
usage: tests/compare/run COMMAND SEEDS...    for example: days 0..1000, or queues 7 12

  days      drawn applications under drawn faults
  queues    job queues below their capacity
  values    drawn values, in postcard and JSON
  itself    days with the last release beside itself, which checks the tolerance
  last      days with the last release beside the one before it

A single seed also prints the figures of its first run. The exit code is 1 if anything is worse than with a release.";

struct Release {
    version: &'static str,
    play: fn(&Arc<Plan>, u64) -> Figures,
}

macro_rules! release {
    ($name:ident, $module:ident, $adapter:ident, $version:expr) => {
        #[allow(deprecated, clippy::duplicate_mod, reason = "the same program for each release")]
        #[path = "."]
        mod $module {
            use $adapter as adapter;
            pub mod formats;
            pub mod program;
        }
        static $name: Release = Release { version: $version, play: $module::program::play };
    };
}

release!(TODAY, with_today, today, "today");
release!(LAST, with_last, last, env!("RELEASE_1"));
release!(PREVIOUS, with_previous, previous, env!("RELEASE_2"));
static LAST_AGAIN: Release =
    Release { version: "other schedules", play: |plan, schedule| (LAST.play)(plan, !schedule) };

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let ranges: Option<Vec<Range<u64>>> = args.iter().skip(1).map(|text| parse_seeds(text)).collect();
    let seeds: Vec<u64> = ranges.into_iter().flatten().flatten().collect();
    let (count, behind) = (seeds.len() as u64, [AtomicU64::new(0), AtomicU64::new(0)]);
    let days = |release, seed| Runs::new(release, Plan::day, seed);
    let compare: &(dyn Fn(u64) -> Vec<String> + Sync) =
        match args.first().filter(|_| count > 0).map(String::as_str) {
            Some("days") => &|seed| compare_runs(Plan::day, seed, count == 1, &behind),
            Some("queues") => &|seed| compare_runs(Plan::queue, seed, count == 1, &behind),
            Some("values") => &values::compare,
            Some("itself") => &|seed| worse(&mut days(&LAST, seed), &mut days(&LAST_AGAIN, seed), |_| false),
            Some("last") => &|seed| worse(&mut days(&LAST, seed), &mut days(&PREVIOUS, seed), is_intended),
            _ => {
                eprintln!("{USAGE}");
                return ExitCode::from(2);
            }
        };
    let (command, done) = (&args[0], AtomicU64::new(0));
    let is_worse = |&seed: &u64| {
        let compare = std::panic::AssertUnwindSafe(|| compare(seed));
        let lines = std::panic::catch_unwind(compare).unwrap_or_else(|_| vec!["a run has panicked".into()]);
        if !lines.is_empty() {
            println!("worse: tests/compare/run {command} {seed}\n  {}", lines.join("\n  "));
        }
        let done = done.fetch_add(1, Relaxed) + 1;
        if done % (count / 10).max(100) == 0 {
            eprintln!("{done} of {count}");
        }
        !lines.is_empty()
    };
    let failed = seeds.into_iter().par_bridge().filter(is_worse).count();
    println!("{command}: {failed} of {count} seeds are worse");
    let mut passes = failed == 0;
    if command == "queues" {
        for (release, behind) in [&LAST, &PREVIOUS].into_iter().zip(behind.map(AtomicU64::into_inner)) {
            println!("{behind} finish over 1 % fewer jobs than with {}", release.version);
            // A share of fewer queues says little.
            passes &= count < 300 || 8 * behind <= count;
        }
    }
    if passes { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse_seeds(text: &str) -> Option<Range<u64>> {
    match text.split_once("..") {
        Some((first, end)) => Some(first.parse().ok()?..end.parse().ok()?),
        None => text.parse().ok().and_then(|seed: u64| Some(seed..seed.checked_add(1)?)),
    }
}

/// `behind` counts the seeds that finish over 1 % fewer jobs than with each release, whether that is intended or not.
fn compare_runs(draw: Draw, seed: u64, prints_all: bool, behind: &[AtomicU64; 2]) -> Vec<String> {
    let [mut today, mut last, mut previous] = [&TODAY, &LAST, &PREVIOUS].map(|it| Runs::new(it, draw, seed));
    let mut lines = Vec::new();
    for (old, behind) in [&mut last, &mut previous].into_iter().zip(behind) {
        lines.extend(worse(&mut today, old, is_intended));
        let [is, was] = [&today, old].map(|runs| runs.first(&Measure::Failed("call")));
        behind.fetch_add(u64::from(is.value - was.value > 0.01 * (was.of as f64 - was.value)), Relaxed);
    }
    let Plan { app, faults, .. } = draw(seed, 0);
    let story = format!("{app:?}\n  {faults:.1?}");
    if prints_all {
        println!("{story}\n{:>9} {:>9} {:>9}", TODAY.version, LAST.version, PREVIOUS.version);
        for measure in &(&today.measures() | &last.measures()) | &previous.measures() {
            let [a, b, c] = [&today, &last, &previous].map(|runs| runs.first(measure).value);
            println!("{a:9.3} {b:9.3} {c:9.3}  {measure:?}");
        }
    } else if !lines.is_empty() {
        lines.push(story);
    }
    lines
}
