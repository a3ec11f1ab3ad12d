//! Claims that fail, leases that end, and lists that change.

use std::time::Duration;

use sim::Link;
use swim_talk::{
    Bytes, CallOptions, ClaimId, ClaimState, Delivery, Dest, LockError, LockSettings, RawResponse, RequestId,
    SendError, SubscribeOptions, Talk, VoterState,
};

use super::{World, host, settings};
use crate::app::{ECHO, NEWS, ms};

const LEASE: Duration = Duration::from_secs(2);

/// Starts one host for each of the settings, and waits until the voters may be ready.
fn world_of(settings: &[&LockSettings]) -> World {
    let mut world =
        World::new(1, settings.iter().enumerate().map(|(number, settings)| host(number, settings)));
    world.run(2 * LEASE);
    world
}

/// Three voters, and two other members.
fn world() -> World {
    world_of(&[&settings(0..3, LEASE); 5])
}

impl World {
    fn claim(&mut self, number: usize, name: &str, timeout: Option<Duration>) -> ClaimId {
        let claim = self.with(number, |talk, now| talk.claim_lock(now, name, timeout)).unwrap();
        self.run(ms(50));
        claim
    }

    fn state(&mut self, number: usize, claim: ClaimId) -> ClaimState {
        self.with(number, |talk, now| talk.claim_state(now, claim))
    }

    #[track_caller]
    fn token(&mut self, number: usize, claim: ClaimId) -> u64 {
        match self.state(number, claim) {
            ClaimState::Held { token, .. } => token,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the error of a claim with a timeout of one lease.
    #[track_caller]
    fn error(&mut self, number: usize) -> String {
        let claim = self.claim(number, "job", Some(LEASE));
        self.run(LEASE);
        match self.state(number, claim) {
            ClaimState::Ended(error) => error.to_string(),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_claim_without_time_gets_a_free_lock_or_names_the_holder() {
    let mut world = world();
    let first = world.claim(3, "job", Some(Duration::ZERO));
    world.token(3, first);
    let second = world.claim(4, "job", Some(Duration::ZERO));
    assert_eq!(world.state(4, second), ClaimState::Ended(LockError::Held { by: "m3".into() }));
}

#[depth::large_test]
fn the_first_try_of_a_free_lock_survives_a_lost_segment_on_a_long_link() {
    let settings = settings(0..3, 5 * LEASE);
    for seed in 0..depth::pick([2, 100]) {
        let mut world = World::new(seed, (0..5).map(|number| host(number, &settings)));
        world.cluster.network.set_links(Link { latency: ms(120)..=ms(121), loss: 0.0 });
        world.run(15 * LEASE);
        world.cluster.network.set_links(Link { latency: ms(120)..=ms(121), loss: 0.02 });
        let claim = world.claim(4, "job", Some(Duration::ZERO));
        world.run(ms(4_000));
        let state = world.state(4, claim);
        assert!(matches!(state, ClaimState::Held { .. }), "seed {seed}: {state:?}");
    }
}

#[test]
fn a_try_waits_for_distant_voters_that_were_never_pinged() {
    let mut world = world();
    world.cluster.network.set_links(Link { latency: ms(150)..=ms(151), loss: 0.0 });
    world.restart(4);
    world.cluster.run_until(world.cluster.now() + ms(5_000), |cluster| {
        cluster.machines().iter().all(|(_, program)| program.talk.node().members().len() == 5)
    });
    let claim = world.claim(4, "job", Some(Duration::ZERO));
    world.run(ms(2_000));
    assert!(!matches!(world.state(4, claim), ClaimState::Ended(LockError::NoMajority { .. })));
}

#[test]
fn a_try_before_the_join_waits_for_distant_voters() {
    let mut world = world();
    world.cluster.network.set_links(Link { latency: ms(100)..=ms(101), loss: 0.0 });
    world.restart(4);
    let claim = world.claim(4, "job", Some(Duration::ZERO));
    world.run(ms(2_500));
    world.token(4, claim);
}

#[test]
fn a_listing_before_the_join_reaches_the_voters_after_it() {
    let mut world = world();
    world.claim(3, "job", None);
    world.restart(4);
    let listing = world.with(4, Talk::list_locks).unwrap();
    world.run(ms(200));
    let locks = world.with(4, |talk, _| talk.poll_lock_listing(listing));
    assert_eq!(locks.map(|locks| locks.unwrap().len()), Some(1));
}

#[depth::large_test]
fn each_round_of_tries_in_the_same_instant_has_one_winner_at_any_distance() {
    for (latency, rounds) in [(1, 500), (20, 500), (300, 10)] {
        let settings = settings(0..3, 5 * LEASE);
        let mut world = World::new(latency, (0..5).map(|number| host(number, &settings)));
        world.cluster.network.set_links(Link { latency: ms(latency)..=ms(latency + 1), loss: 0.0 });
        world.run(15 * LEASE);
        for round in 0..rounds {
            // The first hosts vote, and are nearest to their own voters.
            world.try_at_once(if round % 2 == 0 { &[2, 3, 4] } else { &[0, 1, 2] }, "job");
            world.run(ms(2 * latency + 10));
        }
    }
}

#[depth::large_test]
fn tries_have_a_winner_while_a_voter_is_missing() {
    let mut world = world();
    world.cluster.vanish(world.nodes[0]);
    for _ in 0..50 {
        world.try_at_once(&[1, 2, 3, 4], "job");
        world.run(ms(10));
    }
}

#[test]
fn a_waiter_that_has_crashed_is_not_named_as_the_holder() {
    let mut world = world();
    let first = world.claim(3, "job", None);
    world.claim(4, "job", None);
    world.cluster.vanish(world.nodes[4]);
    world.with(3, |talk, now| talk.release_claim(now, first));
    let (timed, tried) = (world.claim(3, "job", Some(ms(100))), world.claim(2, "job", Some(Duration::ZERO)));
    world.run(ms(950));
    assert_eq!(world.state(3, timed), ClaimState::Ended(LockError::NoMajority { silent: Vec::new() }));
    world.run(LEASE);
    world.token(2, tried);
}

#[test]
fn a_claim_that_keeps_waiting_outlasts_a_change_of_the_lease_and_says_why() {
    let (before, after) = (settings(0..3, LEASE), settings(0..3, 2 * LEASE));
    let mut world =
        World::new(1, (0..4).map(|number| super::Host { keeps_waiting: true, ..host(number, &before) }));
    world.run(2 * LEASE);
    let first = world.claim(0, "job", None);
    let token = world.token(0, first);
    world.host(3).settings = after.clone();
    world.restart(3);
    world.run(LEASE);
    assert!(world.error(3).ends_with("make them equal"), "a timeout ends a claim as before");
    let second = world.claim(3, "job", None);
    for voter in [2, 1, 0] {
        world.run(3 * LEASE);
        assert_eq!(world.state(3, second), ClaimState::Waiting);
        world.host(voter).settings = after.clone();
        world.restart(voter);
    }
    world.run(ms(1_100));
    assert!(world.token(3, second) > token);
    assert!(world.with(3, |talk, _| talk.next_warning()).unwrap().ends_with("make them equal"));
}

#[test]
fn a_claim_that_keeps_waiting_gets_no_grant_beside_a_voter_of_another_list() {
    let hosts =
        [0, 1].map(|number| super::Host { keeps_waiting: true, ..host(number, &settings([number], LEASE)) });
    let mut world = World::new(1, hosts);
    world.run(2 * LEASE);
    let claim = world.claim(0, "job", None);
    world.run(10 * LEASE);
    assert_eq!(world.state(0, claim), ClaimState::Waiting);
    assert_eq!(world.with(0, |talk, _| talk.lock_status().unwrap().unlisted_voters), ["m1"]);
    world.with(0, Talk::leave);
    assert_eq!(world.state(0, claim), ClaimState::Ended(LockError::Leaving));
}

#[depth::large_test]
fn the_bytes_for_a_claim_do_not_grow_with_the_number_of_claims() {
    let bytes_for_each = |count: usize| {
        let mut world = world();
        for lock in 0..count {
            let claim = world.with(3, |talk, now| talk.claim_lock(now, &format!("{lock:04}"), None)).unwrap();
            world.run(ms(9));
            assert!(lock == 0 || matches!(world.state(3, claim), ClaimState::Held { .. }));
        }
        world.cluster.machines().get(world.nodes[3]).unwrap().bytes_sent / count
    };
    let (few, many) = (bytes_for_each(128), bytes_for_each(1_024));
    assert!(many < 2 * few, "{few} and {many} bytes");
}

#[test]
fn a_voter_warns_when_tokens_continue_from_the_date() {
    let mut world = world_of(&[&settings([0], LEASE)]);
    let warning = |world: &mut World| world.with(0, |talk, _| talk.next_warning());
    assert!(warning(&mut world).unwrap().contains("continue from the date"));
    for has_lost_file in [false, true] {
        world.host(0).file.take_if(|_| has_lost_file);
        world.restart(0);
        world.run(2 * LEASE);
        assert_eq!(warning(&mut world).is_some(), has_lost_file);
    }
}

#[test]
fn a_voter_may_crash_as_soon_as_the_first_lock_is_granted() {
    for seed in depth::cases(0..60) {
        let settings = settings(0..3, LEASE);
        let mut world = World::new(seed, (0..4).map(|number| host(number, &settings)));
        // The voters start one after the other, so they ask for counters at different times.
        for (number, delay) in [(1, seed * 7 % 200), (2, seed * 31 % 200)] {
            world.run(ms(delay));
            world.restart(number);
        }
        let first = world.claim(3, "job", None);
        let is_held = (0..10_000).any(|_| {
            world.run(ms(1));
            matches!(world.state(3, first), ClaimState::Held { .. })
        });
        assert!(is_held, "seed {seed}");
        world.cluster.crash(world.nodes[usize::try_from(seed % 3).unwrap()]);
        let second = world.claim(3, "other", None);
        world.run(2 * LEASE);
        let state = world.state(3, second);
        assert!(matches!(state, ClaimState::Held { .. }), "seed {seed}: {state:?}");
    }
}

#[test]
fn a_claim_without_a_majority_names_the_silent_voters() {
    let mut world = world();
    world.cluster.crash(world.nodes[0]);
    world.cluster.vanish(world.nodes[2]);
    let expected = "no majority of the lock voters is ready: m0 does not respond, m2 does not respond";
    assert_eq!(world.error(3), expected);
    assert!(world.with(1, |talk, _| talk.lock_status().unwrap().lacks_majority));
    let listing = world.with(3, Talk::list_locks).unwrap();
    world.run(ms(2_000));
    assert_eq!(
        world.with(3, |talk, _| talk.poll_lock_listing(listing)).unwrap().unwrap_err().to_string(),
        expected
    );
}

#[test]
fn the_first_start_needs_all_voters() {
    let settings = settings([0, 1, 7], LEASE);
    let error = world_of(&[&settings; 3]).error(2);
    assert!(error.contains("m1 has no saved counter") && error.ends_with("m7 does not respond"), "{error}");
}

#[depth::large_test]
fn another_lease_or_list_is_an_error_that_shows_both() {
    let usual = settings(0..3, LEASE);
    for other in [settings(0..3, 2 * LEASE), settings(0..1, LEASE), settings(0..5, LEASE)] {
        let error = world_of(&[&usual, &usual, &usual, &other]).error(3);
        assert!(error.contains(&format!("this member has {other}")), "{error}");
        assert!(error.contains(&usual.to_string()) || error.contains("with its own name"), "{error}");
        let error = world_of(&[&usual, &usual, &other, &usual]).error(3);
        assert_eq!(
            error,
            format!("the lock voter m2 has {other}, and this member has {usual}; make them equal")
        );
    }
}

#[test]
fn a_listing_with_other_settings_shows_both() {
    let (usual, other) = (settings(0..3, LEASE), settings(0..3, LEASE / 2));
    let mut world = world_of(&[&usual, &usual, &usual, &other]);
    let listing = world.with(3, Talk::list_locks).unwrap();
    world.run(ms(2_000));
    let error = world.with(3, |talk, _| talk.poll_lock_listing(listing)).unwrap().unwrap_err().to_string();
    assert!(error.contains(&format!("has {usual}, and this member has {other}")), "{error}");
}

#[test]
fn members_that_each_list_only_themselves_get_no_grant() {
    let mut world = world_of(&[&settings([0], LEASE), &settings([1], LEASE)]);
    assert!(world.error(0).starts_with("the lock voter m1 has a list of voters with its own name in it"));
    assert!(world.error(1).starts_with("the lock voter m0 has"));
}

#[test]
fn a_voter_without_locks_is_named() {
    let mut world = world_of(&[&settings([0], LEASE); 2]);
    world.host(0).opens_locks = false;
    world.restart(0);
    world.run(2 * LEASE);
    assert!(world.error(1).ends_with("m0 is not set up as a voter, or has another version of messaging"));
}

#[test]
fn a_voter_that_cannot_write_grants_nothing_until_it_can() {
    let mut world = world_of(&[&settings([0], LEASE); 2]);
    world.restart(0);
    world.host(0).is_disk_failing = true;
    world.run(2 * LEASE);
    assert!(world.error(1).ends_with("m0 cannot write its lock file"));
    let claim = world.claim(1, "job", None);
    world.host(0).is_disk_failing = false;
    world.run(LEASE);
    world.token(1, claim);
}

#[depth::large_test]
fn invalid_names_and_too_many_claims_are_refused() {
    let mut world = world();
    for name in ["", "two\nlines", &"x".repeat(129)] {
        assert_eq!(world.with(3, |talk, now| talk.claim_lock(now, name, None)), Err(LockError::InvalidName));
    }
    let claims: Vec<_> = world
        .with(3, |talk, now| (0..=4_096).map(|lock| talk.claim_lock(now, &lock.to_string(), None)).collect());
    assert_eq!(claims[4_096], Err(LockError::TooManyClaims { member: "m3".into(), max: 4_096 }));
    world.run(ms(200));
    assert_eq!(world.with(3, |talk, _| talk.lock_status().unwrap().held), 4_096);
}

#[test]
fn a_listing_has_the_holder_and_the_waiters_in_their_order() {
    let mut world = world();
    let claims = [3, 1, 4, 3].map(|number| world.claim(number, "job", None));
    let token = world.token(3, claims[0]);
    let listing = world.with(4, Talk::list_locks).unwrap();
    world.run(ms(10));
    let locks = world.with(4, |talk, _| talk.poll_lock_listing(listing)).unwrap().unwrap();
    assert_eq!((locks.len(), &*locks[0].name, &locks[0].holder), (1, "job", &Some(("m3".into(), token))));
    assert_eq!(locks[0].waiters, ["m1", "m4", "m3"]);
}

#[test]
fn a_leave_ends_the_lease_and_waits_for_its_release() {
    let mut world = world();
    let (first, second) = (world.claim(3, "job", None), world.claim(4, "job", None));
    world.with(3, Talk::leave);
    world.run(ms(500));
    assert_eq!(world.state(3, first), ClaimState::Ended(LockError::Lost));
    assert_eq!(world.state(4, second), ClaimState::Waiting);
    world.with(3, |talk, now| talk.release_claim(now, first));
    world.run(ms(5));
    world.token(4, second);
}

/// Returns a world in which host 3 holds a lock, and has begun a request of host 4.
fn world_with_a_job() -> (World, ClaimId, RequestId) {
    with_a_job(world())
}

fn with_a_job(mut world: World) -> (World, ClaimId, RequestId) {
    let inbox = world.with(3, |talk, now| talk.open(now, &[ECHO], SubscribeOptions::new())).unwrap();
    world.run(ms(2_000));
    let options = CallOptions::new().timeout(ms(60_000));
    world.with(4, |talk, now| talk.ask(now, Dest::Any, ECHO, Bytes::new(), options)).unwrap();
    let claim = world.claim(3, "job", None);
    let Some(Delivery::Message(job)) = world.with(3, |talk, now| talk.next_delivery(now, inbox)) else {
        panic!("the request has arrived");
    };
    (world, claim, job.request().unwrap().id())
}

#[depth::large_test]
fn a_lease_lasts_while_the_leave_waits_for_a_request() {
    let (mut world, first, request) = world_with_a_job();
    let (second, own) = (world.claim(4, "job", None), world.claim(3, "job", None));
    world.with(3, |talk, now| talk.leave_within(now, ms(30_000)));
    world.run(10 * LEASE);
    world.token(3, first);
    assert_eq!(world.state(3, own), ClaimState::Ended(LockError::Leaving));
    world.with(3, |talk, now| talk.answer(now, request, RawResponse::Last(Bytes::new()))).unwrap();
    assert_eq!(world.state(3, first), ClaimState::Ended(LockError::Lost));
    assert_eq!(world.state(4, second), ClaimState::Waiting);
    world.with(3, |talk, now| talk.release_claim(now, first));
    world.run(ms(5));
    world.token(4, second);
}

#[test]
fn a_lease_ends_with_the_time_for_requests() {
    let (mut world, claim, _) = world_with_a_job();
    world.with(3, |talk, now| talk.leave_within(now, ms(5_000)));
    world.run(ms(4_990));
    world.token(3, claim);
    world.run(ms(20));
    assert_eq!(world.state(3, claim), ClaimState::Ended(LockError::Lost));
}

#[test]
fn a_job_can_take_a_lock_while_the_leave_waits_for_it() {
    let (mut world, _, request) = world_with_a_job();
    world.claim(4, "taken", None);
    world.with(3, |talk, now| talk.leave_within(now, ms(30_000)));
    world.run(LEASE);
    let [held, waiting] = ["free", "taken"].map(|name| world.claim(3, name, None));
    world.token(3, held);
    assert_eq!(world.state(3, waiting), ClaimState::Waiting);

    world.with(3, |talk, now| talk.answer(now, request, RawResponse::Last(Bytes::new()))).unwrap();
    assert_eq!(world.state(3, held), ClaimState::Ended(LockError::Lost));
    assert_eq!(world.state(3, waiting), ClaimState::Ended(LockError::Leaving));
    assert_eq!(world.with(3, |talk, now| talk.claim_lock(now, "late", None)), Err(LockError::Leaving));
}

#[test]
fn a_job_can_repeat_a_claim_that_the_leave_has_ended() {
    let (mut world, ..) = world_with_a_job();
    let [other, first] = [4, 3].map(|number| world.claim(number, "ledger", None));
    world.with(3, |talk, now| talk.leave_within(now, ms(30_000)));
    assert_eq!(world.state(3, first), ClaimState::Ended(LockError::Leaving));
    world.with(4, |talk, now| talk.release_claim(now, other));
    let second = world.claim(3, "ledger", None);
    world.token(3, second);
}

#[test]
fn a_waiting_candidate_does_not_become_leader_during_a_leave_even_if_it_tries_again() {
    let mut world = world();
    let [leader, candidate] = [4, 3].map(|number| world.claim(number, "leader", None));
    let (mut world, ..) = with_a_job(world);
    world.with(3, |talk, now| talk.leave_within(now, ms(30_000)));
    world.with(4, |talk, now| talk.release_claim(now, leader));
    world.run(ms(50));
    assert_eq!(world.state(3, candidate), ClaimState::Ended(LockError::Leaving));
    assert_eq!(world.with(3, |talk, now| talk.claim_lock(now, "leader", None)), Err(LockError::Leaving));
}

#[test]
fn a_job_can_broadcast_while_the_leave_waits_for_it() {
    let (mut world, _, request) = world_with_a_job();
    let inbox = world.with(0, |talk, now| talk.open(now, &[NEWS], SubscribeOptions::new())).unwrap();
    world.with(3, |talk, now| talk.leave_within(now, ms(30_000)));
    world.run(LEASE);
    world.with(3, |talk, now| {
        talk.broadcast(now, NEWS, Bytes::new()).unwrap();
        talk.answer(now, request, RawResponse::Last(Bytes::new())).unwrap();
        assert_eq!(talk.broadcast(now, NEWS, Bytes::new()), Err(SendError::Leaving));
    });
    world.run(ms(100));
    assert!(matches!(world.with(0, |talk, now| talk.next_delivery(now, inbox)), Some(Delivery::Message(_))));
}

#[test]
fn a_job_that_fails_during_a_leave_is_counted_once() {
    for (time, dropped_and_failed) in [(ms(0), (1, 0)), (ms(30_000), (0, 1))] {
        let mut world = world();
        let options = SubscribeOptions::new().messages_as_requests();
        let inbox = world.with(3, |talk, now| talk.open(now, &[ECHO], options)).unwrap();
        world.run(ms(500));
        world.with(4, |talk, now| talk.tell(now, Dest::Any, ECHO, Bytes::new())).unwrap();
        world.run(ms(50));
        world.with(3, |talk, now| {
            let Some(Delivery::Message(job)) = talk.next_delivery(now, inbox) else { panic!("no job") };
            talk.leave_within(now, time);
            let fault = RawResponse::Error(swim_talk::CallError::refused("the lock was lost"));
            talk.answer(now, job.request().unwrap().id(), fault).unwrap();
            assert_eq!((talk.stats().jobs_dropped, talk.stats().jobs_failed), dropped_and_failed);
        });
    }
}

#[test]
fn a_suspend_ends_the_lease() {
    let mut world = world();
    let claim = world.claim(3, "job", None);
    world.with(3, Talk::on_host_suspended);
    world.run(ms(50));
    assert_eq!(world.state(3, claim), ClaimState::Ended(LockError::Lost));
}

/// `swim lock` relies on the time that is left, too.
#[depth::large_test]
fn a_holder_survives_a_pause_of_half_a_lease_at_any_time() {
    let mut world = world();
    let claim = world.claim(3, "job", None);
    for hundredths in 0..=20 {
        for _ in 0..20 + hundredths {
            world.run(LEASE / 100);
            let left = world.with(3, |talk, now| match talk.claim_state(now, claim) {
                ClaimState::Held { until, .. } => until.since(now),
                other => panic!("{other:?} before pause {hundredths}"),
            });
            assert!(left > LEASE * 59 / 100, "{left:?} are left before pause {hundredths}");
        }
        world.cluster.pause(world.nodes[3]);
        world.run(LEASE / 2);
        world.cluster.resume(world.nodes[3]);
        world.run(ms(20));
        world.token(3, claim);
    }
}

#[depth::large_test]
fn a_shorter_lease_starts_after_the_longer_one_also_if_a_voter_has_lost_its_file() {
    let (long, short) = (settings(0..3, 5 * LEASE), settings(0..3, LEASE / 2));
    let mut world = world_of(&[&long; 4]);
    world.run(5 * LEASE);
    let first = world.claim(3, "job", None);
    world.host(2).settings = short.clone();
    world.restart(2);
    world.run(6 * LEASE);
    let token = world.token(3, first);
    world.host(0).file = None;
    for number in 0..2 {
        world.host(number).settings = short.clone();
        world.restart(number);
    }
    let second = world.claim(2, "job", None);
    for _ in 0..120 {
        world.run(ms(100));
        let states = [world.state(3, first), world.state(2, second)];
        assert!(!states.iter().all(|state| matches!(state, ClaimState::Held { .. })), "{states:?}");
    }
    assert!(world.token(2, second) > token);
}

#[test]
fn a_holder_keeps_its_lock_if_the_relay_of_an_earlier_partition_fails() {
    let mut world = world_of(&[&settings(0..1, LEASE); 3]);
    let [voter, holder, relay] = [0, 1, 2].map(|number| world.nodes[number]);
    world.cluster.network.partition_oneway(&[holder], &[voter]);
    world.cluster.network.partition_oneway(&[voter], &[holder]);
    world.cluster.reset_streams(voter);
    let claim = world.claim(1, "job", None);
    world.run(10 * LEASE);
    let token = world.token(1, claim);
    world.cluster.network.repair();
    world.run(5 * LEASE);
    drop(world.cluster.vanish(relay));
    world.run(5 * LEASE);
    assert_eq!(world.token(1, claim), token);
}

#[test]
fn a_member_that_reaches_a_minority_does_not_block_it() {
    let mut world = world();
    world.cluster.crash(world.nodes[2]);
    // Relays would hide a cut from one voter, but not a pause of the other.
    world.cluster.pause(world.nodes[1]);
    world.claim(3, "job", None);
    world.run(LEASE + ms(100));
    world.cluster.pause(world.nodes[3]);
    world.restart(2);
    world.run(ms(500));
    let listing = world.with(0, Talk::list_locks).unwrap();
    world.run(ms(100));
    assert_eq!(world.with(0, |talk, _| talk.poll_lock_listing(listing)), Some(Ok(Vec::new())));
}

#[test]
fn a_member_without_claims_sends_nothing_to_the_voters() {
    let mut world = world();
    let claim = world.claim(3, "job", None);
    world.with(3, |talk, now| talk.release_claim(now, claim));
    world.run(ms(50));
    let before = world.with(3, |talk, _| talk.stats().messages_sent);
    world.run(2 * LEASE);
    assert_eq!(world.with(3, |talk, _| talk.stats().messages_sent), before);
    let voters = world.with(3, |talk, _| talk.lock_status().unwrap().voters);
    assert!(voters.iter().all(|(_, state)| *state == VoterState::Unasked), "{voters:?}");
}

#[depth::large_test]
fn the_laws_hold_while_the_list_and_the_lease_change() {
    let steps: [(&[usize], u32); 6] = [
        (&[0], 2),
        (&[0, 1, 2], 2),
        (&[0, 1, 3], 4),
        (&[0, 1, 3], 1),
        (&[0, 1, 2, 3, 4], 2),
        (&[2, 3, 4], 2),
    ];
    crate::app::for_each_seed(4, |seed, rng| {
        let hosts =
            (0..5).map(|number| super::Host { loses_date: true, ..host(number, &settings([0], LEASE)) });
        let mut world = World::new(seed, hosts);
        let mut last: Option<(usize, ClaimId, u64)> = None;
        for (voters, secs) in steps {
            let mut order = [0, 1, 2, 3, 4];
            rng.shuffle(&mut order);
            let mut claim = None;
            // The holder restarts last of all, if at all, so its lease under the earlier settings goes on.
            let holder = last.map(|(holder, ..)| holder);
            let claimant = *order.iter().find(|&&number| Some(number) != holder).unwrap();
            for number in order.into_iter().filter(|&number| Some(number) != holder).chain(holder) {
                world.host(number).settings = settings(voters.iter().copied(), ms(1_000) * secs);
                world.restart(number);
                for _ in 0..rng.below(60) {
                    world.run(ms(100));
                    let Some((holder, held, _)) = last.filter(|&(holder, ..)| holder != number) else {
                        continue;
                    };
                    let claim = claim.get_or_insert_with(|| world.claim(claimant, "job", None));
                    let states = [world.state(holder, held), world.state(claimant, *claim)];
                    assert!(
                        !states.iter().all(|state| matches!(state, ClaimState::Held { .. })),
                        "{states:?}"
                    );
                }
            }
            if let Some(claim) = claim {
                world.with(claimant, |talk, now| talk.release_claim(now, claim));
            }
            world.run(ms(10_000));
            let claim = world.claim(claimant, "job", None);
            let token = world.token(claimant, claim);
            assert!(last.is_none_or(|(.., before)| before < token), "{token} follows {last:?}");
            last = Some((claimant, claim, token));
        }
    });
}
