//! Attackers, which send what no node would: on or off the path, with or without the key.
//!
//! Each draws from a different seed, and performs one action with each call of [`act`](Attacker::act). [`launch`] repeats
//! that.

mod caller;
mod liar;
mod theft;

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use swim_codec::limits::{BUCKETS, SUM_LEN};
use swim_codec::{
    Ack, Bucket, Buckets, Claim, Destination, Digest, Fingerprint, Frame, FrameWriter, Header, Message, Nack,
    Nonce, Ping, PingReq, Sequence, Status, Want, WatchMessage,
};
use swim_core::{Addr, ClusterId, Epoch, Incarnation, Instant, Key, Keyring, Local, MemberId, Node, Suite};

use crate::engine::fault::Eavesdropper;
use crate::world::World;
use crate::{Cluster, Damage, Network, NodeId, Rng, Rule as _, Seed, Verdict};
pub use caller::{Caller, Trick};
pub use liar::{Liar, Lie};
pub(crate) use theft::steal;

/// An attacker.
pub trait Attacker {
    /// Performs one action, now.
    fn act(&mut self, cluster: &mut Cluster<Node>);
}

/// Lets an attacker act now, and again after each `pause`, until `end`.
pub fn launch(
    cluster: &mut Cluster<Node>,
    mut attacker: impl Attacker + 'static,
    pause: Duration,
    end: Instant,
) {
    if cluster.now() < end {
        attacker.act(cluster);
        let next = cluster.now() + pause.max(Duration::from_nanos(1));
        cluster.at(next, move |cluster| launch(cluster, attacker, pause, end));
    }
}

/// An attacker, as a scenario names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AttackerKind {
    /// An attacker without a key, off the path (O1).
    Stranger,
    /// An attacker on the path that changes this percentage of the datagrams (O2).
    OnPath { percent: u32 },
    /// An attacker with an earlier key (O3).
    ExMember,
    /// An attacker of another cluster that has the same key (O3).
    Neighbour,
    /// An attacker with the key that uses any name (I1).
    Impostor,
    /// A member that sends these lies (I2).
    Liar { lies: Vec<Lie> },
    /// A member that sends these lies on streams, where it uses these tricks (I2).
    Caller { lies: Vec<Lie>, tricks: Vec<Trick> },
}

impl AttackerKind {
    /// Whether it has the key, so that nodes may believe its claims.
    pub(crate) fn is_insider(&self) -> bool {
        matches!(self, Self::Impostor | Self::Liar { .. } | Self::Caller { .. })
    }
}

/// An attack until some time, with one action in each interval.
#[derive(Clone, Debug)]
pub(crate) struct Attack {
    pub(crate) by: AttackerKind,
    /// Number of the attacker in its run.
    pub(crate) number: usize,
    pub(crate) seed: Seed,
    pub(crate) every: Duration,
    pub(crate) until: Instant,
}

/// The child of an attacker's seed for its behaviour on streams.
const STREAMS: u64 = 2;
/// Number of the first attacker in names and addresses. No node has it.
const ATTACKERS: usize = 1 << 15;

impl Attack {
    /// Starts the attack. Insiders have the current key.
    pub(crate) fn start(&self, world: &mut World) {
        let Self { ref by, number, seed, every, until } = *self;
        // Keys change at all nodes, so any of them has the current one.
        let keyring = world.population_of(NodeId(0)).keyring;
        let World { cluster, population, keyring: reader, lies: announced, .. } = world;
        let cluster_id = population.cluster;
        let local = population.local(ATTACKERS + number, cluster.now());
        // An outsider also opens streams.
        let call = |cluster: &mut Cluster<Node>, local, keys| {
            let caller = Caller::new(seed.child(STREAMS), local, keys, &Lie::ALL, &Trick::ALL);
            launch(cluster, caller, every, until);
        };
        match by {
            AttackerKind::Stranger => {
                launch(cluster, Outsider::new(seed, cluster_id), every, until);
                let unknown = Keyring::sealed(Key::new(Suite::HmacSha256, seed.child(STREAMS).bytes()));
                call(cluster, local, unknown);
            }
            AttackerKind::OnPath { percent } => {
                let share = f64::from(*percent) / 100.0;
                let on_path = OnPath::tap(seed, &mut cluster.network, share, until);
                launch(cluster, on_path, every, until);
            }
            AttackerKind::ExMember => {
                let old = Keyring::sealed(Key::new(Suite::HmacSha256, [8; 32]));
                launch(cluster, Impostor::new(seed, cluster_id, old.clone()), every, until);
                call(cluster, local, old);
            }
            AttackerKind::Neighbour => {
                let other = ClusterId::from_name("neighbours");
                let same = reader.keys().next().cloned().map_or_else(Keyring::plain, Keyring::sealed);
                launch(cluster, Impostor::new(seed, other, same.clone()), every, until);
                call(cluster, Local { cluster: other, ..local }, same);
            }
            AttackerKind::Impostor => {
                launch(cluster, Impostor::new(seed, cluster_id, keyring), every, until);
            }
            AttackerKind::Liar { lies } => {
                announced.note_liar(&local);
                launch(cluster, Liar::new(seed, local, keyring, lies), every, until);
            }
            AttackerKind::Caller { lies, tricks } => {
                announced.note_liar(&local);
                launch(cluster, Caller::new(seed, local, keyring, lies, tricks), every, until);
            }
        }
    }
}

/// Maximum length of noise, in bytes.
const NOISE_MAX: usize = 1_400;

/// Sends random bytes, valid frames without a seal, and frames that are sealed with an unknown key.
pub struct Outsider {
    plain: Forger,
    sealed: Forger,
}

impl Outsider {
    /// Returns an attacker that knows the name of the cluster.
    #[must_use]
    pub fn new(seed: Seed, cluster: ClusterId) -> Self {
        let key = Key::new(Suite::HmacSha256, seed.child(2).bytes());
        Self {
            plain: Forger::new(seed.child(0), cluster, Keyring::plain()),
            sealed: Forger::new(seed.child(1), cluster, Keyring::sealed(key)),
        }
    }
}

impl Attacker for Outsider {
    fn act(&mut self, cluster: &mut Cluster<Node>) {
        let Some(to) = self.plain.pick(cluster) else { return };
        let Some(about) = self.plain.pick_machine(cluster) else { return };
        let bytes = match self.plain.rng.below(3) {
            0 => {
                let len = self.plain.rng.index(NOISE_MAX + 1);
                self.plain.noise(len)
            }
            1 => self.plain.any_frame(about),
            _ => self.sealed.any_frame(about),
        };
        let from = self.plain.any_addr(cluster);
        cluster.inject(from, to, &bytes);
    }
}

/// Sends false suspicions, requests and responses, in any name.
pub struct Impostor(Forger);

impl Impostor {
    /// Returns an attacker that claims to belong to this cluster, and has these keys.
    #[must_use]
    pub fn new(seed: Seed, cluster: ClusterId, keys: Keyring) -> Self {
        Self(Forger::new(seed, cluster, keys))
    }
}

impl Attacker for Impostor {
    fn act(&mut self, cluster: &mut Cluster<Node>) {
        let Some(to) = self.0.pick(cluster) else { return };
        let Some(about) = self.0.pick_machine(cluster) else { return };
        let bytes = self.0.any_frame(about);
        let from = self.0.any_addr(cluster);
        cluster.inject(from, to, &bytes);
    }
}

/// Maximum delay of a datagram by an attacker on the path. Many others overtake it.
const DELAY_MAX: Duration = Duration::from_millis(50);

/// Drops, delays and damages datagrams, and replays, splices and misdirects those that it has recorded.
pub struct OnPath {
    recorded: Eavesdropper,
    rng: Rng,
}

impl OnPath {
    /// Returns an attacker that records all datagrams of this network until `end`, and changes this share of them: 0.0 to
    /// 1.0.
    #[must_use]
    pub fn tap(seed: Seed, network: &mut Network, share: f64, end: Instant) -> Self {
        let recorded = Eavesdropper::new();
        let (mut eavesdropper, mut rng) = (recorded.clone(), Rng::new(seed.child(0)));
        network.add_rule(move |now: Instant, from: NodeId, to: NodeId, bytes: &[u8]| {
            if now >= end {
                return Verdict::Pass;
            }
            eavesdropper.judge(now, from, to, bytes);
            if !rng.chance(share) {
                return Verdict::Pass;
            }
            match rng.below(3) {
                0 => Verdict::Drop,
                1 => Verdict::Delay(rng.duration(&(Duration::ZERO..=DELAY_MAX))),
                _ => Verdict::Corrupt(Damage::Flip(rng.any())),
            }
        });
        Self { recorded, rng: Rng::new(seed.child(1)) }
    }
}

impl Attacker for OnPath {
    fn act(&mut self, cluster: &mut Cluster<Node>) {
        match self.rng.below(3) {
            0 => self.recorded.replay(cluster, &mut self.rng),
            1 => self.recorded.splice(cluster, &mut self.rng),
            _ => self.recorded.misdirect(cluster, &mut self.rng),
        }
    }
}

/// An application that takes the events of a node only every other time it acts.
pub struct SlowConsumer {
    node: NodeId,
    listens: bool,
}

impl SlowConsumer {
    /// Returns the application of this node, which takes events at first.
    #[must_use]
    pub fn new(node: NodeId) -> Self {
        Self { node, listens: true }
    }
}

impl Attacker for SlowConsumer {
    fn act(&mut self, cluster: &mut Cluster<Node>) {
        self.listens = !self.listens;
        cluster.set_listening(self.node, self.listens);
    }
}

/// Maximum length of a forged datagram, in bytes.
const FRAME_MAX: usize = 1_400;
/// Maximum length of a forged frame on a stream, in bytes: twice as long as nodes write.
const STREAM_FRAME_MAX: usize = 64 * 1024;
/// Largest epoch or sequence, of 48 bits.
const NUMBER_MAX: u64 = (1 << 48) - 1;

/// Forges frames: any header and any messages, sealed with the keys of the attacker.
struct Forger {
    cluster: ClusterId,
    keyring: Keyring,
    rng: Rng,
}

impl Forger {
    fn new(seed: Seed, cluster: ClusterId, keyring: Keyring) -> Self {
        Self { cluster, keyring, rng: Rng::new(seed) }
    }

    /// Returns a header for any receiver.
    fn header(&self, sender: MemberId, epoch: Epoch, sequence: Sequence) -> Header {
        Header { cluster: self.cluster, sender, epoch, sequence, destination: Destination::UNKNOWN }
    }

    fn frame(&mut self, header: &Header, messages: &[Message<'_>]) -> Vec<u8> {
        let mut bytes = Vec::new();
        fill(self.keyring.frame(header, FRAME_MAX, &mut bytes), messages);
        bytes
    }

    /// Returns a frame that also has the hint that the process of a member has ended.
    fn frame_with_hint(&mut self, header: &Header, messages: &[Message<'_>], about: &Node) -> Vec<u8> {
        let mut bytes = Vec::new();
        let mut writer = self.keyring.frame(header, FRAME_MAX, &mut bytes);
        let (member, epoch) = (about.local().name().id(), about.local().epoch());
        let _fits = writer.push_watch(WatchMessage::Exit { member, epoch });
        fill(writer, messages);
        bytes
    }

    fn stream_frame(&mut self, header: &Header, messages: &[Message<'_>]) -> Vec<u8> {
        let mut bytes = Vec::new();
        fill(self.keyring.stream_frame(header, STREAM_FRAME_MAX, &mut bytes), messages);
        bytes
    }

    /// Opens a frame of the attacker's cluster, if it has the key.
    fn open<'a>(&mut self, frame: &'a mut [u8]) -> Option<Frame<'a>> {
        self.keyring.open(self.cluster, frame).ok()
    }

    /// Returns a valid frame of any sender, with any message about a member.
    fn any_frame(&mut self, about: &Node) -> Vec<u8> {
        let sender = MemberId::from_bytes(self.rng.any().to_be_bytes());
        let (epoch, sequence) = (self.number(), self.number());
        let epoch = Epoch::new(epoch).unwrap_or_default();
        let sequence = Sequence::new(sequence).unwrap_or(Sequence::FIRST);
        let sums = self.noise(BUCKETS * SUM_LEN);
        let nonce = Nonce::from_u64(self.rng.any());
        let fingerprint = Fingerprint::from_u64(self.rng.any());
        let message = match self.rng.below(7) {
            0 => Message::Ping(Ping { nonce, fingerprint }),
            1 => Message::Ack(Ack { nonce, fingerprint }),
            2 => Message::Nack(Nack { nonce }),
            3 => Message::PingReq(PingReq { nonce, target: about.local().name().id() }),
            4 => Message::Digest(Digest { sums: &sums }),
            5 => want_all(&sums),
            _ => {
                let by = MemberId::from_bytes(self.rng.any().to_be_bytes());
                let status = match self.rng.below(3) {
                    0 => Status::Suspect { by },
                    1 => Status::Dead { by },
                    _ => Status::Left,
                };
                let incarnation = Incarnation::new(about.local().incarnation().get() + self.rng.below(3));
                claim(about, incarnation, status)
            }
        };
        self.frame(&self.header(sender, epoch, sequence), &[message])
    }

    /// Draws a running node, of the attacker's own cluster if there is one.
    fn pick(&mut self, cluster: &Cluster<Node>) -> Option<NodeId> {
        let (ours, theirs): (Vec<_>, Vec<_>) =
            cluster.machines().iter().partition(|(_, node)| node.cluster() == self.cluster);
        let nodes = if ours.is_empty() { theirs } else { ours };
        self.rng.pick(&nodes).map(|(node, _)| *node)
    }

    /// Draws the machine of such a node.
    fn pick_machine<'a>(&mut self, cluster: &'a Cluster<Node>) -> Option<&'a Node> {
        self.pick(cluster).and_then(|node| cluster.machines().get(node))
    }

    /// Draws an unused address, or that of a node.
    fn any_addr(&mut self, cluster: &Cluster<Node>) -> Addr {
        let node = self.pick(cluster).filter(|_| self.rng.chance(0.5));
        let anywhere = Ipv4Addr::new(192, 0, 2, self.byte());
        node.map_or_else(
            || SocketAddr::from((anywhere, 7)).into(),
            |node| cluster.machines().addr(node).clone(),
        )
    }

    fn number(&mut self) -> u64 {
        self.rng.number(1..=NUMBER_MAX)
    }

    fn byte(&mut self) -> u8 {
        self.rng.any().to_be_bytes()[0]
    }

    /// Returns random bytes.
    fn noise(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| self.byte()).collect()
    }
}

fn fill(mut writer: FrameWriter<'_>, messages: &[Message<'_>]) {
    for message in messages {
        let _does_not_fit = writer.push(message);
    }
    writer.seal();
}

/// Returns the request to which a node has to send the most: for its whole table.
fn want_all(sums: &[u8]) -> Message<'_> {
    let mut buckets = Buckets::default();
    Bucket::all().for_each(|bucket| buckets.insert(bucket));
    Message::Want(Want { buckets, sums })
}

/// Returns a claim about a member with its real address and epoch.
fn claim(about: &Node, incarnation: Incarnation, status: Status) -> Message<'_> {
    let local = about.local();
    Message::Claim(Claim {
        name: local.name().as_str(),
        addr: local.addr_ref(),
        epoch: local.epoch(),
        incarnation,
        status,
    })
}
