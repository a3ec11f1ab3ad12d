//! Tools that start, set a state channel, and end, with or without a call of `leave`.

use std::sync::{Arc, Mutex};
use std::thread::sleep;
use std::time::Instant;

use adapter_std::{Error, Keyring};

use super::{SECOND, search};

#[tokio::main(flavor = "current_thread")]
async fn plain_node_on_tokio() -> Result<(), Error> {
    let (cluster, _) = adapter_tokio::member("tools", "tokio", Keyring::plain()).join("reader").spawn()?;
    cluster.set_state("mode", "tokio")
}

fn blocking_node_that_is_dropped() -> Result<(), Error> {
    let (cluster, _) = adapter_std::member("tools", "dropped", Keyring::plain()).join("reader").spawn()?;
    cluster.set_state("mode", "dropped")
}

fn member_with_messages_that_leaves() -> Result<(), Error> {
    let (cluster, _) =
        adapter_smol::talk::member("tools", "smol", Keyring::plain()).join("reader").spawn()?;
    cluster.remove_state("mode")?;
    assert!(smol::block_on(cluster.leave()));
    Ok(())
}

fn member_with_messages_that_is_dropped() -> Result<(), Error> {
    let (cluster, _) = adapter_std::talk::member("tools", "talk", Keyring::plain()).join("reader").spawn()?;
    cluster.set_state("mode", "talk")
}

fn member_that_flushes() -> Result<(), Error> {
    let (cluster, _) =
        adapter_std::talk::member("tools", "flush", Keyring::plain()).join("reader").spawn()?;
    cluster.set_state("mode", "flush")?;
    cluster.flush(30 * SECOND)?;
    cluster.shutdown();
    Ok(())
}

#[test]
fn a_flush_names_the_channels_if_no_seed_responds() {
    fn main() -> Result<(), Error> {
        let (cluster, _) =
            adapter_std::talk::member("tools", "tool", Keyring::plain()).join("gone").spawn()?;
        cluster.set_state("mode", "lost")?;
        let start = Instant::now();
        let error = cluster.flush(30 * SECOND).expect_err("no seed").to_string();
        assert!(error.contains("1 of the state channels; cannot join through"), "{error}");
        assert!(start.elapsed() < 5 * SECOND && !cluster.leave(30 * SECOND));
        Ok(())
    }
    search(1, |sim| {
        sim.host("gone", || ()).join();
        sim.host("tool", main).join();
    });
}

#[test]
fn a_watch_sees_the_write_of_each_tool_however_that_ends() {
    search(2, |sim| {
        sim.set_latency(SECOND / 50..SECOND / 25);
        let seen = Arc::new(Mutex::new(Vec::new()));
        let noted = Arc::clone(&seen);
        sim.host("reader", move || -> Result<(), Error> {
            let (cluster, _) = adapter_std::member("tools", "reader", Keyring::plain()).spawn()?;
            for state in cluster.watch_state("mode") {
                let value = if state.is_removed { "nothing".into() } else { state.value.to_string() };
                noted.lock().unwrap().push(format!("{}: {value}", state.writer));
            }
            Ok(())
        });
        sleep(SECOND);
        let tools: [fn() -> Result<(), Error>; 5] = [
            plain_node_on_tokio,
            blocking_node_that_is_dropped,
            member_with_messages_that_leaves,
            member_with_messages_that_is_dropped,
            member_that_flushes,
        ];
        for (number, tool) in tools.into_iter().enumerate() {
            let host = sim.host(&format!("tool{number}"), tool);
            host.join();
            // Nothing that is left in its kernel arrives.
            host.power_off();
            sleep(SECOND);
        }
        assert_eq!(
            *seen.lock().unwrap(),
            ["tokio: tokio", "dropped: dropped", "smol: nothing", "talk: talk", "flush: flush"]
        );
    });
}
