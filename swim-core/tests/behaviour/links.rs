//! Links: ordered, authenticated streams between two members.

use swim_codec::{Challenge, Cookie, LinkMessage, LinkMessages, LinkOpen, Message, Nonce, Proof};
use swim_core::internal::NodeInternals as _;
use swim_core::internal::{AcceptedLink, BrokenLink, Link};
use swim_core::{
    Config, DropReason, Identity, Keyring, Machine as _, Node, OperatorKey, StreamId, StreamInput, Transmit,
};

use crate::lab::{Puppet, SECOND, addr, keyring, local, name};
use crate::world::World;

const ALICE: u16 = 1;
const BOB: u16 = 2;

/// Alice and Bob, which know each other.
fn pair_with([alice, bob]: [Keyring; 2]) -> World {
    let mut pair = World::new(Config::local());
    pair.keyrings.extend([(ALICE, alice), (BOB, bob)]);
    pair.start_as(local("alice", ALICE, 1), ALICE);
    pair.start_as(local("bob", BOB, 1), BOB);
    pair.join(ALICE, BOB);
    pair.pass(SECOND * 10);
    pair.all_know(2);
    pair
}

/// Alice and Bob, which know each other and accept links.
fn linked_pair(keyrings: [Keyring; 2]) -> World {
    let mut pair = pair_with(keyrings);
    pair.nodes.values_mut().for_each(Node::open_links);
    pair
}

/// Input for Bob's end of the stream with this number.
fn reach_bob(pair: &mut World, number: u64, input: StreamInput<'_>) {
    let now = pair.now;
    pair.node(BOB).handle_stream(now, StreamId::Accepted(number), input);
}

/// Alice dials Bob, who challenges her. Returns her link and her first frame. `number` is that of the stream at Bob's
/// end.
fn dialed(pair: &mut World, number: u64) -> (Link, Vec<u8>) {
    let bob = name("bob").id();
    let (mut link, to) = pair.node(ALICE).dial_link(bob).unwrap();
    assert_eq!((to, link.peer(), link.is_ready()), (addr(BOB), bob, false));
    reach_bob(pair, number, StreamInput::Accepted { from: addr(ALICE) });
    let (asks, mut challenge) = (Transmit::Write { stream: StreamId::Accepted(number) }, Vec::new());
    while pair.node(BOB).poll_transmit(&mut challenge).expect("a challenge") != asks {}
    assert!(pair.node(ALICE).read_link(&mut link, &mut &mut challenge[..]).unwrap().is_some());
    assert!(link.is_ready());
    let mut first = Vec::new();
    let mut frame = pair.node(ALICE).link_frame(&mut link, &mut first).unwrap();
    assert!(frame.push_link(LinkMessage::Open(LinkOpen::new(1, 0))) && frame.push_payload(&[b"first"]));
    frame.seal();
    (link, first)
}

fn linked(pair: &mut World, number: u64) -> (Link, AcceptedLink) {
    let (link, mut first) = dialed(pair, number);
    reach_bob(pair, number, StreamInput::Data(&mut first));
    (link, pair.node(BOB).accept_link().expect("a link"))
}

fn frame(node: &mut Node, link: &mut Link, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut frame = node.link_frame(link, &mut bytes).unwrap();
    assert!(frame.push_payload(&[payload]));
    frame.seal();
    bytes
}

fn read(node: &mut Node, link: &mut Link, bytes: &[u8]) -> Result<Vec<Vec<u8>>, BrokenLink> {
    let (mut bytes, mut payloads) = (bytes.to_vec(), vec![]);
    let mut input = &mut bytes[..];
    while let Some(messages) = node.read_link(link, &mut input)? {
        payloads.extend(messages.filter_map(|message| match message {
            Ok(LinkMessage::Payload(bytes)) => Some(bytes.to_vec()),
            _ => None,
        }));
    }
    Ok(payloads)
}

#[test]
fn a_link_carries_frames_in_both_directions() {
    let mut pair = linked_pair([keyring(), keyring()]);
    let (mut here, accepted) = linked(&mut pair, 100);
    assert_eq!(accepted.link.stream(), StreamId::Accepted(100));
    let opening: Vec<_> = LinkMessages::new(&accepted.opening).map(Result::unwrap).collect();
    assert_eq!(opening, [LinkMessage::Open(LinkOpen::new(1, 0)), LinkMessage::Payload(b"first")]);
    let mut there = accepted.link;
    for number in 0..5_u8 {
        let bytes = frame(pair.node(ALICE), &mut here, &[number]);
        assert_eq!(read(pair.node(BOB), &mut there, &bytes), Ok(vec![vec![number]]));
        let mut bytes = frame(pair.node(BOB), &mut there, &[number; 1_000]);
        bytes.extend(frame(pair.node(BOB), &mut there, b"more"));
        let rest = bytes.split_off(1 + 200 * usize::from(number));
        let mut payloads = read(pair.node(ALICE), &mut here, &bytes).unwrap();
        payloads.extend(read(pair.node(ALICE), &mut here, &rest).unwrap());
        assert_eq!(payloads, [vec![number; 1_000], b"more".to_vec()]);
    }
}

#[test]
fn a_link_accepts_longer_frames_than_it_writes() {
    let mut pair = linked_pair([keyring(), keyring()]);
    let (mut link, _) = pair.node(ALICE).dial_link(name("bob").id()).unwrap();
    let header = Puppet::new("bob", BOB).in_epoch(1).header(name("alice").id().destination());
    let (mut keyring, mut longest) = (keyring(), Vec::new());
    let mut frame = keyring.stream_frame(&header, 65_531, &mut longest);
    let challenge = Challenge { nonce: Nonce::from_u64(0), cookie: Cookie::from_bytes([1; 8]) };
    assert!(frame.push(&Message::Challenge(challenge)) && frame.push_payload(&[&[7; 65_400]]));
    frame.seal();
    assert_eq!(read(pair.node(ALICE), &mut link, &longest), Ok(vec![vec![7; 65_400]]));
    let mut bytes = Vec::new();
    assert!(!pair.node(ALICE).link_frame(&mut link, &mut bytes).unwrap().push_payload(&[&[7; 62_000]]));
}

fn identity(of: &str) -> Identity {
    OperatorKey::new([7; 32], 0).identity(name(of), [of.as_bytes()[0]; 32], 1)
}

fn with(identity: Identity, is_required: bool) -> Keyring {
    let mut keyring = keyring();
    keyring.set_identity(identity, is_required).unwrap();
    keyring
}

#[test]
fn a_link_between_two_members_with_identities_proves_the_sender() {
    let [alice, bob] = ["alice", "bob"].map(|of| with(identity(of), false));
    for (keyrings, is_proven) in
        [([alice.clone(), keyring()], false), ([keyring(), bob.clone()], false), ([alice, bob], true)]
    {
        let mut pair = linked_pair(keyrings);
        let (mut here, AcceptedLink { link: mut there, .. }) = linked(&mut pair, 100);
        assert_eq!((here.is_proven(), there.is_proven()), (is_proven, is_proven));
        for _ in 0..3 {
            let question = frame(pair.node(ALICE), &mut here, b"question");
            assert_eq!(read(pair.node(BOB), &mut there, &question), Ok(vec![b"question".to_vec()]));
            let answer = frame(pair.node(BOB), &mut there, b"answer");
            assert_eq!(read(pair.node(ALICE), &mut here, &answer), Ok(vec![b"answer".to_vec()]));
        }
    }
}

/// Certificates are public, so an attacker can send that of another member.
#[test]
fn a_payload_beside_the_certificate_of_another_member_is_ignored() {
    let [alice, bob] = ["alice", "bob"].map(identity);
    let certificate = bob.certificate().clone();
    let mut pair = pair_with([with(alice, true), with(bob, true)]);
    let (mut link, _) = pair.node(ALICE).dial_link(name("bob").id()).unwrap();
    let header = Puppet::new("bob", BOB).in_epoch(1).header(name("alice").id().destination());
    let (mut shared, mut forged) = (keyring(), Vec::new());
    let mut frame = shared.stream_frame(&header, 1_000, &mut forged);
    let challenge = Challenge { nonce: Nonce::from_u64(0), cookie: Cookie::from_bytes([1; 8]) };
    assert!(frame.push(&Message::Challenge(challenge)));
    assert!(frame.push_proof(&Proof::Certificate(certificate)));
    assert!(frame.push_payload(&[b"forged"]));
    frame.seal();
    assert_eq!(read(pair.node(ALICE), &mut link, &forged), Ok(vec![]));
    assert!(link.is_proven(), "only bob can open the next frame");
}

#[test]
fn frames_that_are_repeated_left_out_reordered_or_from_elsewhere_break_a_link() {
    let mut pair = linked_pair([keyring(), keyring()]);
    for (order, taken) in [(&[0, 0][..], 1), (&[1], 0), (&[0, 2], 1), (&[1, 0], 0), (&[0, 1, 3], 2)] {
        let (mut here, accepted) = linked(&mut pair, 100);
        let (mut other, _) = linked(&mut pair, 101);
        let mut frames: Vec<_> = (0..3).map(|number| frame(pair.node(ALICE), &mut here, &[number])).collect();
        frames.push(frame(pair.node(ALICE), &mut other, b"of another link"));
        let mut there = accepted.link;
        let read: Vec<_> =
            order.iter().map(|&at| read(pair.node(BOB), &mut there, &frames[at]).is_ok()).collect();
        assert_eq!(read.iter().position(|is_taken| !is_taken), Some(taken), "{order:?}");
    }
    assert!(pair.dropped(BOB, DropReason::Replayed) > 0);
}

#[test]
fn a_recorded_stream_opens_no_link() {
    let mut pair = linked_pair([keyring(), keyring()]);
    let (_, mut first) = dialed(&mut pair, 100);
    reach_bob(&mut pair, 101, StreamInput::Accepted { from: addr(ALICE) });
    reach_bob(&mut pair, 101, StreamInput::Data(&mut first));
    assert!(pair.node(BOB).accept_link().is_none());
    assert_eq!(pair.dropped(BOB, DropReason::BadEcho), 1);
}

#[test]
fn a_node_without_messaging_accepts_no_link() {
    let mut pair = pair_with([keyring(), keyring()]);
    pair.node(ALICE).open_links();
    let (_, mut first) = dialed(&mut pair, 100);
    reach_bob(&mut pair, 100, StreamInput::Data(&mut first));
    assert!(pair.node(BOB).accept_link().is_none());
    assert_eq!(pair.node(BOB).stats().drops().filter(|(_, count)| *count > 0).count(), 0);
}

#[test]
fn frames_on_links_do_not_make_datagrams_too_old() {
    let mut pair = linked_pair([keyring(), keyring()]);
    let (mut here, accepted) = linked(&mut pair, 100);
    let mut there = accepted.link;
    for _ in 0..3_000 {
        let bytes = frame(pair.node(ALICE), &mut here, b"x");
        read(pair.node(BOB), &mut there, &bytes).unwrap();
    }
    pair.pass(SECOND * 20);
    assert_eq!(pair.dropped(BOB, DropReason::TooOld), 0);
}
