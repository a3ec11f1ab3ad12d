//! State channels, for clients. They are read and written with internal queries, which this node answers itself.

use std::time::Duration;

use serf_rpc::{Query, Record, to_msgpack};
use smol::Timer;
use smol::stream::{self, Boxed, StreamExt};
use swim_core::internal::NodeInternals as _;
use swim_core::internal::{ENDED_PEERS, LOST_PEERS};
use swim_core::{Contact, Node};
use swim_driver::ChannelState;

use super::contact::{KNOWS, Subject, require};
use crate::adapter::Handle;
use crate::discovery::ExpectedPeers;

/// Query for the channels with a prefix, which is its payload. The payload of a response is a [`ChannelWrite`].
/// A failure precedes them if this node cannot know all channels.
pub(crate) const LIST: &str = "_serf_state_list";
/// The same, and then for each later write.
pub(crate) const CHANGES: &str = "_serf_state_changes";
/// Queries that write. Their payload is the name of a channel; for a value, a NUL and the value follow. They end once
/// another member has the write, or with a failure that says that none has.
pub(crate) const SET: &str = "_serf_state_set";
pub(crate) const REMOVE: &str = "_serf_state_remove";

/// The name of a channel and its value, which is `None` after a removal. The response is from its writer.
pub(crate) type ChannelWrite = (String, Option<Vec<u8>>);

/// Time for which a client waits until another member has its write, and the interval for checking that.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
const CONFIRM_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the responses to one of the queries above or to [`KNOWS`], or `None` for another query.
pub(super) fn answer(
    handle: &Handle,
    peers: &ExpectedPeers,
    query: &Query,
) -> Option<Result<Boxed<Record>, String>> {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let written = match &*query.name {
        KNOWS => {
            return Some(Ok(doubt(handle, peers, Subject::from_bytes(&query.payload))
                .chain(stream::once(Record::Done))
                .boxed()));
        }
        LIST => {
            return Some(Ok(doubt(handle, peers, Subject::Values)
                .chain(list(handle.clone(), text(&query.payload)))
                .boxed()));
        }
        CHANGES => {
            return Some(Ok(handle
                .watch_states(&text(&query.payload))
                .filter_map(|state| record(&state))
                .boxed()));
        }
        SET => {
            let (channel, value) = split_write(&query.payload);
            handle.set_state(&channel, value)
        }
        REMOVE => handle.remove_state(&text(&query.payload)),
        _ => return None,
    };
    Some(written.map(|()| confirmation(handle.clone())).map_err(|error| error.to_string()))
}

/// Returns the channel and the value in the payload of [`SET`].
pub(super) fn split_write(payload: &[u8]) -> (String, &[u8]) {
    let mut parts = payload.splitn(2, |&byte| byte == 0);
    (String::from_utf8_lossy(parts.next().unwrap_or_default()).into(), parts.next().unwrap_or_default())
}

/// Returns a failure if the node does not know the subject.
fn doubt(handle: &Handle, peers: &ExpectedPeers, subject: Subject) -> Boxed<Record> {
    let (handle, peers) = (handle.clone(), peers.clone());
    let failure =
        async move { require(&handle, &peers, subject).await.err().map(|why| failed(&handle, why)) };
    stream::once_future(failure).flat_map(stream::iter).boxed()
}

/// Reads the channels when the stream is first polled.
fn list(handle: Handle, prefix: String) -> Boxed<Record> {
    let records =
        async move { stream::iter(handle.states(&prefix).into_iter().filter_map(|state| record(&state))) };
    stream::once_future(records).flatten().chain(stream::once(Record::Done)).boxed()
}

/// Waits until another member has the writes of this node, if there is one.
fn confirmation(handle: Handle) -> Boxed<Record> {
    let outcome = async move {
        let (written, joined) = (handle.now(), handle.joined().await);
        let deadline = written + CONFIRM_TIMEOUT;
        // The last member owes its write to nobody.
        let is_owed = |node: &Node| node.last_member_since().is_none_or(|since| written < since);
        let is_awaited = || {
            joined.is_ok()
                && handle.with_node(|node| is_owed(node) && node.unconfirmed_channels_until(written) > 0)
        };
        while is_awaited() && lost_peers(&handle).is_none() && handle.now() < deadline {
            Timer::after(CONFIRM_INTERVAL).await;
        }
        let why = match &joined {
            Err(error) => Some(error.to_string()),
            Ok(()) if is_awaited() => lost_peers(&handle).or_else(|| Some("no other member responds".into())),
            Ok(()) => None,
        };
        stream::iter(why.map(|why| failed(&handle, format!("only this node has the write so far: {why}"))))
    };
    stream::once_future(outcome).flatten().chain(stream::once(Record::Done)).boxed()
}

fn lost_peers(handle: &Handle) -> Option<String> {
    let why = if handle.contact() == Contact::Last { ENDED_PEERS } else { LOST_PEERS };
    handle.with_node(Node::has_lost_peers).then(|| why.into())
}

fn record(state: &ChannelState) -> Option<Record> {
    let value = if state.is_removed { None } else { Some(state.value.to_vec()) };
    let write: ChannelWrite = (state.channel.to_string(), value);
    Some(Record::Response { from: state.writer.to_string(), payload: to_msgpack(&write).ok()? })
}

fn failed(handle: &Handle, why: String) -> Record {
    Record::Failed { from: handle.name().to_string(), why }
}
