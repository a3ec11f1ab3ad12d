//! Programs that were written for release 0.6.0, and rely on what it changed.
//!
//! This file uses only what 0.6.0 offers, and nothing of its neighbours: `.ci/run earlier` also runs it with that release.

use std::cell::RefCell;
use std::future::pending;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter_sim::Cluster;
use adapter_sim::talk::{Bytes, Dest, OwnedDest, Raw, SubscribeOptions, Topic, TypedDelivery};

type Job = Topic<Bytes, (), Raw>;

const SECOND: Duration = Duration::from_secs(1);
const WORK: Topic<u32, ()> = Topic::new("work");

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

#[test]
fn a_tell_to_any_destination_runs_the_handler_also_if_it_is_sent_before_the_join() {
    for_each_seed(|mut cluster| {
        let jobs = kept::<Mutex<Vec<u32>>>();
        cluster.spawn("worker", move |cluster| async move {
            cluster.serve(&WORK, 1, move |job, _| async move {
                jobs.lock().unwrap().push(job);
                Ok(())
            })?;
            pending().await
        });
        cluster.run_for(SECOND);
        cluster.spawn("script", |cluster| async move {
            let everybody = OwnedDest::Where(Arc::new(|_| true));
            for first in [0, 10] {
                let all = [Dest::Any, Dest::All, Dest::All, Dest::named("worker"), everybody.dest()];
                for (job, to) in (first..).zip(all) {
                    cluster.tell(to, &WORK, &job)?;
                }
                cluster.sleep(3 * SECOND).await;
            }
            pending().await
        });
        cluster.run_for(10 * SECOND);
        assert_eq!(*jobs.lock().unwrap(), [0, 1, 2, 3, 4, 10, 11, 12, 13, 14]);
    });
}

#[test]
fn a_service_that_asks_for_all_messages_runs_the_published_ones() {
    for_each_seed(|mut cluster| {
        let jobs = kept::<RefCell<Vec<u32>>>();
        cluster.spawn("worker", move |cluster| async move {
            let mut requests = cluster.requests(&WORK, SubscribeOptions::new().messages_as_requests())?;
            while let Some(request) = requests.next().await {
                jobs.borrow_mut().push(*request.value());
            }
            Ok(())
        });
        cluster.spawn("script", |cluster| async move {
            cluster.sleep(5 * SECOND).await;
            cluster.publish(&WORK, &7).await?;
            pending().await
        });
        cluster.run_for(10 * SECOND);
        assert_eq!(jobs.take(), [7]);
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
