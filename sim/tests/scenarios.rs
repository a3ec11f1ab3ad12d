//! Plays every scenario, and compares the output with the file. `UPDATE=1` rewrites the files instead.

use std::path::{Path, PathBuf};
use std::{env, fs};

use libtest_mimic::{Arguments, Completion, Failed, Trial};
use sim::scenario::Scenario;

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
    libtest_mimic::run(&arguments, trials()).exit();
}

fn trials() -> Vec<Trial> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    let files = fs::read_dir(&folder).expect("the folder of the scenarios");
    let mut files: Vec<PathBuf> = files.map(|file| file.expect("a readable folder").path()).collect();
    files.sort();
    files.into_iter().map(trial).collect()
}

fn trial(file: PathBuf) -> Trial {
    let name = file.file_stem().expect("a file has a name").to_string_lossy().into_owned();
    Trial::ignorable_test(name.clone(), move || play(&name, &file))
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

fn first_difference(expected: &str, found: &str) -> String {
    let mut lines = expected.lines().chain([""]).zip(found.lines().chain([""])).enumerate();
    let different = lines.find(|(_, (expected, found))| expected != found);
    different.map_or_else(
        || "the end differs".into(),
        |(index, (expected, found))| format!("line {}:\n  file: {expected}\n  run:  {found}", index + 1),
    )
}
