//! Messages without a response: to the subscribers of a topic, or to some members.
//!
//! ```text
//!  publisher                               subscriber
//!  │ Tell 1 ─────────────────────────────► │ delivers 1
//!  │ Tell 2 ──╳  the session ends          │
//!  │ Tell 3 ─────────────────────────────► │ reports 1 missed, delivers 3
//!  │ Tell 4 ──╳                            │
//!  │ FirstSeqNo 1, LastSeqNo 4 ──────────► │ reports 1 missed
//!  │ ◄─────────────────────────── Read 4   │ only with backpressure; see `windows`
//! ```
//!
//! Each message has the next sequence number of its series, so that readers detect lost ones, and drop those that were
//! overtaken. Two cases need more:
//!
//! * The first messages are lost. Where that is possible, a message says how many there were before it.
//! * The last messages are lost, with a session, in a full queue, or by a member that should have forwarded them.
//!   Readers that may be affected receive the last sequence numbers a few times, each time over another route.
//!   So that those do not overtake the messages, the publisher first waits until the forwarders have them, and the reader
//!   until its links are silent.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Epoch, Instant, MemberId};

use crate::context::{Context, Ready};
use crate::dest::SendError;
use crate::header::ids::TOLD;
use crate::header::names;
use crate::header::{Cargo, HEADER_MAX, Header, Intent, Payload, Prefix, SeqNo};
use crate::links::{Lane, Ticket};
use crate::message::RunBuilder;
use crate::publish::burst::Burst;
use crate::publish::unconfirmed::{REPEAT_DELAY, Readers, Unconfirmed};
use crate::publish::windows::{Opened, Windows};
use crate::subscriptions::{Receiver, Receivers};
use crate::topic::{TopicId, TopicKey};

mod burst;
#[cfg(test)]
mod model;
mod unconfirmed;
mod windows;

/// Maximum number of series.
const SERIES_MAX: usize = 65_536;
/// Delay before a message that did not fit a queue is tried again.
const RETRY: Duration = Duration::from_millis(100);
/// Maximum time for which long messages on a topic wait for room: as long as for a subscriber that does not read.
const LONG_WAIT: Duration = Duration::from_secs(10);
/// Maximum number of members that get their messages directly because they may have missed some.
const RETURNING_MAX: usize = 64;
/// Upper bound of the number of bytes that a message needs in a queue besides its body.
const OVERHEAD: usize = 4 * HEADER_MAX;

#[derive(Default)]
pub(crate) struct Publisher {
    series: BTreeMap<SeriesKey, SentSeries>,
    /// Number at which new series start. Larger than 0 after old series were evicted: readers ignore numbers that they
    /// have received before.
    first: u64,
    windows: Windows,
    /// Readers that may have missed the last messages.
    unconfirmed: BTreeMap<Readers, Unconfirmed>,
    /// Topics and numbers for `poll_ready`, of programs that wait for room.
    waiting: Vec<(TopicKey, u64)>,
    retry: Option<Instant>,
    /// Time since which the long messages of a topic do not fit all queues.
    long_waits: BTreeMap<TopicKey, Instant>,
    burst: Burst,
    /// Prefix of the last message of the burst, and the encoded messages. Their memory is reused.
    prefix: Prefix,
    run: RunBuilder,
}

// `series` is a bounded history, and `unconfirmed` lists the departed members that may return.
budgets!(Publisher {
    returns: [windows, waiting, retry, long_waits],
    stays: [series, first, unconfirmed, burst, prefix, run]
});

/// Identifies the messages on a topic to all subscribers, or to one member.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SeriesKey {
    topic: TopicKey,
    to: Option<MemberId>,
}

#[derive(Default)]
struct SentSeries {
    /// [`Publisher::first`] when the series started.
    base: u64,
    /// Sequence number of the last message.
    last: u64,
    last_sent: Instant,
    /// Encoded parent topics of the last message.
    parents: Bytes,
    /// Receivers of the last message; `None` for a series to one member.
    receivers: Option<Arc<Receivers>>,
    /// Ticket of the last message that was queued for a forwarder.
    forwarded: Ticket,
    /// First message of each reader.
    firsts: BTreeMap<MemberId, FirstMessage>,
    /// [`Node::version`](swim_core::Node::version) for which `firsts` is complete.
    version: Option<u64>,
}

#[derive(Clone, Copy)]
struct FirstMessage {
    /// Epoch of the reader.
    epoch: Epoch,
    number: u64,
}

/// Sending.
impl Publisher {
    /// Sends a message to one member.
    pub(crate) fn send_to(
        &mut self,
        cx: &mut Context,
        member: MemberId,
        topic: &TopicId,
        name: &str,
        body: Bytes,
    ) -> Result<(), SendError> {
        let series = SeriesKey { topic: topic.raw(), to: Some(member) };
        let (number, payload) = self.next_to(cx, member, topic, name, body);
        let parents = payload.ids.clone();
        cx.send(member, Lane::Bulk, self.with_start_seq_if_needed(cx, member, payload))?;
        self.record_sent(cx, series, number, parents, None);
        Ok(())
    }

    /// Returns the next message of the series to one member, and its number.
    fn next_to(
        &mut self,
        cx: &Context,
        member: MemberId,
        topic: &TopicId,
        name: &str,
        body: Bytes,
    ) -> (u64, Payload) {
        let (base, number) = self.next_seq_no(SeriesKey { topic: topic.raw(), to: Some(member) });
        let seq_no = SeqNo::new(cx.node.local().epoch(), number);
        (number, Payload::to_member(topic, name, seq_no, body).with_base(base))
    }

    /// Sends a message to some members. Returns the number of those that it may reach.
    pub(crate) fn send_to_many(
        &mut self,
        cx: &mut Context,
        receivers: Vec<MemberId>,
        topic: &TopicId,
        name: &str,
        body: &Bytes,
    ) -> usize {
        cx.reserve_copies(receivers.len(), body.len() + OVERHEAD + name.len());
        let reached = self.send_copies(cx, receivers, topic, name, body);
        cx.reserve_copies(0, 0);
        reached
    }

    fn send_copies(
        &mut self,
        cx: &mut Context,
        receivers: Vec<MemberId>,
        topic: &TopicId,
        name: &str,
        body: &Bytes,
    ) -> usize {
        if receivers.len() <= cx.config.max_direct {
            let mut reached = 0;
            for member in receivers {
                match self.send_to(cx, member, topic, name, body.clone()) {
                    Ok(()) => reached += 1,
                    Err(_) => {
                        // The program gets no error, so the number is used up, and the member detects the gap.
                        let series = SeriesKey { topic: topic.raw(), to: Some(member) };
                        let (number, payload) = self.next_to(cx, member, topic, name, Bytes::new());
                        self.record_sent(cx, series, number, payload.ids.clone(), None);
                        self.discard(cx, member, payload.cargo);
                    }
                }
            }
            return reached;
        }
        // Forwarders send the same message to all, so it cannot have the next number of each member.
        let ids: Vec<TopicKey> = names::with_parents(topic, name).collect();
        let payload = Payload::to_subscribers(topic.raw(), &ids, SeqNo::default(), body.clone());
        let count = receivers.len();
        let unsent = cx.fan_out((cx.id, 0), 0, receivers, &payload);
        for &member in &unsent {
            self.discard(cx, member, payload.cargo);
        }
        count - unsent.len()
    }

    /// Sends a message to all subscribers, and returns their number and the message. Returns [`SendError::Full`], and
    /// sends nothing, while one of them applies backpressure.
    pub(crate) fn publish(
        &mut self,
        cx: &mut Context,
        topic: &TopicId,
        name: &str,
        intent: Intent,
        body: Bytes,
    ) -> Result<(usize, Payload), SendError> {
        let receivers = Arc::clone(cx.subscriptions.receivers(&cx.node, cx.now, topic));
        let series = SeriesKey { topic: topic.raw(), to: None };
        let (base, number) = self.next_seq_no(series);
        let name = if receivers.parents.is_empty() { "" } else { name };
        let size = body.len() + OVERHEAD + name.len();
        let has_room = |member| cx.has_room(member, Lane::Bulk, topic.raw(), size);
        let is_long = cx.links.lanes.is_long(size);
        // A program produces long messages faster than any network carries them, however fast its subscribers read.
        if is_long {
            if receivers.members.iter().all(|receiver| has_room(receiver.id)) {
                self.long_waits.remove(&topic.raw());
            } else {
                let waits_since = *self.long_waits.entry(topic.raw()).or_insert(cx.now);
                // After that time, subscribers without room miss the message.
                if cx.now.since(waits_since) < LONG_WAIT {
                    return Err(SendError::Full);
                }
            }
        }
        let skipped = self.windows.admit(cx, topic.raw(), number, body.len(), &receivers.members, has_room);
        let skipped = skipped.ok_or(SendError::Full)?;

        let mut parents: Vec<TopicKey> =
            receivers.parents.iter().chain(topic.schema_ids()).copied().collect();
        parents.extend(names::ids(topic.raw(), name));
        // Only a server makes a difference between the two.
        if intent == Intent::Tell && receivers.members.iter().any(|receiver| receiver.serves) {
            parents.push(TOLD);
        }
        let epoch = cx.node.local().epoch();
        let payload =
            Payload::to_subscribers(topic.raw(), &parents, SeqNo::new(epoch, number), body).with_base(base);
        self.record_sent(cx, series, number, payload.ids.clone(), Some(&receivers));

        // A forwarder may not accept a long message.
        let is_direct = receivers.members.len() <= cx.config.max_direct || is_long;
        let (mut unsent, mut forwarded) = (Vec::new(), Vec::new());
        cx.reserve_copies(receivers.members.len(), size);
        for &Receiver { id, backpressure, .. } in &receivers.members {
            if skipped.contains(&id) {
                // The number is used up for this member, too, so it detects the gap when it reads again.
                unsent.push(id);
            } else if is_direct || backpressure || self.is_returning(id) {
                if cx.send(id, Lane::Bulk, self.with_start_seq_if_needed(cx, id, payload.clone())).is_err() {
                    unsent.push(id);
                }
            } else {
                forwarded.push(id);
            }
        }
        if !forwarded.is_empty() {
            self.mark_unconfirmed(cx.now, Readers::Forwarded(topic.raw()), REPEAT_DELAY);
            unsent.extend(cx.fan_out((cx.id, 0), 0, forwarded, &payload));
            if let Some(series) = self.series.get_mut(&series) {
                series.forwarded = cx.links.lanes.last_ticket;
            }
        }
        cx.reserve_copies(0, 0);
        for member in unsent {
            self.discard(cx, member, payload.cargo);
        }
        Ok((receivers.members.len(), payload))
    }

    /// Gives up a message that the program has sent without an error, and that is not queued for a member. The next flush fails,
    /// and the member receives the last sequence numbers.
    fn discard(&mut self, cx: &mut Context, member: MemberId, cargo: Cargo) {
        cx.lose(member, cargo);
        self.mark_unconfirmed(cx.now, Readers::One(member), RETRY);
    }
}

/// Sequence numbers.
impl Publisher {
    /// Returns the number after which a series has started, and that of its next message.
    fn next_seq_no(&mut self, series: SeriesKey) -> (u64, u64) {
        if self.series.len() >= SERIES_MAX && !self.series.contains_key(&series) {
            let mut by_age: Vec<_> =
                self.series.iter().map(|(&key, series)| (series.last_sent, key)).collect();
            by_age.sort_unstable();
            for (_, key) in by_age.into_iter().take(SERIES_MAX / 2) {
                self.first = self.first.max(self.series.remove(&key).map_or(0, |series| series.last));
            }
            self.long_waits.clear();
        }
        self.series.get(&series).map_or((self.first, self.first + 1), |series| (series.base, series.last + 1))
    }

    fn record_sent(
        &mut self,
        cx: &Context,
        key: SeriesKey,
        number: u64,
        parents: Bytes,
        receivers: Option<&Arc<Receivers>>,
    ) {
        let series = self
            .series
            .entry(key)
            .or_insert_with(|| SentSeries { base: self.first, ..SentSeries::default() });
        series.last = number;
        series.last_sent = cx.now;
        series.parents = parents;
        // The same list is the same `Arc`; see `Subscriptions::receivers`.
        let has_same_receivers = match (&series.receivers, receivers) {
            (Some(before), Some(now)) => Arc::ptr_eq(before, now),
            (before, now) => before.is_none() && now.is_none(),
        };
        let version = Some(cx.node.version());
        if has_same_receivers && series.version == version {
            return;
        }
        series.receivers = receivers.cloned();
        series.version = version;
        let subscribers = receivers.into_iter().flat_map(|to| &to.members).map(|receiver| receiver.id);
        let failed = receivers.into_iter().flat_map(|to| &to.failed).copied();
        let mut before = core::mem::take(&mut series.firsts);
        before.retain(|&member, first| cx.epoch_of(member) == Some(first.epoch));
        for member in key.to.into_iter().chain(subscribers).chain(failed.clone()) {
            if let Some(epoch) = cx.epoch_of(member) {
                series
                    .firsts
                    .insert(member, before.remove(&member).unwrap_or(FirstMessage { epoch, number }));
            }
        }
        // A member that is cut off may return in the same epoch. A live one has unsubscribed, and its next subscription starts later.
        series.firsts.extend(before.into_iter().filter(|&(member, _)| !cx.is_live(member)));
        // They may have failed before the first message of all series.
        for member in failed {
            self.mark_unconfirmed(cx.now, Readers::One(member), RETRY);
        }
    }

    /// Returns whether a member may have missed messages, and so needs the first number of a series directly before the
    /// next message. If there are many such members, others forward to them anyway.
    fn is_returning(&self, member: MemberId) -> bool {
        !self.unconfirmed.is_empty()
            && self.unconfirmed.len() <= RETURNING_MAX
            && self.unconfirmed.contains_key(&Readers::One(member))
    }

    /// Adds the [start of its series](Self::with_start_seq) to a message, if the member may have missed earlier ones.
    fn with_start_seq_if_needed(&self, cx: &Context, member: MemberId, payload: Payload) -> Payload {
        // The first check avoids a search for each message.
        let is_unconfirmed =
            !self.unconfirmed.is_empty() && self.unconfirmed.contains_key(&Readers::One(member));
        if is_unconfirmed { self.with_start_seq(cx, member, payload) } else { payload }
    }

    /// Returns a message that says how many of its series were sent to a member before it. Otherwise a member that has
    /// received none of them would count from this one, and not detect their loss.
    fn with_start_seq(&self, cx: &Context, member: MemberId, payload: Payload) -> Payload {
        let Header::Tell { topic, number, .. } = payload.header else { return payload };
        let (to, number) = match payload.clone().into_received(member).unicast_seq_no() {
            Some(number) => (Some(member), number),
            None => (None, number),
        };
        match self.first_message(cx, member, SeriesKey { topic, to }) {
            Some(first) if number.count > 0 => {
                payload.with_earlier_count(number.count.saturating_sub(first.number), first.epoch)
            }
            // The message has no sequence number, or the member has restarted since the series began.
            _ => payload,
        }
    }

    fn first_message(&self, cx: &Context, member: MemberId, key: SeriesKey) -> Option<FirstMessage> {
        let first = *self.series.get(&key)?.firsts.get(&member)?;
        if cx.epoch_of(member) == Some(first.epoch) { Some(first) } else { None }
    }

    /// Returns a [`Header::FirstSeqNo`], from which a member counts the messages of a series.
    fn first_seq_no(&self, cx: &Context, member: MemberId, key: SeriesKey) -> Option<Payload> {
        let FirstMessage { epoch, number } = self.first_message(cx, member, key)?;
        let number = SeqNo::new(cx.node.local().epoch(), number);
        let parents = self.series.get(&key)?.parents.clone();
        Some(Payload::first_seq_no(key.topic, number, epoch, key.to.is_some(), parents))
    }
}

/// Waiting for room.
impl Publisher {
    /// Returns the number that `poll_ready` returns when a message to a topic may be tried again.
    pub(crate) fn wait_for_room(&mut self, cx: &mut Context, topic: &TopicId) -> u64 {
        let id = cx.next_id();
        self.waiting.push((topic.raw(), id));
        self.schedule_retry(cx.now + RETRY);
        id
    }

    pub(crate) fn is_waiting_for_room(&self, topic: &TopicId) -> bool {
        self.waiting.iter().any(|&(waiting, _)| waiting == topic.raw())
    }

    /// Lets one waiting program try again, after a frame was written.
    pub(crate) fn on_written(&mut self, cx: &mut Context) {
        if !self.waiting.is_empty() {
            let (topic, id) = self.waiting.remove(0);
            cx.ready.push(Ready::RoomToSend(id, topic));
        }
    }

    /// Lets the programs that wait for a topic try again, after a subscriber has read enough.
    pub(crate) fn on_read(&mut self, cx: &mut Context, from: MemberId, topic: TopicKey, number: u64) {
        match self.windows.on_read(cx.now, from, topic, number) {
            Opened::None => {}
            Opened::Topic => {
                let ready = self.waiting.extract_if(.., |&mut (waiting, _)| waiting == topic);
                cx.ready.extend(ready.map(|(topic, id)| Ready::RoomToSend(id, topic)));
            }
            Opened::Parent => self.wake_all(cx),
        }
    }

    /// Lets all waiting programs try again.
    pub(crate) fn wake_all(&mut self, cx: &mut Context) {
        cx.ready.extend(self.waiting.drain(..).map(|(topic, id)| Ready::RoomToSend(id, topic)));
    }

    fn schedule_retry(&mut self, at: Instant) {
        self.retry = Some(self.retry.map_or(at, |retry| retry.min(at)));
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.retry
    }

    pub(crate) fn handle_timeout(&mut self, cx: &mut Context) {
        match self.retry {
            Some(at) if at <= cx.now => self.retry = None,
            _ => return,
        }
        self.wake_all(cx);
        self.send_last_seq_nos(cx);
    }
}
