//! Key-values of members.

use std::collections::BTreeMap;
use std::sync::Arc;

use adapter_std::error::{RegisterError, StoreError};
use adapter_std::status::StoreStatus;
use adapter_std::talk::{StoreChange, StoreConfig, StoreWrite, Talk};
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use swim_driver::Handle;

use crate::blocking;
use crate::error::{register, store_error};
use crate::event_loop::{Awaitable, EventLoop};
use crate::fork::ForkGuard;
use crate::member::{Octets, duration};
use crate::messages::copied;
use crate::stream::Source;

/// The key-values of a member, and its copies of those of the others.
#[pyclass(frozen, module = "swim._swim")]
pub(crate) struct Store {
    handle: ForkGuard<Handle<Talk>>,
    event_loop: Arc<EventLoop>,
}

impl Store {
    /// Opens the store of a member, unless it is open.
    pub(crate) fn open(handle: &Handle<Talk>, event_loop: &Arc<EventLoop>) -> PyResult<Self> {
        handle.store(StoreConfig::new()).map_err(|error| store_error(&error))?;
        Ok(Self { handle: ForkGuard::new(handle.clone()), event_loop: Arc::clone(event_loop) })
    }
}

#[pymethods]
impl Store {
    /// Removes keys, then sets others, which are removed after `seconds` if given. Changes all or none.
    fn write(
        &self,
        values: Vec<(String, PyBackedBytes)>,
        remove: Vec<String>,
        seconds: Option<f64>,
    ) -> PyResult<()> {
        let (handle, time) = (self.handle.get()?, seconds.map(duration).transpose()?);
        if handle.with_node(|node| node.has_left()) {
            return Err(register(&RegisterError::Leaving));
        }
        let write = remove.into_iter().fold(StoreWrite::new(), |write, key| write.remove(key));
        let write = values.into_iter().fold(write, |write, (key, value)| match time {
            Some(time) => write.set_for(time, key, copied(&value)),
            None => write.set(key, copied(&value)),
        });
        handle.store_with(StoreConfig::new(), write).map(drop).map_err(|error| store_error(&error))
    }

    fn get(&self, member: &str, key: &str) -> PyResult<Option<Octets>> {
        Ok(self.handle.get()?.store_of(member).get(key).map(Octets))
    }

    /// Changes the limits that are given.
    fn configure(
        &self,
        max_bytes: Option<usize>,
        max_total_bytes: Option<usize>,
        max_departed_bytes: Option<usize>,
        keep_departed: Option<f64>,
    ) -> PyResult<()> {
        let keep_departed = keep_departed.map(duration).transpose()?;
        let change = |config: StoreConfig| {
            config
                .max_bytes(max_bytes.unwrap_or(config.max_bytes))
                .max_total_bytes(max_total_bytes.unwrap_or(config.max_total_bytes))
                .max_departed_bytes(max_departed_bytes.unwrap_or(config.max_departed_bytes))
                .keep_departed(keep_departed.unwrap_or(config.keep_departed))
        };
        self.handle
            .get()?
            .with(|talk, now| talk.configure_store(now, change))
            .map_err(|error| store_error(&error))
    }

    fn len(&self, member: &str) -> PyResult<usize> {
        Ok(self.handle.get()?.store_of(member).len())
    }

    /// Returns the names of the members with a copy.
    fn owners(&self) -> PyResult<Vec<String>> {
        Ok(self.handle.get()?.stores().into_iter().map(|(name, _)| name.to_string()).collect())
    }

    fn status(&self, member: &str) -> PyResult<&'static str> {
        Ok(match self.handle.get()?.store_of(member).status() {
            StoreStatus::Current => "current",
            StoreStatus::Behind => "behind",
            StoreStatus::Refused => "refused",
            StoreStatus::Departed => "departed",
            StoreStatus::Gone => "gone",
            StoreStatus::NoStore => "none",
            _ => "unknown",
        })
    }

    /// Waits until the copies have caught up. With `has_timeout`, also while no seed responds.
    fn ready(&self, py: Python<'_>, has_timeout: bool) -> PyResult<Awaitable> {
        let handle = self.handle.get()?.clone();
        self.event_loop.wait(py, async move {
            let ready = if has_timeout {
                swim_driver::internal::stores_ready_once_joined(&handle).await
            } else {
                handle.stores_ready().await
            };
            ready.map(|()| true).map_err(|error| store_error(&error))
        })
    }

    /// Like `ready`, but blocks this thread. Returns `false` after `seconds`.
    fn wait_until_ready(&self, py: Python<'_>, seconds: f64) -> PyResult<bool> {
        match blocking::wait(py, self.handle.get()?.stores_ready(), duration(seconds)?)? {
            // All other copies have arrived, and `status` tells which are refused.
            Some(Ok(()) | Err(StoreError::Refused { .. })) => Ok(true),
            Some(Err(error)) => Err(store_error(&error)),
            None => Ok(false),
        }
    }

    fn keys(&self, member: &str) -> PyResult<Vec<String>> {
        let values = self.handle.get()?.store_of(member).prefix("");
        Ok(values.into_iter().map(|(key, _)| key.to_string()).collect())
    }

    /// Returns the key-values of a member whose keys start with `prefix`.
    fn read(&self, member: &str, prefix: &str) -> PyResult<BTreeMap<String, Octets>> {
        let values = self.handle.get()?.store_of(member).prefix(prefix);
        Ok(values.into_iter().map(|(key, value)| (key.to_string(), Octets(value))).collect())
    }

    /// Returns the changes of all keys that start with `prefix`, on all members, beginning with the existing values.
    fn watch(&self, prefix: &str) -> PyResult<Source> {
        let changes = self.handle.get()?.watch_store(prefix).map_err(|error| store_error(&error))?;
        Ok(Source::new(&self.event_loop, changes, |change: StoreChange| {
            let values = change.changes.into_iter().map(|(key, value)| (key.to_string(), value.map(Octets)));
            // The values of a member that is not known yet are reported again with its name.
            Some((change.name?.to_string(), change.replaces, values.collect::<BTreeMap<_, _>>()))
        }))
    }
}
