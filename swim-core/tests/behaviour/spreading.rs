//! Early gossip rounds: how soon news spreads, what that may cost, and what must not get shorter.

use std::time::Duration;

use proptest::prelude::*;
use swim_codec::Message;
use swim_core::{Config, Fact, Instant};

use crate::lab::{Lab, MS, Puppet, SECOND};
use crate::world::World;

/// Number of early rounds that a node can have at once.
const BURST: u64 = 12;

/// Returns the times of the datagrams with a message that matches.
fn times_of(lab: &Lab, is_it: impl Fn(&Message<'_>) -> bool) -> Vec<Instant> {
    lab.datagrams().filter(|(.., messages)| messages.iter().any(&is_it)).map(|(_, at, ..)| at).collect()
}

fn times_of_register(lab: &Lab, key: &str) -> Vec<Instant> {
    times_of(lab, |message| matches!(message, Message::Register(register) if register.key == key))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(depth::property_cases(24)))]

    /// This network has no latency, so the time is only what the nodes wait.
    #[test]
    fn news_reaches_all_members_of_a_quiet_cluster_within_milliseconds(members in 3..24_u16, kind in 0..4_u8) {
        let mut world = World::joined(members);
        // With a key, a member takes gossip only from those that it has heard from.
        world.pass(SECOND * 30);
        world.facts.clear();
        let now = world.now;
        match kind {
            0 => world.set(2, "role", b"primary"),
            1 => world.node(2).set_state(now, "mode", b"drain").expect("a valid channel"),
            2 => world.enter(100, 100, 10, 2),
            _ => world.leave(2),
        }
        world.pass(MS * 15);
        for port in (1..=members).filter(|&port| port != 2) {
            let node = &world.nodes[&port];
            let knows = match kind {
                0 => node.member("m2").is_some_and(|member| member.register("role").is_some()),
                1 => node.channel("mode").is_some(),
                2 => node.member("m100").is_some(),
                _ => !world.facts_at(port, |fact| matches!(fact, Fact::Left { .. })).is_empty(),
            };
            prop_assert!(knows, "m{port}");
        }
    }

    #[test]
    fn neither_the_program_nor_a_peer_gets_more_than_twice_the_regular_rounds_and_a_burst(
        steps in prop::collection::vec((any::<bool>(), 0..8_u8, prop_oneof![0..5_u32, 0..400_u32]), 50..300),
    ) {
        let (mut lab, all) = Lab::settled(8);
        let Config { gossip_interval, gossip_fanout, .. } = Config::lan();
        let mut counts = vec![(lab.now, lab.node.stats().gossip_sent)];
        for (stamp, (is_own, key, pause)) in (1_u64..).zip(steps) {
            let (key, value) = (format!("key{key}"), stamp.to_be_bytes());
            if is_own {
                lab.set(&key, &value);
            } else {
                lab.receive(all[0], &[all[1].register(&key, stamp, Some(&value))]);
            }
            lab.pass_with(MS * pause, &all);
            let (now, sent) = (lab.now, lab.node.stats().gossip_sent);
            for &(since, before) in &counts {
                let intervals = now.since(since).as_nanos().div_ceil(gossip_interval.as_nanos());
                let rounds = 2 * u64::try_from(intervals).expect("a short time") + BURST + 1;
                prop_assert!(sent - before <= rounds * u64::from(gossip_fanout), "since {since}");
            }
            counts.push((now, sent));
        }
    }

    #[test]
    fn an_update_is_repeated_for_as_long_and_as_often_as_without_early_rounds(
        members in 3..100_u16,
        later_updates in prop::collection::vec(0..40_u32, 0..6),
    ) {
        let (mut lab, all) = Lab::settled(members);
        let (start, config) = (lab.now, Config::lan());
        lab.set("first", b"v");
        for (number, &pause) in later_updates.iter().enumerate() {
            lab.pass_with(MS * pause, &all);
            lab.set(&format!("later{number}"), b"v");
        }
        lab.pass_with(SECOND * 10, &all);
        let (times, limit) = (times_of_register(&lab, "first"), config.retransmit_limit(usize::from(members) + 1));
        // Each ping carries it, too, and there are at most two in that time.
        let rounds = (limit - 2).div_ceil(config.gossip_fanout.into());
        let last = times.last().map_or(Duration::ZERO, |at| at.since(start));
        prop_assert!(last >= config.gossip_interval * rounds.into(), "{last:?}");
        prop_assert!(times.len() >= limit.into(), "{}", times.len());
        prop_assert!(!later_updates.is_empty() || times.len() <= usize::from(limit) * 3 / 2 + 1, "{}", times.len());
    }

    #[test]
    fn what_a_program_sets_in_one_go_is_sent_together(pauses in prop::collection::vec(0..400_u64, 1..10)) {
        let (mut lab, all) = Lab::settled(8);
        // A ping would take the first of them along.
        lab.until_pinged(all[0], &all);
        lab.pass_with(MS, &all);
        lab.set("first", b"v");
        for (number, &pause) in pauses.iter().enumerate() {
            lab.pass_with(Duration::from_micros(pause), &all);
            lab.set(&format!("later{number}"), b"v");
        }
        lab.pass_with(MS * 10, &all);
        let last = format!("later{}", pauses.len() - 1);
        prop_assert!(!times_of_register(&lab, "first").is_empty());
        prop_assert_eq!(times_of_register(&lab, "first"), times_of_register(&lab, &last));
    }
}

#[test]
fn a_refutation_waits_for_the_regular_round_and_a_new_epoch_does_not() {
    for is_news in [false, true] {
        let (mut lab, all) = Lab::settled(8);
        lab.until_pinged(all[0], &all);
        lab.pass_with(MS, &all);
        lab.clear();
        let claim = if is_news { all[1].in_epoch(1_000).alive(0) } else { all[1].alive(1) };
        lab.receive(all[2], &[claim]);
        lab.pass_with(MS * 10, &all);
        let sent = times_of(&lab, |message| matches!(message, Message::Claim(_)));
        assert_eq!(!sent.is_empty(), is_news);
    }
}

#[test]
fn the_copies_of_early_rounds_do_not_end_the_gossip_of_a_claim() {
    let (mut lab, all) = Lab::settled(40);
    let (start, claim) = (lab.now, all[1].in_epoch(1_000).alive(0));
    for &sender in &all[2..20] {
        lab.receive(sender, std::slice::from_ref(&claim));
        lab.pass_with(MS, &all);
    }
    lab.pass_with(SECOND, &all);
    let sent = times_of(&lab, |message| matches!(message, Message::Claim(_)));
    assert!(sent.last().is_some_and(|at| at.since(start) >= MS * 600), "{sent:?}");
}

/// Lets a member change so many registers, ten times in each of five seconds.
fn receive_routine(lab: &mut Lab, all: &[Puppet], registers: usize) {
    for stamp in 1..=50_u64 {
        lab.pass_with(MS * 100, all);
        for number in 0..registers {
            lab.receive(all[0], &[all[1].register(&format!("load{number}"), stamp, Some(&[0; 100]))]);
        }
    }
}

#[test]
fn a_rare_register_has_all_its_early_rounds_among_routine_ones() {
    for registers in [1, 15, 40] {
        let (mut lab, all) = Lab::settled(8);
        receive_routine(&mut lab, &all, registers);
        lab.receive(all[0], &[all[1].register("health", 100, Some(&[0; 500]))]);
        lab.pass_with(MS * 10, &all);
        assert!(times_of_register(&lab, "health").len() >= 6, "among {registers}");
        assert_eq!(lab.node.load().registers, registers + 1);
    }
}

#[test]
fn the_registers_of_a_restarted_member_are_rare_again() {
    let (mut lab, all) = Lab::settled(8);
    receive_routine(&mut lab, &all, 1);
    let restarted = all[1].in_epoch(1_000);
    lab.receive(all[0], &[restarted.alive(0)]);
    lab.pass_with(MS * 10, &all);
    lab.clear();
    lab.receive(all[0], &[restarted.register("load0", 1, Some(b"v"))]);
    lab.pass_with(MS * 10, &all);
    assert!(times_of_register(&lab, "load0").len() >= 6);
}
