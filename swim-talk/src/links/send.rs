//! Output of links: commands for the driver, and the content of each frame.

use alloc::vec::Vec;

use bytes::Bytes;
use swim_codec::{LinkMessage, LinkOpen};
use swim_core::{Addr, MemberId, StreamId, Transmit};

use super::lanes::{Lane, LaneKey};
use super::link::{LinkState, Owed, Route, STALLED_AFTER, WriteState};
use super::packet::Packet;
use super::transport::{Listed, Transport};
use super::{Deadline, LinkContext, Links, Timer};
use crate::dest::SendError;
use crate::groups::Groups;
use crate::header::{Header, Payload};
use crate::message::Run;
use crate::stats::{TalkStats, count};
use crate::topic::TopicKey;
use crate::version::VERSION;

/// Maximum number of bytes without an ack on a direct link: more than the socket buffers of both ends hold.
const IN_FLIGHT_MAX: usize = 16 << 20;
/// The same in a tunnel, whose relay cannot stop reading.
const IN_TUNNEL_MAX: usize = 1 << 20;
/// The same for all sessions together. Beyond it, each lane has one packet at a time.
const UNACKED_MAX: usize = 128 << 20;

#[cfg_attr(test, derive(Clone, Hash))]
pub(super) enum Command {
    Connect(StreamId, Addr),
    Finish(StreamId),
    Abort(StreamId),
}

/// Returns the number of bytes after which a link confirms packets at once: early enough that their sender need not pause.
pub(super) fn ack_interval(route: Route) -> usize {
    if route == Route::Direct { IN_FLIGHT_MAX / 16 } else { IN_TUNNEL_MAX / 4 }
}

/// Queues.
impl<T: Transport> Links<T> {
    /// Queues a message, and dials the member if the lane has no link.
    pub(crate) fn push(
        &mut self,
        mut cx: LinkContext<'_, T>,
        to: MemberId,
        lane: Lane,
        payload: Payload,
    ) -> Result<(), SendError> {
        let key = (to, lane);
        let carrier = self.lanes.carrier(key);
        if carrier.is_none() && !self.may_queue(&cx, to, &payload) {
            return Err(SendError::Unreachable);
        }
        let Some(state) = self.lanes.push(cx.now, key, payload) else {
            count(&mut cx.stats.queues_full);
            return Err(SendError::Full);
        };
        count(&mut cx.stats.messages_sent);
        let wants_groups = state.queue.take_groups_request(cx.now);
        if let Some(stream) = carrier {
            self.schedule_write(stream);
        } else if state.search.is_none() {
            self.peers.activate(cx.node, to);
            self.review(&mut cx, key);
        }
        if wants_groups {
            // Without a response, the messages keep a common order, and a later one repeats the request.
            let _queued = self.push(cx, to, lane, Payload::new(Header::WantGroups, Bytes::new()));
        }
        Ok(())
    }

    /// Returns whether a lane without a link takes a message.
    fn may_queue(&self, cx: &LinkContext<'_, T>, to: MemberId, payload: &Payload) -> bool {
        match self.peers.get(to) {
            // Only what ends a call must be there if it returns. Their senders repeat or report the others.
            Some(peer) if peer.gone.is_some() => {
                matches!(payload.header, Header::Cancel { .. } | Header::GivenUp { .. })
            }
            Some(_) => true,
            None => cx.node.listed(to).is_some_and(Listed::is_live),
        }
    }

    /// Lets messages to a member overtake those to its other groups.
    pub(crate) fn on_groups(&mut self, from: MemberId, groups: Groups) {
        self.lanes.on_groups((from, Lane::Bulk), groups);
        self.schedule_lane((from, Lane::Bulk));
    }

    /// Queues encoded messages on a lane with a link and [room](super::Lanes::room_on_link) for them.
    pub(crate) fn push_run(&mut self, stats: &mut TalkStats, key: LaneKey, topic: TopicKey, run: Run) {
        stats.messages_sent = stats.messages_sent.saturating_add(run.len() as u64);
        if let Some(stream) = self.lanes.push_run(key, topic, run) {
            self.schedule_write(stream);
        }
    }

    /// Removes a request that has not left this member completely, so that it never starts. Returns whether there was one.
    pub(crate) fn withdraw_request(&mut self, to: MemberId, call: u32) -> bool {
        for lane in Lane::ALL {
            if self.lanes.remove_request((to, lane), call) {
                self.schedule_lane((to, lane));
                return true;
            }
        }
        false
    }

    /// Removes the queued replies to a call that was cancelled. Returns whether there were any.
    pub(crate) fn withdraw_replies(&mut self, to: MemberId, call: u32) -> bool {
        let mut had_any = false;
        for lane in Lane::ALL {
            if !self.lanes.take_where((to, lane), |payload| payload.reply() == Some(call)).is_empty() {
                self.schedule_lane((to, lane));
                had_any = true;
            }
        }
        had_any
    }

    /// Returns whether all messages to live members have been written. Without a link, those do not count that only
    /// concern calls which have ended.
    pub(crate) fn is_idle(&self) -> bool {
        let is_moot = |payload: &Payload| {
            matches!(payload.header, Header::Schema { .. } | Header::Cancel { .. } | Header::GivenUp { .. })
        };
        let mut lanes =
            self.lanes.iter().filter(|(key, lane)| !lane.is_empty() && !self.peers.is_gone(key.0));
        lanes.all(|(_, lane)| {
            lane.carrier.is_none() && lane.queue.messages().all(|it| it.payload().is_some_and(is_moot))
        }) && !self.links.values().any(|link| link.state.is_open() && link.write == WriteState::Writing)
    }
}

/// Frames.
impl<T: Transport> Links<T> {
    /// Lets the carrier of a lane write at the next poll.
    pub(super) fn schedule_lane(&mut self, key: LaneKey) {
        if let Some(stream) = self.lanes.carrier(key) {
            self.schedule_write(stream);
        }
    }

    /// Lets a link write at the next poll. [`write_frame`](Self::write_frame) decides whether it has anything to write.
    pub(super) fn schedule_write(&mut self, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        if link.write == WriteState::Idle && (link.state.is_open() || link.state == LinkState::Greeting) {
            link.write = WriteState::Queued;
            self.writable.push_back(stream);
        }
    }

    pub(crate) fn has_output(&self) -> bool {
        !self.commands.is_empty() || !self.writable.is_empty() || self.tunnels.has_output()
    }

    pub(crate) fn next_transmit(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        buf: &mut Vec<u8>,
    ) -> Option<Transmit> {
        while let Some(command) = self.commands.pop_front() {
            if let Some(transmit) = self.execute(command) {
                buf.clear();
                return Some(transmit);
            }
        }
        if self.tunnels.has_output()
            && let Some(transmit) = self.tunnels.next_transmit(buf)
        {
            return Some(transmit);
        }
        while let Some(stream) = self.writable.pop_front() {
            if self.write_frame(cx, stream, buf) {
                return Some(Transmit::Write { stream });
            }
        }
        None
    }

    /// Returns `None` if the link has ended in another way since the command was queued.
    fn execute(&mut self, command: Command) -> Option<Transmit> {
        match command {
            Command::Connect(stream, to) => Some(Transmit::Connect { stream, to }),
            Command::Finish(stream) => {
                let link = self.links.get_mut(&stream)?;
                let LinkState::Finishing { has_peer_finished } = link.state else { return None };
                link.state = LinkState::Finished;
                if has_peer_finished {
                    self.remove(stream);
                }
                Some(Transmit::Finish { stream })
            }
            Command::Abort(stream) if self.links.contains_key(&stream) => {
                self.remove(stream);
                Some(Transmit::Abort { stream })
            }
            Command::Abort(_) => None,
        }
    }

    /// Writes the next frame of a link. Returns `false` if there was nothing to write.
    #[inline(never)] // Most calls of `next_transmit` find nothing, and would set up this stack frame.
    fn write_frame(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId, buf: &mut Vec<u8>) -> bool {
        let Some(link) = self.links.get_mut(&stream).filter(|link| link.write == WriteState::Queued) else {
            return false;
        };
        link.write = WriteState::Idle;
        match link.state {
            LinkState::Open { has_greeted: true } => {}
            LinkState::Greeting | LinkState::Open { has_greeted: false } => {
                return self.write_opening(cx, stream, buf);
            }
            _ => return false,
        }
        let (key, now) = (link.key(), cx.now);
        let is_over_total = self.peers.unacked >= UNACKED_MAX;
        let Some(peer) = self.peers.get_mut(key.0) else { return false };
        let (outbound, inbound) = peer.session.lane(key.1);
        let lane = self.lanes.get(key).filter(|lane| lane.carrier == Some(stream));
        let max = if link.is_direct() { IN_FLIGHT_MAX } else { IN_TUNNEL_MAX };
        let has_unacked = lane.is_some() && outbound.in_flight() > 0;
        let has_packet = lane.is_some_and(|lane| {
            let has_room = outbound.in_flight() < max && !(is_over_total && has_unacked);
            has_room && (outbound.has_unwritten() || lane.queue.can_write())
        });
        // Rule "nothing at rest": no frame without a reason.
        if !has_packet && !link.acks.is_urgent() {
            return false;
        }
        buf.clear();
        let Some(mut frame) = cx.node.link_frame(&mut link.wire, buf) else {
            self.abort(cx, stream);
            return false;
        };
        let owed = link.acks.take();
        let is_probe = owed == Owed::Probe || has_packet && (self.is_flushing || is_over_total);
        let _fits = owed == Owed::Nothing || frame.push_link(LinkMessage::Ack { next: inbound.next() });
        let _fits = !is_probe || frame.push_link(LinkMessage::Probe);
        let mut added = 0;
        if has_packet {
            if !outbound.has_unwritten() {
                let mut packet = Packet::new(T::PACKET_MAX);
                self.lanes.fill(key, &mut packet);
                added = packet.len();
                outbound.push(now, packet);
            }
            if let Some((number, age, packet)) = outbound.write(now) {
                let age = u32::try_from(age.as_millis()).unwrap_or(u32::MAX);
                let _fits = frame.push_link(LinkMessage::Packet { number, age });
                packet.write(&mut frame);
            }
            link.used = now;
        }
        frame.seal();
        self.peers.unacked += added;
        link.write = WriteState::Writing;
        if has_packet || is_probe {
            link.pulse.on_write(now, has_unacked);
            if !core::mem::replace(&mut link.pulse.has_timer, true) {
                self.deadlines.insert((now + STALLED_AFTER, Deadline::Link(stream, Timer::Stalled)));
            }
        }
        true
    }

    /// Writes the first frame of an end. It has no packet, so it arrives soon also on a slow path.
    #[cold]
    fn write_opening(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId, buf: &mut Vec<u8>) -> bool {
        let Some(link) = self.links.get_mut(&stream) else { return false };
        let Some(session) = self.peers.get(link.peer).map(|peer| &peer.session) else { return false };
        // Behind the relay, the handshake starts again.
        let beyond = if let Route::ToRelay(_) = link.route { cx.node.dial_link(link.peer) } else { None };
        let is_stranded = matches!(link.route, Route::ToRelay(_)) && beyond.is_none();
        let greeting = session.greeting(!link.is_direct());
        buf.clear();
        let Some(mut frame) = cx.node.link_frame(&mut link.wire, buf).filter(|_| !is_stranded) else {
            self.abort(cx, stream);
            return false;
        };
        let _fits = frame.push_link(LinkMessage::Open(LinkOpen::new(VERSION, link.lane as u8)));
        if let (Route::ToRelay(relay), Some((wire, _))) = (link.route, beyond) {
            let _fits = frame.push_link(LinkMessage::Tunnel(link.peer));
            (link.wire, link.route, link.state) = (wire, Route::Tunnel(Some(relay)), LinkState::Connected);
        } else {
            let _fits = frame.push_link(LinkMessage::Greeting(greeting));
            let _fits = frame.push_link(LinkMessage::Ack { next: session.inbound(link.lane).next() });
            link.state = if link.state.is_open() {
                LinkState::Open { has_greeted: true }
            } else {
                LinkState::Requested
            };
        }
        frame.seal();
        link.write = WriteState::Writing;
        true
    }
}
