//! What operators see of state channels and locks: lines of the log, handlers, and HTTP.

use adapter_std::{Keyring, member};
use serde_json::{Value, json};

use crate::handlers::{lines_until, pipe};
use crate::http::{get, object, site};
use crate::locks::{alice, lock};
use crate::process::{Swim, eventually};
use crate::scratch::Scratch;

#[test]
fn each_node_logs_a_change_with_its_writer_and_without_its_value() {
    let scratch = Scratch::new();
    let (tokens, token) = (scratch.file("tokens", "ci send t1\nops all t2\n"), scratch.file("ci", "t1"));
    let [mut alice, mut bob] =
        Swim::cluster([("alice", &format!("--plain --rpc-auth-file {tokens}")), ("bob", "--plain")]);
    let mut monitor = bob.start_command(["monitor"]);
    alice.output(&format!("state set flag/\x1b hunter2 --rpc-auth-file {token}"));
    for node in [&mut alice, &mut bob] {
        let line = node.wait_for("state", |event| event["channel"] == "flag/\x1b");
        assert_eq!((&line["by"], &line["bytes"]), (&"alice".into(), &7.into()));
    }
    let command = alice.wait_for("command", |event| event["command"] == "state set flag/\\u{1b}");
    assert!(command["by"].as_str().is_some_and(|by| by.starts_with("ci (")), "{command}");
    assert!(monitor.wait_for_text("set flag/\\u{1b} (7 bytes)").contains("alice"));

    bob.output("state remove flag/\x1b");
    bob.wait_for("command", |event| event["command"] == "state remove flag/\\u{1b}");
    alice.wait_for("state", |event| event["by"] == "bob" && event["removed"] == true);
    for node in [alice, bob] {
        assert!(!node.leave().lines.concat().contains("hunter2"));
    }
}

#[test]
fn a_node_logs_each_of_a_thousand_changes_and_one_line_for_those_before_its_start() {
    let mut alice = Swim::node("alice", "--plain --http 0");
    let seed = alice.addr();
    let (program, _) = member("swim", "program", Keyring::plain())
        .bind("127.0.0.1:0")
        .join(seed)
        .spawn()
        .expect("it starts");
    for number in 0..1_000 {
        program.set_state(&format!("flag/{number}"), "on").expect("a channel");
    }
    for _ in 0..1_000 {
        alice.wait_for_new("a change", |event| event["event"] == "state");
    }
    assert_eq!(object(site(&mut alice), "/channels")["channels"].as_array().map(Vec::len), Some(1_000));
    // The age of a write lacks the time of its transfers, so the start has to be clearly later.
    let is_old = |channel: &Value| channel["age"].as_u64() >= Some(3);
    let addr = site(&mut alice);
    assert!(eventually(|| object(addr, "/channels")["channels"]
        .as_array()
        .is_some_and(|all| all.iter().all(is_old))));

    let mut bob = Swim::node("bob", &format!("--plain --join {seed}"));
    let mut earlier = 0;
    while earlier < 1_000 {
        let line = bob.wait_for_new("earlier channels", |event| {
            event["channel"].is_string() || event["channels"].is_u64()
        });
        // On a busy machine, a transfer can take seconds.
        earlier += line["channels"].as_u64().unwrap_or(1);
    }
    assert!(bob.events().iter().any(|event| event["event"] == "earlier_state"));
    program.shutdown();
}

#[test]
fn a_handler_gets_the_channels_that_it_names_and_a_handler_for_all_events_gets_none() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let mut alice = Swim::node("alice", "--plain");
    alice.addr();
    alice.output("state set mode $(touch${IFS}owned)");
    let show = "echo \"$SERF_EVENT $SWIM_CHANNEL $SWIM_CHANNEL_WRITER $SWIM_CHANNEL_REMOVED $(cat)\"";
    let rules = [
        format!("*=[ $SERF_EVENT = member-join ] || echo all $SERF_EVENT > {pipe}"),
        format!("state-change:mode,state-change:flag/={show} > {pipe}"),
    ];
    let options = format!("--plain --join {}", alice.addr());
    let _bob = Swim::node_with("bob", &options, &["--on", &rules[0], "--on", &rules[1]]);
    let mut seen = lines_until(&lines, "state-change mode alice false $(touch${IFS}owned)");
    for (command, line) in [
        ("state set mode2 x", None),
        ("state set flag x", None),
        ("state set flag/a on", Some("state-change flag/a alice false on")),
        ("state remove flag/a", Some("state-change flag/a alice true ")),
    ] {
        alice.output(command);
        seen.extend(line.map(|line| lines_until(&lines, line)).unwrap_or_default());
    }
    assert_eq!(seen.iter().filter(|line| line.contains("state-change")).count(), 3, "{seen:?}");
}

#[test]
fn a_handler_learns_of_a_removal_that_its_node_has_missed() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let mut alice = Swim::node("alice", "--plain");
    let options = format!("--plain --join {} --state {}", alice.addr(), scratch.path("state"));
    let rule = format!("state-change:mode=echo $SWIM_CHANNEL_WRITER $SWIM_CHANNEL_REMOVED > {pipe}");
    alice.output("state set mode drain");
    let bob = Swim::node_with("bob", &options, &["--on", &rule]);
    lines_until(&lines, "alice false");
    bob.leave();
    alice.output("state remove mode");
    let _bob = Swim::node_with("bob", &options, &["--on", &rule]);
    lines_until(&lines, "alice true");
}

#[test]
fn http_lists_channels_and_has_their_values_only_on_request() {
    let [mut alice, mut bob] =
        Swim::cluster([("alice", "--plain --http 0"), ("bob", "--plain --http 0 --http-channel-values")]);
    let (hiding, showing) = (site(&mut alice), site(&mut bob));
    let version = object(hiding, "/state")["channels_version"].clone();
    alice.output("state set flag/<b> hunter2");
    alice.output("state set mode normal");
    bob.wait_for("state", |event| event["channel"] == "flag/<b>");
    assert_ne!(object(hiding, "/state")["channels_version"], version);
    for (addr, value) in [(hiding, Value::Null), (showing, "hunter2".into())] {
        let listed = object(addr, "/channels?prefix=flag%2F");
        let [channel] = &listed["channels"].as_array().expect("a list")[..] else { panic!("{listed}") };
        let fields = ["channel", "writer", "bytes", "value"].map(|key| channel[key].clone());
        assert_eq!(fields, ["flag/<b>".into(), "alice".into(), 7.into(), value]);
    }
    for path in ["/", "/state", "/members", "/channels", "/services", "/metrics"] {
        assert!(!get(hiding, path).1.contains("hunter2"), "{path}");
    }
    assert_eq!(get(hiding, "/channels?name=mode").0, 400);
    assert_eq!(object(hiding, "/locks"), json!({"voters": [], "locks": [], "error": null}));
}

#[test]
fn http_lists_holders_waiters_and_voters() {
    let mut alice = alice("--http 0");
    let addr = site(&mut alice);
    let mut holder = lock(&alice, "", "echo started $SWIM_LOCK_TOKEN; sleep 600");
    let token: u64 = holder.wait_for_text("started")["started ".len()..].parse().expect("a token");
    let _waiter = lock(&alice, "", "true");
    let expected = json!([{"name": "job", "holder": "alice", "token": token, "waiters": ["alice"]}]);
    assert!(eventually(|| object(addr, "/locks")["locks"] == expected), "{}", object(addr, "/locks"));
    let voter = &object(addr, "/locks")["voters"][0];
    assert_eq!((&voter["name"], &voter["state"]), (&"alice".into(), &"ready".into()));
}

#[test]
fn without_a_majority_http_does_not_claim_that_no_lock_is_held() {
    let mut alice = Swim::node("alice", "--plain --http 0 --lock-voters alice,bob,carol");
    let listed = object(site(&mut alice), "/locks");
    assert!(listed["locks"].is_null() && listed["error"].is_string(), "{listed}");
}

#[test]
fn a_token_for_events_takes_no_lock_and_writes_no_channel() {
    let scratch = Scratch::new();
    let (tokens, token) = (scratch.file("tokens", "ci events t1\nops all t2\n"), scratch.file("ci", "t1"));
    let alice = alice(&format!("--rpc-auth-file {tokens}"));
    for allowed in ["event deploy", "state list", "members"] {
        alice.output(&format!("{allowed} --rpc-auth-file {token}"));
    }
    for refused in ["state set mode x", "state remove mode"] {
        let ended = alice.command(&format!("{refused} --rpc-auth-file {token}"));
        assert!(ended.refused(1).contains("ci may not write state channels"), "{}", ended.stderr);
    }
    let ended = lock(&alice, &format!("--rpc-auth-file {token}"), "true").end();
    assert!(ended.stderr.contains("ci may not take locks"), "{}", ended.stderr);
}
