//! Plays the scenarios of three directories.
//!
//! | directory | a scenario passes if |
//! |---|---|
//! | `scenarios` | no law is violated, and the output is that in the file; `UPDATE=1` rewrites the files instead |
//! | `tests/fixed` | no law is violated; each is a run that once failed |
//! | `tests/known` | it fails as its line `# Fails with: TEXT` says; each shows an entry of docs/known-issues.md |

use std::path::{Path, PathBuf};
use std::{env, fs};

use libtest_mimic::{Arguments, Completion, Failed, Trial};
use sim::scenario::{Outcome, Scenario};

/// Seed of the output in the files.
const SEED: u64 = 1;

/// The scenarios that are small enough for an unoptimised build.
const QUICK: &[&str] = &[
    "a_cluster_moves_to_another_network",
    "a_firewall_drops_all_streams",
    "a_member_that_left_may_come_back",
    "a_member_whose_interface_is_down_is_missed",
    "a_mute_member_is_missed",
    "a_proxy_stops_after_a_watch_was_closed",
    "a_restart_goes_unnoticed",
    "a_running_member_gets_another_address",
    "a_worker_leaves_with_a_job",
    "cut_off_one_by_one",
    "registers_reach_all_members",
    "split_in_half",
    "the_last_one_is_alone",
    "two_members_that_declared_each_other_dead_meet_again",
    "two_restarted_members_meet",
];

fn main() {
    let mut arguments = Arguments::from_args();
    arguments.test_threads =
        arguments.test_threads.or_else(|| Some(std::thread::available_parallelism().ok()?.get()));
    let trials =
        [trials("scenarios", play), trials("tests/fixed", play_fixed), trials("tests/known", play_known)];
    libtest_mimic::run(&arguments, trials.into_iter().flatten().collect()).exit();
}

fn trials(folder: &str, play: fn(&str, &Path) -> Result<Completion, Failed>) -> Vec<Trial> {
    let files = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).expect(folder);
    let mut files: Vec<PathBuf> = files.map(|file| file.expect("a readable folder").path()).collect();
    files.sort();
    let trial = |file: PathBuf| {
        let name = file.file_stem().expect("a file has a name").to_string_lossy().into_owned();
        Trial::ignorable_test(name.clone(), move || play(&name, &file))
            .with_kind(folder.trim_prefix("tests/"))
    };
    files.into_iter().map(trial).collect()
}

fn play(name: &str, file: &Path) -> Result<Completion, Failed> {
    let text = fs::read_to_string(file)?;
    let scenario = Scenario::parse(&format!("sim/scenarios/{name}.txt"), &text, None)?;
    if scenario.title().is_empty() {
        return Err("a scenario has to start with a comment that describes it".into());
    }
    // A scenario with its own seed is a run that once failed.
    if depth::is_quick() && !QUICK.contains(&name) && scenario.seed().is_none() {
        return Ok(Completion::ignored_with(depth::NEEDS_FULL));
    }
    let (transcript, ending) = scenario.transcript(SEED);
    if env::var_os("UPDATE").is_some() {
        fs::write(file, &transcript)?;
    }
    if let Some(failure) = ending.failure {
        return Err(format!("run it with: sim run {name}\n{failure}").into());
    }
    if transcript != text && env::var_os("UPDATE").is_none() {
        let changed = first_difference(&text, &transcript);
        return Err(
            format!("{changed}\nUPDATE=1 cargo test --profile search -p sim rewrites the files").into()
        );
    }
    Ok(Completion::Completed)
}

fn play_fixed(name: &str, file: &Path) -> Result<Completion, Failed> {
    let scenario = Scenario::parse(name, &fs::read_to_string(file)?, None)?;
    if depth::is_quick() {
        return Ok(Completion::ignored_with(depth::NEEDS_FULL));
    }
    match run(&scenario).explanation {
        None => Ok(Completion::Completed),
        Some(failure) => Err(format!("run it with: sim run sim/tests/fixed/{name}.txt\n{failure}").into()),
    }
}

fn play_known(name: &str, file: &Path) -> Result<Completion, Failed> {
    let text = fs::read_to_string(file)?;
    let scenario = Scenario::parse(name, &text, None)?;
    let expected = text.lines().find_map(|line| line.strip_prefix("# Fails with: "));
    let expected = expected.ok_or("missing a line `# Fails with: TEXT`")?;
    if depth::is_quick() {
        return Ok(Completion::ignored_with(depth::NEEDS_FULL));
    }
    match run(&scenario).violation.map(|violation| violation.to_string()) {
        Some(failure) if failure.contains(expected) => Ok(Completion::Completed),
        Some(failure) => Err(format!("expected a failure with `{expected}`, but: {failure}").into()),
        None => Err("it no longer fails. If the issue is fixed, move the file to sim/tests/fixed, and remove its entry from \
                     docs/known-issues.md. Otherwise replace it by a run that still shows the issue"
            .into()),
    }
}

/// Runs a scenario like `sim run FILE`.
fn run(scenario: &Scenario) -> Outcome {
    scenario.run(scenario.seed().unwrap_or(SEED), Vec::new(), Vec::new(), &mut |_| {})
}

fn first_difference(expected: &str, found: &str) -> String {
    let mut lines = expected.lines().chain([""]).zip(found.lines().chain([""])).enumerate();
    let different = lines.find(|(_, (expected, found))| expected != found);
    different.map_or_else(
        || "the end differs".into(),
        |(index, (expected, found))| format!("line {}:\n  file: {expected}\n  run:  {found}", index + 1),
    )
}
