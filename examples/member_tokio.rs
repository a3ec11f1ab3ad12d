//! A member on tokio, which prints the events of its cluster:
//!
//! ```text
//! cargo run --example member_tokio
//! ```

use adapter_tokio::{Error, Fact, Key, member};

#[tokio::main]
async fn main() -> Result<(), Error> {
    // Both members run here, so that one command shows everything. A member on its own host has
    // Key::from_file("cluster.key")?, and other hosts in `join`.
    let key = Key::from_bytes([7; 32]);
    let (alice, mut events) = member("example", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
    let (bob, _) = member("example", "bob", key).bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;
    bob.set("role", "database")?;

    while let Some(event) = events.next().await {
        println!("{event}");
        match event.fact {
            Fact::Updated { .. } => {
                bob.leave().await;
            }
            Fact::Left { .. } => break,
            _ => {}
        }
    }
    alice.leave().await;
    Ok(())
}
