//! Healing: reconnecting to lost members.

use swim_codec::Status;
use swim_core::{Config, Fact, State, StreamId, StreamInput};

use crate::lab::{Lab, MS, Puppet, SECOND, addr, agreeing, count};

fn many(ports: std::ops::Range<u16>) -> Vec<Puppet> {
    ports.map(|port| Puppet::new(&format!("m{port}"), port)).collect()
}

/// A node in a cluster of `live` members, the other live members, and twenty that failed.
fn with_failed_members(live: u16) -> (Lab, Vec<Puppet>, Vec<Puppet>) {
    let (live, gone) = (many(100..99 + live), many(300..320));
    let mut lab = Lab::knowing(&[&live[..], &gone].concat());
    for &puppet in &gone {
        lab.receive(puppet, &[puppet.dead(0, puppet)]);
    }
    lab.pass_with(SECOND * 60, &live);
    lab.clear();
    (lab, live, gone)
}

#[depth::large_test]
fn the_live_nodes_together_ping_eight_failed_members_per_heal_interval() {
    for (live, per_interval) in [(1, 8.0), (2, 4.0), (8, 1.0), (32, 0.25)] {
        let (mut lab, others, gone) = with_failed_members(live);
        lab.pass_with(Config::lan().heal_interval * 200, &others);
        let calls = gone.iter().map(|puppet| lab.pings(*puppet).len()).sum::<usize>() as f64 / 200.0;
        assert!((calls / per_interval - 1.0).abs() < 0.35, "{calls} of {per_interval}, {live} live");
    }
}

#[depth::large_test]
fn recently_failed_members_are_pinged_soon_however_many_departed_before() {
    let (live, old, last) = (many(100..107), many(1_000..8_000), many(200..208));
    let config = Config::lan().with(|config| config.newcomers_per_minute = 1 << 20);
    let live_or_last = [&live[..], &last].concat();
    let mut lab = Lab::with_members(config, &live_or_last);
    let (failed, left) = old.split_at(2_000);
    let claim = |lab: &mut Lab, some: &[Puppet], status| {
        let claims: Vec<_> = some.iter().map(|it| it.claim(0, status)).collect();
        lab.receive(live[0], &claims);
    };
    for some in failed.chunks(500) {
        claim(&mut lab, some, Status::Alive);
        claim(&mut lab, some, Status::Dead { by: live[0].id() });
    }
    lab.pass_with(SECOND * 60, &live_or_last);
    for some in left.chunks(500) {
        claim(&mut lab, some, Status::Alive);
        some.iter().for_each(|leaver| lab.receive_leave(*leaver, 0));
    }
    lab.pass_with(SECOND * 60, &live_or_last);
    assert_eq!(lab.node.departed().count(), 7_000);
    last.iter().for_each(|puppet| lab.receive(live[0], &[puppet.dead(0, *puppet)]));
    lab.pass_with(SECOND * 60, &live);
    lab.clear();
    lab.pass_with(Config::lan().heal_interval * 200, &live);
    let called = |all: &[Puppet]| all.iter().map(|puppet| lab.pings(*puppet).len()).sum::<usize>();
    assert!(called(&last) > 30, "{} calls to the last", called(&last));
    assert!(called(failed) > 60, "{} calls to the others", called(failed));
    assert_eq!(called(left), 0);
}

#[test]
fn heal_pings_go_to_different_members_and_any_ack_leads_to_a_digest() {
    let (mut lab, _, gone) = with_failed_members(1);
    lab.pass(Config::lan().heal_interval);
    let called: Vec<_> = gone.into_iter().filter(|puppet| !lab.pings(*puppet).is_empty()).collect();
    assert!(called.len() >= 4);
    for puppet in called {
        lab.receive(puppet, &[agreeing(lab.pings(puppet)[0])]);
        assert!(!lab.digests(puppet).is_empty());
    }
}

#[test]
fn a_heal_ping_carries_the_claim_of_the_death_once() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.declare_dead(&[bob], &[carol]);
    lab.clear();
    lab.pass_with(SECOND * 30, &[carol]);
    let mut to_bob = lab.datagrams().filter(|(to, ..)| **to == bob.addr);
    assert!(
        to_bob.all(|(_, _, _, messages)| messages.iter().filter(|m| **m == bob.dead(0, carol)).count() == 1)
    );
}

#[test]
fn gossip_to_dead_members_does_not_count_as_sent() {
    let (mut lab, [bob, carol]) = Lab::with_settings(
        |config| (config.gossip_interval, config.heal_interval) = (MS * 900, MS * 200),
        ["bob", "carol"],
    );
    lab.declare_dead(&[bob], &[carol]);
    lab.clear();
    lab.set("key", b"value");
    lab.pass_with(SECOND * 60, &[carol]);
    assert!(lab.pings(bob).len() > 200 && lab.registers(bob).len() > 8);
    // Two early rounds come first.
    assert_eq!(lab.registers(carol).len(), 2 + usize::from(lab.node.config().retransmit_limit(2)));
}

/// A node that has joined through one seed, while another one did not respond.
fn joined(seed: Puppet, silent: u16) -> Lab {
    let mut lab = Lab::new();
    lab.join(&[seed.addr.clone(), addr(silent)]);
    lab.serve(seed, &[seed.alive(0)]);
    let other = lab.last_dialed(&addr(silent));
    lab.stream(other, StreamInput::Failed);
    lab.clear();
    lab
}

#[test]
fn a_seed_without_a_known_member_is_pinged_also_by_a_node_with_members() {
    let (seed, unknown) = (Puppet::new("seed", 2), Puppet::new("unknown", 3));
    let mut lab = joined(seed, 3);
    lab.pass_with(SECOND * 30, &[seed]);
    assert!(lab.pings(unknown).len() >= 2);
    assert!(lab.pings(seed).len() <= 32, "probes only");
    let nonce = lab.until_pinged(unknown, &[seed]);
    lab.pass_with(Config::lan().heal_interval, &[seed, unknown]);
    assert!(lab.connects().contains(&unknown.addr), "a unknown is asked for everything: {nonce:?}");
}

#[test]
fn stalled_streams_to_a_seed_that_acks_do_not_pile_up() {
    let (seed, unknown) = (Puppet::new("seed", 2), Puppet::new("unknown", 3));
    let mut lab = joined(seed, 3);
    let config = Config::lan().with(|config| config.heal_interval = MS * 10);
    lab.node.reconfigure(lab.now, config).unwrap();
    lab.pass_with(lab.node.config().stream_timeout / 2, &[seed, unknown]);
    assert_eq!(lab.connects().len(), 8);
}

#[test]
fn a_seed_is_pinged_again_once_its_member_is_claimed_to_be_elsewhere() {
    let (seed, elsewhere) = (Puppet::new("seed", 2), Puppet::new("seed", 4));
    let mut lab = joined(seed, 3);
    lab.receive(elsewhere, &[elsewhere.alive(1)]);
    lab.pass_with(SECOND * 5, &[elsewhere]);
    assert_eq!(lab.known(seed).addr(), elsewhere.addr);
    lab.clear();
    lab.pass_with(Config::lan().heal_interval * 10, &[elsewhere]);
    assert!(!lab.pings(seed).is_empty());
    lab.pass_with(Config::lan().heal_interval * 10, &[elsewhere, seed]);
    assert!(lab.connects().contains(&seed.addr), "the two compare all that they know");
    lab.clear();
    lab.pass_with(Config::lan().heal_interval * 10, &[elsewhere]);
    assert!(lab.pings(seed).is_empty() && lab.connects().is_empty(), "a proxy is asked once");
}

#[test]
fn a_node_dials_its_seeds_only_while_it_knows_no_live_member() {
    let (seed, finder) = (Puppet::new("seed", 2), Puppet::new("finder", 9));
    let mut lab = joined(seed, 3);
    lab.pass(SECOND * 60);
    let mut failed = 0;
    while lab.node.members().len() == 1 && failed < 20 {
        lab.pass(SECOND);
        fail_all(&mut lab, &mut failed);
    }
    assert!(failed > 2, "alone, it dials");
    lab.receive(finder, &[finder.alive(0)]);
    lab.pass_with(SECOND * 20, &[finder]);
    fail_all(&mut lab, &mut failed);
    lab.clear();
    lab.pass_with(SECOND * 300, &[finder]);
    assert_eq!(lab.connects(), []);
    lab.pass(SECOND * 300);
    assert!(!lab.connects().is_empty(), "alone again, it dials again");
}

/// Lets every open stream fail.
fn fail_all(lab: &mut Lab, failed: &mut u64) {
    lab.fail(0..200);
    *failed = lab.connects().len() as u64;
}

fn short() -> Config {
    Config::lan().with(|config| config.tombstone = SECOND * 20)
}

#[test]
fn an_address_outlives_the_tombstone_of_a_failed_member_but_not_of_one_that_left() {
    let (failed, left, live) = (Puppet::new("failed", 2), Puppet::new("left", 3), Puppet::new("live", 4));
    let mut lab = Lab::with_members(short(), &[failed, left, live]);
    lab.receive(live, &[failed.dead(0, live), left.left(0)]);
    lab.pass_with(SECOND * 60, &[live]);
    assert_eq!(lab.node.departed().count(), 0);
    lab.clear();
    lab.pass_with(SECOND * 3_600, &[live]);
    assert!(lab.pings(failed).len() > 100, "{}", lab.pings(failed).len());
    assert_eq!(lab.pings(left).len(), 0);
    lab.clear();
    lab.pass_with(SECOND * 20, &[live, failed]);
    assert_eq!(lab.connects().first(), Some(&failed.addr));
}

#[test]
fn the_addresses_of_the_last_256_lost_members_are_remembered() {
    let gone = many(100..400);
    let mut lab = Lab::with_members(short(), &gone);
    for &puppet in &gone {
        lab.receive(puppet, &[puppet.suspected(0, puppet)]);
    }
    lab.pass(SECOND * 6);
    for &puppet in &gone {
        lab.receive(puppet, &[puppet.dead(0, puppet)]);
        lab.pass(MS);
    }
    lab.pass(SECOND * 60);
    assert_eq!(lab.node.departed().count(), 0);
    lab.clear();
    lab.pass(Config::lan().heal_interval * 40);
    let called = gone.iter().filter(|puppet| !lab.pings(**puppet).is_empty()).count();
    assert_eq!(called, 256);
    assert!(gone[..44].iter().all(|puppet| lab.pings(*puppet).is_empty()), "the longest gone are out");
}

#[test]
fn a_member_that_left_is_forgotten_when_its_tombstone_expires_and_old_claims_do_not_bring_it_back() {
    let (bob, carol) = (Puppet::new("bob", 2), Puppet::new("carol", 3));
    let mut lab = Lab::with_members(short(), &[bob, carol]);
    lab.receive(bob, &[bob.left(0)]);
    let left = lab.now;
    while lab.now < left + SECOND * 19 {
        lab.pass_with(SECOND, &[carol]);
        lab.receive(carol, &[bob.alive(0)]);
        lab.request(StreamId::Accepted(lab.now.as_nanos()), carol, &[bob.alive(0)]);
        assert_eq!(lab.state(bob), Some(State::Left));
    }
    lab.pass_with(SECOND * 2, &[carol]);
    assert!(lab.node.member("bob").is_none());
    assert!(count!(lab, Fact::Forgotten { member } if *member == bob.name) > 0);
}

#[test]
fn tombstones_are_bounded_in_number() {
    let config = Config::lan().with(|config| config.max_members = 10);
    let mut lab = Lab::with(config);
    for puppet in many(100..200) {
        lab.receive(puppet, &[puppet.alive(0)]);
        lab.receive_leave(puppet, 0);
    }
    assert_eq!(lab.node.departed().count(), 9);
}

#[test]
fn only_a_node_that_is_alone_pings_members_that_left() {
    let (mut lab, [bob, carol]) = Lab::among(["bob", "carol"]);
    lab.receive_leave(bob, 0);
    lab.clear();
    lab.pass_with(Config::lan().heal_interval * 50, &[carol]);
    assert_eq!(lab.pings(bob).len(), 0);
    lab.receive_leave(carol, 0);
    lab.clear();
    lab.pass(Config::lan().heal_interval * 5);
    assert!(lab.pings(bob).len() > 5 && lab.pings(carol).len() > 5);
}

#[test]
fn output_for_a_forgotten_member_does_not_go_to_the_next_one_with_its_index() {
    let (mut lab, [bob, carol]) = Lab::with_settings(|config| config.max_members = 3, ["bob", "carol"]);
    let dave = Puppet::new("dave", 4);
    lab.pass_with(SECOND * 60, &[carol]);
    assert_eq!(lab.state(bob), Some(State::Dead));
    lab.clear();
    lab.pass_unpolled(50, SECOND / 10);
    lab.receive_unpolled(carol, &[dave.alive(0)]);
    assert_eq!((lab.state(bob), lab.state(dave)), (None, Some(State::Alive)));
    lab.drain();
    assert!(lab.messages_to(dave).is_empty(), "{:?}", lab.messages_to(dave));
}
