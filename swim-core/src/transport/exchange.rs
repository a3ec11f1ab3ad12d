//! Exchanges over streams: how a node joins, and how larger differences between tables are repaired.
//!
//! ```text
//!  dialer                             acceptor
//!  │ ◄───────────────────── challenge a │
//!  │ echo a, challenge d, request ────► │
//!  │ records … ───────────────────────► │  finished
//!  │ ◄──────── echo d, response, records │  finished
//! ```
//!
//! A joining node and its seed exchange their whole tables. For a repair, the dialer sends the buckets that differ, and
//! the acceptor those that still differ. A probe requests only an ack. Records of state channels precede the others:
//! those of the buckets that differ from the dialer's digest, or for a join without one, all.
//!
//! The handshake proves to each side that the other sends now, so a recorded stream changes nothing. The acceptor's
//! challenge comes first, which costs a join one round trip. It tells the dialer which member it has reached, so
//! requests name their destination. Frames after the echo have the same epoch and increasing sequences, so no recorded
//! frame can be inserted.
//!
//! If both have an identity, the acceptor's challenge includes its certificate, and the dialer starts with a frame that
//! holds only its own. All further frames are sealed with the key of the pair.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::net::IpAddr;
use core::time::Duration;

use swim_codec::{
    Ack, Addr, Bucket, Buckets, Challenge, Cookie, Destination, Echo, Epoch, Fingerprint, Frame, FrameWriter,
    Header, JoinMessage, JoinMessages, MemberId, Message, Nonce, Ping, StreamDecoder, Sync, Want,
    WatchMessage,
};

use crate::limits::Inbound;
use crate::machine::{Instant, StreamId};
use crate::members::Table;
use crate::members::buckets::Walk;
use crate::members::channels::RecordIndex;
use crate::rng::Rng;
use crate::stats::DropReason;

/// Maximum number of open streams.
const EXCHANGES_MAX: u8 = 255;
/// Maximum number of inbound streams. A driver accepts 56 connections for a plain node, so that a new one can replace a
/// silent one.
pub(crate) const INBOUND_MAX: usize = 48;
/// Maximum number of inbound streams of a node with links, which a whole cluster may dial at once. The rest is reserved
/// for outbound streams.
pub(crate) const INBOUND_WITH_LINKS_MAX: usize = 240;
/// Maximum number of outbound streams for repairs and leaves.
pub(crate) const REPAIRS_MAX: usize = 4;
/// Maximum number of referrals in a response. More are ignored.
pub(crate) const REFERRALS_MAX: usize = 16;
/// Maximum size of one write, in bytes. The next write is built after the previous one has left, so a table of any size
/// is sent with a constant amount of memory.
pub(crate) const WRITE_MAX: usize = 32 * 1024;
/// Capacity of the buffer for a write: the record that does not fit is written before it is removed again.
pub(crate) const WRITE_CAPACITY: usize = WRITE_MAX + 2 * 1024;
/// Maximum length of a received frame, four times that of a written one. All streams together buffer at most 32 MiB.
const FRAME_MAX: usize = 4 * WRITE_MAX;

/// One stream and its progress.
pub(crate) struct Exchange {
    pub(crate) stream: StreamId,
    pub(crate) phase: Phase,
    pub(crate) handshake: Handshake,
    pub(crate) decoder: StreamDecoder,
    /// Set from the request for a write until the driver has written it.
    pub(crate) is_writing: bool,
    /// Limits of an inbound stream; `None` for an outbound one.
    pub(crate) inbound: Option<Inbound>,
}

pub(crate) enum Phase {
    /// The driver is connecting.
    Connecting(Purpose),
    /// The connection is established, and the peer's challenge has not arrived.
    Connected(Purpose),
    /// This node writes its request and records.
    Requesting { purpose: Purpose, writing: Writing },
    /// This node has finished. `responder` is set once the peer has responded, and `checksum` if it has sent that of its
    /// state channels.
    AwaitingResponse {
        purpose: Purpose,
        responder: Option<MemberId>,
        checksum: Option<u64>,
        referrals: Referrals,
    },
    /// The peer has connected, and writes its request and records.
    AwaitingRequest(Request),
    /// The peer has finished, and this node writes its response.
    Responding(Writing),
}

/// Request of a dialer.
pub(crate) enum Request {
    /// The request has not arrived.
    None,
    Ping(Nonce),
    Records {
        /// The records of the buckets that differ from these sums are requested, or all records.
        sums: Option<Vec<(Bucket, u32)>>,
        /// Buckets of state channels that differ from the dialer's digest.
        channels: Option<Buckets>,
    },
    /// Turns the stream into a link, with the epoch and body of the frame that requested it.
    Link {
        epoch: Epoch,
        opening: Vec<u8>,
    },
    /// Turns the stream into a watch of the dialer in this epoch.
    Watch {
        member: MemberId,
        epoch: Epoch,
        /// Interval of the keepalives that it requests.
        keepalive_ms: Option<u32>,
    },
}

impl Phase {
    /// Returns `None` for an inbound stream.
    pub(crate) fn purpose(&self) -> Option<&Purpose> {
        match self {
            Self::Connecting(purpose)
            | Self::Connected(purpose)
            | Self::Requesting { purpose, .. }
            | Self::AwaitingResponse { purpose, .. } => Some(purpose),
            Self::AwaitingRequest(_) | Self::Responding(_) => None,
        }
    }

    /// Returns whether the peer has turned the stream into a link or a watch, so that it is no longer an exchange.
    pub(crate) fn is_converted(&self) -> bool {
        matches!(self, Self::AwaitingRequest(Request::Link { .. } | Request::Watch { .. }))
    }
}

/// Where a member that has not joined still looks for its cluster; see `sync::search`.
#[derive(Default)]
pub(crate) struct Referrals {
    pub(crate) addrs: Vec<Addr>,
    /// Time after which the member may know more. It is zero while the member resolves the names of its seeds, or waits for one that
    /// has found it or that only its host can reach.
    pub(crate) retry_after: Option<Duration>,
}

impl Referrals {
    pub(crate) fn is_empty(&self) -> bool {
        self.addrs.is_empty() && self.retry_after.is_none()
    }

    /// Adds those of a frame. Returns `false` if one is malformed.
    pub(crate) fn read(&mut self, frame: &Frame<'_>) -> bool {
        for message in JoinMessages::new(frame.body) {
            match message {
                Ok(JoinMessage::Referral(addr)) if self.addrs.len() < REFERRALS_MAX => {
                    self.addrs.push(addr.to_addr());
                }
                Ok(JoinMessage::Retry) => self.retry_after = Some(Duration::ZERO),
                Ok(JoinMessage::Listening(millis)) => {
                    self.retry_after = Some(Duration::from_millis(millis.into()));
                }
                Ok(_) => {}
                Err(_) => return false,
            }
        }
        true
    }

    /// They fit the first frame of a response, in front of its records.
    pub(crate) fn write(&self, frame: &mut FrameWriter<'_>) {
        for addr in &self.addrs {
            let _is_valid = frame.push_join(JoinMessage::Referral(addr.as_ref()));
        }
        let _fits = self.retry_after.is_some_and(|time| {
            let millis = u16::try_from(time.as_micros().div_ceil(1_000)).unwrap_or(u16::MAX);
            frame.push_join(if millis == 0 { JoinMessage::Retry } else { JoinMessage::Listening(millis) })
        });
    }
}

/// Progress of this node's direction.
pub(crate) struct Writing {
    /// First message after the handshake.
    pub(crate) opening: Opening,
    pub(crate) has_opened: bool,
    pub(crate) referrals: Referrals,
    /// Message about state channels that follows the opening.
    pub(crate) about_channels: Option<AboutChannels>,
    /// Records of state channels that are left to write, the last one first.
    pub(crate) channels: Vec<RecordIndex>,
    pub(crate) walk: Walk,
}

#[derive(Clone, Copy)]
pub(crate) enum AboutChannels {
    Digest,
    Checksum,
}

#[derive(Clone, Copy)]
pub(crate) enum Opening {
    Sync,
    /// Requests only the records of these buckets.
    SyncAndWant(Buckets),
    Ping(Nonce),
    Ack(Nonce),
    Watch {
        keepalive_ms: u32,
    },
}

impl Writing {
    pub(crate) fn new(opening: Opening, buckets: Buckets) -> Self {
        Self {
            opening,
            has_opened: false,
            referrals: Referrals::default(),
            about_channels: None,
            channels: Vec::new(),
            walk: Walk::new(buckets),
        }
    }

    pub(crate) fn request(purpose: &Purpose) -> Self {
        let (opening, buckets) = match *purpose {
            Purpose::Join { .. } | Purpose::Restore => (Opening::Sync, Buckets::ALL),
            Purpose::Repair { buckets } => (Opening::SyncAndWant(buckets), buckets),
            Purpose::Suspicion { suspect } => {
                let bucket = [Bucket::of(suspect)].into_iter().collect();
                (Opening::SyncAndWant(bucket), bucket)
            }
            Purpose::Pull => (Opening::SyncAndWant(Buckets::ALL), Buckets::default()),
            Purpose::Leave { local } => (Opening::SyncAndWant(Buckets::default()), local),
            Purpose::Channels { .. } => (Opening::SyncAndWant(Buckets::default()), Buckets::default()),
            Purpose::HandOn { local, .. } => (Opening::SyncAndWant(Buckets::ALL), local),
            Purpose::Watch { keepalive_ms, .. } => (Opening::Watch { keepalive_ms }, Buckets::default()),
            Purpose::Probe { nonce, .. } => (Opening::Ping(nonce), Buckets::default()),
        };
        Self::new(opening, buckets)
    }

    pub(crate) fn is_done(&mut self, table: &Table) -> bool {
        self.has_opened && self.channels.is_empty() && self.walk.at(table.buckets()).is_none()
    }
}

/// Purpose of an outbound stream.
pub(crate) enum Purpose {
    Join {
        seed: Addr,
        attempt: Attempt,
    },
    /// Exchanges the whole tables with a member of the snapshot. A repair would omit buckets that have only tombstones.
    Restore,
    Repair {
        buckets: Buckets,
    },
    /// Receives newer records without sending any.
    Pull,
    /// Announces this node's leave. The response confirms it.
    Leave {
        /// The bucket of this node.
        local: Buckets,
    },
    /// Sends unconfirmed writes to state channels, and receives the records that differ.
    Channels {
        /// Number of the last own write.
        writes: u64,
        /// Time of the dial. The stream has all unconfirmed writes until then.
        since: Instant,
    },
    /// Sends the recent writes to state channels that this leaving node holds. The response shows who else has left.
    HandOn {
        member: MemberId,
        /// The bucket of this node.
        local: Buckets,
    },
    Probe {
        target: MemberId,
        nonce: Nonce,
    },
    /// Sends a suspect the bucket with its own suspicion. The response has its refutation.
    Suspicion {
        suspect: MemberId,
    },
    /// Becomes a watch once the request is written. There is no response.
    Watch {
        member: MemberId,
        epoch: Epoch,
        keepalive_ms: u32,
    },
}

/// Origin of an attempt to join, with the time of its dial.
#[derive(Clone, Copy)]
pub(crate) enum Attempt {
    /// A round through the seeds.
    Round { since: Instant },
    /// A search for the cluster. The address need not be a seed.
    Search { since: Instant },
}

/// Open streams. Each keeps its slot, which also identifies its timer.
#[derive(Default)]
pub(crate) struct Exchanges {
    slots: Vec<Option<Exchange>>,
    /// Slot of the exchange whose frames are being read. It is taken out meanwhile, and an update in it can cause a dial.
    pub(crate) reserved: Option<u8>,
    /// Number of streams dialed so far, including links.
    dialed: u64,
}

impl Exchanges {
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Exchange> {
        self.slots.iter().flatten()
    }

    pub(crate) fn len(&self) -> usize {
        self.iter().count()
    }

    /// Adds an outbound stream, unless all slots are taken.
    pub(crate) fn dial(&mut self, purpose: Purpose, handshake: Handshake) -> Option<(u8, StreamId)> {
        // The id is used up only if there is a slot.
        let slot = self.add(StreamId::Dialed(self.dialed), Phase::Connecting(purpose), handshake, None)?;
        Some((slot, self.next_stream_id()))
    }

    /// Returns the id for the next outbound stream, of this node or of the machine around it.
    pub(crate) fn next_stream_id(&mut self) -> StreamId {
        self.dialed += 1;
        StreamId::Dialed(self.dialed - 1)
    }

    pub(crate) fn add(
        &mut self,
        stream: StreamId,
        phase: Phase,
        handshake: Handshake,
        inbound: Option<Inbound>,
    ) -> Option<u8> {
        let is_free =
            |&slot: &usize| self.slots[slot].is_none() && self.reserved.map(usize::from) != Some(slot);
        let slot = (0..self.slots.len()).find(is_free).unwrap_or(self.slots.len());
        let number = u8::try_from(slot).ok().filter(|&number| number < EXCHANGES_MAX)?;
        if slot == self.slots.len() {
            self.slots.reserve_exact(1);
            self.slots.push(None);
        }
        let decoder = StreamDecoder::new(FRAME_MAX);
        let exchange = Exchange { stream, phase, handshake, decoder, is_writing: false, inbound };
        self.slots[slot] = Some(exchange);
        Some(number)
    }

    pub(crate) fn find(&self, stream: StreamId) -> Option<u8> {
        let mut slots = self.slots.iter();
        let slot = slots.position(|slot| slot.as_ref().is_some_and(|exchange| exchange.stream == stream))?;
        u8::try_from(slot).ok()
    }

    pub(crate) fn get_mut(&mut self, slot: u8) -> Option<&mut Exchange> {
        self.slots.get_mut(usize::from(slot))?.as_mut()
    }

    pub(crate) fn take(&mut self, slot: u8) -> Option<Exchange> {
        self.slots.get_mut(usize::from(slot))?.take()
    }

    /// Takes the exchange of a stream, and returns it with its slot.
    pub(crate) fn take_by_stream(&mut self, stream: StreamId) -> Option<(u8, Exchange)> {
        let slot = self.find(stream)?;
        Some((slot, self.take(slot)?))
    }

    /// Returns an exchange to the slot that it was taken from.
    pub(crate) fn put_back(&mut self, slot: u8, exchange: Exchange) {
        if let Some(free) = self.slots.get_mut(usize::from(slot)) {
            debug_assert!(free.is_none(), "no stream is opened in the slot of another one");
            *free = Some(exchange);
        }
    }

    pub(crate) fn inbound(&self) -> impl Iterator<Item = &Inbound> {
        self.iter().filter_map(|exchange| exchange.inbound.as_ref())
    }

    /// Returns the inbound stream to close for a new one from `ip`, if any: an unauthenticated one that `is_silent`, or
    /// one of a host that has more streams than its `share` and than `ip`. The host with the most streams loses one
    /// first, so a host that opens a thousand streams replaces its own.
    pub(crate) fn find_replaceable(
        &self,
        ip: Option<IpAddr>,
        share: usize,
        is_silent: impl Fn(&Inbound) -> bool,
    ) -> Option<u8> {
        let inbound = || {
            let slots = (0..).zip(&self.slots);
            slots.filter_map(|(slot, exchange)| {
                let exchange = exchange.as_ref()?;
                Some((slot, exchange.handshake.is_done(), exchange.inbound.as_ref()?))
            })
        };
        let mut hosts = BTreeMap::new();
        inbound().for_each(|(.., inbound)| *hosts.entry(inbound.ip()).or_insert(0) += 1);
        let streams = |ip| hosts.get(&ip).copied().unwrap_or(0);
        let fair_share = share.max(streams(ip) + 1);
        let is_replaceable = |&(_, is_authenticated, inbound): &(u8, bool, &Inbound)| {
            streams(inbound.ip()) > fair_share || (!is_authenticated && is_silent(inbound))
        };
        let order = |&(_, is_authenticated, inbound): &(u8, bool, &Inbound)| {
            (Reverse(streams(inbound.ip())), is_authenticated, inbound.since)
        };
        inbound().filter(is_replaceable).min_by_key(order).map(|(slot, ..)| slot)
    }

    /// Returns the purposes of the outbound streams.
    pub(crate) fn purposes(&self) -> impl Iterator<Item = &Purpose> {
        self.iter().filter_map(|exchange| exchange.phase.purpose())
    }

    /// Returns the streams to suspects, each with its slot.
    pub(crate) fn to_suspects(&self) -> impl Iterator<Item = (u8, MemberId, &Exchange)> {
        (0..=u8::MAX).zip(&self.slots).filter_map(|(slot, exchange)| {
            let exchange = exchange.as_ref()?;
            match exchange.phase.purpose()? {
                Purpose::Suspicion { suspect } => Some((slot, *suspect, exchange)),
                _ => None,
            }
        })
    }

    /// Number of outbound streams for repairs and leaves, see [`REPAIRS_MAX`].
    pub(crate) fn repairs(&self) -> usize {
        let is_repair = |purpose: &&Purpose| {
            matches!(
                purpose,
                Purpose::Repair { .. }
                    | Purpose::Restore
                    | Purpose::Pull
                    | Purpose::Leave { .. }
                    | Purpose::Channels { .. }
            )
        };
        self.purposes().filter(is_repair).count()
    }
}

impl Opening {
    pub(crate) fn write(self, table: &Table, frame: &mut FrameWriter<'_>) -> bool {
        let fingerprint = Fingerprint::from_u64(table.fingerprint());
        let sync = Message::Sync(Sync { fingerprint });
        match self {
            Self::Sync => frame.push(&sync),
            Self::SyncAndWant(buckets) => {
                let sums = table.buckets().sums(buckets);
                frame.push(&sync) && frame.push(&Message::Want(Want { buckets, sums: sums.bytes() }))
            }
            Self::Ping(nonce) => frame.push(&Message::Ping(Ping { nonce, fingerprint })),
            Self::Watch { keepalive_ms: interval_ms } => {
                frame.push_watch(WatchMessage::Watch)
                    && frame.push_watch(WatchMessage::Keepalive { interval_ms })
            }
            Self::Ack(nonce) => frame.push(&Message::Ack(Ack { nonce, fingerprint })),
        }
    }
}

impl Exchange {
    pub(crate) fn destination(&self) -> Destination {
        self.handshake.peer().map_or(Destination::UNKNOWN, MemberId::destination)
    }

    pub(crate) fn writing(&mut self) -> Option<&mut Writing> {
        match &mut self.phase {
            Phase::Requesting { writing, .. } | Phase::Responding(writing) => Some(writing),
            Phase::Connecting(_)
            | Phase::Connected(_)
            | Phase::AwaitingResponse { .. }
            | Phase::AwaitingRequest(_) => None,
        }
    }
}

/// One side of the handshake of a stream.
pub(crate) struct Handshake {
    /// This node's challenge, which the peer must echo.
    ours: Cookie,
    step: Step,
    /// Set once frames are sealed with the key of the pair.
    pub(crate) is_paired: bool,
    /// Set if the peer has an identity and this node, which dialed it, has none.
    pub(crate) lacks_identity: bool,
    /// What the acceptor has offered.
    pub(crate) watch: WatchOffer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WatchOffer {
    None,
    /// The acceptor does not know yet whether it is behind a proxy.
    Later,
    Now,
}

pub(crate) enum Step {
    /// This node has accepted the stream and awaits an echo and a challenge.
    Accepted,
    /// This node has dialed and awaits a challenge.
    Dialed,
    /// The dialer has received the challenge and awaits its echo.
    Challenged { peer: MemberId, theirs: Cookie },
    /// The peer has proved that it sends now. `last` is the header of its last frame.
    Done { theirs: Cookie, last: Header },
}

impl Handshake {
    pub(crate) fn new(step: Step, rng: &mut Rng) -> Self {
        let ours = Cookie::from_bytes(rng.u64().to_be_bytes());
        Self { ours, step, is_paired: false, lacks_identity: false, watch: WatchOffer::None }
    }

    /// The peer's id, once a frame of it has arrived.
    pub(crate) fn peer(&self) -> Option<MemberId> {
        match &self.step {
            Step::Accepted | Step::Dialed => None,
            Step::Challenged { peer, .. } => Some(*peer),
            Step::Done { last, .. } => Some(last.sender),
        }
    }

    /// Returns whether the peer has proved that it sends now.
    pub(crate) fn is_done(&self) -> bool {
        matches!(self.step, Step::Done { .. })
    }

    /// Returns the peer with this node's challenge and the peer's, once the handshake is done.
    pub(crate) fn cookies(&self) -> Option<(MemberId, u64, u64)> {
        let Step::Done { theirs, last } = &self.step else { return None };
        let number = |cookie: &Cookie| u64::from_be_bytes(*cookie.as_bytes());
        Some((last.sender, number(&self.ours), number(theirs)))
    }

    /// Reads the handshake messages at the start of a frame, and returns their number.
    pub(crate) fn read(&mut self, frame: &Frame<'_>) -> Result<usize, DropReason> {
        let mut messages = frame.messages().map_while(Result::ok);
        let last = frame.header;
        let (step, read) = match self.step {
            Step::Dialed => {
                (Step::Challenged { peer: last.sender, theirs: expect_challenge(messages.next())? }, 1)
            }
            Step::Accepted => {
                self.expect_echo(messages.next())?;
                (Step::Done { theirs: expect_challenge(messages.next())?, last }, 2)
            }
            Step::Challenged { theirs, .. } => {
                self.expect_echo(messages.next())?;
                (Step::Done { theirs, last }, 1)
            }
            Step::Done { theirs, last: previous }
                if (previous.sender, previous.epoch) == (last.sender, last.epoch)
                    && previous.sequence < last.sequence =>
            {
                (Step::Done { theirs, last }, 0)
            }
            Step::Done { .. } => return Err(DropReason::Replayed),
        };
        self.step = step;
        Ok(read)
    }

    fn expect_echo(&self, message: Option<Message<'_>>) -> Result<(), DropReason> {
        match message {
            Some(Message::Echo(echo)) if echo.cookie == self.ours => Ok(()),
            Some(Message::Echo(_)) => Err(DropReason::BadEcho),
            _ => Err(DropReason::OutOfPlace),
        }
    }

    /// Writes the handshake messages of this node's next frame.
    pub(crate) fn write(&self, frame: &mut FrameWriter<'_>) -> bool {
        let echo = |cookie| Message::Echo(Echo { cookie });
        let challenge = Message::Challenge(Challenge { nonce: Nonce::from_u64(0), cookie: self.ours });
        match self.step {
            Step::Dialed => false,
            Step::Accepted => frame.push(&challenge),
            Step::Challenged { theirs, .. } => frame.push(&echo(theirs)) && frame.push(&challenge),
            Step::Done { theirs, .. } => frame.push(&echo(theirs)),
        }
    }
}

fn expect_challenge(message: Option<Message<'_>>) -> Result<Cookie, DropReason> {
    match message {
        Some(Message::Challenge(challenge)) => Ok(challenge.cookie),
        _ => Err(DropReason::OutOfPlace),
    }
}
