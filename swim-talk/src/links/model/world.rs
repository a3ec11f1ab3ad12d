//! A state of the model, its steps, and the rules. A broken rule panics with `broken law: ` and its name.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::rc::Rc;
use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{Greeting, LinkMessage, LinkMessages};
use swim_core::{Instant, State, StreamId, StreamInput, Transmit};

use super::end::{CHALLENGE, End, FRAME, ModelWire, body_of, epoch, member};
use super::{Fault, ORIGIN, Scenario};
use crate::config::TalkConfig;
use crate::header::{Header, Intent};
use crate::links::{Lane, LinkEvent, Room};
use crate::payload::Payload;
use crate::subject::Subject;
use crate::subscriptions::Stream;
use crate::topic::TopicId;

const TOPIC: TopicId = TopicId::from_raw(1);
/// Length of a message that is sent in two chunks, in bytes.
const LONG: usize = 4_200;
/// Length above which a frame fills the socket's buffer, so that its write completes only when it arrives.
const BUFFER: usize = 1_000;
/// Time after which a partition ends: later than each timeout of a link.
const PARTITION_MAX: Duration = Duration::from_secs(15);
/// Time after which a pause ends: later than an idle link is closed.
const PAUSE_MAX: Duration = Duration::from_secs(70);

#[derive(Clone, Hash)]
pub(super) struct World {
    pub(super) now: Instant,
    /// Shared with the state before, unless the step has changed them.
    ends: [Rc<End>; 2],
    connections: BTreeMap<u64, Connection>,
    messages: Vec<Message>,
    faults: u8,
    /// Time since which new connections are stalled, too.
    partition: Option<Instant>,
    pause: Pause,
    /// Cleared when a process ends, or has considered its peer dead for ten minutes.
    is_lossless: bool,
}

/// The pause of side 0 by side 1.
#[derive(Clone, Copy, PartialEq, Hash)]
enum Pause {
    Possible,
    Since(Instant),
    Over,
}

#[derive(Clone, Hash)]
struct Connection {
    dialler: usize,
    sockets: [Socket; 2],
    /// Packets on their way to each side.
    packets: [VecDeque<Packet>; 2],
    is_stalled: bool,
}

#[derive(Clone, Copy, Default, Hash)]
struct Socket {
    state: SocketState,
    /// Epoch of the process that has opened it.
    epoch: u8,
    /// Set once a frame shows that the peer uses the stream as a link.
    is_confirmed: bool,
    has_sent_fin: bool,
    has_received_fin: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Hash)]
enum SocketState {
    /// The node has it, until the dialler's first frame makes it a link.
    #[default]
    Listening,
    Link,
    Closed,
}

#[derive(Clone, PartialEq, Hash)]
enum Packet {
    Syn,
    SynAck,
    Challenge,
    Frame(Rc<[u8]>),
    Fin,
    Reset,
}

/// The history of a message. Its number is its index.
#[derive(Clone, Copy, Default, Debug, Hash)]
struct Message {
    from: usize,
    /// Set if its session has ended before its sender had an ack, or if its sender has restarted.
    is_reported: bool,
    is_refused: bool,
    has_arrived: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    // Steps that occur in the end.
    Deliver {
        id: u64,
        to: usize,
    },
    Poll(usize),
    Timeout(usize),
    LiftPause,
    // Steps that may never occur.
    Send(usize),
    Pause,
    /// A reset discards the data before it.
    Discard {
        id: u64,
        to: usize,
    },
    Resume(u64),
    Heal,
    LearnEpoch(usize),
    /// The peer of this side refutes its death.
    Refute(usize),
    // Faults.
    Stall(u64),
    Reset(u64),
    Refuse {
        id: u64,
        to: usize,
    },
    Partition,
    Kill(usize),
    PowerCycle(usize),
    /// This side declares its peer dead.
    DeclareDead(usize),
    Move(usize),
}

impl Connection {
    fn stream(&self, id: u64, side: usize) -> StreamId {
        if side == self.dialler { StreamId::Dialed(id) } else { StreamId::Accepted(id) }
    }

    /// Returns whether a link uses it, or may still do so.
    fn is_in_use(&self) -> bool {
        let acceptor = 1 - self.dialler;
        let has_frame = self.packets[acceptor].iter().any(|packet| matches!(packet, Packet::Frame(_)));
        self.sockets.iter().any(|socket| socket.state == SocketState::Link)
            || (has_frame && self.sockets[acceptor].state == SocketState::Listening)
    }
}

/// Possible steps.
impl World {
    pub(super) fn new(scenario: &Scenario) -> Self {
        Self {
            now: ORIGIN,
            ends: [0, 1].map(|side| Rc::new(End::new(ORIGIN, side, 1, 1))),
            connections: BTreeMap::new(),
            messages: Vec::new(),
            faults: scenario.max_faults,
            partition: None,
            pause: if scenario.has_pause { Pause::Possible } else { Pause::Over },
            is_lossless: true,
        }
    }

    /// Returns the steps of which one occurs in the end. Without any, the world is at rest.
    pub(super) fn due_steps(&self) -> Vec<Step> {
        if self.partition.is_some_and(|since| self.now.since(since) >= PARTITION_MAX) {
            return alloc::vec![Step::Heal];
        }
        let mut steps = Vec::new();
        for side in 0..2 {
            if self.ends[side].links.has_output() {
                steps.push(Step::Poll(side));
            }
            for (&id, connection) in &self.connections {
                if !connection.is_stalled && !connection.packets[side].is_empty() {
                    steps.push(Step::Deliver { id, to: side });
                }
            }
        }
        // Time passes only while nothing can be delivered. A delay is a stall that ends.
        let deadlines = [0, 1].map(|side| self.ends[side].links.next_deadline());
        let first = deadlines.into_iter().flatten().min();
        let until = if steps.is_empty() { first.max(Some(self.now)) } else { Some(self.now) };
        for (side, deadline) in deadlines.into_iter().enumerate() {
            if deadline.is_some() && deadline <= until {
                steps.push(Step::Timeout(side));
            }
        }
        match self.pause {
            Pause::Since(since) if steps.is_empty() || self.now.since(since) >= PAUSE_MAX => {
                alloc::vec![Step::LiftPause]
            }
            _ => steps,
        }
    }

    fn has_arrived_on_open_link(&self) -> bool {
        self.messages.iter().any(|message| message.has_arrived)
            && self.ends[1].links.has_link(member(0), Lane::Bulk)
    }

    /// Returns the steps that may occur now, or never.
    pub(super) fn optional_steps(&self, scenario: &Scenario) -> Vec<Step> {
        let mut steps = Vec::new();
        let allows = |fault| self.faults > 0 && scenario.faults.contains(&fault);
        for side in 0..2 {
            let view = self.ends[side].view;
            let sent = self.messages.iter().filter(|message| message.from == side).count();
            if view.peer_state == State::Dead {
                steps.push(Step::Refute(side));
            } else if sent < scenario.messages[side] {
                steps.push(Step::Send(side));
            }
            if view.peer_epoch < self.ends[1 - side].view.epoch {
                steps.push(Step::LearnEpoch(side));
            }
            // Without a connection, these faults change nothing.
            if !self.connections.is_empty() {
                if allows(Fault::Restart) {
                    steps.extend([Step::Kill(side), Step::PowerCycle(side)]);
                }
                if allows(Fault::Death) && view.peer_state == State::Alive {
                    steps.push(Step::DeclareDead(side));
                }
                if allows(Fault::Move) {
                    steps.push(Step::Move(side));
                }
            }
        }
        match self.pause {
            // An inbox becomes full when a message arrives, so its link is open.
            Pause::Possible if self.has_arrived_on_open_link() => steps.push(Step::Pause),
            Pause::Since(_) => steps.push(Step::LiftPause),
            _ => {}
        }
        if self.partition.is_some() {
            steps.push(Step::Heal);
        } else if allows(Fault::Partition) && !self.connections.is_empty() {
            steps.push(Step::Partition);
        }
        for (&id, connection) in &self.connections {
            if connection.is_stalled {
                if self.partition.is_none() {
                    steps.push(Step::Resume(id));
                }
                continue;
            }
            if allows(Fault::Stall) {
                steps.push(Step::Stall(id));
            }
            if allows(Fault::Reset) {
                steps.push(Step::Reset(id));
            }
            for to in 0..2 {
                let packets = &connection.packets[to];
                let state = connection.sockets[to].state;
                if state == SocketState::Link && packets.iter().skip(1).any(|packet| *packet == Packet::Reset)
                {
                    steps.push(Step::Discard { id, to });
                }
                let is_request =
                    state == SocketState::Listening && matches!(packets.front(), Some(Packet::Frame(_)));
                if is_request && allows(Fault::Refusal) {
                    steps.push(Step::Refuse { id, to });
                }
            }
        }
        steps
    }
}

/// Effects of steps.
impl World {
    pub(super) fn apply(&mut self, scenario: &Scenario, step: Step) {
        let config = TalkConfig::default();
        let now = self.now;
        match step {
            Step::Deliver { id, to } => self.deliver(&config, id, to),
            Step::Poll(side) => self.poll(side),
            Step::Timeout(side) => {
                self.now = now.max(self.ends[side].links.next_deadline().expect("a deadline"));
                let now = self.now;
                self.end(side).with(now, &config, |links, mut cx| links.handle_timeout(&mut cx, |_| false));
            }
            Step::Send(side) => self.send(scenario, side),
            Step::Pause => {
                self.pause = Pause::Since(now);
                self.end(1).links.pause(member(0), [TOPIC.raw()].into_iter());
            }
            Step::LiftPause => {
                self.pause = Pause::Over;
                self.end(1).links.pause(member(0), [].into_iter());
            }
            Step::Discard { id, to } => {
                self.connection(id).packets[to] = [Packet::Reset].into();
                self.deliver(&config, id, to);
            }
            Step::Resume(id) => self.connection(id).is_stalled = false,
            Step::Heal => {
                self.partition = None;
                for connection in self.connections.values_mut() {
                    connection.is_stalled = false;
                }
            }
            Step::LearnEpoch(side) => {
                let epoch = self.ends[1 - side].view.epoch;
                let end = self.end(side);
                end.view.peer_epoch = epoch;
                end.view.peer_state = State::Alive;
                end.on_members_changed(now);
            }
            Step::Refute(side) => {
                self.end(1 - side).links.probe_all();
                self.end(side).view.peer_state = State::Alive;
                self.end(side).on_members_changed(now);
            }
            fault => self.inject(fault),
        }
        for side in 0..2 {
            self.take_results(side);
            if !scenario.has_late_polls && self.ends[side].links.has_output() {
                self.poll(side);
            }
        }
        self.check_confirmed();
        self.connections.retain(|_, connection| connection.is_in_use());
        // History that no rule reads any more would only multiply the states.
        for message in self.messages.iter_mut().filter(|message| message.has_arrived) {
            message.is_reported = false;
        }
        // Ids are used again, so that equal states are recognised.
        let has_output = self.ends.iter().any(|end| end.links.has_output());
        if self.connections.is_empty() && !has_output {
            for side in 0..2 {
                if self.ends[side].view.dials > 0 {
                    self.end(side).view.dials = 0;
                }
            }
        }
        assert!(
            self.now.since(ORIGIN) < Duration::from_secs(7_200),
            "broken law: nothing at rest: timers run for hours"
        );
    }

    fn inject(&mut self, fault: Step) {
        let now = self.now;
        self.faults -= 1;
        match fault {
            Step::Stall(id) => self.connection(id).is_stalled = true,
            Step::Reset(id) => self.connection(id).packets = [[Packet::Reset].into(), [Packet::Reset].into()],
            Step::Refuse { id, to } => {
                let config = TalkConfig { max_links: 0, ..TalkConfig::default() };
                self.deliver(&config, id, to);
            }
            Step::Partition => {
                self.partition = Some(now);
                for connection in self.connections.values_mut() {
                    connection.is_stalled = true;
                }
            }
            Step::Kill(side) | Step::PowerCycle(side) => {
                for connection in self.connections.values_mut() {
                    let socket = &mut connection.sockets[side];
                    // A connection whose SYN is on its way reaches the next process.
                    if socket.epoch == 0 || socket.state == SocketState::Closed {
                        continue;
                    }
                    socket.state = SocketState::Closed;
                    if matches!(fault, Step::Kill(_)) && !socket.has_sent_fin {
                        connection.packets[1 - side].push_back(Packet::Fin);
                    }
                }
                for message in self.messages.iter_mut().filter(|message| message.from == side) {
                    message.is_reported = true;
                }
                let epochs = [0, 1].map(|side| self.ends[side].view.epoch);
                self.is_lossless = false;
                self.ends[side] = Rc::new(End::new(now, side, epochs[side] + 1, epochs[1 - side]));
            }
            Step::DeclareDead(side) => {
                self.end(side).view.peer_state = State::Dead;
                self.end(side).view.peer_since = now;
                self.end(side).on_members_changed(now);
            }
            Step::Move(side) => {
                self.end(side).view.port += 1;
                self.end(side).on_members_changed(now);
            }
            step => unreachable!("{step:?} is not a fault"),
        }
    }

    fn send(&mut self, scenario: &Scenario, side: usize) {
        let number = u8::try_from(self.messages.len()).expect("a few messages");
        let is_first = self.messages.iter().all(|message| message.from != side);
        let len = if scenario.has_long_message && is_first && side == 0 { LONG } else { 1 };
        let payload =
            Payload::message(Subject::new(&TOPIC, ""), Intent::Tell, None, alloc::vec![number; len].into());
        let (now, to) = (self.now, member(1 - side));
        let is_refused = self.end(side).with(now, &TalkConfig::default(), |links, cx| {
            let is_refused = links.room(now, to, Stream::UNLISTED, Some(&TOPIC), len) != Room::Free;
            if !is_refused {
                links.push_to_stream(cx, to, Stream::UNLISTED, payload);
            }
            is_refused
        });
        self.messages.push(Message { from: side, is_refused, ..Message::default() });
    }

    /// Delivers the next packet of a connection, as TCP and the node's handshake do.
    fn deliver(&mut self, config: &TalkConfig, id: u64, to: usize) {
        let now = self.now;
        let own_epoch = self.ends[to].view.epoch;
        let connection = self.connection(id);
        let packet = connection.packets[to].pop_front().expect("a packet");
        let peer = connection.sockets[1 - to];
        let socket = &mut connection.sockets[to];
        let replies = &mut connection.packets[1 - to];
        let is_blocking = matches!(&packet, Packet::Frame(body) if body.len() > BUFFER);
        match (socket.state, packet) {
            (SocketState::Closed, Packet::Reset) => {}
            (SocketState::Closed, _) => {
                if !replies.contains(&Packet::Reset) {
                    replies.push_back(Packet::Reset);
                }
            }
            (SocketState::Listening, Packet::Syn) => {
                socket.epoch = own_epoch;
                replies.extend([Packet::SynAck, Packet::Challenge]);
            }
            (SocketState::Listening, Packet::Frame(body)) => {
                socket.state = SocketState::Link;
                socket.is_confirmed = true;
                let stream = StreamId::Accepted(id);
                let peer_epoch = epoch(peer.epoch);
                let wire = ModelWire { stream, peer: member(1 - to), epoch: peer_epoch, is_ready: true };
                self.end(to)
                    .with(now, config, |links, mut cx| links.accept(&mut cx, wire, None, &body, &mut []));
            }
            // The node drops a stream that ends without a request.
            (SocketState::Listening, _) => {
                socket.state = SocketState::Closed;
                replies.push_back(Packet::Reset);
            }
            (SocketState::Link, Packet::Syn) => unreachable!("only an acceptor receives SYN"),
            (SocketState::Link, Packet::SynAck) => self.input(id, to, StreamInput::Connected),
            (SocketState::Link, Packet::Challenge) => {
                self.input(id, to, StreamInput::Data(&mut [CHALLENGE, peer.epoch]));
            }
            (SocketState::Link, Packet::Frame(body)) => {
                socket.is_confirmed = true;
                self.input(id, to, StreamInput::Data(&mut [&[FRAME], &*body].concat()));
            }
            (SocketState::Link, Packet::Fin) => {
                socket.has_received_fin = true;
                if socket.has_sent_fin {
                    socket.state = SocketState::Closed;
                }
                self.input(id, to, StreamInput::Finished);
            }
            (SocketState::Link, Packet::Reset) => {
                socket.state = SocketState::Closed;
                self.input(id, to, StreamInput::Failed);
            }
        }
        if is_blocking && peer.state == SocketState::Link {
            self.input(id, 1 - to, StreamInput::Written);
        }
    }

    fn input(&mut self, id: u64, side: usize, input: StreamInput<'_>) {
        let stream = self.connections[&id].stream(id, side);
        let now = self.now;
        self.end(side).with(now, &TalkConfig::default(), |links, mut cx| {
            links.handle_stream(&mut cx, stream, input);
        });
    }

    /// Carries out all output of one end.
    fn poll(&mut self, side: usize) {
        let now = self.now;
        let config = TalkConfig::default();
        let mut buf = Vec::new();
        loop {
            let transmit =
                self.end(side).with(now, &config, |links, mut cx| links.next_transmit(&mut cx, &mut buf));
            self.take_results(side);
            match transmit {
                None => return,
                Some(Transmit::Connect { stream, .. }) => {
                    let mut connection = Connection {
                        dialler: side,
                        sockets: [Socket::default(); 2],
                        packets: [VecDeque::new(), VecDeque::new()],
                        is_stalled: self.partition.is_some(),
                    };
                    connection.sockets[side].state = SocketState::Link;
                    connection.sockets[side].epoch = self.ends[side].view.epoch;
                    connection.packets[1 - side].push_back(Packet::Syn);
                    self.connections.insert(id_of(stream), connection);
                }
                Some(Transmit::Write { stream }) => {
                    self.write(id_of(stream), side, body_of(&mut buf));
                }
                Some(Transmit::Finish { stream }) => {
                    let connection = self.connection(id_of(stream));
                    let socket = &mut connection.sockets[side];
                    socket.has_sent_fin = true;
                    if socket.has_received_fin {
                        socket.state = SocketState::Closed;
                    }
                    connection.packets[1 - side].push_back(Packet::Fin);
                }
                Some(Transmit::Abort { stream }) => {
                    let connection = self.connection(id_of(stream));
                    connection.sockets[side].state = SocketState::Closed;
                    connection.packets[1 - side].push_back(Packet::Reset);
                }
                Some(Transmit::Datagram { .. }) => unreachable!("links send no datagrams"),
            }
        }
    }

    fn write(&mut self, id: u64, side: usize, body: &[u8]) {
        let socket = self.connections[&id].sockets[side];
        assert!(socket.state == SocketState::Link && !socket.has_sent_fin, "a closed stream is written");
        let has = |matches: fn(LinkMessage<'_>) -> bool| LinkMessages::new(body).flatten().any(matches);
        let is_first_flight = has(|it| matches!(it, LinkMessage::Greeting(Greeting { known: None, .. })))
            && has(|it| matches!(it, LinkMessage::Packet { number: 0, .. }));
        assert!(
            socket.is_confirmed || is_first_flight || !has(|it| matches!(it, LinkMessage::Packet { .. })),
            "broken law: only a first flight precedes the peer's greeting: a packet is written on {id}"
        );
        let pauses = has(|it| matches!(it, LinkMessage::FlowControl(flow) if !flow.paused.is_empty()));
        assert!(
            !pauses || matches!(self.pause, Pause::Since(_)),
            "broken law: a pause ends: {side} repeats it after its end"
        );
        let body: Rc<[u8]> = body.into();
        let is_blocking = body.len() > BUFFER;
        self.connection(id).packets[1 - side].push_back(Packet::Frame(body));
        if !is_blocking {
            self.input(id, side, StreamInput::Written);
        }
    }

    fn end(&mut self, side: usize) -> &mut End {
        Rc::make_mut(&mut self.ends[side])
    }

    fn connection(&mut self, id: u64) -> &mut Connection {
        self.connections.get_mut(&id).expect("a stream in use has a connection")
    }
}

/// Rules.
impl World {
    /// Takes the events and the received messages of one end.
    fn take_results(&mut self, side: usize) {
        while !self.ends[side].links.events.is_empty() {
            let Some(LinkEvent::Ended(..)) = self.end(side).links.events.pop_front() else { continue };
            let view = self.ends[side].view;
            self.is_lossless &=
                view.peer_state != State::Dead || self.now.since(view.peer_since).as_secs() < 600;
            assert!(
                !self.is_lossless,
                "broken law: only a session's end loses: that of {side} has ended without a reason"
            );
            for number in 0..self.messages.len() {
                let is_lost = self.messages[number].from == side && !self.is_in_flight(number);
                self.messages[number].is_reported |= is_lost;
            }
        }
        while !self.ends[side].links.received.is_empty() {
            let received = self.end(side).links.received.pop_front().expect("a message");
            let (Header::Tell { .. }, Some(&number)) = (received.header, received.body.first()) else {
                panic!("broken law: whole messages: {:?}", received.header)
            };
            let number = usize::from(number);
            let is_whole =
                [1, LONG].contains(&received.body.len()) && received.body.last() == received.body.first();
            assert!(is_whole, "broken law: whole messages: {number} has {} bytes", received.body.len());
            let message = self.messages[number];
            assert!(
                !message.has_arrived && !message.is_refused,
                "broken law: at most once: {number} is {message:?}"
            );
            let mut later = self.messages[number + 1..].iter().filter(|later| later.from == message.from);
            let is_overtaken = later.any(|later| later.has_arrived);
            assert!(!is_overtaken, "broken law: in order: message {number} was overtaken");
            self.messages[number].has_arrived = true;
        }
    }

    /// Returns whether a message is queued at its sender, or has no ack.
    fn is_in_flight(&self, number: usize) -> bool {
        let from = self.messages[number].from;
        let mut pending = self.ends[from].links.pending((member(1 - from), Lane::Bulk));
        pending.any(|payload| usize::from(payload.body[0]) == number)
    }

    fn check_confirmed(&self) {
        for (number, message) in self.messages.iter().enumerate() {
            let is_settled = message.has_arrived || message.is_refused || message.is_reported;
            assert!(
                is_settled || self.is_in_flight(number),
                "broken law: arrived means confirmed: message {number} has vanished"
            );
        }
    }

    /// Checks a world in which no step is due.
    pub(super) fn check_rest(&self) {
        for (number, message) in self.messages.iter().enumerate() {
            let is_settled = message.has_arrived || message.is_refused || message.is_reported;
            assert!(is_settled, "broken law: whoever has packets, dials: message {number} is {message:?}");
        }
        for (side, end) in self.ends.iter().enumerate() {
            let links = &end.links;
            assert!(links.pausing_members().next().is_none(), "broken law: a pause ends: {side} still waits");
            let streams: Vec<_> = links.links.keys().collect();
            assert!(streams.is_empty(), "broken law: nothing at rest: {side} has {streams:?}");
            assert!(links.lanes.iter().next().is_none(), "broken law: nothing at rest: {side} has a lane");
            assert_eq!(
                (links.lanes.queued.total(), links.peers.unacked),
                (0, 0),
                "broken law: nothing at rest: {side} counts bytes"
            );
        }
    }
}

fn id_of(stream: StreamId) -> u64 {
    let (StreamId::Dialed(id) | StreamId::Accepted(id)) = stream;
    id
}
