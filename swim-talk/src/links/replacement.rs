//! The replacement of a link that makes no progress.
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
//! * If an idle link dies, the next message takes 1.25 s longer.
//! * If the peer does not know the old link, or the new one fails, the old one counts as broken.
//! * Members before version 2 of the protocol send no receipts. Their links are replaced when an address changes.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::mem;
use core::time::Duration;

use swim_core::{Instant, State, StreamId};

use super::dial::DialInput;
use super::lanes::{Lane, LaneKey};
use super::receipts::Outbound;
use super::send::WriteState;
use super::state::{Carrier, Input, LinkState};
use super::transport::{Transport, Wire};
use super::{LinkContext, LinkDeadline, LinkEvent, Links};
use crate::header::LinkId;
use crate::stats::count;

/// Time without a byte after which a link is stalled, besides four round trips. TCP retransmits twice within it, and a
/// call survives two stalled links within its default timeout.
pub(super) const STALLED_AFTER: Duration = Duration::from_millis(1_250);
/// The same while a long message is partly sent, because a replacement starts it again.
const STALLED_AFTER_IF_PARTIAL: Duration = Duration::from_secs(5);
/// The same while the dialler may still wait for the first frame, and could not resume the link yet.
const STALLED_AFTER_IF_NEW: Duration = Duration::from_secs(8);
/// Time between two dials for a stalled link.
const REDIAL_DELAY: Duration = Duration::from_millis(500);
/// Time after which a stalled link is given up if none can replace it, so that relays take its messages.
const GIVE_UP_AFTER: Duration = Duration::from_secs(10);

/// The position from which a link continues another one.
#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct Resume {
    pub(super) link: u64,
    pub(super) received: u64,
}

/// A link that is no longer read or written, until the peer says how much of it has arrived.
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Handover {
    stream: StreamId,
    pub(super) id: LinkId,
    pub(super) peer_cancels: bool,
    pub(super) own: Resume,
    pub(super) outbound: Outbound,
    /// Whether it carried the messages of its lane to the end. Otherwise later ones have overtaken it.
    was_carrier: bool,
}

/// Outcome of a handover. With any but the first, the old link counts as broken.
enum HandoverVerdict {
    /// The unconfirmed messages are exactly those that the peer has not received.
    Resumed,
    /// The peer does not know the old link, or cannot resume it.
    UnknownLink,
    /// The peer lacks messages that are no longer kept, or counts more than were sent.
    CountMismatch,
    /// Later messages have taken another link.
    Overtaken,
}

impl Handover {
    /// Drops the messages that the peer has received, and decides whether the others can be sent again.
    fn resume(&mut self, theirs: Option<Resume>) -> HandoverVerdict {
        let received = match theirs {
            Some(Resume { link, received }) if link == self.own.link => received,
            // Rule "at most once": without the peer's count, any message may have arrived.
            _ => return HandoverVerdict::UnknownLink,
        };
        // Rule "at most once": only messages after the peer's count remain.
        if !self.outbound.confirm(received) {
            HandoverVerdict::CountMismatch
        } else if !self.was_carrier && !self.outbound.messages().is_empty() {
            // Rule "in order".
            HandoverVerdict::Overtaken
        } else {
            HandoverVerdict::Resumed
        }
    }
}

/// Action at a link's [`LinkDeadline::Stalled`].
enum StallVerdict {
    /// The link expects nothing.
    StopTimer,
    /// The link is not stalled before this time.
    CheckAt(Instant),
    /// Dials a replacement, unless a dial is under way.
    Replace,
    /// The link is stalled, and is kept for now.
    Keep,
    /// Breaks the link if it has been stalled for long.
    GiveUp,
}

/// Decides about a link that is stalled from `stalls_at`, to a member in this state.
fn judge_stall(now: Instant, stalls_at: Option<Instant>, member: Option<State>) -> StallVerdict {
    match (stalls_at, member) {
        // Also for a probe of a link that carries nothing, which is closed when it is idle.
        (None, _) => StallVerdict::StopTimer,
        // Not later than the shortest timeout, which may apply by then.
        (Some(at), _) if at > now => StallVerdict::CheckAt(at.min(now + STALLED_AFTER)),
        // Rule "a stall loses nothing". The link stays in use until the handshake of the next one completes.
        (_, Some(State::Alive)) => StallVerdict::Replace,
        // A suspected member may be overloaded, and dials would add to that.
        (_, Some(State::Suspect)) => StallVerdict::Keep,
        // The member has left or is unknown, so it cannot be dialled.
        _ => StallVerdict::GiveUp,
    }
}

/// Detection.
impl<T: Transport> Links<T> {
    /// Returns the time from which the carrier of a lane is stalled; `None` for another link, or if it expects nothing.
    pub(super) fn stalls_at(&self, cx: &LinkContext<'_, T>, stream: StreamId) -> Option<Instant> {
        let link = self.links.get(&stream)?;
        let receipts = link.receipts.as_ref()?;
        let lane = self.lanes.get(link.lane_key())?;
        if !link.state.can_carry() || lane.carrier != Some(stream) {
            return None;
        }
        // Fragments are not kept, so a write shows that more is expected. It blocks the lane even if its message was withdrawn.
        if !receipts.outbound.is_waiting() && link.write != WriteState::Writing {
            return None;
        }
        let timeout = match stream {
            StreamId::Accepted(_) if !receipts.inbound.has_second_input() => STALLED_AFTER_IF_NEW,
            _ if lane.queue.has_partial() => STALLED_AFTER_IF_PARTIAL,
            _ => STALLED_AFTER,
        };
        let round_trip = cx.node.round_trip(link.wire.peer()).unwrap_or_default();
        Some(receipts.outbound.progress() + timeout + (4 * round_trip).max(link.times.grace))
    }

    /// Returns whether a link carries a message whose rest the peer has not granted yet.
    pub(super) fn awaits_grant(&self, stream: StreamId) -> bool {
        let lane = self.links.get(&stream).and_then(|link| self.lanes.get(link.lane_key()));
        lane.is_some_and(|lane| lane.carrier == Some(stream) && lane.queue.awaits_grant())
    }

    /// Returns the condition of the link that carries a lane.
    pub(super) fn carrier(&self, cx: &LinkContext<'_, T>, key: LaneKey) -> Carrier {
        let Some(stream) = self.lanes.carrier(key) else { return Carrier::None };
        match self.stalls_at(cx, stream) {
            Some(at) if at <= cx.now => Carrier::Stalled(stream),
            _ => Carrier::Working,
        }
    }

    pub(super) fn on_stall_deadline(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        let stalls_at = self.stalls_at(cx, stream);
        let Some(link) = self.links.get_mut(&stream) else {
            return violated!("deadlines end with their link");
        };
        let key = link.lane_key();
        let next_check = (cx.now + REDIAL_DELAY, LinkDeadline::Stalled(stream));
        match judge_stall(cx.now, stalls_at, cx.node.state_of(key.0)) {
            StallVerdict::StopTimer => {
                if let Some(receipts) = &mut link.receipts {
                    receipts.outbound.stop_timer();
                }
                // Rule "a stall loses nothing": only a write shows whether the grant can still arrive.
                if self.awaits_grant(stream) {
                    self.probe(stream);
                }
            }
            StallVerdict::CheckAt(at) => {
                self.deadlines.insert((at, LinkDeadline::Stalled(stream)));
            }
            StallVerdict::Replace => {
                self.deadlines.insert(next_check);
                self.step_dial(cx, key, DialInput::Stalled);
            }
            StallVerdict::Keep => {
                self.deadlines.insert(next_check);
            }
            StallVerdict::GiveUp => {
                self.deadlines.insert(next_check);
                self.give_up_if_stalled(cx, key);
            }
        }
    }

    /// Breaks the link of a lane that has been stalled for long, after its member could not be dialled.
    pub(super) fn give_up_if_stalled(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey) {
        let Carrier::Stalled(stream) = self.carrier(cx, key) else { return };
        // No relay reaches a suspected member either. The link ends with the member, or resumes.
        if cx.node.state_of(key.0) == Some(State::Suspect) {
            return;
        }
        if let Some(link) = self.links.get(&stream)
            && let Some(receipts) = &link.receipts
            && cx.now.since(receipts.outbound.progress()) >= GIVE_UP_AFTER
        {
            self.step(cx, stream, Input::Break);
        }
    }

    /// Tests the links of which one end has changed its address.
    pub(crate) fn check_addresses(&mut self, cx: &mut LinkContext<'_, T>) {
        let own = cx.node.local_addr();
        let has_moved = matches!(&self.addr, Some(before) if *before != own);
        self.addr = Some(own);
        let mut moved = Vec::new();
        for (&stream, link) in self.links.iter_mut().filter(|(_, link)| link.state.can_carry()) {
            let addr = cx.node.addr_of(link.wire.peer());
            let has_peer_moved = link.addr.is_some() && link.addr != addr;
            if has_moved || has_peer_moved {
                moved.push((stream, link.receipts.is_some()));
            }
            link.addr = addr;
        }
        for (stream, has_receipts) in moved {
            if has_receipts {
                // If the link is dead, the probe stalls it, and the replacement loses nothing.
                self.probe(stream);
            } else {
                self.step(cx, stream, Input::Distrust);
            }
        }
    }
}

/// Handover.
impl<T: Transport> Links<T> {
    /// Returns the stream of the link with this id. If both members replace it at the same time, returns the stream
    /// that has its handover.
    pub(super) fn find_replaced(&self, key: LaneKey, id: u64) -> Option<StreamId> {
        for (&stream, link) in self.links.iter().filter(|(_, link)| link.lane_key() == key) {
            let is_named = match &link.state {
                LinkState::Requested { handover: Some(handover) } => handover.own.link == id,
                state if state.is_established() || state.is_closing() => link.wire.id() == id,
                _ => false,
            };
            if is_named {
                return Some(stream);
            }
        }
        None
    }

    /// Lets an accepted link continue the one that was [found](Self::find_replaced). Returns the position for the peer;
    /// `None` if it cannot be continued.
    pub(super) fn accept_handover(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        found: StreamId,
        stream: StreamId,
        theirs: Resume,
    ) -> Option<Resume> {
        let link = self.links.get_mut(&found)?;
        let key = link.lane_key();
        let handover = match link.state.take_handover() {
            // Both members replace the link. Rule "at most once": only the first count that arrives is used.
            Some(handover) => handover,
            None => self.retire(cx, found, stream)?,
        };
        let own = handover.own;
        if self.end_handover(cx, stream, key, *handover, Some(theirs)) { Some(own) } else { None }
    }

    /// Stops reading and writing a link. If it carries its lane, `next` does from now on.
    pub(super) fn retire(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        stream: StreamId,
        next: StreamId,
    ) -> Option<Box<Handover>> {
        self.step(cx, stream, Input::Retire);
        let link = self.links.get_mut(&stream)?;
        let key = link.lane_key();
        let (outbound, received) = match &mut link.receipts {
            Some(receipts) => (mem::take(&mut receipts.outbound), receipts.inbound.received()),
            None => (Outbound::default(), 0),
        };
        // The next link repeats a message that was partly received.
        self.incomplete -= mem::take(&mut link.incomplete).len();
        let own = Resume { link: link.wire.id(), received };
        let id = link.id();
        let peer_cancels = link.peer_cancels;
        self.grant_waiting(cx);
        let was_carrier = self.lanes.carrier(key) == Some(stream);
        if was_carrier {
            // Rule "in order": no other link takes queued messages ahead of those that are sent again.
            self.lanes.get_or_insert(key).carrier = Some(next);
            self.lanes.restart_partials(key);
        }
        Some(Box::new(Handover { stream, id, peer_cancels, own, outbound, was_carrier }))
    }

    /// Queues again what the peer has not received. Returns `false` if that is impossible: the old link is then broken.
    pub(super) fn end_handover(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        next: StreamId,
        key: LaneKey,
        mut handover: Handover,
        theirs: Option<Resume>,
    ) -> bool {
        match handover.resume(theirs) {
            HandoverVerdict::Resumed => {
                count(&mut cx.stats.links_replaced);
                // Rule "a request belongs to its link".
                if let Some(next) = self.links.get_mut(&next) {
                    next.resumed = Some(handover.id);
                }
                // Rules "a stall loses nothing" and "in order": ahead of all queued messages.
                self.lanes.requeue(key, handover.outbound.take_messages());
                self.abort_retired(cx, &handover);
                true
            }
            HandoverVerdict::UnknownLink | HandoverVerdict::CountMismatch | HandoverVerdict::Overtaken => {
                count(&mut cx.stats.links_broken);
                self.fail_handover(cx, key, &handover);
                false
            }
        }
    }

    /// Rule "no silent loss": the unconfirmed messages of the retired link are not sent again.
    pub(super) fn fail_handover(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey, handover: &Handover) {
        self.events.push_back(LinkEvent::Broken {
            member: key.0,
            epoch: None,
            carried_parts: key.1 == Lane::Bulk,
        });
        self.lose(key.0, handover.outbound.tally());
        self.abort_retired(cx, handover);
    }

    fn abort_retired(&mut self, cx: &mut LinkContext<'_, T>, handover: &Handover) {
        // The peer may have reset it already.
        if self.owns(handover.stream) {
            self.step(cx, handover.stream, Input::Abort);
        }
    }
}
