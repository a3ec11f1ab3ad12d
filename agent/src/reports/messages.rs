//! Events and queries between members, compatible with Serf.
//!
//! Both are messages on topics below `serf/event/` and `serf/query/`. The topic is transmitted as a hash, so the body
//! also contains the name:
//!
//! ```text
//! flags (u8) · Lamport time (u64) · length of the name (u8) · name · payload
//! ```

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::json;
use serf_rpc::LogLevel;
use smol::future::yield_now;
use swim_core::{Instant, MemberId, Name};
use swim_talk::internal::SubscribeInternals as _;
use swim_talk::internal::TalkInternals as _;
use swim_talk::{
    Bytes, CallError, CallErrorKind, CallEvent, CallId, CallOptions, Delivery, FormatName, InboxId, Message,
    OwnedDest, Raw, RawResponse, RequestId, ResponseError, SendError, Stamp, SubscribeOptions, Talk, TopicId,
};

use crate::adapter::Handle;
use crate::json;
use crate::losses::Loss;
use crate::reports::output::Output;
use crate::reports::{Feed, Report};
use crate::sync::{Latest, Mutex};
use crate::tasks;
use crate::text::{self, Label, Line, printable};

const EVENTS: &str = "serf/event/";
const QUERIES: &str = "serf/query/";
/// Maximum size of a name and a payload together, as in Serf.
pub(crate) const EVENT_MAX: usize = 9 * 1024;
/// Maximum number of unanswered queries.
const ACTIVE_MAX: usize = 1_024;
/// Flag of an event that replaces earlier ones of its name.
const COALESCES: u8 = 1;
/// Number of reported events that are remembered. Members keep as many for new members.
const REPORTED_MAX: usize = 1_024;
/// Time in which a new member receives earlier events.
const REPLAY_TIME: Duration = Duration::from_secs(3);
/// Maximum time for which an event waits for the earlier ones.
const ROOM_TIME: Duration = Duration::from_secs(15);
/// Error of a member without a response. It is part of the protocol.
const NO_RESPONSE: &str = "no answer";
/// Prefix of the events and queries that agents send to each other. Users do not see them.
pub(crate) const INTERNAL: &str = "_serf_";
/// Describes a node that has no room for its topics.
pub(crate) const DISABLED: &str = "node cannot handle events and queries; it needs room for one more tag";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UserEvent {
    pub(crate) name: String,
    pub(crate) payload: Vec<u8>,
    /// Whether a later event of this name replaces it for slow readers.
    pub(crate) coalesce: bool,
    /// Lamport time, which is higher for later events.
    pub(crate) time: u64,
}

/// Sender and time of an event.
type EventId = (MemberId, Option<Stamp>);

/// A query from a member. When it is dropped without a response, the member is informed.
pub(crate) struct Query {
    pub(crate) name: String,
    pub(crate) payload: Vec<u8>,
    pub(crate) time: u64,
    /// Name of the sender; `None` for this node.
    pub(crate) from: Option<String>,
    request: RequestId,
    deadline: Instant,
    handle: Handle,
    /// Why a handler could not respond.
    failure: Mutex<Option<String>>,
}

/// Sends and receives events and queries.
#[derive(Clone)]
pub(crate) struct Messages {
    handle: Handle,
    feed: Feed,
    output: Output,
    /// Events and queries between agents.
    internal: Feed,
    time: Arc<AtomicU64>,
    /// The last reported events.
    reported: Arc<Mutex<Latest<EventId>>>,
    /// Whether the node has no room for its topics.
    is_disabled: bool,
}

/// Responses to a query. Dropping it cancels the query.
pub(crate) struct Answers {
    handle: Handle,
    call: CallId,
    /// Members without a reply at the end of the call, until they are reported, and the reason. `None` before that end.
    unanswered: Mutex<Option<(Vec<MemberId>, String)>>,
    /// Members that were asked, and have not replied.
    awaited: Mutex<BTreeSet<MemberId>>,
    /// Set for a query between agents, whose sender takes any reply for a sign of life.
    is_internal: bool,
}

/// Reaction of a member to a query.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum QueryReply {
    Received,
    Answer(Vec<u8>),
    /// Its handler failed, for this reason.
    Failed(String),
    /// The query or its response has not arrived, for this reason. The member may have no handler.
    Unknown(String),
}

impl Messages {
    /// Starts to report events and queries.
    pub(crate) fn start(handle: Handle, feed: Feed, output: Output) -> Self {
        let (internal, time) = Default::default();
        let reported = Arc::new(Mutex::new(Latest::new(REPORTED_MAX)));
        let mut messages = Self { handle, feed, output, internal, time, reported, is_disabled: false };
        let topics = [EVENTS, QUERIES].map(|name| (TopicId::new(name, Raw::NAME), name));
        let rules = SubscribeOptions::new().max_active(ACTIVE_MAX);
        match messages.handle.with(|talk, now| talk.open_named(now, &topics, rules)) {
            Ok(inbox) => {
                let reader = messages.clone();
                tasks::spawn(async move { reader.read(inbox).await }).detach();
            }
            Err(_) => messages.is_disabled = true,
        }
        messages
    }

    /// Sends an event to all members, including this one. It waits while earlier events fill a queue.
    pub(crate) async fn send(&self, name: &str, payload: &[u8], coalesce: bool) -> Result<(), String> {
        let body = Bytes::from(self.body(name, payload, if coalesce { COALESCES } else { 0 })?);
        let topic = TopicId::new(&format!("{EVENTS}{name}"), Raw::NAME);
        let mut may_wait = true;
        loop {
            match self.handle.with(|talk, now| talk.broadcast(now, topic, body.clone())) {
                Err(SendError::Full) if may_wait => may_wait = self.handle.flush(ROOM_TIME).await.is_ok(),
                sent => return sent.map(drop).map_err(|error| error.to_string()),
            }
        }
    }

    /// Sends a query to the members for which `is_asked` returns true.
    pub(crate) fn ask(
        &self,
        name: &str,
        payload: &[u8],
        timeout: Duration,
        is_asked: impl Fn(&swim_core::Member<'_>) -> bool + Send + Sync + 'static,
    ) -> Result<Answers, String> {
        let body = self.body(name, payload, 0)?;
        let topic = TopicId::new(&format!("{QUERIES}{name}"), Raw::NAME);
        let ask = CallOptions::new().timeout(timeout).acks();
        let awaited =
            self.handle.with_node(|node| node.members().filter(&is_asked).map(|it| it.name().id()).collect());
        // Owned, so that a query before the join waits for it.
        let to = OwnedDest::Where(Arc::new(is_asked));
        let call = self.handle.with(|talk, now| talk.ask(now, to.dest(), topic, body.into(), ask));
        let call = call.map_err(|error| error.to_string())?;
        Ok(Answers {
            handle: self.handle.clone(),
            call,
            unanswered: Mutex::default(),
            awaited: Mutex::new(awaited),
            is_internal: name.starts_with(INTERNAL),
        })
    }

    pub(crate) fn internal(&self) -> &Feed {
        &self.internal
    }

    /// Returns the Lamport time of the last event or query.
    pub(crate) fn time(&self) -> u64 {
        self.time.load(Ordering::Relaxed)
    }

    fn body(&self, name: &str, payload: &[u8], flags: u8) -> Result<Vec<u8>, String> {
        if self.is_disabled {
            return Err(format!("this {DISABLED}"));
        }
        if name.len() + payload.len() > EVENT_MAX {
            return Err(format!("name and payload exceed the limit of {EVENT_MAX} bytes"));
        }
        let Ok(len) = u8::try_from(name.len()) else { return Err("the name exceeds 255 bytes".into()) };
        let time = self.time.fetch_add(1, Ordering::Relaxed) + 1;
        let mut body = vec![flags];
        body.extend(time.to_be_bytes());
        body.push(len);
        body.extend(name.as_bytes());
        body.extend(payload);
        Ok(body)
    }

    async fn read(&self, inbox: InboxId) {
        let next = |talk: &mut Talk, now| talk.next_delivery(now, inbox);
        while let Some(delivery) = self.handle.read(inbox.number(), next).await {
            match delivery {
                Delivery::Message(message) => self.report(&message, true),
                Delivery::Lost(swim_talk::Loss::Missed { from, count, .. }) => {
                    Loss::Delivery.add(count);
                    let events = text::count(usize::try_from(count).unwrap_or(usize::MAX), "event");
                    let from = self.name_of(from).map_or_else(String::new, |name| format!(" from {name}"));
                    self.feed.log_line(LogLevel::Warn, format!("missed {events}{from}"));
                }
                _ => {}
            }
            // The readers share this thread, and their queues are bounded.
            yield_now().await;
        }
    }

    /// Reports events from before this node has joined, in their order.
    pub(crate) async fn replay(self) {
        let rules = SubscribeOptions::new().replay().messages_only();
        let topic = [TopicId::new(EVENTS, Raw::NAME)];
        let Ok(inbox) = self.handle.with(|talk, now| talk.open(now, &topic, rules)) else { return };
        let mut earlier = Vec::new();
        let collect = async {
            let next = |talk: &mut Talk, now| talk.next_delivery(now, inbox);
            while let Some(delivery) = self.handle.read(inbox.number(), next).await {
                if let Delivery::Message(message) = delivery {
                    earlier.push(message);
                }
            }
        };
        let _timed_out = tasks::within(Some(REPLAY_TIME), collect).await;
        self.handle.with(|talk, now| talk.close(now, inbox));
        earlier.sort_by_key(Message::stamp);
        for message in earlier {
            if !self.reported.lock().all.contains(&(message.from(), message.stamp())) {
                self.report(&message, false);
                yield_now().await;
            }
        }
    }

    /// Reports a message. Earlier events are not coalesced, as in Serf.
    fn report(&self, message: &Message, is_new: bool) {
        let Some((flags, time, name, payload)) = parse(message.body()) else {
            return self.feed.log_line(LogLevel::Warn, "dropped a malformed event".into());
        };
        if message.request().is_none() {
            self.reported.lock().push((message.from(), message.stamp()));
        }
        self.time.fetch_max(time, Ordering::Relaxed);
        let (name, payload) = (name.to_owned(), payload.to_vec());
        let is_internal = name.starts_with(INTERNAL);
        let is_local = self.handle.with_node(|node| node.local().name().id() == message.from());
        let from =
            (!is_local).then(|| self.name_of(message.from()).unwrap_or_else(|| "an unknown member".into()));
        // The node that sends an event or query has logged the command already.
        if let Some(from) = from.as_ref().filter(|_| !is_internal) {
            self.log(message, &name, payload.len(), from);
        }
        let feed = if is_internal { &self.internal } else { &self.feed };
        feed.publish(match message.request() {
            None => {
                let coalesce = is_new && flags & COALESCES != 0;
                Report::Event(UserEvent { name, payload, coalesce, time })
            }
            Some(request) => Report::Query(Arc::new(Query {
                name,
                payload,
                time,
                from,
                request: request.id(),
                deadline: request.deadline(),
                handle: self.handle.clone(),
                failure: Mutex::default(),
            })),
        });
    }

    fn log(&self, message: &Message, name: &str, bytes: usize, from: &str) {
        let kind = if message.request().is_some() { "query" } else { "event" };
        let line = || {
            let what = format!("{} ({}), sent by {from}", printable(name), text::count(bytes, "byte"));
            Line::new(Label::plain(kind), "", what)
        };
        let event = if kind == "event" { "user" } else { kind };
        let object = || json::object(json!({"event": event, "name": name, "bytes": bytes, "by": from}));
        self.output.log(&self.feed, line, object);
    }

    fn name_of(&self, member: MemberId) -> Option<String> {
        name_of(&self.handle, member).map(|name| printable(name.as_str()))
    }
}

fn name_of(handle: &Handle, id: MemberId) -> Option<Name> {
    handle.with_node(|node| node.member_by_id(id).map(|member| member.name().clone()))
}

/// Returns flags, Lamport time, name and payload.
pub(crate) fn parse(body: &[u8]) -> Option<(u8, u64, &str, &[u8])> {
    let (&flags, rest) = body.split_first()?;
    let (time, rest) = rest.split_first_chunk()?;
    let (&len, rest) = rest.split_first()?;
    let (name, payload) = rest.split_at_checked(len.into())?;
    Some((flags, u64::from_be_bytes(*time), str::from_utf8(name).ok()?, payload))
}

impl Answers {
    /// Returns the next reply with its sender; `None` after the last one, or after the timeout.
    pub(crate) async fn next(&self) -> Option<(Name, QueryReply)> {
        loop {
            let (from, reply) = self.next_by_id().await?;
            if self.is_internal && matches!(reply, QueryReply::Unknown(_)) {
                continue;
            }
            if let Some(name) = name_of(&self.handle, from) {
                return Some((name, reply));
            }
        }
    }

    async fn next_by_id(&self) -> Option<(MemberId, QueryReply)> {
        let next = |talk: &mut Talk, now| talk.next_reply(now, self.call);
        loop {
            if let Some((unanswered, why)) = &mut *self.unanswered.lock() {
                return Some((unanswered.pop()?, QueryReply::Unknown(why.clone())));
            }
            let give_up = |why: String| {
                *self.unanswered.lock() = Some((self.awaited.lock().iter().copied().collect(), why));
            };
            let Some(event) = self.handle.read(self.call.number(), next).await else {
                give_up("this node has left".into());
                continue;
            };
            if let CallEvent::Answer { from, .. } | CallEvent::Error(Some(from), _) = &event {
                self.awaited.lock().remove(from);
            }
            match event {
                CallEvent::Ack(from) => return Some((from, QueryReply::Received)),
                CallEvent::Answer { from, body, .. } => {
                    return Some((from, QueryReply::Answer(body.to_vec())));
                }
                CallEvent::Error(Some(from), fault) => match fault.kind() {
                    CallErrorKind::Refused if fault.message() == NO_RESPONSE => {}
                    CallErrorKind::Refused => {
                        return Some((from, QueryReply::Failed(fault.message().into())));
                    }
                    CallErrorKind::NoHandler => {}
                    _ => return Some((from, QueryReply::Unknown(fault.to_string()))),
                },
                CallEvent::Done { unanswered, .. } => {
                    *self.unanswered.lock() = Some((unanswered, "timed out; try a longer --timeout".into()));
                }
                CallEvent::Error(None, fault) => give_up(fault.to_string()),
                _ => {}
            }
        }
    }
}

impl Drop for Answers {
    fn drop(&mut self) {
        self.handle.with(|talk, now| talk.cancel(now, self.call));
    }
}

impl Query {
    /// Sends a response. Only the first one is accepted.
    pub(crate) fn respond(&self, payload: &[u8]) -> Result<(), ResponseError> {
        self.answer(RawResponse::Last(payload.to_vec().into()))
    }

    /// Sets the reason that is sent if no reader responds.
    pub(crate) fn fail(&self, why: &str) {
        *self.failure.lock() = Some(why.into());
    }

    /// Returns the time until the sender's timeout.
    pub(crate) fn time_left(&self) -> Duration {
        self.deadline.since(self.handle.now())
    }

    fn answer(&self, answer: RawResponse) -> Result<(), ResponseError> {
        self.handle.with(|talk, now| talk.answer(now, self.request, answer))
    }
}

impl Drop for Query {
    fn drop(&mut self) {
        let failure = self.failure.lock().take();
        // Has no effect after a response.
        let _late =
            self.answer(RawResponse::Error(CallError::refused(failure.as_deref().unwrap_or(NO_RESPONSE))));
    }
}

impl fmt::Debug for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Query").field("name", &self.name).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_body_or_an_invalid_name_is_rejected() {
        let whole = [&[1, 0, 0, 0, 0, 0, 0, 0, 7, 2][..], b"ab", b"\xff"].concat();
        assert_eq!(parse(&whole), Some((1, 7, "ab", &b"\xff"[..])));
        assert!((0..12).all(|len| parse(&whole[..len]).is_none()));
        assert_eq!(parse(&[0, 0, 0, 0, 0, 0, 0, 0, 7, 1, 0xff]), None);
    }
}
