//! The library `foca`, driven as its documentation recommends.

use std::cmp::Ordering;
use std::collections::{BinaryHeap, VecDeque};
use std::net::SocketAddr;
use std::num::NonZeroU32;
use std::time::Duration;

use foca::{
    Codec as _, Foca, Header, Identity, Member, Message, NoCustomBroadcast, Notification, PostcardCodec,
    Runtime, Timer,
};
use rand::SeedableRng;
use rand::rngs::SmallRng;
use serde::{Deserialize, Serialize};
use swim_core::{Addr, Instant, Machine, StreamId, StreamInput, Transmit};

use crate::cluster::{Calls, KNOWN, Peer, number_at, socket};

/// A socket address and an epoch. The epoch increases when a member was declared dead by mistake, so that it can
/// rejoin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Id {
    addr: SocketAddr,
    epoch: u32,
}

impl Identity for Id {
    type Addr = SocketAddr;

    fn renew(&self) -> Option<Self> {
        Some(Self { epoch: self.epoch + 1, ..self.clone() })
    }

    fn addr(&self) -> SocketAddr {
        self.addr
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        self.epoch > adversary.epoch
    }
}

/// A member implemented with `foca`.
pub(crate) struct FocaPeer {
    foca: Foca<Id, PostcardCodec, SmallRng, NoCustomBroadcast>,
    outside: Outside,
}

/// The runtime of `foca`: queues its output for the driver.
struct Outside {
    now: Instant,
    timers: BinaryHeap<Due>,
    set: u64,
    packets: VecDeque<(SocketAddr, Vec<u8>)>,
    spare: Vec<Vec<u8>>,
    events: VecDeque<FocaEvent>,
}

/// A timer. The order is reversed, so that the heap returns the earliest one, and among equal times the one set first.
#[derive(PartialEq, Eq)]
struct Due {
    at: Instant,
    set: u64,
    timer: Timer<Id>,
}

impl Ord for Due {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.set).cmp(&(self.at, self.set))
    }
}

impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// Changes of the member list.
pub(crate) enum FocaEvent {
    Up(u32),
    Down(u32),
}

impl Runtime<Id> for &mut Outside {
    fn notify(&mut self, notification: Notification<'_, Id>) {
        match notification {
            Notification::MemberUp(id) => self.events.push_back(FocaEvent::Up(number_at(id.addr))),
            Notification::MemberDown(id) => self.events.push_back(FocaEvent::Down(number_at(id.addr))),
            _ => {}
        }
    }

    fn send_to(&mut self, to: Id, data: &[u8]) {
        let mut packet = self.spare.pop().unwrap_or_default();
        packet.clear();
        packet.extend_from_slice(data);
        self.packets.push_back((to.addr, packet));
    }

    fn submit_after(&mut self, timer: Timer<Id>, after: Duration) {
        self.set += 1;
        self.timers.push(Due { at: self.now + after, set: self.set, timer });
    }
}

impl Machine for FocaPeer {
    type Event = FocaEvent;

    fn handle_datagram(&mut self, now: Instant, _: &Addr, datagram: &mut [u8]) {
        self.outside.now = now;
        // Messages to an earlier identity or from members declared dead are errors without consequence.
        let _refused = self.foca.handle_data(datagram, &mut self.outside);
    }

    fn handle_stream(&mut self, _: Instant, _: StreamId, _: StreamInput<'_>) {}

    fn handle_timeout(&mut self, now: Instant) {
        self.outside.now = now;
        while self.outside.timers.peek().is_some_and(|due| due.at <= now) {
            let Some(due) = self.outside.timers.pop() else { break };
            let _refused = self.foca.handle_timer(due.timer, &mut self.outside);
        }
    }

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        let (to, packet) = self.outside.packets.pop_front()?;
        buf.clear();
        buf.extend_from_slice(&packet);
        self.outside.spare.push(packet);
        Some(Transmit::Datagram { to: to.into() })
    }

    fn poll_event(&mut self) -> Option<FocaEvent> {
        self.outside.events.pop_front()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let next = self.outside.timers.peek().map(|due| due.at);
        // Without members, there is no timer. `None` is reserved for a node that has ended.
        Some(next.unwrap_or(Instant::from_nanos(u64::MAX)))
    }
}

impl FocaPeer {
    /// Creates a node with this address, configured for a cluster of `nodes`.
    pub(crate) fn at(addr: SocketAddr, nodes: u32, seed: [u8; 32], now: Instant) -> Self {
        let config = foca::Config::new_lan(NonZeroU32::new(nodes).expect("at least one"));
        let foca = Foca::new(Id { addr, epoch: 0 }, config, SmallRng::from_seed(seed), PostcardCodec);
        let outside = Outside {
            now,
            timers: BinaryHeap::new(),
            set: 0,
            packets: VecDeque::new(),
            spare: Vec::new(),
            events: VecDeque::new(),
        };
        Self { foca, outside }
    }

    /// Joins the cluster through the member with this address.
    pub(crate) fn announce(&mut self, now: Instant, seed: SocketAddr) {
        self.outside.now = now;
        self.foca.announce(Id { addr: seed, epoch: 0 }, &mut self.outside).expect("a short packet");
    }

    pub(crate) fn leave(&mut self, now: Instant) {
        self.outside.now = now;
        self.foca.leave_cluster(&mut self.outside).expect("a short packet");
    }

    /// Adds members without gossiping about them.
    pub(crate) fn learn(&mut self, now: Instant, others: impl Iterator<Item = SocketAddr>) {
        self.outside.now = now;
        let members = others.map(|addr| Member::alive(Id { addr, epoch: 0 }));
        self.foca.apply_many(members, false, &mut self.outside).expect("new members");
    }

    fn apply(&mut self, members: impl Iterator<Item = u32>, gossip: bool) {
        let members = members.map(|number| Member::alive(id(number)));
        self.foca.apply_many(members, gossip, &mut self.outside).expect("new members");
        self.outside.events.clear();
        self.outside.packets.clear();
    }

    fn with_known_members(members: u32, gossip: bool) -> Self {
        let mut peer = Self::start(0, members, [1; 32], Instant::ZERO);
        peer.apply(1..members, gossip);
        assert_eq!(peer.members(), members as usize);
        peer
    }
}

fn id(number: u32) -> Id {
    Id { addr: socket(number), epoch: 0 }
}

/// Encodes a ping from member 1 to member 0 with updates about these members.
fn ping(updates: impl ExactSizeIterator<Item = u32>) -> Vec<u8> {
    let (mut codec, mut packet) = (PostcardCodec, Vec::new());
    let header = Header { src: id(1), src_incarnation: 0, dst: id(0), message: Message::Ping(1) };
    codec.encode_header(&header, &mut packet).expect("a short header");
    if updates.len() > 0 {
        packet.extend_from_slice(&u16::try_from(updates.len()).expect("few").to_be_bytes());
    }
    for number in updates {
        codec.encode_member(&Member::alive(id(number)), &mut packet).expect("a short record");
    }
    packet
}

fn respond_to(mut peer: FocaPeer, mut packet: Vec<u8>) -> Box<dyn FnMut()> {
    let (from, mut buf) = (socket(1).into(), Vec::new());
    Box::new(move || {
        peer.handle_datagram(Instant::ZERO, &from, &mut packet);
        while peer.poll_transmit(&mut buf).is_some() {}
    })
}

impl Peer for FocaPeer {
    fn start(number: u32, nodes: u32, seed: [u8; 32], now: Instant) -> Self {
        Self::at(socket(number), nodes, seed, now)
    }

    fn join(&mut self, now: Instant, seed: u32) {
        self.announce(now, socket(seed));
    }

    fn with_members(members: u32) -> Self {
        Self::with_known_members(members, false)
    }

    fn members(&self) -> usize {
        self.foca.num_members() + 1
    }

    fn declared_dead(event: &FocaEvent) -> Option<u32> {
        match event {
            FocaEvent::Up(_) => None,
            FocaEvent::Down(number) => Some(*number),
        }
    }

    fn calls(members: u32) -> Calls {
        let known = (0..KNOWN).map(|i| 1 + i * ((members - 1) / KNOWN));
        let no_updates = || ping(std::iter::empty());
        Calls {
            ping: respond_to(Self::with_known_members(members, false), no_updates()),
            known: respond_to(Self::with_known_members(members, false), ping(known)),
            fill: respond_to(Self::with_known_members(members, true), no_updates()),
        }
    }

    fn table(members: u32) -> Box<dyn FnOnce()> {
        let mut peer = Self::start(0, members, [1; 32], Instant::ZERO);
        Box::new(move || peer.apply(1..members, true))
    }
}
