//! The link between the hosts. Their packets leave through TUN interfaces, and a thread carries them.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::net::Ipv4Addr;
use std::os::fd::OwnedFd;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rand::rngs::SmallRng;
use rand::{RngExt as _, SeedableRng as _};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::{read, write};
use rustix::pipe::{PipeFlags, pipe_with};
use tappers::Tun;

use crate::rig::{HOSTS, now};

/// MTU of the interfaces, in bytes.
const PACKET_MAX: usize = 1_500;

/// Faults of one direction of the link. Loss is simulated by the kernel, see [`crate::rig::Rules`].
#[derive(Clone, Copy, Default)]
pub(crate) struct Faults {
    pub(crate) delay: Duration,
    /// Maximum deviation from `delay`, uniformly distributed, so that packets are reordered.
    pub(crate) jitter: Duration,
    /// Duplicated packets per thousand. Each copy has its own delay.
    pub(crate) doubled: u32,
    /// Corrupted packets per thousand.
    pub(crate) damaged: u32,
}

/// Faults by sender and receiver.
type Map = Arc<Mutex<[[Faults; HOSTS]; HOSTS]>>;

/// Carries packets until it is dropped.
pub(crate) struct Link {
    map: Map,
    /// Closing this end stops the thread.
    until_dropped: Option<OwnedFd>,
    carrier: Option<JoinHandle<()>>,
}

impl Link {
    pub(crate) fn new(interfaces: Vec<Tun>, seed: u64) -> Self {
        let map = Map::default();
        // Processes that are started meanwhile must not inherit it.
        let (dropped, until_dropped) = pipe_with(PipeFlags::CLOEXEC).expect("a pipe");
        let carrier = Carrier {
            interfaces,
            map: Arc::clone(&map),
            rng: SmallRng::seed_from_u64(seed),
            under_way: BinaryHeap::new(),
            carried: 0,
        };
        let carrier = thread::spawn(move || carrier.run(&dropped));
        Self { map, until_dropped: Some(until_dropped), carrier: Some(carrier) }
    }

    pub(crate) fn set(&self, from: usize, to: usize, faults: Faults) {
        self.map.lock().unwrap_or_else(PoisonError::into_inner)[from][to] = faults;
    }

    pub(crate) fn set_all(&self, faults: Faults) {
        *self.map.lock().unwrap_or_else(PoisonError::into_inner) = [[faults; HOSTS]; HOSTS];
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.until_dropped = None;
        // If the thread has panicked, no packet arrives, so a test fails anyway.
        let _ = self.carrier.take().expect("one drop").join();
    }
}

/// State of the thread.
struct Carrier {
    interfaces: Vec<Tun>,
    map: Map,
    rng: SmallRng,
    under_way: BinaryHeap<Reverse<Packet>>,
    /// Number of packets so far. Packets that are due at the same time keep their order.
    carried: u64,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Packet {
    due: Instant,
    number: u64,
    to: usize,
    packet: Vec<u8>,
}

impl Carrier {
    fn run(mut self, dropped: &OwnedFd) {
        loop {
            let ready = self.wait(dropped);
            if !ready[HOSTS].is_empty() {
                return;
            }
            for from in (0..HOSTS).filter(|&from| ready[from].contains(PollFlags::IN)) {
                self.collect(from);
            }
            self.deliver();
        }
    }

    /// Waits until a host has sent a packet, or one is due.
    fn wait(&self, dropped: &OwnedFd) -> Vec<PollFlags> {
        let mut polled: Vec<_> =
            self.interfaces.iter().map(|interface| PollFd::new(interface, PollFlags::IN)).collect();
        polled.push(PollFd::new(dropped, PollFlags::empty()));
        let next = self.under_way.peek().map(|Reverse(parcel)| parcel.due.saturating_duration_since(now()));
        let timeout = next.and_then(|next| Timespec::try_from(next).ok());
        // A signal may end it early, which is harmless.
        let _ = poll(&mut polled, timeout.as_ref());
        polled.iter().map(PollFd::revents).collect()
    }

    /// Reads the packets that a host has sent.
    fn collect(&mut self, from: usize) {
        let mut buffer = [0; PACKET_MAX];
        while let Ok(length) = read(&self.interfaces[from], &mut buffer) {
            if let Some(to) = receiver(&buffer[..length]) {
                self.send(from, to, &buffer[..length]);
            }
        }
    }

    fn send(&mut self, from: usize, to: usize, packet: &[u8]) {
        let faults = self.map.lock().unwrap_or_else(PoisonError::into_inner)[from][to];
        let copies = if self.happens(faults.doubled) { 2 } else { 1 };
        for _ in 0..copies {
            let mut packet = packet.to_vec();
            if self.happens(faults.damaged) {
                damage(&mut packet, &mut self.rng);
            }
            let early = faults.delay.saturating_sub(faults.jitter);
            let due = now() + self.rng.random_range(early..=faults.delay + faults.jitter);
            self.carried += 1;
            self.under_way.push(Reverse(Packet { due, number: self.carried, to, packet }));
        }
    }

    fn happens(&mut self, per_mille: u32) -> bool {
        self.rng.random_ratio(per_mille, 1_000)
    }

    fn deliver(&mut self) {
        let now = now();
        while self.under_way.peek().is_some_and(|Reverse(parcel)| parcel.due <= now) {
            let Some(Reverse(parcel)) = self.under_way.pop() else { return };
            // An interface that is down accepts nothing, so the packet is lost.
            let _ = write(&self.interfaces[parcel.to], &parcel.packet);
        }
    }
}

const VERSION_4: u8 = 4;
const UDP: u8 = 17;
const UDP_HEADER: usize = 8;

/// The address of a host.
pub(crate) fn address(host: usize) -> Ipv4Addr {
    in_network(77, host)
}

/// The address of a host in a second network, or after a change of address.
pub(crate) fn other_address(host: usize) -> Ipv4Addr {
    in_network(78, host)
}

pub(crate) fn network_of(addr: Ipv4Addr) -> Ipv4Addr {
    let [a, b, c, _] = addr.octets();
    Ipv4Addr::new(a, b, c, 0)
}

fn in_network(network: u8, host: usize) -> Ipv4Addr {
    let number = u8::try_from(host + 1).expect("few hosts");
    Ipv4Addr::new(10, network, 0, number)
}

/// The host that a packet is for, if any. IPv6 and multicast are ignored.
pub(crate) fn receiver(packet: &[u8]) -> Option<usize> {
    let to = packet.get(16..20).filter(|_| packet[0] >> 4 == VERSION_4)?;
    (0..HOSTS).find(|&host| [address(host), other_address(host)].iter().any(|addr| addr.octets() == to))
}

/// Flips a bit after the headers. Removes the checksum of UDP packets, so that the kernel delivers them; it drops other
/// damaged packets itself.
pub(crate) fn damage(packet: &mut [u8], rng: &mut SmallRng) {
    let header = usize::from(packet[0] & 15) * 4;
    let is_udp = packet[9] == UDP && packet.len() > header + UDP_HEADER;
    if is_udp {
        packet[header + 6..header + 8].fill(0);
    }
    let body = if is_udp { header + UDP_HEADER } else { header };
    if body >= packet.len() {
        return;
    }
    let place = rng.random_range(body..packet.len());
    packet[place] ^= 1 << rng.random_range(0..8);
}
