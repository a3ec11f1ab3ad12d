//! Programs that were written for release 0.5.0, and that 0.6.0 broke.
//!
//! This file uses only what 0.5.0 offers, and nothing of its neighbours: `.ci/run earlier` also runs it with that release.

use std::cell::RefCell;
use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use adapter_sim::talk::{Bytes, CallErrorKind, Dest, Raw, SubscribeOptions, Topic, TypedDelivery};
use adapter_sim::{Cluster, Member};

const SECOND: Duration = Duration::from_secs(1);
const BOOK: Topic<u32, ()> = Topic::new("orders/book");
const NEWS: Topic<u32> = Topic::new("news");

/// Returns a value for programs to write and their test to read.
fn kept<T: Default>() -> &'static T {
    Box::leak(Box::default())
}

fn for_each_seed(test: impl Fn(Cluster)) {
    for seed in depth::cases(0..3) {
        println!("seed {seed}");
        test(Cluster::new(seed));
    }
}

/// Starts a member that records the values on these topics.
fn reader(cluster: &mut Cluster, name: &str, topic: &'static str) -> &'static RefCell<Vec<u32>> {
    let values = kept::<RefCell<Vec<u32>>>();
    cluster.spawn(name, move |cluster| async move {
        let mut inbox = cluster.subscribe(&[&Topic::<u32>::new(topic)], SubscribeOptions::new())?;
        while let Some(TypedDelivery::Message { value, .. }) = inbox.next().await {
            values.borrow_mut().push(value);
        }
        Ok(())
    });
    values
}

#[test]
fn a_handler_that_publishes_on_its_own_topic_runs_once() {
    for_each_seed(|mut cluster| {
        let bookings = kept::<AtomicU32>();
        let audit = reader(&mut cluster, "audit", "orders/");
        cluster.spawn("shop", move |cluster| async move {
            let publisher = cluster.clone();
            cluster.serve(&BOOK, 4, move |order, _| {
                let publisher = publisher.clone();
                async move {
                    bookings.fetch_add(1, Ordering::Relaxed);
                    publisher.sleep(SECOND / 10).await;
                    publisher.publish(&BOOK, &order).await?;
                    Ok(())
                }
            })?;
            pending().await
        });
        cluster.spawn("client", |cluster| async move {
            cluster.sleep(5 * SECOND).await;
            cluster.ask(Dest::Any, &BOOK, &7).await?;
            cluster.sleep(SECOND).await;
            cluster.publish(&BOOK, &8).await?;
            pending().await
        });
        cluster.run_for(10 * SECOND);
        assert_eq!(bookings.load(Ordering::Relaxed), 1);
        assert_eq!(*audit.borrow(), [7, 8]);
    });
}

/// Publishes 1 MB on `job/part` and a byte on `job/done`. Returns the lengths that one subscription reads.
fn lengths_read(mut cluster: Cluster, topics: &'static [&'static str]) -> Vec<usize> {
    type Job = Topic<Bytes, (), Raw>;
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
    for_each_seed(|cluster| assert_eq!(lengths_read(cluster, &["job/"]), [1_000_000, 1]));
}

#[test]
fn a_subscription_to_two_topics_reads_a_long_message_before_the_short_one_that_follows_it() {
    for_each_seed(|cluster| assert_eq!(lengths_read(cluster, &["job/part", "job/done"]), [1_000_000, 1]));
}

#[test]
fn a_loop_that_tells_the_members_with_a_condition_survives_its_start_and_arrives_once() {
    for_each_seed(|mut cluster| {
        let values = reader(&mut cluster, "db", "news");
        cluster.run_for(SECOND);
        cluster.spawn("script", |cluster| async move {
            let is_db = |member: &Member<'_>| member.name().as_str() == "db";
            while cluster.tell(Dest::Where(&is_db), &NEWS, &1)? == 0 {
                cluster.sleep(SECOND / 1_000).await;
            }
            pending().await
        });
        cluster.run_for(10 * SECOND);
        assert_eq!(*values.borrow(), [1]);
    });
}

#[test]
fn a_call_with_a_condition_before_the_join_finds_no_handler() {
    for_each_seed(|mut cluster| {
        let kind = kept::<RefCell<Option<CallErrorKind>>>();
        cluster.spawn("seed", |_| pending());
        cluster.spawn("script", move |cluster| async move {
            let call = cluster.ask(Dest::AnyWhere(&|_| true), &BOOK, &1).await;
            kind.replace(call.err().map(|error| error.kind()));
            pending().await
        });
        cluster.run_for(10 * SECOND);
        assert_eq!(kind.take(), Some(CallErrorKind::NoHandler));
    });
}
