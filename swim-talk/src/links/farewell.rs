//! A member whose leave has timed out tells its receivers what they will miss. It uses datagrams, because its links are too slow.
//!
//! It cannot know which of its last packets still arrive. So each gap names the packet with its messages, and the receiver reports it
//! when the last link has ended without that packet.

use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::MemberId;

use super::Links;
use super::budget::Budget;
use super::lanes::{Lane, LaneKey};
use super::peers::Peer;
use super::session::{Arrived, Outbound};
use super::transport::Transport;
use crate::header::Header;
use crate::payload::{Payload, Received};

/// The packet of messages that were never written.
pub(crate) const UNSENT: u64 = u64::MAX;
/// Maximum number of gaps that a receiver keeps for one sender.
pub(crate) const GAPS_MAX: usize = 4_096;

/// The sender's side.
impl<T: Transport> Links<T> {
    /// Returns the members that are not gone, and have a session.
    pub(crate) fn receivers(&self) -> Vec<MemberId> {
        self.peers.iter().filter(|(_, peer)| peer.gone.is_none()).map(|(member, _)| member).collect()
    }

    /// Returns what identifies the session with a receiver: the run of the own end, and the counter of the other one, or 0.
    pub(crate) fn name_of_session(&self, to: MemberId) -> (u64, u64) {
        let Some(Peer { session, .. }) = self.peers.get(to) else { return (0, 0) };
        (session.own().run, session.peer().map_or(0, |end| end.counter))
    }

    /// Removes the messages without a response, and their gaps, that have not left this member completely.
    pub(crate) fn withdraw_messages(&mut self, to: MemberId) -> Vec<Payload> {
        self.lanes.take_where((to, Lane::Bulk), |payload| Budget::of(payload) == Budget::Streams)
    }

    /// Returns whether the receiver may have reported the packets of a lane as missed, so that they must not arrive.
    pub(super) fn is_given_up(&self, key: LaneKey) -> bool {
        self.peers.outbound(key).is_some_and(|outbound| outbound.is_given_up)
    }

    /// Returns the messages that have left, by the numbers of their packets without an ack. Only their present link may still bring them.
    pub(crate) fn unconfirmed_messages(&mut self, to: MemberId) -> Vec<(u64, Vec<Payload>)> {
        if let Some(peer) = self.peers.get_mut(to) {
            let outbound = peer.session.lane(Lane::Bulk).0;
            outbound.is_given_up = outbound.has_unacked();
        }
        let packets = self.peers.outbound((to, Lane::Bulk)).into_iter().flat_map(Outbound::packets);
        packets
            .map(|(number, packet)| {
                (
                    number,
                    packet
                        .messages()
                        .filter(|it| it.budget == Budget::Streams)
                        .map(|it| it.payload.clone())
                        .collect(),
                )
            })
            .collect()
    }
}

/// The receiver's side.
impl<T: Transport> Links<T> {
    /// Handles the body of a [`Header::Farewell`]about the [named](Self::name_of_session) session.
    pub(crate) fn on_farewell(&mut self, from: MemberId, (run, counter): (u64, u64), mut body: &[u8]) {
        // The leave may have overtaken it, and ended the session.
        let is_named = |it: &Arrived| it.run == run && (counter == 0 || it.counter == counter);
        let arrived = self.peers.arrived(from).find(is_named).map_or(0, |it| it.packets);
        while let Ok(((packet, gap), rest)) = postcard::take_from_bytes::<(u64, &[u8])>(body) {
            body = rest;
            if packet < arrived {
                continue;
            }
            if let Some(peer) = self.peers.get_mut(from) {
                let gaps = &mut peer.session.lane(Lane::Bulk).1.farewell;
                gaps.extend((gaps.len() < GAPS_MAX).then(|| (packet, Bytes::copy_from_slice(gap))));
            } else {
                self.report_gap(from, gap);
            }
        }
        if !self.is_linked(from) {
            self.report_farewell(from);
        }
    }

    /// Reports the gaps whose packets have not arrived.
    pub(super) fn report_farewell(&mut self, from: MemberId) {
        let Some((_, inbound)) = self.peers.get_mut(from).map(|peer| peer.session.lane(Lane::Bulk)) else {
            return;
        };
        let next = inbound.next();
        for (_, gap) in core::mem::take(&mut inbound.farewell).iter().filter(|&&(packet, _)| packet >= next) {
            self.report_gap(from, gap);
        }
    }

    fn report_gap(&mut self, from: MemberId, gap: &[u8]) {
        self.received
            .extend(Received::of_datagram(from, gap).filter(|it| matches!(it.header, Header::Gap { .. })));
    }
}
