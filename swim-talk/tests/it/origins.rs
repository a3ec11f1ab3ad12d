//! Broadcasts of senders that restart, and of more origins than a datagram lists.

use std::time::Duration;

use sim::{Cluster, Link, NodeId};
use swim_core::{ClusterId, Config, Epoch, Instant, Local, Name, Node};
use swim_talk::{Delivery, Loss, Stamp, SubscribeOptions, Talk, TalkConfig};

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

/// Runs a process of the tool that broadcasts once and leaves.
fn run_tool(cluster: &mut Cluster<App>, tool: NodeId, date: u64, value: usize) -> Stamp {
    let stamp = start_tool(cluster, tool, date, value);
    run(cluster, ms(50));
    leave(cluster, tool, Some(ms(100)));
    cluster.crash(tool);
    stamp
}

/// Returns the values that a member has read from a sender. Panics if any broadcast was reported as missed.
fn values(cluster: &Cluster<App>, node: NodeId, sender: usize) -> Vec<usize> {
    let all = received(cluster.app(node)).into_iter().filter(|(_, from, _)| *from == id(sender));
    all.map(|(.., body)| std::str::from_utf8(&body).unwrap().parse().unwrap()).collect()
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

/// Checks that a new member replays the runs of a tool in order, and without waiting for a timeout.
fn assert_replay_in_order(seed: u64, runs: usize) {
    let (mut cluster, _) = subscribers::<2>(seed);
    let tool = cluster.reserve(addr(TOOL));
    for value in 0..runs {
        run_tool(&mut cluster, tool, TODAY, value);
    }
    cluster.network.set_links(Link { latency: ms(1)..=ms(40), loss: 0.0 });
    let new = subscriber(&mut cluster, 2);
    assert!(run_until_read(&mut cluster, new, runs) < ms(5_000));
    assert_eq!(values(&cluster, new, TOOL), Vec::from_iter(0..runs));
}

#[test]
fn a_new_member_replays_the_runs_of_a_sender_in_order() {
    for seed in 0..3 {
        assert_replay_in_order(seed, 3);
    }
}

#[depth::large_test]
fn a_new_member_replays_more_runs_in_order_than_a_datagram_lists() {
    for seed in 0..5 {
        assert_replay_in_order(seed, 130);
    }
}

/// A process that broadcasts before its join knows no stamp of others. Senders of 0.9.0 start each run at 1.
#[test]
fn runs_are_replayed_in_order_although_their_stamps_fall() {
    let (mut cluster, [seed]) = subscribers(2);
    let ahead = cluster.add(addr(1), |seed, now| process(1, TODAY + DAY, seed, now));
    let tool = cluster.add(addr(TOOL), |seed, now| process(TOOL, TODAY, seed, now));
    run(&mut cluster, ms(2_000));
    broadcast(&mut cluster, ahead, 0);
    run(&mut cluster, ms(100));
    let first = broadcast(&mut cluster, tool, 1);
    run(&mut cluster, ms(100));
    cluster.crash(tool);
    assert!(run_tool(&mut cluster, tool, TODAY, 2) < first);

    let new = subscriber(&mut cluster, 2);
    run_until_read(&mut cluster, new, 3);
    assert_eq!(values(&cluster, new, TOOL), [1, 2]);
    cluster.open(seed, &[NEWS], SubscribeOptions::new().replay());
    run_until_read(&mut cluster, seed, 6);
    assert_eq!(values(&cluster, seed, TOOL), [1, 2, 1, 2]);
}

#[test]
fn a_member_that_was_cut_off_reads_earlier_runs_before_that_of_a_busy_sender() {
    for seed in 0..3 {
        let (mut cluster, [_, reader]) = subscribers(seed);
        let tool = cluster.reserve(addr(TOOL));
        cluster.network.isolate(reader);
        run(&mut cluster, ms(20_000));
        run_tool(&mut cluster, tool, TODAY, 0);
        run_tool(&mut cluster, tool, TODAY, 1);
        start_tool(&mut cluster, tool, TODAY, 2);
        run(&mut cluster, ms(4_000));
        cluster.network.rejoin(reader);
        let mut count = 3;
        while cluster.app(reader).delivered.is_empty() {
            broadcast(&mut cluster, tool, count);
            count += 1;
            run(&mut cluster, ms(150));
        }
        run_until_read(&mut cluster, reader, count);
        assert_eq!(values(&cluster, reader, TOOL), Vec::from_iter(0..count));
    }
}

/// Lets a reader get the second broadcast of a sender, which crashes with the only copy of the first.
fn crash_after_a_gap(cluster: &mut Cluster<App>, tool: NodeId, reader: NodeId) {
    start_tool(cluster, tool, TODAY, 0);
    run(cluster, ms(5_000));
    let member = cluster.app(reader).talk.node().local().name().id();
    cluster.with(tool, |app, now| app.broadcast_past(now, member, "1".into()));
    let sent = |cluster: &Cluster<App>| cluster.app(reader).talk.stats().messages_sent;
    let before = sent(cluster);
    broadcast(cluster, tool, 2);
    // The reader sends its fetch.
    assert!(cluster.run_until(cluster.now() + ms(1_000), |cluster| sent(cluster) > before).is_some());
    cluster.crash(tool);
}

#[test]
fn a_run_waits_until_a_gap_in_the_run_before_it_is_given_up() {
    let (mut cluster, [reader]) = subscribers(3);
    let tool = cluster.reserve(addr(TOOL));
    crash_after_a_gap(&mut cluster, tool, reader);
    run(&mut cluster, ms(1_000));
    start_tool(&mut cluster, tool, TODAY, 3);
    assert!(run_until_read(&mut cluster, reader, 4) <= ms(11_100));
    let app = cluster.app(reader);
    assert_eq!(
        app.delivered[1].1,
        Delivery::Lost(Loss::Missed { from: id(TOOL), topic: NEWS, topic_name: None, count: 1 })
    );
    assert_eq!(app.bodies(), ["0", "2", "3"]);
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

#[depth::large_test]
fn a_new_member_of_a_quiet_cluster_replays_a_store_full_of_origins() {
    let (mut cluster, _) = subscribers::<1>(4);
    let tool = cluster.reserve(addr(TOOL));
    for value in 0..1_000 {
        run_tool(&mut cluster, tool, TODAY, value);
    }
    run(&mut cluster, ms(5_000));
    let new = subscriber(&mut cluster, 1);
    run_until_read(&mut cluster, new, 1_000);
    assert_eq!(values(&cluster, new, TOOL), Vec::from_iter(0..1_000));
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
    // Otherwise its failure would start the rounds of anti-entropy again.
    cluster.restart(tool, |seed, now| process(TOOL, TODAY, seed, now));
    let new = subscriber(&mut cluster, 1);
    run_until_read(&mut cluster, new, 3);
    assert_eq!(cluster.app(new).bodies(), ["0", "2"]);
}

#[depth::large_test]
fn broadcasts_still_arrive_after_more_origins_than_a_member_remembers() {
    const RUNS: usize = 16_500;
    let (mut cluster, [reader]) = subscribers(5);
    cluster.network.set_links(Link { latency: ms(1)..=ms(1), loss: 0.0 });
    let tool = cluster.reserve(addr(TOOL));
    for value in 0..RUNS {
        start_tool(&mut cluster, tool, TODAY, value);
        run(&mut cluster, ms(20));
        cluster.crash(tool);
    }
    assert_eq!(cluster.app(reader).delivered.len(), RUNS);
    assert!(values(&cluster, reader, TOOL).is_sorted_by(|a, b| a < b));
}
