//! Claims of the papers about a whole group, one test for each, in the papers' order. Claims about one member are tested
//! in `swim-core/tests/behaviour/paper.rs`.
//!
//! SWIM: Das, Gupta, Motivala, "SWIM: Scalable Weakly-consistent Infection-style Process Group Membership Protocol",
//! DSN 2002. Lifeguard: Dadgar, Phillips, Currey, "Lifeguard: Local Health Awareness for More Accurate Failure
//! Detection", DSN-W 2018.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use sim::fault::{Firewall, Paths};
use sim::{Broken, Cluster, Happened, Link, NodeId, Nodes, Rng, Seed, Step};
use swim_codec::Message;
use swim_core::{Addr, ClusterId, Config, Event, Fact, Instant, Keyring, Name, Node, State, Transmit};

const SECOND: Duration = Duration::from_secs(1);

fn name(number: usize) -> Name {
    Name::new(&format!("n{number}")).expect("a valid name")
}

/// Starts nodes that know each other, and waits until their gossip has ended.
fn group(seed: u64, nodes: usize, config: &Config) -> Nodes {
    println!("seed {seed}");
    let mut cluster = Nodes::new(seed).config(config.clone()).start(u32::try_from(nodes).expect("few nodes"));
    cluster.run_for(SECOND * 30);
    cluster.agreement().expect("all know each other");
    cluster
}

fn lossy(loss: f64) -> Link {
    Link { loss, ..Link::default() }
}

fn seconds(time: Duration) -> f64 {
    time.as_secs_f64()
}

/// Times of all pings, by sender and receiver.
type Pings = Rc<RefCell<BTreeMap<(NodeId, Addr), Vec<Instant>>>>;

fn watch_pings(cluster: &mut Cluster<Node>) -> Pings {
    let pings = Pings::default();
    let seen = Rc::clone(&pings);
    cluster.watch(move |step: &Step<'_, Node>| {
        for sent in step.sent {
            let Transmit::Datagram { to } = &sent.transmit else { continue };
            let mut bytes = sent.bytes.clone();
            let frame = Keyring::plain().open(ClusterId::from_name("n"), &mut bytes).expect("a frame");
            if matches!(frame.messages().next(), Some(Ok(Message::Ping(_)))) {
                seen.borrow_mut().entry((step.node, to.clone())).or_default().push(step.now);
            }
        }
        Ok::<(), Broken>(())
    });
    pings
}

/// SWIM §3: "every non-faulty member eventually detects every failure" (strong completeness).
#[test]
fn every_crash_is_detected_by_every_live_member() {
    let mut cluster = group(1, 16, &Config::lan());
    let crashed = [3, 7, 11];
    for number in crashed {
        cluster.crash(NodeId(number));
    }
    let is_dead = |node: &Node, number: u32| {
        node.member(&format!("n{number}")).map(|it| it.state()) == Some(State::Dead)
    };
    let all_know = |cluster: &Cluster<Node>| {
        let mut survivors = cluster.machines().iter();
        survivors.all(|(_, it)| crashed.iter().all(|&number| is_dead(it, number)))
    };
    // Two rounds of probes, and the longest time of a suspicion.
    let bound = SECOND * (2 * 16 + 4 * 6 * 2);
    let deadline = cluster.now() + bound;
    assert!(cluster.run_until(deadline, all_know).is_some());
}

/// SWIM §3.1: the expected time to the first detection is e/(e − 1) protocol periods, whatever the size: the chance
/// that no node chooses a given member in one period is (1 − 1/(n − 1))^(n − 1), which is about 1/e.
///
/// Here the predecessor probes in every other period. So a second period is needed only if it is not its turn, and the
/// random probes of half of the nodes miss: 1/2 · e^(−1/2). A third one never is.
#[depth::large_test]
fn a_crashed_member_is_first_probed_sooner_than_after_e_over_e_minus_one_periods() {
    for nodes in [8, 32] {
        let mut cluster = group(2, nodes, &Config::lan());
        let pings = watch_pings(&mut cluster);
        let begun = cluster.now();
        cluster.run_for(SECOND * 600);
        let victims: Vec<_> = cluster.machines().nodes().collect();
        let mut rng = Rng::new(Seed::from(2));
        let mut periods = 0.0;
        let samples = 4_000;
        for _ in 0..samples {
            let crash = begun + rng.duration(&(Duration::ZERO..=SECOND * 550));
            let victim = cluster.machines().addr(victims[rng.index(nodes)]);
            let pings = pings.borrow();
            let to_victim = pings.iter().filter(|((_, to), _)| to == victim).flat_map(|(_, times)| times);
            let first = to_victim.filter(|&&at| at >= crash).min().expect("all are probed");
            assert!(first.since(crash) <= SECOND * 2, "{victim} waits for {:?}", first.since(crash));
            periods += seconds(first.since(crash)).ceil();
        }
        let (mean, e) = (periods / f64::from(samples), std::f64::consts::E);
        // Probing in turn hits a little more evenly than at random, the more so in a small group.
        let theory = 1.0 + 0.5 / e.sqrt();
        assert!(
            (theory * 0.9..theory * 1.1).contains(&mean),
            "{nodes} nodes: {mean} periods, {theory} expected"
        );
    }
}

/// SWIM §3.1 and §5: the load per member is constant, whatever the size of the group: one ping and one ack per period.
#[depth::large_test]
fn the_load_per_member_does_not_depend_on_the_size_of_the_group() {
    for nodes in [4, 32, 128] {
        let mut cluster = group(3, nodes, &Config::lan());
        let before = cluster.network.traffic().sent;
        cluster.run_for(SECOND * 60);
        let load = (cluster.network.traffic().sent - before) as f64 / 60.0 / nodes as f64;
        assert!((1.95..=2.05).contains(&load), "{nodes} nodes: {load} datagrams per node and second");
    }
}

/// SWIM §3.1: a probe fails if the direct way and the ways over all k helpers do. Losing each packet with probability p,
/// that is (1 − (1 − p)²) · (1 − (1 − p)⁴)^k. A late member is pinged twice more, and its helpers are asked once more, so the
/// first factor counts three times and the second twice. Being far better would be as suspicious as being worse.
#[depth::large_test]
fn the_rate_of_failed_probes_follows_from_the_packet_loss() {
    for (loss, time) in [(0.2, 20_000), (0.3, 2_000)] {
        let mut config = Config::lan();
        // No node has a low local health or dies, so all nodes probe each other all the time.
        (config.health_max, config.suspicion_multiplier) = (0, 100);
        let mut cluster = group(4, 8, &config);
        cluster.keep_events(false);
        cluster.network.add_rule(Firewall::datagrams_only(Paths::all()));
        cluster.network.set_links(lossy(loss));
        let count = |cluster: &Cluster<Node>| {
            let stats = cluster.machines().iter().map(|(_, it)| it.stats());
            stats.fold((0, 0), |(probes, failed), it| (probes + it.probes, failed + it.probes_failed))
        };
        let before = count(&cluster);
        cluster.run_for(SECOND * time);
        let after = count(&cluster);
        let rate = (after.1 - before.1) as f64 / (after.0 - before.0) as f64;
        let theory = (1.0 - (1.0 - loss).powi(2)).powi(3) * (1.0 - (1.0 - loss).powi(4)).powi(6);
        assert!((theory * 0.8..theory * 1.2).contains(&rate), "loss {loss}: {rate:e}, {theory:e} expected");
    }
}

/// SWIM §3.2: members that join, leave voluntarily or fail become known to all others. One difference: members that
/// left and members that failed have different states.
#[test]
fn every_member_learns_of_a_join_a_leave_and_a_crash() {
    let mut cluster = group(8, 16, &Config::lan());
    cluster.add();
    cluster.with(NodeId(3), Node::leave);
    cluster.crash(NodeId(7));
    let wanted = [("n16", State::Alive), ("n3", State::Left), ("n7", State::Dead)];
    let all_know = |cluster: &Cluster<Node>| {
        let others = cluster.machines().iter().filter(|(node, _)| ![NodeId(3), NodeId(16)].contains(node));
        let knows = |node: &Node, (about, state)| node.member(about).map(|it| it.state()) == Some(state);
        others.map(|(_, it)| it).all(|node| wanted.iter().all(|&fact| knows(node, fact)))
    };
    let deadline = cluster.now() + SECOND * 60;
    assert!(cluster.run_until(deadline, all_know).is_some());
}

/// SWIM §4.1: infection-style dissemination reaches all of n members in O(log n) rounds.
#[depth::large_test]
fn gossip_reaches_all_members_in_a_logarithmic_number_of_rounds() {
    for nodes in [8, 32, 128] {
        let mut cluster = group(5, nodes, &Config::lan());
        let begun = cluster.now();
        cluster.with(NodeId(1), |node, now| node.set(now, "key", b"value"));
        let heard = |cluster: &Cluster<Node>| {
            let mut all = cluster.machines().iter();
            all.all(|(_, it)| it.member("n1").is_some_and(|owner| owner.register("key").is_some()))
        };
        let all = cluster.run_until(begun + SECOND * 60, heard).expect("all hear it");
        let rounds = seconds(all.since(begun)) / seconds(Config::lan().gossip_interval);
        assert!(rounds <= (nodes as f64).log2() + 3.0, "{nodes} nodes: {rounds} rounds");
    }
}

/// SWIM §4.2: with suspicion a process that is slow for a while, but refutes in time, is not declared failed.
#[depth::large_test]
fn a_member_that_is_unreachable_for_a_moment_is_suspected_but_not_declared_dead() {
    let about = |event: &Event, wanted: fn(&Fact) -> Option<&Name>| {
        wanted(&event.fact).is_some_and(|about| *about == name(5))
    };
    // One in ten times no node happens to probe it meanwhile.
    let suspicions = (0..10).filter(|&seed| {
        let mut cluster = group(seed, 16, &Config::lan());
        cluster.network.isolate(NodeId(5));
        cluster.run_for(Duration::from_millis(3_500));
        cluster.network.repair();
        cluster.run_for(SECOND * 60);
        assert!(!cluster.events().iter().any(|seen| about(&seen.event, failed)), "seed {seed}");
        cluster.events().iter().any(|seen| about(&seen.event, suspected))
    });
    assert!(suspicions.count() >= 7);
}

/// SWIM §4.3: with round-robin probing every failure is detected by every member within 2n − 1 periods at most, and
/// each member is still probed once per n − 1 periods on average. Here both times double, because every other probe
/// goes to the successor.
#[depth::large_test]
fn every_member_probes_every_other_one_within_two_rounds() {
    let nodes = 16;
    let mut cluster = group(7, nodes, &Config::lan());
    let pings = watch_pings(&mut cluster);
    cluster.run_for(SECOND * 900);
    let pings = pings.borrow();
    assert_eq!(pings.len(), nodes * (nodes - 1));
    let mut successors = 0;
    for ((from, to), times) in pings.iter() {
        let gaps = times.windows(2).map(|pair| seconds(pair[1].since(pair[0])));
        let (longest, mean) =
            (gaps.clone().fold(0.0, f64::max), gaps.sum::<f64>() / (times.len() - 1) as f64);
        assert!(longest <= (2 * (2 * nodes - 1)) as f64, "{from} left {to} alone for {longest} periods");
        if longest <= 2.0 {
            successors += 1;
        } else {
            // The turn of the successor in a random round replaces one of its own.
            let round = 2 * (nodes - 1) - 1;
            assert!((mean - round as f64).abs() < 2.0, "{from} probes {to} each {mean} periods");
        }
    }
    assert_eq!(successors, nodes);
}

/// The name in such a fact.
fn suspected(fact: &Fact) -> Option<&Name> {
    if let Fact::Suspected { member, .. } = fact { Some(&member.name) } else { None }
}

fn failed(fact: &Fact) -> Option<&Name> {
    if let Fact::Failed { member, .. } = fact { Some(&member.name) } else { None }
}

/// SWIM §5: the time until the first member detects a failure is about the same in groups of all sizes.
#[depth::large_test]
fn the_time_to_the_first_detection_does_not_depend_on_the_size_of_the_group() {
    for (nodes, victims, seeds) in [(8, 1, 0..40), (32, 4, 0..10), (96, 12, 0..5)] {
        let mut times = vec![];
        for seed in seeds {
            let mut cluster = group(seed, nodes, &Config::lan());
            let crash = cluster.now();
            (1..=victims).for_each(|victim| drop(cluster.crash(NodeId(victim))));
            cluster.run_for(SECOND * 15);
            for victim in (1..=victims).map(|victim| name(victim as usize)) {
                let is_it = |seen: &&Happened<Event>| {
                    seen.at >= crash && suspected(&seen.event.fact) == Some(&victim)
                };
                let first = cluster.events().iter().find(is_it).expect("a node finds it");
                times.push(seconds(first.at.since(crash)));
            }
        }
        let mean = times.iter().sum::<f64>() / times.len() as f64;
        assert!((1.0..2.4).contains(&mean), "{nodes} nodes: {mean} s");
    }
}

/// SWIM §5: the longer the time-out of suspicions, the fewer members are falsely declared failed: here all that one does
/// not hear of and is not heard by for a while.
#[depth::large_test]
fn a_longer_suspicion_time_causes_fewer_false_deaths() {
    let deaths = [1, 2, 4].map(|multiplier| {
        let mut config = Config::lan();
        (config.suspicion_multiplier, config.suspicion_max_multiplier, config.health_max) =
            (multiplier, 1, 0);
        let deaths = (0..10).map(|seed| {
            let mut cluster = group(seed, 16, &config);
            cluster.network.isolate(NodeId(5));
            cluster.run_for(Duration::from_millis(4_500));
            cluster.network.repair();
            cluster.run_for(SECOND * 10);
            cluster.events().iter().filter(|seen| failed(&seen.event.fact).is_some()).count()
        });
        deaths.sum::<usize>()
    });
    println!("{deaths:?} deaths");
    assert!(deaths[0] > deaths[1] && deaths[1] > deaths[2], "{deaths:?}");
}

/// Result of Lifeguard's experiment: packets from and to some members are repeatedly held back for a while, and then
/// delivered at once.
struct Slow {
    /// Number of healthy members that were declared dead, at any observer.
    deaths: usize,
    /// Time from a real crash until the first node declares the member dead.
    found: Duration,
}

fn with_slow_members(seed: u64, config: &Config) -> Slow {
    let (nodes, slow, turn) = (32, 8, SECOND * 16);
    let mut cluster = group(seed, nodes, config);
    let all: Vec<_> = cluster.machines().nodes().collect();
    for _ in 0..4 {
        hold(&mut cluster, &all[..slow], &all, turn);
        cluster.run_for(turn);
    }
    let is_healthy = |name: &Name| (slow..nodes).any(|number| *name == self::name(number));
    let deaths =
        cluster.events().iter().filter_map(|seen| failed(&seen.event.fact)).filter(|it| is_healthy(it));
    let deaths = deaths.count();
    let (crash, victim) = (cluster.now(), name(nodes - 1));
    cluster.crash(all[nodes - 1]);
    hold(&mut cluster, &all[..slow], &all, turn);
    cluster.run_for(SECOND * 200);
    let first = cluster.events().iter().find(|it| it.at >= crash && failed(&it.event.fact) == Some(&victim));
    Slow { deaths, found: first.expect("it is found").at.since(crash) }
}

/// Holds back the packets from and to slow members. Streams stall, as in a partition.
fn hold(cluster: &mut Cluster<Node>, slow: &[NodeId], all: &[NodeId], time: Duration) {
    cluster.network.hold(slow, all);
    cluster.network.hold(all, slow);
    slow.iter().for_each(|&node| cluster.network.isolate(node));
    cluster.run_for(time);
    cluster.network.repair();
    cluster.release();
}

/// Lifeguard §V: at least fifty times fewer healthy members are declared failed because others are slow, and true
/// failures are found all the same.
#[depth::large_test]
fn slow_members_cause_fifty_times_fewer_false_deaths_with_lifeguard() {
    let mut off = Config::lan();
    (off.health_max, off.suspicion_max_multiplier) = (0, 1);
    let (with, without) = (with_slow_members(1, &Config::lan()), with_slow_members(1, &off));
    println!(
        "{} deaths after {:?}, {} after {:?} without",
        with.deaths, with.found, without.deaths, without.found
    );
    assert!(without.deaths >= 50, "{} deaths without", without.deaths);
    assert!(with.deaths * 50 <= without.deaths, "{} deaths against {}", with.deaths, without.deaths);
    let patience = Config::lan().suspicion_time(32, u8::MAX) + SECOND * 10;
    assert!(with.found <= patience && without.found <= patience, "{:?} and {:?}", with.found, without.found);
}
