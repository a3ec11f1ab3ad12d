//! The records of state channels: for each channel, the last write that this node knows.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::hash::Hasher as _;
use core::ops::Bound;
use core::time::Duration;

use siphasher::sip::SipHasher13;
use swim_codec::limits::{BUCKETS, SUM_LEN};
use swim_codec::{Bucket, Buckets, ChannelMessage, ChannelRecord, Digest, FrameWriter, MemberId, Name};

use crate::machine::Instant;
use crate::members::containers::Slab;
use crate::members::row::{Row, RowRef};
use crate::pace::{Changes, Class};

/// Number of state channels with a value, from which a member creates no further one.
pub const CHANNELS_MAX: usize = 1_024;
/// Stamps in a millisecond. A write takes the last one. The wire and snapshots have stamps in this unit.
pub(crate) const PER_MILLISECOND: u64 = 4;
/// Number of records, with those of removed channels, from which a member creates no further one.
const CREATED_MAX: usize = 4 * CHANNELS_MAX;
/// Number of records beyond which old tombstones are dropped.
const KEPT_MAX: usize = CREATED_MAX / 2;
/// Maximum number of records. It leaves room for those that were created on both sides of a partition.
const RECORDS_MAX: usize = 2 * CREATED_MAX;

/// The value of a state channel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Channel<'a> {
    /// Name of the channel.
    pub name: &'a str,
    /// Member that has set it. It may have left long ago.
    pub writer: &'a Name,
    /// The value.
    pub value: &'a [u8],
}

/// Index of a record in [`ChannelTable`].
pub(crate) type RecordIndex = u32;

/// A write to a channel. Of two, the larger [`rank`](Self::rank) wins.
#[derive(Clone)]
pub(crate) struct Record {
    pub(crate) channel: Arc<str>,
    pub(crate) writer: Name,
    pub(crate) stamp: u64,
    /// `None` is a tombstone: the channel was removed.
    pub(crate) value: Option<Arc<[u8]>>,
    pub(crate) age: Age,
}

/// Time since a write. It is not an [`Instant`], because the write may be older than the clock of this node.
#[derive(Clone, Copy)]
pub(crate) struct Age {
    pub(crate) was: Duration,
    pub(crate) at: Instant,
}

impl Age {
    /// Returns the age of a write that is made now.
    pub(crate) fn new(now: Instant) -> Self {
        Self { was: Duration::ZERO, at: now }
    }

    pub(crate) fn get(self, now: Instant) -> Duration {
        self.was.saturating_add(now.since(self.at))
    }
}

impl Record {
    /// Returns `None` if the name of the writer is invalid.
    pub(crate) fn received(record: &ChannelRecord<'_>, now: Instant) -> Option<Self> {
        Some(Self {
            channel: record.channel.into(),
            writer: Name::new(record.writer).ok()?,
            stamp: record.stamp,
            value: record.value.map(Arc::from),
            age: Age { was: Duration::from_millis(record.age_ms), at: now },
        })
    }

    /// The value decides between forged records, so that all nodes keep the same one.
    pub(crate) fn rank(&self) -> (u64, MemberId, Option<&[u8]>) {
        (self.stamp, self.writer.id(), self.value.as_deref())
    }

    pub(crate) fn message(&self, now: Instant) -> ChannelRecord<'_> {
        let age_ms = u64::try_from(self.age.get(now).as_millis()).unwrap_or(u64::MAX);
        ChannelRecord::new(&self.channel, self.writer.as_str(), self.stamp, age_ms, self.value.as_deref())
    }

    fn as_channel(&self) -> Option<Channel<'_>> {
        Some(Channel { name: &self.channel, writer: &self.writer, value: self.value.as_deref()? })
    }

    fn hash(&self) -> u64 {
        let mut hasher = SipHasher13::new();
        hasher.write(self.writer.id().as_bytes());
        hasher.write(&self.stamp.to_le_bytes());
        hasher.write(self.channel.as_bytes());
        // These bytes do not occur in UTF-8, so they separate the name from the value.
        hasher.write(&[if self.value.is_some() { 0xff } else { 0xfe }]);
        hasher.write(self.value.as_deref().unwrap_or_default());
        hasher.finish()
    }
}

struct Entry {
    record: Record,
    /// Stands for the writer once the table of members has forgotten it.
    writer: Row,
    bucket: Bucket,
    /// Time from which anti-entropy spreads it instead of gossip.
    gossip_until: Instant,
    /// `None` until the first write is recorded.
    changes: Option<Changes>,
}

/// Result of merging a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Merge {
    Adopted(RecordIndex),
    /// The same write is known.
    Equal,
    /// A later write is known.
    Outdated,
    /// The channel is new, and the table is full.
    Full,
}

#[derive(Default)]
pub(crate) struct ChannelTable {
    entries: Slab<Entry>,
    by_name: BTreeMap<Arc<str>, RecordIndex>,
    /// Sum of the hashes of the records in each bucket. Empty before the first record.
    sums: Vec<u64>,
    checksum: u64,
    /// Number of records with a value.
    values: usize,
    /// Number of adopted records so far.
    version: u64,
}

/// Queries.
impl ChannelTable {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub(crate) fn version(&self) -> u64 {
        self.version
    }

    pub(crate) fn index_of(&self, channel: &str) -> Option<RecordIndex> {
        self.by_name.get(channel).copied()
    }

    pub(crate) fn get(&self, index: RecordIndex) -> Option<&Record> {
        Some(&self.entries.get(index)?.record)
    }

    pub(crate) fn find(&self, channel: &str) -> Option<&Record> {
        self.get(self.index_of(channel)?)
    }

    /// Returns a row with only the name of the writer of a channel.
    pub(crate) fn forgotten_writer(&self, channel: &str) -> Option<RowRef<'_>> {
        Some(RowRef::without_extra(&self.entries.get(self.index_of(channel)?)?.writer))
    }

    pub(crate) fn records(&self) -> impl Iterator<Item = &Record> {
        self.by_name.values().filter_map(|&index| self.get(index))
    }

    pub(crate) fn channel(&self, name: &str) -> Option<Channel<'_>> {
        self.find(name)?.as_channel()
    }

    pub(crate) fn channels<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = Channel<'a>> {
        let from = self.by_name.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        from.take_while(move |(name, _)| name.starts_with(prefix))
            .filter_map(|(_, &index)| self.get(index)?.as_channel())
    }

    /// Returns whether this node may write to a channel. One that has a value can always be written.
    pub(crate) fn has_room_for(&self, channel: &str, is_removal: bool) -> bool {
        let has_room_for_value = is_removal || self.values < CHANNELS_MAX;
        match self.find(channel) {
            Some(known) => known.value.is_some() || has_room_for_value,
            None => has_room_for_value && self.by_name.len() < CREATED_MAX,
        }
    }

    pub(crate) fn class(&self, index: RecordIndex, now: Instant) -> Class {
        self.entries.get(index).and_then(|entry| entry.changes).unwrap_or_default().class(now)
    }

    /// Returns a record that is still gossiped.
    pub(crate) fn for_gossip(&self, index: RecordIndex, now: Instant) -> Option<&Record> {
        let entry = self.entries.get(index)?;
        if now < entry.gossip_until { Some(&entry.record) } else { None }
    }
}

/// Changes.
impl ChannelTable {
    pub(crate) fn merge(&mut self, offered: Record) -> Merge {
        let hash = offered.hash();
        let has_value = offered.value.is_some();
        let known =
            self.index_of(&offered.channel).and_then(|index| Some((index, self.entries.get_mut(index)?)));
        let (index, bucket, replaced_hash) = match known {
            Some((_, entry)) if offered.rank() < entry.record.rank() => return Merge::Outdated,
            Some((_, entry)) if offered.rank() == entry.record.rank() => {
                // Each transfer makes a record look younger, so the larger age is closer to the truth.
                if offered.age.was > entry.record.age.get(offered.age.at) {
                    entry.record.age = offered.age;
                }
                return Merge::Equal;
            }
            Some((index, entry)) => {
                entry.writer = Row::forgotten(offered.writer.clone(), offered.age.at);
                let replaced = core::mem::replace(&mut entry.record, offered);
                self.values -= usize::from(replaced.value.is_some());
                (index, entry.bucket, replaced.hash())
            }
            None if self.by_name.len() >= RECORDS_MAX => return Merge::Full,
            None => {
                let (channel, bucket) = (offered.channel.clone(), bucket_of(&offered.channel));
                let writer = Row::forgotten(offered.writer.clone(), offered.age.at);
                let index = self.entries.insert(Entry {
                    record: offered,
                    writer,
                    bucket,
                    gossip_until: Instant::ZERO,
                    changes: None,
                });
                self.by_name.insert(channel, index);
                (index, bucket, 0)
            }
        };
        self.add_to_sum(bucket, hash.wrapping_sub(replaced_hash));
        self.values += usize::from(has_value);
        self.version += 1;
        Merge::Adopted(index)
    }

    /// Counts an adopted record towards the [`Class`] of its channel.
    pub(crate) fn record_write(&mut self, index: RecordIndex, now: Instant) {
        match self.entries.get_mut(index).map(|entry| &mut entry.changes) {
            Some(Some(changes)) => changes.record(now),
            Some(first) => *first = Some(Changes::default()),
            None => violated!("an adopted record is stored"),
        }
    }

    pub(crate) fn set_gossip_until(&mut self, index: RecordIndex, until: Instant) {
        if let Some(entry) = self.entries.get_mut(index) {
            entry.gossip_until = until;
        }
    }

    /// Returns the tombstones of at least this age for which there is no room, with their stamps. All members choose the same ones.
    pub(crate) fn surplus_tombstones(&self, age: Duration, now: Instant) -> Vec<(u64, Arc<str>)> {
        let Some(surplus @ 1..) = self.by_name.len().checked_sub(KEPT_MAX) else { return Vec::new() };
        let expired = self.records().filter(|record| record.value.is_none() && record.age.get(now) >= age);
        let mut expired: Vec<_> = expired.map(|record| (record.stamp, record.channel.clone())).collect();
        expired.sort_unstable();
        expired.truncate(surplus);
        expired
    }

    pub(crate) fn forget(&mut self, channel: &str) {
        if let Some(entry) = self.by_name.remove(channel).and_then(|index| self.entries.remove(index)) {
            self.values -= usize::from(entry.record.value.is_some());
            self.add_to_sum(entry.bucket, entry.record.hash().wrapping_neg());
        }
    }

    fn add_to_sum(&mut self, bucket: Bucket, change: u64) {
        self.sums.resize(BUCKETS, 0);
        self.sums[bucket.number()] = self.sums[bucket.number()].wrapping_add(change);
        self.checksum = self.checksum.wrapping_add(change);
    }
}

/// Comparing and sending.
impl ChannelTable {
    pub(crate) fn checksum(&self) -> u64 {
        self.checksum
    }

    fn sum(&self, bucket: Bucket) -> u32 {
        let [a, b, c, d, ..] = self.sums.get(bucket.number()).map_or([0; 8], |sum| sum.to_be_bytes());
        u32::from_be_bytes([a, b, c, d])
    }

    pub(crate) fn write_digest(&self, frame: &mut FrameWriter<'_>) -> bool {
        let mut sums = Vec::with_capacity(BUCKETS * SUM_LEN);
        for bucket in Bucket::all() {
            sums.extend(self.sum(bucket).to_be_bytes());
        }
        frame.push_channel(&ChannelMessage::Digest(Digest { sums: &sums }))
    }

    pub(crate) fn differing(&self, digest: &Digest<'_>) -> Buckets {
        digest.sums().filter(|&(bucket, sum)| sum != self.sum(bucket)).map(|(bucket, _)| bucket).collect()
    }

    /// Returns the records of some buckets, bucket by bucket. A transfer that ends early then leaves fewer that differ.
    pub(crate) fn in_buckets(&self, buckets: Buckets) -> Vec<RecordIndex> {
        let all = self.by_name.values().filter_map(|&index| Some((self.entries.get(index)?.bucket, index)));
        let mut found: Vec<_> = all.filter(|&(bucket, _)| buckets.contains(bucket)).collect();
        found.sort_unstable();
        found.into_iter().map(|(_, index)| index).collect()
    }

    /// Moves records from the end of a list to a frame, as many as fit.
    pub(crate) fn write_records(
        &self,
        list: &mut Vec<RecordIndex>,
        now: Instant,
        frame: &mut FrameWriter<'_>,
    ) {
        while let Some(&index) = list.last() {
            if let Some(record) = self.get(index)
                && !frame.push_channel(&ChannelMessage::Record(record.message(now)))
            {
                return;
            }
            list.pop();
        }
    }
}

fn bucket_of(channel: &str) -> Bucket {
    Bucket::of(MemberId::from_bytes(SipHasher13::new().hash(channel.as_bytes()).to_be_bytes()))
}
