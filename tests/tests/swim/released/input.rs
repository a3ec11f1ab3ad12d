//! State files, keys, settings and command lines of earlier releases.

use std::collections::BTreeMap;

use super::Release;
use crate::process::{Ended, PATIENT, Swim};
use crate::scratch::Scratch;

/// Each release finds the cluster through a state file of the other, as after an upgrade and a downgrade.
pub(crate) fn state(release: &Release) {
    let scratch = Scratch::new();
    let state = format!("--plain {PATIENT} --state {}", scratch.path("state"));
    let mut alice = Swim::node("alice", &format!("--plain {PATIENT}"));
    let mut bob = release.node("bob", &format!("{state} --join {}", alice.addr()));
    bob.wait_for_member("joined", "alice");
    assert_eq!(bob.leave().code(), Some(0));
    alice.wait_for_member("left", "bob");
    for is_new in [true, false] {
        let mut bob = if is_new { Swim::node("bob", &state) } else { release.node("bob", &state) };
        bob.wait_for_member("joined", "alice");
        alice.wait_for_next("joined", "bob");
        if is_new {
            let version = format!(r#""version":"{}""#, env!("CARGO_PKG_VERSION"));
            let listed = bob.output("members --name bob --json");
            assert!(listed.contains(&version), "the state has that of the other release: {listed}");
        }
        assert_eq!(bob.leave().code(), Some(0));
        alice.wait_for_next("left", "bob");
    }
}

/// Release 0.1.0 kept the quotes that `docker run --env-file` passes on.
pub(crate) fn quoted_state(release: &Release) {
    let scratch = Scratch::new();
    let state = format!("run --bind 127.0.0.1:0 --json --plain --state {}", scratch.path("state"));
    let quoted = [("SWIM_NAME", "\"bob\""), ("SWIM_CLUSTER", "\"orders\"")];
    let settings = scratch.file("swim.toml", "cluster = '\"orders\"'");
    let mut before = Swim::node("alice", &format!("--plain --config {settings}"));
    let join = before.addr();
    let mut bob =
        Swim::start_other(&release.program, &quoted, format!("{state} --join {join}").split_whitespace());
    bob.wait_for_member("joined", "alice");
    assert_eq!(bob.leave().code(), Some(0));
    assert_eq!(before.leave().code(), Some(0));
    // The quotes disappear once all members are upgraded.
    let mut alice = Swim::node("alice", &format!("--plain --cluster orders --bind {join}"));
    let mut bob = Swim::start_in(&quoted, state.split_whitespace());
    bob.wait_for_member("joined", "alice");
    alice.wait_for_member("joined", "bob");
}

/// The keys that a release makes, and its example with all settings in force.
pub(crate) fn settings(release: &Release) {
    let scratch = Scratch::new();
    let key = scratch.path("cluster.key");
    assert_eq!(release.start(&format!("keygen {key}")).end().code(), Some(0));
    assert_eq!(Swim::run(["config", "--check", "--key-file", &key]).code(), Some(0));

    let example = release.start("config --example").end().lines;
    let lines =
        example.iter().map(|line| line.strip_prefix("# ").filter(|line| is_setting(line)).unwrap_or(line));
    // Leaves out a time that has passed by now, and a second way to set the key.
    let lines = lines.filter(|line| !line.starts_with("plain_until") && !line.starts_with("secret"));
    let file = scratch.file("swim.toml", &lines.collect::<Vec<_>>().join("\n"));
    let shown = |ended: Ended| {
        assert_eq!((ended.code(), &*ended.stderr), (Some(0), ""));
        given(&ended)
    };
    let args = format!("config --show {file}");
    let (now, before) = (shown(Swim::run(args.split(' '))), shown(release.start(&args).end()));
    assert!(before.len() > 30, "{before:?}");
    assert_eq!(now, before);
}

fn is_setting(line: &str) -> bool {
    let key = line.split_once(" = ").map_or("", |(key, _)| key);
    !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_')
}

/// Values by their variables in the first release. Since the second release, quotes and blanks around a value are
/// removed.
const VALUES: [(&str, &[&str]); 22] = [
    ("name", &["alice", "a,b", "a b"]),
    ("cluster", &["orders", "a,b"]),
    ("registers", &["role=web", "a=", "a=b=c", "a=\"x\""]),
    ("adapter", &["tokio"]),
    ("bind", &["127.0.0.1:0", "[::]:7946", "localhost:7946", "unix:/run/a,b", "unix:@a"]),
    ("socket_mode", &["600"]),
    ("advertise", &["10.0.0.5:0", "a.example.org:7946"]),
    ("peers", &["a:1", "unix:@a"]),
    ("discover", &["tasks.web", "tasks.web:9", "_swim._udp.example.org"]),
    ("dns", &["127.0.0.53:53"]),
    ("key_file", &["/etc/swim/cluster.key"]),
    ("plain_frames", &["accept", "send"]),
    ("state", &["/var/lib/swim/state", "a,b"]),
    ("state_interval", &["5s", "1h 2m"]),
    ("record", &["/var/lib/swim/trace"]),
    ("record_limit", &["5"]),
    ("preset", &["wan", "lan"]),
    ("probe_interval", &["1500ms"]),
    ("indirect_probes", &["2"]),
    ("health_max", &["0"]),
    ("datagram_limit", &["1400"]),
    ("max_members", &["100"]),
];

pub(crate) fn values(release: &Release) {
    for (key, texts) in VALUES {
        let (variable, option) = (format!("SWIM_{}", key.to_uppercase()), option(key));
        for text in texts {
            same(release, &[(&variable, text)], &[]);
            same(release, &[], &[&option, text]);
        }
    }
    same(release, &[("SWIM_PEERS", "a:1,b:2\nc:3"), ("SWIM_DNS", "127.0.0.1:53,127.0.0.2:53")], &[]);
    same(release, &[("SWIM_PLAIN", "true")], &[]);
    same(release, &[], &["--plain", "--set", "a=1", "--set", "b=2,3", "--join", "a:1", "--join", "b:2"]);
}

/// The second release parsed commas differently.
pub(crate) fn commas(release: &Release) {
    for text in ["a=1, state/leader=n1,b=2", "labels=a=1,b=2", "a=1,b="] {
        same(release, &[("SWIM_REGISTERS", text)], &[]);
        same(release, &[], &["--set", text]);
    }
}

/// Asserts that a release and this one derive the same settings.
fn same(release: &Release, environment: &[(&str, &str)], args: &[&str]) {
    let args = || ["config", "--show"].iter().chain(args);
    let before = Swim::start_other(&release.program, environment, args()).end();
    let now = Swim::run_in(environment, args());
    assert_eq!(before.code(), Some(0), "{environment:?} {:?}: {}", args(), before.stderr);
    assert_eq!(now.code(), Some(0), "{environment:?} {:?}: {}", args(), now.stderr);
    assert_eq!(given(&now), given(&before), "{environment:?} {:?}", args());
}

/// The settings that differ from the defaults, by their names in the first release.
pub(crate) fn given(shown: &Ended) -> BTreeMap<String, String> {
    let lines =
        shown.lines.iter().filter(|line| !line.ends_with("# default") && !line.ends_with("is not set"));
    let pairs = lines.filter_map(|line| line.split("  # ").next()?.split_once(" = "));
    let first_name = |key| match key {
        "join" => "peers",
        "set" => "registers",
        key => key,
    };
    pairs.map(|(key, value)| (first_name(key).into(), value.into())).collect()
}

fn option(key: &str) -> String {
    match key {
        "peers" => "--join".into(),
        "registers" => "--set".into(),
        key => format!("--{}", key.replace('_', "-")),
    }
}

/// Asserts that this release accepts all commands and options in the help of an earlier one.
pub(crate) fn options(release: &Release) {
    let mut help = release.start("--help").end();
    let first = help.lines.iter().position(|line| line == "Commands:").expect("a list of commands");
    help.lines.drain(..=first);
    help.lines.truncate(help.lines.iter().position(String::is_empty).expect("the end of the list"));
    let commands = words(&help, |line| line.strip_prefix("  "));
    assert!(commands.len() >= 5, "{commands:?}");
    for command in commands.iter().filter(|command| *command != "help") {
        let options = |help: &Ended| {
            words(help, |line| {
                let line = line.trim_start();
                line.split_once("--")
                    .filter(|(before, _)| before.is_empty() || before.len() == 4)
                    .map(|(_, line)| line)
            })
        };
        let before = options(&release.start(&format!("{command} --help")).end());
        let now = options(&Swim::run([command, "--help"]));
        let gone: Vec<_> = before.iter().filter(|option| !now.contains(option)).collect();
        assert!(gone.is_empty(), "{command}: {gone:?}");
    }
}

/// The first word of each line of a help text that `begin` accepts.
fn words<'a>(help: &'a Ended, begin: impl Fn(&'a str) -> Option<&'a str>) -> Vec<String> {
    assert_eq!(help.code(), Some(0), "{}", help.stderr);
    let words = help.lines.iter().filter_map(|line| begin(line)?.split([' ', '=', '[']).next());
    words.filter(|word| !word.is_empty()).map(Into::into).collect()
}
