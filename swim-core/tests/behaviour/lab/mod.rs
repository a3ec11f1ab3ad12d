//! A node under test, and puppets: members that the test plays.

mod puppet;
mod streams;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use swim_codec::{
    Ack, Claim, ClusterId, Cookie, Coordinate, Digest, Echo, Epoch, Key, Keyring, MemberId, Message, Nack,
    Name, Nonce, Ping, PingReq, Register, State, Want,
};
use swim_core::{
    Addr, Config, DropReason, Fact, Instant, Local, Machine, Member, Node, Roster, StreamId, Transmit,
};

pub use puppet::{Puppet, ack, agreeing, group, nack, ping, ping_req, the_node};
pub use streams::sync;

pub const SECOND: Duration = Duration::from_secs(1);
pub const MS: Duration = Duration::from_millis(1);

pub fn cluster() -> ClusterId {
    ClusterId::from_name("lab")
}

pub fn keyring() -> Keyring {
    // Tests forge tags with this key.
    Keyring::sealed(Key::new(swim_core::Suite::HmacSha256, [1; 32]))
}

pub fn addr(port: u16) -> Addr {
    SocketAddr::from(([10, 0, 0, 1], port)).into()
}

pub fn to_epoch(value: u64) -> Epoch {
    Epoch::new(value).expect("below 2^48")
}

pub fn name(called: &str) -> Name {
    Name::new(called).expect("a valid name")
}

/// Identity of a node with this name, port and epoch.
pub fn local(called: &str, port: u16, epoch: u64) -> Local {
    Local { cluster: cluster(), name: name(called), addr: addr(port), epoch: to_epoch(epoch) }
}

/// The node under test, called `node`, at port 1, with all its output and events.
pub struct Lab {
    pub node: Node,
    pub now: Instant,
    pub sent: Vec<Sent>,
    pub facts: Vec<Fact>,
    /// Folded from the events, and compared with the node's view after each of them.
    roster: Roster,
    /// Cookies that the peers on accepted and dialled streams must echo.
    challenges: BTreeMap<StreamId, Cookie>,
}

/// One output of the node.
#[derive(Debug)]
pub enum Sent {
    Datagram { to: Addr, at: Instant, len: usize, messages: Vec<Message<'static>> },
    Connect { stream: StreamId, to: Addr },
    Write { stream: StreamId, bytes: Vec<u8> },
    Finish { stream: StreamId },
    Abort { stream: StreamId },
}

/// Number of events that match a pattern.
macro_rules! count {
    ($lab:expr, $fact:pat $(if $guard:expr)?) => {
        $lab.facts.iter().filter(|fact| matches!(fact, $fact $(if $guard)?)).count()
    };
}
pub(crate) use count;

/// Constructors.
impl Lab {
    pub fn new() -> Self {
        Self::with(Config::lan())
    }

    pub fn with(config: Config) -> Self {
        let node = Node::new(config, local("node", 1, 10), keyring(), [3; 32], Instant::ZERO);
        Self::of(node.expect("a valid config"))
    }

    pub fn of(node: Node) -> Self {
        let (sent, facts, roster) = (vec![], vec![], Roster::new());
        let mut lab = Self { node, now: Instant::ZERO, sent, facts, roster, challenges: BTreeMap::new() };
        lab.drain();
        lab
    }

    /// A node that knows members with these names, at ports from 2.
    pub fn among<const N: usize>(names: [&str; N]) -> (Self, [Puppet; N]) {
        Self::with_settings(|_| {}, names)
    }

    /// [`among`](Self::among) with changes to [`Config::lan`].
    pub fn with_settings<const N: usize>(
        change: impl FnOnce(&mut Config),
        names: [&str; N],
    ) -> (Self, [Puppet; N]) {
        let mut ports = 2..;
        let puppets = names.map(|name| Puppet::new(name, ports.next().expect("few")));
        (Self::with_members(Config::lan().with(change), &puppets), puppets)
    }

    /// A node that knows a [`group`].
    pub fn in_group(count: u16) -> (Self, Vec<Puppet>) {
        let puppets = group(count);
        (Self::knowing(&puppets), puppets)
    }

    /// A node that knows a [`group`] and has no more updates to gossip.
    pub fn settled(count: u16) -> (Self, Vec<Puppet>) {
        Self::settled_with(|_| {}, count)
    }

    pub fn settled_with(change: impl FnOnce(&mut Config), count: u16) -> (Self, Vec<Puppet>) {
        let puppets = group(count);
        let mut lab = Self::with_members(Config::lan().with(change), &puppets);
        lab.pass_with(SECOND * 30, &puppets);
        lab.clear();
        (lab, puppets)
    }

    pub fn knowing(puppets: &[Puppet]) -> Self {
        Self::with_members(Config::lan(), puppets)
    }

    pub fn with_members(config: Config, puppets: &[Puppet]) -> Self {
        let mut lab = Self::with(config);
        for puppet in puppets {
            lab.receive(*puppet, &[puppet.alive(0)]);
        }
        lab.clear();
        lab
    }
}

/// Input from other members.
impl Lab {
    /// The node receives one datagram from a puppet. If the node challenges it, the puppet echoes the cookie and sends
    /// its messages again.
    pub fn receive(&mut self, from: Puppet, messages: &[Message<'_>]) {
        let challenged =
            |lab: &Self| lab.dropped(DropReason::Unproven) + lab.dropped(DropReason::EarlierEpoch);
        let (challenged_before, before) = (challenged(self), self.sent.len());
        self.receive_at(&from.addr, from, messages);
        if challenged(self) > challenged_before {
            self.sent.truncate(before);
            let cookie = self.challenged_cookie(from);
            self.receive_at(&from.addr, from, &[&[Message::Echo(Echo { cookie })][..], messages].concat());
        }
    }

    /// A datagram of a puppet arrives from this address.
    pub fn receive_at(&mut self, at: &Addr, from: Puppet, messages: &[Message<'_>]) {
        self.receive_bytes(at, &mut from.datagram(self.id().destination(), messages));
    }

    pub fn receive_bytes(&mut self, from: &Addr, datagram: &mut [u8]) {
        self.node.handle_datagram(self.now, from, datagram);
        self.drain();
    }

    /// The node receives one datagram, and the driver polls no output.
    pub fn receive_unpolled(&mut self, from: Puppet, messages: &[Message<'_>]) {
        let mut datagram = from.datagram(self.id().destination(), messages);
        self.node.handle_datagram(self.now, &from.addr, &mut datagram);
    }

    /// Has the node challenge a puppet, and returns the cookie. Discards the output for that.
    fn challenged_cookie(&mut self, unknown: Puppet) -> Cookie {
        let before = self.sent.len();
        self.receive_at(&unknown.addr, unknown, &[ping(7)]);
        let challenge = self.sent.drain(before..).find_map(|sent| match sent {
            Sent::Datagram { messages, .. } => messages.into_iter().next(),
            _ => None,
        });
        match challenge {
            Some(Message::Challenge(challenge)) => challenge.cookie,
            other => panic!("{} was not challenged: {other:?}", unknown.name),
        }
    }

    /// One member claims that it suspects these.
    pub fn receive_suspicions(&mut self, by: Puppet, some: &[Puppet]) {
        for some in some.chunks(50) {
            self.receive(by, &some.iter().map(|it| it.suspected(0, by)).collect::<Vec<_>>());
        }
    }

    /// The first of `responding` claims that these members are dead, once they were suspected for long enough.
    pub fn declare_dead(&mut self, gone: &[Puppet], responding: &[Puppet]) {
        let by = responding[0];
        self.receive_suspicions(by, gone);
        let least = self.node.config().suspicion_time(self.node.members().len(), u8::MAX);
        self.pass_with(least / 2, responding);
        for some in gone.chunks(50) {
            self.receive(by, &some.iter().map(|it| it.dead(0, by)).collect::<Vec<_>>());
        }
    }

    /// A member announces its leave, and confirms it when it is pinged.
    pub fn receive_leave(&mut self, leaver: Puppet, incarnation: u64) {
        let (leave, before) = (leaver.left(incarnation), self.sent.len());
        self.receive(leaver, &[leave]);
        let answers: Vec<_> =
            self.sent[before..].iter().filter_map(|sent| Some(answer(sent, &[leaver])?.1)).collect();
        answers.iter().for_each(|&ack| self.receive(leaver, &[ack, leave]));
    }
}

/// Commands of the application.
impl Lab {
    pub fn set(&mut self, key: &str, value: &[u8]) {
        self.node.set(self.now, key, value).expect("a valid register");
    }

    pub fn join(&mut self, seeds: &[Addr]) {
        self.node.join(self.now, seeds);
        self.drain();
    }

    pub fn leave(&mut self) {
        self.node.leave(self.now);
        self.drain();
    }
}

/// Time.
impl Lab {
    /// Advances the clock from deadline to deadline.
    pub fn pass(&mut self, duration: Duration) {
        self.pass_with(duration, &[]);
    }

    /// Advances the clock while these puppets respond to pings.
    pub fn pass_with(&mut self, duration: Duration, responding: &[Puppet]) {
        let end = self.now + duration;
        while let Some(next) = self.node.poll_timeout().filter(|&next| next <= end) {
            self.now = next.max(self.now);
            self.node.handle_timeout(self.now);
            let mut answered = self.sent.len();
            self.drain();
            while answered < self.sent.len() {
                if let Some((puppet, ack)) = answer(&self.sent[answered], responding) {
                    self.receive(puppet, &[ack]);
                }
                answered += 1;
            }
        }
        self.now = end;
    }

    /// Advances the clock in steps. The driver handles deadlines after each, and polls no output.
    pub fn pass_unpolled(&mut self, times: u32, pause: Duration) {
        for _ in 0..times {
            self.now = self.now + pause;
            self.node.handle_timeout(self.now);
        }
    }

    /// Advances the clock while each call comes `late` after its deadline. Acks that arrived meanwhile are read before
    /// the deadline is handled if `socket_first`, otherwise after it.
    pub fn pass_late(
        &mut self,
        duration: Duration,
        late: Duration,
        socket_first: bool,
        responding: &[Puppet],
    ) {
        let (end, mut answered) = (self.now + duration, 0);
        while let Some(due) = self.node.poll_timeout().filter(|_| self.now < end) {
            let answers: Vec<_> =
                self.sent[answered..].iter().filter_map(|sent| answer(sent, responding)).collect();
            answered = self.sent.len();
            self.now = due.max(self.now) + late;
            if !socket_first {
                self.node.handle_timeout(self.now);
            }
            for (puppet, ack) in answers {
                self.receive(puppet, &[ack]);
            }
            self.node.handle_timeout(self.now);
            self.drain();
        }
    }

    /// The process stalls, and then handles its deadlines before it reads its sockets.
    pub fn stall(&mut self, duration: Duration) {
        self.pass_unpolled(1, duration);
        self.drain();
    }

    /// Advances the clock until the node pings this puppet, and returns the nonce.
    pub fn until_pinged(&mut self, target: Puppet, responding: &[Puppet]) -> Nonce {
        for _ in 0..60_000 {
            if let Some(ping) = self.pings(target).first() {
                return ping.nonce;
            }
            self.pass_with(MS, responding);
        }
        panic!("{} was never pinged", target.name)
    }
}

/// Responses to pings.
impl Lab {
    pub fn last_ping(&self, to: Puppet) -> Ping {
        *self.pings(to).last().unwrap_or_else(|| panic!("{} was not pinged", to.name))
    }

    /// A puppet responds to the last ping that it received.
    pub fn reply(&mut self, by: Puppet) {
        self.receive(by, &[agreeing(self.last_ping(by))]);
    }
}

macro_rules! messages_by_kind {
    ($($kinds:ident: $kind:ident $(<$lifetime:lifetime>)?,)+) => {
        /// The messages of one kind in all datagrams to a puppet.
        impl Lab {$(
            pub fn $kinds(&self, to: Puppet) -> Vec<$kind $(<$lifetime>)?> {
                let messages = self.messages_to(to).into_iter();
                messages.filter_map(|it| if let Message::$kind(it) = it { Some(it) } else { None }).collect()
            }
        )+}
    };
}

messages_by_kind! {
    pings: Ping,
    ping_reqs: PingReq,
    acks: Ack,
    nacks: Nack,
    coordinates: Coordinate,
    digests: Digest<'static>,
    wants: Want<'static>,
    registers: Register<'static>,
}

/// Output and view of the node.
impl Lab {
    pub fn drain(&mut self) {
        let mut buf = Vec::new();
        while let Some(transmit) = self.node.poll_transmit(&mut buf) {
            let sent = match transmit {
                Transmit::Datagram { to } => {
                    let (len, messages) = (buf.len(), messages_of(&buf));
                    Sent::Datagram { to, at: self.now, len, messages }
                }
                Transmit::Connect { stream, to } => Sent::Connect { stream, to },
                Transmit::Write { stream } => {
                    self.record_challenge(stream, &buf);
                    Sent::Write { stream, bytes: buf.clone() }
                }
                Transmit::Finish { stream } => Sent::Finish { stream },
                Transmit::Abort { stream } => Sent::Abort { stream },
            };
            self.sent.push(sent);
        }
        let known = self.roster.version();
        while let Some(event) = self.node.poll_event() {
            if self.roster.fold(&event).is_err() {
                self.roster = Roster::of(&self.node);
            }
            self.facts.push(event.fact);
        }
        // Comparing after each of many events would take quadratic time.
        if self.roster.version() != known && self.roster.len() <= 256 {
            assert_eq!(self.roster, Roster::of(&self.node), "the events describe every change");
        }
    }

    /// Discards all output and events so far.
    pub fn clear(&mut self) {
        self.sent.clear();
        self.facts.clear();
    }

    pub fn id(&self) -> MemberId {
        self.node.local().name().id()
    }

    pub fn state(&self, of: Puppet) -> Option<State> {
        self.node.member(of.name.as_str()).map(|member| member.state())
    }

    pub fn known(&self, member: Puppet) -> Member<'_> {
        self.node.member(member.name.as_str()).expect("a known member")
    }

    pub fn dropped(&self, reason: DropReason) -> u64 {
        self.node.stats().dropped(reason)
    }

    /// All datagrams: the recipient, the time, the size and the messages.
    pub fn datagrams(&self) -> impl Iterator<Item = (&Addr, Instant, usize, &[Message<'static>])> {
        self.sent.iter().filter_map(|sent| match sent {
            Sent::Datagram { to, at, len, messages } => Some((to, *at, *len, messages.as_slice())),
            _ => None,
        })
    }

    /// The messages of all datagrams to a puppet.
    pub fn messages_to(&self, to: Puppet) -> Vec<Message<'static>> {
        let to_puppet = self.datagrams().filter(|(addr, ..)| **addr == to.addr);
        to_puppet.flat_map(|(.., messages)| messages).copied().collect()
    }

    /// The claims about one member in all datagrams to a puppet.
    pub fn claims(&self, to: Puppet, about: &str) -> Vec<Claim<'static>> {
        claims(&self.messages_to(to), about).copied().collect()
    }
}

/// The ack of one of these puppets, if the output is a ping to it.
fn answer(sent: &Sent, responding: &[Puppet]) -> Option<(Puppet, Message<'static>)> {
    let Sent::Datagram { to, messages, .. } = sent else { return None };
    let puppet = responding.iter().find(|puppet| puppet.addr == *to)?;
    let Some(Message::Ping(ping)) = messages.first() else { return None };
    Some((*puppet, agreeing(*ping)))
}

/// Decodes a frame. It is leaked, so that the messages can borrow from it.
pub fn messages_of(frame: &[u8]) -> Vec<Message<'static>> {
    let frame = Box::leak(frame.to_vec().into_boxed_slice());
    let frame = keyring().open(cluster(), frame).expect("the node sends frames that open");
    frame.messages().map(|message| message.expect("the node sends messages that decode")).collect()
}

/// The claims among these messages that are about `about`.
pub fn claims<'a>(
    messages: &'a [Message<'static>],
    about: &'a str,
) -> impl Iterator<Item = &'a Claim<'static>> {
    messages.iter().filter_map(move |message| match message {
        Message::Claim(claim) if claim.name == about => Some(claim),
        _ => None,
    })
}
