//! State channels at the node: its commands and queries, and the messages about them. See `crate::channels` for the
//! protocol.

use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::{Buckets, ChannelMessage, ChannelMessages, Frame, MemberId, Message, Name, State};

use crate::channels::Standing;
use crate::gossip::Relay;
use crate::machine::Instant;
use crate::members::channels::Channel;
use crate::members::registers::RegisterError;
use crate::members::view::Member;
use crate::node::Node;
use crate::node::commands::JournalInput;
use crate::node::handoff::Receivers;
use crate::stats::DropReason;
use crate::transport::exchange::{AboutChannels, Opening, Phase, Purpose, Request, Writing};

/// # State channels
///
/// A state channel is a value that belongs to the cluster, and that any member may set.
impl Node {
    /// Sets a state channel. The value lasts until the next write, for as long as any member runs that has it.
    ///
    /// It wins over all values that were set before, also if this node has not joined yet. Of writes that could not see
    /// each other, the later one wins. Their dates are the [epochs](crate::Local::epoch) of their nodes, as milliseconds
    /// since 1970, plus the time since the start. [`leave`](Self::leave) waits until another member has the write.
    ///
    /// # Errors
    ///
    /// [`RegisterError`] names the limit that the name, the value or the number of channels would exceed.
    pub fn set_state(&mut self, now: Instant, channel: &str, value: &[u8]) -> Result<(), RegisterError> {
        self.write_channel(now, channel, Some(value))
    }

    /// Removes a state channel. That is a write like [`set_state`](Self::set_state), and counts also if this node does
    /// not know the channel yet. The value does not return, even from a member that was away for long.
    ///
    /// # Errors
    ///
    /// See [`set_state`](Self::set_state).
    pub fn remove_state(&mut self, now: Instant, channel: &str) -> Result<(), RegisterError> {
        self.write_channel(now, channel, None)
    }

    fn write_channel(
        &mut self,
        now: Instant,
        channel: &str,
        value: Option<&[u8]>,
    ) -> Result<(), RegisterError> {
        self.record(now, &JournalInput::WriteState { channel, value });
        self.advance(now);
        self.check_writable()?;
        self.channels.write(&mut self.cx, channel, value)?;
        if self.contact() == crate::Contact::Last {
            self.channels.forget_replaced(channel);
        }
        Ok(())
    }

    /// Returns the value of a state channel with the name of its writer. O(log n).
    #[must_use]
    pub fn channel(&self, name: &str) -> Option<Channel<'_>> {
        self.cx.channels.channel(name)
    }

    /// Returns the state channels whose names start with `prefix`, sorted by name.
    pub fn channels<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = Channel<'a>> {
        self.cx.channels.channels(prefix)
    }

    /// Returns the value of the state channel `slot`, and the member that wrote it. A writer that is forgotten has
    /// only its name: it counts as left, and has no registers and the address `0.0.0.0:0`.
    #[must_use]
    pub fn state(&self, slot: &str) -> Option<(Member<'_>, &[u8])> {
        let Channel { writer, value, .. } = self.channel(slot)?;
        let row = self.cx.table.find(writer.as_str()).and_then(|index| self.cx.table.get(index));
        // The table may keep a hidden row after the tombstone.
        let row = row.filter(|row| row.announced || self.cx.now.since(row.since) < self.cx.config.tombstone);
        let row = row.or_else(|| self.cx.channels.forgotten_writer(slot))?;
        Some((Member::new(row, &self.cx.registers), value))
    }

    /// Returns the time since the last write to a state channel, which may be its removal. It does not depend on the clocks of
    /// the hosts, and lacks any time in which no member ran.
    #[must_use]
    pub fn channel_age(&self, now: Instant, name: &str) -> Option<Duration> {
        Some(self.cx.channels.find(name)?.age.get(now))
    }

    /// Returns the member that has removed a state channel, for as long as that is remembered.
    #[must_use]
    pub fn channel_remover(&self, name: &str) -> Option<&Name> {
        let tombstone = self.cx.channels.find(name).filter(|record| record.value.is_none())?;
        Some(&tombstone.writer)
    }

    /// Returns a number that rises with each change of a state channel. Such changes are no events.
    #[must_use]
    pub fn channels_version(&self) -> u64 {
        self.cx.channels.version()
    }

    /// Returns the number of state channels that this node has written, and that no other member is known to have.
    #[must_use]
    pub fn unconfirmed_channels(&self) -> usize {
        self.channels.count_unconfirmed()
    }

    /// Like [`unconfirmed_channels`](Self::unconfirmed_channels), for the writes until this time. Returns 0 if this
    /// node is the first member, or all others have left.
    #[must_use]
    pub(crate) fn unconfirmed_channels_until(&self, time: Instant) -> usize {
        match self.receivers() {
            Receivers::None => 0,
            Receivers::Live | Receivers::Awaited(_) | Receivers::Unreachable => {
                self.channels.count_unconfirmed_until(time)
            }
        }
    }
}

// Received messages.
impl Node {
    /// Handles the records in a frame. Returns whether it has other messages about channels.
    #[inline]
    pub(super) fn on_channel_records(&mut self, frame: &Frame<'_>, relay: Relay) -> bool {
        let mut has_others = false;
        let mut standing = None;
        for message in ChannelMessages::new(frame.body) {
            match message {
                Ok(ChannelMessage::Record(record)) => {
                    let sender = *standing.get_or_insert_with(|| self.standing_of_sender(frame));
                    self.channels.on_record(&mut self.cx, &record, relay, sender);
                }
                Ok(_) => has_others = true,
                // If the frame itself is cut short, its other messages count that.
                Err(_) if frame.messages().any(|message| message.is_err()) => {}
                Err(_) => self.cx.stats.drop(DropReason::Malformed),
            }
        }
        has_others
    }

    /// Handles the first message of a datagram that compares channels. A correct node sends at most one.
    pub(super) fn on_channel_datagram(&mut self, frame: &Frame<'_>) {
        let standing = self.standing_of_sender(frame);
        let (cx, sender) = (&mut self.cx, frame.header.sender);
        match comparison_in(frame) {
            Some(ChannelMessage::Checksum(sum)) => {
                self.channels.on_checksum(cx, sender, standing, sum, false);
            }
            Some(ChannelMessage::Digest(digest)) => {
                self.channels.on_digest(cx, sender, &digest);
            }
            Some(ChannelMessage::More) => self.channels.on_more(cx, sender),
            _ => {}
        }
    }

    /// Returns whether a member leaves. That need not be verified: a false claim only makes a writer ask another member.
    pub(super) fn standing_of(&self, member: MemberId) -> Standing {
        let Some(index) = self.cx.table.find_id(member) else { return Standing::Stays };
        let has_left = self.cx.table.get(index).is_some_and(|row| row.state() == State::Left);
        if has_left || self.verify.unconfirmed_leave(&self.cx, index).is_some() {
            Standing::Leaves
        } else {
            Standing::Stays
        }
    }

    /// Like [`standing_of`](Self::standing_of), with the claims of a frame that are not merged yet.
    fn standing_of_sender(&self, frame: &Frame<'_>) -> Standing {
        // Nothing depends on it then, which is the usual case.
        if self.channels.count_unconfirmed() == 0 && !self.cx.is_leaving() {
            return Standing::Stays;
        }
        let sender = frame.header.sender;
        for message in frame.messages() {
            if let Ok(Message::Claim(claim)) = message
                && claim.status.state() == State::Left
                && claim.epoch == frame.header.epoch
                && Name::new(claim.name).is_ok_and(|name| name.id() == sender)
            {
                return Standing::Leaves;
            }
        }
        self.standing_of(sender)
    }

    /// Handles the message of a stream that compares channels.
    pub(super) fn on_channel_frame(&self, phase: &mut Phase, frame: &Frame<'_>) {
        match (comparison_in(frame), phase) {
            (
                Some(ChannelMessage::Digest(digest)),
                Phase::AwaitingRequest(Request::Records { channels, .. }),
            ) => {
                *channels = Some(self.cx.channels.differing(&digest));
            }
            (Some(ChannelMessage::Checksum(sum)), Phase::AwaitingResponse { checksum, .. }) => {
                *checksum = Some(sum);
            }
            _ => {}
        }
    }
}

// Streams.
impl Node {
    /// Adds what concerns channels to the request of an outbound stream.
    pub(super) fn with_channel_request(&self, purpose: &Purpose, mut writing: Writing) -> Writing {
        match purpose {
            Purpose::Channels { .. } => {
                writing.about_channels = Some(AboutChannels::Digest);
                writing.channels = self.channels.unconfirmed_records(&self.cx);
            }
            Purpose::HandOn { .. } => writing.channels = self.channels.records_in_custody(&self.cx),
            // The seed skips what a snapshot has, or an earlier attempt has received.
            Purpose::Join { .. } | Purpose::Restore if !self.cx.channels.is_empty() => {
                writing.about_channels = Some(AboutChannels::Digest);
            }
            _ => {}
        }
        writing
    }

    /// Adds what concerns channels to a response. `differing` is set if the request had a digest.
    pub(super) fn with_channel_response(
        &self,
        is_join: bool,
        differing: Option<Buckets>,
        mut writing: Writing,
    ) -> Writing {
        let is_ack = matches!(writing.opening, Opening::Ack(_));
        if differing.is_some() || is_ack && !self.cx.channels.is_empty() {
            writing.about_channels = Some(AboutChannels::Checksum);
        }
        writing.channels = match differing {
            Some(buckets) => self.cx.channels.in_buckets(buckets),
            None if is_join => self.cx.channels.in_buckets(Buckets::ALL),
            None => Vec::new(),
        };
        writing
    }
}

fn comparison_in<'a>(frame: &Frame<'a>) -> Option<ChannelMessage<'a>> {
    let mut messages = ChannelMessages::new(frame.body).map_while(Result::ok);
    messages.find(|message| !matches!(message, ChannelMessage::Record(_)))
}

pub(super) fn checksum_in(frame: &Frame<'_>) -> Option<u64> {
    if let ChannelMessage::Checksum(sum) = comparison_in(frame)? { Some(sum) } else { None }
}
