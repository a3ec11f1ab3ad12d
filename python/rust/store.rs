//! Key-values of members.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use adapter_std::talk::{Bytes, StoreConfig, StoreWrite, Talk};
use adapter_std::{MemberId, RegisterError};
use futures_core::Stream;
use pyo3::prelude::*;
use pyo3::pybacked::PyBackedBytes;
use swim_driver::talk::StoreChanges;
use swim_driver::{Handle, Watch};

use crate::error::{register, store_error};
use crate::event_loop::EventLoop;
use crate::member::{ForkGuard, Octets, duration};
use crate::messages::{name_of, shared};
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
        if handle.look(|node| node.has_left()) {
            return Err(register(&RegisterError::Leaving));
        }
        let write = remove.into_iter().fold(StoreWrite::new(), |write, key| write.remove(key));
        let write = values.into_iter().fold(write, |write, (key, value)| match time {
            Some(time) => write.set_for(time, key, shared(value)),
            None => write.set(key, shared(value)),
        });
        handle.store_with(StoreConfig::new(), write).map(drop).map_err(|error| store_error(&error))
    }

    fn get(&self, member: &str, key: &str) -> PyResult<Option<Octets>> {
        Ok(self.handle.get()?.store_of(member).get(key).map(Octets))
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
        let handle = self.handle.get()?.clone();
        let changes = handle.watch_store(prefix).map_err(|error| store_error(&error))?;
        let (members, prefix) = (handle.watch(), prefix.into());
        let named = NamedChanges {
            handle,
            changes,
            prefix,
            members,
            names: BTreeMap::new(),
            unnamed: BTreeSet::new(),
        };
        Ok(Source::new(&self.event_loop, named, Some))
    }
}

/// The name of a member, whether the changes replace everything known before, and the keys with their values.
type Change = (String, bool, BTreeMap<String, Option<Octets>>);

fn change(name: String, replaces: bool, changes: Vec<(Arc<str>, Option<Bytes>)>) -> Change {
    let changes = changes.into_iter().map(|(key, value)| (key.to_string(), value.map(Octets)));
    (name, replaces, changes.collect())
}

/// Changes with the names of the members, which are not always known when a change arrives.
struct NamedChanges {
    handle: Handle<Talk>,
    changes: StoreChanges,
    prefix: String,
    members: Watch<Talk>,
    /// Names from earlier changes. The last change of a member is the removal of its values after it was forgotten.
    names: BTreeMap<MemberId, String>,
    /// New members whose values have arrived before their names.
    unnamed: BTreeSet<MemberId>,
}

impl Stream for NamedChanges {
    type Item = Change;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Change>> {
        let this = &mut *self;
        loop {
            let named =
                this.unnamed.iter().find_map(|&member| Some((member, name_of(&this.handle, member)?)));
            if let Some((member, name)) = named {
                this.unnamed.remove(&member);
                this.names.insert(member, name.clone());
                let values = this.handle.store_of(&name).prefix(&this.prefix);
                let values = values.into_iter().map(|(key, value)| (key, Some(value)));
                return Poll::Ready(Some(change(name, true, values.collect())));
            }
            match Pin::new(&mut this.changes).poll_next(cx) {
                Poll::Ready(Some(next)) => {
                    if let Some(name) = name_of(&this.handle, next.member) {
                        this.names.insert(next.member, name);
                    }
                    if let Some(name) = this.names.get(&next.member) {
                        return Poll::Ready(Some(change(name.clone(), next.replaces, next.changes)));
                    }
                    this.unnamed.insert(next.member);
                }
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => {
                    if this.unnamed.is_empty() || Pin::new(&mut this.members).poll_next(cx).is_pending() {
                        return Poll::Pending;
                    }
                }
            }
        }
    }
}
