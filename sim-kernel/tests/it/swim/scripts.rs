//! Scripts on each adapter: they start, send at once, and end, with or without a call of `leave`.

use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Instant;

use adapter_std::error::StoreError;
use adapter_std::talk::{Bytes, Dest, Raw, StoreConfig, SubscribeOptions, Topic, TypedDelivery};
use adapter_std::{Error, Keyring};
use sim_kernel::{Host, Sim};

use super::{SECOND, search};

const NEWS: Topic<Bytes, (), Raw> = Topic::new("news");
/// More than the buffers of both sockets hold.
const LEN: usize = 1 << 20;

/// Starts a member that notes the length of each message, on a network with long round trips.
fn start_reader(sim: &Sim) -> Arc<Mutex<Vec<usize>>> {
    sim.set_latency(SECOND / 50..SECOND / 25);
    let lengths = Arc::new(Mutex::new(Vec::new()));
    let noted = Arc::clone(&lengths);
    sim.host("reader", move || -> Result<(), Error> {
        let (cluster, _) = adapter_std::talk::member("scripts", "reader", Keyring::plain()).spawn()?;
        for delivery in cluster.subscribe(&[&NEWS], SubscribeOptions::new())? {
            if let TypedDelivery::Message { value, .. } = delivery {
                noted.lock().unwrap().push(value.len());
            }
        }
        Ok(())
    });
    sleep(SECOND);
    lengths
}

fn assert_delivers(sim: &Sim, script: fn() -> Result<(), Error>) {
    let lengths = start_reader(sim);
    let host: Host = sim.host("script", script);
    host.join();
    // Nothing that is left in its kernel arrives.
    host.power_off();
    sleep(SECOND);
    assert_eq!(*lengths.lock().unwrap(), [LEN], "{}", host.output());
}

fn body() -> Bytes {
    vec![7; LEN].into()
}

#[test]
fn a_message_arrives_although_the_runtime_of_tokio_ends_right_after_it() {
    #[tokio::main(flavor = "current_thread")]
    async fn main() -> Result<(), Error> {
        let (cluster, _) =
            adapter_tokio::talk::member("scripts", "script", Keyring::plain()).join("reader").spawn()?;
        cluster.tell(Dest::All, &NEWS, &body())?;
        Ok(())
    }
    search(2, |sim| assert_delivers(sim, main));
}

#[test]
fn a_message_arrives_although_the_last_blocking_handle_is_dropped_right_after_it() {
    fn main() -> Result<(), Error> {
        let (cluster, _) =
            adapter_std::talk::member("scripts", "script", Keyring::plain()).join("reader").spawn()?;
        assert_eq!(cluster.publish(&NEWS, &body())?, 1);
        Ok(())
    }
    search(2, |sim| assert_delivers(sim, main));
}

#[test]
fn a_message_has_arrived_when_a_flush_returns() {
    fn main() -> Result<(), Error> {
        let (cluster, _) =
            adapter_smol::talk::member("scripts", "script", Keyring::plain()).join("reader").spawn()?;
        smol::block_on(async {
            cluster.joined().await?;
            assert_eq!(cluster.members().len(), 2);
            cluster.publish(&NEWS, &body()).await?;
            cluster.flush(30 * SECOND).await?;
            cluster.abort();
            Ok(())
        })
    }
    search(2, |sim| assert_delivers(sim, main));
}

#[test]
fn a_member_whose_seed_is_gone_says_so_after_four_seconds_and_its_leave_fails() {
    fn main() -> Result<(), Error> {
        let start = Instant::now();
        let (node, _) =
            adapter_std::member("scripts", "node", Keyring::plain()).bind("7000").join("gone").spawn()?;
        let error = node.joined().expect_err("no seed").to_string();
        assert!(error.starts_with("cannot join through "), "{error}");
        assert!((4 * SECOND..4 * SECOND + SECOND / 10).contains(&start.elapsed()), "{:?}", start.elapsed());

        let (cluster, _) =
            adapter_std::talk::member("scripts", "script", Keyring::plain()).join("gone").spawn()?;
        cluster.store(StoreConfig::new())?;
        cluster.tell(Dest::All, &NEWS, &body())?;
        assert_eq!(cluster.stores_ready(30 * SECOND), Err(StoreError::NotJoined));
        assert!(!cluster.leave(30 * SECOND));
        Ok(())
    }
    search(1, |sim| {
        sim.host("gone", || ()).join();
        sim.host("script", main).join();
    });
}

#[test]
fn the_wait_for_key_values_uses_up_its_timeout_while_the_seed_is_late() {
    fn seed() -> Result<(), Error> {
        sleep(6 * SECOND);
        let (cluster, _) = adapter_std::talk::member("scripts", "seed", Keyring::plain()).spawn()?;
        cluster.store(StoreConfig::new())?.set("shard", "7")?;
        sleep(120 * SECOND);
        Ok(())
    }
    fn script() -> Result<(), Error> {
        let (cluster, _) =
            adapter_std::talk::member("scripts", "script", Keyring::plain()).join("seed").spawn()?;
        cluster.store(StoreConfig::new())?;
        assert_eq!(cluster.stores_ready(60 * SECOND), Ok(true));
        assert_eq!(cluster.store_of("seed").get("shard"), Some("7".into()));
        Ok(())
    }
    search(2, |sim| {
        sim.host("seed", seed);
        sim.host("script", script).join();
    });
}

#[test]
fn a_member_that_is_its_own_seed_is_the_first_one() {
    fn main() -> Result<(), Error> {
        let member = |name| adapter_std::member("scripts", name, Keyring::plain());
        let start = Instant::now();
        member("alone").bind("7000").spawn()?.0.joined()?;
        member("by-name").bind("7001").join("script:7001").spawn()?.0.joined()?;
        member("by-loopback").bind("7002").join("127.0.0.1:7002").spawn()?.0.joined()?;
        assert!(start.elapsed() < 3 * SECOND, "each starts within a second, but {:?}", start.elapsed());
        let start = Instant::now();
        member("of-two").join("script").join("gone").spawn()?.0.joined()?;
        assert!(start.elapsed() >= 4 * SECOND, "{:?}", start.elapsed());
        Ok(())
    }
    search(1, |sim| {
        sim.host("gone", || ()).join();
        sim.host("script", main).join();
    });
}

#[test]
fn a_leave_ends_in_its_time_although_no_member_confirms_it() {
    fn main() -> Result<(), Error> {
        let (cluster, _) =
            adapter_smol::talk::member("scripts", "script", Keyring::plain()).join("reader").spawn()?;
        smol::block_on(async {
            cluster.joined().await?;
            cluster.sleep(2 * SECOND).await;
            let start = Instant::now();
            assert!(cluster.leave_within(SECOND).await);
            assert_eq!(start.elapsed().as_millis() / 100, 10);
            Ok(())
        })
    }
    search(1, |sim| {
        let reader = sim.host("reader", || -> Result<(), Error> {
            let (_cluster, _) = adapter_std::talk::member("scripts", "reader", Keyring::plain()).spawn()?;
            sleep(100 * SECOND);
            Ok(())
        });
        sleep(SECOND);
        let script = sim.host("script", main);
        sleep(SECOND);
        reader.power_off();
        script.join();
    });
}
