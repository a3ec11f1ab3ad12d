//! Receipts, and the replacement of a link that makes no progress.
//!
//! TCP reports a connection whose path is gone after a quarter of an hour, and pings say nothing about it. So a member
//! confirms all data that arrives, and the sender keeps its messages until then:
//!
//! ```text
//!  A                                            B
//!  │ messages 1 to 3 ─────────────────────────► │
//!  │ ◄─────────────────────────────── receipt 3 │  with the next frame, or after 250 ms
//!  │ messages 4, 5 ──────╳                      │  no byte arrives for 1.25 s: the link is stalled
//!  │ ◄══════════════════════════════ challenge ═│  A has dialled again. If the link is still stalled, …
//!  │═ open, resume: old link, 0 received ═════► │  … both stop reading it, so their counts are final
//!  │ ◄═════ open, resume: old link, 3 received ═│
//!  │═ messages 4, 5 ══════════════════════════► │  nothing is lost, repeated or reordered
//! ```
//!
//! * Any byte is progress, and even a part of a frame gets a receipt. So a slow link is not replaced.
//! * A link is replaced only by one that works. A member that is paused, or cut off for a moment, keeps it.
//! * An idle link has no timer and sends nothing. If it dies, the next message takes 1.25 s longer.
//! * If the peer does not know the old link, or the new one fails, the old one counts as broken.
//! * Members before version 2 of the protocol send no receipts. Their links are replaced when an address changes.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use swim_core::{Instant, State, StreamId};

use super::opening::{ACCEPT_TIMEOUT, Attempts, DialState};
use super::queue::{LaneKey, Queued};
use super::receive::Arrived;
use super::{Link, LinkContext, LinkDeadline, LinkEvent, Links, Phase, WriteState};
use crate::stats::count;

/// First version of the protocol with receipts.
pub(super) const RECEIPTS_VERSION: u16 = 2;
/// Maximum delay of a receipt. Most travel with a response, or confirm many messages.
const RECEIPT_DELAY: Duration = Duration::from_millis(250);
/// Number of bytes after which a receipt is sent at once, so that the sender can free its messages.
const RECEIPT_BYTES: usize = 1 << 20;
/// Time without a byte after which a link is stalled, besides four round trips. TCP retransmits twice within it, and a
/// call survives two stalled links within its default timeout.
const STALLED_AFTER: Duration = Duration::from_millis(1_250);
/// The same while a long message is partly sent, because a replacement starts it again.
const STALLED_AFTER_IF_PARTIAL: Duration = Duration::from_secs(5);
/// The same while the dialer may still wait for the first frame, and could not resume the link yet.
const STALLED_AFTER_IF_NEW: Duration = Duration::from_secs(8);
/// Maximum time that is added for a member whose handshake or receipts were late, and what each prompt input takes off.
pub(super) const PATIENCE_MAX: Duration = Duration::from_secs(4);
const PATIENCE_DECAY: Duration = Duration::from_millis(20);
/// Time between two dials for a stalled link.
const REDIAL_DELAY: Duration = Duration::from_millis(500);
/// Time after which a stalled link is given up if none can replace it, so that relays take its messages.
const GIVE_UP_AFTER: Duration = Duration::from_secs(10);
/// Maximum number of bytes that a link keeps for a replacement, besides one message: more than the socket buffers of
/// both ends hold.
const UNCONFIRMED_MAX: usize = 16 << 20;

/// The position from which a link continues another one.
#[derive(Clone, Copy)]
pub(super) struct Resume {
    pub(super) link: u64,
    pub(super) received: u64,
}

/// What one link has sent, and the peer has not confirmed.
#[derive(Default)]
pub(super) struct Outbound {
    messages: VecDeque<Queued>,
    bytes: usize,
    /// Number of messages that were written before the first of `messages`.
    first: u64,
    /// Set from a write until the next byte arrives.
    awaits_byte: bool,
    /// Time of the last byte that arrived, or of the first write since all was confirmed.
    progress: Instant,
    /// Set while there is a [`LinkDeadline::Stalled`].
    is_watched: bool,
    pub(super) must_probe: bool,
}

impl Outbound {
    pub(super) fn push(&mut self, queued: Queued) {
        while self.bytes > UNCONFIRMED_MAX {
            self.pop();
        }
        self.bytes += queued.count_and_len().1;
        self.messages.push_back(queued);
    }

    fn pop(&mut self) {
        let (count, len) = self.messages.pop_front().map_or((0, self.bytes), |queued| queued.count_and_len());
        self.first += count;
        self.bytes -= len;
    }

    /// Drops the messages that the peer has received. Returns whether exactly the others are left.
    fn confirm(&mut self, received: u64) -> bool {
        while self.first < received && !self.messages.is_empty() {
            self.pop();
        }
        self.first == received
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.awaits_byte || !self.messages.is_empty()
    }

    pub(super) fn messages(&self) -> &VecDeque<Queued> {
        &self.messages
    }

    pub(super) fn progress(&self) -> Instant {
        self.progress
    }
}

/// What one link has received, and not confirmed.
#[derive(Default)]
pub(super) struct Inbound {
    /// Number of complete messages.
    received: u64,
    /// Number of inputs, up to 255. The first one of an accepted link is its opening.
    inputs: u8,
    /// Number of bytes since the last receipt.
    bytes: usize,
    has_data: bool,
    /// The last input completed no frame. That may be a receipt, which needs none itself.
    is_within_frame: bool,
    /// Set while there is a [`LinkDeadline::Receipt`].
    is_scheduled: bool,
    /// The receipt does not wait for a frame with messages.
    pub(super) is_due: bool,
}

impl Inbound {
    fn needs_receipt(&self) -> bool {
        self.has_data || self.is_within_frame
    }

    /// Returns the count for the receipt in a frame that is written now, if it needs one.
    pub(super) fn take_receipt(&mut self, is_probe: bool) -> Option<u64> {
        let is_needed = is_probe || self.is_due || self.needs_receipt();
        *self = Self {
            received: self.received,
            inputs: self.inputs,
            is_scheduled: self.is_scheduled,
            ..Self::default()
        };
        is_needed.then_some(self.received)
    }
}

/// A link that is no longer read or written, until the peer says how much of it has arrived.
pub(super) struct Handover {
    stream: StreamId,
    own: Resume,
    outbound: Outbound,
    /// Whether it carried the messages of its lane to the end. Otherwise later ones have overtaken it.
    was_carrier: bool,
}

/// Receipts.
impl Links {
    /// Handles an input of this length, in bytes, on a link with receipts.
    pub(super) fn on_arrived(&mut self, now: Instant, stream: StreamId, len: usize, arrived: &Arrived) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        let Link { outbound, inbound, patience, .. } = link;
        // Late receipts show a lossy path, on which a new link would do no better.
        let waited = if outbound.is_waiting() { now.since(outbound.progress) } else { Duration::ZERO };
        if waited > 2 * RECEIPT_DELAY {
            *patience = (2 * waited).clamp(*patience, PATIENCE_MAX);
        } else if !patience.is_zero() {
            *patience = patience.saturating_sub(PATIENCE_DECAY);
        }
        inbound.inputs = inbound.inputs.saturating_add(1);
        outbound.awaits_byte = false;
        outbound.progress = now;
        if let Some(received) = arrived.receipt {
            outbound.confirm(received);
        }
        inbound.received += arrived.messages;
        inbound.bytes = inbound.bytes.saturating_add(len);
        inbound.has_data |= arrived.messages > 0 || arrived.has_fragments;
        inbound.is_within_frame = arrived.frames == 0;
        if arrived.is_probe || inbound.has_data && inbound.bytes >= RECEIPT_BYTES {
            inbound.is_due = true;
            self.schedule_write(stream);
        } else if inbound.needs_receipt() && !mem::replace(&mut inbound.is_scheduled, true) {
            self.deadlines.insert((now + RECEIPT_DELAY, LinkDeadline::Receipt(stream)));
        }
    }

    pub(super) fn on_receipt_deadline(&mut self, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else {
            return violated!("deadlines end with their link");
        };
        link.inbound.is_scheduled = false;
        link.inbound.is_due |= link.inbound.needs_receipt();
        if link.inbound.is_due {
            self.schedule_write(stream);
        }
    }

    /// Asks the peer for a receipt. A dead link is then reset or replaced before the next message needs it.
    fn probe(&mut self, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        link.outbound.must_probe = true;
        self.schedule_write(stream);
    }

    /// Tests the links of which one end has changed its address.
    pub(crate) fn check_addresses(&mut self, cx: &mut LinkContext<'_>) {
        let own = cx.node.local().addr();
        let has_moved = self.addr.as_ref().is_some_and(|addr| *addr != own);
        self.addr = Some(own);
        let mut moved = Vec::new();
        for (&stream, link) in self.links.iter_mut().filter(|(_, link)| link.can_carry()) {
            let addr = cx.node.member_by_id(link.wire.peer()).map(|member| member.addr());
            if has_moved || link.addr.is_some() && link.addr != addr {
                moved.push((stream, link.has_receipts));
            }
            link.addr = addr;
        }
        for (stream, has_receipts) in moved {
            if has_receipts { self.probe(stream) } else { self.replace_stale(cx, stream) }
        }
    }
}

impl Link {
    /// Records a write that needs a receipt. Returns the time of a new [`LinkDeadline::Stalled`], if there is none.
    pub(super) fn await_receipt(&mut self, now: Instant) -> Option<Instant> {
        if !self.outbound.is_waiting() {
            self.outbound.progress = now;
        }
        self.outbound.awaits_byte = true;
        (!mem::replace(&mut self.outbound.is_watched, true)).then_some(now + STALLED_AFTER)
    }
}

/// Replacement.
impl Links {
    /// Returns the time from which the link that carries a lane is stalled; `None` if it expects nothing.
    pub(super) fn stalls_at(&self, cx: &LinkContext<'_>, stream: StreamId) -> Option<Instant> {
        let link = self.links.get(&stream).filter(|link| link.has_receipts && link.can_carry())?;
        let lane = self.lanes.get(link.lane_key()).filter(|lane| lane.link == Some(stream))?;
        let timeout = match stream {
            StreamId::Accepted(_) if link.inbound.inputs < 2 => STALLED_AFTER_IF_NEW,
            _ if lane.has_partial() => STALLED_AFTER_IF_PARTIAL,
            _ => STALLED_AFTER,
        };
        let round_trip = cx.node.round_trip(link.wire.peer()).unwrap_or_default();
        let is_waiting =
            link.outbound.is_waiting() || lane.has_partial() && link.write == WriteState::Writing;
        is_waiting.then(|| link.outbound.progress + timeout + (4 * round_trip).max(link.patience))
    }

    pub(super) fn is_stalled(&self, cx: &LinkContext<'_>, stream: StreamId) -> bool {
        self.stalls_at(cx, stream).is_some_and(|at| at <= cx.now)
    }

    pub(super) fn on_stall_deadline(&mut self, cx: &mut LinkContext<'_>, stream: StreamId) {
        let stalls_at = self.stalls_at(cx, stream);
        let Some(link) = self.links.get_mut(&stream) else {
            return violated!("deadlines end with their link");
        };
        let key = link.lane_key();
        match stalls_at {
            // Also for a probe of a link that carries nothing, which is closed when it is idle.
            None => (link.outbound.is_watched, link.outbound.awaits_byte) = (false, false),
            // Not later than the shortest timeout, which may apply by then.
            Some(at) if at > cx.now => {
                self.deadlines.insert((at.min(cx.now + STALLED_AFTER), LinkDeadline::Stalled(stream)));
            }
            Some(_) => {
                self.deadlines.insert((cx.now + REDIAL_DELAY, LinkDeadline::Stalled(stream)));
                let is_dialling =
                    self.lanes.get(key).is_some_and(|lane| !matches!(lane.dial, DialState::Idle));
                match cx.node.member_by_id(key.0).map(|member| member.state()) {
                    Some(State::Alive) if !is_dialling => self.dial(cx, key, Attempts::replacement(cx.now)),
                    // A suspected member may be overloaded, and dials would add to that.
                    Some(State::Alive | State::Suspect) => {}
                    _ => self.give_up_if_stalled(cx, key),
                }
            }
        }
    }

    /// Breaks the link of a lane that has been stalled for long, after its member could not be dialled.
    pub(super) fn give_up_if_stalled(&mut self, cx: &mut LinkContext<'_>, key: LaneKey) {
        let Some(stream) = self.lanes.get(key).and_then(|lane| lane.link) else { return };
        let is_late = |link: &Link| cx.now.since(link.outbound.progress) >= GIVE_UP_AFTER;
        // No relay reaches a suspected member either. The link ends with the member, or resumes.
        let is_suspect = cx.node.member_by_id(key.0).is_some_and(|member| member.state() == State::Suspect);
        if self.is_stalled(cx, stream) && self.links.get(&stream).is_some_and(is_late) && !is_suspect {
            self.break_link(cx, stream);
        }
    }

    /// Lets a dialled link, whose handshake is complete, continue a stalled one.
    pub(super) fn start_handover(&mut self, stalled: StreamId, stream: StreamId) {
        let handover = self.retire(stalled, stream);
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        link.resume = handover.as_ref().map(|handover| handover.own);
        link.handover = handover;
    }

    /// Returns the stream of the link with this id. If both members replace it at the same time, returns the stream
    /// that has its handover.
    pub(super) fn find_replaced(&self, key: LaneKey, id: u64) -> Option<StreamId> {
        let is_named = |link: &Link| match &link.handover {
            Some(handover) => handover.own.link == id,
            None => {
                link.wire.id() == id && matches!(link.phase, Phase::Open | Phase::Finishing | Phase::Finished)
            }
        };
        self.links
            .iter()
            .find(|(_, link)| link.lane_key() == key && is_named(link))
            .map(|(&stream, _)| stream)
    }

    /// Lets an accepted link continue the one that was [found](Self::find_replaced). Returns the position for the peer;
    /// `None` if it cannot be continued.
    pub(super) fn accept_handover(
        &mut self,
        cx: &mut LinkContext<'_>,
        found: StreamId,
        stream: StreamId,
        theirs: Resume,
    ) -> Option<Resume> {
        let link = self.links.get_mut(&found)?;
        let key = link.lane_key();
        let handover = link.handover.take().or_else(|| self.retire(found, stream))?;
        let own = handover.own;
        self.end_handover(cx, key, *handover, Some(theirs)).then_some(own)
    }

    /// Stops reading and writing a link. If it carries its lane, `next` does from now on.
    ///
    /// Its stream stays open for now: a reset could overtake the new link, and the peer would take it for a failure.
    fn retire(&mut self, stream: StreamId, next: StreamId) -> Option<Box<Handover>> {
        let link = self.links.get_mut(&stream)?;
        link.phase = Phase::Retired { was_finished: link.phase == Phase::Finished };
        let (key, outbound) = (link.lane_key(), mem::take(&mut link.outbound));
        let own = Resume { link: link.wire.id(), received: link.inbound.received };
        let lane = self.lanes.get_mut(key).filter(|lane| lane.link == Some(stream));
        let was_carrier = lane.map(|lane| lane.link = Some(next)).is_some();
        if was_carrier {
            self.lanes.restart_partial(key);
        }
        Some(Box::new(Handover { stream, own, outbound, was_carrier }))
    }

    /// Queues again what the peer has not received. Returns `false` if that is impossible: the old link is then broken.
    pub(super) fn end_handover(
        &mut self,
        cx: &mut LinkContext<'_>,
        key: LaneKey,
        mut handover: Handover,
        theirs: Option<Resume>,
    ) -> bool {
        let theirs = theirs.filter(|theirs| theirs.link == handover.own.link);
        let is_resumed = theirs.is_some_and(|theirs| handover.outbound.confirm(theirs.received))
            && (handover.was_carrier || handover.outbound.messages.is_empty());
        if is_resumed {
            count(&mut cx.stats.links_replaced);
            self.lanes.requeue(key, mem::take(&mut handover.outbound.messages));
            self.abort_retired(&handover);
        } else {
            count(&mut cx.stats.links_broken);
            self.fail_handover(key, &handover);
        }
        is_resumed
    }

    pub(super) fn fail_handover(&mut self, key: LaneKey, handover: &Handover) {
        self.events.push_back(LinkEvent::Broken(key.0));
        self.abort_retired(handover);
    }

    fn abort_retired(&mut self, handover: &Handover) {
        // The peer may have reset it already.
        if self.owns(handover.stream) {
            self.abort(handover.stream);
        }
    }

    /// Drops the links of a lane after the peer has dialled it, and has no other link. Responses would be lost on them.
    pub(super) fn drop_half_open(&mut self, cx: &mut LinkContext<'_>, key: LaneKey) {
        let open = self.links.iter().filter(|(_, link)| link.lane_key() == key && link.can_carry());
        let open: Vec<_> = open.map(|(&stream, link)| (stream, link.opened)).collect();
        for (stream, opened) in open {
            // The peer may have accepted a recent one after it has dialled.
            if matches!(stream, StreamId::Dialed(_)) && cx.now.since(opened) < ACCEPT_TIMEOUT {
                self.probe(stream);
            } else {
                self.break_link(cx, stream);
            }
        }
    }
}
