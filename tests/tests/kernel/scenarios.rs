//! Faults on real sockets, and the expected behaviour of the cluster.

use std::time::Duration;

use rustix::process::Signal;
use swim_core::Config;

use crate::cluster::{Cluster, Death, Mark};
use crate::link::Faults;
use crate::node::Program;
use crate::results::{DETECTED, FORMED, GOSSIPED, HEALED, RETURNED, Usual};
use crate::rig::HOSTS;

/// Time after a fault in which late suspicions could still end in a death.
const AFTERMATH: Duration = Duration::from_secs(8);

/// A scenario that is run on each adapter.
pub(crate) struct Scenario {
    /// The fault.
    pub(crate) name: &'static str,
    /// Bounds for the medians.
    pub(crate) usual: Usual,
    pub(crate) play: fn(&mut Cluster) -> Times,
}

/// Measured times; `None` if they do not apply.
#[derive(Clone, Copy, Default)]
pub(crate) struct Times {
    /// From the start of all nodes until all knew each other.
    pub(crate) formed: Option<Duration>,
    /// From the change of a register until all had received it.
    pub(crate) gossiped: Option<Duration>,
    /// From the fault until all other nodes had detected the failed members.
    pub(crate) detected: Option<Duration>,
    /// From the end of the fault until all saw each other alive.
    pub(crate) healed: Option<Duration>,
    /// Number of reachable members that were declared dead. Scenarios that do not allow this fail instead.
    pub(crate) wrong: Option<usize>,
}

impl Times {
    /// Names of the times.
    pub(crate) const NAMES: [&str; 4] = ["formed", "gossiped", "detected", "healed"];

    /// The times in the order of the names.
    pub(crate) fn figures(&self) -> [Option<Duration>; 4] {
        [self.formed, self.gossiped, self.detected, self.healed]
    }
}

/// Longest scenarios first, so that the last one to end is short.
pub(crate) const SCENARIOS: &[Scenario] = &[
    scenario("stopped for a tenth of a second to a minute", Usual::CUT, stopped),
    scenario("split for a minute", Usual::SPLIT, split),
    scenario("30 percent loss", Usual::BAD, heavy_loss),
    scenario("interface down and up", Usual::CUT, unplugged),
    scenario("one-way link", Usual::CLEAR, one_way),
    scenario("two groups and a bridge", Usual::CLEAR, bridge),
    scenario("link flapping", Usual::CUT, flapping),
    scenario("no descriptors left", Usual::CUT, without_descriptors),
    scenario("10 percent loss", Usual::POOR, loss),
    scenario("delay of 100 to 300 ms each way", Usual::POOR, latency),
    scenario("duplication and reordering", Usual::POOR, disorder),
    scenario("corruption", Usual::POOR, corruption),
    scenario("two killed", Usual::CLEAR, killed),
    scenario("host with a new address", Usual::CLEAR, readdressed),
    scenario("packets over 1400 bytes and ICMP lost", Usual::CLEAR, short_packets),
    scenario("baseline", Usual::CLEAR, baseline),
];

const fn scenario(name: &'static str, usual: Usual, play: fn(&mut Cluster) -> Times) -> Scenario {
    Scenario { name, usual, play }
}

/// Panics if a member was wrongly declared dead, so the result is always 0.
fn no_false_deaths(cluster: &Cluster, since: Mark, is_right: impl Fn(&Death) -> bool) -> Option<usize> {
    let wrong = false_deaths(cluster, since, is_right);
    assert!(wrong.is_empty(), "declared dead: {wrong:?}\n{}", cluster.diagnostics());
    Some(wrong.len())
}

fn false_deaths(cluster: &Cluster, since: Mark, is_right: impl Fn(&Death) -> bool) -> Vec<Death> {
    cluster.deaths_since(since).filter(|death| !is_right(death)).collect()
}

/// Host of the node that is killed.
const KILLED: usize = HOSTS - 1;
/// Long enough for all nodes to probe each other.
const QUIET: Duration = Duration::from_secs(15);

fn baseline(cluster: &mut Cluster) -> Times {
    without_false_deaths(cluster)
}

fn loss(cluster: &mut Cluster) -> Times {
    cluster.rig.lose(100);
    without_false_deaths(cluster)
}

/// With this loss a node may be wrongly declared dead, but it must return.
fn heavy_loss(cluster: &mut Cluster) -> Times {
    cluster.rig.lose(300);
    run_cluster(cluster)
}

fn latency(cluster: &mut Cluster) -> Times {
    let delay = Duration::from_millis(200);
    cluster.rig.faults(Faults { delay, jitter: delay / 2, ..Faults::default() });
    without_false_deaths(cluster)
}

fn disorder(cluster: &mut Cluster) -> Times {
    let delay = Duration::from_millis(30);
    cluster.rig.faults(Faults { delay, jitter: delay, doubled: 300, ..Faults::default() });
    without_false_deaths(cluster)
}

/// Corrupted packets are detected and counted.
fn corruption(cluster: &mut Cluster) -> Times {
    cluster.rig.faults(Faults { damaged: 100, ..Faults::default() });
    let times = without_false_deaths(cluster);
    let dropped: u64 = (0..HOSTS).map(|host| cluster.count(host).dropped).sum();
    assert!(dropped > 0, "damage goes unnoticed");
    times
}

fn without_false_deaths(cluster: &mut Cluster) -> Times {
    let times = run_cluster(cluster);
    assert_eq!(times.wrong, Some(0), "a running node is declared dead\n{}", cluster.diagnostics());
    times
}

fn run_cluster(cluster: &mut Cluster) -> Times {
    let formed = cluster.form(0..HOSTS, FORMED);
    let mark = cluster.mark();
    cluster.run_for(QUIET);
    cluster.set(1, "word", "spoken");
    let gossiped =
        cluster.wait("all receive the register", GOSSIPED, |cluster| cluster.all_see(1, "word", "spoken"));
    let killed = cluster.mark();
    cluster.kill(KILLED);
    let others: Vec<_> = (0..KILLED).collect();
    let detected = cluster.wait("all miss it", DETECTED, |cluster| cluster.are_gone(&[KILLED], &others));
    let gone = killed..cluster.mark();
    cluster.start(KILLED, &[0, 1]);
    let healed = cluster.wait("all are back", RETURNED, Cluster::all_know_all);
    cluster.run_for(AFTERMATH);
    let wrong =
        false_deaths(cluster, mark, |death| death.subject == KILLED && gone.contains(&death.at)).len();
    Times {
        formed: Some(formed),
        gossiped: Some(gossiped),
        detected: Some(detected),
        healed: Some(healed),
        wrong: Some(wrong),
    }
}

/// Time for some rounds of probes, and for a suspicion to expire.
const LONG: Duration = Duration::from_secs(45);

/// Packets from the first node to the second are lost, but not those in the other direction.
fn one_way(cluster: &mut Cluster) -> Times {
    run_cluster_with(cluster, |cluster| cluster.rig.cut(0, 1))
}

/// Two groups of three and four cannot reach each other, but one node reaches all.
fn bridge(cluster: &mut Cluster) -> Times {
    run_cluster_with(cluster, |cluster| cluster.rig.split(&[0, 1, 2], &[4, 5, 6, 7]))
}

fn run_cluster_with(cluster: &mut Cluster, fault: fn(&mut Cluster)) -> Times {
    let formed = cluster.form(0..HOSTS, FORMED);
    let mark = cluster.mark();
    fault(cluster);
    cluster.run_for(LONG);
    cluster.set(0, "word", "spoken");
    let gossiped =
        cluster.wait("all receive the register", GOSSIPED, |cluster| cluster.all_see(0, "word", "spoken"));
    let wrong = no_false_deaths(cluster, mark, |_| false);
    Times { formed: Some(formed), gossiped: Some(gossiped), wrong, ..Times::default() }
}

/// The others receive the new address before they detect a failure.
fn readdressed(cluster: &mut Cluster) -> Times {
    let mover = HOSTS - 1;
    (0..HOSTS).for_each(|host| cluster.start_as(Program::Member, host, &[0, 1]));
    let formed = cluster.wait("all know all", FORMED, Cluster::all_know_all);
    let mark = cluster.mark();
    cluster.rig.change_address(mover);
    let healed = cluster.wait("all know the new address", HEALED, |cluster| cluster.all_follow(mover));
    cluster.run_for(AFTERMATH);
    let wrong = no_false_deaths(cluster, mark, |_| false);
    Times { formed: Some(formed), healed: Some(healed), wrong, ..Times::default() }
}

/// Simulates tunnels and overlays. The table for a new member takes many packets, which must all be short.
fn short_packets(cluster: &mut Cluster) -> Times {
    let newcomer = HOSTS - 1;
    cluster.rig.lose_longer_than(1_400);
    (0..newcomer).for_each(|host| cluster.start_as(Program::PatientNode, host, &[0, 1]));
    let formed = cluster.wait("all know all", FORMED, Cluster::all_know_all);
    let value = "v".repeat(500);
    for (host, key) in (0..newcomer).flat_map(|host| ["a", "b", "c", "d"].map(|key| (host, key))) {
        cluster.set(host, key, &value);
    }
    cluster.wait("all see all values", GOSSIPED, |cluster| {
        (0..newcomer).all(|host| cluster.all_see(host, "d", &value))
    });
    let mark = cluster.mark();
    cluster.start_as(Program::PatientNode, newcomer, &[0]);
    cluster.wait("an attempt to join", RETURNED, |cluster| cluster.enters(newcomer, mark).is_some());
    assert_eq!(cluster.enters(newcomer, mark), Some(true), "{}", cluster.diagnostics());
    let healed = cluster.wait("the newcomer is in", RETURNED, |cluster| {
        cluster.all_know_all() && (0..newcomer).all(|host| cluster.all_see(host, "d", &value))
    });
    let wrong = no_false_deaths(cluster, mark, |_| false);
    Times { formed: Some(formed), healed: Some(healed), wrong, ..Times::default() }
}

const MINUTE: Duration = Duration::from_secs(60);
const FLAP: Duration = Duration::from_secs(1);
const FLAPS: usize = 20;

/// Two groups of three and five, which continue without each other.
fn split(cluster: &mut Cluster) -> Times {
    let (few, many) = ([0, 1, 2], [3, 4, 5, 6, 7]);
    let formed = cluster.form(0..HOSTS, FORMED);
    let mark = cluster.mark();
    cluster.rig.split(&few, &many);
    let detected = cluster.wait("each side misses the other", DETECTED, |cluster| {
        cluster.are_gone(&few, &many) && cluster.are_gone(&many, &few)
    });
    cluster.run_for(MINUTE.saturating_sub(detected));
    let across = |death: &Death| few.contains(&death.by) != few.contains(&death.subject);
    no_false_deaths(cluster, mark, across);
    cluster.rig.heal();
    let healed = cluster.wait("all are back", HEALED, Cluster::all_know_all);
    // The groups may adopt each other's deaths until the members have refuted them.
    let wrong = Some(false_deaths(cluster, mark, across).len());
    Times { formed: Some(formed), detected: Some(detected), healed: Some(healed), wrong, ..Times::default() }
}

/// A node is declared dead while its interface is down, and returns with the interface and the address.
fn unplugged(cluster: &mut Cluster) -> Times {
    let formed = cluster.form(0..HOSTS, FORMED);
    let mark = cluster.mark();
    cluster.rig.unplug(0);
    let others: Vec<_> = (1..HOSTS).collect();
    let detected = cluster.wait("all miss it", DETECTED, |cluster| cluster.are_gone(&[0], &others));
    cluster.rig.plug_in(0);
    let healed = cluster.wait("all are back", HEALED, Cluster::all_know_all);
    let wrong = no_false_deaths(cluster, mark, |death| death.by == 0 || death.subject == 0);
    Times { formed: Some(formed), detected: Some(detected), healed: Some(healed), wrong, ..Times::default() }
}

/// A node whose kernel refuses to send every other second recovers, and causes no false deaths of others.
fn flapping(cluster: &mut Cluster) -> Times {
    let formed = cluster.form(0..HOSTS, FORMED);
    let mark = cluster.mark();
    for _ in 0..FLAPS {
        cluster.rig.block(0);
        cluster.run_for(FLAP);
        cluster.rig.heal();
        cluster.run_for(FLAP);
    }
    cluster.rig.block(0);
    cluster.set(0, "word", "spoken");
    cluster.run_for(FLAP);
    cluster.rig.heal();
    let healed = cluster.wait("all receive the update and are alive", HEALED, |cluster| {
        cluster.all_see(0, "word", "spoken") && cluster.all_know_all()
    });
    let wrong = no_false_deaths(cluster, mark, |death| death.by == 0 || death.subject == 0);
    Times { formed: Some(formed), healed: Some(healed), wrong, ..Times::default() }
}

/// Stopped nodes and the duration. The first two must not be declared dead, the others must.
const PAUSES: [(usize, Duration); 4] = [
    (1, Duration::from_millis(100)),
    (2, Duration::from_secs(1)),
    (3, Duration::from_secs(10)),
    (4, Duration::from_secs(60)),
];
/// Time without descriptors.
const SHORTAGE: Duration = Duration::from_secs(20);

fn killed(cluster: &mut Cluster) -> Times {
    let victims = [1, 5];
    let others = [0, 2, 3, 4, 6, 7];
    let formed = cluster.form(0..HOSTS, FORMED);
    let killed = cluster.mark();
    victims.iter().for_each(|&host| cluster.kill(host));
    let detected = cluster.wait("all miss them", DETECTED, |cluster| cluster.are_gone(&victims, &others));
    let gone = killed..cluster.mark();
    victims.iter().for_each(|&host| cluster.start(host, &[0]));
    let healed = cluster.wait("all are back", RETURNED, Cluster::all_know_all);
    cluster.run_for(AFTERMATH);
    let wrong = no_false_deaths(cluster, killed, |death| {
        victims.contains(&death.subject) && gone.contains(&death.at)
    });
    Times { formed: Some(formed), detected: Some(detected), healed: Some(healed), wrong, ..Times::default() }
}

/// SIGSTOP and SIGCONT. A stopped node must not suspect others afterwards.
fn stopped(cluster: &mut Cluster) -> Times {
    let formed = cluster.form(0..HOSTS, FORMED);
    let [shortest, short, long, minute] = PAUSES;
    for (host, pause) in [shortest, short] {
        let mark = cluster.mark();
        cluster.node(host).signal(Signal::STOP);
        cluster.run_for(pause);
        wake(cluster, host);
        cluster.run_for(AFTERMATH);
        no_false_deaths(cluster, mark, |_| false);
    }
    let mut times = Times { formed: Some(formed), ..Times::default() };
    for (host, pause) in [long, minute] {
        let mark = cluster.mark();
        let others: Vec<_> = (0..HOSTS).filter(|&other| other != host).collect();
        cluster.node(host).signal(Signal::STOP);
        let detected = cluster.wait("all miss it", DETECTED, |cluster| cluster.are_gone(&[host], &others));
        cluster.run_for(pause.saturating_sub(detected));
        let healed = wake(cluster, host);
        let wrong = no_false_deaths(cluster, mark, |death| death.subject == host);
        times = Times { detected: Some(detected), healed: Some(healed), wrong, ..times };
    }
    times
}

/// Continues a stopped node, and returns the time until all see each other alive.
fn wake(cluster: &mut Cluster, host: usize) -> Duration {
    cluster.node(host).signal(Signal::CONT);
    cluster.wait("all are back", HEALED, Cluster::all_know_all)
}

/// A node without free descriptors stays a member and does not spin. A new node that only knows this one joins as soon
/// as descriptors are available.
fn without_descriptors(cluster: &mut Cluster) -> Times {
    let (short, newcomer) = (0, HOSTS - 1);
    let formed = cluster.form(0..newcomer, FORMED);
    let mark = cluster.mark();
    // The streams of the joins may still be open, and each frees a descriptor when it ends.
    cluster.run_for(Config::lan().stream_timeout);
    cluster.node(short).take_descriptors();
    let before = cluster.node(short).processor_time();
    cluster.start(newcomer, &[short]);
    cluster.run_for(SHORTAGE);
    let used = cluster.node(short).processor_time() - before;
    assert!(used < SHORTAGE / 10, "{used:?} of processor time in {SHORTAGE:?}");
    cluster.node(short).give_descriptors();
    let healed = cluster.wait("the newcomer is in", HEALED, Cluster::all_know_all);
    let wrong = no_false_deaths(cluster, mark, |_| false);
    assert!(cluster.count(short).accept_errors > 0, "descriptors never ran out");
    Times { formed: Some(formed), healed: Some(healed), wrong, ..Times::default() }
}
