//! A reader asks for the schema of a type that differs from its own.

use std::cell::RefCell;
use std::future::pending;

use adapter_sim::Cluster;
use adapter_sim::talk::{SubscribeOptions, Topic, TypedDelivery};

use crate::{kept, secs};

const OLD: Topic<u32> = Topic::new("count");
const NEW: Topic<u64> = Topic::new("count");

#[test]
fn a_running_sender_supplies_the_schema_of_one_that_has_left() {
    // The names decide whose broadcast is fetched first.
    for (gone, running) in [("alice", "bob"), ("bob", "alice")] {
        let mut cluster = Cluster::new(1);
        cluster.exits = true;
        for name in [running, gone] {
            cluster.spawn(name, move |cluster| async move {
                cluster.sleep(secs(2)).await;
                cluster.broadcast(&OLD, &7)?;
                if name == gone { Ok(()) } else { pending().await }
            });
        }
        cluster.run_for(secs(10));
        let read = kept::<RefCell<Vec<u64>>>();
        cluster.spawn("reader", move |cluster| async move {
            let mut counts = cluster.subscribe(&[&NEW], SubscribeOptions::new().replay())?;
            while let Some(TypedDelivery::Message { value, .. }) = counts.next().await {
                read.borrow_mut().push(value);
            }
            pending().await
        });
        cluster.run_for(secs(20));
        assert_eq!(*read.borrow(), [7, 7], "{gone} has left");
    }
}
