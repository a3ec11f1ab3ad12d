//! The laws with real nodes: false updates violate them, and no call needs much more memory than it receives (B6).

use std::collections::VecDeque;
use std::time::Duration;

use sim::fault::Eavesdropper;
use sim::laws::{Judge, Quiet};
use sim::{Cluster, Link, NodeId, Rng, Seed, StreamFaults};
use swim_codec::{AddrRef, Claim, Header, Incarnation, Message, Sequence, Status};
use swim_core::{
    Addr, ClusterId, Config, DropReason, Epoch, Event, Instant, Keyring, Local, Machine, Name, Node,
    StreamId, StreamInput, Transmit,
};

use crate::toy::addr;

/// Epoch of every node.
const EPOCH: u64 = 5;

fn ours() -> ClusterId {
    ClusterId::from_name("ours")
}

fn make(number: u16, config: Config, seed: [u8; 32], now: Instant) -> Node {
    let name = Name::new(&format!("m{number}")).unwrap();
    let local = Local { cluster: ours(), name, addr: addr(number), epoch: Epoch::new(EPOCH).unwrap() };
    let mut node = Node::new(config, local, Keyring::plain(), seed, now).unwrap();
    node.join(now, &[addr(0)]);
    node
}

/// Starts three nodes that know each other, with all laws.
fn judged() -> (Cluster<Node>, [NodeId; 3], Quiet) {
    let mut cluster = Cluster::new(1);
    let (judge, quiet) = Judge::new(|_| ours());
    cluster.watch(judge);
    let nodes =
        [0, 1, 2].map(|number| cluster.add(addr(number), |seed, now| make(number, Config::lan(), seed, now)));
    cluster.run_for(Duration::from_secs(30));
    assert_eq!(cluster.violation(), None);
    (cluster, nodes, quiet)
}

fn claim(name: &str, number: u16, epoch: u64, status: Status) -> Claim<'_> {
    Claim {
        name,
        addr: AddrRef::V4([127, 0, 0, 1], 1000 + number),
        epoch: Epoch::new(epoch).unwrap(),
        incarnation: Incarnation::new(0),
        status,
    }
}

/// Checks that the law is violated once node 0 has received this claim, as if from node 1.
#[track_caller]
fn false_claim_violates(rule: &str, claim: Claim<'_>) {
    let (mut cluster, [receiver, ..], _) = judged();
    inject(&mut cluster, receiver, claim);
    let violation = cluster.violation().expect("a violation");
    assert_eq!((violation.rule, violation.node), (rule, receiver), "{violation}");
}

fn inject(cluster: &mut Cluster<Node>, receiver: NodeId, claim: Claim<'_>) {
    let header = Header {
        cluster: ours(),
        sender: Name::new("m1").unwrap().id(),
        epoch: Epoch::new(EPOCH).unwrap(),
        sequence: Sequence::new(1_000_000).unwrap(),
        destination: Name::new("m0").unwrap().id().destination(),
    };
    let (mut keyring, mut bytes) = (Keyring::plain(), Vec::new());
    let mut writer = keyring.frame(&header, 1400, &mut bytes);
    assert!(writer.push(&Message::Claim(claim)));
    writer.seal();
    cluster.inject(addr(1), receiver, &bytes);
    cluster.run_for(Duration::from_secs(1));
}

#[test]
fn an_invented_member_violates_s2() {
    false_claim_violates("S2", claim("ghost", 9, 1, Status::Alive));
}

#[test]
fn a_version_that_its_member_never_had_violates_s2() {
    false_claim_violates("S2", claim("m2", 2, EPOCH + 1, Status::Alive));
}

/// Checks that a false claim about a member violates the law only if the member cannot respond.
#[track_caller]
fn false_claim_about_crashed_member_violates(rule: &str, claim: Claim<'_>) {
    for responds in [true, false] {
        let (mut cluster, [receiver, _, subject], _) = judged();
        if !responds {
            cluster.crash(subject);
        }
        inject(&mut cluster, receiver, claim);
        let violated = cluster.violation().map(|violation| violation.rule);
        assert_eq!(violated, (!responds).then_some(rule));
    }
}

#[test]
fn a_false_leave_violates_s5_unless_the_member_responds() {
    false_claim_about_crashed_member_violates("S5", claim("m2", 2, EPOCH, Status::Left));
}

#[test]
fn a_death_under_another_address_violates_s6_unless_the_member_responds() {
    let by = Name::new("m1").unwrap().id();
    false_claim_about_crashed_member_violates("S6", claim("m2", 77, EPOCH, Status::Dead { by }));
}

#[test]
fn a_start_with_the_same_epoch_violates_s7() {
    let (mut cluster, [node, ..], _) = judged();
    cluster.restart(node, |seed, now| make(0, Config::lan(), seed, now));
    assert_eq!(cluster.violation().map(|violation| violation.rule), Some("S7"));
}

#[test]
fn gossip_in_a_quiet_cluster_violates_s12() {
    let (mut cluster, [node, ..], quiet) = judged();
    quiet.set(Some(cluster.now()));
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(cluster.violation(), None);
    cluster.with(node, |node, now| node.set(now, "key", b"value")).unwrap().unwrap();
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.violation().map(|violation| violation.rule), Some("S12"));
}

const NODES: u16 = 6;
/// Memory that a call may need beyond four times its input, in bytes.
const BASE: u64 = 64 << 10;

/// Checks the memory that a call with this number of input bytes needs.
fn measure<R>(input: usize, call: impl FnOnce() -> R) -> R {
    let mut answer = None;
    let used = allocation_counter::measure(|| answer = Some(call()));
    let bound = 4 * input as u64 + BASE;
    assert!(used.bytes_max <= bound, "{input} bytes need {} bytes of memory", used.bytes_max);
    answer.expect("it ran")
}

/// A node whose memory is measured at each call, or a peer that announces longer frames on streams than it sends.
enum Member {
    Measured(Box<Node>),
    Attacker(VecDeque<(Transmit, Vec<u8>)>),
}

/// Returns the length before a frame, and the start of that frame.
fn announce(length: u32) -> Vec<u8> {
    [length.to_be_bytes().as_slice(), &[0; 100]].concat()
}

impl Member {
    fn attacker() -> Self {
        let dial = |number: u16| {
            let stream = StreamId::Dialed(u64::from(number));
            (Transmit::Connect { stream, to: addr(number % NODES) }, Vec::new())
        };
        Self::Attacker((0..4 * NODES).map(dial).collect())
    }
}

impl Machine for Member {
    type Event = Event;

    fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]) {
        if let Self::Measured(node) = self {
            measure(datagram.len(), || node.handle_datagram(now, from, datagram));
        }
    }

    fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
        match self {
            Self::Measured(node) => {
                let len = if let StreamInput::Data(bytes) = &input { bytes.len() } else { 0 };
                measure(len, || node.handle_stream(now, stream, input));
            }
            Self::Attacker(outputs) => {
                if input == StreamInput::Connected {
                    let StreamId::Dialed(number) = stream else { return };
                    let length = if number % 2 == 0 { 4 << 20 } else { u32::MAX };
                    outputs.push_back((Transmit::Write { stream }, announce(length)));
                }
            }
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        if let Self::Measured(node) = self {
            measure(0, || node.handle_timeout(now));
        }
    }

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        match self {
            Self::Measured(node) => measure(0, || node.poll_transmit(buf)),
            Self::Attacker(outputs) => outputs.pop_front().map(|(transmit, bytes)| {
                *buf = bytes;
                transmit
            }),
        }
    }

    fn poll_event(&mut self) -> Option<Event> {
        if let Self::Measured(node) = self { node.poll_event() } else { None }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        match self {
            Self::Measured(node) => node.poll_timeout(),
            Self::Attacker(_) => Some(Instant::from_nanos(u64::MAX)),
        }
    }
}

#[test]
fn the_memory_of_a_call_is_bounded_by_its_input() {
    for seed in depth::cases(0..5) {
        println!("seed {seed}");
        let (mut cluster, eavesdropper) = (Cluster::new(seed), Eavesdropper::new());
        let mut rng = Rng::new(Seed::from(seed).child(99));
        cluster.network.add_rule(eavesdropper.clone());
        cluster.network.set_links(Link { loss: 0.1, ..Link::default() });
        cluster.network.set_streams(StreamFaults { reset: 0.05, piece: 500, ..StreamFaults::default() });
        for number in 0..NODES {
            cluster.add(addr(number), |seed, now| {
                Member::Measured(Box::new(make(number, Config::local(), seed, now)))
            });
        }
        cluster.run_for(Duration::from_secs(5));
        cluster.add(addr(NODES), |_, _| Member::attacker());
        for round in 0..200_u16 {
            let nodes: Vec<_> = cluster.machines().nodes().take(usize::from(NODES)).collect();
            let node = nodes[usize::from(round % NODES)];
            let value = vec![1; 512];
            cluster.with(node, |member, now| match member {
                Member::Measured(node) => {
                    let key = format!("key-{}", round % 16);
                    measure(value.len(), || node.set(now, &key, &value)).expect("it fits");
                }
                Member::Attacker(_) => {}
            });
            eavesdropper.replay(&mut cluster, &mut rng);
            eavesdropper.splice(&mut cluster, &mut rng);
            eavesdropper.misdirect(&mut cluster, &mut rng);
            cluster.run_for(Duration::from_millis(100));
        }
        let dropped: u64 = cluster.machines().iter().map(|(_, member)| too_long(member)).sum();
        assert!(dropped > 0, "no node received the announcement");
        assert_eq!(cluster.violation(), None);
    }
}

fn too_long(member: &Member) -> u64 {
    let Member::Measured(node) = member else { return 0 };
    node.stats().dropped(DropReason::FrameTooLong)
}

#[test]
#[should_panic = "bytes of memory"]
fn a_call_that_needs_too_much_memory_is_reported() {
    // The optimiser may remove an allocation that nobody sees.
    measure(1_000, || std::hint::black_box(vec![0_u8; 80_000]).len());
}
