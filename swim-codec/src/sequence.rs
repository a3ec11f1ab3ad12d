//! Epochs, incarnations and frame sequences, and their assignment to frames.

use core::fmt;

use crate::frame::Header;
use crate::id::{ClusterId, Destination, MemberId};
use crate::limits::U48_MAX;

/// Number of a member's start: 0 to 2⁴⁸ - 1, and larger after each restart.
///
/// Milliseconds since 1970 are suitable, and last until the year 10 889. See [`Epoch::after`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(transparent))]
pub struct Epoch(u64);

impl Epoch {
    /// The largest epoch: 2⁴⁸ - 1.
    pub const MAX: Self = Self(U48_MAX);

    /// Creates an epoch; `None` if `value` is larger than [`Epoch::MAX`].
    #[must_use]
    pub const fn new(value: u64) -> Option<Self> {
        if value <= U48_MAX { Some(Self(value)) } else { None }
    }

    /// Returns the next epoch; `None` after [`Epoch::MAX`].
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        Self::new(self.0.saturating_add(1))
    }

    /// Returns the epoch for a start at `now_ms`, in milliseconds since 1970; `None` after [`Epoch::MAX`].
    ///
    /// If the clock went back, it is the successor of `last`, the previous epoch of this member. So no epoch is used
    /// twice if the previous one is stored durably; without it, uniqueness depends on the clock.
    #[must_use]
    pub fn after(last: Option<Self>, now_ms: u64) -> Option<Self> {
        let min = last.map_or(Some(Self::default()), Self::next)?;
        Self::new(now_ms.max(min.0))
    }

    pub(crate) const fn from_be_bytes(bytes: [u8; 6]) -> Self {
        Self(u48_from_be_bytes(bytes))
    }

    pub(crate) const fn to_be_bytes(self) -> [u8; 6] {
        u48_to_be_bytes(self.0)
    }
}

impl From<Epoch> for u64 {
    fn from(epoch: Epoch) -> Self {
        epoch.0
    }
}

impl TryFrom<u64> for Epoch {
    type Error = EpochTooLarge;

    fn try_from(value: u64) -> Result<Self, EpochTooLarge> {
        Self::new(value).ok_or(EpochTooLarge)
    }
}

/// The error when converting a number larger than [`Epoch::MAX`] to an [`Epoch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an epoch is at most {U48_MAX}")]
pub struct EpochTooLarge;

/// Number that a member raises to refute a suspicion (SWIM §4.2). Each epoch starts with 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(transparent))]
pub struct Incarnation(u64);

impl Incarnation {
    /// Creates an incarnation from any number.
    #[must_use]
    pub const fn new(value: u64) -> Self {
        Self(value)
    }

    /// Returns the next incarnation; `u64::MAX` is followed by itself.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

/// Number of a frame within an epoch of its sender: 1 to 2⁴⁸ - 1, increasing by one.
///
/// Epoch and sequence are the nonce of the frame, which must never repeat under one key. So a sender starts at a
/// [random](Self::drawn) sequence, and stops when it runs out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sequence(u64);

impl Sequence {
    /// The smallest sequence: 1.
    pub const FIRST: Self = Self(1);
    /// The largest sequence: 2⁴⁸ - 1.
    pub const MAX: Self = Self(U48_MAX);
    /// The largest sequence of a datagram once links are in use. The last quarter of the range, 2⁴⁶ sequences, belongs
    /// to links; at least as many remain for datagrams, because the first one is below 2⁴⁷.
    pub(crate) const DATAGRAM_MAX: Self = Self(U48_MAX - (1 << 46));

    /// Creates a sequence; `None` for 0 and above [`Sequence::MAX`].
    #[must_use]
    pub const fn new(value: u64) -> Option<Self> {
        if value >= 1 && value <= U48_MAX { Some(Self(value)) } else { None }
    }

    /// Returns the first sequence of an epoch, from 64 fresh random bits: 1 to 2⁴⁷ - 1, so that at least 2⁴⁷ frames can
    /// follow.
    #[must_use]
    pub const fn drawn(random: u64) -> Self {
        let value = random >> 17;
        if value == 0 { Self::FIRST } else { Self(value) }
    }

    /// Returns the next sequence; `None` after [`Sequence::MAX`].
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        Self::new(self.0.saturating_add(1))
    }

    pub(crate) const fn from_be_bytes(bytes: [u8; 6]) -> Option<Self> {
        Self::new(u48_from_be_bytes(bytes))
    }

    pub(crate) const fn to_be_bytes(self) -> [u8; 6] {
        u48_to_be_bytes(self.0)
    }
}

macro_rules! numbers {
    ($($number:ident)+) => {$(
        impl $number {
            /// Returns it as a number.
            #[must_use]
            pub const fn get(self) -> u64 {
                self.0
            }
        }

        impl fmt::Display for $number {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    )+};
}

numbers!(Epoch Incarnation Sequence);

const fn u48_to_be_bytes(value: u64) -> [u8; 6] {
    let [_, _, low @ ..] = value.to_be_bytes();
    low
}

const fn u48_from_be_bytes([a, b, c, d, e, f]: [u8; 6]) -> u64 {
    // Compiles to one load of four bytes and one of two, unlike an array of eight that is filled byte by byte.
    (u32::from_be_bytes([a, b, c, d]) as u64) << 16 | u16::from_be_bytes([e, f]) as u64
}

/// Creates the headers of all frames of one sender, each with its own sequence.
///
/// A repeated pair of epoch and sequence would look like a replay to receivers, and with an encrypting suite it could
/// reveal the content of both frames. So this type is not `Clone`; create it with a new [`Epoch`] and a random first
/// sequence, which protects the nonce even if an epoch is used twice.
#[derive(Debug)]
pub struct Headers {
    cluster: ClusterId,
    sender: MemberId,
    epoch: Epoch,
    first: Sequence,
    next: Option<Sequence>,
    /// The last sequence available to datagrams.
    last: Sequence,
    /// Set while links are in use; they have their own range above `last`.
    next_on_link: Option<Sequence>,
}

impl Headers {
    /// Creates the headers of `sender` in `epoch`, starting with the sequence `first`; see [`Sequence::drawn`].
    #[must_use]
    pub const fn new(cluster: ClusterId, sender: MemberId, epoch: Epoch, first: Sequence) -> Self {
        Self { cluster, sender, epoch, first, next: Some(first), last: Sequence::MAX, next_on_link: None }
    }

    /// Returns the header of the next frame; `None` once all sequences are used.
    pub const fn next(&mut self, destination: Destination) -> Option<Header> {
        let Some(sequence) = self.next else { return None };
        self.next = if sequence.get() < self.last.get() { sequence.next() } else { None };
        let Self { cluster, sender, epoch, .. } = *self;
        Some(Header { cluster, sender, epoch, sequence, destination })
    }

    /// Returns whether [`next`](Self::next) has returned this header, in whatever epoch. Another node with the same name
    /// starts with another random sequence.
    #[must_use]
    pub fn has_assigned(&self, header: &Header) -> bool {
        let end = self.next.unwrap_or(Sequence::MAX);
        header.sender == self.sender && (self.first..end).contains(&header.sequence)
    }

    /// Reserves the last quarter of the sequences for links, starting at a position chosen by the 64 bits of `random`.
    ///
    /// A link carries many frames. If it shared the range of the datagrams, a datagram overtaken by a thousand of them
    /// would be [too old](crate::Freshness::TooOld).
    pub const fn begin_links(&mut self, random: u64) {
        self.last = Sequence::DATAGRAM_MAX;
        // 45 random bits skip at most half of the range.
        self.next_on_link = Sequence::new(self.last.get().saturating_add(1).saturating_add(random >> 19));
    }

    /// Returns the header of the next frame on a link; `None` before [`begin_links`](Self::begin_links), and once all
    /// sequences of links are used.
    pub const fn next_on_link(&mut self, destination: Destination) -> Option<Header> {
        let Some(sequence) = self.next_on_link else { return None };
        self.next_on_link = sequence.next();
        let Self { cluster, sender, epoch, .. } = *self;
        Some(Header { cluster, sender, epoch, sequence, destination })
    }

    /// Changes the epoch of all further headers. Sequences continue, so the nonces stay unique even if the epoch was
    /// used before.
    pub const fn set_epoch(&mut self, epoch: Epoch) {
        self.epoch = epoch;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: MemberId = MemberId::from_bytes([1; 8]);

    fn headers(first: Sequence) -> Headers {
        Headers::new(ClusterId::from_name("c"), ID, Epoch::default(), first)
    }

    #[test]
    fn sequences_increase_by_one() {
        for first in [Sequence::FIRST, Sequence::drawn(u64::MAX)] {
            let mut headers = headers(first);
            assert_eq!(headers.next(Destination::UNKNOWN).unwrap().sequence, first);
            assert_eq!(headers.next(Destination::UNKNOWN).unwrap().sequence.get(), first.get() + 1);
        }
    }

    #[test]
    fn there_is_no_header_after_the_last_sequence() {
        let mut headers = headers(Sequence::MAX);
        assert_eq!(headers.next(ID.destination()).unwrap().sequence, Sequence::MAX);
        assert_eq!(headers.next(ID.destination()), None);
        assert_eq!(headers.next(ID.destination()), None);
    }

    #[test]
    fn headers_that_were_assigned_are_recognised() {
        let mut headers = headers(Sequence::drawn(9 << 18));
        let first = headers.next(Destination::UNKNOWN).unwrap();
        let later = Header { sequence: first.sequence.next().unwrap(), ..first };
        assert!(headers.has_assigned(&first) && !headers.has_assigned(&later));
        headers.set_epoch(Epoch::new(7).unwrap());
        assert!(headers.has_assigned(&first));
        assert!(!headers.has_assigned(&Header { sender: MemberId::from_bytes([2; 8]), ..first }));
    }

    #[test]
    fn links_and_datagrams_share_no_sequence() {
        for random in [0, u64::MAX] {
            let mut headers = headers(Sequence::DATAGRAM_MAX);
            assert_eq!(headers.next_on_link(Destination::UNKNOWN), None);
            headers.begin_links(random);
            let on_link = headers.next_on_link(Destination::UNKNOWN).unwrap().sequence;
            assert_eq!(headers.next_on_link(Destination::UNKNOWN).unwrap().sequence.get(), on_link.get() + 1);
            assert!(on_link > Sequence::DATAGRAM_MAX && on_link.get() < Sequence::MAX.get() - (1 << 44));
            assert_eq!(headers.next(Destination::UNKNOWN).unwrap().sequence, Sequence::DATAGRAM_MAX);
            assert_eq!(headers.next(Destination::UNKNOWN), None);
        }
    }

    #[test]
    fn sequences_continue_across_a_change_of_the_epoch() {
        let (mut headers, later) = (headers(Sequence::FIRST), Epoch::new(7).unwrap());
        let before = headers.next(Destination::UNKNOWN).unwrap();
        headers.set_epoch(later);
        let after = headers.next(Destination::UNKNOWN).unwrap();
        assert_eq!((after.epoch, Some(after.sequence)), (later, before.sequence.next()));
    }

    #[test]
    fn at_least_half_of_all_sequences_follow_the_first_one() {
        assert_eq!(Sequence::drawn(0), Sequence::FIRST);
        assert_eq!(Sequence::drawn(1 << 18).get(), 2);
        assert_eq!(Sequence::drawn(u64::MAX).get(), (1 << 47) - 1);
    }
}
