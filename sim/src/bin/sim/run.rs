//! `sim run` and `sim list`: scenarios, and single seeds of a sweep, with the observers of a run.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use clap::Parser;
use serde_json::json;
use sim::internal::page::{NODES_MAX, Recorder, Story, to_html};
use sim::internal::{BYTES_PER_PAIR, Brief, Exemption, JsonLines, MemberRun, networks, similar};
use sim::laws::HasNode;
use sim::scenario::{LIBRARY, Outcome, Scenario, Told, text_of, verbs};
use sim::{Broken, Checker, Step};
use swim_core::Instant;

use crate::output::{self, shell_word};
use crate::sweep::{self, Class, SeedResult, draw};
use crate::system::{self, Interrupt};
use crate::{Misuse, Verdict, file_error};

#[derive(Debug, Parser)]
#[command(after_help = "\
Examples:
  sim list                 the scenarios, one a line
  sim list --commands      the commands that a scenario consists of
  sim list --exemptions    the cases in which a law of messages demands nothing")]
pub(crate) struct List {
    /// List the commands of scenarios instead
    #[arg(long)]
    pub(crate) commands: bool,
    /// List the exemptions of the laws of messages instead
    #[arg(long, conflicts_with = "commands")]
    pub(crate) exemptions: bool,
    /// Print one JSON object a line
    #[arg(long)]
    pub(crate) json: bool,
}

/// Scenarios that `sim list` prints first, because each shows one common fault in a few lines.
const INTRODUCTORY: [&str; 12] = [
    "crash",
    "a_member_leaves",
    "split_in_half",
    "a_minority_is_cut_off",
    "a_split_in_three",
    "a_third_crashes_at_once",
    "a_rolling_restart",
    "a_flapping_network",
    "heavy_loss",
    "mass_join",
    "registers_reach_all_members",
    "a_worker_leaves_with_a_job",
];

pub(crate) fn list(list: &List) -> Result<Verdict, Misuse> {
    let mut entries = Vec::new();
    if list.commands {
        entries.extend(verbs().map(|verb| (verb.usage.to_owned(), verb.about.to_owned())));
    } else if list.exemptions {
        for exemption in Exemption::ALL {
            let (description, laws) = (exemption.description(), exemption.laws().join(", "));
            let (page, quote) = (exemption.page(), exemption.quote());
            let about = format!("{description} Laws: {laws}. From docs/{page}: \"{quote}\"");
            entries.push((exemption.name().to_owned(), about));
        }
    } else {
        for (name, text) in LIBRARY {
            let scenario = Scenario::parse(name, text, None).map_err(Misuse::new)?;
            entries.push((scenario.name().to_owned(), scenario.title()));
        }
        entries.push(("seed".into(), "One seed of a sweep: random faults in random order.".into()));
    }
    let style = output::COMMAND;
    if list.json {
        for (name, about) in entries {
            output::line(json!({ "name": name, "about": about }));
        }
    } else if list.commands || list.exemptions {
        for (name, about) in entries {
            output::line(format_args!("{style}{name}{style:#}\n    {about}"));
        }
    } else {
        let rank = |name: &str| INTRODUCTORY.iter().position(|it| *it == name).unwrap_or(INTRODUCTORY.len());
        entries.sort_by_key(|(name, _)| rank(name));
        let width = INTRODUCTORY.map(str::len).into_iter().max().unwrap_or(0);
        for (name, about) in entries {
            let first_sentence = about.split_inclusive(". ").next().unwrap_or_default().trim_end();
            output::line(format_args!("{style}{name:<width$}{style:#}  {first_sentence}"));
        }
    }
    Ok(Verdict::Good)
}

#[derive(Debug, Parser)]
#[command(after_help = "\
Examples:
  sim run split_in_half                     a scenario of `sim list`
  sim run split_in_half --seed 3 --nodes 40
  sim run ./mine.txt                        a file
  sim run crash --report crash.html         charts and a player, for any browser
  sim run seed --seed 17 --events           seed 17 of a sweep, with every event")]
pub(crate) struct Run {
    /// A scenario of `sim list`, a file, or `seed` for one seed of a sweep
    #[arg(value_name = "NAME|FILE")]
    pub(crate) what: String,
    /// Seed that determines the run [default: the seed of the scenario, or 1]
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// With `seed`: the --class of the sweep, if it had one
    #[arg(long, value_enum)]
    pub(crate) class: Option<Class>,
    /// Number of nodes, instead of the number in the scenario
    #[arg(long, value_name = "N")]
    pub(crate) nodes: Option<u32>,
    #[command(flatten)]
    pub(crate) show: Show,
    /// Print one JSON object a line: one for each command, and a summary
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) record: Record,
}

pub(crate) fn run(run: &Run) -> Result<Verdict, Misuse> {
    let is_seed = run.what == "seed";
    if is_seed && run.class != Some(Class::N) {
        return run_seed(run);
    }
    if !is_seed && run.class.is_some() {
        return Err(Misuse::new("--class is for seeds of a sweep; --nodes sets the size of a scenario"));
    }
    let scenario = find(run)?;
    if run.record.report.is_some() && scenario.nodes() as usize > NODES_MAX {
        return Err(Misuse::new(format!(
            "--report supports at most {NODES_MAX} nodes; --trace supports any number"
        )));
    }
    system::check_memory(scenario.nodes(), BYTES_PER_PAIR)
        .map_err(|Misuse(text)| Misuse(format!("{}:{}: {text}", scenario.name(), scenario.largest())))?;
    let watch = Watch::new(run.show, &run.record)?;
    let start = system::now();
    let seed = run.seed.or(scenario.seed()).unwrap_or(1);
    let outcome =
        if run.json { play_as_json(&scenario, seed, &watch) } else { play(&scenario, seed, &watch) };
    let seconds = start.elapsed().as_secs_f64();
    eprintln!("{seconds:.3} s, {:.0} calls/s", outcome.calls as f64 / seconds);
    if outcome.violation.is_none() && !outcome.remaining_fault.is_zero() {
        let seconds = outcome.remaining_fault.as_secs_f64().ceil();
        eprintln!(
            "sim: the scenario ended {seconds} s before a fault did, because faults take no time; \
             add `run {seconds} s` before the expectations"
        );
    }

    let nodes = run.nodes.map_or_else(String::new, |nodes| format!(" --nodes {nodes}"));
    let class = run.class.map_or_else(String::new, |class| format!(" --class {}", class.name()));
    let what = shell_word(&run.what);
    watch.finish(&Story {
        title: scenario.title(),
        command: format!("sim run {what}{class}{nodes} --seed {seed} --report run.html"),
        setting: [scenario.comment(), scenario.commands().collect::<Vec<_>>().join("; ")].join("\n\n"),
        failure: outcome.violation.clone(),
    })?;
    Ok(Verdict::of_run(outcome.violation.as_ref()))
}

/// Finds a scenario by its name, or reads a file.
fn find(run: &Run) -> Result<Scenario, Misuse> {
    let name = run.what.as_str();
    let parse = |name: &str, text: &str| Scenario::parse(name, text, run.nodes).map_err(Misuse::new);
    if name == "seed" {
        let seed = run.seed.unwrap_or(1);
        return parse(&format!("networks-{seed}"), &networks::text(seed));
    }
    if let Some(text) = text_of(name) {
        return parse(name, text);
    }
    if !Path::new(name).exists() {
        let known = LIBRARY.iter().map(|(name, _)| *name).chain(["seed"]);
        let hint = similar(name, known)
            .map_or_else(|| "`sim list` lists them".into(), |similar| format!("did you mean {similar:?}?"));
        return Err(Misuse::new(format!("no scenario or file {name:?}; {hint}")));
    }
    let text = system::read_text(name).map_err(|error| file_error(Path::new(name), &error))?;
    parse(name, &text)
}

fn play(scenario: &Scenario, seed: u64, watch: &Watch<'_>) -> Outcome {
    let outcome = scenario.run(seed, watch.checkers(), watch.checkers(), &mut |told| match told {
        Told::Prose(_) => output::styled(output::PROSE, told),
        Told::Command { .. } => output::styled(output::COMMAND, told),
        Told::Output(_) => output::line(told),
        Told::Failure(_) => output::styled(output::BAD, told),
    });
    let Outcome { calls, datagrams, hash, .. } = &outcome;
    let seconds = outcome.simulated.as_secs_f64();
    let (style, result) = match Verdict::of_run(outcome.violation.as_ref()) {
        Verdict::Good => (output::GOOD, "good"),
        Verdict::Bad => (output::BAD, "failed"),
        Verdict::Interrupted => (output::BAD, "interrupted"),
    };
    output::line(format_args!(
        "\n# {style}{result}{style:#}: seed {seed}, {calls} calls and {datagrams} datagrams in {seconds:.1} simulated seconds, trace hash {hash}"
    ));
    outcome
}

/// Prints an object for each command of the scenario when it has ended, and a summary.
fn play_as_json(scenario: &Scenario, seed: u64, watch: &Watch<'_>) -> Outcome {
    struct Command {
        at: Instant,
        line: usize,
        text: String,
        output: Vec<String>,
    }
    let print = |command: Option<Command>| {
        if let Some(Command { at, line, text, output }) = command {
            let seconds = at.since(Instant::ZERO).as_secs_f64();
            output::line(json!({ "at": seconds, "line": line, "command": text, "output": output }));
        }
    };
    let mut current: Option<Command> = None;
    let outcome = scenario.run(seed, watch.checkers(), watch.checkers(), &mut |told| match told {
        Told::Prose(_) => {}
        Told::Command { at, line, text } => {
            print(current.replace(Command { at, line, text: text.into(), output: Vec::new() }));
        }
        Told::Output(text) | Told::Failure(text) => {
            current.iter_mut().for_each(|command| command.output.push(text.into()));
        }
    });
    print(current);
    output::line(json!({
        "scenario": scenario.name(),
        "seed": seed,
        "failure": outcome.explanation,
        "calls": outcome.calls,
        "datagrams": outcome.datagrams,
        "simulated_seconds": outcome.simulated.as_secs_f64(),
        "hash": outcome.hash.to_string(),
    }));
    outcome
}

/// Runs one seed of a sweep, and prints the scenario and its result.
fn run_seed(run: &Run) -> Result<Verdict, Misuse> {
    if run.nodes.is_some() {
        return Err(Misuse::new("--nodes is for scenarios; a seed determines the number of nodes"));
    }
    let seed = run.seed.unwrap_or(1);
    let (scenario, command) =
        (draw(seed, run.class), seed_command(seed, run.class.map(Class::name).as_deref()));
    let text = scenario.to_string();
    if !run.json {
        output::styled(output::COMMAND, &command);
        output::line(text.trim_end());
    }
    let outcome = run_recorded(&scenario, run.show, &run.record, format!("Seed {seed}"), &command)?;
    let verdict = Verdict::of_run(outcome.violation.as_ref());
    let is_swarm = run.class.is_none_or(|class| class.of_swarms().is_some());
    match &outcome.explanation {
        _ if run.json && is_swarm => SeedResult::of(seed, run.class, &scenario, outcome).print(true),
        failure if run.json => {
            let hash = outcome.hash.to_string();
            output::line(json!({ "plan": text.trim_end(), "failure": failure, "hash": hash }));
        }
        Some(failure) => output::styled(output::BAD, failure.trim_end()),
        None => output::line(format_args!(
            "good: {} calls in {} simulated seconds, trace hash {}",
            outcome.calls,
            outcome.simulated.as_secs(),
            outcome.hash
        )),
    }
    Ok(verdict)
}

/// Runs a scenario with its own seed, and writes the files about the run. `command` repeats it.
pub(crate) fn run_recorded(
    scenario: &Scenario,
    show: Show,
    record: &Record,
    title: String,
    command: &str,
) -> Result<Outcome, Misuse> {
    let watch = Watch::new(show, record)?;
    let outcome = sweep::run(scenario, &watch);
    watch.finish(&Story {
        title,
        command: format!("{command} --report run.html"),
        setting: scenario.to_string().trim_end().replace('\n', "; "),
        failure: outcome.violation.clone(),
    })?;
    Ok(outcome)
}

/// Returns the command that repeats a seed of a sweep.
pub(crate) fn seed_command(seed: u64, class: Option<&str>) -> String {
    let class = class.map_or_else(String::new, |class| format!(" --class {class}"));
    format!("sim run seed --seed {seed}{class}")
}

/// Output during the run.
#[derive(Clone, Copy, Debug, Default, Parser)]
pub(crate) struct Show {
    /// Print every event
    #[arg(long)]
    pub(crate) events: bool,
    /// Print every call of a node, with the hash of the run so far; for the recording of a real node, every call and
    /// every output
    #[arg(long)]
    pub(crate) calls: bool,
}

/// Files about the run.
#[derive(Debug, Parser)]
pub(crate) struct Record {
    /// Write a web page with charts and a player, for at most 1000 nodes
    #[arg(long, value_name = "FILE.html")]
    pub(crate) report: Option<PathBuf>,
    /// Write everything that happens as lines of JSON
    #[arg(long, value_name = "FILE.jsonl")]
    pub(crate) trace: Option<PathBuf>,
}

/// Observers of a run: `--events`, `--calls`, `--report`, `--trace`, and Ctrl-C.
#[derive(Default)]
pub(crate) struct Watch<'a> {
    show: Show,
    report: Option<(Page<'a>, Recorder)>,
    trace: Option<(&'a Path, JsonLines<BufWriter<File>>)>,
    interrupt: Option<Interrupt>,
}

impl<'a> Watch<'a> {
    /// Creates the files, so that a wrong path is reported before the run.
    pub(crate) fn new(show: Show, record: &'a Record) -> Result<Self, Misuse> {
        let (report, trace) = (record.report.as_deref(), record.trace.as_deref());
        if report.is_some() && report == trace {
            return Err(Misuse::new("--report and --trace need different files"));
        }
        let page = |path| Page::create(path).map(|page| (page, Recorder::new()));
        let lines = |path| create(path).map(|file| (path, JsonLines::new(BufWriter::new(file))));
        Ok(Self {
            show,
            report: report.map(page).transpose()?,
            trace: trace.map(lines).transpose()?,
            interrupt: Some(Interrupt::watch()?),
        })
    }

    pub(crate) fn checkers<M: HasNode + 'static>(&self) -> Vec<Box<dyn Checker<M>>> {
        let mut checkers: Vec<Box<dyn Checker<M>>> = Vec::new();
        if let Some((_, recorder)) = &self.report {
            checkers.push(Box::new(recorder.clone()));
        }
        if let Some((_, lines)) = &self.trace {
            checkers.push(Box::new(lines.clone()));
        }
        if self.show.calls {
            checkers.push(Box::new(|step: &Step<'_, M>| {
                let Step { now, node, call, sent, events, .. } = step;
                let (outputs, events, hash) = (sent.len(), events.len(), step.trace_hash());
                output::line(format_args!(
                    "{now} {node} {call}: {outputs} outputs, {events} events, hash {hash}"
                ));
                Ok::<(), Broken>(())
            }));
        }
        if self.show.events {
            let mut printed = BTreeMap::new();
            checkers.push(Box::new(move |step: &Step<'_, M>| {
                print_events(step, &mut printed);
                Ok::<(), Broken>(())
            }));
        }
        // Last, so that the others have seen the call at which Ctrl-C ends the run.
        if let Some(interrupt) = self.interrupt.clone() {
            checkers.push(Box::new(interrupt));
        }
        checkers
    }

    /// Completes the files after the run.
    pub(crate) fn finish(&self, story: &Story) -> Result<(), Misuse> {
        if let Some((page, recorder)) = &self.report {
            page.write(&to_html(&recorder.recording(), story))
                .map_err(|error| file_error(page.path, &error))?;
        }
        if let Some((path, lines)) = &self.trace {
            lines.finish().map_err(|error| file_error(path, &error))?;
        }
        Ok(())
    }
}

/// Prints membership events, and the notes of programs about their messages. `printed` counts the notes of each run.
fn print_events<M: HasNode>(step: &Step<'_, M>, printed: &mut BTreeMap<MemberRun, usize>) {
    for event in step.events {
        output::line(format_args!("{} {} {}", step.now, step.node, Brief(&event.fact)));
    }
    if let Some(program) = step.machine.program() {
        let notes = program.notes();
        let first = printed.insert(program.run(), notes.len()).unwrap_or(0);
        for note in &notes[first..] {
            output::line(format_args!("{} {} {note}", step.now, program.run()));
        }
    }
}

/// File of `--report`.
struct Page<'a> {
    path: &'a Path,
    file: File,
    /// Temporary and final path, so that an interrupted run keeps an earlier page. `None` for a pipe or a device, which is
    /// written directly.
    rename: Option<(PathBuf, PathBuf)>,
}

impl<'a> Page<'a> {
    fn create(path: &'a Path) -> Result<Self, Misuse> {
        let metadata = fs::metadata(path).ok();
        if metadata.as_ref().is_some_and(fs::Metadata::is_dir) {
            return Err(file_error(path, &"is a directory"));
        }
        if metadata.is_some_and(|metadata| !metadata.is_file()) {
            return Ok(Self { path, file: create(path)?, rename: None });
        }
        let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let mut temporary = OsString::from(&target);
        temporary.push(".unfinished");
        let temporary = PathBuf::from(temporary);
        Ok(Self { path, file: create(&temporary)?, rename: Some((temporary, target)) })
    }

    fn write(&self, page: &str) -> io::Result<()> {
        (&self.file).write_all(page.as_bytes())?;
        self.rename.as_ref().map_or(Ok(()), |(temporary, target)| fs::rename(temporary, target))
    }
}

fn create(path: &Path) -> Result<File, Misuse> {
    File::create(path).map_err(|error| file_error(path, &error))
}
