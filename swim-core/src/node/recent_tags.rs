//! The tags that some members may lack when this node leaves. A member that knows of the leave reports no further change, so
//! the last values have to be there first.
//!
//! Each ack of a leaving node carries them. If they do not fit, the [handoff](super::handoff) waits until gossip has spread them. It
//! does so, too, after a restart at another address: a member ignores the tags until it has checked the former address.

use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use crate::channels::gossip_time;
use crate::context::Context;
use crate::machine::Instant;
use crate::members::registers::{Register, is_reserved};

/// Bytes of a datagram for its header, the ack and the leave.
const ACK_LEN: usize = 300;
/// Bytes of a register besides its owner, key and value.
const REGISTER_OVERHEAD: usize = 24;

/// Two generations of own writes, by their stamps. Times are [times in contact](crate::contact::ContactHistory::time_in_contact),
/// because nothing spreads while the node reaches nobody.
#[derive(Default)]
pub(super) struct RecentTags {
    /// The writes up to this stamp have had their time.
    settled: u64,
    /// Those up to this stamp will have had it by this time.
    settling: (u64, Duration),
    /// The last write, and when it will have had its time.
    last: Option<(Instant, Duration)>,
    /// The stamp at the first request to join. Later tags are news of the program, and not only its settings.
    configured: Option<u64>,
    /// Time at which this node has learnt that its last run had another address.
    moved_at: Option<Instant>,
}

impl RecentTags {
    /// Records a write, before it gets the next stamp.
    pub(super) fn on_write(&mut self, cx: &Context) {
        let now = cx.contact.time_in_contact;
        let until = now + gossip_time(cx) + cx.config.probe_interval;
        if self.have_settled(cx) {
            (self.settled, self.settling) = (cx.stamp, (cx.stamp, until));
        } else if self.settling.1 <= now {
            (self.settled, self.settling) = (self.settling.0, (cx.stamp, until));
        }
        self.last = Some((cx.now, until));
    }

    pub(super) fn on_moved(&mut self, now: Instant) {
        self.moved_at.get_or_insert(now);
    }

    pub(super) fn on_join(&mut self, cx: &Context) {
        self.configured.get_or_insert(cx.stamp);
    }

    /// Returns whether one was set after the request to join.
    pub(super) fn has_news(&self, cx: &Context) -> bool {
        self.configured.is_some_and(|configured| self.iter(cx).any(|tag| tag.stamp > configured))
    }

    fn have_settled(&self, cx: &Context) -> bool {
        self.last.is_none_or(|(_, until)| until <= cx.contact.time_in_contact)
    }

    fn iter<'a>(&self, cx: &'a Context) -> impl Iterator<Item = &'a Register> {
        let settled = if self.have_settled(cx) { u64::MAX } else { self.settled };
        let own = cx.table.local().registers().places().iter().filter_map(|&place| cx.registers.get(place));
        own.filter(move |register| register.stamp > settled && !is_reserved(&register.key))
    }

    /// Returns the tags for an ack. The latest write comes first, because a datagram may not have room for all.
    #[cold]
    pub(super) fn for_ack(&self, cx: &Context) -> Vec<Register> {
        let mut tags: Vec<_> = self.iter(cx).cloned().collect();
        tags.sort_by_key(|register| Reverse(register.stamp));
        tags
    }

    /// Returns whether an ack would not bring them, and gossip has not spread them yet.
    pub(super) fn need_gossip(&self, cx: &Context) -> bool {
        let overhead = REGISTER_OVERHEAD + cx.table.local().name.as_str().len();
        let len = |tag: &Register| overhead + tag.key.len() + tag.value.as_deref().map_or(0, <[u8]>::len);
        let is_fresh = |(at, _): (Instant, _)| cx.now.since(at) < cx.config.settle_time(cx.table.live());
        let exceed_ack = || {
            (cx.gossip.has_own_registers() || self.last.is_some_and(is_fresh))
                && ACK_LEN + self.iter(cx).map(len).sum::<usize>() > cx.config.datagram_limit.into()
        };
        // First its seed checks the address, and then the others.
        let check_time = cx.config.probe_timeout.saturating_mul(3) + cx.config.settle_time(cx.table.live());
        let is_checked = self.moved_at.is_some_and(|at| cx.now.since(at) < check_time);
        !cx.table.others().is_empty() && (is_checked && self.iter(cx).next().is_some() || exceed_ack())
    }
}
