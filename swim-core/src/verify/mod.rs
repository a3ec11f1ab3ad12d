//! Checks: a member is pinged before a claim about it is accepted. Of two nodes with one name, the one that responds at
//! the known address keeps it.
//!
//! ```text
//!  new node        member that knows the name                   owner
//!  │ claim ───────► │ ping ─────────────────────────────────────► │
//!  │                │ ◄────────────────────────────────────── ack │  no ack in time: the claim is accepted
//!  │ ◄─ the owner's claim                                         │
//!  │ ping ──────────────────────────────────────────────────────► │
//!  │ ◄─────────────────────────────────────────────────────── ack │  the new node gives up (see `name_conflict`)
//! ```
//!
//! If the owner has moved and is still reachable at its old address, its ack contains its new claim, which is accepted.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use swim_codec::{Addr, Epoch, MemberId, Nonce, State, Status};

use crate::buggify::Site;
use crate::context::Context;
use crate::detector::Detector;
use crate::gossip::Relay;
use crate::limits::RateLimit;
use crate::machine::Instant;
use crate::members::MemberIndex;
use crate::members::row::Belief;
use crate::stats::DropReason;
use crate::timers::Timer;
use crate::transport::{Outbox, Outgoing, PingPurpose, Recipient};
use crate::verify::name_conflict::Poll;
use crate::verify::unconfirmed::{EpochClaim, UnconfirmedClaim, find_outdated, reject_unconfirmed_claim};

pub(crate) mod name_conflict;
pub(crate) mod unconfirmed;

/// Claims whose member has to confirm or refute them.
#[derive(Default)]
pub(crate) struct Verify {
    checks: Checks,
    /// Claims without a check yet, by member.
    waiting: BTreeMap<MemberId, UnconfirmedClaim>,
    /// Limits checks of implausible epochs.
    epoch_checks: RateLimit<8>,
    pub(crate) poll: Poll,
}

impl Verify {
    /// Returns the slots of checks to extend after a stall.
    pub(crate) fn extend_open(&mut self) -> Vec<u8> {
        // Each check is extended once. Otherwise a node that is always called late would never finish one.
        let is_extendable = |check: &&mut Check| !check.is_settled() && !check.is_extended;
        let checks = (0..=u8::MAX).zip(&mut self.checks.checks);
        let waiting = checks.filter_map(|(slot, check)| Some((slot, check.as_mut().filter(is_extendable)?)));
        waiting
            .map(|(slot, check)| {
                check.is_extended = true;
                slot
            })
            .collect()
    }

    /// Returns the slots of checks that pause for a heal interval: their result is known, or the ping is repeated
    /// afterwards.
    pub(crate) fn resting(&self) -> Vec<u8> {
        let is_resting = |check: &Check| match check.stage {
            Stage::Settled => true,
            Stage::Open(CheckKind::Duplicate { had_time, .. }) => check.sent == 0 && !had_time,
            _ => false,
        };
        (0..=u8::MAX)
            .zip(&self.checks.checks)
            .filter(|(_, check)| check.as_ref().is_some_and(is_resting))
            .map(|(slot, _)| slot)
            .collect()
    }
}

/// Checks in progress, and the state of the node's own name.
#[derive(Default)]
pub(crate) struct Checks {
    /// Each check keeps its slot, which also identifies its timer.
    checks: Vec<Option<Check>>,
    /// Time at which a member last pinged this node by its name.
    pub(crate) last_known: Option<Instant>,
    /// Limits the events about duplicates.
    pub(crate) reports: RateLimit<1>,
}

/// A ping to a member about a claim, repeated until the member responds or the check times out.
struct Check {
    member: MemberId,
    nonce: Nonce,
    stage: Stage,
    /// Number of pings.
    sent: u8,
    /// Number of pings that the member has challenged. It was not silent then, even if no ack followed.
    challenged: u8,
    /// Set if the timeout was extended after a stall.
    is_extended: bool,
}

/// The claim to confirm.
pub(crate) enum CheckKind {
    /// The member has another address.
    Moved { belief: Belief, relay: Relay, by: MemberId },
    /// The member has left, or is suspect or dead.
    Claim(UnconfirmedClaim),
    /// The member has an implausible epoch.
    Epoch(Box<EpochClaim>),
    /// Another node has this node's name, in this epoch if it is known. `had_time` is set if it has responded before
    /// and then had time to give up.
    Duplicate { addr: Addr, epoch: Option<Epoch>, had_time: bool },
    /// Members are polled whether they know this node by its name, or the duplicate at this address.
    Poll { addr: Addr, epoch: Epoch },
}

/// Progress of a check.
pub(crate) enum Stage {
    /// The check awaits an ack.
    Open(CheckKind),
    /// The member has responded. Its own claim that it has left may still follow.
    Answered { claimed: State },
    /// The result is known. The check is kept for a while, so that it is not repeated.
    Settled,
}

impl Check {
    fn new(member: MemberId, nonce: Nonce, kind: CheckKind) -> Self {
        Self { member, nonce, stage: Stage::Open(kind), sent: 0, challenged: 0, is_extended: false }
    }

    /// Returns whether the ping is repeated before the member counts as silent.
    fn needs_repeat(&self, outbox: &Outbox) -> bool {
        let unanswered = self.sent.saturating_sub(self.challenged);
        matches!(self.stage, Stage::Open(_)) && (unanswered < ATTEMPTS || outbox.holds_query(self.nonce))
    }

    fn is_claim(&self) -> bool {
        matches!(self.stage, Stage::Open(CheckKind::Claim(_)) | Stage::Answered { .. })
    }

    fn is_settled(&self) -> bool {
        matches!(self.stage, Stage::Settled)
    }
}

/// Maximum number of checks of addresses, and of checks of claims.
const CHECKS_MAX: usize = 64;
/// Number of pings, half a probe timeout apart, before a member counts as silent. Single datagrams get lost.
const ATTEMPTS: u8 = 3;
/// Maximum number of challenged pings that are repeated, so that a member that never acks cannot keep a check open.
const CHALLENGED_MAX: u8 = 16;

impl Checks {
    fn add(&mut self, check: Check) -> Option<u8> {
        if !self.has_room_for(check.is_claim()) {
            return None;
        }
        let slot = self.checks.iter().position(Option::is_none).unwrap_or(self.checks.len());
        let number = u8::try_from(slot).ok()?;
        if slot == self.checks.len() {
            self.checks.push(None);
        }
        self.checks[slot] = Some(check);
        Some(number)
    }

    fn get(&self, slot: u8) -> Option<&Check> {
        self.checks.get(usize::from(slot))?.as_ref()
    }

    fn get_mut(&mut self, slot: u8) -> Option<&mut Check> {
        self.checks.get_mut(usize::from(slot))?.as_mut()
    }

    fn take(&mut self, slot: u8) -> Option<Check> {
        self.checks.get_mut(usize::from(slot))?.take()
    }

    /// Replaces the claim of a check by a later one about the same member, so that the latest one is accepted in the
    /// end.
    pub(crate) fn update_claim(&mut self, member: MemberId, later: &Belief, wanted: u8) {
        for check in self.checks.iter_mut().flatten().filter(|check| check.member == member) {
            match &mut check.stage {
                Stage::Open(CheckKind::Moved { belief, .. })
                    if belief.addr == later.addr && belief.precedence() < later.precedence() =>
                {
                    *belief = later.clone();
                }
                Stage::Open(CheckKind::Claim(claim)) if claim.belief.addr == later.addr => {
                    claim.merge(later, wanted);
                }
                _ => {}
            }
        }
    }

    fn has(&self, member: MemberId, is_claim: bool) -> bool {
        let mut checks = self.checks.iter().flatten();
        checks.any(|check| check.member == member && check.is_claim() == is_claim)
    }

    fn has_room_for(&self, is_claim: bool) -> bool {
        let checks = self.checks.iter().flatten();
        checks.filter(|check| check.is_claim() == is_claim).count() < CHECKS_MAX
    }

    pub(crate) fn checks_claim_about(&self, member: MemberId) -> bool {
        self.has(member, true)
    }

    /// Ends the first check that satisfies `is_it`, and returns its slot.
    fn free(&mut self, is_it: impl Fn(&Check) -> bool) -> Option<u8> {
        let slot = self.checks.iter().position(|check| check.as_ref().is_some_and(&is_it))?;
        self.checks[slot] = None;
        u8::try_from(slot).ok()
    }

    /// Returns whether this node is deciding if it gives up its name. There is one such decision at a time.
    pub(crate) fn is_deciding(&self, own: MemberId) -> bool {
        self.checks.iter().flatten().any(|check| {
            let decides = matches!(
                check.stage,
                Stage::Open(CheckKind::Duplicate { had_time: true, .. } | CheckKind::Poll { .. })
            );
            check.member == own && check.sent > 0 && decides
        })
    }

    /// Ends the check of a duplicate with an earlier epoch than this node's. Returns its slot.
    pub(crate) fn drop_duplicate_check_before(&mut self, own: MemberId, local: Epoch) -> Option<u8> {
        self.free(|check| {
            let epoch = match check.stage {
                Stage::Open(CheckKind::Duplicate { epoch, .. }) => epoch,
                _ => None,
            };
            check.member == own && epoch.is_some_and(|epoch| epoch < local)
        })
    }

    /// Returns whether this node sent a ping with this nonce for a check.
    pub(crate) fn contains(&self, nonce: Nonce) -> bool {
        self.checks.iter().flatten().any(|check| check.nonce == nonce)
    }

    /// Settles the check that an ack answers. Returns its slot and its previous stage.
    pub(crate) fn settle(&mut self, member: MemberId, nonce: Nonce) -> Option<(u8, Stage)> {
        let mut checks = (0..=u8::MAX).zip(&mut self.checks);
        checks.find_map(|(slot, check)| {
            let check = check.as_mut().filter(|check| check.member == member && check.nonce == nonce)?;
            let is_answered = matches!(check.stage, Stage::Answered { .. });
            (!is_answered).then(|| (slot, mem::replace(&mut check.stage, Stage::Settled)))
        })
    }
}

impl Verify {
    /// Starts a check, unless there is one for this member, or there are too many.
    pub(crate) fn start_check(&mut self, cx: &mut Context, member: MemberId, kind: CheckKind) {
        let is_claim = matches!(kind, CheckKind::Claim(_));
        if self.checks.has(member, is_claim) || cx.switches.fires(Site::HasNoQuestionLeft) {
            return;
        }
        match self.checks.add(Check::new(member, PingPurpose::Check.nonce(&mut cx.rng), kind)) {
            Some(slot) => self.repeat_check(cx, slot),
            None => cx.stats.drop(DropReason::NameTaken),
        }
    }

    /// Replaces a check by another one of the same member, which starts after a pause.
    pub(crate) fn continue_check(&mut self, cx: &mut Context, slot: u8, kind: CheckKind, pause: Duration) {
        let nonce = PingPurpose::Check.nonce(&mut cx.rng);
        let Some(check) = self.checks.get_mut(slot) else {
            return violated!("only a stored check is continued");
        };
        *check = Check::new(check.member, nonce, kind);
        cx.timers.set(Timer::Conflict(slot), cx.now + pause);
    }

    /// Sends the ping of a check again, unless the driver has not sent the previous one.
    pub(crate) fn repeat_check(&mut self, cx: &mut Context, slot: u8) {
        let Some(&Check { member, nonce, stage: Stage::Open(ref kind), .. }) = self.checks.get(slot) else {
            return violated!("only an open check is repeated");
        };
        let is_urgent = matches!(kind, CheckKind::Claim(claim) if claim.belief.status != Status::Left);
        let ping = match kind {
            CheckKind::Moved { belief, .. } => cx.table.find_id(member).map(|to| Outgoing::PaddedPing {
                to,
                nonce,
                belief: Box::new(belief.clone()),
            }),
            // The ack includes the member's refutation.
            CheckKind::Claim(claim) => cx.table.find_id(member).map(|to| Outgoing::ClaimAboutRecipient {
                to,
                belief: Box::new(claim.belief.clone()),
                nonce: Some(nonce),
            }),
            CheckKind::Epoch(claim) => {
                Some(Outgoing::PingAddr { to: Recipient { addr: claim.addr.clone(), id: member }, nonce })
            }
            CheckKind::Duplicate { addr, .. } => {
                Some(Outgoing::PingAddr { to: Recipient { addr: addr.clone(), id: member }, nonce })
            }
            CheckKind::Poll { .. } => {
                self.poll_members(cx);
                None
            }
        };
        let is_sent = ping.is_none_or(|ping| !cx.outbox.holds_query(nonce) && cx.send(ping));
        if let Some(check) = self.checks.get_mut(slot) {
            check.sent += u8::from(is_sent);
        }
        // A suspicion can be refuted after it is accepted, so a bad health score does not delay its check.
        let timeout = cx.config.probe_timeout;
        let pause = if is_urgent { timeout } else { cx.health.stretch(timeout) } / 2;
        cx.timers.set(Timer::Conflict(slot), cx.now + pause);
    }
}

/// Accepts a new address, because the member did not respond at the known one. A claim without precedence cannot be
/// accepted: the node at that address is notified instead, and can raise its epoch.
fn accept_address(cx: &mut Context, detector: &mut Detector, member: MemberId, belief: Belief, relay: Relay) {
    let Some(about) = cx.table.find_id(member) else { return };
    if cx.table.get(about).is_some_and(|row| belief.precedence() > row.precedence()) {
        // The member did not respond to this check, so it needs no other one.
        detector.accept_claim(cx, about, belief, relay);
    } else {
        cx.send(Outgoing::Introduction { to: Recipient { addr: belief.addr, id: member }, about });
    }
}

/// Claim that the ack of a check confirms.
pub(crate) enum Confirmed {
    /// The member has an implausible epoch.
    Epoch(Box<EpochClaim>),
    /// Nothing. Claims of the member about itself may follow.
    Nothing,
}

impl Verify {
    /// Checks a claim that a member has moved. The member is pinged at its known address first.
    pub(crate) fn check_address(
        &mut self,
        cx: &mut Context,
        member: MemberIndex,
        by: MemberId,
        belief: Belief,
        relay: Relay,
    ) {
        let Some(row) = cx.table.row(member) else { return };
        let member = row.id;
        let wanted = cx.config.confirmations_wanted(cx.table.live());
        self.checks.update_claim(member, &belief, wanted);
        self.start_check(cx, member, CheckKind::Moved { belief, relay, by });
    }

    /// Handles an ack. Returns `None` if it answers no check.
    ///
    /// `has_own_claim` is set if the datagram contains a new claim of the member about itself, which then determines
    /// its address. Otherwise the member keeps its known address, and the node at the claimed one is notified.
    pub(crate) fn on_check_ack(
        &mut self,
        cx: &mut Context,
        sender: MemberId,
        nonce: Nonce,
        has_own_claim: bool,
    ) -> Option<Confirmed> {
        let (slot, stage) = self.checks.settle(sender, nonce)?;
        match stage {
            Stage::Open(CheckKind::Claim(claim)) => {
                // The member's own claim that it has left may follow. Until that had time to arrive, the checked claim
                // is neither rejected nor checked again.
                let claimed = claim.belief.status.state();
                if let Some(check) = self.checks.get_mut(slot) {
                    check.stage = Stage::Answered { claimed };
                }
                cx.timers.set(Timer::Conflict(slot), cx.now + cx.config.probe_interval);
            }
            Stage::Open(CheckKind::Epoch(claim)) => {
                self.end_check(cx, slot);
                return Some(Confirmed::Epoch(claim));
            }
            Stage::Open(CheckKind::Moved { .. }) if has_own_claim => self.end_check(cx, slot),
            stage => {
                cx.timers.set(Timer::Conflict(slot), cx.now + cx.config.heal_interval);
                if let Stage::Open(CheckKind::Moved { belief, by, .. }) = stage
                    && let Some(about) = cx.table.find_id(sender)
                {
                    cx.stats.drop(DropReason::NameTaken);
                    if let Some(row) = cx.table.get(about) {
                        cx.stats.record_source(DropReason::NameTaken, &row.addr());
                    }
                    if by != sender {
                        // Another member has accepted the claim, so its subject must refute it.
                        let belief = Box::new(belief.clone());
                        cx.send(Outgoing::ClaimAboutRecipient { to: about, belief, nonce: None });
                    }
                    cx.send(Outgoing::Introduction {
                        to: Recipient { addr: belief.addr, id: sender },
                        about,
                    });
                }
            }
        }
        Some(Confirmed::Nothing)
    }

    /// Records that a member has challenged a ping. The echo fails if this node raises its epoch meanwhile, which an
    /// attacker with the key can cause several times a second.
    pub(crate) fn on_challenge(&mut self, member: MemberId, nonce: Nonce) {
        let mut checks = self.checks.checks.iter_mut().flatten();
        if let Some(check) = checks.find(|check| check.member == member && check.nonce == nonce) {
            check.challenged = (check.challenged + 1).min(check.sent).min(CHALLENGED_MAX);
        }
    }

    fn end_check(&mut self, cx: &mut Context, slot: u8) {
        self.checks.take(slot);
        cx.timers.clear(Timer::Conflict(slot));
    }

    /// Handles a check whose member did not respond in time, or whose pause has ended.
    ///
    /// Returns the epoch of a duplicate that did not respond, if this node has to raise its own above it.
    pub(crate) fn on_check_timeout(
        &mut self,
        cx: &mut Context,
        detector: &mut Detector,
        slot: u8,
    ) -> Option<Epoch> {
        if self.checks.get(slot).is_some_and(|check| check.needs_repeat(&cx.outbox)) {
            self.repeat_check(cx, slot);
            return None;
        }
        if let Some(Check { stage: Stage::Open(CheckKind::Poll { addr, epoch }), .. }) = self.checks.get(slot)
        {
            let (addr, epoch) = (addr.clone(), *epoch);
            self.conclude_poll(cx, slot, addr, epoch);
            return None;
        }
        let Check { member, stage, .. } = self.checks.take(slot)?;
        match stage {
            Stage::Open(CheckKind::Epoch(claim)) => {
                if let Some(addr) = claim.claimed {
                    let claim = EpochClaim { addr, claimed: None, ..*claim };
                    self.start_check(cx, member, CheckKind::Epoch(Box::new(claim)));
                }
            }
            // The operator may have banned the member since.
            Stage::Open(CheckKind::Moved { belief, relay, .. }) if !cx.keyring.is_banned(member) => {
                accept_address(cx, detector, member, belief, relay);
            }
            Stage::Open(CheckKind::Claim(claim)) => {
                if let Some(index) = find_outdated(cx, member, &claim.belief) {
                    detector.accept_claim(cx, index, claim.belief, claim.relay);
                    for accuser in claim.accusers {
                        detector.confirm_suspicion(cx, index, accuser);
                    }
                }
                self.check_unconfirmed_claims(cx);
            }
            Stage::Answered { claimed } => reject_unconfirmed_claim(cx, detector, member, claimed),
            Stage::Open(CheckKind::Duplicate { addr, epoch: Some(epoch), .. }) => {
                if epoch >= cx.table.local().epoch {
                    return Some(epoch);
                }
                // If no member knows this node, responses may have been lost, and no other member would report the
                // duplicate. So it is checked again later.
                if !self.is_known(cx) {
                    let kind = CheckKind::Duplicate { addr, epoch: Some(epoch), had_time: false };
                    let check = Check::new(cx.id(), PingPurpose::Check.nonce(&mut cx.rng), kind);
                    let slot = self.checks.add(check)?;
                    cx.timers.set(Timer::Conflict(slot), cx.now + cx.config.heal_interval);
                }
            }
            _ => {}
        }
        None
    }
}
