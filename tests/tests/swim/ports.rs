//! Ports for clients, and more clients than a node has room for.

use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;

use serf_rpc::{Client, Record};

use crate::control::node_in;
use crate::http::{get, site};
use crate::process::{Swim, TIMEOUT, eventually, free_addr};
use crate::scratch::Scratch;

/// Starts the program with few descriptors, as many systems give a process.
const FEW_FILES: [&str; 4] = ["sh", "-c", "ulimit -n 700; exec \"$@\"", "sh"];
/// More clients than a process with this limit can serve.
const CLIENTS: usize = 900;

fn node(name: &str, command: &str, more: &str) -> Swim {
    let args = format!("{command} --name {name} --bind 127.0.0.1:0 --plain --json {more}");
    let mut node = Swim::start_wrapped(&FEW_FILES, args.split_whitespace());
    node.place();
    node
}

#[test]
fn idle_clients_block_no_command_and_end_no_stream() {
    tests::require::flood_of_clients(CLIENTS);
    let alice = node("alice", "run", "");
    let socket = alice.socket();
    let mut reader = Client::connect_unix(&socket, None).expect("a node");
    reader.stream("user:deploy").expect("a filter");
    let idle: Vec<_> = (0..CLIENTS).map(|_| UnixStream::connect(&socket)).collect();
    // A command waits only a few seconds for its greeting. This client has no limit, and is accepted after all others.
    let _last = Client::connect_unix(&socket, None).expect("a node");
    alice.output("event deploy");
    assert!(matches!(reader.next_record().expect("it is served").1, Record::User { .. }));
    drop(idle);
}

#[test]
fn idle_contexts_leave_descriptors_to_the_node() {
    tests::require::flood_of_clients(CLIENTS);
    let port = free_addr().port();
    let bridge = node("bridge", "bridge yoton", &format!("--listen 127.0.0.1:{port}"));
    let greet = |number| {
        let mut context = TcpStream::connect(("127.0.0.1", port)).ok()?;
        write!(context, "YOTON!{number}.1\r\n").ok()?;
        Some(context)
    };
    let idle: Vec<_> = (1..=CLIENTS).map(greet).collect();
    bridge.output("members");

    // The bridge announces itself to all contexts, which must not include the evicted ones.
    let last = greet(CLIENTS + 1).expect("there is room");
    last.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let (mut last, mut received) = (BufReader::new(last), Vec::new());
    while !received.ends_with(b"here") {
        assert_ne!(last.read_until(b'e', &mut received).expect("an announcement"), 0);
    }
    let stderr = bridge.leave().stderr;
    assert_eq!(stderr.lines().find(|line| line.contains("dropped a package")), None);
    drop(idle);
}

/// Programs differ in which addresses of `localhost` they try, and some try only one.
#[test]
fn localhost_is_each_loopback_address() {
    tests::require::ipv6();
    let rpc = free_addr().port();
    let mut alice = Swim::node(
        "alice",
        &format!("--plain --http localhost:0 --rpc localhost:{rpc} --rpc-auth-file none"),
    );
    let http = site(&mut alice).port();
    for ip in ["127.0.0.1", "::1"] {
        let addr = |port| SocketAddr::new(ip.parse().expect("an address"), port);
        assert_eq!(get(addr(http), "/health").0, 200, "{ip}");
        Swim::run(["members", "--rpc", &addr(rpc).to_string()]).success();
    }
}

#[test]
fn a_client_receives_events_while_its_request_runs() {
    let [mut alice] = Swim::cluster([("alice", "--plain")]);
    let socket = alice.socket();
    // Accepts connections, but never responds.
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let silent = silent.local_addr().map(|addr| (silent, addr)).expect("its address");
    smol::block_on(async {
        let agent = serf_rpc::smol::Client::connect_unix(&socket, None).await.expect("a node");
        let mut events = agent.stream("user").await.expect("a filter");
        let other = serf_rpc::smol::Client::connect_unix(&socket, None).await.expect("a node");
        let (members, client) = ([silent.1.to_string()], agent.clone());
        let joining = smol::spawn(async move { client.join(&members, false).await });
        alice.wait_for("command", |reported| {
            reported["command"].as_str().is_some_and(|reported| reported.starts_with("join"))
        });
        other.event("deploy", b"v1", false).await.expect("it is sent");
        events.next().await.expect("more").expect("a record");
        assert!(!joining.is_finished(), "the event did not wait for the end of the join");
    });
}

/// systemd removes the runtime folder of a session at logout, while the node keeps running.
#[test]
fn a_removed_socket_file_is_created_again() {
    let scratch = Scratch::new();
    let folder = scratch.path("run");
    std::fs::create_dir(&folder).expect("a folder");
    let environment = [("XDG_RUNTIME_DIR", &*folder), ("TMPDIR", &*folder)];
    let _alice = node_in(&folder, "alice", "");
    std::fs::remove_dir_all(scratch.path("run/swim")).expect("it is there");
    assert!(eventually(|| Swim::run_in(&environment, ["members", "--rpc", "alice"]).code() == Some(0)));
}

/// Cron, `su` and `sudo` do not set the session's variables.
#[test]
fn a_command_finds_the_node_of_another_session_of_its_user() {
    let wrap = ["unshare", "--user", "--map-root-user", "--mount", "--net"];
    let mut attempt = std::process::Command::new(wrap[0]);
    attempt.args(&wrap[1..]).args(["mount", "-t", "tmpfs", "none", "/run"]);
    if !attempt.output().is_ok_and(|ended| ended.status.success()) {
        tests::cannot_run("user namespaces are not available");
    }
    let script = "mount -t tmpfs none /run && mkdir -p /run/user/0 && ip link set lo up 2>/dev/null
        XDG_RUNTIME_DIR=/run/user/0 \"$1\" run --name alice --bind unix:@session --plain >/run/log & node=$!
        until grep -q listening /run/log; do sleep 0.1; done
        env -u XDG_RUNTIME_DIR \"$1\" members --rpc alice; code=$?; kill $node; exit $code";
    let words = wrap.iter().chain(&["sh", "-c", script, "sh"]).copied().collect::<Vec<_>>();
    let ended = Swim::start_wrapped(&words, [""; 0]).end();
    assert_eq!(ended.code(), Some(0), "{}", ended.stderr);
}
