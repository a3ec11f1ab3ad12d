//! Buckets: the table in 128 parts by the hash of the members' names, each with a checksum and the set of its members.
//!
//! The sets find a member by its id, and list the members of a bucket without a scan of all rows. A position in a set
//! stays valid while an exchange is paused and the table changes: at worst, a member is sent twice, or not at all.

use alloc::vec::Vec;

use swim_codec::limits::{BUCKETS, SUM_LEN};
use swim_codec::{Bucket, Buckets, MemberId};

use crate::members::MemberIndex;
use crate::members::containers::{IndexSet, push_tightly};

/// All buckets of a table.
pub(crate) struct BucketRows {
    /// Index of each bucket in `rows`; 0, which is always empty, until the bucket has a member.
    indexes: [u8; BUCKETS],
    rows: Vec<Rows>,
    /// Secret factor of the hash, so that an attacker cannot choose names that collide. It is odd.
    factor: u64,
}

#[derive(Default)]
struct Rows {
    sum: u64,
    members: IndexSet,
}

/// Encoded checksums of some buckets.
pub(crate) struct Sums {
    bytes: [u8; BUCKETS * SUM_LEN],
    len: usize,
}

impl Sums {
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

impl BucketRows {
    pub(crate) fn new(secret: u64) -> Self {
        Self { indexes: [0; BUCKETS], rows: Vec::from([Rows::default()]), factor: secret | 1 }
    }

    fn rows(&self, bucket: Bucket) -> &Rows {
        &self.rows[usize::from(self.indexes[bucket.number()])]
    }

    fn rows_mut(&mut self, bucket: Bucket) -> &mut Rows {
        let index = &mut self.indexes[bucket.number()];
        if *index == 0 {
            *index = u8::try_from(self.rows.len()).expect("there are at most 129 entries");
            push_tightly(&mut self.rows, Rows::default());
        }
        &mut self.rows[usize::from(*index)]
    }

    pub(crate) fn members(&self, bucket: Bucket) -> &IndexSet {
        &self.rows(bucket).members
    }

    /// Number of members in these buckets.
    pub(crate) fn count(&self, buckets: Buckets) -> usize {
        buckets.iter().map(|bucket| self.members(bucket).len()).sum()
    }

    pub(crate) fn sums(&self, buckets: Buckets) -> Sums {
        let mut sums = Sums { bytes: [0; BUCKETS * SUM_LEN], len: buckets.len() * SUM_LEN };
        for (to, bucket) in sums.bytes.as_chunks_mut::<SUM_LEN>().0.iter_mut().zip(buckets.iter()) {
            to.copy_from_slice(&self.sum(bucket).to_be_bytes());
        }
        sums
    }

    /// Returns the buckets whose checksums differ from the peer's.
    pub(crate) fn differing(&self, theirs: impl Iterator<Item = (Bucket, u32)>) -> Buckets {
        theirs.filter(|&(bucket, sum)| self.sum(bucket) != sum).map(|(bucket, _)| bucket).collect()
    }

    /// The checksum on the wire has half of the bits. Different buckets have equal checksums once in 2^32 times, and
    /// only until their next change.
    #[allow(clippy::cast_possible_truncation, reason = "the low half of a sum is the sum of the low halves")]
    fn sum(&self, bucket: Bucket) -> u32 {
        self.rows(bucket).sum as u32
    }

    pub(crate) fn add_to_sum(&mut self, bucket: Bucket, added: u64) {
        let rows = self.rows_mut(bucket);
        rows.sum = rows.sum.wrapping_add(added);
    }

    pub(crate) fn find(&self, id: MemberId, id_of: impl Fn(MemberIndex) -> MemberId) -> Option<MemberIndex> {
        self.members(Bucket::of(id)).find(hash(self.factor, id), |member| id_of(member) == id)
    }

    /// Adds a member. Returns `false` if another one has its id.
    pub(crate) fn insert(
        &mut self,
        member: MemberIndex,
        id: MemberId,
        id_of: impl Fn(MemberIndex) -> MemberId,
    ) -> bool {
        let factor = self.factor;
        let members = &mut self.rows_mut(Bucket::of(id)).members;
        let is_it = |other| id_of(other) == id;
        members.insert(member, hash(factor, id), is_it, |other| hash(factor, id_of(other)))
    }

    pub(crate) fn remove(&mut self, member: MemberIndex, id_of: impl Fn(MemberIndex) -> MemberId) {
        let (factor, bucket) = (self.factor, Bucket::of(id_of(member)));
        self.rows_mut(bucket).members.remove(member, |member| hash(factor, id_of(member)));
    }
}

/// Ids are hashes already. The secret factor protects against chosen ones.
fn hash(factor: u64, id: MemberId) -> u64 {
    u64::from_le_bytes(*id.as_bytes()).wrapping_mul(factor)
}

/// Progress of sending the records of some buckets.
#[derive(Clone, Copy)]
pub(crate) struct Walk {
    left: Buckets,
    /// Slot of the current member in the first bucket that is left.
    slot: usize,
    /// Number of the current record: 0 is the claim, and the registers follow.
    record: usize,
}

impl Walk {
    pub(crate) const fn new(buckets: Buckets) -> Self {
        Self { left: buckets, slot: 0, record: 0 }
    }

    /// Returns the current member, and the number of its current record. Returns `None` once all records are sent.
    pub(crate) fn at(&mut self, rows: &BucketRows) -> Option<(MemberIndex, usize)> {
        while let Some(bucket) = self.left.first() {
            let members = rows.members(bucket);
            while self.slot < members.slots() {
                if let Some(member) = members.at(self.slot) {
                    return Some((member, self.record));
                }
                self.next_member();
            }
            self.left.remove(bucket);
            self.slot = 0;
        }
        None
    }

    pub(crate) fn next_record(&mut self) {
        self.record += 1;
    }

    pub(crate) fn next_member(&mut self) {
        self.slot += 1;
        self.record = 0;
    }
}
