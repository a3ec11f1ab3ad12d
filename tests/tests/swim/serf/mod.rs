//! Interoperability with Serf: its clients command a node of swim, and the commands of swim an agent of Serf.
//!
//! It needs Debian's `serf`, and a Python with the package `serfclient` that `SWIM_SERF` names. Without them the trials
//! are reported as ignored; `.ci/run test programs` installs them. All sockets are on the loopback interface.

mod commands;
mod moving;
mod scripts;

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Lines};
use std::process::{Child, ChildStdout, Command, Stdio};

use libtest_mimic::Trial;

use crate::process::{PATIENT, Swim, TIMEOUT, eventually, free_addr};
use crate::scratch::Scratch;

const PROGRAM: &str = "serf";

pub(crate) fn trials() -> Vec<Trial> {
    let python = std::env::var("SWIM_SERF").is_ok();
    let serf = Command::new(PROGRAM).arg("version").output().is_ok();
    let trial = |path: &str, is_possible: bool, run: fn()| {
        let name = path.rsplit(':').next().unwrap_or(path).trim();
        tests::full_trial(format!("serf::{name}"), move || {
            if !is_possible {
                tests::cannot_run("serf is not installed, or SWIM_SERF names no Python");
            }
            run();
        })
    };
    /// The requirement and the function of each trial.
    macro_rules! trials {
        ($($program:ident: $run:path;)+) => { vec![$(trial(stringify!($run), $program, $run)),+] };
    }
    trials! {
        serf: every_command_of_serf_works_on_a_node;
        serf: serf_changes_the_key_of_a_cluster;
        serf: each_token_has_its_permissions;
        serf: serf_finds_a_node_that_listens_at_localhost;
        serf: commands_of_swim_work_on_an_agent_of_serf;
        serf: swim_changes_the_key_of_agents_of_serf;
        serf: scripts::scripts_get_the_same_input_under_swim_and_serf;
        serf: scripts::a_list_that_handlers_maintain_is_the_same_under_swim_and_serf;
        serf: scripts::handlers_run_one_after_the_other_in_the_configured_order;
        serf: commands::handlers_get_the_same_input_for_tags_that_commands_set;
        serf: commands::a_member_that_joins_with_replay_receives_earlier_events;
        serf: commands::the_first_response_of_a_handler_to_a_query_counts;
        serf: moving::lists_of_backends_are_complete_while_five_hosts_move;
        python: a_python_program_answers_queries;
    }
}

/// A node that takes commands over TCP.
fn node(name: &str, more: &str) -> (Swim, String) {
    let rpc = free_addr().to_string();
    let auth = if more.contains("--rpc-auth-file") { "" } else { "--rpc-auth-file none" };
    (Swim::node(name, &format!("--plain {PATIENT} --rpc {rpc} {auth} {more}")), rpc)
}

/// Runs `serf` with these arguments, and returns what it prints.
fn serf(rpc: &str, args: &str) -> (i32, String) {
    let mut words = args.split_whitespace();
    let mut command = Command::new("timeout");
    command.args([&TIMEOUT.as_secs().to_string(), PROGRAM]).args(words.next());
    if args.starts_with("keys") || !args.starts_with("keygen") && !args.starts_with("version") {
        command.arg(format!("-rpc-addr={rpc}"));
    }
    let output = command.args(words).output().expect("it starts");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&text).into())
}

/// A running `serf query` with a far timeout. It prints its totals when the node ends.
struct OpenQuery {
    program: Agent,
    output: Lines<BufReader<ChildStdout>>,
}

impl OpenQuery {
    /// Sends a query, and waits until exactly these members have acknowledged it.
    fn start(rpc: &str, args: &str, members: &[&str]) -> Self {
        let mut command = Command::new(PROGRAM);
        command.args(["query", &format!("-rpc-addr={rpc}"), &format!("-timeout={}s", TIMEOUT.as_secs())]);
        let mut program =
            Agent(command.args(args.split(' ')).stdout(Stdio::piped()).spawn().expect("it starts"));
        let mut output = BufReader::new(program.0.stdout.take().expect("a pipe")).lines();
        let acks = output.by_ref().map_while(Result::ok).filter(|line| line.contains("Ack from"));
        let mut acks: Vec<_> = acks.take(members.len()).collect();
        acks.sort();
        let expected: Vec<_> = members.iter().map(|name| format!("Ack from '{name}'")).collect();
        assert_eq!(acks, expected, "serf query {args}");
        Self { program, output }
    }

    /// Asserts the total number of acknowledgements, after the node has ended.
    fn expect_total(mut self, acks: usize) {
        let rest: Vec<_> = self.output.map_while(Result::ok).collect();
        assert!(rest.contains(&format!("Total Acks: {acks}")), "{rest:?}");
        assert!(self.program.0.wait().expect("it ends").success(), "{rest:?}");
    }
}

fn every_command_of_serf_works_on_a_node() {
    let rpc = free_addr().to_string();
    // A late response to a probe would raise the health score.
    let own = format!("--plain {PATIENT} --health-max 0 --set role=web --rpc {rpc} --rpc-auth-file none");
    let [alice, mut bob] = Swim::cluster([("alice", &own), ("bob", &format!("--plain {PATIENT}"))]);
    let bob_at = bob.addr().to_string();
    let commands: [(&str, &[&str]); 14] = [
        ("members", &["alice", "bob", "alive", "role=web"]),
        ("members -name=b.b -status=alive -format=json", &[r#""name": "bob""#]),
        ("info", &["members = 2", "health_score = 0", "intent_queue = ", "event_queue = ", "query_queue = "]),
        ("members -tag zone= -name=bob", &["bob"]),
        ("event deploy v1", &["dispatched"]),
        ("tags -set zone=a -delete role", &["Successfully"]),
        ("members -tag zone=a", &["zone=a"]),
        ("query -timeout=100ms uptime", &["Total Responses: 0"]),
        ("reachability", &["Successfully contacted all live nodes"]),
        ("force-leave carol", &[]),
        (&format!("join {bob_at}"), &["Successfully joined"]),
        ("keygen", &["="]),
        ("version", &["Agent Protocol"]),
        ("leave", &["Graceful leave complete"]),
    ];
    assert!(eventually(|| serf(&rpc, "rtt bob").0 == 0), "serf rtt tells how far bob is");
    // Before the monitor, which could respond to them: the leave would wait for that.
    let to_all = OpenQuery::start(&rpc, "uptime", &["alice", "bob"]);
    let to_bob = OpenQuery::start(&rpc, "-node=bob uptime", &["bob"]);
    let mut monitor = Command::new("timeout");
    monitor.args([&TIMEOUT.as_secs().to_string(), PROGRAM, "monitor", &format!("-rpc-addr={rpc}")]);
    let mut monitor = Agent(monitor.stdout(Stdio::piped()).spawn().expect("it starts"));
    let mut reported = BufReader::new(monitor.0.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    assert!(reported.any(|line| line.contains("[INFO] joined bob")), "serf monitor prints the log");
    for (command, expected) in commands {
        let (code, text) = serf(&rpc, command);
        assert_eq!(code, 0, "serf {command}: {text}");
        for part in expected {
            assert!(text.contains(part), "serf {command} says {part}: {text}");
        }
    }
    assert!(reported.any(|line| line.contains(r#"Name: "deploy""#)), "serf monitor prints events");
    assert_eq!(alice.end().code(), Some(0));
    to_all.expect_total(2);
    to_bob.expect_total(1);
    bob.wait_for_member("left", "alice");
}

fn each_token_has_its_permissions() {
    let scratch = Scratch::new();
    let file = scratch.file("tokens", "watch read t1\nci send t2\nops all t3\n");
    let (mut alice, rpc) = node("alice", &format!("--rpc-auth-file {file}"));
    alice.addr();
    let query = OpenQuery::start(&rpc, "-rpc-auth=t2 up", &["alice"]);
    let refused = "may not ";
    for (token, command, output) in [
        ("t1", "members", "alice"),
        ("t1", "info", "members = 1"),
        ("t1", "reachability", "Successfully contacted all live nodes"),
        ("t1", "event deploy", "watch may not send events"),
        ("t1", "query -timeout=1s up", "watch may not send queries"),
        ("t2", "members", "alice"),
        ("t2", "event deploy", "dispatched"),
        ("t2", "tags -set role=db", "ci may not change values"),
        ("t2", "keys -install=MDEyMzQ1Njc4OWFiY2RlZg==", "ci may not change keys"),
        ("t2", "join 127.0.0.1:9", "ci may not join members"),
        ("t2", "leave", "ci may not make a node leave"),
        ("t3", "tags -set role=db", "Successfully"),
        ("t3", "leave", "Graceful leave complete"),
    ] {
        let (name, more) = command.split_once(' ').unwrap_or((command, ""));
        let (code, text) = serf(&rpc, &format!("{name} -rpc-auth={token} {more}"));
        assert_eq!(code, i32::from(output.contains(refused)), "serf {command}: {text}");
        assert!(text.contains(output), "serf {command} says {output}: {text}");
    }
    assert_eq!(alice.end().code(), Some(0));
    query.expect_total(1);
}

fn serf_changes_the_key_of_a_cluster() {
    let (scratch, rpc) = (Scratch::new(), free_addr());
    // Fixed keys: one random key in 256 has the ID of the old one, and the nodes would refuse to install it.
    let file = scratch.file("key", &format!("aes-256-gcm:{:064}", 1));
    let new = "ABEiM0RVZneImaq7zN3u/wARIjNEVWZ3iJmqu8zd7v8=";
    let (key, rpc) = (format!("--key-file {file} {PATIENT}"), rpc.to_string());
    let [alice, mut bob] = Swim::cluster([
        ("alice", &format!("{key} --rpc {rpc} --rpc-auth-file none")),
        ("bob", &format!("{key} --rpc off")),
    ]);
    let (code, text) = serf(&rpc, "keys -install=MDEyMzQ1Njc4OWFiY2RlZg==");
    assert!(code == 1 && text.contains("this key has 16 bytes"), "{text}");
    for change in ["install", "use", "remove"] {
        let (code, text) = serf(&rpc, &format!("keys -{change}={new}"));
        // The key in use cannot be removed.
        assert_eq!(code == 0, change != "remove", "serf keys -{change}: {text}");
    }
    assert_eq!(alice.leave().code(), Some(0));
    bob.wait_for_member("left", "alice");
}

/// `serf` dials 127.0.0.1, but `localhost` may also be `::1`.
fn serf_finds_a_node_that_listens_at_localhost() {
    let port = free_addr().port();
    let mut alice = Swim::node("alice", &format!("--plain --rpc localhost:{port} --rpc-auth-file none"));
    alice.addr();
    let (code, text) = serf(&format!("127.0.0.1:{port}"), "members");
    assert!(code == 0 && text.contains("alice"), "{text}");
    let (code, text) = serf(&format!("127.0.0.1:{port}"), "keys -list");
    assert!(code == 1 && text.contains("Keyring is empty"), "a cluster without keys: {text}");
}

/// A running program of Serf, killed on drop.
struct Agent(Child);

impl Agent {
    /// Starts an agent with these arguments, and discards its output.
    fn start<S: AsRef<OsStr>>(args: impl IntoIterator<Item = S>) -> Self {
        let mut command = Command::new(PROGRAM);
        command.arg("agent").args(args).stdout(Stdio::null()).stderr(Stdio::null());
        Self(command.spawn().expect("it starts"))
    }

    /// Starts an agent and waits until it accepts commands. Returns its addresses for members and for commands.
    fn ready(args: &[&str]) -> (Self, [String; 2]) {
        let [bind, rpc] = [(); 2].map(|()| free_addr().to_string());
        let own = [format!("-bind={bind}"), format!("-rpc-addr={rpc}")];
        let agent = Self::start(args.iter().copied().chain(own.iter().map(String::as_str)));
        assert!(eventually(|| swim(&rpc, "info").0 == Some(0)), "the agent of Serf takes commands");
        (agent, [bind, rpc])
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        // Fails only if it has already ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs a command of swim on a node or an agent, and returns what it prints.
fn swim(rpc: &str, args: &str) -> (Option<i32>, String) {
    let ended = Swim::run(args.split_whitespace().chain(["--rpc", rpc]));
    (ended.code(), format!("{}\n{}", ended.lines.join("\n"), ended.stderr))
}

/// Waits until the node has all watches of a cluster of at least three. Patient nodes detect its crash only through them.
fn wait_for_watches(rpc: &str) {
    assert!(eventually(|| swim(rpc, "info").1.contains("watches = 4")), "{}", swim(rpc, "info").1);
}

fn commands_of_swim_work_on_an_agent_of_serf() {
    let (_agent, [bind, rpc]) =
        Agent::ready(&["-node=real", "-tag=role=db", "-event-handler=query:uptime=echo 5 days"]);
    // Earlier lines of the log show that the monitor is connected.
    let mut monitor =
        Swim::start(["monitor", "--events", "user", "--level", "info", "--json", "--rpc", &rpc]);
    monitor.wait_for_text("log");
    let commands: [(&str, &str); 8] = [
        ("members --status alive", "real"),
        ("members --tag role=d. --json", r#""role":"db""#),
        ("set zone=b", "set 1 tag"),
        ("members", "zone=b"),
        ("query uptime --timeout 1min", "real: 5 days"),
        ("reachability", "1 of 1 member responded"),
        ("rtt real", "real <-> real"),
        ("event deploy v1", "sent deploy"),
    ];
    for (command, expected) in commands {
        let (code, text) = swim(&rpc, command);
        assert!(code == Some(0) && text.contains(expected), "swim {command} says {expected}: {text}");
    }
    monitor.wait_for_text(r#""name":"deploy","time":"#);
    // The agent has that long to respond to the ping that identifies it.
    let (mut node, own_rpc) =
        node("own", &format!("--join {bind} --probe-timeout 100s --probe-interval 101s"));
    assert_eq!(node.wait_for_next_failure()["cause"], "serf");
    let refused = [
        (swim(&own_rpc, &format!("join {bind}")), "an agent of Serf"),
        (swim(&rpc, "check"), "an agent of Serf"),
        (swim(&rpc, &format!("event long {}", "x".repeat(600))), "limit of 512 bytes"),
    ];
    for ((code, text), why) in refused {
        assert!(code == Some(1) && text.contains(why), "{text}");
    }
}

fn swim_changes_the_key_of_agents_of_serf() {
    let (_, key) = serf("", "keygen");
    let scratch = Scratch::new();
    let (old, new) = (scratch.file("old", &key), scratch.path("new"));
    Swim::run(["keygen", "--suite", "aes-256-gcm", &new]).success();
    let (_agent, [_, rpc]) = Agent::ready(&[&format!("-encrypt={}", key.trim())]);
    for change in [format!("install {new}"), format!("use {new}"), format!("remove {old}")] {
        let (code, text) = swim(&rpc, &format!("keys {change}"));
        assert_eq!(code, Some(0), "swim keys {change}: {text}");
    }
}

fn a_python_program_answers_queries() {
    let (mut alice, rpc) = node("alice", "");
    alice.addr();
    let python = std::env::var("SWIM_SERF").expect("it is there");
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/swim/serf/answer.py");
    let (_, port) = rpc.split_once(':').expect("an address");
    let mut program = Command::new("timeout");
    program.args([&TIMEOUT.as_secs().to_string(), &python, script, port]).stdout(Stdio::piped());
    let mut program = program.spawn().expect("it starts");
    let mut lines = BufReader::new(program.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    assert_eq!(lines.next().as_deref(), Some("ready"));
    let (code, text) = swim(&rpc, "query uptime now --timeout 60s");
    assert!(code == Some(0) && text.contains("alice: 5 days, now"), "{text}");
    assert_eq!(swim(&rpc, "event deploy v1").0, Some(0));
    assert_eq!(lines.next().as_deref(), Some("deploy v1"));
    assert!(program.wait().expect("it ends").success());
}
