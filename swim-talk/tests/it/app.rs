//! A program around a [`Talk`]: it reads its inboxes and replies, serves requests, and records the results.
//! Other simulated programs share its [`impl_machine`].

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use sim::{Cluster, NodeId, Rng, Seed};
use swim_core::{
    Addr, ClusterId, Config, Epoch, Instant, Key, Keyring, Local, Machine as _, MemberId, Name, Node, Suite,
};
use swim_talk::{
    Bytes, CallError, CallErrorKind, CallEvent, CallId, CallOptions, Delivery, Dest, InboxId, Message,
    RawResponse, RequestId, ResponseError, SendError, SubscribeOptions, Talk, TalkConfig, TopicId,
};

pub(crate) const ECHO: TopicId = TopicId::new("test/echo", "raw");
pub(crate) const NEWS: TopicId = TopicId::new("test/news", "raw");

/// Number of times that each request has run at each member.
pub(crate) type Runs = Rc<RefCell<BTreeMap<(Bytes, MemberId), u32>>>;

pub(crate) struct App {
    pub(crate) talk: Talk,
    pub(crate) delivered: Vec<(Instant, Delivery)>,
    pub(crate) replies: BTreeMap<CallId, Vec<(Instant, CallEvent)>>,
    /// Time that the handler takes.
    pub(crate) handling: Duration,
    /// Returns the time for a request, if that depends on its body.
    pub(crate) handling_of: Option<fn(&Bytes) -> Duration>,
    /// Body of all responses, instead of an echo.
    pub(crate) response: Option<Bytes>,
    /// Whether the handler responds with an empty stream.
    pub(crate) ends_streams: bool,
    /// Why the handler rejects all requests.
    pub(crate) busy: Option<&'static str>,
    /// The error with which the handler fails at once.
    pub(crate) failure: Option<CallErrorKind>,
    /// Returns whether the handler refuses a request after its usual time.
    pub(crate) is_refused: Option<fn(&Bytes) -> bool>,
    /// Whether it reads its inboxes.
    pub(crate) reads: bool,
    pub(crate) served: u32,
    /// Number of bytes sent, over datagrams and streams.
    pub(crate) bytes_sent: usize,
    /// Number of served requests whose caller still waited.
    pub(crate) answered: u32,
    pub(crate) inboxes: Vec<InboxId>,
    runs: Runs,
    running: BTreeMap<(Instant, RequestId), Bytes>,
    /// Open calls by their numbers, and whether they are to many members.
    open: BTreeMap<u64, (CallId, bool)>,
    /// Numbers that were not found empty since `poll_ready` has returned them.
    woken: BTreeSet<u64>,
    /// Inboxes and calls that were found empty. `poll_ready` must return them before they have another item.
    awaited: BTreeSet<u64>,
    pub(crate) named: BTreeSet<u64>,
}

impl App {
    pub(crate) fn new(talk: Talk, runs: Runs) -> Self {
        Self {
            talk,
            delivered: Vec::new(),
            replies: BTreeMap::new(),
            handling: Duration::ZERO,
            handling_of: None,
            response: None,
            ends_streams: false,
            busy: None,
            failure: None,
            is_refused: None,
            reads: true,
            served: 0,
            bytes_sent: 0,
            answered: 0,
            inboxes: Vec::new(),
            runs,
            running: BTreeMap::new(),
            open: BTreeMap::new(),
            woken: BTreeSet::new(),
            awaited: BTreeSet::new(),
            named: BTreeSet::new(),
        }
    }

    pub(crate) fn open(&mut self, now: Instant, topics: &[TopicId], options: SubscribeOptions) {
        let inbox = self.talk.open(now, topics, options).expect("an inbox");
        self.inboxes.push(inbox);
        self.step(now);
    }

    pub(crate) fn ask(
        &mut self,
        now: Instant,
        to: Dest<'_>,
        topic: TopicId,
        body: impl Into<Bytes>,
        ask: CallOptions,
    ) -> CallId {
        let is_many = to.is_many();
        let call = self.talk.ask(now, to, topic, body.into(), ask).expect("a call");
        self.replies.insert(call, Vec::new());
        self.open.insert(call.number(), (call, is_many));
        self.woken.insert(call.number());
        self.step(now);
        call
    }

    /// Broadcasts while the send queue to a member is full, so that this member has the only copy.
    pub(crate) fn broadcast_past(&mut self, now: Instant, member: MemberId, body: Bytes) {
        let (zeros, mut calls) = (Bytes::from(vec![0; 128_000]), Vec::new());
        // Long requests on this topic share the queue of broadcasts.
        let topic = TopicId::from_raw(1);
        let fill = |talk: &mut Talk, calls: &mut Vec<CallId>, len| {
            let before = talk.stats().queues_full;
            let call =
                talk.ask(now, Dest::One(member), topic, zeros.slice(..len), CallOptions::new()).unwrap();
            let fits = talk.stats().queues_full == before;
            if fits {
                calls.push(call);
            } else {
                talk.cancel(now, call);
            }
            fits
        };

        while fill(&mut self.talk, &mut calls, 63_000) {}
        // The last one is replaced by the longest that fits.
        self.talk.cancel(now, calls.pop().unwrap());
        assert!((63_000..127_000).rev().step_by(16).any(|len| fill(&mut self.talk, &mut calls, len)));
        let full = self.talk.stats().queues_full;
        self.talk.broadcast(now, NEWS, body).unwrap();
        assert_eq!(self.talk.stats().queues_full, full + 1);
        for call in calls {
            self.talk.cancel(now, call);
        }
    }

    /// Returns the only reply to a call.
    pub(crate) fn reply(&self, call: CallId) -> Option<&CallEvent> {
        let replies = &self.replies[&call];
        assert!(replies.len() <= 1, "{replies:?}");
        replies.first().map(|(_, reply)| reply)
    }

    pub(crate) fn step(&mut self, now: Instant) {
        loop {
            let progress = self.answer(now) | self.read_inboxes(now) | self.read_replies(now);
            if !progress {
                return;
            }
        }
    }

    fn next_deadline(&self) -> Option<Instant> {
        self.running.first_key_value().map(|(&(at, _), _)| at)
    }

    fn collect_ready(&mut self) {
        while let Some(ready) = self.talk.poll_ready() {
            self.named.insert(ready);
            self.woken.insert(ready);
        }
    }

    fn record_ready(&mut self, number: u64, found: bool) {
        self.collect_ready();
        if found && self.awaited.remove(&number) {
            assert!(
                self.named.remove(&number),
                "`poll_ready` did not return {number} before it was readable"
            );
        } else if !found {
            self.awaited.insert(number);
            self.named.remove(&number);
        }
    }

    fn answer(&mut self, now: Instant) -> bool {
        let Some((&(at, request), _)) = self.running.first_key_value().filter(|((at, _), _)| *at <= now)
        else {
            return false;
        };
        let echo = self.running.remove(&(at, request)).unwrap();
        let is_refused = self.is_refused.is_some_and(|is_refused| is_refused(&echo));
        let failure = self.failure.or(is_refused.then_some(CallErrorKind::Refused));
        let body = self.response.clone().unwrap_or(echo);
        let is_open = self.talk.is_open(request);
        let answer = match self.busy {
            Some(why) => RawResponse::Error(CallError::new(CallErrorKind::Busy, why)),
            None if self.ends_streams => RawResponse::End,
            None => failure.map_or(RawResponse::Last(body), |kind| RawResponse::Error(kind.into())),
        };
        let sent = self.talk.answer(now, request, answer);
        assert_eq!(sent != Err(ResponseError::Closed), is_open);
        self.served += 1;
        self.answered += u32::from(is_open);
        true
    }

    fn read_inboxes(&mut self, now: Instant) -> bool {
        let mut progress = false;
        let inboxes = if self.reads { self.inboxes.clone() } else { Vec::new() };
        for inbox in inboxes {
            let delivery = self.talk.next_delivery(now, inbox);
            self.record_ready(inbox.number(), delivery.is_some());
            let Some(delivery) = delivery else { continue };
            progress = true;
            let asked = match &delivery {
                Delivery::Message(message) => {
                    message.request().map(|request| (request.id(), message.body().clone()))
                }
                _ => None,
            };
            let Some((request, body)) = asked else {
                self.delivered.push((now, delivery));
                continue;
            };
            let local = self.talk.node().local().name().id();
            *self.runs.borrow_mut().entry((body.clone(), local)).or_default() += 1;
            let handling = self.handling_of.map_or(self.handling, |handling_of| handling_of(&body));
            let handling = if self.failure.is_some() { Duration::ZERO } else { handling };
            self.running.insert((now + handling, request), body);
        }
        progress
    }

    fn read_replies(&mut self, now: Instant) -> bool {
        let mut progress = false;
        if self.open.is_empty() {
            return false;
        }
        self.collect_ready();
        // A few calls are all read, which shows a reply without a wake. For thousands, that would take minutes.
        let woken = std::mem::take(&mut self.woken);
        let calls: Vec<(CallId, bool)> = match self.open.len() {
            ..=100 => self.open.values().copied().collect(),
            _ => woken.iter().filter_map(|number| self.open.get(number).copied()).collect(),
        };
        for (call, is_many) in calls {
            let reply = self.talk.next_reply(now, call);
            self.record_ready(call.number(), reply.is_some());
            let Some(reply) = reply else { continue };
            progress = true;
            self.woken.insert(call.number());
            let has_ended = match reply {
                CallEvent::Done { .. } => true,
                CallEvent::Answer { last, .. } => last && !is_many,
                CallEvent::Error(..) => !is_many,
                _ => false,
            };
            if has_ended {
                self.open.remove(&call.number());
                assert_eq!(self.talk.next_reply(now, call), None, "a reply after the last one");
            }
            let replies = self.replies.get_mut(&call).unwrap();
            replies.push((now, reply));
        }
        progress
    }

    /// Returns the bodies of the delivered messages.
    pub(crate) fn bodies(&self) -> Vec<Bytes> {
        self.messages().map(|message| message.body().clone()).collect()
    }

    /// Returns the bodies of the delivered messages, and whether their senders are proven.
    pub(crate) fn proven(&self) -> BTreeMap<Bytes, bool> {
        self.messages().map(|message| (message.body().clone(), message.is_proven())).collect()
    }

    pub(crate) fn messages(&self) -> impl Iterator<Item = &Message> {
        self.delivered.iter().filter_map(|(_, delivery)| match delivery {
            Delivery::Message(message) => Some(message),
            _ => None,
        })
    }
}

/// Implements `Machine` for a program with the fields `talk` and `bytes_sent`. Each input goes to `talk`, and then the
/// program's `step` runs. Its `next_deadline` returns when it needs a step without an input.
// A macro, because the orphan rule forbids a blanket implementation, and a wrapper would hide the program's fields.
macro_rules! impl_machine {
    ($program:ty) => {
        impl swim_core::Machine for $program {
            type Event = swim_core::Event;

            fn handle_datagram(&mut self, now: Instant, from: &Addr, datagram: &mut [u8]) {
                self.talk.handle_datagram(now, from, datagram);
                self.step(now);
            }

            fn handle_stream(
                &mut self,
                now: Instant,
                stream: swim_core::StreamId,
                input: swim_core::StreamInput<'_>,
            ) {
                self.talk.handle_stream(now, stream, input);
                self.step(now);
            }

            fn handle_refusal(&mut self, now: Instant, stream: swim_core::StreamId) {
                self.talk.handle_refusal(now, stream);
                self.step(now);
            }

            fn handle_timeout(&mut self, now: Instant) {
                self.talk.handle_timeout(now);
                self.step(now);
            }

            fn poll_transmit(&mut self, buf: &mut Vec<u8>) -> Option<swim_core::Transmit> {
                self.talk.poll_transmit(buf).inspect(|_| self.bytes_sent += buf.len())
            }

            fn poll_event(&mut self) -> Option<Self::Event> {
                self.talk.poll_event()
            }

            fn poll_timeout(&self) -> Option<Instant> {
                let talk = self.talk.poll_timeout()?;
                Some(self.next_deadline().map_or(talk, |own| own.min(talk)))
            }
        }
    };
}
pub(crate) use impl_machine;

impl_machine!(App);

pub(crate) fn addr(number: usize) -> Addr {
    let number = u16::try_from(number).unwrap();
    let [high, low] = number.to_be_bytes();
    SocketAddr::from(([10, 0, high, low], 7946)).into()
}

pub(crate) fn id(number: usize) -> MemberId {
    Name::new(&format!("m{number}")).unwrap().id()
}

/// Date at the start of each test, as the time since 1970: 1 January 2026.
pub(crate) const DATE: Duration = Duration::from_secs(1_767_225_600);

/// Creates a node whose epoch is the date in milliseconds, as on an adapter. The number of the member's `run` is added, so
/// that a restart in the same millisecond raises the epoch.
pub(crate) fn node(number: usize, run: u64, keyring: Keyring, seed: [u8; 32], now: Instant) -> Node {
    let name = Name::new(&format!("m{number}")).unwrap();
    let cluster = ClusterId::from_name("talk");
    let date = u64::try_from((DATE + now.since(Instant::ZERO)).as_millis()).unwrap();
    let local =
        Local { cluster, name, addr: addr(number), epoch: Epoch::new(date.wrapping_add(run)).unwrap() };
    let mut node = Node::new(Config::lan(), local, keyring, seed, now).unwrap();
    node.join(now, &[addr(0), addr(1)]);
    node
}

/// These tests send gigabytes. Without instructions for SHA-256, the default suite would take half of their time.
pub(crate) fn sealed() -> Keyring {
    Keyring::sealed(Key::new(Suite::Aes256Gcm, [7; 32]))
}

/// Creates a member, which serves `ECHO` and subscribes to `NEWS` if `serves` is set.
pub(crate) fn member(
    number: usize,
    run: u64,
    serves: bool,
    runs: &Runs,
    seed: [u8; 32],
    now: Instant,
) -> App {
    member_with(TalkConfig::default(), (number, run), serves, runs, seed, now)
}

pub(crate) fn member_with(
    config: TalkConfig,
    (number, run): (usize, u64),
    serves: bool,
    runs: &Runs,
    seed: [u8; 32],
    now: Instant,
) -> App {
    let talk = Talk::new(node(number, run, sealed(), seed, now), config).unwrap();
    let mut app = App::new(talk, Rc::clone(runs));
    if serves {
        app.open(now, &[ECHO], SubscribeOptions::default());
        app.open(now, &[NEWS], SubscribeOptions::default());
    }
    app
}

/// A cluster, its members, and the requests that have run there.
pub(crate) type Members = (Cluster<App>, Vec<NodeId>, Runs);

/// Starts members that know each other's topics. The first one serves nothing.
pub(crate) fn cluster(seed: u64, size: usize) -> Members {
    cluster_of(seed, size, TalkConfig::default())
}

/// Starts a cluster in which messages to more than `max_direct` receivers are forwarded.
pub(crate) fn forwarding(seed: u64, size: usize, max_direct: usize) -> Members {
    let mut config = TalkConfig::default();
    config.max_direct = max_direct;
    cluster_of(seed, size, config)
}

/// Starts a cluster with these settings.
pub(crate) fn cluster_of(seed: u64, size: usize, config: TalkConfig) -> Members {
    let (mut cluster, runs) = (Cluster::new(seed), Runs::default());
    let add = |number| {
        cluster.add(addr(number), |seed, now| member_with(config, (number, 1), number > 0, &runs, seed, now))
    };
    let nodes: Vec<_> = (0..size).map(add).collect();
    run(&mut cluster, Duration::from_secs(10));
    let is_complete = |cluster: &Cluster<App>| {
        cluster.machines().iter().all(|(_, app)| app.talk.node().members().len() == size)
    };
    assert!(is_complete(&cluster), "seed {seed}");
    (cluster, nodes, runs)
}

/// Calls of the program of one member.
pub(crate) trait Apps {
    fn app(&self, node: NodeId) -> &App;

    fn open(&mut self, node: NodeId, topics: &[TopicId], options: SubscribeOptions);

    fn tell(&mut self, node: NodeId, to: Dest<'_>, topic: TopicId, body: Bytes) -> Result<usize, SendError>;

    fn ask(
        &mut self,
        node: NodeId,
        to: Dest<'_>,
        topic: TopicId,
        body: impl Into<Bytes>,
        ask: CallOptions,
    ) -> CallId;

    /// Starts to read the inboxes.
    fn read(&mut self, node: NodeId);
}

impl Apps for Cluster<App> {
    #[track_caller]
    fn app(&self, node: NodeId) -> &App {
        self.machines().get(node).expect("it runs")
    }

    fn open(&mut self, node: NodeId, topics: &[TopicId], options: SubscribeOptions) {
        self.with(node, |app, now| app.open(now, topics, options)).expect("it runs");
    }

    fn tell(&mut self, node: NodeId, to: Dest<'_>, topic: TopicId, body: Bytes) -> Result<usize, SendError> {
        self.with(node, |app, now| app.talk.tell(now, to, topic, body)).expect("it runs")
    }

    fn ask(
        &mut self,
        node: NodeId,
        to: Dest<'_>,
        topic: TopicId,
        body: impl Into<Bytes>,
        ask: CallOptions,
    ) -> CallId {
        self.with(node, |app, now| app.ask(now, to, topic, body, ask)).expect("it runs")
    }

    fn read(&mut self, node: NodeId) {
        self.with(node, |app, now| {
            app.reads = true;
            app.step(now);
        });
    }
}

#[track_caller]
pub(crate) fn run(cluster: &mut Cluster<App>, time: Duration) {
    cluster.run_for(time);
    if let Some(violation) = cluster.violation() {
        panic!("{violation}");
    }
}

/// Runs until every member knows all others.
pub(crate) fn run_until_whole(cluster: &mut Cluster<App>, size: usize) {
    let is_whole = |cluster: &Cluster<App>| {
        cluster.machines().iter().all(|(_, app)| app.talk.node().members().len() == size)
    };
    assert!(cluster.run_until(cluster.now() + ms(600_000), is_whole).is_some(), "{:?}", cluster.violation());
}

pub(crate) fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Runs a test once for each of so many seeds, or a twentieth of them at the quick depth. The last one that it has printed
/// is the one that failed.
pub(crate) fn for_each_seed(count: u64, test: impl Fn(u64, &mut Rng)) {
    for seed in 0..depth::pick([count.div_ceil(20), count]) {
        println!("seed {seed}");
        test(seed, &mut Rng::new(Seed::from(seed)));
    }
}
