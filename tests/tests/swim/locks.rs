//! `swim lock`: commands under a lock, and what ends them.

use std::fs;
use std::os::unix::process::ExitStatusExt as _;

use rustix::process::{Pid, Signal, test_kill_process_group};

use crate::process::{Ended, NO_ROOM, PATIENT, Swim, eventually};
use crate::scratch::Scratch;

/// A voter grants nothing for one lease, and a command is ended if its node gets no processor for a third of one.
pub(crate) const ALONE: &str = "--plain --lock-voters alice --lock-lease 3s";
/// Prints its group and its token, and waits with a child. Both ignore SIGTERM.
const STUBBORN: &str = "trap '' TERM; sleep 600 & trap 'echo terminated' TERM; echo started $$ $SWIM_LOCK_TOKEN; while :; do wait; done";

pub(crate) fn alice(more: &str) -> Swim {
    let mut alice = Swim::node("alice", &format!("{ALONE} {more}"));
    alice.addr();
    alice
}

/// Starts `swim lock job` with these options and this script.
pub(crate) fn lock(node: &Swim, options: &str, script: &str) -> Swim {
    let socket = node.socket();
    let start = ["lock", "job", "--rpc", &socket].into_iter().chain(options.split_whitespace());
    Swim::start(start.chain(["--", "sh", "-c", script]))
}

/// Waits for the first line of [`STUBBORN`], and returns its group and its token.
fn started(command: &mut Swim) -> (Pid, u64) {
    let line = command.wait_for_text("started");
    let words: Vec<&str> = line.split(' ').collect();
    (Pid::from_raw(words[1].parse().expect("a group")).expect("not 0"), words[2].parse().expect("a token"))
}

fn token(command: Ended) -> u64 {
    command.success().lines[0].parse().expect("a token")
}

/// Returns a script that prints its token, and fails if a process of this group runs. Zombies have no arguments.
fn after(group: Pid) -> String {
    tests::require::program("pgrep");
    format!("! pgrep -g {group} -f 'sleep 600|trap' && echo $SWIM_LOCK_TOKEN")
}

#[test]
fn a_command_gets_a_rising_token_and_decides_the_exit_code() {
    let scratch = Scratch::new();
    let state = format!("--state {}", scratch.path("state"));
    let node = alice(&state);
    let first = token(lock(&node, "", "echo $SWIM_LOCK_TOKEN").end());
    let failed = lock(&node, "", "exit 7").end();
    assert_eq!((failed.code(), &*failed.stderr), (Some(7), ""));
    assert_eq!(lock(&node, "", "kill -9 $$").end().code(), Some(137));
    let missing = Swim::run(["lock", "job", "--rpc", &node.socket(), "--", "/no/such/program"]);
    assert!(missing.refused(127).contains("cannot run /no/such/program"));
    let json = Swim::start(["lock", "job", "--json", "--rpc", &node.socket(), "--", "/no/such/program"]);
    assert!(json.wait_for_warning("cannot run").starts_with('{'));
    assert_eq!(json.end().code(), Some(127));
    // The lock is released only after the last process.
    let file = scratch.path("late");
    lock(&node, "--wait 0s", &format!("(sleep 0.2; echo late > {file}) > /dev/null 2>&1 &")).end().success();
    assert_eq!(fs::read_to_string(&file).expect("a file"), "late\n");

    node.crash();
    let second = token(lock(&alice(&state), "", "echo $SWIM_LOCK_TOKEN").end());
    assert!(
        first < second && second < first + 3_000_000,
        "{second} does not continue from the file, after {first}"
    );
}

#[test]
fn a_second_command_waits_or_gives_up_and_signals_reach_the_first() {
    let voters = format!("--plain {PATIENT} --lock-voters alice,bob,carol --lock-lease 3s");
    let [alice, bob, carol] = Swim::cluster([("alice", &*voters), ("bob", &voters), ("carol", &voters)]);
    let mut first =
        lock(&alice, "", "trap 'exit 3' USR1; echo started $$ $SWIM_LOCK_TOKEN; while :; do sleep 0.1; done");
    let (group, held) = started(&mut first);
    assert!(lock(&bob, "--wait 0s", "true").end().refused(75).ends_with("the lock is held by alice"));
    let second = lock(&bob, "", &after(group));
    assert!(eventually(|| carol.output("lock --list") == format!("job\talice\t{held}\tbob")));
    assert_eq!(carol.command("lock --list --json").success().json()["locks"][0]["token"], held);
    assert!(alice.output("debug").contains("state=\"held\"} 1"));
    first.signal(Signal::USR1);
    assert_eq!(first.end().code(), Some(3));
    assert!(token(second.end()) > held);
}

#[test]
fn no_process_of_a_command_outlives_its_node_or_waits_for_one_that_hangs() {
    let nodes = [Signal::KILL, Signal::STOP, Signal::TERM].map(|signal| (signal, alice("")));
    let commands = nodes.each_ref().map(|(signal, node)| {
        let mut command = lock(node, "", STUBBORN);
        let (group, _) = started(&mut command);
        node.signal(*signal);
        (command, group)
    });
    for (command, group) in commands {
        let ended = command.end();
        assert!(ended.refused(75).contains("the lock job was lost"), "{}", ended.stderr);
        assert!(ended.lines.contains(&"terminated".into()), "no SIGTERM came first: {:?}", ended.lines);
        assert!(test_kill_process_group(group).is_err(), "a process is left");
    }
}

#[test]
fn a_command_is_killed_with_swim_lock_and_its_lease_runs_out() {
    let node = alice("");
    let mut first = lock(&node, "", STUBBORN);
    let (group, held) = started(&mut first);
    first.crash();
    assert!(lock(&node, "--wait 0s", "true").end().refused(75).ends_with("held by alice"));
    assert!(token(lock(&node, "", &after(group)).end()) > held);
}

#[test]
fn a_stopped_holder_loses_its_command_and_its_lock() {
    let node = alice("");
    let mut first = lock(&node, "", STUBBORN);
    let (group, held) = started(&mut first);
    first.signal(Signal::STOP);
    assert!(token(lock(&node, "--wait 30s", &after(group)).end()) > held);
    first.signal(Signal::CONT);
    assert!(first.end().refused(75).contains("the lock job was lost"));
}

#[cfg(target_os = "linux")]
#[test]
fn the_guard_knows_a_command_that_stops_or_kills_swim_lock_as_its_first_step() {
    let node = alice("");
    for signal in ["STOP", "KILL"] {
        let script = format!("echo started $$ $SWIM_LOCK_TOKEN; kill -{signal} $PPID; exec sleep 600");
        let mut first = lock(&node, "", &script);
        let (group, held) = started(&mut first);
        assert!(token(lock(&node, "", &after(group)).end()) > held);
    }
}

#[test]
fn a_stopped_waiter_loses_its_turn() {
    let node = alice("");
    let mut first = lock(&node, "", "echo started $$ $SWIM_LOCK_TOKEN; exec sleep 600");
    let (_, held) = started(&mut first);
    let second = lock(&node, "", "echo ran");
    assert!(eventually(|| node.output("lock --list") == format!("job\talice\t{held}\talice")));
    second.signal(Signal::STOP);
    first.signal(Signal::TERM);
    lock(&node, "--wait 30s", "true").end().success();
    second.signal(Signal::CONT);
    let second = second.end();
    assert!(second.refused(75).contains("before the command could start") && second.lines.is_empty());
}

#[test]
fn ctrl_c_ends_a_command_that_the_terminal_has_stopped_and_then_swim_lock() {
    let node = alice("");
    // A read of /dev/tty causes this signal.
    let command = lock(&node, "", "kill -TTIN $$; exec sleep 600");
    command.wait_for_warning("cannot use the terminal");
    command.signal(Signal::INT);
    assert_eq!(command.end().status.signal(), Some(Signal::INT.as_raw()));
    lock(&node, "--wait 0s", "true").end().success();
}

#[test]
fn ctrl_z_stops_neither_swim_lock_nor_its_command() {
    let node = alice("");
    let script = "trap 'exit 4' TSTP; trap 'exit 3' WINCH; echo started; while :; do sleep 0.1; done";
    let mut command = lock(&node, "", script);
    command.wait_for_text("started");
    command.signal(Signal::TSTP);
    // It has a higher number, so it does not overtake the first signal.
    command.signal(Signal::WINCH);
    assert_eq!(command.end().code(), Some(3));
}

#[test]
fn a_signal_that_was_ignored_stays_ignored() {
    // The `nohup` of macOS fails outside of a login session.
    let nohup: &[&str] =
        if cfg!(target_os = "macos") { &["sh", "-c", "trap '' HUP; exec \"$@\"", "sh"] } else { &["nohup"] };
    let node = alice("");
    let args = ["lock", "job", "--rpc", &node.socket(), "--", "sh", "-c", "kill -HUP $PPID $$; echo alive"];
    assert_eq!(Swim::start_wrapped(nohup, args).end().success().lines, ["alive"]);
}

#[test]
fn a_waiter_whose_node_dies_has_not_acquired_the_lock() {
    let node = alice("");
    let mut first = lock(&node, "", STUBBORN);
    let (_, held) = started(&mut first);
    let taken = lock(&node, "--wait 0s", "true").end();
    assert_eq!(taken.refused(75), "the command was skipped: the lock is held by alice");
    let taken = lock(&node, "--wait 0s --json", "true").end();
    assert_eq!(taken.refused(75), "notice: the command was skipped: the lock is held by alice");
    let second = lock(&node, "", "true");
    assert!(eventually(|| node.output("lock --list") == format!("job\talice\t{held}\talice")));
    node.signal(Signal::KILL);
    assert!(second.end().refused(75).contains("the lock was not acquired"));
    assert!(lock(&node, "", "true").end().refused(75).contains("cannot connect"));
}

#[test]
fn other_settings_than_those_of_a_voter_acquire_no_lock() {
    let other = "--plain --lock-voters alice --lock-lease 2s";
    let [_alice, bob] = Swim::cluster([("alice", ALONE), ("bob", other)]);
    assert!(lock(&bob, "", "true").end().refused(75).ends_with("make them equal"));
    assert!(bob.command("lock --list").refused(1).ends_with("make them equal"));
}

#[test]
fn a_voter_restarts_on_a_full_disk_and_grants_nothing() {
    let scratch = Scratch::new();
    let state = format!("--state {}", scratch.path("state"));
    let node = alice(&state);
    lock(&node, "", "true").end().success();
    node.leave();
    let options = format!("run --name alice --bind 127.0.0.1:0 --json {ALONE} {state}");
    let mut node = Swim::start_wrapped(&NO_ROOM, options.split_whitespace());
    node.addr();
    assert!(lock(&node, "--wait 0s", "true").end().refused(75).ends_with("cannot write its lock file"));
}

#[test]
fn a_check_waits_until_a_voter_that_has_started_grants_locks() {
    let mut starting = Swim::node("bob", "--plain --lock-voters bob --lock-lease 1m");
    starting.addr();
    let check = starting.command("check");
    assert_eq!(check.code(), Some(1));
    let finding = "bob\tits lock voter has started less than a lease ago";
    assert!(check.lines.iter().any(|line| line.starts_with(finding)), "{:?}", check.lines);

    let node = alice("");
    node.output("check --wait 1m");
    assert!(node.output("debug").contains("swim_lock_voter_ready{voter=\"alice\"} 1"));
}

#[test]
fn a_check_fails_while_a_voter_has_left() {
    let voters = "--plain --lock-voters alice,bob,carol --lock-lease 1s";
    let mut alice = Swim::node("alice", voters);
    let join = format!("{voters} --join {}", alice.addr());
    let [_bob, carol] = ["bob", "carol"].map(|name| Swim::node(name, &join));
    assert!(alice.output("check --wait 1m").contains("3 of 3 members are alive"));

    carol.leave();
    alice.wait_for_member("left", "carol");
    let check = alice.command("check");
    assert_eq!(check.code(), Some(1));
    let finding = "carol\tthis lock voter is not a member";
    assert!(check.lines.iter().any(|line| line.starts_with(finding)), "{:?}", check.lines);
}

#[test]
fn a_node_without_a_majority_reports_it_and_runs_no_command() {
    let mut alice = Swim::node("alice", "--plain --lock-voters alice,bob,carol --lock-lease 1s");
    let trouble = alice.wait_for("trouble", |trouble| trouble["kind"] == "lock-voters");
    assert!(
        trouble["cause"].as_str().is_some_and(|cause| cause.ends_with("carol does not respond")),
        "{trouble}"
    );
    assert!(lock(&alice, "--wait 0s", "true").end().refused(75).contains("bob does not respond"));
    assert!(alice.command("lock --list").refused(1).contains("no majority"));
}

#[test]
fn a_token_that_may_only_read_lists_locks_and_takes_none() {
    let scratch = Scratch::new();
    let tokens = scratch.file("tokens", "viewer read 0123456789abcdef\ncron send fedcba9876543210\n");
    let node = alice(&format!("--rpc-auth-file {tokens}"));
    let viewer = format!("--rpc-auth-file {}", scratch.file("viewer", "0123456789abcdef"));
    assert!(lock(&node, &viewer, "true").end().refused(1).contains("viewer may not take locks"));
    node.command(&format!("lock --list {viewer}")).success();
    node.command(&format!("state list {viewer}")).success();
    lock(&node, &format!("--rpc-auth-file {tokens}"), "true").end().success();
}

#[test]
fn wrong_settings_and_files_of_locks_are_refused_with_their_cause() {
    let scratch = Scratch::new();
    let damaged = scratch.file("state.voter", "SWIMLOCK1 and more");
    for (options, code, cause) in [
        ("--lock-voters a,b", 2, "1, 3 or 5 voters"),
        ("--lock-voters a --lock-lease 100ms", 2, "from 1 s to 60 s"),
        (&format!("--lock-voters alice --state {}", scratch.path("state")), 1, "it is damaged"),
    ] {
        let ended = Swim::node("alice", &format!("--plain {options}")).end();
        assert!(ended.refused(code).contains(cause), "{}", ended.stderr);
    }
    assert_eq!(fs::read_to_string(damaged).expect("a file"), "SWIMLOCK1 and more");

    let mut node = Swim::node("alice", "--plain");
    node.addr();
    assert!(lock(&node, "", "true").end().refused(1).contains("lock_voters"));
    Swim::run(["lock", "job"]).refused(2);
    assert!(
        Swim::run(["lock", "", "--rpc", &node.socket(), "--", "true"]).refused(2).contains("1 to 128 bytes")
    );
    let list = Swim::node_with("alice", "--plain", &["--lock-voters", "a b c"]).end();
    assert!(list.refused(2).contains("this is one name"), "{}", list.stderr);
}
