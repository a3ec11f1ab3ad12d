//! `swim maintenance`: hosts that may fail without an alert.

use rustix::process::Signal;

use crate::http::{site, troubles};
use crate::process::{Swim, eventually};
use crate::scratch::Scratch;

#[test]
fn a_host_in_maintenance_may_fail_without_an_alert() {
    let [mut alice, bob] = Swim::cluster([("alice", "--plain --http 0"), ("bob", "--plain")]);
    let addr = site(&mut alice);
    assert_eq!(alice.output("maintenance"), "no member is in maintenance");

    let begun = bob.output("maintenance 2h new disk");
    let until = begun.strip_prefix("in maintenance until ").expect("the end");
    alice.wait_for("updated", |event| event["key"] == "maintenance");
    assert_eq!(alice.output("maintenance"), format!("bob\t{until}\tnew disk"));
    let members = alice.command("members --json --name bob").json();
    assert_eq!(members["members"][0]["tags"]["maintenance"], format!("{until} new disk"));

    bob.crash();
    alice.wait_for_member("failed", "bob");
    assert_eq!(troubles(addr), [""; 0]);
    let check = alice.output("check");
    assert!(check.contains(&format!("bob\tin maintenance until {until}: new disk")), "{check}");
}

#[test]
fn one_of_two_hosts_may_stop_in_maintenance_without_an_alert_about_the_other() {
    for stop in [Swim::crash, |node: Swim| drop(node.leave())] {
        let mut bob = Swim::node("bob", "--plain");
        let mut alice = Swim::node("alice", &format!("--plain --http 0 --join {}", bob.addr()));
        let addr = site(&mut alice);
        bob.wait_for_member("joined", "alice");
        bob.output("maintenance 2h");
        alice.wait_for("updated", |event| event["key"] == "maintenance");
        stop(bob);
        alice.wait_for("join_failed", |_| true);
        assert_eq!(troubles(addr), [""; 0]);
    }
}

#[test]
fn a_maintenance_survives_a_crash_and_ends_at_its_time() {
    let scratch = Scratch::new();
    let state = scratch.path("state");
    let more = format!("--plain --state {state} --state-interval 1day --set role=db");
    let [alice] = Swim::cluster([("alice", &more)]);
    alice.output("maintenance 1day new disk");
    alice.crash();

    let [alice] = Swim::cluster([("alice", &more)]);
    let listed = alice.output("maintenance");
    assert!(listed.ends_with("\tnew disk"), "{listed}");
    alice.output("maintenance off");
    alice.crash();

    let [alice] = Swim::cluster([("alice", &more)]);
    assert_eq!(alice.output("maintenance"), "no member is in maintenance");
    alice.output("maintenance 1s");
    assert!(eventually(|| !alice.output("info").contains("maintenance")));
    assert!(alice.output("members").contains("role=db"));
}

#[test]
fn a_failed_host_can_be_put_into_maintenance_by_another_member() {
    let [mut alice, bob, mut carol] =
        Swim::cluster([("alice", "--plain --http 0"), ("bob", "--plain"), ("carol", "--plain")]);
    let addr = site(&mut alice);
    let refused = |node: &Swim, args: &str, why: &str| {
        let ended = node.command(&format!("maintenance {args}"));
        assert!(ended.refused(1).contains(why), "{}", ended.stderr);
    };
    refused(&carol, "2h new disk --member bob", "bob has not failed; run this command on its host");
    refused(&carol, "2h --member dave", "unknown member dave; ");

    bob.crash();
    for node in [&mut alice, &mut carol] {
        node.wait_for_member("failed", "bob");
    }
    assert_eq!(troubles(addr), ["failed bob"]);
    carol.output("maintenance 2h new disk --member bob");
    alice.wait_for("updated", |event| event["key"] == "maintenance/bob");
    assert_eq!(troubles(addr), [""; 0]);
    alice.output("check");
    let listed = alice.command("maintenance").lines;
    assert!(
        listed.len() == 1 && listed[0].starts_with("bob\t") && listed[0].ends_with("\tnew disk"),
        "{listed:?}"
    );

    refused(&alice, "off --member bob", "carol has started this maintenance; run this command on its host");
    carol.output("maintenance off --member bob");
    assert!(eventually(|| troubles(addr) == ["failed bob"]));
}

#[test]
fn a_maintenance_lasts_until_the_latest_end_that_any_member_has_set() {
    let [mut alice, bob, mut carol] =
        Swim::cluster([("alice", "--plain"), ("bob", "--plain"), ("carol", "--plain")]);
    let end_of = |output: String| output.strip_prefix("in maintenance until ").expect("the end").to_owned();
    let own_end = end_of(bob.output("maintenance 2h"));
    for node in [&mut alice, &mut carol] {
        node.wait_for("updated", |event| event["key"] == "maintenance");
    }
    assert!(alice.command("maintenance off --member bob").refused(1).contains("bob has started"));
    bob.crash();
    for node in [&mut alice, &mut carol] {
        node.wait_for_member("failed", "bob");
    }
    let latest_end = end_of(carol.output("maintenance 5h --member bob"));
    alice.wait_for("updated", |event| event["key"] == "maintenance/bob");
    alice.output("maintenance 3h --member bob");
    assert!(alice.output("maintenance").contains(&latest_end));

    let ended = alice.command("maintenance off --member bob").success();
    assert!(ended.stderr.contains("carol has started"), "{}", ended.stderr);
    assert_eq!(end_of(ended.lines.concat()), latest_end);
    assert!(eventually(|| !carol.output("members --name alice").contains("maintenance/bob")));
    let ended = carol.command("maintenance off --member bob").success();
    assert!(ended.stderr.contains("bob has started"), "{}", ended.stderr);
    assert_eq!(end_of(ended.lines.concat()), own_end);
}

#[test]
fn an_invalid_maintenance_is_refused_with_advice() {
    for (args, why) in [
        (&["soon"][..], "expected a time such as 30min, 2h or 1day, or off"),
        (&["2"], "expected a time such as 30min, 2h or 1day, or off"),
        (&["2months"], "from 1s to 30days"),
        (&["2h", "new\ndisk"], "the reason must be one line without control characters"),
        (&["off", "done"], "off does not accept a reason; remove it"),
    ] {
        let ended = Swim::run([&["maintenance"], args].concat());
        assert_eq!((ended.code(), ended.stderr.lines().count()), (Some(2), 1), "{}", ended.stderr);
        assert!(ended.stderr.contains(why), "{}", ended.stderr);
    }
}

#[test]
fn a_paused_member_that_was_removed_and_has_resumed_alerts_at_its_next_failure() {
    let [mut alice, bob] = Swim::cluster([("alice", "--plain --http 0"), ("bob", "--plain")]);
    let addr = site(&mut alice);
    bob.signal(Signal::STOP);
    alice.wait_for_next("failed", "bob");
    alice.output("force-leave bob");
    assert!(eventually(|| alice.output("members --name bob").contains("left")));
    bob.signal(Signal::CONT);
    alice.wait_for_next("joined", "bob");
    bob.crash();
    alice.wait_for_next("failed", "bob");
    assert!(troubles(addr).contains(&"failed bob".into()));
    alice.command("check").refused(1);
}

#[test]
fn the_maintenance_of_a_failed_host_ends_when_it_rejoins() {
    let [mut alice, bob] = Swim::cluster([("alice", "--plain --http 0"), ("bob", "--plain")]);
    let addr = site(&mut alice);
    bob.crash();
    alice.wait_for_next("failed", "bob");
    alice.output("maintenance 2h --member bob");
    let bob = Swim::node("bob", &format!("--plain --join {}", alice.addr()));
    alice.wait_for_next("joined", "bob");
    bob.crash();
    alice.wait_for_next("failed", "bob");
    assert!(troubles(addr).contains(&"failed bob".into()));
    assert_eq!(alice.output("maintenance"), "no member is in maintenance");
}
