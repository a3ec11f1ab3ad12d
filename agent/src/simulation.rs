//! Tests the diagnosis of troubles on simulated clusters with drawn faults.
//!
//! A failure names its seed.

mod bad_hosts;
mod operations;
mod rollouts;
mod scripts;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::{Duration, UNIX_EPOCH};

use sim::{Cluster, Kernel, Link, NodeId, Rng, Seed};
use swim_core::{Addr, ClusterId, Config, Epoch, Instant, Keyring, Local, Member, Name, Node, State};

use crate::commands::check::cluster::ClusterView;
use crate::commands::check::findings::{Finding, findings};
use crate::control::{View, members};
use crate::departures::Departures;
use crate::trouble::{Evidence, Series, Trouble, TroubleKind, diagnose};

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

/// Returns the time since 1970. Each run begins on 1 January 2026.
fn date_at(now: Instant) -> Duration {
    Duration::from_secs(1_767_225_600) + now.since(Instant::ZERO)
}

/// Returns the epoch of an agent that starts now.
fn epoch_at(now: Instant) -> Epoch {
    Epoch::new(date_at(now).as_millis().try_into().expect("a short run")).expect("an epoch")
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
        // It closes the streams of a killed process, which shows the exit.
        cluster.network.set_kernel(Kernel::Linux);
        let ids = (0..count).map(|host| cluster.reserve(addr(0, host))).collect();
        Self { cluster, ids, evidence: BTreeMap::new(), handled: 0, troubles: BTreeMap::new() }
    }

    fn start(&mut self, host: usize, name: &str, advertised: Addr) {
        let seeds: Vec<_> =
            (0..self.ids.len()).filter(|other| *other != host).map(|other| addr(0, other)).collect();
        self.cluster.restart(self.ids[host], |seed, now| {
            let epoch = epoch_at(now);
            let name = Name::new(name).expect("a name");
            let local = Local { cluster: ClusterId::from_name(""), name, addr: advertised, epoch };
            let mut node = Node::new(Config::lan(), local, Keyring::plain(), seed, now).expect("a node");
            node.watch_exits();
            node.report_loss();
            node.join(now, &seeds);
            node
        });
        self.evidence.insert(self.ids[host], Default::default());
    }

    /// Passes the failures that a peer knows to a new node.
    fn inherit(&mut self, host: usize, peer: usize) {
        let (now, id) = (self.cluster.now(), self.ids[peer]);
        let failures = self.evidence[&id].1.export(self.node(peer).expect("it runs"), now);
        self.evidence[&self.ids[host]].1.inherit(&failures, now);
    }

    /// Kills the process of a host, or cuts its power.
    fn end(&mut self, host: usize, is_exit: bool) {
        match is_exit {
            true => self.cluster.crash(self.ids[host]),
            false => self.cluster.vanish(self.ids[host]),
        };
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
                let observation = evidence.observe(now, node, machines.addr(*id), departures);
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

    /// Sets the loss of all packets that a host sends.
    fn lose(&mut self, host: usize, loss: f64) {
        for &other in &self.ids {
            self.cluster.network.set_link(self.ids[host], other, Link { loss, ..Link::default() });
        }
    }

    /// Returns kind and member of the advisory findings of `swim check` on a host.
    fn advisories(&self, host: usize) -> Vec<String> {
        let findings = self.check(host).into_iter().filter(|finding| !finding.is_fault);
        findings.map(|finding| format!("{} {}", finding.kind.as_str(), finding.member)).collect()
    }

    /// Returns kind and member of the troubles that a host shows to people.
    fn shown(&self, host: usize) -> Vec<String> {
        let shown = self.troubles[&host].iter().filter(|trouble| !trouble.is_symptom);
        shown.map(|trouble| format!("{} {}", trouble.kind.as_str(), trouble.member)).collect()
    }

    fn series(&mut self, host: usize) -> Series {
        let (id, machines) = (self.ids[host], self.cluster.machines());
        let (evidence, departures) = self.evidence.get_mut(&id).expect("it runs");
        let node = machines.get(id).expect("it runs");
        let observation = evidence.observe(self.cluster.now(), node, machines.addr(id), departures);
        Series::new(evidence, &observation)
    }

    /// Returns the findings of `swim check` on a host, to which the members respond that it considers alive.
    fn check(&self, host: usize) -> Vec<Finding> {
        let node = self.node(host).expect("it runs");
        let members = members::all(node, &self.evidence[&self.ids[host]].1, self.cluster.now());
        let mut cluster = ClusterView::new(members, UNIX_EPOCH);
        for (other, troubles) in &self.troubles {
            if node.members().any(|member| member.name().as_str() == name(*other)) {
                let shown = troubles.iter().filter(|trouble| !trouble.is_symptom);
                let other_node = self.node(*other).expect("it runs");
                let troubles = View::new(other_node, shown.cloned().collect(), None, None).troubles;
                let view = View { troubles, ..View::default() };
                cluster.views.insert(name(*other), Some(view));
            }
        }
        findings(&cluster)
    }

    /// The law that each failed host is named, and no other: in troubles, in metrics and by `swim check`.
    fn expect_failed(&mut self, ended: &[usize], story: &str) {
        let names: BTreeSet<_> = ended.iter().map(|host| name(*host)).collect();
        let expected: Vec<_> = names.iter().map(|name| format!("failed {name}")).collect();
        for host in self.troubles.keys().copied().collect::<Vec<_>>() {
            assert_eq!(self.shown(host), expected, "{story}: n{host}");
            assert_eq!(self.series(host).troubles, self.troubles[&host], "{story}: n{host}");
            let found = self.check(host).into_iter().map(|finding| finding.member);
            assert_eq!(found.collect::<BTreeSet<_>>(), names, "{story}: n{host}");
        }
    }

    fn expect_no_troubles(&self, story: &str) {
        assert!(self.troubles.values().all(Vec::is_empty), "{story}: {:?} remain", self.troubles);
    }
}

fn seeds() -> std::ops::Range<u64> {
    depth::seeds([1, 40, 200, 2_000])
}

#[depth::large_test]
fn crashes_and_cuts_raise_an_alarm_accuse_no_healthy_host_and_end_with_their_repair() {
    /// Seconds in which the smaller side of a small cluster has probed the other one.
    const FIRST_PROBES: u64 = 20;
    let mut excused = BTreeSet::new();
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
            false => hit.iter().for_each(|host| drop(hosts.cluster.vanish(hosts.ids[*host]))),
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
        hosts.run(FIRST_PROBES, |host, trouble| {
            // Best effort, by docs/members.md: members that it has not probed yet count as reached.
            let is_on_smaller_side = is_cut && has_majority && hit.contains(&host);
            if is_on_smaller_side && trouble.kind == TroubleKind::Failed && !is_hit(&trouble.member) {
                excused.insert(seed);
            } else {
                check(host, trouble);
            }
        });
        hosts.run(DETECTION - FIRST_PROBES, check);
        for (host, troubles) in &hosts.troubles {
            // Handlers of `trouble:failed` rely on a trouble for each dead member.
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
    assert!(excused.len() <= seeds().count() / 50, "the smaller side accuses with the seeds {excused:?}");
}

#[depth::large_test]
fn the_survivor_of_a_smaller_side_does_not_accuse_the_larger_one() {
    let mut hosts = Hosts::new(1, 6);
    hosts.split(&[4, 5]);
    hosts.run(2 * DETECTION, |_, _| {});
    hosts.cluster.vanish(hosts.ids[5]);
    hosts.run(2 * DETECTION, |_, trouble| assert!(["n4", "n5"].contains(&&*trouble.member), "{trouble:?}"));
    assert_eq!(hosts.shown(4), ["cut-off n4"]);
}

#[depth::large_test]
fn a_lossy_host_is_named_by_all_until_its_repair_and_no_other_one() {
    for seed in depth::seeds([1, 4, 20, 200]) {
        let mut hosts = Hosts::new(seed, 6);
        let check = |host, trouble: &Trouble| {
            assert!(
                !trouble.kind.is_advisory() || trouble.member == "n3",
                "seed {seed}: n{host} reports {trouble:?}"
            );
        };
        hosts.lose(3, 0.4);
        hosts.run(240, check);
        for host in 0..6 {
            assert!(hosts.shown(host).contains(&"lossy n3".into()), "seed {seed}: n{host}");
            assert_eq!(hosts.advisories(host), ["lossy n3"], "seed {seed}: n{host}");
        }
        hosts.lose(3, 0.0);
        hosts.run(150, check);
        hosts.expect_no_troubles(&format!("seed {seed}"));
    }
}

#[test]
fn loss_on_all_links_is_one_finding_about_the_network() {
    let mut hosts = Hosts::new(1, 4);
    (0..4).for_each(|host| hosts.lose(host, 0.2));
    hosts.run(180, |_, _| {});
    assert_eq!(hosts.advisories(0), ["lossy-network (network)"]);
    assert_eq!(hosts.shown(0), ["lossy-network (network)"]);

    // The reports clear one after the other.
    (0..4).for_each(|host| hosts.lose(host, 0.0));
    hosts.run(150, |host, trouble| assert_ne!(trouble.kind, TroubleKind::Lossy, "n{host}"));
    hosts.expect_no_troubles("after the repair");
}

#[depth::large_test]
fn a_host_that_rejoins_three_times_is_flapping_and_accuses_no_other_one() {
    for seed in depth::seeds([1, 6, 30, 300]) {
        let mut rng = Rng::new(Seed::from(seed));
        let (count, outage) = (3 + rng.index(8), rng.number(20..=90));
        let story = format!("seed {seed}: n1 of {count} hosts is cut off for {outage} s at a time");
        let mut hosts = Hosts::new(seed, count);
        for turn in 1..=3 {
            let check = |host, trouble: &Trouble| {
                let is_true = turn == 3 && trouble.kind == TroubleKind::Flapping && trouble.member == "n1";
                assert!(!trouble.kind.is_advisory() || is_true, "{story}: n{host} reports {trouble:?}");
            };
            hosts.split(&[1]);
            hosts.run(outage, check);
            hosts.cluster.network.repair();
            hosts.run(60, check);
        }
        assert_eq!(hosts.advisories(1), ["flapping n1"], "{story}");
        assert_eq!(hosts.shown(0), ["flapping n1"], "{story}");
        hosts.run(360, |_, _| {});
        hosts.expect_no_troubles(&story);
    }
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
        departures.remove(hosts.cluster.machines().get(*id).expect("it runs"), "n2", false, Instant::ZERO);
    }
    hosts.run(1, |_, _| {});
    hosts.expect_no_troubles("after force-leave");
}

#[depth::large_test]
fn nodes_behind_one_nat_find_that_they_are_unreachable() {
    for (seed, outside, inside) in [(1, 1, 2), (2, 2, 2), (3, 5, 2), (4, 2, 3), (5, 5, 3), (6, 3, 5)] {
        let mut hosts = Hosts::without_nodes(seed, outside + inside);
        for host in 0..outside {
            hosts.start(host, &name(host), addr(0, host));
        }
        for host in outside..outside + inside {
            hosts.cluster.add_addr(hosts.ids[host], addr(1, host));
            hosts.cluster.network.hide(addr(1, host), &hosts.ids[..outside]);
            hosts.start(host, &name(host), addr(1, host));
        }
        hosts.run(DETECTION, |_, _| {});
        for host in outside..outside + inside {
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

/// The law that no healthy host is accused.
fn only_failures_of(ended: &[usize], story: &str) -> impl Fn(usize, &Trouble) {
    move |host, trouble| {
        let has_ended = ended.iter().any(|other| name(*other) == trouble.member);
        assert!(trouble.kind == TroubleKind::Failed && has_ended, "{story}: n{host} reports {trouble:?}");
    }
}

#[depth::large_test]
fn replaced_hosts_are_failures_and_no_partition() {
    for seed in seeds().step_by(4) {
        let mut rng = Rng::new(Seed::from(seed));
        let (count, rounds, exits) = (3 + rng.index(4), 1 + rng.index(2), [0.0, 0.5, 1.0][rng.index(3)]);
        let story = format!("seed {seed}: {count} hosts are replaced {rounds} times");
        let mut hosts = Hosts::without_nodes(seed, count * (rounds + 1));
        (0..count).for_each(|host| hosts.start(host, &name(host), addr(0, host)));
        hosts.run(20, |_, _| {});
        let mut ended = Vec::new();
        for old in 0..count * rounds {
            let new = old + count;
            hosts.start(new, &name(new), addr(0, new));
            hosts.run(1, only_failures_of(&ended, &story));
            hosts.inherit(new, new - 1);
            hosts.run(2 + rng.index(5) as u64, only_failures_of(&ended, &story));
            hosts.end(old, rng.chance(exits));
            ended.push(old);
            hosts.run(15 + rng.index(20) as u64, only_failures_of(&ended, &story));
        }
        let next = count * rounds;
        hosts.end(next, rng.chance(0.5));
        ended.push(next);
        hosts.run(70, only_failures_of(&ended, &story));
        hosts.expect_failed(&ended, &story);
    }
}

#[test]
fn killed_processes_are_named_with_their_cause_however_many_they_are() {
    let (mut runs, mut excused) = (0, Vec::new());
    for seed in seeds().step_by(2) {
        let mut rng = Rng::new(Seed::from(seed));
        let count = 2 + rng.index(11);
        let mut all: Vec<_> = (0..count).collect();
        rng.shuffle(&mut all);
        let killed = &all[..=rng.index(count - 1)];
        let story = format!("seed {seed}: {killed:?} of {count} processes are killed");
        let mut hosts = Hosts::new(seed, count);
        killed.iter().for_each(|host| hosts.end(*host, true));
        let mut reported = BTreeSet::new();
        hosts.run(DETECTION, |host, trouble| _ = reported.insert((host, trouble.clone())));
        // Best effort, by docs/members.md: with one live neighbour and no hint, a node sees too few exits to check all members.
        let has_missed_exits = |host: usize| {
            let exits = hosts.node(host).map(|node| node.departed().filter(Member::has_exited).count());
            killed.len() > 3 && exits == Some(3)
        };
        for (host, trouble) in &reported {
            if trouble.kind != TroubleKind::CutOff || !has_missed_exits(*host) {
                only_failures_of(killed, &story)(*host, trouble);
            }
        }
        runs += 1;
        let (misled, informed): (Vec<_>, Vec<_>) =
            (0..count).filter(|host| !killed.contains(host)).partition(|host| has_missed_exits(*host));
        if misled.is_empty() {
            hosts.expect_failed(killed, &story);
        } else {
            // `swim check` repeats the trouble of such a node on each host.
            excused.push(seed);
        }
        for host in informed {
            let Series { troubles, missing } = hosts.series(host);
            assert!(missing.is_empty(), "{story}: n{host} misses {missing:?}");
            assert_eq!(troubles.len(), killed.len(), "{story}: n{host} reports {troubles:?}");
            for text in troubles.iter().map(Trouble::text) {
                assert!(text.contains("its process has ended, and its host responds"), "{story}: {text}");
                assert!(!text.contains("network"), "{story}: {text}");
            }
        }
    }
    assert!(excused.len() <= runs / 16, "survivors miss exits with the seeds {excused:?}");
}

#[depth::large_test]
fn a_failure_on_one_side_of_a_split_is_named() {
    for is_exit in [false, true] {
        let mut hosts = Hosts::new(1, 8);
        hosts.split(&[4, 5, 6, 7]);
        hosts.run(DETECTION, |_, _| {});
        hosts.end(7, is_exit);
        hosts.run(DETECTION, |_, _| {});
        assert_eq!(hosts.shown(4), ["failed n7", "cut-off n4"], "exit: {is_exit}");
        let found = hosts.check(4);
        assert_eq!(found.iter().map(|finding| &*finding.member).collect::<Vec<_>>(), ["n4", "n7"]);
        assert!(found[0].text.contains("2 of 7 other members respond"), "{found:?}");
        assert_eq!(found[1].text.contains("its process has ended"), is_exit, "{found:?}");
    }
}

#[test]
fn the_metrics_of_a_cut_off_node_name_the_missing_hosts() {
    let exported = |series: &Series| -> Vec<String> {
        series
            .troubles
            .iter()
            .map(|trouble| format!("{} {}", trouble.kind.as_str(), trouble.member))
            .collect()
    };
    let mut hosts = Hosts::new(1, 4);
    (2..4).for_each(|host| hosts.end(host, false));
    hosts.run(DETECTION, |_, _| {});
    let mut series = hosts.series(0);
    series.missing.sort();
    assert_eq!(series.missing, ["n2", "n3"]);
    assert_eq!(exported(&series), ["cut-off n0"]);

    let mut hosts = Hosts::new(1, 3);
    hosts.split(&[0]);
    hosts.run(DETECTION, |_, _| {});
    let series = hosts.series(0);
    assert_eq!((series.missing.len(), exported(&series)), (2, vec!["cut-off n0".into()]));
}

#[test]
fn a_crash_loop_is_reported_until_the_member_stays() {
    for seed in seeds().step_by(4) {
        let mut rng = Rng::new(Seed::from(seed));
        let (count, up, down) = (2 + rng.index(5), 1 + rng.index(30) as u64, rng.index(11) as u64);
        let story = format!("seed {seed}: n0 of {count} runs for {up} s, and is down for {down} s");
        let mut hosts = Hosts::new(seed, count);
        let check = |host: usize, trouble: &Trouble| {
            assert!(host == 0 || trouble.member == "n0", "{story}: n{host} reports {trouble:?}");
        };
        let is_reported = |hosts: &Hosts, host| hosts.shown(host).contains(&"crash-loop n0".into());
        for crashes in 1..=6 {
            hosts.end(0, true);
            hosts.run(down, check);
            // An alert needs it without a pause.
            assert!(crashes < 5 || (1..count).all(|host| is_reported(&hosts, host)), "{story}");
            hosts.start(0, "n0", addr(0, 0));
            hosts.run(up, check);
            assert!(crashes > 2 || !is_reported(&hosts, 1), "{story}: after {crashes} crashes");
        }
        hosts.run(RECOVERY, check);
        hosts.expect_no_troubles(&story);
    }
}

#[test]
fn slow_links_accuse_no_host() {
    for seed in seeds().step_by(4) {
        let mut rng = Rng::new(Seed::from(seed));
        let (count, delay) = (3 + rng.index(6), Duration::from_millis(20 + rng.index(200) as u64));
        let story = format!("seed {seed}: the link of n0 of {count} has a delay of up to {delay:?}");
        let mut hosts = Hosts::new(seed, count);
        let link = Link { latency: delay / 4..=delay, loss: 0.02 };
        for other in 1..count {
            hosts.cluster.network.set_link(hosts.ids[0], hosts.ids[other], link.clone());
            hosts.cluster.network.set_link(hosts.ids[other], hosts.ids[0], link.clone());
        }
        hosts.cluster.network.set_stream_bandwidth(Some(32_000));
        hosts.run(DETECTION, only_failures_of(&[], &story));
        hosts.end(1, rng.chance(0.5));
        hosts.run(70, only_failures_of(&[1], &story));
        hosts.expect_failed(&[1], &story);
    }
}

#[test]
fn a_node_that_advertises_the_address_of_another_member_is_named() {
    for seed in seeds().step_by(8) {
        let mut hosts = Hosts::without_nodes(seed, 4);
        (0..3).for_each(|host| hosts.start(host, &name(host), addr(0, host)));
        hosts.run(20, |_, _| {});
        hosts.start(3, "n3", addr(0, 1));
        hosts.run(2 * DETECTION, |host, trouble| {
            assert!(host == 3 || trouble.member == "n3", "seed {seed}: n{host} reports {trouble:?}");
        });
        assert_eq!(hosts.shown(1), ["unreachable n3"], "seed {seed}");
        assert!(hosts.troubles[&1][0].cause.contains("reaches itself"), "seed {seed}");
    }
}

#[test]
fn a_tested_cause_comes_before_one_that_is_inferred() {
    let mut hosts = Hosts::new(1, 3);
    let (evidence, _) = hosts.evidence.get_mut(&hosts.ids[0]).expect("it runs");
    evidence.report(TroubleKind::Unreachable, "", Some("the address of `bind` is lost".into()));
    evidence.set_comparison(vec![Trouble::new(TroubleKind::Unreachable, "n0").because("10.0.0.0:7946")]);
    hosts.run(1, |_, trouble| assert_eq!(trouble.cause, "the address of `bind` is lost"));
    assert_eq!(hosts.shown(0), ["unreachable n0"]);
}

#[depth::large_test]
fn a_lost_zone_explains_its_missing_voter_but_not_one_that_has_left() {
    let mut hosts = Hosts::new(1, 9);
    for (host, id) in hosts.ids.clone().into_iter().enumerate() {
        hosts.cluster.with(id, |node, now| {
            node.set(now, swim_core::ZONE, [b"a", b"b", b"c"][host / 3]).expect("room");
        });
    }
    hosts.run(20, |_, _| {});
    hosts.cluster.with(hosts.ids[3], Node::leave);
    hosts.run(5, |_, _| {});
    hosts.split(&[6, 7, 8]);
    hosts.run(60, |_, _| {});
    let (evidence, _) = hosts.evidence.get_mut(&hosts.ids[0]).expect("it runs");
    evidence.of_voters = ["n3", "n6"].map(|voter| Trouble::new(TroubleKind::VoterMissing, voter)).into();
    hosts.run(1, |_, _| {});
    let mut shown = hosts.shown(0);
    shown.sort();
    assert_eq!(shown, ["voter-missing n3", "zone c"]);
}
