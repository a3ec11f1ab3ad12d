//! Signals, and outputs that are closed, full or read late.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, PipeReader};
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use rustix::io::ioctl_fionread;
use rustix::process::Signal;
use serde_json::Value;

use crate::handlers::{lines_until, pipe};
use crate::process::{PATIENT, Swim, TIMEOUT, eventually, has};
use crate::scratch::Scratch;

/// Two nodes that know each other.
fn pair() -> [Swim; 2] {
    let options = format!("--plain {PATIENT}");
    Swim::cluster([("alice", &options), ("bob", &options)])
}

/// Opens a file to which each write fails, as on a full disk.
fn full_device() -> File {
    tests::require::linux("has /dev/full");
    File::options().write(true).open("/dev/full").expect("a device of the system")
}

#[test]
fn ctrl_c_and_sigterm_leave_and_simultaneous_signals_count_once() {
    // Both stay pending while the process is stopped, like a signal that reaches a child from the terminal and its
    // parent.
    let together = [Signal::STOP, Signal::TERM, Signal::INT, Signal::CONT];
    for signals in [&[Signal::INT][..], &together] {
        let [mut alice, bob] = pair();
        signals.iter().for_each(|&signal| bob.signal(signal));
        assert_eq!(bob.end().code(), Some(0), "{signals:?}");
        alice.wait_for_member("left", "bob");
    }
}

#[test]
fn a_state_that_cannot_be_saved_changes_the_exit_code_even_without_a_reader() {
    let scratch = Scratch::new();
    let folder = scratch.path("folder");
    fs::create_dir(&folder).expect("a folder");
    // It prints often that no peer answers.
    let options = format!("--plain --join 127.0.0.1:1 --heal-interval 10ms --state {folder}/alice");
    let mut alice = Swim::node("alice", &options);
    alice.addr();
    fs::remove_dir_all(&folder).expect("it is there");
    alice.stop_reading();
    let ended = alice.end();
    // It has left, so nothing has to start it again.
    assert_eq!(ended.code(), Some(0));
    let last = ended.stderr.lines().last().unwrap_or_default();
    assert!(last.starts_with("warning: cannot write the state to "), "{}", ended.stderr);
}

#[test]
fn a_failed_write_to_the_output_is_an_error_and_a_closed_pipe_is_not() {
    for args in ["--help", "--version", "run --help", "config --example", "keygen"] {
        let full = full_device();
        let ended = Swim::start_into(full, args.split(' ')).end();
        let why = "cannot write to standard output: No space left on device (os error 28)";
        assert_eq!((ended.code(), ended.stderr), (Some(1), format!("error: {why}")), "{args}");
        let (reader, writer) = io::pipe().expect("a pipe");
        drop(reader);
        let ended = Swim::start_into(writer, args.split(' ')).end();
        assert_eq!((ended.code(), &*ended.stderr), (Some(0), ""), "{args}");
    }
}

/// As `swim run … | head`.
#[test]
fn a_node_leaves_when_its_output_pipe_is_closed() {
    let mut bob = Swim::node("bob", &format!("--plain {PATIENT}"));
    let (reader, writer) = io::pipe().expect("a pipe");
    let args = format!("run --name alice --bind 127.0.0.1:0 --plain {PATIENT} --join {}", bob.addr());
    let alice = Swim::start_into(writer, args.split(' '));
    bob.wait_for_member("joined", "alice");
    let mut lines = BufReader::new(reader).lines().map_while(Result::ok);
    assert!(lines.any(|line| line.contains("joined") && line.contains("bob")));
    drop(lines);
    let ended = alice.end();
    assert_eq!((ended.code(), &*ended.stderr), (Some(0), ""));
    bob.wait_for_member("left", "alice");
    assert!(!has(&bob.events(), "failed", "alice"));
}

/// As under systemd, where both outputs are sockets of a journal that may be stopped and started.
#[test]
fn a_node_continues_when_its_output_socket_is_closed() {
    let (journal, stdout) = UnixStream::pair().expect("two sockets");
    let args = "run --name alice --bind 127.0.0.1:0 --plain --json";
    let alice = Swim::start_into(OwnedFd::from(stdout), args.split(' '));
    let mut first = String::new();
    BufReader::new(journal).read_line(&mut first).expect("a line");
    let listening: Value = serde_json::from_str(&first).expect("JSON");
    let addr = listening["addr"].as_str().expect("an address");
    // They keep running, so that they confirm the leave.
    let mut newcomers = Vec::new();
    for number in 0..5 {
        // Each one joins through alice, who then prints more lines.
        let mut newcomer = Swim::node(&format!("newcomer-{number}"), &format!("--plain --join {addr}"));
        newcomer.wait_for("has_joined", |_| true);
        newcomers.push(newcomer);
    }
    alice.leave().success();
}

/// A script that starts a program with `&` has it ignore some signals.
#[test]
fn a_node_in_the_background_of_a_script_leaves_at_each_signal() {
    let ignore = ["sh", "-c", "trap '' INT TERM; exec \"$@\"", "sh"];
    for signal in [Signal::INT, Signal::TERM] {
        let args = "run --name alice --bind 127.0.0.1:0 --plain --json";
        let mut alice = Swim::start_wrapped(&ignore, args.split(' '));
        alice.addr();
        alice.signal(signal);
        let ended = alice.end().success();
        assert!(has(&ended.events(), "left", "alice") || has(&ended.events(), "has_left", "alice"));
    }
}

#[test]
fn a_node_leaves_when_its_terminal_is_closed() {
    tests::require::linux("has `script -c`");
    tests::require::program("script");
    let mut bob = Swim::node("bob", "--plain");
    // It runs its command in a terminal, which closes when it is killed.
    let terminal = ["sh", "-c", "exec script -qfc \"exec $*\" /dev/null", "sh"];
    let args = format!("run --name alice --bind 127.0.0.1:0 --plain --json --join {}", bob.addr());
    let mut alice = Swim::start_wrapped(&terminal, args.split(' '));
    bob.wait_for_member("joined", "alice");
    // Before alice knows bob, no member would receive her leave.
    alice.wait_for_member("joined", "bob");
    alice.crash();
    bob.wait_for_member("left", "alice");
}

#[test]
fn a_node_prints_its_members_and_counters_at_a_signal() {
    let [alice, mut bob] = pair();
    bob.signal(Signal::USR1);
    let status = bob.wait_for("status", |_| true);
    assert_eq!((&status["members"], &status["roster"][0]["name"]), (&2.into(), &"alice".into()));
    assert!(status["stats"]["datagrams_sent"].is_u64(), "{status}");
    alice.signal(Signal::USR1);
    assert_eq!(alice.leave().code(), Some(0));

    let mut carol = Swim::start("run --name carol --bind 127.0.0.1:0 --plain --set role=web".split(' '));
    carol.wait_for_text("listening");
    carol.signal(Signal::USR1);
    let line = carol.wait_for_text("member ");
    assert!(line.contains("carol") && line.contains("role = web"), "{line}");
    carol.wait_for_text("status");
}

/// Size of the content of a pipe, in bytes, that leaves no room for another line.
const FULL: u64 = 3_800;

/// A node whose output pipe is full of failed joins, the unread pipe, and bob, who knows her.
fn unread(scratch: &Scratch, more: &str) -> (Swim, PipeReader, Swim) {
    let [alice, absent] = ["alice", "absent"].map(|name| format!("unix:{}", scratch.path(name)));
    let args =
        format!("run --json --name alice --bind {alice} --plain --join {absent} --heal-interval 10ms {more}");
    let (node, reader) = Swim::start_unread(&[], args.split_whitespace());
    assert!(eventually(|| ioctl_fionread(&reader).expect("a pipe") > FULL));
    let mut bob = Swim::node("bob", &format!("--bind unix:{} --plain --join {alice}", scratch.path("bob")));
    bob.wait_for_member("joined", "alice");
    (node, reader, bob)
}

#[test]
fn a_node_joins_even_if_its_output_is_not_read() {
    let scratch = Scratch::new();
    let [alice, bob] = ["alice", "bob"].map(|name| format!("unix:{}", scratch.path(name)));
    let mut first = Swim::node("bob", &format!("--bind {bob} --plain"));
    first.place();
    let args = format!("run --name alice --bind {alice} --plain --join {bob}");
    let (_alice, _reader) = Swim::start_unread(&[b'\n'; 4_096], args.split(' '));
    first.wait_for_member("joined", "alice");
}

#[test]
fn handlers_run_while_the_output_is_not_read_even_from_its_first_line() {
    for is_full in [false, true] {
        let scratch = Scratch::new();
        let (pipe, lines) = pipe(&scratch);
        let file = scratch.file("swim.toml", &format!("on = ['member-join=cut -f 1 > {pipe}']"));
        if is_full {
            let mut bob = Swim::node("bob", "--plain");
            let args =
                format!("run --name alice --bind 127.0.0.1:0 --plain --config {file} --join {}", bob.addr());
            let _alice = Swim::start_unread(&[b'\n'; 4_096], args.split(' '));
            lines_until(&lines, "bob");
        } else {
            let _nodes = unread(&scratch, &format!("--config {file}"));
            lines_until(&lines, "bob");
        }
    }
}

#[test]
fn a_warning_that_is_not_read_delays_no_handler_and_is_printed_later() {
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let file =
        scratch.file("swim.toml", &format!("on = ['member-join=exit 7', 'member-join=cut -f 1 > {pipe}']"));
    let mut bob = Swim::node("bob", "--plain");
    let args = format!("run --name alice --bind 127.0.0.1:0 --plain --config {file} --join {}", bob.addr());
    let (alice, reader) = Swim::start_unread(&[b'\n'; 4_096], args.split(' '));
    lines_until(&lines, "bob");
    alice.signal(Signal::TERM);
    let output = io::read_to_string(reader).expect("text");
    assert!(output.contains("member-join: exit status: 7"), "{output}");
    assert_eq!(alice.end().code(), Some(0));
}

/// Sets alice's role in her settings, and waits until bob has received it.
fn reload(scratch: &Scratch, alice: &Swim, bob: &mut Swim, role: &str) {
    scratch.file("swim.toml", &format!("registers = {{ role = '{role}' }}"));
    alice.signal(Signal::HUP);
    bob.wait_for("updated", |event| event["name"] == "alice" && event["value"] == role);
}

#[test]
fn a_node_with_a_slow_reader_can_reload_its_settings() {
    let scratch = Scratch::new();
    let file = scratch.file("swim.toml", "");
    let (alice, _reader, mut bob) = unread(&scratch, &format!("--config {file}"));
    ["first", "second", "third"].into_iter().for_each(|role| reload(&scratch, &alice, &mut bob, role));
}

#[test]
fn a_reader_that_missed_events_receives_the_list_of_members() {
    let scratch = Scratch::new();
    let file = scratch.file("swim.toml", "");
    let (alice, reader, mut bob) = unread(&scratch, &format!("--config {file} --max-events 16"));
    (0..20).for_each(|number| reload(&scratch, &alice, &mut bob, &format!("role-{number}")));
    let lines = BufReader::new(reader).lines().map(|line| line.expect("UTF-8")).take(10_000);
    let mut events = lines.map(|line| serde_json::from_str::<Value>(&line).expect("JSON"));
    let lagged = events.find(|event| event["event"] == "lagged").expect("events were lost");
    let names: Vec<_> = lagged["roster"].as_array().expect("a list").iter().map(|it| &it["name"]).collect();
    assert_eq!(names, ["alice", "bob"]);
    assert_eq!(lagged["roster"][0]["registers"][0]["value"], "role-19");
}

#[test]
fn a_node_leaves_while_it_asks_a_silent_seed_whether_it_is_serf() {
    let seed = TcpListener::bind("127.0.0.1:0").expect("a port");
    let addr = seed.local_addr().expect("an address");
    let (sender, pinged) = mpsc::channel();
    thread::spawn(move || {
        // A join sends nothing before a greeting, so the first byte belongs to the ping.
        let ping = seed.incoming().flatten().find(|stream| stream.peek(&mut [0]).is_ok_and(|len| len > 0));
        let _ = sender.send(ping);
    });
    let timeouts = "--stream-timeout 100ms --probe-timeout 10min --probe-interval 11min";
    let alice = Swim::node("alice", &format!("--plain --join {addr} {timeouts}"));
    let _open = pinged.recv_timeout(TIMEOUT).expect("a ping");
    assert_eq!(alice.leave().code(), Some(0));
}

#[test]
fn a_second_signal_ends_a_node_that_waits_for_its_reader_at_once() {
    let scratch = Scratch::new();
    let (alice, _reader, mut bob) = unread(&scratch, "");
    alice.signal(Signal::TERM);
    bob.wait_for_member("left", "alice");
    assert!(eventually(|| {
        alice.signal(Signal::INT);
        alice.has_ended(Duration::from_millis(100))
    }));
    assert_eq!(alice.end().code(), Some(130));
}

#[test]
fn a_node_ends_and_saves_its_state_even_if_its_output_is_not_read() {
    let scratch = Scratch::new();
    let state = scratch.path("state");
    let (alice, _reader, mut bob) = unread(&scratch, &format!("--state {state} --state-interval 1day"));
    alice.signal(Signal::TERM);
    bob.wait_for_member("left", "alice");
    assert_eq!(alice.end().code(), Some(1));
    let bytes = fs::read(state).expect("the state");
    assert!(bytes.windows(3).any(|window| window == b"bob"), "the last state contains bob");
}

#[test]
fn a_node_continues_while_its_output_cannot_be_written() {
    let scratch = Scratch::new();
    let alice = format!("unix:{}", scratch.path("alice"));
    let full = full_device();
    let node = Swim::start_into(full, format!("run --name alice --bind {alice} --plain").split(' '));
    let mut bob = Swim::node("bob", &format!("--bind unix:{} --plain --join {alice}", scratch.path("bob")));
    bob.wait_for_member("joined", "alice");
    let ended = node.leave();
    let why = "cannot write to standard output: No space left on device (os error 28)";
    let reported =
        format!("warning: {why}. The node continues, but its output is lost until this works again");
    assert_eq!((ended.code(), ended.stderr), (Some(0), reported));
    bob.wait_for_member("left", "alice");
}
