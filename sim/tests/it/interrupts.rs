//! Ctrl-C: the results so far are printed, and files are complete.

use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, ChildStdout, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use crate::command_line::{file, folder, program, sim};

/// A scenario that takes too long to end in a test.
const LONG: &str = "# Long.\ncluster 3\nrun 10 s\nrun 3000 days\n";

fn start(line: &str) -> (Child, BufReader<ChildStdout>) {
    let mut command = program();
    let mut child =
        command.args(line.split_whitespace()).stdout(Stdio::piped()).spawn().expect("the binary starts");
    let output = BufReader::new(child.stdout.take().expect("piped"));
    (child, output)
}

/// Sends SIGINT, checks the exit status, and returns the remaining output.
fn interrupt((mut child, mut output): (Child, BufReader<ChildStdout>)) -> String {
    kill_process(Pid::from_child(&child), Signal::INT).expect("it runs");
    let mut text = String::new();
    output.read_to_string(&mut text).expect("text");
    assert_eq!(child.wait().expect("it ends").code(), Some(130));
    text
}

#[depth::large_test]
fn an_interrupted_sweep_prints_the_total_so_far() {
    let (sweep, mut output) = start("sweep --seeds 0..100000 --class s --json");
    let mut text = String::new();
    // The header, and one seed.
    for _ in 0..2 {
        output.read_line(&mut text).expect("text");
    }
    text += &interrupt((sweep, output));
    let (_header, text) = text.split_once('\n').expect("the header");
    let (seeds, total) = text.trim_end().rsplit_once('\n').expect("a seed and a total");
    let total: serde_json::Value = serde_json::from_str(total).expect("a total");
    assert_eq!(total["seeds"].as_u64(), Some(seeds.lines().count() as u64));
    assert_eq!(total["complete"].as_bool(), Some(false));
}

#[test]
fn an_interrupted_scenario_completes_its_page_trace_and_summary() {
    let folder = folder("interrupted-run");
    let [story, page, trace] = ["long.txt", "long.html", "long.jsonl"].map(|name| folder.join(name));
    std::fs::write(&story, LONG).unwrap();
    std::fs::write(&page, "a page of an earlier run").unwrap();
    let line = format!("run {} --report {} --trace {}", story.display(), page.display(), trace.display());
    let (child, mut output) = start(&line);
    let mut begun = String::new();
    while !begun.contains("3000 days") {
        assert_ne!(output.read_line(&mut begun).expect("text"), 0, "{begun}");
    }
    assert_eq!(std::fs::read_to_string(&page).unwrap(), "a page of an earlier run");
    let told = interrupt((child, output));
    assert!(told.contains("FAILED: interrupted at ") && told.contains("\n# interrupted: seed 1, "), "{told}");
    let page = std::fs::read_to_string(&page).unwrap();
    assert!(page.starts_with("<!doctype html>") && page.contains("This run was interrupted."));
    let lines = std::fs::read_to_string(&trace).unwrap();
    assert!(lines.ends_with('\n'));
    lines
        .lines()
        .for_each(|line| drop(serde_json::from_str::<serde_json::Value>(line).expect("a whole line")));
}

#[test]
fn a_replay_can_be_interrupted() {
    let replay = file("long-replay.txt", LONG);
    let (child, mut output) = start(&format!("replay {replay} --calls"));
    // The scenario, and a call.
    let mut line = String::new();
    while !line.contains(" outputs, ") {
        line.clear();
        assert_ne!(output.read_line(&mut line).expect("text"), 0);
    }
    assert!(interrupt((child, output)).contains("interrupted at "));
}

#[depth::large_test]
fn a_check_of_determinism_can_be_interrupted() {
    // A script that was just written cannot be executed while the child process of another test has inherited its file.
    sim("determinism --seeds 0..1 --class s --other tests/it/interrupt_parent").printed(130);
}
