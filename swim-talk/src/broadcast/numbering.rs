//! The numbers that this member gives its broadcasts.
//!
//! | number | counts | receivers use it to |
//! |---|---|---|
//! | `number` | all broadcasts of this epoch | deliver in order, and fetch missing ones |
//! | `count` | those of them on one topic | report losses to the inboxes of that topic |
//! | `stamp` | on a Lamport clock | sort the broadcasts of all senders |
//!
//! # Stamps across restarts
//!
//! A process can broadcast before it has joined, and then knows no earlier stamp. So its clock starts at its epoch, in microseconds.
//! That is above the stamps of its earlier runs, unless those have followed a member with a still larger epoch, as on a host whose
//! date is ahead. The clock does not follow the time after the start, so a wrong date matters only until the others have passed it.

use alloc::collections::BTreeMap;

use swim_core::Instant;

use crate::header::{BroadcastHeader, Origin};
use crate::topic::TopicKey;

/// Maximum number of topics with their own counter.
const TOPICS_MAX: usize = 65_536;
/// Number of stamps for each unit of an epoch. No cluster broadcasts that often in a millisecond, and a stamp still fits the 53 bits of a
/// JSON number.
const STAMPS_PER_EPOCH: u64 = 1_000;

#[derive(Default)]
pub(super) struct Numbering {
    /// Logical clock; see [`Stamp`](crate::Stamp).
    clock: u64,
    /// Epoch of the last broadcast.
    epoch: u64,
    /// Number of the last broadcast.
    number: u64,
    /// Time of the first one in that epoch.
    first_at: Instant,
    /// Count of the last broadcast on each topic.
    counts: BTreeMap<TopicKey, u64>,
    /// Count after which new topics start. Larger than 0 after old topics were evicted: receivers ignore numbers that
    /// they have received before.
    base_count: u64,
}

impl Numbering {
    /// Returns the header of the next broadcast of this member.
    pub(super) fn next(&mut self, now: Instant, origin: Origin, topic: TopicKey) -> BroadcastHeader {
        // A running node can change its epoch, and the numbers then start again. So do the counts, because receivers compare the
        // two to find the topics of lost broadcasts.
        if self.epoch != origin.epoch {
            *self = Self { clock: self.clock, epoch: origin.epoch, first_at: now, ..Self::default() };
        }
        self.number += 1;
        self.clock = self.clock.max(origin.epoch.saturating_mul(STAMPS_PER_EPOCH)).saturating_add(1);
        let count = self.next_count(topic);
        let since_first = u32::try_from(now.since(self.first_at).as_millis()).unwrap_or(u32::MAX);
        BroadcastHeader {
            origin,
            number: self.number,
            before: 0,
            stamp: self.clock,
            age: 0,
            since_first,
            topic,
            count,
        }
    }

    /// Returns the epoch and the number of the last broadcast.
    pub(super) fn last(&self) -> (u64, u64) {
        (self.epoch, self.number)
    }

    /// Skips a number that a previous run with the same epoch, or another node with the same name, has used.
    pub(super) fn skip_used(&mut self, epoch: u64, number: u64) {
        let last = if self.epoch == epoch { self.number } else { 0 };
        if number > last {
            self.epoch = epoch;
            self.number = number;
        }
    }

    pub(super) fn follow_stamp(&mut self, stamp: u64) {
        self.clock = self.clock.max(stamp);
    }

    fn next_count(&mut self, topic: TopicKey) -> u64 {
        if self.counts.len() >= TOPICS_MAX && !self.counts.contains_key(&topic) {
            self.base_count = self.counts.values().copied().fold(self.base_count, u64::max);
            self.counts.clear();
        }
        let count = self.counts.entry(topic).or_insert(self.base_count);
        *count += 1;
        *count
    }
}
