//! A member of a `swim-protocol` cluster, without IO: failure detection and gossip.

mod table;

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use self::table::{Row, Table};
use super::{Content, Metadata, Packet, Refusal, Secret, Source, Status};

// The same intervals and timeouts as the defaults of the Python implementation.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);
const INDIRECT_TIMEOUT: Duration = Duration::from_millis(900);
/// Time from the suspicion of a member until it is offline.
const SUSPICION_TIMEOUT: Duration = Duration::from_secs(5);
const GOSSIP_INTERVAL: Duration = Duration::from_millis(500);

/// Maximum number of pending ping requests for one target. Further ones are ignored.
const REQUESTERS_MAX: usize = 16;
/// Maximum number of packets in the send queue. Further ones are dropped, like datagrams in a network.
const QUEUED_MAX: usize = 4096;

/// The metadata of a member: values by key.
pub type Values = BTreeMap<String, Vec<u8>>;

/// A member of a `swim-protocol` cluster. It can also represent members that do not speak the protocol, each under its
/// own name.
///
/// Times are durations since any fixed origin. A name is the address of its member, as `host:port`. Pass each packet
/// that arrives at the address of one of the node's names to [`handle_packet`](Self::handle_packet), and send each
/// packet that [`poll_transmit`](Self::poll_transmit) returns.
pub struct Node {
    secret: Secret,
    table: Table,
    outbox: Outbox,
    /// Lamport clock: the largest clock of any update.
    clock: u64,
    next_probe: Duration,
    next_gossip: Duration,
    /// Rows at which the round robin of probes and of gossip continues.
    probe_from: usize,
    gossip_from: usize,
    stats: Stats,
}

/// A packet to send. Members accept packets that do not fit a datagram over a TCP connection to the same address, which
/// the sender closes after the packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    /// Name of the receiver, which is its address.
    pub to: String,
    /// The packet.
    pub bytes: Vec<u8>,
}

/// Another member of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Member<'a> {
    /// Name, which is the address as `host:port`.
    pub name: &'a str,
    /// Status, as this node sees it.
    pub status: Status,
    /// Metadata; `None` until it is known.
    pub metadata: Option<&'a Values>,
}

/// Counters of received packets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Valid packets.
    pub accepted: u64,
    /// Packets that are truncated or belong to another protocol.
    pub damaged: u64,
    /// Packets with an invalid signature: sealed with another secret or by another version, or corrupted.
    pub wrong_signature: u64,
    /// Packets with a valid signature whose content is not a message of version 0.6.3.
    pub unreadable: u64,
    /// Names that were ignored, because the member table is full and none of its members is offline.
    pub too_many_members: u64,
}

/// The state of the last probe of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Probe {
    Idle,
    Direct { deadline: Duration },
    Indirect { deadline: Duration },
}

impl Node {
    /// Creates a node that is the only member of its cluster. `seed` must differ in each run.
    #[must_use]
    pub fn new(secret: Secret, name: &str, metadata: Values, seed: [u8; 32]) -> Self {
        let mut node = Self {
            outbox: Outbox::new(secret.clone(), seed),
            secret,
            table: Table::default(),
            clock: 0,
            next_probe: Duration::ZERO,
            next_gossip: Duration::ZERO,
            probe_from: 0,
            gossip_from: 0,
            stats: Stats::default(),
        };
        node.present(Duration::ZERO, name, metadata);
        node
    }

    /// Joins the cluster of a member by sending it a ping.
    pub fn join(&mut self, now: Duration, name: &str) {
        if let Some(member) = self.find_or_add(now, name) {
            self.probe(now, member);
        }
    }

    /// Adds a name that this node represents, or updates its metadata. The name passed to [`new`](Self::new) is the
    /// node itself.
    pub fn present(&mut self, now: Duration, name: &str, metadata: Values) {
        let Some(member) = self.find_or_add(now, name) else { return };
        let row = &mut self.table[member];
        if row.is_local && row.metadata.as_ref() == Some(&metadata) {
            return;
        }
        if !row.is_local {
            row.is_local = true;
            row.validity = Some(self.outbox.random());
        }
        row.metadata = Some(metadata);
        row.probe = Probe::Idle;
        row.requesters.clear();
        row.set_status(now, Status::Online);
        self.advance_clock(member);
    }

    /// Removes a name added with [`present`](Self::present), after its member has failed or left. Other members first
    /// receive that it is suspected.
    pub fn withdraw(&mut self, now: Duration, name: &str) {
        let Some(member) = self.table.find(name).filter(|&member| member != 0) else { return };
        if self.table[member].is_local {
            self.table[member].is_local = false;
            self.detect(now, member, Status::Suspect);
        }
    }

    /// Handles a datagram, or all bytes of a connection, that arrived at the address of the name `to`.
    pub fn handle_packet(&mut self, now: Duration, to: &str, bytes: &[u8]) {
        let packet = match self.secret.open(bytes) {
            Ok(packet) => packet,
            Err(Refusal::Damaged) => return self.stats.damaged += 1,
            Err(Refusal::Signature) => return self.stats.wrong_signature += 1,
            Err(Refusal::Content) => return self.stats.unreadable += 1,
        };
        self.stats.accepted += 1;
        let Some(local) = self.table.find(to).filter(|&local| self.table[local].is_local) else { return };
        let Some(source) = self.find_or_add(now, packet.source.name) else { return };
        if self.table[source].is_local {
            return;
        }
        // Any packet shows that its sender is online.
        self.handle_contact(now, source, packet.source.validity);
        match &packet.content {
            Content::Ping => self.send(source, local, Content::Ack),
            Content::PingReq { target } => self.handle_ping_request(now, source, target),
            Content::Ack => {}
            Content::Gossip { name, clock, status, metadata } => {
                self.handle_gossip(now, source, name, *clock, *status, metadata.as_ref());
                self.send(source, local, Content::GossipAck { name, clock: *clock });
            }
            Content::GossipAck { name, clock } => {
                if let Some(record) = self.table.find(name) {
                    self.table[source].acknowledge(record, *clock);
                }
            }
        }
    }

    /// Ends a probe of the sender, and responds to the members that requested it.
    fn handle_contact(&mut self, now: Duration, source: usize, validity: [u8; 8]) {
        let row = &mut self.table[source];
        if row.validity.replace(validity) != Some(validity) {
            // The member has restarted, so it has lost all records.
            row.acknowledged.clear();
            row.synced_version = 0;
        }
        let probe = core::mem::replace(&mut row.probe, Probe::Idle);
        let is_online = row.status() == Status::Online;
        for (requester, _) in core::mem::take(&mut row.requesters) {
            self.send(requester, source, Content::Ack);
        }
        if probe != Probe::Idle {
            self.detect(now, source, Status::Online);
        } else if !is_online {
            // The packet may have been delayed since before the failure, so only the response to a new ping counts.
            self.probe(now, source);
        }
    }

    /// Pings the target. Its response is forwarded by [`handle_contact`](Self::handle_contact).
    fn handle_ping_request(&mut self, now: Duration, requester: usize, target: &str) {
        let Some(target) = self.find_or_add(now, target) else { return };
        if self.table[target].is_local {
            return self.send(requester, target, Content::Ack);
        }
        let requesters = &mut self.table[target].requesters;
        if requesters.len() < REQUESTERS_MAX {
            requesters.push((requester, now + INDIRECT_TIMEOUT));
            self.send(target, 0, Content::Ping);
        }
    }

    /// Handles all timers that are due.
    pub fn handle_timeout(&mut self, now: Duration) {
        self.handle_deadlines(now);
        if now >= self.next_probe {
            self.next_probe = now + PROBE_INTERVAL;
            self.probe_next(now);
        }
        if now >= self.next_gossip {
            self.next_gossip = now + GOSSIP_INTERVAL;
            self.send_gossip();
        }
    }

    fn handle_deadlines(&mut self, now: Duration) {
        for member in 0..self.table.len() {
            let row = &mut self.table[member];
            row.requesters.retain(|&(_, deadline)| deadline > now);
            if row.suspicion_deadline().is_some_and(|deadline| deadline <= now) {
                self.detect(now, member, Status::Offline);
            }
            match self.table[member].probe {
                Probe::Direct { deadline } if deadline <= now => {
                    let from = self.outbox.random_index();
                    let name = self.table[member].name.clone();
                    let helper = self.table.find_from(from, |row| row.is_available() && row.name != name);
                    // Without a helper, the probe has failed already.
                    let deadline = if helper.is_some() { now + INDIRECT_TIMEOUT } else { now };
                    self.table[member].probe = Probe::Indirect { deadline };
                    if let Some(helper) = helper {
                        self.send(helper, 0, Content::PingReq { target: &name });
                    }
                }
                Probe::Indirect { deadline } if deadline <= now => {
                    self.table[member].probe = Probe::Idle;
                    self.detect(now, member, Status::Suspect);
                }
                _ => {}
            }
        }
    }

    /// Probes the next available member, and one that is offline, because it may have come back.
    fn probe_next(&mut self, now: Duration) {
        let is_idle = |row: &Row| !row.is_local && row.probe == Probe::Idle;
        if let Some(member) = self.table.find_from(self.probe_from, |row| is_idle(row) && row.is_available())
        {
            self.probe_from = member + 1;
            self.probe(now, member);
        }
        let from = self.outbox.random_index();
        if let Some(member) = self.table.find_from(from, |row| is_idle(row) && !row.is_available()) {
            self.probe(now, member);
        }
    }

    fn probe(&mut self, now: Duration, member: usize) {
        if !self.table[member].is_local {
            self.table[member].probe = Probe::Direct { deadline: now + PROBE_TIMEOUT };
            self.send(member, 0, Content::Ping);
        }
    }

    /// Returns the time at which to call [`handle_timeout`](Self::handle_timeout).
    #[must_use]
    pub fn poll_timeout(&self) -> Duration {
        let deadline = self.table.rows().filter_map(|(_, row)| row.deadline()).min();
        deadline.map_or(self.next_gossip, |deadline| deadline.min(self.next_gossip)).min(self.next_probe)
    }

    /// Returns the next packet to send.
    #[must_use]
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.outbox.queue.pop_front()
    }

    /// Returns all members that this node does not represent, including those that are offline.
    pub fn members(&self) -> impl Iterator<Item = Member<'_>> {
        let others = self.table.rows().map(|(_, row)| row).filter(|row| !row.is_local);
        others.map(|row| Member { name: &row.name, status: row.status(), metadata: row.metadata.as_ref() })
    }

    /// Returns a number that increases with each change of a member.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.table.version
    }

    /// Returns the counters of received packets.
    #[must_use]
    pub fn stats(&self) -> Stats {
        self.stats
    }

    fn find_or_add(&mut self, now: Duration, name: &str) -> Option<usize> {
        let member = self.table.find(name).or_else(|| self.table.add(now, name));
        self.stats.too_many_members += u64::from(member.is_none());
        member
    }

    /// Queues a packet of the local member `from`.
    fn send(&mut self, to: usize, from: usize, content: Content<'_>) {
        if let Some(source) = self.table[from].source() {
            self.outbox.push(&self.table[to].name, source, content);
        }
    }
}

/// The send queue, and the random number generator that salts its packets: HMAC-SHA256 of a counter, whose output is
/// unpredictable and does not repeat.
// Apart from `Node`, so that the content of a packet can borrow the table.
struct Outbox {
    secret: Secret,
    queue: VecDeque<Transmit>,
    seed: Hmac<Sha256>,
    counter: u64,
}

impl Outbox {
    fn new(secret: Secret, seed: [u8; 32]) -> Self {
        let Ok(seed) = Hmac::new_from_slice(&seed) else { unreachable!("HMAC takes keys of any length") };
        Self { secret, queue: VecDeque::new(), seed, counter: 0 }
    }

    fn push(&mut self, to: &str, source: Source<'_>, content: Content<'_>) {
        let salt = self.random();
        if self.queue.len() < QUEUED_MAX {
            let bytes = self.secret.seal(&Packet { source, content }, salt);
            self.queue.push_back(Transmit { to: to.into(), bytes });
        }
    }

    fn random<const N: usize>(&mut self) -> [u8; N] {
        self.counter += 1;
        let mut hmac = self.seed.clone();
        hmac.update(&self.counter.to_le_bytes());
        let bytes = hmac.finalize().into_bytes();
        core::array::from_fn(|at| bytes[at])
    }

    /// Returns a start for [`Table::find_from`].
    fn random_index(&mut self) -> usize {
        usize::from(u16::from_le_bytes(self.random()))
    }
}

/// Maximum number of members that receive gossip in one interval. The Python implementation chooses one.
const TARGETS: usize = 4;
/// Maximum number of records that one member receives in one interval.
const RECORDS: usize = 32;
/// Updates with a larger clock are ignored: they are forged, and would leave no room for later ones.
const CLOCK_MAX: u64 = 1 << 62;

impl Node {
    /// Sets a status that this node has detected itself, as an update to gossip.
    fn detect(&mut self, now: Duration, member: usize, status: Status) {
        if self.set_status(now, member, status) {
            self.advance_clock(member);
        }
    }

    /// Gives a record that changed here a clock after all known updates, so that it overrides them.
    fn advance_clock(&mut self, member: usize) {
        self.clock += 1;
        self.table[member].clock = self.clock;
        self.table.version += 1;
    }

    /// Merges an update from `source` about the member `name`. It is accepted if it is later than the record, or if the
    /// member itself sends it.
    fn handle_gossip(
        &mut self,
        now: Duration,
        source: usize,
        name: &str,
        clock: u64,
        status: Status,
        metadata: Option<&Metadata<'_>>,
    ) {
        let Some(member) = self.find_or_add(now, name).filter(|_| clock <= CLOCK_MAX) else { return };
        self.clock = self.clock.max(clock);
        self.table[source].acknowledge(member, clock);
        let row = &self.table[member];
        let is_same_metadata =
            |metadata: &Metadata<'_>| row.metadata.as_ref().is_some_and(|known| is_same(known, metadata));
        if row.is_local {
            // Refute a false update by gossiping the record with a later clock.
            let is_true = status == Status::Online && metadata.is_some_and(is_same_metadata);
            if clock >= row.clock && !is_true {
                self.advance_clock(member);
            }
            return;
        }
        let is_later = clock > row.clock;
        if !is_later && source != member {
            return;
        }
        let new_metadata = metadata.filter(|metadata| !is_same_metadata(metadata));
        let mut is_changed = self.set_status(now, member, status);
        let row = &mut self.table[member];
        row.clock = row.clock.max(clock);
        if let Some(metadata) = new_metadata {
            row.metadata = Some(metadata.iter().map(|(key, value)| (key.into(), value.into())).collect());
            is_changed = true;
        }
        self.table.version += u64::from(is_changed || is_later);
    }

    /// Returns whether the status changed. An online member becomes suspect before it is offline, and an offline one
    /// does not become suspect.
    fn set_status(&mut self, now: Duration, member: usize, status: Status) -> bool {
        let row = &mut self.table[member];
        let status = match (row.status(), status) {
            (Status::Online, Status::Offline) => Status::Suspect,
            (Status::Offline, Status::Suspect) => Status::Offline,
            (_, status) => status,
        };
        let is_changed = status != row.status();
        if is_changed {
            row.set_status(now, status);
        }
        is_changed
    }

    /// Sends records to the next members that have not acknowledged all of them.
    fn send_gossip(&mut self) {
        let version = self.table.version;
        let is_behind = |row: &Row| row.is_available() && row.synced_version < version;
        let behind = self.table.rows().filter(|(_, row)| is_behind(row)).count();
        for _ in 0..behind.min(TARGETS) {
            let Some(target) = self.table.find_from(self.gossip_from, is_behind) else { return };
            self.gossip_from = target + 1;
            self.send_records(target);
        }
    }

    fn send_records(&mut self, target: usize) {
        let mut sent = 0;
        for record in 0..self.table.len() {
            let row = &self.table[record];
            if !self.table[target].needs(record, row.clock) {
                continue;
            }
            let Some(metadata) = &row.metadata else { continue };
            let content = Content::Gossip {
                name: &row.name,
                clock: row.clock,
                status: row.status(),
                metadata: Some(metadata.iter().map(|(key, value)| (&**key, &**value)).collect()),
            };
            // Receivers accept an update from the member itself, whatever its clock is.
            let source = self.table[if row.is_local { record } else { 0 }].source();
            if let Some(source) = source {
                self.outbox.push(&self.table[target].name, source, content);
            }
            sent += 1;
            if sent == RECORDS {
                return;
            }
        }
        if sent == 0 {
            self.table[target].synced_version = self.table.version;
        }
    }
}

fn is_same(known: &Values, metadata: &Metadata<'_>) -> bool {
    known.iter().map(|(key, value)| (&**key, &**value)).eq(metadata.iter())
}
