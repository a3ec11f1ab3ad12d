//! The library `swim-core`, and datagrams of other members for its nodes.

use std::iter;

use swim_codec::{
    Addr, AddrRef, CertificateOutcome, Claim, Echo, Epoch, Fingerprint, Headers, Incarnation, Key, Keyring,
    Message, Nonce, OperatorKey, Ping, Sequence, Status, Suite,
};
use swim_core::{ClusterId, Config, Event, Fact, Instant, Local, Machine as _, Name, Node};

use crate::cluster::{Calls, KNOWN, Peer, addr, number_at};

impl Peer for Node {
    fn start(number: u32, _: u32, seed: [u8; 32], now: Instant) -> Self {
        node(number, addr(number), Keyring::plain(), seed, now)
    }

    fn join(&mut self, now: Instant, seed: u32) {
        self.join(now, &[addr(seed)]);
    }

    fn with_members(members: u32) -> Self {
        node_without_gossip(members)
    }

    fn members(&self) -> usize {
        self.members().len()
    }

    fn declared_dead(event: &Event) -> Option<u32> {
        let Fact::Failed { member, .. } = &event.fact else { return None };
        member.addr.as_ip().map(number_at)
    }

    fn calls(members: u32) -> Calls {
        let names: Vec<_> = (0..KNOWN).map(|i| name(1 + i * ((members - 1) / KNOWN))).collect();
        let known: Vec<_> = names.iter().map(claim).collect();
        Calls {
            ping: respond_to(node_without_gossip(members), &[]),
            known: respond_to(node_without_gossip(members), &known),
            fill: respond_with_gossip(node_with_gossip(members)),
        }
    }

    fn table(members: u32) -> Box<dyn FnOnce()> {
        let names: Vec<_> = (1..members).map(name).collect();
        let mut node = Self::start(0, members, [1; 32], Instant::ZERO);
        let mut datagrams: Vec<_> = claim_datagrams(&names).collect();
        Box::new(move || {
            for datagram in &mut datagrams {
                node.handle_datagram(Instant::ZERO, &addr(1), datagram);
            }
            assert_eq!(Peer::members(&node), members as usize);
        })
    }
}

/// Returns the epoch of all members, in milliseconds since 1970 like in production.
fn epoch() -> Epoch {
    Epoch::new(1_767_225_600_000).expect("less than 2⁴⁸")
}

pub(crate) fn local(number: u32, addr: Addr) -> Local {
    Local { cluster: cluster(), name: name(number), addr, epoch: epoch() }
}

/// Creates member `number` with this address.
pub(crate) fn node(number: u32, addr: Addr, keyring: Keyring, seed: [u8; 32], now: Instant) -> Node {
    let mut config = Config::lan();
    // The benchmarks add all members at once, through one of them.
    config.newcomers_per_minute = config.max_members;
    Node::new(config, local(number, addr), keyring, seed, now).expect("within all bounds")
}

/// Returns a keyring with the shared key of all members.
pub(crate) fn keyring(suite: Suite) -> Keyring {
    Keyring::sealed(Key::new(suite, [7; 32]))
}

/// Returns a keyring with which members 0 and 1 seal frames for each other. It contains both certificates, so it serves
/// either.
pub(crate) fn pairwise_keyring(suite: Suite) -> Keyring {
    let operator = OperatorKey::new([7; 32], 0);
    let [own, other] = [0, 1].map(|number| operator.identity(name(number), [3; 32], 1));
    let mut keyring = keyring(suite);
    keyring.set_identity(own, true).expect("the keyring has a key");
    assert_eq!(keyring.add_certificate(other.certificate()), CertificateOutcome::Accepted);
    keyring
}

/// Creates the datagrams that another member sends to member 0.
pub(crate) struct RemoteMember {
    keyring: Keyring,
    headers: Headers,
}

impl RemoteMember {
    /// Member 1.
    pub(crate) fn new(keyring: Keyring) -> Self {
        Self::of(1, keyring)
    }

    pub(crate) fn of(number: u32, keyring: Keyring) -> Self {
        Self { keyring, headers: Headers::new(cluster(), name(number).id(), epoch(), Sequence::FIRST) }
    }

    /// Seals a datagram with these messages.
    fn datagram(&mut self, messages: &[Message<'_>]) -> Vec<u8> {
        let header = self.headers.next(name(0).id().destination()).expect("fewer than 2⁴⁸ frames");
        let mut buf = vec![];
        let mut frame = self.keyring.frame_to(name(0).id(), &header, 65_000, &mut buf);
        assert!(messages.iter().all(|message| frame.push(message)));
        frame.seal();
        buf
    }

    /// Returns a ping of a member that does not know any others.
    pub(crate) fn ping(&mut self) -> Vec<u8> {
        self.datagram(&[ping(Fingerprint::default())])
    }

    /// Returns the response to a challenge. After it, the challenger responds to each ping.
    pub(crate) fn echo(&mut self, challenge: &mut [u8]) -> Vec<u8> {
        let frame = self.keyring.open(cluster(), challenge).expect("a frame under the same key");
        let cookies = frame.messages().flatten().filter_map(|message| match message {
            Message::Challenge(challenge) => Some(challenge.cookie),
            _ => None,
        });
        let cookie = cookies.last().expect("a challenge");
        self.datagram(&[Message::Echo(Echo { cookie }), ping(Fingerprint::default())])
    }
}

fn ping(fingerprint: Fingerprint) -> Message<'static> {
    Message::Ping(Ping { nonce: Nonce::from_u64(1), fingerprint })
}

fn datagram(messages: &[Message<'_>]) -> Vec<u8> {
    RemoteMember::new(Keyring::plain()).datagram(messages)
}

/// Handles a ping with these messages from member 1, whose table is equal, and takes the response.
fn respond_to(mut node: Node, messages: &[Message<'_>]) -> Box<dyn FnMut()> {
    let messages: Vec<_> = iter::once(ping(fingerprint(&mut node))).chain(messages.iter().copied()).collect();
    let (from, mut packet, mut buf) = (addr(1), datagram(&messages), Vec::new());
    Box::new(move || {
        node.handle_datagram(Instant::ZERO, &from, &mut packet);
        while node.poll_transmit(&mut buf).is_some() {}
    })
}

/// Handles a ping from member 1, whose table differs. Among equal tables the node would drop its gossip, and not send it.
fn respond_with_gossip(mut node: Node) -> Box<dyn FnMut()> {
    let (from, mut packet, mut buf) = (addr(1), datagram(&[ping(Fingerprint::default())]), Vec::new());
    Box::new(move || {
        node.handle_datagram(Instant::ZERO, &from, &mut packet);
        let mut bytes = 0;
        while node.poll_transmit(&mut buf).is_some() {
            bytes += buf.len();
        }
        assert!(bytes >= FULL_LEN_MIN, "the gossip has run out: a response of {bytes} bytes");
    })
}

/// [`Calls::ping`] with sealed frames. Prepares `rounds` different datagrams, since repeated ones are dropped as
/// replays.
pub(crate) fn sealed(members: u32, rounds: u32, keyring: Keyring) -> Box<dyn FnMut()> {
    let mut node = node_without_gossip(members);
    let ping = ping(fingerprint(&mut node));
    *node.keyring_mut() = keyring.clone();
    let mut remote = RemoteMember::new(keyring);
    let (from, mut buf) = (addr(1), Vec::new());
    node.handle_datagram(Instant::ZERO, &from, &mut remote.ping());
    node.poll_transmit(&mut buf).expect("a challenge");
    node.handle_datagram(Instant::ZERO, &from, &mut remote.echo(&mut buf));
    while node.poll_transmit(&mut buf).is_some() {}
    let mut pings = (0..rounds).map(|_| remote.datagram(&[ping])).collect::<Vec<_>>().into_iter();
    Box::new(move || {
        let Some(mut ping) = pings.next() else { return };
        node.handle_datagram(Instant::ZERO, &from, &mut ping);
        while node.poll_transmit(&mut buf).is_some() {}
    })
}

/// Handles a datagram of a known member with an invalid last byte, which is found after all other checks.
pub(crate) fn forged(members: u32, keyring: Keyring) -> Box<dyn FnMut()> {
    let mut node = node_without_gossip(members);
    *node.keyring_mut() = keyring.clone();
    let (from, mut remote) = (addr(1), RemoteMember::new(keyring));
    node.handle_datagram(Instant::ZERO, &from, &mut remote.ping());
    let mut forged = remote.ping();
    forged.last_mut().into_iter().for_each(|byte| *byte ^= 1);
    Box::new(move || node.handle_datagram(Instant::ZERO, &from, &mut forged))
}

/// Returns the fingerprint of a node's table from its response to a ping.
fn fingerprint(node: &mut Node) -> Fingerprint {
    node.handle_datagram(Instant::ZERO, &addr(1), &mut datagram(&[ping(Fingerprint::default())]));
    let mut buf = Vec::new();
    node.poll_transmit(&mut buf).expect("an answer");
    let frame = Keyring::plain().open(cluster(), &mut buf).expect("a valid frame");
    let acks = frame.messages().flatten().filter_map(|message| match message {
        Message::Ack(ack) => Some(ack.fingerprint),
        _ => None,
    });
    acks.last().expect("an ack")
}

/// Returns claims about these members, in datagrams of the usual size.
fn claim_datagrams(names: &[Name]) -> impl Iterator<Item = Vec<u8>> {
    names.chunks(30).map(|some| datagram(&some.iter().map(claim).collect::<Vec<_>>()))
}

fn cluster() -> ClusterId {
    ClusterId::from_name("bench")
}

pub(crate) fn name(number: u32) -> Name {
    Name::new(&format!("node-{number}")).expect("short")
}

/// Creates a node that has just received claims about all other members, and will gossip them.
fn node_with_gossip(members: u32) -> Node {
    let mut node = Node::start(0, members, [1; 32], Instant::ZERO);
    let names: Vec<_> = (1..members).map(name).collect();
    for mut datagram in claim_datagrams(&names) {
        node.handle_datagram(Instant::ZERO, &addr(1), &mut datagram);
        while node.poll_event().is_some() {}
    }
    assert_eq!(node.members().len(), members as usize);
    node
}

/// Creates a node without gossip left: pings it until its responses do not contain any. The time does not advance, so
/// no member is suspected.
fn node_without_gossip(members: u32) -> Node {
    let mut node = node_with_gossip(members);
    let (mut buf, mut bytes) = (vec![], usize::MAX);
    while bytes > ACK_LEN_MAX {
        node.handle_datagram(Instant::ZERO, &addr(1), &mut datagram(&[ping(Fingerprint::default())]));
        bytes = 0;
        while node.poll_transmit(&mut buf).is_some() {
            bytes += buf.len();
        }
    }
    node
}

/// Maximum length of a response without gossip, in bytes. One with gossip is longer.
const ACK_LEN_MAX: usize = 130;
/// Minimum length of a response that is full of gossip, in bytes.
const FULL_LEN_MIN: usize = 1_100;

fn claim(name: &Name) -> Message<'_> {
    let number: u32 = name.as_str()[5..].parse().expect("a number");
    let [_, a, b, c] = number.to_be_bytes();
    Message::Claim(Claim {
        name: name.as_str(),
        addr: AddrRef::V4([10, a, b, c], 7_000),
        epoch: epoch(),
        incarnation: Incarnation::default(),
        status: Status::Alive,
    })
}
