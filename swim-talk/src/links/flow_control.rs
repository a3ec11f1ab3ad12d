//! Flow control of messages without a response. A receiver tells each sender which topics to pause, and what it has dropped.
//!
//! ```text
//!  sender                                       receiver
//!  │ messages ────────────────────────────────► │ an inbox is full
//!  │ ◄─────────────────── paused: its topics    │
//!  │ the rest of its queue ───────────────────► │ the program waits, or gets `Full`
//!  │ ◄─────────────────── paused: none          │ half of the inbox is free
//! ```
//!
//! # Rules
//!
//! * **A pause stops only new messages.** What the program has handed over is sent whether or not anybody reads. So neither a flush, a
//!   leave nor another stream waits for a reader. The price is memory at the receiver: one send queue and one window for each sender.
//! * **It is state, not a packet.** Each link repeats it, and the highest number counts.
//! * **No ack hides a drop.** A change precedes the next ack of each link, so a flush learns of it.
//! * **Whoever waits, probes.** A paused sender keeps a link, and tests it. Otherwise one lost frame would block it for ever.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use swim_codec::FlowControl;
use swim_core::{Instant, MemberId};

use super::flow::Queued;
use super::in_flight::Tally;
use super::lanes::{Lane, LaneKey};
use super::session::Session;
use super::transport::Transport;
use super::{LinkEvent, Links};
use crate::config::{TalkConfig, WINDOW, WINDOW_MAX, WINDOW_MIN};
use crate::header::Header;
use crate::loss_cause::LossCause;
use crate::payload::{BROADCASTS, Cargo};
use crate::subscriptions::Stream;
use crate::topic::{TopicId, TopicKey};

/// Time without a byte from a member after which no sender waits for it.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Time without a byte after which a paused sender probes.
const PROBE_AFTER: Duration = Duration::from_secs(1);
/// Maximum number of paused topics that are read: twice as many as a member has.
const PAUSED_MAX: usize = 1_024;

/// The last [`FlowControl`] of a peer.
#[derive(Clone)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct PeerFlow {
    number: Number,
    pub(super) window: usize,
    dropped: Dropped,
    paused: Vec<TopicKey>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Number(u64);

// Each link raises it, so the model would find few equal states.
#[cfg(test)]
impl core::hash::Hash for Number {
    fn hash<H: core::hash::Hasher>(&self, _: &mut H) {}
}

/// The messages that a receiver has dropped in one session.
#[derive(Clone, Copy, Default)]
#[cfg_attr(test, derive(Hash))]
pub(super) struct Dropped {
    count: u64,
    last_cause: LossCause,
}

/// The topics that this member has paused, by sender. They also apply to its next process.
#[derive(Default)]
#[cfg_attr(test, derive(Clone))]
pub(super) struct Pauses {
    by_member: BTreeMap<MemberId, Vec<[u8; 8]>>,
    /// Of the last [`FlowControl`] that was written.
    last_number: u64,
}

budgets!(Pauses { returns: [by_member], stays: [last_number] });

/// Whether a member takes another message now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Room {
    Free,
    Paused,
    QueueFull,
    /// The queue is full, and the member has been silent for so long that no sender should wait.
    CutOff,
    /// Its session takes no messages until it returns.
    Gone,
}

impl Default for PeerFlow {
    fn default() -> Self {
        Self { number: Number::default(), window: WINDOW, dropped: Dropped::default(), paused: Vec::new() }
    }
}

impl PeerFlow {
    pub(super) fn decode(flow: FlowControl<'_>) -> Self {
        Self {
            number: Number(flow.number),
            window: (flow.window as usize).clamp(WINDOW_MIN, WINDOW_MAX),
            dropped: Dropped { count: flow.dropped, last_cause: LossCause::from_byte(flow.cause) },
            paused: flow
                .paused
                .iter()
                .take(PAUSED_MAX)
                .map(|&topic| TopicKey::from_be_bytes(topic))
                .collect(),
        }
    }

    /// Returns it without the drops, which belong to another session.
    pub(super) fn without_drops(self) -> Self {
        Self { dropped: Dropped::default(), ..self }
    }

    pub(super) fn has_pause(&self) -> bool {
        !self.paused.is_empty()
    }
}

impl Pauses {
    /// Returns what a link to this member writes next.
    pub(super) fn next(&mut self, config: &TalkConfig, to: MemberId, session: &Session) -> FlowControl<'_> {
        self.last_number += 1;
        FlowControl {
            number: self.last_number,
            window: u32::try_from(config.backpressure_window).unwrap_or(u32::MAX),
            dropped: session.dropped.count,
            cause: session.dropped.last_cause as u8,
            paused: self.by_member.get(&to).map_or(&[], Vec::as_slice),
        }
    }
}

/// The receiver's side.
impl<T: Transport> Links<T> {
    /// Sets the topics on which a member is to send no new message.
    pub(crate) fn pause(&mut self, sender: MemberId, topics: impl Iterator<Item = TopicKey>) {
        let mut topics: Vec<_> = topics.map(TopicKey::to_be_bytes).collect();
        // Any number of inboxes can have the same topic.
        topics.sort_unstable();
        topics.dedup();
        if topics.is_empty() {
            self.pauses.by_member.remove(&sender);
        } else {
            self.pauses.by_member.insert(sender, topics);
        }
        self.announce_flow(sender);
    }

    /// Tells a member that messages have arrived, and are in no inbox.
    pub(crate) fn report_dropped(&mut self, sender: MemberId, count: u64, cause: LossCause) {
        if let Some(peer) = self.peers.get_mut(sender) {
            let dropped = &mut peer.session.dropped;
            *dropped = Dropped { count: dropped.count.saturating_add(count), last_cause: cause };
            self.announce_flow(sender);
        }
    }

    fn announce_flow(&mut self, to: MemberId) {
        for stream in self.streams_of((to, Lane::Bulk), |_| true) {
            self.links.entry(stream).and_modify(|link| link.has_current_flow = false);
            self.schedule_write(stream);
        }
    }
}

/// The sender's side.
impl<T: Transport> Links<T> {
    pub(super) fn on_flow_control(&mut self, from: MemberId, flow: PeerFlow) {
        let Some(known) = self.peers.get_mut(from).map(|peer| &mut peer.session.flow) else { return };
        if flow.number <= known.number {
            return;
        }
        let Dropped { count, last_cause } = flow.dropped;
        // A peer must not be able to overflow the sums.
        let dropped = count.saturating_sub(known.dropped.count).min(u32::MAX.into());
        let resumes = known.paused.iter().any(|topic| !flow.paused.contains(topic));
        *known = PeerFlow { dropped: Dropped { count: count.max(known.dropped.count), last_cause }, ..flow };
        self.lose(from, Tally::of(Cargo::Message, dropped), last_cause);
        if resumes {
            self.events.push_back(LinkEvent::Resumed);
        }
    }

    /// Returns whether a member takes a message of this size, in bytes. `topic` is `None` if no pause applies to it.
    pub(crate) fn room(
        &mut self,
        now: Instant,
        to: MemberId,
        stream: Stream,
        topic: Option<&TopicId>,
        size: usize,
    ) -> Room {
        let (key, peer) = ((to, Lane::Bulk), self.peers.get(to));
        if peer.is_some_and(|peer| peer.gone.is_some()) {
            return Room::Gone;
        }
        let flow = peer.map(|peer| &peer.session.flow);
        let fits = self.lanes.has_room_in_stream(to, stream, size, flow.map_or(WINDOW, |flow| flow.window));
        let is_paused =
            flow.zip(topic).is_some_and(|(flow, topic)| topic.keys().any(|key| flow.paused.contains(&key)));
        if fits && !is_paused {
            return Room::Free;
        }
        let is_silent = self.is_silent(now, key);
        if let Some(stream) = self.lanes.carrier(key).filter(|_| is_paused)
            && self.links.get(&stream).is_some_and(|link| link.pulse.is_quiet(now, PROBE_AFTER))
        {
            self.probe(stream);
        }
        match is_silent {
            true if fits => Room::Free,
            true => Room::CutOff,
            false if is_paused => Room::Paused,
            false => Room::QueueFull,
        }
    }

    /// Returns the members whose queues are too full of broadcasts for another one of this size, except for silent ones.
    pub(crate) fn lacking_room_for_broadcast(&mut self, now: Instant, size: usize) -> Vec<MemberId> {
        let is_broadcast = |it: &Queued| matches!(it.payload.header, Header::Broadcast(_));
        let full = self.lanes.iter().filter(|&(key, lane)| {
            !self.lanes.has_room(key, BROADCASTS, size) && lane.queue.messages().any(is_broadcast)
        });
        let full: Vec<LaneKey> = full.map(|(key, _)| key).collect();
        full.into_iter().filter(|&key| !self.is_silent(now, key)).map(|(member, _)| member).collect()
    }

    /// Records that a sender lacks room. Returns whether no byte has come from the member for so long that none should wait.
    fn is_silent(&mut self, now: Instant, key: LaneKey) -> bool {
        let has_work = self.has_work(key);
        let Some(lane) = self.lanes.get_mut(key).filter(|_| has_work) else { return false };
        // The time in line is not the member's fault.
        lane.in_line_since.unwrap_or(now).since(*lane.silent_since.get_or_insert(now)) >= SILENCE_MAX
    }

    /// Returns the members that have paused a topic of this one.
    pub(crate) fn pausing_members(&self) -> impl Iterator<Item = MemberId> {
        self.peers
            .iter()
            .filter(|(_, peer)| peer.gone.is_none() && peer.session.flow.has_pause())
            .map(|(member, _)| member)
    }
}
