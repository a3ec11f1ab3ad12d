//! The virtual network: latency, loss, partitions, rules, and faults of datagrams and streams.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use sim::fault::{
    Bandwidth, Bursts, Copies, Damages, Delays, Eavesdropper, Firewall, Latency, LossOfKind, Mtu, Nat, Paths,
};
use sim::{
    Arrival, Broken, Checker, Cluster, Link, NodeId, Notice, Rng, Rule, Seed, Step, StreamFaults, Traffic,
    Verdict,
};
use swim_codec::{Fingerprint, Header, Message, Nonce, Ping, Sequence, Sync};
use swim_core::{ClusterId, Epoch, Instant, Keyring, Name};

use crate::toy::{Toy, addr, arrivals, idle, ms, texts};

/// Returns the nodes that each node reaches, as digits.
fn reach<const N: usize>(cluster: &mut Cluster<Toy>, nodes: [NodeId; N]) -> [String; N] {
    let before = cluster.events().len();
    for (from, &node) in nodes.iter().enumerate() {
        for to in (0..N).filter(|&to| to != from) {
            let to = addr(u16::try_from(to).unwrap());
            cluster.with(node, |toy, _| toy.send(to, &from.to_string()));
        }
    }
    cluster.run_for(ms(100));
    let received = cluster.events()[before..].iter();
    let received: Vec<_> = received.map(|seen| (seen.node, format!("{:?}", seen.event))).collect();
    std::array::from_fn(|from| {
        let text = format!("text: \"{from}\"");
        let reached = (0..N)
            .filter(|&to| received.iter().any(|(node, event)| *node == nodes[to] && event.contains(&text)));
        reached.map(|to| to.to_string()).collect()
    })
}

#[test]
fn latency_stays_in_its_range_and_datagrams_overtake_each_other() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_links(Link { latency: ms(10)..=ms(20), loss: 0.0 });
    for number in 0..100 {
        cluster.with(a, |toy, _| toy.send(addr(1), &number.to_string()));
    }
    cluster.run_for(ms(100));
    let range = Instant::ZERO + ms(10)..=Instant::ZERO + ms(20);
    assert!(cluster.events().iter().all(|seen| range.contains(&seen.at)));
    let order: Vec<u32> = texts(&cluster, b).iter().map(|text| text.parse().unwrap()).collect();
    assert!(order.len() == 100 && !order.is_sorted());
}

#[test]
fn loss_drops_the_configured_share() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_links(Link { loss: 0.3, ..Link::default() });
    for _ in 0..1000 {
        cluster.with(a, |toy, _| toy.send(addr(1), "x"));
    }
    cluster.run_for(ms(1000));
    let arrived = texts(&cluster, b).len();
    assert!((650..750).contains(&arrived), "{arrived} of 1000 arrived");
    assert_eq!(cluster.network.traffic().lost, 1000 - arrived as u64);
}

#[test]
fn the_settings_of_a_single_link_apply_to_one_direction() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_link(b, a, Link { loss: 1.0, ..Link::default() });
    assert_eq!(reach(&mut cluster, [a, b]), ["1", ""]);
}

#[test]
fn a_datagram_above_the_limit_is_dropped() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_datagram_limit(4);
    cluster.with(a, |toy, _| toy.send(addr(1), "four"));
    cluster.with(a, |toy, _| toy.send(addr(1), "five!"));
    cluster.run_for(ms(10));
    assert_eq!(texts(&cluster, b), ["four"]);
    assert_eq!(cluster.network.traffic().oversize, 1);
}

#[test]
fn a_partition_separates_its_groups_and_no_other_nodes() {
    let (mut cluster, [a, b, c, d]) = idle(1);
    cluster.network.partition(&[&[a, b], &[c]]);
    assert_eq!(reach(&mut cluster, [a, b, c, d]), ["13", "03", "3", "012"]);
    cluster.network.repair();
    assert_eq!(reach(&mut cluster, [a, b, c, d]), ["123", "023", "013", "012"]);
}

#[test]
fn a_one_way_partition_blocks_one_direction() {
    let (mut cluster, nodes @ [a, b, c]) = idle(1);
    cluster.network.partition_oneway(&[a], &[b, c]);
    assert_eq!(reach(&mut cluster, nodes), ["", "02", "01"]);
}

#[test]
fn an_isolated_node_is_isolated_from_nodes_added_later_too() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.isolate(a);
    let c = cluster.add(addr(2), Toy::idle);
    assert_eq!(reach(&mut cluster, [a, b, c]), ["", "2", "1"]);
}

#[test]
fn datagrams_in_flight_arrive_despite_a_new_partition() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.with(a, |toy, _| toy.send(addr(1), "just in time"));
    cluster.network.partition(&[&[a], &[b]]);
    cluster.run_for(ms(10));
    assert_eq!(texts(&cluster, b), ["just in time"]);
}

#[test]
fn the_first_rule_with_a_verdict_applies() {
    let (mut cluster, [a, b]) = idle(1);
    let when = |text: &'static str, verdict| {
        move |_: Instant, _: NodeId, _: NodeId, bytes: &[u8]| {
            if bytes == text.as_bytes() { verdict } else { Verdict::Pass }
        }
    };
    cluster.network.add_rule(when("drop", Verdict::Drop));
    cluster.network.add_rule(when("drop", Verdict::Deliver(Duration::ZERO)));
    cluster.network.add_rule(when("late", Verdict::Deliver(ms(70))));
    cluster.network.add_rule(when("twice", Verdict::Duplicate(ms(50))));
    for text in ["late", "drop", "twice", "plain"] {
        cluster.with(a, |toy, _| toy.send(addr(1), text));
    }
    cluster.run_for(ms(40));
    let mut soon = texts(&cluster, b);
    soon.sort_unstable();
    assert_eq!(soon, ["plain", "twice"]);
    cluster.run_for(ms(40));
    assert_eq!(texts(&cluster, b)[2..], ["twice", "late"]);
}

#[test]
fn a_rule_can_deliver_across_a_partition() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.isolate(b);
    cluster.network.add_rule(|_: Instant, _: NodeId, _: NodeId, _: &[u8]| Verdict::Deliver(ms(1)));
    assert_eq!(reach(&mut cluster, [a, b]), ["1", "0"]);
    cluster.network.clear_rules();
    assert_eq!(reach(&mut cluster, [a, b]), ["", ""]);
}

fn seed() -> Seed {
    Seed::from(5)
}

/// Sends numbered datagrams from one toy to another through a rule, one each millisecond.
fn through(rule: impl Rule + 'static, datagrams: u32) -> (Cluster<Toy>, NodeId, NodeId) {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.add_rule(rule);
    for number in 0..datagrams {
        cluster.at(Instant::ZERO + ms(1) * number, move |cluster| {
            cluster.with(a, |toy, _| toy.send(addr(1), &number.to_string()));
        });
    }
    cluster.run_for(Duration::from_secs(60));
    (cluster, a, b)
}

#[test]
fn bursts_lose_the_configured_share_in_long_sequences() {
    let (cluster, _, b) = through(Bursts::new(seed(), ms(300), ms(100), 1.0), 10_000);
    let arrived: Vec<u32> = texts(&cluster, b).iter().map(|text| text.parse().expect("a number")).collect();
    let lost = 10_000 - arrived.len();
    assert!((1_500..3_500).contains(&lost), "{lost} of 10 000 are lost, not about a quarter");
    let mut sorted = arrived;
    sorted.sort_unstable();
    let rows = sorted.windows(2).filter(|pair| pair[1] - pair[0] > 1).count();
    assert!(rows < lost / 10, "{lost} are lost in {rows} rows");
}

#[test]
fn duplicates_arrive_later() {
    let (cluster, _, b) = through(Copies::new(seed(), 0.25, ms(20)..=ms(50)), 1_000);
    let extra = texts(&cluster, b).len() - 1_000;
    assert!((200..300).contains(&extra), "{extra} copies");
    assert_eq!(cluster.network.traffic().duplicated, extra as u64);
}

#[test]
fn corrupted_datagrams_have_a_flipped_bit_or_are_truncated() {
    let (cluster, _, b) = through(Damages::new(seed(), 0.5, 0.0), 1_000);
    let texts = texts(&cluster, b);
    let changed = texts.iter().filter(|text| text.parse::<u32>().is_err()).count();
    assert_eq!(texts.len(), 1_000);
    assert!(changed > 200, "only {changed} were changed");
    let (cluster, _, b) = through(Damages::new(seed(), 0.0, 1.0), 1_000);
    let bytes: usize = crate::toy::texts(&cluster, b).iter().map(|text| text.len()).sum();
    assert!(bytes < 2_890 / 2 + 300, "{bytes} bytes of 2 890 arrived");
    assert_eq!(cluster.network.traffic().corrupted, 1_000);
}

#[test]
fn a_delay_adds_to_the_latency_of_the_link() {
    let (cluster, _, b) = through(Delays::new(seed(), Latency::Constant(ms(40))), 1);
    let at = cluster.events().iter().find(|seen| seen.node == b).expect("it arrived").at;
    assert!(at > Instant::ZERO + ms(40) && at < Instant::ZERO + ms(42));
}

/// Returns the minimum, the mean and the maximum latency of a thousand datagrams, in milliseconds.
fn times(latency: Latency) -> [f64; 3] {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_links(Link { latency: ms(0)..=ms(0), loss: 0.0 });
    cluster.network.add_rule(Delays::new(seed(), latency));
    (0..1_000).for_each(|_| {
        cluster.with(a, |toy, _| toy.send(addr(1), "x"));
    });
    cluster.run_for(Duration::from_secs(600));
    let times = cluster.events().iter().filter(|seen| seen.node == b);
    let times: Vec<f64> = times.map(|seen| seen.at.since(Instant::ZERO).as_secs_f64() * 1e3).collect();
    let of = |pick: fn(f64, f64) -> f64| times.iter().copied().reduce(pick).expect("they arrived");
    [of(f64::min), times.iter().sum::<f64>() / times.len() as f64, of(f64::max)]
}

#[test]
fn latencies_have_the_mean_and_the_range_of_their_distribution() {
    let [least, mean, most] = times(Latency::Normal { mean: ms(100), deviation: ms(10) });
    assert!(least > 50.0 && (98.0..102.0).contains(&mean) && most < 150.0, "{least} {mean} {most}");
    let [least, mean, most] = times(Latency::Exponential { least: ms(10), mean: ms(20) });
    assert!(least >= 10.0 && (28.0..32.0).contains(&mean) && most > 80.0, "{least} {mean} {most}");
    let [least, mean, most] = times(Latency::Pareto { least: ms(10), shape: 1.5, most: ms(10_000) });
    assert!(least >= 10.0 && (20.0..50.0).contains(&mean) && most > 200.0, "{least} {mean} {most}");
    assert_eq!(times(Latency::Geographic { places: 2, apart: ms(30) }), [30.0, 30.0, 30.0]);
}

#[test]
fn limited_bandwidth_delays_datagrams_and_drops_them_when_the_queue_is_full() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.add_rule(Bandwidth::new(1_000, ms(500)));
    for _ in 0..20 {
        cluster.with(a, |toy, _| toy.send(addr(1), &"x".repeat(100)));
    }
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(texts(&cluster, b).len(), 6, "each takes 100 ms, and five may wait");
    let last = cluster.events().last().expect("some arrived").at;
    assert!(last >= Instant::ZERO + ms(600));
}

#[test]
fn a_nat_passes_only_responses() {
    let (mut cluster, [inside, asked, other]) = idle(1);
    cluster.network.add_rule(Nat::new(&[inside], Duration::from_secs(30)));
    let ping = |cluster: &mut Cluster<Toy>| {
        for node in [asked, other] {
            cluster.with(node, |toy, _| toy.send(addr(0), &node.to_string()));
        }
        cluster.run_for(ms(10));
        texts(cluster, inside).len()
    };
    assert_eq!(ping(&mut cluster), 0);
    cluster.with(inside, |toy, _| toy.send(addr(1), "hello"));
    cluster.run_for(ms(10));
    assert_eq!(ping(&mut cluster), 1);
    cluster.run_for(Duration::from_secs(31));
    assert_eq!(ping(&mut cluster), 1, "the mapping has expired");
}

/// Sends a datagram and opens a stream from the first node to each other one. Returns the numbers that arrive.
fn arrivals_through<const N: usize>(rule: impl Rule + 'static) -> [[usize; 2]; N] {
    let (mut cluster, nodes) = idle::<N>(1);
    cluster.network.add_rule(rule);
    for to in (1..).map(addr).take(N - 1) {
        cluster.with(nodes[0], |toy, _| toy.send(to.clone(), "datagram"));
        cluster.with(nodes[0], |toy, _| toy.connect(to));
    }
    cluster.run_for(ms(100));
    nodes.map(|node| [texts(&cluster, node).len(), arrivals(&cluster, node).len()])
}

#[test]
fn a_firewall_passes_only_streams_or_only_datagrams() {
    let [_, streams_only] = arrivals_through(Firewall::streams_only(Paths::all()));
    let [_, datagrams_only] = arrivals_through(Firewall::datagrams_only(Paths::all()));
    assert_eq!([streams_only, datagrams_only], [[0, 1], [1, 0]]);
}

#[test]
fn a_firewall_between_groups_does_not_affect_traffic_within_a_group() {
    let sides = [vec![NodeId(0), NodeId(1)], vec![NodeId(2)]];
    let [_, same, other] = arrivals_through(Firewall::datagrams_only(Paths::between(&sides)));
    assert_eq!([same, other], [[1, 1], [1, 0]]);
}

#[test]
fn a_blocked_stream_fails_after_a_timeout() {
    let (mut cluster, [a, _]) = idle(1);
    cluster.network.add_rule(Firewall::datagrams_only(Paths::all()));
    cluster.with(a, |toy, _| toy.connect(addr(1)));
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(arrivals(&cluster, a), [Arrival::Failed]);
}

#[test]
fn a_path_drops_packets_above_its_mtu() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.add_rule(Mtu::new(1_280, Paths::all()));
    for len in [1_232, 1_233] {
        cluster.with(a, |toy, _| toy.send(addr(1), &"x".repeat(len)));
    }
    cluster.run_for(ms(100));
    assert_eq!(texts(&cluster, b).iter().map(|text| text.len()).collect::<Vec<_>>(), [1_232]);
}

#[test]
fn loss_of_one_kind_of_message_does_not_affect_the_others() {
    let cluster = ClusterId::from_name("c");
    let name = Name::new("a").expect("short");
    let framed = |message: &Message<'_>| {
        let epoch = Epoch::new(1).expect("small");
        let header = Header {
            cluster,
            sender: name.id(),
            epoch,
            sequence: Sequence::FIRST,
            destination: name.id().destination(),
        };
        let (mut keyring, mut bytes) = (Keyring::plain(), Vec::new());
        let mut frame = keyring.frame(&header, 1_400, &mut bytes);
        assert!(frame.push(message));
        frame.seal();
        bytes
    };
    let fingerprint = Fingerprint::default();
    let is_ping = |message: &Message<'_>| matches!(message, Message::Ping(_));
    let mut rule = LossOfKind::new(seed(), cluster, Keyring::plain(), 1.0, is_ping);
    let mut judge = |bytes: &[u8]| rule.judge(Instant::ZERO, NodeId(0), NodeId(1), bytes);
    let ping = framed(&Message::Ping(Ping { nonce: Nonce::from_u64(1), fingerprint }));
    assert_eq!(judge(&ping), sim::Verdict::Drop);
    assert_eq!(judge(&framed(&Message::Sync(Sync { fingerprint }))), sim::Verdict::Pass);
}

#[test]
fn held_datagrams_arrive_after_their_release_and_in_order() {
    let (mut cluster, [a, b, c]) = idle(1);
    cluster.network.set_links(Link { latency: ms(1)..=ms(1), loss: 0.0 });
    cluster.network.hold(&[a], &[b]);
    for text in ["1", "2", "3"] {
        cluster.with(a, |toy, _| toy.send(addr(1), text));
    }
    cluster.with(a, |toy, _| toy.send(addr(2), "free"));
    cluster.run_for(ms(100));
    assert_eq!((texts(&cluster, b).len(), texts(&cluster, c)), (0, vec!["free"]));
    cluster.release();
    cluster.with(a, |toy, _| toy.send(addr(1), "4"));
    cluster.run_for(ms(100));
    assert_eq!(texts(&cluster, b), ["1", "2", "3", "4"]);
}

#[test]
fn held_datagrams_are_counted_once() {
    let (mut cluster, [a, b]) = idle(1);
    let reported = Rc::new(Cell::new(0));
    cluster.watch(DatagramCounter(reported.clone()));
    cluster.network.hold(&[a], &[b]);
    cluster.with(a, |toy, _| toy.send(addr(1), "held"));
    cluster.run_for(ms(10));
    cluster.release();
    cluster.run_for(ms(10));
    let Traffic { sent, bytes, .. } = cluster.network.traffic();
    assert_eq!((sent, bytes, reported.get(), texts(&cluster, b)), (1, 4, 1, vec!["held"]));
}

/// Counts the datagrams that the engine reports to checkers.
struct DatagramCounter(Rc<Cell<u32>>);

impl Checker<Toy> for DatagramCounter {
    fn check(&mut self, _: &Step<'_, Toy>) -> Result<(), Broken> {
        Ok(())
    }

    fn notice(&mut self, _: Instant, notice: &Notice<'_>) {
        if matches!(notice, Notice::Datagram { .. }) {
            self.0.set(self.0.get() + 1);
        }
    }
}

#[test]
fn a_burst_or_a_delay_may_be_infinite() {
    let (ever, never) = (Duration::MAX, Duration::ZERO);
    let (cluster, _, b) = through(Bursts::new(seed(), never, ever, 1.0), 100);
    assert!(texts(&cluster, b).len() < 100);
    for latency in [
        Latency::Constant(ever),
        Latency::Exponential { least: ms(1), mean: ever },
        Latency::Geographic { places: 2, apart: ever },
    ] {
        let (cluster, _, b) = through(Delays::new(seed(), latency), 10);
        assert!(texts(&cluster, b).is_empty());
    }
}

#[test]
fn in_a_ring_each_node_reaches_its_two_neighbours() {
    let (mut cluster, nodes) = idle::<5>(1);
    cluster.network.ring(&nodes);
    let reached = |from: usize| -> Vec<_> {
        (0..5).filter(|&to| to != from && !cluster.network.is_cut(nodes[from], nodes[to])).collect()
    };
    assert_eq!((reached(0), reached(2), reached(4)), (vec![1, 4], vec![1, 3], vec![0, 3]));
}

#[test]
fn reconnecting_one_node_keeps_the_partitions_of_others() {
    let (mut cluster, [a, b, c]) = idle(1);
    cluster.network.partition(&[&[a], &[b]]);
    cluster.network.isolate(c);
    cluster.network.rejoin(c);
    assert!(cluster.network.is_cut(a, b) && !cluster.network.is_cut(a, c) && !cluster.network.is_cut(c, b));
}

#[test]
fn flapping_alternates_between_partition_and_repair() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.flap(ms(100), 2, move |network| network.partition(&[&[a], &[b]]));
    let mut seen = Vec::new();
    for _ in 0..5 {
        cluster.run_for(ms(50));
        seen.push(cluster.network.is_cut(a, b));
        cluster.run_for(ms(50));
    }
    assert_eq!(seen, [true, false, true, false, false]);
}

#[test]
fn a_clog_isolates_every_node_for_a_while() {
    let (mut cluster, nodes) = idle::<4>(1);
    cluster.clog(&nodes, Duration::from_secs(8));
    let cut = |cluster: &Cluster<Toy>, node: NodeId| {
        nodes.iter().all(|&other| other == node || cluster.network.is_cut(node, other))
    };
    cluster.run_for(ms(3_900));
    assert!(nodes.iter().all(|&node| cut(&cluster, node)));
    cluster.run_for(ms(4_200));
    assert!(nodes.iter().all(|&node| !cut(&cluster, node)));
}

/// Writes a hundred bytes to a stream with these faults. Returns the inputs of the acceptor, and their number as the
/// length of the last one.
fn written(faults: StreamFaults) -> Vec<Arrival> {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_streams(faults);
    let stream = cluster.with(a, |toy, _| toy.connect(addr(1))).expect("it runs");
    cluster.run_for(ms(50));
    cluster.with(a, |toy, _| toy.write(stream, &[7; 100]));
    cluster.run_for(Duration::from_secs(20));
    assert!(cluster.violation().is_none());
    let received = cluster.events().iter().filter(|seen| seen.node == b).count();
    let mut arrivals = arrivals(&cluster, b);
    arrivals.push(Arrival::Data(vec![0; received]));
    arrivals
}

#[test]
fn a_reset_stream_delivers_some_data_and_fails() {
    let received = written(StreamFaults { reset: 0.5, piece: 10, ..StreamFaults::default() });
    let Some(Arrival::Data(bytes)) = received.get(1) else { panic!("{received:?}") };
    assert!(!bytes.is_empty() && bytes.len() < 100);
    assert_eq!(received[2], Arrival::Failed);
}

#[test]
fn a_stream_can_deliver_its_data_byte_by_byte() {
    let received = written(StreamFaults { piece: 1, ..StreamFaults::default() });
    let [Arrival::Accepted { .. }, Arrival::Data(bytes), Arrival::Data(inputs)] = &received[..] else {
        panic!("{received:?}")
    };
    assert_eq!((bytes.len(), inputs.len()), (100, 101));
}

#[test]
fn a_stalled_stream_arrives_late() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_streams(StreamFaults { stalled: 1.0, stall: ms(700), ..StreamFaults::default() });
    cluster.with(a, |toy, _| toy.connect(addr(1)));
    // Each of the three segments of the handshake is late.
    cluster.run_for(ms(2_090));
    assert!(arrivals(&cluster, b).is_empty());
    cluster.run_for(ms(20));
    assert_eq!(arrivals(&cluster, b).len(), 1);
}

#[test]
fn a_connection_is_accepted_after_the_third_segment_of_its_handshake() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_links(Link { latency: ms(10)..=ms(10), loss: 0.0 });
    cluster.with(a, |toy, _| toy.connect(addr(1)));
    cluster.run_for(ms(29));
    assert!(matches!(arrivals(&cluster, a)[..], [Arrival::Connected]) && arrivals(&cluster, b).is_empty());
    cluster.run_for(ms(2));
    assert!(matches!(arrivals(&cluster, b)[..], [Arrival::Accepted { .. }]));
}

#[test]
fn a_connection_is_reset_if_its_listener_exits_during_the_handshake() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.network.set_links(Link { latency: ms(10)..=ms(10), loss: 0.0 });
    cluster.with(a, |toy, _| toy.connect(addr(1)));
    cluster.run_for(ms(15));
    cluster.crash(b);
    cluster.run_for(ms(30));
    assert!(matches!(arrivals(&cluster, a)[..], [Arrival::Connected, Arrival::Failed]));
}

#[test]
fn streams_to_an_unplugged_host_stall_until_their_timeout() {
    let (mut cluster, [a, b]) = idle(1);
    cluster.with(a, |toy, _| toy.connect(addr(1)));
    cluster.run_for(ms(50));
    cluster.vanish(b);
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(arrivals(&cluster, a), [Arrival::Connected]);
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(arrivals(&cluster, a), [Arrival::Connected, Arrival::Failed]);
}

#[test]
fn an_eavesdropper_replays_splices_and_misdirects_datagrams() {
    let eavesdropper = Eavesdropper::new();
    let (mut cluster, _, b) = through(eavesdropper.clone(), 100);
    let (mut rng, c) = (Rng::new(seed()), cluster.add(addr(2), Toy::idle));
    assert_eq!(eavesdropper.count(), 100);
    (0..10).for_each(|_| eavesdropper.replay(&mut cluster, &mut rng));
    cluster.run_for(ms(1));
    assert_eq!(texts(&cluster, b).len(), 110);
    (0..50).for_each(|_| eavesdropper.splice(&mut cluster, &mut rng));
    cluster.run_for(ms(1));
    assert!(texts(&cluster, b)[110..].iter().any(|text| text.len() > 2 || text.is_empty()));
    (0..50).for_each(|_| eavesdropper.misdirect(&mut cluster, &mut rng));
    cluster.run_for(ms(1));
    assert!(!texts(&cluster, c).is_empty());
}
