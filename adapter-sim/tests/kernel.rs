//! Programs that get a handle and plain `main`s in one cluster.
#![cfg(all(feature = "kernel", target_os = "linux", target_env = "gnu", target_arch = "x86_64"))]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use adapter_sim::kernel::{Cluster, check};
use adapter_sim::talk::{Dest, Talk, Topic};
use adapter_sim::{Handle, Outcome};
use adapter_tokio::Key;

const SECOND: Duration = Duration::from_secs(1);
const ADD: Topic<(u32, u32), u32> = Topic::new("math/add");
const DOUBLE: Topic<u32, u32> = Topic::new("math/double");
const SECRET: [u8; 32] = [1; 32];

/// A `main` as it is shipped. It doubles numbers, and lets another member add them.
#[tokio::main(flavor = "current_thread")]
async fn doubler() -> Result<(), adapter_tokio::Error> {
    let member = adapter_tokio::talk::member("orders", "doubler", Key::from_bytes(SECRET));
    let (cluster, _) = member.join("adder:7946").spawn()?;
    let handle = cluster.clone();
    cluster.serve(&DOUBLE, 16, move |number, _request| {
        let cluster = handle.clone();
        async move { cluster.ask(Dest::Any, &ADD, &(number, number)).await }
    })?;
    std::future::pending().await
}

async fn adder(cluster: Handle<Talk>) -> Outcome {
    cluster.serve(&ADD, 16, |(a, b), _request| async move { Ok(a + b) })?;
    std::future::pending().await
}

/// Counts the responses that it gets, one a second at most.
async fn client(cluster: Handle<Talk>, responses: Arc<AtomicU32>) -> Outcome {
    loop {
        if let Ok(doubled) = cluster.ask(Dest::Any, &DOUBLE, &21).await {
            assert_eq!(doubled, 42);
            responses.fetch_add(1, Relaxed);
        }
        cluster.sleep(SECOND).await;
    }
}

/// Starts the three members, and returns the counter of the client.
fn spawn_all(cluster: &mut Cluster<'_>) -> Arc<AtomicU32> {
    (cluster.name, cluster.keys) = ("orders".into(), Key::from_bytes(SECRET).into());
    let responses = Arc::<AtomicU32>::default();
    let counter = Arc::clone(&responses);
    cluster.spawn("adder", adder);
    cluster.spawn_service("doubler", doubler);
    cluster.spawn("client", move |cluster| client(cluster, Arc::clone(&counter)));
    responses
}

/// Returns the message with which a test fails.
fn failure(test: impl FnOnce(&mut Cluster<'_>) + Send) -> String {
    let result = catch_unwind(AssertUnwindSafe(|| check(0..50, test)));
    *result.expect_err("a run fails").downcast::<String>().unwrap()
}

#[test]
fn a_main_and_programs_with_a_handle_call_each_other_after_faults() {
    check(0..20, |cluster| {
        let responses = spawn_all(cluster);
        cluster.run_with_faults(60 * SECOND);
        cluster.run_for(60 * SECOND);
        responses.store(0, Relaxed);
        cluster.run_for(10 * SECOND);
        assert!(responses.load(Relaxed) >= 9, "{responses:?} responses in 10 s");
    });
}

#[test]
fn a_failure_of_a_mixed_cluster_has_its_faults_and_a_page_with_all_members() {
    let message = failure(|cluster| {
        let responses = spawn_all(cluster);
        cluster.run_with_faults(20 * SECOND);
        assert!(responses.load(Relaxed) >= 15, "the service is always available");
    });
    let (_, faults) =
        message.split_once("with these faults, and not without one of them:\n").expect(&message);
    let (_, page) = faults.split_once("\nits page is ").expect(&message);
    let page = std::fs::read_to_string(page.lines().next().unwrap()).unwrap();
    assert!(page.contains("<th>adder<th>client<th>doubler") && page.contains("INFO swim: "), "{page}");
}

#[test]
fn a_member_joins_a_main_and_returns_after_a_restart() {
    check(0..3, |cluster| {
        (cluster.name, cluster.keys) = ("orders".into(), Key::from_bytes(SECRET).into());
        cluster.zone = Some("eu-1".into());
        cluster.spawn_main("doubler", doubler);
        let watcher = cluster.spawn_with_events("watcher", |cluster, mut events| async move {
            while cluster.members().len() < 2 {
                events.next().await;
            }
            assert!(cluster.with_node(|node| node.local().name().as_str() == "watcher"));
            println!("has a peer");
            std::future::pending().await
        });
        cluster.run_for(5 * SECOND);
        cluster.crash(watcher);
        assert!(!watcher.is_running());
        cluster.restart(watcher);
        cluster.run_for(5 * SECOND);
        assert_eq!(watcher.output().matches("has a peer").count(), 2);
    });
}

#[test]
fn a_panic_of_a_task_fails_the_test() {
    let message = failure(|cluster| {
        cluster.spawn("m", |_cluster| async {
            tokio::spawn(async { panic!("out of coffee") });
            std::future::pending().await
        });
        cluster.run_for(SECOND);
    });
    assert!(message.contains("the program panicked on host m: out of coffee"), "{message}");
}

#[test]
fn an_error_of_a_program_fails_the_test() {
    let message = failure(|cluster| cluster.spawn("m", |_cluster| async { Err("out of tea".into()) }).join());
    assert!(message.contains("the program returned an error on host m"), "{message}");
}
