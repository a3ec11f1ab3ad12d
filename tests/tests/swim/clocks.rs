//! Wrong clocks, and clocks that are corrected while a node runs.

use std::cell::RefCell;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use jiff::Timestamp;
use serde_json::Value;

use crate::identities::Operator;
use crate::process::{Swim, eventually};
use crate::scratch::Scratch;

/// A machine whose clock is set by a file.
struct Machine {
    scratch: Scratch,
    /// The library of `faketime`, which changes the time that a program sees.
    library: PathBuf,
    /// IDs of the started processes.
    processes: RefCell<Vec<u32>>,
}

impl Machine {
    fn new(offset: &str) -> Self {
        let Some(library) = find_library() else { tests::cannot_run("faketime is not installed") };
        let machine = Self { scratch: Scratch::new(), library, processes: RefCell::default() };
        machine.set(offset);
        machine
    }

    fn set(&self, offset: &str) {
        self.scratch.file("clock", offset);
    }

    fn start(&self, args: &str) -> Swim {
        let [faker, clock] = [
            format!("LD_PRELOAD={}", self.library.display()),
            format!("FAKETIME_TIMESTAMP_FILE={}", self.scratch.path("clock")),
        ];
        let wrap = ["env", &faker, &clock, "FAKETIME_NO_CACHE=1", "FAKETIME_DONT_FAKE_MONOTONIC=1"];
        let swim = Swim::start_wrapped(&wrap, args.split_whitespace());
        self.processes.borrow_mut().push(swim.id());
        swim
    }
}

impl Drop for Machine {
    /// Removes the shared memory that the library leaves behind when its process is killed.
    fn drop(&mut self) {
        for id in self.processes.take() {
            for name in ["faketime_shm", "sem.faketime_sem"] {
                // Fails if the process has ended by itself.
                let _ = fs::remove_file(format!("/dev/shm/{name}_{id}"));
            }
        }
    }
}

/// The program `faketime` knows the path, but fails if a killed process with the same ID has left its shared memory.
fn find_library() -> Option<PathBuf> {
    let multiarch = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    [&multiarch, "/usr/lib64", "/usr/lib", "/usr/local/lib"]
        .into_iter()
        .map(|folder| PathBuf::from(folder).join("faketime/libfaketime.so.1"))
        .find(|path| path.exists())
}

fn parse_date(text: &str) -> SystemTime {
    UNIX_EPOCH + text.parse::<Timestamp>().expect("a time").as_duration().unsigned_abs()
}

/// Difference between the time of an event and now, in seconds.
fn seconds_off(event: &Value) -> u64 {
    let time = parse_date(event["time"].as_str().expect("a time"));
    let now = now();
    now.duration_since(time).unwrap_or_else(|ahead| ahead.duration()).as_secs()
}

#[allow(clippy::disallowed_methods, reason = "this test is about the clock")]
fn now() -> SystemTime {
    SystemTime::now()
}

#[test]
fn a_corrected_clock_takes_effect_at_once() {
    let machine = Machine::new("+2h");
    let mut alice = machine.start("run --name alice --bind 127.0.0.1:0 --plain --json");
    let begun = alice.wait_for("listening", |_| true);
    assert!(seconds_off(&begun).abs_diff(7_200) < 600, "{begun}");
    machine.set("+0");
    alice.output("set a=b");
    let set = alice.wait_for("updated", |event| event["key"] == "a");
    assert!(seconds_off(&set) < 600, "{set}");
    alice.output("maintenance 1h");
    let listed = alice.command("maintenance --json").json();
    let until = listed["maintenance"][0]["until"].as_str().expect("it is in maintenance").to_owned();
    let until = parse_date(&until);
    assert!(until.duration_since(now()).is_ok_and(|left| left <= Duration::from_secs(3_600)));
}

#[test]
fn a_host_with_a_wrong_clock_is_reported_with_the_difference() {
    let machine = Machine::new("+30h");
    let mut alice = Swim::node("alice", "--plain");
    let join = format!("--plain --join {}", alice.addr());
    let mut bob = Swim::node("bob", &join);
    let mut carol = machine.start(&format!("run --name carol --bind 127.0.0.1:0 --json {join}"));
    bob.wait_for_member("joined", "carol");
    carol.wait_for_member("joined", "bob");
    let names_it = |line: &String| line.starts_with("carol\tits clock is wrong: 1day 6h ahead; ");
    assert!(eventually(|| alice.command("check").lines.iter().any(names_it)));
    let begin = machine.start(&format!("maintenance 1h --rpc {}", carol.socket())).end();
    assert!(begin.refused(1).contains("is 1day 6h ahead"), "{}", begin.stderr);
}

#[test]
fn a_board_that_starts_in_1970_joins_a_cluster_that_gets_its_first_key() {
    let machine = Machine::new("1970-01-02 00:00:00");
    let key = machine.scratch.key("key");
    let until =
        Timestamp::UNIX_EPOCH + now().duration_since(UNIX_EPOCH).expect("a date") + Duration::from_hours(24);
    let args = format!(
        "run --name alice --bind 127.0.0.1:0 --json {key} --plain-frames accept --plain-until {until}"
    );
    machine.start(&args).wait_for("listening", |_| true);
}

#[test]
fn a_ban_with_a_time_in_the_future_prints_when_it_ends() {
    let machine = Machine::new("+2h");
    let operator = Operator::new();
    let mut alice = operator.start("alice", "");
    let join = format!("--join {}", alice.addr());
    let bob = operator.start("bob", &join);
    alice.wait_for_member("joined", "bob");
    let file = operator.scratch.path("bob.ban");
    machine.start(&format!("ban bob --signed-by {} {file}", operator.key)).end().success();
    let given = alice.command(&format!("ban {file}"));
    assert!(
        given.stderr.contains(" in the future, because the operator's clock is ahead. "),
        "{}",
        given.stderr
    );

    let remedy = "because the operator's clock was ahead when it signed the ban";
    let ended = bob.end();
    assert!(ended.stderr.contains(remedy), "{}", ended.stderr);
    fs::remove_file(operator.scratch.path("bob.id")).expect("the old one");
    let rebuilt = operator.start("bob", &join).end();
    assert!(rebuilt.stderr.contains(remedy), "{}", rebuilt.stderr);
}
