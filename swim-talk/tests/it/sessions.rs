//! Between two running processes no message is lost, repeated or reordered, and no call fails while some path exists.

use std::time::Duration;

use sim::fault::{Firewall, Paths};
use sim::{Cluster, Kernel, Link, NodeId};
use swim_core::State;
use swim_talk::{Bytes, CallErrorKind, CallEvent, CallOptions, Dest};

use crate::app::{App, Apps as _, DATE, ECHO, NEWS, cluster, id, member, ms, run};
use crate::lifetime::{flush, leave};

/// Blocks the connections between two groups. Datagrams pass, so no member is suspected.
pub(crate) fn block(cluster: &mut Cluster<App>, some: &[NodeId], others: &[NodeId]) {
    cluster.network.add_rule(Firewall::datagrams_only(Paths::between(&[some.to_vec(), others.to_vec()])));
}

/// Some take two packets.
fn body(number: usize) -> Bytes {
    format!("{number:04}").repeat(if number % 40 == 22 { 20_000 } else { 1 }).into()
}

/// Lets `m1` and `m2` send messages and calls to each other for 8 s, and calls `accident` with the number of each step of 50 ms.
/// Checks that all has arrived once and in order, and returns the longest time of a call.
fn longest_call(size: usize, accident: impl Fn(&mut Cluster<App>, &[NodeId], usize)) -> Duration {
    let mut longest = Duration::ZERO;
    for seed in depth::cases(0..20) {
        let (mut cluster, nodes, runs) = cluster(seed, size);
        cluster.network.set_kernel(Kernel::Linux);
        cluster.network.set_links(Link { latency: ms(8)..=ms(12), loss: 0.0 });
        let mut calls = Vec::new();
        for step in 0..160 {
            for (from, to) in [(1, 2), (2, 1)] {
                assert_eq!(cluster.tell(nodes[from], Dest::One(id(to)), NEWS, body(step)), Ok(1));
                let call = cluster.ask(nodes[from], Dest::One(id(to)), ECHO, body(step), CallOptions::new());
                calls.push((nodes[from], cluster.now(), call));
            }
            run(&mut cluster, ms(seed % 25));
            accident(&mut cluster, &nodes, step);
            run(&mut cluster, ms(50 - seed % 25));
        }
        for (from, to) in [(1, 2), (2, 1)] {
            assert_eq!(flush(&mut cluster, nodes[from], ms(5_000)).1, Ok(()), "seed {seed}");
            let reader = cluster.app(nodes[to]);
            let is_complete = reader.bodies().into_iter().eq((0..160).map(body));
            assert!(is_complete && reader.delivered.len() == 160, "seed {seed}: {}", reader.delivered.len());
        }
        run(&mut cluster, ms(5_000));
        for (node, start, call) in calls {
            let replies = &cluster.app(node).replies[&call];
            let [(end, CallEvent::Answer { .. })] = replies[..] else { panic!("seed {seed}: {replies:?}") };
            longest = longest.max(end.since(start));
        }
        assert!(runs.borrow().values().all(|&runs| runs == 1), "seed {seed}");
    }
    longest
}

/// Returns the member that has relayed the most tunnels.
fn busiest_relay(cluster: &Cluster<App>) -> NodeId {
    let relays = cluster.machines().iter().map(|(node, app)| (app.talk.stats().tunnels_relayed, node));
    relays.max().filter(|&(tunnels, _)| tunnels > 0).expect("a relay").1
}

#[test]
fn resets_delay_a_call_by_a_handshake() {
    let longest = longest_call(3, |cluster, nodes, step| {
        if step % 13 == 5 {
            cluster.reset_streams(nodes[1]);
        }
    });
    assert!(longest < ms(500), "{longest:?}");
}

#[test]
fn a_firewall_that_forgets_its_connections_delays_a_call_by_less_than_two_seconds() {
    let longest = longest_call(3, |cluster, nodes, step| {
        if step == 20 {
            cluster.black_hole(nodes[1]);
        }
    });
    assert!(longest < ms(2_000), "{longest:?}");
}

#[test]
fn blocking_the_connections_of_a_running_pair_delays_a_call_by_less_than_three_seconds() {
    let longest = longest_call(4, |cluster, nodes, step| {
        if step == 20 {
            block(cluster, &nodes[1..2], &nodes[2..3]);
        }
    });
    assert!(longest < ms(3_000), "{longest:?}");
}

#[test]
fn the_only_one_of_six_relays_that_reaches_the_receiver_is_found() {
    let longest = longest_call(8, |cluster, nodes, step| {
        if step == 20 {
            block(cluster, &nodes[2..3], &[&nodes[..2], &nodes[3..7]].concat());
        }
    });
    assert!(longest < ms(3_000), "{longest:?}");
}

#[test]
fn a_relay_that_crashes_is_replaced() {
    longest_call(5, |cluster, nodes, step| match step {
        0 => block(cluster, &nodes[1..2], &nodes[2..3]),
        100 => drop(cluster.crash(busiest_relay(cluster))),
        _ => {}
    });
}

#[test]
fn a_blackout_that_causes_no_verdict_fails_no_call() {
    longest_call(3, |cluster, nodes, step| match step {
        20 => cluster.network.isolate(nodes[1]),
        60 => cluster.network.rejoin(nodes[1]),
        _ => {}
    });
}

#[test]
fn a_leave_through_a_tunnel_succeeds_only_if_its_messages_have_arrived() {
    for seed in depth::cases(0..20) {
        let (mut cluster, nodes, _) = cluster(seed, 3);
        cluster.network.set_kernel(Kernel::Linux);
        block(&mut cluster, &nodes[1..2], &nodes[2..]);
        cluster.tell(nodes[1], Dest::One(id(2)), NEWS, "first".into()).unwrap();
        run(&mut cluster, ms(2_000));
        assert_eq!(cluster.app(nodes[2]).bodies(), ["first"], "seed {seed}");
        // The last hop.
        block(&mut cluster, &nodes[..1], &nodes[2..]);
        cluster.tell(nodes[1], Dest::One(id(2)), NEWS, "second".into()).unwrap();
        let error = leave(&mut cluster, nodes[1], None).1.expect("the leave fails");
        assert_eq!((error.count(), error.members[0].member), (1, id(2)), "seed {seed}");
    }
}

#[test]
fn a_tunnel_carries_more_than_its_relay_buffers_to_a_slow_receiver() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    block(&mut cluster, &nodes[1..2], &nodes[2..]);
    cluster.network.set_link(nodes[0], nodes[2], Link { latency: ms(100)..=ms(100), loss: 0.0 });
    cluster.tell(nodes[1], Dest::One(id(2)), NEWS, vec![7; 6 << 20].into()).unwrap();
    assert_eq!(flush(&mut cluster, nodes[1], ms(60_000)).1, Ok(()));
    assert_eq!(cluster.app(nodes[2]).bodies().iter().map(Bytes::len).collect::<Vec<_>>(), [6 << 20]);
    assert_eq!(cluster.app(nodes[1]).talk.stats().links_broken, 0);
}

#[test]
fn a_tunnel_ends_within_seconds_after_a_direct_path_is_back() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    block(&mut cluster, &nodes[1..2], &nodes[2..]);
    let streams_at_rest = cluster.streams(nodes[0]);
    for second in 0..13 {
        cluster.tell(nodes[1], Dest::One(id(2)), NEWS, body(second)).unwrap();
        run(&mut cluster, ms(1_000));
        if second == 5 {
            assert!(cluster.streams(nodes[0]) >= streams_at_rest + 2);
            cluster.network.clear_rules();
        }
    }
    assert!(cluster.streams(nodes[0]) <= streams_at_rest);
    assert!(cluster.app(nodes[2]).bodies().into_iter().eq((0..13).map(body)));
}

#[test]
fn messages_that_were_queued_before_a_false_verdict_arrive_after_it() {
    for seed in depth::cases(0..10) {
        let (mut cluster, nodes, _) = cluster(seed, 4);
        cluster.network.set_kernel(Kernel::Linux);
        for number in 0..40 {
            if number == 10 {
                run(&mut cluster, ms(500));
                cluster.network.isolate(nodes[2]);
            }
            cluster.tell(nodes[1], Dest::One(id(2)), NEWS, body(number)).unwrap();
        }
        run(&mut cluster, ms(20_000));
        let state = cluster.app(nodes[1]).talk.node().member_by_id(id(2)).map(|member| member.state());
        assert_eq!(state, Some(State::Dead), "seed {seed}");
        cluster.network.rejoin(nodes[2]);
        run(&mut cluster, ms(8_000));
        assert_eq!(flush(&mut cluster, nodes[1], ms(5_000)).1, Ok(()), "seed {seed}");
        let reader = cluster.app(nodes[2]);
        assert!(
            reader.bodies().into_iter().eq((0..40).map(body)) && reader.delivered.len() == 40,
            "seed {seed}"
        );
    }
}

#[test]
fn a_request_that_has_expired_on_a_dead_link_does_not_start_on_the_next_one() {
    let (mut cluster, nodes, runs) = cluster(1, 3);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.ask(nodes[1], Dest::One(id(2)), ECHO, "first", CallOptions::new());
    run(&mut cluster, ms(1_000));
    cluster.black_hole(nodes[1]);
    let options = CallOptions::new().timeout(ms(500)).run_to_end();
    let call = cluster.ask(nodes[1], Dest::One(id(2)), ECHO, "late", options);
    run(&mut cluster, ms(5_000));
    let reply = cluster.app(nodes[1]).reply(call);
    assert!(
        matches!(reply, Some(CallEvent::Error(_, error)) if error.kind() == CallErrorKind::TimedOut),
        "{reply:?}"
    );
    assert_eq!((cluster.app(nodes[1]).talk.stats().links_replaced, runs.borrow().len()), (1, 1));
}

#[test]
fn the_incomplete_message_of_a_sender_that_has_restarted_is_freed_although_it_sends_no_other() {
    let (mut cluster, nodes, runs) = cluster(1, 3);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_stream_bandwidth(Some(1_000_000));
    cluster.tell(nodes[1], Dest::One(id(2)), NEWS, vec![0; 16 << 20].into()).unwrap();
    run(&mut cluster, ms(500));
    cluster.crash(nodes[1]);
    cluster.restart(nodes[1], |seed, now| member(1, 2, true, &runs, seed, now));
    run(&mut cluster, ms(3_000));
    assert_eq!(cluster.app(nodes[2]).talk.stats().messages_cut, 1);
}

#[test]
fn tunnels_that_both_members_have_dialled_end_when_a_direct_path_is_back() {
    for seed in depth::cases(0..10) {
        let (mut cluster, nodes, _) = cluster(seed, 3);
        cluster.network.set_links(Link { latency: ms(10)..=ms(10), loss: 0.0 });
        block(&mut cluster, &nodes[1..2], &nodes[2..]);
        let streams_at_rest = cluster.streams(nodes[0]);
        for second in 0..13 {
            for (from, to) in [(1, 2), (2, 1)] {
                cluster.tell(nodes[from], Dest::One(id(to)), NEWS, body(second)).unwrap();
            }
            run(&mut cluster, ms(1_000));
            if second == 5 {
                cluster.network.clear_rules();
            }
        }
        assert!(cluster.app(nodes[0]).talk.stats().tunnels_relayed >= 2, "seed {seed}");
        assert!(cluster.streams(nodes[0]) <= streams_at_rest, "seed {seed}");
    }
}

#[test]
fn a_first_call_takes_three_round_trips() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_links(Link { latency: ms(50)..=ms(50), loss: 0.0 });
    for round_trips in [3, 1] {
        let start = cluster.now();
        let call = cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "call", CallOptions::new());
        run(&mut cluster, ms(1_000));
        let (at, reply) = &cluster.app(nodes[0]).replies[&call][0];
        assert!(matches!(reply, CallEvent::Answer { .. }), "{reply:?}");
        assert_eq!(at.since(start).as_millis() / 100, round_trips);
    }
}

#[test]
fn a_first_call_runs_once_whenever_its_connection_breaks_or_its_callee_restarts() {
    for (restarts, after) in (0..16).flat_map(|step| [(false, 20 * step), (true, 20 * step)]) {
        let (mut cluster, nodes, runs) = cluster(1, 3);
        cluster.network.set_kernel(Kernel::Linux);
        cluster.network.set_links(Link { latency: ms(50)..=ms(50), loss: 0.0 });
        let call = cluster.ask(nodes[0], Dest::One(id(2)), ECHO, "call", CallOptions::new());
        run(&mut cluster, ms(after));
        if restarts {
            let epoch = cluster.app(nodes[2]).talk.node().local().epoch().get();
            let date =
                u64::try_from((DATE + cluster.now().since(swim_core::Instant::ZERO)).as_millis()).unwrap();
            // In the same epoch, as without a clock.
            cluster
                .restart(nodes[2], |seed, now| member(2, epoch.wrapping_sub(date), true, &runs, seed, now));
        } else {
            cluster.reset_streams(nodes[0]);
        }
        run(&mut cluster, ms(10_000));
        let (reply, count) = (cluster.app(nodes[0]).reply(call), runs.borrow().values().sum::<u32>());
        let is_answered = matches!(reply, Some(CallEvent::Answer { .. }));
        assert!(count <= 1 && (restarts || is_answered), "after {after} ms: {count} runs, {reply:?}");
    }
}
