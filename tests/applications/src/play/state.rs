//! The steps that write key-values and state channels, and that take locks.

use std::collections::BTreeMap;

use adapter_sim::talk::{Lease, OwnStore, StoreConfig};

use super::millis;
use super::process::{Number, Process, kind};
use crate::history::{Claim, Listing, Place, Reading, Write};
use crate::{LOCK_WAIT_MS, plan};

/// Bytes of key-values beside which another one may exceed a member's limit.
const STORE_BYTES: usize = 15_000_000;
/// Interval at which a holder uses its lock.
const WORK_STEP_MS: u32 = 100;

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
            self.store
                .set(self.unless_leaving(self.handle.store(StoreConfig::new()))?)
                .expect("it was empty");
            let now = self.now();
            self.history().processes[self.id].store_opened = Some(now);
            let (this, mut changes) = (self.clone(), self.handle.watch_store("").expect("the store is open"));
            self.handle.spawn(async move {
                while let Some(change) = changes.next().await {
                    let owner = this.name_of(change.member);
                    for (key, value) in &change.changes {
                        let place = Place::Key { owner: owner.clone(), key: key.to_string() };
                        this.on_watched(place, value.as_deref());
                    }
                }
            });
        }
        self.store.get().cloned()
    }

    pub(super) async fn follow_channels(self) {
        let mut changes = self.handle.watch_states("");
        while let Some(state) = changes.next().await {
            self.on_watched(
                Place::Channel(state.channel.to_string()),
                (!state.is_removed).then_some(&state.value),
            );
        }
    }

    /// Applies a change to the mirror, in the way that the guides do.
    fn on_watched(&self, place: Place, value: Option<&[u8]>) {
        let (now, history) = (self.now(), &mut *self.history());
        let mirror = &mut history.processes[self.id].mirror;
        if let Some(write) = value.map(write_of) {
            mirror.insert(place, write);
            history.writes[write].seen.entry(self.id).or_insert(now);
        } else {
            mirror.remove(&place);
        }
    }

    pub(super) async fn wait_for_stores(&self) {
        let began = self.now();
        if self.open_store().is_some() {
            let values = self.handle.stores_ready().await.map(|()| self.read_values()).map_err(kind);
            let reading = Reading { process: self.id, began, at: self.now(), values };
            self.history().readings.push(reading);
        }
    }

    /// The store counts as open only once it has the default limit.
    pub(super) async fn raise_store_limit(&self, bytes: u32) {
        if self.unless_leaving(self.handle.store(StoreConfig::new().max_bytes(bytes as usize))).is_some() {
            let _refused = self.handle.stores_ready().await;
            self.unless_leaving(
                self.handle.with(|talk, now| talk.configure_store(now, |_| StoreConfig::new())),
            );
            self.wait_for_stores().await;
        }
    }

    pub(super) async fn write_keys(&self, step: plan::Write) {
        let Some(store) = self.open_store() else { return };
        self.write(&step, |key, value| {
            let key = format!("key-{key}");
            let size: usize = store.prefix("").iter().map(|(_, value)| value.len()).sum();
            let result = match value {
                Some(value) if step.expires_ms > 0 => store.set_for(millis(step.expires_ms), &key, value),
                Some(value) => store.set(&key, value),
                None => store.remove(&key),
            };
            if size > STORE_BYTES {
                result.ok()?;
            } else {
                self.unless_leaving(result)?;
            }
            Some(Place::Key { owner: self.handle.name().to_string(), key })
        })
        .await;
    }

    pub(super) async fn write_channels(&self, step: plan::Write) {
        self.write(&step, |key, value| {
            let channel =
                if step.shares { format!("all-{key}") } else { format!("{}-{key}", self.handle.name()) };
            self.unless_leaving(match value {
                Some(value) => self.handle.set_state(&channel, value),
                None => self.handle.remove_state(&channel),
            })?;
            Some(Place::Channel(channel))
        })
        .await;
    }

    /// Records each write for which `write` returns its place.
    async fn write(&self, step: &plan::Write, write: impl Fn(u32, Option<Vec<u8>>) -> Option<Place>) {
        if step.only_first_run && self.earlier_runs() > 0 {
            return;
        }
        for position in 0..step.count {
            let number = self.history().writes.len();
            let removes = step.removes && position >= step.count / 2;
            let value = (!removes).then(|| value(number, step.bytes));
            if let Some(place) = write(position % (step.more_keys + 1), value) {
                let (is_removal, bytes) = (removes || step.expires_ms > 0, step.bytes);
                let write = Write {
                    process: self.id,
                    place,
                    is_removal,
                    bytes,
                    at: self.now(),
                    seen: BTreeMap::new(),
                };
                self.history().writes.push(write);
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

    pub(super) async fn list_locks(&self) {
        let began = self.now();
        let error =
            self.locks.as_ref().expect("a plan with this step has voters").list().await.err().map(kind);
        let listing = Listing { process: self.id, began, at: self.now(), error };
        self.history().listings.push(listing);
    }

    pub(super) async fn lock(&self, step: plan::Lock) {
        let locks = self.locks.as_ref().expect("a plan with this step has voters");
        for _ in 0..step.times {
            let (process, began, number) = (self.id, self.now(), self.history().claims.len());
            let claim =
                Claim { process, is_try: step.tries, began, result: None, held_until: 0.0, is_lost: false };
            self.history().claims.push(claim);
            let lease = locks.lock_within("leader", millis(if step.tries { 0 } else { LOCK_WAIT_MS })).await;
            let result = (self.now(), lease.as_ref().map(Lease::token).map_err(kind));
            self.history().claims[number].result = Some(result);
            let Ok(lease) = lease else { return };
            // It is never polled without the lease.
            let work = async {
                let mut left_ms = step.hold_ms;
                loop {
                    self.history().claims[number].held_until = self.now();
                    if left_ms == 0 {
                        break;
                    }
                    self.sleep(left_ms.min(WORK_STEP_MS)).await;
                    left_ms = left_ms.saturating_sub(WORK_STEP_MS);
                }
            };
            let is_lost = lease.run(work).await.is_err();
            self.history().claims[number].is_lost = is_lost;
        }
    }
}
