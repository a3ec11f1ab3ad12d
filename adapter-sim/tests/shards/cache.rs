//! A cache that keeps two copies of each value, and loses none while members crash, return or leave one after the other.
//! Each member calls [`serve`], and any of them [`put`] and [`get`].

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter_tokio::talk::{CallError, Dest, Talk, Topic};
use adapter_tokio::{Error, Handle};

type Value = (u64, String); // with its version: of two, the larger one counts
type Shard = Arc<Mutex<BTreeMap<String, Value>>>; // what one member has

const GET: Topic<String, Option<Value>> = Topic::new("cache/get");
const PUT: Topic<(String, Value)> = Topic::new("cache/put");
const COPY: Topic<(String, Value)> = Topic::new("cache/copy");

pub(crate) async fn put(cluster: &Handle<Talk>, key: &str, value: Value) -> Result<(), CallError> {
    cluster.ask(Dest::Owner(&key), &PUT, &(key.into(), value)).await
}

pub(crate) async fn get(cluster: &Handle<Talk>, key: &str) -> Result<Option<Value>, CallError> {
    let found = cluster.ask(Dest::Owner(&key), &GET, &key.into()).await?;
    match cluster.owners(&GET, key, 2)[..] {
        // An owner that came a moment ago has no copy yet, and the next member has.
        [_, next] if found.is_none() => cluster.ask(Dest::One(next), &GET, &key.into()).await,
        _ => Ok(found),
    }
}

async fn copy(cluster: Handle<Talk>, key: String, value: Value) -> Result<(), CallError> {
    for owner in cluster.owners(&COPY, &key, 2) {
        cluster.ask(Dest::One(owner), &COPY, &(key.clone(), value.clone())).await?;
    }
    Ok(())
}

/// Runs on every member.
pub(crate) async fn serve(cluster: Handle<Talk>) -> Result<(), Error> {
    let (shard, handle) = (Shard::default(), cluster.clone());
    let (read, write) = (shard.clone(), shard.clone());
    cluster.serve(&GET, 16, move |key, _| ready(Ok(read.lock().unwrap().get(&key).cloned())))?;
    cluster.serve(&PUT, 16, move |(key, value), _| copy(handle.clone(), key, value))?;
    cluster.serve(&COPY, 16, move |(key, value), _| {
        let mut shard = write.lock().unwrap();
        let newest = shard.remove(&key).max(Some(value));
        shard.extend(newest.map(|value| (key, value)));
        ready(Ok(()))
    })?;
    let mut members = cluster.watch();
    // At each change, and every five seconds, because a copy may have failed.
    while !matches!(cluster.timeout(Duration::from_secs(5), members.next()).await, Ok(None)) {
        let (values, local) = (shard.lock().unwrap().clone(), cluster.members()[0].name.id());
        for (key, value) in values {
            let has_copies = copy(cluster.clone(), key.clone(), value).await.is_ok();
            if has_copies && !cluster.owners(&COPY, &key, 2).contains(&local) {
                shard.lock().unwrap().remove(&key);
            }
        }
    }
    Ok(())
}
