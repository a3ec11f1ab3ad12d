//! The session between two processes: on each lane, a numbered sequence of packets in each direction. Links only carry it.
//!
//! Each process has an [end](SessionEnd) of the session, and shows it in the [greeting](swim_codec::Greeting) of each link. The two ends identify the
//! session. A process that restarts, or that has forgotten a session, has a new end, so its peer never continues the old numbers.
//!
//! ```text
//!            a greeting            the peer shows a later end
//!   unmet ───────────────► met ─────────────────────────────────► met, with all numbers from 0
//!                          │ ▲
//!                          └─┘ links open and end: a new one starts at the first packet without an ack
//! ```
//!
//! # Rules
//!
//! * **Number late.** A packet gets its number when it is first written, and never changes, except for its age. Until then the
//!   [queue](super::queue) is free to reorder or withdraw its records.
//! * **Only the next number.** A lower one is a duplicate. A higher one is a fault of the peer, because each link starts at the first
//!   packet without an ack. So links may overlap, and simultaneous dials need no winner.
//! * **Ends only rise.** A late greeting of an earlier end is refused, because it would end a good session. If two ends cannot be
//!   ordered, this process takes a new one, so that no pair of ends counts from 0 twice.
//! * **No packet enters a second session.** It may have arrived in the first. So forgetting a session is always safe.
//!
//! There is no retransmission timer. TCP repairs loss, and a session resends only on a new link.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::cmp::Ordering;
use core::time::Duration;

use bytes::Bytes;
use swim_codec::SessionEnd;
use swim_core::{Epoch, Instant};

use super::first_flight::Flight;
use super::flow::Queued;
use super::flow_control::{Dropped, PeerFlow};
use super::lanes::Lane;
use super::packet::Packet;
use super::reassembly::Incomplete;
use super::schemas::SessionSchemas;

#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Session {
    own: SessionEnd,
    /// With its epoch in its last greeting; `None` before the first.
    peer: Option<(SessionEnd, Epoch)>,
    /// Set from the first flight until that greeting.
    pub(super) flight: Option<Flight>,
    outbound: [Outbound; 2],
    inbound: [Inbound; 2],
    /// What the peer accepts.
    pub(super) flow: PeerFlow,
    /// Of the peer's messages.
    pub(super) dropped: Dropped,
}

/// What a greeting means for a session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Meeting {
    /// It is from the peer's end, or is the first one.
    Continues,
    /// The peer has restarted, or has forgotten the session. The next one keeps the own end.
    Replaces,
    /// It is from an earlier end.
    Outdated,
    /// It is from another process, whose epoch is no later. The next session needs a new own end.
    Unordered,
}

/// How many packets with messages have come in a session.
#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct Arrived {
    /// Of the peer's end.
    pub(super) run: u64,
    /// Of the own end.
    pub(super) counter: u64,
    pub(super) packets: u64,
}

/// The peer has confirmed or sent a packet that cannot exist yet.
pub(super) struct OutOfOrder;

impl Session {
    pub(super) fn new(own: SessionEnd) -> Self {
        Self {
            own,
            peer: None,
            flight: None,
            outbound: Default::default(),
            inbound: Default::default(),
            flow: PeerFlow::default(),
            dropped: Dropped::default(),
        }
    }

    pub(super) fn own(&self) -> SessionEnd {
        self.own
    }

    /// Returns the epoch of the peer in its last greeting.
    pub(super) fn epoch(&self) -> Option<Epoch> {
        self.peer.map(|(_, epoch)| epoch)
    }

    /// Returns the epoch of the process that the packets were sent to.
    pub(super) fn addressee(&self) -> Option<Epoch> {
        self.epoch().or(self.flight.map(|flight| flight.epoch))
    }

    pub(super) fn peer(&self) -> Option<SessionEnd> {
        self.peer.map(|(end, _)| end)
    }

    /// Returns `None` before the first packet.
    pub(super) fn arrived(&self) -> Option<Arrived> {
        let packets = self.inbound(Lane::Bulk).next();
        (packets > 0).then_some(Arrived { run: self.peer()?.run, counter: self.own.counter, packets })
    }

    /// Judges the end of a peer in this epoch. `is_linked` is set if the present peer has an open link.
    pub(super) fn judge(&self, end: SessionEnd, epoch: Epoch, is_linked: bool) -> Meeting {
        let Some((known, known_epoch)) = self.peer else { return Meeting::Continues };
        // Rule "ends only rise". The run comes first, because an epoch can rise while its process runs.
        if end.run == known.run {
            return match end.counter.cmp(&known.counter) {
                Ordering::Less => Meeting::Outdated,
                Ordering::Equal => Meeting::Continues,
                Ordering::Greater => Meeting::Replaces,
            };
        }
        match epoch.cmp(&known_epoch) {
            Ordering::Greater => Meeting::Replaces,
            Ordering::Less if is_linked => Meeting::Outdated,
            // A clock was set back, or does not run.
            Ordering::Less | Ordering::Equal => Meeting::Unordered,
        }
    }

    /// Records the end of a peer whose greeting [continues](Meeting::Continues) the session.
    pub(super) fn meet(&mut self, end: SessionEnd, epoch: Epoch) {
        self.flight = None;
        self.peer = Some((end, self.epoch().map_or(epoch, |known| known.max(epoch))));
    }

    pub(super) fn outbound(&self, lane: Lane) -> &Outbound {
        &self.outbound[lane as usize]
    }

    pub(super) fn inbound(&self, lane: Lane) -> &Inbound {
        &self.inbound[lane as usize]
    }

    pub(super) fn lane(&mut self, lane: Lane) -> (&mut Outbound, &mut Inbound) {
        (&mut self.outbound[lane as usize], &mut self.inbound[lane as usize])
    }

    /// Returns the number of bytes in packets without an ack.
    pub(super) fn unacked_len(&self) -> usize {
        self.outbound.iter().map(|outbound| outbound.len).sum()
    }

    /// Returns the number of bytes of messages that are partly received.
    pub(super) fn incomplete_len(&self) -> usize {
        self.inbound.iter().map(|inbound| inbound.incomplete.len()).sum()
    }

    pub(super) fn has_incomplete(&self) -> bool {
        self.inbound.iter().any(|inbound| !inbound.incomplete.is_empty())
    }

    /// Frees the memory of a session that has no packet without an ack.
    pub(super) fn shrink(&mut self) {
        for outbound in &mut self.outbound {
            outbound.unacked.shrink_to_fit();
        }
    }
}

/// The packets of one lane to the peer.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Outbound {
    /// With the time at which each was first written.
    unacked: VecDeque<(Instant, Packet)>,
    /// Their length, in bytes.
    len: usize,
    /// Number of the first of them.
    first: u64,
    /// How many of them the present link has written, and their length.
    written: (usize, usize),
    pub(super) schemas: SessionSchemas,
    /// Version up to which the registers with this member's topics were sent.
    pub(super) topics: u64,
    /// Set once a [farewell](super::farewell) has named its packets. No new link may carry them then.
    pub(super) is_given_up: bool,
}

impl Outbound {
    pub(super) fn has_unacked(&self) -> bool {
        !self.unacked.is_empty()
    }

    /// Returns whether the present link has yet to repeat a packet.
    pub(super) fn has_unwritten(&self) -> bool {
        self.written.0 < self.unacked.len()
    }

    /// Returns the number of bytes that the present link has written, and that have no ack.
    pub(super) fn in_flight(&self) -> usize {
        self.written.1
    }

    /// Returns the messages whose last packet has no ack.
    pub(super) fn messages(&self) -> impl Iterator<Item = &Queued> {
        self.unacked.iter().flat_map(|(_, packet)| packet.messages())
    }

    /// Returns the packets without an ack, and their numbers.
    pub(super) fn packets(&self) -> impl Iterator<Item = (u64, &Packet)> {
        (self.first..).zip(self.unacked.iter().map(|(_, packet)| packet))
    }

    /// Rule "number late": adds a packet that is written now.
    pub(super) fn push(&mut self, now: Instant, packet: Packet) {
        self.len += packet.size();
        self.unacked.push_back((now, packet));
    }

    /// Returns the next packet for the present link, with its number and its age.
    pub(super) fn write(&mut self, now: Instant) -> Option<(u64, Duration, &Packet)> {
        let (count, len) = self.written;
        let (since, packet) = self.unacked.get(count)?;
        self.written = (count + 1, len + packet.size());
        Some((self.first + count as u64, now.since(*since), packet))
    }

    /// Rule "only the next number": another link starts at the first packet without an ack.
    pub(super) fn rewind(&mut self) {
        self.written = (0, 0);
    }

    /// Drops the packets before `next`, and returns their length. An old link can deliver an old ack, which changes nothing.
    pub(super) fn on_ack(&mut self, next: u64) -> Result<usize, OutOfOrder> {
        let count = usize::try_from(next.saturating_sub(self.first)).map_err(|_| OutOfOrder)?;
        if count > self.unacked.len() {
            return Err(OutOfOrder);
        }
        let freed: usize = self.unacked.drain(..count).map(|(_, packet)| packet.size()).sum();
        self.first += count as u64;
        self.len -= freed;
        self.written = (self.written.0.saturating_sub(count), self.written.1.saturating_sub(freed));
        Ok(freed)
    }
}

/// The packets of one lane from the peer.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Inbound {
    next: u64,
    /// They continue on the next link.
    pub(super) incomplete: Incomplete,
    /// The gaps of a [farewell](super::farewell), with the numbers of their packets.
    pub(super) farewell: Vec<(u64, Bytes)>,
    pub(super) schemas: SessionSchemas,
}

impl Inbound {
    /// Returns the number for an ack.
    pub(super) fn next(&self) -> u64 {
        self.next
    }

    /// Rule "only the next number": returns whether a packet is new, so that its records are to be delivered.
    pub(super) fn accept(&mut self, number: u64) -> Result<bool, OutOfOrder> {
        match number.cmp(&self.next) {
            Ordering::Less => Ok(false),
            Ordering::Equal => {
                self.next += 1;
                Ok(true)
            }
            Ordering::Greater => Err(OutOfOrder),
        }
    }
}
