//! Stored replay files and scenarios can be read. `../samples/README.md` says which release wrote each.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use sim::scenario::Scenario;

use crate::command_line::program;

fn samples(folder: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/samples").join(folder)
}

fn read_scenario(name: &str) -> String {
    fs::read_to_string(samples("scenarios").join(format!("{name}.txt"))).expect(name)
}

#[test]
fn each_replay_file_is_translated_to_its_scenario() {
    let files = fs::read_dir(samples("replays")).unwrap().map(|entry| entry.unwrap().path());
    let files: Vec<_> = files.filter(|file| file.extension().is_some_and(|it| it == "toml")).collect();
    assert_eq!(files.len(), 16);
    for file in files {
        let expected = fs::read_to_string(file.with_extension("txt")).unwrap();
        // The program prints the scenario before it runs it, so the test need not wait for the run.
        let mut child =
            program().arg("replay").arg(&file).stdout(Stdio::piped()).stderr(Stdio::null()).spawn().unwrap();
        let mut printed = String::new();
        child.stdout.take().unwrap().take(expected.len() as u64).read_to_string(&mut printed).unwrap();
        child.kill().unwrap();
        child.wait().unwrap();
        assert_eq!(printed, expected, "{}", file.display());
    }
}

#[test]
fn each_saved_scenario_is_read_with_all_its_commands() {
    // The nodes include the thief, and processes that start later.
    for (name, seed, nodes, commands, has_messages) in [
        ("faults-by-0.4.0", Some(1), 2, 46, false),
        ("faults-by-0.5.0", Some(1), 2, 30, false),
        ("messages-by-0.4.0", Some(1), 5, 12, true),
        ("messages-by-0.5.0", Some(3), 7, 23, true),
        ("network-by-0.5.0", Some(1), 5, 18, false),
        ("theft-by-0.4.0", Some(1), 6, 24, true),
        ("nobody-but-by-0.1.0", None, 8, 9, false),
        ("nobody-suspected-by-0.4.0", None, 5, 9, false),
        ("nobody-buried-by-0.5.0", None, 3, 9, false),
        ("shrunk-by-0.10.0", None, 2, 2, false),
    ] {
        let text = read_scenario(name);
        let scenario = Scenario::parse(name, &text, None).unwrap();
        assert_eq!(
            (scenario.seed(), scenario.nodes(), scenario.commands().count(), scenario.has_messages()),
            (seed, nodes, commands, has_messages),
            "{name}"
        );
        assert_eq!(scenario.to_string().trim_end(), text.trim_end());
    }
}

#[test]
fn nobody_suspected_and_nobody_buried_expect_no_false_suspicions_and_deaths() {
    let holds = |seconds: u32, expectation: &str| {
        let text = format!("cluster 3\nrun 5 s\npause n2\nrun {seconds} s\nexpect {expectation}");
        Scenario::parse("story", &text, None).unwrap().transcript(1).1.failure.is_none()
    };
    let expectations = ["nobody suspected", "nobody buried", "nobody but n2 buried"];
    assert_eq!(expectations.map(|it| holds(0, it)), [true, true, true]);
    assert_eq!(expectations.map(|it| holds(4, it)), [false, true, true]);
    assert_eq!(expectations.map(|it| holds(60, it)), [false, false, true]);
}

#[test]
fn an_unknown_switch_is_ignored_by_a_build_that_has_switches() {
    let scenario = Scenario::parse("saved", &read_scenario("unknown-switch-by-0.5.0"), None);
    if cfg!(buggify) {
        assert_eq!(scenario.unwrap().commands().nth(2), Some("switches HasNoStream IsNoLongerASwitch"));
    } else {
        let hint = "saved:5: no switch HasNoStream: build with RUSTFLAGS='--cfg buggify' to have any";
        assert_eq!(scenario.unwrap_err().to_string(), hint);
    }
}
