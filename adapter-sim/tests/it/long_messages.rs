//! The order of long and short messages, within a subscription and between two.

use std::cell::RefCell;
use std::future::pending;
use std::sync::Mutex;

use adapter_sim::Cluster;
use adapter_sim::talk::{Bytes, Dest, Raw, SubscribeOptions, Topic, TypedDelivery};

use crate::{SECOND, for_each_seed, kept};

type Job = Topic<Bytes, (), Raw>;

/// Publishes 1 MB on `job/part` and a byte on `job/done`. Returns the lengths that one subscription reads.
fn lengths_published(mut cluster: Cluster, topics: &'static [&'static str]) -> Vec<usize> {
    let lengths = kept::<RefCell<Vec<usize>>>();
    cluster.spawn("reader", move |cluster| async move {
        let topics: Vec<Job> = topics.iter().map(|name| Job::new(name)).collect();
        let mut inbox = cluster.subscribe(&topics.iter().collect::<Vec<_>>(), SubscribeOptions::new())?;
        while let Some(TypedDelivery::Message { value, .. }) = inbox.next().await {
            lengths.borrow_mut().push(value.len());
        }
        Ok(())
    });
    cluster.spawn("writer", |cluster| async move {
        cluster.sleep(5 * SECOND).await;
        cluster.publish(&Job::new("job/part"), &vec![7; 1_000_000].into()).await?;
        cluster.publish(&Job::new("job/done"), &vec![7].into()).await?;
        pending().await
    });
    cluster.run_for(10 * SECOND);
    lengths.take()
}

#[test]
fn a_subscription_to_a_prefix_reads_a_long_message_before_the_short_one_that_follows_it() {
    for_each_seed(|cluster| assert_eq!(lengths_published(cluster, &["job/"]), [1_000_000, 1]));
}

#[test]
fn a_subscription_to_two_topics_reads_a_long_message_before_the_short_one_that_follows_it() {
    for_each_seed(|cluster| {
        assert_eq!(lengths_published(cluster, &["job/part", "job/done"]), [1_000_000, 1]);
    });
}

/// Sends 8 MB on `job/part` and a byte on `job/done`, over a slow link. Returns the lengths that these subscriptions read.
fn lengths_read(mut cluster: Cluster, subscriptions: &'static [&'static [&'static str]]) -> Vec<usize> {
    let lengths = kept::<Mutex<Vec<usize>>>();
    cluster.network.set_stream_bandwidth(Some(4_000_000));
    cluster.spawn("reader", move |cluster| async move {
        for topics in subscriptions {
            let topics: Vec<Job> = topics.iter().map(|name| Job::new(name)).collect();
            let options = SubscribeOptions::new().max_bytes(16 << 20);
            let mut inbox = cluster.subscribe(&topics.iter().collect::<Vec<_>>(), options)?;
            cluster.spawn(async move {
                while let Some(TypedDelivery::Message { value, .. }) = inbox.next().await {
                    lengths.lock().unwrap().push(value.len());
                }
            });
        }
        pending().await
    });
    cluster.spawn("writer", |cluster| async move {
        cluster.sleep(5 * SECOND).await;
        cluster.tell(Dest::named("reader"), &Job::new("job/part"), &vec![7; 8_000_000].into())?;
        cluster.tell(Dest::named("reader"), &Job::new("job/done"), &vec![7].into())?;
        pending().await
    });
    cluster.run_for(10 * SECOND);
    lengths.lock().unwrap().clone()
}

#[depth::large_test]
fn a_long_message_delays_no_other_subscription() {
    for_each_seed(|cluster| {
        let lengths = lengths_read(cluster, &[&["job/part", "other/part"], &["job/done", "other/done"]]);
        assert_eq!(lengths, [1, 8_000_000]);
    });
}

#[depth::large_test]
fn messages_for_which_the_link_is_fast_enough_are_not_lost_behind_a_long_one() {
    let (mut cluster, count) = (Cluster::new(1), kept::<RefCell<usize>>());
    cluster.network.set_stream_bandwidth(Some(4_000_000));
    cluster.spawn("reader", move |cluster| async move {
        let mut inbox =
            cluster.subscribe(&[&Job::new("job/")], SubscribeOptions::new().max_bytes(32 << 20))?;
        while let Some(TypedDelivery::Message { .. }) = inbox.next().await {
            *count.borrow_mut() += 1;
        }
        Ok(())
    });
    cluster.spawn("writer", |cluster| async move {
        cluster.sleep(5 * SECOND).await;
        cluster.publish(&Job::new("job/file"), &vec![7; 15_000_000].into()).await?;
        for _ in 0..250 {
            cluster.publish(&Job::new("job/row"), &vec![7; 30_000].into()).await?;
            cluster.sleep(SECOND / 50).await;
        }
        pending().await
    });
    cluster.run_for(15 * SECOND);
    assert_eq!(count.take(), 251);
}

#[depth::large_test]
fn a_message_that_fills_the_queue_leaves_room_for_another_topic_of_its_subscription() {
    for_each_seed(|cluster| {
        let mut lengths = lengths_read(cluster, &[&["job/"]]);
        lengths.sort_unstable();
        assert_eq!(lengths, [1, 8_000_000]);
    });
}
