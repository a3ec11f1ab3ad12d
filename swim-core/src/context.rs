//! State shared by all parts of a node: settings, time, randomness, timers, members, and output. Changes of members and
//! registers are reported to the application here.

use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{
    Addr, ClusterId, Epoch, Headers, Incarnation, Keyring, MemberId, Name, Nonce, Proof, State, Status,
};

use crate::buggify::{Site, Switches};
use crate::config::Config;
use crate::contact::ContactHistory;
use crate::event::{Events, Fact};
use crate::gossip::{FEW, Gossip, Relay, Update};
use crate::machine::{Instant, StreamId};
use crate::members::channels::ChannelTable;
use crate::members::departed::LostAddresses;
use crate::members::registers::{
    Merge, Register, RegisterError, RegisterIndex, Registers, STORE, ZONE, is_reserved, read_zone,
};
use crate::members::restarts::Restarts;
use crate::members::row::Precedence;
use crate::members::zones::Zones;
use crate::members::{MemberIndex, Table};
use crate::pace::{Pace, Urgency};
use crate::rng::Rng;
use crate::stats::{DropReason, Stats, add};
use crate::timers::{Timer, Timers};
use crate::transport::exchange::{Exchange, Exchanges, Handshake, Phase, Purpose, REPAIRS_MAX, Step};
use crate::transport::{Outbox, Outgoing, Piggyback, Recipient};

pub(crate) struct Context {
    pub(crate) config: Config,
    pub(crate) cluster: ClusterId,
    pub(crate) keyring: Keyring,
    /// Source of the headers of this node's frames.
    pub(crate) headers: Headers,
    /// Epoch given by the driver. The node may have raised its own epoch since.
    pub(crate) initial_epoch: Epoch,
    pub(crate) started: Instant,
    pub(crate) now: Instant,
    pub(crate) rng: Rng,
    pub(crate) timers: Timers,
    pub(crate) lifecycle: Lifecycle,
    /// Last event of a node that has ended.
    pub(crate) ended_by: Option<Fact>,
    pub(crate) table: Table,
    pub(crate) registers: Registers,
    pub(crate) channels: ChannelTable,
    /// Largest stamp of a register that was written here or received. It is a Lamport clock: a later write has a larger
    /// stamp.
    pub(crate) stamp: u64,
    pub(crate) lost_addresses: LostAddresses,
    /// Members that the table has dropped during this input.
    pub(crate) forgotten: Vec<MemberId>,
    pub(crate) contact: ContactHistory,
    pub(crate) gossip: Gossip,
    pub(crate) pace: Pace,
    pub(crate) health: Health,
    /// Sender and time of the last valid datagram.
    pub(crate) last_datagram: Option<(MemberId, Instant)>,
    /// Number of probes that only a stream has answered since the last ack.
    pub(crate) stream_only_probes: u8,
    /// Time of the last message of any member, in a datagram or on a stream.
    pub(crate) last_received: Instant,
    pub(crate) exchanges: Exchanges,
    pub(crate) outbox: Outbox,
    pub(crate) events: Events,
    /// Number of changes of the registers [`STORE`].
    pub(crate) store_changes: u64,
    pub(crate) restarts: Restarts,
    pub(crate) stats: Stats,
    pub(crate) switches: Switches,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    Running,
    /// The node announces its leave. It still responds, but no longer probes.
    Leaving {
        since: Instant,
        rounds_left: u32,
        /// Set once the driver has taken a datagram that announces the leave.
        announced: bool,
        /// Set if the timeout was extended, because nothing had been announced by then.
        extended: bool,
    },
    Ended,
}

impl Context {
    pub(crate) fn new(
        config: Config,
        cluster: ClusterId,
        keyring: Keyring,
        headers: Headers,
        table: Table,
        now: Instant,
        rng: Rng,
    ) -> Self {
        Self {
            cluster,
            keyring,
            headers,
            initial_epoch: table.local().epoch,
            started: now,
            now,
            rng,
            timers: Timers::default(),
            lifecycle: Lifecycle::Running,
            ended_by: None,
            table,
            registers: Registers::default(),
            channels: ChannelTable::default(),
            stamp: 0,
            lost_addresses: LostAddresses::default(),
            forgotten: Vec::new(),
            contact: ContactHistory::default(),
            gossip: Gossip::default(),
            pace: Pace::default(),
            health: Health::new(config.health_max),
            last_datagram: None,
            stream_only_probes: 0,
            last_received: now,
            exchanges: Exchanges::default(),
            outbox: Outbox::new(),
            events: Events::new(config.max_events),
            store_changes: 0,
            restarts: Restarts::default(),
            stats: Stats::default(),
            switches: Switches::default(),
            config,
        }
    }

    /// Applies new settings. A deadline that lies beyond its new interval is brought forward.
    pub(crate) fn reconfigure(&mut self, config: Config) {
        self.health = Health { score: self.health.score.min(config.health_max), max: config.health_max };
        self.events.set_capacity(config.max_events);
        for (timer, interval) in [
            (Timer::Probe, self.health.stretch(config.probe_interval)),
            (Timer::ProbeTimeout, self.health.stretch(config.probe_timeout)),
            (Timer::Gossip, config.gossip_interval),
            (Timer::Refute, config.gossip_interval),
            (Timer::LostAddresses, config.gossip_interval),
            (Timer::Heal, config.heal_interval),
            (Timer::Join, config.heal_interval),
            (Timer::Leave, config.leave_timeout),
        ] {
            self.bring_forward(timer, interval);
        }
        if config.gossip_interval < self.config.gossip_interval {
            self.pace.on_new_interval();
        }
        self.config = config;
    }

    pub(crate) fn id(&self) -> MemberId {
        self.table.local().id
    }

    pub(crate) fn is_leaving(&self) -> bool {
        matches!(self.lifecycle, Lifecycle::Leaving { .. })
    }

    /// Returns whether the node has ended: it has left, given up its name, or was banned.
    #[must_use]
    pub(crate) fn has_left(&self) -> bool {
        self.lifecycle == Lifecycle::Ended
    }

    /// Ends the node. No timer, output or event follows this last event.
    pub(crate) fn stop(&mut self, last: Fact) {
        self.lifecycle = Lifecycle::Ended;
        self.timers = Timers::default();
        self.outbox.clear();
        self.ended_by = Some(last.clone());
        self.events.push_last(last);
    }

    pub(crate) fn is_live(&self, member: MemberId) -> bool {
        self.table.find_id(member).and_then(|index| self.table.get(index)).is_some_and(|row| row.is_live())
    }
}

/// Timers.
impl Context {
    /// Brings a deadline forward if it is more than `interval` ahead.
    pub(crate) fn bring_forward(&mut self, timer: Timer, interval: Duration) {
        self.bring_forward_to(timer, self.now + interval);
    }

    pub(crate) fn bring_forward_to(&mut self, timer: Timer, latest: Instant) {
        if self.timers.deadline(timer).is_some_and(|deadline| deadline > latest) {
            self.timers.set(timer, latest);
        }
    }

    /// Extends a deadline after a stall of this length, and at least by a probe timeout, so that acks that wait in the
    /// socket are read first.
    pub(crate) fn postpone(&mut self, timer: Timer, stall: Duration) {
        if let Some(deadline) = self.timers.deadline(timer) {
            let earliest = self.now + self.config.probe_timeout;
            self.timers.set(timer, earliest.max(deadline + stall));
        }
    }
}

/// Output.
impl Context {
    /// Queues a datagram. Returns `false` if the queue is full: the datagram is then dropped, as if the network had
    /// lost it.
    #[inline]
    pub(crate) fn send(&mut self, outgoing: Outgoing) -> bool {
        // Gossip is never dropped at random: the simulator checks that a register is sent within a few rounds (L8).
        let is_lost =
            !matches!(outgoing, Outgoing::Gossip { .. }) && self.switches.fires(Site::HasNoRoomToSend);
        let has_room = self.outbox.has_room_for(&outgoing) && !is_lost;
        if has_room {
            self.outbox.push(outgoing);
        } else {
            self.stats.drop(DropReason::OutboxFull);
        }
        has_room
    }

    /// Repeats a ping, sealed with the cluster key instead of the key of the pair. The member may have restarted and
    /// lost the certificate of this node.
    pub(crate) fn ping_with_cluster_key(&mut self, to: MemberIndex, nonce: Nonce) {
        if self.keyring.identity().is_some() {
            self.send(Outgoing::PingWithClusterKey { to, nonce });
        }
    }

    /// Sends the bans, if there are any, to a member that may have missed one and can verify them.
    pub(crate) fn send_bans(&mut self, to: Recipient) {
        if self.keyring.bans_sum() != 0 && self.keyring.has_certificate(to.id) {
            self.send(Outgoing::Bans { to });
        }
    }

    pub(crate) fn recipient(&self, member: MemberIndex) -> Option<Recipient> {
        let row = self.table.get(member)?;
        Some(Recipient { addr: row.addr(), id: row.id })
    }

    /// Allows gossip only for the known address of a member. Any other address receives no more bytes than it sent,
    /// because the source of its datagram may be forged.
    pub(crate) fn piggyback_for(&self, to: &Recipient) -> Piggyback {
        if self.table.is_at(to.id, &to.addr) { Piggyback::Allowed } else { Piggyback::Forbidden }
    }

    #[inline]
    pub(crate) fn record_datagram_sent(&mut self, to: MemberId, bytes: usize) {
        self.stats.sent(bytes);
        let zones = self.table.others();
        if zones.has_own() && self.table.find_id(to).is_some_and(|to| zones.is_other(self.table.zone_of(to)))
        {
            add(&mut self.stats.other_zone_bytes_sent, bytes as u64);
        }
    }

    /// Returns this node's fingerprint as a member with an equal table computes it. It includes the bans if both know
    /// of them.
    #[inline]
    pub(crate) fn fingerprint_for(&self, member: MemberId) -> u64 {
        let bans = self.keyring.bans_sum();
        self.table.fingerprint() ^ if bans != 0 && self.keyring.is_mutual(member) { bans } else { 0 }
    }
}

/// Streams.
impl Context {
    /// Opens a stream, unless too many are open.
    pub(crate) fn dial(&mut self, purpose: Purpose, to: Addr) -> Option<StreamId> {
        if self.switches.fires(Site::HasNoStream) {
            return None;
        }
        let handshake = Handshake::new(Step::Dialed, &mut self.rng);
        let (slot, stream) = self.exchanges.dial(purpose, handshake)?;
        self.timers.set(Timer::Stream(slot), self.now + self.config.stream_timeout);
        self.outbox.push(Outgoing::Connect { stream, to });
        Some(stream)
    }

    /// Opens a stream for a repair or a leave, unless enough of them are open.
    pub(crate) fn dial_for_repair(&mut self, purpose: Purpose, to: Addr) {
        if self.exchanges.repairs() < REPAIRS_MAX {
            let _stream = self.dial(purpose, to);
        }
    }

    /// Closes an outbound stream whose result is no longer needed.
    pub(crate) fn cancel_exchange(&mut self, slot: u8) {
        if let Some(exchange) = self.exchanges.take(slot) {
            self.timers.clear(Timer::Stream(slot));
            self.abort(&exchange);
        }
    }

    pub(crate) fn abort(&mut self, exchange: &Exchange) {
        let finished = matches!(exchange.phase, Phase::AwaitingResponse { .. });
        self.outbox.push(Outgoing::Abort { stream: exchange.stream, finished });
    }
}

/// Gossip.
impl Context {
    pub(crate) fn gossip_claim(&mut self, member: MemberIndex) {
        // Under loss, suspicions and their refutations never end, and would use up the early rounds. Nobody waits for them.
        let is_news = self.table.get(member).is_some_and(|row| match row.state() {
            State::Alive => row.incarnation == Incarnation::default(),
            State::Suspect => false,
            State::Dead | State::Left => true,
        });
        self.queue_gossip(Update::Claim(member), if is_news { Urgency::News } else { Urgency::Regular });
    }

    /// Gossips the leaves again that members may have missed in a partition, which caused a failure at this time. Anti-entropy
    /// would not bring them, because departed members are not in the checksums.
    pub(crate) fn gossip_leaves_since(&mut self, failure: Instant) {
        // The partition began earlier: by a suspicion, and by the probes that led to it.
        let lead = self.config.longest_suspicion(self.table.len()).saturating_mul(2);
        let is_missed = |&member: &MemberIndex| {
            let row = self.table.get(member);
            row.is_some_and(|row| {
                row.state() == State::Left && row.announced && failure.since(row.since) <= lead
            })
        };
        let leaves: Vec<_> = self.table.recently_left().iter().filter(is_missed).collect();
        for member in leaves {
            self.queue_gossip(Update::Claim(member), Urgency::Regular);
        }
    }

    /// Gossips the claim about a suspect again, with another accuser.
    pub(crate) fn gossip_confirmation(&mut self, suspect: MemberIndex) {
        if self.table.live() <= FEW {
            return self.gossip_claim(suspect);
        }
        let limit = self.config.repeats(self.table.live(), self.gossip.queued_claims());
        self.queue_gossip(Update::Confirmation { suspect, limit }, Urgency::Regular);
    }

    pub(crate) fn gossip_register(&mut self, place: RegisterIndex) {
        let Some(register) = self.registers.get(place) else {
            return violated!("only a stored register is gossiped");
        };
        let class = self.registers.class(place, self.now);
        if register.owner == MemberIndex::LOCAL {
            self.queue_gossip(Update::OwnRegister(place, class), Urgency::OwnWrite);
        } else {
            self.queue_gossip(Update::ForeignRegister(place, class), Urgency::News);
        }
    }

    pub(crate) fn queue_gossip(&mut self, update: Update, urgency: Urgency) {
        let is_quiet = self.gossip.push(update);
        self.schedule_gossip();
        // A node that leaves has only regular rounds, of which the first is due at once.
        let can_hurry = is_quiet && self.lifecycle == Lifecycle::Running && !self.table.others().is_empty();
        let urgency = if can_hurry { urgency } else { Urgency::Regular };
        if let Some(delay) = self.pace.on_update(urgency, update.class(), &self.config, self.table.live())
            && !self.timers.is_set(Timer::EarlyGossip)
        {
            self.timers.set(Timer::EarlyGossip, self.now + delay);
        }
    }

    /// Records that another member has sent the claim that this node has about a member.
    #[inline]
    pub(crate) fn on_known_claim(&mut self, member: MemberIndex) {
        // All early rounds fall into a few milliseconds, so their copies do not show that nearly all members have listened.
        if self.table.live() > FEW && !self.pace.is_early(self.now, &self.config) {
            self.gossip.on_known_claim(member);
        }
    }

    /// Schedules the next regular round, if there are updates to send and members to send them to.
    pub(crate) fn schedule_gossip(&mut self) {
        let has_updates = !self.gossip.is_empty() || !self.gossip.proofs.is_empty();
        let is_needed =
            self.is_leaving() || !self.has_left() && has_updates && !self.table.others().is_empty();
        if is_needed && !self.timers.is_set(Timer::Gossip) {
            self.timers.set(Timer::Gossip, self.now + self.config.gossip_interval);
        }
    }

    /// Returns `true` on [`FEW`] random nodes of the cluster, on average, for work that not every node has to do.
    pub(crate) fn is_one_of_few(&mut self) -> bool {
        let live = self.table.live();
        live <= FEW || self.rng.below(live) < FEW
    }

    /// Fills `picked` with different random live members that satisfy `filter`, and returns their number. The number of
    /// draws is limited, so it may miss some if few of many members satisfy the filter.
    pub(crate) fn pick_members(
        &mut self,
        picked: &mut [MemberIndex],
        filter: impl Fn(MemberIndex) -> bool,
    ) -> usize {
        self.draw_members(picked, Zones::random, filter)
    }

    /// Like [`pick_members`](Self::pick_members), with a function that draws one member.
    pub(crate) fn draw_members(
        &mut self,
        picked: &mut [MemberIndex],
        draw: fn(&Zones, &mut Rng) -> Option<MemberIndex>,
        filter: impl Fn(MemberIndex) -> bool,
    ) -> usize {
        let (others, draws) = (self.table.others(), picked.len() * 4 + 8);
        let drawn = (0..draws).map_while(|_| draw(others, &mut self.rng));
        // In a small cluster, random draws could miss the only member.
        let all =
            (0..others.len()).filter_map(|place| others.get(place)).take_while(|_| others.len() <= draws);
        let mut count = 0;
        for member in drawn.chain(all) {
            if count == picked.len() {
                break;
            }
            if filter(member) && !picked[..count].contains(&member) {
                picked[count] = member;
                count += 1;
            }
        }
        count
    }
}

/// State of a member before a change.
pub(crate) struct Before {
    pub(crate) was_live: bool,
    pub(crate) precedence: Precedence,
    pub(crate) addr: Addr,
}

/// Members.
impl Context {
    /// Handles a sign of life of a member: an operator who has dismissed it was wrong.
    #[inline]
    pub(crate) fn revoke_dismissal(&mut self, member: MemberId) {
        // The last frames of a process that has just ended may still be on their way.
        if self.contact.last_dismissal.is_some_and(|at| self.now.since(at) > self.config.probe_timeout)
            && let Some(index) = self.table.find_id(member)
            && self.table.get(index).is_some_and(|row| row.is_dismissed())
        {
            self.table.set_dismissed(index, false);
        }
    }

    /// Reports that a member is new or has come back.
    pub(crate) fn announce_arrival(&mut self, index: MemberIndex) {
        self.table.set_announced(index, true);
        let Some(row) = self.table.row(index) else { return };
        self.contact.missing.remove(&row.id);
        self.events.push_with(|| Fact::Joined { member: row.peer() });
        // Most members have neither, and a join brings thousands.
        if !row.registers().places().is_empty() || row.state() == State::Suspect {
            self.announce_registers(index);
            self.announce_suspicion(index);
        }
    }

    /// Reports the difference between a member's state and the one before.
    pub(crate) fn announce_change(&mut self, index: MemberIndex, before: &Before) {
        let Some(row) = self.table.row(index) else { return };
        match (before.was_live, row.is_live()) {
            (false, false) => {}
            (false, true) => self.announce_arrival(index),
            (true, true) => {
                let member = row.peer();
                if row.epoch != before.precedence.epoch {
                    self.events.push(Fact::Restarted { member });
                    self.announce_registers(index);
                } else if row.addr() != before.addr {
                    self.events.push(Fact::AddressChanged { member, from: before.addr.clone() });
                } else if row.state() == State::Alive {
                    self.events.push(Fact::Refuted { member });
                }
                self.announce_suspicion(index);
            }
            (true, false) => {
                let member = row.peer();
                self.events.push(match row.status() {
                    Status::Dead { by } => Fact::Failed { member, by: self.name_of(by) },
                    _ => Fact::Left { member },
                });
            }
        }
    }

    /// Removes a hidden member. `node::per_member` lists the state about it.
    pub(crate) fn remove_member(&mut self, index: MemberIndex, id: MemberId) {
        let Self {
            keyring,
            timers,
            outbox,
            table,
            registers,
            forgotten,
            restarts,
            // Cleared when it was hidden.
            gossip: _,
            // They outlive a tombstone on purpose.
            lost_addresses: _,
            contact: _,
            channels: _,
            // Their entries end by themselves.
            last_datagram: _,
            exchanges: _,
            events: _,
            // Nothing about a member.
            config: _,
            cluster: _,
            headers: _,
            initial_epoch: _,
            started: _,
            now: _,
            rng: _,
            lifecycle: _,
            ended_by: _,
            stamp: _,
            pace: _,
            health: _,
            stream_only_probes: _,
            last_received: _,
            store_changes: _,
            stats: _,
            switches: _,
        } = self;
        keyring.forget(id);
        restarts.forget(id);
        timers.clear(Timer::Member(index));
        outbox.forget_member(index);
        table.remove(index, registers);
        forgotten.push(id);
    }

    fn announce_registers(&mut self, index: MemberIndex) {
        let Some(row) = self.table.row(index) else { return };
        for register in row.registers().places().iter().filter_map(|&place| self.registers.get(place)) {
            if let Some(value) = register.value.as_ref().filter(|_| *register.key != *STORE) {
                let (key, value) = (register.key.clone(), Some(value.clone()));
                self.events.push(Fact::Updated { member: row.name.clone(), key, value });
            }
        }
    }

    fn announce_suspicion(&mut self, index: MemberIndex) {
        let Some(row) = self.table.row(index) else { return };
        if let Status::Suspect { by } = row.status() {
            self.events.push(Fact::Suspected { member: row.peer(), by: self.name_of(by) });
        }
    }

    fn name_of(&self, id: MemberId) -> Option<Name> {
        self.table.find_id(id).and_then(|index| self.table.get(index)).map(|row| row.name.clone())
    }
}

/// Registers.
impl Context {
    /// Merges a register. Nothing changes if the same or a newer one is known.
    pub(crate) fn merge_register(&mut self, offered: Register, relay: Relay) -> Result<(), RegisterError> {
        let owner = offered.owner;
        let (key, value) = (offered.key.clone(), offered.value.clone());
        self.remove_tombstones_for(&offered);
        let Some(row) = self.table.row(owner) else { return Ok(()) };
        // Other members do not know a member that was never announced, and would reject its registers.
        let is_forwarded = relay == Relay::Forward && row.announced;
        let (id, epoch) = (row.id, row.epoch);
        let known = self.registers.find(row.registers(), &key);
        let is_change = known.is_some();
        // Such a tombstone changes nothing for messaging, and a program without it expects only its own keys.
        let is_silent =
            value.is_none() && known.is_none_or(|known| known.value.is_none()) && is_reserved(&key);
        let before = known.map_or(0, |known| self.table.register_hash(id, epoch, known));
        let after = self.table.register_hash(id, epoch, &offered);
        let registers = &mut self.registers;
        let merged = self.table.with_registers(owner, |owned| {
            let merged = registers.merge(owned, offered);
            if matches!(merged, Merge::Adopted(_)) {
                owned.fingerprint = owned.fingerprint.wrapping_sub(before).wrapping_add(after);
            }
            merged
        });
        match merged {
            Some(Merge::Adopted(place)) => {
                add(&mut self.stats.registers_adopted, 1);
                if is_change {
                    self.registers.record_change(place, self.now);
                }
                if *key == *ZONE {
                    self.table.set_zone(owner, value.as_deref().and_then(read_zone), &mut self.rng);
                }
                if *key == *STORE {
                    self.store_changes += 1;
                } else if let Some(row) = self.table.get(owner).filter(|row| row.is_live() && !is_silent) {
                    self.events.push(Fact::Updated { member: row.name.clone(), key, value });
                }
                if is_forwarded {
                    self.gossip_register(place);
                }
                Ok(())
            }
            Some(Merge::Full) => Err(RegisterError::Full),
            Some(Merge::Known) | None => Ok(()),
        }
    }

    pub(crate) fn uptime(&self) -> Duration {
        self.now.since(self.started)
    }

    /// Returns the epoch that the driver would give a node that starts now, if it takes epochs from its clock.
    pub(crate) fn epoch_now(&self) -> u64 {
        self.initial_epoch.get().saturating_add(self.uptime().as_millis().try_into().unwrap_or(u64::MAX))
    }

    /// Removes the owner's oldest tombstones, as many as the register needs to fit.
    fn remove_tombstones_for(&mut self, offered: &Register) {
        let Some(row) = self.table.row(offered.owner) else { return };
        let (id, epoch) = (row.id, row.epoch);
        for place in self.registers.tombstones_to_remove(row.registers(), offered) {
            self.gossip.forget_register(place);
            let Some(tombstone) = self.registers.get(place) else {
                violated!("an owner lists only stored registers");
                continue;
            };
            let hash = self.table.register_hash(id, epoch, tombstone);
            let registers = &mut self.registers;
            self.table.with_registers(offered.owner, |owned| {
                owned.fingerprint = owned.fingerprint.wrapping_sub(hash);
                registers.remove(owned, place);
            });
        }
    }

    /// Removes the registers of a member that has restarted, or whose tombstone has ended.
    pub(crate) fn clear_registers(&mut self, index: MemberIndex) {
        self.stop_gossip_of_registers(index);
        self.table.clear_registers(index, &mut self.registers);
        self.table.set_zone(index, None, &mut self.rng);
    }

    pub(crate) fn stop_gossip_of_registers(&mut self, index: MemberIndex) {
        let Some(row) = self.table.row(index) else { return };
        for &place in row.registers().places() {
            self.gossip.forget_register(place);
        }
    }

    /// Moves this node's registers to its new epoch, and gossips them again.
    pub(crate) fn keep_own_registers(&mut self, epoch: Epoch) {
        let local = self.table.local();
        let places = local.registers().places().to_vec();
        let hashes = places.iter().filter_map(|&place| {
            let register = self.registers.get(place)?;
            Some(self.table.register_hash(local.id, epoch, register))
        });
        let fingerprint = hashes.fold(0, u64::wrapping_add);
        self.table.with_registers(MemberIndex::LOCAL, |owned| owned.fingerprint = fingerprint);
        for place in places {
            self.gossip_register(place);
        }
    }
}

/// Local health (Lifeguard §IV-A): a node that is slow or badly connected gives other members more time.
///
/// A node that receives nothing for longer than the longest suspicion is either cut off or the last one alive. It
/// cannot tell which, and waiting does not help. So it probes at the normal rate again, with the shortest suspicions.
impl Context {
    /// Returns whether a datagram has arrived within the last two probe intervals. If none does, but streams work, a
    /// firewall drops datagrams.
    pub(crate) fn receives_datagrams(&self) -> bool {
        let recently = self.health.stretch(self.config.probe_interval * 2);
        self.last_datagram.is_some_and(|(_, at)| self.now.since(at) < recently)
    }

    /// Returns whether nothing has arrived for the shortest suspicion, the time after which a node can first declare a failure.
    pub(crate) fn hears_nobody(&self) -> bool {
        self.now.since(self.last_received) >= self.config.suspicion_time(self.table.live(), u8::MAX)
    }

    pub(crate) fn is_isolated(&self) -> bool {
        self.now.since(self.last_received) > self.config.longest_suspicion(self.table.live())
    }

    /// Extends a probe interval or timeout by the local health score, unless the node is isolated.
    pub(crate) fn stretch(&self, duration: Duration) -> Duration {
        if self.health.score() == 0 || self.is_isolated() { duration } else { self.health.stretch(duration) }
    }
}

/// Local health score, from 0 (healthy) to a maximum.
pub(crate) struct Health {
    score: u8,
    max: u8,
}

impl Health {
    fn new(max: u8) -> Self {
        Self { score: 0, max }
    }

    pub(crate) fn score(&self) -> u8 {
        self.score
    }

    /// Records that an expected message did not arrive, or that other members suspect this node.
    pub(crate) fn worsen(&mut self) {
        self.score = self.score.saturating_add(1).min(self.max);
    }

    /// Records that an ack arrived in time.
    pub(crate) fn improve(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    /// Extends a duration by itself for each point of the score.
    pub(crate) fn stretch(&self, duration: Duration) -> Duration {
        duration.saturating_mul(u32::from(self.score) + 1)
    }
}

pub(crate) fn own_certificate(keyring: &Keyring) -> Option<Proof> {
    keyring.identity().map(|identity| Proof::Certificate(identity.certificate().clone()))
}

/// Returns all bans, each with the certificate of the member if it has returned since.
pub(crate) fn all_bans(keyring: &Keyring) -> Vec<Proof> {
    let mut proofs = Vec::new();
    for (ban, successor) in keyring.bans() {
        proofs.push(Proof::Ban(ban.clone()));
        proofs.extend(successor.cloned().map(Proof::Certificate));
    }
    proofs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_health_score_stays_between_zero_and_its_maximum() {
        let mut health = Health::new(2);
        health.improve();
        assert_eq!(health.score(), 0);
        (0..5).for_each(|_| health.worsen());
        assert_eq!(health.score(), 2);
        health.improve();
        assert_eq!(health.score(), 1);
    }

    #[test]
    fn durations_are_extended_by_the_health_score() {
        let mut health = Health::new(8);
        assert_eq!(health.stretch(Duration::from_secs(1)), Duration::from_secs(1));
        (0..8).for_each(|_| health.worsen());
        assert_eq!(health.stretch(Duration::from_secs(1)), Duration::from_secs(9));
    }
}
