//! Scenario commands for faults of hosts and networks: each takes effect.

use sim::{Broken, Step};
use swim_core::Node;

use crate::scenarios::parse;

/// Plays these commands on a cluster whose nodes know each other.
fn play(story: &str) -> (String, sim::scenario::Ending) {
    let text = format!("cluster 3 with tombstone 10 min\nexpect agreement within 10 s\n{story}");
    parse(&text).transcript(1)
}

fn holds(story: &str) {
    let (transcript, ending) = play(story);
    assert_eq!(ending.failure, None, "{transcript}");
}

/// Checks that the scenario holds with the command, and runs differently without it.
fn matters(command: &str, rest: &str) {
    holds(&format!("{command}\n{rest}"));
    let (with, without) = (play(&format!("{command}\n{rest}")).1, play(rest).1);
    assert_ne!(with.hash, without.hash, "{command}");
}

#[test]
fn held_datagrams_arrive_at_their_release() {
    holds(
        "hold n0, n1 -> n2\nset n0 role = db\nrun 300 ms\nexpect n2 reads n0 role = nothing\n\
         release\nexpect n2 reads n0 role = db within 10 ms",
    );
}

#[test]
fn a_bounced_node_is_down_for_a_while_and_returns() {
    holds(
        "bounce n2 down 40 s\nexpect n0, n1 believe n2 dead within 30 s\nrun until 42 s\n\
         expect n0 believes n2 alive within 10 s\nexpect agreement within 10 s",
    );
}

#[test]
fn the_death_of_an_earlier_process_is_not_false_after_a_restart() {
    holds(
        "bounce n2 down 40 s\nexpect n0, n1 believe n2 dead within 30 s\nrun until 50 s\n\
         expect no false deaths\nexpect no false suspicions",
    );
}

#[test]
fn a_false_death_stays_false_after_a_restart() {
    let text = "cluster 5\nrun 10 s\nisolate n2 for 10 s\nbounce n1, n2 down 500 ms every 40 s\nrun 60 s\n\
                expect no false deaths";
    let (transcript, ending) = parse(text).transcript(1);
    assert!(ending.failure.is_some() && transcript.contains("has declared dead n2"), "{transcript}");
}

#[test]
fn the_suspicion_of_a_process_that_has_left_is_not_false_after_a_restart() {
    let text = "cluster 5 with leave_timeout 100 ms\nrun 10 s\nisolate n2 for 20 s\nleave n2\n\
                bounce n1, n2 down 500 ms every 30 s\nexpect no false suspicions";
    let (transcript, ending) = parse(text).transcript(1);
    assert!(ending.failure.is_none(), "{transcript}");
}

#[test]
fn an_unplugged_node_returns_only_after_a_repair() {
    holds(
        "vanish n2\nexpect n0, n1 believe n2 dead within 30 s\nrestart n2\nrun 5 s\n\
         expect n0 believes n2 dead\nrepair\nexpect agreement within 1 min",
    );
}

#[test]
fn a_repair_keeps_the_latency_between_zones_and_ends_their_loss() {
    let is_quick = "set n0 role = db\nexpect n2 reads n0 role = db within 290 ms";
    let is_slow = "set n0 role = db\nrun 290 ms\nexpect n2 reads n0 role = nothing\n\
                   expect n2 reads n0 role = db within 5 s";
    holds(&format!("zones n0 | rest 300 ms loss 100 %\nrepair\n{is_slow}"));
    holds(&format!("zones n0 | rest 300 ms\nrepair\nlink n0 -> everyone 1 ms\nrepair\n{is_slow}"));
    holds(&format!("zones n0 | rest\nlink n0 -> everyone 300 ms\nrepair\n{is_quick}"));
}

#[test]
fn there_are_no_false_deaths_while_one_node_connects_both_sides() {
    let five = "add 2\nexpect agreement within 10 s";
    holds(&format!("{five}\nbridge n0..n2 | rest over n2\nexpect no false deaths for 1 min"));
    let (transcript, ending) =
        play(&format!("{five}\npartition n0..n2 | rest\nexpect no false deaths for 1 min"));
    assert!(ending.failure.is_some(), "{transcript}");
}

#[test]
fn a_clogged_node_is_declared_dead_and_returns() {
    holds("clog n1, n2 within 1 min\nexpect n0 believes n1 dead within 40 s\nexpect agreement within 2 min");
}

#[test]
fn no_node_can_join_while_all_streams_are_reset() {
    let (transcript, ending) = play(
        "streams reset 100 % pieces 10 stalled 50 % by 1 s\nrestart n2\nrun 5 s\nevents of n2\nrepair\n\
         expect agreement within 1 min",
    );
    assert_eq!(ending.failure, None, "{transcript}");
    assert!(transcript.contains("could not join through"), "{transcript}");
}

#[depth::large_test]
fn a_node_with_a_fast_clock_forgets_dead_members_earlier() {
    let dead = "crash n1\nexpect n0, n2 believe n1 dead within 30 s";
    holds(&format!(
        "{dead}\nclock n0 forward 9 min\nrun 2 min\nexpect n0 believes n1 unknown\nexpect n2 believes n1 dead"
    ));
    holds(&format!(
        "{dead}\nclock n0 rate 500 %\nrun 3 min\nexpect n0 believes n1 unknown\nexpect n2 believes n1 dead\n\
         clock n0 rate 100 %\nrun 10 s\nexpect n0 believes n2 alive"
    ));
}

#[test]
fn a_clock_that_is_set_back_or_stops_harms_no_other_member() {
    matters("clock n2 back 5 s", "run 30 s\nexpect no false deaths but n2");
    matters("clock n2 rate 0 %", "run 30 s\nexpect no false deaths but n2");
}

#[depth::large_test]
fn a_node_that_is_woken_late_or_too_often_stays_a_member() {
    matters("late n2 by 300 ms", "run 30 s\nexpect no false deaths\nexpect agreement");
    matters("batch n2 within 300 ms", "run 30 s\nexpect no false deaths\nexpect agreement");
    matters("batch n2 within 30 ms at most 2", "run 30 s\nexpect no false deaths\nexpect agreement");
    matters("wake n2", "run 30 s\nexpect no false deaths\nexpect agreement");
}

#[test]
fn a_node_behind_a_nat_stays_a_member() {
    matters("nat n2 for 10 s", "run 1 min\nexpect no false deaths\nexpect agreement");
}

#[test]
fn a_node_that_moves_is_reachable_at_its_new_address() {
    let elsewhere = |step: &Step<'_, Node>| match step.machine.local().addr().to_string() {
        addr if addr.starts_with("10.2.0.") => Err(Broken { rule: "moved", text: step.node.to_string() }),
        _ => Ok(()),
    };
    let text = "cluster 3\nexpect agreement within 10 s\nmove n2 through n0\nexpect agreement within 30 s";
    let scenario = parse(text);
    assert_eq!(scenario.transcript(1).1.failure, None);
    let moved = scenario.play(1, vec![Box::new(elsewhere)], &mut |_| {}).violation.expect("it moved");
    assert_eq!((moved.rule, moved.text.as_str()), ("moved", "n2"));
}

#[test]
fn a_recovered_node_has_its_saved_registers() {
    let crash = "set n2 role = db\nsave n2\ncrash n2\nexpect n0, n1 believe n2 dead within 30 s";
    holds(&format!("{crash}\nrecover n2\nexpect n0, n1 read n2 role = db within 10 s"));
    holds(&format!(
        "{crash}\nrestart n2\nexpect agreement within 10 s\nexpect n0, n1 read n2 role = nothing"
    ));
    let (transcript, ending) = play("recover n1");
    assert_eq!(ending.failure.as_deref(), Some("nothing of n1 was saved"), "{transcript}");
}

#[test]
fn a_reconfigured_node_uses_its_new_settings() {
    let story = "run 1 min\nexpect traffic below 250";
    holds(&format!("repair\n{story}"));
    let (transcript, ending) =
        play(&format!("reconfigure everyone with probe_interval 300 ms, probe_timeout 200 ms\n{story}"));
    assert!(ending.failure.is_some_and(|failure| failure.contains("not below 250")), "{transcript}");
}

#[test]
fn messages_of_a_single_kind_can_be_dropped() {
    let (transcript, ending) = play("mute ack 100 %\nrun 20 s\nevents of n0\nexpect no false deaths");
    assert_eq!(ending.failure, None, "{transcript}");
    assert!(transcript.contains("DatagramsBlocked"), "their streams still come through: {transcript}");
    matters("mute nack 100 %", "crash n2\nrun 30 s");
}

#[test]
fn keys_rotate_under_every_suite_without_losing_a_member() {
    for seals in ["hmac", "chacha", "aes"] {
        let text = format!(
            "cluster 3 sealed {seals}\nexpect agreement within 10 s\nkeys everyone install 2 aes\nrestart n1\n\
             keys everyone use 2\nrun 5 s\nkeys everyone remove 1\nrestart n2\nexpect agreement within 10 s\n\
             expect no false deaths for 20 s"
        );
        let (transcript, ending) = parse(&text).transcript(1);
        assert_eq!(ending.failure, None, "{transcript}");
    }
}

#[test]
fn a_node_without_the_new_key_is_declared_dead() {
    let text = "cluster 3 sealed\nexpect agreement within 10 s\nkeys n0, n1 install 2\nkeys n0, n1 use 2\n\
                keys n0, n1 remove 1\nexpect n0, n1 believe n2 dead within 1 min\nkeys n2 use 2";
    let (transcript, ending) = parse(text).transcript(1);
    assert!(ending.failure.is_some_and(|failure| failure.starts_with("n2 refuses: ")), "{transcript}");
}

#[depth::large_test]
fn a_node_with_a_wrong_advertised_address_returns_with_the_right_one() {
    matters("unreachable n2", "run 1 min");
    holds("unreachable n2\nrun 1 min\nrestart n2\nexpect agreement within 1 min");
    assert_ne!(play("add 1 unreachable").1.hash, play("add 1").1.hash);
}

#[depth::large_test]
fn a_network_can_pass_only_streams_or_only_datagrams_until_a_repair() {
    let told = |story: &str| play(&format!("{story}\nrun 1 min\nevents of n0")).0;
    assert!(told("only streams").contains("DatagramsBlocked"));
    assert!(!told("only streams\nrepair").contains("DatagramsBlocked"));
    matters("only streams between n0, n1", "run 1 min");
    matters("only datagrams between n0 | rest", "restart n2\nrun 5 s");
}

#[test]
fn packets_above_the_mtu_are_dropped() {
    matters("mtu 60 between n0 | n2", "run 5 s");
    let long = "x".repeat(400);
    matters("mtu 600", &format!("set n0 a = {long}\nset n0 b = {long}\nset n0 c = {long}\nrun 5 s"));
}

#[test]
fn a_host_may_have_an_address_that_some_nodes_cannot_reach() {
    holds(
        "readdress n2 beside\nrun 6 s\nhide n2 from n0\nexpect no false deaths for 1 min\nrepair\nexpect agreement",
    );
    matters("readdress n2 beside\nrun 6 s\nhide n2 from n0", "run 10 s");
}

#[test]
fn a_released_address_can_be_used_by_another_node() {
    holds("readdress n1\nexpect agreement within 20 s\nmove n2 reusing\nexpect agreement within 20 s");
    matters("readdress n1\nrun 10 s\nmove n2 reusing", "run 10 s");
}
