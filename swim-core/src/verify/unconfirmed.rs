//! Claims that the member itself has to confirm: that it has left, is suspect or dead, or has an implausible epoch.
//!
//! Before a leave is accepted, the member is pinged. This also holds for a suspicion of a member that refuted another
//! one recently:
//!
//! ```text
//!  member               this node                  another node that claims it
//!  │                     │ ◄──────────────────────────────── claim │
//!  │ ◄────── ping, claim │                                            up to three pings
//!  │ ack, left ────────► │  confirmed; the claim is also accepted if there is no ack
//! ```
//!
//! If all members share one key, a claim does not prove its author, and a frame can have a forged source address. But
//! only the member itself receives the nonce of a ping. So a member that responds without confirming the claim stays
//! alive. The ack of a leaving member includes its leave, which also spreads the leave sooner. Without a response, the
//! claim is accepted.
//!
//! An epoch that no clock explains is accepted only if the member responds in it:
//!
//! ```text
//!  member               this node                  another node that claims it
//!  │                     │ ◄──────────────────────────────── claim │
//!  │ ◄───────────── ping │                                            up to three pings
//!  │ ack ──────────────► │  the epoch of the ack is accepted, whatever was claimed
//! ```
//!
//! The member is pinged at its known address first, and then at the claimed one. If this node accepted any epoch from
//! other members, one forged claim with the largest epoch would exhaust all epochs of a name.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Ordering;

use swim_codec::{Addr, Claim, Epoch, Incarnation, MemberId, Name, State, Status};

use crate::context::Context;
use crate::detector::Detector;
use crate::gossip::Relay;
use crate::members::MemberIndex;
use crate::members::row::Belief;
use crate::stats::DropReason;
use crate::timers::Timer;
use crate::verify::{CheckKind, Stage, Verify};

/// Maximum number of checks started for an input or deadline. A datagram may contain dozens of claims.
const CHECKS_AT_ONCE: usize = 2;
/// Average number of nodes that check a suspicion. The others of a large cluster accept it.
const CHECKERS: usize = 32;

/// A claim that waits for confirmation.
pub(crate) struct UnconfirmedClaim {
    pub(crate) belief: Belief,
    pub(super) relay: Relay,
    /// Other accusers with the same claim.
    pub(super) accusers: Vec<MemberId>,
}

impl UnconfirmedClaim {
    const fn new(belief: Belief, relay: Relay) -> Self {
        Self { belief, relay, accusers: Vec::new() }
    }

    /// Merges another claim: a later one replaces this one, and an equal one adds an accuser, up to `wanted`.
    pub(crate) fn merge(&mut self, later: &Belief, wanted: u8) {
        match (self.belief.precedence().cmp(&later.precedence()), later.status) {
            (Ordering::Less, _) => *self = Self::new(later.clone(), self.relay),
            (Ordering::Equal, Status::Suspect { by })
                if self.accusers.len() < usize::from(wanted)
                    && later.status != self.belief.status
                    && !self.accusers.contains(&by) =>
            {
                self.accusers.push(by);
            }
            _ => {}
        }
    }
}

impl Verify {
    /// Starts a few of the waiting checks. Called after each input and deadline. There always is a next deadline,
    /// because a member that can be checked is also probed.
    #[inline]
    pub(crate) fn check_unconfirmed_claims(&mut self, cx: &mut Context) {
        if !self.waiting.is_empty() {
            self.start_checks(cx);
        }
    }

    #[cold]
    fn start_checks(&mut self, cx: &mut Context) {
        if cx.has_left() {
            return;
        }
        for _ in 0..CHECKS_AT_ONCE {
            if !self.checks.has_room_for(true) {
                return;
            }
            if let Some((member_id, claim)) = self.waiting.pop_first()
                && find_outdated(cx, member_id, &claim.belief).is_some()
            {
                self.start_check(cx, member_id, CheckKind::Claim(claim));
            }
        }
    }
}

/// Rejects a claim after the member has responded without confirming it.
pub(super) fn reject_unconfirmed_claim(
    cx: &mut Context,
    detector: &mut Detector,
    member_id: MemberId,
    claimed: State,
) {
    cx.stats.drop(match claimed {
        State::Left => DropReason::FalseLeave,
        _ => DropReason::FalseAccusation,
    });
    let member = cx.table.find_id(member_id);
    member.into_iter().for_each(|member| detector.record_false_suspicion(cx, member));
}

impl Verify {
    /// Accepts a claim, or queues its check if the member itself has to confirm it. `is_own_claim` is set if the member
    /// claims it in a datagram that also acks a ping of this node, which confirms a leave.
    pub(crate) fn adopt(
        &mut self,
        cx: &mut Context,
        detector: &mut Detector,
        member: MemberIndex,
        belief: Belief,
        relay: Relay,
        is_own_claim: bool,
    ) {
        if !self.needs_confirmation(cx, detector, member, &belief) {
            return detector.accept_claim(cx, member, belief, relay);
        }
        let Some(member_id) = cx.table.row(member).map(|row| row.id) else { return };
        let leaves = is_own_claim && belief.status.state() == State::Left;
        // A leaving node accepts the claim: the members that receive it check it.
        if leaves || cx.is_leaving() {
            self.waiting.remove(&member_id);
            if let Some(slot) = self.checks.free(|check| check.member == member_id && check.is_claim()) {
                cx.timers.clear(Timer::Conflict(slot));
            }
            return detector.accept_claim(cx, member, belief, relay);
        }
        let wanted = cx.config.confirmations_wanted(cx.table.live());
        self.checks.update_claim(member_id, &belief, wanted);
        if self.checks.checks_claim_about(member_id) {
            return;
        }
        let (waiting, room) = (&mut self.waiting, cx.table.len());
        if let Some(claim) = waiting.get_mut(&member_id) {
            claim.merge(&belief, wanted);
        } else if waiting.len() < room {
            waiting.insert(member_id, UnconfirmedClaim::new(belief, relay));
        }
    }

    /// Returns the claim that a member has left, if it awaits its confirmation.
    pub(crate) fn unconfirmed_leave(&self, cx: &Context, index: MemberIndex) -> Option<(Belief, Relay)> {
        let row = cx.table.row(index)?;
        let checked = self.checks.checks.iter().flatten().find_map(|check| match &check.stage {
            Stage::Open(CheckKind::Claim(claim)) if check.member == row.id => Some(claim),
            _ => None,
        });
        let claim = checked.or(self.waiting.get(&row.id))?;
        let is_leave =
            claim.belief.status == Status::Left && find_outdated(cx, row.id, &claim.belief).is_some();
        is_leave.then(|| (claim.belief.clone(), claim.relay))
    }

    /// Returns whether the member has to confirm a claim. Otherwise, a member that keeps sending suspicions would make
    /// others look suspect most of the time, because a refutation takes up to a gossip interval.
    fn needs_confirmation(
        &mut self,
        cx: &mut Context,
        detector: &mut Detector,
        member: MemberIndex,
        belief: &Belief,
    ) -> bool {
        let Some(row) = cx.table.row(member) else { return false };
        match belief.status.state() {
            State::Left => row.is_live(),
            State::Suspect | State::Dead => {
                let (member_id, live) = (row.id, cx.table.live());
                let is_being_checked =
                    self.waiting.contains_key(&member_id) || self.checks.checks_claim_about(member_id);
                row.state() == State::Alive
                    && detector.was_falsely_suspected(cx, member)
                    && (is_being_checked || cx.rng.below(live) < CHECKERS)
            }
            State::Alive => false,
        }
    }
}

/// Returns the member if it is live, and the claim takes precedence over the known one.
pub(super) fn find_outdated(cx: &Context, member_id: MemberId, belief: &Belief) -> Option<MemberIndex> {
    let member = cx.table.find_id(member_id)?;
    let row = cx.table.get(member)?;
    (row.is_live() && belief.precedence() > row.precedence()).then_some(member)
}

/// A claim with an implausible epoch. The member may be unknown otherwise.
pub(crate) struct EpochClaim {
    pub(crate) name: Name,
    /// Address to ping.
    pub(crate) addr: Addr,
    /// The claimed address, if the known one is pinged first.
    pub(super) claimed: Option<Addr>,
    pub(crate) relay: Relay,
}

impl EpochClaim {
    /// Returns the claim that the member has proved by responding in this epoch.
    pub(crate) fn confirmed(&self, epoch: Epoch) -> Claim<'_> {
        let (name, addr) = (self.name.as_str(), self.addr.as_ref());
        Claim { name, addr, epoch, incarnation: Incarnation::default(), status: Status::Alive }
    }
}

impl Verify {
    /// Starts a check. A few per interval are allowed, so that a flood of claims does not cause a flood of pings.
    pub(crate) fn check_epoch(&mut self, cx: &mut Context, name: Name, claim: &Claim<'_>, relay: Relay) {
        cx.stats.drop(DropReason::ImplausibleEpoch);
        if cx.is_leaving() || !self.epoch_checks.allows(cx.now, cx.config.probe_interval) {
            return;
        }
        let member = name.id();
        // The result of an earlier check says nothing about this epoch.
        let settled = self.checks.free(|check| check.member == member && check.is_settled());
        settled.into_iter().for_each(|slot| cx.timers.clear(Timer::Conflict(slot)));
        let row = cx.table.find_id(member).and_then(|index| cx.table.get(index));
        let known = row.filter(|row| row.is_live() && row.addr_ref() != claim.addr).map(|row| row.addr());
        let claimed = claim.addr.to_addr();
        let epoch_claim = match known {
            Some(addr) => EpochClaim { name, addr, claimed: Some(claimed), relay },
            None => EpochClaim { name, addr: claimed, claimed: None, relay },
        };
        self.start_check(cx, member, CheckKind::Epoch(Box::new(epoch_claim)));
    }
}
