//! Messages to all members, including those that are cut off for up to ten minutes.
//!
//! ```text
//!  broadcast ──► numbering ──► store ──► progress ──► inboxes
//!                               │ ▲
//!      to all live members, and │ │ from the sender, a forwarder,
//!        in response to a fetch ▼ │ or a fetch that `sync` has sent
//! ```
//!
//! Each member keeps the broadcasts of that time in its [`store`]. [`progress`] decides when each is delivered, and when a missing one
//! is given up, and [`losses`] which inboxes report that. [`sync`] finds and fetches the missing ones.
//! [`numbering`] has the counters of the sender, and [`absent`] the members that it could not send to.

mod absent;
mod losses;
mod numbering;
mod progress;
mod store;
mod sync;

use alloc::vec::Vec;

use bytes::Bytes;
use swim_core::{Instant, MemberId, State};

use self::absent::Absent;
use self::losses::{BeforeFirst, Circumstances};
use self::numbering::Numbering;
use self::store::{RETENTION, Store, StoreDeadline, Stored};
use self::sync::SyncState;
use crate::context::Context;
use crate::deadline::earliest;
use crate::dest::SendError;
use crate::header::{BroadcastHeader, Header, Origin};
use crate::inbox::Incoming;
use crate::loss_cause::LossCause;
use crate::message::Stamp;
use crate::payload::{Payload, Received};
use crate::subject::Subject;
use crate::topic::TopicId;

/// Maximum length of a body, in bytes. Small, because every member stores it for ten minutes.
const BODY_MAX: usize = 64 * 1024;
/// Number of bytes that a queued one takes besides its body, with the ids of 400 further receivers.
const OVERHEAD_MAX: usize = 4 << 10;

pub(crate) struct Broadcasts {
    store: Store,
    /// Time at which this member started. Earlier broadcasts are only delivered to inboxes with
    /// [`replay`](crate::SubscribeOptions::replay).
    started: Instant,
    /// The time of its join, or of its start.
    joined: Instant,
    numbering: Numbering,
    sync: SyncState,
    absent: Absent,
    /// Number of broadcasts of this member since it began to join. They are stored, and sent after the join.
    before_join: u64,
}

// `numbering`, `sync` and `absent` have bounded histories.
budgets!(Broadcasts { returns: [store], stays: [started, joined, numbering, sync, absent, before_join] });

impl Broadcasts {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            store: Store::default(),
            started: now,
            joined: now,
            numbering: Numbering::default(),
            sync: SyncState::default(),
            absent: Absent::default(),
            before_join: 0,
        }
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
        let origin = local_origin(cx);
        // It would evict one that no other member has.
        if cx.is_joining() && !self.store.has_room(origin, body.len()) {
            return Err(SendError::Full);
        }
        // Beyond a queue, a burst would not be retained either. A suspected member fetches what it can.
        let lacking = cx.links.lacking_room_for_broadcast(cx.now, OVERHEAD_MAX + body.len());
        if lacking.into_iter().any(|id| cx.node.member_by_id(id).is_some_and(|it| it.state() == State::Alive))
        {
            return Err(SendError::Full);
        }
        let header = self.numbering.next(cx.now, origin, topic.raw());
        let stored = Stored::new(cx.now, header, Subject::new(topic, name), body);
        // As a new member, because an earlier process may have used the numbers before it.
        self.store.add(cx.now, cx.now, stored.clone());
        self.deliver(cx, origin);
        if header.number == 1 {
            self.note_dead(cx);
        }
        if cx.is_joining() {
            self.before_join += 1;
        } else {
            self.send_to_all(cx, &self.store.payload(cx.now, &stored));
        }
        self.start_sync(cx);
        Ok(Stamp(header.stamp))
    }

    pub(crate) fn count_before_join(&self) -> u64 {
        self.before_join
    }

    /// Sends the broadcasts that have waited for the join.
    pub(crate) fn send_after_join(&mut self, cx: &mut Context) {
        self.joined = cx.now;
        self.renew_waiting(cx);
        let count = core::mem::take(&mut self.before_join);
        self.send_last(cx, count);
    }

    /// Treats the broadcasts that wait for the join as sent now. Members skip what is older than their start, and the seed may
    /// have started just now.
    fn renew_waiting(&mut self, cx: &Context) {
        let (epoch, last) = self.numbering.last();
        for number in (last + 1).saturating_sub(self.before_join)..=last {
            self.store.reset_age(cx.now, Origin::new(cx.id, epoch), number);
        }
    }

    fn send_to_all(&mut self, cx: &mut Context, payload: &Payload) {
        let Header::Broadcast(BroadcastHeader { origin, number, .. }) = payload.header else {
            return violated!("it is a broadcast");
        };
        let members = cx.node.members().map(|member| member.name().id());
        let others: Vec<MemberId> = members.filter(|&member| cx.is_forwarder(member)).collect();
        for member in cx.fan_out((cx.id, 0), others, payload) {
            // It fetches the broadcast, if a member that has it stays.
            cx.lose(member, payload.cargo, LossCause::QueueFull);
            self.absent.add(cx, member, origin, number);
        }
    }

    /// Sends the last broadcasts of this member to all. Returns how many of them were still stored.
    pub(crate) fn send_last(&mut self, cx: &mut Context, count: u64) -> u64 {
        let (epoch, last) = self.numbering.last();
        let mut sent = 0;
        for payload in
            self.store.payloads(cx.now, Origin::new(cx.id, epoch), (last + 1).saturating_sub(count), last)
        {
            self.send_to_all(cx, &payload);
            sent += 1;
        }
        sent
    }

    pub(crate) fn on_broadcast(&mut self, cx: &mut Context, received: Received, header: BroadcastHeader) {
        let Some(subject) = received.subject else { return violated!("a broadcast has a subject") };
        if header.origin == local_origin(cx) {
            self.numbering.skip_used(header.origin.epoch, header.number);
        }
        let stored = Stored::new(cx.now, header, subject, received.body);
        if self.store.add(cx.now, if cx.is_joining() { cx.now } else { self.joined }, stored) {
            self.numbering.follow_stamp(header.stamp);
            self.deliver(cx, header.origin);
            self.start_sync(cx);
            let previous = header.number.saturating_sub(1);
            if let Some(first) = self.store.first_missing(header.origin, previous) {
                self.fetch(cx, received.from, header.origin, first, previous);
            }
        }
    }

    /// Removes the oldest broadcasts until the limits are met again, after one of this origin was added.
    fn evict(&mut self, cx: &mut Context, added: Origin) {
        while let Some((origin, number)) = self.store.next_to_evict(added) {
            self.remove(cx, origin, number);
        }
    }

    /// Removes a broadcast from the store, and delivers it first if it still waits.
    fn remove(&mut self, cx: &mut Context, origin: Origin, number: u64) {
        // Otherwise it would leave a gap that no other store can fill, and those behind it would wait until they
        // are removed, too.
        self.deliver_through(cx, origin, number);
        self.store.remove(origin, number);
    }

    /// Delivers the broadcasts that are next in order, of all runs of this origin's sender, and evicts old ones.
    fn deliver(&mut self, cx: &mut Context, origin: Origin) {
        self.deliver_through(cx, origin, 0);
        self.evict(cx, origin);
    }

    /// Like [`deliver`](Self::deliver), but those of this origin up to the number `due` do not wait.
    fn deliver_through(&mut self, cx: &mut Context, origin: Origin, due: u64) {
        // The usual case needs no list.
        if self.store.is_only_undelivered(origin) {
            return self.deliver_run(cx, origin, due);
        }
        for run in self.store.undelivered_runs(origin) {
            self.deliver_run(cx, run, if run == origin { due } else { 0 });
        }
    }

    fn deliver_run(&mut self, cx: &mut Context, run: Origin, due: u64) {
        while let Some((stored, lost)) = self.store.next(cx.now, run, due) {
            self.deliver_to_inboxes(cx, &stored, lost);
        }
    }

    /// Delivers a broadcast, and reports this many before it as lost. This is the only place where broadcasts are given up.
    fn deliver_to_inboxes(&mut self, cx: &mut Context, stored: &Stored, lost: u64) {
        let mut inboxes = cx.inboxes.receiving(&stored.subject.topic, None);
        let is_before_start = stored.expires < self.started + RETENTION;
        if is_before_start {
            inboxes.retain(|&inbox| cx.inboxes.replays(inbox));
        }
        let incoming = incoming(stored);
        let was_fetched = || self.sync.has_fetched(stored.header.origin);
        let lost_on_topic =
            self.store.tally(cx.now, stored, Circumstances { lost, is_before_start }, was_fetched);
        cx.report_missed(&inboxes, &incoming, lost_on_topic, LossCause::Expired);
        cx.deliver(&inboxes, incoming);
        cx.inboxes.recycle(inboxes);
    }

    /// Reports the lost broadcasts of an origin that no later one has explained.
    fn report_unexplained(&mut self, cx: &mut Context, origin: Origin) {
        let Some(unexplained) = self.store.take_unexplained(cx.now, origin) else { return };
        let mut after_start = if unexplained.is_after_start { unexplained.count } else { 0 };
        let before_start = unexplained.count - after_start;
        if let Some(BeforeFirst { subject, on_topic, on_others }) = unexplained.before_first {
            let inboxes = cx.inboxes.receiving(&subject.topic, None);
            let like =
                Incoming { stamp: Some(Stamp(0)), ..Incoming::new(origin.member(), subject, Bytes::new()) };
            cx.report_missed(&inboxes, &like, on_topic, LossCause::Expired);
            after_start += on_others;
        }
        for inbox in cx.inboxes.ids() {
            let count = if cx.inboxes.replays(inbox) { after_start + before_start } else { after_start };
            cx.report_unknown(inbox, origin.member(), count);
        }
    }

    /// Delivers stored broadcasts to a new inbox, if it has the option [`replay`](crate::SubscribeOptions::replay).
    pub(crate) fn replay(&self, cx: &mut Context, inbox: u64) {
        if !cx.inboxes.replays(inbox) {
            return;
        }
        for stored in self.store.delivered() {
            if cx.inboxes.receiving(&stored.subject.topic, None).contains(&inbox) {
                cx.deliver(&[inbox], incoming(&stored));
            }
        }
    }

    #[inline]
    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        earliest(self.store.next_deadline(), self.sync.next_round)
    }

    pub(crate) fn handle_timeout(&mut self, cx: &mut Context) {
        while let Some(deadline) = self.store.take_due(cx.now) {
            match deadline {
                StoreDeadline::Expired(origin, number) => self.remove(cx, origin, number),
                StoreDeadline::Unexplained(origin) => self.report_unexplained(cx, origin),
                StoreDeadline::Missing(origin) => {
                    // Earlier runs that wait for the same broadcasts then go first.
                    self.store.forget_announced_before(origin);
                    // Several gaps have waited at the same time.
                    self.deliver_through(cx, origin, self.store.last_overdue(cx.now, origin));
                    self.deliver(cx, origin);
                    // The frontier has advanced, and this member may have the only copies.
                    self.start_sync(cx);
                }
            }
        }
        self.continue_sync(cx);
    }
}

fn local_origin(cx: &Context) -> Origin {
    Origin::new(cx.id, cx.node.local().epoch().get())
}

/// Returns a broadcast for its inboxes. It is not proven, because any member may have forwarded, and changed, it.
fn incoming(Stored { header, subject, body, .. }: &Stored) -> Incoming {
    Incoming {
        stamp: Some(Stamp(header.stamp)),
        ..Incoming::new(header.origin.member(), subject.clone(), body.clone())
    }
}
