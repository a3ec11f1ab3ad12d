//! Refutation of claims about this node. Only this module raises the node's incarnation and epoch.

use alloc::boxed::Box;
use alloc::sync::Arc;
use core::time::Duration;

use swim_codec::{Addr, Claim, Epoch, Incarnation, MemberId, State};

use crate::context::Context;
use crate::event::Fact;
use crate::gossip::Relay;
use crate::limits::RateLimit;
use crate::machine::Instant;
use crate::members::MemberIndex;
use crate::members::registers::Register;
use crate::members::row::{
    Belief, Precedence, Source, follow_stamp, is_implausible_epoch, is_implausible_incarnation,
    is_implausible_stamp,
};
use crate::stats::{DropReason, add};
use crate::timers::Timer;
use crate::transport::Outgoing;

/// Acks of other members without a probe of theirs after which this node counts as unreachable. A live member is probed
/// about as often as it probes.
const UNPROBED_MAX: u32 = 20;
/// Maximum delay of a refutation.
const DELAY_MAX: Duration = Duration::from_secs(3_600);

#[derive(Default)]
pub(crate) struct Refutation {
    last_refutation: Option<Instant>,
    /// Incarnation of the next refutation, if one is scheduled.
    next: Option<Incarnation>,
    reachability: Reachability,
    /// Number of times that this node was declared dead.
    deaths: u64,
    /// Set from a claim that this node is dead until its refutation.
    refutes_death: bool,
    /// Limits how often others can cause this node to raise its epoch.
    raised_epochs: RateLimit<1>,
    /// Limits notifications of owners about registers that do not fit.
    notified_owners: RateLimit<8>,
    /// Limits tombstones that do not fit and are sent to one member. That can lack one for each register.
    sent_tombstones: RateLimit<64>,
}

/// Whether other members reach this node at its advertised address.
#[derive(Default)]
struct Reachability {
    /// Set once a member has reached this node.
    is_proven: bool,
    /// Number of acks that this node received before a member first probed it.
    unprobed: u32,
    is_probed: bool,
    /// Number of times that this node was declared dead since a member last reached it.
    deaths: u32,
    /// Refutations wait until this time, or until a member reaches this node.
    delayed_until: Instant,
}

impl Refutation {
    /// Refutes a claim about this node that takes precedence over its own.
    pub(crate) fn on_claim(&mut self, cx: &mut Context, claim: &Claim<'_>) {
        let known = cx.table.local().precedence();
        let claimed = Precedence::of(claim);
        if claim.epoch > known.epoch {
            self.raise_epoch_above(cx, claim.epoch);
        } else if claimed > known && is_implausible_incarnation(known.incarnation, claim.incarnation) {
            cx.stats.drop(DropReason::ImplausibleIncarnation);
            // Others accept such a claim only if it seems to come from this node. A limit prevents that they cause a
            // new epoch all the time.
            if self.raised_epochs.allows(cx.now, cx.config.probe_interval) {
                self.raise_epoch_above(cx, claim.epoch);
            }
        } else if claimed > known {
            let next = claim.incarnation.next();
            if claim.status.state() == State::Dead && self.next < Some(next) {
                self.deaths += 1;
                self.refutes_death = true;
                self.on_own_death(cx);
            }
            self.schedule(cx, next);
        }
    }

    /// Handles the claim that this node is dead.
    ///
    /// If this happens again before a member has reached the node, its advertised address does not work. Each
    /// refutation would only bring it back to be declared dead again. So refutations are delayed more and more, until a
    /// member reaches it.
    fn on_own_death(&mut self, cx: &mut Context) {
        // Soon after a refutation, others still gossip earlier claims, for example after a partition.
        let shortest_suspicion = cx.config.suspicion_time(cx.table.live(), u8::MAX);
        if self.last_refutation.is_some_and(|last| cx.now.since(last) < shortest_suspicion) {
            return;
        }
        let was_reported = self.is_unreachable();
        let Reachability { is_proven, deaths, delayed_until, .. } = &mut self.reachability;
        *deaths = deaths.saturating_add(1);
        let is_unreachable = *deaths == 1 + u32::from(*is_proven);
        if *deaths > 1 {
            let delay = cx.config.heal_interval.saturating_mul(1 << (*deaths - 1).min(16));
            *delayed_until = cx.now + delay.min(DELAY_MAX);
        }
        if is_unreachable && !was_reported {
            cx.events.push(Fact::SelfUnreachable { addr: cx.table.local().addr() });
        }
    }

    /// Handles the ack of a probe. If no member ever probes this node meanwhile, they still consider it dead or left:
    /// it came back with an address at which they do not reach it.
    pub(crate) fn on_probe_ack(&mut self, cx: &mut Context) {
        let Reachability { is_probed: false, unprobed, .. } = &mut self.reachability else { return };
        *unprobed = unprobed.saturating_add(1);
        if *unprobed == UNPROBED_MAX && !self.is_declared_dead() {
            cx.events.push(Fact::SelfUnreachable { addr: cx.table.local().addr() });
        }
    }

    /// Handles a probe of this node: the member considers it alive.
    pub(crate) fn on_probed(&mut self) {
        self.reachability.is_probed = true;
    }

    /// Handles a ping at the advertised address.
    pub(crate) fn on_reached(&mut self, cx: &mut Context) {
        let is_delayed = self.reachability.delayed_until > cx.now;
        let Reachability { unprobed, is_probed, .. } = self.reachability;
        self.reachability = Reachability { is_proven: true, unprobed, is_probed, ..Reachability::default() };
        if is_delayed {
            self.on_refute_timeout(cx);
        }
    }

    /// Returns whether [`Fact::SelfUnreachable`] was reported and still holds.
    pub(crate) fn is_unreachable(&self) -> bool {
        let Reachability { is_probed, unprobed, .. } = self.reachability;
        self.is_declared_dead() || !is_probed && unprobed >= UNPROBED_MAX
    }

    fn is_declared_dead(&self) -> bool {
        let Reachability { is_proven, deaths, .. } = self.reachability;
        deaths > u32::from(is_proven)
    }

    /// Number of times that this node was declared dead.
    pub(crate) fn deaths(&self) -> u64 {
        self.deaths
    }

    /// Schedules a refutation of all claims so far. There is at most one for each gossip interval.
    fn schedule(&mut self, cx: &mut Context, incarnation: Incarnation) {
        self.next = self.next.max(Some(incarnation));
        let due = self.last_refutation.map_or(cx.now, |last| last + cx.config.gossip_interval);
        let due = due.max(self.reachability.delayed_until);
        if due > cx.now {
            cx.timers.set(Timer::Refute, due);
        } else {
            self.on_refute_timeout(cx);
        }
    }

    pub(crate) fn on_refute_timeout(&mut self, cx: &mut Context) {
        cx.timers.clear(Timer::Refute);
        if let Some(incarnation) = self.next.take() {
            self.refute(cx, cx.table.local().epoch, incarnation);
            cx.health.worsen();
            // In a short partition, only the other side may have declared failures.
            if core::mem::take(&mut self.refutes_death) {
                cx.gossip_leaves_since(cx.now);
            }
        }
    }

    /// Refutes all claims with a smaller epoch or incarnation (SWIM §4.2).
    fn refute(&mut self, cx: &mut Context, epoch: Epoch, incarnation: Incarnation) {
        self.last_refutation = Some(cx.now);
        let local = cx.table.local();
        let belief = Belief { addr: local.addr(), epoch, incarnation, status: local.status() };
        cx.table.update(MemberIndex::LOCAL, belief, cx.now, &mut cx.rng);
        cx.gossip_claim(MemberIndex::LOCAL);
        // A leaving node was reported as left, and no event about it follows.
        if !cx.is_leaving() {
            cx.events.push(Fact::SelfRefuted { member: cx.table.local().peer() });
        }
        add(&mut cx.stats.refutations, 1);
    }

    /// Raises this node's epoch above one that others claim for it at its own address. This is necessary if no
    /// incarnation can refute: the claim is about a later epoch (an earlier start of this node, if the clock went
    /// back), or about an incarnation or stamp that other nodes would not accept from this one.
    pub(crate) fn raise_epoch_above(&mut self, cx: &mut Context, epoch: Epoch) {
        if epoch < cx.table.local().epoch {
            return;
        }
        let is_implausible = is_implausible_epoch(cx.epoch_now(), epoch, Source::AboutThisNode);
        let Some(epoch) = epoch.next().filter(|_| !is_implausible) else {
            return cx.stats.drop(DropReason::ImplausibleEpoch);
        };
        cx.keep_own_registers(epoch);
        cx.headers.set_epoch(epoch);
        self.refute(cx, epoch, Incarnation::default());
    }

    /// Changes this node's address, with a new incarnation. Members that still reach it at the old address learn of the
    /// change from its ack.
    pub(crate) fn change_address(&mut self, cx: &mut Context, addr: Addr) {
        let local = cx.table.local();
        let (from, epoch, status) = (local.addr(), local.epoch, local.status());
        let incarnation = self.next.take().max(Some(local.incarnation.next())).unwrap_or_default();
        cx.timers.clear(Timer::Refute);
        let belief = Belief { addr, epoch, incarnation, status };
        cx.table.update(MemberIndex::LOCAL, belief, cx.now, &mut cx.rng);
        cx.gossip_claim(MemberIndex::LOCAL);
        cx.events.push(Fact::AddressChanged { member: cx.table.local().peer(), from });
        self.reachability = Reachability::default();
    }

    /// Handles a register that another member sends. Returns its owner if it has a value that does not fit.
    pub(crate) fn on_register(
        &mut self,
        cx: &mut Context,
        sender: MemberId,
        register: &swim_codec::Register<'_>,
        relay: Relay,
    ) -> Option<MemberId> {
        let Some(owner) = cx.table.find(register.owner) else {
            cx.stats.drop(DropReason::UnknownOwner);
            return None;
        };
        let row = cx.table.row(owner)?;
        let id = row.id;
        if register.epoch < row.epoch {
            return None;
        }
        // The epoch may be forged: if this node accepted it, everyone with the key could remove all registers of a
        // member. If it is real, the next comparison of tables sends the register again.
        if register.epoch > row.epoch {
            cx.stats.drop(DropReason::UnknownEpoch);
            return None;
        }
        if is_implausible_stamp(register.stamp) {
            cx.stats.drop(DropReason::ImplausibleStamp);
            return None;
        }
        cx.stamp = follow_stamp(cx.stamp, register.stamp);
        if owner == MemberIndex::LOCAL {
            self.overwrite_forged(cx, sender, register);
            return None;
        }
        let offered = Register {
            owner,
            key: register.key.into(),
            stamp: register.stamp,
            value: register.value.map(Arc::from),
        };
        if cx.merge_register(offered.clone(), relay).is_ok() {
            return None;
        }
        cx.stats.drop(DropReason::TooManyRegisters);
        // Tombstones make room by themselves, so this value or a stored one is forged or removed. Nodes that accepted it
        // differ from this one until the owner overwrites it, so the owner is notified.
        if offered.value.is_some() && self.notified_owners.allows(cx.now, cx.config.gossip_interval) {
            cx.send(Outgoing::Register { to: owner, register: Box::new(offered) });
        }
        register.value.map(|_| id)
    }

    /// Overwrites a register of this node that another member wrote: with a later stamp, or with a later epoch if the
    /// clock cannot follow the stamp. A removed register looks the same once its tombstone has given up its room.
    fn overwrite_forged(&mut self, cx: &mut Context, sender: MemberId, forged: &swim_codec::Register<'_>) {
        let known = cx.registers.find(cx.table.local().registers(), forged.key);
        if known.is_some_and(|known| known.rank() >= (forged.stamp, forged.value)) {
            return;
        }
        cx.stats.drop(DropReason::ForeignRegister);
        if forged.stamp > cx.stamp {
            return self.raise_epoch_above(cx, forged.epoch);
        }
        let (key, value) = (forged.key.into(), known.and_then(|known| known.value.clone()));
        let mut register =
            Register { owner: MemberIndex::LOCAL, key, stamp: cx.stamp.saturating_add(1), value };
        if !cx.registers.has_room_for(cx.table.local().registers(), &register) {
            if forged.value.is_none() {
                // All members keep the latest tombstones that fit. With new stamps, these would evict each other for ever.
                register.stamp = forged.stamp;
            } else {
                self.send_tombstone(cx, sender, register.clone());
            }
        }
        cx.stamp = cx.stamp.max(register.stamp);
        if cx.merge_register(register, Relay::Forward).is_err() {
            cx.stats.drop(DropReason::TooManyRegisters);
        }
    }

    /// Sends an own tombstone that has no room here to a member that has the value. It fits the place of that value, which
    /// would otherwise stay there, and keep out another register of this node.
    fn send_tombstone(&mut self, cx: &mut Context, member: MemberId, tombstone: Register) {
        if let Some(to) = cx.table.find_id(member)
            && self.sent_tombstones.allows(cx.now, cx.config.gossip_interval)
        {
            cx.send(Outgoing::Register { to, register: Box::new(tombstone) });
        }
    }
}
