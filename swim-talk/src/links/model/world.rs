//! A state of the model, its steps, and the rules. A broken rule panics with its name.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::rc::Rc;
use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{LinkMessage, LinkMessages};
use swim_core::{Instant, State, StreamId, StreamInput, Transmit};

use super::end::{CHALLENGE, End, FRAME, ModelWire, as_version_1, body_of, epoch, member};
use super::{Fault, ORIGIN, Peer, Scenario};
use crate::config::TalkConfig;
use crate::header::{Header, LinkId, Payload};
use crate::links::state::LinkState;
use crate::links::{Lane, LinkEvent};

/// Length of a message that is sent in two fragments, in bytes.
const LONG: usize = 4_200;
/// Length above which a frame fills the socket's buffer, so that its write completes only when it arrives.
const BUFFER: usize = 1_000;
/// Time after which TCP gives up.
const TCP_TIMEOUT: Duration = Duration::from_secs(900);
/// Time without input before which no link is stalled; see `docs/wire.md`.
const STALL: Duration = Duration::from_millis(1_250);

#[derive(Clone, Hash)]
pub(super) struct World {
    pub(super) now: Instant,
    /// Shared with the state before, unless the step has changed them.
    ends: [Rc<End>; 2],
    connections: BTreeMap<u64, Connection>,
    messages: Vec<Message>,
    /// The messages that have arrived, as requests that wait for a response. Empty unless the scenario has requests.
    requests: Vec<Request>,
    faults: u8,
    /// Set while new connections are stalled, too.
    is_partitioned: bool,
    /// Cleared by any fault other than one stall of an open link with receipts.
    is_lossless: bool,
}

#[derive(Clone, Hash)]
struct Connection {
    dialler: usize,
    sockets: [Socket; 2],
    /// Packets on their way to each side.
    packets: [VecDeque<Packet>; 2],
    is_stalled: bool,
    /// Set if it is or was stalled, and has no receipts.
    has_stalled: bool,
}

#[derive(Clone, Copy, Default, Hash)]
struct Socket {
    state: SocketState,
    /// Epoch of the process that has opened it.
    epoch: u8,
    /// Set once a frame shows that the peer uses the stream as a link, or no such frame is to be expected.
    is_confirmed: bool,
    /// Set if it was confirmed when its end learned of a later epoch of the peer.
    is_outdated: bool,
    has_sent_fin: bool,
    has_received_fin: bool,
    last_input: Instant,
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
    is_written: bool,
    /// Set if its sender had an event after its last write, or has restarted.
    is_reported: bool,
    is_returned: bool,
    has_arrived: bool,
}

#[derive(Clone, Copy, Debug, Hash)]
struct Request {
    callee: usize,
    /// The connection on which it has arrived, or the one that has resumed it.
    connection: u64,
    /// The link that the callee has recorded for it.
    link: LinkId,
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
    TcpTimeout {
        id: u64,
        side: usize,
    },
    // Steps that may never occur.
    Send(usize),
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
            requests: Vec::new(),
            faults: scenario.max_faults,
            is_partitioned: false,
            is_lossless: true,
        }
    }

    /// Returns the steps of which one occurs in the end. Without any, the world is at rest.
    pub(super) fn due_steps(&self, scenario: &Scenario) -> Vec<Step> {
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
        if steps.is_empty() {
            for (&id, connection) in &self.connections {
                for (side, socket) in connection.sockets.iter().enumerate() {
                    // Without receipts, only TCP ends a stream that hangs.
                    let has_receipts = scenario.peer == Peer::Current;
                    if socket.state == SocketState::Link && socket.has_sent_fin && !has_receipts {
                        steps.push(Step::TcpTimeout { id, side });
                    }
                }
            }
        }
        steps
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
        if self.is_partitioned {
            steps.push(Step::Heal);
        } else if allows(Fault::Partition) && !self.connections.is_empty() {
            steps.push(Step::Partition);
        }
        for (&id, connection) in &self.connections {
            if connection.is_stalled {
                if !self.is_partitioned {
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
            Step::Deliver { id, to } => self.deliver(scenario, &config, id, to),
            Step::Poll(side) => self.poll(scenario, side),
            Step::Timeout(side) => {
                self.now = now.max(self.ends[side].links.next_deadline().expect("a deadline"));
                let now = self.now;
                self.end(side).with(now, &config, |links, mut cx| links.handle_timeout(&mut cx, |_| false));
            }
            Step::TcpTimeout { id, side } => {
                self.now = now + TCP_TIMEOUT;
                let connection = self.connection(id);
                connection.sockets[side].state = SocketState::Closed;
                connection.packets[1 - side].clear();
                self.input(id, side, StreamInput::Failed);
            }
            Step::Send(side) => self.send(scenario, side),
            Step::Discard { id, to } => {
                self.connection(id).packets[to] = [Packet::Reset].into();
                self.deliver(scenario, &config, id, to);
            }
            Step::Resume(id) => self.connection(id).is_stalled = false,
            Step::Heal => {
                self.is_partitioned = false;
                for connection in self.connections.values_mut() {
                    connection.is_stalled = false;
                }
            }
            Step::LearnEpoch(side) => {
                let epoch = self.ends[1 - side].view.epoch;
                self.record_epoch(side, epoch);
                let end = self.end(side);
                end.view.peer_epoch = epoch;
                end.view.peer_state = State::Alive;
                end.on_members_changed(now);
            }
            Step::Refute(side) => {
                self.end(1 - side).with(now, &config, |links, mut cx| links.replace_all(&mut cx));
                self.end(side).view.peer_state = State::Alive;
                self.end(side).on_members_changed(now);
            }
            fault => self.inject(scenario, fault),
        }
        for side in 0..2 {
            self.take_results(side);
            if !scenario.has_late_polls && self.ends[side].links.has_output() {
                self.poll(scenario, side);
            }
        }
        self.check_requests(scenario);
        if scenario.peer != Peer::Current {
            self.excuse_hanging_messages();
        }
        self.connections.retain(|_, connection| connection.is_in_use());
        // History that no rule reads any more would only multiply the states.
        for message in self.messages.iter_mut().filter(|message| message.has_arrived) {
            message.is_reported = false;
        }
        for socket in self.connections.values_mut().flat_map(|connection| &mut connection.sockets) {
            if socket.state != SocketState::Link || self.now.since(socket.last_input) >= STALL {
                socket.last_input = Instant::ZERO;
            }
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
        assert!(self.now.since(ORIGIN) < 20 * TCP_TIMEOUT, "nothing at rest: timers run for hours");
    }

    fn inject(&mut self, scenario: &Scenario, fault: Step) {
        let now = self.now;
        let is_first = self.faults == scenario.max_faults;
        self.faults -= 1;
        self.is_lossless = false;
        match fault {
            Step::Stall(id) => {
                let connection = self.connection(id);
                connection.is_stalled = true;
                let streams = [0, 1].map(|side| connection.stream(id, side));
                let is_open = |side: usize| {
                    let link = self.ends[side].links.links.get(&streams[side]);
                    link.is_some_and(|link| link.state.can_carry())
                };
                self.is_lossless = is_first && scenario.peer == Peer::Current && is_open(0) && is_open(1);
            }
            Step::Reset(id) => self.connection(id).packets = [[Packet::Reset].into(), [Packet::Reset].into()],
            Step::Refuse { id, to } => {
                let config = TalkConfig { max_links: 0, ..TalkConfig::default() };
                self.deliver(scenario, &config, id, to);
            }
            Step::Partition => {
                self.is_partitioned = true;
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
                self.requests.retain(|request| request.callee != side);
                self.ends[side] = Rc::new(End::new(now, side, epochs[side] + 1, epochs[1 - side]));
            }
            Step::DeclareDead(side) => {
                self.end(side).view.peer_state = State::Dead;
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
        let payload = Payload::new(Header::Cancel { call: number.into() }, alloc::vec![number; len].into());
        let now = self.now;
        let queued = self.end(side).with(now, &TalkConfig::default(), |links, cx| {
            links.push(cx, member(1 - side), Lane::Bulk, payload)
        });
        self.messages.push(Message { from: side, is_returned: queued.is_err(), ..Message::default() });
    }

    /// Delivers the next packet of a connection, as TCP and the node's handshake do.
    fn deliver(&mut self, scenario: &Scenario, config: &TalkConfig, id: u64, to: usize) {
        let now = self.now;
        let own_epoch = self.ends[to].view.epoch;
        let connection = self.connection(id);
        let packet = connection.packets[to].pop_front().expect("a packet");
        let peer = connection.sockets[1 - to];
        let socket = &mut connection.sockets[to];
        let replies = &mut connection.packets[1 - to];
        let is_blocking = matches!(&packet, Packet::Frame(body) if body.len() > BUFFER);
        let resumed = if let Packet::Frame(body) = &packet { resumed_by(body) } else { None };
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
                socket.last_input = now;
                let stream = StreamId::Accepted(id);
                let peer_epoch = epoch(peer.epoch);
                let wire = ModelWire {
                    stream,
                    peer: member(1 - to),
                    epoch: peer_epoch,
                    is_ready: true,
                    confirms: false,
                };
                self.record_epoch(to, peer.epoch);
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
                let confirms = scenario.peer != Peer::WithoutConfirmation;
                socket.is_confirmed = !confirms;
                let before = self.retired(to);
                self.input(id, to, StreamInput::Data(&mut [CHALLENGE, peer.epoch, confirms.into()]));
                for old in self.retired(to).into_iter().filter(|old| !before.contains(old)) {
                    let silence = now.since(self.connections[&old].sockets[to].last_input);
                    assert!(
                        silence >= STALL,
                        "replaced only by a working link: {old} had input {silence:?} ago"
                    );
                }
            }
            (SocketState::Link, Packet::Frame(body)) => {
                socket.is_confirmed = true;
                socket.last_input = now;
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
        if scenario.has_requests {
            self.record_requests(id, to, resumed);
        }
        if is_blocking && peer.state == SocketState::Link {
            self.input(id, 1 - to, StreamInput::Written);
        }
    }

    fn input(&mut self, id: u64, side: usize, input: StreamInput<'_>) {
        let stream = self.connections[&id].stream(id, side);
        let now = self.now;
        self.end(side).with(now, &TalkConfig::default(), |links, mut cx| {
            links.handle_stream(&mut cx, stream, input, |_| false);
        });
    }

    /// Carries out all output of one end.
    fn poll(&mut self, scenario: &Scenario, side: usize) {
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
                        is_stalled: self.is_partitioned,
                        has_stalled: false,
                    };
                    connection.sockets[side].state = SocketState::Link;
                    connection.sockets[side].epoch = self.ends[side].view.epoch;
                    connection.packets[1 - side].push_back(Packet::Syn);
                    self.connections.insert(id_of(stream), connection);
                }
                Some(Transmit::Write { stream }) => {
                    self.write(scenario, id_of(stream), side, body_of(&mut buf));
                }
                Some(Transmit::Finish { stream }) => {
                    let connection = self.connection(id_of(stream));
                    let socket = &mut connection.sockets[side];
                    socket.has_sent_fin = true;
                    if socket.has_received_fin {
                        socket.state = SocketState::Closed;
                    }
                    connection.packets[1 - side].push_back(Packet::Fin);
                    // A link that is closed as idle is not replaced.
                    if connection.is_stalled {
                        self.is_lossless = false;
                    }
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

    fn write(&mut self, scenario: &Scenario, id: u64, side: usize, body: &[u8]) {
        let socket = self.connections[&id].sockets[side];
        assert!(socket.state == SocketState::Link && !socket.has_sent_fin, "a closed stream is written");
        for message in LinkMessages::new(body) {
            let Ok(
                LinkMessage::Payload([.., number])
                | LinkMessage::Fragment { bytes: [.., number], .. }
                | LinkMessage::Chunk { bytes: [.., number], .. },
            ) = message
            else {
                continue;
            };
            assert!(socket.is_confirmed, "accepted first: message {number} is written on {id}");
            assert!(!socket.has_received_fin, "nothing after FIN: message {number} is written on {id}");
            assert!(!socket.is_outdated, "no earlier epoch: message {number} is written on {id}");
            let message = &mut self.messages[usize::from(*number)];
            message.is_written = true;
            message.is_reported = false;
        }
        let body: Rc<[u8]> =
            if scenario.peer == Peer::Current { body.into() } else { as_version_1(body).into() };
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
            match self.end(side).links.events.pop_front().expect("an event") {
                LinkEvent::Undelivered(_, payload) => {
                    let message = &mut self.messages[usize::from(payload.body[0])];
                    assert!(!message.has_arrived, "at most once: a message is returned after it has arrived");
                    assert!(!self.is_lossless, "a stall loses nothing: a message is returned");
                    message.is_returned = true;
                }
                event @ (LinkEvent::MaybeLost(_) | LinkEvent::Unreachable(..) | LinkEvent::Broken { .. }) => {
                    let is_broken = matches!(event, LinkEvent::Broken { .. });
                    assert!(
                        !(is_broken && self.is_lossless),
                        "a stall loses nothing: a link of {side} breaks"
                    );
                    for message in self.messages.iter_mut().filter(|message| message.from == side) {
                        message.is_reported |= message.is_written;
                    }
                }
            }
        }
        while !self.ends[side].links.received.is_empty() {
            let received = self.end(side).links.received.pop_front().expect("a message");
            let Header::Cancel { call } = received.header else {
                panic!("whole messages: {:?}", received.header)
            };
            let number = call as usize;
            let is_whole =
                [1, LONG].contains(&received.body.len()) && received.body.last() == received.body.first();
            assert!(is_whole, "whole messages: {number} has {} bytes", received.body.len());
            let message = self.messages[number];
            assert!(!message.has_arrived && !message.is_returned, "at most once: {number} is {message:?}");
            let mut later = self.messages[number + 1..].iter().filter(|later| later.from == message.from);
            let is_overtaken = later.any(|later| later.has_arrived);
            assert!(!is_overtaken || message.is_reported, "in order: message {number} was overtaken");
            self.messages[number].has_arrived = true;
        }
    }

    /// Records the requests that a connection has just delivered, or has taken over from the one that it has `resumed`.
    fn record_requests(&mut self, connection: u64, callee: usize, resumed: Option<u64>) {
        let links = &self.ends[callee].links;
        if !links.events.iter().any(|event| matches!(event, LinkEvent::Broken { .. })) {
            for request in
                self.requests.iter_mut().filter(|it| it.callee == callee && Some(it.connection) == resumed)
            {
                request.connection = connection;
            }
        }
        self.requests.extend(links.received.iter().map(|received| Request {
            callee,
            connection,
            link: received.link,
        }));
    }

    /// Checks that a break would now end exactly those requests whose connection neither works nor is being resumed.
    fn check_requests(&mut self, scenario: &Scenario) {
        let ends = &self.ends;
        self.requests.retain(|request| {
            let links = &ends[request.callee].links;
            let works = links.links.iter().any(|(&stream, link)| match &link.state {
                LinkState::Requested { handover: Some(handover) } => handover.own.link == request.connection,
                state => state.can_carry() && id_of(stream) == request.connection,
            });
            let survives = links.survivors(member(1 - request.callee), false).includes(request.link, false);
            // An earlier release would never cancel a request that it has given up.
            assert_eq!(
                survives,
                works && scenario.peer == Peer::Current,
                "broken law: a request belongs to its link: {request:?}"
            );
            works
        });
    }

    /// The exception to "no silent loss": without receipts, a link is closed while its last frames hang.
    fn excuse_hanging_messages(&mut self) {
        for connection in self.connections.values_mut() {
            connection.has_stalled |= connection.is_stalled;
            for (side, socket) in connection.sockets.iter().enumerate() {
                if connection.has_stalled && socket.has_sent_fin && socket.state == SocketState::Closed {
                    for message in self.messages.iter_mut().filter(|message| message.from == side) {
                        message.is_reported |= message.is_written;
                    }
                }
            }
        }
    }

    /// Records that one end learns an epoch of its peer.
    fn record_epoch(&mut self, side: usize, epoch: u8) {
        for connection in self.connections.values_mut() {
            if connection.sockets[side].is_confirmed && connection.sockets[1 - side].epoch < epoch {
                connection.sockets[side].is_outdated = true;
            }
        }
    }

    /// Returns the connections of the retired links of one end.
    fn retired(&self, side: usize) -> Vec<u64> {
        let links = self.ends[side].links.links.iter();
        let retired = links.filter(|(_, link)| matches!(link.state, LinkState::Retired { .. }));
        retired.map(|(&stream, _)| id_of(stream)).collect()
    }

    /// Checks a world in which no step is due.
    pub(super) fn check_rest(&self) {
        for (number, message) in self.messages.iter().enumerate() {
            let is_settled = message.has_arrived || message.is_returned || message.is_reported;
            assert!(is_settled, "no silent loss: message {number} is {message:?}");
            assert!(
                message.has_arrived || !self.is_lossless,
                "a stall loses nothing: message {number} is lost"
            );
        }
        for (side, end) in self.ends.iter().enumerate() {
            let links = &end.links;
            let streams: Vec<_> = links.links.keys().collect();
            assert!(streams.is_empty(), "nothing at rest: {side} has {streams:?}");
            assert!(links.members().is_empty(), "nothing at rest: {side} has a lane");
            assert_eq!(
                (links.lanes.queued.total(), links.incomplete),
                (0, 0),
                "nothing at rest: {side} counts bytes"
            );
        }
    }
}

/// Returns the connection that a frame resumes.
fn resumed_by(frame: &[u8]) -> Option<u64> {
    LinkMessages::new(frame).find_map(|message| match message {
        Ok(LinkMessage::Resume { link, .. }) => Some(link),
        _ => None,
    })
}

fn id_of(stream: StreamId) -> u64 {
    let (StreamId::Dialed(id) | StreamId::Accepted(id)) = stream;
    id
}
