//! Types that differ between members, or that a format cannot carry.

use std::cell::RefCell;
use std::future::pending;

use adapter_sim::Cluster;
use adapter_sim::talk::{SubscribeOptions, Topic, TypedDelivery};
use serde::{Deserialize, Serialize};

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

#[test]
fn the_sender_refuses_an_adjacently_tagged_enum() {
    #[derive(Serialize, Deserialize)]
    #[serde(tag = "kind", content = "value")]
    enum Tagged {
        Unit,
        Number(u32),
        Fields { id: u32 },
    }

    /// With an alias, structs are read in another way.
    #[derive(Serialize, Deserialize)]
    struct Aliased {
        #[serde(alias = "former")]
        id: u32,
    }

    const PLAIN: Topic<Option<Tagged>> = Topic::new("plain");
    const ALIASED: Topic<(Aliased, Tagged)> = Topic::new("aliased");
    let mut cluster = Cluster::new(1);
    let errors = kept::<RefCell<Vec<_>>>();
    cluster.spawn("sender", move |cluster| async move {
        cluster.broadcast(&PLAIN, &None)?;
        for value in [|| Tagged::Unit, || Tagged::Number(1), || Tagged::Fields { id: 1 }] {
            errors.borrow_mut().extend(cluster.broadcast(&PLAIN, &Some(value())).err());
            errors.borrow_mut().extend(cluster.broadcast(&ALIASED, &(Aliased { id: 1 }, value())).err());
        }
        Ok(())
    });
    cluster.run_for(secs(1));
    let errors = errors.take();
    assert_eq!(errors.len(), 6);
    assert!(errors.iter().all(|error| error.to_string().contains("use the format Json")), "{errors:?}");
}
