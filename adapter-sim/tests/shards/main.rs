//! A sharded cache whose members crash, return and leave one at a time.

#![forbid(unsafe_code)]

extern crate adapter_sim as adapter_tokio; // the program runs on tokio as it is

mod cache;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use adapter_sim::talk::Talk;
use adapter_sim::{Cluster, Handle, NodeId, Rng};

const VALUES: u64 = 8;

fn key(number: u64) -> String {
    format!("k{number}")
}

/// Writes each value until its owners have it.
async fn write(cluster: &Handle<Talk>, version: u64) {
    for number in 0..VALUES {
        let value = (version, format!("{number} v{version}"));
        while cache::put(cluster, &key(number), value.clone()).await.is_err() {
            cluster.sleep(Duration::from_secs(1)).await;
        }
    }
}

/// Returns the number of values in this version.
async fn count(cluster: &Handle<Talk>, version: u64) -> u64 {
    let mut count = 0;
    for number in 0..VALUES {
        let value = loop {
            match cache::get(cluster, &key(number)).await {
                Ok(value) => break value,
                Err(_) => cluster.sleep(Duration::from_secs(1)).await, // its owner has failed
            }
        };
        assert_eq!(value, Some((version, format!("{number} v{version}"))), "{} is lost", key(number));
        count += 1;
    }
    count
}

/// Restarts a member, or lets it leave and return, and waits until it is back.
fn disturb(cluster: &mut Cluster, node: NodeId, rng: &mut Rng) {
    match rng.below(4) {
        0 => cluster.restart(node),
        1 => cluster.bounce(node, Duration::from_secs(rng.below(5))),
        2 => cluster.bounce(node, Duration::from_secs(30)),
        _ => {
            cluster.with(node, Talk::leave);
            cluster.run_for(Duration::from_secs(20));
            cluster.restart(node);
        }
    }
    cluster.run_for(Duration::from_secs(40));
}

#[depth::large_test]
fn a_sharded_cache_loses_no_value_while_its_members_come_and_go_one_at_a_time() {
    adapter_sim::check(0..6, |cluster| {
        let nodes: Vec<NodeId> = (0..4)
            .map(|number| {
                cluster.spawn(&format!("m{number}"), |cluster| async { Ok(cache::serve(cluster).await?) })
            })
            .collect();
        let found = Rc::new(Cell::new(0));
        let seen = Rc::clone(&found);
        cluster.spawn("client", move |cluster| {
            let seen = Rc::clone(&seen);
            async move {
                for version in 1..=u64::MAX {
                    write(&cluster, version).await;
                    seen.set(seen.get() + count(&cluster, version).await);
                    cluster.sleep(Duration::from_secs(7)).await;
                }
                Ok(())
            }
        });
        cluster.run_for(Duration::from_secs(10));
        let mut rng = Rng::new(cluster.seed().child(1));
        for _ in 0..5 {
            let node = *rng.pick(&nodes).expect("there are members");
            disturb(cluster, node, &mut rng);
        }
        assert!(found.get() > 10 * VALUES, "the client has read {} values only", found.get());
    });
}
