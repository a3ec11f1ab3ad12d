//! Key-values of members, on a running [`Talk`].

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use swim_core::{Machine as _, Name, RegisterError};
use swim_talk::{
    Bytes, StoreChange, StoreConfig, StoreError, StoreStatus, StoreView, StoreWrite, StoresWait, Talk,
    WatchId,
};

use crate::handle::Handle;
use crate::state::Shared;

/// # Key-values
impl Handle<Talk> {
    /// Opens the store: this member can then publish values of up to 1 MiB, and copies those of other members with a store.
    ///
    /// If the store is already open, `config` replaces its limits, unless it is the default.
    ///
    /// ```
    /// # use swim_driver::{Error, Handle};
    /// # use swim_talk::{StoreConfig, StoreWrite, Talk};
    /// # async fn example(cluster: Handle<Talk>) -> Result<(), Error> {
    /// let own = cluster.store(StoreConfig::new())?;
    /// own.set("task:01", "running")?;
    /// own.write(StoreWrite::new().set("shard:7", "eof").remove("task:01"))?; // others see both together
    ///
    /// cluster.stores_ready().await?;
    /// for (key, value) in cluster.store_of("indexer-3").prefix("task:") {
    ///     println!("{key}: {} bytes", value.len());
    /// }
    /// let mut changes = cluster.watch_store("shard:")?;
    /// while let Some(change) = changes.next().await {
    ///     println!("{:?}: {:?}", change.name, change.changes);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`StoreError::Register`] if the node has no room for another register or topic.
    pub fn store(&self, config: StoreConfig) -> Result<OwnStore, StoreError> {
        self.store_with(config, StoreWrite::new())
    }

    /// Like [`store`](Self::store), with initial values. After a restart, other members see them replace the earlier values in
    /// one step, without an empty store in between.
    ///
    /// # Errors
    ///
    /// See [`Talk::open_store`].
    pub fn store_with(&self, config: StoreConfig, initial: StoreWrite) -> Result<OwnStore, StoreError> {
        self.with(|talk, now| talk.open_store(now, config, initial))?;
        self.shared().lock().log_warnings();
        Ok(OwnStore { cluster: self.clone() })
    }

    /// Waits until this member has [joined](Self::joined), and the copies have all changes that the live members had
    /// announced by then. If it has already joined, the time of the call counts. It does not wait for later changes. A new store
    /// also waits for the values of departed members.
    ///
    /// # Errors
    ///
    /// [`StoreError::NotOpen`] before [`store`](Self::store), [`StoreError::NotJoined`] if no seed has responded within
    /// 4 s (the member keeps trying, and later calls fail at once until it has joined, so sleep between them),
    /// [`StoreError::Refused`] if the values of a member exceed a limit, and [`StoreError::Register`] if this member ends first.
    pub async fn stores_ready(&self) -> Result<(), StoreError> {
        self.wait_for_stores(StoresWait::default()).await
    }

    async fn wait_for_stores(&self, mut wait: StoresWait) -> Result<(), StoreError> {
        self.shared().budget.proceed().await;
        poll_fn(|cx| {
            let mut state = self.shared().lock();
            match state.machine.poll_stores(&mut wait)? {
                None => Poll::Ready(Ok(())),
                Some(_) if state.has_ended() => {
                    Poll::Ready(Err(StoreError::Register(RegisterError::Leaving)))
                }
                Some(number) => {
                    state.wait_until_ready(number, cx.waker());
                    // The wait may have set a deadline.
                    if let Some(deadline) = state.machine.poll_timeout() {
                        state.wake_driver_by(deadline);
                    }
                    Poll::Pending
                }
            }
        })
        .await
    }

    /// Returns the key-values of all members with a copy, including this one and departed ones, sorted by name.
    ///
    /// ```
    /// # fn example(cluster: swim_driver::Handle<swim_talk::Talk>) {
    /// for (member, store) in cluster.stores() {
    ///     println!("{member} has {} tasks", store.prefix("task:").len());
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn stores(&self) -> Vec<(Name, MemberStore)> {
        let mut names: Vec<Name> =
            self.with(|talk, _| talk.store_owners().filter_map(|(_, name)| name.cloned()).collect());
        names.sort_unstable();
        let store = |name: Name| {
            (name.clone(), MemberStore { shared: Arc::clone(self.shared()), member: Some(name) })
        };
        names.into_iter().map(store).collect()
    }

    /// Returns the key-values of a member, as far as they are known here. If they are empty,
    /// [`MemberStore::status`] gives the reason.
    #[must_use]
    pub fn store_of(&self, member: &str) -> MemberStore {
        MemberStore { shared: Arc::clone(self.shared()), member: Name::new(member).ok() }
    }

    /// Returns the changes of all keys that start with `prefix`, on all members, including this one.
    ///
    /// # Errors
    ///
    /// [`StoreError::NotOpen`] before [`store`](Self::store).
    pub fn watch_store(&self, prefix: &str) -> Result<StoreChanges, StoreError> {
        let watch = self.with(|talk, _| talk.watch_store(prefix))?;
        Ok(StoreChanges { shared: Arc::clone(self.shared()), watch })
    }
}

/// Like [`Handle::stores_ready`], but also waits while no seed responds. For callers with their own timer.
///
/// # Errors
///
/// See there.
pub async fn stores_ready_once_joined(handle: &Handle<Talk>) -> Result<(), StoreError> {
    handle.wait_for_stores(StoresWait::until_joined()).await
}

/// The key-values of this member. It keeps the member running, like a [`Handle`]. Dropping it removes no values.
#[derive(Clone)]
pub struct OwnStore {
    cluster: Handle<Talk>,
}

impl OwnStore {
    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Bytes> {
        self.cluster.store_of(self.cluster.name().as_str()).get(key)
    }

    /// Returns the keys that start with `prefix`, sorted, with their values.
    #[must_use]
    pub fn prefix(&self, prefix: &str) -> Vec<(Arc<str>, Bytes)> {
        self.cluster.store_of(self.cluster.name().as_str()).prefix(prefix)
    }

    /// Sets a key to a copy of borrowed text or bytes. [`set`](Self::set) takes owned values without a copy.
    ///
    /// # Errors
    ///
    /// See [`Talk::write_store`].
    pub fn set_copy(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), StoreError> {
        self.set(key, Bytes::copy_from_slice(value.as_ref()))
    }

    /// Sets a key.
    ///
    /// # Errors
    ///
    /// See [`Talk::write_store`].
    pub fn set(&self, key: &str, value: impl Into<Bytes>) -> Result<(), StoreError> {
        self.write(StoreWrite::new().set(key, value))
    }

    /// Sets a key, and removes it after `time`, unless it is set again before.
    ///
    /// # Errors
    ///
    /// See [`Talk::write_store`].
    pub fn set_for(&self, time: Duration, key: &str, value: impl Into<Bytes>) -> Result<(), StoreError> {
        self.write(StoreWrite::new().set_for(time, key, value))
    }

    /// Removes a key.
    ///
    /// # Errors
    ///
    /// See [`Talk::write_store`].
    pub fn remove(&self, key: &str) -> Result<(), StoreError> {
        self.write(StoreWrite::new().remove(key))
    }

    /// Changes some keys, all or none. Others see these changes together.
    ///
    /// # Errors
    ///
    /// See [`Talk::write_store`].
    pub fn write(&self, write: StoreWrite) -> Result<(), StoreError> {
        self.cluster.with(|talk, now| talk.write_store(now, write))
    }
}

/// The key-values of one member. Each call returns the current ones.
#[derive(Clone)]
pub struct MemberStore {
    shared: Arc<Shared<Talk>>,
    member: Option<Name>,
}

impl MemberStore {
    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<Bytes> {
        self.view(|store| store.get(key).cloned()).flatten()
    }

    /// Returns the keys that start with `prefix`, sorted, with their values. The values are shared, not copied.
    #[must_use]
    pub fn prefix(&self, prefix: &str) -> Vec<(Arc<str>, Bytes)> {
        let clone = |(key, value): (&Arc<str>, &Bytes)| (Arc::clone(key), value.clone());
        self.view(|store| store.prefix(prefix).map(clone).collect()).unwrap_or_default()
    }

    /// Returns the number of keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.view(|store| store.len()).unwrap_or_default()
    }

    /// Returns whether there are no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns how current the copy is.
    #[must_use]
    pub fn status(&self) -> StoreStatus {
        let status = |member: &Name| self.shared.lock().machine.store_status(member.id());
        self.member.as_ref().map_or(StoreStatus::UnknownMember, status)
    }

    fn view<R>(&self, read: impl FnOnce(StoreView<'_>) -> R) -> Option<R> {
        let member = self.member.as_ref()?.id();
        self.shared.lock().machine.store_of(member).map(read)
    }
}

/// Changes of key-values, as a stream. A slow reader gets the latest values, and not each value in between.
#[must_use = "dropping it ends the watch"]
pub struct StoreChanges {
    shared: Arc<Shared<Talk>>,
    watch: WatchId,
}

impl StoreChanges {
    /// Returns the next changes; `None` when this member has ended. The first ones are the existing values. Dropping the
    /// future loses nothing.
    pub async fn next(&mut self) -> Option<StoreChange> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }
}

impl Stream for StoreChanges {
    type Item = StoreChange;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let watch = self.watch;
        self.shared.poll_next(watch.number(), cx, |talk, _| talk.next_store_change(watch))
    }
}

impl Drop for StoreChanges {
    fn drop(&mut self) {
        self.shared.while_lent(|talk, _| talk.unwatch_store(self.watch));
        self.shared.stop_waiting(self.watch.number());
    }
}

impl fmt::Debug for OwnStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OwnStore").finish_non_exhaustive()
    }
}

impl fmt::Debug for MemberStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberStore").field("member", &self.member).finish_non_exhaustive()
    }
}

impl fmt::Debug for StoreChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreChanges").finish_non_exhaustive()
    }
}
