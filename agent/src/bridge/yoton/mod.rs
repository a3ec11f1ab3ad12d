//! `swim bridge yoton`: connects channels of Yoton contexts with topics of members.
//!
//! | Yoton | swim |
//! |---|---|
//! | channel `chat` of type `txt` | topic `yoton/chat.txt` |
//! | status of its subscribers in sync mode | topic `yoton/chat.txt.sub-pub` |
//! | requests on `calc` | topic `yoton/calc` |
//! | state channel `mode` of type `txt` | state `mode.txt` |
//!
//! Bodies are not converted.

mod channels;
mod network;
mod publisher;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{TcpListener, ToSocketAddrs};
use std::sync::Arc;
use std::time::Duration;

use interop::yoton::{self, CONTEXT_SLOT, NEW_CONNECTION};
use smol::Async;
use smol::channel::Receiver;
use swim_core::{MemberId, Node};
use swim_talk::internal::NAME_MAX;
use swim_talk::{FormatName, Raw, TopicId};

use self::channels::{FullQueues, PendingCalls, StateChannels};
use self::network::{Network, ReceivedPackage};
use self::publisher::Publisher;
use crate::adapter::Handle;
use crate::bridge::{self, OTHER_SYSTEM, Subscription};
use crate::clock::Clock;
use crate::credentials::random;
use crate::problem::Problem;
use crate::sync::Mutex;
use crate::tasks;

/// Register with the id of a bridge's context.
const BRIDGE: &str = "bridge/yoton";
/// Slot on which bridges announce themselves to each other. No channel has this name.
const BRIDGE_SLOT: &str = "swim.bridge";
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(1);
/// Time after its last announcement until another bridge is considered gone.
const BRIDGE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of bridges in the network of contexts.
const BRIDGES_MAX: usize = 256;
/// Maximum length of the name of a channel in bytes, so that the names of both its topics are valid.
const CHANNEL_MAX: usize = NAME_MAX - "yoton/.sub-pub".len();

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Address to listen on for any number of contexts
    #[arg(long, value_name = "HOST:PORT", help_heading = OTHER_SYSTEM, required_unless_present = "connect")]
    listen: Option<String>,
    /// Address of a context to connect to. May be repeated
    #[arg(long, value_name = "HOST:PORT", help_heading = OTHER_SYSTEM)]
    connect: Vec<String>,
    /// A channel to publish and subscribe, such as chat.txt; the type is txt, bin or obj. May be repeated
    #[arg(long, value_name = "NAME.TYPE", help_heading = OTHER_SYSTEM)]
    channel: Vec<String>,
    /// A state channel. May be repeated
    #[arg(long, value_name = "NAME.TYPE", help_heading = OTHER_SYSTEM)]
    state_channel: Vec<String>,
    /// A request channel of contexts that members of this cluster serve. May be repeated
    #[arg(long, value_name = "NAME", help_heading = OTHER_SYSTEM)]
    answer: Vec<String>,
    /// A request channel that contexts serve for members. May be repeated
    #[arg(long, value_name = "NAME", help_heading = OTHER_SYSTEM)]
    ask: Vec<String>,
}

/// Purpose of a slot or topic.
#[derive(Clone)]
enum Route {
    Publish {
        publisher: Arc<Publisher>,
        slot: u64,
    },
    /// Status of subscribers in sync mode, for which publishers wait.
    Sync {
        publisher: Arc<Publisher>,
        slot: u64,
    },
    /// Requests of contexts for members. The replies are sent to `reply_slot`.
    Answer {
        topic: TopicId,
        reply_slot: u64,
    },
    /// Requests of members for contexts.
    Ask {
        slot: u64,
    },
    /// Replies of contexts.
    Replies,
}

struct YotonBridge {
    ours: Handle,
    network: Arc<Network>,
    calls: PendingCalls,
    states: StateChannels,
    bridges: Bridges,
    /// Full queues of contexts, and of members.
    their_full_queues: FullQueues<u64>,
    our_full_queues: FullQueues<MemberId>,
}

pub(crate) fn start(options: &Args, ours: &Handle) -> Result<(), Problem> {
    let id = random()?.first_chunk().copied().map_or(1, u64::from_le_bytes);
    let (network, packages) = Network::new(id);
    let listener = options.listen.as_deref().map(listen).transpose()?;
    let (mut slots, mut topics) = (BTreeMap::new(), BTreeMap::new());
    for name in &options.channel {
        if name.len() > CHANNEL_MAX {
            return Err(Problem::usage(format!("--channel: a name has at most {CHANNEL_MAX} bytes")));
        }
        let publisher = Publisher::new(ours, &topic_name(name));
        let publish = Route::Publish { publisher, slot: slot(name, "pub-sub")? };
        slots.insert(slot(name, "pub-sub")?, publish.clone());
        topics.insert(topic(name), publish);
        let status = format!("{name}.sub-pub");
        let publisher = Publisher::new(ours, &topic_name(&status));
        let sync = Route::Sync { publisher, slot: slot(name, "sub-pub")? };
        slots.insert(slot(name, "sub-pub")?, sync.clone());
        topics.insert(topic(&status), sync);
    }
    for name in &options.answer {
        let reply_slot = slot(name, "obj.rep-req")?;
        slots.insert(slot(name, "obj.req-rep")?, Route::Answer { topic: topic(name), reply_slot });
    }
    for name in &options.ask {
        slots.insert(slot(name, "obj.rep-req")?, Route::Replies);
        topics.insert(topic(name), Route::Ask { slot: slot(name, "obj.req-rep")? });
    }
    let states = options.state_channel.iter().map(|name| Ok((slot(name, "state")?, name.clone())));
    let states = StateChannels::new(states.collect::<Result<_, Problem>>()?);
    let messages = Subscription::new(ours, &topics.keys().copied().collect::<Vec<_>>())?;
    let bridge = Arc::new(YotonBridge {
        ours: ours.clone(),
        network: Arc::new(network),
        calls: PendingCalls::default(),
        states,
        bridges: Bridges::new(),
        their_full_queues: FullQueues::new(),
        our_full_queues: FullQueues::new(),
    });
    let addresses: Result<Vec<_>, _> = options.connect.iter().map(|address| parse_address(address)).collect();
    for address in addresses? {
        tasks::spawn(Arc::clone(&bridge.network).connect(address)).detach();
    }
    if let Some(listener) = listener {
        tasks::spawn(Arc::clone(&bridge.network).accept(listener)).detach();
    }
    tasks::spawn(Arc::clone(&bridge).watch_states()).detach();
    tasks::spawn(Arc::clone(&bridge).receive_packages(packages, slots)).detach();
    tasks::spawn(bridge.receive_messages(messages, topics)).detach();
    Ok(())
}

fn topic_name(name: &str) -> String {
    format!("yoton/{name}")
}

fn topic(name: &str) -> TopicId {
    TopicId::new(&topic_name(name), Raw::NAME)
}

fn slot(name: &str, pattern: &str) -> Result<u64, Problem> {
    let slot = yoton::slot(&format!("{name}.{pattern}"));
    slot.ok_or_else(|| Problem::usage("the name of a channel has at most 900 characters"))
}

/// Parses `HOST:PORT`. The port may be a name, which contexts convert to a number.
fn parse_address(address: &str) -> Result<String, Problem> {
    let malformed = || Problem::usage(format!("{address}: expected HOST:PORT, such as 127.0.0.1:49152"));
    let (host, port) = address
        .rsplit_once(':')
        .filter(|(host, port)| !host.is_empty() && !port.is_empty())
        .ok_or_else(malformed)?;
    match port.bytes().all(|byte| byte.is_ascii_digit()) {
        true => port.parse::<u16>().map(|_| address.to_owned()).map_err(|_| malformed()),
        false => yoton::port(port).map(|port| format!("{host}:{port}")).ok_or_else(malformed),
    }
}

fn listen(address: &str) -> Result<smol::net::TcpListener, Problem> {
    let addrs = parse_address(address)?.to_socket_addrs();
    let listener = addrs.and_then(|addrs| TcpListener::bind(&*addrs.collect::<Vec<_>>()));
    let listener = listener.and_then(Async::new).map(Into::into);
    listener.map_err(|error| Problem::failed(format!("cannot listen on {address}: {error}")))
}

impl YotonBridge {
    /// Forwards packages of contexts.
    async fn receive_packages(
        self: Arc<Self>,
        packages: Receiver<ReceivedPackage>,
        slots: BTreeMap<u64, Route>,
    ) {
        while let Ok((package, body)) = packages.recv().await {
            if package.slot == self.bridges.slot {
                let announced = &mut self.bridges.state.lock().announced;
                if announced.len() < BRIDGES_MAX || announced.contains_key(&package.source) {
                    announced.insert(package.source, self.bridges.clock.now());
                }
            }
            let is_oldest = self.bridges.is_oldest(&self.ours);
            if package.slot == CONTEXT_SLOT && body == NEW_CONNECTION {
                self.bridges.announce_to(&self.network);
                if is_oldest {
                    self.states.send_all(&self.network);
                }
            }
            self.states.receive(is_oldest.then_some(&self.ours), package.slot, &body);
            // Messages from another bridge of this cluster originate from our own members.
            let is_broadcast = is_oldest && !self.bridges.contains(package.source);
            match slots.get(&package.slot) {
                Some(Route::Publish { publisher, .. }) if is_broadcast => publisher.publish(&body),
                Some(Route::Sync { publisher, slot }) if is_broadcast => {
                    publisher.publish(self.their_full_queues.update(*slot, package.source, &body));
                }
                Some(&Route::Answer { topic, reply_slot }) => {
                    tasks::spawn(Arc::clone(&self).answer_context(package, topic, reply_slot, body)).detach();
                }
                Some(Route::Replies) => self.calls.handle_reply(&package, body),
                _ => {}
            }
        }
    }

    /// Forwards messages of members.
    async fn receive_messages(self: Arc<Self>, messages: Subscription, topics: BTreeMap<TopicId, Route>) {
        let own = self.ours.with_node(|node| node.local().name().id());
        while let Some(message) = messages.next().await {
            let is_broadcast = message.from() != own && self.bridges.is_oldest(&self.ours);
            match (topics.get(&message.topic()), message.request()) {
                (Some(&Route::Publish { slot, .. }), None) if is_broadcast => {
                    self.network.send(slot, 0, 0, message.body());
                }
                (Some(&Route::Sync { slot, .. }), None) if is_broadcast => {
                    let status = self.our_full_queues.update(slot, message.from(), message.body());
                    self.network.send(slot, 0, 0, status);
                }
                (Some(&Route::Ask { slot }), Some(request)) => {
                    let body = message.into_body().to_vec();
                    tasks::spawn(Arc::clone(&self).ask_contexts(slot, request, body)).detach();
                }
                _ => {}
            }
        }
    }
}

/// Other bridges in the same network of contexts.
struct Bridges {
    slot: u64,
    clock: Clock,
    state: Mutex<BridgesState>,
}

#[derive(Default)]
struct BridgesState {
    /// Contexts of bridges of any cluster, with the time of their last announcement.
    announced: BTreeMap<u64, Duration>,
    /// Contexts of the bridges of our cluster.
    ours: BTreeSet<u64>,
    /// Version of our cluster and announced bridges, from which `ours` and `is_oldest` were determined.
    version: Option<(u64, Vec<u64>)>,
    is_oldest: bool,
    next_announcement: Duration,
}

impl Bridges {
    fn new() -> Self {
        Self {
            slot: yoton::slot(BRIDGE_SLOT).unwrap_or_default(),
            clock: Clock::start(),
            state: Mutex::default(),
        }
    }

    /// Announces this bridge to both systems, if it is time.
    fn announce(&self, ours: &Handle, network: &Network) {
        let now = self.clock.now();
        if now >= self.state.lock().next_announcement {
            self.state.lock().next_announcement = now + ANNOUNCE_INTERVAL;
            bridge::announce(ours, BRIDGE, format!("{:016x}", network.id).as_bytes());
            self.announce_to(network);
        }
    }

    fn announce_to(&self, network: &Network) {
        network.send(self.slot, 0, 0, b"here");
    }

    /// Whether a context is a bridge of our cluster.
    fn contains(&self, context: u64) -> bool {
        self.state.lock().ours.contains(&context)
    }

    fn is_oldest(&self, ours: &Handle) -> bool {
        let now = self.clock.now();
        let mut state = self.state.lock();
        state.announced.retain(|_, last| now < *last + BRIDGE_TIMEOUT);
        let version = (ours.with_node(Node::version), state.announced.keys().copied().collect());
        if state.version.as_ref() != Some(&version) {
            let id = |value: &[u8]| u64::from_str_radix(std::str::from_utf8(value).ok()?, 16).ok();
            let is_connected = |value: &[u8]| id(value).is_some_and(|id| state.announced.contains_key(&id));
            let (is_oldest, bridges) = ours.with_node(|node| {
                let bridges = node.members().filter_map(|member| id(member.register(BRIDGE)?));
                (bridge::is_oldest(node, BRIDGE, is_connected), bridges.collect())
            });
            state.is_oldest = is_oldest;
            state.ours = bridges;
            state.version = Some(version);
        }
        state.is_oldest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_channel_whose_messages_could_not_be_published_is_refused() {
        let (connect, state_channel, answer, ask) = Default::default();
        let channel = vec!["a".repeat(242)];
        let options = Args { listen: None, connect, channel, state_channel, answer, ask };
        let problem = start(&options, &bridge::tests::member()).expect_err("the name is too long");
        assert_eq!(problem.to_string(), "--channel: a name has at most 241 bytes");
    }
}
