//! `sim determinism`: checks that a seed gives the same run on several threads, in several processes and builds.

use std::fmt::Display;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use clap::Parser;

use crate::merge::{Header, Part, Shard, parse_seeds};
use crate::run::Watch;
use crate::sweep::{self, Class};
use crate::system::Interrupt;
use crate::{Misuse, Verdict, output};

#[derive(Debug, Parser)]
#[command(after_help = "\
Examples:
  sim determinism --seeds 0..200 --class s --other target/debug/sim
  sim sweep --seeds 0..10000 --json > part.jsonl
  sim determinism --known part.jsonl --jobs 3      run the same ten thousand seeds again")]
pub(crate) struct Determinism {
    /// Range of seeds, without the last number
    #[arg(long, value_name = "A..B", value_parser = parse_seeds, required_unless_present = "known")]
    seeds: Option<Range<u64>>,
    /// Size of the clusters, or kind of the faults [default: any size, mostly small]
    #[arg(long, value_enum)]
    class: Option<Class>,
    /// Compare with the output of `sim sweep --json`, seed by seed
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seeds", "class"])]
    known: Option<PathBuf>,
    /// Number of threads of the other processes
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=1_024))]
    jobs: u32,
    /// Another build of this program to compare with
    #[arg(long, value_name = "PROGRAM")]
    other: Vec<PathBuf>,
}

pub(crate) fn determinism(options: &Determinism) -> Result<Verdict, Misuse> {
    let interrupt = Interrupt::watch()?;
    // Ctrl-C reaches the other processes too, whose results are then incomplete.
    let verdict = compare(options, &interrupt);
    if interrupt.is_pressed() { Ok(Verdict::Interrupted) } else { verdict }
}

fn compare(options: &Determinism, interrupt: &Interrupt) -> Result<Verdict, Misuse> {
    let this_program = std::env::current_exe().map_err(Misuse::new)?;
    let expected = match &options.known {
        Some(file) => Part::read(file)?,
        None => {
            let header = Header::new(&options.seeds.clone().unwrap_or_default(), Shard::WHOLE, options.class);
            for seed in header.seeds() {
                if interrupt.is_pressed() {
                    return Ok(Verdict::Interrupted);
                }
                let class = options.class;
                let run = move || sweep::run(&sweep::draw(seed, class), &Watch::default()).hash;
                if !std::thread::spawn(run).join().is_ok_and(|other_thread| other_thread == run()) {
                    output::line(format_args!("seed {seed} runs differently on two threads of one process"));
                    return Ok(Verdict::Bad);
                }
            }
            sweep_with(&this_program, &header, 1)?
        }
    };
    for program in [&this_program].into_iter().chain(&options.other) {
        let other = sweep_with(program, &expected.header, options.jobs)?;
        if let Some(seed) = first_difference(&expected, &other) {
            let (one, two) = (&expected.source, &other.source);
            output::line(format_args!("seed {seed} runs differently in {one} and in {two}"));
            let calls = |program| {
                let arguments = ["run", "seed", "--calls", "--seed", &seed.to_string()];
                execute(program, &expected.header, &arguments)
            };
            output::line(first_different_call(&calls(&this_program)?, &calls(program)?));
            return Ok(Verdict::Bad);
        }
    }
    output::line(format_args!("{} seeds, one run each", expected.results.len()));
    Ok(Verdict::Good)
}

fn sweep_with(program: &Path, header: &Header, jobs: u32) -> Result<Part, Misuse> {
    let (seeds, shard) = (format!("{}..{}", header.first, header.end), header.shard.to_string());
    let jobs = jobs.to_string();
    let arguments = ["sweep", "--json", "--seeds", &seeds, "--shard", &shard, "--jobs", &jobs];
    let text = execute(program, header, &arguments)?;
    Part::parse(&format!("{} on {jobs} threads", program.display()), &text)
}

/// Returns the stdout of another process, which may find violations.
fn execute(program: &Path, header: &Header, arguments: &[&str]) -> Result<String, Misuse> {
    let failed =
        |error: &dyn Display| Misuse::new(format!("{} {}: {error}", program.display(), arguments.join(" ")));
    let mut command = Command::new(program);
    command.args(arguments);
    if let Some(class) = &header.class {
        command.args(["--class", class]);
    }
    let output = command.output().map_err(|error| failed(&error))?;
    if !matches!(output.status.code(), Some(0 | 1)) {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(failed(&format!("{}: {}", output.status, stderr.trim_end())));
    }
    String::from_utf8(output.stdout).map_err(|error| failed(&error))
}

/// Returns the first seed whose results differ, or that one of the parts lacks.
fn first_difference(one: &Part, other: &Part) -> Option<u64> {
    let mut seeds = one.header.seeds();
    seeds.find(|seed| one.results.get(seed).is_none_or(|result| other.results.get(seed) != Some(result)))
}

/// Describes the first line that differs between the calls of two runs.
fn first_different_call(one: &str, other: &str) -> String {
    let (mut ones, mut others) = (one.lines(), other.lines());
    loop {
        match (ones.next(), others.next()) {
            (None, None) => return "both runs are equal when the seed runs alone\n".into(),
            (one, other) if one == other => {}
            (one, other) => {
                let [one, other] = [one, other].map(|line| line.unwrap_or("no further call"));
                return format!("the first call that differs:\n  here   {one}\n  there  {other}\n");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_different_call_is_shown() {
        let text = first_different_call("a\nb\nc\n", "a\nx\ny\n");
        assert!(text.contains("here   b") && text.contains("there  x"), "{text}");
        let text = first_different_call("a\nb\n", "a\n");
        assert!(text.contains("here   b") && text.contains("there  no further call"), "{text}");
        assert!(first_different_call("a\n", "a\n").contains("both runs are equal"));
    }

    #[test]
    fn a_missing_result_is_a_difference() {
        let header = r#"{"first":0,"end":3,"shard":"0/1","class":null}"#;
        let empty = Part::parse("here", header).expect("a part");
        assert_eq!(first_difference(&empty, &empty), Some(0));
        let line = |seed: u64, calls: u64| {
            format!(
                r#"{{"seed":{seed},"class":null,"plan":"","marks":[],"rule":null,"violation":null,"calls":{calls},
                "datagrams":0,"faults":0,"simulated_seconds":0.0,"hash":"0","explanation":null}}"#
            )
            .replace('\n', "")
        };
        let part = |calls: [u64; 3]| {
            let lines: Vec<_> = (0..).zip(calls).map(|(seed, calls)| line(seed, calls)).collect();
            Part::parse("there", &format!("{header}\n{}", lines.join("\n"))).expect("a part")
        };
        assert_eq!(first_difference(&part([1, 1, 1]), &part([1, 1, 1])), None);
        assert_eq!(first_difference(&part([1, 1, 1]), &part([1, 2, 1])), Some(1));
        assert_eq!(first_difference(&part([1, 1, 1]), &empty), Some(0));
    }
}
