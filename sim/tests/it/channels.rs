//! State channels at their full size.

use std::net::SocketAddr;
use std::time::Duration;

use sim::{Cluster, NodeId};
use swim_core::{Addr, ClusterId, Config, Epoch, Keyring, Local, Membership as _, Name, Node};

const SECOND: Duration = Duration::from_secs(1);

fn addr(number: u16) -> Addr {
    SocketAddr::from(([10, 0, 0, 1], 1_000 + number)).into()
}

/// Starts a member with a new name. The date of each third one is a day ahead, and that of another third a day behind.
fn start(cluster: &mut Cluster<Node>, number: u16, through: u16) -> NodeId {
    let date = 1_780_000_000_000 + u64::from(number % 3) * 86_400_000 + cluster.now().as_nanos() / 1_000_000;
    cluster.add(addr(number), |seed, now| {
        let name = Name::new(&format!("m{number}")).unwrap();
        let (cluster, epoch) = (ClusterId::from_name("channels"), Epoch::new(date).unwrap());
        let local = Local { cluster, name, addr: addr(number), epoch };
        let mut node = Node::new(Config::lan(), local, Keyring::plain(), seed, now).unwrap();
        node.join(now, &[addr(through)]);
        node
    })
}

fn sixteen(seed: u64) -> (Cluster<Node>, Vec<NodeId>) {
    println!("seed {seed}");
    let mut cluster = Cluster::new(seed);
    let members = (0..16).map(|number| start(&mut cluster, number, 0)).collect();
    cluster.until_agreed(30 * SECOND).unwrap();
    (cluster, members)
}

fn value(number: usize) -> Vec<u8> {
    format!("{number:0512}").into()
}

fn fill(cluster: &mut Cluster<Node>, members: &[NodeId]) {
    for number in 0..1_000 {
        let set = |node: &mut Node, now| node.set_state(now, &format!("{number:04}"), &value(number));
        cluster.with(members[number % 3], set).unwrap().unwrap();
    }
    let time = cluster.until_agreed(30 * SECOND).unwrap();
    println!("all have 1 000 channels after {time:?}");
}

#[depth::large_test]
fn after_each_of_200_tools_that_set_a_value_and_leave_at_once_16_members_read_it_within_3_seconds() {
    let (mut cluster, members) = sixteen(1);
    let mut slowest = Duration::ZERO;
    for number in 100..300 {
        let (tool, value, begun) =
            (start(&mut cluster, number, number % 16), value(number.into()), cluster.now());
        cluster.with(tool, |node, now| {
            node.set_state(now, "mode", &value).unwrap();
            node.leave(now);
        });
        let all_read = |cluster: &Cluster<Node>| {
            let read = |&member| cluster.machines().get(member).unwrap().channel("mode");
            members.iter().map(read).all(|read| read.is_some_and(|channel| channel.value == value))
        };
        assert!(cluster.run_until(begun + 3 * SECOND, all_read).is_some(), "tool {number}");
        slowest = slowest.max(cluster.now().since(begun));
        let has_left = |cluster: &Cluster<Node>| cluster.machines().get(tool).unwrap().has_left();
        assert!(cluster.run_until(begun + 5 * SECOND, has_left).is_some(), "tool {number}");
        assert_eq!(cluster.crash(tool).unwrap().leave_warning(), None);
    }
    println!("the slowest write took {slowest:?}");
}

#[depth::large_test]
fn a_thousand_channels_are_unchanged_after_all_members_were_replaced_three_times() {
    let (mut cluster, mut members) = sixteen(2);
    fill(&mut cluster, &members);
    for number in 16..64 {
        members.push(start(&mut cluster, number, number - 1));
        cluster.run_for(SECOND);
        let old = members.remove(0);
        cluster.with(old, Node::leave);
        cluster.run_for(2 * SECOND);
        cluster.crash(old);
    }
    for member in members {
        let channels = cluster.machines().get(member).unwrap().channels("");
        assert!(channels.map(|channel| channel.value.to_vec()).eq((0..1_000).map(value)), "{member}");
    }
}

#[depth::large_test]
fn an_idle_cluster_sends_no_more_with_a_thousand_channels_and_a_write_costs_little_more() {
    let (mut cluster, members) = sixteen(3);
    // Returns the bytes of datagrams in a minute, at rest and after one write.
    let measure = |cluster: &mut Cluster<Node>| {
        [false, true].map(|writes| {
            cluster.run_for(30 * SECOND);
            let before = cluster.network.traffic().bytes;
            if writes {
                cluster
                    .with(members[5], |node, now| node.set_state(now, "mode", &value(7)))
                    .unwrap()
                    .unwrap();
            }
            cluster.run_for(60 * SECOND);
            cluster.network.traffic().bytes - before
        })
    };
    let [idle, write] = measure(&mut cluster);
    fill(&mut cluster, &members);
    let [idle_if_full, write_if_full] = measure(&mut cluster);
    println!("bytes at rest: {idle} and {idle_if_full}; with a write: {write} and {write_if_full}");
    assert!(idle_if_full <= idle && write_if_full < write + write / 2);
}

#[test]
fn the_first_seeds_of_the_class_keep_the_laws() {
    for seed in crate::seeds(8) {
        let outcome = sim::internal::channels::draw(seed).run(seed, Vec::new(), Vec::new(), &mut |_| {});
        assert_eq!(outcome.explanation, None, "{}", sim::internal::channels::text(seed));
    }
}
