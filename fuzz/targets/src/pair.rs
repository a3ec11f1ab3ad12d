//! The target for the order of claims: two nodes and a trivially correct table must agree.
//!
//! The nodes verify claims with the member concerned. Members that have left confirm it, and suspected ones do not
//! respond.

use std::collections::BTreeMap;
use std::time::Duration;

use arbitrary::{Arbitrary, Unstructured};
use swim_codec::{Ack, Claim, Epoch, Header, Incarnation, MemberId, Message, Name, Status};
use swim_core::{Addr, Config, Instant, Keyring, Machine as _, Node, State, Transmit};

use crate::node::{addr, drain, local};
use fuzz_codec::bounded;
use fuzz_codec::frames::{cluster, header, sealed};

/// A claim about one of four members.
#[derive(Arbitrary, Clone, Copy, Debug)]
struct ClaimChoice {
    member: u8,
    epoch: u8,
    incarnation: u8,
    state: u8,
}

/// The greatest `(epoch, incarnation, state)` of each member, to which all claims of SWIM reduce.
type ExpectedTable = BTreeMap<String, (u64, u64, State)>;

/// Two nodes receive the same claims twice, one of them in reverse order. Both must agree with the expected table.
/// Returns whether there was a claim.
#[must_use]
pub fn pair(bytes: &[u8]) -> bool {
    let mut input = Unstructured::new(bytes);
    let claims: Vec<ClaimChoice> = (0..64)
        .map_while(|_| ClaimChoice::arbitrary(&mut input).ok().filter(|_| !bytes.is_empty()))
        .collect();
    let mut expected = ExpectedTable::new();
    for choice in &claims {
        let known = expected.entry(name(*choice)).or_insert((0, 0, State::Alive));
        *known = (*known).max(rank(*choice));
    }
    let (mut forward, mut backward) = (node(), node());
    for _ in 0..2 {
        claims.iter().for_each(|choice| deliver_claim(&mut forward, *choice));
        claims.iter().rev().for_each(|choice| deliver_claim(&mut backward, *choice));
        confirm_leaves(&mut forward, &expected);
        confirm_leaves(&mut backward, &expected);
    }
    run_without_responses(&mut forward);
    run_without_responses(&mut backward);
    for node in [&forward, &backward] {
        for (name, &(epoch, incarnation, state)) in &expected {
            // The node does not list members that were dead or had left at the first claim.
            let Some(member) = node.member(name) else {
                assert!(state >= State::Dead, "{name} is {state:?} but missing");
                continue;
            };
            let known = (member.epoch().get(), member.incarnation().get());
            assert_eq!(known, (epoch, incarnation), "{name}");
            // Within the time of this test, a member that was alive before the claim of its death can still refute it.
            let can_refute = state == State::Dead && member.state() == State::Suspect;
            assert!(can_refute || member.state() == state, "{name} is {:?}, not {state:?}", member.state());
        }
    }
    !claims.is_empty()
}

fn node() -> Node {
    Node::new(Config::lan(), local(0), Keyring::plain(), [1; 32], Instant::ZERO).expect("a preset")
}

fn name(choice: ClaimChoice) -> String {
    format!("m{}", 1 + choice.member % 4)
}

fn rank(choice: ClaimChoice) -> (u64, u64, State) {
    (u64::from(choice.epoch % 3) + 1, u64::from(choice.incarnation % 4), status(choice).state())
}

fn status(choice: ClaimChoice) -> Status {
    let by = MemberId::from_bytes([choice.state; 8]);
    match choice.state % 4 {
        0 => Status::Alive,
        1 => Status::Suspect { by },
        2 => Status::Dead { by },
        _ => Status::Left,
    }
}

/// Delivers the claim from an unknown sender.
fn deliver_claim(node: &mut Node, choice: ClaimChoice) {
    let (epoch, incarnation, _) = rank(choice);
    let (name, at) = (name(choice), addr(1 + choice.member % 4));
    let claim = claim(&name, &at, (epoch, incarnation), status(choice));
    deliver(node, "eve", &addr(200), &[Message::Claim(claim)]);
}

/// Responds to pings in the name of members that have left according to the table, and confirms it.
fn confirm_leaves(node: &mut Node, expected: &ExpectedTable) {
    drain(node, |node, transmit, bytes| {
        let Transmit::Datagram { to } = transmit else { return };
        let Some(number) = (1..=4).find(|&number| addr(number) == *to) else { return };
        let name = format!("m{number}");
        let Some(&(epoch, incarnation, State::Left)) = expected.get(&name) else { return };
        for ack in acks(bytes) {
            let leave = claim(&name, to, (epoch, incarnation), Status::Left);
            deliver(node, &name, to, &[ack, Message::Claim(leave)]);
        }
    });
}

/// Runs the node without responses, longer than it verifies a claim, but not long enough for a probe to fail.
fn run_without_responses(node: &mut Node) {
    let end = Instant::ZERO + Duration::from_millis(760);
    while let Some(due) = node.poll_timeout().filter(|&due| due <= end) {
        node.handle_timeout(due);
        drain(node, |_, _, _| ());
    }
}

/// Returns an ack to each ping in a datagram.
fn acks(datagram: &[u8]) -> Vec<Message<'static>> {
    let (mut keyring, mut datagram) = (Keyring::plain(), datagram.to_vec());
    let frame = keyring.open(cluster(), &mut datagram).expect("a valid frame of the node");
    let acks = frame.messages().map_while(Result::ok).filter_map(|message| match message {
        Message::Ping(ping) => Some(Message::Ack(Ack { nonce: ping.nonce, fingerprint: ping.fingerprint })),
        _ => None,
    });
    acks.collect()
}

fn claim<'a>(name: &'a str, at: &'a Addr, (epoch, incarnation): (u64, u64), status: Status) -> Claim<'a> {
    Claim {
        name,
        addr: at.as_ref(),
        epoch: Epoch::new(epoch).expect("small"),
        incarnation: Incarnation::new(incarnation),
        status,
    }
}

fn deliver(node: &mut Node, sender: &str, from: &Addr, messages: &[Message<'_>]) {
    let header = Header { sender: Name::new(sender).expect("short").id(), ..header() };
    let mut bytes = sealed(&mut Keyring::plain(), &header, messages);
    bounded(bytes.len(), || node.handle_datagram(Instant::ZERO, from, &mut bytes));
}
