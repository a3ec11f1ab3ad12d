//! Members that exchange messages, on any adapter. Only this file distinguishes them.

use std::future::Future;
use std::net::Ipv4Addr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use adapter_std::error::SendError;
use adapter_std::status::TalkStats;
use adapter_std::talk::{
    CallError, CallErrorKind, CallOptions, Dest, Incoming, Request, SubscribeOptions, Talk, Topic,
    TypedCallEvent, TypedDelivery,
};
use adapter_std::{Config, Key, MemberId, Name};
use smol::Timer;
use smol::future::{FutureExt, block_on};
use swim_core::{Identity, OperatorKey};

use crate::adapter::Adapter;
use crate::adapters::{Adapters, of_each};
use crate::runtime::runtime;
use crate::timeout::{TIMEOUT, with_timeout};

/// Topics whose messages are text.
pub(crate) type TextTopic = Topic<String, String>;
pub(crate) type Replies = Box<dyn Iterator<Item = TypedCallEvent<String>> + Send>;
pub(crate) type Deliveries = Box<dyn Iterator<Item = TypedDelivery<String>> + Send>;

type Handling = Pin<Box<dyn Future<Output = Result<String, CallError>> + Send>>;
type Handler = Arc<dyn Fn(String) -> Handling + Send + Sync>;

/// Members of a mixed cluster have identities, and require them.
impl Adapters {
    /// True if the members can prove the sender of a message.
    pub(crate) const fn prove_senders(self) -> bool {
        matches!(self, Self::Mixed)
    }

    /// Members that have joined, and know each other.
    pub(crate) fn cluster<const N: usize>(self, names: [&str; N]) -> [Talker; N] {
        let mut seed = None;
        let mut numbers = 0..;
        let members = names.map(|name| {
            let adapter = self.adapter(numbers.next().expect("one for each"));
            let member = Talker::start(adapter, name, seed.as_deref(), self.prove_senders(), config(N));
            seed.get_or_insert_with(|| member.local_addr());
            member
        });
        // Gossip can arrive before the response to the join, and until then a message counts no receivers.
        members.iter().for_each(|member| eventually(|| member.members() == N && !member.is_joining()));
        members
    }

    /// A seed on `adapter-std`, which a test can block without a shared executor, and a member that has joined it.
    pub(crate) fn beside_blocking_seed(self) -> (adapter_std::Handle<Talk>, Talker) {
        let seed = Talker::start(Adapter::Std, "seed", None, false, config(2));
        let member = Talker::start(self.adapter(0), "member", Some(&seed.local_addr()), false, config(2));
        eventually(|| member.members() == 2 && !member.is_joining());
        let Talker::Blocking(seed) = seed else { unreachable!() };
        (seed, member)
    }
}

/// The handles of tokio and smol have the same type.
#[derive(Clone)]
pub(crate) enum Talker {
    Blocking(adapter_std::Handle<Talk>),
    Async(swim_driver::Handle<Talk>),
}

impl Talker {
    fn start(adapter: Adapter, name: &str, seed: Option<&str>, has_identity: bool, config: Config) -> Self {
        let identity = has_identity.then(|| identity(name));
        let addr = tests::bind_addr(Ipv4Addr::LOCALHOST);
        macro_rules! start {
            ($adapter:ident) => {{
                let key = Key::from_bytes([7; 32]);
                let member = $adapter::talk::member("messages", name, key).config(config).bind(addr);
                let member = seed.into_iter().fold(member, |member, seed| member.join(seed));
                let member = match identity {
                    Some(identity) => member.identity(identity).require_identities(),
                    None => member,
                };
                member.spawn().expect("it starts").0
            }};
        }
        match adapter {
            Adapter::Std => Self::Blocking(start!(adapter_std)),
            Adapter::Tokio => {
                let _within = runtime().enter();
                Self::Async(start!(adapter_tokio))
            }
            Adapter::Smol => Self::Async(start!(adapter_smol)),
        }
    }

    fn local_addr(&self) -> String {
        of_each!(self, handle => handle.local_addr().to_string())
    }

    fn members(&self) -> usize {
        of_each!(self, handle => handle.members().len())
    }

    fn is_joining(&self) -> bool {
        of_each!(self, handle => handle.with(|talk, _| talk.is_joining()))
    }

    pub(crate) fn name_of(&self, member: MemberId) -> Option<String> {
        of_each!(self, handle => handle.peer(member)).map(|peer| peer.name.to_string())
    }

    pub(crate) fn stats(&self) -> TalkStats {
        of_each!(self, handle => handle.with(|talk, _| talk.stats().clone()))
    }

    /// Number of turns of its driver.
    pub(crate) fn turns(&self) -> u64 {
        of_each!(self, handle => handle.stats().turns)
    }

    /// Ends the member without a leave.
    pub(crate) fn kill(&self) {
        of_each!(self, handle => handle.abort());
    }

    pub(crate) fn leave_within(&self, time: Duration) -> bool {
        match self {
            Self::Blocking(handle) => handle.leave(time),
            Self::Async(handle) => with_timeout(handle.leave_within(time)),
        }
    }

    /// Serves a topic until its first request.
    pub(crate) fn next_request(&self, topic: &TextTopic) -> Incoming<String, String> {
        of_each!(self, handle => wait handle.requests(topic, SubscribeOptions::new()).expect("it serves").next())
            .expect("a request")
    }

    pub(crate) fn is_cancelled(&self, request: &Request) -> bool {
        of_each!(self, handle => handle.is_cancelled(request))
    }

    /// Whether it refuses to set a register, subscribe, serve, send and broadcast.
    pub(crate) fn refuses(&self, topic: &TextTopic) -> [bool; 5] {
        of_each!(self, handle => [
            handle.set("role", "primary").is_err(),
            handle.subscribe(&[topic], SubscribeOptions::new()).is_err(),
            handle.requests(topic, SubscribeOptions::new()).is_err(),
            handle.tell(Dest::All, topic, &String::new()).is_err(),
            handle.broadcast(topic, &String::new()).is_err(),
        ])
    }

    pub(crate) fn tell(&self, topic: &TextTopic, value: &str) -> Result<usize, SendError> {
        of_each!(self, handle => handle.tell(Dest::All, topic, &value.into()))
    }

    pub(crate) fn publish(&self, topic: &TextTopic, value: &str) -> usize {
        of_each!(self, handle => wait handle.publish(topic, &value.into())).expect("it is sent")
    }

    pub(crate) fn send(&self, topic: &TextTopic, value: &str) -> usize {
        of_each!(self, handle => wait handle.send(Dest::Any, topic, &value.into())).expect("it is sent")
    }

    pub(crate) fn broadcast(&self, topic: &TextTopic, value: &str) {
        let _stamp = of_each!(self, handle => handle.broadcast(topic, &value.into())).expect("it is sent");
    }

    pub(crate) fn ask(&self, topic: &TextTopic, value: &str) -> Result<String, CallError> {
        self.ask_one(Dest::Any, topic, value)
    }

    pub(crate) fn ask_one(&self, to: Dest<'_>, topic: &TextTopic, value: &str) -> Result<String, CallError> {
        self.ask_as(to, topic, value, with_long_timeout())
    }

    /// Calls with the default timeout for finding a member that serves the topic.
    pub(crate) fn ask_soon(&self, to: Dest<'_>, topic: &TextTopic, value: &str) -> Result<String, CallError> {
        self.ask_as(to, topic, value, CallOptions::new().timeout(TIMEOUT))
    }

    fn ask_as(
        &self,
        to: Dest<'_>,
        topic: &TextTopic,
        value: &str,
        ask: CallOptions,
    ) -> Result<String, CallError> {
        of_each!(self, handle => wait handle.ask_with(to, topic, &value.into(), ask))
    }

    /// Dropping the replies cancels the call.
    pub(crate) fn ask_many(&self, to: Dest<'_>, topic: &TextTopic, value: &str) -> Replies {
        match self {
            Self::Blocking(handle) => {
                Box::new(handle.ask_many(to, topic, &value.into(), with_long_timeout()))
            }
            Self::Async(handle) => {
                let mut replies = handle.ask_many(to, topic, &value.into(), with_long_timeout());
                Box::new(std::iter::from_fn(move || with_timeout(replies.next())))
            }
        }
    }

    pub(crate) fn subscribe(&self, topic: &TextTopic, rules: SubscribeOptions) -> Deliveries {
        match self {
            Self::Blocking(handle) => Box::new(handle.subscribe(&[topic], rules).expect("an inbox")),
            Self::Async(handle) => {
                let mut subscription = handle.subscribe(&[topic], rules).expect("an inbox");
                Box::new(std::iter::from_fn(move || with_timeout(subscription.next())))
            }
        }
    }

    /// The handler's future is dropped when the caller cancels.
    pub(crate) fn serve<H>(&self, topic: &TextTopic, handler: impl Fn(String) -> H + Send + Sync + 'static)
    where
        H: Future<Output = Result<String, CallError>> + Send + 'static,
    {
        let handler: Handler = Arc::new(move |value| Box::pin(handler(value)));
        match self {
            Self::Blocking(handle) => {
                let member = handle.clone();
                let serving = handle.serve(topic, AT_ONCE, move |value, request| {
                    block_on(handler(value).or(async {
                        while !member.is_cancelled(&request) {
                            Timer::after(PAUSE).await;
                        }
                        Err(CallErrorKind::Cancelled.into())
                    }))
                });
                serving.expect("it serves");
            }
            Self::Async(handle) => {
                drop(handle.serve(topic, AT_ONCE, move |value, _| handler(value)).expect("it serves"));
            }
        }
    }

    /// Responds with whether the caller is proven.
    pub(crate) fn serve_certainty(&self, topic: &TextTopic) {
        match self {
            Self::Blocking(handle) => {
                let serving = handle.serve(topic, AT_ONCE, |_, request| Ok(request.is_proven().to_string()));
                serving.expect("it serves");
            }
            Self::Async(handle) => {
                let serving = handle
                    .serve(topic, AT_ONCE, |_, request| async move { Ok(request.is_proven().to_string()) });
                drop(serving.expect("it serves"));
            }
        }
    }

    /// Responds with each of these texts, and counts those that were sent.
    pub(crate) fn serve_many(&self, topic: &TextTopic, words: Vec<String>, sent: &Arc<AtomicUsize>) {
        let (words, sent) = (Arc::new(words), Arc::clone(sent));
        match self {
            Self::Blocking(handle) => {
                let serving = handle.serve_many(topic, AT_ONCE, move |_, mut answers| {
                    words.iter().try_for_each(|word| {
                        answers.send(word)?;
                        sent.fetch_add(1, Ordering::SeqCst);
                        Ok(())
                    })
                });
                serving.expect("it serves");
            }
            Self::Async(handle) => {
                let serving = handle.serve_many(topic, AT_ONCE, move |_, mut answers| {
                    let (words, sent) = (Arc::clone(&words), Arc::clone(&sent));
                    async move {
                        for word in words.iter() {
                            answers.send(word).await?;
                            sent.fetch_add(1, Ordering::SeqCst);
                        }
                        Ok(())
                    }
                });
                drop(serving.expect("it serves"));
            }
        }
    }

    /// Waits until this number of members is known to read a topic. Their subscriptions or handlers receive an empty
    /// message.
    pub(crate) fn await_readers(&self, topic: &TextTopic, count: usize) {
        // Polling with messages would fill the inboxes of the readers that are known already.
        let readers =
            || of_each!(self, handle => handle.with(|talk, now| talk.subscribers(now, topic.id()).len()));
        eventually(|| readers() == count);
        assert_eq!(self.tell(topic, "").ok(), Some(count));
    }
}

/// Number of handlers that a member runs at once.
pub(crate) const AT_ONCE: usize = 4;

const PAUSE: Duration = Duration::from_millis(5);

/// Polls a condition, because no event announces it.
pub(crate) fn eventually(is_so: impl Fn() -> bool) {
    with_timeout(async {
        while !is_so() {
            Timer::after(PAUSE).await;
        }
    });
}

/// Identities are signed by one operator.
fn identity(name: &str) -> Identity {
    let (operator, name) = (OperatorKey::new([7; 32], 0), Name::new(name).expect("a name"));
    let secret = [name.as_str().as_bytes()[0]; 32];
    operator.identity(name, secret, 1)
}

fn with_long_timeout() -> CallOptions {
    CallOptions::new().timeout(TIMEOUT).wait_for_handler(TIMEOUT)
}

/// Gossip is fast, and no member is declared dead: a call detects a failure through its link. Gossip can miss a member,
/// which only probes reveal.
fn config(members: usize) -> Config {
    if members > 8 {
        return Config::lan().with(|config| config.suspicion_multiplier = 100);
    }
    let mut config = Config::local();
    config.gossip_interval /= 10;
    config.probe_interval *= 2;
    config.suspicion_multiplier = 100;
    config
}
