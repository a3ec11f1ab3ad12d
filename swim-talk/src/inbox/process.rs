//! Identifies the process that has sent a message.
//!
//! A message has only the low 32 bits of its sender's epoch. Epochs count milliseconds, so those bits repeat after 49.7 days, and
//! say nothing about which of two processes is the later one. They only select among whole epochs: that of the link, or that in the
//! list of members.
//!
//! A forwarded message can match neither. It has then overtaken the gossip about a restart, or it is a late one of an earlier
//! process. No process starts in the future, so its epoch is estimated as the latest past one with those bits.
//!
//! Known limit: if this member's clock is more than a day behind, a restarted sender's forwarded messages count as
//! `Missed` until gossip reports the restart.

use swim_core::Epoch;

use crate::header::SeqNo;

/// Maximum time by which the clock of a sender is taken to be ahead, in milliseconds. A day covers a wrong time zone.
const SKEW_MAX: u64 = 24 * 60 * 60 * 1_000;

/// One run of a member, from its start to its end.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Process {
    /// The list of members has this epoch.
    Listed(u64),
    /// A link or a broadcast states this epoch.
    Stated(u64),
    /// Only the low 32 bits of this epoch are certain.
    Estimated(u64),
}

/// A sequence number of one process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Position {
    pub(crate) process: Process,
    pub(crate) number: u64,
}

impl Process {
    /// Returns the process whose epoch has these low bits. `link` is the epoch in the handshake of the link that has brought
    /// the message from its sender, and `today` returns the epoch of a process that starts now.
    pub(crate) fn identify(
        bits: u32,
        link: Option<Epoch>,
        listed: Option<Epoch>,
        today: impl FnOnce() -> u64,
    ) -> Self {
        let has_bits = |epoch| SeqNo::new(epoch, 0).epoch == bits;
        match (link, listed) {
            (Some(epoch), _) if has_bits(epoch) && link != listed => Self::Stated(epoch.get()),
            (_, Some(epoch)) if has_bits(epoch) => Self::Listed(epoch.get()),
            _ => {
                let (known, today) = (link.max(listed).map_or(0, Epoch::get), today());
                let latest = if today < known / 2 {
                    // The local epoch is no date, as with a clock that was never set. Take the nearest one, as in RFC 1982.
                    known + (1 << 31)
                } else {
                    known.max(today).saturating_add(SKEW_MAX)
                };
                let age = latest.wrapping_sub(bits.into()) & u64::from(u32::MAX);
                // Epochs that count starts, and not time, can be too small to have a past one.
                Self::Estimated(latest.checked_sub(age).unwrap_or(bits.into()))
            }
        }
    }

    pub(crate) fn epoch(self) -> u64 {
        match self {
            Self::Listed(epoch) | Self::Stated(epoch) | Self::Estimated(epoch) => epoch,
        }
    }

    pub(crate) fn is(self, other: Self) -> bool {
        match (self, other) {
            (Self::Estimated(_), _) | (_, Self::Estimated(_)) => {
                (self.epoch() ^ other.epoch()) & u64::from(u32::MAX) == 0
            }
            _ => self.epoch() == other.epoch(),
        }
    }

    pub(crate) fn is_before(self, other: Self) -> bool {
        self.epoch() < other.epoch() && !self.is(other)
    }
}

impl Position {
    /// Returns whether this message was sent after the other one.
    pub(crate) fn follows(self, other: Self) -> bool {
        if self.process.is(other.process) {
            self.number > other.number
        } else {
            other.process.is_before(self.process)
        }
    }

    /// Returns the position so many messages earlier, or the one before the first message.
    pub(crate) fn back(self, count: u64) -> Self {
        Self { number: self.number.saturating_sub(count), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TODAY: u64 = 1_800_000_000_000;
    const DAY: u64 = 86_400_000;

    fn identify(epoch: u64, link: Option<u64>, listed: u64, today: u64) -> Process {
        let bits = SeqNo::new(Epoch::new(epoch).unwrap(), 0).epoch;
        Process::identify(bits, link.and_then(Epoch::new), Epoch::new(listed), || today)
    }

    #[test]
    fn a_new_process_follows_one_of_any_age_before_the_list_of_members_has_it() {
        for age in (1..400).map(|days| days * DAY).chain([1, 1 << 31]) {
            let old = Process::Listed(TODAY - age);
            for (link, skew) in [(Some(TODAY), 0), (None, 0), (None, DAY / 2)] {
                assert!(old.is_before(identify(TODAY, link, old.epoch(), TODAY - skew)), "{age}");
            }
        }
    }

    #[test]
    fn a_link_tells_two_epochs_with_the_same_low_bits_apart() {
        let old = Process::Listed(TODAY - (1 << 32));
        assert!(old.is_before(identify(TODAY, Some(TODAY), old.epoch(), TODAY)));
    }

    #[test]
    fn a_late_message_of_an_earlier_process_precedes_the_listed_one() {
        for age in [1, DAY, 30 * DAY, 48 * DAY, 80 * DAY] {
            assert!(identify(TODAY - age, None, TODAY, TODAY).is_before(Process::Listed(TODAY)), "{age}");
        }
    }

    #[test]
    fn epochs_that_count_starts_keep_their_order() {
        for epoch in [1, 3, u64::from(u32::MAX)] {
            assert_eq!(identify(epoch, None, 2, 5_000).epoch(), epoch);
        }
    }
}
