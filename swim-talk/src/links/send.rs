//! Output of links: commands for the driver, and the content of each frame.

use alloc::vec::Vec;

use swim_codec::{FrameWriter, Greeting, LinkMessage, LinkOpen};
use swim_core::{Addr, Instant, MemberId, StreamId, Transmit};

use super::first_flight::{Flight, QUEUED_MAX};
use super::flow::Queued;
use super::lanes::{Lane, LaneKey, Lanes};
use super::link::{LinkState, Owed, Route, STALLED_AFTER, WriteState};
use super::packet::{Packet, Record};
use super::session::Outbound;
use super::transport::{Listed, Transport, Wire as _};
use super::{LinkContext, Links, Timer};
use crate::config::TalkConfig;
use crate::dest::SendError;
use crate::header::Header;
use crate::payload::Payload;
use crate::stats::count;
use crate::subscriptions::Stream;
use crate::topic::TopicId;
use crate::version::VERSION;

/// Maximum number of bytes without an ack in a tunnel, whose relay cannot stop reading. A direct link has the window of its peer.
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
pub(super) fn ack_interval(config: &TalkConfig, route: Route) -> usize {
    if route == Route::Direct { config.backpressure_window / 8 } else { IN_TUNNEL_MAX / 8 }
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
        if !self.lanes.push(key, payload) {
            count(&mut cx.stats.queues_full);
            return Err(SendError::Full);
        }
        self.on_queued(&mut cx, key, 1);
        Ok(())
    }

    /// Queues messages without a response or their gap, for which the member has [room](Self::room).
    pub(crate) fn push_to_stream(
        &mut self,
        mut cx: LinkContext<'_, T>,
        to: MemberId,
        stream: Stream,
        payload: Payload,
    ) {
        let count = payload.count;
        self.lanes.push_to_stream(to, stream, payload);
        self.on_queued(&mut cx, (to, Lane::Bulk), count);
    }

    /// Queues the gap of messages that were sent before all queued ones.
    pub(crate) fn push_ahead(
        &mut self,
        mut cx: LinkContext<'_, T>,
        to: MemberId,
        stream: Stream,
        gap: Payload,
    ) {
        self.lanes.push_ahead(to, stream, gap);
        self.on_queued(&mut cx, (to, Lane::Bulk), 1);
    }

    /// Sorts the unsent messages by this version of a member's topics. A message to one of its streams must follow.
    pub(crate) fn sort_streams(
        &mut self,
        to: MemberId,
        version: u64,
        stream_of: impl Fn(&TopicId) -> Stream,
    ) {
        self.lanes.sort(to, version, stream_of);
    }

    fn on_queued(&mut self, cx: &mut LinkContext<'_, T>, key: LaneKey, count: usize) {
        cx.stats.messages_sent = cx.stats.messages_sent.saturating_add(count as u64);
        match self.lanes.get(key).map(|lane| (lane.carrier, lane.search.is_some())) {
            Some((Some(stream), _)) => self.schedule_write(stream),
            Some((None, false)) => {
                self.peers.activate(cx.node, key.0);
                self.review(cx, key);
            }
            _ => {}
        }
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

    /// Removes the messages without a response that match, as far as they have not left this member completely.
    pub(crate) fn withdraw_jobs(&mut self, to: MemberId, matches: impl Fn(&Payload) -> bool) -> Vec<Payload> {
        let jobs = self.lanes.take_where((to, Lane::Bulk), matches);
        self.schedule_lane((to, Lane::Bulk));
        jobs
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
    /// concern calls or flushes which have ended.
    pub(crate) fn is_idle(&self) -> bool {
        let is_moot = |payload: &Payload| {
            matches!(
                payload.header,
                Header::Cancel { .. }
                    | Header::GivenUp { .. }
                    | Header::ConfirmTopics { .. }
                    | Header::TopicsKnown { .. }
            )
        };
        let mut lanes =
            self.lanes.iter().filter(|(key, lane)| !lane.is_empty() && !self.peers.is_gone(key.0));
        lanes.all(|(_, lane)| lane.carrier.is_none() && lane.queue.messages().all(|it| is_moot(&it.payload)))
            && !self.links.values().any(|link| link.state.is_open() && link.write == WriteState::Writing)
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
        let is_over_total = self.peers.unacked >= UNACKED_MAX;
        let wants_ack = self.is_flushing || is_over_total || self.is_crowded(cx);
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
        if !link.has_current_flow {
            return self.write_flow_control(cx, stream, buf);
        }
        let Some(peer) = self.peers.get_mut(key.0) else { return false };
        let max = if link.is_direct() { peer.session.flow.window } else { IN_TUNNEL_MAX };
        let (outbound, inbound) = peer.session.lane(key.1);
        let lane = self.lanes.get(key).filter(|lane| lane.carrier == Some(stream));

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
        let is_probe = owed == Owed::Probe || has_packet && wants_ack;
        let _fits = owed == Owed::Nothing || frame.push_link(LinkMessage::Ack { next: inbound.next() });
        let _fits = !is_probe || frame.push_link(LinkMessage::Probe);
        let mut added = 0;
        if has_packet {
            if !outbound.has_unwritten() {
                added = add_packet(now, T::PACKET_MAX, &self.topics, &mut self.lanes, key, outbound);
            }
            write_packet(now, outbound, &mut frame);
            link.used = now;
        }
        frame.seal();
        self.peers.unacked += added;
        link.write = WriteState::Writing;
        if (has_packet || is_probe) && link.pulse.await_input(now, has_unacked) {
            self.set_timer(now + STALLED_AFTER, stream, Timer::Stalled);
        }
        true
    }

    /// Writes a frame without a packet, because the paused topics can take some kilobytes. It probes, so that a loss is noticed.
    #[cold]
    fn write_flow_control(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        stream: StreamId,
        buf: &mut Vec<u8>,
    ) -> bool {
        let Some(link) = self.links.get_mut(&stream) else { return false };
        let Some(session) = self.peers.get(link.peer).map(|peer| &peer.session) else { return false };
        buf.clear();
        let Some(mut frame) = cx.node.link_frame(&mut link.wire, buf) else {
            self.abort(cx, stream);
            return false;
        };
        let _fits =
            frame.push_link(LinkMessage::FlowControl(self.pauses.next(cx.config, link.peer, session)));
        let _fits = frame.push_link(LinkMessage::Ack { next: session.inbound(link.lane).next() });
        let _fits = frame.push_link(LinkMessage::Probe);
        frame.seal();
        link.acks.take();
        (link.write, link.has_current_flow) = (WriteState::Writing, true);
        let has_unacked = session.outbound(link.lane).in_flight() > 0;
        if link.pulse.await_input(cx.now, has_unacked) {
            self.set_timer(cx.now + STALLED_AFTER, stream, Timer::Stalled);
        }
        true
    }

    /// Writes the first frame of an end. It is short, so it arrives soon also on a slow path.
    #[cold]
    fn write_opening(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId, buf: &mut Vec<u8>) -> bool {
        let Some(link) = self.links.get_mut(&stream) else { return false };
        let forgotten = self.peers.forgotten.of(link.peer);
        let Some(session) = self.peers.get_mut(link.peer).map(|peer| &mut peer.session) else { return false };
        // Behind the relay, the handshake starts again.
        let beyond = if let Route::ToRelay(_) = link.route { cx.node.dial_link(link.peer) } else { None };
        let is_stranded = matches!(link.route, Route::ToRelay(_)) && beyond.is_none();
        let uptime = u32::try_from(cx.node.uptime(cx.now).as_millis()).unwrap_or(u32::MAX);
        let greeting = Greeting {
            own: session.own(),
            known: session.peer(),
            forgotten,
            uptime,
            is_tunnel: !link.is_direct(),
        };
        let (key, epoch, mut added) = (link.key(), link.wire.epoch(), 0);
        // A process that leaves, or whose epoch is not the listed one, may end before it can confirm anything.
        let may_fly = greeting.known.is_none()
            && session.flight.is_none()
            && cx.node.listed(key.0).is_some_and(|listed| listed.epoch == epoch && !listed.is_leaving)
            && self
                .lanes
                .get(key)
                .is_some_and(|lane| lane.queue.can_write() && lane.queue.usage().total() <= QUEUED_MAX);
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
            if !core::mem::replace(&mut link.has_current_flow, true) {
                let _fits = frame
                    .push_link(LinkMessage::FlowControl(self.pauses.next(cx.config, link.peer, session)));
            }
            if may_fly {
                session.flight = Some(Flight { stream, epoch, sent: cx.now });
                let outbound = session.lane(key.1).0;
                // The rest of the frame is for the paused topics.
                added = add_packet(cx.now, T::PACKET_MAX / 2, &self.topics, &mut self.lanes, key, outbound);
                write_packet(cx.now, outbound, &mut frame);
            }
            link.state = if link.state.is_open() {
                LinkState::Open { has_greeted: true }
            } else {
                LinkState::Requested
            };
        }
        frame.seal();
        self.peers.unacked += added;
        link.write = WriteState::Writing;
        true
    }
}

/// Makes a packet of at most `max` bytes from the queue of a lane, and returns its size. The registers with topics that the peer lacks
/// come first.
#[inline]
fn add_packet(
    now: Instant,
    max: usize,
    topics: &[(u64, Payload)],
    lanes: &mut Lanes,
    key: LaneKey,
    outbound: &mut Outbound,
) -> usize {
    let (mut packet, sent) = (Packet::new(max), outbound.topics);
    for (version, register) in topics.iter().filter(|(version, _)| *version > sent) {
        packet.push(Record::Whole(Queued::control(register.clone())));
        outbound.topics = outbound.topics.max(*version);
    }
    lanes.fill(key, &mut outbound.schemas, &mut packet);
    let size = packet.size();
    outbound.push(now, packet);
    size
}

/// Adds the next packet for the present link to a frame.
#[inline]
fn write_packet(now: Instant, outbound: &mut Outbound, frame: &mut FrameWriter<'_>) {
    if let Some((number, age, packet)) = outbound.write(now) {
        let age = u32::try_from(age.as_millis()).unwrap_or(u32::MAX);
        let _fits = frame.push_link(LinkMessage::Packet { number, age });
        packet.write(frame);
    }
}
