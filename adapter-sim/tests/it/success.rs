//! A join, a flush and a leave succeed only if what they promise has happened.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::sync::Mutex;
use std::time::Duration;

use adapter_sim::error::SendError;
use adapter_sim::talk::{CallErrorKind, Dest, StoreConfig, StoreWrite, Topic};
use adapter_sim::{Cluster, Link, NodeId};
use swim_core::Fact;

use crate::{for_each_seed, kept, secs, set_seeds};

const JOB: Topic<u32, ()> = Topic::new("job");
const MS: Duration = Duration::from_millis(1);

/// The jobs that have finished.
type Jobs = Mutex<Vec<u32>>;

fn idle(cluster: &mut Cluster, name: &str) -> NodeId {
    cluster.spawn(name, |_| pending())
}

fn has_flag(cluster: &mut Cluster, node: NodeId) -> bool {
    cluster.with(node, |talk, _| talk.node().channel("flag").is_some()).expect("it runs")
}

fn set_flag(cluster: &mut Cluster, node: NodeId) {
    cluster.with(node, |talk, now| talk.set_state(now, "flag", b"on")).expect("it runs").unwrap();
}

/// Starts a member that records at each of its starts whether it has the flag once it has joined.
fn flag_reader(cluster: &mut Cluster, name: &str) -> (NodeId, &'static Cell<Option<bool>>) {
    let seen = kept::<Cell<_>>();
    let node = cluster.spawn(name, move |cluster| async move {
        seen.set(None);
        if cluster.joined().await.is_ok() {
            seen.set(Some(cluster.state("flag").is_some()));
        }
        pending().await
    });
    (node, seen)
}

/// Starts a worker with one handler, which leaves at this time. Returns the result of its leave.
fn worker(
    cluster: &mut Cluster,
    name: &str,
    (work, leaves_at): (Duration, Duration),
    done: &'static Jobs,
) -> &'static Cell<Option<bool>> {
    let result = kept::<Cell<_>>();
    cluster.spawn(name, move |cluster| async move {
        let handle = cluster.clone();
        cluster.serve(&JOB, 1, move |job, _| {
            let sleep = handle.sleep(work);
            async move {
                sleep.await;
                done.lock().unwrap().push(job);
                Ok(())
            }
        })?;
        cluster.sleep(leaves_at).await;
        result.set(Some(cluster.leave().await));
        Ok(())
    });
    result
}

#[test]
fn a_member_that_restarts_while_its_seed_is_down_joins_through_the_one_that_finds_it() {
    for_each_seed(|mut cluster| {
        set_seeds(&mut cluster, &["seed"]);
        let [seed, other] = ["seed", "other"].map(|name| idle(&mut cluster, name));
        let (reader, seen) = flag_reader(&mut cluster, "reader");
        cluster.run_for(secs(3));
        set_flag(&mut cluster, other);
        cluster.crash(seed);
        cluster.run_for(secs(30));
        cluster.restart(reader);
        cluster.run_for(secs(4));
        assert_eq!(seen.get(), Some(true));
    });
}

#[test]
fn the_only_seed_learns_the_channels_before_it_counts_as_joined_however_long_it_was_down() {
    for down in [MS * 10, secs(2), secs(600)] {
        for_each_seed(|mut cluster| {
            set_seeds(&mut cluster, &[]);
            let (seed, seen) = flag_reader(&mut cluster, "seed");
            set_seeds(&mut cluster, &["seed"]);
            let other = idle(&mut cluster, "other");
            cluster.run_for(secs(1));
            assert_eq!(seen.get(), Some(false), "a first member starts within a second");
            cluster.run_for(secs(5));
            set_flag(&mut cluster, other);
            cluster.crash(seed);
            cluster.run_for(down);
            cluster.restart(seed);
            cluster.run_for(secs(1));
            assert_eq!(seen.get(), Some(true), "down for {down:?}");
        });
    }
}

#[test]
fn a_seed_behind_a_partition_does_not_claim_that_its_write_has_arrived() {
    for_each_seed(|mut cluster| {
        set_seeds(&mut cluster, &["a", "b"]);
        let results = kept::<Cell<_>>();
        let a = idle(&mut cluster, "a");
        let b = cluster.spawn("b", move |cluster| async move {
            cluster.set_state("flag", "on")?;
            results.set(Some((cluster.flush(secs(10)).await.is_ok(), cluster.leave().await)));
            Ok(())
        });
        cluster.network.partition(&[&[a], &[b]]);
        cluster.run_for(secs(20));
        assert_eq!(results.get(), Some((false, false)));
    });
}

#[test]
fn a_flush_waits_for_a_channel_write_that_is_replaced_meanwhile() {
    for_each_seed(|mut cluster| {
        let result = kept::<Cell<_>>();
        let a = idle(&mut cluster, "a");
        let b = cluster.spawn("b", move |cluster| async move {
            cluster.sleep(secs(5)).await;
            cluster.set_state("flag", "first")?;
            result.set(Some(cluster.flush(secs(2)).await.is_ok()));
            pending().await
        });
        cluster.run_for(secs(5) - MS);
        cluster.network.partition(&[&[a], &[b]]);
        cluster.run_for(MS * 500);
        set_flag(&mut cluster, b);
        cluster.run_for(secs(3));
        assert_eq!(result.get(), Some(false));
    });
}

#[test]
fn a_flush_ends_although_its_channel_is_written_all_the_time() {
    for_each_seed(|mut cluster| {
        cluster.network.set_links(Link { latency: MS * 20..=MS * 20, loss: 0.0 });
        let result = kept::<Cell<_>>();
        idle(&mut cluster, "a");
        let b = cluster.spawn("b", move |cluster| async move {
            cluster.sleep(secs(5)).await;
            result.set(Some(cluster.flush(secs(3)).await.is_ok()));
            pending().await
        });
        cluster.run_for(secs(4));
        for _ in 0..500 {
            set_flag(&mut cluster, b);
            cluster.run_for(MS * 10);
        }
        assert_eq!(result.get(), Some(true));
    });
}

#[test]
fn a_removed_channel_does_not_return_from_a_state_file_that_is_older_than_a_tombstone() {
    for_each_seed(|mut cluster| {
        cluster.config.tombstone = secs(60);
        cluster.state_file = true;
        let [a, b] = ["a", "b"].map(|name| idle(&mut cluster, name));
        set_flag(&mut cluster, a);
        cluster.run_for(secs(10));
        assert!(has_flag(&mut cluster, b));
        cluster.crash(b);
        cluster.with(a, |talk, now| talk.remove_state(now, "flag")).unwrap().unwrap();
        cluster.run_for(secs(300));
        cluster.restart(b);
        cluster.run_for(secs(30));
        assert_eq!([a, b].map(|node| has_flag(&mut cluster, node)), [false; 2]);
    });
}

#[test]
fn a_member_that_wakes_after_a_tombstone_does_not_introduce_one_that_has_left() {
    for_each_seed(|mut cluster| {
        cluster.config.tombstone = secs(120);
        let joins = kept::<Cell<u32>>();
        let a = cluster.spawn_with_events("a", move |_cluster, mut events| async move {
            while let Some(event) = events.next().await {
                let is_join = matches!(event.fact, Fact::Joined { member } if member.name.as_str() == "job");
                joins.set(joins.get() + u32::from(is_join));
            }
            Ok(())
        });
        let sleeper = idle(&mut cluster, "sleeper");
        cluster.spawn("job", |cluster| async move {
            cluster.sleep(secs(20)).await;
            cluster.leave().await;
            Ok(())
        });
        cluster.run_for(secs(10));
        cluster.pause(sleeper);
        cluster.run_for(secs(400));
        cluster.resume(sleeper);
        cluster.run_for(secs(5));
        assert_eq!(joins.get(), 1);
        let views = [a, sleeper].map(|node| cluster.with(node, |talk, _| talk.node().members().len()));
        assert_eq!(views, [Some(2); 2]);
    });
}

#[test]
fn a_message_right_after_a_long_sleep_waits_for_the_new_join() {
    for_each_seed(|mut cluster| {
        cluster.config.tombstone = secs(120);
        let done = kept::<Jobs>();
        worker(&mut cluster, "worker", (MS, secs(1_000)), done);
        let sleeper = cluster.spawn("sleeper", |cluster| async move {
            cluster.sleep(secs(100)).await;
            assert_eq!(cluster.send(Dest::All, &JOB, &1).await?, 1);
            pending().await
        });
        cluster.run_for(secs(10));
        cluster.pause(sleeper);
        cluster.run_for(secs(400));
        cluster.resume(sleeper);
        cluster.run_for(secs(5));
        assert_eq!(*done.lock().unwrap(), [1]);
    });
}

#[test]
fn the_last_values_of_more_tags_than_fit_a_datagram_precede_the_leave() {
    for_each_seed(|mut cluster| {
        let updates = kept::<RefCell<BTreeSet<String>>>();
        let seen_at_leave = kept::<Cell<usize>>();
        cluster.spawn_with_events("monitor", move |_cluster, mut events| async move {
            while let Some(event) = events.next().await {
                match event.fact {
                    Fact::Updated { key, .. } if key.starts_with("result") => {
                        updates.borrow_mut().insert(key.to_string());
                    }
                    Fact::Left { .. } => seen_at_leave.set(updates.borrow().len()),
                    _ => {}
                }
            }
            Ok(())
        });
        for name in ["a", "b", "c"] {
            idle(&mut cluster, name);
        }
        cluster.spawn("job", |cluster| async move {
            cluster.sleep(secs(10)).await;
            for number in 0..12 {
                cluster.set(&format!("result{number}"), [7; 400])?;
            }
            assert!(cluster.leave().await);
            Ok(())
        });
        cluster.run_for(secs(20));
        assert_eq!(seen_at_leave.get(), 12);
    });
}

#[test]
fn a_flush_reports_a_job_for_a_host_without_power_however_late_it_comes() {
    for_each_seed(|mut cluster| {
        let results = kept::<RefCell<Vec<bool>>>();
        let host = cluster.spawn("worker", |cluster| async move {
            cluster.serve(&JOB, 1, async |_, _| Ok(()))?;
            pending().await
        });
        idle(&mut cluster, "other");
        cluster.spawn("sender", move |cluster| async move {
            cluster.sleep(secs(5) + MS).await;
            cluster.tell(Dest::named("worker"), &JOB, &1)?;
            cluster.sleep(secs(900)).await;
            for _ in 0..2 {
                let has_succeeded = cluster.flush(secs(5)).await.is_ok();
                results.borrow_mut().push(has_succeeded);
            }
            pending().await
        });
        cluster.run_for(secs(5));
        cluster.vanish(host);
        cluster.run_for(secs(920));
        assert_eq!(*results.borrow(), [false, true]);
    });
}

#[test]
fn a_job_for_a_member_that_does_not_serve_its_topic_fails_the_flush() {
    for_each_seed(|mut cluster| {
        let result = kept::<Cell<_>>();
        idle(&mut cluster, "worker");
        cluster.spawn("sender", move |cluster| async move {
            cluster.sleep(secs(5)).await;
            cluster.tell(Dest::named("worker"), &JOB, &1)?;
            result.set(Some(cluster.flush(secs(5)).await.is_ok()));
            pending().await
        });
        cluster.run_for(secs(15));
        assert_eq!(result.get(), Some(false));
    });
}

#[test]
fn a_job_of_another_type_fails_a_flush_and_one_whose_handler_fails_does_not() {
    const TEXT: Topic<String, ()> = Topic::new("job");
    for is_readable in [false, true] {
        for_each_seed(|mut cluster| {
            let result = kept::<Cell<_>>();
            cluster.spawn("worker", |cluster| async move {
                cluster.serve(&JOB, 1, async |_, _| Err(CallErrorKind::CodecError.into()))?;
                pending().await
            });
            cluster.spawn("sender", move |cluster| async move {
                cluster.sleep(secs(5)).await;
                let to = Dest::named("worker");
                if is_readable {
                    cluster.tell(to, &JOB, &1)
                } else {
                    cluster.tell(to, &TEXT, &"one".into())
                }?;
                cluster.sleep(secs(1)).await;
                result.set(Some(cluster.flush(secs(5)).await.is_ok()));
                pending().await
            });
            cluster.run_for(secs(15));
            assert_eq!(result.get(), Some(is_readable));
        });
    }
}

#[test]
fn the_last_tag_precedes_the_leave_at_a_member_that_cannot_reach_its_owner() {
    for_each_seed(|mut cluster| {
        let seen = kept::<RefCell<Vec<&str>>>();
        let monitor = cluster.spawn_with_events("monitor", move |_cluster, mut events| async move {
            while let Some(event) = events.next().await {
                match event.fact {
                    Fact::Updated { key, .. } if &*key == "result" => seen.borrow_mut().push("result"),
                    Fact::Left { .. } => seen.borrow_mut().push("left"),
                    _ => {}
                }
            }
            Ok(())
        });
        for name in ["a", "b", "c"] {
            idle(&mut cluster, name);
        }
        let job = cluster.spawn("job", |cluster| async move {
            cluster.sleep(secs(10)).await;
            cluster.set("result", "done")?;
            assert!(cluster.leave().await);
            Ok(())
        });
        cluster.run_for(secs(10) - MS);
        cluster.network.partition_oneway(&[job], &[monitor]);
        cluster.run_for(secs(10));
        assert_eq!(*seen.borrow(), ["result", "left"]);
    });
}

#[test]
fn a_tag_that_is_set_before_the_join_arrives_or_fails_the_leave() {
    for is_seed_up in [true, false] {
        for_each_seed(|mut cluster| {
            set_seeds(&mut cluster, &["monitor"]);
            let (is_seen, result) = (kept::<Cell<bool>>(), kept::<Cell<_>>());
            let monitor = cluster.spawn_with_events("monitor", move |_cluster, mut events| async move {
                while let Some(event) = events.next().await {
                    is_seen.update(|it| {
                        it || matches!(event.fact, Fact::Updated { key, .. } if &*key == "result")
                    });
                }
                Ok(())
            });
            cluster.run_for(secs(2));
            if !is_seed_up {
                cluster.crash(monitor);
            }
            cluster.spawn("job", move |cluster| async move {
                cluster.set("result", "done")?;
                result.set(Some(cluster.leave().await));
                Ok(())
            });
            cluster.run_for(secs(10));
            assert_eq!((is_seen.get(), result.get()), (is_seed_up, Some(is_seed_up)));
        });
    }
}

#[test]
fn each_job_runs_once_whenever_one_of_two_workers_leaves() {
    for leaves_after in (0..700).step_by(35) {
        let mut cluster = Cluster::new(u64::from(leaves_after));
        cluster.network.set_links(Link { latency: MS * 50..=MS * 50, loss: 0.0 });
        let done = kept::<Jobs>();
        worker(&mut cluster, "stays", (MS * 10, secs(100)), done);
        let has_left = worker(&mut cluster, "leaves", (MS * 10, secs(8) + MS * leaves_after), done);
        cluster.spawn("sender", |cluster| async move {
            cluster.sleep(secs(8)).await;
            for job in 0..100 {
                cluster.tell(Dest::Any, &JOB, &job)?;
            }
            cluster.flush(secs(5)).await?;
            pending().await
        });
        cluster.run_for(secs(20));
        let mut done = done.lock().unwrap().clone();
        done.sort_unstable();
        assert_eq!((done, has_left.get()), (Vec::from_iter(0..100), Some(true)), "{leaves_after} ms");
    }
}

#[test]
fn a_leave_is_true_only_if_the_running_job_has_finished() {
    for (work, leaves_at, finishes) in [(2, 6, true), (20, 6, false), (4_000, 4_100, true)] {
        let mut cluster = Cluster::new(work);
        let done = kept::<Jobs>();
        let has_left = worker(&mut cluster, "worker", (secs(work), secs(leaves_at)), done);
        cluster.spawn("sender", |cluster| async move {
            cluster.sleep(secs(5)).await;
            cluster.tell(Dest::Any, &JOB, &1)?;
            pending().await
        });
        cluster.run_for(secs(leaves_at + 20));
        assert_eq!((done.lock().unwrap().len() == 1, has_left.get()), (finishes, Some(finishes)), "{work} s");
    }
}

#[test]
fn before_the_join_a_tell_that_is_sent_returns_more_than_zero_and_a_borrowed_condition_is_refused() {
    for_each_seed(|mut cluster| {
        let done = kept::<Jobs>();
        worker(&mut cluster, "worker", (MS, secs(100)), done);
        cluster.run_for(secs(3));
        cluster.spawn("sender", |cluster| async move {
            assert_eq!(cluster.tell(Dest::Where(&|_| true), &JOB, &1), Err(SendError::NotJoined));
            assert_eq!(cluster.tell(Dest::All, &JOB, &2), Ok(1));
            pending().await
        });
        cluster.run_for(secs(3));
        assert_eq!(*done.lock().unwrap(), [2]);
    });
}

#[test]
fn a_job_succeeds_with_its_key_values_only_if_a_store_takes_them() {
    for (down, succeeds) in [(secs(1), true), (secs(60), false)] {
        for_each_seed(|mut cluster| {
            let results = kept::<Cell<_>>();
            idle(&mut cluster, "seed");
            let holder = cluster.spawn("holder", |cluster| async move {
                let _store = cluster.store(StoreConfig::new())?;
                pending().await
            });
            let job = cluster.spawn("job", move |cluster| async move {
                cluster.sleep(secs(5) + MS * 100).await;
                cluster.store(StoreConfig::new())?.set("result", "42")?;
                results.set(Some((cluster.flush(secs(10)).await.is_ok(), cluster.leave().await)));
                Ok(())
            });
            cluster.run_for(secs(5));
            cluster.bounce(holder, down);
            cluster.run_for(secs(70));
            let job = cluster.name(job).id();
            let value = cluster.with(holder, |talk, _| talk.store_of(job)?.get("result").cloned()).flatten();
            assert_eq!((results.get(), value.is_some()), (Some((succeeds, succeeds)), succeeds), "{down:?}");
        });
    }
}

#[test]
fn a_map_that_follows_a_watch_loses_each_key_that_its_owner_removes_or_ends_with() {
    for restarts in [false, true] {
        let mut cluster = Cluster::new(1);
        let (map, runs) = (kept::<RefCell<BTreeMap<_, _>>>(), kept::<Cell<u32>>());
        cluster.spawn("reader", move |cluster| async move {
            let _store = cluster.store(StoreConfig::new())?;
            let mut changes = cluster.watch_store("")?;
            while let Some(change) = changes.next().await {
                for (key, value) in change.changes {
                    match value {
                        Some(value) => map.borrow_mut().insert(key, value),
                        None => map.borrow_mut().remove(&key),
                    };
                }
            }
            Ok(())
        });
        let owner = cluster.spawn("owner", move |cluster| async move {
            let own = cluster.store(StoreConfig::new())?;
            let keys = || (0..2_000).map(|key| key.to_string());
            if runs.replace(1) == 0 {
                own.write(keys().fold(StoreWrite::new(), |write, key| write.set(key, "1")))?;
                cluster.sleep(secs(6)).await;
                own.write(keys().fold(StoreWrite::new(), StoreWrite::remove))?;
            }
            pending().await
        });
        cluster.run_for(secs(5));
        assert_eq!(map.borrow().len(), 2_000);
        if restarts {
            cluster.restart(owner);
        }
        cluster.run_for(secs(5));
        assert_eq!(map.borrow().len(), 0, "restarts: {restarts}");
    }
}

#[test]
fn a_second_call_of_store_applies_its_settings() {
    let mut cluster = Cluster::new(1);
    let results = kept::<Cell<_>>();
    cluster.spawn("a", move |cluster| async move {
        let set =
            |config| Ok::<_, adapter_sim::Error>(cluster.store(config)?.set("key", vec![0; 500]).is_ok());
        results
            .set(Some([set(StoreConfig::new().max_bytes(100))?, set(StoreConfig::new().max_bytes(10_000))?]));
        pending().await
    });
    cluster.run_for(secs(1));
    assert_eq!(results.get(), Some([false, true]));
}
