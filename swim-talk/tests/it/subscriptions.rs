//! What senders know of the topics of other members.

use sim::{Cluster, NodeId};
use swim_talk::internal::SubscribeInternals as _;
use swim_talk::{Delivery, Dest, SubscribeOptions, TopicId};

use crate::app::{App, Apps as _, cluster, id, ms, run};

#[test]
fn a_message_by_name_reaches_a_prefix_after_messages_by_id() {
    let topic = TopicId::new("jobs/done", "raw");
    // From the second on, they form a burst.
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

#[test]
fn lists_of_served_topics_take_no_room_from_further_topics() {
    // A member that serves all its topics has no lists.
    for options in [SubscribeOptions::new(), SubscribeOptions::new().messages_only()] {
        let (mut cluster, nodes, _) = cluster(4, 2);
        let topics: Vec<TopicId> = (0..504).map(topic).collect();
        cluster.with(nodes[0], |app, now| {
            app.talk.open(now, &topics[..252], options).unwrap();
            // Eight registers are for topics.
            for tag in 0..56 {
                app.talk.set(now, &format!("t{tag}"), b"v").unwrap();
            }
        });
        run(&mut cluster, ms(3_000));
        cluster
            .with(nodes[0], |app, now| app.talk.open(now, &topics[252..], SubscribeOptions::new()).unwrap());
        assert!(served(&mut cluster, nodes[1], 504).ends_with(&Vec::from_iter(252..504)));
    }
}

#[test]
fn lists_of_served_topics_take_no_room_from_tags() {
    let (mut cluster, nodes, _) = cluster(4, 2);
    let topics: Vec<TopicId> = (0..252).map(topic).collect();
    cluster.with(nodes[0], |app, now| {
        app.talk.open(now, &topics, SubscribeOptions::new().messages_only()).unwrap();
        // Four registers are for topics.
        for tag in 0..60 {
            app.talk.set(now, &format!("t{tag}"), b"v").unwrap();
        }
    });
}
