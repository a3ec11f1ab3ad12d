//! From suspect to dead: the time that a member has to refute, and the final probe before it is declared dead.
//!
//! With a tolerated pause, a suspicion is too short for a refutation to reach all nodes by gossip. So no node relies on that:
//!
//! ```text
//!  accuser         │ probe │ suspect                              │ final probe │ dead
//!                  ├──────────────── tolerated pause ─────────────┤             │
//!  any other node            │ suspect          │ ping │ accepts the verdict ◄──┘
//! ```
//!
//! The accuser counts the pause from its probe. The others only know when they heard of it, so they accept its verdict, but
//! only after a ping of their own, which they send three probe intervals before their own deadline. Without a verdict, they
//! count a whole pause from the time when they heard of the suspicion.
//!
//! Gossip and pings are datagrams, so a member behind a firewall that passes only streams would never learn of its suspicion.
//! It gets it over a stream, and its response has the refutation. The accuser opens that stream at once, and other nodes in their
//! next gossip round, so that one datagram causes no burst of connections. With a tolerated pause, the accuser always tries a
//! stream before its verdict. It also counts the pause from the stream of its probe, unless the suspect has just responded to a
//! datagram.
//!
//! If many members of another zone are suspected, the zone itself may be cut off. A few more of its members are pinged
//! then. If none responds, the application receives one event about the zone before those about its members.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Bound;
use core::time::Duration;

use swim_codec::{MemberId, Nonce, State, Status};

use crate::config::PAUSE_INTERVALS_MIN;
use crate::context::{Before, Context};
use crate::detector::Detector;
use crate::detector::probe::{Helpers, schedule_probe};
use crate::event::Fact;
use crate::gossip::Relay;
use crate::machine::Instant;
use crate::members::MemberIndex;
use crate::members::row::Belief;
use crate::members::zones::{Ring, ZoneIndex};
use crate::timers::Timer;
use crate::transport::exchange::Purpose;
use crate::transport::{Outgoing, Piggyback, PingPurpose};

/// Maximum number of suspicions searched in one gossip round, and of a zone's members searched for some to ping.
const SEARCHED_MAX: usize = 64;
/// A false alarm is remembered for this many times the shortest suspicion.
const FALSE_ALARM_SUSPICIONS: u32 = 10;
/// Maximum number of streams to suspects. A node that is cut off suspects many, and needs its other streams to return.
const STREAMS_MAX: usize = 8;
/// Number of members to ping in a zone. If half of a zone has crashed at once, three would too often all be among the dead.
const PINGED: usize = 8;
/// Minimum number of suspects that indicate a mass failure, in the cluster or in a zone.
const SUSPECTS_MIN: usize = 3;
/// At least one of this many members must be suspected for that.
const SUSPECTS_ONE_IN: usize = 10;

#[derive(Default)]
pub(super) struct Suspicions {
    by_member: BTreeMap<MemberIndex, Suspicion>,
    /// Number of suspects in each zone that has ever had one.
    by_zone: BTreeMap<ZoneIndex, usize>,
    /// The suspect that each ping and final probe is for, by its nonce.
    final_probes: BTreeMap<Nonce, MemberIndex>,
    /// The last suspect that was considered for gossip about its own suspicion.
    last_notified: Option<MemberIndex>,
    /// Suspects that get their suspicion over a stream in the next gossip round.
    undialed: BTreeSet<MemberIndex>,
}

struct Suspicion {
    since: Instant,
    /// Start of the suspect's silence: `since`, or earlier if a probe of this node has shown that.
    silent_since: Instant,
    /// The suspect's zone at that time.
    zone: ZoneIndex,
    /// The first accuser, and the others that have shortened the suspicion.
    accusers: Vec<MemberId>,
    /// The ping after which this node accepts the verdict of another one, if it has a tolerated pause.
    ping: Option<Ping>,
    final_probe: Option<FinalProbe>,
    /// Set if another member declares the suspect dead, which counts as all confirmations.
    is_declared_dead: bool,
    process: Process,
    /// Set if the time was extended after a stall, once for the suspicion and once for the final probe.
    is_extended: bool,
}

/// What this node has found out about the process of a suspect, after many others have exited.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Process {
    Unchecked,
    /// A check has begun, or has found nothing.
    Checked,
    /// Its address refuses connections. If it does not refute either, it has ended.
    Refused,
}

struct Ping {
    nonce: Nonce,
    /// Time after which the ack is missing.
    due: Instant,
}

struct FinalProbe {
    nonce: Nonce,
    helpers: Helpers,
}

impl Suspicion {
    fn new(now: Instant, zone: ZoneIndex, accuser: MemberId) -> Self {
        Self {
            since: now,
            silent_since: now,
            zone,
            accusers: Vec::from([accuser]),
            ping: None,
            final_probe: None,
            is_declared_dead: false,
            process: Process::Unchecked,
            is_extended: false,
        }
    }

    /// Returns whether further accusers would not shorten the suspicion.
    fn is_confirmed(&self, cx: &Context) -> bool {
        self.accusers.len() > usize::from(cx.config.confirmations_wanted(cx.table.live()))
    }

    /// Adds an accuser. Returns `false` if it is known, or if there are enough.
    fn confirm(&mut self, accuser: MemberId, wanted: u8) -> bool {
        let is_new = self.accusers.len() <= usize::from(wanted) && !self.accusers.contains(&accuser);
        if is_new {
            self.accusers.push(accuser);
        }
        is_new
    }
}

impl Suspicions {
    pub(super) fn has_final_probe(&self, nonce: Nonce) -> bool {
        self.final_probes.contains_key(&nonce)
    }

    /// Returns whether a member is suspected, and a probe of this node could shorten that.
    pub(super) fn lacks_confirmation(&self, cx: &Context, member: MemberIndex) -> bool {
        self.by_member.get(&member).is_some_and(|it| !it.is_confirmed(cx) && !it.accusers.contains(&cx.id()))
    }

    /// Returns whether so many members are suspected that more have probably failed.
    pub(super) fn are_many(&self, cx: &Context) -> bool {
        self.by_member.len() >= SUSPECTS_MIN.max(cx.table.live() / SUSPECTS_ONE_IN)
    }

    /// Returns whether a member is suspected, and a probe of this node would add nothing.
    pub(super) fn is_settled(&self, cx: &Context, member: MemberIndex) -> bool {
        self.by_member.contains_key(&member) && !self.lacks_confirmation(cx, member)
    }

    pub(super) fn process(&self, member: MemberIndex) -> Option<Process> {
        self.by_member.get(&member).map(|suspicion| suspicion.process)
    }

    /// Returns some suspects whose process was not checked, and marks them as checked.
    pub(super) fn take_unchecked(
        &mut self,
        count: usize,
        is_due: impl Fn(MemberIndex) -> bool,
    ) -> Vec<MemberIndex> {
        let mut members = Vec::new();
        let unchecked = self
            .by_member
            .iter_mut()
            .filter(|(member, it)| it.process == Process::Unchecked && is_due(**member));
        for (&member, suspicion) in unchecked.take(count) {
            suspicion.process = Process::Checked;
            members.push(member);
        }
        members
    }

    fn start(&mut self, member: MemberIndex, suspicion: Suspicion) {
        self.end(member);
        *self.by_zone.entry(suspicion.zone).or_default() += 1;
        self.by_member.insert(member, suspicion);
    }

    pub(super) fn end(&mut self, member: MemberIndex) {
        let Some(ended) = self.by_member.remove(&member) else { return };
        self.by_zone.entry(ended.zone).and_modify(|count| *count -= 1);
        self.undialed.remove(&member);
        for nonce in ended.ping.map(|it| it.nonce).into_iter().chain(ended.final_probe.map(|it| it.nonce)) {
            self.final_probes.remove(&nonce);
        }
    }
}

impl Detector {
    #[inline]
    pub(crate) fn has_suspects(&self) -> bool {
        !self.suspicions.by_member.is_empty()
    }

    /// Starts a suspicion. Every node that learns of it sets its own deadline, so that the declaration does not depend
    /// on the accuser staying alive.
    fn start_suspicion(&mut self, cx: &mut Context, member: MemberIndex, accuser: MemberId) {
        let zone = cx.table.zone_of(member);
        self.suspicions.start(member, Suspicion::new(cx.now, zone, accuser));
        self.schedule_final_probe(cx, member);
        self.check_zone(cx, zone);
    }

    fn schedule_final_probe(&mut self, cx: &mut Context, member: MemberIndex) {
        match self.next_ping_time(cx, member) {
            Some(start) => cx.timers.set(Timer::Member(member), start),
            None => violated!("a suspect has a suspicion"),
        }
    }

    /// Returns when to ping a suspect next. A random part of a gossip interval prevents a burst: one datagram may bring
    /// many suspicions.
    fn next_ping_time(&self, cx: &mut Context, member: MemberIndex) -> Option<Instant> {
        let (suspicion, deadline) =
            (self.suspicions.by_member.get(&member)?, self.suspicion_deadline(cx, member)?);
        let jitter = cx.rng.duration_up_to(cx.config.gossip_interval);
        let start = match cx.config.tolerated_pause {
            // The final probe ends at the deadline. A member that responds without refuting is not probed again at once,
            // however long that may take.
            None => (deadline - final_probe_time(cx) - jitter).max(cx.now + deadline.since(cx.now) / 2),
            Some(pause) if suspicion.ping.is_none() => {
                let interval = cx.config.probe_interval;
                let after = pause.saturating_sub(interval * PAUSE_INTERVALS_MIN).max(interval / 2);
                suspicion.since + after + jitter.min(interval / 2)
            }
            // The final probe starts at the deadline, so that it reaches a member that was cut off until then.
            Some(_) if suspicion.silent_since < suspicion.since => deadline,
            Some(_) => deadline + jitter.min(cx.config.probe_interval / 2),
        };
        Some(start)
    }

    /// Handles a failed probe of a suspect, which would have reached it at this time. A tolerated pause counts from then.
    pub(super) fn note_silence(&mut self, cx: &mut Context, member: MemberIndex, since: Instant) {
        // The probes of a node with a bad health score take longer, but do not shorten the time to refute.
        let since = since.max(cx.now - cx.config.probe_interval);
        if cx.config.tolerated_pause.is_some()
            && let Some(suspicion) = self.suspicions.by_member.get_mut(&member)
            && since < suspicion.silent_since
            && suspicion.final_probe.is_none()
        {
            suspicion.silent_since = since;
            self.schedule_final_probe(cx, member);
        }
    }

    /// Handles a suspect whose address refuses connections. The suspicion now lasts only the shortest time.
    pub(super) fn note_refusal(&mut self, cx: &mut Context, member: MemberIndex) {
        let Some(suspicion) = self.suspicions.by_member.get_mut(&member) else { return };
        suspicion.process = Process::Refused;
        if suspicion.final_probe.is_none()
            && let Some(start) = self.next_ping_time(cx, member)
        {
            cx.bring_forward_to(Timer::Member(member), start);
        }
    }

    fn suspicion_deadline(&self, cx: &Context, member: MemberIndex) -> Option<Instant> {
        let suspicion = self.suspicions.by_member.get(&member)?;
        let time = |confirmations| cx.config.suspicion_time(cx.table.live(), confirmations);
        if cx.is_isolated() {
            return Some(suspicion.silent_since + time(u8::MAX));
        }
        // Confirmations show that the accuser's own network works, and so does a refusal.
        let confirmations = if suspicion.is_declared_dead || suspicion.process == Process::Refused {
            u8::MAX
        } else {
            u8::try_from(suspicion.accusers.len() - 1).unwrap_or(u8::MAX)
        };
        // A member that was declared dead by mistake gets twice the time, so that one with a bad network does not flap
        // at every node. It never gets more than with a single accuser.
        let was_declared_dead = is_recent(cx, self.false_alarms.declared_dead.get(&member));
        let usual = time(confirmations);
        Some(suspicion.silent_since + if was_declared_dead { (usual * 2).min(time(0)) } else { usual })
    }

    /// Handles another accuser of a suspect. The confirmation is gossiped, so that other members learn of enough
    /// accusers.
    pub(crate) fn confirm_suspicion(&mut self, cx: &mut Context, member: MemberIndex, accuser: MemberId) {
        let wanted = cx.config.confirmations_wanted(cx.table.live());
        let Some(suspicion) = self.suspicions.by_member.get_mut(&member) else {
            return violated!("a suspect has a suspicion");
        };
        if !suspicion.confirm(accuser, wanted) {
            return cx.on_known_claim(member);
        }
        let has_final_probe = suspicion.final_probe.is_some();
        cx.table.set_status(member, Status::Suspect { by: accuser });
        cx.gossip_confirmation(member);
        // A confirmation never delays the final probe.
        if !has_final_probe && let Some(start) = self.next_ping_time(cx, member) {
            cx.bring_forward_to(Timer::Member(member), start);
        }
    }

    /// Accuses the target of a failed probe. A confirmation is sent to the first accuser, which has the earliest deadline.
    ///
    /// Only probes do that, of which there is one in an interval. The checks after many exits confirm hundreds of suspicions.
    pub(super) fn accuse_after_probe(&mut self, cx: &mut Context, member: MemberIndex) {
        let is_confirmation = self.suspicions.lacks_confirmation(cx, member);
        self.accuse(cx, member);
        if is_confirmation
            && let Some(first) = self.suspicions.by_member.get(&member).map(|it| it.accusers[0])
            && let Some(to) = cx.table.find_id(first).filter(|_| cx.is_live(first))
        {
            cx.send(Outgoing::Gossip { to, weight: 1 });
        }
    }

    /// Accepts the claim of another member. A death only starts a suspicion if the member had no time to refute.
    /// Otherwise, both sides of a healed partition would declare each other's neighbours dead.
    pub(crate) fn accept_claim(
        &mut self,
        cx: &mut Context,
        index: MemberIndex,
        belief: Belief,
        relay: Relay,
    ) {
        let Some(row) = cx.table.row(index) else { return };
        let by = match belief.status {
            // Gossip about an exit is faster than this node's own check, which decides within a few round trips.
            Status::Dead { .. } if row.state() == State::Alive && self.is_confirming_exit(row.id) => return,
            Status::Dead { by } if row.is_live() && !self.had_time_to_refute(cx, index) => by,
            _ => return self.update_member(cx, index, belief, relay),
        };
        let suspect = Belief { status: Status::Suspect { by }, ..belief };
        if suspect.precedence() > row.precedence() {
            self.update_member(cx, index, suspect, relay);
        }
        // The suspicion now lasts only the shortest time.
        let Some(suspicion) = self.suspicions.by_member.get_mut(&index) else { return };
        let was_known = core::mem::replace(&mut suspicion.is_declared_dead, true);
        if !was_known && suspicion.final_probe.is_none() {
            self.schedule_final_probe(cx, index);
        }
    }

    fn had_time_to_refute(&self, cx: &Context, member: MemberIndex) -> bool {
        let Some(suspicion) = self.suspicions.by_member.get(&member) else { return false };
        if cx.config.tolerated_pause.is_some() {
            let is_missed = |ping: &Ping| ping.due <= cx.now && !cx.outbox.holds_query(ping.nonce);
            return suspicion.ping.as_ref().is_some_and(is_missed);
        }
        // A suspicion takes half of the shortest one to reach the member, and the refutation as long to return.
        cx.now.since(suspicion.since) >= cx.config.suspicion_time(cx.table.live(), u8::MAX) / 2
    }

    /// Pings a suspect, so that this node has its own evidence when the verdict of another one arrives.
    fn ping_suspect(&mut self, cx: &mut Context, member: MemberIndex) {
        let nonce = PingPurpose::FinalProbe.nonce(&mut cx.rng);
        if !cx.send(Outgoing::Ping { to: member, nonce, piggyback: Piggyback::Allowed }) {
            return retry_final_probe(cx, member);
        }
        cx.ping_with_cluster_key(member, nonce);
        let due = cx.now + self.ack_wait(cx, member);
        if let Some(suspicion) = self.suspicions.by_member.get_mut(&member) {
            suspicion.ping = Some(Ping { nonce, due });
            self.suspicions.final_probes.insert(nonce, member);
        }
        self.schedule_final_probe(cx, member);
    }

    /// Pings a suspect directly and through helpers at the same time.
    fn start_final_probe(&mut self, cx: &mut Context, member: MemberIndex) {
        let Some(target) = cx.table.row(member).map(|row| row.id) else { return };
        let nonce = PingPurpose::FinalProbe.nonce(&mut cx.rng);
        if !cx.send(Outgoing::Ping { to: member, nonce, piggyback: Piggyback::Allowed }) {
            return retry_final_probe(cx, member);
        }
        cx.ping_with_cluster_key(member, nonce);
        // This node leaves helpers to others if enough accusers have tried to reach the member through helpers, and other
        // nodes do so now. Otherwise a thousand nodes would cause ten thousand pings and nacks within a second.
        let suspicion = self.suspicions.by_member.get(&member);
        let is_confirmed = suspicion.is_some_and(|it| it.is_confirmed(cx) && !it.accusers.contains(&cx.id()));
        let needs_helpers = !is_confirmed || cx.is_one_of_few();
        let helpers =
            if needs_helpers { Helpers::ask(cx, member, target, nonce) } else { Helpers::default() };
        if let Some(suspicion) = self.suspicions.by_member.get_mut(&member) {
            suspicion.final_probe = Some(FinalProbe { nonce, helpers });
            suspicion.is_extended = false;
            self.suspicions.final_probes.insert(nonce, member);
        }
        // A node learns of a firewall only by its own probes, which takes long in a large cluster. With a tolerated pause
        // it can afford to try in any case: few nodes get this far, because the others accept their verdict.
        let is_blocked = needs_stream(cx, member);
        if is_blocked || cx.config.tolerated_pause.is_some() {
            self.suspicions.undialed.remove(&member);
            send_suspicion_over_stream(cx, member);
        }
        let answered_by = match cx.config.tolerated_pause {
            // The member had its pause, and gets only the usual time for a direct and for an indirect ack.
            Some(_) if !is_blocked => cx.now + (self.ack_wait(cx, member) * 2).min(final_probe_time(cx)),
            Some(_) | None => cx.now + final_probe_time(cx),
        };
        let deadline = self.suspicion_deadline(cx, member).map_or(answered_by, |due| due.max(answered_by));
        cx.timers.set(Timer::Member(member), deadline);
    }

    /// Handles an ack. Returns `false` if it does not answer a final probe. A member that responds is alive, even if
    /// its refutation does not arrive, so its suspicion starts again.
    pub(crate) fn on_final_probe_ack(&mut self, cx: &mut Context, sender: MemberId, nonce: Nonce) -> bool {
        let Some(&member) = self.suspicions.final_probes.get(&nonce) else { return false };
        let suspicion = self.suspicions.by_member.get(&member);
        let final_probe = suspicion.and_then(|suspicion| suspicion.final_probe.as_ref());
        let is_answered = cx.table.get(member).is_some_and(|row| row.id == sender)
            || final_probe.is_some_and(|probe| probe.nonce == nonce && probe.helpers.contains(sender));
        if is_answered {
            self.restart_suspicion(cx, member);
        }
        is_answered
    }

    /// Handles the response on a stream to a suspect, like an ack. It lacks the refutation if the member has delayed that.
    pub(crate) fn on_suspect_responded(&mut self, cx: &mut Context, suspect: MemberId) {
        if let Some(member) = cx.table.find_id(suspect) {
            self.restart_suspicion(cx, member);
        }
    }

    fn restart_suspicion(&mut self, cx: &mut Context, member: MemberIndex) {
        if let Some(Status::Suspect { by }) = cx.table.get(member).map(|row| row.status()) {
            self.start_suspicion(cx, member, by);
        }
    }

    /// Extends suspicions and the checks of zones by the length of a stall.
    pub(crate) fn postpone_suspicions(&mut self, cx: &mut Context, stall: Duration) {
        for (&member, suspicion) in &mut self.suspicions.by_member {
            if !suspicion.is_extended {
                suspicion.is_extended = true;
                suspicion.since = suspicion.since + stall;
                suspicion.silent_since = suspicion.silent_since + stall;
                suspicion.ping.iter_mut().for_each(|ping| ping.due = ping.due + stall);
                cx.postpone(Timer::Member(member), stall);
            }
        }
        for &zone in self.zone_checks.0.keys() {
            cx.postpone(Timer::Zone(zone), stall);
        }
    }

    /// Sets the one deadline of a member after a change of its state: of its suspicion, or of its tombstone.
    pub(crate) fn schedule_member(&mut self, cx: &mut Context, member: MemberIndex) {
        match cx.table.get(member).map(|row| row.status()) {
            Some(Status::Suspect { by }) => {
                schedule_rounds(cx);
                self.start_suspicion(cx, member, by);
                // Not at once: each datagram of a peer could then replace all streams to suspects.
                if needs_stream(cx, member) {
                    self.suspicions.undialed.insert(member);
                }
                return;
            }
            Some(Status::Dead { .. } | Status::Left) => {
                cx.timers.set(Timer::Member(member), cx.now + cx.config.tombstone);
            }
            Some(Status::Alive) => {
                schedule_rounds(cx);
                cx.timers.clear(Timer::Member(member));
            }
            None => cx.timers.clear(Timer::Member(member)),
        }
        self.suspicions.end(member);
    }

    /// Sends new suspicions to the members that only streams may reach. The kernel of a paused process accepts the stream, so
    /// the refutation comes as soon as the pause ends.
    pub(crate) fn dial_suspects(&mut self, cx: &mut Context) {
        while let Some(member) = self.suspicions.undialed.pop_first() {
            send_suspicion_over_stream(cx, member);
        }
    }

    /// Does so at once for a member that this node accuses. The others wait for their round, because a datagram can end a probe.
    pub(super) fn dial_suspect(&mut self, cx: &mut Context, member: MemberIndex) {
        if self.suspicions.undialed.remove(&member) {
            send_suspicion_over_stream(cx, member);
        }
    }

    /// Handles the deadline of a member. A suspect is probed a last time, and then declared dead; a tombstone is
    /// removed.
    pub(crate) fn on_member_timeout(&mut self, cx: &mut Context, member: MemberIndex) {
        match cx.table.get(member).map(|row| row.state()) {
            Some(State::Suspect) => {
                let Some(suspicion) = self.suspicions.by_member.get(&member) else {
                    return violated!("a suspect has a suspicion");
                };
                match suspicion.final_probe.as_ref().map(|final_probe| final_probe.nonce) {
                    None if cx.config.tolerated_pause.is_some() && suspicion.ping.is_none() => {
                        self.ping_suspect(cx, member);
                    }
                    None => self.start_final_probe(cx, member),
                    // The member was not silent if the driver has not sent the ping.
                    Some(nonce) if cx.outbox.holds_query(nonce) => retry_final_probe(cx, member),
                    Some(_) if has_greeted(cx, member) => retry_final_probe(cx, member),
                    Some(_) => self.declare(cx, member, Status::Dead { by: cx.id() }),
                }
            }
            Some(State::Dead | State::Left) => self.expire_tombstone(cx, member),
            Some(State::Alive) | None => {}
        }
    }

    /// Sends gossip to the next suspect that this node accuses, so that it can refute. After a partition, every member
    /// on one side may know of the suspicion, while the other side considers the suspect alive. Fingerprints are then
    /// equal, and nothing else would notify it. Only accusers do so, so that a suspect does not receive gossip from a
    /// thousand members at once.
    ///
    /// A suspicion that is neither refuted nor confirmed in the shortest time is gossiped to all again. The suspect may be
    /// reachable only through a few members, which the first gossip has missed.
    pub(crate) fn gossip_to_suspect(&mut self, cx: &mut Context) {
        let local = cx.id();
        let Suspicions { by_member, last_notified, .. } = &mut self.suspicions;
        let after_last = last_notified.map_or(Bound::Unbounded, Bound::Excluded);
        let in_turn = by_member.range((after_last, Bound::Unbounded)).chain(by_member.iter());
        for (&member, suspicion) in in_turn.take(SEARCHED_MAX) {
            *last_notified = Some(member);
            if suspicion.accusers.contains(&local) {
                cx.send(Outgoing::Gossip { to: member, weight: 1 });
                let is_overdue =
                    cx.now.since(suspicion.since) > cx.config.suspicion_time(cx.table.live(), u8::MAX);
                if is_overdue && suspicion.accusers.len() == 1 && cx.receives_datagrams() {
                    cx.gossip_confirmation(member);
                }
                return;
            }
        }
    }
}

/// Returns whether only streams have reached a member, or the last target of this node's probes.
fn needs_stream(cx: &Context, member: MemberIndex) -> bool {
    cx.stream_only_probes > 0 || cx.table.get(member).is_some_and(|row| row.datagrams_blocked())
}

fn send_suspicion_over_stream(cx: &mut Context, member: MemberIndex) {
    let Some((suspect, addr)) = cx.table.row(member).map(|row| (row.id, row.addr())) else { return };
    let state = |id| cx.table.find_id(id).and_then(|index| cx.table.get(index)).map(|row| row.state());
    // An earlier stream to this member may wait for seconds until TCP repeats a packet that a partition has dropped.
    let earlier = cx.exchanges.to_suspects().find(|&(_, to, _)| to == suspect);
    let obsolete = cx.exchanges.to_suspects().find(|&(_, to, _)| state(to) != Some(State::Suspect));
    if let Some((slot, ..)) = earlier.or(obsolete) {
        cx.cancel_exchange(slot);
    }
    if cx.exchanges.to_suspects().count() < STREAMS_MAX {
        let _stream = cx.dial(Purpose::Suspicion { suspect }, addr);
    }
}

/// Returns whether a suspect has begun the handshake on an open stream. Its response takes a round trip more, and the timeout
/// of the stream bounds the wait for it.
fn has_greeted(cx: &Context, member: MemberIndex) -> bool {
    let id = cx.table.get(member).map(|row| row.id);
    cx.exchanges.to_suspects().any(|(_, to, exchange)| Some(to) == id && exchange.handshake.peer() == id)
}

fn retry_final_probe(cx: &mut Context, member: MemberIndex) {
    let retry = cx.now + final_probe_time(cx);
    cx.timers.set(Timer::Member(member), retry);
}

/// Time for a direct and for an indirect ack, at most one probe interval.
fn final_probe_time(cx: &Context) -> Duration {
    let time = (cx.config.probe_timeout * 2).min(cx.config.probe_interval);
    cx.stretch(time)
}

/// Starts probes and gossip rounds once another member is known.
pub(crate) fn schedule_rounds(cx: &mut Context) {
    schedule_probe(cx);
    cx.schedule_gossip();
}

/// Times at which members last disproved a claim.
#[derive(Default)]
pub(super) struct FalseAlarms {
    /// Members that were suspected, and responded or refuted. They are asked before further suspicions are accepted.
    suspected: BTreeMap<MemberIndex, Instant>,
    /// Members that were declared dead or left, and came back in the same epoch. They get twice the time to refute.
    declared_dead: BTreeMap<MemberIndex, Instant>,
}

impl FalseAlarms {
    pub(super) fn forget(&mut self, member: MemberIndex) {
        self.suspected.remove(&member);
        self.declared_dead.remove(&member);
    }
}

impl Detector {
    /// Compares a member with its state before a change: it may have disproved a suspicion or its death.
    pub(super) fn record_false_alarm(&mut self, cx: &mut Context, member: MemberIndex, before: &Before) {
        let row = cx.table.row(member).filter(|row| row.epoch == before.precedence.epoch);
        let Some((state, is_live)) = row.map(|row| (row.state(), row.is_live())) else { return };
        let was_suspected = matches!(before.precedence.state, State::Suspect | State::Dead);
        if was_suspected && state == State::Alive {
            self.record_false_suspicion(cx, member);
        }
        if !before.was_live && is_live {
            self.false_alarms.declared_dead.insert(member, cx.now);
        }
    }

    pub(crate) fn record_false_suspicion(&mut self, cx: &mut Context, member: MemberIndex) {
        self.false_alarms.suspected.insert(member, cx.now);
    }

    pub(crate) fn was_falsely_suspected(&self, cx: &Context, member: MemberIndex) -> bool {
        is_recent(cx, self.false_alarms.suspected.get(&member))
    }
}

fn is_recent(cx: &Context, false_alarm: Option<&Instant>) -> bool {
    let shortest = cx.config.suspicion_time(cx.table.live(), u8::MAX);
    false_alarm.is_some_and(|&at| cx.now.since(at) < shortest * FALSE_ALARM_SUSPICIONS)
}

/// Zones that may be unreachable. All others are reachable.
#[derive(Default)]
pub(super) struct ZoneChecks(BTreeMap<ZoneIndex, ZoneCheck>);

#[derive(Clone, Copy)]
enum ZoneCheck {
    /// Members are pinged after a random delay, because one datagram may bring suspicions in many zones to all nodes at
    /// once.
    Scheduled,
    /// Some members were pinged with this nonce.
    Pinged(Nonce),
    /// A member has responded. The zone is not checked again until the others had their time.
    Answered(Nonce),
    /// No member responded in time, which was reported.
    Unreachable,
}

impl ZoneChecks {
    /// Returns whether members were pinged with this nonce.
    pub(super) fn contains(&self, nonce: Nonce) -> bool {
        self.0.values().any(|check| match *check {
            ZoneCheck::Pinged(pinged) | ZoneCheck::Answered(pinged) => pinged == nonce,
            ZoneCheck::Scheduled | ZoneCheck::Unreachable => false,
        })
    }

    pub(super) fn has(&self, zone: ZoneIndex) -> bool {
        self.0.contains_key(&zone)
    }

    pub(super) fn is_unreachable(&self, zone: ZoneIndex) -> bool {
        matches!(self.0.get(&zone), Some(ZoneCheck::Unreachable))
    }
}

/// Unreachable zones.
impl Detector {
    /// Schedules a check of a zone that has another suspect, if there are enough.
    fn check_zone(&mut self, cx: &mut Context, zone: ZoneIndex) {
        let members = cx.table.others().members(zone).map_or(0, Ring::len);
        let suspects_min = SUSPECTS_MIN.max(members.div_ceil(SUSPECTS_ONE_IN));
        let suspects = self.suspicions.by_zone.get(&zone).copied().unwrap_or(0);
        let is_suspicious = cx.table.others().is_other(zone) && suspects >= suspects_min;
        // A node that receives nothing is cut off itself.
        if is_suspicious && !self.zone_checks.has(zone) && cx.receives_datagrams() {
            cx.table.others_mut().retain(zone);
            self.zone_checks.0.insert(zone, ZoneCheck::Scheduled);
            let delay = cx.rng.duration_up_to(cx.config.gossip_interval);
            cx.timers.set(Timer::Zone(zone), cx.now + delay);
        }
    }

    /// Pings members of the zone, or evaluates their responses.
    pub(crate) fn on_zone_timeout(&mut self, cx: &mut Context, zone: ZoneIndex) {
        match self.zone_checks.0.get(&zone) {
            Some(ZoneCheck::Scheduled) => {
                let nonce = PingPurpose::Probe.nonce(&mut cx.rng);
                let ping = |to| Outgoing::Ping { to, nonce, piggyback: Piggyback::Allowed };
                if members_to_ping(cx, zone).into_iter().all(|to| cx.send(ping(to))) {
                    self.zone_checks.0.insert(zone, ZoneCheck::Pinged(nonce));
                    cx.timers.set(Timer::Zone(zone), cx.now + cx.stretch(cx.config.probe_timeout));
                } else {
                    self.end_zone_check(cx, zone);
                }
            }
            // The members were not silent if the driver has not sent the pings.
            Some(ZoneCheck::Pinged(nonce)) if cx.outbox.holds_query(*nonce) => {
                cx.timers.set(Timer::Zone(zone), cx.now + cx.config.probe_timeout);
            }
            Some(ZoneCheck::Pinged(_)) if cx.receives_datagrams() => {
                self.zone_checks.0.insert(zone, ZoneCheck::Unreachable);
                report_zone(cx, zone, |zone| Fact::ZoneUnreachable { zone });
            }
            Some(ZoneCheck::Pinged(_) | ZoneCheck::Answered(_)) => self.end_zone_check(cx, zone),
            Some(ZoneCheck::Unreachable) | None => {}
        }
    }

    /// Handles the ack of any member: its zone is reachable.
    pub(crate) fn on_zone_ack(&mut self, cx: &mut Context, member: MemberId) {
        if self.zone_checks.0.is_empty() {
            return;
        }
        let zone = cx.table.find_id(member).map_or(ZoneIndex::NONE, |index| cx.table.zone_of(index));
        match self.zone_checks.0.get_mut(&zone) {
            Some(ZoneCheck::Unreachable) => {
                report_zone(cx, zone, |zone| Fact::ZoneReachable { zone });
                self.end_zone_check(cx, zone);
            }
            Some(check @ &mut ZoneCheck::Pinged(nonce)) => *check = ZoneCheck::Answered(nonce),
            Some(ZoneCheck::Scheduled | ZoneCheck::Answered(_)) | None => {}
        }
    }

    fn end_zone_check(&mut self, cx: &mut Context, zone: ZoneIndex) {
        self.zone_checks.0.remove(&zone);
        cx.table.others_mut().release(zone);
    }
}

fn report_zone(cx: &mut Context, zone: ZoneIndex, fact: fn(Arc<str>) -> Fact) {
    if let Some(name) = cx.table.others().name(zone).cloned() {
        cx.events.push(fact(name));
    }
}

/// Returns some random members of a zone, those that are not suspected first.
pub(super) fn members_to_ping(cx: &mut Context, zone: ZoneIndex) -> Vec<MemberIndex> {
    let Some(members) = cx.table.others().members(zone) else { return Vec::new() };
    let first = cx.rng.below(members.len());
    let places = (first..first + members.len().min(SEARCHED_MAX)).map(|place| place % members.len());
    let mut picked: Vec<_> = places.filter_map(|place| members.get(place)).collect();
    picked.sort_by_key(|&member| cx.table.get(member).map(|row| row.state()));
    picked.truncate(PINGED);
    picked
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_accuser_counts_once_until_there_are_enough() {
        let id = |byte| MemberId::from_bytes([byte; 8]);
        let mut suspicion = Suspicion::new(Instant::ZERO, ZoneIndex::NONE, id(1));
        assert!(!suspicion.confirm(id(1), 2));
        assert!(suspicion.confirm(id(2), 2));
        assert!(!suspicion.confirm(id(2), 2));
        assert!(suspicion.confirm(id(3), 2));
        assert!(!suspicion.confirm(id(4), 2));
    }
}
