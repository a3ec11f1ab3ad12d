//! The target for any sequence of calls to a node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use arbitrary::{Arbitrary, Unstructured};
use swim_codec::{
    Ack, Challenge, Cookie, Echo, Fingerprint, Header, Keyring, Message, Nonce, STREAM_PREFIX_LEN, Sequence,
};
use swim_core::{
    Addr, Config, DropReason, Epoch, Instant, Key, Local, Machine as _, Mode, Name, Node, Roster, State,
    StreamId, StreamInput, Transmit,
};

use crate::startup::{Settings, configuration};
use fuzz_codec::bounded;
use fuzz_codec::frames::{cluster, framed, header, keyring, sealed, sealed_for_stream, suite};

#[derive(Arbitrary, Debug)]
enum NodeOperation<'a> {
    /// Advances the clock by a number of milliseconds.
    Wait(u32),
    /// Sets the clock back by a number of milliseconds.
    SetBack(u32),
    Datagram {
        from: u8,
        bytes: &'a [u8],
    },
    /// A body in a plain frame with a valid checksum.
    Body {
        from: u8,
        body: &'a [u8],
    },
    /// A body in a frame of a member with the key, which is not a replay.
    Frame {
        from: u8,
        body: &'a [u8],
    },
    /// A replay of the last frame.
    Replay {
        from: u8,
    },
    Accept(u8),
    Stream {
        dialed: bool,
        number: u8,
        event: StreamEvent<'a>,
    },
    Timeout,
    Transmit,
    Drain,
    Join(u8),
    Leave,
    Set {
        key: &'a str,
        value: &'a [u8],
    },
    Remove(&'a str),
    Snapshot,
    Reconfigure(Settings),
    Keys(KeyOperation),
}

#[derive(Arbitrary, Debug)]
enum StreamEvent<'a> {
    Connected,
    Data(&'a [u8]),
    /// Like [`NodeOperation::Frame`].
    Frame {
        from: u8,
        body: &'a [u8],
    },
    Written,
    Finished,
    Failed,
}

#[derive(Arbitrary, Debug)]
enum KeyOperation {
    Install { suite: u8, number: u8 },
    Use { suite: u8, number: u8 },
    Remove { suite: u8, number: u8 },
    SendPlain(u32),
    AcceptPlain(u32),
    Strict,
}

/// After each call:
///
/// * the events of the node describe all changes of its members,
/// * the next timeout is in the future once the current one was handled,
/// * the limits of the configuration hold,
/// * a sender whose address is not verified receives at most as many bytes as it sent.
///
/// The first byte selects the seal of the frames. Returns whether the node has ever known another member.
#[must_use]
pub fn node(bytes: &[u8]) -> bool {
    let Some((&seal, bytes)) = bytes.split_first() else { return false };
    let mut input = Unstructured::new(bytes);
    let mut harness = Harness {
        node: Node::new(with_limits(Config::lan()), local(0), keyring(seal), [1; 32], Instant::ZERO)
            .expect("valid"),
        now: Instant::ZERO,
        roster: Roster::new(),
        peers: Peers::new(),
        last_frame: Vec::new(),
        accepted: false,
    };
    while let Ok(operation) = NodeOperation::arbitrary(&mut input) {
        harness.apply(&operation);
        harness.check();
        if input.is_empty() {
            break;
        }
    }
    harness.accepted
}

const MEMBERS_MAX: u32 = 8;

/// Sets low limits, so that short inputs can reach them.
fn with_limits(mut config: Config) -> Config {
    (config.max_members, config.max_events) = (MEMBERS_MAX, 16);
    config
}

struct Harness {
    node: Node,
    now: Instant,
    roster: Roster,
    peers: Peers,
    /// Last frame of a member with the key, for replays.
    last_frame: Vec<u8>,
    accepted: bool,
}

impl Harness {
    fn apply(&mut self, operation: &NodeOperation<'_>) {
        let now = self.now;
        match *operation {
            NodeOperation::Wait(millis) => self.now = now + Duration::from_millis(millis.into()),
            NodeOperation::SetBack(millis) => {
                let back = u64::from(millis) * 1_000_000;
                self.now = Instant::from_nanos(now.as_nanos().saturating_sub(back));
            }
            NodeOperation::Datagram { from, bytes } => self.datagram(from, bytes),
            NodeOperation::Body { from, body } => self.datagram(from, &framed(body)),
            NodeOperation::Frame { from, body } => {
                let mut keyring = self.node.keyring().clone();
                self.last_frame = self.peers.datagram(&mut keyring, from % 9, &addr(from), body);
                self.send_last_frame(from);
            }
            NodeOperation::Replay { from } => self.send_last_frame(from),
            NodeOperation::Accept(number) => {
                let input = StreamInput::Accepted { from: addr(number) };
                self.node.handle_stream(now, StreamId::Accepted(number.into()), input);
            }
            NodeOperation::Stream { dialed, number, ref event } => self.stream(dialed, number, event),
            NodeOperation::Timeout => {
                bounded(0, || self.node.handle_timeout(now));
                self.drain();
                let next = self.node.poll_timeout();
                // If the clock was set back, timeouts still follow the latest time.
                let was_set_back = self.node.members().any(|member| member.since() > self.now);
                assert!(
                    next.is_none_or(|next| next > now) || was_set_back,
                    "the next timeout is not in the future"
                );
            }
            NodeOperation::Transmit => self.transmit(),
            NodeOperation::Drain => self.drain(),
            NodeOperation::Join(seed) => bounded(0, || self.node.join(now, &[addr(seed)])),
            NodeOperation::Leave => bounded(0, || self.node.leave(now)),
            NodeOperation::Set { key, value } => {
                let _refused = bounded(key.len() + value.len(), || self.node.set(now, key, value));
            }
            NodeOperation::Remove(key) => {
                let _refused = bounded(key.len(), || self.node.remove(now, key));
            }
            NodeOperation::Snapshot => {
                let snapshot = bounded(0, || self.node.snapshot());
                let keys = self.node.keyring().clone();
                let restored = Node::restore(Config::lan(), local(0), keys, [2; 32], now, &snapshot);
                assert!(restored.is_ok(), "the node rejects its own snapshot");
            }
            NodeOperation::Reconfigure(ref settings) => {
                let config = with_limits(configuration(settings));
                let _refused = bounded(0, || self.node.reconfigure(now, config));
            }
            NodeOperation::Keys(ref operation) => self.change_keys(operation),
        }
    }

    fn datagram(&mut self, from: u8, bytes: &[u8]) {
        let mut bytes = bytes.to_vec();
        bounded(bytes.len(), || self.node.handle_datagram(self.now, &addr(from), &mut bytes));
    }

    /// Sends the last frame. If the node does not accept it as fresh, the response must not be longer than the frame,
    /// so that a forged address cannot be flooded.
    fn send_last_frame(&mut self, from: u8) {
        self.drain();
        let (frame, before) = (self.last_frame.clone(), unverified(&self.node));
        self.datagram(from, &frame);
        if unverified(&self.node) > before {
            let mut response_len = 0;
            drain(&mut self.node, |node, transmit, bytes| {
                // Any input shows the node that it has slept, so that it joins again through a member of its table.
                if matches!(transmit, Transmit::Connect { to, .. } if node.members().any(|member| member.addr() == *to))
                {
                    return;
                }
                assert_eq!(*transmit, Transmit::Datagram { to: addr(from) });
                self.peers.receive(&mut node.keyring().clone(), transmit, bytes);
                response_len += bytes.len();
            });
            assert!(response_len <= frame.len(), "{response_len} bytes in response to {}", frame.len());
        }
    }

    fn stream(&mut self, dialed: bool, number: u8, event: &StreamEvent<'_>) {
        let stream = if dialed { StreamId::Dialed(number.into()) } else { StreamId::Accepted(number.into()) };
        let mut data = match *event {
            StreamEvent::Data(bytes) => bytes.to_vec(),
            StreamEvent::Frame { from, body } => {
                let mut keyring = self.node.keyring().clone();
                self.peers.on_stream(&mut keyring, from % 9, stream, body)
            }
            _ => Vec::new(),
        };
        let len = data.len();
        let input = match event {
            StreamEvent::Connected => StreamInput::Connected,
            StreamEvent::Data(_) | StreamEvent::Frame { .. } => StreamInput::Data(&mut data),
            StreamEvent::Written => StreamInput::Written,
            StreamEvent::Finished => StreamInput::Finished,
            StreamEvent::Failed => StreamInput::Failed,
        };
        bounded(len, || self.node.handle_stream(self.now, stream, input));
    }

    fn change_keys(&mut self, operation: &KeyOperation) {
        let key = |of, number| Key::new(suite(of), [number; 32]);
        let second = |second: u32| self.now.as_nanos().saturating_add(u64::from(second) * 1_000_000_000);
        let keyring = self.node.keyring_mut();
        let _done = match *operation {
            KeyOperation::Install { suite, number } => keyring.install(key(suite, number)).map(drop),
            KeyOperation::Use { suite, number } => keyring.use_key(key(suite, number).id()),
            KeyOperation::Remove { suite, number } => keyring.remove(key(suite, number).id()),
            KeyOperation::SendPlain(until) => keyring.set_mode(Mode::SendPlain { until: second(until) }),
            KeyOperation::AcceptPlain(until) => keyring.set_mode(Mode::AcceptPlain { until: second(until) }),
            KeyOperation::Strict => keyring.set_mode(Mode::Strict),
        };
    }

    fn transmit(&mut self) {
        let mut buf = Vec::new();
        if let Some(transmit) = bounded(0, || self.node.poll_transmit(&mut buf)) {
            self.peers.receive(&mut self.node.keyring().clone(), &transmit, &buf);
        }
    }

    fn drain(&mut self) {
        drain(&mut self.node, |node, transmit, bytes| {
            if matches!(transmit, Transmit::Datagram { .. }) {
                assert!(bytes.len() <= node.config().datagram_limit.into(), "datagram_limit");
            }
            self.peers.receive(&mut node.keyring().clone(), transmit, bytes);
        });
        while let Some(event) = self.node.poll_event() {
            if self.roster.fold(&event).is_err() {
                self.roster = Roster::of(&self.node);
            }
        }
        assert_eq!(self.roster, Roster::of(&self.node), "the events do not describe all changes");
        assert!(!self.node.has_left() || self.node.poll_timeout().is_none(), "a timeout after the end");
    }

    fn check(&mut self) {
        let members = self.node.members().count() + self.node.departed().count();
        assert!(members <= MEMBERS_MAX as usize, "max_members");
        assert!(
            self.node.has_left()
                || self.node.local().state() == State::Alive
                || self.node.poll_timeout().is_some()
        );
        self.accepted |= members > 1;
    }
}

/// Returns the number of frames dropped because their sender's address was not verified, or as replays.
fn unverified(node: &Node) -> u64 {
    let reasons = [DropReason::Unproven, DropReason::EarlierEpoch, DropReason::TooOld, DropReason::Replayed];
    reasons.iter().map(|&reason| node.stats().dropped(reason)).sum()
}

pub(crate) fn addr(port: u8) -> Addr {
    SocketAddr::from(([127, 0, 0, 1], 1 + u16::from(port))).into()
}

/// Returns member `number`. Number 0 is `bob`, the receiver of all frames.
pub(crate) fn local(number: u8) -> Local {
    let name = if number == 0 { "bob".into() } else { format!("m{number}") };
    Local {
        cluster: cluster(),
        name: Name::new(&name).expect("short"),
        addr: addr(number),
        epoch: Epoch::new(7).expect("small"),
    }
}

/// The other members. They have the key and respond to the pings and challenges of the node, so that it accepts their
/// frames.
struct Peers {
    sequence: Sequence,
    /// Last ping of the node to each address.
    pings: BTreeMap<Addr, Nonce>,
    /// Challenges of the node by address, and by stream.
    cookies: BTreeMap<Addr, Cookie>,
    stream_cookies: BTreeMap<StreamId, Cookie>,
}

impl Peers {
    const fn new() -> Self {
        Self {
            sequence: Sequence::FIRST,
            pings: BTreeMap::new(),
            cookies: BTreeMap::new(),
            stream_cookies: BTreeMap::new(),
        }
    }

    /// Opens a datagram, or the first frame on a stream, and stores its pings and challenges for the response.
    fn receive(&mut self, keyring: &mut Keyring, transmit: &Transmit, bytes: &[u8]) {
        let frame = match transmit {
            Transmit::Datagram { .. } => bytes,
            _ => bytes
                .split_first_chunk::<STREAM_PREFIX_LEN>()
                .and_then(|(length, rest)| rest.get(..usize::try_from(u32::from_be_bytes(*length)).ok()?))
                .unwrap_or_default(),
        };
        let mut frame = frame.to_vec();
        let Ok(opened) = keyring.open(cluster(), &mut frame) else { return };
        for message in opened.messages().map_while(Result::ok) {
            match (transmit, message) {
                (Transmit::Datagram { to }, Message::Ping(ping)) => {
                    self.pings.insert(to.clone(), ping.nonce);
                }
                (Transmit::Datagram { to }, Message::Challenge(challenge)) => {
                    self.cookies.insert(to.clone(), challenge.cookie);
                }
                (Transmit::Write { stream }, Message::Challenge(challenge)) => {
                    self.stream_cookies.insert(*stream, challenge.cookie);
                }
                _ => {}
            }
        }
    }

    /// Returns a datagram of member `number` with this body, and the responses to the last ping and challenge.
    fn datagram(&mut self, keyring: &mut Keyring, number: u8, addr: &Addr, body: &[u8]) -> Vec<u8> {
        let mut messages = Vec::new();
        if let Some(cookie) = self.cookies.remove(addr) {
            messages.push(Message::Echo(Echo { cookie }));
        }
        if let Some(nonce) = self.pings.remove(addr) {
            messages.push(Message::Ack(Ack { nonce, fingerprint: Fingerprint::default() }));
        }
        let header = self.header(number);
        with_body(body, messages, |messages| sealed(keyring, &header, messages))
    }

    /// Returns the same for a stream, on which both sides send a challenge.
    fn on_stream(&mut self, keyring: &mut Keyring, number: u8, stream: StreamId, body: &[u8]) -> Vec<u8> {
        let ours = Challenge { nonce: Nonce::from_u64(0), cookie: Cookie::from_bytes([1; 8]) };
        let echo = self.stream_cookies.remove(&stream).map(|cookie| Message::Echo(Echo { cookie }));
        let messages = match (stream, echo) {
            (StreamId::Dialed(_), None) => vec![Message::Challenge(ours)],
            (StreamId::Dialed(_), Some(echo)) => vec![echo],
            (StreamId::Accepted(_), None) => vec![],
            (StreamId::Accepted(_), Some(echo)) => vec![echo, Message::Challenge(ours)],
        };
        let header = self.header(number);
        with_body(body, messages, |messages| sealed_for_stream(keyring, &header, messages))
    }

    fn header(&mut self, number: u8) -> Header {
        let local = local(number);
        self.sequence = self.sequence.next().unwrap_or(Sequence::FIRST);
        Header { sender: local.name.id(), epoch: local.epoch, sequence: self.sequence, ..header() }
    }
}

/// Passes these messages to `write`, followed by the valid ones of a body.
fn with_body(body: &[u8], first: Vec<Message<'_>>, write: impl FnOnce(&[Message<'_>]) -> Vec<u8>) -> Vec<u8> {
    let mut bytes = framed(body);
    let frame = keyring(0).open(cluster(), &mut bytes).expect("a valid checksum").messages();
    write(&first.into_iter().chain(frame.map_while(Result::ok)).collect::<Vec<_>>())
}

/// Takes all output of a node.
pub(crate) fn drain(node: &mut Node, mut each: impl FnMut(&mut Node, &Transmit, &[u8])) {
    let (mut buf, mut sent) = (Vec::new(), 0);
    while let Some(transmit) = node.poll_transmit(&mut buf) {
        sent += 1;
        assert!(sent < 10_000, "over 10 000 packets without a call");
        each(node, &transmit, &buf);
    }
}
