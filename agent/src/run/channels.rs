//! Reports the changes of state channels: to the log, and to handlers.
//!
//! The log has no values, because they may be secret. A node that starts learns up to a thousand earlier writes at once,
//! so those share one line.

use std::sync::Arc;

use serde_json::json;
use serf_rpc::LogLevel;
use swim_driver::StateChanges;
use swim_talk::Talk;

use crate::adapter::Handle;
use crate::clock::Clock;
use crate::json::{self, Object};
use crate::reports::Feed;
use crate::reports::output::Output;
use crate::serf_events::{ChannelChange, SerfEvent};
use crate::sync::Hub;
use crate::tasks;
use crate::text::{self, Label, Line, printable};

/// Maximum number of changes that are reported together, so that a busy writer cannot delay the report for ever.
const BATCH_MAX: usize = 1_024;

/// Reports the current channels, and then each change, until the node has ended. `restored` are the channels of the state file.
pub(super) fn watch(
    handle: Handle,
    restored: Vec<Arc<str>>,
    events: Hub<SerfEvent>,
    feed: Feed,
    output: Output,
    clock: Clock,
) {
    let mut changes = handle.watch_states("");
    tasks::spawn(async move {
        if !restored.is_empty() {
            // The cluster may have later values. If it does not respond, the saved ones are the best there are.
            let _joined = handle.joined().await;
            changes = handle.watch_states("");
        }
        let mut batch = Vec::new();
        add_ready(&mut changes, &mut batch);
        // The node may have joined by now, and a watch reports no removal from before its start.
        batch.extend(restored.into_iter().filter_map(|channel| {
            let writer = handle.with_node(|node| node.channel_remover(&channel).cloned())?;
            Some(ChannelChange { channel, writer, value: None })
        }));
        loop {
            log(&batch, &handle, &feed, &output, clock);
            for change in batch.drain(..) {
                events.publish(&Arc::new(SerfEvent::Channel(change)));
            }
            let Some(first) = changes.next().await else { return };
            batch.push(first.into());
            add_ready(&mut changes, &mut batch);
        }
    })
    .detach();
}

/// Adds the changes for which it need not wait.
fn add_ready(changes: &mut StateChanges<Talk>, batch: &mut Vec<ChannelChange>) {
    while batch.len() < BATCH_MAX
        && let Some(next) = changes.try_next()
    {
        batch.push(next.into());
    }
}

fn log(batch: &[ChannelChange], handle: &Handle, feed: &Feed, output: &Output, clock: Clock) {
    if batch.is_empty() {
        return;
    }
    let (now, uptime) = (handle.now(), clock.now());
    let (earlier, new): (Vec<_>, Vec<_>) = handle.with_node(|node| {
        batch.iter().partition(|state| node.channel_age(now, &state.channel).is_some_and(|age| age > uptime))
    });
    let summary = (!earlier.is_empty()).then(|| describe_earlier(earlier.len()));
    let (lines, objects): (Vec<_>, Vec<_>) = summary.into_iter().chain(new.into_iter().map(describe)).unzip();
    for line in &lines {
        feed.log_line(LogLevel::Info, line.in_words());
    }
    // They take one place in the queue of the output, which has fewer places than a cluster has channels.
    output.queue_all(|| lines, || objects);
}

fn describe(state: &ChannelChange) -> (Line, Object) {
    let (channel, bytes) = (printable(&state.channel), state.value.as_ref().map(Vec::len));
    let detail = match bytes {
        Some(bytes) => format!("set {channel} ({})", text::count(bytes, "byte")),
        None => format!("removed {channel}"),
    };
    let object = json!({
        "event": "state",
        "channel": *state.channel,
        "by": state.writer.as_str(),
        "removed": bytes.is_none(),
        "bytes": bytes,
    });
    (Line::new(Label::info("state"), text::show(&state.writer), detail), json::object(object))
}

fn describe_earlier(count: usize) -> (Line, Object) {
    let channels = text::count(count, "channel");
    let detail = format!("{channels} written before this node started; see `swim state list`");
    let object = json!({"event": "earlier_state", "channels": count});
    (Line::new(Label::info("state"), "", detail), json::object(object))
}
