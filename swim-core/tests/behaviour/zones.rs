//! Zones.

use std::collections::BTreeMap;

use swim_codec::Message;
use swim_core::{Fact, State, ZONE};

use crate::lab::{Lab, MS, Puppet, SECOND, count, group};

/// A node in zone `a` that knows these members, each in its zone.
fn lab(members: &[(Puppet, &str)]) -> Lab {
    let mut lab = Lab::new();
    lab.set(ZONE, b"a");
    for &(puppet, zone) in members {
        lab.receive(puppet, &[puppet.alive(0), in_zone(puppet, 1, zone)]);
    }
    lab
}

fn in_zone(puppet: Puppet, stamp: u64, zone: &str) -> Message<'_> {
    puppet.register(ZONE, stamp, Some(zone.as_bytes()))
}

/// `each` members in zone `a`, and as many in another.
fn two_zones(each: u16, other: &'static str) -> Vec<(Puppet, &'static str)> {
    group(2 * each).into_iter().zip(["a", other].into_iter().cycle()).collect()
}

fn all(members: &[(Puppet, &str)]) -> Vec<Puppet> {
    members.iter().map(|(puppet, _)| *puppet).collect()
}

/// Number of pings to each zone.
fn pings(lab: &Lab, members: &[(Puppet, &'static str)]) -> BTreeMap<&'static str, usize> {
    let mut pings = BTreeMap::new();
    for &(puppet, zone) in members {
        *pings.entry(zone).or_default() += lab.pings(puppet).len();
    }
    pings
}

#[test]
fn nine_of_ten_probes_stay_in_the_zone_and_none_forgets_a_member() {
    let members = two_zones(10, "b");
    let mut lab = lab(&members);
    lab.pass_with(SECOND * 30, &all(&members));
    lab.clear();
    lab.pass_with(SECOND * 400, &all(&members));
    // If a random turn goes to the successor, the next one is random, too.
    let pings = pings(&lab, &members);
    assert!(pings["a"] + pings["b"] == 400 && (40..=43).contains(&pings["b"]), "{pings:?}");
    assert!(members.iter().all(|(puppet, _)| lab.pings(*puppet).len() >= 3));
}

#[test]
fn one_of_ten_datagrams_of_gossip_goes_to_another_zone() {
    let members = two_zones(20, "b");
    let mut lab = lab(&members);
    lab.pass_with(SECOND * 60, &all(&members));
    let mut counts = BTreeMap::new();
    for change in 0..200_u32 {
        lab.clear();
        lab.set("load", &change.to_be_bytes());
        lab.pass_with(SECOND * 2, &all(&members));
        for (puppet, zone) in &members {
            let to_member = lab.datagrams().filter(|(to, ..)| **to == puppet.addr);
            let gossip =
                to_member.filter(|(.., messages)| matches!(messages.first(), Some(Message::Register(_))));
            *counts.entry(*zone).or_insert(0) += gossip.count();
        }
    }
    let share = counts["b"] * 100 / (counts["a"] + counts["b"]);
    assert!((7..=13).contains(&share), "{share} % of {counts:?}");
}

#[test]
fn bytes_to_other_zones_are_counted() {
    let mut members = two_zones(10, "b");
    members.extend([(Puppet::new("c", 2), "")]);
    let mut lab = lab(&members);
    lab.clear();
    let before = lab.node.stats().other_zone_bytes_sent;
    lab.pass_with(SECOND * 100, &all(&members));
    let elsewhere = members.iter().filter(|(_, zone)| *zone == "b");
    let bytes: usize = elsewhere
        .flat_map(|(puppet, _)| lab.datagrams().filter(|(to, ..)| **to == puppet.addr))
        .map(|(_, _, len, _)| len)
        .sum();
    assert!(bytes > 0);
    assert_eq!(lab.node.stats().other_zone_bytes_sent - before, bytes as u64);
}

#[test]
fn an_invalid_zone_counts_as_none() {
    for zone in ["", "two words", "line\nbreak", "z".repeat(65).leak()] {
        let members = two_zones(10, zone);
        let mut lab = lab(&members);
        assert_eq!(lab.node.member("m1").expect("it is known").zone(), None, "{zone}");
        lab.pass_with(SECOND * 30, &all(&members));
        lab.clear();
        lab.pass_with(SECOND * 400, &all(&members));
        let probed = pings(&lab, &members)[zone];
        // Half of the random probes. The others go to the successor, which is in the zone.
        assert!((95..=110).contains(&probed), "{probed} of 400 in {zone:?}");
    }
}

#[depth::large_test]
fn a_member_that_keeps_changing_its_zone_is_probed_as_usual() {
    let members = two_zones(10, "b");
    let mut lab = lab(&members);
    let restless = members[1].0;
    for stamp in 2..1_000 {
        let zone = format!("zone-{stamp}");
        lab.receive(restless, &[in_zone(restless, stamp, &zone)]);
        lab.pass_with(SECOND / 2, &all(&members));
    }
    assert_eq!(lab.known(restless).zone(), Some("zone-999"));
    assert!(lab.pings(restless).len() >= 10);
}

#[test]
fn members_are_probed_also_in_zones_beyond_the_limit() {
    let group = group(300);
    let members: Vec<_> = group.iter().map(|puppet| (*puppet, puppet.name.as_str())).collect();
    let mut lab = lab(&members);
    assert_eq!(lab.node.members().len(), 301);
    assert_eq!(lab.node.members().count(), 301);
    lab.clear();
    lab.pass_with(SECOND * 600, &all(&members));
    assert!(members.iter().all(|(puppet, _)| !lab.pings(*puppet).is_empty()));
}

/// The events about zones, as text.
fn zone_events(lab: &Lab) -> Vec<String> {
    let facts = lab.facts.iter();
    let of_zones =
        facts.filter(|fact| matches!(fact, Fact::ZoneUnreachable { .. } | Fact::ZoneReachable { .. }));
    of_zones.map(ToString::to_string).collect()
}

/// A node that has known twenty members in zone `a` and twenty in zone `b` for a minute, and these members.
fn settled() -> (Lab, Vec<Puppet>, Vec<Puppet>) {
    let members = two_zones(20, "b");
    let mut lab = lab(&members);
    lab.pass_with(SECOND * 60, &all(&members));
    lab.clear();
    let (near, far): (Vec<_>, Vec<_>) = members.into_iter().partition(|(_, zone)| *zone == "a");
    (lab, all(&near), all(&far))
}

#[test]
fn an_unreachable_zone_is_one_event_and_one_more_when_a_member_responds_again() {
    let (mut lab, near, far) = settled();
    lab.receive_suspicions(near[0], &far[..3]);
    lab.pass_with(MS * 800, &near);
    assert_eq!(zone_events(&lab), ["the zone b cannot be reached: many of its members are silent"]);
    lab.receive_suspicions(near[0], &far);
    lab.pass_with(SECOND * 120, &near);
    assert_eq!(zone_events(&lab).len(), 1);
    assert!(far.iter().all(|puppet| lab.state(*puppet) == Some(State::Dead)));
    lab.clear();
    lab.pass_with(SECOND * 120, &[near, far].concat());
    assert_eq!(zone_events(&lab), ["the zone b can be reached again"]);
}

#[test]
fn after_a_failed_probe_the_next_random_turns_go_to_the_same_zone() {
    let (mut lab, near, far) = settled();
    let suspects = |lab: &Lab| far.iter().filter(|puppet| lab.state(**puppet) != Some(State::Alive)).count();
    let wait_for = |lab: &mut Lab, count: usize| {
        for _ in 0..3_000 {
            if suspects(lab) < count {
                lab.pass_with(MS * 100, &near);
            }
        }
        assert_eq!(suspects(lab), count);
    };
    wait_for(&mut lab, 1);
    lab.clear();
    wait_for(&mut lab, 3);
    let probes_at_home: usize = near.iter().map(|puppet| lab.pings(*puppet).len()).sum();
    assert!(probes_at_home <= 3, "only the successor has turns in between, not {probes_at_home} members");
}

#[test]
fn a_zone_in_which_other_members_respond_is_not_unreachable() {
    let (mut lab, near, far) = settled();
    let running = [&near[..], &far[10..]].concat();
    for crashed in &far[..10] {
        lab.receive_suspicions(near[0], &[*crashed]);
        lab.pass_with(SECOND, &running);
    }
    lab.pass_with(SECOND * 60, &running);
    assert_eq!(zone_events(&lab), Vec::<String>::new());
    assert!(far[..10].iter().all(|puppet| lab.state(*puppet) == Some(State::Dead)));
}

#[test]
fn two_suspects_do_not_make_a_zone_unreachable_nor_do_those_in_the_nodes_own() {
    let (mut lab, near, far) = settled();
    lab.receive_suspicions(near[0], &far[..2]);
    lab.receive_suspicions(near[0], &near[1..10]);
    lab.clear();
    lab.pass_with(SECOND, &near);
    assert!(far[2..].iter().map(|puppet| lab.pings(*puppet).len()).sum::<usize>() <= 2);
    assert_eq!(zone_events(&lab), Vec::<String>::new());
}

#[test]
fn a_partitioned_node_reports_no_unreachable_zone() {
    let (mut lab, ..) = settled();
    lab.pass(SECOND * 600);
    assert!(count!(lab, Fact::Failed { .. }) > 0);
    assert_eq!(zone_events(&lab), Vec::<String>::new());
}

#[test]
fn a_pause_of_the_node_does_not_count_against_a_zone() {
    let (mut lab, near, far) = settled();
    lab.receive_suspicions(near[0], &far[..3]);
    lab.pass_with(MS * 250, &near);
    let asked: Vec<_> = far[3..].iter().filter(|it| !lab.pings(**it).is_empty()).collect();
    assert!(asked.len() >= 3);
    lab.pass_unpolled(1, SECOND * 10);
    lab.reply(*asked[0]);
    lab.pass_with(SECOND * 5, &[&near[..], &far].concat());
    assert_eq!(zone_events(&lab), Vec::<String>::new());
}
