//! Messages to all members, including those that are cut off for up to ten minutes.
//!
//! Each member stores the broadcasts of that time, and delivers those of each origin in the order of their numbers. One
//! that arrives early waits for those before it, for up to twelve seconds, and no longer than the store has room for it.
//!
//! Anti-entropy: finds broadcasts that a crashed member did not forward, or that were sent beyond a partition.
//!
//! After each change, a member sends its frontier, the last broadcast of each origin, to one random member in each of
//! the next gossip rounds. The receiver fetches what it has missed, and responds with its own frontier where that is
//! ahead. Without changes, nothing is sent.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use crate::context::Context;
use crate::dest::SendError;
use crate::earlier::names;
use crate::header::{
    BroadcastHeader, Header, Intent, Origin, Payload, Received, SeqNo, decode_topics, encode_topics,
};
use crate::inbox::{Audience, Incoming, Series};
use crate::links::Lane;
use crate::message::{Run, Stamp};
use crate::schema::SenderSchema;
use crate::topic::{TopicId, TopicKey};

/// Maximum length of a body, in bytes. Small, because every member stores it for ten minutes.
const BODY_MAX: usize = 64 * 1024;
/// Maximum number of topics with their own counter.
const TOPICS_MAX: usize = 65_536;

pub(crate) struct Broadcasts {
    store: Store,
    /// Time at which this member started. Earlier broadcasts are only delivered to inboxes with
    /// [`replay`](crate::SubscribeOptions::replay).
    started: Instant,
    /// Logical clock; see [`Stamp`].
    clock: u64,
    /// Epoch and number of the last broadcast of this member.
    last: (u64, u64),
    topics: TopicCounters,
    sync: SyncState,
    /// Number of broadcasts of this member since it began to join. They are stored, and sent after the join.
    before_join: u64,
}

/// Numbers of the broadcasts of this member on each topic.
#[derive(Default)]
struct TopicCounters {
    last: BTreeMap<TopicKey, u64>,
    /// Number at which new topics start. Larger than 0 after old topics were evicted: receivers ignore numbers that
    /// they have received before.
    first: u64,
}

impl TopicCounters {
    fn next(&mut self, topic: TopicKey) -> u64 {
        if self.last.len() >= TOPICS_MAX && !self.last.contains_key(&topic) {
            self.first = self.last.values().copied().fold(self.first, u64::max);
            self.last.clear();
        }
        let last = self.last.entry(topic).or_insert(self.first);
        *last += 1;
        *last
    }
}

impl Broadcasts {
    pub(crate) fn new(now: Instant) -> Self {
        let (store, topics, sync) = (Store::default(), TopicCounters::default(), SyncState::default());
        Self { store, started: now, clock: 0, last: (0, 0), topics, sync, before_join: 0 }
    }

    pub(crate) fn broadcast(
        &mut self,
        cx: &mut Context,
        topic: &TopicId,
        name: &str,
        body: Bytes,
    ) -> Result<Stamp, SendError> {
        cx.check_length(&body)?;
        if body.len() > BODY_MAX {
            return Err(SendError::TooLong { len: body.len(), max: BODY_MAX });
        }
        if !cx.accepts_messages() {
            return Err(SendError::Leaving);
        }
        let epoch = cx.node.local().epoch().get();
        // It would evict one that no other member has.
        if cx.is_joining() && !self.store.has_room(Origin::new(cx.id, epoch), body.len()) {
            return Err(SendError::Full);
        }
        // A running node can change its epoch, and the numbers then start again.
        self.last = if self.last.0 == epoch { (epoch, self.last.1 + 1) } else { (epoch, 1) };
        self.clock = self.clock.saturating_add(1);
        let origin = Origin::new(cx.id, epoch);
        let (ids, parents) = encode_topics(&names::with_parents(topic, name).collect::<Vec<_>>(), None);
        let header = BroadcastHeader {
            origin,
            number: self.last.1,
            before: 0,
            stamp: self.clock,
            age: 0,
            topic: topic.raw(),
            count: self.topics.next(topic.raw()),
            ids: parents,
        };
        let stored = Stored::new(cx.now, header, ids, body);
        self.store.add(cx.now, stored.clone());
        self.evict(cx, origin);
        if cx.is_joining() {
            self.before_join += 1;
        } else {
            send_to_all(cx, &self.store.payload(cx.now, &stored));
        }
        self.deliver(cx, origin);
        self.start_sync(cx);
        Ok(Stamp(header.stamp))
    }

    pub(crate) fn count_before_join(&self) -> u64 {
        self.before_join
    }

    /// Sends the broadcasts that have waited for the join.
    pub(crate) fn send_after_join(&mut self, cx: &mut Context) {
        let (epoch, last) = self.last;
        let count = core::mem::take(&mut self.before_join);
        let origin = Origin::new(cx.id, epoch);
        // Members skip what is older than their start, and the seed may have started just now.
        for number in (last + 1).saturating_sub(count)..=last {
            self.store.reset_age(cx.now, origin, number);
        }
        self.send_last(cx, count);
    }

    /// Sends the last broadcasts of this member to all. Returns how many of them were still stored.
    pub(crate) fn send_last(&mut self, cx: &mut Context, count: u64) -> u64 {
        let (epoch, last) = self.last;
        let mut sent = 0;
        for payload in
            self.store.payloads(cx.now, Origin::new(cx.id, epoch), (last + 1).saturating_sub(count), last)
        {
            send_to_all(cx, &payload);
            sent += 1;
        }
        sent
    }

    pub(crate) fn on_broadcast(&mut self, cx: &mut Context, received: &Received, header: BroadcastHeader) {
        let epoch = cx.node.local().epoch().get();
        let last = if self.last.0 == epoch { self.last.1 } else { 0 };
        if header.origin == Origin::new(cx.id, epoch) && header.number > last {
            // A previous run with the same epoch, or another node with the same name, has used this number.
            self.last = (epoch, header.number);
        }
        let stored = Stored::new(cx.now, header, received.ids.clone(), received.body.clone());
        if self.store.add(cx.now, stored) {
            self.clock = self.clock.max(header.stamp);
            self.evict(cx, header.origin);
            self.deliver(cx, header.origin);
            self.start_sync(cx);
            let previous = header.number.saturating_sub(1);
            if let Some(first) = self.store.first_missing(header.origin, previous) {
                self.fetch(cx, received.peer, header.origin, first, previous);
            }
        }
    }

    /// Removes the oldest broadcasts until the limits are met again, after one of this origin was added.
    fn evict(&mut self, cx: &mut Context, added: Origin) {
        while let Some((origin, number)) = self.store.next_to_evict(added) {
            // Otherwise it would leave a gap that no other store can fill, and those behind it would wait until they
            // are evicted, too.
            self.deliver_through(cx, origin, number);
            self.store.remove(origin, number);
        }
    }

    /// Delivers the broadcasts of an origin that are next in order.
    fn deliver(&mut self, cx: &mut Context, origin: Origin) {
        self.deliver_through(cx, origin, 0);
    }

    /// Like [`deliver`](Self::deliver), but those up to the number `due` do not wait for missing ones.
    fn deliver_through(&mut self, cx: &mut Context, origin: Origin, due: u64) {
        while let Some((stored, missed)) = self.store.next(cx.now, origin, due) {
            let mut inboxes = cx.inboxes.subscribed_to(stored.topics());
            if stored.expires < self.started + RETENTION {
                inboxes.retain(|&inbox| cx.inboxes.replays(inbox));
            }
            let incoming = incoming(&stored);
            if missed > 0 {
                cx.inboxes.start_after_loss(&inboxes, &incoming, missed);
            }
            cx.deliver(&inboxes, incoming);
        }
    }

    /// Delivers stored broadcasts to a new inbox, if it has the option [`replay`](crate::SubscribeOptions::replay).
    pub(crate) fn replay(&self, cx: &mut Context, inbox: u64) {
        if !cx.inboxes.replays(inbox) {
            return;
        }
        for stored in self.store.delivered() {
            if cx.inboxes.subscribed_to(stored.topics()).contains(&inbox) {
                cx.deliver(&[inbox], incoming(&stored));
            }
        }
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        [self.store.next_deadline(), self.sync.next_round].into_iter().flatten().min()
    }

    pub(crate) fn handle_timeout(&mut self, cx: &mut Context) {
        while let Some(origin) = self.store.next_expired(cx.now) {
            self.deliver(cx, origin);
        }
        self.continue_sync(cx);
    }
}

fn send_to_all(cx: &mut Context, payload: &Payload) {
    let members = cx.node.members().map(|member| member.name().id());
    let others: Vec<MemberId> = members.filter(|&member| cx.is_forwarder(member)).collect();
    for member in cx.fan_out((cx.id, 0), 0, others, payload) {
        // It fetches the broadcast, if a member that has it stays.
        cx.lose(member, payload.cargo);
    }
}

fn incoming(stored: &Stored) -> Incoming {
    let BroadcastHeader { origin, stamp, topic, count, .. } = stored.header;
    Incoming {
        series: Series { from: origin.member(), topic, to: Audience::All(origin.epoch) },
        number: SeqNo { epoch: 0, count },
        intent: Intent::Publish,
        // Any member may have forwarded, and changed, it.
        is_proven: false,
        parents: stored.ids.clone(),
        schema: SenderSchema::find(topic, stored.topics()),
        stamp: Some(Stamp(stamp)),
        body: stored.body.clone(),
        run: Run::default(),
    }
}

/// Number of rounds after a change. Each member then gets a frontier from some other one, even if a tenth of the
/// datagrams is lost.
const ROUNDS: usize = 16;
/// Minimum time between two fetches of broadcasts of the same origin.
const FETCH_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of origins for which the time of the last fetch is stored.
const FETCHES_MAX: usize = 4_096;
/// Number of bytes of a datagram that the node needs for itself.
const RESERVED: usize = 200;

#[derive(Default)]
struct SyncState {
    /// Number of rounds left.
    rounds: usize,
    next_round: Option<Instant>,
    /// Time of the last fetch from each origin.
    fetched: BTreeMap<Origin, Instant>,
    /// Set after a frontier of a member that did not count as live. Its rounds may end before it does again.
    has_ignored_frontier: bool,
}

/// Anti-entropy.
impl Broadcasts {
    /// Starts the rounds again, after a new broadcast, or after a member has joined or may have missed one.
    pub(crate) fn start_sync(&mut self, cx: &mut Context) {
        // This member itself may have missed broadcasts, even if it stores none.
        let may_be_behind = !self.sync.fetched.is_empty() || self.sync.has_ignored_frontier;
        if may_be_behind || !self.store.is_empty() {
            self.sync.rounds = ROUNDS;
            self.sync.next_round.get_or_insert(cx.now + cx.node.config().gossip_interval);
        }
    }

    fn continue_sync(&mut self, cx: &mut Context) {
        let sync = &mut self.sync;
        match sync.next_round {
            Some(at) if at <= cx.now => {}
            _ => return,
        }
        sync.rounds -= 1;
        let left = sync.rounds;
        sync.next_round = if left > 0 { Some(cx.now + cx.node.config().gossip_interval) } else { None };
        let random = cx.node.random();
        if let Some(member) = cx.random_forwarder(random, |_| true) {
            let mut frontier = self.store.frontier();
            // If the origins do not fit one datagram, each round continues with the next ones.
            let per_datagram = origins_per_datagram(cx);
            let datagrams = frontier.len().div_ceil(per_datagram).max(1);
            frontier.rotate_left((ROUNDS - 1 - left) % datagrams * per_datagram);
            send_frontier(cx, member, &frontier, false);
        }
    }

    /// Handles a message that was received by datagram.
    pub(crate) fn on_payload(&mut self, cx: &mut Context, from: MemberId, payload: &[u8]) {
        let received = Received::decode(from, payload, |from, to| Bytes::copy_from_slice(&payload[from..to]));
        if let Some(Received { header: Header::Frontier { is_response, is_whole }, body, .. }) = received {
            if cx.is_live(from) {
                self.on_frontier(cx, from, &body, is_response, is_whole);
            } else {
                self.sync.has_ignored_frontier = true;
            }
        }
    }

    fn on_frontier(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        mut entries: &[u8],
        is_response: bool,
        is_whole: bool,
    ) {
        let mut remote = BTreeMap::new();
        while let Ok(((origin, last), rest)) = postcard::take_from_bytes::<(Origin, u64)>(entries) {
            entries = rest;
            remote.insert(origin, last);
            let Some(first) = self.store.first_missing(origin, last) else { continue };
            if self.store.is_arriving(cx.now, origin) {
                // The others are probably queued on a slow link. If not, a later round finds them.
                self.start_sync(cx);
            } else {
                self.fetch(cx, from, origin, first, last);
            }
        }
        if is_response {
            return;
        }
        // An origin that is not listed is unknown to the peer only if the list is complete.
        let is_ahead = |&(origin, last): &(Origin, u64)| match remote.get(&origin) {
            Some(&remote) => remote < last,
            None => is_whole,
        };
        let ahead: Vec<_> = self.store.frontier().into_iter().filter(is_ahead).collect();
        if !ahead.is_empty() {
            send_frontier(cx, from, &ahead, true);
        }
    }

    /// Requests broadcasts from a member, unless others of the same origin were requested just now.
    fn fetch(&mut self, cx: &mut Context, from: MemberId, origin: Origin, first: u64, last: u64) {
        let fetched = &mut self.sync.fetched;
        if fetched.get(&origin).is_some_and(|at| cx.now.since(*at) < FETCH_INTERVAL) {
            return;
        }
        if fetched.len() >= FETCHES_MAX {
            fetched.clear();
        }
        fetched.insert(origin, cx.now);
        // If it is lost, the next frontier leads to another one.
        let _sent =
            cx.send(from, Lane::Quick, Payload::new(Header::Fetch { origin, first, last }, Bytes::new()));
    }

    pub(crate) fn on_fetch(
        &mut self,
        cx: &mut Context,
        from: MemberId,
        origin: Origin,
        first: u64,
        last: u64,
    ) {
        // On a slow link, each request would otherwise add another copy of what is still on its way.
        let number = |payload: &Payload| match payload.header {
            Header::Broadcast(header) if header.origin == origin => Some(header.number),
            _ => None,
        };
        let pending: BTreeSet<u64> = cx.links.pending((from, Lane::Quick)).filter_map(number).collect();
        for payload in self.store.payloads(cx.now, origin, first, last) {
            if let Some(number) = number(&payload)
                && pending.contains(&number)
            {
                continue;
            }
            // Stop at a full queue: the member fetches the rest later.
            if cx.send(from, Lane::Quick, payload).is_err() {
                return;
            }
        }
    }
}

/// Returns a number of origins that fits a datagram with certainty.
fn origins_per_datagram(cx: &Context) -> usize {
    let bytes = usize::from(cx.node.config().datagram_limit).saturating_sub(RESERVED);
    (bytes / size_of::<(Origin, u64)>()).max(1)
}

/// Sends as much of a frontier as fits a datagram.
fn send_frontier(cx: &mut Context, to: MemberId, frontier: &[(Origin, u64)], is_response: bool) {
    let listed = frontier.get(..origins_per_datagram(cx)).unwrap_or(frontier);
    let header = Header::Frontier { is_response, is_whole: listed.len() == frontier.len() };
    let mut payload = Vec::from(Payload::new(header, Bytes::new()).encode());
    for origin in listed {
        payload.extend(postcard::to_allocvec(origin).unwrap_or_default());
    }
    cx.node.send_payload(to, &payload);
}

/// Time for which a broadcast is stored and delivered after it was sent.
const RETENTION: Duration = Duration::from_secs(600);
/// Maximum time that a broadcast waits for those before it. After a short network failure, TCP can take as long again
/// to resume; a longer failure ends the connections, and the broadcasts are fetched.
const GAP_TIMEOUT: Duration = Duration::from_secs(12);
/// Time after a broadcast in which the next ones are not fetched: a frame takes 2 s at 256 kbit/s.
const ARRIVING_FOR: Duration = Duration::from_millis(2_500);
/// Maximum number of broadcasts.
const COUNT_MAX: usize = 1_024;
/// Maximum number of bytes of all broadcasts.
const BYTES_MAX: usize = 4 << 20;
/// One origin can use the limits divided by this number. A flood then evicts only its own broadcasts.
const SHARES: usize = 4;
/// Maximum number of origins whose progress is stored.
const ORIGINS_MAX: usize = 16_384;

#[derive(Default)]
struct Store {
    all: BTreeMap<(Origin, u64), Stored>,
    bytes: usize,
    origins: BTreeMap<Origin, Progress>,
    deadlines: BTreeSet<(Instant, StoreDeadline)>,
}

#[derive(Clone, Debug)]
struct Stored {
    header: BroadcastHeader,
    ids: Bytes,
    body: Bytes,
    /// Not the time at which it was sent, which may be before the clock of this member started.
    expires: Instant,
}

/// The progress of the broadcasts of one origin.
struct Progress {
    /// Number of the first broadcast that is stored here, or that is missing although others may store it.
    first: u64,
    /// Number of the next broadcast to deliver.
    next: u64,
    /// Time until which later broadcasts wait for `next`.
    waits_until: Option<Instant>,
    /// The latest expiry among the delivered broadcasts.
    latest_expiry: Instant,
    last_received: Instant,
    /// Number and size of the stored broadcasts.
    count: usize,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum StoreDeadline {
    Expired(Origin, u64),
    /// The next broadcast of the origin is considered lost.
    Missing(Origin),
}

impl Stored {
    fn new(now: Instant, header: BroadcastHeader, ids: Bytes, body: Bytes) -> Self {
        let age = Duration::from_millis(header.age.into());
        Self { header, ids, body, expires: now + RETENTION.saturating_sub(age) }
    }

    /// Returns the topic and its parents.
    fn topics(&self) -> impl Iterator<Item = TopicKey> {
        core::iter::once(self.header.topic).chain(decode_topics(&self.ids))
    }

    /// Returns the approximate size in memory, in bytes.
    fn size(&self) -> usize {
        size_of::<Self>() + self.ids.len() + self.body.len()
    }
}

/// Storage.
impl Store {
    /// Stores a broadcast, also beyond the limits. Returns `false` if it is a duplicate or has expired.
    fn add(&mut self, now: Instant, stored: Stored) -> bool {
        let BroadcastHeader { origin, number, before, .. } = stored.header;
        if self.origins.len() >= ORIGINS_MAX && !self.origins.contains_key(&origin) {
            self.origins
                .retain(|_, progress| progress.count > 0 || now.since(progress.last_received) < RETENTION);
        }
        if stored.expires <= now || (self.origins.len() >= ORIGINS_MAX && !self.origins.contains_key(&origin))
        {
            return false;
        }
        // `before` lets a new member start with the first broadcast that others still store.
        let next = number.saturating_sub(before.into());
        let start = Progress {
            first: next,
            next,
            waits_until: None,
            latest_expiry: Instant::ZERO,
            last_received: now,
            count: 0,
            bytes: 0,
        };
        let progress = self.origins.entry(origin).or_insert(start);
        if number < progress.next || self.all.contains_key(&(origin, number)) {
            return false;
        }
        progress.last_received = now;
        progress.count += 1;
        progress.bytes += stored.size();
        self.bytes += stored.size();
        self.deadlines.insert((stored.expires, StoreDeadline::Expired(origin, number)));
        self.all.insert((origin, number), stored);
        true
    }

    /// Treats a stored broadcast as sent now.
    fn reset_age(&mut self, now: Instant, origin: Origin, number: u64) {
        let Some(stored) = self.all.get_mut(&(origin, number)) else { return };
        self.deadlines.remove(&(stored.expires, StoreDeadline::Expired(origin, number)));
        stored.expires = now + RETENTION;
        self.deadlines.insert((stored.expires, StoreDeadline::Expired(origin, number)));
    }

    /// Returns whether another broadcast with a body of this length fits the share of an origin.
    fn has_room(&self, origin: Origin, len: usize) -> bool {
        // Its parent topics and its name take less than this, in bytes.
        const IDS_MAX: usize = 1_024;
        let size = size_of::<Stored>() + IDS_MAX + len;
        let fits = |progress: &Progress| {
            progress.count < COUNT_MAX / SHARES && progress.bytes + size <= BYTES_MAX / SHARES
        };
        self.origins.get(&origin).is_none_or(fits)
    }

    /// Returns the oldest broadcast of this origin if that exceeds its share, or the oldest of all if they exceed the
    /// limits.
    fn next_to_evict(&self, origin: Origin) -> Option<(Origin, u64)> {
        let progress = self.origins.get(&origin)?;
        if progress.count > 1 && (progress.count > COUNT_MAX / SHARES || progress.bytes > BYTES_MAX / SHARES)
        {
            return Some((origin, self.oldest(origin)?));
        }
        if self.all.len() <= COUNT_MAX && self.bytes <= BYTES_MAX {
            return None;
        }
        self.deadlines.iter().find_map(|&(_, deadline)| match deadline {
            StoreDeadline::Expired(origin, number) => Some((origin, number)),
            StoreDeadline::Missing(_) => None,
        })
    }

    fn remove(&mut self, origin: Origin, number: u64) {
        let Some(stored) = self.all.remove(&(origin, number)) else {
            return violated!("only stored broadcasts are removed");
        };
        self.deadlines.remove(&(stored.expires, StoreDeadline::Expired(origin, number)));
        self.bytes -= stored.size();
        if let Some(progress) = self.origins.get_mut(&origin) {
            progress.first = progress.first.max(number.saturating_add(1));
            progress.count -= 1;
            progress.bytes -= stored.size();
        }
    }

    fn oldest(&self, origin: Origin) -> Option<u64> {
        self.all.range((origin, 0)..=(origin, u64::MAX)).next().map(|(&(_, number), _)| number)
    }

    fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(at, _)| at)
    }

    /// Removes expired broadcasts. Returns an origin whose later broadcasts no longer wait for a missing one.
    fn next_expired(&mut self, now: Instant) -> Option<Origin> {
        while let Some(&(at, deadline)) = self.deadlines.first().filter(|(at, _)| *at <= now) {
            self.deadlines.remove(&(at, deadline));
            match deadline {
                StoreDeadline::Expired(origin, number) => self.remove(origin, number),
                StoreDeadline::Missing(origin) => return Some(origin),
            }
        }
        None
    }
}

/// Sending.
impl Store {
    /// Returns the message with a broadcast, with its current age.
    fn payload(&self, now: Instant, stored: &Stored) -> Payload {
        let Stored { header, ids, body, expires } = stored;
        let age = RETENTION.saturating_sub(expires.since(now)).as_millis();
        // Those that are missing here count, too. A receiver would otherwise start after them, and not report their loss.
        let first = self.origins.get(&header.origin).map(|progress| progress.first);
        let oldest = self.oldest(header.origin).into_iter().chain(first).min();
        let before = oldest.map_or(0, |oldest| header.number.saturating_sub(oldest));
        let header = BroadcastHeader {
            age: u32::try_from(age).unwrap_or(u32::MAX),
            before: u16::try_from(before).unwrap_or(u16::MAX),
            ..*header
        };
        Payload::with_ids(Header::Broadcast(header), ids.clone(), body.clone())
    }

    /// Returns the messages with the broadcasts `first..=last` of an origin, as far as they are stored.
    fn payloads(&self, now: Instant, origin: Origin, first: u64, last: u64) -> Vec<Payload> {
        let range = if first <= last { (origin, first)..=(origin, last) } else { return Vec::new() };
        self.all.range(range).map(|(_, stored)| self.payload(now, stored)).collect()
    }

    /// Returns whether broadcasts of an origin have just arrived, without a gap.
    fn is_arriving(&self, now: Instant, origin: Origin) -> bool {
        let Some(progress) = self.origins.get(&origin) else { return false };
        progress.waits_until.is_none() && now.since(progress.last_received) < ARRIVING_FOR
    }

    /// Returns the first broadcast up to `last` that was not delivered yet.
    fn first_missing(&self, origin: Origin, last: u64) -> Option<u64> {
        let next = self.origins.get(&origin).map_or(0, |progress| progress.next);
        if next <= last { Some(next) } else { None }
    }

    /// Returns the last broadcast of each origin that was delivered, those with recent activity first.
    fn frontier(&self) -> Vec<(Origin, u64)> {
        let stored = self.origins.iter().filter(|(_, progress)| progress.count > 0);
        let mut frontier: Vec<_> =
            stored.map(|(&origin, progress)| (progress.last_received, origin, progress.next)).collect();
        frontier.sort_unstable_by(|a, b| b.cmp(a));
        frontier.into_iter().map(|(_, origin, next)| (origin, next.saturating_sub(1))).collect()
    }
}

/// Delivery.
impl Store {
    /// Returns the next broadcast of an origin to deliver, and the number of lost ones before it. Those up to
    /// the number `due` do not wait.
    fn next(&mut self, now: Instant, origin: Origin, due: u64) -> Option<(Stored, u64)> {
        let progress = self.origins.get_mut(&origin)?;
        let (&(_, number), stored) = self.all.range((origin, progress.next)..=(origin, u64::MAX)).next()?;
        if number > progress.next && number > due {
            let until = *progress.waits_until.get_or_insert_with(|| {
                self.deadlines.insert((now + GAP_TIMEOUT, StoreDeadline::Missing(origin)));
                now + GAP_TIMEOUT
            });
            if now < until {
                return None;
            }
        }
        if let Some(until) = progress.waits_until.take() {
            self.deadlines.remove(&(until, StoreDeadline::Missing(origin)));
        }
        let lost = number - progress.next;
        progress.next = number + 1;
        // An age omits the time in transit. If a broadcast seemed older than the one before it, a new member could
        // deliver that one, and skip this one as older than its start.
        progress.latest_expiry = progress.latest_expiry.max(stored.expires);
        Some((Stored { expires: progress.latest_expiry, ..stored.clone() }, lost))
    }

    /// Returns the delivered broadcasts that are still stored, in the order on which all members agree.
    fn delivered(&self) -> Vec<Stored> {
        let is_delivered = |origin: &Origin, number: u64| {
            self.origins.get(origin).is_some_and(|progress| number < progress.next)
        };
        let all = self.all.iter().filter(|((origin, number), _)| is_delivered(origin, *number));
        let mut delivered: Vec<Stored> = all.map(|(_, stored)| stored.clone()).collect();
        delivered.sort_by_key(|stored| (stored.header.stamp, stored.header.origin));
        delivered
    }
}
