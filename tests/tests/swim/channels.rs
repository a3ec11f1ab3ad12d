//! State channels: `swim state`, and programs beside a node.

use std::collections::BTreeMap;

use adapter_std::{Keyring, member};
use rustix::process::Signal;

use crate::process::{Swim, TIMEOUT, eventually};
use crate::scratch::Scratch;

#[test]
fn a_value_is_set_listed_watched_and_removed_and_is_no_tag() {
    let mut alice = Swim::node("alice", "--plain");
    let mut bob = Swim::node("bob", &format!("--plain --join {}", alice.addr()));
    bob.wait_for_member("joined", "alice");
    let mut watching = alice.start_command(["state", "watch", "flag/"]);
    assert_eq!(bob.output("state set flag/a -5"), "flag/a = -5");
    assert_eq!(bob.output("state set flag \x1b[2J"), "flag = \\u{1b}[2J");
    watching.wait_for_text("bob: flag/a = -5");
    assert!(eventually(|| alice.output("state list") == "flag\tbob\t\\u{1b}[2J\nflag/a\tbob\t-5"));
    assert_eq!(alice.output("state get flag"), "\x1b[2J");
    let listed = alice.command("state list flag/ --json").success().json();
    assert_eq!(
        listed,
        serde_json::json!({"channels": [{"channel": "flag/a", "writer": "bob", "value": "-5"}]})
    );
    assert!(!alice.output("members --json").contains("flag"));

    // A change of the tags replaces all of them.
    bob.command("set role=web").success();
    assert_eq!(bob.output("state get flag/a"), "-5");
    assert_eq!(alice.output("state remove flag/a"), "flag/a removed");
    watching.wait_for_text("alice: flag/a removed");
    for (args, why) in [
        ("state get flag/a".into(), "there is no state channel flag/a"),
        ("state get fl".into(), "there is no state channel fl"),
        (format!("state set {} 1", "n".repeat(59)), "1 to 58 bytes, this one has 59"),
        (format!("state set mode {}", "v".repeat(513)), "at most 512 bytes, this one has 513"),
    ] {
        assert!(alice.command(&args).refused(1).contains(why), "{args}");
    }
}

#[test]
fn a_node_without_a_seed_and_a_missing_node_cannot_know_whether_a_channel_exists() {
    // It accepts connections, and never responds.
    let seed = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    let mut alice =
        Swim::node("alice", &format!("--plain --join {}", seed.local_addr().expect("it is bound")));
    alice.addr();
    let why = "cannot know whether the state channel mode exists: alice: the node does not know its cluster: cannot join";
    assert!(alice.command("state get mode").refused(75).contains(why));
    let missing =
        Swim::run(["state", "get", "mode", "--rpc", &format!("unix:{}", Scratch::new().path("none"))]);
    assert!(missing.refused(75).contains("cannot know whether the state channel mode exists"));
}

#[test]
fn a_seed_cannot_know_a_channel_while_the_other_seeds_are_silent_unless_there_is_none() {
    let scratch = Scratch::new();
    let other = format!("--join unix:{}", scratch.path("silent"));
    for (name, other, code) in [("alice", other.as_str(), 75), ("bob", "", 1)] {
        let own = format!("unix:{}", scratch.path(name));
        let mut node = Swim::node(name, &format!("--plain --bind {own} --join {own} {other}"));
        node.place();
        node.command("state get mode").refused(code);
    }
}

#[test]
fn a_node_whose_peer_is_silent_doubts_its_write_and_one_whose_peer_has_left_does_not() {
    for has_failed in [true, false] {
        let [mut alice, bob] = Swim::cluster([("alice", "--plain"), ("bob", "--plain")]);
        if has_failed {
            bob.signal(Signal::STOP);
            alice.wait_for_member("failed", "bob");
        } else {
            bob.leave().success();
            alice.wait_for_member("left", "bob");
        }
        alice.command("state get mode").refused(if has_failed { 75 } else { 1 });
        for command in ["state set mode drain", "state get mode", "state list"] {
            let ended = alice.command(command);
            assert_eq!(ended.code(), Some(if has_failed && command != "state get mode" { 75 } else { 0 }));
            let warnings = ended.stderr;
            assert_eq!(
                warnings.contains("all other members have failed"),
                has_failed,
                "{command}: {warnings}"
            );
        }
    }
}

#[test]
fn a_tag_that_is_named_like_a_channel_is_only_a_tag() {
    let [alice, bob] = Swim::cluster([("alice", "--plain"), ("bob", "--plain")]);
    assert_eq!(alice.command("set state/mode=tag").success().stderr, "");
    assert!(eventually(|| bob.output("members --json").contains("state/mode")));
    assert_eq!(bob.output("state list"), "");

    alice.command("state set mode drain").success();
    let tags = alice.command("members --json --name alice").json()["members"][0]["tags"].to_string();
    assert_eq!(tags, r#"{"state/mode":"tag"}"#);
    assert_eq!(alice.output("unset state/mode"), "removed 1 tag");
    assert!(eventually(|| !bob.output("members --json").contains("state/")));
    assert_eq!([&alice, &bob].map(|node| node.output("state get mode")), ["drain"; 2]);
}

#[test]
fn a_handle_lists_a_register_that_begins_with_state_and_no_channel() {
    let (node, _) = member("swim", "alone", Keyring::plain()).bind("127.0.0.1:0").spawn().expect("a member");
    node.set("state/health", "ok").expect("room");
    node.set_state("mode", "drain").expect("room");
    let keys: Vec<_> = node.registers("alone").into_iter().map(|(key, _)| key).collect();
    assert_eq!(keys, ["state/health".into()]);
}

#[test]
fn the_watches_of_a_channel_and_of_a_prefix_report_the_same_removals() {
    let (node, _) = member("swim", "alone", Keyring::plain()).bind("127.0.0.1:0").spawn().expect("a member");
    let mut watches = [node.watch_state("mode"), node.watch_states("mode")];
    let mut removals = || {
        let next = watches.each_mut().map(|watch| watch.next_timeout(std::time::Duration::ZERO));
        next.map(|state| state.map(|state| state.is_removed))
    };
    node.set_state("mode", "drain").expect("room");
    assert_eq!(removals(), [Some(false); 2]);
    node.set("state/mode", "tag").expect("room");
    node.remove("state/mode").expect("a valid key");
    assert_eq!(removals(), [None; 2]);
    node.remove_state("mode").expect("room");
    assert_eq!(removals(), [Some(true); 2]);
}

#[test]
fn a_value_of_a_member_that_is_gone_outlasts_a_restart_of_all_with_a_state_file() {
    let scratch = Scratch::new();
    let options = format!("--plain --state {}", scratch.path("state"));
    let mut alice = Swim::node("alice", &options);
    let builder = member("swim", "tool", Keyring::plain()).bind("127.0.0.1:0").join(alice.addr());
    let (tool, _) = builder.spawn().expect("a member");
    tool.set_state("mode", "drain").expect("room");
    assert!(tool.leave(TIMEOUT));
    assert_eq!(alice.output("state get mode"), "drain");
    assert_eq!(alice.leave().code(), Some(0));

    let mut alice = Swim::node("alice", &options);
    alice.addr();
    assert_eq!(alice.output("state list"), "mode\ttool\tdrain");
}

#[test]
fn a_watch_of_a_prefix_ends_on_what_the_list_has_however_slowly_it_is_read() {
    use rand::{RngExt as _, SeedableRng as _};

    for seed in 0..20 {
        println!("seed {seed}");
        let mut rng = rand::rngs::SmallRng::seed_from_u64(seed);
        let (node, _) =
            member("swim", "alone", Keyring::plain()).bind("127.0.0.1:0").spawn().expect("a member");
        let (mut watch, mut read) = (node.watch_states("in/"), BTreeMap::new());
        let mut apply = |state: adapter_std::ChannelState| match state.is_removed {
            true => assert!(read.remove(&state.channel).is_some(), "only what was read is removed"),
            false => drop(read.insert(state.channel.clone(), state)),
        };
        for number in 0..60 {
            let channel = ["in/a", "in/b", "in/c", "out"][rng.random_range(0..4)];
            match rng.random_range(0..4) {
                0 => node.remove_state(channel).expect("room"),
                1 => watch.next_timeout(std::time::Duration::ZERO).into_iter().for_each(&mut apply),
                _ => node.set_state(channel, number.to_string()).expect("room"),
            }
        }
        node.shutdown();
        watch.for_each(apply);
        assert_eq!(read.into_values().collect::<Vec<_>>(), node.states("in/"));
    }
}

#[test]
fn a_restart_without_a_tag_keeps_the_channel_of_that_name() {
    let scratch = Scratch::new();
    let options = format!("--plain --state {}", scratch.path("state"));
    let mut alice = Swim::node("alice", &format!("{options} --set state/mode=tag --set state/only=tag"));
    alice.addr();
    alice.output("state set mode drain");
    alice.leave().success();

    let mut alice = Swim::node("alice", &options);
    alice.addr();
    assert_eq!(alice.output("state list"), "mode\talice\tdrain");
    assert!(!alice.output("members --json").contains("state/"));
}
