//! The frequent code paths allocate nothing.

use swim_codec::{AddrRef, Bucket};
use swim_core::{Config, Instant, Key, Keyring, Machine, Mode, Node, Suite};

use crate::lab::{Lab, Puppet, SECOND, keyring, local, name, the_node};
use crate::world::World;

/// Members that know each other, after the last gossip, when every queue has reached its largest size.
fn at_rest(count: u16, keyring: Keyring) -> World {
    let mut world = World::new(Config::lan());
    world.keyring = keyring;
    let mut world = world.with_members(count);
    world.pass(SECOND * 60);
    world
}

#[test]
fn probing_an_idle_cluster_allocates_nothing_with_a_key_or_without() {
    let sealed = Suite::ALL.map(|suite| Keyring::sealed(Key::new(suite, [7; 32])));
    for keyring in [Keyring::plain()].iter().chain(&sealed) {
        let mut pair = at_rest(2, keyring.clone());
        let probes = |pair: &World| pair.nodes[&1].stats().probes;
        let before = probes(&pair);
        let allocated = allocation_counter::measure(|| pair.pass(SECOND * 400));
        assert!(probes(&pair) > before + 300);
        assert_eq!(allocated.count_total, 0, "{allocated:?}, {keyring:?}");
    }
}

#[depth::large_test]
fn indirect_probes_allocate_nothing_once_every_node_has_sent_and_served_one() {
    let mut group = at_rest(5, Keyring::plain());
    let mut sent = 0;
    // One packet of twenty is lost, but not every twentieth: that would always be the same kind of packet.
    group.drops = Box::new(move |_| {
        sent += 1;
        sent * 7_919 % 400 < 20
    });
    group.drops_streams = true;
    group.pass(SECOND * 1_000);
    let asked = |group: &World| group.nodes.values().map(|node| node.stats().probes_indirect).min();
    let before = asked(&group).expect("five");
    let allocated = allocation_counter::measure(|| group.pass(SECOND * 4_000));
    let times = asked(&group).expect("five") - before;
    assert!(times > 100, "{times}");
    assert_eq!(allocated.count_total, 0, "{allocated:?}");
}

#[test]
fn receiving_known_updates_allocates_nothing() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.pass_with(SECOND * 60, &[bob]);
    let old = [bob.alive(0), the_node().alive(0)];
    let mut datagrams: Vec<_> = (0..1_000).map(|_| bob.datagram(lab.id().destination(), &old)).collect();
    let drops = |lab: &Lab| lab.node.stats().drops().map(|(_, count)| count).sum::<u64>();
    let before = drops(&lab);
    let allocated = allocation_counter::measure(|| {
        for datagram in &mut datagrams {
            lab.node.handle_datagram(lab.now, &bob.addr, datagram);
        }
    });
    assert_eq!(drops(&lab), before);
    assert_eq!(allocated.count_total, 0, "{allocated:?}");
}

#[depth::large_test]
fn restoring_allocates_no_more_than_a_node_and_the_members_that_it_may_have() {
    let config = Config::lan().with(|config| config.newcomers_per_minute = 1 << 20);
    let mut lab = Lab::with(config);
    let sender = Puppet::new("sender", 2);
    for at in 0..10_000 {
        let name = format!("a-member-with-a-name-{at:06}");
        let addr = AddrRef::UnixAbstract(name.as_bytes()).to_addr();
        lab.receive(sender, &[Puppet::new(&name, 0).at_addr(addr).alive(0)]);
    }
    let snapshot = lab.node.snapshot();
    assert!(snapshot.len() > 500_000);
    // It keeps the missing members until one responds, so that a proxy which is cut off still has their instances.
    for members in [64, 10_000] {
        let config = Config::lan().with(|config| config.max_members = members);
        let (local, keyring) = (local("node", 1, 10), keyring());
        let allocated = allocation_counter::measure(|| {
            Node::restore(config, local, keyring, [7; 32], Instant::ZERO, &snapshot).unwrap();
        });
        assert!(allocated.bytes_max < 64 * 1_024 + 512 * u64::from(members), "{allocated:?}");
    }
}

/// Members with new names go through each way of departing, and the node forgets them. They reuse their addresses, of which a
/// node keeps the last 256 on purpose.
fn come_and_go(world: &mut World, numbers: &[u16]) {
    let [leaves, crashes, returns, restarts] = [11, 12, 13, 14];
    for (port, &number) in (leaves..=restarts).zip(numbers) {
        world.enter(number, port, 10, 1);
        world.set(port, "role", b"job");
    }
    world.pass(SECOND * 5);
    world.leave(leaves);
    world.stop(crashes);
    world.enter(numbers[3], restarts, 11, 1);
    let paused = world.stop(returns);
    world.pass(SECOND * 20);
    world.nodes.insert(returns, paused);
    world.pass(SECOND * 10);
    world.leave(returns);
    world.leave(restarts);
    world.pass(SECOND * 5);
    world.nodes.retain(|&port, _| port < leaves);
    world.pass(SECOND * 70);
    assert_eq!((world.node(1).members().len(), world.node(1).departed().count()), (2, 0));
}

#[depth::large_test]
fn a_node_keeps_no_memory_for_the_members_that_it_has_forgotten() {
    // Each of the 128 buckets keeps its room, so these names share one.
    let is_in_bucket = |number: &u16| Bucket::of(name(&format!("m{number}")).id()).number() == 0;
    let numbers: Vec<_> = (100..).filter(is_in_bucket).take(4 * 110).collect();
    let send_plain = Mode::SendPlain { until: u64::MAX };
    for (own, others) in [(Mode::Strict, Mode::Strict), (Mode::AcceptPlain { until: u64::MAX }, send_plain)] {
        let [fewer, more] = [30, 110].map(|rounds| {
            let mut world = World::new(Config::lan().with(|config| config.tombstone = SECOND * 10));
            world.keyring.set_mode(own).expect("it has a key");
            world.keyrings.insert(1, world.keyring.clone());
            world.keyring.set_mode(others).expect("it has a key");
            let mut world = world.with_members(2);
            for numbers in numbers.chunks(4).take(rounds) {
                come_and_go(&mut world, numbers);
            }
            let node = world.stop(1);
            -allocation_counter::measure(|| drop(node)).bytes_current
        });
        // Half an id for each of the 320 further members. That leaves room for bounded lists that still fill up.
        assert!(more - fewer < 320 * 4, "{own:?}: {fewer} bytes, and then {more}");
    }
}
