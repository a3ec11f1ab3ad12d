//! Output: the queue of datagrams and stream steps for the driver, and the streams of this node.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use swim_codec::{
    Addr, AddrRef, Ban, Buckets, Challenge, Cookie, Epoch, Fingerprint, FrameWriter, MemberId, Message,
    Nonce, Ping, PingReq, Want, WatchMessage,
};

use crate::config::Config;
use crate::machine::{StreamId, StreamInput};
use crate::members::buckets::Walk;
use crate::members::channels::RecordIndex;
use crate::members::registers::{Register, Registers, message_of};
use crate::members::row::{Belief, RowRef, claim_of};
use crate::members::{MemberIndex, Table};
use crate::rng::Rng;

pub(crate) mod exchange;

/// Maximum number of queued datagrams. A driver that polls after every input never has more than a few.
const OUTBOX_MAX: usize = 1_024;
/// Maximum length of the queue for adding a response, so that a flood of requests does not block this node's own pings.
const RESPONSES_MAX: usize = OUTBOX_MAX - 64;
/// Maximum length of the queue for adding a payload. A member that leaves sends one to each of 256 readers at once.
const PAYLOADS_MAX: usize = OUTBOX_MAX / 2;

/// Maximum number of datagrams with records in response to one message. More records are sent over a stream.
const TRANSFER_DATAGRAMS_MAX: usize = 8;
/// Maximum overhead of a frame, in bytes.
const FRAME_OVERHEAD: usize = 52;
/// Maximum size of a claim or register without its strings, in bytes.
const RECORD_OVERHEAD: usize = 52;

/// Output for the driver. The content of a datagram is chosen when the driver polls, so it is up to date.
pub(crate) enum Outgoing {
    Ping {
        to: MemberIndex,
        nonce: Nonce,
        piggyback: Piggyback,
    },
    /// A ping to a member that may have restarted and lost this node's certificate.
    PingWithClusterKey {
        to: MemberIndex,
        nonce: Nonce,
    },
    /// A ping to an address whose member is unknown.
    PingAddr {
        to: Recipient,
        nonce: Nonce,
    },
    PingReq {
        to: MemberIndex,
        target: MemberId,
        nonce: Nonce,
    },
    /// A ping padded to the length of this claim about the recipient. If the member has moved, its response from the
    /// old address needs that much room, and an unknown address never receives more bytes than it sent.
    PaddedPing {
        to: MemberIndex,
        nonce: Nonce,
        belief: Box<Belief>,
    },
    Ack {
        to: Recipient,
        nonce: Nonce,
        /// Length of the request's body in bytes, which limits the response to an unknown address.
        request_len: usize,
    },
    Nack {
        to: Recipient,
        nonce: Nonce,
    },
    Gossip {
        to: MemberIndex,
        /// Number of times that its updates count as sent; see [`pace`](crate::pace).
        weight: u8,
    },
    /// A claim about a member, to a recipient that may not know this node yet.
    Introduction {
        to: Recipient,
        about: MemberIndex,
    },
    /// A challenge in response to a datagram of `len` bytes.
    Challenge {
        to: Recipient,
        challenge: Challenge,
        len: usize,
    },
    /// The response to a challenge, with the request that was challenged.
    Echo {
        to: Recipient,
        cookie: Cookie,
        request: Option<(Nonce, Query)>,
        piggyback: Piggyback,
    },
    /// The current claim about a member, to the sender of an outdated one.
    Correction {
        to: Recipient,
        about: MemberIndex,
    },
    /// A claim of others about the recipient, with a ping if it must respond. Its ack carries the refutation: if only
    /// this node reaches the suspect, no other member could deliver it.
    ClaimAboutRecipient {
        to: MemberIndex,
        belief: Box<Belief>,
        nonce: Option<Nonce>,
    },
    /// A register for which this node has no room: one of the recipient, or a tombstone of this node.
    Register {
        to: MemberIndex,
        register: Box<Register>,
    },
    Digest {
        to: MemberIndex,
    },
    /// As many bans as fit.
    Bans {
        to: Recipient,
    },
    /// The recipient's own ban, in response to a datagram of `len` bytes.
    BanOfRecipient {
        to: Recipient,
        ban: Box<Ban>,
        len: usize,
    },
    /// A digest for a seed that may not know this node yet, so this node's claim comes first.
    FirstDigest {
        to: Recipient,
    },
    Records(Transfer),
    ChannelDigest {
        to: MemberIndex,
    },
    /// Records of state channels, in response to a digest.
    ChannelRecords {
        to: MemberIndex,
        records: Vec<RecordIndex>,
        datagrams_left: u8,
    },
    /// Data for the machine around the recipient's node.
    Payload {
        to: MemberIndex,
        payload: Box<[u8]>,
    },
    /// A hint that the process of a member has ended.
    Hint {
        to: MemberIndex,
        member: MemberId,
        epoch: Epoch,
    },
    /// A write on a watch, which keeps it in the tables of firewalls.
    Keepalive {
        stream: StreamId,
        interval_ms: u32,
    },
    /// The last write on a watch.
    Unwatch {
        stream: StreamId,
    },
    Connect {
        stream: StreamId,
        to: Addr,
    },
    Write {
        stream: StreamId,
    },
    Finish {
        stream: StreamId,
    },
    Abort {
        stream: StreamId,
        /// Set if this side has finished. The abort is obsolete once the peer finishes, too.
        finished: bool,
    },
}

/// A member and the observed source of its datagram. Responses go there, never to an address in a message.
#[derive(Clone)]
pub(crate) struct Recipient {
    pub(crate) addr: Addr,
    pub(crate) id: MemberId,
}

impl Recipient {
    pub(crate) fn new(id: MemberId, from: &Addr) -> Self {
        Self { addr: from.clone(), id }
    }

    /// Returns a recipient with an unknown id. Every node accepts the destination of its frames.
    pub(crate) const fn unknown(addr: Addr) -> Self {
        Self { addr, id: MemberId::from_bytes([0; 8]) }
    }
}

/// Whether gossip is added to a datagram.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Piggyback {
    Allowed,
    /// The recipient must not receive more bytes than it sent.
    Forbidden,
    /// Gossip is forbidden, and the datagram is limited to this length in bytes.
    MaxLen(usize),
}

/// Request that a peer may challenge before it responds.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Query {
    Ping,
    PingReq {
        target: MemberId,
    },
    /// A ping that only introduces this node, so that the peer accepts a claim about a member afterwards.
    Hello {
        about: Option<MemberIndex>,
    },
    /// The same, so that the peer accepts a hint.
    Hint {
        member: MemberId,
        epoch: Epoch,
    },
}

impl Query {
    /// Writes the message that follows an echo: the request again, or the claim after an introduction.
    pub(crate) fn write(
        self,
        nonce: Nonce,
        fingerprint: Fingerprint,
        table: &Table,
        frame: &mut FrameWriter<'_>,
    ) -> bool {
        match self {
            Self::Ping => frame.push(&Message::Ping(Ping { nonce, fingerprint })),
            Self::PingReq { target } => frame.push(&Message::PingReq(PingReq { nonce, target })),
            Self::Hint { member, epoch } => frame.push_watch(WatchMessage::Exit { member, epoch }),
            Self::Hello { about } => {
                let row = about.and_then(|about| table.get(about));
                row.is_some_and(|row| frame.push(&Message::Claim(claim_of(&row))))
            }
        }
    }
}

/// Purpose of a ping. It is encoded in the nonce, so that an ack is dispatched without a search through all open
/// requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PingPurpose {
    Probe,
    /// The last probe of a suspect before it is declared dead.
    FinalProbe,
    /// A ping on behalf of another member.
    Relay,
    /// Asks a member to confirm a claim about itself.
    Check,
    /// Asks which of two nodes with one name a member knows.
    Poll,
    /// Checks if a lost member is back.
    Reconnect,
    /// Introduces this node.
    Hello,
    /// Checks whether a member responds whose address refuses connections.
    Exit,
}

impl PingPurpose {
    /// In the order of the discriminants.
    const ALL: [Self; 8] = [
        Self::Probe,
        Self::FinalProbe,
        Self::Relay,
        Self::Check,
        Self::Poll,
        Self::Reconnect,
        Self::Hello,
        Self::Exit,
    ];
    /// Bits of the nonce that hold the purpose. The others are random.
    const MASK: u64 = 7;

    /// Returns a new nonce for a ping with this purpose.
    pub(crate) fn nonce(self, rng: &mut Rng) -> Nonce {
        Nonce::from_u64(rng.u64() & !Self::MASK | self as u64)
    }

    pub(crate) fn of(nonce: Nonce) -> Option<Self> {
        Self::ALL.get(usize::try_from(nonce.get() & Self::MASK).ok()?).copied()
    }
}

/// Output in the order in which it was added.
pub(crate) struct Outbox(VecDeque<Outgoing>);

impl Outbox {
    pub(crate) fn new() -> Self {
        Self(VecDeque::new())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the driver has not yet taken a ping or ping request with this nonce.
    pub(crate) fn holds_query(&self, nonce: Nonce) -> bool {
        self.0.iter().any(|outgoing| outgoing.query() == Some(nonce))
    }

    #[inline]
    pub(crate) fn has_room_for(&self, outgoing: &Outgoing) -> bool {
        self.0.len() < outgoing.queue_limit()
    }

    /// Adds a datagram, or a step of a stream. Steps need no limit: streams are few, and each has one step in progress.
    #[inline]
    pub(crate) fn push(&mut self, outgoing: Outgoing) {
        self.0.push_back(outgoing);
    }

    #[inline]
    pub(crate) fn pop(&mut self) -> Option<Outgoing> {
        self.0.pop_front()
    }

    pub(crate) fn push_front(&mut self, outgoing: Outgoing) {
        self.0.push_front(outgoing);
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }

    /// Drops output to or about a member, because its index may be reused.
    pub(crate) fn forget_member(&mut self, forgotten: MemberIndex) {
        self.0.retain(|outgoing| outgoing.member() != Some(forgotten));
    }

    /// Drops output for a stream that has ended: the driver no longer knows it.
    pub(crate) fn on_stream(&mut self, id: StreamId, input: &StreamInput<'_>) {
        match input {
            StreamInput::Failed => self.0.retain(|outgoing| outgoing.stream() != Some(id)),
            StreamInput::Finished => self.0.retain(
                |outgoing| !matches!(outgoing, Outgoing::Abort { stream, finished: true } if *stream == id),
            ),
            _ => {}
        }
    }
}

impl Outgoing {
    /// Maximum length of the queue for adding this.
    fn queue_limit(&self) -> usize {
        match self {
            Self::Ack { .. }
            | Self::Nack { .. }
            | Self::Introduction { .. }
            | Self::Challenge { .. }
            | Self::Echo { .. }
            | Self::Correction { .. }
            | Self::Register { .. }
            | Self::Bans { .. }
            | Self::BanOfRecipient { .. }
            | Self::Hint { .. }
            | Self::ChannelRecords { .. }
            | Self::Records(_) => RESPONSES_MAX,
            Self::Payload { .. } => PAYLOADS_MAX,
            _ => OUTBOX_MAX,
        }
    }

    /// Nonce of a ping or ping request.
    fn query(&self) -> Option<Nonce> {
        match *self {
            Self::Ping { nonce, .. }
            | Self::PingWithClusterKey { nonce, .. }
            | Self::PaddedPing { nonce, .. }
            | Self::PingReq { nonce, .. }
            | Self::PingAddr { nonce, .. } => Some(nonce),
            Self::ClaimAboutRecipient { nonce, .. } => nonce,
            _ => None,
        }
    }

    /// The member whose row is needed to compose this.
    fn member(&self) -> Option<MemberIndex> {
        match *self {
            Self::Ping { to, .. }
            | Self::PingWithClusterKey { to, .. }
            | Self::PaddedPing { to, .. }
            | Self::PingReq { to, .. }
            | Self::Gossip { to, .. }
            | Self::ClaimAboutRecipient { to, .. }
            | Self::Digest { to }
            | Self::ChannelDigest { to }
            | Self::ChannelRecords { to, .. }
            | Self::Hint { to, .. }
            | Self::Payload { to, .. } => Some(to),
            Self::Introduction { about, .. } | Self::Correction { about, .. } => Some(about),
            Self::Register { to, .. } => Some(to),
            Self::Records(ref transfer) => Some(transfer.to),
            _ => None,
        }
    }

    fn stream(&self) -> Option<StreamId> {
        match *self {
            Self::Connect { stream, .. }
            | Self::Write { stream }
            | Self::Keepalive { stream, .. }
            | Self::Unwatch { stream }
            | Self::Finish { stream }
            | Self::Abort { stream, .. } => Some(stream),
            _ => None,
        }
    }
}

/// The records of some buckets for a member, in one or more datagrams.
#[derive(Clone, Copy)]
pub(crate) struct Transfer {
    pub(crate) to: MemberIndex,
    walk: Walk,
    /// Buckets that are requested from the member afterwards.
    want: Option<Buckets>,
    /// Set until the claim of this node is written, if that precedes the records.
    pub(crate) introduces_sender: bool,
    pub(crate) datagrams_left: usize,
}

impl Transfer {
    pub(crate) fn new(to: MemberIndex, buckets: Buckets, want: Option<Buckets>) -> Self {
        let datagrams_left = TRANSFER_DATAGRAMS_MAX + 1;
        Self { to, walk: Walk::new(buckets), want, introduces_sender: false, datagrams_left }
    }

    /// Fills a datagram with the next records. Returns their number, and whether the transfer is complete.
    pub(crate) fn fill(
        &mut self,
        table: &Table,
        registers: &Registers,
        frame: &mut FrameWriter<'_>,
    ) -> (u64, bool) {
        if core::mem::take(&mut self.introduces_sender) {
            let _fits = frame.push(&Message::Claim(claim_of(&table.local())));
        }
        let to = table.get(self.to).map(|row| row.id);
        let count = write_records(table, registers, to, &mut self.walk, frame);
        if self.walk.at(table.buckets()).is_some() {
            return (count, false);
        }
        let is_complete = self.want.is_none_or(|buckets| {
            let sums = table.buckets().sums(buckets);
            frame.push(&Message::Want(Want { buckets, sums: sums.bytes() }))
        });
        (count, is_complete)
    }
}

/// Fills a frame with the next claims and registers of a walk, and returns their number.
pub(crate) fn write_records(
    table: &Table,
    registers: &Registers,
    to: Option<MemberId>,
    walk: &mut Walk,
    frame: &mut FrameWriter<'_>,
) -> u64 {
    let mut count = 0;
    while let Some((member, number)) = walk.at(table.buckets()) {
        match record(table, registers, to, member, number) {
            None => walk.next_member(),
            Some(record) if frame.push(&record) => {
                walk.next_record();
                count += 1;
            }
            Some(_) => break,
        }
    }
    count
}

/// Returns the claim about a member for `number` 0, and its registers for the following numbers.
fn record<'a>(
    table: &'a Table,
    registers: &'a Registers,
    to: Option<MemberId>,
    member: MemberIndex,
    number: usize,
) -> Option<Message<'a>> {
    // A member that had failed or left before this node learned of it is sent only to the member itself. Otherwise
    // tombstones would circulate forever.
    let row = table.get(member).filter(|row| row.announced || to == Some(row.id))?;
    let Some(number) = number.checked_sub(1) else { return Some(Message::Claim(claim_of(&row))) };
    let register = registers.get(*row.registers().places().get(number)?)?;
    message_of(register, table).map(Message::Register)
}

/// Returns whether the records of these buckets fit the datagrams of one response.
pub(crate) fn fit_datagrams(table: &Table, buckets: Buckets, config: &Config) -> bool {
    // Two consecutive datagrams hold more than one full datagram, because the first record of the second did not fit
    // the first. So half of the total size is always enough.
    let room = (usize::from(config.datagram_limit) - FRAME_OVERHEAD) * TRANSFER_DATAGRAMS_MAX / 2;
    let members = table.buckets().count(buckets);
    members <= room / RECORD_OVERHEAD && {
        let rows = buckets.iter().flat_map(|bucket| table.buckets().members(bucket).iter());
        rows.filter_map(|member| table.get(member)).map(records_size).sum::<usize>() <= room
    }
}

/// Returns the first of these buckets, as many as fit the datagrams of one response. One that is too large by itself does
/// not hold up the others.
pub(crate) fn buckets_that_fit(table: &Table, buckets: Buckets, config: &Config) -> Buckets {
    let mut fitting = Buckets::default();
    for bucket in buckets.iter() {
        let more = fitting.iter().chain([bucket]).collect();
        if fit_datagrams(table, more, config) {
            fitting = more;
        } else if !fitting.is_empty() {
            break;
        }
    }
    fitting
}

/// Upper bound of the size of a member's records, in bytes.
fn records_size(row: RowRef<'_>) -> usize {
    let name = row.name.as_str().len();
    let path = match row.addr_ref() {
        AddrRef::UnixPath(path) | AddrRef::UnixAbstract(path) => path.len(),
        AddrRef::V4(..) | AddrRef::V6(..) => 0,
    };
    let registers = row.registers();
    RECORD_OVERHEAD + name + path + registers.places().len() * (RECORD_OVERHEAD + name) + registers.bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_nonce_is_unique_and_contains_its_purpose() {
        let mut rng = Rng::new([1; 32]);
        for purpose in PingPurpose::ALL {
            let [first, second] = [(); 2].map(|()| purpose.nonce(&mut rng));
            assert_eq!([first, second].map(PingPurpose::of), [Some(purpose); 2]);
            assert_ne!(first, second);
        }
    }
}
