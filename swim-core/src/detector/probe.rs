//! The probe of each interval (SWIM §3.1 and §4.3), and pings on behalf of other members, with the nacks of Lifeguard
//! §IV-A.
//!
//! ```text
//!  interval                                            interval
//!  │ ping ───────────► target                          │
//!  │      ◄─────────── ack                             │ next target
//!  │                                                   │
//!  │ ping ───────────► target   (no ack in time)       │
//!  │ ping ───────────► target                          │
//!  │ ping-req ───────► helpers ── ping ──► target      │
//!  │      ◄─────────── ack or nack ◄─ ack ─            │
//!  │ the same again                                    │
//!  │ stream ─────────► target                          │ still no ack: suspect
//! ```
//!
//! The second ping and the requests to helpers are sent as soon as an ack is later than usual for this member. They are
//! repeated after the configured timeout, because a false suspicion costs a thousand times as much: every member
//! receives it, and its refutation.
//!
//! An ack is late after the mean round trip plus four deviations (RFC 6298), within a quarter of the timeout and the whole
//! timeout. A helper sends its nack after 80 % of the timeout.
//!
//! The stream is opened with the repetition. It costs about ten packets, and by then most helpers have responded. It
//! detects networks that lose only datagrams: that is reported, and the member stays alive.

use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{Ack, Coordinate, Epoch, Incarnation, MemberId, Nack, Nonce, PingReq, State};

use crate::context::{Context, Lifecycle};
use crate::detector::Detector;
use crate::detector::loss::Target;
use crate::event::Fact;
use crate::machine::{Instant, StreamId};
use crate::members::MemberIndex;
use crate::members::coordinate::{Neighbour, Point, RTT_MAX, RoundTrips, apart};
use crate::members::row::RowRef;
use crate::stats::{DropReason, add};
use crate::timers::Timer;
use crate::transport::exchange::Purpose;
use crate::transport::{Outgoing, Piggyback, PingPurpose, Recipient};

/// The shortest wait for a direct ack is the timeout divided by this, so that a short pause of the target does not look
/// like a loss.
const WAIT_MIN_DIVISOR: u32 = 4;
/// Consecutive probes answered only over a stream after which datagrams count as blocked. Random loss does not last as
/// long.
pub(super) const BLOCKED_PROBES: u8 = 3;
/// Probe intervals within which the successor has had two turns, so that its last ack still shows that datagrams pass.
const SUCCESSOR_INTERVALS: u32 = 3;
/// Round trips until a stream has its ack: the connection, the challenge, and the ping.
const STREAM_ROUND_TRIPS: u32 = 3;
/// Upper bound of [`Config::indirect_probes`](crate::Config::indirect_probes).
const HELPERS_MAX: usize = 8;
/// Maximum number of pending pings for other members.
const RELAYED_MAX: u8 = 64;

/// A probe without a response.
pub(crate) struct Probe {
    target: MemberIndex,
    /// The target's id, because its index may be reused.
    id: MemberId,
    /// The target's epoch and incarnation at the start of the probe.
    started_at: (Epoch, Incarnation),
    nonce: Nonce,
    /// Nonce of repeated pings. It differs, so that only the first ping measures a round trip.
    repeat_nonce: Option<Nonce>,
    sent: Instant,
    /// The timeout, stretched like the interval at the start of the probe, so that it ends before the interval does.
    timeout: Duration,
    /// `None` until the direct ack is late.
    helpers: Option<Helpers>,
    /// Set if the timeout was extended after a stall, once for the direct ping and once for the helpers.
    is_extended: bool,
    /// Set if the outbox had no room for the ping.
    is_dropped: bool,
    stream: StreamProbe,
    /// Number of preceding consecutive probes of this target that were answered only over a stream.
    stream_only: u8,
}

/// State of a probe's stream.
#[derive(Clone, Copy)]
enum StreamProbe {
    /// No stream was opened: it is too early, or too many are open.
    None,
    Open(StreamId),
    /// The target has sent its part of the handshake.
    Greeted(StreamId),
    Answered {
        /// Whether the target's table has the same fingerprint.
        agrees: bool,
    },
    Failed,
}

impl StreamProbe {
    /// The stream, if its response is pending.
    fn pending(self) -> Option<StreamId> {
        match self {
            Self::Open(stream) | Self::Greeted(stream) => Some(stream),
            Self::None | Self::Answered { .. } | Self::Failed => None,
        }
    }
}

impl Probe {
    /// Returns whether a member that received a ping or request of this probe responds to it.
    fn is_answered_by(&self, sender: MemberId, nonce: Nonce) -> bool {
        nonce == self.nonce && (sender == self.id || self.has_helper(|helpers| helpers.contains(sender)))
            || self.repeat_nonce == Some(nonce) && sender == self.id
    }

    fn has_helper(&self, predicate: impl Fn(&Helpers) -> bool) -> bool {
        self.helpers.as_ref().is_some_and(predicate)
    }
}

/// Members that were asked to ping a target.
#[derive(Default)]
pub(super) struct Helpers {
    helpers: [Option<Helper>; HELPERS_MAX],
    /// Set if the outbox had no room for one of the requests.
    is_dropped: bool,
}

#[derive(Clone, Copy)]
struct Helper {
    id: MemberId,
    has_nacked: bool,
}

/// Tally of the helpers' nacks. A single one shows that this node's own network works.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Nacks {
    None,
    Some,
    All,
}

impl Helpers {
    pub(super) fn ask(cx: &mut Context, target: MemberIndex, id: MemberId, nonce: Nonce) -> Self {
        let mut picked = [MemberIndex::LOCAL; HELPERS_MAX];
        let wanted = usize::from(cx.config.indirect_probes);
        // The sender of the last datagram is certainly alive. If most members have died at once, random helpers would
        // mostly be dead, too.
        let last_sender = cx.last_datagram.filter(|_| cx.receives_datagrams()).map(|(sender, _)| sender);
        let alive = last_sender.and_then(|sender| cx.table.find_id(sender)).filter(|&member| {
            let is_alive = cx.table.get(member).is_some_and(|row| row.state() == State::Alive);
            is_alive && member != target && wanted > 0
        });
        alive.iter().for_each(|&member| picked[0] = member);
        let certain = usize::from(alive.is_some());
        // The others are random. Helpers near the target would be worse: if the link to the target's site is bad, all
        // of them are behind it.
        let others = &mut picked[certain..wanted];
        let count = certain + cx.pick_members(others, |member| member != target && Some(member) != alive);
        let mut asked = Self::default();
        for (&to, helper) in picked[..count].iter().zip(&mut asked.helpers) {
            *helper = cx.table.get(to).map(|row| Helper { id: row.id, has_nacked: false });
            asked.is_dropped |= !cx.send(Outgoing::PingReq { to, target: id, nonce });
        }
        asked
    }

    pub(super) fn contains(&self, id: MemberId) -> bool {
        self.helpers.iter().flatten().any(|helper| helper.id == id)
    }

    fn nacks(&self) -> Nacks {
        let mut helpers = self.helpers.iter().flatten();
        if !helpers.clone().any(|helper| helper.has_nacked) {
            Nacks::None
        } else if helpers.all(|helper| helper.has_nacked) {
            Nacks::All
        } else {
            Nacks::Some
        }
    }
}

impl Detector {
    /// Evaluates the last probe at the end of its interval, and starts the next one.
    pub(crate) fn on_probe_interval(&mut self, cx: &mut Context, deadline: Instant) {
        if self.probe.as_ref().is_some_and(|probe| probe.helpers.is_none()) {
            return self.on_probe_timeout(cx);
        }
        // Wait once for a target that has started the handshake: a network that loses many packets makes streams slow,
        // too. A connection alone is no reason to wait, because a hanging process still accepts connections. With a bad
        // health score the interval is long enough.
        if cx.health.score() == 0
            && let Some(probe) = &mut self.probe
            && let StreamProbe::Greeted(stream) = probe.stream
        {
            probe.stream = StreamProbe::Open(stream);
            cx.timers.set(Timer::Probe, cx.now + cx.config.probe_timeout);
            return;
        }
        let next = self.conclude_probe(cx).or_else(|| Some((self.next_target(cx)?, 0)));
        if let Some((target, stream_only)) = next {
            self.start_probe(cx, target, stream_only);
        }
        if self.probe.is_none() && cx.table.others().is_empty() {
            return;
        }
        let interval = cx.stretch(cx.config.probe_interval);
        let next = deadline + interval;
        cx.timers.set(Timer::Probe, if next > cx.now { next } else { cx.now + interval });
    }

    fn start_probe(&mut self, cx: &mut Context, target: MemberIndex, stream_only: u8) {
        let Some(row) = cx.table.row(target) else { return };
        let (id, started_at) = (row.id, (row.epoch, row.incarnation));
        let nonce = PingPurpose::Probe.nonce(&mut cx.rng);
        let is_sent = cx.send(Outgoing::Ping { to: target, nonce, piggyback: Piggyback::Allowed });
        if let Some(meter) = self.loss.as_mut().filter(|_| is_sent) {
            let zone = cx.table.zone_of(target);
            let target =
                if cx.table.others().is_other(zone) { Target::Zone(zone) } else { Target::Member(target) };
            meter.on_ping(cx.now, target, id, nonce);
        }
        self.probe = Some(Probe {
            target,
            id,
            started_at,
            nonce,
            repeat_nonce: None,
            sent: cx.now,
            timeout: cx.stretch(cx.config.probe_timeout),
            helpers: None,
            is_extended: false,
            is_dropped: !is_sent,
            stream: StreamProbe::None,
            stream_only,
        });
        cx.timers.set(Timer::ProbeTimeout, cx.now + self.ack_wait(cx, target));
        add(&mut cx.stats.probes, 1);
    }

    /// Returns how long to wait for a direct ack of a member.
    #[inline]
    pub(super) fn ack_wait(&self, cx: &Context, member: MemberIndex) -> Duration {
        let timeout = cx.config.probe_timeout;
        cx.stretch(
            self.late_after(cx, member)
                .map_or(timeout, |late| late.clamp(timeout / WAIT_MIN_DIVISOR, timeout)),
        )
    }

    /// Repeats the ping and asks helpers, first when the direct ack is late, and again after the timeout. Then a stream
    /// is opened, too.
    pub(crate) fn on_probe_timeout(&mut self, cx: &mut Context) {
        let Some(probe) = &mut self.probe else { return violated!("the timer of a probe ends with it") };
        let &mut Probe { target, id, nonce, .. } = probe;
        cx.timers.clear(Timer::ProbeTimeout);
        let repeat_nonce = *probe.repeat_nonce.get_or_insert_with(|| PingPurpose::Probe.nonce(&mut cx.rng));
        cx.send(Outgoing::Ping { to: target, nonce: repeat_nonce, piggyback: Piggyback::Allowed });
        if let Some(meter) = &mut self.loss {
            meter.on_repeat(nonce, repeat_nonce);
        }
        let timeout = probe.sent + probe.timeout;
        // Without a known round trip, the first timeout is also the last.
        if probe.helpers.is_some() || timeout <= cx.now {
            cx.ping_with_cluster_key(target, repeat_nonce);
        }
        if let Some(helpers) = &probe.helpers {
            // Some of the first requests may have been lost.
            for helper in helpers.helpers.iter().flatten() {
                if let Some(to) = cx.table.find_id(helper.id) {
                    cx.send(Outgoing::PingReq { to, target: id, nonce });
                }
            }
        } else {
            probe.helpers = Some(Helpers::ask(cx, target, id, nonce));
            probe.is_extended = false;
            // If the driver calls late, the interval may have ended, too. The helpers then get their time first.
            if cx.timers.deadline(Timer::Probe).is_none_or(|due| due <= cx.now) {
                cx.timers.set(Timer::Probe, cx.now + cx.health.stretch(cx.config.probe_timeout));
            }
            add(&mut cx.stats.probes_indirect, 1);
        }
        if timeout > cx.now {
            cx.timers.set(Timer::ProbeTimeout, timeout);
        } else if let Some(addr) = cx.table.get(target).map(|row| row.addr())
            && let Some(stream) = cx.dial(Purpose::Probe { target: id, nonce }, addr)
        {
            probe.stream = StreamProbe::Open(stream);
            add(&mut cx.stats.probes_by_stream, 1);
        }
    }

    /// Handles an ack. Returns `false` if it answers neither the probe nor a ping to a zone that may be unreachable.
    pub(crate) fn on_probe_ack(&mut self, cx: &mut Context, sender: MemberId, nonce: Nonce) -> bool {
        if let Some(meter) = &mut self.loss {
            meter.on_ack(sender, nonce);
        }
        let Some(probe) = self.probe.as_ref().filter(|probe| probe.is_answered_by(sender, nonce)) else {
            // On a slow link, the ack of a helper may arrive first. The direct one still shows that the path works.
            if PingPurpose::of(nonce) == Some(PingPurpose::Probe)
                && let Some(member) = cx.table.find_id(sender)
                && cx.table.get(member).is_some_and(|row| row.detours() > 0)
            {
                cx.table.set_detours(member, 0);
            }
            return self.zone_checks.contains(nonce);
        };
        let &Probe { target, id, sent, nonce: first_nonce, .. } = probe;
        self.end_probe(cx);
        cx.health.improve();
        cx.stream_only_probes = 0;
        if self.is_first_successor(cx, id) {
            self.successor_ack = Some((id, cx.now));
        }
        cx.contact.on_probe_answered(cx.now, cx.config.probe_interval, &cx.table);
        if sender != id {
            // Helpers reach the target, and this node does not. If the target still responds to others, it may have
            // lost the certificate of this node.
            cx.keyring.set_mutual(id, false);
            cx.revoke_dismissal(id);
            if let Some(detours) = cx.table.get(target).map(|row| row.detours()) {
                cx.table.set_detours(target, detours.saturating_add(1));
            }
            return true;
        }
        self.last_ack = Some((sender, cx.now));
        if nonce == first_nonce {
            let round_trip = cx.now.since(sent);
            cx.stats.round_trips.add(round_trip);
            self.last_round_trip = (round_trip <= RTT_MAX).then_some((sender, round_trip));
            if round_trip <= RTT_MAX && cx.table.neighbour(target).is_none() {
                let first = self.first_round_trips.get_or_insert_with(|| RoundTrips::new(round_trip));
                let _median = first.add(round_trip);
            }
        }
        if cx.table.get(target).is_some_and(|row| row.datagrams_blocked()) {
            cx.table.set_datagrams_blocked(target, false);
        }
        if cx.table.get(target).is_some_and(|row| row.detours() > 0) {
            cx.table.set_detours(target, 0);
        }
        true
    }

    /// Handles a challenge of the ping. It took a round trip of its own, which does not count.
    pub(crate) fn on_challenge(&mut self, sender: MemberId, nonce: Nonce, now: Instant) {
        if let Some(meter) = &mut self.loss {
            meter.on_challenge(sender, nonce);
        }
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.nonce == nonce) {
            probe.sent = now;
        }
    }

    /// Handles the nack of a helper that received no ack either. It shows that the helper and this node reach each
    /// other.
    pub(crate) fn on_nack(&mut self, cx: &mut Context, sender: MemberId, nack: &Nack) {
        let probe = self.probe.as_mut().filter(|probe| probe.is_answered_by(sender, nack.nonce));
        if let Some(helpers) = probe.and_then(|probe| probe.helpers.as_mut()) {
            for helper in helpers.helpers.iter_mut().flatten() {
                helper.has_nacked |= helper.id == sender;
            }
            self.conclude_if_decided(cx);
        } else if !self.suspicions.has_final_probe(nack.nonce)
            // The check of an exit ends long before its helpers give up.
            && PingPurpose::of(nack.nonce) != Some(PingPurpose::Exit)
        {
            cx.stats.drop(DropReason::UnexpectedAnswer);
        }
    }

    /// Concludes the probe early if waiting cannot change its result: the stream has failed, and all helpers have sent
    /// a nack. Without a nack, it waits: this node's own network may be down.
    fn conclude_if_decided(&mut self, cx: &mut Context) {
        let is_decided = |probe: &Probe| {
            probe.has_helper(|helpers| helpers.nacks() == Nacks::All)
                && matches!(probe.stream, StreamProbe::Failed)
        };
        if self.probe.as_ref().is_some_and(is_decided) {
            let _target = self.conclude_probe(cx);
        }
    }

    /// Evaluates a probe without an ack. Returns the target if only a stream reached it, so that it is probed again at
    /// once, with the number of consecutive probes for which that holds.
    fn conclude_probe(&mut self, cx: &mut Context) -> Option<(MemberIndex, u8)> {
        let probe = self.end_probe(cx)?;
        // If datagrams are blocked, a response over the stream is all that can be expected.
        let is_blocked =
            !cx.receives_datagrams() || cx.table.get(probe.target).is_some_and(|row| row.datagrams_blocked());
        let is_answered = is_blocked && matches!(probe.stream, StreamProbe::Answered { .. });
        if is_answered || probe.has_helper(|helpers| helpers.nacks() != Nacks::None) {
            cx.health.improve();
        } else {
            cx.health.worsen();
        }
        if let StreamProbe::Answered { agrees } = probe.stream {
            self.successor_ack.take_if(|(member, _)| *member == probe.id);
            return on_answered_by_stream_only(cx, &probe, agrees);
        }
        add(&mut cx.stats.probes_failed, 1);
        // A missing ack proves nothing if the driver has not sent the ping.
        let is_dropped = probe.is_dropped || probe.has_helper(|helpers| helpers.is_dropped);
        if is_dropped || cx.outbox.holds_query(probe.nonce) {
            return None;
        }
        // Nor does it if the target has restarted or refuted since.
        let target = cx.table.get(probe.target);
        let is_unchanged =
            |row: &RowRef<'_>| row.id == probe.id && (row.epoch, row.incarnation) == probe.started_at;
        if target.filter(is_unchanged).is_some() {
            self.on_silent(cx, probe.target);
            self.accuse_after_probe(cx, probe.target);
            self.note_silence(cx, probe.target, self.silent_since(cx, &probe));
        }
        None
    }

    /// Returns the time from which the target of a failed probe was certainly silent.
    fn silent_since(&self, cx: &Context, probe: &Probe) -> Instant {
        // The ping may have arrived, and its ack not.
        let round_trip = self.late_after(cx, probe.target).unwrap_or(cx.config.probe_timeout);
        let recently = cx.config.probe_interval * SUCCESSOR_INTERVALS;
        match self.successor_ack {
            Some((member, at)) if member == probe.id && probe.sent.since(at) <= recently => {
                probe.sent + round_trip
            }
            // A firewall may drop its datagrams, so only the stream counts.
            _ => probe.sent + probe.timeout + round_trip * STREAM_ROUND_TRIPS,
        }
    }

    /// Ends the probe without a result, and closes its stream.
    pub(crate) fn end_probe(&mut self, cx: &mut Context) -> Option<Probe> {
        cx.timers.clear(Timer::ProbeTimeout);
        let probe = self.probe.take()?;
        if let Some(stream) = probe.stream.pending()
            && let Some(slot) = cx.exchanges.find(stream)
        {
            cx.cancel_exchange(slot);
        }
        Some(probe)
    }

    /// Extends the deadlines of the probe after a stall, so that a process that was stopped, or a computer that slept,
    /// suspects no member for acks that it missed. Acks that wait in the socket are read then.
    ///
    /// Each deadline is extended once. So members that do not respond are also detected on an overloaded computer,
    /// where every call is late.
    pub(crate) fn postpone_probe(&mut self, cx: &mut Context, stall: Duration) {
        let Some(probe) = self.probe.as_mut().filter(|probe| !probe.is_extended) else { return };
        probe.is_extended = true;
        probe.sent = probe.sent + stall;
        let stream = probe.stream.pending().and_then(|stream| cx.exchanges.find(stream));
        for timer in [Timer::Probe, Timer::ProbeTimeout].into_iter().chain(stream.map(Timer::Stream)) {
            cx.postpone(timer, stall);
        }
    }
}

/// Network coordinates.
impl Detector {
    #[inline]
    pub(crate) fn coordinate(&self) -> Coordinate {
        self.position.coordinate()
    }

    /// Handles the coordinate that follows an ack. It counts only after a direct ack: one through a helper took another
    /// path, so its round trip was not measured.
    pub(crate) fn on_coordinate(&mut self, cx: &mut Context, sender: MemberId, coordinate: &Coordinate) {
        let Some(point) = Point::from_coordinate(coordinate) else {
            return cx.stats.drop(DropReason::ImplausibleCoordinate);
        };
        let Some((_, rtt)) = self.last_round_trip.take_if(|(member, _)| *member == sender) else { return };
        let local = cx.id();
        let Some(neighbour) = cx.table.find_id(sender).and_then(|index| cx.table.neighbour_mut(index)) else {
            return;
        };
        let neighbour = neighbour
            .get_or_insert_with(|| Neighbour { coordinate: *coordinate, round_trips: RoundTrips::new(rtt) });
        neighbour.coordinate = *coordinate;
        let rtt = neighbour.round_trips.add(rtt);
        self.position.observe(&point, rtt, || apart(sender, local));
    }
}

/// The probe's stream.
impl Detector {
    /// Handles the peer's part of the handshake.
    pub(crate) fn on_stream_handshake(&mut self, nonce: Nonce, peer: Option<MemberId>) {
        if let Some(probe) =
            self.probe.as_mut().filter(|probe| probe.nonce == nonce && peer == Some(probe.id))
            && let StreamProbe::Open(stream) = probe.stream
        {
            probe.stream = StreamProbe::Greeted(stream);
        }
    }

    /// Handles an ack over the stream on which `expected` was pinged. Returns `false` if it does not answer that ping.
    pub(crate) fn on_stream_ack(
        &mut self,
        cx: &mut Context,
        expected: (MemberId, Nonce),
        sender: MemberId,
        ack: &Ack,
    ) -> bool {
        if expected != (sender, ack.nonce) {
            return false;
        }
        if let Some(meter) = &mut self.loss {
            meter.on_stream_ack(ack.nonce);
        }
        let agrees = ack.fingerprint.get() == cx.table.fingerprint();
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.nonce == ack.nonce) {
            probe.stream = StreamProbe::Answered { agrees };
        }
        true
    }

    pub(crate) fn on_stream_probe_failed(&mut self, cx: &mut Context, nonce: Nonce) {
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.nonce == nonce) {
            if probe.stream.pending().is_some() {
                probe.stream = StreamProbe::Failed;
            }
            self.conclude_if_decided(cx);
        }
    }
}

/// Handles a target that is alive although no datagram came through. It is probed again at once. After a few times in a
/// row, the application is notified, and not again until a datagram comes through.
fn on_answered_by_stream_only(cx: &mut Context, probe: &Probe, agrees: bool) -> Option<(MemberIndex, u8)> {
    cx.stream_only_probes = cx.stream_only_probes.saturating_add(1);
    cx.contact.on_probe_answered(cx.now, cx.config.probe_interval, &cx.table);
    let row = cx.table.get(probe.target).filter(|row| row.id == probe.id && row.is_live())?;
    let (member, is_reported) = (row.peer(), row.datagrams_blocked());
    // Gossip and digests are datagrams, too. Without them, only streams bring the updates of others.
    if !agrees && (is_reported || !cx.receives_datagrams()) {
        cx.dial_for_repair(Purpose::Pull, member.addr.clone());
    }
    if is_reported {
        return None;
    }
    let stream_only = probe.stream_only + 1;
    if stream_only < BLOCKED_PROBES {
        return Some((probe.target, stream_only));
    }
    cx.events.push(Fact::DatagramsBlocked { member });
    cx.table.set_datagrams_blocked(probe.target, true);
    None
}

/// Starts probing once another member is known. The random delay prevents that nodes which start together probe in
/// step.
pub(super) fn schedule_probe(cx: &mut Context) {
    if !cx.timers.is_set(Timer::Probe) && cx.lifecycle == Lifecycle::Running {
        let delay = cx.rng.duration_up_to(cx.config.probe_interval);
        cx.timers.set(Timer::Probe, cx.now + delay);
    }
}

/// Pings for other members. Each keeps its slot, which also identifies its timer.
#[derive(Default)]
pub(super) struct RelayedPings(Vec<Option<RelayedPing>>);

struct RelayedPing {
    requester: Recipient,
    /// Nonce of the request, which the response repeats.
    request_nonce: Nonce,
    target: MemberId,
    /// Nonce of this node's ping.
    nonce: Nonce,
    /// Set after the nack was due. A late ack is still forwarded.
    has_nacked: bool,
}

impl RelayedPings {
    fn add(&mut self, ping: RelayedPing) -> Option<u8> {
        let slot = self.0.iter().position(Option::is_none).unwrap_or(self.0.len());
        let number = u8::try_from(slot).ok().filter(|&number| number < RELAYED_MAX)?;
        if slot == self.0.len() {
            self.0.push(None);
        }
        self.0[slot] = Some(ping);
        Some(number)
    }
}

/// Pings for other members.
impl Detector {
    /// Returns the number of relayed pings without an ack.
    pub(crate) fn relayed_pings(&self) -> usize {
        self.relayed.0.iter().flatten().count()
    }

    /// Pings a member for another one. The target must be known, and receives no more bytes than the request had, so
    /// that this node cannot be used to attack a third party.
    #[cold]
    pub(crate) fn on_ping_req(&mut self, cx: &mut Context, requester: Recipient, ping_req: &PingReq) {
        let target = cx.table.find_id(ping_req.target).filter(|&index| {
            index != MemberIndex::LOCAL && cx.table.get(index).is_some_and(|row| row.is_live())
        });
        let Some(to) = target else { return cx.stats.drop(DropReason::UnknownTarget) };
        let nonce = PingPurpose::Relay.nonce(&mut cx.rng);
        let ping = RelayedPing {
            requester,
            request_nonce: ping_req.nonce,
            target: ping_req.target,
            nonce,
            has_nacked: false,
        };
        let Some(slot) = self.relayed.add(ping) else { return cx.stats.drop(DropReason::TooManyRelays) };
        if cx.send(Outgoing::Ping { to, nonce, piggyback: Piggyback::Forbidden }) {
            cx.timers.set(Timer::Relay(slot), cx.now + cx.config.probe_timeout * 4 / 5);
        } else {
            self.relayed.0[usize::from(slot)] = None;
        }
    }

    /// Forwards the ack of a relayed ping. Returns `false` if it answers none.
    pub(crate) fn on_relayed_ack(&mut self, cx: &mut Context, sender: MemberId, nonce: Nonce) -> bool {
        let is_answered = |ping: &RelayedPing| ping.nonce == nonce && ping.target == sender;
        for (slot, relayed) in (0..=u8::MAX).zip(&mut self.relayed.0) {
            if let Some(ping) = relayed.take_if(|ping| is_answered(ping)) {
                cx.timers.clear(Timer::Relay(slot));
                cx.send(Outgoing::Ack { to: ping.requester, nonce: ping.request_nonce, request_len: 0 });
                return true;
            }
        }
        false
    }

    /// Sends the nack when the ack is late, and forgets the ping an interval later.
    pub(crate) fn on_relay_timeout(&mut self, cx: &mut Context, slot: u8) {
        let Some(relayed) = self.relayed.0.get_mut(usize::from(slot)) else {
            return violated!("a relay timer has a slot");
        };
        let Some(ping) = relayed.as_mut().filter(|ping| !ping.has_nacked) else {
            *relayed = None;
            return;
        };
        ping.has_nacked = true;
        // The target was not silent if the driver has not sent the ping yet.
        if !cx.outbox.holds_query(ping.nonce) {
            cx.send(Outgoing::Nack { to: ping.requester.clone(), nonce: ping.request_nonce });
        }
        cx.timers.set(Timer::Relay(slot), cx.now + cx.config.probe_interval);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn helpers(nacked: &[bool]) -> Helpers {
        let mut helpers = Helpers::default();
        for ((helper, &has_nacked), byte) in helpers.helpers.iter_mut().zip(nacked).zip(0..) {
            *helper = Some(Helper { id: MemberId::from_bytes([byte; 8]), has_nacked });
        }
        helpers
    }

    #[test]
    fn all_helpers_have_nacked_only_if_there_are_any() {
        assert_eq!(helpers(&[true, true]).nacks(), Nacks::All);
        assert_eq!(helpers(&[true, false]).nacks(), Nacks::Some);
        assert_eq!(helpers(&[]).nacks(), Nacks::None);
        assert_eq!(helpers(&[false, true]).nacks(), Nacks::Some);
        assert_eq!(helpers(&[false, false]).nacks(), Nacks::None);
    }
}
