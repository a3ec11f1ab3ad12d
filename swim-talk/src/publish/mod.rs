//! Messages without a response: to the subscribers of a topic, or to some members.
//!
//! ```text
//!  publisher                               subscriber
//!  │ Tell 1 ─────────────────────────────► │ delivers 1
//!  │ Tell 2 ──╳  the link breaks           │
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
//! * The last messages are lost, with a broken link, in a full queue, or by a member that should have forwarded them.
//!   Readers that may be affected receive the last sequence numbers a few times, each time over another route.
//!   So that those do not overtake the messages, the publisher first waits until the forwarders have them, and the reader
//!   until its links are silent.
//!
//! Short messages that are published directly after each other form a [`Burst`], which is encoded once and queued once
//! for each subscriber.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Epoch, Instant, MemberId};

use crate::context::{Context, Ready};
use crate::dest::SendError;
use crate::earlier::ids::TOLD;
use crate::earlier::names;
use crate::header::{Cargo, HEADER_MAX, Header, Intent, Payload, Prefix, SeqNo, decode_topics};
use crate::links::{Lane, Ticket};
use crate::message::RunBuilder;
use crate::publish::windows::{Opened, Windows};
use crate::subscriptions::{Receiver, Receivers};
use crate::topic::{TopicId, TopicKey};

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
/// Maximum number of times that the last sequence numbers are sent.
const REPEATS_MAX: u32 = 4;
/// Delay before the last sequence numbers are sent to readers behind a relay or a forwarder, doubled before each repetition.
/// Long enough that in a continuing series, the next message comes first.
const REPEAT_DELAY: Duration = Duration::from_secs(1);
/// Maximum time for which the last sequence numbers wait until the forwarders have the messages.
const FORWARDERS_WAIT: Duration = Duration::from_secs(30);
/// Maximum age of messages that may be lost with a link. Minutes, because a connection can seem open for that long in a
/// partition.
const RECENT: Duration = Duration::from_secs(300);
/// Maximum number of bytes that a burst counts: a quarter of a frame, which is written early if the burst does not fit.
const BURST_MAX: usize = 16 * 1024;
/// Number of bytes that a message of a burst counts besides its body and ids: at least as many as in a window or a
/// queue.
const BURST_OVERHEAD: usize = HEADER_MAX;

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

/// Messages on one topic without another command or input between them.
#[derive(Default)]
enum Burst {
    #[default]
    None,
    /// This message was just queued, and others may follow.
    Possible(TopicId, Intent, Payload),
    Open(OpenBurst),
}

/// A burst whose subscribers need no more than a copy on their link: no relay, forwarder or first number.
struct OpenBurst {
    topic: TopicId,
    intent: Intent,
    /// Encoded parent topics.
    parents: Bytes,
    receivers: Arc<Receivers>,
    /// Whether this member is one of the receivers. It gets each message at once.
    is_subscriber: bool,
    /// Sequence number of the last message.
    last: SeqNo,
    /// Number of bytes that fit the queue and the window of each receiver.
    room: usize,
}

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

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Readers {
    One(MemberId),
    /// All subscribers of a topic whose messages are forwarded.
    Forwarded(TopicKey),
}

/// Messages that may not have arrived.
#[derive(Clone, Copy)]
struct Unconfirmed {
    /// Time of the first of these messages.
    since: Instant,
    /// Time at which the last sequence numbers are sent.
    due: Instant,
    repeats: u32,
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
        let (base, number) = self.next_seq_no(series);
        let seq_no = SeqNo::new(cx.node.local().epoch(), number);
        let payload = Payload::to_member(topic, name, seq_no, body).with_base(base);
        let parents = payload.ids.clone();
        cx.send(member, Lane::Bulk, self.with_start_seq_if_needed(cx, member, payload))?;
        self.record_sent(cx, series, number, parents, None);
        self.on_queued(cx, member);
        Ok(())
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
        if receivers.len() <= cx.config.max_direct {
            let mut reached = 0;
            for member in receivers {
                match self.send_to(cx, member, topic, name, body.clone()) {
                    Ok(()) => reached += 1,
                    Err(_) => cx.lose(member, Cargo::Message),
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
            cx.lose(member, Cargo::Message);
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
                match cx.send(id, Lane::Bulk, self.with_start_seq_if_needed(cx, id, payload.clone())) {
                    Ok(()) => self.on_queued(cx, id),
                    Err(_) => unsent.push(id),
                }
            } else {
                forwarded.push(id);
            }
        }
        cx.reserve_copies(0, 0);
        if !forwarded.is_empty() {
            self.mark_unconfirmed(cx.now, Readers::Forwarded(topic.raw()), REPEAT_DELAY);
            unsent.extend(cx.fan_out((cx.id, 0), 0, forwarded, &payload));
            if let Some(series) = self.series.get_mut(&series) {
                series.forwarded = cx.links.lanes.last_ticket;
            }
        }
        for member in unsent {
            cx.lose(member, payload.cargo);
            self.mark_unconfirmed(cx.now, Readers::One(member), RETRY);
        }
        Ok((receivers.members.len(), payload))
    }
}

/// Bursts.
impl Publisher {
    /// Lets the next messages on a topic follow this one, which was just [published](Self::publish), in a burst.
    pub(crate) fn start_burst(&mut self, topic: TopicId, intent: Intent, first: Payload) {
        self.burst = Burst::Possible(topic, intent, first);
    }

    /// Adds a message to the burst, and returns the number of subscribers. Returns `None` if it has to be
    /// [published](Self::publish) alone.
    pub(crate) fn extend_burst(
        &mut self,
        cx: &mut Context,
        topic: &TopicId,
        intent: Intent,
        body: &Bytes,
    ) -> Option<usize> {
        let is_same = |other: &TopicId, its_intent: Intent| {
            other == topic && its_intent == intent && other.parents() == topic.parents()
        };
        if let Burst::Possible(other, its_intent, first) = &self.burst
            && is_same(other, *its_intent)
            && body.len() < BURST_MAX
        {
            self.burst = Burst::Open(self.open_burst(cx, topic, intent, &first.clone())?);
        }
        let Burst::Open(burst) = &mut self.burst else { return None };
        let size = BURST_OVERHEAD + burst.parents.len() + body.len();
        if size > burst.room || !is_same(&burst.topic, burst.intent) {
            return None;
        }
        self.run.push(self.prefix.advance()?, body);
        burst.last.count += 1;
        burst.room -= size;
        self.windows.record(topic.raw(), burst.last.count, body.len());
        if burst.is_subscriber {
            let parents: Vec<TopicKey> = decode_topics(&burst.parents).collect();
            let payload = Payload::to_subscribers(topic.raw(), &parents, burst.last, body.clone());
            cx.on_tell(payload.into_received(cx.id));
        }
        Some(burst.receivers.members.len())
    }

    fn open_burst(
        &mut self,
        cx: &mut Context,
        topic: &TopicId,
        intent: Intent,
        first: &Payload,
    ) -> Option<OpenBurst> {
        let Header::Tell { number: last, .. } = first.header else { return None };
        let series = self.series.get(&SeriesKey { topic: topic.raw(), to: None })?;
        let receivers = Arc::clone(cx.subscriptions.receivers(&cx.node, cx.now, topic));
        let is_current = series.version == Some(cx.node.version())
            && series.last == last.count
            && Arc::ptr_eq(series.receivers.as_ref()?, &receivers);
        // A member that leaves would take its links for idle.
        if !is_current || !cx.is_running() {
            return None;
        }
        let is_direct = receivers.members.len() <= cx.config.max_direct;
        let mut room = BURST_MAX.min(self.windows.room(topic.raw()));
        let mut is_subscriber = false;
        for &Receiver { id, backpressure, .. } in &receivers.members {
            if !(is_direct || backpressure) || self.unconfirmed.contains_key(&Readers::One(id)) {
                return None;
            } else if id == cx.id {
                is_subscriber = true;
            } else {
                room = room.min(cx.links.lanes.room_on_link(
                    (id, Lane::Bulk),
                    topic.raw(),
                    receivers.members.len(),
                )?);
            }
        }
        let [header, ids, _] = first.encoded_parts();
        self.prefix.reset(&first.header, &[header, ids]);
        Some(OpenBurst {
            topic: *topic,
            intent,
            parents: first.ids.clone(),
            receivers,
            is_subscriber,
            last,
            room,
        })
    }

    /// Returns whether a burst has messages that are not queued yet.
    pub(crate) fn has_output(&self) -> bool {
        self.run.len() > 0
    }

    /// Queues the messages of the burst.
    #[inline]
    pub(crate) fn end_burst(&mut self, cx: &mut Context) {
        // Inlined, because each command and input checks this.
        if !matches!(self.burst, Burst::None) {
            self.queue_burst(cx);
        }
    }

    #[inline(never)]
    fn queue_burst(&mut self, cx: &mut Context) {
        let Burst::Open(OpenBurst { topic, receivers, last, .. }) = core::mem::take(&mut self.burst) else {
            return;
        };
        if let Some(series) = self.series.get_mut(&SeriesKey { topic: topic.raw(), to: None }) {
            series.last = last.count;
            series.last_sent = cx.now;
        }
        if self.has_output() {
            let run = self.run.finish();
            for receiver in receivers.members.iter().filter(|receiver| receiver.id != cx.id) {
                cx.links.push_run(&mut cx.stats, (receiver.id, Lane::Bulk), topic.raw(), run.clone());
            }
        }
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
        // Not only the current receivers: a member that is cut off may return in the same epoch.
        series.firsts.retain(|&member, first| cx.epoch_of(member) == Some(first.epoch));
        let subscribers = receivers.into_iter().flat_map(|to| &to.members).map(|receiver| receiver.id);
        let failed = receivers.into_iter().flat_map(|to| &to.failed).copied();
        for member in key.to.into_iter().chain(subscribers).chain(failed.clone()) {
            if let Some(epoch) = cx.epoch_of(member) {
                series.firsts.entry(member).or_insert(FirstMessage { epoch, number });
            }
        }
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
        if is_unconfirmed || cx.relay_to(member, Lane::Bulk).is_some() {
            self.with_start_seq(cx, member, payload)
        } else {
            payload
        }
    }

    /// Returns a message that says how many of its series were sent to a member before it. Otherwise a member that has
    /// received none of them would count from this one, and not detect their loss.
    pub(crate) fn with_start_seq(&self, cx: &Context, member: MemberId, payload: Payload) -> Payload {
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

/// Messages that may be lost.
impl Publisher {
    /// Schedules sending the last sequence numbers to readers.
    fn mark_unconfirmed(&mut self, now: Instant, readers: Readers, delay: Duration) {
        let since = self.unconfirmed.get(&readers).map_or(now - RECENT, |unconfirmed| unconfirmed.since);
        self.unconfirmed.insert(readers, Unconfirmed { since, due: now + delay, repeats: 0 });
        self.schedule_retry(now + delay);
    }

    /// Handles a message that was queued for a member: a relay may lose it.
    fn on_queued(&mut self, cx: &Context, member: MemberId) {
        if cx.relay_to(member, Lane::Bulk).is_some() {
            self.mark_unconfirmed(cx.now, Readers::One(member), REPEAT_DELAY);
        }
    }

    /// Handles the failure of a link, which may have lost messages to the member, or to others that it relays to.
    pub(crate) fn on_maybe_lost(&mut self, cx: &mut Context, member: MemberId) {
        let relayed = cx.relays.iter().filter(|(_, relay)| relay.member == member).map(|(&to, _)| to);
        let readers: Vec<MemberId> = core::iter::once(member).chain(relayed).collect();
        for reader in readers {
            self.windows.on_lost(reader);
            let series = self.series_since(reader, cx.now - RECENT);
            // Ahead of queued messages, which the reader would otherwise take for the first ones.
            for &series in &series {
                if let Some(first) = self.first_seq_no(cx, reader, series) {
                    cx.links.lanes.push_front((reader, Lane::Bulk), first);
                }
            }
            // Not again if it is scheduled, because a link that breaks repeatedly would restart the repetitions
            // forever.
            if !series.is_empty() && !self.unconfirmed.contains_key(&Readers::One(reader)) {
                self.mark_unconfirmed(cx.now, Readers::One(reader), RETRY);
            }
        }
    }

    /// Members that are dead now may have missed messages, and receive the last sequence numbers if they return.
    pub(crate) fn on_members_changed(&mut self, cx: &Context) {
        if self.series.is_empty() {
            return;
        }
        self.windows.on_members_changed(cx);
        for member in cx.node.departed() {
            self.mark_unconfirmed(cx.now, Readers::One(member.name().id()), RETRY);
        }
        if !self.unconfirmed.is_empty() {
            self.schedule_retry(cx.now + RETRY);
        }
    }

    /// Sends the last sequence numbers to all readers for which that is due.
    fn send_last_seq_nos(&mut self, cx: &mut Context) {
        for (readers, mut unconfirmed) in core::mem::take(&mut self.unconfirmed) {
            if let Readers::One(member) = readers
                && !cx.is_live(member)
            {
                // A dead member may return, until the node removes it.
                if cx.node.member_by_id(member).is_some() {
                    self.unconfirmed.insert(readers, unconfirmed);
                }
                continue;
            }
            if unconfirmed.due <= cx.now && self.is_sending_to_forwarders(cx, readers) {
                unconfirmed.due = cx.now + REPEAT_DELAY;
            }
            if unconfirmed.due <= cx.now {
                let sent = match readers {
                    Readers::One(member) => self.send_last_seq_nos_to(cx, member, unconfirmed),
                    Readers::Forwarded(topic) => Ok(self.forward_last_seq_no(cx, topic, unconfirmed)),
                };
                if sent == Err(SendError::Full) {
                    unconfirmed.due = cx.now + RETRY;
                } else {
                    unconfirmed.repeats += 1;
                    unconfirmed.due = cx.now + REPEAT_DELAY * 2_u32.pow(unconfirmed.repeats);
                }
                if sent == Ok(0) || unconfirmed.repeats == REPEATS_MAX {
                    continue;
                }
            }
            self.unconfirmed.insert(readers, unconfirmed);
            self.schedule_retry(unconfirmed.due);
        }
    }

    fn is_sending_to_forwarders(&self, cx: &Context, readers: Readers) -> bool {
        let Readers::Forwarded(topic) = readers else { return false };
        self.series.get(&SeriesKey { topic, to: None }).is_some_and(|series| {
            cx.now.since(series.last_sent) < FORWARDERS_WAIT && cx.links.is_sending(series.forwarded)
        })
    }

    /// Resends the first and last sequence number of each recent series, so that the member detects lost messages.
    /// Returns the number of those series.
    fn send_last_seq_nos_to(
        &mut self,
        cx: &mut Context,
        member: MemberId,
        unconfirmed: Unconfirmed,
    ) -> Result<usize, SendError> {
        if unconfirmed.repeats > 0 {
            // Another relay, or the member itself: the last route may have lost the numbers, too.
            cx.relays.remove(&member);
        }
        let series = self.series_since(member, unconfirmed.since);
        for &series in &series {
            if let Some(first) = self.first_seq_no(cx, member, series) {
                // If it does not fit the queue, the message after it does not, either.
                let _sent = cx.send(member, Lane::Bulk, first);
            }
            cx.send(member, Lane::Bulk, self.last_seq_no(cx, series))?;
        }
        Ok(series.len())
    }

    /// Resends the last sequence number of a topic through other forwarders. Returns the number of subscribers.
    fn forward_last_seq_no(&self, cx: &mut Context, topic: TopicKey, unconfirmed: Unconfirmed) -> usize {
        let key = SeriesKey { topic, to: None };
        let to: Vec<MemberId> = self.behind_forwarders(topic).collect();
        let count = to.len();
        // Another salt selects other forwarders.
        let salt = u64::from(unconfirmed.repeats) + 1;
        let _unsent = cx.fan_out((cx.id, 0), salt, to, &self.last_seq_no(cx, key));
        count
    }

    /// Returns the last subscribers of a topic, without those that get all messages directly.
    fn behind_forwarders(&self, topic: TopicKey) -> impl Iterator<Item = MemberId> {
        let series = self.series.get(&SeriesKey { topic, to: None });
        let receivers = series.into_iter().flat_map(|series| &series.receivers).flat_map(|to| &to.members);
        receivers.filter(|receiver| !receiver.backpressure).map(|receiver| receiver.id)
    }

    /// Returns the readers that get recent messages through forwarders.
    pub(crate) fn readers_behind_forwarders(&self) -> BTreeSet<MemberId> {
        let mut all = BTreeSet::new();
        for readers in self.unconfirmed.keys() {
            if let Readers::Forwarded(topic) = *readers {
                all.extend(self.behind_forwarders(topic));
            }
        }
        all
    }

    /// Returns the first and last sequence number of each recent series to a member, those of the latest series first.
    /// A last number has a [`Header::Forward`] if its messages had one.
    pub(crate) fn seq_nos(&self, cx: &Context, member: MemberId) -> Vec<[Payload; 2]> {
        let mut series = self.series_since(member, cx.now - RECENT);
        series.sort_by_key(|key| core::cmp::Reverse(self.series.get(key).map(|series| series.last_sent)));
        let both = |key: SeriesKey| {
            let mut last = self.last_seq_no(cx, key);
            if key.to.is_none() && self.unconfirmed.contains_key(&Readers::Forwarded(key.topic)) {
                last = Payload::forward(cx.id, 1, &[], last.encode());
            }
            Some([self.first_seq_no(cx, member, key)?, last])
        };
        series.into_iter().filter_map(both).collect()
    }

    /// Returns the series of a member with a message since that time.
    fn series_since(&self, member: MemberId, since: Instant) -> Vec<SeriesKey> {
        let is_recent =
            |series: &SentSeries| series.last_sent >= since && series.firsts.contains_key(&member);
        self.series.iter().filter(|(_, series)| is_recent(series)).map(|(&key, _)| key).collect()
    }

    fn last_seq_no(&self, cx: &Context, key: SeriesKey) -> Payload {
        let last = self.series.get(&key).map_or(0, |series| series.last);
        let (topic, number) = (key.topic, SeqNo::new(cx.node.local().epoch(), last));
        let header = match key.to {
            None => Header::LastSeqNo { topic, number },
            Some(_) => Header::LastUnicastSeqNo { topic, number },
        };
        Payload::new(header, Bytes::new())
    }
}
