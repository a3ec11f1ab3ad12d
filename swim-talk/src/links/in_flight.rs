//! Messages in flight: those that are queued, or written and not confirmed. A flush waits for them.
//!
//! *Written* proves nothing: if the process ends and a byte from the peer meets its closed socket, the reset discards
//! what the kernel has not sent. So a message has arrived only once its peer has confirmed it with an ack. While a flush waits, each
//! packet asks for one at once.
//!
//! Each message gets a [`Ticket`] when it is queued, so that a flush need not wait for later ones.

use alloc::collections::BTreeMap;

use swim_core::{Instant, MemberId};

use super::Links;
use super::flow::Queued;
use super::lanes::{Lane, LaneKey};
use super::transport::Transport;
use crate::loss_cause::LossCause;
use crate::payload::Cargo;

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
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Tally([u64; Cargo::Message as usize + 1]);

impl Tally {
    pub(crate) fn of(cargo: Cargo, count: u64) -> Self {
        let mut tally = Self::default();
        tally.0[cargo as usize] = count;
        tally.without(&[Cargo::Control])
    }

    pub(crate) fn get(self, cargo: Cargo) -> u64 {
        self.0[cargo as usize]
    }

    pub(crate) fn total(self) -> u64 {
        self.0.iter().sum()
    }

    pub(super) fn add(&mut self, queued: &Queued) {
        self.merge(Self::of(queued.payload.cargo, queued.payload.count as u64));
    }

    pub(crate) fn without(mut self, kinds: &[Cargo]) -> Self {
        kinds.iter().for_each(|&cargo| self.0[cargo as usize] = 0);
        self
    }

    pub(crate) fn merge(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own += other);
    }

    pub(crate) fn subtract(&mut self, other: Self) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own = own.saturating_sub(other));
    }
}

impl<T: Transport> Links<T> {
    /// Returns the lanes of the members that are not gone.
    fn live_lanes(&self) -> impl Iterator<Item = LaneKey> {
        self.lanes.iter().map(|(key, _)| key).filter(|key| !self.peers.is_gone(key.0))
    }

    /// Returns the messages in flight on a lane that a flush waits for, and that were queued by `last`.
    fn in_flight(&self, key: LaneKey, last: Ticket) -> impl Iterator<Item = &Queued> {
        self.messages(key)
            .filter(move |queued| queued.ticket <= last && queued.payload.cargo != Cargo::Control)
    }

    /// Returns the members with a message in flight that was queued by `last`, some of them more than once. For one that
    /// `has_left`, only the messages to it alone count.
    pub(crate) fn awaited(
        &self,
        last: Ticket,
        has_left: impl Fn(MemberId) -> bool,
    ) -> impl Iterator<Item = MemberId> {
        let is_awaited = move |&key: &LaneKey| {
            let mut in_flight = self.in_flight(key, last).peekable();
            in_flight.peek().is_some()
                && (!has_left(key.0) || in_flight.any(|it| it.payload.cargo == Cargo::Message))
        };
        self.live_lanes().filter(is_awaited).map(|(member, _)| member)
    }

    /// Counts the messages in flight that were queued by `last`, for each member.
    pub(crate) fn count_in_flight(&self, last: Ticket) -> BTreeMap<MemberId, Tally> {
        let mut tallies = BTreeMap::<MemberId, Tally>::new();
        for key in self.live_lanes() {
            let tally = tallies.entry(key.0).or_default();
            self.in_flight(key, last).for_each(|queued| tally.add(queued));
        }
        tallies
    }

    /// Returns the time of the last sign that bytes get through to a member; `None` if it has no link.
    pub(crate) fn last_progress(&self, member: MemberId) -> Option<Instant> {
        // After simultaneous dials, the member may write on a link that is no carrier here.
        let links = Lane::ALL.into_iter().flat_map(|lane| self.links_of((member, lane)));
        links.filter(|(_, link)| link.state.is_open()).map(|(_, link)| link.pulse.last_input()).max()
    }

    /// Asks the peers to confirm the messages in flight, and each further packet, at once.
    pub(crate) fn start_flushing(&mut self) {
        self.is_flushing = true;
        let is_awaited = |key| self.peers.outbound(key).is_some_and(|outbound| outbound.in_flight() > 0);
        for stream in self.streams_where(|link| link.state.is_open() && is_awaited(link.key())) {
            self.probe(stream);
        }
    }

    pub(crate) fn is_flushing(&self) -> bool {
        self.is_flushing
    }

    pub(crate) fn stop_flushing(&mut self) {
        self.is_flushing = false;
    }

    pub(crate) fn lose(&mut self, member: MemberId, lost: Tally, cause: LossCause) {
        let lost = lost.without(&[Cargo::Tracked]);
        if lost.total() > 0 {
            self.lost.entry((member, cause)).or_default().merge(lost);
        }
    }
}
