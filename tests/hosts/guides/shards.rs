//! A sharded service for `tests/hosts/lossy`, which appends the function `serve_unless_lossy` of the manual.
//!
//! `shards NAME ADDRESS SEED` serves keys. With the name `web`, it calls 60 keys every 5 s, and prints how many calls failed.

use std::time::Duration;

use adapter_tokio::Key;
use adapter_tokio::talk::{CallOptions, Dest, member};

const GET: Topic<u32, u32> = Topic::new("shards/get");

#[tokio::main]
async fn main() -> Result<(), Error> {
    tracing_subscriber::fmt().init();
    let arguments: Vec<String> = std::env::args().collect();
    let [_, name, address, seed] = &arguments[..] else { panic!("usage: shards NAME ADDRESS SEED") };
    let (cluster, _) = member("shop", name, Key::from_bytes([7; 32])).bind(address).join(seed).spawn()?;
    if name != "web" {
        let start = || {
            println!("serves");
            Ok(cluster.serve(&GET, 16, |key, _| std::future::ready(Ok(key)))?)
        };
        return serve_unless_lossy(&cluster, &GET, 2, start).await;
    }
    loop {
        tokio::time::sleep(Duration::from_secs(5)).await;
        let mut calls = tokio::task::JoinSet::new();
        for key in 0..60_u32 {
            let (cluster, options) = (cluster.clone(), CallOptions::new().timeout(Duration::from_secs(1)));
            calls.spawn(async move { cluster.ask_with(Dest::owner(&key.to_string()), &GET, &key, options).await });
        }
        let failed = calls.join_all().await.iter().filter(|result| result.is_err()).count();
        println!("{} servers, {failed} failed", cluster.serving(&GET).len());
    }
}
