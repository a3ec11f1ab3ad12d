//! The cost of messaging while no messages are sent.

use std::cell::RefCell;
use std::rc::Rc;

use sim::{Call, Cluster, NodeId, Step};
use swim_core::internal::NodeInternals as _;
use swim_core::{Instant, Machine, Node, Transmit};
use swim_talk::{Talk, TalkConfig};

use crate::app::{addr, ms, node, sealed};

const SIZE: usize = 5;

/// Work of the drivers of all members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Cost {
    datagrams: u64,
    bytes: u64,
    /// Commands for streams.
    streams: u64,
    /// Timeouts handled.
    deadlines: u64,
}

/// Starts a member from its number, its epoch, a seed and the time.
type Start<M> = fn(usize, u64, [u8; 32], Instant) -> M;

fn plain(number: usize, epoch: u64, seed: [u8; 32], now: Instant) -> Node {
    node(number, epoch, sealed(), seed, now)
}

/// Starts a node with the register of a member that exchanges messages.
fn with_register(number: usize, epoch: u64, seed: [u8; 32], now: Instant) -> Node {
    let talk = with_messages(number, epoch, seed, now);
    let register = talk.node().local().register("talk/50").expect("its topics").to_vec();
    let mut node = plain(number, epoch, seed, now);
    node.set(now, "talk/50", &register).expect("room for it");
    node.open_links(); // draws a random number, like `Talk` does
    node
}

fn with_messages(number: usize, epoch: u64, seed: [u8; 32], now: Instant) -> Talk {
    Talk::new(node(number, epoch, sealed(), seed, now), TalkConfig::default()).expect("a member")
}

/// Counts the cost from now on.
fn count<M: Machine + 'static>(cluster: &mut Cluster<M>) -> Rc<RefCell<Cost>> {
    let cost = Rc::new(RefCell::new(Cost::default()));
    let sum = Rc::clone(&cost);
    cluster.watch(move |step: &Step<'_, M>| {
        let mut sum = sum.borrow_mut();
        sum.deadlines += u64::from(matches!(step.call, Call::Timeout));
        for sent in step.sent {
            match sent.transmit {
                Transmit::Datagram { .. } => {
                    sum.datagrams += 1;
                    sum.bytes += sent.bytes.len() as u64;
                }
                _ => sum.streams += 1,
            }
        }
        Ok(())
    });
    cost
}

/// Returns the cost of two minutes from the start, in which the last member crashes and restarts.
fn cost_with_a_restart<M: Machine + 'static>(seed: u64, start: Start<M>) -> Cost {
    let mut cluster = Cluster::new(seed);
    let cost = count(&mut cluster);
    let nodes = add_all(&mut cluster, start);
    cluster.run_for(ms(60_000));
    drop(cluster.crash(nodes[SIZE - 1]));
    cluster.run_for(ms(30_000));
    cluster.restart(nodes[SIZE - 1], |seed, now| start(SIZE - 1, 2, seed, now));
    cluster.run_for(ms(30_000));
    *cost.borrow()
}

/// Returns the cost of a minute without changes.
fn cost_at_rest<M: Machine + 'static>(seed: u64, start: Start<M>) -> Cost {
    let mut cluster = Cluster::new(seed);
    add_all(&mut cluster, start);
    cluster.run_for(ms(60_000));
    let cost = count(&mut cluster);
    cluster.run_for(ms(60_000));
    *cost.borrow()
}

fn add_all<M: Machine + 'static>(cluster: &mut Cluster<M>, start: Start<M>) -> Vec<NodeId> {
    (0..SIZE).map(|number| cluster.add(addr(number), |seed, now| start(number, 1, seed, now))).collect()
}

#[test]
fn without_messages_a_member_does_the_same_as_a_node_with_its_register() {
    for seed in depth::cases(0..5) {
        let plain = cost_with_a_restart(seed, with_register);
        assert!(plain.datagrams > 500 && plain.streams > 0 && plain.deadlines > 500, "{plain:?}");
        assert_eq!(cost_with_a_restart(seed, with_messages), plain, "seed {seed}");
    }
}

#[test]
fn without_messages_a_member_at_rest_costs_the_same_as_a_plain_node() {
    for seed in depth::cases(0..5) {
        let plain = cost_at_rest(seed, plain);
        assert!(plain.datagrams > 500 && plain.streams == 0 && plain.deadlines > 200, "{plain:?}");
        assert_eq!(cost_at_rest(seed, with_messages), plain, "seed {seed}");
    }
}
