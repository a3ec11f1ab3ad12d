//! Members of a cluster with `adapter-tokio` as it is, on its real sockets.

use std::thread::sleep;
use std::time::{Duration, Instant};

use adapter_tokio::{Error, Fact, Key, member};

/// A member that joins the others, and ends when it learns that carol is dead.
#[tokio::main]
async fn watch(name: &'static str, address: &'static str) -> Result<(), Error> {
    let key = Key::from_bytes([7; 32]);
    let (cluster, mut events) = member("test", name, key).bind(address).join("10.0.0.1:7946").spawn()?;
    cluster.set("role", "watcher")?;
    while let Some(event) = events.next().await {
        println!("{event}");
        if matches!(&event.fact, Fact::Failed { member, .. } if member.name.as_str() == "carol") {
            break;
        }
    }
    assert_eq!(cluster.get("alice", "role").as_deref(), Some(&b"watcher"[..]));
    Ok(())
}

#[depth::large_test]
fn members_notice_a_loss_of_power() {
    sim_kernel::run_twice(0..5, |sim| {
        let alice = sim.host("alice", || watch("alice", "10.0.0.1:7946"));
        let bob = sim.host("bob", || watch("bob", "10.0.0.2:7946"));
        let carol = sim.host("carol", || watch("carol", "10.0.0.3:7946"));
        sleep(Duration::from_secs(60));
        carol.power_off();
        let start = Instant::now();
        alice.join();
        bob.join();
        assert!(start.elapsed() < Duration::from_secs(30), "{:?}", start.elapsed());
    });
}
