//! Reported problems: events, `swim check`, web hooks and the status of a node.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::{fs, thread};

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::dns::Dns;
use crate::http::{get, object, site, troubles};
use crate::process::{Swim, eventually, free_addr};
use crate::scratch::Scratch;

#[test]
fn a_failed_member_is_reported_until_it_returns_or_is_marked_as_left() {
    let [mut alice, bob] = Swim::cluster([("alice", "--plain --http 0"), ("bob", "--plain")]);
    let addr = site(&mut alice);
    assert_eq!(troubles(addr), [""; 0]);
    bob.crash();
    alice.wait_for_member("failed", "bob");
    assert_eq!(troubles(addr), ["failed bob"]);
    let bob = Swim::node("bob", &format!("--plain --join {}", alice.addr()));
    alice.wait_for_next("joined", "bob");
    assert!(!troubles(addr).contains(&"failed bob".into()));
    bob.crash();
    alice.wait_for_next("failed", "bob");
    alice.output("force-leave bob");
    assert!(eventually(|| troubles(addr).is_empty()));
}

#[test]
fn a_member_with_an_outdated_key_is_reported() {
    let scratch = Scratch::new();
    let [old, new] = ["old.key", "new.key"].map(|name| scratch.key(name));
    let mut alice = Swim::node("alice", &new);
    let mut bob = Swim::node("bob", &format!("{old} --http 0 --join {}", alice.addr()));
    let addr = site(&mut bob);
    bob.wait_for("join_failed", |event| event["cause"] == "other_key");
    for trouble in ["wrong-key bob", "alone bob"] {
        assert!(troubles(addr).contains(&trouble.into()), "{trouble}");
    }
}

/// The next JSON object that is posted to the hook.
fn posted(hook: &TcpListener) -> Value {
    let (mut client, _) = hook.accept().expect("a client");
    let mut request = BufReader::new(client.try_clone().expect("a socket"));
    let mut length = 0;
    for line in request.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty()) {
        let (name, value) = line.split_once(": ").unwrap_or_default();
        if name.eq_ignore_ascii_case("content-length") {
            length = value.parse().expect("a length");
        }
    }
    let mut body = vec![0; length];
    request.read_exact(&mut body).expect("an object");
    client.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").expect("it reads");
    serde_json::from_slice(&body).expect("JSON")
}

/// With the command in the manual.
#[test]
fn a_web_hook_is_called_when_a_trouble_begins_and_ends() {
    tests::require::program("curl");
    let rule = blocks::code("monitoring/curl-hook");
    assert!(rule.contains("[[on]]\nevent = \"trouble\""), "{rule}");
    let command = rule.split('"').find(|text| text.starts_with("curl ")).expect("a command");
    let hook = TcpListener::bind("127.0.0.1:0").expect("a port");
    let addr = hook.local_addr().expect("it is bound");
    let command = command.replace("https://chat.example.org", &format!("http://{addr}"));
    let join = free_addr().to_string();
    let options = format!("--plain --http 0 --join {join}");
    let mut alice = Swim::node_with("alice", &options, &["--on", &format!("trouble={command}")]);
    let begins = posted(&hook);
    let fields = ["trouble", "begins", "member"].map(|name| &begins[name]);
    assert_eq!(fields, [&json!("alone"), &json!(true), &json!("alice")]);
    let text = format!("alice: cannot join any other member: {join}: it cannot be reached; ");
    assert!(begins["text"].as_str().is_some_and(|reported| reported.starts_with(&text)), "{begins}");
    let state = object(site(&mut alice), "/state");
    assert_eq!(
        (&state["troubles"][0]["kind"], &state["troubles"][0]["member"]),
        (&json!("alone"), &json!("alice"))
    );
    let _bob = Swim::node("bob", &format!("--plain --join {}", alice.addr()));
    let ends = posted(&hook);
    assert_eq!((&ends["trouble"], &ends["begins"]), (&json!("alone"), &json!(false)));
    assert_eq!(ends["text"], "alice: resolved: cannot join any other member");
}

/// A proxy that forwards connections, but no datagrams.
fn only_streams(to: SocketAddr) -> SocketAddr {
    let listener = TcpListener::bind(free_addr()).expect("a port");
    let addr = listener.local_addr().expect("it is bound");
    thread::spawn(move || {
        for near in listener.incoming().map_while(Result::ok) {
            let Ok(far) = TcpStream::connect(to) else { continue };
            for (from, to) in [(near.try_clone(), far.try_clone()), (Ok(far), Ok(near))] {
                let (mut from, mut to) = (from.expect("a socket"), to.expect("a socket"));
                thread::spawn(move || {
                    let _ended = io::copy(&mut from, &mut to);
                    let _closed = to.shutdown(Shutdown::Write);
                });
            }
        }
    });
    addr
}

#[test]
fn a_member_that_only_tcp_reaches_is_reported() {
    let mut alice = Swim::node("alice", "--plain");
    let join = alice.addr();
    let bind = free_addr();
    let advertise = only_streams(bind);
    let _bob = Swim::node("bob", &format!("--plain --bind {bind} --advertise {advertise} --join {join}"));
    alice.wait_for_member("datagrams_blocked", "bob");
    let ended = alice.command("reachability");
    assert_eq!(ended.lines, ["2 of 2 members responded, 1 of them only over TCP"]);
    let why = "error: UDP datagrams to or from bob are lost: check that firewalls pass UDP";
    assert_eq!((ended.code(), &*ended.stderr), (Some(1), why));
}

#[test]
fn a_join_that_times_out_names_no_cause() {
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let join = silent.local_addr().expect("it is bound");
    let mut alice = Swim::node("alice", &format!("--plain --http 0 --stream-timeout 1s --join {join}"));
    let addr = site(&mut alice);
    alice.wait_for("join_failed", |event| event["reason"] == "timed_out");
    let (_, why) = get(addr, "/ready");
    assert!(why.contains("it did not respond in time; check its process, and firewalls"), "{why}");
}

#[test]
fn a_join_counts_the_addresses_that_responded() {
    let [alice] = Swim::cluster([("alice", "--plain")]);
    let mut others = ["bob", "carol"].map(|name| Swim::node(name, "--plain"));
    let [bob, carol] = others.each_mut().map(|node| node.addr().to_string());
    let silent = TcpListener::bind("127.0.0.1:0").expect("a port");
    let silent = silent.local_addr().map(|addr| (silent, addr.to_string())).expect("it is bound");
    assert_eq!(alice.output(&format!("join {bob} {carol}")), "joined through 2 of 2 members");
    let ended = alice.command(&format!("join {}", silent.1));
    assert_eq!((ended.code(), ended.lines.len()), (Some(1), 0));
    assert!(ended.stderr.contains(&format!("{}: ", silent.1)), "{}", ended.stderr);
    assert_eq!(alice.output(&format!("join {} {bob}", silent.1)), "joined through 1 of 2 members");
}

#[test]
fn a_node_is_the_first_only_if_its_names_have_no_other_address() {
    let dns = Dns::start();
    let mut alice = Swim::node("alice", &format!("--plain --http 0 --discover tasks.web {}", dns.option()));
    let addr = site(&mut alice);
    alice.wait_for("not_found", |_| true);
    let (status, why) = get(addr, "/ready");
    assert!(status == 503 && why.starts_with("cannot join any other member: tasks.web: "), "{why}");
    dns.hosts("tasks.web", &["127.0.0.1"]);
    alice.wait_for("not_found", |event| event["reason"] == "DNS lists only this node");
    assert_eq!(get(addr, "/ready"), (200, "the first member\n".into()));
}

#[test]
fn a_node_that_joins_itself_reports_that_and_is_the_first() {
    let bind = free_addr();
    let mut alice = Swim::node("alice", &format!("--plain --http 0 --bind {bind} --join {bind}"));
    let addr = site(&mut alice);
    let reported = alice.wait_for("not_joined", |_| true);
    assert_eq!(reported["reason"], format!("{bind} is this node itself: use the address of another member"));
    assert_eq!(get(addr, "/ready"), (200, "the first member\n".into()));
}

#[test]
fn a_bridge_without_another_side_reports_that() {
    let scratch = Scratch::new();
    let secret = scratch.file("secret", "x\n");
    let bridge = |args: &str| {
        let ours = "--name bridge --plain --bind 127.0.0.1:0 --json";
        Swim::start(format!("bridge {args} {ours}").split_whitespace())
    };
    let peer =
        format!("swim-protocol --listen {} --peer 127.0.0.1:9 --peer-secret-file {secret}", free_addr());
    let unanswered = bridge(&peer);
    unanswered.wait_for_warning("no Python member responds at 127.0.0.1:9: check that it runs there");
    let unconnected = bridge("yoton --connect 127.0.0.1:9 --channel chat");
    unconnected.wait_for_warning("no connection to the context at 127.0.0.1:9: ");
}

#[test]
fn two_addresses_that_fail_for_one_reason_are_reported_with_it() {
    let others = ["alice", "bob"].map(|name| Swim::node(name, "--plain --cluster shop"));
    let join = others.map(|mut node| (node.addr().to_string(), node));
    let mut carol = Swim::node("carol", &format!("--plain --http 0 --join {},{}", join[0].0, join[1].0));
    for (addr, _) in &join {
        let failed = carol.wait_for("join_failed", |event| event["seed"] == **addr);
        assert_eq!(failed["cause"], "other_cluster");
    }
    let why = get(site(&mut carol), "/ready").1;
    assert!(why.contains("it belongs to another cluster; give both nodes the same --cluster"), "{why}");
}

#[test]
fn each_failing_service_is_a_separate_trouble_with_its_reason() {
    let set = ["--set", "service/web=80 failing: status 503", "--set", "service/db=5432 disk full"];
    let mut bob = Swim::node_with("bob", "--plain --http 0", &set);
    let state = object(site(&mut bob), "/state");
    let reported = state["troubles"].as_array().expect("a list").iter();
    let reported: Vec<_> = reported.map(|trouble| [&trouble["what"], &trouble["cause"]]).collect();
    assert_eq!(reported, [[&json!("db"), &json!("disk full")], [&json!("web"), &json!("status 503")]]);
}

#[test]
fn a_check_succeeds_until_a_member_fails() {
    let mut alice = Swim::node("alice", "--plain");
    let join = format!("--plain --join {}", alice.addr());
    let (mut bob, carol) = (Swim::node("bob", &join), Swim::node("carol", &join));

    let success = alice.output("check --expect 3 --wait 2m");
    assert_eq!(success, "3 of 3 members are alive, 3 of them responded");
    let more = alice.command("check --expect 4 --json");
    assert_eq!(more.code(), Some(1));
    let reported = more.json();
    assert_eq!(
        (&reported["well"], &reported["alive"], &reported["expected"]),
        (&false.into(), &3.into(), &4.into())
    );

    carol.crash();
    alice.wait_for_member("failed", "carol");
    bob.wait_for_member("failed", "carol");
    let failed = alice.command("check");
    assert_eq!(failed.code(), Some(1));
    assert!(failed.stderr.starts_with("error: the cluster is unhealthy"), "{}", failed.stderr);
    assert!(failed.stderr.contains("swim force-leave"), "{}", failed.stderr);
    let of_carol = failed.lines.iter().find(|line| line.starts_with("carol\tfailed "));
    assert!(
        of_carol.is_some_and(|line| line.contains(" ago, confirmed by all members; ")),
        "{:?}",
        failed.lines
    );
}

#[test]
fn two_crashes_of_three_run_the_handler_for_failed_members() {
    let scratch = Scratch::new();
    let [failed, all] = ["failed", "all"].map(|name| scratch.file(name, ""));
    let rules = ["--on", &format!("trouble:failed=cat >>{failed}"), "--on", &format!("trouble=cat >>{all}")];
    let mut alice = Swim::node_with("alice", "--plain --http 0", &rules);
    let join = format!("--plain --join {}", alice.addr());
    let others = ["bob", "carol"].map(|name| Swim::node(name, &join));
    alice.output("check --expect 3 --wait 2m");
    alice.wait_for_watches(4);
    others.into_iter().for_each(Swim::crash);
    let read = |file: &str| fs::read_to_string(file).expect("a file");
    assert!(eventually(|| ["bob", "carol"].iter().all(|name| read(&failed).contains(name))));
    let has_exited = |name: &str| {
        let text = read(&all);
        text.lines()
            .any(|line| line.contains(name) && line.contains("its process has ended, and its host responds"))
    };
    assert!(eventually(|| has_exited("bob") && has_exited("carol")), "{}", read(&all));
    assert_eq!(troubles(site(&mut alice)), ["failed bob", "failed carol"]);
    assert!(!read(&all).contains("cut-off"));
}

#[test]
fn a_node_whose_two_peers_are_silent_is_cut_off() {
    let scratch = Scratch::new();
    let [failed, all] = ["failed", "all"].map(|name| scratch.file(name, ""));
    let rules = ["--on", &format!("trouble:failed=cat >>{failed}"), "--on", &format!("trouble=cat >>{all}")];
    // Without watches, an exit looks like a host without power.
    let mut alice = Swim::node_with("alice", "--plain --http 0 --watched-members 0", &rules);
    let join = format!("--plain --join {}", alice.addr());
    let others = ["bob", "carol"].map(|name| Swim::node(name, &join));
    alice.output("check --expect 3 --wait 2m");
    others.into_iter().for_each(Swim::crash);
    let read = |file: &str| fs::read_to_string(file).expect("a file");
    assert!(eventually(|| ["bob", "carol"].iter().all(|name| read(&failed).contains(name))));
    assert!(eventually(|| read(&all).contains(r#""trouble":"cut-off""#)));
    alice.wait_for("trouble", |line| line["kind"] == "cut-off");
    let addr = site(&mut alice);
    let metrics = get(addr, "/metrics").1;
    for series in
        [r#"kind="cut-off",member="alice"} 1"#, r#"swim_member_missing{cluster="swim",member="bob"} 1"#]
    {
        assert!(metrics.contains(series), "{metrics}");
    }
    assert!(!metrics.contains(r#"kind="failed""#), "{metrics}");
    let shown = object(addr, "/state")["troubles"].take();
    assert_eq!(shown.as_array().map(Vec::len), Some(1), "{shown}");
    assert_eq!(shown[0]["cause"], "0 of 2 other members respond (missing: bob, carol)");
}

#[test]
fn a_failed_member_survives_the_restart_of_all_others() {
    let [mut alice, mut bob, carol] =
        Swim::cluster([("alice", "--plain"), ("bob", "--plain"), ("carol", "--plain --set role=db")]);
    for node in [&alice, &bob] {
        assert!(eventually(|| node.output("members --name carol").contains("role=db")));
    }
    carol.crash();
    alice.wait_for_member("failed", "carol");
    bob.wait_for_member("failed", "carol");
    let restart = |node: Swim, name: &str, peer: SocketAddr| {
        node.leave();
        let mut node = Swim::node(name, &format!("--plain --http 0 --join {peer}"));
        let addr = site(&mut node);
        assert!(eventually(|| troubles(addr) == ["failed carol"]), "{name}: {:?}", troubles(addr));
        node
    };
    let mut alice = restart(alice, "alice", bob.addr());
    let mut bob = restart(bob, "bob", alice.addr());
    assert!(bob.output("members --status failed --tag role=db").starts_with("carol\t"));
    assert!(bob.command("check").lines.iter().any(|line| line.starts_with("carol\tfailed ")));
    bob.output("force-leave carol");
    for addr in [site(&mut alice), site(&mut bob)] {
        assert!(eventually(|| troubles(addr).is_empty()));
    }
}

#[test]
fn a_monitor_that_sends_http_to_the_cluster_port_is_named_by_its_address() {
    let [mut alice, _bob] = Swim::cluster([("alice", "--plain --http 0"), ("bob", "--plain")]);
    let (port, addr) = (alice.addr(), site(&mut alice));
    assert!(eventually(|| {
        let mut monitor = TcpStream::connect(port).expect("it listens");
        monitor.write_all(b"GET /health HTTP/1.1\r\n\r\n").expect("it reads");
        let _reset = monitor.read_to_end(&mut Vec::new());
        !troubles(addr).is_empty()
    }));
    assert_eq!(troubles(addr), ["foreign 127.0.0.1"]);
}

#[test]
fn tags_are_set_all_or_not_at_all() {
    let [alice] = Swim::cluster([("alice", "--plain --set old=1")]);
    let too_long = alice.command(&format!("set a=1 old=2 z={}", "x".repeat(600)));
    assert!(too_long.refused(1).contains("z=...: "), "{}", too_long.stderr);
    let huge = (0..3).map(|key| format!(" {key}={}", "x".repeat(80_000)));
    let huge = alice.command(&format!("set{}", huge.collect::<String>()));
    assert!(huge.refused(1).contains("these tags have 240003 bytes"), "{}", huge.stderr);
    assert_eq!(alice.command("members --json").json()["members"][0]["tags"], json!({"old": "1"}));
}

#[test]
fn json_and_metrics_contain_no_characters_that_control_a_terminal() {
    let text = "a\u{1b}\u{9b}\u{202e}";
    let mut alice = Swim::node("alice", "--plain --http 0");
    let addr = site(&mut alice);
    alice.start_command(["set", &format!("service/{text}=80 down")]).end().success();
    let (members, metrics) = (alice.command("members --json"), get(addr, "/metrics").1);
    assert!(metrics.contains(r#"what="a\\u{1b}\\u{9b}\\u{202e}""#), "{metrics}");
    for output in [members.lines.concat(), metrics, get(addr, "/members").1, get(addr, "/state").1] {
        assert!(!output.contains(['\u{1b}', '\u{9b}', '\u{202e}']), "{output}");
    }
    assert_eq!(members.json()["members"][0]["tags"][format!("service/{text}")], "80 down");
}

#[test]
fn a_token_file_may_end_its_lines_with_carriage_returns() {
    let scratch = Scratch::new();
    let (tokens, second) = (
        scratch.file("tokens", "a all first-token\rb all second-token\r"),
        scratch.file("token", "second-token\n"),
    );
    let [alice] = Swim::cluster([("alice", &*format!("--plain --rpc-auth-file {tokens}"))]);
    alice.output(&format!("members --rpc-auth-file {second}"));
}

/// Sends events from a node as fast as it takes them.
fn send_events(node: &Swim, count: usize) {
    let socket = UnixStream::connect(node.socket()).expect("it listens");
    let mut client = serf_rpc::Client::over(socket, None).expect("it greets");
    for _ in 0..count {
        client.event("tick", &[0; 1_000], false).expect("it is sent");
    }
}

fn lost(addr: SocketAddr, place: &str) -> u64 {
    let (metrics, series) =
        (get(addr, "/metrics").1, format!("swim_events_lost_total{{place=\"{place}\"}} "));
    metrics.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok()).expect("a counter")
}

#[test]
fn events_that_a_paused_node_misses_are_logged_and_counted() {
    let [mut alice, mut bob] = Swim::cluster([("alice", "--plain --http 0"), ("bob", "--plain")]);
    let addr = site(&mut alice);
    send_events(&bob, 1);
    alice.wait_for("user", |_| true);
    assert_eq!(lost(addr, "delivery"), 0);
    alice.signal(Signal::STOP);
    // Until then, the queue of the link and the buffers of the kernel would hold megabytes of events. Afterwards only
    // the stored broadcasts remain, 256 of each origin.
    bob.wait_for_next("failed", "alice");
    send_events(&bob, 1_000);
    alice.signal(Signal::CONT);
    alice.wait_for_warning("this node did not receive them in time");
    for _ in 0..256 {
        alice.wait_for_new("a stored event", |event| event["event"] == "user");
    }
    assert_eq!(lost(addr, "delivery"), 1_000 - 256);
}

#[test]
fn events_are_reported_as_lost_while_their_handler_still_hangs() {
    // The handler ends with the node, its parent.
    let rule = "user=while kill -0 $PPID; do sleep 1; done";
    let mut alice = Swim::node_with("alice", "--plain --http 0", &["--on", rule]);
    let addr = site(&mut alice);
    send_events(&alice, 4_200);
    alice.wait_for_warning("the queue of the handlers is full");
    assert!(lost(addr, "handler") > 0);
}
