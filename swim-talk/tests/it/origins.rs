//! Broadcasts of senders that restart, and of more origins than a datagram lists.

use std::time::Duration;

use sim::{Cluster, Link, NodeId, StreamFaults};
use swim_core::{ClusterId, Config, Epoch, Instant, Local, Name, Node};
use swim_talk::{Delivery, Stamp, SubscribeOptions, Talk, TalkConfig};

use crate::app::{App, Apps as _, NEWS, Runs, addr, id, ms, run, sealed};
use crate::broadcasts::received;
use crate::lifetime::leave;

/// The date at which a simulation starts, in milliseconds since 1970.
const TODAY: u64 = 1_800_000_000_000;
const DAY: u64 = 86_400_000;
/// Number of the member that restarts.
const TOOL: usize = 9;

/// Creates a process whose epoch is the time of its start, on a clock that was at `date` when the simulation started.
fn process(number: usize, date: u64, seed: [u8; 32], now: Instant) -> App {
    let epoch = Epoch::new(date + u64::try_from(now.since(Instant::ZERO).as_millis()).unwrap()).unwrap();
    let name = Name::new(&format!("m{number}")).unwrap();
    let local = Local { cluster: ClusterId::from_name("talk"), name, addr: addr(number), epoch };
    let mut node = Node::new(Config::lan(), local, sealed(), seed, now).unwrap();
    node.join(now, &[addr(0)]);
    App::new(Talk::new(node, TalkConfig::default()).unwrap(), Runs::default())
}

/// Starts a subscriber that replays.
fn subscriber(cluster: &mut Cluster<App>, number: usize) -> NodeId {
    let node = cluster.add(addr(number), |seed, now| process(number, TODAY, seed, now));
    cluster.open(node, &[NEWS], SubscribeOptions::new().replay());
    node
}

fn subscribers<const N: usize>(seed: u64) -> (Cluster<App>, [NodeId; N]) {
    println!("seed {seed}");
    let mut cluster = Cluster::new(seed);
    let nodes = std::array::from_fn(|number| subscriber(&mut cluster, number));
    run(&mut cluster, ms(5_000));
    (cluster, nodes)
}

fn broadcast(cluster: &mut Cluster<App>, node: NodeId, value: usize) -> Stamp {
    let sent = cluster.with(node, |app, now| app.talk.broadcast(now, NEWS, value.to_string().into()));
    sent.unwrap().unwrap()
}

/// Starts the next process of the tool, which broadcasts before it has joined.
fn start_tool(cluster: &mut Cluster<App>, tool: NodeId, date: u64, value: usize) -> Stamp {
    cluster.restart(tool, |seed, now| process(TOOL, date, seed, now));
    broadcast(cluster, tool, value)
}

fn run_until_read(cluster: &mut Cluster<App>, node: NodeId, count: usize) -> Duration {
    let start = cluster.now();
    let end = cluster.run_until(start + ms(90_000), |cluster| cluster.app(node).delivered.len() >= count);
    end.unwrap_or_else(|| panic!("it has read {} of {count}", cluster.app(node).delivered.len())).since(start)
}

#[test]
fn stamps_rise_across_the_runs_of_a_sender() {
    let (mut cluster, [reader]) = subscribers(1);
    let tool = cluster.reserve(addr(TOOL));
    let mut stamps = Vec::new();
    // The lower 32 bits of the epochs wrap around in between.
    for days in [0, 0, 30, 60, 90] {
        stamps.push(start_tool(&mut cluster, tool, TODAY + days * DAY, 0));
        // More broadcasts than milliseconds pass until the next run.
        stamps.extend((0..99).map(|_| broadcast(&mut cluster, tool, 0)));
        run(&mut cluster, ms(50));
        cluster.crash(tool);
    }
    assert!(stamps.is_sorted_by(|a, b| a < b), "{stamps:?}");
    run_until_read(&mut cluster, reader, 500);
    assert_eq!(received(cluster.app(reader)).iter().map(|(stamp, ..)| *stamp).collect::<Vec<_>>(), stamps);
    // A member that has run for longer follows the clock.
    assert!(broadcast(&mut cluster, reader, 0) > stamps[499]);
}

/// Lets a reader get the second broadcast of a sender, which crashes with the only copy of the first.
fn crash_after_a_gap(cluster: &mut Cluster<App>, tool: NodeId, reader: NodeId) {
    start_tool(cluster, tool, TODAY, 0);
    run(cluster, ms(5_000));
    cluster.network.set_streams(StreamFaults { reset: 1.0, piece: 7, ..StreamFaults::default() });
    broadcast(cluster, tool, 1);
    run(cluster, ms(0));
    cluster.network.set_streams(StreamFaults::default());
    let sent = |cluster: &Cluster<App>| cluster.app(reader).talk.stats().messages_sent;
    let before = sent(cluster);
    broadcast(cluster, tool, 2);
    // The reader sends its fetch.
    assert!(cluster.run_until(cluster.now() + ms(1_000), |cluster| sent(cluster) > before).is_some());
    cluster.crash(tool);
}

/// Checks that a member gets one broadcast of each of many jobs after a partition, while another member keeps broadcasting.
fn assert_all_origins_arrive(seed: u64, jobs: usize) {
    let (mut cluster, [busy, reader]) = subscribers(seed);
    cluster.network.isolate(reader);
    run(&mut cluster, ms(20_000));
    for number in 10..10 + jobs {
        let job = cluster.add(addr(number), |seed, now| process(number, TODAY, seed, now));
        broadcast(&mut cluster, job, number);
        run(&mut cluster, ms(50));
        leave(&mut cluster, job, Some(ms(100)));
        cluster.crash(job);
    }
    cluster.network.rejoin(reader);
    let of_jobs =
        |cluster: &Cluster<App>| cluster.app(reader).messages().filter(|it| it.from() != id(0)).count();
    let end = cluster.now() + ms(60_000);
    while of_jobs(&cluster) < jobs && cluster.now() < end {
        broadcast(&mut cluster, busy, 0);
        run(&mut cluster, ms(150));
    }
    assert_eq!(of_jobs(&cluster), jobs);
}

#[depth::large_test]
fn broadcasts_of_many_origins_cross_a_partition_beside_a_busy_sender() {
    for (seed, jobs) in [(1, 70), (2, 130), (3, 400)] {
        assert_all_origins_arrive(seed, jobs);
    }
}

#[test]
fn a_broadcast_that_expires_behind_a_gap_is_delivered() {
    let (mut cluster, [reader]) = subscribers(3);
    let tool = cluster.reserve(addr(TOOL));
    crash_after_a_gap(&mut cluster, tool, reader);
    run(&mut cluster, ms(590_000));
    let new = subscriber(&mut cluster, 1);
    run_until_read(&mut cluster, new, 3);
    assert_eq!(cluster.app(new).bodies(), ["0", "2"]);
}

#[test]
fn a_broadcast_behind_a_gap_is_passed_on_once_the_gap_is_given_up() {
    let (mut cluster, [reader]) = subscribers(3);
    let tool = cluster.reserve(addr(TOOL));
    crash_after_a_gap(&mut cluster, tool, reader);
    // No change of the members coincides with the end of the wait.
    cluster.restart(tool, |seed, now| process(TOOL, TODAY, seed, now));
    let new = subscriber(&mut cluster, 1);
    run_until_read(&mut cluster, new, 3);
    assert_eq!(cluster.app(new).bodies(), ["0", "2"]);
}
