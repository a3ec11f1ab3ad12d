//! Counters of network traffic, and the work in progress.

use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use swim_codec::Addr;

/// Counters since the start of a node. They saturate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// Total delay of calls behind the node's deadlines. It grows when the process gets no processor time, or the
    /// driver is busy.
    pub late: Duration,
    /// Datagrams handed to the driver.
    pub datagrams_sent: u64,
    /// Bytes of these datagrams.
    pub datagram_bytes_sent: u64,
    /// Bytes of datagrams to members in another [zone](crate::Member::zone), within `datagram_bytes_sent`.
    pub other_zone_bytes_sent: u64,
    /// Datagrams received, including dropped ones.
    pub datagrams_received: u64,
    /// Bytes of these datagrams.
    pub datagram_bytes_received: u64,
    /// Datagrams sent only for gossip, within `datagrams_sent`.
    pub gossip_sent: u64,
    /// Probes started.
    pub probes: u64,
    /// Probes for which helpers were asked.
    pub probes_indirect: u64,
    /// Probes for which a stream was opened.
    pub probes_by_stream: u64,
    /// Probes without any answer.
    pub probes_failed: u64,
    /// Round trips of pings that were acked directly.
    pub round_trips: Histogram,
    /// Refutations that this node sent.
    pub refutations: u64,
    /// Claims that changed the table.
    pub claims_adopted: u64,
    /// Registers that changed the table.
    pub registers_adopted: u64,
    /// Digests sent, to find where tables differ.
    pub digests_sent: u64,
    /// Claims and registers that were sent because tables differed, in datagrams and over streams.
    pub records_sent: u64,
    /// Table exchanges over a stream that were completed, in either role.
    pub syncs: u64,
    dropped: Dropped,
    /// Source of the last dropped datagram, for reasons that a change at the sender can resolve.
    sources: Vec<(DropReason, Addr)>,
}

/// Counters in the order of [`DropReason::ALL`].
#[derive(Clone, Debug, PartialEq, Eq)]
struct Dropped([u64; DropReason::ALL.len()]);

impl Default for Dropped {
    fn default() -> Self {
        Self([0; DropReason::ALL.len()])
    }
}

impl Stats {
    /// Returns how often something was dropped for this reason.
    #[must_use]
    pub fn dropped(&self, reason: DropReason) -> u64 {
        self.dropped.0[reason as usize]
    }

    /// Returns the source of the last datagram that was dropped for this reason, if a change at the sender can resolve
    /// it, such as another key.
    #[must_use]
    pub fn dropped_from(&self, reason: DropReason) -> Option<&Addr> {
        self.sources.iter().find(|(known, _)| *known == reason).map(|(_, from)| from)
    }

    /// Returns all reasons, with their counts.
    pub fn drops(&self) -> impl Iterator<Item = (DropReason, u64)> {
        DropReason::ALL.into_iter().map(|reason| (reason, self.dropped(reason)))
    }

    pub(crate) fn drop(&mut self, reason: DropReason) {
        add(&mut self.dropped.0[reason as usize], 1);
    }

    /// Records where dropped input came from; [`drop`](Self::drop) counts it.
    #[cold]
    pub(crate) fn record_source(&mut self, reason: DropReason, from: &Addr) {
        match self.sources.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, last)) if last == from => {}
            Some((_, last)) => last.clone_from(from),
            None => self.sources.push((reason, from.clone())),
        }
    }

    pub(crate) fn sent(&mut self, bytes: usize) {
        add(&mut self.datagrams_sent, 1);
        add(&mut self.datagram_bytes_sent, bytes as u64);
    }

    pub(crate) fn received(&mut self, bytes: usize) {
        add(&mut self.datagrams_received, 1);
        add(&mut self.datagram_bytes_received, bytes as u64);
    }
}

/// Adds to a counter, which saturates.
pub(crate) fn add(counter: &mut u64, by: u64) {
    *counter = counter.saturating_add(by);
}

/// Defines the enum, `ALL` and `as_str`. New reasons come last, because programs may use the numbers.
macro_rules! drop_reasons {
    ($($(#[$doc:meta])+ $reason:ident = $text:literal,)+) => {
        /// Reason for which input or output was dropped.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum DropReason {
            $($(#[$doc])+ $reason,)+
        }

        impl DropReason {
            /// All reasons, in the order of their declaration.
            pub const ALL: [Self; [$($text),+].len()] = [$(Self::$reason),+];

            /// Returns the reason as text: `bad tag`, `foreign cluster`. The texts are stable, because programs read
            /// them.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$reason => $text,)+
                }
            }
        }
    };
}

drop_reasons! {
    /// Shorter than an empty frame.
    TooShort = "too short",
    /// The first bytes are not those of a swim frame.
    BadMagic = "bad magic",
    /// The frame has an unknown version or seal.
    UnknownVersion = "unknown version",
    /// The frame is plain, and this node accepts only sealed frames.
    PlainRefused = "plain refused",
    /// The frame is sealed, and this node has no key.
    SealedRefused = "sealed refused",
    /// The frame belongs to another cluster.
    ForeignCluster = "foreign cluster",
    /// The frame is sealed with an unknown key.
    UnknownKey = "unknown key",
    /// The tag does not match: the frame is forged or damaged.
    BadTag = "bad tag",
    /// Not checked, because many frames with a wrong tag had come from that address within a second, and no
    /// member is known there.
    TooManyForged = "too many forged",
    /// The frame is for another node.
    WrongDestination = "wrong destination",
    /// The frame was received before.
    Replayed = "replayed",
    /// The frame is too old to tell whether it is a replay.
    TooOld = "too old",
    /// The frame is from an earlier epoch of its sender.
    EarlierEpoch = "earlier epoch",
    /// The sender has not proved yet that it sends now: it was challenged, and its messages were ignored.
    Unproven = "unproven",
    /// A stream began with the echo of another challenge than its own: a recording of another stream.
    BadEcho = "bad echo",
    /// The frame names this node as its sender, which did not send it in this epoch.
    OwnFrame = "own frame",
    /// The frame was authentic, but a message in it was not well-formed.
    Malformed = "malformed",
    /// A message is not expected there, such as a ping on a sync stream.
    OutOfPlace = "out of place",
    /// A response without a request, or from another member than the one that was asked.
    UnexpectedAnswer = "unexpected answer",
    /// A request to ping an unknown member.
    UnknownTarget = "unknown target",
    /// More relayed pings than this node handles at a time.
    TooManyRelays = "too many relays",
    /// An incarnation that is implausibly far above the known one.
    ImplausibleIncarnation = "implausible incarnation",
    /// An epoch that is implausibly far above this node's own: 70 years, if epochs are milliseconds.
    ImplausibleEpoch = "implausible epoch",
    /// A register's stamp that is implausibly large.
    ImplausibleStamp = "implausible stamp",
    /// A coordinate that is not finite, or farther away than any member can be.
    ImplausibleCoordinate = "implausible coordinate",
    /// A new member, but the table is full of live members, or its id is that of another name.
    TableFull = "table full",
    /// A new member, whose introducer has reached its limit for this minute.
    TooManyNewcomers = "too many newcomers",
    /// A register of an unknown member.
    UnknownOwner = "unknown owner",
    /// A register of an unknown, later epoch of its owner. Anti-entropy sends it again.
    UnknownEpoch = "unknown epoch",
    /// A register in the name of this node that another member wrote. This node overwrites it.
    ForeignRegister = "foreign register",
    /// A register beyond the limit of its owner.
    TooManyRegisters = "too many registers",
    /// An inbound stream beyond the limit of this node.
    TooManyStreams = "too many streams",
    /// An inbound stream from an address that has reached its limit.
    TooManyStreamsFromAddress = "too many streams from address",
    /// An inbound stream below the minimum rate.
    SlowStream = "slow stream",
    /// The length prefix of a frame on a stream is out of range.
    FrameTooLong = "frame too long",
    /// Output beyond the limit of the queue to the driver.
    OutboxFull = "outbox full",
    /// Anti-entropy from another address than the known one of the sender.
    UnknownAddress = "unknown address",
    /// More digests than this node answers per gossip interval.
    TooManyDigests = "too many digests",
    /// A claim that a member has moved, although it responds at its known address, or one of too many such claims.
    NameTaken = "name taken",
    /// A claim that a member has left, which the member did not confirm.
    FalseLeave = "false leave",
    /// A suspicion of a member that refuted another one recently, and responds.
    FalseAccusation = "false accusation",
    /// The frame is sealed with the key of a pair, and this node does not have the sender's certificate.
    Unmet = "unmet",
    /// The sender has no identity, which this node requires.
    NoIdentity = "no identity",
    /// A certificate or ban without a signature of the cluster's operator.
    BadSignature = "bad signature",
    /// The sender is banned, or its claim is about a banned member.
    Banned = "banned",
    /// A frame of this node came back to it. The address that it was sent to, see [`Stats::dropped_from`], leads to
    /// this node, so the member that advertises it cannot be reached there.
    LoopedBack = "looped back",
    /// A sign that a process has ended, while too many others are being checked. Probes detect that failure.
    TooManyExits = "too many exits",
    /// A new state channel beyond the limit of this node.
    TooManyChannels = "too many channels",
}

impl fmt::Display for DropReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Work that a node has in progress: for monitoring, and to find leaks. Every field is bounded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// Claims to gossip, at most one for each member.
    pub claims: usize,
    /// Registers to gossip, at most one for each key of each member.
    pub registers: usize,
    /// Open streams, including connection attempts: at most 255.
    pub streams: usize,
    /// Relayed pings without an ack: at most 64.
    pub relays: usize,
    /// Deadlines: one for each suspected, dead or left member, each stream, relay and check, and up to twelve others.
    pub deadlines: usize,
}

/// Histogram of times, such as round trips.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    /// Number of times in each bucket; the last one is for times above all bounds.
    counts: [u64; Self::BOUNDS.len() + 1],
    sum: Duration,
}

impl Histogram {
    /// Upper bounds of the buckets, inclusive.
    pub const BOUNDS: [Duration; 15] = [
        Duration::from_micros(100),
        Duration::from_micros(250),
        Duration::from_micros(500),
        Duration::from_millis(1),
        Duration::from_micros(2_500),
        Duration::from_millis(5),
        Duration::from_millis(10),
        Duration::from_millis(25),
        Duration::from_millis(50),
        Duration::from_millis(100),
        Duration::from_millis(250),
        Duration::from_millis(500),
        Duration::from_secs(1),
        Duration::from_millis(2_500),
        Duration::from_secs(5),
    ];

    /// Returns each of [`BOUNDS`](Self::BOUNDS) with the number of times up to it.
    pub fn buckets(&self) -> impl Iterator<Item = (Duration, u64)> {
        let sums = self.counts.iter().scan(0u64, |sum, count| {
            *sum = sum.saturating_add(*count);
            Some(*sum)
        });
        Self::BOUNDS.into_iter().zip(sums)
    }

    /// Returns the number of times, including those above all bounds.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.counts.iter().copied().fold(0, u64::saturating_add)
    }

    /// Returns the sum of all times.
    #[must_use]
    pub fn sum(&self) -> Duration {
        self.sum
    }

    /// Counts one time.
    pub fn add(&mut self, time: Duration) {
        let count = &mut self.counts[Self::BOUNDS.partition_point(|bound| *bound < time)];
        *count = count.saturating_add(1);
        self.sum = self.sum.saturating_add(time);
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn a_time_counts_for_each_bound_that_it_does_not_exceed() {
        let mut histogram = Histogram::default();
        for micros in [1, 100, 101, 5_000_000, 5_000_001] {
            histogram.add(Duration::from_micros(micros));
        }
        let counts: Vec<u64> = histogram.buckets().map(|(_, count)| count).collect();
        assert_eq!(counts, [2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4]);
        assert_eq!((histogram.count(), histogram.sum()), (5, Duration::from_micros(10_000_203)));
    }
}
