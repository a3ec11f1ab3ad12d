//! The cluster that the examples join, and what it observes of them.

use std::iter;
use std::process::Termination;
use std::thread::sleep;
use std::time::{Duration, Instant};

use adapter_std::stream::Subscription;
use adapter_std::talk::{StoreConfig, SubscribeOptions, Talk, Topic, member};
use adapter_std::{Event, Events, Fact, Handle, Key};
use sim_kernel::{Host, Sim};
use tokio::signal::unix::{SignalKind, signal};

pub(crate) const SEED: &str = "10.0.0.2:7946";
/// Bob responds with 25, after a tenth of a second.
pub(crate) const PRICE: Topic<(), u32> = Topic::new("shop/price");

const REPORTS: Topic<String> = Topic::new("reports");
pub(crate) const KEY: &str = "aes-256-gcm:5d0f2a77c1e45d0f2a77c1e45d0f2a77c1e45d0f2a77c1e45d0f2a77c1e45d0f";
const MS: Duration = Duration::from_millis(1);
/// Time after which the cluster is quiet: before the example starts, and after it has ended.
const SETTLE_TIME: Duration = Duration::from_secs(20);
const TIMEOUT: Duration = Duration::from_secs(60);

/// An example on 10.0.0.1, beside two members. Bob is the seed, on 10.0.0.2 and `bob.example.org`. The test itself is
/// `indexer-3`, with the key-value `task:3`. It is not a seed, so it shows what reaches the whole cluster.
pub(crate) struct Cluster {
    pub(crate) example: Host,
    pub(crate) observer: Handle<Talk>,
    /// The observer's subscription to `reports`.
    pub(crate) reports: Subscription<String>,
    events: Events<Talk>,
    /// Prints a line of [`describe`] for each event.
    bob: Host,
}

/// Runs a program beside a cluster with this name, whose seed has this port. Calls `check` when the program starts.
pub(crate) fn run_on_port<T: Termination + 'static>(
    name: &'static str,
    port: u16,
    program: fn() -> T,
    check: fn(&mut Cluster),
) {
    sim_kernel::run(0..3, move |sim| check(&mut Cluster::start(sim, name, port, program)));
}

/// Like [`run_on_port`], with the default port.
pub(crate) fn run<T: Termination + 'static>(name: &'static str, program: fn() -> T, check: fn(&mut Cluster)) {
    run_on_port(name, 7946, program, check);
}

pub(crate) fn key() -> Key {
    Key::from_file("cluster.key").expect("each host has the key")
}

/// Runs an example that never ends by itself, until [`Host::stop`].
pub(crate) async fn until_stopped<E>(example: impl Future<Output = Result<(), E>>) -> Result<(), E> {
    let mut stop = signal(SignalKind::terminate()).expect("a signal handler");
    tokio::select! {
        result = example => result,
        _ = stop.recv() => Ok(()),
    }
}

impl Cluster {
    fn start<T: Termination + 'static>(sim: &Sim, name: &'static str, port: u16, program: fn() -> T) -> Self {
        // Far longer than a program needs to start and end.
        sim.set_latency(10 * MS..20 * MS);
        let example = sim.build_host("example").file("cluster.key", KEY).start(move || {
            sleep(SETTLE_TIME);
            program()
        });
        let bob = sim.build_host("bob").alias("bob.example.org").file("cluster.key", KEY).start(move || {
            let (bob, events) = member(name, "bob", key()).bind(port).spawn().expect("bob starts");
            bob.set("role", "backup").expect("a register");
            let price = |(), _| {
                sleep(100 * MS);
                Ok(25)
            };
            bob.serve(&PRICE, 1, price).expect("a service");
            let _store = bob.store(StoreConfig::new()).expect("a store");
            for line in events.filter_map(describe) {
                println!("{line}");
            }
        });
        let key: Key = KEY.parse().expect("a key");
        let (observer, events) =
            member(name, "indexer-3", key).join(format!("10.0.0.2:{port}")).spawn().expect("it starts");
        observer.store(StoreConfig::new()).expect("a store").set("task:3", "queued").expect("a value");
        let reports = observer.subscribe(&[&REPORTS], SubscribeOptions::new()).expect("a subscription");
        sleep(SETTLE_TIME);
        assert_eq!(observer.members().len(), 2);
        Self { example, observer, reports, events, bob }
    }

    /// Returns within a millisecond after the example has printed this text.
    #[track_caller]
    pub(crate) fn wait_for_output(&self, text: &str) {
        let start = Instant::now();
        while !self.example.output().contains(text) {
            assert!(start.elapsed() < TIMEOUT, "the example has not printed {text:?}");
            sleep(MS);
        }
    }

    /// Waits until the example has ended, and the cluster is quiet. Returns what the seed has seen of this member.
    #[track_caller]
    pub(crate) fn history(&mut self, name: &str) -> Vec<String> {
        let start = Instant::now();
        while self.example.is_running() {
            assert!(start.elapsed() < TIMEOUT, "the example does not end");
            sleep(100 * MS);
        }
        sleep(SETTLE_TIME);
        let prefix = format!("{name}: ");
        let of_member = |line: &str| line.strip_prefix(&prefix).map(String::from);
        let history: Vec<_> = self.bob.output().lines().filter_map(of_member).collect();
        // Gossip carries only the latest update, so the observer may never hear of a member that was there for a moment.
        let observed = iter::from_fn(|| self.events.try_next()).filter_map(describe);
        if let Some(last) = observed.filter_map(|line| of_member(&line)).last() {
            assert_eq!(history.last(), Some(&last), "the seed and the observer disagree");
        }
        assert_eq!(self.observer.members().len(), 2);
        history
    }

    /// Returns the observer's copy of the key-values of a member.
    pub(crate) fn store_of(&self, name: &str) -> Vec<String> {
        let values = self.observer.store_of(name).prefix("");
        values.iter().map(|(key, value)| format!("{key}={}", String::from_utf8_lossy(value))).collect()
    }
}

/// Returns a line such as `alice: joined` or `alice: role=primary`, for the events that the tests compare.
fn describe(event: Event) -> Option<String> {
    if event.is_internal() {
        return None;
    }
    match event.fact {
        Fact::Joined { member } => Some(format!("{}: joined", member.name)),
        Fact::Left { member } => Some(format!("{}: left", member.name)),
        Fact::Failed { member, .. } => Some(format!("{}: failed", member.name)),
        Fact::Updated { member, key, value: Some(value) } => {
            Some(format!("{member}: {key}={}", String::from_utf8_lossy(&value)))
        }
        _ => None,
    }
}
