//! The threats of `threats.txt`, which `SECURITY.md` names.

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// True if the test, scenario or part of a step that a command of `threats.txt` runs exists.
fn exists(command: &str) -> bool {
    let is_optimized = command.contains(" --profile search");
    match command.replace(" --profile search", "").split(' ').collect::<Vec<_>>()[..] {
        ["cargo", "test", "-p", package, name] => {
            sources(&root().join(package)).any(|path| has_test(&read(&path), name, is_optimized))
        }
        ["cargo", "run", "-p", "sim", "--", "run", name] => {
            root().join(format!("sim/scenarios/{name}.txt")).is_file()
        }
        [".ci/run", step, part] => {
            read(&root().join(".ci/steps").join(step)).contains(&format!("\npart_{part}() "))
        }
        _ => false,
    }
}

/// The attribute is on the line above.
fn has_test(source: &str, name: &str, is_optimized: bool) -> bool {
    let function = format!("fn {name}(");
    source.match_indices(&function).any(|(at, _)| {
        let above = source[..at].trim_end();
        above.ends_with("#[test]") || is_optimized && above.ends_with("#[depth::large_test]")
    })
}

/// Rust files in a folder and its subfolders.
fn sources(folder: &Path) -> Box<dyn Iterator<Item = PathBuf>> {
    let entries = fs::read_dir(folder).unwrap_or_else(|error| panic!("{}: {error}", folder.display()));
    Box::new(entries.flat_map(|entry| {
        let path = entry.expect("a file").path();
        let is_source = path.extension().is_some_and(|extension| extension == "rs");
        let below = path.is_dir() && path.file_name().is_some_and(|name| name != "target");
        let below = below.then(|| sources(&path)).into_iter().flatten();
        is_source.then(|| path.clone()).into_iter().chain(below.collect::<Vec<_>>())
    }))
}

#[test]
fn every_threat_has_a_test_and_every_test_exists() {
    let list = include_str!("../../threats.txt");
    for threat in list.split("\n\n").skip(1) {
        let (name, commands) = threat.split_once('\n').expect("a threat, and commands");
        for command in commands.lines() {
            assert!(exists(command.trim()), "{name}: `{}` does not exist", command.trim());
        }
        assert!(!commands.is_empty(), "nothing shows that this is met: {name}");
    }
}

#[test]
fn a_missing_test_is_detected() {
    let commands = [
        "cargo test -p tests a_missing_test_is_detected",
        "cargo test -p tests no_such_test",
        "cargo run -p sim -- run none",
        ".ci/run lint none",
    ];
    assert_eq!(commands.map(exists), [true, false, false, false]);
}

#[test]
fn only_the_simulated_kernel_and_the_exit_hook_have_unsafe_code() {
    let workspace = read(&root().join("Cargo.toml"));
    assert!(workspace.contains("\nunsafe_code = \"forbid\"\n"));
    let members =
        workspace.split_once("members = [").and_then(|(_, rest)| rest.split_once(']')).expect("a list").0;
    let has_own_lints = |member: &&str| ["sim-kernel", "swim-driver"].contains(member);
    for member in members.split('"').skip(1).step_by(2).filter(|member| !has_own_lints(member)) {
        let manifest = read(&root().join(member).join("Cargo.toml"));
        assert!(
            manifest.contains("[lints]\nworkspace = true"),
            "{member} does not use the lints of the workspace"
        );
    }

    assert!(read(&root().join("swim-driver/Cargo.toml")).contains("\nunsafe_code = \"deny\"\n"));
    let (mut paths, mut exempt) = (vec![root().join("swim-driver/src")], Vec::new());
    while let Some(path) = paths.pop() {
        match std::fs::read_dir(&path) {
            Ok(entries) => paths.extend(entries.map(|entry| entry.expect("a file").path())),
            Err(_) if read(&path).contains("unsafe_code") => exempt.push(path),
            Err(_) => {}
        }
    }
    assert_eq!(exempt, [root().join("swim-driver/src/system/at_exit.rs")]);
}
