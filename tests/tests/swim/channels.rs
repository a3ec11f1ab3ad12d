//! State channels: `swim state`, and programs beside a node.

use std::collections::BTreeMap;

use adapter_std::{Keyring, member};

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
