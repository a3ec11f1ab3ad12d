//! Guarantees that hold for drawn topics, lengths and faults. Each test runs a few fixed seeds, and prints them.

use std::collections::BTreeMap;

use sim::{Cluster, NodeId, Rng};
use swim_talk::internal::SubscribeInternals as _;
use swim_talk::{
    Bytes, CallEvent, CallOptions, Delivery, Dest, Loss, StoreConfig, StoreWrite, SubscribeOptions, TopicId,
};

use crate::app::{
    App, Apps as _, ECHO, NEWS, cluster, for_each_seed, forwarding, id, ms, run, run_until_whole,
};

/// Returns a body that starts with its number. Its length is of any magnitude up to several frames.
fn body(rng: &mut Rng, number: u8) -> Bytes {
    let len = usize::try_from(rng.scaled(1..=200_000)).unwrap();
    (0..=250).cycle().skip(number.into()).take(len).collect()
}

/// Lets some time pass, and sometimes splits or heals the cluster.
fn disturb(cluster: &mut Cluster<App>, nodes: &[NodeId], rng: &mut Rng) {
    let mut nodes = nodes.to_vec();
    rng.shuffle(&mut nodes);
    let (one, other) = nodes.split_at(1 + rng.index(nodes.len() - 1));
    match rng.below(8) {
        0 => cluster.network.partition(&[one, other]),
        1 | 2 => cluster.network.repair(),
        _ => {}
    }
    run(cluster, ms(rng.scaled(1..=3_000)));
}

fn heal(cluster: &mut Cluster<App>, nodes: &[NodeId]) {
    cluster.network.repair();
    run_until_whole(cluster, nodes.len());
    // Connections resume slowly after a partition.
    run(cluster, ms(120_000));
}

#[test]
fn others_know_the_topics_of_a_member_and_which_it_serves() {
    for_each_seed(6, |seed, rng| {
        let (mut cluster, nodes, _) = cluster(seed, 2);
        let topic = |number: usize| TopicId::new(&number.to_string(), "raw");
        let mut open = BTreeMap::new();
        // The number of topics approaches this one from below.
        let most = if seed % 2 == 0 { 224 } else { 504 };
        for _ in 0..3 {
            cluster.with(nodes[0], |app, now| {
                for number in 0..most {
                    if let Some((inbox, _)) = rng.chance(0.2).then(|| open.remove(&number)).flatten() {
                        app.talk.close(now, inbox);
                    } else if !open.contains_key(&number) && rng.chance(0.9) {
                        let serves = rng.chance(0.5);
                        let options = if serves {
                            SubscribeOptions::new()
                        } else {
                            SubscribeOptions::new().messages_only()
                        };
                        open.insert(number, (app.talk.open(now, &[topic(number)], options).unwrap(), serves));
                    }
                }
            });
            run(&mut cluster, ms(10_000));
            for number in 0..most {
                let serves = open.get(&number).map(|&(_, serves)| serves);
                let receivers = cluster.tell(nodes[1], Dest::All, topic(number), Bytes::new());
                assert_eq!(receivers, Ok(usize::from(serves.is_some())), "topic {number}");
                let serving =
                    cluster.with(nodes[1], |app, now| app.talk.serving(now, topic(number))).unwrap();
                assert_eq!(serving == [id(0)], serves == Some(true), "topic {number}");
            }
        }
    });
}

#[test]
fn later_registers_are_used_only_beyond_252_topics() {
    let (mut cluster, nodes, _) = cluster(0, 2);
    cluster.with(nodes[0], |app, now| {
        for count in 1..=504_u64 {
            app.talk.open(now, &[TopicId::from_raw(count)], SubscribeOptions::new()).unwrap();
            assert_eq!(app.talk.node().local().register("talk/54").is_some(), count > 252, "{count}");
        }
    });
}

#[test]
fn messages_of_any_length_arrive_whole_and_in_order() {
    for_each_seed(8, |seed, rng| {
        let (mut cluster, nodes, _) = forwarding(seed, 5, 2 + rng.index(4));
        let sent: Vec<Bytes> = (0..30).map(|number| body(rng, number)).collect();
        for body in &sent {
            assert_eq!(cluster.tell(nodes[0], Dest::All, NEWS, body.clone()), Ok(4));
            if rng.chance(0.3) {
                run(&mut cluster, ms(rng.scaled(1..=100)));
            }
        }
        run(&mut cluster, ms(5_000));
        for &node in &nodes[1..] {
            assert!(cluster.app(node).bodies() == sent, "{node:?}");
        }
    });
}

#[test]
fn across_partitions_each_message_arrives_in_order_or_is_reported_as_missed() {
    for_each_seed(12, |seed, rng| {
        let (mut cluster, nodes, _) = cluster(seed, 3);
        let mut sent = 0;
        for _ in 0..30 {
            sent += u8::from(cluster.tell(nodes[0], Dest::One(id(1)), NEWS, body(rng, sent)).is_ok());
            disturb(&mut cluster, &nodes, rng);
        }
        heal(&mut cluster, &nodes);
        let mut next = 0;
        for (_, delivery) in &cluster.app(nodes[1]).delivered {
            match delivery {
                Delivery::Message(message) => {
                    assert_eq!(u64::from(message.body()[0]), next);
                    next += 1;
                }
                Delivery::Lost(Loss::Missed { count, .. }) => next += count,
                other => panic!("{other:?}"),
            }
        }
        assert_eq!(next, u64::from(sent));
    });
}

#[test]
fn across_partitions_each_call_ends_once_and_runs_at_most_once() {
    for_each_seed(12, |seed, rng| {
        let (mut cluster, nodes, runs) = cluster(seed, 4);
        let mut calls = Vec::new();
        for number in 0..30 {
            let to = *rng.pick(&[Dest::Any, Dest::One(id(1)), Dest::Owner(&"key")]).unwrap();
            let body = body(rng, number);
            calls.push((cluster.ask(nodes[0], to, ECHO, body.clone(), CallOptions::new()), body));
            disturb(&mut cluster, &nodes, rng);
        }
        heal(&mut cluster, &nodes);
        for (call, request) in calls {
            let started: u32 =
                runs.borrow().iter().filter(|((body, _), _)| *body == request).map(|(_, runs)| runs).sum();
            match cluster.app(nodes[0]).reply(call) {
                Some(CallEvent::Answer { body, .. }) => {
                    assert!(*body == request && started == 1, "{started}");
                }
                Some(CallEvent::Error(_, fault)) => {
                    assert!(started <= u32::from(fault.kind().may_have_run()), "{fault}");
                }
                other => panic!("{other:?}"),
            }
        }
    });
}

#[test]
fn after_partitions_all_members_have_the_same_key_values() {
    for_each_seed(8, |seed, rng| {
        let (mut cluster, nodes, _) = cluster(seed, 3);
        let mut expected = vec![BTreeMap::new(); nodes.len()];
        for number in 0..40 {
            // Each member writes at least once, which opens its store.
            let (owner, key) = (usize::from(number) % nodes.len(), rng.below(4).to_string());
            let value = rng.chance(0.7).then(|| body(rng, number));
            let write = match value.clone() {
                Some(value) => StoreWrite::new().set(&*key, value),
                None => StoreWrite::new().remove(&*key),
            };
            expected[owner].insert(key, value);
            let written =
                cluster.with(nodes[owner], |app, now| app.talk.open_store(now, StoreConfig::new(), write));
            assert_eq!(written, Some(Ok(())));
            disturb(&mut cluster, &nodes, rng);
        }
        heal(&mut cluster, &nodes);
        for &node in &nodes {
            for (owner, expected) in expected.iter().enumerate() {
                let copy = cluster.app(node).talk.store_of(id(owner)).unwrap();
                assert!(
                    expected.iter().all(|(key, value)| copy.get(key) == value.as_ref()),
                    "{node:?} of {owner}"
                );
            }
        }
    });
}
