//! The programs of the members, which run unchanged on tokio and in the simulator.

use std::time::Duration;

use adapter_tokio::Handle;
use adapter_tokio::stream::Responses;
use adapter_tokio::talk::{
    Bytes, CallError, CallOptions, Dest, LockConfig, Locks, Raw, Talk, Topic, TypedCallEvent,
};

use super::server::{self, DOWNLOAD};
use super::{CHUNK, Outcome};

pub(super) const NEAR: &str = "near";
/// The voters, and the member that is called and killed.
pub(super) const FAR: [&str; 4] = ["voter-1", "voter-2", "voter-3", "server"];
const LEASE: Duration = Duration::from_secs(3);
/// Time after which new voters grant locks, and members watch each other for exits.
pub(super) const SETTLING_TIME: Duration = Duration::from_secs(5);

const ECHO: Topic<(), ()> = Topic::new("echo");
const SET_TAG: Topic<(), ()> = Topic::new("set-tag");
const EXIT: Topic<(), ()> = Topic::new("exit");
/// Publishes on [`FEED`] until the call is cancelled.
pub(super) const START_FEED: Topic<(), ()> = Topic::new("start-feed");
pub(super) const FEED: Topic<Bytes, (), Raw> = Topic::new("feed");

/// Names of the times that [`play`] returns.
pub(super) const SCENARIOS: [&str; 7] = [
    "a join",
    "a first call",
    "a later call",
    "a request, until its tag is known",
    "a first try of a lock",
    "a response in parts of 1 MiB",
    "a request, until its exit is known",
];

fn open_locks(member: &Handle<Talk>) -> Outcome<Locks> {
    Ok(member.locks(LockConfig::new(&FAR[..3]).lease(LEASE))?)
}

/// Starts the services of a far member. `exit` must kill it.
pub(super) fn serve(member: &Handle<Talk>, exit: impl Fn() + Send + Sync + 'static) -> Outcome<Locks> {
    member.serve(&ECHO, 1, |(), _| async { Ok(()) })?;
    let tagged = member.clone();
    member.serve(&SET_TAG, 1, move |(), _| {
        std::future::ready(tagged.set("tag", "1").map_err(CallError::because))
    })?;
    member.serve(&EXIT, 1, move |(), _| {
        exit();
        std::future::pending()
    })?;
    server::serve(member)?;
    let publisher = member.clone();
    member.serve(&START_FEED, 1, move |(), _| {
        let (publisher, message) = (publisher.clone(), Bytes::from(vec![7; CHUNK]));
        async move {
            loop {
                publisher.publish(&FEED, &message).await.map_err(CallError::because)?;
            }
        }
    })?;
    let locks = open_locks(member)?;
    if member.name().as_str() == FAR[3] {
        // Voters count from the dates of their starts, so the first lock of a cluster can take a further round trip.
        let first = locks.clone();
        member.spawn(async move { drop(first.lock("first").await) });
    }
    Ok(locks)
}

/// Requests a response of so many parts.
pub(super) fn download(near: &Handle<Talk>, from: &str, parts: usize) -> Responses<Bytes, Raw> {
    near.ask_many(
        Dest::named(from),
        &DOWNLOAD,
        &parts.to_string().into(),
        CallOptions::new().timeout(super::TIMEOUT),
    )
}

/// Returns the length of the next part; `None` at the end of the response.
pub(super) async fn next_part(parts: &mut Responses<Bytes, Raw>) -> Outcome<Option<usize>> {
    match parts.next().await {
        Some(TypedCallEvent::Answer { value, .. }) => Ok(Some(value.len())),
        Some(TypedCallEvent::Error(_, error)) => Err(error.into()),
        _ => Ok(None),
    }
}

/// Plays the [`SCENARIOS`] as a member that has just started, and returns their times in seconds.
pub(super) async fn play(near: Handle<Talk>) -> Outcome<Vec<f64>> {
    let server = FAR[3];
    let mut times = vec![timed(&near, async { Ok(near.joined().await?) }).await?];
    near.sleep(SETTLING_TIME).await;

    let call = async |topic| Ok(near.ask(Dest::named(server), topic, &()).await?);
    times.push(timed(&near, call(&ECHO)).await?);
    times.push(timed(&near, call(&ECHO)).await?);

    let tag = async {
        near.tell(Dest::named(server), &SET_TAG, &())?;
        near.wait_for(|_| near.get(server, "tag").is_some()).await.ok_or("the member has stopped")?;
        Ok(())
    };
    // Messages use another connection than calls.
    near.tell(Dest::named(server), &ECHO, &())?;
    near.flush(super::TIMEOUT).await?;
    times.push(timed(&near, tag).await?);

    let try_lock = async { Ok(open_locks(&near)?.lock_within("job", Duration::ZERO).await.map(drop)?) };
    times.push(timed(&near, try_lock).await?);

    let transfer = async || {
        let mut parts = download(&near, server, (1 << 20) / CHUNK);
        while next_part(&mut parts).await?.is_some() {}
        Ok(())
    };
    // The receiver's kernel opens its window with use.
    for _ in 0..4 {
        transfer().await?;
    }
    times.push(timed(&near, transfer()).await?);

    let exit = async {
        near.tell(Dest::named(server), &EXIT, &())?;
        near.wait_for(|members| members.len() == FAR.len()).await.ok_or("the member has stopped")?;
        Ok(())
    };
    times.push(timed(&near, exit).await?);
    Ok(times)
}

async fn timed(near: &Handle<Talk>, scenario: impl Future<Output = Outcome<()>>) -> Outcome<f64> {
    let start = near.now();
    scenario.await?;
    Ok(near.now().since(start).as_secs_f64())
}
