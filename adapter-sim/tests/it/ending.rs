//! A member can crash, restart or outlive its test at any moment, whatever its tasks wait for.

use std::cell::RefCell;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use adapter_sim::talk::{CallOptions, Dest, StoreConfig, SubscribeOptions, Talk, Topic};
use adapter_sim::{Cluster, Handle, Outcome, Rng, check};

const SECOND: Duration = Duration::from_secs(1);

const NEWS: Topic<u32> = Topic::new("news");
const SLOW: Topic<u32, u32> = Topic::new("slow");
const ROWS: Topic<u32, u32> = Topic::new("rows");
const HELD: Topic<u32, u32> = Topic::new("held");

/// Returns a cluster in which bob has begun to leave. That lasts, because alice cannot confirm it.
fn with_a_leaving_member() -> (Cluster, adapter_sim::NodeId) {
    let mut cluster = Cluster::new(1);
    let alice = cluster.spawn("alice", |_cluster| pending());
    let bob = cluster.spawn("bob", |cluster| async move {
        cluster.sleep(5 * SECOND).await;
        cluster.leave().await;
        panic!("the leave has ended before the test expects it");
    });
    cluster.run_for(5 * SECOND - SECOND / 10);
    cluster.crash(alice);
    cluster.run_for(SECOND / 5);
    (cluster, bob)
}

#[test]
fn a_member_can_crash_while_it_leaves() {
    let (mut cluster, bob) = with_a_leaving_member();
    cluster.crash(bob);
    cluster.run_for(SECOND);
}

#[test]
fn a_test_can_end_while_a_member_leaves() {
    drop(with_a_leaving_member());
}

/// Uses its handle when its task is dropped.
struct Cleanup(Handle<Talk>);

impl Drop for Cleanup {
    fn drop(&mut self) {
        let _after_the_end = (self.0.set("busy", "no"), self.0.tell(Dest::All, &NEWS, &0), self.0.members());
    }
}

/// Values that a program hands to its test, so that they outlive the member.
type Kept = Rc<RefCell<Vec<Box<dyn std::any::Any>>>>;

/// Waits in each kind of future, holds each kind of guard, and begins to leave after `lifetime`.
async fn use_everything(cluster: Handle<Talk>, lifetime: Duration, kept: Kept) -> Outcome {
    let _cleanup = Cleanup(cluster.clone());
    let handle = cluster.clone();
    cluster.serve(&SLOW, 4, move |number, _request| {
        let sleep = handle.sleep(SECOND / 2);
        async move {
            sleep.await;
            Ok(number)
        }
    })?;
    cluster.serve_many(&ROWS, 4, |number, mut rows| async move {
        rows.send(&number).await?;
        pending().await
    })?;
    let mut requests = cluster.requests(&HELD, SubscribeOptions::new())?;
    let mut news = cluster.subscribe(&[&NEWS], SubscribeOptions::new())?;
    let store = cluster.store(StoreConfig::default())?;
    let (mut members, mut changes) = (cluster.watch(), cluster.changes(|_| true));
    let (mut modes, mut values) = (cluster.watch_state("mode"), cluster.watch_store("")?);
    kept.borrow_mut().push(Box::new((
        (cluster.clone(), cluster.watch(), cluster.watch_state("mode"), cluster.watch_store("")?),
        (cluster.subscribe(&[&NEWS], SubscribeOptions::new())?, cluster.ask(Dest::Any, &HELD, &0)),
    )));

    let hold_requests = async {
        while let Some(request) = requests.next().await {
            request.cancelled().await;
        }
    };
    let send = async {
        while !cluster.is_closed() {
            // Each of them fails once the member leaves.
            let _written = (store.set("key", vec![1; 10_000]), cluster.set_state("mode", "on"));
            let mut rows = cluster.ask_many(Dest::All, &ROWS, &1, CallOptions::new());
            let _sent = tokio::join!(
                cluster.publish(&NEWS, &1),
                cluster.ask(Dest::Any, &SLOW, &1),
                cluster.stores_ready(),
                rows.next(),
                cluster.sleep(SECOND / 10),
            );
        }
    };
    let leave = async {
        cluster.sleep(lifetime).await;
        if lifetime.subsec_micros().is_multiple_of(2) {
            cluster.leave().await
        } else {
            cluster.leave_within(3 * SECOND).await
        }
    };
    tokio::join!(
        hold_requests,
        send,
        leave,
        async { while news.next().await.is_some() {} },
        async { while members.next().await.is_some() {} },
        async { while changes.next().await.is_some() {} },
        async { while modes.next().await.is_some() {} },
        async { while values.next().await.is_some() {} },
        cluster.wait_for(|_| false),
        cluster.close_reason(),
    );
    Ok(())
}

#[test]
fn a_member_can_end_at_any_moment_whatever_its_tasks_wait_for() {
    check(0..depth::pick([1, 24]), |cluster| {
        let (mut rng, kept) = (Rng::new(cluster.seed()), Kept::default());
        let nodes = ["alice", "bob", "carol"].map(|name| {
            let (lifetime, kept) = (rng.duration(&(Duration::ZERO..=2 * SECOND)), Rc::clone(&kept));
            cluster.spawn(name, move |cluster| use_everything(cluster, lifetime, Rc::clone(&kept)))
        });
        for _ in 0..6 {
            // From a microsecond to four seconds, so that the first steps of a program are met, too.
            cluster.run_for(Duration::from_micros(rng.scaled(1..=4_000_000)));
            let node = nodes[rng.index(nodes.len())];
            match rng.below(4) {
                0 => cluster.crash(node),
                1 => drop(kept.take()),
                _ => cluster.restart(node),
            }
        }
        cluster.run_for(rng.duration(&(Duration::ZERO..=2 * SECOND)));
    });
}
