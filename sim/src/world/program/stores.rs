//! Key-values of a program: it writes its own, and reads those of all members at once and, if asked to, also slowly.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use swim_core::Instant;
use swim_talk::{StoreConfig, StoreStatus, StoreWrite, WatchId};

use super::messages::Pace;
use super::{Program, body, origin};
use crate::laws::messages::Note;

/// Keys that each write sets. The write also replaces a third key, whose name is the number of the write.
const KEYS: [&str; 2] = ["first", "last"];
/// Key of the value that expires, which is its lifetime in nanoseconds.
const LEASE: &str = "lease";

/// The key-values of a program, and its view of those of others.
pub(super) struct Store {
    watch: WatchId,
    /// Number of the last write, or 0.
    written: u64,
    /// Whether the scenario sets limits, for which the laws need sizes and departures.
    has_limits: bool,
    /// Members that this one considers alive.
    live: BTreeSet<u32>,
    /// Owners whose copies are refused.
    refused: BTreeSet<u32>,
    slow_reader: Option<SlowReader>,
}

struct SlowReader {
    watch: WatchId,
    pace: Option<Pace>,
    /// Run and number of the last write of each owner, according to the changes that were read.
    versions: BTreeMap<u32, (u32, u64)>,
}

impl Store {
    /// Returns when the slow reader reads its next change.
    pub(super) fn next(&self) -> Option<Instant> {
        self.slow_reader.as_ref()?.pace.map(|pace| pace.next.min(pace.until))
    }
}

/// Key-values.
impl Program {
    pub(super) fn open_store(&mut self, now: Instant, config: StoreConfig) {
        self.talk.open_store(now, config, StoreWrite::new()).expect("room for an empty store");
        let watch = self.talk.watch_store("").expect("the store is open");
        self.store = Some(Store {
            watch,
            written: 0,
            has_limits: config != StoreConfig::new(),
            live: BTreeSet::new(),
            refused: BTreeSet::new(),
            slow_reader: None,
        });
    }

    /// Changes several values in one write.
    pub(super) fn write_store(&mut self, now: Instant, bytes: u64, lease: Option<Duration>) {
        let number = self.next_number();
        let Some(Store { written, has_limits, .. }) = &mut self.store else { return };
        let value = body(self.run, number, bytes);
        let write = StoreWrite::new().remove(written.to_string()).set(number.to_string(), value.clone());
        let mut write = KEYS.into_iter().fold(write, |write, key| write.set(key, value.clone()));
        if let Some(time) = lease {
            write = write.set_for(time, LEASE, (Instant::ZERO + time).as_nanos().to_be_bytes().to_vec());
        }
        // A member that leaves rejects it, and so does a full store.
        if self.talk.write_store(now, write).is_ok() {
            *written = number;
            self.notes.push(Note::Stored { number });
            if let Some(usage) = self.talk.store_usage().filter(|_| *has_limits) {
                self.note(Note::StoreSize { bytes: usage.own_bytes });
            }
            self.note_if_alone(number);
        }
        self.step(now);
    }

    /// Notes the changes of all stores.
    pub(super) fn read_stores(&mut self, now: Instant) {
        let Some(watch) = self.store.as_ref().map(|store| store.watch) else { return };
        while let Some(change) = self.talk.next_store_change(watch) {
            let Some(&of) = self.members.get(&change.member) else { continue };
            let values = self.talk.store_of(change.member).into_iter().flat_map(|view| view.prefix(""));
            let (mut count, mut versions) = (0, BTreeSet::new());
            for (_, value) in values.filter(|(key, _)| &***key != LEASE) {
                count += 1;
                let (by, number) = origin(value);
                versions.insert((by.run, number));
            }
            let is_whole = versions.len() <= 1 && (count == 0 || count == KEYS.len() + 1);
            self.note(Note::Copied { of, version: versions.pop_last(), is_whole });
            let lease = change.changes.iter().find(|(key, _)| &**key == LEASE);
            if change.replaces || lease.is_some() {
                let nanos = lease.and_then(|(_, value)| value.as_ref()?.first_chunk().copied());
                self.note(Note::Lease { of, time: nanos.map(u64::from_be_bytes).map(Duration::from_nanos) });
            }
        }
        self.note_refusals();
        self.read_slow_watch(now);
    }

    /// Reads one change at each interval for some time, on a second watch, and afterwards all changes at once.
    pub(super) fn watch_slowly(&mut self, now: Instant, every: Duration, time: Duration) {
        let Some(store) = &mut self.store else { return };
        let reader = store.slow_reader.get_or_insert_with(|| SlowReader {
            watch: self.talk.watch_store("").expect("the store is open"),
            pace: None,
            versions: BTreeMap::new(),
        });
        reader.pace = Some(Pace { every, next: now + every, until: now + time });
    }

    /// Reads the changes that are due for the slow reader.
    fn read_slow_watch(&mut self, now: Instant) {
        let Some(reader) = self.store.as_mut().and_then(|store| store.slow_reader.as_mut()) else { return };
        reader.pace.take_if(|pace| pace.until <= now);
        while reader.pace.is_none_or(|pace| pace.next <= now) {
            if let Some(pace) = &mut reader.pace {
                pace.next = now + pace.every;
            }
            let Some(change) = self.talk.next_store_change(reader.watch) else { return };
            let Some(&of) = self.members.get(&change.member) else { continue };
            if change.replaces {
                reader.versions.remove(&of);
            }
            if let Some((_, Some(value))) = change.changes.iter().find(|(key, _)| &**key == KEYS[0]) {
                let (by, number) = origin(value);
                reader.versions.insert(of, (by.run, number));
            }
            self.notes.push(Note::Watched { of, version: reader.versions.get(&of).copied() });
        }
    }

    /// Notes the members that have left or failed since the last call.
    pub(super) fn note_departures(&mut self) {
        let Some(store) = self.store.as_mut().filter(|store| store.has_limits) else { return };
        let members = self.talk.node().members();
        let live = members.filter_map(|member| self.members.get(&member.name().id()).copied()).collect();
        self.notes.extend(store.live.difference(&live).map(|&of| Note::Departed { of }));
        store.live = live;
    }

    /// Notes the copies that are refused now, or no longer. Without a counted refusal nothing is noted, so the laws object.
    fn note_refusals(&mut self) {
        let Some(store) = &mut self.store else { return };
        if self.talk.stats().store_updates_rejected == 0 {
            return;
        }
        for (&id, &of) in self.members.iter() {
            let is_refused = self.talk.store_status(id) == StoreStatus::Refused;
            let has_changed = if is_refused { store.refused.insert(of) } else { store.refused.remove(&of) };
            if has_changed {
                self.notes.push(Note::Refused { of, is_refused });
            }
        }
    }
}
