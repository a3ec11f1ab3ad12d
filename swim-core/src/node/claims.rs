//! Merging the claims of other members: a new claim is accepted, confirmed first, or refuted.

use core::cmp::Ordering;

use swim_codec::{Claim, Incarnation, MemberId, Name, State, Status};

use crate::detector::suspicion::schedule_rounds;
use crate::gossip::Relay;
use crate::members::row::{Precedence, Source, belief_of, is_implausible_epoch, is_implausible_incarnation};
use crate::members::zones::ZoneIndex;
use crate::members::{MemberIndex, NameHash};
use crate::node::Node;
use crate::stats::{DropReason, add};

/// Up to this number of members, each one that learns of a suspicion probes the suspect next.
const ALL_CONFIRM_MAX: usize = 8;

impl Node {
    /// Merges the claim of another member. Returns the claim's subject if the sender needs a correction: one that has
    /// missed a refutation would otherwise never learn of it, and one that leaves waits until a few members have
    /// confirmed that.
    pub(crate) fn on_claim(
        &mut self,
        sender: MemberId,
        claim: &Claim<'_>,
        relay: Relay,
        source: Source,
    ) -> Option<MemberIndex> {
        let keyring = &self.cx.keyring;
        if claim.status.state() <= State::Suspect
            && keyring.bans_sum() != 0
            && Name::new(claim.name).is_ok_and(|name| keyring.is_banned(name.id()))
        {
            self.cx.stats.drop(DropReason::Banned);
            return None;
        }
        let hash = self.cx.table.hash_of(claim.name);
        let Some(index) = self.cx.table.find_hashed(hash, claim.name) else {
            self.add_member(sender, claim, hash, relay, source);
            return None;
        };
        let needs_correction = claim.status.state() > State::Alive
            && self.cx.table.get(index).is_some_and(|row| {
                let is_refuted = (row.epoch, row.incarnation) > (claim.epoch, claim.incarnation);
                // A member that announces its own leave is not asked about it, so it needs another confirmation.
                let is_known_leave = claim.status == Status::Left
                    && row.id == sender
                    && row.state() == State::Left
                    && row.epoch == claim.epoch;
                // The sender has missed the leave, probably behind a partition.
                let is_missed_leave = claim.status.state() == State::Dead
                    && row.state() == State::Left
                    && row.precedence() > Precedence::of(claim);
                is_refuted || is_known_leave || is_missed_leave
            });
        match index {
            MemberIndex::LOCAL => self.on_claim_about_self(sender, claim),
            index => self.merge_claim(index, sender, claim, relay, source),
        }
        needs_correction.then_some(index)
    }

    fn merge_claim(
        &mut self,
        index: MemberIndex,
        sender: MemberId,
        claim: &Claim<'_>,
        relay: Relay,
        source: Source,
    ) {
        let Some(row) = self.cx.table.row(index) else { return };
        let order = Precedence::of(claim).cmp(&row.precedence());
        let is_own_claim = sender == row.id && !matches!(source, Source::Relayed | Source::AboutThisNode);
        let proves_address =
            sender == row.id && matches!(source, Source::AckedAtKnownAddr | Source::ConfirmedAtKnownAddr);
        let known_incarnation =
            if claim.epoch == row.epoch { row.incarnation } else { Incarnation::default() };
        match (order, claim.status) {
            // Others consider a member alive that is dead or left here. It may not know of that.
            (Ordering::Less, Status::Alive)
                if !row.is_live() && (claim.epoch, claim.incarnation) == (row.epoch, row.incarnation) =>
            {
                self.ping_subject(index);
            }
            // A member has one address in each epoch and incarnation, so two nodes have this name. If the member itself
            // claims another address, a later claim may be false, and the member does not know of it.
            (Ordering::Less | Ordering::Equal, _)
                if claim.addr != row.addr_ref()
                    && (sender == row.id
                        || (claim.epoch, claim.incarnation) == (row.epoch, row.incarnation)) =>
            {
                self.check_address(index, sender, claim, relay);
            }
            // Others reject an implausible incarnation and never pass it on, so the member can learn of it only from this
            // node. The usual probes reach it only if it is live here and has not moved.
            (Ordering::Less, Status::Alive)
                if claim.epoch == row.epoch
                    && is_implausible_incarnation(claim.incarnation, row.incarnation) =>
            {
                if claim.addr != row.addr_ref() {
                    self.check_address(index, sender, claim, relay);
                } else if !row.is_live() {
                    self.ping_subject(index);
                }
            }
            // This node's own suspicion returns for a while after the suspect has responded.
            (Ordering::Equal, Status::Suspect { by }) if by != self.cx.id() => {
                self.detector.confirm_suspicion(&mut self.cx, index, by);
                // In a zone, the first accuser may not have counted.
                if by == sender && self.cx.table.zone_of(index) != ZoneIndex::NONE {
                    self.detector.on_accusation(&mut self.cx, index, by, true);
                }
            }
            // A leave is always gossiped as often as the limit allows, because a member that misses it detects a
            // failure instead.
            (Ordering::Equal, Status::Left) => {}
            (Ordering::Equal, _) => self.cx.on_known_claim(index),
            (Ordering::Less, _) => {}
            (Ordering::Greater, _)
                if claim.epoch > row.epoch
                    && is_implausible_epoch(self.cx.epoch_now(), claim.epoch, source) =>
            {
                let name = row.name.clone();
                self.verify.check_epoch(&mut self.cx, name, claim, relay);
            }
            (Ordering::Greater, _)
                if sender != row.id && is_implausible_incarnation(known_incarnation, claim.incarnation) =>
            {
                self.cx.stats.drop(DropReason::ImplausibleIncarnation);
                self.ping_subject(index);
            }
            (Ordering::Greater, _) if claim.addr != row.addr_ref() && !proves_address => {
                self.check_address(index, sender, claim, relay);
            }
            (Ordering::Greater, _) => {
                let belief = belief_of(claim);
                self.verify.adopt(&mut self.cx, &mut self.detector, index, belief, relay, is_own_claim);
                if let Status::Suspect { by } = claim.status {
                    // In a small cluster, another member often passes the suspicion on before its accuser has told enough.
                    let is_direct = by == sender || self.cx.table.live() <= ALL_CONFIRM_MAX;
                    self.detector.on_accusation(&mut self.cx, index, by, is_direct);
                }
            }
        }
    }

    fn on_claim_about_self(&mut self, sender: MemberId, claim: &Claim<'_>) {
        let (local, state) = (self.cx.table.local(), claim.status.state());
        if claim.addr == local.addr_ref() {
            // A member that repeats this node's leave has received the announcement.
            let is_own_leave = self.cx.is_leaving() && state == State::Left && claim.epoch == local.epoch;
            if is_own_leave && self.cx.table.find_id(sender).is_some() {
                self.leave_confirmed_by.insert(sender);
            }
            if (claim.epoch, claim.incarnation) == (local.epoch, local.incarnation) {
                self.inbound.on_claim(self.cx.now, claim);
            }
            return self.refutation.on_claim(&mut self.cx, claim);
        }
        // Another address is a former one of this node, or that of another node with its name.
        let is_former = claim.epoch == local.epoch && claim.incarnation < local.incarnation;
        let has_ended = claim.epoch < local.epoch && state > State::Suspect;
        if claim.epoch < local.epoch {
            self.recent_tags.on_moved(self.cx.now);
        }
        if !is_former && !has_ended {
            self.verify.look_for_duplicate(&mut self.cx, claim.addr.to_addr(), Some(claim.epoch));
        }
    }

    /// Pings a member at its known address before a claim that it has moved is accepted.
    fn check_address(&mut self, index: MemberIndex, by: MemberId, claim: &Claim<'_>, relay: Relay) {
        self.verify.check_address(&mut self.cx, index, by, belief_of(claim), relay);
    }

    /// Pings the subject of a claim that only the member itself can confirm or refute.
    fn ping_subject(&mut self, index: MemberIndex) {
        // Once per interval, so that a flood of claims does not cause a flood of pings.
        if !self.cx.is_leaving() && self.subject_pings.allows(self.cx.now, self.cx.config.probe_interval) {
            self.sync.reconnect_to(&mut self.cx, index);
        }
    }

    /// Adds an unknown member. One that is dead or left is only kept to reject older claims, and neither reported nor
    /// gossiped.
    fn add_member(
        &mut self,
        sender: MemberId,
        claim: &Claim<'_>,
        hash: NameHash,
        relay: Relay,
        source: Source,
    ) {
        let Ok(name) = Name::new(claim.name) else { return };
        if is_implausible_epoch(self.cx.epoch_now(), claim.epoch, source) {
            return self.verify.check_epoch(&mut self.cx, name, claim, relay);
        }
        // A joining node has requested the table of its seed, which only the size of its own table limits.
        let limit = self.cx.config.newcomers_per_minute;
        let is_live = claim.status.state() <= State::Suspect;
        let is_allowed =
            relay == Relay::Suppress || self.introductions.allows(sender, is_live, limit, self.cx.now);
        if !is_allowed {
            return self.cx.stats.drop(DropReason::TooManyNewcomers);
        }
        if !self.detector.make_room(&mut self.cx) {
            return self.cx.stats.drop(DropReason::TableFull);
        }
        let id = name.id();
        let new_member = (id, name, hash);
        let Some(index) = self.cx.table.insert(new_member, belief_of(claim), self.cx.now, &mut self.cx.rng)
        else {
            return self.cx.stats.drop(DropReason::TableFull);
        };
        add(&mut self.cx.stats.claims_adopted, 1);
        match claim.status {
            // A new member has no timer that would have to be cleared.
            Status::Alive => schedule_rounds(&mut self.cx),
            _ => self.detector.schedule_member(&mut self.cx, index),
        }
        if claim.status == Status::Left {
            self.cx.contact.on_earlier_leave(id, claim.epoch);
        }
        if is_live {
            self.cx.announce_arrival(index);
            if relay == Relay::Forward {
                self.cx.gossip_claim(index);
            }
        }
    }
}
