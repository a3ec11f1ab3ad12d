//! Messages between members. A body is JSON or bytes, and the id of its topic depends on that. Python encodes and
//! decodes it.

use std::collections::BTreeSet;
use std::pin::{Pin, pin};
use std::slice;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use adapter_std::error::{Loss, SendError};
use adapter_std::status::JoinStatus;
use adapter_std::talk::{
    Bytes, CallError, CallErrorKind, CallOptions, Dest, FormatName as _, Json, OwnedDest, Postcard, Raw,
    Received, SubscribeOptions, Talk, Topic, TopicId, TypedCallEvent, WhenFull,
};
use adapter_std::{Member, MemberId, Name, State};
use futures_core::Stream;
use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use swim_driver::Handle;
use swim_driver::talk::{Incoming, Requests, Subscription};
use swim_talk::internal::NAME_MAX;

use crate::blocking;
use crate::error::{error, exception, fault, register, send_error, send_error_to, unanswered, with_member};
use crate::event_loop::{Awaitable, EventLoop, WaiterHandle, lock};
use crate::fork::ForkGuard;
use crate::member::{Octets, duration};
use crate::stream::Source;

/// The extension does not decode bodies, whatever their format.
type Body = Topic<Bytes, Bytes, Raw>;

/// Prefix of a response that is JSON to a request in bytes, or bytes to one in JSON. Long, because other programs may
/// respond with any bytes.
pub(crate) const OTHER_FORMAT: &[u8] = b"\xffswim\x03other format";

/// Maximum number of bytes that wait for a subscriber or a handler: several long values.
const INBOX_BYTES: usize = 128 << 20;

/// Length above which a message is queued as a long one.
const LONG: usize = 1 << 20;

/// Maximum time for which `tell` waits for room, if it does.
const ROOM_WAIT: Duration = Duration::from_secs(60);

fn topic(name: &str, is_json: bool) -> Body {
    Topic::from_id(TopicId::new(name, if is_json { Json::NAME } else { Raw::NAME }))
}

/// Refuses a name that no member can subscribe to or serve, so that a sender does not look for one.
fn check_name(name: &str) -> PyResult<()> {
    match name.len() {
        1..=NAME_MAX => Ok(()),
        len => Err(PyValueError::new_err(format!(
            "the topic is invalid: a name has 1 to {NAME_MAX} bytes, and this one has {len}"
        ))),
    }
}

/// Returns a topic for messages, which carry its name.
fn named(name: &str, is_json: bool) -> PyResult<Body> {
    check_name(name)?;
    Ok(if is_json { Topic::<(), (), Json>::named(name).cast() } else { Topic::named(name) })
}

/// Returns a topic for requests, whose responses may have either format.
fn called(name: &str, is_json: bool) -> PyResult<Body> {
    check_name(name)?;
    Ok(Topic::from_id(topic(name, is_json).id().with_any_format()))
}

/// Returns whether a response is JSON, and its body.
fn response(is_json: bool, body: Bytes) -> (bool, Octets) {
    match body.starts_with(OTHER_FORMAT) {
        true => (!is_json, Octets(body.slice(OTHER_FORMAT.len()..))),
        false => (is_json, Octets(body)),
    }
}

/// The sender, whether it was authenticated, whether the message is JSON, its body, the name of its topic, and the
/// number of messages lost before it.
type Delivered = (Option<String>, bool, bool, Option<Octets>, String, u64);

/// The name of the member that responds, and its response or an exception.
type Reply = (Option<String>, Option<(bool, Octets)>, Option<PyErr>);

/// Sends and receives the messages of a member.
#[pyclass(frozen, module = "swim._swim")]
pub(crate) struct Messages {
    handle: ForkGuard<Handle<Talk>>,
    event_loop: Arc<EventLoop>,
}

impl Messages {
    pub(crate) fn new(handle: &Handle<Talk>, event_loop: &Arc<EventLoop>) -> Self {
        Self { handle: ForkGuard::new(handle.clone()), event_loop: Arc::clone(event_loop) }
    }
}

#[pymethods]
impl Messages {
    /// Calls one member: the owner of the key `owner`, or the one expected to respond first, of those in `to` if given.
    #[allow(clippy::too_many_arguments, reason = "each is a parameter of the public function")]
    #[pyo3(signature = (
        name, is_json, body, to, owner, timeout, idempotent, keep_trying, wait_for_handler, queue = (Some(3), false, false, false),
        trace = None
    ))]
    fn ask(
        &self,
        py: Python<'_>,
        name: &str,
        is_json: bool,
        body: &[u8],
        to: Option<Vec<String>>,
        owner: Option<&[u8]>,
        timeout: f64,
        idempotent: bool,
        keep_trying: bool,
        wait_for_handler: Option<f64>,
        queue: (Option<u64>, bool, bool, bool),
        trace: Option<&str>,
    ) -> PyResult<Awaitable> {
        let (topic, body) = (called(name, is_json)?, copied(body));
        // The next owner is known only after a while.
        let ask = match keep_trying || idempotent && owner.is_some() {
            true => CallOptions::keep_trying(duration(timeout)?),
            false => options(timeout, idempotent)?,
        };
        let ask = match wait_for_handler {
            Some(wait) => ask.wait_for_handler(duration(wait)?),
            None => ask,
        };
        let (max_crashes, keeps_order, ignores_failures, protects_long_jobs) = queue;
        let ask = ask.max_crashes(max_crashes.and_then(|count| count.try_into().ok()).unwrap_or(u32::MAX));
        let ask = if keeps_order { ask.keep_order() } else { ask };
        let ask = if protects_long_jobs { ask.protect_long_jobs() } else { ask };
        let ask = if ignores_failures { ask.ignore_failures() } else { ask };
        let ask = with_trace(ask, trace)?;
        let handle = self.handle.get()?;
        let call = match (owner, to.as_deref()) {
            (Some(key), _) => handle.ask_with(Dest::owner(key), &topic, &body, ask),
            (None, None) => handle.ask_with(Dest::Any, &topic, &body, ask),
            (None, Some([one])) => handle.ask_with(Dest::One(id(one)?), &topic, &body, ask),
            (None, Some(names)) => {
                handle.ask_with(OwnedDest::AnyWhere(among(names)).dest(), &topic, &body, ask)
            }
        };
        let (handle, info) = (handle.clone(), CallInfo { topic: name.into(), is_json, to, timeout });
        self.event_loop.wait(py, async move {
            call.await.map(|body| response(is_json, body)).map_err(|why| info.fault(&handle, &why))
        })
    }

    /// Returns the names of the members that serve a topic, in either format.
    fn serving(&self, name: &str) -> PyResult<Vec<String>> {
        check_name(name)?;
        let handle = self.handle.get()?;
        let serving = [true, false].map(|is_json| handle.serving(&topic(name, is_json)));
        Ok(names_of(handle, serving.concat()))
    }

    /// Returns the names of the members that subscribe to a topic, in either format.
    fn reading(&self, name: &str) -> PyResult<Vec<String>> {
        check_name(name)?;
        let handle = self.handle.get()?;
        let reading = [receivers(handle, &topic(name, true)), receivers(handle, &topic(name, false))];
        Ok(names_of(handle, reading.concat()))
    }

    /// Returns the names of the owner of a key and of the next owners.
    fn owners(&self, name: &str, key: &[u8], count: usize) -> PyResult<Vec<String>> {
        check_name(name)?;
        let handle = self.handle.get()?;
        // A service in Python supports both formats, and one in Rust only that of its callers.
        let topics = [topic(name, false), topic(name, true)];
        let owners = topics.into_iter().max_by_key(|topic| handle.serving(topic).len());
        let owners = owners.map(|topic| handle.owners(&topic, key, count)).unwrap_or_default();
        Ok(owners.into_iter().filter_map(|member| name_of(handle, member)).collect())
    }

    /// Calls all members that serve the topic, or those in `to`.
    fn ask_many(
        &self,
        name: &str,
        is_json: bool,
        body: &[u8],
        to: Option<Vec<String>>,
        timeout: f64,
        trace: Option<&str>,
    ) -> PyResult<Source> {
        let (topic, body) = (called(name, is_json)?, copied(body));
        let ask = with_trace(options(timeout, false)?, trace)?;
        let handle = self.handle.get()?;
        let replies = match &to {
            None => handle.ask_many(Dest::All, &topic, &body, ask),
            Some(names) => handle.ask_many(OwnedDest::Where(among(names)).dest(), &topic, &body, ask),
        };
        let (handle, info) = (handle.clone(), CallInfo { topic: name.into(), is_json, to, timeout });
        let mut converter = Replies { handle, info, called: BTreeSet::new(), has_failed: false };
        Ok(Source::new(&self.event_loop, replies, move |event| converter.convert(event)))
    }

    /// Sends a message to members by name. Returns how many of them are known to subscribe to its topic.
    fn tell(
        &self,
        py: Python<'_>,
        name: &str,
        is_json: bool,
        body: &[u8],
        to: Vec<String>,
    ) -> PyResult<usize> {
        let (handle, topic, body) = (self.handle.get()?, named(name, is_json)?, copied(body));
        for (index, dest) in destinations(handle, &topic, &to)?.iter().enumerate() {
            let mut sent = handle.tell(dest.dest(), &topic, &body);
            // A program produces long messages faster than any network carries them. And `Full` would be wrong once a
            // member has the message.
            if sent == Err(SendError::Full) && (body.len() > LONG || index > 0) {
                sent =
                    blocking::wait(py, handle.send(dest.dest(), &topic, &body), ROOM_WAIT)?.unwrap_or(sent);
            }
            sent.map_err(|error| unsent(&error, &to, index > 0))?;
        }
        Ok(known_receivers(handle, &topic, &ids(&to)?).len())
    }

    /// Like `tell`, but waits for the join, and while a receiver has no room.
    fn send(
        &self,
        py: Python<'_>,
        name: &str,
        is_json: bool,
        body: &[u8],
        to: Vec<String>,
    ) -> PyResult<Awaitable> {
        let (topic, handle) = (named(name, is_json)?, self.handle.get()?.clone());
        let body = copied(body);
        self.event_loop.wait(py, async move {
            // The join tells which of the names are members. If it fails, the message waits or fails like any other.
            if to.len() > 1 {
                let _failed = handle.joined().await;
            }
            for (index, dest) in destinations(&handle, &topic, &to)?.into_iter().enumerate() {
                let sent = handle.send(dest.dest(), &topic, &body);
                sent.await.map_err(|error| unsent(&error, &to, index > 0))?;
            }
            Ok(known_receivers(&handle, &topic, &ids(&to)?).len())
        })
    }

    fn publish(&self, py: Python<'_>, name: &str, is_json: bool, body: &[u8]) -> PyResult<Awaitable> {
        let published = self.handle.get()?.publish(&named(name, is_json)?, &copied(body));
        self.event_loop.wait(py, async move { published.await.map_err(|error| send_error(&error)) })
    }

    fn broadcast(&self, name: &str, is_json: bool, body: &[u8]) -> PyResult<()> {
        let sent = self.handle.get()?.broadcast(&named(name, is_json)?, &copied(body));
        sent.map(drop).map_err(|error| send_error(&error))
    }

    /// Waits until all that this member has sent or written has arrived.
    fn flush(&self, py: Python<'_>, timeout: f64) -> PyResult<Awaitable> {
        let (handle, timeout) = (self.handle.get()?.clone(), duration(timeout)?);
        self.event_loop.wait(py, async move {
            let flushed = handle.flush(timeout).await;
            flushed.map_err(|why| exception("Unanswered", &why.to_string(), true, Vec::new()))
        })
    }

    /// Subscribes to a topic and those below it, in both formats with a common order.
    fn subscribe(&self, name: &str, waits: Option<bool>, coalesce: bool, replay: bool) -> PyResult<Source> {
        let when_full = match waits {
            None => WhenFull::WaitWhileRead,
            Some(true) => WhenFull::Wait,
            Some(false) => WhenFull::DropOldest,
        };
        let mut rules = SubscribeOptions::new().max_bytes(INBOX_BYTES).when_full(when_full);
        if coalesce {
            rules = rules.coalesce();
        }
        if replay {
            rules = rules.replay();
        }
        let handle = self.handle.get()?.clone();
        let (json, raw) = (named(name, true)?, named(name, false)?);
        let both = handle.subscribe(&[&json, &raw], rules).map_err(|why| register(&why))?;
        let (name, json) = (name.to_owned(), json.id());
        let convert = move |received: Received<Bytes>| {
            let topic = received.topic_name.as_deref().unwrap_or(&name).to_owned();
            Some(delivered(&handle, received.topic.is_under(json), topic, received))
        };
        Ok(Source::new(&self.event_loop, Receiving(both), convert))
    }

    /// Returns the requests on a topic, in both formats.
    fn requests(&self, name: &str, at_once: usize, published: bool) -> PyResult<Source> {
        let handle = self.handle.get()?.clone();
        let rules = SubscribeOptions::new().max_bytes(INBOX_BYTES).max_active(at_once).blocking_handlers();
        let rules = if published { rules.messages_as_requests() } else { rules };
        let (json, raw) = (named(name, true)?, named(name, false)?);
        let both = swim_driver::internal::requests_for_handler(&handle, &[&json, &raw], rules)
            .map_err(|why| register(&why))?;
        let (event_loop, json) = (Arc::clone(&self.event_loop), json.id());
        Ok(Source::new(&self.event_loop, Serving(both), move |incoming| {
            let is_json = incoming.topic().is_under(json);
            let (caller, body) = (name_of(&handle, incoming.from()), Octets(incoming.value().clone()));
            let is_proven = incoming.request().is_proven();
            let accepts_any_format = incoming.request().accepts_any_format();
            let trace = incoming.request().trace().map(|trace| trace.to_string());
            let time_left = incoming.request().time_left(handle.now()).as_secs_f64();
            let incoming = ForkGuard::new(Mutex::new(Some(Arc::new(incoming))));
            let request = Request {
                event_loop: Arc::clone(&event_loop),
                incoming,
                handler: Mutex::default(),
                accepts_any_format,
            };
            Some((caller, is_proven, trace, time_left, is_json, body, request))
        }))
    }
}

/// Returns the destinations of a message to members by name. Fails if one of several is not live.
///
/// The known subscribers come first and together, so that a full inbox refuses the message for all. A condition selects no
/// other member, so each of those has its own destination: it may have just subscribed, for example to receive a response.
fn destinations(handle: &Handle<Talk>, topic: &Body, names: &[String]) -> PyResult<Vec<OwnedDest>> {
    if let [one] = names {
        return Ok(vec![OwnedDest::One(id(one)?)]);
    }
    for name in names {
        let member = id(name)?;
        let may_be_live = handle.with(|talk, _| {
            talk.is_joining()
                || talk.node().member_by_id(member).is_some_and(|it| it.state() <= State::Suspect)
        });
        if !may_be_live {
            return Err(send_error_to(&SendError::UnknownMember, name));
        }
    }
    let members = ids(names)?;
    let known = known_receivers(handle, topic, &members);
    let mut destinations: Vec<_> = members.difference(&known).copied().map(OwnedDest::One).collect();
    if !known.is_empty() {
        let is_known = move |member: &Member<'_>| known.contains(&member.name().id());
        destinations.insert(0, OwnedDest::Where(Arc::new(is_known)));
    }
    Ok(destinations)
}

/// Returns those of the members that are known to receive a topic. Before the join, none is.
fn known_receivers(handle: &Handle<Talk>, topic: &Body, members: &BTreeSet<MemberId>) -> BTreeSet<MemberId> {
    let all = handle
        .with(|talk, now| if talk.is_joining() { Vec::new() } else { talk.subscribers(now, topic.id()) });
    all.into_iter().filter(|member| members.contains(member)).collect()
}

/// Converts the error of a message to members by name.
fn unsent(error: &SendError, to: &[String], is_partly_sent: bool) -> PyErr {
    match to {
        _ if is_partly_sent => exception(
            "Unanswered",
            &format!("only some of {to:?} get the message: {error}"),
            true,
            Vec::new(),
        ),
        [one] => send_error_to(error, one),
        _ => send_error(error),
    }
}

fn delivered(handle: &Handle<Talk>, is_json: bool, topic: String, received: Received<Bytes>) -> Delivered {
    let (body, missed) = match received.value {
        Ok(body) => (Some(Octets(body)), 0),
        Err(Loss::Missed { count, .. }) => (None, count),
        Err(_) => (None, 1), // a message that cannot be read
    };
    (name_of(handle, received.from), received.is_proven, is_json, body, topic, missed)
}

/// The parameters of a call, for its errors.
struct CallInfo {
    topic: String,
    is_json: bool,
    to: Option<Vec<String>>,
    timeout: f64,
}

impl CallInfo {
    fn fault(&self, handle: &Handle<Talk>, why: &CallError) -> PyErr {
        let member = why.member().and_then(|member| name_of(handle, member));
        let error = match why.kind() {
            CallErrorKind::NoHandler | CallErrorKind::Unreachable => {
                match self.unanswered(handle, self.to.as_deref()) {
                    // Until the join, no other member is known. The message of the error then has the cause.
                    Some(text) if !has_joined(handle) && !why.message().is_empty() => {
                        unanswered(&format!("{text}: {}", why.message()))
                    }
                    Some(text) => unanswered(&text),
                    None => fault(why),
                }
            }
            CallErrorKind::TimedOut => {
                let member = member.as_ref().map(|member| format!(" of {member:?}")).unwrap_or_default();
                let text = format!("no response{member} on {:?} within {} s", self.topic, self.timeout);
                exception("TimedOut", &text, true, why.context().collect())
            }
            _ => fault(why),
        };
        with_member(error, member)
    }

    /// Returns why no member accepts the request, or none of those in `to`, if that is known.
    fn unanswered(&self, handle: &Handle<Talk>, to: Option<&[String]>) -> Option<String> {
        let Self { topic: name, is_json, .. } = self;
        if let Some([one]) = to
            && !handle.members().iter().any(|member| member.name.as_str() == one)
        {
            return Some(format!("no live member {one:?}"));
        }
        let serving = |format| names_of(handle, handle.serving(&Body::from_id(TopicId::new(name, format))));
        let (incoming, other) = if *is_json { (Json::NAME, Raw::NAME) } else { (Raw::NAME, Json::NAME) };
        let could = serving(incoming);
        let is_meant = |member: &String| to.is_none_or(|to| to.contains(member));
        if could.iter().any(is_meant) {
            return None;
        }
        let instead = |format| serving(format).into_iter().find(|member| is_meant(member));
        Some(if let Some(member) = instead(Postcard::NAME) {
            format!(
                "{member:?} serves {name:?} in a format that only Rust supports: use the format `Json` there"
            )
        } else if let Some(member) = instead(other) {
            let advice = if *is_json { "bytes: send bytes" } else { "JSON: send another type than bytes" };
            format!("{member:?} serves {name:?} with {advice}")
        } else {
            match to {
                Some([one]) => format!("{one:?} does not serve {name:?}"),
                Some(many) => format!("none of {many:?} serves {name:?}"),
                None => format!("no member serves this topic, {name:?}"),
            }
        })
    }
}

pub(crate) fn has_joined(handle: &Handle<Talk>) -> bool {
    matches!(handle.with_node(|node| node.join_status()), JoinStatus::First | JoinStatus::Joined)
}

/// Copies a body. If it were shared with Python, the thread of the member would release it under a lock of `pyo3`, for which
/// a process that is forked at that moment would wait forever.
pub(crate) fn copied(body: &[u8]) -> Bytes {
    Bytes::copy_from_slice(body)
}

/// Returns the members that subscribe to a topic, or serve it.
fn receivers(handle: &Handle<Talk>, topic: &Body) -> Vec<MemberId> {
    handle.with(|talk, now| talk.subscribers(now, topic.id()))
}

fn id(name: &str) -> PyResult<MemberId> {
    Ok(Name::new(name).map_err(|why| error(why.into()))?.id())
}

fn ids(names: &[String]) -> PyResult<BTreeSet<MemberId>> {
    names.iter().map(|name| id(name)).collect()
}

/// The member keeps the condition, so that it also applies to a call that waits for the join.
fn among(names: &[String]) -> Arc<dyn Fn(&Member<'_>) -> bool + Send + Sync> {
    let names = names.to_vec();
    Arc::new(move |member| names.iter().any(|name| name == member.name().as_str()))
}

fn options(timeout: f64, idempotent: bool) -> PyResult<CallOptions> {
    let ask = CallOptions::new().timeout(duration(timeout)?);
    Ok(if idempotent { ask.idempotent() } else { ask })
}

fn with_trace(options: CallOptions, traceparent: Option<&str>) -> PyResult<CallOptions> {
    match traceparent.map(str::parse) {
        None => Ok(options),
        Some(Ok(trace)) => Ok(options.trace(trace)),
        Some(Err(why)) => Err(PyValueError::new_err(format!("{why}"))),
    }
}

/// Returns `None` if the member is no longer known.
pub(crate) fn name_of(handle: &Handle<Talk>, member: MemberId) -> Option<String> {
    handle.with_node(|node| node.member_by_id(member).map(|member| member.name().to_string()))
}

fn names_of(handle: &Handle<Talk>, members: Vec<MemberId>) -> Vec<String> {
    let names: BTreeSet<String> = members.into_iter().filter_map(|member| name_of(handle, member)).collect();
    names.into_iter().collect()
}

/// Converts the events of a call of many members.
struct Replies {
    handle: Handle<Talk>,
    info: CallInfo,
    /// Members that have responded, failed or timed out.
    called: BTreeSet<MemberId>,
    /// Set after an error of the whole call, which stands for all names.
    has_failed: bool,
}

impl Replies {
    fn convert(&mut self, event: TypedCallEvent<Bytes>) -> Option<Vec<Reply>> {
        let Self { handle, info, .. } = &*self;
        let of = |member, body, why| (name_of(handle, member), body, why);
        match event {
            TypedCallEvent::Answer { from, value } => {
                let reply = of(from, Some(response(info.is_json, value)), None);
                self.called.insert(from);
                Some(vec![reply])
            }
            TypedCallEvent::End(from) => {
                self.called.insert(from);
                None
            }
            TypedCallEvent::Error(Some(from), why) => {
                let fault = match why.kind() {
                    CallErrorKind::TimedOut => info.fault(handle, &why),
                    _ => with_member(fault(&why), name_of(handle, from)),
                };
                let reply = of(from, None, Some(fault));
                self.called.insert(from);
                Some(vec![reply])
            }
            TypedCallEvent::Error(None, why) => {
                let reply = (None, None, Some(info.fault(handle, &why)));
                self.has_failed = true;
                Some(vec![reply])
            }
            TypedCallEvent::Done { .. } if !self.has_failed => Some(self.not_called()),
            _ => None,
        }
    }

    /// Returns an error for each name that the condition of the call has not selected.
    fn not_called(&self) -> Vec<Reply> {
        let Self { handle, info, called, .. } = self;
        let names: BTreeSet<&String> = info.to.iter().flatten().collect();
        let mut replies = Vec::new();
        for name in names {
            if id(name).is_ok_and(|member| called.contains(&member)) {
                continue;
            }
            let text = info
                .unanswered(handle, Some(slice::from_ref(name)))
                .unwrap_or_else(|| format!("{name:?} did not serve {:?} when the call started", info.topic));
            replies.push((
                Some(name.clone()),
                None,
                Some(with_member(unanswered(&text), Some(name.clone()))),
            ));
        }
        replies
    }
}

struct Receiving(Subscription<Bytes, Raw>);

impl Stream for Receiving {
    type Item = Received<Bytes>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        pin!(self.0.receive()).poll(cx)
    }
}

struct Serving(Requests<Bytes, Bytes, Raw>);

impl Stream for Serving {
    type Item = Incoming<Bytes, Bytes, Raw>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        pin!(self.0.next()).poll(cx)
    }
}

/// A request that waits for a response. Dropping it refuses the request.
#[pyclass(frozen, module = "swim._swim")]
pub(crate) struct Request {
    event_loop: Arc<EventLoop>,
    incoming: ForkGuard<PendingRequest>,
    /// Cancels the task of the handler.
    handler: Mutex<Option<Arc<WaiterHandle>>>,
    /// Set if the caller is a member in Python.
    #[pyo3(get)]
    accepts_any_format: bool,
}

/// `None` after the response. Shared only with the future that waits for its cancellation.
type PendingRequest = Mutex<Option<Arc<Incoming<Bytes, Bytes, Raw>>>>;

#[pymethods]
impl Request {
    /// Cancels a task when the caller no longer waits.
    fn cancels(&self, task: Py<PyAny>) -> PyResult<()> {
        let incoming = lock(self.incoming.get()?).clone();
        if let Some(incoming) = incoming {
            let cancelled = async move { incoming.cancelled().await };
            *lock(&self.handler) = Some(self.event_loop.cancel_when(task, cancelled)?);
        }
        Ok(())
    }

    /// Sends one of several responses when the caller has read enough. Returns `False` if it no longer waits.
    fn send(&self, py: Python<'_>, body: &[u8]) -> PyResult<Awaitable> {
        let answers = lock(self.incoming.get()?).as_deref().map(Incoming::answers);
        let body = copied(body);
        self.event_loop.wait(py, async move {
            let Some(mut answers) = answers else { return Ok(false) };
            match answers.send(&body).await {
                Err(why) if why.kind() != CallErrorKind::Cancelled => Err(fault(&why)),
                sent => Ok(sent.is_ok()),
            }
        })
    }

    /// Completes a request with several responses.
    fn end(&self, py: Python<'_>) -> PyResult<Awaitable> {
        let incoming = self.take()?;
        self.event_loop.wait(py, async move {
            if let Some(incoming) = incoming {
                incoming.end().await;
            }
            Ok(())
        })
    }

    fn answer(&self, body: &[u8]) -> PyResult<()> {
        self.answer_with(Ok(copied(body)))
    }

    fn refuse(&self, message: &str, context: Vec<(String, String)>) -> PyResult<()> {
        let fault =
            context.iter().fold(CallError::refused(message), |fault, (key, value)| fault.with(key, value));
        self.answer_with(Err(fault))
    }

    /// If the caller no longer waits, moves the request to a new object. It takes a slot until that is answered.
    fn take_if_cancelled(&self) -> PyResult<Option<Self>> {
        let is_cancelled = lock(self.incoming.get()?).as_deref().is_some_and(|incoming| {
            pin!(incoming.cancelled()).poll(&mut Context::from_waker(Waker::noop())).is_ready()
        });
        if !is_cancelled {
            return Ok(None);
        }
        Ok(self.take()?.map(|incoming| Self {
            event_loop: Arc::clone(&self.event_loop),
            incoming: ForkGuard::new(Mutex::new(Some(Arc::new(incoming)))),
            handler: Mutex::default(),
            accepts_any_format: self.accepts_any_format,
        }))
    }

    /// Refuses the request without executing it, so that another member is called.
    fn decline(&self, why: &str) -> PyResult<()> {
        self.answer_with(Err(CallError::new(CallErrorKind::Busy, why)))
    }
}

impl Request {
    fn answer_with(&self, answer: Result<Bytes, CallError>) -> PyResult<()> {
        if let Some(incoming) = self.take()? {
            incoming.answer(answer);
        }
        Ok(())
    }

    /// Returns the request, unless it was answered. Its task is no longer cancelled.
    fn take(&self) -> PyResult<Option<Incoming<Bytes, Bytes, Raw>>> {
        if let Some(handler) = lock(&self.handler).take() {
            handler.clear();
        }
        Ok(lock(self.incoming.get()?).take().and_then(Arc::into_inner))
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        // Has an effect only if the handler was cancelled, or ended with an exception such as `KeyboardInterrupt`.
        let _forked = self.answer_with(Err(CallError::refused("the handler ended without a response")));
    }
}
