//! State files.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use crate::process::{NO_ROOM, Swim, eventually, has};
use crate::scratch::Scratch;

/// Two nodes that know each other. Bob has a state file.
fn pair(options: &str) -> [Swim; 2] {
    Swim::cluster([("alice", "--plain"), ("bob", &format!("--plain {options}"))])
}

/// Runs a node until its first event, and returns its standard error output.
fn run(name: &str, options: &str) -> String {
    let mut node = Swim::node(name, &format!("--plain {options}"));
    node.addr();
    let ended = node.leave().success();
    assert!(has(&ended.events(), "left", name));
    ended.stderr
}

#[test]
fn a_node_that_left_rejoins_through_its_state() {
    let scratch = Scratch::new();
    let state = format!("--state {}", scratch.path("bob"));
    let [mut alice, bob] = pair(&state);
    let first = alice.wait_for_member("joined", "bob");
    assert_eq!(bob.leave().code(), Some(0));
    alice.wait_for_member("left", "bob");
    let mut bob = Swim::node("bob", &format!("--plain {state} --set role=web"));
    bob.wait_for_member("joined", "alice");
    let second = alice.wait_for_next("joined", "bob");
    assert!(second["epoch"].as_u64() > first["epoch"].as_u64());
    alice.wait_for("updated", |event| event["name"] == "bob" && event["key"] == "role");
    assert!(!fs::exists(scratch.path("bob.new")).expect("the folder"), "nothing is left beside it");
}

#[test]
fn a_node_that_crashed_rejoins_through_its_last_state() {
    let scratch = Scratch::new();
    // The file is written because of the new member, not because the interval has passed.
    let state = format!("--state {} --state-interval 1day", scratch.path("bob"));
    let [mut alice, bob] = pair(&state);
    let is_written = || {
        let bytes = fs::read(scratch.path("bob")).expect("the state");
        bytes.windows(5).any(|window| window == b"alice")
    };
    assert!(eventually(is_written), "the state names alice some time");
    bob.crash();
    let _bob = Swim::node("bob", &format!("--plain {state}"));
    alice.wait_for_return("bob");
}

/// A host that was taken out of service stays out of service.
#[test]
fn registers_that_commands_set_survive_a_restart() {
    let scratch = Scratch::new();
    let options = format!("--plain --set role=web --state {}", scratch.path("alice"));
    let [alice] = Swim::cluster([("alice", &options)]);
    alice.output("set drain=yes");
    alice.output("unset role");
    alice.crash();
    let [alice] = Swim::cluster([("alice", &options)]);
    let members = alice.output("members --json");
    assert!(members.contains(r#""tags":{"drain":"yes"}"#), "{members}");
}

/// Simulates a busy disk: the new file is a pipe that is not read.
#[test]
fn a_node_waits_for_its_last_state_to_be_written() {
    tests::require::linux("is known to refuse the sync of a pipe");
    let scratch = Scratch::new();
    let state = format!("--state {} --state-interval 1day", scratch.path("alice"));
    let mut alice = Swim::node("alice", &format!("--plain {state} --discover tasks.web --dns 127.0.0.1:1"));
    alice.addr();
    let pipe = scratch.path("alice.new");
    assert!(Command::new("mkfifo").arg(&pipe).status().expect("mkfifo starts").success());
    alice.signal(Signal::TERM);
    alice.wait_for("ended", |_| true);
    assert!(!alice.has_ended(Duration::from_secs(6)), "it waits for its disk");
    fs::read(pipe).expect("the state");
    let ended = alice.end();
    // A pipe cannot be synced. The node has left nevertheless, and a service manager must not restart it.
    assert!(ended.stderr.starts_with("warning: cannot write the state to "), "{}", ended.stderr);
    assert_eq!(ended.code(), Some(0));
    assert_eq!(ended.events().last().expect("some")["event"], "ended", "it looks for no members any more");
}

#[test]
fn a_state_behind_symbolic_links_is_written_to_their_target() {
    let scratch = Scratch::new();
    let [link, further, elsewhere, state] =
        ["link", "further", "elsewhere", "elsewhere/state"].map(|name| scratch.path(name));
    fs::create_dir(elsewhere).expect("a folder");
    symlink("further", &link).expect("a link");
    symlink("elsewhere/state", &further).expect("a link");
    let [first, second] = [(); 2].map(|()| {
        assert_eq!(run("bob", &format!("--state {link}")), "");
        fs::read(&state).expect("a state")
    });
    assert_ne!(first, second, "where nothing was at first, and where a state was");
    for link in [link, further] {
        assert!(fs::symlink_metadata(&link).expect("it is there").is_symlink(), "{link}");
    }
}

#[test]
fn registers_come_from_the_settings_and_not_from_the_state() {
    let scratch = Scratch::new();
    let state = format!("--plain --state {}", scratch.path("bob"));
    let mut bob = Swim::node("bob", &format!("{state} --set role=web --set zone=a"));
    bob.wait_for("updated", |event| event["key"] == "zone");
    assert_eq!(bob.leave().code(), Some(0));
    let mut bob = Swim::node("bob", &format!("{state} --set role=web"));
    let mut alice = Swim::node("alice", &format!("--plain --join {}", bob.addr()));
    alice.wait_for("updated", |event| event["name"] == "bob" && event["key"] == "role");
    let seen = alice.events();
    assert!(!seen.iter().any(|event| event["key"] == "zone"), "{seen:?}");
}

/// The next start may run another version.
#[test]
fn a_state_does_not_have_the_version_of_the_program() {
    let scratch = Scratch::new();
    run("bob", &format!("--set role=web --state {}", scratch.path("bob")));
    let saved = String::from_utf8_lossy(&fs::read(scratch.path("bob")).expect("a state")).into_owned();
    assert!(saved.contains("role") && !saved.contains("swim/version"), "{saved:?}");
}

/// Starts a node with this state file, and returns its warning.
fn warned(scratch: &Scratch, content: &[u8]) -> String {
    let path = scratch.path("state");
    fs::write(&path, content).expect("a file");
    run("bob", &format!("--state {path}")).replace(&path, "STATE")
}

#[test]
fn an_unusable_state_causes_a_warning_and_the_node_starts_empty() {
    let scratch = Scratch::new();
    let path = scratch.path("good");
    for (name, cluster) in [("bob", "swim"), ("carol", "swim"), ("bob", "other")] {
        run(name, &format!("--cluster {cluster} --state {path}-{name}-{cluster}"));
    }
    let good = fs::read(format!("{path}-bob-swim")).expect("a state");
    assert_eq!(warned(&scratch, &good), "", "a valid state causes no warning");
    let reported = "warning: cannot restore the state in STATE, so this node starts empty: ";
    for torn in [&good[..good.len() / 2], &good[..good.len() - 1], &good[..9], &good[..4], &[]] {
        assert_eq!(warned(&scratch, torn), format!("{reported}the snapshot is cut short or damaged"));
    }
    let mut old = good;
    old[8] = 0;
    assert_eq!(warned(&scratch, &old), format!("{reported}a snapshot of version 0, and only 1 is known"));
    let others = [("carol-swim", "a member with another name"), ("bob-other", "another cluster")];
    for (file, of) in others {
        let other = fs::read(format!("{path}-{file}")).expect("a state");
        let expected = format!("{reported}the snapshot is of {of}. It was renamed to STATE.last");
        assert_eq!(warned(&scratch, &other), expected);
        assert_eq!(fs::read(scratch.path("state.last")).expect("it is kept"), other);
    }
}

#[test]
fn a_state_whose_first_bytes_are_damaged_is_kept_and_the_node_starts() {
    let scratch = Scratch::new();
    let path = scratch.path("state");
    run("bob", &format!("--state {path}"));
    let good = fs::read(&path).expect("a state");
    for at in [0, 3, 7] {
        let mut damaged = good.clone();
        damaged[at] ^= 0x20;
        let reported = warned(&scratch, &damaged);
        assert!(reported.ends_with("It was renamed to STATE.last"), "{reported}");
        assert_eq!(fs::read(scratch.path("state.last")).expect("it is kept"), damaged);
    }
}

/// Asserts that a node refuses to use a foreign file for its state or trace, and leaves it unchanged.
fn refused(option: &str, name: &str, foreign: &str, kind: &str) {
    let scratch = Scratch::new();
    let (path, other) = (scratch.path(name), scratch.file(foreign, "precious"));
    let ended =
        Swim::run(format!("run --name bob --bind 127.0.0.1:0 --plain --{option} {path}").split_whitespace());
    let line = format!("error: {other} is {kind}");
    assert_eq!((ended.code(), ended.stderr), (Some(2), line));
    assert_eq!(fs::read_to_string(&other).expect("it is there"), "precious");
    let there = fs::read_dir(scratch.path(".")).expect("the folder").count();
    assert_eq!(there, 1, "nothing is left beside it");
}

#[test]
fn a_foreign_file_is_never_overwritten_with_a_state() {
    refused(
        "state",
        "key",
        "key",
        "not a swim state file and was not overwritten; choose another name, or remove it",
    );
    refused(
        "state",
        "key",
        "key.new",
        "not a swim state file and was not overwritten; choose another name, or remove it",
    );
}

#[test]
fn a_file_beside_the_target_of_a_link_is_never_overwritten() {
    let scratch = Scratch::new();
    let (link, other) = (scratch.path("link"), scratch.file("state.new", "precious"));
    symlink("state", &link).expect("a link");
    let ended =
        Swim::run(format!("run --name bob --bind 127.0.0.1:0 --plain --state {link}").split_whitespace());
    assert_eq!(ended.code(), Some(2), "{}", ended.stderr);
    assert_eq!(fs::read_to_string(&other).expect("it is there"), "precious");
}

#[test]
fn a_foreign_file_is_never_moved_or_overwritten_with_a_trace() {
    refused(
        "record",
        "key",
        "key",
        "not a swim trace and was not overwritten: choose another name, or remove it",
    );
    refused(
        "record",
        "key",
        "key.last",
        "not a swim trace and was not overwritten: choose another name, or remove it",
    );
}

/// For example if a whole site loses power within seconds of its first start.
#[test]
fn a_restart_without_known_members_is_reported() {
    let scratch = Scratch::new();
    let state = format!("--plain --state {}", scratch.path("bob"));
    let mut bob = Swim::node("bob", &state);
    bob.addr();
    bob.crash();
    let reported = Swim::node("bob", &state).wait_for("alone", |_| true);
    assert!(reported["reason"].as_str().expect("words").contains("--join"), "{reported}");
}

#[test]
fn a_node_starts_with_a_state_that_a_power_failure_filled_with_zeros() {
    let zeros = [0; 4_096];
    let scratch = Scratch::new();
    let reported = "warning: cannot restore the state in STATE, so this node starts empty: ";
    assert_eq!(
        warned(&scratch, &zeros),
        format!("{reported}the file contains only zeros, as after a power failure")
    );
    for name in ["state.new", "trace", "trace.new", "trace.last"] {
        fs::write(scratch.path(name), zeros).expect("a file");
        let files = format!("--state {} --record {}", scratch.path("state"), scratch.path("trace"));
        run("bob", &files);
    }
}

#[test]
fn an_intact_state_beside_a_damaged_one_is_used() {
    let scratch = Scratch::new();
    let [mut alice, bob] = pair(&format!("--state {}", scratch.path("bob")));
    assert_eq!(bob.leave().code(), Some(0));
    alice.wait_for_member("left", "bob");
    let whole = fs::read(scratch.path("bob")).expect("a state");
    fs::write(scratch.path("bob.new"), &whole).expect("a file");
    fs::write(scratch.path("bob"), &whole[..whole.len() / 2]).expect("a file");
    let mut bob = Swim::node("bob", &format!("--plain --state {}", scratch.path("bob")));
    bob.wait_for_member("joined", "alice");
    let stderr = bob.leave().stderr;
    assert!(stderr.contains(&format!("starts with the one in {}: ", scratch.path("bob.new"))), "{stderr}");
}

#[test]
fn a_node_on_a_full_disk_warns_and_uses_what_it_can_read() {
    let scratch = Scratch::new();
    let state = format!("--plain --state {}", scratch.path("bob"));
    let [mut alice, bob] = pair(&format!("--state {}", scratch.path("bob")));
    assert_eq!(bob.leave().code(), Some(0));
    alice.wait_for_member("left", "bob");
    let run = format!("run --name bob --bind 127.0.0.1:0 --json {state}");
    let mut bob = Swim::start_wrapped(&NO_ROOM, run.split(' '));
    bob.wait_for_member("joined", "alice");
    let stderr = bob.leave().stderr;
    let reported = format!("warning: cannot write the state to {}: ", scratch.path("bob"));
    assert!(stderr.starts_with(&reported), "{stderr}");
}

#[test]
fn two_nodes_with_one_state_are_refused_with_the_name_of_the_first() {
    let scratch = Scratch::new();
    let state = scratch.path("state");
    let mut alice = Swim::node("alice", &format!("--plain --state {state}"));
    alice.addr();
    let refused = Swim::node("bob", &format!("--plain --state {state}")).end();
    let holder = format!("alice (process {})", alice.id());
    let line = format!("error: the state file {state} is in use by {holder}: give each node its own file");
    assert_eq!((refused.code(), refused.stderr), (Some(1), line));
    alice.crash();
    Swim::node("alice", &format!("--plain --state {state}")).addr();
}

#[test]
fn a_state_of_a_newer_version_is_kept() {
    let scratch = Scratch::new();
    let path = scratch.path("state");
    run("bob", &format!("--state {path}"));
    let mut newer = fs::read(&path).expect("a state");
    newer[8] = 2;
    let why = "a snapshot of version 2, and only 1 is known. It was renamed to STATE.last";
    assert_eq!(
        warned(&scratch, &newer),
        format!("warning: cannot restore the state in STATE, so this node starts empty: {why}")
    );
    assert_eq!(fs::read(scratch.path("state.last")).expect("it is kept"), newer);
    // Other files with this name are not state files of any version.
    fs::write(&path, &newer).expect("a file");
    scratch.file("state.last", "precious");
    let refused = Swim::node("bob", &format!("--plain --state {path}")).end();
    assert_eq!((refused.code(), fs::read(&path).expect("a state")), (Some(2), newer));
    assert_eq!(fs::read_to_string(scratch.path("state.last")).expect("it is there"), "precious");
}

#[test]
fn a_node_keeps_its_tags_channels_and_keys_by_default_and_changes_no_key_without_a_state() {
    let scratch = Scratch::new();
    let (old, _, new) = (scratch.encrypting_key("old"), scratch.encrypting_key("new"), scratch.path("new"));
    let start = |more: &str| {
        let args = format!("run --json --name alice --bind 127.0.0.1:0 {old} {more}");
        let mut node = Swim::start_in(&[("XDG_STATE_HOME", &scratch.path("home"))], args.split_whitespace());
        node.place();
        node
    };
    let alice = start("");
    for command in ["set role=db", "state set mode on", &format!("keys install {new}")] {
        alice.output(command);
    }
    let keys = alice.output("keys list");
    alice.leave().success();
    assert!(fs::exists(scratch.path("home/swim/swim/alice.state")).expect("a folder"));
    let alice = start("");
    assert!(alice.output("members").contains("role=db"));
    assert_eq!([alice.output("state get mode"), alice.output("keys list")], ["on".into(), keys]);
    for other in ["--cluster shop", "--state off"] {
        start(other).command("state get mode").refused(1);
    }
    let refused = start("--state off").command(&format!("keys install {new}"));
    assert!(
        refused.code() == Some(1)
            && format!("{}{:?}", refused.stderr, refused.lines).contains("state is off")
    );
}

#[test]
fn a_state_follows_a_rotation_of_keys_but_not_a_move_to_another_cluster() {
    let scratch = Scratch::new();
    let state = format!("--state {}", scratch.path("state"));
    let [staging, rotated, production] = ["staging", "rotated", "production"].map(|name| scratch.key(name));
    let [host] = Swim::cluster([("host", &format!("{staging} {state}"))]);
    host.output("state set mode test");
    host.output("set role=canary");
    host.leave().success();
    let [host] = Swim::cluster([("host", &format!("{rotated} {state}"))]);
    assert_eq!(host.output("state get mode"), "test");
    host.leave().success();

    let [seed, host] = Swim::cluster([("seed", &production), ("host", &format!("{production} {state}"))]);
    host.wait_for_warning("it is from another cluster");
    for node in [&host, &seed] {
        node.command("state get mode").refused(1);
        assert!(!node.output("members").contains("canary"));
    }
}

#[test]
fn a_node_that_starts_from_the_image_of_another_does_not_get_its_tags() {
    let scratch = Scratch::new();
    let options = format!("--plain --state {}", scratch.path("state"));
    let [first] = Swim::cluster([("db-1", &options)]);
    first.output("set role=primary");
    first.leave().success();
    for _ in 0..2 {
        let [second] = Swim::cluster([("db-2", &options)]);
        assert!(!second.output("members").contains("primary"));
        second.leave().success();
    }
    assert!(fs::read_to_string(scratch.path("state.tags.last")).expect("they are kept").contains("primary"));
}
