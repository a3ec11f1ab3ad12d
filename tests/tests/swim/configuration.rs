//! Sources of settings, and their precedence.

use std::time::Duration;

use adapter_std::epoch_now;

use crate::process::{Ended, Swim};
use crate::scratch::Scratch;

/// The effective settings.
fn shown(environment: &[(&str, &str)], args: &[&str]) -> Ended {
    Swim::run_in(environment, [&["config", "--show"], args].concat()).success()
}

fn line<'a>(ended: &'a Ended, key: &str) -> &'a str {
    let is_it = |line: &&String| line.trim_start_matches("# ").starts_with(&format!("{key} "));
    ended.lines.iter().find(is_it).unwrap_or_else(|| panic!("no {key}: {:?}", ended.lines))
}

/// S04, S05, S06: the command line has precedence over the environment, and that over the file.
#[test]
fn the_command_line_overrides_the_environment_and_that_the_file() {
    let scratch = Scratch::new();
    let file = scratch.file(
        "swim.toml",
        "name = 'file'\npeers = ['127.0.0.1:1', '127.0.0.1:2']\ncluster = 'file'\n\nprobe_interval = '3s'\n",
    );
    let environment =
        [("SWIM_NAME", "environment"), ("SWIM_PEERS", "127.0.0.1:3, 127.0.0.1:4"), ("SWIM_CLUSTER", "e")];
    let all = shown(&environment, &[&file, "--name", "option"]);
    assert_eq!(line(&all, "name"), "name = \"option\"  # --name");
    assert_eq!(line(&all, "peers"), "peers = [\"127.0.0.1:3\", \"127.0.0.1:4\"]  # SWIM_PEERS");
    assert_eq!(line(&all, "cluster"), "cluster = \"e\"  # SWIM_CLUSTER");
    assert_eq!(line(&all, "probe_interval"), format!("probe_interval = \"3s\"  # {file}:5"));
    assert_eq!(line(&all, "gossip_fanout"), "gossip_fanout = 3  # default");
    assert_eq!(line(&all, "bind"), "# bind is not set");
}

#[test]
fn an_address_without_a_port_has_the_usual_one() {
    let all = shown(&[("SWIM_JOIN", "db-1,::1"), ("SWIM_DNS", "127.0.0.53")], &["--bind", "10.0.0.1"]);
    assert_eq!(line(&all, "bind"), "bind = \"10.0.0.1:7946\"  # --bind");
    assert_eq!(line(&all, "join"), "join = [\"db-1:7946\", \"[::1]:7946\"]  # SWIM_JOIN");
    assert_eq!(line(&all, "dns"), "dns = [\"127.0.0.53:53\"]  # SWIM_DNS");
}

/// S05: the file has precedence over the variable. Trailing line breaks are ignored, and an unreadable file is refused.
#[test]
fn a_variable_may_name_a_file_with_the_value() {
    let scratch = Scratch::new();
    let name = scratch.file("name", "from a file\r\n");
    let all = shown(&[("SWIM_NAME", "plain"), ("SWIM_NAME_FILE", &name)], &[]);
    assert_eq!(line(&all, "name"), "name = \"from a file\"  # SWIM_NAME_FILE");
    let nothing = scratch.path("nothing");
    let ended = Swim::run_in(&[("SWIM_NAME", "plain"), ("SWIM_NAME_FILE", &nothing)], ["config", "--show"]);
    assert!(
        ended.refused(2).starts_with(&format!("error: SWIM_NAME_FILE: cannot read {nothing}: no such file"))
    );
}

/// S01: the preset provides the numbers that are not set.
#[test]
fn a_preset_provides_the_numbers_that_are_not_set() {
    let all = shown(&[("SWIM_PRESET", "wan"), ("SWIM_PROBE_TIMEOUT", "1s")], &[]);
    assert_eq!(line(&all, "probe_interval"), "probe_interval = \"5s\"  # default");
    assert_eq!(line(&all, "probe_timeout"), "probe_timeout = \"1s\"  # SWIM_PROBE_TIMEOUT");
}

#[test]
fn the_example_file_is_valid_and_contains_the_defaults() {
    let scratch = Scratch::new();
    let example = Swim::run(["config", "--example"]).lines.join("\n");
    let file = scratch.file("swim.toml", &example);
    let checked = Swim::run(["config", "--check", &file]).success();
    assert_eq!(checked.lines, [format!("{file} is valid, but incomplete: a node also needs key_file")]);
    let value_of = |line: &String| line.split("  # ").next().map(str::to_owned);
    let values = |args: &[&str]| shown(&[], args).lines.iter().map(value_of).collect::<Vec<_>>();
    assert_eq!(values(&[&file]), values(&[]));
    // The numbers that a preset provides are commented out, with the values of the default preset.
    let excluded = ["secret", "socket_mode"];
    let fits = |line: &&str| !excluded.iter().any(|key| line.starts_with(key));
    let uncommented: Vec<_> = example.lines().map(uncomment).filter(fits).collect();
    let file = scratch.file("all.toml", &uncommented.join("\n"));
    scratch.key("cluster.key");
    let all = shown(&[], &[&file]);
    let defaults = shown(&[], &[]);
    for default in defaults.lines.iter().filter(|line| line.ends_with("# default")) {
        let value = value_of(default);
        assert!(all.lines.iter().any(|line| value_of(line) == value), "{default}");
    }
    let unset = all.lines.iter().filter(|line| line.ends_with("is not set"));
    let expected = ["# socket_mode is not set", "# secret is not set"];
    assert_eq!(unset.collect::<Vec<_>>(), expected, "those that do not go with the others");
}

fn uncomment(line: &str) -> &str {
    let setting = line.strip_prefix("# ").filter(|rest| {
        rest.split_once(" = ")
            .is_some_and(|(key, _)| key.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_'))
    });
    setting.unwrap_or(line)
}

#[test]
fn no_command_prints_a_secret() {
    let scratch = Scratch::new();
    let secret = "5ec2e7".repeat(11)[..64].to_owned();
    let file =
        scratch.file("swim.toml", &format!("secret = ['{secret}']\nname = 'alice'\nbind = '127.0.0.1:0'"));
    let broken = format!("{}x", &secret[..63]);
    let commands = [
        (vec!["config", "--check", &file], "", 0),
        (vec!["config", "--show", &file], "", 0),
        (vec!["config", "--show"], &*secret, 0),
        (vec!["config", "--check"], &*broken, 2),
    ];
    for (args, variable, code) in commands {
        let environment = [("SWIM_SECRET", variable), ("SWIM_LOG", "trace")];
        let given = if variable.is_empty() { &environment[1..] } else { &environment[..] };
        let ended = Swim::run_in(given, &args);
        assert_eq!(ended.code(), Some(code), "{args:?}: {}", ended.stderr);
        let output = format!("{}{}", ended.lines.concat(), ended.stderr);
        assert!(!output.contains("5ec2e75ec2e7"), "{args:?}: {output}");
    }
    let mut node = Swim::start_in(&[("SWIM_LOG", "trace")], ["run", "--json", "--config", &file]);
    node.addr();
    let ended = node.leave();
    let output = format!("{}{}", ended.lines.concat(), ended.stderr);
    assert!(!output.contains("5ec2e75ec2e7"), "{output}");
}

/// S05: the secret of a cluster in the environment.
#[test]
fn a_node_can_be_configured_by_the_environment_alone() {
    let scratch = Scratch::new();
    let mut alice = Swim::node("alice", &scratch.encrypting_key("key"));
    let peers = alice.addr().to_string();
    let environment = [
        ("SWIM_NAME", "bob"),
        ("SWIM_BIND", "127.0.0.1:0"),
        ("SWIM_PEERS", &peers),
        ("SWIM_SECRET_FILE", &scratch.path("key")),
    ];
    let mut bob = Swim::start_in(&environment, ["run", "--json"]);
    bob.wait_for_member("joined", "alice");
    alice.wait_for_member("joined", "bob");
}

#[test]
fn a_source_with_precedence_replaces_another_kind_of_authentication() {
    let scratch = Scratch::new();
    let key = scratch.path("key");
    Swim::run(["keygen", &key]);
    let file = scratch.file("swim.toml", "plain = true");
    let all = shown(&[], &[&file, "--key-file", &key]);
    assert_eq!(line(&all, "plain"), "plain = false  # default");
    assert_eq!(line(&all, "key_file"), format!("key_file = [\"{key}\"]  # --key-file"));
    let all = shown(&[("SWIM_KEY_FILE", &key)], &["--plain"]);
    assert_eq!(line(&all, "key_file"), "# key_file is not set");
}

/// Kubernetes sets `SWIM_PORT` and other variables for a service named `swim`.
#[test]
fn only_unknown_variables_that_resemble_a_setting_are_refused() {
    let link = "tcp://10.0.0.1:7946";
    let all = shown(&[("SWIM_PORT", link), ("SWIM_DNS_PORT", link), ("SWIM_SERVICE_HOST", "10.0.0.1")], &[]);
    assert_eq!(all.stderr, "");
    let ended = Swim::run_in(&[("SWIM_NMAE", "x")], ["config", "--show"]);
    assert_eq!(ended.refused(2), "error: unknown variable SWIM_NMAE; did you mean SWIM_NAME?");
}

/// A cluster without keys adopts its first one. Meanwhile plain frames are accepted.
#[test]
fn a_node_with_a_key_accepts_plain_frames_for_a_limited_time() {
    let scratch = Scratch::new();
    let key = scratch.encrypting_key("key");
    let mut alice = Swim::node("alice", "--plain");
    let join = format!("{key} --join {} --plain-frames send --plain-until", alice.addr());
    let next_week = epoch_now().get() / 1_000 + 7 * 86_400;
    let next_week = jiff::Timestamp::UNIX_EPOCH + Duration::from_secs(next_week);
    let mut bob = Swim::node("bob", &format!("{join} {next_week}"));
    assert_eq!(bob.wait_for("listening", |_| true)["sealed"], false);
    bob.wait_for_member("joined", "alice");
    alice.wait_for_member("joined", "bob");
    let mut carol = Swim::node("carol", &format!("{join} 2001-01-01T00:00:00Z"));
    assert_eq!(carol.wait_for("listening", |_| true)["sealed"], true);
    carol.wait_for("join_failed", |_| true);
    let reported =
        "warning: plain_until has passed, so plain frames are refused; remove plain_frames and plain_until";
    assert_eq!(carol.leave().stderr, reported);
}

#[test]
fn an_empty_variable_for_the_settings_file_counts_as_unset() {
    assert_eq!(line(&shown(&[("SWIM_CONFIG", "")], &[]), "name"), "# name is not set");
}

/// Clients of a Unix socket have no address, so all of them count as one source.
#[test]
fn a_node_on_a_unix_socket_serves_as_many_streams_of_one_source_as_it_can() {
    for (bind, given, streams) in [
        ("unix:@swim", "", "64  # default"),
        ("unix:@swim", "3", "3  # SWIM_STREAMS_PER_SOURCE"),
        ("127.0.0.1:0", "", "8  # default"),
    ] {
        let environment = [("SWIM_BIND", bind), ("SWIM_PRESET", "lan"), ("SWIM_STREAMS_PER_SOURCE", given)];
        let environment = if given.is_empty() { &environment[..2] } else { &environment[..] };
        let all = shown(environment, &[]);
        assert_eq!(line(&all, "streams_per_source"), format!("streams_per_source = {streams}"));
    }
}

#[test]
fn the_settings_of_a_serf_agent_are_converted_for_a_node_beside_it() {
    let scratch = Scratch::new();
    let tags = scratch.file("tags.json", r#"{"role": "web", "drain": "yes"}"#);
    let serf = format!(
        r#"{{"node_name": "web-1", "bind": "10.0.0.1", "retry_join": ["10.0.0.2", "web-3/10.0.0.3:7000"],
        "tags_file": "{tags}", "encrypt_key": "s3cret", "rpc_auth": "t0ken", "log_level": "warn",
        "event_handlers": ["member-join,member-failed=./keep.sh", "./all.sh"]}}"#
    );
    let made = Swim::run(["config", "--from-serf", &scratch.file("serf.json", &serf)]).success();
    let expected = r#"name = "web-1"
set = { "drain" = "yes", "role" = "web" }
bind = "10.0.0.1:7947"
join = ["10.0.0.2:7947", "10.0.0.3:7001"]
key_file = ["/etc/swim/cluster.key"]
state = "/var/lib/swim/state"
preset = "lan"

# Once all nodes run:
# on = [{ event = "member-join,member-failed", run = "./keep.sh" }, { event = "*", run = "./all.sh" }]

# Once all agents have stopped:
# rpc = "127.0.0.1:7373"
# rpc_auth_file = "/etc/swim/rpc.token"

# Not converted:
# log_level: set SWIM_LOG in the environment"#;
    assert_eq!(made.lines.join("\n"), expected);
    let settings = expected.replace("\n# on", "\non").replace("\n# rpc", "\nrpc");
    scratch.file("rpc.token", "t0ken");
    let settings =
        settings.replace("/etc/swim/", &scratch.path("")).replace("/var/lib/swim/", &scratch.path(""));
    Swim::run(["keygen", &scratch.path("cluster.key")]);
    Swim::run(["config", "--check", &scratch.file("swim.toml", &settings)]).success();
}
