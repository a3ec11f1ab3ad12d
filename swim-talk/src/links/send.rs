//! Output of links: commands for the driver, and the content of each frame.

use alloc::vec::Vec;
use core::mem;

use bytes::Bytes;
use swim_codec::LinkOpen;
use swim_core::{Addr, MemberId, StreamId, Transmit};

use super::dial::DialInput;
use super::lanes::{Lane, LaneKey, QueueError};
use super::replacement::{Resume, STALLED_AFTER};
use super::state::{Input, LinkState};
use super::transport::Transport;
use super::{LinkContext, LinkDeadline, Links};
use crate::groups::Groups;
use crate::header::{Header, Payload, VERSION};
use crate::message::Run;
use crate::stats::{TalkStats, count};
use crate::topic::TopicKey;

#[cfg_attr(test, derive(Clone, Hash))]
pub(super) enum Command {
    Connect(StreamId, Addr),
    Finish(StreamId),
    Abort(StreamId),
}

#[derive(Clone, Copy, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum WriteState {
    Idle,
    /// The link is in [`Links::writable`](Links).
    Queued,
    /// The driver has not reported the last frame as written.
    Writing,
}

/// Whether the next frame contains a [`LinkOpen`], which tells the peer that the stream is a link.
#[derive(Clone, Copy)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum Announce {
    WithFirstMessage,
    /// In a separate frame if no message is queued.
    Now {
        /// Set if this end has no other link of the lane.
        is_only: bool,
        /// Position on the link that this one continues.
        resume: Option<Resume>,
    },
    Done,
    /// A second time, to test whether the peer still has the link.
    Again,
}

impl Announce {
    pub(super) fn was_written(self) -> bool {
        matches!(self, Self::Done | Self::Again)
    }
}

/// A receipt that does not wait for a frame with messages. Each variant includes the one before it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(test, derive(Hash))]
pub(super) enum Urgent {
    Nothing,
    Receipt,
    /// A receipt that asks for one in return.
    Probe,
}

impl<T: Transport> Links<T> {
    /// Queues a message, and dials the member if the lane has no link.
    pub(crate) fn push(
        &mut self,
        mut cx: LinkContext<'_, T>,
        to: MemberId,
        lane: Lane,
        payload: Payload,
    ) -> Result<(), QueueError> {
        let key = (to, lane);
        let queued = self.lanes.push(cx.now, key, payload);
        let lane = queued.inspect_err(|error| {
            if matches!(error, QueueError::Full) {
                count(&mut cx.stats.queues_full);
            }
        })?;
        count(&mut cx.stats.messages_sent);
        let wants_groups = lane.queue.take_groups_request(cx.now);
        match lane.carrier {
            Some(stream) => self.schedule_write(stream),
            // The check avoids a search for each message.
            None if lane.dial.is_pending() && lane.epoch.is_some() => {}
            None => {
                // Rule "no earlier epoch": a reply is for the run that has a link now.
                let epoch = self.epoch_of(to).or_else(|| cx.node.epoch_of(to));
                let lane = self.lanes.get_or_insert(key);
                lane.epoch = lane.epoch.or(epoch);
                self.step_dial(&mut cx, key, DialInput::Queued);
            }
        }
        if wants_groups {
            // Without a response, the messages keep a common order, and a later one repeats the request.
            let _queued = self.push(cx, to, key.1, Payload::new(Header::WantGroups, Bytes::new()));
        }
        Ok(())
    }

    /// Lets messages to a member overtake those to its other groups.
    pub(crate) fn on_groups(&mut self, from: MemberId, groups: Groups) {
        self.lanes.on_groups((from, Lane::Bulk), groups);
        self.schedule_lane((from, Lane::Bulk));
    }

    /// Dials a member once without a message, unless the lane has a link or has been dialled just now.
    pub(crate) fn try_dial(&mut self, mut cx: LinkContext<'_, T>, to: MemberId, lane: Lane) {
        let key = (to, lane);
        if self.lanes.get(key).is_none() {
            self.lanes.get_or_insert(key).epoch = self.epoch_of(to).or_else(|| cx.node.epoch_of(to));
            self.step_dial(&mut cx, key, DialInput::Queued);
        }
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
        let before = self.lanes.queued.total();
        self.withdraw(to, |payload| payload.reply() == Some(call));
        self.lanes.queued.total() < before
    }

    /// Removes the queued messages to a member that match.
    pub(crate) fn withdraw(&mut self, to: MemberId, matches: impl Fn(&Payload) -> bool) {
        for lane in Lane::ALL {
            if !self.lanes.take_where((to, lane), &matches).is_empty() {
                self.schedule_lane((to, lane));
            }
        }
    }

    /// Continues a long message after the peer has granted it on this link.
    pub(super) fn on_grant(&mut self, stream: StreamId, id: u32) {
        if let Some(link) = self.links.get(&stream)
            && let Some(lane) = self.lanes.get_mut(link.lane_key())
            && lane.carrier == Some(stream)
        {
            lane.queue.on_grant(id);
            self.schedule_write(stream);
        }
    }

    /// Lets the carrier of a lane write, after messages that held up others were removed.
    pub(super) fn schedule_lane(&mut self, key: LaneKey) {
        if let Some(stream) = self.lanes.carrier(key) {
            self.schedule_write(stream);
        }
    }

    pub(crate) fn has_output(&self) -> bool {
        !self.commands.is_empty() || !self.writable.is_empty()
    }

    /// Returns whether all messages have been written. Schemas that wait for a link after their requests were withdrawn do not count.
    pub(crate) fn is_idle(&self) -> bool {
        let is_schema = |payload: &Payload| matches!(payload.header, Header::Schema { .. });
        let mut lanes = self.lanes.iter().map(|(_, lane)| lane).filter(|lane| !lane.is_empty());
        lanes.all(|lane| {
            lane.carrier.is_none() && lane.queue.messages().all(|it| it.payload().is_some_and(is_schema))
        }) && !self.links.values().any(|link| link.write == WriteState::Writing)
    }

    pub(crate) fn next_transmit(
        &mut self,
        cx: &mut LinkContext<'_, T>,
        buf: &mut Vec<u8>,
    ) -> Option<Transmit> {
        while let Some(command) = self.commands.pop_front() {
            if let Some(transmit) = self.execute(cx, command) {
                buf.clear();
                return Some(transmit);
            }
        }
        while let Some(stream) = self.writable.pop_front() {
            if self.write_frame(cx, stream, buf) {
                return Some(Transmit::Write { stream });
            }
        }
        None
    }

    /// Returns `None` if the link has ended in another way since the command was queued.
    fn execute(&mut self, cx: &mut LinkContext<'_, T>, command: Command) -> Option<Transmit> {
        match command {
            Command::Connect(stream, to) => Some(Transmit::Connect { stream, to }),
            Command::Finish(stream) => {
                let link = self.links.get(&stream)?;
                let LinkState::Finishing { .. } = link.state else { return None };
                self.step(cx, stream, Input::FinWritten { awaits_receipt: link.awaits_receipt() });
                Some(Transmit::Finish { stream })
            }
            Command::Abort(stream) if self.owns(stream) => {
                self.remove(cx, stream);
                Some(Transmit::Abort { stream })
            }
            Command::Abort(_) => None,
        }
    }

    /// Writes as many messages as fit into one frame. Returns `false` if there was nothing to write.
    #[inline(never)] // Most calls of `next_transmit` find nothing, and would set up this stack frame.
    fn write_frame(&mut self, cx: &mut LinkContext<'_, T>, stream: StreamId, buf: &mut Vec<u8>) -> bool {
        let Some(link) = self.links.get_mut(&stream) else { return false };
        if link.write != WriteState::Queued {
            return false;
        }
        link.write = WriteState::Idle;
        if !link.state.can_write() {
            return false;
        }
        let key = link.lane_key();
        let has_messages = match (link.announce, stream) {
            // The dialler sends no receipt before it has the whole first frame, so that stays short.
            (Announce::Now { .. }, StreamId::Accepted(_)) => false,
            // Rule "in order": only the carrier takes messages.
            _ => link.state.can_carry() && self.lanes.has_messages_for(key, stream, link.framing),
        };
        let must_announce = matches!(link.announce, Announce::Now { .. } | Announce::Again);
        let urgent = mem::replace(&mut link.urgent, Urgent::Nothing);
        // Not between the fragments of a message.
        let barrier = if self.is_flushing && link.state.can_carry() && !self.lanes.has_partial(key) {
            link.unreceipted.next_barrier(link.lane)
        } else {
            None
        };
        // Rule "nothing at rest": no frame without a reason.
        if !has_messages && !must_announce && urgent == Urgent::Nothing && barrier.is_none() {
            return false;
        }
        let is_probe = urgent == Urgent::Probe || self.is_flushing && has_messages;
        if let Some(receipts) = &mut link.receipts
            && (has_messages || is_probe)
            && receipts.outbound.await_receipt(cx.now)
        {
            self.deadlines.insert((cx.now + STALLED_AFTER, LinkDeadline::Stalled(stream)));
        }
        buf.clear();
        let Some(mut frame) = cx.node.link_frame(&mut link.wire, buf) else {
            self.step(cx, stream, Input::Break);
            return false;
        };
        match mem::replace(&mut link.announce, Announce::Done) {
            Announce::Done => {}
            Announce::WithFirstMessage | Announce::Again => {
                let _fits = frame.push_link(LinkOpen::new(VERSION, link.lane as u8));
            }
            Announce::Now { is_only, resume } => {
                let mut open = LinkOpen::new(VERSION, link.lane as u8);
                open.is_only = is_only;
                let _fits = frame.push_link(open);
                if let Some(Resume { link, received }) = resume {
                    let _fits = frame.push_resume(link, received);
                }
            }
        }
        let (received, is_owed) = match &mut link.receipts {
            Some(receipts) => receipts.inbound.take_receipt(),
            // A peer without receipts skips a probe, but its system resets a link that it no longer has.
            None => (0, false),
        };
        if is_owed || is_probe || urgent != Urgent::Nothing {
            let _fits = frame.push_receipt(received, is_probe);
        }
        link.incomplete.take_grants(|id| {
            let _fits = frame.push_grant(id);
        });
        if let Some(barrier) = barrier {
            let _fits = frame.push_payload(&barrier.encoded_parts());
        }
        if has_messages {
            self.lanes.fill(key, link.framing, &mut frame, |written| {
                // Rule "a stall loses nothing": a message is kept until a receipt covers it.
                match &mut link.receipts {
                    Some(receipts) => receipts.outbound.push(written),
                    None => link.unreceipted.add(cx.now, &written),
                }
            });
        }
        frame.seal();
        if has_messages || must_announce {
            link.times.used = cx.now;
        }
        link.write = WriteState::Writing;
        true
    }

    /// Lets a link write at the next poll. [`write_frame`](Self::write_frame) decides whether it has anything to write.
    pub(super) fn schedule_write(&mut self, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        if link.state.can_write() && link.write == WriteState::Idle {
            link.write = WriteState::Queued;
            self.writable.push_back(stream);
        }
    }
}
