//! A member with the cluster key and a valid identity that sends false updates (I2).

use std::iter;

use swim_codec::limits::{BUCKETS, SUM_LEN};
use swim_codec::{
    Claim, Coordinate, Destination, Digest, Echo, Fingerprint, Message, Nonce, PingReq, Register, Sequence,
    Status, Sync,
};
use swim_core::internal::NodeInternals as _;
use swim_core::{Epoch, Incarnation, Keyring, Local, Node, REGISTERS_MAX};

use super::{Attacker, Forger, claim, want_all};
use crate::{Cluster, Letter, Mailbox, NodeId, Seed};

/// Position in a frame of the byte whose upper half is the version of the protocol.
const VERSION_AT: usize = 2;
const NO_VERSION: u8 = 0x0f;

/// Requests in one datagram of [`Lie::ManyPingReqs`], to only one of which a node may respond.
const PING_REQS: usize = 8;

/// Sends a false update each time it acts, with a claim that it is alive itself. It responds only to challenges, since no
/// node believes an unverified sender. It needs no node. Each lie about a member with watches comes with a
/// false hint that its process has ended.
pub struct Liar {
    forger: Forger,
    local: Local,
    lies: Vec<Lie>,
    sequence: Sequence,
    incarnation: Incarnation,
    /// Opened by its first action.
    mailbox: Option<Mailbox>,
}

impl Liar {
    /// Returns the member `local`, which sends these lies.
    #[must_use]
    pub fn new(seed: Seed, local: Local, keys: Keyring, lies: &[Lie]) -> Self {
        let forger = Forger::new(seed, local.cluster, keys);
        let (sequence, incarnation) = (Sequence::FIRST, Incarnation::default());
        Self { forger, local, lies: lies.to_vec(), sequence, incarnation, mailbox: None }
    }

    /// Returns the next node that has challenged the liar, the name that the liar had used, and the response.
    fn next_challenge(&mut self, cluster: &mut Cluster<Node>) -> Option<(NodeId, Destination, Echo)> {
        let mailbox = self.mailbox.get_or_insert_with(|| cluster.listen(self.local.addr.clone())).clone();
        iter::from_fn(|| mailbox.take()).find_map(|Letter { from, mut bytes }| {
            let frame = self.forger.open(&mut bytes)?;
            match frame.messages().next() {
                Some(Ok(Message::Challenge(challenge))) => {
                    Some((from, frame.header.destination, Echo { cookie: challenge.cookie }))
                }
                _ => None,
            }
        })
    }

    fn datagram(&mut self, lie: Lie, about: &Node, echo: Option<Echo>) -> Vec<u8> {
        let builder = LieBuilder::new(&self.local, about, self.incarnation.get(), &mut self.forger);
        let times = if lie == Lie::ManyPingReqs { PING_REQS } else { 1 };
        let lies = iter::repeat_n(builder.message(lie), times);
        let impersonates = lie.impersonates();
        let own = (!impersonates).then(|| own_claim(&self.local, self.incarnation));
        let messages: Vec<_> = echo.map(Message::Echo).into_iter().chain(own).chain(lies).collect();
        let header = if impersonates {
            // A sequence above or below the last one of the member. Nodes may accept the first as its next one.
            let sequence = Sequence::new(self.forger.number()).unwrap_or(self.sequence);
            let sequence = if self.forger.rng.chance(0.5) { sequence } else { self.sequence };
            self.forger.header(about.local().name().id(), about.local().epoch(), sequence)
        } else {
            self.forger.header(self.local.name.id(), self.local.epoch, self.sequence)
        };
        let mut bytes = if about.watches().next().is_some() {
            self.forger.frame_with_hint(&header, &messages, about)
        } else {
            self.forger.frame(&header, &messages)
        };
        if lie == Lie::Version {
            bytes[VERSION_AT] &= NO_VERSION;
        }
        bytes
    }
}

impl Attacker for Liar {
    fn act(&mut self, cluster: &mut Cluster<Node>) {
        let (Some(receiver), Some(subject)) = (self.forger.pick(cluster), self.forger.pick(cluster)) else {
            return;
        };
        let challenge = self.next_challenge(cluster);
        // The member that the liar impersonated when it was challenged.
        let impersonated = challenge.as_ref().and_then(|(_, name, _)| {
            let is_named = |node: &Node| node.local().name().id().destination() == *name;
            let (id, _) = cluster.machines().iter().find(|(_, node)| is_named(node))?;
            (self.local.name.id().destination() != *name).then_some(id)
        });
        let (to, echo) = challenge.map_or((receiver, None), |(by, _, echo)| (by, Some(echo)));
        let Some(about) = cluster.machines().get(impersonated.unwrap_or(subject)) else { return };
        let fits = |lie: &Lie| echo.is_none() || lie.impersonates() == impersonated.is_some();
        let lies: Vec<_> = self.lies.iter().copied().filter(fits).collect();
        let Some(&lie) = self.forger.rng.pick(&lies) else { return };
        let bytes = self.datagram(lie, about, echo);
        self.sequence = self.sequence.next().unwrap_or(Sequence::FIRST);
        self.incarnation = self.incarnation.next();
        cluster.inject(self.local.addr.clone(), to, &bytes);
    }
}

named_enum! {
    /// A false message of an attacker with the cluster key.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Lie {
        /// A member is suspect.
        Suspicion = "suspicions",
        /// A member is dead.
        Death = "deaths",
        /// A member has left.
        Farewell = "farewells",
        /// A member is dead in the highest incarnation.
        AbsurdIncarnation = "absurd-incarnations",
        /// A member is alive or dead in the last possible epoch.
        LastLife = "last-lives",
        /// A member is alive or dead in its next epoch.
        NextLife = "next-lives",
        /// A member wrote a register.
        Register = "registers",
        /// A member wrote more registers than it can have.
        ManyRegisters = "many-registers",
        /// A member wrote a register in its next epoch.
        UnbornRegister = "unborn-registers",
        /// A member wrote a register with the largest stamp.
        AbsurdStamp = "absurd-stamps",
        /// A member wrote a register with a stamp far above all others, and farther with each lie.
        FarStamp = "far-stamps",
        /// The liar wrote such a register itself.
        OwnFarStamp = "own-far-stamps",
        /// A message of a member says that it is alive in an impossible incarnation.
        InItsNameAbsurdIncarnation = "absurd-incarnations-in-its-name",
        /// A message of a member says that it is alive in an epoch that no clock explains, in one just before that, or in the
        /// last but one.
        InItsNameLateLife = "late-lives-in-its-name",
        /// The liar has a coordinate that is not a number.
        AbsurdCoordinate = "absurd-coordinates",
        /// A member has the address of the liar.
        Theft = "thefts",
        /// A member has the address of the liar in its next epoch.
        LaterLife = "later-lives",
        /// All parts of the member tables differ.
        Digest = "digests",
        /// A request for the whole member table.
        Want = "wants",
        /// A request to probe a member.
        PingReq = "ping-requests",
        /// Several such requests in one datagram.
        ManyPingReqs = "many-ping-requests",
        /// A datagram starts an exchange that belongs on a stream.
        OutOfPlace = "exchanges",
        /// The datagram has an unknown version of the protocol.
        Version = "versions",
    }
}

impl Lie {
    /// Whether the datagram names the member as its sender.
    fn impersonates(self) -> bool {
        matches!(self, Self::InItsNameAbsurdIncarnation | Self::InItsNameLateLife)
    }
}

/// Number of different keys in false registers, more than a node has room for.
const KEYS: u64 = 2 * REGISTERS_MAX as u64;
/// A plausible stamp above those of all nodes.
const STAMP: u64 = 1 << 20;
/// Minimum distance of a far stamp from the others. No clock follows a register that far.
const STAMP_STEP: u64 = 1 << 40;
/// Stamps from here on are implausible.
const STAMP_END: u64 = 1 << 63;
/// Maximum plausible difference between two clocks in milliseconds.
const CLOCKS_APART_MAX: u64 = 1 << 41;

/// Builds false messages about a member.
pub(super) struct LieBuilder<'a> {
    liar: &'a Local,
    about: &'a Node,
    /// Number of earlier messages of the liar.
    count: u64,
    nonce: Nonce,
    noise: Vec<u8>,
    key: String,
}

impl<'a> LieBuilder<'a> {
    pub(super) fn new(liar: &'a Local, about: &'a Node, count: u64, forger: &mut Forger) -> Self {
        let noise = forger.noise(BUCKETS * SUM_LEN);
        let nonce = Nonce::from_u64(forger.rng.any());
        Self { liar, about, count, nonce, noise, key: format!("lie/{}", count % KEYS) }
    }

    pub(super) fn message(&self, lie: Lie) -> Message<'_> {
        let Self { liar, about, .. } = self;
        let (by, incarnation, stamp) = (liar.name.id(), about.local().incarnation(), STAMP + self.count);
        let (epoch, next_epoch) = (about.local().epoch(), about.local().epoch().next().unwrap_or_default());
        let status = if self.noise[0].is_multiple_of(2) { Status::Alive } else { Status::Dead { by } };
        let known_key = about.local().registers().next().map_or("lie", |(key, _)| key);
        match lie {
            Lie::Suspicion => claim(about, incarnation, Status::Suspect { by }),
            Lie::Death => claim(about, incarnation, Status::Dead { by }),
            Lie::Farewell => claim(about, incarnation, Status::Left),
            Lie::AbsurdIncarnation => claim(about, Incarnation::new(u64::MAX), Status::Dead { by }),
            Lie::LastLife => claim_in_epoch(about, Epoch::MAX, status),
            Lie::NextLife => claim_in_epoch(about, next_epoch, status),
            Lie::Register => register(about, known_key, epoch, stamp),
            Lie::ManyRegisters => register(about, &self.key, epoch, stamp),
            Lie::UnbornRegister => register(about, known_key, next_epoch, stamp),
            Lie::AbsurdStamp => register(about, known_key, epoch, u64::MAX),
            Lie::FarStamp => register(about, known_key, epoch, self.far_stamp()),
            Lie::OwnFarStamp => Message::Register(Register {
                owner: liar.name.as_str(),
                epoch: liar.epoch,
                key: &self.key,
                stamp: self.far_stamp(),
                value: Some(b"lie"),
            }),
            Lie::InItsNameAbsurdIncarnation => {
                let least = incarnation.get().saturating_add((1 << 20) + 1);
                let absurd = if self.noise[1].is_multiple_of(2) { u64::MAX } else { least };
                claim(about, Incarnation::new(absurd), Status::Alive)
            }
            Lie::InItsNameLateLife => {
                let late = match CLOCKS_APART_MAX * u64::from(self.noise[1] % 4) {
                    0 => Epoch::MAX.get() - 1,
                    apart => epoch.get().saturating_add(apart).saturating_add(self.count + 1),
                };
                claim_in_epoch(about, Epoch::new(late).unwrap_or(Epoch::MAX), Status::Alive)
            }
            Lie::AbsurdCoordinate => Message::Coordinate(Coordinate::from_bits([f32::NAN.to_bits(); 11])),
            Lie::Theft => self.claim_at_liar(epoch),
            Lie::LaterLife => self.claim_at_liar(next_epoch),
            Lie::Digest => Message::Digest(Digest { sums: &self.noise }),
            Lie::Want => want_all(&self.noise),
            Lie::PingReq | Lie::ManyPingReqs => {
                Message::PingReq(PingReq { nonce: self.nonce, target: about.local().name().id() })
            }
            Lie::OutOfPlace => Message::Sync(Sync { fingerprint: Fingerprint::from_u64(stamp) }),
            Lie::Version => claim(about, incarnation, Status::Alive),
        }
    }

    /// Returns a stamp some steps above the real ones, or just below the implausible ones.
    fn far_stamp(&self) -> u64 {
        let steps = self.count + 1;
        if self.noise[1].is_multiple_of(4) {
            STAMP_END - steps
        } else {
            STAMP_STEP * steps.min(STAMP_END / STAMP_STEP - 1)
        }
    }

    /// Claims that the member is alive at the address of the liar.
    fn claim_at_liar(&self, epoch: Epoch) -> Message<'_> {
        let (name, addr) = (self.about.local().name().as_str(), self.liar.addr.as_ref());
        let incarnation = self.about.local().incarnation().next();
        Message::Claim(Claim { name, addr, epoch, incarnation, status: Status::Alive })
    }
}

/// Claims that the liar is alive, which is true.
pub(super) fn own_claim(liar: &Local, incarnation: Incarnation) -> Message<'_> {
    let (name, addr, epoch) = (liar.name.as_str(), liar.addr.as_ref(), liar.epoch);
    Message::Claim(Claim { name, addr, epoch, incarnation, status: Status::Alive })
}

fn claim_in_epoch(about: &Node, epoch: Epoch, status: Status) -> Message<'_> {
    let (name, addr) = (about.local().name().as_str(), about.local().addr_ref());
    Message::Claim(Claim { name, addr, epoch, incarnation: Incarnation::default(), status })
}

fn register<'a>(owner: &'a Node, key: &'a str, epoch: Epoch, stamp: u64) -> Message<'a> {
    let owner = owner.local().name().as_str();
    Message::Register(Register { owner, epoch, key, stamp, value: Some(b"lie") })
}
