//! Services: requests on a topic, and handlers that respond to them.

use std::fmt;
use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use swim_core::{MemberId, RegisterError};
use swim_talk::{
    CallError, CallErrorKind, Format, Postcard, RawResponse, Request, RequestId, ResponseError,
    SubscribeOptions, Talk, Topic, TopicId, TypedRequest, TypedService,
};

use super::subscription::OpenInbox;
use super::{Tasks, trace_message};
use crate::handle::Handle;
use crate::state::Shared;
use crate::tasks::Task;

/// Time between the drop of a request and its refusal. It covers the destructors between the end of `main` and that of its runtime.
const REFUSAL_DELAY: Duration = Duration::from_millis(100);

/// # Services
///
/// A service runs until the member stops, until its [`Task`] is aborted, or until its topic is served again.
impl Handle<Talk> {
    /// Serves the requests on a topic. Calls `handler` for each request in its own task, with at most `max_active`
    /// tasks at a time. The future of the handler is dropped when its caller no longer waits. A second call for the
    /// same topic replaces the handler, whose task ends after it has started the requests that it had accepted.
    ///
    /// A handler that computes or blocks for more than a second blocks its thread. The member then needs its
    /// [own thread](crate::Builder::own_thread), or other members will consider it dead.
    ///
    /// ```
    /// # use swim_driver::{Error, Handle};
    /// # use swim_talk::{CallOptions, Dest, CallError, SubscribeOptions, Talk, Topic};
    /// # async fn example(cluster: Handle<Talk>) -> Result<(), Error> {
    /// const PRICE: Topic<String, u32> = Topic::new("shop/price");
    /// cluster.serve(&PRICE, 16, |item, _request| async move {
    ///     if item == "tea" { Ok(3) } else { Err(format!("unknown item {item}").into()) }
    /// })?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Talk::open`].
    ///
    /// # Panics
    ///
    /// See [`spawn`](Self::spawn).
    #[doc(alias = "RPC")]
    pub fn serve<Q, A, F, H, R>(
        &self,
        topic: &Topic<Q, A, F>,
        max_active: usize,
        handler: H,
    ) -> Result<Task<()>, RegisterError>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Format<Q> + Format<A> + 'static,
        H: Fn(Q, Request) -> R + Send + Sync + 'static,
        R: Future<Output = Result<A, CallError>> + Send + 'static,
    {
        self.serve_with(topic, SubscribeOptions::new().max_active(max_active), handler)
    }

    /// Like [`serve`](Self::serve), with the options of its inbox. With
    /// [`messages_as_requests`](SubscribeOptions::messages_as_requests), published messages run the handler, too.
    ///
    /// # Errors
    ///
    /// See [`Talk::open`].
    ///
    /// # Panics
    ///
    /// See [`spawn`](Self::spawn).
    pub fn serve_with<Q, A, F, H, R>(
        &self,
        topic: &Topic<Q, A, F>,
        options: SubscribeOptions,
        handler: H,
    ) -> Result<Task<()>, RegisterError>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Format<Q> + Format<A> + 'static,
        H: Fn(Q, Request) -> R + Send + Sync + 'static,
        R: Future<Output = Result<A, CallError>> + Send + 'static,
    {
        let handler = Arc::new(handler);
        self.serve_each(topic, options, move |request| {
            let handler = Arc::clone(&handler);
            request.run(move |value, request| handler(value, request))
        })
    }

    /// Like [`serve`](Self::serve), for requests with any number of responses, such as the rows of a search. `handler`
    /// [sends](ResponseSender::send) them as fast as the caller reads, and returns after the last one. The caller uses
    /// [`ask_many`](Self::ask_many).
    ///
    /// # Errors
    ///
    /// See [`Talk::open`].
    ///
    /// # Panics
    ///
    /// See [`spawn`](Self::spawn).
    pub fn serve_many<Q, A, F, H, R>(
        &self,
        topic: &Topic<Q, A, F>,
        max_active: usize,
        handler: H,
    ) -> Result<Task<()>, RegisterError>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Format<Q> + Format<A> + 'static,
        H: Fn(Q, ResponseSender<A, F>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), CallError>> + Send + 'static,
    {
        let handler = Arc::new(handler);
        self.serve_each(topic, SubscribeOptions::new().max_active(max_active), move |request| {
            let handler = Arc::clone(&handler);
            request.run_many(move |value, answers| handler(value, answers))
        })
    }

    fn serve_each<Q, A, F, R>(
        &self,
        topic: &Topic<Q, A, F>,
        options: SubscribeOptions,
        run: impl Fn(Incoming<Q, A, F>) -> R + Send + 'static,
    ) -> Result<Task<()>, RegisterError>
    where
        Q: Send + 'static,
        A: Send + 'static,
        F: Format<Q> + Format<A> + 'static,
        R: Future<Output = ()> + Send + 'static,
    {
        let mut requests = requests_for_handler(self, &[topic], options)?;
        // Not a handle, so that the member leaves when the program drops its last one, although it still serves.
        let shared = Arc::clone(self.shared());
        Ok(self.spawn(async move {
            while let Some(request) = requests.next().await {
                shared.runtime().spawn(Box::pin(run(request)));
            }
        }))
    }
}

/// The requests on a topic. Dropping it refuses those that are queued.
#[must_use = "dropping it stops the service"]
pub struct Requests<Q, A, F = Postcard> {
    open: OpenInbox,
    service: TypedService<Q, A, F>,
    /// `None` unless this feeds a handler, which a later service [replaces](super::replacement).
    is_replaced: Option<Arc<AtomicBool>>,
}

/// A request that waits for a response. Dropping it refuses the request: on Tokio and smol after 0.1 s, unless the process exits
/// by then.
pub struct Incoming<Q, A, F = Postcard> {
    value: Q,
    pending: PendingRequest<A, F>,
}

impl<Q, A, F> Requests<Q, A, F> {
    pub(super) fn new(
        handle: &Handle<Talk>,
        service: TypedService<Q, A, F>,
        is_replaced: Option<Arc<AtomicBool>>,
    ) -> Self {
        let open = OpenInbox { shared: Arc::clone(handle.shared()), inbox: service.id(), is_service: true };
        Self { open, service, is_replaced }
    }
}

impl<Q, A, F: Format<Q> + Format<A>> Requests<Q, A, F> {
    /// Returns the next request, or `None` after the end of this member. A told message without a subscriber here counts
    /// as a request whose response is dropped. Ignores broadcasts, and published messages unless the options
    /// [ask for them](SubscribeOptions::messages_as_requests). Refuses and logs requests that cannot be decoded.
    pub async fn next(&mut self) -> Option<Incoming<Q, A, F>> {
        poll_fn(|cx| self.poll_request(cx)).await
    }

    fn poll_request(&mut self, cx: &mut Context<'_>) -> Poll<Option<Incoming<Q, A, F>>> {
        loop {
            let Some(delivery) = ready!(self.open.poll_next(cx, self.is_replaced.as_deref())) else {
                return Poll::Ready(None);
            };
            let shared = &self.open.shared;
            match self.service.decode(delivery) {
                Some((Ok(value), request)) => {
                    let pending = PendingRequest {
                        shared: Arc::clone(shared),
                        request,
                        is_answered: false,
                        has_waited: AtomicBool::new(false),
                        tasks: OnceLock::new(),
                    };
                    return Poll::Ready(Some(Incoming { value, pending }));
                }
                Some((Err(error), request)) => {
                    shared.answer(request.id(), RawResponse::Error(CallError::unhandled(error)));
                }
                None => {}
            }
        }
    }
}

impl<Q, A, F: Format<Q> + Format<A>> Stream for Requests<Q, A, F> {
    type Item = Incoming<Q, A, F>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_request(cx)
    }
}

/// Like [`Handle::requests_on`], for the handler of an adapter's `serve`, with one topic in one or more formats. If the first
/// one is served again, the stream ends after the requests that it has accepted.
///
/// # Errors
///
/// See [`Talk::open`].
pub fn requests_for_handler<Q, A, F: Format<Q> + Format<A>>(
    handle: &Handle<Talk>,
    topics: &[&Topic<Q, A, F>],
    rules: SubscribeOptions,
) -> Result<Requests<Q, A, F>, RegisterError> {
    handle.open_service(topics, rules, !topics.is_empty())
}

impl<Q, A, F: Format<A>> Incoming<Q, A, F> {
    /// Returns the caller.
    #[must_use]
    pub fn from(&self) -> MemberId {
        self.request().from()
    }

    /// Returns the topic of the request, which may be below the one that is served.
    #[must_use]
    pub fn topic(&self) -> TopicId {
        self.pending.request.topic()
    }

    /// Returns the request.
    #[must_use]
    pub fn value(&self) -> &Q {
        &self.value
    }

    /// Returns the id and the deadline of the request: see [`CallOptions::within`](swim_talk::CallOptions::within).
    #[must_use]
    pub fn request(&self) -> Request {
        self.pending.request.request()
    }

    /// Sends the response. Has no effect if the caller no longer waits.
    ///
    /// The error of a nested call or message refuses the request. To let the caller try another member, create an error of the
    /// kind [`Busy`](CallErrorKind::Busy).
    pub fn answer(mut self, answer: Result<A, CallError>) {
        self.pending.answer(answer);
    }

    /// Returns a sender for any number of responses. Call [`end`](Self::end) after the last one.
    #[must_use]
    pub fn answers(&self) -> ResponseSender<A, F> {
        let PendingRequest { shared, request, .. } = &self.pending;
        ResponseSender {
            shared: Arc::clone(shared),
            request: request.clone(),
            tasks: Arc::clone(self.pending.tasks()),
        }
    }

    /// Completes a request with several [responses](Self::answers).
    pub async fn end(mut self) {
        self.pending.end(RawResponse::End).await;
    }

    /// Calls a handler on this thread, and sends its result.
    pub fn handle(self, handler: impl FnOnce(Q, Request) -> Result<A, CallError>) {
        let Self { value, mut pending, .. } = self;
        let answer = pending.as_handler(|| handler(value, pending.request.request()));
        pending.answer(answer.map_err(CallError::into_handler_error));
    }

    /// Returns when the caller no longer waits.
    pub async fn cancelled(&self) {
        self.pending.tasks().wait(|cx| self.pending.poll_cancelled(cx)).await;
    }

    /// Runs a handler, and sends its result. Its future is dropped when the caller no longer waits.
    pub async fn run<H: Future<Output = Result<A, CallError>>>(self, handler: impl FnOnce(Q, Request) -> H) {
        let Self { value, mut pending, .. } = self;
        let handler = pending.as_handler(|| handler(value, pending.request.request()));
        if let Some(answer) = pending.until_cancelled(handler).await {
            pending.answer(answer.map_err(CallError::into_handler_error));
        }
    }

    /// Runs a handler that sends any number of responses. Its future is dropped when the caller no longer waits.
    pub async fn run_many<H: Future<Output = Result<(), CallError>>>(
        self,
        handler: impl FnOnce(Q, ResponseSender<A, F>) -> H,
    ) {
        let answers = self.answers();
        let Self { value, mut pending, .. } = self;
        let handler = pending.as_handler(|| handler(value, answers));
        if let Some(result) = pending.until_cancelled(handler).await {
            pending
                .end(result.map_or_else(
                    |fault| RawResponse::Error(fault.into_handler_error()),
                    |()| RawResponse::End,
                ))
                .await;
        }
    }
}

/// A request whose caller waits. Dropping it refuses the request, unless it was answered.
struct PendingRequest<A, F> {
    shared: Arc<Shared<Talk>>,
    request: TypedRequest<A, F>,
    is_answered: bool,
    /// Set if `poll_cancelled` may have left a waker. Otherwise the drop saves a lock.
    has_waited: AtomicBool,
    /// Those that share the request, and wait for its cancellation or for room. Most requests have none.
    tasks: OnceLock<Arc<Tasks>>,
}

impl<A, F: Format<A>> PendingRequest<A, F> {
    fn answer(&mut self, answer: Result<A, CallError>) {
        let answer = answer.and_then(|value| self.request.encode(&value).map_err(CallError::from));
        if let Ok(body) = &answer {
            trace_message("a response", body);
        }
        self.is_answered = true;
        self.shared.answer(self.request.id(), answer.map_or_else(RawResponse::Error, RawResponse::Last));
    }
}

impl<A, F> PendingRequest<A, F> {
    fn tasks(&self) -> &Arc<Tasks> {
        self.tasks.get_or_init(Arc::default)
    }

    /// Runs code of a handler. If that exits the process, the leave does not wait for this request.
    fn as_handler<T>(&self, run: impl FnOnce() -> T) -> T {
        self.shared.run_handler(self.request.id().number(), run)
    }

    /// Runs a handler to its end. Returns `None` if the caller no longer waits.
    async fn until_cancelled<T>(&self, handler: impl Future<Output = T>) -> Option<T> {
        let mut handler = pin!(handler);
        poll_fn(|cx| match self.as_handler(|| handler.as_mut().poll(cx)) {
            Poll::Ready(answer) => Poll::Ready(Some(answer)),
            Poll::Pending => self.poll_cancelled(cx).map(|()| None),
        })
        .await
    }

    fn poll_cancelled(&self, cx: &Context<'_>) -> Poll<()> {
        let id = self.request.id();
        self.has_waited.store(true, Ordering::Relaxed);
        let is_over = |talk: &mut Talk, _| (!talk.is_open(id)).then_some(());
        self.shared.poll_machine(id.number(), cx, is_over).map(drop)
    }

    /// Sends the last of several responses.
    async fn end(&mut self, last: RawResponse) {
        self.is_answered = self.shared.answer_when_read(self.tasks(), self.request.id(), &last).await.is_ok();
    }
}

impl<A, F> Drop for PendingRequest<A, F> {
    fn drop(&mut self) {
        if !self.is_answered {
            self.shared.refuse_dropped(self.request.id());
        }
        // Removes the waker of `poll_cancelled`, because the machine may never report the number.
        if *self.has_waited.get_mut() {
            self.shared.stop_waiting(self.request.id().number());
        }
    }
}

/// Sends any number of responses to a request.
pub struct ResponseSender<A, F = Postcard> {
    shared: Arc<Shared<Talk>>,
    request: TypedRequest<A, F>,
    tasks: Arc<Tasks>,
}

impl<A, F> ResponseSender<A, F> {
    /// Returns the id and the deadline of the request: see [`CallOptions::within`](swim_talk::CallOptions::within).
    #[must_use]
    pub fn request(&self) -> Request {
        self.request.request()
    }
}

impl<A, F: Format<A>> ResponseSender<A, F> {
    /// Sends a response. Waits while the caller has over 1 MiB to read, or up to 16 MiB on a high-latency link.
    ///
    /// # Errors
    ///
    /// [`CallError`], if the caller no longer waits or the response cannot be sent. The handler should return then.
    pub async fn send(&mut self, value: &A) -> Result<(), CallError> {
        let body = self.request.encode(value)?;
        self.shared.budget.proceed().await;
        trace_message("a response", &body);
        let part = RawResponse::Part(body);
        self.shared.answer_when_read(&self.tasks, self.request.id(), &part).await
    }
}

impl Shared<Talk> {
    /// Refuses a request that the program has dropped. With a runtime, that waits a moment: the end of `main` drops requests,
    /// too, before anything shows that the process exits. A refusal is never retried, so their callers get `Lost` instead.
    fn refuse_dropped(self: &Arc<Self>, request: RequestId) {
        let refuse = move |talk: &mut Talk, now| {
            let fault = CallError::refused("the handler ended without a response");
            talk.answer(now, request, RawResponse::Error(fault))
        };
        // A request that was cancelled only has to free its slot.
        let is_awaited = || self.while_lent(|talk, _| talk.is_open(request)) == Some(true);
        let Some(runtime) = self.runtime.get().filter(|_| is_awaited()) else {
            self.while_lent(refuse);
            return;
        };
        self.lock().dropped_requests.insert(request.number());
        let shared = Arc::downgrade(self);
        runtime.spawn(Box::pin(async move {
            let Some(delay) = shared.upgrade().map(|shared| shared.runtime().sleep(REFUSAL_DELAY)) else {
                return;
            };
            delay.await;
            if let Some(shared) = shared.upgrade().filter(|shared| !shared.lock().is_departing) {
                shared.lock().dropped_requests.remove(&request.number());
                shared.while_lent(refuse);
            }
        }));
    }

    /// Sends a response. Has no effect if the caller no longer waits.
    fn answer(&self, request: RequestId, answer: RawResponse) {
        let _sent = self.send(|state, now| state.machine.answer(now, request, answer));
    }

    /// Sends one of several responses, or their end, when the caller has read enough.
    async fn answer_when_read(
        &self,
        tasks: &Arc<Tasks>,
        request: RequestId,
        answer: &RawResponse,
    ) -> Result<(), CallError> {
        let answered = tasks.wait(|cx| self.poll_answer(cx, request, answer)).await;
        answered.map_err(|error| match error {
            ResponseError::Closed => CallErrorKind::Cancelled.into(),
            error => CallError::refused(&error.to_string()),
        })
    }

    fn poll_answer(
        &self,
        cx: &mut Context<'_>,
        request: RequestId,
        answer: &RawResponse,
    ) -> Poll<Result<(), ResponseError>> {
        let answered = self.send(|state, now| {
            if state.machine.has_room(request) || !matches!(answer, RawResponse::Part(_)) {
                match state.machine.answer(now, request, answer.clone()) {
                    Err(ResponseError::Full) => {}
                    answered => return Poll::Ready(answered),
                }
            }
            let number = state.machine.wait_to_answer(request);
            state.wait_until_ready(number, cx.waker());
            Poll::Pending
        });
        answered.unwrap_or(Poll::Ready(Err(ResponseError::Closed)))
    }
}

impl<Q, A, F> fmt::Debug for Requests<Q, A, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Requests").field(&self.open.inbox).finish()
    }
}

impl<Q, A, F> fmt::Debug for Incoming<Q, A, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Incoming")
            .field("from", &self.pending.request.request().from())
            .field("request", &self.pending.request.request())
            .finish_non_exhaustive()
    }
}

impl<A, F> fmt::Debug for ResponseSender<A, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResponseSender").field("request", &self.request()).finish_non_exhaustive()
    }
}
