//! A node, one member of a cluster. Each input and deadline is dispatched here to the part that handles it.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::fmt;
use core::net::IpAddr;
use core::panic::AssertUnwindSafe;
use core::time::Duration;

use swim_codec::{Addr, AddrRef, ClusterId, Coordinate, KeyMismatches, MemberId};

use crate::channels::Channels;
use crate::config::Config;
use crate::context::{Context, Lifecycle};
use crate::detector::Detector;
use crate::detector::watch::Watches;
use crate::event::{Event, Fact};
use crate::limits::{BadSignatureLimit, BadTagLimit, IntroductionLimit, RateLimit};
use crate::machine::{Instant, Machine, StreamId, StreamInput, Transmit};
use crate::members::MemberIndex;
use crate::members::coordinate::estimate;
use crate::members::view::Member;
use crate::members::zones::Zones;
use crate::node::commands::{Journal, JournalInput};
use crate::node::handoff::Handoff;
use crate::node::links::AcceptedLink;
use crate::node::recent_tags::RecentTags;
use crate::refutation::Refutation;
use crate::replay::ReplayProtection;
use crate::stats::{Load, Stats};
use crate::sync::{LONG_SLEEP, Sync};
use crate::timers::Timer;
use crate::transport::Outgoing;
use crate::verify::Verify;

// Rustdoc lists the methods of `Node` in the order of these modules, so the common ones come first.
mod basics;

pub(crate) mod commands;

mod channels;

pub(crate) mod snapshot;

pub(crate) mod contact;

mod claims;
mod compose;
mod exits;
mod handoff;
mod identities;
mod inbound;
mod leave;
pub(crate) mod links;
mod loss;
pub(crate) mod metrics;
mod per_member;
mod receive;
mod recent_tags;
mod streams;

/// Deadlines after this time never expire.
const LAST: Instant = Instant::from_nanos(u64::MAX - 1);
/// Upper bound of [`Config::gossip_fanout`].
const FANOUT_MAX: usize = 16;

/// One member of a cluster, as a sans-IO state machine.
///
/// An application that uses an adapter rarely needs this type, because the adapter's `Handle` has the common methods.
///
/// | task | methods |
/// |---|---|
/// | [Creating a node](#creating-a-node) | [`new`](Self::new) |
/// | [Members](#members) | [`members`](Self::members), [`member`](Self::member), [`local`](Self::local) |
/// | [Joining and leaving](#joining-and-leaving) | [`join`](Self::join), [`join_status`](Self::join_status), [`leave`](Self::leave) |
/// | [Registers](#registers) | [`set`](Self::set), [`remove`](Self::remove) |
/// | [State channels](#state-channels) | [`set_state`](Self::set_state), [`channel`](Self::channel) |
/// | [Saving a snapshot](#saving-a-snapshot) | [`snapshot`](Self::snapshot), [`restore`](Self::restore) |
/// | [Status and counters](#status-and-counters) | [`stats`](Self::stats), [`health`](Self::health), [`ended_by`](Self::ended_by) |
///
/// An event loop drives a node through the `handle_*` and `poll_*` methods of [`Machine`]. After each `handle_*`
/// method, and each other method that changes the node, call [`poll_transmit`](Machine::poll_transmit) and
/// [`poll_event`](Machine::poll_event) until they return `None`, and then [`poll_timeout`](Machine::poll_timeout).
pub struct Node {
    cx: Context,
    detector: Detector,
    watches: Watches,
    sync: Sync,
    verify: Verify,
    refutation: Refutation,
    inbound: inbound::Inbound,
    channels: Channels,
    handoff: Handoff,
    recent_tags: RecentTags,
    /// Members that have confirmed that this node leaves.
    leave_confirmed_by: BTreeSet<MemberId>,
    introductions: IntroductionLimit,
    /// Limits pings to members about claims that only they can confirm or refute.
    subject_pings: RateLimit<1>,
    replay: ReplayProtection,
    /// Set once a machine around this node has enabled links.
    has_links: bool,
    /// Inbound links, until that machine takes them.
    accepted_links: VecDeque<AcceptedLink>,
    /// Payloads of received datagrams with their senders, until that machine takes them.
    payloads: VecDeque<(MemberId, Box<[u8]>)>,
    bad_tags: BadTagLimit,
    bad_signatures: BadSignatureLimit,
    mismatches: KeyMismatches,
    // Part of the node, so that it also records the calls of a machine around the node.
    journal: Option<AssertUnwindSafe<Box<dyn Journal>>>,
}

impl Node {
    /// Records all further calls and results of this node in `journal`, including calls of a machine around it.
    pub(crate) fn keep_journal(&mut self, journal: Box<dyn Journal>) {
        self.journal = Some(AssertUnwindSafe(journal));
    }

    pub(crate) fn record(&mut self, now: Instant, call: &JournalInput<'_>) {
        if let Some(journal) = &mut self.journal {
            journal.told(now, call);
        }
    }

    #[inline]
    fn after_input(&mut self) {
        self.verify.check_unconfirmed_claims(&mut self.cx);
        self.sync.continue_search(&mut self.cx);
        self.continue_handoff();
        if !self.cx.forgotten.is_empty() {
            self.release_forgotten();
        }
    }
}

impl Machine for Node {
    type Event = Event;

    fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]) {
        self.record(now, &JournalInput::Datagram { from, bytes: datagram });
        self.advance(now);
        if !self.cx.has_left() {
            self.on_datagram(from, datagram);
            self.after_input();
        }
    }

    fn handle_stream(&mut self, now: Instant, stream: StreamId, input: StreamInput<'_>) {
        self.record(now, &JournalInput::Stream { stream, input: &input });
        self.advance(now);
        self.cx.outbox.on_stream(stream, &input);
        if !self.cx.has_left() {
            self.on_stream(stream, input);
            self.after_input();
        }
    }

    fn handle_refusal(&mut self, now: Instant, stream: StreamId) {
        self.record(now, &JournalInput::Refusal(stream));
        self.advance(now);
        self.cx.outbox.on_stream(stream, &StreamInput::Failed);
        if !self.cx.has_left() {
            self.detector.on_refusal(&mut self.cx, stream);
            self.on_stream(stream, StreamInput::Failed);
            self.after_input();
        }
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.record(now, &JournalInput::Timeout);
        self.advance(now);
        let mut was_due = false;
        while let Some((deadline, timer)) = self.cx.timers.pop_due(self.cx.now) {
            was_due = true;
            self.on_timer(deadline, timer);
            self.sync.continue_search(&mut self.cx);
            // Here, because the leave that may follow is due at once.
            self.continue_handoff();
        }
        if was_due {
            self.cx.contact.expire(self.cx.now, self.cx.config.tombstone);
            self.verify.check_unconfirmed_claims(&mut self.cx);
        }
        if !self.cx.forgotten.is_empty() {
            self.release_forgotten();
        }
    }

    fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<Transmit> {
        if self.journal.is_none() {
            return self.next_transmit(buf);
        }
        let transmit = self.next_transmit(buf);
        let deadline = self.poll_timeout();
        self.journal.iter_mut().for_each(|journal| journal.sent(transmit.as_ref(), buf, deadline));
        transmit
    }

    fn poll_event(&mut self) -> Option<Event> {
        let event = self.cx.events.pop();
        if let Some(journal) = &mut self.journal {
            journal.event(event.as_ref());
        }
        event
    }

    fn datagram_limit(&self) -> u16 {
        self.cx.config.datagram_limit
    }

    fn advertised_ip(&self) -> Option<IpAddr> {
        match self.cx.table.local().addr_ref() {
            AddrRef::V4(octets, _) => Some(octets.into()),
            AddrRef::V6(octets, _) => Some(octets.into()),
            AddrRef::UnixPath(_) | AddrRef::UnixAbstract(_) => None,
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let due = self.cx.timers.next().filter(|&due| due <= LAST);
        if self.cx.outbox.is_empty() { due } else { Some(self.cx.now) }
    }
}

// Time.
impl Node {
    /// Advances the node's time, which never goes backwards. A call much later than the next deadline reveals a stall.
    pub(crate) fn advance(&mut self, now: Instant) {
        let expected = self.cx.timers.next().map(|due| due.max(self.cx.now));
        self.cx.now = self.cx.now.max(now.min(LAST));
        self.cx.keyring.advance(self.cx.now.as_nanos());
        if let Some(expected) = expected.filter(|&expected| expected < self.cx.now) {
            self.on_stall(self.cx.now.since(expected));
        }
    }

    /// Gives members that have to respond or refute as much more time as the driver was late. A long stall worsens the
    /// local health score.
    #[cold]
    fn on_stall(&mut self, stall: Duration) {
        self.cx.stats.late = self.cx.stats.late.saturating_add(stall);
        if stall < self.cx.config.probe_timeout {
            return;
        }
        if stall > self.cx.config.probe_interval * 2 {
            self.cx.health.worsen();
        }
        self.cx.last_received = (self.cx.last_received + stall).min(self.cx.now);
        self.detector.postpone_probe(&mut self.cx, stall);
        self.detector.postpone_suspicions(&mut self.cx, stall);
        for slot in self.verify.extend_open() {
            self.cx.postpone(Timer::Conflict(slot), stall);
        }
        if self.cx.lifecycle != Lifecycle::Running || self.cx.table.others().is_empty() {
            return;
        }
        let is_outdated = self.detector.forget_outdated_members(&mut self.cx, stall);
        if is_outdated {
            self.cx.timers.set(Timer::LostAddresses, self.cx.now);
        }
        if is_outdated || stall >= LONG_SLEEP {
            self.sync.on_long_sleep(&mut self.cx);
        }
    }

    fn on_timer(&mut self, deadline: Instant, timer: Timer) {
        match timer {
            Timer::Probe => {
                self.detector.on_probe_interval(&mut self.cx, deadline);
                self.update_loss_report();
                self.sync.look_for_seeds(&mut self.cx);
                if self.watches.is_enabled {
                    self.detector.sweep_after_exits(&self.cx);
                    self.detector.check_after_exits(&mut self.cx);
                    let successors = self.detector.successors(&self.cx);
                    self.watches.on_probe_interval(&mut self.cx, successors);
                }
            }
            Timer::ProbeTimeout => self.detector.on_probe_timeout(&mut self.cx),
            Timer::Gossip => {
                self.detector.check_after_exits(&mut self.cx);
                // Each departure causes a round.
                self.sync.look_for_seeds(&mut self.cx);
                self.on_gossip_round();
            }
            Timer::EarlyGossip => self.on_early_round(),
            Timer::Join => self.sync.start_join_round(&mut self.cx),
            Timer::Seed => self.sync.on_seed_timeout(&mut self.cx),
            // The search takes a step after each timer.
            Timer::Search => {}
            Timer::SeedChannels => self.sync.on_seed_channels_timeout(&mut self.cx),
            Timer::AbsentSeed => self.sync.look_for_seeds(&mut self.cx),
            Timer::Leave => self.on_leave_timeout(),
            Timer::Handoff => self.on_handoff_timeout(),
            Timer::Heal => {
                self.sync.on_heal_interval(&mut self.cx);
                self.channels.forget_tombstones(&mut self.cx);
            }
            Timer::Refute => self.refutation.on_refute_timeout(&mut self.cx),
            Timer::LostAddresses => self.sync.on_lost_addresses_timeout(&mut self.cx),
            Timer::Relay(slot) => self.detector.on_relay_timeout(&mut self.cx, slot),
            Timer::Stream(slot) => self.on_stream_timeout(slot),
            Timer::Conflict(slot) => {
                if let Some(epoch) = self.verify.on_check_timeout(&mut self.cx, &mut self.detector, slot) {
                    self.refutation.raise_epoch_above(&mut self.cx, epoch);
                }
            }
            Timer::Exit(slot) => {
                let Some(index) = self.detector.continue_exit_check(&mut self.cx, slot) else { return };
                match self.verify.unconfirmed_leave(&self.cx, index) {
                    // The process has ended before it could confirm its leave. That check times out without an effect.
                    Some((belief, relay)) => self.detector.accept_claim(&mut self.cx, index, belief, relay),
                    None => self.detector.declare_exit(&mut self.cx, index),
                }
            }
            Timer::Zone(zone) => self.detector.on_zone_timeout(&mut self.cx, zone),
            Timer::Member(index) => self.detector.on_member_timeout(&mut self.cx, index),
        }
    }

    /// Sends gossip to some random members, and to one that departed and one that is suspected.
    fn on_gossip_round(&mut self) {
        self.on_leave_round();
        let cx = &mut self.cx;
        if cx.has_left() {
            return;
        }
        let (picked, count) = draw_for_gossip(cx);
        let (datagrams, weight) =
            if cx.pace.take_thin_round(count) { (count.min(1), count) } else { (count, 1) };
        let picked = &picked[..datagrams.into()];
        for &to in picked {
            cx.send(Outgoing::Gossip { to, weight });
        }
        if let Some(&member) = picked.first() {
            self.sync.on_gossip_round(cx, member);
        }
        cx.gossip.proofs.on_round();
        // If the departed member is alive, it learns what others claim, and refutes.
        if cx.is_one_of_few() {
            let (failed, left) = (cx.table.recently_failed(), cx.table.recently_left());
            let (first, second) = if cx.rng.below(2) == 0 { (failed, left) } else { (left, failed) };
            let departed = first.draw(&mut cx.rng).or_else(|| second.draw(&mut cx.rng));
            if let Some(to) = departed
                && let Some(row) = cx.table.get(to)
                && !row.is_live()
                && cx.now.since(row.since) < cx.config.gossip_to_dead
            {
                cx.send(Outgoing::Gossip { to, weight: 1 });
            }
        }
        self.detector.gossip_to_suspect(cx);
        self.detector.dial_suspects(cx);
        cx.schedule_gossip();
    }

    fn on_early_round(&mut self) {
        let cx = &mut self.cx;
        if !cx.pace.take_early_round(cx.now, &cx.config) {
            return;
        }
        let (picked, count) = draw_for_gossip(cx);
        for &to in &picked[..count.into()] {
            cx.send(Outgoing::Gossip { to, weight: 0 });
        }
        if let Some(delay) = cx.pace.on_early_round(count, &cx.config) {
            cx.timers.set(Timer::EarlyGossip, cx.now + delay);
        }
    }
}

/// Draws the receivers of a gossip round. Returns them, and their number.
fn draw_for_gossip(cx: &mut Context) -> ([MemberIndex; FANOUT_MAX], u8) {
    let (mut picked, fanout) = ([MemberIndex::LOCAL; FANOUT_MAX], cx.config.gossip_fanout);
    let count = cx.draw_members(&mut picked[..fanout.into()], Zones::random_for_gossip, |_| true);
    (picked, u8::try_from(count).unwrap_or(fanout))
}

/// # Status and counters
impl Node {
    /// Returns the node's cluster.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.cx.cluster
    }

    /// Returns the number of events so far. Equal versions mean equal members.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.cx.events.version()
    }

    /// Returns a number that rises with the [`version`](Self::version), with each change of a register `talk/store`, and
    /// with each restart of a member.
    #[must_use]
    pub(crate) fn internal_version(&self) -> u64 {
        self.version() + self.cx.store_changes
    }

    /// Returns the time at which this node has learned of a member's last restart, if that is among the last 256 of all members.
    #[must_use]
    pub(crate) fn restarted_at(&self, member: MemberId) -> Option<Instant> {
        self.cx.restarts.time_of(member)
    }

    /// Returns counters of what this node has sent, received and dropped.
    #[must_use]
    pub fn stats(&self) -> &Stats {
        &self.cx.stats
    }

    /// Returns the amount of work in progress.
    #[must_use]
    pub fn load(&self) -> Load {
        Load {
            claims: self.cx.gossip.queued_claims(),
            registers: self.cx.gossip.queued_registers(),
            streams: self.cx.exchanges.len(),
            relays: self.detector.relayed_pings(),
            deadlines: self.cx.timers.len(),
        }
    }

    /// Returns the current settings.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.cx.config
    }

    /// Returns the time of the last call.
    #[must_use]
    pub fn now(&self) -> Instant {
        self.cx.now
    }

    /// Returns the local health score of Lifeguard, from 0 (healthy) to [`health_max`](Config::health_max). Each point
    /// extends probe intervals and timeouts by their usual length.
    #[must_use]
    pub fn health(&self) -> u8 {
        self.cx.health.score()
    }

    /// Returns whether other members cannot reach this node, see [`SelfUnreachable`](crate::Fact::SelfUnreachable).
    #[must_use]
    pub fn is_unreachable(&self) -> bool {
        self.refutation.is_unreachable()
    }

    /// Returns the member that last acked a probe of this node directly, and when. An ack goes to the source address of
    /// the ping, so it shows that this address works, whichever one the node advertises.
    #[must_use]
    pub fn last_ack(&self) -> Option<(Member<'_>, Instant)> {
        let (member, time) = self.detector.last_ack?;
        Some((self.member_by_id(member)?, time))
    }

    /// Returns the time at which this node was created.
    #[must_use]
    pub(crate) fn started(&self) -> Instant {
        self.cx.started
    }

    /// Returns how often this node was declared dead while it was running. Members that believed it have dropped all
    /// streams to this node.
    #[must_use]
    pub(crate) fn heard_deaths(&self) -> u64 {
        self.refutation.deaths()
    }

    /// Returns whether the node has ended: it has left, given up its name, or was banned.
    #[must_use]
    pub fn has_left(&self) -> bool {
        self.cx.has_left()
    }

    /// Returns the last event of a node that has ended: [`Fact::HasLeft`], [`Fact::NameConflict`] or [`Fact::Banned`].
    #[must_use]
    pub fn ended_by(&self) -> Option<&Fact> {
        self.cx.ended_by.as_ref()
    }
}

/// # Round-trip times
impl Node {
    /// Returns the network coordinate of this node. It is useful after a few probes. Before, its
    /// [`error`](Coordinate::error) is 1.5.
    #[must_use]
    pub fn coordinate(&self) -> Coordinate {
        self.detector.coordinate()
    }

    /// Returns the network coordinate of a member. O(1).
    ///
    /// `None` if the name is unknown, or the member has never acked a ping of this node.
    #[must_use]
    pub fn coordinate_of(&self, name: &str) -> Option<Coordinate> {
        match self.cx.table.find(name)? {
            MemberIndex::LOCAL => Some(self.coordinate()),
            index => Some(self.cx.table.neighbour(index)?.coordinate),
        }
    }

    /// Estimates the round-trip time between two members from their coordinates. O(1).
    ///
    /// `None` if a name is unknown, or one of them has never acked a ping of this node. Estimates are often wrong by
    /// some ten percent, and by far more within a rack or on unusual routes.
    #[must_use]
    pub fn estimate_rtt(&self, a: &str, b: &str) -> Option<Duration> {
        let (from, to) = (self.coordinate_of(a)?, self.coordinate_of(b)?);
        if a == b { Some(Duration::ZERO) } else { estimate(&from, &to) }
    }

    /// Returns the mean round trip of pings to a member. `None` if it has never acked one. O(1).
    #[must_use]
    pub fn round_trip(&self, member: MemberId) -> Option<Duration> {
        match self.cx.table.find_id(member)? {
            MemberIndex::LOCAL => Some(Duration::ZERO),
            index => Some(self.cx.table.neighbour(index)?.round_trips.mean()),
        }
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node")
            .field("local", &self.local())
            .field("members", &self.members().len())
            .field("version", &self.version())
            .finish_non_exhaustive()
    }
}

#[cfg(buggify)]
impl Node {
    /// Enables the sites with these names, and disables all others.
    pub fn buggify(&mut self, seed: [u8; 32], names: &[impl AsRef<str>]) {
        self.cx.switches = crate::buggify::Switches::draw(seed, names);
    }
}
