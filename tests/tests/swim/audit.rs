//! Audit: events and logs of commands, and machine-readable output.

use std::process::Command;

use rustix::process::Signal;

use crate::process::{PROGRAM, Swim};
use crate::scratch::Scratch;

#[test]
fn a_node_reports_commands_with_their_senders_and_events_of_others() {
    let [mut alice, mut bob] = Swim::cluster([("alice", "--plain"), ("bob", "--plain")]);
    let user = Command::new("id").arg("-un").output().expect("it runs").stdout;
    let mut user = String::from_utf8(user).expect("a name");
    // A node shows the ID of a user from a directory service, as on macOS.
    let passwd = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    if !passwd.lines().any(|line| line.split(':').next() == Some(user.trim())) {
        user = format!("user {}", rustix::process::geteuid().as_raw());
    }
    for (args, reported) in [("set role=db", "set role = db"), ("event deploy v1", "event deploy")] {
        alice.output(args);
        let line = alice.wait_for("command", |event| event["command"] == reported);
        assert_eq!(line["by"], user.trim(), "{line}");
    }
    let event = bob.wait_for("user", |event| event["name"] == "deploy");
    assert_eq!((&event["by"], &event["bytes"]), (&"alice".into(), &2.into()));
    alice.output("members");
    let commands = alice.leave().events().into_iter().filter(|event| event["event"] == "command").count();
    assert_eq!(commands, 2, "reading is not reported");
}

#[test]
fn with_json_each_line_of_both_outputs_is_an_object() {
    let scratch = Scratch::new();
    let key = scratch.key("key");
    std::fs::write(scratch.path("state"), "SWIMSNAP\x01 and no more").expect("a file");
    let run = format!("run --name alice --bind 127.0.0.1:0 --json {key} --state {}", scratch.path("state"));
    let both = ["sh", "-c", "exec \"$@\" 2>&1", "sh"];
    let mut node = Swim::start_wrapped(&both, run.split(' '));
    // Any line that is not a JSON object fails the test.
    let warning = node.wait_for("warning", |_| true);
    assert!(
        warning["text"].as_str().is_some_and(|text| text.contains("cannot restore the state")),
        "{warning}"
    );
    assert!(warning["time"].is_string());
    node.wait_for("listening", |_| true);
    let refused =
        Swim::start_wrapped(&both, run.replace("--json", "--json --http 127.0.0.1:x").split(' ')).end();
    assert_eq!((refused.code(), refused.lines.len()), (Some(2), 1));
}

/// journald removes the priority prefix of a line, and colours important ones.
#[test]
fn lines_for_journald_have_a_priority() {
    tests::require::linux("has journald");
    let scratch = Scratch::new();
    std::fs::write(scratch.path("state"), "SWIMSNAP\x01 and no more").expect("a file");
    let run = format!("run --name alice --bind 127.0.0.1:0 --plain --state {}", scratch.path("state"));
    let journal = ["sh", "-c", "JOURNAL_STREAM=$(stat -Lc %d:%i /proc/self/fd/2) exec \"$@\"", "sh"];
    let node = Swim::start_wrapped(&journal, run.split(' '));
    assert!(
        node.wait_for_warning("cannot restore the state")
            .starts_with("<4>warning: cannot restore the state in ")
    );
    let plain = Swim::start(run.replace("--state", "--record-limit 0 --state").split(' ')).end();
    assert!(plain.stderr.starts_with("error: "), "{}", plain.stderr);
}

#[test]
fn a_monitor_prints_each_result_once_with_the_time() {
    let on = "user:deploy=printf 'a\\\\b\\n'; exit 3";
    let mut alice = Swim::node_with("alice", "--plain", &["--on", on]);
    alice.place();
    let mut monitor = alice.start_command(["monitor"]);
    monitor.wait_for_text("joined alice");
    alice.output("event deploy v1");
    let event = monitor.wait_for_text("event deploy: v1");
    let is_time = |text: &str| {
        text.bytes().map(|byte| if byte.is_ascii_digit() { b'0' } else { byte }).eq(*b"0000/00/00 00:00:00 ")
    };
    assert!(event.get(..20).is_some_and(is_time), "{event}");
    let result = monitor.wait_for_text("exit status: 3");
    assert!(result.contains(r"a\\b") && !result.contains(r"a\\\\b"), "escaped once: {result}");
    alice.output("event end");
    monitor.wait_for_text("event end");
    let results = monitor.lines.iter().filter(|line| line.contains("exit status: 3")).count();
    assert_eq!(results, 1, "{:?}", monitor.lines);
}

#[test]
fn a_suspected_member_is_shown_as_one() {
    // Otherwise it would be declared dead only after this test.
    let patient = "--plain --suspicion-multiplier 100 --probe-interval 2s";
    let [mut alice, bob] = Swim::cluster([("alice", patient), ("bob", "--plain")]);
    bob.signal(Signal::STOP);
    alice.wait_for_member("suspected", "bob");
    let listed = alice.command("members --json --status suspect").json();
    assert_eq!(
        (&listed["members"][0]["name"], &listed["members"][0]["status"]),
        (&"bob".into(), &"suspect".into())
    );
    assert!(alice.output("members --json --status alive").contains("bob"), "it may still be there");
}

#[test]
fn a_shell_completes_the_words_of_a_setting_and_the_names_of_members() {
    tests::require::program("bash");
    let scratch = Scratch::new();
    let folder = scratch.path("");
    let mut alice = Swim::start_in(
        &[("XDG_RUNTIME_DIR", &folder)],
        ["run", "--name", "web-1$(touch owned)", "--bind", "127.0.0.1:0", "--plain", "--json"],
    );
    alice.place();
    std::fs::create_dir(scratch.path("bin")).expect("a folder");
    std::os::unix::fs::symlink(PROGRAM, scratch.path("bin/swim")).expect("a link");
    let complete = |line: &str| {
        let script = format!(
            "PATH=$PWD/bin:$PATH; eval \"$(swim completions bash)\"; COMP_WORDS=({line}); COMP_CWORD=$((${{#COMP_WORDS[@]}} - 1))
             function=$(complete -p swim | sed 's/.*-F \\([^ ]*\\).*/\\1/')
             $function swim \"${{COMP_WORDS[COMP_CWORD]}}\" \"${{COMP_WORDS[COMP_CWORD - 1]}}\"; printf '%s\\n' \"${{COMPREPLY[@]}}\""
        );
        let mut bash = Command::new("bash");
        bash.args(["--norc", "-c", &script])
            .current_dir(&folder)
            .env("XDG_RUNTIME_DIR", &folder)
            .env("TMPDIR", &folder);
        let ended = bash.output().expect("bash runs");
        String::from_utf8(ended.stdout).expect("UTF-8").trim_end().to_owned()
    };
    assert_eq!(complete("swim run --preset ''"), "local\nlan\nwan");
    assert_eq!(complete("swim run --adapter t"), "tokio");
    assert_eq!(complete("swim force-leave we"), "web-1\\$\\(touch\\ owned\\)");
    assert_eq!(complete("swim query --node ''"), "web-1\\$\\(touch\\ owned\\)");
    assert!(!std::path::Path::new(&scratch.path("owned")).exists(), "a name is not executed");
}
