//! Replay protection: a sliding window for each known sender, and challenges for unknown ones.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::{fmt, mem};

use hmac::{Hmac, Mac};
use sha2::Sha256;

use crate::addr::{Addr, AddrRef};
use crate::frame::Header;
use crate::id::{Hex, MemberId};
use crate::key::hmac;
use crate::sequence::{Epoch, Sequence};

/// Detects replayed frames of a bounded number of senders, with about 200 bytes for each.
///
/// Pass only authenticated frames, those with a [`Frame::key`](crate::Frame::key). A forged plain frame with the
/// largest sequence would block the member that it names.
///
/// A sender is unknown until it is [admitted](Self::admit), because any of its frames may have been recorded before
/// this receiver started. When the capacity is reached, a sender without recent frames is evicted, and must be admitted
/// again.
#[derive(Debug)]
pub struct Windows {
    capacity: usize,
    /// Position of each sender in `entries`.
    positions: BTreeMap<MemberId, usize>,
    entries: Vec<Entry>,
    /// Position in `entries` where the next eviction starts (the CLOCK algorithm).
    hand: usize,
}

#[derive(Debug)]
struct Entry {
    sender: MemberId,
    epoch: Epoch,
    window: Window,
    /// Set by each fresh frame, and cleared when the hand passes.
    is_recent: bool,
}

/// The result of checking a frame for replays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Freshness {
    /// The frame is new.
    Fresh,
    /// The sender is unknown, or known with an earlier epoch only. The frame may be a recording, so the sender must
    /// answer a [challenge](Challenger) first.
    Stranger,
    /// The frame was received before.
    Replayed,
    /// The frame is more than 1 024 sequences late, so it cannot be checked.
    TooOld,
    /// The sender is known with a later epoch.
    EarlierEpoch,
}

impl Windows {
    /// Creates windows for up to `capacity` senders, at least one. Twice the maximum number of members leaves room for
    /// members that restart under other names.
    #[must_use]
    pub const fn new(capacity: usize) -> Self {
        let capacity = if capacity == 0 { 1 } else { capacity };
        Self { capacity, positions: BTreeMap::new(), entries: Vec::new(), hand: 0 }
    }

    /// Raises the capacity to `capacity` senders. Never lowers it.
    pub fn make_room(&mut self, capacity: usize) {
        self.capacity = self.capacity.max(capacity);
    }

    /// Checks a frame, and records it if it is fresh.
    pub fn record(&mut self, header: &Header) -> Freshness {
        let position = self.positions.get(&header.sender);
        let Some(entry) = position.and_then(|&position| self.entries.get_mut(position)) else {
            return Freshness::Stranger;
        };
        if header.epoch > entry.epoch {
            return Freshness::Stranger;
        }
        if header.epoch < entry.epoch {
            return Freshness::EarlierEpoch;
        }
        match entry.window.record(header.sequence) {
            Seen::Yes => Freshness::Replayed,
            Seen::Unknown => Freshness::TooOld,
            Seen::No => {
                entry.is_recent = true;
                Freshness::Fresh
            }
        }
    }

    /// Like [`record`](Self::record), for a frame that proves that it is not a recording: its sender becomes known in
    /// this epoch. Frames that it sent earlier are not fresh.
    ///
    /// A frame that is [`TooOld`](Freshness::TooOld) restarts the window. Otherwise an attacker with the shared key
    /// could block a member forever, with one frame in its name that has the largest sequence.
    pub fn admit(&mut self, header: &Header) -> Freshness {
        let freshness = self.record(header);
        if !matches!(freshness, Freshness::Stranger | Freshness::TooOld) {
            return freshness;
        }
        self.return_to(header);
        Freshness::Fresh
    }

    /// Like [`admit`](Self::admit), but also accepts an earlier epoch than the known one, for a later epoch that turned
    /// out to be false. Frames of that later epoch are not fresh any more.
    pub fn return_to(&mut self, header: &Header) {
        let Header { sender, epoch, sequence, .. } = *header;
        let entry = Entry { sender, epoch, window: Window::new(sequence), is_recent: true };
        let known = self.positions.get(&sender).copied();
        let position = known.unwrap_or_else(|| self.free_position());
        self.positions.insert(sender, position);
        match self.entries.get_mut(position) {
            Some(previous) => *previous = entry,
            None => self.entries.push(entry),
        }
    }

    /// Removes the window of a sender, which must then be [admitted](Self::admit) again.
    pub fn forget(&mut self, sender: MemberId) {
        let Some(position) = self.positions.remove(&sender) else { return };
        self.entries.swap_remove(position);
        if let Some(moved) = self.entries.get(position) {
            self.positions.insert(moved.sender, position);
        }
    }

    /// Returns the highest sequence received in the current epoch of a sender; `None` if the sender is unknown.
    #[must_use]
    pub fn highest(&self, sender: MemberId) -> Option<Sequence> {
        let entry = self.entries.get(*self.positions.get(&sender)?)?;
        Some(entry.window.highest)
    }

    /// Returns whether a sender is known in any epoch.
    #[must_use]
    pub fn knows(&self, sender: MemberId) -> bool {
        self.positions.contains_key(&sender)
    }

    /// Returns the number of known senders.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether no sender is known.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns a position for a new sender, after evicting another one if the capacity is reached.
    fn free_position(&mut self) -> usize {
        if self.entries.len() < self.capacity {
            return self.entries.len();
        }
        // Ends within two rounds, because the first one clears every `is_recent`.
        loop {
            let position = self.hand;
            self.hand = position.saturating_add(1).checked_rem(self.capacity).unwrap_or(0);
            let Some(entry) = self.entries.get_mut(position) else { return position };
            if !mem::take(&mut entry.is_recent) {
                self.positions.remove(&entry.sender);
                return position;
            }
        }
    }
}

/// Size of a window, in sequences. Frames that arrive later than that cannot be checked.
const WINDOW: u64 = 1_024;
const BITS: u64 = u64::BITS as u64;
/// One word more than the window fills, because the highest sequence may be anywhere in its word.
const WORDS: usize = 17;

/// The sliding window of one epoch of a sender, with the ring of words of RFC 6479.
#[derive(Clone, Debug)]
struct Window {
    highest: Sequence,
    /// A ring of bits: sequence `s` has bit `s % 64` of word `s / 64 % WORDS`.
    words: [u64; WORDS],
}

/// Whether a sequence was received before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Seen {
    No,
    Yes,
    /// The sequence is below the window.
    Unknown,
}

impl Window {
    /// Creates a window in which `first` and all sequences before it are recorded.
    fn new(first: Sequence) -> Self {
        let below = bit(first.get()).wrapping_sub(1);
        let mut window = Self { highest: first, words: [u64::MAX; WORDS] };
        *window.word(first.get()) = below | bit(first.get());
        window
    }

    /// Records a sequence, and returns whether it was recorded before.
    fn record(&mut self, sequence: Sequence) -> Seen {
        if self.highest.get().saturating_sub(sequence.get()) >= WINDOW {
            return Seen::Unknown;
        }
        // Clear the words between the highest sequence so far and a higher one. A long jump passes the ring once only.
        let (last, next) = (self.highest.get() / BITS, sequence.get() / BITS);
        for word in (last.saturating_add(1)..=next).take(WORDS) {
            *self.word(word.saturating_mul(BITS)) = 0;
        }
        self.highest = self.highest.max(sequence);

        let sequence = sequence.get();
        let word = self.word(sequence);
        let is_recorded = *word & bit(sequence) != 0;
        *word |= bit(sequence);
        if is_recorded { Seen::Yes } else { Seen::No }
    }

    #[expect(
        clippy::indexing_slicing,
        clippy::arithmetic_side_effects,
        reason = "a remainder of WORDS, which is not 0"
    )]
    fn word(&mut self, sequence: u64) -> &mut u64 {
        &mut self.words[(sequence / BITS % WORDS as u64) as usize]
    }
}

const fn bit(sequence: u64) -> u64 {
    1 << (sequence % BITS)
}

const COOKIE_LEN: usize = 8;

/// The content of a [`Challenge`](crate::Challenge), which its [`Echo`](crate::Echo) must repeat. Eight bytes on the
/// wire.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Cookie([u8; COOKIE_LEN]);

impl Cookie {
    /// Creates a cookie from its bytes on the wire.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; COOKIE_LEN]) -> Self {
        Self(bytes)
    }

    /// Returns its bytes on the wire.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; COOKIE_LEN] {
        &self.0
    }
}

impl fmt::Debug for Cookie {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Hex(&self.0))
    }
}

/// Creates and verifies cookies without storing them, so that unknown senders cost no memory.
///
/// A cookie is a truncated HMAC-SHA256 under a secret of this receiver. It covers the time, the id, epoch and address
/// of the challenged sender, and the highest sequence received from it. So only a node that receives at that address
/// can return it, in the same epoch, within a limited time, and only until the window of the sender moves.
///
/// To rule out amplification, a challenge must not be longer than the frame that caused it: pass the length of the
/// received datagram to [`Keyring::frame`](crate::Keyring::frame) as the budget, and send nothing if the challenge does
/// not fit. It always fits if the frame had a ping.
pub struct Challenger(Hmac<Sha256>);

impl Challenger {
    /// Creates a challenger. `secret` must be random, and new after each restart.
    #[must_use]
    pub fn new(secret: [u8; 32]) -> Self {
        Self(hmac(&secret))
    }

    /// Returns the cookie for the sender of a frame with this `header` from the address `from`.
    ///
    /// `period` is the current time divided by the time allowed for an answer, and a cookie is valid for this period
    /// and the next. `highest` is [`Windows::highest`] of the sender. Because the cookie covers it, a recorded echo
    /// cannot move the window of a sender back later.
    #[must_use]
    pub fn cookie(&self, period: u64, highest: Option<Sequence>, header: &Header, from: &Addr) -> Cookie {
        let mac = self.mac(period, highest, header, from).finalize();
        let mut cookie = [0; COOKIE_LEN];
        cookie.iter_mut().zip(mac.as_bytes()).for_each(|(to, from)| *to = *from);
        Cookie(cookie)
    }

    /// Returns whether [`cookie`](Self::cookie) returned this cookie for the same sender, in this period or the
    /// previous one. Compares in constant time.
    #[must_use]
    pub fn verify(
        &self,
        cookie: Cookie,
        period: u64,
        highest: Option<Sequence>,
        header: &Header,
        from: &Addr,
    ) -> bool {
        let is_from =
            |period| self.mac(period, highest, header, from).verify_truncated_left(&cookie.0).is_ok();
        // Not `||`, which would reveal the period by the time it takes.
        is_from(period) | is_from(period.wrapping_sub(1))
    }

    fn mac(&self, period: u64, highest: Option<Sequence>, header: &Header, from: &Addr) -> Hmac<Sha256> {
        // Encode `None` as 0, which is not a valid sequence.
        let highest = highest.map_or(0, Sequence::get);
        let mac = self.0.clone().chain_update(period.to_be_bytes()).chain_update(header.sender.as_bytes());
        let mac = mac.chain_update(header.epoch.to_be_bytes()).chain_update(highest.to_be_bytes());
        match from.as_ref() {
            AddrRef::V4(octets, port) => {
                mac.chain_update([4]).chain_update(octets).chain_update(port.to_be_bytes())
            }
            AddrRef::V6(octets, port) => {
                mac.chain_update([6]).chain_update(octets).chain_update(port.to_be_bytes())
            }
            AddrRef::UnixPath(path) => mac.chain_update([0]).chain_update(path),
            AddrRef::UnixAbstract(name) => mac.chain_update([1]).chain_update(name),
        }
    }
}

impl fmt::Debug for Challenger {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Challenger").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn sequence(value: u64) -> Sequence {
        Sequence::new(value).unwrap()
    }

    #[test]
    fn a_forgotten_sender_is_a_stranger_and_the_others_keep_their_windows() {
        let header = |sender: u8| Header {
            cluster: crate::ClusterId::from_name("test"),
            sender: MemberId::from_bytes([sender; 8]),
            epoch: Epoch::default(),
            sequence: sequence(5),
            destination: crate::Destination::UNKNOWN,
        };
        let mut windows = Windows::new(3);
        for sender in 0..3 {
            windows.admit(&header(sender));
        }
        windows.forget(header(0).sender);
        windows.forget(header(9).sender);
        windows.admit(&header(3));
        assert_eq!(windows.record(&header(0)), Freshness::Stranger);
        assert_eq!([1, 2, 3].map(|sender| windows.record(&header(sender))), [Freshness::Replayed; 3]);
    }

    /// A reference implementation that stores every sequence.
    struct Model {
        first: u64,
        recorded: BTreeSet<u64>,
    }

    impl Model {
        fn record(&mut self, sequence: u64) -> Seen {
            let highest = self.recorded.last().map_or(self.first, |&last| last.max(self.first));
            if sequence + 1_024 <= highest {
                Seen::Unknown
            } else if sequence <= self.first || !self.recorded.insert(sequence) {
                Seen::Yes
            } else {
                Seen::No
            }
        }
    }

    /// Small and large steps in both directions, across many windows and up to the largest sequence.
    fn any_walk() -> impl Strategy<Value = (u64, Vec<i64>)> {
        let step = prop_oneof![6 => -3..4i64, 4 => -1_100..1_200i64, 1 => -9_000..9_000i64];
        let start = prop_oneof![1..3_000u64, (1u64 << 48) - 3_000..1 << 48];
        (start, prop::collection::vec(step, 0..400))
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(depth::property_cases(256)))]

        #[test]
        fn a_window_agrees_with_the_list_of_all_received_sequences((first, steps) in any_walk()) {
            let mut window = Window::new(sequence(first));
            let mut model = Model { first, recorded: BTreeSet::new() };
            let mut at = first;
            for step in steps {
                at = at.saturating_add_signed(step).clamp(1, Sequence::MAX.get());
                prop_assert_eq!(window.record(sequence(at)), model.record(at), "{}", at);
            }
        }
    }

    #[test]
    fn a_window_spans_1_024_sequences_at_every_position() {
        for first in (1..200).chain([Sequence::MAX.get() - 5_000]) {
            let mut window = Window::new(sequence(first));
            assert_eq!(window.record(sequence(first + 1_025)), Seen::No);
            assert_eq!(window.record(sequence(first + 1)), Seen::Unknown);
            assert_eq!(window.record(sequence(first + 2)), Seen::No);
            for at in first + 3..first + 1_025 {
                assert_eq!(window.record(sequence(at)), Seen::No);
                assert_eq!(window.record(sequence(at)), Seen::Yes);
            }
        }
    }

    #[test]
    fn a_window_that_jumps_to_the_largest_sequence_takes_no_longer() {
        let mut window = Window::new(Sequence::FIRST);
        assert_eq!(window.record(Sequence::MAX), Seen::No);
        assert_eq!(window.record(Sequence::MAX), Seen::Yes);
        assert_eq!(window.record(sequence(2)), Seen::Unknown);
    }
}
