//! The metrics of subscriptions and services.

use std::future::pending;
use std::sync::Mutex;
use std::time::Duration;

use adapter_sim::Cluster;
use adapter_sim::talk::{Dest, SubscribeOptions, Topic, WhenFull};

use crate::{kept, secs};

const PRICES: Topic<u32> = Topic::new("prices");
const NEWS: Topic<u32> = Topic::new("news \"today\"");
const RESIZE: Topic<u32, u32> = Topic::new("resize");

/// Returns the metrics of a member that reads the news twice, never reads its prices, and needs 200 ms for each of three calls.
fn metrics() -> String {
    let text = kept::<Mutex<String>>();
    let mut cluster = Cluster::new(1);
    cluster.spawn("reader", move |cluster| async move {
        let small = SubscribeOptions::new().max_messages(4).when_full(WhenFull::DropOldest);
        let _prices = cluster.subscribe(&[&PRICES], small)?;
        for _ in 0..2 {
            let mut news = cluster.subscribe(&[&NEWS], SubscribeOptions::new())?;
            cluster.spawn(async move { while news.next().await.is_some() {} });
        }
        let handle = cluster.clone();
        cluster.serve(&RESIZE, 1, move |size, _| {
            let work = handle.sleep(Duration::from_millis(200));
            async move {
                work.await;
                Ok(size)
            }
        })?;
        cluster.sleep(secs(8)).await;
        *text.lock().expect("no panic") = cluster.metrics();
        pending().await
    });
    cluster.spawn("writer", |cluster| async move {
        cluster.sleep(secs(3)).await;
        for number in 0..10 {
            cluster.publish(&PRICES, &number).await?;
            cluster.publish(&NEWS, &number).await?;
        }
        for size in 0..3 {
            cluster.ask(Dest::Any, &RESIZE, &size).await?;
        }
        pending().await
    });
    cluster.run_for(secs(10));
    text.lock().expect("no panic").clone()
}

fn assert_has(lines: &[&str]) {
    let text = metrics();
    for line in lines {
        assert!(text.lines().any(|other| other == *line), "no {line} in\n{text}");
    }
}

#[test]
fn a_subscription_that_is_never_read_shows_its_depth_and_its_losses() {
    assert_has(&[
        r#"swim_inbox_depth{topic="prices",kind="subscription"} 4"#,
        r#"swim_inbox_missed_total{topic="prices",kind="subscription"} 6"#,
        r#"swim_inbox_handled_total{topic="prices",kind="subscription"} 0"#,
    ]);
}

#[test]
fn subscriptions_to_one_topic_have_one_sample_with_an_escaped_name() {
    assert_has(&[
        r#"swim_inbox_depth{topic="news \"today\"",kind="subscription"} 0"#,
        r#"swim_inbox_missed_total{topic="news \"today\"",kind="subscription"} 0"#,
        r#"swim_inbox_handled_total{topic="news \"today\"",kind="subscription"} 20"#,
    ]);
}

#[test]
fn a_service_has_a_histogram_of_its_latency() {
    assert_has(&[
        r#"swim_inbox_handled_total{topic="resize",kind="service"} 3"#,
        r#"swim_service_seconds_bucket{topic="resize",le="0.1"} 0"#,
        r#"swim_service_seconds_bucket{topic="resize",le="0.25"} 3"#,
        r#"swim_service_seconds_bucket{topic="resize",le="+Inf"} 3"#,
        r#"swim_service_seconds_count{topic="resize"} 3"#,
    ]);
}
