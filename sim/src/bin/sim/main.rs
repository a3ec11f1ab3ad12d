//! `sim`: plays scenarios, searches for runs that violate a law, and measures how clusters behave.

#![forbid(unsafe_code)]

mod bench;
mod determinism;
mod measure;
mod merge;
mod output;
mod replay;
mod run;
mod sweep;
mod system;

use std::fmt;
use std::path::Path;
use std::process::ExitCode;

use clap::{Parser, Subcommand};
use sim::Violation;

/// Simulates clusters on a virtual network, each run from one seed.
///
/// A seed determines everything: it gives the same run on every computer.
#[derive(Debug, Parser)]
#[command(version, arg_required_else_help = true, after_help = EXAMPLES)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

const EXAMPLES: &str = "\
Examples:
  sim list                             list the scenarios
  sim run crash                        how soon do all nodes learn of a crash?
  sim run crash --nodes 200 --seed 7   the same in a larger cluster, with other timing
  sim run mine.txt                     your own scenario
  sim sweep --seeds 0..1000            search a thousand seeds for a violated law
  sim run seed --seed 17 --events      run one of them again, with every event
  sim compare --base sim/table.txt     has the behavior of the protocol changed?
  sim quality --only loss              how many live members are declared dead?

Results go to stdout and depend on the seeds alone; progress and timing go to stderr.

Exit status: 0 success, 1 a law was violated, an expectation failed or a table differs, 2 invalid arguments or files, or
an output error, 130 interrupted.";

#[derive(Debug, Subcommand)]
enum Command {
    /// List the scenarios, or the commands that scenarios consist of
    List(run::List),
    /// Run a scenario, or one seed of a sweep
    Run(run::Run),
    /// Search many seeds for a run that violates a law
    Sweep(sweep::Sweep),
    /// Replay a failing run that a sweep saved, or the recording of a real node
    Replay(replay::Options),
    /// Check that a seed gives the same run in every process and build
    Determinism(determinism::Determinism),
    /// Merge the results of several sweeps
    Merge(merge::Merge),
    /// Measure detection, recovery and traffic for several cluster sizes and loss rates
    Table(measure::Table),
    /// Measure again and show the differences from an earlier table
    Compare(measure::Compare),
    /// Measure the protocol against its targets
    Quality(measure::Quality),
    /// Measure the speed and the memory of the simulator on this machine
    Bench(bench::Bench),
}

/// Result of a command that could be carried out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Good,
    /// A law was violated, an expectation failed, or a table differs.
    Bad,
    /// The user pressed Ctrl-C; the results so far were printed.
    Interrupted,
}

impl Verdict {
    fn of(is_good: bool) -> Self {
        if is_good { Self::Good } else { Self::Bad }
    }

    fn of_run(violation: Option<&Violation>) -> Self {
        match violation {
            None => Self::Good,
            Some(violation) if violation.is_interrupt() => Self::Interrupted,
            Some(_) => Self::Bad,
        }
    }
}

/// Invalid arguments or files, or a failed write.
#[derive(Debug)]
struct Misuse(String);

impl Misuse {
    fn new(text: impl fmt::Display) -> Self {
        Self(text.to_string())
    }
}

fn file_error(path: &Path, error: &dyn fmt::Display) -> Misuse {
    Misuse::new(format!("{}: {error}", path.display()))
}

fn main() -> ExitCode {
    let verdict = match Args::try_parse() {
        Ok(args) => execute(args.command),
        Err(error) if error.use_stderr() => error.exit(),
        // `--help` and `--version`.
        Err(text) => {
            output::check(text.print());
            Ok(Verdict::Good)
        }
    };
    let verdict = match output::error() {
        Some(error) => verdict.and(Err(Misuse::new(format!("cannot write to the standard output: {error}")))),
        None => verdict,
    };
    match verdict {
        Ok(Verdict::Good) => ExitCode::SUCCESS,
        Ok(Verdict::Bad) => ExitCode::from(1),
        Ok(Verdict::Interrupted) => ExitCode::from(130),
        Err(Misuse(text)) => {
            anstream::eprintln!("sim: {text}");
            ExitCode::from(2)
        }
    }
}

fn execute(command: Command) -> Result<Verdict, Misuse> {
    match command {
        Command::List(options) => run::list(&options),
        Command::Run(options) => run::run(&options),
        Command::Sweep(options) => sweep::sweep(&options),
        Command::Replay(options) => replay::replay(&options),
        Command::Determinism(options) => determinism::determinism(&options),
        Command::Merge(options) => merge::merge(&options),
        Command::Table(options) => measure::table(&options),
        Command::Compare(options) => measure::compare(&options),
        Command::Quality(options) => Ok(measure::quality(&options)),
        Command::Bench(options) => bench::bench(&options),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        use clap::CommandFactory as _;
        Args::command().debug_assert();
    }
}
