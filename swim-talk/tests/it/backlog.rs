//! Calls to members that do not accept them yet.

use std::time::Duration;

use sim::{Cluster, NodeId};
use swim_talk::{Bytes, CallErrorKind, CallEvent, CallId, CallOptions, Dest, SubscribeOptions};

use crate::app::{App, Apps as _, ECHO, cluster, id, member, ms, run};

fn count_answered(cluster: &Cluster<App>, caller: NodeId, calls: &[CallId]) -> usize {
    let app = cluster.app(caller);
    calls
        .iter()
        .filter(|&&call| matches!(app.reply(call), Some(CallEvent::Answer { last: true, .. })))
        .count()
}

#[depth::large_test]
fn ten_thousand_calls_at_once_are_answered_and_others_are_not_delayed() {
    let (mut cluster, nodes, _) = cluster(300, 4);
    cluster.with(nodes[1], |app, _| app.handling = ms(1));
    let ask = CallOptions::new().timeout(Duration::from_secs(60));
    for to in [Dest::One(id(1)), Dest::Any] {
        let calls: Vec<CallId> =
            (0..10_000).map(|call| cluster.ask(nodes[0], to, ECHO, format!("{call}"), ask)).collect();
        run(&mut cluster, ms(100));
        let other = cluster.ask(nodes[2], Dest::One(id(1)), ECHO, "other", ask);
        run(&mut cluster, ms(3_000));
        assert_eq!(count_answered(&cluster, nodes[2], &[other]), 1);
        run(&mut cluster, ms(12_000));
        let faults: Vec<_> = calls.iter().filter_map(|&call| cluster.app(nodes[0]).reply(call)).collect();
        let fault = faults.iter().find(|reply| !matches!(reply, CallEvent::Answer { .. }));
        assert_eq!(count_answered(&cluster, nodes[0], &calls), calls.len(), "{to:?}: {fault:?}");
    }
}

#[test]
fn a_member_has_at_most_1024_calls_at_one_service_and_further_ones_end_as_busy() {
    let (mut cluster, nodes, _) = cluster(308, 2);
    cluster.with(nodes[1], |app, now| {
        app.talk.close(now, app.inboxes.remove(0));
        app.open(now, &[ECHO], SubscribeOptions::new().max_active(2_000));
        app.handling = ms(20_000);
    });
    run(&mut cluster, ms(2_000));
    let calls: Vec<CallId> = (0..1_100)
        .map(|call| {
            let timeout = if call < 1_024 { ms(60_000) } else { ms(10_000) };
            cluster.ask(
                nodes[0],
                Dest::One(id(1)),
                ECHO,
                format!("{call}"),
                CallOptions::new().timeout(timeout),
            )
        })
        .collect();
    run(&mut cluster, ms(30_000));
    assert_eq!(count_answered(&cluster, nodes[0], &calls[..1_024]), 1_024);
    for &call in &calls[1_024..] {
        let reply = cluster.app(nodes[0]).reply(call);
        let is_busy =
            matches!(reply, Some(CallEvent::Error(_, fault)) if fault.kind() == CallErrorKind::Busy);
        assert!(is_busy, "{reply:?}");
    }
}

#[depth::large_test]
fn large_calls_wait_for_the_connection() {
    let (mut cluster, nodes, _) = cluster(301, 2);
    let ask = CallOptions::new().timeout(Duration::from_secs(60));
    let calls: Vec<CallId> =
        (0..12).map(|_| cluster.ask(nodes[0], Dest::Any, ECHO, vec![7; 8 << 20], ask)).collect();
    cluster.with(nodes[1], |app, _| app.response = Some(Bytes::new()));
    run(&mut cluster, ms(30_000));
    assert_eq!(count_answered(&cluster, nodes[0], &calls), 12);
}

#[depth::large_test]
fn large_responses_wait_for_the_connection() {
    // Many that fill the lane of short calls, and some that are each longer than a queue.
    for (count, len) in [(200, 50_000), (12, 8 << 20)] {
        let (mut cluster, nodes, _) = cluster(306, 2);
        cluster.with(nodes[1], |app, now| {
            app.talk.close(now, app.inboxes.remove(0));
            app.open(now, &[ECHO], SubscribeOptions::new().max_active(count));
            app.response = Some(vec![7; len].into());
        });
        let ask = CallOptions::new().timeout(Duration::from_secs(60));
        let calls: Vec<CallId> =
            (0..count).map(|_| cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "", ask)).collect();
        run(&mut cluster, ms(30_000));
        assert_eq!(count_answered(&cluster, nodes[0], &calls), count, "{len} bytes");
    }
}

#[test]
fn responses_that_wait_keep_their_handlers_busy_until_their_calls_end() {
    let (mut cluster, nodes, _) = cluster(307, 3);
    cluster.with(nodes[1], |app, _| (app.response, app.handling) = (Some(vec![7; 8 << 20].into()), ms(100)));
    for _ in 0..100 {
        cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "", CallOptions::new().timeout(ms(2_000)));
    }
    run(&mut cluster, ms(50));
    cluster.network.isolate(nodes[0]);
    run(&mut cluster, ms(1_000));
    // One response is queued, and 16 wait.
    assert_eq!(cluster.app(nodes[1]).served, 17);
    let other = cluster.ask(nodes[2], Dest::One(id(1)), ECHO, "", CallOptions::new());
    run(&mut cluster, ms(4_000));
    assert_eq!(count_answered(&cluster, nodes[2], &[other]), 1);
}

#[test]
fn a_busy_member_is_reported_at_the_deadline() {
    let (mut cluster, nodes, runs) = cluster(302, 2);
    cluster.with(nodes[1], |app, now| {
        app.talk.close(now, app.inboxes.remove(0));
        app.open(now, &[ECHO], SubscribeOptions::new().max_messages(1).max_active(1));
        app.handling = Duration::from_secs(3_600);
    });
    run(&mut cluster, ms(2_000));
    let begun = cluster.now();
    let ask = |timeout| CallOptions::new().timeout(ms(timeout));
    let [running, queued] =
        ["running", "queued"].map(|body| cluster.ask(nodes[0], Dest::One(id(1)), ECHO, body, ask(60_000)));
    run(&mut cluster, ms(100));
    let rejected = cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "rejected", ask(5_000));
    run(&mut cluster, ms(10_000));
    let (at, reply) = &cluster.app(nodes[0]).replies[&rejected][0];
    let CallEvent::Error(Some(from), fault) = reply else { panic!("{reply:?}") };
    assert_eq!((*from, fault.kind(), at.since(begun).as_millis()), (id(1), CallErrorKind::Busy, 5_100));
    assert_eq!(runs.borrow().get(&(Bytes::from("rejected"), id(1))), None);
    assert!([running, queued].iter().all(|&call| cluster.app(nodes[0]).reply(call).is_none()));
}

#[test]
fn a_call_to_a_member_that_restarts_waits_for_it() {
    let (mut cluster, nodes, runs) = cluster(303, 3);
    for (down, ask) in [
        (2_000, CallOptions::new().timeout(ms(10_000))),
        (20_000, CallOptions::keep_trying(Duration::from_secs(60))),
    ] {
        cluster.crash(nodes[1]);
        run(&mut cluster, ms(down / 2));
        let call = cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "restarts", ask);
        run(&mut cluster, ms(down / 2));
        assert_eq!(cluster.app(nodes[0]).reply(call), None, "{down} ms");
        let epoch = 1 + down;
        cluster.restart(nodes[1], |seed, now| member(1, epoch, true, &runs, seed, now));
        run(&mut cluster, ms(8_000));
        assert_eq!(
            count_answered(&cluster, nodes[0], &[call]),
            1,
            "{down} ms: {:?}",
            cluster.app(nodes[0]).reply(call)
        );
    }
}

#[test]
fn a_call_that_keeps_trying_returns_to_members_that_were_unreachable() {
    let (mut cluster, nodes, runs) = cluster(304, 3);
    let ask = CallOptions::keep_trying(Duration::from_secs(300));
    cluster.with(nodes[1], |app, _| app.handling = ms(5_000));
    cluster.crash(nodes[2]);
    // The second member rejects it, the first one accepts it and is cut off.
    let calls: Vec<CallId> =
        (0..8).map(|call| cluster.ask(nodes[0], Dest::Any, ECHO, format!("{call}"), ask)).collect();
    run(&mut cluster, ms(1_000));
    cluster.network.isolate(nodes[1]);
    run(&mut cluster, ms(30_000));
    assert_eq!(count_answered(&cluster, nodes[0], &calls), 0);
    cluster.network.repair();
    cluster.restart(nodes[2], |seed, now| member(2, 2, true, &runs, seed, now));
    run(&mut cluster, ms(60_000));
    assert_eq!(count_answered(&cluster, nodes[0], &calls), 8);
}

#[test]
fn calls_that_wait_behind_others_report_the_same_cause() {
    let (mut cluster, nodes, _) = cluster(305, 2);
    cluster.with(nodes[1], |app, _| app.busy = Some("its disk is full"));
    let ask = CallOptions::new().timeout(ms(5_000));
    let first = cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "first", ask);
    run(&mut cluster, ms(3_000));
    let behind = cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "behind", ask.timeout(ms(1)));
    run(&mut cluster, ms(5_000));
    for call in [first, behind] {
        let reply = cluster.app(nodes[0]).reply(call);
        assert!(
            matches!(reply, Some(CallEvent::Error(_, fault)) if fault.message() == "its disk is full"),
            "{reply:?}"
        );
    }
}

#[test]
fn a_call_to_any_member_waits_when_the_last_one_has_just_been_declared_dead() {
    let (mut cluster, nodes, _) = cluster(308, 2);
    cluster.crash(nodes[1]);
    let mut calls = Vec::new();
    // With frequent changes, the list of receivers is not collected again for the death.
    for round in 0..1_000_u32 {
        cluster.with(nodes[0], |app, now| app.talk.set(now, "round", &round.to_be_bytes()).unwrap());
        calls.push(cluster.ask(nodes[0], Dest::Any, ECHO, "", CallOptions::new().timeout(ms(50))));
        run(&mut cluster, ms(10));
    }
    run(&mut cluster, ms(100));
    assert!(
        calls.iter().all(|&call| matches!(cluster.app(nodes[0]).reply(call), Some(CallEvent::Error(..))))
    );
}

#[test]
fn a_busy_topic_does_not_block_another_one_of_the_same_member() {
    let slow = swim_talk::TopicId::new("test/slow", "raw");
    let (mut cluster, nodes, _) = cluster(31, 2);
    // This inbox is never read.
    cluster
        .with(nodes[1], |app, now| app.talk.open(now, &[slow], swim_talk::SubscribeOptions::new()).unwrap());
    run(&mut cluster, ms(2_000));
    cluster.with(nodes[0], |app, now| {
        for _ in 0..1_500 {
            app.talk.ask(now, Dest::One(id(1)), slow, "x".into(), CallOptions::new()).unwrap();
        }
    });
    run(&mut cluster, ms(500));
    let call = cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "quick", CallOptions::new());
    run(&mut cluster, ms(20));
    assert!(matches!(cluster.app(nodes[0]).reply(call), Some(CallEvent::Answer { .. })));
}

#[depth::large_test]
fn a_call_waits_for_the_only_server_while_that_restarts_in_order() {
    let only = swim_talk::TopicId::new("test/only", "raw");
    let is_m1 = |member: &swim_core::Member<'_>| member.name().as_str() == "m1";
    for to in [Dest::Any, Dest::AnyWhere(&is_m1), Dest::One(id(1)), Dest::owner("key")] {
        for asked_after in [0, 1, 300, 1_500] {
            let (mut cluster, nodes, runs) = cluster(32, 3);
            cluster.open(nodes[1], &[only], swim_talk::SubscribeOptions::new());
            run(&mut cluster, ms(2_000));
            cluster.with(nodes[1], |app, now| app.talk.leave(now));
            run(&mut cluster, ms(asked_after));
            let call = cluster.ask(nodes[0], to, only, "x", CallOptions::new().timeout(ms(10_000)));
            run(&mut cluster, ms(3_000 - asked_after));
            cluster.restart(nodes[1], |seed, now| {
                let mut app = crate::app::member(1, 2, false, &runs, seed, now);
                app.open(now, &[only], swim_talk::SubscribeOptions::new());
                app
            });
            run(&mut cluster, ms(3_000));
            let reply = cluster.app(nodes[0]).reply(call);
            assert!(
                matches!(reply, Some(CallEvent::Answer { .. })),
                "{to:?} after {asked_after} ms: {reply:?}"
            );
        }
    }
}

#[test]
fn calls_succeed_soon_after_a_member_was_busy_for_longer_than_their_timeout() {
    let (mut cluster, nodes, _) = cluster(320, 2);
    let options = CallOptions::new().timeout(ms(500));
    let call_for = |cluster: &mut Cluster<App>, seconds: usize| {
        let mut calls = Vec::new();
        for _ in 0..20 * seconds {
            calls.extend((0..5).map(|_| cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "x", options)));
            run(cluster, ms(50));
        }
        calls
    };
    cluster.with(nodes[1], |app, _| app.busy = Some("full"));
    call_for(&mut cluster, 4);
    cluster.with(nodes[1], |app, _| app.busy = None);
    // The next retry follows within a second.
    call_for(&mut cluster, 2);
    let calls = call_for(&mut cluster, 1);
    assert_eq!(count_answered(&cluster, nodes[0], &calls), calls.len());
}

#[test]
fn a_call_to_an_absent_member_fails_after_its_wait_also_if_the_members_change_just_then() {
    let (mut cluster, nodes, _) = cluster(321, 2);
    let options = CallOptions::new().timeout(ms(60_000)).wait_for_handler(ms(1_000));
    let call = cluster.ask(nodes[0], Dest::One(id(7)), ECHO, "x", options);
    // The change comes before the timer.
    cluster.pause(nodes[0]);
    run(&mut cluster, ms(1_100));
    cluster.with(nodes[0], |app, now| app.talk.set(now, "role", b"web").unwrap());
    cluster.resume(nodes[0]);
    run(&mut cluster, ms(100));
    let Some(CallEvent::Error(_, error)) = cluster.app(nodes[0]).reply(call) else { panic!("no error") };
    assert_eq!(error.kind(), CallErrorKind::Unreachable);
}
