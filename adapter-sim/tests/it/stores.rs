//! Key-values of programs.

use std::collections::BTreeSet;
use std::future::pending;

use adapter_sim::talk::{StoreConfig, StoreWrite, Talk};
use adapter_sim::{Cluster, Handle, NodeId, Outcome};

use crate::secs;

const ROUNDS: u32 = 60;

/// Writes two keys together each second, and checks that their values are always equal on all members.
async fn program(cluster: Handle<Talk>) -> Outcome {
    let own = cluster.store(StoreConfig::new())?;
    let mut changes = cluster.watch_store("pair:")?;
    cluster.spawn(async move {
        while let Some(change) = changes.next().await {
            let values: BTreeSet<_> = change.changes.iter().map(|(_, value)| value).collect();
            assert!(values.len() <= 1, "{change:?}");
        }
    });
    for round in 0..ROUNDS {
        let value = round.to_string();
        own.write(StoreWrite::new().set("pair:a", value.clone()).set("pair:b", value))?;
        cluster.sleep(secs(1)).await;
    }
    pending().await
}

/// Returns the value of a key of one member, as another one knows it.
fn value(cluster: &mut Cluster, node: NodeId, owner: NodeId) -> Option<u32> {
    let owner = cluster.name(owner).id();
    let value = cluster.with(node, |talk, _| talk.store_of(owner)?.get("pair:a").cloned())??;
    str::from_utf8(&value).ok()?.parse().ok()
}

#[depth::large_test]
fn key_values_follow_their_owner_on_its_side_of_a_partition_and_then_everywhere() {
    for seed in 0..4 {
        let mut cluster = Cluster::new(seed);
        let nodes = ["m0", "m1", "m2", "m3", "m4"].map(|name| cluster.spawn(name, program));
        cluster.run_for(secs(10));
        cluster.network.partition(&[&nodes[..2], &nodes[2..]]);
        cluster.run_for(secs(20));
        let [near, far] = [nodes[0], nodes[4]].map(|node| value(&mut cluster, node, nodes[1]));
        assert!(near >= Some(25) && far.is_some_and(|far| far <= 12), "seed {seed}: {near:?} {far:?}");

        cluster.network.repair();
        cluster.restart(nodes[3]);
        cluster.run_for(secs(u64::from(ROUNDS) + 60));
        for (node, owner) in nodes.iter().flat_map(|&node| nodes.map(|owner| (node, owner))) {
            assert_eq!(value(&mut cluster, node, owner), Some(ROUNDS - 1), "seed {seed}: {node} {owner}");
        }
    }
}
