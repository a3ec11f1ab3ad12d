//! Key-values that programs publish, for clients. They are read with internal queries, whose payload is a key or its
//! prefix, and whose responses are about one member each.

use std::time::Duration;

use serf_rpc::{Query, Record, to_msgpack};
use smol::Timer;
use smol::stream::{self, Boxed, StreamExt};
use swim_core::{Member, Name, Node};
use swim_talk::{Bytes, StoreConfig, StoreView};

use crate::adapter::Handle;

/// Query for the keys with a prefix. The payload of a response is a [`Keys`].
pub(crate) const KEYS: &str = "_serf_store_keys";
/// Query for the value of a key. The payload of a response is that value.
pub(crate) const VALUE: &str = "_serf_store_value";
/// Query for the values of all keys with a prefix, and then for their changes. The payload of a response is a
/// [`Changes`].
pub(crate) const CHANGES: &str = "_serf_store_changes";

/// Keys with the lengths of their values, in bytes.
pub(crate) type Keys = Vec<(String, usize)>;
/// Whether the changes replace all earlier values of the member, and keys with their values; `None` for a removed key.
pub(crate) type Changes = (bool, Vec<(String, Option<Vec<u8>>)>);

/// Time for the first copies of the values of other members.
const COPY_TIMEOUT: Duration = Duration::from_secs(5);
const COPY_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Reported for a member after that time: no member that responds has its values, or they exceed the limits of this
/// node.
const MISSING: &str = "its key-values have not arrived";

/// Returns the responses to one of the queries above, or `None` for another query.
///
/// The node copies the values of other members from the first of these queries on, so that nodes without such clients
/// do not need the memory.
pub(super) fn read(handle: &Handle, query: &Query) -> Option<Result<Boxed<Record>, String>> {
    let read = match &*query.name {
        KEYS => |store: StoreView<'_>, prefix: &str| {
            let keys: Keys =
                store.prefix(prefix).map(|(key, value)| (key.to_string(), value.len())).collect();
            if keys.is_empty() { None } else { to_msgpack(&keys).ok() }
        },
        VALUE => |store: StoreView<'_>, key: &str| store.get(key).map(|value| value.to_vec()),
        CHANGES => return Some(changes(handle, query)),
        _ => return None,
    };
    Some(values(handle, query, read))
}

fn values(
    handle: &Handle,
    query: &Query,
    read: fn(StoreView<'_>, &str) -> Option<Vec<u8>>,
) -> Result<Boxed<Record>, String> {
    if !handle.look(|node| all(node).any(|member| StoreView::is_published_by(&member))) {
        return Ok(stream::once(Record::Done).boxed());
    }
    let is_first = handle.with(|talk, _| talk.store_of(talk.node().local().name().id()).is_none());
    handle.store(StoreConfig::new()).map_err(|error| error.to_string())?;
    let (handle, key, members) = (handle.clone(), text(&query.payload), query.filter_nodes.clone());
    let records = async move {
        wait_for_copies(&handle, is_first).await;
        let is_requested =
            |name: &Name| members.is_empty() || members.iter().any(|member| member == name.as_str());
        let mut names: Vec<Name> =
            handle.look(|node| all(node).map(|member| member.name().clone()).filter(is_requested).collect());
        names.sort_unstable();
        stream::iter(names).filter_map(move |name| {
            let from = name.to_string();
            handle.with(|talk, _| match talk.store_of(name.id()) {
                Some(store) => Some(Record::Response { from, payload: read(store, &key)? }),
                None => {
                    let member = talk.node().member_by_id(name.id())?;
                    StoreView::is_published_by(&member).then(|| Record::Failed { from, why: MISSING.into() })
                }
            })
        })
    };
    Ok(stream::once_future(records).flatten().chain(stream::once(Record::Done)).boxed())
}

/// Waits until this node has a copy of the values of each live member, and at first also of those of failed ones. The
/// latter may no longer exist anywhere.
async fn wait_for_copies(handle: &Handle, with_failed: bool) {
    for _ in 0..COPY_TIMEOUT.as_millis() / COPY_POLL_INTERVAL.as_millis() {
        let is_complete = handle.with(|talk, _| {
            let node = talk.node();
            let departed = node.departed().filter(|_| with_failed);
            let mut owners = node.members().chain(departed).filter(StoreView::is_published_by);
            owners.all(|owner| talk.store_of(owner.name().id()).is_some())
        });
        if is_complete {
            return;
        }
        Timer::after(COPY_POLL_INTERVAL).await;
    }
}

fn changes(handle: &Handle, query: &Query) -> Result<Boxed<Record>, String> {
    handle.store(StoreConfig::new()).map_err(|error| error.to_string())?;
    let changes = handle.watch_store(&text(&query.payload)).map_err(|error| error.to_string())?;
    let (handle, members) = (handle.clone(), query.filter_nodes.clone());
    let records = changes.filter_map(move |change| {
        let from = handle.look(|node| Some(node.member_by_id(change.member)?.name().to_string()))?;
        if !members.is_empty() && !members.contains(&from) {
            return None;
        }
        let value = |value: Option<Bytes>| value.map(|value| value.to_vec());
        let changes = change.changes.into_iter().map(|(key, bytes)| (key.to_string(), value(bytes)));
        let changes: Changes = (change.replaces, changes.collect());
        Some(Record::Response { from, payload: to_msgpack(&changes).ok()? })
    });
    Ok(records.boxed())
}

fn all(node: &Node) -> impl Iterator<Item = Member<'_>> {
    node.members().chain(node.departed())
}

fn text(payload: &[u8]) -> String {
    String::from_utf8_lossy(payload).into()
}
