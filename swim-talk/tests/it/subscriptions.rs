//! What senders know of the topics of other members.

use sim::{Cluster, NodeId};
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
