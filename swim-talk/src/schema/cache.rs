//! Remembers the shapes that were checked. A check costs several times as much as the encoding, and most programs send
//! few shapes. A forgotten one is checked again.
//!
//! The table has no lock, which this crate could not have. Each entry stores a checksum of its key and its value, so one
//! that two threads have written at once matches no key (Hyatt and Mann, lockless transposition tables).

use core::sync::atomic::AtomicU32;
use core::sync::atomic::Ordering::Relaxed;

use crate::owners::mix;

/// Number of entries, which take 8 KiB. Each length of a list is a shape.
const ENTRIES: usize = 512;

/// The halves of a value and of its checksum: not all targets have larger atomics.
static TABLE: [[AtomicU32; 4]; ENTRIES] = [const { [const { AtomicU32::new(0) }; 4] }; ENTRIES];

#[inline]
pub(super) fn get(key: u64) -> Option<[u32; 2]> {
    let [first, second, high, low] = entry(key).each_ref().map(|word| word.load(Relaxed));
    ([high, low] == checksum(key, [first, second])).then_some([first, second])
}

pub(super) fn insert(key: u64, value: [u32; 2]) {
    for (word, half) in entry(key).iter().zip(value.into_iter().chain(checksum(key, value))) {
        word.store(half, Relaxed);
    }
}

#[inline]
fn entry(key: u64) -> &'static [AtomicU32; 4] {
    &TABLE[(mix(key) >> 32) as usize % ENTRIES]
}

#[inline]
fn checksum(key: u64, [first, second]: [u32; 2]) -> [u32; 2] {
    // Not 0 for the key 0, which an empty entry would match.
    let sum = !key ^ mix(u64::from(first) << 32 | u64::from(second));
    [(sum >> 32) as u32, (sum & 0xffff_ffff) as u32]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_found_by_its_key_only_and_not_if_it_is_torn() {
        let key = 7;
        let rival = (8..).find(|&other| core::ptr::eq(entry(other), entry(key))).expect("a key");
        assert_eq!([get(0), get(key)], [None, None]);
        insert(key, [1, 2]);
        assert_eq!([get(key), get(rival)], [Some([1, 2]), None]);
        entry(key)[1].store(3, Relaxed);
        assert_eq!(get(key), None);
    }
}
