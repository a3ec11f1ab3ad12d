//! Members that start or leave together. One that is joining or leaving vouches for nothing, and delays nobody for long.

use std::cell::{Cell, RefCell};
use std::future::pending;
use std::time::Duration;

use adapter_sim::machine::Instant;
use adapter_sim::status::JoinStatus;
use adapter_sim::talk::{SubscribeOptions, Topic, TypedDelivery};
use adapter_sim::{Cluster, Kernel, Link, NodeId};
use swim_core::SeedList;

use crate::{kept, secs, set_seeds};

const NEWS: Topic<u32> = Topic::new("news");
const MS: Duration = Duration::from_millis(1);
/// Milliseconds for which a seed listens for its cluster, with those over which the attempts of its members are spread.
const LISTENING: u32 = 800 + 50;

fn cluster(seed: u64) -> Cluster {
    println!("seed {seed}");
    let mut cluster = Cluster::new(seed);
    cluster.network.set_kernel(Kernel::Linux);
    cluster
}

/// Starts a first member `a` with a state channel, and returns the number of messages that it reads.
fn start_server(cluster: &mut Cluster) -> (NodeId, &'static Cell<u32>) {
    let read = kept::<Cell<u32>>();
    set_seeds(cluster, &[]);
    let server = cluster.spawn("a", move |cluster| async move {
        cluster.set_state("mode", "normal")?;
        let mut news = cluster.subscribe(&[&NEWS], SubscribeOptions::new())?;
        while let Some(TypedDelivery::Message { .. }) = news.next().await {
            read.set(read.get() + 1);
        }
        Ok(())
    });
    cluster.run_for(secs(1));
    (server, read)
}

fn start_job(cluster: &mut Cluster) -> NodeId {
    cluster.spawn("job", |cluster| async move {
        cluster.publish(&NEWS, &7).await?;
        assert!(cluster.with_node(|node| node.channel("mode").is_some()), "the channel is absent");
        cluster.flush(secs(5)).await?;
        pending().await
    })
}

/// Gives all links of a member a round trip of 80 ms, so that it responds last.
fn move_away(cluster: &mut Cluster, far: NodeId) {
    let link = Link { latency: MS * 40..=MS * 40, loss: 0.0 };
    for node in cluster.nodes().filter(|&node| node != far).collect::<Vec<_>>() {
        cluster.network.set_link(far, node, link.clone());
        cluster.network.set_link(node, far, link.clone());
    }
}

/// Returns the time until these members have joined.
fn time_to_join(cluster: &mut Cluster, nodes: &[NodeId]) -> Duration {
    let start = cluster.now();
    for _ in 0..5_000 {
        cluster.run_for(MS);
        let mut has_joined =
            |&node| cluster.with(node, |talk, _| talk.node().join_status()) == Some(JoinStatus::Joined);
        if nodes.iter().all(&mut has_joined) {
            break;
        }
    }
    let time = cluster.now().since(start);
    println!("joined after {time:?}");
    time
}

#[test]
fn a_job_reaches_the_cluster_although_a_seed_that_has_not_joined_responds_first() {
    // The seeds of `b`, of `c` and of the job.
    let layouts: [[&[&str]; 3]; 4] = [
        [&["a", "b"], &[], &["a", "b"]],
        [&["a", "b"], &[], &["b"]],
        [&["c"], &["a"], &["b"]],
        [&["b", "c"], &["b", "c", "a"], &["b"]],
    ];
    for (seed, [of_b, of_c, of_job]) in (0..).zip(layouts) {
        let mut cluster = cluster(seed);
        let (server, read) = start_server(&mut cluster);
        cluster.start_after = MS;
        for (name, seeds) in [("b", of_b), ("c", of_c)] {
            set_seeds(&mut cluster, seeds);
            cluster.spawn(name, |_| pending());
        }
        set_seeds(&mut cluster, of_job);
        start_job(&mut cluster);
        move_away(&mut cluster, server);
        cluster.run_for(secs(3));
        assert_eq!(read.get(), 1);
    }
}

#[test]
fn a_job_that_starts_before_its_seed_reaches_the_cluster() {
    for seed in depth::seeds([12, 120, 300, 3_000]) {
        let mut cluster = cluster(seed);
        let (server, read) = start_server(&mut cluster);
        set_seeds(&mut cluster, &["a", "b"]);
        cluster.start_after = MS * (300 + u32::try_from(seed % 700 * 37 % 700).unwrap());
        cluster.spawn("b", |_| pending());
        set_seeds(&mut cluster, &["b"]);
        cluster.start_after = MS;
        start_job(&mut cluster);
        move_away(&mut cluster, server);
        cluster.run_for(secs(4));
        assert_eq!(read.get(), 1);
    }
}

/// Passes the addresses of these members to one whose driver still resolves other names.
fn resolve_some(cluster: &mut Cluster, node: NodeId, seeds: &[NodeId]) {
    let seeds: Vec<_> = seeds.iter().map(|&seed| cluster.machines().addr(seed).clone()).collect();
    cluster.with(node, |talk, now| {
        talk.join(now, &seeds);
        talk.describe_seeds(now, SeedList::Pending);
    });
}

#[test]
fn a_job_reaches_the_cluster_although_its_seed_still_resolves_names() {
    // The seed that `b` has from the start, and the time of its lookup.
    let cases =
        [("", 120), ("", 3_000), ("b", 120), ("gone", 120), ("gone", 2_000), ("job", 120), ("job", 2_500)];
    for (seed, (known, lookup)) in (0..).zip(cases) {
        let mut cluster = cluster(seed);
        let (server, read) = start_server(&mut cluster);
        let gone = cluster.spawn("gone", |_| pending());
        cluster.crash(gone);
        let resolver = cluster.spawn("b", |_| pending());
        set_seeds(&mut cluster, &["b"]);
        let job = start_job(&mut cluster);
        let known = match known {
            "b" => &[resolver][..],
            "gone" => &[gone],
            "job" => &[job],
            _ => &[],
        };
        resolve_some(&mut cluster, resolver, known);
        move_away(&mut cluster, server);
        cluster.run_for(MS * lookup);
        let resolved = [cluster.machines().addr(server).clone()];
        cluster.with(resolver, |talk, now| talk.join(now, &resolved));
        cluster.run_for(secs(3));
        assert_eq!(read.get(), 1);
    }
}

#[test]
fn a_seed_whose_names_do_not_exist_lets_a_member_join_once_it_has_listened() {
    let mut cluster = cluster(1);
    set_seeds(&mut cluster, &[]);
    let seed = cluster.spawn("a", |_| pending());
    resolve_some(&mut cluster, seed, &[]);
    cluster.with(seed, |talk, now| talk.join(now, &[]));
    set_seeds(&mut cluster, &["a"]);
    let member = cluster.spawn("b", |_| pending());
    assert!(time_to_join(&mut cluster, &[member]) <= MS * (LISTENING + 10));
}

#[test]
fn seeds_that_find_each_other_wait_for_another_name_only_for_the_time_of_a_join() {
    // Without a lookup time, the name server does not respond.
    for (lookup, limit) in [(Some(2), LISTENING + 70), (None, 4_450)] {
        let mut cluster = cluster(1);
        set_seeds(&mut cluster, &[]);
        let nodes = ["a", "b", "c"].map(|name| cluster.spawn(name, |_| pending()));
        for node in nodes {
            resolve_some(&mut cluster, node, &nodes);
        }
        if let Some(lookup) = lookup {
            cluster.run_for(MS * lookup);
            for node in nodes {
                cluster.with(node, |talk, now| talk.join(now, &[]));
            }
        }
        assert!(time_to_join(&mut cluster, &nodes) <= MS * limit);
    }
}

#[test]
fn a_job_reaches_the_cluster_although_a_saved_peer_that_has_not_joined_responds_first() {
    // The seed `gone` refuses connections.
    for (seed, later_seeds) in [(1, &[][..]), (2, &["gone"])] {
        let mut cluster = cluster(seed);
        let (server, read) = start_server(&mut cluster);
        let gone = cluster.spawn("gone", |_| pending());
        cluster.crash(gone);
        cluster.state_file = true;
        set_seeds(&mut cluster, later_seeds);
        let is_restarted = kept::<Cell<bool>>();
        let peer = cluster.spawn("b", |_| pending());
        let job = cluster.spawn("job", move |cluster| async move {
            if is_restarted.get() {
                cluster.publish(&NEWS, &7).await?;
            }
            pending().await
        });
        let seeds = [peer, job].map(|node| cluster.machines().addr(node).clone());
        for seed in seeds {
            cluster.with(server, |talk, now| talk.join(now, &[seed]));
            cluster.run_for(secs(3));
        }
        move_away(&mut cluster, server);
        is_restarted.set(true);
        cluster.restart(peer);
        cluster.restart(job);
        cluster.run_for(secs(3));
        assert_eq!(read.get(), 1);
    }
}

#[test]
fn seeds_that_start_together_join_a_few_round_trips_after_they_have_listened() {
    for (count, limit) in [(2, 10), (3, 10), (5, 20), (24, 30)] {
        let mut cluster = cluster(count);
        cluster.seeds = Some((0..count).map(|number| format!("m{number}")).collect());
        cluster.start_after = MS;
        let nodes: Vec<_> =
            (0..count).map(|number| cluster.spawn(&format!("m{number}"), |_| pending())).collect();
        assert!(time_to_join(&mut cluster, &nodes) <= MS * (LISTENING + limit));
    }
}

#[test]
fn a_seed_whose_other_seed_is_down_lets_a_member_join() {
    for (is_silent, delay, limit) in
        [(false, 0, LISTENING + 20), (false, 900, 10), (true, 900, 10), (true, 0, LISTENING + 20)]
    {
        let mut cluster = cluster(1);
        let down = cluster.spawn("a", |_| pending());
        cluster.crash(down);
        if is_silent {
            cluster.network.isolate(down);
        }
        set_seeds(&mut cluster, &["a", "b"]);
        cluster.spawn("b", |_| pending());
        cluster.run_for(MS * delay);
        let member = cluster.spawn("c", |_| pending());
        assert!(time_to_join(&mut cluster, &[member]) <= MS * limit);
    }
}

/// Time and result of each leave.
type Leaves = &'static RefCell<Vec<(Duration, bool)>>;

/// Starts a member that sets some channels at 5 s, and leaves after a delay.
fn start_writer(cluster: &mut Cluster, number: u32, flags: u32, delay: Duration, leaves: Leaves) {
    cluster.exits = true;
    cluster.spawn(&format!("w{number}"), move |cluster| async move {
        cluster.sleep((Instant::ZERO + secs(5)).since(cluster.now())).await;
        for flag in 0..flags {
            cluster.set_state(&format!("flag/{number}/{flag}"), [1; 400])?;
        }
        cluster.sleep(delay).await;
        let start = cluster.now();
        let result = cluster.leave().await;
        leaves.borrow_mut().push((cluster.now().since(start), result));
        Ok(())
    });
}

fn longest_successful_leave(leaves: Leaves, count: usize) -> Duration {
    let leaves = leaves.borrow();
    assert_eq!(leaves.iter().filter(|(_, result)| *result).count(), count, "{leaves:?}");
    let longest = leaves.iter().map(|(time, _)| *time).max().unwrap();
    println!("{count} have left after {longest:?}");
    longest
}

#[test]
fn writes_reach_the_member_that_stays_if_others_leave_with_or_just_after_their_writer() {
    // The number of flags of the second member, and the delay of its leave.
    for (flags, delay) in [(50, 0), (0, 0), (0, 10)] {
        for seed in depth::seeds([2, 40, 100, 1_000]) {
            let mut cluster = cluster(seed);
            let (server, _) = start_server(&mut cluster);
            let leaves = kept();
            set_seeds(&mut cluster, &["a"]);
            start_writer(&mut cluster, 0, 50, Duration::ZERO, leaves);
            start_writer(&mut cluster, 1, flags, MS * delay, leaves);
            cluster.run_for(secs(8));
            assert!(longest_successful_leave(leaves, 2) < secs(1));
            let known = cluster.with(server, |talk, _| talk.node().channels("flag/").count());
            assert_eq!(known, Some(50 + flags as usize));
        }
    }
}

fn leave_together(seed: u64, count: u32, flags: u32, stagger: Duration) -> Duration {
    let mut cluster = cluster(seed);
    let leaves = kept();
    set_seeds(&mut cluster, &["w0"]);
    for number in 0..count {
        start_writer(&mut cluster, number, flags, stagger * number, leaves);
    }
    cluster.run_for(secs(15));
    longest_successful_leave(leaves, count as usize)
}

#[test]
fn a_whole_cluster_that_has_just_written_leaves_in_its_rounds_of_gossip() {
    for (count, limit) in [(2, 450), (3, 650), (8, 850)] {
        for stagger in [0, 2] {
            assert!(leave_together(count.into(), count, 3, MS * stagger) <= MS * limit);
        }
    }
}

#[depth::large_test]
fn a_large_cluster_that_has_just_written_leaves_in_its_rounds_of_gossip() {
    for stagger in [0, 2] {
        assert!(leave_together(1, 48, 1, MS * stagger) <= MS * 1_450);
    }
}
