//! The key-values of one member, at one version, and the differences between versions.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::mem;
use core::ops::Bound;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swim_core::{Instant, Member};

use crate::store::{REGISTER, is_due};

/// Memory that an entry needs besides its key and value, in bytes.
const ENTRY_OVERHEAD: usize = 64;
/// Number of removed keys that are remembered in any case. Beyond it, they take at most as much memory as the
/// values: sending all values is then cheaper than sending the removals.
const REMOVED_MIN: usize = 1_024;

pub(crate) type Key = Arc<str>;

/// The state of one member's store.
#[derive(Debug, Default)]
#[cfg_attr(test, derive(Clone))]
pub(crate) struct Replica {
    pub(super) version: Version,
    /// Removed keys are remembered from this number on. A copy that is older needs all values.
    complete_since: u64,
    entries: BTreeMap<Key, Entry>,
    /// Removed keys by the number of their removal, and their size in memory.
    removed: BTreeSet<(u64, Key)>,
    removed_bytes: usize,
    expiries: BTreeSet<(Instant, Key)>,
    bytes: usize,
}

/// Identifies a state of a store. States with the same run are ordered by their number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(PartialOrd, Ord))]
pub(crate) struct Version {
    /// Differs after each restart of the owner.
    pub(crate) run: u64,
    /// Number of changes in this run.
    pub(crate) number: u64,
}

#[derive(Debug)]
#[cfg_attr(test, derive(Clone))]
struct Entry {
    /// Number of the change that set or removed it.
    number: u64,
    /// `None` after it was removed.
    value: Option<Bytes>,
    expires: Option<Instant>,
}

/// The effect of an update.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Changed {
    /// Whether it has replaced all values.
    pub(super) replaces: bool,
    /// The changed keys; with `replaces`, the removed ones.
    pub(super) keys: Vec<Key>,
}

/// A change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) number: u64,
    pub(super) key: Key,
    pub(super) value: Option<Bytes>,
    /// Time at which each copy removes the value.
    pub(super) expires: Option<Instant>,
}

/// The changes between two versions of a store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Update {
    /// Number of the state that it applies to; 0 if it replaces everything.
    pub(super) from: u64,
    pub(super) to: Version,
    /// Sorted by key, with each key once.
    pub(super) changes: Vec<Change>,
}

impl Replica {
    pub(super) fn new(run: u64) -> Self {
        Self { version: Version { run, number: 0 }, ..Self::default() }
    }

    pub(super) fn get(&self, key: &str) -> Option<&Bytes> {
        self.entries.get(key)?.value.as_ref()
    }

    /// Returns the values whose keys start with `prefix`, sorted by key.
    pub(super) fn prefix<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (&'a Key, &'a Bytes)> {
        let entries = self.entries.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        let entries = entries.take_while(move |(key, _)| key.starts_with(prefix));
        entries.filter_map(|(key, entry)| Some((key, entry.value.as_ref()?)))
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len() - self.removed.len()
    }

    /// Returns the approximate size in memory, in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the size after an update.
    pub(super) fn bytes_after(&self, update: &Update) -> usize {
        if update.from == 0 {
            return update.changes.iter().map(Change::size).sum();
        }
        let mut bytes = self.bytes;
        for change in &update.changes {
            match self.entries.get(&change.key) {
                // `put` ignores it.
                Some(entry) if entry.number > change.number => {}
                Some(entry) => bytes = bytes + change.size() - size(&change.key, entry.value.as_ref()),
                None => bytes += change.size(),
            }
        }
        bytes
    }

    /// Sets or removes a key. Returns `false` if it already had a newer value, or had none and gets none.
    fn put(&mut self, change: Change) -> bool {
        let Change { number, key, value, mut expires } = change;
        let mut has_changed = value.is_some();
        if let Some(before) = self.entries.get(&key) {
            if before.number > number {
                return false;
            }
            has_changed |= before.value.is_some();
            self.bytes -= size(&key, before.value.as_ref());
            if before.value.is_none() {
                self.removed.remove(&(before.number, Key::clone(&key)));
                self.removed_bytes -= key.len() + ENTRY_OVERHEAD;
            }
            if let Some(at) = before.expires {
                self.expiries.remove(&(at, Key::clone(&key)));
            }
        }
        self.bytes += size(&key, value.as_ref());
        if value.is_none() {
            self.removed.insert((number, Key::clone(&key)));
            self.removed_bytes += key.len() + ENTRY_OVERHEAD;
            expires = None;
        }
        if let Some(at) = expires {
            self.expiries.insert((at, Key::clone(&key)));
        }
        self.entries.insert(key, Entry { number, value, expires });
        has_changed
    }

    pub(super) fn next_expiry(&self) -> Option<Instant> {
        self.expiries.first().map(|&(at, _)| at)
    }

    /// Returns the keys whose time is over, each once. The caller removes them.
    pub(super) fn take_expired(&mut self, now: Instant) -> Vec<Key> {
        let mut keys = Vec::new();
        while is_due(self.next_expiry(), now) {
            keys.extend(self.expiries.pop_first().map(|(_, key)| key));
        }
        keys
    }

    /// Removes values without a new version. Each other copy does the same at about the same time.
    pub(super) fn remove(&mut self, keys: Vec<Key>) -> Changed {
        for key in &keys {
            let number = self.entries.get(key).map_or(0, |entry| entry.number);
            self.put(Change { number, key: Key::clone(key), value: None, expires: None });
        }
        self.forget_removals();
        Changed { replaces: false, keys }
    }

    /// Removes all values, and keeps the version.
    pub(super) fn clear(&mut self) -> Changed {
        self.apply(Update { from: 0, to: self.version, changes: Vec::new() })
    }

    /// Forgets the oldest removals beyond the limit. Copies that are older than those get all values.
    fn forget_removals(&mut self) {
        while self.removed.len() > REMOVED_MIN
            && self.removed_bytes > self.bytes
            && let Some((number, key)) = self.removed.pop_first()
        {
            self.entries.remove(&key);
            self.removed_bytes -= key.len() + ENTRY_OVERHEAD;
            self.complete_since = self.complete_since.max(number);
        }
    }

    /// Returns the changes since a version, or everything if they are no longer known.
    pub(super) fn update_since(&self, known: Option<Version>) -> Update {
        let from = match known {
            Some(known) if known.run == self.version.run && self.remembers(known.number) => known.number,
            Some(_) | None => 0,
        };
        let is_needed = |entry: &Entry| entry.number > from && (from > 0 || entry.value.is_some());
        let changes = self.entries.iter().filter(|(_, entry)| is_needed(entry));
        let changes = changes.map(|(key, entry)| Change {
            number: entry.number,
            key: Key::clone(key),
            value: entry.value.clone(),
            expires: entry.expires,
        });
        Update { from, to: self.version, changes: changes.collect() }
    }

    /// Returns whether all keys that were removed since then are known, or there were none yet.
    fn remembers(&self, number: u64) -> bool {
        number == 0 || self.complete_since <= number
    }

    /// Returns the changes of these keys since a version, which are all that have changed. If some are no longer known, or
    /// all exceed `max` bytes, the update is empty and starts at the current version: its receivers then fetch the changes.
    pub(super) fn update_of(&self, keys: BTreeSet<Key>, from: u64, max: usize) -> Update {
        let mut changes = Vec::new();
        for key in keys {
            if let Some(entry) = self.entries.get(&key) {
                changes.push(Change {
                    number: entry.number,
                    key,
                    value: entry.value.clone(),
                    expires: entry.expires,
                });
            }
        }
        if self.remembers(from) && changes.iter().map(Change::encoded_len).sum::<usize>() <= max {
            Update { from, to: self.version, changes }
        } else {
            Update { from: self.version.number, to: self.version, changes: Vec::new() }
        }
    }

    /// Applies an update as a whole.
    pub(super) fn apply(&mut self, update: Update) -> Changed {
        let Update { from, to, changes } = update;
        let mut replaced = None;
        if from == 0 {
            replaced = Some(mem::replace(self, Self { complete_since: to.number, ..Self::default() }));
        }
        let mut keys = Vec::new();
        for change in changes {
            let key = Key::clone(&change.key);
            if self.put(change) && replaced.is_none() {
                keys.push(key);
            }
        }
        self.version = to;
        self.forget_removals();
        if let Some(replaced) = &replaced {
            keys.extend(
                replaced.prefix("").map(|(key, _)| key).filter(|key| self.get(key).is_none()).cloned(),
            );
        }
        Changed { replaces: replaced.is_some(), keys }
    }
}

/// The key-values of one member.
#[derive(Clone, Copy)]
pub struct StoreView<'a>(pub(super) &'a Replica);

impl<'a> StoreView<'a> {
    /// Returns whether a member publishes key-values. Its copy may not have arrived yet.
    #[must_use]
    pub fn is_published_by(member: &Member<'_>) -> bool {
        member.register(REGISTER).is_some()
    }

    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&'a Bytes> {
        self.0.get(key)
    }

    /// Returns the keys that start with `prefix`, sorted, with their values.
    pub fn prefix(&self, prefix: &'a str) -> impl Iterator<Item = (&'a Key, &'a Bytes)> + use<'a> {
        self.0.prefix(prefix)
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there are no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns a number that rises with each change. It starts again when the member restarts.
    #[must_use]
    pub fn version(&self) -> u64 {
        self.0.version.number
    }
}

impl fmt::Debug for StoreView<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.0.prefix("")).finish()
    }
}

impl Change {
    /// Returns the size of the entry after the change.
    pub(super) fn size(&self) -> usize {
        size(&self.key, self.value.as_ref())
    }

    /// Returns an upper bound of the length in a message, in bytes. Unlike [`size`](Self::size), it counts a removal.
    pub(super) fn encoded_len(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Bytes::len) + ENTRY_OVERHEAD
    }
}

/// Returns the maximum number of changes in an update of a store of at most `max_bytes`. Removed keys have no size, but
/// a store remembers no more of them than it can have values.
pub(super) fn keys_max(max_bytes: usize) -> usize {
    2 * REMOVED_MIN.max(max_bytes / ENTRY_OVERHEAD)
}

/// Returns the approximate size of an entry in memory. Removed keys do not count: their number is limited.
fn size(key: &str, value: Option<&Bytes>) -> usize {
    value.map_or(0, |value| key.len() + value.len() + ENTRY_OVERHEAD)
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;

    fn change(number: u64, key: &str, value: Option<&'static str>) -> Change {
        Change {
            number,
            key: key.into(),
            value: value.map(|value| Bytes::from_static(value.as_bytes())),
            expires: None,
        }
    }

    fn write(replica: &mut Replica, key: &str, value: Option<&'static str>) {
        let from = replica.version.number;
        let to = Version { number: from + 1, ..replica.version };
        let changed = replica.apply(Update { from, to, changes: alloc::vec![change(to.number, key, value)] });
        assert!(changed.replaces == (from == 0) && changed.keys.iter().all(|changed| **changed == *key));
    }

    fn values(replica: &Replica) -> Vec<(Key, Bytes)> {
        replica.prefix("").map(|(key, value)| (Key::clone(key), value.clone())).collect()
    }

    #[test]
    fn a_copy_at_any_version_reaches_the_same_state_with_an_update() {
        let mut owner = Replica::new(7);
        let mut copies = alloc::vec![owner.clone()];
        for round in 0..4_000_u64 {
            let key = format!("{}", round.wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 50);
            write(&mut owner, &key, (round % 3 == 0).then_some("value"));
            if round % 500 == 0 {
                copies.push(owner.clone());
            }
        }
        for mut copy in copies {
            copy.apply(owner.update_since(Some(copy.version)));
            assert_eq!((copy.version, values(&copy)), (owner.version, values(&owner)));
            assert_eq!(copy.len(), owner.len());
        }
    }

    #[test]
    fn removed_keys_are_forgotten_and_older_copies_get_everything() {
        let mut owner = Replica::new(7);
        write(&mut owner, "kept", Some("1"));
        let mut copy = Replica::default();
        copy.apply(owner.update_since(None));
        for number in 0..=REMOVED_MIN {
            write(&mut owner, &format!("{number}"), Some("2"));
            write(&mut owner, &format!("{number}"), None);
        }
        assert_eq!((owner.len(), owner.bytes()), (1, 5 + ENTRY_OVERHEAD));
        let update = owner.update_since(Some(copy.version));
        assert_eq!((update.from, update.changes.len()), (0, 1));
        assert!(copy.apply(update).replaces);
        assert_eq!(values(&copy), values(&owner));
    }

    #[test]
    fn a_change_that_is_older_than_its_entry_frees_no_room() {
        let mut copy = Replica::new(7);
        for _ in 0..3 {
            write(&mut copy, "a", Some("value"));
        }
        let changes = alloc::vec![change(2, "a", None), change(4, "b", Some("value"))];
        let update = Update { from: 1, to: Version { run: 7, number: 4 }, changes };
        let expected = copy.bytes_after(&update);
        copy.apply(update);
        assert_eq!((copy.len(), copy.bytes()), (2, expected));
    }

    #[test]
    fn keys_are_found_by_prefix() {
        let mut owner = Replica::new(7);
        for key in ["a", "task:2", "task:1", "task", "tasks"] {
            write(&mut owner, key, Some("x"));
        }
        write(&mut owner, "task:3", None);
        let keys: Vec<&str> = owner.prefix("task:").map(|(key, _)| &**key).collect();
        assert_eq!(keys, ["task:1", "task:2"]);
    }
}
