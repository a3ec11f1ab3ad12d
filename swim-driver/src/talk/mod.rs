//! Messages between members: typed calls, subscriptions and services with a running [`Talk`].
//!
//! The functions are methods of [`Handle`], and return futures and streams that any runtime can poll. All queues are in
//! the machine. This module encodes values, and wakes the tasks that wait.

mod call;
mod replacement;
mod subscription;
mod voter_file;

use std::borrow::Cow;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use swim_core::{Instant, Machine, MemberId, RegisterError};
use swim_talk::internal::TalkInternals as _;
use swim_talk::{
    Bytes, CallError, CallOptions, Dest, FlushError, FlushId, Format, FormatName, Request, SendError, Stamp,
    SubscribeOptions, Talk, Topic, TopicId, TypedCall,
};

pub use self::call::{Call, Response, Responses, TypedCallEvent};
pub use self::locks::{Lease, LockConfig, Locks};
pub use self::serve::{Incoming, Requests, ResponseSender};
pub use self::store::{MemberStore, OwnStore, StoreChanges};
pub use self::subscription::{Received, Subscription, TypedDelivery};

use self::call::OpenCall;
use crate::Error;
use crate::handle::{Handle, WeakHandle, unexpected_end};
use crate::limits::{Limits, Options};
use crate::lock::{Subject, Waiters};
use crate::state::{Departure, Phase, Shared, State};
use crate::tasks::Elapsed;

impl Limits {
    /// Returns the limits for a machine whose streams stay open, such as a [`Talk`]: 576 streams of any duration and
    /// length, because the machine has its own limits for links.
    #[must_use]
    pub fn for_links() -> Self {
        Self { streams: 576, stream_time: Duration::MAX, stream_bytes: u64::MAX }
    }
}

/// Returns the options for a [`Talk`]: the [limits for links](Limits::for_links), and it leaves the cluster when its
/// last handle is dropped.
///
/// They suit a [`max_links`](swim_talk::TalkConfig::max_links) of up to 256. For more, set [`Limits::streams`] to twice that plus
/// 64, as the builder does.
#[must_use]
pub fn options() -> Options<Talk> {
    Options { limits: Limits::for_links(), farewell: Some(Talk::leave) }
}

/// Returns how a member leaves whose handlers get `leave_time`.
pub(crate) fn departure(leave_time: Duration) -> Departure<Talk> {
    Departure {
        running: |talk| talk.running_requests().into_iter().map(swim_talk::RequestId::number).collect(),
        stop_serving: Talk::leave_without_serving,
        ..Departure::of_member(leave_time)
    }
}

/// # Publish and subscribe
///
/// All methods for messages and calls are typed: the [`Topic`] determines the types and their encoding. For bytes, use
/// a topic with the format [`Raw`](swim_talk::Raw).
impl Handle<Talk> {
    /// Sends a message to all subscribers of the topic. It runs no handler, unless a service
    /// [asks for that](SubscribeOptions::messages_as_requests).
    ///
    /// Waits for the [join](Self::joined), and while a subscriber [has no room](swim_talk::WhenFull). Returns the number of
    /// members that subscribe to the topic, which can be 0. The message is not sent before the future is polled, or if the
    /// future is dropped while it waits.
    ///
    /// # Errors
    ///
    /// See [`tell`](Self::tell).
    #[doc(alias = "pubsub")]
    pub fn publish<Q, A, F: Format<Q>>(
        &self,
        topic: &Topic<Q, A, F>,
        value: &Q,
    ) -> impl Future<Output = Result<usize, SendError>> + Send + use<Q, A, F> {
        self.send_when_ready(topic, value, Talk::publish)
    }

    /// Like [`tell`](Self::tell), but waits for the [join](Self::joined), and while a receiver [has no room](swim_talk::WhenFull).
    ///
    /// The message is not sent before the future is polled, or if the future is dropped while it waits. A borrowed condition,
    /// as in [`Dest::Where`], selects among the members that are known at this call, and fails before the join.
    ///
    /// ```
    /// # use swim_driver::{Error, Handle};
    /// # use swim_talk::{Dest, Talk, Topic};
    /// # async fn example(cluster: Handle<Talk>) -> Result<(), Error> {
    /// const ROWS: Topic<u64> = Topic::new("rows");
    /// for row in 0..1_000_000 {
    ///     cluster.send(Dest::named("follower"), &ROWS, &row).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`SendError`], but never [`Full`](SendError::Full).
    pub fn send<Q, A, F: Format<Q>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
    ) -> impl Future<Output = Result<usize, SendError>> + Send + use<Q, A, F> {
        let id = topic.message_id();
        let to = self.with(|talk, now| talk.keep_dest(now, to, id));
        self.send_when_ready(topic, value, move |talk, now, id, name, body| {
            talk.tell_named(now, Dest::Owned(to.as_ref().map_err(Clone::clone)?), id, name, body)
        })
    }

    /// Repeats `send` until it returns something other than [`SendError::Full`].
    fn send_when_ready<Q, A, F: Format<Q>, S>(
        &self,
        topic: &Topic<Q, A, F>,
        value: &Q,
        send: S,
    ) -> impl Future<Output = Result<usize, SendError>> + Send + use<Q, A, F, S>
    where
        S: Fn(&mut Talk, Instant, TopicId, &str, Bytes) -> Result<usize, SendError> + Send + Sync,
    {
        let full_name = match topic.name() {
            "" => Cow::Owned(topic.as_str().into()),
            name => Cow::Borrowed(name),
        };
        let (shared, name, mut topic) = (Arc::clone(self.shared()), topic.name(), topic.message_id());
        let body = F::encode_message(value, &mut topic);
        async move {
            let body = body.map_err(SendError::Codec)?;
            shared.budget.proceed().await;
            trace_message(name, &body);
            let send = |talk: &mut Talk, now| send(talk, now, topic, &full_name, body.clone());
            let sent = poll_fn(|cx| shared.poll_send(cx, &topic, body.len(), send)).await;
            sent.map_err(|error| shared.explain_unsent(error))
        }
    }

    /// Subscribes to topics whose messages have the same type.
    ///
    /// ```
    /// # use swim_driver::{Error, Handle};
    /// # use swim_talk::{CallOptions, Dest, CallError, SubscribeOptions, Talk, Topic};
    /// # async fn example(cluster: Handle<Talk>) -> Result<(), Error> {
    /// use swim_driver::talk::TypedDelivery;
    ///
    /// const NEWS: Topic<String> = Topic::new("news");
    /// let mut news = cluster.subscribe(&[&NEWS], SubscribeOptions::new())?;
    /// while let Some(delivery) = news.next().await {
    ///     match delivery {
    ///         TypedDelivery::Message { value, .. } => println!("{value}"),
    ///         TypedDelivery::Missed { count, .. } => println!("{count} messages were lost"),
    ///         other => println!("{other:?}"),
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Talk::open`].
    #[doc(alias = "pubsub")]
    pub fn subscribe<Q, A, F: Format<Q>>(
        &self,
        topics: &[&Topic<Q, A, F>],
        rules: SubscribeOptions,
    ) -> Result<Subscription<Q, F>, RegisterError> {
        // Finding a schema runs code of the program, and a panic under the lock would end the member.
        let _cached = topics.first().map(|topic| topic.message_id());
        Ok(Subscription::new(self, self.open(|talk, now| talk.subscribe(now, topics, rules))?))
    }

    /// Sends a message without a response, to the subscribers and the handler of each receiver. Returns the number of
    /// receivers, which can be 0. It never waits: [`send`](Self::send) does.
    ///
    /// Before the [join](Self::joined) the message waits. The result is 1 then, and a flush fails if there is no receiver. A
    /// borrowed condition, as in [`Dest::Where`], cannot wait, and fails with [`SendError::NotJoined`].
    ///
    /// ```
    /// # use swim_driver::{Error, Handle};
    /// # use swim_talk::{CallOptions, Dest, CallError, SubscribeOptions, Talk, Topic};
    /// # async fn example(cluster: Handle<Talk>) -> Result<(), Error> {
    /// const NEWS: Topic<String> = Topic::new("news");
    /// let databases = Dest::matching(&|member| member.register("role") == Some(b"db"));
    /// cluster.tell(databases, &NEWS, &"a backup begins".into())?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`SendError`], if the message cannot be queued, such as [`Full`](SendError::Full) while a receiver has no room. No member
    /// receives it then.
    pub fn tell<Q, A, F: Format<Q>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
    ) -> Result<usize, SendError> {
        let mut id = topic.message_id();
        let body = F::encode_message(value, &mut id).map_err(SendError::Codec)?;
        trace_message(topic.name(), &body);
        let sent =
            self.shared().send(|state, now| state.machine.tell_named(now, to, id, topic.as_str(), body));
        sent.unwrap_or(Err(SendError::Leaving)).map_err(|error| self.shared().explain_unsent(error))
    }

    /// Sends an event of at most 64 KiB to all members that subscribe to its topic, including this one. Each receives
    /// it once, and in the order of the sender. Members that are partitioned receive it if they return within ten
    /// minutes.
    ///
    /// # Errors
    ///
    /// [`SendError`], if the event cannot be sent.
    pub fn broadcast<Q, A, F: Format<Q>>(
        &self,
        topic: &Topic<Q, A, F>,
        value: &Q,
    ) -> Result<Stamp, SendError> {
        let mut id = topic.message_id();
        let body = F::encode_message(value, &mut id).map_err(SendError::Codec)?;
        trace_message(topic.name(), &body);
        let sent =
            self.shared().send(|state, now| state.machine.broadcast_named(now, id, topic.as_str(), body));
        sent.unwrap_or(Err(SendError::Leaving)).map_err(|error| self.shared().explain_unsent(error))
    }

    /// Waits until all that this member has sent or written so far has arrived, for at most `timeout`. See
    /// [`Talk::flush`].
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use swim_driver::{Error, Handle};
    /// # use swim_talk::{Talk, Topic};
    /// # async fn example(cluster: Handle<Talk>) -> Result<(), Error> {
    /// const NEWS: Topic<String> = Topic::new("news");
    /// cluster.publish(&NEWS, &"a backup begins".into()).await?;
    /// cluster.flush(Duration::from_secs(10)).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`FlushError`] names the members that have not confirmed something in time, or for which a message was lost since
    /// the last flush.
    pub async fn flush(&self, timeout: Duration) -> Result<(), FlushError> {
        /// Cancels the flush if its future is dropped.
        struct Open<'a>(&'a Shared<Talk>, FlushId);

        impl Drop for Open<'_> {
            fn drop(&mut self) {
                self.0.while_lent(|talk, now| talk.cancel_flush(now, self.1));
            }
        }

        if let Some(flush) = self.shared().while_running(|talk, now| talk.flush(now, timeout)) {
            let _open = Open(self.shared(), flush);
            if let Some(result) = self.read(flush.number(), |talk, _| talk.poll_flush(flush)).await {
                return result;
            }
        }
        // This member has ended, so nothing more arrives.
        self.with(|talk, _| talk.undelivered()).map_or(Ok(()), Err)
    }
}

/// # Calls
impl Handle<Talk> {
    /// Calls one member and waits for its response. The request is sent immediately. Dropping the future cancels the
    /// call. If the destination has several members, it returns the first result of a handler, and the other handlers
    /// continue.
    ///
    /// ```
    /// # use swim_driver::{Error, Handle};
    /// # use swim_talk::{CallOptions, Dest, CallError, SubscribeOptions, Talk, Topic};
    /// # async fn example(cluster: Handle<Talk>) -> Result<(), Error> {
    /// const PRICE: Topic<String, u32> = Topic::new("shop/price");
    /// let price = cluster.ask(Dest::Any, &PRICE, &"tea".into()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The future returns a [`CallError`], which also says whether the request may have been executed.
    #[doc(alias = "RPC")]
    pub fn ask<Q, A, F: Format<Q> + Format<A>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
    ) -> Call<A, F> {
        self.ask_with(to, topic, value, CallOptions::default())
    }

    /// Like [`ask`](Self::ask), with options.
    pub fn ask_with<Q, A, F: Format<Q> + Format<A>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
        ask: CallOptions,
    ) -> Call<A, F> {
        Call::new(self.start_call(to, topic, value, ask))
    }

    /// Like [`ask_with`](Self::ask_with), but also returns which member has responded. After an error,
    /// [`CallError::member`] returns the member that has not.
    ///
    /// # Errors
    ///
    /// See [`ask`](Self::ask).
    pub fn ask_one<Q, A, F: Format<Q> + Format<A>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
        ask: CallOptions,
    ) -> impl Future<Output = Result<Response<A>, CallError>> + Send + Unpin + use<Q, A, F> {
        let mut call = self.ask_with(to, topic, value, ask);
        poll_fn(move |cx| call.poll_answered(cx))
    }

    /// Calls all members that match, and returns a stream of their responses. It ends after the last one. Each member
    /// can send any number of responses, as fast as the stream is read.
    ///
    /// Dropping the stream cancels the call, and the handlers that still run, except with
    /// [`run_to_end`](CallOptions::run_to_end):
    ///
    /// ```
    /// # use swim_driver::{Error, Handle};
    /// # use swim_talk::{CallOptions, Dest, CallError, SubscribeOptions, Talk, Topic};
    /// # async fn example(cluster: Handle<Talk>) -> Result<(), Error> {
    /// use swim_driver::talk::TypedCallEvent;
    ///
    /// const PRICE: Topic<String, u32> = Topic::new("shop/price");
    /// let mut replies = cluster.ask_many(Dest::All, &PRICE, &"tea".into(), CallOptions::new().run_to_end());
    /// while let Some(reply) = replies.next().await {
    ///     match reply {
    ///         TypedCallEvent::Answer { from, value } => println!("{from:?}: {value}"),
    ///         TypedCallEvent::Error(_, error) => println!("{error}"),
    ///         _ => {}
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn ask_many<Q, A, F: Format<Q> + Format<A>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
        ask: CallOptions,
    ) -> Responses<A, F> {
        Responses::new(self.start_call(to, topic, value, ask.in_parts()))
    }

    fn start_call<Q, A, F: Format<Q> + Format<A>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
        ask: CallOptions,
    ) -> OpenCall<A, F> {
        let mut id = topic.request_id();
        let call = F::encode_message(value, &mut id).map_err(CallError::from).and_then(|body| {
            trace_message(topic.name(), &body);
            let call = self.shared().send(|state, now| state.machine.ask(now, to, id, body, ask));
            call.unwrap_or(Err(SendError::Leaving))
                .map_err(|error| self.shared().explain_unsent(error).into())
        });
        OpenCall::new(self, call.map(|call| TypedCall::new(call, topic, &id)), !to.is_many())
    }

    /// Returns the members that currently serve requests on a topic, including this one, sorted by id.
    /// [`peer`](Self::peer) returns their names. A new service is known to other members within some round trips.
    #[must_use]
    pub fn serving<Q, A, F: FormatName>(&self, topic: &Topic<Q, A, F>) -> Vec<MemberId> {
        self.with(|talk, now| talk.serving(now, topic.id()))
    }

    /// Returns at most `count` members: the [owner](Dest::Owner) of a key, followed by those that would own it without
    /// the ones before them. Replicas of a value should be stored on these members.
    ///
    /// ```
    /// # use swim_driver::{Error, Handle};
    /// # use swim_talk::{CallOptions, Dest, CallError, SubscribeOptions, Talk, Topic};
    /// # async fn example(cluster: Handle<Talk>) -> Result<(), Error> {
    /// const PRICE: Topic<String, u32> = Topic::new("shop/price");
    /// let replicas = cluster.owners(&PRICE, "tea", 2);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn owners<Q, A, F: FormatName>(
        &self,
        topic: &Topic<Q, A, F>,
        key: impl AsRef<[u8]>,
        count: usize,
    ) -> Vec<MemberId> {
        self.with(|talk, now| talk.owners(now, topic.id(), key.as_ref(), count))
    }
}

// Declared here, because the adapters document the methods of `Handle` in the order of the source.
pub(crate) mod serve;

/// # Services without a handler
impl Handle<Talk> {
    /// Returns the requests on a topic one by one. [`serve`](Self::serve) calls a handler for each instead.
    ///
    /// If the topic is served again, new requests go to the later service. This stream resumes when that service stops.
    ///
    /// # Errors
    ///
    /// See [`Talk::open`].
    pub fn requests<Q, A, F: Format<Q> + Format<A>>(
        &self,
        topic: &Topic<Q, A, F>,
        rules: SubscribeOptions,
    ) -> Result<Requests<Q, A, F>, RegisterError> {
        self.requests_on(&[topic], rules)
    }

    /// Like [`requests`](Self::requests), for topics that share their handlers: [`max_active`](SubscribeOptions::max_active)
    /// counts the requests on all of them. [`Incoming::topic`] tells them apart.
    ///
    /// # Errors
    ///
    /// See [`Talk::open`].
    pub fn requests_on<Q, A, F: Format<Q> + Format<A>>(
        &self,
        topics: &[&Topic<Q, A, F>],
        rules: SubscribeOptions,
    ) -> Result<Requests<Q, A, F>, RegisterError> {
        self.open_service(topics, rules, false)
    }

    fn open_service<Q, A, F: Format<Q> + Format<A>>(
        &self,
        topics: &[&Topic<Q, A, F>],
        rules: SubscribeOptions,
        is_handler: bool,
    ) -> Result<Requests<Q, A, F>, RegisterError> {
        // Outside the lock, as in `subscribe`.
        let ids: Vec<TopicId> = topics.iter().map(|topic| topic.request_id()).collect();
        // One lock for all steps, so that the machine and the driver agree on which service is the later one.
        let mut state = self.shared().lock();
        state.log_warnings();
        if state.has_ended() {
            return Err(RegisterError::Leaving);
        }
        let service = self.shared().command(&mut state, |talk, now| talk.serve(now, topics, rules))?;
        state.replace_handlers(&ids, service.id());
        let is_replaced = is_handler.then(|| state.add_handler(ids[0], service.id()));
        Ok(Requests::new(self, service, is_replaced))
    }

    /// Returns whether the caller no longer waits for a response, or this member has ended. For handlers that cannot be
    /// dropped, such as long computations.
    #[must_use]
    pub fn is_cancelled(&self, request: &Request) -> bool {
        self.shared().is_cancelled(request)
    }
}

impl WeakHandle<Talk> {
    /// Like [`Handle::is_cancelled`], for a handler that must not keep its member running. Dropping the last handle does not
    /// cancel a running request, which gets the usual time to finish.
    #[must_use]
    pub fn is_cancelled(&self, request: &Request) -> bool {
        self.shared.upgrade().is_none_or(|shared| shared.is_cancelled(request))
    }
}

mod locks;
pub(crate) mod store;

/// # Bytes
impl Handle<Talk> {
    /// Reads an inbox or a call that was opened on the machine itself, using [`with`](Self::with). Calls `next` until
    /// it returns `Some`, each time the machine reports that `number`, the number of the inbox or the call, is ready.
    /// Returns `None` after the end of this member.
    pub async fn read<T>(
        &self,
        number: u64,
        mut next: impl FnMut(&mut Talk, Instant) -> Option<T>,
    ) -> Option<T> {
        /// Removes the waker, because the machine may never report the number.
        struct Waiting<'a>(&'a Shared<Talk>, u64);

        impl Drop for Waiting<'_> {
            fn drop(&mut self) {
                self.0.stop_waiting(self.1);
            }
        }

        let _waiting = Waiting(self.shared(), number);
        poll_fn(|cx| self.shared().poll_next(number, cx, &mut next)).await
    }

    fn open<T>(
        &self,
        open: impl FnOnce(&mut Talk, Instant) -> Result<T, RegisterError>,
    ) -> Result<T, RegisterError> {
        self.shared().lock().log_warnings();
        self.shared().while_running(open).unwrap_or(Err(RegisterError::Leaving))
    }
}

impl State<Talk> {
    /// Logs the warnings of the machine from now on.
    fn log_warnings(&mut self) {
        if self.next_warning.is_none() {
            self.next_warning = Some(Talk::next_warning);
            self.name = Some(self.machine.node().local().name().clone());
        }
    }

    fn warn(&mut self, warning: String) {
        self.deferred.warn(Subject::Talk, self.name.as_ref(), Some(warning));
    }
}

impl Shared<Talk> {
    /// Executes a command that sends a message. The message is written immediately, or with others in the driver's next
    /// turn. Returns `None` if the machine has ended.
    fn send<T>(&self, command: impl FnOnce(&mut State<Talk>, Instant) -> T) -> Option<T> {
        let mut state = self.lock();
        if state.has_ended() {
            return None;
        }
        let now = self.clock.now();
        state.log_warnings();
        let result = command(&mut state, now);
        let is_blocked = matches!(&state.phase, Phase::Running { io, .. } if !io.streams.blocked.is_empty());
        if state.batching.should_delay(is_blocked) {
            state.wake_driver_by(Instant::ZERO);
        } else if let Some(deadline) = state.settle_after_command(now) {
            state.wake_driver_by(deadline);
        }
        Some(result)
    }

    fn is_cancelled(&self, request: &Request) -> bool {
        let state = self.lock();
        state.has_ended() || !state.machine.is_open(request.id())
    }

    /// Takes the next item from the machine, or waits until it reports that `number` is ready. Returns `Ready(None)`
    /// after the end of the machine.
    fn poll_next<T>(
        &self,
        number: u64,
        cx: &mut Context<'_>,
        next: impl FnOnce(&mut Talk, Instant) -> Option<T>,
    ) -> Poll<Option<T>> {
        self.budget.poll(cx, number, |cx| self.poll_machine(number, cx, next))
    }

    /// Like [`poll_next`](Self::poll_next), whatever the budget of the task.
    fn poll_machine<T>(
        &self,
        number: u64,
        cx: &Context<'_>,
        next: impl FnOnce(&mut Talk, Instant) -> Option<T>,
    ) -> Poll<Option<T>> {
        let mut state = self.lock();
        let now = self.clock.now();
        if let Some(next) = next(&mut state.machine, now) {
            state.batching.taken += 1;
            // Now, because the program may end after this item.
            while let Some(warning) = state.machine.next_warning() {
                state.warn(warning);
            }
            // The item may have been sent by this member, and a task may wait to send more.
            state.wake_ready();
            // Reading can make room for a remote sender that waits, which then has to be notified.
            if state.machine.poll_timeout().is_some_and(|due| due <= now) {
                state.wake_driver_by(now);
            }
            return Poll::Ready(Some(next));
        }
        if state.has_ended() {
            return Poll::Ready(None);
        }
        state.wait_until_ready(number, cx.waker());
        Poll::Pending
    }

    fn poll_send(
        &self,
        cx: &mut Context<'_>,
        topic: &TopicId,
        len: usize,
        send: impl FnOnce(&mut Talk, Instant) -> Result<usize, SendError>,
    ) -> Poll<Result<usize, SendError>> {
        let sent = self.send(|state, now| {
            if state.batching.should_pause(len) {
                state.wake_driver_by(Instant::ZERO);
                state.deferred.wake([cx.waker().clone()]);
                return Poll::Pending;
            }
            let sent =
                if state.machine.is_joining() { Err(SendError::Full) } else { send(&mut state.machine, now) };
            match sent {
                Err(SendError::Full) => {
                    let room = state.machine.wait_for_room(now, *topic);
                    state.wait_until_ready(room, cx.waker());
                    Poll::Pending
                }
                sent => Poll::Ready(sent),
            }
        });
        sent.unwrap_or(Poll::Ready(Err(SendError::Leaving)))
    }

    /// Replaces [`SendError::Leaving`] by the reason if the member has ended unexpectedly.
    fn explain_unsent(&self, error: SendError) -> SendError {
        let reason = match error {
            SendError::Leaving => unexpected_end(self.lock().machine.node()).cloned(),
            _ => None,
        };
        reason.map_or(error, |reason| SendError::Ended(Box::new(reason)))
    }
}

/// Tasks that wait for the same number of the machine. The driver keeps only one waker for each number, which is this.
#[derive(Default)]
struct Tasks(Waiters<()>);

impl Tasks {
    /// Polls a function that waits for that number.
    async fn wait<T>(self: &Arc<Self>, mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>) -> T {
        let all = Waker::from(Arc::clone(self));
        let mut poll = move || poll(&mut Context::from_waker(&all));
        // Most parts of a response need not wait, and are spared the registration.
        if let Poll::Ready(value) = poll() {
            return value;
        }
        let waiter = self.0.register();
        poll_fn(|cx| {
            drop(waiter.wait((), cx.waker()));
            poll()
        })
        .await
    }
}

impl Wake for Tasks {
    fn wake(self: Arc<Self>) {
        for waker in self.0.take_if(|()| true) {
            waker.wake();
        }
    }
}

impl From<Error> for CallError {
    fn from(error: Error) -> Self {
        match error {
            Error::Call(fault) => fault,
            Error::Send(error) => error.into(),
            error => Self::because(error),
        }
    }
}

impl From<Elapsed> for CallError {
    fn from(error: Elapsed) -> Self {
        Self::because(error)
    }
}

/// Logs that a message is sent. The simulator compares these logs, and reports the first message that differs between
/// two runs.
fn trace_message(topic: &str, body: &[u8]) {
    let digest = || {
        body.iter()
            .fold(body.len() as u64, |sum, byte| (sum ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3))
    };
    tracing::trace!(target: "swim::said", topic, len = body.len(), digest = digest());
}
