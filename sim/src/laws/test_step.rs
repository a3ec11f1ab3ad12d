//! Steps made by hand, for the tests of the laws.

use swim_codec::{Fingerprint, FrameWriter, Header, Keyring, Message, Nonce, Ping, Sequence};
use swim_core::{
    Addr, ClusterId, Config, Contact, Epoch, Event, Fact, Incarnation, Instant, Load, Name, Peer, State,
    Stats, StreamId, Transmit,
};

use super::contact::ContactFacts;
use super::exits::Exit;
use super::step::{Attacker, Input, NodeStep};
use super::view::{Change, GroundTruth, Row, Table, Version};
use super::wire::{self, WireMessage};
use crate::{Arrival, NodeId, Sent};

/// A [`NodeStep`] that owns its parts: of a node `me` that violates no law, until a test changes something.
pub(super) struct TestStep {
    pub(super) now: Instant,
    /// Highest time that `me` was told before, if that was later.
    pub(super) latest: Instant,
    pub(super) node: NodeId,
    pub(super) input: Input,
    pub(super) changes: Vec<Change>,
    pub(super) stale_since: Option<Instant>,
    pub(super) table: Table,
    pub(super) events: Vec<Event>,
    pub(super) version: u64,
    pub(super) takes_events: bool,
    pub(super) is_batched: bool,
    pub(super) is_flushed: bool,
    pub(super) sent: Vec<Sent>,
    pub(super) timeout: Option<Instant>,
    pub(super) has_ended: bool,
    pub(super) truth: GroundTruth,
    pub(super) quiet_since: Option<Instant>,
    pub(super) steady_since: Option<Instant>,
    pub(super) received_len: Option<usize>,
    pub(super) received: Option<Vec<WireMessage>>,
    pub(super) is_misdirected: bool,
    pub(super) arrival: Option<(StreamId, Arrival)>,
    pub(super) received_on_stream: Vec<WireMessage>,
    pub(super) stats: Stats,
    pub(super) live: usize,
    pub(super) config: Config,
    pub(super) load: Load,
    pub(super) attacker: Attacker,
    pub(super) exits: Vec<Exit>,
    pub(super) contact: ContactFacts,
    pub(super) streams_are_watches: bool,
    pub(super) me: Name,
}

impl TestStep {
    pub(super) fn new() -> Self {
        let me = name("me");
        let mut truth = GroundTruth::default();
        truth.set_version(&me, version(1, 0));
        truth.set_version(&name("x"), version(5, 5));
        Self {
            now: at(10),
            latest: Instant::ZERO,
            node: NodeId(0),
            input: Input::Datagram,
            changes: Vec::new(),
            stale_since: None,
            table: Table::from_iter([(me.clone(), row(1, 0, State::Alive))]),
            events: Vec::new(),
            version: 0,
            takes_events: true,
            is_batched: false,
            is_flushed: true,
            sent: Vec::new(),
            timeout: Some(at(11)),
            has_ended: false,
            truth,
            quiet_since: None,
            steady_since: None,
            received_len: None,
            received: None,
            is_misdirected: false,
            arrival: None,
            received_on_stream: Vec::new(),
            stats: Stats::default(),
            live: 1,
            config: Config::lan(),
            load: Load::default(),
            attacker: Attacker::None,
            exits: Vec::new(),
            contact: ContactFacts { believed: Contact::InContact, running: None, has_seen_all_go: false },
            streams_are_watches: false,
            me,
        }
    }

    /// Gives `me` another name.
    pub(super) fn renamed(mut self, other: &str) -> Self {
        let other = name(other);
        self.table.extend(self.table.get(&self.me).cloned().map(|row| (other.clone(), row)));
        self.changes.iter_mut().for_each(|change| change.subject = other.clone());
        Self { me: other, ..self }
    }

    /// Changes a row in the table of `me`.
    pub(super) fn change(mut self, subject: &str, before: Option<Row>, after: Option<Row>) -> Self {
        let subject = name(subject);
        match &after {
            Some(row) => self.table.insert(subject.clone(), row.clone()),
            None => self.table.swap_remove(&subject),
        };
        self.changes.push(Change { subject, before, after });
        self
    }

    /// Reports an event to the application.
    pub(super) fn event(mut self, fact: Fact) -> Self {
        self.version += 1;
        self.events.push(Event { version: self.version, fact });
        self
    }

    /// Sends a datagram.
    pub(super) fn datagram(self, to: Addr, bytes: Vec<u8>) -> Self {
        self.sends(Transmit::Datagram { to }, bytes)
    }

    pub(super) fn sends(mut self, transmit: Transmit, bytes: Vec<u8>) -> Self {
        self.sent.push(Sent { transmit, bytes });
        self
    }

    pub(super) fn check(
        &self,
        law: &mut dyn FnMut(&NodeStep<'_>) -> Result<(), String>,
    ) -> Result<(), String> {
        let cluster = cluster_of(&self.me);
        let read = |sent: &Sent| wire::read(&mut Keyring::plain(), cluster, &sent.bytes);
        let read_write = |sent: &Sent| wire::read_write(&mut Keyring::plain(), cluster, &sent.bytes);
        law(&NodeStep {
            now: self.now,
            latest: self.now.max(self.latest),
            clock: self.now,
            is_late: false,
            time: self.now,
            node: self.node,
            observer: &self.me,
            observer_id: self.me.id(),
            id_of: &Name::id,
            input: self.input,
            changes: &self.changes,
            stale_since: self.stale_since,
            table: &self.table,
            own: self.table.get(&self.me),
            events: &self.events,
            version: self.version,
            takes_events: self.takes_events,
            received_len: self.received_len,
            received: self.received.as_deref(),
            is_misdirected: self.is_misdirected,
            arrival: self.arrival.as_ref().map(|(stream, arrival)| (*stream, arrival)),
            received_on_stream: &self.received_on_stream,
            sent: &self.sent,
            datagrams: &self.sent.iter().map(read).collect::<Vec<_>>(),
            writes: &self.sent.iter().map(read_write).collect::<Vec<_>>(),
            is_batched: self.is_batched,
            is_flushed: self.is_flushed,
            timeout: self.timeout,
            has_ended: self.has_ended,
            config: &self.config,
            stats: &self.stats,
            load: self.load,
            health: 0,
            live: self.live,
            truth: &self.truth,
            cluster_of: &|name| cluster_of(name),
            quiet_since: self.quiet_since,
            steady_since: self.steady_since,
            attacker: self.attacker,
            exits: &self.exits,
            contact: &self.contact,
            is_watch: &|_| self.streams_are_watches,
            watches: 0,
        })
    }

    /// Asserts that the step obeys the law.
    #[track_caller]
    pub(super) fn obeys(&self, law: &mut dyn FnMut(&NodeStep<'_>) -> Result<(), String>) {
        assert_eq!(self.check(law), Ok(()));
    }

    /// Asserts that the step violates the law, whose text contains `part`.
    #[track_caller]
    pub(super) fn violates(&self, law: &mut dyn FnMut(&NodeStep<'_>) -> Result<(), String>, part: &str) {
        let text = self.check(law).expect_err("the law reported no violation");
        assert!(text.contains(part), "{text:?} does not contain {part:?}");
    }
}

/// Names that begin with `foreign` belong to another cluster.
pub(super) fn cluster_of(name: &Name) -> ClusterId {
    ClusterId::from_name(if name.as_str().starts_with("foreign") { "theirs" } else { "ours" })
}

pub(super) fn name(text: &str) -> Name {
    Name::new(text).expect("short")
}

pub(super) fn version(epoch: u64, incarnation: u64) -> Version {
    Version { epoch: Epoch::new(epoch).expect("small"), incarnation: Incarnation::new(incarnation) }
}

pub(super) fn row(epoch: u64, incarnation: u64, state: State) -> Row {
    Row { version: version(epoch, incarnation), state, addr: addr(1), registers: [].into() }
}

pub(super) fn peer(text: &str, row: &Row) -> Peer {
    let Row { version: Version { epoch, incarnation }, state, ref addr, .. } = *row;
    Peer { name: name(text), addr: addr.clone(), epoch, incarnation, state }
}

pub(super) fn addr(port: u16) -> Addr {
    std::net::SocketAddr::from(([127, 0, 0, 1], port)).into()
}

pub(super) fn at(seconds: u64) -> Instant {
    Instant::from_nanos(seconds * 1_000_000_000)
}

pub(super) fn ping() -> Message<'static> {
    Message::Ping(Ping { nonce: Nonce::from_u64(1), fingerprint: Fingerprint::default() })
}

/// Returns a plain datagram from `me` to `x`.
pub(super) fn frame(messages: &[Message<'_>]) -> Vec<u8> {
    frame_to("x", messages)
}

pub(super) fn frame_to(member: &str, messages: &[Message<'_>]) -> Vec<u8> {
    let header = Header { destination: name(member).id().destination(), ..header() };
    let mut bytes = Vec::new();
    fill(Keyring::plain().frame(&header, 1400, &mut bytes), messages);
    bytes
}

/// Returns a plain frame from `me` for a stream.
pub(super) fn stream_frame(messages: &[Message<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    fill(Keyring::plain().stream_frame(&header(), 1400, &mut bytes), messages);
    bytes
}

fn header() -> Header {
    Header {
        cluster: cluster_of(&name("me")),
        sender: name("me").id(),
        epoch: version(1, 0).epoch,
        sequence: Sequence::FIRST,
        destination: name("x").id().destination(),
    }
}

fn fill(mut writer: FrameWriter<'_>, messages: &[Message<'_>]) {
    assert!(messages.iter().all(|message| writer.push(message)));
    writer.seal();
}
