//! Zones: in the settings, wherever members are shown, and in the log.

use serde_json::json;

use crate::handlers::{lines_until, pipe};
use crate::http::{object, site, troubles};
use crate::process::Swim;
use crate::scratch::Scratch;

/// Suspecting three members and checking their zone takes up to 5 s, which must be less than a suspicion.
const HERE: &str = "--plain --preset lan --zone eu-1 --suspicion-multiplier 8";
/// Members without watches, so that the others cannot tell their crash from the loss of their zone.
const THERE: &str = "--plain --preset lan --zone us-1 --watched-members 0";

#[test]
fn a_zone_is_shown_with_its_member_and_changes_with_a_reload() {
    let scratch = Scratch::new();
    let settings = |zone: &str| {
        format!("name = 'alice'\nbind = '127.0.0.1:0'\nplain = true\nhttp = '0'\nzone = '{zone}'")
    };
    let mut alice = scratch.start(&settings("eu-1"));
    let mut bob = Swim::node("bob", &format!("--plain --zone us-1 --set role=db --join {}", alice.addr()));
    alice.wait_for("updated", |reported| reported["name"] == "bob" && reported["value"] == "us-1");
    alice.wait_for("updated", |reported| reported["name"] == "bob" && reported["key"] == "role");

    let shown = alice.command("members").lines;
    assert!(shown[0].starts_with("alice\t") && shown[0].ends_with("\teu-1"), "{shown:?}");
    assert!(shown[1].contains("\trole=db\t") && shown[1].ends_with("\tus-1"), "{shown:?}");
    let addr = site(&mut alice);
    for path in ["/members?name=bob", "/state"] {
        let reported = object(addr, path);
        let members = reported["members"].as_array().expect("members");
        assert!(members.iter().any(|member| member["zone"] == "us-1"), "{reported}");
    }

    let reported = scratch.reload(&mut alice, &settings("eu-2"));
    assert_eq!(reported["changed"], json!(["zone is \"eu-2\", was \"eu-1\""]));
    bob.wait_for("updated", |reported| reported["name"] == "alice" && reported["value"] == "eu-2");
    let refused = alice.start_command(["set", "swim/zone=eu 2"]).end();
    assert!(refused.stderr.contains("and no spaces, such as eu-1"), "{}", refused.stderr);
}

#[test]
fn zones_that_differ_in_case_alone_are_reported_once() {
    let mut alice = Swim::node("alice", "--plain --zone eu-1");
    let join = format!("--plain --join {}", alice.addr());
    let _others = ["EU-1", "Eu-1"].map(|zone| {
        let other = Swim::node(zone, &format!("{join} --zone {zone}"));
        alice.wait_for("updated", |reported| reported["name"] == zone && reported["key"] == "swim/zone");
        other
    });
    let reported = alice.leave().stderr;
    assert_eq!(reported.matches("names of zones are case-sensitive").count(), 1, "{reported}");
    assert!(reported.contains("EU-1 is in zone EU-1, others are in eu-1"), "{reported}");
}

#[test]
fn a_zone_that_is_lost_is_one_line_one_trouble_and_one_run_of_a_command() {
    const LOST: [&str; 3] = ["u1", "u2", "u3"];
    let scratch = Scratch::new();
    let (pipe, lines) = pipe(&scratch);
    let on = format!("member-failed=cat > {pipe}");
    let mut alice = Swim::node_with("alice", &format!("{HERE} --http 0"), &["--on", &on]);
    let join = alice.addr();
    let bob = format!("run --name bob --bind 127.0.0.1:0 {HERE} --join {join}");
    let mut bob = Swim::start(bob.split(' '));
    // Half of the members remain, so they do not consider their own zone isolated.
    let _carol = Swim::node("carol", &format!("{HERE} --join {join}"));
    alice.wait_for_member("joined", "carol");
    let lost = LOST.map(|name| {
        let node = Swim::node(name, &format!("{THERE} --join {join}"));
        alice.wait_for("updated", |reported| reported["name"] == name && reported["key"] == "swim/zone");
        bob.wait_for_text("swim/zone = us-1");
        node
    });
    lost.into_iter().for_each(Swim::crash);

    assert_eq!(alice.wait_for("zone_unreachable", |_| true)["zone"], "us-1");
    bob.wait_for_text("zone lost");
    let reported = lines_until(&lines, "u3\t127.0.0.1\t\tswim/zone=us-1");
    assert_eq!(reported.len(), LOST.len(), "{reported:?}");
    let addr = site(&mut alice);
    assert_eq!(troubles(addr), ["zone us-1"]);
    // The members of the zone do not return.
    LOST.iter().for_each(|name| drop(alice.output(&format!("force-leave {name}"))));
    assert_eq!(troubles(addr), [""; 0]);
    let lines = bob.leave().lines;
    assert!(!lines.iter().any(|line| line.contains("  failed ")), "{lines:?}");
}

#[test]
fn a_zone_may_fail_while_all_its_members_are_in_maintenance() {
    let mut alice = Swim::node("alice", &format!("{HERE} --http 0"));
    let (join, addr) = (alice.addr(), site(&mut alice));
    let _bob = Swim::node("bob", &format!("{HERE} --join {join}"));
    let there = format!("{THERE} --set maintenance=2999-12-31T00:00:00Z --join {join}");
    let lost = ["u1", "u2", "u3"].map(|name| {
        let node = Swim::node(name, &there);
        alice.wait_for("updated", |reported| reported["name"] == name && reported["key"] == "maintenance");
        node
    });
    lost.into_iter().for_each(Swim::crash);
    alice.wait_for("zone_unreachable", |_| true);
    assert_eq!(troubles(addr), [""; 0]);
}
