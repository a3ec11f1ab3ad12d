//! Three members elect a leader with a lock. It crashes, and another one takes over with a larger token:
//!
//! ```text
//! cargo run --example leader
//! ```

use std::future::pending;
use std::time::Duration;

use adapter_tokio::talk::{LockConfig, LockError, member};
use adapter_tokio::{Error, Key};
use tokio::sync::mpsc;

const NAMES: [&str; 3] = ["alice", "bob", "carol"];

#[tokio::main]
async fn main() -> Result<(), Error> {
    let key = Key::from_bytes([7; 32]); // a service has Key::from_file("cluster.key")?
    let (elected, mut leaders) = mpsc::unbounded_channel();
    let mut first = None;
    for name in NAMES {
        let (cluster, _) = member("example", name, key.clone()).bind("127.0.0.1:0").spawn()?;
        cluster.join(&[first.get_or_insert(cluster.local_addr().clone()).clone()]);
        // A service also sets a file, and usually keeps the lease of 10 s.
        let locks = cluster.locks(LockConfig::new(NAMES).lease(Duration::from_secs(1)))?;
        let elected = elected.clone();
        tokio::spawn(async move {
            loop {
                let term = locks.run("leader", async |lease| {
                    let _ = elected.send((cluster.clone(), lease.token()));
                    pending::<()>().await; // the leader's work, which sends the token with each write
                });
                // After a loss, this member is a candidate again.
                if term.await != Err(LockError::Lost) {
                    return;
                }
            }
        });
    }

    let (leader, token) = leaders.recv().await.expect("this function has a sender");
    println!("{} leads with the token {token}, and crashes", leader.name());
    leader.abort();
    let (leader, later) = leaders.recv().await.expect("this function has a sender");
    println!("{} leads with the token {later}", leader.name());
    assert!(later > token);
    Ok(())
}
