//! Failure detection (SWIM and Lifeguard): probes, suspicions, watches for processes that end, and the state of each
//! member that follows from them.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::time::Duration;

use swim_codec::{MemberId, State, Status};

use crate::contact::Absence;
use crate::context::{Before, Context};
use crate::detector::exit::{ExitChecks, RecentExits};
use crate::detector::loss::LossMeter;
use crate::detector::order::ProbeOrder;
use crate::detector::probe::{Probe, RelayedPings};
use crate::detector::suspicion::{FalseAlarms, Suspicions, ZoneChecks};
use crate::event::Fact;
use crate::gossip::Relay;
use crate::machine::Instant;
use crate::members::MemberIndex;
use crate::members::coordinate::{Position, RoundTrips};
use crate::members::missing::MissingMember;
use crate::members::row::{Belief, claim_of};
use crate::stats::add;
use crate::timers::Timer;
use crate::transport::Recipient;

pub(crate) mod exit;
pub(crate) mod loss;
mod order;
mod probe;
pub(crate) mod suspicion;
pub(crate) mod watch;

#[derive(Default)]
pub(crate) struct Detector {
    /// The current probe. There is one at a time.
    probe: Option<Probe>,
    order: ProbeOrder,
    suspicions: Suspicions,
    false_alarms: FalseAlarms,
    relayed: RelayedPings,
    zone_checks: ZoneChecks,
    exits: ExitChecks,
    recent_exits: RecentExits,
    /// This node's network coordinate.
    position: Position,
    /// Round trip of the last ack, until the coordinate that follows it has been read, or the next datagram arrives.
    pub(crate) last_round_trip: Option<(MemberId, Duration)>,
    /// Target and time of the last probe that was acked directly.
    pub(crate) last_ack: Option<(MemberId, Instant)>,
    /// The successor, and the time at which a datagram last answered its probe.
    successor_ack: Option<(MemberId, Instant)>,
    /// Round trips to members without a coordinate, as an estimate for them. That is the first one of each member, or all of
    /// them behind a proxy, where acks have no room for a coordinate.
    first_round_trips: Option<RoundTrips>,
    /// `None` unless the node reports its packet loss.
    pub(crate) loss: Option<Box<LossMeter>>,
}

impl Detector {
    /// Returns the time after which an ack of a member is later than usual, if any round trip is known.
    fn late_after(&self, cx: &Context, member: MemberIndex) -> Option<Duration> {
        let round_trips = cx.table.neighbour(member).map(|neighbour| &neighbour.round_trips);
        round_trips.or(self.first_round_trips.as_ref()).map(RoundTrips::late)
    }

    /// Changes the status of a member after an observation of this node.
    pub(crate) fn declare(&mut self, cx: &mut Context, index: MemberIndex, status: Status) {
        let Some(row) = cx.table.row(index) else { return };
        let belief = Belief { addr: row.addr(), epoch: row.epoch, incarnation: row.incarnation, status };
        self.update_member(cx, index, belief, Relay::Forward);
    }

    /// Suspects a member that has not responded to this node, or confirms its suspicion.
    fn accuse(&mut self, cx: &mut Context, member: MemberIndex) {
        match cx.table.get(member).map(|row| row.state()) {
            Some(State::Alive) => self.declare(cx, member, Status::Suspect { by: cx.id() }),
            Some(State::Suspect) => self.confirm_suspicion(cx, member, cx.id()),
            Some(State::Dead | State::Left) | None => {}
        }
        self.dial_suspect(cx, member);
    }

    /// Changes a known member. No other function changes the row of another member.
    pub(crate) fn update_member(
        &mut self,
        cx: &mut Context,
        index: MemberIndex,
        belief: Belief,
        relay: Relay,
    ) {
        let Some(row) = cx.table.row(index) else { return };
        let before = Before { was_live: row.is_live(), precedence: row.precedence(), addr: row.addr() };
        let (id, was_announced, since) = (row.id, row.announced, row.since);
        let (epoch, state) = (belief.epoch, belief.status.state());
        let has_restarted = belief.epoch > row.epoch;
        if before.was_live && !has_restarted && belief.status.state() == State::Dead {
            self.report_exit(cx, index);
        }
        cx.table.update(index, belief, cx.now, &mut cx.rng);
        add(&mut cx.stats.claims_adopted, 1);
        if before.was_live {
            record_departure(cx, index);
        }
        if !was_announced && state == State::Left {
            cx.contact.on_earlier_leave(id, epoch);
        }
        if before.precedence.state == State::Dead && state <= State::Suspect && !has_restarted {
            cx.gossip_leaves_since(since);
        }
        self.record_false_alarm(cx, index, &before);
        if has_restarted {
            cx.clear_registers(index);
            // No event reports the restart of a member that had departed, and has departed again.
            cx.store_changes += 1;
            cx.restarts.record(id, cx.now);
            // The member has lost the certificate of this node.
            cx.keyring.set_mutual(id, false);
        }
        self.schedule_member(cx, index);
        cx.announce_change(index, &before);
        let is_announced = was_announced || cx.table.get(index).is_some_and(|row| row.announced);
        if is_announced && relay == Relay::Forward {
            cx.gossip_claim(index);
        }
        // A member that has returned or moved was not where the gossip about a ban went.
        if let Some(row) = cx.table.get(index).filter(|row| row.is_live())
            && (!before.was_live || has_restarted || row.addr_ref() != before.addr.as_ref())
            && cx.keyring.bans_sum() != 0
        {
            let to = Recipient { addr: row.addr(), id: row.id };
            if cx.is_one_of_few() {
                cx.send_bans(to);
            }
        }
    }

    /// Makes room for a new member by forgetting one that has failed or left. Returns `false` if there is none.
    pub(crate) fn make_room(&mut self, cx: &mut Context) -> bool {
        match cx.table.len().cmp(&(cx.config.max_members as usize)) {
            Ordering::Less => true,
            Ordering::Equal => {
                let departed = cx.table.departed();
                let forgotten = departed.get(cx.rng.below(departed.len())).copied();
                forgotten.inspect(|&index| self.forget_member(cx, index)).is_some()
            }
            // The limit was lowered. Replacing members would keep the table above it.
            Ordering::Greater => false,
        }
    }

    /// Handles the end of a member's tombstone.
    ///
    /// A node that still suspects the member would add it again, and so restart the suspicion at all others. So after a short
    /// [`tombstone`](crate::Config::tombstone), the row stays hidden for a while, like that of a member that was never announced.
    fn expire_tombstone(&mut self, cx: &mut Context, index: MemberIndex) {
        let Some(row) = cx.table.row(index) else { return };
        // Twice, because a node that joins takes over a suspicion, and counts it from the start.
        let end = row.since + cx.config.longest_suspicion(cx.table.live()).saturating_mul(2);
        if end <= cx.now {
            return self.forget_member(cx, index);
        }
        hide_member(cx, index);
        cx.timers.set(Timer::Member(index), end);
    }

    /// Forgets all live members if this node has not run for so long that the cluster may have forgotten some of them. It would
    /// otherwise introduce those again. Their addresses remain, as after a restart. Returns whether it has done so.
    pub(crate) fn forget_outdated_members(&mut self, cx: &mut Context, stall: Duration) -> bool {
        if stall < (cx.config.tombstone / 2).max(cx.config.longest_suspicion(cx.table.live())) {
            return false;
        }
        let others = cx.table.others();
        let members: Vec<_> = (0..others.len()).filter_map(|place| others.get(place)).collect();
        for index in members {
            let Some(row) = cx.table.row(index) else { continue };
            let status = Status::Dead { by: cx.id() };
            let dead = Belief { addr: row.addr(), epoch: row.epoch, incarnation: row.incarnation, status };
            self.update_member(cx, index, dead, Relay::Suppress);
            self.forget_member(cx, index);
        }
        true
    }

    /// Removes a member that has failed or left. `node::per_member` lists the state about it.
    pub(crate) fn forget_member(&mut self, cx: &mut Context, index: MemberIndex) {
        let Some(id) = cx.table.row(index).map(|row| row.id) else { return };
        hide_member(cx, index);
        let Self {
            suspicions,
            false_alarms,
            // Their entries end by themselves.
            probe: _,
            order: _,
            relayed: _,
            exits: _,
            recent_exits: _,
            last_round_trip: _,
            last_ack: _,
            successor_ack: _,
            loss: _,
            // Nothing about a member.
            zone_checks: _,
            position: _,
            first_round_trips: _,
        } = self;
        suspicions.end(index);
        false_alarms.forget(index);
        cx.remove_member(index, id);
    }
}

/// Ends all that the application and other members can see of a departed member.
fn hide_member(cx: &mut Context, index: MemberIndex) {
    let Some(row) = cx.table.row(index) else { return };
    if row.announced {
        cx.events.push(Fact::Forgotten { member: row.name.clone() });
        if row.state() == State::Dead {
            cx.lost_addresses.replace_oldest(row.addr());
        }
    }
    let absence = Absence::of(&row, &cx.keyring);
    cx.contact.has_forgotten_failure |= matches!(absence, Some(Absence::Ended | Absence::Silent));
    if absence == Some(Absence::Silent) {
        let missing = MissingMember::new(row.name.clone(), &claim_of(&row), false);
        cx.contact.add_missing(missing, cx.config.max_members);
    }
    cx.gossip.forget_member(index);
    cx.clear_registers(index);
    cx.table.forget_neighbour(index);
    cx.table.set_announced(index, false);
}

/// Adds it to the evidence of the node's contact if a member that was live has departed.
fn record_departure(cx: &mut Context, index: MemberIndex) {
    let Some(absence) = cx.table.get(index).and_then(|row| Absence::of(&row, &cx.keyring)) else { return };
    cx.contact.last_departure = Some(cx.now);
    if absence == Absence::Silent && (cx.table.others().is_empty() || cx.hears_nobody()) {
        cx.contact.on_failure_while_cut_off(cx.now);
    }
}
