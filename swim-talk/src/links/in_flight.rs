//! Messages in flight: those that are queued, or written and not confirmed. A flush waits for them.
//!
//! *Written* proves nothing: if the process ends and a byte from the peer meets its closed socket, the reset discards
//! what the kernel has not sent. So a message has arrived only once its peer has confirmed it:
//!
//! * with a receipt. While a flush waits, each frame asks for one at once;
//! * or, on a link without receipts, by rejecting a [`barrier`].
//!
//! Each message gets a [`Ticket`] when it is queued, so that a flush need not wait for later ones.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::mem;

use swim_core::{Instant, MemberId, StreamId};

use super::flow::Queued;
use super::lanes::Lane;
use super::receipts::Outbound;
use super::state::{DELIVERED_AFTER, LinkState};
use super::transport::{Transport, Wire};
use super::{Link, Links};
use crate::earlier::barrier;
use crate::header::{Cargo, Payload};

/// Position of a message among all that this member has queued.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket(u64);

impl Ticket {
    /// Later than all messages.
    pub(crate) const MAX: Self = Self(u64::MAX);

    pub(super) fn next(&mut self) -> Self {
        self.0 += 1;
        *self
    }
}

/// Numbers of messages by their [`Cargo`], without control messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tally {
    /// Ticket of the first one.
    first: Option<Ticket>,
    pub(crate) tracked: u64,
    pub(crate) transient: u64,
    pub(crate) messages: u64,
    pub(crate) foreign: u64,
}

impl Tally {
    pub(crate) fn of(cargo: Cargo, count: u64) -> Self {
        let none = Self::default();
        match cargo {
            Cargo::Control => none,
            Cargo::Tracked => Self { tracked: count, ..none },
            Cargo::Transient => Self { transient: count, ..none },
            Cargo::Message => Self { messages: count, ..none },
            Cargo::Foreign => Self { foreign: count, ..none },
        }
    }

    pub(crate) fn total(self) -> u64 {
        self.tracked + self.transient + self.messages + self.foreign
    }

    pub(super) fn add(&mut self, queued: &Queued) {
        if queued.cargo() != Cargo::Control {
            self.merge(Self {
                first: Some(queued.ticket),
                ..Self::of(queued.cargo(), queued.count_and_len().0)
            });
        }
    }

    pub(super) fn merge(&mut self, other: Self) {
        self.first = self.first.into_iter().chain(other.first).min();
        self.tracked += other.tracked;
        self.transient += other.transient;
        self.messages += other.messages;
        self.foreign += other.foreign;
    }

    fn starts_by(self, last: Ticket) -> bool {
        self.first.is_some_and(|first| first <= last)
    }
}

/// Messages that a link without receipts has written.
#[derive(Clone, Copy, Default)]
pub(super) struct Unreceipted {
    /// Those before the barrier that is under way; `None` without one.
    before_barrier: Option<Tally>,
    others: Tally,
    last_write: Instant,
}

impl Unreceipted {
    pub(super) fn add(&mut self, now: Instant, queued: &Queued) {
        if queued.cargo() != Cargo::Control {
            self.expire(now);
            self.others.add(queued);
            self.last_write = now;
        }
    }

    /// Forgets messages that have arrived, unless the connection hangs.
    fn expire(&mut self, now: Instant) {
        if self.before_barrier.is_none() && now.since(self.last_write) >= DELIVERED_AFTER {
            self.others = Tally::default();
        }
    }

    /// Returns a barrier to write now, if messages need one.
    pub(super) fn next_barrier(&mut self, lane: Lane) -> Option<Payload> {
        if self.before_barrier.is_some() || self.others.first.is_none() {
            return None;
        }
        self.before_barrier = Some(mem::take(&mut self.others));
        Some(barrier::request(lane as u8))
    }

    fn tally(&self) -> Tally {
        let mut tally = self.others;
        tally.merge(self.before_barrier.unwrap_or_default());
        tally
    }
}

impl<W: Wire> Link<W> {
    /// Returns what the link has written and the peer has not confirmed, also for a link that it replaces: the messages
    /// that are only counted, and those that are kept.
    fn unconfirmed(&self) -> (Tally, impl Iterator<Item = &Queued>) {
        let outbound = match &self.state {
            LinkState::Requested { handover: Some(handover) } => Some(&handover.outbound),
            _ => self.receipts.as_ref().map(|receipts| &receipts.outbound),
        };
        let mut counted = self.unreceipted.tally();
        counted.merge(outbound.map(Outbound::dropped).unwrap_or_default());
        (counted, outbound.into_iter().flat_map(Outbound::messages))
    }

    fn has_unconfirmed(&self, last: Ticket) -> bool {
        let (counted, kept) = self.unconfirmed();
        counted.starts_by(last) || starts_by(kept, last)
    }
}

/// Returns whether one of these messages that a flush waits for was queued by `last`.
fn starts_by<'a>(mut messages: impl Iterator<Item = &'a Queued>, last: Ticket) -> bool {
    messages.any(|queued| queued.ticket <= last && queued.cargo() != Cargo::Control)
}

impl<T: Transport> Links<T> {
    /// Returns the members with a message in flight that was queued by `last`, some of them more than once.
    pub(crate) fn awaited(&self, last: Ticket) -> impl Iterator<Item = MemberId> {
        let written = self.links.values().filter(move |link| link.has_unconfirmed(last));
        let queued = self.lanes.iter().filter(move |(_, lane)| starts_by(lane.queue.messages(), last));
        written.map(|link| link.wire.peer()).chain(queued.map(|((member, _), _)| member))
    }

    /// Returns whether a message on [`Lane::Bulk`] that was queued by `last` is still queued, or waits for a receipt.
    pub(crate) fn is_sending(&self, last: Ticket) -> bool {
        let mut links = self.links.values().filter(|link| link.lane == Lane::Bulk);
        let mut lanes = self.lanes.iter().filter(|((_, lane), _)| *lane == Lane::Bulk);
        links.any(|link| starts_by(link.unconfirmed().1, last))
            || lanes.any(|(_, lane)| starts_by(lane.queue.messages(), last))
    }

    /// Returns the time of the last input from a member, while a message on [`Lane::Bulk`] that was queued by `last` is
    /// on its way there.
    pub(crate) fn last_progress_of(&self, member: MemberId, last: Ticket) -> Option<Instant> {
        let lane = self.lanes.get((member, Lane::Bulk))?;
        let link = self.links.get(&lane.carrier?)?;
        let last_input = link.receipts.as_ref()?.outbound.last_input();
        let is_on_its_way = link.has_unconfirmed(last) || starts_by(lane.queue.messages(), last);
        if is_on_its_way { Some(last_input) } else { None }
    }

    /// Counts the messages in flight that were queued by `last`, for each member.
    pub(crate) fn count_in_flight(&self, last: Ticket) -> BTreeMap<MemberId, Tally> {
        let mut tallies = BTreeMap::<MemberId, Tally>::new();
        for link in self.links.values() {
            let (counted, kept) = link.unconfirmed();
            let tally = tallies.entry(link.wire.peer()).or_default();
            if counted.starts_by(last) {
                tally.merge(counted);
            }
            kept.filter(|queued| queued.ticket <= last).for_each(|queued| tally.add(queued));
        }
        for ((member, _), lane) in self.lanes.iter() {
            let tally = tallies.entry(member).or_default();
            lane.queue.messages().filter(|queued| queued.ticket <= last).for_each(|queued| tally.add(queued));
        }
        tallies
    }

    /// Returns the time of the last sign that bytes get through to a member; `None` if it has no link.
    pub(crate) fn last_progress(&self, now: Instant, member: MemberId) -> Option<Instant> {
        let links = self.links.values().filter(|link| link.wire.peer() == member);
        let progress = links.filter_map(|link| match &link.receipts {
            Some(receipts) => Some(receipts.outbound.last_input()),
            // Without receipts, a slow link cannot be told from a dead one.
            None if link.state.is_established() => Some(now),
            None => None,
        });
        progress.max()
    }

    /// Asks the peers to confirm the messages in flight, and each further frame, at once.
    pub(crate) fn start_flushing(&mut self) {
        self.is_flushing = true;
        for stream in self.streams_where(|link| link.state.can_carry() && link.has_unconfirmed(Ticket::MAX)) {
            self.probe(stream);
        }
    }

    pub(crate) fn is_flushing(&self) -> bool {
        self.is_flushing
    }

    pub(crate) fn stop_flushing(&mut self) {
        self.is_flushing = false;
    }

    /// Handles the rejection of a barrier, which confirms the messages before it.
    pub(crate) fn on_barrier_rejected(&mut self, from: MemberId, lane: u8) {
        let is_sender = |link: &Link<T::Wire>| {
            link.wire.peer() == from && link.lane as u8 == lane && link.unreceipted.before_barrier.is_some()
        };
        let streams: Vec<StreamId> = self.streams_where(is_sender);
        // With barriers on two links of a lane, it is unknown which one was rejected.
        if let [stream] = streams[..]
            && let Some(link) = self.links.get_mut(&stream)
        {
            link.unreceipted.before_barrier = None;
            self.schedule_write(stream);
        }
    }

    /// Records the loss of what a link that has ended has written, and its peer has not confirmed.
    pub(super) fn lose_unconfirmed(&mut self, now: Instant, link: &mut Link<T::Wire>) {
        link.unreceipted.expire(now);
        let mut lost = link.unreceipted.tally();
        if let Some(receipts) = &link.receipts {
            lost.merge(receipts.outbound.tally());
        }
        self.lose_with_link(link.wire.peer(), link.peer_leaves, lost);
    }

    /// Records what is lost with a link. A peer that leaves expects no response or broadcast, and its next process must not be
    /// named for those. Messages still count, because the peer may have been only their relay. A response that it was to relay does
    /// not: its call fails at the caller.
    pub(super) fn lose_with_link(&mut self, member: MemberId, peer_leaves: bool, lost: Tally) {
        self.lose(member, if peer_leaves { Tally { transient: 0, ..lost } } else { lost });
    }

    pub(crate) fn lose(&mut self, member: MemberId, lost: Tally) {
        if lost.transient + lost.messages + lost.foreign > 0 {
            self.lost.entry(member).or_default().merge(lost);
        }
    }
}
