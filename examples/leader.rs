//! Three members elect a leader with a lock, and a fourth one calls it. It crashes, and another one takes over with a larger
//! token:
//!
//! ```text
//! cargo run --example leader
//! ```

use std::time::Duration;

use adapter_tokio::talk::{CallOptions, Dest, LockConfig, LockError, Locks, Talk, Topic, member};
use adapter_tokio::{Error, Handle, Key};

const NAMES: [&str; 3] = ["alice", "bob", "carol"];
/// Only the leader serves this topic, so a call to any member reaches it. It responds with its name and its token.
const LEADER: Topic<(), (String, u64)> = Topic::new("leader");

/// Leads whenever this member has the lock.
async fn be_candidate(cluster: Handle<Talk>, locks: Locks) -> Result<(), Error> {
    loop {
        let lease = match locks.lock("leader").await {
            Err(LockError::Leaving) => return Ok(()),
            lease => lease?,
        };
        let term = (cluster.name().to_string(), lease.token());
        // The leader's work. It stores the token in its database before it reads, and sends it with each write.
        let service = cluster.serve(&LEADER, 16, move |(), _| std::future::ready(Ok(term.clone())))?;
        lease.lost().await;
        service.abort();
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let key = Key::from_bytes([7; 32]); // a service has Key::from_file("cluster.key")?
    let (client, _) = member("example", "client", key.clone()).bind("127.0.0.1:0").spawn()?;
    let mut candidates = Vec::new();
    for name in NAMES {
        let (cluster, _) = member("example", name, key.clone()).bind("127.0.0.1:0").spawn()?;
        cluster.join(std::slice::from_ref(client.local_addr()));
        // A service also sets a file, and usually keeps the lease of 10 s.
        let locks = cluster.locks(LockConfig::new(NAMES).lease(Duration::from_secs(1)).keep_waiting())?;
        candidates.push(cluster.clone());
        tokio::spawn(async move {
            if let Err(error) = be_candidate(cluster, locks).await {
                eprintln!("{name} is no candidate any more: {error}");
            }
        });
    }

    // Between two leaders nobody serves the topic, and the call waits.
    let time = Duration::from_secs(30);
    let options = CallOptions::new().timeout(time).wait_for_handler(time).idempotent();
    let (leader, token) = client.ask_with(Dest::Any, &LEADER, &(), options).await?;
    println!("{leader} leads with the token {token}, and crashes");
    candidates.iter().filter(|cluster| cluster.name().as_str() == leader).for_each(Handle::abort);
    let (leader, later) = client.ask_with(Dest::Any, &LEADER, &(), options).await?;
    println!("{leader} leads with the token {later}");
    assert!(later > token);
    Ok(())
}
