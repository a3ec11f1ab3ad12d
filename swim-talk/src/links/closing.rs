//! How links end: when they are idle, when they break, and with their member.

use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Epoch, Instant, MemberId, StreamId};

use super::dial::{DialInput, DialState, FIRST_DIAL_TIMEOUT};
use super::in_flight::Tally;
use super::lanes::{Lane, LaneKey};
use super::send::{Announce, Command, WriteState};
use super::state::{DELIVERED_AFTER, Ending, Input, LinkState, Loss, Path};
use super::transport::{Transport, Wire};
use super::{Link, LinkContext, LinkDeadline, LinkEvent, Links};
use crate::header::{Cargo, LinkId};
use crate::stats::count;

/// Times at which a frame is written again, to test whether the peer still has a link. If it has not, the first write
/// causes a reset, and a later one reports it.
const TEST_DELAYS: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(500)];
/// Time after which the link has passed that test, and is closed.
const TEST_TIME: Duration = Duration::from_secs(1);

/// The incoming requests of a member that a break does not end.
///
/// If their caller has given them up, it cancels them over a link that still works. A caller that
/// [cannot](crate::earlier) has no survivors.
pub(crate) struct Survivors {
    open: Vec<LinkId>,
    has_lost_parts: bool,
}

impl Survivors {
    /// Rule "a request belongs to its link". `has_parts` is set if parts of its response were sent, which take the bulk lane.
    pub(crate) fn includes(&self, link: LinkId, has_parts: bool) -> bool {
        self.open.contains(&link) && !(has_parts && self.has_lost_parts)
    }
}

/// Orderly ends.
impl<T: Transport> Links<T> {
    pub(super) fn on_idle_deadline(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        stream: StreamId,
        owes: impl Fn(MemberId) -> bool,
    ) {
        let Some(link) = self.links.get(&stream) else { return };
        // Its test or its successor ends it.
        if !link.state.can_carry() {
            return;
        }
        let is_needed = link.write != WriteState::Idle
            || self.stalls_at(cx, stream).is_some()
            || self.awaits_grant(stream)
            || link.incomplete.awaits_grant()
            || owes(link.wire.peer());
        let since = if is_needed { cx.now } else { link.times.used };
        let due = since + cx.config.link_idle;
        if due <= cx.now {
            // Rule "nothing at rest".
            self.step(cx, stream, Input::Close);
        } else {
            self.deadlines.insert((due, LinkDeadline::Idle(stream)));
        }
    }

    /// Writes a few frames to a peer that may no longer have the link, and closes it unless they cause a reset.
    pub(super) fn start_test(&mut self, now: Instant, stream: StreamId) {
        self.deadlines.extend(TEST_DELAYS.map(|delay| (now + delay, LinkDeadline::Test(stream))));
        self.deadlines.insert((now + TEST_TIME, LinkDeadline::TestPassed(stream)));
        self.write_test(stream);
    }

    pub(super) fn write_test(&mut self, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else {
            return violated!("deadlines end with their link");
        };
        match link.announce {
            Announce::WithFirstMessage => link.announce = Announce::Now { is_only: false, resume: None },
            Announce::Done => link.announce = Announce::Again,
            // A frame is due anyway.
            Announce::Now { .. } | Announce::Again => {}
        }
        self.schedule_write(stream);
    }

    /// Moves the messages of a lane from a link that takes no more of them to another one.
    pub(super) fn move_lane(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId, key: LaneKey) {
        if self.lanes.carrier(key) == Some(stream) {
            self.lanes.restart_partials(key);
            self.detach(stream, key);
            if self.lanes.carrier(key).is_some() {
                self.on_new_carrier(cx.now, key);
            }
        }
        self.step_dial(cx, key, DialInput::LinkEnded);
    }

    /// Rule "in order": reports that the messages of a new carrier can overtake those on an earlier link.
    pub(super) fn on_new_carrier(&mut self, now: Instant, key: LaneKey) {
        let may_deliver = |link: &Link<T::Wire>| {
            link.lane_key() == key && link.state.is_draining() && link.unused(now) < DELIVERED_AFTER
        };
        if self.links.values().any(may_deliver) {
            self.events.push_back(LinkEvent::MaybeLost(key.0));
        }
    }

    /// Replaces all links after other members have declared this one dead, and dropped theirs. The local system may
    /// report that minutes later, if the network was partitioned.
    pub(crate) fn replace_all(&mut self, cx: &mut LinkContext<'_, T>) {
        for stream in self.streams_where(|link| link.state.can_carry()) {
            self.step(cx, stream, Input::Distrust);
        }
    }

    /// Sends FIN at the next poll. The peer may still send frames.
    pub(super) fn finish(&mut self, now: Instant, stream: StreamId, key: LaneKey) {
        let Some(link) = self.links.get(&stream) else { return violated!("a stream in use has a link") };
        // Without receipts, a slow link that is still sending cannot be told from a dead one.
        if link.receipts.is_some() {
            self.deadlines.insert((now + DELIVERED_AFTER, LinkDeadline::Closed(stream)));
        }
        self.commands.push_back(Command::Finish(stream));
        self.detach(stream, key);
    }

    /// Drops a link on which nothing has arrived since its FIN. The system would keep it for a quarter of an hour.
    pub(super) fn on_close_deadline(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        let Some(link) = self.links.get(&stream) else { return };
        let Some(receipts) = &link.receipts else {
            return violated!("only a link with receipts has this timer");
        };
        // It was retired or aborted meanwhile.
        if !link.state.is_closing() {
            return;
        }
        let due = receipts.outbound.progress() + DELIVERED_AFTER;
        if due > cx.now {
            self.deadlines.insert((due, LinkDeadline::Closed(stream)));
            return;
        }
        if receipts.outbound.is_waiting() {
            // Rule "no silent loss".
            self.events.push_back(LinkEvent::MaybeLost(link.wire.peer()));
        }
        // Rule "nothing at rest".
        self.step(cx, stream, Input::Abort);
    }

    /// Lets another link of the lane carry its messages, if there is one.
    pub(super) fn detach(&mut self, stream: StreamId, key: LaneKey) {
        let Some(lane) = self.lanes.get_mut(key) else { return };
        if lane.carrier == Some(stream) {
            let mut others = self.links.iter().filter(|(id, link)| **id != stream && link.state.can_carry());
            lane.carrier = others.find(|(_, link)| link.lane_key() == key).map(|(&other, _)| other);
        }
        match lane.carrier {
            // A scheduled write counts as use, and would keep an idle link for another minute.
            Some(_) if lane.is_empty() => {}
            Some(other) => self.schedule_write(other),
            // Rule "nothing at rest".
            None if lane.is_empty() && matches!(lane.dial, DialState::Idle) => drop(self.lanes.remove(key)),
            None => {}
        }
    }

    /// Removes a link whose stream has ended, or ends with the command that is executed.
    pub(super) fn remove(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId) {
        let Some(mut link) = self.links.remove(&stream) else {
            return violated!("a stream in use has a link");
        };
        // Rule "arrived means confirmed".
        self.lose_unconfirmed(cx.now, &mut link);
        if link.incomplete.len() > 0 {
            count(&mut cx.stats.messages_cut);
        }
        self.deadlines.retain(|(_, deadline)| deadline.stream() != Some(stream));
        self.incomplete -= link.incomplete.len();
        if link.incomplete.count_long() > 0 {
            self.grant_waiting(cx);
        }
        self.detach(stream, link.lane_key());
    }
}

/// Failures.
impl<T: Transport> Links<T> {
    /// Reports the loss of a link that has ended, and dials again if its lane needs that.
    pub(super) fn on_ended(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        key: LaneKey,
        epoch: Epoch,
        peer_leaves: bool,
        ending: Ending,
    ) {
        if let Some(handover) = ending.handover {
            self.fail_handover(cx, key, &handover);
        }
        match ending.loss {
            Loss::None => {}
            Loss::Unreached => self.step_dial(cx, key, DialInput::Unreached),
            Loss::Rejected => self.step_dial(cx, key, DialInput::Rejected),
            Loss::Unused => self.step_dial(cx, key, DialInput::LinkEnded),
            Loss::MaybeLost => self.events.push_back(LinkEvent::MaybeLost(key.0)),
            Loss::Broken(path) => {
                count(&mut cx.stats.links_broken);
                // A stale link has passed its lane on, so newer responses are not on it.
                let carried_parts = key.1 == Lane::Bulk && path == Path::Trusted;
                self.events.push_back(LinkEvent::Broken { member: key.0, epoch: Some(epoch), carried_parts });
                // Rule "at most once": a request that was partly sent is reported as lost, so it must not be sent again.
                for cargo in self.lanes.drop_partials(key) {
                    self.schedule_lane(key);
                    count(&mut cx.stats.messages_lost);
                    self.lose_with_link(key.0, peer_leaves, Tally::of(cargo, 1));
                }
                self.step_dial(cx, key, DialInput::LinkEnded);
            }
        }
    }

    /// Returns the requests of a member that continue after [`LinkEvent::Broken`].
    pub(crate) fn survivors(&self, member: MemberId, carried_parts: bool) -> Survivors {
        let mut open = Vec::new();
        for link in self.links.values().filter(|link| link.wire.peer() == member) {
            match &link.state {
                LinkState::Open if link.peer_cancels => open.push(link.id()),
                // If the handover fails, another event follows.
                LinkState::Requested { handover: Some(handover) } if handover.peer_cancels => {
                    open.push(handover.id);
                }
                _ => {}
            }
        }
        Survivors { open, has_lost_parts: carried_parts }
    }

    /// Returns the latest epoch of a member in which it has completed a handshake.
    pub(crate) fn epoch_of(&self, member: MemberId) -> Option<Epoch> {
        let open = self.links.values().filter(|link| link.wire.peer() == member && link.state.can_carry());
        open.map(|link| link.wire.epoch()).max()
    }

    /// Returns whether a link to this epoch of a member was established after a time, and is still open.
    pub(crate) fn has_opened_after(&self, member: MemberId, epoch: Epoch, time: Instant) -> bool {
        let mut open =
            self.links.values().filter(|link| link.wire.peer() == member && link.state.is_established());
        open.any(|link| link.wire.epoch() == epoch && link.times.opened > time)
    }

    /// Records whether the process of a member in this epoch leaves. That can end, if an operator has marked it as left.
    pub(crate) fn set_peer_leaves(&mut self, member: MemberId, epoch: Epoch, leaves: bool) {
        for link in self.links.values_mut() {
            // A dial may have reached the next process.
            if link.wire.peer() == member && link.wire.epoch() == epoch && !link.state.is_opening() {
                link.peer_leaves = leaves;
            }
        }
    }

    /// Rule "no earlier epoch": drops the links to earlier epochs of a member.
    pub(crate) fn break_older_epochs(&mut self, cx: &mut LinkContext<'_, T>, member: MemberId, epoch: Epoch) {
        // Until its handshake shows the epoch, a dial may have reached the new process. If that has not
        // responded for a while, it is the old one, and the lane would wait for it for many seconds.
        let is_older = |link: &Link<T::Wire>| {
            let is_known = match link.state {
                LinkState::Connected => link.unused(cx.now) >= FIRST_DIAL_TIMEOUT,
                LinkState::Requested { .. } => true,
                _ => !link.state.is_opening(),
            };
            link.wire.peer() == member && link.wire.epoch() < epoch && is_known
        };
        for stream in self.streams_where(is_older) {
            self.step(cx, stream, Input::Break);
        }
        // Also if the link of those calls has broken before. Earlier releases number the calls of each run from 1.
        for lane in Lane::ALL {
            let lost = self.lanes.drop_outdated((member, lane), epoch);
            cx.stats.messages_lost = cx.stats.messages_lost.saturating_add(lost);
            self.lose(member, Tally::of(Cargo::Foreign, lost));
        }
    }

    /// Drops all links to a dead member, and returns its queued messages as undelivered.
    pub(crate) fn remove_member(&mut self, cx: &mut LinkContext<'_, T>, member: MemberId) {
        for stream in self.streams_where(|link| link.wire.peer() == member) {
            self.step(cx, stream, Input::Abort);
        }
        for lane in Lane::ALL {
            let Some(undelivered) = self.lanes.remove((member, lane)) else { continue };
            count(&mut cx.stats.links_broken);
            for payload in undelivered {
                self.events.push_back(LinkEvent::Undelivered(member, payload));
            }
        }
        // Rule "no silent loss": one event for all of its links.
        self.events.push_back(LinkEvent::Broken { member, epoch: None, carried_parts: true });
    }
}
