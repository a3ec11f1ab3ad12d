//! The steps that write key-values and state channels, and that take locks.

use std::collections::BTreeMap;

use applications::history::{Claim, Place, Write};
use applications::plan;

use super::adapter::talk::{Lease, OwnStore, StoreConfig};
use super::millis;
use super::process::{Number, Process, kind};

/// Returns a value that begins with the position of its write in the history.
fn value(write: usize, bytes: u32) -> Vec<u8> {
    let mut value = write.to_be_bytes().to_vec();
    value.resize(value.len().max(bytes as usize), 0);
    value
}

fn write_of(value: &[u8]) -> usize {
    usize::from_be_bytes(*value.first_chunk().expect("a whole value"))
}

impl<N: Number> Process<N> {
    /// Returns `None` while the member leaves.
    pub(super) fn open_store(&self) -> Option<OwnStore> {
        if self.store.get().is_none() {
            self.store.set(self.handle.store(StoreConfig::new()).ok()?).expect("it was empty");
            let now = self.now();
            self.history().processes[self.id].store_opened = Some(now);
            let (this, mut changes) = (self.clone(), self.handle.watch_store("").expect("the store is open"));
            self.handle.spawn(async move {
                while let Some(change) = changes.next().await {
                    let now = this.now();
                    for value in change.changes.iter().filter_map(|(_, value)| value.as_ref()) {
                        this.history().writes[write_of(value)].seen.entry(this.id).or_insert(now);
                    }
                }
            });
        }
        self.store.get().cloned()
    }

    pub(super) async fn write_keys(&self, step: plan::Write) {
        let Some(store) = self.open_store() else { return };
        self.write(&step, |key, value| {
            let key = format!("key-{key}");
            match value {
                Some(value) => store.set(&key, value).ok()?,
                None => store.remove(&key).ok()?,
            }
            Some(Place::Key { owner: self.handle.name().to_string(), key })
        })
        .await;
    }

    pub(super) async fn write_channels(&self, step: plan::Write) {
        self.write(&step, |key, value| {
            let channel = format!("{}-{key}", self.handle.name());
            match value {
                Some(value) => self.handle.set_state(&channel, value).ok()?,
                None => self.handle.remove_state(&channel).ok()?,
            }
            Some(Place::Channel(channel))
        })
        .await;
    }

    /// Records each write for which `write` returns its place.
    async fn write(&self, step: &plan::Write, write: impl Fn(u32, Option<Vec<u8>>) -> Option<Place>) {
        for position in 0..step.count {
            let number = self.history().writes.len();
            let value = (!step.removes).then(|| value(number, step.bytes));
            if let Some(place) = write(position % (step.more_keys + 1), value) {
                let (process, at, seen) = (self.id, self.now(), BTreeMap::new());
                self.history().writes.push(Write {
                    process,
                    place,
                    is_removal: step.removes,
                    bytes: step.bytes,
                    at,
                    seen,
                });
            }
            self.sleep(step.gap_ms).await;
        }
    }

    pub(super) fn read_values(&self) -> BTreeMap<Place, usize> {
        let mut values = BTreeMap::new();
        for (owner, store) in self.handle.stores() {
            for (key, value) in store.prefix("") {
                values
                    .insert(Place::Key { owner: owner.to_string(), key: key.to_string() }, write_of(&value));
            }
        }
        for state in self.handle.states("") {
            values.insert(Place::Channel(state.channel.to_string()), write_of(&state.value));
        }
        values
    }

    pub(super) async fn lock(&self, step: plan::Lock) {
        let locks = self.locks.as_ref().expect("a plan with this step has voters");
        for _ in 0..step.times {
            let (process, began, claim) = (self.id, self.now(), self.history().claims.len());
            self.history().claims.push(Claim {
                process,
                began,
                result: None,
                held_until: 0.0,
                is_lost: false,
            });
            let lease = locks.lock_within("leader", millis(applications::LOCK_WAIT_MS)).await;
            let now = self.now();
            self.history().claims[claim].result = Some((now, lease.as_ref().map(Lease::token).map_err(kind)));
            let Ok(lease) = lease else { return };
            self.history().claims[claim].held_until = now;
            let is_lost = lease.run(self.sleep(step.hold_ms)).await.is_err();
            let now = self.now();
            let claim = &mut self.history().claims[claim];
            claim.is_lost = is_lost;
            // A holder that was paused notices the loss late.
            if !is_lost {
                claim.held_until = now;
            }
        }
    }
}
