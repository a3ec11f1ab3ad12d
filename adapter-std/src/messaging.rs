//! The methods of a handle for messages, calls and key-values, and the iterators that they return.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use swim_core::{JoinStatus, MemberId, RegisterError};
use swim_driver::internal::{requests_for_handler, stores_ready_once_joined};
use swim_driver::talk::{Incoming, MemberStore, OwnStore, Received, Response, TypedCallEvent, TypedDelivery};
use swim_talk::{
    CallError, CallOptions, Dest, FlushError, Format, FormatName, Postcard, Request, SendError, Stamp,
    StoreChange, StoreConfig, StoreError, StoreWrite, SubscribeOptions, Talk, Topic,
};

use crate::wait::{block_on, block_on_timeout};
use crate::{Error, Handle, WeakHandle};

/// # Publish and subscribe
///
/// All methods for messages and calls are typed: the [`Topic`] determines the types and their encoding. For bytes, use
/// a topic with the format [`Raw`](swim_talk::Raw).
impl Handle<Talk> {
    /// Sends a message to all subscribers of the topic. Blocks until the join, and while a subscriber
    /// [has no room](swim_talk::WhenFull). Returns the number of subscribers, which can be 0.
    ///
    /// # Errors
    ///
    /// See [`tell`](Self::tell).
    #[doc(alias = "pubsub")]
    pub fn publish<Q, A, F: Format<Q>>(&self, topic: &Topic<Q, A, F>, value: &Q) -> Result<usize, SendError> {
        block_on(self.inner().publish(topic, value))
    }

    /// Subscribes to topics whose messages have the same type.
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
        self.inner().subscribe(topics, rules).map(Subscription)
    }

    /// Like [`tell`](Self::tell), but blocks until the join, and while a receiver [has no room](swim_talk::WhenFull).
    ///
    /// # Errors
    ///
    /// [`SendError`], but never [`Full`](SendError::Full).
    pub fn send<Q, A, F: Format<Q>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
    ) -> Result<usize, SendError> {
        block_on(self.inner().send(to, topic, value))
    }

    /// Sends a message without a response. Returns the number of receivers, which can be 0. It never blocks.
    ///
    /// # Errors
    ///
    /// [`SendError`], if the message cannot be queued, such as [`Full`](SendError::Full) while a receiver has no room.
    pub fn tell<Q, A, F: Format<Q>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
    ) -> Result<usize, SendError> {
        self.inner().tell(to, topic, value)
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
        self.inner().broadcast(topic, value)
    }

    /// Blocks until all that this member has sent or written so far has arrived, for at most `timeout`.
    ///
    /// # Errors
    ///
    /// See [`swim_driver::Handle::flush`].
    pub fn flush(&self, timeout: Duration) -> Result<(), FlushError> {
        block_on(self.inner().flush(timeout))
    }
}

/// # Calls
impl Handle<Talk> {
    /// Calls one member and blocks until it responds.
    ///
    /// # Errors
    ///
    /// [`CallError`], which also says whether the request may have been executed.
    #[doc(alias = "RPC")]
    pub fn ask<Q, A, F: Format<Q> + Format<A>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
    ) -> Result<A, CallError> {
        block_on(self.inner().ask(to, topic, value))
    }

    /// Like [`ask`](Self::ask), with options.
    ///
    /// # Errors
    ///
    /// See [`ask`](Self::ask).
    pub fn ask_with<Q, A, F: Format<Q> + Format<A>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
        ask: CallOptions,
    ) -> Result<A, CallError> {
        block_on(self.inner().ask_with(to, topic, value, ask))
    }

    /// Like [`ask_with`](Self::ask_with), but also returns which member has responded.
    ///
    /// # Errors
    ///
    /// See [`ask`](Self::ask). [`CallError::member`] returns the member that has not responded.
    pub fn ask_one<Q, A, F: Format<Q> + Format<A>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
        ask: CallOptions,
    ) -> Result<Response<A>, CallError> {
        block_on(self.inner().ask_one(to, topic, value, ask))
    }

    /// Calls all members that match, and returns an iterator over their responses. It blocks until the next one, and
    /// ends after the last. Each member can send any number of responses, as fast as the iterator is read.
    pub fn ask_many<Q, A, F: Format<Q> + Format<A>>(
        &self,
        to: Dest<'_>,
        topic: &Topic<Q, A, F>,
        value: &Q,
        ask: CallOptions,
    ) -> impl Iterator<Item = TypedCallEvent<A>> + use<Q, A, F> {
        let mut replies = self.inner().ask_many(to, topic, value, ask);
        std::iter::from_fn(move || block_on(replies.next()))
    }

    /// Returns the members that currently serve requests on a topic, including this one, sorted by id.
    /// [`peer`](Self::peer) returns their names. A new service is known to other members within some round trips.
    #[must_use]
    pub fn serving<Q, A, F: FormatName>(&self, topic: &Topic<Q, A, F>) -> Vec<MemberId> {
        self.inner().serving(topic)
    }

    /// Returns at most `count` members: the [owner](Dest::Owner) of a key, followed by its successors, each of which
    /// would own it if those before it failed. Replicas of a value should be stored on these members.
    #[must_use]
    pub fn owners<Q, A, F: FormatName>(
        &self,
        topic: &Topic<Q, A, F>,
        key: impl AsRef<[u8]>,
        count: usize,
    ) -> Vec<MemberId> {
        self.inner().owners(topic, key, count)
    }
}

/// Messages of one type, in the order of their arrival. Dropping it ends the subscription.
///
/// The iterator blocks until the next message, and ends when this member has ended.
#[must_use = "dropping it ends the subscription"]
pub struct Subscription<Q, F = Postcard>(swim_driver::talk::Subscription<Q, F>);

impl<Q, F: Format<Q>> Subscription<Q, F> {
    /// Blocks until the next message. Returns `None` after `timeout`, or if this member has ended.
    #[must_use]
    pub fn next_timeout(&mut self, timeout: Duration) -> Option<TypedDelivery<Q>> {
        block_on_timeout(timeout, self.0.next()).flatten()
    }

    /// Returns the next message without blocking.
    #[must_use]
    pub fn try_next(&mut self) -> Option<TypedDelivery<Q>> {
        self.0.try_next()
    }

    /// Like the iterator, but also returns the [`Stamp`] of a broadcast.
    #[must_use]
    pub fn receive(&mut self) -> Option<Received<Q>> {
        block_on(self.0.receive())
    }

    /// Like [`receive`](Self::receive), but returns `None` after `timeout`.
    #[must_use]
    pub fn receive_timeout(&mut self, timeout: Duration) -> Option<Received<Q>> {
        block_on_timeout(timeout, self.0.receive()).flatten()
    }
}

impl<Q, F: Format<Q>> Iterator for Subscription<Q, F> {
    type Item = TypedDelivery<Q>;

    fn next(&mut self) -> Option<TypedDelivery<Q>> {
        block_on(self.0.next())
    }
}

/// The requests on a topic. Dropping it refuses those that are queued.
///
/// The iterator blocks until the next request, and ends when this member has ended.
#[must_use = "dropping it stops the service"]
pub struct Requests<Q, A, F = Postcard>(swim_driver::talk::Requests<Q, A, F>);

impl<Q, A, F: Format<Q> + Format<A>> Requests<Q, A, F> {
    /// Blocks until the next request. Returns `None` after `timeout`, or if this member has ended.
    #[must_use]
    pub fn next_timeout(&mut self, timeout: Duration) -> Option<Incoming<Q, A, F>> {
        block_on_timeout(timeout, self.0.next()).flatten()
    }
}

impl<Q, A, F: Format<Q> + Format<A>> Iterator for Requests<Q, A, F> {
    type Item = Incoming<Q, A, F>;

    fn next(&mut self) -> Option<Incoming<Q, A, F>> {
        block_on(self.0.next())
    }
}

impl<Q, F> fmt::Debug for Subscription<Q, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl<Q, A, F> fmt::Debug for Requests<Q, A, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// # Services
///
/// A service runs until the member stops, or until its topic is served again. Its threads then end after the requests that it
/// had accepted.
impl Handle<Talk> {
    /// Serves the requests on a topic with this number of threads.
    ///
    /// # Errors
    ///
    /// See [`Talk::open`]. Also fails if no thread can be started.
    #[doc(alias = "RPC")]
    pub fn serve<Q, A, F, H>(&self, topic: &Topic<Q, A, F>, threads: usize, handler: H) -> Result<(), Error>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Format<Q> + Format<A> + 'static,
        H: Fn(Q, Request) -> Result<A, CallError> + Send + Sync + 'static,
    {
        self.serve_with(topic, threads, SubscribeOptions::new(), handler)
    }

    /// Like [`serve`](Self::serve), with the options of its inbox; `threads` replaces their `max_active`. With
    /// [`messages_as_requests`](SubscribeOptions::messages_as_requests), published messages run the handler, too.
    ///
    /// # Errors
    ///
    /// See [`serve`](Self::serve).
    pub fn serve_with<Q, A, F, H>(
        &self,
        topic: &Topic<Q, A, F>,
        threads: usize,
        options: SubscribeOptions,
        handler: H,
    ) -> Result<(), Error>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Format<Q> + Format<A> + 'static,
        H: Fn(Q, Request) -> Result<A, CallError> + Send + Sync + 'static,
    {
        self.serve_each(topic, threads, options, move |request| request.handle(&handler))
    }

    /// Like [`serve`](Self::serve), for requests with any number of responses, such as the rows of a search. `handler`
    /// [sends](ResponseSender::send) them as fast as the caller reads, and returns after the last one. The caller uses
    /// [`ask_many`](Self::ask_many).
    ///
    /// # Errors
    ///
    /// See [`serve`](Self::serve).
    pub fn serve_many<Q, A, F, H>(
        &self,
        topic: &Topic<Q, A, F>,
        threads: usize,
        handler: H,
    ) -> Result<(), Error>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Format<Q> + Format<A> + 'static,
        H: Fn(Q, ResponseSender<A, F>) -> Result<(), CallError> + Send + Sync + 'static,
    {
        self.serve_each(topic, threads, SubscribeOptions::new(), move |request| {
            block_on(
                request
                    .run_many(|value, answers| std::future::ready(handler(value, ResponseSender(answers)))),
            );
        })
    }

    fn serve_each<Q, A, F>(
        &self,
        topic: &Topic<Q, A, F>,
        threads: usize,
        options: SubscribeOptions,
        handle: impl Fn(Incoming<Q, A, F>) + Send + Sync + 'static,
    ) -> Result<(), Error>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Format<Q> + Format<A> + 'static,
    {
        let options = options.max_active(threads).blocking_handlers();
        let requests = Requests(requests_for_handler(self.inner(), &[topic], options)?);
        let (requests, handle) = (Arc::new(Mutex::new(requests)), Arc::new(handle));
        for _ in 0..threads.max(1) {
            let (requests, handle) = (Arc::clone(&requests), Arc::clone(&handle));
            thread::Builder::new().name("swim-serve".into()).spawn(move || {
                let next = || requests.lock().unwrap_or_else(PoisonError::into_inner).next();
                while let Some(request) = next() {
                    // After a panic, which was already printed and has refused the request, this thread continues to
                    // serve.
                    let _ = catch_unwind(AssertUnwindSafe(|| handle(request)));
                }
            })?;
        }
        Ok(())
    }
}

/// # Services without a handler
impl Handle<Talk> {
    /// Returns an iterator over the requests on a topic, for a thread that handles them itself, and needs no lock
    /// around its state. [`serve`](Self::serve) starts threads instead.
    ///
    /// ```
    /// use std::thread;
    /// use std::time::Duration;
    ///
    /// use adapter_std::Key;
    /// use adapter_std::talk::{CallOptions, Dest, SubscribeOptions, Topic, member};
    ///
    /// const COUNT: Topic<u32, u32> = Topic::new("count");
    ///
    /// # fn main() -> Result<(), adapter_std::Error> {
    /// let minute = Duration::from_secs(60);
    /// let (alice, _) = member("docs", "alice", Key::from_bytes([7; 32])).bind("127.0.0.1:0").spawn()?;
    /// let mut requests = alice.requests(&COUNT, SubscribeOptions::new())?;
    /// let caller = thread::spawn(move || alice.ask_with(Dest::Any, &COUNT, &2, CallOptions::new().timeout(minute)));
    ///
    /// let mut total = 40;
    /// if let Some(request) = requests.next_timeout(minute) {
    ///     total += request.value();
    ///     request.answer(Ok(total));
    /// }
    /// assert_eq!(caller.join().expect("it does not panic")?, 42);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Talk::open`].
    pub fn requests<Q, A, F: Format<Q> + Format<A>>(
        &self,
        topic: &Topic<Q, A, F>,
        rules: SubscribeOptions,
    ) -> Result<Requests<Q, A, F>, RegisterError> {
        self.inner().requests(topic, rules.blocking_handlers()).map(Requests)
    }

    /// Returns whether the caller no longer waits for a response. A long-running handler should check this from time to
    /// time, with a [weak handle](WeakHandle::is_cancelled).
    #[must_use]
    pub fn is_cancelled(&self, request: &Request) -> bool {
        self.inner().is_cancelled(request)
    }
}

impl WeakHandle<Talk> {
    /// Like [`Handle::is_cancelled`], for a handler, which must not keep its member running:
    ///
    /// ```
    /// # use adapter_std::talk::{CallErrorKind, Talk, Topic};
    /// # fn example(cluster: adapter_std::Handle<Talk>) -> Result<(), adapter_std::Error> {
    /// const SUM: Topic<u64, u64> = Topic::new("sum");
    /// let weak = cluster.downgrade();
    /// cluster.serve(&SUM, 4, move |count, request| {
    ///     let mut sum = 0;
    ///     for number in 0..count {
    ///         if weak.is_cancelled(&request) {
    ///             return Err(CallErrorKind::Cancelled.into());
    ///         }
    ///         sum += number;
    ///     }
    ///     Ok(sum)
    /// })
    /// # }
    /// ```
    #[must_use]
    pub fn is_cancelled(&self, request: &Request) -> bool {
        self.inner.is_cancelled(request)
    }
}

/// Sends any number of responses to a request.
#[derive(Debug)]
pub struct ResponseSender<A, F = Postcard>(swim_driver::talk::ResponseSender<A, F>);

impl<A, F: Format<A>> ResponseSender<A, F> {
    /// Sends a response. Blocks while the caller has over 1 MiB to read, or up to 16 MiB on a high-latency link.
    ///
    /// # Errors
    ///
    /// [`CallError`], if the caller no longer waits or the response cannot be sent. The handler should return then.
    pub fn send(&mut self, value: &A) -> Result<(), CallError> {
        block_on(self.0.send(value))
    }

    /// Returns the id and the deadline of the request: see [`CallOptions::within`].
    #[must_use]
    pub fn request(&self) -> Request {
        self.0.request()
    }
}

/// # Key-values
impl Handle<Talk> {
    /// Opens the store: this member can then publish values of up to 1 MiB, and copies those of other members with a store.
    ///
    /// If the store is already open, `config` is ignored. [`Talk::configure_store`] changes the limits then.
    ///
    /// ```
    /// use adapter_std::Key;
    /// use adapter_std::talk::{StoreConfig, member};
    ///
    /// # fn main() -> Result<(), adapter_std::Error> {
    /// let key = Key::from_bytes([7; 32]);
    /// let (alice, _) = member("docs", "alice", key.clone()).bind("127.0.0.1:0").spawn()?;
    /// let (bob, _) = member("docs", "bob", key).bind("127.0.0.1:0").join(alice.local_addr()).spawn()?;
    ///
    /// alice.store(StoreConfig::new())?.set("task:1", "running")?;
    /// bob.store(StoreConfig::new())?;
    /// for change in bob.watch_store("task:")? {
    ///     println!("{:?}", change.changes);
    /// #   assert_eq!(bob.store_of("alice").get("task:1").as_deref(), Some(&b"running"[..]));
    ///     break;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`StoreError::Register`] if the node has no room for another register or topic.
    pub fn store(&self, config: StoreConfig) -> Result<OwnStore, StoreError> {
        self.inner().store(config)
    }

    /// Like [`store`](Self::store), with initial values. After a restart, other members see them replace the earlier values in
    /// one step, without an empty store in between.
    ///
    /// # Errors
    ///
    /// See [`Talk::open_store`].
    pub fn store_with(&self, config: StoreConfig, initial: StoreWrite) -> Result<OwnStore, StoreError> {
        self.inner().store_with(config, initial)
    }

    /// Returns the key-values of a member, as far as they are known here. They are empty for an unknown member, and
    /// before [`store`](Self::store).
    #[must_use]
    pub fn store_of(&self, member: &str) -> MemberStore {
        self.inner().store_of(member)
    }

    /// Returns the key-values of all members with a copy, including this one and departed ones, sorted by name.
    #[must_use]
    pub fn stores(&self) -> Vec<(swim_core::Name, MemberStore)> {
        self.inner().stores()
    }

    /// Waits until this member has joined, and the copies have all changes that the live members had announced by then.
    /// Returns whether that happened within `timeout`.
    ///
    /// # Errors
    ///
    /// See [`swim_driver::Handle::stores_ready`]. The seeds have the whole `timeout` to respond.
    pub fn stores_ready(&self, timeout: Duration) -> Result<bool, StoreError> {
        match block_on_timeout(timeout, stores_ready_once_joined(self.inner())) {
            Some(ready) => ready.map(|()| true),
            None if self.with_node(|node| matches!(node.join_status(), JoinStatus::Failed(_))) => {
                Err(StoreError::NotJoined)
            }
            None => Ok(false),
        }
    }

    /// Returns the changes of all keys that start with `prefix`, on all members, including this one.
    ///
    /// # Errors
    ///
    /// [`StoreError::NotOpen`] before [`store`](Self::store).
    pub fn watch_store(&self, prefix: &str) -> Result<StoreChanges, StoreError> {
        self.inner().watch_store(prefix).map(StoreChanges)
    }
}

/// Changes of key-values. As an iterator, it blocks until the next ones, and ends with this member. A slow reader gets
/// the latest values, and not each value in between.
#[must_use = "dropping it ends the watch"]
pub struct StoreChanges(swim_driver::talk::StoreChanges);

impl StoreChanges {
    /// Returns the next changes, if there are any within `timeout`; `None` at once when this member has ended.
    #[must_use]
    pub fn next_timeout(&mut self, timeout: Duration) -> Option<StoreChange> {
        block_on_timeout(timeout, self.0.next()).flatten()
    }
}

impl Iterator for StoreChanges {
    type Item = StoreChange;

    fn next(&mut self) -> Option<StoreChange> {
        block_on(self.0.next())
    }
}

impl fmt::Debug for StoreChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
