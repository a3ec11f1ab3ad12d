//! The first and the last second of a member: what it does before its join, flushes, and leaves with messages in flight.

use std::sync::Arc;
use std::time::Duration;

use sim::{Cluster, Kernel, NodeId};
use swim_core::{Instant, Machine as _, Member, Membership as _};
use swim_talk::internal::SubscribeInternals as _;
use swim_talk::internal::TalkInternals as _;
use swim_talk::{
    Bytes, CallErrorKind, CallEvent, CallOptions, Delivery, Dest, FlushError, Loss, OwnedDest, SendError,
    StoreConfig, StoreError, StoreStatus, StoreWrite, StoresWait, SubscribeOptions, Talk, TalkConfig,
    TopicId, WhenFull,
};

use crate::app::{
    App, Apps as _, ECHO, Members, NEWS, Runs, addr, cluster, for_each_seed, forwarding, id, member, ms,
    node, run, sealed,
};
use crate::stores::{open, values, with_stores, write};

/// Bytes a second of a link of 10 Mbit/s.
const TEN_MBIT: u64 = 1_250_000;

/// Starts three members on Linux. The first one subscribes to nothing.
fn slow_cluster(seed: u64, rate: u64) -> Members {
    let (mut cluster, nodes, runs) = cluster(seed, 3);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_stream_bandwidth(Some(rate));
    (cluster, nodes, runs)
}

/// Starts a member that has not joined when this returns.
fn script(cluster: &mut Cluster<App>, runs: &Runs) -> NodeId {
    let script = cluster.add(addr(9), |seed, now| member(9, 1, false, runs, seed, now));
    assert!(cluster.app(script).talk.is_joining());
    script
}

fn body(len: usize) -> Bytes {
    vec![7; len].into()
}

/// Lets a member leave. Returns how long that took, and what has not arrived.
pub(crate) fn leave(
    cluster: &mut Cluster<App>,
    node: NodeId,
    within: Option<Duration>,
) -> (Duration, Option<FlushError>) {
    let start = cluster.now();
    cluster.with(node, |app, now| match within {
        Some(time) => app.talk.leave_within(now, time),
        None => app.talk.leave(now),
    });
    let end =
        cluster.run_until(start + ms(60_000), |cluster| cluster.app(node).talk.poll_timeout().is_none());
    (end.expect("it ends").since(start), cluster.app(node).talk.undelivered())
}

/// Returns how long a flush took, and its result.
pub(crate) fn flush(
    cluster: &mut Cluster<App>,
    node: NodeId,
    timeout: Duration,
) -> (Duration, Result<(), FlushError>) {
    let start = cluster.now();
    let flush = cluster.with(node, |app, now| app.talk.flush(now, timeout)).unwrap();
    while cluster.now() <= start + timeout {
        if let Some(result) = cluster.with(node, |app, _| app.talk.poll_flush(flush)).unwrap() {
            return (cluster.now().since(start), result);
        }
        run(cluster, ms(1));
    }
    panic!("the flush outlasts its timeout");
}

fn missed(app: &App) -> u64 {
    let count = |(_, delivery): &(_, Delivery)| {
        if let Delivery::Lost(Loss::Missed { count, .. }) = delivery { *count } else { 0 }
    };
    app.delivered.iter().map(count).sum()
}

#[test]
fn a_long_message_on_a_slow_link_arrives_before_its_sender_has_left() {
    let (mut cluster, nodes, _) = slow_cluster(1, TEN_MBIT);
    cluster.tell(nodes[0], Dest::All, NEWS, body(5_000_000)).unwrap();
    let (time, missing) = leave(&mut cluster, nodes[0], None);
    assert_eq!(missing, None);
    assert!((ms(4_000)..ms(5_500)).contains(&time), "{time:?}");
    for &reader in &nodes[1..] {
        assert_eq!(cluster.app(reader).bodies(), [body(5_000_000)]);
    }
}

#[test]
fn a_leave_gives_up_after_eight_seconds_and_tells_both_sides() {
    let (mut cluster, nodes, _) = slow_cluster(2, 100_000);
    for _ in 0..20 {
        cluster.tell(nodes[0], Dest::One(id(1)), NEWS, body(100_000)).unwrap();
    }
    let (time, missing) = leave(&mut cluster, nodes[0], None);
    assert!((ms(8_000)..ms(10_000)).contains(&time), "{time:?}");
    run(&mut cluster, ms(10_000));
    let reader = cluster.app(nodes[1]);
    let read = reader.bodies().len() as u64;
    // The sender withdraws the ninth message midway, so it counts as missed like the rest.
    assert_eq!((read, missed(reader)), (8, 12));
    let warning = cluster.app(nodes[0]).talk.leave_warning().unwrap();
    assert!(warning.contains("\"m1\" has not confirmed 12 messages"), "{warning}");
    assert_eq!(missing.unwrap().count(), 12);
}

/// Starts members on slow links, of which the first publishes through forwarders.
fn slow_forwarders(seed: u64) -> Members {
    let (mut cluster, nodes, runs) = forwarding(seed, 7, 2);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.network.set_stream_bandwidth(Some(50_000));
    cluster.tell(nodes[0], Dest::All, NEWS, body(1)).unwrap();
    run(&mut cluster, ms(20_000));
    (cluster, nodes, runs)
}

#[depth::large_test]
fn forwarded_messages_on_slow_links_are_not_reported_as_missed() {
    for (seed, count, len) in [(1, 1, 200_000), (2, 80, 3_000), (3, 4, 70_000)] {
        let (mut cluster, nodes, _) = slow_forwarders(seed);
        for _ in 0..count {
            cluster.tell(nodes[0], Dest::All, NEWS, body(len)).unwrap();
        }
        run(&mut cluster, ms(60_000));
        for &reader in &nodes[1..] {
            let reader = cluster.app(reader);
            assert_eq!((reader.bodies().len(), missed(reader)), (1 + count, 0), "seed {seed}");
        }
    }
}

#[depth::large_test]
fn readers_behind_a_forwarder_count_the_messages_that_a_leave_has_cut() {
    for (seed, within) in [(1, 0), (2, 1_500), (3, 3_000)] {
        let (mut cluster, nodes, _) = slow_forwarders(seed);
        for _ in 0..10 {
            cluster.tell(nodes[0], Dest::All, NEWS, body(50_000)).unwrap();
        }
        assert!(leave(&mut cluster, nodes[0], Some(ms(within))).1.is_some());
        run(&mut cluster, ms(60_000));
        for &reader in &nodes[1..] {
            let reader = cluster.app(reader);
            assert_eq!(reader.bodies().len() as u64 + missed(reader), 11, "seed {seed}");
        }
    }
}

#[depth::large_test]
fn a_leave_that_is_cut_short_tells_hundreds_of_readers() {
    let (mut cluster, nodes, _) = cluster(4, 260);
    cluster.network.set_stream_bandwidth(Some(50_000));
    assert_eq!(cluster.tell(nodes[0], Dest::All, NEWS, body(200_000)), Ok(259));
    assert_eq!(leave(&mut cluster, nodes[0], Some(ms(500))).1.unwrap().count(), 259);
    run(&mut cluster, ms(5_000));
    assert_eq!(nodes[1..].iter().filter(|&&reader| missed(cluster.app(reader)) == 1).count(), 259);
}

#[test]
fn a_message_that_a_leave_has_given_up_before_the_join_is_not_sent() {
    let (mut cluster, nodes, runs) = slow_cluster(1, 10_000);
    let script = script(&mut cluster, &runs);
    cluster.tell(script, Dest::All, NEWS, body(20_000)).unwrap();
    let (_, missing) = leave(&mut cluster, script, Some(ms(0)));
    run(&mut cluster, ms(10_000));
    assert_eq!(missing.map(|missing| (missing.unsent, missing.members)), Some((1, vec![])));
    assert_eq!(cluster.app(nodes[1]).delivered, []);
}

#[test]
fn the_time_of_leave_within_is_a_bound_and_all_of_it_is_used() {
    for (within, is_enough) in [(2_000, false), (30_000, true)] {
        let (mut cluster, nodes, _) = slow_cluster(3, 100_000);
        cluster.tell(nodes[0], Dest::One(id(1)), NEWS, body(2_000_000)).unwrap();
        let (time, missing) = leave(&mut cluster, nodes[0], Some(ms(within)));
        assert!(time < ms(within + 1_000), "{time:?}");
        assert_eq!(missing.is_none(), is_enough);
    }
}

#[test]
fn a_member_with_nothing_in_flight_leaves_at_once() {
    let (mut cluster, nodes, _) = slow_cluster(4, TEN_MBIT);
    cluster.tell(nodes[0], Dest::All, NEWS, body(10)).unwrap();
    run(&mut cluster, ms(1_000));
    // Not even a member that hangs delays it.
    cluster.pause(nodes[2]);
    cluster.with(nodes[0], |app, now| app.talk.leave(now));
    assert_eq!(cluster.app(nodes[0]).talk.node().local().state(), swim_core::State::Left);
}

#[test]
fn a_paused_receiver_is_named_after_a_bounded_wait_and_the_others_get_theirs() {
    let (mut cluster, nodes, _) = slow_cluster(5, TEN_MBIT);
    cluster.pause(nodes[2]);
    cluster.tell(nodes[0], Dest::All, NEWS, body(1_000)).unwrap();
    let (time, missing) = leave(&mut cluster, nodes[0], None);
    assert!((ms(4_000)..ms(7_000)).contains(&time), "{time:?}");
    let missing = missing.unwrap();
    assert_eq!(missing.members.iter().map(|member| member.member).collect::<Vec<_>>(), [id(2)]);
    assert_eq!(cluster.app(nodes[1]).bodies().len(), 1);
}

#[test]
fn a_flush_takes_a_round_trip_and_ignores_later_messages() {
    let (mut cluster, nodes, _) = slow_cluster(6, TEN_MBIT);
    cluster.tell(nodes[0], Dest::All, NEWS, body(10)).unwrap();
    run(&mut cluster, ms(1_000));
    cluster.tell(nodes[0], Dest::All, NEWS, body(10)).unwrap();
    let first = cluster.with(nodes[0], |app, now| app.talk.flush(now, ms(10_000))).unwrap();
    cluster.tell(nodes[0], Dest::All, NEWS, body(2_000_000)).unwrap();
    run(&mut cluster, ms(100));
    assert_eq!(cluster.with(nodes[0], |app, _| app.talk.poll_flush(first)).unwrap(), Some(Ok(())));
    assert_eq!(cluster.app(nodes[1]).bodies().len(), 2);

    let (_, result) = flush(&mut cluster, nodes[0], ms(500));
    assert_eq!(result.unwrap_err().count(), 2);
    assert_eq!(flush(&mut cluster, nodes[0], ms(5_000)).1, Ok(()));
    assert_eq!(cluster.app(nodes[1]).bodies().len(), 3);
}

#[test]
fn a_message_that_a_full_queue_has_dropped_fails_one_flush_however_late() {
    const VIDEO: TopicId = TopicId::new("test/video", "raw");
    let (mut cluster, nodes, _) = slow_cluster(7, TEN_MBIT);
    for &node in &nodes[1..] {
        cluster.open(node, &[VIDEO], SubscribeOptions::new().when_full(WhenFull::DropOldest));
    }
    run(&mut cluster, ms(2_000));
    for _ in 0..8 {
        cluster.tell(nodes[0], Dest::All, VIDEO, body(1_000_000)).unwrap();
    }
    run(&mut cluster, ms(600_000));
    let error = flush(&mut cluster, nodes[0], ms(1_000)).1.unwrap_err();
    assert_eq!(error.count(), missed(cluster.app(nodes[1])) + missed(cluster.app(nodes[2])));
    assert_eq!(flush(&mut cluster, nodes[0], ms(1_000)).1, Ok(()));
}

#[test]
fn a_receiver_that_crashes_is_named_and_one_that_leaves_is_not() {
    let (mut cluster, nodes, _) = slow_cluster(8, 100_000);
    cluster.tell(nodes[0], Dest::All, NEWS, body(1_000_000)).unwrap();
    run(&mut cluster, ms(500));
    cluster.crash(nodes[1]);
    cluster.with(nodes[2], |app, now| app.talk.leave(now));
    let error = flush(&mut cluster, nodes[0], ms(20_000)).1.unwrap_err();
    assert_eq!(error.members.iter().map(|member| member.member).collect::<Vec<_>>(), [id(1)]);
}

#[test]
fn a_receiver_that_has_failed_is_no_reason_to_allow_more_time_however_late_the_flush_comes() {
    for later in [20_000, 90_000] {
        let (mut cluster, nodes, _) = slow_cluster(8, 100_000);
        // Short ones, which are in flight at the crash. A long one would begin again through a relay.
        for _ in 0..100 {
            cluster.tell(nodes[0], Dest::One(id(1)), NEWS, body(2_000)).unwrap();
        }
        run(&mut cluster, ms(500));
        cluster.crash(nodes[1]);
        run(&mut cluster, ms(later));
        let error = flush(&mut cluster, nodes[0], ms(20_000)).1.err().map(|error| error.to_string());
        assert!(error.is_some());
        assert!(
            error.iter().all(|text| text.contains("has failed") && !text.contains("more time")),
            "{error:?}"
        );
    }
}

#[depth::large_test]
fn a_flush_waits_until_all_members_have_the_key_values() {
    let (mut cluster, nodes, _) = with_stores(9, 6);
    cluster.network.set_stream_bandwidth(Some(TEN_MBIT));
    // Too much for one message, so the others fetch it.
    let large = (0..3).fold(StoreWrite::new(), |write, key| write.set(key.to_string(), body(1_000_000)));
    write(&mut cluster, nodes[0], large);
    let before = cluster.app(nodes[1]).bytes_sent;
    assert_eq!(flush(&mut cluster, nodes[0], ms(30_000)).1, Ok(()));
    for &node in &nodes {
        assert_eq!(values(&cluster, node, id(0)).len(), 3);
    }
    let others: usize = nodes[1..].iter().map(|&node| cluster.app(node).bytes_sent).sum();
    assert!(others - before < 4 * 3_100_000, "no member sends the values back: {others}");
}

#[test]
fn a_flush_does_not_wait_for_the_copy_of_a_member_that_leaves() {
    let (mut cluster, nodes, _) = with_stores(17, 4);
    // Its leave lasts, because a receiver is paused.
    cluster.pause(nodes[3]);
    cluster.tell(nodes[2], Dest::One(id(3)), NEWS, body(1)).unwrap();
    cluster.with(nodes[2], |app, now| app.talk.leave_within(now, ms(30_000)));
    run(&mut cluster, ms(1_000));
    cluster.resume(nodes[3]);
    cluster.pause(nodes[2]);
    write(&mut cluster, nodes[0], StoreWrite::new().set("key", "value"));
    let (time, result) = flush(&mut cluster, nodes[0], ms(3_000));
    assert_eq!(result, Ok(()));
    assert!(time < ms(3_000), "{time:?}");
}

#[test]
fn what_a_member_has_missed_during_its_leave_fails_no_flush_after_its_restart() {
    for_each_seed(40, |seed, rng| {
        let (mut cluster, nodes, runs) = cluster(seed, 3 + rng.index(3));
        let (callee, leaver) = (nodes[1], nodes[2]);
        cluster.network.set_kernel(Kernel::Linux);
        cluster.ask(leaver, Dest::One(id(1)), ECHO, "before", CallOptions::new());
        run(&mut cluster, ms(1_000));
        cluster.with(leaver, |app, now| app.talk.leave(now));
        let pause = ms(rng.number(1..=20));
        for _ in 0..rng.number(10..=110) {
            cluster
                .with(leaver, |app, now| app.ask(now, Dest::One(id(1)), ECHO, "during", CallOptions::new()));
            run(&mut cluster, pause);
        }
        cluster.crash(leaver);
        run(&mut cluster, ms(1_000));
        cluster.restart(leaver, |seed, now| member(2, 2, true, &runs, seed, now));
        run(&mut cluster, ms(5_000));
        assert_eq!(flush(&mut cluster, callee, ms(3_000)).1, Ok(()));
    });
}

#[test]
fn what_a_member_does_before_its_join_has_its_effect_after_it() {
    for late in [0, 1_200] {
        let (mut cluster, nodes, runs) = with_stores(10, 3);
        let script = script(&mut cluster, &runs);
        cluster.network.isolate(script);
        cluster.at(cluster.now() + ms(late), move |cluster| cluster.network.rejoin(script));
        let is_second = OwnedDest::Where(Arc::new(|member: &Member<'_>| member.name().id() == id(2)));
        cluster.tell(script, Dest::All, NEWS, "all".into()).unwrap();
        cluster.tell(script, Dest::One(id(1)), NEWS, "one".into()).unwrap();
        cluster.tell(script, is_second.dest(), NEWS, "where".into()).unwrap();
        cluster.with(script, |app, now| app.talk.broadcast(now, NEWS, "event".into())).unwrap().unwrap();
        let calls = [Dest::Any, Dest::One(id(1)), Dest::owner("key"), Dest::All]
            .map(|to| cluster.ask(script, to, ECHO, "call", CallOptions::new()));
        open(&mut cluster, &[script], &StoreWrite::new().set("key", "value"));

        assert_eq!(leave(&mut cluster, script, None).1, None);
        for (reader, own) in [(nodes[1], "one"), (nodes[2], "where")] {
            let mut bodies = cluster.app(reader).bodies();
            bodies.sort();
            assert_eq!(bodies, ["all", "event", own]);
            assert_eq!(values(&cluster, reader, id(9)).len(), 1);
        }
        for call in calls {
            let first = &cluster.app(script).replies[&call][0].1;
            assert!(matches!(first, CallEvent::Answer { .. }), "{first:?}");
        }
    }
}

#[test]
fn messages_from_before_the_join_obey_backpressure_and_keep_their_order() {
    let (mut cluster, nodes, runs) = cluster(11, 2);
    cluster.open(nodes[0], &[NEWS], SubscribeOptions::new().max_messages(10));
    cluster.with(nodes[0], |app, _| app.reads = false);
    run(&mut cluster, ms(2_000));
    let script = script(&mut cluster, &runs);
    let bodies: Vec<Bytes> = (0..35).map(|number| vec![number; 100_000].into()).collect();
    for body in &bodies {
        cluster.tell(script, Dest::All, NEWS, body.clone()).unwrap();
    }
    run(&mut cluster, ms(2_000));
    assert_eq!(cluster.tell(script, Dest::All, NEWS, body(1)), Err(SendError::Full));
    cluster.read(nodes[0]);
    assert_eq!(leave(&mut cluster, script, None).1, None);
    assert!(cluster.app(nodes[0]).bodies() == bodies);
}

#[test]
fn messages_from_before_the_join_keep_their_order_across_topics_and_with_later_ones() {
    let [part, done] = ["job/part", "job/done"].map(|name| TopicId::new(name, "raw"));
    let (mut cluster, nodes, runs) = cluster(11, 2);
    cluster.open(nodes[0], &[part, done], SubscribeOptions::new().when_full(WhenFull::Wait));
    cluster.with(nodes[0], |app, _| app.reads = false);
    run(&mut cluster, ms(2_000));
    let script = script(&mut cluster, &runs);
    let bodies: Vec<Bytes> = (0..24).map(|number| vec![number; 100_000].into()).collect();
    for body in &bodies[..20] {
        assert_eq!(cluster.tell(script, Dest::All, part, body.clone()), Ok(1));
    }
    assert_eq!(cluster.tell(script, Dest::All, done, bodies[20].clone()), Ok(1));
    run(&mut cluster, ms(2_000));
    for (to, body) in [Dest::All, Dest::Where(&|_| true), Dest::One(id(0))].into_iter().zip(&bodies[21..]) {
        assert_eq!(cluster.tell(script, to, done, body.clone()), Ok(1));
    }
    assert_eq!(cluster.tell(script, Dest::One(id(7)), done, body(1)), Err(SendError::UnknownMember));
    cluster.read(nodes[0]);
    assert_eq!(leave(&mut cluster, script, None).1, None);
    assert!(cluster.app(nodes[0]).bodies() == bodies);
}

/// Returns the warnings about messages before the join.
fn join_warnings(cluster: &mut Cluster<App>, node: NodeId) -> Vec<String> {
    cluster.with(node, |app, _| std::iter::from_fn(|| app.talk.next_warning()).collect()).unwrap()
}

#[test]
fn a_borrowed_condition_before_the_join_is_refused() {
    let (mut cluster, nodes, runs) = cluster(12, 2);
    let script = script(&mut cluster, &runs);
    assert_eq!(cluster.tell(script, Dest::Where(&|_| true), NEWS, body(1)), Err(SendError::NotJoined));
    let any = Dest::AnyWhere(&|_| true);
    let call = cluster.with(script, |app, now| app.talk.ask(now, any, ECHO, body(1), CallOptions::new()));
    assert_eq!(call, Some(Err(SendError::NotJoined)));
    assert_eq!(leave(&mut cluster, script, None).1, None);
    assert!(cluster.app(nodes[1]).bodies().is_empty());
}

#[test]
fn a_call_that_times_out_before_the_join_names_the_seed() {
    let (mut cluster, nodes, runs) = cluster(13, 2);
    for node in nodes {
        cluster.crash(node);
    }
    let script = script(&mut cluster, &runs);
    let call = cluster.ask(script, Dest::Any, ECHO, "call", CallOptions::new().timeout(ms(1_000)));
    run(&mut cluster, ms(1_000));
    let Some(CallEvent::Error(_, error)) = cluster.app(script).reply(call) else { panic!("no error") };
    assert_eq!(error.kind(), CallErrorKind::Unreachable);
    assert!(
        error.message().starts_with("this member has not joined yet: cannot join through 10.0.0."),
        "{error}"
    );
}

#[test]
fn a_borrowed_condition_before_the_join_may_select_the_sender_only_as_one_of_any() {
    let (mut cluster, nodes, runs) = cluster(12, 2);
    let sender = cluster.add(addr(9), |seed, now| member(9, 1, true, &runs, seed, now));
    // A message for any member lacks no receiver, also behind one that waits for the join.
    assert_eq!(cluster.tell(sender, Dest::One(id(1)), NEWS, body(1)), Ok(1));
    assert_eq!(cluster.tell(sender, Dest::AnyWhere(&|_| true), NEWS, body(2)), Ok(1));
    assert!(join_warnings(&mut cluster, sender).is_empty());
    assert_eq!(cluster.tell(sender, Dest::Where(&|_| true), NEWS, body(3)), Err(SendError::NotJoined));
    run(&mut cluster, ms(1_000));
    assert_eq!(cluster.app(sender).bodies(), [body(2)]);
    assert_eq!(cluster.app(nodes[1]).bodies(), [body(1)]);
}

#[test]
fn a_condition_that_the_member_keeps_waits_for_the_join() {
    let (mut cluster, nodes, runs) = cluster(12, 3);
    let script = script(&mut cluster, &runs);
    let second = id(2);
    let is_second = move |member: &Member<'_>| member.name().id() == second;
    assert_eq!(cluster.tell(script, Dest::matching(&is_second), NEWS, "all".into()), Ok(1));
    assert_eq!(cluster.tell(script, Dest::any_matching(&is_second), NEWS, "any".into()), Ok(1));
    let calls = [Dest::matching(&is_second), Dest::any_matching(&is_second)]
        .map(|to| cluster.ask(script, to, ECHO, "call", CallOptions::new()));
    run(&mut cluster, ms(1_000));
    assert_eq!([1, 2].map(|reader| cluster.app(nodes[reader]).bodies()), [vec![], vec!["all", "any"]]);
    for call in calls {
        let first = &cluster.app(script).replies[&call][0].1;
        assert!(matches!(first, CallEvent::Answer { from, .. } if *from == second), "{first:?}");
    }
    assert!(join_warnings(&mut cluster, script).is_empty());
}

#[test]
fn a_wait_for_key_values_that_outlasts_a_failed_join_is_woken_when_a_seed_responds() {
    for_each_seed(4, |seed, rng| {
        let (mut cluster, nodes, runs) = with_stores(seed, 2);
        write(&mut cluster, nodes[1], StoreWrite::new().set("key", "value"));
        let script = script(&mut cluster, &runs);
        cluster.network.isolate(script);
        cluster.at(cluster.now() + ms(rng.number(4_000..=20_000)), move |cluster| {
            cluster.network.rejoin(script);
        });
        cluster.with(script, |app, now| {
            app.talk.open_store(now, StoreConfig::new(), StoreWrite::new()).unwrap();
        });
        let (mut wait, end) = (StoresWait::until_joined(), cluster.now() + ms(120_000));
        while let Some(number) =
            cluster.with(script, |app, _| app.talk.poll_stores(&mut wait)).unwrap().unwrap()
        {
            while cluster.with(script, |app, _| app.talk.poll_ready()).unwrap() != Some(number) {
                assert!(cluster.now() < end, "it is never woken");
                run(&mut cluster, ms(10));
            }
        }
        assert_eq!(values(&cluster, script, id(1)).len(), 1);
    });
}

#[test]
fn without_a_seed_each_operation_ends_with_an_error_that_names_it() {
    let (mut cluster, _, runs) = cluster(13, 2);
    let script = script(&mut cluster, &runs);
    cluster.network.isolate(script);
    open(&mut cluster, &[script], &StoreWrite::new());
    cluster.tell(script, Dest::All, NEWS, body(1)).unwrap();
    let call = cluster.ask(script, Dest::Any, ECHO, "call", CallOptions::new().timeout(ms(10_000)));
    run(&mut cluster, ms(6_000));
    let Some(CallEvent::Error(_, error)) = cluster.app(script).reply(call) else { panic!("no error") };
    assert!(error.to_string().contains("cannot join through 10.0.0."), "{error}");
    assert_eq!(
        cluster.with(script, |app, _| app.talk.wait_for_stores()).unwrap(),
        Err(StoreError::NotJoined)
    );
    let missing = leave(&mut cluster, script, None).1.unwrap().to_string();
    assert!(
        missing.starts_with("1 message reached no other member; cannot join through 10.0.0."),
        "{missing}"
    );
}

#[test]
fn a_loss_during_a_leave_fails_it_although_a_flush_reports_it_too() {
    let (mut cluster, _, runs) = cluster(13, 2);
    let script = script(&mut cluster, &runs);
    cluster.network.isolate(script);
    cluster.tell(script, Dest::All, NEWS, body(1)).unwrap();
    let flush = cluster.with(script, |app, now| app.talk.flush(now, ms(30_000))).unwrap();
    let (_, missing) = leave(&mut cluster, script, None);
    assert_eq!(missing.as_ref().map(|missing| missing.unsent), Some(1));
    let flushed = cluster.with(script, |app, _| app.talk.poll_flush(flush)).unwrap();
    assert_eq!(flushed.and_then(Result::err).map(|missing| missing.unsent), Some(1));
}

#[test]
fn a_call_waits_for_the_join_although_its_member_subscribes_to_the_topic() {
    let (mut cluster, _, runs) = cluster(12, 2);
    let script = script(&mut cluster, &runs);
    cluster.open(script, &[ECHO], SubscribeOptions::new().messages_only());
    cluster.network.isolate(script);
    let call = cluster.ask(script, Dest::Any, ECHO, "call", CallOptions::new());
    run(&mut cluster, ms(1_200));
    cluster.network.rejoin(script);
    run(&mut cluster, ms(3_800));
    assert!(matches!(cluster.app(script).reply(call), Some(CallEvent::Answer { .. })));
}

#[test]
fn a_member_calls_itself_while_its_seeds_are_down() {
    let (mut cluster, runs) = (Cluster::new(14), Runs::default());
    let first = cluster.add(addr(0), |seed, now| member(0, 1, true, &runs, seed, now));
    let call = cluster.ask(first, Dest::Any, ECHO, "call", CallOptions::new());
    assert!(matches!(cluster.app(first).reply(call), Some(CallEvent::Answer { .. })));
    // It is one of its seeds, so it is the first member, and has lost nothing.
    cluster.tell(first, Dest::All, NEWS, body(1)).unwrap();
    let flush = cluster.with(first, |app, now| app.talk.flush(now, ms(10_000))).unwrap();
    run(&mut cluster, ms(5_000));
    assert_eq!(cluster.with(first, |app, _| app.talk.poll_flush(flush)).unwrap(), Some(Ok(())));
    assert_eq!(cluster.app(first).bodies().len(), 1);
}

#[test]
fn a_seed_that_starts_within_the_time_for_a_join_gets_an_earlier_broadcast() {
    for late in (100..3_500).step_by(300) {
        let (mut cluster, runs) = (Cluster::new(late), Runs::default());
        cluster.network.set_kernel(Kernel::Linux);
        let script = script(&mut cluster, &runs);
        cluster.with(script, |app, now| app.talk.broadcast(now, NEWS, "event".into())).unwrap().unwrap();
        run(&mut cluster, ms(late));
        let seed = cluster.add(addr(0), |seed, now| member(0, 1, true, &runs, seed, now));
        assert_eq!(leave(&mut cluster, script, None).1, None, "seed {late}");
        assert_eq!(cluster.app(seed).bodies(), ["event"], "seed {late}");
    }
}

#[test]
fn a_message_from_before_the_join_that_finds_no_owner_is_reported() {
    let (mut cluster, _, runs) = cluster(16, 2);
    let script = script(&mut cluster, &runs);
    assert_eq!(cluster.tell(script, Dest::owner("key"), TopicId::new("unknown", "1"), body(1)), Ok(1));
    assert_eq!(leave(&mut cluster, script, None).1.map(|error| error.unsent), Some(1));
}

#[test]
fn a_message_to_all_before_the_join_counts_as_sent_and_is_reported_if_it_finds_no_receiver() {
    let (mut cluster, _, runs) = cluster(14, 2);
    let script = script(&mut cluster, &runs);
    assert_eq!(cluster.tell(script, Dest::All, TopicId::new("unknown", "1"), body(1)), Ok(1));
    assert_eq!(leave(&mut cluster, script, None).1.map(|error| error.unsent), Some(1));
}

/// Returns the time until the copies of a member are ready.
fn stores_ready(
    cluster: &mut Cluster<App>,
    node: NodeId,
    mut meanwhile: impl FnMut(&mut Cluster<App>),
) -> Duration {
    let (start, mut wait) = (cluster.now(), StoresWait::default());
    while cluster.with(node, |app, _| app.talk.poll_stores(&mut wait)).unwrap().unwrap().is_some() {
        assert!(cluster.now() < start + ms(30_000), "the copies are never ready");
        meanwhile(cluster);
        run(cluster, ms(50));
    }
    cluster.now().since(start)
}

#[test]
fn copies_are_ready_only_after_the_join() {
    let (mut cluster, nodes, runs) = with_stores(15, 3);
    write(&mut cluster, nodes[2], StoreWrite::new().set("key", "value"));
    run(&mut cluster, ms(2_000));
    let script = script(&mut cluster, &runs);
    open(&mut cluster, &[script], &StoreWrite::new());
    stores_ready(&mut cluster, script, |_| {});
    assert_eq!(values(&cluster, script, id(2)).len(), 1);
}

#[test]
fn copies_are_ready_beside_writers_that_never_pause() {
    let (mut cluster, nodes, runs) = with_stores(16, 4);
    // The links lag ever further behind the registers.
    cluster.network.set_stream_bandwidth(Some(200_000));
    let write_all = |cluster: &mut Cluster<App>| {
        for &node in &nodes {
            write(cluster, node, StoreWrite::new().set("key", body(12_000)));
        }
    };
    write_all(&mut cluster);
    run(&mut cluster, ms(1_000));
    let script = script(&mut cluster, &runs);
    open(&mut cluster, &[script], &StoreWrite::new());
    let time = stores_ready(&mut cluster, script, write_all);
    assert!(time < ms(2_000), "{time:?}");
}

#[depth::large_test]
fn the_values_of_departed_members_delay_a_new_one_by_a_second_at_most() {
    let (mut cluster, nodes, runs) = with_stores(17, 3);
    let large = (0..10).fold(StoreWrite::new(), |write, key| write.set(key.to_string(), body(1_000_000)));
    write(&mut cluster, nodes[2], large);
    assert_eq!(leave(&mut cluster, nodes[2], None).1, None);
    run(&mut cluster, ms(2_000));
    cluster.network.set_stream_bandwidth(Some(TEN_MBIT));
    let script = script(&mut cluster, &runs);
    open(&mut cluster, &[script], &StoreWrite::new());
    let time = stores_ready(&mut cluster, script, |_| {});
    assert!((ms(1_000)..ms(1_500)).contains(&time), "{time:?}");
    run(&mut cluster, ms(15_000));
    assert_eq!(values(&cluster, script, id(2)).len(), 10);
}

#[test]
fn a_refused_copy_is_requested_as_soon_as_there_is_room() {
    let (mut cluster, nodes, _) = with_stores(18, 3);
    let limit = |config: StoreConfig| config.max_total_bytes(15_000);
    cluster.with(nodes[0], |app, now| app.talk.configure_store(now, limit)).unwrap().unwrap();
    for &node in &nodes[1..] {
        write(&mut cluster, node, StoreWrite::new().set("key", body(10_000)));
        run(&mut cluster, ms(1_000));
    }
    assert_eq!(cluster.app(nodes[0]).talk.store_status(id(2)), StoreStatus::Refused);
    write(&mut cluster, nodes[1], StoreWrite::new().remove("key"));
    run(&mut cluster, ms(1_000));
    assert_eq!(cluster.app(nodes[0]).talk.store_status(id(2)), StoreStatus::Current);
}

/// Creates a member that watches for exits, as those of the adapters do.
pub(crate) fn watching(number: usize, epoch: u64, runs: &Runs, seed: [u8; 32], now: Instant) -> App {
    let mut node = node(number, epoch, sealed(), seed, now);
    node.watch_exits();
    let mut app = App::new(Talk::new(node, TalkConfig::default()).unwrap(), runs.clone());
    if number > 0 {
        app.open(now, &[ECHO], SubscribeOptions::new());
    }
    app
}

#[test]
fn each_destination_waits_for_a_server_that_has_just_left_or_exited() {
    let is_server = |member: &Member<'_>| member.name().id() != id(0);
    let (any_where, all_where) =
        (OwnedDest::AnyWhere(Arc::new(is_server)), OwnedDest::Where(Arc::new(is_server)));
    let for_any_name =
        [Dest::Any, Dest::All, Dest::owner("key"), Dest::Nearest(1), any_where.dest(), all_where.dest()];
    let for_its_name = [Dest::One(id(1)), Dest::AnyWhere(&is_server), Dest::Where(&is_server)];
    for (exits, successor) in [(true, 1), (true, 2), (false, 1), (false, 2)] {
        let (mut cluster, runs) = (Cluster::new(19), Runs::default());
        cluster.network.set_kernel(Kernel::Linux);
        let [caller, server] =
            [0, 1].map(|number| cluster.add(addr(number), |seed, now| watching(number, 1, &runs, seed, now)));
        run(&mut cluster, ms(10_000));
        if !exits {
            leave(&mut cluster, server, None);
        }
        cluster.crash(server);
        run(&mut cluster, ms(500));
        let gone = cluster.app(caller).talk.node().member_by_id(id(1)).unwrap();
        assert_eq!(gone.has_exited(), exits);

        let dests = for_any_name.iter().chain(if successor == 1 { &for_its_name[..] } else { &[] });
        let options = CallOptions::new().timeout(ms(10_000));
        let calls: Vec<_> = dests.map(|&to| (to, cluster.ask(caller, to, ECHO, "call", options))).collect();
        run(&mut cluster, ms(2_000));
        match successor {
            1 => cluster.restart(server, |seed, now| watching(1, 2, &runs, seed, now)),
            _ => drop(cluster.add(addr(2), |seed, now| watching(2, 1, &runs, seed, now))),
        }
        run(&mut cluster, ms(7_000));
        for (to, call) in calls {
            let first = cluster.app(caller).replies[&call].first();
            assert!(
                matches!(first, Some((_, CallEvent::Answer { .. }))),
                "{to:?}, {exits}, {successor}: {first:?}"
            );
        }
    }
}

#[test]
fn the_exit_of_a_member_without_the_topic_delays_no_call() {
    let (mut cluster, runs) = (Cluster::new(20), Runs::default());
    cluster.network.set_kernel(Kernel::Linux);
    let [caller, other] =
        [0, 1].map(|number| cluster.add(addr(number), |seed, now| watching(number, 1, &runs, seed, now)));
    run(&mut cluster, ms(10_000));
    cluster.crash(other);
    run(&mut cluster, ms(500));
    let call = cluster.ask(caller, Dest::Any, NEWS, "call", CallOptions::new());
    run(&mut cluster, ms(1_100));
    let Some(CallEvent::Error(_, error)) = cluster.app(caller).reply(call) else { panic!("no error") };
    assert_eq!(error.kind(), CallErrorKind::NoHandler);
}

#[test]
fn no_response_to_one_run_of_a_caller_reaches_the_next() {
    let (mut cluster, nodes, runs) = slow_cluster(21, 200_000);
    for number in 0..10 {
        cluster.ask(
            nodes[0],
            Dest::One(id(1)),
            ECHO,
            vec![number; 8],
            CallOptions::new().timeout(ms(60_000)),
        );
    }
    cluster.with(nodes[1], |app, _| app.response = Some(body(300_000)));
    run(&mut cluster, ms(1_000));
    cluster.with(nodes[1], |app, _| (app.response, app.handling) = (None, ms(3_000)));
    cluster.restart(nodes[0], |seed, now| member(0, 2, false, &runs, seed, now));
    let calls: Vec<_> = (0..10)
        .map(|_| cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "new", CallOptions::new().timeout(ms(20_000))))
        .collect();
    run(&mut cluster, ms(20_000));
    let caller = cluster.app(nodes[0]);
    for call in calls {
        assert!(matches!(caller.reply(call), Some(CallEvent::Answer { body, .. }) if body == "new"));
    }
    assert_eq!(caller.talk.stats().answers_unexpected, 0, "the server has dropped its queued responses");
}

#[test]
fn messages_that_cannot_reach_their_member_are_a_warning_of_their_sender() {
    let (mut cluster, nodes, _) = cluster(31, 2);
    cluster.vanish(nodes[1]);
    assert_eq!(cluster.tell(nodes[0], Dest::One(id(1)), NEWS, "lost".into()), Ok(1));
    run(&mut cluster, ms(60_000));
    let warning = cluster.with(nodes[0], |app, _| app.talk.next_warning()).flatten();
    assert!(
        warning.as_ref().is_some_and(|it| it.starts_with("messages to \"m1\" may not have arrived, 1 ")),
        "{warning:?}"
    );
}

#[test]
fn a_message_from_before_the_join_that_finds_no_receiver_is_a_warning() {
    let (mut cluster, _, runs) = cluster(32, 2);
    let script = cluster.add(addr(2), |seed, now| member(2, 1, false, &runs, seed, now));
    let topic = TopicId::new("nobody", "raw");
    let told =
        cluster.with(script, |app, now| app.talk.tell_named(now, Dest::Any, topic, "nobody", Bytes::new()));
    assert_eq!(told, Some(Ok(1)));
    run(&mut cluster, ms(1_000));
    let warning = cluster.with(script, |app, _| app.talk.next_warning()).flatten();
    assert!(warning.as_ref().is_some_and(|it| it.contains("\"nobody\" from before the join")), "{warning:?}");
}
