//! How calls end, and what their results say about the handlers.

use std::cell::RefCell;
use std::future::pending;
use std::time::Duration;

use adapter_sim::Cluster;
use adapter_sim::talk::{CallErrorKind, CallOptions, Dest, Topic, TypedCallEvent};

use crate::{kept, secs};

const ROWS: Topic<u32, u32> = Topic::new("rows");

const fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns all items of a stream with this number of rows, ten a second. Its member leaves or aborts after a second.
fn items_of_a_stream(to: fn() -> Dest<'static>, rows: u32, leaves: bool) -> Vec<TypedCallEvent<u32>> {
    let mut cluster = Cluster::new(1);
    let items = kept::<RefCell<Vec<_>>>();
    cluster.spawn("server", |cluster| async move {
        let handle = cluster.clone();
        cluster.serve_many(&ROWS, 1, move |rows, mut sender| {
            let cluster = handle.clone();
            async move {
                for row in 0..rows {
                    sender.send(&row).await?;
                    cluster.sleep(millis(100)).await;
                }
                Ok(())
            }
        })?;
        pending().await
    });
    cluster.spawn("caller", move |cluster| async move {
        cluster.sleep(secs(2)).await;
        let mut responses = cluster.ask_many(to(), &ROWS, &rows, CallOptions::new().timeout(secs(60)));
        cluster.sleep(secs(1)).await;
        if leaves {
            cluster.leave().await;
        } else {
            cluster.abort();
        }
        while let Some(item) = responses.next().await {
            items.borrow_mut().push(item);
        }
        assert_eq!(responses.next().await, None);
        Ok(())
    });
    cluster.run_for(secs(20));
    items.take()
}

#[test]
fn a_stream_ends_with_an_error_if_its_own_member_ends_first() {
    for to in [|| Dest::Any, || Dest::All] {
        for leaves in [true, false] {
            let items = items_of_a_stream(to, 100, leaves);
            let Some((TypedCallEvent::Fault(_, error), rows)) = items.split_last() else {
                panic!("{items:?}")
            };
            assert_eq!(error.kind(), CallErrorKind::Lost);
            assert!(rows.len() >= 9, "{items:?}");
        }
    }
}

#[test]
fn a_complete_stream_has_no_error_if_it_is_read_after_the_end_of_its_member() {
    for to in [|| Dest::Any, || Dest::All] {
        for leaves in [true, false] {
            let items = items_of_a_stream(to, 3, leaves);
            assert!(matches!(items[3], TypedCallEvent::End(_)), "{items:?}");
            assert!(!items.iter().any(|item| matches!(item, TypedCallEvent::Fault(..))), "{items:?}");
        }
    }
}
