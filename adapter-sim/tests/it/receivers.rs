//! Which members and handlers a message reaches.

use std::cell::RefCell;
use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};

use adapter_sim::talk::{CallErrorKind, Dest, OwnedDest, SubscribeOptions, Topic, TypedDelivery};
use adapter_sim::{Cluster, Member};

use crate::{SECOND, for_each_seed, kept};

const BOOK: Topic<u32, ()> = Topic::new("orders/book");
const NEWS: Topic<u32> = Topic::new("news");
const WORK: Topic<u32, ()> = Topic::new("work");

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

#[test]
fn a_loop_that_tells_the_members_with_a_condition_survives_its_start_and_arrives_once() {
    for_each_seed(|mut cluster| {
        let values = reader(&mut cluster, "db", "news");
        cluster.run_for(SECOND);
        cluster.spawn("script", |cluster| async move {
            let is_db = |member: &Member<'_>| member.name().as_str() == "db";
            while cluster.tell(Dest::Where(&is_db), &NEWS, &1)
                == Err(adapter_sim::error::SendError::NotJoined)
            {
                cluster.sleep(SECOND / 1_000).await;
            }
            pending().await
        });
        cluster.run_for(10 * SECOND);
        assert_eq!(*values.borrow(), [1]);
    });
}

#[test]
fn a_call_with_a_condition_before_the_join_is_not_sent() {
    for_each_seed(|mut cluster| {
        let kind = kept::<RefCell<Option<CallErrorKind>>>();
        cluster.spawn("seed", |_| pending());
        cluster.spawn("script", move |cluster| async move {
            let call = cluster.ask(Dest::AnyWhere(&|_| true), &BOOK, &1).await;
            kind.replace(call.err().map(|error| error.kind()));
            pending().await
        });
        cluster.run_for(10 * SECOND);
        assert_eq!(kind.take(), Some(CallErrorKind::Unreachable));
    });
}
