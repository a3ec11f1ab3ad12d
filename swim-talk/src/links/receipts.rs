//! Receipts: each end confirms all data that arrives, and the sender keeps its messages until then.
//!
//! Any byte is progress, and even a segment of a frame gets a receipt, so a slow link does not look stalled. An idle link
//! has no timer for receipts, and sends nothing. `replacement` has the diagram.

use alloc::collections::VecDeque;
use core::mem;
use core::time::Duration;

use swim_core::{Instant, MemberId, StreamId};

use super::flow::Queued;
use super::in_flight::Tally;
use super::lanes::Lane;
use super::receive::Arrived;
use super::replacement::STALLED_AFTER;
use super::send::Urgent;
use super::transport::Transport;
use super::{Link, LinkDeadline, Links};

/// Maximum delay of a receipt. Most travel with a response, or confirm many messages.
const RECEIPT_DELAY: Duration = Duration::from_millis(250);
/// Number of bytes after which a receipt is sent at once, so that the sender can free its messages.
const RECEIPT_BYTES: usize = 1 << 20;
/// Number of bytes from which a part of a frame gets a receipt. Any path carries that in one segment, so smaller parts
/// show a busy receiver, and receipts would add to its work. Any part gets one if the link shares its path.
const PART_MIN: usize = 512;
/// Maximum time by which a stall is detected later for a member whose handshake or receipts were late.
pub(super) const GRACE_MAX: Duration = Duration::from_secs(4);
/// Time that each prompt input takes off that.
const GRACE_DECAY: Duration = Duration::from_millis(20);
/// Maximum number of bytes that a link keeps for a replacement, besides one message: more than the socket buffers of
/// both ends hold.
const UNCONFIRMED_MAX: usize = 16 << 20;

#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Receipts {
    pub(super) outbound: Outbound,
    pub(super) inbound: Inbound,
}

/// Messages that one link has sent, and the peer has not confirmed.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Outbound {
    messages: VecDeque<Queued>,
    bytes: usize,
    /// Number of messages that were written before the first of `messages`.
    first: u64,
    /// Those of them that were dropped for lack of room, and not confirmed.
    dropped: Tally,
    last_input: LastInput,
    /// Time of the last byte that arrived, or of the first write since all was confirmed.
    progress: Instant,
    timer: StallTimer,
}

/// Time of the last byte that arrived. Only a flush depends on it.
#[derive(Clone, Copy, Default)]
pub(super) struct LastInput(Instant);

/// State of [`LinkDeadline::Stalled`].
#[derive(Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
enum StallTimer {
    #[default]
    Stopped,
    /// No byte has arrived since the last write.
    AwaitingInput,
    /// A byte has arrived since the last write. Messages may still be unconfirmed.
    Running,
}

impl Outbound {
    /// Records a write that needs a receipt. Returns whether the stall timer must be started.
    pub(super) fn await_receipt(&mut self, now: Instant) -> bool {
        if !self.is_waiting() {
            self.progress = now;
        }
        mem::replace(&mut self.timer, StallTimer::AwaitingInput) == StallTimer::Stopped
    }

    pub(super) fn stop_timer(&mut self) {
        self.timer = StallTimer::Stopped;
    }

    pub(super) fn push(&mut self, queued: Queued) {
        while self.bytes > UNCONFIRMED_MAX {
            if let Some(oldest) = self.messages.front() {
                self.dropped.add(oldest);
            }
            self.pop();
        }
        self.bytes += queued.count_and_len().1;
        self.messages.push_back(queued);
    }

    fn pop(&mut self) {
        let (count, len) = self.messages.pop_front().map_or((0, self.bytes), |queued| queued.count_and_len());
        self.first += count;
        self.bytes -= len;
    }

    /// Drops the messages that the peer has received. Returns whether exactly the others are left.
    pub(super) fn confirm(&mut self, received: u64) -> bool {
        while self.first < received && !self.messages.is_empty() {
            self.pop();
        }
        if self.first <= received {
            self.dropped = Tally::default();
        }
        self.first == received
    }

    pub(super) fn dropped(&self) -> Tally {
        self.dropped
    }

    /// Counts all messages that are not confirmed.
    pub(super) fn tally(&self) -> Tally {
        let mut tally = self.dropped;
        self.messages.iter().for_each(|queued| tally.add(queued));
        tally
    }

    pub(super) fn last_input(&self) -> Instant {
        self.last_input.0
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.timer == StallTimer::AwaitingInput || !self.messages.is_empty()
    }

    pub(super) fn messages(&self) -> &VecDeque<Queued> {
        &self.messages
    }

    pub(super) fn take_messages(&mut self) -> VecDeque<Queued> {
        self.bytes = 0;
        mem::take(&mut self.messages)
    }

    pub(super) fn progress(&self) -> Instant {
        self.progress
    }
}

/// Input that one link has received, and not confirmed.
#[derive(Default)]
#[cfg_attr(test, derive(Clone, Hash))]
pub(super) struct Inbound {
    /// Number of complete messages.
    received: u64,
    /// Number of inputs, up to 255. The first one of an accepted link is its opening.
    inputs: u8,
    /// Number of bytes since the last receipt.
    bytes: usize,
    unconfirmed: Unconfirmed,
    /// Set while there is a [`LinkDeadline::Receipt`].
    has_timer: bool,
}

/// Kind of the input since the last receipt.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
#[cfg_attr(test, derive(Hash))]
enum Unconfirmed {
    /// No input, or only frames without messages.
    #[default]
    Nothing,
    /// The start of a frame, which may turn out to have no message.
    PartOfFrame,
    /// Messages or fragments.
    Data,
}

/// When input is confirmed.
enum ReceiptVerdict {
    Now,
    /// With the next frame, or after [`RECEIPT_DELAY`].
    StartTimer,
    /// No receipt is owed, or its timer runs.
    Wait,
}

impl Inbound {
    /// Records an input of this length, in bytes. `shares_path` is set if it may have waited for another link.
    fn record(&mut self, len: usize, arrived: &Arrived, shares_path: bool) -> ReceiptVerdict {
        self.inputs = self.inputs.saturating_add(1);
        self.received += arrived.messages;
        self.bytes = self.bytes.saturating_add(len);
        self.unconfirmed = if self.unconfirmed == Unconfirmed::Data || arrived.has_data() {
            Unconfirmed::Data
        } else if arrived.frames == 0 && (self.bytes >= PART_MIN || shares_path) {
            // Rule "replaced only by a working link": on a slow path, one frame takes longer than a stall.
            Unconfirmed::PartOfFrame
        } else {
            // Rule "nothing at rest": a receipt needs none itself.
            Unconfirmed::Nothing
        };
        match self.unconfirmed {
            _ if arrived.is_probe => ReceiptVerdict::Now,
            Unconfirmed::Data if self.bytes >= RECEIPT_BYTES => ReceiptVerdict::Now,
            Unconfirmed::Data | Unconfirmed::PartOfFrame if !self.has_timer => {
                self.has_timer = true;
                ReceiptVerdict::StartTimer
            }
            _ => ReceiptVerdict::Wait,
        }
    }

    /// Returns the count for a frame that is written now, and whether the peer waits for it.
    pub(super) fn take_receipt(&mut self) -> (u64, bool) {
        self.bytes = 0;
        (self.received, mem::take(&mut self.unconfirmed) != Unconfirmed::Nothing)
    }

    pub(super) fn received(&self) -> u64 {
        self.received
    }

    /// Returns whether anything has arrived after the first input.
    pub(super) fn has_second_input(&self) -> bool {
        self.inputs >= 2
    }
}

impl<T: Transport> Links<T> {
    /// Handles an input of this length, in bytes, on a link with receipts.
    pub(super) fn record_input(&mut self, now: Instant, stream: StreamId, len: usize, arrived: &Arrived) {
        let shares_path = arrived.frames == 0 && len < PART_MIN && self.is_other_lane_busy(now, stream);
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        let Some(Receipts { outbound, inbound }) = &mut link.receipts else {
            return violated!("a link keeps its receipts");
        };
        // Late receipts show a lossy path, on which a new link would do no better.
        let grace = &mut link.times.grace;
        let waited = if outbound.is_waiting() { now.since(outbound.progress) } else { Duration::ZERO };
        if waited > 2 * RECEIPT_DELAY {
            *grace = (2 * waited).clamp(*grace, GRACE_MAX);
        } else if !grace.is_zero() {
            *grace = grace.saturating_sub(GRACE_DECAY);
        }
        if outbound.timer == StallTimer::AwaitingInput {
            outbound.timer = StallTimer::Running;
        }
        outbound.progress = now;
        outbound.last_input = LastInput(now);
        if let Some(received) = arrived.receipt {
            outbound.confirm(received);
        }
        match inbound.record(len, arrived, shares_path) {
            ReceiptVerdict::Now => {
                link.urgent = link.urgent.max(Urgent::Receipt);
                self.schedule_write(stream);
            }
            ReceiptVerdict::StartTimer => {
                self.deadlines.insert((now + RECEIPT_DELAY, LinkDeadline::Receipt(stream)));
            }
            ReceiptVerdict::Wait => {}
        }
    }

    /// Returns whether the other link to the same member has just made progress.
    fn is_other_lane_busy(&self, now: Instant, stream: StreamId) -> bool {
        let Some((member, own)) = self.links.get(&stream).map(Link::lane_key) else { return false };
        let others = Lane::ALL.into_iter().filter(|&lane| lane != own);
        others
            .filter_map(|lane| self.links.get(&self.lanes.carrier((member, lane))?)?.receipts.as_ref())
            .any(|receipts| now.since(receipts.outbound.progress) < STALLED_AFTER)
    }

    pub(super) fn on_receipt_deadline(&mut self, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else {
            return violated!("deadlines end with their link");
        };
        let Some(Receipts { inbound, .. }) = &mut link.receipts else {
            return violated!("only a link with receipts has this timer");
        };
        inbound.has_timer = false;
        // Otherwise a frame with messages has carried the receipt.
        if inbound.unconfirmed != Unconfirmed::Nothing {
            link.urgent = link.urgent.max(Urgent::Receipt);
            self.schedule_write(stream);
        }
    }

    /// Writes a receipt on each link to a member that matches, unless it was used within `silence`. That needs no reply.
    pub(crate) fn keep_alive(&mut self, now: Instant, silence: Duration, matches: impl Fn(MemberId) -> bool) {
        let is_silent = |link: &Link<T::Wire>| link.state.can_carry() && link.unused(now) >= silence;
        for stream in self.streams_where(|link| is_silent(link) && matches(link.lane_key().0)) {
            if let Some(link) = self.links.get_mut(&stream) {
                link.urgent = link.urgent.max(Urgent::Receipt);
            }
            self.schedule_write(stream);
        }
    }

    /// Asks the peer for a receipt. A dead link is then reset or replaced before the next message needs it.
    pub(super) fn probe(&mut self, stream: StreamId) {
        let Some(link) = self.links.get_mut(&stream) else { return violated!("a stream in use has a link") };
        link.urgent = Urgent::Probe;
        self.schedule_write(stream);
    }
}
