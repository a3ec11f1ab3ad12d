//! Malformed, misdirected and forged input is counted and dropped without a response.

use proptest::prelude::{any, prop, prop_assert, prop_assert_eq, proptest};
use swim_codec::{Challenge, Cookie, Key, Message, Nonce, PingReq};
use swim_core::{
    Addr, Config, ConfigError, DropReason, Fact, Instant, Keyring, Local, Machine as _, Node, StreamId,
    StreamInput, Transmit,
};

use crate::lab::{Lab, MS, Puppet, SECOND, addr, group, keyring, local, name, ping, sync};

/// Asserts that a node drops a datagram for this reason, without output or events.
fn check(datagram: &mut [u8], reason: DropReason) {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    let drops = |lab: &Lab| lab.node.stats().drops().map(|(_, count)| count).sum::<u64>();
    let before = drops(&lab);
    lab.receive_bytes(&bob.addr, datagram);
    assert_eq!(lab.dropped(reason), 1, "{:?}", lab.node.stats());
    assert_eq!(drops(&lab), before + 1);
    lab.facts.retain(|fact| !matches!(fact, Fact::KeyMismatch { .. }));
    assert_eq!((lab.sent.len(), lab.facts.len()), (0, 0), "no response, no change");
}

fn from(puppet: Puppet) -> Vec<u8> {
    let mallory = Puppet::new("mallory", 66);
    puppet.datagram(name("node").id().destination(), &[mallory.alive(0)])
}

#[test]
fn garbage_is_dropped() {
    check(&mut [], DropReason::TooShort);
    check(&mut b"S".to_owned(), DropReason::TooShort);
    check(&mut [0; 100], DropReason::BadMagic);
    check(&mut [0xff; 65_507], DropReason::BadMagic);
}

#[test]
fn a_truncated_frame_is_dropped() {
    let whole = from(Puppet::new("bob", 2));
    check(&mut whole[..20].to_vec(), DropReason::TooShort);
    check(&mut whole[..whole.len() - 1].to_vec(), DropReason::BadTag);
}

#[test]
fn a_frame_of_another_cluster_is_dropped() {
    let foreign = Puppet::new("bob", 2).in_cluster("other");
    check(&mut from(foreign), DropReason::ForeignCluster);
}

#[test]
fn a_frame_for_another_node_is_dropped_as_such_whatever_its_cluster_and_key() {
    // This happens if the node has the former address of a member of another cluster.
    let carol = name("carol").id().destination();
    let foreign = Puppet::new("bob", 2).in_cluster("other");
    let unknown = Puppet::new("bob", 2).with_keys(Keyring::sealed(Key::from_bytes([9; 32])));
    let plain = Puppet::new("bob", 2).with_keys(Keyring::plain());
    for sender in [Puppet::new("bob", 2), foreign, unknown, plain] {
        check(&mut sender.datagram(carol, &[]), DropReason::WrongDestination);
    }
}

#[test]
fn a_looped_back_frame_is_counted_with_the_address_it_was_sent_to() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.pass(SECOND * 2);
    let mut own = vec![];
    while lab.node.poll_event().is_some() {}
    while !matches!(lab.node.poll_transmit(&mut own), Some(Transmit::Datagram { .. })) {
        lab.now = lab.now + MS;
        lab.node.handle_timeout(lab.now);
    }
    lab.node.handle_datagram(lab.now, &bob.addr, &mut own);
    assert_eq!(lab.node.stats().dropped_from(DropReason::LoopedBack), Some(&bob.addr));
    assert_eq!(lab.dropped(DropReason::LoopedBack), 1);
    assert!(lab.node.poll_event().is_none());
}

#[test]
fn a_frame_under_another_key_is_dropped() {
    let unknown = Puppet::new("bob", 2).with_keys(Keyring::sealed(Key::from_bytes([9; 32])));
    check(&mut from(unknown), DropReason::UnknownKey);
}

#[test]
fn a_frame_without_authentication_is_dropped_where_a_key_is_set() {
    let plain = Puppet::new("bob", 2).with_keys(Keyring::plain());
    check(&mut from(plain), DropReason::PlainRefused);
}

#[test]
fn a_damaged_frame_is_dropped() {
    let mut damaged = from(Puppet::new("bob", 2));
    damaged[50] ^= 1;
    check(&mut damaged, DropReason::BadTag);
}

#[test]
fn a_frame_in_the_nodes_own_name_is_dropped() {
    check(&mut from(Puppet::new("node", 1)), DropReason::OwnFrame);
}

#[test]
fn a_sync_in_a_datagram_is_dropped() {
    let (mut lab, [bob]) = Lab::among(["bob"]);
    lab.receive(bob, &[sync()]);
    assert_eq!((lab.sent.len(), lab.dropped(DropReason::OutOfPlace)), (0, 1));
}

#[test]
fn a_datagram_full_of_requests_gets_one_response_per_kind() {
    let (nonce, target) = (Nonce::from_u64(1), name("carol").id());
    let challenge = Message::Challenge(Challenge { nonce, cookie: Cookie::from_bytes([1; 8]) });
    for request in [ping(1), Message::PingReq(PingReq { nonce, target }), challenge] {
        let (mut lab, [bob, _]) = Lab::among(["bob", "carol"]);
        lab.receive(bob, &[request; 40]);
        assert_eq!((lab.sent.len(), lab.dropped(DropReason::OutOfPlace)), (1, 39), "{request:?}");
    }
}

#[test]
fn a_full_table_forgets_departed_members_for_new_ones_and_never_live_ones() {
    let config = Config::lan().with(|config| config.max_members = 10);
    let puppets = group(10);
    let mut lab = Lab::with_members(config, &puppets[..9]);
    lab.receive(puppets[0], &[puppets[9].alive(0)]);
    assert_eq!(lab.dropped(DropReason::TableFull), 1);
    assert_eq!(lab.node.members().len(), 10);
    lab.receive_leave(puppets[1], 0);
    lab.receive(puppets[0], &[puppets[9].alive(0)]);
    assert!(lab.node.member("m9").is_some() && lab.node.member("m1").is_none());
    assert_eq!(lab.node.members().len(), 10);
}

#[test]
fn a_flood_of_dead_members_fills_no_more_than_the_table() {
    let (mut lab, [bob]) = Lab::with_settings(|config| config.max_members = 10, ["bob"]);
    for i in 0..1_000 {
        let ghost = Puppet::new(&format!("ghost-{i}"), 3);
        lab.receive(bob, &[ghost.dead(0, bob)]);
    }
    assert!(lab.node.member("bob").is_some());
    assert_eq!(lab.node.departed().count(), 0);
}

fn node_at(addr: &str) -> Result<Node, ConfigError> {
    let local = Local { addr: Addr::Ip(addr.parse().expect("an address")), ..local("node", 1, 1) };
    Node::new(Config::lan(), local, keyring(), [0; 32], Instant::ZERO)
}

#[test]
fn an_ipv4_mapped_ipv6_address_equals_the_ipv4_address() {
    let mapped = |addr: &str| Addr::Ip(addr.parse().expect("an address"));
    let node = node_at("[::ffff:127.0.0.1]:7000").expect("a valid address");
    assert_eq!(node.local().addr(), mapped("127.0.0.1:7000"));
    let mut lab = Lab::of(node);
    lab.node.join(Instant::ZERO, &[mapped("[::ffff:127.0.0.1]:7000"), mapped("[::ffff:127.0.0.1]:7001")]);
    let mut buf = vec![];
    let asked = lab.node.poll_transmit(&mut buf);
    assert!(matches!(asked, Some(Transmit::Connect { to, .. }) if to == mapped("127.0.0.1:7001")));
    assert_eq!(lab.node.poll_transmit(&mut buf), None);
}

#[test]
fn an_unreachable_address_is_refused() {
    for addr in ["0.0.0.0:7000", "[::]:7000", "127.0.0.1:0", "[::ffff:0.0.0.0]:7000"] {
        assert_eq!(node_at(addr).err(), Some(ConfigError::UnusableAddress), "{addr}");
    }
    assert!(node_at("127.0.0.1:7000").is_ok());
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(depth::property_cases(256)))]

    /// Seeds of failing cases are kept in `proptest-regressions`.
    #[test]
    fn no_bytes_in_a_sealed_frame_make_a_node_panic_or_send_much(
        bodies in prop::collection::vec((any::<u16>(), prop::collection::vec(any::<u8>(), 0..200)), 1..20),
    ) {
        let (mut lab, [bob]) = Lab::among(["bob"]);
        for (port, body) in bodies {
            lab.clear();
            // From known and unknown addresses.
            lab.receive_bytes(&addr(port % 8), &mut seal(bob, &body));
            prop_assert!(lab.sent.len() <= 64, "{} outputs for one input", lab.sent.len());
        }
    }

    #[test]
    fn no_bytes_on_a_stream_make_a_node_panic(chunks in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..50), 0..20)) {
        let mut lab = Lab::new();
        let stream = StreamId::Accepted(1);
        lab.stream(stream, StreamInput::Accepted { from: addr(9) });
        for mut chunk in chunks {
            lab.stream(stream, StreamInput::Data(&mut chunk));
        }
        lab.stream(stream, StreamInput::Finished);
        prop_assert_eq!(lab.node.members().len(), 1);
    }
}

/// An authentic frame with an arbitrary body.
fn seal(puppet: Puppet, body: &[u8]) -> Vec<u8> {
    use hmac::{Hmac, KeyInit as _, Mac as _};
    let mut frame = puppet.datagram(name("node").id().destination(), &[]);
    frame.truncate(swim_codec::HEADER_LEN);
    frame.extend_from_slice(body);
    let mut mac = Hmac::<sha2::Sha256>::new_from_slice(&[1; 32]).expect("any length is a key");
    mac.update(&frame);
    frame.extend_from_slice(&mac.finalize().into_bytes()[..16]);
    frame
}
