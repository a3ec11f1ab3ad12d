//! Attackers with and without the cluster key.

use std::cell::Cell;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use sim::internal::attack::{
    Attacker, Caller, Impostor, Liar, Lie, OnPath, Outsider, SlowConsumer, Trick, launch,
};
use sim::scenario::Outcome;
use sim::{Arrival, Call, Checker, Cluster, NodeId, Nodes, Seed, Sent, Step, TraceHash};
use swim_core::{
    ClusterId, Config, DropReason, Epoch, Key, Keyring, Local, Name, Node, State, StreamId, Suite, Transmit,
};

use crate::scenarios::run;
use crate::times;

const NODES: u32 = 5;
/// Seeds for each attack, one for each suite; `sim sweep --class i` tries many more.
const SEEDS: u64 = 3;
const SECOND: Duration = Duration::from_secs(1);

fn ours() -> ClusterId {
    ClusterId::from_name("n")
}

/// Returns the keyring of the nodes.
fn keys(seed: u64) -> Keyring {
    keys_of(seed, 7)
}

fn keys_of(seed: u64, number: u8) -> Keyring {
    Keyring::sealed(Key::new(suite(seed), [number; 32]))
}

/// Returns a different suite for consecutive seeds.
fn suite(seed: u64) -> Suite {
    Suite::ALL[usize::try_from(seed).unwrap() % Suite::ALL.len()]
}

/// Identity of a member that an attacker plays.
fn attacker() -> Local {
    let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, 1099)).into();
    Local { cluster: ours(), name: Name::new("n99").unwrap(), addr, epoch: Epoch::new(1_000).unwrap() }
}

/// Starts nodes that share a key and know each other.
fn joined(seed: u64) -> Nodes {
    println!("seed {seed}");
    let mut cluster = Nodes::new(seed).config(Config::local()).sealed(suite(seed)).start(NODES);
    for node in cluster.machines().nodes() {
        cluster.with(node, |node, now| node.set(now, "role", b"db")).unwrap().unwrap();
    }
    cluster.until_agreed(10 * SECOND).unwrap();
    cluster
}

/// Whether every node knows every node as alive, with its address and registers.
fn agrees(cluster: &Cluster<Node>) -> bool {
    let sees = |node: &Node, other: NodeId| {
        node.member(&other.to_string()).is_some_and(|member| {
            member.state() == State::Alive
                && member.addr() == *cluster.machines().addr(other)
                && member.registers().eq([("role", &b"db"[..])])
        })
    };
    cluster.machines().iter().all(|(_, node)| cluster.machines().nodes().all(|other| sees(node, other)))
}

fn attack(cluster: &mut Cluster<Node>, attacker: impl Attacker + 'static, time: Duration) {
    let end = cluster.now() + time;
    launch(cluster, attacker, Duration::from_millis(5), end);
    cluster.run_for(time);
}

pub(crate) fn versions(cluster: &Cluster<Node>) -> Vec<u64> {
    cluster.machines().iter().map(|(_, node)| node.version()).collect()
}

fn sum(cluster: &Cluster<Node>, count: impl Fn(&Node) -> u64) -> u64 {
    cluster.machines().iter().map(|(_, node)| count(node)).sum()
}

fn dropped(cluster: &Cluster<Node>) -> u64 {
    cluster.machines().iter().flat_map(|(_, node)| node.stats().drops()).map(|(_, count)| count).sum()
}

#[track_caller]
fn recovers(cluster: &mut Cluster<Node>, time: Duration) {
    let deadline = cluster.now() + time;
    assert!(cluster.run_until(deadline, agrees).is_some(), "no agreement {time:?} after the attack");
}

/// Checks that the nodes drop all datagrams of an attacker and send nothing. No simulated time passes, so that any datagram
/// would be a response.
fn is_ignored(cluster: &mut Cluster<Node>, mut attacker: impl Attacker) {
    let acts = times(2_000);
    let state = |cluster: &Cluster<Node>| (versions(cluster), cluster.network.traffic().sent);
    let (before, dropped_before) = (state(cluster), dropped(cluster));
    for act in 1..=acts {
        attacker.act(cluster);
        if act % 1_000 == 0 || act == acts {
            cluster.run_for(Duration::ZERO);
        }
    }
    assert_eq!(state(cluster), before);
    assert_eq!(dropped(cluster) - dropped_before, acts);
}

#[test]
fn datagrams_without_the_key_change_nothing_and_get_no_response() {
    for seed in depth::cases(0..SEEDS) {
        is_ignored(&mut joined(seed), Outsider::new(Seed::from(seed), ours()));
    }
}

#[test]
fn datagrams_under_an_old_key_change_nothing_and_get_no_response() {
    for seed in depth::cases(0..SEEDS) {
        is_ignored(&mut joined(seed), Impostor::new(Seed::from(seed), ours(), keys_of(seed, 8)));
    }
}

#[test]
fn datagrams_of_another_cluster_with_the_same_key_change_nothing_and_get_no_response() {
    let theirs = ClusterId::from_name("theirs");
    for seed in depth::cases(0..SEEDS) {
        is_ignored(&mut joined(seed), Impostor::new(Seed::from(seed), theirs, keys(seed)));
    }
}

#[test]
fn a_cluster_recovers_from_an_attacker_on_the_path() {
    for seed in depth::cases(0..SEEDS) {
        let mut cluster = joined(seed);
        let end = cluster.now() + 20 * SECOND;
        let on_path = OnPath::tap(Seed::from(seed), &mut cluster.network, 0.1, end);
        let before = cluster.network.traffic();
        let dropped_before = dropped(&cluster);
        attack(&mut cluster, on_path, 20 * SECOND);
        let after = cluster.network.traffic();
        assert!(after.ruled_out > before.ruled_out && after.corrupted > before.corrupted);
        assert!(dropped(&cluster) > dropped_before);
        recovers(&mut cluster, 10 * SECOND);
    }
}

#[depth::large_test]
fn claims_from_an_address_that_does_not_respond_change_nothing() {
    for seed in 0..SEEDS {
        let mut cluster = joined(seed);
        attack(&mut cluster, Impostor::new(Seed::from(seed), ours(), keys(seed)), 20 * SECOND);
        for (_, node) in cluster.machines().iter() {
            assert!(node.stats().dropped(DropReason::Unproven) > 0);
            assert_eq!(node.stats().refutations, 0);
        }
        assert!(agrees(&cluster));
    }
}

/// Returns a cluster after ten seconds of this attack with the cluster key, and one after the same time without it.
fn attacked_with(seed: u64, lie: Lie) -> (Nodes, Nodes) {
    println!("{lie:?}");
    let (mut lied, mut spared) = (joined(seed), joined(seed));
    attack(&mut lied, Liar::new(Seed::from(seed), attacker(), keys(seed), &[lie]), 10 * SECOND);
    spared.run_for(10 * SECOND);
    (lied, spared)
}

/// Whether the nodes received the false messages and reacted.
fn took_effect(lie: Lie, lied: &Cluster<Node>, spared: &Cluster<Node>) -> bool {
    let rises = |count: &dyn Fn(&Node) -> u64| sum(lied, count) > sum(spared, count);
    let drops = |reason: DropReason| rises(&|node| node.stats().dropped(reason));
    match lie {
        Lie::Suspicion | Lie::Death => rises(&|node| node.stats().refutations),
        Lie::Farewell => drops(DropReason::FalseLeave),
        Lie::AbsurdIncarnation => drops(DropReason::ImplausibleIncarnation),
        Lie::LastLife => drops(DropReason::ImplausibleEpoch),
        Lie::NextLife => rises(&|node| node.stats().refutations),
        Lie::Register | Lie::ManyRegisters => drops(DropReason::ForeignRegister),
        Lie::UnbornRegister => drops(DropReason::UnknownEpoch),
        Lie::AbsurdStamp => drops(DropReason::ImplausibleStamp),
        Lie::FarStamp => drops(DropReason::ForeignRegister),
        Lie::OwnFarStamp => rises(&|node| node.stats().registers_adopted),
        Lie::InItsNameAbsurdIncarnation => rises(&|node| node.stats().refutations),
        Lie::InItsNameLateLife => drops(DropReason::ImplausibleEpoch),
        Lie::AbsurdCoordinate => drops(DropReason::ImplausibleCoordinate),
        Lie::Theft | Lie::LaterLife => drops(DropReason::NameTaken),
        Lie::Version => drops(DropReason::UnknownVersion),
        Lie::Digest | Lie::Want => rises(&|node| node.stats().records_sent),
        Lie::OutOfPlace => drops(DropReason::OutOfPlace),
        Lie::PingReq | Lie::ManyPingReqs => rises(&|node| node.stats().datagrams_sent),
    }
}

#[depth::large_test]
fn a_cluster_recovers_from_any_false_update_within_ten_seconds() {
    for seed in 0..SEEDS {
        for lie in Lie::ALL {
            let (mut lied, spared) = attacked_with(seed, lie);
            assert!(took_effect(lie, &lied, &spared), "no node reacted to {lie:?}");
            recovers(&mut lied, 10 * SECOND);
        }
    }
}

#[depth::large_test]
fn streams_without_the_key_change_nothing() {
    let theirs = ClusterId::from_name("theirs");
    for seed in 0..SEEDS {
        let outsiders = [(ours(), keys_of(seed, 8)), (ours(), Keyring::plain()), (theirs, keys(seed))];
        for (cluster_of, keys) in outsiders {
            let mut cluster = joined(seed);
            let (before, dropped_before) = (versions(&cluster), dropped(&cluster));
            let identity = Local { cluster: cluster_of, ..attacker() };
            let caller = Caller::new(Seed::from(seed), identity, keys, &Lie::ALL, &Trick::ALL);
            attack(&mut cluster, caller, 2 * SECOND);
            assert_eq!(versions(&cluster), before);
            assert!(dropped(&cluster) > dropped_before);
            assert!(agrees(&cluster));
        }
    }
}

/// Counts accepted streams that failed or were aborted.
struct FailedStreams(Rc<Cell<u64>>);

impl Checker<Node> for FailedStreams {
    fn check(&mut self, step: &Step<'_, Node>) -> Result<(), sim::Broken> {
        let given_up =
            |sent: &&Sent| matches!(sent.transmit, Transmit::Abort { stream: StreamId::Accepted(_) });
        let failed =
            matches!(step.call, Call::Stream { stream: StreamId::Accepted(_), arrival: Arrival::Failed });
        let broken = step.sent.iter().filter(given_up).count() + usize::from(failed);
        self.0.set(self.0.get() + broken as u64);
        Ok(())
    }
}

/// Whether the nodes noticed the misuse of their streams.
fn noticed(trick: Trick, tricked: &Cluster<Node>, failed_streams: u64) -> bool {
    let drops = |reason: DropReason| sum(tricked, |node| node.stats().dropped(reason)) > 0;
    match trick {
        Trick::None => sum(tricked, |node| node.stats().refutations) > 0,
        Trick::Silence | Trick::Unfinished => drops(DropReason::SlowStream),
        Trick::WrongEcho => drops(DropReason::BadEcho),
        Trick::OutOfPlace => drops(DropReason::OutOfPlace),
        Trick::Again | Trick::OtherName => drops(DropReason::Replayed),
        Trick::Mirror => drops(DropReason::OwnFrame),
        Trick::OtherNonce => drops(DropReason::UnexpectedAnswer),
        Trick::Noise | Trick::Gigabytes => drops(DropReason::FrameTooLong),
        Trick::Half | Trick::BreakOff => failed_streams > 0,
    }
}

#[depth::large_test]
fn a_cluster_recovers_from_any_misuse_of_streams_within_ten_seconds() {
    for seed in 0..SEEDS {
        for trick in Trick::ALL {
            println!("{trick:?}");
            let failed = Rc::new(Cell::new(0));
            let mut tricked = joined(seed);
            tricked.watch(FailedStreams(failed.clone()));
            let caller = Caller::new(Seed::from(seed), attacker(), keys(seed), &Lie::ALL, &[trick]);
            let end = tricked.now() + 10 * SECOND;
            launch(&mut tricked, caller, Duration::from_millis(50), end);
            tricked.run_for(10 * SECOND);
            assert!(noticed(trick, &tricked, failed.get()), "no node noticed {trick:?}");
            recovers(&mut tricked, 10 * SECOND);
        }
    }
}

/// Compares all member tables ten times a second during an attack. Returns how many of a thousand entries were alive, and
/// how many were alive or suspect.
fn availability(cluster: &mut Cluster<Node>, seed: u64, lie: Lie, pause: Duration) -> (usize, usize) {
    let end = cluster.now() + 60 * SECOND;
    let liar = Liar::new(Seed::from(seed), attacker(), keys(seed), &[lie]);
    launch(cluster, liar, pause, end);
    let mut states = vec![];
    while cluster.now() < end {
        cluster.run_for(SECOND / 10);
        for (_, node) in cluster.machines().iter() {
            let state =
                |number| node.member(&format!("n{number}")).map_or(State::Dead, |member| member.state());
            states.extend((0..NODES).map(state));
        }
    }
    let per_mille = |worst| states.iter().filter(|&&state| state <= worst).count() * 1_000 / states.len();
    (per_mille(State::Alive), per_mille(State::Suspect))
}

/// The attacker always knows the latest incarnation of the member.
#[depth::large_test]
fn a_member_under_constant_false_suspicion_stays_alive() {
    for seed in 0..SEEDS {
        for lie in [Lie::Suspicion, Lie::Death, Lie::Farewell] {
            for millis in [1_000, 5] {
                let mut cluster = joined(seed);
                let (alive, member) = availability(&mut cluster, seed, lie, Duration::from_millis(millis));
                println!("{lie:?} every {millis} ms: alive {alive}, a member {member} of 1000");
                assert!(alive >= if lie == Lie::Farewell { 1_000 } else { 990 });
                assert_eq!(member, 1_000);
                recovers(&mut cluster, 10 * SECOND);
            }
        }
    }
}

/// It publishes its registers again in each epoch.
#[depth::large_test]
fn a_member_with_an_implausible_incarnation_starts_new_epochs_and_stays_alive() {
    for seed in 0..SEEDS {
        let mut cluster = joined(seed);
        let availability = availability(&mut cluster, seed, Lie::AbsurdIncarnation, Duration::from_millis(5));
        assert_eq!(availability, (1_000, 1_000), "alive, and a member, of 1000");
        recovers(&mut cluster, 10 * SECOND);
    }
}

#[depth::large_test]
fn implausible_claims_and_excessive_requests_harm_no_member() {
    let absurd = [Lie::LastLife, Lie::UnbornRegister, Lie::AbsurdStamp, Lie::AbsurdCoordinate, Lie::Version];
    for seed in 0..SEEDS {
        for lie in absurd.into_iter().chain([Lie::Digest, Lie::Want, Lie::PingReq]) {
            assert!(agrees(&attacked_with(seed, lie).0), "{lie:?} caused harm");
        }
    }
}

#[test]
fn a_peer_that_does_not_read_its_streams_slows_no_other_node() {
    let mut cluster = joined(1);
    attack(&mut cluster, SlowConsumer::new(NodeId(0)), 30 * SECOND);
    assert!(agrees(&cluster));
    assert!(cluster.machines().iter().all(|(_, node)| node.stats().probes_failed == 0));
}

#[test]
fn an_attack_is_deterministic() {
    let hash = || -> TraceHash {
        let mut cluster = joined(1);
        attack(&mut cluster, Outsider::new(Seed::from(2), ours()), SECOND);
        cluster.trace_hash()
    };
    assert_eq!(hash(), hash());
}

fn theft(seed: u64) -> Outcome {
    sim::internal::thefts::draw(seed).run(seed, Vec::new(), Vec::new(), &mut |_| {})
}

#[depth::large_test]
fn one_ban_locks_out_an_attacker_with_stolen_files() {
    for seed in 0..20 {
        assert_eq!(theft(seed).explanation, None, "{}", sim::internal::thefts::text(seed));
    }
}

/// The attacker invents a hundred members a second, so that real members rarely exchange messages.
#[depth::large_test]
fn a_partitioned_member_learns_of_a_ban_despite_invented_members() {
    let text = "cluster 5 sealed with identities, links 1 ms to 5 ms\nexpect agreement within 30 s\ncrash n3\n\
                steal n3 every 5 ms for 5 min\nrun 10 s\npartition n0 | rest\nban n3 at n1\n\
                expect n1, n2, n4 believe n3 banned within 10 s\nrun 20 s\nreconnect\n\
                expect n0 believes n3 banned within 2 min";
    run(1, text, Vec::new());
}

#[depth::large_test]
fn an_attack_with_stolen_files_is_deterministic() {
    for seed in 0..2 {
        assert_eq!(theft(seed).hash, theft(seed).hash, "seed {seed}");
    }
}
