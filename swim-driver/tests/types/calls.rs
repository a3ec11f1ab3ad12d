//! Requests and responses whose types differ in a part that the schemas leave out.

use std::cell::RefCell;
use std::future;
use std::rc::Rc;
use std::time::Duration;

use adapter_sim::Cluster;
use adapter_sim::talk::{CallErrorKind, CallOptions, Dest, Topic, TypedCallEvent};
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Sku(String);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Line<N> {
    sku: Sku,
    count: N,
}

fn tea() -> Sku {
    Sku("tea".into())
}

#[test]
fn requests_and_responses_arrive_equal_or_are_refused() {
    type Stock<N> = (Sku, N);
    let (mut cluster, is_done) = (Cluster::new(1), Rc::new(RefCell::new(false)));
    cluster.spawn("server", |member| async move {
        let one = Topic::<Stock<u32>, Stock<u32>>::new("one");
        member.serve(&one, 1, |stock, _| async { Ok(stock) }).unwrap();
        let many = Topic::<(), Stock<u32>>::new("many");
        member
            .serve_many(&many, 1, |(), mut responses| async move { responses.send(&(tea(), 5)).await })
            .unwrap();
        future::pending().await
    });
    let done = Rc::clone(&is_done);
    cluster.spawn("caller", move |member| {
        let done = Rc::clone(&done);
        async move {
            member.sleep(Duration::from_secs(3)).await;
            let wider = Topic::<Stock<u16>, Stock<u64>>::new("one");
            assert_eq!(member.ask(Dest::Any, &wider, &(tea(), 5)).await, Ok((tea(), 5)));
            let named = Topic::<Stock<u32>, Line<u32>>::new("one");
            assert_eq!(member.ask(Dest::Any, &named, &(tea(), 5)).await, Ok(Line { sku: tea(), count: 5 }));

            let request = Topic::<Stock<i32>, Stock<u32>>::new("one");
            let response = Topic::<Stock<u32>, Stock<i32>>::new("one");
            let exact = Topic::<Stock<u32>, Line<i32>>::new("one");
            let errors = [
                (
                    member.ask(Dest::Any, &request, &(tea(), 5)).await.unwrap_err(),
                    "Sku, u32): its sender has",
                ),
                (
                    member.ask(Dest::Any, &response, &(tea(), 5)).await.unwrap_err(),
                    "Sku, i32): its sender has",
                ),
                (
                    member.ask(Dest::Any, &exact, &(tea(), 5)).await.unwrap_err(),
                    "caller has i32, and its server u32",
                ),
            ];
            for (error, text) in errors {
                assert!(
                    error.kind() == CallErrorKind::CodecError && error.to_string().contains(text),
                    "{error}"
                );
            }

            let same = Topic::<(), Stock<u32>>::new("many");
            let part = member.ask_many(Dest::Any, &same, &(), CallOptions::new()).next().await;
            assert!(matches!(part, Some(TypedCallEvent::Answer { value: (_, 5), .. })), "{part:?}");
            let changed = Topic::<(), Stock<i32>>::new("many");
            let part = member.ask_many(Dest::Any, &changed, &(), CallOptions::new()).next().await;
            assert!(matches!(part, Some(TypedCallEvent::Error(..))), "{part:?}");
            done.replace(true);
            future::pending().await
        }
    });
    cluster.run_for(Duration::from_secs(6));
    assert!(is_done.take());
}
