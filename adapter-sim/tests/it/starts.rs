//! Members start and exit as real ones do: with an epoch, seeds, a state file, and a process that ends with its program.

use std::cell::{Cell, RefCell};
use std::future::pending;

use adapter_sim::talk::{SubscribeOptions, Topic, TypedDelivery};
use adapter_sim::{Cluster, Fact, Kernel, NodeId};

use crate::{kept, secs};

/// 1 January 2026.
const BEGIN_MS: u64 = 1_767_225_600_000;
const DAY: u64 = 86_400;

const NEWS: Topic<u32> = Topic::new("news");

fn epoch(cluster: &mut Cluster, node: NodeId) -> u64 {
    cluster.with(node, |talk, _| talk.node().local().epoch().get()).unwrap()
}

fn members(cluster: &mut Cluster, node: NodeId) -> usize {
    cluster.with(node, |talk, _| talk.node().members().count()).unwrap()
}

#[test]
fn an_epoch_is_the_date_of_the_start_in_milliseconds() {
    let mut cluster = Cluster::new(1);
    let alice = cluster.spawn("alice", |_| pending());
    assert_eq!(epoch(&mut cluster, alice), BEGIN_MS);
    cluster.run_for(secs(5));
    cluster.restart(alice);
    assert_eq!(epoch(&mut cluster, alice), BEGIN_MS + 5_000);
}

#[test]
fn only_the_first_process_of_a_member_has_its_uptime() {
    for past in [0, 40 * DAY] {
        let mut cluster = Cluster::new(1);
        cluster.run_for(secs(past));
        cluster.spawn("alice", |_| pending());
        cluster.uptime = secs(30 * DAY);
        let bob = cluster.spawn("bob", |_| pending());
        let old = epoch(&mut cluster, bob);
        cluster.run_for(secs(1));
        assert_eq!(members(&mut cluster, bob), 2);
        cluster.restart(bob);
        assert_eq!(epoch(&mut cluster, bob) - old, (30 * DAY + 1) * 1_000);
    }
}

#[test]
fn a_member_joins_only_through_its_seeds_which_may_start_later() {
    let mut cluster = Cluster::new(1);
    cluster.seeds = Some(vec!["carol".into()]);
    let [alice, _] = ["alice", "bob"].map(|name| cluster.spawn(name, |_| pending()));
    cluster.start_after = secs(10);
    let carol = cluster.spawn("carol", |_| pending());
    cluster.run_for(secs(9));
    assert!(cluster.machines().get(carol).is_none());
    assert_eq!(members(&mut cluster, alice), 1);
    cluster.run_for(secs(40));
    assert_eq!(members(&mut cluster, alice), 3);
}

#[test]
fn a_state_file_keeps_channels_and_peers_but_no_subscription() {
    for has_file in [false, true] {
        let mut cluster = Cluster::new(1);
        cluster.state_file = has_file;
        cluster.seeds = Some(Vec::new());
        let is_first = kept::<Cell<bool>>();
        is_first.set(true);
        let alice = cluster.spawn("alice", move |cluster| async move {
            let _news = is_first.get().then(|| cluster.subscribe(&[&NEWS], SubscribeOptions::new()));
            if is_first.take() {
                cluster.set_state("mode", "read-only")?;
            }
            pending().await
        });
        cluster.seeds = Some(vec!["alice".into()]);
        cluster.spawn("bob", |_| pending());
        cluster.run_for(secs(5));
        cluster.restart(alice);
        let has_channel = cluster.with(alice, |talk, _| talk.node().channel("mode").is_some());
        assert_eq!(has_channel, Some(has_file));
        cluster.run_for(secs(1) / 50);
        assert_eq!(members(&mut cluster, alice), if has_file { 2 } else { 1 });
        assert_eq!(cluster.with(alice, |talk, now| talk.subscribers(now, NEWS.id())), Some(vec![]));
    }
}

#[test]
fn a_process_that_exits_delivers_its_messages_and_drops_its_tasks() {
    let mut cluster = Cluster::new(1);
    let read = kept::<RefCell<Vec<u32>>>();
    let alice = cluster.spawn("alice", move |cluster| async move {
        let mut news = cluster.subscribe(&[&NEWS], SubscribeOptions::new())?;
        while let Some(TypedDelivery::Message { value, .. }) = news.next().await {
            read.borrow_mut().push(value);
        }
        Ok(())
    });
    cluster.run_for(secs(1));
    cluster.exits = true;
    let job = cluster.spawn("job", |cluster| async move {
        let task = cluster.clone();
        cluster.spawn(async move {
            task.sleep(secs(1)).await;
            panic!("a task has outlived its process");
        });
        cluster.publish(&NEWS, &7).await?;
        Ok(())
    });
    for runs in 1..=2 {
        cluster.run_for(secs(5));
        assert!(cluster.machines().get(job).is_none());
        assert_eq!(*read.borrow(), vec![7; runs]);
        let has_left = cluster
            .events()
            .iter()
            .filter(|it| it.node == alice && matches!(it.event.fact, Fact::Left { .. }));
        assert_eq!(has_left.count(), runs);
        cluster.restart(job);
    }
}

#[test]
fn a_process_that_aborts_its_member_exits_without_a_leave() {
    let mut cluster = Cluster::new(1);
    cluster.network.set_kernel(Kernel::Linux);
    cluster.spawn("alice", |_| pending());
    cluster.exits = true;
    cluster.spawn("job", |cluster| async move {
        cluster.sleep(secs(10)).await;
        cluster.abort();
        Ok(())
    });
    cluster.run_for(secs(11));
    assert!(cluster.events().iter().any(|it| matches!(it.event.fact, Fact::Exited { .. })));
}
