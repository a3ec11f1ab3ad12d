//! The application in Rust: it holds a lock, serves calls, and calls the one in Python. Each error is a line `FAILED`.

use std::time::Duration;

use adapter_tokio::Handle;
use adapter_tokio::talk::{CallOptions, Dest, Json, Locks, Talk, Topic};

const OWN: Topic<u32, u32, Json> = Topic::new("rust");
const OTHER: Topic<u32, u32, Json> = Topic::new("python");

pub fn start(cluster: Handle<Talk>, locks: Locks) {
    cluster.serve(&OWN, 4, |number, _| async move { Ok(number) }).expect("the topic is free");
    tokio::spawn(async move {
        while let Ok(lease) = locks.lock("rust").await {
            println!("holds {}", lease.token());
            println!("FAILED: {:?}", lease.run(std::future::pending::<()>()).await);
        }
        println!("FAILED: no lock");
    });
    tokio::spawn(async move {
        let patience = Duration::from_secs(120);
        // Only the first call waits for the other program to start.
        let mut options = CallOptions::new().timeout(patience).wait_for_handler(patience);
        loop {
            match cluster.ask_with(Dest::Any, &OTHER, &7, options).await {
                Ok(7) => println!("answered"),
                other => println!("FAILED: {other:?}"),
            }
            options = CallOptions::new();
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    });
}
