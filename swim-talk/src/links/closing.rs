//! How links end: when they are idle, when they break, and with their member.

use alloc::vec::Vec;
use core::time::Duration;

use swim_core::{Epoch, Instant, MemberId, StreamId};

use super::opening::{Attempts, DialState};
use super::queue::{Lane, LaneKey};
use super::{
    Announce, Command, DELIVERED_AFTER, Link, LinkContext, LinkDeadline, LinkEvent, Links, Phase, WriteState,
};
use crate::stats::count;

/// Times after the peer's FIN at which a frame is written again, to test whether the peer still has the link. If it has not,
/// the first write causes a reset, and a later one reports it.
const TEST_DELAYS: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(500)];
/// Time after which the link has passed that test, and is closed.
const TEST_TIME: Duration = Duration::from_secs(1);

/// Orderly ends.
impl Links {
    pub(super) fn on_idle_deadline(
        &mut self,
        cx: &LinkContext<'_>,
        stream: StreamId,
        owes: impl Fn(MemberId) -> bool,
    ) {
        let Some(link) = self.links.get(&stream).filter(|link| link.can_carry()) else { return };
        let is_needed =
            link.write != WriteState::Idle || self.stalls_at(cx, stream).is_some() || owes(link.wire.peer());
        let since = if is_needed { cx.now } else { link.used };
        let due = since + cx.config.link_idle;
        if due <= cx.now {
            self.finish(cx.now, stream);
        } else {
            self.deadlines.insert((due, LinkDeadline::Idle(stream)));
        }
    }

    /// Closes a link after its peer has sent FIN. `is_awaited` returns whether a response is due on either side.
    ///
    /// The system also sends FIN for a process that was killed. If that would lose a response or a recent message, the
    /// link is tested first.
    pub(crate) fn on_peer_finished(
        &mut self,
        now: Instant,
        stream: StreamId,
        is_awaited: impl FnOnce(MemberId) -> bool,
    ) {
        let Some(link) = self.links.get(&stream) else { return };
        if link.phase != Phase::Open || !link.peer_finished {
            return;
        }
        if is_awaited(link.wire.peer()) || now.since(link.used) < DELIVERED_AFTER {
            self.test(now, stream);
        } else {
            self.finish(now, stream);
        }
    }

    fn test(&mut self, now: Instant, stream: StreamId) {
        self.deadlines.extend(TEST_DELAYS.map(|delay| (now + delay, LinkDeadline::Test(stream))));
        self.deadlines.insert((now + TEST_TIME, LinkDeadline::TestPassed(stream)));
        self.write_test(stream);
    }

    pub(super) fn write_test(&mut self, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else {
            return violated!("deadlines end with their link");
        };
        link.announce = match link.announce {
            Announce::WithFirstMessage | Announce::Now => Announce::Now,
            Announce::Done | Announce::Again => Announce::Again,
        };
        self.schedule_write(stream);
    }

    /// Moves the messages of a lane from a link that may lead nowhere to another one.
    pub(super) fn replace(&mut self, cx: &mut LinkContext<'_>, stream: StreamId, key: LaneKey) {
        if self.lanes.get(key).is_some_and(|lane| lane.link == Some(stream)) {
            self.lanes.restart_partial(key);
            self.detach(stream, key);
            if self.lanes.get(key).is_some_and(|lane| lane.link.is_some()) {
                self.on_replaced(cx.now, key);
            }
        }
        self.dial_if_needed(cx, key);
    }

    /// Handles the first use of a link. Its messages can overtake those that were sent on an earlier one.
    pub(super) fn on_replaced(&mut self, now: Instant, key: LaneKey) {
        let may_deliver = |link: &Link| {
            link.lane_key() == key
                && match link.phase {
                    Phase::Open => link.peer_finished && !link.is_stale,
                    Phase::Finishing | Phase::Finished => !link.is_stale,
                    Phase::Dialing
                    | Phase::Connected
                    | Phase::Requested
                    | Phase::Retired { .. }
                    | Phase::Aborted { .. } => false,
                }
                && now.since(link.used) < DELIVERED_AFTER
        };
        if self.links.values().any(may_deliver) {
            self.events.push_back(LinkEvent::MaybeLost(key.0));
        }
    }

    /// Replaces all links after other members have declared this one dead, and dropped theirs. The local system may
    /// report that minutes later, if the network was partitioned.
    pub(crate) fn replace_all(&mut self, cx: &mut LinkContext<'_>) {
        let open = self.links.iter().filter(|(_, link)| link.can_carry());
        let streams: Vec<_> = open.map(|(&stream, _)| stream).collect();
        for stream in streams {
            self.replace_stale(cx, stream);
        }
    }

    /// Sends no further message on a link that may lead nowhere, and closes it.
    pub(super) fn replace_stale(&mut self, cx: &mut LinkContext<'_>, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        link.is_stale = true;
        let key = link.lane_key();
        self.test(cx.now, stream);
        self.replace(cx, stream, key);
        // What it has sent may be lost, and the next messages overtake it.
        self.events.push_back(LinkEvent::MaybeLost(key.0));
    }

    /// Dials if messages are queued without a link or a scheduled dial.
    pub(super) fn dial_if_needed(&mut self, cx: &mut LinkContext<'_>, key: LaneKey) {
        let Some(lane) = self.lanes.get(key) else { return };
        if !lane.is_empty() && lane.link.is_none() && matches!(lane.dial, DialState::Idle) {
            self.dial(cx, key, Attempts::none(cx.now));
        }
    }

    /// Sends FIN. The peer may still send frames.
    pub(super) fn finish(&mut self, now: Instant, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream).filter(|link| link.phase == Phase::Open) else { return };
        link.phase = Phase::Finishing;
        let key = link.lane_key();
        // Without receipts, a slow link that is still sending cannot be told from a dead one.
        if link.has_receipts {
            self.deadlines.insert((now + DELIVERED_AFTER, LinkDeadline::Closed(stream)));
        }
        self.commands.push_back(Command::Finish(stream));
        self.detach(stream, key);
    }

    /// Drops a link on which nothing has arrived since its FIN. The system would keep it for a quarter of an hour.
    pub(super) fn on_close_deadline(&mut self, now: Instant, stream: StreamId) {
        let is_closing = |link: &&Link| matches!(link.phase, Phase::Finishing | Phase::Finished);
        let Some(link) = self.links.get(&stream).filter(is_closing) else { return };
        let due = link.outbound.progress() + DELIVERED_AFTER;
        if due > now {
            self.deadlines.insert((due, LinkDeadline::Closed(stream)));
            return;
        }
        if link.outbound.is_waiting() {
            self.events.push_back(LinkEvent::MaybeLost(link.wire.peer()));
        }
        self.abort(stream);
    }

    /// Lets another link of the lane carry its messages, if there is one.
    fn detach(&mut self, stream: StreamId, key: LaneKey) {
        let Some(lane) = self.lanes.get_mut(key) else { return };
        if lane.link == Some(stream) {
            let mut others = self.links.iter().filter(|(id, link)| **id != stream && link.can_carry());
            lane.link = others.find(|(_, link)| link.lane_key() == key).map(|(&other, _)| other);
        }
        match lane.link {
            Some(other) => self.schedule_write(other),
            None if lane.is_empty() && matches!(lane.dial, DialState::Idle) => drop(self.lanes.remove(key)),
            None => {}
        }
    }
}

/// Failures.
impl Links {
    /// Drops a link, with everything that is in flight.
    pub(super) fn abort(&mut self, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        if link.is_aborted() {
            return;
        }
        let was_finished = matches!(link.phase, Phase::Finished | Phase::Retired { was_finished: true });
        link.phase = Phase::Aborted { was_finished };
        let key = link.lane_key();
        let handover = link.handover.take();
        self.commands.push_back(Command::Abort(stream));
        self.detach(stream, key);
        if let Some(handover) = handover {
            self.fail_handover(key, &handover);
        }
    }

    /// Drops a link, and handles that like a failure of its stream.
    pub(super) fn break_link(&mut self, cx: &mut LinkContext<'_>, stream: StreamId) {
        let Some(link) = self.links.get(&stream) else { return violated!("a stream in use has a link") };
        let (key, phase) = (link.lane_key(), link.phase);
        self.abort(stream);
        self.on_broken(cx, key, phase);
    }

    /// Handles the failure of a link in this phase.
    pub(super) fn on_broken(&mut self, cx: &mut LinkContext<'_>, key: LaneKey, phase: Phase) {
        match phase {
            Phase::Dialing => return self.on_dial_failed(cx, key),
            Phase::Connected | Phase::Requested => return self.on_dial_rejected(cx, key),
            Phase::Retired { .. } | Phase::Aborted { .. } => return,
            Phase::Open | Phase::Finishing | Phase::Finished => {}
        }
        count(&mut cx.stats.links_broken);
        self.events.push_back(LinkEvent::Broken(key.0));
        // A request that was partly sent is reported as lost, so it must not be sent again.
        if self.lanes.drop_partial(key) {
            count(&mut cx.stats.messages_lost);
        }
        self.dial_if_needed(cx, key);
    }

    /// Removes a link whose stream has ended, or ends with the command that is executed.
    pub(super) fn remove(&mut self, stream: StreamId) -> Option<Link> {
        let link = self.links.remove(&stream)?;
        self.deadlines.retain(|(_, deadline)| deadline.stream() != Some(stream));
        self.incomplete -= link.reassembly.len();
        self.detach(stream, link.lane_key());
        if let Some(handover) = &link.handover {
            self.fail_handover(link.lane_key(), handover);
        }
        Some(link)
    }

    /// Returns the latest epoch of a member in which it has completed a handshake.
    pub(crate) fn epoch_of(&self, member: MemberId) -> Option<Epoch> {
        let open = self.links.values().filter(|link| link.wire.peer() == member && link.can_carry());
        open.map(|link| link.wire.epoch()).max()
    }

    /// Drops the links to earlier epochs of a member. Their streams may seem open long after the member has restarted.
    pub(crate) fn break_older_epochs(&mut self, cx: &mut LinkContext<'_>, member: MemberId, epoch: Epoch) {
        let is_older =
            |link: &Link| link.wire.peer() == member && link.wire.epoch() < epoch && !link.phase.is_opening();
        let older = self.links.iter().filter(|(_, link)| is_older(link));
        let streams: Vec<_> = older.map(|(&stream, _)| stream).collect();
        for stream in streams {
            self.break_link(cx, stream);
        }
    }

    /// Drops all links to a dead member, and returns its queued messages as undelivered.
    pub(crate) fn remove_member(&mut self, cx: &mut LinkContext<'_>, member: MemberId) {
        let of_member = self.links.iter().filter(|(_, link)| link.wire.peer() == member);
        let streams: Vec<_> = of_member.map(|(&stream, _)| stream).collect();
        for stream in streams {
            self.abort(stream);
        }
        for lane in Lane::ALL {
            if let Some(undelivered) = self.lanes.remove((member, lane)) {
                count(&mut cx.stats.links_broken);
                let undelivered = undelivered.into_iter();
                self.events.extend(undelivered.map(|payload| LinkEvent::Undelivered(member, payload)));
            }
        }
        self.events.push_back(LinkEvent::Broken(member));
    }
}
