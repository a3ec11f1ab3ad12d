//! The broadcasts of the last ten minutes, and the progress of each origin.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use bytes::Bytes;
use swim_core::Instant;

use super::BODY_MAX;
use super::losses::{Circumstances, EXPLAIN_TIME, Tally, Unexplained};
use super::progress::{Action, Candidate, GAP_TIMEOUT, Progress};
use crate::header::{BroadcastHeader, Header, Origin};
use crate::payload::Payload;
use crate::subject::Subject;

/// Time for which a broadcast is stored and delivered after it was sent.
pub(super) const RETENTION: Duration = Duration::from_secs(600);
/// Time after a broadcast in which the next ones are not fetched: a frame takes 2 s at 256 kbit/s.
const ARRIVING_FOR: Duration = Duration::from_millis(2_500);
/// Maximum number of delivered broadcasts.
const COUNT_MAX: usize = 1_024;
/// Maximum number of their bytes.
const BYTES_MAX: usize = 4 << 20;
/// One origin can use the limits divided by this number. A flood then evicts only its own broadcasts.
const SHARES: usize = 4;
/// Maximum number of bytes of the broadcasts that wait for earlier ones, which may still be in a session. They do not count for the
/// other limits.
const WAITING_BYTES_MAX: usize = 8 << 20;
/// Maximum number of origins whose progress is stored.
const ORIGINS_MAX: usize = 16_384;
/// Maximum number of origins with announced broadcasts: those of several full stores.
const ANNOUNCED_MAX: usize = 4 * COUNT_MAX;

#[derive(Default)]
pub(super) struct Store {
    all: BTreeMap<(Origin, u64), Stored>,
    /// Of the delivered ones.
    retained: Amount,
    waiting_bytes: usize,
    origins: BTreeMap<Origin, Record>,
    /// Latest expiry of a broadcast whose origin was forgotten. Broadcasts that expire by then may have been delivered.
    forgotten_until: Instant,
    /// Origins with a stored broadcast that was not delivered yet.
    undelivered: BTreeSet<Origin>,
    /// Origins of which another member has broadcasts that were not delivered here.
    announced: BTreeMap<Origin, Announced>,
    deadlines: BTreeSet<(Instant, StoreDeadline)>,
}

// `origins` is a bounded history, with its `deadlines`.
budgets!(Store {
    returns: [all, retained, waiting_bytes, undelivered, announced],
    stays: [origins, forgotten_until, deadlines]
});

#[derive(Clone, Copy, Default)]
struct Amount {
    count: usize,
    bytes: usize,
}

budgets!(Amount { returns: [count, bytes], stays: [] });

struct Announced {
    last: u64,
    /// Time until which later runs of the sender wait for it. The member that has announced it may have gone.
    until: Instant,
}

#[derive(Clone)]
pub(super) struct Stored {
    pub(super) header: BroadcastHeader,
    pub(super) subject: Subject,
    pub(super) body: Bytes,
    /// Not the time at which it was sent, which may be before the clock of this member started.
    pub(super) expires: Instant,
    received: Instant,
}

/// The state of one origin. It outlasts the stored broadcasts, so that none is delivered twice.
struct Record {
    progress: Progress,
    tally: Tally,
    /// Number of the first broadcast that is stored here, or that is missing although others may store it.
    first: u64,
    /// The latest expiry among the delivered broadcasts.
    latest_expiry: Instant,
    last_received: Instant,
    /// Number of the stored broadcasts.
    count: usize,
    /// Of those that were delivered.
    retained: Amount,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum StoreDeadline {
    Expired(Origin, u64),
    /// The origin stops waiting for missing broadcasts.
    Missing(Origin),
    /// The lost broadcasts of the origin are reported without their topics.
    Unexplained(Origin),
}

impl Stored {
    pub(super) fn new(now: Instant, header: BroadcastHeader, subject: Subject, body: Bytes) -> Self {
        let age = Duration::from_millis(header.age.into());
        Self { header, subject, body, expires: now + RETENTION.saturating_sub(age), received: now }
    }

    /// Returns the approximate size in memory, in bytes.
    fn size(&self) -> usize {
        size_of::<Self>() + self.subject.name().len() + self.body.len()
    }
}

impl Amount {
    fn add(&mut self, bytes: usize) {
        *self = Self { count: self.count + 1, bytes: self.bytes + bytes };
    }

    fn remove(&mut self, bytes: usize) {
        *self = Self { count: self.count - 1, bytes: self.bytes - bytes };
    }

    fn exceeds_share(self, shares: usize) -> bool {
        self.count > COUNT_MAX / shares || self.bytes > BYTES_MAX / shares
    }
}

impl Record {
    fn new(now: Instant, next: u64) -> Self {
        Self {
            progress: Progress::new(next),
            tally: Tally::default(),
            first: next,
            latest_expiry: Instant::ZERO,
            last_received: now,
            count: 0,
            retained: Amount::default(),
        }
    }
}

/// Storage.
impl Store {
    /// Stores a broadcast, also beyond the limits. Returns `false` if it has expired, or may be a duplicate. This member has been in the
    /// cluster since `joined`.
    pub(super) fn add(&mut self, now: Instant, joined: Instant, stored: Stored) -> bool {
        let BroadcastHeader { origin, number, before, age, since_first, .. } = stored.header;
        if self.origins.len() >= ORIGINS_MAX && !self.origins.contains_key(&origin) {
            self.forget_origins();
        }
        if stored.expires <= now.max(self.forgotten_until) {
            return false;
        }
        // `before` lets a new member start with the first broadcast that others still store.
        let is_new = now.since(joined) <= Duration::from_millis(u64::from(age) + u64::from(since_first));
        let next = if is_new { number.saturating_sub(before.into()) } else { number.min(1) };
        let record = self.origins.entry(origin).or_insert_with(|| Record::new(now, next));
        if number < record.progress.next() || self.all.contains_key(&(origin, number)) {
            return false;
        }
        record.last_received = now;
        record.count += 1;
        self.waiting_bytes += stored.size();
        self.deadlines.insert((stored.expires, StoreDeadline::Expired(origin, number)));
        self.all.insert((origin, number), stored);
        self.undelivered.insert(origin);
        true
    }

    /// Forgets the origins that have been idle for longest. Usually their broadcasts have expired everywhere.
    fn forget_origins(&mut self) {
        // At most twice `COUNT_MAX` origins have a stored broadcast, so there are enough others.
        let idle = self.origins.iter().filter(|(_, record)| record.count == 0);
        let mut idle: Vec<_> = idle.map(|(&origin, record)| (record.last_received, origin)).collect();
        idle.sort_unstable();
        // Many at once, because the search takes long.
        for (last_received, origin) in idle.into_iter().take(ORIGINS_MAX / 8) {
            self.origins.remove(&origin);
            self.forgotten_until = self.forgotten_until.max(last_received + RETENTION);
        }
    }

    /// Treats a stored broadcast as sent now.
    pub(super) fn reset_age(&mut self, now: Instant, origin: Origin, number: u64) {
        let Some(stored) = self.all.get_mut(&(origin, number)) else { return };
        self.deadlines.remove(&(stored.expires, StoreDeadline::Expired(origin, number)));
        stored.expires = now + RETENTION;
        self.deadlines.insert((stored.expires, StoreDeadline::Expired(origin, number)));
    }

    /// Returns whether another broadcast with a body of this length fits the share of an origin.
    pub(super) fn has_room(&self, origin: Origin, len: usize) -> bool {
        let size = size_for(len);
        let fits = |record: &Record| {
            let mut retained = record.retained;
            retained.add(size);
            !retained.exceeds_share(SHARES)
        };
        self.origins.get(&origin).is_none_or(fits)
    }

    /// Returns the oldest broadcast of this origin if that exceeds its share, or the oldest of all if they exceed the
    /// limits.
    pub(super) fn next_to_evict(&self, origin: Origin) -> Option<(Origin, u64)> {
        let record = self.origins.get(&origin)?;
        if record.retained.count > 1 && record.retained.exceeds_share(SHARES) {
            return Some((origin, self.oldest(origin)?));
        } else if self.waiting_bytes > WAITING_BYTES_MAX || self.undelivered.len() > COUNT_MAX {
            return self.waiting(origin).next().map(|(&key, _)| key);
        } else if !self.retained.exceeds_share(1) {
            return None;
        }
        self.deadlines.iter().find_map(|&(_, deadline)| match deadline {
            StoreDeadline::Expired(origin, number) if self.is_delivered(origin, number) => {
                Some((origin, number))
            }
            _ => None,
        })
    }

    fn is_delivered(&self, origin: Origin, number: u64) -> bool {
        self.origins.get(&origin).is_some_and(|record| number < record.progress.next())
    }

    fn waiting(&self, origin: Origin) -> impl Iterator<Item = (&(Origin, u64), &Stored)> {
        let next = self.origins.get(&origin).map_or(0, |record| record.progress.next());
        self.all.range((origin, next)..=(origin, u64::MAX))
    }

    /// Returns the last broadcast of an origin that has waited for as long as a gap may last, or 0.
    pub(super) fn last_overdue(&self, now: Instant, origin: Origin) -> u64 {
        let overdue = self.waiting(origin).filter(|(_, stored)| now.since(stored.received) >= GAP_TIMEOUT);
        overdue.last().map_or(0, |(&(_, number), _)| number)
    }

    /// Removes a broadcast that was delivered.
    pub(super) fn remove(&mut self, origin: Origin, number: u64) {
        let Some(stored) = self.all.remove(&(origin, number)) else {
            return violated!("only stored broadcasts are removed");
        };
        self.deadlines.remove(&(stored.expires, StoreDeadline::Expired(origin, number)));
        self.retained.remove(stored.size());
        if let Some(record) = self.origins.get_mut(&origin) {
            record.first = record.first.max(number.saturating_add(1));
            record.count -= 1;
            record.retained.remove(stored.size());
        }
    }

    /// Returns the number up to which no broadcast of this member is stored.
    pub(super) fn last_discarded(&self, origin: Origin) -> u64 {
        self.origins.get(&origin).map_or(0, |record| record.first.saturating_sub(1))
    }

    fn oldest(&self, origin: Origin) -> Option<u64> {
        self.all.range((origin, 0)..=(origin, u64::MAX)).next().map(|(&(_, number), _)| number)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        self.deadlines.first().map(|&(at, _)| at)
    }

    /// Removes and returns a deadline that has passed.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<StoreDeadline> {
        if self.next_deadline()? > now {
            return None;
        }
        self.deadlines.pop_first().map(|(_, deadline)| deadline)
    }
}

/// Sending.
impl Store {
    /// Returns the message with a broadcast, with its current age.
    pub(super) fn payload(&self, now: Instant, stored: &Stored) -> Payload {
        let Stored { header, subject, body, expires, .. } = stored;
        let age = RETENTION.saturating_sub(expires.since(now)).as_millis();
        // Those that are missing here count, too. A receiver would otherwise start after them, and not report their loss.
        let first = self.origins.get(&header.origin).map(|record| record.first);
        let oldest = self.oldest(header.origin).into_iter().chain(first).min();
        let before = oldest.map_or(0, |oldest| header.number.saturating_sub(oldest));
        let header = BroadcastHeader {
            age: u32::try_from(age).unwrap_or(u32::MAX),
            before: u16::try_from(before).unwrap_or(u16::MAX),
            ..*header
        };
        Payload::with_subject(Header::Broadcast(header), subject.clone(), body.clone())
    }

    /// Returns the messages with the broadcasts `first..=last` of an origin, as far as they are stored.
    pub(super) fn payloads(&self, now: Instant, origin: Origin, first: u64, last: u64) -> Vec<Payload> {
        let range = if first <= last { (origin, first)..=(origin, last) } else { return Vec::new() };
        self.all.range(range).map(|(_, stored)| self.payload(now, stored)).collect()
    }

    /// Returns whether broadcasts of an origin have just arrived, without a gap.
    pub(super) fn is_arriving(&self, now: Instant, origin: Origin) -> bool {
        let Some(record) = self.origins.get(&origin) else { return false };
        record.progress.waits_until().is_none() && now.since(record.last_received) < ARRIVING_FOR
    }

    /// Returns the first broadcast up to `last` that was neither delivered nor is stored.
    pub(super) fn first_missing(&self, origin: Origin, last: u64) -> Option<u64> {
        let next = self.origins.get(&origin).map_or(0, |record| record.progress.next());
        (next..=last).find(|&number| !self.all.contains_key(&(origin, number)))
    }

    /// Returns the last stored broadcast of the runs before this one.
    pub(super) fn last_before(&self, origin: Origin) -> Option<(Origin, u64)> {
        let Range { start, end } = earlier_runs(origin);
        self.all.range((start, 0)..(end, 0)).next_back().map(|(&key, _)| key)
    }

    /// Returns the last broadcast of each origin that was delivered, those with recent activity first.
    pub(super) fn frontier(&self) -> Vec<(Origin, u64)> {
        let stored = self.origins.iter().filter(|(_, record)| record.count > 0);
        let mut frontier: Vec<_> =
            stored.map(|(&origin, record)| (record.last_received, origin, record.progress.next())).collect();
        frontier.sort_unstable_by(|a, b| b.cmp(a));
        frontier.into_iter().map(|(_, origin, next)| (origin, next.saturating_sub(1))).collect()
    }
}

/// Delivery.
impl Store {
    /// Records that another member has broadcasts up to `last` which are missing here, so that later runs wait for them.
    pub(super) fn announce(&mut self, now: Instant, origin: Origin, last: u64) {
        if self.announced.len() >= ANNOUNCED_MAX {
            // That can cost the order of runs, but no broadcast.
            self.announced.clear();
        }
        let announced = self.announced.entry(origin).or_insert(Announced { last, until: now });
        announced.last = announced.last.max(last);
        announced.until = now + GAP_TIMEOUT;
    }

    /// Stops waiting for the announced broadcasts of the runs before this one.
    pub(super) fn forget_announced_before(&mut self, origin: Origin) {
        self.announced.retain(|run, _| !earlier_runs(origin).contains(run));
    }

    /// Returns the runs of this origin's sender that have undelivered broadcasts, the earliest first.
    pub(super) fn undelivered_runs(&self, origin: Origin) -> Vec<Origin> {
        let sender = origin.member();
        self.undelivered.range(Origin::new(sender, 0)..=Origin::new(sender, u64::MAX)).copied().collect()
    }

    pub(super) fn is_only_undelivered(&self, origin: Origin) -> bool {
        self.undelivered.len() == 1 && self.undelivered.first() == Some(&origin)
    }

    fn is_behind_earlier_run(&self, now: Instant, origin: Origin) -> bool {
        // Both first checks avoid a search for each broadcast.
        if !self.is_only_undelivered(origin) && self.undelivered.range(earlier_runs(origin)).next().is_some()
        {
            return true;
        }
        !self.announced.is_empty()
            && self.announced.range(earlier_runs(origin)).any(|(_, announced)| now < announced.until)
    }

    /// Returns the next broadcast of an origin to deliver, and the number of lost ones before it. Those up to
    /// the number `due` do not wait.
    pub(super) fn next(&mut self, now: Instant, origin: Origin, due: u64) -> Option<(Stored, u64)> {
        let is_behind_earlier_run = self.is_behind_earlier_run(now, origin);
        let record = self.origins.get_mut(&origin)?;
        let Some((&(_, number), stored)) =
            self.all.range((origin, record.progress.next())..=(origin, u64::MAX)).next()
        else {
            self.undelivered.remove(&origin);
            return None;
        };
        if let Some(until) = record.progress.waits_until() {
            self.deadlines.remove(&(until, StoreDeadline::Missing(origin)));
        }
        let action =
            record.progress.step(now, Candidate { number, is_due: number <= due, is_behind_earlier_run });
        if let Some(until) = record.progress.waits_until() {
            self.deadlines.insert((until, StoreDeadline::Missing(origin)));
        }
        let Action::Deliver { lost } = action else { return None };
        self.waiting_bytes -= stored.size();
        self.retained.add(stored.size());
        record.retained.add(stored.size());
        if self.announced.get(&origin).is_some_and(|announced| announced.last <= number) {
            self.announced.remove(&origin);
        }
        // An age omits the time in transit. If a broadcast seemed older than the one before it, a new member could
        // deliver that one, and skip this one as older than its start.
        record.latest_expiry = record.latest_expiry.max(stored.expires);
        Some((Stored { expires: record.latest_expiry, ..stored.clone() }, lost))
    }

    /// Returns the delivered broadcasts that are still stored, in the order on which all members agree.
    pub(super) fn delivered(&self) -> Vec<Stored> {
        let all = self.all.iter().filter(|&(&(origin, number), _)| self.is_delivered(origin, number));
        let mut delivered: Vec<(u64, &Stored)> = Vec::new();
        for (_, stored) in all {
            let BroadcastHeader { origin, mut stamp, .. } = stored.header;
            // A later run can have lower stamps. The order of its sender comes first.
            if let Some(&(previous_stamp, previous)) = delivered.last()
                && previous.header.origin.member() == origin.member()
            {
                stamp = stamp.max(previous_stamp);
            }
            delivered.push((stamp, stored));
        }
        // The sort is stable, so equal stamps stay ordered by origin and number.
        delivered.sort_by_key(|&(stamp, _)| stamp);
        delivered.into_iter().map(|(_, stored)| stored.clone()).collect()
    }
}

/// Losses.
impl Store {
    /// Records a delivered broadcast. Returns how many lost ones were on its topic.
    pub(super) fn tally(
        &mut self,
        now: Instant,
        Stored { header, subject, .. }: &Stored,
        circumstances: Circumstances,
        was_fetched: impl FnOnce() -> bool,
    ) -> u64 {
        let Some(Record { tally, .. }) = self.origins.get_mut(&header.origin) else {
            violated!("a delivered broadcast has a record");
            return 0;
        };
        let was_open = tally.is_open();
        let lost_on_topic = tally.on_delivery(header, subject, circumstances, was_fetched);
        if tally.is_open() && !was_open {
            self.deadlines.insert((now + EXPLAIN_TIME, StoreDeadline::Unexplained(header.origin)));
        }
        lost_on_topic
    }

    /// Counts the broadcasts up to `last` that were not delivered as lost. Of an unknown origin, they start at `first`.
    pub(super) fn give_up(&mut self, now: Instant, origin: Origin, first: u64, last: u64) {
        if self.origins.len() >= ORIGINS_MAX && !self.origins.contains_key(&origin) {
            self.forget_origins();
        }
        let record = self.origins.entry(origin).or_insert_with(|| Record::new(now, first));
        let lost = record.progress.skip_through(last);
        if lost > 0 {
            if !record.tally.is_open() {
                self.deadlines.insert((now + EXPLAIN_TIME, StoreDeadline::Unexplained(origin)));
            }
            record.first = record.first.max(record.progress.next());
            record.tally.on_given_up(lost);
        }
    }

    /// Returns the lost broadcasts of an origin that no later one has explained.
    pub(super) fn take_unexplained(&mut self, now: Instant, origin: Origin) -> Option<Box<Unexplained>> {
        let is_arriving = self.is_arriving(now, origin) || self.announced.contains_key(&origin);
        let record = self.origins.get_mut(&origin)?;
        let mut unexplained = record.tally.settle()?;
        // Half of each limit, if the rest may still be on its way. For all origins together, that is not known.
        let factor = if is_arriving || record.progress.waits_until().is_some() { 2 } else { 1 };
        let fills_share = factor * record.count >= COUNT_MAX / SHARES
            || factor * record.retained.bytes + size_for(BODY_MAX) > BYTES_MAX / SHARES;
        let is_full =
            2 * self.all.len() >= COUNT_MAX || 2 * (self.retained.bytes + self.waiting_bytes) >= BYTES_MAX;
        if !fills_share && !is_full {
            unexplained.before_first = None;
        }
        Some(unexplained)
    }
}

/// Returns the largest size of a stored broadcast with a body of this length, in bytes.
fn size_for(len: usize) -> usize {
    size_of::<Stored>() + crate::topic::NAME_MAX + len
}

/// Returns the origins of the same sender with a lower epoch.
fn earlier_runs(origin: Origin) -> Range<Origin> {
    Origin::new(origin.member(), 0)..origin
}
