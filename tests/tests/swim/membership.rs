//! Clusters of three nodes, on every adapter and kind of socket.

use std::fs;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _};

use crate::process::{PATIENT, Swim, has};
use crate::scratch::Scratch;

/// Three nodes with a key that know each other.
fn trio(key: &str) -> [Swim; 3] {
    Swim::cluster([("alice", key), ("bob", key), ("carol", key)])
}

#[test]
fn without_watches_a_killed_node_is_suspected_then_reported_as_failed_and_can_return() {
    let scratch = Scratch::new();
    let key = format!("{} --watched-members 0", scratch.key("key"));
    let [mut alice, mut bob, mut carol] = trio(&key);
    let (alice_addr, carol_addr) = (alice.addr(), carol.addr());
    let first_life = alice.wait_for_member("joined", "carol");
    carol.crash();
    for node in [&mut alice, &mut bob] {
        node.wait_for_member("failed", "carol");
        assert!(has(&node.events(), "suspected", "carol"), "the suspicion comes first");
        assert!(!has(&node.events(), "left", "carol"));
    }
    let mut carol = Swim::node("carol", &format!("{key} --bind {carol_addr} --join {alice_addr}"));
    for node in [&mut alice, &mut bob] {
        let second_life = node.wait_for_next("joined", "carol");
        assert_eq!(second_life["addr"], carol_addr.to_string());
        assert!(second_life["epoch"].as_u64() > first_life["epoch"].as_u64());
        assert_eq!(second_life["members"], 3);
    }
    carol.wait_for_member("joined", "alice");
    carol.wait_for_member("joined", "bob");
}

#[test]
fn a_killed_node_is_reported_as_exited_and_listed_with_that_cause() {
    let scratch = Scratch::new();
    let [mut alice, mut bob, mut carol] = trio(&format!("{} --suspicion-multiplier 100", scratch.key("key")));
    for node in [&mut alice, &mut bob, &mut carol] {
        node.wait_for_watches(4);
    }
    carol.crash();
    for node in [&mut alice, &mut bob] {
        node.wait_for_member("exited", "carol");
        node.wait_for_member("failed", "carol");
    }
    assert!(alice.output("members --name carol").contains("process ended"));
    assert_eq!(alice.command("members --name carol --json").json()["members"][0]["exited"], true);
}

#[test]
fn a_node_that_ends_at_a_signal_is_reported_as_left() {
    let scratch = Scratch::new();
    let [mut alice, mut bob, carol] = trio(&format!("{} {PATIENT}", scratch.key("key")));
    let carol = carol.leave().success();
    assert!(has(&carol.events(), "left", "carol"));
    assert!(carol.events().iter().any(|event| event["event"] == "has_left"));
    for node in [&mut alice, &mut bob] {
        assert_eq!(node.wait_for_member("left", "carol")["members"], 2);
        assert!(!has(&node.events(), "failed", "carol"));
    }
}

/// A supervisor must be able to tell it from a node that left.
#[test]
fn a_node_whose_name_is_in_use_fails_with_advice() {
    let mut alice = Swim::node("alice", "--plain");
    let join = format!("--plain --join {}", alice.addr());
    let mut bob = Swim::node("bob", &join);
    alice.wait_for_member("joined", "bob");
    let other = Swim::node("bob", &join).end();
    let reported =
        format!("error: the node at {} already has the name bob: give this node another name", bob.addr());
    assert_eq!((other.code(), &*other.stderr), (Some(1), &*reported));
    assert!(other.events().iter().any(|event| event["event"] == "name_conflict"), "{:?}", other.lines);
    assert_eq!(bob.leave().code(), Some(0));
}

#[test]
fn a_register_reaches_all_members() {
    let scratch = Scratch::new();
    let key = scratch.key("key");
    let mut alice = Swim::node("alice", &format!("{key} --set role=web --set empty="));
    let join = format!("{key} --join {}", alice.addr());
    let mut bob = Swim::node("bob", &join);
    let mut carol = Swim::node("carol", &format!("{join} --set role=database"));
    let expect = |node: &mut Swim, owner: &str, key: &str, value: &str| {
        node.wait_for("updated", |event| {
            event["name"] == owner && event["key"] == key && event["value"] == value
        });
    };
    for node in [&mut alice, &mut bob, &mut carol] {
        expect(node, "alice", "role", "web");
        expect(node, "alice", "empty", "");
        expect(node, "carol", "role", "database");
    }
}

/// S33: registers that exceed a datagram arrive over a stream.
#[test]
fn more_registers_than_fit_a_datagram_reach_a_new_member() {
    let value = "v".repeat(500);
    let registers: Vec<_> = (0..15).map(|number| format!("--set key-{number}={value}")).collect();
    let mut alice = Swim::node("alice", &format!("--plain {}", registers.join(" ")));
    let mut bob = Swim::node("bob", &format!("--plain --join {}", alice.addr()));
    for number in 0..15 {
        let key = format!("key-{number}");
        bob.wait_for("updated", |event| event["key"] == *key && event["value"] == *value);
    }
}

#[test]
fn a_node_without_a_key_joins_another_without_a_key() {
    let mut alice = Swim::node("alice", "--plain");
    let mut bob = Swim::node("bob", &format!("--plain --join localhost:{}", alice.addr().port()));
    bob.wait_for("has_joined", |_| true);
    alice.wait_for_member("joined", "bob");
    assert_eq!(bob.wait_for("listening", |_| true)["sealed"], false);
}

#[test]
fn a_node_repeats_its_join_until_the_seed_responds() {
    let mut seed = Swim::node("alice", "--plain");
    let addr = seed.addr();
    seed.crash();
    let mut bob = Swim::node("bob", &format!("--plain --join {addr}"));
    bob.wait_for("join_failed", |event| event["reason"] == "unreachable" && event["retry_in"].is_number());
    let _alice = Swim::node("alice", &format!("--plain --bind {addr}"));
    bob.wait_for("has_joined", |event| event["seed"] == addr.to_string());
    bob.wait_for_member("joined", "alice");
}

const ADAPTERS: [&str; 3] = ["std", "tokio", "smol"];

/// Three nodes on different adapters, which listen at these addresses and know each other; then all leave.
fn cluster_at(places: [&str; 3]) {
    let members = [0, 1, 2].map(|number| {
        let (adapter, place) = (ADAPTERS[number], places[number]);
        (adapter, format!("--plain {PATIENT} --adapter {adapter} --bind {place}"))
    });
    let mut nodes = Vec::from(Swim::cluster(members.each_ref().map(|(name, more)| (*name, &**more))));
    while let Some(node) = nodes.pop() {
        let name = ADAPTERS[nodes.len()];
        let ended = node.leave();
        assert_eq!((ended.code(), has(&ended.events(), "left", name)), (Some(0), true), "{}", ended.stderr);
        nodes.iter_mut().for_each(|other| drop(other.wait_for_member("left", name)));
    }
}

#[test]
fn nodes_on_different_adapters_form_one_cluster_over_udp_and_tcp() {
    cluster_at(["127.0.0.1:0"; 3]);
}

#[test]
fn nodes_on_different_adapters_form_one_cluster_over_unix_sockets_and_leave_no_file_behind() {
    let scratch = Scratch::new();
    let places = ADAPTERS.map(|name| format!("unix:{}", scratch.path(name)));
    cluster_at(places.each_ref().map(String::as_str));
    let left = fs::read_dir(scratch.path(".")).expect("the folder").count();
    assert_eq!(left, 0, "files of sockets are left");
}

#[cfg(target_os = "linux")]
#[test]
fn nodes_on_different_adapters_form_one_cluster_over_abstract_unix_sockets() {
    let places = ADAPTERS.map(|name| format!("unix:@swim-{}-{name}", std::process::id()));
    cluster_at(places.each_ref().map(String::as_str));
}

/// E03: the mode of the socket's file decides who may send.
#[test]
fn a_file_and_the_environment_name_unix_sockets_and_adapters_as_well() {
    let scratch = Scratch::new();
    let alice_at = format!("unix:{}", scratch.path("alice"));
    let file = scratch.file(
        "swim.toml",
        &format!("name = 'alice'\nbind = '{alice_at}'\nsocket_mode = '600'\nadapter = 'smol'\nplain = true"),
    );
    let mut alice = Swim::start(["run", "--json", "--config", &file]);
    assert_eq!(alice.place(), alice_at);
    for socket in ["alice", "alice.stream"] {
        let there = fs::metadata(scratch.path(socket)).expect("it is bound");
        assert!(there.file_type().is_socket());
        assert_eq!(there.permissions().mode() & 0o777, 0o600, "{socket}");
    }
    let bob_at = format!("unix:{}", scratch.path("bob"));
    let environment = [
        ("SWIM_NAME", "bob"),
        ("SWIM_BIND", &bob_at),
        ("SWIM_ADAPTER", "tokio"),
        ("SWIM_PEERS", &alice_at),
        ("SWIM_PLAIN", "true"),
    ];
    let mut bob = Swim::start_in(&environment, ["run", "--json"]);
    bob.wait_for("has_joined", |event| event["seed"] == *alice_at);
    assert_eq!(alice.wait_for_member("joined", "bob")["addr"], *bob_at);
}

#[test]
fn a_socket_that_a_killed_node_left_behind_is_taken_over() {
    let scratch = Scratch::new();
    let place = format!("--plain --bind unix:{}", scratch.path("alice"));
    let mut first = Swim::node("alice", &place);
    first.place();
    let second = Swim::run(format!("run --name bob {place}").split(' '));
    let taken = "Another process uses this socket: choose another path";
    assert!(second.code() == Some(1) && second.stderr.ends_with(taken), "{}", second.stderr);
    first.crash();
    Swim::node("alice", &place).place();
}
