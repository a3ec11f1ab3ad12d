//! Event handlers: `--on EVENT=COMMAND`.

use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::sync::mpsc;
use std::thread;

use rustix::process::Signal;
use serf_rpc::{Client, Record};

use crate::http::{get, site};
use crate::process::{Swim, TIMEOUT, eventually};
use crate::scratch::Scratch;

/// A command that writes its environment and input to a pipe, one event after the other.
fn command(pipe: &str) -> String {
    format!("{{ env | grep ^SERF_ | sort; cat; }} > {pipe}")
}

/// Creates a named pipe. Returns its path, and the lines that commands write to it.
///
/// Its reading end is never closed. Otherwise a command would block while it opens the pipe, and outlive its node.
pub(crate) fn pipe(scratch: &Scratch) -> (String, mpsc::Receiver<String>) {
    let (path, file) = open_pipe(scratch, "pipe");
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(file).lines().map_while(Result::ok) {
            // Fails when the test has ended.
            let _ = sender.send(line);
        }
    });
    (path, receiver)
}

/// Creates a named pipe, and opens both ends, so that opening it blocks neither the test nor a command.
fn open_pipe(scratch: &Scratch, name: &str) -> (String, File) {
    let path = scratch.path(name);
    let made = std::process::Command::new("mkfifo").arg(&path).status();
    assert!(made.is_ok_and(|status| status.success()));
    let file = File::options().read(true).write(true).open(&path).expect("a pipe");
    (path, file)
}

/// Reads lines up to and including this one.
pub(crate) fn lines_until(lines: &mpsc::Receiver<String>, last: &str) -> Vec<String> {
    let mut reported = Vec::new();
    while reported.last().is_none_or(|line| line != last) {
        let line = lines.recv_timeout(TIMEOUT);
        reported.push(line.unwrap_or_else(|error| panic!("no {last} ({error}) after {reported:?}")));
    }
    reported
}

/// Starts a node with this handler.
fn node(on: &str) -> Swim {
    let mut node = Swim::node_with("alice", "--plain", &["--on", on]);
    node.place();
    node
}

/// Handlers get the same environment and input as under Serf. The expected text is from its agent 0.9.4.
#[test]
fn a_handler_gets_the_same_input_as_under_serf() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let mut bob = Swim::node("bob", "--plain --set role=db");
    bob.place();
    bob.output("set k=$(id),`id`");
    let on = format!("member-join={}", command(&pipe));
    let options = format!("--plain --set role=web --join {}", bob.addr());
    let _alice = Swim::node_with("alice", &options, &["--set", "zone-x=a b", "--on", &on]);
    let reported = lines_until(&lines, "bob\t127.0.0.1\tdb\tk=$(id),`id`,role=db");
    let (own, members): (Vec<_>, Vec<_>) = reported.iter().partition(|line| line.starts_with("SERF_"));
    let expected = "SERF_EVENT=member-join SERF_SELF_NAME=alice SERF_SELF_ROLE=web SERF_TAG_ROLE=web SERF_TAG_ZONE_X=a b";
    // On a busy machine bob joins later than alice, and the command runs again.
    assert!(
        own.chunks(5)
            .all(|run| run.iter().map(|line| line.as_str()).collect::<Vec<_>>().join(" ") == expected)
    );
    assert_eq!(members[0], "alice\t127.0.0.1\tweb\trole=web,zone-x=a b");
    assert_eq!(members.len(), 2, "{members:?}");
}

/// A deployment must not stay at an old version because the handler is slower than the events.
#[test]
fn the_last_of_many_quick_events_is_never_lost() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let alice = node(&format!("user:deploy={{ sleep 0.1; cat; }} > {pipe}"));
    let mut client = Client::connect_unix(alice.socket(), None).expect("it takes commands");
    for version in 0..300 {
        client.event("deploy", format!("v{version}").as_bytes(), true).expect("it is sent");
    }
    let reported = lines_until(&lines, "v299");
    assert!(reported.len() < 100, "one run for each burst: {reported:?}");
}

#[test]
fn the_output_of_a_failed_handler_is_not_a_response() {
    let ended = node("query:x=echo oops; exit 3").command("query x --timeout 1min");
    assert_eq!(ended.lines, [""; 0]);
    assert!(
        ended.stderr.starts_with("warning: alice did not respond: its command failed with exit status: 3\n")
    );
}

#[test]
fn a_query_names_a_silent_member_and_not_one_without_a_handler() {
    let [mut alice, bob, _carol] = Swim::cluster([
        ("alice", "--plain --preset lan --tolerated-pause 1min --on query:x=pwd"),
        ("bob", "--plain --preset lan --tolerated-pause 1min --on query:x=pwd"),
        ("carol", "--plain --preset lan --tolerated-pause 1min"),
    ]);
    alice.place();
    let query = |timeout| alice.command(&format!("query x --timeout {timeout}")).success();
    assert!(eventually(|| query("1min").lines.len() == 2));
    assert_eq!(query("1min").stderr, "");
    bob.signal(Signal::STOP);
    let ended = alice.command("query x --node bob --timeout 500ms");
    ended.refused(1);
    assert!(
        ended.stderr.starts_with("warning: bob did not respond: ") && ended.lines.is_empty(),
        "{}",
        ended.stderr
    );
}

#[test]
fn a_response_is_the_whole_output_of_a_handler() {
    let ended = node("query:list=seq 200000").command("query list --timeout 1min --json");
    let numbers: String = (1..=200_000).map(|number| format!("{number}\n")).collect();
    assert!(ended.events()[0]["payload"] == numbers, "{}", ended.stderr);
}

#[test]
fn a_handler_may_run_longer_than_the_timeout_of_its_query() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let (gate, mut opened) = open_pipe(&scratch, "gate");
    let alice = node(&format!("query:slow=read word < {gate}; echo $word > {pipe}"));
    let ended = alice.command("query slow --timeout 500ms");
    assert_eq!(ended.lines, [""; 0]);
    opened.write_all(b"done\n").expect("there is room");
    lines_until(&lines, "done");
}

/// A node is often the first process of a container, which adopts all orphaned processes.
#[test]
fn orphaned_processes_of_a_handler_are_reaped() {
    tests::require::linux("lets a process adopt orphans");
    tests::require::program("python3");
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    // With PR_SET_CHILD_SUBREAPER any process adopts orphans.
    let adopt = "import ctypes, os, sys; ctypes.CDLL(None).prctl(36, 1, 0, 0, 0); os.execv(sys.argv[1], sys.argv[1:])";
    let on = format!("member-join=sh -c 'echo $$ > {pipe}' &");
    let run = ["run", "--json", "--name", "alice", "--plain", "--bind", "127.0.0.1:0", "--on", &on];
    let _alice = Swim::start_wrapped(&["python3", "-c", adopt], run);
    let orphan = lines.recv_timeout(TIMEOUT).expect("its number");
    assert!(eventually(|| !Path::new("/proc").join(&orphan).exists()));
}

#[test]
fn the_exit_of_each_handler_is_logged_and_counted() {
    let mut node = Swim::node("alice", "--plain --http 0 --on member-join=false");
    let addr = site(&mut node);
    let failed = "swim_handler_runs_total{outcome=\"failed\"} 1";
    assert!(eventually(|| get(addr, "/metrics").1.contains(failed)), "it is counted");
    let ended = node.leave();
    assert!(ended.stderr.contains("false: member-join: exit status: 1 after "), "{}", ended.stderr);
}

#[test]
fn a_settings_file_has_a_table_for_each_handler_and_a_reload_changes_them() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let base = "name = 'alice'\nbind = '127.0.0.1:0'\nplain = true\n";
    let mut alice = scratch.start(base);
    let addr = alice.addr();
    let on = format!("[[on]]\nevent = ['member-leave', 'user:x']\nrun = 'cat > {pipe}'\n");
    let reported = scratch.reload(&mut alice, &format!("{base}{on}"));
    assert!(
        reported["changed"][0].as_str().is_some_and(|changed| changed.starts_with("on is [{ event = ")),
        "{reported}"
    );
    let mut bob = Swim::node("bob", &format!("--plain --join {addr}"));
    alice.wait_for_member("joined", "bob");
    bob.wait_for_member("joined", "alice");
    bob.leave();
    lines_until(&lines, "bob\t127.0.0.1\t\t");
    let refused = scratch.reload(&mut alice, &format!("{base}[[on]]\nrun = 'x'\nprobe_interval = '1s'\n"));
    assert!(
        refused["reason"].as_str().is_some_and(|reason| reason.ends_with(
            "on: unknown field probe_interval, expected event and run; other settings must be above [[on]]"
        )),
        "{refused}"
    );
}

#[test]
fn the_output_of_a_handler_is_its_response_to_a_query() {
    let alice = node("query:up=echo $(cat) on $SERF_SELF_NAME");
    assert_eq!(alice.output("query up $(id) --timeout 1min"), "alice: $(id) on alice");
}

#[test]
fn an_event_that_is_replaced_behind_a_slow_handler_is_counted_and_one_without_coalescing_runs() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let (gate, mut opened) = open_pipe(&scratch, "gate");
    let on = [format!("user:slow=read word < {gate}"), format!("user:deploy=cat > {pipe}")];
    let mut alice = Swim::node_with("alice", "--plain --http 0", &["--on", &on[0], "--on", &on[1]]);
    let addr = site(&mut alice);
    let has_metric = |line: &str| {
        eventually(|| get(addr, "/metrics").1.contains(&format!("swim_handler_events_{line}\n")))
    };
    for event in ["slow", "deploy v1", "deploy v2 --coalesce"] {
        alice.output(&format!("event {event}"));
    }
    assert!(has_metric("waiting 2") && has_metric("replaced_total 0"));
    alice.output("event deploy v3 --coalesce");
    assert!(has_metric("replaced_total 1"));
    opened.write_all(b"done\n").expect("there is room");
    assert_eq!(lines_until(&lines, "v3"), ["v1", "v3"]);
}

#[test]
fn a_query_does_not_wait_for_a_monitor_but_for_a_client_that_may_respond() {
    let [alice] = Swim::cluster([("alice", "--plain")]);
    let mut monitor = alice.start_command(["monitor"]);
    monitor.wait_for_text("joined alice");
    // Its timeout is longer than that of the test.
    let unanswered = alice.command("query up now --timeout 10min").success();
    assert!(unanswered.stderr.starts_with("warning: no member responded"), "{}", unanswered.stderr);
    monitor.wait_for_text("query up: now");

    let mut client = Client::connect_unix(alice.socket(), None).expect("it takes commands");
    client.stream("query").expect("a filter");
    let query = alice.start_command(["query", "up", "--timeout", "10min"]);
    let (_, Record::Query { id, .. }) = client.next_record().expect("a record") else { panic!("a query") };
    client.respond(id, b"yes").expect("it is still open");
    assert_eq!(query.end().lines, ["alice: yes"]);
}

#[test]
fn each_event_of_a_burst_is_handled_even_if_the_node_leaves_meanwhile() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let (gate, mut opened) = open_pipe(&scratch, "gate");
    let mut alice = node(&format!("user:order=read word < {gate}; echo working; cat > {pipe}"));
    for item in 1..=5 {
        alice.output(&format!("event order {item}"));
    }
    alice.signal(Signal::TERM);
    alice.wait_for_member("left", "alice");
    opened.write_all(&b"go\n".repeat(5)).expect("there is room");
    alice.end().success();
    assert_eq!(lines_until(&lines, "5"), ["1", "2", "3", "4", "5"]);
}

#[test]
fn a_node_whose_handlers_outlast_its_exit_names_them_and_fails() {
    let alice = node("user=exec sleep 600");
    for name in ["first", "second"] {
        alice.output(&format!("event {name}"));
    }
    let ended = alice.leave();
    assert!(ended.refused(1).contains("2 handlers did not finish"), "{}", ended.stderr);
    assert!(ended.stderr.contains("user second: skipped"), "{}", ended.stderr);
}

#[test]
fn a_query_fails_if_one_of_its_handlers_does() {
    let alice = node("query=test $SERF_QUERY_NAME = good && echo yes");
    assert_eq!(alice.output("query good --timeout 1min"), "alice: yes");
    assert!(alice.command("query bad --timeout 1min").refused(1).ends_with("the query failed on 1 member"));
}

#[test]
fn a_handler_gets_no_key_and_no_token_and_only_a_token_with_all_rights_sees_its_command() {
    let scratch = Scratch::new();
    let tokens = scratch.file("tokens", "ops all 0ps-t0ken\ndash read d4sh-t0ken # for the wall\n");
    let environment =
        [("SWIM_DEFAULT_SECRET", &*"7".repeat(64)), ("SWIM_RPC_AUTH", "0ps-t0ken"), ("OTHER", "kept")];
    let on = "query=: hunter2; echo \"[$SWIM_DEFAULT_SECRET$SWIM_RPC_AUTH$OTHER]\"";
    let run = "run --json --name alice --bind 127.0.0.1:0 --rpc-auth-file".split(' ');
    let mut alice =
        Swim::start_in(&environment, run.chain([&*tokens, "--on", on, "--on", "user=: hunter2; exit 3"]));
    alice.place();
    let socket = alice.socket();
    let start = |token, args: &str| {
        Swim::start_in(&[("SWIM_RPC_AUTH", token)], args.split(' ').chain(["--rpc", &socket]))
    };
    assert_eq!(start("0ps-t0ken", "query env --timeout 1min").end().success().lines, ["alice: [kept]"]);
    start("0ps-t0ken", "event deploy").end().success();
    for (token, sees_command) in [("0ps-t0ken", true), ("d4sh-t0ken", false)] {
        let line = start(token, "monitor --level info").wait_for_text("exit status: 3");
        assert_eq!(line.contains("hunter2"), sees_command, "{line}");
    }
}
