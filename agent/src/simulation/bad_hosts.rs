//! Only the host with the bad network is blamed: for suspicions, and for packet loss if hosts have several members.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use sim::{Cluster, Link};
use swim_core::{Addr, Node};

use super::{Hosts, addr, name};
use crate::trouble::TroubleKind;

/// Runs twelve hosts for ten minutes, and calls `fault` before each second. Only `n11` may report that it is unreachable.
fn expect_that_others_stay_ready(fault: impl Fn(&mut Hosts, u64)) {
    for seed in depth::seeds([1, 4, 20, 200]) {
        let mut hosts = Hosts::new(seed, 12);
        for second in 0..600 {
            // Otherwise the probes fall into step with the fault, and avoid it.
            if second % 9 == 0 {
                hosts.cluster.run_for(Duration::from_millis(second * 37 % 1_000));
            }
            fault(&mut hosts, second);
            hosts.run(1, |host, trouble| {
                let is_false = trouble.kind == TroubleKind::Unreachable && trouble.member != "n11";
                assert!(!is_false, "seed {seed}: n{host} reports {trouble:?} after {second} s");
            });
        }
        let refutations: u64 =
            (0..11).filter_map(|host| hosts.node(host)).map(|node| node.stats().refutations).sum();
        assert!(refutations >= 10, "seed {seed}: the fault has caused only {refutations} false suspicions");
    }
}

#[depth::large_test]
fn healthy_nodes_stay_ready_beside_a_host_that_receives_nothing_for_3_s_of_every_9() {
    expect_that_others_stay_ready(|hosts, second| match second % 9 {
        0 => hosts.cluster.network.partition_oneway(&hosts.ids[..11], &hosts.ids[11..]),
        3 => hosts.cluster.network.repair(),
        _ => {}
    });
}

#[depth::large_test]
fn healthy_nodes_stay_ready_beside_a_host_that_sends_nothing_for_3_s_of_every_9() {
    expect_that_others_stay_ready(|hosts, second| match second % 9 {
        0 => hosts.cluster.network.partition_oneway(&hosts.ids[11..], &hosts.ids[..11]),
        3 => hosts.cluster.network.repair(),
        _ => {}
    });
}

#[depth::large_test]
fn healthy_nodes_stay_ready_beside_a_node_that_is_starved_of_processor() {
    expect_that_others_stay_ready(|hosts, second| {
        let (others, starved) = hosts.ids.split_at(11);
        hosts.cluster.resume(starved[0]);
        hosts.cluster.network.repair();
        // Half of the time it runs for less than a round trip each second, and its socket overflows meanwhile.
        if second % 20 < 10 {
            hosts.cluster.run_for(Duration::from_micros(50));
            hosts.cluster.pause(starved[0]);
            hosts.cluster.network.partition_oneway(others, starved);
        }
    });
}

#[depth::large_test]
fn healthy_nodes_stay_ready_beside_a_link_with_2_s_of_queue() {
    expect_that_others_stay_ready(|hosts, second| {
        // The queue fills and drains, so the node's health score does not settle.
        let delay = Duration::from_secs(2);
        let link =
            if second % 20 < 10 { Link { latency: delay..=delay, loss: 0.0 } } else { Link::default() };
        for other in 0..11 {
            hosts.cluster.network.set_link(hosts.ids[other], hosts.ids[11], link.clone());
        }
    });
}

/// Hides the advertised addresses of the last `inside` hosts from the others, at their start or after a minute. Returns the
/// seconds until each of them has reported that it is unreachable.
fn seconds_until_unreachable(seed: u64, outside: usize, inside: usize, is_from_start: bool) -> u64 {
    let (mut hosts, hidden) = (Hosts::without_nodes(seed, outside + inside), outside..outside + inside);
    let hide = |hosts: &mut Hosts| {
        for host in hidden.clone() {
            hosts.cluster.network.hide(addr(1, host), &hosts.ids[..outside]);
        }
    };
    for host in 0..outside {
        hosts.start(host, &name(host), addr(0, host));
    }
    for host in hidden.clone() {
        hosts.cluster.add_addr(hosts.ids[host], addr(1, host));
        hosts.start(host, &name(host), addr(1, host));
    }
    if !is_from_start {
        hosts.run(60, |_, _| {});
    }
    hide(&mut hosts);
    let mut unaware: Vec<_> = hidden.clone().collect();
    let mut seconds = 0;
    while !unaware.is_empty() && seconds < 300 {
        hosts.run(1, |host, trouble| {
            if trouble.kind == TroubleKind::Unreachable {
                assert!(hidden.contains(&host), "seed {seed}: n{host} reports {trouble:?}");
                unaware.retain(|other| *other != host);
            }
        });
        seconds += 1;
    }
    seconds
}

fn median(mut seconds: Vec<u64>) -> u64 {
    seconds.sort_unstable();
    seconds[seconds.len() / 2]
}

#[depth::large_test]
fn a_wrong_address_and_a_one_way_firewall_are_found() {
    // The limits are a third above the medians of a rule that counts any three suspicions.
    for (outside, inside, is_from_start, limit) in [
        (1, 1, true, 12),
        (2, 1, true, 11),
        (11, 1, true, 12),
        (1, 3, true, 299),
        (5, 2, true, 29),
        (1, 1, false, 33),
        (2, 1, false, 17),
        (11, 1, false, 27),
        (2, 2, false, 89),
        (5, 2, false, 37),
    ] {
        let seeds = depth::seeds([9, 21, 41]);
        let seconds: Vec<_> =
            seeds.map(|seed| seconds_until_unreachable(seed, outside, inside, is_from_start)).collect();
        let story = format!("{inside} hidden from {outside}, from the start: {is_from_start}: {seconds:?} s");
        println!("{story}");
        assert!(median(seconds) <= limit, "{story}");
    }
}

#[depth::large_test]
fn a_single_host_whose_probes_no_longer_arrive_is_apart_and_the_others_stay_ready() {
    for (seed, count) in depth::seeds([2, 8, 40]).zip([3, 12].into_iter().cycle()) {
        let mut hosts = Hosts::without_nodes(seed, count);
        hosts.start(0, "n0", addr(0, 0));
        for host in 1..count {
            hosts.cluster.add_addr(hosts.ids[host], addr(1, host));
            hosts.start(host, &name(host), addr(1, host));
        }
        hosts.run(60, |_, _| {});
        for host in 1..count {
            hosts.cluster.network.hide(addr(1, host), &hosts.ids[..1]);
        }
        let mut is_named = false;
        hosts.run(300, |host, trouble| {
            assert_ne!(trouble.kind, TroubleKind::Unreachable, "seed {seed}: n{host}");
            is_named |= trouble.kind == TroubleKind::Apart && trouble.member == "n0";
        });
        assert!(is_named, "seed {seed}");
    }
}

/// Starts a member at each of these addresses, and lets them run until they remember two minutes without loss.
fn members_at(seed: u64, ips: &[[u8; 4]]) -> Hosts {
    let addrs: Vec<Addr> =
        ips.iter().zip(7946..).map(|(&ip, port)| SocketAddr::from((ip, port)).into()).collect();
    let mut cluster = Cluster::new(seed);
    let ids = addrs.iter().map(|addr| cluster.reserve(addr.clone())).collect();
    let mut hosts = Hosts { cluster, ids, evidence: BTreeMap::new(), handled: 0, troubles: BTreeMap::new() };
    for (member, addr) in addrs.iter().enumerate() {
        hosts.start(member, &name(member), addr.clone());
        hosts.cluster.with(hosts.ids[member], |node, now| node.join(now, &addrs[..1]));
    }
    hosts.run(120, |_, _| {});
    hosts
}

fn on_hosts(seed: u64, hosts: &[u8]) -> Hosts {
    members_at(seed, &hosts.iter().map(|&host| [10, 1, 0, host]).collect::<Vec<_>>())
}

/// Lets these members lose 40 % of what they send to the others.
fn lose(hosts: &mut Hosts, lossy: Range<usize>) {
    for from in lossy.clone() {
        for to in (0..hosts.ids.len()).filter(|to| !lossy.contains(to)) {
            hosts.cluster.network.set_link(
                hosts.ids[from],
                hosts.ids[to],
                Link { loss: 0.4, ..Link::default() },
            );
        }
    }
}

/// Runs for five minutes, in which exactly these members must be named.
fn expect_named(hosts: &mut Hosts, lossy: Range<usize>, story: &str) {
    let names: Vec<_> = lossy.map(name).collect();
    hosts.run(300, |host, trouble| {
        let is_false = trouble.kind.is_advisory() && !names.contains(&trouble.member);
        assert!(!is_false, "{story}: n{host} reports {trouble:?}");
    });
    let expected: Vec<_> = names.iter().map(|name| format!("lossy {name}")).collect();
    assert_eq!(hosts.advisories(hosts.ids.len() - 1), expected, "{story}");
}

#[depth::large_test]
fn a_lossy_host_with_two_members_is_named_after_a_median_of_75_s() {
    let mut times = Vec::new();
    for seed in depth::seeds([9, 15, 61]) {
        let mut hosts = on_hosts(seed, &[1, 1, 2, 2, 3, 3]);
        lose(&mut hosts, 0..2);
        let mut seconds = 0;
        while hosts.node(5).is_some_and(|node| node.lossy_members().next().is_none()) {
            assert!(seconds < 300, "seed {seed}: nobody is named");
            hosts.run(1, |_, _| {});
            seconds += 1;
        }
        times.push(seconds);
    }
    println!("named after {times:?} s");
    assert!(median(times) <= 75);
}

#[depth::large_test]
fn all_members_of_a_lossy_host_are_named_even_if_they_are_most_of_the_cluster() {
    for seed in depth::seeds([1, 4, 20]) {
        let mut hosts = on_hosts(seed, &[1, 1, 1, 2, 3]);
        lose(&mut hosts, 0..3);
        expect_named(&mut hosts, 0..3, &format!("seed {seed}"));
    }
}

#[depth::large_test]
fn of_two_hosts_neither_is_named_however_many_members_they_have() {
    for seed in depth::seeds([1, 4, 20]) {
        let mut hosts = on_hosts(seed, &[1, 1, 1, 2]);
        lose(&mut hosts, 0..3);
        expect_named(&mut hosts, 0..0, &format!("seed {seed}"));
        assert!((0..4).all(|member| hosts.node(member).and_then(Node::packet_loss).is_some()), "seed {seed}");
    }
}

#[depth::large_test]
fn a_lossy_member_is_named_on_loopback_behind_one_address_and_beside_a_healthy_one() {
    let shared = [[10, 1, 0, 1], [10, 1, 0, 1], [10, 1, 0, 2], [10, 1, 0, 3]];
    for seed in depth::seeds([1, 4, 20]) {
        for ips in [[[127, 0, 0, 1]; 4], [[10, 1, 0, 1]; 4], shared] {
            let mut hosts = members_at(seed, &ips);
            lose(&mut hosts, 0..1);
            expect_named(&mut hosts, 0..1, &format!("seed {seed}, {ips:?}"));
        }
    }
}
