//! The order of probes.
//!
//! ```text
//!  successor │ random │ successor │ random │ successor │ suspect │ successor │ random
//! ```
//!
//! Random rounds alone (SWIM §4.3) leave a member without a probe for five intervals, once in a hundred times. So members
//! form a ring in the order of their buckets and ids, and every other probe goes to the successor in it. The rest are
//! random, which coordinates and anti-entropy need, and which finds a member whose predecessor has failed, too.
//!
//! A suspicion is short only once others have confirmed it. So the few nodes that hear of it from the accuser itself
//! give their next random turn to the suspect. If the accuser is in another zone, the suspect's two predecessors do so.
//!
//! Few turns go to other zones, so a small one that is cut off could lose its first member before three are suspected. So
//! after a failed probe there, the next random turn goes to the same zone.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use swim_codec::{Bucket, Epoch, Incarnation, MemberId, State};

use crate::context::{Context, Lifecycle};
use crate::detector::Detector;
use crate::detector::suspicion::members_to_ping;
use crate::members::zones::{Ring, ZoneIndex};
use crate::members::{MemberIndex, Table};
use crate::timers::Timer;

/// Number of successors that a node knows: the upper bound of
/// [`Config::watched_members`](crate::Config::watched_members).
const SUCCESSORS: usize = 2;
/// Maximum number of suspects that wait for a turn.
const SUSPECTS_MAX: usize = 8;
/// Maximum number of random turns in a row that suspects take.
const TAKEN_MAX: u8 = 3;
/// Maximum number of suspects that one random turn skips.
const SKIPPED_MAX: u8 = 4;

#[derive(Default)]
pub(super) struct ProbeOrder {
    successors: Vec<Successor>,
    /// Version of the table for which the successors were chosen.
    chosen_for: u64,
    /// Target of the last probe.
    last: Option<MemberIndex>,
    suspects: VecDeque<MemberIndex>,
    /// A member of another zone that has missed a probe of this node.
    silent_in_zone: Option<MemberIndex>,
    /// Number of turns that suspects and their zones have taken since the last random one.
    taken: u8,
}

/// A live member that follows this node in the ring.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Successor {
    pub(super) member: MemberId,
    pub(super) epoch: Epoch,
    pub(super) incarnation: Incarnation,
}

impl Detector {
    pub(crate) fn successors(&mut self, cx: &Context) -> &[Successor] {
        if core::mem::replace(&mut self.order.chosen_for, cx.events.version()) != cx.events.version() {
            self.order.successors = successors(&cx.table);
        }
        &self.order.successors
    }

    pub(super) fn is_first_successor(&mut self, cx: &Context, member: MemberId) -> bool {
        self.successors(cx).first().is_some_and(|successor| successor.member == member)
    }

    fn is_successor(&mut self, cx: &Context, member: MemberIndex) -> bool {
        let id = cx.table.get(member).map(|row| row.id);
        self.successors(cx).iter().any(|successor| Some(successor.member) == id)
    }

    /// Returns the target of the next probe.
    pub(super) fn next_target(&mut self, cx: &mut Context) -> Option<MemberIndex> {
        let target = self
            .due_successor(cx)
            .or_else(|| self.next_suspect(cx))
            .or_else(|| self.next_in_silent_zone(cx))
            .or_else(|| self.next_random(cx));
        self.order.last = target;
        target
    }

    /// Returns the first successor that is not suspected yet, unless it had the last turn. After a mass failure, all turns
    /// are needed for members whose predecessors have failed, too.
    fn due_successor(&mut self, cx: &Context) -> Option<MemberIndex> {
        if self.suspicions.are_many(cx) {
            return None;
        }
        let is_alive =
            |&index: &MemberIndex| cx.table.get(index).is_some_and(|row| row.state() == State::Alive);
        let successor =
            self.successors(cx).iter().filter_map(|it| cx.table.find_id(it.member)).find(is_alive);
        successor.filter(|&successor| self.order.last != Some(successor))
    }

    fn next_suspect(&mut self, cx: &Context) -> Option<MemberIndex> {
        while self.order.taken < TAKEN_MAX {
            let suspect = self.order.suspects.pop_front()?;
            if self.suspicions.lacks_confirmation(cx, suspect) {
                self.order.taken += 1;
                return Some(suspect);
            }
        }
        None
    }

    /// Returns a member that is not suspected yet in the zone of the last failed probe, unless that zone is being checked.
    fn next_in_silent_zone(&mut self, cx: &mut Context) -> Option<MemberIndex> {
        let zone = cx.table.zone_of(self.order.silent_in_zone.take()?);
        if self.order.taken >= TAKEN_MAX || !cx.table.others().is_other(zone) || self.zone_checks.has(zone) {
            return None;
        }
        let member = *members_to_ping(cx, zone).first()?;
        if cx.table.get(member)?.state() != State::Alive {
            return None;
        }
        self.order.taken += 1;
        Some(member)
    }

    /// Handles a probe of this node without an ack.
    pub(super) fn on_silent(&mut self, cx: &Context, member: MemberIndex) {
        let zone = cx.table.zone_of(member);
        if cx.table.others().is_other(zone) && has_ring(&cx.table, zone) {
            self.order.silent_in_zone = Some(member);
        }
    }

    /// Returns the next member of the random round. After a mass failure, most probes would go to suspects that have enough
    /// accusers, so a few of those are skipped.
    fn next_random(&mut self, cx: &mut Context) -> Option<MemberIndex> {
        self.order.taken = 0;
        let mut skips = if self.suspicions.are_many(cx) { SKIPPED_MAX } else { 0 };
        loop {
            let member = cx.table.next_to_probe(|zone| self.zone_checks.is_unreachable(zone), &mut cx.rng)?;
            if skips == 0 || !self.suspicions.is_settled(cx, member) {
                return Some(member);
            }
            skips -= 1;
        }
    }

    /// Handles an accusation, which `is_direct` if it counts as sent by its accuser. A node with a bad health score leaves the
    /// confirmation to others.
    pub(crate) fn on_accusation(
        &mut self,
        cx: &mut Context,
        suspect: MemberIndex,
        accuser: MemberId,
        is_direct: bool,
    ) {
        let zone = cx.table.zone_of(suspect);
        let is_outsider = cx.table.find_id(accuser).is_some_and(|accuser| cx.table.zone_of(accuser) != zone);
        // If only other zones accuse the suspect, its whole zone may be cut off. That takes longer to find out, and must be
        // reported before the death of any member. So only its predecessors in that zone confirm.
        let should_confirm = if is_outsider && has_ring(&cx.table, zone) {
            zone == cx.table.zone_of(MemberIndex::LOCAL) && self.is_successor(cx, suspect)
        } else {
            is_direct
        };
        if !should_confirm {
            return;
        }
        let is_fit = cx.health.score() == 0 && cx.lifecycle == Lifecycle::Running;
        let has_room = self.order.suspects.len() < SUSPECTS_MAX && !self.order.suspects.contains(&suspect);
        if !is_fit || !has_room || !self.suspicions.lacks_confirmation(cx, suspect) {
            return;
        }
        self.order.suspects.push_back(suspect);
        // The turn starts at once if it follows one of the successor, so at most every other one is early.
        let had_successor = self.due_successor(cx).is_none() && self.order.taken == 0;
        if self.probe.is_none() && had_successor {
            cx.bring_forward_to(Timer::Probe, cx.now);
        }
    }
}

/// Returns the live members that follow this node in its ring.
///
/// Buckets come first in the order, so the search usually ends after one or two of them.
fn successors(table: &Table) -> Vec<Successor> {
    let (local, ring_of) = (table.local(), rings(table));
    let ring = ring_of(MemberIndex::LOCAL);
    let first = Bucket::of(local.id);
    // The node's own bucket is searched twice: for larger ids at the start, and for smaller ones at the end.
    let ahead = Bucket::all().filter(|&bucket| bucket >= first).map(|bucket| (bucket, true));
    let behind = Bucket::all().filter(|&bucket| bucket <= first).map(|bucket| (bucket, false));
    let mut found = Vec::new();
    for (bucket, is_ahead) in ahead.chain(behind) {
        let start = found.len();
        for index in table.buckets().members(bucket).iter() {
            if let Some(row) = table.get(index)
                && row.is_live()
                && row.id != local.id
                && (bucket != first || (row.id > local.id) == is_ahead)
                && ring_of(index) == ring
            {
                found.push(Successor { member: row.id, epoch: row.epoch, incarnation: row.incarnation });
            }
        }
        found[start..].sort_unstable();
        if found.len() >= SUCCESSORS {
            break;
        }
    }
    found.truncate(SUCCESSORS);
    found.shrink_to_fit();
    found
}

/// Returns a function from a member to its ring. Each zone with enough members has its own. All other members are in the
/// ring of the first such zone by name, because a single one would have no predecessor otherwise.
fn rings(table: &Table) -> impl Fn(MemberIndex) -> ZoneIndex {
    let zones = table.others();
    let with_rings = zones.orders().map(|(zone, _)| zone).filter(|&zone| has_ring(table, zone));
    let shared = with_rings.min_by_key(|&zone| zones.name(zone)).unwrap_or(ZoneIndex::NONE);
    move |member| Some(table.zone_of(member)).filter(|&zone| has_ring(table, zone)).unwrap_or(shared)
}

fn has_ring(table: &Table, zone: ZoneIndex) -> bool {
    let is_own = zone == table.zone_of(MemberIndex::LOCAL);
    zone != ZoneIndex::NONE
        && table.others().members(zone).map_or(0, Ring::len) + usize::from(is_own) > SUCCESSORS
}
