//! `sim replay`: repeats the recording of a real node, or a failing run that a sweep has saved. Also writes the files of
//! failing runs.

mod toml_file;

use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use clap::Parser;
use serde_json::json;
use sim::Violation;
use sim::internal::{BYTES_PER_PAIR, fact};
use sim::scenario::{SHRINK_RUNS_MAX, Scenario};
use swim_core::{Identity, Key};
use swim_trace::{Comparison, Difference, Differences, Ending, ReplayError, Seen, Trace};

use crate::output::{self, Progress, shell_word};
use crate::run::{Record, Show, Watch, run_recorded};
use crate::system::{self, Interrupt};
use crate::{Misuse, Verdict, file_error, sweep};
use toml_file::TomlFile;

#[derive(Debug, Parser)]
#[command(after_help = "\
Examples:
  sim replay L4-1418.txt --events                         a run that `sim sweep --save` wrote
  sim replay L4-1418.toml                                 a run that was saved as TOML
  sim replay L4-1418.toml --save target/replays           the same as a small scenario, if it still fails
  sim replay n1.trace --key-file cluster.key --events     the events of a node that ran with --record n1.trace

A recording is repeated on a new node, up to the first output that differs. If the program has the same version and the
file is undamaged, a difference is a bug.")]
pub(crate) struct Options {
    /// File of `swim run --record`, or of `sim sweep --save`
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) show: Show,
    /// Shrink a failing run, and write it to this directory as a scenario
    #[arg(long, value_name = "FOLDER")]
    pub(crate) save: Option<PathBuf>,
    /// For a recording: the cluster keys of the node, which it does not contain
    #[arg(long = "key-file", value_name = "FILE")]
    pub(crate) key_files: Vec<PathBuf>,
    /// For a recording: the identity of the node, from `swim keygen --member`
    #[arg(long, value_name = "FILE")]
    pub(crate) identity: Option<PathBuf>,
    /// Print one JSON object a line, and a summary
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) record: Record,
}

pub(crate) fn replay(options: &Options) -> Result<Verdict, Misuse> {
    let invalid = |error: &dyn Display| file_error(&options.file, error);
    let bytes = system::read(&options.file).map_err(|error| invalid(&error))?;
    if Trace::recognise(&bytes) {
        return replay_recording(options, &bytes);
    }
    let text = system::decode(&bytes)
        .ok_or_else(|| invalid(&"neither a run of a sweep nor a recording of a node"))?;
    if !options.key_files.is_empty() || options.identity.is_some() {
        return Err(invalid(
            &"--key-file and --identity are for recordings of nodes, and this is a run of a sweep",
        ));
    }
    let (rule, version, scenario) = read(&text).map_err(|error| invalid(&error))?;
    if let Some(version) = version {
        eprintln!("{} was written by version {version}: the run may differ", options.file.display());
    }
    system::check_memory(scenario.nodes(), BYTES_PER_PAIR).map_err(|Misuse(text)| invalid(&text))?;
    let verdict = replay_run(options, &scenario, rule.as_deref())?;
    if let Some(folder) = options.save.as_ref().filter(|_| verdict == Verdict::Bad) {
        save(&scenario, folder, &Interrupt::watch()?)?;
    }
    Ok(verdict)
}

/// Reads a saved run. Returns the violated law and the version that wrote the file, if it names them, and the run.
fn read(text: &str) -> Result<(Option<String>, Option<String>, Scenario), String> {
    if TomlFile::recognise(text) {
        let TomlFile { rule, version, scenario } = TomlFile::parse(text)?;
        return Ok((Some(rule), Some(version), scenario));
    }
    if !text.lines().any(|line| line.starts_with("cluster ")) {
        return Err("neither a run of a sweep nor a recording of a node".into());
    }
    let scenario = Scenario::parse("run", text, None)
        .map_err(|error| format!("line {}: {}", error.line, error.problem))?;
    let rule = scenario.title().split_once(" broken by ").map(|(rule, _)| rule.to_owned());
    Ok((rule, None, scenario))
}

fn replay_run(options: &Options, scenario: &Scenario, rule: Option<&str>) -> Result<Verdict, Misuse> {
    let text = scenario.to_string();
    if !options.json {
        output::styled(output::COMMAND, text.trim_end());
    }
    let command = format!("sim replay {}", shell_word(options.file.display()));
    let title = rule.map_or_else(|| scenario.title(), |rule| format!("A run that violated {rule}"));
    let outcome = run_recorded(scenario, options.show, &options.record, title, &command)?;
    match outcome.explanation.as_deref().map(str::trim_end) {
        failure if options.json => {
            output::line(json!({ "plan": text.trim_end(), "rule": rule, "failure": failure }));
        }
        Some(failure) => output::styled(output::BAD, failure),
        None => match rule {
            Some(rule) => output::line(format_args!("good: {rule} is no longer violated")),
            None => output::line("good: no law is violated"),
        },
    }
    Ok(Verdict::of_run(outcome.violation.as_ref()))
}

/// Shrinks a failing scenario, and writes it to a file in this directory.
pub(crate) fn save(scenario: &Scenario, folder: &Path, interrupt: &Interrupt) -> Result<(), Misuse> {
    let run = |scenario: &Scenario| sweep::run(scenario, &Watch::default()).violation;
    let Some(first) = run(scenario) else { return Ok(()) };
    let size = |scenario: &Scenario| scenario.commands().count();
    let (mut left, progress) = (size(scenario), Progress::new(SHRINK_RUNS_MAX.into(), "smaller runs tried"));
    let smallest = scenario.shrink(|smaller| {
        let still_fails = !interrupt.is_pressed()
            && run(smaller).is_some_and(|violation| cause(&violation) == cause(&first));
        if still_fails {
            left = size(smaller);
        }
        progress.step(&format!("{left} lines left"));
        still_fails
    });
    drop(progress);
    let violation = run(&smallest).unwrap_or(first);
    let path = folder.join(format!("{}-{}.txt", violation.rule, scenario.seed().unwrap_or(1)));
    let text = format!("# {}\n#\n{smallest}\n", violation.to_string().replace('\n', " "));
    let written = fs::create_dir_all(folder).and_then(|()| fs::write(&path, text));
    written.map_err(|error| file_error(&path, &error))?;
    eprintln!("smaller: sim run {}", shell_word(path.display()));
    Ok(())
}

/// Returns the law, and the description without nodes, times and other numbers. One law can be violated in many ways.
fn cause(violation: &Violation) -> (&str, Vec<&str>) {
    let words = violation.text.split(|char: char| !char.is_alphanumeric());
    let is_word = |word: &&str| !word.is_empty() && !word.contains(|char: char| char.is_ascii_digit());
    (violation.rule, words.filter(is_word).collect())
}

/// Maximum length of a file with a key or an identity, in bytes; a longer one is another file.
const SECRET_FILE_MAX: usize = 2_048;

/// Repeats the recorded calls of a real node on a new one, and compares the outputs.
fn replay_recording(options: &Options, bytes: &[u8]) -> Result<Verdict, Misuse> {
    let invalid = |error: &dyn Display| file_error(&options.file, error);
    if options.record.report.is_some() || options.record.trace.is_some() || options.save.is_some() {
        return Err(invalid(
            &"--report, --trace and --save are for clusters, and this is the recording of one node",
        ));
    }
    let mut trace = Trace::parse(bytes).map_err(|error| invalid(&error))?;
    let keys = options.key_files.iter().map(|file| read_secret::<Key>(file, "not a key file"));
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    if let Some(file) = &options.identity {
        trace = trace.with_identity(read_secret::<Identity>(file, "not an identity file")?);
    }
    if let Some(version) = trace.other_version() {
        eprintln!("{} was written by version {version}: the run may differ", options.file.display());
    }
    if !options.json {
        output::styled(output::COMMAND, format_args!("{} at {}", trace.name(), trace.addr()));
    }
    let replayed = trace.compare(&keys, |now, seen| print_step(options, now.since(trace.began()), seen));
    let replayed = replayed.map_err(|error| match error {
        ReplayError::NoKey(_) => invalid(&format!("{error}. Pass it with --key-file FILE")),
        ReplayError::NoIdentity(_) => invalid(&format!("{error}. Pass it with --identity FILE")),
        error => invalid(&error),
    })?;
    if options.json {
        print_summary_as_json(&trace, &replayed);
    } else {
        print_summary(&trace, &replayed);
    }
    Ok(Verdict::of(replayed.differences.is_none() && !matches!(replayed.ending, Ending::Damaged { .. })))
}

fn read_secret<T: FromStr<Err: Display>>(file: &Path, too_long: &str) -> Result<T, Misuse> {
    let text = system::read_text(file).map_err(|error| file_error(file, &error))?;
    if text.len() > SECRET_FILE_MAX {
        return Err(file_error(file, &too_long));
    }
    // A node accepts its key in quotes, too.
    text.trim().trim_matches(['"', '\'']).parse().map_err(|error| file_error(file, &error))
}

fn print_step(options: &Options, after: Duration, seen: &Seen<'_>) {
    let (kind, text) = match seen {
        Seen::Call(call) if options.show.calls => ("call", call.to_string()),
        Seen::Output(output) if options.show.calls => ("answer", output.to_string()),
        Seen::Event(event) if options.show.events || options.show.calls => ("event", fact(&event.fact)),
        _ => return,
    };
    if options.json {
        output::line(json!({ "t": after.as_secs_f64(), "what": kind, "text": text }));
    } else if options.show.calls {
        output::line(format_args!("{:>14}  {kind:<6}  {text}", format_time(after)));
    } else {
        output::line(format_args!("{:>14}  {text}", format_time(after)));
    }
}

fn print_summary(trace: &Trace<'_>, replayed: &Comparison) {
    let Comparison { calls, until, ending, differences, .. } = replayed;
    let end = format_time(until.since(trace.began()));
    if let Some(Differences { first, call, time, more, .. }) = differences {
        let time = format_time(time.since(trace.began()));
        output::styled(output::BAD, format_args!("bad: {time}, call {call}: {first}"));
        output::line(format_args!(
            "answers that differ after it: {more}; {calls} calls until {end}; {ending}"
        ));
    } else if let Ending::Damaged { .. } = ending {
        let text = format!("bad: {ending}; the {calls} calls before it have the recorded outputs");
        output::styled(output::BAD, text);
    } else {
        output::line(format_args!("good: {calls} calls until {end} have the recorded outputs; {ending}"));
    }
    output::line(format_args!("members in the end: {}", members(replayed).join(", ")));
}

fn print_summary_as_json(trace: &Trace<'_>, replayed: &Comparison) {
    let Comparison { calls, until, ending, differences, .. } = replayed;
    let difference = differences.as_ref().map(|differences| {
        let Differences { first, call, time, more, .. } = differences;
        let Difference { at, after, recorded, replayed } = &**first;
        json!({
            "byte": at,
            "after": after,
            "recorded": recorded.to_string(),
            "replayed": replayed.to_string(),
            "call": call,
            "seconds": time.since(trace.began()).as_secs_f64(),
            "more": more,
        })
    });
    output::line(json!({
        "name": trace.name(),
        "addr": trace.addr().to_string(),
        "calls": calls,
        "seconds": until.since(trace.began()).as_secs_f64(),
        "ending": differences.is_none().then(|| ending.to_string()),
        "difference": difference,
        "members": members(replayed),
    }));
}

fn members(replayed: &Comparison) -> Vec<&str> {
    replayed.node.members().map(|member| member.name().as_str()).collect()
}

/// Formats the time since the start of the node.
fn format_time(after: Duration) -> String {
    format!("+{}.{:06} s", after.as_secs(), after.subsec_micros())
}

#[cfg(test)]
mod tests {
    use sim::{NodeId, Seed};
    use swim_core::Instant;

    use super::*;

    #[test]
    fn violations_have_the_same_cause_if_they_differ_only_in_numbers() {
        let [first, smaller, other] = [
            "after 105.25s: n7 does not know n12",
            "after 90s: n0 does not know n1",
            "after 105.25s: n7 believes that n12 is dead",
        ]
        .map(|text| Violation {
            rule: "L4",
            node: NodeId(0),
            time: Instant::ZERO,
            seed: Seed::from(1),
            text: text.into(),
        });
        assert_eq!(cause(&first), cause(&smaller));
        assert_ne!(cause(&first), cause(&other));
    }
}
