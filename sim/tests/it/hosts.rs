//! Hosts that are paused or slow, change their address, or have a wrong clock.

use std::time::Duration;

use sim::{Arrival, Cluster, Flush, Link, NodeId};
use swim_core::{Addr, Instant, Machine as _};

use crate::toy::{Received, Toy, addr, arrivals, idle, ms, texts, toys};

#[test]
fn a_paused_node_receives_its_backlog_when_it_resumes() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.pause(b);
    for number in 0..5 {
        cluster.with(a, |toy, _| toy.send(addr(1), &number.to_string()));
        cluster.run_for(ms(100));
    }
    assert!(texts(&cluster, b).is_empty());
    cluster.resume(b);
    cluster.run_for(ms(1));
    assert_eq!(texts(&cluster, b), ["0", "1", "2", "3", "4"]);
    assert_eq!(cluster.events().last().expect("it heard").at, Instant::ZERO + ms(500));
}

#[test]
fn a_paused_node_misses_its_deadlines_and_is_woken_when_it_resumes() {
    let (mut cluster, [node]) = toys(1, |seed, now| Toy::busy(seed, now, 1));
    cluster.run_for(ms(100));
    cluster.pause(node);
    let before = cluster.calls();
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.calls(), before);
    cluster.resume(node);
    cluster.run_for(ms(10));
    assert!(cluster.calls() > before);
}

#[test]
fn a_crash_during_a_pause_drops_the_backlog() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.pause(b);
    cluster.with(a, |toy, _| toy.send(addr(1), "lost"));
    cluster.run_for(ms(10));
    cluster.restart(b, Toy::idle);
    cluster.with(a, |toy, _| toy.send(addr(1), "heard"));
    cluster.run_for(ms(10));
    assert_eq!(texts(&cluster, b), ["heard"]);
}

#[test]
fn a_stream_to_a_paused_or_busy_node_that_crashes_is_refused() {
    let hinder: [fn(&mut Cluster<Toy>, NodeId); 3] = [
        |cluster, node| cluster.pause(node),
        |cluster, node| {
            cluster.set_service_time(node, ms(5_000));
            cluster.nudge(node);
        },
        |_, _| (),
    ];
    for (case, hinder) in hinder.into_iter().enumerate() {
        let (mut cluster, [a, b]) = idle(1);
        hinder(&mut cluster, b);
        cluster.with(a, |toy, _| toy.connect(addr(1)));
        cluster.run_for(if case < 2 { ms(100) } else { Duration::ZERO });
        cluster.crash(b);
        cluster.run_for(ms(10));
        assert_eq!(arrivals(&cluster, a), [Arrival::Failed], "case {case}");
    }
}

#[test]
fn datagrams_in_flight_do_not_follow_a_node_to_its_new_address() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_links(Link { latency: ms(5)..=ms(5), loss: 0.0 });
    cluster.with(a, |toy, _| {
        toy.send(addr(1), "to the old address");
        toy.connect(addr(1));
    });
    cluster.restart_at(b, addr(9), Toy::idle);
    let c = cluster.add(addr(1), Toy::idle);
    cluster.run_for(ms(20));
    assert_eq!((texts(&cluster, b).len(), texts(&cluster, c)), (0, vec!["to the old address"]));
    assert_eq!((arrivals(&cluster, a), arrivals(&cluster, b)), (vec![Arrival::Failed], vec![]));
}

#[test]
fn held_datagrams_keep_their_source_and_destination() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.hold(&[a], &[b]);
    cluster.network.hold(&[b], &[a]);
    cluster.with(a, |toy, _| toy.send(addr(1), "to the old address"));
    cluster.with(b, |toy, _| toy.send(addr(0), "from the old address"));
    cluster.restart_at(b, addr(9), Toy::idle);
    cluster.release();
    cluster.run_for(ms(10));
    assert_eq!((texts(&cluster, a), texts(&cluster, b).len()), (vec!["from the old address"], 0));
    let Received::Datagram { from, .. } = &cluster.events()[0].event else { panic!("no datagram") };
    assert_eq!((from, cluster.network.traffic().unheard), (&addr(1), 1));
}

#[test]
fn a_slow_node_handles_one_input_after_the_other() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_links(Link { latency: ms(1)..=ms(1), loss: 0.0 });
    cluster.set_service_time(b, ms(100));
    for _ in 0..4 {
        cluster.with(a, |toy, _| toy.send(addr(1), "x"));
    }
    cluster.run_for(Duration::from_secs(1));
    let received: Vec<_> = cluster.events().iter().map(|seen| seen.at.since(Instant::ZERO)).collect();
    assert_eq!(received, [ms(1), ms(101), ms(201), ms(301)]);
}

#[test]
fn a_late_node_is_woken_within_its_configured_lateness() {
    let (mut cluster, [node]) = toys(1, |seed, now| Toy::busy(seed, now, 1));
    cluster.set_lateness(node, ms(500)..=ms(500));
    cluster.run_for(Duration::from_secs(10)); // about two thousand calls without the lateness
    assert!(cluster.calls() < 100, "{} calls in ten seconds", cluster.calls());
}

#[test]
fn a_batching_driver_sends_only_after_a_wake_up() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_links(Link { latency: ms(1)..=ms(1), loss: 0.0 });
    cluster.set_lateness(a, ms(50)..=ms(50));
    cluster.set_flush(a, Flush::WhenWoken { at_most: None });
    for text in ["one", "two"] {
        cluster.with(a, |toy, _| toy.send(addr(1), text));
        cluster.run_for(ms(20));
    }
    assert!(texts(&cluster, b).is_empty());
    cluster.run_for(ms(20));
    let received: Vec<_> = cluster.events().iter().map(|seen| seen.at.since(Instant::ZERO)).collect();
    assert_eq!((texts(&cluster, b), received), (vec!["one", "two"], vec![ms(51), ms(51)]));
    cluster.set_flush(a, Flush::AtOnce);
    cluster.with(a, |toy, _| toy.send(addr(1), "three"));
    cluster.run_for(ms(2));
    assert_eq!(texts(&cluster, b).len(), 3);
}

#[test]
fn a_batching_driver_sends_at_most_its_limit_at_a_time() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_links(Link { latency: ms(1)..=ms(1), loss: 0.0 });
    cluster.set_lateness(a, ms(10)..=ms(10));
    cluster.set_flush(a, Flush::WhenWoken { at_most: Some(2) });
    for text in ["one", "two", "three", "four", "five"] {
        cluster.with(a, |toy, _| toy.send(addr(1), text));
    }
    cluster.run_for(ms(1_000));
    let received: Vec<_> = cluster.events().iter().map(|seen| seen.at.since(Instant::ZERO)).collect();
    assert_eq!(texts(&cluster, b), ["one", "two", "three", "four", "five"]);
    assert_eq!(received, [ms(11), ms(11), ms(21), ms(21), ms(31)]);
}

#[test]
fn a_nudge_wakes_a_machine_before_its_deadline() {
    let (mut cluster, [a]) = idle(1);
    let before = cluster.calls();
    cluster.nudge(a);
    assert_eq!(cluster.calls(), before + 1);
}

#[test]
fn a_fast_clock_advances_deadlines_and_a_slow_one_delays_them() {
    let calls = |rate| {
        let (mut cluster, [node]) = toys(1, |seed, now| Toy::busy(seed, now, 1));
        cluster.set_clock_rate(node, rate);
        cluster.run_for(Duration::from_secs(10));
        cluster.calls() as f64
    };
    let (slow, right, fast) = (calls(500), calls(1_000), calls(2_000));
    assert!((0.4..0.6).contains(&(slow / right)), "{slow} and {right}");
    assert!((1.8..2.2).contains(&(fast / right)), "{fast} and {right}");
}

#[test]
fn a_stopped_clock_has_no_deadlines() {
    let (mut cluster, [node]) = toys(1, |seed, now| Toy::busy(seed, now, 1));
    cluster.run_for(ms(50));
    cluster.set_clock_rate(node, 0);
    cluster.run_for(ms(50));
    let before = cluster.calls();
    cluster.run_for(Duration::from_secs(10));
    assert!(cluster.calls() <= before + 1);
    cluster.set_clock_rate(node, 1_000);
    cluster.run_for(Duration::from_secs(1));
    assert!(cluster.calls() > before + 10);
}

#[test]
fn a_clock_can_be_set_back_and_forward() {
    let (mut cluster, [a]) = idle(1);
    cluster.run_for(Duration::from_secs(100));
    cluster.set_clock(a, Instant::ZERO + ms(7));
    cluster.run_for(ms(3));
    assert_eq!(cluster.clock(a), Instant::ZERO + ms(10));
    let seen = cluster.with(a, |_, now| now);
    assert_eq!(seen, Some(Instant::ZERO + ms(10)));
    cluster.set_clock(a, Instant::ZERO + Duration::from_secs(5_000));
    cluster.run_for(ms(1));
    assert!(cluster.machines().get(a).is_some_and(|toy| toy.poll_timeout().is_some()));
}

#[test]
fn a_restarted_node_is_reachable_only_at_its_new_address() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.restart_at(b, addr(9), Toy::idle);
    for place in [1, 9] {
        cluster.with(a, |toy, _| toy.send(addr(place), &place.to_string()));
    }
    cluster.run_for(ms(10));
    assert_eq!(texts(&cluster, b), ["9"]);
}

#[test]
fn a_bounced_node_is_down_for_a_while() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.bounce(b, ms(100), Toy::idle);
    for _ in 0..3 {
        cluster.with(a, |toy, _| toy.send(addr(1), "x"));
        cluster.run_for(ms(70));
    }
    assert_eq!(texts(&cluster, b).len(), 1);
}

/// Returns the source address of each datagram that a node received.
fn senders(cluster: &Cluster<Toy>, node: NodeId) -> Vec<&Addr> {
    let of_node = cluster.events().iter().filter(|seen| seen.node == node);
    let from = of_node.filter_map(|seen| match &seen.event {
        Received::Datagram { from, .. } => Some(from),
        Received::Stream(..) => None,
    });
    from.collect()
}

fn send(cluster: &mut Cluster<Toy>, from: NodeId, to: &Addr) {
    cluster.with(from, |toy, _| toy.send(to.clone(), "x"));
    cluster.run_for(ms(10));
}

#[test]
fn a_host_with_two_addresses_is_reachable_at_both_and_sends_from_the_closer_one() {
    let (mut cluster, [a, b]) = idle(1);
    let far: Addr = std::net::SocketAddr::from(([172, 16, 0, 1], 7)).into();
    cluster.add_addr(b, far.clone());
    send(&mut cluster, a, &addr(1));
    send(&mut cluster, a, &far);
    send(&mut cluster, b, &addr(0));
    assert_eq!((texts(&cluster, b).len(), senders(&cluster, a)), (2, vec![&addr(1)]));
    cluster.with(a, |toy, _| toy.connect(far.clone()));
    cluster.run_for(ms(10));
    assert_eq!(arrivals(&cluster, a), [Arrival::Connected]);
}

#[test]
fn a_change_of_address_breaks_streams_and_the_old_address() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.with(a, |toy, _| toy.connect(addr(1)));
    cluster.run_for(ms(10));
    cluster.change_addr(b, addr(9));
    send(&mut cluster, a, &addr(1));
    send(&mut cluster, a, &addr(9));
    assert_eq!(texts(&cluster, b).len(), 1);
    assert_eq!(arrivals(&cluster, a).last(), Some(&Arrival::Failed));
    assert_eq!(arrivals(&cluster, b).last(), Some(&Arrival::Failed));
}

#[test]
fn a_hidden_address_is_unreachable_for_some_nodes_until_a_repair() {
    let (mut cluster, [a, b]) = idle(1);
    let c = cluster.add(addr(2), Toy::idle);
    cluster.network.hide(addr(1), &[a]);
    send(&mut cluster, a, &addr(1));
    send(&mut cluster, c, &addr(1));
    assert_eq!(texts(&cluster, b).len(), 1);
    cluster.network.repair();
    send(&mut cluster, a, &addr(1));
    assert_eq!(texts(&cluster, b).len(), 2);
}

#[test]
fn a_loopback_address_leads_each_sender_to_itself() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.loop_back(addr(9));
    for node in [a, b] {
        send(&mut cluster, node, &addr(9));
        assert_eq!(senders(&cluster, node), [&addr(9)]);
    }
    cluster.with(a, |toy, _| toy.connect(addr(9)));
    cluster.run_for(ms(10));
    let [Arrival::Connected, Arrival::Accepted { .. }] = &arrivals(&cluster, a)[..] else {
        panic!("{:?}", arrivals(&cluster, a))
    };
}
