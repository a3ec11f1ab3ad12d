//! What senders know of the topics of other members.

use sim::{Cluster, NodeId};
use swim_core::RegisterError;
use swim_talk::internal::SubscribeInternals as _;
use swim_talk::{
    Bytes, CallOptions, Delivery, Dest, Loss, Raw, SendError, SubscribeOptions, Topic, TopicId, WhenFull,
};

use crate::app::{App, Apps as _, ECHO, cluster, id, ms, run};
use crate::lifetime::flush;

#[test]
fn a_message_by_name_reaches_a_prefix_after_messages_by_id() {
    let topic = TopicId::new("jobs/done", "raw");
    // From the second on, they form a batch.
    for by_id in [1, 3] {
        let (mut cluster, nodes, _) = cluster(1, 3);
        cluster.open(nodes[1], &[TopicId::new("jobs/", "raw")], SubscribeOptions::new());
        cluster.open(nodes[2], &[topic], SubscribeOptions::new());
        run(&mut cluster, ms(3_000));
        cluster.tell(nodes[0], Dest::All, TopicId::from_raw(topic.raw()), "opens a link".into()).unwrap();
        run(&mut cluster, ms(3_000));
        cluster.with(nodes[0], |app, now| {
            for _ in 0..by_id {
                app.talk.tell(now, Dest::All, TopicId::from_raw(topic.raw()), "by id".into()).unwrap();
            }
            assert_eq!(app.talk.tell(now, Dest::All, topic, "by name".into()), Ok(2), "after {by_id}");
        });
        run(&mut cluster, ms(3_000));
        let prefix = cluster.app(nodes[1]);
        assert!(matches!(prefix.delivered[..], [(_, Delivery::Message(_))]), "{:?}", prefix.delivered);
        assert_eq!(prefix.bodies(), ["by name"]);
        assert_eq!(cluster.app(nodes[2]).bodies().len(), by_id + 2);
    }
}

fn topic(number: usize) -> TopicId {
    TopicId::new(&number.to_string(), "raw")
}

/// Returns the topics below `count` that the first member serves, as far as `node` knows.
fn served(cluster: &mut Cluster<App>, node: NodeId, count: usize) -> Vec<usize> {
    run(cluster, ms(3_000));
    let served = cluster.with(node, |app, now| {
        (0..count).filter(|&number| app.talk.serving(now, topic(number)) == [id(0)]).collect()
    });
    served.unwrap()
}

#[test]
fn a_subscriber_is_not_taken_for_a_server_with_any_number_of_topics() {
    for count in [224, 225, 230, 252, 504] {
        let (mut cluster, nodes, _) = cluster(2, 2);
        cluster.with(nodes[0], |app, now| {
            for number in 0..count {
                app.talk.open(now, &[topic(number)], SubscribeOptions::new().messages_only()).unwrap();
            }
        });
        assert_eq!(served(&mut cluster, nodes[1], count), [0; 0], "{count} topics");

        let some: Vec<usize> = (0..count).step_by(3).collect();
        let topics: Vec<TopicId> = some.iter().copied().map(topic).collect();
        let service = cluster.with(nodes[0], |app, now| app.talk.open(now, &topics, SubscribeOptions::new()));
        assert_eq!(served(&mut cluster, nodes[1], count), some, "{count} topics");

        cluster.with(nodes[0], |app, now| app.talk.close(now, service.unwrap().unwrap()));
        assert_eq!(served(&mut cluster, nodes[1], count), [0; 0], "{count} topics");
    }
}

#[test]
fn a_member_whose_tags_leave_room_only_for_its_topics_still_serves_them() {
    let (mut cluster, nodes, _) = cluster(3, 2);
    cluster.with(nodes[0], |app, now| {
        let topics: Vec<TopicId> = (0..252).map(topic).collect();
        app.talk.open(now, &topics, SubscribeOptions::new().messages_only()).unwrap();
        let mut tags = 0;
        for len in [500, 50, 1] {
            while app.talk.set(now, &format!("t{tags}"), &vec![0; len]).is_ok() {
                tags += 1;
            }
        }
        app.talk.open(now, &topics[..200], SubscribeOptions::new()).unwrap();
    });
    run(&mut cluster, ms(10_000));
    assert_eq!(served(&mut cluster, nodes[1], 200), Vec::from_iter(0..200));
}

const RESULTS: TopicId = TopicId::new("results", "raw");

#[test]
fn a_subscription_is_in_force_when_a_later_request_of_its_member_arrives() {
    for (seed, has_link) in [(1, false), (2, true), (3, false), (4, true)] {
        let (mut cluster, nodes, runs) = cluster(seed, 20);
        let (client, worker) = (nodes[0], nodes[7]);
        if has_link {
            cluster.ask(client, Dest::One(id(7)), ECHO, "first", CallOptions::new());
            run(&mut cluster, ms(500));
        }
        cluster.open(client, &[RESULTS], SubscribeOptions::new());
        cluster.ask(client, Dest::One(id(7)), ECHO, "job", CallOptions::new());
        let has_begun = |_: &Cluster<App>| runs.borrow().contains_key(&("job".into(), id(7)));
        assert!(cluster.run_until(cluster.now() + ms(1_000), has_begun).is_some());
        assert_eq!(cluster.tell(worker, Dest::All, RESULTS, "done".into()), Ok(1), "seed {seed}");
        run(&mut cluster, ms(500));
        assert_eq!(cluster.app(client).bodies(), ["done"]);
    }
}

#[test]
fn all_members_know_a_subscription_after_the_flush_of_its_member() {
    for seed in 0..4 {
        let (mut cluster, nodes, _) = cluster(seed, 20);
        cluster.open(nodes[0], &[RESULTS], SubscribeOptions::new());
        assert_eq!(flush(&mut cluster, nodes[0], ms(5_000)).1, Ok(()));
        for &node in &nodes[1..] {
            assert_eq!(cluster.tell(node, Dest::All, RESULTS, Bytes::new()), Ok(1), "seed {seed}");
        }
    }
}

#[test]
fn a_flush_fails_if_a_member_cannot_learn_of_a_subscription() {
    let (mut cluster, nodes, _) = cluster(1, 3);
    cluster.network.isolate(nodes[2]);
    cluster.open(nodes[0], &[RESULTS], SubscribeOptions::new());
    let error = flush(&mut cluster, nodes[0], ms(1_000)).1.unwrap_err();
    assert!(matches!(&error.members[..], [only] if only.member == id(2)), "{error}");
}

#[test]
fn a_dashboard_on_a_prefix_takes_no_job_from_the_workers() {
    let jobs = TopicId::new("jobs/resize", "raw");
    let (mut cluster, nodes, _) = cluster(1, 3);
    cluster.open(nodes[1], &[jobs], SubscribeOptions::new().tells_as_requests());
    for &node in &nodes[1..] {
        cluster.open(node, &[TopicId::new("jobs/", "raw")], SubscribeOptions::new().messages_only());
    }
    run(&mut cluster, ms(2_000));
    for number in 0..20 {
        assert_eq!(cluster.tell(nodes[0], Dest::Any, jobs, vec![number].into()), Ok(1));
    }
    run(&mut cluster, ms(1_000));
    assert_eq!(cluster.app(nodes[1]).served, 20);
}

#[test]
fn each_item_has_the_name_of_its_topic() {
    const EXACT: Topic<Bytes, (), Raw> = Topic::new("frame/1");
    const PREFIX: Topic<Bytes, (), Raw> = Topic::new("frame/");
    let (mut cluster, nodes, _) = cluster(1, 2);
    let options = SubscribeOptions::new().max_messages(1).when_full(WhenFull::DropOldest);
    let subscribe =
        |app: &mut App, now| [EXACT, PREFIX].map(|it| app.talk.subscribe(now, &[&it], options).unwrap());
    let inboxes = cluster.with(nodes[1], subscribe).unwrap();
    run(&mut cluster, ms(2_000));
    for _ in 0..3 {
        cluster.with(nodes[0], |app, now| app.talk.publish_value(now, &EXACT, &Bytes::new()).unwrap());
    }
    run(&mut cluster, ms(500));
    for inbox in inboxes {
        let read = |app: &mut App, now| [(); 2].map(|()| app.talk.next_delivery(now, inbox.id()));
        let items = cluster.with(nodes[1], read).unwrap();
        let [
            Some(Delivery::Lost(Loss::Missed { topic_name, count: 2, .. })),
            Some(Delivery::Message(message)),
        ] = &items
        else {
            panic!("{items:?}")
        };
        assert_eq!([topic_name.as_deref(), message.topic_name().map(|name| &**name)], [Some("frame/1"); 2]);
    }
}

#[test]
fn a_topic_that_cannot_work_is_refused_and_the_longest_ones_that_can_arrive() {
    let (mut cluster, nodes, _) = cluster(1, 2);
    let (longest, too_long) = ("x".repeat(255), "x".repeat(256));
    for name in ["", "1/2/3/4/5/6/7/8/", &too_long] {
        let open = |app: &mut App, now| {
            app.talk.open(now, &[Topic::<Bytes, (), Raw>::named(name).id()], SubscribeOptions::new())
        };
        assert!(matches!(cluster.with(nodes[1], open), Some(Err(RegisterError::InvalidTopic(_)))), "{name}");
    }
    let sent =
        cluster.tell(nodes[0], Dest::All, Topic::<Bytes, (), Raw>::named(&too_long).id(), Bytes::new());
    assert!(matches!(sent, Err(SendError::InvalidTopic(_))), "{sent:?}");

    cluster.open(
        nodes[1],
        &["1/2/3/4/5/6/7/", &longest].map(|name| TopicId::new(name, "raw")),
        SubscribeOptions::new(),
    );
    run(&mut cluster, ms(2_000));
    for name in ["1/2/3/4/5/6/7/8/9/10", &longest] {
        cluster.with(nodes[0], |app, now| {
            app.talk.publish(now, TopicId::new(name, "raw"), name, Bytes::new()).unwrap()
        });
    }
    run(&mut cluster, ms(500));
    assert_eq!(cluster.app(nodes[1]).messages().count(), 2);
}
