//! The program as its users start it.

#![cfg(target_os = "linux")]
#![forbid(unsafe_code)]

use std::ffi::OsStr;
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value, json};
use swim_core::Keyring;

const SWIM: &str = env!("CARGO_BIN_EXE_swim");

/// Runs the program to its end. Returns its exit code, and what it printed on either output.
fn run(args: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(SWIM).args(args).output().expect("it starts");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).trim_end().into())
}

/// Returns the first line of a node that a shell starts with `$@`. The node leaves when its output is closed.
fn first_line(script: &str, args: &[&str]) -> String {
    let mut command = Command::new("sh");
    command.args(["-c", script, "sh", SWIM, "run", "--name", "alice", "--plain", "--rpc", "off"]);
    command.args(["--bind", "127.0.0.1:0"]).args(args).env("SWIM_DEFAULT_STATE", "off");
    let mut node = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts");
    let mut line = String::new();
    BufReader::new(node.stdout.take().expect("a pipe")).read_line(&mut line).expect("a line");
    assert!(node.wait().expect("it ends").success(), "{line}");
    line
}

/// A new folder for one test.
fn folder(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _missing = fs::remove_dir_all(&folder);
    fs::create_dir_all(&folder).expect("a folder");
    folder
}

#[test]
fn options_with_one_hyphen_are_answered_with_those_of_swim() {
    let converted = "`swim config --from-serf`, followed by all options of `serf agent`, converts them";
    for (args, answer) in [
        (
            "run -event-handler=./x.sh -tag role=web",
            format!("-event-handler; did you mean --on? {converted}"),
        ),
        ("run -tag role=web", format!("-tag; did you mean --set? {converted}")),
        ("run --plain -join 10.0.0.1", format!("-join; did you mean --join? {converted}")),
        ("run -log-level=debug", format!("-log-level; set SWIM_LOG in the environment. {converted}")),
        ("run --log-level debug", format!("--log-level; set SWIM_LOG in the environment. {converted}")),
        ("run -probe-interval=2s", "-probe-interval; did you mean --probe-interval?".into()),
        ("members -status=alive", "-status; did you mean --status?".into()),
        ("members -rpc-addr=127.0.0.1:7373", "-rpc-addr; did you mean --rpc?".into()),
        ("keys -install=k", "-install; did you mean `swim keys install`?".into()),
        ("members -detailed", "-detailed; see --help".into()),
    ] {
        let answer = format!("error: unknown option {answer}");
        assert_eq!(run(&args.split(' ').collect::<Vec<_>>()), (Some(2), answer), "{args}");
    }
}

#[test]
fn a_second_value_is_explained() {
    let cure = "takes one value. Put quotes around a value with spaces, or repeat";
    for (args, word, option) in [
        ("run --plain --on member-failed ./page.sh", "./page.sh", "--on"),
        ("run --join 10.0.0.1 10.0.0.2", "10.0.0.2", "--join"),
    ] {
        let answer = format!("error: unexpected argument '{word}': {option} {cure} {option}");
        assert_eq!(run(&args.split(' ').collect::<Vec<_>>()), (Some(2), answer), "{args}");
    }
    // Not UTF-8.
    let output = Command::new(SWIM).arg("run").arg(OsStr::from_bytes(b"\xff")).output().expect("it starts");
    assert_eq!(output.status.code(), Some(2));
    let unexplained = "error: unexpected argument 'b' found; see --help";
    assert_eq!(run(&["run", "--plain", "b"]), (Some(2), unexplained.into()));
}

#[test]
fn the_options_and_files_of_serf_can_be_given_in_either_form() {
    let folder = folder("from-serf");
    let file = folder.join("serf.json");
    fs::write(&file, r#"{"node_name": "web-1"}"#).expect("a file");
    let file = file.to_str().expect("UTF-8");
    let expected = run(&["config", "--from-serf", file]);
    assert!(expected.0 == Some(0) && expected.1.starts_with("name = \"web-1\"\n"), "{expected:?}");
    for args in [
        &["config", file, "--from-serf"][..],
        &["config", "--from-serf", "-config-file", file],
        &["config", "--from-serf", "-config-dir", folder.to_str().expect("UTF-8")],
        &["config", "--from-serf", "-node=web-1", "-bind", "0.0.0.0"],
    ] {
        assert_eq!(run(args), expected, "{args:?}");
    }
}

#[test]
fn a_node_creates_the_folders_of_its_files() {
    let folder = folder("missing");
    let [state, record] = ["a/b/state", "c/record"].map(|file| folder.join(file).display().to_string());
    let files = ["--state", &state, "--record", &record];
    let checked = run(&[&["config", "--check", "--plain"], &files[..]].concat());
    assert_eq!(checked.0, Some(0), "{}", checked.1);
    assert!(!folder.join("a").exists(), "a check changes nothing");
    first_line("exec \"$@\"", &files);
    assert!(Path::new(&state).is_file() && Path::new(&record).is_file());
    let below = format!("{state}/state");
    let refused = run(&["config", "--check", "--plain", "--state", &below]);
    let why = format!(
        "error: cannot write the state to {below}: a component of the path is not a directory: choose another path"
    );
    assert_eq!(refused, (Some(1), why));
}

#[test]
fn a_line_has_its_date_unless_a_journal_adds_it() {
    let line = first_line("exec \"$@\"", &[]);
    let date = line.split(' ').next().unwrap_or_default();
    assert!(
        date.len() == "2026-12-23T04:57:27Z".len() && date.starts_with("20") && date.ends_with('Z'),
        "{line}"
    );
    let line = first_line("JOURNAL_STREAM=$(stat -Lc %d:%i /proc/$$/fd/1) exec \"$@\"", &[]);
    assert!(line.starts_with("listening    alice "), "{line}");
}

#[test]
fn an_event_names_the_members_that_its_version_of_messaging_does_not_reach() {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("socket").display().to_string();
    let mut command = Command::new(SWIM);
    command.args(["run", "--name", "alice", "--cluster", "tests", "--plain", "--json"]);
    command.args(["--bind", "127.0.0.1:0", "--rpc", &socket, "--state", "off"]);
    let mut node = command.stdout(Stdio::piped()).stderr(Stdio::null()).spawn().expect("it starts");
    let mut lines = BufReader::new(node.stdout.take().expect("a pipe")).lines();
    let listening: Value = serde_json::from_str(&lines.next().expect("a line").expect("text")).expect("JSON");
    let event = ["event", "deploy", "--rpc", &socket];
    assert_eq!(run(&event), (Some(0), "sent deploy to all members".into()));

    let old = adapter_std::member("tests", "old", Keyring::plain()).bind("127.0.0.1:0");
    let (old, _events) = old.spawn().expect("a member");
    // Release 0.10 announces its topics in this register.
    old.with(|node, now| node.set(now, "talk/0", &[0; 8])).expect("room");
    old.join(&[listening["addr"].as_str().expect("an address").parse::<SocketAddr>().expect("valid")]);
    old.joined().expect("the node responds");
    assert!((0..1_000).any(|_| run(&["members", "--rpc", &socket]).1.contains("old")), "the node lists it");

    let (code, text) = run(&event);
    assert_eq!((code, text.lines().next()), (Some(0), Some("sent deploy to all members except old")));
    assert!(text.contains("another version of messaging do not receive the event: old; upgrade"), "{text}");
    let output = Command::new(SWIM).args(event).arg("--json").output().expect("it starts");
    let object: Value = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(object, json!({"sent": "deploy", "except": ["old"]}));
    drop(lines);
    assert!(node.wait().expect("it ends").success());
}

#[test]
fn only_static_programs_are_packed() {
    let build = concat!(env!("CARGO_MANIFEST_DIR"), "/../packaging/build");
    let output = Command::new(build).arg(SWIM).output().expect("it starts");
    let text = String::from_utf8_lossy(&output.stderr);
    // The script reads the program's headers with Python.
    let has_python = Command::new("python3").arg("--version").output().is_ok();
    let why = if has_python { "is not a static program" } else { "python3 is missing" };
    assert!(!output.status.success() && text.contains(why), "{text}");
}
