//! A change feed with default settings, for `tests/hosts/feed`.
//!
//! `feed NAME SEED` joins a cluster. `sender` publishes two million short changes and some long ones, and leaves. Each other member
//! needs 50 µs to apply a change, prints a digest of its copy when the feed has ended, and fails at a loss.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::{Duration, Instant};

use adapter_tokio::talk::{SubscribeOptions, Talk, Topic, TypedDelivery, member};
use adapter_tokio::{Error, Handle, Key};

/// A key and its new value, or `None` at the end.
const CHANGES: Topic<Option<(u64, String)>> = Topic::new("feed/changes");
/// The followers serve it once they have subscribed.
const READY: Topic<(), ()> = Topic::new("feed/ready");
const COUNT: u64 = 2_000_000;

#[tokio::main]
async fn main() -> Result<(), Error> {
    tracing_subscriber::fmt().init();
    let arguments: Vec<String> = std::env::args().collect();
    let [_, name, seed] = &arguments[..] else { panic!("usage: feed NAME SEED") };
    let (cluster, _) = member("shop", name, Key::from_bytes([7; 32])).bind("0.0.0.0:7000").join(seed).spawn()?;
    let digest = if name == "sender" { lead(&cluster).await? } else { follow(&cluster).await? };
    println!("digest {:016x}", digest.finish());
    assert!(cluster.leave().await);
    Ok(())
}

async fn lead(cluster: &Handle<Talk>) -> Result<DefaultHasher, Error> {
    while cluster.serving(&READY).len() < 2 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    println!("begins");
    let (mut digest, start) = (DefaultHasher::new(), Instant::now());
    for key in 0..COUNT {
        let change = (key, if key % 200_000 == 0 { "x".repeat(2 << 20) } else { key.to_string() });
        change.hash(&mut digest);
        assert_eq!(cluster.publish(&CHANGES, &Some(change)).await?, 2);
    }
    cluster.publish(&CHANGES, &None).await?;
    println!("{COUNT} changes in {:.0?}", start.elapsed());
    Ok(digest)
}

async fn follow(cluster: &Handle<Talk>) -> Result<DefaultHasher, Error> {
    let mut changes = cluster.subscribe(&[&CHANGES], SubscribeOptions::default())?;
    cluster.serve(&READY, 1, |(), _| std::future::ready(Ok(())))?;
    let mut digest = DefaultHasher::new();
    loop {
        match changes.next().await {
            Some(TypedDelivery::Message { value: Some(change), .. }) => {
                change.hash(&mut digest);
                if change.0 % 1_000 == 0 {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
            Some(TypedDelivery::Message { value: None, .. }) => return Ok(digest),
            other => panic!("{other:?}"),
        }
    }
}
