//! Owners of keys: rendezvous hashing (Thaler and Ravishankar, 1998).
//!
//! Each member has a weight for each key, and the one with the largest weight owns it. So members with the same view
//! choose the same owner, and when a member joins or leaves, only its keys change their owner.
//!
//! ```text
//! weight = mix(first 64 bits of SHA-256(key · 0) xor id of the member)
//! ```
//!
//! `mix` is the finalizer of `SplitMix64`. The formula never changes, because programs store data at the owners.

use alloc::vec::Vec;
use core::cmp::Reverse;

use swim_core::MemberId;

use crate::sha256::first_bits;

/// The hash of a key that a member owns: text, bytes, or a number.
///
/// Numbers are hashed by their `to_be_bytes`, so `7_u32` and `7_u64` are different keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ShardKey(pub(crate) u64);

macro_rules! numbers {
    ($($number:ident)*) => {$(
        impl From<$number> for ShardKey {
            fn from(key: $number) -> Self {
                Self::new(&key.to_be_bytes())
            }
        }
    )*};
}

numbers!(u8 u16 u32 u64 u128 i8 i16 i32 i64 i128);

impl<K: AsRef<[u8]> + ?Sized> From<&K> for ShardKey {
    fn from(key: &K) -> Self {
        Self::new(key.as_ref())
    }
}

impl ShardKey {
    pub(crate) fn new(key: &[u8]) -> Self {
        Self(first_bits(key, key.len(), &[]))
    }

    /// Returns the owner among these members.
    pub(crate) fn owner(self, members: impl Iterator<Item = MemberId>) -> Option<MemberId> {
        members.max_by_key(|&member| self.weight(member))
    }

    /// Returns the owner and the next ones, `count` in all.
    pub(crate) fn owners(self, members: impl Iterator<Item = MemberId>, count: usize) -> Vec<MemberId> {
        let mut owners: Vec<MemberId> = members.collect();
        owners.sort_unstable_by_key(|&member| Reverse(self.weight(member)));
        owners.truncate(count);
        owners
    }

    // No two members have the same weight, because `mix` is a bijection.
    fn weight(self, member: MemberId) -> u64 {
        mix(self.0 ^ u64::from_be_bytes(*member.as_bytes()))
    }
}

/// Maps similar numbers to very different ones.
pub(crate) fn mix(mut z: u64) -> u64 {
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use swim_core::Name;

    use super::*;

    fn members(count: u32) -> Vec<MemberId> {
        (0..count).map(|number| Name::new(&format!("m{number}")).unwrap().id()).collect()
    }

    /// Members of all releases, and programs with stored data, depend on these owners.
    #[test]
    fn owners_stay_the_same_in_every_release() {
        let names = |key: &[u8]| -> Vec<usize> {
            let members = members(5);
            let owners = ShardKey::new(key).owners(members.iter().copied(), 3);
            owners.iter().map(|owner| members.iter().position(|member| member == owner).unwrap()).collect()
        };
        assert_eq!(mix(1), 0x5692_161d_100b_05e5);
        let keys: [&[u8]; 5] = [b"", b"carol", b"order/17", &[0, 255, 1], &[7; 100]];
        let expected = [[2, 3, 0], [1, 2, 3], [3, 2, 4], [1, 2, 3], [0, 2, 1]];
        assert_eq!(keys.map(names), expected.map(Vec::from));
    }

    #[test]
    fn only_the_keys_of_a_member_that_leaves_change_their_owner() {
        let members = members(10);
        let mut counts = [0; 10];
        for number in 0..10_000_u32 {
            let key = ShardKey::new(&number.to_be_bytes());
            let owners = key.owners(members.iter().copied(), 10);
            assert_eq!(key.owner(members.iter().copied()), Some(owners[0]));
            counts[members.iter().position(|member| *member == owners[0]).unwrap()] += 1;
            for gone in &members {
                let next = if *gone == owners[0] { owners[1] } else { owners[0] };
                let left = members.iter().copied().filter(|member| member != gone);
                assert_eq!(key.owner(left), Some(next));
            }
        }
        assert!(counts.iter().all(|count| (850..1_150).contains(count)), "{counts:?}");
    }
}
