//! Received frames, and the messages in them.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::iter::Peekable;
use core::time::Duration;

use bytes::{Bytes, BytesMut};
use swim_codec::{LinkMessage, LinkMessages};
use swim_core::{Epoch, Instant, MemberId, StreamId};

use super::link::{ACK_DELAY, Arrived, LinkState, PART_MIN, STALLED_AFTER};
use super::reassembly::{Incomplete, Reassembled};
use super::send::ack_interval;
use super::session::{Inbound, OutOfOrder, Outbound};
use super::transport::{Transport, Wire};
use super::{LinkContext, Links, Timer};
use crate::config::TalkConfig;
use crate::header::{Prefix, Received};
use crate::message::RunBuilder;
use crate::stats::{TalkStats, count};

/// Length of the buffers that short messages share, in bytes. A program that keeps one of them keeps the whole buffer.
const SHARED_LEN: usize = 1024;
/// Maximum length of the messages of a run together, in bytes. They share one buffer, too.
const RUN_BYTES_MAX: usize = 4 * SHARED_LEN;
/// Maximum number of messages in a run: less than a program takes from its inbox at once.
const RUN_MAX: usize = 31;

/// Memory that all links reuse.
#[derive(Default)]
pub(super) struct Buffers {
    /// For the next short messages; see [`SHARED_LEN`].
    shared: BytesMut,
    prefix: Prefix,
    run: RunBuilder,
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
                    return self.read_packets(cx, stream, bytes);
                }
                Some(state) if state.is_opening() && self.read_opening(cx, stream, &mut bytes) => {}
                _ => return,
            }
        }
    }

    fn read_packets(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId, mut bytes: &mut [u8]) {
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
        let result = loop {
            match cx.node.read_link(&mut link.wire, &mut bytes) {
                Ok(Some(messages)) => match reader.read(messages) {
                    Ok(()) => {}
                    fault => break fault,
                },
                Ok(None) => break Ok(()),
                Err(_) => break Err(Fault::Link),
            }
        };
        let Effects { arrived, freed, grants, changes_grants } = reader.effects;
        peers.unacked -= freed;
        // Rule "nothing at rest": acks alone do not keep a link open.
        if arrived.has_packet || arrived.frames == 0 {
            (link.used, link.received) = (now, Some(now));
        }
        if let Some(lane) = lanes.get_mut(key).filter(|_| !grants.is_empty()) {
            grants.iter().for_each(|&id| lane.queue.on_grant(id));
        }
        if let Some(carrier) = carrier.filter(|_| freed > 0 || !grants.is_empty()) {
            self.schedule_write(carrier);
        }
        match result {
            Ok(()) => self.owe_ack(now, stream, len, arrived),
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
    fn owe_ack(&mut self, now: Instant, stream: StreamId, len: usize, arrived: Arrived) {
        let shares_path = arrived.frames == 0 && len < PART_MIN && self.is_other_lane_busy(now, stream);
        let Some(link) = self.links.get_mut(&stream) else { return };
        if link.acks.on_input(len, ack_interval(link.route), arrived, shares_path) {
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
}

impl FrameReader<'_> {
    pub(super) fn read(&mut self, mut messages: LinkMessages<'_>) -> Result<(), Fault> {
        self.effects.arrived.frames += 1;
        while let Some(message) = messages.next() {
            match message.map_err(|_| Fault::Session)? {
                LinkMessage::Ack { next } => self.effects.freed += self.outbound.on_ack(next)?,
                LinkMessage::Probe => self.effects.arrived.has_probe = true,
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
        let mut records = records.peekable();
        while let Some(record) = records.next() {
            match record.map_err(|_| Fault::Session)? {
                LinkMessage::Payload(bytes) => {
                    let mut received =
                        Received::decode(self.from, bytes, |from, to| self.buffers.copy(&bytes[from..to]));
                    if let Some(first) = &mut received {
                        self.read_run(first, bytes, &mut records);
                    }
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
                self.push(Received::decode(self.from, &message, |from, to| message.slice(from..to)));
            }
            Reassembled::TooLong => {
                count(&mut self.stats.messages_too_long);
                // The first part contains the header, which is enough to report the loss in its place.
                let start =
                    Received::decode(self.from, bytes, |from, to| Bytes::copy_from_slice(&bytes[from..to]));
                let epoch = Some(self.epoch);
                self.received.extend(start.map(|start| Received { is_too_long: true, epoch, ..start }));
            }
            Reassembled::Invalid => return Err(Fault::Session),
        }
        Ok(())
    }

    /// Adds the messages that directly follow a published one to its run. `encoded` is that message.
    fn read_run(&mut self, first: &mut Received, encoded: &[u8], messages: &mut Peekable<LinkMessages<'_>>) {
        let Buffers { prefix, run, .. } = self.buffers;
        prefix.reset(&first.header, &[&encoded[..encoded.len() - first.body.len()]]);
        let mut room = RUN_BYTES_MAX;
        while run.len() < RUN_MAX
            && let Some(prefix) = prefix.advance()
            && let Some(Ok(LinkMessage::Payload(next))) = messages.peek()
            && let Some(body) = next.strip_prefix(prefix).filter(|body| body.len() <= room)
        {
            room -= body.len();
            run.push(&[], body);
            messages.next();
            count(&mut self.stats.messages_received);
        }
        if run.len() > 0 {
            first.run = run.finish();
        }
    }

    fn push(&mut self, received: Option<Received>) {
        count(&mut self.stats.messages_received);
        match received {
            Some(received) => {
                let Self { is_proven, age, epoch, .. } = *self;
                self.received.push_back(Received { is_proven, age, epoch: Some(epoch), ..received });
            }
            None => count(&mut self.stats.headers_unknown),
        }
    }
}
