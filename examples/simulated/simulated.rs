//! One program on real sockets, and in a test under faults on virtual time:
//!
//! ```text
//! cargo run --example simulated
//! cargo test --example simulated
//! ```

use std::time::Duration;

use adapter_tokio::talk::{CallOptions, Dest, Talk, Topic, member};
use adapter_tokio::{Error, Handle, Key};

const ADD: Topic<(u32, u32), u32> = Topic::new("math/add");

/// Serves additions until the member ends.
async fn worker(cluster: Handle<Talk>) -> Result<(), Error> {
    cluster.serve(&ADD, 16, |(a, b), _request| async move { Ok(a + b) })?;
    std::future::pending().await
}

/// Lets the workers add the numbers up to `last`, ten a second.
async fn sum(cluster: Handle<Talk>, last: u32) -> Result<u32, Error> {
    let mut sum = 0;
    for number in 1..=last {
        // Longer than it takes to detect a crash, and than a partition lasts in the test.
        let ask = CallOptions::keep_trying(Duration::from_secs(300));
        sum = cluster.ask_with(Dest::Any, &ADD, &(sum, number), ask).await?;
        cluster.sleep(Duration::from_millis(100)).await;
    }
    Ok(sum)
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let key = Key::from_bytes([7; 32]); // a service has Key::from_file("cluster.key")?
    let (alice, _) = member("example", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
    let (bob, _) = member("example", "bob", key).bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;
    alice.spawn(worker(alice.clone()));
    println!("the sum is {}", sum(bob, 20).await?);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

    use super::*;

    #[test]
    fn the_sum_is_right_while_members_crash_and_networks_split() {
        adapter_sim::check((0..10).chain([44]), |cluster| {
            let result = Arc::new(AtomicU32::new(0));
            let client_result = Arc::clone(&result);
            for name in ["w1", "w2"] {
                cluster.spawn(name, |cluster| async { Ok(worker(cluster).await?) });
            }
            cluster.spawn("client", move |cluster| {
                let result = Arc::clone(&client_result);
                async move {
                    result.store(sum(cluster, 200).await?, Relaxed);
                    Ok(())
                }
            });
            cluster.run_with_faults(Duration::from_secs(60));
            cluster.run_for(Duration::from_secs(300));
            assert_eq!(result.load(Relaxed), 20_100);
        });
    }
}
