//! Calls and events between members. One of them crashes while it works, and no call is lost:
//!
//! ```text
//! cargo run --example calls
//! ```

use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use adapter_tokio::talk::{CallOptions, Dest, SubscribeOptions, Topic, TypedDelivery, member};
use adapter_tokio::{Error, Key};

/// Squares a number. The response also names the member that did it.
const SQUARE: Topic<u32, (u32, String)> = Topic::new("math/square");
const NEWS: Topic<String> = Topic::new("example/news");

const MINUTE: Duration = Duration::from_secs(60);

static HAS_CRASHED: AtomicBool = AtomicBool::new(false);

#[tokio::main]
async fn main() -> Result<(), Error> {
    let key = Key::from_bytes([7; 32]); // a service has Key::from_file("cluster.key")?
    let (alice, _) = member("example", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
    let mut news = alice.subscribe(&[&NEWS], SubscribeOptions::new())?;

    let mut workers = Vec::new();
    for name in ["bob", "carol"] {
        let (worker, _) =
            member("example", name, key.clone()).bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;
        let cluster = worker.clone();
        let square = move |number: u32, _request| {
            let cluster = cluster.clone();
            async move {
                cluster.sleep(Duration::from_millis(100)).await;
                if number == 3 && !HAS_CRASHED.swap(true, Relaxed) {
                    println!("{name} crashes while it squares 3");
                    cluster.abort(); // as `kill -9` would
                    pending::<()>().await;
                }
                Ok((number * number, name.to_owned()))
            }
        };
        worker.serve(&SQUARE, 16, square)?; // 16 requests at a time
        workers.push(worker);
    }

    for number in 1..=5 {
        // A request whose member is lost may have run. Squaring a number twice does no harm, so it is sent again.
        let ask = CallOptions::new().idempotent().timeout(MINUTE).wait_for_handler(MINUTE);
        let (square, name) = alice.ask_with(Dest::Any, &SQUARE, &number, ask).await?;
        println!("{name} squares {number}: {square}");
    }

    for worker in workers.iter().filter(|worker| !worker.is_closed()) {
        worker.broadcast(&NEWS, &"a worker is still there".to_owned())?;
    }
    if let Some(TypedDelivery::Message { value, .. }) = news.next().await {
        println!("alice receives the event \"{value}\"");
    }
    Ok(())
}
