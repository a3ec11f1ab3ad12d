//! Published messages.

use swim_core::{Instant, Keyring, Machine};
use swim_talk::{Bytes, Dest, SendError, SubscribeOptions, Talk, TalkConfig, TopicId};

use crate::app::{App, Apps as _, NEWS, cluster, id, ms, node, run};

#[test]
fn a_message_reaches_all_subscribers_in_order() {
    let (mut cluster, nodes, _) = cluster(31, 5);
    let bodies: Vec<Bytes> = (0..1_000).map(|number: u32| number.to_string().into()).collect();
    for body in &bodies {
        assert_eq!(cluster.tell(nodes[1], Dest::All, NEWS, body.clone()), Ok(4));
    }
    run(&mut cluster, ms(100));
    for &node in &nodes[1..] {
        assert_eq!(cluster.app(node).bodies(), bodies);
    }
    assert!(cluster.app(nodes[0]).bodies().is_empty());
}

#[test]
fn a_subscriber_to_a_parent_topic_receives_all_messages_below_it() {
    let (mut cluster, nodes, _) = cluster(32, 3);
    let topic = |name| TopicId::new(name, "raw");
    cluster.open(nodes[1], &[topic("sensors/"), topic("sensors/hall/light")], SubscribeOptions::default());
    cluster.open(nodes[2], &[topic("sensors/hall/light")], SubscribeOptions::default());
    run(&mut cluster, ms(2_000));
    for (name, receivers) in [("sensors/hall/light", 2), ("sensors/hall", 1), ("sensors", 0), ("sensor", 0)] {
        let told = cluster.tell(nodes[0], Dest::All, topic(name), name.into());
        assert_eq!(told, Ok(receivers), "{name}");
    }
    run(&mut cluster, ms(100));
    let bodies = |number: usize| cluster.app(nodes[number]).bodies();
    assert_eq!(bodies(1), ["sensors/hall/light", "sensors/hall"]);
    assert_eq!(bodies(2), ["sensors/hall/light"]);
}

/// A program with one inbox for several formats chooses the decoder by it.
#[test]
fn the_topic_of_a_message_is_under_the_one_of_its_subscription() {
    let (mut cluster, nodes, _) = cluster(35, 2);
    let [raw, json] = ["raw", "json"].map(|format| TopicId::new("shop/", format));
    cluster.open(nodes[1], &[raw, json], SubscribeOptions::default());
    run(&mut cluster, ms(2_000));
    let sent = [("shop/orders", "raw"), ("shop/prices/tea", "json"), ("shop/orders", "json")];
    for (name, format) in sent {
        let topic = TopicId::new(name, format);
        for to in [Dest::All, Dest::One(id(1))] {
            assert_eq!(cluster.tell(nodes[0], to, topic, format.into()), Ok(1));
        }
        cluster.with(nodes[0], |app, now| app.talk.broadcast(now, topic, format.into()).unwrap());
        run(&mut cluster, ms(100));
    }
    let topics = cluster.app(nodes[1]).messages().map(|message| (message.topic(), message.body()));
    let read: Vec<_> =
        topics.map(|(topic, body)| (topic.is_under(raw), topic.is_under(json), &body[..])).collect();
    let [first, second] = [(true, false, &b"raw"[..]), (false, true, &b"json"[..])];
    assert_eq!(read, [[first; 3], [second; 3], [second; 3]].concat());
}

#[test]
fn messages_to_unknown_members_and_long_messages_are_rejected() {
    let (mut cluster, nodes, _) = cluster(33, 2);
    let tell = |to: Dest<'static>, len: usize| {
        move |app: &mut App, now: Instant| app.talk.tell(now, to, NEWS, vec![0; len].into())
    };
    assert_eq!(cluster.with(nodes[0], tell(Dest::One(id(9)), 1)), Some(Err(SendError::UnknownMember)));
    let long = cluster.with(nodes[0], tell(Dest::All, (16 << 20) + 1));
    assert!(matches!(long, Some(Err(SendError::TooLong { .. }))), "{long:?}");
}

#[test]
fn without_identities_only_messages_to_itself_are_proven() {
    let (mut cluster, nodes, _) = cluster(34, 3);
    cluster.with(nodes[1], |app, now| {
        for to in [1, 2] {
            app.talk.tell(now, Dest::One(id(to)), NEWS, "told".into()).unwrap();
        }
        app.talk.broadcast(now, NEWS, "broadcast".into()).unwrap();
    });
    run(&mut cluster, ms(100));
    let proven = |number: usize| cluster.app(nodes[number]).proven();
    assert_eq!(proven(1), [("broadcast".into(), false), ("told".into(), true)].into());
    assert_eq!(proven(2), [("broadcast".into(), false), ("told".into(), false)].into());
}

#[test]
fn members_with_and_without_messages_form_one_cluster() {
    enum Either {
        Plain(Box<swim_core::Node>),
        WithMessages(Box<App>),
    }
    macro_rules! each {
        ($either:expr, $machine:ident => $call:expr) => {
            match $either {
                Either::Plain($machine) => $call,
                Either::WithMessages($machine) => $call,
            }
        };
    }
    impl Machine for Either {
        type Event = swim_core::Event;
        fn handle_datagram(&mut self, now: Instant, from: &swim_core::Addr, datagram: &mut [u8]) {
            each!(self, it => it.handle_datagram(now, from, datagram));
        }
        fn handle_stream(
            &mut self,
            now: Instant,
            stream: swim_core::StreamId,
            input: swim_core::StreamInput<'_>,
        ) {
            each!(self, it => it.handle_stream(now, stream, input));
        }
        fn handle_timeout(&mut self, now: Instant) {
            each!(self, it => it.handle_timeout(now));
        }
        fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<swim_core::Transmit> {
            each!(self, it => it.poll_transmit(buf))
        }
        fn poll_event(&mut self) -> Option<swim_core::Event> {
            each!(self, it => it.poll_event())
        }
        fn poll_timeout(&self) -> Option<Instant> {
            each!(self, it => it.poll_timeout())
        }
    }
    for seed in depth::cases(0..5) {
        let mut cluster = sim::Cluster::new(seed);
        let nodes: Vec<_> = (0..6)
            .map(|number| {
                cluster.add(crate::app::addr(number), |seed, now| {
                    let node = node(number, 1, Keyring::plain(), seed, now);
                    if number % 2 == 0 {
                        return Either::Plain(Box::new(node));
                    }
                    let talk = Talk::new(node, TalkConfig::default()).unwrap();
                    let mut app = App::new(talk, crate::app::Runs::default());
                    app.open(now, &[NEWS], SubscribeOptions::default());
                    Either::WithMessages(Box::new(app))
                })
            })
            .collect();
        cluster.run_for(ms(10_000));
        // While all start, a register can overtake the news of its owner.
        let drops_of = |cluster: &sim::Cluster<Either>| -> Vec<_> {
            let plain = cluster.machines().iter().filter_map(|(_, either)| match either {
                Either::Plain(node) => Some(node),
                Either::WithMessages(_) => None,
            });
            plain.flat_map(|node| node.stats().drops().filter(|&(_, count)| count > 0)).collect()
        };
        let at_start = drops_of(&cluster);
        assert!(
            at_start.iter().all(|&(reason, _)| reason == swim_core::DropReason::UnknownOwner),
            "seed {seed}"
        );
        let told = cluster.with(nodes[1], |either, now| match either {
            Either::WithMessages(app) => app.talk.tell(now, Dest::All, NEWS, "hello".into()),
            Either::Plain(_) => unreachable!(),
        });
        assert_eq!(told, Some(Ok(3)), "seed {seed}");
        cluster.run_for(ms(100));
        assert_eq!(cluster.violation(), None);
        assert_eq!(drops_of(&cluster), at_start, "seed {seed}");
        for (_, either) in cluster.machines().iter() {
            match either {
                Either::Plain(node) => assert_eq!(node.members().len(), 6),
                Either::WithMessages(app) => {
                    assert_eq!(app.talk.node().members().len(), 6);
                    assert_eq!(app.bodies(), ["hello"]);
                }
            }
        }
    }
}

#[test]
fn each_subscription_counts_once_towards_the_limit_of_topics() {
    let (mut cluster, nodes, _) = cluster(9, 2);
    let room = |number: usize, below: &str| TopicId::new(&format!("room-{number}/{below}"), "raw");
    let open =
        |number| move |app: &mut App, now| app.talk.open(now, &[room(number, "")], SubscribeOptions::new());
    for number in 0..504 {
        assert!(cluster.with(nodes[0], open(number)).unwrap().is_ok(), "{number}");
    }
    let error = cluster.with(nodes[0], open(504)).unwrap().unwrap_err();
    assert!(error.to_string().contains("504 topics"), "{error}");
    run(&mut cluster, ms(10_000));
    assert_eq!(cluster.tell(nodes[1], Dest::All, room(503, "door"), Bytes::new()), Ok(1));
}

#[test]
fn a_member_is_addressed_by_its_name() {
    let (mut cluster, nodes, _) = cluster(10, 3);
    for (name, sent) in
        [("m2", Ok(1)), ("m9", Err(SendError::UnknownMember)), ("", Err(SendError::UnknownMember))]
    {
        assert_eq!(cluster.tell(nodes[0], Dest::named(name), NEWS, name.into()), sent);
    }
    run(&mut cluster, ms(100));
    assert_eq!([1, 2].map(|member| cluster.app(nodes[member]).bodies()), [vec![], vec![Bytes::from("m2")]]);
}
