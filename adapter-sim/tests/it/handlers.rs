//! What a handler returns, and what its service needs from a sender that has gone.

use std::cell::Cell;
use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::time::Duration;

use adapter_sim::talk::{CallError, CallErrorKind, CallOptions, Dest, SubscribeOptions, Talk, Topic};
use adapter_sim::{Cluster, Handle, Link};

use crate::{kept, secs};

const WORK: Topic<u32, String> = Topic::new("work");
const UNSERVED: Topic<u32, String> = Topic::new("unserved");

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

/// Calls any of three members that `answer` with this error. Returns how many have run, and the kind of the caller's error.
fn runs_with<F>(error: fn(Handle<Talk>) -> F) -> (u32, Option<CallErrorKind>)
where
    F: Future<Output = CallError> + 'static,
{
    let mut cluster = Cluster::new(1);
    let (runs, kind) = (kept::<Cell<u32>>(), kept::<Cell<_>>());
    for name in ["alice", "bob", "carol"] {
        cluster.spawn(name, move |cluster| async move {
            let mut requests = cluster.requests(&WORK, SubscribeOptions::new())?;
            while let Some(request) = requests.next().await {
                runs.set(runs.get() + 1);
                request.answer(Err(error(cluster.clone()).await));
            }
            Ok(())
        });
    }
    cluster.spawn("caller", move |cluster| async move {
        cluster.sleep(secs(3)).await;
        kind.set(cluster.ask(Dest::Any, &WORK, &1).await.err().map(|error| error.kind()));
        pending().await
    });
    cluster.run_for(secs(10));
    (runs.get(), kind.get())
}

#[test]
fn the_error_of_a_nested_call_or_message_refuses_the_request() {
    async fn call(cluster: Handle<Talk>, to: Dest<'_>) -> CallError {
        let options = CallOptions::new().wait_for_handler(Duration::ZERO);
        cluster.ask_with(to, &UNSERVED, &1, options).await.unwrap_err()
    }

    let refused = (1, Some(CallErrorKind::Refused));
    assert_eq!(runs_with(|cluster| call(cluster, Dest::Any)), refused);
    assert_eq!(runs_with(|cluster| call(cluster, Dest::All)), refused);
    assert_eq!(runs_with(|cluster| call(cluster, Dest::named("caller"))), refused);
    assert_eq!(runs_with(|cluster| call(cluster, Dest::named("nobody"))), refused);
    let tell = |cluster: Handle<Talk>| async move {
        cluster.tell(Dest::named("nobody"), &WORK, &1).unwrap_err().into()
    };
    assert_eq!(runs_with(tell), refused);
}

#[test]
fn a_request_that_is_declined_with_busy_goes_to_the_next_member() {
    let (runs, kind) = runs_with(|_| async { CallErrorKind::Busy.into() });
    assert!(runs >= 3, "{runs}");
    // The last attempt can be on its way at the deadline.
    assert!(matches!(kind, Some(CallErrorKind::Busy | CallErrorKind::TimedOut)), "{kind:?}");
}
