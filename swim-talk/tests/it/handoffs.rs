//! Flushes and leaves that wait for key-values, while their owner or their holders restart or leave.

use std::time::Duration;

use sim::{Cluster, Kernel};
use swim_core::Machine as _;
use swim_core::internal::NodeInternals as _;

use swim_talk::{CallOptions, Dest, StoreConfig, StoreWrite};

use crate::app::{App, Apps as _, ECHO, Members, cluster, id, member, ms, run};
use crate::lifetime::{flush, leave};
use crate::stores::{open, values, with_stores, write};

const TIMEOUT: Duration = Duration::from_secs(30);

/// Restarts a member, which opens its store at once.
pub(crate) fn restart(members: &mut Members, number: usize, initial: StoreWrite) {
    let (cluster, nodes, runs) = members;
    cluster.restart(nodes[number], |seed, now| {
        let mut app = member(number, 2, false, runs, seed, now);
        app.talk.open_store(now, StoreConfig::new(), initial).unwrap();
        app
    });
}

/// Returns an owner and its only holder, which has confirmed the values, has restarted, and needs 2 s more to fetch them.
fn with_restarted_holder(seed: u64) -> Members {
    let mut members = with_stores(seed, 2);
    let owner = members.1[0];
    members.0.network.set_kernel(Kernel::Linux);
    write(&mut members.0, owner, StoreWrite::new().set("model", vec![7; 150_000]));
    assert_eq!(flush(&mut members.0, owner, TIMEOUT).1, Ok(()));
    assert_eq!(flush(&mut members.0, owner, TIMEOUT), (Duration::ZERO, Ok(())), "it is not asked again");
    members.0.network.set_stream_bandwidth(Some(50_000));
    restart(&mut members, 1, StoreWrite::new());
    run(&mut members.0, ms(1_000));
    assert!(values(&members.0, members.1[1], id(0)).is_empty());
    members
}

#[test]
fn a_flush_waits_for_a_holder_that_has_restarted_since_it_confirmed() {
    let (mut cluster, nodes, _) = with_restarted_holder(1);
    assert_eq!(flush(&mut cluster, nodes[0], TIMEOUT).1, Ok(()));
    assert_eq!(values(&cluster, nodes[1], id(0)).len(), 1);
}

#[test]
fn a_leave_waits_for_a_holder_that_has_restarted_since_it_confirmed() {
    let (mut cluster, nodes, _) = with_restarted_holder(2);
    assert_eq!(leave(&mut cluster, nodes[0], None).1, None);
    assert_eq!(values(&cluster, nodes[1], id(0)).len(), 1);
}

/// Writes a value, and restarts the member 1 without a store. Returns when the owner knows the new process.
fn with_holder_that_has_no_store_yet(seed: u64, size: usize) -> Members {
    let (mut cluster, nodes, runs) = with_stores(seed, size);
    write(&mut cluster, nodes[0], StoreWrite::new().set("key", "value"));
    assert_eq!(flush(&mut cluster, nodes[0], TIMEOUT).1, Ok(()));
    cluster.restart(nodes[1], |seed, now| member(1, 2, false, &runs, seed, now));
    let is_known = |cluster: &Cluster<App>| cluster.app(nodes[0]).talk.node().restarted_at(id(1)).is_some();
    assert!(cluster.run_until(cluster.now() + ms(5_000), is_known).is_some());
    (cluster, nodes, runs)
}

#[test]
fn a_leave_waits_for_the_store_of_the_only_holder_if_that_has_just_restarted() {
    let (mut cluster, nodes, _) = with_holder_that_has_no_store_yet(20, 2);
    cluster.with(nodes[0], |app, now| app.talk.leave(now));
    run(&mut cluster, ms(800));
    cluster
        .with(nodes[1], |app, now| app.talk.open_store(now, StoreConfig::new(), StoreWrite::new()).unwrap());
    run(&mut cluster, ms(5_000));
    assert_eq!(values(&cluster, nodes[1], id(0)).len(), 1);
    assert_eq!(cluster.app(nodes[0]).talk.undelivered(), None);
}

#[test]
fn a_leave_without_an_earlier_flush_waits_for_the_store_of_the_only_holder_after_its_restart() {
    for has_left in [false, true] {
        let (mut cluster, nodes, runs) = with_stores(22, 2);
        write(&mut cluster, nodes[0], StoreWrite::new().set("key", "value"));
        run(&mut cluster, ms(100));
        if has_left {
            leave(&mut cluster, nodes[1], None);
        }
        cluster.restart(nodes[1], |seed, now| member(1, 2, false, &runs, seed, now));
        run(&mut cluster, ms(200));
        cluster.with(nodes[0], |app, now| app.talk.leave(now));
        run(&mut cluster, ms(1_300));
        open(&mut cluster, &nodes[1..], &StoreWrite::new());
        run(&mut cluster, ms(3_000));
        assert_eq!(values(&cluster, nodes[1], id(0)).len(), 1, "has_left: {has_left}");
        assert_eq!(cluster.app(nodes[0]).talk.undelivered(), None);
    }
}

#[test]
fn a_flush_fails_if_no_other_member_opens_a_store() {
    let (mut cluster, nodes, runs) = cluster(23, 2);
    open(&mut cluster, &nodes[..1], &StoreWrite::new().set("key", "value"));
    cluster.restart(nodes[1], |seed, now| member(1, 2, false, &runs, seed, now));
    run(&mut cluster, ms(200));
    let (time, result) = flush(&mut cluster, nodes[0], TIMEOUT);
    assert_eq!((time, result.map_err(|error| error.is_only_store)), (ms(3_000), Err(true)));
}

/// Returns an owner whose last write is over a minute old. These holders have just restarted, and need 3 s to fetch it.
fn with_old_write(size: usize, restarted: &[usize]) -> Members {
    let mut members = with_stores(24, size);
    members.0.network.set_kernel(Kernel::Linux);
    write(&mut members.0, members.1[0], StoreWrite::new().set("model", vec![7; 150_000]));
    run(&mut members.0, ms(70_000));
    members.0.network.set_stream_bandwidth(Some(50_000));
    for &number in restarted {
        restart(&mut members, number, StoreWrite::new());
    }
    run(&mut members.0, ms(500));
    members
}

#[test]
fn a_leave_waits_for_an_old_write_that_the_only_holder_lacks() {
    let (mut cluster, nodes, _) = with_old_write(2, &[1]);
    assert_eq!(leave(&mut cluster, nodes[0], None).1, None);
    assert_eq!(values(&cluster, nodes[1], id(0)).len(), 1);
}

#[test]
fn a_leave_fails_if_its_time_ends_before_any_holder_has_an_old_write() {
    let (mut cluster, nodes, _) = with_old_write(2, &[1]);
    let (_, missing) = leave(&mut cluster, nodes[0], Some(ms(1_200)));
    assert!(missing.is_some_and(|missing| missing.members[0].lacks_store));
}

#[test]
fn a_store_that_has_long_been_empty_does_not_fail_a_leave() {
    let (mut cluster, nodes, runs) = with_stores(25, 2);
    write(&mut cluster, nodes[0], StoreWrite::new().set_for(ms(1_000), "task", "running"));
    run(&mut cluster, ms(70_000));
    cluster.restart(nodes[1], |seed, now| member(1, 2, false, &runs, seed, now));
    run(&mut cluster, ms(200));
    assert_eq!(leave(&mut cluster, nodes[0], Some(ms(1_000))).1, None);
}

#[test]
fn a_leave_waits_until_all_holders_have_an_old_write() {
    let (mut cluster, nodes, _) = with_old_write(4, &[1, 3]);
    assert_eq!(leave(&mut cluster, nodes[0], None).1, None);
    assert!(nodes[1..].iter().all(|&node| values(&cluster, node, id(0)).len() == 1));
}

#[test]
fn an_old_write_fails_a_leave_if_its_only_holder_is_silent() {
    let (mut cluster, nodes, _) = with_old_write(2, &[]);
    cluster.network.isolate(nodes[1]);
    assert!(leave(&mut cluster, nodes[0], None).1.is_some());
}

#[test]
fn a_restarted_holder_that_opens_no_store_fails_a_flush_only_if_it_was_the_only_one() {
    for (size, bound, succeeds) in [(2, ms(3_050), false), (3, ms(50), true)] {
        let (mut cluster, nodes, _) = with_holder_that_has_no_store_yet(21, size);
        let (time, result) = flush(&mut cluster, nodes[0], TIMEOUT);
        assert!(time <= bound && result.is_ok() == succeeds, "{result:?} after {time:?} with {size} members");
    }
}

#[test]
fn a_leave_waits_for_a_restarted_holder_no_longer_than_its_time() {
    let (mut cluster, nodes, _) = with_restarted_holder(3);
    let (time, missing) = leave(&mut cluster, nodes[0], Some(ms(500)));
    assert!(time < ms(1_000), "{time:?}");
    assert!(missing.is_some_and(|missing| missing.members[0].lacks_store));
}

#[test]
fn a_flush_fails_if_the_restarted_holder_fails_before_it_has_the_values_again() {
    let (mut cluster, nodes, _) = with_restarted_holder(4);
    cluster.network.isolate(nodes[1]);
    run(&mut cluster, ms(20_000));
    assert!(flush(&mut cluster, nodes[0], TIMEOUT).1.is_err());
}

#[test]
fn a_holder_that_leaves_confirms_nothing() {
    let (mut cluster, nodes, _) = with_stores(5, 3);
    cluster.network.isolate(nodes[2]);
    run(&mut cluster, ms(20_000));
    // The leave lasts as long as this request, and the owner's gossip does not show it.
    cluster.with(nodes[1], |app, _| app.handling = ms(500));
    cluster.ask(nodes[0], Dest::One(id(1)), ECHO, "slow", CallOptions::new());
    run(&mut cluster, ms(50));
    cluster.network.hold(&nodes[1..2], &nodes[..1]);
    cluster.with(nodes[1], |app, now| app.talk.leave(now));
    write(&mut cluster, nodes[0], StoreWrite::new().set("key", "value"));
    let (time, result) = flush(&mut cluster, nodes[0], TIMEOUT);
    assert!(
        time <= ms(3_000) && result.as_ref().is_err_and(|it| it.is_only_store),
        "{result:?} after {time:?}"
    );
    cluster.release();
    run(&mut cluster, ms(3_000));
    // The third member may be running behind the partition, and lacks the value.
    assert!(leave(&mut cluster, nodes[0], None).1.is_some());
}

#[test]
fn members_that_all_leave_together_do_not_wait_for_each_other() {
    for age in [0, 61_000] {
        let (mut cluster, nodes, _) = with_stores(6, 4);
        for &node in &nodes {
            write(&mut cluster, node, StoreWrite::new().set("key", "value"));
        }
        run(&mut cluster, ms(age));
        let start = cluster.now();
        for &node in &nodes {
            cluster.with(node, |app, now| app.talk.leave(now));
        }
        let have_ended = |cluster: &Cluster<App>| {
            nodes.iter().all(|&node| cluster.app(node).talk.poll_timeout().is_none())
        };
        let time = cluster.run_until(start + TIMEOUT, have_ended).expect("they end").since(start);
        println!("{time:?} with changes that are {age} ms old");
        assert!(time < ms(900), "{time:?}");
        assert!(nodes.iter().all(|&node| cluster.app(node).talk.undelivered().is_none()));
    }
}

#[test]
fn a_key_of_an_earlier_run_is_gone_after_its_removal_and_a_flush() {
    let mut members = with_stores(7, 3);
    let job = members.1[2];
    write(&mut members.0, job, StoreWrite::new().set("state", "running"));
    assert_eq!(leave(&mut members.0, job, None).1, None);
    run(&mut members.0, ms(5_000));
    restart(&mut members, 2, StoreWrite::new());
    let (mut cluster, nodes, _) = members;
    write(&mut cluster, job, StoreWrite::new().remove("state"));
    assert_eq!(flush(&mut cluster, job, TIMEOUT).1, Ok(()));
    for &reader in &nodes[..2] {
        assert!(values(&cluster, reader, id(2)).is_empty());
    }
    assert_eq!(cluster.app(job).talk.store_of(id(2)).unwrap().version(), 0);
}

#[test]
fn the_removal_of_a_missing_key_delays_no_flush_once_the_store_is_flushed() {
    let (mut cluster, nodes, _) = with_stores(8, 2);
    assert_eq!(flush(&mut cluster, nodes[0], TIMEOUT).1, Ok(()));
    write(&mut cluster, nodes[0], StoreWrite::new().remove("missing"));
    assert_eq!(flush(&mut cluster, nodes[0], TIMEOUT), (Duration::ZERO, Ok(())));
}

#[test]
fn the_values_of_an_earlier_run_stay_until_a_process_that_opens_its_store_late_replaces_them() {
    let (mut cluster, nodes, runs) = with_stores(9, 2);
    write(&mut cluster, nodes[1], StoreWrite::new().set("state", "old"));
    run(&mut cluster, ms(1_000));
    cluster.restart(nodes[1], |seed, now| member(1, 2, false, &runs, seed, now));
    run(&mut cluster, ms(8_000));
    assert_eq!(values(&cluster, nodes[0], id(1))["state"], "old");
    open(&mut cluster, &nodes[1..], &StoreWrite::new().set("state", "new"));
    run(&mut cluster, ms(1_000));
    assert_eq!(values(&cluster, nodes[0], id(1))["state"], "new");
}
