//! Clusters of many members: forwarded messages, calls to all, and simultaneous first contacts.

use std::collections::BTreeSet;

use sim::{Cluster, Link, NodeId, StreamFaults};
use swim_core::{Instant, MemberId};
use swim_talk::{
    Bytes, CallErrorKind, CallEvent, CallId, CallOptions, Delivery, Dest, Loss, SubscribeOptions, TopicId,
};

use crate::app::{App, Apps as _, ECHO, NEWS, cluster, forwarding, id, ms, run};

/// Returns the milliseconds until all other members have received what `send` sends.
fn time_to_all(cluster: &mut Cluster<App>, nodes: &[NodeId], send: impl FnOnce(&mut App, Instant)) -> u128 {
    let began = cluster.now();
    cluster.with(nodes[0], send);
    run(cluster, ms(2_000));
    let last = |&node| cluster.app(node).delivered.last().unwrap().0;
    let slowest = nodes[1..].iter().map(last).max().unwrap();
    assert!(nodes[1..].iter().all(|node| last(node) >= began), "some have received nothing");
    slowest.since(began).as_millis()
}

// 100 members suffice: the unit tests of `routing` show the same number of hops for 1 500.
#[depth::large_test]
fn a_broadcast_reaches_100_members_in_two_hops_and_a_message_in_one() {
    let (mut cluster, nodes, _) = cluster(61, 100);
    cluster.network.set_links(Link { latency: ms(10)..=ms(10), loss: 0.0 });
    let broadcast = |app: &mut App, now| {
        app.talk.broadcast(now, NEWS, "news".into()).unwrap();
    };
    time_to_all(&mut cluster, &nodes, broadcast);
    assert_eq!(time_to_all(&mut cluster, &nodes, broadcast), 20);
    let links = cluster.app(nodes[0]).talk.stats().links_opened;
    assert!(links <= 40, "{links} links");
    let tell = |app: &mut App, now| assert_eq!(app.talk.tell(now, Dest::All, NEWS, "told".into()), Ok(99));
    time_to_all(&mut cluster, &nodes, tell);
    assert_eq!(time_to_all(&mut cluster, &nodes, tell), 10);
    for node in &nodes[1..] {
        assert_eq!(cluster.app(*node).bodies(), ["news", "news", "told", "told"]);
    }
}

#[test]
fn a_forwarded_call_ends_with_the_last_response() {
    let (mut cluster, nodes, runs) = forwarding(62, 30, 6);
    cluster.network.set_links(Link { latency: ms(10)..=ms(10), loss: 0.0 });
    cluster.with(nodes[7], |app, _| app.handling = ms(60_000));
    let ask =
        |app: &mut App, now| app.ask(now, Dest::All, ECHO, format!("{now}"), CallOptions::default().acks());
    let outcome = |cluster: &Cluster<App>, call| {
        let replies = cluster.app(nodes[0]).replies[&call].clone();
        let answered: BTreeSet<MemberId> = replies
            .iter()
            .filter_map(
                |(_, reply)| if let CallEvent::Answer { from, .. } = reply { Some(*from) } else { None },
            )
            .collect();
        let acks = replies.iter().filter(|(_, reply)| matches!(reply, CallEvent::Ack(_))).count();
        (answered, acks, replies.last().cloned().unwrap())
    };
    let slow = cluster.with(nodes[0], ask).unwrap();
    run(&mut cluster, ms(5_100));
    let (answered, acks, (_, done)) = outcome(&cluster, slow);
    assert_eq!((answered.len(), acks, done), (28, 29, CallEvent::Done { unanswered: vec![id(7)] }));
    cluster.with(nodes[7], |app, _| app.handling = ms(0));
    let (began, quick) = (cluster.now(), cluster.with(nodes[0], ask).unwrap());
    run(&mut cluster, ms(1_000));
    let (answered, acks, (ended, done)) = outcome(&cluster, quick);
    assert_eq!((answered.len(), acks, done), (29, 29, CallEvent::Done { unanswered: vec![] }));
    assert!(ended.since(began) <= ms(200), "{}", ended.since(began).as_millis());
    assert!(runs.borrow().values().all(|&runs| runs == 1));
}

#[test]
fn cancelling_a_forwarded_call_cancels_it_on_all_members() {
    let (mut cluster, nodes, _) = forwarding(63, 20, 4);
    for &node in &nodes {
        cluster.with(node, |app, _| app.reads = false);
    }
    let ask = |app: &mut App, now| {
        app.talk.ask(now, Dest::All, ECHO, "all".into(), CallOptions::default()).unwrap()
    };
    let call = cluster.with(nodes[0], ask).unwrap();
    run(&mut cluster, ms(500));
    cluster.with(nodes[0], |app, now| app.talk.cancel(now, call));
    run(&mut cluster, ms(500));
    for &node in &nodes[1..] {
        let delivery = cluster.with(node, |app, now| app.talk.next_delivery(now, app.inboxes[0])).unwrap();
        assert_eq!(delivery, None);
    }
}

#[test]
fn a_crashed_forwarder_loses_no_broadcast() {
    for seed in depth::cases(0..3) {
        let (mut cluster, nodes, _) = forwarding(seed, 20, 4);
        let send = |cluster: &mut Cluster<App>, text: &'static str| {
            cluster.with(nodes[0], |app, now| {
                app.talk.broadcast(now, NEWS, text.into()).unwrap();
                app.talk.tell(now, Dest::All, NEWS, text.into()).unwrap();
            });
        };
        send(&mut cluster, "first");
        run(&mut cluster, ms(3_000));
        let forwards = |&node: &NodeId| cluster.app(node).talk.stats().messages_forwarded > 0;
        let forwarder = nodes[1..].iter().copied().find(forwards).expect("a forwarder");
        send(&mut cluster, "second");
        cluster.crash(forwarder);
        run(&mut cluster, ms(2_800)); // 14 gossip rounds
        for &node in nodes[1..].iter().filter(|&&node| node != forwarder) {
            let delivered = &cluster.app(node).delivered;
            let broadcasts = delivered.iter().filter(
                |(_, delivery)| matches!(delivery, Delivery::Message(message) if message.stamp().is_some()),
            );
            assert_eq!(broadcasts.count(), 2, "seed {seed}: {node:?}");
            // Other messages that it did not forward are reported as missed.
            let told = delivered.iter().filter(|(_, delivery)| match delivery {
                Delivery::Message(message) => message.stamp().is_none(),
                missed => matches!(missed, Delivery::Lost(Loss::Missed { count: 1, .. })),
            });
            assert_eq!(told.count(), 2, "seed {seed}: {node:?}");
        }
    }
}

fn replies(cluster: &Cluster<App>, node: NodeId, call: CallId) -> Vec<CallEvent> {
    let replies = &cluster.app(node).replies[&call];
    replies.iter().map(|(_, reply)| reply.clone()).collect()
}

#[test]
fn a_member_that_fails_during_a_call_to_all_is_reported_once() {
    let (mut cluster, nodes, _) = cluster(210, 4);
    cluster.with(nodes[2], |app, _| app.handling = ms(60_000));
    let ask = CallOptions::new().timeout(ms(40_000));
    let call = cluster.ask(nodes[0], Dest::All, ECHO, "hi", ask);
    run(&mut cluster, ms(1_000));
    cluster.crash(nodes[2]);
    run(&mut cluster, ms(45_000));
    let replies = replies(&cluster, nodes[0], call);
    let faults =
        replies.iter().filter(|reply| matches!(reply, CallEvent::Error(Some(from), _) if *from == id(2)));
    assert_eq!((replies.len(), faults.count()), (4, 1), "{replies:?}");
    assert_eq!(replies.last(), Some(&CallEvent::Done { unanswered: vec![] }));
}

#[test]
fn a_call_to_all_waits_for_a_handler_and_fails_without_one() {
    let (mut cluster, nodes, _) = cluster(211, 3);
    let late = TopicId::new("late", "raw");
    let ask = CallOptions::new().wait_for_handler(ms(4_000));
    let mut call = |to: Dest<'_>, topic| cluster.ask(nodes[0], to, topic, "hi", ask);
    let served = call(Dest::All, late);
    let unknown = call(Dest::All, TopicId::new("unknown", "raw"));
    let unmatched = call(Dest::Where(&|_| false), ECHO);
    run(&mut cluster, ms(100));
    let is_none = |reply: &CallEvent| match reply {
        CallEvent::Error(None, why) => why.kind() == CallErrorKind::NoHandler,
        _ => false,
    };
    let ends_without = |replies: Vec<CallEvent>| {
        assert!(matches!(&replies[..], [fault, CallEvent::Done { .. }] if is_none(fault)), "{replies:?}");
    };
    // A condition selects the members when the call starts, so it does not wait.
    ends_without(replies(&cluster, nodes[0], unmatched));
    assert!(replies(&cluster, nodes[0], unknown).is_empty());
    cluster.open(nodes[2], &[late], SubscribeOptions::new());
    run(&mut cluster, ms(5_000));
    ends_without(replies(&cluster, nodes[0], unknown));
    let answer = CallEvent::Answer { from: id(2), body: Bytes::from("hi"), last: true };
    assert_eq!(replies(&cluster, nodes[0], served), [answer, CallEvent::Done { unanswered: vec![] }]);
}

#[test]
fn handlers_run_to_their_end_after_a_cancelled_call_with_that_option() {
    for (ask, expected) in [(CallOptions::new(), 0), (CallOptions::new().run_to_end(), 3)] {
        let (mut cluster, nodes, _) = cluster(212, 4);
        for &node in &nodes {
            cluster.with(node, |app, _| app.handling = ms(2_000));
        }
        let call = cluster.ask(nodes[0], Dest::All, ECHO, "hi", ask);
        run(&mut cluster, ms(500));
        cluster.with(nodes[0], |app, now| app.talk.cancel(now, call));
        run(&mut cluster, ms(3_000));
        let answered: u32 = cluster.machines().iter().map(|(_, app)| app.answered).sum();
        assert_eq!(answered, expected);
    }
}

#[test]
fn a_new_service_takes_over_from_an_older_one_of_the_same_member() {
    let (mut cluster, nodes, _) = cluster(213, 2);
    cluster.with(nodes[1], |app, _| app.reads = false);
    let first = cluster.with(nodes[1], |app, _| app.inboxes[0]).unwrap();
    let inbox_of_a_request = |cluster: &mut Cluster<App>| {
        cluster.ask(nodes[0], Dest::Any, ECHO, "hi", CallOptions::new());
        run(cluster, ms(500));
        let inboxes = cluster.with(nodes[1], |app, now| {
            let inboxes = app.inboxes.clone().into_iter();
            inboxes.filter(|&inbox| app.talk.next_delivery(now, inbox).is_some()).collect::<Vec<_>>()
        });
        inboxes.unwrap()
    };
    assert_eq!(inbox_of_a_request(&mut cluster), [first]);
    let second = cluster.with(nodes[1], |app, now| {
        app.open(now, &[ECHO], SubscribeOptions::new());
        app.inboxes[2]
    });
    let second = second.unwrap();
    assert_eq!(inbox_of_a_request(&mut cluster), [second]);
    cluster.with(nodes[1], |app, now| app.talk.close(now, second));
    assert_eq!(inbox_of_a_request(&mut cluster), [first]);
}

#[depth::large_test]
fn simultaneous_first_messages_to_one_member_all_arrive() {
    for (seed, work) in [(0, 0), (1, 5)] {
        let (mut cluster, nodes, _) = cluster(seed, 60);
        cluster.set_service_time(nodes[1], ms(work));
        let mut calls = Vec::new();
        for &node in &nodes[2..] {
            cluster.with(node, |app, now| {
                for number in 0..10_u8 {
                    app.talk.tell(now, Dest::One(id(1)), NEWS, vec![number; 500].into()).unwrap();
                }
            });
            let ask = |app: &mut App, now| {
                app.ask(now, Dest::One(id(1)), ECHO, format!("{now}"), CallOptions::default())
            };
            calls.push((node, cluster.with(node, ask).unwrap()));
        }
        run(&mut cluster, ms(20_000));
        assert_eq!(cluster.app(nodes[1]).bodies().len(), 58 * 10, "seed {seed}");
        let is_answered = |(node, call)| {
            let reply = cluster.app(node).reply(call).cloned();
            matches!(reply, Some(CallEvent::Answer { .. }))
        };
        assert!(work > 0 || calls.into_iter().all(is_answered), "seed {seed}");
    }
}

#[test]
fn first_messages_arrive_although_connections_are_reset_while_they_open() {
    for seed in depth::cases(0..20) {
        let (mut cluster, nodes, _) = cluster(seed, 3);
        cluster.network.set_streams(StreamFaults { reset: 0.3, ..StreamFaults::default() });
        for to in [Dest::All, Dest::One(id(1))] {
            for _ in 0..5 {
                cluster.tell(nodes[2], to, NEWS, vec![0; 5_000].into()).unwrap();
            }
            run(&mut cluster, ms(100));
        }
        cluster.network.set_streams(StreamFaults::default());
        run(&mut cluster, ms(60_000));
        let reader = cluster.app(nodes[1]);
        assert_eq!((reader.bodies().len(), reader.delivered.len()), (10, 10), "seed {seed}");
    }
}
