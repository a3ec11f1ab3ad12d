//! Received frames, and the messages in them.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use core::time::Duration;

use bytes::{Bytes, BytesMut};
use swim_codec::{LinkMessage, LinkMessages};
use swim_core::{Epoch, Instant, MemberId, StreamId};

use super::flow_control::PeerFlow;
use super::link::{ACK_DELAY, Arrived, LinkState, PART_MIN, STALLED_AFTER};
use super::reassembly::{Incomplete, Reassembled};
use super::schemas::SharedTexts;
use super::send::ack_interval;
use super::session::{Inbound, OutOfOrder, Outbound};
use super::transport::{Transport, Wire};
use super::{LinkContext, Links, Timer};
use crate::config::TalkConfig;
use crate::header::Header;
use crate::payload::Received;
use crate::stats::{TalkStats, count};

/// Length of the buffers that short messages share, in bytes. A program that keeps one of them keeps the whole buffer.
const SHARED_LEN: usize = 1024;

/// Memory that all links reuse.
#[derive(Default)]
pub(super) struct Buffers {
    /// For the next short messages; see [`SHARED_LEN`].
    shared: BytesMut,
    schemas: SharedTexts,
}

impl Buffers {
    fn copy(&mut self, bytes: &[u8]) -> Bytes {
        if bytes.len() > SHARED_LEN / 4 {
            return Bytes::copy_from_slice(bytes);
        }
        if self.shared.capacity() < bytes.len() {
            self.shared = BytesMut::with_capacity(SHARED_LEN);
        }
        self.shared.extend_from_slice(bytes);
        self.shared.split().freeze()
    }
}

/// Why the input of a link is not read to its end.
pub(super) enum Fault {
    /// A frame is not authentic, or not the next one. The network may have damaged it, so only the link ends.
    Link,
    /// The peer has broken the protocol. It would repeat the packet on the next link, so the session ends.
    Session,
}

impl From<OutOfOrder> for Fault {
    fn from(_: OutOfOrder) -> Self {
        Self::Session
    }
}

impl<T: Transport> Links<T> {
    /// Reads the input of a link.
    pub(super) fn read(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId, mut bytes: &mut [u8]) {
        loop {
            match self.links.get(&stream).map(|link| link.state) {
                Some(LinkState::Open { .. }) if !bytes.is_empty() => {
                    return self.read_packets(cx, stream, None, bytes);
                }
                Some(state) if state.is_opening() && self.read_opening(cx, stream, &mut bytes) => {}
                _ => return,
            }
        }
    }

    /// Reads the rest of an open link's first frame, and then the frames in `bytes`.
    pub(super) fn read_packets(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        stream: StreamId,
        first: Option<LinkMessages<'_>>,
        mut bytes: &mut [u8],
    ) {
        let Self { links, lanes, peers, received, buffers, .. } = self;
        let Some(link) = links.get_mut(&stream) else { return };
        let (key, len, now) = (link.key(), bytes.len(), cx.now);
        let Some(peer) = peers.get_mut(key.0) else { return violated!("a lane has a peer") };
        let (outbound, inbound) = peer.session.lane(key.1);
        let carrier = lanes.carrier(key);
        link.pulse.on_input(now, carrier == Some(stream) && outbound.in_flight() > 0);
        let mut reader = FrameReader {
            from: key.0,
            epoch: link.wire.epoch(),
            is_proven: link.wire.is_proven(),
            now,
            age: Duration::ZERO,
            outbound,
            inbound,
            buffers,
            received,
            config: cx.config,
            stats: cx.stats,
            effects: Effects::default(),
        };
        let mut result = first.map_or(Ok(()), |messages| reader.read(messages));
        while result.is_ok() {
            result = match cx.node.read_link(&mut link.wire, &mut bytes) {
                Ok(Some(messages)) => reader.read(messages),
                Ok(None) => break,
                Err(_) => Err(Fault::Link),
            };
        }
        let Effects { arrived, freed, grants, changes_grants, flow } = reader.effects;
        peers.unacked -= freed;
        // Rule "nothing at rest": acks alone do not keep a link open.
        if arrived.has_packet || arrived.frames == 0 {
            link.used = now;
        }
        link.has_carried |= arrived.has_packet || freed > 0;
        if let Some(lane) = lanes.get_mut(key) {
            lane.silent_since = None;
            grants.iter().for_each(|&id| lane.queue.on_grant(id));
        }
        if let Some(flow) = flow {
            self.on_flow_control(key.0, flow);
        }
        if let Some(carrier) = carrier.filter(|_| freed > 0 || !grants.is_empty()) {
            self.schedule_write(carrier);
        }
        match result {
            Ok(()) => self.owe_ack(cx, stream, len, arrived),
            Err(fault) => {
                count(&mut cx.stats.links_malformed);
                if let Fault::Link = fault { self.abort(cx, stream) } else { self.renew(cx, key.0) }
            }
        }
        if changes_grants {
            self.grant_waiting(cx);
        }
    }

    /// Schedules the ack for an input of this length, in bytes.
    fn owe_ack(&mut self, cx: &LinkContext<'_, T>, stream: StreamId, len: usize, arrived: Arrived) {
        let (now, is_crowded) = (cx.now, self.is_crowded(cx));
        let shares_path = arrived.frames == 0 && len < PART_MIN && self.is_other_lane_busy(now, stream);
        let Some(link) = self.links.get_mut(&stream) else { return };
        let interval = if is_crowded { 0 } else { ack_interval(cx.config, link.route) };
        if link.acks.on_input(len, interval, arrived, shares_path) {
            self.set_timer(now + ACK_DELAY, stream, Timer::Ack);
        } else if link.acks.is_urgent() {
            self.schedule_write(stream);
        }
    }

    /// Returns whether the other link to the same member has just made progress.
    fn is_other_lane_busy(&self, now: Instant, stream: StreamId) -> bool {
        let Some(link) = self.links.get(&stream) else { return false };
        let mut others = self.carriers(link.peer).filter(|other| other.lane != link.lane);
        others.any(|other| now.since(other.pulse.progress()) < STALLED_AFTER)
    }
}

/// Reads the frames of one link.
pub(super) struct FrameReader<'a> {
    pub(super) from: MemberId,
    pub(super) epoch: Epoch,
    /// Whether the frames are sealed for this pair of members.
    pub(super) is_proven: bool,
    pub(super) now: Instant,
    /// Of the packet that is being read.
    pub(super) age: Duration,
    pub(super) outbound: &'a mut Outbound,
    pub(super) inbound: &'a mut Inbound,
    pub(super) buffers: &'a mut Buffers,
    pub(super) received: &'a mut VecDeque<Received>,
    pub(super) config: &'a TalkConfig,
    pub(super) stats: &'a mut TalkStats,
    pub(super) effects: Effects,
}

/// What the frames in one input of a link cause, besides their messages.
#[derive(Default)]
pub(super) struct Effects {
    arrived: Arrived,
    /// Number of bytes that their acks have confirmed.
    freed: usize,
    /// Ids of the messages whose rest may be sent.
    grants: Vec<u32>,
    /// Set if a message that needs a grant has begun or ended.
    changes_grants: bool,
    /// The last one.
    flow: Option<PeerFlow>,
}

impl FrameReader<'_> {
    pub(super) fn read(&mut self, mut messages: LinkMessages<'_>) -> Result<(), Fault> {
        self.effects.arrived.frames += 1;
        while let Some(message) = messages.next() {
            match message.map_err(|_| Fault::Session)? {
                LinkMessage::Ack { next } => self.effects.freed += self.outbound.on_ack(next)?,
                LinkMessage::Probe => self.effects.arrived.has_probe = true,
                LinkMessage::FlowControl(flow) => self.effects.flow = Some(PeerFlow::decode(flow)),
                LinkMessage::Packet { number, age } => {
                    // A duplicate gets an ack, too.
                    self.effects.arrived.has_packet = true;
                    self.age = Duration::from_millis(age.into());
                    return if self.inbound.accept(number)? { self.read_records(messages) } else { Ok(()) };
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn read_records(&mut self, records: LinkMessages<'_>) -> Result<(), Fault> {
        for record in records {
            match record.map_err(|_| Fault::Session)? {
                LinkMessage::Payload(bytes) => {
                    let text_of = |hash| self.inbound.schemas.get(hash);
                    let received =
                        Received::decode(self.from, bytes, text_of, |body| self.buffers.copy(body));
                    self.push(received);
                }
                LinkMessage::Chunk { id, left, bytes } => {
                    let (config, now) = (self.config, self.now);
                    let added = self.update(|it| it.add_chunk(config, now, id, bytes, left));
                    self.on_chunk(added, bytes)?;
                }
                LinkMessage::Abandon { id } => self.update(|it| it.abandon(id)),
                LinkMessage::Grant { id } => self.effects.grants.push(id),
                _ => {}
            }
        }
        Ok(())
    }

    /// Changes the incomplete messages of the lane, and notes whether that concerns grants.
    fn update<T>(&mut self, change: impl FnOnce(&mut Incomplete) -> T) -> T {
        let long = self.inbound.incomplete.count_long();
        let result = change(&mut self.inbound.incomplete);
        self.effects.changes_grants |= self.inbound.incomplete.count_long() != long;
        result
    }

    fn on_chunk(&mut self, added: Reassembled, bytes: &[u8]) -> Result<(), Fault> {
        match added {
            Reassembled::Incomplete => {}
            Reassembled::Complete(message) => {
                let text_of = |hash| self.inbound.schemas.get(hash);
                self.push(Received::decode(self.from, &message, text_of, |body| message.slice_ref(body)));
            }
            Reassembled::TooLong => {
                count(&mut self.stats.messages_too_long);
                // The first part contains the header, which is enough to report the loss in its place.
                let start = Received::decode(self.from, bytes, |_| None, |_| Bytes::new());
                let epoch = Some(self.epoch);
                self.received.extend(start.map(|start| Received { is_too_long: true, epoch, ..start }));
            }
            Reassembled::Invalid => return Err(Fault::Session),
        }
        Ok(())
    }

    #[inline]
    fn push(&mut self, received: Option<Received>) {
        let Some(mut received) = received else { return count(&mut self.stats.headers_unknown) };
        if let Header::Schema { schema } = received.header {
            return self.inbound.schemas.on_received(&mut self.buffers.schemas, schema, &received.body);
        }
        let count =
            if let Header::Topics { .. } = received.header { 0 } else { 1 + received.run.len() as u64 };
        self.stats.messages_received = self.stats.messages_received.saturating_add(count);
        (received.is_proven, received.age, received.epoch) = (self.is_proven, self.age, Some(self.epoch));
        self.received.push_back(received);
    }
}
