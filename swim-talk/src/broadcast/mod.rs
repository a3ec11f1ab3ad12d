//! Messages to all members, including those that are cut off for up to ten minutes.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::{Instant, MemberId};

use crate::broadcast::store::{RETENTION, Store, Stored};
use crate::broadcast::sync::SyncState;
use crate::context::Context;
use crate::dest::SendError;
use crate::form::Mark;
use crate::header::{BroadcastHeader, Number, Origin, Received, encode_topics};
use crate::inbox::{Audience, Incoming, Series};
use crate::message::{Run, Stamp};
use crate::topic::{TopicId, TopicKey};

mod store;
mod sync;

/// Maximum length of a body, in bytes. Small, because every member stores it for ten minutes.
const BODY_MAX: usize = 64 * 1024;
/// Maximum number of topics with their own counter.
const TOPICS_MAX: usize = 65_536;

pub(crate) struct Broadcasts {
    store: Store,
    /// Time at which this member started. Earlier broadcasts are only delivered to inboxes with
    /// [`replay`](crate::Inbox::replay).
    started: Instant,
    /// Logical clock; see [`Stamp`].
    clock: u64,
    /// Epoch and number of the last broadcast of this member.
    last: (u64, u64),
    topics: TopicCounters,
    sync: SyncState,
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
        Self { store, started: now, clock: 0, last: (0, 0), topics, sync }
    }

    pub(crate) fn broadcast(
        &mut self,
        cx: &mut Context,
        topic: &TopicId,
        body: Bytes,
    ) -> Result<Stamp, SendError> {
        cx.check_length(&body)?;
        if body.len() > BODY_MAX {
            return Err(SendError::TooLong { len: body.len(), max: BODY_MAX });
        }
        if !cx.is_running() {
            return Err(SendError::Leaving);
        }
        let epoch = cx.node.local().epoch().get();
        // A running node can change its epoch, and the numbers then start again.
        self.last = if self.last.0 == epoch { (epoch, self.last.1 + 1) } else { (epoch, 1) };
        self.clock = self.clock.saturating_add(1);
        let origin = Origin::new(cx.id, epoch);
        let (ids, parents) = encode_topics(topic.parents());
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
        let payload = self.store.payload(cx.now, &stored);
        let members = cx.node.members().map(|member| member.name().id());
        let others: Vec<MemberId> = members.filter(|&member| cx.is_forwarder(member)).collect();
        // Members that it does not reach fetch it.
        let _unsent = cx.fan_out((cx.id, 0), 0, others, &payload);
        self.deliver(cx, origin);
        self.start_sync(cx);
        Ok(Stamp(header.stamp))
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
            self.deliver(cx, header.origin);
            self.start_sync(cx);
            let previous = header.number.saturating_sub(1);
            if let Some(first) = self.store.first_missing(header.origin, previous) {
                self.fetch(cx, received.peer, header.origin, first, previous);
            }
        }
    }

    /// Delivers the broadcasts of an origin that are next in order.
    fn deliver(&mut self, cx: &mut Context, origin: Origin) {
        while let Some((stored, missed)) = self.store.next(cx.now, origin) {
            let mut inboxes = cx.inboxes.of(stored.topics());
            if stored.expires < self.started + RETENTION {
                inboxes.retain(|&inbox| cx.inboxes.replays(inbox));
            }
            let incoming = incoming(&stored);
            if missed > 0 {
                cx.inboxes.expect(&inboxes, incoming.series, incoming.number, missed);
            }
            cx.deliver(&inboxes, incoming);
        }
    }

    /// Delivers stored broadcasts to a new inbox, if it has the option [`replay`](crate::Inbox::replay).
    pub(crate) fn replay(&self, cx: &mut Context, inbox: u64) {
        if !cx.inboxes.replays(inbox) {
            return;
        }
        for stored in self.store.delivered() {
            if cx.inboxes.of(stored.topics()).contains(&inbox) {
                cx.deliver(&[inbox], incoming(&stored));
            }
        }
    }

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

fn incoming(stored: &Stored) -> Incoming {
    let BroadcastHeader { origin, stamp, topic, count, .. } = stored.header;
    Incoming {
        series: Series { from: origin.member(), topic, to: Audience::All(origin.epoch) },
        number: Number { epoch: 0, count },
        // Any member may have forwarded, and changed, it.
        is_proven: false,
        parents: stored.ids.clone(),
        form: Mark::find(topic, stored.topics()),
        stamp: Some(Stamp(stamp)),
        body: stored.body.clone(),
        run: Run::default(),
    }
}
