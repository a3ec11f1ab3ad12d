//! Programs that run unchanged on tokio, on smol and in the simulator.

#![forbid(unsafe_code)]

mod cache;
#[path = "../../support/runtime.rs"]
mod runtime;
#[path = "../../../adapter-sim/tests/shards/cache.rs"]
mod shards;
#[path = "../../support/timeout.rs"]
mod timeout;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter_sim::{Cluster, search};
use adapter_tokio::error::Elapsed;
use adapter_tokio::talk::{CallErrorKind, CallOptions, Dest, SubscribeOptions, Talk, Topic};
use adapter_tokio::{Error, Handle, Key};

use crate::cache::{Cache, Entries};
use crate::runtime::runtime;
use crate::timeout::{TIMEOUT, with_timeout};

/// Starts members on real sockets that know each other.
macro_rules! members {
    ($adapter:ident, $count:literal) => {{
        let mut members: Vec<Handle<Talk>> = Vec::new();
        for number in 0..$count {
            let key = Key::from_bytes([7; 32]);
            // A member of another test may get the port of one that has left, so each test has its own cluster.
            let cluster = concat!("programs-", line!());
            let member = $adapter::talk::member(cluster, &format!("m{number}"), key).bind("127.0.0.1:0");
            let member = members.iter().fold(member, |member, other| member.join(other.local_addr()));
            members.push(member.spawn().expect("it starts").0);
        }
        members
    }};
}

const ADD: Topic<(i32, i32), i32> = Topic::new("math/add");

/// Checks the methods for tasks and time on any runtime.
async fn tasks_and_time(cluster: Handle<Talk>) -> Result<(), Error> {
    let begin = cluster.now();
    let sleeping = cluster.clone();
    let task = cluster.spawn(async move {
        sleeping.sleep(Duration::from_millis(30)).await;
        sleeping.now()
    });
    let slept = task.await.since(begin);
    assert!(slept >= Duration::from_millis(30), "{slept:?}");

    let never = cluster.timeout(Duration::from_millis(5), std::future::pending::<()>()).await;
    assert!(matches!(never, Err(Elapsed { .. })));
    assert_eq!(cluster.timeout(TIMEOUT, async { 5 }).await?, 5);

    // A service outlives the task that `serve` returns, and ends when that is aborted.
    drop(cluster.serve(&ADD, 2, |(a, b), _request| async move { Ok(a + b) })?);
    let patiently = CallOptions::new().timeout(TIMEOUT).wait_for_handler(TIMEOUT);
    assert_eq!(cluster.ask_with(Dest::Any, &ADD, &(1, 2), patiently).await?, 3);
    let other = Topic::<(), ()>::new("other");
    let service = cluster.serve(&other, 2, |(), _request| async { Ok(()) })?;
    cluster.ask_with(Dest::Any, &other, &(), patiently).await?;
    service.abort();
    let at_once = patiently.wait_for_handler(Duration::ZERO);
    let ended = cluster.timeout(TIMEOUT, async {
        while cluster.ask_with(Dest::Any, &other, &(), at_once).await.is_ok() {
            cluster.sleep(Duration::from_millis(1)).await;
        }
        cluster.ask_with(Dest::Any, &other, &(), at_once).await
    });
    assert_eq!(ended.await?.unwrap_err().kind(), CallErrorKind::NoHandler);
    Ok(())
}

#[test]
fn tasks_and_time_behave_equally_on_tokio() {
    let _within = runtime().enter();
    let [member] = &members!(adapter_tokio, 1)[..] else { unreachable!("one was asked for") };
    with_timeout(tasks_and_time(member.clone())).expect("it ends well");
}

#[test]
fn tasks_and_time_behave_equally_on_smol() {
    let [member] = &members!(adapter_smol, 1)[..] else { unreachable!("one was asked for") };
    with_timeout(tasks_and_time(member.clone())).expect("it ends well");
}

#[test]
fn tasks_and_time_behave_equally_in_the_simulator() {
    let has_ended = Arc::new(Mutex::new(false));
    let ended = Arc::clone(&has_ended);
    let mut cluster = Cluster::new(1);
    cluster.spawn("m0", move |cluster| {
        let ended = Arc::clone(&ended);
        async move {
            tasks_and_time(cluster).await?;
            *ended.lock().expect("no panic") = true;
            Ok(())
        }
    });
    cluster.run_for(Duration::from_secs(60));
    assert!(*has_ended.lock().expect("no panic"));
}

#[test]
fn a_member_whose_runtime_has_ended_returns_errors() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let members = {
        let _within = runtime.enter();
        members!(adapter_tokio, 1)
    };
    members[0].set("role", "primary").expect("it runs");
    drop(runtime);
    // It leaves on a thread of its own.
    let is_closed = |_| {
        std::thread::park_timeout(std::time::Duration::from_millis(10));
        members[0].is_closed()
    };
    assert!((0..3_000).any(is_closed));
    assert!(matches!(members[0].set("role", "replica"), Err(Error::Register(_))));
    assert!(members[0].subscribe(&[&ADD], SubscribeOptions::new()).is_err());
}

/// Each member writes, and soon all have the same entries.
async fn three_caches(members: Vec<Handle<Talk>>) -> Result<Vec<Entries>, Error> {
    let caches = [(); 3].map(|()| Cache::default());
    for (cache, member) in caches.iter().zip(&members) {
        member.spawn(cache.clone().run(member.clone()));
    }
    for (number, (cache, member)) in caches.iter().zip(&members).enumerate() {
        cache.put(member, &format!("k{number}"), "v").await?;
    }
    while caches.iter().any(|cache| cache.entries().len() < 3) {
        members[0].sleep(Duration::from_millis(10)).await;
    }
    Ok(caches.iter().map(Cache::entries).collect())
}

#[test]
fn a_cache_runs_on_tokio() {
    let _within = runtime().enter();
    let entries = with_timeout(three_caches(members!(adapter_tokio, 3))).expect("it ends well");
    assert!(entries[0] == entries[1] && entries[0] == entries[2], "{entries:?}");
}

#[test]
fn a_cache_runs_on_smol() {
    let entries = with_timeout(three_caches(members!(adapter_smol, 3))).expect("it ends well");
    assert!(entries[0] == entries[1] && entries[0] == entries[2], "{entries:?}");
}

/// The sharded cache of the manual: two members have each value, so one of them may leave.
#[test]
fn a_sharded_cache_keeps_its_values_when_a_member_leaves() {
    let _within = runtime().enter();
    let members = members!(adapter_tokio, 3);
    with_timeout(async {
        for member in &members {
            member.spawn(shards::serve(member.clone()));
        }
        let [first, .., last] = &members[..] else { unreachable!("there are three") };
        let keys = ["a", "b", "c", "d", "e", "f"];
        for key in keys {
            while shards::put(first, key, (1, key.to_uppercase())).await.is_err() {
                first.sleep(Duration::from_millis(10)).await;
            }
        }
        assert!(last.leave().await);
        for key in keys {
            let value = loop {
                match shards::get(first, key).await {
                    Ok(value) => break value,
                    Err(_) => first.sleep(Duration::from_millis(10)).await,
                }
            };
            assert_eq!(value, Some((1, key.to_uppercase())));
        }
    });
}

/// Three members write during faults. Half a minute later all must have the same entries.
fn caches_under_faults(cluster: &mut Cluster, new_cache: fn() -> Cache) {
    let caches: Vec<Cache> = (0..3).map(|_| new_cache()).collect();
    for (number, cache) in caches.iter().enumerate() {
        let cache = cache.clone(); // survives a restart, as on a disk
        cluster.spawn(&format!("m{number}"), move |cluster| {
            let cache = cache.clone();
            async move {
                cluster.spawn(write(cache.clone(), cluster.clone(), number));
                Ok(cache.run(cluster).await?)
            }
        });
    }
    cluster.run_for(Duration::from_secs(5));
    cluster.run_with_faults(Duration::from_secs(60));
    cluster.run_for(Duration::from_secs(30));
    let entries: Vec<_> = caches.iter().map(Cache::entries).collect();
    assert!(entries[0].len() == 5, "{:?}", entries[0]);
    assert!(entries[0] == entries[1] && entries[0] == entries[2], "they differ: {entries:?}");
}

async fn write(cache: Cache, cluster: Handle<Talk>, number: usize) {
    for round in 0..18 {
        cluster.sleep(Duration::from_secs(3)).await;
        let key = format!("k{}", (round + number) % 5);
        if cache.put(&cluster, &key, &format!("{number}/{round}")).await.is_err() {
            return;
        }
    }
}

#[depth::large_test]
fn a_cache_is_complete_after_any_faults() {
    adapter_sim::check(0..20, |cluster| caches_under_faults(cluster, Cache::default));
}

#[depth::large_test]
fn a_loss_is_found_and_shrunk_and_its_seed_repeats_it() {
    let run = |cluster: &mut Cluster| caches_under_faults(cluster, Cache::forgetful);
    let failure = search(0..100, run).expect_err("without anti-entropy, missed changes are lost");
    println!("{failure}");
    assert!(failure.text().starts_with("they differ"), "{failure}");
    assert_eq!(failure.faults().len(), 1, "{failure}");
    assert_eq!(search([failure.seed()], run).as_ref(), Err(&failure));
}
