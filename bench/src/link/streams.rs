//! Streamed responses on a long link: the thirtieth fills it, and four at a time displace no message of their server.

use std::time::Duration;

use adapter_tokio::talk::{CallOptions, Dest, SubscribeOptions, Talk, TalkConfig, TypedDelivery};
use adapter_tokio::{Config, Handle};

use super::server::{DOWNLOAD, PUBLISH, STREAMS};
use super::throughput::{SERVER, read_parts, read_plain};
use super::{CHUNK, FarHost, FarMembers, Outcome, TIMEOUT, program};
use crate::figures::{Table, median};

/// Length of each response before the measured one, in bytes. Its window grows by several MiB.
const RESPONSE_LEN: usize = 16 << 20;
/// Share of plain TCP that the last response must reach.
const SHARE_MIN: f64 = 0.8;
/// Maximum time of all responses.
const RESPONSES_TIMEOUT: Duration = Duration::from_secs(300);

/// Measures a server on the far host, and prints the results.
pub(crate) fn check(host: &FarHost, quick: bool) -> Outcome<()> {
    let (runs, responses, messages) = if quick { (1, 3, 15) } else { (3, 30, 50) };
    let mut plain = Vec::new();
    for _ in 0..runs {
        plain.push(read_plain(&FarMembers::start(host, &[SERVER])?)?);
    }
    let plain = median(plain);

    eprintln!("{}: streams", host.namespace);
    let start = || FarMembers::start(host, &[SERVER]);
    let settings = || (Config::lan(), TalkConfig::default());
    let rate = start()?.run_near_within(RESPONSES_TIMEOUT, settings(), |near| read_last(near, responses))?;
    let lost = start()?.run_near(settings(), |near| count_lost(near, messages))?;

    let mut table = Table::new(&[
        &format!("response {responses}, MB/s"),
        "beside TCP",
        &format!("lost of {messages} messages"),
    ]);
    table.push([format!("{:.1}", rate / 1e6), format!("{:.2}", rate / plain), lost.to_string()]);
    println!("{table}");

    let mut failures = Vec::new();
    if !quick && rate < SHARE_MIN * plain {
        failures.push("the last response is too slow beside TCP");
    }
    if lost > 0 {
        failures.push("the server loses messages");
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("; ").into()) }
}

/// Reads so many responses one after the other, and returns the bytes per second of the last one.
async fn read_last(near: Handle<Talk>, responses: usize) -> Outcome<f64> {
    for _ in 1..responses {
        let mut parts = program::download(&near, SERVER, RESPONSE_LEN / CHUNK);
        while program::next_part(&mut parts).await?.is_some() {}
    }
    read_parts(near).await
}

/// Returns how many of the server's messages are lost beside endless responses.
async fn count_lost(near: Handle<Talk>, messages: u32) -> Outcome<u64> {
    let mut inbox = near.subscribe(&[&DOWNLOAD], SubscribeOptions::new())?;
    near.joined().await?;
    // The publisher must know the subscription first.
    near.flush(TIMEOUT).await?;
    let mut readers = Vec::new();
    for _ in 0..STREAMS {
        let mut parts = program::download(&near, SERVER, usize::MAX);
        readers.push(tokio::spawn(
            async move { while let Ok(Some(_)) = program::next_part(&mut parts).await {} },
        ));
    }
    let _publishing =
        near.ask_with(Dest::named(SERVER), &PUBLISH, &messages, CallOptions::new().timeout(TIMEOUT));
    let (mut received, mut lost) = (0, 0);
    while received + lost < u64::from(messages) {
        match inbox.next().await {
            Some(TypedDelivery::Message { .. }) => received += 1,
            Some(TypedDelivery::Missed { count, .. }) => lost += count,
            other => return Err(format!("{other:?} in place of a message").into()),
        }
    }
    if readers.iter().any(tokio::task::JoinHandle::is_finished) {
        return Err("a response has ended early".into());
    }
    Ok(lost)
}
