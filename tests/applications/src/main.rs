//! The command line of the search.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::ops::Range;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Mutex;

use applications::known::SWITCHES;
use applications::oracle::Law;
use applications::{Outcome, Plan, Situation, play, report};
use clap::Parser;
use rayon::prelude::*;

/// Prints a line. Unlike `println!`, it does not panic if the reader has gone, as `head` does.
macro_rules! say {
    ($($text:tt)+) => {
        drop(writeln!(std::io::stdout(), $($text)+))
    };
}

const EXAMPLES: &str = "\
Examples:
  applications search 0..1000             fails if a promise is broken, and prints the shrunk plan
  applications search 0..1000 --off B6    the same without the switch of a known fault
  applications show 17                    prints the plan of a seed
  applications run plan.json --history    plays a plan, and prints what the applications have seen

The exit code is 1 if a promise is broken, and 2 for a wrong argument.";

/// Search random applications for a broken promise of the manual
#[derive(Parser)]
#[command(after_help = EXAMPLES)]
enum Command {
    /// Play the plans of some seeds
    Search {
        /// A range such as 0..1000, or one seed
        #[arg(value_parser = parse_seeds)]
        seeds: Range<u64>,
        /// Count this known fault as a failure
        #[arg(long, value_name = "SWITCH", value_parser = parse_switch)]
        off: Vec<&'static str>,
        /// Play only the plans that contain this text, such as Lock, or that have this situation, such as Handover
        #[arg(long, value_name = "TEXT")]
        with: Vec<String>,
        /// Number of plans to shrink for each law and switch
        #[arg(long, default_value_t = 1)]
        shrink: usize,
        /// Print the summary as JSON, and no plans
        #[arg(long)]
        json: bool,
    },
    /// Print the plan of a seed
    Show { seed: u64 },
    /// Play a plan from a file, without any switch
    Run {
        file: PathBuf,
        /// Print all records
        #[arg(long)]
        history: bool,
    },
}

fn parse_seeds(text: &str) -> Result<Range<u64>, &'static str> {
    let seeds = match text.split_once("..") {
        Some((first, end)) => first.parse().ok().zip(end.parse().ok()),
        None => text.parse().ok().and_then(|seed: u64| Some((seed, seed.checked_add(1)?))),
    };
    seeds
        .map(|(first, end)| first..end)
        .filter(|it| !it.is_empty())
        .ok_or("expected a seed, or a range such as 0..1000")
}

fn parse_switch(text: &str) -> Result<&'static str, String> {
    let names: Vec<&str> = SWITCHES.iter().map(|switch| switch.name).collect();
    let name = names.iter().find(|name| name.eq_ignore_ascii_case(text));
    name.copied().ok_or_else(|| format!("expected one of {}", names.join(", ")))
}

fn main() -> ExitCode {
    let holds = match Command::parse() {
        Command::Search { seeds, off, with, shrink, json } => {
            search(seeds, &off, &with, if json { 0 } else { shrink }, json)
        }
        Command::Show { seed } => {
            say!("{}", Plan::draw(seed));
            true
        }
        Command::Run { file, history } => {
            match std::fs::read_to_string(&file)
                .map_err(|error| error.to_string())
                .and_then(|text| text.parse())
            {
                Ok(plan) => run(&plan, history),
                Err(error) => {
                    eprintln!("error: cannot read the plan in {}: {error}", file.display());
                    return ExitCode::from(2);
                }
            }
        }
    };
    if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn run(plan: &Plan, prints_history: bool) -> bool {
    let history = play::play(plan);
    if prints_history {
        say!("{history}");
    }
    let violations = Outcome::judge(plan, &history).violations;
    for (violation, switch) in &violations {
        say!("{violation}{}", switch.map_or(String::new(), |switch| format!(" That is {}.", switch.name)));
    }
    say!("{} violations", violations.len());
    violations.is_empty()
}

#[derive(Default)]
struct Tally {
    done: u64,
    /// Number of seeds in which each law has demanded something.
    judged: BTreeMap<Law, u64>,
    /// The seeds with a violation of each law, by the switch that explains it.
    seeds: BTreeMap<(Option<&'static str>, Law), Vec<u64>>,
}

fn search(seeds: Range<u64>, off: &[&str], texts: &[String], shrunk: usize, json: bool) -> bool {
    let describe = |seed: u64| format!("{:?} {}", Situation::of(seed), Plan::draw(seed));
    let has_texts = |seed: &u64| texts.iter().all(|text| describe(*seed).contains(text));
    let seeds: Vec<u64> = seeds.filter(has_texts).collect();
    let count = seeds.len() as u64;
    let tally = Mutex::new(Tally::default());
    seeds.into_iter().par_bridge().for_each(|seed| {
        let outcome = Outcome::of(&Plan::draw(seed));
        let tally = &mut *tally.lock().expect("no panic under the lock");
        for law in outcome.demands.into_keys() {
            *tally.judged.entry(law).or_default() += 1;
        }
        for (violation, switch) in outcome.violations {
            let seeds = tally.seeds.entry((switch.map(|switch| switch.name), violation.law)).or_default();
            if seeds.last() != Some(&seed) {
                seeds.push(seed);
            }
        }
        tally.done += 1;
        if tally.done.is_multiple_of((count / 10).max(1_000)) {
            eprintln!("{} of {count}", tally.done);
        }
    });
    let mut tally = tally.into_inner().expect("no panic under the lock");
    tally.seeds.values_mut().for_each(|seeds| seeds.sort_unstable());

    let fails = |switch: Option<&str>| switch.is_none_or(|name| off.contains(&name));
    let failures = tally.seeds.iter().filter(|((switch, _), _)| fails(*switch));
    let failures: Vec<_> =
        failures.flat_map(|(key, seeds)| seeds.iter().take(shrunk).map(move |seed| (key, seed))).collect();
    failures.into_par_iter().for_each(|(&(switch, law), &seed)| {
        say!("seed {seed}: {}\n", report(&Plan::draw(seed), law, switch));
    });
    if json {
        let judged: BTreeMap<_, _> =
            tally.judged.iter().map(|(law, seeds)| (format!("{law:?}"), seeds)).collect();
        let violations = tally.seeds.iter().map(|((switch, law), seeds)| {
            serde_json::json!({ "law": format!("{law:?}"), "switch": switch, "seeds": seeds })
        });
        say!(
            "{}",
            serde_json::json!({ "seeds": count, "judged": judged, "violations": violations.collect::<Vec<_>>() })
        );
    } else {
        for (&(switch, law), seeds) in &tally.seeds {
            let verdict = if fails(switch) { "FAILED" } else { "known" };
            let (name, law, first) = (switch.unwrap_or(""), format!("{law:?}"), &seeds[..seeds.len().min(5)]);
            say!("{verdict:6} {name:3} {law:10} {:5} seeds, first {first:?}", seeds.len());
        }
        let judged: Vec<String> =
            tally.judged.iter().map(|(law, seeds)| format!("{law:?} {seeds}")).collect();
        say!("{count} seeds, judged by: {}", judged.join(", "));
    }
    !tally.seeds.keys().any(|(switch, _)| fails(*switch))
}
