//! Joining the cluster.

use swim_codec::{Key, Message, Status};
use swim_core::{
    Addr, Config, Fact, JoinFailure, JoinStatus, Keyring, Machine as _, Record, SeedList, Snapshot, State,
    StreamId, StreamInput,
};

use crate::lab::{Lab, MS, Puppet, SECOND, addr, claims};
use crate::world::World;

/// A node with a register that joins through the seed.
fn joiner(seed: Puppet) -> (Lab, StreamId) {
    let mut lab = Lab::new();
    lab.set("role", b"db");
    let stream = lab.dial(seed);
    (lab, stream)
}

#[test]
fn a_join_exchanges_the_tables_of_the_node_and_the_seed() {
    let (seed, other) = (Puppet::new("seed", 2), Puppet::new("other", 3));
    let (mut lab, stream) = joiner(seed);
    let asked = lab.finish(stream);
    assert!(matches!(asked[0], Message::Sync(_)));
    assert!(claims(&asked, "node").any(|claim| claim.status == Status::Alive));
    assert!(
        asked.iter().any(|m| matches!(m, Message::Register(r) if r.key == "role" && r.value == Some(b"db")))
    );
    let known = [seed.alive(0), other.alive(4), other.register("zone", 3, Some(b"a"))];
    lab.answer(stream, seed, &known);
    assert_eq!(lab.node.members().len(), 3);
    assert_eq!(lab.known(other).register("zone"), Some(&b"a"[..]));
    assert!(matches!(lab.facts.last(), Some(Fact::HasJoined { seed: by }) if *by == seed.addr));
}

#[test]
fn registers_that_were_set_before_a_join_are_gossiped_after_it() {
    let (seed, other) = (Puppet::new("seed", 2), Puppet::new("other", 3));
    let (mut lab, stream) = joiner(seed);
    lab.finish(stream);
    lab.answer(stream, seed, &[seed.alive(0), other.alive(0)]);
    lab.pass_with(SECOND / 2, &[seed, other]);
    assert!(lab.node.stats().gossip_sent > 0);
}

#[test]
fn a_seed_responds_to_a_join_with_its_table_and_gossips_the_new_member() {
    let (joiner, other) = (Puppet::new("joiner", 2), Puppet::new("other", 3));
    let mut lab = Lab::knowing(&[other]);
    lab.pass_with(SECOND * 30, &[other]);
    lab.clear();
    let answered = lab.request(StreamId::Accepted(0), joiner, &[joiner.alive(0)]);
    assert!(matches!(answered[0], Message::Sync(_)));
    for name in ["node", "joiner", "other"] {
        assert!(claims(&answered, name).count() > 0, "{name}");
    }
    assert_eq!(lab.state(joiner), Some(State::Alive));
    lab.pass_with(SECOND, &[other, joiner]);
    assert!(!lab.claims(other, "joiner").is_empty());
}

#[test]
fn three_seeds_are_tried_at_a_time_and_the_rest_after_them() {
    let seeds: Vec<_> = (2..7).map(addr).collect();
    let mut lab = Lab::new();
    lab.join(&seeds);
    assert_eq!(lab.connects(), seeds[..3]);
    lab.fail([1]);
    assert_eq!(lab.connects(), seeds[..4]);
    assert_eq!(lab.failures(), [(seeds[1].clone(), JoinFailure::Unreachable, false)]);
}

#[test]
fn silent_seeds_delay_the_next_ones_by_two_probe_timeouts_at_most() {
    let seeds: Vec<_> = (2..40).map(addr).collect();
    let mut lab = Lab::new();
    lab.join(&seeds);
    let patience = Config::lan().probe_timeout * 2;
    for round in 1..=6 {
        assert_eq!(lab.connects(), seeds[..(3 * round).min(16)], "sixteen are waited for at most");
        lab.pass(patience);
    }
    lab.fail([3]);
    assert_eq!(lab.connects(), seeds[..17]);
}

#[test]
fn seeds_that_are_given_repeatedly_are_all_tried_eventually() {
    let seeds: Vec<_> = (2..9).map(addr).collect();
    let mut lab = Lab::new();
    for _ in 0..60 {
        lab.join(&seeds);
        lab.pass(MS * 900);
    }
    let tried = lab.connects();
    assert!(seeds.iter().all(|seed| tried.contains(seed)), "{tried:?}");
}

#[test]
fn seeds_that_are_given_while_others_are_tried_follow_them() {
    let (first, later): (Vec<_>, Vec<_>) = ((2..5).map(addr).collect(), (5..7).map(addr).collect());
    let mut lab = Lab::new();
    lab.node.join(lab.now, &first);
    lab.join(&later);
    assert_eq!(lab.connects(), first);
    lab.fail(0..=1);
    assert_eq!(lab.connects(), [first, later].concat());
}

#[test]
fn seeds_that_are_given_later_are_tried_before_those_of_earlier_rounds() {
    let (first, later): (Vec<_>, Vec<_>) = ((2..5).map(addr).collect(), (5..7).map(addr).collect());
    let mut lab = Lab::new();
    lab.join(&first);
    lab.fail(0..3);
    lab.join(&later);
    assert_eq!(lab.connects()[3..], [&later[..], &first[..1]].concat());
}

#[test]
fn a_join_succeeds_through_a_seed_that_responds_late() {
    let (late, seeds): (_, Vec<_>) = (Puppet::new("late", 2), (2..9).map(addr).collect());
    let mut lab = Lab::new();
    lab.join(&seeds);
    lab.pass(Config::lan().probe_timeout * 2);
    assert_eq!(lab.connects(), seeds[..6]);
    lab.serve(late, &[late.alive(0)]);
    assert!(matches!(lab.facts.last(), Some(Fact::HasJoined { seed }) if *seed == late.addr));
    lab.pass_with(Config::lan().stream_timeout, &[late]);
    assert_eq!(lab.connects(), seeds[..6], "no more seeds are tried");
}

#[test]
fn a_leaving_node_tries_no_more_seeds() {
    let seeds: Vec<_> = (2..9).map(addr).collect();
    let mut lab = Lab::new();
    lab.join(&seeds);
    lab.node.leave(lab.now);
    lab.pass(Config::lan().stream_timeout);
    assert_eq!(lab.connects(), seeds[..3]);
}

#[test]
fn a_failed_join_is_retried_with_backoff_up_to_the_heal_interval() {
    let mut lab = Lab::new();
    lab.join(&[addr(2)]);
    let mut tried = vec![];
    for attempt in 0..40 {
        while lab.connects().len() == attempt {
            lab.pass(SECOND / 100);
        }
        tried.push(lab.now);
        lab.stream(StreamId::Dialed(attempt as u64), StreamInput::Failed);
    }
    let pauses: Vec<_> = tried.windows(2).map(|pair| pair[1].since(pair[0])).collect();
    assert!(pauses[0] <= SECOND * 11 / 10, "{pauses:?}");
    assert!(pauses[10..].iter().all(|pause| (SECOND * 4..=SECOND * 11).contains(pause)), "{pauses:?}");
    assert!(
        lab.failures().iter().all(|(_, reason, retries)| *reason == JoinFailure::Unreachable && *retries)
    );
}

#[test]
fn a_seed_that_closes_without_a_response_counts_as_refusing() {
    let seed = Puppet::new("seed", 2);
    for input in [StreamInput::Finished, StreamInput::Failed] {
        let mut lab = Lab::new();
        let stream = lab.dial(seed);
        lab.finish(stream);
        lab.stream(stream, input);
        assert_eq!(lab.failures(), [(seed.addr.clone(), JoinFailure::Refused, true)]);
    }
}

#[test]
fn a_seed_with_the_same_key_under_another_suite_is_reported_as_such() {
    let seed = Puppet::new("seed", 2).with_keys(Keyring::sealed(Key::from_bytes([1; 32])));
    let mut lab = Lab::new();
    lab.dial(seed);
    assert_eq!(lab.failures(), [(seed.addr.clone(), JoinFailure::OtherSuite, true)]);
}

#[test]
fn a_seed_with_another_key_counts_as_a_bad_answer() {
    let seed = Puppet::new("seed", 2).with_keys(Keyring::sealed(Key::from_bytes([2; 32])));
    let mut lab = Lab::new();
    let stream = lab.dial(seed);
    assert_eq!(lab.failures(), [(seed.addr.clone(), JoinFailure::BadAnswer, true)]);
    assert!(lab.is_aborted(stream));
    assert_eq!(lab.node.members().len(), 1);
}

#[test]
fn a_seed_that_does_not_respond_in_time_counts_as_timed_out() {
    let mut lab = Lab::new();
    lab.join(&[addr(2)]);
    lab.stream(StreamId::Dialed(0), StreamInput::Connected);
    lab.pass(Config::lan().stream_timeout);
    assert_eq!(lab.failures(), [(addr(2), JoinFailure::TimedOut, true)]);
    assert!(lab.is_aborted(StreamId::Dialed(0)));
}

#[test]
fn a_node_does_not_join_through_itself() {
    let mut lab = Lab::new();
    lab.node.join(lab.now, &[addr(1)]);
    lab.pass(SECOND * 100);
    assert_eq!(lab.connects(), [] as [Addr; 0]);
}

#[test]
fn the_last_4096_seeds_are_remembered() {
    let seeds: Vec<_> = (2..5_000).map(addr).collect();
    let mut lab = Lab::new();
    lab.join(&seeds);
    lab.fail(0..4_096);
    assert_eq!(lab.connects().len(), 4_096);
    assert_eq!(
        lab.failures().last(),
        Some(&(seeds.last().expect("many").clone(), JoinFailure::Unreachable, true))
    );
}

#[test]
fn a_seed_that_is_given_again_counts_as_the_latest() {
    let mut lab = Lab::new();
    let seeds: Vec<_> = (1_000..5_096).map(addr).collect();
    lab.node.join(lab.now, &seeds);
    lab.node.join(lab.now, &seeds[4_095..]);
    lab.node.join(lab.now, &[addr(9_000)]);
    let snapshot = lab.node.snapshot();
    let snapshot = Snapshot::open(&snapshot).expect("its own");
    let seed = |record| if let Record::Seed(seed) = record { Some(seed.to_addr()) } else { None };
    let remembered: Vec<_> = snapshot.records().filter_map(seed).collect();
    assert_eq!(remembered.len(), 4_096);
    assert_eq!((remembered.contains(&seeds[4_095]), remembered.contains(&seeds[4_094])), (true, false));
}

#[test]
fn the_latest_seed_is_tried_however_many_were_given_before() {
    let mut lab = Lab::new();
    lab.node.join(lab.now, &(2..1_000).map(addr).collect::<Vec<_>>());
    lab.join(&[addr(5_000)]);
    lab.fail(0..300);
    assert!(lab.connects().contains(&addr(5_000)));
}

#[test]
fn a_node_without_members_and_seeds_sleeps_for_whole_heal_intervals() {
    let mut lab = Lab::new();
    let mut wakes = 0;
    let end = lab.now + SECOND * 100;
    while let Some(next) = lab.node.poll_timeout().filter(|&next| next <= end) {
        lab.now = next.max(lab.now);
        lab.node.handle_timeout(lab.now);
        lab.drain();
        wakes += 1;
    }
    assert!(wakes <= 11, "{wakes} wakes in 100 s");
    let bob = Puppet::new("bob", 2);
    lab.receive(bob, &[bob.alive(0)]);
    lab.pass(SECOND);
    assert!(!lab.pings(bob).is_empty());
}

#[test]
fn a_live_member_is_found_among_a_thousand_addresses_of_dead_ones() {
    for place in [3, 500, 999] {
        let live = Puppet::new("live", 2 + place);
        let mut lab = Lab::new();
        lab.join(&(2..1_002).map(addr).collect::<Vec<_>>());
        lab.pass_with(SECOND * 60, &[live]);
        assert!(!lab.digests(live).is_empty(), "place {place}: the two compare their tables");
    }
}

#[test]
fn the_status_tells_the_first_member_from_one_whose_seed_does_not_respond() {
    let mut world = World::new(Config::lan());
    world.start(1, 1, 10);
    assert_eq!(world.node(1).join_status(), JoinStatus::First);
    world.enter(2, 2, 10, 3);
    world.pass(3 * SECOND);
    assert!(matches!(world.node(2).join_status(), JoinStatus::Joining { .. }));
    world.pass(5 * SECOND);
    let JoinStatus::Failed(error) = world.node(2).join_status() else { panic!("it has not failed") };
    assert_eq!(error.seed.map(|(seed, _)| seed), Some(addr(3)));

    // It goes on trying.
    world.enter(3, 3, 10, 1);
    world.pass(30 * SECOND);
    assert_eq!([1, 2, 3].map(|port| world.node(port).join_status()), [const { JoinStatus::Joined }; 3]);
}

#[test]
fn a_seed_that_is_responding_is_awaited_beyond_the_time_for_a_join() {
    let seed = Puppet::new("seed", 2);
    let (mut lab, stream) = joiner(seed);
    lab.finish(stream);
    lab.pass(6 * SECOND);
    assert!(matches!(lab.node.join_status(), JoinStatus::Joining { .. }));
    lab.answer(stream, seed, &[seed.alive(0)]);
    assert_eq!(lab.node.join_status(), JoinStatus::Joined);
}

#[test]
fn a_hung_seed_is_awaited_for_two_probe_timeouts_if_another_one_responds() {
    let mut world = World::new(Config::lan());
    world.silent.insert(1);
    world.enter(2, 2, 10, 1);
    world.enter(3, 3, 10, 2);
    world.flush();
    // The kernel of the seed accepts the connections, and its process sends nothing.
    let now = world.now;
    world.node(2).handle_stream(now, StreamId::Dialed(0), StreamInput::Connected);
    world.node(3).handle_stream(now, StreamId::Dialed(1), StreamInput::Connected);
    world.pass(MS * 900);
    assert!(matches!(world.node(3).join_status(), JoinStatus::Joining { .. }));
    world.pass(MS * 110);
    assert_eq!(world.node(3).join_status(), JoinStatus::Joined);
}

#[test]
fn a_seed_whose_streams_fail_is_joined_by_datagrams() {
    let seed = Puppet::new("seed", 2);
    let mut lab = Lab::knowing(&[seed]);
    lab.join(&[addr(2)]);
    lab.fail([0]);
    lab.pass_with(SECOND * 2, &[seed]);
    assert!(lab.facts.iter().any(|fact| matches!(fact, Fact::HasJoined { .. })));
}

#[test]
fn the_end_of_the_lookups_starts_no_further_join() {
    let seed = Puppet::new("seed", 2);
    let mut lab = Lab::new();
    lab.join_through(seed, &[seed.alive(0)]);
    lab.node.describe_seeds(lab.now, SeedList::Pending);
    lab.join(&[]);
    assert_eq!(lab.connects().len(), 1);
    lab.join(&[]);
    assert_eq!(lab.connects().len(), 2, "without lookups, the known seeds are tried again");
}

#[test]
fn a_restored_node_joins_its_former_members_or_is_the_first_one() {
    for others_run in [true, false] {
        let mut world = World::joined(3);
        let snapshot = world.stop(3).snapshot();
        if !others_run {
            drop([world.stop(1), world.stop(2)]);
        }
        world.restore(3, 3, 11, &snapshot);
        assert!(matches!(world.node(3).join_status(), JoinStatus::Joining { .. }));
        world.pass(if others_run { SECOND } else { 20 * SECOND });
        assert_eq!(
            world.node(3).join_status(),
            if others_run { JoinStatus::Joined } else { JoinStatus::First }
        );
    }
}

#[test]
fn a_node_joins_through_the_member_that_finds_it_and_stays_joined_when_it_gets_further_seeds() {
    for is_named in [true, false] {
        let mut lab = Lab::new();
        lab.join(&[addr(9)]);
        lab.fail([0]);
        let member = Puppet::new("member", 2);
        lab.receive(member, &[member.alive(0)]);
        assert!(matches!(lab.node.join_status(), JoinStatus::Joining { .. }));
        assert_eq!(lab.connects(), [addr(9), addr(2)]);
        lab.serve(member, &[member.alive(0)]);
        assert_eq!(lab.node.join_status(), JoinStatus::Joined);
        if is_named {
            lab.node.describe_seeds(lab.now, SeedList::Pending);
        } else {
            lab.join(&[addr(10)]);
        }
        assert_eq!(lab.node.join_status(), JoinStatus::Joined);
    }
}

#[test]
fn a_join_by_datagrams_completes_only_with_all_state_channels() {
    for (count, writes) in [(0, false), (1, false), (60, false), (1, true)] {
        let mut world = World::joined(2);
        for number in 0..count {
            let now = world.now;
            world.node(1).set_state(now, &format!("flag/{number}"), &[7; 400]).unwrap();
        }
        world.pass(30 * SECOND);
        world.drops_streams = true;
        world.enter(3, 3, 10, 1);
        if writes {
            let now = world.now;
            world.node(3).set_state(now, "own", b"on").unwrap();
        }
        let has_joined = (0..3_000).any(|_| {
            world.pass(10 * MS);
            world.node(3).join_status() == JoinStatus::Joined
        });
        assert!(has_joined);
        assert_eq!(world.node(3).channels("flag/").count(), count);
    }
}
