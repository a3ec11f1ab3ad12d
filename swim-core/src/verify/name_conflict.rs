//! Name conflicts: which of two live nodes with the same name keeps it. The other node is called the duplicate here.
//!
//! ```text
//!  this node                  duplicate                members
//!  │ ping ─────────────────────► │                        │
//!  │ ◄────────────────────── ack │                        │
//!  │ ping-req for this name ────────────────────────────► │
//!  │ ◄───────────────────────────────────── ping, and ack │  some members know this node,
//!  │ ◄─────────────────────────────────────────────── ack │  and some the duplicate
//! ```
//!
//! A node that no member knows by its name gives up at once. If both are known, as after a partition, the one that more
//! of the polled members know keeps the name. An attacker with the key cannot take the name of a known node: each
//! member is polled with its own nonce, so it can respond only for itself.
//!
//! At most one of the two gives up. The one with the larger epoch, or with equal epochs the larger address, decides at
//! once. The other waits for an interval and then pings again. While a node decides, it does not respond to the
//! duplicate, because the duplicate would give up after the response.

use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{Addr, Epoch, Frame, MemberId, Message, Nonce, Ping};

use crate::context::Context;
use crate::event::Fact;
use crate::machine::Instant;
use crate::members::MemberIndex;
use crate::stats::DropReason;
use crate::timers::Timer;
use crate::transport::{Outgoing, PingPurpose, Recipient};
use crate::verify::{CheckKind, Stage, Verify};

/// Number of probe intervals for which a node counts as known after a ping by its name. On average, it is pinged once
/// in each.
const KNOWN_FOR: u32 = 16;
/// Number of members that are polled at a time.
const POLLED_AT_ONCE: usize = 8;

/// The polled members, and their responses.
#[derive(Default)]
pub(crate) struct Poll(Vec<Polled>);

struct Polled {
    member: MemberId,
    nonce: Nonce,
    knows: Knows,
}

/// The node that a member knows by this name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Knows {
    /// The member has not responded.
    Unknown,
    Us,
    Duplicate,
}

impl Poll {
    fn begin(&mut self) {
        self.0.clear();
    }

    /// Returns the nonce for polling a member, unless it has responded.
    fn poll(&mut self, member: MemberId, fresh: Nonce) -> Option<Nonce> {
        if let Some(polled) = self.0.iter().find(|polled| polled.member == member) {
            return (polled.knows == Knows::Unknown).then_some(polled.nonce);
        }
        self.0.push(Polled { member, nonce: fresh, knows: Knows::Unknown });
        Some(fresh)
    }

    fn record_ping(&mut self, member: MemberId) {
        self.0
            .iter_mut()
            .filter(|polled| polled.member == member)
            .for_each(|polled| polled.knows = Knows::Us);
    }

    /// Records an ack. A member that knows this node has pinged it before. Returns `false` if the member was not
    /// polled.
    pub(crate) fn record_ack(&mut self, member: MemberId, nonce: Nonce) -> bool {
        let mut all = self.0.iter_mut();
        let Some(polled) = all.find(|polled| polled.member == member && polled.nonce == nonce) else {
            return false;
        };
        if polled.knows == Knows::Unknown {
            polled.knows = Knows::Duplicate;
        }
        true
    }

    /// Returns whether this node gives up. If both are known to as many members, the first one to decide does.
    fn is_lost(&self) -> bool {
        let count = |knows| self.0.iter().filter(|polled| polled.knows == knows).count();
        count(Knows::Duplicate) >= count(Knows::Us).max(1)
    }
}

impl Verify {
    pub(crate) fn look_for_duplicate(&mut self, cx: &mut Context, addr: Addr, epoch: Option<Epoch>) {
        if cx.is_leaving() {
            return;
        }
        // Only a duplicate with a later epoch makes this node raise its own, so its check replaces that of an earlier
        // epoch.
        let local = cx.table.local().epoch;
        if epoch >= Some(local)
            && let Some(slot) = self.checks.drop_duplicate_check_before(cx.id(), local)
        {
            cx.timers.clear(Timer::Conflict(slot));
        }
        self.start_check(cx, cx.id(), CheckKind::Duplicate { addr, epoch, had_time: false });
    }

    /// Handles a frame that names this node as both sender and destination. It comes from a duplicate, or is this
    /// node's own and was sent back by an attacker.
    #[cold]
    pub(crate) fn on_duplicate(&mut self, cx: &mut Context, from: &Addr, frame: &Frame<'_>) {
        for message in frame.messages() {
            match message {
                Ok(Message::Ping(ping)) if !self.checks.contains(ping.nonce) => {
                    self.on_duplicate_ping(cx, from, &ping);
                }
                Ok(Message::Ack(ack)) => self.on_duplicate_ack(cx, ack.nonce, frame.header.epoch),
                _ => cx.stats.drop(DropReason::OwnFrame),
            }
            if cx.has_left() {
                return;
            }
        }
    }

    fn on_duplicate_ping(&mut self, cx: &mut Context, from: &Addr, ping: &Ping) {
        // The ping is from an earlier start of this node: it was delayed, or an attacker has recorded it and sends it
        // from another address.
        if *from == cx.table.local().addr() || ping.fingerprint == cx.table.addr_fingerprint() {
            return cx.stats.drop(DropReason::OwnFrame);
        }
        if !self.checks.is_deciding(cx.id()) {
            let to = Recipient { addr: from.clone(), id: cx.id() };
            cx.send(Outgoing::Ack { to, nonce: ping.nonce, request_len: 0 });
        }
        self.report_duplicate(cx, from.clone());
    }

    fn on_duplicate_ack(&mut self, cx: &mut Context, nonce: Nonce, epoch: Epoch) {
        let Some((slot, Stage::Open(CheckKind::Duplicate { addr, had_time, .. }))) =
            self.checks.settle(cx.id(), nonce)
        else {
            return cx.stats.drop(DropReason::UnexpectedAnswer);
        };
        let local = cx.table.local();
        let is_smaller = (local.epoch, local.addr()) < (epoch, addr.clone());
        if is_smaller && !had_time {
            let kind = CheckKind::Duplicate { addr, epoch: Some(epoch), had_time: true };
            self.continue_check(cx, slot, kind, cx.config.probe_interval);
        } else if self.is_known(cx) {
            self.poll.begin();
            self.continue_check(cx, slot, CheckKind::Poll { addr, epoch }, Duration::ZERO);
        } else {
            cx.stop(Fact::NameConflict { addr });
        }
    }

    pub(crate) fn is_known(&self, cx: &Context) -> bool {
        let known_for: Duration = cx.config.probe_interval.saturating_mul(KNOWN_FOR);
        self.checks.last_known.is_some_and(|known| cx.now.since(known) < known_for)
    }

    /// Reports a duplicate, at most once per heal interval.
    fn report_duplicate(&mut self, cx: &mut Context, addr: Addr) {
        if self.checks.reports.allows(cx.now, cx.config.heal_interval) {
            cx.events.push(Fact::NameClaimed { addr });
        }
    }

    /// Polls some random members.
    pub(crate) fn poll_members(&mut self, cx: &mut Context) {
        let mut chosen = [MemberIndex::LOCAL; POLLED_AT_ONCE];
        let count = cx.pick_members(&mut chosen, |_| true);
        for &to in &chosen[..count] {
            let Some(member) = cx.table.row(to).map(|row| row.id) else { continue };
            let fresh = PingPurpose::Poll.nonce(&mut cx.rng);
            if let Some(nonce) = self.poll.poll(member, fresh) {
                cx.send(Outgoing::PingReq { to, target: cx.id(), nonce });
            }
        }
    }

    /// Evaluates a poll. A node that keeps its name checks again later, until the duplicate has ended, or more members
    /// know it.
    pub(crate) fn conclude_poll(&mut self, cx: &mut Context, slot: u8, addr: Addr, epoch: Epoch) {
        if self.poll.is_lost() {
            return cx.stop(Fact::NameConflict { addr });
        }
        self.report_duplicate(cx, addr.clone());
        let kind = CheckKind::Duplicate { addr, epoch: Some(epoch), had_time: false };
        self.continue_check(cx, slot, kind, cx.config.heal_interval);
    }

    /// Handles a ping by this node's name: the member knows this node.
    #[inline]
    pub(crate) fn on_known_to(&mut self, member: MemberId, now: Instant) {
        self.checks.last_known = Some(now);
        self.poll.record_ping(member);
    }

    /// Ends all checks of duplicates. A leaving node gives up its name anyway.
    pub(crate) fn end_duplicate_checks(&mut self, cx: &mut Context) {
        while let Some(slot) = self.checks.free(|check| check.member == cx.id()) {
            cx.timers.clear(Timer::Conflict(slot));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_goes_to_the_node_that_more_members_know() {
        let ids = [1, 2, 3].map(|byte| MemberId::from_bytes([byte; 8]));
        let nonce = Nonce::from_u64;
        let mut poll = Poll::default();
        assert!(!poll.is_lost());
        for (slot, member) in (1..).zip(ids) {
            assert_eq!(poll.poll(member, nonce(slot)), Some(nonce(slot)));
        }
        assert!(!poll.is_lost());
        assert_eq!(poll.poll(ids[0], nonce(9)), Some(nonce(1)), "once more");
        poll.record_ping(ids[0]);
        assert!(poll.record_ack(ids[0], nonce(1)));
        assert_eq!(poll.poll(ids[0], nonce(9)), None);
        assert!(!poll.is_lost());
        assert!(poll.record_ack(ids[1], nonce(2)));
        assert!(poll.is_lost(), "as many");
        assert!(!poll.record_ack(ids[1], nonce(3)), "every member responds for itself");
        poll.record_ping(ids[2]);
        assert!(!poll.is_lost());
    }
}
