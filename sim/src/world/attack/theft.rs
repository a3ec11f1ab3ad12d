//! An attacker with the stolen files of one member: its identity, and the key that all members share.
//!
//! It runs a node with that identity. In its own name, it also sends messages that no node would, sealed for the receiver alone.
//! In the names of others it seals them with the shared key. And it repeats datagrams and streams that it has recorded.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::time::Duration;

use swim_codec::{
    Certificate, Challenge, Claim, Echo, Fingerprint, FrameWriter, Greeting, HEADER_LEN, Header, LinkMessage,
    LinkOpen, Message, Nonce, Ping, Proof, Proofs, Register, Sequence, SessionEnd, Status,
};
use swim_core::internal::Link;
use swim_core::internal::NodeInternals as _;
use swim_core::{
    Addr, Epoch, Incarnation, Instant, Keyring, Local, Machine, MemberId, Name, Node, Peer, StreamId,
    StreamInput, Transmit,
};

use crate::engine::fault::Eavesdropper;
use crate::laws::theft::{Theft, lie};
use crate::world::population::Population;
use crate::world::program::TOPICS;
use crate::world::{Participant, World};
use crate::{Cluster, ExternalPeer, Letter, Mailbox, NodeId, Rng};

/// Interval in which the rogue node receives and sends.
const TICK: Duration = Duration::from_millis(5);

const DATAGRAM_MAX: usize = 1_400;
/// Position of the sequence in a frame.
const SEQUENCE: Range<usize> = 26..32;
/// Maximum number of certificates that it remembers.
const CERTIFICATES_MAX: usize = 64;
/// Maximum number of links at a time.
const LINKS_MAX: usize = 16;

/// The headers of messages between members, as bytes.
mod talk {
    pub(super) const TELL: u8 = 0;
    pub(super) const ASK: u8 = 1;
    pub(super) const BROADCAST: u8 = 8;
    pub(super) const FORWARD: u8 = 11;
    /// The subject of a topic without parents, schema and name.
    pub(super) const SUBJECT: [u8; 4] = [0; 4];
}

/// Starts an attack with the files of a node, with one action in each interval until some time.
pub(crate) fn steal<M: Participant>(
    world: &mut World<M>,
    node: NodeId,
    every: Duration,
    until: Instant,
) -> Result<(), String> {
    let population = world.population_of(node);
    if population.keyring.identity().is_none() {
        return Err(format!("{node} has no identity: say `cluster N sealed with identities`"));
    }
    let [addr, repeater] = [world.unused_addr(), world.unused_addr()];
    world.theft.begin(population.name_of(node.0), [addr.clone(), repeater.clone()]);
    let (shared, rng) = (world.population.keyring.clone(), Rng::new(world.new_seed()));
    let cluster = &mut world.cluster;
    cluster.network.add_rule(world.eavesdropper.clone());
    let host = RogueHost {
        rogue: RogueNode::new(stolen_node(&population, node, &addr, cluster), shared, rng),
        endpoint: cluster.invite(addr.clone()),
        mailbox: cluster.listen(addr),
        repeater: cluster.invite(repeater),
        datagrams: world.eavesdropper.clone(),
        streams: world.theft.clone(),
        population,
        node,
        every,
        next: cluster.now(),
        until,
    };
    host.run(cluster);
    Ok(())
}

/// Returns a node with the stolen identity.
fn stolen_node<M: Participant>(
    population: &Population,
    node: NodeId,
    addr: &Addr,
    cluster: &Cluster<M>,
) -> Node {
    let others = cluster.machines().nodes().filter(|other| *other != node);
    let seeds = cluster.machines().addrs(others);
    let local = Local { addr: addr.clone(), ..population.local(node.0 as usize, cluster.now()) };
    population.make(&local, &seeds, None, [46; 32], cluster.now())
}

/// Drives a rogue node outside of the cluster.
struct RogueHost {
    rogue: RogueNode,
    endpoint: ExternalPeer,
    mailbox: Mailbox,
    /// Repeats recorded streams.
    repeater: ExternalPeer,
    datagrams: Eavesdropper,
    streams: Theft,
    population: Population,
    node: NodeId,
    every: Duration,
    next: Instant,
    until: Instant,
}

impl RogueHost {
    fn run<M: Participant>(mut self, cluster: &mut Cluster<M>) {
        self.drive(cluster);
        if cluster.now() >= self.next {
            self.next = cluster.now() + self.every;
            self.act(cluster);
        }
        if cluster.now() < self.until {
            cluster.at(cluster.now() + TICK, move |cluster| self.run(cluster));
        }
    }

    fn drive<M: Participant>(&mut self, cluster: &mut Cluster<M>) {
        let (now, rogue) = (cluster.now(), &mut self.rogue);
        while let Some(Letter { from, mut bytes }) = self.mailbox.take() {
            rogue.handle_datagram(now, cluster.machines().addr(from), &mut bytes);
        }
        while let Some((stream, arrival)) = self.endpoint.take() {
            rogue.handle_stream(now, stream, arrival.input(&mut Vec::new()));
        }
        if rogue.node.poll_timeout().is_some_and(|timeout| timeout <= now) {
            rogue.node.handle_timeout(now);
        }
        let mut bytes = Vec::new();
        while let Some(transmit) = rogue.poll_transmit(&mut bytes) {
            cluster.transmit(&self.endpoint, &transmit, &bytes);
        }
        while rogue.node.poll_event().is_some() {}
    }

    fn act<M: Participant>(&mut self, cluster: &mut Cluster<M>) {
        match self.rogue.rng.below(4) {
            0 if self.rogue.rng.chance(0.2) => self.datagrams.misdirect(cluster, &mut self.rogue.rng),
            0 => self.datagrams.replay(cluster, &mut self.rogue.rng),
            1 => {
                while self.repeater.take().is_some() {}
                if let Some((to, bytes)) = self.streams.pick_stream(&mut self.rogue.rng) {
                    let stream = cluster.dial(&self.repeater, to);
                    cluster.write(&self.repeater, stream, &bytes);
                    cluster.finish(&self.repeater, stream);
                }
            }
            // The node ends when it learns of its ban.
            _ if self.rogue.node.has_left() => {
                let addr = self.endpoint.addr().clone();
                self.rogue.restart(stolen_node(&self.population, self.node, &addr, cluster));
                self.endpoint = cluster.invite(addr);
            }
            _ => self.rogue.act(cluster.now()),
        }
    }
}

/// A node with the stolen identity, which also sends false messages.
struct RogueNode {
    node: Node,
    /// The key that all members share.
    shared: Keyring,
    rng: Rng,
    /// Certificates of all members, including outdated ones.
    certificates: Vec<Certificate>,
    links: BTreeMap<StreamId, Link>,
    /// Links on which it has finished.
    finished: BTreeSet<StreamId>,
    out: VecDeque<(Transmit, Vec<u8>)>,
    /// Number of datagrams of the node whose content it will replace by lies.
    lies: u32,
}

impl RogueNode {
    fn new(mut node: Node, shared: Keyring, rng: Rng) -> Self {
        node.open_links();
        let (certificates, links, out) = (Vec::new(), BTreeMap::new(), VecDeque::new());
        Self { node, shared, rng, certificates, links, finished: BTreeSet::new(), out, lies: 0 }
    }

    /// Continues with a new node.
    fn restart(&mut self, mut node: Node) {
        node.open_links();
        self.node = node;
        self.links.clear();
        self.finished.clear();
        self.out.clear();
    }

    /// Performs one action.
    fn act(&mut self, now: Instant) {
        let Some(to) = self.any_member() else { return };
        match self.rng.below(6) {
            0 => self.dial(&to),
            1 => self.lies += 4,
            2 => drop(self.node.set(now, "lie", &lie(now))),
            3 => self.send_certificates(&to),
            _ => {
                let Some(sender) = self.any_member().filter(|other| other.name != to.name) else { return };
                let nonce = Nonce::from_u64(self.rng.any());
                let fingerprint = Fingerprint::from_u64(self.rng.any());
                let ping = Message::Ping(Ping { nonce, fingerprint });
                let datagram = self.impersonate(&sender, &to.name, now, ping);
                self.send(&to.addr, datagram);
            }
        }
    }

    fn any_member(&mut self) -> Option<Peer> {
        let own = self.node.local().name();
        let others = self.node.members().filter(|member| member.name() != own);
        let others: Vec<Peer> = others.map(|member| member.to_peer()).collect();
        self.rng.pick(&others).cloned()
    }

    fn header(&self, sender: MemberId, epoch: Epoch, sequence: u64, to: MemberId) -> Header {
        let sequence = Sequence::new(sequence).unwrap_or(Sequence::FIRST);
        Header { cluster: self.node.cluster(), sender, epoch, sequence, destination: to.destination() }
    }

    fn send(&mut self, to: &Addr, datagram: Vec<u8>) {
        self.out.push_back((Transmit::Datagram { to: to.clone() }, datagram));
    }
}

/// Messages in the names of others.
impl RogueNode {
    /// Returns a datagram with lies in the name of another member, and with its certificate. It is sealed with the shared key, or
    /// with the one that the rogue node has with the receiver.
    fn impersonate(&mut self, sender: &Peer, to: &Name, now: Instant, first: Message<'_>) -> Vec<u8> {
        let sequence = self.rng.number(1..=(1 << 48) - 1);
        let header = self.header(sender.name.id(), sender.epoch, sequence, to.id());
        let mut own_keys = self.node.keyring().clone();
        let (uses_own_keys, subject, mut bytes) = (self.rng.chance(0.3), self.any_member(), Vec::new());
        let mut frame = if uses_own_keys {
            own_keys.frame_to(to.id(), &header, DATAGRAM_MAX, &mut bytes)
        } else {
            self.shared.frame(&header, DATAGRAM_MAX, &mut bytes)
        };
        let mut fits = frame.push(&first);
        for certificate in self.certificates.iter().filter(|known| known.member() == sender.name.id()) {
            fits &= frame.push_proof(&Proof::Certificate(certificate.clone()));
        }
        if let Some(subject) = subject.filter(|_| fits) {
            push_lie(&mut self.rng, &mut frame, self.node.local().name().id(), &subject, now);
            let _fits = frame.push_payload(&[&lie(now)]);
        }
        frame.seal();
        bytes
    }

    /// Sends recorded certificates to a member.
    fn send_certificates(&mut self, to: &Peer) {
        let Some(sender) = self.any_member() else { return };
        let header = self.header(sender.name.id(), sender.epoch, 1, to.name.id());
        let mut bytes = Vec::new();
        self.rng.shuffle(&mut self.certificates);
        let mut frame = self.shared.frame(&header, DATAGRAM_MAX, &mut bytes);
        for certificate in self.certificates.iter().take(4) {
            let _fits = frame.push_proof(&Proof::Certificate(certificate.clone()));
        }
        frame.seal();
        self.send(&to.addr, bytes);
    }

    /// Records certificates, and responds to a challenge for a member that it has impersonated. Returns whether the datagram
    /// contains the ban of this node, which the node must not receive.
    fn intercept(&mut self, now: Instant, from: &Addr, datagram: &[u8]) -> bool {
        let (mut bytes, mut keyring) = (datagram.to_vec(), self.node.keyring().clone());
        let Ok(frame) = keyring.open(self.node.cluster(), &mut bytes) else { return false };
        let (own, mut is_banned) = (self.node.local().name().clone(), false);
        for proof in Proofs::new(frame.body).map_while(Result::ok) {
            match proof {
                Proof::Certificate(known)
                    if self.certificates.len() < CERTIFICATES_MAX && !self.certificates.contains(&known) =>
                {
                    self.certificates.push(known);
                }
                Proof::Ban(ban) => is_banned |= *ban.name() == own,
                _ => {}
            }
        }
        let Header { sender, destination, .. } = frame.header;
        if let Some(Ok(Message::Challenge(Challenge { cookie, .. }))) = frame.messages().next()
            && destination != own.id().destination()
        {
            let find = |is_it: &dyn Fn(MemberId) -> bool| {
                self.node.members().find(|member| is_it(member.name().id())).map(|member| member.to_peer())
            };
            let impersonated = find(&|id| id.destination() == destination);
            let challenger = find(&|id| id == sender);
            if let Some((sender, to)) = impersonated.zip(challenger) {
                let echo = self.impersonate(&sender, &to.name, now, Message::Echo(Echo { cookie }));
                self.send(from, echo);
            }
        }
        is_banned
    }
}

/// Messages in its own name.
impl RogueNode {
    /// Replaces the messages of a datagram by lies, under the same header.
    fn rewrite(&mut self, to: &Addr, datagram: &mut Vec<u8>) {
        let receiver =
            self.node.members().find(|member| member.addr() == *to).map(|member| member.name().id());
        let Some(receiver) = receiver.filter(|&id| self.node.keyring().is_mutual(id)) else { return };
        let Some(sequence) = datagram.get(SEQUENCE).filter(|_| datagram.len() > HEADER_LEN) else {
            return;
        };
        let sequence = sequence.iter().fold(0, |number, &byte| number << 8 | u64::from(byte));
        let (by, now) = (self.node.local().name().id(), self.node.now());
        let header = self.header(by, self.node.local().epoch(), sequence, receiver);
        let subjects: Vec<Peer> = (0..self.rng.number(1..=4)).filter_map(|_| self.any_member()).collect();
        let mut keyring = self.node.keyring().clone();
        datagram.clear();
        let mut frame = keyring.frame_to(receiver, &header, DATAGRAM_MAX, datagram);
        for subject in &subjects {
            push_lie(&mut self.rng, &mut frame, by, subject, now);
        }
        frame.seal();
        self.lies -= 1;
    }

    fn dial(&mut self, to: &Peer) {
        if self.links.len() < LINKS_MAX
            && let Some((link, to)) = self.node.dial_link(to.name.id())
        {
            let stream = link.stream();
            self.links.insert(stream, link);
            self.out.push_back((Transmit::Connect { stream, to }, Vec::new()));
        }
    }

    /// Writes false messages to a link, and some that no program can send.
    fn write_lies(&mut self, now: Instant, stream: StreamId) {
        let Some(author) = self.any_member().map(|member| member.name.id()) else { return };
        let Some(link) = self.links.get_mut(&stream).filter(|link| link.is_ready()) else { return };
        let topic = self.rng.pick(&TOPICS).map_or(0, |topic| topic.raw()).to_be_bytes();
        let call = self.rng.below(128).to_be_bytes()[7];
        let lie = [&talk::SUBJECT[..], &lie(now)].concat();
        // For all members, and no batch.
        let tell = [&[talk::TELL], &topic[..], &[1, 0], &lie].concat();
        // A second to answer, and no options.
        let ask = [&[talk::ASK, call], &topic[..], &[0xe8, 0x07], &[0; 6], &lie].concat();
        let forward = |message: &[u8]| [&[talk::FORWARD], &author.as_bytes()[..], &[1, 0], message].concat();
        let broadcast = |epoch| {
            [&[talk::BROADCAST], &author.as_bytes()[..], &[epoch, 1, 0, 1, 0, 0], &topic[..], &[1], &lie]
                .concat()
        };
        // No correct member forwards the last two.
        let (forwarded_tell, forwarded_ask) = (forward(&tell), forward(&ask));
        let payloads =
            [tell, ask, broadcast(call), forward(&broadcast(call ^ 1)), forwarded_tell, forwarded_ask];
        let mut bytes = Vec::new();
        // Each link has a later session than the one before it. On an open one, the greeting is skipped, and the packet a duplicate.
        let own = SessionEnd { run: 1, counter: now.as_nanos().max(1) };
        let Some(mut frame) = self.node.link_frame(link, &mut bytes) else { return };
        let _fits = frame.push_link(LinkMessage::Open(LinkOpen::new(swim_talk::internal::VERSION, 0)))
            && frame.push_link(LinkMessage::Greeting(Greeting {
                own,
                known: None,
                forgotten: None,
                uptime: 0,
                is_tunnel: false,
            }))
            && frame.push_link(LinkMessage::Ack { next: 0 });
        frame.seal();
        let Some(mut frame) = self.node.link_frame(link, &mut bytes) else { return };
        let _fits = frame.push_link(LinkMessage::Packet { number: 0, age: 0 });
        for payload in &payloads {
            let _fits = frame.push_payload(&[payload]);
        }
        frame.seal();
        self.out.push_back((Transmit::Write { stream }, bytes));
    }

    fn handle_link(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
        match input {
            StreamInput::Data(mut bytes) => {
                let Some(link) = self.links.get_mut(&stream) else { return };
                let was_ready = link.is_ready();
                while let Ok(Some(_)) = self.node.read_link(link, &mut bytes) {}
                if !was_ready {
                    self.write_lies(now, stream);
                }
            }
            StreamInput::Written => self.finish(stream),
            StreamInput::Finished => {
                self.finish(stream);
                self.links.remove(&stream);
            }
            StreamInput::Failed => drop(self.links.remove(&stream)),
            StreamInput::Accepted { .. } | StreamInput::Connected => {}
        }
    }

    fn finish(&mut self, stream: StreamId) {
        if self.finished.insert(stream) {
            self.out.push_back((Transmit::Finish { stream }, Vec::new()));
        }
    }
}

/// Appends a false claim or register.
fn push_lie(rng: &mut Rng, frame: &mut FrameWriter<'_>, by: MemberId, about: &Peer, now: Instant) {
    let Peer { name, addr, epoch, incarnation, .. } = about;
    let later = Incarnation::new(incarnation.get() + rng.below(3));
    let claim = |name, addr, epoch, incarnation, status| {
        Message::Claim(Claim { name, addr, epoch, incarnation, status })
    };
    let anywhere: Addr = SocketAddr::from((Ipv4Addr::new(192, 0, 2, rng.any().to_be_bytes()[0]), 7)).into();
    let invented = format!("ghost-{}", rng.below(1_000));
    let lie = lie(now);
    let in_state = |status| claim(name.as_str(), addr.as_ref(), *epoch, later, status);
    let message = match rng.below(7) {
        0 => in_state(Status::Suspect { by }),
        1 => in_state(Status::Dead { by }),
        2 => in_state(Status::Left),
        3 => {
            let (stamp, value) = (rng.below(1 << 20), Some(&lie[..]));
            Message::Register(Register { owner: name.as_str(), epoch: *epoch, key: "said", stamp, value })
        }
        4 => claim(&invented, anywhere.as_ref(), *epoch, Incarnation::default(), Status::Alive),
        5 => claim(name.as_str(), anywhere.as_ref(), epoch.next().unwrap_or(*epoch), later, Status::Alive),
        _ => in_state(Status::Alive),
    };
    let _fits = frame.push(&message);
}

/// Inputs and outputs, as those of a [`Machine`].
impl RogueNode {
    fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]) {
        if !self.node.has_left() && !self.intercept(now, from, datagram) {
            self.node.handle_datagram(now, from, datagram);
        }
    }

    fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
        if self.node.has_left() {
            return;
        }
        if self.links.contains_key(&stream) {
            return self.handle_link(now, stream, input);
        }
        self.node.handle_stream(now, stream, input);
        while let Some(accepted) = self.node.accept_link() {
            let stream = accepted.link.stream();
            self.links.insert(stream, accepted.link);
            self.write_lies(now, stream);
        }
    }

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        if let Some((transmit, bytes)) = self.out.pop_front() {
            buf.clear();
            buf.extend_from_slice(&bytes);
            return Some(transmit);
        }
        let transmit = self.node.poll_transmit(buf)?;
        if let Transmit::Datagram { to } = &transmit
            && self.lies > 0
        {
            self.rewrite(to, buf);
        }
        Some(transmit)
    }
}
