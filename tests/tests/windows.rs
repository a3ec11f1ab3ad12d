//! The program `swim` on Windows, which `.ci/run platforms windows` runs under Wine.

#![cfg(windows)]
#![forbid(unsafe_code)]

use std::fs;
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use serde_json::Value;

/// Longer than any step takes on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// The home folder of a user, removed on drop.
struct Home(PathBuf);

/// A running program, killed and reaped on drop.
struct Swim {
    child: Child,
    /// Lines of both outputs. The channel closes when the program ends.
    lines: Receiver<String>,
}

impl Home {
    fn new(name: &str) -> Self {
        let folder = std::env::temp_dir().join(format!("swim-{}-{name}", std::process::id()));
        fs::create_dir_all(&folder).expect("a folder");
        Self(folder)
    }

    fn start(&self, args: &str) -> Swim {
        let (output, writer) = io::pipe().expect("a pipe");
        let mut program = Command::new(env!("CARGO_BIN_EXE_swim-under-test"));
        program.args(args.split(' ')).env("LOCALAPPDATA", &self.0).stdin(Stdio::null());
        program.env("XDG_STATE_HOME", &self.0);
        program.stdout(writer.try_clone().expect("the same end")).stderr(writer);
        let child = program.spawn().expect("the program starts");
        let (tell, lines) = mpsc::channel();
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                let _unread = tell.send(line);
            }
        });
        Swim { child, lines }
    }

    /// Starts a node that prints JSON, on a port that the system chooses.
    fn node(&self, name: &str, more: &str) -> Swim {
        self.start(&format!("run --plain --json --name {name} --bind 127.0.0.1:0{more}"))
    }

    /// Runs the program to its end, and returns its exit code and output.
    fn run(&self, args: &str) -> (Option<i32>, String) {
        self.start(args).end()
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Swim {
    /// Waits for an event of this kind, about this member if one is named.
    fn wait_for(&self, event: &str, name: Option<&str>) -> Value {
        loop {
            let line = self.lines.recv_timeout(TIMEOUT).unwrap_or_else(|error| panic!("no {event}: {error}"));
            let value: Value = serde_json::from_str(&line).unwrap_or_else(|_| panic!("{line}"));
            if value["event"] == event && name.is_none_or(|name| value["name"] == name) {
                return value;
            }
        }
    }

    fn end(mut self) -> (Option<i32>, String) {
        let mut output = Vec::new();
        loop {
            match self.lines.recv_timeout(TIMEOUT) {
                Ok(line) => output.push(line),
                Err(mpsc::RecvTimeoutError::Disconnected) => break,
                Err(mpsc::RecvTimeoutError::Timeout) => panic!("it still runs after {output:?}"),
            }
        }
        (self.child.wait().expect("it has ended").code(), output.join("\n"))
    }
}

impl Drop for Swim {
    fn drop(&mut self) {
        // Fails only if it has already ended.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn nodes_find_each_other_and_leave_on_command() {
    let home = Home::new("nodes");
    let alice = home.node("alice", "");
    let addr = alice.wait_for("listening", None)["addr"].as_str().expect("an address").to_owned();
    let bob = home.node("bob", &format!(" --set role=db --join {addr}"));
    alice.wait_for("joined", Some("bob"));
    bob.wait_for("joined", Some("alice"));

    let (code, members) = home.run("members --rpc alice");
    assert!(code == Some(0) && members.contains("bob") && members.contains("role=db"), "{members}");
    let (code, output) = home.run("leave --rpc bob");
    assert_eq!(code, Some(0), "{output}");
    assert_eq!(bob.end().0, Some(0));
    alice.wait_for("left", Some("bob"));
    let (code, output) = home.run("leave");
    assert_eq!(code, Some(0), "{output}");
    assert_eq!(alice.end().0, Some(0));
}

/// Other users can reach the port, but cannot read the file with the token.
#[test]
fn a_node_refuses_commands_without_the_token_in_its_users_folder() {
    let home = Home::new("token");
    let alice = home.node("alice", "");
    alice.wait_for("listening", None);
    assert_eq!(home.run("info --rpc alice").0, Some(0));
    let file = fs::read_to_string(home.0.join("swim").join("alice.sock")).expect("a file of the node");
    let port = file.lines().next().expect("an address");
    let (code, output) = home.run(&format!("info --rpc {port}"));
    assert!(code == Some(1) && output.contains("requires a token"), "{output}");
}

#[test]
fn unsupported_features_of_windows_are_refused_with_advice() {
    let home = Home::new("refused");
    let settings = home.0.join("swim.toml");
    fs::write(&settings, r#"state = "C:\swim\state""#).expect("a file");
    for (args, remedy) in [
        ("--bind unix:/run/swim.sock", "use HOST:PORT"),
        (r"--bind C:\swim.sock", "expected HOST:PORT"),
        ("--join unix:/run/swim.sock", "use HOST:PORT"),
        ("--rpc /run/swim.sock", "use HOST:PORT"),
        (&format!("--config {}", settings.display()), "write state = 'C:"),
    ] {
        let (code, output) = home.run(&format!("run --plain --name alice {args}"));
        assert!(matches!(code, Some(1 | 2)) && output.contains(remedy), "{args}: {output}");
        assert_eq!(output.lines().count(), 1, "{output}");
    }
}

#[test]
fn a_cmd_command_can_respond_to_a_query() {
    let home = Home::new("handler");
    let alice = home.node("alice", " --on query:load=echo.it-is-%SERF_QUERY_NAME%");
    alice.wait_for("listening", None);
    let (code, output) = home.run("query load");
    assert!(code == Some(0) && output.contains("it-is-load"), "{output}");
}
