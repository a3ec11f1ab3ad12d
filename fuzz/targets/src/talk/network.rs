//! The members of the target `talk`, and the network between them. It has no latency, and loses only what the input
//! says.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use swim_codec::{FlowControl, FrameWriter, Greeting, LinkMessage, LinkMessages, LinkOpen, SessionEnd};
use swim_core::internal::NodeInternals as _;
use swim_core::internal::{AcceptedLink, Link};
use swim_core::{
    Config, Epoch, Event, Instant, Local, Machine, MemberId, Node, StreamId, StreamInput, Transmit,
};
use swim_talk::{Talk, TalkConfig};

use super::payload;
use crate::node::{addr, local};
use fuzz_codec::frames::keyring;

/// Number of members with a program. They come first.
pub(super) const PROGRAMS: usize = 2;
/// Number of members that send what the input says.
pub(super) const FORGERS: usize = 2;
pub(super) const MEMBERS: usize = PROGRAMS + FORGERS;
/// Maximum number of turns of all members at one instant. A stream needs about three for each frame.
const TURNS_MAX: usize = 20_000;

pub(super) struct Network {
    pub(super) now: Instant,
    /// Set once a forger has sent a message.
    pub(super) has_forged: bool,
    config: TalkConfig,
    /// Whether forgers send their first packet in the frame with their greeting.
    has_first_flights: bool,
    members: Vec<Member>,
    in_flight: VecDeque<(usize, Arrival)>,
    /// The other end of each open stream.
    streams: BTreeMap<End, End>,
    accepted: u64,
    /// For each member, one bit for each other member that it cannot reach.
    cut: [u8; MEMBERS],
    /// Members whose writes do not complete, and the streams on which they wait for that.
    stalled: BTreeMap<usize, Vec<StreamId>>,
}

/// A member, and its id of a stream.
type End = (usize, StreamId);

enum Member {
    Program(Box<Talk>),
    Forger(Box<Forger>),
}

enum Arrival {
    Datagram(usize, Vec<u8>),
    Data(StreamId, Vec<u8>),
    Stream(StreamId, StreamInput<'static>),
}

impl Network {
    /// Starts all members. The bits of `settings` lower the limits of messaging, and enable the first flights of forgers.
    pub(super) fn new(settings: u8) -> Self {
        let mut config = TalkConfig::default();
        config.max_message = if settings & 1 == 0 { 100_000 } else { 2_048 };
        config.max_direct = if settings & 2 == 0 { 64 } else { 2 };
        config.link_idle = Duration::from_secs(if settings & 4 == 0 { 60 } else { 1 });
        config.backpressure_window = if settings & 8 == 0 { 8 << 20 } else { 1 << 20 };
        config.max_links = 8;
        let mut network = Self {
            now: Instant::ZERO,
            has_forged: false,
            config,
            has_first_flights: settings & 16 != 0,
            members: Vec::new(),
            in_flight: VecDeque::new(),
            streams: BTreeMap::new(),
            accepted: 0,
            cut: [0; MEMBERS],
            stalled: BTreeMap::new(),
        };
        network.members = (0..MEMBERS).map(|member| network.start(member, identity(member).epoch)).collect();
        network
    }

    fn start(&self, member: usize, epoch: Epoch) -> Member {
        let (local, seed) =
            (Local { epoch, ..identity(member) }, epoch.get().to_le_bytes()[0] ^ number(member) << 6);
        let mut node = Node::new(Config::lan(), local, keyring(0), [seed; 32], self.now).expect("valid");
        node.join(self.now, &[addr(u8::from(member == 0))]);
        if member < PROGRAMS {
            return Member::Program(Box::new(Talk::new(node, self.config).expect("valid")));
        }
        node.open_links();
        // It subscribes to all topics and serves them, in one stream whose senders wait.
        node.set(self.now, "talk/50", &payload::topics_register(1, || Some(0b111))).expect("it fits");
        Member::Forger(Box::new(Forger {
            node,
            links: BTreeMap::new(),
            lanes: BTreeMap::new(),
            sessions: BTreeMap::new(),
        }))
    }

    pub(super) fn talk(&mut self, member: usize) -> &mut Talk {
        let Member::Program(talk) = &mut self.members[member] else { panic!("{member} has no program") };
        talk
    }

    pub(super) fn node_of_forger(&mut self, member: usize) -> &mut Node {
        &mut self.forger(member).node
    }

    fn forger(&mut self, member: usize) -> &mut Forger {
        let Member::Forger(forger) = &mut self.members[member] else { panic!("{member} is not a forger") };
        forger
    }

    /// Lets a forger send a frame on a link to a member. It dials one, in a new session, if it has none or if `dials` is set.
    /// The frame has the messages of `control`, and then a packet.
    pub(super) fn send_frame(
        &mut self,
        (from, to): (usize, usize),
        lane: u8,
        dials: bool,
        control: &[LinkMessage<'_>],
        fill: impl FnOnce(&mut FrameWriter<'_>),
    ) {
        self.has_forged = true;
        let peer = identity(to).name.id();
        let Forger { node, links, sessions, .. } = self.forger(from);
        let open = links.values().find(|link| link.peer() == peer && link.is_ready() && !dials);
        let stream = match open {
            Some(link) => link.stream(),
            None => {
                let Some((link, to)) = node.dial_link(peer) else { return };
                let stream = link.stream();
                links.insert(stream, link);
                let session = sessions.entry(peer).or_default();
                *session = Session { earlier: session.earlier + 1, packets: BTreeMap::new() };
                self.route(from, &Transmit::Connect { stream, to }, Vec::new());
                self.settle();
                stream
            }
        };
        if !self.has_first_flights
            && let Some(frame) = self.forger(from).greeting(stream, lane)
        {
            self.route(from, &Transmit::Write { stream }, frame);
        }
        if let Some(frame) = self.forger(from).frame(stream, lane, Some(control), fill) {
            self.route(from, &Transmit::Write { stream }, frame);
        }
    }
}

/// Time and delivery.
impl Network {
    pub(super) fn wait(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            self.settle();
            let next = self.members.iter_mut().filter_map(|member| member.machine().poll_timeout()).min();
            self.now = next.map_or(end, |next| next.min(end));
            if self.now == end {
                return self.settle();
            }
        }
    }

    /// Delivers everything, until no member has anything to do at this instant.
    pub(super) fn settle(&mut self) {
        let mut buf = Vec::new();
        for _ in 0..TURNS_MAX {
            let mut is_due = false;
            for member in 0..MEMBERS {
                let machine = self.members[member].machine();
                if machine.poll_timeout().is_some_and(|timeout| timeout <= self.now) {
                    machine.handle_timeout(self.now);
                    is_due = true;
                }
                while machine.poll_event().is_some() || machine.poll_ready().is_some() {}
                while let Some(transmit) = self.members[member].machine().poll_transmit(&mut buf) {
                    self.route(member, &transmit, std::mem::take(&mut buf));
                }
            }
            if !is_due && self.in_flight.is_empty() {
                return;
            }
            for (member, arrival) in std::mem::take(&mut self.in_flight) {
                self.deliver(member, arrival);
            }
        }
        panic!("the members do not come to rest");
    }

    fn route(&mut self, from: usize, transmit: &Transmit, bytes: Vec<u8>) {
        let reach =
            |to| (0..MEMBERS).find(|&member| addr(number(member)) == to && self.cut[from] >> member & 1 == 0);
        match *transmit {
            Transmit::Datagram { ref to } => {
                self.in_flight.extend(reach(to.clone()).map(|to| (to, Arrival::Datagram(from, bytes))));
            }
            Transmit::Connect { stream, ref to } => {
                let Some(to) = reach(to.clone()) else { return };
                self.accepted += 1;
                let accepted = StreamId::Accepted(self.accepted);
                self.streams.extend([((from, stream), (to, accepted)), ((to, accepted), (from, stream))]);
                self.report((from, stream), StreamInput::Connected);
                self.report((to, accepted), StreamInput::Accepted { from: addr(number(from)) });
            }
            Transmit::Write { stream } => {
                let Some(&(to, theirs)) = self.streams.get(&(from, stream)) else { return };
                self.in_flight.push_back((to, Arrival::Data(theirs, bytes)));
                match self.stalled.get_mut(&from) {
                    Some(waiting) => waiting.push(stream),
                    None => self.report((from, stream), StreamInput::Written),
                }
            }
            Transmit::Finish { stream } => {
                if let Some(&other) = self.streams.get(&(from, stream)) {
                    self.report(other, StreamInput::Finished);
                }
            }
            Transmit::Abort { stream } => {
                if let Some(other) = self.streams.remove(&(from, stream)) {
                    self.streams.remove(&other);
                    self.report(other, StreamInput::Failed);
                }
            }
        }
    }

    fn report(&mut self, (member, stream): End, input: StreamInput<'static>) {
        self.in_flight.push_back((member, Arrival::Stream(stream, input)));
    }

    fn deliver(&mut self, member: usize, arrival: Arrival) {
        let (stream, input, mut bytes);
        match arrival {
            Arrival::Datagram(from, mut bytes) => {
                return self.members[member].machine().handle_datagram(
                    self.now,
                    &addr(number(from)),
                    &mut bytes,
                );
            }
            Arrival::Data(id, data) => {
                bytes = data;
                (stream, input) = (id, StreamInput::Data(&mut bytes));
            }
            Arrival::Stream(id, event) => (stream, input) = (id, event),
        }
        match &mut self.members[member] {
            Member::Program(talk) => talk.handle_stream(self.now, stream, input),
            Member::Forger(forger) => {
                if let Some(frame) = forger.handle_stream(self.now, stream, input) {
                    self.route(member, &Transmit::Write { stream }, frame);
                }
            }
        }
    }
}

/// Faults.
impl Network {
    /// Ends one of the newest streams: with a reset, or with a FIN as from a process that was killed.
    pub(super) fn end_stream(&mut self, newest: usize, how: u8) {
        let accepted = StreamId::Accepted(self.accepted.saturating_sub(newest as u64));
        let Some((&acceptor, &dialer)) = self.streams.iter().find(|((_, stream), _)| *stream == accepted)
        else {
            return;
        };
        let (first, second) = if how & 1 == 0 { (acceptor, dialer) } else { (dialer, acceptor) };
        self.streams.remove(&first);
        self.streams.remove(&second);
        self.report(first, StreamInput::Failed);
        self.report(second, if how & 2 == 0 { StreamInput::Failed } else { StreamInput::Finished });
    }

    /// Drops the datagrams and dials of a member to those whose bits are set.
    pub(super) fn cut(&mut self, member: usize, from: u8) {
        self.cut[member] = from;
    }

    /// Holds back the completion of a member's writes, so that its queues fill; or releases it.
    pub(super) fn stall(&mut self, member: usize) {
        match self.stalled.remove(&member) {
            Some(waiting) => {
                for stream in waiting {
                    self.report((member, stream), StreamInput::Written);
                }
            }
            None => drop(self.stalled.insert(member, Vec::new())),
        }
    }

    /// Replaces a member by one of the next epoch. Its peers are not notified of the end of its streams.
    pub(super) fn restart(&mut self, member: usize) {
        let epoch = match &self.members[member] {
            Member::Program(talk) => talk.node().local().epoch(),
            Member::Forger(forger) => forger.node.local().epoch(),
        };
        self.members[member] = self.start(member, epoch.next().expect("it is a date"));
        self.streams.retain(|one, other| one.0 != member && other.0 != member);
        self.in_flight.retain(|(to, _)| *to != member);
        self.stalled.remove(&member);
    }
}

impl Member {
    fn machine(&mut self) -> &mut dyn Machine<Event = Event> {
        match self {
            Self::Program(talk) => &mut **talk,
            Self::Forger(forger) => &mut forger.node,
        }
    }
}

/// A member with the key that accepts links, and ignores the messages on them.
struct Forger {
    node: Node,
    links: BTreeMap<StreamId, Link>,
    /// The lane of each link that has greeted.
    lanes: BTreeMap<StreamId, u8>,
    sessions: BTreeMap<MemberId, Session>,
}

#[derive(Default)]
struct Session {
    /// Number of the earlier ones with this member.
    earlier: u64,
    /// Number of the next packet on each lane.
    packets: BTreeMap<u8, u64>,
}

impl Forger {
    /// Returns the frame that confirms a link, if the input has opened one.
    fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) -> Option<Vec<u8>> {
        let Some(link) = self.links.get_mut(&stream) else {
            self.node.handle_stream(now, stream, input);
            let AcceptedLink { link, opening, .. } = self.node.accept_link()?;
            let (session, mut lane) = (self.sessions.entry(link.peer()).or_default(), 0);
            for message in LinkMessages::new(&opening).flatten() {
                match message {
                    LinkMessage::Open(open) => lane = open.lane,
                    LinkMessage::Greeting(Greeting { known: None, .. }) => session.packets.clear(),
                    _ => {}
                }
            }
            self.links.insert(stream, link);
            return self.greeting(stream, lane);
        };
        match input {
            StreamInput::Data(mut bytes) => while let Ok(Some(_)) = self.node.read_link(link, &mut bytes) {},
            StreamInput::Finished | StreamInput::Failed => drop(self.links.remove(&stream)),
            _ => {}
        }
        None
    }

    /// Returns the first frame of a link, without a packet; `None` if it has greeted.
    fn greeting(&mut self, stream: StreamId, lane: u8) -> Option<Vec<u8>> {
        if self.lanes.contains_key(&stream) { None } else { self.frame(stream, lane, None, |_| {}) }
    }

    /// Returns the next frame of a link: its greeting if that is due, and a packet if `control` is set.
    fn frame(
        &mut self,
        stream: StreamId,
        lane: u8,
        control: Option<&[LinkMessage<'_>]>,
        fill: impl FnOnce(&mut FrameWriter<'_>),
    ) -> Option<Vec<u8>> {
        let (link, mut bytes, mut messages) = (self.links.get_mut(&stream)?, Vec::new(), Vec::new());
        let session = self.sessions.entry(link.peer()).or_default();
        let own = SessionEnd { run: self.node.local().epoch().get(), counter: session.earlier + 1 };
        let mut frame = self.node.link_frame(link, &mut bytes)?;
        let lane = *self.lanes.entry(stream).or_insert_with(|| {
            messages.extend(opening(own, lane));
            lane
        });
        if let Some(control) = control {
            let next = session.packets.entry(lane).or_default();
            messages.extend(control.iter().chain([&LinkMessage::Packet { number: *next, age: 0 }]));
            *next += 1;
        }
        assert!(messages.into_iter().all(|message| frame.push_link(message)), "they fit a frame");
        fill(&mut frame);
        frame.seal();
        Some(bytes)
    }
}

/// Returns the first messages of a link. Only the second lane has flow control, and one with the number 0 changes nothing.
fn opening<'a>(own: SessionEnd, lane: u8) -> impl Iterator<Item = LinkMessage<'a>> {
    let greeting = Greeting { own, known: None, forgotten: None, uptime: u32::MAX, is_tunnel: false };
    let flow = FlowControl { number: 0, window: 0, dropped: 0, cause: 0, paused: &[] };
    [
        LinkMessage::Open(LinkOpen::new(swim_talk::internal::VERSION, lane)),
        LinkMessage::Greeting(greeting),
        LinkMessage::Ack { next: 0 },
    ]
    .into_iter()
    .chain((lane == 1).then_some(LinkMessage::FlowControl(flow)))
}

/// A time in January 2026, in milliseconds since 1970, from which epochs count. Sequence numbers have only the low 32 bits
/// of an epoch. Those are 0 here, so that a forger guesses them.
pub(super) const EPOCH_BASE: u64 = 412 << 32;

/// Returns the name, address and first epoch of a member.
pub(super) fn identity(member: usize) -> Local {
    let local = local(number(member));
    Local { epoch: Epoch::new(EPOCH_BASE + local.epoch.get()).expect("a date"), ..local }
}

fn number(member: usize) -> u8 {
    u8::try_from(member).expect("there are few members")
}
