//! The member under test, on any binding. Its programs are async, and each task of `adapter-std` is a thread that blocks.

use std::pin::Pin;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use adapter_std::Config;
use adapter_std::talk::{
    CallError, CallErrorKind, CallOptions, Dest, Incoming, Request, SubscribeOptions, Talk, TalkConfig, Topic,
};
use smol::Timer;
use smol::channel::{self, Sender};
use smol::future::{FutureExt, block_on};
use smol::stream::{self, Stream, StreamExt};
use swim_driver::talk::TypedCallEvent;
use tokio::runtime::{Builder, Runtime};

use super::process::{CLUSTER, MEMBER, Program, key, patiently, seed};
use crate::timeout::TIMEOUT;

pub(super) type Text = Topic<String, String>;
pub(super) type Items<T> = Pin<Box<dyn Stream<Item = T> + Send>>;
type Handling = Pin<Box<dyn Future<Output = Result<String, CallError>> + Send>>;
type Handler = Arc<dyn Fn(String) -> Handling + Send + Sync>;

/// Interval for conditions that no event announces.
pub(super) const PAUSE: Duration = Duration::from_millis(10);

/// Number of requests that `serve` and `serve_many` handle concurrently.
pub(super) const CONCURRENCY: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Binding {
    TokioMultiThread,
    TokioCurrentThread,
    Smol,
    Std,
}

impl Binding {
    pub(super) const ALL: [Self; 4] =
        [Self::TokioMultiThread, Self::TokioCurrentThread, Self::Smol, Self::Std];

    pub(super) const fn as_str(self) -> &'static str {
        match self {
            Self::TokioMultiThread => "tokio-multi-thread",
            Self::TokioCurrentThread => "tokio-current-thread",
            Self::Smol => "smol",
            Self::Std => "std",
        }
    }

    /// Runs a program as `main` does.
    pub(super) fn block_on(self, program: Program) {
        match self.tokio_runtime() {
            Some(runtime) => runtime.block_on(program),
            None => smol::block_on(program),
        }
    }

    pub(super) fn tokio_runtime(self) -> Option<Runtime> {
        let mut runtime = match self {
            Self::TokioMultiThread => Builder::new_multi_thread(),
            Self::TokioCurrentThread => Builder::new_current_thread(),
            Self::Smol | Self::Std => return None,
        };
        Some(runtime.worker_threads(2).enable_all().build().expect("a runtime"))
    }
}

#[derive(Clone)]
pub(super) enum Member {
    Blocking(adapter_std::Handle<Talk>),
    Async(swim_driver::Handle<Talk>),
}

#[derive(Clone)]
pub(super) enum WeakMember {
    Blocking(adapter_std::WeakHandle<Talk>),
    Async(swim_driver::WeakHandle<Talk>),
}

/// Calls a method on any binding. `await` awaits the async one, and `items` turns its result into [`Items`].
macro_rules! on {
    ($member:expr, $it:ident => await $call:expr) => {
        match $member {
            Member::Blocking($it) => $call,
            Member::Async($it) => $call.await,
        }
    };
    ($member:expr, $it:ident => items $call:expr) => {
        match $member {
            Member::Blocking($it) => smol::stream::iter($call).boxed(),
            Member::Async($it) => $call.boxed(),
        }
    };
    ($member:expr, $it:ident => $call:expr) => {
        match $member {
            Member::Blocking($it) => $call,
            Member::Async($it) => $call,
        }
    };
}
pub(super) use on;

impl Member {
    /// Returns the member, and its events in words. Running handlers get `leave_time` at a leave.
    pub(super) fn start(binding: Binding, config: Config, leave_time: Duration) -> (Self, Items<String>) {
        Self::start_with_seed(binding, config, leave_time, &seed())
    }

    pub(super) fn start_with_seed(
        binding: Binding,
        config: Config,
        leave_time: Duration,
        seed: &str,
    ) -> (Self, Items<String>) {
        let mut messages = TalkConfig::default();
        messages.leave_time = leave_time;
        macro_rules! start {
            ($adapter:ident) => {{
                let member = $adapter::talk::member(CLUSTER, MEMBER, key()).config(config).messages(messages);
                member.bind("127.0.0.1:0").join(seed).spawn().expect("it starts")
            }};
        }
        let (handle, events) = match binding {
            Binding::TokioMultiThread | Binding::TokioCurrentThread => start!(adapter_tokio),
            Binding::Smol => start!(adapter_smol),
            Binding::Std => {
                let (handle, events) = start!(adapter_std);
                return (Self::Blocking(handle), stream::iter(events).map(|it| format!("{it:?}")).boxed());
            }
        };
        (Self::Async(handle), events.map(|it| format!("{it:?}")).boxed())
    }

    pub(super) async fn join(&self) {
        // A seed on a busy machine can miss the first attempt.
        while on!(self, handle => await handle.joined()).is_err() {
            Timer::after(PAUSE).await;
        }
    }

    pub(super) async fn leave(&self) -> bool {
        match self {
            Self::Blocking(handle) => handle.leave(TIMEOUT),
            Self::Async(handle) => handle.leave().await,
        }
    }

    pub(super) fn downgrade(&self) -> WeakMember {
        match self {
            Self::Blocking(handle) => WeakMember::Blocking(handle.downgrade()),
            Self::Async(handle) => WeakMember::Async(handle.downgrade()),
        }
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        match self {
            Self::Blocking(_) => drop(thread::spawn(|| block_on(task))),
            Self::Async(handle) => drop(handle.spawn(task)),
        }
    }

    pub(super) fn ask_many(&self, topic: &Text) -> Items<TypedCallEvent<String>> {
        on!(self, handle => items handle.ask_many(Dest::Any, topic, &String::new(), patiently()))
    }

    /// Returns the error of a call that no handler has run.
    pub(super) async fn call_nobody(&self) -> Result<String, CallError> {
        let (nobody, options) = (Text::new("nobody"), CallOptions::new().wait_for_handler(Duration::ZERO));
        on!(self, handle => await handle.ask_with(Dest::Any, &nobody, &String::new(), options))
    }

    /// Serves a topic in one of the ways of the table. The handler's future is dropped after a cancellation.
    pub(super) fn serve<H>(
        &self,
        way: &'static str,
        topic: &'static Text,
        handler: impl Fn(String) -> H + Send + Sync + 'static,
    ) -> Service
    where
        H: Future<Output = Result<String, CallError>> + Send + 'static,
    {
        let handler: Handler = Arc::new(move |value| Box::pin(handler(value)));
        let member = self.downgrade();
        match (self, way) {
            (Self::Async(handle), "serve") => Service::Task(
                handle.serve(topic, CONCURRENCY, move |value, _| handler(value)).expect("it serves"),
            ),
            (Self::Async(handle), "serve_many") => {
                let task = handle.serve_many(topic, CONCURRENCY, move |value, mut sender| {
                    let handling = handler(value);
                    async move { sender.send(&handling.await?).await }
                });
                Service::Task(task.expect("it serves"))
            }
            (Self::Blocking(handle), "serve") => {
                let handler = move |value, request| member.block_on(handler(value), &request);
                handle.serve(topic, CONCURRENCY, handler).expect("it serves");
                Service::Threads(handle.downgrade(), topic)
            }
            (Self::Blocking(handle), "serve_many") => {
                let serving = handle.serve_many(topic, CONCURRENCY, move |value, mut sender| {
                    sender.send(&member.block_on(handler(value), &sender.request())?)
                });
                serving.expect("it serves");
                Service::Threads(handle.downgrade(), topic)
            }
            (Self::Async(handle), _) => {
                let mut requests = handle.requests(topic, SubscribeOptions::new()).expect("it serves");
                Service::Task(handle.spawn(async move {
                    while let Some(request) = requests.next().await {
                        member.respond(way, request, Arc::clone(&handler));
                    }
                }))
            }
            (Self::Blocking(handle), _) => {
                let mut requests = handle.requests(topic, SubscribeOptions::new()).expect("it serves");
                let (stop, stopped) = channel::bounded(1);
                thread::spawn(move || {
                    while stopped.is_empty() {
                        if let Some(request) = requests.next_timeout(PAUSE) {
                            member.respond(way, request, Arc::clone(&handler));
                        }
                    }
                });
                Service::Loop(stop)
            }
        }
    }
}

impl WeakMember {
    pub(super) fn upgrade(&self) -> Member {
        match self {
            Self::Blocking(handle) => Member::Blocking(handle.upgrade().expect("it runs")),
            Self::Async(handle) => Member::Async(handle.upgrade().expect("it runs")),
        }
    }

    /// Runs a handler on this thread, until its request is cancelled.
    fn block_on(&self, handling: Handling, request: &Request) -> Result<String, CallError> {
        let is_cancelled = || match self {
            Self::Blocking(handle) => handle.is_cancelled(request),
            Self::Async(handle) => handle.is_cancelled(request),
        };
        block_on(handling.or(async {
            while !is_cancelled() {
                Timer::after(PAUSE).await;
            }
            Err(CallErrorKind::Cancelled.into())
        }))
    }

    fn respond(&self, way: &'static str, request: Incoming<String, String>, handler: Handler) {
        let member = self.clone();
        if way == "handle" {
            thread::spawn(move || request.handle(|value, request| member.block_on(handler(value), &request)));
            return;
        }
        self.upgrade().spawn(async move {
            match way {
                "run" => request.run(|value, _| handler(value)).await,
                "run_many" => {
                    let stream = |value, mut sender: swim_driver::talk::ResponseSender<String>| async move {
                        sender.send(&handler(value).await?).await
                    };
                    request.run_many(stream).await;
                }
                _ => {
                    let cancelled = async {
                        request.cancelled().await;
                        Err(CallErrorKind::Cancelled.into())
                    };
                    let result = handler(request.value().clone()).or(cancelled).await;
                    request.answer(result);
                }
            }
        });
    }
}

/// A service. Dropping this does not stop it.
pub(super) enum Service {
    Task(swim_driver::Task<()>),
    Threads(adapter_std::WeakHandle<Talk>, &'static Text),
    Loop(Sender<()>),
}

impl Service {
    pub(super) fn stop(self) {
        match self {
            Self::Task(task) => task.abort(),
            // Only another service ends them.
            Self::Threads(handle, topic) => {
                drop(handle.upgrade().expect("it runs").requests(topic, SubscribeOptions::new()));
            }
            Self::Loop(stop) => stop.try_send(()).expect("it runs"),
        }
    }
}
