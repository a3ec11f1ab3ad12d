//! Tests the diagnosis of troubles on simulated clusters with drawn faults.
//!
//! `SWIM_TROUBLE_SEEDS=1000` searches further. A failure names its seed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use sim::{Cluster, NodeId, Rng, Seed};
use swim_core::{Addr, ClusterId, Config, Epoch, Instant, Keyring, Local, Name, Node, State};

use crate::departures::Departures;
use crate::trouble::{Evidence, Observation, Trouble, TroubleKind, diagnose};

/// Seconds in which all nodes detect a fault. An isolated node probes nine times more slowly than others.
const DETECTION: u64 = 150;
/// Seconds after a repair in which all troubles end.
const RECOVERY: u64 = 120;

/// Hosts `n0`, `n1` and so on, each with the evidence that the program collects.
struct Hosts {
    cluster: Cluster<Node>,
    ids: Vec<NodeId>,
    evidence: BTreeMap<NodeId, (Evidence, Departures)>,
    /// Number of events of the cluster that the evidence contains.
    handled: usize,
    /// Latest troubles of each running host.
    troubles: BTreeMap<usize, Vec<Trouble>>,
}

fn name(host: usize) -> String {
    format!("n{host}")
}

fn addr(network: u8, host: usize) -> Addr {
    SocketAddr::from(([10, network, 0, u8::try_from(host).expect("few hosts")], 7946)).into()
}

impl Hosts {
    fn new(seed: u64, count: usize) -> Self {
        let mut hosts = Self::without_nodes(seed, count);
        (0..count).for_each(|host| hosts.start(host, &name(host), addr(0, host)));
        hosts.run(20, |_, _| {});
        hosts
    }

    fn without_nodes(seed: u64, count: usize) -> Self {
        let mut cluster = Cluster::new(seed);
        let ids = (0..count).map(|host| cluster.reserve(addr(0, host))).collect();
        Self { cluster, ids, evidence: BTreeMap::new(), handled: 0, troubles: BTreeMap::new() }
    }

    fn start(&mut self, host: usize, name: &str, advertised: Addr) {
        let seeds: Vec<_> =
            (0..self.ids.len()).filter(|other| *other != host).map(|other| addr(0, other)).collect();
        self.cluster.restart(self.ids[host], |seed, now| {
            let epoch = Epoch::new(1 + now.since(Instant::ZERO).as_secs()).expect("an epoch");
            let name = Name::new(name).expect("a name");
            let local = Local { cluster: ClusterId::from_name(""), name, addr: advertised, epoch };
            let mut node = Node::new(Config::lan(), local, Keyring::plain(), seed, now).expect("a node");
            node.join(now, &seeds);
            node
        });
        self.evidence.insert(self.ids[host], Default::default());
    }

    fn node(&self, host: usize) -> Option<&Node> {
        self.cluster.machines().get(self.ids[host])
    }

    /// Runs for some seconds. After each, calls `check` with each host and each of its troubles but symptoms.
    fn run(&mut self, seconds: u64, mut check: impl FnMut(usize, &Trouble)) {
        for _ in 0..seconds {
            self.cluster.run_for(Duration::from_secs(1));
            let (now, machines) = (self.cluster.now(), self.cluster.machines());
            for happened in &self.cluster.events()[self.handled..] {
                if let (Some(node), Some((evidence, _))) =
                    (machines.get(happened.node), self.evidence.get_mut(&happened.node))
                {
                    evidence.handle_fact(now, node, &happened.event.fact);
                }
            }
            self.handled = self.cluster.events().len();
            self.troubles.clear();
            for (host, id) in self.ids.iter().enumerate() {
                let (Some(node), Some((evidence, departures))) =
                    (machines.get(*id), self.evidence.get_mut(id))
                else {
                    continue;
                };
                let observation = Observation::new(now, node, machines.addr(*id), departures);
                evidence.observe(&observation);
                let troubles = diagnose(evidence, &observation);
                troubles
                    .iter()
                    .filter(|trouble| !trouble.is_symptom)
                    .for_each(|trouble| check(host, trouble));
                self.troubles.insert(host, troubles);
            }
        }
    }

    fn split(&mut self, side: &[usize]) {
        let ids = |is_in: bool| -> Vec<_> {
            (0..self.ids.len())
                .filter(|host| side.contains(host) == is_in)
                .map(|host| self.ids[host])
                .collect()
        };
        let groups = [ids(true), ids(false)];
        self.cluster.network.partition(&[&groups[0], &groups[1]]);
    }

    /// Returns kind and member of the troubles that a host shows to people.
    fn shown(&self, host: usize) -> Vec<String> {
        let shown = self.troubles[&host].iter().filter(|trouble| !trouble.is_symptom);
        shown.map(|trouble| format!("{} {}", trouble.kind.as_str(), trouble.member)).collect()
    }

    fn expect_no_troubles(&self, story: &str) {
        assert!(self.troubles.values().all(Vec::is_empty), "{story}: {:?} remain", self.troubles);
    }
}

fn seeds() -> std::ops::Range<u64> {
    0..std::env::var("SWIM_TROUBLE_SEEDS").map_or(40, |count| count.parse().expect("a number of seeds"))
}

#[test]
fn crashes_and_cuts_raise_an_alarm_accuse_no_healthy_host_and_end_with_their_repair() {
    for seed in seeds() {
        let mut rng = Rng::new(Seed::from(seed));
        let count = 3 + rng.index(10);
        let mut all: Vec<_> = (0..count).collect();
        rng.shuffle(&mut all);
        let is_cut = rng.chance(0.5);
        // Of a cut, this is the side that is not the larger one.
        let hit = &all[..=rng.index(if is_cut { count / 2 } else { count - 1 })];
        let story =
            format!("seed {seed}: {hit:?} of {count} hosts {}", if is_cut { "are cut off" } else { "crash" });
        let mut hosts = Hosts::new(seed, count);
        hosts.expect_no_troubles(&story);

        match is_cut {
            true => hosts.split(hit),
            false => hit.iter().for_each(|host| drop(hosts.cluster.crash(hosts.ids[*host]))),
        }
        let is_hit = |member: &str| hit.iter().any(|host| name(*host) == member);
        let has_majority = 2 * hit.len() < count;
        let check = |host: usize, trouble: &Trouble| {
            let is_true = match trouble.kind {
                TroubleKind::CutOff => trouble.member == name(host) && (hit.contains(&host) || !has_majority),
                TroubleKind::Failed => {
                    is_hit(&trouble.member) || is_cut && !has_majority && hit.contains(&host)
                }
                _ => false,
            };
            assert!(is_true, "{story}: n{host} reports {trouble:?}");
        };
        hosts.run(DETECTION, check);
        for (host, troubles) in &hosts.troubles {
            // Handlers and alerts of releases 0.2.0 and 0.3.0 rely on a trouble for each dead member.
            let dead =
                hosts.node(*host).expect("it runs").departed().filter(|member| member.state() == State::Dead);
            let dead: BTreeSet<_> = dead.map(|member| member.name().as_str()).collect();
            let failed = troubles.iter().filter(|trouble| trouble.kind == TroubleKind::Failed);
            assert_eq!(
                failed.map(|trouble| &*trouble.member).collect::<BTreeSet<_>>(),
                dead,
                "{story}: n{host}"
            );
            assert!(!dead.is_empty(), "{story}: n{host} has noticed nothing");
            let expected = match has_majority && !hit.contains(host) {
                true => dead.iter().map(|member| format!("failed {member}")).collect(),
                false => vec![format!("cut-off n{host}")],
            };
            assert_eq!(hosts.shown(*host), expected, "{story}: n{host}");
        }

        hosts.cluster.network.repair();
        hit.iter().filter(|_| !is_cut).for_each(|host| hosts.start(*host, &name(*host), addr(0, *host)));
        hosts.run(RECOVERY, check);
        hosts.expect_no_troubles(&story);
    }
}

#[test]
fn the_survivor_of_a_smaller_side_does_not_accuse_the_larger_one() {
    let mut hosts = Hosts::new(1, 6);
    hosts.split(&[4, 5]);
    hosts.run(2 * DETECTION, |_, _| {});
    hosts.cluster.crash(hosts.ids[5]);
    hosts.run(2 * DETECTION, |_, trouble| assert!(["n4", "n5"].contains(&&*trouble.member), "{trouble:?}"));
    assert_eq!(hosts.shown(4), ["cut-off n4"]);
}

#[test]
fn a_member_whose_address_another_one_takes_over_has_failed() {
    let mut hosts = Hosts::new(1, 3);
    hosts.start(2, "successor", addr(0, 2));
    hosts.run(2 * DETECTION, |host, trouble| {
        assert_eq!((trouble.kind, &*trouble.member), (TroubleKind::Failed, "n2"), "n{host}");
    });
    assert_eq!([0, 1].map(|host| hosts.shown(host)), [["failed n2"]; 2]);
    for (id, (_, departures)) in &hosts.evidence {
        departures.remove(hosts.cluster.machines().get(*id).expect("it runs"), "n2", false);
    }
    hosts.run(1, |_, _| {});
    hosts.expect_no_troubles("after force-leave");
}

#[test]
fn two_nodes_behind_one_nat_find_that_they_are_unreachable() {
    for (seed, outside) in [(1, 1), (2, 2), (3, 5)] {
        let mut hosts = Hosts::without_nodes(seed, outside + 2);
        for host in 0..outside {
            hosts.start(host, &name(host), addr(0, host));
        }
        for host in [outside, outside + 1] {
            hosts.cluster.add_addr(hosts.ids[host], addr(1, host));
            hosts.cluster.network.hide(addr(1, host), &hosts.ids[..outside]);
            hosts.start(host, &name(host), addr(1, host));
        }
        hosts.run(DETECTION, |_, _| {});
        for host in [outside, outside + 1] {
            assert_eq!(
                hosts.shown(host),
                [format!("unreachable n{host}")],
                "seed {seed}: {:?}",
                hosts.troubles
            );
        }
        hosts.cluster.network.repair();
        hosts.run(RECOVERY, |_, _| {});
        hosts.expect_no_troubles(&format!("seed {seed}"));
    }
}

#[test]
fn a_conflict_of_names_ends_soon_after_the_second_node() {
    let mut hosts = Hosts::new(1, 4);
    hosts.start(3, "n0", addr(0, 3));
    hosts.run(10, |_, _| {});
    assert!(hosts.node(3).is_none_or(Node::has_left) && hosts.shown(0).contains(&"conflict n0".into()));
    hosts.run(30, |_, _| {});
    assert_eq!(hosts.shown(0), ["failed n3"]);
}
