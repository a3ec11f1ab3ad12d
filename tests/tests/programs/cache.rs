//! A replicated cache: an ordinary async program, which does not depend on its runtime.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use adapter_tokio::talk::{Dest, SubscribeOptions, Talk, Topic, TypedDelivery};
use adapter_tokio::{Error, Handle, Member};
use tokio::sync::mpsc;

/// Values with their versions.
pub(crate) type Entries = BTreeMap<String, (u64, String)>;

const PUT: Topic<(String, u64, String)> = Topic::new("cache/put");
const ALL: Topic<(), Entries> = Topic::new("cache/all");

/// The copy of a member. Changes are published; missed changes arrive from other members, which are asked periodically.
#[derive(Clone, Default)]
pub(crate) struct Cache {
    entries: Arc<Mutex<Entries>>,
    /// Never asks other members, which is a bug that a test must find.
    is_forgetful: bool,
}

impl Cache {
    pub(crate) fn forgetful() -> Self {
        Self { is_forgetful: true, ..Self::default() }
    }

    pub(crate) fn entries(&self) -> Entries {
        self.entries.lock().expect("no panic").clone()
    }

    pub(crate) async fn put(&self, cluster: &Handle<Talk>, key: &str, value: &str) -> Result<(), Error> {
        let version = self.entries().get(key).map_or(1, |(version, _)| version + 1);
        self.merge(key.into(), version, value.into());
        cluster.publish(&PUT, &(key.into(), version, value.into())).await?;
        Ok(())
    }

    /// The later version wins; of two equal versions, the larger value.
    fn merge(&self, key: String, version: u64, value: String) {
        let mut entries = self.entries.lock().expect("no panic");
        let known = entries.entry(key).or_default();
        if *known < (version, value.clone()) {
            *known = (version, value);
        }
    }

    pub(crate) async fn run(self, cluster: Handle<Talk>) -> Result<(), Error> {
        let mut changes = cluster.subscribe(&[&PUT], SubscribeOptions::new())?;
        let cache = self.clone();
        cluster.serve(&ALL, 4, move |(), _request| std::future::ready(Ok(cache.entries())))?;

        let (tell, mut reported) = mpsc::channel(4);
        if !self.is_forgetful {
            cluster.spawn(ask_others(cluster.clone(), tell.clone()));
        }
        loop {
            tokio::select! {
                biased;
                Some(entries) = reported.recv() => {
                    for (key, (version, value)) in entries {
                        self.merge(key, version, value);
                    }
                }
                change = changes.next() => match change {
                    Some(TypedDelivery::Message { value: (key, version, value), .. }) => {
                        self.merge(key, version, value);
                    }
                    Some(_) => {}
                    None => return Ok(()), // the member has ended
                },
            }
        }
    }
}

async fn ask_others(cluster: Handle<Talk>, tell: mpsc::Sender<Entries>) {
    let local = cluster.with(|talk, _| talk.node().local().name().id());
    while !tell.is_closed() {
        cluster.sleep(Duration::from_secs(1)).await;
        let is_other = |member: &Member<'_>| member.name().id() != local;
        if let Ok(entries) = cluster.ask(Dest::AnyWhere(&is_other), &ALL, &()).await {
            let _gone = tell.send(entries).await;
        }
    }
}
