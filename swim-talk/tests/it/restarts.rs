//! Calls to a member whose service, process or connections have just come back.

use sim::{Cluster, NodeId, Verdict};
use swim_core::{Instant, State};
use swim_talk::{CallErrorKind, CallEvent, CallId, CallOptions, Dest, SubscribeOptions, TopicId};

use crate::app::{App, Apps as _, ECHO, Members, cluster, id, member, ms, run};
use crate::jobs::Queue;

/// Returns the time of the reply to a call, and its error unless it is a response.
fn result(
    cluster: &Cluster<App>,
    node: NodeId,
    call: CallId,
) -> Option<(Instant, Result<(), CallErrorKind>)> {
    match cluster.app(node).replies[&call].first()? {
        (at, CallEvent::Answer { .. }) => Some((*at, Ok(()))),
        (at, CallEvent::Error(_, error)) => Some((*at, Err(error.kind()))),
        other => panic!("{other:?}"),
    }
}

fn stop_serving(cluster: &mut Cluster<App>, node: NodeId) {
    cluster.with(node, |app, now| app.talk.close(now, app.inboxes.remove(0)));
}

#[test]
fn a_patient_call_is_answered_when_the_only_server_serves_again() {
    for to in [Dest::owner("key"), Dest::One(id(1)), Dest::Any] {
        for pause in [30, 300, 2_000] {
            println!("{to:?} after {pause} ms");
            let (mut cluster, nodes, runs) = cluster(300, 2);
            let call = cluster.ask(nodes[0], to, ECHO, "hi", CallOptions::keep_trying(ms(30_000)));
            stop_serving(&mut cluster, nodes[1]);
            run(&mut cluster, ms(pause));
            assert_eq!(result(&cluster, nodes[0], call), None);
            cluster.open(nodes[1], &[ECHO], SubscribeOptions::new());
            run(&mut cluster, ms(1_200));
            assert!(matches!(result(&cluster, nodes[0], call), Some((_, Ok(())))));
            assert_eq!(runs.borrow().values().sum::<u32>(), 1);
        }
    }
}

#[test]
fn callers_skip_an_owner_that_has_stopped_serving_while_another_one_serves() {
    let (mut cluster, nodes, _) = cluster(301, 4);
    let owners = cluster.with(nodes[0], |app, now| app.talk.owners(now, ECHO, b"key", 2)).unwrap();
    let first = (1..4).find(|&number| id(number) == owners[0]).unwrap();
    let options = CallOptions::keep_trying(ms(30_000));
    stop_serving(&mut cluster, nodes[first]);
    let calls: Vec<_> = nodes
        .iter()
        .map(|&node| (node, cluster.ask(node, Dest::owner("key"), ECHO, "hi", options)))
        .collect();
    run(&mut cluster, ms(200));
    for (node, call) in calls {
        let reply = cluster.app(node).reply(call);
        assert!(matches!(reply, Some(CallEvent::Answer { from, .. }) if *from == owners[1]), "{reply:?}");
    }
}

/// Restarts the server without its service, and returns when the caller knows the new process.
fn restart_without_service(seed: u64, has_left: bool) -> Members {
    let (mut cluster, nodes, runs) = cluster(seed, 3);
    let before = cluster.app(nodes[2]).talk.node().local().epoch();
    if has_left {
        cluster.with(nodes[2], |app, now| app.talk.leave(now));
        run(&mut cluster, ms(3_000));
    }
    cluster.crash(nodes[2]);
    cluster.restart(nodes[2], |seed, now| member(2, 2, false, &runs, seed, now));
    let is_known = |cluster: &Cluster<App>| {
        cluster.app(nodes[0]).talk.node().member_by_id(id(2)).is_some_and(|it| it.epoch() > before)
    };
    assert!(cluster.run_until(cluster.now() + ms(5_000), is_known).is_some());
    (cluster, nodes, runs)
}

#[test]
fn a_call_by_name_waits_for_the_service_of_a_member_that_has_just_restarted() {
    for has_left in [false, true] {
        for options in [CallOptions::new(), CallOptions::keep_trying(ms(30_000))] {
            let (mut cluster, nodes, _) = restart_without_service(302, has_left);
            let call = cluster.ask(nodes[0], Dest::One(id(2)), ECHO, "hi", options);
            run(&mut cluster, ms(300));
            cluster.open(nodes[2], &[ECHO], SubscribeOptions::new());
            run(&mut cluster, ms(600));
            assert!(matches!(result(&cluster, nodes[0], call), Some((_, Ok(())))), "{has_left}, {options:?}");
        }
    }
}

#[test]
fn a_wrong_topic_at_a_named_member_waits_only_after_its_restart_or_if_the_caller_says_so() {
    const WRONG: TopicId = TopicId::new("test/ehco", "raw");
    let (mut cluster, nodes, _) = restart_without_service(303, true);
    let wait = |time| CallOptions::new().wait_for_handler(ms(time));
    let cases = [
        (0, 1, CallOptions::new(), 0),
        (0, 2, CallOptions::new(), 1_000),
        (0, 2, wait(0), 0),
        (0, 1, wait(2_000), 2_000),
        (30_000, 2, CallOptions::new(), 0),
    ];
    for (later, callee, options, expected) in cases {
        run(&mut cluster, ms(later));
        let began = cluster.now();
        let call = cluster.ask(nodes[0], Dest::One(id(callee)), WRONG, "hi", options);
        run(&mut cluster, ms(expected + 100));
        let Some((at, Err(CallErrorKind::NoHandler))) = result(&cluster, nodes[0], call) else {
            panic!("{:?} with {options:?}", cluster.app(nodes[0]).reply(call))
        };
        assert!(at.since(began) >= ms(expected), "{:?} with {options:?}", at.since(began));
    }
}

/// Starts a call whose callee lists the caller as failed, and does not hear its refutation.
fn call_while_listed_as_failed() -> Queue {
    let mut queue = Queue::new(1, 1, 1, 1);
    let (caller, worker) = (queue.nodes[0], queue.nodes[1]);
    queue.cluster.pause(caller);
    queue.run(30_000);
    queue.cluster.network.add_rule(|_, _, _, _: &[u8]| Verdict::Drop);
    queue.cluster.resume(caller);
    queue.submit_with(0, Dest::One(id(1)), ms(300), CallOptions::new());
    queue.run(100);
    assert_eq!(queue.runs.borrow().len(), 1);
    assert_eq!(queue.cluster.app(worker).talk.node().member_by_id(id(0)).unwrap().state(), State::Dead);
    // Any change of its table makes the callee review its connections.
    queue.cluster.with(worker, |app, now| app.talk.set(now, "load", b"1")).unwrap().unwrap();
    queue
}

#[test]
fn a_callee_keeps_a_connection_that_a_member_has_opened_after_it_was_declared_dead() {
    let mut queue = call_while_listed_as_failed();
    queue.run(1_000);
    assert!(matches!(result(&queue.cluster, queue.nodes[0], queue.calls[0].1), Some((_, Ok(())))));
}

#[test]
fn such_a_connection_closes_if_its_member_stays_dead() {
    let Queue { mut cluster, nodes, .. } = call_while_listed_as_failed();
    cluster.vanish(nodes[0]);
    // The first moment counts, because the callee dials a failed member now and then.
    let is_closed = |cluster: &Cluster<App>| cluster.streams(nodes[1]) == 0;
    assert!(cluster.run_until(cluster.now() + ms(75_000), is_closed).is_some());
}
