//! Three members on a simulated network, whose programs the test runs step by step.

use alloc::format;
use alloc::vec::Vec;
use core::net::SocketAddr;
use core::time::Duration;

use sim::{Cluster, Kernel, Link, NodeId};
use swim_core::{
    Addr, ClusterId, Config, Epoch, Instant, Keyring, Local, Machine as _, MemberId, Name, Node,
};

use crate::audit::{Audit as _, Sizes};
use crate::{
    Delivery, InboxId, LockSettings, StoreConfig, StoreWrite, SubscribeOptions, Talk, TalkConfig, TopicId,
};

/// The member that starts each operation.
pub(super) const ACTOR: usize = 0;
/// The member that serves and subscribes.
pub(super) const PEER: usize = 1;
/// The seed and voter, which keeps running.
const SEED: usize = 2;

pub(super) const SERVICE: TopicId = TopicId::new("service", "raw");
pub(super) const NEWS: TopicId = TopicId::new("news", "raw");
/// Number of messages with which a subscription is full.
pub(super) const MESSAGES_MAX: usize = 16;
/// The latency, at which windows grow, and the interval at which the programs run.
pub(super) const TICK: Duration = Duration::from_millis(10);
/// 1 January 2026.
const DATE: Duration = Duration::from_secs(1_767_225_600);

/// How an operation ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    Response,
    Error,
    Cancellation,
    Timeout,
    /// Of this member.
    Crash(usize),
    Restart(usize),
    Leave(usize),
}

pub(super) struct World {
    cluster: Cluster<Talk>,
    nodes: [NodeId; 3],
    /// The inboxes of [`PEER`].
    pub(super) service: InboxId,
    pub(super) news: InboxId,
    /// The member that has crashed or left.
    stopped: Option<usize>,
}

fn name(member: usize) -> Name {
    Name::new(&format!("m{member}")).unwrap()
}

pub(super) fn id(member: usize) -> MemberId {
    name(member).id()
}

fn addr(member: usize) -> Addr {
    SocketAddr::from(([10, 0, 0, u8::try_from(member).unwrap()], 7946)).into()
}

fn start(member: usize, seed: [u8; 32], now: Instant) -> Talk {
    let date = DATE + now.since(Instant::ZERO);
    let epoch = Epoch::new(u64::try_from(date.as_millis()).unwrap()).unwrap();
    let local =
        Local { cluster: ClusterId::from_name("talk"), name: name(member), addr: addr(member), epoch };
    let mut node = Node::new(Config::lan(), local, Keyring::plain(), seed, now).unwrap();
    node.join(now, &[addr(SEED)]);
    let mut talk = Talk::new(node, TalkConfig::default()).unwrap();
    talk.open_store(now, StoreConfig::new(), StoreWrite::new()).unwrap();
    talk.open_locks(now, LockSettings::new(["m2"], Duration::from_secs(2)).unwrap(), None, date).unwrap();
    talk
}

pub(super) fn serve(talk: &mut Talk, now: Instant, topic: TopicId) -> InboxId {
    talk.open(now, &[topic], SubscribeOptions::new().tells_as_requests().max_active(8)).unwrap()
}

pub(super) fn subscribe(talk: &mut Talk, now: Instant, topic: TopicId) -> InboxId {
    talk.open(now, &[topic], SubscribeOptions::new().messages_only().max_messages(MESSAGES_MAX)).unwrap()
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let mut cluster = Cluster::new(seed);
        cluster.keep_events(false);
        cluster.network.set_kernel(Kernel::Linux);
        cluster.network.set_links(Link { latency: TICK..=TICK, loss: 0.0 });
        let nodes = [ACTOR, PEER, SEED].map(|it| cluster.add(addr(it), |seed, now| start(it, seed, now)));
        let mut world = Self { cluster, nodes, service: InboxId(0), news: InboxId(0), stopped: None };
        world.open_inboxes();
        world.recover();
        // The voter is silent for its first lease.
        world.run(Duration::from_secs(5));
        world
    }

    fn open_inboxes(&mut self) {
        self.service = self.with(PEER, |talk, now| serve(talk, now, SERVICE));
        self.news = self.with(PEER, |talk, now| subscribe(talk, now, NEWS));
    }

    pub(super) fn now(&self) -> Instant {
        self.cluster.now()
    }

    #[track_caller]
    pub(super) fn with<T>(&mut self, member: usize, command: impl FnOnce(&mut Talk, Instant) -> T) -> T {
        self.cluster.with(self.nodes[member], command).expect("it runs")
    }

    pub(super) fn run(&mut self, time: Duration) {
        self.cluster.run_for(time);
        assert!(self.cluster.violation().is_none(), "{:?}", self.cluster.violation());
        for node in self.nodes {
            self.cluster.with(node, |talk, _| while talk.poll_ready().is_some() {});
        }
    }

    /// Runs until a step returns `true`.
    #[track_caller]
    pub(super) fn until(&mut self, mut step: impl FnMut(&mut Self) -> bool) {
        let start = self.now();
        while !step(self) {
            let waited = self.now().since(start);
            assert!(waited < Duration::from_secs(120), "it does not end");
            self.run(if waited < Duration::from_secs(1) { TICK } else { 10 * TICK });
        }
    }

    /// Returns the unread deliveries of an inbox of [`PEER`].
    pub(super) fn read(&mut self, inbox: InboxId) -> Vec<Delivery> {
        self.with(PEER, |talk, now| core::iter::from_fn(|| talk.next_delivery(now, inbox)).collect())
    }

    /// Ends the process of a member if the operation is to end that way. Returns whether [`ACTOR`] and [`PEER`] are still the
    /// same processes.
    pub(super) fn interrupt(&mut self, end: End) -> [bool; 2] {
        let (End::Crash(member) | End::Restart(member) | End::Leave(member)) = end else { return [true; 2] };
        if let End::Leave(_) = end {
            self.with(member, Talk::leave);
            self.until(|world| world.with(member, |talk, _| talk.poll_timeout().is_none()));
        }
        // After a restart, no reset tells the others that their links have ended.
        if let End::Restart(_) = end {
            self.cluster.vanish(self.nodes[member]);
            self.run(TICK);
            self.cluster.network.rejoin(self.nodes[member]);
            self.restart(member);
        } else {
            self.cluster.crash(self.nodes[member]);
            self.stopped = Some(member);
        }
        [member != ACTOR, member != PEER]
    }

    fn restart(&mut self, member: usize) {
        self.cluster.restart(self.nodes[member], |seed, now| start(member, seed, now));
        if member == PEER {
            self.open_inboxes();
        }
    }

    /// Starts a stopped member once the others have noticed its end, and waits until all know each other.
    pub(super) fn recover(&mut self) {
        if let Some(member) = self.stopped.take() {
            self.until(|world| world.with(1 - member, |talk, _| !talk.cx.is_live(id(member))));
            self.restart(member);
        }
        self.until(|world| {
            let epochs =
                [ACTOR, PEER].map(|member| world.with(member, |talk, _| talk.cx.epoch_of(id(member))));
            [ACTOR, PEER, SEED].into_iter().all(|member| {
                world.with(member, |talk, now| {
                    talk.node().members().len() == 3
                        && !talk.is_joining()
                        && [ACTOR, PEER].map(|other| talk.cx.epoch_of(id(other))) == epochs
                        && talk.serving(now, SERVICE) == [id(PEER)]
                        && talk.subscribers(now, NEWS).contains(&id(PEER))
                })
            })
        });
    }

    /// Returns the sizes of all members.
    pub(super) fn sizes(&mut self) -> Sizes {
        let mut sizes = Sizes::new();
        for member in [ACTOR, PEER, SEED] {
            self.with(member, |talk, _| talk.audit(name(member).as_str(), &mut sizes));
        }
        sizes
    }
}
