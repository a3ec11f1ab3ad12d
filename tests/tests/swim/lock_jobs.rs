//! `swim lock` as cron, containers and `su` run it.

use std::fs;
use std::path::Path;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};

use crate::locks::{ALONE, alice, lock};
use crate::process::{PATIENT, PROGRAM, Swim, eventually};
use crate::scratch::Scratch;

/// Starts a process in a session of its own, as `su` does, which prints its id.
const DAEMON: &str = "setsid -f sh -c 'echo daemon $$; exec sleep 600 >/dev/null 2>&1'";

/// Waits for the line of [`DAEMON`], and returns the folder of its process.
fn daemon_of(command: &mut Swim) -> String {
    format!("/proc/{}", &command.wait_for_text("daemon")["daemon ".len()..])
}

fn require_linux() {
    tests::require::linux("lets a process adopt orphans");
    tests::require::program("setsid");
}

#[test]
fn the_nightly_job_of_the_manual_runs_once_and_its_skips_are_silent() {
    let line =
        blocks::code("cron/crontab").trim_end().strip_prefix("0 3 * * * swim ").expect("a line for cron");
    let voters = format!("--plain {PATIENT} --lock-voters alice,bob,carol --lock-lease 10s");
    let nodes = Swim::cluster([("alice", &*voters), ("bob", &voters), ("carol", &voters)]);
    nodes[0].output("check --wait 2m");
    let scratch = Scratch::new();
    let runs = scratch.path("runs");
    let script =
        format!("exec \"$0\" {}", line.replace("/usr/local/bin/backup", &format!("echo ran >> {runs}")));
    let start =
        |node: &Swim| Swim::start_other("sh", &[("SWIM_RPC_ADDR", &node.socket())], ["-c", &script, PROGRAM]);
    let mut jobs = Vec::from(nodes.each_ref().map(start));
    let mut skipped = 0;
    assert!(eventually(|| {
        for job in jobs.extract_if(.., |job| job.has_ended(std::time::Duration::ZERO)) {
            let job = job.end().success();
            assert_eq!((&*job.stderr, job.lines.len()), ("", 0));
            skipped += 1;
        }
        skipped == 2 && fs::read_to_string(&runs).is_ok_and(|runs| runs == "ran\n")
    }));
    // The job has ended, and this host's clock is late.
    start(&nodes[1]).end().success();
    assert_eq!(fs::read_to_string(&runs).expect("a file"), "ran\n");
    let winner = jobs.pop().expect("one job");
    winner.signal(Signal::TERM);
    winner.end().success();
}

#[test]
fn a_script_can_tell_a_skip_from_a_failure() {
    let node = alice("");
    let mut first = lock(&node, "", "echo started; exec sleep 600");
    first.wait_for_text("started");
    assert!(lock(&node, "--wait 0s --skip-code 3", "true").end().refused(3).ends_with("held by alice"));
    assert_eq!(lock(&node, "--wait 0s --quiet", "true").end().refused(75), "");
    node.signal(Signal::KILL);
    first.end().refused(75);
    assert!(
        lock(&node, "--wait 0s --skip-code 0 --quiet", "true").end().refused(75).contains("not acquired")
    );
}

#[test]
fn a_try_ends_when_its_node_hangs_after_the_greeting() {
    // The voter is silent for its first lease, so the try is open for that long.
    let mut node = Swim::node("alice", "--plain --lock-voters alice --lock-lease 1m");
    node.addr();
    let command = lock(&node, "--wait 0s", "true");
    assert!(eventually(|| command.has_ended(std::time::Duration::ZERO)
        || node.output("debug").contains("swim_lock_claims{state=\"waiting\"} 1")));
    node.signal(Signal::STOP);
    assert!(command.end().refused(75).contains("not acquired"));
}

#[test]
fn a_command_that_keeps_waiting_outlasts_other_settings_and_a_restart_of_its_node() {
    let scratch = Scratch::new();
    let socket = scratch.path("bob.sock");
    let mut voter = alice("");
    let bob = format!("--join {} --rpc {socket}", voter.addr());
    let mut stray = Swim::node("bob", &format!("--plain --lock-voters alice --lock-lease 2s {bob}"));
    stray.wait_for_member("joined", "alice");
    let command = Swim::start(["lock", "job", "--keep-waiting", "--rpc", &socket, "--", "echo", "ran"]);
    command.wait_for_warning("still waiting for the lock: the lock voter alice has");
    stray.leave();
    command.wait_for_warning("cannot connect");
    let _bob = Swim::node("bob", &format!("{ALONE} {bob}"));
    assert_eq!(command.end().success().lines, ["ran"]);
}

#[test]
fn a_daemon_is_awaited_although_the_own_process_group_is_outside_of_the_container() {
    require_linux();
    let node = alice("");
    let socket = node.socket();
    // The command ends only once the daemon has left its group.
    let script = "exec 3>&1; : $(setsid -f sh -c 'exec >&3; sleep 1; echo done')";
    let lock = ["lock", "job", "--rpc", &socket, "--", "sh", "-c", script];
    assert_eq!(Swim::start_wrapped(&tests::require::pid_namespace(), lock).end().success().lines, ["done"]);
}

#[test]
fn signals_end_the_commands_that_are_the_first_process_of_a_container() {
    let wrap = tests::require::pid_namespace();
    let node = alice("");
    let socket = node.socket();
    let script = "echo started; exec sleep 600";
    let start = || Swim::start_wrapped(&wrap, ["lock", "job", "--rpc", &socket, "--", "sh", "-c", script]);
    let mut holder = start();
    holder.wait_for_text("started");
    let waiter = start();
    assert!(eventually(|| node.output("lock --list").ends_with("\talice")));
    waiter.signal_child(Signal::TERM);
    let waiter = waiter.end();
    assert_eq!((waiter.code(), waiter.lines.len()), (Some(143), 0));
    holder.signal_child(Signal::INT);
    assert_eq!(holder.end().code(), Some(130));

    let mut monitor = Swim::start_wrapped(&wrap, ["monitor", "--json", "--rpc", &socket]);
    monitor.wait_for_text("alice");
    monitor.signal_child(Signal::TERM);
    assert_eq!(monitor.end().code(), Some(143));
}

#[test]
fn a_command_can_wait_for_the_end_of_a_daemon() {
    require_linux();
    let script =
        "daemon=$(setsid -f sh -c 'echo $$'); while kill -0 $daemon 2>/dev/null; do sleep 0.01; done";
    lock(&alice(""), "", script).end().success();
}

#[test]
fn a_daemon_keeps_the_lock_of_its_command_unless_it_is_to_be_left_alone() {
    require_linux();
    let node = alice("");
    let scratch = Scratch::new();
    let fifo = scratch.path("fifo");
    assert!(Command::new("mkfifo").arg(&fifo).status().expect("mkfifo").success());
    // The command ends only once the daemon has left its group.
    let script = format!("echo started $(setsid -f sh -c 'echo $$; exec cat {fifo} >/dev/null 2>&1')");
    lock(&node, "--keep-daemons", &script).end().success();
    fs::write(&fifo, "").expect("the daemon still reads");

    let mut command = lock(&node, "", &script);
    command.wait_for_text("started");
    lock(&node, "--wait 1s", "true").end().refused(75);
    fs::write(&fifo, "").expect("the daemon reads");
    command.end().success();
}

#[test]
fn a_daemon_in_a_nested_pid_namespace_keeps_the_lock_and_a_lock_works_inside_one() {
    let unshare = ["unshare", "--user", "--map-root-user", "--pid"];
    if !Command::new(unshare[0]).args(&unshare[1..]).arg("true").output().is_ok_and(|it| it.status.success())
    {
        tests::cannot_run("PID namespaces are not available");
    }
    let node = alice("");
    let scratch = Scratch::new();
    let fifo = scratch.path("fifo");
    assert!(Command::new("mkfifo").arg(&fifo).status().expect("mkfifo").success());
    let script = format!("setsid -w {} sh -c 'cat {fifo} >/dev/null &'; echo started", unshare.join(" "));
    let mut command = lock(&node, "--wait-for-daemons", &script);
    command.wait_for_text("started");
    lock(&node, "--wait 1s", "true").end().refused(75);
    fs::write(&fifo, "").expect("the daemon reads");
    command.end().success();

    let wrap = [&unshare[..], &["--fork", "--mount-proc"]].concat();
    Swim::start_wrapped(&wrap, ["lock", "job", "--rpc", &node.socket(), "--", "true"]).end().success();
}

#[test]
fn a_process_in_another_session_ends_before_a_terminated_or_lost_lock_is_free() {
    require_linux();
    let node = alice("");
    let mut command = lock(&node, "", &format!("{DAEMON}; exec sleep 600"));
    let daemon = daemon_of(&mut command);
    command.signal(Signal::TERM);
    command.end().refused(143);
    assert!(!Path::new(&daemon).exists());

    let mut command = lock(&node, "", &format!("trap '' TERM; {DAEMON}; exec sleep 600"));
    let daemon = daemon_of(&mut command);
    node.signal(Signal::KILL);
    assert!(command.end().refused(75).contains("the lock job was lost, so the command was ended"));
    assert!(!Path::new(&daemon).exists());
}

#[test]
fn a_daemon_outlives_a_signal_and_the_loss_of_the_lock_on_request() {
    require_linux();
    let node = alice("");
    for code in [143, 75] {
        let mut command = lock(&node, "--keep-daemons", &format!("{DAEMON}; exec sleep 600"));
        let daemon = daemon_of(&mut command);
        if code == 143 { &command } else { &node }.signal(Signal::TERM);
        assert_eq!(command.end().code(), Some(code));
        // A zombie has no command line.
        assert!(eventually(
            || fs::read(format!("{daemon}/cmdline")).is_ok_and(|line| line.starts_with(b"sleep"))
        ));
        let id = daemon["/proc/".len()..].parse().ok().and_then(Pid::from_raw).expect("an id");
        kill_process(id, Signal::KILL).expect("it runs");
    }
}

#[test]
fn the_unit_of_the_manual_takes_a_stop_for_a_success() {
    let node = alice("");
    let mut command = lock(&node, "--keep-waiting", "echo started; exec sleep 600");
    command.wait_for_text("started");
    command.signal(Signal::TERM);
    let ended = command.end();
    let line = format!("\nSuccessExitStatus={}\n", ended.code().expect("an exit"));
    assert!(blocks::code("cron/unit").contains(&line), "{line}");
    assert_eq!(ended.stderr, "");
}
