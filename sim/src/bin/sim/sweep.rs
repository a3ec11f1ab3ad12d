//! `sim sweep`: runs many seeds in parallel, and prints their results in order.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;

use clap::{Parser, ValueEnum};
use serde::{Deserialize, Serialize, Serializer};
use sim::internal::{Judgements, channels, lossy, messages, networks, swarm, thefts};
use sim::laws::Marks;
use sim::scenario::{Outcome, Scenario};

use crate::merge::{Header, Shard, parse_seeds};
use crate::output::{self, Progress};
use crate::run::{Watch, seed_command};
use crate::system::{self, Interrupt};
use crate::{Misuse, Verdict, replay};

#[derive(Debug, Parser)]
#[command(after_help = "\
Examples:
  sim sweep --seeds 0..10000
  sim sweep --seeds 0..10000 --shard 0/4 --json > part-0.jsonl    on the first of four machines
  sim merge part-*.jsonl                                          the results of all of them")]
pub(crate) struct Sweep {
    /// Range of seeds, without the last number
    #[arg(long, value_name = "A..B", value_parser = parse_seeds)]
    pub(crate) seeds: Range<u64>,
    /// Size of the clusters, or kind of the faults [default: any size, mostly small]
    #[arg(long, value_enum)]
    pub(crate) class: Option<Class>,
    /// Shrink the first failing runs, and write each to a file in this directory
    #[arg(long, value_name = "FOLDER")]
    pub(crate) save: Option<PathBuf>,
    /// Number of threads [default: one for each processor]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1_024))]
    pub(crate) jobs: Option<u16>,
    /// Run every n-th seed only, starting with the i-th (0 to n-1), to share a sweep between n machines
    #[arg(long, value_name = "i/n", default_value = "0/1")]
    pub(crate) shard: Shard,
    /// Print one JSON object a line: one for each seed, and a summary
    #[arg(long)]
    pub(crate) json: bool,
}

/// Size of the clusters, or kind of the faults
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Class {
    /// 2 to 8 nodes
    S,
    /// 9 to 64 nodes
    M,
    /// 65 to 256 nodes
    L,
    /// 500 nodes
    Xl,
    /// 7 nodes and an attacker with the cluster key, without other faults
    I,
    /// 4 to 12 nodes on a network that permanently drops datagrams, streams or large packets
    N,
    /// 2 to 8 members that exchange messages, sometimes up to 200
    T,
    /// 4 to 8 members with identities, and an attacker with the files of one of them until it is banned
    B,
    /// 2 to 16 nodes that write to state channels, some with a wrong date
    C,
    /// 3 to 256 nodes of which some may lose packets, beside faults that only resemble loss
    H,
}

impl Class {
    /// Returns the value of `--class`.
    pub(crate) fn name(self) -> String {
        self.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
    }

    /// Returns the class of a cluster with all kinds of faults; `None` for the other workloads.
    pub(crate) fn of_swarms(self) -> Option<swarm::Class> {
        match self {
            Self::S => Some(swarm::Class::S),
            Self::M => Some(swarm::Class::M),
            Self::L => Some(swarm::Class::L),
            Self::Xl => Some(swarm::Class::Xl),
            Self::I => Some(swarm::Class::Insider),
            Self::N | Self::T | Self::B | Self::C | Self::H => None,
        }
    }
}

/// Returns the scenario of a seed.
pub(crate) fn draw(seed: u64, class: Option<Class>) -> Scenario {
    match class {
        Some(Class::N) => networks::draw(seed),
        Some(Class::T) => messages::draw(seed),
        Some(Class::B) => thefts::draw(seed),
        Some(Class::C) => channels::draw(seed),
        Some(Class::H) => lossy::draw(seed),
        class => swarm::draw(seed, class.and_then(Class::of_swarms)),
    }
}

/// Runs a scenario with its own seed.
pub(crate) fn run(scenario: &Scenario, watch: &Watch<'_>) -> Outcome {
    scenario.run(scenario.seed().unwrap_or(1), watch.checkers(), watch.checkers(), &mut |_| {})
}

/// Number of failing runs that `--save` shrinks. Each takes up to a few minutes.
const SAVED_MAX: usize = 3;

pub(crate) fn sweep(sweep: &Sweep) -> Result<Verdict, Misuse> {
    let (start, interrupt, threads) = (system::now(), Interrupt::watch()?, system::thread_count(sweep.jobs));
    let header = Header::new(&sweep.seeds, sweep.shard, sweep.class);
    let count = header.seeds().count() as u64;
    let progress = Progress::new(count, "seeds");
    let (mut total, mut failed) = (Total::default(), Vec::new());
    if sweep.json {
        print_json(&header);
    }
    let result = |seed| {
        let scenario = draw(seed, sweep.class);
        SeedResult::of(seed, sweep.class, &scenario, run(&scenario, &Watch::default()))
    };
    system::in_order(header.seeds(), threads, &interrupt, result, |result| {
        total.add(&result);
        failed.extend(result.violation.is_some().then_some(result.seed));
        progress.above(|| result.print(sweep.json));
        progress.step(&total.progress());
    });
    drop(progress);

    total.complete = total.seeds == count;
    total.print(sweep.json);
    #[cfg(buggify)]
    if !sweep.json {
        // Rare choices of nodes that occurred less often than a coverage mark should.
        for (switch, times) in swim_core::fired().filter(|&(_, times)| times < total.seeds / SEEDS_PER_MARK) {
            output::line(format_args!("  hardly tested, {times} times: switch {switch}"));
        }
    }
    if !total.complete {
        eprintln!("interrupted after {} of {count} seeds", total.seeds);
    }
    let seconds = start.elapsed().as_secs_f64();
    eprintln!("{seconds:.1} s, {:.1} seeds/s on {threads} threads", total.seeds as f64 / seconds);
    if let Some(folder) = &sweep.save {
        for seed in failed.into_iter().take(SAVED_MAX) {
            replay::save(&draw(seed, sweep.class), folder, &interrupt)?;
        }
    }
    Ok(if total.complete { Verdict::of(total.has_passed()) } else { Verdict::Interrupted })
}

/// Result of one seed: a line of `sim sweep --json`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct SeedResult {
    pub(crate) seed: u64,
    pub(crate) class: Option<String>,
    plan: String,
    /// Coverage marks that the run has reached.
    marks: Vec<String>,
    /// Counts of the laws of messages. Omitted if the run has none.
    #[serde(default, skip_serializing_if = "Judgements::is_empty")]
    judgements: Judgements,
    rule: Option<String>,
    violation: Option<String>,
    calls: u64,
    datagrams: u64,
    faults: u64,
    simulated_seconds: f64,
    pub(crate) hash: String,
    /// Description of the violation for people.
    explanation: Option<String>,
}

impl SeedResult {
    pub(crate) fn of(seed: u64, class: Option<Class>, scenario: &Scenario, outcome: Outcome) -> Self {
        let violation = outcome.violation.as_ref();
        Self {
            seed,
            class: class.map(Class::name),
            // The whole scenario is needed only for a failure.
            plan: if violation.is_some() {
                scenario.to_string().trim_end().into()
            } else {
                format!("# {}", scenario.title())
            },
            marks: outcome.marks.into_iter().map(Into::into).collect(),
            judgements: outcome.judgements,
            rule: violation.map(|violation| violation.rule.into()),
            violation: violation.map(ToString::to_string),
            calls: outcome.calls,
            datagrams: outcome.datagrams,
            faults: outcome.faults,
            simulated_seconds: outcome.simulated.as_secs_f64(),
            hash: outcome.hash.to_string(),
            explanation: outcome.explanation,
        }
    }

    /// Prints the result as JSON, or a failure for people.
    pub(crate) fn print(&self, json: bool) {
        if json {
            return print_json(self);
        }
        let Self { seed, class, plan, explanation: Some(explanation), .. } = self else { return };
        let command = seed_command(*seed, class.as_deref());
        output::styled(output::BAD, plan);
        output::line(format_args!("{}\nagain: {command} --events\n", explanation.trim_end()));
    }
}

/// Sum of all results: the last line of a sweep.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Total {
    pub(crate) seeds: u64,
    pub(crate) failed: u64,
    /// Every seed of the range has run.
    pub(crate) complete: bool,
    calls: u64,
    datagrams: u64,
    faults: u64,
    simulated_seconds: f64,
    /// Combined hash of all runs, in the order of their seeds.
    #[serde(serialize_with = "as_hexadecimal")]
    hash: u128,
    #[serde(rename = "hardly_tested")]
    pub(crate) coverage: Coverage,
    #[serde(skip_serializing_if = "Judgements::is_empty")]
    judgements: Judgements,
    /// The laws of messages that a long sweep of their class has never applied. They fail the sweep.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    never_judged: Vec<String>,
}

impl Total {
    pub(crate) fn add(&mut self, result: &SeedResult) {
        let hash = u128::from_str_radix(&result.hash, 16);
        self.seeds += 1;
        self.coverage.add(result);
        self.judgements.add(&result.judgements);
        // Only this class is meant to reach every law.
        if self.seeds >= SEEDS_PER_LAW && result.class == Some(Class::T.name()) {
            self.never_judged = self.judgements.idle_laws().map(Into::into).collect();
        }
        self.failed += u64::from(result.violation.is_some());
        self.calls += result.calls;
        self.datagrams += result.datagrams;
        self.faults += result.faults;
        self.simulated_seconds += result.simulated_seconds;
        self.hash = self.hash.rotate_left(1) ^ hash.unwrap_or_default();
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.failed == 0 && self.never_judged.is_empty()
    }

    fn progress(&self) -> String {
        format!("{} faults injected, {} failed", self.faults, self.failed)
    }

    pub(crate) fn print(&self, json: bool) {
        if json {
            return print_json(self);
        }
        let Self { seeds, failed, calls, datagrams, faults, simulated_seconds, hash, .. } = self;
        let hours = simulated_seconds / 3600.0;
        self.judgements.to_string().lines().for_each(output::line);
        for law in &self.never_judged {
            output::styled(output::BAD, format_args!("the law {law} has judged nothing in {seeds} seeds"));
        }
        let style = if self.has_passed() { output::GOOD } else { output::BAD };
        output::line(format_args!(
            "{style}{seeds} seeds, {failed} failed{style:#}: {faults} faults, {calls} calls, {datagrams} datagrams, {hours:.1} simulated hours, hash {hash:032x}"
        ));
        self.coverage.to_string().lines().for_each(output::line);
    }
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn as_hexadecimal<S: Serializer>(hash: &u128, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(&format_args!("{hash:032x}"))
}

pub(crate) fn print_json(object: &impl Serialize) {
    if let Ok(text) = serde_json::to_string(object) {
        output::line(text);
    }
}

/// Number of seeds from which each law of messages must have demanded something.
const SEEDS_PER_LAW: u64 = 1_000;
/// A sweep tests a situation if at least one of this number of seeds reaches its mark.
const SEEDS_PER_MARK: u64 = 1_000;

/// Number of seeds that have reached each coverage mark.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Coverage {
    seeds: u64,
    hits: BTreeMap<String, u64>,
}

impl Coverage {
    /// Counts the marks of a seed. Classes other than `s` are left out, as they are not meant to reach every mark.
    fn add(&mut self, result: &SeedResult) {
        if result.class.as_ref().is_some_and(|class| *class != Class::S.name()) {
            return;
        }
        self.seeds += 1;
        for mark in &result.marks {
            *self.hits.entry(mark.clone()).or_default() += 1;
        }
    }

    /// Returns the marks that too few seeds have reached, with that number. There are none in a short sweep.
    fn rare(&self) -> impl Iterator<Item = (&'static str, u64)> {
        let hits = |mark: &'static str| (mark, self.hits.get(mark).copied().unwrap_or(0));
        Marks::ALL.into_iter().map(hits).filter(|(_, hits)| *hits < self.seeds / SEEDS_PER_MARK)
    }
}

/// The rare marks.
impl Serialize for Coverage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.rare())
    }
}

/// A summary, and a line for each rare mark; nothing for a short sweep.
impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.seeds < SEEDS_PER_MARK {
            return Ok(());
        }
        let (all, seeds) = (Marks::ALL.len(), self.seeds);
        writeln!(f, "{} of {all} coverage marks reached often enough", all - self.rare().count())?;
        self.rare()
            .try_for_each(|(mark, hits)| writeln!(f, "  hardly tested, {hits} of {seeds} seeds: {mark}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[depth::large_test]
    fn progress_shows_the_number_of_faults_so_far() {
        let mut total = Total::default();
        for seed in 0..3 {
            let scenario = draw(seed, Some(Class::S));
            let outcome = run(&scenario, &Watch::default());
            total.add(&SeedResult::of(seed, Some(Class::S), &scenario, outcome));
        }
        assert!(total.faults > 0);
        assert_eq!(total.progress(), format!("{} faults injected, 0 failed", total.faults));
    }
}
