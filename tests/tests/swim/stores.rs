//! Key-values that programs publish, as commands show them.

use adapter_std::Keyring;
use adapter_std::talk::{StoreConfig, StoreWrite, Talk, member};

use crate::process::{Swim, TIMEOUT, eventually};

type Program = adapter_std::Handle<Talk>;

/// Starts a program that is a member of the cluster of a node.
fn program(name: &str, node: &mut Swim) -> Program {
    let builder = member("swim", name, Keyring::plain()).bind("127.0.0.1:0").join(node.addr());
    let (program, _) = builder.spawn().expect("a member");
    node.wait_for_member("joined", name);
    program
}

fn has_store(program: &Program, member: &str) -> bool {
    let is_published = |node: &adapter_std::Node| node.member(member)?.register("talk/store").map(drop);
    program.with_node(is_published).is_some()
}

#[test]
fn the_first_list_of_key_values_is_complete_and_a_node_has_no_copies_before() {
    let mut alice = Swim::node("alice", "--plain");
    let bob = program("bob", &mut alice);
    let listed = alice.command("store list").success();
    assert!(listed.lines.is_empty() && listed.stderr.contains("no member"), "{}", listed.stderr);
    assert!(!has_store(&bob, "alice"), "no client has used stores");

    let keys = |write: StoreWrite, number: u32| write.set(format!("task:{number:04}"), vec![b'x'; 1_000]);
    bob.store_with(StoreConfig::new(), (0..2_000).fold(StoreWrite::new(), keys)).expect("room");
    let mut listed = String::new();
    assert!(eventually(|| {
        listed = alice.output("store list");
        !listed.is_empty()
    }));
    assert_eq!(listed.lines().count(), 2_000);
    assert_eq!(listed.lines().next(), Some("bob\ttask:0000\t1000"));
}

#[test]
fn key_values_are_shown_as_text_without_control_characters() {
    let mut alice = Swim::node("alice", "--plain");
    let [bob, carol] = ["bob", "carol"].map(|name| program(name, &mut alice));
    let write = StoreWrite::new().set("task:1", "run\x1b[2Jning\n").set("raw", vec![0xff, 0]);
    let own = bob.store_with(StoreConfig::new(), write).expect("room");
    carol.store_with(StoreConfig::new(), StoreWrite::new().set("task:\x1b", "é")).expect("room");
    assert!(eventually(|| alice.output("store list").lines().count() == 3));

    assert_eq!(alice.output("store list task:"), "bob\ttask:1\t12\ncarol\ttask:\\u{1b}\t2");
    assert_eq!(alice.output("store list --member bob"), "bob\traw\t2\nbob\ttask:1\t12");
    let listed = alice.command("store list task:1 --json").success().json();
    assert_eq!(listed["values"][0]["key"], "task:1", "{listed}");
    assert_eq!(alice.output("store get bob task:1"), "run\x1b[2Jning");
    assert_eq!(alice.command("store get bob raw --json").success().json()["value_hex"], "ff00");
    assert_eq!(alice.command("store get bob task:1 --json").success().json()["value"], "run\x1b[2Jning\n");
    for (args, why) in [
        ("store get bob task", "bob has no value task"),
        ("store get bo task:1", "unknown member bo"),
        ("store list --member bo", "unknown member bo"),
    ] {
        assert!(alice.command(args).refused(1).contains(why), "{args}");
    }

    let mut watching = alice.start_command(["store", "watch", "task:", "--member", "bob"]);
    watching.wait_for_text("bob: task:1 = run\\u{1b}[2Jning\\n");
    own.write(StoreWrite::new().set("task:2", "2").remove("task:1").set("other", "3")).expect("room");
    watching.wait_for_text("bob: task:1 removed");
    watching.wait_for_text("bob: task:2 = 2");
    assert!(!watching.lines.iter().any(|line| line.contains("other") || line.contains("carol")));
}

#[test]
fn a_member_with_more_key_values_than_a_node_copies_is_reported() {
    let mut alice = Swim::node("alice", "--plain");
    let bob = program("bob", &mut alice);
    let value = |write: StoreWrite, key: u8| write.set(key.to_string(), vec![key; 1_000_000]);
    let config = StoreConfig::new().max_bytes(64 << 20);
    bob.store_with(config, (0..20).fold(StoreWrite::new(), value)).expect("room");
    assert!(eventually(|| {
        let listed = alice.command("store list");
        assert!(listed.lines.is_empty(), "{:?}", listed.lines);
        listed.code() == Some(75)
            && listed.stderr.contains("bob: its latest key-values exceed store_member_limit")
    }));
}

#[test]
fn watched_key_values_are_objects_that_report_a_replacement() {
    let mut alice = Swim::node("alice", "--plain");
    alice.addr();
    let mut watching = alice.start_command(["store", "watch", "--json"]);
    for (earlier, value) in ["first", "second"].into_iter().enumerate() {
        let bob = program("bob", &mut alice);
        bob.store_with(StoreConfig::new(), StoreWrite::new().set(value, "1")).expect("room");
        let change = watching.wait_for_new(value, |change| change["changes"][earlier]["key"] == value);
        assert!(change["replaces"] == true && change["name"] == "bob", "{change}");
        assert_eq!(change["changes"].as_array().map(Vec::len), Some(earlier + 1), "{change}");
        assert!(earlier == 0 || change["changes"][0]["value"].is_null(), "{change}");
        drop(bob);
        alice.wait_for_next("left", "bob");
    }
}

#[test]
fn a_node_reads_the_values_of_a_member_that_left_before_its_start() {
    let mut alice = Swim::node("alice", "--plain");
    let job = program("job", &mut alice);
    job.store_with(StoreConfig::new(), StoreWrite::new().set("result", "42")).expect("room");
    assert!(eventually(|| !alice.output("store list").is_empty()));
    assert!(job.leave(TIMEOUT));
    alice.wait_for_member("left", "job");

    let mut bob = Swim::node("bob", &format!("--plain --join {}", alice.addr()));
    bob.wait_for_member("joined", "alice");
    assert!(eventually(|| !bob.output("store list").is_empty()));
    assert_eq!(bob.output("store get job result"), "42");
}
