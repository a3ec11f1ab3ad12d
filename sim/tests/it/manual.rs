//! The commands and scenarios of the manual and the README do what the pages say.

use std::fs;

use crate::command_line::{Ended, folder, program};
use crate::scenarios::parse;

#[depth::large_test]
fn each_command_succeeds() {
    let folder = folder("manual");
    fs::write(folder.join("mine.txt"), blocks::code("simulator/scenario")).unwrap();
    let scripts = blocks::all().iter().filter(|block| block.language == "sh");
    let lines =
        scripts.flat_map(|block| block.code.lines()).chain(include_str!("../../../CONTRIBUTING.md").lines());
    let commands = lines.filter_map(|line| line.strip_prefix("cargo run")?.split_once(" -p sim -- "));
    for (_, command) in commands {
        let command = command.split(['#', '>']).next().unwrap_or_default();
        let mut args: Vec<&str> = command.split_whitespace().collect();
        // These take minutes, so only their arguments are checked. Other tests run them at a smaller size.
        if ["compare", "table", "quality", "bench"].contains(&args[0]) {
            args.push("--help");
        }
        assert_ne!(Ended::of(program().args(args).current_dir(&folder)).printed(0), "", "{command}");
    }
    for written in ["split.html", "split.jsonl", "seed.html"] {
        assert!(fs::metadata(folder.join(written)).is_ok_and(|file| file.len() > 0), "no {written}");
    }
}

#[depth::large_test]
fn the_command_of_the_readme_succeeds() {
    let commands = blocks::readme_commands();
    let command = commands.iter().find_map(|it| it.strip_prefix("cargo run -p sim -- ")).expect("a command");
    assert_ne!(Ended::of(program().args(command.split_whitespace())).printed(0), "", "{command}");
}

#[depth::large_test]
fn the_output_of_the_scenarios_is_current() {
    for (scenario, shown) in [
        (include_str!("../../scenarios/split_in_half.txt"), "simulator/split-output"),
        (blocks::code("simulator/scenario"), "simulator/scenario-output"),
    ] {
        let (transcript, _) = parse(scenario).transcript(1);
        assert!(transcript.contains(blocks::code(shown)), "{transcript}");
    }
}
