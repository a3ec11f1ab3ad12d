//! Steady traffic of each kind with default settings, for `tests/hosts/accidents`.
//!
//! `traffic NAME SEED` joins a cluster. The member `receiver` checks the numbers of what it reads. `sender` sends to it for ten seconds,
//! prints a summary, and fails unless all has arrived once and in order, and each call has succeeded within 3 s. It then sends more,
//! and leaves at once. Others only relay.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use adapter_tokio::talk::{Dest, SubscribeOptions, Talk, Topic, TypedDelivery, member};
use adapter_tokio::{Error, Handle, Key};

const PUBLISHED: Topic<u64> = Topic::new("traffic/published");
const TOLD: Topic<u64> = Topic::new("traffic/told");
const BROADCAST: Topic<u64> = Topic::new("traffic/broadcast");
const ECHO: Topic<u64, u64> = Topic::new("traffic/echo");
/// Returns the numbers of messages on the three topics, and of handled calls.
const COUNTS: Topic<(), [u64; 4]> = Topic::new("traffic/counts");

const TICKS: u64 = 1_000;
/// What each tick of 10 ms sends, in the order of the counts.
const PER_TICK: [u64; 4] = [10, 10, 2, 5];
/// Number of told messages, with those just before the leave.
const LAST: u64 = TICKS * PER_TICK[1] + 1_000;

#[tokio::main]
async fn main() -> Result<(), Error> {
    tracing_subscriber::fmt().init();
    let arguments: Vec<String> = std::env::args().collect();
    let [_, name, seed] = &arguments[..] else { panic!("usage: traffic NAME SEED") };
    let (cluster, _) = member("shop", name, Key::from_bytes([7; 32])).bind("0.0.0.0:7000").join(seed).spawn()?;
    match name.as_str() {
        "sender" => return send(&cluster).await,
        "receiver" => receive(&cluster)?,
        _ => {}
    }
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        if cluster.with(|talk, _| talk.stats().clone()).tunnels_relayed > 0 {
            println!("relays");
            return std::future::pending().await;
        }
    }
}

fn receive(cluster: &Handle<Talk>) -> Result<(), Error> {
    let counts = Arc::new([const { AtomicU64::new(0) }; 4]);
    for (at, topic) in [PUBLISHED, TOLD, BROADCAST].iter().enumerate() {
        let (mut inbox, counts) = (cluster.subscribe(&[topic], SubscribeOptions::default())?, Arc::clone(&counts));
        tokio::spawn(async move {
            while let Some(item) = inbox.next().await {
                let expected = counts[at].load(Relaxed);
                match item {
                    TypedDelivery::Message { value, .. } if value == expected => counts[at].store(value + 1, Relaxed),
                    other => return println!("topic {at} has {other:?} in place of {expected}"),
                }
                if expected + 1 == LAST {
                    println!("has the last message");
                }
            }
        });
    }
    let handled = Arc::clone(&counts);
    cluster.serve(&ECHO, 16, move |number, _| {
        handled[3].fetch_add(1, Relaxed);
        std::future::ready(Ok(number))
    })?;
    cluster.serve(&COUNTS, 1, move |(), _| std::future::ready(Ok([0, 1, 2, 3].map(|at| counts[at].load(Relaxed)))))?;
    Ok(())
}

async fn send(cluster: &Handle<Talk>) -> Result<(), Error> {
    while cluster.serving(&COUNTS).is_empty() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    println!("begins");
    let (mut ticks, mut calls) = (tokio::time::interval(Duration::from_millis(10)), tokio::task::JoinSet::new());
    for tick in 0..TICKS {
        ticks.tick().await;
        let [published, told, broadcast, called] = PER_TICK.map(|count| tick * count..(tick + 1) * count);
        for number in published {
            cluster.publish(&PUBLISHED, &number).await?;
        }
        for number in told {
            cluster.tell(Dest::named("receiver"), &TOLD, &number)?;
        }
        for number in broadcast {
            cluster.broadcast(&BROADCAST, &number)?;
        }
        for number in called {
            let (cluster, start) = (cluster.clone(), Instant::now());
            calls.spawn(async move { cluster.ask(Dest::named("receiver"), &ECHO, &number).await.map(|_| start.elapsed()) });
        }
    }
    let times = calls.join_all().await;
    let failed: Vec<_> = times.iter().filter_map(|time| time.as_ref().err()).collect();
    let longest = times.iter().flatten().max().copied().unwrap_or_default();
    // The broadcasts also go to the relays, and one of those may have been killed.
    if let Err(error) = cluster.flush(Duration::from_secs(20)).await {
        assert!(error.to_string().starts_with("\"relay"), "{error}");
        assert!(!error.to_string().contains("receiver"), "{error}");
    }
    // The receiver has them in its inboxes, and needs a moment to read them.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let counts = cluster.ask(Dest::named("receiver"), &COUNTS, &()).await?;
    let stats = cluster.with(|talk, _| talk.stats().clone());
    let accidents = stats.links_broken + stats.links_replaced;
    println!("{counts:?} arrived, {} calls failed, the longest took {longest:.2?}, {accidents} links failed", failed.len());
    assert_eq!(counts, PER_TICK.map(|count| TICKS * count));
    assert!(failed.is_empty(), "{:?}", failed[0]);
    assert!(longest < Duration::from_secs(3) && accidents > 0);

    println!("leaves");
    tokio::time::sleep(Duration::from_millis(300)).await;
    for number in counts[1]..LAST {
        cluster.send(Dest::named("receiver"), &TOLD, &number).await?;
    }
    assert!(cluster.leave().await);
    Ok(())
}
