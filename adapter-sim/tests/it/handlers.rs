//! What a handler returns, and what its service needs from a sender that has gone.

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use adapter_sim::talk::{Dest, Topic};
use adapter_sim::{Cluster, Link};

use crate::{kept, secs};

const WORK: Topic<u32, String> = Topic::new("work");

#[test]
fn a_service_runs_the_job_of_a_sender_that_has_exited() {
    let mut cluster = Cluster::new(1);
    let latency = Duration::from_millis(30);
    cluster.network.set_links(Link { latency: latency..=latency, loss: 0.0 });
    let sum = kept::<AtomicU32>();
    cluster.spawn("worker", move |cluster| async move {
        cluster.serve(&WORK, 1, move |job, _| async move { Ok(sum.fetch_add(job, Relaxed).to_string()) })?;
        pending().await
    });
    cluster.run_for(secs(1));
    cluster.exits = true;
    cluster.spawn("script", |cluster| async move {
        cluster.tell(Dest::Any, &WORK, &7)?;
        cluster.flush(secs(5)).await?;
        cluster.abort();
        Ok(())
    });
    cluster.run_for(secs(20));
    assert_eq!(sum.load(Relaxed), 7);
}
