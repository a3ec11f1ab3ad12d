//! The procedures of the manual for lock voters: rollouts, the first voters, and other settings.

use rustix::process::Signal;

use crate::http::{get, site, troubles};
use crate::locks::lock;
use crate::process::{Swim, eventually, free_addr};
use crate::scratch::Scratch;

const VOTERS: [&str; 3] = ["alice", "bob", "carol"];
/// Long enough for a holder that waits for a processor.
const LOCKS: &str = "--lock-voters alice,bob,carol --lock-lease 4s";

fn wait_until_ready(node: &mut Swim) {
    let addr = site(node);
    assert!(eventually(|| get(addr, "/ready").0 == 200), "{:?}", get(addr, "/ready"));
}

/// Restarts each voter at another address, and waits in this way before the next one.
fn roll_out(stop: fn(Swim), wait: fn(&mut Swim, &Swim)) {
    // The default lease. A command survives a pause of a third of it, and here it has to last for the whole test.
    const OPTIONS: &str = "--plain --lock-voters alice,bob,carol";
    let scratch = Scratch::new();
    let mut holder = Swim::node("dave", OPTIONS);
    let join = holder.addr();
    let start =
        |name| Swim::node(name, &format!("{OPTIONS} --http 0 --join {join} --state {}", scratch.path(name)));
    let voters = VOTERS.map(start);
    let mut command = lock(&holder, "", "trap 'exit 0' USR1; echo started; while :; do sleep 0.1; done");
    command.wait_for_text("started");
    let waiter = lock(&holder, "", "echo ran");
    holder.output("check --wait 1m");
    let mut restarted = Vec::new();
    for (name, voter) in VOTERS.into_iter().zip(voters) {
        stop(voter);
        let mut voter = start(name);
        wait(&mut voter, &holder);
        restarted.push(voter);
    }
    command.signal(Signal::USR1);
    command.end().success();
    assert_eq!(waiter.end().success().lines, ["ran"]);
}

#[test]
fn a_command_outlives_a_rollout_of_all_voters_that_follows_their_readiness() {
    roll_out(|voter| drop(voter.leave()), |voter, _| wait_until_ready(voter));
}

#[test]
fn a_command_outlives_a_rollout_that_kills_the_voters_and_follows_a_check() {
    roll_out(Swim::crash, |voter, other| {
        voter.addr();
        other.output("check --wait 2m");
    });
}

#[test]
fn voters_that_start_together_or_have_no_majority_become_ready() {
    let together = "--plain --http 0 --lock-voters alice,bob,carol --lock-lease 1m";
    let mut nodes = Swim::cluster(VOTERS.map(|name| (name, together)));
    nodes.iter_mut().for_each(wait_until_ready);
    assert!(
        lock(&nodes[0], "--wait 0s", "true").end().refused(75).ends_with("has started less than a lease ago")
    );
    wait_until_ready(&mut Swim::node(
        "alice",
        "--plain --http 0 --lock-voters alice,bob,carol --lock-lease 1s",
    ));
}

#[test]
fn a_check_passes_after_each_host_while_a_cluster_gets_its_first_voters() {
    let mut seed = Swim::node("dave", "--plain");
    let join = format!("--plain --join {}", seed.addr());
    let addrs = VOTERS.map(|_| free_addr());
    let start =
        |index: usize, more| Swim::node(VOTERS[index], &format!("{join} --bind {} {more}", addrs[index]));
    let voters = [0, 1, 2].map(|index| start(index, ""));
    seed.output("check --wait 1m --expect 4");
    let mut restarted = Vec::new();
    for (index, voter) in voters.into_iter().enumerate() {
        voter.leave();
        restarted.push(start(index, LOCKS));
        let report = seed.output("check --wait 1m --expect 4");
        assert_eq!(report.contains("carol\tno lock is granted until"), index < 2, "{report}");
    }
    lock(&restarted[0], "--wait 0s", "true").end().success();
}

#[test]
fn a_stray_member_and_a_voter_that_has_left_are_troubles() {
    let usual = "--plain --http 0 --lock-voters alice,bob,carol --lock-lease 1s";
    let other = "--plain --http 0 --lock-voters alice,bob,carol --lock-lease 2s";
    let [mut alice, _bob, carol, mut dave] =
        Swim::cluster([("alice", usual), ("bob", usual), ("carol", usual), ("dave", other)]);
    let check = alice.command("check");
    let finding = "dave\thas other lock voters or another lease than other members: 2s in place of 1s";
    assert!(
        check.code() == Some(1) && check.lines.iter().any(|line| line.starts_with(finding)),
        "{:?}",
        check.lines
    );
    carol.leave();
    for addr in [site(&mut alice), site(&mut dave)] {
        let has = |trouble: &str| troubles(addr).iter().any(|reported| reported.trim() == trouble);
        assert!(
            eventually(|| has("lock-settings dave") && has("voter-missing carol")),
            "{:?}",
            troubles(addr)
        );
    }
}

#[test]
fn readiness_ignores_a_starting_voter_only_on_request() {
    let options = "--plain --http 0 --lock-voters alice,bob,carol --lock-lease 1m";
    let mut alice = Swim::node("alice", options);
    let addr = site(&mut alice);
    assert_eq!(["/ready", "/ready?locks=false"].map(|path| get(addr, path).0), [503, 200]);
    let mut joining = Swim::node("bob", &format!("{options} --join {}", free_addr()));
    assert_eq!(get(site(&mut joining), "/ready?locks=false").0, 503);
}

#[test]
fn a_voter_that_starts_in_maintenance_fails_only_a_check_that_waits() {
    let [alice] = Swim::cluster([("alice", "--plain --lock-voters alice --lock-lease 1m")]);
    alice.output("maintenance 2h");
    alice.output("check");
    let check = alice.command("check --wait 0s --json");
    assert!(check.refused(1).contains("do not stop another voter"), "{}", check.stderr);
    assert_eq!(check.events()[0]["well"], false);
}
