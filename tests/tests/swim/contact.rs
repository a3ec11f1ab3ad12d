//! What a node answers in each state of its contact with other members. A stopped process stands for a silent host.

use std::fs;

use rustix::process::Signal;
use simple_dns::{RCODE, TYPE};

use crate::http::{get, object, site};
use crate::process::{Swim, eventually, free_addr};
use crate::scratch::Scratch;
use crate::serve_dns::{ask, name_server};

const PROXY: &str = "--plain --http 0 --serve-dns 0";

/// Returns the ports of the servers that Traefik gets for a service, or `None` for the status 503.
fn routed(node: &mut Swim, service: &str) -> Option<Vec<u16>> {
    let (status, body) = get(site(node), "/services/traefik");
    if status == 503 {
        return None;
    }
    let config: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    let servers = config["tcp"]["services"][service]["loadBalancer"]["servers"].as_array();
    servers.into_iter().flatten().map(|it| it["address"].as_str()?.rsplit(':').next()?.parse().ok()).collect()
}

fn expect_routed(node: &mut Swim, service: &str, ports: &[u16]) {
    assert!(
        eventually(|| routed(node, service).is_some_and(|it| it == ports)),
        "{:?}",
        routed(node, service)
    );
    assert_eq!(ask(name_server(node), &format!("_{service}._tcp.swim"), TYPE::SRV).1, ports.len());
}

/// Waits until Prometheus gets these members, each with its health.
fn expect_targets(node: &mut Swim, expected: &[&str]) {
    let addr = site(node);
    let listed = || -> Vec<String> {
        let groups = object(addr, "/services");
        let labels = groups.as_array().expect("a list").iter().map(|group| &group["labels"]);
        labels
            .map(|it| format!("{} {}", it["__meta_swim_member"], it["__meta_swim_health"]).replace('"', ""))
            .collect()
    };
    assert!(eventually(|| listed() == expected), "{:?}", listed());
}

/// Compares the answers of a node with the column of a state in the reference.
fn expect_answers(node: &mut Swim, state: &str) {
    let page = include_str!("../../../docs/operations.md");
    let page = &page[page.find("| answer").expect("the table")..];
    let cells = |start: &str| -> Vec<&str> {
        page.lines().find(|line| line.starts_with(start)).expect(start).split('|').map(str::trim).collect()
    };
    let column = cells("| answer").iter().position(|cell| cell.trim_matches('`') == state).expect(state);
    let code = |args| node.command(args).code().expect("a code").to_string();
    for (row, answer) in [
        ("| `swim members`", code("members")),
        ("| `swim members`", code("event deploy")),
        ("| `swim state get`", code("state get none")),
        ("| `swim state set`", code(&*format!("state set {state} on"))),
        ("| `swim state list`", code("state list")),
        ("| `swim store get`", code("store get nobody none")),
        ("| `/members`", get(site(node), "/members").0.to_string()),
        ("| `/channels`", get(site(node), "/channels").0.to_string()),
        ("| `/services`", get(site(node), "/services").0.to_string()),
        ("| `/ready`", get(site(node), "/ready").0.to_string()),
        (
            "| DNS",
            match ask(name_server(node), "none.swim", TYPE::A).0 {
                RCODE::NameError => "NXDOMAIN".into(),
                RCODE::ServerFailure => "SERVFAIL".into(),
                other => format!("{other:?}"),
            },
        ),
    ] {
        assert_eq!(answer, cells(row)[column].trim_end_matches(" ¹"), "{row} in {state}");
    }
}

#[test]
fn a_node_that_has_met_nobody_answers_as_the_reference_says() {
    let (own, silent) = (free_addr(), free_addr());
    let nodes = [
        ("First", String::new()),
        ("Joining", format!("--join {silent}")),
        ("PresumedFirst", format!("--bind {own} --join {own} --join {silent}")),
    ];
    for (state, mut node) in
        nodes.map(|(state, more)| (state, Swim::node("alice", &format!("{PROXY} {more}"))))
    {
        node.place();
        expect_answers(&mut node, state);
    }
}

#[test]
fn a_node_whose_peer_is_silent_answers_as_the_reference_says_until_it_is_pruned() {
    let [mut alice, bob] = Swim::cluster([("alice", PROXY), ("bob", "--plain --set service/web=81")]);
    expect_answers(&mut alice, "InContact");
    bob.signal(Signal::STOP);
    alice.wait_for_member("failed", "bob");
    expect_answers(&mut alice, "CutOff");
    alice.output("force-leave bob --prune");
    expect_routed(&mut alice, "web", &[]);
    expect_answers(&mut alice, "Last");
}

#[test]
fn a_node_that_has_seen_its_peer_exit_knows_that_also_after_a_restart() {
    let scratch = Scratch::new();
    let args = format!("{PROXY} --set service/db=80 --state {}", scratch.path("state"));
    let [mut alice, bob] = Swim::cluster([("alice", &args), ("bob", "--plain --set service/web=81")]);
    alice.wait_for_watches(2);
    bob.crash();
    alice.wait_for_member("failed", "bob");
    expect_routed(&mut alice, "web", &[]);
    expect_answers(&mut alice, "Last");
    alice.leave();
    let mut alice = Swim::node("alice", &args);
    expect_routed(&mut alice, "db", &[80]);
    expect_routed(&mut alice, "web", &[]);
    expect_answers(&mut alice, "First");
}

#[test]
fn a_node_that_is_cut_off_keeps_the_instances_that_it_cannot_replace_across_restarts() {
    let scratch = Scratch::new();
    let args = format!("{PROXY} --set service/db=80 --state {}", scratch.path("state"));
    let [mut alice, bob, carol] = Swim::cluster([
        ("alice", &args),
        ("bob", "--plain --set service/web=81 --set service/db=82"),
        ("carol", "--plain --set service/web=83"),
    ]);
    expect_routed(&mut alice, "web", &[81, 83]);
    for (name, member) in [("carol", &carol), ("bob", &bob)] {
        member.signal(Signal::STOP);
        alice.wait_for_member("failed", name);
        expect_routed(&mut alice, "web", &[81]);
    }
    for _ in 0..2 {
        expect_routed(&mut alice, "db", &[80]);
        alice.leave();
        alice = Swim::node("alice", &args);
        let first = routed(&mut alice, "web");
        assert!(first.is_none() || first == Some(vec![81]), "{first:?}");
        assert_eq!(get(site(&mut alice), "/ready").0, 200);
        expect_routed(&mut alice, "web", &[81]);
    }
    assert!(alice.command("state get none").refused(75).contains("bob, carol"));
    assert_eq!(ask(name_server(&mut alice), "carol.node.swim", TYPE::A), (RCODE::NoError, 1));
    alice.wait_for_warning("earlier members do not respond (bob)");
    for args in ["force-leave bob --prune", "force-leave carol"] {
        assert_eq!(alice.command(args).success().stderr, "");
    }
    expect_routed(&mut alice, "web", &[]);
}

#[test]
fn a_node_without_seeds_lists_its_services_while_it_tries_members_that_do_not_run() {
    let scratch = Scratch::new();
    let args = format!("{PROXY} --set service/db=80 --state {}", scratch.path("state"));
    let [mut alice, bob] = Swim::cluster([("alice", &args), ("bob", "--plain")]);
    bob.leave();
    alice.wait_for_member("left", "bob");
    alice.leave();
    let mut alice = Swim::node("alice", &args);
    assert_eq!(routed(&mut alice, "db"), Some(vec![80]));

    let mut carol = Swim::node("carol", &format!("{PROXY} --set service/db=81"));
    carol.place();
    let _joining = carol.start_command(["join", &free_addr().to_string()]);
    carol.wait_for_next_failure();
    assert_eq!(routed(&mut carol, "db"), Some(vec![81]));
}

#[test]
fn the_instance_of_the_only_peer_is_dropped_after_the_configured_time() {
    for time in ["0", "2s"] {
        let args = format!("{PROXY} --keep-silent-instances {time}");
        let [mut alice, bob] = Swim::cluster([("alice", &args), ("bob", "--plain --set service/web=81")]);
        expect_routed(&mut alice, "web", &[81]);
        bob.signal(Signal::STOP);
        alice.wait_for_member("failed", "bob");
        let dns = name_server(&mut alice);
        assert!(eventually(|| ask(dns, "_web._tcp.swim", TYPE::SRV).1 == 0), "{time}");
        expect_routed(&mut alice, "web", &[]);
    }
}

#[test]
fn a_seed_that_is_gone_is_awaited_until_it_is_removed_as_the_error_advises() {
    let (scratch, own) = (Scratch::new(), free_addr());
    let args = format!("--plain --bind {own} --join {own} --state {}", scratch.path("state"));
    let mut alice = Swim::node("alice", &format!("{args} --join {}", free_addr()));
    alice.place();
    assert!(alice.command("state get none").refused(75).contains("remove it from `join`"));
    alice.leave();
    let mut alice = Swim::node("alice", &args);
    alice.place();
    alice.command("state get none").refused(1);
}

#[test]
fn a_failed_target_outlasts_a_restart_of_the_node_until_another_member_has_its_address() {
    let [mut seed, mut alice, mut bob, carol] = Swim::cluster([
        ("seed", "--plain"),
        ("alice", PROXY),
        ("bob", "--plain --set service/web=81"),
        ("carol", "--plain --set service/web=82"),
    ]);
    let (join, addr) = (format!("--join {}", seed.addr()), bob.addr());
    for (name, member) in [("bob", bob), ("carol", carol)] {
        member.crash();
        seed.wait_for_member("failed", name);
    }
    expect_targets(&mut alice, &["bob failed", "carol failed"]);
    alice.leave();
    let mut alice = Swim::node("alice", &format!("{PROXY} {join}"));
    expect_routed(&mut alice, "web", &[]);
    expect_targets(&mut alice, &["bob failed", "carol failed"]);
    let dns = name_server(&mut alice);
    assert_eq!(ask(dns, "carol.node.swim", TYPE::A), (RCODE::NoError, 1));
    let _dave = Swim::node("dave", &format!("--plain --bind {addr} --set service/web=81 {join}"));
    expect_targets(&mut alice, &["carol failed", "dave healthy"]);
    seed.output("force-leave carol");
    expect_targets(&mut alice, &["dave healthy"]);
    assert_eq!(ask(dns, "carol.node.swim", TYPE::A).1, 0);
}

#[test]
fn the_first_run_of_a_handler_has_the_value_of_the_cluster_or_else_that_of_the_state() {
    let scratch = Scratch::new();
    let (log, state) = (scratch.path("log"), scratch.path("state"));
    let handler = format!("state-change=echo $(cat) >>{log}");
    let start = |join: &str| {
        Swim::node_with("alice", &format!("--plain --state {state} {join}"), &["--on", &handler])
    };
    let expect_runs = |expected: &str| {
        let runs = || fs::read_to_string(&log).unwrap_or_default();
        assert!(eventually(|| runs().len() >= expected.len()));
        assert_eq!(runs(), expected);
    };
    let mut bob = Swim::node("bob", "--plain");
    let seed = format!("--join {}", bob.addr());
    for (value, join, runs) in [(1, &*seed, "1\n"), (2, &*seed, "1\n2\n"), (3, "", "1\n2\n3\n")] {
        bob.command(&format!("state set mode {value}")).success();
        // The seed responds only after the handlers have started.
        bob.signal(Signal::STOP);
        let mut alice = start(join);
        alice.place();
        bob.signal(Signal::CONT);
        expect_runs(runs);
        alice.leave();
    }
    bob.leave();
    let _alice = start(&seed);
    expect_runs("1\n2\n3\n3\n");
}

#[test]
fn a_node_changes_keys_only_once_it_has_joined() {
    let (scratch, seed) = (Scratch::new(), free_addr());
    let (key, _, new) = (scratch.encrypting_key("old"), scratch.encrypting_key("new"), scratch.path("new"));
    let mut alice = Swim::node("alice", &format!("{key} --join {seed}"));
    alice.place();
    alice.command(&format!("keys install {new}")).refused(75);
    let _bob = Swim::node("bob", &format!("{key} --bind {seed} --join {}", alice.addr()));
    alice.wait_for_member("joined", "bob");
    assert!(eventually(|| alice.command("keys list").code() == Some(0)));
    assert!(alice.output(&format!("keys install {new}")).contains("2 of 2"));
}

#[test]
fn the_metrics_count_a_failed_member_as_left_after_its_removal() {
    let [mut alice, bob] = Swim::cluster([("alice", PROXY), ("bob", "--plain")]);
    let addr = site(&mut alice);
    bob.crash();
    alice.wait_for_member("failed", "bob");
    let has_one = |state: &str| {
        let is_it =
            |line: &str| line.starts_with("swim_members{") && line.contains(state) && line.ends_with(" 1");
        get(addr, "/metrics").1.lines().any(is_it)
    };
    assert!(!has_one("left"));
    alice.output("force-leave bob");
    assert!(has_one("left"));
}
