//! Two nodes with the same name: one keeps it, the other one reports the conflict and stops, and no other member is
//! declared dead.

use std::net::SocketAddr;
use std::time::Duration;

use sim::{Cluster, Link, NodeId, Rng};
use swim_core::{Addr, ClusterId, Config, Epoch, Fact, Instant, Key, Keyring, Local, Name, Node};

const SECOND: Duration = Duration::from_secs(1);
/// Number in the name of the two nodes.
const SHARED: usize = 999;

fn addr(number: usize) -> Addr {
    SocketAddr::from(([10, 0, 0, 1], u16::try_from(number + 1).expect("few nodes"))).into()
}

/// A cluster with or without a key.
struct TestCluster {
    cluster: Cluster<Node>,
    keyring: Keyring,
}

impl TestCluster {
    /// Starts members that know each other.
    fn new(seed: u64, members: usize) -> Self {
        println!("seed {seed}");
        let sealed = Keyring::sealed(Key::from_bytes([7; 32]));
        let keyring = if seed.is_multiple_of(2) { sealed } else { Keyring::plain() };
        let mut test = Self { cluster: Cluster::new(seed), keyring };
        for number in 0..members {
            test.start(number, 10, &[0]);
        }
        test.cluster.run_for(SECOND * 10);
        test
    }

    /// Starts a node that joins through these members.
    fn start(&mut self, named: usize, epoch: u64, through: &[usize]) -> NodeId {
        let place = addr(self.cluster.machines().nodes().len());
        let local = Local {
            cluster: ClusterId::from_name("shared"),
            name: Name::new(&format!("n{named}")).expect("short"),
            addr: place.clone(),
            epoch: Epoch::new(epoch).expect("small"),
        };
        let seeds: Vec<_> = through.iter().map(|&number| addr(number)).collect();
        let keyring = self.keyring.clone();
        self.cluster.add(place, |seed, now| {
            let mut node = Node::new(Config::lan(), local, keyring, seed, now).expect("valid");
            node.join(now, &seeds);
            node
        })
    }

    fn node(&self, node: NodeId) -> &Node {
        self.cluster.machines().get(node).expect("it never crashed")
    }

    /// Returns the node that keeps the name, after the other one has reported the conflict.
    fn keeper(&self, pair: [NodeId; 2]) -> NodeId {
        let [keeper, other] = match pair.map(|node| self.node(node).has_left()) {
            [false, true] => pair,
            [true, false] => [pair[1], pair[0]],
            gone => panic!("which of the two are gone: {gone:?}"),
        };
        let mut told = self.cluster.events().iter().filter(|happened| happened.node == other);
        let addr = self.node(keeper).local().addr();
        let conflict = Fact::NameConflict { addr };
        assert!(told.any(|happened| happened.event.fact == conflict), "{other} was not told of {keeper}");
        keeper
    }

    /// Checks that no member with a unique name was declared dead.
    fn assert_no_false_deaths(&self, since: Instant) {
        for happened in self.cluster.events().iter().filter(|happened| happened.at >= since) {
            if let Fact::Failed { member, .. } = &happened.event.fact {
                assert_eq!(member.name.as_str(), format!("n{SHARED}"), "declared dead by {}", happened.node);
            }
        }
    }

    /// Returns all events about the name.
    fn conflict_events(&self) -> String {
        let events = self
            .cluster
            .events()
            .iter()
            .map(|happened| format!("{:?} {} {:?}\n", happened.at, happened.node, happened.event.fact));
        events.filter(|line| line.contains(&format!("n{SHARED}")) || line.contains("Name")).collect()
    }

    fn settles(&mut self, pair: [NodeId; 2], within: Duration) -> NodeId {
        let deadline = self.cluster.now() + within;
        let one_left = |test: &Cluster<Node>| {
            pair.iter().filter(|&&node| test.machines().get(node).is_some_and(Node::has_left)).count() > 0
        };
        let settled = self.cluster.run_until(deadline, one_left);
        assert!(settled.is_some(), "both keep the name: {}", self.conflict_events());
        // The other may still make the same mistake.
        self.cluster.run_for(SECOND * 60);
        let keeper = self.keeper(pair);
        assert_eq!(self.cluster.violation().map(ToString::to_string), None);
        // Loss causes a suspicion now and then.
        self.cluster
            .until_agreed(SECOND * 60)
            .unwrap_or_else(|why| panic!("{why}: {}", self.conflict_events()));
        keeper
    }
}

#[test]
fn of_two_new_members_with_the_same_name_exactly_one_stays() {
    for seed in depth::cases(0..400) {
        let mut chance = Rng::new(seed.into());
        let members = chance.index(7) + 1;
        let mut test = TestCluster::new(seed, members);
        let slow = Duration::from_millis(chance.number(0..=100));
        let loss = if chance.chance(0.3) { 0.1 } else { 0.0 };
        test.cluster.network.set_links(Link { latency: slow / 2..=slow, loss });
        let begun = test.cluster.now();
        let epochs = [chance.number(1..=3), chance.number(1..=3)];
        let first = test.start(SHARED, epochs[0], &[chance.index(members)]);
        let pause = Duration::from_millis([0, 10, 200, 1_000, 3_000][chance.index(5)]);
        test.cluster.run_for(pause);
        let second = test.start(SHARED, epochs[1], &[chance.index(members)]);
        test.settles([first, second], SECOND * 60);
        test.assert_no_false_deaths(begun);
    }
}

#[test]
fn a_name_conflict_across_a_partition_is_resolved_after_the_partition() {
    for seed in depth::cases(0..150) {
        let mut chance = Rng::new(seed.into());
        let members = 4 + chance.index(8);
        let mut test = TestCluster::new(seed, members);
        let cut = chance.index(members - 3) + 2;
        let nodes: Vec<_> = test.cluster.machines().nodes().collect();
        let (here, there) = nodes.split_at(cut);
        let epochs = [chance.number(1..=3), chance.number(1..=3)];
        let pair = [0, 1].map(|place| NodeId(u32::try_from(members + place).expect("few")));
        let sides = [[here, &pair[..1]].concat(), [there, &pair[1..]].concat()];
        test.cluster.network.partition(&[&sides[0], &sides[1]]);
        test.cluster.run_for(chance.duration(&(SECOND..=SECOND * 60)));
        test.start(SHARED, epochs[0], &[0]);
        test.start(SHARED, epochs[1], &[cut]);
        test.cluster.run_for(chance.duration(&(SECOND * 20..=SECOND * 120)));
        assert!(pair.iter().all(|&node| !test.node(node).has_left()));
        test.cluster.network.repair();
        // Members that the sides declared dead while they were apart have refuted by then.
        test.cluster.run_for(SECOND * 30);
        let healed = test.cluster.now();
        test.settles(pair, SECOND * 120);
        test.assert_no_false_deaths(healed);
    }
}
