//! Key-values that programs publish, for clients. They are read with internal queries, whose payload is a key or its
//! prefix, and whose responses are about one member each.

use std::collections::BTreeSet;
use std::time::Duration;

use serf_rpc::{Query, Record, to_msgpack};
use smol::Timer;
use smol::stream::{self, Boxed, StreamExt};
use swim_core::{Member, Name, Node};
use swim_talk::{Bytes, StoreConfig, StoreStatus, StoreView};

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

/// Returns the responses to one of the queries above, or `None` for another query.
///
/// The node copies the values of other members from the first of these queries on, so that nodes without such clients
/// do not need the memory.
pub(super) fn read(
    handle: &Handle,
    config: StoreConfig,
    query: &Query,
) -> Option<Result<Boxed<Record>, String>> {
    let read = match &*query.name {
        KEYS => |store: StoreView<'_>, prefix: &str| {
            let keys: Keys =
                store.prefix(prefix).map(|(key, value)| (key.to_string(), value.len())).collect();
            if keys.is_empty() { None } else { to_msgpack(&keys).ok() }
        },
        VALUE => |store: StoreView<'_>, key: &str| store.get(key).map(|value| value.to_vec()),
        CHANGES => return Some(changes(handle, config, query)),
        _ => return None,
    };
    Some(values(handle, config, query, read))
}

fn values(
    handle: &Handle,
    config: StoreConfig,
    query: &Query,
    read: fn(StoreView<'_>, &str) -> Option<Vec<u8>>,
) -> Result<Boxed<Record>, String> {
    if !handle.with_node(|node| all(node).any(|member| StoreView::is_published_by(&member))) {
        return Ok(stream::once(Record::Done).boxed());
    }
    handle.store(config).map_err(|error| error.to_string())?;
    let (handle, key, members) = (handle.clone(), text(&query.payload), query.filter_nodes.clone());
    let records = async move {
        // The status of each member says what is missing afterwards.
        let ready = async { handle.stores_ready().await.is_ok() };
        smol::future::or(ready, async {
            Timer::after(COPY_TIMEOUT).await;
            false
        })
        .await;
        let mut names: BTreeSet<Name> =
            handle.with_node(|node| node.members().map(|member| member.name().clone()).collect());
        names.extend(handle.stores().into_iter().map(|(name, _)| name));
        names.retain(|name| members.is_empty() || members.iter().any(|member| member == name.as_str()));
        stream::iter(names).flat_map(move |name| {
            let (status, payload) = handle.with(|talk, _| {
                (talk.store_status(name.id()), talk.store_of(name.id()).and_then(|store| read(store, &key)))
            });
            let why = match status {
                StoreStatus::Behind => Some("its latest key-values have not arrived"),
                StoreStatus::Refused => {
                    Some("its latest key-values exceed store_member_limit or store_limit of this node")
                }
                _ => None,
            };
            let failed = why.map(|why| Record::Failed { from: name.to_string(), why: why.into() });
            stream::iter(
                failed
                    .into_iter()
                    .chain(payload.map(|payload| Record::Response { from: name.to_string(), payload })),
            )
        })
    };
    Ok(stream::once_future(records).flatten().chain(stream::once(Record::Done)).boxed())
}

fn changes(handle: &Handle, config: StoreConfig, query: &Query) -> Result<Boxed<Record>, String> {
    handle.store(config).map_err(|error| error.to_string())?;
    let changes = handle.watch_store(&text(&query.payload)).map_err(|error| error.to_string())?;
    let members = query.filter_nodes.clone();
    let records = changes.filter_map(move |change| {
        let from = change.name?.to_string();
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
